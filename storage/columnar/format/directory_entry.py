"""The directory of blocks (family INDEX): one entry for each block, with its keys' bounds, its chunks and its zone map.

    INDEX   last key               ▸ entry
    BLOCK   last key │ slot, u16   ▸ chunk: 0 keys, 1 versions, 2 history, 3 layout of each row, 4 … the columns
            last key │ slot │ u8   ▸ a further page of that chunk (`pages`)
            last key │ ff fe │ u8 │ …   the same for a later run (`runs`)
            name of a run │ ff fd  ▸ a bitmap of the run's rows for each of its endings
            name of a run │ 80 00 + n   ▸ page n of its copy by row (`row_pages`)

Only the block with the least last key at or above a key can hold that key.  One seek finds it.

Invariants:
- Both stored keys begin with a key of the block.  So code that moves, clears or sends a span of keys includes its blocks.
- An entry lists all chunks of its block, with sizes and checksums.  A missing or different chunk is a CorruptionError.
  Row pages are too many for that, so each has its checksum, its slot and the identity of its run in a header.
- No value of a current row is outside the bounds of its column's zone.

Not here: the format of chunks (`chunk`, `key_run`), and reading them (`block`).
"""

import struct
import zlib
from bisect import bisect_left, bisect_right
from collections.abc import Mapping, Sequence
from decimal import Decimal
from typing import Any, NamedTuple, TypeAlias

import msgspec
import numpy as np
import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.storage import formats
from dsdb.storage.columnar.format.chunk import as_integers, is_text
from dsdb.storage.datum import INT64_MAX, INT64_MIN, Datum, Kind
from dsdb.storage.encoding.row_arrow import EXACT, LayoutColumn
from dsdb.storage.encoding.row_codec import RowLayout
from dsdb.storage.errors import CorruptionError
from dsdb.storage.keys import prefix_end
from dsdb.storage.timestamp import Timestamp

with deferrable_imports():
    import pyarrow.compute as pc

FIRST_FORMAT = 1
"""Blocks without pages and runs, which all releases read."""
PAGED_FORMAT = 2
"""Blocks with pages and runs, but without endings."""
SLOT_BYTES = 2
PAGE_STEP = 1 << 8 * SLOT_BYTES
"""Page n of a chunk has the slot of the chunk plus n times this."""
KEYS_SLOT, VERSIONS_SLOT, HISTORY_SLOT, LAYOUTS_SLOT, FIRST_COLUMN_SLOT = 0, 1, 2, 3, 4
FIRST_ROW_PAGE_SLOT, ENDINGS_SLOT = 0x8000, 0xFFFD
ROW_PAGE_HEADER = struct.Struct(">IIHI")
"""Checksum of the rest of the page, `BlockEntry.rows_crc`, slot, and size before compression."""
ZONE_TEXT_BYTES_MAX = 24
"""Length of a bound of text or bytes.  Longer ones are shortened so that the zone only grows."""

ZoneBound: TypeAlias = int | float | bytes | None
"""A bound of a column's values, in SQL's order; text in the order of its bytes.  Decimals are unscaled integers of up to 64 bits.
None: unknown."""


class ChunkMark(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Size and checksum of a chunk."""

    size: int
    crc: int


class Zone(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A column of a block, its slot, and the bounds of its values."""

    column: LayoutColumn
    slot: int
    null_count: int
    """Includes rows whose layout lacks the column."""
    least: ZoneBound = None
    most: ZoneBound = None
    is_dictionary: bool = False


class Ending(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Some rows of a run that one commit has deleted, or replaced by rows of a later run.  They count as history."""

    ts: Timestamp
    is_deletion: bool
    rows: int

    @property
    def versions(self) -> int:
        """Number of the versions that it adds to the history, with the tombstones."""
        return self.rows * (1 + self.is_deletion)


class RowPageIndex(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Finds the row page of a key or of a row."""

    shared_bytes: int
    """Length of the common prefix of the run's keys."""
    fences: tuple[bytes, ...]
    """The bounds between the pages, without that prefix."""
    starts: tuple[int, ...]
    """The first row of each page but the first."""
    size_bytes: int
    """Of all pages."""


class BlockEntry(msgspec.Struct, frozen=True, kw_only=True, array_like=True, gc=False):
    """The directory's entry of a block, or the description of one of its runs."""

    format: int
    generation: int
    """One more than the generation of the blocks that it replaced.  With the checksums it identifies chunks in caches."""
    first_key: bytes
    """The least key of a current row or of the history."""
    last_key: bytes
    rows: int
    """Number of current rows; 0 if the block has only history.  For a run, the number of all its rows."""
    history_rows: int
    """Number of versions in the stored history and in endings."""
    max_ts: Timestamp
    """Greatest timestamp of all versions, including the history.  Reads at or above it need neither the versions nor the history."""
    min_ts: Timestamp
    """No current row is older; meaningless if there are none."""
    layouts: tuple[RowLayout, ...]
    """Layouts of the current rows.  If there are several, the chunk in `LAYOUTS_SLOT` has the position here for each row."""
    zones: tuple[Zone, ...]
    """One for each distinct column of the layouts."""
    layout_slots: tuple[tuple[int, ...], ...]
    """For each layout, the slots of its columns."""
    rows_crc: int
    """Checksum of the checksums of all chunks but the history.  With last key and generation it identifies the current rows in caches."""
    chunks: dict[int, ChunkMark]
    """Each page, by slot.  A block of several runs has only its history here."""
    shifts: dict[int, int] = {}
    """For each chunk of several pages, by slot: a row is in the page `row >> shift`."""
    fences: tuple[bytes, ...] = ()
    """The bounds between the pages of the keys."""
    runs: tuple["BlockEntry", ...] = ()
    """The runs with current rows, the oldest first; empty if the block is its own only run.  The last key of a run names its chunks."""
    arrow_bytes: int = 0
    """Size of the decoded columns; known only for later runs."""
    endings: tuple[Ending, ...] = ()
    """Of a run.  No row has two."""
    past_runs: tuple["BlockEntry", ...] = ()
    """The runs all of whose rows have ended."""
    row_pages: RowPageIndex | None = None
    """Of a run that has a copy by row."""

    @property
    def each_run(self) -> tuple["BlockEntry", ...]:
        """The runs with the current rows.  Most blocks are their own only run."""
        return self.runs or ((self,) if self.rows else ())

    @property
    def ended_runs(self) -> list["BlockEntry"]:
        """The runs that have endings."""
        return [run for run in (*self.past_runs, *self.runs) if run.endings]

    @property
    def stored_history_rows(self) -> int:
        """Number of versions in the chunk of the history."""
        return self.history_rows - sum([ending.versions for run in self.ended_runs for ending in run.endings])

    @property
    def live_rows(self) -> int:
        """Number of a run's rows that have not ended."""
        return self.rows - sum([ending.rows for ending in self.endings])

    @property
    def allows_pages(self) -> bool:
        """Whether it was written when all nodes could read pages.  Then they still can."""
        return self.format > FIRST_FORMAT

    @property
    def chunk_bytes(self) -> int:
        """Total size of the chunks, which a rewrite copies."""
        return sum([mark.size for owner in (self, *self.runs, *self.past_runs) for mark in owner.chunks.values()])

    @property
    def stored_bytes(self) -> int:
        """Total size of the chunks and the row pages."""
        return self.chunk_bytes + sum([owner.row_pages.size_bytes for owner in (self, *self.runs, *self.past_runs) if owner.row_pages])

    @property
    def row_page_slots(self) -> range:
        """The slots of a run's row pages."""
        return range(FIRST_ROW_PAGE_SLOT, FIRST_ROW_PAGE_SLOT + (len(self.row_pages.starts) + 1 if self.row_pages else 0))

    def page_slots(self, slot: int) -> range:
        """Return the slots of all pages of a chunk."""
        return range(slot, slot + 1 + (self.rows - 1 >> self.shifts[slot] if slot in self.shifts else 0) * PAGE_STEP, PAGE_STEP)

    def all_slots(self) -> list[tuple["BlockEntry", int]]:
        """Return the slots of all stored values, each with the block or run that names it."""
        return [(owner, slot) for owner in (self, *self.runs, *self.past_runs) for slot in (*sorted(owner.chunks), *owner.row_page_slots)]


class _Head(msgspec.Struct, array_like=True):
    """The first fields of an entry."""

    format: int
    generation: int
    first_key: bytes


_head_decoder = msgspec.msgpack.Decoder(_Head)
_encoder = msgspec.msgpack.Encoder()
_decoder = msgspec.msgpack.Decoder(BlockEntry)
_CRC_BYTES = 4


def encode_entry(entry: BlockEntry) -> bytes:
    """Encode an entry, with a checksum in front."""
    body = _encoder.encode(entry)
    return zlib.crc32(body).to_bytes(_CRC_BYTES, "big") + body


def decode_entry(key: bytes, stored: bytes) -> BlockEntry:
    """Decode an entry.  Raises CorruptionError."""
    body = memoryview(stored)[_CRC_BYTES:]
    if zlib.crc32(body) != int.from_bytes(stored[:_CRC_BYTES], "big"):
        raise CorruptionError(f"the entry of a block at key {key.hex()} has a wrong checksum")
    try:
        entry = _decoder.decode(body)
    except msgspec.DecodeError as error:
        raise CorruptionError(f"the entry of a block at key {key.hex()} cannot be read: {error}") from None
    if not FIRST_FORMAT <= entry.format <= formats.BLOCK or entry.last_key != key or entry.first_key > key:
        raise CorruptionError(f"the entry of a block at key {key.hex()} is of another place or format")
    return entry


def first_key_of(stored: bytes) -> bytes:
    """Return the first key of an encoded entry without decoding the rest; the least key if it is damaged, which a read will report."""
    try:
        return _head_decoder.decode(memoryview(stored)[_CRC_BYTES:]).first_key
    except msgspec.DecodeError:
        return b""


def chunk_key(last_key: bytes, slot: int) -> bytes:
    """Return the key of a page in the family BLOCK."""
    page, first = divmod(slot, PAGE_STEP)
    return last_key + ((first << 8 | page).to_bytes(SLOT_BYTES + 1, "big") if page else first.to_bytes(SLOT_BYTES, "big"))


def chunk_span(entry: BlockEntry) -> tuple[bytes, bytes]:
    """Return the start and the end of the keys of a block's chunks."""
    return entry.last_key, entry.last_key + b"\xff" * (SLOT_BYTES + 1)


def mark_at(entry: BlockEntry, slot: int) -> ChunkMark:
    """Return size and checksum of the chunk in a slot, from the block's entry.  Raises CorruptionError if there is none."""
    mark = entry.chunks.get(slot)
    if mark is None:
        raise CorruptionError(f"the entry of the block at key {entry.last_key.hex()} names no chunk {slot}")
    return mark


def mark_of(stored: bytes) -> ChunkMark:
    """Return size and checksum of a stored chunk."""
    return ChunkMark(len(stored), zlib.crc32(stored))


def rows_crc_of(marks: Mapping[int, ChunkMark]) -> int:
    """Return `BlockEntry.rows_crc` for chunks."""
    return zlib.crc32(b"".join(marks[slot].crc.to_bytes(4, "big") for slot in sorted(marks) if slot != HISTORY_SLOT))


def seal_row_page(run: BlockEntry, slot: int, plain_bytes: int, compressed: bytes) -> bytes:
    """Return a row page with its header."""
    body = ROW_PAGE_HEADER.pack(0, run.rows_crc, slot, plain_bytes)[_CRC_BYTES:] + compressed
    return zlib.crc32(body).to_bytes(_CRC_BYTES, "big") + body


def _check_row_page(run: BlockEntry, slot: int, stored: bytes | None) -> bytes:
    """Always compare the checksum: the entry does not have the size, and lz4 accepts some pages that are cut short."""
    if stored is not None and len(stored) > ROW_PAGE_HEADER.size:
        crc, rows_crc, own_slot, _ = ROW_PAGE_HEADER.unpack_from(stored)
        if rows_crc == run.rows_crc and own_slot == slot and zlib.crc32(stored[_CRC_BYTES:]) == crc:
            return stored
    raise CorruptionError(f"row page {slot - FIRST_ROW_PAGE_SLOT} of the block at key {run.last_key.hex()} is missing or damaged")


def check_chunk(entry: BlockEntry, slot: int, stored: bytes | None, checks_sum: bool) -> bytes:
    """Return a chunk or a row page after comparing it with the block's entry.  Raises CorruptionError."""
    if FIRST_ROW_PAGE_SLOT <= slot < ENDINGS_SLOT:
        return _check_row_page(entry, slot, stored)
    mark = mark_at(entry, slot)
    if stored is None or len(stored) != mark.size or (checks_sum and zlib.crc32(stored) != mark.crc):
        what = "is not there" if stored is None else f"has not its {mark.size} bytes or its checksum"
        raise CorruptionError(f"chunk {slot} of the block at key {entry.last_key.hex()} {what}")
    return stored


# ---- Zones --------------------------------------------------------------------------------------------------------------------------


class Bounds(msgspec.Struct, frozen=True, kw_only=True):
    """A range of values of a column that a reader wants.  Blocks that cannot have such rows are not read."""

    column_id: int
    low: Datum = None
    """None: no bound."""
    high: Datum = None
    values: Sequence[int] | None = None
    """Of integers or dates, ascending: the reader wants only these."""


def zone_of(column: LayoutColumn, slot: int, array: pa.Array, *, is_dictionary: bool, distinct: pa.Array | None = None) -> Zone:
    """Return the zone of a column's values in a block.  distinct: the distinct values, if the caller has them."""
    least, most = _least_and_most(column, array if distinct is None else distinct)
    return Zone(column, slot, array.null_count, least, most, is_dictionary)


def _least_and_most(column: LayoutColumn, array: pa.Array) -> tuple[ZoneBound, ZoneBound]:
    if array.null_count == len(array) or column.kind in (Kind.INTERVAL, Kind.UUID, Kind.ARRAY, Kind.ROW) or column.is_unbounded:
        return None, None
    if column.kind is Kind.FLOAT:
        numbers = array.drop_null().to_numpy()
        # SQL orders NaN above all numbers, so with a NaN there is no upper bound.
        known = numbers[~np.isnan(numbers)]
        return (None, None) if len(known) == 0 else (float(known.min()), None if len(known) < len(numbers) else float(known.max()))
    if is_text(array.type):
        found = pc.min_max(array.cast(pa.binary()))
        least, most = found["min"].as_py(), found["max"].as_py()
        return least[:ZONE_TEXT_BYTES_MAX], most if len(most) <= ZONE_TEXT_BYTES_MAX else _above(most[:ZONE_TEXT_BYTES_MAX])
    unscaled = as_integers(array) if column.kind is Kind.DECIMAL and not array.null_count else None
    if unscaled is not None:
        # Arrow compares integers several times as fast as decimals.
        return int(unscaled.view(np.int64).min()), int(unscaled.view(np.int64).max())
    least, most = pc.min_max(array).values()
    return _ordinal(column, least), _ordinal(column, most)


def _above(beginning: bytes) -> bytes | None:
    """Return a bound above all byte strings with a prefix; None if there is none."""
    return prefix_end(beginning) if beginning.strip(b"\xff") else None


def _ordinal(column: LayoutColumn, scalar: Any) -> int | None:
    if column.kind is Kind.DECIMAL:
        unscaled = int(EXACT.scaleb(scalar.as_py(), column.scale))
        return unscaled if INT64_MIN <= unscaled <= INT64_MAX else None
    if column.kind in (Kind.BOOL, Kind.INT):
        return int(scalar.as_py())
    return int(scalar.value)


def _comparable(column: LayoutColumn, bound: ZoneBound) -> Any:
    """Convert a zone's bound to the type of the values in `Bounds`."""
    return EXACT.scaleb(Decimal(bound), -column.scale) if column.kind is Kind.DECIMAL and isinstance(bound, int) else bound


def _wanted(value: Datum) -> Any:
    """Convert a value of `Bounds` to the type of a zone's bounds; None, which means no bound, for NaN."""
    if isinstance(value, (float, Decimal)) and value != value:
        return None
    return value.encode() if isinstance(value, str) else value


def may_match(entry: BlockEntry, bounds: Sequence[Bounds]) -> bool:
    """Return whether a current row of the block may be within all bounds.  NULL is within none.

    A column excludes no block if some of its layouts lack the column, and so use its default, or have another type.
    """
    return all(_may_have(_extent(entry, bound.column_id), _wanted(bound.low), _wanted(bound.high), bound.values) for bound in bounds)


class _Extent(NamedTuple):
    """The range of a column's values in a block; None: unknown."""

    least: Any = None
    most: Any = None
    is_null: bool = False
    """Whether all values are NULL."""


def _extent(entry: BlockEntry, column_id: int) -> _Extent:
    zones = [zone for zone in entry.zones if zone.column.column_id == column_id]
    if len(zones) != 1 or not all(zones[0].column in layout.columns for layout in entry.layouts):
        return _Extent()
    zone = zones[0]
    return _Extent(_comparable(zone.column, zone.least), _comparable(zone.column, zone.most), zone.null_count == entry.rows)


def _may_have(extent: _Extent, low: Any, high: Any, values: Sequence[int] | None) -> bool:
    least, most, is_null = extent
    if values is not None and least is not None and most is not None and bisect_left(values, least) == bisect_right(values, most):
        return False
    is_below = low is not None and most is not None and most < low
    return not (is_null or is_below or (high is not None and least is not None and high < least))


class Extents:
    """Value ranges of several blocks' columns.  They are kept, so that repeated scans can apply `may_match` to all blocks quickly."""

    def __init__(self, entries: Sequence[BlockEntry]) -> None:
        self.entries = entries
        self._found: dict[int, list[_Extent]] = {}
        """By column id."""

    def excluded(self, bounds: Sequence[Bounds]) -> set[int]:
        """Return the positions of the blocks without rows within the bounds."""
        places: set[int] = set()
        for bound in bounds:
            found = self._found.get(bound.column_id)
            if found is None:
                found = self._found[bound.column_id] = [_extent(entry, bound.column_id) for entry in self.entries]
            low, high = _wanted(bound.low), _wanted(bound.high)
            places.update(at for at, extent in enumerate(found) if not _may_have(extent, low, high, bound.values))
        return places
