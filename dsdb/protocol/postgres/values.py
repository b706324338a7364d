"""Encodes and decodes values as PostgreSQL does, as text and in binary, with the session's formats.

Not here: the forms of each type (`dsdb.sql.types.builtin`).
"""

import math
import struct
from collections.abc import Callable
from functools import partial
from typing import Any

import numpy as np

from dsdb.protocol.postgres.errors import InvalidBinaryError
from dsdb.protocol.postgres.messages import ColumnDescription
from dsdb.sql.catalog.object_ids import FIRST_OID, type_oid
from dsdb.sql.errors import DatatypeMismatchError, FeatureNotSupportedError, ProtocolViolationError
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sql.types.array_format import check_dimensions, check_shape, text_of_items
from dsdb.sql.types.bulk_parsing import parse_long_array
from dsdb.sql.types.encodings import decode_value
from dsdb.sql.types.record_format import row_function, row_writer
from dsdb.sql.types.sql_type import DEFINITIONS, UNKNOWN, VECTORS, VOID, RowFields, SqlType, TypeName, array_of
from dsdb.sql.types.styles.formats import DEFAULT_FORMATS, Formats
from dsdb.sql.types.text_format import format_text, parse_text, text_reader, text_writer
from dsdb.sql.types.type_ids import entry_of, type_modifier
from dsdb.storage.arrays import firsts_of, lengths_of, make_array, map_items
from dsdb.storage.datum import CALENDAR_BOUNDS, Datum, Kind

_SQL_TYPES = {
    each.entry.oid: SqlType(name)
    for name, each in DEFINITIONS.items()
    if not (name is TypeName.UNKNOWN or each.is_pseudo or each.is_generic)
}
_SQL_TYPES |= {item.definition.entry.array: array_of(item) for item in _SQL_TYPES.values()}
_SQL_TYPES[type_oid(VOID)] = VOID
NAME_TYPE_IDS = frozenset([oid for oid, type_ in _SQL_TYPES.items() if type_.shown is not type_])
"""The types whose texts are names of objects."""
_XML_ID, _UNKNOWN_ID = 142, 705
_LENGTH = struct.Struct(">i")
_DIMENSION = struct.Struct(">ii")
"""The length and the first subscript."""
_ARRAY_HEAD_BYTES = 12
_BULK_ITEMS_MIN = 32
"""For shorter arrays the calls of NumPy cost more than they save."""
_COUNT = struct.Struct(">i")
_FIELD_HEAD = struct.Struct(">Ii")


def sql_type(type_id: int) -> SqlType:
    """Return the type with an object id; UNKNOWN if the context must decide, as for ids that dsdb does not have."""
    return _SQL_TYPES.get(type_id, UNKNOWN)


def describe_column(column: ResultColumn, *, is_binary: bool) -> ColumnDescription:
    """Describe a column of a result."""
    type_ = column.type
    entry = entry_of(type_)
    return ColumnDescription(
        name=column.name,
        type_id=type_oid(type_),
        size=entry.size,
        modifier=type_modifier(type_),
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
    if type_.is_row:
        return _row_encoder(type_, formats, is_binary=is_binary)
    if is_binary:
        return type_.definition.sender(type_)
    if type_.is_integer:
        return b"%d".__mod__
    if type_.kind is Kind.BOOL:
        return (b"f", b"t").__getitem__
    write = text_writer(type_, formats)
    return str.encode if write is str else lambda value: write(value).encode()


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
        delimiter = element.definition.delimiter
        if encode is str.encode:
            return lambda items: text_of_items(items, delimiter).encode()
        return lambda items: text_of_items(map_items(lambda item: encode(item).decode(), items), delimiter).encode()

    item_id = type_oid(element)

    def encode_items(items: Any) -> bytes:
        lengths = lengths_of(items)
        parts = [struct.pack(">iii", len(lengths), None in items, item_id), *map(_DIMENSION.pack, lengths, firsts_of(items))]
        for item in items:
            data = b"" if item is None else encode(item)
            parts += [struct.pack(">i", -1 if item is None else len(data)), data]
        return b"".join(parts)

    return encode_items


# Decoding.


def decode_parameter(data: bytes, type_: SqlType, formats: Formats, *, is_binary: bool, number: int) -> Datum:
    """Decode a parameter.  Raises InvalidBinaryError, and the errors of `parse_text`.  number: of the parameter, for errors."""
    if not is_binary:
        if type_ is UNKNOWN:
            return decode_value(data)
        text = decode_value(data)
        if type_.element is not None and (items := parse_long_array(text, type_)) is not None:
            return items
        return parse_text(text, type_) if formats == DEFAULT_FORMATS else text_reader(type_, formats)(text)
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
    if type_.element is not None:
        return partial(_decode_array, type_.element, binary_decoder(type_.element))
    if type_.is_row:
        return row_receiver(type_, binary_decoder)
    read = type_.definition.receiver(type_)

    def decode(data: bytes) -> Datum:
        try:
            return read(data)
        except struct.error, ValueError, IndexError:
            raise InvalidBinaryError(f"incorrect binary data format for {type_}") from None

    return decode


def _decode_array(element: SqlType, decode: Callable[[bytes], Datum], data: bytes) -> Datum:
    items: list[Datum] = []
    try:
        dimensions, flags, item_id = struct.unpack_from(">iiI", data)
        if dimensions < 0 or flags not in (0, 1):
            raise InvalidBinaryError("incorrect binary data format for an array")
        _check_item_type(item_id, element)
        check_dimensions(dimensions)
        numbers = struct.unpack_from(f">{2 * dimensions}i", data, _ARRAY_HEAD_BYTES)
        lengths, firsts, at = numbers[::2], numbers[1::2], _ARRAY_HEAD_BYTES + dimensions * _DIMENSION.size
        if min(lengths, default=0) < 0:
            raise InvalidBinaryError("incorrect binary data format for an array")
        check_shape(lengths, firsts)
        count = math.prod(lengths or (0,))
        if (values := _decode_numbers(element, memoryview(data)[at:], count)) is not None:
            return make_array(values, lengths, firsts)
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
    return make_array(items, lengths, firsts)


def _decode_numbers(element: SqlType, data: memoryview, count: int) -> list[Any] | None:
    """Decode a long array of numbers or times in bulk.  Return None if it has a NULL, or an item that needs the slow path."""
    form, shift = element.definition.bulk_form or ("", 0)
    if not form or count < _BULK_ITEMS_MIN:
        return None
    layout = np.dtype([("length", ">i4"), ("value", form)])
    if len(data) != count * layout.itemsize:
        return None
    items = np.frombuffer(data, layout)
    values = items["value"]
    if (items["length"] != values.itemsize).any():
        return None
    if shift:
        least, most = CALENDAR_BOUNDS[element.kind]
        if int(values.min()) + shift < least or int(values.max()) + shift > most:
            return None
        values = values + shift
    return list(values.tolist())


def _check_item_type(item_id: int, element: SqlType) -> None:
    """Refuse items of another type.  As in PostgreSQL, the oids of users' types are not compared, because they differ between clusters."""
    wanted_id = type_oid(element)
    if item_id != wanted_id and max(item_id, wanted_id) < FIRST_OID and not (element.is_text and sql_type(item_id).is_text):
        raise DatatypeMismatchError(f"binary data has array element type {item_id} instead of expected {wanted_id} ({element})")


_PLAIN_DECODERS = {type_: binary_decoder(type_) for type_ in _SQL_TYPES.values() if type_.kind is not Kind.ARRAY}
"""For the types that clients can declare, except arrays."""


def row_sender(type_: SqlType, sender: Callable[[SqlType], Callable[[Any], bytes]]) -> Callable[[Any], bytes]:
    """Return the function that encodes rows.  sender: gives the same for the type of a field.

    The binary form of a row is the number of its fields, and the type's oid, the length and the bytes of each.
    """
    return row_function(type_, sender, _joined)


def _joined(fields: RowFields, values: list[bytes | None]) -> bytes:
    parts = [_COUNT.pack(len(values))]
    for type_, data in zip(fields.types, values):
        parts += [_FIELD_HEAD.pack(type_oid(type_), -1 if data is None else len(data)), data or b""]
    return b"".join(parts)


def row_receiver(type_: SqlType, receiver: Callable[[SqlType], Callable[[bytes], Datum]]) -> Callable[[bytes], Datum]:
    """Return the function that decodes rows.  It raises InvalidBinaryError, DatatypeMismatchError.  Raises FeatureNotSupportedError."""
    if type_.fields is None:
        raise FeatureNotSupportedError("input of anonymous composite types is not implemented", hint="Cast it to a composite type.")
    fields = [(type_oid(field), receiver(field)) for field in type_.fields.types]

    def receive(data: bytes) -> Datum:
        items: list[Datum] = []
        try:
            (count,), at = _COUNT.unpack_from(data), _COUNT.size
            if count != len(fields):
                raise DatatypeMismatchError(f"wrong number of columns: {count}, expected {len(fields)}")
            for wanted, decode in fields:
                oid, length = _FIELD_HEAD.unpack_from(data, at)
                # As in PostgreSQL, the oids of users' types are not compared, because they differ between clusters.
                if oid != wanted and max(oid, wanted) < FIRST_OID:
                    raise DatatypeMismatchError(
                        f"binary data has type {oid} instead of expected {wanted} in record column {len(items) + 1}"
                    )
                at += _FIELD_HEAD.size
                items.append(None if length < 0 else decode(data[at : at + length]))
                at += max(length, 0)
        except struct.error:
            at = -1
        if at != len(data):
            raise InvalidBinaryError("incorrect binary data format for a row")
        return tuple(items)

    return receive
