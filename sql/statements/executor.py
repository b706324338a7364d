"""Runs statements: plans each text once, repeats attempts until one succeeds, commits, and turns failures into SQL errors.

    prepare(text) ─▶ ParsedStatement … ─▶ run(session, statement, parameters)
                       ├ no transaction is open    the statement gets its own:
                       │     plan (cached) ▸ attempt: new transaction ▸ plan.run ▸ commit before the end of the catalogue's lease
                       │       ├ TransactionRetryError     try again, a limited number of times, then 40001
                       │       ├ DeadlineExceededError     renew the lease, try again
                       │       ├ StatementRetryError       run in a block of its own, which keeps its locks between runs
                       │       └ KeyExistsError, …         23505, 40003, … (`port_failures`)
                       └ one is open, or begins    `transactions.session_transaction`

Invariants:
- A statement outside a transaction block is a transaction of its own, which `run` commits before it returns.
- A statement is retried only before any of its rows were sent to the client.
- A statement begins with all changes of the catalogue that were acknowledged before, except as `old_catalog` lists.
- The lease of the catalogue that a statement holds covers its commit timestamp; for a query, its read timestamp.

Not here: time limits and cancellation, which the session handles.
"""

import math
import re
from collections.abc import AsyncIterator, Sequence
from functools import cached_property

import msgspec
import trio

from dsdb.large_imports import deferrable_imports
from dsdb.scheduler import turn
from dsdb.sql.bind.context.effects import ROW_STATEMENTS, check_read_only, needs_implicit_txn_block, writes_rows
from dsdb.sql.bind.context.session import names_of
from dsdb.sql.bind.statements.bound_statement import PreparedStatement
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.draft import Exclusion
from dsdb.sql.catalog.search_path import Names
from dsdb.sql.catalog.virtual.system_tables import is_virtual
from dsdb.sql.cursors.lazy_rows import FetchedRows
from dsdb.sql.ddl.core.ways import Way
from dsdb.sql.ddl.statement_ways import choose_ways
from dsdb.sql.errors import (
    CannotConnectNowError,
    DiskFullError,
    InsufficientPrivilegeError,
    NumericOutOfRangeError,
    SerializationError,
    SqlError,
    UnknownOutcomeError,
)
from dsdb.sql.functions.call_record import CallRecord
from dsdb.sql.parse.parser import DialectStatement, ExplainStatement, ParsedStatement
from dsdb.sql.parse.session.calls import CallStatement, DoStatement
from dsdb.sql.parse.session.transactions import TransactionStatement
from dsdb.sql.ports.speculation import SpeculationError
from dsdb.sql.ports.transaction_status import Begin
from dsdb.sql.ports.transactions import (
    DeadlineExceededError,
    PortError,
    StatementRetryError,
    Transaction,
    TransactionLateError,
    TransactionRetryError,
)
from dsdb.sql.resources.worker_thread import SYNCHRONOUS_CHARS_MAX, run_in_thread
from dsdb.sql.rows.result_columns import rows_of_batch
from dsdb.sql.session.context.counts import count_error, count_transaction, undo_tentative_counts
from dsdb.sql.session.context.execution import Execution, StatementServices, TxnBlockNeededError
from dsdb.sql.session.context.port_failures import CATALOG_ERROR_CLASSES, BarredTableError, tables_in, to_sql_error
from dsdb.sql.session.locks.tables import keep_writers_out
from dsdb.sql.session.state.attempt import Attempt
from dsdb.sql.session.state.cursors import Cursor
from dsdb.sql.session.state.journal import SessionMark
from dsdb.sql.session.state.open_transaction import TransactionJob
from dsdb.sql.session.state.result import Parameter, Result, as_batches
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.statements.attempt import Scope, run_attempt
from dsdb.sql.statements.discard import drop_temporary
from dsdb.sql.statements.planning import StatementPlanner
from dsdb.sql.statements.prepared import CALLS, check_columns, resolve_execute
from dsdb.sql.statements.transactions.block_catalog import client_error, newest_catalog
from dsdb.sql.statements.transactions.replay import RETRY_SECONDS_MAX
from dsdb.sql.statements.transactions.session_transaction import SessionTransactions, fail_txn_block
from dsdb.sql.text.backslash_strings import VERTICAL_TAB, StringRules
from dsdb.sql.text.scanner import masked
from dsdb.sql.types.builtin.numeric import WIDE_NUMERICS, NanError, is_nan_error
from dsdb.sql.types.sql_type import UNKNOWN, SqlType
from dsdb.storage.errors import CorruptionError
from dsdb.storage.timestamp import Timestamp
from dsdb.timeline import Purpose, spending

with deferrable_imports():
    from dsdb.sql.bind.statements.nested import assignment_to
    from dsdb.sql.history.as_of import past_timestamp
    from dsdb.sql.statements.dialects import DialectRunner
    from dsdb.sql.statements.early_limits import early_limit
    from dsdb.sql.statements.executemany import may_run_together
    from dsdb.sql.statements.explain import with_whole_time
    from dsdb.sql.statements.nested.procedure_run import ProcedureRun
    from dsdb.sql.statements.old_catalog import confirm_catalog
    from dsdb.sql.statements.transactions.numeric_reruns import needs_wide_numerics, turned_on

ATTEMPTS_MAX = 20
"""Attempts at a statement.  After the last one the client gets 40001."""
LARGE_CONFLICTS_MAX = 2
"""Conflicts after which a large write locks its table.  The second attempt has locked its rows, so others keep adding rows to these."""
_RENEW_AFTER_OUTAGE_S = 4.0
"""Time for a new lease after an attempt has waited long for ranges.  It covers a fail-over, but not a second outage."""
_PAUSE_SECONDS = 0.001
"""Back-off after the first conflict.  It doubles with each further one, up to the maximum."""
_PAUSE_SECONDS_MAX = 0.1
_SHOWS = re.compile(r"\s*show\b", re.IGNORECASE)
"""These statements have no effect, and must run to have their columns."""
_FULL_DISK_ERRORS = (CannotConnectNowError, DiskFullError, UnknownOutcomeError)
"""Errors that a full disk may cause."""
_REPEATED = (TxnBlockNeededError, TransactionRetryError, DeadlineExceededError, BarredTableError, SpeculationError)
_AUTOCOMMIT = Scope.AUTOCOMMIT
_ONE_COMMIT, _DRAFT = Way.ONE_COMMIT, Way.DRAFT
_INDIRECT = (*CALLS, DialectStatement)
"""Statements that may run another in their place."""


class _Retries(msgspec.Struct):
    """What the attempts at a statement outside a transaction block share."""

    before: SessionMark
    calls: CallRecord
    count: int = 0
    start_ts: Timestamp | None = None
    """That of the first attempt, and so its place in the queues for locks."""
    spent_s: float = 0.0
    """Time that they have waited for other transactions in vain."""
    has_conflicted: bool = False
    may_speculate: bool = True
    large_conflicts: int = 0
    """Attempts that had flushed writes when they found that a row had changed."""

    async def prepare(self, error: Exception, failed: Execution) -> bool:
        """Wait until another attempt has a chance, and undo the failed one.

        Return whether the next needs a transaction block.  Raises SqlErrors.
        """
        session, services = failed.session, failed.services
        needs_txn_block = isinstance(error, TxnBlockNeededError | StatementRetryError) or is_nan_error(error)
        if needs_txn_block:
            session.next_runs = ()
            session.retry_start_ts = failed.txn.start_ts if isinstance(error, StatementRetryError) else session.retry_start_ts
        elif isinstance(error, BarredTableError):
            await services.catalogs.wait_unbarred(error.table_id)
        elif isinstance(error, DeadlineExceededError):
            await _renew_lease(services, failed.txn)
        elif isinstance(error, SpeculationError):
            self.may_speculate = False
            undo_tentative_counts(session)
        else:
            self.spent_s += services.clock() - failed.attempt.began if isinstance(error, TransactionLateError) else 0.0
            self.has_conflicted, self.may_speculate = True, False
            with spending(Purpose.LOCK):
                await trio.sleep(min(_PAUSE_SECONDS * 2**self.count, _PAUSE_SECONDS_MAX))
        self.count += not isinstance(error, BarredTableError | SpeculationError)
        self.start_ts = failed.txn.start_ts
        session.undo_attempt(self.before)
        self.calls.restart_transaction()
        if type(error) is TransactionRetryError and error.key is not None and error.ts is not None and failed.txn.has_flushed:
            self.large_conflicts += 1
            if self.large_conflicts >= LARGE_CONFLICTS_MAX:
                await keep_writers_out(error.key, failed)
        return needs_txn_block


class StatementExecutor:
    """Runs the statements of all sessions of a node."""

    def __init__(self, services: StatementServices, planner: StatementPlanner) -> None:
        self._services = services
        self._planner = planner
        self._transactions = SessionTransactions(services, self._planner)
        self.prepare = self._planner.prepare
        self.prepare_in_thread = self._planner.prepare_in_thread

    @cached_property
    def _dialects(self) -> "DialectRunner":
        return DialectRunner(self, self._planner, self._transactions)

    async def prepare_for(self, session: SessionState, text: str) -> Sequence[ParsedStatement]:
        """Parse a client's text as the settings of its session say.  Raises as `prepare` does."""
        text = await standard_text(text, session.settings.string_rules)
        return await (self._planner.prepare_in_dialect if session.settings["dialect"] == "duckdb" else self.prepare_in_thread)(text)

    async def run(
        self,
        session: SessionState,
        statement: ParsedStatement,
        parameters: Sequence[Parameter],
        *,
        begin: Begin = Begin.NO,
        is_counted: bool = True,
        described: PreparedStatement | None = None,
    ) -> Result:
        """Run one statement in the session's transaction, or in a new one, which it commits.  begin: begin a transaction block first.

        is_counted: it is the client's own statement.  Read the result's batches before the session's next statement.
        described: a write fails before its commit if its result has other columns than these.
        Raises OverloadedError, and other SqlErrors.  An open transaction has then failed, or has ended if its COMMIT failed.
        *Cancellation*: before the commit is sent, it only fails an open transaction.  Afterwards it waits for the outcome, which
        `session.has_committed` tells.
        """
        if session.needs_admission and is_counted:
            if len(slots := session.admission.slots) < session.admission.limit:
                slots.add(session)
                session.needs_admission = False
            elif type(statement.tree) is not TransactionStatement:
                await self._wait_for_admission(session, statement, begin)
        if (catalogs := self._services.catalogs).now() > catalogs.old_at or session.finish_log_in is not None:
            await self._catch_up(session, statement, parameters)
        transaction, result = session.transaction, None
        session.described = described
        try:
            is_of_rows = type(statement.tree) in ROW_STATEMENTS
            if is_of_rows and transaction is not None:
                try:
                    result = await self._transactions.run_within(session, statement, parameters)
                except BaseException as error:
                    fail_txn_block(session, transaction, error)
                    raise
            elif type(statement.tree) is TransactionStatement:
                result = await self._transactions.control(session, statement.tree, begin)
            elif not is_of_rows or begin or session.next_runs or session.read_only or session.temporary.empties_at_commit:
                running = self._run(session, statement, parameters, begin)
                result = await (with_whole_time(statement, running) if type(statement.tree) is ExplainStatement else running)
            else:
                result = await self._attempts(session, statement, parameters)
            return result
        except SqlError as error:
            self._finish_error(error, session, statement, is_counted=is_counted)
            raise
        finally:
            session.described = session.tentative_counts = None
            locks = session.locks
            if session.transaction is None or (transaction is not session.transaction and transaction is not None):
                if is_counted:
                    count_transaction(session, self._services, result is not None and result.tag != "ROLLBACK")
                    (admission := session.admission).slots.discard(session)
                    session.needs_admission = admission.is_limited
                    if admission.waiting:
                        admission.pass_slot(session, is_streaming=result is not None and result.batches is not None)
                if locks.of_transaction and session.transaction is None:
                    locks.keep_first(0)
            if session.open_ids:
                self._services.end_ids(session)
            if locks.is_unsettled:
                await locks.settle()

    async def _wait_for_admission(self, session: SessionState, statement: ParsedStatement, begin: Begin) -> None:
        try:
            await session.admission.wait(session, statement.text)
        except BaseException:
            # Without a failed block, a client that ignores the error would commit the rest of its transaction.
            if begin and session.transaction is None:
                self._transactions.begin(session, is_implicit=begin is Begin.IMPLICIT)
            session.fail_transaction()
            raise

    async def _catch_up(self, session: SessionState, statement: ParsedStatement, parameters: Sequence[Parameter]) -> None:
        """Confirm an old catalogue, and check a log-in that lacked the present one.  Raises SqlErrors, which fail an open transaction."""
        catalogs = self._services.catalogs
        try:
            # A session that has begun before the first catalogue waits for that in its log-in.
            if catalogs.newest is not None or session.finish_log_in is None:
                await confirm_catalog(catalogs, self._planner, session, statement, parameters)
            if session.finish_log_in is not None:
                await session.finish_log_in()
        except BaseException as error:
            if isinstance(error, CannotConnectNowError):
                self._name_full_disks(error)
            session.fail_transaction()
            raise

    def _finish_error(self, error: SqlError, session: SessionState, statement: ParsedStatement, *, is_counted: bool) -> None:
        """Complete the error of a statement for the client.  Count it, unless a full disk may have caused it."""
        if isinstance(error, _FULL_DISK_ERRORS):
            self._name_full_disks(error)
            if isinstance(error, UnknownOutcomeError):
                session.locks.note_unknown_outcome()
            return
        if is_counted:
            count_error(session, self._services, error)
        _prepare_for_client(error, session, statement)

    def _name_full_disks(self, error: SqlError) -> None:
        if error.detail is None:
            error.detail, hint = self._services.full_disks()
            if hint is not None and isinstance(error, CannotConnectNowError):
                error.hint = hint

    async def _run(self, session: SessionState, statement: ParsedStatement, parameters: Sequence[Parameter], begin: Begin) -> Result:
        if isinstance(statement.tree, _INDIRECT):
            if type(statement.tree) is DialectStatement:
                return await self._dialects.run(session, statement, parameters, begin)
            if (call := await resolve_execute(self._services, session, statement, parameters)) is not None:
                session.next_runs = ()
                described = PreparedStatement(statement=call.statement, types=(), columns=call.columns)
                running = self.run(session, call.statement, call.parameters, begin=begin, is_counted=False, described=described)
                return await check_columns(call.columns, await running)
        if session.transaction is not None or begin:
            result = await self._transactions.run(session, statement, parameters, begin)
            if result is not None:
                return result
        if isinstance(statement.tree, CallStatement | DoStatement):
            session.next_runs = ()
            return await ProcedureRun(self._services, self._planner, self._transactions, session).run(statement, parameters)
        if needs_implicit_txn_block(statement) or (session.temporary.empties_at_commit and writes_rows(statement)):
            # Each run needs its own commit, which empties temporary tables.
            session.next_runs = ()
            return await self._transactions.run_alone(session, statement, parameters)
        ways = choose_ways(statement, session, self._services.catalogs.newest)
        if ways[0] is _ONE_COMMIT and self._services.catalogs.can_get_promises():
            result = await _run_in_one_commit(self._transactions, session, statement, parameters)
            if result is not None:
                return result
        if session.next_runs and self._may_commit_together(session, statement):
            result = await self._transactions.run_together(session, statement, parameters)
            if result is not None:
                return result
            session.commits_runs_together = False
        if session.read_only:
            check_read_only(statement, session)
        if ways[-1] is _DRAFT:
            session.next_runs = ()
            return await self._transactions.run_alone(session, statement, parameters)
        return await self._attempts(session, statement, parameters)

    async def _attempts(
        self, session: SessionState, statement: ParsedStatement, parameters: Sequence[Parameter], calls: CallRecord | None = None
    ) -> Result:
        """Run a statement in transactions of its own until one succeeds.  calls: those of its earlier run."""
        services = self._services
        retries = _Retries((session.settings, session.sequence_values.copy(), session.last_sequence), calls or CallRecord())
        past = None if statement.as_of is None else await self._past(session, statement.as_of)
        while True:
            began, session.transaction_id = services.clock(), None
            txn = session.statement_txn = services.begin(read_ts=past, start_ts=retries.start_ts, spent_s=retries.spent_s)
            catalog = services.catalogs.acquire_nowait() or await services.catalogs.acquire()
            if session.temporary.number:
                catalog = session.temporary.shown_in(catalog)
            execution = Execution(services, session, Attempt(catalog, catalog, retries.calls, retries.has_conflicted, began), catalog, txn)
            execution.attempt.may_speculate = retries.may_speculate
            try:
                return await run_attempt(self._planner, execution, statement, parameters, services.now(), _AUTOCOMMIT)
            except BaseException as error:
                session.restore_settings(retries.before[0])
                session.added_rows.take()
                if isinstance(error, NumericOutOfRangeError) and needs_wide_numerics(error, session) and not session.inputs.is_spent:
                    session.undo_attempt(retries.before)
                    retries.calls.restart_transaction()
                    with turned_on(WIDE_NUMERICS, session):
                        return await self._attempts(session, statement, parameters, retries.calls)
                if not isinstance(error, _REPEATED) and (not is_nan_error(error) or past is not None or session.inputs.is_spent):
                    if isinstance(error, PortError | CorruptionError):
                        raise to_sql_error(error, catalog, execution.access) from error
                    raise
                needs_txn_block = await retries.prepare(error, execution)
            if needs_txn_block:
                record = execution.attempt.speculation
                return await self._transactions.run_alone(session, statement, parameters, calls=retries.calls, speculation=record)
            if retries.count >= ATTEMPTS_MAX or retries.spent_s >= RETRY_SECONDS_MAX:
                raise _given_up(statement, retries.count, retries.spent_s)

    def _may_commit_together(self, session: SessionState, statement: ParsedStatement) -> bool:
        """Tell whether the next runs of a statement may share its transaction.  Not under a time limit, which is meant for one run."""
        is_plain = session.commits_runs_together and not session.settings.statement_timeout_ms and statement.as_of is None
        return is_plain and may_run_together(statement, self._services)

    async def run_job(self, session: SessionState, statement: ParsedStatement, job: TransactionJob) -> Result:
        """Run the statement of a job in a transaction of its own, which also ends the job.  Raises SqlErrors."""
        return await self._transactions.run_alone(session, statement, (), job)

    def cursor_of(self, result: Result) -> Cursor:
        """Return a cursor over the rows of a result, for a client that reads them in steps."""
        if result.rest is not None:
            return Cursor(result.columns, FetchedRows(result, self._services))
        return Cursor(result.columns, self._services.holdable(as_batches(result), result.columns))

    async def describe(self, session: SessionState, statement: ParsedStatement, types: Sequence[SqlType]) -> PreparedStatement:
        """Return the types of a statement's parameters and the columns of its result, without running it.

        types: of the first parameters, UNKNOWN for those that the context decides.  Raises SqlErrors about the statement.
        """
        if (catalogs := self._services.catalogs).now() > catalogs.old_at or session.finish_log_in is not None:
            declared = [*types, *[UNKNOWN] * (statement.parameters - len(types))]
            await self._catch_up(session, statement, [Parameter(type_, None) for type_ in declared])
        if type(statement.tree) is TransactionStatement:
            return PreparedStatement(statement=statement, types=(), columns=None)
        if type(statement.tree) is DialectStatement:
            return await self._dialects.describe(session, statement, types)
        if _SHOWS.match(masked(statement.text[:SYNCHRONOUS_CHARS_MAX])) and not statement.parameters:
            columns = (await self.run(session, statement, ())).columns
            return PreparedStatement(statement=statement, types=(), columns=columns)
        transaction = session.transaction
        catalog = None if transaction is None else transaction.shown_catalog
        if transaction is not None and catalog is not None:
            try:
                return await self._described(session, statement, types, catalog)
            except InsufficientPrivilegeError:
                # The transaction's next statement will have the present rights.
                if transaction.draft is not None:
                    raise
        held = catalogs.acquire_nowait() or await catalogs.acquire()
        try:
            return await self._described(session, statement, types, session.temporary.shown_in(held))
        except SqlError as error:
            # The catalogue of an idle node may be old, so an error such as a missing table counts only under the lease.
            if error.sqlstate[:2] not in CATALOG_ERROR_CLASSES or not await catalogs.has_expired(held):
                raise
        finally:
            catalogs.release(held.edition)
        await catalogs.renew()
        return await self.describe(session, statement, types)

    async def _described(
        self, session: SessionState, statement: ParsedStatement, types: Sequence[SqlType], catalog: Catalog
    ) -> PreparedStatement:
        try:
            return await self._planner.describe(session, statement, types, catalog)
        except SqlError as error:
            if not isinstance(error, NanError) or session.settings["allow_nan"] == "on":
                error.position = statement.client_position(error.position)
                raise
        with turned_on("allow_nan", session):
            return await self._described(session, statement, types, catalog)

    async def find_types(self, session: SessionState, oids: Sequence[int]) -> list[SqlType]:
        """Return the user's type that each oid stands for; UNKNOWN if the session's database has none.  Raises SqlErrors."""
        names = await self._names(session)
        return [names.type_by_oid(oid) or UNKNOWN for oid in oids]

    async def may_have_children(self, session: SessionState, name: Sequence[str]) -> bool:
        """Tell whether a name is that of a user's table without partitions.  Raises SqlErrors."""
        table = (await self._names(session)).find_table(name)
        return table is not None and table.partition_key is None and not is_virtual(table)

    async def early_limit(self, session: SessionState, statement: ParsedStatement, parameters: Sequence[Parameter]) -> int | None:
        """Return the number of rows with which a query's result is final before its last table has arrived; None if it never is."""
        is_foreign = type(statement.tree) is DialectStatement
        own = await self._dialects.fixed_translation(session, statement, parameters) if is_foreign else statement
        return None if own is None else await run_in_thread(early_limit, session, own, parameters, await self._catalog(session))

    async def _names(self, session: SessionState) -> Names:
        return names_of(await self._catalog(session), session)

    async def _catalog(self, session: SessionState) -> Catalog:
        if session.finish_log_in is not None:
            await session.finish_log_in()
        transaction, catalogs = session.transaction, self._services.catalogs
        if transaction is not None and transaction.draft is not None:
            return transaction.draft.catalog
        await catalogs.renew_if_old()
        return session.temporary.shown_in(await newest_catalog(catalogs))

    def now(self, session: SessionState | None = None) -> int:
        """Return the value that now() would have in a statement of a session; without one, the present time."""
        return self._services.now() if session is None or session.transaction is None else session.transaction.now

    async def convert(self, session: SessionState, given: Parameter, target: SqlType) -> Parameter:
        """Convert a parameter as an assignment does, which checks the constraints of domains.  Raises as `run` does."""
        result = await self.run(session, assignment_to(target).parsed, [given], is_counted=False)
        batches = [] if result.batches is None else [batch async for batch in result.batches]
        [(value,)] = result.rows or [row for batch in batches for row in rows_of_batch(batch, result.columns)]
        return Parameter(target, value)

    async def execute(self, session: SessionState, text: str, parameters: Sequence[Parameter] = ()) -> AsyncIterator[Result]:
        """Run the statements of a text in order.  Each begins after the caller has read the result of the previous one.

        The first error ends the text; earlier statements stay committed.
        """
        try:
            is_plain = session.settings.has_plain_texts and VERTICAL_TAB not in text
            statements = await (self.prepare_in_thread(text) if is_plain else self.prepare_for(session, text))
        except SqlError:
            session.fail_transaction()
            raise
        for at, statement in enumerate(statements):
            if at:
                # Some statements never wait, so let other tasks run here.
                await turn()
            # A single statement must use all parameters; several statements use those that they name.
            given = parameters if len(statements) == 1 else parameters[: statement.parameters]
            yield await self.run(session, statement, given)

    async def end(self, session: SessionState) -> None:
        """Roll back the open transaction of a closing session, and remove its temporary objects and locks.  Never raises."""
        if session.transaction is not None:
            count_transaction(session, self._services, is_committed=False)
        await self._transactions.end(session)
        self._services.end_ids(session)
        with trio.CancelScope(shield=True):
            await session.cursors.close_all()
        await drop_temporary(session, self._services)
        await session.locks.end()

    async def _past(self, session: SessionState, text: str) -> Timestamp:
        try:
            return await past_timestamp(text, self._services)
        except PortError as error:
            raise await client_error(error, session, self._services.catalogs) from error


async def standard_text(text: str, rules: StringRules) -> str:
    """Convert the text of a session for the parser.  Raises FeatureNotSupportedError."""
    return rules.converted(text) if len(text) <= SYNCHRONOUS_CHARS_MAX else await run_in_thread(rules.converted, text)


async def _run_in_one_commit(
    transactions: SessionTransactions, session: SessionState, statement: ParsedStatement, parameters: Sequence[Parameter]
) -> Result | None:
    """Try a schema change outside a transaction block as one commit: without locks, steps or a job (rule 55).

        a transaction block of its own: edit, work on the few rows, note the locks ▸ promises of all nodes ▸ commit
                            └─ the table is large or in use, or an error ─▶ no effect; the statement runs again, with locks

    Invariants:
    - It never waits for a lock, and never commits past one that the path with locks would wait for.
    - Only the path with locks gives the client an error about the change, because a wait for a lock may lead to another outcome.

    Return None if it has had no effect.  Raises UnknownOutcomeError, CannotConnectNowError.
    """
    transaction = transactions.begin(session, is_implicit=False)
    transaction.is_alone, transaction.exclusion = True, Exclusion(session.locks.pid)
    transaction.journal.close()
    try:
        result = await transactions.run(session, statement, parameters, Begin.NO)
        if result is not None and transaction.draft is not None:
            await transactions.commit(session)
            result.notices += transaction.last_notices
            return result
    except UnknownOutcomeError, CannotConnectNowError:
        raise
    except SqlError:
        session.locks.undo_attempt()
    finally:
        await transactions.end(session)
    session.locks.keep_first(0)
    session.retry_start_ts = None
    return None


async def _renew_lease(services: StatementServices, txn: Transaction) -> None:
    """Renew the catalogue's lease for another attempt.  Raises CannotConnectNowError, soon if the last attempt has waited out an outage."""
    with trio.move_on_after(_RENEW_AFTER_OUTAGE_S if txn.has_waited_long else math.inf) as waiting:
        await services.catalogs.renew()
    if waiting.cancelled_caught:
        raise CannotConnectNowError("the cluster did not answer in time", hint="Connect to another node of the cluster, or try again.")


def _prepare_for_client(error: SqlError, session: SessionState, statement: ParsedStatement) -> None:
    if isinstance(error, SerializationError):
        # The client will repeat the statement, and must not get its session locks twice.
        session.locks.undo_attempt()
    else:
        error.position = statement.client_position(error.position)


def _given_up(statement: ParsedStatement, attempts: int, blocked_s: float) -> SerializationError:
    """Return the error after the last attempt.  blocked_s: time of the attempts that waited for another transaction in vain."""
    tables = tables_in([statement])
    if blocked_s >= RETRY_SECONDS_MAX:
        return SerializationError(
            f"could not serialize access: {tables} written by another transaction that did not end within {blocked_s:.0f} s",
            hint="Run the statement again. If it fails again, look for a dead node or a full disk in system.stores.",
        )
    return SerializationError(
        f"could not serialize access: {tables} changed by others at each of {attempts} attempts", hint="Run the statement again."
    )
