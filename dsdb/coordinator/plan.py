"""Plans moves: a pure function from a view of the cluster and the moves under way to new moves.

    ranges that changed ─ may_need_repair ─▶ faulty ranges ─ repair ─▶ moves ─▶ align groups ─ no moves? ─▶ balance replicas, leases

Invariants:
- The plan depends only on the view and the moves under way.  A healthy, balanced cluster gets no moves.
- A range has one move at a time.  `plan_context` limits the moves of a store and of the cluster.
- Repair comes before balance.
- `steps` yields after some milliseconds of work, so that its caller can let the event loop run.

Cost: only ranges that changed since the last plan are checked (3 µs each).  Repairing a range examines all stores.  Balancing examines
all stores, and the ranges of unbalanced ones.  So a plan for 100,000 unchanged ranges costs next to nothing.
"""

import heapq
from collections.abc import Collection, Iterator, Sequence

from dsdb.coordinator.balance import balance_leases, balance_replicas, spread_large_indexes
from dsdb.coordinator.groups.alignment import align_groups
from dsdb.coordinator.moves import Move
from dsdb.coordinator.plan_context import PlanContext, Settings
from dsdb.coordinator.repair import Verdict, drain_leases, may_need_repair, repair
from dsdb.coordinator.view import ClusterView
from dsdb.kv.ids import RangeId

CHECKED_AT_ONCE = 500
"""Ranges checked between two yields."""
REPAIRED_MAX = 500
"""Faulty ranges that one plan tries to repair: those with fewest good voters first, then by id."""


def plan(
    view: ClusterView, underway: Sequence[Move] = (), settings: Settings | None = None, backing_off: Collection[RangeId] = ()
) -> list[Move]:
    """Return the moves that repair or balance the cluster."""
    found: list[Move] = []
    for _ in steps(view, underway, settings or Settings(), found, backing_off):
        pass
    return found


def steps(
    view: ClusterView, underway: Sequence[Move], settings: Settings, found: list[Move], backing_off: Collection[RangeId] = ()
) -> Iterator[None]:
    """Add the planned moves to `found`, yielding after some milliseconds of work.  The view must not change before the end.

    backing_off: ranges to leave alone, because their last move failed.
    """
    context = PlanContext(view, underway, settings, backing_off)
    yield from _find_faulty(context)
    yield
    drain_leases(context)
    yield
    yield from _repair(context)
    if view.is_being_cut:
        found += context.moves
        return
    yield from align_groups(context)
    # The numbers of replicas and leases mislead while only a part of a group has moved.
    if not context.moves and not view.targets and not any(move.range_id in view.groups for move in underway):
        yield
        context.ignore_pinned()
        yield from spread_large_indexes(context)
        yield from balance_replicas(context)
        yield
        yield from balance_leases(context)
    found += context.moves


def _find_faulty(context: PlanContext) -> Iterator[None]:
    view = context.view
    for number, range_id in enumerate(sorted(view.unchecked)):
        if may_need_repair(context, view.ranges[range_id]):
            view.faulty.add(range_id)
        else:
            view.faulty.discard(range_id)
        if number % CHECKED_AT_ONCE == CHECKED_AT_ONCE - 1:
            yield
    view.unchecked.clear()


def _repair(context: PlanContext) -> Iterator[None]:
    view = context.view

    waiting: list[tuple[int, RangeId]] = []
    for number, range_id in enumerate(view.faulty):
        good = sum(member.store_id in context.keepers for member in view.ranges[range_id].desc.voters)
        waiting.append((good, range_id))
        if number % CHECKED_AT_ONCE == CHECKED_AT_ONCE - 1:
            yield
    for _, range_id in heapq.nsmallest(REPAIRED_MAX, waiting):
        if not context.has_room:
            return
        if repair(context, view.ranges[range_id]) in (Verdict.SOUND, Verdict.HOPELESS):
            view.faulty.discard(range_id)
        yield
