"""Scans the parts of ranges (pieces) that this node serves, and returns Arrow.

    for each piece: engine snapshot under the read latch ─▶ rows, or columnar blocks with rows over them ─▶ merge buffered writes ─▶ Arrow
                      ▲                                                                  │
                      └── clear the intents, take a snapshot of the rest ◀── foreign intents
    many small pieces, such as listed keys: rows of all of them together ─▶ Arrow

Invariants:
- Each chunk says up to which key of its piece it is complete.  All chunks are read at one timestamp.
- A scan sees the writes that the transaction had buffered when the scan began.
- The event loop runs between two chunks, so a scan never holds it for longer than a chunk takes, some milliseconds.
"""

from collections.abc import AsyncGenerator, AsyncIterator, Iterator, Sequence
from contextlib import AbstractContextManager, aclosing, asynccontextmanager
from decimal import Decimal
from functools import partial
from typing import NamedTuple, Protocol

import msgspec
import pyarrow as pa

from dsdb.kv.ids import AttemptId, RangeId
from dsdb.large_imports import deferrable_imports
from dsdb.scheduler import turn
from dsdb.sql.ports.stages import ColumnBound, TableScan
from dsdb.sql.table.placeholders import with_placeholders
from dsdb.storage.columnar.format.directory_entry import Bounds
from dsdb.storage.columnar.scans.duckdb_scan import SELECTED, selected_row_count
from dsdb.storage.columnar.scans.merge import Columns, Step
from dsdb.storage.columnar.scans.overlay import Layer
from dsdb.storage.columnar.scans.regions import ScanCounts
from dsdb.storage.datum import Datum
from dsdb.storage.encoding.references import REFERENCES, may_have_references
from dsdb.storage.encoding.row_arrow import as_wide_type
from dsdb.storage.encoding.row_codec import RowLayout, decode_batches, decode_datum
from dsdb.storage.engine.cache_misses import CacheMiss, Place
from dsdb.storage.engine.port import SCAN_CHUNK_ROWS
from dsdb.storage.keys import Span, key_after
from dsdb.storage.mvcc import Intent, IntentsFoundError
from dsdb.storage.timestamp import Timestamp
from dsdb.store.shared.disk_reads import ROUNDS_MAX, DiskReads
from dsdb.timeline import statement_progress
from dsdb.txn import Overlay

with deferrable_imports():
    from dsdb.storage.columnar.nearest.search import Search

BATCH_ROWS = 16_384
"""Rows collected before a batch is returned."""
ALONE_ROWS = BATCH_ROWS // 4
"""Chunks of this many rows are returned alone, to avoid a copy."""
BATCH_BYTES = 2 << 20
"""Bytes of row values before a batch is returned.  Some batches wait at the gateway, and rows may be wide."""
BATCH_PIECES = 256
"""Pieces after which a batch is returned even if it has few rows, so that the gateway sees progress."""
LISTED_PIECES = 4
"""From this many pieces per range on, the query probably lists keys, and the pieces are small."""
LISTED_ROWS = 64
"""Most rows of a small piece.  If a piece has more, these rows are read twice."""


class Piece(msgspec.Struct, frozen=True, array_like=True):
    """The part of a stage's spans that lies in one range."""

    range_id: RangeId
    span: Span


class Chunk(NamedTuple):
    """Decoded rows of a piece.  batch: a table if the scan is for DuckDB and need not be in order; None without rows."""

    batch: pa.RecordBatch | pa.Table | None
    size_bytes: int
    end: bytes
    """All rows of the piece below this key were returned."""


class PieceSnapshot(Protocol):
    """A snapshot of a span at a timestamp."""

    disk: DiskReads
    missed: list[Place]
    """What `tables` or `nearest` need for their next step.  The caller loads it and clears the list."""

    @property
    def has_blocks(self) -> bool:
        """Whether some rows may be in columnar blocks.  Then use `batches` or `tables` instead of `chunks`."""

    @property
    def has_references(self) -> bool:
        """Whether some rows may refer to large values.  `chunks` reads all of them, the other methods only those of their columns."""

    def hide_writes_above(self, sequence: int) -> None:
        """Read the transaction's flushed writes as they were at a sequence."""

    def skip_to(self, start: bytes) -> None:
        """Let later calls begin at a key of the span."""

    def chunks(self, *, chunk_rows: int = SCAN_CHUNK_ROWS) -> Iterator[tuple[list[bytes], list[bytes]]]:
        """Return keys and values in key order.  Raises IntentsFoundError in place of a chunk; earlier chunks remain valid."""

    def batches(self, columns: Columns, writes: Layer, bounds: Sequence[Bounds], tally: ScanCounts) -> Iterator[Step]:
        """Return the rows with `writes` applied, as record batches in key order.  Raises IntentsFoundError as `chunks` does.

        bounds: rows outside them may be missing.
        """

    def tables(self, columns: Columns, writes: Layer, bounds: Sequence[Bounds], tally: ScanCounts) -> Iterator[Step]:
        """Like `batches`, but return tables in any order.  A last column may mark the rows that count (`duckdb_scan`)."""

    def nearest(self, search: Search, columns: Columns, writes: Layer, bounds: Sequence[Bounds], tally: ScanCounts) -> Iterator[Step]:
        """Like `batches`, but in any order, and only the rows that a search keeps.  Also for a snapshot without blocks."""


class ScanSource(Protocol):
    """The methods of this node's store that scans need."""

    async def scan_snapshot(
        self, range_id: RangeId, span: Span, ts: Timestamp, attempt: AttemptId | None = None, *, any_replica: bool = False
    ) -> AbstractContextManager[PieceSnapshot]:
        """Take a snapshot of a span, after waiting for latches of conflicting writes.  Raises KvError.

        This store must lead the range.  any_replica: a replica that is resolved up to `ts` is enough.
        """

    def reads_past(self, range_id: RangeId, ts: Timestamp) -> bool:
        """Say whether the replica here can serve reads at the past timestamp `ts`, even if another store leads."""

    async def clear_intents(self, range_id: RangeId, intents: list[tuple[bytes, Intent]], ts: Timestamp) -> None:
        """Clear foreign intents that block reads at `ts`.  Raises KvError."""


class Scanner:
    """One scan at one timestamp, over any number of pieces.  Counts the rows and blocks that it reads."""

    def __init__(
        self,
        source: ScanSource,
        scan: TableScan,
        ts: Timestamp,
        attempt: AttemptId | None,
        overlay: Overlay,
        *,
        for_duckdb: bool = False,
        in_order: bool = True,
    ) -> None:
        """attempt: the transaction attempt that reads; overlay: its buffered writes.

        for_duckdb: columns may have the cheapest types (dictionaries, narrow decimals), which may differ between chunks.
        in_order: if False, chunks may be tables with a column that marks the rows that count (`PieceSnapshot.tables`).
        """
        self._source = source
        self._scan = scan
        self._layouts = layouts_of(scan)
        self._initials = initials_of(scan)
        self._ts = ts
        self._attempt = attempt
        self._overlay = overlay
        self._writes_references = may_have_references(overlay.values)
        self._for_duckdb = for_duckdb
        self._in_order = in_order
        self._search = None if scan.nearest is None else Search(scan.nearest)
        self.tally = ScanCounts()
        """Counts of blocks read and skipped."""
        self.rows_read = 0
        self._progress = statement_progress()

    def _count(self, rows: int) -> None:
        self.rows_read += rows
        self._progress.rows_read += rows

    async def batches(self, pieces: Sequence[Piece]) -> AsyncGenerator[tuple[pa.RecordBatch, int, bytes]]:
        """Return the rows of pieces as batches, each with the index of the piece in which it ends, and the key after its last row there.

        The last batch ends with the last piece, and may be empty.
        """
        scan = self._scan
        waiting: list[pa.RecordBatch] = []
        rows = size = flushed = number = 0
        resume = pieces[0].span.start
        async with aclosing(self.read(pieces)) as chunks:
            async for at, (batch, size_bytes, end) in chunks:
                if batch is not None:
                    if waiting and batch.num_rows >= ALONE_ROWS:
                        yield _concatenated(waiting, scan.names), number, resume
                        waiting, rows, size, flushed = [], 0, 0, number
                    waiting.append(batch)
                    rows += batch.num_rows
                    size += size_bytes
                number, resume = at, end
                is_enough = rows >= BATCH_ROWS or size >= BATCH_BYTES or (scan.limit is not None and rows >= scan.limit)
                if is_enough or number - flushed >= BATCH_PIECES:
                    yield _concatenated(waiting or [self._decoded([])], scan.names), number, resume
                    waiting, rows, size, flushed = [], 0, 0, number
        if not waiting:
            waiting.append(self._decoded([]))
        yield _concatenated(waiting, scan.names), len(pieces) - 1, pieces[-1].span.end

    async def read(self, pieces: Sequence[Piece]) -> AsyncGenerator[tuple[int, Chunk]]:
        """Return the rows of pieces in chunks, each with the index of the piece in which it ends.  Earlier pieces are done."""
        is_listed = len(pieces) >= LISTED_PIECES * len({piece.range_id for piece in pieces})
        values: list[bytes] = []
        size = 0
        for number, piece in enumerate(pieces):
            few = await self._read_small(piece) if is_listed else None
            if few is not None:
                values += few
                size += sum(map(len, few))
                if len(values) < BATCH_ROWS and size < BATCH_BYTES and number < len(pieces) - 1:
                    continue
            if values:
                done = number if few is not None else number - 1
                yield done, Chunk(self._decoded(values), size, pieces[done].span.end)
                values, size = [], 0
            if few is None:
                async with aclosing(self.chunks(piece)) as chunks:
                    async for chunk in chunks:
                        yield number, chunk

    async def _read_small(self, piece: Piece) -> list[bytes] | None:
        """Return the row values of a small piece; None if it is larger, has large values, or if foreign intents block it."""
        async with self._snapshot(piece.range_id, piece.span) as snapshot:
            if snapshot.has_references or self._writes_references:
                return None
            (found,) = await snapshot.disk.gather([partial(_few_rows, snapshot)]) if snapshot.disk.is_slow else [_few_rows(snapshot)]
            if found is None:
                return None
            if snapshot.has_blocks:
                self.tally.count(is_wanted=True)
        values = _merged(self._overlay, piece.span, *found)[1]
        self._count(len(values))
        await turn()
        return values

    async def chunks(self, piece: Piece) -> AsyncGenerator[Chunk]:
        """Return a piece's rows in chunks, with buffered writes applied."""
        rest = piece.span
        while not rest.is_empty:
            async with self._snapshot(piece.range_id, rest) as snapshot, aclosing(self._chunks_of(snapshot, rest)) as chunks:
                try:
                    async for chunk in chunks:
                        if chunk.batch is not None:
                            self._count(selected_row_count(chunk.batch))
                        yield chunk
                        rest = Span(chunk.end, rest.end)
                        await turn()
                    return
                except IntentsFoundError as error:
                    in_the_way = error.intents
            await self._source.clear_intents(piece.range_id, in_the_way, self._ts)

    async def _chunks_of(self, snapshot: PieceSnapshot, rest: Span) -> AsyncGenerator[Chunk]:
        """Return the rows of a snapshot.  On a slow disk, begin again after the last chunk once a miss is loaded."""
        by_column = snapshot.has_blocks or snapshot.has_references or self._writes_references or self._search
        disk, tally, read = snapshot.disk, self.tally, self._block_chunks if by_column else self._row_chunks
        chunks, loaded, misses, counted = read(snapshot, rest), set[Place](), 0, (tally.read, tally.pruned)
        # The scan can begin again only if the rows so far are exactly those below `rest`.
        can_restart = self._search is None
        while True:
            if self._search is not None:
                self._search.is_disk_slow = disk.is_slow
            if snapshot.missed:
                await disk.load(snapshot.missed, loaded)
                snapshot.missed.clear()
            try:
                may_miss = disk.is_slow and can_restart and misses < ROUNDS_MAX and not rest.is_empty
                chunk = disk.guard.attempt(partial(next, chunks, None), loaded) if may_miss else next(chunks, None)
            except CacheMiss as miss:
                await disk.load(miss.places, loaded)
                misses, (tally.read, tally.pruned) = misses + 1, counted
                snapshot.skip_to(rest.start)
                chunks = read(snapshot, rest)
                continue
            if chunk is None:
                return
            if chunk.batch is not None:
                can_restart = self._search is None and chunk.end > rest.start
            if chunk.end > rest.start:
                rest, loaded, misses, counted = Span(chunk.end, rest.end), set(), 0, (tally.read, tally.pruned)
            yield chunk

    @asynccontextmanager
    async def _snapshot(self, range_id: RangeId, span: Span) -> AsyncIterator[PieceSnapshot]:
        with await self._source.scan_snapshot(range_id, span, self._ts, self._attempt, any_replica=self._attempt is None) as snapshot:
            if self._overlay.sequence is not None:
                snapshot.hide_writes_above(self._overlay.sequence)
            yield snapshot

    def _row_chunks(self, snapshot: PieceSnapshot, span: Span) -> Iterator[Chunk]:
        start = span.start
        for found in snapshot.chunks():
            end = key_after(found[0][-1])
            yield self._chunk(_merged(self._overlay, Span(start, end), *found)[1], end)
            start = end
        yield self._chunk(_merged(self._overlay, Span(start, span.end), [], [])[1], span.end)

    def _chunk(self, values: list[bytes], end: bytes) -> Chunk:
        return Chunk(self._decoded(values), sum(map(len, values)), end) if values else Chunk(None, 0, end)

    def _decoded(self, values: list[bytes]) -> pa.RecordBatch:
        return decode_batches(values, self._layouts, self._scan.columns, self._initials)

    def _block_chunks(self, snapshot: PieceSnapshot, span: Span) -> Iterator[Chunk]:
        scan = self._scan
        writes = self._overlay.clipped([span])
        columns = Columns(scan.columns, self._layouts, self._initials, dictionaries=self._for_duckdb, as_narrow=self._for_duckdb)
        if carried := scan.carried if snapshot.has_references or self._writes_references else ():
            columns = columns._replace(target=(*scan.columns, REFERENCES), unexpanded=frozenset(carried))
        bounds = [_stored_bounds(bound) for bound in scan.bounds]
        read = partial(snapshot.nearest, self._search) if self._search else snapshot.batches if self._in_order else snapshot.tables
        for batch, end, size_bytes in read(columns, (list(writes.keys), list(writes.values)), bounds, self.tally):
            if carried and batch is not None:
                batch = with_placeholders(batch, scan.columns, carried, scan.placeholder_prefix)
            yield Chunk(batch, size_bytes, end)


def _few_rows(snapshot: PieceSnapshot) -> tuple[list[bytes], list[bytes]] | None:
    keys: list[bytes] = []
    values: list[bytes] = []
    try:
        for found in snapshot.chunks(chunk_rows=LISTED_ROWS + 1):
            keys += found[0]
            values += found[1]
            if len(keys) > LISTED_ROWS:
                return None
    except IntentsFoundError:
        return None
    return keys, values


def _stored_bounds(bound: ColumnBound) -> Bounds:
    low, high = ((Decimal(side) if bound.is_decimal and side is not None else side) for side in (bound.low, bound.high))
    return Bounds(column_id=bound.column_id, low=low, high=high, values=bound.values)


def layouts_of(scan: TableScan) -> dict[int, RowLayout]:
    """Return a scan's layouts by id."""
    return {layout.layout_id: layout for layout in scan.layouts}


def initials_of(scan: TableScan) -> dict[int, Datum]:
    """Return the values, by column id, of a scan's columns in rows whose layout lacks them."""
    columns = {column.column_id: column for column in scan.columns}
    return {column_id: decode_datum(columns[column_id], stored) for column_id, stored in scan.initials if column_id in columns}


def _merged(overlay: Overlay, span: Span, keys: list[bytes], values: list[bytes]) -> tuple[list[bytes], list[bytes]]:
    """Apply the buffered writes in a span to its rows."""
    buffered = overlay.clipped([span])
    if not buffered.keys:
        return keys, values
    rows = buffered.merged(list(zip(keys, values)))
    return [key for key, _ in rows], [value for _, value in rows]


def _concatenated(batches: list[pa.RecordBatch], names: tuple[str, ...]) -> pa.RecordBatch:
    joined = batches[0] if len(batches) == 1 else pa.concat_batches(batches)
    return joined.rename_columns(list(names))


def input_table(parts: Sequence[pa.RecordBatch | pa.Table], scan: TableScan) -> pa.Table:
    """Combine a scan's rows into one input table for DuckDB.

    A last column SELECTED marks the rows that count, unless all do.  A column whose parts have different types gets its plain type.
    """
    if not parts:
        parts = [decode_batches([], layouts_of(scan), scan.columns)]
    names = list(scan.names)
    if any(part.num_columns > len(names) for part in parts):
        parts = [part if part.num_columns > len(names) else _all_selected(part) for part in parts]
        names.append(SELECTED)
    if all(isinstance(part, pa.Table) for part in parts) and len({part.schema for part in parts}) == 1:
        return pa.concat_tables(parts).rename_columns(names)
    columns = []
    for at in range(len(names)):
        found = [part.column(at) for part in parts]
        arrays = [array for each in found for array in (each.chunks if isinstance(each, pa.ChunkedArray) else (each,))]
        if len({each.type for each in found}) > 1:
            arrays = [_plain(array) for array in arrays]
        # Tables whose rows were all filtered out have no chunks.
        columns.append(pa.chunked_array(arrays or [_plain(pa.nulls(0, found[0].type))]))
    return pa.Table.from_arrays(columns, names)


def _all_selected(part: pa.RecordBatch | pa.Table) -> pa.Table:
    return pa.table([*part.columns, pa.repeat(pa.scalar(True), part.num_rows)], names=[*part.schema.names, SELECTED])


def _plain(array: pa.Array) -> pa.Array:
    if pa.types.is_dictionary(array.type):
        return array.dictionary_decode()
    return as_wide_type(array)
