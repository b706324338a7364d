"""Subscriptions as jobs: starts those that no node runs, and lists them for SHOW JOBS and for metrics."""

from collections.abc import Callable, Sequence

import trio

from dsdb.env import Clock
from dsdb.env.tasks import BackgroundTasks
from dsdb.jobs.runner import JobRunner
from dsdb.large_imports import deferrable_imports
from dsdb.postgres_client.publishers import PostgresPublishers
from dsdb.sql.catalog.jobs.subscriptions import REPORT_S, Progress, Subscription, all_progress
from dsdb.sql.errors import SqlError
from dsdb.sql.ports.cluster import JobInfo
from dsdb.sql.ports.transactions import PortError, Transaction
from dsdb.sql.session.context.execution import StatementServices
from dsdb.sql.statements.planning import StatementPlanner

with deferrable_imports():
    from dsdb.jobs.job_claim import JobClaim
    from dsdb.jobs.subscriptions.subscription_run import SubscriptionRun

GONE_S = 4 * REPORT_S
"""A node without a connection loses its subscriptions after this long without a report.  If it still runs, it commits nothing more."""


class Subscriptions(JobRunner[Subscription]):
    """Runs on every node.  The one that leads the system range starts subscriptions, and so does one that has just altered any."""

    kind = "subscription"

    def __init__(
        self,
        services: StatementServices,
        planner: StatementPlanner,
        publishers: PostgresPublishers,
        clock: Clock,
        is_leader: Callable[[], bool],
        tasks: BackgroundTasks,
        absent_nodes: Callable[[], Sequence[int]],
    ) -> None:
        super().__init__(services, planner, clock, is_leader, tasks)
        self._absent_nodes = absent_nodes
        self._publishers = publishers
        self._progress: Sequence[Progress] = ()

    @property
    def progress(self) -> Sequence[Progress]:
        """All rows as last read, like `listing`."""
        return self._progress if self.listing.rows else ()

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Start subscriptions until cancelled."""
        async with trio.open_nursery() as nursery:
            await nursery.start(super().run)
            task_status.started()
            while True:
                await self._services.subscriptions_altered.wait()
                self._services.subscriptions_altered = trio.Event()
                await self._tasks.attempt("subscriptions", "list", self._step, nursery, expected=(PortError, SqlError))

    async def rows(self, txn: Transaction) -> Sequence[Subscription]:
        """Return all subscriptions."""
        self._progress = await all_progress(txn, self._services.catalogs.newest)
        return [each.subscription for each in self._progress]

    def is_due(self, row: Subscription) -> bool:
        """Tell whether a subscription is enabled."""
        return row.is_enabled

    def is_gone(self, node_id: int, silence_s: float) -> bool:
        """Tell whether a node has missed some reports, and has no connection to this one.  A node that is only slow keeps its work."""
        return silence_s >= GONE_S and node_id in self._absent_nodes()

    async def work(self, claim: "JobClaim[Subscription]") -> None:
        """Run a subscription."""
        await SubscriptionRun(claim, self._publishers).run()


async def subscription_jobs(txn: Transaction) -> list[JobInfo]:
    """Describe all subscriptions.  Raises PortError."""
    return [
        JobInfo(
            kind="subscription",
            range_id=None,
            node_id=found.subscription.node_id or None,
            what=f"subscription {found.subscription.name} to {', '.join(found.subscription.publications)}",
            started_us=found.subscription.began_us,
            left=None,
            unit="rows",
            state=found.state.value,
            done=found.copied_rows,
            why=found.subscription.why or None,
        )
        for found in await all_progress(txn, None)
    ]
