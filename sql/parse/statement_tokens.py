"""Splits a text into tokens, and the tokens into statements.

`dsdb.sql.text.scanner` finds the literals, quoted names and comments.  sqlglot's tokenizer reads only the text between them.

Invariants:
- Every form of string literal is one STRING token and every quoted name one IDENTIFIER token, whose text is the value.

Not here: the tokenizer for long texts (`long_texts`), and changes of single tokens (`token_fixes`).
"""

from collections.abc import Iterable, Sequence
from itertools import pairwise

from sqlglot.errors import TokenError
from sqlglot.tokenizer_core import Token, TokenType

from dsdb.sql.errors import SqlSyntaxError
from dsdb.sql.parse.long_texts import STAND_IN, tokenize
from dsdb.sql.parse.text_limits import check_token_count
from dsdb.sql.parse.word_reader import keyword, keywords
from dsdb.sql.text.scanner import Kind, Part, check_closed, replaced, value_of
from dsdb.sql.types.sql_type import BIT
from dsdb.sql.types.text_format import parse_text

_PARTS_BETWEEN_CHECKS = 10_000


def tokenize_statements(sql: str) -> list[Token]:
    """Split a text into tokens.  Raises SqlSyntaxError, the errors of literals that have no value, and of `check_token_count`."""
    parts: dict[int, Part] = {}

    def stand_in(part: Part) -> str:
        check_closed(part)
        parts[part.start] = part
        if len(parts) % _PARTS_BETWEEN_CHECKS == 0:
            check_token_count(len(parts))
        return ("" if part.kind is Kind.COMMENT else STAND_IN).ljust(part.end - part.start)

    try:
        tokens = tokenize(replaced(sql, stand_in))
    except TokenError as error:
        raise SqlSyntaxError("syntax error: the text cannot be split into words") from error
    if parts:
        for index, token in enumerate(tokens):
            if (part := parts.get(token.start)) is not None:
                tokens[index] = _quoted_token(sql, part, token)
                if index and tokens[index - 1].token_type is tokens[index].token_type is TokenType.STRING:
                    # sqlglot would concatenate the two.
                    raise SqlSyntaxError(f'syntax error at or near "{sql[part.start : part.end][:80]}"', position=part.start + 1)
    return tokens


def _quoted_token(sql: str, part: Part, place: Token) -> Token:
    value = value_of(sql, part)
    kind = TokenType.IDENTIFIER if part.kind is Kind.NAME else TokenType.STRING
    if part.kind is Kind.BITS:
        parse_text(part.prefix + value, BIT)
        kind = TokenType.BIT_STRING if part.prefix == "B" else TokenType.HEX_STRING
    return Token(kind, value, place.line, place.col, part.start, part.end - 1)


def split_statements(tokens: Sequence[Token]) -> Iterable[list[Token]]:
    """Yield the tokens of each statement, without the semicolons.  Those within BEGIN ATOMIC … END do not end a statement."""
    group: list[Token] = []
    for token in tokens:
        if token.token_type is TokenType.SEMICOLON and not _is_in_body(group):
            if group:
                yield group
            group = []
        else:
            group.append(token)
    if group:
        yield group


def _is_in_body(group: Sequence[Token]) -> bool:
    """Tell whether the tokens of a statement so far have begun the body of a routine, and not ended it."""
    if not group or group[0].token_type is not TokenType.CREATE or keywords(group[-2:]) in ([";", "END"], ["ATOMIC", "END"]):
        return False
    is_routine = not {"FUNCTION", "PROCEDURE"}.isdisjoint(keywords(group[1:4]))
    return is_routine and ("BEGIN", "ATOMIC") in pairwise(map(keyword, group))
