"""to_char() and to_number() for numbers.

    to_char(-1234.5, 'FM9,999.00')  ─▶  sign "-", digits "1234.50" ─▶ -1,234.50

Like PostgreSQL, `_written` goes through the patterns of a format and counts the places of digits.  The sign appears before the first digit.
The locale is C: D is a point, G a comma, and L a blank.
"""

import array
import math
import re
from collections.abc import Callable
from decimal import ROUND_HALF_EVEN, ROUND_HALF_UP, Decimal
from functools import lru_cache, partial
from itertools import product, takewhile

import msgspec
import pyarrow as pa

from dsdb.large_imports import deferrable_pattern
from dsdb.sql.errors import FeatureNotSupportedError, InvalidTextError, NumericOutOfRangeError, SqlSyntaxError
from dsdb.sql.functions import decimal_columns, decimals
from dsdb.sql.functions.memory_limits import check_length
from dsdb.sql.functions.registry import define
from dsdb.sql.functions.short_decimals import DIGITS_MAX, by_rounding, forms_of
from dsdb.sql.text.characters import BLANKS, ascii_upper
from dsdb.sql.text.names import quoted_text
from dsdb.sql.types.builtin.numeric import EXACT
from dsdb.sql.types.duckdb_operands import Operand, constant_operand, literal_of
from dsdb.sql.types.sql_type import INT

_TOKEN = deferrable_pattern(
    r'"(?P<quoted>(?:[^"\\]|\\.)*)"?|(?P<word>EEEE|FM|MI|PL|SG|SP|PR|RN|TH|[90.,BCDGLSV]|eeee|fm|mi|pl|sg|sp|pr|rn|th|[bcdglsv])|(?P<other>\\"|.)',
    re.DOTALL,
)
_PLACES = frozenset("90.D")
_NOT_SCIENTIFIC = frozenset({"S", "MI", "PL", "SG", "PR", "RN", "V"})
_ROMAN = tuple(
    zip((1000, 900, 500, 400, 100, 90, 50, 40, 10, 9, 5, 4, 1), ("M", "CM", "D", "CD", "C", "XC", "L", "XL", "X", "IX", "V", "IV", "I"))
)
_ROMAN_MAX = 3_999
_COLUMN_PATTERN_CHARS_MAX = 100
"""Longer patterns are applied value by value, where the memory of the results counts."""


class _Format(msgspec.Struct):
    """A format and what its patterns say together."""

    pieces: list[tuple[str, str]]
    """(pattern in capitals, "") or ("", text to copy)."""
    whole: int = 0
    """Number of places before the point."""
    decimals: int = 0
    zero_start: int | None = None
    """The first place that always has a digit: the first 0 before the point."""
    zero_end: int = 0
    """Number of places up to the last 0."""
    shift: int = 0
    """Number of digits after V, by which the point moves."""
    has_point: bool = False
    signs: frozenset[str] = frozenset()
    """Those of FM, MI, PL, SG, PR, S, V, EEEE and RN that occur."""
    sign_place: int | None = None
    """Number of places before S; None if S follows all digits before the point."""


@lru_cache(maxsize=256)
def _parsed(pattern: str) -> _Format:
    """Parse a format.  Raises SqlSyntaxError."""
    found = _Format([])
    words: list[str] = []
    for match in _TOKEN.finditer(pattern):
        word = (match["word"] or "").upper()
        if not word:
            text = match["other"] if match["quoted"] is None else re.sub(r"\\(.)", r"\1", match["quoted"], flags=re.DOTALL)
            found.pieces.append(("", '"' if text == '\\"' else text))
            continue
        if word in ("9", "0"):
            _count_place(found, word, "V" in words)
        elif word in (".", "D"):
            if found.has_point or "V" in words:
                raise SqlSyntaxError("multiple decimal points" if found.has_point else 'cannot use "V" and decimal point together')
            found.has_point = True
        elif word == "S":
            if {"S", "PL", "MI", "SG", "PR"} & set(words):
                raise SqlSyntaxError('cannot use "S" and "PL"/"MI"/"SG"/"PR" together' if "S" not in words else 'cannot use "S" twice')
            found.sign_place = None if found.has_point else found.whole
        words.append(word)
        found.pieces.append((match["word"] if word in ("TH", "RN") else word, ""))
    found.signs = frozenset(words) - _PLACES
    if "EEEE" in words and found.signs & _NOT_SCIENTIFIC:
        raise SqlSyntaxError(
            '"EEEE" is incompatible with other formats', detail='"EEEE" may only be used together with digit and decimal point patterns.'
        )
    if found.sign_place == found.whole + found.shift:
        found.sign_place = None
    return found


def _count_place(found: _Format, word: str, is_shifted: bool) -> None:
    if is_shifted and word == "9":  # as in PostgreSQL, a 0 after V is only a further place
        found.shift += 1
        return
    if word == "0":
        if found.zero_start is None and not found.has_point:
            found.zero_start = found.whole
        found.zero_end = found.whole + found.decimals + 1
    if found.has_point:
        found.decimals += 1
    else:
        found.whole += 1


def _written(found: _Format, digits: str, *, is_negative: bool) -> str:
    """Write a number by the patterns of a format.  digits: without a sign, rounded to the places of the format."""
    is_bare = "FM" in found.signs
    blanks = max(found.whole + found.shift - len(digits.partition(".")[0]), 0)
    last = _last_digit(found, digits, blanks) if is_bare else None
    opening, closing = _signs(found, is_negative)
    places = found.whole + found.shift + found.decimals + found.has_point
    hides_zero = digits.startswith("0") and found.zero_start is None and found.decimals > 0
    """Whether 0.5 appears as .5."""
    output: list[str] = []
    place, has_digit = 0, False
    for word, text in found.pieces:
        if word not in _PLACES:
            output.append(text or _other(word, digits, found, is_negative=is_negative, has_digit=has_digit))
            continue
        at = place - blanks
        has_digit = False
        if opening and (at >= 0 or place == found.zero_start) and (at != 0 or not hides_zero or (last is not None and digits[last] == ".")):
            output.append(opening)
            opening = ""
        if at < 0:
            has_digit = found.zero_start is not None and place >= found.zero_start
            output.append("0" if has_digit else "" if is_bare else " ")
        elif at == 0 and hides_zero:
            output.append(" " if not is_bare else "0" if last is not None and digits[last] == "." else "")
        elif last is None or at <= last or word == "0":
            if at >= len(digits):
                break  # PostgreSQL copies the end of its string of digits, which ends the result
            has_digit = digits[at] != "."
            output.append(digits[at])
        place += 1
        output.append(closing if place == places else "")
    return "".join(output)


def _last_digit(found: _Format, digits: str, blanks: int) -> int | None:
    """Return the index of the last digit that FM leaves: zeros at the end go, unless their pattern is 0.  None: all digits stay."""
    if "." not in digits:
        return None
    last = len(digits.rstrip("0")) - 1
    return max(last, min(len(digits) - 1, found.zero_end - blanks)) if found.zero_end > blanks else last


def _signs(found: _Format, is_negative: bool) -> tuple[str, str]:
    """Return what appears before the first digit, and after the last place."""
    signs, is_bare = found.signs, "FM" in found.signs
    if signs & {"MI", "SG"}:
        return "", ""
    if "S" in signs:
        sign = "-" if is_negative else "+"
        return (sign, "") if found.sign_place is not None else ("", sign)
    if "PR" in signs:
        return ("<", ">") if is_negative else ("", "") if is_bare else (" ", " ")
    return ("-" if is_negative else "" if is_bare else " "), ""


def _other(word: str, digits: str, found: _Format, *, is_negative: bool, has_digit: bool) -> str:
    """Write a pattern that is no place of a digit."""
    blank = "" if "FM" in found.signs else " "
    match word:
        case "," | "G":
            return "," if has_digit else blank
        case "L":
            return " "
        case "MI":
            return "-" if is_negative else blank
        case "PL":
            return blank if is_negative else "+"
        case "SG":
            return "-" if is_negative else "+"
        case "TH" | "th" if not is_negative and not found.has_point and "#" not in digits:
            ending = "th" if digits[-2:-1] == "1" else {"1": "st", "2": "nd", "3": "rd"}.get(digits[-1], "th")
            return ending if word == "th" else ending.upper()
    return ""


def _number_to_char(value: Decimal, pattern: str) -> str:
    """Format a number.  Raises SqlSyntaxError."""
    check_length(len(pattern))
    found = _parsed(pattern)
    if "RN" in found.signs:
        return _with_roman(found, value)
    if "EEEE" in found.signs:
        return _scientific(value, found)
    if value.is_finite():
        if value.adjusted() + found.shift + found.decimals >= EXACT.prec - 1:
            raise NumericOutOfRangeError("value overflows numeric format")
        value = EXACT.scaleb(value, found.shift).quantize(Decimal((0, (1,), -found.decimals)), ROUND_HALF_UP, EXACT)
    return _fitted(found, f"{value.copy_abs():f}", value.is_signed() and value != 0)


def _float_to_char(digits_max: int, narrowed: Callable[[float], float], value: float, pattern: str) -> str:
    """Format a float as C's printf rounds it, which keeps the sign of a zero.  narrowed: rounds a result to the float's type."""
    check_length(len(pattern))
    found = _parsed(pattern)
    if "RN" in found.signs:
        return _with_roman(found, Decimal(value).to_integral_value(ROUND_HALF_EVEN))
    if "EEEE" in found.signs:
        return f"{value: .{found.decimals}e}" if math.isfinite(value) else _scientific(Decimal(value), found)
    if found.shift:
        value = narrowed(value * narrowed(float(f"1e{found.shift}")))
    whole = f"{abs(value):.0f}" if math.isfinite(value) else str(abs(Decimal(value)))
    found = msgspec.structs.replace(found, decimals=min(found.decimals, max(digits_max - len(whole), 0)))
    digits = f"{abs(value):.{found.decimals}f}" if math.isfinite(value) else whole
    return _fitted(found, digits, not math.isnan(value) and math.copysign(1, value) < 0)


def _as_real(value: float) -> float:
    return array.array("f", [value])[0]


def _int4_to_char(value: int, pattern: str) -> str:
    """Format an INT.  Its scientific form is that of a float."""
    check_length(len(pattern))
    return _float_to_char(15, float, value, pattern) if "EEEE" in _parsed(pattern).signs else _number_to_char(Decimal(value), pattern)


def _fitted(found: _Format, digits: str, is_negative: bool) -> str:
    """Write a rounded number, or # in each place if it is too long."""
    if len(digits.partition(".")[0]) > found.whole + found.shift:
        digits = "#" * (found.whole + found.shift) + "." + "#" * found.decimals
    return _written(found, digits, is_negative=is_negative)


def _with_layouts(pattern: str | None) -> _Format | None:
    """Parse a format that only places the digits of a number; None for another."""
    if not pattern or len(pattern) > _COLUMN_PATTERN_CHARS_MAX or min(pattern) < " ":
        return None
    try:
        found = _parsed(pattern)
    except SqlSyntaxError:
        return None
    return None if found.signs & {"RN", "EEEE", "TH", "V"} else found


def _column_to_char(values: pa.Array, patterns: pa.Array) -> pa.Array | None:
    """Format a column by one pattern (`python_udfs.ColumnFunction`)."""
    if (found := _with_layouts(pattern := patterns[0].as_py())) is None or not patterns[1:].equals(patterns[:-1]):
        return None
    return decimal_columns.formatted(values, found.decimals, partial(_layout, pattern))


def duckdb_to_char(value: str, pattern: Operand) -> str | None:
    """Print to_char of a plain DECIMAL.  DuckDB takes short forms, with a template for each length and sign, unless FM drops zeros."""
    if (found := _with_layouts(text := literal_of(pattern) or "")) is None or not found.whole:
        return None
    scale, places = found.decimals, found.whole + found.decimals
    short = by_rounding("round")([value, constant_operand(scale, INT)])
    if short is None or (scale and "FM" in found.signs and found.zero_end < places):
        return None
    groups: dict[int, int] = {}
    """The lengths of the runs of digits, by the number of digits after each."""

    def field(run: re.Match[str]) -> str:
        groups[after := ord(run[0][-1]) - 1] = len(run[0])
        return f"{{{list(groups).index(after)}:0{len(run[0])}d}}"

    templates = []
    for length, is_negative in product(range(1, min(places, DIGITS_MAX) + 1), (True, False)):
        marks = "".join(map(chr, range(max(length, scale), 0, -1)))
        layout = _layout(text, f"{marks[:-scale] or 0}.{marks[-scale:]}" if scale else marks, is_negative)
        templates.append(quoted_text(re.sub(r"[\x01-\x1f]+", field, layout.replace("{", "{{").replace("}", "}}"))))
    template = f"[{', '.join(templates)}][2 * strlen(CAST(n AS VARCHAR)) - CAST(minus AS INTEGER)]"
    fields = ", ".join([f"n // {10**after} % {10**length}" for after, length in groups.items()])
    common = f"invoke(lambda s: invoke(lambda n, minus: format({template}, {fields}), abs(s >> 4), s < 0), {short})"
    forms = forms_of(value)
    python = f'"py plain to_char(numeric,text)"({forms.exact}, {pattern})'
    return f"coalesce({common}, {forms.otherwise(python)})"


@lru_cache(1_024)
def _layout(pattern: str, digits: str, is_negative: bool) -> str:
    return _fitted(_parsed(pattern), digits, is_negative)


def _scientific(value: Decimal, found: _Format) -> str:
    if not value.is_finite():
        return f" {'#' * found.whole}.{'#' * (found.decimals + 4)}"
    exponent = value.adjusted() if value else 0
    mantissa = EXACT.scaleb(value, -exponent).quantize(Decimal((0, (1,), -found.decimals)), ROUND_HALF_UP, EXACT)
    return f"{'' if value.is_signed() else ' '}{mantissa:f}e{exponent:+03d}"


def _with_roman(found: _Format, value: Decimal) -> str:
    """Write a format that has RN.  It has no digits and no sign."""
    numeral, blank = _roman(value), "" if "FM" in found.signs else " "
    texts = {"RN": numeral.rjust(_ROMAN_WIDTH * len(blank)), "L": " ", **dict.fromkeys((",", "G", "MI", "PL"), blank)}
    texts["rn"] = texts["RN"].lower()
    return "".join([text or texts.get(word, "") for word, text in takewhile(lambda piece: piece[0] != "SG", found.pieces)])


def _roman(value: Decimal) -> str:
    if not value.is_finite() or not 0 < (number := value.to_integral_value(ROUND_HALF_UP)) <= _ROMAN_MAX:
        return "#" * _ROMAN_WIDTH
    text, rest = "", int(number)
    for worth, letters in _ROMAN:
        text += letters * (rest // worth)
        rest %= worth
    return text


_ROMAN_WIDTH = 15


class _Reader:
    """Reads a number by the patterns of a format, each of which takes at most one character of the text."""

    def __init__(self, found: _Format, text: str) -> None:
        self._format = found
        self._text = text
        self._at = 0
        self._digits = ""
        self._sign = ""

    def read(self) -> Decimal:
        """Return the number.  Raises InvalidTextError."""
        for word, copied in self._format.pieces:
            if self._at >= len(self._text):
                break
            if copied:
                self._at += 1
            elif word in _PLACES:
                self._read_digit()
            else:
                self._read_other(word)
        digits = self._digits.removesuffix(".")
        if not digits:
            raise InvalidTextError(f'invalid input syntax for type numeric: "{self._text}"')
        value = Decimal(self._sign + digits)
        if value and value.adjusted() >= self._format.whole + self._format.shift:
            raise NumericOutOfRangeError("numeric field overflow")
        return EXACT.multiply(value, decimals.power(Decimal(10), Decimal(-self._format.shift))) if self._format.shift else value

    def _read_digit(self) -> None:
        self._at += self._next() == " "
        signs = "+-<" if "PR" in self._format.signs else "+-"
        if not self._sign and not self._digits and self._next() and self._next() in signs:
            self._take_sign()
        char = self._next()
        _, point, after = self._digits.partition(".")
        if char.isdecimal() and char.isascii():
            if point and len(after) == self._format.decimals:
                return
            self._digits += char
        elif char == "." and self._format.has_point and not point:
            self._digits += char
        elif char in ("+", "-") and not self._sign and self._digits and self._format.signs & {"MI", "PL", "SG"}:
            self._take_sign()
            return
        elif not char:
            return
        self._at += 1
        if self._next() in ("+", "-") and "S" in self._format.signs and not self._sign:
            self._take_sign()

    def _read_other(self, word: str) -> None:
        char = self._next()
        if word in ("MI", "PL", "SG", "S") and char in ("+", "-") and char:
            self._take_sign()
        elif (word in (",", "G") and char == "," and "FM" not in self._format.signs) or (
            word in ("L", "MI", "PL", "SG") and char not in _DATA
        ):
            self._at += 1
        elif word in ("TH", "th"):
            self._at += 2

    def _take_sign(self) -> None:
        self._sign = "+" if self._next() == "+" else "-"
        self._at += 1

    def _next(self) -> str:
        return self._text[self._at : self._at + 1]


_DATA = frozenset("0123456789.,+-")


def _number_from_text(text: str, pattern: str) -> Decimal | None:
    """Read a number by a format; None for an empty format.  Raises SqlSyntaxError, FeatureNotSupportedError, InvalidTextError."""
    if not pattern:
        return None
    found = _parsed(pattern)
    if "EEEE" in found.signs:
        raise FeatureNotSupportedError('"EEEE" not supported for input')
    return _from_roman(text, pattern) if "RN" in found.signs else _Reader(found, text).read()


def _from_roman(text: str, pattern: str) -> Decimal:
    """Read the Roman numeral at the start of a text."""
    if ascii_upper(pattern).replace("FM", "") != "RN":
        raise FeatureNotSupportedError('"RN" is supported for input only as the whole format')
    rest = numeral = re.split("[^IVXLCDM]", ascii_upper(text.lstrip(BLANKS)[:_ROMAN_WIDTH]))[0]
    number = Decimal(0)
    for worth, letters in _ROMAN:
        while rest.startswith(letters):
            number, rest = number + worth, rest.removeprefix(letters)
    if _roman(number) != numeral:
        raise InvalidTextError("invalid Roman numeral")
    return number


def _define_all() -> None:
    define("to_char(numeric, text) -> text", evaluate=_number_to_char, on_columns=_column_to_char, since=2)
    define("to_char(float8, text) -> text", duckdb="{udf}", evaluate=partial(_float_to_char, 15, float), since=2)
    define("to_char(float4, text) -> text", duckdb="{udf}", evaluate=partial(_float_to_char, 6, _as_real), since=2)
    define("to_char(int4, text) -> text", duckdb="{udf}", evaluate=_int4_to_char, since=2)
    define("to_char(int8, text) -> text", duckdb="{udf}", evaluate=lambda value, pattern: _number_to_char(Decimal(value), pattern), since=2)
    define("to_number(text, text) -> numeric", evaluate=_number_from_text, result_rule=decimals.plain_type, since=2)


_define_all()
