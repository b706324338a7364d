"""Runs DuckDB's part of a statement, and converts its result."""

from collections.abc import AsyncGenerator, Mapping, Sequence
from contextlib import ExitStack, aclosing
from functools import partial
from typing import TypeAlias

import msgspec
import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.scheduler import turn
from dsdb.sql.duckdb.runtime.spool import SpoolPart
from dsdb.sql.execute.operators.run import ALL, Collected, Meter, Producer, Run
from dsdb.sql.plan.duckdb_plans.select import LeafPlan, SelectPlan
from dsdb.sql.plan.operators import DuckdbQuery
from dsdb.sql.resources.memory_budget import UNCOUNTED_ROWS, HeldRows, size_of_rows
from dsdb.sql.resources.slices import SLICE_ROWS_MAX
from dsdb.sql.resources.worker_thread import is_statement_heavy, mark_if_long, run_in_thread_if_heavy
from dsdb.sql.rows.client_tables import GivenTable
from dsdb.sql.rows.result_columns import ResultColumn, arrow_schema, batches_of_rows, rows_of_batch
from dsdb.sql.session.context.counts import ScanCounter
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Result, as_batches
from dsdb.sql.table.table_rows import Row
from dsdb.storage import batch_sizes
from dsdb.timeline import Purpose, spending

with deferrable_imports():
    from dsdb.sql.execute.duckdb_queries.query_inputs import ChangeInputs
    from dsdb.sql.execute.duckdb_queries.select import QueryRun
    from dsdb.sql.plan.explain.report import QueryReport
    from dsdb.sql.plan.runs.long_lists import scan_long_lists
    from dsdb.sql.plan.strategy import Distribute, Strategy

PART_BYTES_MAX = 16 << 20
"""Rows of a result that take more memory go to the spool, however few they are."""
WRITTEN_SHARE = 2
"""The source of a write takes this part of a query's memory, and leaves the rest for sorting its rows."""
PART_ROWS_MAX = 4_096
"""Rows of one part of a query's result, for callers that process the result in parts."""

Keys: TypeAlias = Mapping[str, tuple[bytes, ...]]
"""The keys that the searches of a query have found, by input name (`LeafPlan.keys`)."""


async def stages_of(query: DuckdbQuery, execution: Execution, keys: Keys) -> SelectPlan:
    """Return the stages of a query for this run.  Raises SqlErrors about a parameter's value."""

    def by_keys(leaf: LeafPlan) -> LeafPlan:
        return msgspec.structs.replace(leaf, keys=keys[leaf.input_name]) if leaf.input_name in keys and leaf.index is None else leaf

    mark_if_long(execution.text)
    with spending(Purpose.PLANNING):
        statistics_of = execution.services.statistics.peek  # `of` changes what the loop reads
        stages = await run_in_thread_if_heavy(lambda: scan_long_lists(query.stages(), execution.parameters, statistics_of))
    return stages.with_leaves(by_keys, keeps_texts=True) if keys else stages


async def run_strategy(
    stages: SelectPlan,
    execution: Execution,
    strategy: Strategy | None = None,
    report: QueryReport | None = None,
    given: Sequence[GivenTable] = (),
) -> Result:
    """Run stages.  strategy: one that was chosen for them already; report: is told what was done; given: replace the client's tables."""
    return await query_run(execution, report, given).result(stages, strategy)


def query_run(execution: Execution, report: QueryReport | None = None, given: Sequence[GivenTable] = ()) -> QueryRun:
    """Prepare the run of a query for a statement."""
    services = execution.services
    return QueryRun(
        execution.parameters,
        execution.txn,
        services.runner,
        services.duckdb,
        virtual_rows=services.pg_catalog(execution).rows,
        given=given or execution.session.inputs.tables,
        changes=ChangeInputs(execution),
        statistics_of=services.statistics.of,
        report=report or QueryReport(),
        is_explained=report is not None,
        count=partial(_count_leaf, execution),
        distribute=Distribute(execution.session.settings["distribute"]),
    )


def _count_leaf(execution: Execution, leaf: LeafPlan, rows: int) -> None:
    if leaf.group is not None:
        # A stage does not tell in which of several partitions it has read its rows.
        for each in (leaves := leaf.group.leaves(execution.parameters)):
            ScanCounter(each, [each.primary] if leaf.access.is_narrowed else ()).note(execution, 1, rows if len(leaves) == 1 else 0)
        return
    table = execution.catalog.table_by_id(leaf.table.table_id) or leaf.table
    is_indexed = leaf.index is not None or leaf.access.is_narrowed or leaf.keys is not None
    ScanCounter(table, [leaf.table.primary] if is_indexed else (), is_covering=leaf.index is not None).note(execution, 1, rows)


async def table_of(result: Result, execution: Execution, *, share: int = 1) -> pa.Table:
    """Read a result to its end.  Rows that exceed one part of so many of the memory are in a file that is mapped into memory."""
    with execution.services.duckdb.spool(share=share).part(arrow_schema(result.columns)) as part:
        async with aclosing(as_batches(result)) as batches:  # type: ignore[type-var]
            async for batch in batches:
                await part.add(batch)
        return await part.finish()


async def gathered(produce: Producer, run: Run, columns: Sequence[ResultColumn]) -> list[Row] | pa.Table:
    """Run operators to their end.  Many rows become a table, which may wait in a file."""
    found = _Gathered(ALL, "the rows of the result need", execution=run.execution, columns=columns, meter=run.meter)
    try:
        await produce(run, found.take, ALL)
        return found.rows if found.part is None else await (await found.spill()).finish()
    finally:
        if found.stack is not None:
            found.stack.close()


class _Gathered(Collected, eq=False, kw_only=True):
    """part: the rows before `rows`; stack: has it open; size: of `rows`, if they are large or there is a part."""

    execution: Execution
    columns: Sequence[ResultColumn]
    part: SpoolPart | None = None
    stack: ExitStack | None = None
    size: int = 0
    meter: Meter

    async def take(self, rows: Sequence[Row]) -> int:
        if self.part is not None:
            # The spool may have all memory, so these few rows must need none.
            self.rows += rows
            self.size += size_of_rows(rows)
            if len(self.rows) > PART_ROWS_MAX or self.size > batch_sizes.BATCH_BYTES:
                await self.spill()
            return ALL
        if len(self.rows) + len(rows) <= UNCOUNTED_ROWS and not (self.meter.is_heavy or is_statement_heavy()):
            self.rows += rows
            return ALL
        await Collected.take(self, rows)
        self.size += size_of_rows(rows) if self.meter.is_heavy else 0
        if (
            len(self.rows) > PART_ROWS_MAX
            or max(self.size, self.rows.counted_bytes if isinstance(self.rows, HeldRows) else 0) > PART_BYTES_MAX
        ):
            await self.spill()
        return ALL

    async def spill(self) -> SpoolPart:
        self.stack = self.stack or ExitStack()
        self.part = self.part or self.stack.enter_context(self.execution.services.duckdb.spool().part(arrow_schema(self.columns)))
        batches = [batch async for batch in batches_of_rows(self.rows, self.columns)]
        self.rows, self.size = [], 0  # first, so that the spool may have their memory
        for batch in batches:
            await self.part.add(batch)
        return self.part


async def row_parts(found: pa.Table, columns: Sequence[ResultColumn]) -> AsyncGenerator[list[Row]]:
    """Yield the rows of a table in parts, and free each batch after use."""
    batches = found.to_batches()[::-1]
    del found
    while batches:
        for batch in batch_sizes.cut(batches.pop(), rows_max=PART_ROWS_MAX):
            part: list[Row] = []
            for at in range(0, batch.num_rows, SLICE_ROWS_MAX):
                part += rows_of_batch(batch.slice(at, SLICE_ROWS_MAX), columns)
                await turn()
            yield part
