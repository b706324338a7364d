"""Checks that a user may make a change of the catalogue, and makes the user's role the owner of new objects.

Every schema change of a session passes here once, after it has edited the catalogue and before it is published.  So by default only owners
may make a new kind of change.

Invariants:
- A user creates objects in schemas on which he has CREATE, and changes or drops those that he owns.  A schema's owner may drop its objects.
- `editor.excused` names changes that follow from others (CASCADE), or for which the statement has checked another right.
- An enum that was created in a cluster of version 1 or 2 has no owner until OWNER TO gives it one.  Every role with CREATE on schema
  `public` may alter and drop it, as in the versions that created it.
- A role gives an object only to itself or to a role that it is a member of, so nobody gets objects against his will.
- A user makes an object depend on a type only with USAGE on it.
- No object that other sessions see depends on a temporary one.  A new routine or type that does is temporary itself, in any schema:
  PostgreSQL would drop it at the end of the session.
"""

from collections.abc import Awaitable, Callable
from typing import Any

import msgspec

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.context.session import Session
from dsdb.sql.catalog.catalog import AnyDescriptor, Catalog, key_of
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.code.extensions import PG_CRON, fixed_extension
from dsdb.sql.catalog.code.member import Member
from dsdb.sql.catalog.code.named_types import id_of_type, named_types_of
from dsdb.sql.catalog.descriptors import DatabaseDescriptor, SchemaDescriptor, SequenceDescriptor, TableDescriptor
from dsdb.sql.catalog.object_ids import DATABASE_OWNER
from dsdb.sql.catalog.released import cron_privileges
from dsdb.sql.catalog.rights import Access, denied, has_only_root, role_ids
from dsdb.sql.catalog.roles import PUBLIC_ID, ROOT_ID, Grant, Right, RoleDescriptor
from dsdb.sql.catalog.stored.needed_ids import needed_ids, place_and_name
from dsdb.sql.ddl.core.partition_rules import check_partition_change
from dsdb.sql.errors import FeatureNotSupportedError, InsufficientPrivilegeError, UndefinedObjectError
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.types.enum_labels import EnumLabels

with deferrable_imports():
    from dsdb.sql.bind.definitions.virtual_columns import check_virtual_columns
    from dsdb.sql.catalog.transition import decode_target

TYPE_FIELDS = ("types", "type_owners", "type_comments", "type_grants")
"""The lists of a database's descriptor that have entries for its enums."""
PRESENT_USER = frozenset({"current_user", "session_user", "current_role"})
"""Words for the user in place of a role's name."""


def checked(edit: Callable[[CatalogEditor], Awaitable[None]], session: SessionState) -> Callable[[CatalogEditor], Awaitable[None]]:
    """Return an edit that also checks its changes, and commits only while the session has its locks."""

    async def run(editor: CatalogEditor) -> None:
        await edit(editor)
        check_changes(editor, session)
        editor.before_commit = lambda _: session.locks.deadline_under(editor.catalog)

    return run


def check_changes(editor: CatalogEditor, session: SessionState) -> None:
    """Check an editor's changes, and set the owner of new objects.  Raises InsufficientPrivilegeError."""
    access = Access(editor.catalog, session.current_user)
    for key, (old, new) in list(editor.changes.items()):
        if isinstance(old, TableDescriptor) and isinstance(new, TableDescriptor):
            check_partition_change(old, new, editor)
        if isinstance(new, TableDescriptor | SchemaDescriptor):
            _check_cron_member(old, new, editor.catalog)
        if isinstance(old or new, RoleDescriptor) or key in editor.excused:
            continue
        if old is not None:
            _check_change(old, new, access, editor)
        elif new is not None:
            _check_new(new, access, editor)
            editor.changes[key] = (None, _owned(new, _owner_of_its_table(new, editor) or access.role, editor.catalog))
    check_dependencies(editor, access)
    _store_cron_privileges(editor)


def _store_cron_privileges(editor: CatalogEditor) -> None:
    """Store the corrected privileges of pg_cron with the first change of one.  Otherwise the next load would undo a GRANT to PUBLIC."""
    for key, (old, new) in list(editor.changes.items()):
        if not isinstance(new, TableDescriptor | SequenceDescriptor | Member) or getattr(old, "grants", new.grants) == new.grants:
            continue
        extension = fixed_extension(editor.catalog, new.database_id, PG_CRON)
        if extension is not None and not extension.revision and key[1] in extension.member_ids:
            for member in cron_privileges.members_of(editor.catalog, extension):
                if key_of(member) not in editor.changes:
                    editor.put(cron_privileges.corrected(member))
            editor.put(msgspec.structs.replace(extension, revision=cron_privileges.REVISION))


def _check_cron_member(old: AnyDescriptor | None, new: TableDescriptor | SchemaDescriptor, catalog: Catalog) -> None:
    """Refuse changes that would let the scheduler, which uses the tables of pg_cron by name and as root, run a user's code."""
    if (extension := fixed_extension(catalog, new.database_id, PG_CRON)) is None:
        return
    final = decode_target(new.pending[-1].target) if isinstance(new, TableDescriptor) and new.pending else new
    if isinstance(final, TableDescriptor) and any(key.parent_id in extension.member_ids for key in final.foreign_keys):
        raise FeatureNotSupportedError("a foreign key cannot refer to a table of extension pg_cron")
    fixed = ("name", "schema_id", "owner_id", "triggers") if key_of(new)[1] in extension.member_ids else ()
    if any(getattr(old, name, None) != getattr(final, name, None) for name in fixed):
        raise FeatureNotSupportedError("the names, owners and triggers of the objects of extension pg_cron cannot be changed")


def _owner_of_its_table(new: AnyDescriptor, editor: CatalogEditor) -> RoleDescriptor | None:
    """Return the owner of the existing table to which a new sequence belongs.  A superuser or a member of that role may be adding it."""
    if not isinstance(new, SequenceDescriptor) or (old := editor.catalog.table_by_id(new.owner_table_id or 0)) is None:
        return None
    table = editor.changes.get(key_of(old), (old, old))[1]
    owner = editor.catalog.descriptor("role", table.owner_id) if isinstance(table, TableDescriptor) else None
    return owner if isinstance(owner, RoleDescriptor) else None


def _owned(new: Any, role: RoleDescriptor, catalog: Catalog) -> Any:
    """Return a new object with its owner, and with the rights that its creator has decided on by ALTER DEFAULT PRIVILEGES."""
    owner_id = role.role_id if new.owner_id == ROOT_ID else new.owner_id
    database = None if isinstance(new, DatabaseDescriptor) else catalog.descriptor("database", new.database_id)
    grants = new.grants
    if isinstance(database, DatabaseDescriptor):
        # TABLES are also views.
        kind = new.NAME_SPACE if isinstance(new, Member) else key_of(new)[0]
        grants = first_grants(grants, kind, new.schema_id, role, database)
    return new if (owner_id, grants) == (new.owner_id, new.grants) else msgspec.structs.replace(new, owner_id=owner_id, grants=grants)


def first_grants(
    usual: tuple[Grant, ...], kind: str, schema_id: int, role: RoleDescriptor, database: DatabaseDescriptor
) -> tuple[Grant, ...]:
    """Return the grants of an object that a role creates.  usual: those without default privileges; kind: as of `DefaultGrant`."""
    found = [each for each in database.default_grants if (each.creator_id, each.kind) == (role.role_id, kind)]
    replaced = {each.grant.role_id for each in found if each.schema_id is None}
    given = [each.grant for each in found if each.schema_id in (None, schema_id)]
    if not given:
        return usual
    merged: dict[int, Grant] = {}
    for grant in [*[each for each in usual if each.role_id not in replaced], *given]:
        known = merged.get(grant.role_id, Grant(grant.role_id, 0))
        merged[grant.role_id] = Grant(grant.role_id, known.rights | grant.rights, known.grantable | grant.grantable)
    return tuple([grant for grant in merged.values() if grant.rights])


def _check_new(new: AnyDescriptor, access: Access, editor: CatalogEditor) -> None:
    """Check that the user may create something in its place."""
    if access.role.is_superuser:
        return
    match new:
        case DatabaseDescriptor():
            if not access.role.creates_databases:
                raise InsufficientPrivilegeError("permission denied to create database")
        case SchemaDescriptor():
            database = editor.catalog.descriptor("database", new.database_id)
            right = Right.TEMPORARY if new.is_temporary else Right.CREATE
            if isinstance(database, DatabaseDescriptor) and not access.rights(database) & right:
                raise denied(database)
        case TableDescriptor() | SequenceDescriptor() | Member():
            if ("schema", new.schema_id) not in editor.changes and not access.schema_rights(new) & Right.CREATE:
                schema = editor.catalog.schema_by_id(new.schema_id)
                raise InsufficientPrivilegeError(f"permission denied for schema {'public' if schema is None else schema.name}")


def _check_change(old: AnyDescriptor, new: AnyDescriptor | None, access: Access, editor: CatalogEditor) -> None:
    """Check that the user may change or drop something."""
    match old, new:
        case TableDescriptor(), TableDescriptor() if (
            msgspec.structs.replace(old, version=new.version, referenced_by=new.referenced_by) == new
        ):
            return  # another table refers to it, for which the statement needs REFERENCES
        case DatabaseDescriptor(), DatabaseDescriptor() if (
            msgspec.structs.replace(old, **{field: getattr(new, field) for field in TYPE_FIELDS}) == new
        ):
            check_type_changes(old, new, access, editor)
            return
        case ((TableDescriptor() | SequenceDescriptor() | Member()), None):
            check_may_drop(old, access)
            return
    assert not isinstance(old, RoleDescriptor), "statements about roles check their own rights"
    access.check_owner(old)


def check_may_drop(desc: TableDescriptor | SequenceDescriptor | Member, access: Access) -> None:
    """Check that the user owns a relation or its schema.  Raises InsufficientPrivilegeError."""
    if not access.owns_schema(desc.database_id, desc.schema_id):
        access.check_owner(desc)


def check_owns_type(labels: EnumLabels, database: DatabaseDescriptor, access: Access) -> None:
    """Check that the user may alter a type.  Raises InsufficientPrivilegeError."""
    owner_id = database.owner_of_type(labels.type_id)
    if not (access.public_rights(database.database_id) & Right.CREATE if owner_id is None else access.owns(owner_id)):
        raise InsufficientPrivilegeError(f"must be owner of type {labels}")


def check_may_drop_type(labels: EnumLabels, database: DatabaseDescriptor, access: Access) -> None:
    """Check that the user owns a type or its schema.  Raises InsufficientPrivilegeError."""
    if not access.owns_schema(database.database_id, labels.schema_id):
        check_owns_type(labels, database, access)


def check_may_place_type(schema_id: int, database: DatabaseDescriptor, access: Access, catalog: Catalog) -> None:
    """Check that the user may create a type in a schema, or move one there.  Raises InsufficientPrivilegeError."""
    schema = catalog.schema_by_id(schema_id)
    if not (access.public_rights(database.database_id) if schema is None else access.rights(schema)) & Right.CREATE:
        raise InsufficientPrivilegeError(f"permission denied for schema {'public' if schema is None else schema.name}")


def check_type_changes(old: DatabaseDescriptor, new: DatabaseDescriptor, access: Access, editor: CatalogEditor) -> None:
    """Check all differences between the types of two versions of a database.  Raises InsufficientPrivilegeError."""
    before, after = ({labels.type_id: labels for labels in database.types} for database in (old, new))
    for type_id, labels in before.items():
        if type_id not in after:
            check_may_drop_type(labels, old, access)
        elif (labels, old.owner_of_type(type_id)) != (after[type_id], new.owner_of_type(type_id)):
            check_owns_type(labels, old, access)
    for type_id, labels in after.items():
        is_placed = type_id not in before or before[type_id].schema_id != labels.schema_id
        if is_placed and ("schema", labels.schema_id) not in editor.changes:
            check_may_place_type(labels.schema_id, old, access, editor.catalog)


def check_dependencies(editor: CatalogEditor, access: Access) -> None:
    """Check an editor's changes, and mark the new members that are temporary.  Raises SqlErrors."""
    for key, (old, new) in list(editor.changes.items()):
        if not isinstance(new, TableDescriptor | Member):
            continue
        final = decode_target(new.pending[-1].target) if isinstance(new, TableDescriptor) and new.pending else new
        if isinstance(final, TableDescriptor):
            check_virtual_columns(final)
        if not access.role.is_superuser:
            _check_usage(old, final, editor.catalog, access)
        if (needed := _temporary_need(final, editor.catalog)) is not None:
            if old is not None or isinstance(new, TableDescriptor):
                raise FeatureNotSupportedError(f'"{new.name}" cannot depend on "{needed}", which is temporary')
            editor.changes[key] = (None, msgspec.structs.replace(new, is_temporary=True))


def _check_usage(old: object, new: TableDescriptor | Member, catalog: Catalog, access: Access) -> None:
    known = set(map(id_of_type, named_types_of(old)))
    for type_ in named_types_of(new):
        number, database = id_of_type(type_), catalog.descriptor("database", new.database_id)
        if number in known or not isinstance(database, DatabaseDescriptor):
            continue
        member, owner_id = catalog.member(number), database.owner_of_type(number)
        if member is not None:
            rights = access.rights(member)
        else:
            owner_id = database.owner_id if owner_id is None else owner_id
            rights = access.granted(owner_id, database.grants_of_type(number), database_id=database.database_id)
        if not rights & Right.USAGE:
            raise InsufficientPrivilegeError(f"permission denied for type {str(type_).removesuffix('[]')}")


def is_temporary(member: Member, catalog: Catalog) -> bool:
    """Tell whether a member is temporary, or becomes so when its statement ends."""
    return member.is_temporary or member.schema_id == catalog.temporary_schema_id or _temporary_need(member, catalog) is not None


def _temporary_need(desc: TableDescriptor | Member, catalog: Catalog) -> str | None:
    """Return the name of a temporary object that a permanent one needs; None if there is none."""
    own = catalog.temporary_schema_id
    if own is None or desc.schema_id == own or (isinstance(desc, Member) and desc.is_temporary):
        return None
    for number in needed_ids(desc):
        found, member = place_and_name(number, catalog), catalog.member(number)
        if found is not None and (found[0] == own or (member is not None and member.is_temporary)):
            return found[1]
    return None


def role_id_of(name: str, editor: CatalogEditor, session: Session) -> int:
    """Return the id of a role that a grant names.  Raises UndefinedObjectError."""
    if name == "public":
        return PUBLIC_ID
    if name in PRESENT_USER:
        return Access(editor.catalog, session.current_user).role.role_id
    role = editor.catalog.role(name)
    if role is None:
        raise UndefinedObjectError(f'role "{name}" does not exist')
    return role.role_id


def new_owner_id(name: str | None, editor: CatalogEditor, session: Session) -> int:
    """Return the id of the role that becomes an owner; None for the present user.

    Raises UndefinedObjectError, InsufficientPrivilegeError.
    """
    access = Access(editor.catalog, session.current_user)
    if name is None or name in (*PRESENT_USER, session.current_user):
        return access.role.role_id
    if editor.catalog.role(name) is None and has_only_root(editor.catalog):
        hint = "There are no roles yet. CREATE ROLE makes one; for dumps of PostgreSQL, there is pg_dump --no-owner --no-privileges."
        raise UndefinedObjectError(f'role "{name}" does not exist', hint=hint)
    role_id = role_id_of(name, editor, session)
    if role_id == DATABASE_OWNER.role_id:
        raise FeatureNotSupportedError(f'role "{name}" can own only schema public', hint="Name the owner of the database.")
    if not access.role.is_superuser and role_id not in role_ids(editor.catalog, access.role, is_inherited=False, can_set=True):
        raise InsufficientPrivilegeError(f'must be member of role "{name}"')
    return role_id
