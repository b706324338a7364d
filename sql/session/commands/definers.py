"""The user and the settings with which routines and referential actions run: SECURITY DEFINER, and SET clauses.

As in PostgreSQL, a plain SET within a routine outlasts the call, and so does SET LOCAL of a setting without a clause.

The stored functions of an extension stand for code in C.  They keep their caller's role, but need no privileges on the extension's objects.
"""

from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext

from dsdb.sql.catalog.code.extensions import PG_CRON, fixed_extension
from dsdb.sql.catalog.code.routines import RoutineDescriptor
from dsdb.sql.catalog.roles import ROOT
from dsdb.sql.session.commands.settings import change_setting
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.settings.values import RoleIds, Settings
from dsdb.sql.session.state.attempt import Nesting
from dsdb.sql.session.state.session_state import IDENTITY_SETTINGS, SessionState
from dsdb.sql.types.sql_type import VOID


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
        extension = fixed_extension(execution.catalog, routine.database_id, PG_CRON) if routine.schema_id else None
        if extension is not None and routine.routine_id in extension.member_ids:
            session.restore_settings(session.settings.within_extension(routine.schema_id))
        entered = session.settings
        yield
    finally:
        nesting.security_definers -= routine.is_security_definer
        session.undo_settings(before if session.settings is entered else _after_call(session, routine, before))


def as_owner(execution: Execution, owner_id: int) -> AbstractContextManager[None]:
    """Return a context in which a statement goes on as in a SECURITY DEFINER function of a role."""
    if (execution.catalog.role_by_id(owner_id) or ROOT).name == execution.session.current_user:
        return nullcontext()
    nesting = execution.attempt.nesting = execution.attempt.nesting or Nesting()
    routine = RoutineDescriptor(
        routine_id=0,
        database_id=0,
        name="",
        arguments=(),
        result=VOID,
        language="sql",
        body="",
        is_security_definer=True,
        owner_id=owner_id,
    )
    return own_settings(execution, routine, nesting)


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
    restored.lasting, restored.extension_schema_id = after.lasting, before.extension_schema_id
    return restored
