"""Functions of text and bytea, LIKE, and the functions that use regular expressions.

Positions and lengths count code points.

Not here: how regular expressions are matched (`regex`).
"""

import base64
import binascii
import functools
import hashlib
import re
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial

import numpy as np
import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.sql.errors import InvalidEscapeError, InvalidParameterError, InvalidTextError, ProgramLimitError, SqlError, SubstringError
from dsdb.sql.functions.memory_limits import INLINE_CHARS_MAX, RESULT_CHARS_MAX, check_length
from dsdb.sql.functions.python_udfs import define_udf
from dsdb.sql.functions.registry import define
from dsdb.sql.functions.texts.patterns.options import Options, read_options
from dsdb.sql.functions.texts.regex import matches, regexp_like, regexp_replace, regexp_substring
from dsdb.sql.text.characters import split_at_blanks
from dsdb.sql.text.names import quoted_text
from dsdb.sql.text.unicode import has_unassigned, initcap, lower, upper
from dsdb.sql.types.duckdb_operands import PrintedCall, literal_of
from dsdb.sql.types.sql_type import BOOL, BYTEA, TEXT
from dsdb.sql.types.text_format import parse_text
from dsdb.storage.encoding.row_arrow import parts_of

with deferrable_imports():
    from dsdb.sql.functions.texts.patterns.translation import translate

_LOWER_CASE_BIT = np.uint8(32)
_COLUMN_BYTES_MAX = 1 << 20
"""Longer columns are computed value by value, where their memory counts."""


def _pad(text: str, length: int, fill: str, *, left: bool) -> str:
    length = max(length, 0)
    check_length(length)
    if len(text) >= length or not fill:
        return text[:length]
    missing = length - len(text)
    padding = (fill * (missing // len(fill) + 1))[:missing]
    return padding + text if left else text + padding


def _repeat(text: str, count: int) -> str:
    check_length(len(text) * max(count, 0))
    return text * max(count, 0)


def _substring(text: str, start: int, length: int | None = None) -> str:
    if length is None:
        return text[max(start - 1, 0) :]
    if length < 0:
        raise SubstringError("negative substring length not allowed")
    return text[max(start - 1, 0) : max(start - 1 + length, 0)]


def _like_escape(pattern: str, escape: str) -> str:
    """Return a pattern of LIKE with the backslash in place of another escape character, or of none."""
    if len(escape) > 1:
        raise InvalidEscapeError("invalid escape string", hint="Escape string must be empty or one character.")
    special = rf"{re.escape(escape)}(.?)|\\" if escape else r"\\"
    return re.sub(special, lambda found: "\\" + (found[1] if found.lastindex else "\\"), pattern, flags=re.DOTALL)


def _bytes_like(data: bytes, pattern: bytes) -> bool:
    return like(False)(data.decode("latin-1"), pattern.decode("latin-1"))


def _bytes_like_escape(pattern: bytes, escape: bytes) -> bytes:
    return _like_escape(pattern.decode("latin-1"), escape.decode("latin-1")).encode("latin-1")


def _duckdb_like(operator: str, call: PrintedCall) -> str:
    """Print LIKE or ILIKE.  Only without ESCAPE does DuckDB search for the parts of a constant pattern, which is much faster."""
    text, pattern = call.operands
    escape = "" if (known := literal_of(pattern)) is not None and "\\" not in known else " ESCAPE '\\'"
    return f"({text} {operator} {pattern}{escape})"


def _split_part(text: str, delimiter: str, field: int) -> str:
    if field == 0:
        raise InvalidParameterError("field position must not be zero")
    parts = text.split(delimiter) if delimiter else [text]
    index = field - 1 if field > 0 else field
    return parts[index] if -len(parts) <= index < len(parts) else ""


def _overlay(text: str, new: str, start: int, count: int | None = None) -> str:
    if start <= 0:
        raise SubstringError("negative substring length not allowed")
    count = len(new) if count is None else count
    return text[: start - 1] + new + text[max(start - 1 + count, 0) :]


def _translate(text: str, source: str, target: str) -> str:
    table: dict[int, str | None] = {}
    for index, char in enumerate(source):
        table.setdefault(ord(char), target[index] if index < len(target) else None)
    return text.translate(table)


def _ascii_initcaps(texts: pa.Array) -> pa.Array | None:
    """Compute initcap for a column (`python_udfs.ColumnFunction`), if its texts are short and ASCII."""
    bounds, data = parts_of(texts.cast(pa.large_binary()))
    data = data[: bounds[-1]]
    if texts.offset or not 0 < len(data) <= _COLUMN_BYTES_MAX or data.max() > 127:
        return None
    # The differences wrap around, so one comparison tests both ends.
    is_letter = (data | _LOWER_CASE_BIT) - ord("a") < 26
    is_first = np.append(True, ~(is_letter | (data - ord("0") < 10)))
    is_first[bounds] = True
    changed = (data | is_letter * _LOWER_CASE_BIT) ^ ((is_letter & is_first[:-1]) * _LOWER_CASE_BIT)
    return pa.Array.from_buffers(texts.type, len(texts), [*texts.buffers()[:2], pa.py_buffer(changed)])


def _chr(code: int) -> str:
    if code == 0:
        raise ProgramLimitError("null character not permitted")
    if code < 0:
        raise InvalidParameterError("character number must be positive")
    if not 0 < code < 0x110000 or 0xD800 <= code < 0xE000:
        raise ProgramLimitError(f"requested character not valid for encoding: {code}")
    return chr(code)


def _replace(text: str, old: str, new: str) -> str:
    if not old:
        return text
    if len(new) > len(old) and len(text) * len(new) > RESULT_CHARS_MAX:
        check_length(len(text) + text.count(old) * (len(new) - len(old)))
    return text.replace(old, new)


def _concat(*values: str | None) -> str:
    return _join("", [value for value in values if value is not None])


def _concat_ws(separator: str | None, *values: str | None) -> str | None:
    return None if separator is None else _join(separator, [value for value in values if value is not None])


def _join(separator: str, texts: Sequence[str]) -> str:
    check_length(sum(map(len, texts)) + len(separator) * len(texts))
    return separator.join(texts)


def _encode(data: bytes, form: str) -> str:
    if form == "hex":
        return data.hex()
    if form == "base64":
        text = base64.b64encode(data).decode()
        return "\n".join(text[start : start + 76] for start in range(0, len(text), 76))
    if form == "escape":
        return "".join("\\\\" if byte == 92 else f"\\{byte:03o}" if byte == 0 or byte >= 128 else chr(byte) for byte in data)
    raise InvalidParameterError(f'unrecognized encoding: "{form}"')


def _decode(text: str, form: str) -> bytes:
    if form == "escape" and not text.startswith("\\x"):
        data = parse_text(text, BYTEA)
        assert isinstance(data, bytes)
        return data
    try:
        if form == "hex":
            return bytes.fromhex(text)
        if form == "base64":
            return base64.b64decode("".join(split_at_blanks(text)), validate=True)
    except ValueError, binascii.Error:
        raise InvalidParameterError(f"invalid {form} text") from None
    if form == "escape":
        raise InvalidTextError("invalid input syntax for type bytea")
    raise InvalidParameterError(f'unrecognized encoding: "{form}"')


def quote_literal(text: str) -> str:
    """Return a text as an SQL literal, with E before it if it has a backslash."""
    quoted = text.replace("'", "''").replace("\\", "\\\\")
    return f"E'{quoted}'" if "\\" in text else f"'{quoted}'"


@functools.lru_cache(maxsize=256)
def like_pattern(pattern: str, escape: str, ignore_case: bool) -> re.Pattern[str]:
    """Compile a LIKE pattern.  ignore_case: the pattern is folded, and the caller must fold the text with `lower`.

    Raises: InvalidEscapeError.
    """
    fold = lower if ignore_case else str
    # The first match of the part between two % is always a valid choice.  The atomic groups (?>…) prevent backtracking, which would take
    # far too long for a pattern with many %.
    pieces: list[list[str]] = [[]]
    index = 0
    while index < len(pattern):
        parts = pieces[-1]
        char = pattern[index]
        if escape and char == escape:
            index += 1
            if index == len(pattern):
                raise InvalidEscapeError("LIKE pattern must not end with escape character")
            parts.append(re.escape(fold(pattern[index])))
        elif char == "%":
            pieces.append([])
        else:
            parts.append("." if char == "_" else re.escape(fold(char)))
        index += 1
    first, *between = ("".join(parts) for parts in pieces)
    last = f".*{between.pop()}" if between else ""
    return re.compile(first + "".join(f"(?>.*?{piece})" for piece in between if piece) + last, re.DOTALL)


def like(ignore_case: bool) -> Callable[..., bool]:
    """Return the function of LIKE, or ILIKE if the case is ignored."""

    def evaluate(text: str, pattern: str, escape: str = "\\") -> bool:
        try:
            return like_pattern(pattern, escape, ignore_case).fullmatch(lower(text) if ignore_case else text) is not None
        except InvalidEscapeError:
            # PostgreSQL notices an escape character at the end only if the text matches up to it, and goes on.
            if escape in "_%" or evaluate(text, f"{pattern[:-1]}_%", escape):
                raise
            return False

    return evaluate


_IS_SHORT = f"strlen({{0}}) * CAST({{1}} AS BIGINT) <= {INLINE_CHARS_MAX}"
_REPEAT = f"(CASE WHEN {_IS_SHORT} THEN repeat({{0}}, CASE WHEN {_IS_SHORT} THEN {{1}} END) ELSE {{udf}} END)"
_GROWS = f"strlen({{2}}) > strlen({{1}}) AND strlen({{0}}) * strlen({{2}}) > {INLINE_CHARS_MAX}"
_REPLACE = f"(CASE WHEN {{1}} = '' OR {_GROWS} THEN {{udf}} ELSE replace({{0}}, {{1}}, CASE WHEN NOT ({_GROWS}) THEN {{2}} END) END)"


def _define_measures() -> None:
    for name in ("length", "char_length", "character_length"):
        define(f"{name}(text) -> int4", duckdb="CAST(length({0}) AS INTEGER)", evaluate=len)
    define("length(bytea) -> int4", duckdb="CAST(octet_length({0}) AS INTEGER)", evaluate=len)
    define("WITH_BLANKS(bpchar) -> text", duckdb="{0}", evaluate=lambda text: text)
    for code in ("text", "bpchar"):
        define(f"octet_length({code}) -> int4", duckdb="CAST(strlen({0}) AS INTEGER)", evaluate=lambda text: len(text.encode()))
    define("octet_length(bytea) -> int4", duckdb="CAST(octet_length({0}) AS INTEGER)", evaluate=len)
    define("bit_length(text) -> int4", duckdb="CAST(bit_length({0}) AS INTEGER)", evaluate=lambda text: len(text.encode()) * 8)
    define(
        "ascii(text) -> int4", duckdb="(CASE WHEN {0} = '' THEN 0 ELSE unicode({0}) END)", evaluate=lambda text: ord(text[0]) if text else 0
    )
    define("chr(int4) -> text", duckdb="(CASE WHEN {0} BETWEEN 1 AND 55295 THEN chr({0}) ELSE {udf} END)", evaluate=_chr)
    for name in ("strpos", "position"):
        define(f"{name}(text, text) -> int4", duckdb="CAST(strpos({0}, {1}) AS INTEGER)", evaluate=lambda text, part: text.find(part) + 1)
    define("starts_with(text, text) -> bool", duckdb="starts_with({0}, {1})", evaluate=str.startswith)
    define("^@(text, text) -> bool", duckdb="starts_with({0}, {1})", evaluate=str.startswith)


def _define_changes() -> None:
    define("lower(text) -> text", duckdb="lower({0})", evaluate=lower)
    define("upper(text) -> text", duckdb="(CASE WHEN contains({0}, 'ß') THEN {udf} ELSE upper({0}) END)", evaluate=upper)
    define("casefold(text) -> text since=4", duckdb="lower({0})", evaluate=lower)
    define("unicode_version() -> text since=6", duckdb="'14.0'", evaluate=lambda: "14.0")
    define("unicode_assigned(text) -> bool since=6", duckdb="{udf}", evaluate=lambda text: not has_unassigned(text))
    define("initcap(text) -> text", duckdb="{udf}", evaluate=initcap, on_columns=_ascii_initcaps)
    # DuckDB keeps what looks like one character together: a letter and its accent, a flag.
    define(
        "reverse(text) -> text",
        duckdb="(CASE WHEN strlen({0}) = length({0}) THEN reverse({0}) ELSE {udf} END)",
        evaluate=lambda text: text[::-1],
    )
    define("replace(text, text, text) -> text", duckdb=_REPLACE, evaluate=_replace)
    define("translate(text, text, text) -> text", duckdb="translate({0}, {1}, {2})", evaluate=_translate)
    define("repeat(text, int4) -> text", duckdb=_REPEAT, evaluate=_repeat)
    for name, duckdb, strip in (("btrim", "trim", str.strip), ("ltrim", "ltrim", str.lstrip), ("rtrim", "rtrim", str.rstrip)):
        define(f"{name}(text) -> text", duckdb=f"{duckdb}({{0}}, ' ')", evaluate=lambda text, strip=strip: strip(text, " "))
        define(
            f"{name}(text, text) -> text",
            duckdb=f"(CASE WHEN {{1}} = '' THEN {{0}} ELSE {duckdb}({{0}}, {{1}}) END)",
            evaluate=lambda text, chars, strip=strip: strip(text, chars) if chars else text,
        )
    define("trim(text) -> text", duckdb="trim({0}, ' ')", evaluate=lambda text: text.strip(" "))
    for name, left in (("lpad", True), ("rpad", False)):
        is_short, short = f"{{1}} BETWEEN 0 AND {INLINE_CHARS_MAX}", f"least({{1}}, {INLINE_CHARS_MAX})"
        define(
            f"{name}(text, int4) -> text",
            duckdb=f"(CASE WHEN {is_short} THEN {name}({{0}}, {short}, ' ') ELSE {{udf}} END)",
            evaluate=lambda text, length, left=left: _pad(text, length, " ", left=left),
        )
        define(
            f"{name}(text, int4, text) -> text",
            duckdb=f"(CASE WHEN {is_short} AND {{2}} <> '' THEN {name}({{0}}, {short}, {{2}}) ELSE {{udf}} END)",
            evaluate=lambda text, length, fill, left=left: _pad(text, length, fill, left=left),
        )


def _define_parts() -> None:
    define("left(text, int4) -> text", duckdb="left({0}, {1})", evaluate=lambda text, count: text[:count])
    define(
        "right(text, int4) -> text",
        duckdb="right({0}, {1})",
        evaluate=lambda text, count: text[-count:] if count > 0 else text[min(-count, len(text)) :] if count else "",
    )
    for name in ("substring", "substr"):
        define(f"{name}(text, int4) -> text", duckdb="substr({0}, greatest({1}, {1} * 0 + 1))", evaluate=_substring)
        define(
            f"{name}(text, int4, int4) -> text",
            duckdb="(CASE WHEN {1} > 0 AND {2} >= 0 THEN substr({0}, {1}, {2}) ELSE {udf} END)",
            evaluate=_substring,
        )
        define(f"{name}(bytea, int4) -> bytea", duckdb="{udf}", evaluate=_substring)
        define(f"{name}(bytea, int4, int4) -> bytea", duckdb="{udf}", evaluate=_substring)
    define("substring(text, text) -> text", duckdb="{udf}", evaluate=regexp_substring)
    define(
        "split_part(text, text, int4) -> text",
        duckdb="(CASE WHEN {1} <> '' AND {2} <> 0 THEN split_part({0}, {1}, {2}) ELSE {udf} END)",
        evaluate=_split_part,
    )
    define("overlay(text, text, int4) -> text", duckdb="{udf}", evaluate=_overlay)
    define("overlay(text, text, int4, int4) -> text", duckdb="{udf}", evaluate=_overlay)


def _define_joins() -> None:
    define("concat(text...) -> text", duckdb="concat({all})", evaluate=_concat, strict=False, never_null=True)
    define("concat_ws(text, text...) -> text", duckdb="concat_ws({all})", evaluate=_concat_ws, strict=False)


def _define_patterns() -> None:
    for name, duckdb, ignore in (("~~", "LIKE", False), ("~~*", "ILIKE", True)):
        define(f"{name}(text, text) -> bool", duckdb=functools.partial(_duckdb_like, duckdb), evaluate=like(ignore))
        define(f"{name}(text, text, text) -> bool", duckdb=f"({{0}} {duckdb} {{1}} ESCAPE {{2}})", evaluate=like(ignore))
    define("like(text, text) -> bool", duckdb=functools.partial(_duckdb_like, "LIKE"), evaluate=like(False), since=4)
    for name, since in (("~~", 3), ("like", 6)):
        define(f"{name}(bytea, bytea) -> bool", duckdb="{udf}", evaluate=_bytes_like, since=since)
    # PostgreSQL prints ESCAPE with this function.
    define("like_escape(text, text) -> text", duckdb="{udf}", evaluate=_like_escape, since=3)
    define("like_escape(bytea, bytea) -> bytea", duckdb="{udf}", evaluate=_bytes_like_escape, since=6)
    define("~(text, text) -> bool", duckdb=_duckdb_matches, evaluate=matches(ignores_case=False))
    define("~*(text, text) -> bool", duckdb=_duckdb_matches_any_case, evaluate=matches(ignores_case=True))
    define("regexp_like(text, text) -> bool", duckdb=_duckdb_matches, evaluate=regexp_like)
    define("regexp_like(text, text, text) -> bool", duckdb="{udf}", evaluate=regexp_like, since=2)
    define("regexp_replace(text, text, text) -> text", duckdb=_duckdb_replace, evaluate=regexp_replace)
    define("regexp_replace(text, text, text, text) -> text", duckdb=_duckdb_replace, evaluate=regexp_replace)


def _duckdb_pattern(udf: str, options: Options, call: PrintedCall) -> str:
    """Print a match.  A constant pattern for RE2 is translated now and matched by DuckDB; others use the Python UDF `udf`."""
    text, pattern = call.operands
    # The UDF raises the error of a wrong pattern, if a row needs the value.
    with suppress(SqlError):
        if (known := literal_of(pattern)) is not None and (translated := translate(known, options)).is_for_re2:
            return f"regexp_matches({text}, {quoted_text(translated.text)})"
    return f"{udf}({text}, {pattern})"


def _duckdb_replace(call: PrintedCall) -> str:
    pattern, replacement, letters = [*map(literal_of, call.operands), ""][1:4]
    if pattern is not None and replacement is not None and letters is not None and "\\" not in replacement:
        # The UDF raises the error of a wrong pattern or option, if a row needs the value.
        with suppress(SqlError):
            options = read_options(letters)
            if (translated := translate(pattern, options)).is_plain:
                flags = "g" * options.is_global
                return f"regexp_replace({call.operands[0]}, {quoted_text(translated.text)}, {call.operands[2]}, '{flags}')"
    return f"{_REPLACE_UDFS[len(call.operands) - 3]}({call.listed})"


_REPLACE_UDFS = tuple(define_udf(f"regexp_replace({','.join(['text'] * count)})", [TEXT] * count, TEXT, regexp_replace) for count in (3, 4))
_duckdb_matches = partial(_duckdb_pattern, define_udf("~(text,text)", [TEXT, TEXT], BOOL, matches(ignores_case=False)), Options())
_duckdb_matches_any_case = partial(
    _duckdb_pattern, define_udf("~*(text,text)", [TEXT, TEXT], BOOL, matches(ignores_case=True)), Options(ignores_case=True)
)


def _define_digests() -> None:
    define("md5(text) -> text", duckdb="md5({0})", evaluate=lambda text: hashlib.md5(text.encode(), usedforsecurity=False).hexdigest())
    define("md5(bytea) -> text", duckdb="md5({0})", evaluate=lambda data: hashlib.md5(data, usedforsecurity=False).hexdigest())
    define("sha256(bytea) -> bytea", duckdb="unhex(sha256({0}))", evaluate=lambda data: hashlib.sha256(data).digest())
    define("encode(bytea, text) -> text", duckdb="(CASE WHEN {1} = 'hex' THEN lower(hex({0})) ELSE {udf} END)", evaluate=_encode)
    define("decode(text, text) -> bytea", duckdb="{udf}", evaluate=_decode)
    define("quote_literal(text) -> text", duckdb="{udf}", evaluate=quote_literal)


_define_measures()
_define_changes()
_define_parts()
_define_joins()
_define_patterns()
_define_digests()
