"""Describes a statement before it runs: the types of its parameters, and the columns of its result.

A client declares the types of parameters by oid.  Users' types and the names of objects then need the catalogue:

    oid ─▶ `executor.find_types` ─▶ the client's bytes are read as `sent_type` ─▶ a query checks domains and looks up names

Invariants:
- The types are those of the present catalogue at each run, so a prepared statement knows the labels that an enum has got since.
- As in PostgreSQL, a value that its domain refuses is an error also if the statement does not use it.
"""

import msgspec

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.statements.bound_statement import PreparedStatement, describe_call, describe_general
from dsdb.sql.catalog.code.named_types import id_of_type
from dsdb.sql.parse.parser import DeclareStatement, ExplainStatement, ParsedStatement
from dsdb.sql.parse.session.calls import CallStatement, ExecuteStatement
from dsdb.sql.parse.session.cursors import FetchStatement
from dsdb.sql.parse.transfer.loads import CopyStatement
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.types.sql_type import TEXT, SqlType, array_of, row_of

with deferrable_imports():
    from dsdb.sql.execute.plans.copy_from import copied_columns
    from dsdb.sql.statements.explain import plan_columns

COLUMNS_ONLY = "\0"
"""Begins the text of a query that only asks for columns, and so needs no privileges.  No client's text has this character."""


def describe_statement(statement: ParsedStatement, session: SessionState, binder: StatementBinder) -> PreparedStatement:
    """Return a statement with the types of its parameters and its columns, None if it returns no rows.

    For a COPY, these are the columns that it reads.

    Statements that are no queries and take no parameters are not bound.  SHOW must run to have its columns.
    Raises the errors of the statement.
    """
    tree = statement.tree
    if statement.row_tree is not None:
        return describe_general(statement, binder.as_root() if statement.text.startswith(COLUMNS_ONLY) else binder)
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


def needs_conversion(type_: SqlType) -> bool:
    """Tell whether reading a value is not enough to make it one of a type."""
    return type_.shown is not type_ or (bool(id_of_type(type_)) and _without_limits(type_) != type_)


def sent_type(type_: SqlType, *, is_binary: bool) -> SqlType:
    """Return the type of what a client sends for a parameter.  The text of a REGCLASS is a name, and its binary form an oid."""
    return _without_limits(type_) if is_binary or type_.shown is type_ else TEXT


def _without_limits(type_: SqlType) -> SqlType:
    """Return a type without domains, lengths and precisions, also within it."""
    if type_.element is not None:
        return array_of(_without_limits(type_.element))
    if type_.fields is not None and (types := tuple(map(_without_limits, type_.fields.types))) != type_.fields.types:
        return row_of(type_.fields.names, types)
    return type_.base.plain
