"""Checks what the objects of a schema change need, whichever statement has made it.

Invariants:
- A user makes an object depend on a type only with USAGE on it.
- Nothing that other sessions see needs a temporary object.  A new routine or type that needs one is temporary itself, in any schema:
  PostgreSQL would drop it at the end of the session.
"""

import msgspec

from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.code.member import Member
from dsdb.sql.catalog.code.named_types import id_of_type, named_types_of
from dsdb.sql.catalog.descriptors import DatabaseDescriptor, TableDescriptor
from dsdb.sql.catalog.rights import Access
from dsdb.sql.catalog.roles import Right
from dsdb.sql.catalog.stored.needed_ids import needed_ids, place_and_name
from dsdb.sql.catalog.transition import decode_target
from dsdb.sql.errors import FeatureNotSupportedError, InsufficientPrivilegeError


def check_needs(editor: CatalogEditor, access: Access) -> None:
    """Check an editor's changes, and mark the new members that are temporary.  Raises SqlErrors."""
    for key, (old, new) in list(editor.changes.items()):
        if not isinstance(new, TableDescriptor | Member):
            continue
        final = decode_target(new.pending[-1].target) if isinstance(new, TableDescriptor) and new.pending else new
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


def _temporary_need(held: TableDescriptor | Member, catalog: Catalog) -> str | None:
    """Return the name of a temporary object that a lasting one needs; None if there is none."""
    own = catalog.temporary_schema_id
    if own is None or held.schema_id == own or (isinstance(held, Member) and held.is_temporary):
        return None
    for number in needed_ids(held):
        found, member = place_and_name(number, catalog), catalog.member(number)
        if found is not None and (found[0] == own or (member is not None and member.is_temporary)):
            return found[1]
    return None
