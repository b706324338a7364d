"""One attempt at a statement: its plan, and the duties around it.

    session        time limit, cancellation, statistics of statements     `dsdb.session.session`: a sweep, which costs a short run nothing
     executor      admission, counters, retries in autocommit             `executor`
      transaction  replay after a conflict, reruns under READ COMMITTED   `transactions`
       attempt     plan ▸ savepoint ▸ table locks ▸ run ▸ checks ▸ commit ▸ audit ▸ release, also after an error ▸ journal

The outer three enclose attempts, and do little unless one fails or the node is overloaded.

Invariants:
- An attempt releases the catalogue, however it ends.
- No error reaches the client or the audit log while it may rest on speculative reads (rule 65).

Not here: the facts about a plan that decide its duties (`duties`).
"""

import enum
import weakref
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.statements.bound_statement import PreparedStatement
from dsdb.sql.errors import SqlError
from dsdb.sql.execute.plans.query_plan import QueryPlan
from dsdb.sql.functions.arrays.search import forget_hashed_arrays
from dsdb.sql.functions.call_record import RUNNING_CALLS
from dsdb.sql.functions.formats import current_formats, enter_formats, leave_formats
from dsdb.sql.parse.parser import ParsedStatement
from dsdb.sql.pg_catalog.functions.reader import StatementReader
from dsdb.sql.ports.transactions import DeadlineExceededError, Latching, TimestampNeededError, TransactionRetryError
from dsdb.sql.resources.memory_budget import hold_items
from dsdb.sql.resources.worker_thread import VALUES_MAX, are_heavy, are_light_once_converted, mark_statement, run_in_thread
from dsdb.sql.session.commands.settings import MissingRoleError
from dsdb.sql.session.context.counts import undo_tentative_counts
from dsdb.sql.session.context.epochs import begin_epoch
from dsdb.sql.session.context.execution import Execution, TxnBlockNeededError
from dsdb.sql.session.context.port_failures import CATALOG_ERROR_CLASSES, finish_error, translate_errors
from dsdb.sql.session.state.attempt import Attempt
from dsdb.sql.session.state.open_transaction import OpenTransaction
from dsdb.sql.session.state.result import Parameter, Result, value_of_parameter
from dsdb.sql.session.state.speculation import Effect
from dsdb.sql.statements.plan_cache import CachedPlan, PlanHistory
from dsdb.sql.statements.planning import StatementPlanner
from dsdb.sql.statements.prepared import check_columns
from dsdb.sql.statements.speculation import speculate_in_statement
from dsdb.sql.statements.table_use import checked_reads, enter_tables, finish_statement
from dsdb.sql.statements.transactions.block_catalog import keep_catalog, note_use
from dsdb.sql.statements.transactions.recording import record_result
from dsdb.sql.statements.transactions.statement_commit import commit_statement
from dsdb.storage.arrays import ShapedArray
from dsdb.storage.datum import Datum
from dsdb.storage.errors import UnknownLayoutError

with deferrable_imports():
    from dsdb.sql.statements.audit import note_failure, note_statement
    from dsdb.sql.statements.executemany import ExecuteMany, may_run_together

LATCH_PAUSE_RUNS_MAX = 64
"""After latched runs have failed in a row, a plan takes timestamps for twice as many runs each time, up to this number."""


class Scope(enum.IntEnum):
    """The transaction of a statement."""

    AUTOCOMMIT = 0
    BLOCK = 1
    SNAPSHOT = 2
    """A transaction block under READ COMMITTED, in which the statement has a snapshot of its own, and can run again."""
    PROCEDURE = 3
    """CALL or DO outside a transaction block, which ends its transactions itself."""


_AUTOCOMMIT, _SNAPSHOT, _PROCEDURE = Scope.AUTOCOMMIT, Scope.SNAPSHOT, Scope.PROCEDURE


async def run_attempt(
    planner: StatementPlanner, execution: Execution, statement: ParsedStatement, parameters: Sequence[Parameter], now: int, scope: Scope
) -> Result:
    """Run a statement once, with its duties, and release the catalogue.  now: the value of now().

    Raises DeadlineExceededError if the catalogue's lease must be renewed first; BarredTableError, TransactionRetryError, PortError,
    SqlErrors.
    """
    session, attempt, catalog = execution.session, execution.attempt, execution.catalog
    transaction, is_held, cached = session.transaction, execution.holds_catalog, None
    session.now, execution.text = now, statement.written or statement.text
    execution.parsed = statement
    if transaction is None:
        session.statement_began, session.reads_past = now, statement.as_of is not None
    else:
        session.reads_past = transaction.is_historical
        if not attempt.is_replay:
            session.statement_began = execution.services.now()
        if scope is _PROCEDURE:
            transaction = None  # `ProcedureRun` has the duties towards its transactions
    try:
        if session.epoch.catalog is not catalog:
            begin_epoch(session, statement, catalog, execution.services)
        cached = planner.known_plan(session, statement, parameters, catalog) or await _plan(planner, execution, statement, parameters)
        execution.plan, execution.tables = cached.plan, cached.tables
        # A pure query has nothing to undo, and alone it has one snapshot at every level.
        if not cached.duties.is_pure:
            if transaction is not None:
                _begin_in_transaction(cached, execution, statement, transaction, scope)
            elif scope is _AUTOCOMMIT and not session.reads_past:
                _begin_autocommit(cached, execution)
        # Table locks precede the first read.  Nothing has waited since the epoch was compared, so no watch can have appeared.
        if cached.changed or session.epoch.is_guarded or session.reads_past:
            await enter_tables(cached, execution)
        else:
            session.locks.of_transaction |= cached.locks
        result = await _run_plan(cached, execution, statement, parameters, scope)
        if transaction is not None and is_held:
            await keep_catalog(execution, transaction, cached.plan)
        # An attempt whose commit fails leaves no entry in the audit log.  The statement that switches the log on may be its first entry.
        if (audit := execution.services.audit) is not None and audit.is_on and not attempt.is_replay:
            note_statement(audit, execution, statement, execution.tables)
    except Exception as error:  # the root of a statement
        await _fail(error, execution, statement, cached)
        raise
    finally:
        if attempt.exits is not None:
            attempt.exits.close()
        if scope is _AUTOCOMMIT and cached is not None and not cached.is_plain_read:
            if execution.has_locked or execution.txn.has_flushed:
                await execution.txn.rollback()
            session.end_local_settings()
        # A schema change waits until no statement holds an older version.
        execution.release_catalog()
        execution.services.movable.pop(execution, None)
        session.caller.reader = None
    if result.batches is not None or result.notices or attempt.notices:
        _prepare_for_client(result, execution, transaction is not None)
    if transaction is not None:
        await _end_in_transaction(cached, execution, transaction, result, scope, is_held)
    return result


async def _plan(planner: StatementPlanner, execution: Execution, statement: ParsedStatement, parameters: Sequence[Parameter]) -> CachedPlan:
    """Plan a statement that the cache lacks.  The session's epoch may end meanwhile."""
    session, catalog = execution.session, execution.catalog
    cached = await planner.plan_in_thread(session, statement, parameters, catalog)
    if session.epoch.catalog is not catalog:
        begin_epoch(session, statement, catalog, execution.services)
    return cached


def _begin_in_transaction(
    cached: CachedPlan, execution: Execution, statement: ParsedStatement, transaction: OpenTransaction, scope: Scope
) -> None:
    """Set the savepoint to which a failed statement returns."""
    if cached.is_plain_read:
        return
    if scope is not _SNAPSHOT:
        transaction.undo_mark = execution.txn.savepoint(is_kept=False)
    elif transaction.undo_mark is None:
        # Only a kept savepoint can undo flushed writes, which a rerun needs.
        transaction.undo_mark = transaction.statement_mark = execution.txn.savepoint()
    # The checks of these reads come after the savepoint, so that they are undone with the statement.
    if cached.duties.is_always_serializable:
        execution.attempt.enter(checked_reads(statement, execution))


async def _end_in_transaction(
    cached: CachedPlan, execution: Execution, transaction: OpenTransaction, result: Result, scope: Scope, was_held: bool
) -> None:
    """Note the tables that a statement has used, and record it for a replay.  was_held: it began with a hold on the catalogue."""
    # Under READ COMMITTED the commit validates no plain read.
    is_noted = scope is not _SNAPSHOT or not cached.is_plain_read or execution.attempt.nesting or not transaction.has_rows
    # This may renew the lease, which would wait for a statement that holds an old catalogue.
    if is_noted and (checking := note_use(execution, transaction, cached.plan, was_held)) is not None:
        await checking
    if transaction.draft is not None:
        transaction.journal.close()
    # The journal comes last, when nothing can fail.  It needs no first query with its own snapshot, which relies on no lock.
    elif cached.duties.is_recorded and (scope is not _SNAPSHOT or cached.duties.has_effects or transaction.journal.has_statements):
        record_result(execution, transaction, cached.plan, result)


def _begin_autocommit(cached: CachedPlan, execution: Execution) -> None:
    """Choose the kind and the isolation level of a statement's own transaction.  Raises TxnBlockNeededError if an earlier run has."""
    if cached.history.needs_txn_block:
        raise TxnBlockNeededError
    if cached.duties.may_speculate and cached.plan.is_writing:
        if (record := cached.history.speculation).pause:
            record.pause -= 1
        elif execution.attempt.may_speculate:
            speculate_in_statement(execution, record)
    if (settings := execution.session.settings).is_postgres_mode and not cached.duties.is_always_serializable:
        execution.txn.set_isolation(settings.isolation)


async def _run_plan(
    cached: CachedPlan, execution: Execution, statement: ParsedStatement, parameters: Sequence[Parameter], scope: Scope
) -> Result:
    """Run a plan with its parameters and the session's formats.  A pure query needs neither checks of writes nor a commit."""
    session, duties = execution.session, cached.duties
    if duties.is_query and execution.holds_catalog:
        execution.services.movable[execution] = cached.dependencies
    session.caller.reader = StatementReader(execution)
    last = session.statement_began, session.now, session.caller.number
    if cached.is_long or (cached.may_be_heavy and are_heavy([*map(value_of_parameter, parameters)])):
        execution.parameters = await _heavy_values(cached, parameters, last, execution)
    else:
        mark_statement(False)
        if cached.converts is None:
            execution.parameters = (*map(value_of_parameter, parameters), *cached.literals, *last)
        else:
            execution.parameters = cached.values(parameters, last)
    # Some plans choose casts while they run, for instance when they see the types of the client's rows.
    formats = None if current_formats() is session.settings.formats else enter_formats(session.settings.formats)
    try:
        if (query := duties.pure_query) is None:
            return await _run_and_commit(cached, execution, statement, last, scope)
        if duties.may_read_latched and (scope is _AUTOCOMMIT or scope is _SNAPSHOT):
            result = await _run_latched(query, cached.history, execution)
        else:
            result = await query.run_tree(execution)
        if session.locks.claims:
            await finish_statement(execution)  # a lost lock fails it
        # The catalogue's lease must cover the read timestamp.  A latched read has checked it without one.
        if scope is _AUTOCOMMIT and query.is_reading and not execution.attempt.is_latched:
            read_ts = execution.txn.read_ts
            if read_ts is None or read_ts > execution.attempt.leased.lease_expiration or session.reads_past:
                await execution.check_lease()
        return result
    finally:
        if formats is not None:
            leave_formats(formats)


async def _run_and_commit(
    cached: CachedPlan, execution: Execution, statement: ParsedStatement, last: tuple[Datum, ...], scope: Scope
) -> Result:
    """Run any plan, check its writes, and commit them if the transaction is its own.  last: the statement values."""
    session = execution.session
    calls = None if scope is _AUTOCOMMIT or scope is _PROCEDURE else RUNNING_CALLS.set(execution.attempt.calls)
    try:
        if session.next_runs and scope is not _AUTOCOMMIT and may_run_together(statement, execution.services):
            result = await ExecuteMany(cached, execution, last).run()
        else:
            result = await cached.plan.run(execution)
        if (described := session.described) and described.columns and described.columns != result.columns:
            await _check_described(described, cached, execution, result)
        # Foreign keys and AFTER triggers see all rows of the statement, and may fail it.  So may a lost lock.
        if not cached.is_plain_read or session.locks.claims:
            await finish_statement(execution)
        if scope is _AUTOCOMMIT and (committing := commit_statement(execution, cached.plan)) is not None:
            await committing
        return result
    finally:
        if calls is not None:
            RUNNING_CALLS.reset(calls)


async def _heavy_values(
    cached: CachedPlan, parameters: Sequence[Parameter], last: tuple[Datum, ...], execution: Execution
) -> Sequence[Datum]:
    """Convert many or large parameters in a thread, and count the memory of their arrays.  Raises SqlErrors."""
    mark_statement(True)
    values = await run_in_thread(cached.values, parameters, last)
    execution.attempt.enter(_holding_arrays(values))
    if len(parameters) > VALUES_MAX and not cached.is_long and are_light_once_converted(values):
        mark_statement(False)
    return values


@contextmanager
def _holding_arrays(values: Sequence[Datum]) -> Iterator[None]:
    with closing(hold_items(sum([len(value) for value in values if isinstance(value, tuple | ShapedArray)]))):
        yield
    forget_hashed_arrays()


async def _check_described(described: PreparedStatement, cached: CachedPlan, execution: Execution, result: Result) -> None:
    """Fail a query before its commit if its client expects other columns, because the client will repeat it."""
    has_effects = cached.duties.is_query and not cached.duties.is_pure
    if has_effects and described.statement.client_text == execution.text and not execution.attempt.is_replay:
        await check_columns(described.columns, result)


async def _fail(error: Exception, execution: Execution, statement: ParsedStatement, cached: CachedPlan | None) -> None:
    """Complete an error for the client, and audit it.  Raises the error that repeats the statement instead, if that may help."""
    attempt, catalogs, audit = execution.attempt, execution.services.catalogs, execution.services.audit
    if isinstance(error, TxnBlockNeededError) and cached is not None:
        _note_need_of_txn_block(cached, attempt)
    else:
        attempt.admit(Effect.EXTERNAL)  # the client would see an error that stale rows may have caused
    if isinstance(error, SqlError):
        # An error such as a missing table may be due to a catalogue whose lease has expired, as on an idle node.  If the statement has
        # released the catalogue, the lease covered all that it read.
        is_of_catalog = error.sqlstate[:2] in CATALOG_ERROR_CLASSES or isinstance(error, MissingRoleError)
        if is_of_catalog and execution.holds_catalog and await catalogs.has_expired(attempt.leased):
            raise DeadlineExceededError("the catalogue's lease has run out") from error
        finish_error(error, execution.catalog, execution.access)
        error.notices = [notice for notice in attempt.notices if execution.session.shows(notice.severity)]
        # A change in one commit that fails runs again with locks.
        if audit is not None and audit.is_on and not attempt.is_replay and execution.exclusion is None:
            note_failure(audit, execution, statement, error)
    elif isinstance(error, UnknownLayoutError):
        if execution.is_in_txn_block:
            # Locks find the newest rows, which may belong to a later version of the table than the transaction's.
            raise TransactionRetryError("the table of a row was changed meanwhile") from error
        # After its grace, the statement's own lease ends before that of its first version (`catalog_moves`).
        if await catalogs.has_expired(attempt.held) or await catalogs.has_expired(attempt.leased):
            raise DeadlineExceededError("the catalogue's lease has run out") from error


def _note_need_of_txn_block(cached: CachedPlan, attempt: Attempt) -> None:
    """Remember that the routines of a plan need a transaction block, and let the run in that block speculate."""
    if attempt.nesting is not None:
        cached.history.needs_txn_block = True
    if cached.history.needs_txn_block and attempt.may_speculate and cached.duties.may_speculate:
        attempt.speculation = cached.history.speculation


def _prepare_for_client(result: Result, execution: Execution, is_in_txn_block: bool) -> None:
    """Give a result the notices that the session shows, and translate the errors of rows that are still to come."""
    notices = (*result.notices, *execution.attempt.notices)
    result.notices = tuple([notice for notice in notices if execution.session.shows(notice.severity)])
    if result.batches is not None:
        result.batches = translate_errors(result.batches, execution.catalog, execution.access)
        if is_in_txn_block:
            result.batches = waiting = execution.services.holdable(result.batches, result.columns)
            execution.session.cursors.results.append(weakref.ref(waiting))


# ---- Queries without a timestamp ----


async def _run_latched(plan: QueryPlan, history: PlanHistory, execution: Execution) -> Result:
    """Try a query that `Duties.may_read_latched` allows without a timestamp, and run it again with one if that fails (rule 62).

    Such a query has no effects, and the row executor has all its rows before the client gets any.  So a second run cannot be noticed.
    Its result counts only if the node could still trust its catalogue without a timestamp after the last read (rule 64).
    """
    txn = execution.txn
    if history.unlatched_runs:
        history.unlatched_runs -= 1
    elif execution.draft is None:
        txn.latch_until, execution.session.tentative_counts = execution.services.catalogs.trusted_until, []
    try:
        result = await plan.run_tree(execution)
    except TimestampNeededError:
        pass  # the outcome is FAILED
    finally:
        runs_again = (outcome := txn.end_latching()) is not None and _end_latched_run(outcome, history, execution)
    if runs_again:
        undo_tentative_counts(execution.session)
        return await plan.run_tree(execution)
    return result


def _end_latched_run(outcome: Latching, history: PlanHistory, execution: Execution) -> bool:
    """End a run that was allowed to read without a timestamp.  Return whether the query must run again."""
    if outcome is Latching.LATCHED:
        history.latch_pause = 0
        execution.attempt.is_latched = execution.services.catalogs.is_trusted(execution.attempt.leased)
        return not execution.attempt.is_latched
    history.unlatched_runs, history.latch_pause = history.latch_pause, min(2 * history.latch_pause + 1, LATCH_PAUSE_RUNS_MAX)
    return outcome is Latching.FAILED
