"""A leader that can send messages but not receive any."""

import trio

from dsdb.kv.ids import RangeId
from tests.store.store_cluster import Cluster, simulate

TABLES = RangeId(2)


def test_a_quiet_leader_that_hears_nobody_is_replaced() -> None:
    """Its requests for support still arrive, so it must stop sending them.  Otherwise the others support it for ever."""

    async def body(cluster: Cluster) -> None:
        await cluster.replicate(TABLES, [2, 3])
        leader = (await cluster.wait_leaseholder(TABLES)).identity.store_id
        await trio.sleep(3)  # by now the group sleeps
        for other in cluster.ids:
            if other != leader:
                cluster.network.block(other, leader)
        await cluster.wait_leaseholder(TABLES, timeout_s=4, but=leader)
        assert not cluster.store(leader).holds_lease(TABLES)

    simulate(3, body)
