"""Reads tables that a spool may have put into files, without blocking the event loop.

Any look at such rows, even at their size, may wait for the disk.  On a busy disk that takes seconds, and the node would lose its leases.
"""

from collections.abc import AsyncGenerator, Callable, Iterable, Iterator

import pyarrow as pa
import trio

from dsdb.sql.resources.mapped_files import has_mappings, is_mapped
from dsdb.storage.batch_sizes import copied


def is_spilled(table: pa.Table) -> bool:
    """Tell whether a table has rows in a large file, without reading them."""
    if not has_mappings():
        return False
    buffers = [buffer for column in table.columns if column.num_chunks for buffer in column.chunk(0).buffers()]
    return any(is_mapped(buffer.address) for buffer in buffers if buffer is not None)


async def run_in_thread_if_spilled[T](tables: Iterable[pa.Table], work: Callable[[], T]) -> T:
    """Call a function that reads some tables: in a worker thread if one of them is in a file, else at once."""
    return await trio.to_thread.run_sync(work) if any(map(is_spilled, tables)) else work()


async def read_batches(table: pa.Table, batches: Iterator[pa.RecordBatch]) -> AsyncGenerator[pa.RecordBatch]:
    """Yield the batches that an iterator takes from a table.  If the table is in a file, a worker thread first reads each of them."""
    if not is_spilled(table):
        for batch in batches:
            yield batch
        return
    while (batch := await trio.to_thread.run_sync(_read_next, batches)) is not None:
        yield batch


def _read_next(batches: Iterator[pa.RecordBatch]) -> pa.RecordBatch | None:
    if (batch := next(batches, None)) is not None:
        copied(batch)  # brings its pages into the system's cache
    return batch
