"""What do many ranges and nodes cost the coordinator?  `python -m bench.limits.coordinator [--size NODES RANGES]…`.

The product's collector and planner run on made-up reports of stores in three zones.  A figure is the CPU time for decoding the reports
of one round, merging them and planning.  The network is left out: a round also sends one request to each store.
"""

import random
import time
from collections.abc import Iterable

import click
import msgspec
import trio

from bench.limits.columns import Column, show
from dsdb.coordinator.plan import plan
from dsdb.coordinator.store_reports import PAGE_RANGES, Member, ReportCollector, ReportReply, ReportRequest
from dsdb.env import SystemClock
from dsdb.kv.descriptor import RangeDescriptor, ReplicaDescriptor
from dsdb.kv.ids import NodeId, RangeId, StoreId
from dsdb.raft.messages import ReplicaId
from dsdb.rpc import NotSent
from dsdb.storage.keys import index_prefix
from dsdb.store.reports.replica_reports import ReplicaReport, StoreReport

SIZES = ((9, 1_000), (9, 10_000), (99, 100_000))
ZONES = 3
RANGE_BYTES = 48 << 20
BUSY_PART = 0.1
"""Share of the ranges whose load changes enough for a report, in a busy round."""

_DECODE = msgspec.msgpack.Decoder(ReportReply).decode


class Stores:
    """Stores with equal shares of the ranges.  They encode their reports in advance, so that this work is not measured."""

    def __init__(self, nodes: int, ranges: int) -> None:
        self.members = [
            Member(store_id=StoreId(number), node_id=NodeId(number), locality=(("zone", str(number % ZONES)),))
            for number in range(1, nodes + 1)
        ]
        self.dead: set[NodeId] = set()
        self.sent_bytes = 0
        self.descriptors = [_descriptor(number, nodes) for number in range(1, ranges + 1)]
        self._pages: dict[NodeId, list[bytes]] = {}

    def prepare(self, changes: Iterable[tuple[ReplicaDescriptor, ReplicaReport]]) -> None:
        """Let the next round report some replicas."""
        by_node: dict[NodeId, list[ReplicaReport]] = {member.node_id: [] for member in self.members}
        for replica, report in changes:
            by_node[replica.node_id].append(report)
        for node_id, reports in by_node.items():
            pages = [reports[first : first + PAGE_RANGES] for first in range(0, len(reports), PAGE_RANGES)] or [[]]
            replies = [ReportReply(StoreReport(1, 1, page is not pages[-1], tuple(page), ()), 0) for page in reversed(pages)]
            self._pages[node_id] = [msgspec.msgpack.encode(reply) for reply in replies]
        self.sent_bytes = 0

    async def ask(self, node_id: NodeId, request: ReportRequest, timeout_s: float) -> ReportReply:
        """Return a store's next page."""
        if node_id in self.dead:
            raise NotSent(f"node {node_id} is down")
        page = self._pages[node_id].pop()
        self.sent_bytes += len(page)
        return _DECODE(page)


def _descriptor(number: int, nodes: int) -> RangeDescriptor:
    """Place a range on three neighbouring nodes, which are of different zones.  The first one leads it."""
    places = [(number + step) % nodes + 1 for step in range(ZONES)]
    replicas = tuple(ReplicaDescriptor(ReplicaId(at), NodeId(place), StoreId(place)) for at, place in enumerate(places, 1))
    start, end = (index_prefix(1, 100, 1) + b"%09d" % each for each in (number, number + 1))
    return RangeDescriptor(RangeId(number), start, end, 1, replicas, ReplicaId(ZONES + 1))


def _report(desc: RangeDescriptor, *, term: int, load: float = 0.0) -> ReplicaReport:
    return ReplicaReport(desc, term, False, RANGE_BYTES, load, 0.0)


async def measure(nodes: int, ranges: int) -> Column:
    """Run one round of each kind."""
    stores = Stores(nodes, ranges)
    collector = ReportCollector(SystemClock(), stores.ask, dead_after_s=0.0)

    async def cost(changes: Iterable[tuple[ReplicaDescriptor, ReplicaReport]]) -> str:
        stores.prepare(changes)
        began, version = time.process_time(), collector.view.version
        await collector.collect(stores.members, {})
        if collector.view.version != version:
            plan(collector.view)
        return f"{(time.process_time() - began) * 1e3:,.0f} ms, {stores.sent_bytes / 1024:,.0f} KiB"

    everything = [(each, _report(desc, term=int(each is desc.replicas[0]))) for desc in stores.descriptors for each in desc.replicas]
    found = {"first round of a new coordinator": await cost(everything), "round without changes": await cost(())}
    busy = random.Random(1).sample(stores.descriptors, int(ranges * BUSY_PART))
    found["round in which a tenth of the ranges change"] = await cost((desc.replicas[0], _report(desc, term=1, load=5)) for desc in busy)
    stores.dead.add(NodeId(1))
    orphans = [desc for desc in stores.descriptors if desc.replicas[0].node_id in stores.dead]
    found["round that finds a node dead"] = await cost((desc.replicas[1], _report(desc, term=2)) for desc in orphans)
    found["each further round of its repair"] = await cost([(busy[0].replicas[1], _report(busy[0], term=3))])
    return found


@click.command()
@click.option("--size", "sizes", type=(click.IntRange(min=6), click.IntRange(min=10)), multiple=True, metavar="NODES RANGES")
def main(sizes: tuple[tuple[int, int], ...]) -> None:
    """Measure the coordinator's rounds."""
    if any(nodes % ZONES for nodes, _ in sizes):
        raise click.BadParameter(f"the number of nodes must be a multiple of {ZONES}", param_hint="--size")
    columns = {f"{nodes:,} nodes, {ranges:,} ranges": trio.run(measure, nodes, ranges) for nodes, ranges in sizes or SIZES}
    show(columns)


if __name__ == "__main__":
    main()
