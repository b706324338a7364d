"""Finds what is wrong with the replicas and the lease of a range, and plans one move that improves it.

    too few good voters ─▶ replace a lost one, or add one     │ enough ─▶ remove a lost one │ too many ─▶ remove one
    range shared with a table that has a placement ─▶ split   │ learner left by a failed change ─▶ remove it
    replicas closer together than necessary ─▶ replace one    │ no voter meets the lease preference ─▶ replace one
    fewer replicas in a region than counted ─▶ replace one    │ lease on a store that should not have it ─▶ transfer it

A voter is lost if its store is dead, its node is being decommissioned, or the placement does not allow its store.  All others are good.

Invariants:
- A replacement is added before the old voter goes.  No move lowers the number of good voters or leaves a range without a live quorum.
- Misplaced voters stay while the placement allows too few stores.  New replicas only go to allowed stores.
- A store that keeps failing to get replicas is chosen only if no other one is allowed.
- A range without a leaseholder or without a quorum is left alone, because no change would be safe.
- If there is no store for a third replica, the replica on a dead store stays.  It may come back, and two voters tolerate no failure either.
"""

import enum
from collections.abc import Sequence

from dsdb.coordinator.placement import REPLICAS, Locality, Placement
from dsdb.coordinator.plan_context import Misfit, PlanContext, misfit
from dsdb.coordinator.view import NodeState, RangeView, StoreState, StoreView, is_joint, voters_of
from dsdb.kv.descriptor import ReplicaKind
from dsdb.kv.ids import StoreId


class Verdict(enum.Enum):
    """The result of trying to repair a range."""

    SOUND = "sound"
    MOVED = "moved"
    LATER = "later"
    """The range needs a repair that may be possible soon."""
    HOPELESS = "hopeless"
    """The range needs a repair that is impossible until a store or the range changes."""


def may_need_repair(context: PlanContext, range_view: RangeView) -> bool:
    """Say whether a range may need a repair.  This check must be fast, because it runs for every range."""
    keepers, placement = context.keepers, context.view.placements.of(range_view.desc)
    replicas = range_view.desc.replicas
    facts = context.facts(placement)
    if not facts.factor <= len(replicas) <= max(placement.replicas, facts.factor):
        return True
    if context.view.placements.split_key_of(range_view.desc) is not None:
        return True
    found = []
    for member in replicas:
        store = keepers.get(member.store_id)
        if store is None or member.kind is not ReplicaKind.VOTER:
            return True
        found.append(store)
    if placement.constraints and not all(placement.allows(store.locality) for store in found):
        return True
    if facts.is_preferred_there and placement.lease_preference and not _has_preferred(placement, found):
        return True
    if context.has_localities and misfit(placement, found) > facts.least_misfit:
        return True
    leaseholder = None if range_view.leaseholder is None else context.view.stores.get(range_view.leaseholder)
    if leaseholder is None or (leaseholder.takes_replicas and not placement.lease_preference):
        return False
    return _is_lease_misplaced(leaseholder, placement, found)


def repair(context: PlanContext, range_view: RangeView) -> Verdict:
    """Plan the next move that a range needs."""
    if range_view.desc.range_id in context.busy:
        return Verdict.LATER
    leaseholder = None if range_view.leaseholder is None else context.view.stores.get(range_view.leaseholder)
    if leaseholder is None or range_view.is_changing or is_joint(range_view.desc) or leaseholder.state is not StoreState.LIVE:
        return Verdict.HOPELESS
    return _Repair(context, range_view, leaseholder).run()


def drain_leases(context: PlanContext) -> None:
    """Plan to move leases away from stores that should have none."""
    view = context.view
    for store_id, store in sorted(view.stores.items()):
        if store.takes_replicas or (store.state is not StoreState.LIVE and not store.is_full):
            continue
        for range_id in sorted(view.leases_on[store_id]):
            if context.transfers >= context.settings.transfers_max:
                return
            range_view = view.ranges[range_id]
            if range_id not in context.busy and not range_view.is_changing and not is_joint(range_view.desc):
                _Repair(context, range_view, store).fix_lease()


def _is_lease_misplaced(leaseholder: StoreView, placement: Placement, voters: Sequence[StoreView]) -> bool:
    if not leaseholder.takes_replicas:
        return any(store.takes_replicas for store in voters)
    if placement.prefers(leaseholder.locality):
        return False
    return any(store.takes_replicas and placement.prefers(store.locality) for store in voters)


def _has_preferred(placement: Placement, voters: Sequence[StoreView]) -> bool:
    return any(placement.prefers(store.locality) for store in voters)


class _Repair:
    """The repair of one range."""

    def __init__(self, context: PlanContext, range_view: RangeView, leaseholder: StoreView) -> None:
        self.context = context
        self.range_view = range_view
        self.leaseholder = leaseholder
        self.placement = context.view.placements.of(range_view.desc)
        self.voters = voters_of(range_view.desc)
        """Stores of all voters."""
        known = context.view.stores
        self.good = [known[store_id] for store_id in self.voters if store_id in known and self._is_good(known[store_id])]
        good_ids = {store.store_id for store in self.good}
        self.lost = sorted((store_id for store_id in self.voters if store_id not in good_ids), key=self._lost_rank)
        """Stores of the voters that should go, in the order of their removal."""
        self.misplaced = [known[store_id] for store_id in self.lost if store_id in context.keepers]
        """Lost voters whose only fault is that the placement does not allow their stores."""
        self.facts = context.facts(self.placement)
        self.factor = self.facts.factor
        # A range may have more voters than the factor, from before its placement.  Move as many of them as possible to allowed stores.
        self.goal = min(self.facts.hosts, self.placement.replicas, max(self.factor, len(self.voters)))
        """The wanted number of good voters."""
        self.is_possible = False
        """A repair that could not be planned now may be possible soon."""

    def _is_good(self, store: StoreView) -> bool:
        return store.keeps_replicas and self.placement.allows(store.locality)

    def _is_dead(self, store_id: StoreId) -> bool:
        store = self.context.view.stores.get(store_id)
        return store is None or store.state is StoreState.DEAD

    def _lost_rank(self, store_id: StoreId) -> tuple[bool, bool, bool, StoreId]:
        """Order lost voters for removal: dead stores first, then decommissioned nodes, then misplaced voters; the leaseholder last."""
        return not self._is_dead(store_id), store_id in self.context.keepers, store_id == self.leaseholder.store_id, store_id

    def run(self) -> Verdict:
        live = sum(map(self._is_live, self.voters))
        if 2 * live <= len(self.voters):
            return Verdict.HOPELESS
        # No placement is right for the whole of a range that must be split, so only a missing replica is more urgent than that.
        is_short = len(self.good) + len(self.misplaced) < min(self.goal, REPLICAS)
        is_wrong = is_short and self._fix_voters()
        # Split the range even while that repair waits for a free store.
        is_wrong = (self._is_settled and self._cut()) or is_wrong
        is_wrong = is_wrong or self._fix_voters() or self._fix_learners() or self._fix_spread() or self._fix_preference()
        if not self._is_settled:
            return Verdict.MOVED
        if self.fix_lease():
            return Verdict.MOVED
        if not is_wrong and not self.is_possible:
            return Verdict.SOUND if not self.lost else Verdict.HOPELESS
        return Verdict.LATER if self.is_possible else Verdict.HOPELESS

    @property
    def _is_settled(self) -> bool:
        return self.range_view.desc.range_id not in self.context.busy

    def _is_live(self, store_id: StoreId) -> bool:
        store = self.context.view.stores.get(store_id)
        return store is not None and store.state is StoreState.LIVE

    # ---- Voters ----

    def _fix_voters(self) -> bool:
        """Plan a repair of the number and places of voters.  Return whether they are wrong."""
        if len(self.good) < self.goal:
            self._add_or_replace()
            return True
        for store_id in self.lost:
            if self._is_spare(store_id) and self._has_quorum_without(store_id):
                self._remove(store_id, self._why_lost(store_id))
                return True
        if len(self.good) > max(self.placement.replicas, self.factor):
            self._remove_surplus()
            return True
        if len(self.good) == len(self.voters) == 2 and self.good[0].host == self.good[1].host:
            # A single replica had got its replacement when its own node came back.
            other = next(store_id for store_id in self.voters if store_id != self.leaseholder.store_id)
            self._remove(other, "its two replicas share a machine")
            return True
        return False

    def _has_quorum_without(self, victim: StoreId) -> bool:
        rest = [store_id for store_id in self.voters if store_id != victim]
        return 2 * sum(map(self._is_live, rest)) > len(rest)

    def _is_spare(self, store_id: StoreId) -> bool:
        """Say whether a lost voter may go without a replacement."""
        kept = [store for store in self.good + self.misplaced if store.store_id != store_id]
        if self._is_dead(store_id):
            # Keep it until its replacement has joined.  With fewer hosts than replicas there is no replacement.
            return len(kept) >= self.placement.replicas
        if sum(store.state is StoreState.LIVE for store in kept) >= self.facts.factor_anywhere:
            return True
        # One of an even number of voters adds nothing to the quorum.  But one on a decommissioned node waits for its replacement.
        return store_id in self.context.keepers and len(self.voters) % 2 == 0

    def _add_or_replace(self) -> None:
        context = self.context
        missing = self.goal - len(self.good)
        is_replacing = bool(self.lost) and len(self.voters) >= self.factor
        may_wait = is_replacing and all(map(self._is_live, self.voters))
        at_once = context.settings.repairs_max if len(self.good) + len(self.misplaced) < self.goal else 1
        replaces_dead = is_replacing and self._is_dead(self.lost[0])
        added: list[StoreView] = []
        for _ in range(1 if is_replacing else missing):
            store, is_possible = context.best_store(
                self.range_view,
                self.good + added,
                self.placement,
                may_wait=may_wait,
                at_once=at_once,
                replaces_dead=replaces_dead,
                avoids_failing=True,
            )
            self.is_possible = self.is_possible or is_possible
            # A change fails as a whole.  So it takes a failing store along only if it would not be safe without one.
            if store is None or (added and store.store_id in context.view.failed_adds and context.is_safe(self.range_view, add=added)):
                break
            added.append(store)
        can_move = context.has_room and context.sending[self.leaseholder.store_id] < at_once
        if not added or not can_move:
            return
        victim = self._victim(added[0].host) if is_replacing else None
        if victim is None:
            context.change(self.range_view, f"it has {len(self.good)} of {self.placement.replicas} replicas", add=added)
        elif victim == self.leaseholder.store_id:
            self._replace_leaseholder(victim, added)
        else:
            context.change(self.range_view, self._why_lost(victim), add=added, remove=(victim,))

    def _victim(self, host: Locality) -> StoreId:
        """Choose the lost voter that a new one on a host replaces: the one on the same host, else the first."""
        known = self.context.view.stores
        return next((store_id for store_id in self.lost if store_id in known and known[store_id].host == host), self.lost[0])

    def _replace_leaseholder(self, victim: StoreId, added: list[StoreView]) -> None:
        """Transfer the lease before replacing the leaseholder.  If no other good voter can take it, add one first."""
        context = self.context
        others = [store for store in self.good if store.takes_replicas]
        if others:
            context.transfer(self.range_view, self._best_leaseholder(others).store_id, self._why_lost(victim))
        else:
            context.change(self.range_view, self._why_lost(victim), add=added)

    def _remove(self, store_id: StoreId, reason: str) -> None:
        context = self.context
        if store_id != self.leaseholder.store_id:
            self.is_possible = True
            if context.has_room:
                context.change(self.range_view, reason, remove=(store_id,))
            return
        others = [store for store in self.good if store.takes_replicas and store.store_id != store_id]
        if others:
            context.transfer(self.range_view, self._best_leaseholder(others).store_id, reason)

    def _remove_surplus(self) -> None:
        """Remove a surplus voter: one that does not answer, then the one whose removal leaves the others farthest apart.

        Among equals it is a newcomer, then the one on the fullest store.  The last voter that meets the lease preference goes late.  From
        three voters it removes two at once, because a range of two would need both stores.
        """

        def key(victim: StoreView) -> tuple[bool, bool, Misfit, bool, int, StoreId]:
            rest = [store for store in self.good if store is not victim]
            is_needed = victim.state is StoreState.LIVE, not _has_preferred(self.placement, rest)
            replicas = self.context.replicas[victim.store_id]
            return *is_needed, misfit(self.placement, rest), not victim.is_newcomer, -replicas, victim.store_id

        victims = [store for store in self.good if store is not self.leaseholder and self._has_quorum_without(store.store_id)]
        chosen = [store.store_id for store in sorted(victims, key=key)[: 2 if len(self.voters) == REPLICAS else 1]]
        self.is_possible = self.is_possible or bool(chosen)
        if chosen and self.context.has_room:
            self.context.change(
                self.range_view, f"it has {len(self.good)} replicas, and should have {self.placement.replicas}", remove=chosen
            )

    def _why_lost(self, store_id: StoreId) -> str:
        store = self.context.view.stores.get(store_id)
        if store is None:
            return f"store {store_id} is gone"
        if store.state is StoreState.DEAD:
            return store.why_no_writes(f"store {store_id}") if store.is_full else f"store {store_id} is dead"
        if store.node_state in (NodeState.DECOMMISSIONING, NodeState.DECOMMISSIONED):
            return f"node {store.node_id} is being decommissioned"
        return f"its placement does not allow store {store_id}"

    # ---- Bounds, learners, spread, lease ----

    def _cut(self) -> bool:
        """Split the range where a table with a placement begins or ends."""
        key = self.context.view.placements.split_key_of(self.range_view.desc)
        if key is None:
            return False
        self.is_possible = True
        if self.context.splits < self.context.settings.splits_max:
            self.context.split(self.range_view, key, "a table with a placement has ranges of its own")
        return True

    def _fix_learners(self) -> bool:
        learners = [member.store_id for member in self.range_view.desc.replicas if member.store_id not in self.voters]
        if not learners:
            return False
        self.is_possible = True
        if self.context.has_room:
            self.context.change(self.range_view, "a learner was left behind by a change that failed", remove=learners)
        return True

    def _fix_spread(self) -> bool:
        """Replace a voter if another store would meet more of the numbers in the constraints, or lower the overlap of localities."""
        context = self.context
        if not context.has_localities or self.lost:
            return False
        before = misfit(self.placement, self.good)
        if before <= context.facts(self.placement).least_misfit:
            return False
        best: tuple[Misfit, bool, StoreId, StoreView] | None = None
        for victim in self.good:
            rest = [store for store in self.good if store is not victim]
            store, is_possible = context.best_store(self.range_view, rest, self.placement, may_wait=True)
            if store is None:
                self.is_possible = self.is_possible or is_possible
                continue
            after = (misfit(self.placement, [*rest, store]), victim is self.leaseholder, victim.store_id, store)
            if after[0] < before and (best is None or after[:3] < best[:3]):
                best = after
        if best is None:
            return True
        aim = "its constraints count replicas" if best[0][0] < before[0] else "replicas on distinct places"
        self._exchange(best[2], best[3], f"{aim}: store {best[3].store_id} instead of {best[2]}")
        return True

    def _exchange(self, victim: StoreId, store: StoreView, reason: str) -> None:
        """Replace a good voter.  If it has the lease, only transfer that."""
        context = self.context
        self.is_possible = True
        if not context.has_room or self.leaseholder.store_id in context.sending:
            return
        if not context.is_safe(self.range_view, add=(store,), remove=(victim,)):
            return
        if victim != self.leaseholder.store_id:
            context.change(self.range_view, reason, add=(store,), remove=(victim,))
        elif others := [other for other in self.good if other.store_id != victim and other.takes_replicas]:
            context.transfer(self.range_view, self._best_leaseholder(others).store_id, "its replica goes to another place")

    def _fix_preference(self) -> bool:
        """Replace a voter by one that meets the lease preference, if no voter does and the overlap of localities does not grow."""
        context, placement = self.context, self.placement
        if self.lost or not self.facts.is_preferred_there or not placement.lease_preference or _has_preferred(placement, self.good):
            return False
        before = misfit(self.placement, self.good)
        best: tuple[Misfit, tuple[bool, int], StoreId, StoreView] | None = None
        for victim in self.good:
            rest = [store for store in self.good if store is not victim]
            store, is_possible = context.best_store(self.range_view, rest, placement, must_lead=True, may_wait=True)
            self.is_possible = self.is_possible or (is_possible and store is None)
            if store is None or not rest:
                continue
            rank = victim is self.leaseholder, -context.replicas[victim.store_id]
            after = (misfit(placement, [*rest, store]), rank, victim.store_id, store)
            if after[0] <= before and (best is None or after[:3] < best[:3]):
                best = after
        if best is None:
            return self.is_possible
        self._exchange(best[2], best[3], "its placement prefers a leaseholder there")
        return True

    def fix_lease(self) -> bool:
        """Plan to transfer the lease if its store should not have it."""
        context = self.context
        current = [store for store in self.good if not self._is_behind(store)]
        if not _is_lease_misplaced(self.leaseholder, self.placement, current):
            return False
        if context.transfers >= context.settings.transfers_max:
            self.is_possible = True
            return False
        others = [store for store in current if store.takes_replicas and store is not self.leaseholder]
        if not others:
            return False
        if self.leaseholder.is_full:
            reason = self.leaseholder.why_no_writes(f"store {self.leaseholder.store_id}")
        elif self.leaseholder.why_slow:
            reason = f"node {self.leaseholder.node_id} is slow"
        elif not self.leaseholder.takes_replicas:
            reason = f"node {self.leaseholder.node_id} is {self.leaseholder.node_state.value}"
        else:
            reason = "its placement prefers another leaseholder"
        context.transfer(self.range_view, self._best_leaseholder(others).store_id, reason)
        return True

    def _is_behind(self, store: StoreView) -> bool:
        return (self.range_view.desc.range_id, store.store_id) in self.context.view.behind

    def _best_leaseholder(self, stores: Sequence[StoreView]) -> StoreView:
        stores = [store for store in stores if not self._is_behind(store)] or stores
        leases = self.context.leases
        return min(stores, key=lambda store: (not self.placement.prefers(store.locality), leases.get(store.store_id, 0), store.store_id))
