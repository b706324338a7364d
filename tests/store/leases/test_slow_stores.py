"""What a store measures of its disk, and where its leases go when it is slow."""

import pytest
import trio

from dsdb.kv.ids import FIRST_TABLE_RANGE, RangeId
from dsdb.kv.requests import SplitRequest
from dsdb.storage.keys import INDEX_PREFIX_BYTES
from tests.store.store_cluster import Cluster, simulate


async def write(cluster: Cluster, seconds: float) -> None:
    until = trio.current_time() + seconds
    while trio.current_time() < until:
        await cluster.put(b"t1", b"v")
        await trio.sleep(0.3)


def test_a_slow_disk_does_not_seem_to_recover_when_writes_end() -> None:
    async def body(cluster: Cluster) -> None:
        await cluster.replicate(FIRST_TABLE_RANGE, [2, 3])
        cluster.disks[1].sync_s = 0.5
        await write(cluster, 8)
        await trio.sleep(45)
        assert "syncs" in cluster.store(1).slowness.cause
        cluster.disks[1].sync_s = 0.0
        await trio.sleep(40)
        assert not cluster.store(1).slowness.cause

    simulate(3, body)


def test_syncs_that_stall_the_event_loop_count_against_the_disk(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(cluster: Cluster) -> None:
        def stall() -> None:
            cluster.clocks[1].offset_s += 0.2

        await cluster.replicate(FIRST_TABLE_RANGE, [2, 3])
        monkeypatch.setattr(cluster.disks[1], "try_run_inline", lambda sync: stall() or sync() or True)
        await write(cluster, 8)
        assert "syncs" in cluster.store(1).slowness.cause

    simulate(3, body)


def test_leases_go_to_all_healthy_stores_and_those_of_a_tenant_to_one() -> None:
    async def body(cluster: Cluster) -> None:
        await cluster.replicate(FIRST_TABLE_RANGE, [2, 3])
        cuts = [table * INDEX_PREFIX_BYTES + tenant for table in (b"a", b"b") for tenant in (b"", b"1", b"2", b"3", b"4")]
        for number, cut in enumerate(cuts, 50):
            await cluster.call(lambda range_id, cut=cut, new=number: SplitRequest(range_id, cut, new), cut)
        cluster.disks[1].sync_s = 0.5
        await write(cluster, 10)
        holders = [(await cluster.wait_leaseholder(RangeId(number))).identity.store_id for number in range(50, 60)]
        assert holders[:5] == holders[5:]
        assert sorted(map(holders.count, (2, 3))) == [4, 6]

    simulate(3, body)


def test_commits_do_not_wait_for_a_slow_follower_that_has_once_answered_first() -> None:
    async def body(cluster: Cluster) -> None:
        await cluster.replicate(FIRST_TABLE_RANGE, [2, 3])
        cluster.disks[2].sync_s = 0.5
        await write(cluster, 8)
        cluster.disks[2].sync_s, cluster.disks[3].sync_s = 0.0, 0.005
        await write(cluster, 2)
        await cluster.put(b"t1", b"v")
        cluster.disks[2].sync_s, cluster.disks[3].sync_s = 0.015, 0.0
        with trio.fail_after(0.06):
            for _ in range(10):
                await cluster.put(b"t1", b"v")

    simulate(3, body)
