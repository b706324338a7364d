"""Groups and plans for loads, from made-up samples: where ranges are cut, and where the pieces go."""

import itertools
import random

import pytest
from msgspec.structs import replace

from dsdb.coordinator.load.families import cuts_by_size
from dsdb.coordinator.load.spreading import _is_worthwhile
from dsdb.coordinator.load.usage import NodeUsage, UsageHistory, shared_cores
from dsdb.kv.ids import StoreId
from dsdb.storage.keys import table_prefix
from dsdb.store.load.range_settings import CLUSTER_TABLE, SplitLimits, StoredSettings
from dsdb.txn.sampling import SAMPLES_MAX, Access, TxnSample, TxnSampler
from tests.coordinator.made_up_loads import DISTRICT, ITEM, STOCK, WAREHOUSE, World, key, order, table, use


@pytest.mark.parametrize("nodes", [3, 6, 30])
def test_tables_are_cut_at_the_same_tenants_whatever_their_columns_are_called(nodes: int) -> None:
    plan = World(nodes).plan(order)
    assert plan is not None
    layout = World(nodes, plan.keys).layout
    groups = [{layout.group_of(key(each, tenant)) for each in (WAREHOUSE, DISTRICT, STOCK)} for tenant in range(600)]
    assert {len(found) for found in groups} == {1}
    assert 0.9 * nodes <= len({site.leaseholder for site in plan.sites.values()}) <= len(plan.sites) <= nodes
    assert max(plan.loads[site.leaseholder] for site in plan.sites.values()) < 1.12 * sum(plan.loads.values()) / nodes


def test_a_table_without_the_tenant_stays_out_of_the_groups() -> None:
    plan = World().plan(lambda chance: [Access((key(ITEM, chance.randrange(600)),), 1), *order(chance)])
    assert plan is not None
    layout = World(bounds=plan.keys).layout
    assert len(layout.groups[layout.group_of(key(STOCK, 599))]) == 3
    assert len(layout.groups[layout.group_of(key(ITEM, 0))]) == 1


def test_schemas_stay_whole_although_their_tables_are_not_adjacent() -> None:
    tables = [table(100 + at, "id", schema_id=10 + at % 12) for at in range(36)]
    plan = World(tables=tables).plan(
        lambda chance: use(chance, *[key(one, chance.randrange(999)) for one in tables[chance.randrange(12) :: 12]])
    )
    assert plan is not None
    layout = World(bounds=plan.keys, tables=tables).layout
    assert [len(members) for members in layout.groups] == [3, 3, 3]
    assert all(len({layout.group_of(key(one, 5)) for one in tables[first::12]}) == 1 for first in range(12))


def test_unrelated_tables_are_cut_apart_and_stay_whole() -> None:
    tables = [table(number, "id") for number in (11, 12, 13)]
    plan = World(tables=tables).plan(lambda chance: use(chance, *[key(one, chance.randrange(999)) for one in [chance.choice(tables)] * 2]))
    assert plan is not None
    assert plan.keys == [table_prefix(1, 12), table_prefix(1, 13)]


@pytest.mark.parametrize("rows", [20, 9999])
def test_the_rows_of_a_single_tenant_are_cut(rows: int) -> None:
    plan = World().plan(lambda chance: use(chance, key(STOCK, 1, chance.randrange(rows))))
    assert plan is not None
    assert (plan.way, len(plan.keys)) == ("between rows", 2)


@pytest.mark.parametrize("error", [1.0, 1.8])
def test_a_hot_row_and_appended_rows_are_neither_cut_nor_passed_around(error: float) -> None:
    numbers = itertools.count()
    for draw in (lambda chance: use(chance, key(ITEM, 1)), lambda _: [Access((key(ITEM, next(numbers)),), 1, is_write=True)]):
        assert World().plan(draw, error=error) is None


def test_rows_are_not_cut_if_most_commits_would_be_divided() -> None:
    def draw(chance: random.Random) -> list[Access]:
        keys = tuple(key(ITEM, chance.randrange(9999)) for _ in range(4))
        return [*[Access((one,), 100) for one in keys], Access(keys, 4, is_write=True)]

    assert (world := World()).plan(draw) is None
    assert world.refusal.endswith("% of the transactions would commit on several nodes")


@pytest.mark.parametrize(("counters", "retries", "is_cut"), [(1, 0.0, False), (50, 0.0, True), (50, 0.3, False)])
def test_commits_that_hold_a_hot_row_or_often_conflict_are_not_divided(counters: int, retries: float, is_cut: bool) -> None:
    def draw(chance: random.Random) -> list[Access]:
        row, counter = key(STOCK, chance.randrange(100), chance.randrange(100)), key(ITEM, chance.randrange(counters))
        return [Access((row,), 100), *[Access((counter, row), 2, is_write=True)] * (chance.random() < 0.4)]

    assert (World().plan(draw, retries=retries) is not None) is is_cut


@pytest.mark.parametrize(("after", "is_made"), [((1.5, 1.14, 0.59, 0.25), False), ((1.5, 0.9, 0.8, 0.8), True)])
def test_a_plan_that_relieves_only_the_least_busy_node_is_not_made(after: tuple[float, ...], is_made: bool) -> None:
    assert _is_worthwhile(dict(enumerate((1.56, 1.23, 0.64, 0.56))), dict(enumerate(after)), 0.065) == is_made


@pytest.mark.parametrize(
    ("before", "after", "crossing", "is_made"),
    [
        ((1.71, 0.7, 0.59), (1.25, 1.3, 1.44), 0.11, False),  # the load without tenants of bench.scale_out would lose a tenth
        ((1.71, 0.7, 0.59), (1.25, 1.3, 1.44), 0.0, True),
        ((2.81, 0.6, 0.6, 0.75, 0.67, 0.57), (1.75, 1.49, 1.6, 1.52, 1.55, 1.58), 0.11, True),
    ],
)
def test_a_plan_that_adds_work_and_divides_commits_must_gain_more(
    before: tuple[float, ...], after: tuple[float, ...], crossing: float, is_made: bool
) -> None:
    assert _is_worthwhile(dict(enumerate(before)), dict(enumerate(after)), 0.025, (0.0, crossing)) == is_made


def test_a_node_with_a_little_too_much_gives_slices_away_and_keeps_the_rest() -> None:
    world = World(bounds=[key(STOCK, 200), key(STOCK, 400)])
    world.lead(1, 2, 3)
    numbers = itertools.count()
    plan = world.plan(lambda _: [Access((key(STOCK, (number := next(numbers)) * 371 % 600, 1),), 20, is_write=number < 3)], error=1.2)
    assert plan is not None
    assert [site.leaseholder for start, site in sorted(plan.sites.items()) if start < key(STOCK, 200)] in ([1, 2, 3], [1, 3, 2])


def test_the_search_does_not_end_in_a_layout_that_only_moves_the_load() -> None:
    """The leaseholder's own clients get more done.  That makes it seem best to give all leases to one other node."""

    def draw(chance: random.Random) -> list[Access]:
        keys = key(ITEM, chance.randrange(9999)), key(STOCK, chance.randrange(9999), 1)
        return [Access(keys, 2, is_write=chance.random() < 0.2)]

    (world := World()).plan(draw, gateways=2)
    assert "one other node" not in world.refusal


def test_nodes_on_one_machine_get_more_messages_only_if_it_has_cores_for_them() -> None:
    assert World().plan(order, cores=3.0) is not None
    for cores in (1.0, 2.5):  # they are full already, or would be
        assert (world := World()).plan(order, cores=cores) is None
        assert "would lack cores" in world.refusal


def test_nodes_that_share_cores_have_those_that_they_use_and_the_idle_ones() -> None:
    loads = {}
    for number, cores in enumerate(["a", "a", "b", "", ""], 1):
        history = UsageHistory(StoreId(number), 0.0)
        history.add(NodeUsage(0.0, 0.0, []), 0.0)
        for now in (2.0, 4.0):
            history.add(NodeUsage(now / 2, now, [], cores=cores, idle_s=1000 + now / 4), now)
        loads[StoreId(number)] = history.load()
    assert shared_cores(loads) == {(1, 2): 1.25}


def test_a_range_stays_with_its_only_gateway() -> None:
    assert World().plan(order, gateways=1) is None


def test_the_only_gateway_sheds_tenants_if_their_clients_are_routed() -> None:
    plan = World(6).plan(order, gateways=1, is_routed=True)
    assert plan is not None
    assert max(plan.loads.values()) < 1.1 * sum(plan.loads.values()) / 6


def test_rows_that_every_node_reads_at_its_own_replica_are_not_cut() -> None:
    assert World().plan(lambda chance: [Access((key(ITEM, chance.randrange(600)),), 1)], error=1.2) is None


def test_leases_are_gathered_if_divided_commits_cost_more_than_they_spread() -> None:
    world = World(bounds=[key(ITEM, number) for number in range(1, 6)])
    world.lead(1, 2, 3, 1, 2, 3)
    plan = world.plan(lambda _: [Access(tuple(key(ITEM, number) for number in range(6)), 6, is_write=True)])
    assert plan is not None
    assert {site.leaseholder for site in plan.sites.values()} == {1}


def test_a_limit_of_requests_alone_decides() -> None:
    world = World()
    world.limits = SplitLimits({CLUSTER_TABLE: StoredSettings(load_requests=0)})
    assert world.plan(order) is None


def test_no_quorum_goes_to_newcomers_and_no_replica_to_an_unreliable_store() -> None:
    world = World(6)
    for number in (4, 5, 6):
        world.view.put_store(replace(world.view.stores[StoreId(number)], is_newcomer=True, is_reliable=number < 6))
    plan = world.plan(order)
    assert plan is not None
    assert {site.leaseholder for site in plan.sites.values()} == {1, 2, 3, 4, 5}
    assert all(site.voters[1] <= 3 and 6 not in site.voters for site in plan.sites.values())


def test_splits_by_size_make_no_groups_and_divide_none() -> None:
    by_size = [key(WAREHOUSE, 7), key(ITEM, 7), key(DISTRICT, 7, 1), key(STOCK, 7, 1)]
    assert all(len(members) == 1 for members in World(bounds=by_size).layout.groups)
    layout = World(bounds=[*by_size, key(DISTRICT, 5), key(STOCK, 5)]).layout
    assert len({layout.group_of(key(one, tenant)) for one in (DISTRICT, STOCK) for tenant in (6, 8)}) == 1


def test_a_large_group_is_cut_and_a_huge_one_is_not_kept_together() -> None:
    bounds = [key(one, *values) for one in (DISTRICT, STOCK) for values in ((), (5,), (7, 1), (8, 1), (9, 1))]
    assert cuts_by_size(World(bounds=bounds, size=100 << 20).layout) == []
    assert cuts_by_size(World(bounds=bounds, size=200 << 20).layout) == [key(DISTRICT, 8), key(STOCK, 8)]
    assert max(map(len, World(bounds=bounds, size=300 << 20).layout.groups)) == 2


def test_samples_are_few_and_stand_for_all_transactions() -> None:
    sampler = TxnSampler()
    sampler.take(0.0, 50.0)
    for _ in range(20_000):
        sampler.countdown -= 1
        if not sampler.countdown:
            sampler.begin().note_commit([b"\x03system", key(ITEM, 1)])
    samples = sampler.take(2.0, 50.0)
    assert len(samples) <= SAMPLES_MAX
    assert sum(sample.weight for sample in samples) == pytest.approx(20_000, rel=0.15)
    assert {access.keys for sample in samples for access in sample.accesses} == {(key(ITEM, 1),)}


def test_a_load_that_has_ended_gives_no_samples_to_plan_with() -> None:
    history = UsageHistory(StoreId(1), 0.0)
    history.add(NodeUsage(1.0, 1.0, [TxnSample(10, [Access((key(ITEM, 1),), 1)], is_retry=True)]), 2.0)
    assert [(txn.per_s, txn.is_retry) for txn in history.transactions(6.0, 100)] == [(5.0, True)]
    history.add(NodeUsage(1.0, 1.0, []), 9.0)
    assert history.transactions(6.0, 100) == []
