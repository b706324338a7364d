"""Checks that a user may make a change of the catalogue, and makes the user's role the owner of what is new.

Every schema change of a session passes here once, after it has edited the catalogue and before it is published.  So a new kind of change is
refused to all but owners until somebody says otherwise.

Invariants:
- Objects of the catalogue are created in schemas on which the user has CREATE, and changed or dropped by their owners.  A schema's owner
  may drop what is in it.
- `editor.excused` names changes that follow from others (CASCADE), or for which the statement has checked another right.
"""

from collections.abc import Awaitable, Callable
from typing import Any, TypeVar

import msgspec

from dsdb.sql.catalog.catalog import AnyDescriptor, Catalog, key_of
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.code.member import Member
from dsdb.sql.catalog.descriptors import DatabaseDescriptor, SchemaDescriptor, SequenceDescriptor, TableDescriptor
from dsdb.sql.catalog.rights import Access, denied
from dsdb.sql.catalog.roles import ROOT_ID, Grant, Right, RoleDescriptor
from dsdb.sql.ddl.objects.needs import check_needs
from dsdb.sql.ddl.objects.partitions import check_partition_change
from dsdb.sql.ddl.objects.type_owners import TYPE_FIELDS, check_type_changes
from dsdb.sql.errors import InsufficientPrivilegeError
from dsdb.sql.session.state.session_state import SessionState

T = TypeVar("T")


def checked(edit: Callable[[CatalogEditor], Awaitable[T]], session: SessionState) -> Callable[[CatalogEditor], Awaitable[T]]:
    """Return an edit that also checks its changes, and commits only while the session has its locks."""

    async def run(editor: CatalogEditor) -> T:
        result = await edit(editor)
        check_changes(editor, session)
        catalog = editor.catalog
        editor.before_commit = lambda _: session.locks.deadline_under(catalog)
        return result

    return run


def check_changes(editor: CatalogEditor, session: SessionState) -> None:
    """Check an editor's changes, and set the owner of new objects.  Raises InsufficientPrivilegeError."""
    access = Access(editor.catalog, session.current_user)
    for key, (old, new) in list(editor.changes.items()):
        if isinstance(old, TableDescriptor) and isinstance(new, TableDescriptor):
            check_partition_change(old, new, editor)
        if isinstance(old or new, RoleDescriptor) or key in editor.excused:
            continue
        if old is not None:
            _check_change(old, new, access, editor)
        elif new is not None:
            _check_new(new, access, editor)
            editor.changes[key] = (None, _owned(new, access.role, editor.catalog))
    check_needs(editor, access)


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


def check_may_drop(held: TableDescriptor | SequenceDescriptor | Member, access: Access) -> None:
    """Check that the user owns a relation or its schema.  Raises InsufficientPrivilegeError."""
    if not access.owns_schema(held.database_id, held.schema_id):
        access.check_owner(held)
