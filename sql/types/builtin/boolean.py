"""BOOLEAN."""

from collections.abc import Callable
from typing import Any

from dsdb.sql.text.characters import BLANKS
from dsdb.sql.types.sql_type import Cast, CastContext, SqlType, TypeDefinition, TypeName, define_casts, define_types, invalid_text
from dsdb.storage.datum import Datum, Kind

BOOLEANS = dict.fromkeys(("t", "tr", "tru", "true", "y", "ye", "yes", "on", "1"), True)
BOOLEANS |= dict.fromkeys(("f", "fa", "fal", "fals", "false", "n", "no", "of", "off", "0"), False)


def on_or_off(text: str) -> str | None:
    """Return a Boolean as a setting spells it; None if the text is no Boolean."""
    value = BOOLEANS.get(text.lower())
    return None if value is None else "on" if value else "off"


class _Boolean(TypeDefinition):
    kind = Kind.BOOL
    duckdb = "BOOLEAN"

    def parse(self, text: str, type_: SqlType) -> bool:
        value = BOOLEANS.get(text.strip(BLANKS).lower())
        if value is None:
            raise invalid_text(text, type_)
        return value

    def writer(self, type_: SqlType) -> Callable[[Any], str]:
        return lambda value: "t" if value else "f"

    def text_cast(self, type_: SqlType) -> Callable[[Any], str]:
        return lambda value: "true" if value else "false"

    def sender(self, type_: SqlType) -> Callable[[Any], bytes]:
        return lambda value: b"\x01" if value else b"\x00"

    def receiver(self, type_: SqlType) -> Callable[[bytes], Datum]:
        return _decode_bool

    def duckdb_constant(self, value: Any, type_: SqlType) -> str:
        return "TRUE" if value else "FALSE"

    def duckdb_from_text(self, text: str, type_: SqlType, udf: str) -> str:
        return f"(CASE WHEN {text} IN ('t', 'f', 'true', 'false') THEN {text} IN ('t', 'true') WHEN {text} IS NOT NULL THEN {udf} END)"


def _decode_bool(data: bytes) -> bool:
    (value,) = data
    return bool(value)


define_types(_Boolean(TypeName.BOOL, "boolean", "bool 16 1000 1 B t c p 0 1242 1243 2436 2437"))
define_casts(
    Cast(TypeName.BOOL, TypeName.INT, CastContext.EXPLICIT, lambda _, __: int),
    Cast(TypeName.INT, TypeName.BOOL, CastContext.EXPLICIT, lambda _, __: bool),
)
