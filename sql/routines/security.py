"""The user and the settings with which routines run: SECURITY DEFINER, SET clauses, and security-restricted operations.

As in PostgreSQL, a plain SET within a routine outlasts the call, and so does SET LOCAL of a setting without a clause.

A security-restricted operation runs as the owner of an object, whose functions must not get the rights of the user who maintains it.

Invariants:
- In such an operation, functions cannot change the role.  They leave nothing that the user's later statements would run or depend on: no
  setting, temporary object, prepared statement, cursor or deferred trigger.
"""

from collections.abc import Iterator
from contextlib import contextmanager

from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.code.routines import RoutineDescriptor
from dsdb.sql.catalog.roles import ROOT
from dsdb.sql.errors import InsufficientPrivilegeError
from dsdb.sql.parse.parser import DeclareStatement, ParsedStatement, PrepareStatement
from dsdb.sql.parse.session.calls import DeallocateStatement
from dsdb.sql.parse.session.cursors import CloseStatement
from dsdb.sql.parse.session.notifications import ChannelStatement
from dsdb.sql.parse.session.settings import DiscardStatement
from dsdb.sql.session.commands.settings import change_setting
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.settings.values import RoleIds, Settings
from dsdb.sql.session.state.attempt import Nesting
from dsdb.sql.session.state.session_state import IDENTITY_SETTINGS, SessionState

_SESSION_STATEMENTS = (PrepareStatement, DeallocateStatement, DeclareStatement, CloseStatement, DiscardStatement)


@contextmanager
def own_settings(execution: Execution, routine: RoutineDescriptor, nesting: Nesting) -> Iterator[None]:
    """Give the session a routine's user and settings.  Raises SqlErrors about a setting."""
    session = execution.session
    before = entered = session.settings
    nesting.security_definers += routine.is_security_definer
    try:
        if routine.is_security_definer:
            act_as_owner(execution, routine.owner_id)
        for name, value in routine.settings:
            change_setting(execution, name, value, is_local=True)
        entered = session.settings
        yield
    finally:
        nesting.security_definers -= routine.is_security_definer
        session.restore_settings(before if session.settings is entered else _after_call(session, routine, before))


def act_as_owner(execution: Execution, owner_id: int) -> None:
    """Give the session the role that owns an object.  The caller restores the settings."""
    session, owner = execution.session, execution.root.catalog.role_by_id(owner_id)
    role, ids = owner or ROOT, RoleIds(session.settings.role_ids.user, None if owner is None else owner.role_id)
    session.act_as(session.user, role.name, ids, is_superuser=role.is_superuser, is_local=True)


def _after_call(session: SessionState, routine: RoutineDescriptor, before: Settings) -> Settings:
    """Return the settings after a call that has changed some."""
    after, names = session.settings, [name.lower() for name, _ in routine.settings]
    has_identity = routine.is_security_definer or any(name in IDENTITY_SETTINGS for name in names)
    lasting, lasted = after.lasting or after, before.lasting or before
    kept = {name: (before if lasting.get(name) == lasted.get(name) else lasting).get(name, "") for name in names}
    identity = {name: before[name] for name in IDENTITY_SETTINGS if has_identity}
    restored = after.with_values(kept | identity, before.role_ids if has_identity else None)
    restored.lasting = after.lasting
    return restored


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
