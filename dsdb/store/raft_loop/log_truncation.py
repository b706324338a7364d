"""Decides how much of a replica's Raft log is deleted."""

from dsdb.store.replica.replica import Replica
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
