"""REASSIGN OWNED and DROP OWNED, and the dependencies that keep a role from being dropped.

Subscriptions are not in the catalogue.  As in PostgreSQL, REASSIGN OWNED and DROP ROLE concern those of all databases, and DROP OWNED
leaves them alone.
"""

from collections.abc import Collection

import msgspec

from dsdb.sql.bind.context.session import Session
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.grants.chains import supported
from dsdb.sql.catalog.jobs.subscriptions import Subscription, put_row, subscriptions
from dsdb.sql.catalog.rights import Access
from dsdb.sql.catalog.search_path import PUBLIC_SCHEMA, Names
from dsdb.sql.ddl.core.checks import new_owner_id, role_id_of
from dsdb.sql.ddl.core.objects import CatalogObject, Place, place_of
from dsdb.sql.ddl.core.plan import DdlPlan
from dsdb.sql.ddl.core.removal import remove_objects
from dsdb.sql.ddl.core.ways import note_disturbed_tables
from dsdb.sql.ddl.databases import Database
from dsdb.sql.ddl.graph import ObjectGraph
from dsdb.sql.ddl.tablespaces import Tablespace
from dsdb.sql.errors import InsufficientPrivilegeError, ObjectInUseError
from dsdb.sql.parse.rights.grants import OwnedStatement
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Notice


def named_by(catalog: Catalog, role_id: int, session: Session) -> list[str]:
    """Describe the objects that keep a role from being dropped, because it owns them, has rights on them or is named in them."""
    spaces = Tablespace.every(place_of(catalog, session))
    found = [f"{relationship} {each.description}" for each in spaces if (relationship := _relationship(each, role_id))]
    for database in catalog.databases():
        place = Place(catalog, database, Names(catalog, database.database_id, database.name, (PUBLIC_SCHEMA,)), session)
        for each in (Database(place, database), *ObjectGraph(place).naming_roles([role_id])):
            if (relationship := _relationship(each, role_id)) is not None:
                found.append(f"{relationship} {each.description}" + ("" if isinstance(each, Database) else f" in database {database.name}"))
    return found


def _relationship(each: CatalogObject, role_id: int) -> str | None:
    if each.owner_id == role_id and (each.has_own_owner or each.schema_id is not None):
        return "owner of"
    if any(grant.role_id == role_id for grant in each.grants):
        return "privileges for"
    return "target of" if role_id in each.named_roles() else None


def plan_owned(statement: OwnedStatement) -> DdlPlan:
    """Plan REASSIGN OWNED or DROP OWNED, which concern the session's database and the databases themselves."""

    async def edit(execution: Execution, editor: CatalogEditor) -> tuple[Notice, ...]:
        session, catalog = execution.session, editor.catalog
        ids = {role_id_of(name, editor, session) for name in statement.roles}
        access = Access(catalog, session.current_user)
        if not access.may_act_for(ids):
            raise InsufficientPrivilegeError("permission denied to reassign or drop objects of other roles")
        place = place_of(catalog, session)
        graph = ObjectGraph(place)
        objects = graph.naming_roles(ids)
        owned = [each for each in (*Database.every(place), *objects) if each.owner_id in ids and each.has_own_owner]
        if statement.new_owner is not None:
            owner_id = new_owner_id(statement.new_owner, editor, session)
            await reassign_subscriptions(ids, owner_id, editor, execution)
            for each in (*owned, *[each for each in Tablespace.every(place) if each.owner_id in ids]):
                each.set_owner(editor, owner_id)
            return ()
        if any(isinstance(each, Database) for each in owned):
            raise ObjectInUseError("a role that owns databases cannot drop all that it owns", hint="REASSIGN OWNED gives them away.")
        granted: list[CatalogObject] = [Database(place, place.database), *Tablespace.every(place), *objects]
        for each in granted:
            _revoke_all(each, ids, editor)
        notices = await remove_objects(owned, graph, editor, cascade=statement.cascade)
        editor.excused.update(editor.changes)
        note_disturbed_tables(editor, execution)
        return notices

    return DdlPlan("REASSIGN OWNED" if statement.new_owner is not None else "DROP OWNED", edit)


def _revoke_all(each: CatalogObject, role_ids: set[int], editor: CatalogEditor) -> None:
    """Remove the grants of roles on an object, what they have passed on, and their other mentions."""
    left = supported([grant for grant in each.grants if grant.role_id not in role_ids])
    if left != each.grants:
        each.change(editor, grants=left)
    each.remove_roles(editor, role_ids)


async def present_subscriptions(execution: Execution) -> list[Subscription]:
    """Return all subscriptions, with the owners that the open transaction has given them.  Raises PortError."""
    found, transaction = await subscriptions(execution.services.begin()), execution.session.transaction
    return await _locked(found, execution) if transaction is not None and transaction.has_written else found


async def reassign_subscriptions(role_ids: Collection[int], owner_id: int, editor: CatalogEditor, execution: Execution) -> None:
    """Give the subscriptions of some roles to another one.  Raises InsufficientPrivilegeError, PortError."""
    owned = [each for each in await present_subscriptions(execution) if each.owner_id in role_ids and each.owner_id != owner_id]
    if not owned:
        return
    owner, transaction = execution.catalog.role_by_id(owner_id), execution.session.transaction
    if owner is None or not owner.is_superuser or not execution.access.role.is_superuser:
        message = f'permission denied to change owner of subscription "{owned[0].name}"'
        raise InsufficientPrivilegeError(message, hint="Only a superuser can own one, or give it away.")
    if transaction is None:
        editor.needs_draft = True
        return
    for each in await _locked(owned, execution):
        if each.owner_id in role_ids:
            # Without its node in the row, the run ends, and the next one has the new owner.
            put_row(execution.txn, msgspec.structs.replace(each, owner_id=owner_id, node_id=0))
            transaction.has_written = True


async def _locked(found: list[Subscription], execution: Execution) -> list[Subscription]:
    """Read rows again in the open transaction.  Without locks it would conflict with the reports of their runs."""
    stored = await execution.get_for_update([each.key for each in found]) if found else []
    return [msgspec.msgpack.decode(value, type=Subscription) for value in stored if value is not None]
