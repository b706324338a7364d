"""RESTORE: makes the tables of a backup again, with all rows, or changes nothing.

    a database     CREATE DATABASE "d (restoring)" ─▶ tables ─▶ rows, in several transactions ─▶ constraints, views ─▶ renamed to d
    some tables    one transaction in a database that exists: tables ─▶ rows ─▶ constraints

Invariants:
- A database appears under its name only when it is complete.  What a failed run left is dropped, by it or by the next one.
- Nothing is overwritten: a table, or a database with anything in it, is an error if it exists.
- Each file is compared with its checksum, and the rows with their number, before they count.

The statements run in a session of their own, with the rights of the user.
"""

import contextlib
from collections.abc import Sequence
from contextlib import aclosing
from functools import partial

import msgspec
import trio

from dsdb.backup.chain import Rows, at_moment, read_chain
from dsdb.backup.folder import BackupFolder
from dsdb.backup.jobs import running
from dsdb.backup.manifest import OWN_NAME, Manifest, SavedTable, TableFile, sizes_differ
from dsdb.backup.row_source import RowSource
from dsdb.backup.threads import in_thread
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.descriptors import DatabaseDescriptor, TableDescriptor
from dsdb.sql.catalog.rights import Access
from dsdb.sql.catalog.search_path import PUBLIC_SCHEMA, schema_name
from dsdb.sql.cluster_ports import ImportJob
from dsdb.sql.errors import (
    DataCorruptedError,
    DuplicateDatabaseError,
    InvalidCatalogNameError,
    SqlError,
    UndefinedObjectError,
    UndefinedTableError,
)
from dsdb.sql.execute.client_inputs import NO_INPUTS, StatementInputs, inputs_of
from dsdb.sql.execute.executor import StatementExecutor
from dsdb.sql.execute.result import Notice
from dsdb.sql.execute.services import Execution, names_of
from dsdb.sql.execute.session_state import SessionState
from dsdb.sql.execute.show.create_database import CreateStatement, of_tables
from dsdb.sql.execute.transactions.as_of import moment_of
from dsdb.sql.names import quoted_name
from dsdb.sql.parse.transfer.backup_statements import RestoreStatement
from dsdb.sql.plurals import counted

MARK = " (restoring)"
"""Ends the name of a database until it is complete."""
COPY_BYTES = 256 << 20
"""Files of a table with so many bytes together are loaded in one transaction."""
_BEFORE = ("schema", "type", "sequence", "table")
_AFTER = ("position", "constraint", "view", "comment", "policy", "rights")


class Restore:
    """One run of RESTORE."""

    def __init__(self, statement: RestoreStatement, execution: Execution, folder: BackupFolder) -> None:
        self._statement = statement
        self._execution = execution
        self._services = execution.services
        self._folder = folder
        self._executor = StatementExecutor(execution.services)
        self.notices: list[Notice] = []
        self.database = ""
        """The database that has the restored tables."""
        self.rows = 0
        """Rows that were restored."""

    async def run(self) -> Manifest:
        """Restore, and return the manifest of what was restored.  Raises SqlErrors."""
        chain = await in_thread(read_chain, self._folder)
        now = await self._execution.txn.read_timestamp()
        saved, rows = at_moment(chain, None if self._statement.as_of is None else moment_of(self._statement.as_of, now))
        if self._statement.database not in (None, saved.database):
            raise InvalidCatalogNameError(f'{self._folder.name} is a backup of database "{saved.database}"')
        if self._statement.tables:
            saved = self._only_tables(saved)
            paths = {table.path for table in saved.tables}
            rows = [each for each in rows if each.table.path in paths]
        for link in chain:
            missing = sizes_differ(await in_thread(link.folder.sizes), link.saved.files)
            if missing:
                raise DataCorruptedError(f"the backup in {link.folder.name} is damaged: {'; '.join(missing[:5])}")
        saved = self._with_possible_rights(saved)
        self.database = self._statement.target or (saved.database if saved.is_whole else self._execution.session.database)
        job = self._services.steering.begin_import(f"RESTORE of database {self.database} from {self._folder.name}", "restore")
        job.total = sum(table.rows for table in saved.tables)
        async with running(job):
            if saved.is_whole:
                await self._restore_database(saved, rows, job)
            else:
                await self._restore_tables(saved, rows, job)
        return saved

    def _only_tables(self, saved: Manifest) -> Manifest:
        """Return the part of a manifest that the statement names."""
        by_path = {table.path: table for table in saved.tables}
        paths = [".".join(parts[-2:]) if len(parts) > 1 else f"{PUBLIC_SCHEMA}.{parts[0]}" for parts in self._statement.tables]
        for path in paths:
            if path not in by_path:
                raise UndefinedTableError(f'there is no table "{path}" in the backup', hint="SHOW BACKUP lists them.")
        tables = [table for path, table in by_path.items() if path in paths]
        statements = tuple(of_tables(saved.statements, paths))
        left = [
            each.text
            for each in saved.statements
            if each.kind == "constraint" and each.needs[0].removeprefix("table ") in paths and each not in statements
        ]
        if left:
            text = f"foreign keys to tables that are not restored were left out: {'; '.join(left)}"
            self.notices.append(Notice(text, "01000", "WARNING"))
        return msgspec.structs.replace(saved, is_whole=False, tables=tuple(tables), statements=statements)

    # ---- A whole database ----

    async def _restore_database(self, saved: Manifest, rows: Sequence[Rows], job: ImportJob) -> None:
        made = self.database + MARK
        existing = self._execution.catalog.database(self.database)
        if existing is not None and not _is_empty(existing, self._execution.catalog):
            raise DuplicateDatabaseError(f'database "{self.database}" already exists', hint="RESTORE … INTO another_name keeps both.")
        session = self._session(self._execution.session.database)
        drop = f"DROP DATABASE IF EXISTS {quoted_name(made)} CASCADE"
        await self._run(session, drop)
        try:
            await self._run(session, f"CREATE DATABASE {quoted_name(made)}")
            inner = self._session(made)
            await self._run_block(inner, saved.statements, _BEFORE)
            for each in rows:
                await self._load(inner, each, job)
            await self._run_block(inner, saved.statements, _AFTER)
            for _, text in saved.rights:
                await self._run(session, text.replace(OWN_NAME, quoted_name(made), 1))
            for statement in saved.statements:
                if statement.kind == "validation":
                    await self._run(inner, statement.text)
            await job.begin_commit()
            await self._services.catalogs.change(partial(self._publish, made), committed=self._execution.session.note_commit)
        except BaseException:
            with trio.CancelScope(shield=True), contextlib.suppress(SqlError):
                await self._run(session, drop)
            raise

    async def _publish(self, made: str, editor: CatalogEditor) -> None:
        """Give the database its name, in place of an empty one.  Raises DuplicateDatabaseError."""
        existing, database = editor.catalog.database(self.database), editor.catalog.database(made)
        if database is None:
            raise InvalidCatalogNameError(f'database "{made}" was dropped meanwhile')
        if existing is not None:
            if not _is_empty(existing, editor.catalog):
                raise DuplicateDatabaseError(f'database "{self.database}" already exists')
            Access(editor.catalog, self._execution.session.current_user).check_owner(existing)
            editor.remove_database(existing)
        editor.replace_database(database, msgspec.structs.replace(database, name=self.database))

    # ---- Some tables ----

    async def _restore_tables(self, saved: Manifest, rows: Sequence[Rows], job: ImportJob) -> None:
        session = self._session(self.database)
        saved = msgspec.structs.replace(saved, statements=self._without_existing(saved.statements))
        try:
            await self._run(session, "BEGIN")
            await self._run_all(session, saved.statements, _BEFORE)
            for each in rows:
                await self._load(session, each, job)
            await self._run_all(session, saved.statements, _AFTER)
            await job.begin_commit()
            await self._run(session, "COMMIT")
            self._execution.session.note_commit()
        finally:
            await self._executor.end(session)
        for statement in saved.statements:
            if statement.kind == "validation":
                await self._run(session, statement.text)

    def _without_existing(self, statements: Sequence[CreateStatement]) -> tuple[CreateStatement, ...]:
        """Leave out the schemas, types and sequences that the database has already.  Such sequences keep their positions, too."""
        catalog = self._execution.catalog
        database = catalog.database(self.database)
        if database is None:
            hint = "Create it first, because only backups of a whole database do so."
            raise InvalidCatalogNameError(f'database "{self.database}" does not exist', hint=hint)
        there = {f"schema {each.name}.{each.name}" for each in catalog.schemas(database.database_id)}
        schemas = {0: PUBLIC_SCHEMA, **{each.schema_id: each.name for each in catalog.schemas(database.database_id)}}
        there |= {f"type {schemas.get(each.schema_id, PUBLIC_SCHEMA)}.{each.name}" for each in database.types}
        there |= {f"sequence {schema_name(catalog, each)}.{each.name}" for each in catalog.sequences(database.database_id)}
        return tuple(
            [each for each in statements if each.object not in there and not (each.kind == "position" and there.issuperset(each.needs))]
        )

    def _with_possible_rights(self, saved: Manifest) -> Manifest:
        """Leave out what a superuser must do if the user is none, and the rights of roles that do not exist.

        Raises UndefinedObjectError for a missing role in a policy: without the policy, others could see more rows.
        """
        catalog = self._execution.catalog
        for each in saved.statements:
            for name in each.needs if each.kind == "policy" else ():
                if name.startswith("role ") and catalog.role(name.removeprefix("role ")) is None:
                    raise UndefinedObjectError(
                        f"{name} does not exist, which a policy of {each.schema}.{each.name} names", hint="Create it first."
                    )
        if not Access(catalog, self._execution.session.current_user).role.is_superuser:
            kept = [each for each in saved.statements if each.kind != "rights"]
            return msgspec.structs.replace(saved, statements=tuple(kept), rights=())
        named = {name.removeprefix("role ") for each in saved.statements for name in each.needs if name.startswith("role ")}
        missing = {name for name in (*named, *[role for role, _ in saved.rights if role]) if catalog.role(name) is None}
        if missing:
            text = f"roles that do not exist here were given nothing: {', '.join(sorted(missing))}"
            self.notices.append(Notice(text, "01000", "WARNING"))
        statements = [each for each in saved.statements if missing.isdisjoint([name.removeprefix("role ") for name in each.needs])]
        rights = [(role, text) for role, text in saved.rights if role not in missing]
        return msgspec.structs.replace(saved, statements=tuple(statements), rights=tuple(rights))

    # ---- Rows ----

    async def _load(self, session: SessionState, rows: Rows, job: ImportJob) -> None:
        """Load the rows of a table, in one transaction or several.  Raises SqlErrors, DataCorruptedError."""
        saved = rows.table
        name, count = f"{quoted_name(saved.schema)}.{quoted_name(saved.name)}", 0
        if not saved.columns:
            for _ in range(rows.row_count or 0):
                await self._run(session, f"INSERT INTO {name} DEFAULT VALUES")
            return
        source = RowSource(rows, await self._made(session, saved), job.note)
        await source.open()
        columns = ", ".join(map(quoted_name, saved.columns))
        for files in _groups(rows.files):
            stream = source.stream(files)
            loaded = await self._run(session, f"COPY {name} ({columns}) FROM STDIN", inputs_of((), stream))
            count += loaded
            self.rows += loaded
            if loaded != stream.rows:
                raise DataCorruptedError(f'loaded {loaded} of {counted(stream.rows, "row")} into "{saved.name}"')
        if rows.row_count not in (None, count):
            raise DataCorruptedError(f'the backup has {counted(count, "row")} of "{saved.name}", but the restore wrote {rows.row_count}')

    async def _made(self, session: SessionState, saved: SavedTable) -> TableDescriptor:
        """Return the descriptor of a restored table."""
        catalogs = self._services.catalogs
        catalog = None if session.transaction is None else session.transaction.shown_catalog
        if catalog is None:
            catalog = await catalogs.acquire()
            catalogs.release(catalog)
        return names_of(catalog, session).table((saved.schema, saved.name))

    # ---- Statements ----

    def _session(self, database: str) -> SessionState:
        user = self._execution.session
        session = SessionState(database=database, user=user.user)
        if user.current_user != user.user:
            session.change_setting("role", user.current_user, is_allowed=True)
        return session

    async def _run_block(self, session: SessionState, statements: Sequence[CreateStatement], kinds: Sequence[str]) -> None:
        """Run the statements of some kinds in one transaction."""
        try:
            await self._run(session, "BEGIN")
            await self._run_all(session, statements, kinds)
            await self._run(session, "COMMIT")
        finally:
            await self._executor.end(session)

    async def _run_all(self, session: SessionState, statements: Sequence[CreateStatement], kinds: Sequence[str]) -> None:
        for statement in statements:
            if statement.kind in kinds:
                await self._run(session, statement.text)

    async def _run(self, session: SessionState, text: str, inputs: StatementInputs = NO_INPUTS) -> int:
        """Run a text, and return the number of rows that its last statement changed.  Raises SqlErrors."""
        session.inputs = inputs
        count = 0
        try:
            async with aclosing(self._executor.execute(session, text)) as results:  # type: ignore[type-var]
                async for result in results:
                    if result.batches is not None:
                        async for _ in result.batches:
                            pass
                    count = result.row_count or 0
        except SqlError:
            session.fail_transaction()
            raise
        finally:
            session.inputs = NO_INPUTS
        return count


def _is_empty(database: DatabaseDescriptor, catalog: Catalog) -> bool:
    """Tell whether nothing was created in a database."""
    return not (database.types or catalog.schemas(database.database_id) or catalog.relations(database.database_id))


def _groups(files: Sequence[tuple[BackupFolder, TableFile]]) -> list[list[tuple[BackupFolder, TableFile]]]:
    """Return files in groups of about COPY_BYTES."""
    groups: list[list[tuple[BackupFolder, TableFile]]] = [[]]
    for each in files:
        if sum(file.bytes for _, file in groups[-1]) >= COPY_BYTES:
            groups.append([])
        groups[-1].append(each)
    return groups
