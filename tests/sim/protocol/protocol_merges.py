"""Merges of ranges in the protocol simulator, while clients write to both ranges and something fails between two steps.

| fault | what happens |
| --- | --- |
| merge | two neighbours are merged, and perhaps split again; meanwhile a host dies or stops, a lease moves, or the left range is split |
| late merge | a merge is given up, and its last request arrives after clients have written to the right range again |

The node that merges is any node, so its death leaves attempts that others must end.
"""

import random
import re
from collections import Counter
from typing import TYPE_CHECKING

import trio

from dsdb.coordinator.merge_protocol import RangeMerges
from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.errors import KvError
from dsdb.kv.ids import SYSTEM_RANGE, RangeId, StoreId
from dsdb.kv.merge_requests import FrozenContents, MergeAttempt, MergeRequest, MergeStep
from dsdb.kv.requests import SplitRequest, TransferLeaseRequest
from tests.sim.protocol.protocol_clients import SPLIT_KEYS
from tests.sim.protocol.protocol_members import newest

if TYPE_CHECKING:
    from tests.sim.protocol.protocol_node import Host, SimNode
    from tests.sim.protocol.protocol_sim import Simulation

MERGE, LATE_MERGE = "merge", "late merge"
RARE_MERGES = (
    "rare: ranges merged",
    "rare: merge given up",
    "rare: merge ended by another node",
    "rare: merged without a replica of the right range on the same store",
)
TRIES = 20
WAIT_S = 3.0
"""Simulated time after which the next fault strikes, even if the merge goes on."""


class Merges:
    """Merges random neighbours in one run."""

    def __init__(self, simulation: "Simulation") -> None:
        self._simulation = simulation
        self._hosts = simulation.hosts
        self._events: Counter[str] = simulation.events
        self._chance = random.Random(f"merges {simulation.seed}")

    async def strike(self, _: "Host") -> None:
        """Merge two neighbours while something else happens."""
        chance = self._chance
        nodes = [host.node for host in self._hosts if host.node is not None and not host.node.is_frozen]
        pairs = self._pairs()
        if not nodes or not pairs:
            return
        gateway, (left, right) = chance.choice(nodes), chance.choice(pairs)
        self._simulation.clients.burst(chance.choice((0.0, 0.02, 0.2)))
        await trio.sleep(chance.choice((0.0, 0.0, 0.02, 0.1)))
        done = trio.Event()
        gateway.nursery.start_soon(self._merge, gateway, left, right, done)
        await trio.sleep(chance.choice((0.0, 0.005, 0.01, 0.02, 0.04)) * chance.random() * self._simulation.mix.delay_ms[1] / 2)
        await self._disturb(gateway, left, right)
        with trio.move_on_after(WAIT_S):
            await done.wait()
        self._simulation.clients.burst(0.05)

    async def strike_late(self, _: "Host") -> None:
        """Give a merge up, and send its last request after further writes."""
        nodes = [host.node for host in self._hosts if host.node is not None and not host.node.is_frozen]
        pairs = self._pairs()
        if not nodes or not pairs:
            return
        gateway, (left, right) = self._chance.choice(nodes), self._chance.choice(pairs)
        for _ in range(TRIES):
            ranges = newest(self._hosts)
            left, right = ranges.get(left.range_id, left), ranges.get(right.range_id, right)
            attempt = MergeAttempt(left.range_id, left.start_key, left.generation, right.range_id, right.start_key, right.generation)
            try:
                contents = await self._give_up(gateway.merges, attempt)
                self._simulation.clients.burst(0.2)
                await trio.sleep(0.3)
                request = MergeRequest(left.range_id, attempt, contents)
                await gateway.router.send(left.start_key, lambda _, request=request: request, deadline_s=1.0)  # type: ignore[misc]
            except KvError as error:
                is_late = "given up" in str(error)
                self._events["rare: merge came too late"] += is_late
                if is_late:
                    break
                await trio.sleep(self._chance.choice((0.001, 0.01, 0.05)))

    @staticmethod
    async def _give_up(merges: RangeMerges, attempt: MergeAttempt) -> FrozenContents:
        """Freeze the right range and let it serve again.  Return its contents.  Raises KvError."""
        try:
            await merges._take(MergeStep.BEGIN, attempt)
            return await merges._read(await merges._take(MergeStep.FREEZE, attempt), attempt)
        finally:
            await merges._end_here(attempt.left, attempt)

    def _pairs(self) -> list[tuple[RangeDescriptor, RangeDescriptor]]:
        found = sorted([desc for desc in newest(self._hosts).values() if desc.range_id != SYSTEM_RANGE], key=lambda desc: desc.start_key)
        return [(left, right) for left in found for right in found if left.end_key == right.start_key]

    async def _merge(self, gateway: "SimNode", left: RangeDescriptor, right: RangeDescriptor, done: trio.Event) -> None:
        """Try to merge two ranges until no transaction is in the way."""
        for _ in range(TRIES):
            ranges = newest(self._hosts)
            left, right = ranges.get(left.range_id, left), ranges.get(right.range_id, right)
            try:
                await gateway.merges.merge(left, right)
            except KvError as error:
                reason = re.sub("[0-9]+", "N", str(error))
                self._events[f"merge given up: {reason}"] += 1
                if not reason.endswith("takes part in transactions"):
                    self._events["rare: merge given up"] += 1
                    break
                await trio.sleep(self._chance.choice((0.001, 0.01, 0.05)))
            else:
                self._events["rare: ranges merged"] += 1
                stores = {member.store_id for member in left.replicas}
                is_apart = any(member.store_id not in stores for member in right.replicas)
                self._events["rare: merged without a replica of the right range on the same store"] += is_apart
                self._simulation.splits_left += 1
                break
        done.set()

    async def _disturb(self, gateway: "SimNode", left: RangeDescriptor, right: RangeDescriptor) -> None:
        """Let something happen in the middle of a merge."""
        chance, simulation = self._chance, self._simulation
        match chance.choice(("nothing", "nothing", "death", "death", "stop", "lease", "lease", "split", "cut", "blackout")):
            case "death":
                leaders = [host for host in self._hosts if any(self._leads(host, desc.range_id) for desc in (left, right))]
                await self._die(chance.choice([gateway.host, *leaders]))
            case "stop" if not gateway.is_dead:
                gateway.freeze()
                await trio.sleep(chance.choice((0.3, 1.0, 4.0)))
                gateway.thaw()
            case "lease":
                desc, host = chance.choice((left, right)), chance.choice(self._hosts)
                await self._ask(desc.start_key, lambda desc: TransferLeaseRequest(desc.range_id, StoreId(host.node_id)))
            case "split":
                keys = [key for key in SPLIT_KEYS if left.start_key < key < right.end_key]
                right_id = simulation.next_range_id() if keys else None
                if right_id is not None:
                    key = chance.choice(keys)
                    await self._ask(key, lambda desc: SplitRequest(desc.range_id, key, right_id))
            case "cut":
                other = chance.choice([host for host in self._hosts if host is not gateway.host])
                simulation.network.block(gateway.node_id, other.node_id)
                await trio.sleep(chance.choice((0.1, 1.0, 2.5)))
                simulation.network.heal()
            case "blackout":
                for host in self._hosts:
                    if host.node is not None:
                        simulation.kill(host)
                for host in self._hosts:
                    await simulation.start(host)
            case _:
                pass

    async def _ask(self, key: bytes, make: object) -> None:
        """Send a request to the range of a key, in the background."""
        nodes = [host.node for host in self._hosts if host.node is not None and not host.node.is_frozen]
        if not nodes:
            return
        gateway = self._chance.choice(nodes)

        async def ask() -> None:
            try:
                await gateway.router.send(key, make, deadline_s=2.0)  # type: ignore[arg-type]
            except KvError as error:
                self._events[f"during a merge: {type(error.detail).__name__}"] += 1

        gateway.nursery.start_soon(ask)

    async def _die(self, host: "Host") -> None:
        if host.node is not None:
            self._simulation.kill(host, is_silent=self._chance.random() < 0.3)
            await trio.sleep(self._chance.choice((0.02, 0.3, 2.5)))
            await self._simulation.start(host)

    @staticmethod
    def _leads(host: "Host", range_id: RangeId) -> bool:
        return host.node is not None and host.node.store.holds_lease(range_id)
