"""Plans how leases follow their clients: where to cut groups that several places use, and a site in its home for each piece.

    each way to cut, where the gateways of the keys change ─▶ layout ─▶ `homes` ─▶ a move for each group away from home ─▶ `Patience`

Invariants:
- A cut is made only for a move that needs it.
- A lease moves only after its clients have stayed for a while, and each return to a place takes twice as long.
- The oracle moves last, because the coordinator moves with it and forgets its measurements.
"""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence

import msgspec

from dsdb.coordinator.groups.grouping import Steps
from dsdb.coordinator.load.cost_model import FAR_WAIT, NEAR_WAIT
from dsdb.coordinator.load.cuts import ClientCutter, Cut, keys_of
from dsdb.coordinator.load.families import UsedIndexes
from dsdb.coordinator.load.homes import SAMPLES_LEAST, Home, Homes, named_region
from dsdb.coordinator.load.layout import Layout, layout_after
from dsdb.coordinator.load.spreading import SPLITS_MAX, may_move
from dsdb.coordinator.load.usage import SampledTxn
from dsdb.coordinator.plan_context import PlanContext
from dsdb.coordinator.view import RangeView, Site, site_of
from dsdb.kv.ids import SYSTEM_RANGE, RangeId, StoreId
from dsdb.store.load.range_settings import SplitLimits

PATIENCE_S, ORACLE_PATIENCE_S = 12.0, 25.0
"""A move must be wanted for this long, so a script or a burst moves nothing."""
REMEMBERED_S = 900.0
"""Moves of a range count against further ones until it has rested for this long."""
AFFINE_PART = 0.7
"""Tenants seem to have their own gateways if this part of them was seen at only one."""
COPIED_BYTES = 4096
"""A replica may be copied if it has at most so many bytes for each microsecond of waiting that this saves in a second."""


class HomeMove(msgspec.Struct, frozen=True, kw_only=True):
    """A move to a home.  key: of the group; range_id: the range that has this key now; cuts: those that make the group."""

    key: bytes
    range_id: RangeId
    site: Site
    home: Home
    cuts: Sequence[Cut] = ()

    @property
    def reason(self) -> str:
        """For the event log."""
        share = f"{100 * self.home.part:.0f} %"
        if self.range_id == SYSTEM_RANGE:
            return f"the oracle follows the tables: {self.home.place} serves {share} of the transactions that need it"
        return f"it follows its clients: {share} of its transactions come from {self.home.place}"


class Following(msgspec.Struct, frozen=True):
    """A plan.  staying: a key of each other group that the samples can judge → its home; empty if it has none."""

    moves: list[HomeMove]
    staying: dict[bytes, Collection[StoreId]]


def has_affinity(txns: Sequence[SampledTxn], layout: Layout, used: UsedIndexes) -> bool:
    """Say whether tenants that come to another node than their leaseholder mostly come there again.  Few samples show that."""
    seen: dict[tuple[object, ...], list[StoreId]] = {}
    holders: dict[tuple[object, ...], StoreId | None] = {}
    for txn in txns:
        if (key := txn.accesses[-1].keys[0]) in used.keys:
            seen.setdefault(used.keys[key], []).append(txn.gateway)
            holders[used.keys[key]] = layout.ranges[layout.span_of(key)].leaseholder
    repeated = [set(gateways) for tenant, gateways in seen.items() if len(gateways) > 1 and set(gateways) != {holders[tenant]}]
    return len(repeated) >= SAMPLES_LEAST and sum([len(gateways) == 1 for gateways in repeated]) >= AFFINE_PART * len(repeated)


def plan_following(
    context: PlanContext, layout: Layout, limits: SplitLimits, txns: Sequence[SampledTxn], used: UsedIndexes
) -> Steps[Following]:
    """Return the moves that bring groups and the oracle to their homes."""
    view, cuts = context.view, list[Cut]()
    homes = present = yield from Homes(context, layout, limits).find(txns)
    cutter = ClientCutter(layout, used, {store_id: named_region(store) for store_id, store in view.stores.items()})
    yield from cutter.weigh(txns)
    for propose in cutter.ways.values():
        cutter.use(layout, {group for group, use in homes.uses.items() if len(use) > 1})
        found = [cut for cut in (yield from propose()) if cut.is_allowed(layout, limits)]
        if found and len(keys_of(cuts + found)) <= SPLITS_MAX:
            cuts += found
            layout = yield from layout_after(layout, keys_of(found), view.placements)
            homes = yield from Homes(context, layout, limits).find(txns)
    plan = yield from _plan_moves(context, layout, homes, cuts)
    system = view.ranges.get(SYSTEM_RANGE)
    if system is not None and (home := present.of_oracle(system)) is not None:
        for site in _best_site(context, system, home, Counter(), may_copy=True):
            plan.moves.append(HomeMove(key=b"", range_id=SYSTEM_RANGE, site=site, home=home))
    return plan


def _plan_moves(context: PlanContext, layout: Layout, homes: Homes, cuts: Sequence[Cut]) -> Steps[Following]:
    moves: dict[int, HomeMove] = {}
    staying: dict[bytes, Collection[StoreId]] = {}
    leases = Counter(context.leases)
    for group in sorted(homes.uses.keys() | homes.of_group.keys()):
        head, key, home, use = layout.head(group), layout.starts[layout.groups[group][0]], homes.of_group.get(group), homes.uses[group]
        if home is None:
            if use.of(use).samples >= 3 * SAMPLES_LEAST:
                staying[key] = ()
            continue
        staying[key] = home.stores
        saved = use.of(home.nearest).trips * (NEAR_WAIT if home.is_node else FAR_WAIT)
        for site in _best_site(context, head, home, leases, may_copy=layout.size_bytes(layout.groups[group]) <= COPIED_BYTES * saved):
            moves[group] = HomeMove(key=key, range_id=head.desc.range_id, site=site, home=home)
            leases[site.leaseholder] += len(layout.groups[group])
            del staying[key]
        yield
    needed = _needed_cuts(layout, cuts, {group: move.home.place for group, move in moves.items()})
    return Following([msgspec.structs.replace(move, cuts=needed[group]) for group, move in moves.items()], staying)


def _best_site(context: PlanContext, head: RangeView, home: Home, leases: Mapping[StoreId, int], *, may_copy: bool) -> Iterator[Site]:
    """Yield the site to which a range should go, if there is one.  If its home is a node that cannot lead it, another of the region may."""
    present, stores = site_of(head), context.view.stores
    if present is None or present.leaseholder in home.stores:
        return
    region = named_region(stores[home.nearest[0]])
    others = [one for one in stores if named_region(stores[one]) == region != named_region(stores[present.leaseholder])]
    for target in sorted({*home.nearest, *others}, key=lambda one: (one not in home.nearest, one not in present.voters, leases[one], one)):
        sources = sorted(present.voters, key=lambda one: (one == present.leaseholder, -context.replicas.get(one, 0)))
        for source in [target] if target in present.voters else sources if may_copy else []:
            site = Site(target, tuple(sorted({*present.voters} - {source} | {target})))
            if may_move(context, head, site):
                yield site
                return


def _needed_cuts(layout: Layout, cuts: Sequence[Cut], places: Mapping[int, str]) -> defaultdict[int, list[Cut]]:
    """Return for each group the cuts that part it from neighbours that go elsewhere, or stay."""
    found: defaultdict[int, list[Cut]] = defaultdict(list)
    for cut in cuts:
        sides = [(layout.group_at[at - 1], layout.group_at[at]) for at in map(layout.span_of, cut.keys)]
        for group in sorted({group for left, right in sides if places.get(left) != places.get(right) for group in (left, right)}):
            found[group].append(cut)
    return found


class Patience:
    """Holds moves back until their clients have stayed."""

    def __init__(self) -> None:
        self._since: dict[tuple[RangeId, str], float] = {}
        """Range and place → since when every plan has wanted this move."""
        self._left: dict[RangeId, tuple[float, list[StoreId | None]]] = {}
        """Range → when it last followed its clients, and the leaseholders that it has left."""

    @property
    def is_waiting(self) -> bool:
        """Whether the last plan had moves."""
        return bool(self._since)

    def due(self, moves: Sequence[HomeMove], now: float) -> list[HomeMove]:
        """Take the moves of a plan, and return those to make now."""
        self._left = {range_id: left for range_id, left in self._left.items() if now - left[0] < REMEMBERED_S}
        self._since = {(move.range_id, move.home.place): self._since.get((move.range_id, move.home.place), now) for move in moves}
        found = []
        for move in moves:
            returns = sum([holder in move.home.nearest for holder in self._left.get(move.range_id, (now, []))[1]])
            wait_s = ORACLE_PATIENCE_S if move.range_id == SYSTEM_RANGE else PATIENCE_S * 2**returns
            if now - move.home.traffic.age_s - self._since[move.range_id, move.home.place] >= wait_s:
                found.append(move)
        return [move for move in found if move.range_id != SYSTEM_RANGE] or found

    def note_move(self, head: RangeView, now: float) -> None:
        """Note that a group leaves its leaseholder."""
        self._left[head.desc.range_id] = now, [*self._left.get(head.desc.range_id, (now, []))[1], head.leaseholder]
