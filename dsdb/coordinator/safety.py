"""The check that every planned change of replicas must pass, whether it comes from repair, balance, scattering or decommissioning.

A range tolerates as many failures as it has live voters beyond a quorum.  Stores stop without notice.  The most likely to stop is one that
has just joined, because it may only be an operator's experiment.

Invariants:
- No planned change lowers the number of failures that a range tolerates, unless its placement asks for fewer replicas.
- Only reliable stores get replicas, so no range comes to depend on a store that is suspect, dead, full, draining or new.
- A range with a single replica is an exception.  It tolerates no failure, so it gets two more as soon as there are two stores.  It never
  gets only one more, because two replicas need both stores, unless the single replica has to leave its store.
- The other is the replacement of a dead replica, which the range has lacked for long: if the new store leaves, it lacks it again.
- A live replica is exchanged for a better distribution only while all stores of the range are reliable.  Afterwards a quorum is on stores
  that are not newcomers, so that several newcomers may leave at the same time.
- No exchange takes a replica from where constraints count on it.  One that they ask for is no matter of distribution, and does not wait.
- The system range never moves to a newcomer for a better distribution, because every statement needs it.

A plan is old when it is carried out, so the leaseholder checks again what it can see (`dsdb/store/range_changes/replica_changes.py`).

Not here: which change would be useful (`repair`, `balance`, `scatter`).
"""

from collections.abc import Collection, Mapping, Sequence

from dsdb.coordinator.placement import REPLICAS, Placement
from dsdb.coordinator.view import NodeState, StoreState, StoreView, voters_of
from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.ids import SYSTEM_RANGE, StoreId

DEPENDS_ON_NEWCOMERS = "the range would depend on newcomers"
"""A refusal that ends by itself."""


def refusal_of_change(
    stores: Mapping[StoreId, StoreView],
    desc: RangeDescriptor,
    placement: Placement,
    factor: int,
    *,
    add: Sequence[StoreView] = (),
    remove: Collection[StoreId] = (),
) -> str | None:
    """Say why a change would endanger a range; None if it is safe.  factor: voters that the range could have without constraints."""
    voters = voters_of(desc)
    before = [stores[store_id] for store_id in voters if store_id in stores]
    kept = [store for store in before if store.store_id not in remove]
    after = [*kept, *add]
    count = sum(store_id not in remove for store_id in voters) + len(add)
    if add or count < len(voters):
        if count == 2 != len(voters) and all(_may_stay(store, placement) for store in before):
            return "two replicas tolerate no failure, and need both stores"
        # If hosts are missing, a range of three keeps its voters, because the hosts may come back.
        wanted = min(placement.replicas, max(factor, REPLICAS))
        tolerated = _live(after) - _quorum(count)
        if tolerated < max(min(_live(before) - _quorum(len(voters)), (wanted - 1) // 2), 0):
            return f"{_live(after)} of {count} replicas would be live"
    removed = [store for store in before if store.store_id in remove]
    if (refusal := _refusal_of_new_stores(add, removed, len(voters))) is not None:
        return refusal
    if add and any(_may_stay(store, placement) for store in removed):
        lacking, lacked = shortfall(placement, after), shortfall(placement, before)
        if lacking > lacked:
            return "its constraints need the replica where it is"
        if lacking == lacked:
            return _refusal_of_exchange(desc, before, after, add)
    return None


def shortfall(placement: Placement, stores: Sequence[StoreView]) -> int:
    """Count the replicas that constraints with numbers still ask for, if a range has these stores."""
    return placement.shortfall([store.locality for store in stores]) if placement.constraints else 0


def _refusal_of_new_stores(add: Sequence[StoreView], removed: Sequence[StoreView], voter_count: int) -> str | None:
    """Say why one of the added stores may not get a replica.  The replacement of a dead replica is less demanding."""
    replaces_dead = any(store.state is StoreState.DEAD for store in removed)
    for store in add:
        if not store.takes_replicas and not (replaces_dead and store.is_last_resort):
            return f"store {store.store_id} takes no replicas"
        if not store.is_reliable and voter_count >= REPLICAS and not replaces_dead:
            return f"store {store.store_id} has not been there for long enough"
    return None


def _refusal_of_exchange(
    desc: RangeDescriptor, before: Sequence[StoreView], after: Sequence[StoreView], add: Sequence[StoreView]
) -> str | None:
    """Say why a healthy replica should not be exchanged now.  The exchange only improves the distribution, so it can wait."""
    for store in before:
        if not (store.takes_replicas and store.is_reliable):
            return f"store {store.store_id}, which has another replica, is not reliable now"
    if desc.range_id == SYSTEM_RANGE and any(store.is_newcomer for store in add):
        return "the system range does not go to newcomers"
    if sum(not store.is_newcomer for store in after) < _quorum(len(after)):
        return DEPENDS_ON_NEWCOMERS
    return None


def _may_stay(store: StoreView, placement: Placement) -> bool:
    is_wanted = store.node_state in (NodeState.ACTIVE, NodeState.DRAINING) and placement.allows(store.locality)
    return is_wanted and store.state is StoreState.LIVE


def _live(stores: Sequence[StoreView]) -> int:
    return sum(store.state is StoreState.LIVE for store in stores)


def _quorum(count: int) -> int:
    return count // 2 + 1
