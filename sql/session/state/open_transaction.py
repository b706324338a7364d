"""A session's open transaction: the state that its statements share until COMMIT or ROLLBACK.

    ACTIVE ─ a statement fails ─▶ FAILED ─ ROLLBACK TO a savepoint ─▶ ACTIVE

Invariants:
- All statements use one version of the catalogue, whose lease covered the read timestamp, plus the transaction's own changes.  But each one
  has the rights that the user has when it begins, and under READ COMMITTED the whole catalogue of that moment.
- A failed transaction writes nothing until a rollback, to a savepoint or of the whole.  Without a savepoint it holds no locks.
- Its schema changes are a draft, which a rollback reverts with its writes.
- A rollback also restores the session's settings.

Not here: running the statements (`session_transaction`).
"""

from collections.abc import Mapping
from typing import NamedTuple, Protocol

import msgspec

from dsdb.large_imports import deferrable_imports
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.draft import CatalogDraft, Exclusion
from dsdb.sql.catalog.search_path import Names
from dsdb.sql.errors import ActiveTransactionError, UndefinedSavepointError
from dsdb.sql.functions.call_record import CallRecord
from dsdb.sql.parse.parser import ParsedStatement
from dsdb.sql.parse.session.transactions import Verb
from dsdb.sql.ports.cluster import ImportEnd, ImportJob
from dsdb.sql.ports.counters import RecentScans, TableCounts
from dsdb.sql.ports.transaction_status import TransactionStatus
from dsdb.sql.ports.transactions import Isolation, Transaction
from dsdb.sql.sequences.own_sequences import OwnSequences
from dsdb.sql.session.settings.values import Settings, level_of_mode
from dsdb.sql.session.state.journal import Journal
from dsdb.sql.session.state.result import Notice
from dsdb.sql.session.state.trigger_queue import DeferredQueue
from dsdb.storage.timestamp import Timestamp

with deferrable_imports():
    from dsdb.sql.catalog.grants.present_rights import with_rights_of

STATEMENTS_KEPT_MAX = 32


class TransactionJob(Protocol):
    """A job whose work is one statement in a transaction of its own (implemented by `online.statement_job`)."""

    def begin(self, editor: CatalogEditor, names: Names) -> None:
        """Edit the catalogue before an attempt at the statement.  Raises SqlErrors if it must not run."""

    def note(self, rows: int, /) -> None:
        """Count rows that were read, for SHOW JOBS."""

    def end(self, txn: Transaction) -> None:
        """Write the result of the job, just before the transaction commits."""


class OpenObject(NamedTuple):
    """A descriptor of a large object."""

    oid: int
    can_write: bool
    position: int = 0


class Savepoint(msgspec.Struct, frozen=True, kw_only=True):
    """A savepoint.  mark: in the transaction's writes; settings, draft, constraint_modes: to be restored by a rollback."""

    name: str
    mark: int
    settings: Settings
    read_only: bool
    draft: CatalogDraft | None
    imports: int
    """Number of imports before the savepoint."""
    constraint_modes: Mapping[str, bool]
    cursors: int
    """Number of cursors that the session had opened before the savepoint."""
    locks: int
    """Number of the transaction's advisory locks and table locks before the savepoint."""
    used: frozenset[int]
    written: frozenset[int]
    """As of `OpenTransaction`.  Under READ COMMITTED a rollback restores them, because it releases the locks on later tables."""
    writers: Mapping[int, str]


class OpenTransaction(msgspec.Struct, eq=False):
    """A transaction between its begin and its end."""

    txn: Transaction
    """Its attempt, which a replay replaces."""
    journal: Journal
    now: int
    """Value of now() in all its statements."""
    settings: Settings
    """Settings of the session before it."""
    is_implicit: bool
    """Whether a client without autocommit began it, and not BEGIN."""
    read_only: bool
    level: str = ""
    """The isolation level that it has asked for, or the session before it; empty if the mode decides."""
    deferrable: str = "off"
    """Value of transaction_deferrable, which has no effect."""
    is_postgres_mode: bool | None = None
    """The session's isolation_mode at its first query; None before."""
    is_historical: bool = False
    """Whether it reads AS OF SYSTEM TIME, or the snapshot of another transaction."""
    snapshots: tuple[Timestamp, ...] = ()
    """Timestamps of the snapshots that it has exported or imported, oldest first."""
    status: TransactionStatus = TransactionStatus.ACTIVE
    catalog: Catalog | None = None
    """Version that its statements use, with the rights of `rights_version`; None before the first one that needs it."""
    version: int = 0
    rights_version: int = 0
    """Versions of the catalogue that its tables and its rights are of."""
    edition: int = 0
    """The edition of `version`, whose barriers it knows."""
    draft: CatalogDraft | None = None
    """Its schema changes; None before the first."""
    used: set[int] = set()
    """Ids of the tables in its statements; under READ COMMITTED, of those that it has written, or locked rows or checked keys in."""
    written: set[int] = set()
    """Ids of the tables whose rows it has changed."""
    writers: dict[int, str] = {}
    """For each of them the start of the last statement that did so, for the errors of other transactions."""
    calls: CallRecord = msgspec.field(default_factory=CallRecord)
    """Calls of its running statement."""
    differing: str | None = None
    """The statement that gave another result in its last replay."""
    is_checked: bool = False
    """Whether its COMMIT has checked the deferred constraints."""
    last_notices: tuple[Notice, ...] = ()
    """Those of its COMMIT, and of the triggers that this has fired."""
    counts: dict[int, TableCounts] = {}
    """Its reads and writes, by table id."""
    scans: RecentScans = msgspec.field(default_factory=RecentScans)
    constraint_modes: Mapping[str, bool] = {}
    """Whether SET CONSTRAINTS has deferred constraints, by name, and by "" for all others."""
    deferred: DeferredQueue = msgspec.field(default_factory=DeferredQueue)
    """The constraints and triggers that wait for COMMIT."""
    own_sequences: OwnSequences = msgspec.field(default_factory=OwnSequences)
    """Values of the sequences that it has created."""
    open_objects: Mapping[int, OpenObject] = {}
    """Its descriptors of large objects, by number."""
    transaction_id: int | None = None
    """Value of txid_current(); None until a statement asks."""
    has_rows: bool = False
    """Whether it has read or written rows."""
    has_queried: bool = False
    """Whether a statement other than SET and SHOW has run."""
    has_written: bool = False
    """Whether a statement has written rows."""
    may_wait: bool = True
    """Whether its statements wait for rows that others have locked."""
    is_alone: bool = False
    """Whether it is the transaction of a single statement."""
    exclusion: Exclusion | None = None
    """Only if that statement is a schema change in one commit."""
    job: TransactionJob | None = None
    """The job whose work that statement is."""
    savepoints: list[Savepoint] = []
    undo_mark: int | None = None
    """The savepoint before the running statement; None while that has nothing to undo."""
    statement_mark: int | None = None
    """Under READ COMMITTED the same, as long as the statement can be repeated from there."""
    statements: list[ParsedStatement] = []
    """Some of its statements, to name their tables in errors."""
    imports: list[ImportJob] = []
    """Jobs that end with it."""
    nan_rewrites: dict[int, tuple[int, str]] = {}
    """By the id of each table that a first NaN has rewritten: the id of its earlier primary index, and the column."""

    @property
    def shown_catalog(self) -> Catalog | None:
        """The catalogue with the transaction's own changes."""
        return self.catalog if self.draft is None else self.draft.catalog

    def shown_level(self, settings: Settings) -> str:
        """Return the value of transaction_isolation.  settings: the session's present ones."""
        return self.level or level_of_mode(settings.is_postgres_mode if self.is_postgres_mode is None else self.is_postgres_mode)

    def set_level(self, level: str, settings: Settings) -> None:
        """Ask for an isolation level.  Raises ActiveTransactionError; not in strict mode, where all levels are the same."""
        if level != self.shown_level(settings):
            if self.is_postgres_mode:
                raise ActiveTransactionError("SET TRANSACTION ISOLATION LEVEL must be called before any query")
            if self.is_postgres_mode is None and settings.is_postgres_mode and self.savepoints:
                raise ActiveTransactionError("SET TRANSACTION ISOLATION LEVEL must not be called in a subtransaction")
        self.level = level

    def fix_isolation(self, settings: Settings, *, is_serializable: bool) -> None:
        """Decide on the isolation, before the first query.  is_serializable: whatever the level is."""
        self.is_postgres_mode = settings.is_postgres_mode
        if not is_serializable and not self.is_historical:
            self.txn.set_isolation(settings.isolation_of(self.shown_level(settings)))

    def read_past(self, txn: Transaction) -> None:
        """Read at the fixed timestamp of another attempt, before the first query."""
        self.txn = txn
        self.is_historical = self.read_only = True
        self.journal.close()

    def only_database_id(self, name: str) -> int | None:
        """Return the id of its session's database, if it needs no old versions of other databases (`dsdb.jobs.version_holds`)."""
        # A session of any database may import a snapshot.
        if self.catalog is None or self.snapshots:
            return None
        database = self.catalog.database(name)
        return None if database is None else database.database_id

    def use_catalog(self, catalog: Catalog) -> None:
        """Use a version of the catalogue whose lease covers the read timestamp."""
        self.catalog, self.edition = catalog, catalog.edition
        self.version = self.rights_version = catalog.version

    def use_rights_of(self, present: Catalog) -> None:
        """Use the rights of a later version of the catalogue.  Raises SerializationError if the transaction has changed some, too."""
        if self.catalog is not None and self.rights_version != present.version:
            self.catalog, self.rights_version = with_rights_of(present, self.catalog, self.rights_version), present.version
            self.draft = None if self.draft is None else self.draft.onto(self.catalog)

    def take_attempt_of(self, earlier: "OpenTransaction") -> None:
        """Return to the attempt of a copy of this transaction, after a replay that has failed."""
        self.txn, self.used, self.written, self.deferred = earlier.txn, earlier.used, earlier.written, earlier.deferred
        self.catalog, self.version, self.rights_version = earlier.catalog, earlier.version, earlier.rights_version
        self.edition = earlier.edition

    def release_statement_mark(self) -> None:
        """Give up repeating the running statement on its own.  It must have set no later savepoint."""
        if self.statement_mark is not None:
            self.txn.release(self.statement_mark)
            self.statement_mark = None

    def fail(self) -> None:
        """Mark the transaction as failed.  Without a savepoint it can never continue, so others need not wait for its ROLLBACK."""
        if self.savepoints:
            self._unlock_after(self.savepoints[-1])
        elif self.status is TransactionStatus.ACTIVE:
            self.txn.give_up()
            self.journal.close()
        self.status = TransactionStatus.FAILED

    def _unlock_after(self, savepoint: Savepoint) -> None:
        # A serializable transaction keeps these row locks: their rows still count as read, so a change of one would fail the COMMIT.
        if self.txn.isolation is not Isolation.SERIALIZABLE:
            self.txn.unlock_after(savepoint.mark)

    def end_imports(self, state: ImportEnd, why: str = "", *, begin: int = 0) -> None:
        """Record the outcome of the imports from number `begin` on.  Imports that have already failed keep theirs."""
        for job in self.imports[begin:]:
            job.end(state, why)
        del self.imports[begin:]

    def note_statement(self, statement: ParsedStatement) -> None:
        """Remember a statement, for its tables' names in errors."""
        if len(self.statements) < STATEMENTS_KEPT_MAX:
            self.statements.append(statement)

    def set_savepoint(self, name: str, settings: Settings, *, cursors: int, locks: int) -> None:
        """Set a savepoint.  It hides an earlier one of the same name until it is released.  cursors, locks: so far."""
        self.journal.mark(Verb.SAVEPOINT, len(self.savepoints))
        self.savepoints.append(self.new_savepoint(name, settings, cursors=cursors, locks=locks))

    def new_savepoint(self, name: str, settings: Settings, *, cursors: int, locks: int) -> Savepoint:
        """Return a savepoint that the client cannot name."""
        return Savepoint(
            name=name,
            mark=self.txn.savepoint(),
            settings=settings,
            read_only=self.read_only,
            draft=self.draft,
            imports=len(self.imports),
            constraint_modes=self.constraint_modes,
            cursors=cursors,
            locks=locks,
            used=frozenset(self.used),
            written=frozenset(self.written),
            writers=dict(self.writers),
        )

    def release(self, name: str) -> None:
        """Forget a savepoint and all later ones.  The writes stay, but READ ONLY is reset to its value at the savepoint.

        Raises UndefinedSavepointError.
        """
        position = self._position(name)
        self.read_only = self.savepoints[position].read_only
        self.txn.release(self.savepoints[position].mark)
        self.journal.mark(Verb.RELEASE, position)
        del self.savepoints[position:]

    def rollback_to(self, name: str) -> Savepoint:
        """Undo the changes after a savepoint, which stays.  Raises UndefinedSavepointError, SerializationError."""
        position = self._position(name)
        savepoint = self.savepoints[position]
        draft = savepoint.draft
        if draft is not None and draft is not self.draft and self.catalog is not None:
            # Waits for locks may have moved the transaction to a newer catalogue since.
            draft = draft.onto(self.catalog)
        del self.savepoints[position + 1 :]
        self.undo(savepoint)
        self.writers = dict(savepoint.writers)
        if self.txn.isolation is Isolation.READ_COMMITTED:
            self.used, self.written = set(savepoint.used), set(savepoint.written)
        self.journal.mark(Verb.ROLLBACK_TO, position)
        self.status, self.draft = TransactionStatus.ACTIVE, draft
        return savepoint

    def undo(self, savepoint: Savepoint, *, keeps_locks: bool = False) -> None:
        """Return to the state at a savepoint, except for the draft."""
        self.txn.rollback_to(savepoint.mark)
        if not keeps_locks:
            self._unlock_after(savepoint)
        self.end_imports(ImportEnd.FAILED, "rolled back", begin=savepoint.imports)
        self.read_only = savepoint.read_only
        self.constraint_modes = savepoint.constraint_modes

    def _position(self, name: str) -> int:
        for position in range(len(self.savepoints) - 1, -1, -1):
            if self.savepoints[position].name == name:
                return position
        raise UndefinedSavepointError(f'savepoint "{name}" does not exist')
