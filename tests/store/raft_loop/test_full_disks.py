"""A store with a full or hanging disk gives its leases to other stores, and keeps those that no other store can take."""

import contextlib
from types import SimpleNamespace

import pytest
import trio

from dsdb.kv.errors import DiskTrouble, KvError, NotLeaseholder
from dsdb.kv.ids import SYSTEM_RANGE, RangeId, StoreId
from dsdb.kv.requests import ReadRequest, TransferLeaseRequest
from dsdb.raft.status import Role
from dsdb.storage.engine.memory import MemoryEngine
from dsdb.storage.engine.port import DiskSpace
from dsdb.storage.errors import DiskFullError, StorageError, WriteStallError
from dsdb.storage.keys import system_key
from dsdb.store.shared.disk_health import DiskHealth, DiskState
from dsdb.store.shared.messages import StoreFrame
from tests.store.store_cluster import Cluster, simulate

TABLES = RangeId(2)
FULL = DiskFullError("no space")


async def lead_by_first(cluster: Cluster) -> None:
    """Replicate both ranges on three stores, and give store 1 their leases."""
    for range_id in (SYSTEM_RANGE, TABLES):
        await cluster.replicate(range_id, [2, 3])
    await cluster.put(b"\x10key", b"before")
    await trio.sleep(1)
    assert all(cluster.store(1).holds_lease(range_id) for range_id in (SYSTEM_RANGE, TABLES))


@pytest.mark.parametrize(("error", "limit_s"), [(FULL, 1.0), (WriteStallError("busy"), 2.0)])
def test_others_lead_soon_after_a_disk_takes_no_writes(error: StorageError, limit_s: float) -> None:
    async def body(cluster: Cluster) -> None:
        await lead_by_first(cluster)
        cluster.refuse_writes(1, error)
        with trio.fail_after(limit_s):
            await cluster.put(b"\x10key", b"by another leaseholder")
            assert await cluster.get(b"\x10key") == b"by another leaseholder"
        # The system range had no refused writes, because it is idle.
        await cluster.wait_leaseholder(SYSTEM_RANGE, but=StoreId(1), timeout_s=1)
        assert cluster.store(1).statistics()["leases"] == 0
        await trio.sleep(5)
        assert cluster.store(1).statistics()["leases"] == 0
        cluster.take_writes(1)
        first = cluster.store(1)
        await cluster.eventually(lambda: first.range_status(TABLES).applied == cluster.store(2).range_status(TABLES).applied)

    simulate(3, body)


def test_a_consistency_check_does_not_wait_for_a_full_disk() -> None:
    async def body(cluster: Cluster) -> None:
        await lead_by_first(cluster)
        cluster.refuse_writes(3, FULL)
        await cluster.put(b"\x10key", b"after")
        await trio.sleep(2)
        with trio.fail_after(2):
            check = await cluster.store(1).consistency.check(TABLES, is_urgent=True)
        assert [found.store_id for found in check.replicas if found.is_silent] == [3]

    simulate(3, body)


def test_others_lead_soon_after_a_disk_hangs() -> None:
    async def body(cluster: Cluster) -> None:
        await lead_by_first(cluster)
        cluster.disks[StoreId(1)].hold()
        with trio.fail_after(0.5):
            await cluster.put(b"\x10key", b"by the disks of the others")
        for range_id in (SYSTEM_RANGE, TABLES):
            await cluster.wait_leaseholder(range_id, but=StoreId(1), timeout_s=4)
        cluster.disks[StoreId(1)].let_go()

    simulate(3, body)


def test_rows_are_refused_only_when_no_quorum_has_more_than_its_reserve() -> None:
    def leave(cluster: Cluster, store_id: int, free_mib: int) -> None:
        vars(cluster.engines[StoreId(store_id)])["disk_space"] = lambda: DiskSpace(1 << 40, free_mib << 20)

    async def is_refused(cluster: Cluster, value: bytes | None, key: bytes = b"\x10key") -> bool:
        await trio.sleep(2)
        try:
            await cluster.put(key, value)
        except KvError as error:
            return isinstance(error.detail, DiskTrouble) and "reserve" in error.detail.reason
        return False

    async def body(cluster: Cluster) -> None:
        await lead_by_first(cluster)
        leave(cluster, 1, 200)
        assert not await is_refused(cluster, b"two have room")
        leave(cluster, 2, 100)
        assert await is_refused(cluster, b"one has room")
        assert not await is_refused(cluster, None)
        leave(cluster, 3, 100)
        assert await is_refused(cluster, None)
        assert not await is_refused(cluster, b"a row of the catalogue", system_key("table", 1))
        for store_id in (2, 3):
            leave(cluster, store_id, 300)
        assert not await is_refused(cluster, b"two have room again")

    simulate(3, body)


@pytest.mark.parametrize("cause", [DiskState.FULL, DiskState.SLOW, DiskState.OVERLOADED])
def test_other_stores_learn_why_a_store_takes_no_writes(cause: DiskState) -> None:
    async def body(cluster: Cluster) -> None:
        await lead_by_first(cluster)
        if cause is DiskState.SLOW:
            cluster.disks[StoreId(2)].hold()
        else:
            cluster.refuse_writes(2, FULL if cause is DiskState.FULL else WriteStallError("Write stall"))
        await cluster.put(b"\x10key", b"by the others")
        await trio.sleep(4)
        assert cluster.store(1).stores_refusing_writes() == {2: cause}
        cluster.disks[StoreId(2)].let_go()

    simulate(3, body)


def test_a_pause_of_the_process_does_not_count_against_the_disk() -> None:
    now = 0.0
    health = DiskHealth(SimpleNamespace(now=lambda: now), MemoryEngine())
    health.begin_sync()
    now = 30.0
    assert not health.refuses_writes
    health.tick(now)
    assert not health.refuses_writes
    for _ in range(10):
        now += 0.2
        health.tick(now)
    assert health.state is DiskState.SLOW


def test_reads_go_on_where_all_disks_are_full() -> None:
    async def body(cluster: Cluster) -> None:
        await lead_by_first(cluster)
        for store_id in (1, 2, 3):
            cluster.refuse_writes(store_id, FULL)
            await trio.sleep(0.1)
        cluster.nursery.start_soon(cluster.put, b"\x10waits", b"until there is room")
        await trio.sleep(1)
        with pytest.raises(KvError) as caught:
            await cluster.put(b"\x10key", b"nowhere")
        assert isinstance(caught.value.detail, DiskTrouble)
        for _ in range(16):
            assert await cluster.get(b"\x10key") == b"before"
            await trio.sleep(1)
        for store_id in (3, 1):
            cluster.take_writes(store_id)
        await trio.sleep(2)
        with trio.fail_after(5):
            await cluster.put(b"\x10key", b"there is room")
            assert await cluster.get(b"\x10waits") == b"until there is room"

    simulate(3, body)


@pytest.mark.parametrize("is_third_dead", [False, True])
def test_reads_go_on_where_only_the_leaseholder_can_write(is_third_dead: bool) -> None:
    async def body(cluster: Cluster) -> None:
        await lead_by_first(cluster)
        cluster.refuse_writes(2, FULL)
        if is_third_dead:
            cluster.kill(StoreId(3))
        else:
            cluster.refuse_writes(3, FULL)
        cluster.nursery.start_soon(cluster.put, b"\x10waits", b"until there is room")
        for _ in range(8):
            await trio.sleep(1)
            assert cluster.store(1).holds_lease(TABLES)
            assert await cluster.get(b"\x10key") == b"before"
        last_index = cluster.store(1).range_status(TABLES).raft.last_index
        with trio.move_on_after(1):
            await cluster.put(b"\x10key", b"refused")
        assert cluster.store(1).range_status(TABLES).raft.last_index == last_index, "its latch would hold up reads"
        cluster.take_writes(2)
        with trio.fail_after(2):
            await cluster.put(b"\x10key", b"there is room")
            assert await cluster.get(b"\x10waits") == b"until there is room"

    simulate(3, body)


def test_a_leader_beside_a_full_follower_steps_down_once_its_lease_has_ended() -> None:
    async def body(cluster: Cluster) -> None:
        await lead_by_first(cluster)
        cluster.refuse_writes(2, FULL)
        await cluster.put(b"\x10key", b"store 2 notices its disk")
        await trio.sleep(1)
        cluster.network.isolate(StoreId(1), [StoreId(2), StoreId(3)])
        await cluster.eventually(lambda: cluster.store(1).range_status(TABLES).raft.role is not Role.LEADER)

    simulate(3, body)


def test_every_frame_of_a_stopping_store_says_so(monkeypatch: pytest.MonkeyPatch) -> None:
    """A single frame without it would make the receiver forget the stop."""

    async def body(cluster: Cluster) -> None:
        await lead_by_first(cluster)
        send, seen = cluster.network.send, set()

        def record(sender: StoreId, to: StoreId, frame: StoreFrame) -> None:
            if sender == 1:
                seen.add((frame.request is not None, frame.is_stopping))
            send(sender, to, frame)

        cluster.store(1).announce_stop()
        monkeypatch.setattr(cluster.network, "send", record)
        for _ in range(10):
            await cluster.put(b"\x10key", b"written")
            await trio.sleep(0.05)
        assert seen == {(False, True), (True, True)}, "frames with and without a request for support"

    simulate(3, body)


def test_a_lease_is_not_given_to_a_node_that_stops_until_it_is_back() -> None:
    async def body(cluster: Cluster) -> None:
        await lead_by_first(cluster)
        cluster.store(1).announce_stop()
        await cluster.store(1).serve(TransferLeaseRequest(TABLES, StoreId(2)))
        await cluster.eventually(lambda: cluster.store(2).holds_lease(TABLES))
        with pytest.raises(KvError, match="while the node of store 1 stops"):
            await cluster.store(2).serve(TransferLeaseRequest(TABLES, StoreId(1)))
        cluster.kill(StoreId(1))
        await cluster.restart(StoreId(1))
        await trio.sleep(2)
        await cluster.store(2).serve(TransferLeaseRequest(TABLES, StoreId(1)))
        await cluster.eventually(lambda: cluster.store(1).holds_lease(TABLES))

    simulate(3, body)


def test_a_lease_is_not_given_to_a_store_whose_disk_is_full() -> None:
    async def body(cluster: Cluster) -> None:
        await lead_by_first(cluster)
        cluster.refuse_writes(2, FULL)
        await cluster.put(b"\x10key", b"to two disks")
        await trio.sleep(0.5)
        cluster.refuse_writes(1, FULL)
        cluster.nursery.start_soon(cluster.put, b"\x10waits", b"until there is room")
        # Store 3 has no quorum that could elect it.
        await trio.sleep(3)
        assert await cluster.get(b"\x10key") == b"to two disks"
        assert cluster.store(1).holds_lease(TABLES)
        cluster.take_writes(2)
        await cluster.wait_leaseholder(TABLES, but=StoreId(1), timeout_s=2)

    simulate(3, body)


def test_a_read_that_waits_for_a_write_is_sent_on_when_the_lease_is_given_up() -> None:
    async def body(cluster: Cluster) -> None:
        await lead_by_first(cluster)
        first = cluster.store(1)
        cluster.refuse_writes(1, FULL)
        cluster.nursery.start_soon(cluster.put, b"\x10key", b"waits for the disk")
        await trio.sleep(0.1)
        with trio.fail_after(1), pytest.raises(KvError) as caught:
            await first.serve(ReadRequest(TABLES, (b"\x10key",), cluster.oracle.issue()))
        assert isinstance(caught.value.detail, NotLeaseholder)

    simulate(3, body)


def test_a_store_finds_room_that_its_disk_has_only_briefly() -> None:
    async def body(cluster: Cluster) -> None:
        await cluster.put(b"\x10key", b"before")
        for _ in range(3):
            cluster.refuse_writes(1, FULL)
            with trio.move_on_after(0.05), contextlib.suppress(KvError):
                await cluster.put(b"\x10key", b"refused")
            assert cluster.store(1).refuses_writes
            cluster.take_writes(1)
            await trio.sleep(0.3)
            assert not cluster.store(1).refuses_writes

    simulate(1, body)
