"""The entries in the index of an EXCLUDE constraint: those of an inverted index, which queries use, and those of its `rule`."""

from collections.abc import AsyncGenerator, Collection, Sequence

import numpy as np
import pyarrow as pa

from dsdb.scheduler import turn
from dsdb.sql.catalog.descriptors import IndexDescriptor, TableDescriptor
from dsdb.sql.resources.slices import SLICE_ROWS_MAX
from dsdb.sql.table.column_changes import datum_rows
from dsdb.sql.table.exclusion.rule import ExclusionRule
from dsdb.sql.table.inverted_entries import BATCH_ENTRIES, InvertedEntries
from dsdb.sql.table.table_rows import Row
from dsdb.sql.table.writer import RowFunction
from dsdb.storage.encoding.row_arrow import datums_to_arrow

PAUSE_ROWS = 64
"""Rows whose entries are computed between two checkpoints: some milliseconds of work."""


class ExclusionEntries(InvertedEntries):
    """The entries of one such index, whatever access method it names."""

    def __init__(
        self,
        table: TableDescriptor,
        index: IndexDescriptor,
        expressions: Sequence[RowFunction] = (),
        predicate: RowFunction | None = None,
        operands: Collection[int] = (),
    ) -> None:
        super().__init__(table, index, expressions, predicate, operands)
        self.rule = ExclusionRule(table, index, self._values)

    def _values(self, row: Row) -> Row | None:
        if self._predicate is not None and self._predicate(row, ()) is not True:
            return None
        return tuple([row[source] if isinstance(source, int) else source(row, ()) for _, source, _ in self._columns])

    def _beginnings(self, row: Row) -> set[tuple[bytes, ...]]:
        found: set[tuple[bytes, ...]] = {(entry, b"") for entry in self._stored(row)}
        return found if (claim := self.rule.claim(row)) is None else found.union(self.rule.entries(claim))

    async def batches(self, rows: pa.RecordBatch) -> AsyncGenerator[pa.RecordBatch]:
        """See `IndexEntries`.  The entries of a row come in no order."""
        made, counts, first = list[tuple[bytes, ...]](), list[int](), 0
        for begin in range(0, rows.num_rows, SLICE_ROWS_MAX):
            for row in datum_rows(self._table_rows.layout.columns, rows.slice(begin, SLICE_ROWS_MAX), self._read):
                made += (own := self._beginnings(row))
                counts.append(len(own))
                if not len(counts) % PAUSE_ROWS:
                    await turn()
            if made and (len(made) >= BATCH_ENTRIES // 8 or first + len(counts) == rows.num_rows):
                owners = pa.array(np.repeat(np.arange(first, first + len(counts)), counts))
                columns = [datums_to_arrow(layout, list(values)) for layout, values in zip(self.rows.layout.columns, zip(*made))]
                columns += [rows.column(position).take(owners) for position in self._key_positions]
                yield pa.RecordBatch.from_arrays(columns, names=[f"c{at}" for at in range(len(columns))])
                made, counts, first = [], [], first + len(counts)
