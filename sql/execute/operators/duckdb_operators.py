"""DuckDB as an operator, and the choice between the two executors when a query runs.

    Adaptive    by rows, within a budget ─┬─ it suffices      give the rows
                                          └─ it is used up    drop them, run the query in DuckDB, and skip the trial for some runs

In between, plans with other assumptions may get short trials (`dsdb.sql.plan.tree.fallbacks`).

An estimate that is too low costs the budget, about one query in DuckDB, and less and less often.  If one is too high, a short
trial in the second run mostly shows that.  Otherwise some runs go to DuckDB, between which the rows get a growing part of the budget.

DuckDB refuses some queries, has narrower numbers, and evaluates expressions for more rows.  So if it fails, the row executor decides.

Before DuckDB runs a query, its early values are computed (`dsdb.sql.plan.tree.early_values`).  A plan for these then takes its place.

Invariants:
- The row executor gives no row before it has all, so DuckDB can always take over.
- A statement does not begin to fail because its table grows and DuckDB takes it over.
"""

from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import aclosing
from functools import cached_property, partial

import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.scalars.binder import STATEMENT_VALUES
from dsdb.sql.errors import FeatureNotSupportedError, NumericOutOfRangeError, OutOfMemoryError, SqlError, StatementTooComplexError
from dsdb.sql.execute.operators.duckdb_runs import gathered, row_parts, run_strategy, stages_of, table_of
from dsdb.sql.execute.operators.pipeline import Compiler, RowsOf
from dsdb.sql.execute.operators.run import ALL, Consumer, OverBudgetError, Producer, Run, give
from dsdb.sql.plan.operators import (
    Adaptive,
    DuckdbQuery,
    DuckdbStep,
    EarlyValue,
    EarlyValues,
    Fallback,
    KeySearch,
    LatePlan,
    Operator,
    Replanned,
)
from dsdb.sql.plan.tree.duckdb_costs import DUCKDB_COST, DUCKDB_KEY_COST
from dsdb.sql.plan.tree.scope import Executor
from dsdb.sql.resources.memory_budget import RESULTS_NEED, TEXTS_TOO_LONG, clear_frames
from dsdb.sql.resources.planning_work import TABLE_TOKENS, plan_once
from dsdb.sql.resources.worker_thread import BYTES_MAX, are_heavy, is_statement_heavy
from dsdb.sql.rows.client_tables import GivenTable
from dsdb.sql.rows.result_columns import ResultColumn, rows_of_batch
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Result, as_batches
from dsdb.sql.table.table_rows import Row, rows_of
from dsdb.sql.types.builtin.numeric import InfiniteFieldError
from dsdb.storage.datum import Datum
from dsdb.timeline import Purpose, spending

with deferrable_imports():
    from dsdb.sql.execute.duckdb_queries.select import batches_of

DUCKDB_RUNS_MAX = 64
"""The row executor tries a query again after this many runs in DuckDB, at the latest."""
FULL_BUDGET_RUNS = 32
"""A query that is expected to exceed its budget gets all of it only after this many runs in DuckDB, and a part after fewer."""
REPEATED_RUNS = 8
"""Once a query has used up its budget, so many further runs with the same parameters go to DuckDB: the tables have hardly changed."""
RECHECK_COST = 1_000_000
"""The work that the row executor spends on a query in which DuckDB has met a bad value.  Most such errors are right."""
EXPLAINING = "explaining"
"""Under EXPLAIN ANALYZE, the key in `Run.shared` of a function that runs the stages of a query and notes what they did."""
REPLANNED = "replanned"
"""Under EXPLAIN ANALYZE, the key of a dict that gets a `Replanned` for each query that a run has planned again."""
PARTS_MAX = 4
"""Plans of one part of a query for different values.  The oldest one is evicted."""
SKIPPED_RUNS = 16
"""After an early value has had too many rows, or a fallback has failed, so many runs do without it."""
FALLBACK_SHARE = 2
"""A fallback gets one of so many parts of the first plan's budget."""
LATE_PLAN_TOKENS = 4 * TABLE_TOKENS
"""The work that the planning of `LateRows` is expected to take."""
_VALUE_ERROR_CLASSES = ("21", "22", "23", "0A", "54001")
"""Classes of SQLSTATEs: a sub-query with several rows, a bad value, a violated domain, and something that DuckDB refuses or
finds too deep."""


class Trials:
    """The row executor's trials of one query, for all sessions that share its plan."""

    def __init__(self, adaptive: Adaptive, compile_: Compiler) -> None:
        self._budget = adaptive.budget
        self._adaptive, self._compile = adaptive, compile_
        self._rows_of = compile_.rows(adaptive.by_rows)
        self._is_unlikely = adaptive.is_unlikely
        self.duckdb_runs = adaptive.duckdb_runs
        """How many of the next runs go straight to DuckDB."""
        self._probes = adaptive.probes
        self._failures = 0
        """Tries that have failed since the last success."""
        self._repeats, self._failed_parameters = 0, 0
        """The last so many of `duckdb_runs` are only for the parameters with this hash."""

    @cached_property
    def by_rows(self) -> Producer:
        """The row executor's side, without a budget."""
        return self._compile(self._adaptive.by_rows)

    async def rows(self, run: Run) -> list[Row] | None:
        """Return the query's rows, or None if DuckDB must run it."""
        probes, self._probes = self._probes, self._probes[1:]
        if probes and not probes[0]:
            return None
        if self.duckdb_runs and not probes:
            self.duckdb_runs -= 1
            if self.duckdb_runs >= self._repeats or _hash_of_parameters(run) == self._failed_parameters:
                return await self._by_fallbacks(run)
            self.duckdb_runs = 0
        budget = self._budget
        if self._is_unlikely:
            budget = min(max(budget * 2**self._failures // FULL_BUDGET_RUNS, DUCKDB_COST), budget)
        trial = run.with_budget(probes[0] if probes else budget)
        try:
            rows = await self._rows_of(trial, ALL)
        except InfiniteFieldError:
            raise  # DuckDB would fail too, perhaps too late to run the statement again
        except (OverBudgetError, NumericOutOfRangeError, OutOfMemoryError) as error:
            clear_frames(error)
            if probes:
                return None
            # DuckDB can use files, and copes with a joined value that is too wide for the key that it is looked up in.
            self._failures = min(self._failures + 1, DUCKDB_RUNS_MAX.bit_length())
            runs = min(2**self._failures - (0 if self._is_unlikely else 2), DUCKDB_RUNS_MAX)
            is_repeatable = not (self._is_unlikely or self._adaptive.in_duckdb.is_correlated or are_heavy(run.values))
            self.duckdb_runs = max(runs, REPEATED_RUNS if is_repeatable else 0)
            self._repeats, self._failed_parameters = self.duckdb_runs - runs, _hash_of_parameters(run) if is_repeatable else 0
            return await self._by_fallbacks(run)
        self._failures, self._is_unlikely, self.duckdb_runs, self._probes = 0, False, 0 if probes else self.duckdb_runs, ()
        run.meter.is_heavy = run.meter.is_heavy or trial.meter.is_heavy
        return rows

    @cached_property
    def _fallbacks(self) -> "list[_FallbackTrials]":
        return [_FallbackTrials(self._adaptive, each, self._compile) for each in self._adaptive.fallbacks()]

    async def _by_fallbacks(self, run: Run) -> list[Row] | None:
        for fallback in self._fallbacks:
            if (rows := await fallback.rows(run)) is not None:
                return rows
        return None


class LateRows:
    """A plan for the row executor that is made when a run first needs it.  plan: makes it for some parameters, if there is one."""

    def __init__(self, plan: Callable[[Sequence[Datum]], LatePlan | None], compile_: Compiler) -> None:
        self._plan, self._compile = plan, compile_
        self._last: tuple[LatePlan, RowsOf] | None = None
        """The last plan that was made, and its code."""

    async def planned(self, run: Run) -> tuple[LatePlan, RowsOf] | None:
        """Return the plan for a run, and its code."""
        known, make = partial(self._known, run), partial(self._make, run)
        with spending(Purpose.PLANNING):
            return known() or await plan_once(self, known, make, self._keep, LATE_PLAN_TOKENS, is_long=False)

    def _known(self, run: Run) -> tuple[LatePlan, RowsOf] | None:
        return self._last if self._last is not None and self._last[0].assumptions.hold_for(run.values) else None

    def _make(self, run: Run) -> tuple[LatePlan, RowsOf] | None:
        plan = self._plan(run.values)
        return None if plan is None else (plan, self._compile.rows(plan.root))

    def _keep(self, made: tuple[LatePlan, RowsOf] | None) -> tuple[LatePlan, RowsOf] | None:
        self._last = made
        return made


async def tried_rows(rows_of: RowsOf, run: Run, budget: int) -> list[Row] | None:
    """Return the rows of a late plan; None if they exceed a budget, or if it fails for a row that the statement may not need."""
    trial = run.with_budget(budget)
    try:
        rows = await rows_of(trial, ALL)
    except (OverBudgetError, OutOfMemoryError) as error:
        clear_frames(error)
        return None
    except SqlError as error:
        if not error.sqlstate.startswith(_VALUE_ERROR_CLASSES):
            raise
        clear_frames(error)
        return None
    run.meter.is_heavy = run.meter.is_heavy or trial.meter.is_heavy
    return rows


class _FallbackTrials:
    """The trials of a query's further plan."""

    def __init__(self, first: Adaptive, fallback: Fallback, compile_: Compiler) -> None:
        self._first, self._purpose, self._rows = first, fallback.purpose, LateRows(fallback.plan, compile_)
        self._skipped_runs = 0
        """How many of the next runs do without a trial, because the last one has failed or had no plan."""

    async def rows(self, run: Run) -> list[Row] | None:
        """Return the query's rows, or None if this plan does not give them."""
        if self._skipped_runs or run.meter.is_heavy:
            self._skipped_runs = max(self._skipped_runs - 1, 0)
            return None
        made, budget = await self._rows.planned(run), self._first.budget
        is_cheap = made is not None and made[0].root.estimate.cost <= budget
        if made is None or not is_cheap or (rows := await tried_rows(made[1], run, budget // FALLBACK_SHARE)) is None:
            self._skipped_runs = SKIPPED_RUNS
            return None
        run.shared.get(REPLANNED, {})[self._first.in_duckdb] = Replanned((), made[0].root, purpose=self._purpose)
        return rows


def _hash_of_parameters(run: Run) -> int:
    return hash(tuple(run.values[: len(run.values) - len(STATEMENT_VALUES)]))


async def duckdb_result(query: DuckdbQuery, run: Run, execution: Execution, compile_: Compiler) -> Result:
    """Run a query in DuckDB.  If that fails before its first row, the row executor decides."""
    if query.early_values is not None and (found := await _with_early_values(query, query.early_values, run, compile_)) is not None:
        return found
    keys = {each.input_name: own for each in query.searches if (own := await _keys(each, run, compile_)) is not None}
    try:
        stages, explain = await stages_of(query, execution, keys), run.shared.get(EXPLAINING)
        result: Result = await (run_strategy(stages, execution) if explain is None else explain(query, stages, execution))
    except SqlError as error:
        return await _by_rows_instead(error, query, run, compile_)
    if result.batches is not None and result.row_count is None:
        result.batches = _streamed(result.batches, query, run, compile_)
    return result


async def _streamed(
    batches: AsyncIterator[pa.RecordBatch], query: DuckdbQuery, run: Run, compile_: Compiler
) -> AsyncIterator[pa.RecordBatch]:
    """Pass on the batches of a query that begins to run only when the first one is wanted."""
    try:
        first = await anext(batches, None)
    except SqlError as error:
        first, batches = None, as_batches(await _by_rows_instead(error, query, run, compile_))
    async with aclosing(batches):  # type: ignore[type-var]
        if first is not None:
            yield first
        async for batch in batches:
            yield batch


async def _by_rows_instead(error: SqlError, query: DuckdbQuery, run: Run, compile_: Compiler) -> Result:
    """Run a query by rows after an error of DuckDB.  Raise that error if the row executor cannot do better."""
    is_doubtful = query.is_guarded or isinstance(error, FeatureNotSupportedError | StatementTooComplexError)
    is_forced = run.execution.session.settings["executor"] == Executor.ENGINE.value
    # DuckDB computes thousands of rows at once.  The row executor takes fewer if their values are long.
    is_long = error.message.startswith((TEXTS_TOO_LONG, RESULTS_NEED))
    if query.by_rows is None or not (is_long or error.sqlstate.startswith(_VALUE_ERROR_CLASSES)) or (is_forced and not is_doubtful):
        raise error
    clear_frames(error)
    try:
        found = await gathered(compile_(query.by_rows()), run.with_budget(ALL if is_doubtful or is_long else RECHECK_COST), query.results)
    except FeatureNotSupportedError, OutOfMemoryError, OverBudgetError:
        raise error from None
    return _as_result(found, query.results)


def _as_result(found: list[Row] | pa.Table, columns: tuple[ResultColumn, ...]) -> Result:
    if isinstance(found, list):
        rows: list[Row] = found if columns else [()] * len(found)
        return Result(f"SELECT {len(rows)}", columns=columns, rows=rows, row_count=len(rows))
    return Result("SELECT", columns=columns, batches=batches_of(found), row_count=found.num_rows)


class _CompiledPart:
    """The compiled plan of an early value, or of the rest of its query."""

    def __init__(self, plan: LatePlan, compile_: Compiler) -> None:
        root = self.root = plan.root
        self._columns, self._assumptions, self._compile = plan.results, plan.assumptions, compile_
        self._trials = Trials(root, compile_) if isinstance(root, Adaptive) else None
        self._chosen = root.in_duckdb if isinstance(root, Adaptive) else root if isinstance(root, DuckdbQuery) else compile_(root)
        self.skipped_runs = 0
        """How many of the next runs do without this value, because it has had too many rows."""

    def serves(self, run: Run, compile_: Compiler) -> bool:
        return compile_ is self._compile and self._assumptions.hold_for(run.values)

    async def result(self, run: Run) -> Result:
        """Raises SqlErrors."""
        if self._trials is not None and (rows := await self._trials.rows(run)) is not None:
            return _as_result(rows, self._columns)
        if isinstance(self._chosen, DuckdbQuery):
            return await duckdb_result(self._chosen, run, run.execution.with_parameters(run.values), self._compile)
        return _as_result(await gathered(self._chosen, run, self._columns), self._columns)


async def _with_early_values(query: DuckdbQuery, early: EarlyValues, run: Run, compile_: Compiler) -> Result | None:
    """Run some sub-queries of a query, and then a plan for their values.  Return None if the query must run as it is.

    That is so after an error about a value, because the query may not need the sub-query or the row that has caused it.
    """
    known, plans = dict[EarlyValue, Datum](), list[Operator]()
    replanned: dict[Operator, Replanned] = run.shared.get(REPLANNED, {})
    try:
        for value in early.values:
            plan = await _part(early, value, partial(early.plan_value, value), run, compile_)
            if _is_worth_running(plan, value):
                plans.append(plan.root)
                replanned[query] = Replanned(plans)
                known |= await _early_value(plan, value, run)
        if not known:
            return None
        run = run.with_arguments(tuple(known.values()), early.after)
        rest = await _part(early, tuple(known), partial(early.plan_rest, tuple(known)), run, compile_)
        result = await rest.result(run)
    except SqlError as error:
        if not error.sqlstate.startswith(_VALUE_ERROR_CLASSES):
            raise
        clear_frames(error)
        return None
    replanned[query] = Replanned(plans, rest.root, run.values)
    return result


async def _part(
    early: EarlyValues, key: object, plan: Callable[[Sequence[Datum]], LatePlan], run: Run, compile_: Compiler
) -> _CompiledPart:
    """Return a part of a query, planned for this run or for one with similar values."""
    parts: list[_CompiledPart] = early.compiled.setdefault(key, [])

    def known() -> _CompiledPart | None:
        return next((each for each in parts if each.serves(run, compile_)), None)

    def keep(made: _CompiledPart) -> _CompiledPart:
        parts[:] = [made, *parts][:PARTS_MAX]
        return made

    def make() -> _CompiledPart:
        return _CompiledPart(plan(run.values), compile_)

    with spending(Purpose.PLANNING):
        return known() or await plan_once((early, key), known, make, keep, TABLE_TOKENS * len(early.tables), is_long=is_statement_heavy())


def _is_worth_running(plan: _CompiledPart, value: EarlyValue) -> bool:
    if plan.skipped_runs:
        plan.skipped_runs -= 1
        return False
    return not value.is_list or plan.root.estimate.rows < value.rows_max


async def _early_value(plan: _CompiledPart, value: EarlyValue, run: Run) -> dict[EarlyValue, Datum]:
    """Return a sub-query with its value; nothing if that is too large for a parameter.  Raises SqlErrors."""
    result = await plan.result(run)
    rows = (
        result.rows or []
        if result.batches is None
        else [row async for each in result.batches for row in rows_of_batch(each, result.columns)]
    )
    items = tuple([row[0] for row in rows])
    if len(items) > value.rows_max or sum([len(each) for each in items if isinstance(each, str | bytes)]) > BYTES_MAX:
        plan.skipped_runs = SKIPPED_RUNS
        return {}
    return {value: items if value.is_list else items[0] if items else None}


async def _keys(search: KeySearch, run: Run, compile_: Compiler) -> tuple[bytes, ...] | None:
    """Return the ascending keys that a search finds; None if they are too many, or if a condition fails."""
    trial = run.with_budget(search.budget)
    try:
        rows = await compile_.rows(search.plan)(trial, ALL)
        trial.meter.spend(int(len(rows) * DUCKDB_KEY_COST))
    except OverBudgetError:
        return None
    except SqlError as error:
        # DuckDB raises it too, if the query needs the row.
        if error.sqlstate.startswith(_VALUE_ERROR_CLASSES):
            return None
        raise
    places, key_of = list(map(search.plan.columns.index, search.key)), rows_of(search.table).key_of
    return tuple(sorted([key_of([row[place] for place in places]) for row in rows]))


def compile_duckdb_query(query: DuckdbQuery, compile_: Compiler) -> Producer:
    """Compile a query in DuckDB.  It runs to its end first, so that its consumer may lock and write."""

    async def produce(run: Run, consume: Consumer, wanted: int) -> int:
        run.meter.spend(int(query.own_cost))
        result = await duckdb_result(query, run, run.execution.with_parameters(run.values), compile_)
        return await _give_result(result, run, consume, wanted)

    return produce


def compile_duckdb_step(step: DuckdbStep, compile_: Compiler) -> Producer:
    """Compile a query in DuckDB over the rows of an operator."""
    source = compile_(step.source)

    async def produce(run: Run, consume: Consumer, wanted: int) -> int:
        run.meter.spend(DUCKDB_COST)
        found, execution = await gathered(source, run, step.inputs), run.execution.with_parameters(run.values)
        table = await table_of(Result("", columns=step.inputs, rows=found), execution) if isinstance(found, list) else found
        given = GivenTable(number=0, name="", columns=tuple([(each.name, each.type) for each in step.inputs]), table=table)
        return await _give_result(await run_strategy(step.stages(), execution, given=[given]), run, consume, wanted)

    return produce


async def _give_result(result: Result, run: Run, consume: Consumer, wanted: int) -> int:
    async with aclosing(row_parts(await table_of(result, run.execution), result.columns)) as parts:
        async for rows in parts:
            if (wanted := await give(rows, run, consume, wanted)) <= 0:
                break
    return wanted


def compile_adaptive(adaptive: Adaptive, compile_: Compiler) -> Producer:
    """Compile the choice between the executors."""
    trials, in_duckdb = Trials(adaptive, compile_), compile_(adaptive.in_duckdb)

    async def produce(run: Run, consume: Consumer, wanted: int) -> int:
        rows = await trials.rows(run)
        return await (in_duckdb(run, consume, wanted) if rows is None else give(rows, run, consume, wanted))

    return produce
