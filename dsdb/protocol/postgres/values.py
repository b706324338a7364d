"""Encodes and decodes values as PostgreSQL does, as text and in binary.

    binary form             types
    big-endian integer      BOOL (1 byte), SMALLINT, INT, BIGINT; DATE, TIME, TIMESTAMP since 2000-01-01
    IEEE 754                REAL, DOUBLE PRECISION
    groups of four digits   DECIMAL: number of groups, weight of the first, sign, digits after the point, groups
    bytes                   TEXT, VARCHAR, CHAR, BYTEA, UUID
    three integers          INTERVAL: microseconds, days, months
    length, packed bits     BIT, VARBIT
    1, text                 JSONB; JSON is text

Not here: the text forms themselves (`dsdb.sql.types.text_format`).
"""

import struct
from collections.abc import Callable
from decimal import Decimal
from functools import partial
from typing import Any

import numpy as np

from dsdb.protocol.postgres.errors import InvalidBinaryError
from dsdb.protocol.postgres.frames import decode_value
from dsdb.protocol.postgres.messages import ColumnDescription
from dsdb.protocol.postgres.row_values import row_receiver, row_sender
from dsdb.sql.bind.scalars.session_formats import Formats, in_formats, text_parser
from dsdb.sql.catalog.object_ids import FIRST_OID, type_oid
from dsdb.sql.errors import DatatypeMismatchError, DatetimeOverflowError, FeatureNotSupportedError, ProtocolViolationError
from dsdb.sql.functions.strings import escaped
from dsdb.sql.functions.time_zones import text_in_zone
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sql.types.array_format import other_first_subscript, several_dimensions, text_of_items
from dsdb.sql.types.long_arrays import parse_long_array
from dsdb.sql.types.record_format import row_writer
from dsdb.sql.types.sql_type import (
    BIGINT,
    INT,
    JSON,
    JSONB,
    OBJECT_NAMES,
    SMALLINT,
    UNKNOWN,
    VECTORS,
    SqlType,
    TypeName,
    array_of,
)
from dsdb.sql.types.text_format import fit_decimal, format_text, parse_text, text_writer
from dsdb.sql.types.type_ids import ENTRIES, TYPE_IDS, entry_of, type_modifier
from dsdb.storage.datum import CALENDAR_BOUNDS, DAY_MICROSECONDS, INFINITIES, INT32_MAX, INT64_MAX, INT64_MIN, Datum, Kind

_WITHOUT_VALUES = frozenset({TypeName.UNKNOWN, TypeName.RECORD, TypeName.ENUM, *OBJECT_NAMES})
"""Types that no parameter has: the context decides on texts, and an enum has an oid of its own."""
_SQL_TYPES = {number: SqlType(name) for name, number in TYPE_IDS.items() if name not in _WITHOUT_VALUES}
_SQL_TYPES |= {ENTRIES[item.name].array: array_of(item) for item in _SQL_TYPES.values()}
DAYS_TO_2000 = 10_957
"""From 1970-01-01, where dsdb's dates begin, to 2000-01-01, where PostgreSQL's do."""
_MICROSECONDS_TO_2000 = DAYS_TO_2000 * DAY_MICROSECONDS
_JSONB_VERSION = b"\x01"
"""First byte of a JSONB, before its text."""
_INFINITY, _NEGATIVE_INFINITY = 0xD000, 0xF000
_NEGATIVE, _NAN = 0x4000, 0xC000
_XML_ID, _UNKNOWN_ID = 142, 705
_LENGTH = struct.Struct(">i")
_ARRAY_HEAD_BYTES = 20
_BULK_ITEMS_MIN = 32
"""For shorter arrays the calls of NumPy cost more than they save."""
_NUMBER_FORMS = {
    TypeName.SMALLINT: (">i2", 0),
    TypeName.INT: (">i4", 0),
    TypeName.BIGINT: (">i8", 0),
    TypeName.REAL: (">f4", 0),
    TypeName.DOUBLE: (">f8", 0),
    TypeName.DATE: (">i4", DAYS_TO_2000),
    TypeName.TIMESTAMP: (">i8", _MICROSECONDS_TO_2000),
    TypeName.TIMESTAMPTZ: (">i8", _MICROSECONDS_TO_2000),
}
"""NumPy's type of binary values, and the number to add to them."""


def sql_type(type_id: int) -> SqlType:
    """Return the type with an object id; UNKNOWN if the context must decide, as for ids that dsdb does not have."""
    return _SQL_TYPES.get(type_id, UNKNOWN)


def describe_column(column: ResultColumn, *, is_binary: bool) -> ColumnDescription:
    """Describe a column of a result."""
    type_ = column.type
    entry = entry_of(type_)
    modifier = -1 if type_.name is TypeName.INTERVAL else type_modifier(type_)
    return ColumnDescription(
        name=column.name,
        type_id=type_oid(type_),
        size=entry.size,
        modifier=modifier,
        is_binary=is_binary,
        relation=column.relation,
        attribute=column.attribute,
    )


# Encoding.


def encoder(type_: SqlType, formats: Formats, *, is_binary: bool) -> Callable[[Any], bytes]:
    """Return the function that encodes values of a type, which are not None.  Raises FeatureNotSupportedError."""
    if type_.name in VECTORS and not is_binary:
        return lambda value: format_text(value, type_).encode()
    if type_.element is not None:
        return _array_encoder(type_.element, formats, is_binary=is_binary)
    name, (zone, output) = type_.name, formats
    if type_.is_row:
        return _row_encoder(type_, formats, is_binary=is_binary)
    if is_binary:
        return _ENCODERS[name] if type_.labels is None else lambda value: format_text(value, type_).encode()
    if name is TypeName.TIMESTAMPTZ and zone != "UTC":
        return lambda value: text_in_zone(f":{zone}", value).encode()
    if name is TypeName.BYTEA and output == "escape":
        return lambda value: escaped(value).encode()
    if type_.is_text or type_.is_bits or type_.is_json:
        return str.encode
    if type_.is_integer:
        return b"%d".__mod__
    write = text_writer(type_)
    return lambda value: write(value).encode()


def _row_encoder(type_: SqlType, formats: Formats, *, is_binary: bool) -> Callable[[Any], bytes]:
    def field_writer(field: SqlType) -> Callable[[Any], str]:
        encode = encoder(field, formats, is_binary=False)
        return lambda value: encode(value).decode()

    if is_binary:
        return row_sender(type_, lambda field: encoder(field, formats, is_binary=True))
    write = row_writer(type_, field_writer)
    return lambda row: write(row).encode()


def _array_encoder(element: SqlType, formats: Formats, *, is_binary: bool) -> Callable[[Any], bytes]:
    encode = encoder(element, formats, is_binary=is_binary)
    if not is_binary:
        return lambda items: text_of_items([None if item is None else encode(item).decode() for item in items]).encode()

    def encode_items(items: Any) -> bytes:
        head = struct.pack(">iii", 1 if items else 0, None in items, type_oid(element))
        parts = [head, struct.pack(">ii", len(items), 1)] if items else [head]
        for item in items:
            data = b"" if item is None else encode(item)
            parts += [struct.pack(">i", -1 if item is None else len(data)), data]
        return b"".join(parts)

    return encode_items


def _encode_decimal(value: Decimal) -> bytes:
    if not value.is_finite():
        return struct.pack(">hhHh", 0, 0, _NAN if value.is_nan() else _INFINITY if value > 0 else _NEGATIVE_INFINITY, 0)
    sign, digits, exponent = value.as_tuple()
    assert isinstance(exponent, int), "a finite number has one"
    scale = max(-exponent, 0)
    text = "".join(map(str, digits)) + "0" * max(exponent, 0)
    # Both sides of the point are filled up to whole groups.
    text = text.rjust(scale + 1, "0")
    whole, fraction = text[: len(text) - scale], text[len(text) - scale :]
    whole = whole.rjust(-(-len(whole) // 4) * 4, "0")
    fraction = fraction.ljust(-(-len(fraction) // 4) * 4, "0")
    groups = [int((whole + fraction)[at : at + 4]) for at in range(0, len(whole) + len(fraction), 4)]
    weight = len(whole) // 4 - 1
    while groups and not groups[0]:
        del groups[0]
        weight -= 1
    while groups and not groups[-1]:
        del groups[-1]
    return struct.pack(f">hhHh{len(groups)}h", len(groups), weight if groups else 0, _NEGATIVE if sign and groups else 0, scale, *groups)


def _encode_bits(value: str) -> bytes:
    size = -(-len(value) // 8)
    return struct.pack(">i", len(value)) + int(value.ljust(size * 8, "0") or "0", 2).to_bytes(size, "big")


def _encode_interval(value: tuple[int, int, int]) -> bytes:
    months, days, microseconds = value
    return struct.pack(">qii", microseconds, days, months)


def _encode_timestamp(value: int) -> bytes:
    if abs(value) == INFINITIES[Kind.TIMESTAMP]:
        return struct.pack(">q", INT64_MAX if value > 0 else INT64_MIN)
    return struct.pack(">q", value - _MICROSECONDS_TO_2000)


def _encode_date(value: int) -> bytes:
    if abs(value) == INFINITIES[Kind.DATE]:
        return struct.pack(">i", INT32_MAX if value > 0 else -INT32_MAX - 1)
    return struct.pack(">i", value - DAYS_TO_2000)


_ENCODERS: dict[TypeName, Callable[[Any], bytes]] = {
    TypeName.BOOL: lambda value: b"\x01" if value else b"\x00",
    TypeName.SMALLINT: struct.Struct(">h").pack,
    TypeName.INT: struct.Struct(">i").pack,
    TypeName.BIGINT: struct.Struct(">q").pack,
    TypeName.REAL: struct.Struct(">f").pack,
    TypeName.DOUBLE: struct.Struct(">d").pack,
    TypeName.DECIMAL: _encode_decimal,
    TypeName.TEXT: str.encode,
    TypeName.VARCHAR: str.encode,
    TypeName.CHAR: str.encode,
    TypeName.UNKNOWN: str.encode,
    TypeName.BYTEA: bytes,
    TypeName.DATE: _encode_date,
    TypeName.TIME: struct.Struct(">q").pack,
    TypeName.TIMESTAMP: _encode_timestamp,
    TypeName.TIMESTAMPTZ: _encode_timestamp,
    TypeName.INTERVAL: _encode_interval,
    TypeName.UUID: bytes,
    TypeName.BIT: _encode_bits,
    TypeName.VARBIT: _encode_bits,
    TypeName.JSON: str.encode,
    TypeName.JSONB: lambda value: _JSONB_VERSION + value.encode(),
    **dict.fromkeys((TypeName.OID, *OBJECT_NAMES), struct.Struct(">I").pack),
    TypeName.NAME: str.encode,
    TypeName.INTERNAL_CHAR: str.encode,
}


# Decoding.


_DIGITS_MAX = {SMALLINT: 4, INT: 9, BIGINT: 18}
"""Any number of so many digits fits the type."""


def decode_parameter(data: bytes, type_: SqlType, formats: Formats, *, is_binary: bool, number: int) -> Datum:
    """Decode a parameter.  Raises InvalidBinaryError, and the errors of `parse_text`.  number: of the parameter, for errors."""
    if not is_binary:
        if data.isdigit() and len(data) <= _DIGITS_MAX.get(type_, 0):
            return int(data)
        text = decode_value(data)
        if type_.element is not None and (items := parse_long_array(text, type_)) is not None:
            return items
        if (type_.element or type_).name in (TypeName.TIMESTAMPTZ, TypeName.RECORD):
            with in_formats(formats):
                return text_parser(type_)(text)
        return parse_text(text, type_)
    try:
        return (_PLAIN_DECODERS.get(type_) or binary_decoder(type_))(data)
    except InvalidBinaryError:
        if len(data) < entry_of(type_).size:
            raise ProtocolViolationError("insufficient data left in message") from None
        raise InvalidBinaryError(f"incorrect binary data format in bind parameter {number}") from None


def check_binary_type(type_id: int, wanted: SqlType, *, number: int) -> None:
    """Refuse a binary parameter of a type that `sql_type` lacks, unless its bytes mean the same as the type that its place wants.

    Raises FeatureNotSupportedError.
    """
    is_text = type_id == _XML_ID or type_id >= FIRST_OID
    if type_id not in (0, _UNKNOWN_ID, type_oid(wanted)) and not (is_text and wanted.is_text):
        message = f"binary parameter ${number} has the type with oid {type_id}, which cannot be read as {wanted}"
        raise FeatureNotSupportedError(message, hint="Send it as text.")


def binary_decoder(type_: SqlType) -> Callable[[bytes], Datum]:
    """Return the function that decodes binary values of a type.  It raises InvalidBinaryError, DatetimeOverflowError."""
    if type_.labels is not None:
        return lambda data: parse_text(decode_value(data), type_)
    if type_.element is not None:
        return partial(_decode_array, type_.element, binary_decoder(type_.element))
    if type_.is_row:
        return row_receiver(type_, binary_decoder)
    read, bounds = _DECODERS[type_.name], CALENDAR_BOUNDS.get(type_.kind)

    def decode(data: bytes) -> Datum:
        try:
            value = read(data)
        except (struct.error, ValueError, IndexError):
            raise InvalidBinaryError(f"incorrect binary data format for {type_}") from None
        if bounds is not None and isinstance(value, int) and not bounds[0] <= value <= bounds[1]:
            infinity = INFINITIES.get(type_.kind)
            if infinity is None or abs(value) != infinity:
                raise DatetimeOverflowError(f"{type_} out of range")
        return value

    return decode


def _decode_array(element: SqlType, decode: Callable[[bytes], Datum], data: bytes) -> Datum:
    items: list[Datum] = []
    try:
        dimensions, flags, item_id = struct.unpack_from(">iiI", data)
        if dimensions < 0 or flags not in (0, 1):
            raise InvalidBinaryError("incorrect binary data format for an array")
        _check_item_type(item_id, element)
        if dimensions > 1:
            raise several_dimensions()
        count, first, at = (*struct.unpack_from(">ii", data, 12), 20) if dimensions else (0, 1, 12)
        if first != 1:
            raise other_first_subscript(first)
        if (numbers := _decode_numbers(element, data, count)) is not None:
            return numbers
        read_length = _LENGTH.unpack_from
        for _ in range(count):
            (length,) = read_length(data, at)
            at += 4
            items.append(None if length < 0 else decode(data[at : at + length]))
            at += max(length, 0)
    except struct.error:
        at = -1
    if at != len(data):
        raise InvalidBinaryError("incorrect binary data format for an array")
    return tuple(items)


def _decode_numbers(element: SqlType, data: bytes, count: int) -> Datum:
    """Decode a long array of numbers or times in bulk.  Return None if it has a NULL, or an item that needs a closer look."""
    form, shift = _NUMBER_FORMS.get(element.name, ("", 0))
    if not form or count < _BULK_ITEMS_MIN:
        return None
    layout = np.dtype([("length", ">i4"), ("value", form)])
    if len(data) != _ARRAY_HEAD_BYTES + count * layout.itemsize:
        return None
    items = np.frombuffer(data, layout, offset=_ARRAY_HEAD_BYTES)
    values = items["value"]
    if (items["length"] != values.itemsize).any():
        return None
    if shift:
        least, most = CALENDAR_BOUNDS[element.kind]
        if int(values.min()) + shift < least or int(values.max()) + shift > most:
            return None
        values = values + shift
    return tuple(values.tolist())


def _check_item_type(item_id: int, element: SqlType) -> None:
    """Refuse items of another type.  As in PostgreSQL, the oids of users' types are not compared, because they differ between clusters."""
    wanted_id = type_oid(element)
    if item_id != wanted_id and max(item_id, wanted_id) < FIRST_OID and not (element.is_text and sql_type(item_id).is_text):
        raise DatatypeMismatchError(f"binary data has array element type {item_id} instead of expected {wanted_id} ({element})")


def _unpacker(form: str) -> Callable[[bytes], Any]:
    packed = struct.Struct(form)
    return lambda data: packed.unpack(data)[0]


def _moment_reader(form: str, shift: int, infinity: int) -> Callable[[bytes], int]:
    """Return the function that reads a date or timestamp, of which the greatest and least number are infinite."""
    packed = struct.Struct(form)

    def read(data: bytes) -> int:
        (value,) = packed.unpack(data)
        return infinity if value == infinity else -infinity if value == -infinity - 1 else int(value) + shift

    return read


def _decode_bool(data: bytes) -> bool:
    (value,) = data
    return bool(value)


def _decode_text(data: bytes) -> Datum:
    return decode_value(data)


def _decode_time(data: bytes) -> int:
    (value,) = struct.unpack(">q", data)
    if not 0 <= value <= DAY_MICROSECONDS:
        raise ValueError("no time of day")
    return int(value)


def _decode_uuid(data: bytes) -> bytes:
    if len(data) != 16:
        raise ValueError("no UUID")
    return data


def _decode_interval(data: bytes) -> Datum:
    microseconds, days, months = struct.unpack(">qii", data)
    return (months, days, microseconds)


def _decode_decimal(data: bytes) -> Datum:
    count, weight, sign, scale = struct.unpack_from(">hhHh", data)
    groups = struct.unpack(f">{count}h", data[8:])
    if sign in (_NAN, _INFINITY, _NEGATIVE_INFINITY):
        return Decimal("NaN" if sign == _NAN else "Infinity" if sign == _INFINITY else "-Infinity")
    if sign not in (0, _NEGATIVE) or scale < 0 or any(not 0 <= group < 10_000 for group in groups):
        raise ValueError("no number")
    digits = "".join([f"{group:04d}" for group in groups]) or "0"
    exponent = (weight - count + 1) * 4 if count else 0
    if exponent < -scale:
        digits, exponent = digits[: len(digits) - (-scale - exponent)] or "0", -scale
    else:
        digits, exponent = digits + "0" * (exponent + scale), -scale
    return fit_decimal(Decimal(f"{'-' if sign else ''}{digits}E{exponent}"), SqlType(TypeName.DECIMAL))


def _decode_jsonb(data: bytes) -> Datum:
    if data[:1] != _JSONB_VERSION:
        raise ValueError("no JSONB of a known version")
    return parse_text(decode_value(data[1:]), JSONB)


def _decode_bits(data: bytes) -> str:
    (length,) = struct.unpack_from(">i", data)
    if length < 0 or len(data) - 4 != -(-length // 8):
        raise ValueError("no bits")
    return "".join([f"{byte:08b}" for byte in data[4:]])[:length]


_DECODERS: dict[TypeName, Callable[[bytes], Datum]] = {
    TypeName.BOOL: _decode_bool,
    TypeName.SMALLINT: _unpacker(">h"),
    TypeName.INT: _unpacker(">i"),
    TypeName.BIGINT: _unpacker(">q"),
    TypeName.REAL: _unpacker(">f"),
    TypeName.DOUBLE: _unpacker(">d"),
    TypeName.DECIMAL: _decode_decimal,
    TypeName.TEXT: _decode_text,
    TypeName.VARCHAR: _decode_text,
    TypeName.CHAR: _decode_text,
    TypeName.UNKNOWN: _decode_text,
    TypeName.BYTEA: bytes,
    TypeName.DATE: _moment_reader(">i", DAYS_TO_2000, INFINITIES[Kind.DATE]),
    TypeName.TIME: _decode_time,
    TypeName.TIMESTAMP: _moment_reader(">q", _MICROSECONDS_TO_2000, INFINITIES[Kind.TIMESTAMP]),
    TypeName.TIMESTAMPTZ: _moment_reader(">q", _MICROSECONDS_TO_2000, INFINITIES[Kind.TIMESTAMP]),
    TypeName.INTERVAL: _decode_interval,
    TypeName.UUID: _decode_uuid,
    TypeName.BIT: _decode_bits,
    TypeName.VARBIT: _decode_bits,
    TypeName.JSON: lambda data: parse_text(decode_value(data), JSON),
    TypeName.JSONB: _decode_jsonb,
    **dict.fromkeys((TypeName.OID, *OBJECT_NAMES), _unpacker(">I")),
    TypeName.NAME: _decode_text,
    TypeName.INTERNAL_CHAR: _decode_text,
}


_PLAIN_DECODERS = {type_: binary_decoder(type_) for type_ in _SQL_TYPES.values() if type_.name in _DECODERS}
"""For the types that clients can declare, except arrays."""
