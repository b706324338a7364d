"""Describes a statement before it runs: the types of its parameters, and the columns of its result."""

from collections.abc import Callable

import msgspec
from sqlglot import exp

from dsdb.sql.bind.statements.binder import StatementBinder
from dsdb.sql.execute.copy.copy_from import copied_columns
from dsdb.sql.execute.prepared.prepare import columns_of, decide_types
from dsdb.sql.execute.services import Plan
from dsdb.sql.execute.session_state import PreparedStatement, SessionState
from dsdb.sql.parse.copy_statement import CopyStatement
from dsdb.sql.parse.parser import DeclareStatement, ExplainStatement, ParsedStatement
from dsdb.sql.parse.session.cursors import FetchStatement
from dsdb.sql.parse.session.prepared import ExecuteStatement
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sql.types.sql_type import TEXT

PLAN_COLUMNS = (ResultColumn("QUERY PLAN", TEXT),)


def describe_statement(
    statement: ParsedStatement, session: SessionState, binder: StatementBinder, plan: Callable[[ParsedStatement, StatementBinder], Plan]
) -> PreparedStatement:
    """Return a statement with the types of its parameters and its columns, None if it returns no rows.

    For a COPY, these are the columns that it reads.

    Statements that are no queries and take no parameters are not planned.  SHOW must run to have its columns.
    Raises the errors of the statement.
    """
    tree = statement.tree
    if isinstance(tree, exp.Expr):
        types = decide_types(statement, binder, plan)
        return PreparedStatement(statement=statement, types=types, columns=columns_of(statement, binder))
    if isinstance(tree, DeclareStatement):
        return msgspec.structs.replace(describe_statement(tree.query, session, binder, plan), statement=statement, columns=None)
    if isinstance(tree, CopyStatement):
        return PreparedStatement(statement=statement, types=(), columns=copied_columns(tree, binder))
    return PreparedStatement(statement=statement, types=(), columns=_own_columns(statement, session))


def _own_columns(statement: ParsedStatement, session: SessionState) -> tuple[ResultColumn, ...] | None:
    if isinstance(statement.tree, ExplainStatement):
        return PLAN_COLUMNS
    if isinstance(statement.tree, FetchStatement) and not statement.tree.is_move and statement.tree.name in session.cursors:
        return session.cursors.find(statement.tree.name).columns
    if isinstance(statement.tree, ExecuteStatement) and statement.tree.name in session.prepared:
        return session.prepared[statement.tree.name].columns
    return None
