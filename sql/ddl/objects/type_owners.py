"""Owners of enum types, and who may create, alter and drop a type.

Invariants:
- Only its owner alters a type.  The owner of its schema may also drop it.
- A type that was created in a cluster of version 1 or 2 has no owner until OWNER TO gives it one.  Every role with CREATE
  on schema `public` may alter and drop it, as in the versions that created it.
"""

from collections.abc import Collection

import msgspec

from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.descriptors import DatabaseDescriptor, TypeOwner
from dsdb.sql.catalog.rights import Access
from dsdb.sql.catalog.roles import Right
from dsdb.sql.errors import InsufficientPrivilegeError
from dsdb.sql.types.enum_labels import EnumLabels

TYPE_FIELDS = ("types", "type_owners", "type_comments", "type_grants")
"""The lists of a database's descriptor that have entries for its enums."""


def give_types(type_ids: Collection[int], owner_id: int, database: DatabaseDescriptor, editor: CatalogEditor) -> None:
    """Change the owner of some types of a database."""
    current = editor.current(database)
    assert current is not None, "it is not being dropped"
    others = [each for each in current.type_owners if each.type_id not in type_ids]
    owners = tuple(sorted([*others, *(TypeOwner(type_id, owner_id) for type_id in type_ids)], key=lambda each: each.type_id))
    if owners != current.type_owners:
        editor.replace_database(database, msgspec.structs.replace(current, type_owners=owners))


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
