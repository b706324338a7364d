"""Removes the values of dropped columns from the rows of a table, for VACUUM FULL.

    a page of rows ─▶ those whose layout has a dropped column ─▶ the same rows in the present layout

DROP COLUMN changes only the descriptor.  The values stay in each row until it is next written, and then go with its old version.

Invariants:
- A row keeps its key and its values.  So no trigger runs, and no index entry changes.
- A chunk commits only if no other transaction has written its span since it was read.  So it overwrites no newer write.
- The large values of the remaining columns are neither read nor copied.
"""

from functools import partial

from dsdb.scheduler import turn
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.row_layouts import is_same_definition
from dsdb.sql.ddl.tables.online.chunks import SLICE_ROWS, ChunkSize, OnlineChunks
from dsdb.sql.ports.transactions import SpanScan, Transaction
from dsdb.sql.session.context.services import Services
from dsdb.sql.table.detaching import detach_writes
from dsdb.sql.table.table_rows import rows_of
from dsdb.storage.columnar.blocks.block_rows import layout_id_of
from dsdb.storage.encoding.references import FLAG, has_references
from dsdb.storage.keys import Span, key_after

FIRST_CHUNK_ROWS = 4
"""Chunks begin small, because the size of the rows is not known yet."""
CHUNK_BYTES = 1 << 20


def layouts_with_dropped_columns(table: TableDescriptor) -> frozenset[int]:
    """Return the ids of the layouts in which rows may still have values of dropped columns."""
    present = {column.column_id for column in table.columns}
    return frozenset(layout.layout_id for layout in table.layouts if any(each.column_id not in present for each in layout.columns))


class DroppedValueRemoval:
    """Writes the rows of one table again, in transactions of its own."""

    def __init__(self, table: TableDescriptor, services: Services) -> None:
        self._table = table
        self._rows = rows_of(table)
        self._reading = self._rows.carrying(self._rows.detachable)
        self._old_layouts = layouts_with_dropped_columns(table)
        self._runner = OnlineChunks(services, self._is_unchanged, lambda _: None, services.now())
        self._size = ChunkSize(FIRST_CHUNK_ROWS, SLICE_ROWS)

    async def run(self) -> None:
        """Visit all rows.  Raises ChangeGoneError if the table's schema changes, and PortError."""
        rest = self._rows.span
        while not rest.is_empty:
            rest = Span(await self._runner.run(partial(self._rewrite_chunk, rest)), rest.end)
            self._size.note_commit()

    def _is_unchanged(self, catalog: Catalog) -> bool:
        table_id = self._table.table_id
        is_changing = bool(self._table.pending or catalog.barriers_of([table_id]))
        return not is_changing and is_same_definition(catalog.table_by_id(table_id), self._table)

    async def _rewrite_chunk(self, span: Span, txn: Transaction) -> bytes:
        """Write the first rows of a span again, if they need it.  Return the key at which the next chunk begins."""
        limit = self._size.begin_attempt()
        [page] = await txn.scan_many([SpanScan(span, limit, wanted=self._reading.wanted)])
        writes: dict[bytes, bytes | None] = {}
        for key, stored in page:
            if layout_id_of(stored) & ~FLAG in self._old_layouts:
                encode = self._rows.carrying_value if has_references(stored) else self._rows.value
                writes[key] = encode(self._reading.decode(stored))
                await turn()
        await detach_writes(self._rows, writes)
        for key, value in writes.items():
            assert value is not None, "no row is deleted"
            txn.put(key, value)
        if sum(len(stored) for _, stored in page) > CHUNK_BYTES:
            self._size.rows = max(limit // 2, FIRST_CHUNK_ROWS)
        return key_after(page[-1][0]) if len(page) == limit else span.end
