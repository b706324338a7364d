"""Reads of blocks: entries of the directory, keys, columns and history.

Invariants:
- A damaged entry and a missing chunk or one of the wrong size raise CorruptionError before they are used.  So does a wrong checksum, if
  `checks_sums` is set.
- Cached data is the same as the stored data.  Entries are cached by their bytes, and chunks by last key, generation and checksum.

A block's entry and chunks must come from one state.  So a reader that pauses, or runs in another thread, takes `SnapshotBlocks`.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, cast

import numpy as np
import numpy.typing as npt
import pyarrow as pa
import pyarrow.compute as pc

from dsdb.storage.columnar.blocks.chunk import Chunk, Patch, decode_numbers
from dsdb.storage.columnar.blocks.directory_entry import (
    HISTORY_SLOT,
    KEYS_SLOT,
    LAYOUTS_SLOT,
    VERSIONS_SLOT,
    BlockEntry,
    check_chunk,
    chunk_key,
    decode_entry,
)
from dsdb.storage.columnar.blocks.history import History, decode_history
from dsdb.storage.columnar.blocks.key_run import KeyRun
from dsdb.storage.columnar.blocks.row_builder import RowBuilder
from dsdb.storage.columnar.caches.column_cache import ColumnCache
from dsdb.storage.datum import Datum
from dsdb.storage.encoding.row_arrow import LayoutColumn, arrow_type, as_narrow_type, batch_of, cast_array, field_name, repeated
from dsdb.storage.encoding.row_codec import codec_for
from dsdb.storage.engine.port import EngineSnapshot, Family, Reader
from dsdb.storage.errors import CorruptionError
from dsdb.storage.keys import KEY_MAX, Span

INDEX, BLOCK = Family.INDEX, Family.BLOCK
_HISTORY_ROW_BYTES = 100
"""Memory of a version in a decoded history, besides its bytes."""
FEW_ROWS = 512
"""Up to this number of rows, reading each value is cheaper than decoding whole columns."""
_SCANNED_SHARE = 2
"""If at least one in this many chunks is needed, one scan of all chunks is cheaper than reading each."""


class Blocks:
    """The blocks in one state of the engine."""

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

    # ---- Chunks ----

    def keys(self, entry: BlockEntry) -> KeyRun:
        """Return the keys of the current rows.  There must be at least one."""
        run: KeyRun | None = None if self._cache is None else self._cache.chunk(entry, KEYS_SLOT)
        if run is None:
            run = KeyRun(self._stored(entry, KEYS_SLOT))
            _require_rows(entry, run.rows)
            if self._cache is not None:
                self._cache.keep_chunk(entry, KEYS_SLOT, run, run.size_bytes)
        return run

    def versions(self, entry: BlockEntry) -> npt.NDArray[np.uint64]:
        """Return the timestamps of the current rows."""
        return self._numbers(entry, VERSIONS_SLOT)

    def layout_places(self, entry: BlockEntry) -> npt.NDArray[np.uint64]:
        """Return, for each current row, the position of its layout in `entry.layouts`."""
        return self._numbers(entry, LAYOUTS_SLOT) if len(entry.layouts) > 1 else np.zeros(entry.rows, np.uint64)

    def _numbers(self, entry: BlockEntry, slot: int) -> npt.NDArray[np.uint64]:
        numbers: npt.NDArray[np.uint64] | None = None if self._cache is None else self._cache.chunk(entry, slot)
        if numbers is None:
            numbers = decode_numbers(self._stored(entry, slot))
            _require_rows(entry, len(numbers))
            if self._cache is not None:
                self._cache.keep_chunk(entry, slot, numbers, int(numbers.nbytes))
        return numbers

    def history(self, entry: BlockEntry) -> History:
        """Return the history of a block."""
        if not entry.history_rows:
            return [], []
        found: History | None = None if self._cache is None else self._cache.chunk(entry, HISTORY_SLOT)
        if found is None:
            found = decode_history(self.stored_history(entry))
            if self._cache is not None:
                size_bytes = sum(map(len, found[0])) + sum(map(len, found[1])) + len(found[0]) * _HISTORY_ROW_BYTES
                self._cache.keep_chunk(entry, HISTORY_SLOT, found, size_bytes)
        return found

    def stored_history(self, entry: BlockEntry) -> bytes:
        """Return the encoded history of a block that has one."""
        return self._stored(entry, HISTORY_SLOT)

    def chunks(self, entry: BlockEntry, slots: Sequence[int]) -> dict[int, Chunk]:
        """Return the chunks of columns, by slot."""
        found: dict[int, Chunk] = {}
        if self._cache is not None:
            for slot in slots:
                chunk = self._cache.chunk(entry, slot)
                if chunk is not None:
                    found[slot] = chunk
        if len(found) < len(slots):
            missing = sorted(set(slots).difference(found))
            types = {zone.slot: arrow_type(zone.column) for zone in entry.zones}
            for slot, stored in zip(missing, self._read(entry, missing)):
                chunk = found[slot] = Chunk(check_chunk(entry, slot, stored, self._checks_sums), types[slot])
                _require_rows(entry, chunk.rows)
                if self._cache is not None:
                    self._cache.keep_chunk(entry, slot, chunk, chunk.size_bytes)
        return found

    def _read(self, entry: BlockEntry, slots: Sequence[int]) -> Sequence[bytes | None]:
        if len(slots) * _SCANNED_SHARE < len(entry.chunks):
            return self.reader.multi_get(BLOCK, [chunk_key(entry.last_key, slot) for slot in slots])
        start, end = chunk_key(entry.last_key, slots[0]), chunk_key(entry.last_key, slots[-1] + 1)
        found: dict[bytes, bytes] = {}
        for keys, values in self.reader.scan(BLOCK, start, end):
            found.update(zip(keys, values))
        return [found.get(chunk_key(entry.last_key, slot)) for slot in slots]

    def check_chunks(self, entry: BlockEntry) -> None:
        """Read all chunks of a block and compare their checksums.  Raises CorruptionError."""
        for slot in sorted(entry.chunks):
            check_chunk(entry, slot, self.reader.get(BLOCK, chunk_key(entry.last_key, slot)), checks_sum=True)

    def _stored(self, entry: BlockEntry, slot: int) -> bytes:
        return check_chunk(entry, slot, self.reader.get(BLOCK, chunk_key(entry.last_key, slot)), self._checks_sums)

    # ---- Columns ----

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

    def _row_builder(self, entry: BlockEntry, place: int) -> RowBuilder:
        """Return the builder of the rows that have one of a block's layouts."""
        identity = (entry.last_key, entry.generation, entry.rows_crc, "row", place)
        builder: RowBuilder | None = None if self._cache is None else self._cache.row_reader(identity)
        if builder is None:
            slots = entry.layout_slots[place]
            chunks = self.chunks(entry, slots)
            builder = RowBuilder(codec_for(entry.layouts[place]).shape, [chunks[slot] for slot in slots])
            if self._cache is not None:
                self._cache.keep_row_reader(identity, builder, entry, slots, sum(chunks[slot].size_bytes for slot in slots) + 512)
        return builder

    def row_values(self, entry: BlockEntry, rows: Sequence[int] | npt.NDArray[np.int64]) -> list[bytes]:
        """Return the stored values of current rows."""
        if len(rows) > FEW_ROWS:
            return self._encoded_rows(entry, np.asarray(rows, np.int64))
        few: Sequence[int] = rows.tolist() if isinstance(rows, np.ndarray) else rows
        if not few:
            return []
        if len(entry.layouts) == 1:
            return self._row_builder(entry, 0).values(few)
        places = self.layout_places(entry).data
        built: dict[int, bytes] = {}
        for place in sorted({places[row] for row in few}):
            own = [row for row in few if places[row] == place]
            built.update(zip(own, self._row_builder(entry, place).values(own)))
        return [built[row] for row in few]

    def _encoded_rows(self, entry: BlockEntry, rows: npt.NDArray[np.int64]) -> list[bytes]:
        """Return the stored values of many rows, by way of Arrow."""
        chunks = self.chunks(entry, [zone.slot for zone in entry.zones])
        layouts = self.layout_places(entry)[rows]
        values = np.empty(len(rows), object)
        for place, layout in enumerate(entry.layouts):
            own = np.flatnonzero(layouts == place)
            if len(own):
                chosen = pa.array(rows[own])
                arrays = [chunks[slot].array().take(chosen) for slot in entry.layout_slots[place]]
                batch = batch_of(arrays, [field_name(column.column_id) for column in layout.columns], len(own))
                values[own] = codec_for(layout).encode_batch(batch)
        return cast(list[bytes], values.tolist())


class SnapshotBlocks(Blocks):
    """The blocks of an engine snapshot.  Only these may be read across an await or in another thread, because folding replaces blocks."""

    def __init__(
        self, snapshot: EngineSnapshot, cache: ColumnCache | None = None, *, checks_sums: bool = False, number: int | None = None
    ) -> None:
        super().__init__(snapshot, cache, checks_sums=checks_sums, number=number)


def _require_rows(entry: BlockEntry, rows: int) -> None:
    if rows != entry.rows:
        raise CorruptionError(f"a chunk of {rows} rows in the block of {entry.rows} at key {entry.last_key.hex()}")


def _zones_of(entry: BlockEntry, column_id: int) -> list[Any]:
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
