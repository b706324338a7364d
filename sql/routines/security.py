"""A security-restricted operation runs as the owner of an object, whose functions must not get the rights of the user who maintains it.

Invariants:
- In such an operation, functions cannot change the role.  They leave nothing that the user's later statements would run or depend on: no
  setting, temporary object, prepared statement, cursor or deferred trigger.
"""

from collections.abc import Iterator
from contextlib import contextmanager

from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.errors import InsufficientPrivilegeError
from dsdb.sql.parse.parser import DeclareStatement, ParsedStatement, PrepareStatement
from dsdb.sql.parse.session.calls import DeallocateStatement
from dsdb.sql.parse.session.cursors import CloseStatement
from dsdb.sql.parse.session.notifications import ChannelStatement
from dsdb.sql.parse.session.settings import DiscardStatement
from dsdb.sql.session.commands.definers import act_as_owner
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.attempt import Nesting

_SESSION_STATEMENTS = (PrepareStatement, DeallocateStatement, DeclareStatement, CloseStatement, DiscardStatement)


@contextmanager
def restricted_to(owner_id: int, execution: Execution) -> Iterator[None]:
    """Give the session the rights of a role, within a transaction block.  Raises InsufficientPrivilegeError."""
    session, root, transaction = execution.session, execution.root, execution.session.transaction
    assert transaction is not None, "the statement is in a block"
    nesting = root.attempt.nesting = root.attempt.nesting or Nesting()
    settings, temporary, events = session.settings, _temporary_objects(root.catalog, session.database), list(transaction.deferred.events)
    nesting.restrictions += 1
    try:
        act_as_owner(execution, owner_id)
        yield
    finally:
        nesting.restrictions -= 1
        session.restore_settings(settings)
    if _temporary_objects(root.catalog, session.database) != temporary:
        raise _refusal("create or change a temporary object")
    if list(map(id, transaction.deferred.events)) != list(map(id, events)):
        raise _refusal("fire deferred trigger")


def check_unrestricted(statement: ParsedStatement) -> None:
    """Refuse a nested statement that changes the state of the session.  Raises InsufficientPrivilegeError."""
    tree = statement.tree
    if isinstance(tree, _SESSION_STATEMENTS) or (isinstance(tree, ChannelStatement) and tree.verb != "NOTIFY"):
        raise _refusal(f"execute {statement.text.split(None, 1)[0].upper()}")


def _refusal(what: str) -> InsufficientPrivilegeError:
    return InsufficientPrivilegeError(f"cannot {what} within security-restricted operation")


def _temporary_objects(catalog: Catalog, database: str) -> list[object]:
    schema_id, found = catalog.temporary_schema_id, catalog.database(database)
    if schema_id is None or found is None:
        return []
    members = [each for each in catalog.members(found.database_id) if each.schema_id == schema_id or each.is_temporary]
    return [*[each for each in catalog.relations(found.database_id) if each.schema_id == schema_id], *members]
