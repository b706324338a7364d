"""The request loop: which requests need a task, what they hold while they wait, and that both ways in do the same."""

from collections.abc import Awaitable, Callable

import pytest
import trio

from dsdb.env.pending import Pending
from dsdb.kv.errors import KvError, NotLeaseholder, RangeKeyMismatch
from dsdb.kv.intent_requests import (
    BeginTxnRequest,
    EndTxnRequest,
    PrewriteRequest,
    Pusher,
    PushRequest,
    QueryIntentsReply,
    QueryIntentsRequest,
    RecordReply,
)
from dsdb.kv.lock_requests import LockedReadReply, LockedReadRequest, LockWait
from dsdb.kv.requests import CommitPart, NodeCommitRequest, ReadRequest, Request, Write
from dsdb.storage.keys import Span
from dsdb.store.replica.replica import Authority, Replica
from tests.store.txn_desk import BORDER, LEFT, PUSHED, RIGHT, A, B, C, TxnDesk, X, on_two_ranges


def prewrite(desk: TxnDesk) -> Request:
    return PrewriteRequest(LEFT, desk.meta(), desk.now(), (A, B), (b"1", b"1"))


def lock(desk: TxnDesk, keys: tuple[bytes, ...] = (A, B)) -> Request:
    return LockedReadRequest(LEFT, keys, None, desk.meta().attempt, desk.now(), LockWait.WAIT, False, 30.0)


def read(desk: TxnDesk) -> Request:
    return ReadRequest(LEFT, (A, B), None)


def push(desk: TxnDesk) -> Request:
    return PushRequest(LEFT, desk.meta(), desk.now(), False, Pusher(desk.now()))


async def unapplied_write(desk: TxnDesk, replica: Replica) -> None:
    replica.latches.acquire((B,)).evaluated_ts = desk.now()


async def no_low_water(desk: TxnDesk, replica: Replica) -> None:
    replica.low_water_term = 0


async def row_lock(desk: TxnDesk, replica: Replica) -> None:
    await (await desk.store()).serve(lock(desk, (B,)))


async def intent(desk: TxnDesk, replica: Replica) -> None:
    await desk.prewrite(desk.meta(), desk.now(), {B: b"0"})


async def running_writer(desk: TxnDesk, replica: Replica) -> None:
    store, meta = await desk.store(), desk.meta()
    await store.serve(BeginTxnRequest(LEFT, meta, (Span(A, C),)))
    await store.serve(PrewriteRequest(LEFT, meta, desk.now(), (B,), (b"0",), sequence=1))


@pytest.mark.parametrize(
    ("make", "obstruct", "latches"),
    [
        *[(prewrite, obstruct, 0) for obstruct in (no_low_water, row_lock, intent)],
        *[(lock, obstruct, 0) for obstruct in (unapplied_write, row_lock, intent, running_writer)],
        (prewrite, unapplied_write, 1),
        (read, unapplied_write, 0),
        (read, intent, 0),
        (push, intent, 0),
    ],
)
def test_an_obstacle_never_leaves_the_store_and_a_cancelled_wait_leaves_nothing(
    make: Callable[[TxnDesk], Request], obstruct: Callable[[TxnDesk, Replica], Awaitable[None]], latches: int
) -> None:
    async def body(desk: TxnDesk) -> None:
        store = await desk.store()
        replica = store._replicas[LEFT]
        await obstruct(desk, replica)
        before, request = (len(replica.latches), len(replica.locks), 0), make(desk)
        assert store.try_start(request) is None
        async with trio.open_nursery() as nursery:
            nursery.start_soon(store.serve, request)
            await trio.sleep(0.005)
            assert nursery.child_tasks
            assert len(replica.latches) == before[0] + latches
            nursery.cancel_scope.cancel()
        assert (len(replica.latches), len(replica.locks), replica.locks.waiting) == before

    on_two_ranges(body)


def test_requests_about_records_need_no_task() -> None:
    async def body(desk: TxnDesk) -> None:
        store, meta = await desk.store(), desk.meta()
        begun = store.try_start(BeginTxnRequest(LEFT, meta, (Span(A, C),)))
        assert isinstance(begun, Pending)
        await begun.wait()
        assert store.try_start(PushRequest(LEFT, meta, desk.now(), False, Pusher(desk.now()))) == RecordReply(PUSHED)
        assert store.try_start(QueryIntentsRequest(LEFT, meta.attempt, (A,), desk.now())) == QueryIntentsReply(False)

    on_two_ranges(body)


def test_a_clean_up_in_a_task_is_carried_too() -> None:
    async def body(desk: TxnDesk) -> None:
        store, meta, ts = await desk.store(), desk.meta(), desk.now()
        await desk.stage(meta, ts, A, laid={A: b"1"})
        before = (log := store._replicas[LEFT].raft.log).last_index
        async with trio.open_nursery() as nursery:
            nursery.start_soon(store.serve, EndTxnRequest(LEFT, meta, ts, ts, (A,), 0.25))
            await trio.sleep(0.01)
            await desk.write(B, b"2")
        assert (desk.intent(A), log.last_index) == (None, before + 1)

    on_two_ranges(body)


def test_a_prewrite_carries_the_resolution_of_a_commit_at_its_store() -> None:
    async def body(desk: TxnDesk) -> None:
        await desk.write(X, b"0")
        store, parts = await desk.store(), (CommitPart(LEFT, [Write(A, b"1")]), CommitPart(RIGHT, [Write(X, b"1")]))
        await store.serve(NodeCommitRequest(LEFT, desk.meta(), None, parts, False, None))
        before, ts = (log := store._replicas[RIGHT].raft.log).last_index, desk.now()
        await desk.prewrite(desk.meta(X), desk.now(), {X: b"2"})
        assert (await desk.read(X, ts), log.last_index) == (b"1", before + 1)
        await desk.cluster.eventually(lambda: not store._replicas[LEFT].machine.records)

    on_two_ranges(body)


def test_a_locked_read_of_a_free_row_fetches_the_timestamp_to_move_to() -> None:
    async def body(desk: TxnDesk) -> None:
        store, meta = await desk.store(), desk.meta()
        await desk.write(A, b"1")
        desk.cluster.oracle.fresh_nowait = lambda: None
        request = LockedReadRequest(
            LEFT, (A,), meta.first_ts, meta.attempt, meta.first_ts, LockWait.WAIT, False, 1.0, earlier=((LEFT, (B,)),)
        )
        assert isinstance(reply := store.try_serve(request) or await store.serve(request), LockedReadReply)
        assert reply.values == (b"1",)

    on_two_ranges(body)


def test_each_authority_ends_at_the_bounds_of_the_range() -> None:
    async def body(desk: TxnDesk) -> None:
        ts, store = await desk.write(A, b"1"), await desk.store()
        leader = store._replicas[LEFT]
        follower = next(each for each in map(desk.cluster.store, desk.cluster.ids) if each is not store)._replicas[LEFT]
        await desk.cluster.eventually(lambda: follower.reads_past(ts))
        index = follower.raft.log.applied
        for replica, terms, expected in [
            (leader, {"historical_ts": ts}, Authority.LEASE),
            (follower, {}, None),
            (follower, {"historical_ts": ts}, Authority.RESOLVED),
            (follower, {"historical_ts": desk.now()}, None),
            (follower, {"read_index": index}, Authority.READ_INDEX),
            (follower, {"read_index": index + 1}, None),
        ]:
            assert replica.authority(A, BORDER, **terms) is expected
            with pytest.raises(KvError) as raised:
                replica.require_authority(A, BORDER + b"\x00", **terms)
            assert type(raised.value.detail) is (RangeKeyMismatch if expected else NotLeaseholder)

    on_two_ranges(body, stores=3)
