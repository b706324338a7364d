"""Replies that wait for a sync leave when it ends."""

import trio

from dsdb.kv.ids import FIRST_TABLE_RANGE, RangeId, StoreId
from dsdb.kv.requests import SplitRequest
from dsdb.raft.messages import ReplicaId
from tests.store.store_cluster import Cluster, simulate

IDLE = RangeId(50)


def test_the_answer_to_a_heartbeat_that_arrives_during_a_sync_needs_no_further_sync() -> None:
    async def body(cluster: Cluster) -> None:
        await cluster.replicate(FIRST_TABLE_RANGE, [2])
        await cluster.call(lambda range_id: SplitRequest(range_id, b"t", IDLE), b"t")
        await trio.sleep(3)
        cluster.disks[StoreId(2)].hold()
        cluster.nursery.start_soon(cluster.put, b"a", b"1")
        await trio.sleep(0.01)
        leader = cluster.store(1)._replicas[IDLE]
        leader.raft.renew_support(ReplicaId(2))
        leader.recheck_lease()
        leader.mark_dirty()
        await trio.sleep(0.005)
        assert cluster.leaseholder(IDLE) is None
        cluster.disks[StoreId(2)].let_go()
        await trio.sleep(0.005)
        assert cluster.leaseholder(IDLE) is not None

    simulate(2, body)
