"""Surveys: each node samples its rows of a table, and the results are merged into statistics for the planner.

    ranges of a table ─ node by node ─▶ directory of blocks: row counts, bounds ─▶ read evenly spaced blocks ─▶ `Gathering` ─▶ merge

A survey reads as many blocks as its `Effort` allows, with the newer rows over them, and counts distinct values in some of these.  It
estimates the rows of the other blocks from the share of live rows in those that it read.  It reads all rows that are not in blocks yet.

Invariants:
- A survey reads at one timestamp, outside any transaction, and on one node at a time.
- It reads no large text or binary value.  Their references tell their sizes, and which of them are equal.
- The event loop runs between two steps of some milliseconds.  A background survey works only for a part of the time.
- A node returns the pieces that it does not serve any more, and the survey continues where they are now, so each row counts once.  If a
  range moves while one of its blocks is read, the survey fails: a survey is complete, or an error.
"""

import random
from collections.abc import AsyncIterator, Sequence
from contextlib import AbstractContextManager, aclosing
from decimal import Decimal
from functools import partial
from typing import NamedTuple, Protocol, cast

import msgspec
import pyarrow as pa
import trio

from dsdb.env import Offload
from dsdb.env.traffic import Traffic
from dsdb.flow.gather import Gatherer
from dsdb.flow.scanning import Piece, Scanner, ScanSource
from dsdb.kv.errors import KvError, KvErrorDetail, sentence
from dsdb.kv.ids import NodeId
from dsdb.load_control import Pacing
from dsdb.rpc import CallFailed, Method, MethodKind, NotSent, Peers, ReplyLost
from dsdb.scheduler import in_turn_by_processor, turn
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.ports.stages import TableScan
from dsdb.sql.ports.transactions import RangeUnavailableError
from dsdb.sql.statistics.gathering import Effort, Gathering, TablePart
from dsdb.sql.table.placeholders import ARROW_KINDS, PREFIX
from dsdb.sql.table.table_rows import rows_of
from dsdb.storage.columnar.blocks.block import Blocks
from dsdb.storage.columnar.format.directory_entry import BlockEntry, Zone, ZoneBound
from dsdb.storage.datum import Datum, Kind
from dsdb.storage.encoding.row_arrow import EXACT, field_name
from dsdb.storage.keys import Span, key_after
from dsdb.storage.timestamp import Timestamp
from dsdb.timeline import Purpose, spending
from dsdb.txn import Overlay

COUNTED_STEP = 8
"""Outside blocks, distinct values are counted in as many batches as blocks, then in one of this many."""
FEW_ROWS, FEW_BYTES = 2_048, 1 << 20
"""Rows of small ranges are combined up to this number or size, because each call of the worker thread has a cost."""
TRIES = 150
"""Rounds without any progress before a survey fails.  A range has a leader again after a second or two, very many ranges later."""
PAUSE_S = 0.1
"""Pause between two rounds."""


class SurveyRequest(msgspec.Struct, frozen=True, array_like=True):
    """Survey the pieces of a table that a node serves.

    scan: layouts and columns; counted: ids of the columns whose distinct values are counted; work_share: below 1, its share of the time.
    """

    scan: TableScan
    counted: tuple[int, ...]
    pieces: tuple[Piece, ...]
    ts: Timestamp
    blocks_max: int
    counted_max: int
    seed: int
    work_share: float


class SurveyReply(msgspec.Struct, frozen=True, array_like=True):
    """A node's part of the statistics.

    left: pieces that the node does not serve, and that `part` does not include; reason: the error of the last of them.
    """

    part: TablePart
    left: tuple[Piece, ...] = ()
    reason: KvErrorDetail | None = None


SURVEY: Method[SurveyRequest, None] = Method(
    32, "survey", MethodKind.DOWNLOAD, SurveyRequest, None, error_type=KvErrorDetail, error_exception=KvError
)

_ENCODE = msgspec.msgpack.Encoder().encode
_DECODE = msgspec.msgpack.Decoder(SurveyReply).decode


class _BlocksSnapshot(Protocol):
    """The attribute of a snapshot that surveys need."""

    blocks: Blocks


class _Segment(NamedTuple):
    """A part of a piece that ends with a block.  rows: of that block; 0 for a part without one."""

    piece: Piece
    rows: int


class _Left(NamedTuple):
    """A piece that could not be read."""

    piece: Piece
    reason: KvErrorDetail


class SurveyRunner:
    """Surveys the ranges that this node serves."""

    def __init__(self, source: ScanSource, worker: Offload, traffic: Traffic) -> None:
        self._source = source
        self._worker = worker
        self._traffic = traffic

    async def serve(self, request: SurveyRequest) -> AsyncIterator[bytes]:
        """Run a survey, and return its reply as one chunk."""
        yield _ENCODE(await self.run(request))

    async def run(self, request: SurveyRequest) -> SurveyReply:
        """Read the directory of blocks, then some blocks and all other rows.  Raises KvError."""
        carried = tuple([column.column_id for column in request.scan.columns if column.kind in ARROW_KINDS])
        request = msgspec.structs.replace(request, scan=msgspec.structs.replace(request.scan, carried=carried, placeholder_prefix=PREFIX))
        gathering = Gathering(request.scan.columns, frozenset(request.counted), request.seed)
        folded: list[_Segment] = []
        loose: list[_Segment] = []
        left: list[_Left] = []
        for piece in request.pieces:
            try:
                segments = await self._segments(piece, request, gathering)
            except KvError as error:
                left.append(_Left(piece, error.detail))
                continue
            for segment in segments:
                (folded if segment.rows else loose).append(segment)
            await turn()
        chosen = _spaced_evenly(folded, request.blocks_max, random.Random(request.seed))
        weight = sum(segment.rows for segment in folded) / max(sum(segment.rows for segment in chosen), 1)
        counted = set(_spaced_evenly(chosen, request.counted_max, random.Random(request.seed)))
        for segment in chosen:
            rest = await self._read(segment.piece, weight, request, gathering, is_counted=segment in counted)
            if rest is not None:
                raise KvError(rest.reason)  # the sample is incomplete: this block also represents others
        few: list[pa.RecordBatch] = []
        for segment in loose:
            rest = await self._read(segment.piece, 1.0, request, gathering, is_counted=True, few=few)
            if rest is not None:
                left.append(rest)
        await self._add_together(few, gathering)
        part = await self._worker.run(gathering.part)
        return SurveyReply(part, tuple([piece for piece, _ in left]), left[-1].reason if left else None)

    async def merge(self, part: TablePart, gathering: Gathering) -> None:
        """Add a node's part to a table's statistics.  That takes a while for each column, so it runs in the worker thread."""
        await in_turn_by_processor(self._worker.run, partial(gathering.merge, part))

    async def _add_together(self, few: list[pa.RecordBatch], gathering: Gathering) -> None:
        if few:
            await in_turn_by_processor(self._worker.run, partial(gathering.add, pa.concat_batches(few), 1.0))
            few.clear()

    async def _segments(self, piece: Piece, request: SurveyRequest, gathering: Gathering) -> list[_Segment]:
        """Split a piece after each block, and record the blocks' bounds."""
        pinned = await self._source.scan_snapshot(piece.range_id, piece.span, request.ts, any_replica=True)
        segments = []
        at, end = piece.span
        with cast("AbstractContextManager[_BlocksSnapshot]", pinned) as snapshot:
            for entry in snapshot.blocks.entries(piece.span):
                behind = min(key_after(entry.last_key), end)
                segments.append(_Segment(Piece(piece.range_id, Span(at, behind)), entry.rows))
                _note_bounds(entry, request.scan, gathering)
                at = behind
                await turn()
        if at < end:
            segments.append(_Segment(Piece(piece.range_id, Span(at, end)), 0))
        return segments

    async def _read(
        self,
        piece: Piece,
        weight: float,
        request: SurveyRequest,
        gathering: Gathering,
        *,
        is_counted: bool,
        few: list[pa.RecordBatch] | None = None,
    ) -> _Left | None:
        """Add a piece's rows to the statistics.  Return the part that could not be read.

        few: collects small batches, which are added together; the last ones by the caller.
        """
        scanner = Scanner(self._source, request.scan, request.ts, None, Overlay())
        begun = self._traffic.now()
        read_to = piece.span.start
        number = -1
        try:
            async with aclosing(scanner.batches([piece])) as batches:
                async for batch, _, end in batches:
                    number += 1
                    is_looked_into = is_counted and (number < request.counted_max or number % COUNTED_STEP == 0)
                    if few is not None and batch.num_rows < FEW_ROWS:
                        few.append(batch)
                        if sum(map(len, few)) >= FEW_ROWS or sum(map(pa.RecordBatch.get_total_buffer_size, few)) >= FEW_BYTES:
                            await self._add_together(few, gathering)
                    else:
                        for step in gathering.steps(batch, weight, is_counted=is_looked_into):
                            await in_turn_by_processor(self._worker.run, step)
                    read_to = end
                    if request.work_share < 1:
                        await self._traffic.rest(Pacing(share=request.work_share), self._traffic.now() - begun)
                        await turn(is_long=True)
                        begun = self._traffic.now()
        except KvError as error:
            return _Left(Piece(piece.range_id, Span(read_to, piece.span.end)), error.detail)
        return None


def _reason(error: Exception) -> str:
    return sentence(error.detail) if isinstance(error, KvError) else str(error)


def _spaced_evenly(segments: Sequence[_Segment], count: int, chance: random.Random) -> list[_Segment]:
    """Choose `count` segments at equal distances, beginning at a random offset."""
    if len(segments) <= count:
        return list(segments)
    first = chance.random()
    return [segments[int((number + first) * len(segments) / count)] for number in range(count)]


def _note_bounds(entry: BlockEntry, scan: TableScan, gathering: Gathering) -> None:
    zones = {zone.column.column_id: zone for zone in entry.zones}
    for at, column in enumerate(scan.columns):
        zone = zones.get(column.column_id)
        if zone is not None and zone.column == column:
            gathering.widen(at, _datum(zone, zone.least), _datum(zone, zone.most))


def _datum(zone: Zone, bound: ZoneBound) -> Datum:
    """Return a zone's bound as a value of its column, None if there is none."""
    match zone.column.kind:
        case Kind.DECIMAL if isinstance(bound, int):
            return EXACT.scaleb(Decimal(bound), -zone.column.scale)
        case Kind.BOOL if bound is not None:
            return bool(bound)
        case Kind.TEXT if isinstance(bound, bytes):
            return bound.decode(errors="ignore")
    return bound


class Surveyor:
    """Surveys tables on all nodes that serve them, one node after the other."""

    def __init__(self, *, gatherer: Gatherer, peers: Peers, runner: SurveyRunner, node_id: NodeId) -> None:
        self._gatherer = gatherer
        self._peers = peers
        self._runner = runner
        self._node_id = node_id

    async def survey(
        self, table: TableDescriptor, counted: frozenset[int], ts: Timestamp, *, is_past: bool, work_share: float, effort: Effort
    ) -> Gathering:
        """Survey a table at an issued timestamp.  Raises PortError.

        counted: ids of the columns whose distinct values are counted; is_past: all replicas are resolved up to `ts`, so any may serve;
        work_share: below 1, the survey is background work, and takes at most this share of the time beside statements.
        """
        rows = rows_of(table)
        columns = rows.layout.columns
        scan = rows.scan(range(len(columns)), [field_name(column.column_id) for column in columns])
        request = SurveyRequest(scan, tuple(sorted(counted)), (), ts, *effort, ts & 0xFFFF_FFFF, work_share)
        gathering = Gathering(columns, counted, request.seed)
        spans = [rows.span]
        vain = 0
        while spans:
            left, reason = await self._round(request, spans, ts if is_past else None, gathering)
            vain = vain + 1 if left == spans else 0
            reason = self._gatherer.lost_quorum(left) or reason
            if vain == TRIES:
                raise RangeUnavailableError(f'table "{table.name}" could not be read for its statistics: {reason}')
            if left:
                with spending(Purpose.REMOTE):
                    await trio.sleep(PAUSE_S)
            spans = left
        return gathering

    async def _round(
        self, request: SurveyRequest, spans: list[Span], past: Timestamp | None, gathering: Gathering
    ) -> tuple[list[Span], str]:
        """Survey spans on their nodes.  Return the spans that are left, in order, and the reason."""
        by_node: dict[NodeId, list[Piece]] = {}
        try:
            for node, piece in await self._gatherer.cut(spans, past):
                by_node.setdefault(node, []).append(piece)
        except (KvError, NotSent, ReplyLost, CallFailed) as error:
            return spans, _reason(error)
        blocks_max, counted_max = (max(most // max(len(by_node), 1), 1) for most in (request.blocks_max, request.counted_max))
        left: list[Span] = []
        reason = ""
        for node, pieces in sorted(by_node.items()):
            asked = msgspec.structs.replace(
                request, pieces=tuple(pieces), blocks_max=blocks_max, counted_max=counted_max, seed=(request.ts + node) & 0xFFFF_FFFF
            )
            try:
                reply = await self._ask(node, asked)
            except (KvError, NotSent, ReplyLost, CallFailed) as error:
                lost, reason = asked.pieces, _reason(error)
            else:
                await self._runner.merge(reply.part, gathering)
                lost, reason = reply.left, reason if reply.reason is None else sentence(reply.reason)
            for piece in lost:
                self._gatherer.correct_cache(piece, ReplyLost(reason))
                left.append(piece.span)
        return sorted(left), reason

    async def _ask(self, node: NodeId, request: SurveyRequest) -> SurveyReply:
        if node == self._node_id:
            return await self._runner.run(request)
        chunks = [chunk async for chunk in self._peers.download(node, SURVEY, request)]
        return _DECODE(b"".join(chunks))
