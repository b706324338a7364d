"""Connects the parts of table statistics at a node: surveys, the statistics in memory, and their renewal."""

import trio

from dsdb.env import Clock, Offload
from dsdb.env.tasks import BackgroundTasks
from dsdb.flow import Gatherer, Surveyor, SurveyRunner
from dsdb.jobs import Statistics, StatisticsRenewal
from dsdb.jobs.statistics_renewal import TASK as RENEWAL_TASK
from dsdb.kv.ids import SYSTEM_RANGE, NodeId
from dsdb.ranges import Router
from dsdb.rpc import Peers
from dsdb.sql.catalog.leases import CatalogLeases
from dsdb.store.store import Store
from dsdb.txn import TransactionFactory


class NodeStatistics:
    """One for each node.

    surveys: samples the rows that this node serves, for other nodes too; source: the statistics that statements use.
    """

    def __init__(
        self,
        *,
        node_id: NodeId,
        store: Store,
        router: Router,
        peers: Peers,
        transactions: TransactionFactory,
        gatherer: Gatherer,
        leases: CatalogLeases,
        clock: Clock,
        worker: Offload,
        tasks: BackgroundTasks,
    ) -> None:
        self._tasks = tasks
        self.surveys = SurveyRunner(store, worker, tasks.pacer)
        self.source = Statistics(
            node_id=node_id,
            router=router,
            transactions=transactions,
            clock=clock,
            worker=worker,
            survey=Surveyor(gatherer=gatherer, peers=peers, runner=self.surveys, node_id=node_id).survey,
            past=store.follower_read_ts,
        )
        self._renewal = StatisticsRenewal(
            statistics=self.source,
            tables=lambda: leases.newest,
            renew_tables=leases.renew,
            is_leader=lambda: store.holds_lease(SYSTEM_RANGE),
            tasks=tasks,
        )

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Keep statistics up to date until cancelled."""
        async with trio.open_nursery() as nursery:
            await self._tasks.start(nursery, "statistics known here", self.source.run)
            await self._tasks.start(nursery, RENEWAL_TASK, self._renewal.run)
            task_status.started()
