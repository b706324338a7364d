"""Compares and narrows batches of a table's rows, without a step in Python for each row."""

from collections.abc import Collection, Iterable, Iterator, Sequence
from functools import reduce

import numpy as np
import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.sql.table.table_rows import Row, TableRows
from dsdb.storage.encoding.row_arrow import LayoutColumn, array_to_datums, arrow_type, datums_to_arrow

with deferrable_imports():
    import pyarrow.compute as pc


def differing(olds: pa.RecordBatch, news: pa.RecordBatch, positions: Iterable[int]) -> pa.BooleanArray:
    """Tell for each row whether a column at some positions may be stored differently.  There must be at least one position."""
    return reduce(pc.or_, [_differing(olds.column(position), news.column(position)) for position in positions])


def _differing(old: pa.Array, new: pa.Array) -> pa.BooleanArray:
    if pa.types.is_nested(old.type):
        return pc.or_(old.is_valid(), new.is_valid())
    old, new = comparable(old), comparable(new)
    return pc.coalesce(pc.not_equal(old, new), pc.or_(old.is_valid(), new.is_valid()))


def comparable(array: pa.Array) -> pa.Array:
    """Return values in a type that Arrow compares by their bytes, so that 0.0 differs from -0.0, and NaN equals NaN."""
    return array.view(pa.binary(array.type.byte_width)) if pa.types.is_floating(array.type) or pa.types.is_interval(array.type) else array


def first_of_each(columns: Sequence[pa.Array]) -> pa.Array:
    """Return the number of the first row with each combination of values, in ascending order.  Arrays count as all different."""
    count = len(columns[0])
    if any(pa.types.is_nested(column.type) for column in columns):
        return pa.array(np.arange(count))
    # Arrow's own grouping prints a warning for each buffer that is not aligned, as those from other nodes are.
    groups = firsts = np.zeros(count, np.int64)
    for column in columns:
        codes = comparable(column).dictionary_encode().indices.fill_null(count).to_numpy()
        _, firsts, groups = np.unique(groups * (count + 1) + codes, return_index=True, return_inverse=True)
    return pa.array(np.sort(firsts))


def only_columns(rows: pa.RecordBatch, positions: Collection[int]) -> pa.RecordBatch:
    """Return rows with NULL in all columns but those at some positions."""
    columns = [column if at in positions else pa.nulls(len(column), column.type) for at, column in enumerate(rows.columns)]
    return pa.RecordBatch.from_arrays(columns, names=rows.schema.names)


def table_batch(table: TableRows, arrays: Sequence[pa.Array]) -> pa.RecordBatch:
    """Return a batch of an array for each column of a table, in the columns' Arrow types."""
    types = map(arrow_type, table.layout.columns)
    columns = [array if array.type == type_ else array.cast(type_) for array, type_ in zip(arrays, types, strict=True)]
    return pa.RecordBatch.from_arrays(columns, names=[f"c{at}" for at in range(len(columns))])


def sparse_batch(table: TableRows, rows: Collection[Row], positions: Collection[int]) -> pa.RecordBatch:
    """Return written rows as a batch, with NULL in all columns but those at some positions."""
    arrays = [
        datums_to_arrow(layout, [row[at] for row in rows]) if at in positions else pa.nulls(len(rows), arrow_type(layout))
        for at, layout in enumerate(table.layout.columns)
    ]
    return table_batch(table, arrays)


def datum_rows(layouts: Sequence[LayoutColumn], rows: pa.RecordBatch, positions: Collection[int] | None = None) -> Iterator[Row]:
    """Return rows of datums.  positions: of the columns that are needed, if the others may be NULL."""
    nulls = [None] * rows.num_rows
    columns = enumerate(zip(layouts, rows.columns))
    return zip(*[array_to_datums(*column) if positions is None or at in positions else nulls for at, column in columns])
