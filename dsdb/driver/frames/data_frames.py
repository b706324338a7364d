"""Results as data frames of pandas and Polars that keep every value: those of `fetch_df` and `fetch_polars`.

NumPy's integers and booleans have no NULL.  pyarrow would convert such columns to floats, which round large integers.  So other types are
used:

    column                                pandas
    integers, booleans with NULL          pandas' nullable types (Int64, boolean)
    floats with NULL                      float64 with NaN for NULL; Float64 if the column also has NaNs
    DECIMAL(p, s)                         Arrow decimals, which are exact, and some twenty times as fast as objects
    DECIMAL, UUID                         objects: Decimal, uuid.UUID
    vectors                               objects: NumPy arrays, which are views of Arrow's memory
    arrays, rows                          objects: NumPy arrays, dicts; with None for NULL wherever the above has a nullable type
    all others                            the types that pyarrow chooses

Polars has no type for INTERVAL.  Intervals without months become Durations.  Its decimals have 38 digits, and its columns distinct names.
"""

import importlib
import re
import uuid
from collections.abc import Callable, Sequence
from decimal import Decimal
from functools import partial
from types import ModuleType
from typing import TYPE_CHECKING, Any, TypeAlias

from dsdb.errors import DataError
from dsdb.large_imports import deferrable_imports
from dsdb.protocol.messages import Column
from dsdb.sql.types.sql_type import TypeName
from dsdb.storage.datum import DAY_MICROSECONDS

with deferrable_imports():
    from dsdb.files.unique_names import unique_names

if TYPE_CHECKING:
    import pandas as pd
    import polars as pl
    import pyarrow as pa

_AS_TEXT = "Cast it to text, or fetch it as Arrow."
_UNCOPIED_COLUMNS_MAX = 32
"""Each stays a block of its own, and pandas warns about a frame of many blocks."""
_Conversion: TypeAlias = "Callable[[pa.ChunkedArray, Column], Any]"


def library(name: str, method: str, *, version_min: tuple[int, ...] = ()) -> ModuleType:
    """Import an optional library.  Raises ImportError, which says what to install."""
    package = name.partition(".")[0]
    try:
        module = importlib.import_module(name)
    except ModuleNotFoundError as error:
        if error.name != package:
            raise
        install = f"pip install {package.replace('_', '-')}"
        raise ModuleNotFoundError(f"{method}() needs {package}, which is not installed: {install}", name=package) from None
    if version_min and tuple(map(int, re.findall(r"\d+", module.__version__))) < version_min:
        needed = ".".join(map(str, version_min))
        message = f"{method}() needs {package} {needed} or later, not {module.__version__}: pip install '{package}>={needed}'"
        raise ImportError(message, name=package)
    return module


def pandas_frame(table: "pa.Table", columns: Sequence[Column], convert: "_Conversion | None" = None) -> "pd.DataFrame":
    """Convert a result to a pandas data frame.  convert: returns a column, or None to leave it to pyarrow.  Raises DataError."""
    pandas = library("pandas", "fetch_df")
    try:
        return _pandas_frame(pandas, table, columns, convert or partial(_column, pandas))
    except (ValueError, OverflowError) as error:
        raise DataError(f"a date or time is outside what pandas holds: {error}", sqlstate="22008", hint=_AS_TEXT) from error


def _pandas_frame(pandas: ModuleType, table: "pa.Table", columns: Sequence[Column], convert: _Conversion) -> "pd.DataFrame":
    import pyarrow as pa

    special = {}
    for at, (column, described) in enumerate(zip(table.columns, columns)):
        made = convert(column, described)
        if made is not None:
            special[at] = made
    names = table.schema.names
    # Use numbers as names, because several columns may have the same name.
    others = table.select([at for at in range(len(names)) if at not in special])
    others = others.rename_columns([str(at) for at in range(len(names)) if at not in special])
    decimals = {field.type: pandas.ArrowDtype(field.type) for field in table.schema if pa.types.is_decimal(field.type)}
    frame: pd.DataFrame = others.to_pandas(types_mapper=decimals.get, integer_object_nulls=True)
    if special:
        by_name = {str(at): made for at, made in special.items()}
        added = pandas.DataFrame(by_name, index=pandas.RangeIndex(table.num_rows), copy=len(special) > _UNCOPIED_COLUMNS_MAX)
        frame = pandas.concat([frame, added], axis=1)[[str(at) for at in range(len(names))]]
    frame.columns = pandas.Index(names)
    return frame


def _column(pandas: ModuleType, column: "pa.ChunkedArray", described: Column) -> Any:
    """Convert a column whose values `to_pandas` would change.  Returns None for other columns."""
    import pyarrow as pa

    from dsdb.sql.rows.nested_leaves import leaves_of

    kind, type_ = column.type, described.type
    empty: float
    if (type_.element or type_).name is TypeName.UUID:
        return uuid_objects(pandas, column)
    if type_.name is TypeName.DECIMAL and not pa.types.is_decimal(kind):
        return pandas.Series([None if value is None else Decimal(value) for value in column.to_pylist()], dtype=object)
    if pa.types.is_nested(kind) and any(map(has_null_and_nan, leaves_of(column))):
        return pandas.Series([_objects(value, lambda item: item) for value in column.to_pylist()], dtype=object)
    if not column.null_count:
        return None
    if pa.types.is_integer(kind):
        made, empty = pandas.arrays.IntegerArray, 0
    elif pa.types.is_boolean(kind):
        made, empty = pandas.arrays.BooleanArray, False
    elif has_null_and_nan(column):
        made, empty = pandas.arrays.FloatingArray, 0.0
    else:
        return None
    # Copy the arrays, because NumPy may refer to Arrow's memory, which is read-only.
    return made(column.fill_null(empty).to_numpy().copy(), column.is_null().to_numpy().copy())


def uuid_objects(pandas: ModuleType, column: "pa.ChunkedArray") -> Any:
    """Convert a column of UUIDs, or of their arrays, to a series of objects."""
    return pandas.Series([_objects(value, lambda item: uuid.UUID(bytes=item)) for value in column.to_pylist()], dtype=object)


def has_null_and_nan(values: "pa.ChunkedArray") -> bool:
    """Tell whether a column has floats among which NaN cannot stand for NULL."""
    import pyarrow as pa
    import pyarrow.compute as pc

    return bool(pa.types.is_floating(values.type) and values.null_count and pc.any(pc.is_nan(values)).as_py())


def _objects(value: Any, convert: Callable[[Any], Any]) -> Any:
    """Return a value with NumPy's arrays of objects for its lists, and with converted items."""
    if isinstance(value, list):
        import numpy as np

        return np.fromiter([_objects(item, convert) for item in value], object, len(value))
    if isinstance(value, dict):
        return {name: _objects(field, convert) for name, field in value.items()}
    return None if value is None else convert(value)


def _check_times(column: "pa.ChunkedArray", name: str) -> None:
    """Raise DataError for the time 24:00."""
    import pyarrow as pa
    import pyarrow.compute as pc

    from dsdb.sql.rows.nested_leaves import leaves_of

    if any(pa.types.is_time(leaf.type) and pc.max(leaf.cast(pa.int64())).as_py() == DAY_MICROSECONDS for leaf in leaves_of(column)):
        raise DataError(f'column "{name}" has the time 24:00, which Polars does not hold', sqlstate="22008", hint=_AS_TEXT)


def polars_frame(table: "pa.Table") -> "pl.DataFrame":
    """Convert a result to a Polars data frame.  Raises DataError."""
    polars = library("polars", "fetch_polars")
    import pyarrow as pa

    from dsdb.sql.rows.nested_leaves import leaves_of, with_leaves

    for at, (name, column) in enumerate(zip(unique_names(table.schema.names), table.columns)):
        _check_times(column, name)
        if any(pa.types.is_interval(leaf.type) or pa.types.is_decimal256(leaf.type) for leaf in leaves_of(column)):
            column = with_leaves(column.combine_chunks(), partial(_for_polars, name=name))
        table = table.set_column(at, name, column)
    frame: pl.DataFrame = polars.from_arrow(table)
    return frame


def _for_polars(values: "pa.Array", name: str) -> "pa.Array":
    """Convert values of the types that Polars lacks.  Raises DataError."""
    import pyarrow as pa

    from dsdb.files.decimal_columns import DIGITS_MAX

    if not pa.types.is_decimal256(values.type):
        return _durations(values, name) if pa.types.is_interval(values.type) else values
    try:
        return values.cast(pa.decimal128(DIGITS_MAX, min(values.type.scale, DIGITS_MAX)))
    except pa.ArrowInvalid:
        raise DataError(
            f'column "{name}" needs more than {DIGITS_MAX} digits, which Polars does not hold',
            sqlstate="22003",
            hint="Round it, cast it to text or to DOUBLE PRECISION, or fetch it as Arrow.",
        ) from None


def _durations(column: "pa.Array", name: str) -> "pa.Array":
    """Convert intervals to durations, where a day has 24 hours.  Raises DataError for months, which have no fixed length."""
    import pyarrow as pa

    values = column.to_pylist()
    if any(value is not None and value.months for value in values):
        raise DataError(
            f'column "{name}" has an interval with months or years, which Polars does not hold', sqlstate="22008", hint=_AS_TEXT
        )
    lengths = [None if value is None else value.days * DAY_MICROSECONDS + value.nanoseconds // 1000 for value in values]
    try:
        return pa.array(lengths, pa.duration("us"))
    except (pa.ArrowException, OverflowError) as error:
        raise DataError(f'column "{name}" has an interval that is too long for Polars', sqlstate="22008", hint=_AS_TEXT) from error
