"""Parses the statements for cursors.

DECLARE name [BINARY] [INSENSITIVE | ASENSITIVE] [[NO] SCROLL] CURSOR [{WITH | WITHOUT} HOLD] FOR query
{FETCH | MOVE} [direction] [FROM | IN] name
CLOSE {name | ALL}
"""

import sys
from collections.abc import Callable
from enum import Enum
from typing import TypeVar

import msgspec
from sqlglot.tokenizer_core import Token

from dsdb.sql.parse.word_reader import Words

T = TypeVar("T")
EVERYTHING = sys.maxsize
"""The count of ALL."""
_QUERY_VERBS = frozenset({"SELECT", "WITH", "VALUES", "TABLE", "("})


class CursorOptions(msgspec.Struct, frozen=True, kw_only=True):
    """The words of DECLARE.  is_scrollable: None if it says neither SCROLL nor NO SCROLL."""

    name: str
    is_binary: bool = False
    is_scrollable: bool | None = None
    is_held: bool = False


class Way(Enum):
    """How FETCH and MOVE count: rows after the cursor's position, rows from the first one, or the distance of one row."""

    FORWARD = "forward"
    ABSOLUTE = "absolute"
    RELATIVE = "relative"


class FetchStatement(msgspec.Struct, frozen=True, kw_only=True):
    """FETCH or MOVE.  count: negative if backward, or from the last row; `EVERYTHING` for ALL."""

    name: str
    way: Way = Way.FORWARD
    count: int = 1
    is_move: bool = False


class CloseStatement(msgspec.Struct, frozen=True, kw_only=True):
    """CLOSE.  name: None for ALL."""

    name: str | None


def parse_declare(words: Words, parse: Callable[[list[Token]], T]) -> tuple[CursorOptions, T]:
    """Parse the words after DECLARE.  parse: reads the query.  Raises SqlSyntaxError."""
    name = words.word()
    is_binary, is_scrollable = False, None
    while not words.take("CURSOR"):
        if words.take("BINARY"):
            is_binary = True
        elif words.take("SCROLL"):
            is_scrollable = True
        elif words.take("NO", "SCROLL"):
            is_scrollable = False
        elif not (words.take("INSENSITIVE") or words.take("ASENSITIVE")):
            raise words.error()
    is_held = words.take("WITH", "HOLD")
    if not is_held:
        words.take("WITHOUT", "HOLD")
    words.expect("FOR")
    if words.peek() not in _QUERY_VERBS:
        raise words.error()
    return CursorOptions(name=name, is_binary=is_binary, is_scrollable=is_scrollable, is_held=is_held), parse(words.tokens[words.index :])


def parse_fetch(words: Words, *, is_move: bool) -> FetchStatement:
    """Parse the words after FETCH or MOVE.  Raises SqlSyntaxError."""
    way, count = _direction(words)
    if not words.take("FROM"):
        words.take("IN")
    name = words.word()
    words.end()
    return FetchStatement(name=name, way=way, count=count, is_move=is_move)


_SINGLE = {"NEXT": (Way.FORWARD, 1), "PRIOR": (Way.FORWARD, -1), "FIRST": (Way.ABSOLUTE, 1), "LAST": (Way.ABSOLUTE, -1)}


def _direction(words: Words) -> tuple[Way, int]:
    word = words.peek()
    if not words.after(1):
        return Way.FORWARD, 1  # a single word is the name
    if word in _SINGLE:
        words.take(word)
        return _SINGLE[word]
    if word in ("ABSOLUTE", "RELATIVE"):
        words.take(word)
        count = _count(words)
        if count is None:
            raise words.error()
        return Way(word.lower()), count
    sign = -1 if words.take("BACKWARD") else 1
    is_named = sign < 0 or words.take("FORWARD")
    if words.take("ALL"):
        return Way.FORWARD, sign * EVERYTHING
    count = _count(words)
    return Way.FORWARD, sign * (1 if count is None else count) if is_named or count is not None else 1


def _count(words: Words) -> int | None:
    sign = -1 if words.take("-") else 1
    if sign > 0:
        words.take("+")
    if words.peek_value().isdecimal():
        return sign * words.integer()
    if sign < 0:
        raise words.error()
    return None


def parse_close(words: Words) -> CloseStatement:
    """Parse the words after CLOSE.  Raises SqlSyntaxError."""
    name = None if words.take("ALL") else words.word()
    words.end()
    return CloseStatement(name=name)
