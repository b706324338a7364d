"""Parses the statements about backups, which a node writes and reads.

BACKUP [CLUSTER | DATABASE d | TABLE t, …] INTO 'directory or URL' [AS OF SYSTEM TIME '-10s']
BACKUP [CLUSTER | DATABASE d] INTO [LATEST IN] 'directory or URL' INCREMENTAL
RESTORE [CLUSTER | DATABASE d | TABLE t, …] FROM [LATEST IN] 'directory or URL' [AS OF SYSTEM TIME '…'] [INTO [DATABASE] name]
SHOW | CHECK BACKUP [[FROM] LATEST IN] 'directory or URL'
SHOW BACKUPS IN 'directory or URL'

Each may end with WITH (key_file = 'path').  Keys themselves never stand in statements, which logs and statistics show.
"""

from collections.abc import Awaitable, Callable
from typing import Any

import msgspec

from dsdb.sql.errors import SqlSyntaxError
from dsdb.sql.parse.transaction_statements import parse_as_of
from dsdb.sql.parse.word_reader import TableName, Words, hinting_at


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
BACKUP_VERBS = frozenset({"BACKUP", "CHECK", "RESTORE", "SHOW"})
SUBJECT, KEY = "[CLUSTER | DATABASE name | TABLE name, ...]", "[WITH (key_file = 'path')]"
"""Parts of the statements, for hints."""


def parse_backup(words: Words, verb: str) -> BackupCommand | None:
    """Parse one of these statements.  Return None if the words are another statement.  Raises SqlSyntaxError."""
    if verb == "SHOW" and words.take("BACKUPS", "IN"):
        with hinting_at("SHOW BACKUPS IN 'directory or URL'"):
            return ListBackupsStatement(place=words.string(), key_file=key_file_at_end(words))
    if verb in ("SHOW", "CHECK"):
        if verb == "SHOW" and not (words.peek() == "BACKUP" and words.after(1)):
            return None
        words.expect("BACKUP")
        words.take("FROM")
        with hinting_at(f"{verb} BACKUP [LATEST IN] 'directory or URL'"):
            is_latest = _is_latest(words)
            place = words.string()
            return InspectBackupStatement(place=place, reads_files=verb == "CHECK", is_latest=is_latest, key_file=key_file_at_end(words))
    if verb == "BACKUP":
        with hinting_at(f"BACKUP {SUBJECT} INTO 'directory or URL' [INCREMENTAL | AS OF SYSTEM TIME time] {KEY}"):
            return _backup(words)
    with hinting_at(f"RESTORE {SUBJECT} FROM [LATEST IN] 'directory or URL' [AS OF SYSTEM TIME time] [INTO name] {KEY}"):
        return _restore(words)


def _backup(words: Words) -> BackupStatement:
    is_cluster, database, tables = parse_subject(words)
    words.expect("INTO")
    is_latest = _is_latest(words)
    place = words.string()
    # As in CockroachDB, a backup into the latest one is incremental without the word.
    is_incremental = words.take("INCREMENTAL") or is_latest
    if is_incremental and tables:
        hint = "Write BACKUP INTO '...' INCREMENTAL."
        raise SqlSyntaxError("an incremental backup names no tables: it has those of its full backup", hint=hint)
    return BackupStatement(
        place=place,
        database=database,
        tables=tables,
        as_of=None if is_incremental else parse_as_of(words),
        is_incremental=is_incremental,
        key_file=key_file_at_end(words),
        is_cluster=is_cluster,
        is_latest=is_latest,
    )


def _restore(words: Words) -> RestoreStatement:
    is_cluster, database, tables = parse_subject(words)
    words.expect("FROM")
    is_latest = _is_latest(words)
    place = words.string()
    as_of = parse_as_of(words)
    target = None
    if not is_cluster and words.take("INTO"):
        words.take("DATABASE")
        target = words.word()
    return RestoreStatement(
        place=place,
        database=database,
        tables=tables,
        target=target,
        as_of=as_of,
        key_file=key_file_at_end(words),
        is_cluster=is_cluster,
        is_latest=is_latest,
    )


def _is_latest(words: Words) -> bool:
    """Parse LATEST IN, if it follows."""
    if not words.take("LATEST"):
        return False
    words.expect("IN")
    return True


def key_file_at_end(words: Words) -> str | None:
    """Parse the rest of a statement: WITH (key_file = 'path'), or nothing."""
    path = None
    if words.take("WITH"):
        words.expect("(", "KEY_FILE", "=")
        path = words.string()
        words.expect(")")
    words.end()
    return path


def parse_subject(words: Words) -> tuple[bool, str | None, tuple[TableName, ...]]:
    """Parse CLUSTER, DATABASE d or TABLE t, …  Return whether it is the cluster, the database, and the tables."""
    if words.take("CLUSTER"):
        return True, None, ()
    if words.take("DATABASE"):
        return False, words.word(), ()
    tables: list[TableName] = []
    if words.take("TABLE") or words.take("TABLES"):
        tables.append(words.name())
        while words.take(","):
            tables.append(words.name())
    return False, None, tuple(tables)
