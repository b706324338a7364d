"""Background jobs of the cluster.

`runner` starts and adopts the jobs that have a row with an owner: `schema_changes`, `change_feeds`, `subscriptions`, `backup_schedules`,
`cron_jobs` and `row_ttl`.  Each works through its `job_claim`.

`imports` tracks imports, backups and restores, which end with their sessions.

The rest is periodic maintenance.  `abandoned_locks`, `cleanup`, `idle_watches`, `released_keys` and `StatisticsRenewal` act on the node
that leads the system range, and `garbage_collection` on every node.
"""

from dsdb.jobs.abandoned_locks import AbandonedLocks
from dsdb.jobs.backup_schedules import BackupSchedules
from dsdb.jobs.change_feeds import ChangeFeeds, drop_feed, feed_jobs
from dsdb.jobs.cleanup import Cleanup
from dsdb.jobs.garbage_collection import VersionCollector
from dsdb.jobs.idle_watches import IdleWatches
from dsdb.jobs.imports import Imports
from dsdb.jobs.row_ttl import RowTtlJobs, ttl_job_infos
from dsdb.jobs.schema_changes import SchemaChanges
from dsdb.jobs.table_growth import TableGrowth
from dsdb.jobs.table_statistics import Statistics, StatisticsRenewal
from dsdb.jobs.version_holds import VersionHolds

__all__ = [
    "AbandonedLocks",
    "BackupSchedules",
    "ChangeFeeds",
    "Cleanup",
    "IdleWatches",
    "Imports",
    "RowTtlJobs",
    "SchemaChanges",
    "Statistics",
    "StatisticsRenewal",
    "TableGrowth",
    "VersionCollector",
    "VersionHolds",
    "drop_feed",
    "feed_jobs",
    "ttl_job_infos",
]
