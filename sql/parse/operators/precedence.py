"""Gives operators PostgreSQL's precedence where sqlglot's differs.

    ~1 + 2              sqlglot: (~1) + 2          Postgres: ~(1 + 2)
    a ~ 'x' || 'y'      sqlglot: a ~ ('x' || 'y')  Postgres: (a ~ 'x') || 'y'

Postgres has one level for all operators that are neither arithmetic nor comparisons, prefix operators included:

    ^  ▸  * / %  ▸  + -  ▸  || | & # << >> ~ ~* |/ ||/  ▸  comparisons and the rest, where both agree

Invariants:
- Operands keep their order, and parentheses their content.
"""

from collections.abc import Iterator, Sequence

from sqlglot import exp
from sqlglot.tokenizer_core import Token, TokenType

from dsdb.sql.parse.dialect.nodes import PrefixOperator
from dsdb.sql.parse.operators.names import OPERATOR_NODES
from dsdb.sql.parse.word_reader import keyword

PREFIX_SYMBOL = "prefix symbol"
"""Key in the `meta` of a BitwiseNot that stands for another prefix operator, which sqlglot lacks."""
_SUM, _SIGN = 7, 10
_LEVELS: dict[type[exp.Expr], int] = {
    exp.Pow: 9,
    **dict.fromkeys((exp.Mul, exp.Div, exp.Mod), 8),
    **dict.fromkeys((exp.Add, exp.Sub), _SUM),
    **dict.fromkeys((exp.DPipe, exp.BitwiseAnd, exp.BitwiseOr, exp.BitwiseXor, exp.BitwiseLeftShift, exp.BitwiseRightShift), 6),
    **dict.fromkeys((exp.RegexpLike, exp.RegexpILike, exp.ExtendsLeft, exp.ExtendsRight, exp.Operator, *OPERATOR_NODES), 6),
}
"""Precedence of the infix operators; a higher level binds tighter.  All are left-associative."""
_OPERAND_LEVELS: dict[type[exp.Expr], int] = {exp.Neg: _SIGN, **dict.fromkeys((exp.BitwiseNot, exp.Sqrt, exp.Cbrt), _SUM)}
"""Lowest precedence of the infix operators that the operand of each prefix operator can contain without parentheses."""
_NEGATED_TOKENS = {TokenType.RLIKE: TokenType.AMP_LT, TokenType.IRLIKE: TokenType.AMP_GT}
"""Tokens that represent `!~` and `!~*`, which sqlglot lacks.  Those of `&<` and `&>` are free, because `names` replaces them."""
_NEGATED: dict[type[exp.Expr], type[exp.Expr]] = {exp.ExtendsLeft: exp.RegexpLike, exp.ExtendsRight: exp.RegexpILike}
_PREFIX_TOKENS = {"%#": (TokenType.DPIPE_SLASH, TokenType.PIPE_SLASH), "%%": (TokenType.PIPE_SLASH,), "!!": (TokenType.DPIPE_SLASH,)}
"""The prefix operators that sqlglot lacks.  Each becomes `~` before these roots, which has its precedence and suits no type."""
_ROOTS: dict[type[exp.Expr], TokenType] = {exp.Sqrt: TokenType.PIPE_SLASH, exp.Cbrt: TokenType.DPIPE_SLASH}
_MISREAD_TOKENS = frozenset(
    {TokenType.RLIKE, TokenType.IRLIKE, TokenType.TILDE, TokenType.PIPE_SLASH, TokenType.DPIPE_SLASH, *_NEGATED_TOKENS.values()}
)
_MISREAD = frozenset({exp.BitwiseNot, exp.Sqrt, exp.Cbrt, exp.RegexpLike, exp.RegexpILike, *_NEGATED})


def join_negated_matches(tokens: list[Token]) -> list[Token]:
    """Join each `!~` and `!~*` into one token.  Replace the prefix operators that sqlglot lacks."""
    joined: list[Token] = []
    for token in tokens:
        if token.token_type in _NEGATED_TOKENS and joined and keyword(joined[-1]) == "!" and joined[-1].end + 1 == token.start:
            bang = joined.pop()
            token = Token(_NEGATED_TOKENS[token.token_type], f"!{token.text}", bang.line, bang.col, bang.start, token.end)
        elif token.text in "!%#" and joined and joined[-1].end + 1 == token.start:
            first, symbol = joined[-1], keyword(joined[-1]) + keyword(token)
            if symbol in _PREFIX_TOKENS:
                kinds = (TokenType.TILDE, *_PREFIX_TOKENS[symbol])
                joined[-1:] = [Token(kind, symbol, first.line, first.col, first.start, token.end) for kind in kinds]
                continue
        joined.append(token)
    return joined


def apply_precedence(tree: exp.Expr, tokens: Sequence[Token]) -> exp.Expr:
    """Rebuild a parsed tree with Postgres's precedence.  tokens: the tokens that it was parsed from."""
    if not any(token.token_type in _MISREAD_TOKENS for token in tokens):
        return tree
    roots = [_root(node) for node in tree.walk() if type(node) in _MISREAD]
    for root in {id(root): root for root in roots}.values():
        place = exp.Null()
        root.replace(place)
        place.replace(_Climber(list(_in_text_order(root))).climb(0))
    for node in [node for node in tree.walk() if type(node) in _NEGATED]:
        node.replace(exp.Not(this=_NEGATED[type(node)](this=node.this, expression=node.args["expression"])))
    if any(token.text in _PREFIX_TOKENS for token in tokens):
        for node in reversed(list(tree.find_all(exp.BitwiseNot))):
            _restore_prefix(node)
    return tree


def _restore_prefix(node: exp.Expr) -> None:
    """Turn `~` before roots into the operator that it stands for."""
    operand, roots = node.this, list[TokenType]()
    while type(operand) in _ROOTS:
        roots.append(_ROOTS[type(operand)])
        operand = operand.this
    for symbol, kinds in _PREFIX_TOKENS.items():
        if tuple(roots) == kinds:
            node.replace(PrefixOperator(this=operand, operator=symbol))


def _root(node: exp.Expr) -> exp.Expr:
    while type(node.parent) in _LEVELS or type(node.parent) in _OPERAND_LEVELS:
        assert node.parent is not None
        node = node.parent
    return node


def _in_text_order(node: exp.Expr) -> Iterator[exp.Expr]:
    """Yield operands and operators in the order of the text."""
    if type(node) in _LEVELS:
        yield from _in_text_order(node.this)
        yield node
        yield from _in_text_order(node.args["expression"])
    elif type(node) in _OPERAND_LEVELS:
        yield node
        yield from _in_text_order(node.this)
    else:
        yield node


class _Climber:
    """Builds a tree of operands and operators by precedence climbing."""

    def __init__(self, items: list[exp.Expr]) -> None:
        self._items = items
        self._at = 0

    def climb(self, level_min: int) -> exp.Expr:
        """Return the longest expression from the current item on whose operators are of `level_min` or higher."""
        left = self._items[self._at]
        self._at += 1
        if type(left) in _OPERAND_LEVELS:
            left.set("this", self.climb(_OPERAND_LEVELS[type(left)]))
        while self._at < len(self._items):
            operator = self._items[self._at]
            level = _LEVELS[type(operator)]
            if level < level_min:
                break
            self._at += 1
            operator.set("this", left)
            operator.set("expression", self.climb(level + 1))
            left = operator
        return left
