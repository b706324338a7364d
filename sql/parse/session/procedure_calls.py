"""Parses CALL and DO."""

from collections.abc import Callable

import msgspec
from sqlglot import exp
from sqlglot.tokenizer_core import Token, TokenType

from dsdb.sql.errors import SqlSyntaxError
from dsdb.sql.parse.word_reader import Words, keyword, syntax_error

_BODIES = frozenset({TokenType.STRING, TokenType.HEREDOC_STRING})


class CallStatement(msgspec.Struct, frozen=True):
    """CALL.  query: a SELECT whose only output is the call."""

    query: exp.Select


class DoStatement(msgspec.Struct, frozen=True):
    """DO."""

    body: str
    language: str


def parse_call(words: Words, parse_tree: Callable[[list[Token]], exp.Expr]) -> CallStatement:
    """Parse the words after CALL.  parse_tree: parses a query.  Raises SqlSyntaxError."""
    first = words.tokens[0]
    words.name()
    words.expect("(")
    depth = 1
    while depth:
        if not words.peek():
            raise words.error()
        depth += {"(": 1, ")": -1}.get(words.peek(), 0)
        words.index += 1
    words.end()
    tree = parse_tree([Token(TokenType.SELECT, "SELECT", first.line, first.col, first.start, first.end), *words.tokens[1:]])
    if not isinstance(tree, exp.Select) or len(tree.expressions) != 1:
        raise syntax_error(words.tokens[1])
    return CallStatement(tree)


def parse_do(words: Words) -> DoStatement:
    """Parse the words after DO.  Raises SqlSyntaxError."""
    found: dict[str, str] = {}
    while words.peek() or not found:
        is_language = words.take("LANGUAGE")
        if not words.peek():
            raise words.error()
        token, option = words.tokens[words.index], "language" if is_language else "body"
        if option in found:
            raise SqlSyntaxError("conflicting or redundant options", position=token.start + 1)
        if token.token_type in _BODIES:
            found[option] = token.text
            words.index += 1
        elif is_language and keyword(token):
            found[option] = words.word()
        else:
            raise words.error()
    if "body" not in found:
        raise SqlSyntaxError("no inline code specified")
    return DoStatement(found["body"], found.get("language", "plpgsql"))
