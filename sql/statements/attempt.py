"""One attempt at a statement: a function that is composed of the duties around its plan.  Each duty writes its lines, or nothing.

    session      time limit, cancellation, statistics of statements       `dsdb.session.session`: a sweep, which costs a short run nothing
     executor    admission, counters, retries outside a block             `executor`
      block      replay after a conflict, reruns under READ COMMITTED     `transactions`
       attempt   BEFORE ▸ RUN, with the session's formats ▸ ALWAYS, also after an error ▸ LAST

The outer three enclose attempts, and do little unless one fails or the node is overloaded.

Invariants:
- Whether a duty applies depends only on the `Case`.  All else it checks when it runs.
- The lines name nothing of a plan, so all plans of a case share one function.  They call ordinary functions to wait or to fail.
"""

import enum
import weakref
from collections.abc import Callable, Coroutine, Iterator, Sequence
from contextlib import closing, contextmanager
from functools import cache
from typing import Any, NamedTuple, TypeAlias

from dsdb.sql.bind.context.effects import is_always_serializable, only_writes
from dsdb.sql.errors import SqlError
from dsdb.sql.execute.plans.query_plan import QueryPlan
from dsdb.sql.functions.arrays.search import forget_hashed_arrays
from dsdb.sql.functions.call_record import RUNNING_CALLS
from dsdb.sql.functions.formats import current_formats, enter_formats, leave_formats
from dsdb.sql.parse.parser import ParsedStatement
from dsdb.sql.pg_catalog.functions.reader import StatementReader
from dsdb.sql.ports.transactions import DeadlineExceededError, TimestampNeededError, TransactionRetryError
from dsdb.sql.resources.memory_budget import hold_items
from dsdb.sql.resources.worker_thread import VALUES_MAX, are_heavy, are_light_once_converted, mark_statement, run_in_thread
from dsdb.sql.session.commands.settings import MissingRoleError
from dsdb.sql.session.context.counts import undo_tentative_counts
from dsdb.sql.session.context.epochs import begin_epoch
from dsdb.sql.session.context.execution import BlockNeededError, Execution
from dsdb.sql.session.context.port_failures import CATALOG_ERROR_CLASSES, finish_error, translate_errors
from dsdb.sql.session.state.result import Parameter, Result, value_of_parameter
from dsdb.sql.statements.audit import note_failure, note_statement
from dsdb.sql.statements.executemany import ExecuteMany, may_run_together
from dsdb.sql.statements.fenced_queries import end_fenced_run, may_read_fenced
from dsdb.sql.statements.optimistic import guess_in_statement, may_guess
from dsdb.sql.statements.plan_cache import CachedPlan
from dsdb.sql.statements.planning import StatementPlanner
from dsdb.sql.statements.prepared import check_columns
from dsdb.sql.statements.table_use import checked_reads, enter_tables, finish_statement
from dsdb.sql.statements.transactions.block_catalog import keep_catalog, note_use
from dsdb.sql.statements.transactions.recording import is_recorded, record_result
from dsdb.sql.statements.transactions.statement_commit import commit_statement
from dsdb.storage.arrays import ShapedArray
from dsdb.storage.datum import Datum
from dsdb.storage.errors import UnknownLayoutError
from dsdb.storage.python_source import Source
from dsdb.timeline import Purpose, spending


class Scope(enum.IntEnum):
    """The transaction of a statement."""

    AUTOCOMMIT = 0
    BLOCK = 1
    SNAPSHOT = 2
    """A block under READ COMMITTED, in which the statement has a snapshot of its own, and can run again."""
    PROCEDURE = 3
    """CALL or DO outside a block, which ends its transactions itself."""


class Case(NamedTuple):
    """The facts about a plan and its scope that decide about its duties."""

    is_alone: bool
    is_in_block: bool
    has_snapshot: bool
    reads_past: bool
    is_query: bool
    """Whether it is a query or a change of rows."""
    is_plain_read: bool
    is_pure: bool
    """Whether it is a plain read without volatile calls."""
    is_only_tree: bool
    may_read_fenced: bool
    may_guess: bool
    is_reading: bool
    is_always_serializable: bool
    changes_tables: bool
    may_run_together: bool
    may_be_heavy: bool
    is_recorded: bool
    has_effects: bool
    needs_block: bool


AttemptFunction: TypeAlias = Callable[[CachedPlan, Execution, ParsedStatement, Sequence[Parameter], int], Coroutine[Any, Any, Result]]
"""Runs a plan once.  Its last argument is the value of now()."""
_Duty: TypeAlias = tuple[Callable[[Case], bool], str, *tuple[object, ...]]
"""The cases that have a duty, its lines, and the functions that these call as {0}, {1} and so on."""


def run_attempt(
    planner: StatementPlanner, execution: Execution, statement: ParsedStatement, parameters: Sequence[Parameter], now: int, scope: Scope
) -> Coroutine[Any, Any, Result]:
    """Run a statement once, with its duties, and release the catalogue.  now: the value of now().  The caller awaits it at once.

    Raises DeadlineExceededError if the catalogue's lease must be renewed first; FencedTableError, TransactionRetryError, PortError,
    SqlErrors.
    """
    session, catalog = execution.session, execution.catalog
    try:
        cached = planner.known_plan(session, statement, parameters, catalog) if session.epoch.catalog is catalog else None
    except SqlError:
        cached = None  # it recurs below, where errors are completed
    except BaseException:
        execution.release_catalog()
        raise
    if cached is None or (attempt := cached.attempts.get(scope)) is None:
        return _plan_and_run(planner, execution, statement, parameters, now, scope)
    running: Coroutine[Any, Any, Result] = attempt(cached, execution, statement, parameters, now)
    return running


async def _plan_and_run(
    planner: StatementPlanner, execution: Execution, statement: ParsedStatement, parameters: Sequence[Parameter], now: int, scope: Scope
) -> Result:
    session, catalog, services = execution.session, execution.catalog, execution.services
    session.reads_past = statement.as_of is not None or (session.transaction is not None and session.transaction.is_historical)
    session.now, execution.text = now, statement.text
    if not execution.attempt.is_replay:
        session.statement_began = services.now() if execution.is_in_block else now
    try:
        if session.epoch.catalog is not catalog:
            begin_epoch(session, statement, catalog, services)
        cached = planner.known_plan(session, statement, parameters, catalog)
        cached = cached or await planner.plan_in_thread(session, statement, parameters, catalog)
        if session.epoch.catalog is not catalog:
            begin_epoch(session, statement, catalog, services)
        attempt: AttemptFunction = cached.attempts.get(scope) or _compose(cached, statement, scope)
    except BaseException as error:
        try:
            await fail_attempt(error, execution, statement, None)
        finally:
            execution.release_catalog()
        raise
    return await attempt(cached, execution, statement, parameters, now)


async def _heavy_values(cached: CachedPlan, parameters: Sequence[Parameter], last: tuple[Datum, ...], execution: Execution) -> object:
    """Convert many or large parameters in a thread, and count the memory of their arrays.  Raises SqlErrors."""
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


def _prepare_for_client(result: Result, execution: Execution, is_in_block: bool) -> None:
    """Give a result the notices that the session shows, and translate the errors of rows that are still to come."""
    notices = (*result.notices, *execution.attempt.notices)
    result.notices = tuple([notice for notice in notices if execution.session.shows(notice.severity)])
    if result.batches is not None:
        result.batches = translate_errors(result.batches, execution.catalog, execution.access)
        if is_in_block:
            result.batches = waiting = execution.services.holdable(result.batches, result.columns)
            execution.session.cursors.results.append(weakref.ref(waiting))


async def fail_attempt(error: BaseException, execution: Execution, statement: ParsedStatement, cached: CachedPlan | None) -> None:
    """Complete an error for the client, and audit it.  Raises the error that repeats the statement instead, if that may help."""
    attempt, catalogs, audit = execution.attempt, execution.services.catalogs, execution.services.audit
    if isinstance(error, BlockNeededError) and cached is not None:
        if attempt.nesting is not None:
            cached.attempts.needs_block = True
            cached.attempts.clear()
        if cached.attempts.needs_block and attempt.may_guess and may_guess(cached.plan):
            attempt.guess_record = cached.attempts.guesses
    elif isinstance(error, Exception):
        attempt.stop_guessing()  # wrong rows may have caused the error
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
        if execution.is_in_block:
            # Locks find the newest rows, which may belong to a later version of the table than the transaction's.
            raise TransactionRetryError("the table of a row was changed meanwhile") from error
        # After its grace, the statement's own lease ends before that of its first version (`catalog_moves`).
        if await catalogs.has_expired(attempt.held) or await catalogs.has_expired(attempt.leased):
            raise DeadlineExceededError("the catalogue's lease has run out") from error


def _all(_: Case) -> bool:
    return True


_BEFORE: list[_Duty] = [
    (_all, "execution.text, execution.tables = statement.text, cached.tables\nexecution.plan = plan = cached.plan"),
    (lambda case: case.is_alone, "session.now = session.statement_began = now"),
    (lambda case: case.is_alone and case.reads_past, "session.reads_past = True"),
    (lambda case: case.is_alone and not case.reads_past, "session.reads_past = False"),
    (
        lambda case: not case.is_alone,
        """transaction, is_held = session.transaction, execution.holds_catalog
session.now, session.reads_past = now, transaction.is_historical
if not attempt.is_replay:
    session.statement_began = execution.services.now()""",
    ),
    # An attempt that would end in BlockNeededError is not even begun.
    (lambda case: case.needs_block, "raise {0}", BlockNeededError),
    (
        lambda case: case.may_guess,
        """if (guesses := cached.attempts.guesses).pause:
    guesses.pause -= 1
elif attempt.may_guess:
    {0}(execution, guesses)""",
        guess_in_statement,
    ),
    # A lone query that only reads has one snapshot at every level.
    (
        lambda case: case.is_alone and not (case.is_pure or case.reads_past or case.is_always_serializable),
        "if session.settings.is_postgres_mode:\n    execution.txn.set_isolation(session.settings.isolation)",
    ),
    # The savepoint precedes all that a failure undoes.  Only a kept one can undo flushed writes, which a rerun needs.
    (
        lambda case: case.is_in_block and not case.has_snapshot and not case.is_plain_read,
        "transaction.undo_mark = execution.txn.savepoint(is_kept=False)",
    ),
    (
        lambda case: case.has_snapshot and not case.is_plain_read,
        "if transaction.undo_mark is None:\n    transaction.undo_mark = transaction.statement_mark = execution.txn.savepoint()",
    ),
    # The checks of these reads come after the savepoint, so that they are undone with the statement.
    (lambda case: case.is_in_block and case.is_always_serializable, "attempt.enter({0}(statement, execution))", checked_reads),
    # Table locks precede the first read.  Nothing above waits, so no watch can have appeared since the epoch was compared.
    (lambda case: case.changes_tables, "await {0}(cached, execution)", enter_tables),
    (
        lambda case: not case.changes_tables,
        """if session.epoch.is_guarded or session.reads_past:
    await {0}(cached, execution)
else:
    session.locks.of_transaction |= cached.locks""",
        enter_tables,
    ),
    # Other plans look tables up while they run, so they cannot move to a later catalogue.
    (lambda case: case.is_query, "if execution.holds_catalog:\n    execution.services.movable[execution] = cached.dependencies"),
    (_all, "session.caller.reader = {0}(execution)\nlast = session.statement_began, now, session.caller.number", StatementReader),
    # In this case all parameters have declared types, so their values need no conversion.
    (
        lambda case: not case.may_be_heavy,
        "{0}(False)\nexecution.parameters = (*map({1}, parameters), *cached.literals, *last)",
        *(mark_statement, value_of_parameter),
    ),
    (
        lambda case: case.may_be_heavy,
        """{0}(is_heavy := cached.is_long or {1}([*map({3}, parameters)]))
execution.parameters = await {2}(cached, parameters, last, execution) if is_heavy else cached.values(parameters, last)""",
        *(mark_statement, are_heavy, _heavy_values, value_of_parameter),
    ),
]
_RUN: list[_Duty] = [
    (
        lambda case: case.may_read_fenced,
        """txn, tries = execution.txn, cached.attempts
if tries.unfenced_runs:
    tries.unfenced_runs -= 1
elif execution.draft is None:
    txn.fence_until, session.tentative_counts = execution.services.catalogs.trusted_until, []
try:
    result = await plan.run_tree(execution)
except {0}:
    pass
finally:
    txn.fence_until, runs_again = 0.0, txn.fenced is not None and {1}(cached, execution)
if runs_again:
    {2}(session)
    result = await plan.run_tree(execution)""",
        *(TimestampNeededError, end_fenced_run, undo_tentative_counts),
    ),
    (lambda case: case.is_only_tree and not case.may_read_fenced, "result = await plan.run_tree(execution)"),
    (lambda case: not (case.is_only_tree or case.may_run_together), "result = await plan.run(execution)"),
    (
        lambda case: case.may_run_together,
        """has_runs = session.next_runs and {0}(statement, execution.services)
result = await ({1}(cached, execution, last).run() if has_runs else plan.run(execution))""",
        *(may_run_together, ExecuteMany),
    ),
    # Clients repeat a statement whose result has changed its columns, so it must fail before its commit.
    (
        lambda case: case.is_query and not case.is_pure,
        """if (told := session.described) and told.columns and told.columns != result.columns:
    if told.statement.text == statement.text and not attempt.is_replay:
        await {0}(told.columns, result)""",
        check_columns,
    ),
    # Foreign keys and AFTER triggers see all rows of the statement, and may fail it.  So may a lost lock.
    (lambda case: not case.is_plain_read, "await {0}(execution)", finish_statement),
    (lambda case: case.is_plain_read, "if session.locks.claims:\n    await {0}(execution)", finish_statement),
    # The lease of the catalogue must cover the commit, or the read timestamp.
    (lambda case: case.is_alone and not case.is_plain_read, "if work := {0}(execution, plan):\n    await work", commit_statement),
    (lambda case: case.is_alone and case.is_plain_read and case.is_reading and case.reads_past, "await execution.check_lease()"),
    (
        lambda case: case.is_alone and case.is_plain_read and case.is_reading and not case.reads_past,
        """if not attempt.is_fenced and ((ts := execution.txn.read_ts) is None or ts > attempt.leased.lease_expiration):
    await execution.check_lease()""",
    ),
    (lambda case: case.is_in_block, "if is_held:\n    await {0}(execution, transaction, plan)", keep_catalog),
    # An attempt whose commit fails leaves no entry in the audit log.  The statement that switches the log on may be its first entry.
    (
        _all,
        """if (audit := execution.services.audit) is not None and audit.is_on and not attempt.is_replay:
    {0}(audit, execution, statement, execution.tables)""",
        note_statement,
    ),
]
_ALWAYS: list[_Duty] = [
    (lambda case: case.may_be_heavy or case.is_always_serializable, "if attempt.exits is not None:\n    attempt.exits.close()"),
    (
        lambda case: case.is_alone and not case.is_plain_read,
        """if execution.has_locked or execution.txn.has_flushed:
    await execution.txn.rollback()
session.end_local_settings()""",
    ),
    # A schema change waits until no statement holds an older version.
    (_all, "execution.release_catalog()\nsession.caller.reader = None"),
    (lambda case: case.is_query, "execution.services.movable.pop(execution, None)"),
]
_FOR_CLIENT = "if result.batches is not None or result.notices or attempt.notices:\n    {0}(result, execution, {1})"
_NOTE_USE = "(work := {0}(execution, transaction, plan, is_held)) is not None:\n    await work"
_LAST: list[_Duty] = [
    (lambda case: case.is_in_block, _FOR_CLIENT, _prepare_for_client, True),
    (lambda case: not case.is_in_block, _FOR_CLIENT, _prepare_for_client, False),
    # This may renew the lease, which would wait for a statement that holds an old catalogue.
    (lambda case: case.is_in_block and not (case.has_snapshot and case.is_plain_read), f"if {_NOTE_USE}", note_use),
    # Under READ COMMITTED the commit checks no plain read.
    (lambda case: case.has_snapshot and case.is_plain_read, f"if (attempt.nesting or not transaction.has_rows) and {_NOTE_USE}", note_use),
    (lambda case: case.is_in_block, "if transaction.draft is not None:\n    transaction.journal.close()"),
    # The journal gets the result as the client gets it, when nothing can fail any more.  It needs no query that comes first and has a
    # snapshot of its own, because that cannot rely on a lock of the transaction.
    (
        lambda case: case.is_recorded and case.has_snapshot and not case.has_effects,
        "if transaction.journal.has_statements:\n    {0}(execution, transaction, plan, result)",
        record_result,
    ),
    (
        lambda case: case.is_recorded and (case.has_effects or not case.has_snapshot),
        "{0}(execution, transaction, plan, result)",
        record_result,
    ),
]


def _compose(cached: CachedPlan, statement: ParsedStatement, scope: Scope) -> AttemptFunction:
    """Give a plan its function for a scope, and return that."""
    plan, is_alone, is_in_block = cached.plan, scope is Scope.AUTOCOMMIT, scope in (Scope.BLOCK, Scope.SNAPSHOT)
    case = Case(
        is_alone=is_alone,
        is_in_block=is_in_block,
        has_snapshot=scope is Scope.SNAPSHOT,
        reads_past=statement.as_of is not None,
        is_query=isinstance(plan, QueryPlan),
        is_plain_read=cached.is_plain_read,
        is_pure=cached.is_plain_read and isinstance(plan, QueryPlan) and not plan.query.effects.has_volatile,
        is_only_tree=type(plan) is QueryPlan and plan.is_only_tree,
        may_read_fenced=(is_alone or scope is Scope.SNAPSHOT) and statement.as_of is None and may_read_fenced(cached),
        may_guess=is_alone and statement.as_of is None and plan.is_writing and may_guess(plan),
        is_reading=plan.is_reading,
        is_always_serializable=is_always_serializable(statement),
        changes_tables=bool(cached.changed),
        may_run_together=is_in_block and only_writes(statement),
        may_be_heavy=cached.is_long or cached.may_be_heavy or cached.converts is not None,
        is_recorded=is_in_block and is_recorded(plan),
        has_effects=not isinstance(plan, QueryPlan) or plan.has_effects,
        needs_block=is_alone and statement.as_of is None and cached.attempts.needs_block,
    )
    with spending(Purpose.PLANNING):
        function = cached.attempts[scope] = _function_of(case)
    return function


@cache
def _function_of(case: Case) -> AttemptFunction:
    source = Source("attempt", "cached, execution, statement, parameters, now", is_async=True)

    def write(*duties: _Duty) -> None:
        for applies, lines, *functions in duties:
            if applies(case):
                for line in lines.format(*[source.bind(each, "call") for each in functions]).split("\n"):
                    source.line(line)

    def records_calls(case: Case) -> bool:
        return case.is_in_block and not case.is_pure

    source.line("session, attempt = execution.session, execution.attempt")
    with source.block("try"):
        write(*_BEFORE)
        # Some plans choose casts while they run, for instance when they see the types of the client's rows.
        write((_all, "formats = {0}() is not session.settings.formats and {1}(session.settings.formats)", current_formats, enter_formats))
        write((records_calls, "calls = {0}(attempt.calls)", RUNNING_CALLS.set))
        with source.block("try"):
            write(*_RUN)
        with source.block("finally"):
            write((_all, "if formats:\n    {0}(formats)", leave_formats), (records_calls, "{0}(calls)", RUNNING_CALLS.reset))
    with source.block("except Exception as error"):
        write((_all, "await {0}(error, execution, statement, cached)\nraise", fail_attempt))
    with source.block("finally"):
        write(*_ALWAYS)
    write(*_LAST)
    source.line("return result")
    function: AttemptFunction = source.function()
    return function
