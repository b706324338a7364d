"""Binds functions in FROM.

    FROM generate_series(1, 5) WITH ORDINALITY     ─▶  (SELECT c1 AS c3, c2 AS c4 FROM (SELECT SERIES(1, 5, 1) AS c1, ORDINALITY() AS c2))
    FROM t, unnest(t.tags)                         ─▶  (SELECT *, c5 AS c6 FROM (SELECT *, UNNEST(tags) AS c5 FROM t))
    FROM jsonb_to_recordset($1) AS r(a int)        ─▶  (SELECT (c1).a AS c2 FROM (SELECT UNNEST(ROWS_OF_JSON(…$1…)) AS c1))

Not here: the columns of each function (`dsdb.sql.bind.scalars.set_functions`), and the SELECTs with their calls (`expansion`).
"""

from collections import Counter
from collections.abc import Sequence
from contextlib import suppress
from typing import NamedTuple

import msgspec

from dsdb.sql.bind.facts import SELECTION
from dsdb.sql.bind.queries.expansion import Expansions
from dsdb.sql.bind.queries.scope import (
    BoundQuery,
    FromItem,
    PushdownSource,
    QueryScope,
    Relation,
    RelationColumn,
    function_relation,
    outputs_for,
)
from dsdb.sql.bind.queries.state import Clause, Environment, QueryState, allow_clauses
from dsdb.sql.bind.scalars.binder import Binder
from dsdb.sql.bind.scalars.calls import is_built_in
from dsdb.sql.bind.scalars.coerce import coerce
from dsdb.sql.bind.scalars.conditions import compare
from dsdb.sql.bind.scalars.json_queries import table_columns
from dsdb.sql.bind.scalars.overloads import make_call
from dsdb.sql.bind.scalars.record_functions import RECORD_FUNCTIONS, RECORD_SET_FUNCTIONS, populated
from dsdb.sql.bind.scalars.routines.arguments import call_in
from dsdb.sql.bind.scalars.routines.bodies import result_form
from dsdb.sql.bind.scalars.routines.calls import ResolvedCall, call_node, resolve_function
from dsdb.sql.bind.scalars.routines.inlining import bind_routine_call, inlining, is_plain, of_type, simple_query, with_arguments
from dsdb.sql.bind.scalars.routines.tablefunc import TABLE_ROUTINES, resolve_table_routine
from dsdb.sql.bind.scalars.row_values import field_of
from dsdb.sql.bind.scalars.scalar import USER_RULES
from dsdb.sql.bind.scalars.set_functions import SET_FUNCTIONS, UNNEST, Columns, ordinality, set_columns
from dsdb.sql.bind.scalars.xml import xml_table_columns
from dsdb.sql.bind.stored.notes import FunctionColumns, current_notes
from dsdb.sql.catalog.virtual.pg_catalog import CALLABLE_TABLES, PG_CATALOG
from dsdb.sql.errors import DuplicateColumnError, FeatureNotSupportedError, InvalidColumnReferenceError, SqlError, SqlSyntaxError
from dsdb.sql.functions.casts import CastContext
from dsdb.sql.ir.relational import Select, outputs_of
from dsdb.sql.ir.scalars import ColumnRef, Comparator, Scalar, case_of, column, constant
from dsdb.sql.parse.parser import position_of
from dsdb.sql.parse.trees import copy_of, with_facts_of
from dsdb.sql.parse.type_names import type_from
from dsdb.sql.types.sql_type import BIGINT, INT, RECORD, UNKNOWN, VOID, SqlType, row_of
from dsdb.sqlglot_copy import exp

_TO_RECORDS = frozenset({name.replace("populate", "to") for name in (*RECORD_FUNCTIONS, *RECORD_SET_FUNCTIONS)})
"""The functions that read JSON as the columns that their alias defines."""


def named_table(node: exp.Expr) -> exp.Table | None:
    """Return the virtual table that a call in FROM stands for, as pg_get_keywords() does; None for other functions."""
    call = node.this
    if not isinstance(call, exp.Anonymous) or call.name not in CALLABLE_TABLES or call.expressions:
        return None
    alias = node.args.get("alias") or exp.TableAlias(this=exp.to_identifier(call.name))
    return with_facts_of(node, exp.Table(this=exp.to_identifier(CALLABLE_TABLES[call.name]), db=exp.to_identifier(PG_CATALOG), alias=alias))


class _Function(NamedTuple):
    """A bound call in FROM.

    is_set: its values have set-returning calls.  is_row: it gives rows, even if they have one column.
    """

    name: str
    values: Columns
    is_set: bool
    is_row: bool = False
    row_type: SqlType | None = None
    """The type of its rows, if that has a name."""
    query: BoundQuery | None = None
    """The inlined body, whose columns are the values."""


class _ArgumentBinder(Binder):
    """Binds the arguments of a function in FROM."""

    def __init__(self, state: QueryState, scope: QueryScope) -> None:
        super().__init__(scope, state.context, USER_RULES)
        self.state = state
        self.query_scope = scope

    def bind(self, node: exp.Expr) -> Scalar:
        return self.state.scalar(node, self.query_scope, Clause.FUNCTION)


def bind_table_function(state: QueryState, node: exp.Expr, environment: Environment) -> FromItem:
    """Bind a function in FROM, or the several of ROWS FROM.  One that returns no set is a relation with one row.  Raises SqlErrors."""
    allow_clauses(node, "this", "rows_from", "alias", "joins", "ordinality", "view", "outer", "cross_apply", "db", "catalog")
    alias, position = node.args.get("alias"), position_of(node)
    binder, calls = _ArgumentBinder(state, environment.parent or QueryScope((), ())), _calls(node)
    functions = [_function(each, binder, is_alone=len(calls) == 1 and not node.args.get("ordinality")) for each in calls]
    if len(functions) > 1:
        functions = [_as_set(each, position) for each in functions]
    first, names = functions[0], [each.name for each in alias.columns] if alias is not None else []
    relation_name = alias.name if alias is not None and alias.name else first.name
    values = _values_side_by_side(functions, has_ordinality=bool(node.args.get("ordinality")))
    columns = _columns(state, values, names, relation_name, position)
    _note_columns(node, relation_name, columns, functions)
    relation = function_relation(relation_name, columns)
    if first.is_row:
        relation = Relation(alias=relation_name, columns=columns, row_type=first.row_type)
    if first.query is not None:
        return _inlined_item(state, relation, first.query)
    return _item(state, relation, [value for _, value in values])


def _values_side_by_side(functions: Sequence[_Function], *, has_ordinality: bool) -> Columns:
    """Return the columns of all functions.  Among several functions, a column without a name takes that of its function."""
    values = [(own or (each.name if len(functions) > 1 else ""), value) for each in functions for own, value in each.values]
    if has_ordinality:
        values.append(("ordinality", ordinality() if functions[0].is_set else constant(1, BIGINT)))
    return values


def _note_columns(node: exp.Expr, relation: str, columns: Sequence[RelationColumn], functions: Sequence[_Function]) -> None:
    """Note the row types that the columns come from, so that a stored text can follow a change of their fields."""
    if (notes := current_notes()) is not None and SELECTION.is_on(node):
        parts = [(each.row_type.row_type_id if each.row_type else 0, [own for own, _ in each.values]) for each in functions]
        notes.function_columns[SELECTION.of(node)] = FunctionColumns(relation, [each.name for each in columns], parts)


def _inlined_item(state: QueryState, relation: Relation, query: BoundQuery) -> FromItem:
    columns = tuple(
        [msgspec.structs.replace(found, name=named.name, exposed=named.exposed) for found, named in zip(query.columns, relation.columns)]
    )
    tree, relation = state.derived(query.tree), msgspec.structs.replace(relation, columns=columns)
    return FromItem(tree=tree, relations=(relation,), visible=columns, filterable=query.filterable)


def _calls(node: exp.Expr) -> list[exp.Expr]:
    """Return an item for each function, whose alias has its column definitions.  Raises SqlSyntaxError."""
    calls: list[exp.Expr] = node.args.get("rows_from") or []
    if _definitions(node) and node.args.get("ordinality"):
        hint = "Put the column definition list inside ROWS FROM()."
        raise SqlSyntaxError("WITH ORDINALITY cannot be used with a column definition list", hint=hint, position=position_of(node))
    if not calls or not _definitions(node):
        return calls or [node]
    if len(calls) > 1:
        hint = "Put a separate column definition list for each function inside ROWS FROM()."
        message = "ROWS FROM() with multiple functions cannot have a column definition list"
        raise SqlSyntaxError(message, hint=hint, position=position_of(node))
    if _definitions(calls[0]):
        raise SqlSyntaxError("multiple column definition lists are not allowed for the same function", position=position_of(node))
    call = copy_of(calls[0])
    call.set("alias", copy_of(node.args["alias"]))
    return [call]


def _definitions(node: exp.Expr) -> list[exp.Expr]:
    """Return the column definition list of an item; none if its alias has only names."""
    columns = node.args["alias"].columns if node.args.get("alias") else []
    return columns if all(isinstance(each, exp.ColumnDef) for each in columns) else []


def _function(node: exp.Expr, binder: _ArgumentBinder, *, is_alone: bool) -> _Function:
    """Bind one call.  is_alone: it is the only function, without WITH ORDINALITY."""
    if not isinstance(node.this, exp.Func | exp.Dot):
        raise SqlSyntaxError("ROWS FROM takes calls of functions", position=position_of(node))
    function = call_in(node.this) or node.this
    name = function.name if isinstance(function, exp.Anonymous) else str(function.key)
    if function.args.get("columns"):
        if _definitions(node):
            raise _needless_definitions(node, name.upper())
        columns = (xml_table_columns if name == "xmltable" else table_columns)(function, binder)
        return _Function(name, [(own, value.exposing(value.declared_type)) for own, value in columns], is_set=True, is_row=True)
    arguments = resolve_function(function, binder, is_built_in) if isinstance(function, exp.Anonymous) else function.expressions
    if name in TABLE_ROUTINES and not isinstance(arguments, ResolvedCall):
        arguments = resolve_table_routine(name, list(map(binder.bind, arguments)), binder.context, position_of(function))
    if isinstance(arguments, ResolvedCall):
        return _user_function(arguments, node, binder, is_alone=is_alone)._replace(name=name)
    if name in _TO_RECORDS or (name in (*RECORD_FUNCTIONS, *RECORD_SET_FUNCTIONS) and _definitions(node)):
        return _json_function(name, list(map(binder.bind, arguments)), node, binder.state)
    if name in SET_FUNCTIONS:
        found = _Function(name, set_columns(function, arguments, binder), is_set=True)
    else:
        found = _Function(name, [("", binder.bind(function))], is_set=False)
    if any(value.type.is_row for _, value in found.values):
        return _with_fields(found, node, binder.state)
    if found.values[0][1].type == UNKNOWN:
        raise FeatureNotSupportedError(f"this use of function {name} in FROM is not supported", position=position_of(node))
    if _definitions(node):
        raise _needless_definitions(node, "a function with OUT parameters" if len(found.values) > 1 else None)
    return found


def _json_function(name: str, arguments: list[Scalar], node: exp.Expr, state: QueryState) -> _Function:
    """Bind a call that makes rows of JSON, and has a list of their columns."""
    defined = row_of(*zip(*_defined_columns(state, node)))
    if name in _TO_RECORDS:
        arguments.insert(0, constant(None, defined).exposing(defined))
    elif arguments and arguments[0].type.is_row and not arguments[0].type.row_type_id:
        arguments[0] = coerce(arguments[0], defined, CastContext.ASSIGNMENT).exposing(defined)
    found = populated(name, arguments, position_of(node))
    is_set = found.type.is_array
    return _with_fields(_Function(name, SET_FUNCTIONS[UNNEST](UNNEST, [found], None) if is_set else [("", found)], is_set), node, state)


def _with_fields(function: _Function, node: exp.Expr, state: QueryState) -> _Function:
    """Replace the rows that a built-in function gives by their fields."""
    values = function.values
    if not function.is_set:
        # As the only item of an array, the row is computed once for all its fields.
        values = SET_FUNCTIONS[UNNEST](UNNEST, [make_call("ARRAY", [values[0][1]], None)], None)
    type_ = values[0][1].type
    if _definitions(node) and (type_.row_type_id or len(values) > 1):
        raise _needless_definitions(node, "a function returning a named composite type")
    if _definitions(node) or any(value.type == RECORD for _, value in values):
        defined = row_of(*zip(*_defined_columns(state, node)))
        values = [("", coerce(values[0][1], defined, CastContext.ASSIGNMENT).exposing(defined))]
    columns: Columns = []
    for name, value in values:
        fields = value.type.fields
        columns += [(name, value)] if fields is None else [(own, field_of(value, at)) for at, own in enumerate(fields.names)]
    return _Function(function.name, columns, is_set=True, is_row=True, row_type=type_ if type_.row_type_id else None)


def _user_function(resolved: ResolvedCall, node: exp.Expr, binder: _ArgumentBinder, *, is_alone: bool) -> _Function:
    """Bind the call of a user's function."""
    routine, result = resolved.call.routine, resolved.call.result
    if result == RECORD:
        result = row_of(*zip(*_defined_columns(binder.state, node)))
        resolved = resolved._replace(call=msgspec.structs.replace(resolved.call, result=result))
    elif _definitions(node):
        kind = "a function with OUT parameters" if len(routine.outputs) > 1 else "a function returning a named composite type"
        raise _needless_definitions(node, None if result.fields is None else kind)
    names = [routine.outputs[0].name if routine.outputs else ""] if result.fields is None else result.fields.names
    if not routine.returns_set and result.fields is None:
        return _Function("", [(names[0], bind_routine_call(resolved, binder, position_of(node)))], is_set=False)
    query = _inlined_query(binder.state, resolved) if is_alone else None
    if query is not None:
        values: list[Scalar] = [column(each.duckdb_name, each.type, nullable=True) for each in query.columns]
    else:
        value = call_node(resolved, binder.context, position_of(node), is_set=True)
        values = [value] if result.fields is None else [field_of(value, at) for at in range(len(names))]
    values = [value.exposing(type_) for value, type_ in zip(values, result.fields.types if result.fields else [result])]
    return _Function(
        "", list(zip(names, values)), is_set=True, is_row=result.is_row, row_type=result if result.row_type_id else None, query=query
    )


def _defined_columns(state: QueryState, node: exp.Expr) -> list[tuple[str, SqlType]]:
    """Return the columns that an item defines for a function that returns `record`.  Raises SqlSyntaxError, DuplicateColumnError."""
    columns = [(each.name, type_from(each.args["kind"], state.context.find_type)) for each in _definitions(node)]
    if not columns:
        raise SqlSyntaxError('a column definition list is required for functions returning "record"', position=position_of(node))
    for name, count in Counter(name for name, _ in columns).items():
        if count > 1:
            raise DuplicateColumnError(f'column name "{name}" specified more than once')
    return columns


def _needless_definitions(node: exp.Expr, kind: str | None) -> SqlSyntaxError:
    reason = 'only allowed for functions returning "record"' if kind is None else f"redundant for {kind}"
    return SqlSyntaxError(f"a column definition list is {reason}", position=position_of(node.args["alias"]))


def _as_set(function: _Function, position: int | None) -> _Function:
    """Let a function that returns no set give NULLs after the first row of ROWS FROM."""
    if function.is_set:
        return function
    [(_, one)] = SET_FUNCTIONS["generate_series"]("generate_series", [constant(1, INT), constant(1, INT)], position)
    [(name, value)] = function.values
    once = case_of([(compare(Comparator.EQ, one, constant(1, INT)), value)], constant(None, value.type), value.type)
    return function._replace(values=[(name, once)], is_set=True)


def _columns(state: QueryState, values: Columns, names: Sequence[str], relation: str, position: int | None) -> tuple[RelationColumn, ...]:
    """Name the columns of a function: by its alias, else by their own names, else as the relation."""
    if len(names) > len(values):
        message = f'table "{relation}" has {len(values)} columns available but {len(names)} columns specified'
        raise InvalidColumnReferenceError(message, position=position)
    names = [*names, *(own or relation for own, _ in values[len(names) :])]
    return tuple(
        [
            RelationColumn(name=name, duckdb_name=state.duckdb_name(), type=value.type, exposed=value.exposed)
            for name, (_, value) in zip(names, values)
        ]
    )


def _item(state: QueryState, relation: Relation, values: Sequence[Scalar]) -> FromItem:
    """Return the item of a function."""
    expansions = Expansions(state)
    outputs = outputs_for(relation.columns, map(expansions.without_calls, values))

    def repeat(left: FromItem, is_outer: bool) -> Select:
        return Select(outputs, expansions.over(left.tree, left.joins, is_outer=is_outer), is_star=True)

    tree = state.derived(Select(outputs, expansions.over(None) if expansions.levels else None))
    repetition = repeat if expansions.levels else None
    return FromItem(tree=tree, relations=(relation,), visible=relation.columns, filterable=(), repetition=repetition)


# ---- Inlining ----


def _inlined_query(state: QueryState, resolved: ResolvedCall) -> BoundQuery | None:
    """Return the rows of a call as a query, with a column for each of the result's; None if the function must be called.

    Inlining lets outer conditions reach the function's tables.  As in PostgreSQL, the function must return a set, be neither VOLATILE nor
    STRICT, and have arguments that are cheap to repeat.  The query reads with the rights and policies of the user, also if a view calls
    the function.  `dsdb.sql.bind.scalars.routines.inlining` decides which bodies are simple enough.
    """
    routine = resolved.call.routine
    if not routine.returns_set or routine.volatility == "v" or routine.is_strict or routine.result == VOID or state.is_definition:
        return None
    body = simple_query(routine, state.names) if all(map(is_plain, resolved.arguments)) else None
    if body is None:
        return None
    outside, sources, reads, depth = state.row_access, len(state.sources), len(state.reads), state.view_depth
    state.row_access = state.context.access
    try:
        with suppress(SqlError), inlining(routine):
            # The arguments may have columns of the queries around it, which its names cannot see.
            bound = state.bind_query(with_arguments(body, resolved)[0], Environment(parent=QueryScope((), ())))
            return _with_result_types(state, bound, resolved)
        del state.sources[sources:], state.reads[reads:]
        return None
    finally:
        state.row_access, state.view_depth = outside, depth


def _with_result_types(state: QueryState, bound: BoundQuery, resolved: ResolvedCall) -> BoundQuery:
    form, fields = result_form(resolved.call, [each.type for each in bound.columns]), resolved.call.result.fields
    values = bound.values()
    values = [of_type(coerce(value, type_, CastContext.ASSIGNMENT), type_) for value, type_ in zip(values, form.types)]
    if fields is not None and not form.is_row:
        values = [field_of(values[0], at) for at in range(len(fields.names))]
    outputs = {state.duckdb_name(): value for value in values}
    tree = Select(outputs_of(outputs), state.derived(bound.tree))
    passed = {name: value.name for name, value in outputs.items() if isinstance(value, ColumnRef)}
    filterable = [
        PushdownSource(table, {name: own for name, own in passed.items() if own in table.positions}) for table in bound.filterable
    ]
    columns = [RelationColumn(name="", duckdb_name=name, type=value.type) for name, value in outputs.items()]
    return BoundQuery(tree=tree, columns=tuple(columns), filterable=tuple(filterable))
