"""Rewrites the tokens of those forms of INSERT and MERGE that sqlglot does not read."""

from itertools import accumulate

from sqlglot.tokenizer_core import Token, TokenType

from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.parse.word_reader import keyword, keywords


def take_overriding(tokens: list[Token]) -> tuple[list[Token], dict[int, bool]]:
    """Remove each OVERRIDING SYSTEM VALUE.  Also return for the offset of each INSERT whether it had one, if any had.

    Raises FeatureNotSupportedError for USER VALUE.
    """
    inserts: dict[int, bool] = {}
    removed: set[int] = set()
    for index, token in enumerate(tokens):
        if token.token_type is TokenType.INSERT:
            inserts[token.start] = False
        elif inserts and token.token_type is TokenType.VAR and keyword(token) == "OVERRIDING":
            following = keywords(tokens[index + 1 : index + 3])
            if following == ["USER", "VALUE"]:
                raise FeatureNotSupportedError("OVERRIDING USER VALUE is not supported", position=token.start + 1)
            if following == ["SYSTEM", "VALUE"]:
                inserts[max(inserts)] = True
                removed.update(range(index, index + 3))
    return ([token for index, token in enumerate(tokens) if index not in removed], inserts) if removed else (tokens, {})


def with_merge_forms(tokens: list[Token]) -> list[Token]:
    """Put a join after MERGE's USING into parentheses, and turn `THEN INSERT DEFAULT VALUES` into `THEN INSERT VALUES ()`."""
    kept: list[Token] = []
    depth = 0
    merge_depth = source_at = on_at = -1
    for at, token in enumerate(tokens):
        kind = token.token_type
        depth += {TokenType.L_PAREN: 1, TokenType.R_PAREN: -1}.get(kind, 0)
        if kind is TokenType.VALUES and keywords(kept[-3:]) == ["THEN", "INSERT", "DEFAULT"]:
            kept[-1:] = [token, *_parentheses(token)]
            continue
        if kind is TokenType.MERGE and keywords(tokens[at + 1 : at + 2]) == ["INTO"]:
            merge_depth, source_at, on_at = depth, -1, -1
        elif depth == merge_depth and kind is TokenType.USING and source_at < 0:
            source_at = len(kept) + 1
        elif depth == merge_depth and kind is TokenType.ON:
            on_at = len(kept)
        elif depth == merge_depth and kind is TokenType.WHEN and "MATCHED" in keywords(tokens[at + 1 : at + 3]):
            if 0 < source_at < on_at and _has_join(kept[source_at:on_at]):
                opening, closing = _parentheses(kept[source_at])
                kept[source_at:on_at] = [opening, *kept[source_at:on_at], closing]
            merge_depth = -1
        kept.append(token)
    return kept


def _parentheses(near: Token) -> list[Token]:
    pair = ((TokenType.L_PAREN, "("), (TokenType.R_PAREN, ")"))
    return [Token(kind, text, near.line, near.col, near.start, near.start) for kind, text in pair]


def _has_join(tokens: list[Token]) -> bool:
    """Tell whether JOIN stands outside all parentheses."""
    depths = accumulate({TokenType.L_PAREN: 1, TokenType.R_PAREN: -1}.get(token.token_type, 0) for token in tokens)
    return any(token.token_type is TokenType.JOIN and not depth for token, depth in zip(tokens, depths))
