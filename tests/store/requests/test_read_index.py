"""Reads of the present at a follower (rule 34) return exactly the state at the read index."""

from collections.abc import Sequence

import pytest
import trio

from dsdb.env import SystemClock, TcpNetwork
from dsdb.flow.local_scan import ReadIndexSource
from dsdb.kv.errors import KvError, NotLeaseholder, RangeKeyMismatch, Unavailable
from dsdb.kv.ids import AttemptId, RangeId
from dsdb.kv.requests import SplitRequest, TransferLeaseRequest, VouchReply, VouchRequest
from dsdb.ranges import Router
from dsdb.rpc import Peers
from dsdb.storage.keys import Span
from dsdb.storage.mvcc import Intent, IntentsFoundError
from dsdb.storage.timestamp import Timestamp
from dsdb.store import Store
from tests.sim.mutants.planting import check_guard, undo, undoes_a_fix
from tests.store.store_cluster import Cluster, simulate
from tests.store.txn_desk import LEFT, A, B, C, TxnDesk, X, on_two_ranges

SPAN = Span(A, C + b"\x00")


async def three(cluster: Cluster) -> tuple[Store, Store]:
    """Replicate the tables on three stores.  Return the leaseholder and a follower."""
    await cluster.wait_leaseholder(LEFT)
    await cluster.replicate(LEFT, [2, 3])
    leader = await cluster.wait_leaseholder(LEFT)
    return leader, next(store for store in cluster.network.stores.values() if store is not leader)


async def ask_read_index(
    leader: Store, reader: Store, ts: Timestamp, attempt: AttemptId | None = None, met: Sequence[tuple[bytes, Intent]] = ()
) -> VouchReply:
    reply = await leader.serve(VouchRequest(LEFT, SPAN, ts, attempt, reader.identity.store_id, tuple(met)))
    assert isinstance(reply, VouchReply)
    return reply


async def read(reader: Store, ts: Timestamp, granted: VouchReply, attempt: AttemptId | None = None) -> dict[bytes, bytes]:
    with await reader.scan_snapshot(LEFT, SPAN, ts, attempt, read_index=granted) as frozen:
        return {key: value for keys, values in frozen.chunks() for key, value in zip(keys, values)}


async def write_late(desk: TxnDesk, ts: Timestamp, key: bytes, value: bytes) -> Timestamp:
    """Commit a value with an old timestamp.  Return the actual commit timestamp."""
    meta = desk.meta(key)
    commit_ts = await desk.prewrite(meta, ts, {key: value})
    await desk.end(meta, commit_ts, key)
    return commit_ts


def test_a_replica_gives_what_was_just_committed_and_nothing_comes_below_it_later() -> None:
    async def body(cluster: Cluster) -> None:
        leader, reader = await three(cluster)
        for number in range(20):
            value = b"%d" % number
            await cluster.put(A, value)
            await cluster.put(B, None)
            earlier, ts = cluster.oracle.issue(), cluster.oracle.issue()
            granted = await ask_read_index(leader, reader, ts)
            assert await write_late(TxnDesk(cluster), earlier, B, value) > ts, "the span was noted as read"
            assert await read(reader, ts, granted) == {A: value}

    simulate(3, body)


def test_a_read_index_holds_when_the_lease_has_moved() -> None:
    async def body(cluster: Cluster) -> None:
        leader, reader = await three(cluster)
        await cluster.put(A, b"1")
        earlier, ts = cluster.oracle.issue(), cluster.oracle.issue()
        granted = await ask_read_index(leader, reader, ts)
        await leader.serve(TransferLeaseRequest(LEFT, reader.identity.store_id))
        assert await cluster.wait_leaseholder(LEFT, but=leader.identity.store_id) is reader
        assert await write_late(TxnDesk(cluster), earlier, A, b"2") > ts
        assert await read(reader, ts, granted) == {A: b"1"}
        with pytest.raises(KvError) as raised:
            await ask_read_index(leader, reader, ts)
        assert isinstance(raised.value.detail, NotLeaseholder)

    simulate(3, body)


def test_a_replica_that_is_cut_off_says_so_and_gives_nothing_old() -> None:
    async def body(cluster: Cluster) -> None:
        leader, reader = await three(cluster)
        await cluster.put(A, b"1")
        others = [store for store in cluster.network.stores if store != reader.identity.store_id]
        cluster.network.isolate(reader.identity.store_id, others)
        await cluster.put(A, b"2")
        ts = cluster.oracle.issue()
        granted = await ask_read_index(leader, reader, ts)
        with trio.fail_after(5), pytest.raises(KvError) as raised:
            await read(reader, ts, granted)
        assert isinstance(raised.value.detail, Unavailable)
        cluster.network.heal()
        await cluster.eventually(lambda: cluster.leaseholder(LEFT) is not None)
        leader = await cluster.wait_leaseholder(LEFT)
        assert await read(reader, ts, await ask_read_index(leader, reader, ts)) == {A: b"2"}

    simulate(3, body)


def test_intents_are_read_by_their_owner_and_got_out_of_the_way_for_others() -> None:
    async def body(desk: TxnDesk) -> None:
        leader = await desk.store()
        reader = next(store for store in desk.cluster.network.stores.values() if store is not leader)
        await desk.write(A, b"1")
        meta = desk.meta()
        await desk.lay(meta, desk.now(), {A: b"mine", X: b"mine"})
        ts = desk.now()
        own = await ask_read_index(leader, reader, ts, meta.attempt)
        assert await read(reader, ts, own, meta.attempt) == {A: b"mine"}
        other = desk.cluster.new_attempt()
        granted = await ask_read_index(leader, reader, ts, other)
        met: list[tuple[bytes, Intent]] = []
        try:
            assert await read(reader, ts, granted, other) == {A: b"1"}
        except IntentsFoundError as error:
            met = error.intents
        if met:
            assert await read(reader, ts, await ask_read_index(leader, reader, ts, other, met), other) == {A: b"1"}

    on_two_ranges(body, stores=3)


def test_latches_of_an_earlier_lease_are_in_no_readers_way() -> None:
    """A paused leaseholder loses its lease, and still holds latches for the commands that it has evaluated."""

    async def body(cluster: Cluster) -> None:
        leader, reader = await three(cluster)
        await cluster.put(A, b"1")
        latch = reader._replicas[LEFT].latches.acquire((A,))
        latch.evaluated_ts = cluster.oracle.issue()
        ts = cluster.oracle.issue()
        assert await read(reader, ts, await ask_read_index(leader, reader, ts)) == {A: b"1"}
        await cluster.eventually(lambda: reader.reads_past(LEFT, ts))
        with await reader.scan_snapshot(LEFT, SPAN, ts, any_replica=True) as frozen:
            assert [keys for keys, _ in frozen.chunks()] == [[A]]

    simulate(3, body)


def test_a_replica_that_has_missed_a_split_is_not_read_with_the_index_of_the_right_side() -> None:
    async def body(cluster: Cluster) -> None:
        leader, reader = await three(cluster)
        for _ in range(20):
            await cluster.put(C, b"old")
        await trio.sleep(1.0)
        cluster.network.isolate(reader.identity.store_id, list(cluster.network.stores))
        right = RangeId(100)
        await leader.serve(SplitRequest(LEFT, C, right))
        await cluster.put(C, b"new")
        # The gateway has planned its scan before it heard of the split.
        leader, clock = await cluster.wait_leaseholder(right), SystemClock()
        peers = Peers(TcpNetwork(), clock, address_of=lambda _: None)
        router = Router(node_id=leader.identity.node_id, local=leader, peers=peers, clock=clock)
        router.cache.update(leader.range_status(right).descriptor, leader.identity.store_id)
        source = ReadIndexSource(reader, router, reader.identity.store_id)
        with pytest.raises(KvError) as raised:
            await source.scan_snapshot(LEFT, Span(C, C + b"\x00"), cluster.oracle.issue())
        assert isinstance(raised.value.detail, RangeKeyMismatch)

    simulate(3, body)


@undoes_a_fix
def test_planted_a_replica_that_has_missed_a_split_serves_a_scan() -> None:
    plant = undo(
        ReadIndexSource._ask, "lambda _: request", "lambda desc: VouchRequest(desc.range_id, piece.span, ts, attempt, self._store_id)"
    )
    check_guard(plant, test_a_replica_that_has_missed_a_split_is_not_read_with_the_index_of_the_right_side)
