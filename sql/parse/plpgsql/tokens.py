"""Splits a body into tokens, and reads names and pieces of SQL from them.

These tokens only delimit the SQL, which its own parser reads.  They differ from SQL's in `1..2`, and in `1THEN`, as in older bodies.

Invariants:
- The last token is END_OF_INPUT, and a reader never moves beyond it.
- The position of an error is its offset in the body, plus 1.
"""

import enum
import re
from collections.abc import Collection, Iterator
from typing import NamedTuple

from dsdb.sql.errors import ProgramLimitError, SqlSyntaxError
from dsdb.sql.parse.plpgsql.syntax import Name, Sql
from dsdb.sql.resources.limits import BODY_CHARS_MAX
from dsdb.sql.text.characters import or_non_ascii
from dsdb.sql.text.scanner import check_closed, masked, parts_of, unquoted
from dsdb.sql.text.unicode import folded_name

_TOKEN = re.compile(
    rf"""(?P<WORD>{or_non_ascii("A-Za-z_")}{or_non_ascii("A-Za-z0-9_$")}*+|\$\d++)|(?P<QUOTED>"\#*+")|(?P<STRING>'\#*+')"""
    r"|(?P<NUMBER>\d++(?:\.(?!\.)\d*+)?(?:[eE][+-]?\d++)?)|(?P<SIGN>:=|::|\.\.|<<|>>|=>|[^ \t\n\r\f])"
)
_RESERVED = frozenset(
    {"all", "begin", "by", "case", "declare", "else", "end", "execute", "for", "foreach", "from", "if", "in", "into", "loop", "not"}
    | {"null", "or", "strict", "then", "to", "using", "when", "while"}
)


class Kind(enum.Enum):
    """What a token is."""

    WORD = enum.auto()
    QUOTED = enum.auto()
    STRING = enum.auto()
    NUMBER = enum.auto()
    SIGN = enum.auto()
    END_OF_INPUT = enum.auto()


class Token(NamedTuple):
    """`text[start:end]`.  key: a word in lower case, a number or a sign; "" for what has quotes."""

    kind: Kind
    key: str
    start: int
    end: int
    line: int

    @property
    def is_name(self) -> bool:
        """Whether it can be the name of a variable or a label."""
        return self.kind is Kind.QUOTED or (self.kind is Kind.WORD and self.key not in _RESERVED)


def tokens_of(text: str) -> Iterator[Token]:
    """Yield the tokens of a text.  Raises SqlSyntaxError, ProgramLimitError."""
    if len(text) > BODY_CHARS_MAX:
        raise ProgramLimitError(f"the body of a function has at most {BODY_CHARS_MAX} characters", hint="Split the function.")
    for part in parts_of(text):
        check_closed(part)
    line, counted = 1, 0
    for found in _TOKEN.finditer(masked(text)):
        kind, start = Kind[found.lastgroup or ""], found.start()
        line, counted = line + text.count("\n", counted, start), start
        yield Token(kind, "" if kind in (Kind.QUOTED, Kind.STRING) else folded_name(found[0]), start, found.end(), line)
    yield Token(Kind.END_OF_INPUT, "", len(text), len(text), line)


class Reader:
    """The tokens of a body, and a position among them."""

    def __init__(self, text: str) -> None:
        self.text = text
        self.tokens = list(tokens_of(text))
        self.at = 0
        """Index of the next token."""

    def peek(self, ahead: int = 0) -> Token:
        """Return the next token, or a later one."""
        return self.tokens[min(self.at + ahead, len(self.tokens) - 1)]

    def next(self) -> Token:
        """Read a token.  Raises SqlSyntaxError at the end."""
        token = self.peek()
        if token.kind is Kind.END_OF_INPUT:
            raise self.error("unexpected end of function definition")
        self.at += 1
        return token

    def take(self, *keys: str) -> bool:
        """Read some words or signs, if they come next."""
        if any(self.peek(ahead).key != key for ahead, key in enumerate(keys)):
            return False
        self.at += len(keys)
        return True

    def take_any(self, keys: Collection[str]) -> str | None:
        """Read one of some words or signs, if it comes next."""
        return self.next().key if self.peek().key in keys else None

    def expect(self, *keys: str) -> None:
        """Read some words or signs.  Raises SqlSyntaxError."""
        for key in keys:
            if not self.take(key):
                raise self.error()

    def error(self, what: str = "syntax error") -> SqlSyntaxError:
        """Return an error at the next token."""
        token = self.peek()
        place = "at end of input" if token.kind is Kind.END_OF_INPUT else f'at or near "{self.text[token.start : token.end][:80]}"'
        return SqlSyntaxError(f"{what} {place}", position=token.start + 1)

    def value(self) -> str:
        """Read a string or a word, and return what it stands for."""
        token = self.next()
        return unquoted(self.text[token.start : token.end])

    def word(self) -> Name:
        """Read a name without qualifiers.  Raises SqlSyntaxError."""
        token = self.peek()
        if not token.is_name:
            raise self.error()
        return Name((self.value(),), token.start)

    def name(self) -> Name:
        """Read a name with its qualifiers.  Raises SqlSyntaxError."""
        first = self.word()
        parts = list(first.parts)
        while self.peek().key == "." and self.peek(1).kind in (Kind.WORD, Kind.QUOTED):
            self.at += 1
            parts.append(self.value())
        return Name(tuple(parts), first.offset)

    def names(self) -> tuple[Name, ...]:
        """Read names with commas between them."""
        names = [self.name()]
        while self.take(","):
            names.append(self.name())
        return tuple(names)

    def after_name(self) -> Token | None:
        """Return the token after the name that comes next; None if no name does."""
        if not self.peek().is_name:
            return None
        at = self.at
        self.name()
        token, self.at = self.peek(), at
        return token

    def sql(self, *ends: str, what: str = "expression") -> Sql:
        """Read SQL up to one of some words or signs outside of parentheses, which is not read.  Raises SqlSyntaxError."""
        first = self.at
        self.skip(ends, what)
        if self.at == first:
            raise self.error(f"missing {what}")
        return self.sql_from(first)

    def skip(self, ends: tuple[str, ...], what: str = "expression") -> None:
        """Move to one of some words or signs outside of parentheses.  Raises SqlSyntaxError."""
        depth = 0
        while (token := self.tokens[self.at]).key not in ends or depth:
            depth += (token.key in ("(", "[")) - (token.key in (")", "]"))
            is_over = token.key == ";" or token.kind is Kind.END_OF_INPUT
            if depth < 0 or (is_over and depth):
                raise self.error("mismatched parentheses")
            if is_over:
                what = "statement" if what == "SQL statement" else "expression"
                raise SqlSyntaxError(f'missing "{ends[0].upper()}" at end of SQL {what}', position=token.start + 1)
            self.at += 1

    def sql_from(self, first: int) -> Sql:
        """Return the SQL that was read since a token."""
        start, end = self.tokens[first].start, self.at
        self.at = first
        name = self.name() if self.after_name() is self.tokens[end] else None
        self.at = end
        return Sql(self.text[start : self.tokens[end - 1].end], start, name)
