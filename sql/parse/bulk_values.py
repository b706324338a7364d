"""A fast parser for `INSERT … VALUES` with many rows of plain literals, at about 10⁵ rows per second.

    INSERT INTO t (a, b) VALUES (1, 'x'), (2, NULL), … ON CONFLICT …
    └────── prefix ────────────┘└──────── rows ──────┘└── suffix ──┘

Invariants:
- The result equals the general parser's.  If the rows contain an expression, comment or parameter, `read_values` returns None and
  the general parser reads the whole text.  So it does for casts and escape strings, unless `is_typed` asks for those that drivers write.
"""

import decimal
import re

import msgspec

from dsdb.storage.datum import Datum

_NAME = r'(?:"(?:[^"]|"")+"|[^\W\d][\w$]*)'
# Spaces use possessive quantifiers, so that a failed match does not backtrack over millions of them.
_PREFIX = re.compile(
    rf"\s*+insert\s++into\s++{_NAME}(?:\.{_NAME}){{0,2}}\s*+(?:\(\s*+{_NAME}(?:\s*+,\s*+{_NAME})*\s*+\)\s*+)?values\s*+(?=\()",
    re.IGNORECASE,
)
# Numbers too long for any type do not match: Python converts them slowly, and the general parser rejects them.
_ITEM = re.compile(
    r"\s*+(?:(-?\d{1,1000})|'([^']*(?:''[^']*)*)'"
    r"|(-?(?:\d{1,1000}\.\d{0,1000}|\.\d{1,1000})(?:[eE][+-]?\d{1,3})?|-?\d{1,1000}[eE][+-]?\d{1,3})|(null)|(true)|(false))"
    r"\s*+(\)\s*+,\s*+\(|[,)])",
    re.IGNORECASE,
)
_TYPED_ITEM = re.compile(
    r"\s*+(?:'([^']*+(?:''[^']*+)*+)'|e'([^'\\]*+(?:(?:''|\\\\)[^'\\]*+)*+)'|null)(?:::([a-z_][a-z0-9_]{0,62}(?:\[\])?))?"
    r"\s*+(\)\s*+,\s*+\(|[,)])",
    re.IGNORECASE,
)
"""A string or NULL with a cast to a type without modifiers, or a string whose only escapes are doubled backslashes."""
_PREFIX_CHARS_MAX = 64 * 1024
"""Longest text before the rows that is searched for VALUES: room for the names of some thousand columns."""


class ValuesText(msgspec.Struct, frozen=True, kw_only=True):
    """An INSERT statement's rows, and the text before and after them.

    rows: one tuple per row.  An int, Decimal, bool or None is a constant of that type.  A str is a quoted literal, whose type is the
    column's.
    stand_in: a row of NULLs for the general parser, with the casts that values at the same positions have.
    """

    prefix: str
    rows: list[tuple[Datum, ...]]
    suffix: str
    stand_in: str


def read_values(sql: str, *, is_typed: bool = False) -> ValuesText | None:
    """Parse a bulk INSERT of plain literals.  Return None if the text is anything else.  is_typed: also read `_TYPED_ITEM`s."""
    head = _PREFIX.match(sql, 0, _PREFIX_CHARS_MAX)
    if head is None:
        return None
    position = head.end() + 1
    match_item = _ITEM.match
    rows: list[tuple[Datum, ...]] = []
    row: list[Datum] = []
    casts: dict[int, str] = {}
    while True:
        if (item := match_item(sql, position)) is not None:
            # Exactly one of the literal groups matched; the separator group always does.
            integer, string, number, _, true, false, separator = item.groups()
        elif is_typed and (item := _TYPED_ITEM.match(sql, position)) is not None:
            string, escaped, cast, separator = item.groups()
            integer = number = true = false = None
            if escaped is not None:
                string = escaped.replace("\\\\", "\\")
            if cast is not None and casts.setdefault(len(row), cast) != cast:
                return None
        else:
            return None
        position = item.end()
        if integer is not None:
            row.append(int(integer))
        elif string is not None:
            row.append(string.replace("''", "'") if "''" in string else string)
        elif number is not None:
            row.append(decimal.Decimal(number))
        else:
            row.append(True if true else False if false else None)
        if separator != ",":
            rows.append(tuple(row))
            if separator == ")":
                break
            row = []
    nulls = ", ".join(f"NULL::{casts[at]}" if at in casts else "NULL" for at in range(max(casts, default=0) + 1))
    return ValuesText(prefix=sql[: head.end()], rows=rows, suffix=sql[position:], stand_in=f"({nulls})")
