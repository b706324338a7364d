"""Replicas in regions: they spread over uneven ones, follow numbers, inherit rules, and return after a region was lost."""

from collections import Counter

import msgspec
import pytest

from dsdb.coordinator.placement import Place, Placement, Placements, placement_warnings
from dsdb.coordinator.status import refusal_of
from dsdb.coordinator.view import NodeState, StoreState, StoreView, voters_of
from dsdb.kv.ids import SYSTEM_RANGE, NodeId, StoreId
from dsdb.sql.ports.placement_constraints import PlacedKind, constraints_text
from dsdb.storage.keys import table_prefix
from dsdb.store.load.range_settings import StoredSettings
from tests.coordinator.clusters import locality
from tests.coordinator.made_up_ranges import a_range, placed
from tests.coordinator.simulation import World

REGIONS = ("eu", "us", "ap")


def world_of(sizes: tuple[int, ...], rules: StoredSettings) -> World:
    """Only eu has several zones, which must not attract a majority."""
    world = World(1, stores=sum(sizes), ranges=12, failing=0.1)
    world.view.drop_range(SYSTEM_RANGE)  # the world elects no leader for it
    for number, region in enumerate([region for region, size in zip(REGIONS, sizes) for _ in range(size)], 1):
        tiers = locality(f"region={region},zone={number if region == 'eu' else 0},row=1,rack=1")
        world.view.put_store(StoreView(store_id=StoreId(number), node_id=NodeId(number), locality=tiers))
    world.view.set_placements(Placements({0: rules}))
    return world


def settled_counts(world: World) -> set[tuple[int, ...]]:
    """Return the replicas by region that ranges have once nothing moves."""
    world.run(2000)
    view = world.view
    counts = [Counter(view.stores[store_id].locality[0][1] for store_id in voters_of(found.desc)) for found in view.ranges.values()]
    return {tuple([each[region] for region in REGIONS]) for each in counts}


@pytest.mark.parametrize(
    ("sizes", "rules", "wanted"),
    [
        ((5, 1, 1), placed(), (1, 1, 1)),
        ((5, 2, 1), placed(5), (2, 2, 1)),
        ((3, 3, 3), placed(5, "{region=eu: 1, region=us: 2, region=ap: 2}"), (1, 2, 2)),
        ((3, 1, 3), placed(5, "{region=ap: 2}", "region=us"), (2, 1, 2)),
    ],
)
def test_replicas_return_after_the_loss_of_each_region(sizes: tuple[int, ...], rules: StoredSettings, wanted: tuple[int, ...]) -> None:
    world = world_of(sizes, rules)
    assert settled_counts(world) == {wanted}
    for at, region in enumerate(REGIONS):
        lost = [store_id for store_id, store in world.view.stores.items() if ("region", region) in store.locality]
        for store_id in lost:
            world.set_store(store_id, state=StoreState.DEAD)
        assert {each[at] for each in settled_counts(world)} == {max(sum(wanted) - (sum(sizes) - len(lost)), 0)}
        for store_id in lost:
            world.view.put_store(msgspec.structs.replace(world.view.stores[store_id], state=StoreState.LIVE, is_reliable=False))
        world.run()
        for store_id in lost:
            world.view.put_store(msgspec.structs.replace(world.view.stores[store_id], is_reliable=True))
        assert settled_counts(world) == {wanted}


def test_numbers_that_count_all_replicas_exclude_other_regions() -> None:
    world = world_of((2, 1, 3), placed(3, "{region=eu: 2, region=us: 1}"))
    assert settled_counts(world) == {(2, 1, 0)}
    world.set_store(3, state=StoreState.DEAD)
    assert settled_counts(world) == {(2, 1, 0)}


def test_a_node_that_a_number_needs_cannot_be_decommissioned() -> None:
    view = world_of((2, 2, 2), placed(3, "{region=eu: 2}")).view
    assert "too few nodes would be left for {region=eu: 2}" in str(refusal_of(view, NodeId(1), NodeState.DECOMMISSIONING))
    assert refusal_of(view, NodeId(3), NodeState.DECOMMISSIONING) is None


def test_a_lease_reaches_a_preferred_zone_of_its_own_region() -> None:
    world = world_of((3, 1, 1), placed(prefer="zone=2"))
    assert settled_counts(world) == {(1, 1, 1)}
    assert {found.leaseholder for found in world.view.ranges.values()} == {2}


def test_too_few_nodes_in_a_region_cause_warnings() -> None:
    places = [Place(store.locality, store.host) for store in world_of((4, 1, 1), placed()).view.stores.values()]
    assert placement_warnings(Placement(), places) == []
    few, majority = placement_warnings(Placement(replicas=5, constraints=placed(5, "{region=us: 2}").constraints or ()), places)
    assert few.startswith("region=us should have 2 replicas, and has nodes, or machines, for 1")
    assert majority.startswith("region=eu gets 3 of 5 replicas, so its loss would stop")


def test_neighbours_that_inherit_the_same_rules_share_ranges() -> None:
    database = msgspec.structs.replace(placed(5), kind=PlacedKind.DATABASE)
    schema = msgspec.structs.replace(placed(constraints="region=eu"), kind=PlacedKind.SCHEMA)
    book = Placements({1: database, 2: schema, 14: placed(1)}, {10: (1, 2), 12: (1, 2), 13: (1, 3), 14: (1, 2)})

    def of(first: int, end: int, database_id: int = 1) -> tuple[int, str] | None:
        desc = a_range(table_prefix(database_id, first), table_prefix(database_id, end))
        return None if book.split_key_of(desc) else (book.of(desc).replicas, constraints_text(book.of(desc).constraints))

    assert [of(10, 13), of(13, 14), of(14, 15)] == [(5, "region=eu"), (5, ""), (1, "region=eu")]
    assert [of(12, 14), of(15, 999), of(0, 999, 2)] == [None, (5, ""), (3, "")]
