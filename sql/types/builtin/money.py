"""MONEY, a number of cents in 64 bits.  A value is its text in the locale C, such as `-$1,234.50`.

So files, Arrow and JSON have the amount as clients see it, and no reader can take cents for whole units.
"""

import re
import struct
from collections.abc import Callable
from decimal import ROUND_HALF_UP, Decimal
from typing import Any

from dsdb.large_imports import deferrable_pattern
from dsdb.sql.errors import FeatureNotSupportedError, NumericOutOfRangeError
from dsdb.sql.types.builtin.numeric import EXACT
from dsdb.sql.types.sql_type import Cast, CastContext, SqlType, TypeDefinition, TypeName, define_casts, define_types, invalid_text
from dsdb.storage.datum import INT64_MAX, INT64_MIN, Datum

MONEY = SqlType(TypeName.MONEY)
DUCKDB_CENTS = "CAST(translate({0}, '$,.', '') AS HUGEINT)"
"""`cents_of` in DuckDB's SQL."""
_TEXT = deferrable_pattern(r"\s*+\$?\s*+[-+(]?\s*+\$?\s*+([0-9,]*+)(?:\.(,*+[0-9]?,*+[0-9]?,*+[0-9]?)[0-9]*+)?[-+$)\s]*+", re.ASCII)
_BINARY = struct.Struct("!q")


def cents_of(value: str) -> int:
    """Return the cents of a value."""
    return int(value.replace("$", "").replace(",", "").replace(".", ""))


def money_of(cents: float | Decimal) -> str:
    """Return the value for some cents.  Halves round to even.  Raises NumericOutOfRangeError."""
    if not INT64_MIN <= cents <= INT64_MAX:
        raise NumericOutOfRangeError("money out of range")
    whole, rest = divmod(abs(number := round(cents)), 100)
    return f"{'-' * (number < 0)}${whole:,}.{rest:02}"


def _of_amount(amount: int | str | Decimal) -> str:
    if not (number := Decimal(amount)).is_finite():
        raise FeatureNotSupportedError(f"cannot convert {number} to money")
    return money_of(EXACT.scaleb(number, 2).to_integral_value(ROUND_HALF_UP))


def _amount(value: str) -> Decimal:
    return EXACT.scaleb(Decimal(cents_of(value)), -2)


class _Money(TypeDefinition):
    has_one_spelling = True
    duckdb_pattern = r"\$[1-9][0-9]{0,2}(,[0-9]{3}){0,4}\.[0-9]{2}"

    def parse(self, text: str, type_: SqlType) -> str:
        if (found := _TEXT.fullmatch(text)) is None:
            raise invalid_text(text, type_)
        return _of_amount(f"{'-' * ('-' in text or '(' in text)}0{found[1]}.{found[2] or ''}".replace(",", ""))

    def sender(self, type_: SqlType) -> Callable[[Any], bytes]:
        return lambda value: _BINARY.pack(cents_of(value))

    def receiver(self, type_: SqlType) -> Callable[[bytes], Datum]:
        return lambda data: money_of(*_BINARY.unpack(data))

    def key_bytes(self, type_: SqlType) -> Callable[[Any], bytes]:
        return lambda value: b"%016X" % (cents_of(value) - INT64_MIN)

    def duckdb_key(self, text: str, type_: SqlType) -> str:
        return f"encode(lpad(hex(CAST({DUCKDB_CENTS.format(text)} + {-INT64_MIN} AS UBIGINT)), 16, '0'))"


define_types(_Money(TypeName.MONEY, "money", "money 790 791 8 N f d p 0 886 887 2492 2493"))
define_casts(
    Cast(TypeName.MONEY, TypeName.DECIMAL, CastContext.ASSIGNMENT, lambda _, __: _amount, "translate({0}, '$,', '')"),
    Cast(TypeName.DECIMAL, TypeName.MONEY, CastContext.ASSIGNMENT, lambda _, __: _of_amount, '"py text to money"(CAST({0} AS VARCHAR))'),
    *[Cast(name, TypeName.MONEY, CastContext.ASSIGNMENT, lambda _, __: _of_amount, "{udf}") for name in (TypeName.INT, TypeName.BIGINT)],
)
