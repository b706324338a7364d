"""Describes a statement before it runs: the types of its parameters, and the columns of its result."""

import msgspec

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.statements.bound_statement import PreparedStatement, describe_call, describe_general
from dsdb.sql.execute.plans.copy_from import copied_columns
from dsdb.sql.execute.plans.explain import plan_columns
from dsdb.sql.parse.parser import DeclareStatement, ExplainStatement, ParsedStatement
from dsdb.sql.parse.session.calls import CallStatement, ExecuteStatement
from dsdb.sql.parse.session.cursors import FetchStatement
from dsdb.sql.parse.transfer.loads import CopyStatement
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sql.session.state.session_state import SessionState


def describe_statement(statement: ParsedStatement, session: SessionState, binder: StatementBinder) -> PreparedStatement:
    """Return a statement with the types of its parameters and its columns, None if it returns no rows.

    For a COPY, these are the columns that it reads.

    Statements that are no queries and take no parameters are not bound.  SHOW must run to have its columns.
    Raises the errors of the statement.
    """
    tree = statement.tree
    if statement.row_tree is not None:
        return describe_general(statement, binder)
    if isinstance(tree, DeclareStatement):
        return msgspec.structs.replace(describe_statement(tree.query, session, binder), statement=statement, columns=None)
    if isinstance(tree, ExplainStatement):
        types = describe_statement(tree.statement, session, binder).types if statement.parameters else ()
        return PreparedStatement(statement=statement, types=types, columns=plan_columns(tree.options, session))
    if isinstance(tree, CallStatement):
        return describe_call(statement, tree, binder)
    if isinstance(tree, CopyStatement):
        return PreparedStatement(statement=statement, types=(), columns=copied_columns(tree, binder))
    return PreparedStatement(statement=statement, types=(), columns=_own_columns(statement, session))


def _own_columns(statement: ParsedStatement, session: SessionState) -> tuple[ResultColumn, ...] | None:
    if isinstance(statement.tree, FetchStatement) and not statement.tree.is_move and statement.tree.name in session.cursors:
        return session.cursors.find(statement.tree.name).columns
    if isinstance(statement.tree, ExecuteStatement) and statement.tree.name in session.prepared:
        return session.prepared[statement.tree.name].columns
    return None
