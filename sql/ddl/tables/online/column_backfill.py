"""Backfills a new column in the rows that were stored before it.

    a range ─▶ the spans of its blocks that lack values ─▶ chunks of these ─▶ rows without a value ─▶ with their values, as a block

Each chunk has a transaction of its own.  It is a whole block unless statements conflict with it, so that replicas rewrite each block once.

Invariants:
- A chunk commits only if no other transaction has written its span since it was read.  So it overwrites no newer write.
- A fill can be repeated: rows that have a value keep it.
- No index has the column yet (`catalog.transition`), so only the rows are written.
"""

from bisect import bisect_right
from collections.abc import Sequence
from contextlib import aclosing
from functools import partial

import pyarrow as pa

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.writes.target_table import WriteTarget, bind_generated, compile_default
from dsdb.sql.ddl.tables.online import chunks
from dsdb.sql.ddl.tables.online.chunks import (
    ChunkRunner,
    ChunkSize,
    in_thread,
    positions_in,
    ranges_of,
    read_span,
    sliced_rows,
    write_chunk,
)
from dsdb.sql.execute.operators import bulk_limits
from dsdb.sql.execute.writes.column_casts import assignment
from dsdb.sql.execute.writes.ordered_rows import in_order
from dsdb.sql.ports.transactions import Transaction
from dsdb.sql.resources.slices import pause
from dsdb.sql.session.context.services import Services
from dsdb.sql.table.table_rows import out_of_range
from dsdb.sql.types.sql_type import BIGINT
from dsdb.storage.columnar.blocks.provisional import RowAction
from dsdb.storage.datum import Datum
from dsdb.storage.encoding.row_arrow import datums_to_arrow
from dsdb.storage.errors import ValueRangeError
from dsdb.storage.keys import Span, key_after

STEP_ROWS_MAX = 4_096
STEP_BYTES = 1 << 20
"""Rows whose values are computed before their size is looked at, and about their size."""


class ColumnBackfill:
    """Fills one column."""

    def __init__(self, target: WriteTarget, column_id: int, binder: StatementBinder, services: Services, runner: ChunkRunner) -> None:
        self._rows = target.rows
        self._services = services
        self._runner = runner
        self._position, column = next((at, column) for at, column in enumerate(target.table.columns) if column.column_id == column_id)
        self._column = column
        self._value = compile_default(target, column, binder) if column.generated is None else bind_generated(column, target, binder)
        self._sources = positions_in(target.table, [] if column.generated is None else [column.generated])
        self._sequence = None if column.identity is None else binder.sequence(column.identity.sequence_id)
        carried = self._rows.detachable.difference(self._sources)
        self._read = partial(read_span, self._rows, range(len(target.table.columns)), ordered=True, carried=carried)
        self._size = ChunkSize(bulk_limits.BLOCK_ROWS_MAX, bulk_limits.BLOCK_ROWS_MAX)
        self._step_rows = chunks.CHUNK_ROWS_MIN
        self._gives_null = False
        """Whether the column's expression has been NULL for a row."""

    async def run(self) -> None:
        """Fill all rows.  Raises the errors of the column's expression, PortError."""
        await self._fill_ranges()
        # An UPDATE computes a generated column, but no default.  So it may have moved a row without a value to a key that was passed.
        while self._column.generated is None and not self._gives_null and await self._lacks_values():
            await self._fill_ranges()

    async def _lacks_values(self) -> bool:
        async with aclosing(read_span(self._rows, [self._position], self._rows.span, self._services, self._runner.reader())) as batches:
            return any([batch.column(self._position).null_count async for batch in batches])

    async def _fill_ranges(self) -> None:
        async with aclosing(ranges_of(self._rows, self._services, self._runner)) as ranges:
            async for span, txn in ranges:
                async with aclosing(self._read(span, self._services, txn)) as batches:
                    blocks = [self._bounds(batch) async for batch in batches if batch.column(self._position).null_count]
                for bounds in blocks:
                    while len(bounds) > 1:
                        count, bounds = await self._runner.run(partial(self._fill_chunk, bounds))
                        self._runner.note(count)
                        self._size.note_commit()

    def _bounds(self, batch: pa.RecordBatch) -> list[bytes]:
        """Return the keys at which the smallest chunks of some adjacent rows begin, and the end of the last chunk."""
        *starts, last = self._rows.keys(batch.take([*range(0, batch.num_rows, chunks.CHUNK_ROWS_MIN), batch.num_rows - 1]).columns)
        return [*starts, key_after(last)]

    async def _fill_chunk(self, bounds: list[bytes], txn: Transaction) -> tuple[int, list[bytes]]:
        """Fill the rows from the first bound to a later one.  Return their number, and the bounds from there on."""
        rest = bounds[min(max(1, self._size.begin_attempt() // chunks.CHUNK_ROWS_MIN), len(bounds) - 1) :]
        async with aclosing(self._read(Span(bounds[0], rest[0]), self._services, txn)) as batches:
            # Newer rows have a value, and so do those that an earlier try has filled.
            found = [batch.filter(batch.column(self._position).is_null()) async for batch in batches]
        filled, unfilled = await self._with_values(pa.concat_batches(found)) if found else ([], None)
        if any(map(len, filled)):
            ordered = await in_thread(txn, self._rows, partial(in_order, self._rows, filled, [RowAction.PUT] * len(filled)))
            await write_chunk(txn, self._rows, ordered, self._runner)
        return sum(map(len, filled)), rest if unfilled is None else [unfilled, *bounds[bisect_right(bounds, unfilled) :]]

    async def _with_values(self, empty: pa.RecordBatch) -> tuple[list[pa.RecordBatch], bytes | None]:
        """Return as many rows as a block takes, with their values, and the key of the next row.  Leave out those whose value is NULL."""
        filled, begin, size = list[pa.RecordBatch](), 0, 0
        while begin < empty.num_rows:
            if begin and (begin >= bulk_limits.BLOCK_ROWS_MAX or size >= bulk_limits.BLOCK_BYTES_MAX - STEP_BYTES):
                return filled, self._rows.keys(empty.slice(begin, 1).columns)[0]
            some = empty.slice(begin, min(self._step_rows, bulk_limits.BLOCK_ROWS_MAX - begin))
            values = await self._values(some)
            self._gives_null |= values.null_count > 0
            filled.append(some.set_column(self._position, some.field(self._position), values).filter(values.is_valid()))
            begin, size = begin + some.num_rows, size + filled[-1].nbytes
            self._step_rows = max(1, min(4 * self._step_rows, STEP_ROWS_MAX, STEP_BYTES * some.num_rows // (filled[-1].nbytes + 1)))
        return filled, None

    async def _values(self, rows: pa.RecordBatch) -> pa.Array:
        values: list[Datum] = []
        if self._sequence is not None:
            numbers: Sequence[int] = await self._runner.next_values(self._sequence, rows.num_rows) if rows.num_rows else []
            values += map(assignment(BIGINT, self._column), numbers)
        elif self._value is None:
            values += [None] * rows.num_rows
        else:
            for part in sliced_rows(self._rows, rows, self._sources):
                values += [self._value(row, self._runner.values) for row in part]
                await pause(part)
        try:
            return datums_to_arrow(self._rows.layout.columns[self._position], values)
        except ValueRangeError as error:
            raise out_of_range(f'a value of table "{self._rows.table.name}"', error) from error
