"""ALTER, COMMENT and GRANT on large objects, and what REASSIGN OWNED, DROP OWNED and DROP ROLE do about them."""

from contextlib import aclosing
from typing import assert_never

from dsdb.sql.bind.context.session import current_database
from dsdb.sql.catalog.grants.chains import supported, with_new_owner
from dsdb.sql.catalog.large_objects import OBJECTS, stored_table
from dsdb.sql.catalog.roles import PUBLIC_ID, ROOT_ID, RoleDescriptor
from dsdb.sql.ddl.core.checks import new_owner_id, role_id_of
from dsdb.sql.ddl.core.plan import draft_editor
from dsdb.sql.ddl.roles.grants import GrantChange
from dsdb.sql.errors import DependentObjectsError, UndefinedObjectError
from dsdb.sql.large_objects.store import LargeObject, LargeObjectStore, every_object, open_store
from dsdb.sql.parse.rights.grants import GrantOnLargeObjects, OwnedStatement
from dsdb.sql.parse.rights.roles import DropRoleStatement
from dsdb.sql.parse.schema.large_objects import AlterLargeObject, CommentOnLargeObject, LargeObjectStatement
from dsdb.sql.session.context.execution import Execution, Plan, TxnBlockNeededError
from dsdb.sql.session.state.result import Result


def _given_to(held: LargeObject, owner_id: int) -> LargeObject:
    return LargeObject(held.oid, owner_id, with_new_owner(held.grants, held.owner_id, owner_id))


class LargeObjectPlan:
    """ALTER LARGE OBJECT, COMMENT ON LARGE OBJECT, and GRANT or REVOKE on some."""

    is_writing = False
    is_reading = True

    def __init__(self, statement: LargeObjectStatement) -> None:
        self._statement = statement

    async def run(self, execution: Execution) -> Result:
        """Change the rows of the objects."""
        match statement := self._statement:
            case AlterLargeObject():
                if (owner_id := new_owner_id(statement.owner, draft_editor(execution), execution.session)) == PUBLIC_ID:
                    raise UndefinedObjectError('role "public" does not exist')
                with open_store(execution) as store:
                    store.begin_change("ALTER LARGE OBJECT")
                    await store.replace(_given_to(await store.find_owned(statement.oid), owner_id))
                return Result("ALTER LARGE OBJECT")
            case CommentOnLargeObject():
                with open_store(execution) as store:
                    store.begin_change("COMMENT")
                    await store.set_comment((await store.find_owned(statement.oid)).oid, statement.text)
                return Result("COMMENT")
            case GrantOnLargeObjects():
                return await _grant(statement, execution)
            case _:
                assert_never(statement)


async def _grant(statement: GrantOnLargeObjects, execution: Execution) -> Result:
    change, result = GrantChange(statement.grant, draft_editor(execution), execution.session), Result("GRANT")
    result.tag = "REVOKE" if statement.grant.is_revoked else result.tag
    with open_store(execution) as store:
        store.begin_change(result.tag)
        for name in statement.grant.names:
            held = await store.find(int(str(name)), locks=True)
            grants, notices = change.applied_to(held)
            await store.replace(held._replace(grants=grants))
            result.notices += notices
    return result


class OwnedPlan:
    """REASSIGN OWNED or DROP OWNED.  The plan for the objects of the catalogue runs first, and checks the user's rights."""

    is_writing = is_reading = False

    def __init__(self, statement: OwnedStatement, of_catalog: Plan) -> None:
        self._statement, self._of_catalog = statement, of_catalog

    async def run(self, execution: Execution) -> Result:
        """Give away or remove the objects of the roles."""
        session, editor = execution.session, draft_editor(execution)
        table = stored_table(execution.catalog, current_database(execution.catalog, session).database_id, OBJECTS)
        if table is not None and not execution.is_in_txn_block:
            raise TxnBlockNeededError
        result = await self._of_catalog.run(execution)
        # It may have written the rows of subscriptions, and nothing else.  Their commit needs a catalogue, too.
        self.is_reading = session.transaction is not None and session.transaction.has_written
        if table is None:
            return result
        role_ids = [role_id_of(name, editor, session) for name in self._statement.roles]
        owner_id = None if self._statement.new_owner is None else new_owner_id(self._statement.new_owner, editor, session)
        with open_store(execution) as store:
            async with aclosing(every_object(table, execution.txn)) as objects:
                async for held in objects:
                    if any(map(held.names_role, role_ids)):
                        await _disown(store, await store.find(held.oid, locks=True), role_ids, owner_id)
        return result


async def _disown(store: LargeObjectStore, held: LargeObject, role_ids: list[int], owner_id: int | None) -> None:
    if owner_id is not None:
        await store.replace(_given_to(held, owner_id) if held.owner_id in role_ids else held)
    elif held.owner_id in role_ids:
        await store.remove(held.oid)
    else:
        await store.replace(held._replace(grants=supported([grant for grant in held.grants if grant.role_id not in role_ids])))


class DropRolePlan:
    """DROP ROLE, which a large object in any database prevents."""

    is_writing = is_reading = False

    def __init__(self, statement: DropRoleStatement, of_catalog: Plan) -> None:
        self._statement, self._of_catalog = statement, of_catalog

    async def run(self, execution: Execution) -> Result:
        """Check the objects, and drop the roles."""
        catalog, user, transaction = execution.catalog, execution.access.role, execution.session.transaction
        # The other plan refuses root, the user's own role, and a user who may drop none.
        roles = [role for role in map(catalog.role, self._statement.names) if role and role.role_id not in (ROOT_ID, user.role_id)]
        for database in catalog.databases() if roles and (user.is_superuser or user.creates_roles) else ():
            if (table := stored_table(catalog, database.database_id, OBJECTS)) is None:
                continue
            # In the statement's own transaction, each new object would be a conflict.
            is_own = table.table_id in execution.attempt.written or (transaction is not None and table.table_id in transaction.written)
            async with aclosing(every_object(table, execution.txn if is_own else execution.services.begin())) as objects:
                async for held in objects:
                    _check_unnamed(roles, held, database.name)
        return await self._of_catalog.run(execution)


def _check_unnamed(roles: list[RoleDescriptor], held: LargeObject, database: str) -> None:
    for role in [each for each in roles if held.names_role(each.role_id)]:
        raise DependentObjectsError(
            f'role "{role.name}" cannot be dropped because some objects depend on it',
            detail=f"{'owner of' if held.owner_id == role.role_id else 'privileges for'} large object {held.oid} in database {database}",
        )
