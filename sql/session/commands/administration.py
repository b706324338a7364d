"""Checks for statements that concern the cluster, or other sessions."""

import trio

from dsdb.sql.bind.context.session import current_database
from dsdb.sql.catalog.object_ids import descriptor_id, table_ids_of_part
from dsdb.sql.catalog.predefined_roles import SIGNAL_BACKEND
from dsdb.sql.catalog.rights import Access
from dsdb.sql.errors import FeatureNotSupportedError, InsufficientPrivilegeError
from dsdb.sql.ports.counters import CountsRequest
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Notice


def check_superuser(access: Access, what: str) -> None:
    """Check that the user is a superuser.  what: for the message, as in `change cluster settings`.  Raises InsufficientPrivilegeError."""
    if not access.role.is_superuser:
        raise InsufficientPrivilegeError(f"permission denied to {what}", hint="It takes a superuser.")


async def cancel_session(execution: Execution, pid: int, *, is_ended: bool) -> bool:
    """Cancel the statement of a session, or end it.  Return whether it exists.  Raises InsufficientPrivilegeError for other users' ones."""
    if not execution.access.role.is_superuser:
        sessions, _ = await execution.services.cluster.sessions()
        users = {found.user for found in sessions if found.pid == pid}
        if not users:
            return False
        _check_are_own(execution, users)
    is_found = await execution.services.cluster.cancel_session(pid, is_ended=is_ended)
    # A statement that cancels its own session stops here, before it can commit or answer.
    await trio.lowlevel.checkpoint_if_cancelled()
    return is_found


async def reset_statements(execution: Execution) -> str:
    """Empty the statistics of statements on all nodes.  Raises InsufficientPrivilegeError."""
    check_superuser(execution.access, "reset the statistics of statements")
    execution.attempt.notices += [Notice(sentence, "01000", "WARNING") for sentence in await execution.services.cluster.reset_statements()]
    return ""


async def reset_counts(execution: Execution, oid: int | None = None) -> str:
    """Zero the counts of the session's database on all nodes, or those of one table and its indexes.  Raises SqlErrors."""
    check_superuser(execution.access, "reset statistics")
    if oid is not None and table_ids_of_part(oid):
        raise FeatureNotSupportedError("the counters of an index cannot be reset alone", hint="Reset those of its table.")
    database_id = current_database(execution.catalog, execution.session).database_id
    request = CountsRequest(database_id=database_id, resets=True, table_id=None if oid is None else descriptor_id(oid))
    _, gaps = await execution.services.cluster.counts(request)
    execution.attempt.notices += [Notice(sentence, "01000", "WARNING") for sentence in gaps]
    return ""


async def end_sessions_of(execution: Execution, database: str) -> None:
    """End the sessions of a database on all nodes that answer.  Raises InsufficientPrivilegeError before it ends any."""
    sessions, _ = await execution.services.cluster.sessions()
    ended = [found for found in sessions if found.database == database]
    if not execution.access.role.is_superuser:
        _check_are_own(execution, {found.user for found in ended})
    for found in ended:
        await execution.services.cluster.cancel_session(found.pid, is_ended=True)


def _check_are_own(execution: Execution, users: set[str]) -> None:
    """Check that the current role, which is no superuser, may end the sessions of some users, and that none of them is a superuser."""
    access = execution.access
    for role in map(execution.catalog.role, sorted(users)):
        if role is None or role.is_superuser or not (access.has_role(role) or access.has_role(SIGNAL_BACKEND)):
            raise InsufficientPrivilegeError("must be a member of the role whose session is to be ended, or a superuser")
