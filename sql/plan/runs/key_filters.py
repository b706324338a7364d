"""Filters that drop most rows of a table whose join key is not among the keys of another table.

    keys 3, 260, …  ─ low bits ─▶  flags  0 0 0 1 1 0 …  ◀─ low bits ─  the column of the other table

A flag costs about a fifth of a look-up in DuckDB's hash table.

Invariants:
- A row with one of the keys always passes.  Others may pass too, so the query must still join.
"""

from collections.abc import Sequence
from typing import TypeAlias

import numpy as np
import numpy.typing as npt
import pyarrow as pa

FLAGS_PER_KEY = 64
FLAGS_MIN, FLAGS_MAX = 1 << 18, 1 << 24
"""Flags of a filter."""
EXACT_TIMES = 8
"""A filter takes up to so many times these flags if each value between its least and greatest key then has its own."""
KEYS_MAX = FLAGS_MAX // 4
"""With more keys, too many other values would pass."""
SAMPLED_RUNS, SAMPLED_RUN_ROWS = 32, 128
"""A share is estimated from so many runs of so many rows, at equal distances."""
STEP_ROWS = 1 << 18
"""Rows that are filtered at a time.  Their places fit into the processor's cache."""
COPIED_SHARE_MAX = 0.02
"""Up to this share of the rows, copying them costs less than testing all rows with the next filter."""
BATCH_ROWS = 16_384
"""Rows of a batch of a filtered table.  Small batches slow DuckDB down, and its threads cannot share one."""

Flags: TypeAlias = npt.NDArray[np.bool_]


def is_filterable(type_: pa.DataType) -> bool:
    """Return whether keys of a type can be filtered."""
    return bool(pa.types.is_integer(type_) or pa.types.is_date32(type_))


class KeyFilter:
    """The keys of one column."""

    def __init__(self, keys: pa.ChunkedArray) -> None:
        self.numbers = numbers = _numbers(keys.drop_null())
        """The keys as integers, in any order and perhaps repeated."""
        size = min(max(1 << (len(numbers) * FLAGS_PER_KEY).bit_length(), FLAGS_MIN), FLAGS_MAX)
        exact = 1 << (int(numbers.max()) - int(numbers.min())).bit_length() if len(numbers) else 1
        self._flags = np.zeros(max(exact, FLAGS_MIN) if exact <= min(size * EXACT_TIMES, FLAGS_MAX) else size, np.bool_)
        self._flags[numbers & (len(self._flags) - 1)] = True

    def passing(self, column: pa.ChunkedArray) -> Flags:
        """Say of each value whether it passes.  NULL passes if 0 does."""
        places = _numbers(column)
        places &= len(self._flags) - 1
        # This mode is the fastest, as it checks no bounds.
        return self._flags.take(places, mode="clip")

    def share(self, column: pa.ChunkedArray) -> float:
        """Estimate the share of a column's values that pass."""
        distance = max(len(column) // SAMPLED_RUNS, SAMPLED_RUN_ROWS)
        runs = [column.slice(begin, SAMPLED_RUN_ROWS) for begin in range(0, len(column), distance)]
        sample = pa.chunked_array([chunk for run in runs for chunk in run.chunks], column.type)
        return int(np.count_nonzero(self.passing(sample))) / max(len(sample), 1)


def _numbers(column: pa.ChunkedArray) -> npt.NDArray[np.int64]:
    """Return a new array of a column's values, with 0 for NULL."""
    values = column.cast(pa.int32()) if pa.types.is_date32(column.type) else column
    chunks = (values.fill_null(0) if values.null_count else values).chunks
    return np.concatenate([np.empty(0, np.int64), *[chunk.to_numpy() for chunk in chunks]], dtype=np.int64)


def filtered(table: pa.Table, filters: Sequence[tuple[str, KeyFilter]]) -> pa.Table:
    """Return the rows that pass all filters, in their order.  filters: each with the name of its column; the strictest should be first."""
    parts = [_passing_rows(table.slice(begin, STEP_ROWS), filters) for begin in range(0, max(table.num_rows, 1), STEP_ROWS)]
    return pa.Table.from_batches(pa.concat_tables(parts).combine_chunks().to_batches(BATCH_ROWS), table.schema)


def _passing_rows(table: pa.Table, filters: Sequence[tuple[str, KeyFilter]]) -> pa.Table:
    chosen: Flags | None = None
    for name, keys in filters:
        if chosen is not None and np.count_nonzero(chosen) < table.num_rows * COPIED_SHARE_MAX:
            table, chosen = _chosen_rows(table, chosen), None
        passing = keys.passing(table.column(name))
        chosen = passing if chosen is None else chosen & passing
    return table if chosen is None else _chosen_rows(table, chosen)


def _chosen_rows(table: pa.Table, chosen: Flags) -> pa.Table:
    return table.filter(pa.Array.from_buffers(pa.bool_(), len(chosen), [None, pa.py_buffer(np.packbits(chosen, bitorder="little"))]))
