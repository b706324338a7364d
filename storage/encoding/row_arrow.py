"""The Arrow type of each stored column, and conversions between datums and Arrow arrays.

    kind        Arrow type
    BOOL        bool
    INT         int16, int32 or int64, by width
    FLOAT       float32 or float64, by width
    DECIMAL     decimal128(precision, scale); unbounded: string, without exponent (`1234.50`, `NaN`, `Infinity`)
    TEXT        string
    BYTES       binary
    DATE        date32
    TIME        time64[us]; it may hold 24:00, which Arrow's full validation refuses
    TIMESTAMP   timestamp[us], or timestamp[us, UTC]
    INTERVAL    month_day_nano_interval
    UUID        fixed_size_binary[16]
    ARRAY       list of the type of its items, see `array_header`
    ROW         binary, see `composite_codec`

Invariants:
- Conversions are exact, including NULL, NaN, infinities and dates after the year 9999.  A value that does not fit raises ValueRangeError.
- Only a FLOAT of width 4 rounds values, to single precision.

Not here: the bytes of rows (`row_codec`).
"""

import decimal
from collections.abc import Sequence
from itertools import islice
from typing import Any, Final, TypeAlias

import msgspec
import numpy as np
import numpy.typing as npt
import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.storage.arrays import ShapedArray
from dsdb.storage.datum import DAY_MICROSECONDS, INT32_MAX, Datum, Kind
from dsdb.storage.encoding.array_header import FILLERS, listed, unlisted
from dsdb.storage.encoding.composite_codec import ValueShape, composite_decoder, encode_composite
from dsdb.storage.errors import ValueRangeError

with deferrable_imports():
    import pyarrow.compute as pc

Counts: TypeAlias = npt.NDArray[np.int64]

DECIMAL_PRECISION_MAX = 38
"""Most digits of a decimal of fixed scale.  A column with more is unbounded."""
DECIMAL_UNITS = [decimal.Decimal(f"1E-{scale}") for scale in range(DECIMAL_PRECISION_MAX + 1)]
"""The unit of each scale: 1, 0.1, 0.01, …"""
EXACT = decimal.Context(prec=80, Emax=200, Emin=-200, traps=[decimal.InvalidOperation, decimal.Inexact])
"""Context for scaling decimals of up to 38 digits.  It raises instead of rounding.  The exponent limits prevent that 1E+999999999 becomes a
huge integer."""
PLAIN_DIGITS_MAX = 131_072
PLAIN_SCALE_MAX = 16_383
"""Most digits before and after the decimal point of an unbounded decimal, as in PostgreSQL."""
INTERVAL_MICROSECONDS_MAX = (2**63 - 1) // 1000
"""Limit of an interval's microseconds, some 292 years, because they are stored as 64-bit nanoseconds.  Months and days are separate."""
INTERVAL_TOO_LONG = "interval out of range: its hours, minutes and seconds exceed 292 years"


class LayoutColumn(msgspec.Struct, frozen=True, kw_only=True, array_like=True):
    """A stored column: its id, which is never reused, and the parameters of its stored form and its Arrow type."""

    column_id: int
    kind: Kind
    width: int = 8
    """Bytes of an INT (2, 4, 8) or FLOAT (4, 8).  Other kinds ignore it."""
    precision: int | None = None
    """Digits of a DECIMAL.  With None or more than 38 it is unbounded."""
    scale: int = 0
    """Digits after the decimal point of a DECIMAL with a precision: 0 … precision."""
    utc: bool = False
    """Whether a TIMESTAMP is a TIMESTAMPTZ."""
    element: "LayoutColumn | None" = None
    """The form of an ARRAY's items; its column id means nothing.  None for other kinds."""
    shape: ValueShape | None = None
    """The fields of a ROW.  None for other kinds."""

    @property
    def is_unbounded(self) -> bool:
        """Whether this is a DECIMAL without fixed scale, which is stored as text."""
        return self.kind is Kind.DECIMAL and (self.precision is None or self.precision > DECIMAL_PRECISION_MAX)


def field_name(column_id: int) -> str:
    """Return the name of a column in record batches of the storage layer."""
    return f"c{column_id}"


DECIMAL32_PRECISION_MAX, DECIMAL64_PRECISION_MAX = 9, 18
_INTS = {2: pa.int16(), 4: pa.int32(), 8: pa.int64()}
_FLOATS = {4: pa.float32(), 8: pa.float64()}
_PLAIN_TYPES = {
    Kind.BOOL: pa.bool_(),
    Kind.TEXT: pa.string(),
    Kind.BYTES: pa.binary(),
    Kind.DATE: pa.date32(),
    Kind.TIME: pa.time64("us"),
    Kind.INTERVAL: pa.month_day_nano_interval(),
    Kind.UUID: pa.binary(16),
    Kind.ROW: pa.binary(),
}


def arrow_type(column: LayoutColumn) -> pa.DataType:
    """Return the Arrow type of a column.  Raises ValueRangeError for an invalid width or scale."""
    match column.kind:
        case Kind.INT if column.width in _INTS:
            return _INTS[column.width]
        case Kind.FLOAT if column.width in _FLOATS:
            return _FLOATS[column.width]
        case Kind.DECIMAL:
            if column.precision is None or column.is_unbounded:
                return pa.string()
            if column.precision >= 1 and 0 <= column.scale <= column.precision:
                return pa.decimal128(column.precision, column.scale)
        case Kind.TIMESTAMP:
            return pa.timestamp("us", tz="UTC" if column.utc else None)
        case Kind.ARRAY if column.element is not None and column.element.kind is not Kind.ARRAY:
            return pa.list_(arrow_type(column.element))
        case kind if kind in _PLAIN_TYPES:
            return _PLAIN_TYPES[kind]
    raise ValueRangeError(f"no such column: {column}")


def column_of_type(data_type: pa.DataType) -> LayoutColumn:
    """Return a column of an Arrow type that `arrow_type` returns.  Text stands for unbounded decimals too."""
    if pa.types.is_decimal(data_type):
        return LayoutColumn(column_id=0, kind=Kind.DECIMAL, precision=data_type.precision, scale=data_type.scale)
    if pa.types.is_timestamp(data_type):
        return LayoutColumn(column_id=0, kind=Kind.TIMESTAMP, utc=data_type.tz is not None)
    for kind, by_width in ((Kind.INT, _INTS), (Kind.FLOAT, _FLOATS)):
        if data_type in by_width.values():
            return LayoutColumn(column_id=0, kind=kind, width=data_type.bit_width // 8)
    return LayoutColumn(column_id=0, kind=next(kind for kind, plain in _PLAIN_TYPES.items() if plain == data_type))


def narrow_type(data_type: pa.DataType) -> pa.DataType:
    """Return the shortest type for a decimal, which DuckDB reads without a copy, and other types unchanged."""
    if not pa.types.is_decimal128(data_type) or data_type.precision > DECIMAL64_PRECISION_MAX:
        return data_type
    return (pa.decimal32 if data_type.precision <= DECIMAL32_PRECISION_MAX else pa.decimal64)(data_type.precision, data_type.scale)


def as_wide_type(array: pa.Array) -> pa.Array:
    """Convert an array back from its `narrow_type`."""
    is_narrow = pa.types.is_decimal32(array.type) or pa.types.is_decimal64(array.type)
    return array.cast(pa.decimal128(array.type.precision, array.type.scale)) if is_narrow else array


def as_narrow_type(array: pa.Array) -> pa.Array:
    """Convert an array to its `narrow_type`."""
    wanted = narrow_type(array.type)
    return array if wanted == array.type else array.cast(wanted)


def plain_spelling(value: decimal.Decimal) -> str:
    """Return the text of an unbounded decimal, without exponent.  Raises ValueError beyond PostgreSQL's limits."""
    if not value.is_finite():
        return "NaN" if value.is_nan() else "-Infinity" if value < 0 else "Infinity"
    # Most values need no more than this, which takes a fifth of the time.
    if value and len(text := str(value)) <= PLAIN_SCALE_MAX and "E" not in text and "e" not in text:
        return text
    _, digits, exponent = value.as_tuple()
    if not isinstance(exponent, int) or len(digits) + exponent > PLAIN_DIGITS_MAX or exponent < -PLAIN_SCALE_MAX:
        raise ValueError("more digits than numeric has")
    return format(value if value else value.copy_abs(), "f")


def datums_to_arrow(column: LayoutColumn, values: Sequence[Datum]) -> pa.Array:
    """Return datums as an Arrow array of a column's type.  Raises ValueRangeError if a value does not fit the column."""
    kind, to_type = column.kind, arrow_type(column)
    # Check the types first, because Arrow would accept 1.5 for an integer and bytes for a string.
    if not _PYTHON_TYPES[kind].issuperset(map(type, values)):
        raise ValueRangeError(f"a column of {to_type} holds {kind.name}s only: {sorted({type(value).__name__ for value in values})}")
    try:
        match kind:
            case Kind.DATE | Kind.TIME | Kind.TIMESTAMP:
                array = pa.array(values, pa.int32() if kind is Kind.DATE else pa.int64())
                if kind is Kind.TIME:
                    _check_times(values)
                return array.view(to_type)
            case Kind.INTERVAL:
                return pa.array([None if value is None else _to_month_day_nano(value) for value in values], to_type)
            case Kind.DECIMAL if column.is_unbounded:
                return pa.array([None if value is None else plain_spelling(value) for value in values], to_type)  # type: ignore[arg-type]
            case Kind.DECIMAL:
                return pa.array([_to_decimal(column, value) for value in values], to_type)
            case Kind.TEXT if any(value is not None and "\x00" in value for value in values):  # type: ignore[operator]
                raise ValueError("text with a NUL character")
            case Kind.FLOAT if column.width == 4:
                return _to_singles(values)
            case Kind.ARRAY:
                return _to_lists(column, values)
            case Kind.ROW:
                return pa.array([None if value is None else encode_composite(value) for value in values], to_type)
            case _:
                return pa.array(values, to_type, from_pandas=False)
    except (pa.ArrowException, TypeError, ValueError, AttributeError, ArithmeticError) as error:
        raise ValueRangeError(f"a column of {to_type} cannot hold one of its values: {error}") from error


_NULL = type(None)
_PYTHON_TYPES: Final[dict[Kind, frozenset[type]]] = {
    Kind.BOOL: frozenset({bool, _NULL}),
    Kind.FLOAT: frozenset({float, int, _NULL}),
    Kind.DECIMAL: frozenset({decimal.Decimal, _NULL}),
    Kind.TEXT: frozenset({str, _NULL}),
    Kind.BYTES: frozenset({bytes, _NULL}),
    Kind.INTERVAL: frozenset({tuple, _NULL}),
    Kind.UUID: frozenset({bytes, _NULL}),
    Kind.ARRAY: frozenset({tuple, ShapedArray, _NULL}),
    Kind.ROW: frozenset({tuple, _NULL}),
    **dict.fromkeys((Kind.INT, Kind.DATE, Kind.TIME, Kind.TIMESTAMP), frozenset({int, _NULL})),
}


def _to_singles(values: Sequence[Datum]) -> pa.Array:
    doubles = pa.array(values, pa.float64(), from_pandas=False)
    singles = doubles.cast(pa.float32(), safe=False)
    if not pc.is_inf(singles).equals(pc.is_inf(doubles)):
        raise ValueError("too large for a single")
    return singles


def _to_lists(column: LayoutColumn, values: Sequence[Any]) -> pa.Array:
    assert column.element is not None, column
    filler = FILLERS[column.element.kind]
    values = [None if value is None else listed(value, filler) for value in values]
    ends = np.cumsum([0, *(0 if value is None else len(value) for value in values)])
    if ends[-1] > INT32_MAX:
        raise ValueError(f"{ends[-1]} items in one column of a record batch")
    items = datums_to_arrow(column.element, [item for value in values if value is not None for item in value])
    nulls = pa.array([value is None for value in values], pa.bool_())
    return pa.ListArray.from_arrays(pa.array(ends, pa.int32()), items, type=arrow_type(column), mask=nulls)


def with_items(lists: pa.Array, items: pa.Array) -> pa.Array:
    """Return lists of the same lengths with other items, given one after another."""
    return lists_of(lengths_of_lists(lists), items, lists.is_null())


def lengths_of_lists(lists: pa.Array) -> Counts:
    """Return the length of each list, 0 for NULL."""
    lengths: Counts = lists.value_lengths().fill_null(0).to_numpy().astype(np.int64)
    return lengths


def lists_of(lengths: Counts, items: pa.Array, nulls: pa.Array | None = None) -> pa.Array:
    """Return lists of some lengths, whose items are given one after another."""
    ends = pa.array(np.append(0, np.cumsum(lengths)), pa.int32())
    return pa.ListArray.from_arrays(ends, items, type=pa.list_(items.type), mask=nulls)


def _check_times(values: Sequence[Any]) -> None:
    for value in values:
        if value is not None and not 0 <= value <= DAY_MICROSECONDS:
            raise ValueError(f"no time of day: {value} µs")


def _to_month_day_nano(value: Any) -> pa.MonthDayNano:
    months, days, microseconds = value
    if abs(microseconds) > INTERVAL_MICROSECONDS_MAX:
        raise ValueRangeError(INTERVAL_TOO_LONG)
    return pa.MonthDayNano((months, days, microseconds * 1000))


def _to_decimal(column: LayoutColumn, value: Any) -> Any:
    if value is None:
        return None
    if not value.is_finite():
        raise ValueError(f"{value} in a DECIMAL of fixed scale")
    # Set the scale here, because Arrow crashes on an exponent far out of its range.
    return EXACT.quantize(value, DECIMAL_UNITS[column.scale])


def check_type(kind: Kind, array: pa.Array) -> None:
    """Raise ValueRangeError unless the array has an Arrow type of the kind."""
    found = array.type
    match kind:
        case Kind.INT:
            fits = found in _INTS.values()
        case Kind.FLOAT:
            fits = found in _FLOATS.values()
        case Kind.DECIMAL:
            fits = found == pa.string() or pa.types.is_decimal128(found)
        case Kind.TIMESTAMP:
            fits = found in (pa.timestamp("us"), pa.timestamp("us", tz="UTC"))
        case Kind.ARRAY:
            fits = pa.types.is_list(found)
        case _:
            fits = found == _PLAIN_TYPES[kind]
    if not fits:
        raise ValueRangeError(f"an array of {found} for a column of kind {kind.name}")


def array_to_datums(column: LayoutColumn, array: pa.Array) -> list[Datum]:
    """Return the datums of an array, which may have any Arrow type of the column's kind.  Raises ValueRangeError."""
    if column.shape is not None:
        return _decoded_rows(column.shape, array)
    if column.kind is not Kind.ARRAY:
        return plain_datums(column.kind, array)
    check_type(column.kind, array)
    assert column.element is not None, column
    flat = array.flatten()
    items = iter(array_to_datums(column.element, flat))
    lists: list[Any] = [None if length is None else tuple(islice(items, length)) for length in array.value_lengths().to_pylist()]
    return [each and unlisted(each) for each in lists] if flat.null_count else lists


def _decoded_rows(shape: ValueShape, array: pa.Array) -> list[Datum]:
    check_type(Kind.ROW, array)
    decode = composite_decoder(shape)
    try:
        return [None if data is None else decode(data) for data in array.to_pylist()]
    except ValueError as error:
        raise ValueRangeError(f"not all are rows of the column's type: {error}") from error


def plain_datums(kind: Kind, array: pa.Array) -> list[Datum]:
    """Return the datums of an array of any kind but ARRAY and ROW.  Raises ValueRangeError."""
    check_type(kind, array)
    array = _with_integers(kind, array)
    match kind:
        case Kind.INTERVAL:
            return [None if value is None else _from_month_day_nano(value) for value in array.to_pylist()]
        case Kind.DECIMAL if not pa.types.is_decimal(array.type):
            return _spelled_decimals(array)
        case _:
            pass
    values: list[Datum] = array.to_pylist()
    return values


def least_and_most(kind: Kind, array: pa.Array) -> tuple[Datum, Datum]:
    """Return the least and the greatest value of an array; None if all are NULL.

    Texts compare by their bytes.  NaN is ignored.
    """
    least, most = pc.min_max(_with_integers(kind, array)).values()
    return least.as_py(), most.as_py()


def _with_integers(kind: Kind, array: pa.Array) -> pa.Array:
    """Return dates and times as integers, because Python's own types end with the year 9999."""
    match kind:
        case Kind.DATE:
            return array.view(pa.int32())
        case Kind.TIME | Kind.TIMESTAMP:
            return array.view(pa.int64())
    return array


def _from_month_day_nano(value: pa.MonthDayNano) -> Datum:
    months, days, nanoseconds = value
    microseconds, rest = divmod(nanoseconds, 1000)
    if rest:
        raise ValueRangeError(f"an interval of {nanoseconds} ns: the finest unit is the microsecond")
    return months, days, microseconds


def _spelled_decimals(array: pa.Array) -> list[Datum]:
    try:
        return [None if text is None else decimal.Decimal(text) for text in array.to_pylist()]
    except decimal.DecimalException as error:
        raise ValueRangeError(f"not all are numbers: {error}") from error


def rows_to_batch(columns: Sequence[LayoutColumn], names: Sequence[str], rows: Sequence[Sequence[Datum]]) -> pa.RecordBatch:
    """Return rows of datums as a record batch.  Raises ValueRangeError if a value does not fit its column."""
    by_column: Sequence[Sequence[Datum]] = list(zip(*rows)) if rows else [()] * len(columns)
    if len(by_column) != len(columns):
        raise ValueRangeError(f"rows of {len(by_column)} values for {len(columns)} columns")
    return batch_of([datums_to_arrow(column, values) for column, values in zip(columns, by_column)], names, len(rows))


def batch_of(arrays: Sequence[pa.Array], names: Sequence[str], rows: int) -> pa.RecordBatch:
    """Return a record batch of arrays.  It keeps the number of rows even without columns."""
    if arrays:
        return pa.record_batch(list(arrays), names=list(names))
    empty = pa.record_batch([pa.nulls(rows)], names=[""])
    return empty.select([])


def cast_array(array: pa.Array, source: LayoutColumn, target: LayoutColumn) -> pa.Array:
    """Convert an array to the type that a column has now, after it was widened.

    Raises ValueRangeError if a value does not fit, or if the kinds differ.
    """
    to_type = arrow_type(target)
    if array.type == to_type and source.kind is target.kind:
        return array
    check_kinds(source, target)
    # With a larger scale, Arrow writes small decimals with an exponent.
    if source.kind in (Kind.INT, Kind.FLOAT) or (target.is_unbounded and source.scale <= 6):
        try:
            return array.cast(to_type)
        except pa.ArrowInvalid as error:
            raise ValueRangeError(f"column {target.column_id} does not fit {to_type}: {error}") from error
    return datums_to_arrow(target, array_to_datums(source, array))


def parts_of(stored: pa.Array) -> tuple[npt.NDArray[np.int64], npt.NDArray[np.uint8]]:
    """Return the offsets of a large_binary array, one more than there are values, and its data."""
    _, offsets, data = stored.buffers()
    bounds = np.frombuffer(offsets, np.int64)[stored.offset : stored.offset + len(stored) + 1]
    return bounds, np.frombuffer(data, np.uint8) if data is not None else np.zeros(0, np.uint8)


def has_nul(texts: pa.Array) -> bool:
    """Return whether a text contains a NUL character.  The array must be valid UTF-8, where only a NUL has a zero byte."""
    if not len(texts):
        return False
    width = {pa.string(): np.int32, pa.large_string(): np.int64}.get(texts.type)
    if width is not None:
        _, offsets, data = texts.buffers()
        bounds: np.ndarray = np.frombuffer(offsets, width)
        used = np.frombuffer(data or b"", np.uint8)[bounds[texts.offset] : bounds[texts.offset + len(texts)]]
        # This takes a fiftieth of the time of a search in each value.  A zero byte may also be under a NULL, so search then.
        if not len(used) or used.min() != 0:
            return False
    return bool(pc.any(pc.match_substring(texts, "\0")).as_py())


def check_kinds(source: LayoutColumn, target: LayoutColumn) -> None:
    """Raise ValueRangeError if a stored column and the wanted one have different kinds."""
    if source.kind is not target.kind:
        raise ValueRangeError(f"column {target.column_id} is {source.kind.name} in this row, not {target.kind.name}")


def repeated(column: LayoutColumn, value: Datum, rows: int) -> pa.Array:
    """Return an array with the same value in every row."""
    return datums_to_arrow(column, [value]).take(np.zeros(rows, np.int64))
