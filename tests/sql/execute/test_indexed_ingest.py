"""Bulk loads into tables with indexes and foreign keys."""

import numpy as np
import pyarrow as pa
import pytest

import dsdb
from dsdb.driver.connection import Connection
from dsdb.errors import IntegrityError

ROWS = 12_000
CREATE = """
CREATE TABLE parent (id INT PRIMARY KEY);
INSERT INTO parent SELECT * FROM generate_series(0, 99);
CREATE TABLE t (id INT PRIMARY KEY, a INT REFERENCES parent, code CHAR(8), n INT UNIQUE, CONSTRAINT positive CHECK (id >= 0));
CREATE INDEX plain ON t (a DESC) INCLUDE (code);
CREATE INDEX some ON t (lower(code), a) WHERE a > 50;
"""


def rows(first: int, count: int = ROWS) -> pa.Table:
    ids = np.random.default_rng(first).permutation(count) + first
    codes = pa.array([f"C{at % 700}" for at in ids])
    return pa.table({"id": ids, "a": ids % 100, "code": codes, "n": pa.array([None if at % 3 else int(at) for at in ids], pa.int64())})


@pytest.fixture
def connection() -> Connection:
    connection = dsdb.connect(autocommit=True)
    connection.execute(CREATE)
    return connection


def count_of(connection: Connection) -> int:
    assert connection.execute("SHOW CONSISTENCY FROM INDEXES").fetchall() == []
    [[count]] = connection.execute("SELECT count(*) FROM t").fetchall()
    return int(count)


@pytest.mark.long
def test_entries_of_many_rows_are_written_as_blocks_and_those_of_later_rows_between_them(connection: Connection) -> None:
    with connection.cursor() as cursor:
        cursor.adbc_ingest("t", rows(0), mode="append")
        assert count_of(connection) == ROWS
        cursor.adbc_ingest("t", rows(ROWS, 3_000), mode="append")
        assert count_of(connection) == ROWS + 3_000
    connection.execute("DELETE FROM t WHERE id % 2 = 0")
    assert count_of(connection) == ROWS // 2 + 1_500


def test_a_load_that_violates_a_constraint_leaves_nothing(connection: Connection) -> None:
    with connection.cursor() as cursor:
        cursor.adbc_ingest("t", rows(0, 100), mode="append")
        wrong = rows(ROWS).to_pydict()
        for column, value, state in (("n", 3, "23505"), ("a", 1000, "23503"), ("id", -1, "23514")):
            changed = {**wrong, column: [value, *wrong[column][1:]]}
            with pytest.raises(IntegrityError) as caught:
                cursor.adbc_ingest("t", pa.table(changed), mode="append")
            assert caught.value.sqlstate == state, caught.value
            assert count_of(connection) == 100
