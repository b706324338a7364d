"""Databases: their kind of object, and CREATE, ALTER and DROP DATABASE.

Idle sessions hinder neither DROP nor RENAME; their next statements fail.  FORCE ends the sessions that are in a transaction or statement.
Without it the change is refused in `postgres` mode, of its session or of the database, and gives a warning in `strict` mode.

Not here: copying a template (`dsdb.backup.cloning`).
"""

from collections.abc import Iterable
from functools import partial
from typing import Self

import msgspec
import trio

from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.descriptors import DEFAULT_DATABASE, DatabaseDescriptor
from dsdb.sql.catalog.jobs.subscriptions import subscriptions
from dsdb.sql.catalog.locales import locale_notices, with_locale
from dsdb.sql.catalog.options.tablespaces import tablespace_id_for
from dsdb.sql.catalog.postgres_versions import POSTGRES_15, POSTGRES_VERSIONS
from dsdb.sql.catalog.rights import Access
from dsdb.sql.ddl.core.checks import check_changes, new_owner_id
from dsdb.sql.ddl.core.objects import DescribedObject, Place
from dsdb.sql.ddl.core.plan import DdlPlan, Edit, draft_editor
from dsdb.sql.errors import (
    DuplicateDatabaseError,
    FeatureNotSupportedError,
    InvalidCatalogNameError,
    ObjectInUseError,
    SqlError,
    WrongObjectTypeError,
)
from dsdb.sql.parse.object_names import ObjectName
from dsdb.sql.parse.schema.databases import AlterDatabaseStatement, CreateDatabaseStatement, DropDatabaseStatement
from dsdb.sql.replication.slots import existing_slots
from dsdb.sql.session.commands.administration import end_sessions_of
from dsdb.sql.session.context.execution import Execution, Plan
from dsdb.sql.session.state.result import Notice, Result
from dsdb.sql.session.state.session_state import SessionState

WAIT_S, POLL_S = 2.0, 0.1
"""How long a change in `postgres` mode waits for busy sessions, which may be closing, and the time between two looks."""


class Database(DescribedObject[DatabaseDescriptor]):
    """A database.  Its objects are those of another `Place`, so DROP DATABASE does not go by dependencies."""

    WORDS = ("DATABASE",)
    LISTED_IN = "pg_database"
    noun = "database"

    @classmethod
    def every(cls, place: Place) -> Iterable[Self]:
        """List the databases of the cluster."""
        return [cls(place, each) for each in place.catalog.databases()]

    @classmethod
    def find(cls, name: ObjectName, place: Place) -> Self | None:
        """Find a database."""
        found = place.catalog.database(name.parts[0])
        return None if found is None else cls(place, found)

    @classmethod
    def missing(cls, name: ObjectName, place: Place) -> SqlError:
        """Return the error for a name that no database has."""
        return InvalidCatalogNameError(f'database "{name}" does not exist')

    def relocate(self, editor: CatalogEditor, name: str, schema_id: int | None) -> None:
        """Rename it.  Other sessions that use it must connect anew."""
        if _is_stored(name, editor):
            raise DuplicateDatabaseError(f'database "{name}" already exists')
        check_unused(self.name, self.place.database.name, "rename")
        self.change(editor, name=name)

    def remove_roles(self, editor: CatalogEditor, role_ids: set[int]) -> None:
        """Remove the default privileges of and for some roles."""
        left = tuple([each for each in self.desc.default_grants if not {each.creator_id, each.grant.role_id} & role_ids])
        if left != self.desc.default_grants:
            self.change(editor, default_grants=left)


def check_unused(name: str, own: str, verb: str) -> None:
    """Check that a database is neither the session's nor the default one.  Raises ObjectInUseError."""
    if name in (own, DEFAULT_DATABASE):
        why = "the session's database" if name == own else "the default database"
        raise ObjectInUseError(f'cannot {verb} "{name}": it is {why}')


class _ClonePlan:
    """A planned CREATE DATABASE with a template.  The node's backup service copies that, in transactions of its own."""

    is_writing = is_reading = False

    def __init__(self, statement: CreateDatabaseStatement) -> None:
        self._statement = statement

    async def run(self, execution: Execution) -> Result:
        if (service := execution.services.backups) is None:
            raise FeatureNotSupportedError("this node cannot make backups or copy databases")
        await execution.check_and_release_catalog()
        return await service().clone(self._statement, execution)


def plan_create_database(statement: CreateDatabaseStatement) -> Plan:
    """Plan CREATE DATABASE."""
    if statement.template is not None:
        return _ClonePlan(statement)
    return DdlPlan("CREATE DATABASE", partial(_create_database, statement))


async def add_database(statement: CreateDatabaseStatement, session: SessionState, editor: CatalogEditor) -> tuple[Notice, ...]:
    """Add an empty database; or return a notice if the statement is skipped.  Raises SqlErrors."""
    name = statement.name
    if _is_stored(name, editor):
        if statement.if_not_exists:
            return (Notice(f'database "{name}" already exists, skipping', DuplicateDatabaseError.sqlstate),)
        raise DuplicateDatabaseError(f'database "{name}" already exists')
    owner_id = new_owner_id(statement.owner, editor, session)
    database = _with_options(
        DatabaseDescriptor(database_id=await editor.new_id(), name=name, owner_id=owner_id), statement, editor, session
    )
    # A copy gets the locale of its template.
    wanted = database if statement.template is not None else with_locale(database, dict(statement.locales))
    editor.add_database(wanted)
    if statement.owner is not None and Access(editor.catalog, session.current_user).role.is_superuser:
        # Otherwise root would be taken for no owner, and replaced by the user.
        editor.excused.add(("database", database.database_id))
    return ()


async def _create_database(statement: CreateDatabaseStatement, execution: Execution, editor: CatalogEditor) -> tuple[Notice, ...]:
    skipped = await add_database(statement, execution.session, editor)
    added = [new for _, new in editor.changes.values() if isinstance(new, DatabaseDescriptor) and new.name == statement.name]
    return skipped or tuple(map(Notice, locale_notices(added[0])))


def plan_alter_database(statement: AlterDatabaseStatement) -> DdlPlan:
    """Plan ALTER DATABASE with options."""

    async def edit(execution: Execution, editor: CatalogEditor) -> tuple[Notice, ...]:
        database = editor.catalog.database(statement.name)
        if database is None:
            raise InvalidCatalogNameError(f'database "{statement.name}" does not exist')
        Access(editor.catalog, execution.session.current_user).check_owner(database)
        if statement.flags.allows_connections is False:
            check_unused(database.name, execution.session.database, "disallow connections for")
        if (changed := _with_options(database, statement, editor, execution.session)) != database:
            editor.replace_database(database, changed)
        return ()

    return DdlPlan("ALTER DATABASE", edit)


def _with_options(
    database: DatabaseDescriptor, statement: CreateDatabaseStatement | AlterDatabaseStatement, editor: CatalogEditor, session: SessionState
) -> DatabaseDescriptor:
    fields, catalog = {name: value for name, value in statement.flags._asdict().items() if value is not None}, editor.catalog
    if statement.tablespace:
        fields["tablespace_id"] = tablespace_id_for(statement.tablespace, None, catalog, Access(catalog, session.current_user))
    return msgspec.structs.replace(database, **fields)


def _is_stored(name: str, editor: CatalogEditor) -> bool:
    return any(database.name == name for database in editor.catalog.databases())


def plan_drop_database(statement: DropDatabaseStatement) -> DdlPlan:
    """Plan DROP DATABASE with all that is in it.  The session's database and the default one cannot be dropped."""
    name = statement.name

    async def edit(execution: Execution, editor: CatalogEditor) -> tuple[Notice, ...]:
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

    return DatabaseRemovalPlan("DROP DATABASE", edit, is_forced=statement.is_forced)


class DatabaseRemovalPlan(DdlPlan):
    """A planned change after which a database no longer has its name.  is_forced: it first ends the database's sessions on all nodes."""

    def __init__(self, tag: str, edit: Edit, *, is_forced: bool = False) -> None:
        super().__init__(tag, edit)
        self._is_forced = is_forced

    async def run(self, execution: Execution) -> Result:
        """Deal with the other sessions, and change the catalogue."""
        # A trial comes first, so that a statement that is refused ends no session.
        trial = draft_editor(execution)
        await self._edit(execution, trial)
        check_changes(trial, execution.session)
        for database in [old for old, _ in trial.changes.values() if isinstance(old, DatabaseDescriptor)]:
            execution.release_catalog()
            await (end_sessions_of(execution, database.name) if self._is_forced else _check_idle(database, execution))
        return await super().run(execution)


async def _check_idle(database: DatabaseDescriptor, execution: Execution) -> None:
    """Raise ObjectInUseError, or add a warning, if sessions of a database are busy."""
    stored = dict(database.settings)
    defaults = {**POSTGRES_VERSIONS.get(stored.get("postgres_version", ""), POSTGRES_15).defaults, **stored}
    refuses = execution.session.settings.is_postgres_mode or defaults.get("isolation_mode") == "postgres"
    give_up_at, message = trio.current_time() + WAIT_S, f'database "{database.name}" is being accessed by other users'
    while True:
        sessions, _ = await execution.services.cluster.sessions()
        busy = ", ".join([str(each.pid) for each in sessions if each.database == database.name and each.state != "idle"])
        if not busy:
            return
        if not refuses:
            execution.attempt.notices.append(
                Notice(f"{message}: the transaction of process {busy} will fail", ObjectInUseError.sqlstate, "WARNING")
            )
            return
        if trio.current_time() >= give_up_at:
            hint = "Wait for them, or end them with pg_terminate_backend() or DROP DATABASE ... WITH (FORCE)."
            raise ObjectInUseError(message, detail=f"Process {busy} is in a transaction there.", hint=hint)
        await trio.sleep(POLL_S)
