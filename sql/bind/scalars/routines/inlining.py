"""Decides how the call of a user's function runs, and binds a simple body in SQL in place of its call, so that DuckDB can run it.

    gross(price)  AS 'SELECT $1 * 1.19'                              ─▶  price * 1.19
    the same, STRICT, AS 'SELECT coalesce($1, 0)'                    ─▶  CASE WHEN price IS NULL THEN NULL ELSE coalesce(price, 0) END
    FROM of_shop(7)  STABLE AS 'SELECT * FROM sale WHERE shop = $1'  ─▶  FROM (SELECT * FROM sale WHERE shop = 7)

Invariants:
- An argument with an effect, a sub-query or an aggregate is evaluated as often as the call would evaluate it.
- A body that cannot be bound is not inlined.  So its error comes only if the function is called.
"""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager, nullcontext, suppress
from contextvars import ContextVar
from functools import lru_cache

import msgspec

from dsdb.sql.bind.facts import VARIABLE
from dsdb.sql.bind.scalars.binder import BindContext, Binder, ScopeColumn
from dsdb.sql.bind.scalars.coerce import cast, coerce, is_unknown
from dsdb.sql.bind.scalars.routines.arguments import as_parsed
from dsdb.sql.bind.scalars.routines.bodies import input_named, is_star_of_input, result_form
from dsdb.sql.bind.scalars.routines.calls import ResolvedCall, call_node
from dsdb.sql.bind.scalars.row_values import field_of
from dsdb.sql.bind.stored.reading import body_statements, with_current_types
from dsdb.sql.catalog.code.routines import RoutineDescriptor
from dsdb.sql.catalog.references import ViewReference
from dsdb.sql.catalog.rights import Access
from dsdb.sql.catalog.roles import Right
from dsdb.sql.catalog.search_path import Names
from dsdb.sql.catalog.stored.indexed_routines import fixed_names
from dsdb.sql.errors import SqlError, UndefinedColumnError, UndefinedParameterError
from dsdb.sql.functions import OVERLOADS, FunctionKind
from dsdb.sql.functions.casts import CastContext
from dsdb.sql.functions.formats import in_formats
from dsdb.sql.functions.python_sources import vector_function
from dsdb.sql.functions.sessions.routines import VECTOR_KEY
from dsdb.sql.ir.properties import is_effect, is_null_with, is_volatile
from dsdb.sql.ir.relational import SubQuery
from dsdb.sql.ir.rewriting import nodes_in
from dsdb.sql.ir.scalars import Call, ColumnRef, Or, Scalar, case_of, connected, constant, null_test
from dsdb.sql.parse.trees import copy_of, find, find_all, without_positions
from dsdb.sql.parse.writes import writes_in
from dsdb.sql.python.vector_functions import VECTOR_LANGUAGE
from dsdb.sql.types.sql_type import TEXT, VOID, SqlType
from dsdb.sql.types.styles.formats import DEFAULT_FORMATS
from dsdb.sqlglot_copy import exp

DEPTH_MAX = 8
"""Inlined calls within each other."""
CALLS_MAX = 200
"""Inlined calls within one call of the statement."""
COPIED_NODES_MAX = 500
"""Nodes in the further copies of an argument that a body uses several times."""
BODY_CHARS_MAX = 10_000


class _Inlined:
    """The calls that are being inlined.  ids: of their functions, each within the one before; count: of all since the first."""

    def __init__(self) -> None:
        self.ids: list[int] = []
        self.count = 0


_inlined: ContextVar[_Inlined | None] = ContextVar("inlined calls", default=None)


class _NoColumns:
    """Implements `Scope` for a body, which cannot see the columns around its call."""

    def resolve(self, parts: tuple[str, ...], position: int | None) -> ScopeColumn:
        raise UndefinedColumnError(f'column "{".".join(parts)}" does not exist')

    def row_of(self, parts: tuple[str, ...]) -> None:
        return None

    def table_row(self, parts: tuple[str, ...], position: int | None) -> None:
        return None


def bind_routine_call(resolved: ResolvedCall, binder: Binder, position: int | None) -> Scalar:
    """Bind a resolved call in an expression: as its body if that is a simple expression, else as a node that is awaited."""
    routine = resolved.call.routine
    query = None if routine.returns_set else simple_query(routine, binder.context.names)
    if isinstance(query, exp.Select) and _is_expression(query) and resolved.call.result != VOID:
        with suppress(SqlError), inlining(routine):
            known = len(binder.context.called)
            if (value := _bound_expression(query.expressions[0].unalias(), resolved, binder)) is not None:
                _check_owner_may_call(routine, binder.context.called[known:], binder.context)
                return value
    node = call_node(resolved, binder.context, position, is_set=routine.returns_set)
    if routine.language == VECTOR_LANGUAGE and _varies_by_row(resolved.arguments, binder):
        return msgspec.structs.replace(node, overload=OVERLOADS[VECTOR_KEY], vector_function=vector_function(resolved.call))
    return node


def _check_owner_may_call(routine: RoutineDescriptor, called: Sequence[RoutineDescriptor], context: BindContext) -> None:
    """Where no rights are checked, inline only a body whose calls its owner could make.  Raises InsufficientPrivilegeError."""
    if called and context.names is not None and (context.access is None or context.access.role.is_superuser):
        owner = Access(context.names.catalog, "").of_role(routine.owner_id)
        for each in called:
            owner.check_reached(each, Right.EXECUTE)


def _varies_by_row(arguments: Sequence[Scalar], binder: Binder) -> bool:
    """Tell whether a call is worth vectorising.  Other calls run once, like those of any stable function."""
    nodes = [node for argument in arguments for node in nodes_in(argument)]
    return binder.context.clause not in ("LIMIT", "OFFSET") and any(isinstance(node, ColumnRef) or is_volatile(node) for node in nodes)


def simple_query(routine: RoutineDescriptor, names: Names | None) -> exp.Expr | None:
    """Return the parsed body of a function that may be inlined here, which the caller must not change; None for other functions."""
    if routine.language != "sql" or routine.is_security_definer or routine.settings or len(routine.body) > BODY_CHARS_MAX:
        return None
    around = _inlined.get()
    if around is not None and (routine.routine_id in around.ids or len(around.ids) >= DEPTH_MAX or around.count >= CALLS_MAX):
        return None
    tree = _only_query(routine.body, routine.references if routine.is_standard_body else None)
    return None if tree is None else with_current_types(tree, names)


@lru_cache(1_024)
def _only_query(body: str, references: tuple[ViewReference, ...] | None) -> exp.Expr | None:
    try:
        statements = body_statements(body, references)
    except SqlError:
        return None
    tree = statements[0].tree if len(statements) == 1 and statements[0].as_of is None else None
    if not isinstance(tree, exp.Query | exp.Values) or writes_in(tree) or find(tree, exp.Lock):
        return None
    return without_positions(tree)


@contextmanager
def inlining(routine: RoutineDescriptor) -> Iterator[None]:
    """Track the depth and number of inlined calls while a body is bound."""
    around = _inlined.get() or _Inlined()
    token = _inlined.set(around)
    around.ids.append(routine.routine_id)
    around.count += 1
    try:
        yield
    finally:
        around.ids.pop()
        _inlined.reset(token)


def with_arguments(body: exp.Expr, resolved: ResolvedCall) -> tuple[exp.Expr, list[int]]:
    """Copy a parsed body with the bound arguments in it.  Also return how often it may use each.  Raises UndefinedParameterError."""
    root, uses = exp.Paren(this=copy_of(body)), [0] * len(resolved.arguments)
    types = [type_ for each, type_ in zip(resolved.call.routine.arguments, resolved.call.types) if each.is_input]
    for node in list(find_all(root, exp.Column, exp.Parameter)):
        name = [part.name for part in node.parts] if isinstance(node, exp.Column) else [f"${node.name}"]
        found = None if isinstance(node, exp.Column) and node.is_star and not is_star_of_input(node) else input_named(resolved.call, name)
        if found is None and isinstance(node, exp.Parameter):
            raise UndefinedParameterError(f"there is no parameter {name[0]}")
        if found is None:
            continue
        uses[found.place] += 1
        value = of_type(resolved.arguments[found.place], types[found.place])
        value = value if found.field is None else field_of(value, found.field)
        if isinstance(node, exp.Parameter):
            node.replace(as_parsed(value))
        elif node.is_star:
            uses[found.place] += 1
            node.replace(exp.Dot(this=exp.Paren(this=as_parsed(value)), expression=exp.Star()))
        else:
            VARIABLE.set(node, (value, "use_column"))
    return root.this.pop(), uses


def of_type(value: Scalar, type_: SqlType) -> Scalar:
    """Cast a coerced value to exactly the named type.  A DECIMAL keeps its precision, which lets DuckDB compute with it."""
    return value if value.type.name is type_.name else cast(value, type_, explicit=False)


def _is_expression(query: exp.Select) -> bool:
    has_clauses = any(value for name, value in query.args.items() if name != "expressions")
    return not has_clauses and len(query.expressions) == 1 and find(query.expressions[0], exp.Query, exp.Window) is None


def _bound_expression(body: exp.Expr, resolved: ResolvedCall, binder: Binder) -> Scalar | None:
    """Bind a body that is one expression; None if it would differ from a call.  Raises SqlErrors."""
    called, arguments = resolved
    tree, uses = with_arguments(body, resolved)
    if not all(map(_may_copy, arguments, uses)):
        return None
    context = binder.context.within("the body of a function")
    if context.is_fixed and context.names is not None:
        context.names = fixed_names(called.routine, context.names.catalog)
        context.find_type = context.names.type
    # IMMUTABLE promises that the time zone does not matter.
    with in_formats(DEFAULT_FORMATS) if context.is_fixed and called.routine.volatility == "i" else nullcontext():
        value = Binder(_NoColumns(), context, binder.users).bind(tree)
    value = coerce(value, TEXT) if is_unknown(value) else value
    if result_form(called, [value.type]).is_row:
        return None
    if called.routine.volatility != "v" and _count_volatile([value]) > _count_volatile(arguments):
        return None
    value = of_type(coerce(value, called.result, CastContext.ASSIGNMENT), called.result)
    tested = [(each, count) for each, count in zip(arguments, uses) if called.routine.is_strict and each.is_nullable]
    # A part of the body may fail, or have an effect, before the NULL of another part decides.
    if not tested or (all(is_null_with(value, each.__eq__) for each, _ in tested) and not any(map(is_effect, nodes_in(value)))):
        return value
    if not all(_may_copy(each, count + 1) for each, count in tested):
        return None
    is_null = connected(Or, [null_test(each) for each, _ in tested])
    return case_of([(is_null, constant(None, value.type))], value, value.type)


def _count_volatile(values: Sequence[Scalar]) -> int:
    return sum(is_volatile(node) for value in values for node in nodes_in(value))


def _may_copy(argument: Scalar, uses: int) -> bool:
    """Tell whether a bound argument may be evaluated `uses` times in place of once."""
    nodes = nodes_in(argument)
    if uses == 1:
        return True
    if uses == 0 and any(isinstance(node, Call) and node.overload.kind is not FunctionKind.SCALAR for node in nodes):
        return False
    return is_plain(argument) and (uses - 1) * len(nodes) <= COPIED_NODES_MAX


def is_plain(argument: Scalar) -> bool:
    """Tell whether evaluating an argument again costs little, and gives the same value."""
    return not any(isinstance(node, SubQuery) or is_effect(node) or is_volatile(node) for node in nodes_in(argument))
