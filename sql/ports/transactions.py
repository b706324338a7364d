"""Interfaces to transactions and to queries on other nodes, as Protocols that the layers below implement.

    execute ──▶ Transaction ─ get, scan, put, delete ─▶ commit            (point lookups and DML: rows by key)
            └─▶ StageRunner ─ run(leaf stage) ─▶ Arrow record batches      (queries: many rows)

Invariants:
- Reads include the transaction's own writes.  All are at one timestamp, unless a weaker `Isolation` says otherwise.
- Other transactions see no write before `commit`.  A large transaction stores writes earlier, by `flush`; `rollback` then removes them.

A Transaction and a StageRunner raise the errors at the end of this file, SqlErrors, or Cancelled.

Not here: the interfaces to the cluster itself (`ports.cluster`).
"""

import builtins
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Container, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager
from enum import Enum, IntEnum, StrEnum, auto
from typing import NamedTuple, Protocol, TypeAlias

import msgspec
import numpy as np
import numpy.typing as npt
import pyarrow as pa

from dsdb.sql.ports.notifications import ChannelCommands, ListenChange, Notification
from dsdb.sql.ports.stage_graph import StageGraph, Workers
from dsdb.sql.ports.stages import LeafStage, StageReport, TableScan
from dsdb.storage.encoding.lookups import Lookups
from dsdb.storage.encoding.row_codec import RowLayout
from dsdb.storage.keys import Span
from dsdb.storage.timestamp import Timestamp
from dsdb.storage.wanted_columns import WantedColumns

KeyParts: TypeAlias = AsyncGenerator[Sequence[bytes]]
"""Ascending keys, some thousands at a time.  The receiver closes it."""
CommitGuard: TypeAlias = Callable[[], Awaitable[object]]
"""Runs before each try of a commit with writes, once its timestamp is issued.  It refuses the commit by raising PortError."""


class RowWait(StrEnum):
    """How a statement treats rows that another transaction has locked."""

    WAIT = "wait"
    NOWAIT = "nowait"
    """Raise an error."""
    SKIP = "skip"
    """Leave the rows out."""
    IF_PRESENT = "if present"
    """As NOWAIT, but the leaseholder may first wait for a while if the keys have committed rows."""


class LockStrength(IntEnum):
    """Strength of a row lock, as in PostgreSQL.  Two locks conflict if their values add up to UPDATE or more."""

    KEY_SHARE = 0
    """The row must not be deleted."""
    SHARE = 1
    """The row must not change."""
    NO_KEY_UPDATE = 2
    """The holder may change the row, except for its keys."""
    UPDATE = 3


class Isolation(StrEnum):
    """What a commit checks.  Below SERIALIZABLE: only written keys, locked reads, and reads within `Transaction.checked`."""

    SERIALIZABLE = "serializable"
    REPEATABLE_READ = "repeatable read"
    """Snapshot isolation: one read timestamp for the transaction."""
    READ_COMMITTED = "read committed"
    """One read timestamp for each statement."""


class VersionBatch(NamedTuple):
    """Versions of rows as columns of equal length, by key, those of a key from the newest to the oldest."""

    keys: Sequence[bytes]
    timestamps: Sequence[Timestamp]
    values: Sequence[bytes | None]
    """None: the row was deleted."""


class SpanScan(NamedTuple):
    """A read of the first rows of a span, or backwards of its last ones.  only_keys: the values may be empty."""

    span: Span
    limit: int | None
    reverse: bool = False
    only_keys: bool = False
    wanted: WantedColumns = None


class Reader(Protocol):
    """The reads of a transaction."""

    def get(self, keys: Sequence[bytes], wanted: WantedColumns = None) -> Awaitable[list[bytes | None]]:
        """See `Transaction.get`."""

    def scan_many(self, scans: Sequence[SpanScan]) -> Awaitable[list[list[tuple[bytes, bytes]]]]:
        """See `Transaction.scan_many`."""


class Latching(Enum):
    """The outcome of a query that has tried to read without a timestamp (rule 62)."""

    LATCHED = auto()
    DECLINED = auto()
    """It has read at a timestamp, after a try without one."""
    FAILED = auto()
    """It has got TimestampNeededError."""


class Transaction(Protocol):
    """The reads and writes of one transaction: a single statement, a transaction block, or a change of the catalogue."""

    has_size_limit: bool
    """True, unless it is reset before the first write.  Then it may write any number of bytes."""
    guard: CommitGuard | None
    """None, unless it is set before the first read or write.  The commit then lies below every timestamp that its last call has taken."""
    latch_until: float
    """A query whose first read comes before this time, by the node's clock, may do without a timestamp; 0 outside such a query."""

    def end_latching(self) -> Latching | None:
        """End such a query, whose reads no commit validates.  Return None if it has tried no read without a timestamp."""

    @property
    def is_speculative(self) -> bool:
        """Whether it may read speculatively (rule 65).  It has no timestamp then, and any method may raise SpeculationError."""

    @property
    def has_unchecked_reads(self) -> bool:
        """Whether it has speculative reads that no check has confirmed.  That may still hold after its commit has failed."""

    def stop_speculating(self) -> None:
        """Go on as an ordinary attempt, before something that a stale read must not cause.  Raises SpeculationError."""

    async def confirm_reads(self) -> None:
        """Check the speculative reads of an attempt that ends without `commit`.  Raises SpeculationError, PortError."""

    @property
    def isolation(self) -> Isolation:
        """SERIALIZABLE, unless another level was set."""

    def set_isolation(self, level: Isolation) -> None:
        """Set the level before the first read or write.  REPEATABLE READ may become READ COMMITTED later.  Raises SqlError."""

    @property
    def attempt(self) -> bytes:
        """The id of the attempt, which its locks carry."""

    def begin_statement(self) -> None:
        """Begin a later statement.  Under READ COMMITTED, the next read takes a new timestamp.  No read may be in progress."""

    def end_snapshot(self) -> None:
        """Continue under READ COMMITTED if it is serializable and has not written.  Its reads so far become `checked` ones."""

    def nested_statement(self) -> AbstractContextManager[None]:
        """Under READ COMMITTED, read and write at a new timestamp, and then return to that of the statement around (rule 47)."""

    def checked(self) -> AbstractContextManager[None]:
        """Read for a constraint: the commit fails if these rows have changed.  Under SERIALIZABLE that holds for all reads anyway.

        At weaker levels they are read at a fresh timestamp, which the first of them takes: so wait for locks before.
        """

    async def exist(self, keys: Sequence[bytes]) -> list[bool]:
        """Tell which keys have rows, as a checked read.  Other transactions may update these rows, but not remove them."""

    @property
    def start_ts(self) -> Timestamp | None:
        """Start timestamp, which orders transactions at locks, the oldest first; None before the first lock.

        All attempts of a transaction share it, so that none starves.
        """

    @property
    def read_ts(self) -> Timestamp | None:
        """The timestamp of all reads; None if the first read will fetch a new one."""

    def recent_timestamp(self) -> Timestamp | None:
        """Return an issued timestamp that is about a second old at most, if the node knows one.  The transaction does not read at it."""

    async def read_timestamp(self) -> Timestamp:
        """Return the timestamp of all reads.  The first call fetches it from the oracle."""

    @property
    def relies_on_locks(self) -> bool:
        """Whether `confirm_locks` may have anything to do."""

    def rely_on_locks(self, keys: Iterable[bytes], strength: LockStrength) -> None:
        """Note rows that a query has locked.  The client counts on keeping them until the end of the transaction."""

    async def confirm_locks(self) -> None:
        """Before a commit, also one without writes, raise TransactionRetryError if another transaction may have had such a lock."""

    async def release_locks(self) -> None:
        """Release all locks, so that others need not wait while a failure is handled.  A flushed transaction is rolled back."""

    def repeat_commit(self, savepoint: int) -> None:
        """After a commit that certainly has failed, go on as a new attempt, with the reads and writes up to a savepoint.

        Not for a transaction that has flushed, or was given up.
        """

    async def check_locks(self, savepoint: int | None) -> None:
        """Below SERIALIZABLE, raise TransactionRetryError if a row has changed that was locked before a savepoint, or without one at all.

        That happens only if the lock was lost, and the commit would fail too.  Raises PortError.
        """

    async def advance(self) -> None:
        """Let later reads see all that is committed now, except under REPEATABLE READ.  Raises PortError if a row read has changed."""

    async def get(self, keys: Sequence[bytes], wanted: WantedColumns = None) -> list[bytes | None]:
        """Read row values by key; None for a key without a row.  They may lack the large values of columns that are not wanted."""

    async def get_locked(
        self,
        keys: Sequence[bytes],
        *,
        wait: RowWait = RowWait.WAIT,
        timeout_s: float | None = None,
        strength: LockStrength = LockStrength.UPDATE,
        wanted: WantedColumns = None,
    ) -> list[tuple[bool, bytes | None]]:
        """Lock rows until the transaction ends, then read them.  Return for each key whether it is locked, and the value.

        The read timestamp may move forward, once it is certain that no row read before has changed.
        Raises RowLockedError, DeadlockError; TransactionRetryError if a row that the transaction read before has changed.  Under READ
        COMMITTED only the statement's reads count, and the error is StatementRetryError.  Under REPEATABLE READ, a row that is newer than
        the read timestamp raises ConcurrentUpdateError, except within `checked`.  At both levels KEY_SHARE accepts updates, as in `exist`.
        """

    async def lock_many(self, parts: KeyParts, *, wait: RowWait, timeout_s: float | None, strength: LockStrength, is_checked: bool) -> None:
        """Do as `get_locked` for any number of ascending keys, but read nothing.  Not with SKIP or KEY_SHARE.

        is_checked: below SERIALIZABLE, the commit checks that the rows are unchanged.  Rows that will be written do not need that.
        """

    async def lock_keys(self, strengths: Mapping[bytes, LockStrength], *, wait: RowWait, timeout_s: float | None) -> None:
        """Lock keys in their order, each with its strength.  Nothing is read or checked.  Raises RowLockedError, DeadlockError."""

    async def unlock(self, keys: Sequence[bytes], savepoint: int) -> None:
        """Below SERIALIZABLE, undo what `get_locked` has done for some keys after a savepoint that is kept."""

    async def wait_unlocked(self) -> None:
        """Wait, for a moment at most, until the locks that it has given up are released.  `commit` and `rollback` do so themselves."""

    def expect_lookups(self, lookups: Callable[[], Lookups | None]) -> None:
        """Announce which keys the rows of the next read lead to, so that another node can add their rows.  The first such call counts."""

    def has_created(self, key: bytes) -> bool:
        """Tell whether it has written a row at a key that it had found absent; False if it no longer knows that."""

    def has_written_row(self, key: bytes) -> bool:
        """Tell whether its latest write of a key is a row that is not flushed."""

    def has_read(self, keys: Sequence[bytes]) -> bool:
        """Tell whether the transaction has read all these keys before, so that `get` needs no request."""

    def unrecorded(self) -> AbstractContextManager["UnrecordedReads"]:
        """Read without recording it for the commit: other transactions may change these rows, unless an SqlError ends the context."""

    def note_skipping(self) -> None:
        """Note that a read may have left out rows that no refresh will cover.  `get_locked` with SKIP does so itself."""

    @property
    def skipping_ts(self) -> Timestamp | None:
        """The read timestamp at the first `note_skipping`; None before it, and below SERIALIZABLE."""

    async def scan(self, span: Span, *, limit: int | None = None, reverse: bool = False) -> list[tuple[bytes, bytes]]:
        """Read keys and values of a short span, in key order, or backwards from its end."""

    async def scan_many(self, scans: Sequence[SpanScan]) -> list[list[tuple[bytes, bytes]]]:
        """Return what `scan` returns for each of several spans, which may overlap."""

    def reader(self) -> AbstractContextManager["Transaction"]:
        """Open a view whose `get`, scans and stages see the writes so far, and no later ones.  All else acts on the transaction itself.

        While it is open, the writes so far must not be rolled back.
        """

    @property
    def unmarked(self) -> "Transaction":
        """The transaction itself, whose reads see all its writes, also if this is a `reader`."""

    def changes(
        self, span: Span, after: Timestamp, until: Timestamp, *, with_base: bool = False, within: Sequence[Span] = ()
    ) -> AsyncIterator[VersionBatch]:
        """Read the committed versions of a span with after < ts ≤ until, in pieces of some MiB.  No later commit adds any.

        until: an issued timestamp.  with_base: also return the value of each changed key at `after`, as a version with this timestamp.
        within: ascending parts of the span, if only these are wanted.
        The transaction's own writes are not included, and it needs no read timestamp.  Raises InvalidParameterError if versions after
        `after` are no longer kept; RangeUnavailableError.
        """

    async def version_of(self, key: bytes) -> tuple[Timestamp, bytes] | None:
        """Return the commit timestamp and value of a key's row at the read timestamp; None if there is none.  Not after a `flush`.

        It ignores the transaction's own writes, and records no read.
        """

    def put(self, key: bytes, value: bytes) -> None:
        """Buffer a write."""

    def insert(self, key: bytes, value: bytes) -> None:
        """Buffer a write of a new key.  The commit, or the flush, raises KeyExistsError if the key exists."""

    def delete(self, key: bytes) -> None:
        """Buffer a deletion."""

    def write(self, writes: Iterator[tuple[bytes, bytes | None]], new: Container[bytes] = ()) -> bool:
        """Buffer the next of many writes, at least one.  Return whether more may be left: then check `is_full`, and call it again.

        Value None deletes.  new: the keys that are written as by `insert`.
        """

    @property
    def buffered_writes(self) -> Mapping[bytes, object]:
        """For each key with a write that is not flushed, an object that its next write replaces."""

    def defer(self, command: Notification | ListenChange) -> None:
        """Add a command to `channel_commands`, also if the transaction reads the past.  Raises ProgramLimitError."""

    @property
    def channel_commands(self) -> ChannelCommands | None:
        """Its LISTEN, UNLISTEN and NOTIFY; None before the first.  `commit` sends the notifications, and ignores the others."""

    @property
    def is_full(self) -> bool:
        """Whether the write buffer is full, so that `flush` is due.  Check it after each of many writes."""

    @property
    def has_waited_long(self) -> bool:
        """Whether it has spent most of its time budget on ranges or an oracle that did not answer."""

    @property
    def has_flushed(self) -> bool:
        """Whether writes were stored before the commit, so that an end without commit needs `rollback`."""

    async def wait_for_large(self) -> None:
        """Wait until the intents are resolved that earlier large transactions left in the spans of these writes.

        `commit` waits for this too.  It can take longer than a lease, so call this before you read the lease that sets the commit's
        deadline.
        """

    async def flush(self, timeout_s: float | None = None) -> None:
        """Store the buffered writes as intents, which no other transaction sees before the commit.

        Meanwhile, only a `reader` may read.  timeout_s: limits a wait for the locks of others.  Raises KeyExistsError, RowLockedError,
        TransactionRetryError, RangeUnavailableError, ProgramLimitError.  The transaction must then be rolled back.
        """

    async def lock_writes(self, timeout_s: float | None = None) -> None:
        """Lock the keys of the buffered writes.  Raises RowLockedError, DeadlockError, RangeUnavailableError."""

    def block_writer(self, layout: RowLayout) -> "BlockWriter | None":
        """Return a writer of columnar blocks for rows of a layout; None if there is none, and rows must be inserted."""

    def savepoint(self, *, is_kept: bool = True) -> int:
        """Mark the present place in the writes.

        is_kept: the mark holds until `release` or a rollback to an earlier one.  Otherwise it holds until the next such mark is set.
        """

    def release(self, savepoint: int) -> None:
        """Forget a savepoint and all later ones.  The writes stay."""

    def rollback_to(self, savepoint: int) -> None:
        """Drop the writes and savepoints after a savepoint.  Under SERIALIZABLE the reads stay recorded."""

    def on_rollback(self, undo: Callable[[], None]) -> None:
        """Call a function if the transaction rolls back to one of the savepoints so far.  Such functions are called latest first."""

    def unlock_after(self, savepoint: int) -> None:
        """Release the locks taken after a savepoint that is kept, without waiting.  Under SERIALIZABLE their reads still count."""

    def describe(self) -> "TransactionState":
        """Return the transaction's state and sizes."""

    async def rollback(self) -> None:
        """Roll back.  It is not needed if the transaction has neither flushed nor locked anything.  Never raises."""

    def pass_locks(self, successor: "Transaction | None") -> bool:
        """Let another attempt of the transaction have the locks, or release them if that cannot be.  Return whether it has any (rule 40).

        This attempt can go on without them, unless it has flushed: then it is given up.
        """

    def give_up(self) -> None:
        """Drop the writes and release the locks, without waiting.  Only `rollback` may follow.  Never raises."""

    async def commit(self, *, deadline: Timestamp | None = None, may_wait: bool = True) -> Timestamp:
        """Commit all writes atomically at one timestamp, at most `deadline`.  Without writes it does nothing.

        If a write meets the lock of another transaction, the commit waits for it; without `may_wait` it raises WriteBlockedError.
        Raises KeyExistsError, TransactionRetryError, DeadlineExceededError: nothing was written.  AmbiguousCommitError: the outcome is
        unknown.  After CommitDisturbedError, a transaction that has not flushed may commit again.
        """


class BlockWriter(Protocol):
    """Writes many rows at once, as columnar blocks that no other transaction sees before the commit.  Not while the transaction reads."""

    async def run_in_thread[T](self, work: Callable[[], T]) -> T:
        """Call a function in a worker thread; at once where there are no threads, as in simulations."""

    async def begin(self, first_key: bytes, last_key: bytes) -> None:
        """Announce rows whose keys lie between two keys, before the calls of `change` for them.

        Raises TransactionRetryError, RangeUnavailableError.
        """

    async def change(self, keys: Sequence[bytes], columns: Sequence[pa.Array], actions: npt.NDArray[np.uint8]) -> npt.NDArray[np.int64]:
        """Write or delete rows with ascending keys of one index, wherever they lie.  actions: a `RowAction` for each row.

        If all rows are deleted, they need no columns.  A key may come only once between two calls of `begin`.

        Return the positions of the rows that were left out: their keys are locked by others, have earlier writes that the transaction
        must keep, or exist although they are inserted.  The caller writes those one by one.  Otherwise like `write`.
        """


RowFilter: TypeAlias = Callable[[Sequence[tuple[bytes, bytes]]], Awaitable[bytes | None]]
"""Takes keys and values.  Returns the key of one that some reads would not have ignored, or None."""


class UnrecordedReads(Protocol):
    """Reads that were made without recording them."""

    def keep(self, row_filter: RowFilter | None = None) -> None:
        """Record them after all.  The read timestamp must not have moved since.

        row_filter: a change of a row that it ignores, both before and afterwards, need not be a conflict (rule 61).
        """


class StageRunner(Protocol):
    """Runs leaf stages on the nodes that hold their ranges, and gathers the results."""

    def run(self, stage: LeafStage, txn: Transaction, report: StageReport | None = None) -> AsyncIterator[pa.RecordBatch]:
        """Stream the stage's batches.  Closing the iterator early stops the stage on all nodes.

        report: receives the counts of the stage's fragments.
        """

    async def workers(self, scans: Mapping[str, TableScan]) -> Workers | None:
        """Return the nodes that can work on a query with these leaves; None if the cluster cannot run graphs now.  Raises PortError."""

    async def graph_placement(self, graph: StageGraph, workers: Workers) -> dict[str, list[tuple[int, int]]]:
        """Return the nodes that would run each stage if the estimates are right, each with the ranges of which it would scan a share."""

    async def run_graph(
        self, graph: StageGraph, workers: Workers, given: Mapping[str, pa.Table], txn: Transaction, reports: Callable[[str], StageReport]
    ) -> dict[str, pa.Table]:
        """Run the stages of a graph, and return its results by name.  *Cancellation* frees the rows on all nodes.

        given: the tables at the gateway that stages may read; reports: returns the report to fill for the name of a stage or a leaf.
        Raises ExchangeBrokenError, PortError, SqlErrors.
        """

    @property
    def node_id(self) -> int:
        """Id of this node."""

    def machines(self) -> int:
        """Return the number of machines that the cluster's nodes run on."""

    async def has_local_replicas(self, scans: Sequence[TableScan]) -> bool:
        """Tell whether this node has replicas of all rows of the scans, and they are not known to be too large for it."""

    async def read_local(
        self, scans: Sequence[TableScan], txn: Transaction, *, bytes_max: int, reports: Sequence[StageReport] | None = None
    ) -> list[pa.Table] | None:
        """Read all rows of each scan from this node's replicas, as tables of at least one column for DuckDB.

        A last column named `duckdb_scan.SELECTED` marks the rows that exist; without it, all do.
        Return None if this node cannot read them, or they exceed `bytes_max` together.  Raises PortError.
        """

    def seen_rows(self, spans: Sequence[Span]) -> int | None:
        """Return about how many rows an earlier stage read from exactly these spans; None if that is unknown."""

    async def placement(self, spans: Sequence[Span]) -> list[tuple[int, int]]:
        """Return (node id, number of ranges) for the nodes that would serve these spans.  EXPLAIN prints it."""


class TransactionState(msgspec.Struct, frozen=True, kw_only=True):
    """State of a transaction.  writes: keys that it has written; bytes: memory that these writes take."""

    attempt: builtins.bytes  # a plain `bytes` would mean the field below
    read_timestamp: Timestamp | None
    writes: int
    bytes: int
    is_committing: bool


FREE_SPACE_HINT = "Free some space on the full disks; `dsdb node ls` names their nodes. Writes then resume by themselves."


class PortError(Exception):
    """Base of the errors of a Transaction or StageRunner.  Unless a class says otherwise, none of the transaction's writes are visible."""


class KeyExistsError(PortError):
    """The key of an insert exists.  Running the attempt again gives the same error."""

    def __init__(self, key: bytes) -> None:
        super().__init__(f"key {key.hex()} exists")
        self.key = key


class TransactionRetryError(PortError):
    """A row that the transaction read has changed: run the transaction again from its start.

    key: of that row; ts: of the change; each if it is known.
    """

    def __init__(self, message: str, key: bytes | None = None, ts: Timestamp | None = None) -> None:
        super().__init__(message)
        self.key = key
        self.ts = ts


class StatementRetryError(TransactionRetryError):
    """Under READ COMMITTED, a row that the statement read has changed: roll back to before the statement, and run it again.

    The transaction keeps its locks.
    """


class TimestampNeededError(TransactionRetryError):
    """A query cannot go on without a timestamp: call `end_latching`, and run it again."""


class ConcurrentUpdateError(TransactionRetryError):
    """Under REPEATABLE READ, a row to be locked is newer than the transaction's read timestamp."""


class RowTakenError(TransactionRetryError):
    """The transaction has lost the lock of a query, and another one has changed the row.  No replay may hide that from the client."""


class CommitDisturbedError(TransactionRetryError):
    """A split or a move of a lease has ended the commit, and no other transaction: run the transaction again."""


class TransactionLateError(TransactionRetryError):
    """Another transaction blocked this one, and could not be aborted in time.  A retry may take as long."""


class DeadlockError(TransactionRetryError):
    """The wait for a lock was part of a deadlock, and was ended so that the others can go on.  The transaction keeps its other locks."""


class WriteBlockedError(TransactionRetryError):
    """A write without a lock met the lock of another transaction.  The transaction may go on with `lock_writes`, and commit again."""

    def __init__(self, key: bytes, *, is_aborted: bool = False) -> None:
        super().__init__("another transaction has locked a row that this transaction writes", key)
        self.is_aborted = is_aborted
        """The attempt has ended, so the transaction goes on under a new id."""


class RowLockedError(PortError):
    """Another transaction has locked the row.  is_late: the statement waited for it, and its lock timeout ran out."""

    def __init__(self, message: str, key: bytes, *, is_late: bool) -> None:
        super().__init__(message)
        self.key = key
        self.is_late = is_late


class DeadlineExceededError(PortError):
    """The commit would come after the end of the catalogue's lease: renew the lease, and run the transaction again."""


class AmbiguousCommitError(PortError):
    """It is unknown whether the commit took effect."""


class RangeUnavailableError(PortError):
    """A range did not answer in time, or has no leaseholder.  Nothing was written."""


class ExchangeBrokenError(PortError):
    """A graph of stages has lost a node, or its ranges have moved.  The query can be planned and run again."""
