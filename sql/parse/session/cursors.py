"""Parses the statements for cursors.

DECLARE name [BINARY] [INSENSITIVE | ASENSITIVE] [[NO] SCROLL] CURSOR [{WITH | WITHOUT} HOLD] FOR query
{FETCH | MOVE} [direction] [FROM | IN] name
CLOSE {name | ALL}
"""

import sys
from enum import Enum

import msgspec

from dsdb.sql.parse.cursor import NO_NAME
from dsdb.sql.parse.dialect.grammar import Parser
from dsdb.sql.parse.phrases import is_number, is_string, take_signed

EVERYTHING = sys.maxsize
"""The count of ALL."""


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


def take_cursor_options(parser: Parser) -> CursorOptions:
    """Take the words between DECLARE and its query."""
    name = parser.word(NO_NAME)
    is_binary, is_scrollable = False, None
    while not parser.take("CURSOR"):
        if parser.take("BINARY"):
            is_binary = True
        elif is_scrollable is not False and parser.take("SCROLL"):
            is_scrollable = True
        elif not is_scrollable and parser.take("NO", "SCROLL"):
            is_scrollable = False
        elif not (parser.take("INSENSITIVE") or parser.take("ASENSITIVE")):
            raise parser.error()
    is_held = parser.take("WITH", "HOLD")
    if not is_held:
        parser.take("WITHOUT", "HOLD")
    parser.expect("FOR")
    return CursorOptions(name=name, is_binary=is_binary, is_scrollable=is_scrollable, is_held=is_held)


def parse_fetch(parser: Parser, *, is_move: bool) -> FetchStatement:
    """Parse FETCH or MOVE."""
    way, count = _direction(parser) if parser.after(1) else (Way.FORWARD, 1)  # a single word is the name
    parser.take_one("FROM", "IN")
    return FetchStatement(name=parser.word(NO_NAME), way=way, count=count, is_move=is_move)


_SINGLE = {"NEXT": (Way.FORWARD, 1), "PRIOR": (Way.FORWARD, -1), "FIRST": (Way.ABSOLUTE, 1), "LAST": (Way.ABSOLUTE, -1)}


def _direction(parser: Parser) -> tuple[Way, int]:
    if word := parser.take_one(*_SINGLE):
        return _SINGLE[word]
    if word := parser.take_one("ABSOLUTE", "RELATIVE"):
        return Way[word], take_signed(parser)
    sign = -1 if parser.take_one("FORWARD", "BACKWARD") == "BACKWARD" else 1
    return Way.FORWARD, sign * (EVERYTHING if parser.take("ALL") else take_signed(parser) if is_number(parser) or is_string(parser) else 1)


def parse_close(parser: Parser) -> CloseStatement:
    """Parse CLOSE."""
    return CloseStatement(name=None if parser.take("ALL") else parser.word(NO_NAME))
