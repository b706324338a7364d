"""Ingest: writes many new Arrow rows into one table, as part of a transaction.

It is the case of `bulk_changes` in which all rows are inserted.

Not here: completing and checking the rows (`whole_rows`).
"""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Protocol

import pyarrow as pa

from dsdb.sql.catalog.row_layouts import layout_column
from dsdb.sql.execute.context.services import Execution
from dsdb.sql.execute.operators import bulk_limits
from dsdb.sql.execute.writes.bulk_changes import TableChanges, open_changes
from dsdb.sql.execute.writes.whole_rows import WholeRows
from dsdb.sql.table.writer import TableWriter
from dsdb.storage.encoding.row_arrow import array_to_datums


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
    """Begin an ingest in the statement's transaction."""
    async with open_changes(writer, execution, deletes=False, reads_first=False) as changes:
        yield _Inserts(changes)


class _Inserts:
    """Implements `Ingest`."""

    def __init__(self, changes: TableChanges) -> None:
        self._changes = changes

    async def write(self, rows: pa.RecordBatch) -> None:
        await self._changes.write(None, rows)

    async def finish(self) -> int:
        return await self._changes.finish()


async def write_many(found: pa.Table, whole: WholeRows, writer: TableWriter, execution: Execution) -> int:
    """Write the rows of a query into a table.  Return their number.  Raises the same errors as `Ingest.write`."""
    row = 1
    async with open_ingest(writer, execution) as ingest:
        for batch in found.to_batches(max_chunksize=bulk_limits.GATHER_ROWS):
            await ingest.write(await whole.of(batch, row, execution))
            row += batch.num_rows
        return await ingest.finish()


async def write_new(found: pa.Table, whole: WholeRows, writer: TableWriter, execution: Execution) -> int:
    """Do the same as `write_many` for a table that this transaction has created or emptied.  Few rows stay in its buffer."""
    if found.num_rows > bulk_limits.BLOCK_ROWS_MIN:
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
