"""Calls nextval() for a batch of rows, because a sequence needs a transaction for each request that its cache cannot serve."""

from collections.abc import Awaitable, Sequence
from typing import Any

import pyarrow as pa

from dsdb.sql.execute.operators.pipeline import Compiler
from dsdb.sql.execute.operators.run import Consumer, Producer, Run
from dsdb.sql.ir.evaluate import compile_scalar
from dsdb.sql.ir.scalars import ColumnRef, column_of
from dsdb.sql.plan.operators import Adaptive, EngineQuery, NextValues, Operator, Project
from dsdb.sql.session.commands.sequences import next_values
from dsdb.sql.table.table_rows import Row


def compile_next_values(numbered: NextValues, compile_: Compiler) -> Producer:
    """Compile calls of nextval().  Only rows that the consumer wants get values."""
    source, sequences = compile_(numbered.source), [compile_scalar(node, {}) for node in numbered.sequences]

    def produce(run: Run, consume: Consumer, wanted: int) -> Awaitable[int]:
        async def take(rows: Sequence[Row]) -> int:
            nonlocal wanted
            calls: list[Any] = [sequence((), run.values) for sequence in sequences]
            while rows and wanted > 0:
                part, rows = rows[:wanted], rows[wanted:]
                values = zip(*await next_values(run.execution, calls, len(part)))
                wanted = await consume([row + more for row, more in zip(part, values)])
            return wanted

        return source(run, take, wanted)

    return produce


def without_nextval(plan: Operator) -> Operator:
    """Return the engine's query below a plan that only adds values of sequences to its rows; any other plan as it is."""
    if isinstance(plan, Project) and isinstance(plan.source, NextValues) and all(map(column_of, plan.values)):
        return plan.source.source if isinstance(plan.source.source, Adaptive | EngineQuery) else plan
    return plan


async def with_nextval(plan: Operator, found: pa.Table, run: Run) -> pa.Table:
    """Turn all rows of `without_nextval(plan)` into those of the plan.  They stay in Arrow's form."""
    if without_nextval(plan) is plan:
        return found
    assert isinstance(plan, Project), plan
    assert isinstance(plan.source, NextValues), plan
    calls: list[Any] = [compile_scalar(node, {})((), run.values) for node in plan.source.sequences]
    added = [pa.array(values, pa.int64()) for values in await next_values(run.execution, calls, found.num_rows)]
    columns = dict(zip(plan.source.columns, [*found.columns, *added]))
    return pa.table([columns[value.name] for value in plan.values if isinstance(value, ColumnRef)], names=list(plan.columns))
