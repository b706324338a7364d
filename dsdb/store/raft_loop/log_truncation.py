"""Decides how much of a replica's Raft log is deleted."""

from dsdb.store.replica.replica import Replica
from dsdb.store.shared.context import StoreContext
from dsdb.store.store_config import StoreConfig


def truncation_index(replica: Replica, config: StoreConfig) -> int | None:
    """Return the last entry to delete from a log that has grown long; None if it stays as it is.

    A leader keeps the entries that active followers lack, unless its log is far too large, because they would need a Raft snapshot.
    """
    raft_log = replica.log
    applied = replica.machine.applied.index
    length = applied - raft_log.first_index() + 1
    if length < 2 * config.log_keep_entries and raft_log.bytes < config.log_bytes_max:
        return None
    keep = config.log_keep_entries if raft_log.bytes < config.log_bytes_max else 0
    up_to = applied - keep
    if replica.is_leader and raft_log.bytes < 2 * config.log_bytes_max:
        for progress in replica.raft.status().progress:
            if progress.is_recently_active and progress.replica != replica.replica_id:
                up_to = min(up_to, progress.match)
    return up_to if up_to >= raft_log.first_index() else None


def aged_truncation_index(replica: Replica, aged: int, context: StoreContext) -> int | None:
    """Return the last entry to delete from a log whose entries up to `aged` were applied some time ago; None if it stays as it is.

    They stay for a replica that is behind or silent, unless they are larger than the Raft snapshot that it would need instead.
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
    return None if is_needed and size_bytes <= replica.machine.applied.size_bytes else aged
