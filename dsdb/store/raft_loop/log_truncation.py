"""Decides how much of a replica's Raft log is deleted.

A log is kept for a replica that lags or is briefly away, as long as replaying it costs about as much as a Raft snapshot at most.  Followers
keep it too if they have lost that store's support, because they may lead when it returns.

Invariants:
- A log grows for others only within bounds of bytes, entries and time, and not on a disk that is nearly full.
"""

from dsdb.kv.ids import StoreId
from dsdb.store.replica.replica import Replica
from dsdb.store.shared.context import StoreContext

RANGE_SIZES_MAX = 2
"""A log may be so many times as large as its range: after a split it also saves the Raft snapshot of the other half."""
KEPT_TIMES_MAX = 32
"""It may have so many times `log_keep_entries`, which take some seconds to apply."""


def truncation_index(replica: Replica, context: StoreContext) -> int | None:
    """Return the last entry to delete from a log that has grown long; None if it stays as it is."""
    raft_log, config, applied = replica.log, context.config, replica.machine.applied.index
    first, length_max = raft_log.first_index(), 2 * config.log_keep_entries
    is_small = raft_log.bytes < config.log_bytes_max
    if is_small and (applied - first + 1 < length_max or applied - raft_log.put_off_at < config.log_keep_entries):
        return None
    up_to = applied - config.log_keep_entries if is_small else applied
    if (spare := _last_spare(replica, context)) < up_to:
        raft_log.put_off_truncation(applied)
        up_to = spare
    return up_to if up_to >= first else None


def _last_spare(replica: Replica, context: StoreContext) -> int:
    """Return the last applied entry that is not worth keeping for another replica."""
    raft_log, config, applied = replica.log, context.config, replica.machine.applied
    base, now = raft_log.first_index() - 1, context.clock.now()

    def is_heard(store: StoreId | None, within_s: float) -> bool:
        return store is not None and context.liveness.supported_until(store) > max(now - within_s, 0)

    def is_worth_keeping(after: int, *, is_active: bool = False) -> bool:
        size_bytes = raft_log.bytes_up_to(applied.index) - raft_log.bytes_up_to(after)
        is_short = is_active or applied.index - after <= KEPT_TIMES_MAX * config.log_keep_entries
        bytes_max = 0 if context.disk_health.space else RANGE_SIZES_MAX * applied.size_bytes
        return is_short and size_bytes <= max(2 * config.log_bytes_max, bytes_max)

    if not replica.is_leader:
        stores = [member.store_id for member in replica.descriptor.replicas if not context.liveness.promises(member.store_id)]
        is_one_away = any(is_heard(store, config.log_absence_s) and not is_heard(store, 0.0) for store in stores)
        return base if is_one_away and is_worth_keeping(base) else applied.index
    spare = applied.index
    for peer in replica.raft.status().progress:
        store, after = replica.stores.get(peer.replica), max(peer.match, base)
        # One that is present needs the entries after its Raft snapshot.  A match of 0 is unknown.
        may_return = is_heard(store, config.log_absence_s) and not 0 < peer.match < base
        is_active = is_heard(store, 0.0) or (peer.is_recently_active and peer.is_learner)
        if (is_active or may_return) and after < spare and is_worth_keeping(after, is_active=is_active):
            spare = after
    return spare


def aged_truncation_index(replica: Replica, aged: int, context: StoreContext) -> int | None:
    """Return the last entry to delete from a log whose entries up to `aged` were applied some time ago; None if it stays as it is.

    They stay for a replica that is behind or silent, also after a long time, if they are smaller than a Raft snapshot.
    """
    raft_log, liveness, now = replica.log, context.liveness, context.clock.now()
    size_bytes = raft_log.bytes_up_to(aged)
    if size_bytes < context.config.log_aged_bytes_min or not raft_log.first_index() <= aged <= replica.machine.applied.index:
        return None
    if replica.is_leader:
        behind = [progress for progress in replica.raft.status().progress if progress.match < aged]
        if any(progress.is_recently_active for progress in behind):
            return None
        is_needed = bool(behind)
    else:
        others = [member.store_id for member in replica.descriptor.replicas if member.store_id != context.store_id]
        is_needed = not all(liveness.promises(store) or liveness.supported_until(store) > now for store in others)
    return None if is_needed and (size_bytes <= replica.machine.applied.size_bytes or _last_spare(replica, context) < aged) else aged
