"""Reads the fields and items of columns in the list of an INSERT, where sqlglot takes only names.

INSERT INTO t (a, c.f, d[1])     ─▶  sqlglot reads (a, c, d), and then the whole targets replace the names c and d
"""

from collections.abc import Callable, Iterator

from sqlglot import exp
from sqlglot.tokenizer_core import Token, TokenType

from dsdb.sql.parse.word_reader import keyword

_DEPTHS = {TokenType.L_PAREN: 1, TokenType.L_BRACKET: 1, TokenType.R_PAREN: -1, TokenType.R_BRACKET: -1}
_STEPS = (TokenType.DOT, TokenType.L_BRACKET)
_BEGINS_QUERY = ("SELECT", "WITH", "VALUES", "TABLE", "(")


def parse_with_parts(tokens: list[Token], parse: Callable[[list[Token]], exp.Expr]) -> exp.Expr:
    """Parse a statement that may contain INSERTs.  parse: parses a statement or an expression.  Raises SqlErrors."""
    spans = [span for at, token in enumerate(tokens) if token.token_type is TokenType.INSERT for span in _targets(tokens, at)]
    if not spans:
        return parse(tokens)
    removed = {at for begin, end in spans for at in range(begin + 1, end)}
    targets = {tokens[begin].start: tokens[begin:end] for begin, end in spans}
    tree = parse([token for at, token in enumerate(tokens) if at not in removed])
    for name in [name for listed in tree.find_all(exp.Schema) for name in listed.expressions if name.meta.get("start") in targets]:
        name.replace(parse(targets[name.meta["start"]]))
    return tree


def _targets(tokens: list[Token], at: int) -> Iterator[tuple[int, int]]:
    """Yield where each target with a field or a subscript begins and ends, for the INSERT at an index."""
    if at + 1 == len(tokens) or tokens[at + 1].token_type is not TokenType.INTO:
        return
    at += 3
    while at < len(tokens) and tokens[at].token_type in (TokenType.DOT, TokenType.ALIAS):
        at += 2
    if at + 1 >= len(tokens) or tokens[at].token_type is not TokenType.L_PAREN or keyword(tokens[at + 1]) in _BEGINS_QUERY:
        return
    begin, depth = at + 1, 0
    for end in range(begin, len(tokens)):
        depth += _DEPTHS.get(tokens[end].token_type, 0)
        if depth < 0 or (not depth and tokens[end].token_type is TokenType.COMMA):
            if end > begin + 1 and tokens[begin + 1].token_type in _STEPS:
                yield begin, end
            if depth < 0:
                return
            begin = end + 1
