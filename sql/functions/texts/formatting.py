"""Functions that format values as text for people or for SQL: format(), quote_ident(), pg_size_pretty().

parse_ident() takes a quoted name apart, and pg_size_bytes() reads a size.
"""

import re
from decimal import ROUND_HALF_UP, Decimal
from functools import partial

from dsdb.large_imports import deferrable_pattern
from dsdb.sql.errors import InvalidParameterError, InvalidTextError, NullNotAllowedError, NumericOutOfRangeError
from dsdb.sql.functions.memory_limits import check_length
from dsdb.sql.functions.python_udfs import define_udf
from dsdb.sql.functions.registry import define
from dsdb.sql.functions.texts.strings import quote_literal
from dsdb.sql.text.characters import ascii_lower, ascii_upper, capped_int, or_non_ascii
from dsdb.sql.text.keywords import KEYWORDS_OF_15, KEYWORDS_OF_18, Keywords
from dsdb.sql.text.names import quoted_name
from dsdb.sql.types.builtin.numeric import EXACT
from dsdb.sql.types.duckdb_operands import PrintedCall
from dsdb.sql.types.sql_type import TEXT

_SPECIFIER = deferrable_pattern(r"(?:(\d+)\$)?(-*)(?:(\d+)|(\*)(?:(\d+)\$)?)?(.?)", re.DOTALL | re.ASCII)
_HINT = 'For a single "%" use "%%".'


def _format(keywords: Keywords, template: str | None, *values: str | None) -> str | None:
    """Put values into a template: %s as they are, %I as names, %L as literals."""
    if template is None:
        return None
    parts: list[str] = []
    at, used = 0, 0

    def value(position: str | None) -> str | None:
        nonlocal used
        used = _number(position) if position else used + 1
        if not used:
            raise InvalidParameterError("format specifies argument 0, but arguments are numbered from 1")
        if used > len(values):
            raise InvalidParameterError("too few arguments for format()")
        return values[used - 1]

    while (begin := template.find("%", at)) >= 0:
        parts.append(template[at:begin])
        found = _SPECIFIER.match(template, begin + 1)
        assert found is not None, "every part is optional"
        at = found.end()
        position, minus, width_text, star, star_position, kind = found.groups()
        if kind == "%":
            parts.append("%")
            continue
        if not kind:
            raise InvalidParameterError("unterminated format() type specifier", hint=_HINT)
        width = _width(value(star_position)) if star else _number(width_text or "0")
        if kind not in "sIL":
            raise InvalidParameterError(f'unrecognized format() type specifier "{kind}"', hint=_HINT)
        shown = _shown(kind, value(position), keywords)
        check_length(abs(width))
        parts.append(shown.ljust(abs(width)) if minus or width < 0 else shown.rjust(width))
    text = "".join([*parts, template[at:]])
    check_length(len(text))
    return text


def _number(digits: str) -> int:
    if (number := capped_int(digits)) >= 2**31:
        raise NumericOutOfRangeError("number is out of range")
    return number


def _width(text: str | None) -> int:
    if text is None:
        return 0
    if not re.fullmatch(r"\s*[+-]?\d{1,9}\s*", text, re.ASCII):
        raise InvalidTextError(f'invalid input syntax for type integer: "{text}"')
    return int(text)


def _shown(kind: str, value: str | None, keywords: Keywords) -> str:
    if kind == "I":
        if value is None:
            raise NullNotAllowedError("null values cannot be formatted as an SQL identifier")
        return quoted_name(value, keywords.quoted)
    if kind == "L":
        return "NULL" if value is None else quote_literal(value)
    return value or ""


def _encoded(argument: str) -> str:
    """Print SQL that gives a text, or a NULL, as text with its length before it."""
    return f"(CASE WHEN {argument} IS NULL THEN '-' ELSE length({argument}) || ':' || {argument} END)"


def _decoded(text: str) -> list[str | None]:
    values: list[str | None] = []
    at = 0
    while at < len(text):
        if text[at] == "-":
            values.append(None)
            at += 1
        else:
            end = text.index(":", at)
            length = int(text[at:end])
            values.append(text[end + 1 : end + 1 + length])
            at = end + 1 + length
    return values


def _duckdb_format(udf: str, call: PrintedCall) -> str:
    # DuckDB calls Python functions with a fixed number of arguments, so all values are in one text.
    return f"{udf}({call.operands[0]}, concat('', {', '.join(map(_encoded, call.operands[1:])) or chr(39) * 2}))"


_NAME = deferrable_pattern(rf'\s*(?:"((?:[^"]|"")*)"|({or_non_ascii("A-Za-z_")}{or_non_ascii("A-Za-z0-9_$")}*))\s*', re.ASCII)
_CAPITALS = {capital: capital + 32 for capital in range(ord("A"), ord("Z") + 1)}


def _parsed_name(text: str, is_strict: bool = True) -> tuple[str, ...]:
    """Return the parts of a qualified name.  is_strict: nothing may follow it."""
    parts: list[str] = []
    at = 0
    while (found := _NAME.match(text, at)) and found[1] != "":
        quoted, plain = found.groups()
        parts.append(plain.translate(_CAPITALS) if quoted is None else quoted.replace('""', '"'))
        at = found.end()
        if text[at : at + 1] != ".":
            if is_strict and at < len(text):
                break
            return tuple(parts)
        at += 1
    raise InvalidParameterError(f'string is not a valid identifier: "{text}"')


_UNITS = ("kB", "MB", "GB", "TB", "PB")


def _pretty_size(size: int) -> str:
    """Print a number of bytes with a unit in which it is less than 10,240, as Postgres rounds it."""
    if abs(size) < 10_240:
        return f"{size} bytes"
    sign, halves, unit = (-1 if size < 0 else 1), abs(size) >> 9, 0
    while halves >= 20_479 and unit < len(_UNITS) - 1:
        halves, unit = halves >> 10, unit + 1
    return f"{sign * ((halves + 1) // 2)} {_UNITS[unit]}"


def _pretty_decimal_size(size: Decimal) -> str:
    if not size.is_finite():
        return f"{size} {_UNITS[-1]}"
    return f"{size:f} bytes" if size.copy_abs() < 10_240 else _pretty_size(int(size))


_SIZE = deferrable_pattern(r"\s*([+-]?(?:[0-9]+(?:\.[0-9]*)?|\.[0-9]+)(?:[eE][+-]?[0-9]{1,5})?)\s*(.*?)\s*", re.ASCII | re.DOTALL)
_UNIT_BYTES = {"": 1, "b": 1, "bytes": 1, **{unit.lower(): 1_024**power for power, unit in enumerate(_UNITS, start=1)}}


def _size_in_bytes(text: str) -> int:
    found = _SIZE.fullmatch(text)
    if found is None or ascii_lower(found[2]) not in _UNIT_BYTES:
        raise InvalidParameterError(f'invalid size: "{text}"', hint=f"Write a number, and perhaps a unit: bytes, {', '.join(_UNITS)}.")
    size = EXACT.multiply(Decimal(found[1]), _UNIT_BYTES[ascii_lower(found[2])]).to_integral_value(ROUND_HALF_UP)
    if not -(1 << 63) <= size < 1 << 63:
        raise NumericOutOfRangeError("bigint out of range")
    return int(size)


def quoting_function(name: str, keywords: Keywords) -> str:
    """Return the name of the variant of a function that quotes the keywords of a version of PostgreSQL."""
    return name if keywords is KEYWORDS_OF_15 else f"NEWER_{ascii_upper(name)}"


def _define_quoting(keywords: Keywords) -> None:
    named = partial(quoting_function, keywords=keywords)
    formatted, quoted = partial(_format, keywords), partial(quoted_name, keywords=keywords.quoted)
    udf = define_udf(f"{named('format')}(text,text)", [TEXT, TEXT], TEXT, lambda template, values: formatted(template, *_decoded(values)))
    define(f"{named('format')}(text) -> text since=2", duckdb=partial(_duckdb_format, udf), evaluate=formatted)
    define(f"{named('format')}(text, text...) -> text since=2", duckdb=partial(_duckdb_format, udf), evaluate=formatted, strict=False)
    define(
        f"{named('FORMAT_ITEMS')}(text, text[]) -> text",
        duckdb="{udf}",
        evaluate=lambda text, items: formatted(text, *(items or ())),
        strict=False,
    )
    define(f"{named('quote_ident')}(text) -> text since=2", duckdb="{udf}", evaluate=quoted)


_define_quoting(KEYWORDS_OF_15)
_define_quoting(KEYWORDS_OF_18)
define("parse_ident(text) -> text[]", duckdb="{udf}", evaluate=_parsed_name)
define("parse_ident(text, bool) -> text[]", duckdb="{udf}", evaluate=_parsed_name)
define(
    "quote_nullable(text) -> text",
    duckdb="{udf}",
    evaluate=lambda text: "NULL" if text is None else quote_literal(text),
    strict=False,
    never_null=True,
    since=2,
)
define("pg_size_pretty(int8) -> text", duckdb="{udf}", evaluate=_pretty_size, since=2)
define("pg_size_pretty(numeric) -> text", evaluate=_pretty_decimal_size, since=4)
define("pg_size_bytes(text) -> int8", duckdb="{udf}", evaluate=_size_in_bytes, since=4)
