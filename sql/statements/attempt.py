"""One attempt at a statement: plan it for a version of the catalogue, run it in a transaction, and check the catalogue's lease."""

from collections.abc import Awaitable, Callable, Sequence
from contextlib import AbstractContextManager, nullcontext

from dsdb.sql.bind.context.effects import is_always_serializable, only_validates
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.catalog_rows import read_table
from dsdb.sql.catalog.lock_modes import LockMode
from dsdb.sql.ddl.core.locks import exclude, lock_named
from dsdb.sql.errors import SqlError
from dsdb.sql.execute.plans.query_plan import QueryPlan
from dsdb.sql.execute.writes.statement_end import run_queue
from dsdb.sql.functions.arrays.search import forget_hashed_arrays
from dsdb.sql.functions.formats import enter_formats, leave_formats
from dsdb.sql.history.as_of import check_rows_stayed, is_of_past
from dsdb.sql.parse.parser import ParsedStatement
from dsdb.sql.pg_catalog.functions.reader import StatementReader
from dsdb.sql.ports.transactions import DeadlineExceededError, Isolation, TransactionRetryError
from dsdb.sql.resources.memory_budget import hold_items
from dsdb.sql.resources.worker_thread import are_heavy, mark_statement, run_in_thread
from dsdb.sql.session.commands.settings import MissingRoleError
from dsdb.sql.session.context.execution import BlockNeededError, Execution, Plan
from dsdb.sql.session.context.port_failures import CATALOG_ERROR_CLASSES, check_unfenced, finish_error, translate_errors
from dsdb.sql.session.locks.tables import take_implicit
from dsdb.sql.session.state.result import Parameter, Result, value_of_parameter
from dsdb.sql.statements.audit import note_failure, note_statement
from dsdb.sql.statements.executemany import ExecuteMany, may_run_together
from dsdb.sql.statements.plan_cache import CachedPlan
from dsdb.sql.statements.planning import StatementPlanner
from dsdb.storage.arrays import ShapedArray
from dsdb.storage.errors import UnknownLayoutError


async def run_attempt(
    planner: StatementPlanner,
    execution: Execution,
    statement: ParsedStatement,
    parameters: Sequence[Parameter],
    now: int,
    finish: Callable[[Execution, Plan], Awaitable[None] | None] | None,
) -> tuple[CachedPlan, Result]:
    """Run a statement once.  Return its plan and its result.

    now: the value of now(); finish: gives the work, if any, that follows the plan while the catalogue is still held, such as the commit.

    Raises DeadlineExceededError if the catalogue's lease must be renewed first; FencedTableError, TransactionRetryError, PortError,
    SqlErrors.
    """
    catalog, session, audit = execution.catalog, execution.session, execution.services.audit
    session.now, session.reads_past, execution.text, arrays = now, is_of_past(session, statement), statement.text, None
    if not execution.is_replay:
        session.statement_began = execution.services.now() if execution.is_in_block else now
    try:
        cached = planner.known_plan(session, statement, parameters, catalog)
        cached = cached or await planner.plan_in_thread(session, statement, parameters, catalog)
        execution.tables, execution.plan = cached.tables, cached.plan
        if planner.needing_blocks and not execution.is_in_block and not session.reads_past and cached.plan in planner.needing_blocks:
            raise BlockNeededError
        if catalog.fences or session.reads_past or execution.services.watches.by_table or cached.changed:
            await enter_tables(cached, execution)
        else:
            session.locks.of_transaction.update(cached.locks)
        if execution.holds_catalog and isinstance(cached.plan, QueryPlan):  # other plans look tables up while they run
            execution.services.movable[execution] = cached.dependencies
        is_heavy, last = cached.is_long or are_heavy(list(map(value_of_parameter, parameters))), session.statement_values()
        mark_statement(is_heavy)
        session.caller.reader = StatementReader(execution)
        if is_heavy:
            execution.parameters = await run_in_thread(cached.values, parameters, last)
            arrays = hold_items(sum([len(value) for value in execution.parameters if isinstance(value, tuple | ShapedArray)]))
        else:
            execution.parameters = cached.values(parameters, last)
        # Some plans choose casts while they run, for instance when they see the types of the client's rows.
        formats = enter_formats(session.settings.formats)
        try:
            if session.next_runs and execution.is_in_block and may_run_together(statement, execution.services):
                result = await ExecuteMany(cached, execution, last).run()
            else:
                result = await cached.plan.run(execution)
            await finish_statement(cached, execution)
        finally:
            leave_formats(formats)
        if finish is not None and (finishing := finish(execution, cached.plan)) is not None:
            await finishing
        if audit is not None and audit.is_on and not execution.is_replay:
            note_statement(audit, execution, statement, cached.tables)
    except (BlockNeededError, UnknownLayoutError, SqlError) as error:
        await _note_failure(error, planner, execution, statement)
        raise
    finally:
        if arrays is not None:
            arrays.close()
            forget_hashed_arrays()
        if not execution.is_in_block:
            if execution.has_locked or execution.txn.has_flushed:
                await execution.txn.rollback()
            session.end_local_settings()
        # A schema change waits until no statement holds an older version.
        execution.release_catalog()
        execution.services.movable.pop(execution, None)
        session.caller.reader = None
    is_plain = result.batches is None and not result.notices and not execution.attempt.notices
    return cached, result if is_plain else _for_client(result, execution, catalog)


def checked_reads(statement: ParsedStatement, execution: Execution) -> AbstractContextManager[None]:
    """Return the context for a statement in a block, in which the commit checks its reads if it is a schema change.

    Under READ COMMITTED, VALIDATE CONSTRAINT needs no check: it reads the newest rows, and all later writes obey the constraint.
    """
    if not execution.is_weak or not is_always_serializable(statement):
        return nullcontext()
    txn = execution.txn
    return nullcontext() if txn.isolation is Isolation.READ_COMMITTED and only_validates(statement.tree) else txn.checked()


async def finish_statement(cached: CachedPlan, execution: Execution) -> None:
    """Do the work that follows the plan of a statement, also of a nested one."""
    if execution.queue is not None:
        await run_queue(execution)
    if execution.is_in_block and execution.txn.is_full:
        await execution.flush()
    if execution.attempt.held.fences or execution.session.locks.claims or execution.services.watches.by_table:
        await _check_tables_again(cached, execution, execution.attempt.held)


async def enter_tables(cached: CachedPlan, execution: Execution) -> None:
    """Take the table locks of a statement, and check that it may use its tables."""
    if execution.catalog.fences:
        await _check_open(cached, execution)
    locks = execution.session.locks
    if not execution.session.reads_past:
        if cached.changed:
            await lock_named(cached.changed, execution)
        if execution.exclusion is not None:
            exclude(cached.locks, execution.exclusion)
            return
        count = len(locks.of_transaction)
        locks.of_transaction.update(cached.locks)
        await take_implicit(execution.session, execution.services, execution, unused_from=count)
    elif cached.tables:
        await check_rows_stayed(cached.tables, execution, cached.dependencies.read_columns)


async def _check_open(cached: CachedPlan, execution: Execution) -> None:
    """Raise FencedTableError if a statement must wait for a fence.  A query need not if its timestamp precedes the change."""
    catalog, read_ts = execution.catalog, execution.txn.read_ts
    only_reads = not cached.plan.is_writing and all(lock.mode is LockMode.ACCESS_SHARE for lock in cached.locks)
    for table_id in [fence.table_id for fence in catalog.fences_of(cached.tables)]:
        if only_reads and read_ts is not None and catalog.fences[table_id].owner:
            known, stored = catalog.table_by_id(table_id), await read_table(execution.services.begin(read_ts=read_ts), table_id)
            if known is not None and stored is not None and stored.version <= known.version:
                continue
        check_unfenced({table_id}, catalog, execution.txn, only_reads=only_reads)


async def _check_tables_again(cached: CachedPlan, execution: Execution, catalog: Catalog) -> None:
    """Check after a statement that it has all its locks.  Foreign keys may have led a write to further tables."""
    if cached.plan.is_writing:
        check_unfenced(cached.tables, catalog, execution.txn)
        await take_implicit(execution.session, execution.services, execution)
    execution.session.locks.check()


async def _note_failure(error: Exception, planner: StatementPlanner, execution: Execution, statement: ParsedStatement) -> None:
    """Deal with the error that ends an attempt.  Raises another one if the statement must be repeated."""
    if isinstance(error, UnknownLayoutError):
        await _retry_unknown_layout(error, execution, execution.attempt.held)
    elif isinstance(error, SqlError):
        await _fail(error, execution, statement)
    elif execution.attempt.nesting is not None and execution.plan is not None:
        planner.needing_blocks.add(execution.plan)


async def _fail(error: SqlError, execution: Execution, statement: ParsedStatement) -> None:
    """Complete an error for the client, and audit it.  Raises DeadlineExceededError if the statement must be repeated instead."""
    if await _is_of_old_catalog(error, execution, execution.attempt.leased):
        raise DeadlineExceededError("the catalogue's lease has run out") from error
    finish_error(error, execution.catalog, execution.access)
    error.notices = [notice for notice in execution.attempt.notices if execution.session.shows(notice.severity)]
    audit = execution.services.audit
    # A change in one commit that fails runs again with locks.
    if audit is not None and audit.is_on and not execution.is_replay and execution.exclusion is None:
        note_failure(audit, execution, statement, error)


async def _retry_unknown_layout(error: UnknownLayoutError, execution: Execution, catalog: Catalog) -> None:
    """Raise the error that repeats the transaction or statement, if a newer catalogue may know a row's layout."""
    if execution.is_in_block:
        # Locks find the newest rows, which may belong to a later version of the table than the transaction's.
        raise TransactionRetryError("the table of a row was changed meanwhile") from error
    if await execution.services.catalogs.has_expired(catalog):
        raise DeadlineExceededError("the catalogue's lease has run out") from error


def _for_client(result: Result, execution: Execution, catalog: Catalog) -> Result:
    """Give a result the notices that the session shows, and translate the errors of rows that are still to come."""
    if result.notices or execution.attempt.notices:
        result.notices = tuple(
            [notice for notice in (*result.notices, *execution.attempt.notices) if execution.session.shows(notice.severity)]
        )
    if result.batches is not None:
        result.batches = translate_errors(result.batches, catalog, execution.access)
    return result


async def _is_of_old_catalog(error: SqlError, execution: Execution, catalog: Catalog) -> bool:
    """Tell whether an error such as a missing table may be due to a catalogue whose lease has expired, as on an idle node.

    If the statement has released the catalogue, the lease covered all that it read.
    """
    is_of_catalog = execution.holds_catalog and (error.sqlstate[:2] in CATALOG_ERROR_CLASSES or isinstance(error, MissingRoleError))
    return is_of_catalog and await execution.services.catalogs.has_expired(catalog)
