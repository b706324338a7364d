"""Each step of a transaction turns the failure of a range into an error of its port, and gives up on ranges that keep changing."""

from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any

import pytest
import trio

from dsdb.kv.errors import KvError, RangeKeyMismatch, Unavailable
from dsdb.kv.ids import RangeId
from dsdb.kv.requests import CollectGarbageRequest, Request, SplitRequest
from dsdb.sql.errors import DataCorruptedError, InvalidParameterError, InvalidTransactionStateError, ProgramLimitError
from dsdb.sql.ports.transactions import (
    DeadlineExceededError,
    Isolation,
    LockStrength,
    PortError,
    RangeUnavailableError,
    RowWait,
    TransactionRetryError,
)
from dsdb.storage.keys import Span, point_span
from dsdb.storage.wanted_columns import NO_LARGE_VALUES
from dsdb.store.concurrency.wait_graph import Blockers
from dsdb.store.requests import change_reads
from dsdb.txn import KvTransaction, flushing
from dsdb.txn.cleanup.after_commit import resolve_spans
from dsdb.txn.commit.steps import take_room
from dsdb.txn.isolation import validation
from dsdb.txn.isolation.read_set import NO_LOW, SPANS_MAX, ReadSet
from dsdb.txn.limits import TxnLimits
from dsdb.txn.locking.deadlocks import WaitsRequest
from dsdb.txn.read_spans import spans_of_keys
from dsdb.txn.reads import expanded
from tests.node.hosts import Host, Hosts, simulate
from tests.node.small_clusters import cluster as start_nodes
from tests.node.small_clusters import on_one_node
from tests.sim.features.advisory_sessions import open_session
from tests.store.transactions.block_requests import LAYOUT
from tests.txn.directed import A, B, C, D, World, run
from tests.txn.three_ranges import ROWS, SPAN, Cluster, duckdb_in_the_loop, on_nodes, write  # noqa: F401 (a fixture)

ALL = Span(A, D + b"z")
TABLES = RangeId(2)


async def changed_keys(txn: KvTransaction, span: Span, after: int, until: int) -> list[bytes]:
    return [key async for batch in txn.changes(span, after, until) for key in batch.keys]


@pytest.mark.long
def test_steps_fail_while_their_node_is_cut_off_and_nothing_stays_behind() -> None:
    async def body(cluster: Cluster) -> None:
        await cluster.wait_balanced()
        gateway = cluster.hosts[1]
        locker, holder, flushed, loader, reader, large = txns = [cluster.begin(1) for _ in range(6)]
        ts = max([await txn.read_timestamp() for txn in txns])
        await holder.get_locked(ROWS[-1:])
        holder.rely_on_locks(ROWS[-1:], LockStrength.UPDATE)
        await write(flushed, ROWS[:20], b"1")
        for host in cluster.hosts[::2]:
            cluster.network.block(host.name, gateway.name)
            cluster.network.block(gateway.name, host.name)
        await trio.sleep(3)

        async def fails(step: Callable[[], Awaitable[object]]) -> None:
            with pytest.raises(PortError):
                await step()

        async with trio.open_nursery() as nursery:
            for step in (
                partial(locker.lock_keys, {ROWS[30]: LockStrength.UPDATE}, wait=RowWait.WAIT, timeout_s=None),
                holder.confirm_locks,
                flushed.confirm_intents,
                partial(loader.block_writer(LAYOUT).begin, ROWS[40], ROWS[41]),
                partial(changed_keys, reader, SPAN, ts - 1, ts),
                lambda: take_room(large),
            ):
                nursery.start_soon(fails, step)
        for txn in txns:
            txn.give_up()
        await trio.sleep(12)
        cluster.network.heal()
        assert await cluster.rows() == {}
        await write(other := cluster.begin(), ROWS, b"2")
        await other.commit()
        assert await cluster.rows(1) == dict.fromkeys(ROWS, b"2")

    on_nodes(body)


@pytest.mark.parametrize("kind", [Unavailable, RangeKeyMismatch])
def test_calls_give_up_on_ranges_that_never_serve(kind: type) -> None:
    async def body(world: World) -> None:
        async def refuse(request: Request, _: Any) -> None:
            await trio.sleep(0.01)
            raise KvError(Unavailable("no quorum") if kind is Unavailable else RangeKeyMismatch(descriptors))

        descriptors = tuple(world.ranges.store.descriptors())
        writer, gateway = world.begin(), world.gateway
        ts = await writer.read_timestamp()
        world.link.intercept = refuse
        for step in (
            lambda txn: txn.get([A, D]),
            lambda txn: txn.get_locked([A]),
            lambda txn: changed_keys(txn, ALL, ts - 1, ts),
        ):
            with pytest.raises(PortError):
                await step(world.begin())
        with pytest.raises(KvError):
            await resolve_spans(gateway.router, world.ranges.distant_oracle, writer.attempt, [ALL], None)
        writer.put(A, b"1")
        gateway.router.cache.clear()
        with pytest.raises(RangeUnavailableError):
            await writer.commit()
        assert not world.ranges.versions()

    run(body)


def test_changes_are_read_across_replies_and_splits_and_only_while_they_are_complete(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(host: Host) -> None:
        begin, store = host.parts.transactions.begin, host.parts.store
        keys = [A + b"%05d" % number for number in range(3 * change_reads.VERSIONS_AT_ONCE)]
        monkeypatch.setattr(change_reads, "PIECE_S", -1.0)
        after = await begin().read_timestamp()
        await write(txn := begin(), keys, b"1")
        until, found = await txn.commit(), []
        async for batch in begin().changes(ALL, after, until):
            if not found:
                await store.serve(SplitRequest(TABLES, keys[-2], RangeId(50)))
            found += batch.keys
        assert found == keys
        with pytest.raises(InvalidParameterError, match="lies in the future"):
            await changed_keys(begin(), ALL, after, until << 1)
        await store.serve(CollectGarbageRequest(TABLES, until))
        with pytest.raises(InvalidParameterError, match="are no longer complete"):
            await changed_keys(begin(), ALL, after, until)

    on_one_node(body)


def test_a_large_value_that_is_gone_or_unreadable_is_an_error() -> None:
    async def body(hosts: Hosts) -> None:
        [host] = await start_nodes(hosts, 1)
        session, txn = await open_session(host.node), host.parts.transactions.begin()
        await session.run("CREATE TABLE t (id INT PRIMARY KEY, v TEXT)")
        await session.run("INSERT INTO t SELECT 1, string_agg(md5(n::text), '') FROM generate_series(1, 999) n")
        [(key, whole)] = await txn.scan(Span(b"\x10", b"\x11"))
        [stored] = await host.parts.transactions.begin().get([key], NO_LARGE_VALUES)
        assert await txn.get_locked([key]) == [(True, whole)]
        await txn.release_locks()
        await session.run("UPDATE t SET v = NULL")
        await host.parts.store.serve(CollectGarbageRequest(TABLES, await host.parts.oracle.fresh()))
        # A statement may fetch the large values of a row long after it has read the row.
        with pytest.raises(TransactionRetryError, match="has removed a large value"):
            await expanded(txn, [key], [stored], None)
        with pytest.raises(RangeUnavailableError, match="longer than old versions are kept"):
            await txn.get([key + b"\x00"])
        replica = host.parts.store._replicas[TABLES]
        replica.damage = "a file is damaged"
        replica.end_lease()
        with pytest.raises(DataCorruptedError, match="a file is damaged"):
            await expanded(txn, [key], [stored], None)

    simulate(body)


def test_what_a_transaction_may_not_do_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(host: Host) -> None:
        begin = host.parts.transactions.begin
        past = begin(read_ts=(ts := await begin().read_timestamp()))
        for step in (
            partial(past.get_locked, [A]),
            partial(past.lock_many, None, wait=RowWait.WAIT, timeout_s=None, strength=LockStrength.UPDATE, is_checked=False),
            partial(past.block_writer(LAYOUT).begin, A, B),
        ):
            with pytest.raises(InvalidTransactionStateError, match="reads the past"):
                await step()
        with pytest.raises(DeadlineExceededError):
            await begin().commit(deadline=ts)
        txn = begin()
        for _ in range(flushing.MARKS_MAX + 1):
            txn.savepoint()
        txn.put(A, b"1")
        with pytest.raises(ProgramLimitError, match="savepoints at most"):
            await txn.flush()

    on_one_node(body)
    with pytest.raises(ValueError, match="flush_keys must be above 0"):
        TxnLimits(flush_keys=0)


def test_flushed_writes_cannot_return_to_a_savepoint_that_was_not_kept() -> None:
    async def body(host: Host) -> None:
        txn = host.parts.transactions.begin()
        txn.put(A, b"1")
        savepoint = txn.savepoint(is_kept=False)
        txn.put(A, b"2")
        await txn.flush()
        txn.rollback_to(savepoint)
        with pytest.raises(TransactionRetryError, match="could not be stored"):
            await txn.commit()
        await txn.rollback()
        assert await host.parts.transactions.begin().get([A]) == [None]

    on_one_node(body)


def test_existence_checks_see_buffered_and_flushed_writes() -> None:
    async def body(host: Host) -> None:
        txn = host.parts.transactions.begin()
        txn.end_snapshot()
        assert txn.isolation is Isolation.READ_COMMITTED
        txn.insert(A, b"1")
        assert txn.has_created(A)
        await txn.flush()
        savepoint = txn.savepoint()
        txn.put(B, b"1")
        await txn.flush()
        txn.rollback_to(savepoint)
        assert await txn.exist([A, B, C]) == [True, False, False]

    on_one_node(body)


def test_sets_of_reads_that_are_condensed_still_cover_all() -> None:
    keys = [b"\x10%05d" % number for number in range(2 * SPANS_MAX)]
    reads = ReadSet()
    reads.note_span(Span(B, A))
    assert not reads.spans
    for key in keys:
        reads.note_span(point_span(key))
    assert len(reads.spans) < len(keys)
    assert all(reads.covers(point_span(key)) for key in keys[:: len(keys) // 16])
    (checks := ReadSet()).note_present(keys)
    assert (checks.present, checks.covers(point_span(keys[-1])) or checks.keys[keys[-1]] == NO_LOW) == ({}, True)
    assert validation._disjoint([(Span(A, C), 5), (Span(B, D), 3)]) == {Span(A, D): 3}
    spans = spans_of_keys(keys, 2)
    assert len(spans) <= 2
    assert all(any(span.contains(key) for span in spans) for key in keys)


def test_a_wait_that_cannot_be_brought_up_to_date_is_no_part_of_a_deadlock() -> None:
    async def refresh() -> None:
        raise RangeUnavailableError("no quorum")

    async def body(host: Host) -> None:
        graph, detector = host.parts.store.waits, host.parts.deadlocks
        with graph.waiting(b"waiter", 1, "relation", lambda: Blockers((b"holder",)), pytest.fail, refresh):
            [wait] = (await detector.serve(WaitsRequest())).waits
            assert (await detector.serve(WaitsRequest(numbers=(wait.number,)))).waits == ()

    on_one_node(body)
