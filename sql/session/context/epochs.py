"""Begins a session's next epoch (`dsdb.sql.session.state.epoch`), and follows the renames of its roles.

A session knows its roles by their ids, but statements look them up by name.  So each epoch compares the names with the catalogue.

Invariants:
- A session never acts as a role that has only got the name of its own, after DROP ROLE or RENAME.
- A session goes on when its role is renamed, and has the new name.
- A user who has no role yet gets the first one of that name.
"""

from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.errors import InvalidAuthorizationError
from dsdb.sql.parse.parser import ParsedStatement
from dsdb.sql.parse.session.settings import DiscardStatement, SetStatement
from dsdb.sql.session.context.counts import database_counts
from dsdb.sql.session.context.services import Services
from dsdb.sql.session.settings.values import RoleIds
from dsdb.sql.session.state.epoch import Epoch
from dsdb.sql.session.state.session_state import SessionState


def begin_epoch(session: SessionState, statement: ParsedStatement | None, catalog: Catalog, services: Services) -> Epoch:
    """Give a session the epoch for the catalogue of its statement, and return it.  Raises InvalidAuthorizationError."""
    context = plan_context(session, statement, catalog)
    settings = session.settings
    stamp = f"{services.epochs.number} {catalog.version} {settings.of_trees} {context}"
    is_guarded = bool(catalog.barriers or services.watches.by_table)
    epoch = Epoch(catalog, stamp, context, is_guarded, database_counts(session, services))
    services.epochs.current.add(epoch)
    if settings.roles_version != catalog.version:
        # Its role was dropped.  This statement may choose another one, but the next must be checked again.
        epoch.catalog = epoch.stamp = None
    session.epoch = epoch
    return epoch


def plan_context(session: SessionState, statement: ParsedStatement | None, catalog: Catalog) -> str:
    """Return all that plans take from a session, after following its roles.  Raises InvalidAuthorizationError."""
    _follow_roles(session, statement, catalog)
    return repr((session.database, session.user, session.temporary.number, session.settings.of_plans, session.random_values is not None))


def _follow_roles(session: SessionState, statement: ParsedStatement | None, catalog: Catalog) -> None:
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
    role_ids = RoleIds(user_id, role_id)
    if settings.roles_version is not None and (user, role, role_ids) == (session.user, settings["role"], settings.role_ids):
        # Each statement of a migration has a version of its own.  New settings would derive all their values again.
        settings.roles_version = catalog.version
    else:
        session.restore_settings(settings.with_roles(user, role, role_ids, catalog.version))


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
