"""Direct runs (`direct_runs`) in a transaction block, for the statements of a typical read-modify-write transaction.

    SELECT columns FROM t WHERE key IN ($1, $2)     one read for each range; it may begin the transaction
    UPDATE t SET … WHERE key = $1                   no request, if the transaction has read the row
    COMMIT                                          one request for each range

Invariants:
- A SELECT or an UPDATE changes its transaction only if it succeeds.  Otherwise `finish` runs the statement again as an ordinary one, which
  also reports all errors.
- `finish` continues a COMMIT, and never begins it again.
- Only a transaction without schema changes, cursors or temporary tables has direct runs, and only while its catalogue is the present one.
"""

from collections.abc import Callable, Sequence

from dsdb.sql.asked_items import NeededItemsError
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.errors import SqlError
from dsdb.sql.execute.direct_runs import ROWS_MAX, DirectRun, direct_plan
from dsdb.sql.execute.dml.update import UpdatePlan
from dsdb.sql.execute.planning import StatementPlanner
from dsdb.sql.execute.result import Parameter, Result
from dsdb.sql.execute.services import Services
from dsdb.sql.execute.session_state import SessionState
from dsdb.sql.execute.transactions.open_transaction import OpenTransaction
from dsdb.sql.execute.transactions.session_transaction import SessionTransactions
from dsdb.sql.parse.parser import ParsedStatement
from dsdb.sql.parse.transaction_statements import TransactionStatement
from dsdb.sql.ports import BegunRequests
from dsdb.sql.transaction_status import Begin, TransactionStatus
from dsdb.storage.datum import Datum
from dsdb.storage.errors import CorruptionError, UnknownLayoutError
from dsdb.storage.timestamp import Timestamp

_ACTIVE = TransactionStatus.ACTIVE
_ERRORS = (SqlError, NeededItemsError, CorruptionError, UnknownLayoutError)
"""Errors of a direct run that the ordinary statement raises again, or handles."""


class BlockRun(DirectRun):
    """A statement of a transaction block.  This class serves those that need no request: they have their result, or they need a task."""

    __slots__ = ("_parameters", "_runs", "_session", "_statement", "result")

    def __init__(self, runs: "DirectBlockRuns", session: SessionState, statement: ParsedStatement, parameters: Sequence[Parameter]) -> None:
        self._runs, self._session, self._statement, self._parameters = runs, session, statement, parameters
        self.result: Result | None = None

    def when_answered(self, callback: Callable[[object], None]) -> bool:
        """Return False, because no request is under way."""
        return False

    def result_nowait(self) -> Result | None:
        """Return the result, unless the statement needs a task."""
        return self.result

    async def finish(self) -> Result:
        """Run the statement as an ordinary one.  Raises SqlErrors."""
        result = await self._runs.transactions.run(self._session, self._statement, self._parameters, Begin.NO)
        assert result is not None, "its transaction is open"
        return result


class _Commit(BlockRun):
    __slots__ = ("catalog", "request")

    catalog: Catalog
    """Is held until the run ends."""
    request: BegunRequests[Timestamp]

    def when_answered(self, callback: Callable[[object], None]) -> bool:
        return self.request.when_answered(callback)

    def result_nowait(self) -> Result | None:
        if self.request.peek() is None:
            return None
        self._runs.catalogs.release(self.catalog)
        session = self._session
        session.transaction = None
        session.note_commit()
        session.end_local_settings()
        return Result("COMMIT")

    async def finish(self) -> Result:
        try:
            return await self._runs.transactions.finish_commit(self._session, self.request)
        finally:
            self._runs.catalogs.release(self.catalog)


class DirectBlockRuns:
    """Begins the direct runs in the transactions of a node's sessions."""

    def __init__(self, services: Services, planner: StatementPlanner, transactions: SessionTransactions) -> None:
        self._services, self._planner, self.transactions, self.catalogs = services, planner, transactions, services.catalogs

    def begin(self, session: SessionState, statement: ParsedStatement, parameters: Sequence[Parameter], begin: Begin) -> BlockRun | None:
        """Begin a statement in the open transaction, or in a new one, without waiting.  Return None, without an effect, if it cannot."""
        transaction, catalogs = session.transaction, self.catalogs
        if self._services.singles is None or session.temporary.schema_id is not None or session.cursors or catalogs.is_old:
            return None
        if transaction is not None and (transaction.status is not _ACTIVE or transaction.draft is not None or transaction.is_historical):
            return None
        catalog = catalogs.acquire_nowait()
        if catalog is None:
            return None
        run = None
        try:
            if not catalog.fences and (transaction is None or transaction.may_use(catalog)):
                run = self._begin(session, statement, parameters, begin, catalog)
        finally:
            if run is None or type(run) is BlockRun:
                catalogs.release(catalog)
        return run

    def _begin(
        self, session: SessionState, statement: ParsedStatement, parameters: Sequence[Parameter], begin: Begin, catalog: Catalog
    ) -> BlockRun | None:
        transaction = session.transaction
        if type(statement.tree) is TransactionStatement:
            return None if transaction is None else self._begin_commit(session, statement, transaction, catalog)
        cached = direct_plan(self._planner, session, statement, parameters, catalog)
        plan = None if cached is None else cached.plan
        if cached is None or not isinstance(plan, UpdatePlan):
            return None
        transaction = transaction or self.transactions.begin(session, is_implicit=begin is Begin.IMPLICIT)
        result = None
        try:
            values = cached.values(parameters, transaction.now, session.caller.number)
            keys = plan.keys(values)
        except _ERRORS:
            keys = []
        if 0 < len(keys) <= ROWS_MAX:
            stored = None if transaction.catalog is None else transaction.txn.get_nowait(keys)
            if stored is not None:
                result = self._update(plan, stored, values, transaction)
        run = BlockRun(self, session, statement, parameters)
        if result is not None:
            run.result = result
            transaction.note_rows(statement, cached.tables)
        return run

    def _update(
        self, plan: UpdatePlan, stored: Sequence[bytes | None], values: Sequence[Datum], transaction: OpenTransaction
    ) -> Result | None:
        """Update rows that the transaction has read.  Return None, without an effect, if the statement needs an ordinary attempt."""
        if transaction.read_only:
            return None
        txn, count = transaction.txn, None
        mark = txn.savepoint(is_kept=False)
        try:
            written = plan.write_rows(stored, values, txn)
            count = None if txn.is_full else written
        except _ERRORS:
            pass
        finally:
            if count is None:
                txn.rollback_to(mark)
        if count is None:
            return None
        table_id = plan.target.table.table_id
        transaction.written.add(table_id)
        transaction.has_written = True
        self._services.statistics.note_changes(table_id, count)
        return Result(f"UPDATE {count}", row_count=count)

    def _begin_commit(
        self, session: SessionState, statement: ParsedStatement, transaction: OpenTransaction, catalog: Catalog
    ) -> BlockRun | None:
        if not transaction.has_written or transaction.catalog is None or transaction.deferred_keys or transaction.imports:
            return None
        request = transaction.txn.begin_commit(catalog.lease_expiration)
        if request is None:
            return None
        commit = _Commit(self, session, statement, ())
        commit.catalog, commit.request = catalog, request
        return commit
