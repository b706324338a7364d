"""Answers the coordinator's requests for reports, and sends them while this node is the coordinator."""

from collections.abc import Callable

import msgspec

from dsdb.coordinator.load.usage import NodeUsage
from dsdb.coordinator.store_reports import REPORT, ReportReply, ReportRequest
from dsdb.coordinator.view import DiskUse, NodeState
from dsdb.env.processor import Processor, idle_cores, system_processor
from dsdb.kv.ids import NodeId, RangeId, StoreId
from dsdb.oracle import OracleClient
from dsdb.ranges import Router
from dsdb.rpc import Peers
from dsdb.store.store import Store
from dsdb.txn.sampling import TxnSampler


class Reporting(msgspec.Struct, frozen=True, kw_only=True):
    """One for each node.  measure_disk: takes the size of the replicas, and returns the store's capacity and its use of the disk."""

    store: Store
    router: Router
    oracle: OracleClient
    peers: Peers
    sampler: TxnSampler
    processor: Processor
    count_statements: Callable[[], tuple[int, int]]
    measure_disk: Callable[[int], tuple[int, DiskUse | None]]
    on_state: Callable[[NodeState], None]
    homes: dict[RangeId, tuple[StoreId, ...]] = {}
    pinned: list[RangeId] = []
    """Both as in `ReportRequest`."""

    async def ask(self, node_id: NodeId, request: ReportRequest, timeout_s: float) -> ReportReply:
        """Ask a node for its report.  Raises RpcError."""
        if node_id == self.router.node_id:
            return await self.serve(request)
        return await self.peers.call(node_id, REPORT, request, timeout_s=timeout_s)

    async def serve(self, request: ReportRequest) -> ReportReply:
        """Take the coordinator's news, and return the report of this node."""
        self.on_state(request.node_state)
        self.oracle.observe(request.issued)
        if request.system_range is not None:
            self.router.cache.update(request.system_range)
        for descriptor in request.strays:
            self.store.compare_descriptor(descriptor)
        report = self.store.reports.report(request.life, request.since, request.count_max)
        is_first = request.life != report.life
        if not is_first:  # a new coordinator knows nothing to hold yet
            self.store.loads.defer(request.held, is_sampling=request.samples_per_s > 0)
        samples = self.sampler.take(self.router.clock.now(), request.samples_per_s)
        cores = idle_cores() if request.samples_per_s and self.processor is system_processor else ("", 0.0)
        counts = *self.count_statements(), self.sampler.leaseholder_lookups, self.sampler.transactions
        usage = NodeUsage(*self.processor(), samples, *counts, *cores)
        if request.homes is not None:
            self.homes.clear()
            self.homes.update(request.homes)
        if request.pinned is not None:
            self.pinned[:] = request.pinned
        homes, pinned = dict(self.homes) if is_first else {}, tuple(self.pinned) if is_first else ()
        detours = tuple(sorted(self.peers.detours()))
        return ReportReply(report, *self.measure_disk(self.store.reports.size_bytes), usage, detours, homes, pinned)
