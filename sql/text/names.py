"""Quotes names and texts for SQL, generates names, and suggests the name that a misspelled one was meant to be."""

import difflib
import re
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from itertools import islice

from dsdb.sql.errors import InvalidNameError, SqlSyntaxError
from dsdb.sql.text.keywords import KEYWORDS_OF_15, KEYWORDS_OF_18, word_set
from dsdb.sql.text.unicode import folded_name

_ONCE_RESERVED = word_set("ALTER DROP GLOB INSERT QUALIFY REGEXP REVOKE RLIKE ROLLBACK UNCACHE XOR")
"""Nodes of released versions need quotes around these in a stored text."""
KEYWORDS = KEYWORDS_OF_15.quoted | {word.lower() for word in _ONCE_RESERVED}
"""The names that need quotes somewhere in dsdb's own texts."""
ALL_KEYWORDS = KEYWORDS | KEYWORDS_OF_18.quoted
"""The same in a text for any version of dsdb or PostgreSQL."""
_keywords = ContextVar("names that need quotes", default=KEYWORDS)
_PART = r'\s*+(?:"(?:[^"]|"")*+"\s*+|[^."]++)'
"""Unlike in PostgreSQL, a part without quotes may contain blanks, as in released versions."""
_DOTTED_NAME = re.compile(rf"{_PART}(?:\.{_PART})*+")
NAME_BYTES_MAX = 63
"""PostgreSQL's limit.  Only the names that dsdb generates keep to it."""
_COMPARED_MAX = 2_000
"""Names compared for a hint, which costs about ten microseconds each."""


@contextmanager
def quoting(keywords: frozenset[str]) -> Iterator[None]:
    """Let `quoted_name` quote other keywords, while texts are printed for another reader than dsdb."""
    token = _keywords.set(keywords)
    try:
        yield
    finally:
        _keywords.reset(token)


def quoted_name(name: str, keywords: frozenset[str] | None = None) -> str:
    """Return a name as SQL text, in quotes if it needs them.  keywords: in place of those of `quoting`."""
    is_plain = name.isidentifier() and name.isascii() and name == name.lower() and name not in (keywords or _keywords.get())
    return name if is_plain else '"' + name.replace('"', '""') + '"'


def name_parts(text: str) -> tuple[str, ...]:
    """Split a dotted name in text as `regclass` does: parts are folded to lower case unless they are quoted."""
    parts: list[str] = []
    for quoted, plain in re.findall(r'\s*(?:"((?:[^"]|"")*)"\s*|([^."]+))', text.strip()):
        parts.append(quoted.replace('""', '"') if quoted else folded_name(plain.strip()))
    return tuple(parts) or ("",)


def checked_name_parts(text: str) -> tuple[str, ...]:
    """Split a name that a user gives to a function.  Raises InvalidNameError, and SqlSyntaxError for more than three parts."""
    if _DOTTED_NAME.fullmatch(text.strip()) is None:
        raise InvalidNameError(f'invalid name syntax: "{text}"')
    if len(parts := name_parts(text)) > 3:
        raise SqlSyntaxError(f"improper qualified name (too many dotted names): {text}")
    return parts


def generated_name(table: str, columns: str, suffix: str) -> str:
    """Join the parts of a name such as t_a_key, and cut the longer one until it fits."""
    room = NAME_BYTES_MAX - len(suffix) - 1 - bool(columns)
    kept = min(len(columns.encode()), max(room // 2, room - len(table.encode())))
    return "_".join([cut_name(table, room - kept), *([cut_name(columns, kept)] if columns else []), suffix])


def cut_name(name: str, bytes_max: int = NAME_BYTES_MAX) -> str:
    """Return the whole characters of a name that fit into some bytes."""
    return name.encode()[:bytes_max].decode(errors="ignore")


def array_name(item: str) -> str:
    """Return the name of the array type of a user's type.  It is cut unless that name is too long itself."""
    return cut_name(f"_{item}") if item == cut_name(item) else f"_{item}"


def hint_of_like(name: str, known: Iterable[str]) -> str | None:
    """Return a hint with the most similar known name; None if no name is similar."""
    names = list(islice(known, _COMPARED_MAX))
    close = [other for other in names if other.lower() == name.lower()] or difflib.get_close_matches(name, names, 1, cutoff=0.55)
    return f'did you mean "{close[0]}"?' if close else None


def quoted_text(text: str) -> str:
    """Return a text as an SQL literal."""
    return "'" + text.replace("'", "''") + "'"
