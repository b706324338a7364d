"""Divides a scan of an index into regions.  A region is a block with the newer rows over it, or rows between two blocks.

    directory of blocks          ──▶ one region for each block, and for each gap                     (`Region`)
    DELTA, the txn's own writes  ──▶ which rows of the block are visible, which rows replace them or are new   (`overlay`)

A block is not read if its zones prove that no row is within the scan's bounds.  The rows over it are still returned.
In a dead span the delta is not read, and no row of a block is visible.

Not here: reading columns (`merge`).
"""

from bisect import bisect_left
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, NamedTuple

import numpy as np
import numpy.typing as npt

from dsdb.storage import mvcc
from dsdb.storage.columnar.blocks.block import Blocks
from dsdb.storage.columnar.blocks.runs import as_of
from dsdb.storage.columnar.caches.column_cache import MergedDelta, merged_bytes
from dsdb.storage.columnar.caches.dead_spans import KnownDeadSpans
from dsdb.storage.columnar.caches.write_tracker import Segment
from dsdb.storage.columnar.format.chunk import Patch
from dsdb.storage.columnar.format.directory_entry import BlockEntry, Bounds, may_match
from dsdb.storage.columnar.scans.overlay import Layer, LayerStream, VersionPicker, cut_layer, merge_layers, value_bytes
from dsdb.storage.columnar.scans.skipping import Skipping
from dsdb.storage.encoding.references import FLAG
from dsdb.storage.engine.cache_misses import Place
from dsdb.storage.errors import CorruptionError
from dsdb.storage.keys import Span, key_after
from dsdb.storage.versions import View, user_key_of

Places = npt.NDArray[np.int64]

DELTA_CHUNK_ROWS = 4096
KEPT_ROWS_MAX = 4 * DELTA_CHUNK_ROWS
"""Regions with up to this number of rows over a block are cached.  With more rows the block will be folded soon."""
REGION_BYTES = 4 << 20
"""Bytes of rows over a block that end a region, because one step decodes all of them."""
NO_WRITES: Layer = ([], [])


class DecodedColumns(dict[Any, Patch]):
    """Columns of the rows over a block, by their forms.  It owns the region's values in the cache, which needs a weak reference."""

    __slots__ = ("__weakref__",)


class Region(NamedTuple):
    """A span of keys with at most one block: the block's visible rows, and the newer rows over them."""

    entry: BlockEntry | None
    rows: Places | slice
    """Positions of the visible current rows of the block, ascending, without the replaced and deleted ones.  If it is a slice, all rows in
    it are visible or replaced."""
    over: Layer
    """Newer rows over the block, without deletions."""
    places: Places
    """For each row over the block, the number of current rows with a lower key."""
    is_replacing: bool
    """Whether each row over the block replaces one in `rows`, which then is a slice."""
    end: bytes
    """End of the region's span."""
    decoded: DecodedColumns | None = None
    """Decoded columns of the rows over the block.  None if the region is not cached."""

    @property
    def block_row_count(self) -> int:
        """Number of rows of the block that are visible or replaced."""
        return self.rows.stop - self.rows.start if isinstance(self.rows, slice) else len(self.rows)

    @property
    def is_whole(self) -> bool:
        """Whether the region has exactly the keys of the block's current rows."""
        if self.entry is None or not isinstance(self.rows, slice):
            return False
        return self.block_row_count == self.entry.rows and (self.is_replacing or not self.over[0])

    @property
    def row_count(self) -> int:
        """Number of visible rows."""
        return self.block_row_count if self.is_replacing else self.block_row_count + len(self.over[0])

    def order(self) -> Places:
        """Return the key order of the rows, as positions in the list of the block's rows followed by the rows over it."""
        assert not isinstance(self.rows, slice)
        # A row over the block goes before the first row of the block that is not below it.  They never have the same key.
        return np.argsort(np.concatenate([self.rows * 2 + 1, self.places * 2]), kind="stable")


_EMPTY = slice(0, 0)


class Request(NamedTuple):
    """The parameters of a scan, except its columns."""

    span: Span
    view: View
    writes: Layer = NO_WRITES
    """The txn's own buffered writes, which are not intents yet, in key order."""
    bounds: Sequence[Bounds] = ()
    delta_rows: int = DELTA_CHUNK_ROWS
    """Number of entries of the delta to read at once, and approximate limit of rows over a block in one region."""
    tally: "ScanCounts | None" = None
    dead: KnownDeadSpans | None = None
    """The dead spans of the state that is read; None: the scan reads all versions."""
    has_references: bool = False
    """The reader expects rows that refer to large values (`expansion`).  Any other would take these values for NULL."""
    missed: list[Place] | None = None
    """Where a scan that returns its rows at the end notes what it lacks from a slow disk.  The caller loads that before the next step."""
    pauses: bool = False
    """End a step after each chunk of the delta, because it may have waited for a slow disk.  The guard turns pauses on later too."""


class ScanCounts:
    """Counts the blocks that a scan read and pruned."""

    def __init__(self) -> None:
        self.read = 0
        self.pruned = 0
        """Blocks without a current row within the bounds."""

    def count(self, *, is_wanted: bool) -> None:
        """Count one block."""
        self.read += is_wanted
        self.pruned += not is_wanted


def regions(blocks: Blocks, request: Request) -> Iterator[Region | None]:
    """Yield the regions of a span in order, including empty ones, and None for a pause.  Raises IntentsFoundError and CorruptionError."""
    span = request.span
    if span.is_empty:
        return
    at = span.start
    for entry in blocks.entries(span):
        end = min(key_after(entry.last_key), span.end)
        yield from _block_and_gap(blocks, entry, request._replace(span=Span(at, end), writes=cut_layer(request.writes, at, end)))
        at = end
    if at < span.end:
        yield from _block_and_gap(blocks, None, request._replace(span=Span(at, span.end), writes=cut_layer(request.writes, at, span.end)))


def _block_and_gap(blocks: Blocks, entry: BlockEntry | None, request: Request) -> Iterator[Region | None]:
    """Yield the regions of a span with one block at its end, or with none.  They come from the cache, or are merged and then cached."""
    cache, (start, end), ts = blocks.scan_cache, request.span, request.view.ts
    is_wanted = entry is None or (entry.rows > 0 and may_match(entry, request.bounds))
    if request.tally is not None and entry is not None and entry.rows:
        request.tally.count(is_wanted=is_wanted)
    segment: Segment | None = None
    if cache is not None and not request.writes[0] and (entry is None or (start <= entry.first_key and entry.last_key < end)):
        segment = cache.writes.segment(start, end, entry)
    if cache is None or segment is None:
        yield from _merge(blocks, entry, request, VersionPicker(request.view))
        return
    kept: Sequence[Region] | None = cache.merged(segment, blocks.number, ts)
    if kept is not None:
        yield from kept if is_wanted else map(without_block, kept)
        return
    yield from _merge_and_keep(blocks, entry, request, segment, is_wanted=is_wanted)


def _merge_and_keep(
    blocks: Blocks, entry: BlockEntry | None, request: Request, segment: Segment, *, is_wanted: bool
) -> Iterator[Region | None]:
    """Yield the regions of a segment that the cache lacks, and cache them if later scans would find the same."""
    cache, ts = blocks.scan_cache, request.view.ts
    assert cache is not None, "the segment is one of its own"
    may_keep, picker, rows, size_bytes = is_wanted and (entry is None or entry.max_ts <= ts), VersionPicker(request.view), 0, 0
    made: list[Region] = []
    for region in _merge(blocks, entry, request, picker):
        if region is None:
            yield None
            continue
        if not is_wanted and entry is not None and entry.rows and entry.max_ts <= ts and picker.is_plain and not picker.newest:
            # Nothing lies over the pruned block, so its region is known without reading it.  The next scan need not look again.
            whole = region._replace(rows=slice(0, entry.rows), decoded=DecodedColumns())
            cache.keep_merged(segment, blocks.number, MergedDelta(picker.newest, [whole], merged_bytes(*region.over)))
        rows += len(region.over[0])
        may_keep = may_keep and rows <= KEPT_ROWS_MAX
        if may_keep:
            region = region._replace(decoded=DecodedColumns())
            made.append(region)
            size_bytes += merged_bytes(*region.over)
        yield region
    if may_keep and picker.is_plain:
        cache.keep_merged(segment, blocks.number, MergedDelta(picker.newest, made, size_bytes))


def without_block(region: Region) -> Region:
    """Return a region without its pruned block.  It has no cached columns, because those of the whole region do not fit."""
    places = np.zeros(len(region.over[0]), np.int64)
    return region._replace(entry=None, rows=_EMPTY, places=places, is_replacing=False, decoded=None)


def _merge(blocks: Blocks, entry: BlockEntry | None, request: Request, picker: VersionPicker) -> Iterator[Region | None]:
    stream = LayerStream(_picked(blocks, request, picker), request.writes)
    at, end = request.span
    for over in stream.below(end if entry is None else entry.first_key):
        at = key_after(over[0][-1])
        yield _gap_region(over, at)
        if request.pauses or blocks.reader.guard.is_on:
            yield None
    if entry is None:
        yield _gap_region(NO_WRITES, end)
        return
    # A block with many rows over it gives several regions, so that their size is bounded.
    over = NO_WRITES
    for piece in stream.below(end):
        if len(over[0]) >= request.delta_rows or (over[0] and value_bytes(over) >= REGION_BYTES):
            span = Span(at, key_after(over[0][-1]))
            yield _block_region(blocks, entry, request, span, over)
            at, over = span.end, NO_WRITES
        over = (over[0] + piece[0], over[1] + piece[1]) if over[0] else piece
        if request.pauses or blocks.reader.guard.is_on:
            yield None
    yield _block_region(blocks, entry, request, Span(at, end), over)


def _picked(blocks: Blocks, request: Request, picker: VersionPicker) -> Iterator[Layer]:
    span, ts, known = request.span, request.view.ts, request.dead
    source: mvcc.EntrySource = mvcc.entries
    parts: Iterable[Span] = (span,)
    if known is not None:
        source, parts = Skipping(known, blocks, ts).entries, known.remaining(span, ts)
        for dead in known.within(span, ts):
            picker.note_skipped(dead.since)
    for part in parts:
        for keys, stored in source(blocks.reader, part, reverse=False, chunk_rows=request.delta_rows):
            yield picker.take(keys, stored)


def _gap_region(over: Layer, end: bytes) -> Region:
    """Return a region of rows between two blocks."""
    keys, values = _without_deleted(over)
    return Region(None, _EMPTY, (keys, values), np.zeros(len(keys), np.int64), False, end)


def _without_deleted(layer: Layer) -> Layer:
    keys, values = layer
    if None not in values:
        return layer
    return [key for key, value in zip(keys, values) if value is not None], [value for value in values if value is not None]


def _block_region(blocks: Blocks, entry: BlockEntry, request: Request, span: Span, over: Layer) -> Region:
    """Return a region of a block: its visible rows in a span, and the rows over them."""
    if request.view.ts < entry.max_ts:
        entry = as_of(entry, request.view.ts)
    if entry.layouts and entry.layouts[-1].layout_id >= FLAG and not request.has_references:
        raise CorruptionError(f"the block at key {entry.last_key.hex()} refers to large values, but its range lists none for the index")
    is_past = request.view.ts < entry.max_ts
    is_wanted = entry.rows > 0 and may_match(entry, request.bounds)
    is_whole = span.start <= entry.first_key and entry.last_key < span.end
    dead = _dead_rows(blocks, entry, request, span) if is_wanted else []
    if not is_past and not (is_wanted and (over[0] or dead or not is_whole)):
        # The block's keys need not be read.
        keys, values = _without_deleted(over)
        rows = slice(0, entry.rows) if is_wanted else _EMPTY
        return Region(entry, rows, (keys, values), np.zeros(len(keys), np.int64), False, span.end)
    seen = np.zeros(entry.rows, np.bool_)
    low, high = blocks.lower(entry, span.start), blocks.lower(entry, span.end)
    seen[low:high] = True
    if is_past:
        if entry.rows:
            seen &= blocks.versions(entry) <= np.uint64(request.view.ts)
        over = merge_layers(_older(blocks, entry, request.view, span, seen), over)
    places, found = np.zeros(len(over[0]), np.int64), np.zeros(len(over[0]), np.bool_)
    if entry.rows and over[0]:
        places, found = blocks.keys(entry).find(over[0])
    if not is_wanted:
        seen[:] = False
    elif not is_past and not dead and bool(found.all()) and None not in over[1]:
        return Region(entry, slice(low, high), over, places, True, span.end)
    seen[places[found]] = False
    for rows in dead:
        seen[rows] = False
    live = np.fromiter([value is not None for value in over[1]], np.bool_, len(over[1]))
    return Region(entry, np.flatnonzero(seen), _without_deleted(over), places[live], False, span.end)


def _dead_rows(blocks: Blocks, entry: BlockEntry, request: Request, span: Span) -> list[slice]:
    """Return the positions of a block's current rows in dead spans.  The scan has not read the tombstones that hide them."""
    if request.dead is None:
        return []
    within = request.dead.within(span.clipped(Span(entry.first_key, key_after(entry.last_key))), request.view.ts)
    found = (slice(blocks.lower(entry, dead.start), blocks.lower(entry, dead.end)) for dead in within)
    return [rows for rows in found if rows.start < rows.stop]


def _older(blocks: Blocks, entry: BlockEntry, view: View, span: Span, seen: npt.NDArray[np.bool_]) -> Layer:
    """Return the rows that a read in the past sees in a block's history: those whose current row is too new."""
    picker = VersionPicker(View(view.ts))
    keys, stored = blocks.history(entry)
    begin, end = (bisect_left(keys, bound, key=user_key_of) for bound in span)
    if begin == end:
        return NO_WRITES
    layer = picker.take(keys[begin:end], stored[begin:end])
    if not len(seen) or not layer[0]:
        return layer
    places, found = blocks.keys(entry).find(layer[0])
    hidden = found & seen[np.minimum(places, entry.rows - 1)]
    wanted = np.flatnonzero(~hidden).tolist()
    return [layer[0][at] for at in wanted], [layer[1][at] for at in wanted]
