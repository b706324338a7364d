"""BACKUP CLUSTER: brings the backups of all databases to one timestamp, then writes the manifest that makes them count.

                last backup                                      this one
    shop     ───────┼───────────── incremental ─────────────────────┤
    dropped  ───────┼── incremental ──┤
    created         │                      full ├── incremental ────┤       a new name counts as a drop and a creation

Invariants:
- It is one job, and protects the old versions of all databases from its earliest timestamp on.
- Directories of databases have names that follow from the catalogue's history, so a repeated run keeps what an earlier one completed.
- The databases that exist at the timestamp are complete, or the backup fails.  Earlier times whose versions are gone are marked as lost.
"""

from collections.abc import Sequence
from contextlib import aclosing

import msgspec

from dsdb.backup.chain import Link, folder_name, read_chain
from dsdb.backup.cluster.contents import cluster_of, read_database
from dsdb.backup.cluster.duties import duties_between, read_duties
from dsdb.backup.descriptor_rewrite import MARK
from dsdb.backup.folder import BackupFolder
from dsdb.backup.history import catalog_commits
from dsdb.backup.incremental import IncrementalBackup
from dsdb.backup.manifest import MANIFEST, OF_DATABASE, UNFINISHED, Manifest, SavedCluster, SavedDatabase, time_text, write_manifest
from dsdb.backup.threads import in_thread
from dsdb.backup.writing import Backup, ParentBackup, other_cluster
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.catalog_rows import load_catalog
from dsdb.sql.catalog.cluster_settings import SETTINGS_KEY, decode_settings
from dsdb.sql.errors import InvalidParameterError
from dsdb.sql.parse.transfer.backups import BackupStatement
from dsdb.sql.ports.transactions import Transaction
from dsdb.sql.session.commands.administration import check_superuser
from dsdb.sql.session.context.execution import Execution
from dsdb.storage.keys import point_span
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp
from dsdb.storage.timestamp import before as just_before

_replace = msgspec.structs.replace


class ClusterBackup(Backup):
    """One run of BACKUP CLUSTER, full (`run`) or incremental (`add_to`)."""

    def __init__(self, statement: BackupStatement, execution: Execution, folder: BackupFolder, cluster_id: str) -> None:
        """Raises InsufficientPrivilegeError."""
        check_superuser(execution.access, "back up the cluster")
        super().__init__(statement, execution, folder, cluster_id)
        self._root = folder
        """The directory of the full backup, which has those of all databases."""
        self.databases: list[tuple[Manifest, int]] = []
        """The last backup of each database, with the bytes that this run adds.  A dropped or renamed one is listed if it adds some."""
        self._since = MIN_TIMESTAMP
        """The timestamp of the cluster's last backup."""
        self.omissions: list[str] = []
        """Warnings about what was left out."""

    async def _run_at(self, timestamp: Timestamp, begun: Manifest | None) -> Manifest:
        txn = await self._protected(timestamp)
        catalog = await load_catalog(txn)
        planned = await self._planned(catalog, txn, timestamp, ())
        await in_thread(_remove_stale_files, self._root, cluster_of(planned).databases)
        return await self._write_all(planned, catalog, self._root, ())

    async def add_to(self, chain: Sequence[Link], until: Timestamp) -> Manifest:
        """Write the changes from the last backup in the directory until a timestamp.  Raises SqlErrors, PortError."""
        last = chain[-1].saved
        if last.cluster_id != self._cluster_id or last.timestamp > until:
            raise other_cluster(self._root)
        self._since = last.timestamp
        then = await self._protected(last.timestamp)
        known = [each for each in cluster_of(last).databases if each.end == last.timestamp]
        for database in known:
            await in_thread(read_database, chain, database)
        txn = self._services.begin(read_ts=until)
        catalog = await load_catalog(txn)
        planned = _replace(await self._planned(catalog, txn, until, known), since=last.timestamp)
        try:
            earlier = await load_catalog(then)
            planned, catalog = await self._with_history(planned, earlier, known), earlier
        except InvalidParameterError:
            pass  # the versions are gone, so only the timestamp itself can be restored
        return await self._write_all(planned, catalog, self._root.inner(folder_name(len(chain))), known)

    # ---- What to write ----

    async def _planned(self, catalog: Catalog, txn: Transaction, timestamp: Timestamp, known: Sequence[SavedDatabase]) -> Manifest:
        """Return the manifest of a timestamp.  known: the databases of the last backup."""
        [settings] = await txn.get([SETTINGS_KEY])
        databases = [_replace(each, end=timestamp) for each in _continued(known, catalog, timestamp)]
        names = [each.name for each in catalog.databases() if each.name.endswith(MARK)]
        self.omissions = [f'database "{name}" was left out, because its RESTORE is not complete' for name in names]
        duties = await read_duties(txn, keeps_secrets=self._root.key is not None)
        if duties.hidden_places:
            places = ", ".join(duties.hidden_places)
            self.omissions.append(f"the backup is not encrypted, so it lacks the secrets of schedules and changefeeds into {places}")
        roles = tuple(catalog.roles())
        return Manifest(
            database="",
            timestamp=timestamp,
            time=time_text(timestamp, starts := self._services.oracle_starts()),
            oracle_starts=starts,
            is_whole=True,
            cluster_id=self._cluster_id,
            tables=(),
            cluster=SavedCluster(
                format=catalog.format, databases=tuple(databases), roles=roles, settings=decode_settings(settings), duties=duties
            ),
        )

    async def _with_history(self, planned: Manifest, catalog: Catalog, known: Sequence[SavedDatabase]) -> Manifest:
        """Add the history of databases, roles, settings and duties.  catalog: of the last backup.  Raises InvalidParameterError."""
        since, until = planned.since, planned.timestamp
        commits = await catalog_commits(("role", "database"), catalog, self._services.begin(), since, until)
        ended: list[SavedDatabase] = []
        for ts, written in commits:
            catalog = catalog.with_objects(written)
            earlier, known = known, _continued(known, catalog, ts)
            ended += [_replace(each, end=just_before(ts)) for each in earlier if each not in known]
        settings: list[tuple[Timestamp, dict[str, float]]] = []
        async with aclosing(self._services.begin().changes(point_span(SETTINGS_KEY), since, until)) as pieces:  # type: ignore[type-var]
            async for piece in pieces:
                settings += [(ts, decode_settings(value)) for _, ts, value in zip(*piece)]
        cluster = _replace(
            cluster_of(planned),
            databases=(*ended, *[_replace(each, end=until) for each in known]),
            role_versions=tuple([(ts, key[1], new) for ts, written in commits for key, new in written.items() if key[0] == "role"]),
            settings_versions=tuple(sorted(settings, key=lambda version: version[0])),
            duties_versions=await duties_between(self._services.begin, since, until, keeps_secrets=self._root.key is not None),
        )
        return _replace(planned, cluster=cluster, inner_end=until)

    # ---- Writing ----

    async def _write_all(self, planned: Manifest, catalog: Catalog, folder: BackupFolder, known: Sequence[SavedDatabase]) -> Manifest:
        """Write all databases, then the manifest into a directory.  catalog: the earliest that is read."""
        cluster, ends = cluster_of(planned), {each.directory: each.end for each in known}
        async with self._running("the cluster") as job:
            await in_thread(folder.make)
            await in_thread(write_manifest, folder, UNFINISHED, planned)
            if not known:
                job.total = self._expected_rows([table for each in cluster.databases for table in catalog.tables(each.database_id)])
            self.databases, written = [], list[SavedDatabase]()
            for database in cluster.databases:
                written += await self._write_or_mark(database, ends.get(database.directory), planned.timestamp, ParentBackup(job, catalog))
            saved = _replace(planned, cluster=_replace(cluster, databases=tuple(written)))
            await self._commit(folder, saved)
            return saved

    async def _write_or_mark(
        self, database: SavedDatabase, last: Timestamp | None, until: Timestamp, whole: ParentBackup
    ) -> list[SavedDatabase]:
        """Write a database, and return its entries in the manifest.  last: its timestamp in the last backup; until: that of this one."""
        try:
            await self._write_database(database, until, whole)
            return [database]
        except InvalidParameterError:
            if database.end == until and (last is not None or database.begin == until):
                raise
        lost = _replace(database, begin=database.begin if last is None else Timestamp(last + 1), is_lost=True)
        if database.end < until:
            return [lost]
        present = _replace(database, begin=until)
        await self._write_database(present, until, whole)
        return [_replace(lost, end=just_before(until)), present]

    async def _write_database(self, database: SavedDatabase, until: Timestamp, whole: ParentBackup) -> None:
        """Make the backups that a database's directory lacks.  Raises InvalidParameterError if their versions are gone, SqlErrors."""
        folder = self._root.inner(database.directory)
        statement = _replace(self._statement, database=database.name, is_cluster=False)
        if not await in_thread(folder.has, MANIFEST):
            await Backup(statement, self._execution, folder, self._cluster_id, whole).run_at(database.begin)
        chain = (await in_thread(read_chain, folder)).links
        saved = [link.saved for link in chain]
        if saved[-1].timestamp != database.end:
            saved.append(await IncrementalBackup(statement, self._execution, folder, self._cluster_id, whole).add_to(chain, database.end))
        size = sum(each.bytes for each in saved if each.timestamp > self._since)
        if database.end == until or size:
            self.databases.append((saved[-1], size))


def _continued(known: Sequence[SavedDatabase], catalog: Catalog, timestamp: Timestamp) -> list[SavedDatabase]:
    """Return the complete databases of a catalogue: the known ones that still have their names, and others that begin at a timestamp."""
    by_name = {(each.database_id, each.name): each for each in known}
    return [
        by_name.get((each.database_id, each.name))
        or SavedDatabase(database_id=each.database_id, name=each.name, begin=timestamp, end=timestamp)
        for each in catalog.databases()
        if not each.name.endswith(MARK)
    ]


def _remove_stale_files(folder: BackupFolder, databases: Sequence[SavedDatabase]) -> None:
    """Remove the files that an unfinished backup of another timestamp has left.  Raises DatabaseError."""
    wanted = {each.directory for each in databases}
    for name in folder.sizes():
        if OF_DATABASE.fullmatch(name) and name not in wanted:
            inner = folder.inner(name)
            for file in [file for file, size in inner.sizes().items() if size is not None]:
                inner.tidy(file)
