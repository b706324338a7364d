"""Runs a leaf stage from the gateway: one fragment on each node that leads some of its ranges, and one stream of their batches.

    spans ─ split by range ─ group by leaseholder ─▶ fragment on n1      ─┐
                                                  ─▶ fragment on n2      ─┼─▶ channel ─▶ batches
                                                  ─▶ fragment at gateway ─┘

Invariants:
- The stream has every row of the spans exactly once, at one timestamp.  What a fragment had not returned when it broke off is split by
  range again, and read where the ranges are now.
- A slow reader slows down the fragments (a bounded channel, then TCP) and does not fill the gateway's memory.
- Batches, their end and errors leave only after the transaction has confirmed that the fragments saw its flushed writes (rule 68).
- Closing the stream ends every fragment.
"""

import logging
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Mapping, Sequence
from contextlib import aclosing, suppress
from functools import partial

import msgspec
import pyarrow as pa
import trio

from dsdb.env import Clock
from dsdb.flow.fragment import FRAGMENT, FragmentOutput, FragmentRequest, FragmentRunner, decode_chunk
from dsdb.flow.graph import GraphRunner, NodeFacts
from dsdb.flow.leaders import ANSWER_S, LeaderLookup
from dsdb.flow.local_scan import LocalReader, correct_cache
from dsdb.flow.scanning import Chunk, Piece, Scanner, ScanSource
from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.errors import InvalidRequest, KvError, NotLeaseholder, RangeKeyMismatch, RangeNotFound, Unavailable
from dsdb.kv.ids import NodeId, StoreId
from dsdb.kv.requests import DescribeReply, DescribeRequest
from dsdb.large_imports import deferrable_imports
from dsdb.ranges import CachedRange, Router
from dsdb.rpc import CallFailed, NotSent, Peers, ReplyLost
from dsdb.sql.errors import InternalError
from dsdb.sql.ports.stage_graph import StageGraph, Workers
from dsdb.sql.ports.stages import LeafStage, StageReport, TableScan
from dsdb.sql.ports.transactions import RangeUnavailableError, Transaction
from dsdb.storage.keys import Span
from dsdb.storage.timestamp import Timestamp
from dsdb.timeline import Purpose, spending, statement_progress
from dsdb.txn import Overlay, StageTransaction

with deferrable_imports():
    from dsdb.sql.duckdb.runtime.python_functions import calls_functions

log = logging.getLogger("dsdb.flow")

CHANNEL_BATCHES = 4
"""Batches that may wait for the reader.  Fragments with more wait."""
DEADLINE_S = 10.0
"""A stage fails if its ranges make no progress for this long."""
SEEN_MAX = 1_024
"""Scans whose numbers of rows are remembered, each of at most SEEN_SPANS_MAX spans."""
SEEN_SPANS_MAX = 16
PAUSE_S = 0.02
"""Pause before spans that broke off are read again."""
EXPLAINED_SPANS_MAX = 16
"""Spans that broke off whose ranges are checked for a quorum.  Usually all have the same reason."""

_ADDRESSING = (NotLeaseholder, RangeNotFound, RangeKeyMismatch, Unavailable, InvalidRequest)


class Gatherer:
    """Runs leaf stages for this node's sessions; implements `dsdb.sql.ports.transactions.StageRunner`."""

    def __init__(
        self,
        *,
        router: Router,
        peers: Peers,
        runner: FragmentRunner,
        clock: Clock,
        leaders: LeaderLookup,
        local_reader: LocalReader,
        graphs: GraphRunner,
        nodes: NodeFacts,
    ) -> None:
        self._is_outdated = nodes.is_outdated
        self._graphs = graphs
        self._leaders = leaders
        self._local_reader = local_reader
        self.machines = nodes.machines
        self._router = router
        self._peers = peers
        self._runner = runner
        self._clock = clock
        self._nursery: trio.Nursery | None = None
        self._seen_rows: dict[tuple[Span, ...], int] = {}
        """Number of rows that earlier stages read of their spans, the newest last."""

    async def serve(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Run the tasks of stages until cancelled."""
        async with trio.open_nursery() as nursery:
            self._nursery = nursery
            task_status.started()
            await trio.sleep_forever()

    async def run(self, stage: LeafStage, txn: Transaction, report: StageReport | None = None) -> AsyncIterator[pa.RecordBatch]:
        """Return a stage's batches; see `dsdb.sql.ports.transactions.StageRunner.run`."""
        assert isinstance(txn, StageTransaction)
        assert self._nursery is not None
        ts = await txn.begin_read(stage.scan.spans)
        for span in stage.scan.spans:
            txn.note_read(span)
        # Copy the buffered writes now, because the stage must not see later ones.
        overlay = txn.overlay(stage.scan.spans)
        send, receive = trio.open_memory_channel[pa.RecordBatch](CHANNEL_BATCHES)
        report = report or StageReport()
        stage_run, read_before = _StageRun(self, stage, ts, txn, overlay, send, report), report.rows_read
        self._nursery.start_soon(stage_run.run)
        left = stage.scan.limit if stage.sql is None else None
        try:
            async for batch in receive:
                await txn.confirm_intents()
                if left is not None:
                    batch = batch.slice(0, left)
                    left -= batch.num_rows
                yield batch
                if left == 0:
                    return
            await txn.confirm_intents()
            if stage_run.error is not None:
                raise stage_run.error
            if not stage_run.is_done:
                raise RangeUnavailableError("this node is stopping and has ended the query")
            self._note_rows(stage.scan, report.rows_read - read_before)
        finally:
            stage_run.scope.cancel()
            receive.close()

    @property
    def node_id(self) -> NodeId:
        """The id of this node."""
        return self._router.node_id

    async def workers(self, scans: Mapping[str, TableScan]) -> Workers | None:
        """Return the nodes for a graph of stages; see `dsdb.sql.ports.transactions.StageRunner.workers`."""
        try:
            await self._leaders.find([entry for scan in scans.values() for entry, _ in await self._router.split_spans(scan.spans)])
            return await self._graphs.workers(scans)
        except KvError:
            return None  # the leaves wait for their ranges, and tell why these do not answer

    async def run_graph(
        self, graph: StageGraph, workers: Workers, given: Mapping[str, pa.Table], txn: Transaction, reports: Callable[[str], StageReport]
    ) -> dict[str, pa.Table]:
        """Run a graph of stages; see `dsdb.sql.ports.transactions.StageRunner.run_graph`."""
        assert isinstance(txn, StageTransaction)
        return await self._graphs.run(graph, workers, given, txn, reports)

    async def graph_placement(self, graph: StageGraph, workers: Workers) -> dict[str, list[tuple[int, int]]]:
        """Return the nodes of each stage; see `dsdb.sql.ports.transactions.StageRunner.graph_placement`."""
        return await self._graphs.placement(graph, workers)

    async def has_local_replicas(self, scans: Sequence[TableScan]) -> bool:
        """Say whether `read_local` will probably succeed."""
        return await self._local_reader.has(scans)

    async def read_local(
        self, scans: Sequence[TableScan], txn: Transaction, *, bytes_max: int, reports: Sequence[StageReport] | None = None
    ) -> list[pa.Table] | None:
        """Read all rows of scans on this node; see `dsdb.sql.ports.transactions.StageRunner.read_local`."""
        assert isinstance(txn, StageTransaction)
        tables = await self._local_reader.read(scans, txn, bytes_max=bytes_max, reports=reports)
        await txn.confirm_intents()
        for scan, table in zip(scans, tables or ()):
            self._note_rows(scan, table.num_rows)
        return tables

    def seen_rows(self, spans: Sequence[Span]) -> int | None:
        """Return how many rows an earlier stage read of these spans, None if unknown."""
        return self._seen_rows.get(tuple(spans))

    def _note_rows(self, scan: TableScan, rows: int) -> None:
        spans = scan.spans
        if scan.limit is not None or scan.bounds or scan.nearest or len(spans) > SEEN_SPANS_MAX:
            return
        self._seen_rows.pop(spans, None)
        self._seen_rows[spans] = rows
        if len(self._seen_rows) > SEEN_MAX:
            del self._seen_rows[next(iter(self._seen_rows))]

    async def placement(self, spans: Sequence[Span]) -> list[tuple[int, int]]:
        """Count the ranges of these spans by the node that serves them."""
        counts: dict[int, int] = {}
        entries = {entry.desc.range_id: entry for entry, _ in await self._router.split_spans(spans)}
        for entry in entries.values():
            node = await self.serving_node(entry)
            counts[node] = counts.get(node, 0) + 1
        return sorted(counts.items())

    async def serving_node(self, entry: CachedRange) -> NodeId:
        """Return the node that leads a range.  Ask the range if the cache does not know.  Raises KvError."""
        if entry.leaseholder is None or entry.desc.replica_on(entry.leaseholder) is None:
            reply = await self._router.send(entry.start_key, lambda desc: DescribeRequest(desc.range_id))
            assert isinstance(reply, DescribeReply)
            entry = self._router.cache.update(reply.descriptor, reply.leaseholder or await self._leader_by_others(reply.descriptor))
        replica = entry.desc.replica_on(entry.leaseholder) if entry.leaseholder is not None else None
        return (replica or entry.desc.voters[0]).node_id

    async def _leader_by_others(self, desc: RangeDescriptor) -> StoreId | None:
        """Ask the voters after the first for the leader.  The first may never learn of it, if its disk is full or it is cut off."""
        for voter in desc.voters[1:]:
            with suppress(KvError):
                reply = await self._router.ask(voter, DescribeRequest(desc.range_id), timeout_s=ANSWER_S)
                assert isinstance(reply, DescribeReply)
                if reply.leaseholder is not None:
                    return reply.leaseholder
        return None

    def duckdb_node(self, node: NodeId, sql: str | None) -> NodeId:
        """Return the node that runs a query over the rows of `node`: this one if the other's version may lack functions of the query."""
        return self._router.node_id if self._is_outdated(node) and sql is not None and calls_functions(sql) else node

    async def steps(self, node: NodeId, request: FragmentRequest) -> AsyncIterator[FragmentOutput]:
        """Run a fragment over the rows of this or another node, and return its steps."""
        if self.duckdb_node(node, request.stage.sql) == self._router.node_id:
            is_here = node == self._router.node_id
            scanner = None if is_here else RemoteScanner(self._runner.source, request, partial(self._download, node))
            async with aclosing(self._runner.run(request, scanner)) as steps:
                async for output in steps:
                    yield output
            return
        async with aclosing(self._download(node, request)) as steps:
            async for output in steps:
                yield output

    async def _download(self, node: NodeId, request: FragmentRequest) -> AsyncGenerator[FragmentOutput]:
        schema: pa.Schema | None = None
        moved = 0
        async with aclosing(self._peers.download(node, FRAGMENT, request)) as chunks:
            async for chunk in chunks:
                output, schema = decode_chunk(chunk, schema)
                moved += len(chunk)
                if output.counts is not None:
                    output = output._replace(counts=msgspec.structs.replace(output.counts, moved_bytes=moved))
                yield output

    async def cut(self, spans: Sequence[Span], past: Timestamp | None) -> list[tuple[NodeId, Piece]]:
        """Split spans by range, and return the pieces in key order with the nodes to read them.

        past: the timestamp of a read of the past, which this node serves itself where its replicas are resolved (rule 23).
        """
        pieces = []
        cut = await self._router.split_spans(spans)
        if past is None:
            await self._leaders.find([entry for entry, _ in cut])
        for entry, span in cut:
            is_here = past is not None and self._runner.reads_past(entry.desc.range_id, past)
            node = self._router.node_id if is_here else await self.serving_node(entry)
            pieces.append((node, Piece(entry.desc.range_id, span)))
        return pieces

    def correct_cache(self, piece: Piece, error: Exception) -> None:
        """Correct the cache after a failed read: of the range that the error names, else of the piece's range."""
        correct_cache(self._router, piece, error)

    def lost_quorum(self, spans: Sequence[Span]) -> str | None:
        """Name the missing nodes if a range at the start of one of the first spans has no quorum.  Call it after each failed try."""
        entries = [self._router.cache.lookup(span.start) for span in spans[:EXPLAINED_SPANS_MAX]]
        return next(filter(None, (self._router.lost_quorum(entry.desc.range_id) for entry in entries if entry is not None)), None)

    def now(self) -> float:
        """Return the time of `Clock.now`."""
        return self._clock.now()


class _StageRun:
    """One run of a stage."""

    def __init__(
        self,
        gatherer: Gatherer,
        stage: LeafStage,
        ts: Timestamp,
        txn: StageTransaction,
        overlay: Overlay,
        send: trio.MemorySendChannel[pa.RecordBatch],
        report: StageReport,
    ) -> None:
        self._gatherer = gatherer
        self._stage = stage
        self._ts = ts
        self._txn = txn
        self._overlay = overlay
        self._send = send
        self._report = report
        self._is_all_or_nothing = not stage.is_rowwise and stage.sql is not None
        """A fragment that breaks off must start again, because nothing of it was used."""
        self._unfinished: list[Span] = []  # spans to read again, because their fragment broke off
        self._progress_at = gatherer.now()
        self._reason = ""
        self._has_sent = False
        self.scope = trio.CancelScope()
        self.error: Exception | None = None
        self.is_done = False
        """All rows were returned.  If this is False without an error, the run was cancelled."""

    async def run(self) -> None:
        with self.scope, self._send:
            try:
                await self._run_until_complete()
                self.is_done = True
            except KvError as error:
                self.error = self._txn.port_error(error)
            except Exception as error:  # a task's root: the error is raised where the stream is read
                self.error = error

    async def _run_until_complete(self) -> None:
        spans = list(self._stage.scan.spans)
        while spans:
            groups = self._grouped(await self._gatherer.cut(spans, self._ts if self._txn.owner is None else None))
            self._unfinished = []
            if self._stage.ordered:
                for position, (node, pieces) in enumerate(groups):
                    await self._run_fragment(node, pieces)
                    if self._unfinished:
                        self._unfinished += [piece.span for _, later in groups[position + 1 :] for piece in later]
                        break
            else:
                async with trio.open_nursery() as nursery:
                    for node, pieces in groups:
                        nursery.start_soon(self._run_fragment_task, node, pieces)
                if self.error is not None:
                    raise self.error
            spans = sorted(self._unfinished)
            if spans:
                lost = self._gatherer.lost_quorum(spans)
                if self._gatherer.now() - self._progress_at > DEADLINE_S:
                    raise RangeUnavailableError(lost or f"a range does not answer: {self._reason}")
                with spending(Purpose.REMOTE):
                    await trio.sleep(PAUSE_S)

    def _grouped(self, pieces: list[tuple[NodeId, Piece]]) -> list[tuple[NodeId, tuple[Piece, ...]]]:
        """Group the pieces by node.  An ordered stage groups only neighbours."""
        groups: list[tuple[NodeId, list[Piece]]] = []
        for node, piece in pieces:
            group = next((group for group in groups if group[0] == node), None)
            if self._stage.ordered:
                group = groups[-1] if groups and groups[-1][0] == node else None
            if group is None:
                groups.append((node, [piece]))
            else:
                group[1].append(piece)
        return [(node, tuple(found)) for node, found in groups]

    async def _run_fragment_task(self, node: NodeId, pieces: tuple[Piece, ...]) -> None:
        """Run a fragment in parallel with others.  Keep the first error for `_run_until_complete`."""
        try:
            await self._run_fragment(node, pieces)
        except Exception as error:  # the root of a fragment's task: _run_until_complete raises it when the others have ended
            self.error = self.error or error

    async def _run_fragment(self, node: NodeId, pieces: tuple[Piece, ...]) -> None:
        """Run one fragment.  Add the spans that it did not finish, because ranges have moved, to `_unfinished`."""
        overlay = self._overlay.clipped(sorted(piece.span for piece in pieces))
        request = FragmentRequest(self._stage, pieces, self._ts, self._txn.owner, overlay)
        rest = {number: piece.span for number, piece in enumerate(pieces)}
        held: list[pa.RecordBatch] = []  # batches of the fragment for which no resume key has come yet
        current = flushed = 0
        progress = statement_progress()
        progress.tasks += 1
        try:
            steps = self._gatherer.steps(node, request)
            try:
                async for batch, number, resume, counts in steps:
                    if counts is not None:
                        self._report.add(node, counts)
                        progress.finish_task(0 if node == self._gatherer.node_id else counts.rows_read)
                        continue
                    current = number
                    self._progress_at = self._gatherer.now()
                    if batch is not None:
                        held.append(batch)
                    if self._is_all_or_nothing:
                        if batch is None:
                            rest.pop(number, None)
                        continue
                    if batch is not None and resume is None:
                        continue
                    await self._flush(held)
                    for earlier in range(flushed, number):
                        rest.pop(earlier, None)
                    flushed = number
                    if resume is None:
                        rest.pop(number, None)
                    else:
                        rest[number] = Span(resume, pieces[number].span.end)
                if not rest or self._stage.scan.limit is not None:
                    await self._flush(held)
                    return
                raise InternalError("a fragment ended before its last piece")
            finally:
                await _close(steps)
        except (KvError, NotSent, ReplyLost, CallFailed) as error:
            if isinstance(error, KvError) and not isinstance(error.detail, _ADDRESSING):
                raise
            if isinstance(error, CallFailed):
                raise InternalError(str(error)) from error
            self._note_unfinished(pieces, current, rest, error)

    def _note_unfinished(
        self, pieces: Sequence[Piece], current: int, rest: Mapping[int, Span], error: KvError | NotSent | ReplyLost
    ) -> None:
        """Correct the cache of ranges after a fragment has failed at a piece, and keep the spans that must be read again."""
        self._reason = str(error)
        self._gatherer.correct_cache(pieces[current], error)
        if not isinstance(error, KvError):
            for piece in pieces:  # the node is unreachable, so it leads none of them
                self._gatherer.correct_cache(piece, error)
        if self._is_all_or_nothing:
            self._unfinished += [piece.span for piece in pieces]
        else:
            self._unfinished += [span for span in rest.values() if not span.is_empty]

    async def _flush(self, held: list[pa.RecordBatch]) -> None:
        for batch in held:
            # Send the first batch even if it is empty, because the reader needs the columns.
            if batch.num_rows or not self._has_sent:
                self._has_sent = True
                await self._send.send(batch)
        held.clear()


async def _close(steps: AsyncIterator[FragmentOutput]) -> None:
    with trio.CancelScope(shield=True):
        await steps.aclose()  # type: ignore[attr-defined]  # an async generator, always


class RemoteScanner(Scanner):
    """Reads the pieces of a fragment from the node that serves them.

        node of an older version ── FRAGMENT without a query ─▶ rows ─▶ the stage's query, at the gateway

    A query may call functions that dsdb defines in DuckDB.  Later versions define more of them.
    """

    def __init__(
        self, source: ScanSource, request: FragmentRequest, download: Callable[[FragmentRequest], AsyncGenerator[FragmentOutput]]
    ) -> None:
        """download: runs a fragment on the other node."""
        super().__init__(source, request.stage.scan, request.ts, request.attempt, request.overlay)
        stage = msgspec.structs.replace(request.stage, scan=msgspec.structs.replace(request.stage.scan, limit=None), sql=None, beside=())
        self._request = msgspec.structs.replace(request, stage=stage)
        self._download = download

    async def read(self, pieces: Sequence[Piece]) -> AsyncGenerator[tuple[int, Chunk]]:
        """Return the rows of pieces as `Scanner.read` does."""
        async with aclosing(self._download(msgspec.structs.replace(self._request, pieces=tuple(pieces)))) as steps:
            async for batch, number, resume, counts in steps:
                if counts is not None:
                    self.rows_read = counts.rows_read
                elif batch is not None:
                    yield number, Chunk(batch, batch.nbytes, pieces[number].span.end if resume is None else resume)
