"""What a user may do, by a version of the catalogue.

    Access(catalog, user) ─ check(table, SELECT, columns) ─▶ nothing, or InsufficientPrivilegeError

Invariants:
- While `root` is the only role, every user acts as `root`: in clusters without roles, all users may do everything, as in earlier versions.
- A role has its own rights, those of the groups that it inherits from, and those of PUBLIC.  A superuser has all.
- The owner of an object has all rights on it.
- Within a database, its owner also has the rights of pg_database_owner.
"""

from collections.abc import Collection, Iterable
from functools import cached_property
from typing import TypeAlias

from dsdb.sql.catalog.code.member import Member
from dsdb.sql.catalog.code.routines import UNTRUSTED_LANGUAGES
from dsdb.sql.catalog.descriptors import IMPLICIT_DATABASE, DatabaseDescriptor, SchemaDescriptor, SequenceDescriptor, TableDescriptor
from dsdb.sql.catalog.object_ids import DATABASE_OWNER
from dsdb.sql.catalog.port import CatalogSnapshot
from dsdb.sql.catalog.postgres_versions import PostgresVersion
from dsdb.sql.catalog.predefined_roles import MAINTAIN, NEWER_ROLES, PREDEFINED_ROLES, READ_ALL_DATA, WRITE_ALL_DATA
from dsdb.sql.catalog.roles import PUBLIC_ID, ROOT, Grant, Right, RoleDescriptor
from dsdb.sql.errors import InsufficientPrivilegeError, InvalidAuthorizationError

InSchema: TypeAlias = TableDescriptor | SequenceDescriptor | Member
Owned: TypeAlias = InSchema | SchemaDescriptor | DatabaseDescriptor

EVERY_RIGHT = ~Right(0)
_ON_ALL_RELATIONS = {READ_ALL_DATA.role_id: Right.SELECT, WRITE_ALL_DATA.role_id: Right.INSERT | Right.UPDATE | Right.DELETE}
"""The rights of predefined roles on all tables, views and sequences.  These roles also have USAGE on all schemas."""


def all_roles(catalog: CatalogSnapshot, postgres: PostgresVersion) -> tuple[RoleDescriptor, ...]:
    """List the predefined roles, and then the stored ones.  As PostgreSQL 15, newer ones are listed once they have members."""
    stored = catalog.roles()
    groups = {each.role_id for role in stored for each in role.member_of}
    return (*PREDEFINED_ROLES, *[role for role in NEWER_ROLES if postgres.has_newer_catalog or role.role_id in groups], *stored)


def acting_role(catalog: CatalogSnapshot, user: str) -> RoleDescriptor:
    """Return the role that a user acts as.  Raises InvalidAuthorizationError if the user has none."""
    found = catalog.role(user)
    if found is None and has_only_root(catalog):
        return ROOT
    if found is None:
        raise InvalidAuthorizationError(f'role "{user}" does not exist', hint="CREATE ROLE ... LOGIN makes one.")
    return found


def has_only_root(catalog: CatalogSnapshot) -> bool:
    """Tell whether nobody has created a role yet."""
    roles = catalog.roles()
    return len(roles) == 1 and not roles[0].has_outlived_role


def role_ids(catalog: CatalogSnapshot, role: RoleDescriptor, *, is_inherited: bool = True, can_set: bool = False) -> frozenset[int]:
    """Return the ids of a role and of the groups that it is in, directly or not.

    is_inherited: only those whose rights it has without SET ROLE.  can_set: only those that it may take by SET ROLE.
    """
    found = {role.role_id}
    following = [role]
    while following:
        member = following.pop()
        for membership in member.member_of:
            if (is_inherited and not member.inherits_by(membership)) or (can_set and not membership.can_set):
                continue
            group = catalog.role_by_id(membership.role_id)
            if group is not None and group.role_id not in found:
                found.add(group.role_id)
                following.append(group)
    return frozenset(found)


def administers(catalog: CatalogSnapshot, role: RoleDescriptor, group: RoleDescriptor) -> bool:
    """Tell whether a role, or one whose rights it has, has ADMIN OPTION on a group."""
    members = filter(None, map(catalog.role_by_id, role_ids(catalog, role)))
    return any(each.is_admin and each.role_id == group.role_id for member in members for each in member.member_of)


class Access:
    """What a user, or a role, may do.  extension_schema_id: as in `Settings`."""

    def __init__(self, catalog: CatalogSnapshot, user: str, role: RoleDescriptor | None = None, extension_schema_id: int = 0) -> None:
        self._extension_schema_id = extension_schema_id
        self._catalog = catalog
        self._user = user
        self._role = role

    @cached_property
    def role(self) -> RoleDescriptor:
        """The role that the user acts as.  Raises InvalidAuthorizationError if the user has none."""
        return self._role or acting_role(self._catalog, self._user)

    @cached_property
    def ids(self) -> frozenset[int]:
        """The roles whose rights the user has."""
        return role_ids(self._catalog, self.role)

    def ids_in(self, database_id: int) -> frozenset[int]:
        """Return the roles whose rights the user has within a database."""
        database = self._catalog.database_by_id(database_id)
        return self.ids | {DATABASE_OWNER.role_id} if database is not None and database.owner_id in self.ids else self.ids

    def has_role(self, role: RoleDescriptor) -> bool:
        """Tell whether the user has the rights of a role."""
        return self.owns(role.role_id)

    def of_role(self, role_id: int) -> "Access":
        """Return what another role may do; a role that was dropped may do nothing."""
        role = self._catalog.role_by_id(role_id)
        return Access(self._catalog, "", role or RoleDescriptor(role_id=role_id, name=f"role {role_id}"))

    def may_act_for(self, ids: Iterable[int]) -> bool:
        """Tell whether the user has the rights of some roles, or could get them by SET ROLE."""
        return self.role.is_superuser or (self.ids | role_ids(self._catalog, self.role, is_inherited=False, can_set=True)).issuperset(ids)

    def owns(self, owner_id: int) -> bool:
        """Tell whether the user may do what only the owner of an object may."""
        return self.role.is_superuser or owner_id in self.ids

    def rights(self, held: Owned, column_id: int = 0, *, to_grant: bool = False) -> Right:
        """Return the rights on an object; with `column_id`, those on this column of a table.  to_grant: as for `granted`."""
        if self._extension_schema_id and getattr(held, "schema_id", 0) == self._extension_schema_id:
            return EVERY_RIGHT
        found = self.granted(held.owner_id, held.grants, column_id, to_grant=to_grant, database_id=held.database_id)
        for role_id, rights in () if to_grant or found == EVERY_RIGHT else _ON_ALL_RELATIONS.items():
            if role_id in self.ids and not isinstance(held, DatabaseDescriptor | Member):
                found |= Right.USAGE if isinstance(held, SchemaDescriptor) else rights
        if not to_grant and found != EVERY_RIGHT and MAINTAIN.role_id in self.ids and isinstance(held, TableDescriptor):
            found |= Right.MAINTAIN
        return found

    def granted(self, owner_id: int, grants: Iterable[Grant], column_id: int = 0, *, to_grant: bool = False, database_id: int = 0) -> Right:
        """Return the rights that an owner and grants give in a database.  to_grant: only those that the user may grant to others."""
        if self.owns(owner_id):
            return EVERY_RIGHT
        found = Right(0)
        for grant in grants:
            ids = self.ids_in(database_id) if grant.role_id == DATABASE_OWNER.role_id else self.ids
            if (grant.role_id == PUBLIC_ID or grant.role_id in ids) and grant.column_id in (0, column_id):
                found |= Right(grant.grantable if to_grant else grant.rights)
        return found

    def schema_rights(self, held: InSchema) -> Right:
        """Return the rights on the schema that an object is in."""
        schema = self._catalog.schema_by_id(held.schema_id) if held.schema_id else None
        if schema is not None:
            return EVERY_RIGHT if schema.is_temporary else self.rights(schema)
        return self.public_rights(held.database_id)

    def public_rights(self, database_id: int, *, to_grant: bool = False) -> Right:
        """Return the rights on schema `public` of a database."""
        implicit = IMPLICIT_DATABASE if database_id == IMPLICIT_DATABASE.database_id else None
        database = self._catalog.database_by_id(database_id) or implicit
        if database is None:
            return EVERY_RIGHT
        found = self.granted(database.owner_of_public, database.public_grants, to_grant=to_grant, database_id=database_id)
        return found if to_grant or found == EVERY_RIGHT or self.ids.isdisjoint(_ON_ALL_RELATIONS) else found | Right.USAGE

    def owns_schema(self, database_id: int, schema_id: int) -> bool:
        """Tell whether the user owns a schema, and so may drop all that is in it.  schema_id: 0 for `public`."""
        if schema_id:
            return (schema := self._catalog.schema_by_id(schema_id)) is not None and self.owns(schema.owner_id)
        return (database := self._catalog.database_by_id(database_id)) is not None and self.owns(database.owner_of_public)

    def may(self, held: InSchema, right: Right) -> bool:
        """Tell whether the user has a right on a whole table or sequence, and may use its schema."""
        if self.role.is_superuser:
            return True
        return bool(self.rights(held) & right) and bool(self.schema_rights(held) & Right.USAGE)

    def check(self, held: InSchema, right: Right, column_ids: Collection[int] = ()) -> None:
        """Check a right on a sequence or table, or on some of its columns, and USAGE on its schema.  Without columns, any will do.

        Raises InsufficientPrivilegeError.
        """
        self.check_schema(held)
        self.check_reached(held, right, column_ids)

    def check_schema(self, held: InSchema) -> None:
        """Check that the user may name the objects in the schema of this one.  Raises InsufficientPrivilegeError."""
        if not self.role.is_superuser and not self.schema_rights(held) & Right.USAGE:
            schema = self._catalog.schema_by_id(held.schema_id)
            raise InsufficientPrivilegeError(f"permission denied for schema {'public' if schema is None else schema.name}")

    def check_reached(self, held: InSchema, right: Right, column_ids: Collection[int] = ()) -> None:
        """Do the same as `check` for an object that a view, a policy, a default or a foreign key leads to, which needs no USAGE."""
        if self.rights(held) & right:
            return
        if isinstance(held, TableDescriptor):
            allowed = {column.column_id for column in held.columns if self.rights(held, column.column_id) & right}
            if allowed and allowed.issuperset(column_ids):
                return
        raise denied(held)

    def is_filtered(self, table: TableDescriptor) -> bool:
        """Tell whether the user sees and writes only rows that the table's policies allow."""
        if not table.has_row_security or self.role.is_superuser or self.role.bypasses_policies:
            return False
        return table.forces_row_security or not self.owns(table.owner_id)

    def may_read(self, table: TableDescriptor, column_ids: Collection[int] = ()) -> bool:
        """Tell whether the user may read some columns in all rows, or all columns without them."""
        if self.is_filtered(table) or not self.schema_rights(table) & Right.USAGE:
            return False
        if self.rights(table) & Right.SELECT:
            return True
        return bool(column_ids) and all(self.rights(table, column_id) & Right.SELECT for column_id in column_ids)

    def check_owner(self, held: Owned) -> None:
        """Check that the user owns an object, or the schema that it is in.  Raises InsufficientPrivilegeError."""
        if not self.owns(held.owner_id):
            raise InsufficientPrivilegeError(f"must be owner of {kind_of_owned(held)} {held.name}")

    def maintains(self, held: Owned) -> bool:
        """Tell whether the user may run ANALYZE, VACUUM, REINDEX, CLUSTER and REFRESH on a relation."""
        return bool(self.rights(held) & Right.MAINTAIN)

    def check_maintains(self, held: Owned) -> None:
        """Check the same.  Raises InsufficientPrivilegeError."""
        if not self.maintains(held):
            self.check_owner(held)

    def check_language(self, language: str, database: DatabaseDescriptor) -> None:
        """Check that the user may give a database code in a language.  Raises InsufficientPrivilegeError."""
        if self.role.is_superuser:
            return
        entry = database.language(language)
        if language in UNTRUSTED_LANGUAGES or not self.granted(entry.owner_id, entry.grants, database_id=database.database_id):
            raise InsufficientPrivilegeError(f"permission denied for language {language}")

    def check_database(self, database: DatabaseDescriptor) -> None:
        """Check that the user may connect to a database.  Raises InsufficientPrivilegeError."""
        if not self.role.is_superuser and not self.rights(database) & Right.CONNECT:
            raise InsufficientPrivilegeError(
                f'permission denied for database "{database.name}"', detail="User does not have CONNECT privilege."
            )


def denied(held: Owned) -> InsufficientPrivilegeError:
    """Return the error for a missing right on an object."""
    return InsufficientPrivilegeError(f"permission denied for {kind_of_owned(held)} {held.name}")


def kind_of_owned(held: Owned) -> str:
    """Return what an object is, as messages name it."""
    match held:
        case DatabaseDescriptor():
            return "database"
        case SchemaDescriptor():
            return "schema"
        case SequenceDescriptor():
            return "sequence"
        case Member():
            return held.noun
        case _:
            return "table" if held.query is None else "materialized view" if held.is_materialized else "view"


__all__ = [
    "EVERY_RIGHT",
    "Access",
    "InSchema",
    "Owned",
    "acting_role",
    "administers",
    "all_roles",
    "denied",
    "has_only_root",
    "kind_of_owned",
    "role_ids",
]
