"""A store that was away catches up from the logs, and Raft's memory does not grow with the number of ranges."""

import pytest
import trio
from msgspec.structs import replace

from dsdb.kv.ids import RangeId, StoreId
from dsdb.kv.requests import SplitRequest, TransferLeaseRequest
from dsdb.raft.messages import Append
from dsdb.store import StoreConfig, StoreFrame
from tests.store.snapshots.transfers import TABLES, key
from tests.store.store_cluster import Cluster, simulate

THIRD, RANGES, VALUE = StoreId(3), 12, bytes(20_000)
LIMIT = 100_000
TIGHT = StoreConfig(peer_inflight_bytes_max=LIMIT, log_caches_bytes_max=LIMIT, proposed_bytes_max=LIMIT, folds=False)


def has_caught_up(cluster: Cluster, range_id: RangeId) -> bool:
    ours, theirs = (cluster.store(number).range_status(range_id) for number in (1, 3))
    return theirs is not None and theirs.applied == ours.applied


async def split(cluster: Cluster, number: int) -> RangeId:
    await cluster.call(lambda range_id: SplitRequest(range_id, key(number), RangeId(100 + number)), key(number))
    return RangeId(100 + number)


async def many_ranges(cluster: Cluster) -> list[RangeId]:
    await cluster.replicate(TABLES, [2, 3])
    await trio.sleep(1)
    found = [await split(cluster, number) for number in range(RANGES)]
    await cluster.eventually(lambda: all(has_caught_up(cluster, range_id) for range_id in found))
    await trio.sleep(1)
    return found


@pytest.mark.parametrize(("absence_s", "leader", "needs_snapshot"), [(900, 1, False), (900, 2, False), (2, 1, True)])
def test_logs_are_kept_for_a_store_that_is_briefly_away(absence_s: float, leader: int, needs_snapshot: bool) -> None:
    async def body(cluster: Cluster) -> None:
        await cluster.replicate(TABLES, [2, 3])
        await split(cluster, 900)
        await cluster.call(lambda range_id: TransferLeaseRequest(range_id, StoreId(2)), key(900))
        await trio.sleep(1)
        cluster.kill(THIRD)
        await trio.sleep(1)
        before = sum(wire.snapshots for wire in cluster.wires.values())
        for number in range(30):
            await cluster.put(key(number), VALUE)
            await trio.sleep(0.2)
        right = await split(cluster, 25)
        await trio.sleep(50)
        await cluster.call(lambda range_id: TransferLeaseRequest(range_id, StoreId(leader)), key(0))
        await cluster.restart(THIRD)
        await cluster.eventually(lambda: has_caught_up(cluster, TABLES) and has_caught_up(cluster, right), timeout_s=30)
        assert (sum(wire.snapshots for wire in cluster.wires.values()) > before) == needs_snapshot
        await trio.sleep(50)
        assert cluster.store(leader)._replicas[TABLES].log.bytes_up_to(10**6) < LIMIT

    simulate(3, body, config=StoreConfig(log_bytes_max=50_000, log_absence_s=absence_s, folds=False))


@pytest.mark.parametrize("config", [TIGHT, StoreConfig(raft_bytes_max=4 * LIMIT, folds=False)], ids=["limits", "share of the node"])
def test_all_ranges_share_one_window_and_one_cache(config: StoreConfig) -> None:
    async def body(cluster: Cluster) -> None:
        range_ids = await many_ranges(cluster)
        cluster.disks[THIRD].hold()
        send, sent = cluster.wires[StoreId(1)].send, []

        def weigh(to: StoreId, frame: StoreFrame) -> None:
            appends = [each.message for each in frame.messages if to == THIRD and isinstance(each.message, Append)]
            sent.extend(len(entry.data) for append in appends for entry in append.entries)
            send(to, frame)

        cluster.wires[StoreId(1)].send = weigh
        for number in [*range(RANGES)] * 3:
            await cluster.put(key(number), VALUE)
        await trio.sleep(0.3)
        assert LIMIT <= sum(sent) < LIMIT + 2 * len(VALUE)
        assert sum(replica.raft.log.tail_bytes for replica in cluster.store(1)._replicas.values()) <= LIMIT
        cluster.disks[THIRD].let_go()
        await cluster.eventually(lambda: all(has_caught_up(cluster, range_id) for range_id in range_ids))

    simulate(3, body, config=config)


def test_a_replica_that_drops_its_entries_does_not_keep_the_window_from_others() -> None:
    async def body(cluster: Cluster) -> None:
        range_ids = await many_ranges(cluster)
        cluster.store(3)._replicas[range_ids[0]].is_halted = True
        for _ in range(8):
            await cluster.put(key(0), VALUE)
        await cluster.put(key(1), VALUE)
        await trio.sleep(0.2)
        await cluster.put(key(2), b"small entries pass")
        await trio.sleep(0.5)
        assert [has_caught_up(cluster, range_id) for range_id in range_ids[1:3]] == [False, True]
        await cluster.eventually(lambda: has_caught_up(cluster, range_ids[1]))

    simulate(3, body, config=TIGHT)


def test_large_commands_wait_for_room_and_small_ones_do_not() -> None:
    async def body(cluster: Cluster) -> None:
        await many_ranges(cluster)
        for disk in cluster.disks.values():
            disk.hold()
        async with trio.open_nursery() as nursery:
            for number in range(RANGES):
                nursery.start_soon(cluster.put, key(number), VALUE)
            await trio.sleep(0.1)
            nursery.start_soon(cluster.put, key(RANGES), b"small")
            await trio.sleep(0.1)
            assert cluster.store(1).statistics()["proposals_pending"] == 4 + 1
            for disk in cluster.disks.values():
                disk.let_go()

    simulate(3, body, config=TIGHT)


def test_entries_that_wait_to_be_applied_stay_in_the_log() -> None:
    async def body(cluster: Cluster) -> None:
        await cluster.replicate(TABLES, [2, 3])
        store = cluster.store(3)
        cuts = store._context.cuts_ahead
        nothing, cuts.waiting = cuts.waiting, {TABLES}
        for number in range(30):
            await cluster.put(key(number), VALUE)
        await trio.sleep(0.5)
        assert sum(len(entry.data) for entry in store._loop._to_apply[TABLES]) <= LIMIT
        assert store._replicas[TABLES].raft.log.tail_bytes <= 2 * LIMIT
        cuts.waiting = nothing
        await cluster.eventually(lambda: has_caught_up(cluster, TABLES))

    simulate(3, body, config=replace(TIGHT, raft=replace(TIGHT.raft, apply_bytes_max=LIMIT)))
