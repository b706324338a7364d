"""Rules that bind arrays: ARRAY[…], ARRAY(SELECT …), a[1], a[1:2], and comparisons with ANY and ALL of an array.

x = ANY (ARRAY[1, 2])     ─▶  x IN (1, 2)
x = ANY ($1)              ─▶  a call of `=ANY(any,anyarray)`, which also gives key spans
"""

from collections.abc import Callable

from sqlglot import exp

from dsdb.sql.bind.bound import constant, constant_of, is_constant, is_literal, mark, type_of
from dsdb.sql.bind.literal_parameters import Slot
from dsdb.sql.bind.scalars.binder import Binder, rule
from dsdb.sql.bind.scalars.coerce import cast, coerce, is_unknown
from dsdb.sql.bind.scalars.overloads import arguments_of, make_call
from dsdb.sql.errors import DatatypeMismatchError, FeatureNotSupportedError, SqlSyntaxError, WrongObjectTypeError
from dsdb.sql.functions.casts import CastContext
from dsdb.sql.parse.parser import position_of
from dsdb.sql.types.array_format import several_dimensions
from dsdb.sql.types.sql_type import INT, INTERNAL_CHAR, NAME, TEXT, VECTORS, array_of
from dsdb.storage.datum import INT32_MAX


@rule(exp.Array)
def _bind_array(node: exp.Expr, binder: Binder) -> exp.Expr:
    position = position_of(node)
    if len(node.expressions) == 1 and isinstance(node.expressions[0], exp.Query | exp.Values):
        query = node.expressions[0]
        if isinstance(query, exp.Values):
            query = exp.Select(expressions=[exp.Star()], from_=exp.From(this=query.copy()))
        return _array_of_query(query, binder)
    items = [binder.bind(item) for item in node.expressions]
    if not items:
        return mark(exp.Array(), array_of(TEXT), nullable=False, constant=True, datum=(), is_empty=True)
    return array_of_items(items, position, lambda item: item)


def array_of_items(items: list[exp.Expr], position: int | None, convert: Callable[[exp.Expr], exp.Expr]) -> exp.Expr:
    """Make an array of bound items.  convert: changes each of them before their common type is determined."""
    if any(type_of(item).is_array for item in items):
        raise several_dimensions()
    made = make_call("ARRAY", [convert(item) for item in items], position)
    if all(map(is_literal, made.expressions)):
        slot: Slot = made.expressions[0].meta["literal"]
        return slot.array_of(made.expressions, type_of(made))
    if sum(map(is_constant, made.expressions)) == len(items):  # pins all at once
        return constant(tuple([constant_of(item) for item in made.expressions]), type_of(made), position=position)
    return made


def _array_of_query(query: exp.Expr, binder: Binder) -> exp.Expr:
    bound = binder.bind_subquery(query)
    if type_of(bound).is_array:
        raise several_dimensions()
    return mark(exp.Array(expressions=[bound]), array_of(type_of(bound)), nullable=False)


@rule(exp.Bracket)
def _bind_bracket(node: exp.Expr, binder: Binder) -> exp.Expr:
    position, operand = position_of(node), binder.bind(node.this)
    if type_of(operand).is_json:
        return make_call("JSON_SUBSCRIPT", [operand, binder.bind(node.expressions[0])], position)
    if type_of(operand) == NAME and len(node.expressions) == 1 and not isinstance(node.expressions[0], exp.Slice):
        # A name is an array of "char" whose first subscript is 0.
        at = make_call("+", [_subscript(node.expressions[0], binder), constant(1, INT)], position)
        return cast(make_call("substr", [operand, at, constant(1, INT)], position), INTERNAL_CHAR, explicit=True)
    if (
        isinstance(node.this, exp.Bracket)
        and isinstance(node.this.expressions[0], exp.Slice | exp.Literal)
        and not type_of(operand).is_array
    ):
        raise several_dimensions()
    if not type_of(operand).is_array:
        raise DatatypeMismatchError(f"cannot subscript type {type_of(operand)} because it does not support subscripting", position=position)
    if len(node.expressions) != 1:
        raise SqlSyntaxError('syntax error at or near ","', position=position)
    [subscript] = node.expressions
    if not isinstance(subscript, exp.Slice):
        at = _subscript(subscript, binder)
        if type_of(operand).name in VECTORS:
            at = make_call("+", [at, constant(1, INT)], position)  # their first subscript is 0
        return make_call("SUBSCRIPT", [operand, at], position)
    if subscript.args.get("step") is not None:
        raise FeatureNotSupportedError("a slice has two bounds", position=position)
    first, last = subscript.this, subscript.args.get("expression")
    bounds = [
        constant(1, INT) if first is None else _subscript(first, binder),
        constant(INT32_MAX, INT) if last is None else _subscript(last, binder),
    ]
    return make_call("SLICE", [operand, *bounds], position)


def _subscript(node: exp.Expr, binder: Binder) -> exp.Expr:
    return coerce(binder.bind(node), INT, CastContext.ASSIGNMENT)


def items_of(array: exp.Expr) -> list[exp.Expr] | None:
    """Return the items of a bound array that is written out; None for others."""
    element = type_of(array).element
    if is_literal(array) and element is not None:
        slot: Slot = array.meta["literal"]
        return slot.items_of(array, element)
    if is_constant(array):
        values = constant_of(array)
        return None if values is None or element is None else [constant(item, element) for item in values]  # type: ignore[union-attr]
    return arguments_of(array) if array.meta.get("call") == "ARRAY(any...)" else None


def as_array(node: exp.Expr, item: exp.Expr) -> exp.Expr:
    """Give the right side of ANY or ALL a type, if it has none, from that of the left side.  Raises WrongObjectTypeError."""
    if is_unknown(node):
        return coerce(node, array_of(TEXT if is_unknown(item) else type_of(item)))
    if not type_of(node).is_array:
        raise WrongObjectTypeError("op ANY/ALL (array) requires array on right side", position=position_of(node))
    return node
