"""CALL and DO outside a transaction block, whose procedure may commit and roll back.

    begin ▸ statements … COMMIT ▸ begin ▸ statements … ROLLBACK ▸ begin ▸ statements … ▸ commit

One Execution serves all these transactions, because the calls in progress refer to it.

Invariants:
- After a conflict the procedure starts again only if it has committed nothing.  Otherwise the client gets 40001.
- Only the first transaction of the first attempt may be speculative (rule 65).
- Each transaction has the catalogue of its own beginning, and delays no schema change.
"""

from collections.abc import Sequence

import trio

from dsdb.sql.errors import NumericOutOfRangeError, SerializationError, SqlError
from dsdb.sql.functions.call_record import CallRecord
from dsdb.sql.parse.parser import ParsedStatement
from dsdb.sql.parse.session.calls import CallStatement
from dsdb.sql.pg_catalog.functions.reader import StatementReader
from dsdb.sql.ports.speculation import SpeculationError, SpeculationRecord
from dsdb.sql.ports.transactions import DeadlineExceededError, PortError
from dsdb.sql.routines.catalog_release import leave_catalog
from dsdb.sql.session.context.counts import undo_tentative_counts
from dsdb.sql.session.context.execution import Execution, StatementServices
from dsdb.sql.session.context.port_failures import BarredTableError
from dsdb.sql.session.state.attempt import Nesting
from dsdb.sql.session.state.open_transaction import OpenTransaction
from dsdb.sql.session.state.result import Notice, Parameter, Result
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.session.state.speculation import Effect
from dsdb.sql.statements.attempt import Scope, run_attempt
from dsdb.sql.statements.planning import StatementPlanner
from dsdb.sql.statements.speculation import speculate_in_txn_block
from dsdb.sql.statements.transactions.block_catalog import newest_catalog, note_use
from dsdb.sql.statements.transactions.conflict_errors import error_of_txn_block
from dsdb.sql.statements.transactions.numeric_reruns import turned_on
from dsdb.sql.statements.transactions.replay import PAUSE_SECONDS
from dsdb.sql.statements.transactions.session_transaction import ALONE_ATTEMPTS_MAX, SessionTransactions
from dsdb.sql.types.builtin.numeric import WIDE_NUMERICS, remedying_setting
from dsdb.storage.errors import CorruptionError
from dsdb.timeline import Purpose, spending

SPECULATION_RECORDS_MAX = 1_024


class ProcedureRun:
    """One CALL or DO."""

    def __init__(
        self, services: StatementServices, planner: StatementPlanner, transactions: SessionTransactions, session: SessionState
    ) -> None:
        self._services = services
        self._planner = planner
        self._transactions = transactions
        self._session = session
        self._calls = CallRecord()
        self._has_committed = False
        self._execution: Execution
        """Of the outermost statement."""

    async def run(self, statement: ParsedStatement, parameters: Sequence[Parameter]) -> Result:
        """Run the statement, and commit its last transaction.  Raises SqlErrors."""
        session, attempt = self._session, 0
        before, may_speculate = (session.settings, session.sequence_values.copy(), session.last_sequence), True
        while True:
            attempt += 1
            try:
                return await self._attempt(statement, parameters, self._speculation_record(statement) if may_speculate else None)
            except SpeculationError:
                undo_tentative_counts(session)
                session.return_to(before)
                attempt -= 1
            except SerializationError:
                if attempt == ALONE_ATTEMPTS_MAX or self._has_committed:
                    raise
                session.retry_start_ts = self._execution.txn.start_ts
            except NumericOutOfRangeError as error:
                if self._has_committed or remedying_setting(error) != WIDE_NUMERICS or before[0][WIDE_NUMERICS] == "on":
                    raise
                await self._transactions.end(session)
                session.undo_attempt(before)
                self._calls.restart_transaction()
                with turned_on(WIDE_NUMERICS, session):
                    return await self.run(statement, parameters)
            finally:
                await self._transactions.end(session)
            may_speculate = False
            session.locks.undo_attempt()
            self._calls.restart_transaction()
            with spending(Purpose.LOCK):
                await trio.sleep(PAUSE_SECONDS * attempt)

    def _speculation_record(self, statement: ParsedStatement) -> SpeculationRecord:
        """Return the record of a procedure.  All blocks of DO share one."""
        records, tree = self._transactions.speculation_records, statement.tree
        if len(records) > SPECULATION_RECORDS_MAX:
            records.clear()
        return records.setdefault(tree.query.expressions[0].name if isinstance(tree, CallStatement) else "", SpeculationRecord())

    async def _attempt(self, statement: ParsedStatement, parameters: Sequence[Parameter], record: SpeculationRecord | None) -> Result:
        session, services = self._session, self._services
        transaction = self._begin(None, record)
        try:
            execution = self._execution = await self._new_execution(transaction)
            result = await run_attempt(self._planner, execution, statement, parameters, transaction.now, Scope.PROCEDURE)
            try:
                result.notices += await self._end(commit=True)
            except SqlError as error:
                error.notices = () if transaction.txn.has_unchecked_reads else result.notices
                raise
        except (PortError, CorruptionError, BarredTableError) as error:
            transaction = session.transaction or transaction
            transaction.fail()
            catalog = transaction.shown_catalog or await newest_catalog(services.catalogs)
            failure = await error_of_txn_block(error, session.settings, transaction, catalog, services)
            if isinstance(error, BarredTableError) and not self._has_committed:
                await services.catalogs.wait_unbarred(error.table_id)
            raise failure from error
        return result

    async def end_transaction(self, commit: bool, chain: bool) -> None:
        """Commit or roll back, and begin the next transaction.  chain: with the same level and access mode.  Raises SqlErrors."""
        session, ended, root = self._session, self._session.transaction, self._execution
        assert ended is not None, "each part of the procedure has one"
        try:
            root.attempt.notices += await self._end(commit=commit)
        finally:
            if ended.txn.has_unchecked_reads:
                root.attempt.notices.clear()  # they may show rows that never existed together
        root.attempt.speculative = None
        session.locks.keep_first(0)
        await session.locks.settle()
        transaction = self._begin(ended if chain else None)
        begun = await self._new_execution(transaction)
        assert root.attempt.nesting is not None, "it is running"
        root.attempt.nesting.begin_transaction()
        root.attempt.rebase(begun.attempt.held)
        root.attempt.own_sequences, root.attempt.written = transaction.own_sequences, set()
        root.take_transaction_of(begun)
        session.now, session.caller.reader = transaction.now, StatementReader(root)

    def _begin(self, chained: OpenTransaction | None, record: SpeculationRecord | None = None) -> OpenTransaction:
        transaction = self._transactions.begin(self._session, is_implicit=False)
        transaction.journal.close()
        if record is not None:
            speculate_in_txn_block(self._session, transaction, self._services, record)
        if chained is not None:
            transaction.level, transaction.read_only = chained.level, chained.read_only
        transaction.calls = self._calls
        transaction.fix_isolation(self._session.settings, is_serializable=False)
        return transaction

    async def _new_execution(self, transaction: OpenTransaction) -> Execution:
        """Give a transaction the present catalogue, and return an execution in it."""
        session, catalogs = self._session, self._services.catalogs
        for renewals in range(ALONE_ATTEMPTS_MAX):
            catalog = session.temporary.shown_in(await catalogs.acquire())
            execution = self._transactions.attempts.new_execution(session, transaction, catalog, is_held=True)
            execution.attempt.nesting = Nesting(control=self.end_transaction)
            try:
                await leave_catalog(execution, execution.attempt.nesting)
                break
            except DeadlineExceededError:
                if renewals + 1 == ALONE_ATTEMPTS_MAX:
                    raise
            finally:
                execution.release_catalog()
            await catalogs.renew()
        return execution

    async def _end(self, *, commit: bool) -> tuple[Notice, ...]:
        """End the transaction.  Return the notices of its deferred triggers."""
        session, transaction = self._session, self._session.transaction
        assert transaction is not None, "each part of the procedure has one"
        if not commit:
            self._execution.attempt.admit(Effect.EXTERNAL)  # its variables outlive the transaction, whose reads nothing validates
            await self._transactions.end(session)
            return ()
        assert self._execution.plan is not None, "it is running"
        if (checking := note_use(self._execution, transaction, self._execution.plan, is_held=False)) is not None:
            await checking
        has_changes = transaction.has_written or transaction.draft is not None or transaction.txn.channel_commands is not None
        await self._transactions.commit(session)
        self._has_committed |= has_changes or transaction.has_written
        return transaction.last_notices
