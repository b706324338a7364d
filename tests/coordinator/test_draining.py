"""A node that counts as drained knows its state, holds no lease and gets none.  Complete nodes in simulated time."""

import pytest
import trio

from dsdb.coordinator.desired_state import write_node_state
from dsdb.coordinator.moves import TransferLease
from dsdb.coordinator.view import NodeState
from dsdb.env import Address
from dsdb.kv.errors import KvError
from dsdb.kv.ids import NodeId, RangeId, StoreId
from dsdb.kv.requests import TransferLeaseRequest
from dsdb.storage.keys import index_prefix
from tests.coordinator.range_listings import leases
from tests.node.hosts import Host, Hosts, has_replicas, simulate, until

TRANSFER = TransferLeaseRequest(RangeId(2), StoreId(2))


async def start_three(hosts: Hosts) -> list[Host]:
    one = await hosts.start(Host("h1", Address("10.0.0.1", 7432)))
    others = [await hosts.start(Host(f"h{number}", Address(f"10.0.0.{number}", 7432)), one) for number in (2, 3)]
    await until(lambda: has_replicas(one, {1, 2, 3}))
    return [one, *others]


async def is_drained(at: Host) -> bool:
    return not any(job.kind == "drain" for job in await at.parts.steering.jobs())


def test_a_drain_waits_for_a_lease_on_its_way_and_no_further_one_follows() -> None:
    async def body(hosts: Hosts) -> None:
        one, two, three = await start_three(hosts)
        for sender in (one, three):
            hosts.network.slow(sender.name, two.name, (150, 150))
        await write_node_state(one.parts.transactions, NodeId(2), NodeState.DRAINING)
        await one.parts.store.serve(TRANSFER)
        [job] = [job for job in await one.parts.steering.jobs() if job.kind == "drain"]
        assert (job.left, job.what) == (0, "node 2 gives its leases to others; range 2 has no leaseholder")
        await until(lambda: is_drained(one))
        assert (two.parts.administration.state, leases(two)) == (NodeState.DRAINING, [])

        [holder] = [host for host in (one, three) if TRANSFER.range_id in leases(host)]
        with pytest.raises(KvError, match="stops or drains"):
            await holder.parts.store.serve(TRANSFER)
        planned = TransferLease(desc=one.parts.store.descriptors()[-1], leaseholder=StoreId(1), to=TRANSFER.to, reason="an old plan")
        with pytest.raises(KvError, match="node 2 is being drained"):
            await one.parts.coordinator._send(planned)
        await one.parts.steering.set_node_state(2, "active")
        await trio.sleep(1)
        await holder.parts.store.serve(TRANSFER)

    simulate(body)


def test_a_drained_node_leaves_elections_to_others() -> None:
    async def body(hosts: Hosts) -> None:
        one, two, three = await start_three(hosts)
        await one.parts.steering.set_node_state(2, "draining")
        await one.parts.bounds.splits.split([index_prefix(1, table, 1) for table in range(1000, 1008)])
        await trio.sleep(2)
        assert len(leases(one)) > 3
        hosts.kill(one)
        with trio.fail_after(10):
            while len(leases(three)) < len(three.parts.store.descriptors()):
                assert leases(two) == []
                await trio.sleep(0.01)

    simulate(body)


def test_the_list_of_nodes_comes_from_a_round_that_began_after_the_request() -> None:
    async def body(hosts: Hosts) -> None:
        one, two, _ = await start_three(hosts)
        hosts.network.slow(one.name, two.name, (150, 150))
        for state in [NodeState.DRAINING, NodeState.ACTIVE] * 4:
            one.parts.coordinator.wake()
            await trio.sleep(0.01)  # a round has read the old state, and waits for node 2
            await write_node_state(one.parts.transactions, NodeId(2), state)
            assert (await one.parts.administration.nodes())[1].state is two.parts.administration.state is state

    simulate(body)
