"""Reads scans from this node's replicas, including those of ranges that other nodes lead.

    spans ─ split by range ─▶ led here: take an engine snapshot ─────────────────────────────────────────────┐
                           └▶ led elsewhere: the leaseholder gives a read index (rule 34), take a snapshot of the replica ─┴▶ Arrow

Invariants:
- `read` returns all rows of the spans at one timestamp, with the transaction's buffered writes, or nothing.  In that case the caller runs
  the stage where the ranges are led (`gather`).
- A read index comes from the range of the replica that is read, because log indexes of different ranges cannot be compared.
- Its rows stay in memory until the query ends, so their size is limited.  `stream` has no limit, and goes on after splits.
"""

import logging
import time
from collections.abc import AsyncGenerator, Callable, Sequence
from contextlib import AbstractContextManager, aclosing
from functools import partial
from itertools import islice
from typing import Protocol

import pyarrow as pa
import trio

from dsdb.flow.scanning import Chunk, Piece, PieceSnapshot, Scanner, ScanSource, input_table
from dsdb.kv.errors import DiskTrouble, InvalidRequest, KvError, NotLeaseholder, RangeKeyMismatch, RangeNotFound, Unavailable
from dsdb.kv.ids import AttemptId, RangeId, StoreId
from dsdb.kv.requests import Reply, VouchReply, VouchRequest
from dsdb.ranges import CachedRange, Router
from dsdb.sql.duckdb.runtime.spool import SPARE
from dsdb.sql.ports.stages import LOCAL_SPANS_MAX, FragmentCounts, StageReport, TableScan
from dsdb.sql.resources.memory_budget import Holding, clear_frames, tied
from dsdb.storage.keys import Span
from dsdb.storage.mvcc import Intent
from dsdb.storage.timestamp import Timestamp
from dsdb.timeline import Purpose, spending
from dsdb.txn import Overlay, StageTransaction
from dsdb.txn.sender import run_all

log = logging.getLogger("dsdb.flow")

TOO_LARGE_MAX = 1_024
"""Queries that are remembered because their scans were too large for memory."""

READ_INDEX_REQUESTS_MAX = 128
"""Pieces of a scan for which the leaseholders are asked in one round."""
MOVED_PAUSES_S = (0.05, 0.2)
"""Pauses before a scan restarts because a lease has moved.  Columns read so far are cached, so that is faster than reading elsewhere."""
_MOVED = (NotLeaseholder, RangeNotFound, RangeKeyMismatch)
_ELSEWHERE = (*_MOVED, DiskTrouble, Unavailable, InvalidRequest)


class ReadIndexStore(ScanSource, Protocol):
    """A store that can also read replicas for which the leaseholder has given a read index."""

    def holds_lease(self, range_id: RangeId) -> bool:
        """Say whether this store has the lease of a range."""

    async def scan_snapshot(
        self,
        range_id: RangeId,
        span: Span,
        ts: Timestamp,
        attempt: AttemptId | None = None,
        *,
        any_replica: bool = False,
        read_index: VouchReply | None = None,
    ) -> AbstractContextManager[PieceSnapshot]:
        """Take a snapshot of a span as `ScanSource` does.  read_index: from the leaseholder, for this replica.  Raises KvError."""


class ReadIndexSource:
    """A `ScanSource` that reads any replica of this node, with the permission of its leaseholder.  One for each scan."""

    def __init__(self, store: ReadIndexStore, router: Router, store_id: StoreId, pieces: Sequence[Piece] = ()) -> None:
        """pieces: will all be read, in this order and at one timestamp.  They share rounds of requests."""
        self._store = store
        self._router = router
        self._store_id = store_id
        self._unasked = dict.fromkeys(pieces)
        self._read_indexes: dict[Piece, Reply | KvError] = {}
        """Answers for pieces whose turn has not come.  They do not expire."""
        self._blocking_intents: dict[RangeId, list[tuple[bytes, Intent]]] = {}
        """Foreign intents that blocked a read here.  The next request asks the leaseholder to clear them."""

    async def scan_snapshot(
        self, range_id: RangeId, span: Span, ts: Timestamp, attempt: AttemptId | None = None, *, any_replica: bool = False
    ) -> AbstractContextManager[PieceSnapshot]:
        """Take a snapshot of a span.  If another store leads the range, ask it for a read index first.  Raises KvError."""
        piece = Piece(range_id, span)
        self._unasked.pop(piece, None)
        if self._needs_no_read_index(range_id, ts, any_replica):
            return await self._store.scan_snapshot(range_id, span, ts, attempt, any_replica=any_replica)
        if piece not in self._read_indexes:
            ahead = list(islice(self._unasked, READ_INDEX_REQUESTS_MAX - 1))
            for each in ahead:
                del self._unasked[each]
            asked = [piece, *[each for each in ahead if not self._needs_no_read_index(each.range_id, ts, any_replica)]]
            self._read_indexes.update(zip(asked, await run_all([partial(self._ask, each, ts, attempt) for each in asked])))
        reply = self._read_indexes.pop(piece)
        if isinstance(reply, KvError):
            raise reply
        assert isinstance(reply, VouchReply)
        return await self._store.scan_snapshot(range_id, span, ts, attempt, read_index=reply)

    def _needs_no_read_index(self, range_id: RangeId, ts: Timestamp, any_replica: bool) -> bool:
        return self._store.holds_lease(range_id) or (any_replica and self._store.reads_past(range_id, ts))

    async def _ask(self, piece: Piece, ts: Timestamp, attempt: AttemptId | None) -> Reply:
        """Ask the piece's own range: the answer is an index of its log.  Raises RangeKeyMismatch if another range has the keys now."""
        met = tuple(self._blocking_intents.pop(piece.range_id, ()))
        request = VouchRequest(piece.range_id, piece.span, ts, attempt, self._store_id, met)
        return await self._router.send(piece.span.start, lambda _: request)

    def reads_past(self, range_id: RangeId, ts: Timestamp) -> bool:
        """Forward to the store."""
        return self._store.reads_past(range_id, ts)

    async def clear_intents(self, range_id: RangeId, intents: list[tuple[bytes, Intent]], ts: Timestamp) -> None:
        """Clear foreign intents, or leave that to the leaseholder with the next request.  Raises KvError."""
        if self._store.holds_lease(range_id):
            await self._store.clear_intents(range_id, intents, ts)
        else:
            self._blocking_intents[range_id] = intents


class LocalReader:
    """Reads all rows of scans from this node's replicas.  One for each node."""

    def __init__(self, store: ReadIndexStore, router: Router, store_id: StoreId) -> None:
        self._store = store
        self._router = router
        self._store_id = store_id
        self._too_large: dict[tuple[object, ...], None] = {}

    async def has(self, scans: Sequence[TableScan]) -> bool:
        """Say whether this node has replicas of all ranges of the scans.  Raises KvError.

        It says no if the scans were too large before, or if one of them lists many keys that other nodes lead.
        """
        if _name(scans) in self._too_large or any(_name([scan]) in self._too_large for scan in scans):
            return False
        for scan in scans:
            entries = [entry for entry, _ in await self._router.split_spans(scan.spans)]
            if not all(map(self._is_here, entries)):
                return False
            if len(scan.spans) > LOCAL_SPANS_MAX and not all(self._store.holds_lease(entry.desc.range_id) for entry in entries):
                return False
        return True

    async def read(
        self, scans: Sequence[TableScan], txn: StageTransaction, *, bytes_max: int, reports: Sequence[StageReport] | None = None
    ) -> list[pa.Table] | None:
        """Return all rows of each scan; None if this node lacks some of them, or if they exceed `bytes_max` together.

        If some returned rows do not belong to the result, a last column SELECTED marks those that do.  Columns have the types that are
        cheapest for DuckDB.  Raises PortError.
        """
        found: list[pa.Table | None] = [None] * len(scans)
        failures: list[Exception] = []
        budget = _MemoryBudget(bytes_max)

        async def read_one(place: int) -> None:
            try:
                found[place] = await self._read(scans[place], txn, budget, None if reports is None else reports[place])
            except Exception as error:  # the root of a task: raised below without a group
                failures.append(error)
            if found[place] is None:
                nursery.cancel_scope.cancel()

        async with trio.open_nursery() as nursery:
            for place in range(len(scans)):
                nursery.start_soon(read_one, place)
        if failures:
            raise failures[0]
        if budget.left < 0:
            self._too_large[_name(scans)] = None
            if len(self._too_large) > TOO_LARGE_MAX:
                del self._too_large[next(iter(self._too_large))]
        tables = [tied(table, budget) for table in found if table is not None]
        return tables if len(tables) == len(scans) else None

    async def _read(self, scan: TableScan, txn: StageTransaction, budget: "_MemoryBudget", report: StageReport | None) -> pa.Table | None:
        ts = await txn.begin_read(scan.spans)
        for span in scan.spans:
            txn.note_read(span)
        pauses_s = iter(MOVED_PAUSES_S)
        while True:
            try:
                return await self._read_once(scan, txn, ts, budget, report)
            except KvError as error:
                if not isinstance(error.detail, _ELSEWHERE):
                    raise txn.port_error(error) from error
                clear_frames(error)
                # Only moved leases are worth a restart.  For unreachable ranges the router has waited already.
                pause_s = next(pauses_s, None) if isinstance(error.detail, _MOVED) else None
                log.info("a local scan %s: %s", "restarts" if pause_s else "gives way to one on the leaseholders", error)
                if pause_s is None:
                    return None
                with spending(Purpose.REMOTE):
                    await trio.sleep(pause_s)

    async def _read_once(
        self, scan: TableScan, txn: StageTransaction, ts: Timestamp, budget: "_MemoryBudget", report: StageReport | None
    ) -> pa.Table | None:
        cut = await self._router.split_spans(scan.spans)
        if not all(self._is_here(entry) for entry, _ in cut):
            return None
        pieces = [Piece(entry.desc.range_id, span) for entry, span in cut]
        source = ReadIndexSource(self._store, self._router, self._store_id, pieces if scan.limit is None else ())
        scanner = Scanner(source, scan, ts, txn.owner, txn.overlay(scan.spans), for_duckdb=True, in_order=False)
        begun = time.perf_counter()
        batches = await _batches(scanner, pieces, budget)
        if batches is None:
            return None
        if report is not None:
            rows, tally = scanner.rows_read, scanner.tally
            report.add(self._router.node_id, FragmentCounts(rows, rows, tally.read, tally.pruned, time.perf_counter() - begun))
        return input_table(batches, scan)

    async def stream(
        self, scan: TableScan, ts: Timestamp, attempt: AttemptId | None, overlay: Overlay, count: Callable[[FragmentCounts], None]
    ) -> AsyncGenerator[Chunk]:
        """Return the rows of a scan in any order, in chunks as for `read`.  count: is told what was read.

        Raises KvError, also if this node has no replica of some of them.
        """
        spans, pauses_s = list(scan.spans), iter(MOVED_PAUSES_S)
        while spans:
            pieces = [Piece(entry.desc.range_id, span) for entry, span in await self._router.split_spans(spans)]
            source = ReadIndexSource(self._store, self._router, self._store_id, pieces)
            scanner, begun = Scanner(source, scan, ts, attempt, overlay, for_duckdb=True, in_order=False), time.perf_counter()
            number, end = 0, pieces[0].span.start
            try:
                async with aclosing(scanner.read(pieces)) as chunks:
                    async for at, chunk in chunks:
                        number, end = at, chunk.end
                        yield chunk
                return
            except KvError as error:
                if not isinstance(error.detail, _MOVED) or (pause_s := next(pauses_s, None)) is None:
                    raise
                clear_frames(error)
                spans = [
                    span
                    for span in (Span(end, pieces[number].span.end), *[each.span for each in pieces[number + 1 :]])
                    if not span.is_empty
                ]
                if spans:
                    correct_cache(self._router, next(each for each in pieces if each.span.end == spans[0].end), error)
            finally:
                rows, tally = scanner.rows_read, scanner.tally
                count(FragmentCounts(rows, rows, tally.read, tally.pruned, time.perf_counter() - begun))
            with spending(Purpose.REMOTE):
                await trio.sleep(pause_s)

    def _is_here(self, entry: CachedRange) -> bool:
        return any(replica.store_id == self._store_id for replica in entry.desc.voters)


def correct_cache(router: Router, piece: Piece, error: Exception) -> None:
    """Correct the cache of ranges after a failed read: of the range that the error names, else of the piece's range."""
    detail = error.detail if isinstance(error, KvError) else None
    entry = router.cache.by_id(detail.range_id if isinstance(detail, NotLeaseholder | RangeNotFound) else piece.range_id)
    if entry is None:
        return
    entry.leaseholder = None
    if isinstance(detail, NotLeaseholder):
        if detail.descriptor is not None:
            entry = router.cache.update(detail.descriptor)
        entry.leaseholder = detail.leaseholder
    elif isinstance(detail, RangeKeyMismatch):
        router.cache.evict(entry)
        for desc in detail.descriptors:
            router.cache.update(desc)


class _MemoryBudget:
    """The memory limit that the scans of one query share."""

    def __init__(self, bytes_max: int) -> None:
        self._bytes_max = self.left = bytes_max
        self._holding = Holding()

    def take(self, size: int) -> bool:
        """Count the bytes of a batch.  Return whether they fit, and leave room for the result."""
        self.left -= size
        return self.left >= 0 and self._holding.cover(self._bytes_max - self.left, SPARE)


async def _batches(scanner: Scanner, pieces: Sequence[Piece], budget: _MemoryBudget) -> list[pa.RecordBatch | pa.Table] | None:
    """Read all pieces; None if they exceed the memory budget."""
    batches: list[pa.RecordBatch | pa.Table] = []
    taken_bytes = 0
    try:
        async with aclosing(scanner.read(pieces)) as chunks:
            async for _, chunk in chunks:
                if chunk.batch is not None:
                    batches.append(chunk.batch)
                taken_bytes += chunk.size_bytes
                if not budget.take(chunk.size_bytes):
                    return None
    except KvError:
        budget.left += taken_bytes
        raise
    return batches


def _name(scans: Sequence[TableScan]) -> tuple[object, ...]:
    return tuple((scan.spans, scan.names) for scan in scans)
