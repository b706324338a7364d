"""Runs the statements about backups at their node (`dsdb.sql.execute.services.BackupService`).

Invariants:
- Only a superuser makes the node use its own files, keys or network.  Others give a URL with their own keys.
"""

import os
from contextlib import nullcontext
from pathlib import Path

from dsdb.backup.cloning import Clone
from dsdb.backup.folder import BackupFolder
from dsdb.backup.incremental import IncrementalBackup
from dsdb.backup.inspecting import inspect
from dsdb.backup.outcomes import BackupOutcomes
from dsdb.backup.own_keys import OPTIONS, with_own_keys
from dsdb.backup.placing import warning
from dsdb.backup.restoring import Restore
from dsdb.backup.threads import in_thread
from dsdb.backup.writing import Backup
from dsdb.sql.catalog.rights import Access
from dsdb.sql.errors import InsufficientPrivilegeError, InvalidParameterError, SqlError
from dsdb.sql.execute.result import Result
from dsdb.sql.execute.services import Execution
from dsdb.sql.parse.object_statements import CreateDatabaseStatement
from dsdb.sql.parse.transfer.backup_statements import BackupRequest, BackupStatement, RestoreStatement
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sql.table.table_rows import Row
from dsdb.sql.types.sql_type import BIGINT, TEXT
from dsdb.storage.encryption.secret_key import read_key_file
from dsdb.storage.errors import EncryptionError

_DONE = tuple(
    ResultColumn(name, TEXT if name in ("place", "database", "system_time") else BIGINT)
    for name in ("node_id", "place", "database", "system_time", "tables", "rows", "bytes")
)


class NodeBackups:
    """Implements `BackupService`."""

    def __init__(self, cluster_id: str) -> None:
        self._cluster_id = cluster_id
        self.outcomes = BackupOutcomes()

    async def run(self, statement: BackupRequest, execution: Execution) -> Result:
        """Run a statement.  Raises SqlErrors, PortError."""
        with self.outcomes.counted(execution.services.now) if isinstance(statement, BackupStatement) else nullcontext():
            return await self._run(statement, execution)

    async def _run(self, statement: BackupRequest, execution: Execution) -> Result:
        place = _checked_place(statement, execution)
        folder = BackupFolder(place, None if statement.key_file is None else await in_thread(_key_in, statement.key_file))
        row: Row = (execution.services.runner.node_id, folder.name)
        match statement:
            case BackupStatement():
                backup = (IncrementalBackup if statement.is_incremental else Backup)(statement, execution, folder, self._cluster_id)
                saved = await backup.run()
                notices = (warning(backup.warning),) if backup.warning else ()
                count = sum(table.rows for table in saved.tables)
                row += (saved.database, saved.time, len(saved.tables), count, sum(file.bytes for file in saved.files))
                return Result("BACKUP", columns=_DONE, rows=[row], row_count=count, notices=notices)
            case RestoreStatement():
                restore = Restore(statement, execution, folder)
                saved = await restore.run()
                row += (restore.database, saved.time, restore.tables, restore.rows, restore.bytes)
                return Result("RESTORE", columns=_DONE, rows=[row], row_count=restore.rows, notices=tuple(restore.notices))
            case _:
                return await inspect(folder, execution, is_check=statement.reads_files)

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


def _checked_place(statement: BackupRequest, execution: Execution) -> str:
    """Return the path or URL that a user names.  Raises InsufficientPrivilegeError, InvalidParameterError."""
    place = statement.place
    access = Access(execution.catalog, execution.session.current_user)
    if not access.role.is_superuser:
        own = with_own_keys(place)
        if own is None or statement.key_file is not None:
            raise InsufficientPrivilegeError(
                "permission denied to use files and keys of the node",
                hint="It takes a superuser, or a URL with keys of your own: s3://KEY:SECRET@bucket/directory, "
                f"with no other options than {', '.join(OPTIONS)}.",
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
