"""The statements that a transaction block does not treat like the others."""

from dsdb.sql.bind.context.effects import catalog_change, must_be_alone
from dsdb.sql.errors import ActiveTransactionError
from dsdb.sql.parse.admin.show import ShowStatement
from dsdb.sql.parse.parser import ParsedStatement
from dsdb.sql.parse.session.settings import SetStatement
from dsdb.sql.session.state.open_transaction import OpenTransaction
from dsdb.sql.session.state.session_state import is_plain_setting


def is_about_settings(statement: ParsedStatement) -> bool:
    """Tell whether a statement only sets or shows a setting, which leaves the isolation level open."""
    tree = statement.tree
    return isinstance(tree, SetStatement) or (isinstance(tree, ShowStatement) and is_plain_setting(tree.subject))


def begins_dump(statement: ParsedStatement, transaction: OpenTransaction) -> bool:
    """Tell whether a first query is that of a released `dsdb dump`, which names no level and relies on one snapshot."""
    tree = statement.tree
    return transaction.read_only and isinstance(tree, ShowStatement) and tree.subject in ("tables", "create database")


def commits_itself(statement: ParsedStatement) -> bool:
    """Tell whether a statement is a schema change that cannot be part of a transaction."""
    change = catalog_change(statement)
    return change is not None and must_be_alone(change)


def refuse_change(change: str, transaction: OpenTransaction) -> None:
    """Refuse a schema change that cannot be part of a transaction, unless committing before it loses nothing."""
    if not transaction.is_implicit:
        raise ActiveTransactionError(f"{change} cannot run inside a transaction block", hint="Send it before BEGIN or after COMMIT.")
    if transaction.has_written or transaction.savepoints or transaction.draft is not None:
        raise ActiveTransactionError(
            f"{change} cannot run inside a transaction, and the open one has changed something",
            hint="Call commit() or rollback() before it, or connect with autocommit.",
        )
