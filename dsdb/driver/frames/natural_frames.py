"""Makes frames of pandas and Polars from tables with `natural_types`."""

import json
from collections.abc import Callable, Sequence
from types import ModuleType
from typing import TYPE_CHECKING, Any

import numpy as np
import pyarrow as pa

from dsdb.driver.frames.data_frames import has_null_and_nan, library, pandas_frame, polars_frame, uuid_objects
from dsdb.driver.frames.kept_types import Kept, kept_of
from dsdb.errors import DataError
from dsdb.protocol.messages import Column
from dsdb.sql.rows.nested_leaves import leaves_of
from dsdb.sql.types.sql_type import SqlType
from dsdb.storage.datum import Kind

if TYPE_CHECKING:
    import pandas as pd
    import polars as pl

_COMPUTED = (pa.float64(), pa.timestamp("us"))
_NULLABLE = {"bool": "boolean", "float": "Float32", "double": "Float64", "string": "string"} | {
    f"{prefix.lower()}{bits}": f"{prefix}{bits}" for prefix in ("Int", "UInt") for bits in (8, 16, 32, 64)
}
"""pandas' types that have NA, by the name of the Arrow type."""


def to_polars(table: pa.Table, columns: Sequence[Column]) -> "pl.DataFrame":
    """Convert a result to a Polars frame.  Raises DataError."""
    polars = library("polars", "pl")
    frame = polars_frame(table)
    changed = []
    for (name, dtype), column in zip(frame.schema.items(), columns):
        if (wanted := _with_enums(polars, dtype, column.exposed_type, polars.Enum)) != dtype:
            # Within an Array, Polars casts only strings to an Enum.
            step = _with_enums(polars, dtype, column.exposed_type, lambda _: polars.String) if dtype.is_nested() else dtype
            changed.append(frame[name].cast(step).cast(wanted))
    return frame.with_columns(changed) if changed else frame


def _with_enums(polars: ModuleType, dtype: Any, type_: SqlType, of_labels: Callable[[list[str]], Any]) -> Any:
    """Return a type of Polars with another type for each enum that came as a dictionary."""
    if isinstance(dtype, polars.Categorical) and type_.labels is not None:
        return of_labels([label for _, label in type_.labels.values])
    if isinstance(dtype, polars.List | polars.Array):
        inner = _with_enums(polars, dtype.inner, type_.element or type_, of_labels)
        return polars.List(inner) if isinstance(dtype, polars.List) else polars.Array(inner, dtype.size)
    if isinstance(dtype, polars.Struct) and type_.fields is not None:
        fields = zip(dtype.fields, type_.fields.types)
        return polars.Struct({field.name: _with_enums(polars, field.dtype, own, of_labels) for field, own in fields})
    return dtype


def to_pandas(table: pa.Table, columns: Sequence[Column], *, exact: bool = False, always_nullable: bool = False) -> "pd.DataFrame":
    """Convert a result with the types for pandas.  The frame may share the table's memory.  Raises DataError.

    exact: refuse floats among which NULL could not be told from NaN.
    always_nullable: integers and booleans get nullable types even without a NULL, so that all parts of a result have the same.
    The caller must own the memory of such a table, because the frame may change it.
    """
    pandas = library("pandas", "df")
    for name, each in zip(table.column_names, table.columns):
        if exact and any(map(has_null_and_nan, leaves_of(each))):
            raise DataError(f'column "{name}" has NaNs, and NULLs that would become NaN', sqlstate="22003", hint="Use fetch_df() or pl().")
    return pandas_frame(table, columns, lambda values, column: _column(pandas, values, column, always_nullable))


def _column(pandas: ModuleType, values: pa.ChunkedArray, column: Column, always_nullable: bool) -> Any:
    """Convert a column that needs another type than pyarrow chooses.  Returns None for other columns."""
    kept = kept_of(column.exposed_type) or Kept()
    if kept.dtype == "pyarrow":
        return pandas.arrays.ArrowExtensionArray(values)
    if kept.dtype == "object":
        objects = values.to_pylist()
        return pandas.Series([text and json.loads(text) for text in objects] if column.type.is_json else objects, dtype=object)
    if pa.types.is_dictionary(values.type):
        return _categorical(values, column.type)
    if column.type.kind is Kind.UUID:
        return pandas.Series(values.to_pylist(), dtype=object)
    if column.type.element is not None and column.type.element.kind is Kind.UUID and not kept.words:
        return uuid_objects(pandas, values)
    return _plain_column(pandas, values, column.type, kept, always_nullable)


def _categorical(values: pa.ChunkedArray, sql_type: SqlType) -> Any:
    """Convert a dictionary.  The categories are the labels of an enum, or else the sorted values."""
    categories = values.to_pandas().cat
    if sql_type.labels is not None:
        # An empty result has all categories too.
        return categories.set_categories([label for _, label in sql_type.labels.values])
    return categories.reorder_categories(categories.categories.sort_values())


def _plain_column(pandas: ModuleType, values: pa.ChunkedArray, sql_type: SqlType, kept: Kept, always_nullable: bool) -> Any:
    """Convert a column to a nullable type of pandas, or take it without a copy.  Returns None if neither applies."""
    kind = values.type
    if always_nullable and pa.types.is_integer(kind) and not values.null_count:
        # pandas' own conversion copies the values twice.
        return pandas.arrays.IntegerArray(_writable(values), np.zeros(len(values), bool))
    lacks_null = (pa.types.is_integer(kind) or pa.types.is_boolean(kind)) and (always_nullable or values.null_count)
    if (lacks_null or kept.dtype == "nullable") and str(kind) in _NULLABLE:
        return pandas.api.types.pandas_dtype(_NULLABLE[str(kind)]).__from_arrow__(values)
    is_own = always_nullable or sql_type.kind in (Kind.DECIMAL, Kind.DATE)
    if is_own and kind in _COMPUTED and values.num_chunks == 1 and not values.null_count:
        # The conversion or the caller has made this memory, so the frame may change it.
        return _writable(values)
    return None


def _writable(values: pa.ChunkedArray) -> Any:
    """Return numbers or times without NULL as a writable array of NumPy, if possible in the same memory."""
    array = values.to_numpy()
    if values.num_chunks == 1 and len(chunk := values.chunk(0)) and (buffer := chunk.buffers()[1]).is_mutable:
        return np.frombuffer(buffer, array.dtype, len(chunk), array.itemsize * chunk.offset)
    return np.require(array, requirements="W")
