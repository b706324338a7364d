"""PostgreSQL's predefined roles, which every catalogue finds by name and by id.

Invariants:
- They are not stored, so nobody can change or drop them.  Descriptors name them in grants, policies and memberships like other roles.
- Their ids follow from PostgreSQL's oids, and are negative.  So they mean the same in every cluster, and a restore keeps them.

Not here: the rights that they give (`rights`, and the callers of `Access.has_role`).
"""

from dsdb.sql.catalog.object_ids import DATABASE_OWNER, descriptor_id
from dsdb.sql.catalog.roles import Membership, RoleDescriptor
from dsdb.sql.errors import ReservedNameError


def _role(oid: int, name: str, *groups: RoleDescriptor) -> RoleDescriptor:
    return RoleDescriptor(role_id=descriptor_id(oid), name=name, member_of=tuple([Membership(group.role_id) for group in groups]))


CHECKPOINT = _role(4_544, "pg_checkpoint")
MAINTAIN = _role(6_337, "pg_maintain")
READ_ALL_DATA = _role(6_181, "pg_read_all_data")
READ_ALL_STATS = _role(3_375, "pg_read_all_stats")
SIGNAL_BACKEND = _role(4_200, "pg_signal_backend")
WRITE_ALL_DATA = _role(6_182, "pg_write_all_data")
_READ_ALL_SETTINGS = _role(3_374, "pg_read_all_settings")
_STAT_SCAN_TABLES = _role(3_377, "pg_stat_scan_tables")

PREDEFINED_ROLES = (
    CHECKPOINT,
    DATABASE_OWNER,
    _role(4_571, "pg_execute_server_program"),
    _role(3_373, "pg_monitor", _READ_ALL_SETTINGS, READ_ALL_STATS, _STAT_SCAN_TABLES),
    READ_ALL_DATA,
    _READ_ALL_SETTINGS,
    READ_ALL_STATS,
    _role(4_569, "pg_read_server_files"),
    SIGNAL_BACKEND,
    _STAT_SCAN_TABLES,
    WRITE_ALL_DATA,
    _role(4_570, "pg_write_server_files"),
)
"""Ordered by name.  Those without a public constant permit things that dsdb lacks, or that every role may do."""
NEWER_ROLES = (
    _role(6_304, "pg_create_subscription"),
    MAINTAIN,
    _role(6_392, "pg_signal_autovacuum_worker"),
    _role(4_550, "pg_use_reserved_connections"),
)
"""Those that PostgreSQL 18 adds.  Only superusers create subscriptions."""
PREDEFINED_BY_NAME = {role.name: role for role in PREDEFINED_ROLES + NEWER_ROLES}
PREDEFINED_BY_ID = {role.role_id: role for role in PREDEFINED_ROLES + NEWER_ROLES}


def check_not_predefined(role: RoleDescriptor) -> None:
    """Check that a role can be changed.  Raises ReservedNameError."""
    if role.role_id in PREDEFINED_BY_ID:
        raise ReservedNameError(f'role name "{role.name}" is reserved', detail="Predefined roles cannot be changed.")
