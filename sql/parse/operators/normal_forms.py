"""Reads the syntax for Unicode's normal forms, which sqlglot does not know.

normalize(x, NFD)          ─▶  normalize(x, 'NFD')
x IS NOT NFD NORMALIZED    ─▶  x IS NOT DISTINCT FROM <test>('NFD'), for sqlglot  ─▶  NOT is_normalized(x, 'NFD')
"""

from sqlglot import exp
from sqlglot.tokenizer_core import Token, TokenType

from dsdb.sql.parse.word_reader import keyword, keywords

_FORMS = ("NFC", "NFD", "NFKC", "NFKD")
_TEST = "is normalized"
"""A name that no unquoted word has."""


def with_normal_forms(tokens: list[Token]) -> list[Token]:
    """Rewrite the forms and their tests for sqlglot.  Return the same list if there are none."""
    if not any(token.text[:9].upper() == "NORMALIZE" for token in tokens):
        return tokens
    kept: list[Token] = []
    calls: list[str] = []
    for token in tokens:
        word = keyword(token)
        if word == "(":
            calls += keywords(kept[-1:]) or [""]
        elif word == ")" and calls and calls.pop() == "NORMALIZE" and keyword(kept[-2]) == "," and keyword(kept[-1]) in _FORMS:
            kept[-1] = _beside(kept[-1], TokenType.STRING, keyword(kept[-1]))
        elif word == "NORMALIZED" and kept:
            has_form = keyword(kept[-1]) in _FORMS
            before = keywords(kept[-3:-1] if has_form else kept[-2:])
            if before[-1:] == ["IS"] or before == ["IS", "NOT"]:
                kept += _test(token, keyword(kept.pop()) if has_form else "NFC")
                continue
        kept.append(token)
    return kept


def _beside(token: Token, kind: TokenType, text: str) -> Token:
    return Token(kind, text, token.line, token.col, token.start, token.start)


def _test(place: Token, form: str) -> list[Token]:
    kinds = (TokenType.DISTINCT, TokenType.FROM, TokenType.VAR, TokenType.L_PAREN, TokenType.STRING, TokenType.R_PAREN)
    return [_beside(place, kind, text) for kind, text in zip(kinds, ("DISTINCT", "FROM", _TEST, "(", form, ")"))]


def call_normal_tests(tree: exp.Expr) -> None:
    """Replace the tests of `with_normal_forms` by calls, in place."""
    for node in list(tree.find_all(exp.NullSafeEQ, exp.NullSafeNEQ)):
        if isinstance(node.expression, exp.Anonymous) and node.expression.this == _TEST:
            call = exp.Anonymous(this="is_normalized", expressions=[node.this, *node.expression.expressions])
            node.replace(exp.Not(this=call) if isinstance(node, exp.NullSafeEQ) else call)
