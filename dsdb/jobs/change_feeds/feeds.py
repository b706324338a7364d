"""Changefeeds as jobs: starts those that no node runs, and lists them for SHOW JOBS."""

from collections.abc import Sequence

from dsdb.jobs.runner import JobRunner
from dsdb.large_imports import deferrable_imports
from dsdb.sql.catalog.jobs.change_feeds import ChangeFeed, FeedState, change_feeds
from dsdb.sql.passwords.hiding import without_passwords
from dsdb.sql.ports.cluster import JobInfo
from dsdb.sql.ports.transactions import Transaction

with deferrable_imports():
    from dsdb.jobs.change_feeds.feed_run import FeedRun
    from dsdb.jobs.job_claim import JobClaim


class ChangeFeeds(JobRunner[ChangeFeed]):
    """The runner of changefeeds."""

    kind = "changefeed"

    async def rows(self, txn: Transaction) -> Sequence[ChangeFeed]:
        """Return all feeds."""
        return await change_feeds(txn)

    def is_due(self, row: ChangeFeed) -> bool:
        """Tell whether a feed is neither paused nor failed."""
        return row.state is FeedState.RUNNING

    async def work(self, claim: "JobClaim[ChangeFeed]") -> None:
        """Run a feed."""
        if self.is_due(claim.row):
            await FeedRun(claim).run()


async def feed_jobs(txn: Transaction) -> list[JobInfo]:
    """Describe all changefeeds.  Raises PortError."""
    return [
        JobInfo(
            kind="changefeed",
            range_id=None,
            node_id=feed.node_id or None,
            what=f"changefeed {feed.name} into {without_passwords(feed.place)}",
            started_us=feed.began_us,
            left=None,
            unit="rows",
            job_id=feed.job_id,
            state=feed.state.value,
            done=feed.rows,
            why=feed.why or None,
        )
        for feed in await change_feeds(txn)
    ]


async def drop_feed(txn: Transaction, job_id: int) -> bool:
    """Delete the changefeed with a job id, in a transaction of the caller.  Return whether there is one."""
    for feed in await change_feeds(txn):
        if feed.job_id == job_id:
            txn.delete(feed.key)
            return True
    return False
