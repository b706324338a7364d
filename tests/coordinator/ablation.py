"""`python -m tests.coordinator.ablation [HEURISTIC ...]`: take the heuristics of the balancer away, one at a time.

Each is tried on one load after another, until it gains a tenth: in balance, or in a cost without losing a tenth in balance.  The loads run
on the models of the tests, so the figures do not depend on the machine.  Lower is better in all of them.
"""

import itertools
import random
import statistics
import sys
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import cache, partial

import pytest
from msgspec.structs import replace

from bench.scale_out.generated import JOINING, MOVING
from dsdb.coordinator import balance
from dsdb.coordinator.load import balancer, cuts, spreading
from dsdb.coordinator.load.cost_model import workload_of
from dsdb.coordinator.load.usage import SampledTxn
from dsdb.coordinator.placement import Placements
from dsdb.coordinator.plan_context import PlanContext, Settings
from dsdb.coordinator.view import Site, StoreState
from dsdb.kv.ids import StoreId
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.storage.keys import table_prefix
from dsdb.store.load.range_settings import CLUSTER_TABLE
from dsdb.txn.sampling import Access
from tests.coordinator import simulation
from tests.coordinator.made_up_loads import ITEM, STOCK, TABLES, GeneratedLoad, World, finished, key, order, table, use
from tests.coordinator.made_up_ranges import placed
from tests.sim.mutants.change_mutants import rewrite

Figures = dict[str, float]
Draw = Callable[[random.Random], list[Access]]
Removal = Callable[[pytest.MonkeyPatch], None]

GAIN = 1.1
COSTS = {"rounds", "moves", "plans", "lease moves", "copies", "ranges"}
"""All other figures measure balance."""
ROUNDS_MAX, PLANS_MAX = 600, 8
"""A planner that goes on for so long does not come to rest."""
TXNS, NOISE = 400, 0.02
"""Transactions of each node that stand for a load, and the error of a measured share."""
SQL_PART, ORACLE_PART = 0.5, 0.15
"""Work that no sample shows, as a part of the mean: at each gateway, and at the oracle."""


# ---- Balance by numbers ----


def settled(world: simulation.World, disturb: Callable[[], None] | None = None) -> Figures:
    """Plan until no move is left.  Then go on for 100 rounds, with a disturbance before each."""
    rounds = 0
    while rounds < ROUNDS_MAX and (world.round() or world.underway or world.measuring):
        rounds += 1
    for _ in range(100 if disturb else 0):
        disturb()
        world.round()
    figures: Figures = {"rounds": rounds, "moves": world.moves["replica"] + world.moves["lease"]}
    for name in ("replicas", "bytes", "leases", "requests_per_s"):
        figures[f"most {name}"] = max(getattr(totals, name) for totals in world.view.totals.values())
    return figures


def stores_join(zones: int, stores: int, joining: Sequence[int], size_bytes: Callable[[int], int] = lambda _: 32 << 20) -> Figures:
    world = simulation.World(1, stores=stores, ranges=30 * stores, zones=zones)
    for range_id, found in list(world.view.ranges.items()):
        leaseholder = found.desc.replicas[range_id // stores % 3].store_id
        world.view.put_range(replace(found, leaseholder=leaseholder, size_bytes=size_bytes(range_id)))
    for number in joining:
        world.add_store(number)
    return settled(world)


def excluded_store_joins() -> Figures:
    world = simulation.World(1, stores=4, ranges=120, zones=10)
    world.view.set_placements(Placements({CLUSTER_TABLE: placed(constraints="-zone=z5")}))
    for number in (5, 6, 7):
        world.add_store(number)
    return settled(world)


def store_returns() -> Figures:
    world = simulation.World(1, stores=3, ranges=300)
    world.set_store(1, state=StoreState.SUSPECT)
    world.set_store(1, state=StoreState.LIVE)
    return settled(world)


def one_idle_store() -> Figures:
    world = simulation.World(1, stores=5, ranges=40)
    world.shake_load({range_id: 10.0 if found.leaseholder == 1 else 500.0 for range_id, found in world.view.ranges.items()}, 0.9)
    return settled(world)


def ranges_split() -> Figures:
    world = simulation.World(1, stores=6, ranges=900)

    def split() -> None:
        found = world.view.ranges[world.chance.choice(sorted(world.view.ranges))]
        if len(found.desc.start_key) == len(found.desc.end_key) == 8:
            world._split(found, found.desc.start_key + b"5")

    return settled(world, split)


def noisy_requests(per_s: float, noise: float) -> Figures:
    world = simulation.World(5, stores=6, ranges=120, load=per_s)
    hot = sorted(world.view.leases_on[StoreId(2)])[:8]
    loads = {range_id: per_s * (15 if range_id in hot else 1) for range_id in world.view.ranges}
    world.shake_load(loads, 0.0)
    figures = settled(world, partial(world.shake_load, loads, noise))
    return figures if per_s > 1 else {"moves": figures["moves"]}  # so few requests load no store


COUNTED: dict[str, Callable[[], Figures]] = {
    "two stores join": partial(stores_join, 0, 6, (7, 8)),
    "uneven zones": partial(stores_join, 3, 3, (4, 5, 6, 9, 12, 15, 18)),
    "uneven sizes": partial(stores_join, 0, 6, (), lambda range_id: (64 if range_id % 6 == 0 else 1) << 20),
    "small uneven sizes": partial(stores_join, 0, 6, (), lambda range_id: (64 if range_id % 6 == 0 else 1) << 10),
    "an excluded store": excluded_store_joins,
    "a store returns": store_returns,
    "ranges split": ranges_split,
    "hot ranges": partial(noisy_requests, 100.0, 0.2),
    "one idle store": one_idle_store,
    "few requests": partial(noisy_requests, 0.5, 0.9),
}


# ---- Spreading by processor time ----


class Phase:
    """A steady load on some nodes.  has_hidden_work: gateways, the oracle and the first table cost more than the model knows."""

    def __init__(self, nodes: int, tables: Sequence[TableDescriptor], draw: Draw, *, has_hidden_work: bool = False) -> None:
        self.nodes, self.tables, self.has_hidden_work = nodes, tables, has_hidden_work
        chance, count = random.Random(nodes), TXNS * nodes
        self.txns = []
        for at in range(count):
            accesses = draw(chance)
            self.txns.append(SampledTxn(StoreId(at % nodes + 1), 1.0, 2 * at > count, accesses, timestamps=accesses[-1].is_write))
        self._costs: dict[object, dict[StoreId, float]] = {}

    def costs(self, sites: Mapping[bytes, Site]) -> dict[StoreId, float]:
        """Return the true work of each store."""
        if (name := tuple(sites.items())) not in self._costs:
            world = World.with_sites(self.nodes, sites, self.tables)
            txns = [self._with_costly_table(txn) for txn in self.txns] if self.has_hidden_work else self.txns
            workload = finished(workload_of(txns, world.layout))
            costs = finished(workload.costs(spreading.present_sites(workload, world.layout), StoreId(1)))
            hidden = sum(workload.fixed.values()) * 2 / self.nodes * self.has_hidden_work
            self._costs[name] = {one: costs[one] + hidden * (SQL_PART + ORACLE_PART * (one == 1)) for one in world.view.stores}
        return self._costs[name]

    def _with_costly_table(self, txn: SampledTxn) -> SampledTxn:
        prefix = table_prefix(1, self.tables[0].table_id)
        return replace(txn, accesses=[replace(one, count=one.count + 10 * one.keys[0].startswith(prefix)) for one in txn.accesses])

    def spread(self, sites: Mapping[bytes, Site], tally: Counter[str]) -> Mapping[bytes, Site]:
        """Carry out plans until none gains, and count their moves."""
        for number in range(PLANS_MAX):
            world, costs, chance = World.with_sites(self.nodes, sites, self.tables), self.costs(sites), random.Random(number)
            measured = {one: cost * chance.gauss(1, NOISE) for one, cost in costs.items()}
            sampled = sorted(chance.sample(range(len(self.txns)), balancer.SAMPLES_WANTED * self.nodes))
            situation = spreading.SpreadInput(
                context=PlanContext(world.view, (), Settings()),
                layout=world.layout,
                limits=world.limits,
                txns=[self.txns[at] for at in sampled],
                loads={one: cost / statistics.fmean(measured.values()) for one, cost in measured.items()},
                oracle=StoreId(1),
                margin=balancer.MARGIN + balancer.MARGIN_STEP * number + balancer.NOISE_S / balancer.SETTLE_S,
            )
            if (plan := finished(spreading.plan_spread(situation))).refusal:
                break
            sites = world.sites_after(plan)
            tally["plans"] += 1
            for start, site in sites.items():
                tally["lease moves"] += site.leaseholder != world.site_at(start).leaseholder
                tally["copies"] += len({*site.voters} - {*world.site_at(start).voters})
        return sites


def spread(applications: Callable[[], Sequence[Sequence[Phase]]], start: Mapping[bytes, Site]) -> Figures:
    """Return the sums over some applications.  busiest: the mean work of the busiest node, as a percentage of that at the start."""
    tally, busiest = Counter[str](dict.fromkeys(("plans", "lease moves", "copies", "ranges"), 0)), []
    for phases in applications():
        sites = start
        for phase in phases:
            sites = phase.spread(sites, tally)
        tally["ranges"] += max(len(sites), 1)
        busiest.append(100 * max(phases[-1].costs(sites).values()) / max(phases[-1].costs(start).values()))
    return {"busiest": statistics.fmean(busiest), **tally}


@cache
def generated(nodes: int, seeds: range, has_hidden_work: bool = False) -> list[list[Phase]]:
    found = []
    for load in map(GeneratedLoad, seeds):
        phases = []
        for count in {MOVING: (nodes, nodes), JOINING: (3, nodes)}.get(load.application.scenario, (nodes,)):
            phases.append(Phase(count, load.tables, load.draw, has_hidden_work=has_hidden_work))
            load.application.move_hot_spot()
        found.append(phases)
    return found


@cache
def single(draw: Draw, *sizes: int, tables: Sequence[TableDescriptor] = TABLES, has_hidden_work: bool = False) -> list[list[Phase]]:
    return [[Phase(nodes, tables, draw, has_hidden_work=has_hidden_work) for nodes in sizes]]


def append(_: random.Random, numbers: Iterator[int] = itertools.count()) -> list[Access]:  # noqa: B008 (one sequence for all calls)
    return [Access((key(ITEM, next(numbers)),), 1, is_write=True)]


def write_six_rows(_: random.Random) -> list[Access]:
    return [Access(tuple(key(ITEM, number) for number in range(6)), 6, is_write=True)]


def write_an_order(chance: random.Random) -> list[Access]:
    keys = tuple(access.keys[0] for access in order(chance) if not access.is_write)
    return [Access(keys, len(keys), is_write=True)]


def use_an_item(chance: random.Random) -> list[Access]:
    return use(chance, key(ITEM, int(6000 * chance.random() ** 2)))


def use_one_of_few_rows(chance: random.Random) -> list[Access]:
    return use(chance, key(STOCK, 1, chance.randrange(20)))


SIXTY_RANGES = {key(ITEM, 100 * number): Site(StoreId(number % 3 + 1), (1, 2, 3)) for number in range(60)}
SCHEMAS = tuple(table(100 + at, "id", schema_id=10 + at % 12) for at in range(72))
SIX_RANGES = {key(ITEM, number): Site(StoreId(number % 3 + 1), (1, 2, 3)) for number in range(6)}


def use_a_schema(chance: random.Random) -> list[Access]:
    return use(chance, *[key(one, chance.randrange(999)) for one in chance.sample(SCHEMAS[chance.randrange(12) :: 12], 2)])


SPREAD: dict[str, Callable[[], Figures]] = {
    "appended rows": partial(spread, partial(single, append, 3), {}),
    "divided commits": partial(spread, partial(single, write_six_rows, 3), SIX_RANGES),
    "20 rows": partial(spread, partial(single, use_one_of_few_rows, 3, 5), {}),
    "schemas": partial(spread, partial(single, use_a_schema, 3, 5, tables=SCHEMAS), {}),
    "tenants": partial(spread, partial(single, order, 3, 6, has_hidden_work=True), {}),
    "60 ranges": partial(spread, partial(single, use_an_item, 3, 5), SIXTY_RANGES),
    "writes": partial(spread, partial(single, write_an_order, 12), {}),
    "3 nodes": partial(spread, partial(generated, 3, range(1, 6)), {}),
    "hidden work": partial(spread, partial(generated, 4, range(6, 11), True), {}),
    "6 nodes": partial(spread, partial(generated, 6, range(11, 16)), {}),
    "15 nodes": partial(spread, partial(single, order, 15), {}),
}


# ---- The heuristics ----


def constant(module: object, name: str, value: object) -> Removal:
    return lambda patch: patch.setattr(module, name, value)


def text(function: Callable[..., object], old: str, new: str) -> Removal:
    return lambda patch: rewrite(patch, function, (old, new))


def move_leases_without_waiting(patch: pytest.MonkeyPatch) -> None:
    rewrite(patch, balance.balance_leases, ("context.lease_movers", "()"))
    rewrite(patch, balance._lease_for, ("not in context.lease_movers", "not in ()"), ("to in context.lease_movers", "False"))


Search = spreading._Search

HEURISTICS: dict[str, tuple[str, Removal]] = {
    "bytes": ("uneven sizes", constant(balance, "BYTES_WEIGHT", 0.0)),
    "least bytes": ("small uneven sizes", text(balance.balance_replicas, "settings.bytes_min", "1")),
    "requests": ("hot ranges", constant(balance, "LOAD_WEIGHT", 0.0)),
    "least requests": ("few requests", text(balance.balance_leases, "settings.load_min", "1e-9")),
    "margin of replicas": ("ranges split", text(balance.balance_replicas, "settings.replica_part, settings.replica_part", "1e-6, 0")),
    "margin of leases": ("ranges split", text(balance.balance_leases, "settings.lease_part", "1e-6")),
    "margin of requests": ("hot ranges", text(balance.balance_leases, "settings.load_part", "0")),
    "several targets": ("an excluded store", constant(balance, "TARGETS_MAX", 1)),
    "nearest targets": ("uneven zones", text(balance._targets_for, "targets[TARGETS_MAX:]", "[]")),
    "many leases": ("a store returns", text(balance.balance_leases, "if not scale.unit:", "if False:")),
    "best lease": ("hot ranges", text(balance._lease_for, " and 2 * weight * (most - weight) <= best[0] + 1e-9", "")),
    "one lease for each store": ("one idle store", move_leases_without_waiting),
    "steady cuts": ("tenants", constant(cuts, "STEADY_PIECES", ())),
    "gathering": ("divided commits", text(spreading.plan_spread, ", search.gather())", ",)")),
    "only heavy lines": ("hidden work", constant(cuts, "CUT_PART", 0.0)),
    "only heavy groups": ("60 ranges", constant(spreading, "HEAVY_PART", 0.0)),
    "margin for less busy nodes": ("6 nodes", constant(spreading, "LESSER_MARGIN", 0.0)),
    "margin for added work": ("3 nodes", constant(spreading, "ADDED_WORK_PART", 0.0)),
    "repeated deals": ("schemas", constant(spreading, "DEAL_STEPS", (1.0,))),
    "slack of quotas": ("6 nodes", constant(spreading, "QUOTA_SLACK", 0.0)),
    "followers in a deal": ("15 nodes", constant(spreading, "FOLLOWER_SLACK", float("inf"))),
    "price of leases": ("60 ranges", constant(spreading, "LEASE_PRICE", 0.0)),
    "price of replicas": ("tenants", constant(spreading, "REPLICA_PRICE", 0.0)),
    "price of large groups": ("schemas", constant(spreading, "PRICED_RANGES", float("inf"))),
    "coarsest plan": ("3 nodes", text(spreading.plan_spread, "(1 + situation.margin) * ", "")),
    "growing margin": ("hidden work", constant(balancer, "MARGIN_STEP", 0.0)),
    "no lighter group": ("3 nodes", text(Search._fill, "elif 0 < excess < 3 * slack:", "elif False:")),
    "carried rounding": ("tenants", text(Search._fill, "max(left, -room[takers[0]] / 4)", "0")),
    "repeated passes": ("tenants", constant(spreading, "PASSES_MAX", 1)),
    "single followers": ("schemas", text(Search._neighbours, ", next(self._replacing(group, own, voter, loads), None)", "")),
    "single new leaseholders": ("schemas", constant(spreading, "TARGETS_MAX", 0)),
    "errors move with ranges": ("hidden work", constant(spreading._Forecast, "correct", lambda *_: {})),
    "fitted scale": ("schemas", constant(spreading, "FIT_LEAST", 1.0)),
    "error of the oracle": ("hidden work", text(spreading._Forecast.__init__, "self._errors.pop(situation.oracle, None)", "pass")),
}
"""The load to try first, and how to take the heuristic away."""


@cache
def with_all(load: str) -> Figures:
    return (COUNTED | SPREAD)[load]()


def judge(heuristic: str) -> bool:
    """Print the figures that a heuristic changes, and say whether it earns its place."""
    first, remove = HEURISTICS[heuristic]
    loads = COUNTED if first in COUNTED else SPREAD
    for load in dict.fromkeys([first, *loads]):
        kept = with_all(load)
        with pytest.MonkeyPatch.context() as patch:
            remove(patch)
            removed = loads[load]()
        changed = [name for name in kept if kept[name] != removed[name]]
        print(f"    {load}:", ", ".join(f"{name} {kept[name]:.0f} ▸ {removed[name]:.0f}" for name in changed) or "the same", flush=True)
        gains = {name for name in changed if removed[name] >= GAIN * kept[name]}
        losses = {name for name in changed if kept[name] >= GAIN * removed[name]}
        if gains - COSTS or (gains and not losses - COSTS):
            return True
    return False


if __name__ == "__main__":
    for heuristic in sys.argv[1:] or HEURISTICS:
        print(f"{heuristic} (with ▸ without)")
        print("    it gains a tenth" if judge(heuristic) else "    it gains no tenth")
