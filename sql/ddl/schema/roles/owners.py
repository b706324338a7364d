"""Owners of objects: who may become one, REASSIGN OWNED and DROP OWNED, and what keeps a role from being dropped.

Invariants:
- A role gives an object only to itself or to a role that it is a member of, so nobody gets objects against his will.
"""

from dsdb.sql.bind.context.session import Session
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.grants.chains import supported
from dsdb.sql.catalog.object_ids import DATABASE_OWNER
from dsdb.sql.catalog.rights import Access, has_only_root, role_ids
from dsdb.sql.catalog.search_path import PUBLIC_SCHEMA, Names
from dsdb.sql.ddl.objects.catalog_object import CatalogObject, Place
from dsdb.sql.ddl.objects.containers import Database
from dsdb.sql.ddl.objects.graph import ObjectGraph, place_of
from dsdb.sql.ddl.schema.ddl_plan import DdlPlan, Edit, check_is_online
from dsdb.sql.ddl.schema.removal import remove_objects
from dsdb.sql.ddl.schema.roles.grants import PRESENT_USER, role_id_of
from dsdb.sql.ddl.schema.roles.subscription_owners import reassign_subscriptions
from dsdb.sql.errors import FeatureNotSupportedError, InsufficientPrivilegeError, ObjectInUseError, UndefinedObjectError
from dsdb.sql.parse.rights.grants import OwnedStatement
from dsdb.sql.session.context.services import Execution
from dsdb.sql.session.state.result import Notice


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
    if not access.role.is_superuser and role_id not in role_ids(editor.catalog, access.role, is_inherited=False):
        raise InsufficientPrivilegeError(f'must be member of role "{name}"')
    return role_id


def named_by(catalog: Catalog, role_id: int, session: Session) -> list[str]:
    """Return what keeps a role from being dropped: the objects that it owns, has rights on or is named in, as sentences."""
    found: list[str] = []
    for database in catalog.databases():
        place = Place(catalog, database, Names(catalog, database.database_id, database.name, (PUBLIC_SCHEMA,)), session)
        for each in (Database(place, database), *ObjectGraph(place).objects):
            if (relationship := _relationship(each, role_id)) is not None:
                found.append(f"{relationship} {each.description}" + ("" if isinstance(each, Database) else f" in database {database.name}"))
    return found


def _relationship(each: CatalogObject, role_id: int) -> str | None:
    if each.owner_id == role_id and (each.is_owned_alone or each.schema_id is not None):
        return "owner of"
    if any(grant.role_id == role_id for grant in each.grants):
        return "privileges for"
    return "target of" if role_id in each.named_roles() else None


def plan_owned(statement: OwnedStatement) -> DdlPlan:
    """Plan REASSIGN OWNED or DROP OWNED, which concern the session's database and the databases themselves."""

    def start(execution: Execution) -> Edit:
        async def edit(editor: CatalogEditor) -> tuple[Notice, ...]:
            session, catalog = execution.session, editor.catalog
            ids = {role_id_of(name, editor, session) for name in statement.roles}
            access = Access(catalog, session.current_user)
            if not access.role.is_superuser and not ids <= role_ids(catalog, access.role, is_inherited=False):
                raise InsufficientPrivilegeError("permission denied to reassign or drop objects of other roles")
            place = place_of(catalog, session)
            objects = ObjectGraph(place).objects
            owned = [each for each in (*Database.every(place), *objects) if each.owner_id in ids and each.is_owned_alone]
            if statement.new_owner is not None:
                owner_id = new_owner_id(statement.new_owner, editor, session)
                await reassign_subscriptions(ids, owner_id, execution)
                for each in owned:
                    each.give(editor, owner_id)
                return ()
            if any(isinstance(each, Database) for each in owned):
                raise ObjectInUseError("a role that owns databases cannot drop all that it owns", hint="REASSIGN OWNED gives them away.")
            for each in (Database(place, place.database), *objects):
                _revoke_all(each, ids, editor)
            notices = remove_objects(owned, editor, cascade=statement.cascade)
            check_is_online(editor, execution)
            return notices

        return edit

    return DdlPlan("REASSIGN OWNED" if statement.new_owner is not None else "DROP OWNED", start)


def _revoke_all(each: CatalogObject, role_ids: set[int], editor: CatalogEditor) -> None:
    """Remove the grants of roles on an object, what they have passed on, and their other mentions."""
    left = supported([grant for grant in each.grants if grant.role_id not in role_ids])
    if left != each.grants:
        each.change(editor, grants=left)
    each.forget_roles(editor, role_ids)
    editor.excused.add(each.stored_in)
