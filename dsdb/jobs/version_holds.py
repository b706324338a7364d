"""Tells garbage collection which old versions changefeeds, schedules of backups and copies of databases still need.

Each of their rows names a timestamp (`kept_since`).  No range drops versions that a read at the oldest of these can see, and the rows of
tables that were dropped or truncated after it stay.

Invariants:
- A hold covers all ranges, because ranges merge and because the jobs read old versions of the catalogue too.
- A hold that is older than the limit counts for nothing.  So a forgotten job keeps garbage for a bounded time.
"""

from collections.abc import Callable

from dsdb.sql.catalog.change_feeds import change_feeds
from dsdb.sql.catalog.jobs.backup_schedules import backup_schedules
from dsdb.sql.catalog.temporary import all_listed
from dsdb.sql.ports import Transaction
from dsdb.storage.timestamp import MAX_TIMESTAMP, MIN_TIMESTAMP, Timestamp, from_milliseconds

HOLD_S = 25 * 3600.0
"""Default limit of a hold: somewhat more than the time between two daily backups."""


class VersionHolds:
    """One for each node."""

    def __init__(self, begin: Callable[[], Transaction]) -> None:
        self._begin = begin
        self.limit_s = HOLD_S
        """The cluster setting `version_hold`."""

    async def oldest(self) -> Timestamp:
        """Return the oldest timestamp at which a job will read; MAX_TIMESTAMP if none will.  Raises PortError."""
        txn = self._begin()
        held = [feed.kept_since for feed in await change_feeds(txn)] + [schedule.kept_since for schedule in await backup_schedules(txn)]
        held += [rows.kept_since for rows in await all_listed(txn)]
        too_old = max(await txn.read_timestamp() - from_milliseconds(int(self.limit_s * 1000)), MIN_TIMESTAMP)
        return min([ts for ts in held if ts > too_old], default=MAX_TIMESTAMP)


async def no_hold() -> Timestamp:
    """Stand in for `VersionHolds.oldest` where no jobs run."""
    return MAX_TIMESTAMP
