"""Runs a graph of stages from the gateway: starts each stage when its inputs are complete, and decides then which nodes run it.

    a divided scan          the nodes that get its spans (`shares`), as far as join keys at the gateway leave them
    large repartitions      as many nodes as their rows are worth
    only small inputs       the gateway

Invariants:
- All tasks read at one timestamp.  The results leave only after the transaction has confirmed that they saw its flushed writes (rule 68).
- A graph gives all its results or none.  If a task fails, all others are cancelled.
- The rows of a stage are released once its last reader has finished, and all rows when the graph ends in any way.
- Nodes of another region work only on spans of which this region has no replica.

Not here: running the query again after a graph has broken off (`dsdb.sql.execute.duckdb_queries.select`).
"""

import itertools
import math
from collections import Counter, defaultdict
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from contextlib import aclosing
from functools import cached_property, partial
from typing import NamedTuple, Protocol

import msgspec
import pyarrow as pa
import trio

from dsdb.env import Clock
from dsdb.flow.exchange import RELEASE, Buckets, FetchRequest, Interval, Part, Queries, QueryId, Release, decode_rows, encode_rows
from dsdb.flow.task import RETURNED_BYTES_MAX, RUN_TASK, TaskInput, TaskReply, TaskRequest, TaskRunner, duckdb_version
from dsdb.kv.errors import DiskTrouble, InvalidRequest, KvError, NotLeaseholder, RangeKeyMismatch, RangeNotFound, Unavailable
from dsdb.kv.ids import NodeId, StoreId
from dsdb.large_imports import deferrable_imports
from dsdb.ranges import CachedRange, Router
from dsdb.rpc import CallFailed, Peers, RpcError
from dsdb.sql.errors import DiskFullError, InternalError, SqlError
from dsdb.sql.ports.stage_graph import Exchange, ExchangeKind, KeySample, ScanInput, SortColumn, Stage, StageGraph, Workers
from dsdb.sql.ports.stages import StageReport, TableScan
from dsdb.sql.ports.transactions import ExchangeBrokenError
from dsdb.sql.resources.memory_budget import clear_frames
from dsdb.storage.keys import Span
from dsdb.storage.timestamp import Timestamp
from dsdb.timeline import statement_progress
from dsdb.txn import StageTransaction

with deferrable_imports():
    import pyarrow.compute as pc

    from dsdb.flow.shares import NodeSpeeds, PlacedSpan, divide_buckets, divide_spans, narrowed_scan
    from dsdb.sql.execute.duckdb_queries.key_transfer import key_bounds

SCANNED_ROWS_MIN = 400_000
"""Rows of a scan that are worth another node.  Beginning a task takes about as long as scanning them."""
RECEIVED_ROWS_MIN = 50_000
"""The same for repartitioned rows, which take longer each."""
GATEWAY_ROWS, GATEWAY_SHARE_MIN = 300_000, 0.7
"""The gateway also plans, merges and answers.  So it scans so many rows less than the others, but at least this part of their share."""
STAGES_AT_ONCE = 2
"""Stages of one query that run at the same time.  They share the memory and the threads of each node."""
AVOIDED_S = 10.0
"""A node that did not answer, or had no room for its files, gets no tasks for so long."""
_BROKEN = (NotLeaseholder, RangeNotFound, RangeKeyMismatch, Unavailable, InvalidRequest, DiskTrouble)
_DECODE_REPLY = msgspec.msgpack.Decoder(TaskReply).decode


class NodeFacts(Protocol):
    """What the directory of nodes knows."""

    def is_outdated(self, node_id: NodeId) -> bool:
        """Say whether a node runs an older version."""

    def are_apart(self, node_id: NodeId, store_id: StoreId | None) -> bool:
        """Say whether a node and a store are in different regions."""

    def machines(self) -> int:
        """Return the number of machines that the nodes run on."""


class GraphRunner:
    """Runs graphs for this node's sessions."""

    def __init__(
        self, *, router: Router, peers: Peers, tasks: TaskRunner, clock: Clock, nodes: NodeFacts, busy_nodes: Callable[[], Collection[int]]
    ) -> None:
        """busy_nodes: returns those whose clients wait for them."""
        self.router = router
        self.peers = peers
        self.tasks = tasks
        self._clock = clock
        self._nodes = nodes
        self._busy_nodes = busy_nodes
        self._numbers = itertools.count(1)
        self._running: set[QueryId] = set()
        self._avoided_until: dict[NodeId, float] = {}

    @cached_property
    def speeds(self) -> NodeSpeeds:
        """How fast each node has lately been."""
        return NodeSpeeds()

    async def workers(self, scans: Mapping[str, TableScan]) -> Workers | None:
        """Return the nodes for a query; see `dsdb.sql.ports.transactions.StageRunner.workers`.  Raises KvError."""
        ranges = {name: [entry for entry, _ in await self.router.split_spans(scan.spans)] for name, scan in scans.items()}
        entries = {entry.desc.range_id: entry for own in ranges.values() for entry in own}
        if any(self._nodes.is_outdated(replica.node_id) for entry in entries.values() for replica in entry.desc.voters):
            return None
        holders = {range_id: self._holders(entry) for range_id, entry in entries.items()}
        if not all(holders.values()):
            return None
        nodes = {self.router.node_id}.union(*holders.values())
        replicated = [name for name, own in ranges.items() if all(nodes.issubset(holders[entry.desc.range_id]) for entry in own)]
        return Workers(tuple(sorted(nodes)), frozenset(replicated))

    def _holders(self, entry: CachedRange) -> list[NodeId]:
        """Return the nodes that should read a range: those with a replica that answer, and of these the ones in this region."""
        now, own = self._clock.now(), self.router.node_id
        able = [each for each in entry.desc.voters if now >= self._avoided_until.get(each.node_id, now)]
        able = [each for each in able if each.node_id == own or not self.peers.is_unreachable(each.node_id)]
        return [each.node_id for each in [each for each in able if not self._nodes.are_apart(own, each.store_id)] or able]

    async def placed(self, spans: Sequence[Span], workers: Workers) -> list[PlacedSpan]:
        """Split spans by range, and name the workers that have each.  Raises KvError, ExchangeBrokenError."""
        found = []
        for entry, span in await self.router.split_spans(spans):
            leader = None if entry.leaseholder is None else entry.desc.replica_on(entry.leaseholder)
            first = None if leader is None else leader.node_id
            holders = sorted([node for node in self._holders(entry) if node in workers.nodes], key=lambda node: (node != first, node))
            if not holders:
                raise ExchangeBrokenError(f"range {entry.desc.range_id} has left the nodes of the query")
            found.append(PlacedSpan(span, tuple(holders)))
        return found

    def weights(self, workers: Workers) -> dict[NodeId, float]:
        """Return the share of each worker."""
        busy = self._busy_nodes()
        return {NodeId(node): self.speeds.weight(NodeId(node), is_busy=node in busy) for node in workers.nodes}

    async def placement(self, graph: StageGraph, workers: Workers) -> dict[str, list[tuple[int, int]]]:
        """Return the nodes of each stage; see `dsdb.sql.ports.transactions.StageRunner.graph_placement`.  Raises KvError."""
        placement, found = _Placement(self, graph, workers), dict[str, list[tuple[int, int]]]()
        outputs = defaultdict[str, _Output](lambda: _Output(pa.table({}), [(self.router.node_id, "")], 0, 0))
        for stage in graph.stages:
            try:
                divided = (await placement.spans(stage)).values()
            except ExchangeBrokenError:
                break
            nodes = placement.nodes(stage, {node for own in divided for node in own}, outputs)
            outputs[stage.name] = _Output(pa.table({}), [(node, stage.name) for node in nodes], round(stage.rows), 0)
            pieces = {node: [each for own in divided for each in await self.router.split_spans(own.get(node, ()))] for node in nodes}
            found[stage.name] = [(node, len({entry.desc.range_id for entry, _ in own})) for node, own in pieces.items()]
        return found

    async def run(
        self,
        graph: StageGraph,
        workers: Workers,
        given: Mapping[str, pa.Table],
        txn: StageTransaction,
        reports: Callable[[str], StageReport],
    ) -> dict[str, pa.Table]:
        """Run a graph; see `dsdb.sql.ports.transactions.StageRunner.run_graph`."""
        query = QueryId(self.router.node_id, f"{self._clock.now():.6f}.{next(self._numbers)}")
        spans = [scan.scan.spans for stage in graph.stages for scan in stage.scans]
        ts = await txn.begin_read([span for own in spans for span in own])
        for span in dict.fromkeys([span for own in spans for span in own]):
            txn.note_read(span)
        run = _GraphRun(self, query, graph, workers, ts, txn, reports)
        self._running.add(query)
        try:
            results = await run.results(given)
        except (KvError, RpcError, SqlError, ExchangeBrokenError) as error:
            await txn.confirm_intents()
            if isinstance(error, KvError | RpcError):
                raise await self._port_error(error, spans, txn) from error
            raise
        finally:
            self._running.remove(query)
            run.release_all()
        await txn.confirm_intents()
        return results

    async def _port_error(self, error: KvError | RpcError, spans: Sequence[Sequence[Span]], txn: StageTransaction) -> Exception:
        """Return the error of a graph.  If it has broken off, forget where its ranges were."""
        if isinstance(error, CallFailed):
            return InternalError(str(error))
        if isinstance(error, KvError) and not isinstance(error.detail, _BROKEN):
            return txn.port_error(error)
        for span in [span for own in spans for span in own] if isinstance(error, KvError) else ():
            key = span.start
            while key < span.end and (entry := self.router.cache.lookup(key)) is not None:
                self.router.cache.evict(entry)
                key = entry.desc.end_key
        return ExchangeBrokenError(str(error))

    async def run_task(self, node: NodeId, request: TaskRequest) -> TaskReply:
        """Run a task on this or another node.  Raises KvError, RpcError, SqlError, ExchangeBrokenError."""
        if node == self.router.node_id:
            return await self.tasks.run(request)
        try:
            async with aclosing(self.peers.download(node, RUN_TASK, request)) as chunks:
                [reply] = [_DECODE_REPLY(chunk) async for chunk in chunks]
        except RpcError:
            self._avoided_until[node] = self._clock.now() + AVOIDED_S
            raise
        except DiskFullError as error:
            self._avoided_until[node] = self._clock.now() + AVOIDED_S
            raise ExchangeBrokenError(f"node {node}: {error.message}") from error
        return reply

    async def running(self, asked: Queries) -> Queries:
        """Return those of some queries that this gateway still runs."""
        return Queries(tuple([query for query in asked.ids if query in self._running]))


class _Output(NamedTuple):
    """The rows of a finished stage.  empty: their columns; places: the node and the name of each part, in the order of the tasks."""

    empty: pa.Table
    places: list[tuple[NodeId, str]]
    rows: int
    size_bytes: int
    samples: Sequence[bytes] = ()


class _Placement:
    """Chooses the nodes for the stages of one graph."""

    def __init__(self, runner: GraphRunner, graph: StageGraph, workers: Workers) -> None:
        self._runner = runner
        self._own = runner.router.node_id
        self._graph = graph
        self._workers = workers
        self.weights = runner.weights(workers)

    async def spans(self, stage: Stage) -> dict[str, dict[NodeId, list[Span]]]:
        """Return the spans of each node, for each divided scan of a stage.  Raises KvError, ExchangeBrokenError."""
        return {scan.name: await self._divided(scan) for scan in stage.scans if scan.is_divided}

    async def _divided(self, scan: ScanInput) -> dict[NodeId, list[Span]]:
        placed = await self._runner.placed(scan.scan.spans, self._workers)
        share = max(1 - GATEWAY_ROWS * len(self.weights) / (scan.rows + 1), GATEWAY_SHARE_MIN)
        weights = {**self.weights, self._own: self.weights[self._own] * share}
        return divide_spans(placed, self._graph.samples[scan.leaf].keys, weights, self._tasks_for(scan.rows, SCANNED_ROWS_MIN), self._own)

    def _tasks_for(self, rows: float, rows_min: int) -> int:
        return len(self.weights) if self._graph.is_forced else max(math.floor(rows / rows_min), 1)

    def nodes(self, stage: Stage, scanning: Collection[NodeId], outputs: Mapping[str, _Output]) -> list[NodeId]:
        """Choose the nodes of a stage.  scanning: those that have spans of it; outputs: of earlier stages."""
        divided = [(each.kind, outputs[each.source]) for each in stage.exchanges if each.kind is not ExchangeKind.ALL]
        nodes = {*scanning, *[node for kind, output in divided if kind is ExchangeKind.LOCAL for node, _ in output.places]}
        wanted = self._tasks_for(sum(output.rows for kind, output in divided if kind is not ExchangeKind.LOCAL), RECEIVED_ROWS_MIN)
        if wanted > 1 and any(kind is not ExchangeKind.LOCAL for kind, _ in divided):
            # The gateway has other work too.
            others = sorted(self.weights.keys() - nodes, key=lambda node: (-self.weights[node], node == self._own, node))
            nodes.update(others[: max(wanted - len(nodes), 0)])
        return sorted(nodes) or [self._own]


class _GraphRun:
    """One run of a graph."""

    def __init__(
        self,
        runner: GraphRunner,
        query: QueryId,
        graph: StageGraph,
        workers: Workers,
        ts: Timestamp,
        txn: StageTransaction,
        reports: Callable[[str], StageReport],
    ) -> None:
        self._runner = runner
        self._kept = runner.tasks.kept
        self._own = runner.router.node_id
        self._query = query
        self._graph = graph
        self._placement = _Placement(runner, graph, workers)
        self._progress = statement_progress()
        self._ts = ts
        self._txn = txn
        self._reports = reports
        # Copy the buffered writes now, because the stages must not see later ones.
        self._overlays = {scan.leaf: txn.overlay(scan.scan.spans) for stage in graph.stages for scan in stage.scans}
        self._outputs: dict[str, _Output] = {}
        self._finished = {stage.name: trio.Event() for stage in graph.stages}
        self._readers = Counter(each.source for each in (*graph.results, *[each for stage in graph.stages for each in stage.exchanges]))
        """Exchanges that have yet to read each stage."""
        self._unreleased: dict[tuple[NodeId, str], None] = {}
        """The places that may have rows."""
        self._slots = trio.Semaphore(STAGES_AT_ONCE)

    async def results(self, given: Mapping[str, pa.Table]) -> dict[str, pa.Table]:
        """Run all stages, and fetch the results.  Raises KvError, RpcError, SqlError, ExchangeBrokenError."""
        for name, table in given.items():
            self._outputs[name] = _Output(table.slice(0, 0), [self._keep_here(name, table)], len(table), table.nbytes)
        await _run_all([partial(self._run_stage, stage) for stage in self._graph.stages])
        spool, results = self._runner.tasks.duckdb.spool(), {}
        for exchange in self._graph.results:
            results[exchange.name], moved_bytes = await self._runner.tasks.receive(self._fetching(exchange, None, self._own), spool)
            self._reports(exchange.source).gathered_bytes += moved_bytes
        return results

    def release_all(self) -> None:
        """Drop the rows of the query on all nodes."""
        self._release(list(self._unreleased))

    def _release(self, places: Collection[tuple[NodeId, str]]) -> None:
        for node in sorted({node for node, _ in places}):
            request = Release(self._query, tuple([name for own, name in places if own == node]))
            if node == self._own:
                self._kept.release(request)
            else:
                self._runner.peers.send(node, RELEASE, request)
        for place in places:
            self._unreleased.pop(place, None)

    def _keep_here(self, name: str, table: pa.Table) -> tuple[NodeId, str]:
        self._kept.keep(self._query, name, table)
        self._unreleased[self._own, name] = None
        return self._own, name

    # ---- A stage ----

    async def _run_stage(self, stage: Stage) -> None:
        for exchange in stage.exchanges:
            if exchange.source in self._finished:
                await self._finished[exchange.source].wait()
        async with self._slots:
            requests = await self._requests(stage)
            replies: dict[NodeId, TaskReply] = {}

            async def run_task(node: NodeId) -> None:
                self._unreleased[node, stage.name] = None
                replies[node] = await self._runner.run_task(node, requests[node])
                self._note(stage, node, requests[node], replies[node])

            self._progress.tasks += len(requests)
            await _run_all([partial(run_task, node) for node in requests])
        if any(scan.is_divided for scan in stage.scans):
            self._runner.speeds.note({node: (reply.counts.rows_read, reply.counts.seconds) for node, reply in replies.items()})
        self._outputs[stage.name] = self._output(stage, {node: replies[node] for node in requests})
        self._finished[stage.name].set()
        self._progress.finish_stages()
        for exchange in stage.exchanges:
            self._readers[exchange.source] -= 1
            if not self._readers[exchange.source]:
                self._release(self._outputs[exchange.source].places)

    def _note(self, stage: Stage, node: NodeId, request: TaskRequest, reply: TaskReply) -> None:
        counts = reply.counts
        if node != self._own:
            sent_bytes = sum(len(each.rows) for each in request.inputs if isinstance(each.rows, bytes))
            counts = msgspec.structs.replace(counts, moved_bytes=counts.moved_bytes + sent_bytes)
            self._reports(stage.name).gathered_bytes += len(reply.rows or b"")
        self._reports(stage.name).add(node, counts)
        self._reports(stage.name).given_bytes += reply.size_bytes
        self._progress.finish_task(0 if node == self._own else sum(scanned.rows_read for scanned in reply.scans.values()))
        for leaf, scanned in reply.scans.items():
            self._reports(leaf).add(node, scanned)
        if reply.rows is not None:
            del self._unreleased[node, stage.name]

    def _output(self, stage: Stage, replies: Mapping[NodeId, TaskReply]) -> _Output:
        """Note where the rows of a stage are.  Those that neighbouring tasks have returned become one table."""
        places: list[tuple[NodeId, str]] = []
        for is_kept, some in itertools.groupby(replies.items(), lambda item: item[1].rows is None):
            if is_kept:
                places += [(node, stage.name) for node, _ in some]
            else:
                table = pa.concat_tables([decode_rows(reply.rows or b"") for _, reply in some])
                places.append(self._keep_here(f"{stage.name}.{len(places)}", table))
        rows, size_bytes = sum(each.counts.rows_given for each in replies.values()), sum(each.size_bytes for each in replies.values())
        samples = [each.sample for each in replies.values() if each.sample is not None]
        return _Output(pa.ipc.read_schema(pa.py_buffer(stage.schema)).empty_table(), places, rows, size_bytes, samples)

    async def _requests(self, stage: Stage) -> dict[NodeId, TaskRequest]:
        """Return the task of each node, in the order of their parts."""
        stage = msgspec.structs.replace(stage, scans=tuple([self._within_join_keys(scan, stage) for scan in stage.scans]))
        spans = await self._placement.spans(stage)
        nodes = self._placement.nodes(stage, {node for own in spans.values() for node in own}, self._outputs)
        inputs = [self._inputs(exchange, nodes) for exchange in stage.exchanges]
        requests = {}
        for at, node in enumerate(nodes):
            scans = tuple([_with_spans(scan, spans[scan.name].get(node, ())) if scan.is_divided else scan for scan in stage.scans])
            overlays = tuple([self._overlays[scan.leaf].clipped(scan.scan.spans) for scan in scans])
            own, given = msgspec.structs.replace(stage, scans=scans), tuple([each[at] for each in inputs])
            requests[node] = TaskRequest(self._query, own, given, overlays, self._ts, self._txn.owner, duckdb_version())
        return requests

    def _within_join_keys(self, scan: ScanInput, stage: Stage) -> ScanInput:
        """Narrow a divided scan to the join keys that are at the gateway.  Otherwise one node might get all rows that matter."""
        sample = self._graph.samples[scan.leaf] if scan.is_divided else KeySample()
        edges = [edge for edge in stage.edges if (edge.target, edge.target_column) == (scan.name, sample.first_column)]
        for edge, exchange in itertools.product(edges, stage.exchanges):
            if edge.source == exchange.name and (rows := self._broadcast_from_here(exchange)) is not None:
                bounds = key_bounds(rows, edge.source_column)
                scan = scan if bounds is None else narrowed_scan(scan, sample, *bounds)
        return scan

    # ---- Exchanges ----

    def _broadcast_from_here(self, exchange: Exchange) -> pa.Table | None:
        """Return the rows of a broadcast if they are few, and all at the gateway."""
        output = self._outputs[exchange.source]
        is_here = [node for node, _ in output.places] == [self._own]
        if exchange.kind is not ExchangeKind.ALL or not is_here or output.size_bytes > RETURNED_BYTES_MAX:
            return None
        return self._kept.table(FetchRequest(self._query, output.places[0][1], exchange.columns, None))

    def _inputs(self, exchange: Exchange, nodes: Sequence[NodeId]) -> list[TaskInput]:
        """Return the rows of an exchange for each of some nodes."""
        output = self._outputs[exchange.source]
        parts: Sequence[Part] = [None] * len(nodes)
        if exchange.kind is ExchangeKind.HASH and len(nodes) > 1:
            parts = [Buckets(exchange.bucket_sql, *own) for own in divide_buckets([self._placement.weights[node] for node in nodes])]
        elif exchange.order is not None and len(nodes) > 1:
            parts = _intervals(output.samples, exchange.order, dict(exchange.columns)[exchange.order.name], len(nodes))
        inputs = [self._fetching(exchange, part, node) for part, node in zip(parts, nodes)]
        if list(nodes) != [self._own] and (table := self._broadcast_from_here(exchange)) is not None:
            rows = encode_rows(table)
            return [each if node == self._own else TaskInput(b"", rows) for each, node in zip(inputs, nodes)]
        return inputs

    def _fetching(self, exchange: Exchange, part: Part, reader: NodeId) -> TaskInput:
        output, (old, new) = self._outputs[exchange.source], zip(*exchange.columns)
        places = [place for place in output.places if exchange.kind is not ExchangeKind.LOCAL or place[0] == reader]
        if exchange.kind is ExchangeKind.HASH:
            # Each reader begins with its own node, so that they do not all wait for the same one.
            places.sort(key=lambda place: (place[0] < reader, place[0]))
        requests = tuple([(node, FetchRequest(self._query, name, exchange.columns, part)) for node, name in places])
        return TaskInput(encode_rows(output.empty.select(old).rename_columns(list(new))), requests)


def _with_spans(scan: ScanInput, spans: Sequence[Span]) -> ScanInput:
    return msgspec.structs.replace(scan, scan=msgspec.structs.replace(scan.scan, spans=tuple(spans)))


def _intervals(samples: Sequence[bytes], order: SortColumn, column: str, count: int) -> list[Interval]:
    """Divide the values of a column into intervals with about equal rows, in the order of a sort."""
    values = pa.concat_tables(map(decode_rows, samples)).column(0).drop_null().combine_chunks()
    values = values.take(pc.array_sort_indices(values)) if len(values) else pa.array([_any_value(values.type)], values.type)
    bounds = values.take(pa.array([None, *[at * len(values) // count for at in range(1, count)], None], pa.int64()))
    places = list(reversed(range(count)) if order.is_descending else range(count))
    nulls_at = places[0 if order.nulls_first else -1]
    return [Interval(column, encode_rows(pa.table({"bound": bounds.slice(at, 2)})), at == nulls_at) for at in places]


def _any_value(type_: pa.DataType) -> object:
    return "" if pa.types.is_string(type_) else 0


async def _run_all(tasks: Sequence[Callable[[], Awaitable[None]]]) -> None:
    """Run tasks in parallel.  The first error cancels the others, and is raised without a group."""
    failures: list[Exception] = []

    async def run(task: Callable[[], Awaitable[None]]) -> None:
        try:
            await task()
        except Exception as error:  # the root of a task: raised below, once its siblings have ended
            failures.append(error)
            nursery.cancel_scope.cancel()

    try:
        async with trio.open_nursery() as nursery:
            for task in tasks:
                nursery.start_soon(run, task)
        if failures:
            raise failures.pop(0)
    finally:
        # Also after a cancellation: the frames of these errors have the rows of their tasks.
        for unraised in failures:
            clear_frames(unraised)
