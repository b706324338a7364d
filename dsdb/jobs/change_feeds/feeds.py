"""Starts changefeeds that no node runs, on the node that leads the system range, and lists them for SHOW JOBS.

    CREATE CHANGEFEED ─▶ row without a node ──────────────────────┐
    its node dies     ─▶ no sign of life for SILENT_S ────────────┴─▶ FeedRun at this node

Invariants:
- A feed is taken over only after this node has seen no sign of life for SILENT_S, by its own clock.
- If the system range moves, feeds go on where they are.
"""

import logging
from collections.abc import Callable

import trio

from dsdb.env import Clock
from dsdb.env.beats import sleep_to_beat
from dsdb.env.tasks import BackgroundTasks
from dsdb.jobs.change_feeds.feed_run import FeedRun
from dsdb.jobs.takeovers import LastBeats
from dsdb.sql.catalog.change_feeds import ChangeFeed, FeedState, change_feeds
from dsdb.sql.cluster_ports import JobInfo
from dsdb.sql.errors import SqlError
from dsdb.sql.execute.services import Services
from dsdb.sql.hidden_passwords import without_passwords
from dsdb.sql.ports import PortError, Transaction

log = logging.getLogger("dsdb.jobs")

INTERVAL_S = 1.0
"""Time between two checks for feeds to start."""
TASK = "changefeeds"


class ChangeFeeds:
    """Runs on every node.  The one that leads the system range starts feeds."""

    def __init__(self, *, services: Services, clock: Clock, is_leader: Callable[[], bool], tasks: BackgroundTasks) -> None:
        self._services = services
        self._clock = clock
        self._is_leader = is_leader
        self._tasks = tasks
        self._beats = LastBeats[int]()
        self._running: set[int] = set()

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Start feeds until cancelled."""
        async with trio.open_nursery() as nursery:
            task_status.started()
            while True:
                await sleep_to_beat(INTERVAL_S)
                if self._is_leader():
                    await self._tasks.attempt(TASK, "list", self._step, nursery, expected=(PortError, SqlError))

    async def _step(self, nursery: trio.Nursery) -> None:
        running = [feed for feed in await change_feeds(self._services.begin()) if feed.state is FeedState.RUNNING]
        feeds = [feed for feed in running if feed.job_id not in self._running]
        silent = self._beats.silent({feed.job_id: feed.beat for feed in feeds}, self._clock.now())
        for feed in feeds:
            if not feed.node_id or feed.job_id in silent:
                self._running.add(feed.job_id)
                self._tasks.start_job(nursery, TASK, self._run_feed, feed)

    async def _run_feed(self, feed: ChangeFeed) -> None:
        try:
            await FeedRun(feed, self._services).run()
        except (PortError, SqlError) as error:
            log.info("changefeed %s did not start: %s", feed.name, error)
        finally:
            self._running.discard(feed.job_id)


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
