"""One attempt at a statement: plan it for a version of the catalogue, and run it in a transaction, with its duties."""

from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager

from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.errors import SqlError
from dsdb.sql.execute.plans.query_plan import QueryPlan
from dsdb.sql.functions.arrays.search import forget_hashed_arrays
from dsdb.sql.functions.formats import enter_formats, leave_formats
from dsdb.sql.parse.parser import ParsedStatement
from dsdb.sql.pg_catalog.functions.reader import StatementReader
from dsdb.sql.ports.transactions import DeadlineExceededError, TransactionRetryError
from dsdb.sql.resources.memory_budget import hold_items
from dsdb.sql.resources.worker_thread import are_heavy, mark_statement, run_in_thread
from dsdb.sql.session.commands.settings import MissingRoleError
from dsdb.sql.session.context.epochs import begin_epoch
from dsdb.sql.session.context.execution import BlockNeededError, Execution
from dsdb.sql.session.context.port_failures import CATALOG_ERROR_CLASSES, finish_error, translate_errors
from dsdb.sql.session.state.attempt import Attempt
from dsdb.sql.session.state.result import Parameter, Result, value_of_parameter
from dsdb.sql.session.state.session_state import statement_values
from dsdb.sql.statements.audit import note_failure
from dsdb.sql.statements.duties import Scope, Situation, compose
from dsdb.sql.statements.executemany import ExecuteMany, may_run_together
from dsdb.sql.statements.plan_cache import CachedPlan
from dsdb.sql.statements.planning import StatementPlanner
from dsdb.storage.arrays import ShapedArray
from dsdb.storage.datum import Datum
from dsdb.storage.errors import UnknownLayoutError


async def run_attempt(
    planner: StatementPlanner, execution: Execution, statement: ParsedStatement, parameters: Sequence[Parameter], now: int, scope: Scope
) -> Result:
    """Run a statement once, with its duties.  now: the value of now().

    Raises DeadlineExceededError if the catalogue's lease must be renewed first; FencedTableError, TransactionRetryError, PortError,
    SqlErrors.
    """
    catalog, session, services, attempt = execution.catalog, execution.session, execution.services, execution.attempt
    session.reads_past = statement.as_of is not None or (session.transaction is not None and session.transaction.is_historical)
    session.now, execution.text, attempt.statement, cached = now, statement.text, statement, None
    if not (is_replay := attempt.is_replay):
        session.statement_began = services.now() if execution.is_in_block else now
    try:
        epoch = session.epoch if session.epoch.catalog is catalog else begin_epoch(session, statement, catalog, services)
        if (cached := planner.known_plan(session, statement, parameters, catalog)) is None:
            cached = await planner.plan_in_thread(session, statement, parameters, catalog)
            epoch = epoch if epoch.catalog is catalog else begin_epoch(session, statement, catalog, services)
        execution.tables, execution.plan = cached.tables, cached.plan
        has_claims, is_audited = bool(session.locks.claims), services.audit is not None and services.audit.is_on
        situation = Situation(scope, execution.holds_catalog, session.reads_past, epoch.is_guarded, has_claims, is_audited, is_replay)
        if (steps := cached.duties.get(situation)) is None:
            steps = cached.duties[situation] = compose(cached, statement, situation, needs_block=cached.plan in planner.needing_blocks)
        before, after, last = steps
        for step in before:
            if (work := step(cached, execution)) is not None:
                await work
        if execution.holds_catalog and isinstance(cached.plan, QueryPlan):  # other plans look tables up while they run
            services.movable[execution] = cached.dependencies
        mark_statement(is_heavy := cached.is_long or (cached.may_be_heavy and are_heavy([*map(value_of_parameter, parameters)])))
        session.caller.reader, values = StatementReader(execution), statement_values(session)
        execution.parameters = await _heavy_values(cached, parameters, values, attempt) if is_heavy else cached.values(parameters, values)
        # Some plans choose casts while they run, for instance when they see the types of the client's rows.
        formats = enter_formats(session.settings.formats)
        try:
            if session.next_runs and execution.is_in_block and may_run_together(statement, services):
                result = await ExecuteMany(cached, execution, values).run()
            else:
                result = await cached.plan.run(execution)
            for step in after:
                if (work := step(execution)) is not None:
                    await work
        finally:
            leave_formats(formats)
    except BlockNeededError:
        if attempt.nesting is not None and cached is not None:
            planner.needing_blocks.add(cached.plan)
            cached.duties.clear()
        raise
    except (UnknownLayoutError, SqlError) as error:
        await (_fail(error, execution, statement) if isinstance(error, SqlError) else _retry_unknown_layout(error, execution))
        raise
    finally:
        if attempt.exits is not None:
            attempt.exits.close()
        if not execution.is_in_block and not (cached is not None and cached.is_plain_read):
            if execution.has_locked or execution.txn.has_flushed:
                await execution.txn.rollback()
            session.end_local_settings()
        # A schema change waits until no statement holds an older version.
        execution.release_catalog()
        services.movable.pop(execution, None)
        session.caller.reader = None
    if result.batches is not None or result.notices or attempt.notices:
        _prepare_for_client(result, execution, catalog, scope)
    for step in last:
        if (work := step(execution, result)) is not None:
            await work
    return result


async def _heavy_values(cached: CachedPlan, parameters: Sequence[Parameter], last: tuple[Datum, ...], attempt: Attempt) -> Sequence[Datum]:
    """Convert many or large parameters in a thread, and count the memory of their arrays.  Raises SqlErrors."""
    values = await run_in_thread(cached.values, parameters, last)
    attempt.enter(_holding_arrays(values))
    return values


@contextmanager
def _holding_arrays(values: Sequence[Datum]) -> Iterator[None]:
    with closing(hold_items(sum([len(value) for value in values if isinstance(value, tuple | ShapedArray)]))):
        yield
    forget_hashed_arrays()


async def _fail(error: SqlError, execution: Execution, statement: ParsedStatement) -> None:
    """Complete an error for the client, and audit it.  Raises DeadlineExceededError if the statement must be repeated instead."""
    if await _is_of_old_catalog(error, execution, execution.attempt.leased):
        raise DeadlineExceededError("the catalogue's lease has run out") from error
    finish_error(error, execution.catalog, execution.access)
    error.notices = [notice for notice in execution.attempt.notices if execution.session.shows(notice.severity)]
    audit = execution.services.audit
    # A change in one commit that fails runs again with locks.
    if audit is not None and audit.is_on and not execution.attempt.is_replay and execution.exclusion is None:
        note_failure(audit, execution, statement, error)


async def _retry_unknown_layout(error: UnknownLayoutError, execution: Execution) -> None:
    """Raise the error that repeats the transaction or statement, if a newer catalogue may know a row's layout."""
    if execution.is_in_block:
        # Locks find the newest rows, which may belong to a later version of the table than the transaction's.
        raise TransactionRetryError("the table of a row was changed meanwhile") from error
    if await execution.services.catalogs.has_expired(execution.attempt.held):
        raise DeadlineExceededError("the catalogue's lease has run out") from error


def _prepare_for_client(result: Result, execution: Execution, catalog: Catalog, scope: Scope) -> None:
    """Give a result the notices that the session shows, and translate the errors of rows that are still to come."""
    if result.notices or execution.attempt.notices:
        result.notices = tuple(
            [notice for notice in (*result.notices, *execution.attempt.notices) if execution.session.shows(notice.severity)]
        )
    if result.batches is not None:
        result.batches = translate_errors(result.batches, catalog, execution.access)
        if scope is Scope.BLOCK or scope is Scope.SNAPSHOT:
            result.batches = waiting = execution.services.holdable(result.batches, result.columns)
            execution.session.cursors.note_result(waiting)


async def _is_of_old_catalog(error: SqlError, execution: Execution, catalog: Catalog) -> bool:
    """Tell whether an error such as a missing table may be due to a catalogue whose lease has expired, as on an idle node.

    If the statement has released the catalogue, the lease covered all that it read.
    """
    is_of_catalog = execution.holds_catalog and (error.sqlstate[:2] in CATALOG_ERROR_CLASSES or isinstance(error, MissingRoleError))
    return is_of_catalog and await execution.services.catalogs.has_expired(catalog)
