"""Puts the query of a view in its place in FROM.

    stored: SELECT a FROM public.t          references: t is table 57, its column 2 is called a
    later:  ALTER TABLE t RENAME TO u       the view still reads table 57

Invariants:
- A view reads the tables and columns that its names meant when it was created, whatever search_path is, and whatever they are called now.
- A view reads with the rights and policies of its owner, or with security_invoker with those of the user.
- The views of a statement are nested at most DEPTH_MAX deep, and at most VIEWS_MAX in all.
"""

from collections.abc import Iterator
from contextlib import contextmanager

import msgspec

from dsdb.sql.bind.queries.scope import BoundQuery, PushdownSource, RelationColumn
from dsdb.sql.bind.queries.security_barriers import barrier
from dsdb.sql.bind.queries.state import Environment, QueryState
from dsdb.sql.bind.scalars.coerce import coerce
from dsdb.sql.bind.stored.reading import view_query
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.options.storage_parameters import SECURITY_BARRIER, SECURITY_INVOKER, is_on
from dsdb.sql.catalog.references import ViewReference
from dsdb.sql.catalog.rights import Access
from dsdb.sql.catalog.roles import Right
from dsdb.sql.errors import StatementTooComplexError
from dsdb.sql.functions.casts import CastContext
from dsdb.sql.ir.properties import is_harmless
from dsdb.sql.ir.relational import Output, Select
from dsdb.sql.resources.planning_work import TOKEN_CHARS, expect_tokens
from dsdb.sql.types.sql_type import TIMESTAMP, TIMESTAMPTZ

DEPTH_MAX = 50
"""Views within views.  Each level takes some of the interpreter's stack."""
VIEWS_MAX = 1_000
"""Views in a statement, each counted as often as it is used."""


def bind_view(state: QueryState, view: TableDescriptor) -> BoundQuery:
    """Bind the query of a view.  Raises StatementTooComplexError."""
    expect_tokens(2 * len(view.query or "") // TOKEN_CHARS)  # it may have to be parsed too
    with enter_view(state, view):
        if state.row_access is not None:
            _check_reader(state, view, state.row_access)
        bound = state.bind_query(view_query(view, state.names), Environment())
    bound = _with_declared_times(state, bound, view)
    if is_on(view.parameters, SECURITY_BARRIER):
        bound = _behind_barrier(state, bound)
    columns = [msgspec.structs.replace(found, name=each.name) for found, each in zip(bound.columns, view.columns, strict=True)]
    return BoundQuery(tree=bound.tree, columns=tuple(columns), filterable=bound.filterable)


@contextmanager
def enter_view(state: QueryState, view: TableDescriptor) -> Iterator[None]:
    """Bind parts of a view's query, under the rights that the view reads with.  Raises StatementTooComplexError."""
    state.view_depth += 1
    state.view_count += 1
    if state.view_depth > DEPTH_MAX:
        raise StatementTooComplexError(f'view "{view.name}" is nested in more than {DEPTH_MAX} other views')
    if state.view_count > VIEWS_MAX:
        raise StatementTooComplexError(f"the statement uses more than {VIEWS_MAX} views", hint="Use materialized views.")
    access = state.context.access
    reader = access if access is None or is_on(view.parameters, SECURITY_INVOKER) else access.of_role(view.owner_id)
    outside, state.row_access = state.row_access, reader
    state.context.is_in_view = True
    yield
    state.row_access = outside
    state.view_depth -= 1
    state.context.is_in_view = state.view_depth > 0


def _with_declared_times(state: QueryState, bound: BoundQuery, view: TableDescriptor) -> BoundQuery:
    """Keep the TIMESTAMP columns of a view from version 86c58855, in which a series of dates had that type and not TIMESTAMPTZ."""
    pairs = zip(bound.columns, view.columns, strict=True)
    types = [each.type if (found.type, each.type) == (TIMESTAMPTZ, TIMESTAMP) else found.type for found, each in pairs]
    if types == [found.type for found in bound.columns]:
        return bound
    columns = [msgspec.structs.replace(found, duckdb_name=state.duckdb_name(), type=type_) for found, type_ in zip(bound.columns, types)]
    return state.selecting(
        columns, [coerce(value, type_, CastContext.ASSIGNMENT) for value, type_ in zip(bound.values(), types)], bound.tree
    )


def _check_reader(state: QueryState, view: TableDescriptor, reader: Access) -> None:
    """Check that a role may read what a view's query names.  Raises InsufficientPrivilegeError."""
    for reference in () if reader.role.is_superuser else view.references:
        table = state.catalog.table_by_id(reference.table_id)
        if table is not None:
            reader.check_reached(table, Right.SELECT, [column_id for column_id, _ in reference.columns])


def _behind_barrier(state: QueryState, bound: BoundQuery) -> BoundQuery:
    """Add a security barrier: only outer conditions that cannot raise an error are pushed down into the view."""
    inner = {state.duckdb_name(): each for each in bound.columns}
    tree = Select(tuple(map(Output, inner, bound.values())), state.derived(bound.tree), limit=barrier())
    columns = [msgspec.structs.replace(each, duckdb_name=name) for name, each in inner.items()]
    filterable = [
        PushdownSource(table, {name: each.duckdb_name for name, each in inner.items() if each.duckdb_name in table.positions}, is_harmless)
        for table in bound.filterable
    ]
    return BoundQuery(tree=tree, columns=tuple(columns), filterable=tuple(filterable))


def as_referenced(columns: tuple[RelationColumn, ...], table: TableDescriptor, reference: ViewReference) -> tuple[RelationColumn, ...]:
    """Return a table's columns under their names in the view's query; those that it does not use are hidden."""
    names = dict(reference.columns)
    return (
        tuple(
            [
                msgspec.structs.replace(
                    found, name=names.get(each.column_id, found.name), hidden=found.hidden or each.column_id not in names
                )
                for found, each in zip(columns, table.columns)
            ]
        )
        + columns[len(table.columns) :]
    )  # those of its children
