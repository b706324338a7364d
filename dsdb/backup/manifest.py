"""The contents of a backup.

    DIR/1-0001.parquet …     rows of the first table, in key order
    DIR/schema.sql           all CREATE statements, for people; RESTORE does not read it, and encrypted backups lack it
    DIR/unfinished.json      a Manifest in which files without a checksum are missing; it does not count beside backup.json
    DIR/backup.json          the Manifest, written last
    DIR/0001/…               the first incremental backup, with the same files (`chain`)
    DIR/database-7-…/…       in a backup of the cluster: a database, with the same files (`cluster`)

Invariants:
- A directory without `backup.json` is no backup.
- All rows, and the definitions, are those of one timestamp.
- `backup.json` has a checksum of itself, and those of the files with rows.

Version 1 has SQL statements in place of descriptors (`old_backups`).
"""

import hashlib
import re
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime, timedelta

import msgspec

from dsdb.backup.definitions import Definitions, Undo
from dsdb.backup.folder import BackupFolder
from dsdb.backup.threads import UndefinedFileError
from dsdb.sql.catalog.jobs.backup_schedules import BackupSchedule
from dsdb.sql.catalog.jobs.change_feeds import ChangeFeed
from dsdb.sql.catalog.roles import RoleDescriptor
from dsdb.sql.ddl.dump import CreateStatement
from dsdb.sql.errors import DataCorruptedError, FeatureNotSupportedError
from dsdb.sql.types.sql_type import SqlType
from dsdb.storage import formats
from dsdb.storage.timestamp import MIN_TIMESTAMP, OracleStart, TimeOfDay, Timestamp, wall_us_of
from dsdb.store.load.range_settings import StoredSettings

MANIFEST = "backup.json"
UNFINISHED = "unfinished.json"
SCHEMA = "schema.sql"
SCHEDULED = re.compile(r"\d{4}-\d\d-\d\d-\d{6}")
"""Names of directories in which schedules make backups."""
OF_DATABASE = re.compile(r"database-\d+-\d+")
"""Names of the directories of databases in a backup of the cluster."""
_EPOCH = datetime.fromtimestamp(0, UTC)
_MICROSECOND = timedelta(microseconds=1)
SEARCHED_MAX = 20
"""Subdirectories in which an error looks for a backup to name."""
KEY, WRITTEN_AT, IS_DELETED = CHANGE_NAMES = ("_key", "_timestamp", "_deleted")
"""Columns of a version in a file, before those of its row."""
OWN_NAME = "{database}"
"""Stands for the name of the database in `Manifest.rights`."""


class TableFile(msgspec.Struct, frozen=True, kw_only=True):
    """Rows of a table in a Parquet file.

    start, end: the keys between which all rows of the table are in it, hexadecimal.  sha256: of the whole file; empty until it is written.
    """

    name: str
    start: str
    end: str
    rows: int = 0
    bytes: int = 0
    sha256: str = ""


class SavedColumn(msgspec.Struct, frozen=True, array_like=True):
    """A column of a table's files.  name: in the files; type: when they were written, with the labels of that time."""

    column_id: int
    name: str
    type: SqlType


class SavedTable(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Files with all rows that a table had at some time, or with their versions from some time on."""

    schema: str
    name: str
    table_id: int
    files: tuple[TableFile, ...]
    stored: tuple[SavedColumn, ...] = ()
    """The columns of the files, also generated and hidden ones.  A column that they lack has its initial value."""
    keys: tuple[str, ...] = ()
    """Version 1: the columns of the primary key, or the one with the id of a row."""
    is_full: bool = True
    """Whether the files have all rows."""
    count: int | None = None
    """Number of rows, if the files do not tell it."""
    timestamp: Timestamp | None = None
    """Of the rows, or after which the versions begin.  None: `Manifest.timestamp` for rows, `Manifest.since` for versions."""
    lost: str = ""
    """Why the rows from that time on are missing, until there is a later copy."""

    @property
    def path(self) -> str:
        """Name with the schema."""
        return f"{self.schema}.{self.name}"

    @property
    def rows(self) -> int:
        """Number of rows."""
        return sum(file.rows for file in self.files) if self.count is None else self.count


class SavedDatabase(msgspec.Struct, frozen=True, kw_only=True):
    """A database in a backup of the cluster, for the time in which it had one name.

    begin, end: the timestamps of the full backup in its directory, and of the last incremental one that counts.
    """

    database_id: int
    name: str
    begin: Timestamp
    end: Timestamp
    is_lost: bool = False
    """Whether the backup lacks this time, because its versions were no longer kept."""

    @property
    def directory(self) -> str:
        """Name of its directory, which does not tell that of the database."""
        return f"database-{self.database_id}-{self.begin}"


class SavedDuties(msgspec.Struct, frozen=True, kw_only=True):
    """Schedules, changefeeds and placement rules, without their progress (`cluster.duties`)."""

    schedules: tuple[BackupSchedule, ...] = ()
    feeds: tuple[ChangeFeed, ...] = ()
    rules: dict[int, StoredSettings] = {}
    """For ranges and placement, by the id of their object."""
    hidden_places: tuple[str, ...] = ()
    """The places of schedules and feeds in which stars stand for secrets."""


class SavedCluster(msgspec.Struct, frozen=True, kw_only=True):
    """The cluster-wide part of a backup of the cluster."""

    format: int = formats.CLUSTER
    """Of the catalogue, as in `Definitions`."""
    databases: tuple[SavedDatabase, ...]
    """Those that existed at the timestamp, or at some time since the backup before."""
    roles: tuple[RoleDescriptor, ...]
    settings: dict[str, float]
    """The cluster settings that were set."""
    role_versions: tuple[tuple[Timestamp, int, RoleDescriptor | None], ...] = ()
    """Since the backup before, the oldest first, each with the role's id; None when it was dropped."""
    settings_versions: tuple[tuple[Timestamp, dict[str, float]], ...] = ()
    """Since the backup before, the oldest first."""
    duties: SavedDuties = SavedDuties()
    """At the timestamp."""
    duties_versions: tuple[tuple[Timestamp, SavedDuties], ...] | None = None
    """Since the backup before, the oldest first.  None in a full backup, and in those of version 0.3."""


class Manifest(msgspec.Struct, frozen=True, kw_only=True):
    """A backup.  timestamp: of all rows, in the oracle's unit; time: the same for people."""

    version: int = formats.BACKUP
    database: str
    timestamp: Timestamp
    time: str
    oracle_starts: tuple[OracleStart, ...] = ()
    """They relate timestamps to the time of day.  Empty in backups of dsdb 0.4 and earlier."""
    is_whole: bool
    """Whether it has the whole database, not only some tables."""
    cluster_id: str = ""
    """Of the cluster that made it; empty in version 1."""
    definitions: Definitions | None = None
    """None in version 1."""
    next_values: dict[int, int] = {}
    """Of the sequences, by id."""
    tables: tuple[SavedTable, ...]
    """The tables at the timestamp.  One that is not full has the rows of its latest copy, with the changes since."""
    cluster: SavedCluster | None = None
    """Only in a backup of the cluster, which has no database and no tables itself."""
    rules: dict[int, StoredSettings] = {}
    """As in `SavedDuties`, for this database.  Backups of dsdb 0.4 and earlier have none here."""
    behaviour: dict[str, float] | None = None
    """Those of BEHAVIOUR_SETTINGS that were set for the cluster.  None in backups of dsdb 0.5 and earlier."""

    # Of an incremental backup:
    since: Timestamp = MIN_TIMESTAMP
    """The timestamp of the one before."""
    copies: tuple[SavedTable, ...] = ()
    """All rows of tables when they were created, emptied or written anew."""
    changes: tuple[SavedTable, ...] = ()
    """All versions of rows."""
    history: tuple[Undo, ...] = ()
    """The changes of the definitions, the newest first."""
    sequence_files: tuple[TableFile, ...] = ()
    """All versions of the next values of sequences."""
    inner_end: Timestamp = MIN_TIMESTAMP
    """Moments after `since` and before this one can be restored."""

    # Only in version 1:
    statements: tuple[CreateStatement, ...] = ()
    rights: tuple[tuple[str | None, str], ...] = ()
    """Statements about the owner and rights of the database itself, which they call OWN_NAME, each with the role that it names."""
    positions: tuple[CreateStatement, ...] = ()
    """The positions of sequences just before `inner_end`."""

    checksum: str = ""
    """SHA-256 of the file without this value."""

    @property
    def wall_us(self) -> int:
        """The time of day of the backup, in microseconds since the epoch."""
        return (datetime.fromisoformat(self.time) - _EPOCH) // _MICROSECOND

    @property
    def files(self) -> list[TableFile]:
        """All Parquet files."""
        return [*[file for table in (*self.tables, *self.copies, *self.changes) for file in table.files], *self.sequence_files]

    @property
    def bytes(self) -> int:
        """Size of all Parquet files."""
        return sum(file.bytes for file in self.files)


def time_text(moment: Timestamp | TimeOfDay, starts: Sequence[OracleStart]) -> str:
    """Return a moment as AS OF SYSTEM TIME takes it.  It has microseconds, because several transactions commit in a millisecond."""
    wall_us = moment.wall_us if isinstance(moment, TimeOfDay) else wall_us_of(starts, moment)
    try:
        return (_EPOCH + wall_us * _MICROSECOND).isoformat(timespec="microseconds")
    except OverflowError:
        return "infinity" if wall_us > 0 else "-infinity"


def write_manifest(folder: BackupFolder, name: str, manifest: Manifest) -> None:
    """Write a manifest.  Raises DatabaseError."""
    data = msgspec.json.format(msgspec.json.encode(msgspec.structs.replace(manifest, checksum="")), indent=1)
    summed = _with_checksum(data, "", hashlib.sha256(data).hexdigest())
    folder.write_secret(name, summed, manifest.version)


def _with_checksum(data: bytes, old: str, new: str) -> bytes:
    """Replace the checksum in a file."""
    return data.replace(b'"checksum": "%s"' % old.encode(), b'"checksum": "%s"' % new.encode())


def read_manifest(folder: BackupFolder, name: str = MANIFEST) -> Manifest:
    """Read a manifest.

    Raises DatabaseError, UndefinedFileError, DataCorruptedError, FeatureNotSupportedError, InvalidParameterError for a wrong key.
    """
    if not folder.has(name):
        folder.check_exists()
        raise _no_backup(folder, name)
    data = folder.read_secret(name)
    try:
        head = msgspec.json.decode(data, type=_Versions)
        version = head.version
        if not 1 <= version <= formats.BACKUP:
            raise FeatureNotSupportedError(f"{folder.name} is a backup of version {version}: versions up to {formats.BACKUP} can be read")
        if any(each is not None and each.format > formats.CLUSTER for each in (head.definitions, head.cluster)):
            raise FeatureNotSupportedError(f"{folder.name} was made by a newer version of dsdb, whose tables this one cannot describe")
        manifest = msgspec.json.decode(data, type=Manifest)
    except msgspec.DecodeError as error:
        raise DataCorruptedError(f"{name} in {folder.name} is damaged: {error}") from None
    summed = hashlib.sha256(_with_checksum(data, manifest.checksum, "")).hexdigest()
    if name == MANIFEST and manifest.checksum not in ("", summed):
        raise DataCorruptedError(f"{name} in {folder.name} was changed or is damaged: its checksum differs")
    return manifest


def _no_backup(folder: BackupFolder, name: str) -> UndefinedFileError:
    """Explain why a directory lacks a manifest.  Raises DatabaseError."""
    if folder.has(UNFINISHED):
        hint = "Repeat the BACKUP statement to complete it."
        return UndefinedFileError(f"{folder.name} holds no complete backup: there is no {name}", hint=hint)
    sizes = folder.sizes()
    inner = [each for each, size in sizes.items() if size is None and not each.isdecimal() and not OF_DATABASE.fullmatch(each)]
    for each in reversed(inner[-SEARCHED_MAX:]):
        if folder.inner(each).has(MANIFEST):
            return UndefinedFileError(
                f"{folder.name} holds no backup itself, but a directory in it does: {folder.inner(each).name}",
                hint="Write LATEST IN before the path to take the newest backup below it. SHOW BACKUPS IN lists them.",
            )
    why = f"there is no {name}" if sizes else "it is empty"
    hint = "It holds a dump: use dsdb import --dump." if "manifest.json" in sizes else "Check the path."
    return UndefinedFileError(f"{folder.name} holds no backup: {why}", hint=hint)


class _Format(msgspec.Struct):
    format: int


class _Versions(msgspec.Struct):
    version: int
    definitions: _Format | None = None
    cluster: _Format | None = None


def sizes_differ(sizes: Mapping[str, int | None], files: Sequence[TableFile]) -> list[str]:
    """Return a sentence for each file that is missing, or has not the size that it was written with.  sizes: those of a directory."""
    found = []
    for file in files:
        size = sizes.get(file.name)
        if size is None:
            found.append(f"{file.name} is missing")
        elif size != file.bytes:
            found.append(f"{file.name} has {size} bytes, not {file.bytes}")
    return found
