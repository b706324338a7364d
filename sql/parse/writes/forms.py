"""Rewrites the tokens of those forms of INSERT and MERGE that sqlglot does not read."""

from collections.abc import Iterator
from itertools import pairwise

from sqlglot.tokenizer_core import Token, TokenType

from dsdb.sql.errors import FeatureNotSupportedError, SqlSyntaxError
from dsdb.sql.parse.word_reader import keyword, keywords, syntax_error

_PARENTHESES = {TokenType.L_PAREN: 1, TokenType.R_PAREN: -1}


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
    """Check the keywords of each MERGE, most of which sqlglot takes for optional, and rewrite the forms that it lacks.

    A join after USING gets parentheses, and `INSERT DEFAULT VALUES` becomes `INSERT VALUES ()`.  Raises SqlSyntaxError.
    """
    for at in reversed(range(len(tokens))):
        is_verb = not at or (tokens[at - 1].token_type in _PARENTHESES and keywords(tokens[at + 1 : at + 2]) == ["INTO"])
        if tokens[at].token_type is TokenType.MERGE and is_verb:
            tokens = [*tokens[:at], *_merge(tokens[at:])]
    return tokens


def _merge(tokens: list[Token]) -> list[Token]:
    """Rewrite the MERGE that some tokens begin with."""
    outer = list(_outer_places(tokens))
    whens = [at for at in outer if tokens[at].token_type is TokenType.WHEN]
    _expect(tokens, 1, "INTO")
    kept = list(tokens)
    for at, end in reversed(list(pairwise([*whens, len(tokens)]))):
        at += 1 + (_expect(tokens, at + 1, "NOT", "MATCHED") == "NOT")
        _expect(tokens, at, "MATCHED")
        at += 3 if keywords(tokens[at + 1 : at + 3]) in (["BY", "SOURCE"], ["BY", "TARGET"]) else 1
        if _expect(tokens, at, "AND", "THEN") == "AND":
            at = next((then for then in outer if at < then < end and tokens[then].token_type is TokenType.THEN), end)
            _expect(tokens, at, "THEN")
        if _expect(tokens, at + 1, "INSERT", "UPDATE", "DELETE", "DO") == "UPDATE":
            _expect(tokens, at + 2, "SET")
        elif keywords(tokens[at + 2 : at + 4]) == ["DEFAULT", "VALUES"]:
            kept[at + 2 : at + 4] = [tokens[at + 3], *_parentheses(tokens[at + 3])]
    head = [(tokens[at].token_type, at) for at in outer if whens and at < whens[0]]
    using, joins, ons = ([at for kind, at in head if kind is wanted] for wanted in (TokenType.USING, TokenType.JOIN, TokenType.ON))
    if using and joins and ons and using[0] < ons[-1]:
        opening, closing = _parentheses(tokens[using[0]])
        kept[using[0] + 1 : ons[-1]] = [opening, *tokens[using[0] + 1 : ons[-1]], closing]
    return kept


def _outer_places(tokens: list[Token]) -> Iterator[int]:
    """Yield the places of a statement's tokens outside parentheses and CASE.  It ends at an unmatched parenthesis."""
    parentheses = cases = 0
    for at, token in enumerate(tokens):
        parentheses += _PARENTHESES.get(token.token_type, 0)
        if parentheses < 0:
            return
        if not parentheses and tokens[at - 1].token_type not in (TokenType.DOT, TokenType.ALIAS):
            cases += {TokenType.CASE: 1, TokenType.END: -1}.get(token.token_type, 0)
            if cases <= 0:
                yield at


def _expect(tokens: list[Token], at: int, *words: str) -> str:
    """Return the keyword at a place, which must be one of some.  Raises SqlSyntaxError."""
    if at >= len(tokens):
        raise SqlSyntaxError("syntax error at end of input", position=tokens[-1].end + 2)
    if keyword(tokens[at]) not in words:
        raise syntax_error(tokens[at])
    return keyword(tokens[at])


def _parentheses(near: Token) -> list[Token]:
    pair = ((TokenType.L_PAREN, "("), (TokenType.R_PAREN, ")"))
    return [Token(kind, text, near.line, near.col, near.start, near.start) for kind, text in pair]
