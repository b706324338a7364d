"""Writes the rank that a further row would have in its group as counts.

    rank(v) WITHIN GROUP (ORDER BY x)          ─▶  1 + count(*) FILTER (WHERE x sorts before v)
    dense_rank                                 ─▶  the same with count(DISTINCT ROW(x))
    percent_rank, cume_dist                    ─▶  shares of count(*)

The results are parsed trees.
"""

from collections.abc import Sequence

import msgspec
from sqlglot import exp

from dsdb.sql.bind.facts import IS_BUILT_IN
from dsdb.sql.bind.scalars.binder import Binder, rule
from dsdb.sql.errors import UndefinedFunctionError
from dsdb.sql.ir.relational import SubQuery
from dsdb.sql.ir.rewriting import with_scalars_rewritten
from dsdb.sql.ir.scalars import Scalar
from dsdb.sql.parse.parser import parse_type, position_of
from dsdb.sql.parse.trees import copy_of

_NAMES = frozenset({"rank", "dense_rank", "percent_rank", "cume_dist"})


class DirectArgument(exp.Expression, exp.Func):
    """A parsed value of the further row."""


@rule(DirectArgument)
def _bind_direct(node: exp.Expr, binder: Binder) -> Scalar:
    def direct(part: Scalar) -> Scalar:
        if isinstance(part, SubQuery):
            part = part.with_query(with_scalars_rewritten(part.query, direct))
        return msgspec.structs.replace(part.with_operands(list(map(direct, part.operands))), is_direct=True)

    return direct(binder.bind(node.this))


def is_hypothetical(node: exp.Expr) -> bool:
    """Tell whether a parsed node is such a call with its WITHIN GROUP."""
    return isinstance(node, exp.WithinGroup) and isinstance(node.this, exp.Anonymous) and node.this.name in _NAMES


def as_counts(node: exp.Expr, condition: exp.Expr | None) -> exp.Expr:
    """Return the expression for a call.  condition: of its FILTER.  Raises UndefinedFunctionError."""
    name, values, order = node.this.name, node.this.expressions, node.expression.expressions
    if len(values) != len(order):
        hint = f"The number of its arguments (here {len(values)}) must match the number of ordering columns (here {len(order)})."
        raise UndefinedFunctionError(f"function {name} does not exist with these arguments", hint=hint, position=position_of(node.this))

    def count(*conditions: exp.Expr, counted: exp.Expr | None = None) -> exp.Expr:
        made, where = _call("count", counted or exp.Star()), [*conditions, *([] if condition is None else [condition])]
        return exp.Filter(this=made, expression=exp.Where(this=exp.and_(*where))) if where else made

    before = _sorts_before(order, [DirectArgument(this=copy_of(value)) for value in values], if_equal=name == "cume_dist")
    rows = exp.Distinct(expressions=[_call("row", *[item.this for item in order])]) if name == "dense_rank" else None
    # The values also stand outside of the aggregate, so that they must be the same for the whole group.
    zero = exp.Mul(this=_call("num_nulls", *values), expression=exp.Literal.number(0))
    found = exp.Add(this=count(before, counted=rows), expression=zero)
    if name == "percent_rank":
        return _share(found, _call("greatest", count(), exp.Literal.number(1)))
    return _share(_plus_one(found), _plus_one(count())) if name == "cume_dist" else _plus_one(found)


def _sorts_before(order: Sequence[exp.Expr], values: Sequence[exp.Expr], *, if_equal: bool) -> exp.Expr:
    result: exp.Expr = exp.Boolean(this=if_equal)
    for item, value in reversed(list(zip(order, values))):
        is_less = (exp.GT if item.args.get("desc") else exp.LT)(this=copy_of(item.this), expression=copy_of(value))
        null, other = (item.this, value) if item.args.get("nulls_first") else (value, item.this)
        by_null = exp.GT(this=_call("num_nulls", null), expression=_call("num_nulls", other))
        result = exp.or_(is_less, by_null, exp.and_(exp.NullSafeEQ(this=copy_of(item.this), expression=copy_of(value)), result))
    return result


def _call(name: str, *arguments: exp.Expr) -> exp.Expr:
    call = exp.Anonymous(this=name, expressions=[copy_of(argument) for argument in arguments])
    IS_BUILT_IN.put(call)
    return call


def _plus_one(number: exp.Expr) -> exp.Expr:
    return exp.Add(this=number, expression=exp.Literal.number(1))


def _share(part: exp.Expr, whole: exp.Expr) -> exp.Expr:
    return exp.Div(this=exp.Cast(this=part, to=parse_type("float8")), expression=whole, typed=True)
