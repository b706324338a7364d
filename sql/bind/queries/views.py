"""Puts the query of a view in its place in FROM.

    stored: SELECT a FROM public.t          references: t is table 57, its column 2 is called a
    later:  ALTER TABLE t RENAME TO u       the view still reads table 57

Invariants:
- A view reads the tables and columns that its names meant when it was created, whatever search_path is, and whatever they are called now.
- The views of a statement are nested at most DEPTH_MAX deep, and at most VIEWS_MAX in all.
"""


import msgspec

from dsdb.sql.bind.queries.scope import BoundQuery, RelationColumn
from dsdb.sql.bind.queries.state import Environment, QueryState
from dsdb.sql.bind.stored.reading import view_query
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.references import ViewReference
from dsdb.sql.catalog.roles import Right
from dsdb.sql.errors import StatementTooComplexError

DEPTH_MAX = 32
"""Views within views.  Each level takes some of the interpreter's stack."""
VIEWS_MAX = 1_000
"""Views in a statement, each counted as often as it is used."""


def bind_view(state: QueryState, view: TableDescriptor) -> BoundQuery:
    """Bind the query of a view.  Raises StatementTooComplexError."""
    state.view_depth += 1
    state.view_count += 1
    if state.view_depth > DEPTH_MAX:
        raise StatementTooComplexError(f'view "{view.name}" is nested in more than {DEPTH_MAX} other views')
    if state.view_count > VIEWS_MAX:
        raise StatementTooComplexError(f"the statement uses more than {VIEWS_MAX} views", hint="Use materialized views.")
    _check_owner(state, view)
    outside, state.row_access = state.row_access, None if state.context.access is None else state.context.access.of_role(view.owner_id)
    bound = state.bind_query(view_query(view, state.names), Environment())
    state.row_access = outside
    state.view_depth -= 1
    columns = [msgspec.structs.replace(found, name=column.name) for found, column in zip(bound.columns, view.columns, strict=True)]
    return BoundQuery(tree=bound.tree, columns=tuple(columns), filterable=bound.filterable)


def _check_owner(state: QueryState, view: TableDescriptor) -> None:
    """Check that the view's owner may read what its query names.  Raises InsufficientPrivilegeError."""
    if state.context.access is None:
        return
    owner = state.context.access.of_role(view.owner_id)
    for reference in () if owner.role.is_superuser else view.references:
        table = state.catalog.table_by_id(reference.table_id)
        if table is not None:
            owner.check(table, Right.SELECT, [column_id for column_id, _ in reference.columns])


def as_referenced(columns: tuple[RelationColumn, ...], table: TableDescriptor, reference: ViewReference) -> tuple[RelationColumn, ...]:
    """Return a table's columns under their names in the view's query; those that it does not use are hidden."""
    names = dict(reference.columns)
    return tuple(
        [
            msgspec.structs.replace(found, name=names.get(column.column_id, found.name), hidden=column.column_id not in names)
            for found, column in zip(columns, table.columns, strict=True)
        ]
    )
