"""Services of the node for statements, and the state of one attempt at a statement.

    Services     shared by all statements of a node
    Execution    one attempt: one version of the catalogue, one value of now(), one transaction
    Plan         the interface of a planned statement

Each retry of a statement gets a new Execution.
"""

from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence, Set
from copy import copy
from functools import cached_property, partial
from typing import Any, Protocol, TypeVar

import msgspec
import pyarrow as pa
import trio

from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.dependencies import RecordingCatalog
from dsdb.sql.catalog.descriptors import SequenceDescriptor, TableDescriptor
from dsdb.sql.catalog.draft import CatalogDraft, Exclusion, empty_draft
from dsdb.sql.catalog.published_cuts import edited_with_cuts
from dsdb.sql.catalog.rights import Access
from dsdb.sql.catalog.sequence_rows import Position
from dsdb.sql.catalog.temporary import LiveSchemas
from dsdb.sql.duckdb.engine.python_pool import WorkerPool
from dsdb.sql.duckdb.engine.query_engine import QueryEngine
from dsdb.sql.functions.call_record import Call, CallRecord
from dsdb.sql.parse.parser import ParsedStatement
from dsdb.sql.parse.schema.databases import CreateDatabaseStatement
from dsdb.sql.parse.transfer.backups import BackupRequest
from dsdb.sql.plan.engine.select import SelectPlan
from dsdb.sql.plan.operators import EngineQuery
from dsdb.sql.ports.audit import AuditSink
from dsdb.sql.ports.cluster import ClusterSteering, ClusterView
from dsdb.sql.ports.publishers import Publishers
from dsdb.sql.ports.transactions import DeadlineExceededError, Isolation, KeyParts, LockStrength, RowWait, StageRunner, Transaction
from dsdb.sql.resources.memory_budget import MemoryBudget
from dsdb.sql.resources.sized_cache import SizedCache
from dsdb.sql.resources.slices import WorkPacer
from dsdb.sql.rows.result_columns import ResultColumn, arrow_schema
from dsdb.sql.sequences.client import IssuerRoute, Sequences
from dsdb.sql.sequences.own_sequences import OwnSequences
from dsdb.sql.session.context.catalog_cache import CatalogCache
from dsdb.sql.session.context.catalog_source import CatalogSource
from dsdb.sql.session.context.pg_catalog_port import PgCatalog
from dsdb.sql.session.locks.keeper import LockKeeper
from dsdb.sql.session.locks.watches import Watches
from dsdb.sql.session.state.conflicts import RecentCommits, ReplayCounters
from dsdb.sql.session.state.journal import JOURNALS_BYTES_MAX
from dsdb.sql.session.state.listeners import Listeners
from dsdb.sql.session.state.nesting import Nesting
from dsdb.sql.session.state.open_transaction import TransactionJob
from dsdb.sql.session.state.pace import Pace
from dsdb.sql.session.state.result import Notice, Parameter, Result
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.session.state.trigger_queue import StatementQueue
from dsdb.sql.session.state.waiting_batches import WaitingBatches
from dsdb.sql.statistics.source import GrowthWatch, StatisticsSource
from dsdb.sql.table.references import ChangedKeys
from dsdb.storage.datum import Datum
from dsdb.storage.timestamp import MIN_TIMESTAMP, TimeLine, Timestamp

T = TypeVar("T")
WAITING_SHARE = 64
"""The rest of a result that waits while other statements run has this part of a query's memory.  More goes to files."""
LOCKED_ROWS_MAX = 100_000
"""Rows that one statement may lock one by one: with KEY SHARE or SKIP LOCKED, or for its constraints."""
BODIES_MAX = 1_024
BODIES_BYTES_MAX = 64 << 20
REPLAY_WAIT_S = 5.0
"""Longest wait of a replay for a lock.  The client has not asked for it, and may itself be what the holder waits for."""


class TransactionStart(Protocol):
    """Begins transactions."""

    def __call__(self, *, read_ts: Timestamp | None = None, start_ts: Timestamp | None = None, spent_s: float = 0.0) -> Transaction:
        """Begin a transaction.  With `read_ts`, an issued timestamp, it reads at that time and cannot write.

        start_ts: of the previous attempt, to keep its place at locks; spent_s: time that earlier attempts lost to unresponsive
        transactions, which shortens the patience of this one.
        """


class BackupService(Protocol):
    """Writes and reads backups (implemented by `dsdb.backup`)."""

    async def run(self, statement: BackupRequest, execution: "Execution") -> Result:
        """Run a statement about a backup.  Raises SqlErrors, PortError."""

    async def clone(self, statement: CreateDatabaseStatement, execution: "Execution") -> Result:
        """Run CREATE DATABASE with a template.  Raises SqlErrors, PortError."""

    async def check_place(self, statement: BackupRequest, execution: "Execution") -> None:
        """Check that the user may use a path or URL, and that the key can be read.

        Raises InsufficientPrivilegeError, InvalidParameterError.
        """

    async def files_in(self, directory: str) -> Sequence[str]:
        """Return the names in a directory of this node; none if it cannot be read."""


class Services:
    """The services that a node's statements share."""

    is_stopping = False
    """Whether the node is about to end, so that others should continue its schema changes."""
    is_leaving = False
    """Whether the node is being drained or removed, so that others should continue its jobs."""
    publishers: Publishers | None = None
    wake_subscriptions: Callable[[], None] | None = None
    """Connects to the sources of subscriptions; starts those that are due, without waiting.  Their job sets both."""
    call_large_objects: Callable[..., Awaitable[Any]]
    """`large_objects.functions.call_function`, for the operators.  The executor sets it."""
    catalog_rows_made = 0
    """Counts the rows of pg_catalog and information_schema that have been made."""

    def __init__(
        self,
        *,
        catalogs: CatalogSource,
        begin: TransactionStart,
        runner: StageRunner,
        engine: QueryEngine,
        cluster: ClusterView,
        steering: ClusterSteering,
        statistics: StatisticsSource,
        growth: GrowthWatch,
        sequence_route: IssuerRoute,
        now: Callable[[], int],
        pacer: WorkPacer,
        pg_catalog: "Callable[[Execution], PgCatalog]",
        clock: Callable[[], float] = trio.current_time,
        audit: AuditSink | None = None,
        latest_issued: Callable[[], Timestamp] = lambda: MIN_TIMESTAMP,
        time_line: Callable[[], TimeLine | None] = lambda: None,
        follower_read_ts: Callable[[], Timestamp] = lambda: MIN_TIMESTAMP,
        backups: BackupService | None = None,
        full_disks: Callable[[], tuple[str | None, str | None]] = lambda: (None, None),
        sent_notifications_share: Callable[[], float] = lambda: 0.0,
        commits: RecentCommits | None = None,
    ) -> None:
        self.catalogs = catalogs
        self.begin = begin
        """Begins a transaction."""
        self.runner = runner
        self.engine, self.pacer = engine, pacer
        self.cluster = cluster
        self.pg_catalog = pg_catalog
        self.steering = steering
        self.statistics, self.growth = statistics, growth
        self.audit = audit
        self.now = now
        """Wall clock in microseconds since the epoch, for now() only."""
        self.started_us = now()
        """Wall clock at the start of the node."""
        self.clock = clock
        """Monotonic clock in seconds."""
        self.latest_issued = latest_issued
        """Highest timestamp that this node knows to be issued."""
        self.time_line = time_line
        """Relation of timestamps to the time of day, from the oracle's last answer."""
        self.follower_read_ts = follower_read_ts
        """A past timestamp at which any replica can serve reads, MIN_TIMESTAMP if none is known."""
        self.backups = backups
        self.full_disks = full_disks
        """The detail and the hint of an error, which name the nodes that take no writes; None if none is known."""
        self.sequences = Sequences(begin, sequence_route)
        self.listeners = Listeners()
        self.sent_notifications_share = sent_notifications_share
        """How much this node has used of its limit for sending notifications, from 0 to 1."""
        self.locks = LockKeeper(catalogs.node_id, begin, clock)
        """Advisory locks and table locks."""
        self.watches = Watches(self.locks)
        self.movable: dict[Execution, RecordingCatalog] = {}
        """The running queries and writes, with the dependencies of their plans (`catalog_moves`)."""
        self.journal_memory = MemoryBudget(JOURNALS_BYTES_MAX)
        self.replays = ReplayCounters()
        self.commits = commits or RecentCommits()
        self.run_alone: Callable[[SessionState, ParsedStatement, Sequence[Parameter], TransactionJob], Awaitable[Result]] | None = None
        """Runs the statement of a job.  The executor sets it."""
        self.nested: object = None
        """The `routines.frame.NestedRunner`.  The executor sets it."""
        self.call_routine: Callable[..., Awaitable[Any]]
        """`routines.invoke.call_routine`, for the operators, which its languages import.  The executor sets it."""
        self.bodies = SizedCache[Any](bytes_max=BODIES_BYTES_MAX, entries_max=BODIES_MAX)
        """Compiled routines (`routines.invoke`)."""
        self.temporary_schemas = LiveSchemas()

    @cached_property
    def catalog_rows(self) -> CatalogCache:
        """The kept rows of pg_catalog and information_schema (`catalog_views.kept_rows`)."""
        return CatalogCache()

    @cached_property
    def python(self) -> WorkerPool:
        """The workers for plpython3u, which the owner closes.  They wait for queries, so those for plpyarrow are others."""
        return WorkerPool(self.engine.python.port, self.catalogs.node_id)

    def end_ids(self, session: SessionState) -> None:
        """Note that the transactions of a session that have asked for an id have ended, except its open block."""
        self.cluster.transaction_ids.end(session.open_ids, session.transaction, self.latest_issued())

    def waiting(self, batches: AsyncIterator[pa.RecordBatch], columns: Sequence[ResultColumn]) -> WaitingBatches:
        """Return the batches of a result, which can wait while its transaction runs other statements."""
        if isinstance(batches, WaitingBatches):
            return batches
        return WaitingBatches(batches, arrow_schema(columns), partial(self.engine.spool, share=WAITING_SHARE))


class BlockNeededError(Exception):
    """The statement must run in a transaction block, because it changes the catalogue and many rows, or its functions write."""


class LeftVersion(msgspec.Struct, frozen=True):
    """A version of the catalogue that a statement has held, and the timestamps at which it did."""

    catalog: Catalog
    since: Timestamp
    until: Timestamp

    def covers(self, ts: Timestamp) -> bool:
        """Tell whether the version was held at a timestamp."""
        return self.since <= ts < self.until


class Moves(msgspec.Struct, frozen=True):
    """Where `catalog_moves` has taken a statement.  held: its latest version; left: its first one, and some of those between."""

    held: Catalog
    left: Sequence[LeftVersion]


class Execution(msgspec.Struct, eq=False):
    """One attempt at a statement."""

    services: Services
    session: SessionState
    catalog: Catalog
    held: Catalog
    """The version of the catalogue that the statement began with.  `catalog` also has its schema changes."""
    txn: Transaction
    parameters: Sequence[Datum] = ()
    """Parameters of the statement, then the statement values (`bind.binder.STATEMENT_VALUES`)."""
    next_parameters: Sequence[Sequence[Datum]] = ()
    """Parameters of the next runs of this statement, which the client has sent already."""
    is_in_block: bool = False
    """Whether the transaction goes on after the statement."""
    is_alone: bool = False
    """Whether a block was begun for the statement alone."""
    is_retry: bool = False
    """Whether an earlier attempt of the statement, outside a block, has met a conflict."""
    began: float = 0.0
    """When this attempt began, outside a block, by `Services.clock`."""
    may_wait: bool = True
    """Whether it waits for rows that others have locked, or fails."""
    text: str = ""
    """Text of the statement."""
    has_locked: bool = False
    """Whether the statement has locked rows."""
    locked_ahead: tuple[frozenset[bytes], LockStrength] = (frozenset(), LockStrength.KEY_SHARE)
    """The keys of the last `lock_ahead`, and the strength of their locks."""
    unique_keys_locked: int = 0
    """Number of keys that it has locked for constraints."""
    holds_catalog: bool = True
    """Whether the version of the catalogue is still held, which delays schema changes."""
    moves: Moves | None = None
    """Of the client's statement, once it holds a later version instead of its first one."""
    is_waiting: bool = False
    """Of the client's statement: whether it has released its version for the time of a wait."""
    grace_until: float | None = None
    """Of the client's statement: until when it may keep a version that is no longer the newest."""
    is_committing: bool = False
    """Outside a block: whether its commit may be under way."""
    draft: CatalogDraft | None = None
    """Schema changes of the open transaction, including those of this statement."""
    own_sequences: OwnSequences | None = None
    calls: CallRecord | None = None
    """Answers the calls that an earlier run of the statement has made."""
    notices: list[Notice] = []
    """Messages for the client."""
    queue: StatementQueue | None = None
    """What the statement must still do at its end; None if no constraint or trigger has asked for anything."""
    explain_stages: "Callable[[EngineQuery, SelectPlan, Execution], Awaitable[Result]] | None" = None
    """Under EXPLAIN ANALYZE: runs the queries of the engine, and notes what they did."""
    written: set[int] = set()
    """Ids of the tables whose rows the statement has changed."""
    store_rows: Callable[[], Awaitable[None]] | None = None
    """While a write calls volatile functions: stores its rows so far, which their statements must see."""
    written_by_nested: frozenset[int] = frozenset()
    """Those that the statements of its functions and triggers have changed."""
    tables: Set[int] = frozenset()
    """Ids of the tables in its plan."""
    plan: "Plan | None" = None
    outermost: "Execution | None" = None
    caller: "Execution | None" = None
    """Of a nested statement, or a copy: the execution of the client's statement, and the one from which it was made."""
    nesting: Nesting | None = None
    """Of the client's statement, once it has called a routine."""
    pace: Pace = msgspec.field(default_factory=Pace)
    own_block: object = None
    """Of DO: the descriptor of its block, which needs no further trust."""

    @property
    def root(self) -> "Execution":
        """The execution of the client's statement."""
        return self.outermost or self

    @property
    def leased(self) -> Catalog:
        """The version of the catalogue that the statement holds, or has held last.  Its lease counts for reads and the commit."""
        moves = (self.outermost or self).moves
        return self.held if moves is None else moves.held

    @property
    def used_tables(self) -> Set[int]:
        """Ids of the tables in its plan, and in its nested statements so far."""
        return self.tables if self.nesting is None else self.tables | self.nesting.tables

    @property
    def whole_txn(self) -> Transaction:
        """The transaction with all its writes.  `txn` may be a reader of it."""
        session = self.session
        return (session.statement_txn or self.txn) if session.transaction is None else session.transaction.txn

    @property
    def exclusion(self) -> Exclusion | None:
        """What the commit needs instead of locks, if the statement is a schema change at once."""
        return None if self.session.transaction is None else self.session.transaction.exclusion

    def outwards(self) -> "Iterator[Execution]":
        """Yield this execution, and then those of the statements around it."""
        execution: Execution | None = self
        while execution is not None:
            yield execution
            execution = execution.caller

    def forget_statement(self) -> None:
        """Make a copy ready for a nested statement."""
        self.store_rows = None
        self.next_parameters, self.queue, self.explain_stages, self.written_by_nested = (), None, None, frozenset()
        self.locked_ahead, self.unique_keys_locked = (frozenset(), LockStrength.KEY_SHARE), 0

    def use_draft(self, draft: CatalogDraft | None, catalog: Catalog) -> None:
        """Give this statement, and those around it, the schema changes after a nested statement or a rollback."""
        for execution in self.outwards():
            execution.draft, execution.catalog = draft, catalog

    def take_transaction_of(self, other: "Execution") -> None:
        """Go on in the next transaction of a procedure."""
        self.txn, self.catalog, self.held, self.draft = other.txn, other.catalog, other.held, other.draft
        self.own_sequences, self.written, self.has_locked = other.own_sequences, other.written, False

    @property
    def access(self) -> Access:
        """What the user may do."""
        return Access(self.catalog, self.session.current_user)

    @property
    def is_replay(self) -> bool:
        """Whether the client has had the result of this statement from an earlier attempt."""
        return self.calls is not None and self.calls.is_replay

    def once(self, call: Call, make: Callable[[], Awaitable[T]]) -> Awaitable[T]:
        """Make a call with an effect, unless an earlier run of the statement has.  Raises OtherCallsError."""
        return make() if self.calls is None else self.calls.once(call, make)

    def within(self, txn: Transaction) -> "Execution":
        """Return an execution that reads in another transaction."""
        other = copy(self)
        other.txn, other.outermost, other.caller = txn, self.root, self
        return other

    def with_parameters(self, parameters: Sequence[Datum]) -> "Execution":
        """Return an execution with other parameters."""
        other = copy(self)
        other.parameters, other.outermost, other.caller = parameters, self.root, self
        return other

    def open_queue(self) -> StatementQueue:
        """Return the statement's queue, and make it if need be."""
        self.queue = StatementQueue() if self.queue is None else self.queue
        return self.queue

    @property
    def changed_keys(self) -> ChangedKeys:
        """Where the statement notes what it changes about foreign keys and deferrable unique keys."""
        return self.open_queue().keys

    @property
    def is_weak(self) -> bool:
        """Whether its level is below SERIALIZABLE.  Then it locks all that it changes or relies on, so that writers wait for each other."""
        return self.txn.isolation is not Isolation.SERIALIZABLE

    async def lock(
        self, keys: Sequence[bytes], wait: RowWait = RowWait.WAIT, strength: LockStrength = LockStrength.UPDATE
    ) -> list[tuple[bool, bytes | None]]:
        """Lock and read rows.  A wait ends after the session's lock_timeout, if it is set."""
        wait, timeout_s = self.begin_locking(wait)
        return await self.wait_without_catalog(self.txn.get_locked(keys, wait=wait, timeout_s=timeout_s, strength=strength))

    async def lock_many(self, parts: KeyParts, strength: LockStrength, wait: RowWait = RowWait.WAIT, *, is_checked: bool = False) -> None:
        """Lock any number of rows without reading them, as `Transaction.lock_many` does."""
        wait, timeout_s = self.begin_locking(wait)
        await self.wait_without_catalog(self.txn.lock_many(parts, wait=wait, timeout_s=timeout_s, strength=strength, is_checked=is_checked))

    def begin_locking(self, wait: RowWait) -> tuple[RowWait, float | None]:
        """Note that the statement locks keys.  Return how it waits for them, and how long at most."""
        self.has_locked, timeout_s = True, self.session.lock_timeout_ms / 1000 or None
        if self.is_replay:
            timeout_s = min(timeout_s or REPLAY_WAIT_S, REPLAY_WAIT_S)
        if wait is RowWait.IF_PRESENT and (timeout_s or not self.may_wait):
            return RowWait.NOWAIT, timeout_s  # a second wait would have the whole time limit again
        return RowWait.NOWAIT if wait is RowWait.WAIT and not self.may_wait else wait, timeout_s

    async def flush(self) -> None:
        """Store the buffered writes as intents, which may wait for other transactions."""
        await self.wait_without_catalog(self.txn.flush(self.session.lock_timeout_ms / 1000 or None))

    async def wait_without_catalog(self, waiting: Awaitable[T]) -> T:
        """Release the catalogue while waiting for other transactions, because one of them may be changing it.

        Raises DeadlineExceededError if the catalogue has changed meanwhile, unless the statement has moved with it.
        """
        if not self.holds_catalog:
            return await waiting
        catalogs, root = self.services.catalogs, self.outermost or self
        catalogs.release(self.leased)
        root.is_waiting, is_present = True, False
        try:
            found = await waiting
        finally:
            root.is_waiting, is_present = False, catalogs.resume(self.leased)
        if not is_present:
            raise DeadlineExceededError("the catalogue was changed while the statement waited for another transaction")
        return found

    async def wait_for_claim(self, waiting: Awaitable[None]) -> None:
        """Wait for an advisory lock or a table lock.  Migrations hold these, so any change meanwhile raises DeadlineExceededError."""
        movable = self.services.movable
        dependencies = movable.pop(self.root, None)
        try:
            await self.wait_without_catalog(waiting)
        finally:
            if dependencies is not None:
                movable[self.root] = dependencies

    def write_strength(self, *, deletes: bool) -> LockStrength:
        """Return the lock that a write takes on its rows.  A serializable holder of KEY SHARE would fail after any change of the row."""
        return LockStrength.NO_KEY_UPDATE if self.is_weak and not deletes else LockStrength.UPDATE

    async def get_for_update(self, keys: Sequence[bytes], *, deletes: bool = False) -> list[bytes | None]:
        """Lock and read rows that the statement will change, so that it queues behind other transactions instead of conflicting with them.

        A serializable transaction locks no rows that it has read before: if they have changed since, it fails anyway.  A replay does
        lock them, so that the next one reads them under the lock.
        """
        if self.is_in_block and self.needs_no_lock(keys, deletes=deletes):
            return await self.txn.get(keys)
        return [value for _, value in await self.lock(keys, strength=self.write_strength(deletes=deletes))]

    def needs_no_lock(self, keys: Sequence[bytes], *, deletes: bool) -> bool:
        """Tell whether a write can take rows from the transaction's cache."""
        if not self.is_weak:
            return self.txn.has_read(keys) and not self.is_replay
        ahead, strength = self.locked_ahead
        return strength >= self.write_strength(deletes=deletes) and ahead.issuperset(keys)

    async def get_unique(self, keys: Sequence[bytes], strength: LockStrength = LockStrength.NO_KEY_UPDATE) -> list[bytes | None]:
        """Read keys of unique indexes for a constraint.  Below SERIALIZABLE, lock them first, and return the newest rows."""
        if not self.is_weak:
            return await self.txn.get(keys)
        self.unique_keys_locked += len(keys)
        with self.txn.checked():
            if self.unique_keys_locked > LOCKED_ROWS_MAX:
                return await self.txn.get(keys)
            return [value for _, value in await self.lock(keys, strength=strength)]

    def note_changed(self, table: TableDescriptor, rows: int, added: int = 0) -> None:
        """Note that the statement has changed rows of a table, and count them for its statistics.  added: inserted less deleted ones."""
        self.written.add(table.table_id)
        for outer in () if self.caller is None else self.caller.outwards():
            outer.written_by_nested |= {table.table_id}
        if not self.is_replay and not table.is_view:
            self.services.statistics.note_changes(table.table_id, rows)
            if rows and table.schema_id != self.catalog.temporary_schema_id:
                self.session.added_rows.add(table, rows, added)

    def note_job_rows(self, rows: int) -> None:
        """Count rows that were read, if a job runs the statement."""
        transaction = self.session.transaction
        if transaction is not None and transaction.job is not None:
            transaction.job.note(rows)

    async def next_values(self, sequence: SequenceDescriptor, count: int) -> list[int]:
        """Take the next `count` values of a sequence."""
        own = self._own(sequence)
        if own is not None:
            return own.take(sequence, count)
        committed = await self._as_committed(sequence)
        if self.calls is None:
            return await self.services.sequences.take(committed, count)
        # After a restart of the sequence, its earlier values may be given out again.
        call = ("nextval", committed.sequence_id, committed.generation)
        return await self.calls.many(call, count, partial(self.services.sequences.take, committed))

    async def set_sequence(self, sequence: SequenceDescriptor, value: int, *, is_called: bool) -> None:
        """Set the last value of a sequence, or its next one if not is_called."""
        own = self._own(sequence)
        if own is not None:
            own.set(sequence, Position(value, is_called))
        else:
            call = ("setval", sequence.sequence_id, value, is_called)
            await self.once(call, partial(self.services.sequences.set, sequence, Position(value, is_called)))

    async def sequence_position(self, sequence: SequenceDescriptor, past: Transaction | None = None) -> Position:
        """Return where a sequence stands.  past: reads at some time; the position is then after all values in rows of that time."""
        own = self._own(sequence) if past is None else None
        return own.position(sequence) if own is not None else await self.services.sequences.position(sequence, past)

    async def settle_sequence(self, sequence: SequenceDescriptor) -> Position:
        """Return where a sequence stands, before its options change."""
        own = self._own(sequence)
        return own.position(sequence) if own is not None else await self.services.sequences.settle(sequence)

    async def _as_committed(self, sequence: SequenceDescriptor) -> SequenceDescriptor:
        """Return a sequence with its latest committed generation, because a restart acts at once, also on open transactions."""
        catalogs = self.services.catalogs
        if catalogs.is_old:
            # An idle node may have missed a restart.
            await catalogs.renew()
        change = None if self.draft is None else self.draft.changes.get(("sequence", sequence.sequence_id))
        if change is not None and isinstance(change[0], SequenceDescriptor):
            # Not the generation of the draft: after a rollback, a restart would get the same one.
            return msgspec.structs.replace(sequence, generation=change[0].generation)
        newest = (catalogs.newest or self.catalog).sequence_by_id(sequence.sequence_id)
        return newest if newest is not None and newest.generation > sequence.generation else sequence

    def _own(self, sequence: SequenceDescriptor) -> OwnSequences | None:
        if self.draft is not None and sequence.sequence_id in self.draft.own_sequences:
            return self.own_sequences
        return None

    def note_edited(self, editor: CatalogEditor) -> None:
        """Add a statement's schema changes to the open transaction's draft."""
        if not editor.is_changed:
            return
        assert self.own_sequences is not None, "only within a transaction"
        if (transaction := self.session.transaction) is not None:
            transaction.deferred.check_changes(editor.changes.values())
        written = self.written if transaction is None else self.written | transaction.written
        self.draft = edited_with_cuts(self.draft or empty_draft(self.catalog), editor, written)
        self.catalog = self.draft.catalog
        for old, new in editor.changes.values():
            if old is None and isinstance(new, SequenceDescriptor):
                self.own_sequences.begin(new)
        for sequence, value in editor.restarted.items():
            self.own_sequences.begin(sequence, Position(value, False))

    async def check_and_release_catalog(self) -> None:
        """Release the catalogue as soon as its lease covers the read timestamp, so that a long query delays no schema change.

        Raises DeadlineExceededError.
        """
        if self.holds_catalog:
            await self.check_lease()
            self.release_catalog()

    def may_use_indexes(self) -> bool:
        """Tell whether indexes have all entries at the read timestamp: not if it is older than the catalogue's version."""
        read_ts = self.txn.read_ts
        return read_ts is None or read_ts >= self.held.known_from

    async def check_lease(self) -> None:
        """Raise DeadlineExceededError if the transaction reads after the end of the catalogue's lease."""
        if await self.txn.read_timestamp() > self.leased.lease_expiration:
            raise DeadlineExceededError("the statement reads after the end of the catalogue's lease")

    def release_catalog(self) -> None:
        """Release the catalogue: at the end of the statement, or before a schema change that would wait for it."""
        if self.holds_catalog:
            self.holds_catalog = False
            self.services.catalogs.release(self.leased)


class Plan(Protocol):
    """A statement planned for one version of the catalogue.  It can run any number of times.

    is_writing: it writes rows, which must be committed before the end of the catalogue's lease; is_reading: it reads rows, at a timestamp
    that the lease must cover.
    """

    is_writing: bool
    is_reading: bool

    async def run(self, execution: Execution) -> Result:
        """Run the statement in the attempt's transaction."""
