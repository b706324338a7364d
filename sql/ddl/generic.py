"""The statements that all kinds of objects have: DROP, COMMENT ON, and ALTER … OWNER TO, RENAME TO and SET SCHEMA.

Invariants:
- Only its owner alters an object or comments on it, even if nothing changes.  The owner of its schema may also drop it.
- A renamed or moved object keeps its id, so views, defaults and foreign keys still find it.

Not here: GRANT (`roles.grants`); ALTER TABLE (`tables.alter`); COMMENT ON tables and their parts (`tables.comments`).
"""

import msgspec

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.context.session import names_of
from dsdb.sql.bind.writes.updatable_views import check_options
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.descriptors import SequenceDescriptor, TableDescriptor
from dsdb.sql.catalog.object_ids import DATABASE_OWNER
from dsdb.sql.catalog.options.storage_parameters import OF_VIEWS, with_parameters, without_parameters
from dsdb.sql.catalog.predefined_roles import check_not_predefined
from dsdb.sql.catalog.rights import Access, administers, kind_of_owned
from dsdb.sql.catalog.roles import Right
from dsdb.sql.catalog.search_path import TEMPORARY_SCHEMA, refuse_system
from dsdb.sql.ddl.core.checks import new_owner_id
from dsdb.sql.ddl.core.objects import CatalogObject, check_schema_right, place_of
from dsdb.sql.ddl.core.plan import DdlPlan
from dsdb.sql.ddl.core.removal import remove_objects
from dsdb.sql.ddl.core.ways import note_disturbed_tables
from dsdb.sql.ddl.databases import DatabaseRemovalPlan
from dsdb.sql.ddl.graph import ObjectGraph
from dsdb.sql.ddl.routines.functions import Routine, check_is_no_aggregate
from dsdb.sql.ddl.schemas import PublicSchema
from dsdb.sql.ddl.tables.objects import relation_object
from dsdb.sql.errors import (
    DuplicateColumnError,
    FeatureNotSupportedError,
    InsufficientPrivilegeError,
    InvalidCatalogNameError,
    InvalidSchemaNameError,
    SqlError,
    UndefinedColumnError,
    UndefinedFunctionError,
    UndefinedObjectError,
    UndefinedTableError,
    WrongObjectTypeError,
)
from dsdb.sql.parse.object_names import ObjectName
from dsdb.sql.parse.schema.alter_actions import (
    AllowNan,
    Rename,
    SetLogged,
    SetOwner,
    SetParameters,
    SetRowSecurity,
    SetSchema,
    StorageAction,
)
from dsdb.sql.parse.schema.alter_table import AlterStatement
from dsdb.sql.parse.schema.objects import AlterObject, CommentOnObject, DropObjects
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Notice

_MISSING = (InvalidSchemaNameError, UndefinedFunctionError, UndefinedObjectError, UndefinedTableError)
_replace = msgspec.structs.replace


def plan_drop(statement: DropObjects, binder: StatementBinder) -> DdlPlan:
    """Plan DROP."""

    async def edit(execution: Execution, editor: CatalogEditor) -> tuple[Notice, ...]:
        graph, access = ObjectGraph(place_of(editor.catalog, execution.session)), Access(editor.catalog, execution.session.current_user)
        notices: list[Notice] = []
        found: dict[object, CatalogObject] = {}
        for name in statement.names:
            try:
                dropped = graph.find(name, has_hint=not statement.if_exists)
            except _MISSING as error:
                if not statement.if_exists:
                    raise
                notices.append(Notice(f"{_skipped(name, error)}, skipping"))
                continue
            if name.kind == "FUNCTION" and isinstance(dropped, Routine):
                check_is_no_aggregate(dropped.desc, "Use DROP AGGREGATE to drop aggregate functions.")
            dropped.check_may_drop(access)
            found[dropped.key] = dropped
        notices += await remove_objects(list(found.values()), graph, editor, cascade=statement.cascade)
        note_disturbed_tables(editor, execution)
        return tuple(notices)

    return DdlPlan(statement.tag, edit)


def _skipped(name: ObjectName, error: SqlError) -> str:
    """Return what DROP IF EXISTS says about a missing object.  PostgreSQL's words differ from those of its errors."""
    if isinstance(error, UndefinedFunctionError):
        types = ",".join([argument.type_text for argument in name.arguments or ()])
        return f"operator {name} does not exist" if name.kind == "OPERATOR" else f"{name.kind.lower()} {name}({types}) does not exist"
    return error.message.replace('" for table "', '" for relation "') if name.table else error.message


def plan_alter_object(statement: AlterObject, binder: StatementBinder) -> DdlPlan:
    """Plan ALTER … OWNER TO, RENAME TO or SET SCHEMA."""

    async def edit(execution: Execution, editor: CatalogEditor) -> tuple[Notice, ...]:
        session = execution.session
        found = ObjectGraph(place_of(editor.catalog, session)).find(statement.name)
        access = Access(editor.catalog, session.current_user)
        owner = editor.catalog.role(statement.owner or "")
        if owner is not None and owner.role_id == found.owner_id:
            return ()
        found.check_owner(access)
        if statement.schema is not None:
            _move_to_schema(found, statement.schema, editor, access)
        elif statement.new_name is not None:
            found.relocate(editor, statement.new_name, found.schema_id)
        elif isinstance(found, PublicSchema) and statement.owner == DATABASE_OWNER.name:
            found.give_to_database_owner(editor, access)
        else:
            found.set_owner(editor, new_owner_id(statement.owner, editor, session))
        note_disturbed_tables(editor, execution)
        return ()

    renames_database = statement.name.kind == "DATABASE" and statement.new_name is not None
    return (DatabaseRemovalPlan if renames_database else DdlPlan)(statement.tag, edit)


def _move_to_schema(moved: CatalogObject, schema_name: str, editor: CatalogEditor, access: Access) -> None:
    """Move an object to a schema on which the user has CREATE.  Raises SqlErrors."""
    if schema_name == TEMPORARY_SCHEMA or moved.schema_id == editor.catalog.temporary_schema_id:
        raise FeatureNotSupportedError("cannot move objects into or out of temporary schemas")
    schema = moved.place.names.schema(schema_name)
    schema_id = 0 if schema is None else schema.schema_id
    if schema_id != moved.schema_id:
        check_schema_right(schema_name, Right.CREATE, moved.place, access)
        moved.relocate(editor, moved.name, schema_id)


def plan_comment_on_object(statement: CommentOnObject, binder: StatementBinder) -> DdlPlan:
    """Plan COMMENT ON."""

    async def edit(execution: Execution, editor: CatalogEditor) -> tuple[Notice, ...]:
        name, place = statement.name, place_of(editor.catalog, binder.session)
        access = Access(editor.catalog, binder.session.current_user)
        if name.kind == "ROLE":
            _comment_on_role(statement, editor, access, needs_admin=binder.session.settings.postgres.has_role_administrators)
        elif name.kind == "DATABASE" and editor.catalog.database(str(name)) is None:
            # As in PostgreSQL, whose old dumps name the database that they were made of.
            return (Notice(f'database "{name}" does not exist', InvalidCatalogNameError.sqlstate, "WARNING"),)
        else:
            found = ObjectGraph(place).find_any_relation(name)
            found.check_owner(access)
            found.change(editor, comment=statement.text)
        return ()

    return DdlPlan(statement.tag, edit)


def _comment_on_role(statement: CommentOnObject, editor: CatalogEditor, access: Access, *, needs_admin: bool) -> None:
    role = editor.catalog.role(str(statement.name))
    if role is None:
        raise UndefinedObjectError(f'role "{statement.name}" does not exist')
    if not access.role.is_superuser and (role.is_superuser or not access.role.creates_roles):
        raise InsufficientPrivilegeError(f"must {'be superuser' if role.is_superuser else 'have CREATEROLE privilege'} to comment on it")
    if needs_admin and not access.role.is_superuser and not administers(editor.catalog, access.role, role):
        raise InsufficientPrivilegeError(f'permission denied to comment on role "{role.name}"', hint="It needs ADMIN OPTION on the role.")
    check_not_predefined(role)
    editor.put(msgspec.structs.replace(role, comment=statement.text))


def is_for_relations(statement: AlterStatement, binder: StatementBinder) -> bool:
    """Tell whether this module plans an ALTER.  ALTER TABLE can also rename views and sequences."""
    found = binder.names.relation(statement.name)
    if isinstance(found, TableDescriptor) and found.is_materialized and statement.kind in ("TABLE", "MATERIALIZED VIEW"):
        return not all(isinstance(action, StorageAction | AllowNan) for action in statement.actions)
    if statement.kind not in ("TABLE", "INDEX"):
        return True
    is_table = found is None or kind_of_owned(found) == "table"
    return not is_table and statement.kind == "TABLE"


def plan_alter_relation(statement: AlterStatement, binder: StatementBinder) -> DdlPlan:
    """Plan ALTER VIEW, ALTER MATERIALIZED VIEW or ALTER SEQUENCE."""
    refuse_system(statement.name)

    async def edit(execution: Execution, editor: CatalogEditor) -> tuple[Notice, ...]:
        names = names_of(editor.catalog, binder.session)
        found = names.relation(statement.name)
        if found is None:
            message = f'relation "{".".join(statement.name)}" does not exist'
            if not statement.if_exists:
                raise UndefinedTableError(message, hint=names.hint_of(statement.name))
            return (Notice(f"{message}, skipping"),)
        altered = relation_object(place_of(editor.catalog, binder.session), found)
        kind = altered.noun.upper()
        if statement.kind not in ("TABLE", kind):
            raise WrongObjectTypeError(f'"{found.name}" is not a {statement.kind.lower()}')
        for action in statement.actions:
            match action:
                case SetOwner():
                    _give(altered, new_owner_id(action.name, editor, binder.session), editor)
                case SetSchema():
                    _move_to_schema(altered, action.name, editor, Access(editor.catalog, binder.session.current_user))
                case Rename(kind="relation"):
                    altered.relocate(editor, action.new_name, altered.schema_id)
                case Rename(kind="column") if isinstance(found, TableDescriptor):
                    editor.put(_with_renamed_column(found, action))
                case SetLogged() if isinstance(found, SequenceDescriptor):
                    altered.change(editor, is_unlogged=not action.is_logged)
                case SetParameters(column=None) if isinstance(found, TableDescriptor) and found.is_view:
                    view = editor.changes.get(("table", found.table_id), (None, found))[1]
                    assert isinstance(view, TableDescriptor), "an earlier action may have changed it"
                    given, old = action.parameters, view.parameters
                    parameters = without_parameters(old, given) if action.is_reset else with_parameters(old, given, OF_VIEWS)
                    check_options(_replace(view, parameters=parameters), editor.catalog)
                    altered.change(editor, parameters=parameters)
                case SetRowSecurity():
                    raise WrongObjectTypeError(f'"{found.name}" is not a table')
                case _:
                    raise FeatureNotSupportedError(f"ALTER {kind} only supports RENAME, SET SCHEMA and OWNER TO")
        return ()

    return DdlPlan(f"ALTER {statement.kind}", edit)


def _give(altered: CatalogObject, owner_id: int, editor: CatalogEditor) -> None:
    if not altered.has_own_owner and altered.owner_id != owner_id:
        raise FeatureNotSupportedError(f'cannot change owner of sequence "{altered.name}"', hint="It has the owner of its table.")
    altered.set_owner(editor, owner_id)


def _with_renamed_column(view: TableDescriptor, action: Rename) -> TableDescriptor:
    column = view.column(action.name)
    if column is None or column.hidden:
        raise UndefinedColumnError(f'column "{action.name}" does not exist')
    if view.column(action.new_name) is not None:
        raise DuplicateColumnError(f'column "{action.new_name}" of relation "{view.name}" already exists')
    return _replace(view, columns=tuple([_replace(each, name=action.new_name) if each is column else each for each in view.columns]))
