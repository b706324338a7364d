"""The writes of all sessions share the compiled indexes of a table, unless these depend on the session."""

import pytest

import dsdb


def test_an_index_with_current_user_is_bound_for_each_role() -> None:
    with dsdb.connect(autocommit=True) as connection:
        connection.execute("CREATE ROLE clerk; CREATE TABLE t (id int PRIMARY KEY, code int); GRANT ALL ON t TO clerk")
        connection.execute("SET check_immutability = off; CREATE UNIQUE INDEX ON t (code) WHERE current_user = 'clerk'")
        connection.execute("INSERT INTO t VALUES (1, 7), (2, 7)")
        connection.execute("SET ROLE clerk")
        with pytest.raises(dsdb.IntegrityError):
            connection.execute("INSERT INTO t VALUES (3, 8), (4, 8)")
