"""The entries of an inverted index, computed from the rows of its table.

    row ─▶ the value of each column of the index ─▶ its entries, by the column's operator class ─▶ (entry, primary key) for each

Invariants:
- NULL has no entry, so no search finds it.
- An update of a finished index writes only the entries that come or go.
"""

from collections.abc import AsyncGenerator, Collection, Sequence
from contextlib import AbstractContextManager

import numpy as np
import pyarrow as pa

from dsdb.scheduler import turn
from dsdb.sql.catalog.descriptors import IndexDescriptor, IndexState, TableDescriptor
from dsdb.sql.resources.slices import SLICE_ROWS_MAX
from dsdb.sql.table.column_changes import datum_rows
from dsdb.sql.table.inverted.stored_entries import ENTRY_BYTES, classes_of, stored_entries
from dsdb.sql.table.table_rows import Row, out_of_range, picker, rows_of
from dsdb.sql.table.writer import IndexEntries, RowFunction
from dsdb.storage.errors import ValueRangeError
from dsdb.storage.python_source import Source

BATCH_ENTRIES = 262_144
"""Entries of one record batch: about 6 MB."""
PAUSE_ENTRIES = 4_096
"""Entries that are computed between two checkpoints: some milliseconds of work."""


class InvertedEntries(IndexEntries):
    """The entries of one inverted index.  It is never unique, so `row` and `of_included` are not called."""

    extra_width = 64

    def __init__(
        self,
        table: TableDescriptor,
        index: IndexDescriptor,
        expressions: Sequence[RowFunction] = (),
        predicate: RowFunction | None = None,
        operands: Collection[int] = (),
    ) -> None:
        super().__init__(table, index, (), predicate, operands)
        positions = {column.column_id: position for position, column in enumerate(table.columns)}
        computed = {found.column_id: value for found, value in zip(index.expressions, expressions)}
        sources = [positions[part.column_id] if part.column_id in positions else computed[part.column_id] for part in index.columns]
        self._columns = [(place, source, each.entries) for place, (source, each) in enumerate(zip(sources, classes_of(table, index)))]
        self._key_positions = rows_of(table).key_positions
        self._row_key = picker(self._key_positions)
        self._read = frozenset(operands).union([source for source in sources if isinstance(source, int)])
        """Positions of the columns that decide which entries a row has."""
        self.inputs = self._read.union(self._key_positions)
        self.positions = tuple(sorted(self.inputs))

    @property
    def plain_positions(self) -> None:
        """See `IndexEntries`."""
        return None

    def _stored(self, row: Row) -> set[bytes]:
        found: set[bytes] = set()
        if self._predicate is None or self._predicate(row, ()) is True:
            for place, source, entries_of in self._columns:
                if (value := row[source] if isinstance(source, int) else source(row, ())) is not None:
                    try:
                        found |= stored_entries(place, entries_of(value))
                    except ValueRangeError as error:
                        raise out_of_range(f'a value of index "{self.index.name}"', error) from error
        return found

    def _beginnings(self, row: Row) -> set[tuple[bytes, ...]]:
        """Return the entries of a row without its primary key."""
        return {(entry,) for entry in self._stored(row)}

    def entries(self, row: Row) -> Sequence[Row]:
        """See `IndexEntries`."""
        key = self._row_key(row)
        return [entry + key for entry in sorted(self._beginnings(row))]

    def _each_entry(self, source: Source, row: str) -> AbstractContextManager[None]:
        return source.block(f"for entry in {source.bind(self.entries, 'entries')}({row})")

    def _emit_replacement(self, source: Source, *, moves_keys: bool) -> None:
        source.line(f"removed, added = {source.bind(self._replaced, 'replaced')}(old, row)")
        with source.block("for entry in removed"):
            self._emit_removal(source, "()", moves_keys=moves_keys)
        with source.block("for entry in added"):
            self._emit_addition(source)

    def _replaced(self, old: Row, new: Row) -> tuple[list[Row], list[Row]]:
        """Return the entries that an update removes, and those that it adds."""
        olds, news = self._beginnings(old), self._beginnings(new) if self.is_kept else set()
        old_key, key = self._row_key(old), self._row_key(new)
        is_same_row = old_key == key and repr(old_key) == repr(key)
        kept = olds & news if is_same_row and self.index.state is IndexState.PUBLIC else set()
        return [entry + old_key for entry in sorted(olds - kept)], [entry + key for entry in sorted(news - kept)]

    async def batches(self, rows: pa.RecordBatch) -> AsyncGenerator[pa.RecordBatch]:
        """See `IndexEntries`.  The entries of a row come in no order."""
        entries, counts, first, size, unpaused = list[bytes](), list[int](), 0, 0, 0
        for begin in range(0, rows.num_rows, SLICE_ROWS_MAX):
            for row in datum_rows(self._table_rows.layout.columns, rows.slice(begin, SLICE_ROWS_MAX), self._read):
                stored = self._stored(row)
                entries.append(b"".join(stored))
                counts.append(len(stored))
                size, unpaused = size + len(stored), unpaused + len(stored) + 4
                if size >= BATCH_ENTRIES:
                    yield self._batch(entries, counts, rows.slice(first, len(counts)))
                    entries, counts, first, size = [], [], first + len(counts), 0
                if unpaused >= PAUSE_ENTRIES:
                    unpaused = 0
                    await turn()
        if size:
            yield self._batch(entries, counts, rows.slice(first))

    def _batch(self, entries: Sequence[bytes], counts: Sequence[int], rows: pa.RecordBatch) -> pa.RecordBatch:
        """Return entries with the keys of their rows.  entries: for each row, all of them joined."""
        owners = pa.array(np.repeat(np.arange(len(counts)), counts))
        stored = pa.FixedSizeBinaryArray.from_buffers(pa.binary(ENTRY_BYTES), len(owners), [None, pa.py_buffer(b"".join(entries))])
        columns = [stored, *[rows.column(position).take(owners) for position in self._key_positions]]
        return pa.RecordBatch.from_arrays(columns, names=[f"c{at}" for at in range(len(columns))])
