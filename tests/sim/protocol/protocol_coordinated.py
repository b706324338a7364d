"""Runs the coordinator in the protocol simulator, where it must replace replicas and empty nodes during faults.

    python -m tests.sim.protocol.protocol_sim --seed N --faults death,emptying

Each of the four nodes runs the product's `Coordinator`.  The leaseholder of the system range acts.

| fault | what happens | what must hold |
| --- | --- | --- |
| death | a host dies while replicas move away from another node | the other hosts soon have all its replicas |
| emptying | a node is decommissioned during lost messages, stalled hosts and moving leases | it is soon reported as decommissioned |
| visits | two hosts join and leave several times | while both are away, the first three serve every range |
"""

import contextlib
from collections import Counter
from typing import TYPE_CHECKING, Any

import msgspec
import trio

from dsdb.coordinator import Coordinator
from dsdb.coordinator.desired_state import read_leaving_nodes, read_node_states, write_node_state
from dsdb.coordinator.store_reports import REPORT, Member, ReportReply, ReportRequest
from dsdb.coordinator.view import MACHINE, PROCESS, NodeState
from dsdb.kv.errors import KvError
from dsdb.kv.ids import SYSTEM_RANGE, NodeId, RangeId, StoreId
from dsdb.kv.requests import TransferLeaseRequest
from dsdb.rpc import ReplyLost
from dsdb.sql.ports.transactions import PortError
from dsdb.storage.keys import KEY_MIN
from tests.checkers.history import Violation
from tests.sim.protocol.protocol_members import newest

if TYPE_CHECKING:
    from tests.sim.protocol.protocol_members import Members
    from tests.sim.protocol.protocol_node import Host, SimNode
    from tests.sim.protocol.protocol_sim import Simulation

DEATH, EMPTYING, VISITS = "death", "emptying", "visits"
RETIRING, SINGLE = "retiring", "single"
"""The faults of `protocol_retirement`."""
COORDINATED = (DEATH, EMPTYING, VISITS, RETIRING, SINGLE)
"""No seed draws these faults.  They must be named."""
RESIDENTS = 3
"""Number of nodes that always stay."""
DEAD_AFTER_S = 3.0
HEALED_S = 25.0
"""Simulated time after a death within which all replicas must be replaced.  Replacing begins after `DEAD_AFTER_S`."""
EMPTIED_S = 25.0
"""Simulated time after the faults within which a node must be decommissioned."""
NEWCOMER_S = 6.0
"""Visitors always report a shorter uptime, so that the coordinator treats them as newcomers."""
SERVED_S = 8.0
"""Simulated time after the visitors leave within which every range must serve again."""
WHOLE_S = 60.0
"""Simulated time within which every range must have its replicas again, with all hosts up."""


class _Events:
    """Counts the events of the coordinator."""

    def __init__(self, events: Counter[str]) -> None:
        self._events = events

    def record(self, kind: str, range_id: RangeId, what: str, *, is_done: bool = True) -> None:
        self._events[f"coordinator: {kind} {'done' if is_done else 'failed'}"] += 1


async def coordinate(node: "SimNode", simulation: "Simulation") -> None:
    """Start the coordinator of a node.  It acts while the node holds the lease of the system range."""

    def report(request: ReportRequest) -> ReportReply:
        if simulation.mix.is_single:
            # Other runs must do without this timestamp, as under the coordinator of a released version.
            node.oracle.observe(request.issued)
        for desc in request.strays:
            node.store.compare_descriptor(desc)
        if request.system_range is not None:
            node.router.cache.update(request.system_range)
        told = node.store.reports.report(request.life, request.since, request.count_max)
        if node.node_id > RESIDENTS:
            told = msgspec.structs.replace(told, up_s=min(told.up_s, NEWCOMER_S - 1.0))
        return ReportReply(told, 0)

    async def ask(node_id: NodeId, request: ReportRequest, timeout_s: float) -> ReportReply:
        if node_id == node.node_id:
            return report(request)
        if node_id in simulation.muted:
            await trio.sleep(timeout_s)
            raise ReplyLost("the deadline passed")
        reply: ReportReply = await node.router._peers.call(node_id, REPORT, request, timeout_s=timeout_s)
        return reply

    async def split(keys: object) -> None:
        raise AssertionError(f"no table has a placement, and a split at {keys!r} is asked for")

    def member(number: int) -> Member:
        locality = ((MACHINE, "m"), (PROCESS, str(number))) if simulation.mix.is_single else ()
        return Member(store_id=StoreId(number), node_id=NodeId(number), locality=locality)

    members = [member(host.node_id) for host in simulation.hosts]
    node.store.changes.read_leaving_nodes = lambda: read_leaving_nodes(node.router)
    node.handlers[REPORT.number] = (report, None)
    coordinator = Coordinator(
        router=node.router,
        transactions=node.transactions,
        clock=node.clock,
        is_leader=lambda: node.store.holds_lease(SYSTEM_RANGE),
        members=lambda: members,
        ask=ask,
        split=split,
        events=_Events(simulation.events),
        latest_issued=lambda: node.oracle.latest,
        dead_after_s=DEAD_AFTER_S,
    )
    await node.nursery.start(coordinator.run)


class Coordinated:
    """Injects these faults."""

    def __init__(self, simulation: "Simulation", members: "Members") -> None:
        self._simulation = simulation
        self._members = members
        self._hosts = simulation.hosts
        self._chance = simulation.chance
        self.faults: dict[str, Any] = {DEATH: self._die_for_good, EMPTYING: self._empty, VISITS: self._visit}

    async def _die_for_good(self, _: "Host") -> None:
        simulation, chance = self._simulation, self._chance
        simulation.network.heal()
        await self._wait_whole(self._hosts, WHOLE_S)
        moving, victim = chance.sample(self._hosts, 2)
        await self._want(moving, NodeState.DECOMMISSIONING)
        simulation.clients.burst(0.3)
        await trio.sleep(chance.choice((0.1, 0.5, 2.0)) * chance.random())
        simulation.kill(victim, is_silent=chance.random() < 0.3)
        simulation.events["rare: host died while replicas moved"] += 1
        await trio.sleep(chance.choice((0.0, 0.3, 1.0)))
        await self._want(moving, NodeState.ACTIVE)
        left = [host for host in self._hosts if host is not victim]
        await self._wait_whole(left, HEALED_S)
        await simulation.start(victim)

    async def _empty(self, host: "Host") -> None:
        simulation, chance = self._simulation, self._chance
        simulation.network.heal()
        await self._wait_whole(self._hosts, WHOLE_S)
        await self._want(host, NodeState.DECOMMISSIONING)
        simulation.network.loss = chance.choice((0.0, 0.1, 0.3))
        simulation.clients.burst(0.3)
        for _ in range(chance.randint(0, 6)):
            await trio.sleep(chance.choice((0.05, 0.3, 1.0)) * chance.random())
            if chance.random() < 0.3:
                await self._ask_for_lease(chance.choice(self._hosts))
            else:
                await self._stall(chance.choice(self._hosts))
        simulation.network.loss = 0.0
        end = simulation.heap.now + EMPTIED_S
        while (found := await self._state_of(host)) is not NodeState.DECOMMISSIONED:
            if simulation.heap.now > end:
                raise Violation(f"{EMPTIED_S:g} s later node {host.node_id} is {found}; {self._members.what_is_wrong(self._hosts)}")
            await trio.sleep(0.2)
        simulation.events["rare: node was emptied"] += 1
        await self._want(host, NodeState.ACTIVE)

    async def _visit(self, _: "Host") -> None:
        """Let the newest hosts join and leave several times, and check that the others serve every range without them."""
        simulation, chance = self._simulation, self._chance
        simulation.network.heal()
        residents, visitors = self._hosts[:RESIDENTS], self._hosts[RESIDENTS:]
        for _ in range(3):
            for host in visitors:
                if host.node is None:
                    await simulation.start(host)
                await trio.sleep(chance.choice((0.0, 0.5, 3.0)))
            simulation.clients.burst(0.3)
            await trio.sleep(chance.choice((0.3, 2.0, 5.0, 8.0)) * chance.uniform(0.5, 1.0))
            held = {member.store_id for desc in newest(residents).values() for member in desc.replicas}
            simulation.events["rare: visitor left with a replica"] += sum(host.node_id in held for host in visitors)
            for host in visitors:
                simulation.kill(host, is_silent=chance.random() < 0.3)
            await simulation.patiently(simulation.write_everywhere, SERVED_S, residents[0])
            await trio.sleep(chance.choice((0.0, 1.0, 5.0)))
        for host in visitors:
            await simulation.start(host)

    async def _stall(self, host: "Host") -> None:
        """Freeze a host for some time, as on an overloaded machine."""
        node = host.node
        assert node is not None, host.node_id
        node.freeze()
        await trio.sleep(self._chance.choice((0.5, 1.3, 1.8, 4.0)))
        node.thaw()
        # The other hosts have closed their connections.  Let them connect again.
        network = self._simulation.network
        loss = network.loss
        network.heal()
        network.loss = loss

    async def _ask_for_lease(self, host: "Host") -> None:
        """Move the lease of the system range, and so the active coordinator, to a host if it has a replica."""
        node = next(host.node for host in self._hosts if host.node is not None)
        with contextlib.suppress(KvError):
            await node.router.send(KEY_MIN, lambda _: TransferLeaseRequest(SYSTEM_RANGE, StoreId(host.node_id)), deadline_s=1.0)

    async def _state_of(self, host: "Host") -> NodeState | None:
        """Return the stored state of a node, or None if it cannot be read now."""
        node = next(host.node for host in self._hosts if host.node is not None)
        try:
            return (await read_node_states(node.router)).get(NodeId(host.node_id))
        except KvError:
            return None

    async def _want(self, host: "Host", state: NodeState) -> None:
        """Write the desired state of a node, as an administrator would.  Retries until it succeeds."""

        async def write(node: "SimNode") -> None:
            await write_node_state(node.transactions, NodeId(host.node_id), state)

        witness = next(host for host in self._hosts if host.node is not None)
        await self._simulation.patiently(write, 10.0, witness)

    async def _wait_whole(self, hosts: "list[Host]", limit_s: float) -> None:
        """Wait until every range has three voters on the given hosts, and no other replica.  Raises Violation."""
        heap = self._simulation.heap
        end = heap.now + limit_s
        while wrong := self._members.what_is_wrong(hosts):
            if heap.now > end:
                raise Violation(f"after {limit_s:g} s with nodes {[host.node_id for host in hosts]}: {wrong}")
            await trio.sleep(0.2)


async def wait_closed(simulation: "Simulation", limit_s: float) -> None:
    """Wait until all replicas have resolved the newest timestamp.  Raises Violation after the limit."""
    nodes = [host.node for host in simulation.hosts if host.node is not None]
    target = max(node.oracle.latest for node in nodes)
    end = simulation.heap.now + limit_s
    while behind := [
        f"range {desc.range_id} on node {node.node_id}"
        for node in nodes
        for desc in node.store.descriptors()
        if node.store.resolved_ts(desc.range_id) < target
    ]:
        if simulation.heap.now > end:
            raise Violation(f"{limit_s:g} s after the last fault reads of the past lag at {', '.join(behind)}")
        try:
            await simulation.write_everywhere(nodes[0])
        except PortError as error:
            simulation.events[f"write: {type(error).__name__}"] += 1
        await trio.sleep(0.3)
