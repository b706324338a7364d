"""A bulk scan of a span from an engine snapshot, after the leaseholder has checked the span once."""

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from types import TracebackType

from msgspec.structs import replace

from dsdb.kv.errors import KvError
from dsdb.large_imports import deferrable_imports
from dsdb.storage.columnar.blocks.block import Blocks, SnapshotBlocks
from dsdb.storage.columnar.caches.dead_spans import KnownDeadSpans
from dsdb.storage.columnar.format.directory_entry import Bounds
from dsdb.storage.columnar.rows import DeltaRows, FoldedRows, Rows
from dsdb.storage.columnar.scans.duckdb_scan import scan_tables
from dsdb.storage.columnar.scans.merge import Columns, Step, scan_steps
from dsdb.storage.columnar.scans.overlay import Layer
from dsdb.storage.columnar.scans.regions import DELTA_CHUNK_ROWS, Request, ScanCounts
from dsdb.storage.columnar.scans.with_intents import WithIntents
from dsdb.storage.encoding.references import may_have_references
from dsdb.storage.engine.cache_misses import Place
from dsdb.storage.engine.port import SCAN_CHUNK_ROWS, EngineSnapshot
from dsdb.storage.errors import CorruptionError
from dsdb.storage.keys import Span
from dsdb.storage.versions import View
from dsdb.store.shared.disk_reads import DiskReads

with deferrable_imports():
    from dsdb.storage.columnar.nearest.search import Search
    from dsdb.storage.columnar.scans.expansion import expanded_chunks, expanded_positions, expanding

BLOCKS_AT_ONCE = 8
"""Blocks for which one step looks up newer versions; each holds the event loop for some 0.3 ms."""
INTENT_ROWS_AT_ONCE = 512
"""Rows of block intents that one step reads: some milliseconds, because they are built one by one."""


class SnapshotScan:
    """A scan of a span, as a context manager that releases the engine snapshot.

    Later changes of the lease or the range do not affect it, because the timestamp cache has the span, and the snapshot does not change. It
    stops at an intent of another attempt.  Then call `Store.clear_intents`, and open a new scan for the rest of the span. Corrupted data
    raises KvError, and the store checks the replica.
    """

    def __init__(
        self,
        snapshot: EngineSnapshot,
        span: Span,
        view: View,
        blocks: SnapshotBlocks,
        dead: KnownDeadSpans,
        disk: DiskReads,
        *,
        has_blocks: bool,
    ) -> None:
        """blocks: the columnar blocks of the snapshot.  dead: its dead spans.  has_blocks: the range may have some."""
        self.snapshot = snapshot
        self.disk = disk
        self.span = span
        self.view = view
        """The timestamp and attempt of the reader, and the known outcomes of foreign intents."""
        self.blocks = blocks
        self.has_blocks = has_blocks
        """Some rows may lie in columnar blocks, so `batches` is faster than `chunks`."""
        self._dead = dead
        self._at_once_max = 1 if isinstance(snapshot, WithIntents) else BLOCKS_AT_ONCE
        self.rows: Rows = FoldedRows(blocks, dead) if has_blocks else DeltaRows(snapshot, dead)
        self.has_references = False
        """Some rows may refer to large values; set by the store."""
        self.on_unreadable: Callable[[CorruptionError], KvError] | None = None
        """Set by the store."""
        self.missed: list[Place] = []
        """See `Request.missed`."""
        self.on_tables: Callable[[Columns], None] | None = None
        """Called with the columns that `tables` reads; set by the store."""

    def hide_writes_above(self, sequence: int) -> None:
        """Read the attempt's flushed writes as they were at a sequence (rule 35)."""
        self.view = replace(self.view, sequence=sequence)

    def skip_to(self, start: bytes) -> None:
        """Let later calls begin at a key of the span."""
        self.span = Span(start, self.span.end)

    def chunks(self, *, reverse: bool = False, chunk_rows: int = SCAN_CHUNK_ROWS) -> Iterator[tuple[list[bytes], list[bytes]]]:
        """Yield the keys and values that are live at the timestamp, in order, some thousand at a time.

        Raises IntentsFoundError instead of a chunk.  Earlier chunks remain valid.
        """
        chunks = self.rows.scan(self.span, self.view, reverse=reverse, chunk_rows=chunk_rows)
        return expanded_chunks(self.snapshot, chunks) if self.has_references else chunks

    def batches(self, columns: Columns, writes: Layer, bounds: Sequence[Bounds] = (), tally: ScanCounts | None = None) -> Iterator[Step]:
        """Yield the rows that are live at the timestamp as Arrow batches, in order, with the transaction's own writes applied.

        bounds: rows outside of them may be left out.  tally: counts blocks. Raises IntentsFoundError instead of a batch.  Earlier batches
        remain valid.
        """
        return self._run(partial(scan_steps, at_once_max=self._at_once_max), self._request(writes, bounds, tally), columns, in_order=True)

    def tables(self, columns: Columns, writes: Layer, bounds: Sequence[Bounds] = (), tally: ScanCounts | None = None) -> Iterator[Step]:
        """Like `batches`, but in any order.  A column may mark the selected rows (`selected.SELECTED`), which saves copying."""
        request = self._request(writes, bounds, tally)
        if request.has_references and expanded_positions(columns):
            return self.batches(columns, writes, bounds, tally)
        if self.on_tables is not None:
            self.on_tables(columns)
        return self._run(partial(scan_tables, at_once_max=self._at_once_max), request, columns, in_order=False)

    def nearest(self, search: Search, columns: Columns, writes: Layer, bounds: Sequence[Bounds], tally: ScanCounts) -> Iterator[Step]:
        """Like `batches`, but in any order, and only the rows that a search keeps."""
        return self._run(search.steps, self._request(writes, bounds, tally), columns, in_order=False)

    def _run(
        self, scan: Callable[[Blocks, Request, Columns], Iterator[Step]], request: Request, columns: Columns, *, in_order: bool
    ) -> Iterator[Step]:
        if request.has_references:
            return expanding(scan, self.blocks, request, columns, in_order=in_order)
        return scan(self.blocks, request, columns)

    def _request(self, writes: Layer, bounds: Sequence[Bounds], tally: ScanCounts | None) -> Request:
        has_references = self.has_references or may_have_references(writes[1])
        delta_rows = INTENT_ROWS_AT_ONCE if isinstance(self.snapshot, WithIntents) else DELTA_CHUNK_ROWS
        return Request(self.span, self.view, writes, bounds, delta_rows, tally, self._dead, has_references, self.missed, self.disk.is_slow)

    def __enter__(self) -> "SnapshotScan":
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None) -> None:
        self.close()
        if isinstance(error, CorruptionError) and self.on_unreadable is not None:
            raise self.on_unreadable(error) from error

    def close(self) -> None:
        """Release the engine snapshot."""
        self.snapshot.release()
