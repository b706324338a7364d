"""Finds the modifier or domain that an expression exposes (`dsdb.sql.types.modifiers`), by PostgreSQL's rules.

    a column, variable, field, sub-query or cast      its own
    brackets, COLLATE, a subscript, NULLIF            that of the first operand
    CASE, COALESCE, GREATEST, LEAST, ARRAY[…]         that of the alternatives, if they all have the same
    a literal, a parameter, any other call            none

The syntax decides, because binding folds constants, inlines functions and drops casts that change no value.
"""

from collections.abc import Callable
from typing import TypeAlias

from dsdb.sql.ir.scalars import Scalar
from dsdb.sql.types.modifiers import shared_type
from dsdb.sql.types.sql_type import SqlType, array_of
from dsdb.sqlglot_copy import exp

_NOTED_BY_RULES = (exp.Column, exp.Dot, exp.Query, exp.Cast, exp.Tuple, exp.Paren)
_CHOICES = frozenset({"coalesce", "greatest", "least"})
_NOTED_CALLS = frozenset({"row", "current_timestamp", "current_time", "localtimestamp", "localtime"})

ExposedOf: TypeAlias = Callable[[exp.Expr | None], SqlType | None]
"""Returns `Scalar.exposed` of an operand that has been bound."""


def find_exposed(node: exp.Expr, bound: Scalar, of_operand: ExposedOf) -> SqlType | None:
    """Return `Scalar.exposed` for an expression that its rule has bound."""
    if isinstance(node, _NOTED_BY_RULES):
        return bound.exposed
    match node:
        case exp.Collate():
            return of_operand(node.this)
        case exp.Case():
            return shared_type(map(of_operand, [*[branch.args["true"] for branch in node.args["ifs"]], node.args.get("default")]))
        case exp.Array() if node.expressions:
            item = shared_type(map(of_operand, node.expressions))
            return bound.exposed if item is None else item if item.is_array else array_of(item)
        case exp.Bracket():
            while isinstance(node, exp.Bracket):
                node = node.this
            item = array.element if (array := of_operand(node)) else None
            return array_of(item) if item and bound.type.is_array else item
        case exp.Anonymous() if node.args.get("returning"):
            return bound.declared_type
        case exp.Anonymous() if node.expressions:
            return _of_call(node, bound, of_operand)
    return None


def _of_call(node: exp.Anonymous, bound: Scalar, of_operand: ExposedOf) -> SqlType | None:
    name = node.name
    if name in _CHOICES:
        return shared_type(map(of_operand, node.expressions))
    if name == "nullif":
        first = of_operand(node.expressions[0])
        return None if first is None or first.domain or first.name is not bound.type.name else first
    return bound.exposed if name in _NOTED_CALLS else None
