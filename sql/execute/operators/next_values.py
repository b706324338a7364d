"""Calls nextval() for a batch of rows, because a sequence needs a transaction for each request that its cache cannot serve."""

from collections.abc import Sequence
from operator import add
from typing import Any

import pyarrow as pa

from dsdb.sql.execute.operators.pipeline import Flow, Pipeline
from dsdb.sql.execute.operators.run import Consumer, Run
from dsdb.sql.execute.operators.steps import Step
from dsdb.sql.ir.evaluate import compile_row
from dsdb.sql.ir.scalars import ColumnRef, column_of
from dsdb.sql.plan.operators import Adaptive, DuckdbQuery, NextValues, Operator, Project
from dsdb.sql.session.commands.sequences import next_values
from dsdb.sql.table.table_rows import Row


def numbering(numbered: NextValues) -> Step:
    """Compile the step that adds the values of nextval() to rows."""
    sequences = compile_row(numbered.sequences, {})

    async def step(rows: Sequence[Row], run: Run) -> Sequence[Row]:
        calls: list[Any] = list(sequences((), run.values))
        return [*map(add, rows, zip(*await next_values(run.execution, calls, len(rows))))]

    return step


def write_next_values(numbered: NextValues, pipeline: Pipeline, flow: Flow) -> None:
    """Write calls of nextval().  Only rows that the consumer wants get values."""
    step = numbering(numbered)

    async def produce(rows: Sequence[Row], run: Run, consume: Consumer, wanted: int) -> int:
        while rows and wanted > 0:
            rows, wanted = rows[wanted:], await consume(await step(rows[:wanted], run))
        return wanted

    pipeline.expand(numbered, produce, numbered.columns, flow)


def without_nextval(plan: Operator) -> Operator:
    """Return DuckDB's query below a plan that only adds values of sequences to its rows; any other plan as it is."""
    if isinstance(plan, Project) and isinstance(plan.source, NextValues) and all(map(column_of, plan.values)):
        return plan.source.source if isinstance(plan.source.source, Adaptive | DuckdbQuery) else plan
    return plan


async def with_nextval(plan: Operator, found: pa.Table, run: Run) -> pa.Table:
    """Turn all rows of `without_nextval(plan)` into those of the plan.  They stay in Arrow's form."""
    if without_nextval(plan) is plan:
        return found
    assert isinstance(plan, Project), plan
    assert isinstance(plan.source, NextValues), plan
    calls: list[Any] = list(compile_row(plan.source.sequences, {})((), run.values))
    added = [pa.array(values, pa.int64()) for values in await next_values(run.execution, calls, found.num_rows)]
    columns = dict(zip(plan.source.columns, [*found.columns, *added]))
    return pa.table([columns[value.name] for value in plan.values if isinstance(value, ColumnRef)], names=list(plan.columns))
