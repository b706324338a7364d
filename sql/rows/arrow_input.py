"""Maps the client's Arrow data to SQL: a SQL type for each Arrow type, and batches in exactly the Arrow types of these SQL types.

    Arrow                                              SQL
    bool                                               BOOL
    int8 int16 uint8 │ int32 uint16 │ int64 uint32     SMALLINT │ INT │ BIGINT
    uint64                                             DECIMAL(20,0)
    halffloat float │ double                           REAL │ DOUBLE PRECISION
    decimal32 decimal64 decimal128 decimal256 (p, s)   DECIMAL(p,s)
    string large_string string_view, arrow.json        TEXT
    binary large_binary binary_view, fixed size        BYTEA; of 16 bytes, as `arrow.uuid`: UUID
    date32 date64 │ time32 time64                      DATE │ TIME
    timestamp, with a zone                             TIMESTAMP, TIMESTAMPTZ
    duration, month_day_nano_interval                  INTERVAL
    `ZONED_TIMES`                                      TIME WITH TIME ZONE
    dictionary                                         the type of its values
    list large_list fixed_size_list                    an array of the type of its values
    struct, map, lists of these or of lists            JSONB
    list views, run-end encoding, bool8, tensors       as what they encode (`arrow_encodings`)
    null                                               UNKNOWN, decided by the context

Invariants:
- No value changes.  A value that its SQL type cannot hold, such as nanoseconds or a NUL character, raises an error that names its column.
- Column names do not change.  Duplicates are refused.
"""

from collections.abc import Callable
from functools import partial
from typing import Any

import numpy as np
import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.sql.errors import DuplicateColumnError, FeatureNotSupportedError, InvalidDataError
from dsdb.sql.resources.limits import COLUMNS_MAX
from dsdb.sql.rows.client_tables import Columns
from dsdb.sql.rows.nested_leaves import parts_of
from dsdb.sql.rows.nested_values import JSON_TEXTS, json_of
from dsdb.sql.types.array_format import text_of_items
from dsdb.sql.types.builtin.numeric import DIGITS_MAX, declared_digits, fitted_pattern
from dsdb.sql.types.builtin.timetz import TIMETZ
from dsdb.sql.types.builtin.vectors import vector_type
from dsdb.sql.types.sql_type import (
    BIGINT,
    BOOL,
    BYTEA,
    DATE,
    DOUBLE,
    INT,
    INTERVAL,
    JSONB,
    NUMERIC,
    REAL,
    SMALLINT,
    TEXT,
    TIME,
    TIMESTAMP,
    TIMESTAMPTZ,
    UNKNOWN,
    UUID,
    SqlType,
    TypeName,
    array_of,
)
from dsdb.sql.types.vector_arrays import are_valid
from dsdb.storage.datum import DAY_MICROSECONDS
from dsdb.storage.encoding.array_header import unlisted
from dsdb.storage.encoding.array_lists import headers_in, without_headers
from dsdb.storage.encoding.row_arrow import has_nul, with_items

with deferrable_imports():
    import pyarrow.compute as pc

    from dsdb.sql.rows.arrow_encodings import decoded, decoded_type

ZONED_TIMES = pa.opaque(pa.string(), "timetz", "dsdb")
"""Marks texts that are values of TIME WITH TIME ZONE, for which Arrow has no type."""
_INTERVAL = np.dtype([("months", np.int32), ("days", np.int32), ("nanoseconds", np.int64)])
_NANOSECONDS_HINT = "SQL's times have microseconds.  Round the column, or use adbc_ingest(…, truncate_nanoseconds=True)."
_UNVIEWED = {pa.string_view(): pa.string(), pa.binary_view(): pa.binary()}
_PLAIN: tuple[tuple[Callable[[pa.DataType], bool], SqlType], ...] = (
    (pa.types.is_boolean, BOOL),
    (lambda kind: kind in (pa.int8(), pa.int16(), pa.uint8()), SMALLINT),
    (lambda kind: kind in (pa.int32(), pa.uint16()), INT),
    (lambda kind: kind in (pa.int64(), pa.uint32()), BIGINT),
    (pa.types.is_uint64, SqlType(TypeName.DECIMAL, 20, 0)),
    (lambda kind: kind in (pa.float16(), pa.float32()), REAL),
    (pa.types.is_float64, DOUBLE),
    (lambda kind: pa.types.is_string(kind) or pa.types.is_large_string(kind) or pa.types.is_string_view(kind), TEXT),
    (lambda kind: kind == pa.binary(16), UUID),
    (lambda kind: pa.types.is_binary(kind) or pa.types.is_large_binary(kind) or pa.types.is_binary_view(kind), BYTEA),
    (pa.types.is_fixed_size_binary, BYTEA),
    (pa.types.is_date, DATE),
    (pa.types.is_time, TIME),
    (pa.types.is_duration, INTERVAL),
    (pa.types.is_interval, INTERVAL),
    (pa.types.is_null, UNKNOWN),
)


def type_of_arrow(arrow_type: pa.DataType) -> SqlType | None:
    """Return the SQL type for an Arrow type; None if there is none."""
    if pa.types.is_dictionary(arrow_type):
        return type_of_arrow(arrow_type.value_type)
    if arrow_type == ZONED_TIMES:
        return TIMETZ
    if isinstance(arrow_type, pa.BaseExtensionType):
        return type_of_arrow(arrow_type.storage_type) if arrow_type.extension_name in ("arrow.uuid", "arrow.json") else None
    if pa.types.is_decimal(arrow_type):
        return NUMERIC.definition.with_arguments([arrow_type.precision, arrow_type.scale]) if abs(arrow_type.scale) <= DIGITS_MAX else None
    if pa.types.is_timestamp(arrow_type):
        return TIMESTAMP if arrow_type.tz is None else TIMESTAMPTZ
    if is_list(arrow_type):
        element = type_of_arrow(arrow_type.value_type)
        if element is None or element.is_array or element == JSONB:
            return None if element is None else JSONB
        return array_of(TEXT if element == UNKNOWN else element)
    if pa.types.is_struct(arrow_type) or pa.types.is_map(arrow_type):
        return JSONB
    return next((sql_type for matches, sql_type in _PLAIN if matches(arrow_type)), None)


def is_list(arrow_type: pa.DataType) -> bool:
    """Tell whether a type is a list of any kind."""
    return bool(pa.types.is_list(arrow_type) or pa.types.is_large_list(arrow_type) or pa.types.is_fixed_size_list(arrow_type))


def columns_of(schema: pa.Schema, *, what: str = "the table") -> Columns:
    """Return names and SQL types of the columns of an Arrow schema.  what: name of the data, for errors.

    Raises FeatureNotSupportedError, which names the column; DuplicateColumnError.
    """
    columns = []
    seen: set[str] = set()
    if not 1 <= len(schema) <= COLUMNS_MAX:
        raise FeatureNotSupportedError(f"{what} has {len(schema)} columns: 1 to {COLUMNS_MAX} are possible")
    for field in schema:
        sql_type = JSONB if field.metadata == JSON_TEXTS else type_of_arrow(decoded_type(field.type))
        if sql_type is None:
            raise FeatureNotSupportedError(
                f'column "{field.name}" of {what} has the Arrow type {field.type}, which has no SQL type', hint=_hint(field.type)
            )
        if not field.name or "\0" in field.name:
            raise FeatureNotSupportedError(f"a column of {what} has no name, or one with a NUL character")
        if field.name in seen:
            raise DuplicateColumnError(f'{what} has more than one column "{field.name}"', hint="Rename one of them.")
        seen.add(field.name)
        columns.append((field.name, sql_type))
    return tuple(columns)


def _hint(arrow_type: pa.DataType) -> str:
    if pa.types.is_nested(arrow_type):
        return "Unnest or flatten it, or turn it into JSON text, or leave it out."
    if pa.types.is_decimal(arrow_type):
        return f"The scale must be between -{DIGITS_MAX} and {DIGITS_MAX}: cast it."
    return "Cast it to a type that has one, or leave it out."


def convert_batch(batch: pa.RecordBatch, columns: Columns, schema: pa.Schema, *, first_row: int, what: str = "the table") -> pa.RecordBatch:
    """Convert a batch to the Arrow types of its SQL columns.

    schema: these types; first_row: number of the batch's first row, from 1, for errors.  Raises InvalidDataError, which names row and
    column.
    """
    arrays = []
    for (name, sql_type), array, field in zip(columns, batch.columns, schema):
        try:
            arrays.append(_converted(array, wanted=field.type, sql_type=sql_type))
        except (pa.ArrowException, ValueError) as error:
            row = _first_bad(array, partial(_converted, wanted=field.type, sql_type=sql_type))
            raise InvalidDataError(
                f'row {first_row + row}, column "{name}" of {what}: {_first_line(error)}',
                detail=f"The value cannot be one of {sql_type}.",
                hint=_NANOSECONDS_HINT if "would lose data" in str(error) and "[ns" in str(error) else None,
            ) from None
    return pa.RecordBatch.from_arrays(arrays, schema=schema)


def _converted(array: pa.Array, *, wanted: pa.DataType, sql_type: SqlType) -> pa.Array:
    array = decoded(array)
    is_json = sql_type == JSONB or (sql_type.is_json and pa.types.is_nested(array.type))
    return json_of(array, sql_type) if is_json else checked(_plain(array, wanted), sql_type)


def _first_line(error: Exception) -> str:
    return str(error).splitlines()[0][:200]


def _plain(array: pa.Array, wanted: pa.DataType) -> pa.Array:
    arrow_type = array.type
    if isinstance(arrow_type, pa.BaseExtensionType):
        return _plain(array.storage, wanted)
    if pa.types.is_dictionary(arrow_type):
        if (unviewed := _UNVIEWED.get(arrow_type.value_type)) is not None:
            # Polars sends categories with string views, which Arrow cannot decode.
            array = pa.DictionaryArray.from_arrays(array.indices, array.dictionary.cast(unviewed))
        return _plain(array.dictionary_decode(), wanted)
    if arrow_type == wanted:
        return array
    if pa.types.is_list(wanted):
        return with_items(array, _plain(parts_of(array)[0], wanted.value_type))
    if is_list(arrow_type) and pa.types.is_string(wanted):
        return pa.array([None if items is None else text_of_items(unlisted(tuple(items))) for items in array.to_pylist()], wanted)
    if pa.types.is_decimal(arrow_type) and pa.types.is_string(wanted):
        # Arrow's cast would write small numbers with an exponent.
        return pa.array([None if value is None else format(value, "f") for value in array.to_pylist()], wanted)
    if pa.types.is_duration(arrow_type):
        return _intervals(array)
    if pa.types.is_float16(arrow_type):
        array = array.cast(pa.float32())
    return array.cast(wanted)


def _intervals(array: pa.Array) -> pa.Array:
    microseconds = array.cast(pa.duration("us")).view(pa.int64()).fill_null(0).to_numpy()
    # Round towards zero: −1 hour is 0 days and −1 hour.
    rest = np.fmod(microseconds, DAY_MICROSECONDS)
    return intervals_of(0, (microseconds - rest) // DAY_MICROSECONDS, rest, array)


def intervals_of(months: Any, days: Any, microseconds: Any, source: pa.Array) -> pa.Array:
    """Return intervals of NumPy's numbers.  source: has their length and their NULLs."""
    parts = np.zeros(len(source), _INTERVAL)
    parts["months"], parts["days"], parts["nanoseconds"] = months, days, microseconds * 1000
    return pa.Array.from_buffers(pa.month_day_nano_interval(), len(source), [source.is_valid().buffers()[1], pa.py_buffer(parts.tobytes())])


def interval_parts(array: pa.Array) -> "np.ndarray[Any, Any]":
    """Return intervals as records of months, days and nanoseconds, with zeros for NULL."""
    parts = np.frombuffer(array.buffers()[1] or b"", _INTERVAL, array.offset + len(array))[array.offset :]
    if array.null_count:
        parts = parts.copy()
        parts[np.asarray(array.is_null())] = 0
    return parts


def without_nanoseconds(array: pa.Array) -> pa.Array:
    """Return timestamps, times and durations rounded down to microseconds, and other values as they are."""
    if getattr(array.type, "unit", None) != "ns":
        return array
    numbers = array.view(pa.int64())
    return pc.subtract_checked(numbers, numbers.fill_null(0).to_numpy() % 1000).view(array.type)


def checked(array: pa.Array, sql_type: SqlType) -> pa.Array:
    """Return the array if the SQL type can hold all its values.  Raises ValueError."""
    if sql_type.element is not None:
        checked(without_headers(array, headers_in(array)).flatten(), sql_type.element)
        return array
    if sql_type.is_text or sql_type.name is TypeName.UNKNOWN:
        if has_nul(array):
            raise ValueError("text with a NUL character")
    elif sql_type.name is TypeName.TIME and len(array) > array.null_count:
        least, most = (value.as_py() for value in pc.min_max(array.view(pa.int64())).values())
        if least < 0 or most > DAY_MICROSECONDS:
            raise ValueError("no time of day")
    elif sql_type.name is TypeName.INTERVAL and (interval_parts(array)["nanoseconds"] % 1000).any():
        raise ValueError("an interval with nanoseconds")
    elif vector_type(sql_type) and not are_valid(array, sql_type):
        raise ValueError(f"no {sql_type}")
    elif sql_type.modifier is not None and not _are_fitted(array, sql_type):
        raise ValueError(f"no value of type {sql_type}")
    return array


def _are_fitted(array: pa.Array, sql_type: SqlType) -> bool:
    """Tell whether the texts of a wide DECIMAL have the digits of its type."""
    digits = declared_digits(sql_type)
    if digits is None or not 0 <= digits[1] <= digits[0]:
        return True
    return not pc.match_substring_regex(array, f"^(NaN|{fitted_pattern(*digits)})$").false_count


def _first_bad(array: pa.Array, check: Callable[[pa.Array], Any]) -> int:
    """Return the position of the first value that `check` refuses, by binary search."""
    begin, end = 0, len(array)
    while end - begin > 1:
        middle = (begin + end) // 2
        try:
            check(array.slice(begin, middle - begin))
        except pa.ArrowException, ValueError:
            end = middle
        else:
            begin = middle
    return begin
