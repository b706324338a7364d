"""Attempts at a statement in a transaction block.  Under READ COMMITTED it gets the newest rows and catalogue, and may run again:

    present catalogue ▸ new snapshot ▸ run ─┬─▶ result
    ▲                                       │ a locked row is newer than what the statement read; the catalogue has changed
    └ roll back its writes, keep its locks ─┘

The locks stay, so each run can lose only to rows that no earlier one has met.

Invariants:
- The writes of a failed attempt are dropped.
- A run that is repeated has sent nothing to the client, and leaves no write, notice, setting, cursor or advisory lock.
- A transaction moves to a later catalogue only if the tables that it has written or locked allow it (`check_used`).
- A transaction that has lost a row lock gets a conflict, and not the violation that the row's next holder has caused.

Not here: the duties of a run (`attempt`), and what follows a failed attempt (`replay`).
"""

from collections.abc import Sequence
from contextlib import suppress

from dsdb.sql.bind.context.effects import may_use_rows
from dsdb.sql.bind.context.session import names_of
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.draft import check_used
from dsdb.sql.catalog.leases import CatalogLeases
from dsdb.sql.errors import SerializationError, SqlError, UniqueViolationError
from dsdb.sql.parse.parser import ParsedStatement
from dsdb.sql.parse.session.cursors import CloseStatement, FetchStatement
from dsdb.sql.ports.transactions import DeadlineExceededError, Isolation, KeyExistsError, StatementRetryError, TransactionRetryError
from dsdb.sql.session.context.execution import Execution, StatementServices
from dsdb.sql.session.context.port_failures import BarredTableError, check_unbarred
from dsdb.sql.session.locks.advisory import ADVISORY_FUNCTIONS
from dsdb.sql.session.state.attempt import Attempt
from dsdb.sql.session.state.journal import JournalStatement
from dsdb.sql.session.state.open_transaction import OpenTransaction
from dsdb.sql.session.state.result import Parameter, Result
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.statements.attempt import Scope, run_attempt
from dsdb.sql.statements.planning import StatementPlanner
from dsdb.sql.statements.transactions.block_catalog import check_catalog_after_locks, follow_moves, newest_catalog

RUNS_MAX = 100
"""Runs of one statement under READ COMMITTED; then the client gets 40001."""
_MISSING_OBJECT_SQLSTATES = frozenset({"42P01", "42703", "42704", "42883", "3F000"})
"""SQLSTATEs for a table, column, type or other object, function, or schema that does not exist."""
_READ_COMMITTED, _REPEATABLE_READ = Isolation.READ_COMMITTED, Isolation.REPEATABLE_READ
_SCOPES = Scope.BLOCK, Scope.SNAPSHOT
_OF_CURSORS = frozenset({FetchStatement, CloseStatement})
_CONSTRAINT_CLASS = "23"
"""The class of SQLSTATEs for violated constraints."""
_OLD_CATALOG_HINT = (
    "The schema has changed since this transaction first read. Run it again; at READ COMMITTED with isolation_mode = 'postgres', "
    "each statement sees the present schema."
)


class TxnBlockAttempts:
    """Runs attempts at the statements in the transaction blocks of a node."""

    def __init__(self, services: StatementServices, planner: StatementPlanner) -> None:
        self._services = services
        self._planner = planner

    async def attempt(
        self,
        session: SessionState,
        transaction: OpenTransaction,
        catalog: Catalog,
        statement: ParsedStatement,
        parameters: Sequence[Parameter],
        step: JournalStatement,
    ) -> Result:
        """Run a statement in the transaction.  For the first one, the caller holds the catalogue, and this releases it.

        step: has the state of the session before it.
        """
        txn, runs, is_held = transaction.txn, 0, transaction.catalog is None
        if session.locks.is_newer_than_reads:
            if is_held:
                session.locks.is_newer_than_reads = txn.read_ts is not None
            elif may_use_rows(statement):
                catalog = await self._read_after_locks(session, transaction)
        # FETCH reads on at the snapshot of its cursor.
        has_snapshot = txn.isolation is _READ_COMMITTED and type(statement.tree) not in _OF_CURSORS
        if txn.isolation is _REPEATABLE_READ and not is_held:
            txn.begin_statement()
        result: Result | None = None
        try:
            while True:
                try:
                    if has_snapshot:
                        if runs or not is_held:
                            catalog, is_held = self._services.catalogs.acquire_nowait() or await self._services.catalogs.acquire(), True
                            catalog = session.temporary.shown_in(catalog) if session.temporary.number else catalog
                        if transaction.edition != catalog.edition and transaction.catalog is not None:
                            await _move_to(catalog, transaction, transaction.catalog, self._services.catalogs)
                        txn.begin_statement()
                    if transaction.calls.results:
                        transaction.calls.restart(ADVISORY_FUNCTIONS)
                    execution = self.new_execution(session, transaction, catalog, is_held, step)
                    try:
                        scope = _SCOPES[has_snapshot]
                        return (result := await run_attempt(self._planner, execution, statement, parameters, transaction.now, scope))
                    except (SqlError, KeyExistsError) as error:
                        await self._check_failure(error, transaction, execution)
                        raise
                except (StatementRetryError, DeadlineExceededError, BarredTableError) as error:
                    is_repeatable = has_snapshot and not session.inputs.is_spent and transaction.statement_mark == transaction.undo_mark
                    if not is_repeatable or (runs := runs + 1) == RUNS_MAX:
                        raise
                    await self._undo_run(error, session, transaction, catalog, step)
        finally:
            if (mark := transaction.undo_mark) is not None:
                transaction.undo_mark = transaction.statement_mark = None
                if has_snapshot:
                    txn.release(mark)
                if result is None:
                    txn.rollback_to(mark)

    async def _undo_run(
        self, error: Exception, session: SessionState, transaction: OpenTransaction, catalog: Catalog, step: JournalStatement
    ) -> None:
        """Undo a run of a statement, except for its locks, and wait until the next one has a chance."""
        if transaction.undo_mark is not None:
            transaction.txn.rollback_to(transaction.undo_mark)
        session.undo_attempt(step.before)
        await session.cursors.close_after(step.cursors)
        if isinstance(error, BarredTableError):
            await self._services.catalogs.wait_unbarred(error.table_id)
        elif isinstance(error, DeadlineExceededError):
            await self._services.catalogs.renew_after(catalog)

    async def _check_failure(self, error: SqlError | KeyExistsError, transaction: OpenTransaction, execution: Execution) -> None:
        """Raise a conflict if another transaction may have caused the error of a run."""
        # A routine may have given the transaction its catalogue, and a savepoint lets it go on.
        draft, execution.draft, catalogs = execution.draft, None, self._services.catalogs
        follow_moves(transaction, execution)
        if draft is not None and isinstance(error, UniqueViolationError | KeyExistsError):
            # The key may be that of another change of the same table, whose new indexes have the same ids.
            await catalogs.renew()
            draft.check_unchanged(draft.changes, execution.session.temporary.shown_in(await newest_catalog(catalogs)))
        if isinstance(error, KeyExistsError) or error.sqlstate.startswith(_CONSTRAINT_CLASS):
            await transaction.txn.check_locks(transaction.statement_mark)

    def new_execution(
        self, session: SessionState, transaction: OpenTransaction, catalog: Catalog, is_held: bool, step: JournalStatement | None = None
    ) -> Execution:
        """Return the execution of the transaction's next run.  Raises SqlErrors if its job must not run.

        is_held: the catalogue is the present one, without the transaction's draft, and the execution releases it.
        """
        draft, calls = transaction.draft, transaction.calls
        attempt = Attempt(catalog, catalog, calls, False, 0.0, transaction.may_wait, transaction.own_sequences, calls.is_replay, step)
        attempt.speculative = transaction.txn if transaction.txn.is_speculative else None
        shown = catalog if draft is None else draft.catalog
        execution = Execution(self._services, session, attempt, shown, transaction.txn, True, transaction.is_alone, is_held, draft)
        # With a draft, this is the check of deferred constraints after the job's statement.
        if transaction.job is not None and draft is None:
            try:
                editor = CatalogEditor(catalog, self._services.catalogs.take_id)
                transaction.job.begin(editor, names_of(catalog, session))
                execution.note_edited(editor)
            except SqlError:
                execution.release_catalog()
                raise
        return execution

    async def find_newer_names(self, session: SessionState, transaction: OpenTransaction, error: SqlError) -> bool:
        """After an error about a missing object, move a serializable transaction to a newer catalogue if its reads are still true.

        Return whether it has moved.  If it cannot, give the error a hint.
        """
        txn, base = transaction.txn, transaction.catalog
        if error.sqlstate not in _MISSING_OBJECT_SQLSTATES or base is None or txn.isolation is Isolation.READ_COMMITTED:
            return False
        present = await newest_catalog(self._services.catalogs)
        if transaction.is_historical or present.version == transaction.version:
            return False
        if txn.isolation is Isolation.SERIALIZABLE and not transaction.snapshots and error.context is None and not session.inputs.is_spent:
            with suppress(TransactionRetryError, SerializationError):
                check_used(transaction.used, transaction.written, base, present)
                await txn.advance()
                await check_catalog_after_locks(session, transaction, base, self._services.catalogs)
                return True
        error.hint = error.hint or _OLD_CATALOG_HINT
        return False

    async def _read_after_locks(self, session: SessionState, transaction: OpenTransaction) -> Catalog:
        """Move the reads above the commits of the last holders of the session's locks.  Return the catalogue to use from now on."""
        assert transaction.catalog is not None, "it has read"
        if transaction.txn.isolation is Isolation.SERIALIZABLE and not transaction.is_historical and not transaction.snapshots:
            await transaction.txn.advance()
            await check_catalog_after_locks(session, transaction, transaction.catalog, self._services.catalogs)
        session.locks.is_newer_than_reads = False
        return transaction.shown_catalog or transaction.catalog


async def _move_to(catalog: Catalog, transaction: OpenTransaction, base: Catalog, catalogs: CatalogLeases) -> None:
    """Move a transaction from its catalogue to a held one, or release that and raise BarredTableError, SerializationError."""
    try:
        check_unbarred(transaction.used, catalog, transaction.txn)
        check_used(transaction.used, transaction.written, base, catalog, owner=transaction.txn.describe().attempt)
        transaction.draft = None if transaction.draft is None else await transaction.draft.onto_in_slices(catalog)
    except BaseException:
        catalogs.release(catalog.edition)
        raise
    transaction.use_catalog(catalog)
