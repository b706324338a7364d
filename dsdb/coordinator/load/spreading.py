"""Plans how to spread a load: where to split, and the site of each group.  A pure function of measurements, samples and the layout.

    no cuts, and each way to cut ─▶ layout ─▶ move groups while that evens the predicted loads ─▶ drop cuts that divide nothing ─▶ the best

Invariants:
- A plan lowers the predicted load of a node by a margin, and raises that of no busier one.  The margin grows with the work that it adds.
- Each split and each move has a price, so a plan has none that gains next to nothing.
- No lease leaves its home (`homes`), and no plan takes nearly all load from the oracle to one other node.
- Sites obey placements and `safety`, and bring no replicas closer together.
"""

import heapq
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence

import msgspec

from dsdb.coordinator.groups.grouping import Steps
from dsdb.coordinator.load.cost_model import TIMESTAMP, Costs, Workload, costs_of, workload_of
from dsdb.coordinator.load.cuts import Cut, Demand, LoadCutter, keys_of
from dsdb.coordinator.load.families import find_used_indexes
from dsdb.coordinator.load.homes import Home, Homes
from dsdb.coordinator.load.layout import Layout, layout_after
from dsdb.coordinator.load.usage import SampledTxn
from dsdb.coordinator.plan_context import PlanContext, overlap_of
from dsdb.coordinator.view import RangeView, Site, site_of
from dsdb.kv.ids import StoreId
from dsdb.large_imports import deferrable_imports
from dsdb.store.load.range_settings import SplitLimits
from dsdb.store.reports.range_load import PROCESSES_LEAST

with deferrable_imports():
    from statistics import fmean, median

POWER = 6
"""The *strain* of the cluster is the sum of (load ÷ mean load) to this power.  So the busiest nodes count most, but not alone."""
LEASE_PRICE, REPLICA_PRICE, CUT_PRICE = 0.015, 0.05, 0.02
"""The strain that a change must save.  Evening out two nodes that are 3 % above and below the mean saves 0.027."""
PRICED_RANGES = 4
"""A replica of a group with more ranges costs more in proportion, because they are copied one by one."""
LATER_WAY = 1.15
"""A way to cut replaces an earlier one only if its strain is lower by this factor, which is 2 % of the load."""
LESSER_MARGIN = 0.2
"""The margin of a plan that relieves only other nodes than the busiest."""
EXCESS_PART = 0.25
"""A plan must take this part of a node's excess over the mean.  A smaller gain is within the error of the model."""
ADDED_WORK_PART = 0.15
"""A plan that adds to the cluster's work must gain this part of the addition on top of the margin."""
CROSSING_MAX = 0.6
"""No plan makes a larger part of the transactions commit on several nodes.  They hold their locks longer, which the model ignores."""
HOT_PART, HOT_CROSSING_MAX = 0.15, 0.1
"""The same limit if HOT_PART of all attempts write one row, or are retries.  Then longer commits cause more waits and conflicts."""
HEAVY_PART = 0.02
"""A group is moved for its load if it has this part of an average node's.  Lighter ones are balanced by their numbers."""
SLICE_LEAST = 0.03
"""The least slice of a group, as a part of a node's mean load."""
GROUPS_MAX = 6
"""No slices are cut once there are so many heavy groups for each node."""
SPLITS_MAX = 2000
"""Splits of one plan."""
TARGETS_MAX = 3
"""How many of the least loaded stores are tried for a new replica."""
PASSES_MAX = 6
ERROR_MIN, ERROR_MAX = -0.5, 2.0
"""Bounds of the correction of a range's cost, as a part of it.  The rest of a store's error is work that no range causes."""
LOPSIDED = 1.4
"""If a node has this part of the mean, the pieces are dealt out anew before their sites are improved."""
PARTED_MAX = 0.7
"""No plan gives another node than the oracle's a larger part of the leaseholders' work.  The oracle would only follow it."""
EVEN = 1.06
"""Later ways to cut are not tried once a plan leaves the busiest node with at most this part of the mean."""


class SpreadInput(msgspec.Struct, frozen=True, kw_only=True):
    """What a plan starts from.  loads: processor time of the stores that take load; margin: least gain; both as parts of the mean."""

    context: PlanContext
    layout: Layout
    limits: SplitLimits
    txns: Sequence[SampledTxn]
    loads: Mapping[StoreId, float]
    oracle: StoreId
    margin: float
    ways: Collection[str] | None = None
    """The only ways to cut that are tried."""


class Spread(msgspec.Struct, frozen=True, kw_only=True):
    """A plan: split at `keys`, then move the groups."""

    way: str
    keys: Sequence[bytes]
    sites: Mapping[bytes, Site]
    """A key of each heavy group → its site."""
    loads: Mapping[StoreId, float]
    """Predicted, as parts of the present mean."""
    strain: float


def heavy_groups(workload: Workload, layout: Layout, limits: SplitLimits, nodes: int) -> list[int]:
    """Return the groups that are placed by processor time, the heaviest first."""
    least = HEAVY_PART * sum(workload.by_group.values()) / nodes
    found = [group for group, cost in workload.by_group.items() if cost >= least]
    found = [group for group in found if not limits.of(layout.head(group).desc.span).has_own_load_limits]
    return sorted(found, key=lambda group: (-workload.by_group[group], group))


def present_sites(workload: Workload, layout: Layout) -> dict[int, Site]:
    """Return the sites of the groups in use.  One without a leaseholder is on no store."""
    return {group: site_of(layout.head(group)) or Site(StoreId(0), ()) for group in workload.by_group}


def plan_spread(situation: SpreadInput) -> Steps[Spread | None]:
    """Return the best plan; None if none gains enough."""
    layout = situation.layout
    workload = yield from workload_of(situation.txns, layout)
    homes = yield from Homes(situation.context, layout, situation.limits).find(situation.txns)
    forecast = _Forecast(situation, workload, homes.of_group)
    search = _Search(situation, forecast, layout, workload)
    demand = _demand(search, forecast, workload)
    yield from search.run()
    best = _better(None, search.result("", []), situation)
    search.gather()
    best = _better(best, search.result("", []), situation)
    cutter = LoadCutter(layout, (yield from find_used_indexes(situation.txns, layout)), demand)
    yield from cutter.weigh(situation.txns)
    for way, propose in cutter.ways.items():
        if situation.ways is not None and way not in situation.ways:
            continue
        cuts = [cut for cut in (yield from propose()) if cut.is_allowed(layout, situation.limits)]
        best = _better(best, (yield from _plan_with(situation, forecast, way, cuts)), situation)
        if best is not None and best.keys and max(best.loads.values()) <= EVEN * fmean(best.loads.values()):
            break
    return best


def _better(best: Spread | None, plan: Spread | None, situation: SpreadInput) -> Spread | None:
    if plan is None or not _is_worthwhile(situation.loads, plan.loads, situation.margin):
        return best
    return plan if best is None or plan.strain * LATER_WAY < best.strain else best


def _plan_with(situation: SpreadInput, forecast: "_Forecast", way: str, cuts: list[Cut]) -> Steps[Spread | None]:
    """Find sites after some cuts.  Drop the cuts whose sides get the same leaseholder, and go on from there."""
    search: _Search | None = None
    while cuts and len(keys := keys_of(cuts)) <= SPLITS_MAX:
        layout = yield from layout_after(situation.layout, keys, situation.context.view.placements)
        workload = forecast.correct((yield from workload_of(situation.txns, layout)), layout)
        finer, search = search, _Search(situation, forecast, layout, workload, search)
        if finer is None and max(situation.loads.values()) > LOPSIDED:
            yield from search.deal()
        yield from search.run()
        needed = [cut for cut in cuts if any(map(search.divides, cut.keys))]
        if len(needed) == len(cuts):
            return search.result(way, cuts)
        cuts = needed
    return None


def _is_worthwhile(before: Mapping[StoreId, float], after: Mapping[StoreId, float], margin: float) -> bool:
    added = max(sum(after.values()) / sum(before.values()) - 1, 0.0)
    rise_max = margin / 2
    # The least busy node is left out: to relieve it alone only gathers the load on the others.
    for old, new in zip(sorted(before.values(), reverse=True)[:-1], sorted(after.values(), reverse=True)):
        if old - new >= max((margin + ADDED_WORK_PART * added) * max(old, 1.0), EXCESS_PART * (old - 1)):
            return True
        if new - old > rise_max:
            break
        margin = max(margin, LESSER_MARGIN)
    return False


def _demand(search: "_Search", forecast: "_Forecast", workload: Workload) -> Demand:
    """Divide the excess of each node above the mean among the nodes below it, as slices of its heaviest group."""
    loads, nodes = forecast.measured, len(forecast.measured)
    room = {store_id: 1.0 - load for store_id, load in loads.items()}
    slices: dict[int, list[float]] = {}
    for store_id in sorted(loads, key=room.__getitem__):
        group = next((group for group in search.heavy if search.sites[group].leaseholder == store_id), None)
        if group is None or len(search.heavy) >= GROUPS_MAX * nodes:
            continue
        whole = search.relief(group) * forecast.scale
        excess = min(loads[store_id] - 1.0, 0.7 * whole)
        while excess >= SLICE_LEAST:
            taker = max(room, key=room.__getitem__)
            size = max(min(excess, room[taker]), SLICE_LEAST)
            slices.setdefault(group, []).append(size / whole)
            room[taker] -= size
            excess -= size
    # Timestamps cost the oracle's node this much more than any other.
    oracle = sum([sum(flow.timestamps.values()) for flow in workload.flows]) * TIMESTAMP * (nodes - 1) * (nodes - 2) / nodes**2
    piece = (sum(workload.by_group.values()) + oracle) / nodes
    return Demand(nodes=nodes, first_piece=max(1.0 - oracle / piece, 0.0), slices=slices)


def _contended_per_s(txns: Sequence[SampledTxn]) -> float:
    """Return the rate of writes to the hottest row, or that of retries if it is higher."""
    rates: defaultdict[bytes, float] = defaultdict(float)
    for txn in txns:
        for key in dict.fromkeys(key for access in txn.accesses if access.is_write for key in access.keys):
            rates[key] += txn.per_s
    return max([*rates.values(), sum([txn.per_s for txn in txns if txn.is_retry])])


class _Forecast:
    """Turns costs of the model into loads, as parts of the mean of the measured ones.

    What a store measures beyond the model is charged to the ranges that it leads, and moves with them.  Otherwise a group that costs more
    than the model says would seem lighter on any other store, and would be passed around for ever.
    """

    def __init__(self, situation: SpreadInput, workload: Workload, homes: Mapping[int, Home]) -> None:
        self.measured = situation.loads
        self.homes = homes
        """Of the present groups.  Their pieces inherit them."""
        sites = present_sites(workload, situation.layout)
        is_hot = _contended_per_s(situation.txns) >= HOT_PART * workload.per_s
        self.crossing_max = max(workload.crossing(sites), HOT_CROSSING_MAX if is_hot else CROSSING_MAX)
        costs = workload.costs(sites, situation.oracle)
        # The loads of nearly idle stores are mostly background work.
        mean_cost = sum(costs.values()) / len(self.measured)
        ratios = [load / costs[store_id] for store_id, load in self.measured.items() if costs[store_id] > mean_cost / 4]
        self.scale = min(median(ratios or [1 / mean_cost]), 1 / mean_cost) or 1 / mean_cost
        led: Costs = defaultdict(float)
        for at, cost in workload.by_span.items():
            led[situation.layout.ranges[at].leaseholder or StoreId(0)] += cost - workload.at_replicas[at]
        self._errors: dict[StoreId | None, float] = {
            store_id: min(max((load / self.scale - costs[store_id]) / led[store_id], ERROR_MIN), ERROR_MAX)
            for store_id, load in self.measured.items()
            if led[store_id]
        }
        if 2 * led[situation.oracle] < sum(led.values()):
            # Once the load is spread, the error there comes from the oracle and the coordinator, which stay.
            self._errors.pop(situation.oracle, None)
        self._costs = self.correct(workload, situation.layout).costs(sites, situation.oracle)

    def correct(self, workload: Workload, layout: Layout) -> Workload:
        """Add the errors of the model to a workload, and return it."""
        errors: defaultdict[int, float] = defaultdict(float)
        for at, cost in workload.by_span.items():
            errors[layout.group_at[at]] += (cost - workload.at_replicas[at]) * self._errors.get(layout.ranges[at].leaseholder, 0.0)
        for group, cost in errors.items():
            workload.charge(group, cost)
        return workload

    def load(self, store_id: StoreId, cost: float) -> float:
        """Return the load of a store at another cost."""
        return max(self.measured.get(store_id, 0.0) + (cost - self._costs[store_id]) * self.scale, 0.0)


class _Search:
    """Finds sites for the groups of a layout, by moving one lease or replica at a time while the strain falls."""

    def __init__(self, situation: SpreadInput, forecast: _Forecast, layout: Layout, work: Workload, finer: "_Search | None" = None) -> None:
        """finer: a search with more cuts, from whose result this one starts."""
        self._context, self._forecast, self._layout, self._workload = situation.context, forecast, layout, work
        self._oracle = situation.oracle
        self._present = present_sites(work, layout)
        self.sites = dict(self._present)
        heavy = heavy_groups(work, layout, situation.limits, len(situation.loads))
        self.heavy = [group for group in heavy if self.sites[group].leaseholder in situation.loads]
        self._keys = {layout.group_at[at]: layout.starts[at] for at in sorted(work.by_span, key=work.by_span.__getitem__)}
        """The start of each group's heaviest span."""
        origins = {group: situation.layout.group_of(key) for group, key in self._keys.items()}
        self._homes = {group: forecast.homes[origin] for group, origin in origins.items() if origin in forecast.homes}
        for group in self.heavy:
            site = None if finer is None else finer.site_at(self._keys[group])
            if site is not None and self._may_move(group, site):
                self.sites[group] = site
        self._costs: Costs = defaultdict(float)

    def site_at(self, key: bytes) -> Site | None:
        """Return the site of a key's group; None if it is not in use."""
        return self.sites.get(self._layout.group_of(key))

    def divides(self, key: bytes) -> bool:
        """Say whether the spans on the two sides of a bound have different leaseholders."""
        left, right = self.site_at(self._layout.starts[self._layout.span_of(key) - 1]), self.site_at(key)
        return left is not None and right is not None and left.leaseholder != right.leaseholder

    def relief(self, group: int) -> float:
        """Return the cost that a group's leaseholder would lose with it.  Its own clients would then need hops."""
        flows, own = self._workload.flows_of[group], self.sites[group]
        before, after = (
            costs_of(flows, self.sites | {group: site}, self._oracle, with_followers=False) for site in (own, Site(StoreId(0), own.voters))
        )
        return max(before[own.leaseholder] - after[own.leaseholder], self._workload.by_group[group] / 2)

    def deal(self) -> Steps[None]:
        """Spread leases as if followers cost nothing, then followers.  Otherwise the present followers of all pieces would get no lease."""
        yield from self.run(with_followers=False)
        loads, sites = [self._load(store_id) for store_id in self._forecast.measured], dict(self.sites)
        if max(loads) > LOPSIDED * fmean(loads):
            # The first piece to leave may divide so many commits that only all moves together gain.
            yield from self._deal_by_weight()
            yield from self.run(with_followers=False)
            if max(map(self._load, self._forecast.measured)) >= max(loads):
                self.sites = sites
        yield from self.run(keeps_leases=True)

    def _deal_by_weight(self) -> Steps[None]:
        led = dict.fromkeys(self._forecast.measured, 0.0)
        for group in self.heavy:
            sites = (_led_by(self._present[group], store_id) for store_id in sorted(led, key=lambda one: (led[one], one == self._oracle)))
            site = self.sites[group] = next((site for site in sites if self._may_move(group, site)), self._present[group])
            led[site.leaseholder] += self._workload.by_group[group]
            yield

    def gather(self) -> None:
        """Bring all leases to the oracle.  Single moves never get there, because commits stay divided until the last one."""
        for group in self.heavy:
            site = _led_by(self._present[group], self._oracle)
            self.sites[group] = site if self._may_move(group, site) else self._present[group]
        self._costs = self._workload.costs(self.sites, self._oracle)

    def run(self, *, with_followers: bool = True, keeps_leases: bool = False) -> Steps[None]:
        """Improve the sites."""
        self._costs = self._workload.costs(self.sites, self._oracle, with_followers=with_followers)
        # If the imbalance is small, light groups go first.  A heavy one would overshoot, and no single move would correct that.
        groups = self.heavy if max(self._forecast.measured.values()) > LOPSIDED else self.heavy[::-1]
        for _ in range(PASSES_MAX):
            before = dict(self.sites)
            for group in groups:
                others = [site for site in self._neighbours(group) if not keeps_leases or site.leaseholder == before[group].leaseholder]
                yield from self._improve(group, others, with_followers)
            if self.sites == before:
                return

    def result(self, way: str, cuts: Sequence[Cut]) -> Spread | None:
        """Return the plan; None if it divides too many commits, or parts the tables from the oracle."""
        if self._workload.crossing(self.sites) > self._forecast.crossing_max:
            return None
        if self._parted(self.sites) > max(self._parted(self._present), PARTED_MAX):
            return None
        loads = {store_id: self._load(store_id) for store_id in self._forecast.measured}
        prices = CUT_PRICE * len(cuts) + sum([self._price(group, self.sites[group]) for group in self.heavy])
        sites = {self._keys[group]: self.sites[group] for group in self.heavy}
        return Spread(way=way, keys=keys_of(cuts), sites=sites, loads=loads, strain=sum([load**POWER for load in loads.values()]) + prices)

    def _parted(self, sites: Mapping[int, Site]) -> float:
        led: Costs = defaultdict(float)
        for group, cost in self._workload.by_group.items():
            led[sites[group].leaseholder] += cost
        return max([cost for store_id, cost in led.items() if store_id != self._oracle], default=0.0) / sum(led.values())

    def _may_move(self, group: int, site: Site) -> bool:
        home = self._homes.get(group)
        if home is not None and site.leaseholder not in (*home.stores, self._present[group].leaseholder):
            return False
        return may_move(self._context, self._layout.head(group), site)

    def _load(self, store_id: StoreId, added: float = 0.0) -> float:
        return self._forecast.load(store_id, self._costs[store_id] + added)

    def _price(self, group: int, site: Site) -> float:
        present = self._present[group]
        copies = len(set(site.voters) - set(present.voters)) * max(len(self._layout.groups[group]) / PRICED_RANGES, 1.0)
        return LEASE_PRICE * (site.leaseholder != present.leaseholder) + REPLICA_PRICE * copies

    def _improve(self, group: int, others: Sequence[Site], with_followers: bool) -> Steps[None]:
        """Give a group the best of its own site and some others."""
        flows, own = self._workload.flows_of[group], self.sites[group]
        before = costs_of(flows, self.sites, self._oracle, with_followers=with_followers)
        best: tuple[float, Site, dict[StoreId, float]] = self._price(group, own) - 1e-9, own, {}
        for site in others:
            self.sites[group] = site
            after = costs_of(flows, self.sites, self._oracle, with_followers=with_followers)
            change = {store_id: after[store_id] - before[store_id] for store_id in sorted({*own.voters, *site.voters, *after, *before})}
            strain = sum(
                [self._load(store_id, added) ** POWER - self._load(store_id) ** POWER for store_id, added in change.items() if added]
            )
            if (score := strain + self._price(group, site)) < best[0] and self._may_move(group, site):
                best = score, site, change
            yield
        self.sites[group] = best[1]
        for store_id, added in best[2].items():
            self._costs[store_id] += added

    def _neighbours(self, group: int) -> Iterator[Site]:
        """Yield the sites that differ from a group's in one store."""
        leaseholder, voters = self.sites[group]
        yield from [Site(store_id, voters) for store_id in voters if store_id != leaseholder]
        placement = self._context.view.placements.of(self._layout.head(group).desc)
        others = [store for store in self._context.takers if store.store_id not in voters and placement.allows(store.locality)]
        if len(voters) == 1:
            others = [store for store in others if store.host == self._context.view.stores[leaseholder].host]
        if group in self._homes:
            others = [store for store in others if store.store_id in self._homes[group].stores or self._homes[group].is_node]
        for target in heapq.nsmallest(TARGETS_MAX, [store.store_id for store in others if store.is_reliable], key=self._load):
            for source in voters:
                changed = tuple(sorted({*voters, target} - {source}))
                yield Site(target, changed)
                if source != leaseholder:
                    yield Site(leaseholder, changed)


def _led_by(site: Site, store_id: StoreId) -> Site:
    """Return a site with another leaseholder, which replaces the present one unless it has a replica."""
    return Site(store_id, site.voters if store_id in site.voters else tuple(sorted({*site.voters, store_id} - {site.leaseholder})))


def may_move(context: PlanContext, range_view: RangeView, site: Site) -> bool:
    """Say whether a range may go to a site."""
    stores, present = context.view.stores, site_of(range_view)
    if present is None or not stores.keys() >= {*present.voters, *site.voters} or not context.may_lead(range_view, site.leaseholder):
        return False
    if site.voters == present.voters:
        return True
    before, after = ([stores[store_id] for store_id in one.voters] for one in (present, site))
    if len(before) == 1 and sum(store.is_process and store.host == before[0].host for store in stores.values()) < PROCESSES_LEAST:
        return False
    if len(before) == 1 and after[0].host != before[0].host:
        return False
    if len({store.host for store in after}) < len(before) or overlap_of(after) > overlap_of(before):
        return False
    add = [store for store in after if store not in before]
    if any(map(context.view.is_nearly_full, add)):
        return False
    return context.is_safe(range_view, add=add, remove=[store.store_id for store in before if store not in after])
