"""Binds the definition of an aggregate: finds its functions, and checks that their types fit together.

transition(state, arguments) → state      inverse: the same      combine(state, state) → state      final(state [, arguments]) → result
"""

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.definitions.operators import operator_reference
from dsdb.sql.bind.definitions.routines import bind_arguments, check_determinable, named_type
from dsdb.sql.bind.scalars.coerce import coerce
from dsdb.sql.bind.scalars.routines.polymorphism import is_polymorphic
from dsdb.sql.bind.scalars.routines.references import FoundFunction, find_function, is_passed_as
from dsdb.sql.catalog.code.aggregates import MODIFICATIONS, Aggregate, Implementation
from dsdb.sql.catalog.code.operators import operation_text
from dsdb.sql.catalog.code.routines import RoutineArgument, type_key
from dsdb.sql.errors import (
    DatatypeMismatchError,
    FeatureNotSupportedError,
    InvalidFunctionDefinitionError,
    SqlSyntaxError,
    UndefinedFunctionError,
)
from dsdb.sql.ir.scalars import constant
from dsdb.sql.parse.schema.aggregates import CreateAggregateStatement
from dsdb.sql.types.sql_type import UNKNOWN, SqlType

_MOVING = ("msfunc", "minvfunc", "mfinalfunc", "msspace", "minitcond", "mfinalfunc_extra", "mfinalfunc_modify")


class BoundAggregate(NamedTuple):
    """The fields of a new aggregate's descriptor."""

    arguments: tuple[RoutineArgument, ...]
    result: SqlType
    aggregate: Aggregate
    parallel: str


def bind_aggregate(statement: CreateAggregateStatement, binder: StatementBinder) -> BoundAggregate:
    """Bind CREATE AGGREGATE.  Raises SqlErrors."""
    attributes = statement.attributes
    _check_attributes(attributes)
    arguments = bind_arguments(statement.arguments, binder)
    if any(each.is_output for each in arguments):
        raise FeatureNotSupportedError("aggregates cannot have output arguments")
    inputs = [each.type for each in arguments]
    plain, result = _implementation(attributes, "", inputs, binder)
    moving, moving_result = _implementation(attributes, "m", inputs, binder) if "mstype" in attributes else (None, result)
    if type_key(moving_result) != type_key(result):
        message = f"moving-aggregate implementation returns type {moving_result}, but plain implementation returns type {result}"
        raise InvalidFunctionDefinitionError(message)
    check_determinable(result, inputs, "result data type")
    combine = sort_operator = None
    if "combinefunc" in attributes:
        combine = _state_function("combine", attributes["combinefunc"], [plain.state_type] * 2, binder).reference
    if (name := attributes.get("sortop")) is not None:
        if len(inputs) != 1:
            raise InvalidFunctionDefinitionError("sort operator can only be specified for single-argument aggregates")
        if (sort_operator := operator_reference(name, inputs * 2, binder.names, takes_shell=False)) is None:
            raise UndefinedFunctionError(f"operator does not exist: {operation_text('.'.join(name), inputs * 2)}")
    aggregate = Aggregate(plain=plain, moving=moving, combine=combine, sort_operator=sort_operator)
    return BoundAggregate(arguments, result, aggregate, attributes.get("parallel", "unsafe")[0])


def _check_attributes(attributes: Mapping[str, Any]) -> None:
    is_moving = "mstype" in attributes
    faults = {
        "only ordered-set aggregates can be hypothetical": attributes.get("hypothetical"),
        **{f"aggregate {name} must be specified": name not in attributes for name in ("stype", "sfunc")},
        **{f"aggregate {name} must be specified when mstype is specified": is_moving and name not in attributes for name in _MOVING[:2]},
        **{f"aggregate {name} must not be specified without mstype": not is_moving and name in attributes for name in _MOVING},
        "serialization functions may be specified only when the aggregate transition data type is internal": (
            "serialfunc" in attributes or "deserialfunc" in attributes
        ),
    }
    for message in [message for message, is_so in faults.items() if is_so]:
        raise InvalidFunctionDefinitionError(message)
    if attributes.get("parallel", "safe") not in ("safe", "restricted", "unsafe"):
        raise SqlSyntaxError('parameter "parallel" must be SAFE, RESTRICTED, or UNSAFE')
    for name in [name for name in ("finalfunc_modify", "mfinalfunc_modify") if attributes.get(name, "read_only") not in MODIFICATIONS]:
        raise SqlSyntaxError(f'parameter "{name}" must be READ_ONLY, SHAREABLE, or READ_WRITE')


def _implementation(
    attributes: Mapping[str, Any], start: str, inputs: Sequence[SqlType], binder: StatementBinder
) -> tuple[Implementation, SqlType]:
    """Bind the attributes with the prefix `start`.  Also return the type of the result."""
    own = {name.removeprefix(start): value for name, value in attributes.items() if name.startswith(start)}
    state, initial, has_extra = named_type(own["stype"], binder.names), own.get("initcond"), own.get("finalfunc_extra", False)
    check_determinable(state, inputs, "transition data type")
    if state.is_pseudo and not is_polymorphic(state):
        raise InvalidFunctionDefinitionError(f"aggregate transition data type cannot be {state}")
    if initial is not None and not is_polymorphic(state):
        with binder.formats():
            coerce(constant(initial, UNKNOWN), state.base)
    transition = _state_function("transition", own["sfunc"], [state, *inputs], binder)
    if transition.is_strict and initial is None and not (inputs and is_passed_as(inputs[0], state)):
        message = "must not omit initial value when transition function is strict and transition type is not compatible with input type"
        raise InvalidFunctionDefinitionError(message)
    inverse = final = None
    if "invfunc" in own:
        inverse = _state_function("inverse transition", own["invfunc"], [state, *inputs], binder)
        if inverse.is_strict != transition.is_strict:
            raise InvalidFunctionDefinitionError("strictness of aggregate's forward and inverse transition functions must match")
    if "finalfunc" in own:
        final = find_function(own["finalfunc"], [state, *(inputs if has_extra else ())], binder.names, binder.access)
        if has_extra and final.is_strict:
            raise InvalidFunctionDefinitionError("final function with extra arguments must not be declared STRICT")
    implementation = Implementation(
        transition=transition.reference,
        state_type=state,
        state_bytes=own.get("sspace", 0),
        initial=initial,
        final=final and final.reference,
        has_extra_arguments=has_extra,
        modification=MODIFICATIONS[own.get("finalfunc_modify", "read_only")],
        inverse=inverse and inverse.reference,
    )
    return implementation, state if final is None else final.result


def _state_function(role: str, name: Sequence[str], types: Sequence[SqlType], binder: StatementBinder) -> FoundFunction:
    """Find a function that returns its first type."""
    found = find_function(name, types, binder.names, binder.access)
    if type_key(found.result) != type_key(types[0]):
        raise DatatypeMismatchError(f"return type of {role} function {'.'.join(name)} is not {types[0].general_name}")
    return found
