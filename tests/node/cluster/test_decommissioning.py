"""Decommissioning with whole nodes: it ends only when no range needs the node, and says what it waits for."""

import pytest
import trio

from dsdb.coordinator.desired_state import finish_decommission, write_node_state
from dsdb.coordinator.status import NodeStatus
from dsdb.coordinator.view import NodeState
from dsdb.env import Address
from dsdb.kv.descriptor import RangeDescriptor, ReplicaDescriptor
from dsdb.kv.errors import KvError
from dsdb.kv.ids import NodeId, StoreId
from dsdb.kv.requests import ChangeReplicasRequest
from dsdb.node.cluster.administration import SetNodeStateRequest
from dsdb.node.cluster.lost_quorums import find_lost, find_missing
from dsdb.raft.messages import ReplicaId
from dsdb.sql.ports.transactions import TransactionRetryError
from dsdb.storage.engine.memory import MemoryEngine
from dsdb.storage.keys import TABLE_PREFIX
from tests.node.hosts import Host, Hosts, has_replicas, simulate, until
from tests.node.small_clusters import client_for_recovery

KEY = TABLE_PREFIX + b"\xc8"


def _host(number: int) -> Host:
    return Host(f"h{number}", Address(f"10.0.0.{number}", 7432))


async def _move(at: Host, to: int) -> RangeDescriptor:
    """Move the only replica of the range of KEY.  Raises KvError."""
    added = (ReplicaDescriptor(ReplicaId(0), NodeId(to), StoreId(to)),)
    reply = await at.parts.router.send(
        KEY, lambda desc: ChangeReplicasRequest(desc.range_id, desc.generation, add=added, remove=(desc.voters[0].store_id,))
    )
    return reply.descriptor


async def _status(at: Host, node_id: int) -> NodeStatus:
    return next(status for status in await at.parts.administration.nodes() if status.node_id == node_id)


async def _decommission(at: Host, node_id: int) -> None:
    async def is_asked() -> bool:
        return bool(await at.parts.administration.serve_set_node_state(SetNodeStateRequest(NodeId(node_id), NodeState.DECOMMISSIONING)))

    await until(is_asked)


async def _wait_decommissioned(at: Host, node_id: int) -> None:
    async def is_done() -> bool:
        return (await _status(at, node_id)).state is NodeState.DECOMMISSIONED

    await until(is_done)


async def _two_nodes_with_a_row_on_the_second(hosts: Hosts) -> tuple[Host, Host]:
    one = await hosts.start(_host(1))
    two = await hosts.start(_host(2), one)
    txn = one.parts.transactions.begin()
    txn.put(KEY, b"kept")
    await txn.commit()
    await _move(one, 2)
    await trio.sleep(2)
    return one, two


def test_a_silent_node_with_the_only_replica_stays_until_it_has_given_it_away() -> None:
    async def body(hosts: Hosts) -> None:
        one, two = await _two_nodes_with_a_row_on_the_second(hosts)
        hosts.kill(one)
        hosts.kill(two)
        await hosts.start(one)
        await _decommission(one, 2)
        await trio.sleep(10)
        status = await _status(one, 2)
        assert (status.state, status.replicas) == (NodeState.DECOMMISSIONING, 0), "the new coordinator has no report of the range"
        assert status.waits_for.startswith("range 2 has a replica on node 2, and has no leaseholder: ")

        states = await client_for_recovery(hosts).ask([one.address])
        assert [span.contains(KEY) for span in find_missing(states, find_lost(states))] == [True]

        await hosts.start(two)
        await _wait_decommissioned(one, 2)
        with pytest.raises(KvError, match="node 2 gets no replica, because it leaves the cluster"):
            await _move(one, 2)
        hosts.kill(one)
        hosts.kill(two)
        await hosts.start(one)

        async def has_row() -> bool:
            return await one.parts.transactions.begin().get([KEY]) == [b"kept"]

        await until(has_row)
        states = await client_for_recovery(hosts).ask([one.address])
        assert find_missing(states, find_lost(states)) == []

    simulate(body)


@pytest.mark.long
def test_confirmations_from_before_a_recommissioning_do_not_count() -> None:
    async def body(hosts: Hosts) -> None:
        one, two = await _two_nodes_with_a_row_on_the_second(hosts)
        hosts.kill(two)
        await _decommission(one, 2)

        async def change_and_change_back() -> None:
            for state in (NodeState.ACTIVE, NodeState.DECOMMISSIONING):
                await write_node_state(one.parts.transactions, NodeId(2), state)

        with pytest.raises(TransactionRetryError):
            await finish_decommission(one.parts.transactions, NodeId(2), change_and_change_back)

    simulate(body)


@pytest.mark.long
def test_a_lost_range_holds_back_silent_nodes_but_no_node_that_reports_no_replica() -> None:
    async def body(hosts: Hosts) -> None:
        one, two = await _two_nodes_with_a_row_on_the_second(hosts)
        hosts.kill(two)
        await _decommission(one, 2)
        three = await hosts.start(_host(3), one)
        hosts.kill(three)
        await _decommission(one, 3)
        await trio.sleep(10)
        status = await _status(one, 3)
        assert status.state is NodeState.DECOMMISSIONING
        assert status.waits_for.startswith("range 2 may need node 3, and has no leaseholder: ")
        await hosts.start(three)
        await _wait_decommissioned(one, 3)
        assert (await _status(one, 2)).state is NodeState.DECOMMISSIONING

    simulate(body)


@pytest.mark.long
def test_a_node_that_lost_its_disk_is_decommissioned_with_three_replicas() -> None:
    async def body(hosts: Hosts) -> None:
        one = await hosts.start(_host(1))
        await hosts.start(_host(2), one)
        three = await hosts.start(_host(3), one)
        await until(lambda: has_replicas(one, {1, 2, 3}))
        hosts.kill(three)
        three.engine = MemoryEngine()
        await hosts.start(_host(4), one)
        await _decommission(one, 3)
        await _wait_decommissioned(one, 3)
        assert await has_replicas(one, {1, 2, 4})

    simulate(body)


@pytest.mark.long
def test_a_store_that_shares_no_range_and_has_no_session_closes_timestamps() -> None:
    async def body(hosts: Hosts) -> None:
        one, two = await _two_nodes_with_a_row_on_the_second(hosts)
        await trio.sleep(15)
        issued = await one.parts.oracle.fresh()
        (desc,) = two.parts.store.descriptors()

        async def is_resolved() -> bool:
            return two.parts.store.resolved_ts(desc.range_id) >= issued

        await until(is_resolved, timeout_s=12)

    simulate(body)
