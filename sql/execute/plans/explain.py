"""EXPLAIN describes the operators of a statement.  EXPLAIN ANALYZE also runs them, writes included, and reports what each did.

Invariants:
- The statement runs as at its first time: no earlier run has influenced an `Adaptive`.

Not here: the words and formats (`dsdb.sql.plan.explain`), and the counting (`dsdb.sql.execute.plans.counting`).
"""

import time
from collections.abc import Iterator, Sequence

from dsdb.sql.bind.scalars.binder import STATEMENT_VALUES
from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.execute.engine_queries.select import batches_of
from dsdb.sql.execute.operators.engine import EXPLAINING
from dsdb.sql.execute.operators.engine_runs import run_strategy, stages_of, table_of
from dsdb.sql.execute.operators.run import ALL, begin_run
from dsdb.sql.execute.plans.counting import CountingCompiler
from dsdb.sql.execute.plans.query_plan import CompiledTree, QueryPlan
from dsdb.sql.parse.session.explain_options import ExplainOptions
from dsdb.sql.plan.engine.select import SelectPlan
from dsdb.sql.plan.explain.formats import Counts, Node, json_text, text_of
from dsdb.sql.plan.explain.nodes import Describer, Facts
from dsdb.sql.plan.explain.report import QueryReport
from dsdb.sql.plan.explain.stages import StageLines, add_counts, explain_stages
from dsdb.sql.plan.operators import Adaptive, EngineQuery, Operator, Subplan, parts_of
from dsdb.sql.plan.runs.strategy import RunLocally, Strategy, choose_strategy
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sql.session.context.execution import Execution, Plan
from dsdb.sql.session.state.result import Result
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.table.table_rows import Row, rows_of
from dsdb.sql.types.sql_type import JSON, TEXT


class ExplainPlan:
    """EXPLAIN of a planned statement.  text: of that statement."""

    is_reading = True  # the catalogue, under its lease

    def __init__(self, inner: Plan, options: ExplainOptions, text: str) -> None:
        if options.analyze and not isinstance(inner, QueryPlan):
            raise FeatureNotSupportedError(
                "EXPLAIN ANALYZE is supported of queries and writes of rows only", hint="EXPLAIN shows the plan without running it."
            )
        self._inner = inner
        self._options = options
        self._text = text
        self.is_writing = options.analyze and inner.is_writing

    async def run(self, execution: Execution) -> Result:
        """Describe the plan."""
        inner, options, seconds, stages = self._inner, self._options, None, list[StageLines]()
        if isinstance(inner, QueryPlan):
            await inner.fetch_values(execution)
            tree = await inner.tree(execution)
            analysis = _Analysis(tree)
            if options.analyze:
                if not inner.is_writing and (inner.sleeps or tree.in_engine is not None):
                    await execution.check_and_release_catalog()
                seconds = await analysis.run(execution)
            else:
                await analysis.plan_stages(execution)
            services = execution.services
            facts = Facts(
                tree.names, analysis.stages, analysis.counts, services.runner.node_id, execution.parameters, services.statistics.of
            )
            describer = Describer(facts, has_costs=options.has_costs)
            node = describer.node(tree.root, execution.parameters[: -len(STATEMENT_VALUES)])
            stages = list(node.stages) or await self._row_stages(tree.root, node, describer, execution)
        else:
            node = Node(title="Utility Statement")
        lines = [json_text(node, stages, options, seconds)] if options.is_json else text_of(node, options, seconds)
        return Result("EXPLAIN", columns=plan_columns(options, execution.session), rows=[(line,) for line in lines], row_count=len(lines))

    async def _row_stages(self, root: Operator, node: Node, describer: Describer, execution: Execution) -> list[StageLines]:
        """Return the list that FORMAT JSON has for the stages of the engine, for a query that runs by rows instead."""
        gateway = StageLines(name="gateway", kind="query", sql=self._text, estimated_given=round(root.estimate.rows))
        if (counts := node.counts) is not None:
            add_counts([gateway], counts.rows, counts.total_s, QueryReport())
        for scan, stage in describer.scans:
            stage.nodes = await execution.services.runner.placement([rows_of(scan.access.table).span])
        return [gateway, *(stage for _, stage in describer.scans)]


class _Analysis:
    """Finds the stages of a tree's queries in the engine, and with ANALYZE the counts of all operators."""

    def __init__(self, tree: CompiledTree) -> None:
        self._tree = tree
        self._compiler = CountingCompiler()
        self.stages: dict[Operator, list[StageLines]] = {}
        """Of the last run of each query in the engine."""
        self.counts: dict[Operator, Counts] | None = None

    async def plan_stages(self, execution: Execution) -> None:
        """Plan the stages of the queries that the engine would run at once, unless they depend on outer rows."""
        for query in _first_in_engine(self._tree.root):
            if not query.is_correlated:
                await self._choose(query, await stages_of(query, execution, {}), execution)

    async def run(self, execution: Execution) -> float:
        """Run the tree.  Return the seconds that it took."""

        async def drop(rows: Sequence[Row]) -> int:
            return ALL

        self.counts = self._compiler.counts
        produce, begun = self._compiler.compile(self._tree.root), time.perf_counter()
        run = begin_run(execution)
        run.shared[EXPLAINING] = self._run_stages
        await produce(run, drop, ALL)
        return time.perf_counter() - begun

    async def _choose(self, query: EngineQuery, stages: SelectPlan, execution: Execution) -> Strategy:
        runner, statistics_of = execution.services.runner, execution.services.statistics.of
        strategy = await choose_strategy(stages, execution.parameters, runner, statistics_of)
        self.stages[query] = await explain_stages(strategy, execution.parameters, runner, statistics_of)
        return strategy

    async def _run_stages(self, query: EngineQuery, plan: SelectPlan, execution: Execution) -> Result:
        strategy = await self._choose(query, plan, execution)
        stages, report, begun = self.stages[query], QueryReport(), time.perf_counter()
        result = await run_strategy(strategy.plan, execution, strategy, report)
        if query is self._tree.in_engine and not self._tree.adds_numbers:
            # No operator needs the result of a whole statement.
            rows, result = await _drained(result), Result("SELECT", columns=result.columns, rows=[])
        else:
            table = await table_of(result, execution)
            rows, result = len(table), Result("SELECT", columns=result.columns, batches=batches_of(table))
        seconds = time.perf_counter() - begun
        if isinstance(strategy, RunLocally) and not report.is_local:
            stages[0].actual.append("it ran where its ranges are led, as it does not fit here: EXPLAIN shows how")
        add_counts(stages, rows, seconds, report)
        self._compiler.count_run(query, rows, seconds)
        return result


def _first_in_engine(operator: Operator) -> Iterator[EngineQuery]:
    if isinstance(operator, EngineQuery):
        yield operator
    elif isinstance(operator, Adaptive):
        yield from [operator.in_engine] if operator.is_unlikely else []
    else:
        for part in parts_of(operator):
            yield from _first_in_engine(part.plan if isinstance(part, Subplan) else part)


async def _drained(result: Result) -> int:
    """Read a result to its end; count its rows."""
    if result.batches is None:
        return len(result.rows or ())
    rows = 0
    async for batch in result.batches:
        rows += batch.num_rows
    return rows


def plan_columns(options: ExplainOptions, session: SessionState) -> tuple[ResultColumn, ...]:
    """Return the column of a plan.  Programs of dsdb's own driver expect JSON as a text, and parse it themselves."""
    return (ResultColumn("QUERY PLAN", JSON if options.is_json and session.is_postgres_client else TEXT),)
