"""PG_LSN, a position in a stream of changes.  A value is its text, such as `16/B374D848`: the two halves of a number of 64 bits."""

import re
import struct
from collections.abc import Callable
from typing import Any

from dsdb.sql.types.duckdb_operands import once
from dsdb.sql.types.sql_type import SqlType, TypeDefinition, TypeName, define_types, invalid_text
from dsdb.storage.datum import Datum

PG_LSN = SqlType(TypeName.PG_LSN)
_TEXT = re.compile(r"([0-9a-fA-F]{1,8})/([0-9a-fA-F]{1,8})")
_BINARY = struct.Struct("!Q")
_DUCKDB_KEY = "encode(lpad(split_part({0}, '/', 1), 8, '0') || lpad(split_part({0}, '/', 2), 8, '0'))"


def lsn_number(text: str) -> int:
    """Return the number of a position.  Raises InvalidTextError."""
    found = _TEXT.fullmatch(text)
    if found is None:
        raise invalid_text(text, PG_LSN)
    return int(found[1], 16) << 32 | int(found[2], 16)


def lsn_text(number: int) -> str:
    """Return the text of a position."""
    return f"{number >> 32:X}/{number % 2**32:X}"


class _Lsn(TypeDefinition):
    has_one_spelling = True

    def parse(self, text: str, type_: SqlType) -> str:
        return lsn_text(lsn_number(text))

    def sender(self, type_: SqlType) -> Callable[[Any], bytes]:
        return lambda value: _BINARY.pack(lsn_number(value))

    def receiver(self, type_: SqlType) -> Callable[[bytes], Datum]:
        return lambda data: lsn_text(*_BINARY.unpack(data))

    def key_bytes(self, type_: SqlType) -> Callable[[Any], bytes]:
        return lambda value: b"%016X" % lsn_number(value)

    def duckdb_key(self, text: str, type_: SqlType) -> str:
        return once(_DUCKDB_KEY.format, text)


define_types(_Lsn(TypeName.PG_LSN, "pg_lsn", "pg_lsn 3220 3221 8 U f d p 0 3229 3230 3238 3239"))
