"""Reads the name of a type, and the list of a routine's arguments, from tokens.

    integer     double precision     s.mood[]     timestamp(3) with time zone     users.id%TYPE
    (a integer, OUT b text, VARIADIC c text[] DEFAULT '{}')

Not here: what the names mean (`dsdb.sql.bind.definitions.routines`).
"""

import re

import msgspec
from sqlglot.tokenizer_core import Token, TokenType

from dsdb.sql.catalog.code.routines import ArgumentMode
from dsdb.sql.errors import SqlSyntaxError
from dsdb.sql.parse.word_reader import Words, keyword, word_set

_CONTINUATIONS = {
    "DOUBLE": word_set("PRECISION"),
    "NATIONAL": word_set("CHARACTER CHAR VARYING"),
    "INTERVAL": word_set("YEAR MONTH DAY HOUR MINUTE SECOND TO"),
    **dict.fromkeys(("CHARACTER", "CHAR", "NCHAR", "BIT"), word_set("VARYING")),
}
"""Words that go on with the name of a type, by its first word."""
_MODES = {"IN": ArgumentMode.IN, "OUT": ArgumentMode.OUT, "INOUT": ArgumentMode.INOUT, "VARIADIC": ArgumentMode.VARIADIC}


class TypeText(msgspec.Struct, frozen=True):
    """The name of a type as it was written.  column: the dotted name before %TYPE, if it has that; collation: that after COLLATE."""

    text: str
    column: tuple[str, ...] = ()
    collation: tuple[str, ...] | None = None


class Argument(msgspec.Struct, frozen=True, kw_only=True):
    """An argument as it was written.  mode: None if it was left out; default: the text of an expression."""

    name: str = ""
    type: TypeText
    mode: ArgumentMode | None = None
    default: str | None = None


def single_words(words: Words) -> Words:
    """Return a cursor at the same place whose tokens are single words.  sqlglot makes one token of `DOUBLE PRECISION` or `SQL SECURITY`."""
    tokens = words.tokens[: words.index]
    for token in words.tokens[words.index :]:
        parts = token.text.split() if keyword(token)[:1].isalpha() else [token.text]
        if len(parts) == 1:
            tokens.append(token)
        else:
            starts = [token.start] * (len(parts) - 1) + [token.end + 1 - len(parts[-1])]
            tokens += [Token(TokenType.VAR, part, token.line, token.col, at, at + len(part) - 1) for part, at in zip(parts, starts)]
    split = Words(tokens)
    split.index = words.index
    return split


def text_since(begin: int, words: Words, sql: str) -> str:
    """Return the text of the tokens from an index up to the cursor.  Raises SqlSyntaxError if there are none."""
    if words.index == begin:
        raise words.error()
    return sql[words.tokens[begin].start : words.tokens[words.index - 1].end + 1]


def skip_expression(words: Words) -> None:
    """Step to the next comma, semicolon or closing parenthesis that is not within parentheses or brackets."""
    depth = 0
    while words.peek() and (depth or words.peek() not in (",", ")", ";")):
        depth += {"(": 1, "[": 1, ")": -1, "]": -1}.get(words.peek(), 0)
        words.index += 1


def take_type(words: Words, sql: str) -> TypeText:
    """Take the name of a type.  Raises SqlSyntaxError."""
    begin, first = words.index, words.peek()
    parts = [words.word()]
    while words.take("."):
        parts.append(words.word())
    if words.take("%", "TYPE"):
        return TypeText(text_since(begin, words, sql), tuple(parts))
    while words.peek() in _CONTINUATIONS.get(first, ()):
        words.index += 1
    if words.take("("):
        while words.peek() == "," or re.fullmatch(r"[\w-]+", words.peek()):
            words.index += 1
        words.expect(")")
    if first in ("TIME", "TIMESTAMP") and not words.take("WITH", "TIME", "ZONE"):
        words.take("WITHOUT", "TIME", "ZONE")
    words.take("ARRAY")
    while words.take("["):
        if words.peek() != "]":
            words.integer()
        words.expect("]")
    return TypeText(text_since(begin, words, sql))


def take_arguments(words: Words, sql: str, *, has_defaults: bool) -> tuple[Argument, ...]:
    """Take a routine's arguments in parentheses.  Raises SqlSyntaxError."""
    words.expect("(")
    arguments: list[Argument] = []
    while not words.take(")"):
        if arguments:
            words.expect(",")
        argument = _take_argument(words, sql)
        if has_defaults and (words.take("DEFAULT") or words.take("=")):
            begin = words.index
            skip_expression(words)
            argument = msgspec.structs.replace(argument, default=text_since(begin, words, sql))
        arguments.append(argument)
    return tuple(arguments)


def _take_argument(words: Words, sql: str) -> Argument:
    mode = _take_mode(words)
    begin = words.index
    try:
        type_ = take_type(words, sql)
        if words.peek() in (",", ")", "DEFAULT", "="):
            return Argument(type=type_, mode=mode)
    except SqlSyntaxError:
        pass  # the first word is the argument's name
    words.index = begin
    name = words.word()
    mode = mode or _take_mode(words)
    return Argument(name=name, type=take_type(words, sql), mode=mode)


def _take_mode(words: Words) -> ArgumentMode | None:
    if words.take("IN", "OUT"):
        return ArgumentMode.INOUT
    return next((mode for word, mode in _MODES.items() if words.take(word)), None)
