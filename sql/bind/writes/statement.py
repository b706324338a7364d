"""Binds a statement that changes rows: INSERT, UPDATE, DELETE, MERGE, or any of these or a query with such statements in its WITH."""

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.queries.query import bind_query, cast_query
from dsdb.sql.bind.queries.scope import BoundQuery
from dsdb.sql.bind.queries.state import Environment, QueryState
from dsdb.sql.bind.queries.whole_query import WholeQuery, check_reads, whole_query
from dsdb.sql.bind.writes.insert import bind_insert
from dsdb.sql.bind.writes.target_table import TableBinder
from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.parse.parser import ParsedStatement, position_of
from dsdb.sql.parse.writes import writes_in
from dsdb.sqlglot_copy import exp

with deferrable_imports():
    from dsdb.sql.bind.writes.changes import bind_change, bind_merge


def bind_writing(statement: ParsedStatement, state: QueryState, binder: TableBinder) -> WholeQuery:
    """Bind a statement that changes rows, and check the rights that it needs.  Raises SqlErrors."""
    assert isinstance(statement.tree, exp.Expr), statement
    allowed = writes_in(statement.tree)

    def bind_write(node: exp.Expr, outer: Environment) -> BoundQuery:
        if not any(node is each for each in allowed):
            message = "WITH clause containing a data-modifying statement must be at the top level"
            raise FeatureNotSupportedError(message, position=position_of(node))
        if isinstance(node, exp.Insert):
            return bind_insert(state, binder, node, outer)
        return (bind_merge if isinstance(node, exp.Merge) else bind_change)(state, binder, node, outer)

    state.bind_write, state.computed = bind_write, []
    bound = bind_query(state, statement.tree, Environment())
    check_reads(state, bound)
    return whole_query(state, cast_query(state, bound, [found.type.shown for found in bound.columns]))
