"""Streams the result of a query whose only leaf computes it: the leaf's batches, cut to LIMIT and OFFSET."""

from collections.abc import AsyncIterator
from contextlib import aclosing

import msgspec
import pyarrow as pa

from dsdb.sql.ir.scalars import ColumnRef
from dsdb.sql.plan.runs.late_materialisation import KeysFirst
from dsdb.sql.plan.runs.stages import leaf_schema
from dsdb.sql.plan.runs.strategy import StreamLeaf
from dsdb.sql.ports.stages import LeafStage, StageReport
from dsdb.sql.ports.transactions import StageRunner, Transaction
from dsdb.sql.rows.result_columns import arrow_schema
from dsdb.sql.table.table_rows import rows_of
from dsdb.storage.keys import point_span


async def stream_leaf(
    strategy: StreamLeaf, txn: Transaction, runner: StageRunner, report: StageReport | None
) -> AsyncIterator[pa.RecordBatch]:
    """Return batches with the columns and rows of the result."""
    plan, stage, limit, offset = strategy.plan, strategy.stage, strategy.limit, strategy.offset or 0
    schema = arrow_schema(plan.columns)
    if limit == 0 or not stage.scan.spans:
        return
    if strategy.keys_first is not None:
        stage = await _of_found_keys(stage, strategy.keys_first, txn, runner, report)
        if not stage.scan.spans:
            return
    async with aclosing(runner.run(stage, txn, report)) as stream:  # type: ignore[type-var]
        async for batch in stream:
            rows = batch.slice(offset)
            offset -= batch.num_rows - rows.num_rows
            if limit is not None:
                rows = rows.slice(0, limit)
                limit -= rows.num_rows
            if rows.num_rows and not plan.columns:
                yield rows.select([])
            elif rows.num_rows:
                arrays = rows.columns
                if stage.sql is None:
                    # The scan gives its columns in its own order, each once.
                    arrays = [rows.column(value.name) for _, value in plan.leaves[0].outputs or () if isinstance(value, ColumnRef)]
                yield pa.RecordBatch.from_arrays(as_result(arrays, schema), schema=schema)
            if limit == 0:
                return


async def _of_found_keys(
    stage: LeafStage, first: KeysFirst, txn: Transaction, runner: StageRunner, report: StageReport | None
) -> LeafStage:
    """Find the keys of the matching rows, and return the stage that reads these rows alone; the stage itself if there are too many."""
    rows, schema, found = rows_of(first.leaf.table), leaf_schema(first.leaf), list[bytes]()
    async with aclosing(runner.run(first.stage, txn, report)) as batches:  # type: ignore[type-var]
        async for batch in batches:
            found += rows.keys_of(batch.cast(schema).columns)
            if len(found) > first.keys_max:
                return stage
    if report is not None:
        report.is_late_materialised = True
    spans = tuple([point_span(key) for key in sorted(found)])
    return msgspec.structs.replace(stage, scan=msgspec.structs.replace(stage.scan, spans=spans, bounds=()))


def as_result(arrays: list[pa.Array | pa.ChunkedArray], schema: pa.Schema) -> list[pa.Array | pa.ChunkedArray]:
    """Cast the engine's arrays to the types of the result; they differ in width at most."""
    return [array if array.type == field.type else array.cast(field.type) for array, field in zip(arrays, schema)]
