"""Rows move between partitions as Arrow columns, with the outcome of single rows."""

from collections.abc import Iterator
from unittest import mock

import pytest

import dsdb
from dsdb.driver.connection import Connection
from dsdb.sql.execute.writes import routing
from tests.differential.small_sizes import small_bulk_limits
from tests.sql.random_changes import Statement, outcome

TABLES = """
CREATE TABLE t (id int, state int, n int, body text, twice int GENERATED ALWAYS AS (2 * id) STORED{keys}) PARTITION BY LIST (state);
CREATE TABLE t0 PARTITION OF t FOR VALUES IN (0);
CREATE TABLE t1 (twice int GENERATED ALWAYS AS (2 * id) STORED, body text, n int CHECK (n < 900), state int NOT NULL, id int NOT NULL);
ALTER TABLE t ATTACH PARTITION t1 FOR VALUES IN (1);
CREATE TABLE t2 PARTITION OF t FOR VALUES IN (2, 3) PARTITION BY HASH (id);
CREATE TABLE t20 PARTITION OF t2 FOR VALUES WITH (MODULUS 2, REMAINDER 0);
CREATE TABLE t21 PARTITION OF t2 FOR VALUES WITH (MODULUS 2, REMAINDER 1);
ALTER TABLE t20 ALTER n SET NOT NULL;
CREATE INDEX ON t (n);
INSERT INTO t SELECT g, g % 3, g, repeat(g::text, 3000 * (g % 7 = 0)::int) FROM generate_series(1, 60) g;
"""
CHILDREN = """
CREATE TABLE c (id int, state int, FOREIGN KEY (id, state) REFERENCES t ON UPDATE CASCADE);
CREATE TABLE of_leaf (id int, state int, FOREIGN KEY (id, state) REFERENCES t0 ON DELETE SET NULL ON UPDATE CASCADE);
INSERT INTO c SELECT id, state FROM t; INSERT INTO of_leaf SELECT id, state FROM t0;
"""
MOVES = (
    "UPDATE t SET state = (state + 1) % 3",
    "UPDATE t SET state = id % 4, n = n + 1",
    "UPDATE t2 SET id = id + 101",
    "UPDATE t SET state = 0 WHERE id + 0 <= 30",
    # Each row takes the key of another one, which moves or stays.
    "UPDATE t SET state = id % 3, id = id + 2000",
    "UPDATE t SET id = id + 1, state = (id + 1) % 3",
)
FAULTS = {
    "UPDATE t SET state = 4 WHERE id > 9": "23514",
    "UPDATE t2 SET state = 0": "23514",
    "UPDATE t SET state = 1 WHERE state = 0": "23514",
    "UPDATE t SET state = 2 WHERE state = 0": "23502",
}


@pytest.fixture(scope="module")
def db() -> Iterator[Connection]:
    with dsdb.connect(autocommit=True) as opened:
        opened.execute("SET isolation_mode = postgres; SET executor = engine")
        yield opened


def create(db: Connection, *, has_keys: bool) -> list[str]:
    """Return the queries that show all rows."""
    db.execute("DROP TABLE IF EXISTS c, of_leaf, t")
    db.execute(TABLES.format(keys=", PRIMARY KEY (id, state)" if has_keys else "") + CHILDREN * has_keys)
    return ["SELECT tableoid::regclass::text, * FROM t", *["TABLE c", "TABLE of_leaf"] * has_keys]


@pytest.mark.long
@pytest.mark.parametrize("has_keys", [True, False])
@pytest.mark.parametrize("limit", [0, 12], ids=["all leaves", "large leaves"])
def test_columns_give_the_rows_that_single_moves_give(db: Connection, has_keys: bool, limit: int) -> None:
    shown = create(db, has_keys=has_keys)
    for move in MOVES:
        db.execute("BEGIN")
        expected = [outcome(db, Statement(each)) for each in (move, *shown)]
        db.execute("ROLLBACK")
        assert not isinstance(expected[0], str), move
        with small_bulk_limits(limit), mock.patch.object(routing.Route, "_moved", side_effect=AssertionError):
            assert [outcome(db, Statement(each)) for each in (move, *shown)] == expected, move
    assert db.execute("SHOW CONSISTENCY FROM INDEXES").fetchall() == []


def test_no_row_of_a_large_move_becomes_a_tuple(db: Connection) -> None:
    create(db, has_keys=True)
    with small_bulk_limits(4), mock.patch.object(routing, "slices", side_effect=AssertionError):
        assert db.execute("UPDATE t SET state = 1 - state WHERE state < 2").rowcount == 40
    assert db.execute("SELECT count(*), sum(id % 3) FROM c JOIN t0 USING (id, state)").fetchall() == [(20, 20)]


@pytest.mark.long
def test_the_new_leaf_checks_its_rows(db: Connection) -> None:
    create(db, has_keys=True)
    db.execute("UPDATE t SET n = CASE id % 4 WHEN 0 THEN 900 END WHERE state = 0; INSERT INTO t VALUES (4, 0, 0), (5, 1, 0)")
    for move, state in (FAULTS | {"UPDATE t SET state = 0 WHERE state = 1": "23505"}).items():
        assert outcome(db, Statement(move)) == state, move
        with small_bulk_limits():
            assert outcome(db, Statement(move)) == state, move
