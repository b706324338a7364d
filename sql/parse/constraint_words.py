"""Removes words from CREATE TABLE that say what holds anyway, and that sqlglot does not know.

UNIQUE NULLS DISTINCT        NOT DEFERRABLE        CHECK (…) NO INHERIT        CHECK (…) NOT VALID, as a new table has no rows
"""

from collections.abc import Sequence
from typing import NamedTuple

import msgspec
from sqlglot.tokenizer_core import Token, TokenType

from dsdb.sql.errors import SqlSyntaxError
from dsdb.sql.parse.word_reader import TableName, Words, keyword


class SetConstraints(msgspec.Struct, frozen=True, kw_only=True):
    """SET CONSTRAINTS.  names: dotted names of constraints, none for ALL.  is_commit: COMMIT runs it, and no client."""

    names: tuple[TableName, ...]
    is_deferred: bool
    is_commit: bool = False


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


class Timing(NamedTuple):
    """When a constraint is checked."""

    is_deferrable: bool = False
    is_deferred: bool = False


def parse_timing(words: Words) -> Timing:
    """Take [NOT] DEFERRABLE and INITIALLY …, as far as they come.  Raises SqlSyntaxError."""
    is_deferrable, is_deferred = None, False
    while True:
        if words.take("DEFERRABLE"):
            is_deferrable = True
        elif words.take("NOT", "DEFERRABLE"):
            is_deferrable = False
        elif words.take("INITIALLY", "DEFERRED"):
            is_deferred = True
        elif not words.take("INITIALLY", "IMMEDIATE"):
            break
    if is_deferred and is_deferrable is False:
        raise SqlSyntaxError("constraint declared INITIALLY DEFERRED must be DEFERRABLE")
    return Timing(bool(is_deferrable) or is_deferred, is_deferred)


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
