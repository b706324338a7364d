"""Backfills a new index by a bulk load, before statements maintain it.

    ranges of the table ─▶ entries ─▶ sorted, if many by runs in a file ─▶ spans of keys ─▶ columnar blocks, a transaction for each span

Rows that change during the load leave wrong entries, and rows may be missing or appear twice.  `index_correction` finds and corrects these
when all statements maintain the index.  So the load may read each range at another time, and needs no old versions for long.

Invariants:
- A load can be repeated: entries that exist stay.
- In a transaction block, all reads and writes belong to the block, so the loaded index needs no correction.
- Memory does not grow with the table.  The file has no name, so nothing is left of it.
"""

from collections.abc import AsyncGenerator
from contextlib import ExitStack, aclosing, closing
from functools import partial

import pyarrow as pa

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.writes.target_table import WriteTarget, bind_index
from dsdb.sql.catalog.options.access_methods import has_entries
from dsdb.sql.ddl.tables.online.chunks import ChunkRunner, in_thread, read_rows, read_span, write_singly
from dsdb.sql.ddl.tables.online.violations import error_of_old_row
from dsdb.sql.errors import UniqueViolationError
from dsdb.sql.execute.operators import bulk_limits
from dsdb.sql.execute.writes.block_ingest import BlockIngest
from dsdb.sql.execute.writes.key_groups import SORTED_TIMES
from dsdb.sql.execute.writes.ordered_rows import Ordered, add_run, in_order, of_span
from dsdb.sql.execute.writes.sorted_runs import Runs
from dsdb.sql.ports.transactions import Transaction
from dsdb.sql.resources.memory_budget import BufferSize
from dsdb.sql.resources.temporary_files import temporary_file_error
from dsdb.sql.session.context.services import Services
from dsdb.sql.table.table_rows import TableRows
from dsdb.sql.table.writer import IndexEntries
from dsdb.storage.batch_sizes import copied
from dsdb.storage.keys import Span

LOADED_ROWS_MIN = 2_048
"""Fewer entries are written one by one, unless they have the bytes for a block."""
CHUNK_BYTES = 8 << 20
"""Arrow data of the entries that one transaction writes: less than a second of work."""


async def load_index(target: WriteTarget, index_id: int, binder: StatementBinder, services: Services, runner: ChunkRunner) -> None:
    """Write the entries of all rows.  In a block the index is complete then.

    Raises UniqueViolationError there, and PortError, DiskFullError.
    """
    index = target.table.index(index_id)
    assert index is not None, "an index of the table"
    if not has_entries(index) and not index.expressions:
        return
    entries = bind_index(index, target, binder)
    try:
        async with aclosing(_sorted_entries(entries, target, services, runner)) as spans:
            async for ordered in spans:
                for piece in ordered.parts(CHUNK_BYTES * 3 // 2):
                    await runner.run(
                        partial(_write_span, rows=entries.rows, ordered=piece, services=services, is_txn_block=runner.is_txn_block)
                    )
    except UniqueViolationError as error:
        raise error_of_old_row(error) from error
    except OSError as error:
        raise temporary_file_error("for sorting rows", error) from error


async def _sorted_entries(entries: IndexEntries, target: WriteTarget, services: Services, runner: ChunkRunner) -> AsyncGenerator[Ordered]:
    """Yield the entries of all rows in key order, some at a time, after all have been read."""
    rows, txn, is_online = entries.rows, runner.reader(), not runner.is_txn_block
    gathered, count, runs = list[pa.RecordBatch](), 0, None
    size, is_full = BufferSize(bulk_limits.SPAN_BYTES, SORTED_TIMES), False
    sort = partial(in_order, rows, gathered, drops_duplicates=is_online)
    with ExitStack() as files:
        async with aclosing(_entries_of(entries, read_rows(target.rows, entries.inputs, services, runner))) as batches:
            async for batch in batches:
                if count >= bulk_limits.GATHER_ROWS * bulk_limits.ENTRIES_GATHERED or is_full:
                    runs = runs or files.enter_context(closing(await in_thread(txn, rows, partial(Runs, services.duckdb.spill_directory))))
                    await in_thread(txn, rows, partial(add_run, runs, await in_thread(txn, rows, sort)))
                    gathered.clear()
                    size.clear()
                    count = 0
                gathered.append(copied(batch))
                count, is_full = count + batch.num_rows, size.add(batch.nbytes)
        if runs is None:
            if count:
                yield await in_thread(txn, rows, sort)
            return
        if count:
            await in_thread(txn, rows, partial(add_run, runs, await in_thread(txn, rows, sort)))
        gathered.clear()
        for span in runs.spans(CHUNK_BYTES):
            yield await in_thread(txn, rows, partial(of_span, rows, runs, span, drops_duplicates=is_online))


def read_entries(
    entries: IndexEntries, target: WriteTarget, span: Span, services: Services, txn: Transaction
) -> AsyncGenerator[pa.RecordBatch]:
    """Yield the entries that the rows of a span should have."""
    return _entries_of(entries, read_span(target.rows, entries.inputs, span, services, txn))


async def _entries_of(entries: IndexEntries, batches: AsyncGenerator[pa.RecordBatch]) -> AsyncGenerator[pa.RecordBatch]:
    async with aclosing(batches):
        async for rows in batches:
            async with aclosing(entries.batches(rows)) as made:
                async for batch in made:
                    yield batch


async def _write_span(txn: Transaction, *, rows: TableRows, ordered: Ordered, services: Services, is_txn_block: bool) -> None:
    writer, singly = txn.block_writer(rows.layout), partial(write_singly, txn, rows)
    if writer is None or (len(ordered.keys) < LOADED_ROWS_MIN and ordered.batch().nbytes < bulk_limits.BLOCK_BYTES_MIN):
        await singly(ordered)
        return
    async with BlockIngest(
        rows, writer, singly if is_txn_block else _leave_out, txn.flush, services.duckdb.spill_directory
    ).opened() as blocks:
        await blocks.write_ordered(ordered)
        await blocks.finish()


async def _leave_out(rows: Ordered) -> None:
    """Take entries that an earlier try has written or locked."""
