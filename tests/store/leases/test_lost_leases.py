"""A store counts the leases that it loses, but not those that it hands over."""

import trio

from dsdb.kv.ids import RangeId, StoreId
from dsdb.kv.requests import TransferLeaseRequest
from tests.store.store_cluster import Cluster, simulate

TABLES = RangeId(2)


def test_a_transfer_loses_no_lease_and_a_partition_does() -> None:
    async def body(cluster: Cluster) -> None:
        await cluster.replicate(TABLES, [2, 3])
        first = await cluster.wait_leaseholder(TABLES)
        await first.serve(TransferLeaseRequest(TABLES, StoreId(2)))
        second = await cluster.wait_leaseholder(TABLES, but=first.identity.store_id)
        assert second is cluster.store(2)
        assert [cluster.store(number).leases_lost for number in (1, 2, 3)] == [0, 0, 0]

        cluster.network.isolate(StoreId(2), [StoreId(1), StoreId(3)])
        await cluster.wait_leaseholder(TABLES, but=StoreId(2), timeout_s=30.0)
        cluster.network.heal()
        await trio.sleep(5)
        assert [cluster.store(number).leases_lost for number in (1, 2, 3)] == [0, 1, 0]

    simulate(3, body)
