"""The patterns of SIMILAR TO, which are translated to regular expressions.

a%#"b+#"_   with the escape #   ─▶   three parts: a.*  b+  .   of which SUBSTRING returns what the second matches
"""

import re
from functools import lru_cache

from dsdb.large_imports import deferrable_imports
from dsdb.sql.errors import InvalidEscapeError, SqlError
from dsdb.sql.functions.registry import define
from dsdb.sql.functions.texts.patterns.options import Options
from dsdb.sql.text.pattern_letters import without_letters

with deferrable_imports():
    from dsdb.sql.functions.texts.patterns.matchers import Matcher, compile_pattern

_PATTERNS_CACHED_MAX = 256
_BRACKETS = re.compile(r"\[\^?+(?:\[[:.=][^]]*\]|(?!\[[:.=]).)++", re.DOTALL)
"""The start of a bracket expression that a `]` would end."""
_SPECIAL = {"%": ".*", "_": ".", "(": "(?:", ".": "\\.", "^": "\\^", "$": "\\$", "\\": "\\\\"}


class EscapeUseError(SqlError):
    """A pattern has more than three parts."""

    sqlstate = "2200C"


def _parts(pattern: str, escape: str) -> list[str]:
    """Return the regular expressions of a pattern's parts."""
    if len(escape) > 1:
        raise InvalidEscapeError("invalid escape string", hint="Escape string must be empty or one character.")
    parts, characters = [""], iter(pattern)
    brackets = ""  # the part of a bracket expression so far
    for character in characters:
        if character == escape:
            escaped = next(characters, "")
            if escaped == '"' and not brackets:
                parts.append("")
            elif escaped:
                parts[-1] += f"\\{escaped}"
                brackets += "x" if brackets else ""
        elif brackets:
            brackets = "" if character == "]" and _BRACKETS.fullmatch(brackets) else brackets + character
            parts[-1] += character * (1 + (character == "\\"))
        else:
            brackets = character if character == "[" else ""
            parts[-1] += _SPECIAL.get(character, character)
    if len(parts) > 3:
        raise EscapeUseError("SQL regular expression may not contain more than two escape-double-quote separators")
    return parts


def similar_pattern(pattern: str, escape: str = "\\") -> str:
    """Translate a pattern to a regular expression.  Raises InvalidEscapeError, EscapeUseError."""
    return f"^{''.join([f'(?:{part})' for part in _parts(pattern, escape)])}$"


@lru_cache(_PATTERNS_CACHED_MAX)
def _matchers(pattern: str, escape: str) -> list[Matcher]:
    """Return the compiled expressions of the whole pattern, its first part, the rest after that, its second part and its third."""
    pattern, letters = without_letters(pattern)
    parts, options = _parts(pattern, escape), Options(letters=letters)
    first, second, third = ["", *parts, ""] if len(parts) == 1 else [*parts, ""][:3]
    rest = f"(?:{second})(?:{third})"
    return [compile_pattern(f"^(?:{each})$", options, needs_extent=False) for each in (f"(?:{first}){rest}", first, rest, second, third)]


def _substring(text: str, pattern: str, escape: str) -> str | None:
    """Return the text of the second part.  The first part matches as little as possible, and then the second as much."""
    whole, first, rest, second, third = _matchers(pattern, escape)
    if not whole.search(text):
        return None
    begin = next(at for at in range(len(text) + 1) if first.search(text[:at]) and rest.search(text[at:]))
    return next(text[begin:end] for end in range(len(text), begin - 1, -1) if third.search(text[end:]) and second.search(text[begin:end]))


def _similar_escape(pattern: str | None, escape: str | None) -> str | None:
    return None if pattern is None else similar_pattern(pattern, "\\" if escape is None else escape)


# PostgreSQL prints SIMILAR TO with the first function, and before version 13 with the second.
for _more in ("", ", text"):
    define(f"similar_to_escape(text{_more}) -> text", duckdb="{udf}", evaluate=similar_pattern, since=3)
define("similar_escape(text, text) -> text", duckdb="{udf}", evaluate=_similar_escape, strict=False, since=6)
define("SUBSTRING_SIMILAR(text, text, text) -> text", duckdb="{udf}", evaluate=_substring)
