"""CREATE, ALTER and DROP of databases and schemas."""

import msgspec

from dsdb.sql.bind.definitions.named_types import migrate_types
from dsdb.sql.bind.statements.session import current_database, names_of
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.descriptors import DEFAULT_DATABASE, DatabaseDescriptor, SchemaDescriptor
from dsdb.sql.catalog.search_path import PUBLIC_SCHEMA, Names
from dsdb.sql.catalog.system_tables import SYSTEM_SCHEMA
from dsdb.sql.errors import (
    DuplicateDatabaseError,
    DuplicateSchemaError,
    FeatureNotSupportedError,
    InvalidCatalogNameError,
    InvalidSchemaNameError,
    ObjectInUseError,
    ReservedNameError,
)
from dsdb.sql.execute.objects.ddl_plan import DdlPlan, Edit
from dsdb.sql.execute.objects.removal import Removal
from dsdb.sql.execute.result import Notice
from dsdb.sql.execute.roles.grants import PRESENT_USER
from dsdb.sql.execute.roles.owners import give, new_owner_id
from dsdb.sql.execute.services import Execution
from dsdb.sql.execute.session_state import SessionState
from dsdb.sql.parse.object_statements import (
    CreateDatabaseStatement,
    CreateSchemaStatement,
    DropDatabaseStatement,
    DropSchemaStatement,
    RenameDatabaseStatement,
    RenameSchemaStatement,
)

_BUILT_IN = frozenset({PUBLIC_SCHEMA, SYSTEM_SCHEMA, "information_schema", "pg_catalog"})


def plan_create_database(statement: CreateDatabaseStatement) -> DdlPlan:
    """Plan CREATE DATABASE."""
    name = statement.name

    async def edit(editor: CatalogEditor) -> tuple[Notice, ...]:
        if _is_stored(name, editor):
            if statement.if_not_exists:
                return (Notice(f'database "{name}" already exists, skipping', DuplicateDatabaseError.sqlstate),)
            raise DuplicateDatabaseError(f'database "{name}" already exists')
        editor.add_database(DatabaseDescriptor(database_id=await editor.new_id(), name=name))
        return ()

    return DdlPlan("CREATE DATABASE", lambda execution: edit)


def _is_stored(name: str, editor: CatalogEditor) -> bool:
    return any(database.name == name for database in editor.catalog.databases())


def plan_drop_database(statement: DropDatabaseStatement) -> DdlPlan:
    """Plan DROP DATABASE with all that is in it.  The session's database and the default one cannot be dropped."""
    name = statement.name

    def start(execution: Execution) -> Edit:
        async def edit(editor: CatalogEditor) -> tuple[Notice, ...]:
            database = editor.catalog.database(name)
            if database is None:
                if statement.if_exists:
                    return (Notice(f'database "{name}" does not exist, skipping'),)
                raise InvalidCatalogNameError(f'database "{name}" does not exist')
            _check_unused(name, execution.session, "drop")
            editor.remove_database(database)
            return ()

        return edit

    return DdlPlan("DROP DATABASE", start)


def _check_unused(name: str, session: SessionState, verb: str) -> None:
    if name in (session.database, DEFAULT_DATABASE):
        why = "the session's database" if name == session.database else "the default database"
        raise ObjectInUseError(f'cannot {verb} "{name}": it is {why}')


def plan_rename_database(statement: RenameDatabaseStatement) -> DdlPlan:
    """Plan ALTER DATABASE … RENAME TO, or OWNER TO.  Other sessions that use the database must connect anew."""
    name, new_name = statement.name, statement.new_name

    def start(execution: Execution) -> Edit:
        async def edit(editor: CatalogEditor) -> tuple[Notice, ...]:
            database = editor.catalog.database(name)
            if database is None:
                raise InvalidCatalogNameError(f'database "{name}" does not exist')
            if new_name is None:
                give(database, new_owner_id(statement.owner, editor, execution.session), editor)
                return ()
            if _is_stored(new_name, editor):
                raise DuplicateDatabaseError(f'database "{new_name}" already exists')
            _check_unused(name, execution.session, "rename")
            editor.replace_database(database, msgspec.structs.replace(database, name=new_name))
            return ()

        return edit

    return DdlPlan("ALTER DATABASE", start)


def plan_create_schema(statement: CreateSchemaStatement) -> DdlPlan:
    """Plan CREATE SCHEMA."""

    def start(execution: Execution) -> Edit:
        session = execution.session
        owner = None if statement.owner in PRESENT_USER else statement.owner
        name = statement.name or owner or session.current_user

        async def edit(editor: CatalogEditor) -> tuple[Notice, ...]:
            names = names_of(editor.catalog, session)
            if _is_taken(names, name):
                if statement.if_not_exists:
                    return (Notice(f'schema "{name}" already exists, skipping', DuplicateSchemaError.sqlstate),)
                raise DuplicateSchemaError(f'schema "{name}" already exists')
            _check_name(name)
            owner_id = new_owner_id(owner, editor, session)
            editor.add_schema(
                SchemaDescriptor(schema_id=await editor.new_id(), database_id=names.database_id, name=name, owner_id=owner_id)
            )
            return ()

        return edit

    return DdlPlan("CREATE SCHEMA", start)


def _is_taken(names: Names, name: str) -> bool:
    return name in _BUILT_IN or names.schema_id(name) is not None


def _check_name(name: str) -> None:
    if name.startswith("pg_"):
        raise ReservedNameError(f'unacceptable schema name "{name}"', detail='The prefix "pg_" is reserved for system schemas.')


def plan_rename_schema(statement: RenameSchemaStatement) -> DdlPlan:
    """Plan ALTER SCHEMA … RENAME TO, or OWNER TO."""

    def start(execution: Execution) -> Edit:
        async def edit(editor: CatalogEditor) -> tuple[Notice, ...]:
            names = names_of(editor.catalog, execution.session)
            if statement.new_name is None:
                owned = names.schema(statement.name)
                if owned is None:
                    raise FeatureNotSupportedError("schema public belongs to the owner of the database")
                give(owned, new_owner_id(statement.owner, editor, execution.session), editor)
                return ()
            schema = _schema(names, statement.name)
            if _is_taken(names, statement.new_name):
                raise DuplicateSchemaError(f'schema "{statement.new_name}" already exists')
            _check_name(statement.new_name)
            types = current_database(editor.catalog, execution.session).types
            migrate_types([labels for labels in types if labels.schema_id == schema.schema_id], editor, execution.session)
            editor.replace_schema(schema, msgspec.structs.replace(schema, name=statement.new_name))
            return ()

        return edit

    return DdlPlan("ALTER SCHEMA", start)


def _schema(names: Names, name: str) -> SchemaDescriptor:
    """Find a schema that users may change.  Raises InvalidSchemaNameError, FeatureNotSupportedError."""
    if name in _BUILT_IN:
        raise FeatureNotSupportedError(f'schema "{name}" cannot be changed or dropped: each database has it')
    schema = names.schema(name)
    assert schema is not None, "it is not `public`"
    return schema


def plan_drop_schema(statement: DropSchemaStatement) -> DdlPlan:
    """Plan DROP SCHEMA."""

    def start(execution: Execution) -> Edit:
        async def edit(editor: CatalogEditor) -> tuple[Notice, ...]:
            names = names_of(editor.catalog, execution.session)
            notices: list[Notice] = []
            schemas: list[SchemaDescriptor] = []
            for name in statement.names:
                try:
                    schemas.append(_schema(names, name))
                except InvalidSchemaNameError:
                    if not statement.if_exists:
                        raise
                    notices.append(Notice(f'schema "{name}" does not exist, skipping'))
            return (*notices, *Removal(editor, names).remove(schemas, cascade=statement.cascade))

        return edit

    return DdlPlan("DROP SCHEMA", start)
