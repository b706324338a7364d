"""Keeps the engine from computing the arguments of an aggregate for the rows that its FILTER drops, where they may fail.

sum(1 / n) FILTER (WHERE n > 0)   ─▶   sum(CASE WHEN n > 0 THEN 1 / n END) FILTER (WHERE n > 0)
"""

from sqlglot import exp

from dsdb.sql.bind.bound import call_of, constant, mark, type_of
from dsdb.sql.functions import OVERLOADS, Volatility


def filtered_call(node: exp.Expr) -> exp.Expr:
    """Return the call below a bound FILTER, with the condition around each value that is computed from a row."""
    call: exp.Expr = node.this
    condition = node.args["expression"].this
    if not any(map(_is_computed, _values(call))) or any(map(_may_differ, condition.walk())):
        return call
    call = call.copy()
    for value in filter(_is_computed, _values(call)):
        branch = exp.If(this=condition.copy())
        value.replace(mark(exp.Case(ifs=[branch], default=constant(None, type_of(value))), type_of(value)))
        branch.set("true", value)
    return call


def _values(call: exp.Expr) -> list[exp.Expr]:
    order = call.args.get("order")
    return [*call.expressions, *[key.this for key in (order.expressions if order else ())]]


def _is_computed(value: exp.Expr) -> bool:
    return not isinstance(value, exp.Column) and value.find(exp.Column) is not None


def _may_differ(node: exp.Expr) -> bool:
    """Tell whether a second copy of a node may have another value, or costs a query."""
    overload = OVERLOADS.get(call_of(node) or "")
    return isinstance(node, exp.Query) or (overload is not None and overload.volatility is Volatility.VOLATILE)
