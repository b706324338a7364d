"""BYTEA."""

import re
from collections.abc import Callable
from typing import Any

from dsdb.sql.errors import InvalidParameterError
from dsdb.sql.types.sql_type import SqlType, TypeDefinition, TypeName, define_types, invalid_text
from dsdb.sql.types.styles.formats import Formats
from dsdb.storage.datum import Datum, Kind


class _Bytes(TypeDefinition):
    kind = Kind.BYTES
    duckdb = "BLOB"

    def parse(self, text: str, type_: SqlType) -> bytes:
        if text.startswith("\\x"):
            try:
                return bytes.fromhex(text[2:])
            except ValueError:
                raise InvalidParameterError(f'invalid hexadecimal data: "{text}"') from None
        if "\\" not in text:
            return text.encode()
        data = bytearray()
        position = 0
        while position < len(text):
            if text[position] != "\\":
                data += text[position].encode()
                position += 1
            elif text[position + 1 : position + 2] == "\\":
                data.append(0x5C)
                position += 2
            elif re.fullmatch(r"[0-3][0-7]{2}", text[position + 1 : position + 4]):
                data.append(int(text[position + 1 : position + 4], 8))
                position += 4
            else:
                raise invalid_text(text, type_)
        return bytes(data)

    def writer(self, type_: SqlType) -> Callable[[Any], str]:
        return lambda value: "\\x" + value.hex()

    def writer_in(self, type_: SqlType, formats: Formats) -> Callable[[Any], str] | None:
        return escaped if formats.bytea == "escape" else None

    def sender(self, type_: SqlType) -> Callable[[Any], bytes]:
        return bytes

    def receiver(self, type_: SqlType) -> Callable[[bytes], Datum]:
        return bytes

    def duckdb_constant(self, value: Any, type_: SqlType) -> str:
        return f"unhex('{value.hex()}')"

    def duckdb_to_text(self, text: str, type_: SqlType, udf: str) -> str:
        return f"('\\x' || lower(hex({text})))"


def escaped(data: bytes) -> str:
    """Format a BYTEA as SET bytea_output = escape demands: bytes that are no printable ASCII in octal."""
    return "".join("\\\\" if byte == 92 else chr(byte) if 32 <= byte < 127 else f"\\{byte:03o}" for byte in data)


define_types(_Bytes(TypeName.BYTEA, "bytea", "bytea 17 1001 -1 U f i x 0 1244 31 2412 2413"))
