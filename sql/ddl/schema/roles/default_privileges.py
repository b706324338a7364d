"""ALTER DEFAULT PRIVILEGES: rights that objects have as soon as a role creates them.

Not here: giving them to new objects (`ownership`).
"""

import msgspec

from dsdb.sql.bind.context.session import names_of
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.rights import Access, role_ids
from dsdb.sql.catalog.roles import PUBLIC_ID, DefaultGrant, Grant, Right
from dsdb.sql.ddl.schema.ddl_plan import DdlPlan, Edit
from dsdb.sql.ddl.schema.roles.grants import role_id_of
from dsdb.sql.errors import InsufficientPrivilegeError
from dsdb.sql.parse.rights.grants import DefaultPrivilegesStatement
from dsdb.sql.session.context.services import Execution
from dsdb.sql.session.state.result import Notice


def plan_default_privileges(statement: DefaultPrivilegesStatement) -> DdlPlan:
    """Plan ALTER DEFAULT PRIVILEGES, which concerns the session's database."""

    def start(execution: Execution) -> Edit:
        async def edit(editor: CatalogEditor) -> tuple[Notice, ...]:
            session, catalog = execution.session, editor.catalog
            access = Access(catalog, session.current_user)
            creators = [role_id_of(name, editor, session) for name in statement.creators] or [access.role.role_id]
            if not access.role.is_superuser and not role_ids(catalog, access.role, is_inherited=False).issuperset(creators):
                raise InsufficientPrivilegeError("permission denied to change default privileges of other roles")
            names = names_of(catalog, session)
            schemas = [names.schema(name) for name in statement.schemas]
            places = [0 if schema is None else schema.schema_id for schema in schemas] if statement.schemas else [None]
            database = catalog.database(names.database)
            assert database is not None, "the session's"
            grants = database.default_grants
            for creator_id in creators:
                for place in places:
                    for name in statement.grant.roles:
                        grants = _changed(grants, creator_id, place, role_id_of(name, editor, session), statement)
            editor.excused.add(("database", database.database_id))
            editor.replace_database(database, msgspec.structs.replace(database, default_grants=grants))
            return ()

        return edit

    return DdlPlan("ALTER DEFAULT PRIVILEGES", start)


def _changed(
    grants: tuple[DefaultGrant, ...], creator_id: int, schema_id: int | None, role_id: int, statement: DefaultPrivilegesStatement
) -> tuple[DefaultGrant, ...]:
    change, kind = statement.grant, statement.grant.kind.value.lower().replace("function", "routine")
    is_everyone = role_id == PUBLIC_ID and schema_id is None
    usual = Grant(role_id, {"routine": Right.EXECUTE, "type": Right.USAGE}.get(kind, 0) if is_everyone else 0)

    def is_same(grant: DefaultGrant) -> bool:
        return (grant.creator_id, grant.kind, grant.schema_id, grant.grant.role_id) == (creator_id, kind, schema_id, role_id)

    old = next((found.grant for found in grants if is_same(found)), usual)
    if change.is_revoked:
        rights = Right(old.rights) if change.with_option else old.rights & ~change.rights
        new = Grant(role_id, rights, old.grantable & ~change.rights)
    else:
        new = Grant(role_id, old.rights | change.rights, old.grantable | (change.rights if change.with_option else 0))
    others = tuple([found for found in grants if not is_same(found)])
    return (*others, DefaultGrant(creator_id, kind, schema_id, new)) if new != usual else others
