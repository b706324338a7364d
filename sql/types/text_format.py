"""Parses and formats the text form of all types, as Postgres does.

Invariants:
- `parse_text(format_text(x, t), t) == x` for every value x of type t (floats by value, decimals with their spelling).

Not here: casts between types (`dsdb.sql.functions.casts`), the formats of dates, times and intervals (`time_format`).
"""

import math
import re
import struct
from collections.abc import Callable
from decimal import ROUND_HALF_UP, Context, Decimal, InvalidOperation
from typing import Any

from dsdb.sql.errors import (
    BitLengthError,
    CharacterError,
    FeatureNotSupportedError,
    InvalidParameterError,
    InvalidTextError,
    NumericOutOfRangeError,
    StringTruncationError,
)
from dsdb.sql.types.array_format import items_of_text, text_of_items
from dsdb.sql.types.json_text import normalised, parse_json
from dsdb.sql.types.record_format import row_reader, row_writer
from dsdb.sql.types.sql_type import OBJECT_NAMES, VECTORS, SqlType, TypeName
from dsdb.sql.types.time_fields import BLANKS
from dsdb.sql.types.time_format import (
    format_date,
    format_interval,
    format_time,
    format_timestamp,
    parse_date,
    parse_interval,
    parse_time,
    parse_timestamp,
    round_seconds,
)
from dsdb.storage.datum import Datum

INTEGER_BOUNDS = {TypeName.SMALLINT: 2**15, TypeName.INT: 2**31, TypeName.BIGINT: 2**63}
INTEGER_BOUNDS |= dict.fromkeys((TypeName.OID, *OBJECT_NAMES), 2**32)
"""The least value beyond each type."""
DIGITS_MAX = 1_000
"""Most digits of a DECIMAL, before and after the point together."""
EXACT = Context(prec=DIGITS_MAX * 2 + 100, rounding=ROUND_HALF_UP, Emax=999_999, Emin=-999_999)
"""Decimal context with enough digits to compute the sum or product of two DECIMALs without rounding."""
REAL_MAX = 3.4028235677973366e38
"""The smallest double that overflows when it is rounded to REAL."""

_INTEGER = re.compile(r"[+-]?[0-9]+")
_DECIMAL = re.compile(r"[+-]?(?:[0-9]+\.?[0-9]*|\.[0-9]+)(?:[eE][+-]?[0-9]{1,6})?")
_SPECIAL_DECIMAL = re.compile(r"nan|[+-]?inf(?:inity)?", re.IGNORECASE | re.ASCII)
_BOOLEANS = dict.fromkeys(("t", "tr", "tru", "true", "y", "ye", "yes", "on", "1"), True)
_BOOLEANS |= dict.fromkeys(("f", "fa", "fal", "fals", "false", "n", "no", "of", "off", "0"), False)
_UUID = re.compile(r"[0-9a-fA-F]{4}(?:-?[0-9a-fA-F]{4}){7}")


def parse_text(text: str, type_: SqlType) -> Datum:
    """Parse the text form of a value.

    Raises: InvalidTextError, InvalidDatetimeError, NumericOutOfRangeError, StringTruncationError, DatetimeOverflowError,
    FeatureNotSupportedError (for values relative to now).
    """
    value = _PARSERS[type_.name](text, type_)
    return round_seconds(value, type_) if type_.has_second_digits else value


def text_reader(type_: SqlType) -> Callable[[str], Datum]:
    """Return the function that does what `parse_text` does, for one type."""
    parse = _PARSERS[type_.name]
    if type_.has_second_digits:
        return lambda text: round_seconds(parse(text, type_), type_)
    return lambda text: parse(text, type_)


def format_text(value: Datum, type_: SqlType) -> str:
    """Format a value, which must not be None, as Postgres prints it."""
    if type_.element is not None:
        assert isinstance(value, tuple)
        element = type_.element
        if type_.name in VECTORS:
            return " ".join([format_text(item, element) for item in value])
        return text_of_items([None if item is None else format_text(item, element) for item in value])
    if type_.labels is not None:
        assert isinstance(value, int), value
        return type_.labels.label(value)
    return row_writer(type_, text_writer)(value) if type_.is_row else _FORMATTERS[type_.name](value)


def text_writer(type_: SqlType) -> Callable[[Any], str]:
    """Return the function that does what `format_text` does, for one type."""
    if type_.is_row:
        return row_writer(type_, text_writer)
    if type_.element is None and type_.labels is None:
        return _FORMATTERS[type_.name]
    return lambda value: format_text(value, type_)


def _invalid(text: str, type_: SqlType) -> InvalidTextError:
    return InvalidTextError(f'invalid input syntax for type {SqlType(type_.name)}: "{text}"')


def _parse_integer(text: str, type_: SqlType) -> int:
    word = text.strip(BLANKS)
    if not _INTEGER.fullmatch(word):
        raise _invalid(text, type_)
    # Check the length first: int() is slow for a very long text, and raises its own error.
    bound = INTEGER_BOUNDS[type_.name]
    if len(word.lstrip("+-0")) > 20 or not -bound <= (value := int(word)) < bound:
        raise NumericOutOfRangeError(f'value "{text}" is out of range for type {type_}')
    return value


def _parse_float(text: str, type_: SqlType) -> float:
    word = text.strip(BLANKS)
    try:
        value = float(word)
    except ValueError:
        raise _invalid(text, type_) from None
    if "_" in word or not word.isascii():
        raise _invalid(text, type_)
    if not value and re.search("[1-9]", word.lower().partition("e")[0]):
        raise NumericOutOfRangeError(f'"{word}" is out of range for type {type_}')
    if math.isinf(value) and "inf" not in word.lower():
        raise NumericOutOfRangeError(f'"{word}" is out of range for type {type_}')
    return fit_real(value) if type_.name is TypeName.REAL else value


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


def _parse_decimal(text: str, type_: SqlType) -> Decimal:
    word = text.strip(BLANKS)
    if _SPECIAL_DECIMAL.fullmatch(word):
        return fit_decimal(Decimal(word), type_)
    if not _DECIMAL.fullmatch(word):
        raise _invalid(text, type_)
    return fit_decimal(Decimal(word), type_)


def fit_decimal(value: Decimal, type_: SqlType) -> Decimal:
    """Round a DECIMAL to its type's scale, half away from zero.

    Raises: NumericOutOfRangeError.
    """
    if not value.is_finite():
        if type_.precision is None:
            return Decimal("NaN") if value.is_nan() else value
        if value.is_nan():
            hint = "A column of type numeric, without precision, can hold it."
            raise FeatureNotSupportedError(f"NaN is not supported in {type_}", hint=hint)
        raise NumericOutOfRangeError("numeric field overflow", detail=f"A field of type {type_} cannot hold an infinite value.")
    if type_.precision is None:
        exponent = value.as_tuple().exponent
        assert isinstance(exponent, int)
        if value.adjusted() >= DIGITS_MAX or -exponent > DIGITS_MAX:
            raise NumericOutOfRangeError("value overflows numeric format")
        value = value.quantize(_ONE, context=EXACT) if exponent > 0 else value
        return value if value else value.copy_abs()  # there is no negative zero
    scale = type_.scale or 0
    try:
        rounded = value.quantize(Decimal((0, (1,), -scale)), context=EXACT)
    except InvalidOperation:
        raise _overflow(type_) from None
    if rounded and rounded.adjusted() >= type_.precision - scale:
        raise _overflow(type_)
    return rounded if rounded else abs(rounded)


_ONE = Decimal(1)


def _overflow(type_: SqlType) -> NumericOutOfRangeError:
    assert type_.precision is not None
    whole = type_.precision - (type_.scale or 0)
    limit = f"10^{whole}" if whole else "1"
    return NumericOutOfRangeError(
        "numeric field overflow",
        detail=f"A field with precision {type_.precision}, scale {type_.scale or 0} must round to an absolute value less than {limit}.",
    )


def fit_string(text: str, type_: SqlType, *, explicit: bool = False) -> str:
    """Fit text into VARCHAR(n) or CHAR(n).

    CHAR is padded with blanks.  An explicit cast truncates a text that is too long; otherwise only excess blanks are removed.

    Raises: StringTruncationError.
    """
    length = type_.length
    if length is None:
        return _one_byte(text) if type_.name is TypeName.INTERNAL_CHAR else text
    if len(text) > length:
        if not explicit and text[length:].strip(" "):
            raise StringTruncationError(f"value too long for type {type_}")
        text = text[:length]
    return text.ljust(length) if type_.name is TypeName.CHAR else text


def _one_byte(text: str) -> str:
    r"""Return a text as "char": its first byte, or the one that an escape such as \102 names.  Bytes above 127 are such escapes."""
    code = int(text[1:], 8) & 255 if re.fullmatch(r"\\[0-7]{3}", text) else text[:1].encode()[0] if text else 0
    return "" if not code else chr(code) if code < 128 else f"\\{code:o}"


def _parse_string(text: str, type_: SqlType) -> str:
    if "\x00" in text:
        raise CharacterError("text must not hold the character NUL", hint="Use BYTEA for binary data.")
    return fit_string(text, type_)


def fit_bits(bits: str, type_: SqlType, *, explicit: bool = False) -> str:
    """Fit a bit string into BIT(n) or VARBIT(n).  An explicit cast truncates it, or adds zeros to a BIT(n).

    Raises: BitLengthError, StringTruncationError.
    """
    length, is_fixed = type_.length, type_.name is TypeName.BIT
    if length is None or len(bits) == length or (len(bits) < length and not is_fixed):
        return bits
    if explicit:
        return bits[:length].ljust(length, "0")
    if is_fixed:
        raise BitLengthError(f"bit string length {len(bits)} does not match type {type_}")
    raise StringTruncationError(f"bit string too long for type {type_}")


def _parse_bits(text: str, type_: SqlType) -> str:
    digits, known, base = text, "01", "binary"
    if text[:1] in ("b", "B"):
        digits = text[1:]
    elif text[:1] in ("x", "X"):
        digits, known, base = text[1:], "0123456789abcdefABCDEF", "hexadecimal"
    bad = next((digit for digit in digits if digit not in known), None)
    if bad is not None:
        raise InvalidTextError(f'"{bad}" is not a valid {base} digit')
    return fit_bits(digits if base == "binary" else "".join([f"{int(digit, 16):04b}" for digit in digits]), type_)


def _parse_enum(text: str, type_: SqlType) -> int:
    assert type_.labels is not None, type_
    return type_.labels.number(text)


def _parse_vector(text: str, type_: SqlType) -> Datum:
    assert type_.element is not None, type_
    parse = text_reader(type_.element)
    return tuple([parse(word) for word in text.split()])


def _parse_array(text: str, type_: SqlType) -> Datum:
    assert type_.element is not None, type_
    parse = text_reader(type_.element)
    return tuple([None if item is None else parse(item) for item in items_of_text(text)])


def _parse_bool(text: str, type_: SqlType) -> bool:
    value = _BOOLEANS.get(text.strip(BLANKS).lower())
    if value is None:
        raise _invalid(text, type_)
    return value


def _parse_bytes(text: str, type_: SqlType) -> bytes:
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
            raise _invalid(text, type_)
    return bytes(data)


def _parse_uuid(text: str, type_: SqlType) -> bytes:
    word = text
    if word.startswith("{") and word.endswith("}"):
        word = word[1:-1]
    if not _UUID.fullmatch(word):
        raise _invalid(text, type_)
    return bytes.fromhex(word.replace("-", ""))


_PARSERS: dict[TypeName, Callable[[str, SqlType], Datum]] = {
    TypeName.BOOL: _parse_bool,
    TypeName.SMALLINT: _parse_integer,
    TypeName.INT: _parse_integer,
    TypeName.BIGINT: _parse_integer,
    TypeName.REAL: _parse_float,
    TypeName.DOUBLE: _parse_float,
    TypeName.DECIMAL: _parse_decimal,
    TypeName.TEXT: _parse_string,
    TypeName.VARCHAR: _parse_string,
    TypeName.CHAR: _parse_string,
    TypeName.BYTEA: _parse_bytes,
    TypeName.DATE: lambda text, _: parse_date(text),
    TypeName.TIME: lambda text, _: parse_time(text),
    TypeName.TIMESTAMP: lambda text, _: parse_timestamp(text, with_zone=False),
    TypeName.TIMESTAMPTZ: lambda text, _: parse_timestamp(text, with_zone=True),
    TypeName.INTERVAL: lambda text, _: parse_interval(text),
    TypeName.UUID: _parse_uuid,
    TypeName.UNKNOWN: _parse_string,
    TypeName.BIT: _parse_bits,
    TypeName.VARBIT: _parse_bits,
    TypeName.RECORD: lambda text, type_: row_reader(type_, text_reader)(text),
    TypeName.ENUM: _parse_enum,
    TypeName.JSON: lambda text, _: parse_json(text),
    TypeName.JSONB: lambda text, _: normalised(text),
    **dict.fromkeys((TypeName.OID, *OBJECT_NAMES), _parse_integer),
    TypeName.NAME: _parse_string,
    TypeName.INTERNAL_CHAR: _parse_string,
    TypeName.ARRAY: _parse_array,
    **dict.fromkeys(VECTORS, _parse_vector),
}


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


def _format_decimal(value: Datum) -> str:
    assert isinstance(value, Decimal)
    return "NaN" if value.is_nan() else format(value, "f")


def _format_uuid(value: Datum) -> str:
    assert isinstance(value, bytes)
    digits = value.hex()
    return f"{digits[:8]}-{digits[8:12]}-{digits[12:16]}-{digits[16:20]}-{digits[20:]}"


_FORMATTERS: dict[TypeName, Callable[..., str]] = {
    TypeName.BOOL: lambda value: "t" if value else "f",
    TypeName.SMALLINT: str,
    TypeName.INT: str,
    TypeName.BIGINT: str,
    TypeName.REAL: _format_real,
    TypeName.DOUBLE: _format_double,
    TypeName.DECIMAL: _format_decimal,
    TypeName.TEXT: str,
    TypeName.VARCHAR: str,
    TypeName.CHAR: str,
    TypeName.BYTEA: lambda value: "\\x" + value.hex(),
    TypeName.DATE: format_date,
    TypeName.TIME: format_time,
    TypeName.TIMESTAMP: lambda value: format_timestamp(value, with_zone=False),
    TypeName.TIMESTAMPTZ: lambda value: format_timestamp(value, with_zone=True),
    TypeName.INTERVAL: format_interval,
    TypeName.UUID: _format_uuid,
    TypeName.UNKNOWN: str,
    TypeName.BIT: str,
    TypeName.VARBIT: str,
    TypeName.JSON: str,
    TypeName.JSONB: str,
    **dict.fromkeys((TypeName.OID, *OBJECT_NAMES), str),
    TypeName.NAME: str,
    TypeName.INTERNAL_CHAR: str,
}
