"""Chooses the garbage collection threshold.  It is the only place that does, and it knows everything that still reads old versions.

    threshold = the oldest of:  `version_age` ago
                                the read timestamps and exported snapshots of open transactions and running statements, on all nodes
                                `kept_since` of changefeeds, replication slots, schedules of backups and copies of databases
                                the start of each running schema change, whose validation reads a whole table at one timestamp

Both jobs that raise thresholds ask here: `garbage_collection` for old versions, and `cleanup` for dropped tables.

Invariants:
- An open transaction holds the system range, and the ranges that overlap its database.  All other holds cover all ranges.
- A merged range gets the higher threshold of its parts.  So ranges do not merge while a transaction holds only one of them.
- No hold reaches further back than its limit.  So a forgotten job or transaction keeps garbage for a bounded time.
"""

from collections.abc import Awaitable, Callable, Mapping
from typing import NamedTuple, TypeAlias

from dsdb.sql.catalog.jobs.backup_schedules import backup_schedules
from dsdb.sql.catalog.jobs.change_feeds import change_feeds
from dsdb.sql.catalog.jobs.replication_slots import all_slots
from dsdb.sql.catalog.jobs.schema_jobs import schema_jobs
from dsdb.sql.catalog.temporary import all_listed
from dsdb.sql.ports.transactions import Transaction
from dsdb.storage.keys import EVERYTHING, SYSTEM_END, Span
from dsdb.storage.timestamp import MAX_TIMESTAMP, MIN_TIMESTAMP, Timestamp, after, from_milliseconds
from dsdb.store.load.range_settings import database_of, database_span

AGE_S = 600.0
"""Default of the least time for which old versions and dropped tables are kept, by the oracle's timestamps."""
HOLD_S = 25 * 3600.0
"""Default limit of a hold: somewhat more than the time between two daily backups."""
TRANSACTION_HOLD_MIN_S = 3600.0
"""Open transactions hold versions for at least this long, however low the limit is."""
YOUNG_S = 2.0
"""Younger transactions prevent no merge.  They hold nothing yet, because `version_age` is at least ten seconds."""

OldestReads: TypeAlias = Callable[[], Awaitable[Mapping[int | None, Timestamp]]]
"""Returns the lowest timestamps at which sessions read, by the id of their database, or None for any.  MIN_TIMESTAMP means unknown."""


class Thresholds(NamedTuple):
    """The highest timestamps below which nobody reads."""

    common: Timestamp
    held: Mapping[Span, Timestamp]
    """The databases that need a lower one."""

    def of(self, span: Span) -> Timestamp:
        """Return the threshold of a range."""
        return min([self.common, *(ts for database, ts in self.held.items() if span.start < SYSTEM_END or database.overlaps(span))])


class VersionHolds:
    """One for each node."""

    def __init__(self, begin: Callable[[], Transaction], oldest_reads: OldestReads, *, age_s: float = AGE_S) -> None:
        self._begin = begin
        self._oldest_reads = oldest_reads
        self.age_s = age_s
        """The cluster setting `version_age`."""
        self.limit_s = HOLD_S
        """The cluster setting `version_hold`."""

    async def threshold(self, now: Timestamp) -> Timestamp:
        """Return the highest timestamp below which nobody reads in any range.  Raises PortError."""
        return (await self.thresholds(now)).of(EVERYTHING)

    async def thresholds(self, now: Timestamp) -> Thresholds:
        """Return the same for each range.  Raises PortError."""
        # A transaction that begins after this look-up reads at a newer timestamp, or its read below the threshold is refused.
        limit = _before(now, max(self.limit_s, TRANSACTION_HOLD_MIN_S))
        reads = {database_id: max(ts, limit) for database_id, ts in (await self._oldest_reads()).items()}
        common = min(_before(now, self.age_s), reads.get(None, MAX_TIMESTAMP), await self.oldest_of_jobs())
        return Thresholds(common, {database_span(number): ts for number, ts in reads.items() if number is not None and ts < common})

    async def are_held_alike(self, left: Span, right: Span) -> bool:
        """Return whether the same transactions hold two neighbouring ranges.  Raises PortError."""
        if (database := database_of(left.start)) is not None and database.covers(right):
            return True
        reads, young = await self._oldest_reads(), _before(await self._begin().read_timestamp(), YOUNG_S)
        held = [database_span(number) for number, ts in reads.items() if number is not None and ts < young]
        return reads.get(None) != MIN_TIMESTAMP and all(span.overlaps(left) == span.overlaps(right) for span in held)

    async def oldest_of_jobs(self) -> Timestamp:
        """Return the oldest timestamp at which a job will read; MAX_TIMESTAMP if none will.  Raises PortError."""
        txn = self._begin()
        held = [feed.kept_since for feed in await change_feeds(txn)] + [schedule.kept_since for schedule in await backup_schedules(txn)]
        held += [rows.kept_since for rows in await all_listed(txn)] + [slot.kept_since for slot in await all_slots(txn)]
        too_old = _before(await txn.read_timestamp(), self.limit_s)
        # A schema change takes new timestamps as it goes on, so its hold is still of use beyond the limit.
        held += [max(from_milliseconds(job.began_us // 1000), after(too_old)) for job in await schema_jobs(txn) if not job.state.has_ended]
        return min([ts for ts in held if ts > too_old], default=MAX_TIMESTAMP)


def _before(now: Timestamp, seconds: float) -> Timestamp:
    return Timestamp(max(now - from_milliseconds(int(seconds * 1000)), 1))
