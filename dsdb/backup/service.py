"""Runs the statements about backups at their node (`dsdb.sql.session.context.execution.BackupService`).

Invariants:
- Only a superuser makes the node use its own files, keys or network.  Others give a URL with their own keys.
"""

import os
import re
from contextlib import nullcontext
from pathlib import Path
from urllib.parse import quote, unquote

from dsdb.backup.chain import Chain, folder_name, read_chain, time_for, timestamp_for
from dsdb.backup.cloning import Clone
from dsdb.backup.cluster.contents import cluster_at, read_named
from dsdb.backup.cluster.duties import omitted_duties
from dsdb.backup.cluster.restoring import ClusterRestore
from dsdb.backup.cluster.writing import ClusterBackup
from dsdb.backup.collection import latest_in, list_backups
from dsdb.backup.descriptor_rewrite import warning
from dsdb.backup.directory_lock import in_use, locked
from dsdb.backup.folder import BackupFolder
from dsdb.backup.incremental import IncrementalBackup
from dsdb.backup.inspecting import inspect
from dsdb.backup.manifest import MANIFEST, Manifest
from dsdb.backup.outcomes import BackupOutcomes
from dsdb.backup.restoring import Restore, unfinished_warning
from dsdb.backup.threads import UndefinedFileError, in_thread
from dsdb.backup.writing import Backup, check_free
from dsdb.files.locations import url_parts
from dsdb.sql.catalog.rights import Access
from dsdb.sql.errors import FeatureNotSupportedError, InsufficientPrivilegeError, InvalidParameterError, SqlError, WrongObjectTypeError
from dsdb.sql.history.as_of import moment_of
from dsdb.sql.parse.schema.databases import CreateDatabaseStatement
from dsdb.sql.parse.transfer.backups import BackupRequest, BackupStatement, ListBackupsStatement, RestoreStatement
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Result
from dsdb.sql.table.table_rows import Row
from dsdb.sql.types.sql_type import BIGINT, TEXT
from dsdb.storage.encryption.secret_key import read_key_file
from dsdb.storage.errors import EncryptionError
from dsdb.storage.timestamp import Timestamp

_DONE = tuple(
    ResultColumn(name, TEXT if name in ("place", "database", "system_time") else BIGINT)
    for name in ("node_id", "place", "database", "system_time", "tables", "rows", "bytes")
)
_BUCKET = re.compile(r"[a-z0-9][a-z0-9._-]*", re.ASCII | re.IGNORECASE)
_OPTIONS = {
    "region": re.compile(r"[a-z0-9-]+"),  # it becomes part of the server's name
    "scheme": re.compile(r"https?"),
    "allow_bucket_creation": re.compile(r"true|false|0|1"),
    "allow_bucket_deletion": re.compile(r"true|false|0|1"),
}


class NodeBackups:
    """Implements `BackupService`."""

    def __init__(self, cluster_id: str, outcomes: BackupOutcomes) -> None:
        self._cluster_id, self._outcomes = cluster_id, outcomes

    async def run(self, statement: BackupRequest, execution: Execution) -> Result:
        """Run a statement.  Raises SqlErrors, PortError."""
        with self._outcomes.counted(execution.services.now) if isinstance(statement, BackupStatement) else nullcontext():
            return await self._run(statement, execution)

    async def _run(self, statement: BackupRequest, execution: Execution) -> Result:
        place = _checked_place(statement, execution)
        folder = BackupFolder(place, None if statement.key_file is None else await in_thread(_key_in, statement.key_file))
        if isinstance(statement, ListBackupsStatement):
            return await in_thread(list_backups, folder)
        if isinstance(statement, BackupStatement) and not statement.is_incremental:
            backup = (ClusterBackup if statement.is_cluster else Backup)(statement, execution, folder, self._cluster_id)
            # Check before locking too, because the lock must not write to a directory with other files.
            await in_thread(check_free, folder)
            async with locked(folder):
                return _backup_result(backup, await backup.run(), folder, execution)
        moment = None
        if isinstance(statement, RestoreStatement) and statement.as_of is not None:
            moment = moment_of(statement.as_of, execution.services.now())
        if isinstance(statement, BackupStatement) and await in_thread(folder.is_missing):
            hint = "INCREMENTAL adds to a full backup. Make one first, or check the path on the machine of this node."
            raise UndefinedFileError(f"directory {folder.name} does not exist", hint=hint)
        chain, notices = await in_thread(latest_in, folder, moment) if statement.is_latest else (await in_thread(read_chain, folder), [])
        match statement:
            case BackupStatement():
                result = await self._add(statement, chain, execution)
            case RestoreStatement():
                notices += unfinished_warning(chain) if moment is None else ()
                result = await _restore(statement, chain, timestamp_for(chain.links, moment), execution)
            case _:
                result = await inspect(chain, execution, is_check=statement.reads_files)
        result.notices = (*notices, *result.notices, *execution.services.catalogs.format_warnings(execution.catalog))
        return result

    async def _add(self, statement: BackupStatement, chain: Chain, execution: Execution) -> Result:
        """Run BACKUP … INCREMENTAL.  Raises SqlErrors, PortError."""
        folder, first = chain.links[0]
        _check_kind(statement, chain)
        if first.cluster is not None and statement.database is not None:
            hint = "Write BACKUP CLUSTER INTO '...' INCREMENTAL."
            raise WrongObjectTypeError(f"{folder.name} is a backup of the cluster, to which one database cannot be added", hint=hint)
        backup = (IncrementalBackup if first.cluster is None else ClusterBackup)(statement, execution, folder, self._cluster_id)
        until, last = await execution.txn.read_timestamp(), chain.links[-1].saved
        async with locked(folder):
            is_overtaken = last.cluster_id == self._cluster_id and last.timestamp > until
            if is_overtaken or await in_thread(folder.inner(folder_name(len(chain.links))).has, MANIFEST):
                raise in_use(folder)
            return _backup_result(backup, await backup.add_to(chain.links, until), folder, execution)

    async def clone(self, statement: CreateDatabaseStatement, execution: Execution) -> Result:
        """Run CREATE DATABASE with a template.  Raises SqlErrors, PortError."""
        return Result("CREATE DATABASE", notices=await Clone(statement, execution).run())

    async def check_place(self, statement: BackupRequest, execution: Execution) -> None:
        """Check that the user may use a path or URL, and that the key can be read.

        Raises InsufficientPrivilegeError, InvalidParameterError.
        """
        _checked_place(statement, execution)
        if statement.key_file is not None:
            await in_thread(_key_in, statement.key_file)

    async def files_in(self, directory: str) -> list[str]:
        """Return the names in a directory of this node; none if it cannot be read."""
        try:
            return list(await in_thread(BackupFolder(directory).sizes))
        except SqlError:
            return []


def _backup_result(backup: Backup, saved: Manifest, folder: BackupFolder, execution: Execution) -> Result:
    """Return a row for each database of a new backup."""
    databases = backup.databases if isinstance(backup, ClusterBackup) else [(saved, saved.bytes)]
    start = execution.services.runner.node_id, folder.name
    counts = [sum(table.rows for table in each.tables) for each, _ in databases]
    rows: list[Row] = [(*start, each.database, each.time, len(each.tables), count, size) for (each, size), count in zip(databases, counts)]
    warnings = backup.omissions if isinstance(backup, ClusterBackup) else ()
    return Result("BACKUP", columns=_DONE, rows=rows, row_count=sum(counts), notices=tuple([warning(text) for text in warnings]))


async def _restore(statement: RestoreStatement, chain: Chain, moment: Timestamp, execution: Execution) -> Result:
    """Run RESTORE, and return a row for each database.  Raises SqlErrors, PortError."""
    _check_kind(statement, chain)
    folder, first = chain.links[0]
    if first.cluster is not None and statement.database is None and not statement.tables:
        whole = ClusterRestore(statement, execution)
        restores, notices = await whole.run(chain.links, moment), whole.notices
    else:
        links = chain.links
        if first.cluster is not None:
            links = await in_thread(read_named, links, moment, _source_of(statement, execution.session.database))
        duties = None if first.cluster is None else cluster_at(chain.links, moment).duties
        # A backup of an earlier release restores as it did there: only RESTORE CLUSTER brings its rules back.
        has_rules = any(link.saved.rules for link in links)
        restore = Restore(statement, execution, rules=duties.rules if duties is not None and has_rules else None)
        await restore.run(links, moment)
        restores, notices = [restore], restore.notices
        if duties is not None:
            notices += omitted_duties(duties, restore, has_rules=has_rules)
    start = execution.services.runner.node_id, folder.name
    rows: list[Row] = [(*start, each.database, time_for(chain.links, moment), each.tables, each.rows, each.bytes) for each in restores]
    return Result("RESTORE", columns=_DONE, rows=rows, row_count=sum(each.rows for each in restores), notices=tuple(notices))


def _source_of(statement: RestoreStatement, current: str) -> str:
    """Return the database of a cluster's backup that a statement means.  Raises FeatureNotSupportedError."""
    names = {parts[-3] if len(parts) > 2 else current for parts in statement.tables}
    if len(names) > 1:
        raise FeatureNotSupportedError("one RESTORE cannot take tables from several databases", hint="Use a statement for each database.")
    return statement.database or names.pop()


def _check_kind(statement: BackupStatement | RestoreStatement, chain: Chain) -> None:
    """Check that a statement about the cluster names a backup of one.  Raises WrongObjectTypeError."""
    folder, first = chain.links[0]
    if statement.is_cluster and first.cluster is None:
        hint = "Name the directory of a cluster's backup. SHOW BACKUPS IN lists the backups below a directory."
        raise WrongObjectTypeError(f'{folder.name} is a backup of database "{first.database}", not of the cluster', hint=hint)


def _checked_place(statement: BackupRequest, execution: Execution) -> str:
    """Return the path or URL that a user names.  Raises InsufficientPrivilegeError, InvalidParameterError."""
    place = statement.place
    access = Access(execution.catalog, execution.session.current_user)
    if not access.role.is_superuser:
        own = url_with_credentials(place)
        if own is None or statement.key_file is not None:
            raise InsufficientPrivilegeError(
                "permission denied to use files and keys of the node",
                hint="It takes a superuser, or a URL with keys of your own: s3://KEY:SECRET@bucket/directory, "
                f"with no other options than {', '.join(_OPTIONS)}.",
            )
        return own
    if not place.strip():
        raise InvalidParameterError("the name of the directory is empty")
    if "://" not in place and not os.path.isabs(place):
        raise InvalidParameterError("the path of a backup must be absolute, because the node reads and writes it")
    return place if "://" in place else os.path.normpath(place)


def _key_in(path: str) -> bytes:
    """Return the key in a file of this node.  Raises InvalidParameterError."""
    try:
        return read_key_file(Path(path))
    except EncryptionError as error:
        raise InvalidParameterError(str(error)) from None


def url_with_credentials(url: str) -> str | None:
    """Return a normalised S3 URL with the user's credentials; None if a place may use the node's files, credentials or network.

        s3://KEY:SECRET@bucket/directory?region=eu-central-1

    Invariants:
    - A URL passes only if all its parts are on an allowlist.  So an option that a later library adds is refused.
    - The URL that is used is built from the checked parts, so no other parser can read anything else in it.
    """
    parts = url_parts(url)
    if parts is None or parts.scheme.lower() != "s3":
        return None
    key, _, secret = map(unquote, parts.log_in.partition(":"))
    # Without one of them, the library would take the node's.
    if not (key.strip() and secret.strip() and (key + secret).isprintable()) or not _BUCKET.fullmatch(parts.path.partition("/")[0]):
        return None
    options = [tuple(map(unquote, pair.partition("=")[::2])) for pair in parts.options.split("&")] if parts.options else []
    if "?" in parts.path or any(name not in _OPTIONS or not _OPTIONS[name].fullmatch(value) for name, value in options):
        return None
    query = "&".join(f"{name}={value}" for name, value in options)
    return f"s3://{quote(key, safe='')}:{quote(secret, safe='')}@{parts.path}{'?' if query else ''}{query}"
