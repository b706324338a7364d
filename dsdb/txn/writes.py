"""The writes of a transaction: its buffer, its savepoints, and the upkeep of the writes that it has flushed.

Invariants:
- Flushed writes that were rolled back are overwritten before the next read, flush or commit (rule 29).

Not here: all that needs a timestamp: reads, the flush and the commit (`transaction`).
"""

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Container, Iterable, Mapping

import msgspec

from dsdb.env.disk import Offload
from dsdb.kv.errors import BelowThreshold, KvError
from dsdb.kv.ids import AttemptId
from dsdb.kv.shortcuts import Shortcuts
from dsdb.sql.errors import InvalidTransactionStateError, SqlError
from dsdb.sql.ports.notifications import ChannelCommands, ListenChange, Notification
from dsdb.sql.ports.transactions import CommitGuard, PortError
from dsdb.sql.resources.memory_budget import BUFFER_SPARE, FREE_BYTES, Holding
from dsdb.storage.timestamp import Timestamp
from dsdb.txn.buffer import WriteBuffer
from dsdb.txn.cleanup.after_commit import TxnCleaner
from dsdb.txn.counters import TxnCounters
from dsdb.txn.flushing import NOTHING_FLUSHED, Flushed
from dsdb.txn.limits import TxnLimits
from dsdb.txn.locking.query_locks import QueryLocks
from dsdb.txn.locking.row_locks import LockHeartbeats, TxnLocks
from dsdb.txn.notifications.sending import NotificationSender
from dsdb.txn.port_errors import below_threshold_error, port_error
from dsdb.txn.range_reads import LocalRanges, PrefetchTrials
from dsdb.txn.sampling import TxnSample
from dsdb.txn.sender import BUDGET_S, Sender
from dsdb.txn.speculation.sources import RecentWrites

WRITE_BYTES = 400
"""Memory that a buffered write takes beside its key and value."""
COMMIT_TIMES = 5
"""A commit takes this many times the bytes of its buffer: also for its command, the log, and the writes to storage."""
STEP_KEYS = 512
"""Keys that one call of `write` adds at most, in about a millisecond."""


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


class TxnWrites(msgspec.Struct, eq=False):
    """The base of `KvTransaction`."""

    _services: TxnServices
    _sender: Sender
    attempt: AttemptId
    _past: Timestamp | None
    """Timestamp of a read-only transaction that reads the past."""
    _start_ts: Timestamp | None
    """Age of the transaction, from its first attempt or statement."""
    _sample: TxnSample | None = None
    """Records the keys, if this transaction is sampled."""
    has_size_limit: bool = True
    """Whether `TxnLimits.transaction_bytes_max` holds."""
    guard: CommitGuard | None = None
    """May refuse each try of the commit."""
    _buffer: WriteBuffer = msgspec.field(default_factory=WriteBuffer)
    _flushed: Flushed = NOTHING_FLUSHED
    """Intents written before the commit, if any."""
    _holding: Holding | None = None
    """Memory of the buffer, once that is large."""
    _locks: TxnLocks | None = None
    """Row locks, from the first lock or flush on."""
    _query_locks: QueryLocks | None = None
    """Those of them that queries have taken."""
    _marks: list[int] = []
    """Sequences of open savepoints, ascending.  Flushed intents keep the writes that a rollback to them needs."""
    channel_commands: ChannelCommands | None = None
    """LISTEN, UNLISTEN and NOTIFY, from the first one on."""
    _undos: list[tuple[int, Callable[[], None]]] | None = None
    """The functions of `on_rollback`, each with its sequence."""

    def _own_locks(self) -> TxnLocks:
        if self._locks is None:
            self._locks = TxnLocks(self._services.heartbeats, self._sender, self.attempt, self._sender.now(), self._start_ts)
        return self._locks

    def port_error(self, error: KvError) -> PortError | SqlError:
        """Translate an error of a range for SQL execution."""
        if self._past is not None and isinstance(error.detail, BelowThreshold):
            return below_threshold_error(error.detail.threshold)
        return port_error(error)

    # ---- Writing ----

    def put(self, key: bytes, value: bytes) -> None:
        """Buffer a write."""
        self.write(((key, value),))

    def insert(self, key: bytes, value: bytes) -> None:
        """Buffer a write of a key that must not exist."""
        self.write(((key, value),), (key,))

    def delete(self, key: bytes) -> None:
        """Buffer a deletion."""
        self.write(((key, None),))

    @property
    def buffered_writes(self) -> Mapping[bytes, object]:
        """The latest write of each key that is not flushed."""
        return self._buffer.by_key

    def defer(self, command: Notification | ListenChange) -> None:
        """Keep a LISTEN, UNLISTEN or NOTIFY for the commit."""
        self.channel_commands = self.channel_commands or ChannelCommands()
        self.channel_commands.add(command, self._buffer.savepoint())

    def write(self, writes: Iterable[tuple[bytes, bytes | None]], new: Container[bytes] = ()) -> bool:
        """Buffer the next writes; see `dsdb.sql.ports.transactions.Transaction.write`."""
        if self._past is not None:
            raise InvalidTransactionStateError("a transaction that reads the past cannot write")
        buffer, limits = self._buffer, self._services.limits
        keys_max, bytes_max = len(buffer.by_key) + STEP_KEYS, buffer.size_bytes + FREE_BYTES
        return buffer.put(writes, new, min(keys_max, limits.flush_keys), min(bytes_max, limits.flush_bytes))

    def savepoint(self, *, is_kept: bool = True) -> int:
        """Create a savepoint after the writes so far, and return it.

        is_kept: the transaction may continue after a rollback to it, until `release`.  Otherwise a rollback may leave it unable to
        continue.
        """
        mark = self._buffer.savepoint()
        if is_kept:
            self._marks.append(mark)
        return mark

    def release(self, savepoint: int) -> None:
        """Remove a savepoint and all later ones; the writes stay."""
        del self._marks[bisect_left(self._marks, savepoint) :]

    def rollback_to(self, savepoint: int) -> None:
        """Discard the writes after a savepoint, and all later savepoints."""
        del self._marks[bisect_right(self._marks, savepoint) :]
        self._buffer.rollback_to(savepoint)
        if self._query_locks is not None:
            self._query_locks.rollback_to(savepoint)
        if self.channel_commands is not None:
            self.channel_commands.rollback_to(savepoint)
        while self._undos and self._undos[-1][0] > savepoint:
            self._undos.pop()[1]()
        self._flushed.note_rollback(savepoint, self._marks, self._buffer)

    def on_rollback(self, undo: Callable[[], None]) -> None:
        """Call a function at a rollback to one of the savepoints so far."""
        self._undos = self._undos or []
        self._undos.append((self._buffer.sequence, undo))

    @property
    def _latest_savepoint(self) -> int:
        return self._marks[-1] if self._marks else 0

    def unlock_after(self, savepoint: int) -> None:
        """Release the locks taken after a savepoint that is kept (rule 41)."""
        if self._locks is not None:
            self._locks.unlock_after(savepoint)

    async def rollback(self) -> None:
        """Do as `give_up`, and wait until the locks are released."""
        self.give_up()
        await self.wait_unlocked()

    async def wait_unlocked(self) -> None:
        """Wait, for a moment at most, until the locks that it has given up are released."""
        if self._locks is not None:
            await self._locks.wait_released()

    def give_up(self) -> None:
        """Discard the writes.  Locks are released, and flushed intents removed, in the background."""
        self._buffer.clear()
        self._free_memory()
        if self._locks is not None:
            self._locks.end()
        if self._flushed.has_begun:
            self._own_locks().note_release(self._flushed.abort_later())

    # ---- Flushed writes ----

    @property
    def is_full(self) -> bool:
        """The buffer is so large, or its node so short of memory, that it should be flushed before more writes."""
        keys, size, limits = len(self._buffer.by_key), self._buffer.size_bytes, self._services.limits
        if size >= limits.flush_bytes or keys >= limits.flush_keys:
            return True
        if size + keys * WRITE_BYTES <= FREE_BYTES:
            return False
        self._holding = self._holding or Holding()
        return not self._holding.cover(COMMIT_TIMES * size + keys * WRITE_BYTES, BUFFER_SPARE)

    def _free_memory(self) -> None:
        if self._holding is not None:
            self._holding.close()

    @property
    def has_waited_long(self) -> bool:
        """Whether it has spent most of its budget on ranges or an oracle that did not answer."""
        return self._sender.budget_s < BUDGET_S / 2

    @property
    def has_flushed(self) -> bool:
        """The transaction has written intents, so it must be committed or rolled back."""
        return self._flushed.has_begun

    async def confirm_intents(self) -> None:
        """Raise TransactionRetryError if the reads so far may have missed flushed writes (rule 68).  Raises other PortErrors too."""
        await self._flushed.confirm_intents()
