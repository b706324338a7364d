"""Reads of blocks: entries of the directory, keys, columns and history.

A *row* of a block is a position among all its current rows in key order.  For a block of several runs, the first use of such a position
reads all its keys.  So readers of few rows ask `each_run` in turn, which loads single pages.  A *row* of a run is a position among all
rows of the run, including those that have ended.

Invariants:
- A damaged entry and a missing chunk or one of the wrong size raise CorruptionError before they are used.  So does a wrong checksum, if
  `checks_sums` is set.
- Cached data is the same as the stored data.  Entries are cached by their bytes, and chunks by last key, generation and checksum.

A block's entry and chunks must come from one state.  So a reader that pauses, or runs in another thread, takes `SnapshotBlocks`.
"""

from bisect import bisect_right
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from itertools import chain, starmap
from typing import Any, NamedTuple, cast

import msgspec
import numpy as np
import numpy.typing as npt
import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.storage.columnar.blocks.row_builder import FEW_ROWS, RowBuilder
from dsdb.storage.columnar.caches.column_cache import ColumnCache
from dsdb.storage.columnar.format.chunk import Chunk, Patch, decode_numbers
from dsdb.storage.columnar.format.directory_entry import (
    ENDINGS_SLOT,
    FIRST_ROW_PAGE_SLOT,
    HISTORY_SLOT,
    KEYS_SLOT,
    LAYOUTS_SLOT,
    PAGE_STEP,
    VERSIONS_SLOT,
    BlockEntry,
    Zone,
    check_chunk,
    chunk_key,
    decode_entry,
    mark_at,
)
from dsdb.storage.columnar.format.history import History, decode_history, history_of, joined
from dsdb.storage.columnar.format.key_run import KeyRun, Places, encode_keys
from dsdb.storage.columnar.format.packed_keys import PackedKeys
from dsdb.storage.columnar.format.pages import ONE_PAGE, Page, concatenated
from dsdb.storage.datum import Datum
from dsdb.storage.encoding.row_arrow import LayoutColumn, arrow_type, as_narrow_type, cast_array, repeated
from dsdb.storage.engine.port import EngineSnapshot, Family, Reader
from dsdb.storage.errors import CorruptionError
from dsdb.storage.keys import KEY_MAX, Span
from dsdb.storage.timestamp import MAX_TIMESTAMP, MIN_TIMESTAMP, Timestamp

with deferrable_imports():
    import pyarrow.compute as pc

    from dsdb.storage.columnar.format.row_pages import RowPage, decode_row_page

INDEX, BLOCK = Family.INDEX, Family.BLOCK
_HISTORY_ROW_BYTES = 100
"""Memory of a version in a decoded history, besides its bytes."""
ROW_OBJECTS, _PAGE_OBJECTS = 3, 10
"""Python objects of a cached row, and those of a row page besides its rows."""


class RunPages(msgspec.Struct, gc=False):
    """The pages of one run that reads have needed so far.  They are one value of the cache, so a read looks them up once."""

    keys: dict[int, KeyRun] = {}
    """By number."""
    pages: dict[int, Page] = {}
    """Of versions and columns, by slot."""
    builders: dict[int, RowBuilder] = {}
    """By the place of the layout."""
    size_bytes: int = 512


class EndedRows(NamedTuple):
    """Which rows of a run have ended."""

    numbers: npt.NDArray[np.uint8]
    """For each row, the number of its ending, from 1 on; 0 if it is current."""
    live: Places
    """The current rows."""


class Blocks:
    """The blocks in one state of the engine."""

    hides_rows = False
    """Whether `live_between` leaves out more than the ended rows."""

    def __init__(self, reader: Reader, cache: ColumnCache | None = None, *, checks_sums: bool = False, number: int | None = None) -> None:
        """number: the write number (`WriteTracker`) before the engine snapshot was made, for scans that use cached merges."""
        self.reader = reader
        self.number = 0 if number is None else number
        self.scan_cache = None if number is None else cache
        """The cache, for data that depends on the newest rows; None if the state has no write number."""
        self._cache = cache
        self._checks_sums = checks_sums
        """Whether to check the checksums of chunks, which takes a sixth of a scan.  Writers of blocks do.  Readers rely on the checksums of
        the engine, as they do for rows."""
        self._last: tuple[BlockEntry, RunPages] | None = None
        """The run that was read last."""

    @property
    def cache(self) -> ColumnCache | None:
        """The cache, for data that depends on a block alone."""
        return self._cache

    def checked(self) -> "Blocks":
        """Return the same blocks with an empty cache of their own, and with all checksums checked."""
        return Blocks(self.reader, ColumnCache(), checks_sums=True)

    # ---- The directory ----

    def entry_at(self, key: bytes) -> BlockEntry | None:
        """Return the block with the least last key at or above a key.  No other block can hold the key, but this one may begin after it."""
        found = self.reader.first(INDEX, key, KEY_MAX)
        return None if found is None else self._decoded(*found)

    def entries(self, span: Span, *, reverse: bool = False) -> Iterator[BlockEntry]:
        """Yield the blocks that may hold keys of a span, in ascending or descending order."""
        if span.is_empty:
            return
        # Most spans are short, or their readers stop early, so the block at the near end is found by one seek.
        start, end = span
        near = self.entry_at(end if reverse else start)
        if near is not None and near.first_key < end:
            yield near
            if near.first_key <= start if reverse else near.last_key >= end:
                return
            start = start if reverse else near.last_key + b"\x00"
        elif not reverse:
            return
        for keys, stored in self.reader.scan(INDEX, start, end, reverse=reverse, chunk_rows=64):
            yield from map(self._decoded, keys, stored)
        if not reverse and (straddling := self.entry_at(end)) is not None and straddling.first_key < end:
            yield straddling

    def _decoded(self, key: bytes, stored: bytes) -> BlockEntry:
        return decode_entry(key, stored) if self._cache is None else self._cache.entry(key, stored)

    def _cached(self, entry: BlockEntry, name: Hashable) -> Any:
        return None if self._cache is None else self._cache.part(entry, name)

    def _kept[T](self, entry: BlockEntry, name: Hashable, part: T, size_bytes: int) -> T:
        if self._cache is not None:
            self._cache.keep_part(entry, name, part, size_bytes)
        return part

    # ---- Pages ----

    def rows_of(self, run: BlockEntry, keys: Sequence[bytes]) -> tuple[list[int], list[int]]:
        """Return the positions of those keys that a run has, and their rows, also if these have ended."""
        places, rows, pages, shift = [], [], self._pages_of(run).keys, run.shifts.get(KEYS_SLOT, 0)
        for place, key in enumerate(keys):
            number = bisect_right(run.fences, key)
            if (row := (pages.get(number) or self._key_page(run, number)[0]).row_of(key)) is not None:
                places.append(place)
                rows.append((number << shift) + row)
        return places, rows

    def lower(self, entry: BlockEntry, bound: bytes) -> int:
        """Return the number of current rows below a bound."""
        if bound <= entry.first_key or not entry.rows:
            return 0
        if entry.last_key < bound:
            return entry.rows
        if entry.runs:
            return sum([self._live_below(run, self.lower(run, bound)) for run in entry.runs])
        keys, first = self._key_page(entry, bisect_right(entry.fences, bound))
        return first + keys.lower(bound)

    def _live_below(self, run: BlockEntry, row: int) -> int:
        return int(self.ended(run).live.searchsorted(row)) if run.endings else row

    def live_between(self, run: BlockEntry, begin: int, end: int) -> Sequence[int]:
        """Return the current rows of a run between two rows."""
        if not run.endings:
            return range(begin, end)
        return cast(Sequence[int], self.ended(run).live.data[self._live_below(run, begin) : self._live_below(run, end)])

    def ended(self, run: BlockEntry) -> EndedRows:
        """Return the ended rows of a run that has endings."""
        # A new ending leaves the identity of the run, so that its other parts stay cached.
        name = "ended", mark_at(run, ENDINGS_SLOT).crc, run.endings
        found: EndedRows | None = self._cached(run, name)
        if found is not None:
            return found
        stored = np.frombuffer(
            check_chunk(run, ENDINGS_SLOT, self.reader.get(BLOCK, chunk_key(run.last_key, ENDINGS_SLOT)), True), np.uint8
        )
        numbers = np.zeros(run.rows, np.uint8)
        for number, (ending, bitmap) in enumerate(zip(run.endings, stored.reshape(len(run.endings), -1)), 1):
            if ending.rows:
                numbers += np.unpackbits(bitmap, count=run.rows) * np.uint8(number)
        live = np.flatnonzero(numbers == 0)
        return self._kept(run, name, EndedRows(numbers, live), numbers.nbytes + live.nbytes)

    def key(self, run: BlockEntry, row: int) -> bytes:
        """Return the key of a row of a run."""
        keys, first = self._key_page(run, row >> run.shifts.get(KEYS_SLOT, ONE_PAGE))
        return keys.key(row - first)

    def keys_between(self, run: BlockEntry, begin: int, end: int) -> list[bytes]:
        """Return the keys of consecutive rows of a run."""
        found: list[bytes] = []
        while begin < end:
            keys, first = self._key_page(run, begin >> run.shifts.get(KEYS_SLOT, ONE_PAGE))
            found += keys.between(begin - first, min(end - first, keys.rows))
            begin = first + keys.rows
        return found

    def first_keys(self, run: BlockEntry, span: Span, reverse: bool, rows_max: int) -> tuple[range, list[bytes]]:
        """Return the first or last rows of a run within a span, and their keys, both ascending."""
        (start, end), fences = span, run.fences
        if (number := bisect_right(fences, start)) == bisect_right(fences, end):
            page, first = self._key_page(run, number)
            low, high = first + page.lower(start), first + page.lower(end)
        else:
            page, low, high = None, self.lower(run, start), self.lower(run, end)
        if high - low > rows_max:
            low, high = (high - rows_max, high) if reverse else (low, low + rows_max)
        return range(low, high), self.keys_between(run, low, high) if page is None else page.between(low - first, high - first)

    def _key_page(self, run: BlockEntry, number: int) -> tuple[KeyRun, int]:
        """Return a page of a run's keys, and its first row."""
        own = self._pages_of(run)
        keys = own.keys.get(number)
        if keys is None:
            slot = KEYS_SLOT + number * PAGE_STEP
            keys = KeyRun([self._stored(run, slot)]) if run.fences else self.keys(run)
            _require_page_rows(run, slot, keys.rows)
            own.keys[number], own.size_bytes = keys, own.size_bytes + keys.size_bytes
            self._kept(run, "pages", own, own.size_bytes)
        return keys, number << run.shifts.get(KEYS_SLOT, 0)

    def versions_of(self, run: BlockEntry, rows: Sequence[int]) -> list[Timestamp]:
        """Return the timestamps of a few rows of a run."""
        if run.min_ts == run.max_ts:
            return [run.max_ts] * len(rows)
        own, shift, versions = self._pages_of(run), run.shifts.get(VERSIONS_SLOT, ONE_PAGE), []
        for row in rows:
            if (slot := VERSIONS_SLOT + (row >> shift) * PAGE_STEP) not in own.pages:
                self._load(run, own, [slot])
            versions.append(Timestamp(own.pages[slot].value(row & (1 << shift) - 1) & MAX_TIMESTAMP))
        return versions

    def _pages_of(self, run: BlockEntry) -> RunPages:
        last = self._last
        if last is None or last[0] is not run:
            last = self._last = run, (None if self._cache is None else self._cache.part(run, "pages")) or RunPages()
        return last[1]

    def _load(self, run: BlockEntry, own: RunPages, slots: Sequence[int]) -> None:
        """Add pages of versions or columns to those of a run."""
        keys = [chunk_key(run.last_key, slot) for slot in slots]
        found = self.reader.multi_get(BLOCK, keys)
        for slot, stored in zip(slots, found):
            page = Page.of(check_chunk(run, slot, stored, self._checks_sums))
            _require_page_rows(run, slot, page.rows)
            own.pages[slot], own.size_bytes = page, own.size_bytes + page.size_bytes
        self._kept(run, "pages", own, own.size_bytes)

    def _stored(self, entry: BlockEntry, slot: int) -> bytes:
        return check_chunk(entry, slot, self.reader.get(BLOCK, chunk_key(entry.last_key, slot)), self._checks_sums)

    def row_pages(self, wanted: Sequence[tuple[BlockEntry, int]]) -> "Iterable[RowPage]":
        """Return row pages, each given by its run and its number.  One call of the engine reads all that are not cached."""
        # A Raft snapshot may bring the same run with other bounds between its pages, so their size is a part of the name.
        names = [(run, (number, run.row_pages and run.row_pages.size_bytes)) for run, number in wanted]
        pages: list[Any] = [None] * len(names) if self._cache is None else [*starmap(self._cache.part, names)]
        if all(pages):
            return pages
        missing = [chunk_key(run.last_key, FIRST_ROW_PAGE_SLOT + number) for (run, number), page in zip(wanted, pages) if page is None]
        found = iter(self.reader.multi_get(BLOCK, missing))
        # Decode each only when the caller needs it, because narrow rows then take many times their stored size.
        return (page or self._decoded_row_page(run, name[0], name, next(found)) for (run, name), page in zip(names, pages))

    def _decoded_row_page(self, run: BlockEntry, number: int, name: Hashable, stored: bytes | None) -> "RowPage":
        page, size_bytes = decode_row_page(check_chunk(run, FIRST_ROW_PAGE_SLOT + number, stored, self._checks_sums))
        if self._cache is not None:
            self._cache.keep_part(run, name, page, size_bytes, _PAGE_OBJECTS + ROW_OBJECTS * len(page.keys))
        return page

    def check_row_pages(self, entry: BlockEntry) -> None:
        """Read the row pages of a block if `checks_sums` is set, because such a reader takes all rows from the columns."""
        for run in (*entry.each_run, *entry.past_runs) if self._checks_sums else ():
            for slot in run.row_page_slots:
                self._stored(run, slot)

    # ---- Whole chunks ----

    def keys(self, entry: BlockEntry) -> KeyRun:
        """Return the keys of the current rows.  There must be at least one."""
        entry = _only_run(entry)
        keys: KeyRun | None = self._cached(entry, KEYS_SLOT)
        if keys is not None:
            return keys
        if entry.runs:
            merged = PackedKeys.joined([self.keys(run).packed() for run in entry.runs]).array.take(self._order(entry))
            keys = KeyRun(encode_keys(PackedKeys(merged), in_pages=False).pages)
        else:
            keys = KeyRun(self._read(entry, [KEYS_SLOT])[0])
        _require_rows(entry, keys.rows)
        return self._kept(entry, KEYS_SLOT, keys, keys.size_bytes)

    def forget_keys(self, entry: BlockEntry) -> None:
        """Free the cached keys of a block or a run that is about to be replaced."""
        if self._cache is not None:
            self._cache.drop_part(entry, KEYS_SLOT)

    def _order(self, entry: BlockEntry) -> Places:
        """Return, for each row of a block of several runs, its position in the concatenation of these."""
        order: Places | None = self._cached(entry, "order")
        if order is not None:
            return order
        first, *later = entry.runs
        order = np.arange(first.rows)
        if later:
            # The first run has most rows, so the others are sorted, and searched in it.
            keys = PackedKeys.joined([self.keys(run).packed() for run in later])
            among = keys.merge_order()
            order = np.insert(order, self.keys(first).find(PackedKeys(keys.array.take(among)))[0], first.rows + among)
        if len(order) > entry.rows:
            is_live = [self.ended(run).numbers == 0 if run.endings else np.ones(run.rows, np.bool_) for run in entry.runs]
            order = order[np.concatenate(is_live)[order]]
        _require_rows(entry, len(order))
        return self._kept(entry, "order", order, order.nbytes)

    def versions(self, entry: BlockEntry) -> npt.NDArray[np.uint64]:
        """Return the timestamps of the current rows."""
        entry = _only_run(entry)
        if entry.min_ts == entry.max_ts:
            # No read needs these chunks, but a check must find their damage before a Raft snapshot does.
            for run in entry.each_run if self._checks_sums else ():
                if VERSIONS_SLOT in run.chunks:
                    self._read(run, [VERSIONS_SLOT])
            return np.full(entry.rows, entry.max_ts, np.uint64)
        return self._numbers(entry, VERSIONS_SLOT)

    def layout_places(self, run: BlockEntry) -> npt.NDArray[np.uint64]:
        """Return, for each row of a run, the position of its layout in `run.layouts`."""
        return self._numbers(run, LAYOUTS_SLOT) if len(run.layouts) > 1 else np.zeros(run.rows, np.uint64)

    def _numbers(self, entry: BlockEntry, slot: int) -> npt.NDArray[np.uint64]:
        numbers: npt.NDArray[np.uint64] | None = self._cached(entry, slot)
        if numbers is not None:
            return numbers
        of_runs = [decode_numbers(self._read(run, [slot])[0]) for run in entry.each_run]
        for run, own in zip(entry.each_run, of_runs):
            _require_rows(run, len(own))
        whole = np.concatenate(of_runs)[self._order(entry)] if entry.runs else of_runs[0]
        return self._kept(entry, slot, whole, whole.nbytes)

    def history(self, entry: BlockEntry) -> History:
        """Return the history of a block, with the versions of its ended rows."""
        if not (runs := entry.ended_runs):
            return self.stored_versions(entry)
        return self._kept_history(entry, "versions", lambda: joined([self.stored_versions(entry), *map(self.ended_versions, runs)]))

    def stored_versions(self, entry: BlockEntry) -> History:
        """Return the history of a block, without the versions of its ended rows."""
        if HISTORY_SLOT not in entry.chunks:
            return [], []
        name = "history", mark_at(entry, HISTORY_SLOT).crc
        return self._kept_history(entry, name, lambda: decode_history(self.stored_history(entry)))

    def _kept_history(self, entry: BlockEntry, name: Hashable, make: Callable[[], History]) -> History:
        found: History | None = self._cached(entry, name)
        if found is not None:
            return found
        keys, values = make()
        return self._kept(entry, name, (keys, values), sum(map(len, keys)) + sum(map(len, values)) + len(keys) * _HISTORY_ROW_BYTES)

    def ended_versions(self, run: BlockEntry, above: Timestamp = MIN_TIMESTAMP) -> History:
        """Return the rows of a run that have ended above a timestamp, and their tombstones, as a history."""
        return self.as_history(run, self.ended_rows(run, above))

    def ended_rows(self, run: BlockEntry, above: Timestamp) -> Places:
        """Return the rows of a run that have ended above a timestamp."""
        return np.flatnonzero(np.array([False, *[ending.ts > above for ending in run.endings]])[self.ended(run).numbers])

    def as_history(self, run: BlockEntry, rows: Places) -> History:
        """Return some ended rows of a run, and their tombstones, as a history."""
        deleted_at = np.array([0, *[ending.ts * ending.is_deletion for ending in run.endings]], np.uint64)[self.ended(run).numbers[rows]]
        return history_of(self.keys(run).keys(rows), self.versions(run)[rows], self.row_values(run, rows), deleted_at)

    def stored_history(self, entry: BlockEntry) -> bytes:
        """Return the encoded history of a block that has such a chunk."""
        return self._stored(entry, HISTORY_SLOT)

    def chunks(self, run: BlockEntry, slots: Sequence[int]) -> dict[int, Chunk]:
        """Return the chunks of a run's columns, by slot."""
        found: dict[int, Chunk] = {slot: chunk for slot in slots if (chunk := self._cached(run, slot)) is not None}
        if absent := set(slots).difference(found):
            missing = [zone for zone in run.zones if zone.slot in absent]
            for zone, chunk in zip(missing, self._chunks_of(run, missing)):
                found[zone.slot] = self._kept(run, zone.slot, chunk, chunk.size_bytes)
        return found

    def _chunks_of(self, run: BlockEntry, zones: Sequence[Zone]) -> Iterator[Chunk]:
        for zone, pages in zip(zones, self._read(run, [zone.slot for zone in zones])):
            chunk = Chunk(concatenated(pages), arrow_type(zone.column))
            _require_rows(run, chunk.rows)
            yield chunk

    def _read(self, run: BlockEntry, slots: Sequence[int]) -> list[list[bytes]]:
        """Return the pages of some chunks."""
        pages = [run.page_slots(slot) for slot in slots]
        found = iter(self.reader.multi_get(BLOCK, [chunk_key(run.last_key, page) for of_chunk in pages for page in of_chunk]))
        # Writers take whole keys from the cache of readers (`WriterBlocks`).
        checks = self._checks_sums or KEYS_SLOT in slots
        return [[check_chunk(run, page, next(found), checks) for page in of_chunk] for of_chunk in pages]

    def check_chunks(self, entry: BlockEntry) -> None:
        """Read all chunks of a block and compare their checksums.  Raises CorruptionError."""
        for owner, slot in entry.all_slots():
            check_chunk(owner, slot, self.reader.get(BLOCK, chunk_key(owner.last_key, slot)), checks_sum=True)

    # ---- Columns ----

    def arrays(self, run: BlockEntry) -> Mapping[LayoutColumn, pa.Array]:
        """Return all columns of a run as they are stored, with NULL where a row's layout lacks one."""
        arrays: dict[LayoutColumn, pa.Array] | None = self._cached(run, "arrays")
        if arrays is not None:
            return arrays
        decoded = {zone.column: chunk.array() for zone, chunk in zip(run.zones, self._chunks_of(run, run.zones))}
        return self._kept(run, "arrays", decoded, sum([array.get_total_buffer_size() for array in decoded.values()]))

    def columns(
        self,
        entry: BlockEntry,
        target: Sequence[LayoutColumn],
        defaults: Mapping[int, Datum],
        patches: Sequence[Patch] = (),
        dictionaries: frozenset[int] = frozenset(),
        *,
        as_narrow: bool = False,
    ) -> list[pa.Array]:
        """Return columns of the current rows, in exactly the target's types.  patches: new values for some rows, one patch for each column.

        If a row's layout lacks a column, its value is the default, or NULL.  dictionaries: ids of the columns to return as dictionaries,
        which must be stored as such.  as_narrow: return decimals as `narrow_type`.
        """
        if entry.runs and _has_dictionaries(only := _only_run(entry), [each for each in target if each.column_id in dictionaries]):
            entry = only
        if entry.runs:
            merged = self._columns_of_runs(entry, target, defaults, dictionaries, as_narrow=as_narrow)
            return list(map(replaced, merged, patches)) if patches else merged
        zones = [_zones_of(entry, column.column_id) for column in target]
        chunks = self.chunks(entry, [zone.slot for found in zones for zone in found])
        places = self.layout_places(entry) if len(entry.layouts) > 1 else None
        arrays = []
        for index, (column, found) in enumerate(zip(target, zones)):
            values = patches[index] if patches else None
            if len(found) == 1 and found[0].column == column and all(column in layout.columns for layout in entry.layouts):
                arrays.append(chunks[found[0].slot].array(values, as_dictionary=column.column_id in dictionaries, as_narrow=as_narrow))
            else:
                by_column = {zone.column: chunks[zone.slot].array() for zone in found}
                array = _of_layouts(entry, places, column, by_column, defaults.get(column.column_id))
                if as_narrow:
                    array = as_narrow_type(array)
                arrays.append(array if values is None else replaced(array, values))
        return arrays

    def _columns_of_runs(
        self,
        entry: BlockEntry,
        target: Sequence[LayoutColumn],
        defaults: Mapping[int, Datum],
        dictionaries: frozenset[int],
        *,
        as_narrow: bool,
    ) -> list[pa.Array]:
        """Return columns of a block that consists of runs, merged in the order of their keys."""
        order = pa.array(self._order(entry))
        of_runs = zip(*[self.columns(run, target, defaults, as_narrow=as_narrow) for run in entry.runs])
        merged = [(pa.concat_arrays(pieces) if len(pieces) > 1 else pieces[0]).take(order) for pieces in of_runs]
        return [array.dictionary_encode() if column.column_id in dictionaries else array for column, array in zip(target, merged)]

    # ---- Rows ----

    def row_values(self, entry: BlockEntry, rows: Sequence[int] | npt.NDArray[np.int64]) -> list[bytes]:
        """Return the stored values of current rows."""
        if entry.runs and len(rows):
            return self._rows_of_runs(entry, np.asarray(rows, np.int64))
        wanted: Sequence[int] = rows.tolist() if isinstance(rows, np.ndarray) else rows
        if not wanted:
            return []
        if entry.row_pages is not None and not self._checks_sums:
            return self._copied_rows(entry, entry.row_pages.starts, wanted)
        if len(entry.layouts) == 1:
            return self._built_rows(entry, 0, wanted)
        places = self.layout_places(entry).data
        built: dict[int, bytes] = {}
        for place in sorted({places[row] for row in wanted}):
            own = [row for row in wanted if places[row] == place]
            built.update(zip(own, self._built_rows(entry, place, own)))
        return [built[row] for row in wanted]

    def _rows_of_runs(self, entry: BlockEntry, rows: Places) -> list[bytes]:
        places, values = self._order(entry)[rows], np.empty(len(rows), object)
        for run in entry.runs:
            own = np.flatnonzero((places >= 0) & (places < run.rows))
            values[own] = self.row_values(run, places[own])
            places -= run.rows
        return cast(list[bytes], values.tolist())

    def _copied_rows(self, run: BlockEntry, starts: Sequence[int], rows: Sequence[int]) -> list[bytes]:
        """Return the stored values of rows from the row pages of their run."""
        number_of = partial(bisect_right, starts)
        if isinstance(rows, range) and rows.step == 1:
            pages = [*self.row_pages([(run, number) for number in range(number_of(rows[0]), number_of(rows[-1]) + 1)])]
            skipped = rows[0] - pages[0].first_row
            return [*chain(*[page.values for page in pages])][skipped : skipped + len(rows)]
        numbers = list(map(number_of, rows))
        distinct = sorted(set(numbers))
        by_number = dict(zip(distinct, self.row_pages([(run, number) for number in distinct])))
        return [(page := by_number[number]).values[row - page.first_row] for row, number in zip(rows, numbers)]

    def _built_rows(self, run: BlockEntry, place: int, rows: Sequence[int]) -> list[bytes]:
        """Return the stored values of rows that have one of a run's layouts, from their pages."""
        own = self._pages_of(run)
        builder = own.builders.get(place) or own.builders.setdefault(place, RowBuilder.of(run, place))
        try:
            return builder.values(rows, own.pages)
        except KeyError:
            missing = sorted(builder.slots(rows).difference(own.pages))
        self._load(run, own, missing)
        # A block intent has no timestamp, and a long scan uses all of each page.
        if self._cache is not None and run.max_ts and len(rows) <= FEW_ROWS:
            self._cache.misses.note(run, len(missing))
        return builder.values(rows, own.pages)


class SnapshotBlocks(Blocks):
    """The blocks of an engine snapshot.  Only these may be read across an await or in another thread, because folding replaces blocks."""

    def __init__(
        self, snapshot: EngineSnapshot, cache: ColumnCache | None = None, *, checks_sums: bool = False, number: int | None = None
    ) -> None:
        super().__init__(snapshot, cache, checks_sums=checks_sums, number=number)


class WriterBlocks(Blocks):
    """Blocks whose checksums are checked.  Entries and keys come from the store's cache, because each batch of a load needs them again."""

    def __init__(self, shared: Blocks, cache: ColumnCache) -> None:
        super().__init__(shared.reader, cache, checks_sums=True)
        self._shared = shared

    def entry_at(self, key: bytes) -> BlockEntry | None:
        """Return the block with the least last key at or above a key."""
        return self._shared.entry_at(key)

    def keys(self, entry: BlockEntry) -> KeyRun:
        """Return the keys of the current rows."""
        return self._shared.keys(entry)

    def forget_keys(self, entry: BlockEntry) -> None:
        """Free the cached keys of a block or a run."""
        self._shared.forget_keys(entry)


def _only_run(entry: BlockEntry) -> BlockEntry:
    """Return the run whose rows are exactly the current rows of a block; the block, if it has no such run."""
    return entry.runs[0] if len(entry.runs) == 1 and not entry.runs[0].endings else entry


def _has_dictionaries(run: BlockEntry, columns: Sequence[LayoutColumn]) -> bool:
    stored = {zone.column for zone in run.zones if zone.is_dictionary}
    return not columns or stored.intersection(*[layout.columns for layout in run.layouts]).issuperset(columns)


def _require_rows(entry: BlockEntry, rows: int) -> None:
    if rows != entry.rows:
        raise CorruptionError(f"a chunk of {rows} rows in the block of {entry.rows} at key {entry.last_key.hex()}")


def _require_page_rows(run: BlockEntry, slot: int, rows: int) -> None:
    number, first_slot = divmod(slot, PAGE_STEP)
    shift = run.shifts.get(first_slot, ONE_PAGE)
    if rows != min(1 << shift, run.rows - (number << shift)):
        raise CorruptionError(f"page {number} of chunk {first_slot} of the block at key {run.last_key.hex()} has {rows} rows")


def _zones_of(entry: BlockEntry, column_id: int) -> list[Zone]:
    return [zone for zone in entry.zones if zone.column.column_id == column_id]


def _of_layouts(
    entry: BlockEntry,
    places: npt.NDArray[np.uint64] | None,
    column: LayoutColumn,
    by_column: Mapping[LayoutColumn, pa.Array],
    default: Datum,
) -> pa.Array:
    """Build a column of a block whose rows have different layouts."""
    out: pa.Array | None = None
    for place, layout in enumerate(entry.layouts):
        source = next((own for own in layout.columns if own.column_id == column.column_id), None)
        if places is None:
            return repeated(column, default, entry.rows) if source is None else cast_array(by_column[source], source, column)
        rows = places == place
        if source is None:
            part = repeated(column, default, entry.rows)
        else:
            # Convert only the rows of this layout, because values of others may not fit its type.
            part = cast_array(pc.if_else(rows, by_column[source], pa.scalar(None, by_column[source].type)), source, column)
        out = part if out is None else pc.if_else(rows, part, out)
    assert out is not None
    return out


def replaced(array: pa.Array, patch: Patch) -> pa.Array:
    """Return a copy of an array with the values of a patch."""
    chosen = np.arange(len(array), dtype=np.int64)
    chosen[patch.places] = len(array) + np.arange(len(patch.places))
    return pa.concat_arrays([array, patch.values]).take(pa.array(chosen))
