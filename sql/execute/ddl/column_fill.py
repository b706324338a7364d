"""Fills a new column in the rows that were stored before it.

    the next rows ─▶ those without a value ─▶ with their values ─▶ one block        each part in a transaction of its own

Invariants:
- A part commits only if no other transaction has written its span since it was read.  So it overwrites no newer write.
- A fill can be repeated: rows that have a value keep it.
- No index has the column yet (`catalog.transition`), so only the rows are written.
"""

from collections.abc import Sequence
from functools import partial

import pyarrow as pa

from dsdb.sql.bind.statements.binder import StatementBinder
from dsdb.sql.bind.writes.target_table import Target, bind_generated, compile_default
from dsdb.sql.execute.copy.ordered_rows import in_order
from dsdb.sql.execute.ddl.part_writes import PartSize, in_thread, write_part
from dsdb.sql.execute.ddl.stored_rows import positions_in, sliced_rows
from dsdb.sql.execute.ddl.work_parts import WorkParts
from dsdb.sql.execute.dml import bulk_limits
from dsdb.sql.execute.dml.whole_rows import assignment
from dsdb.sql.ports import Transaction
from dsdb.sql.slices import pause
from dsdb.sql.table.table_rows import out_of_range
from dsdb.sql.types.sql_type import BIGINT
from dsdb.storage.columnar.blocks.provisional import RowAction
from dsdb.storage.datum import Datum
from dsdb.storage.encoding.row_arrow import datums_to_arrow
from dsdb.storage.errors import ValueRangeError
from dsdb.storage.keys import Span, key_after

PART_BYTES = 4 << 20
"""Size of a part."""
PAGE_ROWS_MAX = 4_096
"""Rows that are read and decoded at once: some milliseconds of work."""


class ColumnFill:
    """Fills one column."""

    def __init__(self, target: Target, column_id: int, binder: StatementBinder, parts: WorkParts) -> None:
        self._rows = target.rows
        self._parts = parts
        self._position, column = next((at, column) for at, column in enumerate(target.table.columns) if column.column_id == column_id)
        self._column = column
        self._value = compile_default(target, column, binder) if column.generated is None else bind_generated(column, target, binder)
        self._sources = positions_in(target.table, [] if column.generated is None else [column.generated])
        self._sequence = None if column.identity is None else binder.sequence(column.identity.sequence_id)
        self._size = PartSize(bulk_limits.BLOCK_ROWS_MAX)
        self._page_rows = self._size.rows
        """Rows of the next read, estimated from the size of the last ones."""
        self._rest = target.rows.span

    async def run(self) -> None:
        """Fill all rows.  Raises the errors of the column's expression, PortError."""
        while not self._rest.is_empty:
            count, self._rest = await self._parts.run(self._fill_part)
            self._parts.note(count)
            self._size.note_commit()

    async def _fill_part(self, txn: Transaction) -> tuple[int, Span]:
        """Fill the next rows.  Return their number, and the span after them."""
        batch, rest = await self._read(txn, self._size.begin_attempt(txn, self._rows))
        # Newer rows have a value, and so do those that an earlier try has filled.
        empty = batch.filter(batch.column(self._position).is_null())
        values = await self._values(empty)
        filled = empty.set_column(self._position, empty.field(self._position), values).filter(values.is_valid())
        if filled.num_rows:
            ordered = await in_thread(txn, self._rows, partial(in_order, self._rows, [filled], [RowAction.PUT]))
            await write_part(txn, self._rows, ordered, self._parts)
        return batch.num_rows, rest

    async def _read(self, txn: Transaction, limit: int) -> tuple[pa.RecordBatch, Span]:
        """Return the next rows, and the span after them."""
        batches, size, rest = list[pa.RecordBatch](), 0, self._rest
        while not rest.is_empty and limit > 0 and size < PART_BYTES:
            asked = min(self._page_rows, limit)
            page = await txn.scan(rest, limit=asked)
            values = [value for _, value in page]
            batches.append(self._rows.decode_batch(values))
            page_bytes = sum(map(len, values))
            limit, size = limit - len(page), size + page_bytes
            rest = Span(key_after(page[-1][0]) if len(page) == asked else rest.end, rest.end)
            self._page_rows = max(1, min(4 * self._page_rows, PAGE_ROWS_MAX, PART_BYTES // 2 * len(page) // max(page_bytes, 1)))
        return pa.concat_batches(batches), rest

    async def _values(self, rows: pa.RecordBatch) -> pa.Array:
        values: list[Datum] = []
        if self._sequence is not None:
            numbers: Sequence[int] = await self._parts.next_values(self._sequence, rows.num_rows) if rows.num_rows else []
            values += map(assignment(BIGINT, self._column), numbers)
        elif self._value is None:
            values += [None] * rows.num_rows
        else:
            for part in sliced_rows(self._rows, rows, self._sources):
                values += [self._value(row, self._parts.values) for row in part]
                await pause(part)
        try:
            return datums_to_arrow(self._rows.layout.columns[self._position], values)
        except ValueRangeError as error:
            raise out_of_range(f'a value of table "{self._rows.table.name}"', error) from error
