"""A large serializable write ends beside readers and writers, and conflicts only with changes of the rows that it wants (rule 61)."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest
import trio

from dsdb.kv.errors import Conflict, KvError
from dsdb.sql.duckdb.runtime.query_runner import DuckdbRunner
from dsdb.sql.execute.operators import bulk_limits
from dsdb.sql.ports.transactions import TransactionRetryError
from dsdb.sql.statements.transactions import replay
from dsdb.store.evaluation import changed_rows
from dsdb.txn.block_writer import BlockWriter
from tests.sim.rare_events import _in_the_loop
from tests.txn.filtered_tables import TABLES, Sessions
from tests.txn.three_ranges import Cluster, duckdb_in_the_loop, on_nodes  # noqa: F401 (a fixture)

ODD = "UPDATE {} SET n = n + 1 WHERE kind = 1"
CASES = (
    ("t", ODD, "UPDATE t SET n = 7 WHERE id = 20", False),
    ("t", ODD, "INSERT INTO t VALUES (40, 0, 0), (41, NULL, 0)", False),
    ("t", ODD, "DELETE FROM t WHERE id = 2", False),
    ("t", ODD, "UPDATE t SET kind = 1 WHERE id = 20", True),
    ("t", ODD, "INSERT INTO t VALUES (40, 1, 0)", True),
    ("t", ODD, "UPDATE t SET n = 7 WHERE id IN (2, 4, 6, 8)", True),  # more than one reply may have
    ("t", "DELETE FROM t WHERE kind = 1 AND 10 / (n + 1) > 0", "UPDATE t SET n = 7 WHERE id = 20", False),
    ("t", "UPDATE t SET n = (SELECT sum(n) FROM t) WHERE kind = 1", "UPDATE t SET n = 7 WHERE id = 20", True),
    ("t", f"{ODD} AND id - 1 IN (SELECT id FROM t WHERE n = 0)", "DELETE FROM t WHERE id = 20", True),
    ("t", f"{ODD} AND id - 1 IN (SELECT id FROM t WHERE n = 0)", "UPDATE t SET n = 7 WHERE id = 20", True),
    ("t", f"{ODD} AND id > most()", "UPDATE t SET n = 7 WHERE id = 20", True),
    ("p", ODD, "UPDATE p SET n = 1 WHERE id = 20", False),
    ("p", ODD, "UPDATE p SET kind = 1 WHERE id = 20", True),
)
"""A table, a large write, a small one that commits meanwhile, and whether the large one must run again."""


@pytest.fixture(autouse=True)
def few_are_many(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(bulk_limits, "ROWS_ONE_BY_ONE_MAX", 4)
    monkeypatch.setattr(bulk_limits, "BLOCK_ROWS_MIN", 2)
    monkeypatch.setattr(changed_rows, "CHANGES_MAX", 6)
    monkeypatch.setattr(DuckdbRunner, "_on_thread", _in_the_loop)


def blocks_laid(cluster: Cluster) -> int:
    return sum(cluster.of(host).transactions.counters.blocks for host in cluster.hosts)


@pytest.mark.long
def test_only_wanted_rows_conflict() -> None:
    async def body(cluster: Cluster) -> None:
        sessions = Sessions(cluster)
        await sessions.all("a", *TABLES)
        for table, text, small, conflicts in CASES:
            large, rows = text.format(table), f"SELECT * FROM {table} ORDER BY id"
            await sessions.fill(table)
            expected = await sessions.all("a", small, large, rows)
            await sessions.fill(table)
            await sessions.all("1", "BEGIN ISOLATION LEVEL SERIALIZABLE", large)
            await sessions.all("2", small)
            before = blocks_laid(cluster)
            # This reader sees the small write and not the large one, which so must come later.
            await sessions.all("3", rows)
            if await sessions.run("1", "COMMIT") == "40001":
                await sessions.all("1", large)
            assert (await sessions.all("a", rows), blocks_laid(cluster) > before) == (expected, conflicts), (large, small)

    on_nodes(body)


@pytest.mark.long
def test_a_row_with_a_newer_label_conflicts() -> None:
    async def body(cluster: Cluster) -> None:
        sessions = Sessions(cluster)
        await sessions.all("a", "CREATE TYPE mood AS ENUM ('a', 'c')", TABLES[0], "ALTER TABLE t ADD mood mood DEFAULT 'a'")
        await sessions.fill("t")
        await sessions.all("1", "BEGIN ISOLATION LEVEL SERIALIZABLE", f"{ODD.format('t')} AND mood::text < 'c'")
        await sessions.all("2", "ALTER TYPE mood ADD VALUE 'b'", "UPDATE t SET mood = 'b', kind = 1 WHERE id = 20", "SELECT * FROM t")
        assert await sessions.run("1", "COMMIT") == "40001"

    on_nodes(body)


@asynccontextmanager
async def busy_table(sessions: Sessions, updates: int) -> AsyncIterator[None]:
    """Let others keep adding, changing and reading rows.  updates: how often the body must have committed ODD."""
    added, is_done = 0, False
    await sessions.all("3", *TABLES[:2])
    await sessions.fill("t")

    async def repeat(session: str, text: str) -> None:
        nonlocal added
        number = 100
        while not is_done:
            await sessions.all(session, text.format(number := number + 1))
            added += text.startswith("UPDATE")
            await trio.sleep(0.005)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(repeat, "1", "INSERT INTO t VALUES ({}, 1, 0)")
        nursery.start_soon(repeat, "2", "UPDATE t SET n = n + 1000 WHERE id = 21")
        nursery.start_soon(repeat, "a", "SELECT * FROM t WHERE id IN (3, 23)")
        await trio.sleep(0.02)
        with trio.fail_after(1):
            yield
        is_done = True
    assert await sessions.all("a", "SELECT sum(n)::int FROM t WHERE id <= 30") == str(15 * updates + 1000 * added)


@pytest.mark.long
@pytest.mark.parametrize("level", ["SERIALIZABLE", "READ COMMITTED"])
def test_it_ends_while_others_keep_adding_and_changing_its_rows(level: str) -> None:
    async def body(cluster: Cluster) -> None:
        sessions = Sessions(cluster)
        await sessions.all("3", f"SET default_transaction_isolation = '{level}'")
        async with busy_table(sessions, updates=1):
            await sessions.all("3", ODD.format("t"))

    on_nodes(body)


@pytest.mark.long
def test_a_block_ends_beside_them_if_it_locks_the_table() -> None:
    async def body(cluster: Cluster) -> None:
        async with busy_table(sessions := Sessions(cluster), updates=1):
            await sessions.all("3", "BEGIN ISOLATION LEVEL SERIALIZABLE", "LOCK t IN SHARE ROW EXCLUSIVE MODE", ODD.format("t"), "COMMIT")

    on_nodes(body)


def test_the_runs_of_a_large_write_in_a_block_count_as_time_of_replays(monkeypatch: pytest.MonkeyPatch) -> None:
    attempts = set()

    async def conflict(_, place, *__) -> bytes:
        attempts.add(place.flushed)
        await trio.sleep(0.1)
        raise KvError(Conflict(b"key", place.ts))

    async def body(cluster: Cluster) -> None:
        sessions = Sessions(cluster)
        await sessions.all("1", *TABLES[:2])
        await sessions.fill("t")
        monkeypatch.setattr(replay, "REPLAY_SECONDS_MAX", 0.2)
        monkeypatch.setattr(BlockWriter, "_send", conflict)
        await sessions.all("1", "BEGIN ISOLATION LEVEL SERIALIZABLE")
        assert await sessions.run("1", ODD.format("t")) == "40001"
        assert len(attempts) == 3
        # The statement's other blocks report the same conflict, which names the table to lock.
        with pytest.raises(TransactionRetryError) as raised:
            attempts.pop().check_alive()
        assert raised.value.key == b"key"

    on_nodes(body)


@pytest.mark.parametrize("failing", ["DELETE FROM t WHERE 1 / n > 1", "SELECT FROM t WHERE 1 / n > 1 FOR UPDATE"])
def test_the_reads_of_a_failed_search_count(failing: str) -> None:
    async def body(cluster: Cluster) -> None:
        sessions = Sessions(cluster)
        await sessions.all("a", TABLES[0], "CREATE TABLE seen (id int PRIMARY KEY)", "INSERT INTO t VALUES (1, 0, 0)")
        await sessions.all("1", "BEGIN ISOLATION LEVEL SERIALIZABLE", "SAVEPOINT s")
        assert await sessions.run("1", failing) == "22012"
        await sessions.all("1", "ROLLBACK TO s", "INSERT INTO seen VALUES (1)")
        # Each has missed the other's write.
        await sessions.all("2", "BEGIN ISOLATION LEVEL SERIALIZABLE", "UPDATE t SET n = 1 WHERE NOT EXISTS (TABLE seen)", "COMMIT")
        assert await sessions.run("1", "COMMIT") == "40001"

    on_nodes(body)
