"""Binds the definition of a routine: its arguments, defaults and result.  Finds a routine by its signature.

Invariants:
- The types of arguments and results have no length or precision, as in PostgreSQL.

Not here: the body, which its language checks (`dsdb.sql.routines.invoke`).
"""

from collections.abc import Sequence

import msgspec

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.definitions.expressions import text_to_store
from dsdb.sql.bind.queries.scope import QueryScope
from dsdb.sql.bind.scalars.coerce import coerce
from dsdb.sql.bind.scalars.routines.polymorphism import COMPATIBLE_RANGES, SIMPLE_RANGES, is_polymorphic
from dsdb.sql.bind.scalars.scalar import bind_scalar
from dsdb.sql.catalog.code.routines import ArgumentMode, RoutineArgument, RoutineDescriptor
from dsdb.sql.catalog.search_path import Names
from dsdb.sql.errors import (
    AmbiguousFunctionError,
    DatatypeMismatchError,
    InvalidFunctionDefinitionError,
    InvalidTextError,
    ProgramLimitError,
    SqlError,
    SqlSyntaxError,
    UndefinedColumnError,
    UndefinedFunctionError,
    WrongObjectTypeError,
)
from dsdb.sql.functions import BY_NAME
from dsdb.sql.functions.casts import CastContext
from dsdb.sql.parse.object_names import Argument, ObjectName, SignatureType, TypeOfColumn, take_object_name
from dsdb.sql.parse.parser import parse_part
from dsdb.sql.parse.schema.routines import CreateRoutineStatement
from dsdb.sql.parse.type_names import type_from
from dsdb.sql.types.modifiers import without_modifiers
from dsdb.sql.types.sql_type import RowFields, SqlType, TypeName
from dsdb.sqlglot_copy import exp

ARGUMENTS_MAX = 100
"""Inputs of a routine, as in PostgreSQL."""
_FAMILIES = {
    "anyrange or anymultirange": SIMPLE_RANGES,
    "anycompatiblerange or anycompatiblemultirange": COMPATIBLE_RANGES,
    "anyelement, anyarray, anynonarray, anyenum, anyrange, or anymultirange": (
        TypeName.ANYELEMENT, TypeName.ANYARRAY, TypeName.ANYNONARRAY, TypeName.ANYENUM, *SIMPLE_RANGES,
    ),
    "anycompatible, anycompatiblearray, anycompatiblenonarray, anycompatiblerange, or anycompatiblemultirange": (
        TypeName.ANYCOMPATIBLE, TypeName.ANYCOMPATIBLEARRAY, TypeName.ANYCOMPATIBLENONARRAY, *COMPATIBLE_RANGES,
    ),
}  # fmt: skip
"""The families of polymorphic types, by PostgreSQL's list of them in errors."""
_replace = msgspec.structs.replace


class TooManyArgumentsError(ProgramLimitError):
    """A routine has more than ARGUMENTS_MAX inputs."""

    sqlstate = "54023"


def named_type(written: SignatureType, names: Names) -> SqlType:
    """Return the type that a signature names.  Raises SqlErrors."""
    if not isinstance(written, TypeOfColumn):
        return without_modifiers(type_from(written, names.type))
    *parts, name = written.parts
    if not 1 <= len(parts) <= 3:
        raise SqlSyntaxError(f"improper %TYPE reference (too {'many' if parts else 'few'} dotted names): {'.'.join(written.parts)}")
    table = names.table(parts)
    column = table.column(name)
    if column is None or column.hidden:
        raise UndefinedColumnError(f'column "{name}" of relation "{table.name}" does not exist')
    return without_modifiers(column.type)


def find_routine(name: ObjectName, names: Names) -> RoutineDescriptor:
    """Find the routine that DROP, ALTER, GRANT or COMMENT names.  Raises UndefinedFunctionError, and other SqlErrors."""
    noun = name.kind.lower()
    if len(name.parts) > 1 and name.parts[-2] != "pg_catalog":
        names.schema(name.parts[-2])
    known = names.routines(name.parts)
    if name.arguments is None:
        found = [each for each in known if name.kind in each.words]
        if not found:
            raise UndefinedFunctionError(f'could not find a {noun.replace("routine", "function")} named "{name}"')
    else:
        found = _routines_by_signature(name, known, names)
    if len(found) > 1:
        hint = f"Specify the argument list to select the {noun} unambiguously." if name.arguments is None else None
        raise AmbiguousFunctionError(f'{noun} name "{name}" is not unique', hint=hint)
    return found[0]


def _routines_by_signature(name: ObjectName, known: Sequence[RoutineDescriptor], names: Names) -> list[RoutineDescriptor]:
    """Keep the routines that have the arguments of a name, at least one.  Raises UndefinedFunctionError, WrongObjectTypeError."""
    assert name.arguments is not None, name
    types = [named_type(each.type, names) for each in name.arguments if each.mode is not ArgumentMode.OUT]
    found = [each for each in known if each.takes(types)]
    if name.kind != "FUNCTION" and all(each.mode is None for each in name.arguments):
        # As the standard has it, the list may also have the outputs of a procedure.
        found += [each for each in known if each.is_procedure and each not in found and each.takes(types, with_outputs=True)]
    _check_found(name, types, found)
    return found


def _check_found(name: ObjectName, types: Sequence[SqlType], found: Sequence[RoutineDescriptor]) -> None:
    """Raise if no routine has these argument types, or if the only one is not of the kind that the statement names."""
    noun = "function" if name.kind == "ROUTINE" else name.kind.lower()
    shown = f"{name}({', '.join(map(str, types)) or '*' * (name.kind == 'AGGREGATE')})"
    if not found:
        hint = "Built-in functions cannot be changed or dropped." if name.parts[-1] in BY_NAME else None
        raise UndefinedFunctionError(f"{noun} {shown} does not exist", hint=hint)
    if len(found) == 1 and name.kind not in found[0].words:
        raise WrongObjectTypeError(f"function {shown} is not an aggregate" if noun == "aggregate" else f"{shown} is not a {noun}")


def signature_in(text: str, names: Names) -> tuple[tuple[str, ...], list[SqlType]]:
    """Return the name and the types in a text such as `f(integer, text)`.  Raises InvalidTextError, and other SqlErrors."""
    if "(" not in text:
        raise InvalidTextError("expected a left parenthesis")
    try:
        name = parse_part(text, lambda parser: take_object_name(parser, "FUNCTION"))
    except SqlSyntaxError as error:
        raise InvalidTextError(f'invalid signature "{text}"', detail=error.message) from None
    try:
        return name.parts, [named_type(argument.type, names) for argument in name.arguments or ()]
    except SqlError as error:
        error.position = None  # it refers to another text
        raise


def bind_signature(statement: CreateRoutineStatement, binder: StatementBinder) -> tuple[tuple[RoutineArgument, ...], SqlType]:
    """Return the arguments and the result of a new routine.  Raises SqlErrors."""
    arguments = bind_arguments(statement.arguments, binder, is_procedure=statement.is_procedure)
    inputs, outputs = [each.type for each in arguments if each.is_input], [each for each in arguments if each.is_output]
    result = _result(statement, outputs, binder.names)
    for type_ in (result, *[each.type for each in outputs]):
        check_determinable(type_, inputs, "result data type")
    if statement.standard_body is not None and any(map(is_polymorphic, inputs)):
        raise InvalidFunctionDefinitionError("SQL function with unquoted function body cannot have polymorphic arguments")
    return arguments, result


def bind_arguments(listed: Sequence[Argument], binder: StatementBinder, *, is_procedure: bool = False) -> tuple[RoutineArgument, ...]:
    """Return the arguments of a new routine.  Raises SqlErrors."""
    arguments: list[RoutineArgument] = []
    for written in listed:
        argument = RoutineArgument(name=written.name, type=named_type(written.type, binder.names), mode=written.mode or ArgumentMode.IN)
        _check_argument(argument, written, arguments, is_procedure=is_procedure)
        arguments.append(argument if written.default is None else _replace(argument, default=_default(written.default, argument, binder)))
    if sum(each.is_input for each in arguments) > ARGUMENTS_MAX:
        raise TooManyArgumentsError(f"functions cannot have more than {ARGUMENTS_MAX} arguments")
    return tuple(arguments)


def check_determinable(type_: SqlType, inputs: Sequence[SqlType], what: str) -> None:
    """Check that the inputs determine a type, if it is polymorphic.  Raises InvalidFunctionDefinitionError."""
    for listed, family in _FAMILIES.items():
        if type_.name in family and not any(each.name in family for each in inputs):
            detail = f"A result of type {type_} requires at least one input of type {listed}."
            raise InvalidFunctionDefinitionError(f"cannot determine {what}", detail=detail)


def _check_argument(new: RoutineArgument, written: Argument, earlier: Sequence[RoutineArgument], *, is_procedure: bool) -> None:
    follows_variadic = any(each.mode is ArgumentMode.VARIADIC for each in earlier)
    follows_default = any(each.default is not None for each in earlier)
    is_array = new.type.element is not None or new.type.name in (TypeName.ANYARRAY, TypeName.ANYCOMPATIBLEARRAY)
    # A pure input may have the name of a pure output.
    namesakes = [each for each in earlier if each.name == new.name and (each.is_input == new.is_input or each.is_output == new.is_output)]
    faults = {
        "VARIADIC parameter must be the last input parameter": follows_variadic and new.is_input,
        "VARIADIC parameter must be the last parameter": follows_variadic and is_procedure,
        "VARIADIC parameter must be an array": new.mode is ArgumentMode.VARIADIC and not is_array,
        f'parameter name "{new.name}" used more than once': new.name and namesakes,
        "only input parameters can have default values": written.default is not None and not new.is_input,
        "input parameters after one with a default value must also have defaults": follows_default and new.is_input and not written.default,
        "procedure OUT parameters cannot appear after one with a default value": follows_default and is_procedure and not new.is_input,
    }
    for message, is_so in faults.items():
        if is_so:
            raise InvalidFunctionDefinitionError(message)


def _default(node: exp.Expr, argument: RoutineArgument, binder: StatementBinder) -> str:
    """Check the default of an argument, and return its stored text."""

    def bind(tree: exp.Expr) -> None:
        bound = bind_scalar(tree, QueryScope((), ()), binder.context.within("DEFAULT"))
        if is_polymorphic(argument.type):
            return
        try:
            coerce(bound, argument.type, CastContext.ASSIGNMENT)
        except DatatypeMismatchError:
            raise DatatypeMismatchError(f"argument of DEFAULT must be type {argument.type}, not type {bound.type}") from None

    return text_to_store(node, bind, binder, allowed=BY_NAME)


def _result(statement: CreateRoutineStatement, outputs: Sequence[RoutineArgument], names: Names) -> SqlType:
    written = None if statement.result is None else named_type(statement.result, names)
    if not outputs:
        if written is None and not statement.is_procedure:
            raise InvalidFunctionDefinitionError("function result type must be specified")
        return written or SqlType(TypeName.VOID)
    if len(outputs) == 1 and not statement.is_procedure:
        needed = found = outputs[0].type
    else:
        fields = tuple([each.name or f"column{place}" for place, each in enumerate(outputs, start=1)])
        needed, found = SqlType(TypeName.RECORD), SqlType(TypeName.RECORD, fields=RowFields(fields, tuple([each.type for each in outputs])))
    if written is not None and written != needed:
        raise InvalidFunctionDefinitionError(f"function result type must be {needed} because of OUT parameters")
    return found
