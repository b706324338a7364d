"""The statements that all kinds of objects have: DROP, COMMENT ON, and ALTER … OWNER TO, RENAME TO and SET SCHEMA.

Invariants:
- Only its owner alters an object or comments on it, even if nothing changes.  The owner of its schema may also drop it.

Not here: GRANT (`roles.grants`); ALTER and COMMENT ON of tables and their columns, indexes and constraints (`ddl.alter`).
"""

import msgspec

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.object_ids import DATABASE_OWNER
from dsdb.sql.catalog.predefined_roles import check_not_predefined
from dsdb.sql.catalog.rights import Access
from dsdb.sql.catalog.roles import Right
from dsdb.sql.catalog.search_path import TEMPORARY_SCHEMA
from dsdb.sql.ddl.objects.catalog_object import CatalogObject, check_schema_right
from dsdb.sql.ddl.objects.containers import PublicSchema
from dsdb.sql.ddl.objects.graph import find_named, find_object, place_of
from dsdb.sql.ddl.objects.members import Routine
from dsdb.sql.ddl.schema.ddl_plan import DdlPlan, Edit, check_is_online
from dsdb.sql.ddl.schema.objects.database_users import DatabaseRemovalPlan
from dsdb.sql.ddl.schema.objects.routines import check_is_no_aggregate
from dsdb.sql.ddl.schema.removal import remove_objects
from dsdb.sql.ddl.schema.roles.owners import new_owner_id
from dsdb.sql.errors import (
    FeatureNotSupportedError,
    InsufficientPrivilegeError,
    InvalidCatalogNameError,
    InvalidSchemaNameError,
    SqlError,
    UndefinedFunctionError,
    UndefinedObjectError,
    UndefinedTableError,
)
from dsdb.sql.parse.object_names import ObjectName
from dsdb.sql.parse.schema.objects import AlterObject, CommentOnObject, DropObjects
from dsdb.sql.session.context.services import Execution
from dsdb.sql.session.state.result import Notice

_MISSING = (InvalidSchemaNameError, UndefinedFunctionError, UndefinedObjectError, UndefinedTableError)


def plan_drop(statement: DropObjects, binder: StatementBinder) -> DdlPlan:
    """Plan DROP."""

    def start(execution: Execution) -> Edit:
        async def edit(editor: CatalogEditor) -> tuple[Notice, ...]:
            place, access = place_of(editor.catalog, execution.session), Access(editor.catalog, execution.session.current_user)
            notices: list[Notice] = []
            found: dict[object, CatalogObject] = {}
            for name in statement.names:
                try:
                    dropped = find_object(name, place)
                except _MISSING as error:
                    if not statement.if_exists:
                        raise
                    notices.append(Notice(f"{_skipped(name, error)}, skipping"))
                    continue
                if name.kind == "FUNCTION" and isinstance(dropped, Routine):
                    check_is_no_aggregate(dropped.held, "Use DROP AGGREGATE to drop aggregate functions.")
                dropped.check_may_drop(access)
                found[dropped.key] = dropped
            notices += remove_objects(list(found.values()), editor, cascade=statement.cascade)
            check_is_online(editor, execution)
            return tuple(notices)

        return edit

    return DdlPlan(statement.tag, start)


def _skipped(name: ObjectName, error: SqlError) -> str:
    """Return what DROP IF EXISTS says about a missing object.  PostgreSQL's words differ from those of its errors."""
    if isinstance(error, UndefinedFunctionError):
        types = ",".join([argument.type_text for argument in name.arguments or ()])
        return f"operator {name} does not exist" if name.kind == "OPERATOR" else f"{name.kind.lower()} {name}({types}) does not exist"
    return error.message.replace('" for table "', '" for relation "') if name.table else error.message


def plan_alter(statement: AlterObject, binder: StatementBinder) -> DdlPlan:
    """Plan ALTER … OWNER TO, RENAME TO or SET SCHEMA."""

    def start(execution: Execution) -> Edit:
        async def edit(editor: CatalogEditor) -> tuple[Notice, ...]:
            session = execution.session
            found, access = find_object(statement.name, place_of(editor.catalog, session)), Access(editor.catalog, session.current_user)
            owner = editor.catalog.role(statement.owner or "")
            if owner is not None and owner.role_id == found.owner_id:
                return ()
            found.check_owner(access)
            if statement.schema is not None:
                move(found, statement.schema, editor, access)
            elif statement.new_name is not None:
                found.relocate(editor, statement.new_name, found.schema_id)
            elif isinstance(found, PublicSchema) and statement.owner == DATABASE_OWNER.name:
                found.give_to_database_owner(editor, access)
            else:
                found.give(editor, new_owner_id(statement.owner, editor, session))
            check_is_online(editor, execution)
            return ()

        return edit

    renames_database = statement.name.kind == "DATABASE" and statement.new_name is not None
    return (DatabaseRemovalPlan if renames_database else DdlPlan)(statement.tag, start)


def move(moved: CatalogObject, schema_name: str, editor: CatalogEditor, access: Access) -> None:
    """Move an object to a schema on which the user has CREATE.  Raises SqlErrors."""
    if schema_name == TEMPORARY_SCHEMA or moved.schema_id == editor.catalog.temporary_schema_id:
        raise FeatureNotSupportedError("cannot move objects into or out of temporary schemas")
    schema = moved.place.names.schema(schema_name)
    schema_id = 0 if schema is None else schema.schema_id
    if schema_id != moved.schema_id:
        check_schema_right(schema_name, Right.CREATE, moved.place, access)
        moved.relocate(editor, moved.name, schema_id)


def plan_comment(statement: CommentOnObject, binder: StatementBinder) -> DdlPlan:
    """Plan COMMENT ON."""

    async def edit(editor: CatalogEditor) -> tuple[Notice, ...]:
        name, place = statement.name, place_of(editor.catalog, binder.session)
        access = Access(editor.catalog, binder.session.current_user)
        if name.kind == "ROLE":
            _comment_on_role(statement, editor, access)
        elif name.kind == "DATABASE" and editor.catalog.database(str(name)) is None:
            # As in PostgreSQL, whose old dumps name the database that they were made of.
            return (Notice(f'database "{name}" does not exist', InvalidCatalogNameError.sqlstate, "WARNING"),)
        else:
            found = find_named(name, place)
            found.check_owner(access)
            found.change(editor, comment=statement.text)
        return ()

    return DdlPlan(statement.tag, lambda execution: edit)


def _comment_on_role(statement: CommentOnObject, editor: CatalogEditor, access: Access) -> None:
    role = editor.catalog.role(str(statement.name))
    if role is None:
        raise UndefinedObjectError(f'role "{statement.name}" does not exist')
    if not access.role.is_superuser and (role.is_superuser or not access.role.creates_roles):
        raise InsufficientPrivilegeError(f"must {'be superuser' if role.is_superuser else 'have CREATEROLE privilege'} to comment on it")
    check_not_predefined(role)
    editor.put(msgspec.structs.replace(role, comment=statement.text))
