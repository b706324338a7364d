"""Checks for statements that concern the cluster, or other sessions."""

from dsdb.sql.catalog.rights import Access
from dsdb.sql.errors import InsufficientPrivilegeError
from dsdb.sql.execute.services import Execution


def check_superuser(access: Access, what: str) -> None:
    """Check that the user is a superuser.  what: for the message, as in `change cluster settings`.  Raises InsufficientPrivilegeError."""
    if not access.role.is_superuser:
        raise InsufficientPrivilegeError(f"permission denied to {what}", hint="It takes a superuser.")


async def cancel_session(execution: Execution, pid: int, *, is_ended: bool) -> bool:
    """Cancel the statement of a session, or end it.  Return whether it exists.  Raises InsufficientPrivilegeError for other users' ones."""
    access = Access(execution.catalog, execution.session.current_user)
    if not access.role.is_superuser:
        sessions, _ = await execution.services.cluster.sessions()
        users = {found.user for found in sessions if found.pid == pid}
        if not users:
            return False
        if not users <= {execution.session.user, execution.session.current_user}:
            raise InsufficientPrivilegeError("must be a member of the role whose session is to be ended, or a superuser")
    return await execution.services.cluster.cancel_session(pid, is_ended=is_ended)
