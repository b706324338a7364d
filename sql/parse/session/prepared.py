"""Parses PREPARE, EXECUTE and DEALLOCATE.

PREPARE name [(type, …)] AS query      EXECUTE name [(expression, …)]      DEALLOCATE [PREPARE] {name | ALL}
"""

from collections.abc import Callable
from typing import TypeVar

import msgspec
from sqlglot import exp
from sqlglot.tokenizer_core import Token, TokenType

from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.parse.word_reader import Words, keyword, syntax_error

T = TypeVar("T")
_PREPARED_VERBS = frozenset({"SELECT", "WITH", "VALUES", "TABLE", "(", "INSERT", "UPDATE", "DELETE", "MERGE"})


class ExecuteStatement(msgspec.Struct, frozen=True, kw_only=True):
    """EXECUTE.  arguments: unbound expressions."""

    name: str
    arguments: tuple[exp.Expr, ...] = ()


class DeallocateStatement(msgspec.Struct, frozen=True, kw_only=True):
    """DEALLOCATE.  name: None for ALL."""

    name: str | None


def parse_prepare(
    words: Words, parse: Callable[[list[Token]], T], parse_type: Callable[[str], exp.DataType], sql: str
) -> tuple[str, tuple[exp.DataType | None, ...], T]:
    """Parse the words after PREPARE.  Return the name, the declared types (None for `unknown`), and the query.

    parse, parse_type: read the query, and the name of a type.

    Raises SqlSyntaxError, FeatureNotSupportedError.
    """
    if [token.token_type for token in words.tokens[words.index + 1 :]] == [TokenType.STRING]:
        raise FeatureNotSupportedError("PREPARE TRANSACTION is not supported")
    name = words.word()
    types: list[exp.DataType | None] = []
    if words.take("("):
        types.append(_type(words, parse_type, sql))
        while words.take(","):
            types.append(_type(words, parse_type, sql))
        words.expect(")")
    words.expect("AS")
    if words.peek() not in _PREPARED_VERBS:
        raise words.error()
    return name, tuple(types), parse(words.tokens[words.index :])


def _type(words: Words, parse_type: Callable[[str], exp.DataType], sql: str) -> exp.DataType | None:
    """Take the words of a type, up to a comma or parenthesis that is not its own."""
    if words.take("UNKNOWN"):
        return None
    begin, depth = words.index, 0
    while words.peek() and (depth or words.peek() not in (",", ")")):
        depth += {"(": 1, ")": -1}.get(words.peek(), 0)
        words.index += 1
    if words.index == begin or not words.peek():
        raise words.error()
    return parse_type(sql[words.tokens[begin].start : words.tokens[words.index - 1].end + 1])


def parse_execute(words: Words, parse_tree: Callable[[list[Token]], exp.Expr]) -> ExecuteStatement:
    """Parse the words after EXECUTE.  parse_tree: parses a query.  Raises SqlSyntaxError."""
    name = words.word()
    if not words.peek():
        return ExecuteStatement(name=name)
    rest = words.tokens[words.index :]
    if words.peek() != "(":
        raise words.error()
    if len(rest) <= 2 or keyword(rest[-1]) != ")":
        words.index = len(words.tokens) if keyword(rest[-1]) != ")" else words.index + 1
        raise words.error()
    first = rest[0]
    # A row of VALUES has the syntax of the arguments.
    tree = parse_tree([Token(TokenType.VALUES, "VALUES", first.line, first.col, first.start, first.start), *rest])
    if not isinstance(tree, exp.Values) or len(tree.expressions) != 1:
        raise syntax_error(first)
    row = tree.expressions[0]
    return ExecuteStatement(name=name, arguments=tuple(row.expressions) if isinstance(row, exp.Tuple) else (row.unnest(),))


def parse_deallocate(words: Words) -> DeallocateStatement:
    """Parse the words after DEALLOCATE.  Raises SqlSyntaxError."""
    if words.peek() == "PREPARE" and len(words.tokens) > 2:
        words.take("PREPARE")
    name = None if words.take("ALL") else words.word()
    words.end()
    return DeallocateStatement(name=name)
