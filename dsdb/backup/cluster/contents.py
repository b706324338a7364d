"""Reads the contents of a cluster's backups at a point in time: roles, settings, and the backups of each database.

Invariants:
- The backups of a database count only as far as a manifest of the cluster names them.  A run that failed may have left later ones.

The functions that read files block, so call them in a worker thread.
"""

from collections.abc import Sequence

from dsdb.backup.chain import Link, link_index_at, read_chain, time_for
from dsdb.backup.manifest import MANIFEST, Manifest, SavedCluster, SavedDatabase
from dsdb.sql.errors import DataCorruptedError, InvalidCatalogNameError, InvalidParameterError
from dsdb.storage.timestamp import Timestamp


def cluster_of(saved: Manifest) -> SavedCluster:
    """Return the cluster's part of a manifest.  Raises DataCorruptedError."""
    if saved.cluster is None:
        raise DataCorruptedError(f"the backup of {saved.time} is of one database, but lies among those of the cluster")
    return saved.cluster


def cluster_at(chain: Sequence[Link], moment: Timestamp) -> SavedCluster:
    """Return the databases, roles, settings and duties of a moment.  Raises InvalidParameterError if it cannot be restored."""
    place = link_index_at(chain, moment)
    following = cluster_of(chain[place].saved)
    databases = tuple([each for each in following.databases if each.begin <= moment <= each.end])
    if chain[place].saved.timestamp == moment:
        return SavedCluster(databases=databases, roles=following.roles, settings=following.settings, duties=following.duties)
    earlier = cluster_of(chain[place - 1].saved)
    roles = {role.role_id: role for role in earlier.roles} | {number: role for ts, number, role in following.role_versions if ts <= moment}
    settings = [earlier.settings, *[values for ts, values in following.settings_versions if ts <= moment]][-1]
    existing = tuple([role for role in roles.values() if role is not None])
    duties = [earlier.duties, *[each for ts, each in following.duties_versions or () if ts <= moment]][-1]
    return SavedCluster(databases=databases, roles=existing, settings=settings, duties=duties)


def outdated_duties(chain: Sequence[Link], moment: Timestamp) -> str | None:
    """Return a warning if the duties have changed between the two backups around a moment, and the later one does not tell when."""
    place = link_index_at(chain, moment)
    earlier, following = chain[place - 1].saved, chain[place].saved
    is_exact = following.timestamp == moment or cluster_of(following).duties_versions is not None
    if is_exact or cluster_of(earlier).duties == cluster_of(following).duties:
        return None
    return f"schedules, changefeeds and placement are those of {earlier.time}; some were changed between then and {following.time}"


def all_databases(chain: Sequence[Link]) -> list[SavedDatabase]:
    """Return the databases whose rows the backups have for some time, each with its last timestamp, in the order of names."""
    latest = {each.directory: each for link in chain for each in cluster_of(link.saved).databases if not each.is_lost}
    return sorted(latest.values(), key=lambda each: (each.name, each.begin))


def read_database(chain: Sequence[Link], database: SavedDatabase) -> list[Link]:
    """Read the manifests of a database up to its last timestamp.  Raises SqlErrors, DatabaseError."""
    if database.is_lost:
        raise InvalidParameterError(
            f'the backup lacks database "{database.name}" from {time_for(chain, database.begin)} to {time_for(chain, database.end)}: '
            "its versions were no longer kept",
            hint="Choose another moment, such as one that SHOW BACKUP lists.",
        )
    outer, first = chain[0]
    folder = outer.inner(database.directory)
    links = [link for link in read_chain(folder).links if link.saved.timestamp <= database.end] if folder.has(MANIFEST) else []
    last = links[-1].saved if links else None
    if last is None or (last.cluster_id, last.database, last.timestamp) != (first.cluster_id, database.name, database.end):
        raise DataCorruptedError(
            f'{folder.name} lacks the backup of database "{database.name}" of {time_for(chain, database.end)}',
            hint="Make a full backup into another directory.",
        )
    return links


def read_named(chain: Sequence[Link], moment: Timestamp, name: str) -> list[Link]:
    """Read the manifests of the database that had a name at a moment.  Raises SqlErrors, DatabaseError."""
    for database in cluster_at(chain, moment).databases:
        if database.name == name:
            return read_database(chain, database)
    ends = [each.end for each in all_databases(chain) if each.name == name]
    raise InvalidCatalogNameError(
        f'the backup has no database "{name}" at {time_for(chain, moment)}',
        hint=f"It is there AS OF SYSTEM TIME {ends[-1]}."
        if ends
        else "SHOW BACKUP lists the databases. Name a table of another one than the session's as database.schema.table.",
    )
