"""The operators and functions of regular expressions.

Not here: their syntax, and how they are matched (`patterns`); the functions that take a position (`match_positions`).
"""

import re
from collections.abc import Callable
from functools import lru_cache
from typing import Any

from dsdb.large_imports import deferrable_imports
from dsdb.sql.functions.memory_limits import check_length
from dsdb.sql.functions.texts.patterns.options import Options, read_options, single_options

with deferrable_imports():
    from dsdb.sql.functions.texts.patterns.matchers import compile_pattern


def takes_pattern(name: str) -> bool:
    """Tell whether the second argument of a function or operator may be a regular expression, or an array of them."""
    return name.removesuffix("ANY").removesuffix("ALL") in ("~", "~*", "substring", "SUBSTRING_SIMILAR", "ALL_MATCHES") or "regexp" in name


def finds_all_matches(name: str) -> bool:
    """Tell whether a function may go on after the first match of its pattern."""
    return name in ("regexp_replace", "regexp_count", "regexp_split_to_array", "ALL_MATCHES")


def matches(ignores_case: bool) -> Callable[[str, str], bool]:
    """Return the function of the operator `~`, or `~*` if the case is ignored."""
    options = Options(ignores_case=ignores_case)
    return lambda text, pattern: compile_pattern(pattern, options, needs_extent=False).search(text) is not None


def regexp_like(text: str, pattern: str, letters: str = "") -> bool:
    """Return whether a pattern matches anywhere in the text."""
    return compile_pattern(pattern, single_options(letters, "regexp_like"), needs_extent=False).search(text) is not None


def regexp_replace(text: str, pattern: str, replacement: str, letters: str = "") -> str:
    """Replace the first match, or all matches with the option "g"."""
    return _replacer(pattern, replacement, letters)(text)


@lru_cache(maxsize=256)
def _replacer(pattern: str, replacement: str, letters: str) -> Callable[[str], str]:
    options = read_options(letters)
    template = template_of(replacement)
    compiled = compile_pattern(pattern, options, needs_extent=True, needs_groups=has_groups(template))

    def replace(text: str) -> str:
        pieces, length, end = [], 0, 0
        for match in compiled.matches(text):
            span = match.span()
            taken = [text[end : span[0]], replacement_of(match, template)]
            length += sum(map(len, taken))
            check_length(length)
            pieces += taken
            end = span[1]
            if not options.is_global:
                break
        return "".join([*pieces, text[end:]]) if pieces else text

    return replace


def template_of(replacement: str) -> tuple[str | int, ...]:
    """Split a replacement into texts and group numbers (0 for the whole match)."""
    parts = re.split(r"\\([1-9&\\])", replacement)
    return tuple(part if index % 2 == 0 or part == "\\" else 0 if part == "&" else int(part) for index, part in enumerate(parts) if part)


def has_groups(template: tuple[str | int, ...]) -> bool:
    """Tell whether a replacement has the text of a group."""
    return any(isinstance(part, int) and part > 0 for part in template)


def replacement_of(match: Any, template: tuple[str | int, ...]) -> str:
    """Return the text that replaces a match.  Raises ProgramLimitError."""
    parts = [part if isinstance(part, str) else _group(match, part) for part in template]
    check_length(sum(map(len, parts)))
    return "".join(parts)


def _group(match: Any, number: int) -> str:
    return (match[number] or "") if number <= match.re.groups else ""


def regexp_match(text: str, pattern: str, letters: str = "") -> tuple[str | None, ...] | None:
    """Return the groups of the first match, or the whole match if the pattern has no groups."""
    options = single_options(letters, "regexp_match")
    compiled = compile_pattern(pattern, options, needs_extent=True, needs_groups=True)
    match = compiled.search(text)
    return None if match is None else tuple(match.groups()) if compiled.groups else (match[0],)


def all_matches(text: str, pattern: str, letters: str = "") -> list[tuple[str | None, ...]]:
    """Return what `regexp_match` returns for each match, or for the first one without the option "g"."""
    options = read_options(letters)
    if not options.is_global:
        found = regexp_match(text, pattern, letters)
        return [] if found is None else [found]
    compiled = compile_pattern(pattern, options, needs_extent=True, needs_groups=True)
    return [tuple(match.groups()) if compiled.groups else (match[0],) for match in compiled.matches(text)]


def regexp_split(text: str, pattern: str, letters: str = "") -> tuple[str, ...]:
    """Split a text at each match.  Empty matches at either end, or right after another match, do not count."""
    pieces, end = [], 0
    for match in compile_pattern(pattern, single_options(letters, "regexp_split"), needs_extent=True).matches(text):
        start, stop = match.span()
        if start != stop or end < start < len(text):
            pieces.append(text[end:start])
            end = stop
    return (*pieces, text[end:])


def regexp_substring(text: str, pattern: str) -> str | None:
    """Return the first match, or the text of its first group if the pattern has groups."""
    match = compile_pattern(pattern, Options(), needs_extent=True, needs_groups=True).search(text)
    if match is None:
        return None
    found: str | None = match[1] if match.re.groups else match[0]
    return found
