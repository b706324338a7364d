"""Large transactions, which flush before their commit, on whole nodes: atomicity, savepoints, and clean-up after dead gateways."""

import random
from typing import Any
from unittest.mock import ANY

import pytest
import trio

from dsdb.kv.errors import KvError
from dsdb.kv.requests import SplitRequest, TransferLeaseRequest
from dsdb.sql.errors import ProgramLimitError
from dsdb.sql.ports.transactions import DeadlockError, KeyExistsError, LockStrength, RowLockedError, RowWait, TransactionRetryError
from dsdb.sql.session.state.session_state import SessionState
from dsdb.txn import KvTransaction
from dsdb.txn.limits import TxnLimits
from tests.txn.three_ranges import KEYS, LIMITS, ROWS, SPAN, Cluster, duckdb_in_the_loop, on_nodes, write

__all__ = ["duckdb_in_the_loop"]


async def insert(txn: KvTransaction, rows: list[bytes]) -> None:
    for key in rows:
        txn.insert(key, b"1")
        if txn.is_full:
            await txn.flush()


def test_what_is_flushed_is_seen_by_its_transaction_alone_until_all_of_it_is_seen_by_all() -> None:
    async def body(cluster: Cluster) -> None:
        txn = cluster.begin()
        await write(txn, ROWS, b"1")
        assert len(cluster.intents()) > 80
        assert txn.has_flushed
        assert {key: value for key, value in await txn.scan(SPAN) if key not in KEYS} == dict.fromkeys(ROWS, b"1")
        assert await txn.get([ROWS[0], ROWS[-1]]) == [b"1", b"1"]
        assert await cluster.rows(1) == {}
        await txn.commit()
        assert await cluster.rows(2) == dict.fromkeys(ROWS, b"1")
        await cluster.is_clean(5)
        txn = cluster.begin(1)
        await write(txn, ROWS, None)
        assert await cluster.begin(1).get(ROWS[:2]) == [b"1", b"1"]
        assert await txn.get(ROWS[:2]) == [None, None]
        await txn.commit()
        assert await cluster.rows(0) == {}
        await cluster.is_clean(5)
        assert cluster.of(cluster.hosts[0]).txn_counters.flushed_commits == 1

    on_nodes(body)


def test_many_writes_wait_until_a_large_transaction_before_them_is_resolved(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("dsdb.txn.transaction.MANY_WRITES", LIMITS.flush_keys // 2)

    async def body(cluster: Cluster) -> None:
        few = ROWS[: LIMITS.flush_keys // 2]
        for value, rows in ((b"1", ROWS), (b"2", ROWS), (b"3", few)):
            txn = cluster.begin()
            await write(txn, rows, value)
            await txn.commit()
            assert cluster.intents(), "resolved behind the client's back"
        # No request has met an intent.
        assert [cluster.of(host).txn_counters.pushes for host in cluster.hosts] == [0, 0, 0]
        assert await cluster.rows() == dict.fromkeys(ROWS, b"2") | dict.fromkeys(few, b"3")

    on_nodes(body)


def test_a_wait_for_a_large_transaction_may_outlast_the_lease_of_the_catalogue(monkeypatch: pytest.MonkeyPatch) -> None:
    waits = [15.0]

    async def wait(*_: object) -> None:
        if waits:
            await trio.sleep(waits.pop())

    async def body(cluster: Cluster) -> None:
        executor, session = cluster.of(cluster.hosts[0]).executor, SessionState()
        async for _ in executor.execute(session, "CREATE TABLE t (a INT PRIMARY KEY)"):
            pass
        monkeypatch.setattr("dsdb.txn.transaction.MANY_WRITES", 1)
        monkeypatch.setattr("dsdb.txn.cleanup.after_commit.TxnCleaner.wait_for_large", wait)
        tags = [result.tag async for result in executor.execute(session, "BEGIN; INSERT INTO t VALUES (1); COMMIT")]
        assert tags == ["BEGIN", "INSERT 0 1", "COMMIT"]
        assert not waits

    on_nodes(body)


def test_values_that_exceed_one_frame_together_are_read_and_locked_in_parts(monkeypatch: pytest.MonkeyPatch) -> None:
    values = {key: key.ljust(30_000, b".") for key in ROWS}

    async def body(cluster: Cluster) -> None:
        for key, value in values.items():
            txn = cluster.begin()
            txn.put(key, value)
            past = await txn.commit()
        await trio.sleep(1)
        monkeypatch.setattr("dsdb.rpc.frames.FRAME_BYTES_MAX", 400_000)
        monkeypatch.setattr("dsdb.store.evaluation.evaluate.REPLY_BYTES_MAX", 100_000)
        for number, host in enumerate(cluster.hosts):
            for keys in (ROWS, ROWS[:20], ROWS[10:50]):
                expected = [values[key] for key in keys]
                assert await cluster.begin(number).get(keys) == expected
                assert await cluster.of(host).transactions.begin(read_ts=past).get(keys) == expected
                txn = cluster.begin(number)
                assert await txn.get_locked(keys) == [(True, value) for value in expected]
                await txn.rollback()

    on_nodes(body)


def test_rolled_back_it_leaves_nothing() -> None:
    async def body(cluster: Cluster) -> None:
        txn = cluster.begin()
        await write(txn, ROWS, b"1")
        await txn.rollback()
        await cluster.is_clean(5)
        assert await cluster.rows() == {}

    on_nodes(body)


def test_savepoints_undo_what_was_flushed() -> None:
    async def body(cluster: Cluster) -> None:
        txn = cluster.begin()
        await write(txn, ROWS[:60], b"1")
        first = txn.savepoint()
        await write(txn, ROWS[40:100], b"2")
        second = txn.savepoint()
        await write(txn, ROWS[:20], None)
        await write(txn, ROWS[90:], b"3")
        txn.rollback_to(second)
        expected = dict.fromkeys(ROWS[:40], b"1") | dict.fromkeys(ROWS[40:100], b"2")
        assert {key: value for key, value in await txn.scan(SPAN) if key not in KEYS} == expected
        await write(txn, ROWS[:50], b"4")
        txn.rollback_to(first)
        assert await txn.get(ROWS[:100:10]) == [b"1"] * 6 + [None] * 4
        txn.release(first)
        await write(txn, ROWS[30:32], b"5")
        await txn.commit()
        assert await cluster.rows(1) == dict.fromkeys(ROWS[:60], b"1") | dict.fromkeys(ROWS[30:32], b"5")
        await cluster.is_clean(5)

    on_nodes(body)


@pytest.mark.long
def test_many_random_writes_savepoints_and_flushes_give_what_a_dictionary_gives() -> None:
    async def body(cluster: Cluster) -> None:
        await cluster.wait_balanced()
        chance = random.Random(3)
        for _ in range(6):
            txn = cluster.begin()
            present: dict[bytes, bytes] = await cluster.rows()
            kept: list[tuple[int, dict[bytes, bytes]]] = []
            for step in range(300):
                act = chance.random()
                key = chance.choice(ROWS)
                if act < 0.6:
                    txn.put(key, b"%d" % step)
                    present[key] = b"%d" % step
                elif act < 0.75:
                    txn.delete(key)
                    present.pop(key, None)
                elif act < 0.8:
                    kept.append((txn.savepoint(), dict(present)))
                elif act < 0.83 and kept:
                    at = chance.randrange(len(kept))
                    txn.rollback_to(kept[at][0])
                    present = dict(kept[at][1])
                    del kept[at + 1 :]
                elif act < 0.85 and kept:
                    at = chance.randrange(len(kept))
                    txn.release(kept[at][0])
                    del kept[at:]
                elif act < 0.9:
                    assert await txn.get([key]) == [present.get(key)]
                elif act < 0.92:
                    found = {key: value for key, value in await txn.scan(SPAN) if key not in KEYS}
                    assert found == present
                elif act < 0.97 or txn.is_full:
                    await txn.flush()
            assert txn.has_flushed
            if chance.random() < 0.3:
                await txn.rollback()
            else:
                await txn.commit()
                assert await cluster.rows(1) == present
            await cluster.is_clean(5)

    on_nodes(body)


def test_keys_that_must_be_absent_are_told_of_at_a_flush() -> None:
    async def body(cluster: Cluster) -> None:
        txn = cluster.begin()
        txn.put(ROWS[50], b"there")
        await txn.commit()
        txn = cluster.begin()
        with pytest.raises(KeyExistsError) as caught:
            await insert(txn, ROWS)
        assert caught.value.key == ROWS[50]
        with pytest.raises(TransactionRetryError):
            await txn.flush()
        await txn.rollback()
        await cluster.is_clean(5)
        assert await cluster.rows() == {ROWS[50]: b"there"}

    on_nodes(body)


def test_leases_that_move_and_ranges_that_split_do_not_end_it() -> None:
    async def body(cluster: Cluster) -> None:
        txn = cluster.begin()
        router = cluster.of(cluster.hosts[0]).router
        for number, begin in enumerate(range(0, len(ROWS), 20)):
            await write(txn, ROWS[begin : begin + 20], b"1")
            await txn.flush()
            store = cluster.of(cluster.hosts[number % 3]).identity.store_id
            try:
                await router.send(ROWS[0], lambda desc, store=store: TransferLeaseRequest(desc.range_id, store))  # type: ignore[misc]
            except KvError:
                pass  # the replica is behind
            key = ROWS[begin + 7]
            await router.send(key, lambda desc, key=key, number=number: SplitRequest(desc.range_id, key, 600 + number))  # type: ignore[misc]
            await trio.sleep(1)
        await txn.commit()
        assert await cluster.rows(1) == dict.fromkeys(ROWS, b"1")
        await cluster.is_clean(5)

    on_nodes(body)


def test_a_gateway_that_dies_leaves_nothing() -> None:
    async def body(cluster: Cluster) -> None:
        txn = cluster.begin(1)
        await write(txn, ROWS, b"1")
        cluster.kill(cluster.hosts[1])
        # The intents are resolved even if no request meets them.
        await cluster.is_clean(60)
        assert await cluster.rows() == {}
        assert sum(cluster.of(host).txn_counters.abandoned for host in cluster.hosts if host.is_up) >= 1

    on_nodes(body)


def test_a_gateway_that_dies_after_its_commit_leaves_all_of_it() -> None:
    async def body(cluster: Cluster) -> None:
        txn = cluster.begin(1)
        await write(txn, ROWS, b"1")
        cluster.of(cluster.hosts[1]).cleaner._nursery = None  # the gateway dies before the clean-up
        await txn.commit()
        cluster.kill(cluster.hosts[1])
        await cluster.is_clean(60)
        assert await cluster.rows() == dict.fromkeys(ROWS, b"1")

    on_nodes(body)


@pytest.mark.long
def test_a_gateway_that_lives_is_not_taken_for_dead() -> None:
    async def body(cluster: Cluster) -> None:
        txn = cluster.begin()
        await write(txn, ROWS, b"1")
        for _ in range(12):
            await trio.sleep(5)
            for host in cluster.hosts:
                await cluster.of(host).janitor.clean_up(age_s=0)
        await txn.commit()
        assert await cluster.rows(1) == dict.fromkeys(ROWS, b"1")

    on_nodes(body)


def test_others_wait_for_its_rows_as_for_locks_whatever_their_age() -> None:
    async def body(cluster: Cluster) -> None:
        await cluster.wait_balanced()
        older = cluster.begin(1)
        await older.get([KEYS[0]])
        txn = cluster.begin()
        await write(txn, ROWS, b"1")
        await txn.flush()
        await write(older, [ROWS[3], ROWS[-3]], b"2")
        other = cluster.begin(2)
        assert await other.get_locked([ROWS[3], KEYS[1]], wait=RowWait.SKIP) == [(False, None), (True, ANY)]
        for wait in (RowWait.NOWAIT, RowWait.WAIT):
            with pytest.raises(RowLockedError):
                await other.get_locked([ROWS[3]], wait=wait, timeout_s=0.2)
        await other.rollback()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(older.commit)
            await trio.sleep(8)
            assert await txn.get_locked([ROWS[3]]) == [(True, b"1")], "a waiter does not keep it from its own rows"
            await txn.commit()
        await cluster.is_clean(5)
        assert await cluster.rows() == dict.fromkeys(ROWS, b"1") | {ROWS[3]: b"2", ROWS[-3]: b"2"}

        # A deadlock of a flush that meets a lock, and a lock that meets an intent.
        txn, younger = cluster.begin(), cluster.begin(2)
        await write(txn, ROWS[:-1], b"3")
        await txn.flush()
        await younger.read_timestamp()
        assert await younger.get_locked([ROWS[0]], strength=LockStrength.KEY_SHARE) == [(True, b"1")], "the row is only changed"
        await younger.get_locked([ROWS[-1]], strength=LockStrength.SHARE)
        txn.put(ROWS[-1], b"3")
        async with trio.open_nursery() as nursery:
            nursery.start_soon(txn.flush)
            with trio.fail_after(0.5), pytest.raises(DeadlockError):
                await younger.get_locked([ROWS[0]])
            await younger.rollback()
        await txn.commit()
        assert await cluster.rows() == dict.fromkeys(ROWS, b"3")

    on_nodes(body)


def test_more_than_a_transaction_may_write_is_refused() -> None:
    async def body(cluster: Cluster) -> None:
        cluster.of(cluster.hosts[0]).transactions.limits = TxnLimits(flush_keys=16, transaction_bytes_max=1_000)
        txn = cluster.begin()
        with pytest.raises(ProgramLimitError):
            await write(txn, ROWS, b"1" * 10)
        await txn.rollback()
        await cluster.is_clean(5)

    on_nodes(body)


@pytest.mark.long
def test_statements_of_many_rows() -> None:
    async def body(cluster: Cluster) -> None:
        executor = cluster.of(cluster.hosts[0]).executor
        other = cluster.of(cluster.hosts[1]).executor
        session, watcher = SessionState(), SessionState()

        async def run(text: str, by: Any = executor, of: SessionState = session) -> list[Any]:
            result = None
            async for result in by.execute(of, text):
                rows = list(result.rows or [])
                if result.batches is not None:
                    async for batch in result.batches:
                        rows += [tuple(row.values()) for row in batch.to_pylist()]
            assert result is not None
            return rows

        await run("CREATE TABLE big (a INT PRIMARY KEY, b INT)")
        await run("ALTER TABLE big SPLIT AT VALUES (100), (200)")
        await run("INSERT INTO big SELECT i, 0 FROM generate_series(1, 300) g(i)")
        assert await run("SELECT count(*), sum(b) FROM big", other, watcher) == [(300, 0)]
        # A statement does not see its own writes.
        await run("UPDATE big SET a = a + 1000, b = b + 1")
        assert await run("SELECT count(*), min(a), max(a), sum(b) FROM big", other, watcher) == [(300, 1001, 1300, 300)]
        await run("BEGIN; INSERT INTO big SELECT a - 1000, 7 FROM big; SAVEPOINT s")
        assert await run("SELECT count(*), sum(b) FROM big") == [(600, 300 + 2100)]
        await run("UPDATE big SET b = b + 1; DELETE FROM big WHERE a % 2 = 0")
        assert await run("SELECT count(*), sum(b) FROM big") == [(300, 150 * 2 + 150 * 8)]
        assert await run("SELECT count(*), sum(b) FROM big", other, watcher) == [(300, 300)]
        await run("ROLLBACK TO s; DELETE FROM big WHERE a > 1150; COMMIT")
        assert await run("SELECT count(*), sum(b) FROM big", other, watcher) == [(450, 150 + 2100)]
        with pytest.raises(Exception, match="duplicate key"):
            await run("INSERT INTO big SELECT i, 0 FROM generate_series(-299, 1) g(i)")
        assert await run("SELECT count(*), sum(b) FROM big", other, watcher) == [(450, 150 + 2100)]
        await run("DELETE FROM big")
        assert await run("SELECT count(*) FROM big", other, watcher) == [(0,)]
        await trio.sleep(3)
        assert not any(cluster.of(host).store.abandoned_txns.has_records() for host in cluster.hosts)

    on_nodes(body)


def test_writes_of_a_failed_flush_are_not_read_after_a_rollback_to_a_savepoint() -> None:
    async def body(cluster: Cluster) -> None:
        holder, txn = cluster.begin(1), cluster.begin()
        await holder.get_locked(ROWS[-1:])
        savepoint = txn.savepoint()
        txn.put(ROWS[0], b"1")
        txn.put(ROWS[-1], b"1")
        with pytest.raises(RowLockedError):
            await txn.flush(timeout_s=0.1)
        assert ROWS[0] in cluster.intents()
        txn.rollback_to(savepoint)
        with pytest.raises(TransactionRetryError):
            await txn.get(ROWS[:1])

    on_nodes(body)
