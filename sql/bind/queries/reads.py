"""Finds the columns that a bound query reads, and checks that the user may read them.

Invariants:
- A query needs rights on the tables, views and sequences that its text names.  A view reads its tables with the rights of its owner,
  unless it has security_invoker.
"""

from dsdb.sql.bind.queries.scope import BoundQuery
from dsdb.sql.bind.queries.state import QueryState
from dsdb.sql.bind.rewriting import column_names
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.rights import Access
from dsdb.sql.catalog.roles import Right
from dsdb.sql.catalog.system_tables import is_virtual, virtual_schema
from dsdb.sql.errors import InsufficientPrivilegeError

_OF_SUPERUSERS = {"pg_authid": "table", "pg_shadow": "view"}
"""Relations of pg_catalog that PostgreSQL shows to superusers only."""


def check_catalog_table(table: TableDescriptor, access: Access | None) -> None:
    """Check that a reader may name a table, if it is one of pg_catalog.  Raises InsufficientPrivilegeError."""
    is_closed = table.name in _OF_SUPERUSERS and is_virtual(table) and virtual_schema(table) == "pg_catalog"
    if is_closed and access is not None and not access.role.is_superuser:
        raise InsufficientPrivilegeError(f"permission denied for {_OF_SUPERUSERS[table.name]} {table.name}")


def used_columns(state: QueryState, bound: BoundQuery) -> set[str]:
    """Return the engine names of the columns of tables that a query uses."""
    return column_names([bound.tree, *[condition for source in state.sources for condition in source.filters]])


def check_reads(state: QueryState, bound: BoundQuery) -> None:
    """Check the user's right to read what a query names.  Raises InsufficientPrivilegeError."""
    used: set[str] | None = None
    own = [(named, state.context.access) for named in state.reads]
    for named, access in own:
        if access is not None:
            access.check_schema(named.table)
    for named, access in (*own, *state.stored_reads):
        if access is None or access.may(named.table, Right.SELECT):
            continue
        if used is None:
            used = used_columns(state, bound)
        access.check_reached(named.table, Right.SELECT, [column_id for name, column_id in named.columns.items() if name in used])
