"""A scan that intersects indexes looks up few rows, and acts as any other scan does in a transaction."""

import pytest

import dsdb
from dsdb.sql.execute.operators import scans as reads

BOTH = "a = 1 AND b = 1"
"""Only the row 1 passes.  101 has the same `a`, and 102 the same `b`."""


@pytest.fixture(scope="module")
def database():
    with dsdb.connect(autocommit=True) as connection:
        connection.execute("CREATE TABLE t (id int PRIMARY KEY, a int, b int, like_a int, c int)")
        connection.execute("INSERT INTO t SELECT g, g % 100, g % 101, g % 100, 0 FROM generate_series(1, 10000) g")
        connection.execute("CREATE INDEX by_a ON t (a); CREATE INDEX by_b ON t (b); CREATE INDEX ON t (like_a); ANALYZE t")
        yield connection


def plan(connection, statement):
    return "\n".join(line for (line,) in connection.execute(f"EXPLAIN (ANALYZE, COSTS OFF) {statement}").fetchall())


def test_only_rows_with_entries_in_both_indexes_are_looked_up(database):
    for statement in (
        f"SELECT count(*) FROM t WHERE {BOTH}",
        f"SELECT * FROM t WHERE {BOTH} FOR UPDATE",
        f"UPDATE t SET c = 0 WHERE {BOTH}",
    ):
        shown = plan(database, statement)
        assert "Intersected Index by_" in shown, shown
        assert "Rows Removed by Filter: 0" in shown, shown


@pytest.mark.parametrize("condition", ["a = 1 AND like_a = 1", "a = 1 AND b > 5"])
def test_an_index_that_spares_little_is_left_out(database, condition):
    assert "Intersected" not in plan(database, f"SELECT * FROM t WHERE {condition}")


def test_own_writes_count_in_both_indexes(database):
    with database.clone() as own:
        own.execute("BEGIN; UPDATE t SET a = 1, b = 1 WHERE id IN (101, 102, 7); DELETE FROM t WHERE id = 1")
        assert sorted(own.execute(f"SELECT id FROM t WHERE {BOTH}").fetchall()) == [(7,), (101,), (102,)]
        own.execute("ROLLBACK")


def test_a_run_does_without_an_index_that_has_far_more_entries_than_expected(database, monkeypatch):
    monkeypatch.setattr(reads, "READ_ROWS_MAX", 256)
    with database.clone() as own:
        own.execute("BEGIN; SET executor = rows; INSERT INTO t SELECT -g, least(g, 2) - 1, 1 FROM generate_series(1, 2500) g")
        own.execute("INSERT INTO t VALUES (0, 1, 0)")
        assert "Rows Removed by Filter: 0" not in plan(own, f"SELECT id FROM t WHERE {BOTH}")
        assert own.execute(f"SELECT count(*) FROM t WHERE {BOTH}").fetchall() == [(2500,)]
        own.execute("ROLLBACK")


@pytest.mark.parametrize("row", [101, 102])
def test_a_row_that_enters_either_index_is_a_conflict(database, row):
    with database.clone() as reader:
        reader.execute("BEGIN")
        assert reader.execute(f"SELECT count(*) FROM t WHERE {BOTH}").fetchall() == [(1,)]
        database.execute(f"UPDATE t SET a = 1, b = 1, c = (SELECT c FROM t WHERE id = 50) WHERE id = {row}")
        with pytest.raises(dsdb.DatabaseError) as raised:
            reader.execute("UPDATE t SET c = c + 1 WHERE id = 50; COMMIT")
    database.execute(f"UPDATE t SET a = id % 100, b = id % 101 WHERE id = {row}")
    assert raised.value.sqlstate == "40001"
