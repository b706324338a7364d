"""Writes many changes of one index as columnar blocks, as part of a transaction.

    rows, each with a `RowAction` ─▶ gathered, sorted ─┬─ they came in key order ──────────────────────────┬─▶ blocks, several at a time
                                                       └─ `Runs` in a file ─▶ sorted when all have come ───┘        │ left out, or few
                                                                                                                    ▼
                                                                                                              `SingleRows`

Invariants:
- A duplicate key raises 23505 before `finish` returns, whether the other row is older or part of the same ingest.
- If keys may be deleted, no key is inserted before all deletions have come.  A key that is both deleted and inserted is replaced.
- Memory does not grow with the number of rows.  It is limited by the gathered rows and the blocks in flight.
- An error waits for the blocks in flight.  A transaction could not go on after a savepoint if their outcome were unknown.

Not here: the entries that a row has in each index (`dsdb.sql.execute.writes.bulk_changes`).
"""

from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path
from typing import TypeAlias

import pyarrow as pa
import trio

from dsdb.sql.errors import SqlError
from dsdb.sql.execute.operators import bulk_limits
from dsdb.sql.execute.writes.ordered_rows import Ordered, add_run, in_order, of_span
from dsdb.sql.execute.writes.sorted_runs import Runs
from dsdb.sql.functions.call_record import OtherCallsError
from dsdb.sql.ports.speculation import SpeculationError
from dsdb.sql.ports.transactions import BlockWriter, PortError
from dsdb.sql.resources.memory_budget import FREE_BYTES, BufferSize
from dsdb.sql.resources.temporary_files import temporary_file_error
from dsdb.sql.session.context.execution import TxnBlockNeededError
from dsdb.sql.session.context.port_failures import BarredTableError
from dsdb.sql.table.detaching import detached_columns
from dsdb.sql.table.table_rows import TableRows
from dsdb.storage.batch_sizes import cut
from dsdb.storage.columnar.blocks.provisional import RowAction

BLOCKS_IN_FLIGHT_MAX = 4
"""Blocks that are encoded or sent at a time.  They take some 30 MB."""
GATHERED_TIMES = 4
"""An ingest takes this many times the memory of the rows that it gathers: also for their sorted copy, and for the blocks in flight."""

SingleRows: TypeAlias = Callable[[Ordered], Awaitable[None]]
"""Stores rows that are in no block."""

_OF_ROUTINES = (TxnBlockNeededError, BarredTableError, SpeculationError, OtherCallsError)
"""By these, a trigger or function of the write asks for another run of the statement."""


class BlockIngest:
    """Sorts the changes of one index, and writes them as blocks.  Without a `block_writer`, all rows go to `singles`.

    flush: stores earlier writes of the transaction; times_gathered: how many times GATHER_ROWS are sorted together; is_unique: two rows
    with one key are an error, otherwise one of them is written; deletes: keys may be deleted.
    """

    def __init__(
        self,
        rows: TableRows,
        block_writer: BlockWriter | None,
        singles: SingleRows,
        flush: Callable[[], Awaitable[None]],
        spill_directory: Path,
        *,
        times_gathered: int = 1,
        is_unique: bool = True,
        deletes: bool = False,
    ) -> None:
        self._rows = rows
        self._gather_rows_max = bulk_limits.GATHER_ROWS * times_gathered
        self._flush = flush
        self._spill_directory = spill_directory
        self._block_writer = block_writer
        self._singles = singles
        self._is_unique, self._deletes = is_unique, deletes
        self._block_slots = trio.Semaphore(BLOCKS_IN_FLIGHT_MAX)
        self._size = BufferSize(bulk_limits.GATHER_BYTES, GATHERED_TIMES)
        self._may_refuse = times_gathered == 1
        """Whether it fails without the least memory.  The ingest of a table's rows decides for those of its indexes."""
        self._gathered: list[pa.RecordBatch] = []
        self._actions: list[RowAction] = []
        """The action for all rows of each gathered batch."""
        self._gathered_rows = 0
        self._left_out: list[Ordered] = []
        """Rows that blocks could not take."""
        self._failure: Exception | None = None
        """The first error of a block that was written in the background."""
        self._is_begun = False
        self._runs: Runs | None = None
        self._may_spill = block_writer is not None or deletes
        """Whether rows may wait in the file."""

    @asynccontextmanager
    async def opened(self) -> AsyncIterator["BlockIngest"]:
        """Let it write blocks in the background.  Its other methods need this context."""
        failed: Exception | None = None
        async with trio.open_nursery() as self._nursery:
            try:
                yield self
            except (SqlError, PortError, *_OF_ROUTINES) as error:
                # Raise it outside the nursery, which would wrap it in an ExceptionGroup.
                failed = error
            finally:
                self._close_runs()
        if failed is not None:
            raise failed

    async def write(self, rows: pa.RecordBatch, action: RowAction = RowAction.INSERT) -> None:
        """Gather rows.  Write them when there are enough for some blocks.  Raises SqlErrors, PortError."""
        begin = 0
        while begin < rows.num_rows:
            part = next(cut(rows.slice(begin, self._gather_rows_max - self._gathered_rows), bulk_limits.GATHER_BYTES))
            self._gathered.append(part)
            self._actions.append(action)
            self._gathered_rows += part.num_rows
            begin += part.num_rows
            is_full = self._size.add(part.nbytes)
            if self._may_refuse and GATHERED_TIMES * self._size.size > FREE_BYTES:
                self._size.holding.cover_or_fail(GATHERED_TIMES * bulk_limits.BLOCK_BYTES_MIN, "writing many rows needs")
            if is_full or self._gathered_rows >= self._gather_rows_max:
                await self._write_gathered()

    async def finish(self) -> None:
        """Write all remaining rows.  Raises SqlErrors, PortError."""
        self._may_spill = self._runs is not None
        await self._write_gathered()
        await self._write_runs()
        await self.wait_for_blocks()
        self._size.holding.close()

    async def _write_gathered(self) -> None:
        gathered, actions, rows, size = self._gathered, self._actions, self._gathered_rows, self._size.clear()
        self._gathered, self._actions, self._gathered_rows = [], [], 0
        if not rows:
            return
        sort = partial(in_order, self._rows, gathered, actions, drops_duplicates=not self._is_unique)
        ordered = sort() if _are_few(rows, size) else await self._in_thread(sort)
        gathered.clear()
        must_wait = self._runs is not None or not ordered.was_ordered or (self._deletes and RowAction.INSERT in actions)
        if not (self._may_spill and must_wait):
            await self._write_sorted(ordered, size)
            return
        if self._runs is None:
            self._runs = await self._run_file_work(partial(Runs, self._spill_directory))
        await self._run_file_work(partial(add_run, self._runs, ordered))

    async def _write_runs(self) -> None:
        """Merge the unsorted rows from the file, and write them."""
        if self._runs is None:
            return
        # A span is copied half as often as gathered rows are.
        for span in self._runs.spans(2 * self._size.reserve(min(bulk_limits.SPAN_BYTES, self._runs.size) // 2)):
            ordered = await self._run_file_work(partial(of_span, self._rows, self._runs, span, drops_duplicates=not self._is_unique))
            if ordered.keys:
                await self._write_sorted(ordered, sum(column.nbytes for column in ordered.columns))
        self._close_runs()

    async def _in_thread[T](self, work: Callable[[], T]) -> T:
        return work() if self._block_writer is None else await self._block_writer.run_in_thread(work)

    async def _run_file_work[T](self, work: Callable[[], T]) -> T:
        """Run work on the file of runs in a worker thread.  Raises DiskFullError."""
        try:
            return await self._in_thread(work)
        except OSError as error:
            raise temporary_file_error("for sorting rows", error) from error

    def _close_runs(self) -> None:
        runs, self._runs = self._runs, None
        if runs is not None:
            runs.close()

    async def _write_sorted(self, ordered: Ordered, size: int) -> None:
        if not self._is_begun:
            # Flush earlier writes, so that the ranges find duplicates of them.  In the buffer, a new write would replace an old one.
            await self._flush()
            self._is_begun = True
        if self._block_writer is None or _are_few(len(ordered.keys), size):
            await self.wait_for_blocks()
            await self._singles(ordered)
            return
        if self._deletes and (ordered.actions == RowAction.INSERT).any():
            # A block in flight may delete a key that these rows take.
            await self.wait_for_blocks()
        await self.write_ordered(ordered)

    async def write_ordered(self, ordered: Ordered) -> None:
        """Write at least one row as blocks, in key order.  Raises SqlErrors, PortError."""
        writer = self._block_writer
        assert writer is not None, "the caller has checked that"
        await writer.begin(ordered.keys[0], ordered.keys[-1])
        for part in ordered.parts(bulk_limits.BLOCK_BYTES_MAX, bulk_limits.BLOCK_ROWS_MAX):
            columns: Sequence[pa.Array] = () if part.are_all(RowAction.DELETE) else part.columns
            if columns and self._rows.detachable:
                columns = await writer.run_in_thread(partial(detached_columns, self._rows, part.keys, columns))
            await self._block_slots.acquire()
            self._raise_failure()
            # The block must have begun before the next call of `begin`.
            await self._nursery.start(self._write_block, writer, part, columns)
        if self._left_out:
            await self.wait_for_blocks()

    async def _write_block(
        self, writer: BlockWriter, part: Ordered, columns: Sequence[pa.Array], *, task_status: trio.TaskStatus[None]
    ) -> None:
        task_status.started()
        try:
            if len(places := await writer.change(part.keys, columns, part.actions)):
                self._left_out.append(part.take(places))
        except (SqlError, PortError) as error:
            self._failure = self._failure or error
        finally:
            self._block_slots.release()

    def _raise_failure(self) -> None:
        if self._failure is not None:
            raise self._failure

    async def wait_for_blocks(self) -> None:
        """Wait for all blocks, so that duplicates of their rows are found, and write the rows that they have left out."""
        if self._block_slots.value < BLOCKS_IN_FLIGHT_MAX:
            for _ in range(BLOCKS_IN_FLIGHT_MAX):
                await self._block_slots.acquire()
            for _ in range(BLOCKS_IN_FLIGHT_MAX):
                self._block_slots.release()
        self._raise_failure()
        left_out, self._left_out = self._left_out, []
        for ordered in left_out:
            await self._singles(ordered)


def _are_few(rows: int, size: int) -> bool:
    return rows < bulk_limits.BLOCK_ROWS_MIN and size < bulk_limits.BLOCK_BYTES_MIN
