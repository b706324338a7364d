"""Leases follow their clients, from made-up samples: what is cut and moved, and what stays."""

import random
from collections.abc import Callable

import pytest
from msgspec.structs import replace

from dsdb.coordinator.load.cuts import keys_of
from dsdb.coordinator.load.families import find_used_indexes
from dsdb.coordinator.load.following import Following, Patience, plan_following
from dsdb.coordinator.load.usage import SampledTxn
from dsdb.coordinator.placement import Placements
from dsdb.coordinator.plan_context import PlanContext, Settings
from dsdb.kv.ids import StoreId
from dsdb.sql.ports.placement_constraints import Constraint
from dsdb.storage.keys import table_prefix
from dsdb.store.load.range_settings import CLUSTER_TABLE, StoredSettings
from dsdb.txn.sampling import Access
from tests.coordinator.made_up_loads import DISTRICT, ITEM, STOCK, World, finished, key, table

Draw = Callable[[random.Random, int], list[bytes]]


def in_regions(world: World) -> World:
    for store_id, store in list(world.view.stores.items()):
        world.view.put_store(replace(store, locality=(("region", "cab"[store_id % 3]),)))
    return world


def follow(world: World, draw: Draw, rates: dict[int, float], count: int = 60, rows: int = 1, *, is_past: bool = False) -> Following:
    """Plan with `count` samples of each gateway.  draw: takes the gateway, and returns the keys of a transaction."""
    txns = [
        SampledTxn(StoreId(node), rate / count, 2 * at < count, [Access((one,), rows) for one in draw(world.chance, node)], is_past=is_past)
        for node, rate in rates.items()
        for at in range(count)
    ]
    used = finished(find_used_indexes(txns, world.layout))
    return finished(plan_following(PlanContext(world.view, (), Settings()), world.layout, world.limits, txns, used))


def cuts(plan: Following) -> list[bytes]:
    return keys_of([cut for move in plan.moves for cut in move.cuts])


def holders(plan: Following) -> list[int]:
    return [move.site.leaseholder for move in plan.moves]


def any_item(chance: random.Random, _: int) -> list[bytes]:
    return [key(ITEM, chance.randrange(300))]


@pytest.mark.parametrize("local_per_s", [2, 3000])
def test_small_tables_in_one_range_go_to_their_regions(local_per_s: int) -> None:
    tables = [table(number, "region", "id") for number in (11, 12, 13)]
    plan = follow(in_regions(World(tables=tables)), lambda _, node: [key(tables[node - 1], node, 1)], {1: local_per_s, 2: 2, 3: 2})
    assert (cuts(plan), holders(plan)) == ([table_prefix(1, 12), table_prefix(1, 13)], [2, 3])


def test_schemas_go_whole_although_their_tables_are_not_adjacent() -> None:
    tables = [table(100 + at, "id", schema_id=10 + at % 3) for at in range(9)]
    rates = {1: 2.0, 2: 2.0, 3: 2.0}
    plan = follow(in_regions(World(tables=tables)), lambda chance, node: [key(chance.choice(tables[node - 1 :: 3]), 1)], rates)
    assert (len(cuts(plan)), holders(plan)) == (8, [2, 3])


def test_alternating_tenants_go_to_their_nodes_and_get_replicas_there() -> None:
    def draw(chance: random.Random, node: int) -> list[bytes]:
        tenant = node + 6 * chance.randrange(3)
        return [key(DISTRICT, tenant, 1), key(STOCK, tenant, chance.randrange(99))]

    plan = follow(World(6), draw, dict.fromkeys(range(1, 7), 50))
    assert holders(plan) == [2, 3, 4, 5, 6] * 3
    assert all(move.site.leaseholder in move.site.voters and len(move.site.voters) == 3 for move in plan.moves)


def test_spans_of_rows_go_to_their_regions_although_no_row_is_sampled_twice() -> None:
    plan = follow(in_regions(World()), lambda chance, node: [key(STOCK, 1, node * 10**6 + chance.randrange(10**6))], {1: 2, 2: 2, 3: 2})
    assert (len(cuts(plan)), holders(plan)) == (2, [2, 3])


def test_a_table_of_more_ranges_than_samples_goes_to_its_region() -> None:
    plan = follow(in_regions(World(bounds=[key(ITEM, number) for number in range(3, 300, 3)])), any_item, {2: 2})
    assert holders(plan) == [2] * 100


@pytest.mark.parametrize("rates", [{1: 2, 2: 2, 3: 2}, {1: 200, 2: 250, 3: 200}, {1: 3000, 2: 30, 3: 30}])
def test_rows_that_all_regions_use_stay(rates: dict[int, float]) -> None:
    world = in_regions(World())
    assert not any(follow(world, any_item, rates).moves for _ in range(20))


def test_a_hop_within_a_region_moves_a_lease_only_for_many_small_reads_of_the_present() -> None:
    assert holders(follow(World(), any_item, {2: 20})) == [2]
    assert not follow(World(), any_item, {2: 2}).moves
    assert not follow(World(), any_item, {2: 20}, rows=100).moves
    assert not follow(World(), any_item, {2: 20}, is_past=True).moves


@pytest.mark.parametrize(("gateway", "expected"), [(2, []), (4, [4])])
def test_a_lease_preference_wins(gateway: int, expected: list[int]) -> None:
    world = in_regions(World(6))
    world.view.set_placements(Placements({CLUSTER_TABLE: StoredSettings(lease_preference=(Constraint(("region", "a"), True),))}))
    assert holders(follow(world, any_item, {gateway: 100})) == expected


def test_a_move_waits_for_its_clients_to_stay_and_longer_for_each_return() -> None:
    world, patience = in_regions(World()), Patience()
    moves = follow(world, any_item, {2: 2}).moves
    assert [bool(patience.due(wanted, now)) for now, wanted in ((0, moves), (15, []), (30, moves), (45, moves))] == [0, 0, 0, 1]
    patience.note_move(world.layout.head(0), 45)
    world.lead(2)
    back = follow(world, any_item, {1: 2}).moves
    assert [bool(patience.due(back, now)) for now in (60, 75, 90)] == [0, 0, 1]
