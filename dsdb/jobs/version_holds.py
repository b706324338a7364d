"""Chooses the garbage collection threshold.  It is the only place that does, and it knows everything that still reads old versions.

    threshold = the oldest of:  `version_age` ago
                                the read timestamps and exported snapshots of open transactions and running statements, on all nodes
                                `kept_since` of changefeeds, replication slots, schedules of backups and copies of databases
                                the start of each running schema change, whose validation reads a whole table at one timestamp

Both jobs that raise thresholds ask here: `garbage_collection` for old versions, and `cleanup` for dropped tables.

Invariants:
- A hold covers all ranges, because ranges merge and because readers need old versions of the catalogue too.
- No hold reaches further back than its limit.  So a forgotten job or transaction keeps garbage for a bounded time.
"""

from collections.abc import Awaitable, Callable

from dsdb.sql.catalog.jobs.backup_schedules import backup_schedules
from dsdb.sql.catalog.jobs.change_feeds import change_feeds
from dsdb.sql.catalog.jobs.replication_slots import all_slots
from dsdb.sql.catalog.jobs.schema_jobs import schema_jobs
from dsdb.sql.catalog.temporary import all_listed
from dsdb.sql.ports.transactions import Transaction
from dsdb.storage.timestamp import MAX_TIMESTAMP, Timestamp, after, from_milliseconds

AGE_S = 600.0
"""Default of the least time for which old versions and dropped tables are kept, by the oracle's timestamps."""
HOLD_S = 25 * 3600.0
"""Default limit of a hold: somewhat more than the time between two daily backups."""
TRANSACTION_HOLD_MIN_S = 3600.0
"""Open transactions hold versions for at least this long, however low the limit is."""


class VersionHolds:
    """One for each node."""

    def __init__(self, begin: Callable[[], Transaction], oldest_read: Callable[[], Awaitable[Timestamp]], *, age_s: float = AGE_S) -> None:
        """oldest_read: returns the lowest timestamp at which a session of any node reads; MAX_TIMESTAMP if none does."""
        self._begin = begin
        self._oldest_read = oldest_read
        self.age_s = age_s
        """The cluster setting `version_age`."""
        self.limit_s = HOLD_S
        """The cluster setting `version_hold`."""

    async def threshold(self, now: Timestamp) -> Timestamp:
        """Return the highest timestamp below which nobody reads.  Raises PortError."""
        # A transaction that begins after this look-up reads at a newer timestamp, or its read below the threshold is refused.
        read = max(await self._oldest_read(), _before(now, max(self.limit_s, TRANSACTION_HOLD_MIN_S)))
        return min(_before(now, self.age_s), read, await self.oldest_of_jobs())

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
