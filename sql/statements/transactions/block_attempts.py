"""One attempt at a statement in a transaction block: gives it the transaction's catalogue, and notes what it has used.

Invariants:
- A statement that holds the catalogue leaves it to the transaction only if its lease covers the read timestamp.
- Below SERIALIZABLE, the commit still checks all that a schema change has read.
- A transaction that has lost a row lock gets a conflict, and not the violation that the row's next holder has caused.

Not here: what follows a failed attempt (`replay`).
"""

from collections.abc import Sequence
from contextlib import suppress
from functools import partial

from dsdb.sql.bind.context.effects import may_use_rows
from dsdb.sql.bind.context.session import names_of
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.catalog_rows import read_version
from dsdb.sql.catalog.draft import check_used
from dsdb.sql.catalog.temporary import shared_tables
from dsdb.sql.errors import SerializationError, SqlError, UniqueViolationError
from dsdb.sql.execute.plans.query_plan import QueryPlan
from dsdb.sql.parse.parser import ParsedStatement
from dsdb.sql.parse.session.cursors import CloseStatement, FetchStatement
from dsdb.sql.ports.transactions import DeadlineExceededError, Isolation, KeyExistsError, TransactionRetryError
from dsdb.sql.session.context.execution import Execution, Plan, StatementServices
from dsdb.sql.session.locks.advisory import ADVISORY_FUNCTIONS
from dsdb.sql.session.state.attempt import Attempt
from dsdb.sql.session.state.conflicts import shortened
from dsdb.sql.session.state.open_transaction import OpenTransaction
from dsdb.sql.session.state.result import Parameter, Result
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.statements.attempt import checked_reads, run_attempt
from dsdb.sql.statements.planning import StatementPlanner
from dsdb.sql.statements.transactions.read_committed import run_at_new_snapshot
from dsdb.storage.timestamp import from_milliseconds

_MISSING_OBJECT_SQLSTATES = frozenset({"42P01", "42703", "42704", "42883", "3F000"})
"""SQLSTATEs for a table, column, type or other object, function, or schema that does not exist."""
_CONSTRAINT_CLASS = "23"
"""The class of SQLSTATEs for violated constraints."""
_OLD_CATALOG_HINT = (
    "The schema has changed since this transaction first read. Run it again; at READ COMMITTED with isolation_mode = 'postgres', "
    "each statement sees the present schema."
)

LEASE_MARGIN = from_milliseconds(3_000)
"""A lease that lasts so much longer than a recent timestamp counts as valid without a fresh one."""


class BlockAttempts:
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
    ) -> tuple[Plan, Result]:
        """Run a statement in the transaction.  For the first one, the caller holds the catalogue, and this releases it."""
        is_first = transaction.catalog is None
        if is_first:
            session.locks.is_newer_than_reads &= transaction.txn.read_ts is not None
        elif session.locks.is_newer_than_reads and may_use_rows(statement):
            catalog = await self._read_after_locks(session, transaction)
        if not is_first and transaction.txn.isolation is Isolation.REPEATABLE_READ:
            transaction.txn.begin_statement()
        # FETCH reads on at the snapshot of its cursor.
        if transaction.txn.isolation is not Isolation.READ_COMMITTED or isinstance(statement.tree, FetchStatement | CloseStatement):
            return await self._run_once(session, transaction, statement, parameters, catalog, is_held=is_first)
        run = partial(self._run_once, session, transaction, statement, parameters, is_held=True)
        return await run_at_new_snapshot(session, transaction, self._services.catalogs, catalog if is_first else None, run)

    async def _run_once(
        self,
        session: SessionState,
        transaction: OpenTransaction,
        statement: ParsedStatement,
        parameters: Sequence[Parameter],
        catalog: Catalog,
        *,
        is_held: bool,
    ) -> tuple[Plan, Result]:
        """is_held: the catalogue is the present one, without the transaction's draft, and this releases it."""
        if transaction.calls.results:
            transaction.calls.restart(ADVISORY_FUNCTIONS)
        execution = self.new_execution(session, transaction, catalog, is_held=is_held)
        # With a draft, this is the check of deferred constraints after the job's statement.
        if transaction.job is not None and transaction.draft is None:
            try:
                editor = CatalogEditor(catalog, self._services.catalogs.take_id)
                transaction.job.begin(editor, names_of(catalog, session))
                execution.note_edited(editor)
            except SqlError:
                execution.release_catalog()
                raise
        finish = partial(_keep_catalog, transaction) if is_held else None
        try:
            with checked_reads(statement, execution):
                cached, result = await run_attempt(self._planner, execution, statement, parameters, transaction.now, finish)
        except (SqlError, KeyExistsError) as error:
            # A routine may have given the transaction its catalogue, and a savepoint lets it go on.
            draft, execution.draft = execution.draft, None
            _follow_moves(transaction, execution)
            if draft is not None and isinstance(error, UniqueViolationError | KeyExistsError):
                # The key may be that of another change of the same table, whose new indexes have the same ids.
                await self._services.catalogs.renew()
                draft.check_unchanged(draft.changes, session.temporary.shown_in(await self.present_catalog()))
            if isinstance(error, KeyExistsError) or error.sqlstate.startswith(_CONSTRAINT_CLASS):
                await transaction.txn.check_locks(transaction.statement_mark)
            raise
        if result.batches is not None:
            result.batches = waiting = self._services.holdable(result.batches, result.columns)
            session.cursors.note_result(waiting)
        await self.note_statement(transaction, execution, is_held=is_held)
        return cached.plan, result

    def new_execution(self, session: SessionState, transaction: OpenTransaction, catalog: Catalog, *, is_held: bool) -> Execution:
        """Return the execution of the transaction's next statement."""
        return Execution(
            self._services,
            session,
            Attempt(catalog, catalog, transaction.calls, may_wait=transaction.may_wait, own_sequences=transaction.own_sequences),
            catalog if transaction.draft is None else transaction.draft.catalog,
            transaction.txn,
            is_in_block=True,
            is_alone=transaction.is_alone,
            holds_catalog=is_held,
            draft=transaction.draft,
        )

    async def note_statement(self, transaction: OpenTransaction, execution: Execution, *, is_held: bool) -> None:
        """Add to a transaction what a statement and its nested ones have used.  Raises SerializationError."""
        plan, nesting, has_newer_reads = execution.plan, execution.attempt.nesting, execution.has_locked and not is_held
        assert plan is not None, "it has run"
        is_query = not plan.is_writing and not execution.has_locked and execution.draft is transaction.draft
        if transaction.txn.isolation is not Isolation.READ_COMMITTED:
            transaction.used |= shared_tables(execution.used_tables, execution.catalog)
        elif not is_query or nesting is not None:
            # The commit checks no plain read.
            transaction.used |= shared_tables(execution.session.locks.locked_tables() | execution.attempt.written, execution.catalog)
        if nesting is not None:
            transaction.has_written |= nesting.is_writing
            has_newer_reads |= nesting.has_left_catalog and (execution.has_locked or nesting.has_newer_reads)
        if execution.attempt.written:
            transaction.written |= execution.attempt.written
            transaction.writers |= dict.fromkeys(execution.attempt.written, shortened(execution.text))
        transaction.draft = execution.draft
        if has_newer_reads and transaction.catalog is not None:
            await self._check_catalog_after_locks(execution.session, transaction, transaction.catalog)
        transaction.has_rows |= plan.is_reading or plan.is_writing
        transaction.has_written |= plan.is_writing

    async def find_newer_names(self, session: SessionState, transaction: OpenTransaction, error: SqlError) -> bool:
        """After an error about a missing object, move a serializable transaction to a newer catalogue if its reads are still true.

        Return whether it has moved.  If it cannot, give the error a hint.
        """
        txn, base = transaction.txn, transaction.catalog
        if error.sqlstate not in _MISSING_OBJECT_SQLSTATES or base is None or txn.isolation is Isolation.READ_COMMITTED:
            return False
        present = await self.present_catalog()
        if transaction.is_historical or present.version == transaction.version:
            return False
        if txn.isolation is Isolation.SERIALIZABLE and not transaction.snapshots and error.context is None and not session.inputs.is_spent:
            with suppress(TransactionRetryError, SerializationError):
                check_used(transaction.used, transaction.written, base, present)
                await txn.advance()
                await self._check_catalog_after_locks(session, transaction, base)
                return True
        error.hint = error.hint or _OLD_CATALOG_HINT
        return False

    async def _read_after_locks(self, session: SessionState, transaction: OpenTransaction) -> Catalog:
        """Move the reads above the commits of the last holders of the session's locks.  Return the catalogue to use from now on."""
        assert transaction.catalog is not None, "it has read"
        if transaction.txn.isolation is Isolation.SERIALIZABLE and not transaction.is_historical and not transaction.snapshots:
            await transaction.txn.advance()
            await self._check_catalog_after_locks(session, transaction, transaction.catalog)
        session.locks.is_newer_than_reads = False
        return transaction.shown_catalog or transaction.catalog

    async def _check_catalog_after_locks(self, session: SessionState, transaction: OpenTransaction, catalog: Catalog) -> None:
        """Check the catalogue again after locks have moved the read timestamp forward.  Raises SerializationError."""
        present = await self.present_catalog()
        # This node no longer holds an older version, so its lease no longer counts.
        if present.edition == transaction.edition and await transaction.txn.read_timestamp() <= present.lease_expiration:
            return
        await self._services.catalogs.renew()
        newer = session.temporary.shown_in(await self.present_catalog())
        if newer.version != catalog.version or newer.edition != catalog.edition:
            check_used(transaction.used, transaction.written, catalog, newer)
            transaction.draft = None if transaction.draft is None else transaction.draft.onto(newer)
        transaction.use_catalog(newer)

    async def present_catalog(self) -> Catalog:
        """Return the newest catalogue of this node, without holding it."""
        catalogs = self._services.catalogs
        catalog = catalogs.acquire_nowait() or await catalogs.acquire()
        catalogs.release(catalog)
        return catalog


async def _keep_catalog(transaction: OpenTransaction, execution: Execution, plan: Plan) -> None:
    """Give a transaction the catalogue of its first statement that needs one."""
    has_kept = execution.attempt.nesting is not None and execution.attempt.nesting.has_left_catalog
    if not has_kept and (plan.is_reading or plan.is_writing or execution.draft is not None):
        # This version is still held, so it was valid at the read timestamp of the whole transaction.
        if not _needs_no_timestamp(transaction, execution, plan):
            await execution.check_lease()
        if (execution.attempt.held.fences or execution.attempt.left) and transaction.read_only and not transaction.is_historical:
            await _check_is_newest(execution)
        transaction.use_catalog(execution.attempt.held)
    if execution.attempt.left:
        _follow_moves(transaction, execution)


def _needs_no_timestamp(transaction: OpenTransaction, execution: Execution, plan: Plan) -> bool:
    """Tell whether a statement has read only locked rows and own writes, under a lease that lasts well beyond the present (rule 53).

    A commit of writes checks the catalogue exactly.
    """
    txn = execution.txn
    if txn.read_ts is not None or txn.isolation is not Isolation.READ_COMMITTED or execution.draft is not None:
        return False
    # A cursor or a portal may read later, and needs its snapshot now.
    has_all_rows = isinstance(plan, QueryPlan) and not execution.session.portal_rows_max
    recent = txn.recent_timestamp() if plan.is_writing or (has_all_rows and (execution.has_locked or transaction.has_written)) else None
    return recent is not None and recent + LEASE_MARGIN < execution.attempt.leased.lease_expiration


async def _check_is_newest(execution: Execution) -> None:
    """Raise DeadlineExceededError if a change behind a fence has committed below the read timestamp.

    A dump would describe the old version of that table, and could not read it.
    """
    txn = execution.txn
    if txn.isolation is not Isolation.READ_COMMITTED:
        read_ts = await txn.read_timestamp()
        # The statement may have moved behind a fence, or past the change, while it waited for the timestamp.
        kept = execution.attempt.version_at(read_ts)
        if kept.fences and await read_version(execution.services.begin(read_ts=read_ts)) != kept.version:
            raise DeadlineExceededError("the catalogue was changed just before the transaction began")


def _follow_moves(transaction: OpenTransaction, execution: Execution) -> None:
    """Give a transaction the version that its first statement held at the read timestamp.  Raises DeadlineExceededError, SqlErrors."""
    attempt, txn = execution.attempt, transaction.txn
    # Under READ COMMITTED the next statement takes the present version anyway.
    if attempt.left and transaction.catalog is not None and txn.read_ts is not None and txn.isolation is not Isolation.READ_COMMITTED:
        catalog = attempt.version_at(txn.read_ts)
        execution.draft = None if execution.draft is None else execution.draft.onto(catalog)
        transaction.use_catalog(catalog)
