"""Functions of regular expressions that begin at a position and choose among the matches: regexp_count, regexp_instr and others."""

from collections.abc import Iterator
from itertools import islice
from typing import Any

from dsdb.large_imports import deferrable_imports
from dsdb.sql.errors import InvalidParameterError
from dsdb.sql.functions.memory_limits import check_length
from dsdb.sql.functions.registry import define
from dsdb.sql.functions.texts.patterns.options import Options, read_options, single_options
from dsdb.sql.functions.texts.regex import has_groups, replacement_of, template_of

with deferrable_imports():
    from dsdb.sql.functions.texts.patterns.matchers import compile_pattern

_NO_MATCH = (-1, -1)


def _check(name: str, value: int, is_valid: bool) -> None:
    if not is_valid:
        raise InvalidParameterError(f'invalid value for parameter "{name}": {value}')


def _matches(text: str, pattern: str, start: int, options: Options, needs_groups: bool = False) -> Iterator[Any]:
    """Yield the matches that begin at a position, counted from 1, or after it."""
    return compile_pattern(pattern, options, needs_extent=True, needs_groups=needs_groups).matches(text, start - 1)


def _span(function: str, text: str, pattern: str, start: int, number: int, letters: str, group: int) -> tuple[int, int]:
    """Return the offsets of a group of one of the matches, or _NO_MATCH."""
    _check("start", start, start > 0)
    _check("n", number, number > 0)
    _check("subexpr", group, group >= 0)
    options = single_options(letters, function)
    match = next(islice(_matches(text, pattern, start, options, group > 0), number - 1, None), None)
    # A pattern without groups counts as its own first group.
    if match is None or group > max(match.re.groups, 1):
        return _NO_MATCH
    span: tuple[int, int] = match.span(min(group, match.re.groups))
    return span


def _count(text: str, pattern: str, start: int = 1, letters: str = "") -> int:
    _check("start", start, start > 0)
    return sum(1 for _ in _matches(text, pattern, start, single_options(letters, "regexp_count")))


def _position(text: str, pattern: str, start: int = 1, number: int = 1, at_end: int = 0, letters: str = "", group: int = 0) -> int:
    _check("endoption", at_end, at_end in (0, 1))
    return _span("regexp_instr", text, pattern, start, number, letters, group)[at_end] + 1


def _matched(text: str, pattern: str, start: int = 1, number: int = 1, letters: str = "", group: int = 0) -> str | None:
    begin, end = _span("regexp_substr", text, pattern, start, number, letters, group)
    return None if begin < 0 else text[begin:end]


def _replace(text: str, pattern: str, replacement: str, start: int, number: int = 1, letters: str = "") -> str:
    """Replace one of the matches, or all if its number is 0."""
    _check("start", start, start > 0)
    _check("n", number, number >= 0)
    options, template = read_options(letters), template_of(replacement)
    found = _matches(text, pattern, start, options, has_groups(template))
    pieces, length, end = [], 0, 0
    for match in islice(found, number - 1, number) if number else found:
        pieces.append(text[end : match.span()[0]] + replacement_of(match, template))
        length, end = length + len(pieces[-1]), match.span()[1]
        check_length(length)
    return "".join([*pieces, text[end:]])


def _define_all() -> None:
    for name, required, optional, result, function in (
        ("regexp_count", "text, text", ("int4", "text"), "int4", _count),
        ("regexp_instr", "text, text", ("int4", "int4", "int4", "text", "int4"), "int4", _position),
        ("regexp_substr", "text, text", ("int4", "int4", "text", "int4"), "text", _matched),
        ("regexp_replace", "text, text, text, int4", ("int4", "text"), "text", _replace),
    ):
        for count in range(len(optional) + 1):
            define(f"{name}({', '.join([required, *optional[:count]])}) -> {result}", duckdb="{udf}", evaluate=function, since=3)


_define_all()
