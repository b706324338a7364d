"""Statements of any size lock exactly their rows, on three nodes, and locks are gone when their transaction has ended (rule 41)."""

import pytest
import trio

from dsdb.kv.errors import KvError
from dsdb.kv.ids import RangeId
from dsdb.kv.requests import SplitRequest
from dsdb.sql.duckdb.runtime.query_runner import DuckdbRunner
from dsdb.sql.execute.operators import bulk_limits
from dsdb.sql.execute.operators.locks import in_parts
from dsdb.sql.execute.writes import source_rows
from dsdb.sql.ports.transactions import Isolation, LockStrength, RowLockedError, RowWait
from dsdb.store.requests import locks
from dsdb.txn import KvTransaction
from dsdb.txn.isolation import validation
from dsdb.txn.locking import row_locks
from tests.differential.simulated_sessions import Nodes
from tests.sim.rare_events import _in_the_loop
from tests.txn.rival_writes import change, commits, lose_locks
from tests.txn.three_ranges import ROWS, Cluster, duckdb_in_the_loop, on_nodes  # noqa: F401 (a fixture)

MANY, BETWEEN = ROWS[::2], ROWS[1::2]
PACKED = MANY[3]


@pytest.fixture(autouse=True)
def few_are_many(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(row_locks, "AWAITED_KEYS", 1)
    monkeypatch.setattr(row_locks, "FURTHER_KEYS_MAX", 8)
    monkeypatch.setattr(validation, "_FEW_KEYS", 2)
    monkeypatch.setattr(bulk_limits, "ROWS_ONE_BY_ONE_MAX", 4)
    monkeypatch.setattr(bulk_limits, "LOOKED_UP_KEYS_MAX", 4)
    monkeypatch.setattr(DuckdbRunner, "_on_thread", _in_the_loop)


def begin(cluster: Cluster, node: int = 0) -> KvTransaction:
    txn = cluster.begin(node)
    txn.set_isolation(Isolation.READ_COMMITTED)
    return txn


async def lock_many(txn: KvTransaction, *, wait: RowWait = RowWait.WAIT, is_checked: bool = False) -> None:
    await txn.lock_many(in_parts(MANY), wait=wait, timeout_s=None, strength=LockStrength.NO_KEY_UPDATE, is_checked=is_checked)


async def locked_keys(cluster: Cluster, strength: LockStrength = LockStrength.UPDATE) -> list[bytes]:
    txn = begin(cluster, 2)
    found = await txn.get_locked(ROWS, wait=RowWait.SKIP, strength=strength)
    await txn.rollback()
    return [key for key, (is_locked, _) in zip(ROWS, found) if not is_locked]


async def exactly_the_keys_are_locked_until_the_end(cluster: Cluster) -> None:
    txn = begin(cluster)
    mark = txn.savepoint()
    await lock_many(txn)
    await change(cluster, BETWEEN[:5])
    with trio.move_on_after(8) as scope:
        await change(cluster, [PACKED])
    assert scope.cancelled_caught, "heartbeats keep the locks, and no write overtakes them"
    with pytest.raises(RowLockedError):
        await lock_many(other := begin(cluster, 1), wait=RowWait.NOWAIT)
    await other.rollback()
    with pytest.raises(KvError, match="large statement"):
        await cluster.of(cluster.hosts[0]).router.send(PACKED, lambda desc: SplitRequest(desc.range_id, PACKED, RangeId(999)))
    assert await locked_keys(cluster) == MANY
    assert await locked_keys(cluster, LockStrength.KEY_SHARE) == []
    txn.rollback_to(mark)
    txn.unlock_after(mark)
    await txn.wait_unlocked()
    assert await locked_keys(cluster) == []
    await lock_many(txn)
    await txn.rollback()
    assert await locked_keys(cluster) == []


async def it_waits_for_locks_and_intents_and_reads_after_them(cluster: Cluster) -> None:
    for is_flushed in (False, True):
        txn, holder = begin(cluster), begin(cluster, 1)
        await txn.read_timestamp()
        if not is_flushed:
            await holder.get_locked([PACKED])
        holder.put(PACKED, value := b"%d" % is_flushed)
        if is_flushed:
            await holder.flush()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(lock_many, txn)
            await trio.sleep(1)
            assert await locked_keys(cluster) == MANY[:4], "it has no key behind the one that it waits for"
            await holder.commit()
        assert await txn.get([PACKED]) == [value]
        await txn.rollback()


async def a_newer_version_moves_the_statement(cluster: Cluster) -> None:
    txn = begin(cluster)
    await txn.read_timestamp()
    await change(cluster, [PACKED], b"newer")
    await lock_many(txn)
    assert await txn.get([PACKED]) == [b"newer"]
    await txn.rollback()


async def the_commit_finds_a_lost_lock_of_a_query(cluster: Cluster) -> None:
    for changed in (PACKED, BETWEEN[3]):
        txn = begin(cluster)
        await lock_many(txn, is_checked=True)
        await lose_locks(txn)
        await change(cluster, [changed])
        txn.begin_statement()
        txn.put(ROWS[-1], b"mine")
        assert await commits(cluster, txn) == (changed != PACKED)


def test_many_keys_are_locked_at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    read_locked = locks.read_locked

    def as_released_nodes_do(*arguments):
        reply = read_locked(*arguments)
        return type(reply)(reply.ts, reply.values, reply.locked) if hasattr(reply, "values") else reply

    async def body(cluster: Cluster) -> None:
        await cluster.wait_balanced()
        await change(cluster, ROWS[:20], b"old")
        await exactly_the_keys_are_locked_until_the_end(cluster)
        await it_waits_for_locks_and_intents_and_reads_after_them(cluster)
        await a_newer_version_moves_the_statement(cluster)
        await the_commit_finds_a_lost_lock_of_a_query(cluster)
        monkeypatch.setattr(locks, "read_locked", as_released_nodes_do)
        monkeypatch.setattr(locks.LockedRead, "_lock_further", lambda *arguments: arguments[-1])
        await a_newer_version_moves_the_statement(cluster)

    on_nodes(body)


LARGE = (
    "UPDATE t SET n = n + 1",
    "UPDATE t SET n = n + 1 WHERE random() < 2",
    "MERGE INTO t USING generate_series(1, 30) g (i) ON id = i WHEN MATCHED THEN UPDATE SET n = n + 1",
    "INSERT INTO t SELECT * FROM t ON CONFLICT (id) DO UPDATE SET n = t.n + 1",
    "INSERT INTO t SELECT -i, i, 0 FROM generate_series(1, 30) i ON CONFLICT (code) DO UPDATE SET n = t.n + 1",
    "SELECT 1 FROM t FOR UPDATE",
    "DELETE FROM t WHERE id > 1",
)


@pytest.mark.long
def test_a_large_statement_and_small_writers_wait_for_each_other() -> None:
    async def body(cluster: Cluster) -> None:
        await cluster.wait_balanced()
        nodes = Nodes(cluster)

        async def run(session: str, *statements: str) -> None:
            for text in statements:
                outcome = await nodes.run(session, text)
                assert not (len(outcome) == 5 and outcome[:2].isdigit() and " " not in outcome), (text, outcome)

        await run("a", "CREATE TABLE t (id int PRIMARY KEY, code int UNIQUE, n int)")
        await run("a", "INSERT INTO t SELECT i, i, 0 FROM generate_series(1, 30) i")
        for number, large in enumerate(LARGE, 1):
            await run("1", "BEGIN", "UPDATE t SET n = n + 100 WHERE id = 20")
            async with trio.open_nursery() as nursery:
                nursery.start_soon(run, "2", "BEGIN", large, "COMMIT")
                await trio.sleep(1)
                nursery.start_soon(run, "3", "UPDATE t SET n = n + 100 WHERE id = 10")
                await run("1", "UPDATE t SET n = n + 100 WHERE id = 25", "COMMIT")
            expected = 30 * min(number, 5) + 300 * number if "DELETE" not in large else 5
            assert await nodes.run("a", "SELECT sum(n)::int FROM t") == str(expected), large

    on_nodes(body)


@pytest.mark.long
@pytest.mark.parametrize("level", ["READ COMMITTED", "REPEATABLE READ"])
def test_a_large_cascade_waits_for_the_writers_of_its_rows_and_for_no_others(level: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(bulk_limits, "BLOCK_ROWS_MIN", 2)

    async def body(cluster: Cluster) -> None:
        await cluster.wait_balanced()
        nodes, outcomes = Nodes(cluster), dict[str, list[str]]()

        async def run(session: str, *statements: str) -> None:
            outcomes[session] = [await nodes.run(session, text) for text in statements]

        await run(
            "a",
            "CREATE TABLE p (id int PRIMARY KEY)",
            "CREATE TABLE c (id int PRIMARY KEY, p int REFERENCES p ON DELETE SET NULL, n int)",
            "CREATE INDEX ON c (p)",
            "INSERT INTO p SELECT generate_series(0, 5)",
            "INSERT INTO c SELECT i, i % 6, 0 FROM generate_series(1, 60) i",
        )
        # Other rows change between the searched keys and between the found rows.  A new reference waits, and finds no parent.
        await run("2", f"BEGIN ISOLATION LEVEL {level}", "DELETE FROM p WHERE id IN (0, 2)")
        await run("1", "UPDATE c SET n = 1 WHERE id = 31", "INSERT INTO c VALUES (61, 1, 0)")
        async with trio.open_nursery() as nursery:
            nursery.start_soon(run, "3", "INSERT INTO c VALUES (62, 2, 0)")
            await trio.sleep(1)
            await run("2", "COMMIT")
        assert (outcomes["2"], outcomes["3"]) == (["COMMIT"], ["23503"])
        # One of its rows leaves, and one changes, while it waits for them.
        await run("1", "BEGIN", "UPDATE c SET p = 5 WHERE id = 9", "UPDATE c SET n = 10 WHERE id = 15")
        async with trio.open_nursery() as nursery:
            nursery.start_soon(run, "2", f"BEGIN ISOLATION LEVEL {level}", "DELETE FROM p WHERE id = 3", "COMMIT")
            await trio.sleep(1)
            await run("1", "COMMIT")
        await run("a", "SELECT count(*) FROM c WHERE p IS NULL", "SELECT sum(n)::int FROM c", "SELECT p FROM c WHERE id = 9")
        assert (outcomes["2"][1], outcomes["a"]) == ("DELETE 1", ["29", "11", "5"])

    on_nodes(body)


def test_a_repeated_search_locks_the_new_rows_of_a_partitioned_table(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(source_rows, "FOUND_ROWS_LOCKED_MAX", 0)

    async def body(cluster: Cluster) -> None:
        await cluster.wait_balanced()
        nodes = Nodes(cluster)
        for session, text in (
            ("a", "CREATE TABLE t (id int PRIMARY KEY, n int) PARTITION BY RANGE (id)"),
            ("a", "CREATE TABLE rest PARTITION OF t DEFAULT"),
            ("a", "INSERT INTO t SELECT i, i % 9 FROM generate_series(1, 9) i"),
            # The large statement writes no row, because its intents would hide a missing lock.
            ("a", "CREATE FUNCTION skipped() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END'"),
            ("a", "CREATE TRIGGER skipping BEFORE UPDATE ON t FOR EACH ROW WHEN (new.n > 1) EXECUTE FUNCTION skipped()"),
            ("1", "BEGIN"),
            ("1", "UPDATE t SET n = 1 WHERE id IN (5, 9)"),
            ("2", "SET executor = engine"),
            ("2", "BEGIN"),
        ):
            await nodes.run(session, text)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(nodes.run, "2", "UPDATE t SET n = n + 1 WHERE n > 0")
            await trio.sleep(1)
            await nodes.run("1", "COMMIT")
        assert await nodes.run("3", "SELECT n FROM t WHERE id = 9 FOR UPDATE NOWAIT") == "55P03"
        assert await nodes.run("2", "SELECT n FROM t WHERE id = 9") == "1"

    on_nodes(body)
