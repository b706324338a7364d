"""Scans for DuckDB.  They return whole columns of blocks, and a boolean column that marks the visible rows.

    block      c1 │ c2 │ selected        the decoded columns; if rows were only replaced, with the new values in their places
    over it    c1 │ c2 │ true            the rows over a block, if rows were inserted or deleted

    span ─▶ its regions ─▶ the arrays of each column ─▶ one table, which is cached until something in the span is written

This avoids copying the visible rows, because DuckDB filters anyway.  An update leaves most columns of a row unchanged, and their
arrays are used again.  A table has the column `selected` only if some rows are not visible: DuckDB estimates that a filter leaves a fifth
of the rows, and then may build a hash join on the wrong side.

Invariants:
- The selected rows are those of `merge.scan`, in any order.
- A cached table has exactly the rows that a new merge would return (`column_cache.Cover`).
- A table has at most TABLE_BYTES_MAX bytes that the cache lacked, and those of one more region.  The size of a range is no such limit,
  because it counts compressed bytes.
"""

from collections.abc import Generator, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import pairwise
from typing import NamedTuple

import numpy as np
import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.storage.columnar.blocks.block import Blocks
from dsdb.storage.columnar.caches.column_cache import Cover, merged_bytes
from dsdb.storage.columnar.format.chunk import Patch
from dsdb.storage.columnar.format.directory_entry import Extents
from dsdb.storage.columnar.scans.merge import (
    FEW_ROWS_MAX,
    OVERLAY_BYTES_MAX,
    REGIONS_AT_ONCE_MAX,
    Columns,
    Step,
    block_identity,
    decode_overlays,
    dictionaries_of,
    forms_of,
    region_batch,
    region_groups,
    whole_block_columns,
    whole_region_columns,
)
from dsdb.storage.columnar.scans.overlay import cut_layer, value_bytes
from dsdb.storage.columnar.scans.regions import Region, Request, ScanCounts, regions, without_block
from dsdb.storage.encoding.row_arrow import LayoutColumn, field_name
from dsdb.storage.engine.cache_misses import CacheMiss
from dsdb.storage.keys import Span, key_after
from dsdb.storage.versions import IntentsFoundError

with deferrable_imports():
    import pyarrow.compute as pc

SELECTED = "selected"
"""Name of the column that marks the visible rows.  No stored column has this name.  In a table without it all rows are visible."""
DECODED_ROWS = 4096
"""Approximate number of rows over blocks that are decoded together.  Each call costs some 0.4 ms for any number of rows."""
DECODED_REGIONS = 64
"""Regions whose rows are decoded together, at most."""
TABLE_BYTES_MAX = 32 << 20
"""Decoded bytes after which a table ends before its span.  The next scan finds these blocks in the cache, if it is large enough."""
DECODED_COLUMNS_MAX = 32
"""If a table has up to this number of columns, the second scan with other columns decodes all of them."""


_NO_EXTENTS = Extents(())


@dataclass(slots=True, weakref_slot=True, eq=False)
class SpanRows:
    """The visible rows of a span.  It owns the span's columns in the cache, which needs a weak reference."""

    regions: Sequence[Region]
    """The regions with visible rows."""
    selected: pa.ChunkedArray | None
    """Which rows are visible; None: all."""
    dictionaries: frozenset[LayoutColumn]
    """Columns that are dictionaries in all blocks."""
    cover: Cover | None
    """State of the span's segments.  These rows are valid as long as it does not change; None: they are not cached."""
    extents: Extents
    """Value ranges of the blocks' columns."""


class SpanColumn(NamedTuple):
    """One column of all regions of a span."""

    array: pa.ChunkedArray
    size_bytes: int


def scan_tables(blocks: Blocks, request: Request, columns: Columns, *, at_once_max: int = REGIONS_AT_ONCE_MAX) -> Iterator[Step]:
    """Read columns, named by `field_name`, of the rows of a span.  Each step reports its new bytes, and few have tables.

    Raises IntentsFoundError, after tables of the rows before the first such intent.  Raises CorruptionError.
    """
    for span in _cacheable_parts(blocks, request):
        yield from _scan_span(blocks, request._replace(span=span, writes=cut_layer(request.writes, *span)), columns, at_once_max)


def _cacheable_parts(blocks: Blocks, request: Request) -> list[Span]:
    """Divide a span that begins or ends within a block, so that the whole blocks between can be cached together."""
    span, (start, end) = request.span, request.span
    if blocks.scan_cache is None or request.writes[0] or blocks.scan_cache.span(span) is not None:
        return [span]
    if (first := blocks.entry_at(start)) is None or first.last_key >= end:
        return [span]
    if first.first_key < start:
        start = key_after(first.last_key)
    if (last := blocks.entry_at(end)) is not None and last.first_key < end:
        end = next((key_after(each.last_key) for each in blocks.entries(Span(start, last.first_key), reverse=True)), start)
    return [Span(*pair) for pair in pairwise([span.start, start, end, span.end]) if pair[0] < pair[1]] if start < end else [span]


def _scan_span(blocks: Blocks, request: Request, columns: Columns, at_once_max: int) -> Iterator[Step]:
    """Do as `scan_tables`, with one table unless it would be too large."""
    begin, conflict = request.span.start, None
    rows = _cached_rows(blocks, request)
    if rows is None and request.bounds and _has_cached_regions(blocks, request):
        # Cached without the bounds, the span serves all later scans, which then need not visit each block.
        unbounded, every, pieces = request._replace(bounds=(), tally=None), list[Region](), list[tuple[int, pa.Array | None]]()
        yield from _collect_regions(blocks, unbounded, at_once_max, every, pieces)
        _combine(blocks, unbounded, every, pieces, is_whole=True)
        rows = _cached_rows(blocks, request)
    if rows is None:
        found: list[Region] = []
        seen: list[tuple[int, pa.Array | None]] = []
        try:
            yield from _collect_regions(blocks, request, at_once_max, found, seen)
        except IntentsFoundError as error:
            conflict = error
        rows = _combine(blocks, request, found, seen, is_whole=conflict is None)
    end = request.span.end if conflict is None else found[-1].end if found else begin
    if rows.regions:
        yield from _TableBuilder(blocks, request, rows, columns).steps(end)
    else:
        yield Step(None, end)
    if conflict is not None:
        raise conflict


def _collect_regions(
    blocks: Blocks, request: Request, at_once_max: int, found: list[Region], seen: list[tuple[int, pa.Array | None]]
) -> Iterator[Step]:
    """Append the regions of a span, and their pieces.  After a miss, resume at the end of a block, where segments of the cache begin."""
    (begin, end), tally = request.span, request.tally or ScanCounts()
    checkpoint = (begin, 0, 0, tally.read, tally.pruned)
    while True:
        try:
            for chosen in region_groups(regions(blocks, request), at_once_max):
                found += chosen
                seen += [piece for region in chosen for piece in _pieces_of(region)]
                if chosen and (last := chosen[-1]).entry is not None and last.end > last.entry.last_key:
                    checkpoint = (last.end, len(found), len(seen), tally.read, tally.pruned)
                yield Step(None, begin)
            return
        except CacheMiss as miss:
            _note_miss(request, miss)
        start, region_count, piece_count, tally.read, tally.pruned = checkpoint
        del found[region_count:], seen[piece_count:]
        request, at_once_max = request._replace(span=Span(start, end)), 1  # so that each block ends a group
        yield Step(None, begin)


def _has_cached_regions(blocks: Blocks, request: Request) -> bool:
    cover = None if blocks.scan_cache is None or request.writes[0] else blocks.scan_cache.cover(request.span, blocks.number)
    return cover is not None and request.view.ts >= cover.newest


def _note_miss(request: Request, miss: CacheMiss) -> None:
    if request.missed is None:
        raise miss
    request.missed.extend(miss.places)


def span_regions(blocks: Blocks, request: Request) -> Iterator[Region]:
    """Yield the regions of a span as `regions` does, without pauses and perhaps without the empty ones, and cache them together."""
    if (rows := _cached_rows(blocks, request)) is not None:
        yield from rows.regions
        return
    found: list[Region] | None = []
    for region in filter(None, regions(blocks, request)):
        found = None if found is None or region.decoded is None else [*found, region]
        yield region
    if found:
        _combine(blocks, request, found, [piece for region in found for piece in _pieces_of(region)], is_whole=True)


def _cached_rows(blocks: Blocks, request: Request) -> SpanRows | None:
    """Return the cached rows of a span, without the blocks that the bounds exclude; None if the span was written since or is not cached."""
    cache = blocks.scan_cache
    if cache is None or request.writes[0]:
        return None
    found: SpanRows | None = cache.span(request.span)
    if found is None or found.cover is None or not found.cover.is_same(blocks.number, request.view.ts):
        return None
    entries = found.extents.entries
    excluded = {entries[at].last_key for at in found.extents.excluded(request.bounds)}
    if request.tally is not None:
        request.tally.pruned += len(excluded)
        request.tally.read += len(entries) - len(excluded)
    if not excluded:
        return found
    left = [without_block(region) if region.entry is not None and region.entry.last_key in excluded else region for region in found.regions]
    return _combine(blocks, request, left, [piece for region in left for piece in _pieces_of(region)], is_whole=False)


def _combine(
    blocks: Blocks, request: Request, found: Sequence[Region], seen: Sequence[tuple[int, pa.Array | None]], *, is_whole: bool
) -> SpanRows:
    """Combine the regions of a span.  The result is cached if all regions are cached, and the bounds excluded no block."""
    selected = _selection(seen)
    entries = [region.entry for region in found if region.entry is not None and region.entry.rows]
    rows = SpanRows([region for region in found if region.row_count], selected, dictionaries_of(entries), None, _NO_EXTENTS)
    cache = blocks.scan_cache
    if not is_whole or cache is None or any(region.decoded is None for region in found):
        return rows
    cover = cache.cover(request.span, blocks.number)
    if cover is None or request.view.ts < cover.newest:
        return rows
    extents = Extents([segment.entry for segment in cover.segments if segment.entry is not None and segment.entry.rows])
    if extents.excluded(request.bounds):
        return rows
    rows = replace(rows, cover=cover, extents=extents)
    cache.keep_span(request.span, rows, cover, sum(merged_bytes(*region.over) for region in found))
    return rows


def _selection(seen: Sequence[tuple[int, pa.Array | None]]) -> pa.ChunkedArray | None:
    """Join the masks of regions, each given with its number of rows; None if all rows are visible."""
    if all(mask is None for _, mask in seen):
        return None
    all_seen = pa.repeat(pa.scalar(True), max(rows for rows, _ in seen))
    return pa.chunked_array([all_seen.slice(0, rows) if mask is None else mask for rows, mask in seen])


def _portions(found: Sequence[Region]) -> Iterator[Sequence[Region]]:
    """Divide regions into portions whose rows over blocks are decoded together."""
    begin = rows = size_bytes = 0
    for at, region in enumerate(found, 1):
        if region.over[0]:
            rows += len(region.over[0])
            size_bytes += value_bytes(region.over)
        if rows >= DECODED_ROWS or size_bytes >= OVERLAY_BYTES_MAX or at - begin >= DECODED_REGIONS or at == len(found):
            yield found[begin:at]
            begin, rows, size_bytes = at, 0, 0


def _is_overlaid(region: Region) -> bool:
    """Return whether the rows over a block are written into its columns."""
    return _has_base(region) and region.is_whole and bool(region.over[0])


def _unchanged_rows(region: Region) -> slice | None:
    """Return the rows of a region if they are many successive rows of its block, as at the ends of a span."""
    is_plain = region.entry is not None and not region.over[0] and region.block_row_count > FEW_ROWS_MAX
    return region.rows if is_plain and isinstance(region.rows, slice) else None


def _has_base(region: Region) -> bool:
    """Return whether the table includes the block's own columns, because some of its rows are visible."""
    return region.decoded is not None and region.entry is not None and region.row_count > len(region.over[0])


def _pieces_of(region: Region) -> Iterator[tuple[int, pa.Array | None]]:
    """Yield, for each piece of a region in the table, its number of rows, and which of them are visible (None: all)."""
    if region.decoded is None:
        if region.row_count:
            yield region.row_count, None
        return
    if _has_base(region):
        assert region.entry is not None
        rows = region.entry.rows
        if region.is_whole:
            yield rows, None
            return
        seen = np.zeros(rows, np.bool_)
        seen[region.rows] = True
        if region.is_replacing:
            seen[region.places] = False
        yield rows, pa.array(seen)
    if region.over[0]:
        yield len(region.over[0]), None


class _NewColumns:
    """The columns that the cache lacks, for the regions of one table."""

    def __init__(self, count: int) -> None:
        self.pieces: list[list[pa.Array]] = [[] for _ in range(count)]
        self.sizes = [0] * count
        self.over_sizes = [0] * count
        """Bytes of each column that no block or region in the cache accounts for."""
        self.decoded_bytes = 0

    def add(self, region: Region, over: Sequence[Patch], made: Sequence[Sequence[pa.Array]], *, is_decoded: bool) -> int:
        """Add the columns of each piece of a region.  Return their bytes."""
        before = sum(self.sizes)
        for arrays in made:
            for at, array in enumerate(arrays):
                self.pieces[at].append(array)
                self.sizes[at] += array.nbytes
        if not _is_overlaid(region):
            for at, patch in enumerate(over):
                self.over_sizes[at] += patch.values.nbytes
        added = sum(self.sizes) - before
        self.decoded_bytes += added if is_decoded else 0
        return added


class _TableBuilder:
    """Builds the tables of a span from its cached and newly decoded columns."""

    def __init__(self, blocks: Blocks, request: Request, rows: SpanRows, columns: Columns) -> None:
        self._blocks = blocks
        self._request = request
        self._rows = rows
        self._columns = columns
        self._dictionaries = self._dictionaries_among(columns.target)
        self._forms = forms_of(blocks, columns, self._dictionaries)
        self._found = [self._cached_column(form) for form in self._forms]
        self._missing = [at for at, column in enumerate(self._found) if column is None]
        self._new = _NewColumns(len(self._missing))
        self._reached = request.span.start
        """The end of the tables so far."""
        self._rows_given = 0

    def _dictionaries_among(self, target: Sequence[LayoutColumn]) -> frozenset[int]:
        return frozenset(column.column_id for column in target if self._columns.dictionaries and column in self._rows.dictionaries)

    def _cached_column(self, form: int) -> SpanColumn | None:
        cache = self._blocks.scan_cache
        return None if self._rows.cover is None or cache is None else cache.span_column(self._rows, form)

    def steps(self, end: bytes) -> Iterator[Step]:
        """Yield the steps of the span, whose last table ends at a key."""
        cached_bytes = sum(column.size_bytes for column in self._found if column is not None)
        if self._missing:
            yield from self._build_missing()
        if self._rows_given:
            yield Step(self._take_part(), end, cached_bytes)
            return
        self._keep_built()
        yield Step(self._table([column.array for column in self._found if column is not None], self._rows.selected), end, cached_bytes)

    def _build_missing(self) -> Iterator[Step]:
        """Build the columns that are not cached, some regions in each step.  Yield all tables but the last."""
        part = self._columns._replace(target=[self._columns.target[at] for at in self._missing])
        forms, size_bytes = [self._forms[at] for at in self._missing], 0
        for chosen in _portions(self._rows.regions):
            for region, over in zip(chosen, self._over(chosen, part)):
                made, is_decoded = yield from self._loaded_pieces(region, over, part, forms)
                size_bytes += self._new.add(region, over, made, is_decoded=is_decoded)
                if is_decoded:
                    is_full = self._new.decoded_bytes >= TABLE_BYTES_MAX and region is not self._rows.regions[-1]
                    self._reached = region.end if is_full else self._reached
                    yield Step(self._take_part() if is_full else None, self._reached, size_bytes)
                    size_bytes = 0
            yield Step(None, self._reached, size_bytes)
            size_bytes = 0

    def _loaded_pieces(
        self, region: Region, over: Sequence[Patch], part: Columns, forms: Sequence[int]
    ) -> Generator[Step, None, tuple[list[Sequence[pa.Array]], bool]]:
        """Do as `_pieces`, with an empty step after each miss, so that the caller can load what is missing."""
        while True:
            try:
                return self._pieces(region, over, part, forms)
            except CacheMiss as miss:
                _note_miss(self._request, miss)
            yield Step(None, self._reached)

    def _take_part(self) -> pa.Table:
        """Return the table of the regions that were built since the last one, and forget their columns."""
        built = dict(zip(self._missing, map(pa.chunked_array, self._new.pieces)))
        rows = slice(self._rows_given, self._rows_given + len(built[self._missing[0]]))
        self._new, self._rows_given = _NewColumns(len(self._missing)), rows.stop
        arrays = [built[at] if column is None else column.array[rows] for at, column in enumerate(self._found)]
        return self._table(arrays, None if self._rows.selected is None else self._rows.selected[rows])

    def _keep_built(self) -> None:
        """Join the pieces of each new column, and cache it if the rows of the span are cached."""
        if not self._missing:
            return
        bases = [
            id(region.decoded) if _is_overlaid(region) else block_identity(region.entry)
            for region in self._rows.regions
            if region.entry is not None and _has_base(region)
        ]
        for at, found, size_bytes, over_bytes in zip(self._missing, self._new.pieces, self._new.sizes, self._new.over_sizes):
            column = self._found[at] = SpanColumn(pa.chunked_array(found), size_bytes)
            if self._rows.cover is not None and self._blocks.scan_cache is not None:
                self._blocks.scan_cache.keep_span_column(self._rows, self._forms[at], column, over_bytes, bases)

    def _over(self, chosen: Sequence[Region], part: Columns) -> list[list[Patch]]:
        """Decode the rows over the blocks of some regions.  The second scan of a region decodes all its columns."""
        if any(region.decoded for region in chosen):
            known = [layout.columns for _, layout in sorted(part.layouts.items()) if set(self._columns.target) <= set(layout.columns)]
            if known and len(known[-1]) <= DECODED_COLUMNS_MAX:
                decode_overlays(chosen, part._replace(target=known[-1]), self._dictionaries_among(known[-1]))
        return decode_overlays(chosen, part, self._dictionaries)

    def _pieces(self, region: Region, over: Sequence[Patch], part: Columns, forms: Sequence[int]) -> tuple[list[Sequence[pa.Array]], bool]:
        """Return the columns of each piece of a region, as in `_pieces_of`, and whether columns of its block had to be decoded."""
        if region.decoded is None and (rows := _unchanged_rows(region)) is not None:
            assert region.entry is not None
            arrays, is_decoded = whole_block_columns(self._blocks, region.entry, part, self._dictionaries, forms)
            return [[array[rows] for array in arrays]], is_decoded
        if region.decoded is None:
            return [region_batch(self._blocks, region, over, part, self._dictionaries).columns], True
        pieces, is_decoded = [], False
        if _has_base(region):
            assert region.entry is not None
            if _is_overlaid(region):
                arrays, is_decoded = whole_region_columns(self._blocks, region, over, part, self._dictionaries, forms)
                return [arrays], is_decoded
            arrays, is_decoded = whole_block_columns(self._blocks, region.entry, part, self._dictionaries, forms)
            pieces.append(arrays)
        if over:
            pieces.append([patch.values for patch in over])
        return pieces, is_decoded

    def _table(self, arrays: Sequence[pa.ChunkedArray], selected: pa.ChunkedArray | None) -> pa.Table:
        """Return a table, with the column `selected` if some rows of the span are not visible."""
        names = [field_name(column.column_id) for column in self._columns.target]
        return pa.Table.from_arrays(arrays, names) if selected is None else pa.Table.from_arrays([*arrays, selected], [*names, SELECTED])


def selected_row_count(part: pa.RecordBatch | pa.Table) -> int:
    """Return the number of visible rows of a table."""
    if SELECTED not in part.schema.names:
        count: int = part.num_rows
    else:
        count = pc.sum(part.column(SELECTED)).as_py()
    return count
