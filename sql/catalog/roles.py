"""Roles, and the rights that they have on objects, as the catalogue stores them.

    RoleDescriptor ─ member_of ─▶ other roles, whose rights it has too
    Grant                         on a descriptor: what a role may do with the object, or with one of its columns

Invariants:
- Role `root` exists in every cluster and may do everything.  Its id is 0, the default owner, so it owns all that older versions created.
- A stored password is a SCRAM-SHA-256 verifier, from which nobody can log in.

Not here: whether a statement may run (`rights`).
"""

import enum

import msgspec

ROOT_ID = 0
PUBLIC_ID = -1
"""Stands for all roles, in grants."""
OWNER_ID = -2
"""Stands for the owner of an object, and superusers, as those who have granted rights on it."""


class Right(enum.IntFlag):
    """What a role may do with an object.  The numbers are stored."""

    SELECT = 1
    INSERT = 2
    UPDATE = 4
    DELETE = 8
    TRUNCATE = 16
    REFERENCES = 32
    TRIGGER = 64
    USAGE = 128
    CREATE = 256
    CONNECT = 512
    TEMPORARY = 1024
    EXECUTE = 2048
    MAINTAIN = 4096


class Grant(msgspec.Struct, frozen=True, array_like=True):
    """Rights of a role on an object.

    role_id: PUBLIC_ID for all roles; rights: bits of `Right`; grantable: those WITH GRANT OPTION; column_id: 0 for the whole object;
    grantor_id: who has granted them, OWNER_ID or a role that has them WITH GRANT OPTION.
    """

    role_id: int
    rights: int
    grantable: int = 0
    column_id: int = 0
    grantor_id: int = OWNER_ID


TYPE_GRANTS = (Grant(PUBLIC_ID, Right.USAGE),)
"""The grants of a new type."""


class DefaultGrant(msgspec.Struct, frozen=True, array_like=True):
    """Rights on all objects that a role will create (ALTER DEFAULT PRIVILEGES).

    kind: `table`, `sequence`, `schema`, `routine` or `type`; schema_id: where, 0 for `public`, None for all schemas.  One for PUBLIC in all
    schemas replaces the right that PUBLIC has on new routines and types, so it may be without rights.
    """

    creator_id: int
    kind: str
    schema_id: int | None
    grant: Grant


class Membership(msgspec.Struct, frozen=True, array_like=True):
    """A role that another one is a member of.  is_admin: the member may grant it to others."""

    role_id: int
    is_admin: bool = False
    inherits: bool | None = None
    """Whether the member has its rights without SET ROLE; None: as the member's attribute says."""
    can_set: bool = True
    """Whether the member may take it by SET ROLE, and give objects to it."""


class RoleDescriptor(msgspec.Struct, frozen=True, kw_only=True):
    """A role: a user if it may log in, else a group."""

    role_id: int
    name: str
    can_login: bool = False
    is_superuser: bool = False
    creates_databases: bool = False
    creates_roles: bool = False
    inherits: bool = True
    """Whether it has the rights of its groups without SET ROLE."""
    bypasses_policies: bool = False
    connections_max: int = -1
    """Sessions that it may have in the cluster; -1: no limit."""
    valid_until: int | None = None
    """When its password expires, in microseconds since the epoch."""
    password: str | None = None
    """The verifier of its password."""
    member_of: tuple[Membership, ...] = ()
    settings: tuple[tuple[str, str], ...] = ()
    """Settings of its new sessions, by ALTER ROLE … SET."""
    comment: str | None = None
    has_outlived_role: bool = False
    """Of root: whether a role has been dropped.  Then users without a role stay refused, even if root is the only role left."""
    database_settings: tuple[tuple[int, str, str], ...] = ()
    """Settings of its new sessions in one database, each with the database's id.  Those of a dropped database have no effect."""
    replicates: bool = False
    """Whether it may use replication slots, as superusers may."""

    def inherits_by(self, membership: Membership) -> bool:
        """Tell whether it has the rights of one of its groups without SET ROLE."""
        return self.inherits if membership.inherits is None else membership.inherits

    def settings_in(self, database_id: int) -> tuple[tuple[str, str], ...]:
        """Return the settings of ALTER ROLE … IN DATABASE."""
        return tuple([(name, value) for place, name, value in self.database_settings if place == database_id])


ROOT = RoleDescriptor(
    role_id=ROOT_ID, name="root", can_login=True, is_superuser=True, creates_databases=True, creates_roles=True, bypasses_policies=True
)
"""The first administrator, as every cluster has it until ALTER ROLE changes it."""
