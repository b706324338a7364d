"""Filters that drop most rows of a table whose join key is not among the keys of another table.

    keys 3, 260, …  ─ low bits ─▶  flags  0 0 0 1 1 0 …  ◀─ low bits ─  the column of the other table

A flag costs about a fifth of a look-up in the engine's hash table.

Invariants:
- A row with one of the keys always passes.  Others may pass too, so the query must still join.
"""

from collections.abc import Sequence

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

FLAGS_PER_KEY = 64
FLAGS_MIN, FLAGS_MAX = 1 << 18, 1 << 24
"""Flags of a filter."""
KEYS_MAX = FLAGS_MAX // 4
"""With more keys, too many other values would pass."""
SAMPLED_RUNS, SAMPLED_RUN_ROWS = 32, 128
"""A share is estimated from so many runs of so many rows, at equal distances."""
STEP_ROWS = 1 << 18
"""Rows that are filtered at a time.  Their places fit into the processor's cache."""
COPIED_SHARE_MAX = 0.02
"""Up to this share of the rows, copying them costs less than testing all rows with the next filter."""
BATCH_ROWS = 16_384
"""Rows of a batch of a filtered table.  Small batches slow the engine down, and its threads cannot share one."""


def is_filterable(type_: pa.DataType) -> bool:
    """Return whether keys of a type can be filtered."""
    return bool(pa.types.is_integer(type_) or pa.types.is_date32(type_))


class KeyFilter:
    """The keys of one column."""

    def __init__(self, keys: pa.ChunkedArray) -> None:
        size = min(max(1 << (len(keys) * FLAGS_PER_KEY).bit_length(), FLAGS_MIN), FLAGS_MAX)
        self._low_bits = pa.scalar(size - 1, pa.int64())
        flags = np.zeros(size, np.bool_)
        flags[self._places(keys).drop_null().to_numpy()] = True
        self._flags = pa.Array.from_buffers(pa.bool_(), size, [None, pa.py_buffer(np.packbits(flags, bitorder="little"))])

    def passing(self, column: pa.ChunkedArray) -> pa.ChunkedArray:
        """Say of each value whether it passes, or NULL."""
        return pc.take(self._flags, self._places(column), boundscheck=False)

    def share(self, column: pa.ChunkedArray) -> float:
        """Estimate the share of a column's values that pass."""
        distance = max(len(column) // SAMPLED_RUNS, SAMPLED_RUN_ROWS)
        runs = [column.slice(begin, SAMPLED_RUN_ROWS) for begin in range(0, len(column), distance)]
        sample = pa.chunked_array([chunk for run in runs for chunk in run.chunks], column.type)
        return float(pc.sum(self.passing(sample), min_count=0).as_py() / max(len(sample), 1))

    def _places(self, column: pa.ChunkedArray) -> pa.ChunkedArray:
        return pc.bit_wise_and(column.cast(pa.int32()) if pa.types.is_date32(column.type) else column, self._low_bits)


def filtered(table: pa.Table, filters: Sequence[tuple[str, KeyFilter]]) -> pa.Table:
    """Return the rows that pass all filters, in their order.  filters: each with the name of its column; the strictest should be first."""
    parts = [_passing_rows(table.slice(begin, STEP_ROWS), filters) for begin in range(0, max(table.num_rows, 1), STEP_ROWS)]
    return pa.Table.from_batches(pa.concat_tables(parts).combine_chunks().to_batches(BATCH_ROWS), table.schema)


def _passing_rows(table: pa.Table, filters: Sequence[tuple[str, KeyFilter]]) -> pa.Table:
    chosen: pa.ChunkedArray | None = None
    for name, keys in filters:
        if chosen is not None and pc.sum(chosen, min_count=0).as_py() < table.num_rows * COPIED_SHARE_MAX:
            table, chosen = table.filter(chosen), None
        if not table.num_rows:
            return table
        passing = keys.passing(table.column(name))
        chosen = passing if chosen is None else pc.and_(chosen, passing)
    return table if chosen is None else table.filter(chosen)
