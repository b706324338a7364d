"""Writes many changed rows of a table as Arrow columns: what `Writing.store` does for few.

    (olds, news) ─▶ for each index: the entries that go, come, or get new values ─▶ `BlockIngest` ─▶ blocks
                                                                                                    └ left out ─▶ single intents

Invariants:
- Unique keys count at the end: one row may take the key that another gives up, in any order.
- An entry of a finished index is not written if the columns that it is made of keep their values.  An unfinished index may lack it.

Not here: the other steps of a write (`steps`).
"""

from collections.abc import AsyncIterator, Collection, Container, Iterator, Sequence
from contextlib import AsyncExitStack, aclosing, asynccontextmanager
from functools import partial
from itertools import compress

import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.scheduler import turn
from dsdb.sql.catalog.descriptors import IndexState
from dsdb.sql.execute.operators import bulk_limits
from dsdb.sql.execute.writes.ordered_rows import Ordered, duplicate, values_of
from dsdb.sql.resources.worker_thread import evaluate_in_thread
from dsdb.sql.session.context.execution import LOCKED_ROWS_MAX, Execution
from dsdb.sql.table.column_changes import differing, only_columns
from dsdb.sql.table.skipped_rows import check_not_missed
from dsdb.sql.table.table_rows import TableRows
from dsdb.sql.table.writer import IndexEntries, TableWriter
from dsdb.storage.batch_sizes import copied, cut_all
from dsdb.storage.columnar.blocks.provisional import RowAction

with deferrable_imports():
    import pyarrow.compute as pc

    from dsdb.sql.duckdb.runtime.spilled_rows import BatchReader
    from dsdb.sql.execute.writes.block_ingest import BlockIngest

LOOP_COLUMNS_MAX = 64
"""Columns that the event loop encodes itself: some milliseconds for any number of rows."""
SLICE_ROWS = 2_048
"""Single rows that are encoded and buffered between two checkpoints: some milliseconds of work."""


def is_large(rows: pa.Table) -> bool:
    """Tell whether rows are written as columns for their size, however few they are."""
    return bool(rows.nbytes > bulk_limits.GATHER_BYTES)


def batches_of(rows: pa.Table) -> AsyncIterator[pa.RecordBatch]:
    """Return the rows of a table in batches of the size that is worth computing and sorting together."""
    return BatchReader(rows, _gathered(rows))


def _gathered(rows: pa.Table) -> Iterator[pa.RecordBatch]:
    gathered: list[pa.RecordBatch] = []
    count = size = 0
    for batch in cut_all(rows.to_batches(), bulk_limits.GATHER_BYTES, bulk_limits.GATHER_ROWS):
        # Joining holds the event loop, and gains nothing if even a full batch has too few rows for DuckDB.
        is_wide = size >= bulk_limits.BLOCK_BYTES_MIN and size * bulk_limits.ROWS_ONE_BY_ONE_MAX > count * bulk_limits.GATHER_BYTES
        if count and (is_wide or count + batch.num_rows > bulk_limits.GATHER_ROWS or size + batch.nbytes > bulk_limits.GATHER_BYTES):
            yield gathered[0] if len(gathered) == 1 else pa.concat_batches(gathered)
            gathered, count, size = [], 0, 0
        gathered.append(batch)
        count, size = count + batch.num_rows, size + batch.nbytes
    if count:
        yield gathered[0] if len(gathered) == 1 else pa.concat_batches(gathered)


@asynccontextmanager
async def open_changes(
    writer: TableWriter, execution: Execution, positions: Collection[int] = (), deletes: bool = False, reads_first: bool = False
) -> AsyncIterator["TableChanges"]:
    """Change rows in the statement's transaction.  At the end all are stored, so that only the commit is missing.

    positions: of the columns that updates may change; deletes: rows may be deleted; reads_first: a new key that no block takes is
    read, so that a concurrent insert of it is a conflict, and no duplicate.
    """
    async with AsyncExitStack() as opened:
        indexes = []
        for index in (writer.primary, *writer.secondary):
            ingest = BlockIngest(
                index.rows,
                execution.txn.block_writer(index.rows.layout),
                partial(_write_singles, index, execution, reads_first),
                execution.flush,
                execution.services.duckdb.spill_directory,
                times_gathered=1 if index.is_primary else bulk_limits.ENTRIES_GATHERED,
                is_unique=index.is_unique,
                deletes=deletes or bool(index.moved_by(positions)),
            )
            indexes.append(_IndexChanges(index, await opened.enter_async_context(ingest.opened()), positions))
        yield TableChanges(writer.table.table_id, indexes, execution, had_flushed=execution.txn.has_flushed)
        for each in indexes:
            await each.ingest.finish()


class TableChanges:
    """The changes of one write to a table."""

    def __init__(self, table_id: int, indexes: Sequence["_IndexChanges"], execution: Execution, *, had_flushed: bool) -> None:
        self._table_id, self._indexes, self._execution, self._had_flushed = table_id, indexes, execution, had_flushed
        self.count = 0

    async def write(self, olds: pa.RecordBatch | None, news: pa.RecordBatch | None) -> None:
        """Replace rows, row for row.  Without `olds` they are inserted, without `news` deleted.  No old row may come twice.

        Both have all columns of the table, in its order and Arrow types.  The caller has checked NOT NULL and CHECK.
        Raises UniqueViolationError, NumericOutOfRangeError, ProgramLimitError, PortError.
        """
        rows = olds if news is None else news
        assert rows is not None, "old or new rows"
        if not rows.num_rows:
            return
        self.count += rows.num_rows
        if self.count > bulk_limits.ROWS_ONE_BY_ONE_MAX:
            self._allow_replacing()
        for index in self._indexes:
            await index.write(olds, news)
            await turn()

    def _allow_replacing(self) -> None:
        """Let the blocks replace rows of the transaction's earlier blocks, as after DELETE and INSERT of the same keys.

        No savepoint may lie between the two, but under READ COMMITTED each statement has one.  Without it, a conflict in the rest of
        the statement repeats the transaction.  Single rows would take some fifty times as long.
        """
        execution, session = self._execution, self._execution.session
        transaction, is_outermost = session.transaction, execution.caller is None and not session.next_runs
        if transaction is not None and is_outermost and self._table_id in transaction.written and self._had_flushed:
            transaction.release_statement_mark()

    async def wait_for_blocks(self) -> None:
        """Wait until no block is in flight, so that the transaction may read.  Raises the same errors as `write`."""
        for index in self._indexes:
            await index.ingest.wait_for_blocks()


class _IndexChanges:
    """Turns changes of rows into those of one index."""

    def __init__(self, index: IndexEntries, ingest: BlockIngest, positions: Collection[int]) -> None:
        self._index, self.ingest = index, ingest
        self._moving = index.moved_by(positions)

    async def write(self, olds: pa.RecordBatch | None, news: pa.RecordBatch | None) -> None:
        index = self._index
        if olds is not None and news is not None:
            if not self._moving:
                if index.is_primary:
                    await self.ingest.write(news, RowAction.PUT)
                return
            if index.index.state is IndexState.PUBLIC:
                moves = differing(olds, news, self._moving)
                if index.is_primary:
                    await self.ingest.write(news.filter(pc.invert(moves)), RowAction.PUT)
                if moves.false_count:
                    olds, news = olds.filter(moves), news.filter(moves)
        if olds is not None:
            await self._write_entries(only_columns(olds, index.rows.key_positions) if index.is_primary else olds, RowAction.DELETE)
        if news is not None and index.is_kept:
            await self._write_entries(news, RowAction.INSERT)

    async def _write_entries(self, rows: pa.RecordBatch, action: RowAction) -> None:
        if self._index.is_primary:
            await self.ingest.write(rows, action)
            return
        async with aclosing(self._index.batches(rows)) as batches:
            async for entries in batches:
                await self.ingest.write(copied(entries), action)


async def _write_singles(index: IndexEntries, execution: Execution, reads_first: bool, rows: Ordered) -> None:
    """Write changes through the transaction's buffer.  Flush it, so that a duplicate key is found now and not at the commit."""
    for part in rows.parts(bulk_limits.BLOCK_BYTES_MAX, SLICE_ROWS):
        is_checked = not index.is_unique
        if not is_checked and (reads_first or _must_read_keys(index.rows, execution)):
            await _check_absent(index.rows, part, execution)
            is_checked = True
        values = [b""] * len(part.keys) if part.are_all(RowAction.DELETE) else await _encoded(index.rows, part)
        is_deleted, is_inserted = (part.actions == RowAction.DELETE).tolist(), (part.actions == RowAction.INSERT).tolist()
        writes = zip(part.keys, [None if deletes else value for deletes, value in zip(is_deleted, values)])
        await write_keys(writes, () if is_checked else set(compress(part.keys, is_inserted)), execution)
        await turn()
    await execution.flush()


async def _encoded(rows: TableRows, part: Ordered) -> list[bytes]:
    """Return the stored values of rows.  Each column has a fixed cost, so a thread encodes those of a wide table."""
    return await evaluate_in_thread(values_of, rows, part) if len(part.columns) > LOOP_COLUMNS_MAX else values_of(rows, part)


async def write_keys(writes: Iterator[tuple[bytes, bytes | None]], new: Container[bytes], execution: Execution) -> None:
    """Do what `Transaction.write` does for any number of keys, and flush whenever that is due."""
    txn = execution.txn
    while txn.write(writes, new):
        if txn.is_full:
            await execution.flush()
        await turn()
    if txn.is_full:
        await execution.flush()


async def _check_absent(index: TableRows, rows: Ordered, execution: Execution) -> None:
    """Raise UniqueViolationError if an inserted key exists."""
    places = [at for at, action in enumerate(rows.actions.tolist()) if action == RowAction.INSERT]
    keys = list(rows.keys)
    for at, value in zip(places, await execution.get_unique([keys[at] for at in places]) if places else ()):
        if value is not None:
            await check_not_missed([keys[at]], execution.txn)
            raise duplicate(index, rows.columns, at)


def _must_read_keys(rows: TableRows, execution: Execution) -> bool:
    """Tell whether unique keys are read before they are written.

    A duplicate key that a flush finds ends the transaction, because it is unknown which other rows were stored.  But it must be able to
    continue after a savepoint, also that of a routine's handler or of a run of `executemany`.  Below SERIALIZABLE the read locks the keys,
    unless the transaction has created the table: to a flush, a key that others wrote since the statement began would be a conflict.
    """
    transaction = execution.session.transaction
    if transaction is None:
        return False
    if transaction.savepoints or execution.caller is not None or execution.session.next_runs:
        return True
    if not execution.is_weak or execution.unique_keys_locked >= LOCKED_ROWS_MAX:
        return False
    return transaction.catalog is None or transaction.catalog.table_by_id(rows.table.table_id) is not None
