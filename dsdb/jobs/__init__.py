"""Background jobs of the cluster: removing dropped tables and old versions, tracking imports, continuing schema changes, running
changefeeds and subscriptions, making scheduled backups, releasing the locks of dead nodes, and renewing table statistics.

`abandoned_locks`, `cleanup`, `idle_watches`, `schema_changes` and `statistics_renewal` act only on the node that leads the system range,
which also starts changefeeds, `subscriptions`, backups and `row_ttl` (`job_loop`).
`garbage_collection` and `imports` act on every node.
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
from dsdb.jobs.statistics_renewal import StatisticsRenewal
from dsdb.jobs.table_growth import TableGrowth
from dsdb.jobs.table_statistics import Statistics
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
