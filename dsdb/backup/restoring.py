"""RESTORE: makes the objects of a backup again from their descriptors, with all rows, or changes nothing.

    a database     CREATE DATABASE "d (restoring)" ─▶ all descriptors ─▶ rows, in several transactions ─▶ renamed to d
    some tables    one transaction in a database that exists: descriptors ─▶ rows

The indexes of a large table are loaded after its rows.

Invariants:
- A database appears under its name only when it is complete.  A failed run drops the incomplete database, or else the next run does.
- Of two runs for one database, the later one goes on.  The earlier one neither writes to the later one's database, nor drops it.
- Nothing is overwritten: a table, or a database with anything in it, is an error if it exists.
- Each file is compared with its checksum, and the rows with their number, before they count.
- Rows are stored as they were, but for `unicode_keys`.  Only index entries are computed; no default, constraint or policy is evaluated.

Not here: new ids, roles and names (`descriptor_rewrite`), and backups of version 1 (`old_backups`).
"""

import contextlib
from collections.abc import AsyncIterator, Collection, Iterator, Mapping, Sequence
from functools import partial
from typing import NamedTuple

import msgspec
import pyarrow as pa
import pyarrow.compute as pc
import trio

from dsdb.backup.chain import Chain, Link, Rows, at_moment, check_complete, rows_at
from dsdb.backup.definitions import Definitions
from dsdb.backup.descriptor_rewrite import MARK, DescriptorRewrite, warning
from dsdb.backup.internal_session import InternalSession
from dsdb.backup.jobs import running
from dsdb.backup.manifest import Manifest, TableFile
from dsdb.backup.new_oids import NewOids
from dsdb.backup.old_backups import OldBackup
from dsdb.backup.range_rules import restore_rules, with_new_ids
from dsdb.backup.row_source import RowSource
from dsdb.backup.threads import in_thread
from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.context.session import current_database
from dsdb.sql.bind.definitions.deparse.constraint_text import relation_name
from dsdb.sql.bind.writes.target_table import WriteTarget, bind_index
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.cluster_settings import SETTINGS_KEY, decode_settings, session_behaviour
from dsdb.sql.catalog.descriptors import DatabaseDescriptor, TableDescriptor
from dsdb.sql.catalog.placed_objects import placed_objects
from dsdb.sql.catalog.released.later_characters import FIXED_TABLES_FORMAT, depends_on_letters, has_citext
from dsdb.sql.catalog.rights import Access
from dsdb.sql.catalog.roles import RoleDescriptor
from dsdb.sql.catalog.search_path import PUBLIC_SCHEMA, schema_name
from dsdb.sql.catalog.stored.collation_versions import without_versions
from dsdb.sql.ddl.core.checks import check_changes, checked
from dsdb.sql.ddl.databases import add_database
from dsdb.sql.ddl.tables.online.chunks import OnlineChunks, TxnBlockChunks
from dsdb.sql.ddl.tables.online.index_backfill import load_index
from dsdb.sql.ddl.tables.online.index_correction import correct_index
from dsdb.sql.ddl.tables.online.unicode_keys import correct_keys
from dsdb.sql.errors import (
    DataCorruptedError,
    DuplicateDatabaseError,
    InvalidCatalogNameError,
    InvalidParameterError,
    SerializationError,
    SqlError,
    UndefinedTableError,
)
from dsdb.sql.execute.writes.bulk_changes import open_changes
from dsdb.sql.parse.schema.databases import CreateDatabaseStatement
from dsdb.sql.parse.transfer.backups import RestoreStatement
from dsdb.sql.ports.cluster import ImportJob
from dsdb.sql.ports.placement_constraints import PlacedObject
from dsdb.sql.ports.transactions import PortError
from dsdb.sql.routines.python.trust import check_restored
from dsdb.sql.sequences.counting import counting_of
from dsdb.sql.session.commands.sequences import set_sequence
from dsdb.sql.session.context.counts import count_changes
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Notice
from dsdb.sql.table.writer import TableWriter
from dsdb.sql.text.names import quoted_name
from dsdb.sql.text.plurals import counted
from dsdb.storage.timestamp import Timestamp
from dsdb.store.load.range_settings import StoredSettings

COPY_BYTES = 256 << 20
"""Files of a table with so many bytes together are loaded in one transaction."""
_replace = msgspec.structs.replace


class Contents(msgspec.Struct, kw_only=True):
    """The tables and rows to restore.  rows: by the id of their table; a materialized view without any is refreshed."""

    definitions: Definitions
    next_values: dict[int, int]
    rows: dict[int, Rows]
    tables: list[int]
    """Ids of the tables and materialized views."""
    is_whole: bool
    """Whether it makes a database."""

    @property
    def row_count(self) -> int:
        """About how many rows it has."""
        return sum(rows.copy.saved.rows if rows.row_count is None else rows.row_count for rows in self.rows.values())


class RestoredTable(NamedTuple):
    """The new ids of a table, and its name in SQL."""

    database_id: int
    table_id: int
    name: str


class Restore:
    """One run of RESTORE."""

    def __init__(
        self,
        statement: RestoreStatement,
        execution: Execution,
        roles: Mapping[int, RoleDescriptor] | None = None,
        rules: Mapping[int, StoredSettings] | None = None,
    ) -> None:
        """roles: as of `DescriptorRewrite`; rules: of ranges, in place of those in the database's manifest."""
        self._rules = rules
        self._ruled: list[tuple[PlacedObject, StoredSettings]] = []
        """The new objects that get rules, once they are defined."""
        self._statement = statement
        self._execution = execution
        self._services = execution.services
        self._roles = roles
        self.tablespace_ids: Mapping[int, int] = {}
        """New ids, by old ones, of the tablespaces that a restore of the cluster will publish."""
        self._new_ids: dict[int, int] = {}
        self._database_id = 0
        """Of the incomplete database that this run has created."""
        self._oids = NewOids({})
        self.notices: list[Notice] = []
        self.database = ""
        """The database that has the restored tables."""
        self.restored_tables: dict[int, RestoredTable] = {}
        """The tables and materialized views, by their ids in the backup, once they are defined."""
        self.tables = self.rows = self.bytes = 0
        """The restored tables and rows, and the size of its files."""

    async def run(self, chain: Sequence[Link], moment: Timestamp) -> None:
        """Restore a moment of the backups of a database.  Raises SqlErrors."""
        contents = await self.plan(chain, moment)
        if contents.is_whole:
            await self._warn_of_other_behaviour(chain[-1].saved.behaviour, contents.definitions.database)
        job = self._services.steering.begin_import(f"RESTORE of database {self.database} from {chain[0].folder.name}", "restore")
        job.total = contents.row_count
        async with running(job):
            await (self._restore_database if contents.is_whole else self._restore_tables)(contents, job)
        self._warn_of_missing_roles(contents)

    async def _warn_of_other_behaviour(self, saved: Mapping[str, float] | None, database: DatabaseDescriptor) -> None:
        present = decode_settings(*await self._services.begin().get([SETTINGS_KEY]))
        if saved is None:
            # Older releases behaved as PostgreSQL 15, and did not record their isolation mode.
            saved = {name: value for name, value in present.items() if name != "postgres_version"}
        old, new = session_behaviour(saved, database.settings), session_behaviour(present, database.settings)
        self.notices += behaviour_warnings(f'database "{self.database}"', old, new, f"ALTER DATABASE {quoted_name(self.database)} SET")

    async def plan(self, chain: Sequence[Link], moment: Timestamp) -> Contents:
        """Return what to restore, after the checks that need no rows.  Raises SqlErrors."""
        statement = self._statement
        saved = await in_thread(at_moment, chain, moment)
        if statement.database not in (None, saved.database):
            raise InvalidCatalogNameError(f'{chain[0].folder.name} is a backup of database "{saved.database}"')
        await in_thread(check_complete, chain)
        self._rules = self._rules or saved.rules
        is_whole = saved.is_whole and not statement.tables
        self.database = statement.target or (saved.database if is_whole else self._execution.session.database)
        self._check_target(is_whole=is_whole)
        contents = await self._contents(saved, rows_at(chain, saved.timestamp), is_whole=is_whole)
        self.tables = len(contents.tables)
        self.bytes = sum(file.bytes for rows in contents.rows.values() for each in (rows.copy, *rows.changes) for file in each.saved.files)
        return contents

    def _check_target(self, *, is_whole: bool) -> None:
        catalog = self._execution.catalog
        existing = catalog.database(self.database)
        if is_whole and existing is not None and not is_empty(existing, catalog):
            raise DuplicateDatabaseError(f'database "{self.database}" already exists', hint="RESTORE ... INTO another_name keeps both.")
        if not is_whole and existing is None:
            hint = "Create it first, because only backups of a whole database do so."
            raise InvalidCatalogNameError(f'database "{self.database}" does not exist', hint=hint)

    async def _contents(self, saved: Manifest, rows: dict[int, Rows], *, is_whole: bool) -> Contents:
        """Return the part of a backup that the statement names.  Raises UndefinedTableError, InvalidParameterError."""
        named = [(parts[-2] if len(parts) > 1 else PUBLIC_SCHEMA, parts[-1]) for parts in self._statement.tables]
        definitions, next_values = saved.definitions, saved.next_values
        if definitions is None:
            by_path = {(table.schema, table.name): table for table in saved.tables}
            old = OldBackup(saved, self._execution, None if is_whole else [by_path[_found(path, by_path)] for path in named or by_path])
            definitions, next_values, rows = await old.translated(rows, None if is_whole else self.database)
            self.notices += old.notices
        tables = _named_tables(definitions, named)
        kept, ids = _complete_rows(tables, rows, saved), [table.table_id for table in tables]
        return Contents(definitions=definitions, next_values=next_values, rows=kept, tables=ids, is_whole=is_whole)

    # ---- A whole database ----

    async def _restore_database(self, contents: Contents, job: ImportJob) -> None:
        async with self.unpublished(contents, job) as session:
            await self.refresh(session, contents)
            await job.begin_commit()
            await self._services.catalogs.change(self.publish, committed=self._execution.session.note_commit)

    @contextlib.asynccontextmanager
    async def unpublished(self, contents: Contents, job: ImportJob) -> AsyncIterator[InternalSession]:
        """Make the database under its marked name, and yield a session in it.  Drop it if anything fails.  Raises SqlErrors."""
        made = self.database + MARK
        outer = InternalSession(self._execution, self._execution.session.database)
        await outer.run(f"DROP DATABASE IF EXISTS {quoted_name(made)} CASCADE")
        try:
            await self._services.catalogs.change(checked(partial(self._create_database, outer), outer.state))
            session = InternalSession(self._execution, made)
            async with session.transaction():
                await session.step(partial(self._define, contents, None))
                await session.run("COMMIT")
            self.notices += await restore_rules(self._services, self._ruled, self.database)
            for table_id in contents.rows:
                load = self._load_of(table_id, contents, job)
                for files in load.groups:
                    async with session.transaction():
                        await session.step(partial(load.write, files), self._new_ids[table_id])
                        await session.run("COMMIT")
                self.rows += load.finish(self.notices)
                if load.defers_indexes:
                    async with session.transaction():
                        await session.step(partial(load.write_indexes, is_txn_block=False))
            await self._correct_keys(contents)
            yield session
        except BaseException:
            with trio.CancelScope(shield=True), contextlib.suppress(SqlError, PortError):
                await self._services.catalogs.change(self._drop_database)
            raise

    async def _create_database(self, outer: InternalSession, editor: CatalogEditor) -> None:
        """Do as CREATE DATABASE, and note the id before the commit, whose outcome may stay unknown."""
        made = self.database + MARK
        [statement] = outer.parse(f"CREATE DATABASE {quoted_name(made)}")
        assert isinstance(statement.tree, CreateDatabaseStatement)
        await add_database(statement.tree, outer.state, editor)
        [self._database_id] = [new.database_id for _, new in editor.changes.values() if isinstance(new, DatabaseDescriptor)]

    def _own_database(self, catalog: Catalog) -> DatabaseDescriptor:
        """Return the incomplete database.  Raises InvalidCatalogNameError if another restore has dropped it, perhaps to begin its own."""
        database = catalog.database(made := self.database + MARK)
        if database is None or database.database_id != self._database_id:
            raise InvalidCatalogNameError(f'database "{made}" was dropped meanwhile')
        return database

    async def _drop_database(self, editor: CatalogEditor) -> None:
        editor.remove_database(self._own_database(editor.catalog))

    async def publish(self, editor: CatalogEditor) -> DatabaseDescriptor:
        """Give the database its name, in place of an empty one, and return it.  Raises DuplicateDatabaseError."""
        existing, database = editor.catalog.database(self.database), self._own_database(editor.catalog)
        if existing is not None:
            if not is_empty(existing, editor.catalog):
                raise DuplicateDatabaseError(f'database "{self.database}" already exists')
            Access(editor.catalog, self._execution.session.current_user).check_owner(existing)
            editor.remove_database(existing)
        named = _replace(database, name=self.database)
        editor.replace_database(database, named)
        return named

    # ---- Some tables ----

    async def _restore_tables(self, contents: Contents, job: ImportJob) -> None:
        session = InternalSession(self._execution, self.database)
        async with session.transaction():
            await session.step(partial(self._define, contents, contents.tables))
            for table_id in contents.rows:
                load = self._load_of(table_id, contents, job)
                for files in load.groups:
                    await session.step(partial(load.write, files), self._new_ids[table_id])
                self.rows += load.finish(self.notices)
                if load.defers_indexes:
                    await session.step(partial(load.write_indexes, is_txn_block=True))
            await job.begin_commit()
            await session.run("COMMIT")
            self._execution.session.note_commit()
        self.notices += await restore_rules(self._services, self._ruled, self.database)
        await self._correct_keys(contents)
        await self.refresh(session, contents)

    # ---- Steps of both ----

    async def _correct_keys(self, contents: Contents) -> None:
        """Correct the partitions and generated columns of rows that an older version stored by other tables of Unicode."""
        if contents.definitions.format >= FIXED_TABLES_FORMAT:
            return
        saved = contents.definitions.catalog()
        for table in contents.definitions.tables:
            is_computed = table.partition_key is not None or any(column.generated for column in table.columns)
            is_due = is_computed and table.table_id in self.restored_tables and depends_on_letters(table, saved)
            if is_due and (problem := await correct_keys(self._new_ids[table.table_id], self._services)):
                self.notices.append(warning(f'table "{table.name}" may have keys by another version of Unicode: {problem}'))

    async def _define(self, contents: Contents, only: Sequence[int] | None, execution: Execution) -> None:
        """Add the descriptors to the transaction's draft of the catalogue, and set the new sequences.  Raises SqlErrors."""
        catalog, definitions = execution.catalog, contents.definitions
        empty = set(contents.tables) - set(contents.rows)
        tables = [_replace(each, is_populated=False) if each.table_id in empty else each for each in definitions.tables]
        target = self._own_database(catalog) if only is None else current_database(catalog, execution.session)
        definitions = _replace(definitions, tables=tuple(map(without_versions, tables)))
        rewrite = DescriptorRewrite(definitions, only, catalog, target, execution.access, self._roles)
        rewrite.ids |= self.tablespace_ids
        editor = CatalogEditor(catalog, execution.services.catalogs.take_id)
        await rewrite.edit(editor)
        rewrite.notices += check_restored(rewrite.routines, self._execution)
        # The check would also give the objects to the user, with the target's default privileges.
        changes = dict(editor.changes)
        check_changes(editor, execution.session)
        editor.changes = changes
        execution.note_edited(editor)
        for number, value in contents.next_values.items():
            sequence = execution.catalog.sequence_by_id(rewrite.ids.get(number, 0))
            if sequence is not None and ("sequence", sequence.sequence_id) in changes:
                assert execution.attempt.own_sequences is not None, "within a transaction"
                execution.attempt.own_sequences.begin(sequence, counting_of(sequence).before(value))
        self._new_ids = rewrite.ids
        roles: Mapping[int, RoleDescriptor | None] = self._roles or {old: catalog.role(name) for old, name in definitions.roles.items()}
        self._oids = NewOids(rewrite.ids, {number: role.role_id for number, role in roles.items() if role is not None})
        saved, wanted = definitions.catalog(), set(contents.tables)
        self.restored_tables = {
            table.table_id: RestoredTable(target.database_id, rewrite.ids[table.table_id], relation_name(table, saved))
            for table in definitions.tables
            if table.table_id in wanted
        }
        self.notices += [notice for notice in rewrite.notices if notice not in self.notices]
        self._note_rules(execution.catalog, target, is_whole=only is None)

    def _note_rules(self, catalog: Catalog, target: DatabaseDescriptor, *, is_whole: bool) -> None:
        """Find the rules of the new objects.  Single tables bring only their own, and inherit from their new schema and database."""
        ids = self._new_ids if is_whole else {number: table.table_id for number, table in self.restored_tables.items()}
        rules = with_new_ids(self._rules or {}, ids)
        objects = placed_objects(catalog, _replace(target, name=self.database)) if rules else ()
        self._ruled = [(placed, rules[placed.object_id]) for placed in objects if placed.object_id in rules]

    def _load_of(self, table_id: int, contents: Contents, job: ImportJob) -> "_Load":
        old = next(table for table in contents.definitions.tables if table.table_id == table_id)
        return _Load(contents.rows[table_id], old, self._oids, contents.next_values, job, contents.definitions.format)

    def _warn_of_missing_roles(self, contents: Contents) -> None:
        if missing := sorted(name for number, name in contents.definitions.roles.items() if number in self._oids.missing_roles):
            self.notices.append(warning(f"values of regrole name nothing where their roles do not exist here: {', '.join(missing)}"))

    async def refresh(self, session: InternalSession, contents: Contents) -> None:
        """Compute the materialized views whose rows the backup lacks, the oldest first.  One that fails stays empty."""
        catalog = contents.definitions.catalog()
        for view in contents.definitions.tables:
            if view.table_id in contents.tables and view.table_id not in contents.rows and view.is_populated:
                name = relation_name(view, catalog)
                try:
                    await session.run(f"REFRESH MATERIALIZED VIEW {name}")
                    self.notices.append(warning(f"materialized view {name} was computed anew, because the backup lacks its rows"))
                except SqlError as error:
                    self.notices.append(warning(f"materialized view {name} is not populated: the backup lacks its rows, and {error}"))


class _Load:
    """Writes the rows of one table, a group of files in each step."""

    def __init__(self, rows: Rows, old: TableDescriptor, oids: NewOids, next_values: dict[int, int], job: ImportJob, format: int) -> None:
        """old: the table in the backup; next_values: of the sequences, by old ids; format: of the backup's catalogue."""
        keyed = [column.type for column in old.columns if any(part.column_id == column.column_id for part in old.primary.columns)]
        self._has_other_cases = format < FIXED_TABLES_FORMAT and any(map(has_citext, keyed))
        self._rows = rows
        self._old = old
        self._oids = oids
        self._table_id = oids.ids[old.table_id]
        self._job = job
        self._source: RowSource | None = None
        self._begun: Sequence[TableFile] | None = None
        self._count = 0
        # Backups of version 1 have the ids of rows without a primary key, but not the value of their sequence.
        identities = [(at, column.identity) for at, column in enumerate(old.columns) if column.hidden]
        self._row_id_at = next((at for at, each in identities if each is not None and each.sequence_id not in next_values), None)
        self._row_id_max = 0
        self.groups = _groups(rows.copy.saved.files)
        self.defers_indexes = len(self.groups) > 1 and bool(old.indexes)
        """Whether the indexes are loaded after all rows.  Otherwise each group would rewrite all that the earlier ones wrote to them."""

    async def write(self, files: Sequence[TableFile], execution: Execution) -> None:
        """Write the rows between the keys of some files.  Raises SqlErrors."""
        if files is self._begun:
            raise SerializationError(
                f'could not serialize access: the restore of "{self._old.name}" was interrupted',
                detail="Another transaction has changed the table, or this node was paused or cut off.",
                hint="Run the statement again.",
            )
        await execution.check_and_release_catalog()
        self._begun = files
        table = self._table(execution.catalog)
        self._source = self._source or RowSource(self._rows, self._old, table, self._oids, has_other_cases=self._has_other_cases)
        batches: Iterator[pa.RecordBatch] = self._source.batches(files)
        binder = execution.binder()
        async with open_changes(TableWriter(table, []) if self.defers_indexes else index_writer(table, binder), execution) as changes:
            while (batch := await in_thread(next, batches, None)) is not None:
                await changes.write(None, batch)
                self._job.note(batch.num_rows)
                if self._row_id_at is not None:
                    self._row_id_max = max(self._row_id_max, pc.max(batch.column(self._row_id_at)).as_py() or 0)
        self._count += changes.count
        count_changes(execution, table, changes.count, changes.count, is_shown=False)
        identity = None if self._row_id_at is None else table.columns[self._row_id_at].identity
        if identity is not None and self._row_id_max and (sequence := execution.catalog.sequence_by_id(identity.sequence_id)):
            await set_sequence(execution, sequence, self._row_id_max, is_called=True)

    async def write_indexes(self, execution: Execution, *, is_txn_block: bool) -> None:
        """Load the indexes as CREATE INDEX does: in the open transaction, or in many of their own.  Raises SqlErrors."""
        await execution.check_and_release_catalog()
        table, services = self._table(execution.catalog), execution.services
        binder = execution.binder()
        target = WriteTarget(table, binder.database.name)

        def is_due(catalog: Catalog) -> bool:
            if self._table(catalog).indexes != table.indexes:
                raise self._altered()
            return True

        parts = TxnBlockChunks(execution) if is_txn_block else OnlineChunks(services, is_due, lambda _: None, services.now())
        for index in table.indexes:
            await load_index(target, index.index_id, binder, services, parts)
            if not is_txn_block:
                # This also finds duplicates in a unique index.
                await correct_index(target, index.index_id, binder, services, parts)

    def _table(self, catalog: Catalog) -> TableDescriptor:
        """Return the restored table.  Raises UndefinedTableError."""
        table = catalog.table_by_id(self._table_id)
        if table is None or [column.column_id for column in table.columns] != [column.column_id for column in self._old.columns]:
            raise self._altered()
        return table

    def _altered(self) -> SqlError:
        return UndefinedTableError(f'table "{self._old.name}" was dropped or altered while it was restored')

    def finish(self, notices: list[Notice]) -> int:
        """Add any warning, and return the number of rows.  Raises DataCorruptedError if the backup says another."""
        if self._source is not None and self._source.may_miss_deletions:
            keys = f'table "{self._old.name}" has keys with capitals of Unicode 16'
            notices.append(warning(f"{keys}: if a node under Python 3.14 deleted such a row after the full backup, it is back"))
        if self._rows.row_count not in (None, self._count):
            wanted = counted(self._rows.row_count or 0, "row")
            raise DataCorruptedError(f'the backup should have {wanted} of "{self._old.name}", but its files have {self._count}')
        return self._count


def index_writer(table: TableDescriptor, binder: StatementBinder) -> TableWriter:
    """Return a writer of a table's rows and index entries.  Raises SqlErrors."""
    target = WriteTarget(table, binder.database.name)
    return TableWriter(table, [bind_index(index, target, binder) for index in table.indexes])


def behaviour_warnings(subject: str, old: Mapping[str, str], new: Mapping[str, str], command: str) -> list[Notice]:
    """Return a warning for each default of sessions that a restore changes.  command: sets one."""
    return [
        warning(f"{subject} had {name} {value}, and now has {new[name]}: {command} {name} = '{value}' changes it back")
        for name, value in old.items()
        if value != new[name]
    ]


def unfinished_warning(chain: Chain) -> list[Notice]:
    """Return a warning if the last incremental backup does not count."""
    if chain.unfinished is None:
        return []
    return [warning(f"the incremental backup in {chain.unfinished} is not complete, so the backup ends at {chain.links[-1].saved.time}")]


def _found(path: tuple[str, str], known: Collection[tuple[str, str]]) -> tuple[str, str]:
    """Return a table's schema and name.  Raises UndefinedTableError unless they are known."""
    if path not in known:
        raise UndefinedTableError(f'there is no table "{".".join(path)}" in the backup', hint="SHOW BACKUP lists them.")
    return path


def _named_tables(definitions: Definitions, named: Sequence[tuple[str, str]]) -> list[TableDescriptor]:
    """Return the tables with some schemas and names, and their descendants; without names, all tables.  Raises UndefinedTableError."""
    catalog = definitions.catalog()
    stored = {(schema_name(catalog, each), each.name): each for each in definitions.tables if each.table_id in definitions.stored}
    tables = [stored[_found(path, stored)] for path in dict.fromkeys(named or stored)]
    if not named:
        return tables
    return list({each.table_id: each for table in tables for each in catalog.family(table.table_id)}.values())


def _complete_rows(tables: Sequence[TableDescriptor], rows: Mapping[int, Rows], saved: Manifest) -> dict[int, Rows]:
    """Return the rows of tables, by id.  Only a materialized view may lack them.  Raises InvalidParameterError."""
    kept: dict[int, Rows] = {}
    for table in tables:
        found = rows.get(table.table_id)
        if found is not None and not found.copy.saved.lost:
            kept[table.table_id] = found
        elif not table.is_materialized:
            raise InvalidParameterError(
                f'the backup lacks the rows that "{table.name}" had at {saved.time}: {found.copy.saved.lost if found else "no files"}',
                hint="Choose another moment, such as one that SHOW BACKUP lists, or other tables.",
            )
    return kept


def is_empty(database: DatabaseDescriptor, catalog: Catalog) -> bool:
    """Tell whether nothing was created in a database."""
    number = database.database_id
    return not (database.types or catalog.schemas(number) or catalog.relations(number) or catalog.members(number))


def _groups(files: Sequence[TableFile]) -> list[list[TableFile]]:
    """Return files in groups of about COPY_BYTES."""
    groups: list[list[TableFile]] = [[]]
    for each in files:
        if sum(file.bytes for file in groups[-1]) >= COPY_BYTES:
            groups.append([])
        groups[-1].append(each)
    return groups
