"""Finds an Arrow type that holds the values of a column in all files, and converts the values to it.

    int32, int64        ─▶  int64                 date, timestamp[ms], timestamp[ns]   ─▶  timestamp[us]
    int64, uint64       ─▶  decimal(20, 0)        struct<a>, struct<a, b>              ─▶  struct<a, b>
    int64, double       ─▶  double                list<null>, list<int8>               ─▶  list<int8>

Invariants:
- Fields of structs match by name as columns do (`column_matching`).
- No number or time is rounded.  A value that the common type does not hold, such as a huge integer among doubles, raises an error.
- Text is never parsed, because "01067" would become 1067.  So text after another type is refused.
"""

import enum
from decimal import Decimal

import pyarrow as pa
import pyarrow.compute as pc

from dsdb.files.column_matching import matched
from dsdb.files.decimal_columns import DIGITS_MAX, WIDE_DIGITS_MAX
from dsdb.sql.rows.arrow_input import is_list
from dsdb.sql.rows.nested_leaves import parts_of, with_parts
from dsdb.storage.datum import INT32_MAX, INT64_MAX

_INTEGERS = (pa.int8(), pa.int16(), pa.int32(), pa.int64())
_DOUBLE_DIGITS = 15
"""A double holds every decimal of so many digits."""


class Family(enum.Enum):
    """Arrow types that differ only in their size, unit or layout."""

    NULL = enum.auto()
    BOOL = enum.auto()
    INTEGER = enum.auto()
    DECIMAL = enum.auto()
    FLOAT = enum.auto()
    TEXT = enum.auto()
    BINARY = enum.auto()
    UUID = enum.auto()
    DATE = enum.auto()
    TIME = enum.auto()
    TIMESTAMP = enum.auto()
    TIMESTAMPTZ = enum.auto()
    DURATION = enum.auto()
    LIST = enum.auto()
    STRUCT = enum.auto()
    MAP = enum.auto()
    OTHER = enum.auto()


_TESTS = (
    (pa.types.is_null, Family.NULL),
    (pa.types.is_boolean, Family.BOOL),
    (pa.types.is_integer, Family.INTEGER),
    (pa.types.is_decimal, Family.DECIMAL),
    (pa.types.is_floating, Family.FLOAT),
    (lambda kind: kind in (pa.string(), pa.large_string(), pa.string_view()), Family.TEXT),
    (lambda kind: kind == pa.binary(16), Family.UUID),
    (lambda kind: kind in (pa.binary(), pa.large_binary(), pa.binary_view()) or pa.types.is_fixed_size_binary(kind), Family.BINARY),
    (pa.types.is_date, Family.DATE),
    (pa.types.is_time, Family.TIME),
    (lambda kind: pa.types.is_timestamp(kind) and kind.tz is None, Family.TIMESTAMP),
    (pa.types.is_timestamp, Family.TIMESTAMPTZ),
    (pa.types.is_duration, Family.DURATION),
    (is_list, Family.LIST),
    (pa.types.is_struct, Family.STRUCT),
    (pa.types.is_map, Family.MAP),
)
NUMBERS = frozenset({Family.INTEGER, Family.DECIMAL, Family.FLOAT})
_MOMENTS = frozenset({Family.DATE, Family.TIMESTAMP, Family.TIMESTAMPTZ})
_SPELLED = NUMBERS | _MOMENTS | {Family.BOOL, Family.TIME, Family.BINARY, Family.TEXT}
"""A column of text takes these in later files, as DuckDB spells them."""


class NoCommonTypeError(Exception):
    """No type holds the values of two types."""


def family_of(kind: pa.DataType) -> Family:
    """Return the family of a type."""
    kind = _plain(kind)
    return next((family for matches, family in _TESTS if matches(kind)), Family.OTHER)


def item_family_of(kind: pa.DataType) -> Family:
    """Return the family of the items of a list, at any depth, or else of the type itself."""
    return item_family_of(_plain(kind).value_type) if family_of(kind) is Family.LIST else family_of(kind)


def _plain(kind: pa.DataType) -> pa.DataType:
    """Return the type of a dictionary's values, or that which stores UUIDs or JSON."""
    if pa.types.is_dictionary(kind):
        return _plain(kind.value_type)
    return kind.storage_type if getattr(kind, "extension_name", None) in ("arrow.uuid", "arrow.json") else kind


def common_type(earlier: pa.DataType, later: pa.DataType) -> pa.DataType:
    """Return the type for a column that has these types in two files.  Raises NoCommonTypeError."""
    if earlier == later:
        return earlier
    earlier, later = _plain(earlier), _plain(later)
    first, second = family_of(earlier), family_of(later)
    if earlier == later or second is Family.NULL:
        return earlier
    if first is Family.NULL:
        return later
    if first is Family.TEXT and second in _SPELLED:
        return pa.large_string()
    if {first, second} <= NUMBERS | {Family.BOOL}:
        return _common_number([pa.int8() if pa.types.is_boolean(kind) else kind for kind in (earlier, later)])
    if {first, second} <= _MOMENTS:
        # Prefer a zone other than UTC, so that a column without a zone still refuses its times.
        zones = sorted({kind.tz for kind in (earlier, later) if getattr(kind, "tz", None)}, key=lambda zone: (zone == "UTC", zone))
        return pa.date32() if first is second is Family.DATE else pa.timestamp("us", zones[0] if zones else None)
    if {first, second} <= {Family.BINARY, Family.UUID}:
        return pa.large_binary()
    if first is not second:
        raise NoCommonTypeError
    return _common_in_family(first, earlier, later)


def _common_in_family(family: Family, earlier: pa.DataType, later: pa.DataType) -> pa.DataType:
    match family:
        case Family.TIME:
            return pa.time64("us")
        case Family.DURATION:
            return pa.duration("us")
        case Family.LIST:
            return pa.list_(common_type(earlier.value_type, later.value_type))
        case Family.MAP:
            return pa.map_(common_type(earlier.key_type, later.key_type), common_type(earlier.item_type, later.item_type))
        case Family.STRUCT:
            names = {own: name for name, own in matched(earlier.names, later.names).items()}
            kinds = {field.name: field.type for field in earlier}
            for field in later:
                name = names.get(field.name, field.name)
                kinds[name] = common_type(kinds.get(name, field.type), field.type)
            return pa.struct(kinds.items())
        case _:
            raise NoCommonTypeError


def _common_number(kinds: list[pa.DataType]) -> pa.DataType:
    if any(map(pa.types.is_floating, kinds)):
        return pa.float32() if all(kind in (pa.float16(), pa.float32()) for kind in kinds) else pa.float64()
    if all(map(pa.types.is_integer, kinds)):
        bits = max(kind.bit_width + pa.types.is_unsigned_integer(kind) for kind in kinds)
        return next((kind for kind in _INTEGERS if kind.bit_width >= bits), pa.decimal128(20, 0))
    whole, scale = max(map(_whole_digits, kinds)), max(getattr(kind, "scale", 0) for kind in kinds)
    if whole + scale > WIDE_DIGITS_MAX:
        raise NoCommonTypeError
    return (pa.decimal128 if whole + scale <= DIGITS_MAX else pa.decimal256)(whole + scale, scale)


def _whole_digits(kind: pa.DataType) -> int:
    """Return the most digits before the point that an integer or a decimal has."""
    if pa.types.is_decimal(kind):
        return int(kind.precision - kind.scale)
    return len(str(2 ** (kind.bit_width - pa.types.is_signed_integer(kind))))


def converted(values: pa.Array, wanted: pa.DataType) -> pa.Array:
    """Convert values to a type that `common_type` has returned for theirs.  Raises ValueError, ArrowException."""
    if values.type == wanted:
        return values
    if values.null_count == len(values):
        return pa.nulls(len(values), wanted)
    if pa.types.is_dictionary(values.type):
        # Arrow cannot take from string views, which Polars' categories have.
        plain = values.dictionary.cast(pa.large_string()) if values.type.value_type == pa.string_view() else values.dictionary
        return converted(plain.take(values.indices), wanted)
    if isinstance(values, pa.ExtensionArray):
        return converted(values.storage, wanted)
    if pa.types.is_struct(wanted):
        parts = dict(zip(values.type.names, parts_of(values)))
        own = {name: parts[there] for name, there in matched(wanted.names, values.type.names).items()}
        fields = [converted(own.get(field.name, pa.nulls(len(values))), field.type) for field in wanted]
        return pa.StructArray.from_arrays(fields, names=wanted.names, mask=values.is_null())
    if pa.types.is_nested(wanted):
        kinds = [wanted.key_type, wanted.item_type] if pa.types.is_map(wanted) else [wanted.value_type]
        return with_parts(values, [converted(part, kind) for part, kind in zip(parts_of(values), kinds)])
    return _converted_leaves(values, wanted)


def _converted_leaves(values: pa.Array, wanted: pa.DataType) -> pa.Array:
    if pa.types.is_boolean(values.type) and family_of(wanted) in NUMBERS:
        values = values.cast(pa.int8())
    if pa.types.is_float16(values.type):
        values = values.cast(pa.float32())
    if family_of(wanted) is Family.TEXT:
        return _as_texts(values).cast(wanted)
    if pa.types.is_timestamp(wanted):
        return as_timestamps(values, wanted)
    if pa.types.is_temporal(wanted):
        _refuse_nanoseconds(values)
    if pa.types.is_floating(wanted) and not pa.types.is_floating(values.type):
        return _as_doubles(values)
    return values.cast(wanted)


def _as_texts(values: pa.Array) -> pa.Array:
    """Spell values as DuckDB does: 1.0 with its point, decimals without an exponent, and times without zeros at their end."""
    family = family_of(values.type)
    if family is Family.TIMESTAMPTZ:
        values = values.view(pa.timestamp(values.type.unit))
    texts = values.cast(pa.large_string())
    if family in (Family.FLOAT, Family.DECIMAL):
        is_float = family is Family.FLOAT
        return pa.array([text and (repr(float(text)) if is_float else f"{Decimal(text):f}") for text in texts.to_pylist()], texts.type)
    if family in (Family.TIME, Family.TIMESTAMP, Family.TIMESTAMPTZ):
        texts = pc.replace_substring_regex(texts, r"\.0+$|(\.\d*[1-9])0+$", r"\1")
    return pc.replace_substring_regex(texts, r"(\d)$", r"\1+00") if family is Family.TIMESTAMPTZ else texts


def _refuse_nanoseconds(times: pa.Array) -> None:
    if getattr(times.type, "unit", None) == "ns" and (times.view(pa.int64()).fill_null(0).to_numpy() % 1000).any():
        raise ValueError("it has nanoseconds, and SQL's times have microseconds")


def as_timestamps(values: pa.Array, wanted: pa.DataType) -> pa.Array:
    """Convert dates or timestamps, which may be infinite, to another unit or zone.  Raises ValueError, ArrowException."""
    numbers, infinity = (values.view(pa.int32()), INT32_MAX) if values.type == pa.date32() else (values.view(pa.int64()), INT64_MAX)
    is_infinite = pc.is_in(numbers, pa.array([infinity, -infinity], numbers.type))
    finite = pc.if_else(is_infinite, pa.scalar(None, values.type), values)
    _refuse_nanoseconds(finite)
    scaled = finite.cast(pa.timestamp(wanted.unit)).view(pa.int64())
    return pc.if_else(is_infinite, pc.multiply(pc.sign(numbers).cast(pa.int64()), INT64_MAX), scaled).view(wanted)


def _as_doubles(numbers: pa.Array) -> pa.Array:
    """Convert integers or decimals.  Raises ValueError if a double has other digits."""
    # Arrow's own cast of a decimal may miss the nearest double.
    texts = numbers.cast(pa.string())
    for text in texts.filter(pc.greater(pc.binary_length(texts), _DOUBLE_DIGITS)).unique().to_pylist():
        if Decimal(text) not in (Decimal(repr(float(text))), Decimal.from_float(float(text))):
            raise ValueError(f"{text} has too many digits")
    return texts.cast(pa.float64())
