"""TID, the type of the system column ctid.  A value is its text, `(block,offset)`, whose offset may have any number of digits.

Not here: how the key of a row becomes one (`dsdb.sql.functions.row_ids`).
"""

import re
import struct
from collections.abc import Callable
from typing import Any

from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.types.duckdb_operands import once
from dsdb.sql.types.sql_type import SqlType, TypeDefinition, TypeName, define_types, invalid_text
from dsdb.storage.datum import Datum

TID = SqlType(TypeName.TID)
_TEXT = re.compile(r"\s*\(\s*0*([0-9]{1,10}),\s*0*([0-9]{1,99000})\)\s*", re.ASCII)
_BINARY = struct.Struct("!IH")
_DUCKDB_KEY = "encode(lpad(substr(split_part({0}, ',', 1), 2), 10, '0') || lpad(CAST(length({0}) AS VARCHAR), 5, '0') || {0})"


class _Tid(TypeDefinition):
    has_one_spelling = True

    def parse(self, text: str, type_: SqlType) -> str:
        found = _TEXT.fullmatch(text)
        if found is None or int(found[1]) >> 32:
            raise invalid_text(text, type_)
        return f"({found[1]},{found[2]})"

    def sender(self, type_: SqlType) -> Callable[[Any], bytes]:
        return _packed

    def receiver(self, type_: SqlType) -> Callable[[bytes], Datum]:
        return lambda data: "({},{})".format(*_BINARY.unpack(data))

    def key_bytes(self, type_: SqlType) -> Callable[[Any], bytes]:
        return lambda value: f"{value[1 : value.index(',')]:0>10}{len(value):05}{value}".encode()

    def duckdb_key(self, text: str, type_: SqlType) -> str:
        return once(_DUCKDB_KEY.format, text)


def _packed(value: str) -> bytes:
    try:
        return _BINARY.pack(*map(int, value[1:-1].split(",")))
    except ValueError, struct.error:
        raise FeatureNotSupportedError("this ctid is too large for the binary format", hint="Select ctid::text.") from None


define_types(_Tid(TypeName.TID, "tid", "tid 27 1010 6 U f s p 0 48 49 2438 2439"))
