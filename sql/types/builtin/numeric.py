"""NUMERIC, with or without precision and scale.

NUMERIC(p, s) with more digits than Arrow and DuckDB have, or a scale outside 0 to p, is a NUMERIC without precision whose
`SqlType.modifier` limits the values.  Only this form holds NaN, so columns and casts that meet one change to it (`with_nan`).

The binary form is: number of groups of four digits, weight of the first, sign, digits after the point, groups.

Not here: arithmetic, and how DuckDB computes with a NUMERIC without precision, which it has as text (`functions.decimals`).
"""

import re
import struct
from collections.abc import Callable, Sequence
from decimal import ROUND_HALF_UP, Context, Decimal, InvalidOperation
from functools import lru_cache
from typing import Any, TypeGuard

from dsdb.large_imports import deferrable_pattern
from dsdb.sql.errors import FeatureNotSupportedError, InvalidParameterError, NumericOutOfRangeError
from dsdb.sql.text.characters import BLANKS
from dsdb.sql.types.builtin.integers import DIGITS, PREFIXED_INTEGER, casts_of_numbers
from dsdb.sql.types.sql_type import (
    LENGTH_BYTES,
    NUMERIC,
    Conversion,
    SqlType,
    TypeDefinition,
    TypeName,
    array_of,
    define_casts,
    define_types,
    invalid_text,
)
from dsdb.sql.types.type_entry import TypeSizes
from dsdb.storage.datum import Datum, Kind

DIGITS_MAX = 1_000
"""Most digits of a DECIMAL, before and after the point together."""
EXACT = Context(prec=DIGITS_MAX * 2 + 100, rounding=ROUND_HALF_UP, Emax=999_999, Emin=-999_999)
"""Decimal context with enough digits to compute the sum or product of two DECIMALs without rounding."""
_DECIMAL = deferrable_pattern(rf"[+-]?(?:{DIGITS}(?:\.(?:{DIGITS})?)?|\.{DIGITS})(?:[eE][+-]?[0-9](?:_?[0-9]){{0,5}})?")
_SPECIAL_DECIMAL = re.compile(r"nan|[+-]?inf(?:inity)?", re.IGNORECASE | re.ASCII)
_ONE = Decimal(1)
_INFINITY, _NEGATIVE_INFINITY = 0xD000, 0xF000
_NEGATIVE, _NAN = 0x4000, 0xC000
DECIMAL_PRECISION_MAX = 38
"""Largest `SqlType.precision`: Arrow and DuckDB hold no more digits."""
_SCALE_BITS = 0x7FF
"""Of a modifier, in two's complement."""
WIDE_NUMERICS = "wide_numerics"
_WIDENING_HINT = f"To compute with more than {DECIMAL_PRECISION_MAX} digits, set {WIDE_NUMERICS}, or cast an operand to numeric(100, s)."
_LARGEST_FIELD = f"A field with precision {DECIMAL_PRECISION_MAX},"


class NanError(FeatureNotSupportedError):
    """A NaN has met a NUMERIC(p, s) that is stored as an integer.  `dsdb.sql.statements.transactions.numeric_reruns` handles it."""

    MESSAGE = "NaN is not allowed in this numeric with a precision"
    table_id = 0
    """The table of `column`, if the value was meant for that."""

    def __init__(self, message: str = MESSAGE) -> None:
        hint = "For a column, run ALTER TABLE ... ALTER COLUMN ... ALLOW NAN. For a cast, set allow_nan. Elsewhere, use plain numeric."
        super().__init__(message, hint=hint)


class InfiniteFieldError(NumericOutOfRangeError):
    """A field of a time is infinite, which a NUMERIC(p, s) cannot be."""

    MESSAGE = f"EXTRACT of an infinite time needs the setting {WIDE_NUMERICS} here; date_part does not"


def is_nan_error(error: BaseException) -> TypeGuard[FeatureNotSupportedError]:
    """Tell whether an error is a NanError, or was one in DuckDB or at another node."""
    return isinstance(error, NanError) or (isinstance(error, FeatureNotSupportedError) and error.message == NanError.MESSAGE)


def too_many_digits(message: str = "numeric field overflow") -> NumericOutOfRangeError:
    """Return the error for a computed value that does not fit the largest precision."""
    return NumericOutOfRangeError(message, hint=_WIDENING_HINT)


def remedying_setting(error: BaseException) -> str | None:
    """Return the setting that may prevent an error of a NUMERIC(p, s), also of DuckDB or another node; None for other errors."""
    if isinstance(error, NumericOutOfRangeError):
        is_too_long = error.hint == _WIDENING_HINT or (error.detail or "").startswith(_LARGEST_FIELD)
        return WIDE_NUMERICS if is_too_long or error.message == InfiniteFieldError.MESSAGE else None
    return "allow_nan" if is_nan_error(error) else None


class _Numeric(TypeDefinition):
    kind = Kind.DECIMAL
    is_numeric = True
    duckdb_pattern = r"[+-]?[0-9]{1,18}(\.[0-9]{1,18})?"

    def describe(self, type_: SqlType) -> str:
        digits = declared_digits(type_)
        return self.sql_name if digits is None else f"{self.sql_name}({digits[0]},{digits[1]})"

    def with_arguments(self, arguments: Sequence[int]) -> SqlType:
        if not arguments:
            return NUMERIC
        if len(arguments) > 2:
            raise InvalidParameterError("invalid NUMERIC type modifier")
        precision, scale = arguments[0], arguments[1] if len(arguments) > 1 else 0
        if not 1 <= precision <= DIGITS_MAX:
            raise InvalidParameterError(f"NUMERIC precision {precision} must be between 1 and {DIGITS_MAX}")
        if abs(scale) > DIGITS_MAX:
            raise InvalidParameterError(f"NUMERIC scale {scale} must be between -{DIGITS_MAX} and {DIGITS_MAX}")
        return self.with_modifier(_modifier(precision, scale))

    def modifier(self, type_: SqlType) -> int:
        digits = declared_digits(type_)
        return -1 if digits is None else _modifier(*digits)

    def with_modifier(self, modifier: int) -> SqlType:
        precision, scale = _digits(modifier)
        return (
            SqlType(self.name, precision, scale)
            if 0 <= scale <= precision <= DECIMAL_PRECISION_MAX
            else SqlType(self.name, modifier=modifier)
        )

    def fitter(self, type_: SqlType, *, explicit: bool) -> Conversion | None:
        return None if declared_digits(type_) is None else _rounder(type_)

    def sizes(self, type_: SqlType) -> TypeSizes:
        precision, scale = declared_digits(type_) or (None, None)
        return TypeSizes(precision=precision, radix=10, scale=scale)

    def parse(self, text: str, type_: SqlType) -> Decimal:
        word = text.strip(BLANKS)
        if _DECIMAL.fullmatch(word) or _SPECIAL_DECIMAL.fullmatch(word):
            return fit_decimal(Decimal(word), type_)
        if not PREFIXED_INTEGER.fullmatch(word):
            raise invalid_text(text, type_)
        # Decimal() is slow for a very large integer.
        if (whole := int(word, 0)).bit_length() > 4 * DIGITS_MAX:
            raise NumericOutOfRangeError("value overflows numeric format")
        return fit_decimal(Decimal(whole), type_)

    def writer(self, type_: SqlType) -> Callable[[Any], str]:
        return _format_decimal

    def sender(self, type_: SqlType) -> Callable[[Any], bytes]:
        return _encode_decimal

    def receiver(self, type_: SqlType) -> Callable[[bytes], Datum]:
        return _decode_decimal

    def sort_key(self, type_: SqlType) -> Conversion | None:
        return _decimal_key

    def loader(self, type_: SqlType) -> Conversion | None:
        return Decimal

    def duckdb_type(self, type_: SqlType) -> str:
        return "VARCHAR" if type_.precision is None else f"DECIMAL({type_.precision},{type_.scale or 0})"

    def duckdb_from_text(self, text: str, type_: SqlType, udf: str) -> str:
        return super().duckdb_from_text(text, type_, f"CAST({udf} AS {self.duckdb_type(type_)})")

    def duckdb_to_text(self, text: str, type_: SqlType, udf: str) -> str:
        if type_.scale == DECIMAL_PRECISION_MAX:
            # DuckDB omits the zero before the point if the type has no digit there.
            return f"replace(CAST({text} AS VARCHAR), '.', '0.')"
        if type_.precision is None:
            return text
        # DuckDB holds up to 18 digits in 64 bits, which it prints much faster.
        precision = 18 if max(type_.precision, type_.scale or 0) < 18 else DECIMAL_PRECISION_MAX
        return f"CAST(CAST({text} AS DECIMAL({precision},{type_.scale or 0})) AS VARCHAR)"


def _modifier(precision: int, scale: int) -> int:
    return (precision << 16 | scale & _SCALE_BITS) + LENGTH_BYTES


def _digits(modifier: int) -> tuple[int, int]:
    scale = (modifier - LENGTH_BYTES) & _SCALE_BITS
    return (modifier - LENGTH_BYTES) >> 16, scale if scale <= _SCALE_BITS // 2 else scale - _SCALE_BITS - 1


def declared_digits(type_: SqlType) -> tuple[int, int] | None:
    """Return p and s of NUMERIC(p, s); None for other types."""
    if type_.precision is not None:
        return type_.precision, type_.scale or 0
    return _digits(type_.modifier) if type_.modifier is not None and type_.is_numeric else None


def with_nan(type_: SqlType) -> SqlType:
    """Return the form of NUMERIC(p, s), or of its array, that holds NaN.  Other types, and domains, stay as they are."""
    item = type_.element or type_
    if item.precision is None or type_.has_domain:
        return type_
    wide = SqlType(item.name, modifier=_modifier(item.precision, item.scale or 0))
    return array_of(wide) if type_.is_array else wide


def without_nan(type_: SqlType) -> SqlType:
    """Undo `with_nan`."""
    item = type_.element or type_
    if item.modifier is None or item.name is not TypeName.DECIMAL or type_.has_domain:
        return type_
    narrow = item.definition.with_modifier(item.modifier)
    return array_of(narrow) if type_.is_array else narrow


def fitted_pattern(precision: int, scale: int) -> str:
    """Return a regular expression for the texts of all values of NUMERIC(p, s), and of negative zero.  0 <= s <= p."""
    whole = rf"(?:0|[1-9]\d{{0,{precision - scale - 1}}})" if precision > scale else "0"
    return rf"-?{whole}\.\d{{{scale}}}" if scale else f"-?{whole}"


def fit_decimal(value: Decimal, type_: SqlType) -> Decimal:
    """Round a DECIMAL to its type's scale, half away from zero.

    Raises: NumericOutOfRangeError.
    """
    if declared_digits(type_) is not None:
        return _rounder(type_)(value)
    if not value.is_finite():
        return Decimal("NaN") if value.is_nan() else value
    exponent = value.as_tuple().exponent
    assert isinstance(exponent, int)
    if value.adjusted() >= DIGITS_MAX or -exponent > DIGITS_MAX:
        raise NumericOutOfRangeError("value overflows numeric format")
    value = value.quantize(_ONE, context=EXACT) if exponent > 0 else value
    return value if value else value.copy_abs()  # there is no negative zero


@lru_cache(maxsize=1_024)
def _rounder(type_: SqlType) -> Callable[[Decimal], Decimal]:
    """Return what `fit_decimal` does for NUMERIC(p, s)."""
    precision, scale = declared_digits(type_) or (DIGITS_MAX, 0)
    unit, whole_digits = Decimal((0, (1,), -scale)), precision - scale

    def fit(value: Decimal) -> Decimal:
        if not value.is_finite():
            if value.is_nan():
                if type_.precision is not None:
                    raise NanError
                return Decimal("NaN")
            raise NumericOutOfRangeError("numeric field overflow", detail=f"A field of type {type_} cannot hold an infinite value.")
        try:
            rounded = EXACT.quantize(value, unit)
        except InvalidOperation:
            raise _overflow(precision, scale) from None
        if rounded and rounded.adjusted() >= whole_digits:
            raise _overflow(precision, scale)
        if scale < 0:
            return fit_decimal(rounded, NUMERIC)
        return rounded if rounded else abs(rounded)

    return fit


def _overflow(precision: int, scale: int) -> NumericOutOfRangeError:
    limit = f"10^{precision - scale}" if precision != scale else "1"
    detail = f"A field with precision {precision}, scale {scale} must round to an absolute value less than {limit}."
    return NumericOutOfRangeError("numeric field overflow", detail=detail)


def _format_decimal(value: Datum) -> str:
    assert isinstance(value, Decimal)
    return "NaN" if value.is_nan() else format(value, "f")


def _encode_decimal(value: Decimal) -> bytes:
    if not value.is_finite():
        return struct.pack(">hhHh", 0, 0, _NAN if value.is_nan() else _INFINITY if value > 0 else _NEGATIVE_INFINITY, 0)
    whole, _, fraction = format(value, "f").partition(".")
    # The fraction is filled up to whole groups.
    places = -(-len(fraction) // 4)
    number, weight = abs(int(Decimal(whole + fraction.ljust(4 * places, "0")))), -places - 1
    groups: list[int] = []
    while number:
        number, group = divmod(number, 10_000)
        weight += 1
        if group or groups:
            groups.append(group)
    sign = _NEGATIVE if value < 0 else 0
    return struct.pack(f">hhHh{len(groups)}h", len(groups), weight if groups else 0, sign, len(fraction), *groups[::-1])


def _decode_decimal(data: bytes) -> Datum:
    count, weight, sign, scale = struct.unpack_from(">hhHh", data)
    groups = struct.unpack(f">{count}h", data[8:])
    if sign in (_NAN, _INFINITY, _NEGATIVE_INFINITY):
        return Decimal("NaN" if sign == _NAN else "Infinity" if sign == _INFINITY else "-Infinity")
    if sign not in (0, _NEGATIVE) or scale < 0 or any(not 0 <= group < 10_000 for group in groups):
        raise ValueError("no number")
    digits = "".join([f"{group:04d}" for group in groups]) or "0"
    exponent = (weight - count + 1) * 4 if count else 0
    if exponent < -scale:
        digits, exponent = digits[: len(digits) - (-scale - exponent)] or "0", -scale
    else:
        digits, exponent = digits + "0" * (exponent + scale), -scale
    return fit_decimal(Decimal(f"{'-' if sign else ''}{digits}E{exponent}"), NUMERIC)


def _decimal_key(value: Any) -> tuple[bool, Any]:
    return (True, 0) if isinstance(value, Decimal) and value.is_nan() else (False, value)


def _to_decimal(source: SqlType, target: SqlType) -> Conversion:
    if source.is_integer:
        return Decimal
    digits = 6 if source.name is TypeName.REAL else 15
    return lambda value: fit_decimal(Decimal(f"{value:.{digits}g}"), NUMERIC)


define_types(_Numeric(TypeName.DECIMAL, "numeric", "numeric 1700 1231 -1 N f i m 0 1701 1702 2460 2461"))
define_casts(*casts_of_numbers(TypeName.DECIMAL, _to_decimal))
