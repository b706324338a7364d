"""Reads a parsed node as the operators that its text has in PostgreSQL, where each symbol may be a user's (`nodes.SPELLING`).

    written            parsed                  read here as
    a !~ b             NOT (a ~ b)             !~ of a and b
    a =~ b             a = (~ b)               =~ of a and b
    a IN (b, c)        IN                      a = b OR a = c

The parser does not know the catalogue.  So it reads `==`, `!` and signs such as `=~` leniently, and these readings are undone here.
"""

from collections.abc import Callable, Sequence
from functools import reduce
from typing import NamedTuple

from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.parse.dialect.expressions import OTHER_LEVEL, level_of
from dsdb.sql.parse.dialect.nodes import HAS_PARENTHESES, SPELLING, SYMBOLS, Spelling, symbol_of
from dsdb.sqlglot_copy import exp

_FORMS = (exp.In, exp.Between, exp.NullSafeEQ, exp.NullSafeNEQ, exp.Case, exp.Anonymous)
_EQUALITIES = (exp.EQ, exp.NEQ)


class Operation(NamedTuple):
    """The operands of an operator.  left: None for a prefix one; quantifier: the class of ANY or ALL around the right one, if any."""

    left: exp.Expr | None
    right: exp.Expr
    quantifier: type[exp.Any | exp.All] | None = None


def operation_of(node: exp.Expr) -> Operation:
    """Return the operands of a spelled operator.  Raises SqlError if PostgreSQL would group a lenient reading in another way."""
    spelling = SPELLING.of(node)
    is_negated = isinstance(node, exp.Not) and not spelling.is_prefix
    core = node.this if is_negated else node
    left, right = (None, core.this) if spelling.is_prefix else (core.this, core.expression)
    for sign in spelling.signs:
        if right.expression is None and symbol_of(right) == sign:
            right = right.this
        elif not (sign == "+" and right.is_number):
            raise _needs_parentheses(spelling)
    if spelling.is_lenient:
        outer = 0 if node.parent is None or HAS_PARENTHESES.is_on(node) else level_of(node.parent, 0)
        is_inner = (left is None or _has_level(left, OTHER_LEVEL)) and _has_level(right, OTHER_LEVEL + 1)
        if not is_inner or outer > OTHER_LEVEL or (outer == OTHER_LEVEL and node.arg_key != "this"):
            raise _needs_parentheses(spelling)
    if isinstance(right, exp.Any | exp.All):
        # The parser has made NOT (a ~ ALL (b)) of a !~ ANY (b).
        return Operation(left, right.this, exp.Any if isinstance(right, exp.Any) is not is_negated else exp.All)
    return Operation(left, right)


def _has_level(operand: exp.Expr, level_min: int) -> bool:
    return HAS_PARENTHESES.is_on(operand) or level_of(operand) >= level_min


def _needs_parentheses(spelling: Spelling) -> FeatureNotSupportedError:
    hint = f"Add parentheses, or write OPERATOR({spelling.symbol})."
    return FeatureNotSupportedError(f"the operands of {spelling.symbol} are ambiguous beside other operators", hint=hint)


def implied_symbols(node: exp.Expr) -> tuple[str, ...]:
    """Return the operators by which a spelled node compares values without naming them, as IN does; none for a plain operator."""
    if isinstance(node, _EQUALITIES) and _fields(node.this) and _fields(node.expression):
        return (SYMBOLS[type(node)],)
    return (">=", "<=") if isinstance(node, exp.Between) else ("=",) if isinstance(node, _FORMS) else ()


def compared_pairs(node: exp.Expr) -> list[tuple[exp.Expr, exp.Expr]]:
    """Return the operands of the comparisons that a node implies; none if they are rows of other shapes, or a star."""
    if isinstance(node, _EQUALITIES):
        left, right = _fields(node.this), _fields(node.expression)
        pairs = list(zip(left, right)) if len(left) == len(right) else []
    elif isinstance(node, exp.Anonymous):
        pairs = [(node.expressions[0], node.expressions[1])] if len(node.expressions) == 2 else []
    elif isinstance(node, exp.Case):
        pairs = [(node.this, each.this) for each in node.args["ifs"]]
    else:
        others = [node.args.get(name) for name in ("expression", "low", "high", "query")]
        pairs = [(node.this, each) for each in (*others, *node.expressions) if each is not None]
    return [] if any(each.is_star or _fields(each) or isinstance(each, exp.Values) for pair in pairs for each in pair) else pairs


def written_out(node: exp.Expr, copy: Callable[[exp.Expr], exp.Expr]) -> exp.Expr:
    """Return an expression that equals a node with `compared_pairs`, and has these comparisons.  copy: copies a part of the node."""

    def test(kind: type[exp.Expr], left: exp.Expr, right: exp.Expr) -> exp.Expr:
        value = exp.Any(this=copy(right)) if right is node.args.get("query") else copy(right)
        return SPELLING.set(kind(this=copy(left), expression=value), Spelling(SYMBOLS[kind]))

    pairs = compared_pairs(node)
    if isinstance(node, exp.Between):
        ways = [pairs, pairs[::-1]] if node.args.get("symmetric") else [pairs]
        return _joined(exp.Or, [exp.And(this=test(exp.GTE, *low), expression=test(exp.LTE, *high)) for low, high in ways])
    tests = [test(exp.NEQ if isinstance(node, exp.NEQ) else exp.EQ, *pair) for pair in pairs]
    if isinstance(node, exp.Case):
        branches = [exp.If(this=each, true=copy(branch.args["true"])) for each, branch in zip(tests, node.args["ifs"])]
        return exp.Case(ifs=branches, default=(default := node.args.get("default")) and copy(default))
    if isinstance(node, exp.Anonymous):
        return exp.Case(ifs=[exp.If(this=tests[0], true=exp.Null())], default=copy(pairs[0][0]))
    if isinstance(node, exp.NullSafeEQ | exp.NullSafeNEQ):
        nulls = exp.Anonymous(this="num_nulls", expressions=list(map(copy, pairs[0])))
        branches = [exp.If(this=exp.Literal.number(0), true=tests[0]), exp.If(this=exp.Literal.number(1), true=exp.false())]
        same = exp.Case(this=nulls, ifs=branches, default=exp.true())
        return same if isinstance(node, exp.NullSafeEQ) else exp.Not(this=same)
    return _joined(exp.And if isinstance(node, exp.EQ) else exp.Or, tests)


def _joined(kind: type[exp.Expr], conditions: Sequence[exp.Expr]) -> exp.Expr:
    return reduce(lambda left, right: kind(this=left, expression=right), conditions)


def _fields(node: exp.Expr) -> list[exp.Expr]:
    """Return the fields of a row constructor; none for other nodes."""
    return node.expressions if isinstance(node, exp.Tuple) or (isinstance(node, exp.Anonymous) and node.name == "row") else []


def compares_rows(node: exp.Expr) -> bool:
    """Tell whether a node is an operator between two row constructors, which applies to their fields and not to the rows."""
    return node.expression is not None and bool(_fields(node.this) and _fields(node.expression))
