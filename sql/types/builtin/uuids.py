"""UUID.  A value is its 16 bytes."""

import re
import uuid
from collections.abc import Callable
from typing import Any

from dsdb.sql.types.sql_type import Conversion, SqlType, TypeDefinition, TypeName, define_types, invalid_text
from dsdb.storage.datum import Datum, Kind

_UUID = re.compile(r"[0-9a-fA-F]{4}(?:-?[0-9a-fA-F]{4}){7}")


class _Uuid(TypeDefinition):
    kind = Kind.UUID
    duckdb = "UUID"
    duckdb_pattern = "[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}"

    def parse(self, text: str, type_: SqlType) -> bytes:
        word = text[1:-1] if text.startswith("{") and text.endswith("}") else text
        if not _UUID.fullmatch(word):
            raise invalid_text(text, type_)
        return bytes.fromhex(word.replace("-", ""))

    def writer(self, type_: SqlType) -> Callable[[Any], str]:
        return _format_uuid

    def sender(self, type_: SqlType) -> Callable[[Any], bytes]:
        return bytes

    def receiver(self, type_: SqlType) -> Callable[[bytes], Datum]:
        return _decode_uuid

    def loader(self, type_: SqlType) -> Conversion | None:
        return lambda value: uuid.UUID(bytes=value)


def _format_uuid(value: Datum) -> str:
    assert isinstance(value, bytes)
    digits = value.hex()
    return f"{digits[:8]}-{digits[8:12]}-{digits[12:16]}-{digits[16:20]}-{digits[20:]}"


def _decode_uuid(data: bytes) -> bytes:
    if len(data) != 16:
        raise ValueError("no UUID")
    return data


define_types(_Uuid(TypeName.UUID, "uuid", "uuid 2950 2951 16 U f c p 0 2952 2953 2961 2962"))
