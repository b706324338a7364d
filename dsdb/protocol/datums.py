"""The encoding of values: each type uses a native form of msgpack, so that the common types need no conversion.

    kind                                   on the wire
    BOOL INT FLOAT TEXT BYTES UUID         unchanged
    DATE TIME TIMESTAMP                    int, the datum itself
    DECIMAL                                text: exact, with all its digits
    INTERVAL                               array of months, days, microseconds
    ARRAY ROW                              array of its items
    an ARRAY that is not flat              in results a map (`ShapedArray`); in parameters nested arrays
    any                                    nil is NULL

Types are sent separately, as a result's columns or one byte per parameter, so values do not carry them.  The byte is the type's number,
with `ARRAY_BIT` for an array of that type.  Encoding needs no code here,
because msgspec writes a Decimal as text and a tuple as an array.
"""

import decimal
import functools
from collections.abc import Callable, Sequence
from typing import Any

from dsdb.protocol.errors import ProtocolError
from dsdb.protocol.messages import Column
from dsdb.sql.types.builtin.vectors import VectorType
from dsdb.sql.types.record_format import shape_of
from dsdb.sql.types.sql_type import DEFINITIONS, SqlType, TypeDefinition, TypeName, array_of
from dsdb.storage.arrays import from_nested, from_wire, map_items, shaped_like
from dsdb.storage.datum import DAY_MICROSECONDS, INT64_MAX, INT64_MIN, Datum, Kind
from dsdb.storage.encoding.composite_codec import composite_decoder, encode_composite

DECIMAL_DIGITS_MAX = 20_000
"""Maximum number of digits of a decimal, before and after its point together, including those that its exponent adds."""
_INT32_MAX = 2**31 - 1

ARRAY_BIT = 0x80
_SQL_TYPES: dict[int, SqlType] = {int(name): SqlType(name) for name, each in DEFINITIONS.items() if not each.is_generic}
_SQL_TYPES |= {number | ARRAY_BIT: array_of(sql_type) for number, sql_type in _SQL_TYPES.items()}


def type_number(sql_type: SqlType) -> int:
    """Return the byte for the type of a parameter."""
    return int(sql_type.name) if sql_type.element is None else int(sql_type.element.name) | ARRAY_BIT


@functools.lru_cache(maxsize=1_024)
def parameter_types(types: bytes) -> tuple[SqlType, ...]:
    """Decode the types of parameters.  Raises ProtocolError."""
    try:
        return tuple(_SQL_TYPES[number] for number in types)
    except KeyError as error:
        raise ProtocolError(f"{error.args[0]} is not the number of a type") from None


def parameter_datums(types: Sequence[SqlType], values: Sequence[Any]) -> list[Datum]:
    """Check the values of parameters and return them as datums.  Raises ProtocolError, and the errors of `parse_text` for JSON."""
    if len(types) != len(values):
        raise ProtocolError(f"{len(values)} values for {len(types)} parameters")
    datums = list(values)
    for at, value in enumerate(values):
        name = types[at].name
        if type(value) is int and name in _INTEGER_TYPES and INT64_MIN <= value <= INT64_MAX:
            continue
        if not (type(value) is str and name in _TEXT_TYPES and "\0" not in value):
            datums[at] = _parameter(types[at], value)
    return datums


def column_datums(sql_type: SqlType, values: list[Any]) -> Sequence[Datum]:
    """Check many values of one parameter and return them as datums.  Raises as `parameter_datums` does."""
    kind, classes = sql_type.kind, set(map(type, values))
    if classes == {int} and kind in (Kind.INT, Kind.TIMESTAMP) and min(values) >= INT64_MIN and max(values) <= INT64_MAX:
        return values
    if classes == {float} and kind is Kind.FLOAT:
        return values
    if classes == {str} and sql_type.definition.takes_any_text and "\0" not in "".join(values):
        return values
    check = _PARAMETER_FORMS[sql_type.name] if sql_type.element is None else functools.partial(_parameter, sql_type)
    return [None if value is None else check(value) for value in values]


def _parameter(sql_type: SqlType, value: Any) -> Datum:
    if value is None:
        return None
    if sql_type.element is None:
        return _PARAMETER_FORMS[sql_type.name](value)
    if type(value) is not list:
        raise ProtocolError(f"a parameter holds {type(value).__name__} where an array is expected")
    if list not in set(map(type, value)):
        return tuple(column_datums(sql_type.element, value))
    # An interval is itself an array of three numbers.
    is_interval = sql_type.element.kind is Kind.INTERVAL
    try:
        array = from_nested(value, lambda part: type(part) is list and not (is_interval and part and type(part[0]) is int))
    except ValueError as error:
        raise ProtocolError(f"a parameter holds no array: {error}") from None
    return shaped_like(array, column_datums(sql_type.element, list(array)))


def row_datums(columns: Sequence[Column], rows: list[tuple[Any, ...]]) -> list[tuple[Datum, ...]]:
    """Convert the rows of a message to datums."""
    readers = {at: reader for at, column in enumerate(columns) if (reader := _reader(column.type)) is not None}
    if not readers:
        return rows
    return [tuple(readers[at](value) if at in readers and value is not None else value for at, value in enumerate(row)) for row in rows]


def _reader(sql_type: SqlType) -> Callable[[Any], Datum] | None:
    """Return the function that converts a value of a row to its datum; None if it is one already."""
    if sql_type.is_row:
        decode = composite_decoder(shape_of(sql_type))
        return lambda row: decode(encode_composite(row))
    if sql_type.element is None:
        return _ROW_FORMS.get(sql_type.kind)
    read = _reader(sql_type.element)
    return from_wire if read is None else lambda items: map_items(read, from_wire(items))


def _exact_type(wanted: type[bool] | type[float] | type[bytes]) -> Callable[[Any], Datum]:
    def check(value: Any) -> Datum:
        if type(value) is wanted:
            return value
        raise ProtocolError(f"a parameter holds {type(value).__name__} where {wanted.__name__} is expected")

    return check


def _between(low: int, high: int) -> Callable[[Any], Datum]:
    def check(value: Any) -> Datum:
        if type(value) is not int or not low <= value <= high:
            raise ProtocolError(f"a parameter holds {value!r:.40} where an integer from {low} to {high} is expected")
        return value

    return check


def _text(value: Any) -> str:
    if type(value) is not str or "\0" in value:
        raise ProtocolError("a parameter holds no text, or text with a NUL character")
    return value


def _decimal(value: Any) -> Datum:
    try:
        number = decimal.Decimal(value) if type(value) is str else None
    except decimal.InvalidOperation:
        number = None
    if number is None or number.is_snan() or abs(number.adjusted()) + len(value) > DECIMAL_DIGITS_MAX:
        raise ProtocolError(f"a parameter holds {value!r:.40} where a decimal is expected")
    return number


def _interval(value: Any) -> Datum:
    if type(value) is not list or len(value) != 3:
        raise ProtocolError("a parameter holds no interval of three parts")
    months, days, microseconds = value
    for part, limit in ((months, _INT32_MAX), (days, _INT32_MAX), (microseconds, INT64_MAX)):
        if type(part) is not int or abs(part) > limit:
            raise ProtocolError(f"a parameter holds an interval with {part!r:.40} in it")
    return (months, days, microseconds)


def _uuid(value: Any) -> Datum:
    if type(value) is not bytes or len(value) != 16:
        raise ProtocolError("a parameter holds no UUID of 16 bytes")
    return value


_PARAMETER_KINDS: dict[Kind, Callable[[Any], Datum]] = {
    Kind.BOOL: _exact_type(bool),
    Kind.INT: _between(INT64_MIN, INT64_MAX),
    Kind.FLOAT: _exact_type(float),
    Kind.DECIMAL: _decimal,
    Kind.TEXT: _text,
    Kind.BYTES: _exact_type(bytes),
    Kind.DATE: _between(-_INT32_MAX, _INT32_MAX),
    Kind.TIME: _between(0, DAY_MICROSECONDS),
    Kind.TIMESTAMP: _between(INT64_MIN, INT64_MAX),
    Kind.INTERVAL: _interval,
    Kind.UUID: _uuid,
}


def _parsed(sql_type: SqlType, value: Any) -> Datum:
    return sql_type.definition.parse(_text(value), sql_type)


def _is_sent_as_text(definition: TypeDefinition) -> bool:
    """Tell whether a parameter is sent in its text form, because not every datum of its kind is a value of the type."""
    return isinstance(definition, VectorType) or (definition.kind is Kind.TEXT and not definition.takes_any_text)


_PARAMETER_FORMS: dict[TypeName, Callable[[Any], Datum]] = {
    name: functools.partial(_parsed, SqlType(name)) if _is_sent_as_text(each) else _PARAMETER_KINDS[each.kind]
    for name, each in DEFINITIONS.items()
    if not each.is_generic
}

_INTEGER_TYPES = {name for name, check in _PARAMETER_FORMS.items() if check is _PARAMETER_KINDS[Kind.INT]}
_TEXT_TYPES = {name for name, check in _PARAMETER_FORMS.items() if check is _text}
"""The types whose valid values are their datums."""

_ROW_FORMS: dict[Kind, Callable[[Any], Datum]] = {Kind.DECIMAL: decimal.Decimal, Kind.INTERVAL: tuple}
