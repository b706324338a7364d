"""Memory settings that are stored for a role.  They are limits: the role may lower them, and only an administrator raises them."""

import contextlib
from collections.abc import Mapping

from dsdb.sql.catalog.roles import RoleDescriptor
from dsdb.sql.errors import InsufficientPrivilegeError, InvalidParameterError
from dsdb.sql.session.state.setting_kinds import SETTINGS

_NAMES = ("session_memory", "statement_memory")


def memory_limits(role: RoleDescriptor, database_id: int | None) -> dict[str, int]:
    """Return the limits of a role's sessions in a database, in kB by name.  database_id: None for one without settings of its own."""
    stored = dict(role.settings) | dict(() if database_id is None else role.settings_in(database_id))
    values: dict[str, int] = {}
    for name in _NAMES:
        # A stored value that is no longer valid has no effect on sessions either.
        with contextlib.suppress(InvalidParameterError):
            values[name] = int(SETTINGS[name].checked(name, stored.get(name, "0")))
    return {} if role.is_superuser else {name: value for name, value in values.items() if value}


def check_within(limits: Mapping[str, int], name: str, value: int) -> None:
    """Check a value in kB, 0 for no limit.  Raises InsufficientPrivilegeError."""
    if name in limits and not 0 < value <= limits[name]:
        raise InsufficientPrivilegeError(
            f'permission denied to raise "{name}" above {SETTINGS[name].shown(str(limits[name]))}, the limit of the role',
            hint="An administrator can change it with ALTER ROLE ... SET.",
        )


def check_not_raised(old: RoleDescriptor, new: RoleDescriptor) -> None:
    """Check that a change of a role raises none of its limits, in any database.  Raises InsufficientPrivilegeError."""
    for database_id in (None, *[each[0] for each in (*old.database_settings, *new.database_settings)]):
        limits, values = memory_limits(old, database_id), memory_limits(new, database_id)
        for name in limits:
            check_within(limits, name, values.get(name, 0))
