"""The roles of a session, which it knows by their ids.

Statements look roles up by name.  So before a statement is planned, the session's names are compared with the catalogue.

Invariants:
- A session never acts as a role that has only got the name of its own, after DROP ROLE or RENAME.
- A session goes on when its role is renamed, and has the new name.
- A user who has no role yet gets the first one of that name.
"""

from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.errors import InvalidAuthorizationError
from dsdb.sql.parse.parser import ParsedStatement
from dsdb.sql.parse.session.settings import DiscardStatement, SetStatement
from dsdb.sql.session.settings.values import RoleIds
from dsdb.sql.session.state.session_state import SessionState


def follow_roles(session: SessionState, statement: ParsedStatement | None, catalog: Catalog) -> None:
    """Give a session the present names of its roles.  Raises InvalidAuthorizationError if one was dropped."""
    settings = session.settings
    if settings.roles_version == catalog.version:
        return
    session.login_user, session.login_id = _present(catalog, session.login_user, session.login_id, "Connect again.")
    try:
        user, user_id = _present(catalog, session.user, settings.role_ids.user, "RESET SESSION AUTHORIZATION returns to your own role.")
        role, role_id = _present(catalog, settings["role"], settings.role_ids.role, "SET ROLE NONE returns to your own role.")
    except InvalidAuthorizationError:
        if statement is not None and _changes_role(statement):
            return
        raise
    session.restore_settings(settings.with_roles(user, role, RoleIds(user_id, role_id), catalog.version))


def _present(catalog: Catalog, name: str, role_id: int | None, hint: str) -> tuple[str, int | None]:
    role = catalog.role(name) if role_id is None else catalog.role_by_id(role_id)
    if role is not None:
        return role.name, role.role_id
    if role_id is not None:
        raise InvalidAuthorizationError(f'role "{name}" does not exist', detail="It was dropped while this session used it.", hint=hint)
    return name, None


def _changes_role(statement: ParsedStatement) -> bool:
    tree = statement.tree
    return isinstance(tree, DiscardStatement) or (isinstance(tree, SetStatement) and tree.name.lower() in ("role", "session_authorization"))
