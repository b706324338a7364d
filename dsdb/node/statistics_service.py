"""Connects the parts of table statistics at a node: surveys, the statistics in memory, and their renewal."""

from contextlib import suppress

import trio

from dsdb.env import Clock, Offload
from dsdb.env.tasks import BackgroundTasks
from dsdb.flow import Gatherer, Surveyor, SurveyRunner
from dsdb.jobs import Statistics, StatisticsRenewal, TableGrowth
from dsdb.jobs.table_growth import TABLE_LOADED, TableSize
from dsdb.jobs.table_growth import TASK as GROWTH_TASK
from dsdb.jobs.table_statistics import TASK as RENEWAL_TASK
from dsdb.kv.ids import SYSTEM_RANGE, NodeId
from dsdb.node.cluster.node_directory import Directory
from dsdb.ranges import Router
from dsdb.rpc import Peers, RpcError
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.leases import CatalogLeases
from dsdb.store.store import Store
from dsdb.txn import TransactionFactory


class NodeStatistics:
    """One for each node.

    surveys: samples the rows that this node serves, for other nodes too; source: the statistics that statements use;
    growth: renews them after loads.
    """

    def __init__(
        self,
        *,
        node_id: NodeId,
        store: Store,
        router: Router,
        peers: Peers,
        directory: Directory,
        transactions: TransactionFactory,
        gatherer: Gatherer,
        leases: CatalogLeases,
        clock: Clock,
        worker: Offload,
        tasks: BackgroundTasks,
    ) -> None:
        self._node_id = node_id
        self._peers = peers
        self._directory = directory
        self._leases = leases
        self._tasks = tasks
        self.surveys = SurveyRunner(store, worker, tasks.traffic)
        self.source = Statistics(
            node_id=node_id,
            router=router,
            transactions=transactions,
            clock=clock,
            worker=worker,
            survey=Surveyor(gatherer=gatherer, peers=peers, runner=self.surveys, node_id=node_id).survey,
            past=store.follower_read_ts,
        )
        self.growth = TableGrowth(statistics=self.source, find_table=self._find_table, announce=self._announce, clock=clock, tasks=tasks)
        self.source.on_new = self.growth.note_statistics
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
            await self._tasks.start(nursery, GROWTH_TASK, self.growth.run)
            task_status.started()

    async def _find_table(self, size: TableSize) -> TableDescriptor | None:
        """Return the table whose rows were counted, None if they are gone.  Raises SqlErrors."""
        if self._leased_table(size) is None:
            await self._leases.renew()
        return self._leased_table(size)

    def _leased_table(self, size: TableSize) -> TableDescriptor | None:
        table = None if self._leases.newest is None else self._leases.newest.table_by_id(size.table_id)
        return table if table is not None and table.rows_id == size.rows_id else None

    def _announce(self, size: TableSize) -> None:
        """Tell the other nodes of a load.  One that misses the message reads the new statistics a few seconds later."""
        for entry in self._directory.entries():
            if entry.node_id != self._node_id:
                with suppress(RpcError):
                    self._peers.send(entry.node_id, TABLE_LOADED, size)
