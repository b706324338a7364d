"""Parses statements about schedules of backups, in CockroachDB's words.

CREATE SCHEDULE [IF NOT EXISTS] name FOR BACKUP [CLUSTER | DATABASE d | TABLE t, …] INTO 'directory or URL' RECURRING '@hourly'
    [FULL BACKUP '@daily' | ALWAYS] [WITH (key_file = 'path')]
ALTER BACKUP SCHEDULE name EXECUTE IMMEDIATELY
PAUSE, RESUME, DROP SCHEDULE [IF EXISTS] name     SHOW SCHEDULES
"""

import enum

import msgspec

from dsdb.sql.parse.transfer.backup_statements import KEY, SUBJECT, BackupStatement, key_file_at_end, parse_subject
from dsdb.sql.parse.word_reader import Words, hinting_at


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
SCHEDULE_VERBS = frozenset({"CREATE", "SHOW", *[change.value for change in ScheduleChange]})


def parse_schedule(words: Words, verb: str) -> ScheduleStatement | None:
    """Parse one of these statements.  Return None if the words are another statement.  Raises SqlSyntaxError."""
    if not words.take(*{"SHOW": ("SCHEDULES",), "ALTER": ("BACKUP", "SCHEDULE")}.get(verb, ("SCHEDULE",))):
        return None
    if verb == "SHOW":
        words.end()
        return ShowSchedulesStatement()
    if verb == "CREATE":
        with hinting_at(f"CREATE SCHEDULE name FOR BACKUP {SUBJECT} INTO 'place' RECURRING 'crontab' [FULL BACKUP 'crontab'] {KEY}"):
            return _create(words)
    if_exists = words.take("IF", "EXISTS")
    name = words.word()
    if verb == "ALTER":
        words.expect("EXECUTE", "IMMEDIATELY")
    words.end()
    return ChangeScheduleStatement(name=name, change=ScheduleChange(verb), if_exists=if_exists)


def _create(words: Words) -> CreateScheduleStatement:
    if_not_exists = words.take("IF", "NOT", "EXISTS")
    name = words.word()
    words.expect("FOR", "BACKUP")
    is_cluster, database, tables = parse_subject(words)
    words.expect("INTO")
    place = words.string()
    words.expect("RECURRING")
    recurring, full = words.string(), None
    if words.take("FULL", "BACKUP") and not words.take("ALWAYS"):
        full = words.string()
    backup = BackupStatement(place=place, database=database, tables=tables, is_cluster=is_cluster, key_file=key_file_at_end(words))
    return CreateScheduleStatement(name=name, backup=backup, recurring=recurring, full=full, if_not_exists=if_not_exists)
