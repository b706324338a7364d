"""Parses the statements about backups, which a node writes and reads.

BACKUP [DATABASE d | TABLE t, …] INTO 'directory or URL' [AS OF SYSTEM TIME '-10s']
BACKUP [DATABASE d] INTO 'directory or URL' INCREMENTAL
RESTORE [DATABASE d | TABLE t, …] FROM 'directory or URL' [AS OF SYSTEM TIME '2026-01-31 12:00:00'] [INTO [DATABASE] name]
SHOW BACKUP 'directory or URL'       CHECK BACKUP 'directory or URL'

Each may end with WITH (key_file = 'path').  Keys themselves never stand in statements, which logs and statistics show.
"""

from collections.abc import Awaitable, Callable
from typing import Any

import msgspec

from dsdb.sql.errors import SqlSyntaxError
from dsdb.sql.parse.transaction_statements import parse_as_of
from dsdb.sql.parse.word_reader import TableName, Words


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


class RestoreStatement(msgspec.Struct, frozen=True, kw_only=True):
    """RESTORE.  database: the one that the backup must be of; target: the one to restore into, None for the same name."""

    place: str
    database: str | None = None
    tables: tuple[TableName, ...] = ()
    target: str | None = None
    as_of: str | None = None
    key_file: str | None = None


class InspectBackupStatement(msgspec.Struct, frozen=True, kw_only=True):
    """SHOW BACKUP, or CHECK BACKUP, which reads all files."""

    place: str
    reads_files: bool
    key_file: str | None = None


class RestoreStep(msgspec.Struct, frozen=True, kw_only=True):
    """A part of a restore, which runs as a statement of its transactions.  No text parses to it.  work: takes the `Execution`."""

    work: Callable[[Any], Awaitable[None]]


BackupRequest = BackupStatement | RestoreStatement | InspectBackupStatement
BackupCommand = BackupRequest | RestoreStep
BACKUP_VERBS = frozenset({"BACKUP", "CHECK", "RESTORE", "SHOW"})


def parse_backup(words: Words, verb: str) -> BackupCommand | None:
    """Parse one of these statements.  Return None if the words are another statement.  Raises SqlSyntaxError."""
    if verb in ("SHOW", "CHECK"):
        if verb == "SHOW" and not (words.peek() == "BACKUP" and words.after(1)):
            return None
        words.expect("BACKUP")
        return InspectBackupStatement(place=words.string(), reads_files=verb == "CHECK", key_file=key_file_at_end(words))
    database, tables = parse_subject(words)
    if verb == "BACKUP":
        words.expect("INTO")
        place = words.string()
        if words.take("INCREMENTAL"):
            if tables:
                hint = "Write BACKUP INTO '...' INCREMENTAL."
                raise SqlSyntaxError("an incremental backup names no tables: it has those of its full backup", hint=hint)
            return BackupStatement(place=place, database=database, is_incremental=True, key_file=key_file_at_end(words))
        as_of = parse_as_of(words)
        return BackupStatement(place=place, database=database, tables=tables, as_of=as_of, key_file=key_file_at_end(words))
    words.expect("FROM")
    place = words.string()
    as_of = parse_as_of(words)
    target = None
    if words.take("INTO"):
        words.take("DATABASE")
        target = words.word()
    key_file = key_file_at_end(words)
    return RestoreStatement(place=place, database=database, tables=tables, target=target, as_of=as_of, key_file=key_file)


def key_file_at_end(words: Words) -> str | None:
    """Parse the rest of a statement: WITH (key_file = 'path'), or nothing."""
    path = None
    if words.take("WITH"):
        words.expect("(", "KEY_FILE", "=")
        path = words.string()
        words.expect(")")
    words.end()
    return path


def parse_subject(words: Words) -> tuple[str | None, tuple[TableName, ...]]:
    """Parse DATABASE d or TABLE t, …"""
    if words.take("DATABASE"):
        return words.word(), ()
    tables: list[TableName] = []
    if words.take("TABLE") or words.take("TABLES"):
        tables.append(words.name())
        while words.take(","):
            tables.append(words.name())
    return None, tuple(tables)
