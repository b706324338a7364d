"""Parses the statements about backups, which a node writes and reads, and about their schedules.

BACKUP [CLUSTER | DATABASE d | TABLE t, …] INTO 'directory or URL' [AS OF SYSTEM TIME '-10s']
BACKUP [CLUSTER | DATABASE d] INTO [LATEST IN] 'directory or URL' INCREMENTAL
RESTORE [CLUSTER | DATABASE d | TABLE t, …] FROM [LATEST IN] 'directory or URL' [AS OF SYSTEM TIME '…'] [INTO [DATABASE] name]
SHOW | CHECK BACKUP [[FROM] LATEST IN] 'directory or URL'
SHOW BACKUPS IN 'directory or URL'

Each may end with WITH (key_file = 'path').  Keys themselves never stand in statements, which logs and statistics show.

CREATE SCHEDULE [IF NOT EXISTS] name FOR BACKUP [CLUSTER | DATABASE d | TABLE t, …] INTO 'directory or URL' RECURRING '@hourly'
    [FULL BACKUP '@daily' | ALWAYS] [WITH (key_file = 'path')]
ALTER BACKUP SCHEDULE name EXECUTE IMMEDIATELY
PAUSE, RESUME, DROP SCHEDULE [IF EXISTS] name     SHOW SCHEDULES
"""

import enum
from collections.abc import Awaitable, Callable
from typing import Any

import msgspec

from dsdb.sql.errors import SqlSyntaxError
from dsdb.sql.parse.cursor import TableName
from dsdb.sql.parse.dialect.grammar import Parser
from dsdb.sql.parse.phrases import hinting_at, take_as_of

_SUBJECT, _KEY = "[CLUSTER | DATABASE name | TABLE name, ...]", "[WITH (key_file = 'path')]"
"""Parts of the statements, for hints."""


class BackupStatement(msgspec.Struct, frozen=True, kw_only=True):
    """BACKUP.  place: directory or URL; database: None for the session's; tables: empty for the whole database."""

    place: str
    database: str | None = None
    tables: tuple[TableName, ...] = ()
    as_of: str | None = None
    is_incremental: bool = False
    """Whether it adds to the backup that the place has."""
    key_file: str | None = None
    """File of the node with the key that encrypts the backup."""
    is_cluster: bool = False
    is_latest: bool = False
    """Whether the place has several backups, of which the newest is meant."""


class RestoreStatement(msgspec.Struct, frozen=True, kw_only=True):
    """RESTORE.  database: the one that the backup must be of; target: the one to restore into, None for the same name."""

    place: str
    database: str | None = None
    tables: tuple[TableName, ...] = ()
    target: str | None = None
    as_of: str | None = None
    key_file: str | None = None
    is_cluster: bool = False
    is_latest: bool = False


class InspectBackupStatement(msgspec.Struct, frozen=True, kw_only=True):
    """SHOW BACKUP, or CHECK BACKUP, which reads all files."""

    place: str
    reads_files: bool
    key_file: str | None = None
    is_latest: bool = False


class ListBackupsStatement(msgspec.Struct, frozen=True, kw_only=True):
    """SHOW BACKUPS."""

    place: str
    key_file: str | None = None


class RestoreStep(msgspec.Struct, frozen=True, kw_only=True):
    """A part of a restore, which runs as a statement of its transactions.  No text parses to it.  work: takes the `Execution`."""

    work: Callable[[Any], Awaitable[None]]


BackupRequest = BackupStatement | RestoreStatement | InspectBackupStatement | ListBackupsStatement
BackupCommand = BackupRequest | RestoreStep


class CreateScheduleStatement(msgspec.Struct, frozen=True, kw_only=True):
    """CREATE SCHEDULE.  recurring, full: as in crontab; full: None if every backup is a full one."""

    name: str
    backup: BackupStatement
    recurring: str
    full: str | None = None
    if_not_exists: bool = False


class ScheduleChange(enum.Enum):
    """What a statement does to a schedule."""

    ALTER = "ALTER"
    """Make a backup now."""
    PAUSE = "PAUSE"
    RESUME = "RESUME"
    DROP = "DROP"


class ChangeScheduleStatement(msgspec.Struct, frozen=True, kw_only=True):
    """ALTER, PAUSE, RESUME or DROP SCHEDULE."""

    name: str
    change: ScheduleChange
    if_exists: bool = False


class ShowSchedulesStatement(msgspec.Struct, frozen=True, kw_only=True):
    """SHOW SCHEDULES."""


ScheduleStatement = CreateScheduleStatement | ChangeScheduleStatement | ShowSchedulesStatement


@hinting_at(f"BACKUP {_SUBJECT} INTO 'directory or URL' [INCREMENTAL | AS OF SYSTEM TIME time] {_KEY}")
def parse_backup(parser: Parser) -> BackupStatement:
    """Parse BACKUP."""
    is_cluster, database, tables = _subject(parser)
    parser.expect("INTO")
    is_latest = _is_latest(parser)
    place = parser.string()
    # As in CockroachDB, a backup into the latest one is incremental without the word.
    is_incremental = parser.take("INCREMENTAL") or is_latest
    if is_incremental and tables:
        hint = "Write BACKUP INTO '...' INCREMENTAL."
        raise SqlSyntaxError("an incremental backup names no tables: it has those of its full backup", hint=hint)
    return BackupStatement(
        place=place,
        database=database,
        tables=tables,
        as_of=None if is_incremental else take_as_of(parser),
        is_incremental=is_incremental,
        key_file=_key_file_at_end(parser),
        is_cluster=is_cluster,
        is_latest=is_latest,
    )


@hinting_at(f"RESTORE {_SUBJECT} FROM [LATEST IN] 'directory or URL' [AS OF SYSTEM TIME time] [INTO name] {_KEY}")
def parse_restore(parser: Parser) -> RestoreStatement:
    """Parse RESTORE."""
    is_cluster, database, tables = _subject(parser)
    parser.expect("FROM")
    is_latest = _is_latest(parser)
    place = parser.string()
    as_of = take_as_of(parser)
    target = None
    if not is_cluster and parser.take("INTO"):
        parser.take("DATABASE")
        target = parser.word()
    return RestoreStatement(
        place=place,
        database=database,
        tables=tables,
        target=target,
        as_of=as_of,
        key_file=_key_file_at_end(parser),
        is_cluster=is_cluster,
        is_latest=is_latest,
    )


def parse_inspect_backup(parser: Parser, verb: str) -> InspectBackupStatement:
    """Parse SHOW BACKUP or CHECK BACKUP."""
    parser.take("FROM")
    with hinting_at(f"{verb} BACKUP [LATEST IN] 'directory or URL'"):
        is_latest, place = _is_latest(parser), parser.string()
        return InspectBackupStatement(place=place, reads_files=verb == "CHECK", is_latest=is_latest, key_file=_key_file_at_end(parser))


@hinting_at("SHOW BACKUPS IN 'directory or URL'")
def parse_list_backups(parser: Parser) -> ListBackupsStatement:
    """Parse SHOW BACKUPS IN."""
    return ListBackupsStatement(place=parser.string(), key_file=_key_file_at_end(parser))


@hinting_at(f"CREATE SCHEDULE name FOR BACKUP {_SUBJECT} INTO 'place' RECURRING 'crontab' [FULL BACKUP 'crontab'] {_KEY}")
def parse_create_schedule(parser: Parser) -> CreateScheduleStatement:
    """Parse CREATE SCHEDULE."""
    if_not_exists = parser.take("IF", "NOT", "EXISTS")
    name = parser.word()
    parser.expect("FOR", "BACKUP")
    is_cluster, database, tables = _subject(parser)
    parser.expect("INTO")
    place = parser.string()
    parser.expect("RECURRING")
    recurring, full = parser.string(), None
    if parser.take("FULL", "BACKUP") and not parser.take("ALWAYS"):
        full = parser.string()
    backup = BackupStatement(place=place, database=database, tables=tables, is_cluster=is_cluster, key_file=_key_file_at_end(parser))
    return CreateScheduleStatement(name=name, backup=backup, recurring=recurring, full=full, if_not_exists=if_not_exists)


def parse_change_schedule(parser: Parser, verb: str) -> ChangeScheduleStatement:
    """Parse ALTER BACKUP SCHEDULE, or PAUSE, RESUME or DROP SCHEDULE."""
    if_exists, name = parser.take("IF", "EXISTS"), parser.word()
    if verb == "ALTER":
        parser.expect("EXECUTE", "IMMEDIATELY")
    return ChangeScheduleStatement(name=name, change=ScheduleChange(verb), if_exists=if_exists)


def _is_latest(parser: Parser) -> bool:
    """Parse LATEST IN, if it follows."""
    if not parser.take("LATEST"):
        return False
    parser.expect("IN")
    return True


def _key_file_at_end(parser: Parser) -> str | None:
    """Parse the rest of a statement: WITH (key_file = 'path'), or nothing."""
    path = None
    if parser.take("WITH"):
        parser.expect("(", "KEY_FILE", "=")
        path = parser.string()
        parser.expect(")")
    parser.end()
    return path


def _subject(parser: Parser) -> tuple[bool, str | None, tuple[TableName, ...]]:
    """Parse CLUSTER, DATABASE d or TABLE t, …  Return whether it is the cluster, the database, and the tables."""
    if parser.take("CLUSTER"):
        return True, None, ()
    if parser.take("DATABASE"):
        return False, parser.word(), ()
    return False, None, tuple(parser.listed(parser.name)) if parser.take_one("TABLE", "TABLES") else ()
