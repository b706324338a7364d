"""EXPLAIN describes the plan of a statement; EXPLAIN ANALYZE of a query also runs it, drops its rows, and reports what each stage did.

Not here: the stages of a query (`dsdb.sql.plan.explain`).
"""

import time

import msgspec

from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.execute.dml.early_queries import EarlyQueriesPlan
from dsdb.sql.execute.dml.insert import InsertPlan
from dsdb.sql.execute.dml.update import DeletePlan, UpdatePlan
from dsdb.sql.execute.query.engine_runs import indexed_stages, run_strategy
from dsdb.sql.execute.query.query_plan import QueryPlan
from dsdb.sql.execute.query.report import QueryReport
from dsdb.sql.execute.result import Result
from dsdb.sql.execute.services import Execution, Plan
from dsdb.sql.execute.statement_binder import StatementBinder
from dsdb.sql.parse.parser import ExplainStatement
from dsdb.sql.plan.explain import StageLines, explain_stages, gateway_counts, json_text, stage_counts, text_lines
from dsdb.sql.plan.operators import Adaptive, Operator, Scan, Subplan, parts_of
from dsdb.sql.plan.strategy import RunLocally, Strategy, choose_strategy
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sql.types.sql_type import TEXT


class ExplainPlan:
    """EXPLAIN of a bound statement."""

    is_writing = False
    is_reading = True  # the catalogue, under its lease

    def __init__(self, statement: ExplainStatement, inner: Plan, binder: StatementBinder) -> None:
        inner = inner.plan if isinstance(inner, EarlyQueriesPlan) else inner
        self._inner = inner
        self._is_json = statement.is_json
        self._is_analyzing = statement.analyze
        if statement.analyze and not isinstance(inner, QueryPlan):
            raise FeatureNotSupportedError(
                "EXPLAIN ANALYZE is supported of plain queries only", hint="EXPLAIN shows the plan without running it."
            )

    async def run(self, execution: Execution) -> Result:
        """Describe the plan."""
        tree = await self._inner.tree(execution) if isinstance(self._inner, QueryPlan) else None
        if tree is not None and tree.in_engine is not None and (tree.trials is None or tree.trials.engine_runs):
            runner, statistics_of = execution.services.runner, execution.services.statistics.of
            query, choices = await indexed_stages(tree.in_engine, execution)
            strategy = await choose_strategy(query, execution.parameters, runner, statistics_of)
            stages = await explain_stages(strategy, execution.parameters, runner, statistics_of, choices)
            if self._is_analyzing:
                await self._run_query(strategy, stages, execution)
            return _result([json_text(stages)] if self._is_json else text_lines(stages))
        match self._inner:
            case QueryPlan() if tree is not None:
                lines = _tree_lines(tree.root.by_rows if isinstance(tree.root, Adaptive) else tree.root)
            case UpdatePlan() | DeletePlan() | InsertPlan():
                lines = list(self._inner.explain())
            case _:
                lines = ["Utility Statement"]
        if self._is_analyzing:
            begun = time.perf_counter()
            rows = await _drained(await self._inner.run(execution))
            lines.append(f"actual: {rows} {'row' if rows == 1 else 'rows'} in {(time.perf_counter() - begun) * 1e3:.1f} ms")
        return _result([msgspec.json.encode([{"stage": "gateway", "lines": lines}]).decode()] if self._is_json else lines)

    async def _run_query(self, strategy: Strategy, stages: list[StageLines], execution: Execution) -> None:
        assert isinstance(self._inner, QueryPlan), "as checked"
        report, begun = QueryReport(), time.perf_counter()
        rows = await _drained(await run_strategy(strategy.plan, execution, strategy, report))
        seconds = time.perf_counter() - begun
        if isinstance(strategy, RunLocally) and not report.is_local:
            stages[0].actual.append("it ran where its ranges are led, as it does not fit here: EXPLAIN shows how")
        for stage in stages:
            if stage.name in report.stages:
                stage_counts(stage, report.stages[stage.name])
        gateway_counts(
            stages[0],
            rows=rows,
            seconds=seconds,
            engine_s=report.engine_s,
            gathered_rows=sum(report.gathered_rows.values()),
            gathered_bytes=report.gathered_bytes,
            bytes_in_files=report.bytes_in_files,
        )


def _tree_lines(operator: Operator, depth: int = 0) -> list[str]:
    index = f" using {operator.index.index.name}" if isinstance(operator, Scan) and operator.index else ""
    name = f"Scan{index} on {operator.table.name}" if isinstance(operator, Scan) else type(operator).__name__
    parts = [part.plan if isinstance(part, Subplan) else part for part in parts_of(operator)]
    return ["  " * depth + name, *(line for part in parts for line in _tree_lines(part, depth + 1))]


async def _drained(result: Result) -> int:
    """Read a result to its end; count its rows."""
    if result.batches is None:
        return len(result.rows or ())
    rows = 0
    async for batch in result.batches:
        rows += batch.num_rows
    return rows


def _result(lines: list[str]) -> Result:
    return Result("EXPLAIN", columns=(ResultColumn("QUERY PLAN", TEXT),), rows=[(line,) for line in lines], row_count=len(lines))
