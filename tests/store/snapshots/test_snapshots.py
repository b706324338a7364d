"""Sending Raft snapshots: in parts, resumed after errors, throttled and checked.  An abandoned one leaves no data."""

from collections.abc import Awaitable, Callable
from functools import partial

import msgspec
import pytest
import trio

from dsdb.kv.errors import KvError
from dsdb.kv.ids import SYSTEM_RANGE, RangeId, StoreId
from dsdb.kv.requests import SplitRequest, TransferLeaseRequest
from dsdb.storage.engine.memory import MemoryEngine
from dsdb.storage.engine.port import WriteBatch
from dsdb.store import SnapshotHeader, Store, StoreConfig, StoreFrame, TransportError
from dsdb.store.peer_inbox import Inbox
from dsdb.store.raft_loop.loop import PROMPT_BYTES_MAX
from dsdb.store.replica.replica import StagedSnapshot
from dsdb.store.reports.replica_reports import LAG_MAX
from dsdb.store.snapshots.receiver import EXPIRY_FACTOR
from tests.sim.mutants.planting import check_guard, undo, undoes_a_fix
from tests.store.snapshots.transfers import SMALL, TABLES, Chunks, Meddler, become_alike, key, staged
from tests.store.store_cluster import Cluster, HoldableDisk, simulate

ROWS = 400


async def fill(cluster: Cluster, size_bytes: int = 300) -> None:
    for number in range(ROWS):
        await cluster.put(key(number), b"%d" % number * (size_bytes // len(b"%d" % number)))


@pytest.mark.parametrize("is_staged", [False, True])
def test_after_a_broken_connection_it_goes_on_where_it_was(is_staged: bool) -> None:
    async def body(cluster: Cluster) -> None:
        await fill(cluster)
        meddler = Meddler(cluster)
        if is_staged:
            meddler.loses_reply_of = 4
        else:
            meddler.change = lambda call, chunks: chunks[: len(chunks) // 2] if call == 4 else chunks
        await cluster.replicate(TABLES, [2])
        await cluster.put(key(ROWS), b"more")
        # Only the fourth part is sent twice.
        assert len(meddler.firsts) > 6
        assert sorted({*meddler.firsts}) == [*meddler.firsts[:4], *meddler.firsts[5:]]
        assert meddler.firsts[3] == meddler.firsts[4]
        await become_alike(cluster, (1, 2))
        assert staged(cluster, 2) == 0

    simulate(2, body, config=SMALL)


def test_writes_meanwhile_are_not_in_what_is_resumed() -> None:
    """All parts come from one engine snapshot."""

    async def body(cluster: Cluster) -> None:
        await fill(cluster)
        meddler = Meddler(cluster)
        meddler.loses_reply_of = 3

        async def write() -> None:
            for number in range(ROWS):
                await cluster.put(key(number), None)

        async with trio.open_nursery() as nursery:
            nursery.start_soon(cluster.replicate, TABLES, [2])
            await trio.sleep(0.05)
            nursery.start_soon(write)
        await become_alike(cluster, (1, 2))

    simulate(2, body, config=SMALL)


def test_chunks_in_another_order_are_refused_as_a_whole() -> None:
    async def body(cluster: Cluster) -> None:
        await fill(cluster)
        meddler = Meddler(cluster)
        meddler.change = lambda call, chunks: [chunks[1], chunks[0], *chunks[2:]] if call == 2 else chunks
        await cluster.replicate(TABLES, [2])
        # The checksum of the whole was wrong, so all of it was sent again.
        assert meddler.firsts.count(0) == 2
        await become_alike(cluster, (1, 2))
        assert staged(cluster, 2) == 0

    simulate(2, body, config=SMALL)


def test_what_nobody_goes_on_with_is_cleared() -> None:
    async def body(cluster: Cluster) -> None:
        await fill(cluster)
        meddler = Meddler(cluster)

        def die(call: int, chunks: list[bytes]) -> list[bytes]:
            if call == 3:
                cluster.kill(StoreId(1))
            return chunks

        meddler.change = die

        async def replicate() -> None:
            with pytest.raises(KvError):
                await cluster.replicate(TABLES, [2])

        async with trio.open_nursery() as nursery:
            nursery.start_soon(replicate)
            await cluster.eventually(lambda: StoreId(1) not in cluster.network.stores)
        assert staged(cluster, 2) > 0
        await trio.sleep(SMALL.snapshot_patience_s * (EXPIRY_FACTOR + 1.5))
        assert staged(cluster, 2) == 0
        await cluster.restart(StoreId(1))
        await cluster.replicate(TABLES, [2])
        await become_alike(cluster, (1, 2))

    simulate(2, body, config=SMALL)


@pytest.mark.parametrize("part", [1, 3, 6])
def test_a_receiver_that_dies_keeps_nothing_of_it(part: int) -> None:
    async def body(cluster: Cluster) -> None:
        await fill(cluster)
        meddler = Meddler(cluster)

        def die(call: int, chunks: list[bytes]) -> list[bytes]:
            if call == part:
                cluster.kill(StoreId(2))
            return chunks

        meddler.change = die
        async with trio.open_nursery() as nursery:
            nursery.start_soon(cluster.replicate, TABLES, [2])
            await cluster.eventually(lambda: StoreId(2) not in cluster.network.stores)
            await cluster.restart(StoreId(2))
            assert staged(cluster, 2) == 0
        assert meddler.firsts.count(0) == 2
        await become_alike(cluster, (1, 2))
        assert staged(cluster, 2) == 0

    simulate(2, body, config=SMALL)


def test_it_keeps_within_its_rate_and_does_not_hold_up_writes() -> None:
    async def body(cluster: Cluster) -> None:
        await fill(cluster, 1_500)
        began = trio.current_time()
        is_over = False
        slowest_s = 0.0

        async def write() -> None:
            nonlocal slowest_s
            while not is_over:
                before = trio.current_time()
                await cluster.put(key(ROWS + 1), b"live")
                slowest_s = max(slowest_s, trio.current_time() - before)
                await trio.sleep(0.01)

        async with trio.open_nursery() as nursery:
            nursery.start_soon(write)
            await cluster.replicate(TABLES, [2])
            took_s = trio.current_time() - began
            is_over = True
        sent = cluster.store(1).statistics()["snapshot_bytes_sent"]
        assert sent > 500_000
        assert cluster.store(2).statistics()["snapshot_bytes_received"] == sent
        assert took_s > sent / 100_000 * 0.9
        # There is a short pause when the new replica becomes a voter and its store does not support the leader yet.
        assert slowest_s < 0.5

    simulate(2, body, config=StoreConfig(snapshot_bytes_per_s=100_000.0, snapshot_chunk_bytes=8192, snapshot_part_bytes=65536))


class WeighingEngine(MemoryEngine):
    """Records how many bytes each sync has to write."""

    def __init__(self) -> None:
        super().__init__()
        self.unsynced_bytes = 0
        self.disk = HoldableDisk()
        self.in_loop: list[int] = []
        self.in_thread: list[int] = []

    def write(self, batch: WriteBatch) -> None:
        super().write(batch)
        self.unsynced_bytes += batch.size_bytes

    def sync(self) -> None:
        super().sync()
        (self.in_loop if self.disk.is_in_loop else self.in_thread).append(self.unsynced_bytes)
        self.unsynced_bytes = 0


def test_what_it_writes_is_not_synced_in_the_loop() -> None:
    async def body(cluster: Cluster) -> None:
        await fill(cluster, 1_500)
        cluster.kill(StoreId(2))
        engine = WeighingEngine()
        Store.create(engine, cluster.identity(StoreId(2)), first=False)
        cluster.engines[StoreId(2)] = engine
        cluster.has_prompt_disks = True
        await cluster.restart(StoreId(2))
        engine.disk = cluster.disks[StoreId(2)]
        await cluster.replicate(TABLES, [2])
        for number in range(5):
            await cluster.put(key(number), b"small")
        assert max(engine.in_thread) > 500_000
        assert 0 < max(engine.in_loop) <= PROMPT_BYTES_MAX

    simulate(2, body)


@pytest.mark.long
@pytest.mark.parametrize("behind_s", [0.5, 3.0])
def test_splits_while_a_follower_is_behind_cost_no_raft_snapshots(behind_s: float) -> None:
    """A snapshot of one side would skip its next split, so that each right side would need a snapshot, too."""

    async def body(cluster: Cluster) -> None:
        await fill(cluster)
        await cluster.replicate(TABLES, [2, 3])
        store = await cluster.wait_leaseholder(TABLES)
        await trio.sleep(1)
        wire = cluster.wires[store.identity.store_id]
        send, until = wire.send, trio.current_time() + behind_s

        def send_behind(to: StoreId, frame: StoreFrame) -> None:
            if to == 3 and trio.current_time() < until:
                kept = tuple(envelope for envelope in frame.messages if envelope.range_id != TABLES)
                frame = msgspec.structs.replace(frame, messages=kept)
            send(to, frame)

        wire.send = send_behind  # type: ignore[method-assign]  # intercept the sender
        before = wire.snapshots
        for number in range(1, 31):
            at = key(number * 10)
            await cluster.call(lambda range_id: SplitRequest(range_id, at, RangeId(100 + number)), at)  # noqa: B023
            await trio.sleep(0.1)
        await cluster.eventually(lambda: len(cluster.store(3).descriptors()) == 31, timeout_s=60.0)
        assert wire.snapshots - before == 0
        assert sum(one.snapshots for one in cluster.wires.values()) == before

    simulate(3, body)


@pytest.mark.parametrize("right_leader", [1, 2])
def test_a_right_side_whose_split_will_never_come_is_sent_at_last(right_leader: int) -> None:
    async def body(cluster: Cluster) -> None:
        await fill(cluster)
        await cluster.replicate(TABLES, [2, 3])
        cluster.kill(StoreId(3))
        await cluster.call(lambda range_id: SplitRequest(range_id, key(200), RangeId(100)), key(200))
        await cluster.call(lambda range_id: TransferLeaseRequest(range_id, StoreId(right_leader)), key(200))
        await cluster.eventually(lambda: cluster.store(right_leader).holds_lease(RangeId(100)))
        before = sum(wire.snapshots for wire in cluster.wires.values())
        # The log before the split is truncated, so a Raft snapshot of the left side skips the split.
        await trio.sleep(1)
        for number in range(40):
            await cluster.put(key(number), bytes(64 << 10))
        await cluster.restart(StoreId(3))
        began = trio.current_time()
        await cluster.eventually(lambda: cluster.store(3).range_status(RangeId(100)) is not None, timeout_s=30.0)
        assert trio.current_time() - began < 8.0
        assert sum(wire.snapshots for wire in cluster.wires.values()) - before >= 2

    simulate(3, body, config=StoreConfig(log_bytes_max=256 << 10, log_absence_s=0.01))


async def break_once(send: Callable[..., Awaitable[None]], parts: list[int], to: StoreId, header: SnapshotHeader, chunks: Chunks) -> None:
    """Fail the first later part of a Raft snapshot of range 100.  parts: gets the first chunk of each later part."""
    if header.descriptor.range_id == 100 and header.first_chunk:
        parts.append(header.first_chunk)
        if len(parts) == 1:
            raise TransportError("the connection broke")
    await send(to, header, chunks)


SHORT_LOGS = msgspec.structs.replace(SMALL, log_bytes_max=256 << 10, log_absence_s=0.01, snapshot_bytes_per_s=64 << 20)


async def split_without_the_last_store(cluster: Cluster, count: int) -> None:
    """Split off range 100 while the last store is down, and truncate the log.  Then kill so many stores that the quorum needs that one."""
    await fill(cluster)
    for range_id in (SYSTEM_RANGE, TABLES):
        await cluster.replicate(range_id, list(range(2, count + 1)))
    cluster.kill(StoreId(count))
    await cluster.call(lambda range_id: SplitRequest(range_id, key(200), RangeId(100)), key(200))
    await cluster.put(key(300), b"after the split")
    await trio.sleep(1)
    for number in range(40):
        await cluster.put(key(number), bytes(64 << 10))
    for number in range(count // 2):
        cluster.kill(StoreId(1 + number))


@pytest.mark.parametrize("count", [3, 5])
def test_a_store_that_missed_a_split_completes_the_quorum_of_the_right_side(count: int) -> None:
    async def body(cluster: Cluster) -> None:
        await split_without_the_last_store(cluster, count)
        parts: list[int] = []
        for wire in cluster.wires.values():
            wire.send_snapshot = partial(break_once, wire.send_snapshot, parts)
        await cluster.restart(StoreId(count))
        began = trio.current_time()
        await cluster.eventually(lambda: cluster.store(count).range_status(RangeId(100)) is not None, timeout_s=30.0)
        assert parts[:2] == [parts[0]] * 2, "the part is sent again"
        assert trio.current_time() - began < 14.0, "the candidate does not start anew"
        await cluster.put(key(301), b"with its vote")
        assert await cluster.get(key(300)) == b"after the split"

    simulate(count, body, config=SHORT_LOGS)


def test_a_candidate_does_not_interrupt_the_raft_snapshot_of_another_one() -> None:
    async def body(cluster: Cluster) -> None:
        await split_without_the_last_store(cluster, 3)
        wire, refusals = cluster.wires[StoreId(2)], []
        send = wire.send_snapshot

        async def no_chunks() -> Chunks:
            return
            yield

        async def after_a_rival(to: StoreId, header: SnapshotHeader, chunks: Chunks) -> None:
            if header.descriptor.range_id == 100 and header.first_chunk:
                try:
                    await send(to, msgspec.structs.replace(header, snapshot_id=header.snapshot_id + 1, first_chunk=0), no_chunks())
                except TransportError as error:
                    refusals.append(str(error))
            await send(to, header, chunks)

        wire.send_snapshot = after_a_rival
        await cluster.restart(StoreId(3))
        await cluster.eventually(lambda: cluster.store(3).range_status(RangeId(100)) is not None, timeout_s=30.0)
        assert set(refusals) == {"a Raft snapshot of range 100 is being received"}

    simulate(3, body, config=SHORT_LOGS)


def test_a_leader_that_was_deposed_while_it_waited_to_send_sends_nothing() -> None:
    async def body(cluster: Cluster) -> None:
        await fill(cluster)
        await cluster.replicate(TABLES, [2, 3])
        store, meddler = await cluster.wait_leaseholder(TABLES), Meddler(cluster)
        replica, sender = store._replicas[TABLES], store._sender
        async with sender._slots:
            sender.want(TABLES, replica.descriptor.replica_on(StoreId(3)).replica_id)
            await trio.sleep(0.1)
            await cluster.call(lambda range_id: TransferLeaseRequest(range_id, StoreId(2)), key(0))
            await cluster.eventually(lambda: cluster.store(2).holds_lease(TABLES))
        await trio.sleep(1.0)
        assert not meddler.firsts

    simulate(3, body, config=StoreConfig(snapshot_senders_max=1))


def test_a_raft_snapshot_is_taken_while_very_many_other_ranges_have_something_to_do(monkeypatch: pytest.MonkeyPatch) -> None:
    """The range had to wait for a later turn of the loop, which found no snapshot data, and the node ended."""

    async def body(cluster: Cluster) -> None:
        await fill(cluster, 10)
        right = [RangeId(10 + number) for number in range(8)]
        for number, range_id in enumerate(right):
            at = key(40 * (number + 1))
            await cluster.call(lambda rid, at=at, range_id=range_id: SplitRequest(rid, at, range_id), at)
        monkeypatch.setattr("dsdb.store.raft_loop.loop.TURN_RANGES", 1)
        receiver = cluster.store(2)._receiver
        offer = receiver._offer

        def among_others(incoming: StagedSnapshot) -> bool:
            for range_id in receiver._replicas:
                receiver._loop.note(range_id)
            return offer(incoming)

        monkeypatch.setattr(receiver, "_offer", among_others)
        for range_id in (TABLES, *right):
            await cluster.replicate(range_id, [2])
        await become_alike(cluster, (1, 2))

    simulate(2, body)


def test_a_returned_store_is_not_up_to_date_until_it_has_the_data() -> None:
    """`dsdb node ls` counts the rest as behind, so that nobody stops another node too early."""

    async def body(cluster: Cluster) -> None:
        def up_to_date(store_id: StoreId) -> int:
            reports = [store.reports.report(0, 0, 100) for store in cluster.network.stores.values()]
            return sum((report.up_to_date or {}).get(store_id, 0) for report in reports)

        for range_id in (SYSTEM_RANGE, TABLES):
            await cluster.replicate(range_id, [2, 3])
        await cluster.eventually(lambda: [up_to_date(store_id) for store_id in cluster.ids] == [2, 2, 2])
        victim = StoreId(3)
        cluster.kill(victim)
        await fill(cluster)
        assert [up_to_date(store_id) for store_id in cluster.ids] == [2, 2, 0]
        last = (await cluster.wait_leaseholder(TABLES)).range_status(TABLES)
        returned = await cluster.restart(victim)
        counts = []
        while not counts or counts[-1] < 2:
            counts.append(up_to_date(victim))
            await trio.sleep(0.001)
        assert counts == sorted(counts)
        assert counts[0] == 0
        has = returned.range_status(TABLES)
        assert last is not None
        assert has is not None
        assert has.applied >= last.applied - LAG_MAX

    simulate(3, body, config=msgspec.structs.replace(SMALL, log_keep_entries=10, log_absence_s=0.01))


@undoes_a_fix
def test_planted_a_voter_that_has_skipped_a_split_cannot_vote() -> None:
    plant = undo(Inbox._take_stray, "answers_vote=isinstance(message, Vote)", "answers_vote=False")
    check_guard(plant, partial(test_a_store_that_missed_a_split_completes_the_quorum_of_the_right_side, 3))
