"""The error for a key that is too long names its index."""

from pathlib import Path

import pytest

import dsdb


def test_the_error_names_the_index(tmp_path: Path) -> None:
    with dsdb.connect(tmp_path, autocommit=True) as connection:
        connection.execute("CREATE TABLE t (id text PRIMARY KEY, a text UNIQUE, b text)")
        connection.execute("INSERT INTO t VALUES ('1', 'a', repeat('x', 9000))")
        for statement, index in (
            ("UPDATE t SET id = b", "t_pkey"),
            ("UPDATE t SET a = b", "t_a_key"),
            ("CREATE INDEX ON t USING hash (b)", "t_b_idx"),
        ):
            with pytest.raises(dsdb.DatabaseError, match=f'bytes in index "{index}" of table "t"'):
                connection.execute(statement)
