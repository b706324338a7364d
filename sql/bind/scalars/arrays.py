"""Rules that bind arrays: ARRAY[…], ARRAY(SELECT …), a[1], a[1][2], a[1:2], and comparisons with ANY and ALL of an array.

x = ANY (ARRAY[1, 2])     ─▶  x IN (1, 2)
x = ANY ($1)              ─▶  a call of `=ANY(any,anyarray)`, which also gives key spans
"""

from collections.abc import Callable, Sequence

from dsdb.sql.bind.literal_parameters import fold_literals, slot_of
from dsdb.sql.bind.scalars.binder import Binder, rule
from dsdb.sql.bind.scalars.coerce import cast, coerce, is_unknown, without_fixed_length
from dsdb.sql.bind.scalars.overloads import make_call
from dsdb.sql.errors import DatatypeMismatchError, FeatureNotSupportedError, WrongObjectTypeError
from dsdb.sql.functions.casts import CastContext
from dsdb.sql.ir.relational import SubQueryKind, sub_query
from dsdb.sql.ir.rewriting import first_position
from dsdb.sql.ir.scalars import Call, Constant, Scalar, call_of, constant, constant_of, is_constant, is_literal
from dsdb.sql.parse.parser import position_of
from dsdb.sql.parse.trees import copy_of
from dsdb.sql.types.array_format import check_dimensions
from dsdb.sql.types.builtin.hstore import HSTORE
from dsdb.sql.types.sql_type import INT, INTERNAL_CHAR, NAME, TEXT, VECTORS, SqlType, array_of
from dsdb.sqlglot_copy import exp
from dsdb.storage.datum import INT32_MAX


@rule(exp.Array)
def _bind_array(node: exp.Expr, binder: Binder) -> Scalar:
    position = position_of(node)
    if len(node.expressions) == 1 and isinstance(node.expressions[0], exp.Query | exp.Values):
        return _array_of_query(as_query(node.expressions[0]), binder)
    items = [binder.bind(item) for item in node.expressions]
    if not items:
        return Constant((), is_empty_array=True, type=array_of(TEXT), is_nullable=False)
    return array_of_items(items, position, lambda item: item)


def as_query(node: exp.Expr) -> exp.Expr:
    """Return a parsed VALUES as a SELECT of its rows, and other nodes as they are."""
    return exp.Select(expressions=[exp.Star()], from_=exp.From(this=copy_of(node))) if isinstance(node, exp.Values) else node


def array_of_items(items: list[Scalar], position: int | None, convert: Callable[[Scalar], Scalar]) -> Scalar:
    """Make an array of bound items.  convert: changes each of them before their common type is determined."""
    items = list(map(convert, items))
    known = {item.type.is_array: item.type for item in items if not is_unknown(item)}
    if len(known) > 1:
        raise DatatypeMismatchError(f"ARRAY types {' and '.join(map(str, known.values()))} cannot be matched", position=position)
    made = make_call("ARRAY_OF_ARRAYS" if True in known else "ARRAY", items, position)
    make = made.overload.evaluate if isinstance(made, Call) else None
    assert make is not None, made
    if (computed := fold_literals(made.operands, made.type, make)) is not None:
        return computed
    if sum(map(is_constant, made.operands)) == len(items):  # `sum` pins all literals in one pass
        return constant(make(*map(constant_of, made.operands)), made.type, position=position)
    return made


def _array_of_query(query: exp.Expr, binder: Binder) -> Scalar:
    bound = binder.bind_subquery(query)
    kind = SubQueryKind.ARRAY_OF_ARRAYS if bound.type.is_array else SubQueryKind.ARRAY
    exposed = bound.exposed and array_of(bound.exposed.element or bound.exposed)
    return sub_query(kind, bound.query, array_of(bound.type.element or bound.type)).exposing(exposed)


@rule(exp.Bracket)
def _bind_bracket(node: exp.Expr, binder: Binder) -> Scalar:
    position, subscripts = position_of(node), list[exp.Expr]()
    while isinstance(node, exp.Bracket):
        subscripts.insert(0, node.expressions[0])
        node = node.this
    operand = binder.bind(node)
    while subscripts:
        # An array takes all subscripts, except for the keys into an item of JSON.
        element = operand.type.element
        keys = (at for at, each in enumerate(subscripts) if at and (element is None or (element.is_json and each.is_string)))
        count = len(subscripts) if operand.type == HSTORE or operand.type.definition.part_type else next(keys, len(subscripts))
        operand, subscripts = _subscripted(operand, subscripts[:count], binder, position), subscripts[count:]
    return operand


def _subscripted(operand: Scalar, subscripts: Sequence[exp.Expr], binder: Binder, position: int | None) -> Scalar:
    type_, is_slice = operand.type, any(isinstance(subscript, exp.Slice) for subscript in subscripts)
    if type_.is_json:
        return make_call("JSON_SUBSCRIPT", [operand, binder.bind(subscripts[0])], position)
    if type_ == HSTORE:
        return make_call("->", [operand, coerce(binder.bind(only_subscript(subscripts, type_)), TEXT, CastContext.ASSIGNMENT)], position)
    if type_.definition.part_type is not None:
        return make_call("PART", [operand, _subscript(only_subscript(subscripts, type_), binder)], position)
    if type_ == NAME and not is_slice:
        # A name is an array of "char" whose first subscript is 0.
        at = make_call("+", [_subscript(subscripts[0], binder), constant(1, INT)], position)
        return cast(make_call("substr", [operand, at, constant(1, INT)], position), INTERNAL_CHAR, explicit=True)
    if not type_.is_array:
        raise DatatypeMismatchError(f"cannot subscript type {type_} because it does not support subscripting", position=position)
    check_dimensions(len(subscripts))
    plural = "S" * (len(subscripts) > 1)
    if is_slice:
        widest = (-INT32_MAX - 1, INT32_MAX)
        ends = [(end, limit) for subscript in subscripts for end, limit in zip(slice_ends(subscript), widest)]
        bounds = [constant(limit, INT) if end is None else _subscript(end, binder) for end, limit in ends]
        return make_call(f"SLICE{plural}", [operand, *bounds], position)
    places = [_subscript(subscript, binder) for subscript in subscripts]
    if type_.name in VECTORS:
        places[0] = make_call("+", [places[0], constant(1, INT)], position)  # their first subscript is 0
    return make_call(f"SUBSCRIPT{plural}", [operand, *places], position)


def only_subscript(subscripts: Sequence[exp.Expr], type_: SqlType) -> exp.Expr:
    """Return the parsed subscript of a type that takes only one.  Raises FeatureNotSupportedError."""
    if len(subscripts) > 1 or isinstance(subscripts[0], exp.Slice):
        raise FeatureNotSupportedError(f"{type_} allows only one subscript", position=position_of(subscripts[0]))
    return subscripts[0]


def slice_ends(subscript: exp.Expr) -> tuple[exp.Expr | None, exp.Expr | None]:
    """Return the parsed bounds of a slice in one dimension, None for an omitted one.  Beside a slice, `[n]` means `[1:n]`."""
    if not isinstance(subscript, exp.Slice):
        return exp.Literal.number(1), subscript
    return subscript.this, subscript.expression


def _subscript(node: exp.Expr, binder: Binder) -> Scalar:
    return coerce(binder.bind(node), INT, CastContext.ASSIGNMENT)


def items_of(array: Scalar) -> list[Scalar] | None:
    """Return the items of an array constant or constructor; None for other arrays."""
    element = array.type.element
    if is_literal(array) and element is not None:
        return slot_of(array).items_of(array, element)
    if is_constant(array):
        values = constant_of(array)
        return None if values is None or element is None else [constant(item, element) for item in values]  # type: ignore[union-attr]
    return list(array.operands) if call_of(array) == "ARRAY(any...)" else None


def as_array(node: Scalar, item: Scalar) -> Scalar:
    """Give the right side of ANY or ALL a type, if it has none, from that of the left side.  Raises WrongObjectTypeError."""
    if is_unknown(node):
        element = TEXT if is_unknown(item) else without_fixed_length(item.type)
        return coerce(node, array_of(element.plain.with_collation(element.collation)))
    if not node.type.is_array:
        raise WrongObjectTypeError("op ANY/ALL (array) requires array on right side", position=first_position(node))
    return node
