"""JSON and JSONB.  A value is its text, for JSONB a normalised one.

Not here: reading and comparing that text (`json_text`).
"""

import json
from collections.abc import Callable
from decimal import Decimal
from typing import Any

from dsdb.sql.errors import InvalidParameterError
from dsdb.sql.types.builtin.integers import NUMBERS
from dsdb.sql.types.encodings import decode_value
from dsdb.sql.types.json_text import json_typeof, normalised, parse_json, sort_key, value_of
from dsdb.sql.types.sql_type import (
    CASTS,
    NUMERIC,
    Cast,
    CastContext,
    Conversion,
    SqlType,
    TypeDefinition,
    TypeName,
    define_casts,
    define_types,
)
from dsdb.storage.datum import Datum

_JSONB_VERSION = b"\x01"
"""First byte of a JSONB, before its text."""


class _Json(TypeDefinition):
    has_equality = False

    def parse(self, text: str, type_: SqlType) -> str:
        return parse_json(text)

    def loader(self, type_: SqlType) -> Conversion | None:
        return json.loads


class _Jsonb(_Json):
    has_equality = True

    def parse(self, text: str, type_: SqlType) -> str:
        return normalised(text)

    def sender(self, type_: SqlType) -> Callable[[Any], bytes]:
        return lambda value: _JSONB_VERSION + value.encode()

    def receiver(self, type_: SqlType) -> Callable[[bytes], Datum]:
        return _decode_jsonb

    def key_bytes(self, type_: SqlType) -> Callable[[Any], bytes]:
        return sort_key


def _decode_jsonb(data: bytes) -> Datum:
    if data[:1] != _JSONB_VERSION:
        raise ValueError("no JSONB of a known version")
    return normalised(decode_value(data[1:]))


def _to_scalar(_: SqlType, target: SqlType) -> Conversion:
    """Return the cast from JSONB to a boolean or a number."""
    wanted = "number" if target.is_numeric else "boolean"
    from_decimal = CASTS.get((TypeName.DECIMAL, target.name))
    fit = None if from_decimal is None else from_decimal.conversion(NUMERIC, target)

    def cast(text: str) -> Any:
        value = value_of(text)
        if json_typeof(value) != wanted:
            raise InvalidParameterError(f"cannot cast jsonb {json_typeof(value)} to type {SqlType(target.name)}")
        return value if wanted == "boolean" else Decimal(value) if fit is None else fit(Decimal(value))

    return cast


define_types(
    _Json(TypeName.JSON, "json", "json 114 199 -1 U f i x 0 321 322 323 324"),
    _Jsonb(TypeName.JSONB, "jsonb", "jsonb 3802 3807 -1 U f i x 0 3806 3804 3805 3803"),
)
define_casts(
    Cast(TypeName.JSON, TypeName.JSONB, CastContext.ASSIGNMENT, lambda _, __: normalised, '"py text to jsonb"({0})'),
    Cast(TypeName.JSONB, TypeName.JSON, CastContext.ASSIGNMENT, engine="{0}"),
    *[Cast(TypeName.JSONB, name, CastContext.EXPLICIT, _to_scalar, "{udf}") for name in (TypeName.BOOL, *NUMBERS)],
)
