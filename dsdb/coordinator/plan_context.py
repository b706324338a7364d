"""The context of one plan: the view of the cluster, moves planned and under way, and facts that several decisions need.

Invariants:
- A store receives one replica at a time, and sends one; `repairs_max` for ranges that lack a copy.
- A range has one move at a time.
- Moves that are planned or under way count as done, so that two plans never fill the same gap.
- A store whose disk is filled above `view.FULL_PART` gets no replicas.
- Every planned change of replicas has passed `safety`.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Sequence
from itertools import combinations

import msgspec

from dsdb.coordinator.moves import ChangeReplicas, Move, SplitRange, Target, TransferLease
from dsdb.coordinator.placement import REPLICAS, Locality, Placement, replication_factor
from dsdb.coordinator.safety import refusal_of_change, shortfall
from dsdb.coordinator.view import ClusterView, RangeView, StoreView
from dsdb.kv.ids import RangeId, StoreId

Misfit = tuple[int, int]
"""How badly replicas are placed: how many their constraints lack, and then the overlap of their localities."""
_WIDEST_TIER_WEIGHT, _TIER_BITS = 1 << 48, 6
"""A common tier weighs 64 times the next.  Nine replicas form 36 pairs, so no spread over zones makes up for a shared region."""


class Settings(msgspec.Struct, frozen=True, kw_only=True):
    """Limits and margins of plans."""

    moves_max: int = 64
    """Changes of replicas under way in the cluster."""
    repairs_max: int = 4
    """Replicas that a store receives at a time, and sends, for ranges that lack a copy.  The steps of one leave the disks idle."""
    transfers_max: int = 64
    """Lease transfers in one plan."""
    replica_part: float = 0.05
    """Margin of replicas, as a part of the mean: smaller differences between two stores cause no move."""
    lease_part: float = 0.05
    """The same margin of leases."""
    splits_max: int = 16
    """Splits under way that give tables their own ranges."""
    load_part: float = 0.15
    """Additional margin if load counts, because load always varies."""
    load_min: float = 100.0
    """Load counts only from this mean of requests per second and store on."""
    bytes_min: int = 64 << 20
    """Bytes count only from this mean size of a store on."""


class PlacementFacts(msgspec.Struct, frozen=True):
    """What a placement means for the current stores.

    factor: the number of voters that a range gets; hosts: how many hosts the placement allows;
    factor_anywhere: the factor without constraints; least_misfit: the least `misfit` that `factor` voters can have;
    is_preferred_there: an allowed store meets the lease preference.
    """

    factor: int
    hosts: int
    factor_anywhere: int
    least_misfit: Misfit
    is_preferred_there: bool


class PlanContext:
    """Collects the moves of one plan, and counts what they change."""

    def __init__(self, view: ClusterView, underway: Sequence[Move], settings: Settings, backing_off: Collection[RangeId] = ()) -> None:
        self.view = view
        self.settings = settings
        self.moves: list[Move] = []
        self.busy: set[RangeId] = set(backing_off)
        """Ranges with a move, and those that back off after a failed one."""
        self.receiving: Counter[StoreId] = Counter()
        """Stores that receive new replicas, and how many."""
        self.sending: Counter[StoreId] = Counter()
        """Leaseholders that send Raft snapshots to new replicas, and how many."""
        self.lease_movers: set[StoreId] = set()
        """Stores that a lease moves from or to."""
        self.replicas: dict[StoreId, int] = {}
        """Replicas by store after all moves.  A change that the view already shows counts once."""
        self.leases: dict[StoreId, int] = {}
        """Leases by store after all moves."""
        self.requests_per_s = {store_id: view.totals[store_id].requests_per_s for store_id in view.stores}
        """Of the ranges that each store leads now."""
        self._through: dict[RangeId, set[StoreId]] = {}
        """Range with a change of replicas → the stores that will have its replicas."""
        self.changes = 0
        """Changes of replicas, planned and under way; likewise `transfers` of leases, and `splits`."""
        self.transfers = 0
        self.splits = 0
        self._facts: dict[int, PlacementFacts] = {}
        """PlacementFacts by the id() of a placement, which the view keeps alive as long as the plan lasts."""
        for store_id in view.stores:
            totals = view.totals[store_id]
            self.replicas[store_id] = totals.replicas
            self.leases[store_id] = totals.leases
        stores = [store for _, store in sorted(view.stores.items())]
        takers = [store for store in stores if store.takes_replicas and not view.is_nearly_full(store)]
        self.takers = sorted(takers, key=lambda store: (_doubt(store), self.replicas[store.store_id], store.store_id))
        """Stores that may get replicas: the most reliable first, then the emptiest."""
        self.keepers = {store.store_id: store for store in stores if store.keeps_replicas}
        """Stores whose replicas may stay."""
        self._last_resorts = [store for store in self.keepers.values() if store.is_last_resort and not view.is_nearly_full(store)]
        """Slow stores, which may only replace dead ones."""
        self.has_localities = any(store.locality for store in stores)
        for move in underway:
            self._count_move(move)

    def ignore_pinned(self) -> None:
        """From now on, neither count nor move the ranges that were placed by processor time."""
        for range_id in sorted(self.view.pinned.keys() & self.view.ranges.keys() - self.busy):
            found = self.view.ranges[range_id]
            self.busy.add(range_id)
            for store_id in self.stores_of(range_id) & self.replicas.keys():
                self.replicas[store_id] -= 1
            if found.leaseholder is not None and found.leaseholder in self.requests_per_s:
                self.leases[found.leaseholder] -= 1
                self.requests_per_s[found.leaseholder] -= found.requests_per_s

    def moves_freely(self, range_id: RangeId) -> bool:
        """Say whether a range may be moved for balance: it has no move, and is alone or the head of a group that is together."""
        return range_id not in self.busy and range_id not in self.view.apart and self.view.groups.get(range_id, (range_id,))[0] == range_id

    # ---- Moves ----

    def plan(self, move: Move) -> None:
        """Add a move to the plan."""
        self.moves.append(move)
        self._count_move(move)

    def _count_move(self, move: Move) -> None:
        self.busy.add(move.range_id)
        if isinstance(move, TransferLease):
            self.transfers += 1
            self._count_lease(move, move.to)
            return
        if isinstance(move, SplitRange):
            self.splits += 1
            return
        self.changes += 1
        if move.takes_lease_along:
            self._count_lease(move, move.add[0].store_id)
            if self._leaseholder(move.range_id) is None:
                self.leases[move.add[0].store_id] = self.leases.get(move.add[0].store_id, 0) + 1
        on = self.stores_of(move.range_id)
        for target in move.add:
            self.receiving[target.store_id] += 1
            if target.store_id not in on:
                self.replicas[target.store_id] = self.replicas.get(target.store_id, 0) + 1
        if move.add:
            self.sending[move.leaseholder] += 1
        for store_id in move.remove:
            if store_id in on:
                self.replicas[store_id] = self.replicas.get(store_id, 0) - 1
        self._through[move.range_id] = (on | {target.store_id for target in move.add}).difference(move.remove)

    def _count_lease(self, move: Move, to: StoreId) -> None:
        self.lease_movers |= {move.leaseholder, to}
        if self._leaseholder(move.range_id) == move.leaseholder:
            self.leases[move.leaseholder] = self.leases.get(move.leaseholder, 0) - 1
            self.leases[to] = self.leases.get(to, 0) + 1

    def _leaseholder(self, range_id: RangeId) -> StoreId | None:
        found = self.view.ranges.get(range_id)
        return None if found is None else found.leaseholder

    def stores_of(self, range_id: RangeId) -> set[StoreId]:
        """Return the stores that will have replicas of a range after its move."""
        if range_id in self._through:
            return self._through[range_id]
        found = self.view.ranges.get(range_id)
        return set() if found is None else {member.store_id for member in found.desc.replicas}

    def is_safe(self, range_view: RangeView, *, add: Sequence[StoreView] = (), remove: Sequence[StoreId] = ()) -> bool:
        """Say whether `safety` allows a change of replicas."""
        return self.refusal(range_view, add=add, remove=remove) is None

    def refusal(self, range_view: RangeView, *, add: Sequence[StoreView] = (), remove: Sequence[StoreId] = ()) -> str | None:
        """Say why `safety` refuses a change of replicas; None if it allows the change."""
        placement = self.view.placements.of(range_view.desc)
        factor = self.facts(placement).factor_anywhere
        return refusal_of_change(self.view.stores, range_view.desc, placement, factor, add=add, remove=remove)

    def may_lead(self, range_view: RangeView, store_id: StoreId) -> bool:
        """Say whether a store takes leases, is not behind, and meets the range's lease preference at least as well as its leaseholder."""
        stores, placement = self.view.stores, self.view.placements.of(range_view.desc)
        store, holder = stores.get(store_id), stores.get(range_view.leaseholder or StoreId(0))
        if store is None or holder is None or not store.takes_replicas or not placement.allows(store.locality):
            return False
        if (range_view.desc.range_id, store_id) in self.view.behind:
            return False
        return placement.prefers(store.locality) or not placement.prefers(holder.locality)

    def change(self, range_view: RangeView, reason: str, *, add: Sequence[StoreView] = (), remove: Sequence[StoreId] = ()) -> bool:
        """Plan a change of replicas if `safety` allows it.  Return whether it is planned."""
        assert range_view.leaseholder is not None, range_view
        if not self.is_safe(range_view, add=add, remove=remove):
            return False
        targets = tuple(Target(store.store_id, store.node_id) for store in add)
        self.plan(
            ChangeReplicas(desc=range_view.desc, leaseholder=range_view.leaseholder, add=targets, remove=tuple(remove), reason=reason)
        )
        return True

    def transfer(self, range_view: RangeView, to: StoreId, reason: str) -> None:
        """Plan the transfer of a lease."""
        assert range_view.leaseholder is not None, range_view
        self.plan(TransferLease(desc=range_view.desc, leaseholder=range_view.leaseholder, to=to, reason=reason))

    def split(self, range_view: RangeView, key: bytes, reason: str) -> None:
        """Plan the split of a range."""
        assert range_view.leaseholder is not None, range_view
        self.plan(SplitRange(desc=range_view.desc, leaseholder=range_view.leaseholder, key=key, reason=reason))

    @property
    def has_room(self) -> bool:
        """Whether another change of replicas may begin."""
        return self.changes < self.settings.moves_max

    # ---- PlacementFacts ----

    def facts(self, placement: Placement) -> PlacementFacts:
        """Return what a placement means for the current stores."""
        found = self._facts.get(id(placement))
        if found is None:
            keepers = list(self.keepers.values())
            stores = [store for store in keepers if placement.allows(store.locality)]
            hosts = len({store.host for store in stores})
            factor = replication_factor(placement, hosts)
            found = self._facts[id(placement)] = PlacementFacts(
                factor=factor,
                hosts=hosts,
                factor_anywhere=replication_factor(placement, len({store.host for store in keepers})),
                least_misfit=_least_misfit(placement, stores, factor),
                is_preferred_there=any(store.takes_replicas and placement.prefers(store.locality) for store in stores),
            )
        return found

    def best_store(
        self,
        range_view: RangeView,
        kept: Sequence[StoreView],
        placement: Placement,
        *,
        must_lead: bool = False,
        may_wait: bool = False,
        at_once: int = 1,
        replaces_dead: bool = False,
        avoids_failing: bool = False,
    ) -> tuple[StoreView | None, bool]:
        """Choose a store for a new replica of a range.  Return it, or None if none is free now, and whether one may be free later.

        It is the store with the least `misfit` beside those in `kept`; then one with a learner of the range; then one with its group;
        then the least busy; then the most reliable; then the emptiest.
        must_lead: choose only among stores that meet the lease preference;
        may_wait: choose none while a store with less misfit is busy or not yet reliable;
        at_once: a store that receives so many replicas is busy; replaces_dead: a new or slow store will do if no reliable one fits;
        avoids_failing: choose only among the stores that have failed least often to get a replica.
        """
        members = {member.store_id for member in range_view.desc.voters}
        learners = {member.store_id for member in range_view.desc.replicas} - members
        mates = self._stores_of_group(range_view) - members
        candidates = self._candidates(members, kept, placement, with_last_resorts=replaces_dead)
        if avoids_failing and self.view.failed_adds:
            candidates = self._least_failing(list(candidates))

        best: StoreView | None = None
        best_key = ((0, 0), False, False, 0)
        needs_reliable = len(members) >= REPLICAS and not replaces_dead
        fits: list[Misfit] = []
        for store in candidates:
            if store.why_slow and fits:
                break
            store_id = store.store_id
            if must_lead and not placement.prefers(store.locality):
                continue
            fits.append(_misfit_beside(placement, store, kept) if self.has_localities else (0, 0))
            # A replacement waits for the store to which its group goes, or it would be copied twice.
            is_taken = self.receiving[store_id] >= at_once and (store_id not in mates or len(members) < REPLICAS)
            needs_reliable |= store.is_reliable and len(members) >= REPLICAS
            if is_taken or (needs_reliable and not store.is_reliable):
                continue
            key = (fits[-1], store_id not in learners, store_id not in mates, self.receiving[store_id])
            if best is None or key < best_key:
                best, best_key = store, key
                if key == ((0, 0), not learners, not mates, 0):
                    break
        if best is None:
            return None, bool(fits)
        must_wait = self.receiving[best.store_id] >= at_once or (may_wait and min(fits) < best_key[0])
        return None if must_wait else best, True

    def _stores_of_group(self, range_view: RangeView) -> set[StoreId]:
        """Return the stores that will have a replica of any range in a range's group."""
        return {store_id for mate in self.view.groups.get(range_view.desc.range_id, ()) for store_id in self.stores_of(mate)}

    def _candidates(
        self, members: Collection[StoreId], kept: Sequence[StoreView], placement: Placement, *, with_last_resorts: bool
    ) -> Iterable[StoreView]:
        """Return the stores that a placement allows for a further replica, beside the voters and the machines of the kept ones."""
        hosts = {store.host for store in kept}
        stores = self.takers + self._last_resorts if with_last_resorts else self.takers
        return (store for store in stores if store.store_id not in members and store.host not in hosts and placement.allows(store.locality))

    def _least_failing(self, stores: Sequence[StoreView]) -> list[StoreView]:
        failures = [self.view.failed_adds.get(store.store_id, 0) for store in stores]
        least = min(failures, default=0)
        return [store for store, count in zip(stores, failures) if count == least]


def _doubt(store: StoreView) -> int:
    """Rank a store by how likely it is to leave soon."""
    return 2 * (not store.is_reliable) + store.is_newcomer


def misfit(placement: Placement, stores: Sequence[StoreView]) -> Misfit:
    """Rate the stores of a range's voters.  Lower is better."""
    return shortfall(placement, stores), overlap_of(stores)


def _misfit_beside(placement: Placement, store: StoreView, others: Sequence[StoreView]) -> Misfit:
    """Rate a further store, without the overlap that the others have anyway."""
    lacking = shortfall(placement, [*others, store]) if placement.constraints else 0
    return lacking, sum([overlap(store.locality, other.locality) for other in others])


def _least_misfit(placement: Placement, stores: Sequence[StoreView], count: int) -> Misfit:
    """Return the least misfit that `count` stores on different hosts can have, by a greedy choice."""
    chosen: list[StoreView] = []
    for _ in range(count):
        hosts = {store.host for store in chosen}
        free = [store for store in stores if store.host not in hosts]
        if not free:
            break
        chosen.append(min(free, key=lambda store: (_misfit_beside(placement, store, chosen), store.store_id)))
    return misfit(placement, chosen)


def overlap(one: Locality, other: Locality) -> int:
    """Weigh the tiers that two localities have in common, from the widest."""
    common, weight = 0, _WIDEST_TIER_WEIGHT
    for tier, other_tier in zip(one, other):
        if tier != other_tier:
            break
        common += weight or 1
        weight >>= _TIER_BITS
    return common


def overlap_of(stores: Sequence[StoreView]) -> int:
    """Sum the overlaps of the localities of all pairs of stores."""
    return sum([overlap(one.locality, other.locality) for one, other in combinations(stores, 2)])
