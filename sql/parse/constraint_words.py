"""Removes words from CREATE TABLE that say what holds anyway, and that sqlglot does not know.

UNIQUE NULLS DISTINCT        NOT DEFERRABLE        CHECK (…) NO INHERIT        CHECK (…) NOT VALID, as a new table has no rows
"""

from collections.abc import Sequence

import msgspec
from sqlglot.tokenizer_core import Token, TokenType

from dsdb.sql.parse.word_reader import TableName, Words, keyword


class SetConstraints(msgspec.Struct, frozen=True, kw_only=True):
    """SET CONSTRAINTS.  names: dotted names of constraints, none for ALL."""

    names: tuple[TableName, ...]
    is_deferred: bool


def parse_set_constraints(words: Words) -> SetConstraints | None:
    """Parse what follows SET; None if it is another SET.  Raises SqlSyntaxError."""
    if not words.take("CONSTRAINTS"):
        return None
    names: list[TableName] = []
    if not words.take("ALL"):
        names.append(words.name())
        while words.take(","):
            names.append(words.name())
    is_deferred = words.take("DEFERRED")
    if not is_deferred:
        words.expect("IMMEDIATE")
    words.end()
    return SetConstraints(names=tuple(names), is_deferred=is_deferred)


_PAIRS = frozenset({("NULLS", "DISTINCT"), ("NOT", "DEFERRABLE"), ("NO", "INHERIT"), ("NOT", "VALID")})


def without_default_words(tokens: Sequence[Token]) -> list[Token]:
    """Return the tokens of a CREATE TABLE without these words."""
    kept: list[Token] = []
    depth = skipped = 0
    for index, (token, following) in enumerate(zip(tokens, [*tokens[1:], None])):
        if depth == 0 and token.token_type is TokenType.ALIAS:
            # The query of CREATE TABLE … AS.
            return [*kept, *tokens[index:]]
        depth += {TokenType.L_PAREN: 1, TokenType.R_PAREN: -1}.get(token.token_type, 0)
        if skipped:
            skipped -= 1
        elif depth == 1 and following is not None and (keyword(token), keyword(following)) in _PAIRS:
            # In parentheses of their own, the words would belong to an expression.
            skipped = 1
        else:
            kept.append(token)
    return kept


__all__ = ["SetConstraints", "parse_set_constraints", "without_default_words"]
