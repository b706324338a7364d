"""REAL and DOUBLE PRECISION.  NaN equals itself and is greater than all other values."""

import math
import re
import struct
from collections.abc import Callable
from decimal import Decimal
from typing import Any

from dsdb.sql.errors import NumericOutOfRangeError
from dsdb.sql.text.characters import BLANKS
from dsdb.sql.types.builtin.integers import casts_of_numbers
from dsdb.sql.types.sql_type import Conversion, SqlType, TypeDefinition, TypeName, define_casts, define_types, invalid_text
from dsdb.sql.types.styles.formats import Formats
from dsdb.sql.types.type_entry import TypeSizes
from dsdb.storage.datum import Datum, Kind

REAL_MAX = 3.4028235677973366e38
"""The smallest double that overflows when it is rounded to REAL."""
REAL_BITS, DOUBLE_BITS = 24, 53
"""Bits of a mantissa."""
DIGITS_MAX = 17
"""So many digits identify any double."""


class _Float(TypeDefinition):
    """form: of a binary value, for `struct`; bits: of the mantissa."""

    kind = Kind.FLOAT
    is_float = is_numeric = True
    is_key_order = False

    def __init__(self, name: TypeName, sql_name: str, entry: str, duckdb: str, form: str, bits: int) -> None:
        super().__init__(name, sql_name, entry)
        self.duckdb, self.width, self.bulk_form = duckdb, self.entry.size, (form, 0)
        self.duckdb_pattern = None if name is TypeName.REAL else r"[+-]?[0-9]{1,15}(\.[0-9]{1,15})?"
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
        return format_real if self.name is TypeName.REAL else format_double

    def writer_in(self, type_: SqlType, formats: Formats) -> Callable[[Any], str] | None:
        if (extra := int(formats.float_digits)) > 0:
            return None
        digits = max(extra + (6 if self.name is TypeName.REAL else 15), 1)
        return lambda value: f"{value:.{digits}g}" if math.isfinite(value) else format_double(value)

    def sender(self, type_: SqlType) -> Callable[[Any], bytes]:
        return self._packed.pack

    def receiver(self, type_: SqlType) -> Callable[[bytes], Datum]:
        unpack = self._packed.unpack
        return lambda data: unpack(data)[0]

    def sort_key(self, type_: SqlType) -> Conversion | None:
        return _float_key

    def duckdb_to_text(self, text: str, type_: SqlType, udf: str) -> str:
        # DuckDB and Postgres switch to exponents at different sizes.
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


def format_double(value: Datum) -> str:
    """Print a DOUBLE PRECISION with the fewest digits that identify it."""
    assert isinstance(value, float | int)
    if 1e-4 <= abs(value) < 1e15:
        return repr(float(value)).removesuffix(".0")
    if not math.isfinite(value):
        return _format_float(value, "", 15)
    text = repr(float(value))
    if abs(value) >= 2.0**DOUBLE_BITS and _is_halfway(text, value, DOUBLE_BITS):
        text = _shortest(value, DOUBLE_BITS, float)
    return _format_float(value, text, 15)


def format_real(value: Datum) -> str:
    """Print a REAL with the fewest digits that identify it."""
    assert isinstance(value, float | int)
    if 1e-4 <= abs(value) < 999_999:
        # Six digits always survive a REAL, so a shorter text is that of six without its last zeros.
        for digits in range(6, 10):
            if round_real(float(text := f"{value:.{digits}g}")) == value:
                return text
    return _format_float(value, _shortest(value, REAL_BITS, _parse_real) if math.isfinite(value) else "", 6)


def _parse_real(text: str) -> float:
    return round_real(float(text)) if abs(float(text)) < REAL_MAX else math.inf


def _shortest(value: float, bits: int, parse: Callable[[str], float]) -> str:
    """Return the fewest digits that parse to a finite value.  bits: of its type's mantissa."""
    for digits in range(DIGITS_MAX):
        text = f"{value:.{digits}e}"
        if parse(text) == value and not (abs(value) >= 2.0**bits and _is_halfway(text, value, bits)):
            break
    return text


def _is_halfway(text: str, value: float, bits: int) -> bool:
    """Say whether digits lie exactly between a value of at least 2^bits and its neighbour.

    Such digits, as 1e23, parse to the value only because ties round to even.  PostgreSQL never prints them.
    """
    mantissa, exponent = math.frexp(abs(value))
    excess = abs(int(Decimal(text))) - abs(int(value))
    # Below a power of two, the values are twice as dense.
    return abs(excess) * (4 if mantissa == 0.5 and excess < 0 else 2) == 1 << (exponent - bits)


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
    _Float(TypeName.REAL, "real", "float4 700 1021 4 N f i p 0 200 201 2424 2425", "FLOAT", ">f", REAL_BITS),
    _Float(TypeName.DOUBLE, "double precision", "float8 701 1022 8 N t d p 0 214 215 2426 2427", "DOUBLE", ">d", DOUBLE_BITS),
)
define_casts(*casts_of_numbers(TypeName.REAL, _to_float), *casts_of_numbers(TypeName.DOUBLE, _to_float))
