"""Replaces the plain values of a wide INSERT or UPDATE by parameters, without parsing it.

    UPDATE t SET a = -1, b = NULL, c = true, d = '2024-05-01'::date, e = now() WHERE id = 7
    UPDATE t SET a = $1, b = $2,   c = $3,   d = $4,                 e = now() WHERE id = 7        the general text

A fingerprint has the NULLs, signs and booleans, so the rows of a wide table seldom share one.  They all share the general text.

Invariants:
- A value counts only if the binder has assigned exactly its parameter to a column (`dsdb.sql.statements.general_plans`).
"""

import re

from dsdb.large_imports import deferrable_pattern
from dsdb.sql.text.fingerprint import ESCAPE_STRING, PLAIN_STRING, ROW_VALUES_MIN, SCANNED_CHARS_MAX, AssignedLiterals
from dsdb.sql.text.scanner import after_comments

VALUES_MAX, CHARS_MAX = 1_024, 64 << 10
"""The event loop reads the values, and more would hold it up."""

_NAME = r'(?:\w++|"[^"]++")'
_TABLE = rf"{_NAME}(?:\.{_NAME})?"
_HEAD = deferrable_pattern(
    rf"(insert)\s+into\s+{_TABLE}\s*(?:\((?:\s*{_NAME}\s*,?)*\))?\s*values\s*(?=\()|update\s+{_TABLE}\s+(?=set\s)", re.IGNORECASE | re.ASCII
)
_STRING = f"{PLAIN_STRING}|{ESCAPE_STRING}"
_VALUE = rf"""(?P<value>
    (?P<string>{_STRING}) (?:::(?P<cast>uuid|date|time|timetz|timestamp|timestamptz|json|jsonb|bytea))?
  | (?P<number>(?:-(?=[0.]*+[1-9]))? \d{{1,38}}+ (?:\.\d{{1,38}}+)? (?:e-\d\d?)?) | (?P<boolean>true|false) | null )"""
"""No user's type can hide these types.  Minus zero is left out, because the text of a float would keep its sign."""
_WORDS = rf"""{_STRING}|(?!(?:where|from|returning)\b){_NAME}|[\s:.+*|]|\[\]|-(?!-)"""
_OTHER = rf"(?>(?:{_WORDS}|\((?>(?:{_WORDS}|,)*)\))+)"
"""A simple expression, which stays in the text."""
_FLAGS = re.IGNORECASE | re.ASCII | re.VERBOSE | re.DOTALL
_CELL = deferrable_pattern(rf"(?:,|(?P<row>\(|\)\s*,\s*\()) \s*+ (?:{_VALUE}|{_OTHER}) \s*+ (?=[,)])", _FLAGS)
_ASSIGNMENT = deferrable_pattern(
    rf"(?:,|(?P<row>set)) \s*+ {_NAME} \s*+ = \s*+ (?:{_VALUE}|{_OTHER}) \s*+ (?=[,;]|\Z|(?<=\s)(?:where|from|returning)\b)", _FLAGS
)


def split_assigned(text: str) -> AssignedLiterals | None:
    """Take a text apart; None unless it begins with an INSERT or UPDATE of wide rows or of a long row, and has no parameters."""
    if len(text) > CHARS_MAX or (head := _HEAD.match(text, after_comments(text))) is None or "\0" in text:
        return None
    match, at, copied, rows = (_CELL if head[1] else _ASSIGNMENT).match, head.end(), 0, 0
    pieces, values = list[str](), list[tuple[str | None, ...]]()
    while (found := match(text, at)) is not None:
        if found["row"]:
            if len(values) < rows * ROW_VALUES_MIN or len(values) > VALUES_MAX:
                return None
            rows += 1
        at, (start, end) = found.end(), found.span("value")
        if start >= 0:
            values.append(found.group("string", "cast", "number", "boolean"))
            pieces.append(f"{text[copied:start]}${len(values)}")
            copied = end
    general, tail = "".join(pieces), text[copied:]
    is_wide = len(values) >= ROW_VALUES_MIN or len(text) > SCANNED_CHARS_MAX >= len(general) + len(tail)
    has_more = "$" in tail or "?" in tail or ";" in tail.rstrip().removesuffix(";")
    return AssignedLiterals(text, general, tail, values) if is_wide and not has_more else None
