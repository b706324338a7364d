"""The row form of a write stores very many index entries as blocks, with the outcome of single ones."""

import random
from collections.abc import Iterator
from unittest import mock

import pytest

import dsdb
from dsdb.driver.connection import Connection
from dsdb.sql.execute.operators import bulk_limits
from dsdb.sql.execute.writes import entry_blocks
from dsdb.txn.buffer import WriteBuffer
from tests.seeds import seeds
from tests.sql.random_changes import Statement, outcome

TABLE = """
    DROP TABLE IF EXISTS t; CREATE TABLE t (id int PRIMARY KEY, code int UNIQUE, tags int[], name text, price numeric);
    CREATE INDEX ON t USING gin (tags); CREATE INDEX ON t (name DESC, price) INCLUDE (tags); CREATE INDEX ON t ((id % 5)) WHERE price > 3"""
CHANGES = (
    "INSERT INTO t SELECT g, g + {n} / 9, ARRAY[g % 7, {n}], nullif(g % 4, 0), g / 4.0 FROM generate_series({low}, {high}) g"
    " ON CONFLICT (id) DO UPDATE SET tags = excluded.tags, price = t.price + 1",
    "UPDATE t SET tags = tags[2:] || {n}, name = name || 'x' WHERE id BETWEEN {low} AND {high}",
    "UPDATE t SET id = {low} + {high} - id WHERE id BETWEEN {low} AND {high}",
    "DELETE FROM t WHERE id BETWEEN {low} AND {high} AND id % 3 <> {n} % 3",
    "SAVEPOINT s",
    "ROLLBACK TO s",
    "SELECT id FROM t WHERE tags @> ARRAY[{n}]",
    "SELECT name, price::text, tags FROM t WHERE name >= '2'",
)


@pytest.fixture(scope="module")
def db() -> Iterator[Connection]:
    with dsdb.connect(autocommit=True) as opened:
        opened.execute("SET isolation_mode = postgres; SET executor = rows")
        yield opened


def outcomes(db: Connection, seed: int) -> Iterator[object]:
    chance = random.Random(seed)
    db.execute(TABLE)
    for level in ("READ COMMITTED", "SERIALIZABLE", "REPEATABLE READ"):
        db.execute(f"BEGIN ISOLATION LEVEL {level}; SAVEPOINT s")
        for change in (CHANGES[0], *chance.choices(CHANGES, k=10)):
            low = chance.randrange(30)
            yield (found := outcome(db, Statement(change.format(n=chance.randrange(10), low=low, high=low + chance.randrange(20)))))
            if found == "23505":
                db.execute("ROLLBACK TO s")
        db.execute("COMMIT")
        yield outcome(db, Statement("TABLE t"))
    assert db.execute("SHOW CONSISTENCY FROM INDEXES").fetchall() == []


@pytest.mark.parametrize("seed", seeds(quick=2, long=30))
def test_blocks_give_the_outcome_of_single_entries(db: Connection, seed: int) -> None:
    expected = list(outcomes(db, seed))
    with (
        mock.patch.multiple(bulk_limits, ENTRIES_MIN=4, COMMITTED_KEYS_MAX=8, BLOCK_ROWS_MIN=3, BLOCK_ROWS_MAX=8),
        mock.patch.object(entry_blocks, "_write_blocks", wraps=entry_blocks._write_blocks) as written,
    ):
        assert list(outcomes(db, seed)) == expected
    assert written.called


def test_the_entries_of_few_large_documents_are_no_single_writes(db: Connection) -> None:
    db.execute("DROP TABLE IF EXISTS t; CREATE TABLE t (id int PRIMARY KEY, tags int[]); CREATE INDEX ON t USING gin (tags)")
    rows = "SELECT g, ARRAY(SELECT generate_series(g, g + 299)) FROM generate_series(1, 100) g"
    for statement, found in ((f"INSERT INTO t {rows}", 100), ("DELETE FROM t WHERE id > 5", 5)):
        with mock.patch.object(WriteBuffer, "layers", autospec=True, side_effect=few) as flushed:
            db.execute(statement)
        assert flushed.called
        assert db.execute("SELECT count(*) FROM t WHERE tags @> '{200}'").fetchall() == [(found,)]


def few(buffer: WriteBuffer, marks: list[int], layers=WriteBuffer.layers) -> object:
    assert len(buffer) <= 100
    return layers(buffer, marks)
