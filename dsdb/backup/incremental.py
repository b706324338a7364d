"""BACKUP … INCREMENTAL: adds the changes since the last backup.

    definitions, sequences    all their versions
    each period of a table    all rows at its begin, unless it goes on from the last backup; then all versions of its rows (`history`)

Invariants:
- Only the cluster that made a backup adds to it.
- Versions are read from the ranges themselves, however they were written: by statements, in blocks by COPY, or by a schema change.
- A table whose versions are no longer kept is written in full, and the moments at which its rows are unknown are marked as lost.
"""

from collections.abc import AsyncIterator, Sequence
from contextlib import aclosing

import msgspec
import pyarrow as pa

from dsdb.backup.chain import Link, check_complete, folder_name
from dsdb.backup.history import History, Period
from dsdb.backup.manifest import IS_DELETED, KEY, UNFINISHED, WRITTEN_AT, Manifest, SavedTable, TableFile, write_manifest
from dsdb.backup.sequence_values import write_next_values
from dsdb.backup.table_files import TableFileWriter
from dsdb.backup.threads import in_thread
from dsdb.backup.writing import Backup, Piece, other_cluster, saved_columns
from dsdb.scheduler import turn
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.catalog_rows import load_catalog
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.search_path import schema_name
from dsdb.sql.errors import InvalidCatalogNameError, InvalidParameterError, UndefinedTableError
from dsdb.sql.parse.cursor import TableName
from dsdb.sql.ports.cluster import ImportJob
from dsdb.sql.ports.stages import LeafStage
from dsdb.sql.ports.transactions import Transaction, VersionBatch
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sql.table.table_rows import rows_of
from dsdb.sql.types.sql_type import BIGINT, BOOL, BYTEA
from dsdb.storage.encoding.row_codec import decode_batches, decode_datum
from dsdb.storage.timestamp import Timestamp

CHANGE_COLUMNS = (ResultColumn(KEY, BYTEA), ResultColumn(WRITTEN_AT, BIGINT), ResultColumn(IS_DELETED, BOOL))
FILE_ROWS, FILE_BYTES = 1_000_000, 128 << 20
"""Versions of a table, or their bytes, after which the next file begins."""
_GONE = "their versions were no longer kept"
_replace = msgspec.structs.replace


class IncrementalBackup(Backup):
    """One run of BACKUP … INCREMENTAL."""

    async def add_to(self, chain: Sequence[Link], until: Timestamp) -> Manifest:
        """Write the changes from the last backup in the directory until a timestamp.  Raises SqlErrors, PortError."""
        await in_thread(check_complete, chain)
        last = chain[-1].saved
        if self._statement.database not in (None, last.database):
            raise InvalidCatalogNameError(f'{self._folder.name} is a backup of database "{last.database}"')
        if last.cluster_id not in ("", self._cluster_id) or last.timestamp > until:
            raise other_cluster(self._folder)
        protecting = await self._protected(last.timestamp)
        txn = self._services.begin(read_ts=until)
        catalog = await self._catalog_of(txn)
        self._statement = _replace(self._statement, database=last.database, tables=_remaining_tables(last, catalog))
        planned = await self._plan(catalog, txn, until)
        if not last.cluster_id:
            await self._check_same_tables(last, protecting)
        self._folder = self._folder.inner(folder_name(len(chain)))
        planned = _replace(planned, since=last.timestamp)
        await in_thread(self._folder.make)
        await in_thread(write_manifest, self._folder, UNFINISHED, planned)
        async with self._running(f"database {last.database}") as job:
            planned = await self._with_changes(planned, last, protecting, job)
            await self._write_files(self._missing(planned, txn), planned, job)
            return await self._finish(planned)

    async def _check_same_tables(self, last: Manifest, then: Transaction) -> None:
        """Check that this cluster had the tables of a backup of version 1, which names no cluster.  Raises ObjectNotInStateError.

        If that cannot be told, no harm is done: the new backup has all rows itself.
        """
        try:
            catalog = await load_catalog(then)
            for saved in last.tables:
                table = catalog.table_by_id(saved.table_id)
                if table is None or table.name != saved.name or await self._count(table, last.timestamp) != saved.rows:
                    raise other_cluster(self._folder)
        except InvalidParameterError:
            return

    async def _with_changes(self, planned: Manifest, last: Manifest, then: Transaction, job: ImportJob) -> Manifest:
        """Write what happened since the last backup.  Return the manifest, in which tables that need all rows have files to write."""
        since, until = last.timestamp, planned.timestamp
        history = History(last.database, None if last.is_whole else {(each.schema, each.name) for each in last.tables}, since, until)
        try:
            await history.read(await self._catalog_of(then), self._services.begin())
            sequence_files = await write_next_values(self._services, self._folder, history.sequence_ids, since, until)
        except InvalidParameterError:
            return planned
        # Files of version 1 do not name the ids of their columns, so nothing builds on them.
        known = set() if last.definitions is None else set(last.definitions.stored)
        copies: list[SavedTable] = []
        changes: list[SavedTable] = []
        followed: set[int] = set()
        for number, period in enumerate(history.periods, start=1):
            is_known = period.begin == since and period.versions[0].table_id in known
            copy, versions = await self._write_period(number, period, planned, job, is_known=is_known)
            copies += [] if copy is None else [copy]
            changes += [versions] if versions.files else []
            if period.end == until and (copy is None or not copy.lost):
                followed.add(versions.table_id)
        tables = [await self._without_rows(each, until) if each.table_id in followed else each for each in planned.tables]
        return _replace(
            planned,
            tables=tuple(tables),
            copies=tuple(copies),
            changes=tuple(changes),
            history=tuple(reversed(history.undos)),
            sequence_files=sequence_files,
            inner_end=until,
        )

    async def _write_period(
        self, number: int, period: Period, planned: Manifest, job: ImportJob, *, is_known: bool
    ) -> tuple[SavedTable | None, SavedTable]:
        """Write a period of a table.  Return its first rows, None if earlier backups have them (is_known), and its versions."""
        first, table = period.versions[0], period.with_all_columns()
        none = SavedTable(schema=period.schema, name=table.name, table_id=table.table_id, files=(), timestamp=period.begin)
        if table.table_id not in self._tables and not all(self._execution.access.owns(each.owner_id) for each in period.versions):
            return _replace(none, lost="the table belonged to another role"), none
        try:
            copy = None
            if not is_known:
                copy = _replace(await self._plan_table(f"copy-{number}", first, period.schema), timestamp=period.begin)
                txn = self._services.begin(read_ts=period.begin)
                await self._write_files([Piece(file, first, txn) for file in copy.files], planned, job)
                copy = self._as_written(copy)
            files = await self._write_versions(number, table, period.begin, period.end, job) if period.begin < period.end else []
        except InvalidParameterError:
            # The last backup has the rows of its own timestamp.
            return _replace(none, lost=_GONE, timestamp=Timestamp(period.begin + (period.begin == planned.since))), none
        return copy, _replace(none, files=tuple(files), stored=saved_columns(table), is_full=False)

    async def _without_rows(self, table: SavedTable, until: Timestamp) -> SavedTable:
        return _replace(table, files=(), stored=(), is_full=False, count=await self._count(self._tables[table.table_id], until))

    async def _write_versions(
        self, number: int, table: TableDescriptor, since: Timestamp, until: Timestamp, job: ImportJob
    ) -> list[TableFile]:
        """Write all versions of a table's rows in some time to files.  Raises InvalidParameterError if they are no longer kept."""
        versions = _Versions(table)
        files: list[TableFile] = []
        writer: TableFileWriter | None = None
        rows = size = 0
        pieces: AsyncIterator[VersionBatch] = self._services.begin().changes(rows_of(table).span, since, until)
        async with aclosing(pieces) as stream:  # type: ignore[type-var]
            async for piece in stream:
                if writer is None:
                    name = f"changes-{number}-{len(files) + 1:04}.parquet"
                    writer = await in_thread(TableFileWriter, self._folder, TableFile(name=name, start="", end=""), versions.columns)
                await turn(is_long=True)
                await in_thread(writer.write, [batch := await in_thread(versions.batch, piece)])
                job.note(len(piece.keys))
                rows, size = rows + len(piece.keys), size + batch.nbytes
                if rows >= FILE_ROWS or size >= FILE_BYTES:
                    files.append(await in_thread(writer.finish))
                    writer, rows, size = None, 0, 0
        if writer is not None:
            files.append(await in_thread(writer.finish))
        return files

    async def _count(self, table: TableDescriptor, until: Timestamp) -> int:
        """Return the number of rows at a timestamp, with which a restore compares its own."""
        scan = rows_of(table).scan(rows_of(table).key_positions[:1], ["c0"])
        stage = LeafStage(scan=scan, sql="SELECT count(*) AS rows FROM input", is_partial=True)
        count = 0
        txn: Transaction = self._services.begin(read_ts=until)
        async with aclosing(self._services.runner.run(stage, txn)) as batches:  # type: ignore[type-var]
            async for batch in batches:
                count += sum(batch.column(0).to_pylist())
        return count


def _remaining_tables(last: Manifest, catalog: Catalog) -> tuple[TableName, ...]:
    """Return the names of the tables in a backup of some tables that still exist; () for a whole database.  Raises UndefinedTableError."""
    database = catalog.database(last.database)
    if last.is_whole or database is None:
        return ()
    present = {(schema_name(catalog, table), table.name) for table in catalog.tables(database.database_id)}
    left = tuple([(table.schema, table.name) for table in last.tables if (table.schema, table.name) in present])
    if not left:
        raise UndefinedTableError("none of the tables in the backup exists any more")
    return left


class _Versions:
    """Converts stored versions of a table's rows to columns."""

    def __init__(self, table: TableDescriptor) -> None:
        row_columns = [ResultColumn(column.name, column.type) for column in saved_columns(table)]
        self.columns: Sequence[ResultColumn] = (*CHANGE_COLUMNS, *row_columns)
        scan = rows_of(table).scan(range(len(row_columns)), [column.name for column in row_columns])
        self._wanted = scan.columns
        self._layouts = {layout.layout_id: layout for layout in scan.layouts}
        by_id = {column.column_id: column for column in scan.columns}
        self._initials = {column_id: decode_datum(by_id[column_id], value) for column_id, value in scan.initials if column_id in by_id}

    def batch(self, versions: VersionBatch) -> pa.RecordBatch:
        """Return a row for each version.  Those of a deletion have only a key and a timestamp."""
        values = [value for value in versions.values if value is not None]
        is_deleted = [value is None for value in versions.values]
        places, count = [], 0
        for deleted in is_deleted:
            places.append(None if deleted else count)
            count += not deleted
        given = [pa.array(versions.keys, pa.binary()), pa.array(versions.timestamps, pa.int64()), pa.array(is_deleted, pa.bool_())]
        if values:
            rows = decode_batches(values, self._layouts, self._wanted, self._initials)
            taken = [column.take(pa.array(places, pa.int64())) for column in rows.columns]
        else:
            taken = [pa.nulls(len(places)) for _ in self._wanted]
        return pa.RecordBatch.from_arrays([*given, *taken], names=[column.name for column in self.columns])
