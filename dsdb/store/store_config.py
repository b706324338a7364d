"""The limits and intervals of a store, each with its unit and reason."""

import msgspec

from dsdb.kv.lock_requests import SILENCE_S
from dsdb.raft.raft_config import RaftConfig

ROWS_CACHE_BYTES = 384 << 20
"""What the column cache needs beside the columns of queries: decompressed parts of blocks, and merged newer rows."""


class StoreConfig(msgspec.Struct, frozen=True, kw_only=True):
    """Settings of a `Store`.  Raises ValueError on values that cannot work."""

    machine_processes: int = 1
    """Processes of the node's machine.  A range's only replica may move to another one for load."""
    tick_interval_s: float = 0.05
    """Time between ticks of the groups that are awake, and between checks of deadlines."""
    raft: RaftConfig = RaftConfig(announces_commit=False, apply_bytes_max=512 << 10)
    """Settings of every Raft group.  Few reads wait for followers, so they may learn a new commit index with the next entry or
    heartbeat: announcing it at once would cost two messages per follower for every lone write."""
    append_window_s: float = 0.1
    """How long commands may wait for a follower that the quorum does not need (`raft_loop/append_batching`); 0: not at all."""
    append_pause_s: float = 0.04
    """Such a follower gets a command at once after a pause this long, or if the others have not committed it in this time."""
    support_interval_s: float = 0.15
    """Time between two support requests to a store.  Five fit into one promise, so three may be lost or late.  An idle store sends three
    in that time (`leases/ticker`)."""
    support_duration_s: float = 0.75
    """How long a promise of support lasts.  The ranges of a dead leader have no leader for at most this long, plus an election."""
    clock_drift_max: float = 0.01
    """How much faster or slower another store's clock may run than ours, as a fraction."""
    campaign_jitter_s: float = 0.15
    """Replicas that lost their leader wait a random part of this before they campaign, so that they do not split the votes."""
    wakes_per_s: float = 100.0
    """Replicas woken per second when very many need it at once.  An election costs three stores about a millisecond in total."""
    wakes_wanted_per_s: float = 300.0
    """The same for replicas that requests wait for, which are woken first."""
    inquiry_interval_s: float = 2.0
    """A replica without a leader asks the other members at this interval whether it was removed."""
    closed_lag_s: float = 3.0
    """Age at which an issued timestamp is closed.  A transaction that needs longer from its commit timestamp to its last intent is bumped;
    reads of the past that are younger than this need the leaseholder."""
    closed_interval_s: float = 0.45
    """Time between two closed timestamps that a store sends outside the logs: every third support request."""
    closed_repeat_s: float = 5.0
    """While no timestamps are issued, the last closed timestamp is repeated at this interval, in case an update was lost."""
    latch_wait_s: float = 5.0
    """A request that waits longer for latches is answered Unavailable: its client can decide better than a queue."""
    latch_waiters_max: int = 10_000
    """Requests that may wait for latches in one range; more are answered Unavailable."""
    proposal_timeout_s: float = 5.0
    """A command that is not applied after this long is answered AmbiguousResult: the range has probably lost its quorum."""
    first_lease_wait_s: float = 0.25
    """How long after a split requests wait for the election of the new range.  With the router's back-off they would return too late."""
    split_rest_s: float = 0.5
    """Beside steady traffic, a store keeps its leases for so long after a split.  A follower that is busy with splits takes over slowly."""
    low_water_wait_s: float = 3.0
    """How long a write waits for the low water of a new lease."""
    read_index_wait_s: float = 2.0
    """How long a read with a read index waits until the replica here has applied the log that far."""
    timestamp_wait_s: float = 3.0
    """How long a request waits for the oracle, perhaps while it holds latches."""
    intent_wait_s: float = 3.0
    """How long a request tries to resolve intents of other transactions.  Longer than a writer waits for one other writer."""
    push_wait_s: float = 1.0
    """A writer aborts a younger attempt without a record after this long.  The attempt has written an intent, so it is committing."""
    push_wait_short_s: float = 0.01
    """The same where the writer is the older one, because two writers that wait for each other must not both wait long.  Readers use it
    too: their push would cost the attempt a round if its staging request is still on its way."""
    gateway_wait_s: float = 2.0
    """How long a push waits for a large transaction whose gateway is alive.  Then the waiting request checks again."""
    commit_patience_s: float = 20.0
    """How long readers wait for a large transaction that was pushed above its commit timestamp and is refreshing its reads."""
    staging_wait_s: float = 0.1
    """How long a request waits for a STAGING record before it recovers it.  A live coordinator needs one more round to finish it."""
    commit_round_trips: float = 6.0
    """Over slow links `staging_wait_s`, and `push_wait_short_s` for readers, grow to so many round trips, up to `push_wait_s`.  A bumped
    commit needs as many for a timestamp, a refresh, and staging again."""
    tombstones_max: int = 20_000
    """Pushes and tombstones that a leaseholder remembers per range.  Above this it refuses the older half of the transactions that are
    committing."""
    passable_max: int = 4_096
    """Attempts whose intents a replica remembers as safe to read past.  It asks again about those it has forgotten."""
    lock_silence_s: float = SILENCE_S
    """Others may take a lock after its holder has been silent for this long: the holder's gateway is probably dead."""
    write_lock_wait_s: float = 0.05
    """How long a write waits for the locks of others before its gateway must take them.  Less than `staging_wait_s`, because others wait
    for the intents that it has written elsewhere."""
    locks_max: int = 100_000
    """Locks per range, about 30 MB of memory.  More drop some of the largest holder's, which costs it at most a restart."""
    packed_lock_bytes_max: int = 32 << 20
    """Memory per range for the locks of large statements, which take some 15 bytes each.  More drop some of the largest holder's."""
    lock_waiters_max: int = 10_000
    """Requests that may wait for locks in one range; more are answered Unavailable."""
    proposals_max: int = 10_000
    """Commands of one range that may be in Raft at a time; more are answered Unavailable."""
    fresh_timestamps_max: int = 4
    """Timestamps that one commit may take while it holds latches, before it is answered with a bump."""
    outcome_keep_ms: int = 60_000
    """Outcomes of attempts are kept for this distance of timestamps: longer than any client retries a commit."""
    outcome_floor_step_ms: int = 5_000
    """The floor below which outcomes are dropped rises in steps of at least this, because each step costs a range deletion."""
    outcomes_max: int = 50_000
    """Outcomes kept per range, about 10 MB of memory.  Above this the floor rises faster."""
    timestamp_cache_points_max: int = 20_000
    """Keys in each of the two generations of a range's timestamp cache."""
    timestamp_cache_spans_max: int = 4_096
    """Span segments in a range's timestamp cache."""
    log_cache_bytes_max: int = 256 << 10
    """The newest log entries kept in memory, so that followers that keep up cost no reads."""
    log_caches_bytes_max: int = 32 << 20
    """The same for all ranges together (`shared/raft_memory`)."""
    peer_inflight_bytes_max: int = 16 << 20
    """Entries of all ranges that another store has not acknowledged: half of what its connection may queue."""
    proposed_bytes_max: int = 64 << 20
    """Large commands of all ranges that are not applied yet: eight of the largest."""
    raft_bytes_max: int = 512 << 20
    """Raft's share of the node's memory.  A small one lowers the three limits above (`shared/raft_memory`)."""
    log_keep_entries: int = 2_048
    """Applied entries kept for followers that are slightly behind.  The log is truncated when it has twice as many."""
    log_bytes_max: int = 8 << 20
    """A larger log is truncated to its unapplied entries, unless a follower needs the others (`raft_loop/log_truncation`)."""
    log_absence_s: float = 900.0
    """How long logs grow for a store that is silent: enough to restart a machine."""
    log_aged_bytes_min: int = 128 << 10
    """Entries that were applied some time ago are deleted if they take this much, so that idle ranges keep no large logs."""
    snapshot_chunk_bytes: int = 256 << 10
    """Bytes in a chunk of a Raft snapshot: about 1 ms of work on either side, during which requests may have to wait."""
    snapshot_part_bytes: int = 4 << 20
    """Bytes of a Raft snapshot between two acknowledgements.  The sender keeps them in memory, to repeat them if the connection breaks."""
    snapshot_file_bytes_min: int = 1 << 20
    """Less of a Raft snapshot's family goes through write batches, which then cost less than the syncs of a table file."""
    snapshot_file_bytes_max: int = 64 << 20
    """Size of such a file: that of RocksDB's own."""
    snapshot_bytes_per_s: float = 32 << 20
    """Limit for all Raft snapshots that a store sends, and again for all that it receives: a third of a gigabit line."""
    snapshot_patience_s: float = 15.0
    """How long a store keeps the parts of a Raft snapshot of a silent sender although another Raft snapshot needs the place."""
    snapshot_senders_max: int = 4
    """Raft snapshots that a store sends at a time, so that reading, the network and the other disk overlap.  Each holds one part."""
    snapshot_receivers_max: int = 6
    """Raft snapshots that a store receives at a time: the coordinator's repairs, and some for replicas that lag.  Each holds 4 MiB."""
    snapshot_retry_s: float = 1.0
    """Time between attempts to send a Raft snapshot to a replica that lacks its data."""
    check_interval_s: float = 86_400.0
    """The replicas' checksums of every changed range are compared about this often."""
    check_bytes_per_s: float = 8 << 20
    """Limit for reading data to check it: a few per cent of a processor."""
    split_patience_s: float = 10.0
    """How long the new range of a split waits for a follower that has yet to apply the split, before it sends a Raft snapshot instead."""
    change_timeout_s: float = 300.0
    """A change of replicas that takes longer fails, and may be requested again.  The time begins anew while Raft snapshots advance."""
    scan_read_bytes_max: int = 4 << 20
    """Bytes of values in one ScanReply, whatever the request allows: what one message may carry."""
    scan_rows_max: int = 10_000
    """Rows in one ScanReply, whatever the request allows."""
    garbage_chunk_rows: int = 8_192
    """Versions that one garbage collection command examines: about 10 ms of work."""
    column_cache_bytes: int = (512 << 20) + ROWS_CACHE_BYTES
    """Cache of decompressed parts of columnar blocks, of columns as the query engine takes them, and of rows."""
    skipped_min: int = 32
    """Deleted keys in a row, or versions of one key, from which a scan seeks over them: reading so many costs as much as the seek."""
    folds: bool = True
    """Whether old versions are folded into columnar blocks."""
    fold_look_s: float = 1.0
    """Time between two searches for ranges to fold."""
    fold_quiet_s: float = 5.0
    """A range is folded once it has had no writes for this long; earlier, its blocks would soon be rewritten."""
    fold_rest_s: float = 300.0
    """After this long without writes, blocks with few changes are rewritten too.  Changes on top of a block cost space, and time in the
    first scan after a write (`storage/columnar/caches/column_cache.py`)."""
    fold_busy_writes: int = 32_768
    """After this many writes a range is folded even if it is never quiet; otherwise its row versions would pile up without end."""
    fold_range_bytes_min: int = 512 << 10
    """Smaller ranges stay in row format: blocks would gain nothing."""
    fold_versions_min: int = 4_096
    """Least versions for which a block is written or rewritten."""
    fold_rest_versions: int = 64
    """The same for a range at rest."""
    fold_bytes_min: int = 4 << 20
    """Fewer versions are enough if they have so many bytes."""
    fold_batch_versions: int = 4_096
    """Versions folded in one batch: about 5 ms of the loop's time, with the block that they go into."""
    fold_block_rows: int = 16_384
    """Most rows in a block (docs/decisions/storage.md)."""
    fold_sweep_versions: int = 20_000
    """After this many folded versions, the range's row storage is compacted.  Until then every scan steps over the deleted entries."""
    fold_share: float = 0.1
    """Most of the time that folding may take, as a fraction.  It runs in a Python thread, which the loop has to wait for."""
    stall_backoff_s: float = 0.01
    """Pause after the engine refused a write because it is busy."""
    disk_full_probe_s: float = 0.1
    """Pause before a write is retried on a full disk.  A refused write costs little, and the disk may have room only briefly."""

    def __post_init__(self) -> None:
        if self.support_interval_s * 2 > self.support_duration_s:
            least = 2 * self.support_interval_s
            raise ValueError(f"support_duration_s must be at least twice support_interval_s, {least}, not {self.support_duration_s}")
        if not 0 <= self.clock_drift_max < 0.5:
            raise ValueError(f"clock_drift_max must lie within 0 and 0.5, not {self.clock_drift_max}")
        for name in self.__struct_fields__:
            value = getattr(self, name)
            if type(value) in (int, float) and value <= 0 and name not in ("campaign_jitter_s", "clock_drift_max"):
                raise ValueError(f"{name} must be above 0, not {value}")
