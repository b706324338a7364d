"""Reads the rows of a virtual table: all, or those with some keys.

Tools join these tables by their oids, and so run an inner plan for each of thousands of rows.  The rows are in memory, so starting the
plan would cost more than the lookup.  A `DirectLookup` does the same work without operators.
"""

from collections.abc import Awaitable, Callable, Sequence
from typing import TypeAlias

from dsdb.sql.execute.operators.pipeline import OPERATORS_MAX, Compiler
from dsdb.sql.execute.operators.row_loops import Keep, RowStep, compile_loop, is_quick, project_step, simplified
from dsdb.sql.execute.operators.run import BATCH_ROWS_MAX, Consumer, Producer, Run, give
from dsdb.sql.plan.operators import Filter, Operator, Project, VirtualScan
from dsdb.sql.plan.tree.duckdb_costs import DUCKDB_VIRTUAL_ROW_COST
from dsdb.sql.session.context.pg_catalog_port import PgCatalog, VirtualTableRows
from dsdb.sql.table.table_rows import Row
from dsdb.storage.datum import Datum

SCAN_WORK = 20
LOOKUP_WORK = 3
"""What a scan and a direct lookup take of their statement's time until a pause, besides their rows.  The budget leaves it out."""

DirectLookup: TypeAlias = Callable[[Row, Run], Awaitable[Sequence[Row] | None]]
"""Returns the rows of an inner plan for some arguments; None if they are many, so that the caller must run the plan."""


def compile_virtual_scan(scan: VirtualScan, compile_: Compiler) -> Producer:
    """Compile a scan of a virtual table."""
    read = _compile_read(scan)

    async def produce(run: Run, consume: Consumer, wanted: int) -> int:
        rows = await read(run, run.values)
        run.meter.pace.work += SCAN_WORK
        if run.meter.spend(len(rows) // 4):
            await run.pause()
        return await give(rows, run, consume, wanted)

    return produce


def compile_direct_lookup(plan: Operator, after: int, compile_: Compiler) -> DirectLookup | None:
    """Compile an inner plan that only filters and projects a lookup in a virtual table; None for any other.

    after: the number of parameters before the arguments.
    """
    above: list[Filter | Project] = []
    while isinstance(plan, Filter | Project) and len(above) < OPERATORS_MAX:
        above, plan = [plan, *above], plan.source
    if not isinstance(plan, VirtualScan) or not plan.is_correlated or not compile_.joins_operators:
        return None
    steps: list[RowStep] = []
    for operator in above:
        step = Keep(operator.conditions) if isinstance(operator, Filter) else project_step(operator)
        if not is_quick(step.scalars, operator.source.columns):
            return None
        steps.append(simplified(step, operator.source.columns))
    read, loop = _compile_read(plan), compile_loop(plan.columns, steps) if steps else None

    async def look_up(arguments: Row, run: Run) -> Sequence[Row] | None:
        values, meter = (*run.values[:after], *arguments, *run.values[after:]), run.meter
        rows = await read(run, values)
        if len(rows) > BATCH_ROWS_MAX or meter.is_heavy:
            return None
        meter.pace.work += LOOKUP_WORK + len(rows)
        if meter.spend(len(rows) // 4):
            await run.pause()
        return loop(rows, values) if loop and rows else rows

    return look_up


def _compile_read(scan: VirtualScan) -> Callable[[Run, Sequence[Datum]], Awaitable[Sequence[Row]]]:
    """Compile the function that returns the rows of a scan for some parameters."""
    pairs_of = None if scan.lookup is None else scan.lookup.compiled()

    async def read(run: Run, values: Sequence[Datum]) -> Sequence[Row]:
        table, pairs = run.shared.get(scan) or _open(scan, run), None if pairs_of is None else pairs_of(values)
        seen = table.rows_seen
        rows = await (table.all(scan.wanted) if pairs is None else table.find(pairs, scan.wanted, is_repeated=scan.is_correlated))
        # The budget rests on assumed sizes, so it grows with the real ones.  Only a plan that reads rows again and again uses it up.
        run.meter.left += (table.rows_seen - seen) * DUCKDB_VIRTUAL_ROW_COST
        return rows

    return read


def _open(scan: VirtualScan, run: Run) -> VirtualTableRows:
    tables: PgCatalog = run.shared.get(PgCatalog) or run.shared.setdefault(PgCatalog, run.execution.services.pg_catalog(run.execution))
    table = run.shared[scan] = tables.table(scan.table)
    return table
