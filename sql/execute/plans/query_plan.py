"""A query as a statement, or as the source of another: plans its operators at its first run, and runs them.

    bound query ─▶ tree of operators ─▶ functions ─▶ result: tuples if they are few, else record batches

Invariants:
- The tree is planned again when the statistics that it rests on have changed.
- A run takes only a tree whose assumptions about the parameters hold.  Another is planned beside it.
"""

from collections.abc import Callable, Coroutine, Sequence
from contextlib import suppress
from functools import cached_property, partial
from operator import call
from typing import Any, TypeAlias

import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.context.binder import Compiled
from dsdb.sql.bind.queries.whole_query import WholeQuery, with_limit
from dsdb.sql.bind.scalars.binder import STATEMENT_VALUES
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.virtual.system_tables import is_virtual, shows_catalog
from dsdb.sql.errors import SqlError
from dsdb.sql.execute.operators.batching import Lockstep
from dsdb.sql.execute.operators.duckdb_operators import Trials, duckdb_result
from dsdb.sql.execute.operators.duckdb_runs import WRITTEN_SHARE, gathered, table_of
from dsdb.sql.execute.operators.expressions import compile_awaited, compile_single_value
from dsdb.sql.execute.operators.next_values import with_nextval, without_nextval
from dsdb.sql.execute.operators.on_demand import CutPlan, RowsOnDemand, cut_plan
from dsdb.sql.execute.operators.run import ALL, Producer, Run, begin_run, collect
from dsdb.sql.execute.plans.compiler import compile_operator
from dsdb.sql.functions.memory_limits import LENGTHENING
from dsdb.sql.functions.sessions.effects import OF_SNAPSHOTS, SLEEP
from dsdb.sql.functions.sessions.object_functions import FETCHING_FUNCTIONS
from dsdb.sql.plan.access.spans import key_access
from dsdb.sql.plan.assumptions import Assumptions
from dsdb.sql.plan.estimates.selectivity import ROWS_DEFAULT
from dsdb.sql.plan.operators import Adaptive, DuckdbQuery
from dsdb.sql.plan.tree.queries import plan_tree
from dsdb.sql.plan.tree.scope import Executor, Options
from dsdb.sql.ports.transactions import RowWait
from dsdb.sql.resources.memory_budget import FREE_BYTES, HeldRows
from dsdb.sql.resources.planning_work import TABLE_TOKENS, TOKEN_CHARS, plan_once
from dsdb.sql.resources.worker_thread import (
    SYNCHRONOUS_CHARS_MAX,
    are_short,
    is_statement_heavy,
    mark_statement,
    run_in_thread,
    run_in_thread_if_heavy,
)
from dsdb.sql.rows.client_tables import is_given
from dsdb.sql.rows.result_columns import arrow_schema
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Result
from dsdb.sql.statistics.source import GrowthWatch
from dsdb.sql.statistics.table import TableStatistics, of_size
from dsdb.sql.table.table_rows import Row
from dsdb.storage.datum import Datum
from dsdb.timeline import Purpose, spending

with deferrable_imports():
    from dsdb.sql.execute.duckdb_queries.select import batches_of

LIMITED_ROWS_MAX = 2
"""A routine that wants at most this many rows of a query gets a plan with a LIMIT."""
TREES_MAX = 12
"""Trees of a query for different values of its parameters.  The least recently used one is evicted."""

_TreeKey: TypeAlias = tuple[tuple[str, bool], bool, bool, bool, tuple[TableStatistics, ...]]
"""What the `Options` of a tree take from the settings; whether it may use indexes, reads the past, and has large parameters; `_sizes`."""


def awaited_tables(query: WholeQuery, growth: GrowthWatch) -> list[int]:
    """Return the ids of the tables that were just loaded, whose statistics the planner awaits.  A lookup by whole keys needs none."""
    loaded = [source for source in query.sources if source.is_stored and source.table.table_id in growth.awaited]
    return [source.table.table_id for source in loaded if not key_access(source.table, source.filters, source.positions).is_point]


def _tree_key(query: WholeQuery, execution: Execution) -> _TreeKey:
    session = execution.session
    # A statement outside a block reads after it has got its catalogue, unless it reads the past.
    uses_indexes = not (execution.is_in_txn_block or session.reads_past) or execution.may_use_indexes()
    sizes = _sizes(query, execution) if session.added_rows.large else ()
    return session.settings.of_trees, uses_indexes, session.reads_past, is_statement_heavy(), sizes


def _sizes(query: WholeQuery, execution: Execution) -> tuple[TableStatistics, ...]:
    """Return the sizes of the tables that the session has filled, and of which a survey has seen few rows or none, if any is large."""
    added, tables, found = execution.session.added_rows, [source.table for source in query.sources if source.is_stored], []
    for table in tables if any(table.table_id in added.large for table in tables) else ():
        rows, known = added.rounded_rows(table), execution.services.statistics.peek(table)
        if rows is not None and (known is None or known.rows < ROWS_DEFAULT):
            found.append(of_size(table.table_id, table.rows_id, rows))
    return tuple(found)


class CompiledTree:
    """The operators of a query, ready to run.  Its root is DuckDB's, or the row executor's, or tries the one before the other."""

    def __init__(self, query: WholeQuery, options: Options) -> None:
        self.root, statistics, self.assumptions, self.names = plan_tree(query, options)
        self.statistics = [(table, known) for table, known in statistics if known is None or not known.is_only_size]
        """Those that it was planned with.  Mere sizes are a part of its key instead."""
        self.checked_in = -1
        """The number of the node's epoch in which its statistics were last found to be the present ones."""
        root = without_nextval(self.root)
        self.adds_nextval = root is not self.root
        self.trials = Trials(root, compile_operator) if isinstance(root, Adaptive) else None
        self.in_duckdb = root.in_duckdb if isinstance(root, Adaptive) else root if isinstance(root, DuckdbQuery) else None
        is_short = self.in_duckdb is None and (query.modify is not None or (root.estimate.is_single and not query.effects.writes))
        self.short = compile_operator.rows(root) if is_short else None
        """Returns a result that never needs to wait in a file: one row, or the rows of RETURNING, which its write holds anyway."""
        self.by_rows = compile_operator(root) if self.in_duckdb is None and not is_short else None
        if is_statement_heavy() and self.in_duckdb is not None and (self.trials is None or self.trials.duckdb_runs):
            # This is a thread, and the first run will need the stages.  It meets their error again.
            with suppress(SqlError):
                self.in_duckdb.stages()

    @cached_property
    def rows(self) -> Callable[[Run], Coroutine[Any, Any, list[Row] | None]]:
        """Returns all rows; None if DuckDB must run the query."""

        async def in_duckdb(run: Run) -> None:
            return None

        if self.trials is not None or self.in_duckdb is not None:
            return in_duckdb if self.trials is None else self.trials.rows
        if (short := self.short) is None:
            return partial(collect, self.whole)
        return lambda run: short(run, ALL)

    @cached_property
    def whole(self) -> Producer:
        """All operators as one function, for a consumer that wants only some rows."""
        return self.by_rows or compile_operator(self.root)


class QueryPlan:
    """A query.  One over the tables of schema `system` alone needs neither a timestamp nor a lease."""

    is_writing = False

    def __init__(self, query: WholeQuery) -> None:
        tables, calls = query.effects.reads, query.effects.calls
        self.query = query
        self.columns = query.columns
        self._fetching = FETCHING_FUNCTIONS.intersection(calls)
        self._computed = [compile_awaited(value, (), compile_operator) for value in query.computed]
        self._needs_values = bool(self._fetching or self._computed)
        self.sleeps = SLEEP in calls
        self._makes_long_values = not LENGTHENING.isdisjoint(calls)
        self.has_effects = not query.effects.is_repeatable
        self.is_locking = query.effects.locks
        self.is_reading = any(shows_catalog(table) if is_virtual(table) else not is_given(table) for table in tables)
        self.is_reading |= query.effects.has_routines or query.effects.has_domains or not OF_SNAPSHOTS.isdisjoint(calls)
        self._is_of_catalog = bool(tables) and all(map(is_virtual, tables)) and not query.effects.writes
        self.is_only_tree = not (self.has_effects or self._needs_values)
        """Whether `run` is the same as `run_tree`."""
        self._cut_plans: dict[object, tuple[CompiledTree, Assumptions, CutPlan | None]] = {}
        """By `_tree_key` and the isolation, each with the tree whose statistics it shares."""
        self._limited: dict[int, QueryPlan] = {}
        """The query with a LIMIT, by its count."""
        self._trees: dict[_TreeKey, list[CompiledTree]] = {}
        """The one that was used last comes first."""

    @cached_property
    def scalar(self) -> Compiled | None:
        """The function for the value of `SELECT expression`, if that takes no operators and little time."""
        is_slow = self._fetching or self._makes_long_values or "crypt" in self.query.effects.calls
        return None if is_slow else compile_single_value(self.query)

    async def tree(self, execution: Execution) -> CompiledTree:
        """Return the operators for a run.  Raises FeatureNotSupportedError."""
        if (growth := execution.services.growth).awaited:
            await growth.wait_surveyed(awaited_tables(self.query, growth))
        if (tree := self._known_tree(execution)) is not None:
            return tree
        key, make = _tree_key(self.query, execution), partial(CompiledTree, self.query, self._options(execution))

        def keep(made: CompiledTree) -> CompiledTree:
            self._trees[key] = [made, *self._trees.get(key, ())][:TREES_MAX]
            return made

        tokens = len(execution.text) // TOKEN_CHARS + TABLE_TOKENS * len(self.query.sources)
        is_long = is_statement_heavy() or len(execution.text) > SYNCHRONOUS_CHARS_MAX
        with spending(Purpose.PLANNING):
            return await plan_once(self, partial(self._known_tree, execution), make, keep, tokens, is_long=is_long)

    async def generic_tree(self, execution: Execution) -> CompiledTree:
        """Return operators that are planned without a look at the parameters, as for heavy ones."""
        return await run_in_thread(CompiledTree, self.query, self._options(execution, hides_values=True))

    def _options(self, execution: Execution, *, hides_values: bool = False) -> Options:
        statistics_of = execution.services.statistics.of
        (executor, may_approximate), uses_indexes, reads_past, is_heavy, sizes = _tree_key(self.query, execution)
        known = {each.table.table_id: statistics_of(each.table) for each in self.query.sources if each.is_stored and each.tree is None}
        known |= {each.table_id: each for each in sizes}
        peek = execution.services.statistics.peek

        def of_table(table: TableDescriptor) -> TableStatistics | None:
            """Planning may run in a thread, where it must not start the survey of a partition."""
            return known[table.table_id] if table.table_id in known else peek(table)

        return Options(
            Executor(executor), uses_indexes, reads_past, of_table, execution.parameters, may_approximate, is_heavy=is_heavy or hides_values
        )

    def _known_tree(self, execution: Execution) -> CompiledTree | None:
        """Return the operators of an earlier run with similar values, unless statistics have changed since."""
        services, trees = execution.services, self._trees.get(_tree_key(self.query, execution)) or []
        if services.growth.awaited and awaited_tables(self.query, services.growth):
            return None
        for tree in trees:
            if not tree.assumptions.observed or tree.assumptions.hold_for(execution.parameters):
                if tree.checked_in != services.epochs.number:
                    if any(services.statistics.of(table) is not known for table, known in tree.statistics):
                        trees.remove(tree)
                        return None
                    tree.checked_in = services.epochs.number
                if tree is not trees[0]:
                    trees.insert(0, trees.pop(trees.index(tree)))
                return tree
        return None

    def run(self, execution: Execution) -> Coroutine[Any, Any, Result]:
        """Run it as a statement."""
        if execution.session.portal_rows_max and self.has_effects and execution.outermost is None and not execution.attempt.is_replay:
            return self.first_part(execution, execution.session.portal_rows_max)
        return (self.result if self._needs_values else self.run_tree)(execution, is_statement=True)

    async def result(self, execution: Execution, *, is_statement: bool = False) -> Result:
        """Run it.  is_statement: nothing follows it, so a query in DuckDB, which may be long, need not delay schema changes."""
        if self._needs_values:
            await self.fetch_values(execution)
        return await self.run_tree(execution, is_statement=is_statement)

    async def run_tree(self, execution: Execution, tree: CompiledTree | None = None, *, is_statement: bool = True) -> Result:
        """Run its operators, once it has its values.  is_statement: as for `result`."""
        if self._is_of_catalog and is_statement and is_statement_heavy() and are_short(execution.parameters, execution.text):
            # Tools list thousands of oids.  A thread for each lookup would cost far more than the lookup.
            mark_statement(False)
        tree, run = tree or self._known_tree(execution) or await self.tree(execution), begin_run(execution)
        if self._makes_long_values:
            run.meter.is_heavy = True
        if is_statement and self.query.effects.routines:
            self.allow_calls_ahead(execution)
        if self.sleeps and is_statement and not self.is_writing:
            if self.is_reading:
                await execution.check_and_release_catalog()
            execution.release_catalog()
        if tree.adds_nextval:
            return await self._result_with_nextval(tree, run)
        found: list[Row] | pa.Table | None
        if tree.short is not None:
            found = await tree.short(run, ALL)
        elif tree.by_rows is not None:
            found = await gathered(tree.by_rows, run, self.columns)
        else:
            found = None if tree.trials is None else await tree.trials.rows(run)
        if isinstance(found, list):
            return await self._counted(found, execution) if self._makes_long_values else self._of_rows(found)
        if found is not None:
            return self._of_table(found)
        if is_statement and self.is_reading:
            await execution.check_and_release_catalog()
        assert tree.in_duckdb is not None, "one of the executors runs it"
        result = await duckdb_result(tree.in_duckdb, run, execution, compile_operator)
        if self.query.effects.has_capped_numerics and result.row_count is None:
            # The statement cannot run again once its client has got rows.
            return self._of_table(await table_of(result, execution))
        return result

    async def first_rows(self, execution: Execution, count: int) -> Result:
        """Run it for its first rows only: later ones are not locked, and make no calls.  The result may have more."""
        if self._needs_values:
            await self.fetch_values(execution)
        tree = self._known_tree(execution) or await self.tree(execution)
        if not tree.root.estimate.is_single:
            if (limited := self._with_limit(count)) is not None:
                return await limited.run_tree(execution)
            if self.has_effects:
                return self._of_rows(await collect(tree.whole, begin_run(execution), count))
        return await self.run_tree(execution, tree)

    def allow_calls_ahead(self, execution: Execution) -> None:
        """Let a run call users' functions ahead of their rows, if the query has no other effects."""
        execution.query, effects = self.query, self.query.effects
        if not (effects.locks or effects.writes):
            execution.calls_ahead = execution.services.effects.keys().isdisjoint(effects.calls)

    def _with_limit(self, count: int) -> "QueryPlan | None":
        if count not in self._limited and count <= LIMITED_ROWS_MAX and (limited := with_limit(self.query, count)) is not None:
            self._limited[count] = QueryPlan(limited)
        return self._limited.get(count)

    async def first_rows_of_each(self, execution: Execution, runs: Sequence[Sequence[Datum]], count: int) -> list[list[Row] | None]:
        """Run a query without effects for several lists of parameters in lockstep, and return at least so many rows of each run.

        A run's result is None if the caller must run it alone, as when it needs DuckDB.
        """
        if self._needs_values or self._makes_long_values:
            return [None] * len(runs)
        tree = await self.tree(execution)
        if not tree.root.estimate.is_single and (limited := self._with_limit(count)) is not None:
            return await limited.first_rows_of_each(execution, runs, count)
        lockstep, functions = Lockstep(begin := begin_run(execution)), []
        for execution.parameters in runs:
            tree = self._known_tree(execution) or await self.tree(execution) if tree.assumptions.observed else tree
            functions.append(tree.rows)
        own = [Run(execution, values, lockstep, begin.meter) for values in runs]
        return await lockstep.drive([*map(call, functions, own)])

    async def first_part(self, execution: Execution, count: int) -> Result:
        """Run it for a reader that takes `count` rows first.  The result has all rows, or the first ones and the `rest`."""
        if self._needs_values:
            await self.fetch_values(execution)
        is_single = (self._known_tree(execution) or await self.tree(execution)).root.estimate.is_single
        rest = None if is_single and count else await self._on_demand(execution)
        if rest is None:
            return await self.run_tree(execution)
        result = self._of_rows(await rest.take(count, execution))
        result.rest = None if rest.is_over else rest
        return result

    async def _on_demand(self, execution: Execution) -> RowsOnDemand | None:
        """Open the query, if it has effects that can wait until their rows are fetched."""
        if not self.has_effects:
            return None
        tree, key = await self.tree(execution), (_tree_key(self.query, execution), execution.is_weak)
        known = self._cut_plans.get(key)
        if known is None or known[0] is not tree or not known[1].hold_for(execution.parameters):
            # A serializable transaction that waited for a row after it has read others would have a conflict.  So it locks all at once.
            options = self._options(execution)._replace(locks_on_demand=frozenset(RowWait if execution.is_weak else [RowWait.SKIP]))
            own = await run_in_thread_if_heavy(plan_tree, self.query, options)
            known = self._cut_plans[key] = (tree, own.assumptions, await run_in_thread_if_heavy(cut_plan, own.root, compile_operator))
        cut = known[2]
        return None if cut is None else await RowsOnDemand.open(cut, begin_run(execution))

    async def _result_with_nextval(self, tree: CompiledTree, run: Run) -> Result:
        """Run a query to its end, and then add the values of nextval() to all its rows."""
        assert tree.in_duckdb is not None, "as `without_nextval` checks"
        rows = None if tree.trials is None else await tree.trials.rows(run)
        if rows is None:
            result = await duckdb_result(tree.in_duckdb, run, run.execution, compile_operator)
        else:
            result = Result("", columns=tree.in_duckdb.results, rows=rows)
        found = await with_nextval(tree.root, await table_of(result, run.execution), run)
        return self._of_table(pa.Table.from_arrays(found.columns, schema=arrow_schema(self.columns)))

    async def fetch_values(self, execution: Execution) -> None:
        """Read what the query's functions need of the cluster, because they cannot wait themselves, and add its computed values."""
        if (reader := execution.session.caller.reader) is not None:
            await reader.fetch(self._fetching)
        # An argument of an inlined function may be an earlier one of these values.
        for count, compute in enumerate(self._computed, start=len(STATEMENT_VALUES)):
            value, known = await compute((), begin_run(execution)), execution.parameters
            execution.parameters = (*known[:-count], value, *known[-count:])

    async def _counted(self, rows: list[Row], execution: Execution) -> Result:
        """Return rows that may have long values.  Then they become a table, whose memory counts."""
        if sum([len(value) for row in rows for value in row if isinstance(value, str | bytes)]) <= FREE_BYTES:
            return self._of_rows(rows)
        if isinstance(rows, HeldRows):
            rows.release()
        return self._of_table(await table_of(self._of_rows(rows), execution))

    def _of_table(self, found: pa.Table) -> Result:
        return Result("SELECT", columns=self.columns, batches=batches_of(found), row_count=found.num_rows)

    def _of_rows(self, rows: list[Row]) -> Result:
        # A query without columns has one for DuckDB.
        return Result(f"SELECT {len(rows)}", self.columns, rows if self.columns else [()] * len(rows), None, len(rows))

    async def table(self, execution: Execution) -> pa.Table:
        """Run it to its end, and return its rows as a table."""
        return await table_of(await self.result(execution), execution, share=WRITTEN_SHARE)

    async def snapshot_table(self, execution: Execution) -> pa.Table:
        """Run a query whose rows make up a new table, or the new contents of a materialised view.

        If the statement is a transaction of its own, the query is another one that reads as of its beginning.  So writes to the tables of
        the query do not disturb it: nobody can have seen the new rows in between.
        """
        # The rows may be many.  COMMIT checks the tables of the transaction, so other schema changes need not wait.
        await execution.check_and_release_catalog()
        if not execution.is_alone or self.has_effects:
            return await self.table(execution)
        return await self.table(execution.within(execution.services.begin(read_ts=await execution.txn.read_timestamp())))
