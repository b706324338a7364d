"""CREATE, ALTER and DROP DATABASE, and CREATE SCHEMA.

Not here: copying a template (`dsdb.backup.cloning`).
"""

from functools import partial

import msgspec

from dsdb.sql.bind.context.session import names_of
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.descriptors import DatabaseDescriptor, SchemaDescriptor
from dsdb.sql.catalog.jobs.subscriptions import subscriptions
from dsdb.sql.catalog.locales import locale_notices, with_locale
from dsdb.sql.catalog.object_ids import DATABASE_OWNER
from dsdb.sql.catalog.rights import Access, denied
from dsdb.sql.catalog.roles import Right
from dsdb.sql.catalog.search_path import PUBLIC_SCHEMA
from dsdb.sql.ddl.objects.containers import PublicSchema, check_schema_name, check_unused, is_schema
from dsdb.sql.ddl.objects.graph import place_of
from dsdb.sql.ddl.schema.ddl_plan import DdlPlan, Edit
from dsdb.sql.ddl.schema.objects.database_users import DatabaseRemovalPlan
from dsdb.sql.ddl.schema.roles.grants import PRESENT_USER
from dsdb.sql.ddl.schema.roles.owners import new_owner_id
from dsdb.sql.errors import (
    DuplicateDatabaseError,
    DuplicateSchemaError,
    InvalidCatalogNameError,
    ObjectInUseError,
    WrongObjectTypeError,
)
from dsdb.sql.parse.schema.databases import (
    AlterDatabaseStatement,
    CreateDatabaseStatement,
    CreateSchemaStatement,
    DatabaseFlags,
    DropDatabaseStatement,
)
from dsdb.sql.session.context.replication_slots import existing_slots
from dsdb.sql.session.context.services import Execution
from dsdb.sql.session.state.result import Notice
from dsdb.sql.session.state.session_state import SessionState


def plan_create_database(statement: CreateDatabaseStatement) -> DdlPlan:
    """Plan CREATE DATABASE."""
    return DdlPlan("CREATE DATABASE", lambda execution: partial(_create_database, statement, execution.session))


async def add_database(statement: CreateDatabaseStatement, session: SessionState, editor: CatalogEditor) -> tuple[Notice, ...]:
    """Add an empty database; or return a notice if the statement is skipped.  Raises SqlErrors."""
    name = statement.name
    if _is_stored(name, editor):
        if statement.if_not_exists:
            return (Notice(f'database "{name}" already exists, skipping', DuplicateDatabaseError.sqlstate),)
        raise DuplicateDatabaseError(f'database "{name}" already exists')
    owner_id = new_owner_id(statement.owner, editor, session)
    database = _with_flags(DatabaseDescriptor(database_id=await editor.new_id(), name=name, owner_id=owner_id), statement.flags)
    # A copy gets the locale of its template.
    wanted = database if statement.template is not None else with_locale(database, dict(statement.locales))
    editor.add_database(wanted)
    if statement.owner is not None and Access(editor.catalog, session.current_user).role.is_superuser:
        # Otherwise root would be taken for no owner, and replaced by the user.
        editor.excused.add(("database", database.database_id))
    return ()


async def _create_database(statement: CreateDatabaseStatement, session: SessionState, editor: CatalogEditor) -> tuple[Notice, ...]:
    skipped = await add_database(statement, session, editor)
    added = [new for _, new in editor.changes.values() if isinstance(new, DatabaseDescriptor) and new.name == statement.name]
    return skipped or tuple(map(Notice, locale_notices(added[0])))


def plan_alter_database(statement: AlterDatabaseStatement) -> DdlPlan:
    """Plan ALTER DATABASE with options."""

    async def edit(session: SessionState, editor: CatalogEditor) -> tuple[Notice, ...]:
        database = editor.catalog.database(statement.name)
        if database is None:
            raise InvalidCatalogNameError(f'database "{statement.name}" does not exist')
        Access(editor.catalog, session.current_user).check_owner(database)
        if statement.flags.allows_connections is False:
            check_unused(database.name, session.database, "disallow connections for")
        if (changed := _with_flags(database, statement.flags)) != database:
            editor.replace_database(database, changed)
        return ()

    return DdlPlan("ALTER DATABASE", lambda execution: partial(edit, execution.session))


def _with_flags(database: DatabaseDescriptor, flags: DatabaseFlags) -> DatabaseDescriptor:
    return msgspec.structs.replace(database, **{name: value for name, value in flags._asdict().items() if value is not None})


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
            check_unused(name, execution.session.database, "drop")
            if database.is_template:
                raise WrongObjectTypeError("cannot drop a template database", hint="Run ALTER DATABASE ... IS_TEMPLATE false first.")
            for each in await subscriptions(execution.services.begin()):
                if each.database_id == database.database_id:
                    message = f'database "{name}" is being used by subscription "{each.name}"'
                    raise ObjectInUseError(message, hint="Run DROP SUBSCRIPTION there first, which also drops its slot.")
            for slot, pid in (await existing_slots(execution.services.begin()))[0]:
                if slot.database_id == database.database_id and pid is not None and not statement.is_forced:
                    message = f'database "{name}" is used by the active replication slot "{slot.name}"'
                    raise ObjectInUseError(message, hint=f"End its consumer, process {pid}, or use DROP DATABASE ... WITH (FORCE).")
            editor.remove_database(database)
            return ()

        return edit

    return DatabaseRemovalPlan("DROP DATABASE", start, is_forced=statement.is_forced)


def plan_create_schema(statement: CreateSchemaStatement) -> DdlPlan:
    """Plan CREATE SCHEMA."""

    def start(execution: Execution) -> Edit:
        session = execution.session
        owner = None if statement.owner in PRESENT_USER else statement.owner
        name = statement.name or owner or session.current_user

        async def edit(editor: CatalogEditor) -> tuple[Notice, ...]:
            names = names_of(editor.catalog, session)
            if is_schema(name, names):
                if statement.if_not_exists:
                    return (Notice(f'schema "{name}" already exists, skipping', DuplicateSchemaError.sqlstate),)
                raise DuplicateSchemaError(f'schema "{name}" already exists')
            check_schema_name(name)
            if name == PUBLIC_SCHEMA:
                _create_public(owner, editor, session)
                return ()
            owner_id = new_owner_id(owner, editor, session)
            editor.add_schema(
                SchemaDescriptor(schema_id=await editor.new_id(), database_id=names.database_id, name=name, owner_id=owner_id)
            )
            return ()

        return edit

    return DdlPlan("CREATE SCHEMA", start)


def _create_public(owner: str | None, editor: CatalogEditor, session: SessionState) -> None:
    place, access = place_of(editor.catalog, session), Access(editor.catalog, session.current_user)
    if not access.rights(place.database) & Right.CREATE:
        raise denied(place.database)
    if owner == DATABASE_OWNER.name:
        access.check_owner(place.database)
    PublicSchema(place).create(editor, None if owner == DATABASE_OWNER.name else new_owner_id(owner, editor, session))
