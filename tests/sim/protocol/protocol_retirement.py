"""Decommissions nodes in the protocol simulator, and wipes the store of each as soon as it is declared decommissioned.

    python -m tests.sim.protocol.protocol_sim --seed N --faults retiring
    python -m tests.sim.protocol.protocol_sim --seed N --faults retiring,single

| fault | what happens |
| --- | --- |
| retiring | a node is decommissioned amid moves, splits, merges, restarts, silent nodes, stale replicas and late requests |
| single | the hosts are processes of one machine, so ranges have one replica; one moves, and the power may fail as it arrives |

Invariants:
- When a node is declared decommissioned, the newest descriptor of no range has a voter on it, and none gets one afterwards.
- Without that node's store every range serves, also after a power failure.  The final checks find all acknowledged writes.
- Soon after the faults the node is declared decommissioned.  With three replicas that holds even if it stays dead.
"""

import contextlib
import random
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, Any

import msgspec
import trio

from dsdb.coordinator.desired_state import write_node_state
from dsdb.coordinator.view import NodeState
from dsdb.kv.descriptor import RangeDescriptor, ReplicaDescriptor
from dsdb.kv.errors import KvError
from dsdb.kv.ids import SYSTEM_RANGE, NodeId, RangeId, StoreId
from dsdb.kv.requests import ChangeReplicasRequest, SplitRequest
from dsdb.raft.messages import ReplicaId
from dsdb.sql.ports.transactions import PortError
from dsdb.storage.keys import system_key
from dsdb.store import Store
from dsdb.store.raft_loop.loop import RaftLoop
from dsdb.store.state.merging import is_absorbed
from dsdb.store.state.state_machine import StateMachine
from dsdb.store.state.stored_state import ReplicaKeys, range_ids, read_replicated
from tests.checkers.history import Violation
from tests.sim.protocol.protocol_clients import SPLIT_KEYS
from tests.sim.protocol.protocol_coordinated import RETIRING, SINGLE
from tests.sim.protocol.protocol_node import found_empty

if TYPE_CHECKING:
    from tests.sim.protocol.protocol_node import Host, SimNode
    from tests.sim.protocol.protocol_sim import Simulation

DECLARED_S = 90.0
"""Simulated time after the faults within which a node must be decommissioned.  A failed move may back off for a minute."""
SERVED_S = 15.0
"""Simulated time after the wipe within which every range must serve."""
HIDDEN_S = 10.0
"""Simulated time for which a range stays hidden, so that a new coordinator can make up its mind."""
STEP_S = 3.0
"""Simulated time after which the next step begins, even if a request goes on."""
_DECOMMISSIONED = msgspec.msgpack.encode(NodeState.DECOMMISSIONED)


def current_ranges(hosts: "list[Host]") -> list[RangeDescriptor]:
    """Return the newest descriptor of each range that exists, from the disks of all hosts, whether or not they run."""
    found: dict[RangeId, RangeDescriptor] = {}
    for host in hosts:
        for range_id in range_ids(host.engine):
            state = read_replicated(host.engine, ReplicaKeys(range_id))
            if state is not None and (range_id not in found or found[range_id].generation < state.descriptor.generation):
                found[range_id] = state.descriptor
    existing = [desc for desc in found.values() if not any(is_absorbed(desc, other) for other in found.values())]
    return sorted(existing, key=lambda desc: desc.start_key)


class Retirement:
    """Injects these faults."""

    def __init__(self, simulation: "Simulation") -> None:
        self._simulation = simulation
        self._hosts = simulation.hosts
        self._network = simulation.network
        self._events = simulation.events
        self._chance = random.Random(f"retirement {simulation.seed}")
        self._leaving = self._hosts[0]
        self._declared = trio.Event()
        """Set when the first replica of the system range applies a write that declares `_leaving` decommissioned."""
        self._declarations: set[bytes] = set()
        """The attempts that have declared any node decommissioned.  A late or restarted replica applies them again, which is no news."""
        self._changed: list[RangeDescriptor] = []
        """The descriptors that leaders have applied since `_leaving` was declared decommissioned."""
        self._removed = trio.Event()
        """Set when a store deletes a replica."""
        simulation.hooks.wrap(StateMachine, "_apply_commit", self._on_commit)
        simulation.hooks.wrap(RaftLoop, "_apply_config", self._on_config)
        simulation.hooks.wrap(Store, "on_removed", self._on_removed)
        self.faults: dict[str, Callable[[Host], Awaitable[None]]] = {RETIRING: self._retire, SINGLE: self._move_until_power_fails}

    # ---- One node leaves ----

    async def _retire(self, host: "Host") -> None:
        simulation, chance = self._simulation, self._chance
        await self._heal()
        self._leaving, self._declared = host, trio.Event()
        for _ in range(chance.randint(0, 2)):
            await chance.choice((self._split, self._merge, self._move, self._move))()
        await chance.choice((self._hide_a_range, self._hide_a_range, self._hold_back_a_move, self._pause))()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._ask_to_leave)
            nursery.start_soon(self._disturb)
            await self._declared.wait()
            nursery.cancel_scope.cancel()
        self._changed = []
        self._events["rare: node was decommissioned"] += 1
        self._events["rare: dead node was decommissioned"] += host.node is None
        for desc in current_ranges(self._hosts):
            self._check_free(desc)
        if self._network.keeps_back is not None:
            # The node runs on for a while, and late requests to give it a replica arrive.
            await self._heal()
            self._network.keeps_back = None
            self._network.release()
            await trio.sleep(2.0)
            for desc in self._changed:
                self._check_free(desc)
        await self._wipe()
        await simulation.start(host)
        await simulation.patiently(lambda node: write_node_state(node.transactions, NodeId(host.node_id), NodeState.ACTIVE), SERVED_S)

    async def _ask_to_leave(self) -> None:
        is_written = False

        async def write(node: "SimNode") -> None:
            nonlocal is_written
            await write_node_state(node.transactions, NodeId(self._leaving.node_id), NodeState.DECOMMISSIONING)
            is_written = True

        while not is_written:
            # The node stays up until the write has ended, so that no late copy of it arrives.
            await self._at_some_node(write, limit_s=40.0)
            await trio.sleep(0.1)

    async def _disturb(self) -> None:
        chance, steps = self._chance, (self._split, self._merge, self._move, self._restart, self._mute, self._cut_off, self._pause)
        if self._simulation.muted:
            await trio.sleep(HIDDEN_S)
        else:
            await self._pause()
        for _ in range(chance.randint(0, 5)):
            self._simulation.clients.burst(0.1)
            await chance.choice(steps)()
        stays_dead = not self._simulation.mix.is_single and chance.random() < 0.5
        await self._heal()
        if stays_dead:
            await self._wait_three_voters()
            self._kill(self._leaving)
        await trio.sleep(DECLARED_S)
        ranges = current_ranges(self._hosts)
        raise Violation(f"{DECLARED_S:g} s after the faults node {self._leaving.node_id} is not decommissioned: {ranges}")

    async def _wait_three_voters(self) -> None:
        with trio.move_on_after(DECLARED_S):
            while any(len(desc.voters) < 3 for desc in current_ranges(self._hosts)):  # noqa: ASYNC110 (no event to wait for)
                await trio.sleep(0.1)

    async def _wipe(self) -> None:
        """Delete the store of the decommissioned node, perhaps as the power fails, and check that the others serve every range."""
        leaving = self._leaving
        for host in self._hosts if self._chance.random() < 0.5 else [leaving]:
            self._kill(host)
        leaving.engine = type(leaving.engine)()
        found_empty(leaving.engine, leaving.node_id)
        await self._heal(but=leaving)
        witness = next(host for host in self._hosts if host is not leaving)
        await self._simulation.patiently(self._simulation.write_everywhere, SERVED_S, witness)

    def _check_free(self, desc: RangeDescriptor) -> None:
        if any(voter.node_id == self._leaving.node_id for voter in desc.voters):
            raise Violation(f"node {self._leaving.node_id} is decommissioned, and range {desc.range_id} has a voter there: {desc}")

    # ---- Aimed steps ----

    async def _hide_a_range(self) -> None:
        """Move a range to the leaving node while another host is down with a stale replica.  Then silence all its replicas."""
        leaving, simulation = self._leaving, self._simulation
        desc = self._chance.choice(current_ranges(self._hosts)[1:])
        if simulation.mix.is_single:
            stale = await self._leave_single_behind(desc)
            await self._move(self._now(desc), leaving)
        else:
            if desc.replica_on(StoreId(leaving.node_id)) is not None:
                await self._move(desc, source=leaving)
            stale = self._hosts[self._chance.choice(self._now(desc).voters).node_id - 1]
            self._kill(stale)
            await self._move(self._now(desc), leaving, stale)
        simulation.muted |= {voter.node_id for voter in self._now(desc).voters}
        self._events["rare: stale replica hid a range"] += self._now(desc).replica_on(StoreId(leaving.node_id)) is not None
        if self._chance.random() < 0.5:
            self._kill(leaving)
        for host in self._hosts:
            if host is not stale and self._now(desc).replica_on(StoreId(host.node_id)) is not None:
                self._network.block(host.node_id, stale.node_id)
        await self._restart_all(but=leaving if leaving.node is None else None)

    async def _leave_single_behind(self, desc: RangeDescriptor) -> "Host":
        """Move a single replica to the host of the system range, and kill the old host before it deletes its copy.  Return that host."""
        system = current_ranges(self._hosts)[0]
        others = [host for host in self._hosts if host is not self._leaving]
        others.sort(key=lambda host: system.replica_on(StoreId(host.node_id)) is None)
        target, stale = others[0], self._chance.choice(others[1:])
        await self._move(system, target)
        await self._move(self._now(desc), stale)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._move, self._now(desc), target)
            with trio.move_on_after(STEP_S):
                while self._now(desc).replica_on(StoreId(stale.node_id)) is not None:  # noqa: ASYNC110 (no event to wait for)
                    await trio.sleep(0.001)
            self._network.block(target.node_id, stale.node_id)
            await trio.sleep(0.3)
            self._kill(stale)
        await trio.sleep(STEP_S)
        return stale

    async def _hold_back_a_move(self) -> None:
        """Hold back all requests that give the leaving node a replica, and make one."""
        store_id = self._leaving.node_id
        self._network.keeps_back = lambda request: (
            isinstance(request, ChangeReplicasRequest) and any(added.store_id == store_id for added in request.add)
        )
        for desc in current_ranges(self._hosts):
            if desc.replica_on(StoreId(store_id)) is None:
                self._events["rare: move to a leaving node was held back"] += 1
                await self._move(desc, self._leaving)
                return

    async def _move_until_power_fails(self, host: "Host") -> None:
        """Move a range.  Perhaps the power fails when the old replica is deleted, and only the disk of that replica has synced."""
        desc = self._some_range()
        if desc.replica_on(StoreId(host.node_id)) is not None or self._chance.random() < 0.5:
            await self._move(desc)
            return
        host.disk.slowness = 50
        self._removed = trio.Event()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._move, desc, host)
            with trio.move_on_after(3 * STEP_S):
                await self._removed.wait()
            nursery.cancel_scope.cancel()
        host.disk.slowness = 1
        if self._removed.is_set():
            self._events["rare: power failed as a single replica moved"] += 1
            self._hosts[desc.voters[0].node_id - 1].engine.sync()
            await self._restart_all()

    # ---- Random steps ----

    async def _pause(self) -> None:
        await trio.sleep(self._chance.choice((0.05, 0.5, 2.0, 6.0)))

    async def _move(self, desc: RangeDescriptor | None = None, target: "Host | None" = None, source: "Host | None" = None) -> None:
        """Replace a replica, as a coordinator with an old view may."""
        desc = desc or self._some_range()
        free = [host for host in self._hosts if desc.replica_on(StoreId(host.node_id)) is None]
        target = target or self._chance.choice(free or self._hosts)
        removed = self._chance.choice(desc.voters).store_id if source is None else StoreId(source.node_id)
        added = ReplicaDescriptor(ReplicaId(0), NodeId(target.node_id), StoreId(target.node_id))
        request = ChangeReplicasRequest(desc.range_id, desc.generation, add=(added,), remove=(removed,))
        await self._at_some_node(lambda node: node.router.send(desc.start_key, lambda _: request, deadline_s=STEP_S))

    async def _split(self) -> None:
        key, right = self._chance.choice(SPLIT_KEYS), self._simulation.next_range_id()
        if right is not None:
            await self._at_some_node(lambda node: node.router.send(key, lambda desc: SplitRequest(desc.range_id, key, right)), 0.02)

    async def _merge(self) -> None:
        ranges = [desc for desc in current_ranges(self._hosts) if desc.range_id != SYSTEM_RANGE]
        if len(ranges) > 1:
            at = self._chance.randrange(1, len(ranges))
            self._simulation.splits_left += 1
            await self._at_some_node(lambda node: node.merges.merge(ranges[at - 1], ranges[at]), 0.02)

    async def _restart(self) -> None:
        """Restart the coordinator or all hosts.  Perhaps the leaving node stays down."""
        if self._chance.random() < 0.5:
            await self._restart_all(but=self._chance.choice((None, self._leaving)))
            return
        for host in self._hosts:
            if host.node is not None and host.node.store.holds_lease(SYSTEM_RANGE):
                self._kill(host)
                await self._start(host)

    async def _mute(self) -> None:
        """Let the reports of a host fail, so that the coordinator keeps its last one."""
        self._simulation.muted.add(self._chance.choice((self._leaving, *self._hosts)).node_id)

    async def _cut_off(self) -> None:
        host = self._chance.choice((self._leaving, *self._hosts))
        for other in self._hosts:
            if other is not host:
                self._network.block(host.node_id, other.node_id)
                self._network.block(other.node_id, host.node_id)
        await self._pause()

    # ---- Hosts and ranges ----

    def _some_range(self) -> RangeDescriptor:
        return self._chance.choice(current_ranges(self._hosts))

    def _now(self, desc: RangeDescriptor) -> RangeDescriptor:
        """Return the range that holds the first key of an earlier one."""
        return next((found for found in current_ranges(self._hosts) if found.span.contains(desc.start_key)), desc)

    async def _at_some_node(self, act: "Callable[[SimNode], Awaitable[object]]", limit_s: float = STEP_S) -> None:
        """Run an action in a random node, ignoring its errors.  Wait for its end or for the node's, up to a limit."""
        nodes = [host.node for host in self._hosts if host.node is not None and not host.node.is_frozen]
        if not nodes:
            return
        node, done = self._chance.choice(nodes), trio.Event()

        async def run() -> None:
            try:
                with contextlib.suppress(KvError, PortError):
                    await act(node)
            finally:
                done.set()

        node.nursery.start_soon(run)
        with trio.move_on_after(limit_s):
            await done.wait()

    def _kill(self, host: "Host") -> None:
        if host.node is not None:
            self._simulation.kill(host, is_silent=self._chance.random() < 0.3)

    async def _start(self, host: "Host") -> None:
        if host.node is None:
            with trio.CancelScope(shield=True):
                await self._simulation.start(host)

    async def _restart_all(self, but: "Host | None" = None) -> None:
        for host in self._hosts:
            self._kill(host)
        for host in self._hosts:
            if host is not but:
                await self._start(host)

    async def _heal(self, but: "Host | None" = None) -> None:
        self._network.heal()
        self._simulation.muted.clear()
        for host in self._hosts:
            if host is not but:
                await self._start(host)

    # ---- Hooks ----

    def _on_commit(self, original: Any) -> Any:
        def wrapped(machine: StateMachine, batch: Any, term: int, command: Any, done: int) -> Any:
            result, size = original(machine, batch, term, command, done)
            if size and _DECOMMISSIONED in command.values and command.attempt not in self._declarations:
                self._declarations.add(command.attempt)
                if (system_key("node", self._leaving.node_id), _DECOMMISSIONED) in zip(command.keys, command.values):
                    self._declared.set()
            return result, size

        return wrapped

    def _on_config(self, original: Any) -> Any:
        def wrapped(loop: RaftLoop, replica: Any, entry: Any) -> None:
            original(loop, replica, entry)
            if replica.is_leader:
                self._changed.append(replica.descriptor)

        return wrapped

    def _on_removed(self, original: Any) -> Any:
        def wrapped(*args: Any) -> Any:
            self._removed.set()
            return original(*args)

        return wrapped
