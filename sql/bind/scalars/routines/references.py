"""Finds the function that an aggregate or an operator names, for types that may be polymorphic, and binds its calls.

Invariants:
- A function is found only if it takes the values as they are, without a conversion.  A user's function comes before a built-in one.
"""

from collections.abc import Callable, Sequence
from functools import cache
from typing import NamedTuple

import msgspec

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.scalars.arrays import items_of
from dsdb.sql.bind.scalars.binder import Binder
from dsdb.sql.bind.scalars.coerce import coerce, is_unknown
from dsdb.sql.bind.scalars.routines.arguments import as_parsed
from dsdb.sql.bind.scalars.routines.calls import resolved_by_position
from dsdb.sql.bind.scalars.routines.polymorphism import actual_types, example_of, identity, in_family_of, is_polymorphic
from dsdb.sql.bind.scalars.routines.resolution import accepts, signature_type
from dsdb.sql.bind.stored.notes import note_since
from dsdb.sql.bind.stored.routine_names import mark_stored_calls
from dsdb.sql.catalog.code.aggregates import FunctionReference
from dsdb.sql.catalog.code.extensions import EXTENSION_OF_FUNCTION
from dsdb.sql.catalog.code.routines import RoutineDescriptor
from dsdb.sql.catalog.rights import Access
from dsdb.sql.catalog.roles import Right
from dsdb.sql.catalog.search_path import Names
from dsdb.sql.catalog.virtual.pg_catalog import PG_CATALOG
from dsdb.sql.errors import DatatypeMismatchError, UndefinedFunctionError, UndefinedObjectError
from dsdb.sql.functions import BY_NAME, FunctionKind, Overload
from dsdb.sql.functions.operator_functions import OPERATOR_FUNCTIONS
from dsdb.sql.functions.sessions.routines import VOLATILITIES, reduction_key
from dsdb.sql.ir.properties import is_null_with
from dsdb.sql.ir.relational import own_nodes
from dsdb.sql.ir.scalars import (
    STATE,
    And,
    Call,
    Or,
    Reduction,
    Scalar,
    call_by_key,
    case_of,
    column,
    connected,
    constant,
    null_test,
    type_of,
)
from dsdb.sql.parse.dialect.nodes import CatalogCall
from dsdb.sql.parse.parser import parse_expression, position_of
from dsdb.sql.parse.trees import copy_of, find_all, without_positions
from dsdb.sql.types.sql_type import BOOL, RECORD, TEXT, TRIGGER, UNKNOWN, VARCHAR, SqlType
from dsdb.sqlglot_copy import exp

with deferrable_imports():
    from dsdb.sql.bind.scalars.routines.inlining import bind_routine_call

LISTED_ITEMS_MAX = 100
"""ANY and ALL of a longer array become a reduction, even if its items are known."""


class FoundFunction(NamedTuple):
    """A function for some types.  result: polymorphic if these are."""

    reference: FunctionReference
    result: SqlType
    is_strict: bool


def find_function(parts: Sequence[str], given: Sequence[SqlType], names: Names, access: Access) -> FoundFunction:
    """Find a function that the user may execute.  Raises UndefinedFunctionError, DatatypeMismatchError, and other SqlErrors."""
    shown = f"function {'.'.join(parts)}({', '.join([type_.general_name for type_ in given])})"
    names.check_usage(parts, access)
    routines = [each for each in names.routines(parts) if each.noun == "function" and _takes(_inputs(each), given)]
    if routines:
        routine = max(routines, key=lambda each: sum(wanted == type_ for wanted, type_ in zip(_inputs(each), given)))
        if routine.returns_set or routine.result == TRIGGER:
            raise DatatypeMismatchError(f"{shown} returns a {'set' if routine.returns_set else 'trigger'}")
        access.check_reached(routine, Right.EXECUTE)
        result = _result(_inputs(routine), routine.result, given)
        return FoundFunction(FunctionReference(routine_id=routine.routine_id), result, routine.is_strict)
    is_built_in = parts[-2:-1] in ((), (PG_CATALOG,)) or parts[-1] in EXTENSION_OF_FUNCTION
    for overload in _overloads(parts[-1]) if is_built_in else ():
        declared = list(map(signature_type, overload.arguments))
        if overload.kind is FunctionKind.SCALAR and not overload.variadic and overload.result != "each" and _takes(declared, given):
            result = _result(declared, signature_type(overload.result), given)
            return FoundFunction(FunctionReference(built_in=overload.key), result, overload.strict)
    raise UndefinedFunctionError(f"{shown} does not exist", hint="It must take exactly these types. A function in SQL can call any other.")


def _inputs(routine: RoutineDescriptor) -> list[SqlType]:
    return [each.type for each in routine.inputs]


def _overloads(name: str) -> Sequence[Overload]:
    """Return the built-in functions of a name.  Names in upper case and symbols are the binder's own."""
    if name in OPERATOR_FUNCTIONS:
        return [OPERATOR_FUNCTIONS[name].overload]
    return BY_NAME.get(name, ()) if name.isidentifier() and name.islower() else ()


def is_passed_as(given: SqlType, declared: SqlType) -> bool:
    """Tell whether a type is binary-coercible to a declared one."""
    if declared.domain is not None:
        return given.domain is not None and given.domain.type_id == declared.domain.type_id
    return identity(given) == identity(declared) or (given.base.plain, declared) == (VARCHAR, TEXT) or (given.is_row and declared == RECORD)


def _takes(declared: Sequence[SqlType], given: Sequence[SqlType]) -> bool:
    if len(declared) != len(given):
        return False
    is_each = all(wanted == UNKNOWN or is_polymorphic(wanted) or is_passed_as(type_, wanted) for wanted, type_ in zip(declared, given))
    return list(declared) == list(given) or (is_each and actual_types(declared, list(map(example_of, given))) is not None)


def _result(declared: Sequence[SqlType], result: SqlType, given: Sequence[SqlType]) -> SqlType:
    undecided = [type_ for wanted, type_ in zip(declared, given) if is_polymorphic(wanted) and is_polymorphic(type_)]
    if undecided:
        return result if list(declared) == list(given) else in_family_of(undecided[0], result)
    choice = actual_types(declared, given)
    assert choice is not None, "the function takes these types"
    return choice.actual(result)


def referenced_routine(reference: FunctionReference, names: Names | None) -> RoutineDescriptor | None:
    """Return the user's function that a reference names; None for a built-in one.  Raises UndefinedObjectError."""
    found = names.catalog.routine_by_id(reference.routine_id) if names is not None and reference.routine_id else None
    if found is None and reference.routine_id:
        raise UndefinedObjectError(f"function {reference.routine_id}, which an aggregate or operator uses, does not exist")
    return found


def is_strict(reference: FunctionReference, names: Names | None) -> bool:
    """Tell whether a function is strict in this version of the catalogue."""
    if (routine := referenced_routine(reference, names)) is not None:
        return routine.is_strict
    return all(each.strict for each in _overloads(reference.built_in_name) if each.key == reference.built_in)


def bind_reference(reference: FunctionReference, arguments: Sequence[Scalar], binder: Binder, access: Access | None) -> Scalar:
    """Bind a call with bound arguments.  access: of the role that must be allowed to execute the function.  Raises SqlErrors."""
    routine = referenced_routine(reference, binder.context.names)
    if routine is None:
        return binder.bind(CatalogCall(this=reference.built_in_name, expressions=list(map(as_parsed, arguments))))
    if access is not None:
        access.check_reached(routine, Right.EXECUTE)
    binder.context.called.append(routine)
    return bind_routine_call(resolved_by_position(routine, arguments, binder), binder, None)


def bind_operator_function(node: exp.Expr, arguments: list[exp.Expr], binder: Binder) -> Scalar:
    """Bind the call of one of OPERATOR_FUNCTIONS as its expression.  Raises UndefinedFunctionError."""
    overload, expression = OPERATOR_FUNCTIONS[node.name]
    bound, wanted = list(map(binder.bind, arguments)), list(map(signature_type, overload.arguments))
    if len(bound) != len(wanted) or not accepts(wanted, list(map(type_of, bound))):
        shown = ", ".join([each.type.general_name for each in bound])
        raise UndefinedFunctionError(f"function {node.name}({shown}) does not exist", position=position_of(node))
    note_since(overload.since)
    bound = [each if is_polymorphic(type_) else coerce(each, type_) for each, type_ in zip(bound, wanted)]
    tree = copy_of(_parsed(expression))
    for parameter in list(find_all(tree, exp.Parameter)):
        parameter.replace(as_parsed(bound[int(parameter.name) - 1]))
    value = binder.bind(tree)
    tested = [each for each in bound if overload.strict and each.is_nullable and not is_unknown(each)]
    if all(is_null_with(value, each.__eq__) for each in tested):
        return value
    is_null = connected(Or, [null_test(each) for each in tested])
    return case_of([(is_null, constant(None, value.type))], value, value.type)


@cache
def _parsed(expression: str) -> exp.Expr:
    tree = without_positions(parse_expression(expression))
    mark_stored_calls(tree)
    return tree


def reduction_node(reduction: Reduction, operands: Sequence[Scalar], *, is_aggregate: bool = False) -> Call:
    """Make the call of a reduction.  is_aggregate: its operands are values of single rows."""
    found = {node.overload.volatility for node in own_nodes(*reduction.scalars) if isinstance(node, Call)}
    letter = next((each for each in "vs" if VOLATILITIES[each] in found), "i")
    made = call_by_key(reduction_key(letter, is_aggregate=is_aggregate), operands, (reduction.final or reduction.step).type, nullable=True)
    return msgspec.structs.replace(made, reduction=reduction, origin=object())


def for_items(
    value: Scalar, quantifier: type[exp.Expr], array: Scalar, test: Callable[[Sequence[Scalar]], Scalar], symbol: str, object_id: int
) -> Scalar:
    """Bind ANY or ALL of an array.  test: binds the operator for the value and an item.  symbol, object_id: see `Reduction`."""
    connective = Or if quantifier is exp.Any else And
    if (listed := items_of(array)) and len(listed) <= LISTED_ITEMS_MAX:
        return connected(connective, [test([value, item]) for item in listed])
    item, other = column("item", array.type.element or UNKNOWN, nullable=True), column("operand", value.declared_type, nullable=True)
    step = connected(connective, [column(STATE, BOOL, nullable=True), test([other, item])])
    name, initial = f"{symbol} {quantifier.__name__.upper()}", constant(connective is And, BOOL)
    return reduction_node(Reduction(name, object_id, initial, step, (item, other), is_quantified=True), [array, value])
