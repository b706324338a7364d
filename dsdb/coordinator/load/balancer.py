"""Keeps the view's groups up to date, and decides when to spread the load by processor time.

    a node is busy ─▶ measure ─▶ plan (`spreading`) ─▶ split ─▶ targets (`alignment` moves the groups) ─▶ measure again
                                   └─ no plan gains enough ─▶ settled, until the shares of the nodes change

Invariants:
- One plan is carried out at a time, and the next one rests on measurements from after its last move.
- Each plan in a row needs a longer measurement and a larger gain.  So a steady load soon causes no moves.
- Balancing by numbers leaves the groups of a plan alone while they are in use, so the two never undo each other's moves.
- Nothing is stored.  If the coordinator changes within a plan, the next one completes the cuts, and groups follow their heads.
"""

import logging
import math
from collections import Counter, defaultdict
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from typing import TypeVar

from dsdb.coordinator.events import EventSink
from dsdb.coordinator.groups.grouping import Steps
from dsdb.coordinator.groups.key_shapes import KeyShapes
from dsdb.coordinator.load.cost_model import Workload, workload_of
from dsdb.coordinator.load.families import UsedIndexes, bounds_of_groups, cuts_by_size, find_used_indexes
from dsdb.coordinator.load.layout import Layout, current_layout
from dsdb.coordinator.load.spreading import SPLITS_MAX, Spread, SpreadInput, heavy_groups, plan_spread, present_sites
from dsdb.coordinator.load.usage import KEYS_MAX, NodeLoad, SampledTxn, is_one_session
from dsdb.coordinator.plan_context import PlanContext, Settings
from dsdb.coordinator.store_reports import ReportCollector
from dsdb.coordinator.view import RangeView
from dsdb.env import Clock
from dsdb.kv.ids import SYSTEM_RANGE, RangeId, StoreId
from dsdb.scheduler import turn
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.errors import SqlError
from dsdb.sql.ports.cluster import NO_NOTE, RangeNote
from dsdb.sql.ports.transactions import PortError
from dsdb.sql.text.plurals import counted
from dsdb.store.load.range_settings import SplitLimits

log = logging.getLogger("dsdb.coordinator")

T = TypeVar("T")

BUSY = 0.4
"""Load is spread once a node is busy for this part of the time.  Below it, one range beside the oracle answers fastest."""
IN_USE = 0.1
"""Groups that were spread are kept in balance while a node is busy for this part of the time."""
PAUSE_S = 15.0
"""A load that comes in bursts may pause for this long.  Its mean must reach half of the two limits above."""
MEASURE_S = 6.0
"""Least measurement before the first plan.  Each further plan in a row adds half of it."""
SETTLE_S = 30.0
"""The load has settled if a measurement of this length leads to no plan."""
TXNS_LEAST, MEASURE_MAX_S = 400, 50.0
"""Both are extended until they cover so many transactions for each node, except before the first plan.  Chance then changes a share by
about 2 %.  Plans that chase larger errors would use up the margin.  The limit lies safely below `usage.AGE_MAX_S`."""
MARGIN, MARGIN_STEP, NOISE_S = 0.015, 0.01, 0.3
"""The least gain of a plan is MARGIN, plus MARGIN_STEP for each plan before it, plus NOISE_S ÷ the length of the measurement."""
SHIFT = 0.12
"""A settled load is planned anew if a node's share has changed by this part of the mean.  That is also the least gain without a change."""
SETTLED_S = 600.0
"""Time between two plans for a settled load."""
SAMPLES_WANTED, SAMPLES_LEAST = 150, 20
"""Samples for each node that a plan needs after MEASURE_S, and after twice as long."""
SAMPLES_PER_S, SETTLED_SAMPLES_PER_S = 50.0, 8.0
"""Transactions that each gateway samples."""
REVIEW_S, REVIEW_KEYS = 15.0, 2000
"""Time between two checks that the groups in use have all their bounds, and the sampled keys that one looks at: 20 ms of work."""
SETTLED_REVIEW_S = 45.0
"""The same time while load, bounds and catalogue stay as they are."""
PINNED_S = 600.0
"""A group stays where a plan put it for this long after its load has ended."""
STALLED_S = 15.0
"""Targets are given up if no range has moved towards them for this long."""
REST_PER_ITEM_S = 0.0005
"""Least time between two groupings, for each range and table.  It keeps them below about 2 % of the time."""
TURN_S = 0.001
"""Computations let the event loop run after this long."""

HOT_PART = 0.7
"""A row or tenant with this part of a group's accesses is named as the reason."""


class LoadBalancer:
    """Lives as long as its collector of reports: while this node is the coordinator."""

    def __init__(
        self,
        collector: ReportCollector,
        clock: Clock,
        catalog: Callable[[], Catalog | None],
        split: Callable[[Sequence[bytes]], Awaitable[None]],
        events: EventSink,
    ) -> None:
        """split: splits ranges at keys, and waits for the next reports; raises PortError, SqlError."""
        self._collector, self._view = collector, collector.view
        self._clock = clock
        self._catalog = catalog
        self._split = split
        self._events = events
        self.limits = SplitLimits({})
        """Set by the coordinator in each round."""
        self.is_busy = False
        """Some node has enough load for a plan."""
        self._is_working = False
        """A review or a plan is running."""
        self._layout: Layout | None = None
        self._grouped = -1, -math.inf
        """The view's `bounds_version` in `_layout`, and when it may be replaced."""
        self._used: set[RangeId] = set()
        """Ranges of heavy groups at the last review."""
        self._cpu_percents: dict[RangeId, float] = {}
        self._obstacles: dict[RangeId, str] = {}
        """Both from the last review, for `range_notes`."""
        self._reviewed_at = self._moved_at = clock.now()
        self._busy_at = self._retry_at = -math.inf
        """When a node was last busy, and when to try again after no plan was found."""
        self._ways: set[str] = set()
        """The ways in which plans have cut.  Small corrections try no others."""
        self._reviews = 0
        """Reviews since bounds or the catalogue last changed."""
        self._plans = 0
        """Plans since the load last settled."""
        self._measure_s = MEASURE_S
        """Length of the measurement that the next plan needs."""
        self._settled: tuple[float, dict[StoreId, float]] | None = None
        """When the load settled, and the shares of the stores then."""
        self._stores: list[tuple[StoreId, bool, bool]] = []
        """The stores that take load, and how far each has proved itself."""

    # ---- In each round of the coordinator ----

    async def regroup(self, *, is_forced: bool = False) -> Layout | None:
        """Update the groups if bounds or the catalogue have changed.  is_forced: in any case, so that the layout has the present sites."""
        view, catalog, layout = self._view, self._catalog(), self._layout
        if catalog is None:
            return None
        shapes = layout.shapes if layout is not None and layout.shapes.catalog.version == catalog.version else KeyShapes(catalog)
        is_current = layout is not None and layout.shapes is shapes and self._grouped[0] == view.bounds_version
        if not is_current:
            self._reviews = 0
        if is_forced or not (is_current or self._clock.now() < self._grouped[1]):
            version = view.bounds_version
            layout = self._layout = await self.compute(current_layout(view, shapes))
            self._grouped = version, self._clock.now() + REST_PER_ITEM_S * (len(layout.spans) + len(shapes.tables))
            view.set_groups([tuple(_ranges_of(layout, group)) for group, members in enumerate(layout.groups) if len(members) > 1])
        return layout if layout is not None and layout.spans else None

    def next_work(self, moving: Collection[RangeId]) -> Callable[[], Awaitable[None]] | None:
        """Take note of the last reports.  Return work to run in the background, if some is due.  moving: ranges with moves under way."""
        view, now = self._view, self._clock.now()
        stores = [
            (store_id, store.is_reliable, store.is_newcomer) for store_id, store in sorted(view.stores.items()) if store.takes_replicas
        ]
        if stores != self._stores:
            if len(stores) > len(self._stores) and not self.is_busy:
                view.set_pinned({})  # no plan would give the new store anything
            self._stores = stores
            self._unsettle()
        self._collector.samples_per_s = 0.0 if len(stores) < 2 else SETTLED_SAMPLES_PER_S if self._settled else SAMPLES_PER_S
        if self._is_working or len(view.stores) < 2:
            return None
        if not self._used.isdisjoint(moving):
            self._moved_at = now
        elif now - self._moved_at > STALLED_S:
            view.targets.clear()
        recent = self.loads(2.0).values()
        if view.targets or (any(load.busy >= self._busy_least for load in recent) and not is_one_session(recent)):
            self._busy_at = now
        was_busy, self.is_busy = self.is_busy, len(stores) > 1 and now - self._busy_at < PAUSE_S
        if view.targets or self._moved_at == now or (self.is_busy and not was_busy):
            self._restart_measurement()
        elif self.is_busy and now >= self._retry_at and self._is_plan_due():
            return self._begin(self._plan)
        elif now - self._reviewed_at >= (SETTLED_REVIEW_S if self._settled and self._reviews > 1 else REVIEW_S):
            return self._begin(self._review)
        return None

    @property
    def is_measuring(self) -> bool:
        """Whether a plan waits for reports."""
        return self.is_busy and self._settled is None

    @property
    def _busy_least(self) -> float:
        return IN_USE if self._view.pinned else BUSY

    def loads(self, seconds: float = SETTLE_S) -> dict[StoreId, NodeLoad]:
        """Return the loads of the stores that take load; none while a node of an earlier version reports no processor time."""
        usage = self._collector.usage
        if any(store_id not in usage for store_id, _, _ in self._stores):
            return {}
        return {store_id: usage[store_id].load(seconds) for store_id, _, _ in self._stores}

    def _transactions(self, seconds: float, keys_each: int) -> list[SampledTxn]:
        """Return samples of all gateways that answer, at their rates in the last `seconds`."""
        return [txn for _, history in sorted(self._collector.usage.items()) for txn in history.transactions(seconds, keys_each)]

    def _restart_measurement(self) -> None:
        for history in self._collector.usage.values():
            history.restart()

    def _unsettle(self) -> None:
        self._settled, self._plans, self._measure_s = None, 0, MEASURE_S

    def _is_plan_due(self) -> bool:
        loads = self.loads(max(self._measure_s, SETTLE_S))
        seconds = min([load.seconds for load in loads.values()], default=0.0)
        samples = sum(history.sample_count for history in self._collector.usage.values())
        if seconds < self._measure_s or samples < len(loads) * (SAMPLES_WANTED if seconds < 2 * MEASURE_S else SAMPLES_LEAST):
            return False
        recent = self.loads(self._measure_s).values()
        if max(load.busy for load in recent) < self._busy_least / 2 or is_one_session(recent):
            return False
        if self._settled is None:
            return True
        settled_at, shares = self._settled
        if any(abs(share - shares.get(store_id, 0.0)) > SHIFT for store_id, share in _shares(loads).items()):
            # The measurement so far mixes two loads.
            self._unsettle()
            self._restart_measurement()
            return False
        return self._clock.now() - settled_at >= SETTLED_S

    # ---- For administrators ----

    def range_notes(self) -> dict[int, RangeNote]:
        """Return notes on the ranges that are in a group or in use."""
        view, loads = self._view, self.loads()
        shares, is_alone = _shares(loads) if loads else {}, is_one_session(loads.values())

        def why_not_split(found: RangeView) -> str:
            range_id, holder = found.desc.range_id, found.leaseholder or StoreId(0)
            reasons = (
                (self.limits.of(found.desc.span).has_own_load_limits, "load_requests or load_bytes is set, and alone decides"),
                (view.targets or view.is_being_cut, "ranges are being split or moved"),
                (holder not in loads or loads[holder].seconds < MEASURE_S, "its load is being measured"),
                (holder in loads and loads[holder].busy < BUSY, "its node is not busy"),
                (is_alone, "one session causes the load"),
                (range_id not in self._used, "it has little of the load"),
                (shares.get(holder, 0.0) < 1 + SHIFT, "its node is hardly busier than the others"),
                (range_id in self._obstacles, self._obstacles.get(range_id, "")),
                (len(found.desc.voters) == 1 and not view.pinned, "it has one replica, so its lease cannot move"),
            )
            return next((text for holds, text in reasons if holds), "no split would lower the load of its node enough")

        notes: dict[int, RangeNote] = {range_id: RangeNote(group[0]) for range_id, group in view.groups.items()}
        for range_id, percent in self._cpu_percents.items():
            if range_id in view.ranges:
                notes[range_id] = RangeNote(notes.get(range_id, NO_NOTE).group_id, percent, why_not_split(view.ranges[range_id]))
        return notes

    # ---- In the background ----

    def _begin(self, work: Callable[[], Awaitable[None]]) -> Callable[[], Awaitable[None]]:
        async def run() -> None:
            try:
                await work()
            except (PortError, SqlError) as error:
                log.info("groups of ranges were not split: %s", error)
            finally:
                self._view.version += self._view.is_being_cut
                self._is_working = self._view.is_being_cut = False

        self._is_working = True
        return run

    async def _review(self) -> None:
        """Give the groups in use the bounds that they lack, cut large ones, and note which ranges must stay as they are."""
        view, now = self._view, self._clock.now()
        self._reviewed_at = now
        self._reviews += 1
        txns = self._transactions(SETTLE_S, max(REVIEW_KEYS // len(view.stores), 300))
        if (layout := await self.regroup(is_forced=bool(txns) and now >= self._grouped[1])) is None:
            return
        workload, used = await self.compute(workload_of(txns, layout)), await self.compute(find_used_indexes(txns, layout))
        heavy = heavy_groups(workload, layout, self.limits, max(len(self._stores), 1))
        self._used = {range_id for group in heavy for range_id in _ranges_of(layout, group)}
        self._cpu_percents = cpu_percents(workload, layout, self.loads())
        found = await self.compute(obstacles(heavy, txns, layout, used)) if self.is_busy else {}
        self._obstacles = {range_id: why for group, why in found.items() for range_id in _ranges_of(layout, group)}
        pinned = {range_id: until for range_id, until in view.pinned.items() if until > now}
        is_spread = self.is_busy and not self._used.isdisjoint(pinned)
        view.set_pinned(pinned | dict.fromkeys(self._used if is_spread else (), now + PINNED_S))
        bounds = bounds_of_groups(used, layout)
        view.held = {layout.ranges[layout.span_of(key)].desc.range_id for key in bounds} | (self._used if is_spread else set())
        if missing := [key for key in bounds if not layout.is_bound(key) and self.limits.at(key).load_requests]:
            await self._cut(missing[:SPLITS_MAX], "where other indexes with the same tenants are split")
        elif large := [key for key in cuts_by_size(layout) if not layout.is_bound(key) and self.limits.at(key).max_bytes]:
            await self._cut(large[:SPLITS_MAX], "between tenants: their group had grown large")

    async def _plan(self) -> None:
        """Plan to spread the load, and begin to carry that out."""
        layout = await self.regroup(is_forced=True)
        loads, system = self.loads(self._measure_s), self._view.ranges.get(SYSTEM_RANGE)
        seconds = min([load.seconds for load in loads.values()], default=0.0)
        txns = self._transactions(seconds, 2 * KEYS_MAX)
        if layout is None or system is None or system.leaseholder is None or not txns or not seconds:
            return
        least_s = min(TXNS_LEAST * len(loads) / sum(txn.per_s for txn in txns), MEASURE_MAX_S)
        self._measure_s = max(SETTLE_S, least_s)
        situation = SpreadInput(
            context=PlanContext(self._view, (), Settings()),
            layout=layout,
            limits=self.limits,
            txns=txns,
            loads=_shares(loads),
            oracle=system.leaseholder,
            margin=SHIFT if self._settled else MARGIN + MARGIN_STEP * self._plans + NOISE_S / seconds,
            ways=self._ways if self._plans and max(_shares(loads).values()) < 1 + SHIFT else None,
        )
        # With even loads, a plan can only gain by bringing together what is used together.  The first plan does that.
        is_even = self._plans > 0 and all(-4 * situation.margin < share - 1 < 1.5 * situation.margin for share in situation.loads.values())
        spread = None if is_even else await self.compute(plan_spread(situation))
        outcome = "no change gains enough" if spread is None else f"a plan should make them {_listed(spread.loads)}"
        log.info("the stores' shares of processor time in %.0f s were %s: %s", seconds, _listed(situation.loads), outcome)
        if spread is not None:
            self._settled, self._plans = None, self._plans + 1
            self._measure_s = max(min(MEASURE_S * (1 + self._plans / 2), SETTLE_S), least_s)
            await self._carry_out(spread, situation.loads)
        elif seconds < self._measure_s:
            self._retry_at = self._clock.now() + self._measure_s - seconds
        else:
            self._settled, self._plans = (self._clock.now(), _shares(loads)), 0

    async def _carry_out(self, spread: Spread, shares: Mapping[StoreId, float]) -> None:
        view, relieved = self._view, max(shares, key=lambda store_id: shares[store_id] - spread.loads[store_id])
        reason = f"store {relieved} uses {shares[relieved]:.2f} times the mean processor time and should use {spread.loads[relieved]:.2f}"
        self._restart_measurement()
        if spread.keys:
            self._ways.add(spread.way)
            await self._cut(spread.keys, f"{spread.way}: {reason}")
        layout = await self.regroup(is_forced=True)
        if layout is None or not all(map(layout.is_bound, spread.keys)):
            return
        sites = {layout.group_of(key): site for key, site in spread.sites.items()}
        view.targets = {
            layout.head(group).desc.range_id: (site, f"balance: part of a plan, because {reason}") for group, site in sites.items()
        }
        self._used = {range_id for group in sites for range_id in _ranges_of(layout, group)}
        self._moved_at = self._clock.now()
        view.held |= self._used
        view.set_pinned(view.pinned | dict.fromkeys(self._used, self._moved_at + PINNED_S))
        view.version += 1

    async def _cut(self, keys: Sequence[bytes], why: str) -> None:
        self._view.is_being_cut = True
        count = sum(self._layout is None or not self._layout.is_bound(key) for key in keys)
        await self._split(keys)
        self._events.record("split", RangeId(0), f"ranges were split at {counted(count, 'key')} {why}")
        await self.regroup(is_forced=True)

    async def compute(self, steps: Steps[T]) -> T:
        """Run a computation, and let the event loop run in between."""
        until = self._clock.now() + TURN_S
        while True:
            try:
                next(steps)
            except StopIteration as end:
                result: T = end.value
                return result
            if self._clock.now() > until:
                await turn(is_urgent=True)
                until = self._clock.now() + TURN_S


def _ranges_of(layout: Layout, group: int) -> list[RangeId]:
    return [layout.ranges[at].desc.range_id for at in layout.groups[group]]


def _listed(shares: Mapping[StoreId, float]) -> str:
    return " ".join(f"{share:.2f}" for share in shares.values())


def _shares(loads: Mapping[StoreId, NodeLoad]) -> dict[StoreId, float]:
    """Return each store's processor time as a part of the mean."""
    mean = sum(load.used for load in loads.values()) / len(loads)
    return {store_id: load.used / mean if mean else 1.0 for store_id, load in loads.items()}


def cpu_percents(workload: Workload, layout: Layout, loads: Mapping[StoreId, NodeLoad]) -> dict[RangeId, float]:
    """Estimate how much of a core each range in use takes: its leaseholder's processor time, divided by the costs of the model."""
    costs = workload.costs(present_sites(workload, layout), StoreId(0))
    found = {}
    for at, cost in workload.by_span.items():
        holder = layout.ranges[at].leaseholder
        if holder is not None and holder in loads and loads[holder].seconds:
            found[layout.ranges[at].desc.range_id] = round(100 * loads[holder].used * cost / max(costs[holder], cost), 1)
    return found


def obstacles(groups: Collection[int], txns: Sequence[SampledTxn], layout: Layout, used: UsedIndexes) -> Steps[dict[int, str]]:
    """Say for some groups what about their keys prevents a cut, if anything does."""
    accesses: Counter[int] = Counter()
    keys: defaultdict[tuple[int, bool], list[bytes]] = defaultdict(list)
    for txn in txns:
        for access in txn.accesses:
            places = [(layout.group_of(key), key) for key in access.keys if key in used.keys]
            accesses.update(dict.fromkeys([group for group, _ in places], 1))
            for group, key in places:
                keys[group, txn.is_recent].append(key)
        yield
    found = {}
    for group in groups:
        old, new = keys[group, False], keys[group, True]
        if not old or not new:
            continue
        tenants = Counter([used.keys[key][1] for key in old + new if used.keys[key][0] in layout.grouping.families])
        last_old = {used.keys[key][0]: key for key in sorted(old)}
        if max(Counter(old + new).values()) >= HOT_PART * accesses[group]:
            found[group] = "its load is on one row"
        elif max(tenants.values(), default=0) >= HOT_PART * len(old + new):
            found[group] = "its load is on one tenant"
        elif sum([key > last_old.get(used.keys[key][0], key) for key in new]) >= HOT_PART * len(new):
            found[group] = "its load is on the newest keys"
        yield
    return found
