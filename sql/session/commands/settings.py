"""SET, RESET and set_config(), and the settings with which a session begins.

    dsdb ◂ postgres_version ◂ the cluster ◂ ALTER DATABASE ◂ ALTER ROLE ◂ ALTER ROLE … IN DATABASE ◂ the client

Each overrides those before it.

Invariants:
- RESET, RESET ALL and DISCARD ALL return to the settings with which the session began.
- A session acts only as a role that its user is a member of, and changes its user only if a superuser has logged in.
"""

import logging
from collections.abc import Mapping

from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.options.tablespaces import PG_DEFAULT, users_tablespaces
from dsdb.sql.catalog.port import CatalogSnapshot
from dsdb.sql.catalog.rights import acting_role, role_ids
from dsdb.sql.catalog.roles import RoleDescriptor
from dsdb.sql.errors import (
    ActiveTransactionError,
    FeatureNotSupportedError,
    InsufficientPrivilegeError,
    InvalidParameterError,
    NoActiveTransactionError,
    SqlError,
    UnchangeableSettingError,
)
from dsdb.sql.parse.session.settings import SetStatement
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.settings.kinds import OWN_SETTING, SETTINGS
from dsdb.sql.session.settings.values import DATABASE_SETTINGS, SUPERUSER_SETTINGS, RoleIds, memory_limits
from dsdb.sql.session.state.result import Notice, Result
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.types.encodings import converting_encoding

_LOG = logging.getLogger(__name__)
_LOCAL_OUTSIDE = Notice("SET LOCAL can only be used in transaction blocks", NoActiveTransactionError.sqlstate, "WARNING")


class MissingRoleError(InvalidParameterError):
    """The role that a setting names does not exist, at least in this version of the catalogue."""


class SetPlan:
    """A planned SET or RESET."""

    is_writing = is_reading = False

    def __init__(self, statement: SetStatement) -> None:
        self._statement = statement

    async def run(self, execution: Execution) -> Result:
        """Change the setting."""
        statement, session = self._statement, execution.session
        name, value = statement.name, session.setting(statement.name) if statement.is_current else statement.value
        if statement.is_local and not execution.is_in_txn_block:
            return Result("SET", notices=(_LOCAL_OUTSIDE,))
        if name == "all" and value is None:
            session.reset_settings()
        else:
            change_setting(execution, name, value, is_local=statement.is_local)
            if value is not None and SETTINGS.get(name.lower(), OWN_SETTING).is_ignored(name, value):
                return Result("SET", notices=(Notice(f'parameter "{name}" has no effect in dsdb'),))
        return Result("RESET" if statement.is_reset else "SET")


def change_setting(execution: Execution, name: str, value: str | None, *, is_local: bool) -> None:
    """Change any setting; None resets it.  Raises InsufficientPrivilegeError, and as `SessionState.change_setting` does."""
    session, key = execution.session, name.lower()
    match key:
        case "role":
            _check_identity_open(execution, key)
            _change_role(session, execution.catalog, value, is_local=is_local)
        case "session_authorization":
            _check_identity_open(execution, key)
            _change_user(session, execution.catalog, value, is_local=is_local)
        case "transaction_read_only":
            _change_read_only(session, SETTINGS[key].checked(key, value or session.settings["default_transaction_read_only"]) == "on")
        case "transaction_deferrable":
            deferrable = SETTINGS[key].checked(key, value or session.settings["default_transaction_deferrable"])
            if session.transaction is not None:
                session.transaction.deferrable = deferrable
        case "transaction_isolation":
            level = session.settings.default_level if value is None else SETTINGS[key].checked(key, value)
            if session.transaction is not None:
                session.transaction.set_level(level, session.settings)
        case _:
            check_may_set(key, acting_role(execution.catalog, session.current_user))
            _check_value(session, execution.catalog, key, value, is_local=is_local)
            session.change_setting(name, value, is_local=is_local)


def check_may_set(name: str, role: RoleDescriptor, *, is_for_database: bool = False) -> None:
    """Check that a role may give a setting a value, also for later sessions or for a function.  Raises SqlErrors."""
    if name.lower() not in SUPERUSER_SETTINGS:
        return
    if name.lower() in DATABASE_SETTINGS and not is_for_database:
        raise UnchangeableSettingError(f'parameter "{name.lower()}" can only be set for a database', hint="Use ALTER DATABASE ... SET.")
    if not role.is_superuser:
        raise InsufficientPrivilegeError(f'permission denied to set parameter "{name.lower()}"', hint="It takes a superuser.")


def _check_identity_open(execution: Execution, key: str) -> None:
    """Refuse a change of the role or the user while code runs with the privileges of its owner."""
    nesting = execution.attempt.nesting
    if nesting is not None and (nesting.security_definers or nesting.restrictions):
        place = "security-restricted operation" if nesting.restrictions else "security-definer function"
        raise InsufficientPrivilegeError(f'cannot set parameter "{key}" within {place}')


def _change_role(session: SessionState, catalog: CatalogSnapshot, value: str | None, *, is_local: bool) -> None:
    """Run SET ROLE."""
    # The role with which the session began was checked for the user who logged in.
    first = session.defaults["role"] if session.user == session.login_user else "none"
    role = first if value is None else value
    found = _taken_role(catalog, session.user, role)
    session.act_as(session.user, role, _ids_with(session, role, found), is_superuser=found.is_superuser, is_local=is_local)


def _change_user(session: SessionState, catalog: CatalogSnapshot, value: str | None, *, is_local: bool) -> None:
    """Run SET SESSION AUTHORIZATION."""
    user = session.login_user if value is None else value
    found = acting_role(catalog, user) if user == session.login_user else _role_named(catalog, user)
    if user != session.login_user and not acting_role(catalog, session.login_user).is_superuser:
        raise InsufficientPrivilegeError(f'permission denied to set session authorization "{user}"', hint="It takes a superuser.")
    session.act_as(user, "none", _ids_of(user, found), is_superuser=found.is_superuser, is_local=is_local)


def _check_value(session: SessionState, catalog: Catalog, key: str, value: str | None, *, is_local: bool) -> None:
    """Refuse a value that the catalogue, the open transaction or the protocol of the session rules out."""
    match key:
        case "default_tablespace" if value:
            if value not in [each.name for each in (PG_DEFAULT, *users_tablespaces(catalog))]:
                detail = f'Tablespace "{value}" does not exist.'
                raise InvalidParameterError(f'invalid value for parameter "{key}": "{value}"', detail=detail)
        case "isolation_mode" if is_local:
            _check_mode_open(session, session.defaults[key] if value is None else SETTINGS[key].checked(key, value))
        case "client_encoding" if value and not session.is_postgres_client:
            if converting_encoding(SETTINGS[key].checked(key, value)):
                message = f'parameter "{key}" does not support the value "{value}"'
                raise FeatureNotSupportedError(message, hint="dsdb's protocol uses UTF8.")


def _check_mode_open(session: SessionState, mode: str) -> None:
    """Refuse a mode for the open transaction alone if that already runs in the other one."""
    if session.transaction is not None and session.transaction.is_postgres_mode == (mode != "postgres"):
        raise ActiveTransactionError("SET LOCAL isolation_mode must be called before any query")


def _ids_of(user: str, found: RoleDescriptor) -> RoleIds:
    """Return the ids of a user without SET ROLE.  found: the role that the user acts as, which is root if the user has none."""
    return RoleIds(found.role_id if found.name == user else None)


def _ids_with(session: SessionState, role: str, found: RoleDescriptor) -> RoleIds:
    return RoleIds(session.settings.role_ids.user, None if role == "none" else found.role_id)


def _change_read_only(session: SessionState, is_read_only: bool) -> None:
    transaction = session.transaction
    if transaction is not None:
        if transaction.read_only and not is_read_only and transaction.has_queried:
            raise ActiveTransactionError("transaction read-write mode must be set before any query")
        transaction.read_only = is_read_only


def _role_named(catalog: CatalogSnapshot, name: str) -> RoleDescriptor:
    role = catalog.role(name)
    if role is None:
        raise MissingRoleError(f'role "{name}" does not exist')
    return role


def _taken_role(catalog: CatalogSnapshot, user: str, name: str) -> RoleDescriptor:
    """Return the role that a user has after SET ROLE.  Raises InvalidParameterError, InsufficientPrivilegeError."""
    own = acting_role(catalog, user)
    role = own if name == "none" else _role_named(catalog, name)
    if not own.is_superuser and role.role_id not in role_ids(catalog, own, is_inherited=False, can_set=True):
        raise InsufficientPrivilegeError(f'permission denied to set role "{name}"')
    return role


def begin_settings(
    session: SessionState,
    role: RoleDescriptor,
    catalog: CatalogSnapshot | None,
    *,
    of_cluster: Mapping[str, str],
    of_client: Mapping[str, str],
) -> None:
    """Give a new session its settings.  A stored one that is no longer valid is left out.  Raises SqlErrors about those of the client.

    catalog: None if it cannot be read now.
    """
    database = None if catalog is None else catalog.database(session.database)
    stored = {
        "configuration file": tuple(of_cluster.items()),
        "database": () if database is None else database.settings,
        "user": role.settings,
        "database user": () if database is None else role.settings_in(database.database_id),
    }
    if database is not None:
        session.begin_in(database)
    session.begin_as("none", _ids_of(session.user, role), is_superuser=role.is_superuser)
    for source, settings in stored.items():
        for name, value in settings:
            try:
                _begin_with(session, catalog, name, value, source)
            except SqlError as error:
                _LOG.warning("a stored setting of role %s in database %s is left out: %s", session.user, session.database, error)
    session.memory_limits = memory_limits(role, None if database is None else database.database_id)
    for name, value in of_client.items():
        check_may_set(name, role)
        _begin_with(session, catalog, name, value, "client")
    if "postgres_version" in session.sources:
        session.begin_as_version()


def _begin_with(session: SessionState, catalog: CatalogSnapshot | None, name: str, value: str, source: str) -> None:
    if name.lower() == "role" and catalog is not None:
        found = _taken_role(catalog, session.user, value)
        session.begin_as(value, _ids_with(session, value, found), is_superuser=found.is_superuser)
    else:
        session.begin_with(name, value, source)
