"""Runs graphs of stages in one process: the gateway and the tasks of three nodes are real, and ranges and messages are stand-ins."""

from collections.abc import AsyncGenerator, Callable, Mapping, Sequence
from contextlib import aclosing
from itertools import pairwise
from types import SimpleNamespace
from typing import Any

import msgspec
import pyarrow as pa

from dsdb.flow import FETCH, GraphRunner, KeptRows, TaskRunner
from dsdb.flow.failures import FragmentError, failure
from dsdb.flow.scanning import Chunk, initials_of
from dsdb.kv.descriptor import RangeDescriptor, ReplicaDescriptor
from dsdb.kv.ids import NodeId, RangeId, StoreId
from dsdb.raft.messages import ReplicaId
from dsdb.ranges import CachedRange
from dsdb.sql.duckdb.runtime.query_runner import DuckdbRunner
from dsdb.sql.ports.stage_graph import StageGraph, Workers
from dsdb.sql.ports.stages import FragmentCounts, StageReport, TableScan
from dsdb.storage.encoding.row_codec import decode_batches
from dsdb.storage.keys import EVERYTHING, Span
from dsdb.storage.timestamp import Timestamp
from dsdb.txn import Overlay

NODES = (NodeId(1), NodeId(2), NodeId(3))


class LocalGraphs:
    """Implements the methods of `StageRunner` for graphs, for one query at a time.

    Each row has a range of its own, and the nodes take turns in leading them.  has_all: each node has a replica of every range.
    """

    def __init__(self, duckdb: DuckdbRunner, *, has_all: bool = False) -> None:
        self._has_all = has_all
        self._txn: Any = None
        self.graphs: list[StageGraph] = []
        """Those that have run."""
        parts: Any = SimpleNamespace(
            node_id=NODES[0],
            split_spans=self._split_spans,
            download=self._download,
            send=lambda node, _, request: self._tasks[node].kept.release(request),
            is_unreachable=lambda _: False,
            are_apart=lambda *_: False,
            now=lambda: 0.0,
            stream=self._stream,
        )
        self._tasks = {
            node: TaskRunner(node, parts, duckdb, KeptRows(duckdb), lambda other, request: self._download(other, FETCH, request))
            for node in NODES
        }
        self._gateway = GraphRunner(router=parts, peers=parts, tasks=self._tasks[NODES[0]], clock=parts, nodes=parts, busy_nodes=tuple)

    async def workers(self, scans: Mapping[str, TableScan]) -> Workers:
        return Workers(NODES, frozenset(scans if self._has_all else ()))

    async def graph_placement(self, graph: StageGraph, workers: Workers) -> dict[str, list[tuple[int, int]]]:
        return await self._gateway.placement(graph, workers)

    async def run_graph(
        self, graph: StageGraph, workers: Workers, given: Mapping[str, pa.Table], txn: Any, reports: Callable[[str], StageReport]
    ) -> dict[str, pa.Table]:
        async def nothing() -> None:
            """No write is ever flushed here."""

        self._txn = txn
        self.graphs.append(graph)
        reading: Any = SimpleNamespace(
            begin_read=lambda _: txn.read_timestamp(),
            note_read=lambda _: None,
            overlay=lambda _: Overlay(),
            confirm_intents=nothing,
            owner=None,
        )
        try:
            return await self._gateway.run(graph, workers, given, reading, reports)
        finally:
            assert not any(len(task.kept) for task in self._tasks.values()), "rows were left on a node"

    async def _split_spans(self, spans: Sequence[Span]) -> list[tuple[CachedRange, Span]]:
        found: list[tuple[CachedRange, Span]] = []
        for span in spans:
            keys = [key for key, _ in self._txn.read_span(self._txn.read_ts, span)][1:] if self._txn else []
            for start, end in pairwise([span.start, *keys, span.end]):
                leader = NODES[len(found) % len(NODES)]
                holders = NODES if self._has_all else [leader]
                voters = tuple([ReplicaDescriptor(ReplicaId(node), node, StoreId(node)) for node in holders])
                desc = RangeDescriptor(RangeId(len(found) + 1), start, end, 1, voters, ReplicaId(len(NODES) + 1))
                found.append((CachedRange(desc, StoreId(leader)), Span(start, end)))
        return found

    async def _download(self, node: NodeId, method: Any, request: Any) -> AsyncGenerator[bytes]:
        received = msgspec.msgpack.decode(msgspec.msgpack.encode(request), type=type(request))
        try:
            async with aclosing(self._tasks[node].kept.serve(received) if method is FETCH else self._tasks[node].serve(received)) as chunks:
                async for chunk in chunks:
                    yield chunk
        except FragmentError as error:
            raise failure(error.detail) from None

    async def _stream(
        self, scan: TableScan, ts: Timestamp, _attempt: object, _overlay: object, count: Callable[[FragmentCounts], None]
    ) -> AsyncGenerator[Chunk]:
        values = [value for span in scan.spans for _, value in self._txn.read_span(ts, span)]
        layouts = {layout.layout_id: layout for layout in scan.layouts}
        batch = decode_batches(values, layouts, scan.columns, initials_of(scan)).rename_columns(list(scan.names))
        count(FragmentCounts(len(values), len(values)))
        yield Chunk(pa.Table.from_batches([batch]), batch.nbytes, EVERYTHING.end)
