"""Ingest: writes many Arrow rows into one table, as part of a transaction.

    rows ─┬────────────────────▶ BlockIngest ┬ sorted by key     ─▶ columnar blocks, several at a time
          │                                  ├ unsorted          ─▶ `Runs` in a file ─▶ sorted when all have come ─▶ columnar blocks
          │                                  └ few, or rejected  ─▶ RowIngest ─▶ the transaction's buffer ─▶ intents
          └▶ entries of each index ─▶ another BlockIngest

A block must hold all rows of a span of keys.  So the rows of a block are rejected if other keys exist between theirs.

Invariants:
- A duplicate key raises 23505 before `finish` returns, whether the other row is older or part of the same ingest.
- Memory does not grow with the number of rows.  It is limited by the gathered rows, the blocks in flight and the transaction's buffer.

Callers use `open_ingest` and the `Ingest` that it yields.

Not here: completing and checking the rows (`whole_rows`).
"""

from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial
from pathlib import Path
from typing import Protocol, TypeVar

import pyarrow as pa
import trio

from dsdb.sql.catalog.descriptors import IndexState
from dsdb.sql.catalog.row_layouts import layout_column
from dsdb.sql.errors import DiskFullError, SqlError
from dsdb.sql.execute.copy.ordered_rows import Ordered, add_run, duplicate, in_order, keys_of, of_span, values_of
from dsdb.sql.execute.copy.sorted_runs import Runs
from dsdb.sql.execute.dml.whole_rows import WholeRows
from dsdb.sql.execute.services import LOCKED_ROWS_MAX, Execution
from dsdb.sql.memory_budget import FREE_BYTES, Holding
from dsdb.sql.ports import BlockWriter, PortError
from dsdb.sql.slices import SLICE_ROWS_MAX
from dsdb.sql.table.table_rows import TableRows
from dsdb.sql.table.writer import IndexEntries, TableWriter
from dsdb.storage.encoding.row_arrow import array_to_datums

T = TypeVar("T")

SLICE_ROWS = 2_048
"""Rows that are encoded and buffered between two checkpoints: some milliseconds of work."""
GATHER_ROWS = 65_536
GATHER_BYTES = 16 << 20
"""Rows, or bytes of Arrow data, that are sorted together and written as some blocks."""
ENTRIES_GATHERED = 8
"""So many times as many index entries are sorted together.  They are small, and come in no order, so fewer need to wait in a file."""
BLOCK_ROWS_MAX = 16_384
BLOCK_BYTES_MAX = 8 << 20
"""Largest block, in rows and bytes of Arrow data.  Folding has the same limits."""
BLOCK_ROWS_MIN = 2_048
BLOCK_BYTES_MIN = 1 << 20
"""Fewer rows are not worth a block, unless they have so many bytes."""
SPAN_BYTES = 32 << 20
"""Unsorted rows that are sorted together at the end."""
RUNS_BYTES_MAX = 8 << 30
"""Most Arrow data of unsorted rows in the file.  Beyond that, the file is sorted and written, and later rows are written as they come."""
BLOCKS_IN_FLIGHT_MAX = 4
"""Blocks that are encoded or sent at a time.  They take some 30 MB."""
GATHERED_TIMES = 4
"""An ingest takes so many times the memory of the rows that it gathers: also for their sorted copy, and for the blocks in flight."""
REJECTED_BLOCKS_MAX = 4
"""After so many consecutive blocks with rejected rows …"""
ROWS_BEFORE_BLOCKS = 1 << 20
"""… so many rows are written one by one before blocks are tried again: their keys lie among existing ones."""


class Ingest(Protocol):
    """Writes rows into a table."""

    async def write(self, rows: pa.RecordBatch) -> None:
        """Write rows with all columns of the table, in its order and Arrow types.  The caller has checked NOT NULL and CHECK.

        Raises UniqueViolationError, NumericOutOfRangeError, ProgramLimitError, PortError.
        """

    async def finish(self) -> int:
        """Store the remaining rows, so that only the commit is missing.

        Return the number of all rows.  Raises the same errors as `write`.
        """


@asynccontextmanager
async def open_ingest(writer: TableWriter, execution: Execution) -> AsyncIterator[Ingest]:
    """Begin an ingest in the statement's transaction.  Leaving the block early cancels the blocks in flight."""
    async with AsyncExitStack() as opened:
        rows = await opened.enter_async_context(_open_index(writer.primary, execution))
        kept = [index for index in writer.secondary if index.is_kept]
        entries = [(index, await opened.enter_async_context(_open_index(index, execution))) for index in kept]
        yield rows if not entries and writer.references is None else IndexedIngest(rows, entries, writer, execution)


@asynccontextmanager
async def _open_index(index: IndexEntries, execution: Execution) -> AsyncIterator[Ingest]:
    # Nothing relies yet on the entries of an unfinished index, and outdated ones may be in the way of new ones.
    is_finished = index.index.state is IndexState.PUBLIC or index.is_unique
    one_by_one = RowIngest(index.rows, execution, is_unique=index.is_unique, is_replacing=not is_finished)
    block_writer = execution.txn.block_writer(index.rows.layout) if is_finished else None
    if block_writer is None:
        yield one_by_one
        return
    spill_directory = execution.services.engine.spill_directory
    times = 1 if index.is_primary else ENTRIES_GATHERED
    async with open_blocks(index.rows, block_writer, one_by_one, execution.flush, spill_directory, times) as ingest:
        yield ingest


@asynccontextmanager
async def open_blocks(
    rows: TableRows,
    block_writer: BlockWriter,
    others: Ingest,
    flush: Callable[[], Awaitable[None]],
    spill_directory: Path,
    times_gathered: int = 1,
) -> AsyncIterator["BlockIngest"]:
    """Begin to write blocks.

    others: takes the rows that do not fit into blocks; flush: stores earlier writes of the transaction; times_gathered: how many times
    GATHER_ROWS are sorted together.
    """
    failed: Exception | None = None
    async with trio.open_nursery() as nursery:
        ingest = BlockIngest(rows, block_writer, others, nursery, flush, spill_directory, times_gathered)
        try:
            yield ingest
        except (SqlError, PortError) as error:
            # Raise it outside the nursery, which would wrap it in an ExceptionGroup.
            failed = error
            nursery.cancel_scope.cancel()
        finally:
            ingest.close()
    if failed is not None:
        raise failed


async def write_many(found: pa.Table, whole: WholeRows, writer: TableWriter, execution: Execution) -> int:
    """Write the rows of a query into a table.  Return their number.  Raises the same errors as `Ingest.write`."""
    row = 1
    async with open_ingest(writer, execution) as ingest:
        for batch in found.to_batches(max_chunksize=GATHER_ROWS):
            await ingest.write(await whole.of(batch, row, execution))
            row += batch.num_rows
        return await ingest.finish()


async def write_new(found: pa.Table, whole: WholeRows, writer: TableWriter, execution: Execution) -> int:
    """Do the same as `write_many` for a table that this transaction has created or emptied.  Few rows stay in its buffer."""
    if found.num_rows > BLOCK_ROWS_MIN:
        return await write_many(found, whole, writer, execution)
    layouts = [layout_column(0, column.type) for column in writer.table.columns]
    seen: set[bytes] = set()
    row = 1
    for batch in found.to_batches():
        made = await whole.of(batch, row, execution)
        datums = [array_to_datums(layout, array) for layout, array in zip(layouts, made.columns)]
        await writer.insert(list(zip(*datums)), execution, seen)
        row += batch.num_rows
    return row - 1


def _must_read_keys(rows: TableRows, execution: Execution) -> bool:
    """Tell whether unique keys are read before they are written.  A table that the transaction itself has created needs no such reads.

    A duplicate key that a flush finds ends the transaction, because it is unknown which other rows were stored; but with a savepoint it
    must be able to continue.  Below SERIALIZABLE the read locks the keys: to a flush, one that others wrote since the statement
    began would be a conflict.
    """
    transaction = execution.session.transaction
    is_locking = execution.is_weak and execution.unique_keys_locked < LOCKED_ROWS_MAX
    if transaction is None or not (transaction.savepoints or is_locking):
        return False
    return transaction.catalog is None or transaction.catalog.table_by_id(rows.table.table_id) is not None


class IndexedIngest:
    """Writes rows, their entries in secondary indexes, and notes the keys that they refer to by foreign keys."""

    def __init__(self, rows: Ingest, entries: Sequence[tuple[IndexEntries, Ingest]], writer: TableWriter, execution: Execution) -> None:
        self._rows = rows
        self._entries = entries
        self._references = writer.references
        self._execution = execution
        self._columns = writer.table.columns
        referring = {column_id for key in writer.table.foreign_keys for column_id in key.columns}
        self._referring = [position for position, column in enumerate(self._columns) if column.column_id in referring]

    async def write(self, rows: pa.RecordBatch) -> None:
        """Write rows with their entries."""
        await self._rows.write(rows)
        for index, ingest in self._entries:
            await ingest.write(entries := await index.batch(rows))
            if index.is_deferrable:
                await self._note_deferrable(index.rows, entries)
            await trio.lowlevel.checkpoint()
        if self._references is not None and self._referring:
            chosen = rows.take(_first_of_each([rows.column(position) for position in self._referring]))
            datums = [array_to_datums(layout_column(0, column.type), array) for column, array in zip(self._columns, chosen.columns)]
            self._references.note_inserted(list(zip(*datums)), self._execution.changed_keys)

    async def _note_deferrable(self, index: TableRows, entries: pa.RecordBatch) -> None:
        changed = self._execution.changed_keys
        for begin in range(0, entries.num_rows, SLICE_ROWS_MAX):
            if changed.unique.get(index, ()) is None:
                return
            columns = zip(index.layout.columns, entries.slice(begin, SLICE_ROWS_MAX).columns)
            changed.note_unique(index, filter(None, map(index.span_of_equals, zip(*[array_to_datums(*each) for each in columns]))))
            await trio.lowlevel.checkpoint()

    async def finish(self) -> int:
        """Write all remaining rows and entries."""
        count = await self._rows.finish()
        for _, ingest in self._entries:
            await ingest.finish()
        return count


def _first_of_each(columns: Sequence[pa.Array]) -> pa.Array:
    """Return the number of a row with each combination of values."""
    names = [f"c{at}" for at in range(len(columns))]
    numbered = pa.table([*columns, pa.array(range(len(columns[0])))], names=[*names, "row"])
    return numbered.group_by(names).aggregate([("row", "min")]).column("row_min").combine_chunks()


class RowIngest:
    """Writes rows through the transaction's buffer, as INSERT does.

    is_replacing: the keys may exist, and then get these rows.
    """

    def __init__(self, rows: TableRows, execution: Execution, *, is_unique: bool, is_replacing: bool = False) -> None:
        self._rows = rows
        self._is_unique = is_unique
        self._is_replacing = is_replacing
        self._execution = execution
        self._count = 0
        # Keys since the last flush.  The ranges find duplicates of earlier ones.
        self._buffered: set[bytes] = set()
        self._is_begun = False

    async def write(self, rows: pa.RecordBatch) -> None:
        """Encode and buffer rows.  Flush when the buffer is full."""
        if not self._is_begun:
            # Flush earlier writes, so that the ranges find duplicates of them.  In the buffer, a new write would replace an old one.
            await self._execution.flush()
            self._is_begun = True
        for begin in range(0, rows.num_rows, SLICE_ROWS):
            await self._write_slice(rows.slice(begin, SLICE_ROWS))

    async def _write_slice(self, part: pa.RecordBatch) -> None:
        txn, buffered = self._execution.txn, self._buffered
        keys, values = keys_of(self._rows, part.columns), values_of(self._rows, part)
        if self._is_unique and _must_read_keys(self._rows, self._execution):
            existing = next((at for at, value in enumerate(await self._execution.get_unique(keys)) if value is not None), None)
            if existing is not None:
                raise duplicate(self._rows, part.columns, existing)
        for at, (key, value) in enumerate(zip(keys, values)):
            if self._is_replacing:
                txn.put(key, value)
            elif key in buffered:
                raise duplicate(self._rows, part.columns, at)
            else:
                buffered.add(key)
                txn.insert(key, value)
            if txn.is_full:
                await self._flush()
        self._count += part.num_rows
        await trio.lowlevel.checkpoint()

    async def finish(self) -> int:
        """Flush the remaining rows, so that a duplicate key is found now and not at the commit."""
        await self._flush()
        return self._count

    async def _flush(self) -> None:
        await self._execution.flush()
        self._buffered.clear()


class BlockIngest:
    """Writes rows as columnar blocks, several at a time.  Rows that do not fit into blocks go to another ingest."""

    def __init__(
        self,
        rows: TableRows,
        block_writer: BlockWriter,
        one_by_one: Ingest,
        nursery: trio.Nursery,
        flush: Callable[[], Awaitable[None]],
        spill_directory: Path,
        times_gathered: int,
    ) -> None:
        self._rows = rows
        self._gather_rows_max = GATHER_ROWS * times_gathered
        self._flush = flush
        self._spill_directory = spill_directory
        self._block_writer = block_writer
        self._one_by_one = one_by_one
        self._nursery = nursery
        self._block_slots = trio.Semaphore(BLOCKS_IN_FLIGHT_MAX)
        self._holding = Holding()
        self._gathered: list[pa.RecordBatch] = []
        self._gathered_rows = self._gathered_bytes = 0
        self._rejected: list[pa.RecordBatch] = []
        """Rows that no block could take, because keys exist between theirs."""
        self._failure: Exception | None = None
        """The first error of a block that was written in the background."""
        self._rows_in_blocks = 0
        self._full_rejections = 0
        self._rows_before_blocks = 0
        """Rows that are written one by one before blocks are tried again."""
        self._is_begun = False
        self._runs: Runs | None = None
        self._may_spill = True
        """Whether unsorted rows may go to the file."""

    async def write(self, rows: pa.RecordBatch) -> None:
        """Gather rows.  Write them when there are enough for some blocks."""
        begin = 0
        while begin < rows.num_rows:
            part = rows.slice(begin, self._gather_rows_max - self._gathered_rows)
            self._gathered.append(part)
            self._gathered_rows += part.num_rows
            self._gathered_bytes += part.nbytes
            begin += part.num_rows
            if self._gathered_rows >= self._gather_rows_max or self._gathered_bytes >= GATHER_BYTES or not self._has_memory():
                await self._write_gathered()

    def _has_memory(self) -> bool:
        """Return whether more rows may be gathered.  Raises OutOfMemoryError at the beginning if even the least memory is missing."""
        size = GATHERED_TIMES * self._gathered_bytes
        if size > FREE_BYTES:
            self._holding.cover_or_fail(GATHERED_TIMES * BLOCK_BYTES_MIN, "writing many rows needs")
        return self._holding.cover(size)

    async def finish(self) -> int:
        """Write all remaining rows."""
        self._may_spill = self._runs is not None
        await self._write_gathered()
        await self._write_runs()
        await self._wait_for_blocks()
        await self._write_rejected()
        return self._rows_in_blocks + await self._one_by_one.finish()

    async def _write_gathered(self) -> None:
        gathered, rows, size = self._gathered, self._gathered_rows, self._gathered_bytes
        self._gathered, self._gathered_rows, self._gathered_bytes = [], 0, 0
        if not rows:
            return
        if self._runs is None and (self._rows_before_blocks > 0 or (rows < BLOCK_ROWS_MIN and size < BLOCK_BYTES_MIN)):
            self._rows_before_blocks -= rows
            self._rejected += gathered
            await self._write_rejected()
            return
        if not self._is_begun:
            # Flush earlier writes, so that the ranges find duplicates of them.  In the buffer, a new write would replace an old one.
            await self._flush()
            self._is_begun = True
        ordered = await self._block_writer.run_in_thread(lambda: in_order(self._rows, gathered))
        if self._may_spill and (self._runs is not None or not ordered.was_ordered):
            if self._runs is None:
                self._runs = await self._run_file_work(partial(Runs, self._spill_directory))
            await self._run_file_work(partial(add_run, self._runs, ordered))
            if self._runs.size > RUNS_BYTES_MAX:
                self._may_spill = False
                await self._write_runs()
            return
        await self.write_ordered(ordered, size)

    async def _write_runs(self) -> None:
        """Merge the unsorted rows from the file, and write them."""
        if self._runs is None:
            return
        for span in self._runs.spans(SPAN_BYTES):
            ordered = await self._run_file_work(partial(of_span, self._rows, self._runs, span))
            if self._rows_before_blocks > 0:
                self._rows_before_blocks -= len(ordered.keys)
                self._rejected.append(ordered.batch())
                await self._write_rejected()
            else:
                await self.write_ordered(ordered, SPAN_BYTES)
        self.close()

    async def _run_file_work(self, work: Callable[[], T]) -> T:
        """Run work on the file of runs in a worker thread.  Raises DiskFullError."""
        try:
            return await self._block_writer.run_in_thread(work)
        except OSError as error:
            raise DiskFullError(f"rows in no order could not wait in a file until all have come: {error}") from error

    def close(self) -> None:
        """Close the file of runs, if there is one."""
        runs, self._runs = self._runs, None
        if runs is not None:
            runs.close()

    async def write_ordered(self, ordered: Ordered, size: int) -> None:
        """Write at least one row, in key order.  size: bytes of Arrow data."""
        rows = len(ordered.keys)
        await self._block_writer.begin(ordered.keys[0], ordered.keys[-1])
        blocks = min(max(-(-rows // BLOCK_ROWS_MAX), -(-size // BLOCK_BYTES_MAX)), rows)
        for number in range(blocks):
            part = ordered.part(number * rows // blocks, (number + 1) * rows // blocks)
            await self._block_slots.acquire()
            self._raise_failure()
            self._nursery.start_soon(self._write_block, part)
        await self._write_rejected()

    async def _write_block(self, part: Ordered) -> None:
        try:
            missed = await self._block_writer.write(part.keys, part.columns)
        except (SqlError, PortError) as error:
            self._failure = self._failure or error
            return
        finally:
            self._block_slots.release()
        self._full_rejections = self._full_rejections + 1 if missed else 0
        if self._full_rejections >= REJECTED_BLOCKS_MAX:
            self._full_rejections, self._rows_before_blocks = 0, ROWS_BEFORE_BLOCKS
        self._rows_in_blocks += len(part.keys)
        for begin, end in missed:
            self._rows_in_blocks -= end - begin
            self._rejected.append(part.part(begin, end).batch())

    def _raise_failure(self) -> None:
        if self._failure is not None:
            raise self._failure

    async def _wait_for_blocks(self) -> None:
        """Wait until no block is in flight.  Raises the error of a failed block."""
        for _ in range(BLOCKS_IN_FLIGHT_MAX):
            await self._block_slots.acquire()
        for _ in range(BLOCKS_IN_FLIGHT_MAX):
            self._block_slots.release()
        self._raise_failure()

    async def _write_rejected(self) -> None:
        """Write rejected rows one by one, after all blocks, so that duplicates of rows in these blocks are found."""
        if self._rejected:
            await self._wait_for_blocks()
            left, self._rejected = self._rejected, []
            for batch in left:
                await self._one_by_one.write(batch)
