"""Finds the *home* of each group: the stores from which its lease lets its clients wait least.  And that of the oracle.

    samples ─▶ round trips from each gateway ─┬─ nearly all from one node ─▶ that node
                                              ├─ clearly more from some regions than from others ─▶ their nodes
                                              └─ otherwise no home: processor time or numbers place the group

Invariants:
- A home has only stores that the placement lets lead.
- Leaving a place needs a larger and surer difference than staying there.  So chance moves no lease back and forth.
"""

import math
from collections import defaultdict
from collections.abc import Collection, Iterable, Sequence
from typing import NamedTuple

import msgspec

from dsdb.coordinator.groups.grouping import Steps
from dsdb.coordinator.load.cost_model import FAR_WAIT, NEAR_WAIT, cost_in_range
from dsdb.coordinator.load.layout import Layout
from dsdb.coordinator.load.usage import SampledTxn
from dsdb.coordinator.plan_context import PlanContext
from dsdb.coordinator.view import RangeView, StoreView
from dsdb.kv.ids import StoreId
from dsdb.store.load.range_settings import SplitLimits

SAMPLES_LEAST = 9
"""Fewer samples of a group can prove nothing."""
SOLE_PART = 0.95
"""A place with this part of a table's transactions is its only user.  The table's samples then count for each of its groups."""


class _Bar(NamedTuple):
    """What it takes for a place to beat others."""

    node_ratio: float
    """Of a node's transactions to those of all other nodes."""
    region_ratio: float
    """Of a region's transactions to those of another."""
    evidence: float
    """Log-likelihood ratio against equal use.  Nine samples against none have 6.2."""
    saved: float
    """Microseconds of waiting that a lease there saves in a second."""
    work_max: float
    """The leaseholder's work, as a multiple of that waiting.  Bulk work gains more from other processors than it loses by a hop."""


_TO_MOVE, _TO_STAY = _Bar(4.0, 1.5, 6.0, 4000.0, 2.0), _Bar(2.0, 1.25, 2.5, 1500.0, 3.0)


class Traffic(msgspec.Struct):
    """The sampled transactions from some gateways to a group.  Rates are for a second."""

    samples: int = 0
    per_s: float = 0.0
    variance: float = 0.0
    """Of `per_s`."""
    trips: float = 0.0
    work: float = 0.0
    """At the leaseholder."""
    age_s: float = math.inf
    """Of the newest sample."""

    def add(self, other: "Traffic") -> None:
        """Add further transactions."""
        self.samples += other.samples
        self.per_s += other.per_s
        self.variance += other.variance
        self.trips += other.trips
        self.work += other.work
        self.age_s = min(self.age_s, other.age_s)

    def beats(self, other: "Traffic", ratio: float, wait: float, bar: _Bar) -> bool:
        """Say whether a lease is better here than with the other gateways.  wait: for a round trip between the two."""
        saved, both = (self.trips - other.trips) * wait, self.per_s + other.per_s
        if self.per_s < ratio * other.per_s or saved < bar.saved or self.work > bar.work_max * self.trips * wait:
            return False
        divergence = sum([rate / both * math.log(2 * rate / both) for rate in (self.per_s, other.per_s) if rate])
        return divergence * both**2 / (self.variance + other.variance) >= bar.evidence


class Use(defaultdict[StoreId, Traffic]):
    """The traffic of a group by gateway."""

    def __init__(self) -> None:
        super().__init__(Traffic)

    def note(self, store_id: StoreId, txn: SampledTxn, trips: float, work: float) -> None:
        """Add a sample."""
        self[store_id].add(Traffic(1, txn.per_s, txn.per_s**2, txn.per_s * trips, txn.per_s * work, txn.age_s))

    def of(self, stores: Iterable[StoreId]) -> Traffic:
        """Return the sum for some gateways."""
        found = Traffic()
        for store_id in sorted(self.keys() & stores):
            found.add(self[store_id])
        return found


class Home(msgspec.Struct, frozen=True, kw_only=True):
    """Where a lease should be."""

    stores: Collection[StoreId]
    place: str
    """The node or region that uses it most, in words.  The next three fields describe this place."""
    nearest: Sequence[StoreId]
    traffic: Traffic
    part: float
    """Of all transactions."""
    is_node: bool = False


def named_region(store: StoreView) -> str:
    """Return the tier `region` of a store, or an empty string.  Other tiers say nothing about distance."""
    return dict(store.locality).get("region", "")


class Homes:
    """The homes of the groups in one layout."""

    def __init__(self, context: PlanContext, layout: Layout, limits: SplitLimits) -> None:
        self._context, self._layout, self._limits = context, layout, limits
        self._regions: dict[str, list[StoreId]] = {}
        for store_id, store in sorted(context.view.stores.items()):
            self._regions.setdefault(named_region(store), []).append(store_id)
        self.uses: defaultdict[int, Use] = defaultdict(Use)
        """Of the groups in use."""
        self._routed: set[int] = set()
        """Groups with routed clients.  No node is their home."""
        self.of_group: dict[int, Home] = {}
        self._timestamps, self._served = Use(), Use()
        """Transactions with timestamps, and all, by their leaseholders.  These ask the oracle, or save the trip if they are it."""

    def find(self, txns: Sequence[SampledTxn]) -> Steps["Homes"]:
        """Take the samples."""
        layout = self._layout
        for txn in txns:
            if not txn.is_past:
                self._note(txn)
            yield
        tables: defaultdict[bytes, list[int]] = defaultdict(list)
        for group, members in enumerate(layout.groups):
            if group in self.uses and (home := self._home_of(group, self.uses[group])) is not None:
                self.of_group[group] = home
            span = layout.spans[members[0]]
            if (index := layout.shapes.index_of(span.start) or layout.shapes.index_of(span.end)) is not None:
                tables[index.table_prefix].append(group)
            yield
        for groups in tables.values():
            yield from self._pool(groups)
        return self

    def of_oracle(self, system: RangeView) -> Home | None:
        """Return the home of the system range.  If timestamps are too few to tell, all transactions may, unless the two disagree."""
        taken, home = self._timestamps, self._home(system, self._timestamps, may_be_node=True)
        if home is not None and system.leaseholder not in home.stores:
            return home
        if (home := self._home(system, self._served, may_be_node=True)) is None:
            return None
        whole = taken.of(taken)
        return home if 3 * whole.samples < SAMPLES_LEAST or 2 * taken.of(home.nearest).per_s > whole.per_s else None

    def _note(self, txn: SampledTxn) -> None:
        sums: dict[int, tuple[float, float]] = {}
        for access in txn.accesses:
            groups = dict.fromkeys(map(self._layout.group_of, access.keys))
            for group in groups:
                trips, work = sums.get(group, (0.0, 0.0))
                sums[group] = trips + 1 / len(groups), work + cost_in_range(access.is_write, access.count, len(groups))
        for group, (trips, work) in sums.items():
            self.uses[group].note(txn.gateway, txn, trips, work)
        if txn.routed_by is not None:
            self._routed.update(sums)
        holder = self._layout.head(self._layout.group_of(txn.accesses[-1].keys[0])).leaseholder
        self._served.note(holder or txn.gateway, txn, 1.0, 0.0)
        if txn.timestamps:
            self._timestamps.note(holder or txn.gateway, txn, txn.timestamps, 0.0)

    def _pool(self, groups: Sequence[int]) -> Steps[None]:
        """Give the groups of a table the home of its only user, because a table of many ranges has few samples in each."""
        whole = Use()
        for group in groups:
            for store_id, traffic in self.uses.get(group, Use()).items():
                whole[store_id].add(traffic)
        for group in groups if whole else ():
            own = self.uses.get(group)
            # A tenant that only pauses keeps its home.
            if group in self.of_group or (own is None and self._layout.head(group).desc.range_id in self._context.view.homes):
                continue
            home = self._home_of(group, whole)
            if home is not None and home.traffic.samples >= SOLE_PART * whole.of(whole).samples and set(own or ()) <= set(home.nearest):
                self.of_group[group] = home
            yield

    def _home_of(self, group: int, use: Use) -> Home | None:
        head = self._layout.head(group)
        may_be_node = group in self.uses and group not in self._routed and not self._limits.of(head.desc.span).has_own_load_limits
        return self._home(head, use, may_be_node=may_be_node)

    def _home(self, head: RangeView, use: Use, *, may_be_node: bool) -> Home | None:
        if not use:
            return None
        top, per_s = max(sorted(use), key=lambda store_id: use[store_id].per_s), use.of(use).per_s
        bar = _TO_STAY if top == head.leaseholder else _TO_MOVE
        if may_be_node and self._context.may_lead(head, top) and use[top].beats(use.of(use.keys() - {top}), bar.node_ratio, NEAR_WAIT, bar):
            place = f"node {self._context.view.stores[top].node_id}"
            return Home(stores=(top,), place=place, nearest=(top,), traffic=use[top], part=use[top].per_s / per_s, is_node=True)
        return self._region_home(head, use)

    def _region_home(self, head: RangeView, use: Use) -> Home | None:
        """Return the regions that no other beats; None if these are all."""
        if len(self._regions) < 2:
            return None
        allowed = {name: [one for one in stores if self._context.may_lead(head, one)] for name, stores in self._regions.items()}
        traffics = {name: use.of(stores) for name, stores in self._regions.items() if allowed[name]}
        top = max(traffics, key=lambda name: traffics[name].per_s, default="")
        bars = {name: _TO_MOVE if head.leaseholder in self._regions[name] else _TO_STAY for name in traffics}
        kept = [name for name, bar in bars.items() if not traffics[top].beats(traffics[name], bar.region_ratio, FAR_WAIT, bar)]
        if len(kept) == len(traffics):
            return None
        return Home(
            stores=tuple([store_id for name in kept for store_id in allowed[name]]),
            place=f"region {top}" if top else "the nodes without a region",
            nearest=allowed[top],
            traffic=traffics[top],
            part=traffics[top].per_s / use.of(use).per_s,
        )
