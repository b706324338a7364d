"""Scattering: spreads chosen ranges, such as those of a table, evenly over the stores.  Other ranges on these stores do not count.

Invariants:
- Each move takes from the store with most of the chosen ranges and makes none as full as that, so repeated scattering comes to an end.
- A range waits while it moves or needs repair, and while its new store is receiving another replica or has only just joined.
- A range that would depend on newcomers waits too, and its lease moves meanwhile.
- A range in a group takes the group along.
- Moves respect placements and never bring replicas closer together.
"""

from collections.abc import Sequence

from dsdb.coordinator.placement import Placement
from dsdb.coordinator.plan_context import PlanContext, overlap_of
from dsdb.coordinator.safety import DEPENDS_ON_NEWCOMERS
from dsdb.coordinator.view import RangeView, StoreView, is_joint, voters_of
from dsdb.kv.ids import RangeId, StoreId

REASON = "scattered"
_GAP = 2
"""Least difference between two stores' numbers of chosen ranges that causes a move."""


def scatter(context: PlanContext, range_ids: Sequence[RangeId]) -> dict[RangeId, StoreView | None]:
    """Plan the next moves.  Return the ranges that must wait for a later call, each with the store that it waits for, if any."""
    view = context.view
    heads = {view.group_of(range_id)[0].desc.range_id for range_id in range_ids if range_id in view.ranges}
    chosen = [view.ranges[range_id] for range_id in sorted(heads)]
    replicas = {store.store_id: 0 for store in context.takers}
    leases = dict(replicas)
    for range_view in chosen:
        for store_id in context.stores_of(range_view.desc.range_id):
            replicas[store_id] = replicas.get(store_id, 0) + 1
        if range_view.leaseholder is not None:
            leases[range_view.leaseholder] = leases.get(range_view.leaseholder, 0) + 1
    left: dict[RangeId, StoreView | None] = {}
    for range_view in chosen:
        is_settled = range_view.leaseholder is not None and not range_view.is_changing and not is_joint(range_view.desc)
        is_moving = any(member.desc.range_id in context.busy for member in view.group_of(range_view.desc.range_id))
        if not is_settled or is_moving or range_view.desc.range_id in view.faulty:
            left[range_view.desc.range_id] = None
            continue
        newcomers: list[StoreView] = []
        if (taker := _move_replica(context, range_view, replicas, newcomers)) is None:
            _move_lease(context, range_view, leases)
            taker = next(iter(newcomers), None)
        if taker is not None and range_view.desc.range_id not in context.busy:
            left[range_view.desc.range_id] = taker
    return left


def _move_replica(context: PlanContext, range_view: RangeView, counts: dict[StoreId, int], newcomers: list[StoreView]) -> StoreView | None:
    """Plan to move a replica from the store with most of the chosen ranges to the one with fewest.

    Returns the store to which the range should move, even if the move must wait; None if it should stay.  Appends to `newcomers` the
    stores that were passed over only because the range would depend on newcomers.
    """
    view = context.view
    members = voters_of(range_view.desc)
    placement = view.placements.of(range_view.desc)
    stores = {store_id: view.stores[store_id] for store_id in members if store_id in view.stores}
    fullest = sorted(stores, key=lambda store_id: (-counts.get(store_id, 0), store_id == range_view.leaseholder, store_id))
    takers = [store for store in context.takers if store.store_id not in members and placement.allows(store.locality)]
    takers.sort(key=lambda store: (counts[store.store_id], context.replicas[store.store_id], store.store_id))
    for taker in takers:
        for source in fullest:
            if counts[source] - counts[taker.store_id] < _GAP:
                break
            kept = [store for store_id, store in sorted(stores.items()) if store_id != source]
            if not _is_placed_as_well(placement, kept, stores[source], taker):
                continue
            if taker.is_reliable and (refusal := context.refusal(range_view, add=(taker,), remove=(source,))):
                if refusal == DEPENDS_ON_NEWCOMERS:
                    newcomers += [store for store in [taker, *kept] if store.is_newcomer]
                continue
            if taker.is_reliable and context.has_room and taker.store_id not in context.receiving:
                context.change(range_view, REASON, add=[taker], remove=[source])
                counts[source] -= 1
                counts[taker.store_id] += 1
            return taker
    return None


def _is_placed_as_well(placement: Placement, kept: Sequence[StoreView], source: StoreView, taker: StoreView) -> bool:
    """Tell whether a move leaves the replicas on different machines, no closer together, and with one that may have the lease."""
    if taker.host in {store.host for store in kept}:
        return False
    if placement.lease_preference and not any(placement.prefers(store.locality) for store in [*kept, taker]):
        return False
    return overlap_of([*kept, taker]) <= overlap_of([*kept, source])


def _move_lease(context: PlanContext, range_view: RangeView, counts: dict[StoreId, int]) -> None:
    """Plan to transfer the lease to the voter that leads fewest of the chosen ranges."""
    view, holder = context.view, range_view.leaseholder
    assert holder is not None, range_view
    placement = view.placements.of(range_view.desc)
    stores = [view.stores[store_id] for store_id in voters_of(range_view.desc) if store_id in view.stores]
    is_preferred = placement.prefers(view.stores[holder].locality)
    takers = [store for store in stores if store.takes_replicas and (placement.prefers(store.locality) or not is_preferred)]
    if not takers:
        return
    best = min(takers, key=lambda store: (counts.get(store.store_id, 0), context.leases.get(store.store_id, 0), store.store_id)).store_id
    if counts[holder] - counts.get(best, 0) >= _GAP:
        context.transfer(range_view, best, REASON)
        counts[holder] -= 1
        counts[best] = counts.get(best, 0) + 1
