"""Quotes names and texts for SQL, and suggests the name that a misspelled one was meant to be."""

import difflib
import re
from collections.abc import Iterable
from itertools import islice

_KEYWORDS_TEXT = """
all analyse analyze and any array as asc asymmetric authorization between bigint binary bit boolean both case cast char character check
coalesce collate collation column concurrently constraint create cross current_catalog current_date current_role current_schema
current_time current_timestamp current_user dec decimal default deferrable desc distinct do else end except exists extract false fetch
float for foreign freeze from full grant greatest group grouping having ilike in initially inner inout int integer intersect interval
into is isnull join lateral leading least left like limit localtime localtimestamp national natural nchar none normalize not notnull
null nullif numeric offset on only or order out outer overlaps overlay placing position precision primary real references returning
right row select session_user setof similar smallint some substring symmetric table tablesample then time timestamp to trailing treat
trim true union unique user using values varchar variadic verbose when where window with alter drop glob insert qualify regexp revoke
rlike rollback uncache xor
"""
"""PostgreSQL's keywords that need quotes somewhere, and from `alter` on keywords of sqlglot's other dialects."""
KEYWORDS = frozenset(_KEYWORDS_TEXT.split())
_COMPARED_MAX = 2_000
"""Names compared for a hint, which costs about ten microseconds each."""


def quoted_name(name: str) -> str:
    """Return a name as SQL text, in quotes if it needs them."""
    is_plain = name.isidentifier() and name.isascii() and name == name.lower() and name not in KEYWORDS
    return name if is_plain else '"' + name.replace('"', '""') + '"'


def name_parts(text: str) -> tuple[str, ...]:
    """Split a dotted name in text as `regclass` does: parts are folded to lower case unless they are quoted."""
    parts: list[str] = []
    for quoted, plain in re.findall(r'\s*(?:"((?:[^"]|"")*)"\s*|([^."]+))', text.strip()):
        parts.append(quoted.replace('""', '"') if quoted else plain.strip().lower())
    return tuple(parts) or ("",)


def hint_of_like(name: str, known: Iterable[str]) -> str | None:
    """Return a hint with the most similar known name; None if no name is similar."""
    names = list(islice(known, _COMPARED_MAX))
    close = [other for other in names if other.lower() == name.lower()] or difflib.get_close_matches(name, names, 1, cutoff=0.55)
    return f'did you mean "{close[0]}"?' if close else None


def quoted_text(text: str) -> str:
    """Return a text as an SQL literal."""
    return "'" + text.replace("'", "''") + "'"
