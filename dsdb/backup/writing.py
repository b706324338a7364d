"""BACKUP: writes all rows as they were at one timestamp, while others go on writing.

    timestamp ─▶ catalogue of that time ─▶ pieces: the ranges of each table ─▶ a Parquet file each, several at a time ─▶ manifest

Invariants:
- All reads are at one timestamp, so the backup has the whole of every other transaction, or nothing of it.  Splits and moves of ranges, and
  changes of the catalogue, do not matter.
- A file counts only once `unfinished.json` or `backup.json` has its checksum, which is written after it.  The same statement continues an
  unfinished backup at its timestamp.
- The caller holds the lock on the directory (`directory_lock`).
- While it runs, its timestamp protects old versions of rows like that of an open transaction.  If they are gone, it fails.
"""

from collections.abc import Iterable, Sequence
from contextlib import AbstractAsyncContextManager, aclosing, nullcontext, suppress
from typing import NamedTuple

import msgspec
import pyarrow as pa
import trio

from dsdb.backup.definitions import check_owned, definitions_of
from dsdb.backup.folder import BackupFolder
from dsdb.backup.jobs import running
from dsdb.backup.manifest import (
    CHANGE_NAMES,
    MANIFEST,
    SCHEMA,
    UNFINISHED,
    Manifest,
    SavedColumn,
    SavedTable,
    TableFile,
    read_manifest,
    sizes_differ,
    time_text,
    write_manifest,
)
from dsdb.backup.range_rules import read_rules
from dsdb.backup.table_files import TableFileWriter
from dsdb.backup.threads import in_thread
from dsdb.env.control_groups import usable_cores
from dsdb.scheduler import turn
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.catalog_rows import load_catalog
from dsdb.sql.catalog.cluster_settings import BEHAVIOUR_SETTINGS, SETTINGS_KEY, decode_settings
from dsdb.sql.catalog.descriptors import DatabaseDescriptor, TableDescriptor
from dsdb.sql.catalog.rights import Owned
from dsdb.sql.catalog.search_path import Names, schema_name
from dsdb.sql.ddl.dump import create_statements, of_tables
from dsdb.sql.errors import (
    CannotConnectNowError,
    DataCorruptedError,
    DuplicateObjectError,
    FeatureNotSupportedError,
    InvalidCatalogNameError,
    InvalidParameterError,
    ObjectNotInStateError,
    SqlError,
    UndefinedObjectError,
    UnknownOutcomeError,
    WrongObjectTypeError,
)
from dsdb.sql.history.as_of import past_timestamp
from dsdb.sql.parse.transfer.backups import BackupStatement
from dsdb.sql.ports.cluster import ImportJob
from dsdb.sql.ports.stages import LeafStage
from dsdb.sql.ports.transactions import PortError, Transaction
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.table.table_rows import rows_of
from dsdb.storage.keys import Span
from dsdb.storage.timestamp import Timestamp, from_milliseconds

PIECE_BYTES = 64 << 20
"""Ranges with about so many bytes together become one file."""
FILES_AT_A_TIME = max(1, min(4, usable_cores() // 2))
"""So that a backup leaves half of the processors to others."""
GATHER_BYTES = 8 << 20
"""Arrow data that goes to a file at a time."""
TRIES = 10
"""Attempts at a file while its ranges cannot be reached."""
PAUSE_S = 1.0
CONTINUED_S = 86_400.0
"""An unfinished backup that is older is begun again, so that nobody takes its rows for newer ones."""
NOTE_S = 5.0
"""Least time between two versions of `unfinished.json`.  A resumed backup rewrites the files after the last one."""
LAST_NOTE_S = 1.0
"""Time limit for noting the written files after a failure, which may be one of the object store."""
_TOO_OLD = "Raise the cluster setting version_age above the time that the backup takes, and repeat it."


class Piece(NamedTuple):
    """A file to write.  txn: reads at the time of its rows; table: as it was then."""

    file: TableFile
    table: TableDescriptor
    txn: Transaction


class ParentBackup(NamedTuple):
    """The backup of the cluster to which that of a database belongs.  It protects the old versions.  catalog: at its earliest timestamp."""

    job: ImportJob
    catalog: Catalog


class Backup:
    """One run of BACKUP."""

    def __init__(
        self, statement: BackupStatement, execution: Execution, folder: BackupFolder, cluster_id: str, whole: ParentBackup | None = None
    ) -> None:
        self._whole = whole
        self._cluster_id = cluster_id
        self._statement = statement
        self._execution = execution
        self._services = execution.services
        self._folder = folder
        self._tables: dict[int, TableDescriptor] = {}
        """The tables as they were at the timestamp, by id."""
        self._schema = ""
        """The text of `schema.sql`."""
        self._written: dict[str, TableFile] = {}
        self._noted_at = 0.0

    async def run(self) -> Manifest:
        """Write the backup, or what an earlier run has left to do.  Raises SqlErrors, PortError."""
        is_begun = await in_thread(check_free, self._folder)
        begun = await in_thread(read_manifest, self._folder, UNFINISHED) if is_begun else None
        if begun is not None and (not begun.cluster_id or (begun.cluster is not None) != self._statement.is_cluster):
            begun = None  # version 1 has other files, and so have a cluster and a database
        elif begun is not None:
            self._check_cluster(begun)
        wanted = None if self._statement.as_of is None else await past_timestamp(self._statement.as_of, self._services)
        now = await self._execution.txn.read_timestamp()
        is_recent = begun is not None and now - begun.timestamp < from_milliseconds(int(CONTINUED_S * 1000))
        if begun is not None and (is_recent if wanted is None else wanted == begun.timestamp):
            try:
                return await self._run_at(begun.timestamp, begun)
            except InvalidParameterError:
                # Its versions of rows are no longer kept, so begin again.
                self._written.clear()
        try:
            return await self._run_at(wanted or now, None)
        except InvalidParameterError as error:
            error.hint = _TOO_OLD
            raise

    async def run_at(self, timestamp: Timestamp) -> Manifest:
        """Write or continue the backup in a directory that only backups of this timestamp use.  Raises SqlErrors, PortError."""
        is_begun = await in_thread(self._folder.has, UNFINISHED)
        return await self._run_at(timestamp, await in_thread(read_manifest, self._folder, UNFINISHED) if is_begun else None)

    def _check_cluster(self, saved: Manifest) -> None:
        """Check that this cluster has made the backup that it adds to.  Raises ObjectNotInStateError."""
        if saved.cluster_id != self._cluster_id:
            raise other_cluster(self._folder)

    async def _run_at(self, timestamp: Timestamp, begun: Manifest | None) -> Manifest:
        txn = await self._protected(timestamp)
        planned = await self._plan(await self._catalog_of(txn), txn, timestamp)
        if begun is not None and _is_same(begun, planned):
            planned, sizes = begun, await in_thread(self._folder.sizes)
            self._written = {file.name: file for file in begun.files if file.sha256 and sizes.get(file.name) == file.bytes}
        await in_thread(self._folder.make)
        await in_thread(write_manifest, self._folder, UNFINISHED, planned)
        return await self._write(planned, txn)

    async def _protected(self, timestamp: Timestamp) -> Transaction:
        """Return a transaction that reads at a timestamp, and keeps the versions from then on until the statement ends."""
        txn = self._services.begin(read_ts=timestamp)
        if self._whole is None:
            # The collector of old versions asks this transaction for its timestamp, which it has after a first look.
            self._execution.session.statement_txn = txn
            await txn.read_timestamp()
        return txn

    async def _catalog_of(self, txn: Transaction) -> Catalog:
        return await load_catalog(txn, None if self._whole is None else self._whole.catalog)

    # ---- What to write ----

    async def _plan(self, catalog: Catalog, txn: Transaction, timestamp: Timestamp) -> Manifest:
        """Return the manifest with empty descriptions of files."""
        execution = self._execution
        name = self._statement.database or execution.session.database
        database = catalog.database(name)
        if database is None:
            raise InvalidCatalogNameError(f'database "{name}" does not exist{"" if self._statement.as_of is None else " at that time"}')
        tables = self._chosen(catalog, database)
        whole: list[Owned] = [] if self._statement.tables else [database, *catalog.sequences(database.database_id)]
        check_owned([*whole, *tables], catalog, execution.catalog, execution.session.current_user)
        self._tables = {table.table_id: table for table in tables}
        is_whole = not self._statement.tables
        definitions = definitions_of(catalog, database, None if is_whole else self._tables)
        saved = [await self._plan_table(str(number), table, schema_name(catalog, table)) for number, table in enumerate(tables, start=1)]
        if self._folder.key is None:
            self._schema = await self._schema_text(catalog, database, txn, None if is_whole else [table.path for table in saved])
        rules = await read_rules(txn, database.database_id)
        settings = decode_settings(*await txn.get([SETTINGS_KEY]))
        return Manifest(
            database=name,
            timestamp=timestamp,
            time=time_text(timestamp, starts := self._services.oracle_starts()),
            oracle_starts=starts,
            is_whole=is_whole,
            cluster_id=self._cluster_id,
            definitions=definitions,
            next_values={
                each.sequence_id: (await self._services.sequences.position(each, txn)).next_value(each.increment)
                for each in definitions.sequences
            },
            tables=tuple(saved),
            rules={number: each for number, each in rules.items() if is_whole or number in self._tables},
            behaviour={name: settings[name] for name in BEHAVIOUR_SETTINGS if name in settings},
        )

    async def _schema_text(self, catalog: Catalog, database: DatabaseDescriptor, txn: Transaction, only: Sequence[str] | None) -> str:
        """Return the statements for people.  A definition that cannot be shown must not prevent the backup."""
        try:
            statements = await create_statements(self._execution, catalog, database, txn)
        except (UndefinedObjectError, FeatureNotSupportedError) as error:
            return f"-- The definitions cannot be shown as SQL: {error}\n"
        return "".join(f"{each.text};\n\n" for each in (statements if only is None else of_tables(statements, only)))

    def _chosen(self, catalog: Catalog, database: DatabaseDescriptor) -> list[TableDescriptor]:
        """Return the tables and materialized views to back up.  Raises UndefinedTableError, WrongObjectTypeError."""
        if not self._statement.tables:
            return sorted(catalog.tables(database.database_id), key=lambda table: table.is_materialized)
        names = Names(catalog, database.database_id, database.name, self._execution.session.search_path)
        found = {table.table_id: table for parts in self._statement.tables for table in catalog.family(names.table(parts).table_id)}
        for table in found.values():
            if table.is_view:
                raise WrongObjectTypeError(f'"{table.name}" is not a table', hint="A backup of the whole database has its views.")
        return list(found.values())

    async def _plan_table(self, number: str, table: TableDescriptor, schema: str) -> SavedTable:
        """Divide a table into files at the borders of its ranges.  number: begins their names."""
        span = rows_of(table).span
        starts, size = [span.start], 0
        for info in await self._services.cluster.ranges(span):
            if size >= PIECE_BYTES:
                starts.append(info.start_key)
                size = 0
            size += PIECE_BYTES if info.size_bytes is None else info.size_bytes
        files = [
            TableFile(name=f"{number}-{part:04}.parquet", start=start.hex(), end=end.hex())
            for part, (start, end) in enumerate(zip(starts, [*starts[1:], span.end]), start=1)
        ]
        return SavedTable(schema=schema, name=table.name, table_id=table.table_id, files=tuple(files), stored=saved_columns(table))

    # ---- Writing ----

    async def _write(self, planned: Manifest, txn: Transaction) -> Manifest:
        async with self._running(f"database {planned.database}") as job:
            job.total = job.total or self._expected_rows(self._tables.values())
            job.note(sum(file.rows for file in self._written.values()))
            try:
                await self._write_files(self._missing(planned, txn), planned, job)
            except BaseException:
                with trio.move_on_after(LAST_NOTE_S, shield=True), suppress(SqlError):
                    await in_thread(write_manifest, self._folder, UNFINISHED, self._with_files(planned))
                raise
            return await self._finish(planned)

    def _running(self, subject: str) -> AbstractAsyncContextManager[ImportJob]:
        """Return the context of the job: a new one, or that of the whole backup."""
        if self._whole is not None:
            return nullcontext(self._whole.job)
        what = f"BACKUP of {subject} into {self._folder.name}"
        return running(self._services.steering.begin_import(what, "backup"))

    def _expected_rows(self, tables: Iterable[TableDescriptor]) -> int:
        """Return the number of rows that the statistics know of; 0 for a part, because the whole backup counts them."""
        known = [] if self._whole is not None else [self._services.statistics.of(table) for table in tables]
        return sum(found.rows for found in known if found is not None)

    def _missing(self, planned: Manifest, txn: Transaction) -> list[Piece]:
        """Return the files of the tables at the timestamp that are not written yet."""
        pieces = [Piece(file, self._tables[table.table_id], txn) for table in planned.tables for file in table.files]
        return [piece for piece in pieces if piece.file.name not in self._written]

    async def _write_files(self, waiting: Sequence[Piece], planned: Manifest, job: ImportJob) -> None:
        """Write files, some at a time.  Raises the first error."""
        slots = trio.Semaphore(FILES_AT_A_TIME)
        failures: list[SqlError] = []
        async with trio.open_nursery() as nursery:

            async def write(piece: Piece) -> None:
                try:
                    self._written[piece.file.name] = await self._with_retries(piece, job)
                    if trio.current_time() - self._noted_at > NOTE_S:
                        self._noted_at = trio.current_time()
                        await in_thread(write_manifest, self._folder, UNFINISHED, self._with_files(planned))
                except SqlError as error:
                    # Raise it outside the nursery, which would wrap it in an ExceptionGroup.
                    failures.append(error)
                    nursery.cancel_scope.cancel()
                finally:
                    slots.release()

            for piece in waiting:
                await slots.acquire()
                nursery.start_soon(write, piece)
        if failures:
            raise failures[0]

    async def _with_retries(self, piece: Piece, job: ImportJob) -> TableFile:
        for left in reversed(range(TRIES)):
            try:
                return await self._read_into(piece, job)
            except PortError as error:
                # A node that died gives its ranges to others within seconds.
                if not left:
                    raise CannotConnectNowError(f'rows of "{piece.table.name}" cannot be reached now: {error}') from error
            await trio.sleep(PAUSE_S)
        raise AssertionError("the last attempt returns or raises")

    async def _read_into(self, piece: Piece, job: ImportJob) -> TableFile:
        """Write the rows between two keys to a file.  Raises SqlErrors, PortError."""
        file, table, txn = piece
        columns = [ResultColumn(column.name, column.type) for column in saved_columns(table)]
        places, span = range(len(columns)), Span(bytes.fromhex(file.start), bytes.fromhex(file.end))
        scan = rows_of(table).scan(places, [f"c{at}" for at in places], spans=(span,))
        writer = await in_thread(TableFileWriter, self._folder, file, columns)
        gathered: list[pa.RecordBatch] = []
        rows = size = 0
        try:
            async with aclosing(self._services.runner.run(LeafStage(scan=scan, ordered=True), txn)) as batches:  # type: ignore[type-var]
                async for batch in batches:
                    gathered.append(batch)
                    size += batch.nbytes
                    if size >= GATHER_BYTES:
                        await turn(is_long=True)
                        await in_thread(writer.write, gathered)
                        rows += sum(each.num_rows for each in gathered)
                        job.note(sum(each.num_rows for each in gathered))
                        gathered, size = [], 0
            await in_thread(writer.write, gathered)
            job.note(sum(each.num_rows for each in gathered))
            return await in_thread(writer.finish)
        except BaseException:
            job.note(-rows)
            raise

    async def _finish(self, planned: Manifest) -> Manifest:
        """Write the manifest, once all files are there in full."""
        whole = self._with_files(planned)
        missing = sizes_differ(await in_thread(self._folder.sizes), whole.files)
        if missing:
            raise DataCorruptedError(f"the backup in {self._folder.name} is not complete: {'; '.join(missing[:5])}")
        if self._folder.key is None:
            await in_thread(self._folder.write, SCHEMA, self._schema.encode())
        await self._commit(self._folder, whole)
        return whole

    async def _commit(self, folder: BackupFolder, saved: Manifest) -> None:
        """Write the manifest, with which a backup exists.  From then on, the client must not hear that the statement has failed."""
        is_own = self._whole is None
        try:
            await in_thread(write_manifest, folder, MANIFEST, saved)
        except SqlError as error:
            # A local file gets its name before its directory is synced.
            with trio.CancelScope(shield=True):
                is_there = is_own and not folder.location().is_object and await in_thread(folder.has, MANIFEST)
            if is_there:
                message = f"the backup in {folder.name} is complete, but may not be durable: {error.message}"
                raise UnknownOutcomeError(message, hint="Check the disk, and then the backup.") from error
            raise
        if is_own:
            self._execution.session.note_commit()
        with trio.CancelScope(shield=True), suppress(SqlError):
            await in_thread(folder.tidy, UNFINISHED)

    def _with_files(self, planned: Manifest) -> Manifest:
        return msgspec.structs.replace(planned, tables=tuple(map(self._as_written, planned.tables)))

    def _as_written(self, table: SavedTable) -> SavedTable:
        return msgspec.structs.replace(table, files=tuple([self._written.get(file.name, file) for file in table.files]))


def check_free(folder: BackupFolder) -> bool:
    """Check that a full backup may go into a directory, and tell whether one was begun there.  Raises DuplicateObjectError."""
    names = folder.sizes()
    if MANIFEST in names or (names and UNFINISHED not in names):
        what, other = ("holds a backup already", ", or write INCREMENTAL to add to it") if MANIFEST in names else ("is not empty", "")
        raise DuplicateObjectError(f"{folder.name} {what}", hint=f"Give another directory{other}.")
    return bool(names)


def saved_columns(table: TableDescriptor) -> tuple[SavedColumn, ...]:
    """Return the columns of a table's files.  Of several with one name, as during ALTER TABLE, the later ones get their ids added."""
    columns: dict[str, SavedColumn] = {}
    for column in table.columns:
        name = column.name
        while name in columns or name in CHANGE_NAMES:
            name += f" ({column.column_id})"
        columns[name] = SavedColumn(column.column_id, name, column.type)
    return tuple(columns.values())


def other_cluster(folder: BackupFolder) -> ObjectNotInStateError:
    """Return the error for adding to the backup of another cluster."""
    return ObjectNotInStateError(
        f"the backup in {folder.name} was made by another cluster", hint="Make a full backup into another directory."
    )


def _is_same(begun: Manifest, planned: Manifest) -> bool:
    """Tell whether an unfinished backup is of the same tables."""
    ids = [[table.table_id for table in each.tables] for each in (begun, planned)]
    return (begun.database, begun.is_whole, ids[0]) == (planned.database, planned.is_whole, ids[1])
