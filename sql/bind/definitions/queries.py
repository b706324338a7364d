"""Stores the query of a view, or the condition of a policy: its text, and the tables and columns that its names mean now.

SELECT * FROM t    ─▶  SELECT t.a, t.b FROM public.t    references: t = table 57 with columns 1 (a), 2 (b)
"""

from collections.abc import Mapping, Set
from typing import NamedTuple

import msgspec

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.definitions.expressions import SESSION_CALLS, text_to_store
from dsdb.sql.bind.queries.change_functions import ChangesSource
from dsdb.sql.bind.queries.query import bind_query
from dsdb.sql.bind.queries.scope import BoundQuery, QueryScope, policy_scope
from dsdb.sql.bind.queries.state import Clause, Environment, NamedTable, QueryState
from dsdb.sql.bind.queries.whole_query import query_state, used_columns
from dsdb.sql.bind.scalars.coerce import coerce_condition
from dsdb.sql.bind.stored.notes import noting
from dsdb.sql.bind.stored.object_names import resolve_types, stored_types
from dsdb.sql.bind.stored.printer import parse_query
from dsdb.sql.bind.stored.reading import named_tables
from dsdb.sql.bind.stored.routine_names import mark_stored_calls
from dsdb.sql.bind.writes.target_table import WriteTarget
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.references import ViewReference
from dsdb.sql.catalog.virtual.system_tables import is_virtual, virtual_schema
from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.ir.relational import Output, Select
from dsdb.sql.parse.parser import parse_expression, position_of
from dsdb.sql.parse.trees import find_all
from dsdb.sql.rows.client_tables import is_given
from dsdb.sqlglot_copy import exp

_replace = msgspec.structs.replace


class StoredQuery(NamedTuple):
    """A text to store.  references: its tables, in the order of the text; bound: what it binds to."""

    text: str
    references: tuple[ViewReference, ...]
    bound: BoundQuery


def row_scope(table: TableDescriptor, binder: StatementBinder, names: Mapping[int, str] | None = None) -> QueryScope:
    """Return the columns of a policy's table, under DuckDB names that differ from those of its sub-queries.

    names: the only columns, by id, with their names in a stored condition.
    """
    relation = WriteTarget(table, binder.database.name, schema=binder.names.schema_of(table)).relation
    columns = tuple([_replace(column, duckdb_name=f"own_{column.duckdb_name}") for column in relation.columns])
    if names is not None:
        pairs = zip(columns, [column.column_id for column in table.columns])
        columns = tuple([_replace(column, name=names[number]) for column, number in pairs if number in names])
    return policy_scope(_replace(relation, columns=columns))


def bind_definition(tree: exp.Expr, scope: QueryScope | None, binder: StatementBinder) -> tuple[QueryState, BoundQuery]:
    """Bind a query, or with `scope` a condition, without rights and policies.  Raises SqlErrors."""
    context = binder.context.within("this clause")
    context.access = None
    state = query_state(binder.catalog, binder.database.database_id, context)
    state.is_definition = True
    if scope is None:
        return state, bind_query(state, tree, Environment())
    condition = coerce_condition(state.scalar(tree, scope, Clause.WHERE), "POLICY")
    return state, BoundQuery(tree=Select((Output(state.duckdb_name(), condition),)), columns=())


def stored_query(tree: exp.Expr, scope: QueryScope | None, binder: StatementBinder) -> StoredQuery:
    """Store a query, or with `scope` a condition.  Raises SqlErrors."""

    def bind(each: exp.Expr) -> Mapping[int, NamedTable]:
        state, _ = bind_definition(each, scope, binder)
        check_sources(state, "a view" if scope is None else "a policy")
        return state.named

    with binder.formats():
        text = text_to_store(tree, bind, binder, is_query=scope is None, allowed=SESSION_CALLS if scope is None else ())
        # Only the stored text has the final order of the tables.
        stored = parse_query(text) if scope is None else parse_expression(text)
        resolve_types(stored, stored_types(None, binder.names))
        mark_stored_calls(stored)
        with noting() as notes:
            state, bound = bind_definition(stored, scope, binder)
    rows = [node for node in find_all(stored, exp.Column) if position_of(node) in notes.rows and node.find_ancestor(exp.Query)]
    if scope is not None and any(node.parts[-1 - node.is_star].name == scope.relations[-1].alias for node in rows):
        raise FeatureNotSupportedError("a sub-query of a policy cannot use a whole row of its table", hint="Name the columns.")
    return StoredQuery(text, references_in(stored, state, used_columns(state, bound) | notes.used, binder), bound)


def references_in(stored: exp.Expr, state: QueryState, used: Set[str], binder: StatementBinder) -> tuple[ViewReference, ...]:
    """Return the references of a stored text that has been bound.  used: DuckDB names.  Raises InsufficientPrivilegeError."""
    references: list[ViewReference] = []
    for node in named_tables(stored):
        table, ids = msgspec.structs.astuple(state.named[position_of(node) or 0])
        if not is_virtual(table):
            binder.access.check_schema(table)
        # `t AS u (x, y)` names columns by their places, so it needs them all.
        listed = [column.column_id for column in table.columns if not column.hidden][: len(node.alias_column_names)]
        needed = [number for duckdb_name, number in ids.items() if duckdb_name in used or number in listed]
        columns = tuple([(number, table.column_by_id(number).name) for number in needed])
        references.append(ViewReference(table_id=table.table_id, schema=node.db, name=table.name, columns=columns))
    return tuple(references)


def check_sources(state: QueryState, what: str) -> None:
    """Check that a query can be stored.  Raises FeatureNotSupportedError."""
    for source in state.sources:
        if is_given(source.table):
            raise FeatureNotSupportedError(f"{what} cannot read a table that the client sends")
        if is_virtual(source.table) and not virtual_schema(source.table):
            raise FeatureNotSupportedError(f"{what} cannot read a sequence")
        if isinstance(source, ChangesSource):
            raise FeatureNotSupportedError(f"{what} cannot call diff() or changes()")
