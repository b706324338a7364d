"""The state of one attempt, which `KvTransaction` and its steps share, and the rules by which its read timestamp is set and moved.

Invariants:
- The oracle issued every read timestamp after the transaction began.  A read of the past is an exception: it writes nothing, has no owner
  in the timestamp cache, and lies below an issued timestamp (rule 3).
- A snapshot moves to a later timestamp only after a refresh of its reads (rules 5 and 7).

Not here: the operations of a transaction (`transaction`).
"""

from collections.abc import Callable

import msgspec

from dsdb.env.disk import Offload
from dsdb.kv.errors import BelowThreshold, KvError
from dsdb.kv.ids import AttemptId
from dsdb.kv.shortcuts import Shortcuts
from dsdb.sql.errors import SqlError
from dsdb.sql.ports.notifications import ChannelCommands
from dsdb.sql.ports.transactions import CommitGuard, PortError
from dsdb.sql.resources.memory_budget import BUFFER_SPARE, FREE_BYTES, Holding
from dsdb.storage.timestamp import Timestamp
from dsdb.txn.buffer import WriteBuffer
from dsdb.txn.cleanup.after_commit import TxnCleaner
from dsdb.txn.counters import TxnCounters
from dsdb.txn.flushing import NOTHING_FLUSHED, Flushed
from dsdb.txn.isolation import validation
from dsdb.txn.isolation.known_rows import KnownRows
from dsdb.txn.isolation.levels import SERIALIZABLE, Level
from dsdb.txn.isolation.read_set import ReadSet
from dsdb.txn.isolation.read_snapshot import LatchedSnapshot, ReadSnapshot
from dsdb.txn.limits import TxnLimits
from dsdb.txn.locking.row_locks import LockHeartbeats, TxnLocks
from dsdb.txn.notifications.sending import NotificationSender
from dsdb.txn.port_errors import below_threshold_error, future_read_error, port_error
from dsdb.txn.range_reads import LocalRanges, PrefetchTrials
from dsdb.txn.sampling import TxnSample
from dsdb.txn.sender import Sender
from dsdb.txn.speculation.sources import RecentWrites

WRITE_BYTES = 400
"""Memory that a buffered write takes beside its key and value."""
COMMIT_TIMES = 5
"""A commit takes this many times the bytes of its buffer: also for its command, the log, and the writes to storage."""


class TxnServices(msgspec.Struct, frozen=True, kw_only=True):
    """What the transactions of a node share.  worker: a thread for long computations; without one they run on the event loop."""

    local: LocalRanges
    prefetch_trials: PrefetchTrials
    counters: TxnCounters
    cleaner: TxnCleaner
    heartbeats: LockHeartbeats
    limits: TxnLimits
    shortcuts: Shortcuts
    worker: Offload | None
    has_publications: Callable[[], bool]
    notifier: NotificationSender
    new_attempt: Callable[[], AttemptId]
    recent_writes: RecentWrites = msgspec.field(default_factory=RecentWrites)


class TxnState(msgspec.Struct, eq=False):
    """The fields of `KvTransaction` that its steps use.  It is a base class, so that a statement builds one object, not two."""

    services: TxnServices
    sender: Sender
    attempt: AttemptId
    past: Timestamp | None
    """Timestamp of a read-only transaction that reads the past."""
    earlier_start_ts: Timestamp | None
    """Age of the transaction, from its first attempt or statement."""
    sample: TxnSample | None = None
    """Records the keys, if this transaction is sampled."""

    # Reads.
    level: Level = SERIALIZABLE
    """Answers for the isolation level."""
    snapshot: ReadSnapshot = msgspec.field(default_factory=ReadSnapshot)
    """The snapshot that reads use now."""
    known: KnownRows = msgspec.field(default_factory=KnownRows)
    """Emptied whenever flushed writes change."""
    latch_until: float = 0.0
    """Set during a pure query with a snapshot of its own; see `dsdb.sql.ports.transactions.Transaction`."""
    latched: LatchedSnapshot | None = None
    """Set while that query reads without a timestamp."""
    first_rows: dict[bytes, bytes | None] = msgspec.field(default_factory=dict)
    """The first rows of that query.  No commit validates them, so they are recorded only if it reads one of them again."""

    # Writes and locks.
    buffer: WriteBuffer = msgspec.field(default_factory=WriteBuffer)
    holding: Holding | None = None
    """Memory of the buffer, once that is large."""
    flushed: Flushed = NOTHING_FLUSHED
    """Intents written before the commit, if any."""
    marks: list[int] = []
    """Sequences of open savepoints, ascending.  Flushed intents keep the writes that a rollback to them needs."""
    locks: TxnLocks | None = None
    """Row locks, from the first lock or flush on."""
    channel_commands: ChannelCommands | None = None
    """LISTEN, UNLISTEN and NOTIFY, from the first one on."""

    # The commit.
    guard: CommitGuard | None = None
    """May refuse each try of the commit."""
    is_committing: bool = False
    """Set during a commit, and after one that has failed for good."""
    blocked_commits: int = 0
    """Commits that have met a lock."""

    @property
    def start_ts(self) -> Timestamp | None:
        """The age of the transaction, for locks and intents: the first timestamp of its first attempt."""
        return (None if self.locks is None else self.locks.start_ts) or self.earlier_start_ts or self.snapshot.ts

    @property
    def owner(self) -> AttemptId | None:
        """The attempt that owns the reads in the timestamp cache; None if it reads the past."""
        return self.attempt if self.past is None else None

    @property
    def latest_savepoint(self) -> int:
        """The latest open savepoint; 0 without one."""
        return self.marks[-1] if self.marks else 0

    def own_locks(self) -> TxnLocks:
        """Return the locks, which the first call creates."""
        if self.locks is None:
            self.locks = TxnLocks(self.services.heartbeats, self.sender, self.attempt, self.sender.now(), self.earlier_start_ts)
        return self.locks

    def take_new_attempt(self) -> None:
        """Release the locks, and go on under a new id, with the same reads, writes and age."""
        # The reads stay valid.  To the timestamp caches they are now another attempt's, which only causes a bump and a refresh.
        self.earlier_start_ts = self.start_ts
        if self.locks is not None:
            self.locks.end()
        self.attempt, self.locks = self.services.new_attempt(), None

    def port_error(self, error: KvError) -> PortError | SqlError:
        """Translate an error of a range for SQL execution."""
        if self.past is not None and isinstance(error.detail, BelowThreshold):
            return below_threshold_error(error.detail.threshold)
        return port_error(error)

    def stop_speculating(self) -> None:
        """Do nothing, because this attempt does not speculate."""

    # ---- The read timestamp ----

    async def take_timestamp(self, snapshot: ReadSnapshot) -> Timestamp:
        """Give a snapshot its first timestamp, and return it.  Raises PortError, SqlError."""
        ts = self.past
        if ts is None or ts > self.sender.oracle.latest:
            try:
                fresh = await self.sender.fresh()
            except KvError as error:
                raise self.port_error(error) from error
            if ts is not None and ts > fresh:
                raise future_read_error()
            ts = fresh if ts is None else ts
        if snapshot.ts is not None:
            return snapshot.ts  # another read has set it meanwhile
        self.set_read_ts(snapshot, ts)
        return ts

    def set_read_ts(self, snapshot: ReadSnapshot, ts: Timestamp) -> None:
        """Set the timestamp of a snapshot.  Its reads so far must hold there."""
        if snapshot.ts is not None:
            self.known.keep_refreshed(snapshot)
        snapshot.ts, snapshot.taken_at_s = ts, self.sender.now()
        if not self.level.has_one_timestamp:
            self.level.note_timestamp(ts, snapshot.taken_at_s)
        if self.sample is not None and not self.latch_until and self.past is None:
            self.sample.timestamps += 1
        if self.latched is not None:
            self.latched.note_timestamp()

    async def move_read_ts(self, snapshot: ReadSnapshot, above: Timestamp, key: bytes) -> None:
        """Move a snapshot above the newer version of a locked key, after a refresh of its reads (rules 5 and 7).  Raises KvError."""
        level = self.level
        if not level.prepare_move(snapshot, key):
            return
        ts = await self.sender.fresh(above=above)
        if snapshot.ts is not None:
            try:
                await self.refresh(snapshot.conditions(self.buffer.by_key, keeps_filters=True), ts)
            except KvError as error:
                level.raise_statement_retry(error)
                raise
        level.note_writes()
        self.set_read_ts(snapshot, ts)

    async def refresh(self, reads: ReadSet, ts: Timestamp) -> None:
        """Validate conditions up to a timestamp.  Raises KvError."""
        if await validation.refresh(self.sender, self.attempt, reads, ts):
            self.services.counters.refreshes += 1

    # ---- Memory ----

    @property
    def is_full(self) -> bool:
        """The buffer is so large, or its node so short of memory, that it should be flushed before more writes."""
        keys, size, limits = len(self.buffer.by_key), self.buffer.size_bytes, self.services.limits
        if size >= limits.flush_bytes or keys >= limits.flush_keys:
            return True
        if size + keys * WRITE_BYTES <= FREE_BYTES:
            return False
        self.holding = self.holding or Holding()
        return not self.holding.cover(COMMIT_TIMES * size + keys * WRITE_BYTES, BUFFER_SPARE)

    def free_memory(self) -> None:
        """Return the memory of the buffer to the node's budget."""
        if self.holding is not None:
            self.holding.close()
