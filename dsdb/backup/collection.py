"""A directory whose subdirectories are backups, as schedules make them: LATEST IN finds the newest, and SHOW BACKUPS lists all.

Invariants:
- A backup that is not complete is passed over with a warning.  One that is damaged, or has another key, is an error: an older one must not
  be restored in its place unnoticed.
- Of the directories that a schedule has named by their times, LATEST IN reads only the newest ones.

All functions block, so call them in a worker thread.
"""

from dsdb.backup.chain import Chain, read_chain, timestamp_for
from dsdb.backup.descriptor_rewrite import warning
from dsdb.backup.folder import BackupFolder
from dsdb.backup.manifest import MANIFEST, OF_DATABASE, SCHEDULED, UNFINISHED, time_text
from dsdb.backup.threads import UndefinedFileError
from dsdb.sql.errors import SqlError
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sql.session.state.result import Notice, Result
from dsdb.sql.table.table_rows import Row
from dsdb.sql.types.sql_type import BIGINT, TEXT
from dsdb.storage.timestamp import TimeOfDay, Timestamp

_COLUMNS = tuple(
    ResultColumn(name, BIGINT if name == "incrementals" else TEXT)
    for name in ("place", "kind", "database", "first_time", "last_time", "incrementals", "problem")
)


def latest_in(folder: BackupFolder, moment: Timestamp | TimeOfDay | None) -> tuple[Chain, list[Notice]]:
    """Return the backups that reach furthest, of those that begin at or before a moment, and notices.  Raises SqlErrors, DatabaseError."""
    names = _candidates(folder)
    if names is None:
        return read_chain(folder), []
    found: list[Chain] = []
    notices: list[Notice] = []
    has_scheduled = False
    for name in reversed(names):
        is_scheduled, inner = SCHEDULED.fullmatch(name) is not None, folder.inner(name)
        if is_scheduled and has_scheduled:
            continue
        if inner.has(MANIFEST):
            chain = read_chain(inner)
            if chain.links[0].saved.timestamp <= timestamp_for(chain.links, moment):
                found.append(chain)
                has_scheduled |= is_scheduled
        elif is_scheduled or inner.has(UNFINISHED):
            notices.append(warning(f"the backup in {inner.name} is not complete"))
    if not found:
        when = "" if moment is None else f" of {time_text(moment, ())} or earlier"
        raise UndefinedFileError(f"{folder.name} holds no complete backup{when}", hint="SHOW BACKUPS IN lists what it has.")
    return max(found, key=lambda chain: chain.links[-1].saved.timestamp), notices


def list_backups(folder: BackupFolder) -> Result:
    """Return a row for each full backup, in the order of their names.  Raises DatabaseError, UndefinedFileError."""
    names = _candidates(folder)
    places = [folder] if names is None else [folder.inner(name) for name in names]
    rows = [_row(place) for place in places if place.has(MANIFEST) or place.has(UNFINISHED)]
    return Result("SHOW", columns=_COLUMNS, rows=rows, row_count=len(rows))


def _candidates(folder: BackupFolder) -> list[str] | None:
    """Return the names of the subdirectories, in order; None if the directory is itself a backup, or the remains of one."""
    folder.check_exists()
    sizes = folder.sizes()
    if MANIFEST in sizes or UNFINISHED in sizes or any(map(OF_DATABASE.fullmatch, sizes)):
        return None
    return [name for name, size in sizes.items() if size is None]


def _row(folder: BackupFolder) -> Row:
    try:
        links, unfinished = read_chain(folder)
    except SqlError as error:
        return folder.name, None, None, None, None, None, error.message
    first, last = links[0].saved, links[-1].saved
    kind = "cluster" if first.cluster is not None else "database" if first.is_whole else "tables"
    problem = None if unfinished is None else f"the incremental backup in {unfinished} is not complete"
    return folder.name, kind, first.database or None, first.time, last.time, len(links) - 1, problem
