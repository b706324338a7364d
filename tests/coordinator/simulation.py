"""Simulate a cluster that carries out the planner's moves, with slow and failed moves, noisy load, and stores that die, join and leave.

    python -m tests.coordinator.simulation --stores 1000 --ranges 100000      measure plans, and the moves after a store died or joined

Checks of every plan:
- A range has at most one replica per host, and none where its placement forbids it.
- A move leaves a range as many live voters as before, or as many as it should have.
- A store sends and receives one replica at a time, or `repairs_max` for ranges that lack a copy.
- A range has one move at a time, and the number of moves in progress is limited.
- Once all moves are complete, the planner plans no more.
"""

import argparse
import random
import time
from collections import Counter

import msgspec

from dsdb.coordinator.moves import ChangeReplicas, Move, SplitRange, TransferLease
from dsdb.coordinator.placement import Locality
from dsdb.coordinator.plan import steps
from dsdb.coordinator.plan_context import Settings
from dsdb.coordinator.view import ClusterView, NodeState, RangeView, StoreState, StoreView
from dsdb.kv.descriptor import RangeDescriptor, ReplicaDescriptor
from dsdb.kv.ids import NodeId, RangeId, StoreId
from dsdb.raft.messages import ReplicaId

replace = msgspec.structs.replace


class World:
    """A simulated cluster, and the view of it."""

    def __init__(self, seed: int, *, stores: int, ranges: int, zones: int = 0, load: float = 0.0, failing: float = 0.0) -> None:
        self.chance = random.Random(seed)
        self.settings = Settings()
        self.view = ClusterView()
        self.failing = failing
        self.zones = zones
        self.underway: list[tuple[int, Move]] = []
        """(rounds left, move) of each move in progress."""
        self.backing_off: dict[RangeId, int] = {}
        self.measuring: dict[RangeId, int] = {}
        """Ranges whose new leaseholders are still measuring the load, with the rounds left."""
        self.moves: Counter[str] = Counter()
        self.slowest_step_s = 0.0
        """In processor time."""
        self.slowest_plan_s = 0.0
        for number in range(1, stores + 1):
            self.add_store(number)
        for number in range(1, ranges + 1):
            self.view.put_range(self._range(number, stores, load))

    def add_store(self, number: int) -> None:
        zone: Locality = (("zone", f"z{number % self.zones}"),) if self.zones else ()
        self.view.put_store(StoreView(store_id=StoreId(number), node_id=NodeId(number), locality=zone))

    def _range(self, number: int, stores: int, load: float) -> RangeView:
        """Place a range correctly: on stores of different zones, in rotation."""
        offset = self.chance.choice((1, 2, 3)) if stores > 9 else 1
        first = number % stores
        members = [StoreId((first + step * offset) % stores + 1) for step in (0, 1, 2)]
        replicas = tuple(ReplicaDescriptor(ReplicaId(at), NodeId(store), store) for at, store in enumerate(members, 1))
        key = b"%08d" % number
        desc = RangeDescriptor(RangeId(number), key, b"%08d" % (number + 1), 1, replicas, ReplicaId(4))
        return RangeView(desc=desc, leaseholder=members[0], lease_term=6, size_bytes=32 << 20, requests_per_s=load)

    # ---- Faults ----

    def set_store(self, number: int, *, state: StoreState | None = None, node_state: NodeState | None = None) -> None:
        store = self.view.stores[StoreId(number)]
        self.view.put_store(replace(store, state=state or store.state, node_state=node_state or store.node_state))
        if state in (StoreState.DEAD, StoreState.SUSPECT):
            for range_id in sorted(self.view.leases_on[StoreId(number)]):
                found = self.view.ranges[range_id]
                live = [member.store_id for member in found.desc.voters if self._is_live(member.store_id)]
                self.view.put_range(replace(found, leaseholder=live[0] if live else None, lease_term=found.lease_term + 1))

    def _is_live(self, store_id: StoreId) -> bool:
        return self.view.stores[store_id].state is StoreState.LIVE

    def shake_load(self, loads: dict[RangeId, float], part: float) -> None:
        """Add random noise to every load."""
        for range_id in sorted(self.view.ranges):
            load = loads[range_id] * self.chance.uniform(1 - part, 1 + part)
            self.view.put_range(replace(self.view.ranges[range_id], requests_per_s=load))

    # ---- Rounds ----

    def round(self) -> list[Move]:
        """Plan moves, check and begin them, and complete some of the moves in progress."""
        found: list[Move] = []
        began = last = time.process_time()
        backing_off = {range_id for range_id, rounds in self.backing_off.items() if rounds > 0}
        for _ in steps(self.view, [move for _, move in self.underway], self.settings, found, backing_off):
            now = time.process_time()
            self.slowest_step_s, last = max(self.slowest_step_s, now - last), now
        self.slowest_plan_s = max(self.slowest_plan_s, time.process_time() - began)
        self.backing_off = {range_id: rounds - 1 for range_id, rounds in self.backing_off.items() if rounds > 0}
        self.underway += [(self.chance.choice((0, 0, 1, 3)), move) for move in found]
        self.check(found)
        ended = [move for rounds, move in self.underway if rounds == 0]
        self.underway = [(rounds - 1, move) for rounds, move in self.underway if rounds > 0]
        for move in ended:
            self._end(move)
        self._measure()
        return found

    def _measure(self) -> None:
        self.measuring = {range_id: rounds - 1 for range_id, rounds in self.measuring.items()}
        for range_id in [range_id for range_id, rounds in self.measuring.items() if rounds == 0]:
            del self.measuring[range_id]
            load, _ = self.view.load_before_move.get(range_id, (0.0, 0.0))
            self.view.settle(range_id)
            self.view.put_range(replace(self.view.ranges[range_id], requests_per_s=load))

    def run(self, rounds_max: int = 100_000) -> int:
        """Run rounds until no move is left, and return their number."""
        for number in range(rounds_max):
            is_calm = not self.underway and not self.backing_off and not self.measuring
            if not self.round() and is_calm:
                return number
        raise AssertionError(f"it does not come to rest: {self.moves}")

    def _end(self, move: Move) -> None:
        found = self.view.ranges[move.range_id]
        if found.desc.generation != move.desc.generation or found.leaseholder != move.leaseholder or self.chance.random() < self.failing:
            self.moves["failed"] += 1
            self.backing_off[move.range_id] = 2
            return
        if isinstance(move, TransferLease):
            self.moves["lease"] += 1
            self.view.put_range(replace(found, leaseholder=move.to, lease_term=found.lease_term + 1, requests_per_s=0.0))
            self.measuring[move.range_id] = 3
            return
        if isinstance(move, SplitRange):
            self.moves["split"] += 1
            self._split(found, move.key)
            return
        self.moves["replica"] += max(len(move.add), 1)
        first = found.desc.next_replica_id
        added = tuple(ReplicaDescriptor(ReplicaId(first + at), to.node_id, to.store_id) for at, to in enumerate(move.add))
        kept = tuple(member for member in found.desc.replicas if member.store_id not in move.remove)
        desc = replace(
            found.desc,
            generation=found.desc.generation + 1,
            replicas=(*kept, *added),
            next_replica_id=ReplicaId(first + len(added)),
        )
        self.view.put_range(replace(found, desc=desc))

    def _split(self, found: RangeView, key: bytes) -> None:
        desc, right_id = found.desc, RangeId(max(self.view.ranges) + 1)
        assert desc.start_key < key < desc.end_key, (desc, key)
        generation = desc.generation + 1
        right = replace(desc, range_id=right_id, start_key=key, generation=generation)
        self.view.put_range(replace(found, desc=replace(desc, end_key=key, generation=generation)))
        self.view.put_range(replace(found, desc=right))

    # ---- Checks ----

    def check(self, planned: list[Move]) -> None:
        underway = [move for _, move in self.underway]
        ranges = Counter(move.range_id for move in underway)
        assert max(ranges.values(), default=0) <= 1, "two moves of one range"
        changes = [move for move in underway if isinstance(move, ChangeReplicas)]
        assert len(changes) <= self.settings.moves_max
        receiving = Counter(target.store_id for move in changes for target in move.add)
        sending = Counter(move.leaseholder for move in changes if move.add)
        assert max([*receiving.values(), *sending.values()], default=0) <= self.settings.repairs_max
        exchanges = [move for move in planned if isinstance(move, ChangeReplicas) and move.add and move.remove]
        earlier = {move.range_id: changes[: changes.index(move)] for move in exchanges}
        for move in exchanges:
            if self.view.stores[move.remove[0]].keeps_replicas:
                assert not any(set(other.add) & set(move.add) for other in earlier[move.range_id]), "a store receives two replicas"
                assert not any(other.add and other.leaseholder == move.leaseholder for other in earlier[move.range_id]), "one sends two"
        for move in planned:
            if isinstance(move, ChangeReplicas):
                self._check_change(move)

    def _check_change(self, move: ChangeReplicas) -> None:
        stores = self.view.stores
        before = [member.store_id for member in move.desc.voters]
        after = [store_id for store_id in before if store_id not in move.remove] + [target.store_id for target in move.add]
        assert move.leaseholder not in move.remove, f"the leaseholder goes: {move}"
        nodes = [stores[store_id].node_id for store_id in after]
        assert len(set(nodes)) == len(nodes), f"two replicas on one node: {move}"
        live_before, live_after = (sum(map(self._is_live, group)) for group in (before, after))
        assert 2 * live_after > len(after), f"no quorum: {move}"
        placement = self.view.placements.of(move.desc)
        # An even number of voters may lose one: the range still survives as many failures.
        is_even = len(before) % 2 == 0 and bool(placement.constraints)
        assert live_after >= min(live_before - is_even, placement.replicas), f"fewer live replicas: {move}"
        for target in move.add:
            assert stores[target.store_id].takes_replicas, move
            assert placement.allows(stores[target.store_id].locality), f"not allowed there: {move}"

    def spread(self) -> tuple[int, int, int, int]:
        """Return the least and greatest numbers of replicas and leases over the stores that accept them."""
        totals = [self.view.totals[store.store_id] for store in self.view.stores.values() if store.takes_replicas]
        replicas, leases = [one.replicas for one in totals], [one.leases for one in totals]
        return min(replicas), max(replicas), min(leases), max(leases)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--stores", type=int, default=1000)
    parser.add_argument("--ranges", type=int, default=100_000)
    parser.add_argument("--joining", type=int, default=2)
    options = parser.parse_args()
    began = time.perf_counter()
    world = World(1, stores=options.stores, ranges=options.ranges, zones=5)
    print(f"built in {time.perf_counter() - began:.1f} s")

    def report(what: str) -> None:
        began, before = time.perf_counter(), dict(world.moves)
        rounds = world.run()
        moved = {name: count - before.get(name, 0) for name, count in world.moves.items()}
        print(
            f"{what}: {rounds} rounds in {time.perf_counter() - began:.1f} s, moves {moved}, slowest plan {world.slowest_plan_s:.2f} s, "
            f"slowest step {world.slowest_step_s * 1000:.0f} ms, replicas and leases {world.spread()}"
        )
        world.slowest_plan_s = world.slowest_step_s = 0.0

    report("at rest")
    world.set_store(7, state=StoreState.DEAD)
    report("a store died")
    for number in range(options.joining):
        world.add_store(options.stores + 1 + number)
    report(f"{options.joining} joined")
    world.set_store(9, node_state=NodeState.DECOMMISSIONING)
    report("one is decommissioned")


if __name__ == "__main__":
    main()
