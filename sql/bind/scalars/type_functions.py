"""Binds the input, output and send functions of types.  As in released versions, they take and give TEXT in place of `cstring`.

int2vectorout(indkey)  ─▶  the text that a client gets for indkey          int4in('12')  ─▶  '12'::text::int4
int4send(n)            ─▶  the bytes that a client gets for n              numeric_in(t, 0, 327686)  ─▶  t as a numeric(5,2)
"""

from dsdb.sql.bind.scalars.binder import Binder
from dsdb.sql.bind.scalars.coerce import cast, coerce, with_blanks
from dsdb.sql.bind.scalars.overloads import make_call, no_such_function, without_longer_cast
from dsdb.sql.bind.scalars.routines.polymorphism import is_polymorphic
from dsdb.sql.bind.scalars.routines.resolution import accepts
from dsdb.sql.bind.stored.notes import note_since
from dsdb.sql.errors import DatatypeMismatchError, FeatureNotSupportedError, UndefinedObjectError
from dsdb.sql.functions.registry import type_of_code
from dsdb.sql.ir.scalars import Scalar, constant, constant_of, is_constant
from dsdb.sql.parse.dialect.nodes import without_parentheses
from dsdb.sql.parse.parser import parse_type, position_of
from dsdb.sql.parse.type_names import type_from
from dsdb.sql.types.function_names import INPUT_FUNCTIONS, OUTPUT_FUNCTIONS, SEND_FUNCTIONS, further_arguments
from dsdb.sql.types.sql_type import BOOL, INT, RECORD, REGTYPE, TEXT, SqlType, array_of
from dsdb.sql.types.type_ids import TYPE_IDS
from dsdb.sqlglot_copy import exp

_SINCE_7 = frozenset({"cstring_in", "cstring_out", "void_in", "void_out", "jsonpath_in", "jsonpath_out"})
"""Format 6 has all other input and output functions of one argument."""


def _arguments(node: exp.Expr, arguments: list[exp.Expr], wanted: list[SqlType], binder: Binder) -> list[Scalar]:
    bound = list(map(binder.bind, arguments))
    if len(bound) != len(wanted) or not accepts(wanted, [each.type for each in bound]):
        raise no_such_function(node.name, bound, position_of(node))
    if len(wanted) > 1 or node.name in _SINCE_7:
        note_since(7)
    return [value if _is_open(type_) or value.type.name is type_.name else coerce(value, type_) for value, type_ in zip(bound, wanted)]


def _is_open(type_: SqlType) -> bool:
    return is_polymorphic(type_) or type_ == RECORD


def _bind_input(node: exp.Expr, arguments: list[exp.Expr], binder: Binder) -> Scalar:
    wanted = [TEXT, *map(type_of_code, further_arguments(node.name.removesuffix("in")))]
    text, *further = _arguments(node, arguments, wanted, binder)
    result = INPUT_FUNCTIONS[node.name]
    if _is_open(result):
        result = _named_result(node, arguments[1], further[0], binder)
    value = cast(text, result, explicit=True)
    modifier = _constant(node, further[1], "modifier") if len(further) == 2 else -1
    if modifier < 0:
        return value
    # Unlike a cast, an input function refuses a value that is too long.
    item = (result.element or result).definition.with_modifier(modifier)
    return cast(value, item if result.element is None else array_of(item), explicit=False)


def _named_result(node: exp.Expr, written: exp.Expr, oid: Scalar, binder: Binder) -> SqlType:
    """Return the result of an input function for all arrays, enums, ranges or rows.  written, oid: its second argument."""
    while isinstance(written := without_parentheses(written), exp.Cast) and not written.this.is_string:
        written = written.this
    if isinstance(written, exp.Cast) and type_from(written.to, binder.context.find_type) == REGTYPE:
        named = type_from(parse_type(written.this.name), binder.context.find_type)
    else:
        named = _type_of_oid(_constant(node, oid, "type"), binder)
    result = array_of(named) if node.name == "array_in" else named
    if not accepts([INPUT_FUNCTIONS[node.name]], [result]):
        raise DatatypeMismatchError(f"{node.name} cannot read a value of type {result}", position=position_of(node))
    return result


def _type_of_oid(oid: int, binder: Binder) -> SqlType:
    names = binder.context.names
    found = next((SqlType(name) for name, known in TYPE_IDS.items() if known == oid), None)
    if found is None and names is not None:
        found = names.type_by_oid(oid)
    if found is None:
        raise UndefinedObjectError(f"type with OID {oid} does not exist")
    return found


def _constant(node: exp.Expr, argument: Scalar, what: str) -> int:
    if not is_constant(argument) or not isinstance(value := constant_of(argument), int):
        hint = "Cast the text to the type that you mean."
        raise FeatureNotSupportedError(f"the {what} in a call of {node.name} must be a constant", hint=hint, position=position_of(node))
    return value


def _bind_output(node: exp.Expr, arguments: list[exp.Expr], binder: Binder) -> Scalar:
    [value] = _arguments(node, arguments, [OUTPUT_FUNCTIONS[node.name]], binder)
    text = cast(without_longer_cast(with_blanks(value)), TEXT, explicit=True)
    return make_call("left", [text, constant(1, INT)], None) if value.type == BOOL else text


def _bind_send(node: exp.Expr, arguments: list[exp.Expr], binder: Binder) -> Scalar:
    return make_call("BINARY_FORM", _arguments(node, arguments, [SEND_FUNCTIONS[node.name]], binder), position_of(node))


TYPE_CALLS = {
    **dict.fromkeys(INPUT_FUNCTIONS, _bind_input),
    **dict.fromkeys(OUTPUT_FUNCTIONS, _bind_output),
    **dict.fromkeys(SEND_FUNCTIONS, _bind_send),
}
