"""Balances stores: plans moves of replicas and leases from overloaded stores to underloaded ones.

    weight of a store = replicas ÷ mean + BYTES_WEIGHT × bytes ÷ mean,    or    leases ÷ mean + LOAD_WEIGHT × load ÷ mean

Invariants:
- Each move either spreads the large ranges of an index more evenly, or keeps them as even and lowers the sum of the squared weights by
  at least a margin.  So moves never go in a circle, and small differences cause none.
- A group counts as all its ranges.  Only its head is moved here, and the others follow (`groups.alignment`).
- A replica never moves closer to the others of its range, away from the leaseholder's store, or against a placement.
- Only healthy ranges on reliable stores (`safety`) give up replicas.  The system range never moves for balance: every statement needs
  it, and one range more or less does not fill a store.
- A lease only moves to a store that accepts leases and has a voter of the range.  If load counts, a plan moves at most one lease from or
  to a store, because its load there is only known afterwards.  If only the number counts, it moves many.
- A lease that is near its clients stays near them (`load.homes`).
- A range with one replica has no other voter.  Its lease moves with its replica, and only among the processes of one machine: they fail
  together, so the range is as safe as before.
- The system range's lease is neither counted nor moved.  So a small cluster's few leases stay on the same store, next to the oracle, which
  saves each statement a message.

Not here: the balance of processor time (`load`).  The ranges that it has placed do not count here.
"""

import heapq
from collections import Counter
from collections.abc import Iterable, Iterator

import msgspec

from dsdb.coordinator.plan_context import PlanContext, overlap, overlap_of
from dsdb.coordinator.view import RangeView, StoreState, StoreView, is_joint, large_index_of, voters_of
from dsdb.kv.ids import SYSTEM_RANGE, RangeId, StoreId

BYTES_WEIGHT = 0.3
"""Weight of a store's bytes relative to its number of replicas."""
LOAD_WEIGHT = 1.0
"""Weight of a store's requests relative to its number of leases."""
TARGETS_MAX = 4
"""How many of the emptiest stores are tried as targets for a full one, and how many of those nearest to it."""
SPREAD_GAP = 2
"""The least difference between two stores' replicas of an index that a move makes smaller."""
EXAMINED_MAX = 1000
"""How many ranges of a store are examined to find one to move."""
SLICE = 256
"""Ranges examined between two yields to the event loop."""


class Scale(msgspec.Struct, frozen=True):
    """Weights.  one: of a replica or lease; unit: of a byte, or of a request per second; margin: the least gain of a move."""

    one: float
    unit: float
    margin: float


def _scale(count: float, rest: float, rest_min: float, weight: float, stores: int, part: float, rest_part: float) -> Scale:
    mean_count, mean_rest = max(count / stores, 1e-9), rest / stores
    if mean_rest < rest_min:
        return Scale(1 / mean_count, 0.0, part)
    return Scale(1 / mean_count, weight / mean_rest, part + rest_part)


def spread_large_indexes(context: PlanContext) -> Iterator[None]:
    """Plan moves that give each store its share of each large index, so that all nodes can scan it.  Yields between slices of work.

    A range that splits keeps its stores, so a table that grows would otherwise stay on a few of them.
    """
    view = context.view
    takers = [store for store in context.takers if store.is_reliable and store.store_id not in view.failed_adds]
    for index, large in sorted(view.large.items()):
        counts = _large_replicas(context, index)
        gap = max(SPREAD_GAP, context.settings.replica_part * counts.total() / max(len(takers), 1))
        for source in sorted(context.takers, key=lambda store: (-counts[store.store_id], store.store_id)):
            free = [store for store in takers if store.store_id not in context.receiving]
            targets = [(float(counts[store.store_id]), store) for store in free if counts[source.store_id] - counts[store.store_id] >= gap]
            if not targets or not context.has_room:
                break
            alone = [range_id for range_id in large.range_ids & view.replicas_on[source.store_id] if range_id not in view.groups]
            for _, target in _targets_for(source, sorted(targets, key=lambda pair: pair[0])):
                yield
                if (range_view := next(_movable(context, alone, source, target), None)) is not None:
                    have, want = counts[source.store_id], counts[target.store_id]
                    reason = f"balance: store {source.store_id} has {have} large ranges of an index, store {target.store_id} {want}"
                    context.change(range_view, reason, add=(target,), remove=(source.store_id,))
                    counts.update({source.store_id: -1, target.store_id: 1})
                    break


def _large_replicas(context: PlanContext, index: bytes) -> Counter[StoreId]:
    """Count the replicas of an index's large ranges that each store has after all moves."""
    large = context.view.large[index]
    counts = large.replicas.copy()
    for range_id in large.range_ids & context.busy:
        counts.subtract([member.store_id for member in context.view.ranges[range_id].desc.replicas])
        counts.update(context.stores_of(range_id))
    return counts


def balance_replicas(context: PlanContext) -> Iterator[None]:
    """Plan moves of replicas from full stores to empty ones.  Yields between slices of work."""
    stores = [store for store in context.view.stores.values() if store.takes_replicas]
    if len(stores) < 2:
        return
    totals, settings = context.view.totals, context.settings
    count = float(sum(context.replicas[store.store_id] for store in stores))
    size = float(sum(totals[store.store_id].bytes for store in stores))
    scale = _scale(count, size, settings.bytes_min, BYTES_WEIGHT, len(stores), settings.replica_part, settings.replica_part)

    def weight(store: StoreView) -> float:
        return context.replicas[store.store_id] * scale.one + totals[store.store_id].bytes * scale.unit

    ranked = sorted((weight(store), store.store_id) for store in stores)
    takers = {store.store_id for store in context.takers if store.is_reliable and store.store_id not in context.receiving}
    takers -= context.view.failed_adds.keys()
    targets = [(fill, context.view.stores[store_id]) for fill, store_id in ranked if store_id in takers]
    for fill, store_id in reversed(ranked):
        if not targets or not context.has_room or fill - targets[0][0] < scale.one + scale.margin:
            return
        source = context.view.stores[store_id]
        for low, target in _targets_for(source, [pair for pair in targets if fill - pair[0] >= scale.one + scale.margin]):
            yield
            range_view = _replica_for(context, source, target, fill - low, scale)
            if range_view is not None:
                have, want = context.replicas[store_id], context.replicas[target.store_id]
                reason = f"balance: store {store_id} has {have} replicas, store {target.store_id} {want}"
                context.change(range_view, reason, add=(target,), remove=(store_id,))
                targets.remove((low, target))
                break


def _targets_for(source: StoreView, targets: list[tuple[float, StoreView]]) -> list[tuple[float, StoreView]]:
    """Choose the stores to try for a replica of `source`.  targets: with their weights, the emptiest first.

    The emptiest stores may all lie in zones that have a replica of every range.  A move within the source's own locality never brings
    replicas closer together, so the nearest stores are tried too.
    """
    nearest = heapq.nsmallest(TARGETS_MAX, targets[TARGETS_MAX:], key=lambda pair: -overlap(source.locality, pair[1].locality))
    return targets[:TARGETS_MAX] + [pair for pair in nearest if overlap(source.locality, pair[1].locality)]


def _replica_for(context: PlanContext, source: StoreView, target: StoreView, difference: float, scale: Scale) -> RangeView | None:
    """Find a range whose replica may move from `source` to `target` and makes their weights more equal."""
    view = context.view
    for range_view in _movable(context, view.replicas_on[source.store_id], source, target):
        group = view.group_of(range_view.desc.range_id)
        if difference < sum([scale.one + member.size_bytes * scale.unit for member in group]) + scale.margin:
            continue
        indexes = Counter(filter(None, map(large_index_of, group)))
        spread = {index: _large_replicas(context, index) for index in indexes}
        if all(counts[source.store_id] - counts[target.store_id] >= indexes[index] for index, counts in spread.items()):
            return range_view
    return None


def _movable(context: PlanContext, range_ids: Iterable[RangeId], source: StoreView, target: StoreView) -> Iterator[RangeView]:
    """Yield those of some ranges on `source` whose replica may move to `target`."""
    view = context.view
    on_target = view.replicas_on[target.store_id]
    looked = 0
    for range_id in sorted(range_ids):
        if range_id in on_target or not context.moves_freely(range_id) or range_id in view.faulty or range_id == SYSTEM_RANGE:
            continue
        looked += 1
        if looked > EXAMINED_MAX:
            return
        range_view = view.ranges[range_id]
        is_free = range_view.leaseholder not in (None, source.store_id) and range_view.leaseholder not in context.sending
        if not is_free or range_view.is_changing or is_joint(range_view.desc):
            continue
        if fits(context, range_view, source, target) and context.is_safe(range_view, add=(target,), remove=(source.store_id,)):
            yield range_view


def fits(context: PlanContext, range_view: RangeView, source: StoreView, target: StoreView) -> bool:
    """Say whether a range would be placed as well on `target` as on `source`, and has a live leaseholder."""
    stores = context.view.stores
    placement = context.view.placements.of(range_view.desc)
    if not placement.allows(target.locality):
        return False
    voters = voters_of(range_view.desc)
    if source.store_id not in voters:
        return False
    rest = [stores[store_id] for store_id in voters if store_id != source.store_id and store_id in stores]
    if any(store.host == target.host for store in rest):
        return False
    is_preferred = placement.prefers(source.locality) and placement.lease_preference
    if is_preferred and not any(placement.prefers(store.locality) for store in [*rest, target]):
        return False
    leaseholder = stores.get(range_view.leaseholder or StoreId(0))
    if leaseholder is None or leaseholder.state is not StoreState.LIVE:
        return False
    return not context.has_localities or overlap_of([*rest, target]) <= overlap_of([*rest, source])


def balance_leases(context: PlanContext) -> Iterator[None]:
    """Plan moves of leases from stores with many leases or much load to those with less.  Yields between slices of work."""
    stores = [store for store in context.view.stores.values() if store.takes_replicas]
    if len(stores) < 2:
        return
    requests, settings = context.requests_per_s, context.settings
    count = float(sum(context.leases[store.store_id] for store in stores))
    load = sum(requests[store.store_id] for store in stores)
    scale = _scale(count, load, settings.load_min, LOAD_WEIGHT, len(stores), settings.lease_part, settings.load_part)
    weights = {store.store_id: context.leases[store.store_id] * scale.one + requests[store.store_id] * scale.unit for store in stores}
    lowest = min(weights.values())
    for store_id in sorted(weights, key=lambda store_id: (-weights[store_id], store_id)):
        if context.transfers >= settings.transfers_max or weights[store_id] - lowest < scale.one + scale.margin:
            return
        if not scale.unit:
            yield from _spread_leases(context, store_id, weights, scale)
            continue
        if store_id in context.lease_movers:
            continue
        yield
        choice = _lease_for(context, store_id, weights, scale)
        if choice is not None:
            range_view, to = choice
            have, want = requests[store_id], requests[to]
            _move_lease(context, range_view, to, f"{_counted(context, store_id, to)}, and {have:.0f} and {want:.0f} requests/s")


def _move_lease(context: PlanContext, range_view: RangeView, to: StoreId, reason: str) -> None:
    voters = voters_of(range_view.desc)
    if to in voters:
        context.transfer(range_view, to, reason)
    else:
        context.change(range_view, reason, add=(context.view.stores[to],), remove=voters)


def _counted(context: PlanContext, source: StoreId, to: StoreId) -> str:
    return f"balance: store {source} has {context.leases[source]} leases, store {to} {context.leases[to]}"


def _spread_leases(context: PlanContext, source: StoreId, weights: dict[StoreId, float], scale: Scale) -> Iterator[None]:
    """Move leases from a store to those with fewest, in descending order of range ids, until they are equal.  Updates `weights`."""
    for number, range_id in enumerate(sorted(context.view.leases_on[source], reverse=True)):
        if number % SLICE == 0:
            yield
        if context.transfers >= context.settings.transfers_max or weights[source] - min(weights.values()) < scale.one + scale.margin:
            return
        range_view = context.view.ranges[range_id]
        to = min(_takers(context, range_view, source, weights), key=lambda store_id: (weights[store_id], store_id), default=None)
        weight = scale.one * len(context.view.groups.get(range_id, (range_id,)))
        if to is not None and weights[source] - weights[to] >= weight + scale.margin:
            _move_lease(context, range_view, to, _counted(context, source, to))
            weights[source] -= weight
            weights[to] += weight


def _takers(context: PlanContext, range_view: RangeView, source: StoreId, weights: dict[StoreId, float]) -> list[StoreId]:
    """Return the stores that may get the lease of a range; none while the range must not change."""
    view = context.view
    if (
        range_view.desc.range_id == SYSTEM_RANGE
        or not context.moves_freely(range_view.desc.range_id)
        or range_view.is_changing
        or is_joint(range_view.desc)
    ):
        return []
    placement = view.placements.of(range_view.desc)
    keeps_to = bool(placement.lease_preference) and placement.prefers(view.stores[source].locality)
    others = [store_id for store_id in voters_of(range_view.desc) if store_id != source and store_id in weights]
    others = [store_id for store_id in others if (range_view.desc.range_id, store_id) not in view.behind]
    if len(range_view.desc.replicas) == 1:
        others = _other_processes(context, range_view, view.stores[source])
    others = [store_id for store_id in others if store_id in view.homes.get(range_view.desc.range_id, others)]
    return [store_id for store_id in others if not keeps_to or placement.prefers(view.stores[store_id].locality)]


def _other_processes(context: PlanContext, range_view: RangeView, source: StoreView) -> list[StoreId]:
    """Return the other processes of a store's machine that may get the only replica of a range now."""
    if not source.is_process or not context.has_room or source.store_id in context.sending:
        return []
    if range_view.desc.range_id in context.view.faulty:
        return []
    return [
        store.store_id
        for store in context.takers
        if store.is_process and store.host == source.host and store.store_id != source.store_id
        if store.is_reliable and store.store_id not in context.receiving and fits(context, range_view, source, store)
        if context.is_safe(range_view, add=(store,), remove=(source.store_id,))
    ]


def _lease_for(context: PlanContext, source: StoreId, weights: dict[StoreId, float], scale: Scale) -> tuple[RangeView, StoreId] | None:
    """Find the lease, and the voter to move it to, that makes two stores most equal.  Among equals choose the highest range id."""
    view = context.view
    led: list[RangeId] = sorted(view.leases_on[source], reverse=True)
    most = weights[source] - min(weight for store_id, weight in weights.items() if store_id not in context.lease_movers)
    best: tuple[float, RangeView, StoreId] | None = None
    for range_id in led[:EXAMINED_MAX]:
        range_view = view.ranges[range_id]
        weight = sum([scale.one + member.requests_per_s * scale.unit for member in view.group_of(range_id)])
        if most < weight + scale.margin or (best is not None and 2 * weight * (most - weight) <= best[0] + 1e-9):
            continue  # no target could be better, so skip the slower search for allowed ones
        for to in _takers(context, range_view, source, weights):
            if to in context.lease_movers:
                continue
            # The amount by which the sum of squared weights decreases.
            gain = 2 * weight * (weights[source] - weights[to] - weight)
            if weights[source] - weights[to] >= weight + scale.margin and (best is None or gain > best[0] + 1e-9):
                best = (gain, range_view, to)
    return None if best is None else (best[1], best[2])
