"""Loads an index of a large table: many entries at once, while no statement writes any.

    ranges of the table ─▶ entries ─▶ sorted runs in a file ─▶ spans of keys ─▶ columnar blocks, each span in a transaction of its own

Rows that change during the load leave wrong entries, and rows may be missing or appear twice.  `index_correction` finds and corrects these
when all statements maintain the index.  So the load may read each range at another time, and needs no old versions for long.

Invariants:
- A load can be repeated: entries that exist stay.
- In a transaction block, all reads and writes belong to the block, so the loaded index needs no correction.
- Memory does not grow with the table.  The file has no name, so nothing is left of it.

Not here: small tables, whose rows `table_work` reads one part after another.
"""

from collections.abc import AsyncGenerator
from contextlib import aclosing
from functools import partial

import pyarrow as pa

from dsdb.sql.bind.statements.binder import StatementBinder
from dsdb.sql.bind.writes.target_table import Target, bind_index
from dsdb.sql.errors import UniqueViolationError
from dsdb.sql.execute.copy.block_ingest import open_blocks
from dsdb.sql.execute.copy.ordered_rows import Ordered, add_run, in_order, of_span
from dsdb.sql.execute.copy.sorted_runs import Runs
from dsdb.sql.execute.copy.sorted_runs import Span as KeysBetween
from dsdb.sql.execute.ddl.alter.rewrite import error_of_old_row
from dsdb.sql.execute.ddl.work_parts import WorkParts
from dsdb.sql.execute.dml import bulk_limits
from dsdb.sql.execute.services import Services
from dsdb.sql.ports import LeafStage, Transaction
from dsdb.sql.table.writer import IndexEntries
from dsdb.storage.keys import Span

LOADED_ROWS_MIN = 2_048
"""Tables with fewer rows are not loaded."""
PART_BYTES = 8 << 20
"""Arrow data of the entries that one transaction writes: less than a second of work."""


async def load_index(target: Target, index_id: int, binder: StatementBinder, services: Services, parts: WorkParts) -> bool:
    """Write the entries of all rows, if the table is large.  Return whether it is.

    In a block the index is complete then.  Raises UniqueViolationError there, and PortError, DiskFullError.
    """
    index = target.table.index(index_id)
    assert index is not None, "an index of the table"
    entries = bind_index(index, target, binder)
    block = await parts.run(_itself) if parts.is_block else None
    txn = block or services.begin()
    writer = txn.block_writer(entries.rows.layout)
    if writer is None or len(await txn.scan(target.rows.span, limit=LOADED_ROWS_MIN)) < LOADED_ROWS_MIN:
        return False
    runs = await writer.run_in_thread(lambda: Runs(services.engine.spill_directory))
    try:
        async with aclosing(_gathered(entries, target, services, parts, block)) as read:
            async for gathered in read:
                ordered = await writer.run_in_thread(partial(in_order, entries.rows, gathered, drops_duplicates=block is None))
                await writer.run_in_thread(partial(add_run, runs, ordered))
        for span in runs.spans(PART_BYTES) if runs.size else ():
            await parts.run(partial(_write_span, entries=entries, runs=runs, span=span, services=services, drops_duplicates=block is None))
    except UniqueViolationError as error:
        raise error_of_old_row(error) from error
    finally:
        runs.close()
    return True


async def _itself(txn: Transaction) -> Transaction:
    return txn


async def _gathered(
    entries: IndexEntries, target: Target, services: Services, parts: WorkParts, block: Transaction | None
) -> AsyncGenerator[list[pa.RecordBatch], None]:
    """Yield the entries of all rows, some batches at a time.  block: the open transaction, if there is one."""
    gathered: list[pa.RecordBatch] = []
    for info in await services.cluster.ranges(target.rows.span):
        span = Span(max(info.start_key, target.rows.span.start), min(info.end_key, target.rows.span.end))
        async with aclosing(read_entries(entries, target, span, services, block or services.begin())) as batches:
            async for batch, rows in batches:
                parts.note(rows)
                if batch.num_rows:
                    gathered.append(batch)
                if sum(found.num_rows for found in gathered) >= bulk_limits.GATHER_ROWS * bulk_limits.ENTRIES_GATHERED:
                    yield gathered
                    gathered = []
    if gathered:
        yield gathered


async def read_entries(
    entries: IndexEntries, target: Target, span: Span, services: Services, txn: Transaction
) -> AsyncGenerator[tuple[pa.RecordBatch, int], None]:
    """Yield the entries that the rows of a span should have, and the number of these rows."""
    plain = entries.plain_positions
    positions = range(len(target.table.columns)) if plain is None else plain
    scan = target.rows.scan(positions, [f"c{at}" for at in range(len(positions))], spans=(span,))
    async with aclosing(services.runner.run(LeafStage(scan=scan), txn)) as batches:  # type: ignore[type-var]  # an async generator, always
        async for batch in batches:
            yield batch if plain is not None else await entries.batch(batch), batch.num_rows


async def _write_span(
    txn: Transaction, *, entries: IndexEntries, runs: Runs, span: KeysBetween, services: Services, drops_duplicates: bool
) -> None:
    writer = txn.block_writer(entries.rows.layout)
    assert writer is not None, "it was there before"
    ordered = await writer.run_in_thread(partial(of_span, entries.rows, runs, span, drops_duplicates=drops_duplicates))
    if ordered.keys:
        async with open_blocks(entries.rows, writer, _leave_out, txn.flush, services.engine.spill_directory) as blocks:
            await blocks.write_ordered(ordered, PART_BYTES)
            await blocks.finish()


async def _leave_out(rows: Ordered) -> None:
    """Take entries among existing ones, which an earlier try has written."""
