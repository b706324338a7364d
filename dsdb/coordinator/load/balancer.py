"""Keeps the view's groups up to date, and decides when leases follow their clients, and when to spread the load by processor time.

    there are samples ─▶ review ─▶ plan (`following`) ─┐
    a node is busy ──▶ measure ─▶ plan (`spreading`) ──┴▶ split ─▶ targets (`alignment` moves the groups) ─▶ measure again
                                   └─ no plan gains enough ─┬▶ settled, until the shares of the nodes change
                                                            └▶ the plans added hops and brought nothing ─▶ taken back

`State` says whether the load is measured for a plan or has settled, and `_TRANSITIONS` what changes that.

Invariants:
- One plan is carried out at a time, and the next one rests on measurements from after its last move.
- Each plan in a row needs a longer measurement and a larger gain.  So a steady load soon causes no moves.
- Balancing by numbers leaves the heavy groups of a busy cluster alone, so the two never undo each other's moves.  Neither a new
  coordinator nor a short silence of stores changes that.
- Nothing is stored.  If the coordinator changes within a plan, the next one completes the cuts, and groups follow their heads.
"""

import enum
import logging
import math
from collections import Counter, defaultdict
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence

import msgspec

from dsdb.coordinator.events import EventSink
from dsdb.coordinator.groups.grouping import Steps, pause
from dsdb.coordinator.groups.key_shapes import KeyShapes
from dsdb.coordinator.load.cost_model import Workload, gateway_cost, workload_of
from dsdb.coordinator.load.cuts import keys_of
from dsdb.coordinator.load.families import UsedIndexes, bounds_of_groups, cuts_by_size, find_used_indexes
from dsdb.coordinator.load.following import Patience, has_affinity, plan_following
from dsdb.coordinator.load.homes import Homes, named_region
from dsdb.coordinator.load.layout import Layout, current_layout
from dsdb.coordinator.load.spreading import SPLITS_MAX, Spread, SpreadInput, heavy_groups, plan_spread, present_sites
from dsdb.coordinator.load.usage import NodeLoad, SampledTxn, is_one_session, shared_cores
from dsdb.coordinator.plan_context import PlanContext, Settings
from dsdb.coordinator.store_reports import PINNED_S, ReportCollector
from dsdb.coordinator.view import RangeView, Site, site_of
from dsdb.env import Clock
from dsdb.kv.ids import SYSTEM_RANGE, RangeId, StoreId
from dsdb.large_imports import deferrable_imports
from dsdb.scheduler import turn
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.errors import SqlError
from dsdb.sql.ports.cluster import NO_NOTE, RangeNote
from dsdb.sql.ports.transactions import PortError
from dsdb.sql.text.plurals import counted
from dsdb.store.load.range_settings import SplitLimits

with deferrable_imports():
    from dsdb.coordinator.load.routed import as_routed, local_groups

log = logging.getLogger("dsdb.coordinator")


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
REVIEW_S, REVIEW_KEYS = 14.0, 2000
"""Time between two checks of the bounds and homes of the groups in use, and the sampled keys that one looks at: 40 ms of work."""
REGION_REVIEW_KEYS, CLOSE_REVIEW_KEYS = 6000, 18_000
"""The keys if there are several regions, and if leases seem to be away from their clients."""
PLAN_KEYS, PLAN_KEYS_MAX = 2000, 30_000
"""Sampled keys that a plan looks at: for each node, and in all."""
FRESH_S = 25.0
"""A review looks at the samples of this time."""
SETTLED_REVIEW_S = 29.0
"""The same time while load, bounds and catalogue stay as they are."""
HOME_S = 3600.0
"""A group keeps its home for this long after its load has ended."""
LOOKUP_S, FOLLOW_S = 120.0, 30.0
"""Clients may be routed if one has asked where leases are within the first time.  They have the second to follow a move."""
ADDED_LEAST = 0.04
"""A plan is on trial if its hops add this part to the cluster's work.  Smaller effects are lost in the noise of measurements."""
LOSS = 1.1
"""Plans are taken back from this factor of costs on.  Their cuts stay, and cost about as much on one node."""
BARRED_S = 600.0
"""After plans were taken back, none of their kind is made for this long.  The time doubles with each failure."""
STALLED_S = 15.0
"""Targets are given up if no range has moved towards them for this long."""
REST_PER_ITEM_S = 0.0005
"""Least time between two groupings, for each range and table.  It keeps them below about 2 % of the time."""
TURN_S, TURN_MAX_S = 0.003, 0.015
"""Computations run half as long as the event loop has just run, within these limits.  So an overloaded node does not starve its plan."""

HOT_PART = 0.7
"""A row or tenant with this part of a group's accesses is named as the reason."""
EVEN, TRIED = "its node is hardly busier than the others", "spreading was tried, and brought nothing"


class State(enum.Enum):
    """What the balancer knows about the load.  Reviews run in every state, and plans in MEASURING and SETTLED."""

    IDLE = enum.auto()
    """No node is busy, or only one store takes load."""
    MEASURING = enum.auto()
    """A node is busy.  Measurements, plans and their moves follow each other."""
    SETTLED = enum.auto()
    """A node is busy, and a full measurement has led to no plan.  The next one must gain SHIFT, and waits for SETTLED_S."""
    PAUSED = enum.auto()
    """A settled load has ended.  If it comes back with the same shares, it is not planned anew."""


class _Event(enum.Enum):
    """What can change the `State`."""

    BUSY = enum.auto()
    QUIET = enum.auto()
    """No node has been busy for PAUSE_S, or only one store takes load."""
    NO_PLAN = enum.auto()
    CHANGE = enum.auto()
    """The stores or their shares have changed, or groups begin to move."""


_TRANSITIONS = {
    (State.IDLE, _Event.BUSY): State.MEASURING,
    (State.MEASURING, _Event.QUIET): State.IDLE,
    (State.MEASURING, _Event.NO_PLAN): State.SETTLED,
    (State.SETTLED, _Event.CHANGE): State.MEASURING,
    (State.SETTLED, _Event.QUIET): State.PAUSED,
    (State.PAUSED, _Event.BUSY): State.SETTLED,
    (State.PAUSED, _Event.CHANGE): State.IDLE,
}
"""Any other event leaves the state as it is."""


class _Trial(msgspec.Struct, kw_only=True):
    """The state before some plans that have yet to pay."""

    layout: Layout
    busiest: float
    """Processor time of the busiest node in a second."""
    used: float
    """That of all nodes."""
    done: float
    """The sum of `gateway_cost`."""
    moved: list[bytes] = []
    """A key of each group whose lease the plans have moved."""

    @property
    def cost(self) -> float:
        """The busiest node's time for a unit of work.  The highest rate of the cluster is inverse to it."""
        return self.busiest / self.done


class _Bar:
    """Keeps a kind of plan that has failed from being made again soon."""

    def __init__(self) -> None:
        self.until = -math.inf
        self._failures = 0
        self._cost = math.inf
        """`_Trial.cost` of the failed layout."""

    def close(self, now: float, cost: float = math.inf) -> None:
        """Note a failure."""
        self.until, self._cost = now + BARRED_S * 2**self._failures, cost
        self._failures += 1

    def holds(self, now: float, cost: float) -> bool:
        """Say whether plans are barred.  The first failure does not count if the old layout is now worse: load or machines had changed."""
        return now < self.until and (self._failures > 1 or cost <= (1 + SHIFT) * self._cost)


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
        self.state = State.IDLE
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
        self._began_at = self._reviewed_at = self._moved_at = clock.now()
        self._busy_at = self._retry_at = -math.inf
        """When a node was last busy, and when to try again after no plan was found."""
        self._refusal = ""
        """Why the last plan was not carried out."""
        self._reviews = 0
        """Reviews since bounds or the catalogue last changed."""
        self._plans = 0
        """Plans since the load last settled."""
        self._measure_s = MEASURE_S
        """Length of the measurement that the next plan needs."""
        self._settled_at = -math.inf
        self._settled_shares: dict[StoreId, float] = {}
        """When the load last settled, and the shares of the stores then."""
        self._stores: list[tuple[StoreId, bool, bool]] = []
        """The stores that take load, and how far each has proved itself."""
        self._patience = Patience()
        self._has_affinity = False
        """The last review suggests that tenants have their own gateways, so the next looks at more samples."""
        self._homes_until: dict[RangeId, float] = {}
        """When each of the view's homes expires."""
        self._spread_until = -math.inf
        """Until then, groups lie where a plan has spread them."""
        self._trial: _Trial | None = None
        """Of the plans since the load last settled, if they added hops."""
        self._shed: _Trial | None = None
        """Of the last plan, until its routed clients have followed."""
        self._hops_bar, self._shed_bar = _Bar(), _Bar()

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
            version, before = view.bounds_version, layout
            layout = self._layout = await self.compute(current_layout(view, shapes))
            if view.homes and before is not None and before.spans:
                await self.compute(_inherit_homes(view.homes, before, layout))
            self._grouped = version, self._clock.now() + REST_PER_ITEM_S * (len(layout.spans) + len(shapes.tables))
            view.set_groups([tuple(_ranges_of(layout, group)) for group, members in enumerate(layout.groups) if len(members) > 1])
        return layout if layout is not None and layout.spans else None

    def next_work(self, moving: Collection[RangeId]) -> Callable[[], Awaitable[None]] | None:
        """Take note of the last reports.  Return work to run in the background, if some is due.  moving: ranges with moves under way."""
        view, now = self._view, self._clock.now()
        self._note_stores(now)
        is_calm = self.is_settled and not self._patience.is_waiting and not self._has_affinity
        if len(self._stores) < 2:
            self._collector.samples_per_s = 0.0
        else:
            self._collector.samples_per_s = SETTLED_SAMPLES_PER_S if is_calm else SAMPLES_PER_S
        if self._is_working or len(view.stores) < 2:
            return None

        was_busy = self.is_busy
        self._note_moves(moving, now)
        self._note_load(now)
        if view.targets or self._moved_at == now or (self.is_busy and not was_busy):
            self._restart_measurement()
        elif self.is_busy and now >= self._retry_at and self._is_plan_due():
            return self._begin(self._plan)
        elif now - self._reviewed_at >= (SETTLED_REVIEW_S if is_calm and self._reviews > 1 else REVIEW_S):
            return self._begin(self._review)
        return None

    def _note_stores(self, now: float) -> None:
        """Measure anew if the stores that take load have changed, or one of them has proved itself."""
        view = self._view
        stores = [
            (store_id, store.is_reliable, store.is_newcomer) for store_id, store in sorted(view.stores.items()) if store.takes_replicas
        ]
        if stores != self._stores:
            is_idle = now - self._busy_at >= PAUSE_S and now - self._began_at >= MEASURE_S
            if len(stores) > len(self._stores) and is_idle:
                view.set_pinned({})  # no plan would give the new store anything
            if len(stores) != len(self._stores):
                self._trial, self._hops_bar = None, _Bar()
            self._stores = stores
            self._unsettle()

    def _note_moves(self, moving: Collection[RangeId], now: float) -> None:
        """Note that ranges move towards their targets, or give the targets up after STALLED_S."""
        if not self._used.isdisjoint(moving):
            self._moved_at = now
        elif now - self._moved_at > STALLED_S:
            self._view.targets.clear()

    def _note_load(self, now: float) -> None:
        """Note whether a node is busy.  The moves of a plan keep a busy cluster so, even if they slow its clients down."""
        recent = self.loads(2.0).values()
        is_moving = self._view.targets and self.is_busy
        if is_moving or (any(load.busy >= self._busy_least for load in recent) and not is_one_session(recent)):
            self._busy_at = now
        if len(self._stores) > 1 and now - self._busy_at < PAUSE_S:
            self._on(_Event.BUSY)
        else:
            self._on(_Event.QUIET)
            self._trial = self._shed = None

    def _on(self, event: _Event) -> None:
        self.state = _TRANSITIONS.get((self.state, event), self.state)

    @property
    def is_busy(self) -> bool:
        """Whether some node has enough load for a plan."""
        return self.state in (State.MEASURING, State.SETTLED)

    @property
    def is_settled(self) -> bool:
        """Whether the last full measurement has led to no plan, and nothing has changed since."""
        return self.state in (State.SETTLED, State.PAUSED)

    @property
    def is_measuring(self) -> bool:
        """Whether a plan waits for reports."""
        return self.state is State.MEASURING

    @property
    def _busy_least(self) -> float:
        return IN_USE if self._clock.now() < self._spread_until else BUSY

    def loads(self, seconds: float = SETTLE_S) -> dict[StoreId, NodeLoad]:
        """Return the loads of the stores that take load; none while a node of an earlier version reports no processor time."""
        usage = self._collector.usage
        if any(store_id not in usage for store_id, _, _ in self._stores):
            return {}
        return {store_id: usage[store_id].load(seconds) for store_id, _, _ in self._stores}

    def _transactions(self, seconds: float, keys_each: int) -> list[SampledTxn]:
        """Return samples of all gateways that answer, at their rates in the last `seconds`."""
        histories = sorted(self._collector.usage.items())
        return [txn for _, history in histories for txn in history.transactions(seconds, keys_each)]

    def _restart_measurement(self) -> None:
        for history in self._collector.usage.values():
            history.restart()
            if self._shed is not None:
                history.forget_samples()

    def _settle(self, shares: dict[StoreId, float]) -> None:
        self._on(_Event.NO_PLAN)
        self._settled_at, self._settled_shares, self._plans = self._clock.now(), shares, 0

    def _unsettle(self) -> None:
        self._on(_Event.CHANGE)
        self._plans, self._measure_s, self._refusal = 0, MEASURE_S, ""

    def _is_plan_due(self) -> bool:
        loads = self.loads(max(self._measure_s, SETTLE_S))
        seconds = min([load.seconds for load in loads.values()], default=0.0)
        samples = sum(history.sample_count for history in self._collector.usage.values())
        if seconds < self._measure_s or samples < len(loads) * (SAMPLES_WANTED if seconds < 2 * MEASURE_S else SAMPLES_LEAST):
            return False
        recent = self.loads(self._measure_s).values()
        if max(load.busy for load in recent) < self._busy_least / 2 or is_one_session(recent):
            return False
        if not self.is_settled:
            return True
        if any(abs(share - self._settled_shares.get(store_id, 0.0)) > SHIFT for store_id, share in _shares(loads).items()):
            # The measurement so far mixes two loads.
            self._unsettle()
            self._restart_measurement()
            return False
        return self._clock.now() - self._settled_at >= SETTLED_S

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
                (len(self._stores) < 2, "the other nodes are slow, down, full or leaving"),
                (holder not in loads or loads[holder].seconds < MEASURE_S, "its load is being measured"),
                (holder in loads and loads[holder].busy < BUSY, "its node is not busy"),
                (is_alone, "one session causes the load"),
                (range_id not in self._used, "it has little of the load"),
                (shares.get(holder, 0.0) < 1 + SHIFT, EVEN),
                (view.homes.get(range_id) == (holder,), "its clients use its node"),
                (self._clock.now() < self._hops_bar.until, TRIED),
                (range_id in self._obstacles, self._obstacles.get(range_id, "")),
                (len(found.desc.voters) == 1 and self._busy_least == BUSY, "it has one replica, so its lease cannot move"),
            )
            return next((text for holds, text in reasons if holds), self._refusal or "its load is being measured")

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
        """Give the groups in use the bounds that they lack, cut large ones, note which must stay, and let leases follow clients."""
        view, now = self._view, self._clock.now()
        self._reviewed_at = now
        self._reviews += 1
        txns = self._transactions(FRESH_S, max(self._review_keys() // len(view.stores), 300))
        if (layout := await self.regroup(is_forced=bool(txns) and now >= self._grouped[1])) is None:
            return
        workload, used = await self.compute(workload_of(txns, layout)), await self.compute(find_used_indexes(txns, layout))
        heavy = heavy_groups(workload, layout, self.limits, max(len(self._stores), 1))
        self._used = {range_id for group in heavy for range_id in _ranges_of(layout, group)}
        self._cpu_percents = await self.compute(cpu_percents(workload, layout, self.loads()))
        found = await self.compute(obstacles(heavy, txns, layout, used)) if self.is_busy else {}
        self._obstacles = {range_id: why for group, why in found.items() for range_id in _ranges_of(layout, group)}
        kept = self._used if self.is_busy else set()
        self._pin(kept, now)
        self._expire_homes()
        self._has_affinity = has_affinity(txns, layout, used)
        bounds = bounds_of_groups(used, layout)
        view.held = {layout.ranges[layout.span_of(key)].desc.range_id for key in bounds} | kept | (self._used & view.homes.keys())
        if missing := [key for key in bounds if not layout.is_bound(key) and self.limits.at(key).load_requests]:
            await self._cut(missing[:SPLITS_MAX], "where other indexes with the same tenants are split")
        elif large := [key for key in cuts_by_size(layout) if not layout.is_bound(key) and self.limits.at(key).max_bytes]:
            await self._cut(large[:SPLITS_MAX], "between tenants: their group had grown large")
        elif txns and self._shed is None:
            await self._follow(txns, layout, used)
        else:
            self._patience.due((), now)

    def _review_keys(self) -> int:
        """Return the number of sampled keys that a review looks at."""
        if self._has_affinity or self._patience.is_waiting:
            return CLOSE_REVIEW_KEYS
        has_regions = len(set(map(named_region, self._view.stores.values()))) > 1
        return REGION_REVIEW_KEYS if has_regions else REVIEW_KEYS

    def _pin(self, kept: Collection[RangeId], now: float) -> None:
        """Keep balancing by numbers away from some ranges for PINNED_S, and drop the pins that have expired."""
        pinned = {range_id: until for range_id, until in self._view.pinned.items() if until > now}
        if kept and now < self._spread_until:
            self._spread_until = now + PINNED_S
        self._view.set_pinned(pinned | dict.fromkeys(kept, now + PINNED_S))

    def _expire_homes(self) -> None:
        view, now = self._view, self._clock.now()
        self._homes_until = {range_id: self._homes_until.get(range_id, now + HOME_S) for range_id in view.homes}
        for range_id, until in self._homes_until.items():
            if until <= now or range_id not in view.ranges:
                del view.homes[range_id]
                view.version += 1

    async def _follow(self, txns: Sequence[SampledTxn], before: Layout, used: UsedIndexes) -> None:
        """Note the homes of the groups in use, and begin the moves there that are due."""
        view, now = self._view, self._clock.now()
        plan = await self.compute(plan_following(PlanContext(view, (), Settings()), before, self.limits, txns, used))
        moves = self._patience.due(plan.moves, now)
        if moves and moves[0].range_id == SYSTEM_RANGE:
            view.targets, self._moved_at = {SYSTEM_RANGE: (moves[0].site, moves[0].reason)}, now
            view.version += 1
            return
        keys = keys_of([cut for move in moves for cut in move.cuts])
        layout = await self._cut(keys, "between rows whose clients use different regions or nodes") if keys else before
        if layout is None:
            return
        homes = plan.staying | {move.key: move.home.stores for move in moves}
        for key, stores in sorted(homes.items(), key=lambda pair: bool(pair[1])):
            for range_id in _ranges_of(layout, layout.group_of(key)):
                if stores:
                    view.homes[range_id], self._homes_until[range_id] = tuple(stores), now + HOME_S
                elif view.homes.pop(range_id, None):
                    view.version += 1
        if moves:
            for group in sorted({layout.group_of(move.key) for move in moves}):
                self._patience.note_move(layout.head(group), now)
            self._aim(layout, {move.key: (move.site, move.reason) for move in moves})
            self._trial, self._reviewed_at = None, -math.inf  # the oracle may have to follow
            self._unsettle()

    async def _plan(self) -> None:
        """Plan to spread the load, and begin to carry that out."""
        layout = await self.regroup(is_forced=True)
        loads, system = self.loads(self._measure_s), self._view.ranges.get(SYSTEM_RANGE)
        seconds = min([load.seconds for load in loads.values()], default=0.0)
        gateways = sum([history.sample_count >= SAMPLES_LEAST for history in self._collector.usage.values()])
        txns = self._transactions(seconds, min(PLAN_KEYS * len(self._view.stores), PLAN_KEYS_MAX) // max(gateways, 1))
        if layout is None or system is None or system.leaseholder is None or not txns or not seconds:
            return
        if not (txns := await self._with_routes(txns, layout)):
            return
        used = [load.used for load in loads.values()]
        # Samples arrive late and in bursts, so their rate can be far off in a short measurement.  Older nodes report no count.
        sampled_per_s = sum(txn.per_s for txn in txns)
        done = sum(map(gateway_cost, txns)) / sampled_per_s * (sum(load.transactions for load in loads.values()) or sampled_per_s)
        present = _Trial(layout=layout, busiest=max(used), used=sum(used), done=done)
        least_s = min(TXNS_LEAST * len(loads) / sampled_per_s, MEASURE_MAX_S)
        self._measure_s = max(SETTLE_S, least_s)
        situation = SpreadInput(
            context=PlanContext(self._view, (), Settings()),
            layout=layout,
            limits=self.limits,
            txns=txns,
            loads=_shares(loads),
            oracle=system.leaseholder,
            margin=SHIFT if self.is_settled else MARGIN + MARGIN_STEP * self._plans + NOISE_S / seconds,
            cores=shared_cores(loads),
        )
        spread = await self._find_plan(situation, present, seconds)
        if spread is not None:
            self._on(_Event.CHANGE)
            self._plans += 1
            self._measure_s = max(min(MEASURE_S * (1 + self._plans / 2), SETTLE_S), least_s)
            self._begin_trial(spread, present, txns)
            await self._carry_out(spread, situation.loads)
        elif seconds < self._measure_s:
            self._retry_at = self._clock.now() + self._measure_s - seconds
        else:
            self._settle(_shares(loads))
            self._end_trial(present)

    async def _find_plan(self, situation: SpreadInput, present: _Trial, seconds: float) -> Spread | None:
        """Return a plan that is worth carrying out, or note in `_refusal` why there is none.  seconds: of the measurement."""
        # With even loads, a plan can only gain by bringing together what is used together.  The first plan does that.
        is_even = self._plans > 0 and all(-4 * situation.margin < share - 1 < 1.5 * situation.margin for share in situation.loads.values())
        spread = None if is_even else await self.compute(plan_spread(situation))
        self._refusal = EVEN if spread is None else spread.refusal
        if spread is not None and _adds_hops(spread) and self._hops_bar.holds(self._clock.now(), present.cost):
            self._refusal = TRIED
        outcome = self._refusal if spread is None or self._refusal else f"a plan should make them {_listed(spread.loads)}"
        log.info("the stores' shares of processor time in %.0f s were %s: %s", seconds, _listed(situation.loads), outcome)
        return None if self._refusal else spread

    async def _with_routes(self, txns: list[SampledTxn], layout: Layout) -> list[SampledTxn]:
        """Mark the samples of routed clients.  Return none while these have not followed the last plan, and take it back in the end."""
        now, shed = self._clock.now(), self._shed
        is_asked = any(now - history.looked_up_at < LOOKUP_S for history in self._collector.usage.values())
        if shed is None and (not is_asked or now < self._shed_bar.until):
            return txns
        homes = await self.compute(Homes(PlanContext(self._view, (), Settings()), layout, self.limits).find(txns))
        local = local_groups(homes, layout)
        # A shared table may have moved too.  It has no node as its home.
        strays = [group for group in map(layout.group_of, shed.moved if shed else ()) if group in homes.uses and group not in local]
        if shed is not None and strays:
            is_left = any(group in homes.of_group and homes.of_group[group].is_node for group in strays)
            if now - self._moved_at < FOLLOW_S and (is_left or 2 * len(strays) > len(shed.moved)):
                self._restart_measurement()
                return []
            if is_left:
                self._shed_bar.close(now)
                self._take_back(shed, layout, "its clients have not followed")
                return []
        self._shed = None
        return await self.compute(as_routed(txns, layout, local))

    def _begin_trial(self, spread: Spread, present: _Trial, txns: Sequence[SampledTxn]) -> None:
        layout = present.layout
        moved = [key for key, site in spread.sites.items() if site.leaseholder != layout.ranges[layout.span_of(key)].leaseholder]
        routed = {layout.group_of(txn.routed_by) for txn in txns if txn.routed_by is not None}
        if shed := [key for key in moved if layout.group_of(key) in routed]:
            self._shed = msgspec.structs.replace(present, moved=shed)
        if self._trial is None and _adds_hops(spread):
            self._trial, self._hops_bar.until = present, -math.inf
        if self._trial is not None:
            self._trial.moved += moved

    def _end_trial(self, present: _Trial) -> None:
        """Take the plans back if the busiest node needs more time for the same work.  A load that has dwindled proves nothing."""
        trial, self._trial = self._trial, None
        if trial is not None and 2 * present.used > trial.used and present.cost >= LOSS * trial.cost > 0:
            ratio = present.cost / trial.cost
            self._hops_bar.close(self._clock.now(), present.cost)
            self._take_back(trial, present.layout, f"the busiest node needs {ratio:.2f} times as long for a transaction as before")

    def _take_back(self, trial: _Trial, layout: Layout, why: str) -> None:
        """Return the groups to their earlier sites.  The cuts stay until they are idle."""
        before = trial.layout
        keys = trial.moved + [start for start in layout.starts if not before.is_bound(start)]
        sites = {key: site_of(before.ranges[before.span_of(key)]) for key in keys}
        self._aim(layout, {key: (site, f"balance: a plan is taken back, because {why}") for key, site in sites.items() if site is not None})
        self._trial = self._shed = None
        self._unsettle()

    async def _carry_out(self, spread: Spread, shares: Mapping[StoreId, float]) -> None:
        view, relieved = self._view, max(shares, key=lambda store_id: shares[store_id] - spread.loads[store_id])
        reason = f"store {relieved} uses {shares[relieved]:.2f} times the mean processor time and should use {spread.loads[relieved]:.2f}"
        if (saved := 1 - sum(spread.loads.values()) / len(shares)) > ADDED_LEAST:
            reason = f"fewer messages between nodes should save {100 * saved:.0f} % of their processor time"
        self._restart_measurement()
        layout = await (self._cut(spread.keys, f"{spread.way}: {reason}") if spread.keys else self.regroup(is_forced=True))
        if layout is not None:
            self._aim(layout, {key: (site, f"balance: part of a plan, because {reason}") for key, site in spread.sites.items()})
            self._spread_until = self._moved_at + PINNED_S
            view.set_pinned(view.pinned | dict.fromkeys(self._used, self._spread_until))

    def _aim(self, layout: Layout, targets: Mapping[bytes, tuple[Site, str]]) -> None:
        """Begin to move groups.  targets: a key of each → its site, and the reason."""
        view, groups = self._view, {layout.group_of(key): target for key, target in targets.items()}
        view.targets = {layout.head(group).desc.range_id: target for group, target in groups.items()}
        self._used = {range_id for group in groups for range_id in _ranges_of(layout, group)}
        self._moved_at = self._clock.now()
        view.held |= self._used
        view.version += 1

    async def _cut(self, keys: Sequence[bytes], why: str) -> Layout | None:
        """Split ranges, and return the new layout; None if the reports do not show all splits."""
        self._view.is_being_cut = True
        count = sum(self._layout is None or not self._layout.is_bound(key) for key in keys)
        await self._split(keys)
        self._events.record("split", RangeId(0), f"ranges were split at {counted(count, 'key')} {why}")
        layout = await self.regroup(is_forced=True)
        return layout if layout is not None and all(map(layout.is_bound, keys)) else None

    async def compute[T](self, steps: Steps[T]) -> T:
        """Run a computation, and let the event loop run in between."""
        until = self._clock.now() + TURN_S
        while True:
            try:
                next(steps)
            except StopIteration as end:
                result: T = end.value
                return result
            if (paused_at := self._clock.now()) > until:
                await turn(is_urgent=True)
                until = (now := self._clock.now()) + min(max((now - paused_at) / 2, TURN_S), TURN_MAX_S)


def _ranges_of(layout: Layout, group: int) -> list[RangeId]:
    return [layout.ranges[at].desc.range_id for at in layout.groups[group]]


def _inherit_homes(homes: dict[RangeId, tuple[StoreId, ...]], before: Layout, layout: Layout) -> Steps[None]:
    """Give new ranges the homes of those from which they were split."""
    for number, (start, found) in enumerate(zip(layout.starts, layout.ranges)):
        if (home := homes.get(before.ranges[before.span_of(start)].desc.range_id)) is not None:
            homes.setdefault(found.desc.range_id, home)
        yield from pause(number)


def _adds_hops(spread: Spread) -> bool:
    return sum(spread.loads.values()) > (1 + ADDED_LEAST) * len(spread.loads)


def _listed(shares: Mapping[StoreId, float]) -> str:
    return " ".join(f"{share:.2f}" for share in shares.values())


def _shares(loads: Mapping[StoreId, NodeLoad]) -> dict[StoreId, float]:
    """Return each store's processor time as a part of the mean."""
    mean = sum(load.used for load in loads.values()) / len(loads)
    return {store_id: load.used / mean if mean else 1.0 for store_id, load in loads.items()}


def cpu_percents(workload: Workload, layout: Layout, loads: Mapping[StoreId, NodeLoad]) -> Steps[dict[RangeId, float]]:
    """Estimate how much of a core each range in use takes: its leaseholder's processor time, divided by the costs of the model."""
    costs = yield from workload.costs(present_sites(workload, layout), StoreId(0))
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
