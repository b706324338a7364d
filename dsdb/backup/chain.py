"""A full backup with its incremental ones, and which files have the rows of a point in time (a *moment*).

    full ──────── 0001 ──────── 0002
     │  changes ▸  │  changes ▸  │
     └ any moment between two of them: the earlier one, with the changes until then

Invariants:
- Each incremental backup begins at the timestamp of the one before it.  A gap is an error.
- The rows of a table at a moment are those of its latest copy until then, with the versions between the copy and the moment.
- A moment is restored exactly, or refused with the nearest ones that can be.
"""

from collections.abc import Sequence
from typing import NamedTuple

import msgspec

from dsdb.backup.folder import BackupFolder
from dsdb.backup.manifest import MANIFEST, Manifest, SavedTable, read_manifest, sizes_differ, time_text
from dsdb.backup.sequence_values import next_values_at
from dsdb.sql.errors import DataCorruptedError, InvalidParameterError
from dsdb.storage.timestamp import MIN_TIMESTAMP, OracleStart, TimeOfDay, Timestamp, timestamp_at


class Link(NamedTuple):
    """A backup of a chain."""

    folder: BackupFolder
    saved: Manifest


class Chain(NamedTuple):
    """The complete backups of a directory, and the name of a last one that is not complete."""

    links: list[Link]
    unfinished: str | None


class Files(NamedTuple):
    """Files of a table in a directory."""

    folder: BackupFolder
    saved: SavedTable


class Rows(NamedTuple):
    """Where the rows of a table are.

    copy: all rows at some time; changes: versions of rows since then, the oldest first; both are in the order of keys.  until: the last
    moment of changes that counts; row_count: how many rows they make, None if unknown.
    """

    copy: Files
    changes: list[Files]
    until: Timestamp
    row_count: int | None


def folder_name(number: int) -> str:
    """Return the directory of an incremental backup, from 1."""
    return f"{number:04}"


def read_chain(folder: BackupFolder) -> Chain:
    """Read the manifests of a full backup and of the complete incremental ones.  Raises DatabaseError, SqlErrors."""
    links = [Link(folder, read_manifest(folder))]
    if links[0].saved.since != MIN_TIMESTAMP:
        above = folder.name.rstrip("/").rpartition("/")[0]
        raise InvalidParameterError(f"{folder.name} is an incremental backup: name the directory of its full backup, {above}")
    inner = sorted([name for name in folder.sizes() if name.isdecimal()], key=int)
    for number, name in enumerate(inner, start=1):
        place = folder.inner(name)
        if name == inner[-1] and name == folder_name(number) and not place.has(MANIFEST):
            return Chain(links, place.name)  # it was interrupted, is being written, or has lost its manifest
        saved = read_manifest(place) if name == folder_name(number) else None
        if saved is None or saved.since != links[-1].saved.timestamp:
            raise DataCorruptedError(f"{folder.name} lacks an incremental backup before {name}")
        if links[-1].saved.cluster_id not in ("", saved.cluster_id):
            raise DataCorruptedError(f"{place.name} was made by another cluster than the backup before it")
        links.append(Link(place, saved))
    return Chain(links, None)


def check_complete(chain: Sequence[Link]) -> None:
    """Check that no file is missing or cut.  Raises DataCorruptedError, DatabaseError."""
    for link in chain:
        problems = sizes_differ(link.folder.sizes(), link.saved.files)
        if problems:
            raise DataCorruptedError(
                f"the backup in {link.folder.name} is damaged: {problems[0]}",
                detail="\n".join(problems[1:]) or None,
                hint="Make a full backup into another directory.",
            )


def timestamp_for(chain: Sequence[Link], moment: Timestamp | TimeOfDay | None) -> Timestamp:
    """Return the timestamp that a user means by a moment; None: the latest."""
    if not isinstance(moment, TimeOfDay):
        return chain[-1].saved.timestamp if moment is None else moment
    for _, saved in chain:
        if moment.wall_us in (saved.wall_us, saved.wall_us // 1000 * 1000):
            return saved.timestamp
    return timestamp_at(_oracle_starts(chain), moment.wall_us)


def time_for(chain: Sequence[Link], moment: Timestamp) -> str:
    """Return the time of day of a timestamp: the inverse of `timestamp_for`."""
    return next((saved.time for _, saved in chain if saved.timestamp == moment), None) or time_text(moment, _oracle_starts(chain))


def _oracle_starts(chain: Sequence[Link]) -> list[OracleStart]:
    return sorted({start for _, saved in chain for start in saved.oracle_starts})


def link_index_at(chain: Sequence[Link], moment: Timestamp) -> int:
    """Return the index of the first backup at or after a moment.  Raises InvalidParameterError if the moment cannot be restored."""
    place = next((place for place, link in enumerate(chain) if link.saved.timestamp >= moment), 0)
    following = chain[place].saved
    if following.timestamp == moment:
        return place
    if not place:
        first, last = chain[0].saved.time, chain[-1].saved.time
        raise InvalidParameterError(f"the backup has no rows of {time_for(chain, moment)}: it goes from {first} to {last}")
    if moment >= following.inner_end:
        limit = time_for(chain, max(following.inner_end, following.since))
        why = "tables were altered, created, dropped or emptied" if following.version == 1 else "versions were no longer kept"
        raise InvalidParameterError(
            f"{time_for(chain, moment)} cannot be restored: since {limit}, {why}", hint=f"Choose a moment before that, or {following.time}."
        )
    return place


def at_moment(chain: Sequence[Link], moment: Timestamp) -> Manifest:
    """Return a manifest with the definitions and sequences of a moment.  Raises SqlErrors, DatabaseError."""
    place = link_index_at(chain, moment)
    following = chain[place].saved
    if following.timestamp == moment:
        return following
    saved = _of_statements(chain[place - 1].saved, following) if following.definitions is None else _of_definitions(chain[place], moment)
    # Rules have no history.  Objects that were dropped after the moment have theirs only in the earlier backup.
    rules = {**following.rules, **chain[max(place - 1, 0)].saved.rules}
    return msgspec.structs.replace(saved, timestamp=moment, time=time_for(chain, moment), rules=rules)


def _of_definitions(following: Link, moment: Timestamp) -> Manifest:
    """Undo the changes of the definitions since a moment.  Raises InvalidParameterError."""
    saved = following.saved
    definitions = saved.definitions
    for undo in saved.history:
        if undo.timestamp > moment:
            definitions = undo.applied(definitions)
    if definitions is None:
        raise InvalidParameterError(f'database "{saved.database}" did not exist at {time_for([following], moment)}')
    next_values = next_values_at(following.folder, saved, moment)
    return msgspec.structs.replace(saved, definitions=definitions, next_values=next_values)


def _of_statements(earlier: Manifest, following: Manifest) -> Manifest:
    """Return the statements of the earlier of two backups of version 1, with sequences that continue behind all rows of the moment."""
    later = {(each.schema, each.name): each for each in following.positions}
    statements = [later.get((each.schema, each.name), each) if each.kind == "position" else each for each in earlier.statements]
    return msgspec.structs.replace(earlier, statements=tuple(statements))


def rows_at(chain: Sequence[Link], moment: Timestamp) -> dict[int, Rows]:
    """Return where the rows of a moment are, by the id of their table.  Tables that were dropped before are among them."""
    copies: dict[int, tuple[Timestamp, Files]] = {}
    for folder, saved in chain:
        for table in (*saved.copies, *saved.tables):
            if table.is_full and (taken := table.timestamp or saved.timestamp) <= moment:
                copies[table.table_id] = taken, Files(folder, table)
    counts = {table.table_id: table.rows for _, saved in chain if saved.timestamp == moment for table in saved.tables}
    found = {table_id: Rows(copy, [], moment, counts.get(table_id)) for table_id, (_, copy) in copies.items()}
    for folder, saved in chain:
        for table in saved.changes:
            if table.files and table.table_id in copies and copies[table.table_id][0] <= (table.timestamp or saved.since) < moment:
                found[table.table_id].changes.append(Files(folder, table))
    return found
