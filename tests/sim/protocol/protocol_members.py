"""Faults of membership, Raft snapshots and damaged replicas, for the protocol simulator on four hosts.

| fault | what happens |
| --- | --- |
| members | a range gains, loses or replaces a replica; meanwhile a host may die, or a lease move |
| snapshots | a host is away until logs are truncated; the Raft snapshots for it are cut short, repeated or damaged; hosts die during them |
| departure | a host dies during a change of replicas, or when only the removed one knows its end; the others must soon serve every range |
| damage | a stored value becomes unreadable; or a value of a key that clients never read changes silently |

Only one replica is damaged at a time, because the majority must tell which replica is right.  Only the consistency check can find a silent
change.  It must find it, and the change must never spread.

Invariants, after all faults:
- Every range has three voters with the same contents.
- Removed replicas have left no data.
- No replica is damaged.
"""

from collections import Counter
from typing import TYPE_CHECKING, Any

import trio

from dsdb.kv.descriptor import RangeDescriptor, ReplicaDescriptor, ReplicaKind
from dsdb.kv.ids import SYSTEM_RANGE, NodeId, RangeId, StoreId
from dsdb.kv.requests import ChangeReplicasRequest, TransferLeaseRequest
from dsdb.raft.messages import ReplicaId
from dsdb.storage.engine.memory import MemoryEngine
from dsdb.storage.timestamp import MAX_TIMESTAMP
from dsdb.store.maintenance.range_checksum import checksum
from dsdb.store.snapshots.receiver import SnapshotReceiver
from dsdb.store.state.stored_state import ReplicaKeys
from tests.checkers.history import Violation
from tests.sim.protocol.protocol_clients import OTHER_KEYS
from tests.sim.rotting_engine import DELTA, Place, RottingEngine

if TYPE_CHECKING:
    from tests.sim.protocol.protocol_node import Host, SimNode
    from tests.sim.protocol.protocol_sim import Simulation

SENDER_DEATH = "sender of a snapshot"
"""A fault that tests name beside "snapshots", in which only one of eight ends that way."""
ELASTIC = ("members", "snapshots", "damage")
"""Runs with `--elastic` draw from these."""
DEPARTURE = "departure"
"""No seed draws this fault.  It must be named."""
REPLICAS = 3
SERVED_S = 8.0
"""Simulated time after the loss of a host within which the others must serve every range that has three voters."""
REPLACED_S = 20.0
"""Simulated time within which the others must replace the replicas of a dead host."""
SETTLE_S = 90.0
"""Simulated time after the last fault within which all ranges must have three sound replicas."""
FOUND_S = 25.0
"""Simulated time within which a replica with a silent change must be found, without other faults."""
RIGHT = b"\x00"
WRONG = b"\x00wrong"
"""A stored value that no client wrote."""
VOTERS = (ReplicaKind.VOTER, ReplicaKind.VOTER_INCOMING, ReplicaKind.VOTER_OUTGOING)


def newest(hosts: "list[Host]") -> dict[RangeId, RangeDescriptor]:
    """Return the newest descriptor of each range on any of the hosts."""
    found: dict[RangeId, RangeDescriptor] = {}
    for host in hosts:
        for desc in () if host.node is None else host.node.store.descriptors():
            if desc.range_id not in found or found[desc.range_id].generation < desc.generation:
                found[desc.range_id] = desc
    return dict(sorted(found.items()))


class Damage:
    """One damaged value on one host."""

    def __init__(self, host: "Host", desc: RangeDescriptor, place: Place, *, is_silent: bool) -> None:
        engine = host.engine
        assert isinstance(engine, RottingEngine)
        self.host = host
        self.range_id = desc.range_id
        self.replica_id = _replica_on(desc, host)
        self._place = place
        self._is_silent = is_silent
        if is_silent:
            engine.change(place[1], WRONG)
        else:
            engine.rot.places.add(place)

    @property
    def is_there(self) -> bool:
        engine = self.host.engine
        assert isinstance(engine, RottingEngine)
        return engine.reads_as(self._place[1]) == WRONG if self._is_silent else self._place in engine.rot.places

    def undo_if_copied(self, hosts: "list[Host]") -> bool:
        """Restore a changed value on all hosts if a Raft snapshot has copied it, and return whether one has.

        The changed value is then in the majority, and no comparison can tell which replicas are right.
        """
        key = self._place[1]
        engines = [host.engine for host in hosts if isinstance(host.engine, RottingEngine) and host.engine.reads_as(key) == WRONG]
        if len(engines) < 2:
            return False
        for engine in engines:
            engine.change(key, RIGHT)
        return True

    @property
    def is_too_old(self) -> bool:
        """Return whether the value is below the garbage collection threshold, so that no read or check looks at it."""
        replica = None if self.host.node is None else self.host.node.store._replicas.get(self.range_id)
        ts = MAX_TIMESTAMP - int.from_bytes(self._place[1][-8:], "big")
        return replica is not None and ts < replica.machine.state.threshold

    @property
    def is_found(self) -> bool:
        """Return whether the replica was taken out of service or replaced."""
        node = self.host.node
        status = None if node is None else node.store.range_status(self.range_id)
        if node is None:
            return not self.is_there
        return status is None or status.damage is not None or _replica_on(status.descriptor, self.host) != self.replica_id


def _replica_on(desc: RangeDescriptor, host: "Host") -> ReplicaId | None:
    member = desc.replica_on(StoreId(host.node_id))
    return None if member is None else member.replica_id


class Members:
    """Injects these faults into one run."""

    def __init__(self, simulation: "Simulation", ask: Any) -> None:
        self._simulation = simulation
        self._hosts = simulation.hosts
        self._chance = simulation.chance
        self._events: Counter[str] = simulation.events
        self._ask = ask
        self._damages: list[Damage] = []
        self._switched: trio.Event | None = None
        """Set when a store installs a Raft snapshot."""
        self._receiver: object = None
        """The `SnapshotReceiver` of that store."""
        simulation.hooks.wrap(SnapshotReceiver, "switch", self._switch)
        self.faults = {"members": self._change, "snapshots": self._send, "damage": self._damage, DEPARTURE: self._depart}
        self.faults[SENDER_DEATH] = self._kill_sender

    def _gateway(self) -> "SimNode | None":
        nodes = [host.node for host in self._hosts if host.node is not None and not host.node.is_frozen]
        return self._chance.choice(nodes) if nodes else None

    # ---- Membership ----

    async def _change(self, host: "Host") -> None:
        """Change the replicas of a random range, perhaps with another fault at the same time."""
        chance = self._chance
        ranges = newest(self._hosts)
        gateway = self._gateway()
        if not ranges or gateway is None:
            return
        desc = chance.choice(list(ranges.values()))
        request = self._some_change(desc)
        if request is None:
            return
        self._simulation.clients.burst(0.3)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._ask, gateway, desc.start_key, lambda _: request, "replicas changed")
            await trio.sleep(chance.choice((0.0, 0.01, 0.03, 0.1)) * chance.random())
            match chance.choice(("nothing", "nothing", "lease", "death", "death of the new", "death of the leader")):
                case "lease":
                    to = StoreId(host.node_id)
                    await self._ask(gateway, desc.start_key, lambda desc: TransferLeaseRequest(desc.range_id, to), "transferred")
                case "death":
                    await self._die(host)
                case "death of the new" if request.add:
                    await self._die(self._hosts[request.add[0].store_id - 1])
                case "death of the leader":
                    await self._die(next((each for each in self._hosts if _leads(each, desc.range_id)), host))

    def _some_change(self, desc: RangeDescriptor) -> ChangeReplicasRequest | None:
        chance = self._chance
        inside = [member.store_id for member in desc.replicas]
        outside = [host.node_id for host in self._hosts if host.node_id not in inside]
        learners = [member.store_id for member in desc.replicas if member.kind is ReplicaKind.LEARNER]
        kinds = (["replace"] * 4 + ["add"] if outside and len(inside) <= REPLICAS else []) + (["remove"] if len(inside) >= REPLICAS else [])
        kinds += ["drop"] * 2 if learners else []
        if not kinds:
            return None
        kind = chance.choice(kinds)
        gone = chance.choice(learners if kind == "drop" else inside)
        add = tuple(_new(store) for store in outside[:1]) if kind in ("replace", "add") else ()
        remove = () if kind == "add" else (StoreId(gone),)
        self._events[f"change: {kind}"] += 1
        return ChangeReplicasRequest(desc.range_id, desc.generation, add=add, remove=remove)

    async def _die(self, host: "Host") -> None:
        if host.node is None:
            return
        self._simulation.kill(host, is_silent=self._chance.random() < 0.3)
        await trio.sleep(self._chance.choice((0.02, 0.3, 2.5)))
        await self._simulation.start(host)

    async def _depart(self, _: "Host") -> None:
        """Kill a host during a change of its replicas, and check that all ranges have leaders without it."""
        simulation, chance = self._simulation, self._chance
        simulation.network.heal()
        await self.settle(restarts=True)
        desc = chance.choice(list(newest(self._hosts).values()))
        gateway = next(host.node for host in self._hosts if _leads(host, desc.range_id) and host.node is not None)
        spare = next(host for host in self._hosts if desc.replica_on(StoreId(host.node_id)) is None)
        leaves = chance.choice(desc.replicas).store_id
        request = ChangeReplicasRequest(desc.range_id, desc.generation, add=(_new(spare.node_id),), remove=(leaves,))
        async with trio.open_nursery() as asking:
            asking.start_soon(self._ask, gateway, desc.start_key, lambda _: request, "replicas changed")
            if leaves != gateway.node_id and chance.random() < 0.4:
                victim = self._hosts[gateway.node_id - 1]
                await self._wait_for(desc, ReplicaKind.VOTER, spare)
                await self._tell_only(self._hosts[leaves - 1], victim, desc.range_id)
            else:
                await self._wait_for(desc, chance.choice((ReplicaKind.LEARNER, ReplicaKind.VOTER_INCOMING, ReplicaKind.VOTER)), spare)
                await trio.sleep(chance.choice((0.0, 0.0, 0.002, 0.01)))
                leader = next((host for host in self._hosts if _leads(host, desc.range_id)), spare)
                victim = chance.choice((leader, leader, spare, self._hosts[leaves - 1]))
            simulation.kill(victim, is_silent=chance.random() < 0.3)
            asking.cancel_scope.cancel()
        self._events["rare: host departed in a change"] += 1
        witness = next(host for host in self._hosts if host.node is not None)
        await simulation.patiently(simulation.write_everywhere, SERVED_S, witness)
        await self._replace(victim)
        simulation.network.heal()
        await simulation.start(victim)

    async def _tell_only(self, removed: "Host", leader: "Host", range_id: RangeId) -> None:
        """Let only the removed follower hear the leader that has just applied its removal, and wait until it has the notice.

        The other voters stay in the joint configuration, so they need the removed follower's vote if the leader dies.
        """
        for host in self._hosts:
            if host not in (removed, leader):
                self._simulation.network.block(leader.node_id, host.node_id)
        assert removed.node is not None
        with trio.move_on_after(0.5):
            while True:
                replica = removed.node.store._replicas.get(range_id)
                if replica is None or replica.removal_notices:
                    self._events["rare: removed follower told before the voters"] += 1
                    return
                await trio.sleep(0.0005)

    async def _replace(self, victim: "Host") -> None:
        """Move every range to three voters on the remaining hosts.  Raises Violation."""
        end = self._simulation.heap.now + REPLACED_S
        left = [host for host in self._hosts if host is not victim]
        while wrong := self.what_is_wrong(left):
            if self._simulation.heap.now > end:
                raise Violation(f"{REPLACED_S:g} s after node {victim.node_id} died: {wrong}")
            await self._mend(left)
            await trio.sleep(0.5)

    async def _wait_for(self, desc: RangeDescriptor, kind: ReplicaKind, host: "Host") -> None:
        """Wait, up to a limit, until the newest descriptor of a range has a replica of a kind on a host."""
        with trio.move_on_after(2.0):
            while True:
                member = newest(self._hosts)[desc.range_id].replica_on(StoreId(host.node_id))
                if member is not None and member.kind is kind:
                    return
                await trio.sleep(0.0005)

    # ---- Raft snapshots ----

    async def _send(self, host: "Host", *, kills_sender: bool = False) -> None:
        """Keep a host away until it needs Raft snapshots, and send them over a faulty network."""
        simulation, chance, network = self._simulation, self._chance, self._simulation.network
        for other in self._hosts:
            if other is not host:
                network.block(host.node_id, other.node_id)
                network.block(other.node_id, host.node_id)
        simulation.clients.burst(1.5)
        await trio.sleep(chance.choice((1.0, 2.0, 4.0)))
        network.heal(is_patient=chance.random() < 0.3)
        network.snapshot_trouble = chance.choice((0.02, 0.1, 0.2))
        simulation.clients.burst(0.3)
        match "on its way" if kills_sender else chance.choice(("nothing", "on its way", "put into place", "put into place")):
            case "on its way":
                await self._kill_on_the_way(kills_sender)
            case "put into place":
                await self._kill_at_the_switch()
        await trio.sleep(chance.choice((0.5, 2.0)))
        network.snapshot_trouble = 0.0

    async def _kill_sender(self, host: "Host") -> None:
        """Keep one host after another away until the sender of a Raft snapshot has died: not each absence needs a snapshot."""
        event = "rare: sender of a Raft snapshot died"
        before = self._events[event]
        for away in (host, *(other for other in self._hosts if other is not host)):
            if self._events[event] == before:
                await self._send(away, kills_sender=True)

    async def _kill_on_the_way(self, kills_sender: bool) -> None:
        network, chance = self._simulation.network, self._chance
        watched = network.snapshot_watch = trio.Event()
        with trio.move_on_after(3.0):
            await watched.wait()
        network.snapshot_watch = None
        if watched.is_set():
            await trio.sleep(chance.choice((0.0, 0.003, 0.01, 0.05)))
            source, target = (self._hosts[number - 1] for number in network.snapshot_pair)
            victim = source if kills_sender else chance.choice((source, target))
            self._events[f"rare: {'sender' if victim is source else 'receiver'} of a Raft snapshot died"] += 1
            await self._die(victim)

    async def _kill_at_the_switch(self) -> None:
        """Kill a host just after it has installed a Raft snapshot, before all of it is in place or synced."""
        watched = self._switched = trio.Event()
        with trio.move_on_after(4.0):
            await watched.wait()
        self._switched = None
        if watched.is_set():
            await trio.sleep(self._chance.choice((0.0, 0.0005, 0.001, 0.002)))
            victim = next((host for host in self._hosts if host.node is not None and host.node.store._receiver is self._receiver), None)
            if victim is not None:
                self._events["rare: receiver of a Raft snapshot died"] += 1
                await self._die(victim)

    def _switch(self, original: Any) -> Any:
        def wrapped(receiver: Any, *args: Any) -> Any:
            if self._switched is not None:
                self._receiver = receiver
                self._switched.set()
            return original(receiver, *args)

        return wrapped

    # ---- Damage ----

    async def _damage(self, host: "Host") -> None:
        """Damage a value on a host, unless another one is damaged already."""
        self._damages = [damage for damage in self._damages if damage.is_there]
        if self._damages or host.node is None:
            return
        is_silent = self._chance.random() < 0.4
        if is_silent:
            await self._damage_silently(host)
            return
        chosen = self._whole(host)
        if chosen is not None:
            desc = self._chance.choice(chosen)
            assert isinstance(host.engine, RottingEngine)
            places = host.engine.places(desc.start_key, desc.end_key)
            if places:
                place = self._chance.choice(places)
                self._damages.append(Damage(host, desc, place, is_silent=False))
                self._events["rare: value went bad at rest"] += 1
                self._events["rare: part of a block went bad at rest"] += place[0] is not DELTA
                self._simulation.clients.burst(0.5)

    async def _damage_silently(self, host: "Host") -> None:
        """Change a value that no client reads, without other faults, and wait until it is found.  Raises Violation."""
        simulation = self._simulation
        simulation.network.heal()
        for other in self._hosts:
            other.disk.slowness = 1
        await self.settle(restarts=True)
        engine = host.engine
        assert isinstance(engine, RottingEngine)
        desc = self._chance.choice(self._whole(host) or [None])
        others = [] if desc is None else [key for key in OTHER_KEYS if desc.span.contains(key)]
        keys = [found for key in others for found in engine.keys(key, key + b"\xff") if engine.reads_as(found) == RIGHT]
        if desc is None or not keys:
            return
        damage = Damage(host, desc, (DELTA, self._chance.choice(keys)), is_silent=True)
        self._damages.append(damage)
        self._events["rare: value was changed at rest"] += 1
        # Stores check only ranges with new writes.
        end = simulation.heap.now + FOUND_S
        while not damage.is_found:
            self._events["value changed at rest was copied before it was found"] += damage.undo_if_copied(self._hosts)
            if not damage.is_there or damage.is_too_old:
                # A Raft snapshot has replaced the value, or it may be collected.
                self._events["value changed at rest was gone before it was found"] += 1
                self._damages.remove(damage)
                return
            if simulation.heap.now > end:
                raise Violation(f"what was changed in range {desc.range_id} on node {host.node_id} is not found after {FOUND_S:g} s")
            simulation.clients.burst(0.1)
            gateway = self._gateway()
            if gateway is not None:
                await simulation.try_to_write(gateway)
            await trio.sleep(0.5)
        self._events["rare: value changed at rest was found"] += 1

    def _whole(self, host: "Host") -> list[RangeDescriptor] | None:
        """Return the table ranges on a host that have three voters and no other replica, or None if there are none."""
        store = StoreId(host.node_id)
        found = [
            desc
            for desc in newest(self._hosts).values()
            if desc.range_id != SYSTEM_RANGE
            and len(desc.replicas) == REPLICAS
            and all(member.kind is ReplicaKind.VOTER for member in desc.replicas)
            and desc.replica_on(store) is not None
        ]
        return found or None

    # ---- The end ----

    async def settle(self, *, restarts: bool = False) -> None:
        """Move every range to three voters, and wait until no replica is damaged.  Raises Violation."""
        if restarts:
            for host in self._hosts:
                if host.node is None:
                    await self._simulation.start(host)
        end = self._simulation.heap.now + SETTLE_S
        while (wrong := self.what_is_wrong()) is not None:
            if self._simulation.heap.now > end:
                raise Violation(f"{SETTLE_S:g} s after the last fault: {wrong}")
            await self._mend(self._hosts)
            gateway = self._gateway()
            if gateway is not None:
                # Stores check only ranges with new writes.
                await self._simulation.try_to_write(gateway)
            await trio.sleep(0.5)

    async def _mend(self, hosts: "list[Host]") -> None:
        """Request the next step towards three voters on these hosts from each range, unless the coordinator does."""
        if self._simulation.mix.is_coordinated:
            return
        for desc in newest(self._hosts).values():
            request = self._mended(desc, hosts)
            gateway = self._gateway()
            if request is not None and gateway is not None:
                await self._ask(gateway, desc.start_key, lambda _, request=request: request, "replicas mended")

    def _mended(self, desc: RangeDescriptor, hosts: "list[Host]") -> ChangeReplicasRequest | None:
        """Return the next change towards three voters on these hosts, or None."""
        voters = [member for member in desc.replicas if member.kind is not ReplicaKind.LEARNER]
        learners = [member for member in desc.replicas if member.kind is ReplicaKind.LEARNER]
        if any(member.kind is not ReplicaKind.VOTER for member in voters):
            return None
        inside = [member.store_id for member in desc.replicas]
        outside = [host.node_id for host in hosts if host.node_id not in inside]
        lost = [member.store_id for member in desc.replicas if member.store_id not in {host.node_id for host in hosts}]
        if lost:
            wanted = [member.store_id for member in learners if member.store_id not in lost] or outside
            is_short = len([member for member in voters if member.store_id not in lost]) < REPLICAS
            add = tuple(_new(store) for store in wanted[:1]) if is_short else ()
            return ChangeReplicasRequest(desc.range_id, desc.generation, add=add, remove=tuple(lost))
        if len(voters) > REPLICAS:
            bad = [damage.host.node_id for damage in self._damages if damage.is_there]
            gone = next((member.store_id for member in voters if member.store_id in bad), voters[-1].store_id)
            return ChangeReplicasRequest(desc.range_id, desc.generation, remove=(gone,))
        if len(voters) < REPLICAS:
            wanted = learners[0].store_id if learners else outside[0]
            return ChangeReplicasRequest(desc.range_id, desc.generation, add=(_new(wanted),))
        if learners:
            return ChangeReplicasRequest(desc.range_id, desc.generation, remove=(learners[0].store_id,))
        return None

    def what_is_wrong(self, hosts: "list[Host] | None" = None) -> str | None:
        """Describe the first broken invariant on the given or all hosts, or return None."""
        for damage in self._damages:
            if damage.is_there:
                return f"range {damage.range_id} is bad on node {damage.host.node_id}"
        replicas = 1 if self._simulation.mix.is_single else REPLICAS
        for range_id, desc in newest(self._hosts).items():
            if len(desc.replicas) != replicas or any(member.kind is not ReplicaKind.VOTER for member in desc.replicas):
                return f"range {range_id} has replicas {desc.replicas}"
            if hosts is not None and any(desc.replica_on(StoreId(host.node_id)) is not None for host in self._hosts if host not in hosts):
                return f"range {range_id} still names the dead node: {desc.replicas}"
            for host in hosts or self._hosts:
                status = None if host.node is None else host.node.store.range_status(range_id)
                is_member = desc.replica_on(StoreId(host.node_id)) is not None
                if is_member != (status is not None):
                    return f"range {range_id} is {'not' if is_member else 'still'} on node {host.node_id}"
                if status is not None and status.damage is not None:
                    return f"range {range_id} on node {host.node_id} is out of service: {status.damage}"
        return None


def differing(hosts: "list[Host]") -> str:
    """Describe a range whose replicas differ in applied index or contents, or return an empty string."""
    for range_id, desc in newest(hosts).items():
        members = [host for host in hosts if desc.replica_on(StoreId(host.node_id)) is not None]
        states = [None if host.node is None else host.node.store.range_status(range_id) for host in members]
        applied = {None if status is None else (status.applied, status.descriptor) for status in states}
        if len(applied) > 1:
            return f"range {range_id} has applied {sorted(map(str, applied))}"
        contents = {_content(host.engine, desc) for host in members}
        if len(contents) > 1:
            return f"contents of range {range_id}: {sorted(contents)}"
    return ""


def _content(engine: MemoryEngine, desc: RangeDescriptor) -> bytes:
    """Return a checksum of all that the replicas of a range must have in common."""
    snapshot = engine.snapshot()
    try:
        return checksum(snapshot, ReplicaKeys(desc.range_id))
    finally:
        snapshot.release()


def _leads(host: "Host", range_id: RangeId) -> bool:
    return host.node is not None and host.node.store.holds_lease(range_id)


def _new(store: int) -> ReplicaDescriptor:
    return ReplicaDescriptor(ReplicaId(0), NodeId(store), StoreId(store))
