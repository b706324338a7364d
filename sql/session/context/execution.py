"""The context in which a plan runs: one statement, of the client or nested in a routine, with its transaction and its catalogue.

    lifetime    state          module
    node        Services       `services`
    session     SessionState   `dsdb.sql.session.state.session_state`
    attempt     Attempt        `dsdb.sql.session.state.attempt`: the client's statement and all that is nested in it
    statement   Execution      here

Operators call routines, and routines run statements.  `StatementServices` breaks that circle: it has the subsystems above the operators
as Protocols, which `dsdb.node` passes in.

Not here: sequences (`commands.sequences`), counters (`counts`), and advisory locks and table locks (`dsdb.sql.session.locks`).
"""

from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence, Set
from dataclasses import dataclass, field
from typing import Any, ClassVar, Protocol

import msgspec

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.queries.whole_query import WholeQuery
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.code.routines import RoutineCall
from dsdb.sql.catalog.dependencies import RecordingCatalog
from dsdb.sql.catalog.descriptors import SequenceDescriptor, TableDescriptor
from dsdb.sql.catalog.draft import CatalogDraft, Exclusion, empty_draft
from dsdb.sql.catalog.published_cuts import edited_with_cuts
from dsdb.sql.catalog.rights import Access
from dsdb.sql.catalog.sequence_rows import Position
from dsdb.sql.functions.call_record import Call
from dsdb.sql.parse.parser import ParsedStatement
from dsdb.sql.parse.schema.databases import CreateDatabaseStatement
from dsdb.sql.parse.transfer.backups import BackupRequest
from dsdb.sql.ports.speculation import SpeculationRecord
from dsdb.sql.ports.transactions import DeadlineExceededError, Isolation, KeyParts, LockStrength, Reader, RowWait, Transaction
from dsdb.sql.session.context.pg_catalog_port import PgCatalog
from dsdb.sql.session.context.services import Services
from dsdb.sql.session.state.attempt import Attempt
from dsdb.sql.session.state.result import Result
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.session.state.trigger_queue import StatementQueue, TriggerEvent
from dsdb.sql.types.sql_type import SqlType
from dsdb.storage.datum import Datum
from dsdb.storage.wanted_columns import NO_LARGE_VALUES, WantedColumns

LOCKED_ROWS_MAX = 100_000
"""Rows that one statement may lock one by one: with KEY SHARE or SKIP LOCKED, or for its constraints."""
REPLAY_WAIT_S = 5.0
"""Longest wait of a replay for a lock.  The client has not asked for it, and may itself be what the holder waits for."""


class TxnBlockNeededError(Exception):
    """The statement must run in a transaction block, because it changes the catalogue and many rows, or its functions write."""


class Execution(msgspec.Struct, eq=False):
    """One run of one statement."""

    services: "StatementServices"
    session: SessionState
    attempt: Attempt
    catalog: Catalog
    """The version of the catalogue that the attempt began with, plus `draft`."""
    txn: Transaction
    is_in_txn_block: bool = False
    """Whether the transaction goes on after the statement."""
    is_alone: bool = False
    """Whether a transaction block was begun for this statement alone."""
    holds_catalog: bool = True
    """Whether it still holds the attempt's version of the catalogue, which delays schema changes.  A nested statement never does."""
    draft: CatalogDraft | None = None
    """Schema changes of the open transaction, including those of this statement."""
    outermost: "Execution | None" = None
    caller: "Execution | None" = None
    """Of a nested statement, or a copy: the execution of the client's statement, and the one from which it was made."""

    # The statement.
    text: str = ""
    parsed: ParsedStatement | None = None
    """None for a nested statement."""
    plan: "Plan | None" = None
    tables: Set[int] = frozenset()
    """Ids of the tables in its plan."""
    parameters: Sequence[Datum] = ()
    """Its parameters, then the statement values (`STATEMENT_VALUES`)."""
    next_parameters: Sequence[Sequence[Datum]] = ()
    """Parameters of the next runs of an executemany."""
    reader: Reader | None = None
    """Makes the reads of its operators in place of `txn`, if it runs in lockstep with others."""
    query: "WholeQuery | None" = None
    """The bound form of its plan, if that calls routines and runs to its end."""
    runs_statements: ClassVar[bool] = True
    """False for the stand-in with which constraints and indexes call functions."""
    calls_ahead: bool = False
    """Whether users' functions may be called ahead of their rows: it is a query without other effects (`calls_ahead`)."""

    # Its row locks.
    has_locked: bool = False
    """Whether it has locked rows."""
    locked_ahead: tuple[frozenset[bytes], LockStrength] = (frozenset(), LockStrength.KEY_SHARE)
    """The keys of the last `lock_ahead`, and the strength of their locks."""
    unique_keys_locked: int = 0
    """Number of keys that it has locked for constraints."""

    # Its writes.
    queue: StatementQueue | None = None
    """The checks and AFTER triggers for its end; None while there are none."""
    store_rows: Callable[[], Awaitable[None]] | None = None
    """While a write calls volatile functions: stores its rows so far, which their statements must see."""
    lazily_stored: TableDescriptor | None = None
    """The table of that write, if plain queries of other tables need no `store_rows`."""
    written_by_nested: frozenset[int] = frozenset()
    """Ids of the tables that the statements of its functions and triggers have changed."""

    @property
    def root(self) -> "Execution":
        """The execution of the client's statement."""
        return self.outermost or self

    @property
    def used_tables(self) -> Set[int]:
        """Ids of the tables in its plan, and in its nested statements so far."""
        nesting = self.attempt.nesting
        return self.tables if nesting is None else self.tables | nesting.tables

    @property
    def whole_txn(self) -> Transaction:
        """The transaction with all its writes.  `txn` may be a reader of it."""
        session = self.session
        return (session.statement_txn or self.txn) if session.transaction is None else session.transaction.txn

    @property
    def exclusion(self) -> Exclusion | None:
        """The conditions that the commit checks instead of taking locks, if the statement is a schema change in one commit."""
        return None if self.session.transaction is None else self.session.transaction.exclusion

    def binder(self, declared: Sequence[SqlType] = (), parameter_count: int = 0) -> StatementBinder:
        """Return a binder for this catalogue and session."""
        return StatementBinder(self.catalog, self.session, self.services.compile_call, declared, parameter_count)

    def outwards(self) -> "Iterator[Execution]":
        """Yield this execution, and then those of the statements around it."""
        execution: Execution | None = self
        while execution is not None:
            yield execution
            execution = execution.caller

    def use_draft(self, draft: CatalogDraft | None, catalog: Catalog) -> None:
        """Give this statement, and those around it, the schema changes after a nested statement or a rollback."""
        for execution in self.outwards():
            execution.draft, execution.catalog = draft, catalog

    def take_transaction_of(self, other: "Execution") -> None:
        """Go on in the next transaction of a procedure."""
        self.txn, self.catalog, self.draft, self.has_locked = other.txn, other.catalog, other.draft, False

    @property
    def access(self) -> Access:
        """The rights of the current user."""
        return Access(self.catalog, self.session.current_user, None, self.session.settings.extension_schema_id)

    def once[T](self, call: Call, make: Callable[[], Awaitable[T]]) -> Awaitable[T]:
        """Make a call with an effect, unless an earlier run of the statement has.  Raises OtherCallsError."""
        return make() if (calls := self.attempt.calls) is None else calls.once(call, make)

    def within(self, txn: Transaction) -> "Execution":
        """Return an execution that reads in another transaction."""
        return msgspec.structs.replace(self, txn=txn, outermost=self.root, caller=self)

    def with_parameters(self, parameters: Sequence[Datum]) -> "Execution":
        """Return an execution with other parameters."""
        return msgspec.structs.replace(self, parameters=parameters, outermost=self.root, caller=self)

    def open_queue(self) -> StatementQueue:
        """Return the statement's queue, and make it if need be."""
        self.queue = StatementQueue() if self.queue is None else self.queue
        return self.queue

    @property
    def is_weak(self) -> bool:
        """Whether its level is below SERIALIZABLE.  Then it locks all that it changes or relies on, so that writers wait for each other."""
        return self.txn.isolation is not Isolation.SERIALIZABLE

    async def lock(
        self,
        keys: Sequence[bytes],
        wait: RowWait = RowWait.WAIT,
        strength: LockStrength = LockStrength.UPDATE,
        wanted: WantedColumns = NO_LARGE_VALUES,
    ) -> list[tuple[bool, bytes | None]]:
        """Lock and read rows.  A wait ends after the session's lock_timeout, if it is set."""
        wait, timeout_s = self.begin_locking(wait)
        return await self.wait_without_catalog(self.txn.get_locked(keys, wait=wait, timeout_s=timeout_s, strength=strength, wanted=wanted))

    async def lock_many(self, parts: KeyParts, strength: LockStrength, wait: RowWait = RowWait.WAIT, *, is_checked: bool = False) -> None:
        """Lock any number of rows without reading them, as `Transaction.lock_many` does."""
        wait, timeout_s = self.begin_locking(wait)
        await self.wait_without_catalog(self.txn.lock_many(parts, wait=wait, timeout_s=timeout_s, strength=strength, is_checked=is_checked))

    def begin_locking(self, wait: RowWait) -> tuple[RowWait, float | None]:
        """Note that the statement locks keys.  Return how it waits for them, and how long at most."""
        self.has_locked, timeout_s = True, self.session.settings.lock_timeout_s
        if self.attempt.is_replay:
            timeout_s = min(timeout_s or REPLAY_WAIT_S, REPLAY_WAIT_S)
        if (timeout_s or not self.attempt.may_wait) and wait is RowWait.IF_PRESENT:
            return RowWait.NOWAIT, timeout_s  # a second wait would have the whole time limit again
        return RowWait.NOWAIT if not self.attempt.may_wait and wait is RowWait.WAIT else wait, timeout_s

    async def flush(self) -> None:
        """Store the buffered writes as intents, which may wait for other transactions."""
        await self.wait_without_catalog(self.txn.flush(self.session.settings.lock_timeout_s))

    async def wait_without_catalog[T](self, waiting: Awaitable[T]) -> T:
        """Release the catalogue while waiting for other transactions, because one of them may be changing it.

        Raises DeadlineExceededError if the catalogue has changed meanwhile, unless the statement has moved with it.
        """
        if not self.holds_catalog:
            return await waiting
        catalogs, attempt = self.services.catalogs, self.attempt
        catalogs.release(attempt.leased.edition)
        attempt.is_waiting, is_present = True, False
        try:
            found = await waiting
        finally:
            attempt.is_waiting, is_present = False, catalogs.resume(attempt.leased)
        if not is_present:
            raise DeadlineExceededError("the catalogue was changed while the statement waited for another transaction")
        return found

    def write_strength(self, *, deletes: bool) -> LockStrength:
        """Return the lock that a write takes on its rows.  A serializable holder of KEY SHARE would fail after any change of the row."""
        return LockStrength.NO_KEY_UPDATE if self.is_weak and not deletes else LockStrength.UPDATE

    async def get_for_update(self, keys: Sequence[bytes], wanted: WantedColumns = None, *, deletes: bool = False) -> list[bytes | None]:
        """Lock and read rows that the statement will change, so that it queues behind other transactions instead of conflicting with them.

        A serializable transaction locks no rows that it has read before: if they have changed since, it fails anyway.  A replay does
        lock them, so that the next one reads them under the lock.
        """
        if self.is_in_txn_block and self.needs_no_lock(keys, deletes=deletes):
            return await self.txn.get(keys, wanted)
        return [value for _, value in await self.lock(keys, strength=self.write_strength(deletes=deletes), wanted=wanted)]

    def needs_no_lock(self, keys: Sequence[bytes], *, deletes: bool) -> bool:
        """Tell whether a write can take rows from the transaction's cache."""
        if not self.is_weak:
            return self.txn.has_read(keys) and not self.attempt.is_replay
        ahead, strength = self.locked_ahead
        return strength >= self.write_strength(deletes=deletes) and ahead.issuperset(keys)

    async def get_unique(
        self, keys: Sequence[bytes], strength: LockStrength = LockStrength.NO_KEY_UPDATE, wanted: WantedColumns = NO_LARGE_VALUES
    ) -> list[bytes | None]:
        """Read keys of unique indexes for a constraint.  Below SERIALIZABLE, lock them first, and return the newest rows."""
        if not self.is_weak:
            return await self.txn.unmarked.get(keys, wanted)
        self.unique_keys_locked += len(keys)
        with self.txn.checked():
            if self.unique_keys_locked > LOCKED_ROWS_MAX:
                return await self.txn.unmarked.get(keys, wanted)
            return [value for _, value in await self.lock(keys, strength=strength, wanted=wanted)]

    def note_edited(self, editor: CatalogEditor) -> None:
        """Add a statement's schema changes to the open transaction's draft."""
        if not editor.is_changed:
            return
        assert self.attempt.own_sequences is not None, "only within a transaction"
        if (transaction := self.session.transaction) is not None:
            transaction.deferred.check_changes(editor.changes.values())
        written = self.attempt.written if transaction is None else self.attempt.written | transaction.written
        self.draft = edited_with_cuts(self.draft or empty_draft(self.catalog), editor, written)
        self.catalog = self.draft.catalog
        for old, new in editor.changes.values():
            if old is None and isinstance(new, SequenceDescriptor):
                self.attempt.own_sequences.begin(new)
        for sequence, value in editor.restarted.items():
            self.attempt.own_sequences.begin(sequence, Position(value, False))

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
        return read_ts is None or read_ts >= self.attempt.held.known_from

    async def check_lease(self) -> None:
        """Raise DeadlineExceededError if the transaction reads after the end of the catalogue's lease."""
        if self.txn.is_speculative and self.is_in_txn_block and self.services.catalogs.is_trusted(self.attempt.leased):
            return
        if await self.txn.read_timestamp() > self.attempt.leased.lease_expiration:
            raise DeadlineExceededError("the statement reads after the end of the catalogue's lease")

    def release_catalog(self) -> None:
        """Release the catalogue: at the end of the statement, or before a schema change that would wait for it."""
        if self.holds_catalog:
            self.holds_catalog = False
            self.services.catalogs.release(self.attempt.leased.edition)


class Plan(Protocol):
    """A statement planned for one version of the catalogue.  It can run any number of times.

    is_writing: it writes rows, which must be committed before the end of the catalogue's lease; is_reading: it reads rows, at a timestamp
    that the lease must cover.
    """

    is_writing: bool
    is_reading: bool

    async def run(self, execution: Execution) -> Result:
        """Run the statement in the attempt's transaction."""


class RoutineCaller(Protocol):
    """Calls routines (implemented by `dsdb.sql.routines.invoke`)."""

    def __call__(
        self, execution: Execution, call: RoutineCall, arguments: Sequence[Datum], trigger: TriggerEvent | None = None
    ) -> Awaitable[Any]:
        """Return a value, which is a tuple for a row, or a list of values for a set.  Raises SqlErrors, and the errors of statements."""


class BackupService(Protocol):
    """Writes and reads backups (implemented by `dsdb.backup`)."""

    async def run(self, statement: BackupRequest, execution: Execution) -> Result:
        """Run a statement about a backup.  Raises SqlErrors, PortError."""

    async def clone(self, statement: CreateDatabaseStatement, execution: Execution) -> Result:
        """Run CREATE DATABASE with a template.  Raises SqlErrors, PortError."""

    async def check_place(self, statement: BackupRequest, execution: Execution) -> None:
        """Check that the user may use a path or URL, and that the key can be read.

        Raises InsufficientPrivilegeError, InvalidParameterError.
        """

    async def files_in(self, directory: str) -> Sequence[str]:
        """Return the names in a directory of this node; none if it cannot be read."""


@dataclass(kw_only=True, eq=False)
class StatementServices(Services):
    """The services of a node, with those that take an `Execution`."""

    call_routine: RoutineCaller
    call_together: Callable[..., Awaitable[Any]]
    """See `dsdb.sql.routines.batches.query_steps`."""
    try_batch: Callable[..., Awaitable[Any]]
    """See `dsdb.sql.execute.operators.call_batches`."""
    new_frame: Callable[..., Any]
    """Makes a `Frame` that runs its statements at this node (`dsdb.sql.statements.nested.runner`)."""
    effects: Mapping[str, Callable[..., Awaitable[Any]]]
    """The built-in functions with effects, by name.  Each takes the execution and the values of its arguments."""
    pg_catalog: Callable[[Execution], PgCatalog]
    speculative: Callable[[Transaction, SpeculationRecord, bool], Transaction | None] = lambda *_: None
    """Returns a speculative attempt in place of an unused one, if the node has a follower.  With True it never becomes an ordinary one."""
    backups: Callable[[], BackupService] | None = None
    movable: dict[Execution, RecordingCatalog] = field(default_factory=dict)
    """The running queries and writes, with the dependencies of their plans (`catalog_moves`)."""
