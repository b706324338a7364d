"""Reads tables that a spool may have put into files, without blocking the event loop.

Any look at such rows, even at their size, may wait for the disk.  On a busy disk that takes seconds, and the node would lose its leases.
"""

from collections import deque
from collections.abc import AsyncIterator, Callable, Iterable, Iterator
from itertools import islice

import pyarrow as pa
import trio

from dsdb.sql.resources.mapped_files import has_mappings, is_mapped
from dsdb.storage.batch_sizes import copied

READ_AHEAD_BYTES, READ_AHEAD_BATCHES = 4 << 20, 32
"""A thread reads batches until they reach one of these.  Handing over to a thread costs as much as reading a small batch."""


def is_spilled(table: pa.Table) -> bool:
    """Tell whether a table has rows in a large file, without reading them."""
    if not has_mappings():
        return False
    buffers = [buffer for column in table.columns if column.num_chunks for buffer in column.chunk(0).buffers()]
    return any(is_mapped(buffer.address) for buffer in buffers if buffer is not None)


async def run_in_thread_if_spilled[T](tables: Iterable[pa.Table], work: Callable[[], T]) -> T:
    """Call a function that reads some tables: in a worker thread if one of them is in a file, else at once."""
    return await trio.to_thread.run_sync(work) if any(map(is_spilled, tables)) else work()


class BatchReader(AsyncIterator[pa.RecordBatch]):
    """Yields the batches that an iterator takes from a table.  If the table is in a file, a worker thread first reads them.

    Unlike a generator, it need not be closed.
    """

    def __init__(self, table: pa.Table, batches: Iterator[pa.RecordBatch]) -> None:
        self._table: pa.Table | None = table
        """Its memory belongs to the session's budget as long as this reference exists."""
        self._batches = batches
        self._is_spilled = is_spilled(table)
        self._ready: deque[pa.RecordBatch] = deque()

    async def __anext__(self) -> pa.RecordBatch:
        if not self._ready:
            self._ready.extend(await trio.to_thread.run_sync(self._read_ahead) if self._is_spilled else islice(self._batches, 1))
        if not self._ready:
            await self.aclose()
            raise StopAsyncIteration
        return self._ready.popleft()

    async def aclose(self) -> None:
        """Free the table now."""
        self._table, self._batches, self._is_spilled = None, iter(()), False
        self._ready.clear()

    def _read_ahead(self) -> list[pa.RecordBatch]:
        batches, size_bytes = list[pa.RecordBatch](), 0
        while size_bytes < READ_AHEAD_BYTES and len(batches) < READ_AHEAD_BATCHES and (batch := next(self._batches, None)) is not None:
            size_bytes += copied(batch).nbytes  # the copy brings its pages into the system's cache
            batches.append(batch)
        return batches
