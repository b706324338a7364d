"""JSON and JSONB.  A value is its text, for JSONB a normalised one.

Not here: reading and comparing that text (`json_text`).
"""

import json
from collections.abc import Callable
from decimal import Decimal
from functools import partial
from typing import Any

from dsdb.sql.errors import InvalidParameterError
from dsdb.sql.text.names import quoted_text
from dsdb.sql.types.builtin.integers import NUMBERS
from dsdb.sql.types.collation import collation_key
from dsdb.sql.types.duckdb_operands import once, value_of_operand
from dsdb.sql.types.encodings import decode_value
from dsdb.sql.types.json_nesting import decoded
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


_DUCKDB_KEY = """CASE WHEN starts_with({0}, '"') AND NOT contains({0}, '\\')
        THEN encode(concat('2', substr({0}, 2, length({0}) - 2), chr(0)))
    WHEN ascii({0}) BETWEEN ascii('-') AND ascii('9') AND strlen({0}) < 100 THEN encode(jsonb_number_key({0}))
    WHEN {0} = 'null' THEN encode('1') WHEN {0} = 'false' THEN encode('4') WHEN {0} = 'true' THEN encode('5')
    WHEN {0} IS NOT NULL THEN "py jsonb key"({0}) END"""
"""`sort_key` of the usual scalars."""


class _Json(TypeDefinition):
    has_equality = False

    def parse(self, text: str, type_: SqlType) -> str:
        return parse_json(text)

    def loader(self, type_: SqlType) -> Conversion | None:
        return partial(decoded, json.loads)


class _Jsonb(_Json):
    has_equality = True

    def parse(self, text: str, type_: SqlType) -> str:
        return normalised(text)

    def sender(self, type_: SqlType) -> Callable[[Any], bytes]:
        return lambda value: _JSONB_VERSION + value.encode()

    def receiver(self, type_: SqlType) -> Callable[[bytes], Datum]:
        return _decode_jsonb

    def key_bytes(self, type_: SqlType) -> Callable[[Any], bytes]:
        return sort_key if type_.collation is None else partial(collated_key, type_.collation.locale)

    def duckdb_key(self, text: str, type_: SqlType) -> str | None:
        if type_.collation is not None:
            return f'"py collated jsonb key"({quoted_text(type_.collation.locale)}, {text})'
        return None if value_of_operand(text) is not None else once(_DUCKDB_KEY.format, text)


def collated_key(locale: str, document: str) -> bytes:
    """Return the key of a JSONB whose strings have the order of a locale."""
    return sort_key(document, lambda text: collation_key(locale, True, text).hex())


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


_OF_NUMBER = "CASE WHEN ascii({{0}}) BETWEEN ascii('-') AND ascii('9') AND strlen({{0}}) < 100 THEN {} END".format
_USUAL_SCALARS = {
    TypeName.BOOL: "CASE WHEN {0} IN ('true', 'false') THEN {0} = 'true' END",
    TypeName.DECIMAL: _OF_NUMBER("{0}"),
    TypeName.DOUBLE: _OF_NUMBER("CAST({0} AS DOUBLE)"),
    # The cast to DECIMAL rounds half away from zero.
    **{
        name: _OF_NUMBER(f"TRY_CAST(TRY_CAST({{0}} AS DECIMAL(18,0)) AS {name.name})")
        for name in (TypeName.SMALLINT, TypeName.INT, TypeName.BIGINT)
    },
}
"""DuckDB's SQL of these casts.  It gives NULL for the values that it leaves to Python."""


def _duckdb_scalar(target: TypeName) -> str:
    usual = _USUAL_SCALARS.get(target)
    return "{udf}" if usual is None else f"coalesce({usual}, CASE WHEN {{0}} IS NOT NULL THEN {{udf}} END)"


define_types(
    _Json(TypeName.JSON, "json", "json 114 199 -1 U f i x 0 321 322 323 324"),
    _Jsonb(TypeName.JSONB, "jsonb", "jsonb 3802 3807 -1 U f i x 0 3806 3804 3805 3803"),
)
define_casts(
    Cast(TypeName.JSON, TypeName.JSONB, CastContext.ASSIGNMENT, lambda _, __: normalised, '"py text to jsonb"({0})'),
    Cast(TypeName.JSONB, TypeName.JSON, CastContext.ASSIGNMENT, duckdb="{0}"),
    *[Cast(TypeName.JSONB, name, CastContext.EXPLICIT, _to_scalar, _duckdb_scalar(name)) for name in (TypeName.BOOL, *NUMBERS)],
)
