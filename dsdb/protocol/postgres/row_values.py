"""The binary form of a row in PostgreSQL's protocol: the number of its fields, and the type's oid, the length and the bytes of each."""

import struct
from collections.abc import Callable
from typing import Any

from dsdb.protocol.postgres.errors import InvalidBinaryError
from dsdb.sql.catalog.object_ids import FIRST_OID, type_oid
from dsdb.sql.errors import DatatypeMismatchError, FeatureNotSupportedError
from dsdb.sql.types.record_format import row_function
from dsdb.sql.types.sql_type import RowFields, SqlType
from dsdb.storage.datum import Datum

_COUNT = struct.Struct(">i")
_FIELD_HEAD = struct.Struct(">Ii")


def row_sender(type_: SqlType, sender: Callable[[SqlType], Callable[[Any], bytes]]) -> Callable[[Any], bytes]:
    """Return the function that encodes rows.  sender: gives the same for the type of a field."""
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
