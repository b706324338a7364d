"""An election ends even if it takes longer than the time between two campaigns."""

import pytest
import trio

from dsdb.kv.ids import FIRST_TABLE_RANGE
from tests.store.store_cluster import Cluster, simulate


@pytest.mark.parametrize("syncs_s", [(0.2, 0.2), (0.3, 0.3), (0.0, 0.5)])
def test_stores_with_slow_syncs_replace_a_leader_that_is_cut_off(syncs_s: tuple[float, float]) -> None:
    async def body(cluster: Cluster) -> None:
        one, two, three = cluster.ids
        await cluster.replicate(FIRST_TABLE_RANGE, [2, 3])
        await trio.sleep(1.5)
        cluster.disks[two].sync_s, cluster.disks[three].sync_s = syncs_s
        cluster.network.isolate(one, cluster.ids)
        await cluster.wait_leaseholder(FIRST_TABLE_RANGE, timeout_s=6, but=one)
        await cluster.put(b"t1", b"v")
        assert await cluster.get(b"t1") == b"v"

    simulate(3, body, seed=4)
