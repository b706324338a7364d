"""Transactions that read by indexes conflict with the writers of the rows that they looked for, and with no others."""

import pytest
import trio

from dsdb.sql.errors import SerializationError
from dsdb.sql.session.state.session_state import SessionState
from tests.sql.conformance import LocalDatabase

QUERIES = {
    "look-up": "SELECT note FROM t WHERE city = 'Rome'",
    "covering": "SELECT count(id) FROM t WHERE city = 'Rome'",
    "unique": "SELECT note FROM t WHERE email = 'new'",
}


async def end_of_reader(query: str, insert: str) -> str:
    """Run a query in a transaction that also writes, while another transaction inserts a row; return how the first one ends."""
    database, reader, writer = LocalDatabase(), SessionState(), SessionState()
    await database.found()
    for statement in (
        "CREATE TABLE t (id INT PRIMARY KEY, city TEXT, email TEXT, note TEXT)",
        "CREATE INDEX ON t (city)",
        "CREATE UNIQUE INDEX ON t (email)",
        "CREATE TABLE log (id INT PRIMARY KEY)",
        "INSERT INTO t VALUES (1, 'Rome', 'a', 'x'), (2, 'Oslo', 'b', 'y')",
    ):
        await database.run(writer, statement)
    await database.run(reader, "BEGIN")
    await database.run(reader, query)
    await database.run(reader, "INSERT INTO log VALUES (1)")
    await database.run(writer, insert)
    try:
        await database.run(reader, "COMMIT")
        return "committed"
    except SerializationError:
        return "conflict"
    finally:
        database.close()


@pytest.mark.parametrize("way", QUERIES)
def test_a_matching_row_that_appears_is_a_conflict(way: str) -> None:
    assert trio.run(end_of_reader, QUERIES[way], "INSERT INTO t VALUES (3, 'Rome', 'new', 'z')") == "conflict"


@pytest.mark.parametrize("way", QUERIES)
def test_other_rows_are_no_conflict(way: str) -> None:
    assert trio.run(end_of_reader, QUERIES[way], "INSERT INTO t VALUES (3, 'Oslo', 'other', 'z')") == "committed"


@pytest.mark.parametrize(
    ("assigned", "writes", "price"),
    [
        ("id = 1, email = 'a', price = 1.0, note = 'y'", 1, "1.0"),
        ("id = 1, email = 'b', price = 1.0", 3, "1.0"),
        ("email = 'a', price = 1.00", 2, "1.00"),
    ],
)
def test_an_update_writes_only_the_indexes_whose_values_change(assigned: str, writes: int, price: str) -> None:
    async def main() -> None:
        database, session = LocalDatabase(), SessionState()
        await database.found()
        await database.run(session, "CREATE TABLE t (id INT PRIMARY KEY, email TEXT UNIQUE, city TEXT, price NUMERIC, note TEXT)")
        await database.run(session, "CREATE INDEX ON t (city) INCLUDE (price); INSERT INTO t VALUES (1, 'a', 'Rome', 1.0, 'x')")
        await database.run(session, f"BEGIN; UPDATE t SET {assigned} WHERE id = 1")
        assert len(session.transaction.txn.writes) == writes
        assert (await database.run(session, "SELECT price::text FROM t WHERE city = 'Rome'"))[0][1] == [(price,)]
        database.close()

    trio.run(main)


@pytest.mark.parametrize(
    ("assigned", "writes", "found"),
    [
        ("note = 'y'", 1, [1, 1]),
        ("email = 'A', is_open = true, due = 5, note = 'y'", 1, [1, 1]),
        ("email = 'B'", 3, [0, 1]),
        ("is_open = false", 2, [1, 0]),
        ("due = 6", 3, [1, 0]),
    ],
)
def test_an_update_writes_computed_entries_only_if_their_operands_change(assigned: str, writes: int, found: list[int]) -> None:
    async def main() -> None:
        database, session = LocalDatabase(), SessionState()
        await database.found()
        await database.run(session, "CREATE TABLE t (id INT PRIMARY KEY, email TEXT, is_open BOOL, due INT, note TEXT)")
        await database.run(session, "CREATE UNIQUE INDEX ON t (lower(email)); CREATE INDEX ON t (due) WHERE is_open")
        await database.run(session, "INSERT INTO t VALUES (1, 'A', true, 5, 'x')")
        await database.run(session, f"BEGIN; UPDATE t SET {assigned} WHERE id = 1")
        assert len(session.transaction.txn.writes) == writes
        for condition, count in zip(("lower(email) = 'a'", "is_open AND due = 5"), found):
            assert (await database.run(session, f"SELECT count(id) FROM t WHERE {condition}"))[0][1] == [(count,)]
        database.close()

    trio.run(main)
