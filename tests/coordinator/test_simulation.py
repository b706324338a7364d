"""The planner over time: it settles, makes few unnecessary moves, keeps every quorum, and does not reverse its own moves."""

import random
from collections.abc import Callable

import msgspec
import pytest

from dsdb.coordinator.plan import plan
from dsdb.coordinator.view import ClusterView, NodeState, RangeView, StoreState
from dsdb.env.thread_gate import profile_hook
from dsdb.kv.ids import StoreId
from tests.coordinator.simulation import World


def replicas_on(world: World, number: int) -> int:
    return world.view.totals[StoreId(number)].replicas


def is_replicated(view: RangeView) -> bool:
    return len(view.desc.replicas) == 3


@pytest.mark.parametrize("failing", [0.0, 0.2])
def test_a_dead_store_is_replaced_with_as_many_moves_as_it_had_replicas(failing: float) -> None:
    world = World(1, stores=20, ranges=400, zones=5, failing=failing)
    world.run()
    world.moves.clear()
    lost = replicas_on(world, 7)
    world.set_store(7, state=StoreState.DEAD)
    world.run()
    assert replicas_on(world, 7) == 0
    assert all(map(is_replicated, world.view.ranges.values()))
    assert world.moves["replica"] <= lost * 1.2, world.moves


def test_a_suspect_store_causes_no_moves() -> None:
    world = World(2, stores=12, ranges=120)
    world.run()
    world.moves.clear()
    world.set_store(3, state=StoreState.SUSPECT)
    world.run()
    assert world.moves["replica"] == 0, world.moves


def test_new_stores_get_their_share_and_no_replica_moves_twice() -> None:
    world = World(3, stores=9, ranges=300)
    world.add_store(10)
    world.add_store(11)
    world.run()
    least, most, least_leases, most_leases = world.spread()
    assert most - least <= 0.1 * 900 / 11 + 2, world.spread()
    assert most_leases - least_leases <= 0.1 * 300 / 11 + 2, world.spread()
    assert world.moves["replica"] <= 2 * 900 / 11 * 1.1, world.moves


def test_a_decommissioned_node_is_emptied_and_can_return() -> None:
    world = World(4, stores=8, ranges=160, zones=4)
    world.set_store(2, node_state=NodeState.DECOMMISSIONING)
    world.run()
    assert replicas_on(world, 2) == 0
    assert not world.view.leases_on[StoreId(2)]
    world.set_store(2, node_state=NodeState.ACTIVE)
    world.run()
    assert replicas_on(world, 2) > 40


def test_the_planner_settles_after_many_faults() -> None:
    for seed in range(3):
        world = World(seed, stores=9, ranges=90, zones=3, failing=0.1)
        chance = random.Random(seed)
        for _ in range(8):
            number = chance.randint(1, 9)
            match chance.choice(("die", "return", "leave", "come back", "drain")):
                case "die" if sum(store.state is not StoreState.LIVE for store in world.view.stores.values()) < 2:
                    world.set_store(number, state=StoreState.DEAD)
                case "return":
                    world.set_store(number, state=StoreState.LIVE)
                case "leave":
                    world.set_store(number, node_state=NodeState.DECOMMISSIONING)
                case "drain":
                    world.set_store(number, node_state=NodeState.DRAINING)
                case _:
                    world.set_store(number, node_state=NodeState.ACTIVE)
            for _ in range(chance.randint(0, 20)):
                world.round()
        for number in range(1, 10):
            world.set_store(number, state=StoreState.LIVE, node_state=NodeState.ACTIVE)
        world.run()
        assert all(map(is_replicated, world.view.ranges.values()))


def test_load_is_spread_and_noise_causes_no_moves() -> None:
    world = World(5, stores=6, ranges=120, load=100.0)
    for range_id in sorted(world.view.leases_on[StoreId(2)])[:8]:
        world.view.put_range(msgspec.structs.replace(world.view.ranges[range_id], requests_per_s=1500.0))
    before = world.view.totals[StoreId(2)].requests_per_s
    world.run()
    loads = [totals.requests_per_s for totals in world.view.totals.values()]
    assert max(loads) < 0.6 * before, loads
    world.moves.clear()
    steady = {range_id: found.requests_per_s for range_id, found in world.view.ranges.items()}
    for _ in range(30):
        world.shake_load(steady, 0.1)
        world.round()
    assert world.moves["lease"] + world.moves["replica"] <= 2, world.moves


def test_incremental_updates_give_the_same_view() -> None:
    world = World(6, stores=8, ranges=60, zones=2, load=10.0)
    world.set_store(3, state=StoreState.DEAD)
    for _ in range(7):
        world.round()
    world.view.drop_range(min(world.view.ranges))
    fresh = ClusterView()
    for store in world.view.stores.values():
        fresh.put_store(store)
    for found in reversed(world.view.ranges.values()):
        fresh.put_range(found)
    for store_id in fresh.stores:
        one, other = world.view.totals[store_id], fresh.totals[store_id]
        assert (one.replicas, one.leases, one.bytes) == (other.replicas, other.leases, other.bytes)
        assert world.view.replicas_on[store_id] == fresh.replicas_on[store_id]
    assert plan(world.view) == plan(fresh)


def calls_of(work: Callable[[], object]) -> int:
    """Count the Python calls that some work makes.  Unlike its time, they do not depend on the machine's load."""
    calls = 0

    def count(frame: object, event: str, argument: object) -> None:
        nonlocal calls
        calls += event == "call"

    with profile_hook(count):
        work()
    return calls


@pytest.mark.long
def test_planning_takes_few_calls_per_range() -> None:
    ranges = 20_000
    world = World(7, stores=1000, ranges=ranges, zones=5)
    # This is about 20 µs per range: the first plan for 100,000 ranges takes 2 s, and later ones almost nothing without changes.
    assert calls_of(world.round) < 30 * ranges
    world.set_store(7, state=StoreState.DEAD)
    assert len(world.round()) > 5
    assert calls_of(world.round) < 2 * ranges


def test_each_zone_is_balanced_although_the_emptiest_stores_are_in_another() -> None:
    world = World(1, stores=3, ranges=60, zones=3)
    small, large = (1, 4), (3, 6, 9, 12, 15, 18)
    for number in (*small[1:], *large[1:]):
        world.add_store(number)
    world.run()
    for zone in (small, large):
        counts = [replicas_on(world, number) for number in zone]
        assert sum(counts) == 60
        assert max(counts) - min(counts) <= 2, counts
