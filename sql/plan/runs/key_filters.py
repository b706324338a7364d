"""Filters that drop most rows of a table whose join key is not among the keys of another table.

    keys 3, 260, …  ─ low bits ─▶  flags  0 0 0 1 1 0 …  ◀─ low bits ─  the column of the other table

A flag costs about a fifth of a look-up in DuckDB's hash table.  Keys without gaps, such as the days of a month, need only two comparisons,
which cost half of that.

Invariants:
- A row with one of the keys always passes.  Others may pass too, so the query must still join.
"""

from collections.abc import Sequence
from typing import Any, TypeAlias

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
COPIED_SHARE_MAX = 0.2
"""Up to this share of the rows, copying their values costs less than testing all rows with the next filter."""
BATCH_ROWS = 16_384
"""Rows of a batch of a filtered table.  Small batches slow DuckDB down, and its threads cannot share one."""

Flags: TypeAlias = npt.NDArray[np.bool_]
Numbers: TypeAlias = npt.NDArray[np.integer[Any]]


def is_filterable(type_: pa.DataType) -> bool:
    """Return whether keys of a type can be filtered."""
    return bool(pa.types.is_integer(type_) or pa.types.is_date32(type_))


class KeyFilter:
    """The keys of one column."""

    def __init__(self, keys: pa.ChunkedArray) -> None:
        self.numbers = numbers = _numbers(keys.drop_null()).astype(np.int64, copy=False)
        """The keys as integers, in any order and perhaps repeated."""
        size = min(max(1 << (len(numbers) * FLAGS_PER_KEY).bit_length(), FLAGS_MIN), FLAGS_MAX)
        low, high = (int(numbers.min()), int(numbers.max())) if len(numbers) else (1, 0)
        exact = 1 << max(high - low, 0).bit_length()
        is_exact = exact <= min(size * EXACT_TIMES, FLAGS_MAX)
        self._flags = np.zeros(max(exact, FLAGS_MIN) if is_exact else size, np.bool_)
        self._flags[numbers & (len(self._flags) - 1)] = True
        has_no_gaps = is_exact and high - low < len(numbers) and np.count_nonzero(self._flags) > high - low
        self._interval = (low, high) if has_no_gaps else None

    def passing(self, values: Numbers) -> Flags:
        """Say of each value whether it passes."""
        if self._interval is not None:
            return (values >= self._interval[0]) & (values <= self._interval[1])
        # This mode is the fastest, as it checks no bounds.
        return self._flags.take(np.bitwise_and(values, len(self._flags) - 1, dtype=np.int64), mode="clip")

    def share(self, column: pa.ChunkedArray) -> float:
        """Estimate the share of a column's values that pass."""
        chosen = map(column.chunk, range(0, column.num_chunks, max(column.num_chunks // SAMPLED_RUNS, 1)))
        chunks = [chunk for chunk in chosen if len(chunk)]
        distance = max(sum(map(len, chunks)) // SAMPLED_RUNS, SAMPLED_RUN_ROWS)
        runs = [values[at : at + SAMPLED_RUN_ROWS] for values in map(_view, chunks) for at in range(0, len(values), distance)]
        return float(self.passing(np.concatenate(runs)).mean()) if runs else 0.0


def _numbers(column: pa.ChunkedArray) -> Numbers:
    """Return a column's values, with any number for NULL."""
    return np.concatenate([_view(chunk) for chunk in column.chunks if len(chunk)] or [np.empty(0, np.int64)])


def _view(array: pa.Array) -> Numbers:
    """Return the buffer of an array's values.  Replacing NULL would cost more than the filter itself."""
    width = array.type.byte_width
    kind = "u" if pa.types.is_unsigned_integer(array.type) else "i"
    return np.frombuffer(array.buffers()[1], f"{kind}{width}", len(array), array.offset * width)


def filtered(table: pa.Table, filters: Sequence[tuple[str, KeyFilter]]) -> pa.Table:
    """Return the rows that pass all filters, in their order.  filters: each with the name of its column; the strictest should be first."""
    parts = [_passing_rows(table.slice(begin, STEP_ROWS), filters) for begin in range(0, max(table.num_rows, 1), STEP_ROWS)]
    return pa.Table.from_batches(pa.concat_tables(parts).combine_chunks().to_batches(BATCH_ROWS), table.schema)


def _passing_rows(table: pa.Table, filters: Sequence[tuple[str, KeyFilter]]) -> pa.Table:
    if not filters:
        return table
    (name, keys), *others = filters
    chosen = keys.passing(_numbers(table.column(name)))
    for name, keys in others:
        if np.count_nonzero(chosen) > table.num_rows * COPIED_SHARE_MAX:
            chosen &= keys.passing(_numbers(table.column(name)))
        elif len(places := np.flatnonzero(chosen)):
            chosen[places] = keys.passing(_numbers(table.column(name)).take(places))
    return _chosen_rows(table, chosen)


def _chosen_rows(table: pa.Table, chosen: Flags) -> pa.Table:
    if not chosen.any():
        return table.slice(0, 0)
    # Taking rows is faster than filtering them.  But Arrow first joins the chunks of each column, which is cheap only for short values.
    if all(map(_is_short, table.schema.types)):
        return table.take(np.flatnonzero(chosen))
    return table.filter(pa.Array.from_buffers(pa.bool_(), len(chosen), [None, pa.py_buffer(np.packbits(chosen, bitorder="little"))]))


def _is_short(type_: pa.DataType) -> bool:
    return bool(pa.types.is_primitive(type_) or pa.types.is_decimal(type_))
