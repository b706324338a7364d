"""Plans how to spread a load: where to split, and the site of each group.  A pure function of measurements, samples and the layout.

    each way to cut ─▶ many small pieces ─▶ deal them out in the order of their keys ─▶ drop the cuts that divide nothing
                                         ─▶ move single leases and replicas while that evens the predicted loads ─▶ the best plan

Invariants:
- A plan lowers the predicted load of a node by a margin, and raises that of no busier one.  The margin grows with the work that it adds.
- No plan adds work to nodes whose shared cores would then limit the rate.
- Each move has a price, and a cut stays only between different leaseholders.  So a plan has neither if it gains next to nothing.
- No lease leaves its home (`homes`), and no plan takes nearly all load from the oracle to one other node.
- Sites obey placements and `safety`, and bring no replicas closer together.
"""

import math
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from itertools import islice

import msgspec

from dsdb.coordinator.groups.grouping import Steps
from dsdb.coordinator.load.cost_model import Costs, Workload, costs_of, workload_of
from dsdb.coordinator.load.cuts import Cut, LoadCutter, keys_of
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
LEASE_PRICE, REPLICA_PRICE = 0.015, 0.05
"""The strain that a change must save.  Evening out two nodes that are 3 % above and below the mean saves 0.027."""
PRICED_RANGES = 4
"""A replica of a group with more ranges costs more in proportion, because they are copied one by one."""
LESSER_MARGIN = 0.2
"""The margin of a plan that relieves only other nodes than the busiest."""
ADDED_WORK_PART, DIVIDED_FACTOR, ADDED_MARGIN_MAX = 0.15, 1.4, 0.16
"""A plan must also gain a part of the work that it adds, and a multiple of the part of transactions whose commits it divides, up to the
usual error of the model.  The cuts of a bad plan would stay."""
CORES_PART = 0.9
"""A plan may fill this part of the cores that nodes share."""
CROSSING_PRICE = 0.3
"""A plan's score is higher by this part if all transactions commit on several nodes."""
CROSSING_MARGIN = 0.5
"""Times the cube of the part of transactions that commit on several nodes, this adds to the margin.  They hold their locks longer."""
HOT_PART, HOT_CROSSING_MAX = 0.15, 0.1
"""If the first part of all attempts write one row, or are retries, at most the second may come to commit on several nodes."""
HEAVY_PART = 0.02
"""A group is moved for its load if it has this part of an average node's.  Lighter ones are balanced by their numbers."""
SPLITS_MAX = 2000
"""Splits of one plan.  It considers four times as many."""
DEAL_STEPS = (1.0, 0.8, 0.7, 0.6, 0.5, 0.4)
"""The part of a store's distance from the mean load by which each deal corrects its quota."""
QUOTA_SLACK, FOLLOWER_SLACK = 0.04, 0.3
"""A deal leaves a store its leases, and its followers, while they are within this part of the mean from what it should have."""
TARGETS_MAX, PASSES_MAX = 3, 3
"""How many of the least loaded stores are tried for a new replica, and how often for each group."""
FIT_SPREAD, FIT_LEAST = 0.2, 0.25
"""The slope of loads over costs has half the weight if costs deviate by the first part of their mean.  The second is its lower bound."""
ERROR_MIN, ERROR_MAX = -0.5, 2.0
"""Bounds of the correction of a range's cost, as a part of it.  The rest of a store's error is work that no range causes."""
PARTED_MAX = 0.7
"""No plan gives another node than the oracle's a larger part of the leaseholders' work.  The oracle would only follow it."""
NO_CORES = "the nodes of a machine would lack cores for the added messages"


class SpreadInput(msgspec.Struct, frozen=True, kw_only=True):
    """What a plan starts from.  loads: processor time of the stores that take load; margin: least gain; both as parts of the mean."""

    context: PlanContext
    layout: Layout
    limits: SplitLimits
    txns: Sequence[SampledTxn]
    loads: Mapping[StoreId, float]
    oracle: StoreId
    margin: float
    cores: Mapping[tuple[StoreId, ...], float] = {}
    """From `shared_cores`."""

    def load_max(self, stores: tuple[StoreId, ...]) -> float:
        """Return the load of some stores at which each of their shared cores is about as busy as the busiest node is now."""
        return CORES_PART * max(self.loads.values()) * self.cores.get(stores, math.inf)


class Spread(msgspec.Struct, frozen=True, kw_only=True):
    """A plan: split at `keys`, then move the groups."""

    way: str
    keys: Sequence[bytes]
    sites: Mapping[bytes, Site]
    """A key of each heavy group → its site."""
    loads: Mapping[StoreId, float]
    """Predicted, as parts of the present mean."""
    score: float
    """Lower is better: mostly the load of the busiest node, and partly the strain."""
    refusal: str
    """Why the plan is not carried out; empty if it is."""


def heavy_groups(workload: Workload, layout: Layout, limits: SplitLimits, nodes: int) -> list[int]:
    """Return the groups that are placed by processor time, the heaviest first."""
    least = HEAVY_PART * sum(workload.by_group.values()) / nodes
    found = [group for group, cost in workload.by_group.items() if cost >= least]
    found = [group for group in found if not limits.of(layout.head(group).desc.span).has_own_load_limits]
    return sorted(found, key=lambda group: (-workload.by_group[group], group))


def present_sites(workload: Workload, layout: Layout) -> dict[int, Site]:
    """Return the sites of the groups in use.  One without a leaseholder is on no store."""
    return {group: site_of(layout.head(group)) or Site(StoreId(0), ()) for group in workload.by_group}


def plan_spread(situation: SpreadInput) -> Steps[Spread]:
    """Return the coarsest plan that is about as good as the best.  It is a refused one only if none gains enough."""
    layout = situation.layout
    workload = yield from workload_of(situation.txns, layout)
    homes = yield from Homes(situation.context, layout, situation.limits).find(situation.txns)
    costs = yield from workload.costs(present_sites(workload, layout), situation.oracle)
    forecast, plans = _Forecast(situation, workload, homes.of_group, costs), []
    search = _Search(situation, forecast, layout, workload)
    for rearranging in (search.improve({}), search.gather()):
        yield from rearranging
        plans.append(search.result("", []))
    if sum(situation.loads.values()) > situation.load_max(tuple(situation.loads)):  # the search for cuts would only slow the clients
        return next((plan for plan in plans if not plan.refusal), msgspec.structs.replace(plans[0], refusal=NO_CORES))
    cutter = LoadCutter(layout, (yield from find_used_indexes(situation.txns, layout)), len(situation.loads))
    yield from cutter.weigh(situation.txns)
    for way, propose in cutter.ways.items():
        if cuts := [cut for cut in (yield from propose()) if cut.is_allowed(layout, situation.limits)]:
            plans.append((yield from _plan_with(situation, forecast, way, cuts[:: 1 + len(keys_of(cuts)) // (4 * SPLITS_MAX)])))
    plans = [plan for plan in plans if not plan.refusal] or [plan for plan in plans if plan.keys] or plans[:1]
    return next(plan for plan in plans if plan.score <= (1 + situation.margin) * min([other.score for other in plans]))


def _plan_with(situation: SpreadInput, forecast: "_Forecast", way: str, cuts: list[Cut]) -> Steps[Spread]:
    """Find sites after some cuts.  Drop the cuts whose sides get the same leaseholder, and go on from there."""
    search = yield from _search_after(situation, forecast, cuts)
    yield from search.deal()
    cuts = list(filter(search.needs, cuts))
    while True:
        finer, search = search, (yield from _search_after(situation, forecast, cuts))
        yield from search.improve(finer.sites_by_key())
        if cuts == (cuts := list(filter(search.needs, cuts))):
            return search.result(way, cuts)


def _search_after(situation: SpreadInput, forecast: "_Forecast", cuts: Sequence[Cut]) -> Steps["_Search"]:
    layout = yield from layout_after(situation.layout, keys_of(cuts), situation.context.view.placements)
    forecast.correct(workload := (yield from workload_of(situation.txns, layout)), layout)
    return _Search(situation, forecast, layout, workload)


def _is_worthwhile(
    before: Mapping[StoreId, float], after: Mapping[StoreId, float], margin: float, crossing: Sequence[float] = (0, 0)
) -> bool:
    """Say whether a plan gains enough.  crossing: `Workload.crossing` before and after."""
    added = max(sum(after.values()) / sum(before.values()) - 1, 0.0)
    surcharge = min(max(ADDED_WORK_PART * added, DIVIDED_FACTOR * (crossing[1] - crossing[0])), ADDED_MARGIN_MAX)
    surcharge += CROSSING_MARGIN * max(crossing[1] ** 3 - crossing[0] ** 3, 0.0)
    rise_max = margin / 2
    # The least busy node is left out: to relieve it alone only gathers the load on the others.
    for old, new in zip(sorted(before.values(), reverse=True)[:-1], sorted(after.values(), reverse=True)):
        if old - new >= (margin + surcharge) * max(old, 1.0):
            return True
        if new - old > rise_max:
            break
        margin = max(margin, LESSER_MARGIN)
    return False


def _fills_cores(situation: SpreadInput, after: Mapping[StoreId, float]) -> bool:
    """Say whether some shared cores would get more work, and then limit the rate."""
    for stores in situation.cores:
        old, new = (sum([loads[one] for one in stores]) for loads in (situation.loads, after))
        if new > max((1 + situation.margin) * old, situation.load_max(stores)):
            return True
    return False


def _contended_per_s(txns: Sequence[SampledTxn]) -> float:
    """Return the rate of writes to the hottest row, or that of retries if it is higher."""
    rates: defaultdict[bytes, float] = defaultdict(float)
    for txn in txns:
        for key in dict.fromkeys(key for access in txn.accesses if access.is_write for key in access.keys):
            rates[key] += txn.per_s
    return max([*rates.values(), sum([txn.per_s for txn in txns if txn.is_retry])])


def _fit(points: Sequence[tuple[float, float]]) -> tuple[float, float]:
    """Return the load of a unit of cost, and the load that all stores have beyond the model.  points: their costs and loads.

    Samples do not show what a gateway's SQL costs.  If that counted as hops and commits, spreading would seem too dear.
    """
    mean = fmean([cost for cost, _ in points]) or 1.0
    # The loads of nearly idle stores are mostly background work.
    ratio = min(median([load / cost for cost, load in points if cost > mean / 4] or [0.0]), 1 / mean) or 1 / mean
    covariance, variance = fmean([(cost - mean) * load for cost, load in points]), fmean([(cost - mean) ** 2 for cost, _ in points])
    prior = (FIT_SPREAD * mean) ** 2
    scale = min(max((covariance + prior * ratio) / (variance + prior), FIT_LEAST * ratio), ratio)
    return scale, (ratio - scale) * mean


class _Forecast:
    """Turns costs of the model into loads, as parts of the mean of the measured ones.

    What a store measures beyond the model is charged to the ranges that it leads, and moves with them.  Otherwise a group that costs more
    than the model says would seem lighter on any other store, and would be passed around for ever.
    """

    def __init__(self, situation: SpreadInput, workload: Workload, homes: Mapping[int, Home], costs: Costs) -> None:
        """costs: those of the workload at its present sites."""
        self.measured = situation.loads
        sites = present_sites(workload, situation.layout)
        heavy = heavy_groups(workload, situation.layout, situation.limits, len(situation.loads))
        self.heavy = {group: homes.get(group) for group in heavy}
        """The present groups that may move, with their homes."""
        self.allowed: dict[tuple[object, Site], bool] = {}
        """Whether the pieces of such a group may go to a site, as far as a search has asked."""
        self.is_contended = _contended_per_s(situation.txns) >= HOT_PART * workload.per_s
        self.crossing = workload.crossing(sites)
        self.scale, common = _fit([(costs[store_id], load) for store_id, load in self.measured.items()])
        led: Costs = defaultdict(float)
        for at, cost in workload.by_span.items():
            led[situation.layout.ranges[at].leaseholder or StoreId(0)] += cost - workload.at_replicas[at]
        self._errors: dict[StoreId | None, float] = {
            store_id: min(max(((load - common) / self.scale - costs[store_id]) / led[store_id], ERROR_MIN), ERROR_MAX)
            for store_id, load in self.measured.items()
            if led[store_id]
        }
        if 2 * led[situation.oracle] < sum(led.values()):
            # Once the load is spread, the error there comes from the oracle and the coordinator, which stay.
            self._errors.pop(situation.oracle, None)
        self._costs = costs
        for group, cost in self.correct(workload, situation.layout).items():
            costs[sites[group].leaseholder] += cost

    def correct(self, workload: Workload, layout: Layout) -> Mapping[int, float]:
        """Add the errors of the model to a workload, and return them by group."""
        errors: defaultdict[int, float] = defaultdict(float)
        for at, cost in workload.by_span.items():
            errors[layout.group_at[at]] += (cost - workload.at_replicas[at]) * self._errors.get(layout.ranges[at].leaseholder, 0.0)
        for group, cost in errors.items():
            workload.charge(group, cost)
        return errors

    def load(self, store_id: StoreId, cost: float) -> float:
        """Return the load of a store at another cost."""
        return max(self.measured.get(store_id, 0.0) + (cost - self._costs[store_id]) * self.scale, 0.0)


class _Search:
    """Finds sites for the groups of a layout."""

    def __init__(self, situation: SpreadInput, forecast: _Forecast, layout: Layout, work: Workload) -> None:
        self._situation, self._forecast, self._layout, self._workload, self._oracle = situation, forecast, layout, work, situation.oracle
        self._present = present_sites(work, layout)
        self.sites = dict(self._present)
        self._keys = {layout.group_at[at]: layout.starts[at] for at in sorted(work.by_span, key=work.by_span.__getitem__)}
        """The start of each group's heaviest span."""
        self._origins = {
            group: (origin, layout.head(group).desc.range_id)
            for group, key in sorted(self._keys.items())
            if (origin := situation.layout.group_of(key)) in forecast.heavy and self._present[group].leaseholder in situation.loads
        }
        """The groups that may move, in the order of their keys → the present group and range that each is a piece of."""
        self._costs: Costs = defaultdict(float)

    def needs(self, cut: Cut) -> bool:
        """Say whether the sides of a cut have different leaseholders, wherever both are in use."""
        sides = [[self.sites.get(self._layout.group_at[self._layout.span_of(key) - back]) for back in (1, 0)] for key in cut.keys]
        return {left.leaseholder != right.leaseholder for left, right in sides if left and right} == {True}

    def sites_by_key(self) -> dict[bytes, Site]:
        """Return a key of each group that may move, with its site."""
        return {self._keys[group]: self.sites[group] for group in self._origins}

    def gather(self) -> Steps[None]:
        """Bring all leases to the oracle.  Single moves never get there, because commits stay divided until the last one."""
        yield from self._take({group: site for group in self._origins if (site := self._led_by(group, self._present[group], self._oracle))})

    def deal(self) -> Steps[None]:
        """Give each store a quota of the leaseholders' work, and correct the quotas a few times by the loads that they lead to.

        Single moves would not do: the first piece to leave may divide so many commits that only all moves together gain.
        """
        weights, decks = self._workload.by_group, defaultdict[tuple[StoreId, ...], list[int]](list)
        for group in self._origins:
            decks[tuple([one for one in self._situation.loads if self._led_by(group, self._present[group], one)])].append(group)
            yield
        yield from self._take({})
        deals, quotas = [], {stores: self._led({group: self.sites[group] for group in groups}) for stores, groups in decks.items()}
        for step in DEAL_STEPS:
            sites, led = dict[int, Site](), self._led(self.sites)
            for stores, groups in decks.items():
                own, mean = quotas[stores], fmean(map(self._load, stores))
                factor = step * sum([weights[group] for group in groups]) / sum([led[one] for one in stores]) / self._forecast.scale
                own.update({one: max(own[one] + (mean - self._load(one)) * factor, 0.0) for one in stores})
                sites |= self._fill(groups, own)
            yield from self._take(sites)
            deals.append(((self._leaves_oracle(), self._score()), self.sites, self._costs))
        _, self.sites, self._costs = min(deals, key=lambda deal: deal[0])

    def _fill(self, groups: Sequence[int], quotas: Mapping[StoreId, float]) -> dict[int, Site]:
        """Move the last groups of each store above its quota.  One store after another is filled, so that neighbours stay together."""
        weights, led = self._workload.by_group, self._led({group: self._present[group] for group in groups})
        whole, followed = sum(led.values()), dict.fromkeys(self._situation.loads, 0.0)
        room = {store_id: quota * whole / sum(quotas.values()) - led[store_id] for store_id, quota in sorted(quotas.items())}
        slack = QUOTA_SLACK * whole / len(quotas)
        room = {store_id: free for store_id, free in room.items() if abs(free) > slack}
        takers, given = [store_id for store_id, free in room.items() if free > 0], []
        for group in reversed(groups):
            _follow(followed, self._present[group], weights[group])
            if (excess := -room.get(holder := self._present[group].leaseholder, 0.0)) > weights[group] / 2 and takers:
                room[holder] += weights[group]
                given.append(group)
            elif 0 < excess < 3 * slack:
                del room[holder]  # a lighter group further on is not worth two more cuts
        found, chosen = dict[int, Site](), dict[tuple[object, StoreId], Site]()
        for group in reversed(given):
            if found and len(takers) > 1 and room[takers[0]] < weights[group] / 2:
                left = room[takers.pop(0)]
                room[takers[0]] += max(left, -room[takers[0]] / 4)  # rounding errors must not add up
            if (move := (self._origins[group], takers[0])) not in chosen:
                site = self._led_by(group, self._present[group], takers[0]) or self._present[group]
                for source in site.voters:
                    if source != site.leaseholder and followed.get(source, 0.0) > (1 + FOLLOWER_SLACK) * fmean(followed.values()):
                        site = next(self._replacing(group, site, source, followed), site)
                chosen[move] = site
            found[group] = chosen[move]
            room[takers[0]] -= weights[group]
            _follow(followed, self._present[group], -weights[group])
            _follow(followed, found[group], weights[group])
        return found

    def improve(self, start: Mapping[bytes, Site]) -> Steps[None]:
        """Move one lease or replica at a time while the strain falls.  Light groups go first, because a heavy one would overshoot."""
        sites = {self._layout.group_of(key): site for key, site in start.items()}
        yield from self._take({group: site for group, site in sites.items() if group in self._origins and self._may_move(group, site)})
        for _ in range(PASSES_MAX):
            before = dict(self.sites)
            for group in sorted(self._origins, key=self._workload.by_group.__getitem__):
                yield from self._improve(group)
            if self.sites == before:
                return

    def result(self, way: str, cuts: Sequence[Cut]) -> Spread:
        """Return the plan."""
        loads, keys = self._loads(), keys_of(cuts)
        score = self._score(sum([self._price(group, self.sites[group]) for group in self._origins]))
        return Spread(way=way, keys=keys, sites=self.sites_by_key(), loads=loads, score=score, refusal=self._refusal(len(keys)))

    def _refusal(self, splits: int) -> str:
        forecast, loads, crossing = self._forecast, self._loads(), self._workload.crossing(self.sites)
        divided = f"{100 * crossing:.0f} % of the transactions would commit on several nodes"
        if splits > SPLITS_MAX:
            return f"spreading would take more than {SPLITS_MAX} splits"
        if forecast.is_contended and crossing > max(forecast.crossing, HOT_CROSSING_MAX):
            return f"{divided}, and many already wait for one row or conflict"
        if self._leaves_oracle():
            return "most of the load would only move to one other node"
        if _is_worthwhile(forecast.measured, loads, self._situation.margin, (forecast.crossing, crossing)):
            return NO_CORES if _fills_cores(self._situation, loads) else ""
        left = f"the best one leaves the busiest node {100 * max(loads.values()) / max(forecast.measured.values()):.0f} % of its load"
        return "no split would lower the load of its node enough" + f": {left}, and {divided}" * bool(splits)

    def _take(self, moves: Mapping[int, Site]) -> Steps[None]:
        """Go to the present sites with some moves."""
        self.sites = {**self._present, **moves}
        self._costs = yield from self._workload.costs(self.sites, self._oracle)

    def _led(self, sites: Mapping[int, Site]) -> Costs:
        led: Costs = defaultdict(float)
        for group, site in sites.items():
            led[site.leaseholder] += self._workload.by_group[group]
        return led

    def _leaves_oracle(self) -> bool:
        return self._parted(self.sites) > max(self._parted(self._present), PARTED_MAX)

    def _parted(self, sites: Mapping[int, Site]) -> float:
        led = self._led(sites)
        return max([cost for store_id, cost in led.items() if store_id != self._oracle], default=0.0) / sum(led.values())

    def _may_move(self, group: int, site: Site) -> bool:
        origin, present, allowed = self._origins[group], self._present[group], self._forecast.allowed
        if (origin, site) not in allowed:
            is_home = (home := self._forecast.heavy[origin[0]]) is None or site.leaseholder in (*home.stores, present.leaseholder)
            allowed[origin, site] = is_home and may_move(self._situation.context, self._layout.head(group), site)
        return site == present or allowed[origin, site]

    def _load(self, store_id: StoreId, added: float = 0.0) -> float:
        return self._forecast.load(store_id, self._costs[store_id] + added)

    def _loads(self) -> dict[StoreId, float]:
        return {store_id: self._load(store_id) for store_id in self._situation.loads}

    def _score(self, prices: float = 0.0) -> float:
        loads, crossing = self._loads().values(), self._workload.crossing(self.sites)
        strain = sum([load**POWER for load in loads]) + prices
        return (2 * max(loads) + math.pow(strain / len(loads), 1 / POWER)) * (1 + CROSSING_PRICE * crossing)

    def _price(self, group: int, site: Site) -> float:
        present = self._present[group]
        copies = len(set(site.voters) - set(present.voters)) * max(len(self._layout.groups[group]) / PRICED_RANGES, 1.0)
        return LEASE_PRICE * (site.leaseholder != present.leaseholder) + REPLICA_PRICE * copies

    def _improve(self, group: int) -> Steps[None]:
        """Give a group the best of its own site and those near it."""
        flows, own = self._workload.flows_of[group], self.sites[group]
        before = yield from costs_of(flows, self.sites, self._oracle)
        best: tuple[float, Site, dict[StoreId, float]] = self._price(group, own) - 1e-9, own, {}
        for site in self._neighbours(group):
            self.sites[group] = site
            after = yield from costs_of(flows, self.sites, self._oracle)
            change = {store_id: after[store_id] - before[store_id] for store_id in sorted({*after, *before})}
            strain = sum([self._load(one, added) ** POWER - self._load(one) ** POWER for one, added in change.items() if added])
            if (score := strain + self._price(group, site)) < best[0] and not self._leaves_oracle():
                best = score, site, change
        self.sites[group] = best[1]
        for store_id, added in best[2].items():
            self._costs[store_id] += added

    def _neighbours(self, group: int) -> list[Site]:
        """Return sites with fewer moves than a group's own, with another leaseholder, and with another follower."""
        own, present, loads = self.sites[group], self._present[group], self._loads()
        others = (self._led_by(group, own, one) for one in sorted(loads, key=loads.__getitem__) if one not in own.voters)
        sites = [present, self._led_by(group, present, own.leaseholder), *islice(filter(None, others), TARGETS_MAX)]
        for voter in own.voters:
            if voter != own.leaseholder:
                sites += [self._led_by(group, own, voter), next(self._replacing(group, own, voter, loads), None)]
        return [site for site in dict.fromkeys(sites) if site is not None and site != own]

    def _led_by(self, group: int, site: Site, target: StoreId) -> Site | None:
        """Return a site with another leaseholder, if one is allowed.  Unless that has a replica, it takes the present one's if it may."""
        sources = [target] if target in site.voters else sorted(site.voters, key=lambda one: one != site.leaseholder)
        sites = (Site(target, _exchanged(site, source, target)) for source in sources)
        return next((site for site in sites if self._may_move(group, site)), None)

    def _replacing(self, group: int, site: Site, source: StoreId, loads: Mapping[StoreId, float]) -> Iterator[Site]:
        """Yield the allowed sites in which a less busy store replaces a follower, the least busy first."""
        for target in sorted(loads, key=loads.__getitem__):
            is_better = target not in site.voters and loads[target] < loads.get(source, 0.0)
            if is_better and self._may_move(group, changed := Site(site.leaseholder, _exchanged(site, source, target))):
                yield changed


def _exchanged(site: Site, source: StoreId, target: StoreId) -> tuple[StoreId, ...]:
    return tuple(sorted({*site.voters} - {source} | {target}))


def _follow(followed: dict[StoreId, float], site: Site, weight: float) -> None:
    for store_id in sorted((followed.keys() & site.voters) - {site.leaseholder}):
        followed[store_id] += weight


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
