"""Finds the columns that a bound query reads, and checks that the user may read them.

Invariants:
- A query needs rights on the tables, views and sequences that its text names.  A view reads its tables with the rights of its owner,
  unless it has security_invoker.
"""

from sqlglot import exp

from dsdb.sql.bind.queries.scope import BoundQuery
from dsdb.sql.bind.queries.state import QueryState
from dsdb.sql.catalog.roles import Right


def used_columns(state: QueryState, bound: BoundQuery) -> set[str]:
    """Return the engine names of the columns of tables that a query uses."""
    used = {node.name for node in bound.tree.find_all(exp.Column)}
    used.update(node.name for source in state.sources for condition in source.filters for node in condition.find_all(exp.Column))
    return used


def check_reads(state: QueryState, bound: BoundQuery, unchecked: int | None = None) -> None:
    """Check the user's right to read what a query names.  unchecked: id of a table to leave out.  Raises InsufficientPrivilegeError."""
    used: set[str] | None = None
    own = [(named, state.context.access) for named in state.reads if named.table.table_id != unchecked]
    for named, access in (*own, *state.stored_reads):
        if access is None or access.may(named.table, Right.SELECT):
            continue
        if used is None:
            used = used_columns(state, bound)
        access.check(named.table, Right.SELECT, [column_id for name, column_id in named.columns.items() if name in used])
