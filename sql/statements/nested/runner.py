"""Runs the statements of routines in the transaction of the client's statement, with plans from the node's cache.

    frame ─▶ plan ▸ may it run here? ▸ an Execution of its own ▸ plan.run ▸ the statement's end ▸ tell the outermost statement

Outside a transaction block only queries run.  For any other statement the client's statement starts again in a block of its own.

Invariants:
- A nested statement sees the writes of all earlier ones.  Under READ COMMITTED it has a snapshot of its own (rule 47).
- It is checked as a client's statement is: rights, read-only transactions, table locks, foreign keys, the audit log.
- It does not change the structure of a table that a statement around it is using.
- A statement that a replay cannot repeat closes the transaction's journal.
"""

from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from contextlib import aclosing, nullcontext
from functools import cache

import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.context.effects import ROW_STATEMENTS, catalog_change, check_read_only, is_refused_in_txn_block, may_use_rows
from dsdb.sql.bind.statements.nested import CachedScalar, NestedStatement, nested_statements
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.cursors.lazy_rows import open_with_effects
from dsdb.sql.errors import ActiveTransactionError, FeatureNotSupportedError, ReadOnlyTransactionError, SqlError, TableInUseError
from dsdb.sql.execute.duckdb_queries.select import batches_of
from dsdb.sql.execute.operators.duckdb_runs import row_parts, table_of
from dsdb.sql.execute.operators.run import ALL
from dsdb.sql.execute.plans.query_plan import QueryPlan
from dsdb.sql.functions.formats import enter_formats, leave_formats
from dsdb.sql.parse.admin.show import ShowStatement
from dsdb.sql.parse.parser import ParsedStatement
from dsdb.sql.parse.session.cursors import CloseStatement, FetchStatement
from dsdb.sql.parse.session.transactions import TransactionStatement, Verb
from dsdb.sql.parse.transfer.loads import CopyStatement, ImportStatement
from dsdb.sql.pg_catalog.functions.reader import StatementReader
from dsdb.sql.ports.transactions import Isolation, RowLockedError, StatementRetryError, Transaction
from dsdb.sql.resources.memory_budget import HeldRows
from dsdb.sql.resources.worker_thread import are_heavy, is_statement_heavy, mark_statement
from dsdb.sql.routines.call_plans import CallPlan, DoPlan
from dsdb.sql.routines.catalog_release import commits_with_catalog, follow_catalog, leave_catalog
from dsdb.sql.routines.frame import Frame, no_query
from dsdb.sql.routines.security import check_unrestricted
from dsdb.sql.routines.subtransactions import InnerSavepoint
from dsdb.sql.session.commands.notifications import ChannelPlan
from dsdb.sql.session.context.catalog_moves import check_found
from dsdb.sql.session.context.epochs import begin_epoch
from dsdb.sql.session.context.execution import Execution, Plan, TxnBlockNeededError
from dsdb.sql.session.context.port_failures import finish_error, to_sql_error
from dsdb.sql.session.locks.tables import TableChangedError, check_same_tables
from dsdb.sql.session.state.attempt import PAUSE_COST, Nesting, OutOfStepError
from dsdb.sql.session.state.cursors import Cursor
from dsdb.sql.session.state.result import Parameter, Result, as_batches, type_of_parameter, value_of_parameter
from dsdb.sql.session.state.session_state import statement_values
from dsdb.sql.statements.audit import note_failure, note_statement
from dsdb.sql.statements.executemany import ExecuteMany
from dsdb.sql.statements.plan_cache import CachedPlan
from dsdb.sql.statements.planning import StatementPlanner
from dsdb.sql.statements.prepared import CALLS, resolve_execute
from dsdb.sql.statements.table_use import checked_reads, enter_tables, finish_statement
from dsdb.sql.statements.transactions.block_attempts import RUNS_MAX
from dsdb.sql.table.table_rows import Row
from dsdb.sql.types.builtin.numeric import WIDE_NUMERICS
from dsdb.sql.types.sql_type import UNKNOWN, SqlType

with deferrable_imports():
    from dsdb.sql.routines.batches.writes import family_id
    from dsdb.sql.statements.transactions.numeric_reruns import needs_wide_numerics, turned_on

STATEMENT_WORK = 60
"""The work of a statement, as `Pace` counts it."""
PLANNING_WORK = 50
"""The work of finding or making the plan of an expression."""
LOOP_ROWS = (10, 50)
"""Rows that a loop computes first, and then at a time, as in PostgreSQL.  One that may commit takes one at a time."""

_REPLAYED = (QueryPlan, ChannelPlan, CallPlan, DoPlan)
"""Plans whose only effects are writes of the transaction, recorded calls, and those of their own nested statements."""
_NO_CONTEXT = nullcontext()
_RunPlan = Callable[[Plan, Execution], Awaitable[Result]]
"""Replaces `Plan.run`."""
_StoreRows = Callable[[], Awaitable[None]]


class NestedFrame(Frame, kw_only=True):
    """A frame whose statements run in the transaction of the client's statement."""

    planner: StatementPlanner

    def scalar(self, statement: NestedStatement, parameters: Sequence[Parameter]) -> CachedScalar:
        """See `Frame.scalar`."""
        session, known = self.execution.session, statement.last_scalar
        key = (self.planner.identity, self.context(), *map(type_of_parameter, parameters))
        if known is not None and known.key == key:
            return known
        self.execution.attempt.work += PLANNING_WORK
        inputs, session.inputs = session.inputs, self.inputs
        try:
            cached = self.planner.plan(session, statement.parsed, parameters, self.execution.root.catalog)
        finally:
            session.inputs = inputs
        plan, known = cached.plan, CachedScalar(key, UNKNOWN, None, None, lambda *_: ())
        if type(plan) is QueryPlan and plan.scalar is not None:
            known = CachedScalar(
                key, plan.columns[0].exposed_type.base, None if cached.converts else plan.query.only_value, plan.scalar, cached.values
            )
        statement.last_scalar = known
        return known

    async def run(self, statement: NestedStatement, parameters: Sequence[Parameter], wanted: int = ALL, *, stops: bool = False) -> Result:
        """See `Frame.run`."""

        def first_rows(plan: Plan, execution: Execution) -> Awaitable[Result]:
            return plan.first_rows(execution, wanted) if type(plan) is QueryPlan else plan.run(execution)

        result, found = await self._run(statement.parsed, parameters, first_rows if stops else None)
        if found is not None:
            rows: HeldRows[Row] = HeldRows("the rows of a function's statement need")
            async with aclosing(row_parts(found.slice(0, min(wanted, len(found))), result.columns)) as parts:
                async for part in parts:
                    rows.take(part)
            result.rows = rows
        return result

    async def plan(self, statement: NestedStatement, parameters: Sequence[Parameter]) -> Plan | None:
        """See `Frame.plan`."""
        session, catalog, parsed = self.execution.session, self.execution.root.catalog, statement.parsed
        if not (statement.is_query or type(parsed.tree) in ROW_STATEMENTS) or parsed.as_of is not None:
            return None
        self.context()
        self.execution.attempt.work += PLANNING_WORK
        inputs, session.inputs = session.inputs, self.inputs
        try:
            cached = self.planner.known_plan(session, parsed, parameters, catalog)
            cached = cached or await self.planner.plan_in_thread(session, parsed, parameters, catalog)
        finally:
            session.inputs = inputs
        return None if cached.converts or cached.literals else cached.plan

    async def run_many(self, statement: NestedStatement, types: Sequence[SqlType], runs: Sequence[Row]) -> None:
        """See `Frame.run_many`."""

        async def run(plan: Plan, execution: Execution) -> Result:
            session = execution.session
            cached = self.planner.known_plan(session, statement.parsed, first, execution.catalog)
            if cached is None or cached.plan is not plan:
                return await plan.run(execution)
            session.next_runs = runs[1:]
            return await ExecuteMany(cached, execution, statement_values(session)).run()

        while runs:
            first = list(map(Parameter, types, runs[0]))
            runs = runs[(await self._run(statement.parsed, first, run))[0].runs :]

    async def first_rows(self, statement: NestedStatement, runs: Sequence[Sequence[Parameter]], wanted: int) -> list[Sequence[Row] | None]:
        """See `Frame.first_rows`."""
        found: list[Sequence[Row] | None] = [None] * len(runs)

        async def run(plan: Plan, execution: Execution) -> Result:
            assert type(plan) is QueryPlan, "only a plain read runs in lockstep"
            cached = self.planner.known_plan(execution.session, statement.parsed, runs[0], execution.catalog)
            if cached is not None and cached.plan is plan and not is_statement_heavy():
                of_statement = statement_values(execution.session)
                values = [cached.values(parameters, of_statement) for parameters in runs]
                if not (cached.may_be_heavy and any(map(are_heavy, values))):
                    execution.reader = None
                    found[:] = await plan.first_rows_of_each(execution, values, wanted)
            return Result("SELECT", columns=plan.columns)

        await self._run(statement.parsed, runs[0], run)
        return found

    async def parts(self, statement: NestedStatement, parameters: Sequence[Parameter], *, is_loop: bool = False) -> AsyncGenerator[Result]:
        """See `Frame.parts`."""
        may_commit = self.nesting.control is not None and not self.nesting.atomic
        first_count, count = (1, 1) if may_commit else LOOP_ROWS

        def first_part(plan: Plan, execution: Execution) -> Awaitable[Result]:
            return plan.first_part(execution, first_count) if type(plan) is QueryPlan and plan.has_effects else plan.run(execution)

        async def next_part(execution: Execution) -> None:
            assert result.rest is not None, "the loop checks it"
            result.rows = await result.rest.take(count, execution)

        result, found = await self._run(statement.parsed, parameters, first_part if is_loop else None)
        if found is None or not len(found):
            result.rows = result.rows if found is None else []
            yield result
            while result.rest is not None and not result.rest.is_over:
                await self.within_statement(next_part)
                yield result
            return
        async with aclosing(row_parts(found, result.columns)) as parts:
            del found
            async for part in parts:
                yield Result(result.tag, result.columns, part, row_count=result.row_count)

    async def cursor(self, statement: NestedStatement, parameters: Sequence[Parameter], is_scrollable: bool | None) -> Cursor:
        """See `Frame.cursor`."""
        self.use_cursors()
        opened: Cursor | None = None

        async def run(plan: Plan, execution: Execution) -> Result:
            nonlocal opened
            if type(plan) is not QueryPlan or not plan.has_effects:
                return await plan.run(execution)
            batches, keys = await open_with_effects(plan, execution, with_keys=plan.query.locks_result)
            await batches.hold()
            opened = Cursor(plan.columns, batches, is_scrollable=is_scrollable, statement=statement.text, keys=keys)
            return Result("SELECT")

        result, found = await self._run(statement.parsed, parameters, run)
        if opened is not None:
            return opened
        if found is None and result.rows is None:
            raise no_query(result)
        batches = self.execution.services.holdable(as_batches(result) if found is None else batches_of(found), result.columns)
        return Cursor(result.columns, batches, is_scrollable=is_scrollable, statement=statement.text)

    async def within_statement(
        self, work: Callable[[Execution], Awaitable[None]], statement: NestedStatement | None = None, parameters: Sequence[Parameter] = ()
    ) -> None:
        """See `Frame.within_statement`."""

        async def run(plan: Plan, execution: Execution) -> Result:
            await work(execution)
            return Result("SELECT")

        await self._run(_empty_query() if statement is None else statement.parsed, parameters, run)

    async def _run(
        self, statement: ParsedStatement, parameters: Sequence[Parameter], run: _RunPlan | None = None
    ) -> tuple[Result, pa.Table | None]:
        """Run a statement to its end.  Return its result, and its rows as a table if the result does not have them."""
        caller, nesting, planner = self.execution, self.nesting, self.planner
        session, root, attempt = caller.session, caller.root, caller.attempt
        if nesting.depth >= nesting.computing_depth:
            raise OutOfStepError
        store_later = None if (store_rows := self.store_rows) is None else await self._store_or_defer(store_rows)
        attempt.work += STATEMENT_WORK
        nesting.steps += 1
        if attempt.work >= PAUSE_COST:
            await attempt.pause()

        of_caller = session.inputs, session.next_runs, is_statement_heavy()
        session.inputs, session.next_runs, cached = self.inputs, (), None
        try:
            if isinstance(statement.tree, (CALLS, TransactionStatement)):
                nesting.check_alone()
                if isinstance(statement.tree, TransactionStatement) and await self.set_transaction(statement.tree):
                    return Result("SET"), None
                if isinstance(statement.tree, CALLS) and (call := await resolve_execute(root.services, session, statement, parameters)):
                    statement, parameters = call.statement, call.parameters
            nesting.has_just_begun = False

            if session.epoch.catalog is not root.catalog:
                begin_epoch(session, statement, root.catalog, root.services)
            cached = planner.known_plan(session, statement, parameters, root.catalog)
            if cached is None or not cached.is_plain_read:
                _check_allowed(statement, self)
            if not nesting.has_left_catalog and (root.is_in_txn_block or not commits_with_catalog(root)):
                await leave_catalog(root, nesting)
            cached = cached or await planner.plan_in_thread(session, statement, parameters, root.catalog)

            if nesting.reader is not None:
                _check_in_step(cached, nesting)
            if store_later is not None and _may_meet_write(cached, caller):
                await store_later()
            is_volatile = self.is_volatile
            if not is_volatile and not cached.is_plain_read:
                _check_only_reads(statement, cached.plan)
            await _prepare_transaction(statement, cached.plan, root, nesting)
            if attempt.speculative is not None:
                attempt.admit(cached.duties.effect)

            txn = root.whole_txn if is_volatile and not session.reads_past else caller.txn
            if not is_volatile or txn.isolation is not Isolation.READ_COMMITTED or isinstance(cached.plan, CallPlan | DoPlan):
                return await _run_once(statement, cached, parameters, self, run, txn)
            return await self._run_at_new_snapshot(statement, cached, parameters, run, txn)
        except RowLockedError as error:
            raise to_sql_error(error, root.catalog, caller.access) from error
        except SqlError as error:
            if _only_reads_tables(cached) and needs_wide_numerics(error, session):
                nesting.check_alone()
                with turned_on(WIDE_NUMERICS, session):
                    return await self._run(statement, parameters, run)
            _finish_nested_error(error, statement, caller)
            raise
        finally:
            session.inputs, session.next_runs = of_caller[:2]
            mark_statement(of_caller[2])

    async def _store_or_defer(self, store_rows: _StoreRows) -> _StoreRows | None:
        """Store the rows that the calling statement has written so far.  Return the function instead if only some statements need them."""
        if self.execution.lazily_stored is not None and self.trigger is None:
            return store_rows
        await store_rows()
        return None

    async def _run_at_new_snapshot(
        self, statement: ParsedStatement, cached: CachedPlan, parameters: Sequence[Parameter], run: _RunPlan | None, txn: Transaction
    ) -> tuple[Result, pa.Table | None]:
        """Under READ COMMITTED: run a statement at a new snapshot, and again if a row or one of its tables changes under it."""
        caller, nesting = self.execution, self.nesting
        root, session, catalogs = caller.root, caller.session, caller.services.catalogs
        if not root.is_in_txn_block and cached.tables and not session.reads_past:
            # Only a transaction block checks its catalogue again after reads at later timestamps.
            raise TxnBlockNeededError
        nesting.has_newer_reads, notices, runs = True, len(root.attempt.notices), 0
        locks, tables = session.locks.changes, len(session.locks.of_transaction)
        while True:
            runs, savepoint = runs + 1, None if cached.is_plain_read else InnerSavepoint(caller)
            try:
                if cached.tables and root.is_in_txn_block and not catalogs.is_current(root.attempt.held):
                    await check_same_tables(cached.tables, root)
                # Calls in lockstep have their snapshot already.
                with txn.nested_statement() if nesting.reader is None else _NO_CONTEXT:
                    found = await _run_once(statement, cached, parameters, self, run, txn)
                if cached.tables and root.is_in_txn_block and (catalogs.is_old or not catalogs.is_current(root.attempt.held)):
                    await check_same_tables(cached.tables, root)
                return found
            except (StatementRetryError, TableChangedError) as error:
                # Only a new run of the outermost statement can undo locks of the session.
                if runs == RUNS_MAX or locks != session.locks.changes or nesting.reader is not None:
                    raise
                if savepoint is not None:
                    await savepoint.roll_back(keeps_locks=True)
                del root.attempt.notices[notices:]
                if isinstance(error, TableChangedError):
                    await follow_catalog(caller, tables)
                    cached = await self.planner.plan_in_thread(session, statement, parameters, root.catalog)
            finally:
                if savepoint is not None:
                    savepoint.release()


@cache
def _empty_query() -> ParsedStatement:
    return nested_statements("SELECT", is_variable=lambda parts: False)[0].parsed


def _may_meet_write(cached: CachedPlan, caller: Execution) -> bool:
    """Tell whether a statement may use the table that the calling statement is in the middle of writing."""
    if not cached.is_plain_read or not isinstance(cached.plan, QueryPlan) or caller.lazily_stored is None:
        return True
    return family_id(caller.lazily_stored, caller) in [family_id(table, caller) for table in cached.plan.query.effects.reads]


def _check_in_step(cached: CachedPlan, nesting: Nesting) -> None:
    """Raise OutOfStepError unless calls that run in lockstep may run this statement too."""
    if not cached.is_plain_read or nesting.steps > nesting.steps_max:
        raise OutOfStepError


def _only_reads_tables(cached: CachedPlan | None) -> bool:
    return cached is not None and cached.is_plain_read and bool(cached.tables)


def _finish_nested_error(error: SqlError, statement: ParsedStatement, caller: Execution) -> None:
    """Complete the error of a nested statement for the client, and audit it unless it comes from a routine further in."""
    root = caller.root
    error.position = None
    finish_error(error, root.catalog, caller.access)
    audit = root.services.audit
    if audit is not None and audit.is_on and not root.attempt.is_replay and error.context is None:
        note_failure(audit, caller, statement, error)


def _check_allowed(statement: ParsedStatement, frame: Frame) -> None:
    """Refuse a statement that no routine can run, or not this one."""
    tree, session, change = statement.tree, frame.execution.session, catalog_change(statement)
    if isinstance(tree, TransactionStatement):
        if tree.verb in (Verb.SET_TRANSACTION, Verb.SET_CHARACTERISTICS):
            raise FeatureNotSupportedError(
                "in a routine, SET TRANSACTION must directly follow COMMIT or ROLLBACK", hint="Set default_transaction_isolation."
            )
        raise FeatureNotSupportedError(f"{tree.tag} is not allowed in a function", hint="Use a block with an EXCEPTION clause instead.")
    if isinstance(tree, CopyStatement | ImportStatement):
        raise FeatureNotSupportedError("cannot COPY to/from client in a function")
    if frame.nesting.restrictions:
        check_unrestricted(statement)
    if statement.as_of is not None:
        raise FeatureNotSupportedError("AS OF SYSTEM TIME is not supported in a function", hint="Give it to the calling statement.")
    if change is not None and is_refused_in_txn_block(change):
        raise ActiveTransactionError(f"{change} cannot be executed from a function")
    if session.reads_past or (session.read_only if session.transaction is None else session.transaction.read_only):
        check_read_only(statement, session)


def _check_only_reads(statement: ParsedStatement, plan: Plan) -> None:
    """Refuse a statement of a function that is not VOLATILE, unless it only reads."""
    if isinstance(plan, QueryPlan) and not plan.is_writing:
        if not plan.is_locking:
            return
        what = "SELECT FOR UPDATE"
    elif plan.is_writing or catalog_change(statement) or isinstance(plan, CallPlan | DoPlan | ChannelPlan):
        what = catalog_change(statement) or statement.text.split(None, 1)[0].upper()
    elif statement.text[:3].upper() == "SET":
        what = "SET"
    else:
        return
    raise FeatureNotSupportedError(f"{what} is not allowed in a non-volatile function")


async def _prepare_transaction(statement: ParsedStatement, plan: Plan, root: Execution, nesting: Nesting) -> None:
    """Make the transaction ready for a statement.  Raises TxnBlockNeededError if there must be a transaction block, and there is none."""
    session, transaction = root.session, root.session.transaction
    if session.reads_past and plan.is_writing:
        raise ReadOnlyTransactionError("cannot change rows in a statement AS OF SYSTEM TIME")
    reads_after_locks = session.locks.is_newer_than_reads and nesting.has_left_catalog and may_use_rows(statement)
    if transaction is None:
        is_query = type(plan) is QueryPlan and not plan.is_locking and (nesting.has_left_catalog or not plan.has_effects)
        if not session.reads_past and (not is_query or reads_after_locks):
            raise TxnBlockNeededError
        if not is_query:
            raise FeatureNotSupportedError("a function can only run queries in a statement AS OF SYSTEM TIME")
        return
    if not isinstance(plan, _REPLAYED) and not isinstance(statement.tree, ShowStatement):
        transaction.journal.close()
    if session.cursors:
        await session.cursors.hold(with_cursors=not isinstance(statement.tree, FetchStatement | CloseStatement))
    if root.services.catalogs.is_old:
        # The statement's end compares its catalogue with the node's, which must be the present one.
        await root.services.catalogs.renew()
    if reads_after_locks:
        if transaction.txn.isolation is Isolation.SERIALIZABLE and not transaction.is_historical:
            await transaction.txn.advance()
            nesting.has_newer_reads = True
        session.locks.is_newer_than_reads = False
    transaction.note_statement(statement)


async def _run_once(
    statement: ParsedStatement, cached: CachedPlan, parameters: Sequence[Parameter], frame: Frame, run: _RunPlan | None, txn: Transaction
) -> tuple[Result, pa.Table | None]:
    caller, nesting, plan = frame.execution, frame.nesting, cached.plan
    root, session = caller.root, caller.session
    before, locks = root.catalog, session.locks
    execution = Execution(root.services, session, root.attempt, before, txn, caller.is_in_txn_block, False, False, root.draft, root, caller)
    execution.text, execution.tables, execution.plan, execution.reader = statement.text, cached.tables, plan, nesting.reader
    execution.parameters = cached.values(parameters, statement_values(session))
    mark_statement(cached.is_long or (cached.may_be_heavy and are_heavy([*map(value_of_parameter, parameters)])))
    if root.attempt.left:
        check_found(root.attempt, cached.tables)
    nesting.tables |= cached.tables
    nesting.is_writing |= plan.is_writing
    is_command = type(statement.tree) not in ROW_STATEMENTS
    is_exclusive = session.transaction is not None and session.transaction.exclusion is not None
    if is_command or is_exclusive or session.reads_past or session.epoch.catalog is not before or session.epoch.is_guarded:
        if nesting.reader is not None and locks.lacks_any(cached.locks, root.services.watches.by_table):
            raise OutOfStepError("may wait for a table lock")  # it must then see the writes of the lock's holder
        await enter_tables(cached, execution)
    else:
        locks.of_transaction.update(cached.locks)
    reader, session.caller.reader = session.caller.reader, StatementReader(execution)
    formats = enter_formats(session.settings.formats)
    try:
        with checked_reads(statement, execution) if is_command else _NO_CONTEXT:
            result = await (plan.run(execution) if run is None else run(plan, execution))
            found = None if result.batches is None else await table_of(result, execution)
            if not cached.is_plain_read or locks.claims:
                await finish_statement(execution)
    finally:
        leave_formats(formats)
        session.caller.reader = reader
        root.has_locked |= execution.has_locked
    if found is not None:
        result.batches, result.row_count = None, len(found)
    if execution.catalog is not before and not isinstance(plan, CallPlan | DoPlan):
        _check_unused(caller, before, execution.catalog, statement)
        caller.use_draft(execution.draft, execution.catalog)
        session.caller.reader = StatementReader(caller)
    if root.services.audit is not None and root.services.audit.is_on and not root.attempt.is_replay:
        note_statement(root.services.audit, execution, statement, cached.tables)
    for notice in result.notices:
        frame.notice(notice)
    return result, found


def _check_unused(caller: Execution, before: Catalog, after: Catalog, statement: ParsedStatement) -> None:
    """Refuse a schema change of a table that a running statement reads or writes, because its plan has the old structure."""
    for table_id in sorted({table_id for execution in caller.outwards() for table_id in execution.tables}):
        old, new = before.table_by_id(table_id), after.table_by_id(table_id)
        if old is not None and (new is None or (old.columns, old.primary, old.indexes) != (new.columns, new.primary, new.indexes)):
            what = (catalog_change(statement) or "change").replace("TRUNCATE TABLE", "TRUNCATE")
            raise TableInUseError(f'cannot {what} "{old.name}" because it is being used by active queries in this session')
