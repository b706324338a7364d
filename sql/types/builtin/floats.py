"""REAL and DOUBLE PRECISION.  NaN equals itself and is greater than all other values."""

import math
import re
import struct
from collections.abc import Callable
from decimal import Decimal
from typing import Any

from dsdb.sql.errors import NumericOutOfRangeError
from dsdb.sql.types.builtin.integers import casts_of_numbers
from dsdb.sql.types.sql_type import Conversion, SqlType, TypeDefinition, TypeName, TypeSizes, define_casts, define_types, invalid_text
from dsdb.sql.types.time_fields import BLANKS
from dsdb.storage.datum import Datum, Kind

REAL_MAX = 3.4028235677973366e38
"""The smallest double that overflows when it is rounded to REAL."""


class _Float(TypeDefinition):
    """form: of a binary value, for `struct`; bits: of the mantissa."""

    kind = Kind.FLOAT
    is_float = is_numeric = True
    is_key_order = False

    def __init__(self, name: TypeName, sql_name: str, entry: str, engine: str, form: str, bits: int) -> None:
        super().__init__(name, sql_name, entry)
        self.engine, self.width, self.bulk_form = engine, self.entry.size, (form, 0)
        self.engine_pattern = None if name is TypeName.REAL else r"[+-]?[0-9]{1,15}(\.[0-9]{1,15})?"
        self._packed, self._bits = struct.Struct(form), bits

    def parse(self, text: str, type_: SqlType) -> float:
        word = text.strip(BLANKS)
        try:
            value = float(word)
        except ValueError:
            raise invalid_text(text, type_) from None
        if "_" in word or not word.isascii():
            raise invalid_text(text, type_)
        if not value and re.search("[1-9]", word.lower().partition("e")[0]):
            raise NumericOutOfRangeError(f'"{word}" is out of range for type {type_}')
        if math.isinf(value) and "inf" not in word.lower():
            raise NumericOutOfRangeError(f'"{word}" is out of range for type {type_}')
        return fit_real(value) if type_.name is TypeName.REAL else value

    def writer(self, type_: SqlType) -> Callable[[Any], str]:
        return _format_real if self.name is TypeName.REAL else _format_double

    def sender(self, type_: SqlType) -> Callable[[Any], bytes]:
        return self._packed.pack

    def receiver(self, type_: SqlType) -> Callable[[bytes], Datum]:
        unpack = self._packed.unpack
        return lambda data: unpack(data)[0]

    def sort_key(self, type_: SqlType) -> Conversion | None:
        return _float_key

    def engine_to_text(self, text: str, type_: SqlType, udf: str) -> str:
        # The engine and Postgres switch to exponents at different sizes.
        is_plain = f"{text} = 0 OR abs({text}) BETWEEN 0.0001 AND 999999"
        return f"(CASE WHEN {is_plain} THEN regexp_replace(CAST({text} AS VARCHAR), '\\.0$', '') ELSE {udf} END)"

    def sizes(self, type_: SqlType) -> TypeSizes:
        return TypeSizes(precision=self._bits, radix=2)


def fit_real(value: float) -> float:
    """Convert a double to REAL.  Raises NumericOutOfRangeError if it is too large, or so small that it would become 0."""
    rounded = round_real(value)
    if value and not rounded:
        raise NumericOutOfRangeError(f'"{value}" is out of range for type real')
    return rounded


def round_real(value: float) -> float:
    """Round a double to the nearest REAL.

    Raises: NumericOutOfRangeError.
    """
    if abs(value) >= REAL_MAX and not math.isinf(value):
        raise NumericOutOfRangeError("value out of range: overflow")
    rounded: float = struct.unpack("f", struct.pack("f", value))[0]
    return rounded


def _format_float(value: float, digits: str, exponent_max: int) -> str:
    """Format the shortest digits that parse to `value`, with an exponent from 10^exponent_max on and below 10^-4."""
    if math.isnan(value):
        return "NaN"
    if math.isinf(value):
        return "Infinity" if value > 0 else "-Infinity"
    sign, numerals, power = Decimal(digits).as_tuple()
    assert isinstance(power, int)
    text = "".join(map(str, numerals)).rstrip("0")
    lead = "-" if sign else ""
    if not text:
        return lead + "0"
    exponent = len(numerals) + power - 1
    if exponent < -4 or exponent >= exponent_max:
        mantissa = text[0] + ("." + text[1:] if len(text) > 1 else "")
        return f"{lead}{mantissa}e{'-' if exponent < 0 else '+'}{abs(exponent):02d}"
    if exponent < 0:
        return lead + "0." + "0" * (-exponent - 1) + text
    if len(text) <= exponent + 1:
        return lead + text.ljust(exponent + 1, "0")
    return lead + text[: exponent + 1] + "." + text[exponent + 1 :]


def _format_double(value: Datum) -> str:
    assert isinstance(value, float | int)
    return _format_float(value, repr(float(value)), 15) if math.isfinite(value) else _format_float(value, "", 15)


def _format_real(value: Datum) -> str:
    assert isinstance(value, float | int)
    if not math.isfinite(value):
        return _format_float(value, "", 6)
    for digits in range(1, 10):
        text = f"{value:.{digits - 1}e}"
        if abs(float(text)) < REAL_MAX and round_real(float(text)) == value:
            break
    return _format_float(value, text, 6)


def _float_key(value: float) -> tuple[bool, float]:
    return (True, 0.0) if value != value else (False, value)


def _to_float(source: SqlType, target: SqlType) -> Conversion | None:
    if source.name is TypeName.REAL:
        return None

    def to_double(value: Any) -> float:
        try:
            result = float(value)
        except OverflowError:
            raise NumericOutOfRangeError("value out of range: overflow") from None
        if math.isinf(result) and value not in (math.inf, -math.inf):
            raise NumericOutOfRangeError("value out of range: overflow")
        if value and not result:
            raise NumericOutOfRangeError("value out of range: underflow")
        return result

    if target.name is TypeName.REAL:
        return lambda value: fit_real(to_double(value))
    return to_double


define_types(
    _Float(TypeName.REAL, "real", "float4 700 1021 4 N f i p 0 200 201 2424 2425", "FLOAT", ">f", 24),
    _Float(TypeName.DOUBLE, "double precision", "float8 701 1022 8 N t d p 0 214 215 2426 2427", "DOUBLE", ">d", 53),
)
define_casts(*casts_of_numbers(TypeName.REAL, _to_float), *casts_of_numbers(TypeName.DOUBLE, _to_float))
