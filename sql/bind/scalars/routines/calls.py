"""Binds a call that may mean a user's routine: finds the routine, and gives it a value for each input.

    f(1, c => 'x')     ─▶   RoutineCall(f(a bigint, b int = 7, c date)),   1::bigint, 7, 'x'::date

Invariants:
- A name that no user's routine has in the search path costs one look-up for each schema, which the plan then depends on.
- A call in a stored text means the same function in every session: a user's by its id, else the built-in one.
"""

from collections.abc import Callable, Sequence
from typing import NamedTuple

import msgspec

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.facts import IS_BUILT_IN
from dsdb.sql.bind.scalars.arrays import array_of_items
from dsdb.sql.bind.scalars.binder import BindContext, Binder
from dsdb.sql.bind.scalars.coerce import coerce, in_collation, is_text_list, with_exposed_fields
from dsdb.sql.bind.scalars.collations import common_collation, has_collation
from dsdb.sql.bind.scalars.routines.arguments import ARGUMENT_NAMES, ParsedCall, as_parsed, by_position, call_in, parsed_call
from dsdb.sql.bind.scalars.routines.polymorphism import actual_types, is_polymorphic, item_type
from dsdb.sql.bind.scalars.routines.resolution import Candidate, call_text, choose_candidate, no_such_routine, parameters
from dsdb.sql.bind.stored.notes import current_notes
from dsdb.sql.bind.stored.reading import default_tree
from dsdb.sql.bind.stored.routine_names import dotted_name, routine_id_of
from dsdb.sql.catalog.code.extensions import CITEXT_FUNCTIONS, EXTENSION_OF_FUNCTION, PG_CRON
from dsdb.sql.catalog.code.routines import RoutineCall, RoutineDescriptor
from dsdb.sql.catalog.roles import Right
from dsdb.sql.catalog.virtual.information_schema import INFORMATION_SCHEMA
from dsdb.sql.catalog.virtual.pg_catalog import PG_CATALOG
from dsdb.sql.errors import (
    DatatypeMismatchError,
    FeatureNotSupportedError,
    GroupingError,
    InvalidSchemaNameError,
    SqlError,
    UndefinedObjectError,
    WrongObjectTypeError,
)
from dsdb.sql.functions import is_aggregate_name
from dsdb.sql.functions.casts import CastContext
from dsdb.sql.functions.registry import OVERLOADS
from dsdb.sql.functions.sessions.routines import routine_key
from dsdb.sql.ir.scalars import Call, Scalar, call, type_of
from dsdb.sql.parse.dialect.nodes import CatalogCall
from dsdb.sql.parse.parser import position_of
from dsdb.sql.parse.trees import START, copy_of, find
from dsdb.sql.types.sql_type import RECORD, TRIGGER, UNKNOWN, VOID, SqlType, array_of
from dsdb.sqlglot_copy import exp

with deferrable_imports():
    from dsdb.sql.bind.scalars.parent_rows import as_parent_row

_IN_ANY_SCHEMA = frozenset({*EXTENSION_OF_FUNCTION, "gen_random_uuid"})
"""Built-in functions that PostgreSQL also has outside pg_catalog."""


class ResolvedCall(NamedTuple):
    """A call of a user's routine, with a bound value for each of its inputs."""

    call: RoutineCall
    arguments: list[Scalar]


def resolve_call(node: exp.Expr, binder: Binder, *, is_procedure: bool = False) -> ResolvedCall:
    """Resolve a parsed call, with or without a schema, that only a user's routine can match.  Raises SqlErrors."""
    written = parsed_call(call_in(node) or node)
    # A procedure has arguments for its outputs too, and JDBC declares these VOID.
    written = written._replace(arguments=tuple([exp.Null() if _is_void(each, binder) else each for each in written.arguments]))
    resolved = _resolve(written, routines_for(written.node, binder.context), binder, has_built_in=False, is_procedure=is_procedure)
    assert isinstance(resolved, ResolvedCall), "no built-in function was among the candidates"
    return resolved


def routines_for(node: exp.Expr, context: BindContext) -> Sequence[RoutineDescriptor]:
    """Return the users' routines that a call may mean.  Raises InvalidSchemaNameError."""
    names, parts = context.names, dotted_name(node)
    if (number := routine_id_of(node)) is not None:
        found = None if names is None else names.catalog.routine_by_id(number)
        # A check of the whole cluster binds the stored texts of other databases.
        if names is None or found is None or (found.database_id != names.database_id and not _skips_search_path(node)):
            raise UndefinedObjectError(f"function {number}, which a stored expression uses, does not exist")
        return (found,)
    if names is None or _skips_search_path(node):
        return ()
    if len(parts) > 1 and not context.has_schema(parts[-2]):
        hint = f"Run CREATE EXTENSION {PG_CRON.name} first." if parts[-2] == PG_CRON.schema else None
        raise InvalidSchemaNameError(f'schema "{parts[-2]}" does not exist', hint=hint, position=position_of(node.parent))
    return names.routines(parts)


def _skips_search_path(node: exp.Expr) -> bool:
    """Tell whether a call has the schema pg_catalog, or stands in a stored text."""
    return isinstance(node, CatalogCall) or IS_BUILT_IN.is_on(node)


def may_return_set(node: exp.Expr, context: BindContext) -> bool:
    """Tell whether a parsed node may call a user's function that returns a set.  Raises InvalidSchemaNameError."""
    return isinstance(node, exp.Anonymous) and any(each.returns_set for each in routines_for(node, context))


def resolve_function(node: exp.Expr, binder: Binder, is_built_in: Callable[[str], bool]) -> ResolvedCall | list[exp.Expr]:
    """Resolve the call of a function.  For a built-in one, return its parsed arguments by position.  Raises SqlErrors."""
    if binder.context.parameter_count:
        node = _without_void_parameters(node, binder)
    routines, parts = routines_for(node, binder.context), dotted_name(node)
    is_plain = _may_name_built_in(parts, routines)
    has_names = node.name in ARGUMENT_NAMES or any(isinstance(each, exp.Kwarg) for each in node.expressions)
    if is_plain and not routines and not has_names:
        return list(node.expressions)
    modified = next((each for each in node.expressions if isinstance(each, exp.Distinct | exp.Order | exp.Star)), None)
    has_built_in = is_plain and is_built_in(parts[-1])
    if modified is not None and has_built_in and all(each.aggregate is None for each in routines):
        return list(node.expressions)
    found = _resolve(parsed_call(node), routines, binder, has_built_in=has_built_in, is_procedure=False)
    if not isinstance(found, ResolvedCall):
        # An aggregate binds its arguments again, in a context without aggregates.
        return list(node.expressions) if modified is not None or is_aggregate_name(parts[-1]) else found
    if modified is None or found.call.routine.aggregate is not None:
        return found
    raise _not_an_aggregate_error(parts[-1], modified, position_of(node))


def _may_name_built_in(parts: Sequence[str], routines: Sequence[RoutineDescriptor]) -> bool:
    """Tell whether the schema of a call, if it has one, may have a built-in function of its name."""
    if len(parts) == 1 or parts[-2] == PG_CATALOG or parts[-1] in _IN_ANY_SCHEMA:
        return True
    if parts[-2] == INFORMATION_SCHEMA and parts[-1].startswith("_pg_"):
        return True
    # A user's function of such a name hides the one of the extension.
    return parts[-1] in CITEXT_FUNCTIONS and not routines


def _not_an_aggregate_error(name: str, modifier: exp.Expr, position: int | None) -> SqlError:
    words = f"{name}(*)" if isinstance(modifier, exp.Star) else "ORDER BY" if isinstance(modifier, exp.Order) else "DISTINCT"
    return WrongObjectTypeError(f"{words} specified, but {name} is not an aggregate function", position=position)


def _is_void(argument: exp.Expr, binder: Binder) -> bool:
    if isinstance(argument, exp.Cast) and isinstance(argument.this, exp.Parameter):
        name = argument.to.args.get("kind")
        return isinstance(name, exp.Identifier) and name.name == str(VOID) and binder.bind(argument).type == VOID
    return isinstance(argument, exp.Parameter) and binder.context.parameters.get(int(argument.this.this)) == VOID


def _without_void_parameters(node: exp.Expr, binder: Binder) -> exp.Expr:
    """Drop the arguments that are parameters of type VOID.  JDBC sends one for the result of `{? = call f(?)}`, and for each output."""
    if not any(are_void := [_is_void(each, binder) for each in node.expressions]):
        return node
    shorter = copy_of(node)
    shorter.set("expressions", [each for each, is_dropped in zip(shorter.expressions, are_void) if not is_dropped])
    shorter.parent, shorter.arg_key = node.parent, node.arg_key  # the parent may have the name of its schema
    return shorter


def _resolve(
    written: ParsedCall, routines: Sequence[RoutineDescriptor], binder: Binder, *, has_built_in: bool, is_procedure: bool
) -> ResolvedCall | list[exp.Expr]:
    names, kind = binder.context.names, "procedure" if is_procedure else "function"
    if has_built_in and not routines and (arguments := by_position(written)) is not None:
        return arguments
    bound = [with_exposed_fields(binder.bind(each)) for each in written.arguments]
    given = [each.declared_type for each in bound]
    if names is None:
        raise no_such_routine(written, given, kind)
    try:
        chosen = choose_candidate(written, given, routines, names, has_built_in=has_built_in, kind=kind)
    except SqlError:
        # A client's list of texts may stand for an array of any type, as a text does for any value.
        given = [UNKNOWN if is_text_list(each) else each.meant_type or each.declared_type for each in bound]
        if given == [each.declared_type for each in bound]:
            raise
        chosen = choose_candidate(written, given, routines, names, has_built_in=has_built_in, kind=kind)
    if chosen.routine is None:
        if (arguments := _arguments_of_built_in(written, bound)) is None:
            raise no_such_routine(written, given, kind)
        return arguments
    if chosen.routine.is_procedure is not is_procedure:
        raise _wrong_kind_error(written, given, wants_procedure=is_procedure)
    _note_call(written, chosen.routine, binder.context)
    for at, wanted in enumerate(chosen.types):
        if wanted.fields is not None:
            bound[at] = as_parent_row(bound[at], wanted, names)
    return _fitted(chosen.routine, chosen, bound, binder)


def _arguments_of_built_in(written: ParsedCall, bound: Sequence[Scalar]) -> list[exp.Expr] | None:
    """Return the parsed arguments by position, for the binder of built-in functions; None if their names do not fit."""
    # Binding an argument with calls again would double the work at each level.
    kept = [as_parsed(value) if find(node, exp.Anonymous, exp.Query) else node for node, value in zip(written.arguments, bound)]
    return by_position(written._replace(arguments=tuple(kept)))


def _wrong_kind_error(written: ParsedCall, given: Sequence[SqlType], *, wants_procedure: bool) -> SqlError:
    hint = "To call a function, use SELECT." if wants_procedure else "To call a procedure, use CALL."
    message = f"{call_text(written, given)} is {'not ' if wants_procedure else ''}a procedure"
    return WrongObjectTypeError(message, hint=hint, position=written.position)


def _note_call(written: ParsedCall, routine: RoutineDescriptor, context: BindContext) -> None:
    """Check that a routine may be called, and note it for the plan or for the text that is going to be stored."""
    notes, access = current_notes(), context.access
    if access is not None and len(written.parts) > 1 and not _skips_search_path(written.node):
        access.check_schema(routine)
    # As in PostgreSQL, the users of a definition need EXECUTE, and not its author.
    if access is not None and notes is None:
        access.check_reached(routine, Right.EXECUTE)
    if routine.result == TRIGGER:
        raise FeatureNotSupportedError("trigger functions can only be called as triggers")
    if notes is not None and written.position is not None:
        if not START.is_on(written.node):
            hint = f"Write {routine.name}(...)."
            raise FeatureNotSupportedError("a stored definition cannot call a function as if it were a column", hint=hint)
        notes.routines[written.position] = routine
    context.called.append(routine)


def resolved_by_position(routine: RoutineDescriptor, bound: Sequence[Scalar], binder: Binder) -> ResolvedCall:
    """Resolve the call of a known function with a bound value for each input.  Raises SqlErrors."""
    return _fitted(routine, Candidate(routine, tuple([each.type for each in routine.inputs]), tuple(range(len(bound)))), bound, binder)


def _fitted(routine: RoutineDescriptor, chosen: Candidate, bound: Sequence[Scalar], binder: Binder) -> ResolvedCall:
    """Add the defaults, resolve the polymorphic types, and convert the arguments."""
    wanted = parameters(routine)
    omitted = [at for at in range(len(wanted)) if at not in chosen.places]
    values = [*bound, *[_default(wanted[at].default, binder) for at in omitted]]
    choice = actual_types([*chosen.types, *[wanted[at].type for at in omitted]], list(map(type_of, values)))
    if choice is None:
        raise DatatypeMismatchError("arguments declared with polymorphic types are not all alike")
    arguments = []
    for at, parameter in enumerate(wanted):
        if not parameter.is_input:
            continue
        own = [value for place, value in zip((*chosen.places, *omitted), values) if place == at]
        if chosen.is_expanded and at == len(wanted) - 1:
            item = choice.actual(item_type(parameter.type))
            own = [coerce(array_of_items([as_argument(each, item) for each in own], None, lambda each: each), array_of(item))]
        arguments.append(as_argument(own[0], choice.actual(parameter.type)))
    inputs = iter(arguments)
    # A parameter of the type `record` has the fields of its value.
    types = [(next(inputs) if each.is_input else None, choice.actual(each.type)) for each in routine.arguments]
    actual = tuple([value.type if value is not None and type_ == RECORD else type_ for value, type_ in types])
    resolved = ResolvedCall(RoutineCall(routine, actual, choice.actual(routine.result)), arguments)
    return _with_collation(resolved) if has_collation(arguments) else resolved


def _with_collation(resolved: ResolvedCall) -> ResolvedCall:
    """Give the inputs and the result of a call the collation of its arguments.  Raises CollationMismatchError."""
    call, collation = resolved.call, common_collation(resolved.arguments)
    types = [type_.with_collation(collation) if each.is_input else type_ for each, type_ in zip(call.routine.arguments, call.types)]
    collated = RoutineCall(call.routine, tuple(types), call.result.with_collation(collation))
    return ResolvedCall(collated, in_collation(collation, resolved.arguments))


def as_argument(value: Scalar, type_: SqlType) -> Scalar:
    """Convert a bound argument to its actual type."""
    assert not is_polymorphic(type_), type_
    return value if type_ == RECORD and value.type.is_row else coerce(value, type_, CastContext.ASSIGNMENT)


def _default(text: str | None, binder: Binder) -> Scalar:
    assert text is not None, "the candidate has a default for each omitted argument"
    assert binder.context.names is not None, "they have found the routine"
    return binder.bind(default_tree(text, binder.context.names))


def call_node(resolved: ResolvedCall, context: BindContext, position: int | None, *, is_set: bool = False) -> Call:
    """Make the node that the row executor awaits.  is_set: it is a set-returning call, with one value if the function returns no set."""
    routine = resolved.call.routine
    if routine.aggregate is not None:
        raise GroupingError("aggregate functions are not allowed in functions in FROM", position=position)
    overload = OVERLOADS[routine_key(routine.volatility, is_set=is_set)]
    node = call(overload, resolved.arguments, resolved.call.result, nullable=True, position=position)
    return msgspec.structs.replace(
        node, routine=resolved.call, origin=object(), is_fixed=context.is_fixed, is_in_policy=context.is_in_policy
    )
