"""Syntax errors of statements that sqlglot parses: the place that PostgreSQL names, and the keyword that was probably meant."""

import difflib
from collections.abc import Mapping, Sequence
from itertools import pairwise

from sqlglot.tokenizer_core import Token, TokenType

from dsdb.sql.errors import SqlSyntaxError
from dsdb.sql.parse.word_reader import NAME_MARK, keyword, syntax_error, word_set

_KEYWORDS = sorted(
    word_set(
        "SELECT DISTINCT FROM WHERE GROUP ORDER BY HAVING LIMIT OFFSET JOIN LEFT RIGHT FULL INNER OUTER CROSS USING UNION INTERSECT EXCEPT "
        "INSERT INTO VALUES UPDATE SET DELETE RETURNING CONFLICT CREATE TABLE INDEX COLUMN PRIMARY FOREIGN UNIQUE REFERENCES CONSTRAINT "
        "DEFAULT CHECK NULL BETWEEN LIKE EXISTS CASE WHEN THEN ELSE DESC WITH PARTITION"
    )
)
_SIMILARITY_MIN = 0.75
"""Least ratio of equal letters for a hint: FORM and FROM have it."""
_BEFORE_KEYWORD = frozenset({TokenType.STAR, TokenType.INSERT, TokenType.DELETE})
"""Tokens that no name can follow, only a keyword."""
_BEGINS_PHRASE = frozenset({TokenType.LEFT, TokenType.RIGHT, TokenType.FULL, TokenType.INNER, TokenType.CROSS, TokenType.NOT})
"""Keywords that need another one after them.  sqlglot reports the first."""
_MISSING = ("Required keyword", "Expected END")
"""Begins what sqlglot says of a text that ends too early."""
_ENDS_LIST = frozenset({TokenType.COMMA, TokenType.FROM, TokenType.R_BRACKET, TokenType.R_PAREN})


def check_lists(tokens: Sequence[Token]) -> None:
    """Check that an item follows each comma, a name each dot, and FROM each DELETE; sqlglot does not.  Raises SqlSyntaxError."""
    for token, following in pairwise(tokens):
        if token.token_type is TokenType.COMMA and following.token_type in _ENDS_LIST:
            raise syntax_error(following)
        if token.token_type is TokenType.DOT and following.token_type is TokenType.L_PAREN:
            raise syntax_error(following)
    if tokens[0].token_type is TokenType.DELETE and len(tokens) > 1 and tokens[1].token_type is not TokenType.FROM:
        raise _located(tokens, 1, None)


def parse_failure(tokens: Sequence[Token], place: Mapping[str, object]) -> SqlSyntaxError:
    """Return the error for tokens that sqlglot cannot parse.  place: where and why, as it says."""
    description = str(place.get("description") or "").rstrip(".")
    detail = description if description.startswith("Expect") and NAME_MARK not in description else None
    for index, token in enumerate(tokens):
        if token.line == place.get("line") and token.col == place.get("col"):
            if index + 1 == len(tokens) and (description.startswith(_MISSING) or token.token_type is TokenType.FROM or _is_open(tokens)):
                return SqlSyntaxError("syntax error at end of input", position=token.end + 2)
            if index + 1 < len(tokens) and token.token_type in _BEGINS_PHRASE:
                return _located(tokens, index + 1, detail)
            follows_keyword = index > 1 and tokens[index - 2].token_type in _BEFORE_KEYWORD
            return _located(tokens, index - follows_keyword, detail)
    return SqlSyntaxError("syntax error", detail=detail)


def _is_open(tokens: Sequence[Token]) -> bool:
    kinds = [token.token_type for token in tokens]
    return kinds.count(TokenType.L_PAREN) > kinds.count(TokenType.R_PAREN)


def _located(tokens: Sequence[Token], index: int, detail: str | None) -> SqlSyntaxError:
    """Return the error at a token, with a hint if this one or the one before it resembles a keyword."""
    error = syntax_error(tokens[index], detail=None if detail is None or "<Token" in detail else detail)
    for token in (tokens[index], tokens[max(index - 1, 0)]):
        word = keyword(token)
        close = difflib.get_close_matches(word, _KEYWORDS, 1, _SIMILARITY_MIN) if token.token_type is TokenType.VAR else []
        if close and close[0] != word:
            error.hint = f"did you mean {close[0]}?"
            break
    return error
