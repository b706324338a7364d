"""EXPLAIN describes the operators of a statement.  EXPLAIN ANALYZE also runs them, writes included, and reports what each did.

Invariants:
- The statement runs as at its first time: no earlier run has influenced an `Adaptive`.
- Only EXPLAIN ANALYZE compiles the counting wrappers, so other runs pay nothing for them.
- The time of an operator includes that of its sources, but not that of its consumer.  Runs in lockstep (`batching`) count once.

Not here: the words and formats (`dsdb.sql.plan.explain`).
"""

import time
from collections.abc import Awaitable, Callable, Iterator, Sequence
from functools import partial

import msgspec

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.scalars.binder import STATEMENT_VALUES
from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.execute.duckdb_queries.select import batches_of
from dsdb.sql.execute.operators.duckdb_operators import EXPLAINING, REPLANNED
from dsdb.sql.execute.operators.duckdb_runs import query_run, run_strategy, stages_of, table_of
from dsdb.sql.execute.operators.pipeline import Compiler
from dsdb.sql.execute.operators.run import ALL, Consumer, Producer, Run, begin_run
from dsdb.sql.execute.operators.scans import FILTERED_ROWS_MIN, write_scan
from dsdb.sql.execute.operators.steps import filtering
from dsdb.sql.execute.plans.compiler import PRODUCERS, WRITERS, compile_operator
from dsdb.sql.execute.plans.query_plan import CompiledTree, QueryPlan
from dsdb.sql.parse.parser import ParsedStatement
from dsdb.sql.parse.session.explain_options import ExplainOptions
from dsdb.sql.pg_catalog.redaction import Viewer
from dsdb.sql.plan.duckdb_plans.select import SelectPlan
from dsdb.sql.plan.explain.formats import Counts, Node, Summary, document_text, text_of
from dsdb.sql.plan.explain.nodes import Describer, Facts
from dsdb.sql.plan.explain.report import QueryReport
from dsdb.sql.plan.explain.stage_lines import StageLines, add_counts
from dsdb.sql.plan.explain.stages import explain_stages
from dsdb.sql.plan.operators import Adaptive, DuckdbQuery, Operator, Replanned, Scan, Subplan
from dsdb.sql.plan.strategy import Strategy
from dsdb.sql.resources.worker_thread import run_in_thread
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sql.session.context.execution import Execution, Plan
from dsdb.sql.session.state.attempt import Nesting
from dsdb.sql.session.state.result import Result
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.table.table_rows import Row, rows_of
from dsdb.sql.text.plurals import counted
from dsdb.sql.types.sql_type import BIGINT, INT, JSON, TEXT
from dsdb.storage.python_source import recorded_texts
from dsdb.timeline import TIMELINE, Purpose, Times, spending

with deferrable_imports():
    from dsdb.sql.statements.explain_routines import forecast_lines


class _Explained(Result, eq=False, kw_only=True):
    """The result of EXPLAIN, whose times can be brought up to date."""

    lines: Callable[[Times], list[str]]
    has_times: bool

    def show(self, before: Times) -> None:
        """Fill the rows, with the times that the statement has spent since some earlier ones."""
        self.rows = [(line,) for line in self.lines(TIMELINE.get().times().since(before))]
        self.row_count = len(self.rows)


async def with_whole_time(statement: ParsedStatement, running: Awaitable[Result]) -> Result:
    """Run a client's EXPLAIN.  Its times then include what surrounds its plan: planning, table locks, earlier attempts and the commit."""
    # The statements of a text share a timeline.
    before = TIMELINE.get().times() if statement.start or statement.offset else Times()
    if isinstance(result := await running, _Explained) and result.has_times:
        result.show(before)
    return result


def _routine_lines(nesting: Nesting | None) -> list[str]:
    """Tell for each routine that was called for many rows whether it has run in batches, and why not."""
    lines = []
    for name, counts in sorted(nesting.batches.items()) if nesting else ():
        batches = f"{counts.batches} {'batch' if counts.batches == 1 else 'batches'}"
        parts = [f"{counted(counts.calls, 'call')} in {batches}"] if counts.batches else []
        parts += [f"one call at a time, because {counts.obstacle}"] if counts.obstacle else []
        lines.append(f"Routine {name}: {'; else '.join(parts)}")
    return lines


class ExplainPlan:
    """EXPLAIN of a planned statement.  text: of that statement.  unbound: the number of its parameters without values."""

    is_reading = True  # the catalogue, under its lease

    def __init__(self, inner: Plan, options: ExplainOptions, text: str, unbound: int) -> None:
        if options.analyze and not isinstance(inner, QueryPlan):
            raise FeatureNotSupportedError(
                "EXPLAIN ANALYZE is supported of queries and writes of rows only", hint="Of CREATE TABLE AS, explain the query alone."
            )
        self._inner = inner
        self._options = options
        self._text = text
        self._unbound = unbound
        self.is_writing = options.analyze and inner.is_writing

    async def run(self, execution: Execution) -> Result:
        """Describe the plan."""
        inner, options, seconds, stages = self._inner, self._options, None, list[StageLines]()
        before, viewer, forecasts = TIMELINE.get().times(), Viewer(execution), list[str]()
        if isinstance(inner, QueryPlan):
            execution.parameters = (*[None] * self._unbound, *execution.parameters)
            await inner.fetch_values(execution)
            tree = await (inner.generic_tree if self._unbound else inner.tree)(execution)
            analysis = _Analysis(tree)
            if options.analyze:
                if not inner.is_writing and (inner.sleeps or tree.in_duckdb is not None):
                    await execution.check_and_release_catalog()
                inner.allow_calls_ahead(execution)
                seconds = await analysis.run(execution)
            elif not self._unbound:
                await analysis.plan_stages(execution)
            services, values = execution.services, None if self._unbound else execution.parameters
            facts = Facts(tree.names, analysis.stages, analysis.counts, services.runner.node_id, values, services.statistics.of)
            describer = Describer(facts._replace(replanned=analysis.replanned, may_read=viewer.may_read), has_costs=options.has_costs)
            with spending(Purpose.PLANNING):
                node = describer.node(tree.root, (values or ())[: -len(STATEMENT_VALUES)])
                stages = list(node.stages) or await self._row_stages(tree.root, node, describer, execution)
                code = await run_in_thread(_code_lines, tree.root) if options.has_code else []
            if not options.analyze and (inner.query.effects.routines or inner.query.effects.writes):
                forecasts = await forecast_lines(tree.root, inner.query, execution)
        else:
            node, code = Node(title="Utility Statement"), []

        def lines(times: Times) -> list[str]:
            summary = Summary(seconds, viewer.shown_times(times)) if seconds is not None and options.has_summary else None
            routines = forecasts if summary is None else _routine_lines(execution.attempt.nesting)
            if options.format != "TEXT":
                return [document_text(node, stages, options, summary, routines)]
            return [*text_of(node, options, summary, routines), *code]

        result = _Explained("EXPLAIN", columns=plan_columns(options, execution.session), lines=lines, has_times=seconds is not None)
        result.show(before)
        return result

    async def _row_stages(self, root: Operator, node: Node, describer: Describer, execution: Execution) -> list[StageLines]:
        """Return the list that FORMAT JSON has for the stages of DuckDB, for a query that runs by rows instead."""
        gateway = StageLines(name="gateway", kind="query", sql=self._text, estimated_given=round(root.estimate.rows))
        if (counts := node.counts) is not None:
            add_counts([gateway], counts.rows, counts.total_s, QueryReport())
        for scan, stage in describer.scans:
            stage.nodes = await execution.services.runner.placement([rows_of(scan.access.table).span])
        return [gateway, *(stage for _, stage in describer.scans)]


class _Analysis:
    """Finds the stages of a tree's queries in DuckDB, and with ANALYZE the counts of all operators."""

    def __init__(self, tree: CompiledTree) -> None:
        self._tree = tree
        self._compiler = CountingCompiler()
        self.stages: dict[Operator, list[StageLines]] = {}
        """Of the last run of each query in DuckDB."""
        self.counts: dict[Operator, Counts] | None = None
        self.replanned: dict[Operator, Replanned] = {}

    async def plan_stages(self, execution: Execution) -> None:
        """Plan the stages of the queries that DuckDB would run without a trial, unless they depend on outer rows."""
        for query in _first_in_duckdb(self._tree.root):
            if not query.is_correlated:
                await self._choose(query, await stages_of(query, execution, {}), execution)

    async def run(self, execution: Execution) -> float:
        """Run the tree.  Return the seconds that it took."""

        async def drop(rows: Sequence[Row]) -> int:
            return ALL

        self.counts = self._compiler.counts
        with spending(Purpose.PLANNING):
            produce, begun = self._compiler(self._tree.root), time.perf_counter()
        run = begin_run(execution)
        run.shared[EXPLAINING], run.shared[REPLANNED] = self._run_stages, self.replanned
        await produce(run, drop, ALL)
        return time.perf_counter() - begun

    async def _choose(self, query: DuckdbQuery, stages: SelectPlan, execution: Execution) -> Strategy:
        runner, statistics_of = execution.services.runner, execution.services.statistics.of
        with spending(Purpose.PLANNING):
            strategy = await query_run(execution).strategist.choose(stages)
            self.stages[query] = await explain_stages(strategy, execution.parameters, runner, statistics_of)
        return strategy

    async def _run_stages(self, query: DuckdbQuery, plan: SelectPlan, execution: Execution) -> Result:
        strategy = await self._choose(query, plan, execution)
        stages, report, begun = self.stages[query], QueryReport(), time.perf_counter()
        result = await run_strategy(plan, execution, strategy, report)
        if query is self._tree.in_duckdb and not self._tree.adds_nextval:
            # No operator needs the result of a whole statement.
            rows = len(result.rows or ()) if result.batches is None else sum([batch.num_rows async for batch in result.batches])
            result = Result("SELECT", columns=result.columns, rows=[])
        else:
            table = await table_of(result, execution)
            rows, result = len(table), Result("SELECT", columns=result.columns, batches=batches_of(table))
        seconds = time.perf_counter() - begun
        if report.strategy is not None and report.strategy is not strategy:
            services = execution.services
            stages = self.stages[query] = await explain_stages(
                report.strategy, execution.parameters, services.runner, services.statistics.of
            )
        add_counts(stages, rows, seconds, report)
        self._compiler.count_run(query, rows, seconds)
        return result


def _code_lines(root: Operator) -> list[str]:
    """Return the lines of the functions that the operators of a plan become.  A function comes before those that it calls."""
    with recorded_texts() as texts:
        compile_operator.rows(root.by_rows if isinstance(root, Adaptive) else root)
    return [line for text in dict.fromkeys(reversed(texts)) for line in ("", *text.splitlines())]


def _first_in_duckdb(operator: Operator) -> Iterator[DuckdbQuery]:
    if isinstance(operator, DuckdbQuery):
        yield operator
    elif isinstance(operator, Adaptive):
        yield from [operator.in_duckdb] if operator.is_unlikely else []
    else:
        for part in operator.parts:
            yield from _first_in_duckdb(part.plan if isinstance(part, Subplan) else part)


def plan_columns(options: ExplainOptions, session: SessionState) -> tuple[ResultColumn, ...]:
    """Return the column of a plan.  Programs of dsdb's own driver expect JSON as a text, and parse it themselves."""
    if options.partitions is not None:
        types = {"token": TEXT, "cluster_id": BIGINT, "node_id": INT, "host": TEXT, "port": INT, "settings": TEXT}
        return tuple([ResultColumn(name, type_) for name, type_ in types.items()])
    return (ResultColumn("QUERY PLAN", JSON if options.format == "JSON" and session.is_postgres_client else TEXT),)


class _Stopwatch:
    """Adds up the time during which any run of an operator works."""

    def __init__(self, counts: Counts) -> None:
        self._counts = counts
        self._working = 0
        self._since = 0.0

    def change(self, runs: int) -> float:
        """Note that runs begin or stop to work.  Return the time so far."""
        now = time.perf_counter()
        self._counts.total_s += now - self._since if self._working else 0.0
        self._working, self._since = self._working + runs, now
        return self._counts.total_s


class CountingCompiler(Compiler):
    """Compiles the operators of one run, each with a wrapper that counts its rows and time."""

    joins_operators = False

    def __init__(self) -> None:
        super().__init__(WRITERS, PRODUCERS)
        self.counts: dict[Operator, Counts] = {}

    def __call__(self, operator: Operator) -> Producer:
        """Compile an operator and those below it."""
        counts = self.counts.setdefault(operator, Counts())
        if isinstance(operator, DuckdbQuery):
            return super().__call__(operator)
        if isinstance(operator, Scan):
            return _counted(self._scan(operator, counts), counts)
        return _counted(super().__call__(operator), counts)

    def count_run(self, query: DuckdbQuery, rows: int, seconds: float) -> None:
        """Count a run in DuckDB.  It has no wrapper, because some operators start it themselves, to keep its rows in Arrow form."""
        counts = self.counts.setdefault(query, Counts())
        counts.loops, counts.rows = counts.loops + 1, counts.rows + rows
        counts.first_s = counts.total_s = counts.total_s + seconds

    def _scan(self, scan: Scan, counts: Counts) -> Producer:
        """Test a scan's conditions apart from it, to count the rows that they remove."""

        def count_read(rows: int) -> None:
            counts.rows_in_spans += rows

        read = self.producer(partial(write_scan, msgspec.structs.replace(scan, conditions=()), count_read=count_read))
        passing = filtering(scan.conditions, scan.columns, self) if scan.conditions else None

        def produce(run: Run, consume: Consumer, wanted: int) -> Awaitable[int]:
            async def take(rows: Sequence[Row]) -> int:
                nonlocal wanted
                counts.rows_read += len(rows)
                if rows := rows if passing is None else await passing(rows, run):
                    wanted = await consume(rows)
                return wanted

            return read(run, take, max(wanted, FILTERED_ROWS_MIN) if wanted and scan.conditions else wanted)

        return produce


def _counted(source: Producer, counts: Counts) -> Producer:
    watch = _Stopwatch(counts)

    async def produce(run: Run, consume: Consumer, wanted: int) -> int:
        begun: float | None = watch.change(+1)

        def pause() -> None:
            nonlocal begun
            now = watch.change(-1)
            counts.first_s, begun = counts.first_s + (0.0 if begun is None else now - begun), None

        async def take(rows: Sequence[Row]) -> int:
            counts.rows += len(rows)
            pause()
            try:
                return await consume(rows)
            finally:
                watch.change(+1)

        counts.loops += 1
        try:
            return await source(run, take, wanted)
        finally:
            pause()

    return produce
