"""The column cache of a store: all that reads have decompressed, decoded or merged, in one budget of bytes.

    page, chunk, directory entry        of a block                          point reads and scans
    column as DuckDB takes it           of a block                          scans
    merged delta                        of a segment (`write_tracker`)      the newest rows above a block, as scans need them
    column, record batch                of a merged region                  the block's own column, or a copy with replaced values
    column                              of a whole span                     the columns of its regions, put together
    keys                                of a block intent                   conflicts, own reads and the commit
    signatures of vectors               of a block                          searches for the nearest rows

Invariants:
- One rule keeps values valid.  A value is found by what it was made of: a block never changes, and a merged delta counts only while
  no write has touched its segment.  So only the rows of block intents are invalidated one by one.
- A value that is found by the identity of an object, its owner, does not keep that object alive, and is dropped after it.

For one thread.
"""

import weakref
from collections import OrderedDict, deque
from collections.abc import Callable, Hashable, Iterator, Sequence
from itertools import islice
from typing import Any, NamedTuple

import pyarrow as pa

from dsdb.storage.columnar.caches.write_tracker import Segment, WriteTracker
from dsdb.storage.columnar.format.directory_entry import BlockEntry, decode_entry
from dsdb.storage.keys import Span
from dsdb.storage.timestamp import Timestamp

CACHE_BYTES_DEFAULT = 64 << 20
FORMS_MAX = 1 << 14
"""Known forms; beyond that the cache forgets all."""
SIGNATURES_PART = 4
"""Signatures take at most one in so many bytes.  Only other signatures push them out, because a search needs all, and they are small."""
WIDE_COLUMNS = 20
"""A run with so many columns is *wide*: it is worth row pages even if its columns fit in the cache (docs/decisions/storage.md)."""
NARROW_COLUMNS, RELOADS = 3, 4
"""Another run is worth them once reads of few rows have loaded its pages RELOADS times over, if it has more than NARROW_COLUMNS."""
MISSED_RUNS_MAX = 1 << 14
"""Runs whose misses are counted; beyond that all counts are forgotten."""
SPANS_CHECKED = 4
"""Cached spans that are checked for each new one.  So the outdated ones stay fewer than the others."""
EVICTION_GROWTH, EVICTION_BYTES_MIN = 1.25, 2 << 20
"""Outdated values are looked for when the cache has grown by this factor, and so many bytes more."""
EVICTION_STEP_KEYS = 512
_ENTRY_FACTOR = 8
"""Memory of a decoded directory entry, in relation to its stored bytes."""
_ARRAY_BYTES, _BATCH_BYTES, _REQUEST_BYTES, _CHUNK_BYTES = 256, 1024, 256, 128
"""Memory beside the buffers: of an array, a batch, a note of a request, and an array within a chunked one."""
_ROW_BYTES = 300
"""Memory of a merged row beside its key and value, once some of its columns are decoded."""
_ROWS_MEASURED = 32
"""Rows by which the size of a merged delta is estimated."""

BlockIdentity = tuple[bytes, int, int]
"""The last key, the generation and `rows_crc` of a block or a run."""


class MergedDelta(NamedTuple):
    """What a reader merged of a segment."""

    newest: Timestamp
    """Of all versions: a reader at or above it sees the same."""
    regions: Sequence[Any]
    """The scan's (`scans.regions.Region`)."""
    size_bytes: int
    as_of: int = -1
    """The write number of the reader."""


class CachedBatch(NamedTuple):
    """The rows of a region.  size_bytes: of the batch."""

    batch: pa.RecordBatch
    size_bytes: int


class Cover(NamedTuple):
    """The segments that make up a span, when a reader with a write number found the merged delta of each of them cached."""

    segments: tuple[Segment, ...]
    as_of: int
    newest: Timestamp

    @property
    def last_write(self) -> int:
        """Return the number of the last write to the span."""
        return max([segment.last_write for segment in self.segments])

    def is_same(self, number: int, ts: Timestamp) -> bool:
        """Return whether a reader at `ts` with a write number would find the same."""
        return ts >= self.newest and self.last_write <= min(number, self.as_of)


def is_wide(run: BlockEntry) -> bool:
    """Tell whether a run has so many columns that any read of its rows should use row pages."""
    return len(run.zones) >= WIDE_COLUMNS


class PageMisses:
    """Counts the pages of columns that reads of few rows load, to find the runs that need row pages."""

    def __init__(self) -> None:
        self._loaded: dict[int, int] = {}
        """By `rows_crc` of the run."""
        self.wanted: dict[int, bytes] = {}
        """The first keys of the runs that need row pages, in the same way.  Folding removes them."""

    def note(self, run: BlockEntry, pages: int) -> None:
        """Count pages that a read has loaded."""
        if len(self._loaded) >= MISSED_RUNS_MAX:
            self._loaded, self.wanted = {}, {}
        loaded = self._loaded[run.rows_crc] = self._loaded.get(run.rows_crc, 0) + pages
        if is_wide(run) or (len(run.zones) > NARROW_COLUMNS and loaded >= RELOADS * len(run.chunks)):
            self.wanted[run.rows_crc] = run.first_key


class ColumnCache:
    """The cache of one store."""

    def __init__(self, bytes_max: int = CACHE_BYTES_DEFAULT) -> None:
        self._values: LruCache[Any] = LruCache(bytes_max)
        self._signatures: LruCache[Any] = LruCache(bytes_max // SIGNATURES_PART)
        self.bytes_max = bytes_max
        self._lent_bytes = 0
        self._evicted_to_bytes = 0
        """The size after the last `evict_outdated`."""
        self._forms: dict[Any, int] = {}
        self._covers: OrderedDict[Span, Cover] = OrderedDict()
        """Those of the cached spans, in the order in which they are checked."""
        self._orphans: deque[Hashable] = deque()
        """Keys of the values whose owners were freed since the last `_keep_of`.  Any thread may add to them."""
        self.writes = WriteTracker(self._values.drop)
        self.misses = PageMisses()

    @property
    def size_bytes(self) -> int:
        """Return about how much memory it holds."""
        return self._values.size_bytes + self._signatures.size_bytes

    @property
    def objects(self) -> int:
        """Return the Python objects of the parts that have many."""
        return self._values.objects

    # ---- Parts of blocks, as they are stored ----

    def entry(self, key: bytes, stored: bytes) -> BlockEntry:
        """Decode a directory entry, or find it decoded."""
        found: tuple[bytes, BlockEntry] | None = self._values.get(key)
        if found is None or found[0] != stored:
            found = stored, decode_entry(key, stored)
            self._values.put(key, found, len(stored) * _ENTRY_FACTOR)
        return found[1]

    def part(self, entry: BlockEntry, name: Hashable) -> Any:
        """Return a decoded part of a block or a run, if it is cached."""
        return self._values.get((entry.last_key, entry.generation, entry.rows_crc, name))

    def keep_part(self, entry: BlockEntry, name: Hashable, part: Any, size_bytes: int, objects: int = 0) -> None:
        """Cache a decoded part of a block or a run, or note its new size."""
        self._values.put((entry.last_key, entry.generation, entry.rows_crc, name), part, size_bytes, (), objects)

    def drop_part(self, entry: BlockEntry, name: Hashable) -> None:
        """Free a part that will not be needed again."""
        self._values.drop((entry.last_key, entry.generation, entry.rows_crc, name))

    def intent_rows(self, identity: Hashable) -> Any:
        """Return the rows of a block intent, if they are cached."""
        return self._values.get(identity)

    def keep_intent_rows(self, identity: Hashable, rows: Any, size_bytes: int) -> None:
        """Cache the rows of a block intent."""
        self._values.put(identity, rows, size_bytes)

    def drop_intent_rows(self, identity: Hashable) -> None:
        """Forget the rows of a block intent that has ended or is replaced."""
        self._values.drop(identity)

    def signatures(self, identity: Hashable) -> Any:
        """Return the signatures of a block's vectors, if they are cached."""
        return self._signatures.get(identity)

    def keep_signatures(self, identity: Hashable, signatures: Any, size_bytes: int) -> None:
        """Cache the signatures of a block's vectors."""
        self._signatures.put(identity, signatures, size_bytes)
        self.lend(self._lent_bytes)

    def lend(self, size_bytes: int) -> None:
        """Leave so many bytes of the budget to the row cache."""
        self._lent_bytes = size_bytes
        self._values.bytes_max = self.bytes_max - self._signatures.size_bytes - size_bytes

    # ---- Values that no reader can use again ----

    @property
    def is_eviction_due(self) -> bool:
        """Whether it has grown enough since the last `evict_outdated` to pay for another."""
        return self._values.size_bytes > EVICTION_GROWTH * self._evicted_to_bytes + EVICTION_BYTES_MIN

    def evict_outdated(self, entry_at: Callable[[bytes], BlockEntry | None]) -> Iterator[None]:
        """Drop the values of replaced blocks, and outdated merged deltas.  Otherwise a node that keeps folding would fill the whole cache.

        entry_at: as of the live engine's `Blocks`.  Yields between short steps, where reads and writes may run.  Raises what that raises.
        """
        self._evicted_to_bytes = self._values.size_bytes
        live: dict[bytes, set[BlockIdentity]] = {}
        for number, key in enumerate(self._values.list_keys(), start=1):
            if type(key) is Segment:
                if (merged := self._values.peek(key)) is not None and key.last_write > merged.as_of:
                    self._values.drop(key)
            elif (identity := _identity_in(key)) is not None:
                if (last_key := identity[0]) not in live:
                    live[last_key] = _identities_of(entry_at(last_key))
                    yield
                if identity not in live[last_key]:
                    self._values.drop(key)
                    if not any(each[0] == last_key for each in live[last_key]):
                        self._values.drop(last_key)
            if not number % EVICTION_STEP_KEYS:
                yield
        self._evicted_to_bytes = self._values.size_bytes

    # ---- Merged deltas ----

    def merged(self, segment: Segment, number: int, ts: Timestamp) -> Sequence[Any] | None:
        """Return the merged delta of a segment, if a reader at `ts` that froze the engine after taking `number` would find the same."""
        found: MergedDelta | None = self._values.get(segment)
        if found is None or segment.last_write > min(number, found.as_of) or ts < _newest(segment, found):
            return None
        return found.regions

    def keep_merged(self, segment: Segment, number: int, merged: MergedDelta) -> None:
        """Cache what a reader with this write number merged."""
        if segment.last_write <= number:
            self._values.put(segment, merged._replace(as_of=number), merged.size_bytes)

    def cover(self, span: Span, number: int) -> Cover | None:
        """Return the segments of a span, if a reader with this write number would find all their merged deltas cached."""
        segments: list[Segment] = []
        newest = Timestamp(0)
        for segment in self.writes.segments_of(span):
            found: MergedDelta | None = self._values.get(segment)
            if found is None or segment.last_write > min(number, found.as_of):
                return None
            segments.append(segment)
            newest = max(newest, _newest(segment, found))
        return Cover(tuple(segments), number, newest) if segments and segments[-1].end == span.end else None

    def is_current(self, segment: Segment) -> bool:
        """Return whether the merged delta of a segment is cached, and no write has touched the segment since."""
        found: MergedDelta | None = self._values.get(segment)
        return found is not None and segment.last_write <= found.as_of

    # ---- Columns as DuckDB takes them ----

    def form(self, wanted: Any) -> int:
        """Return a number for a column, or a list of columns, in some form, because comparing the forms themselves is slow."""
        number = self._forms.get(wanted)
        if number is None:
            if len(self._forms) >= FORMS_MAX:
                # Go on from the highest number, so that none is given twice.
                self._forms = {None: max(self._forms.values())}
            number = self._forms[wanted] = max(self._forms.values(), default=0) + 1
        return number

    def block_columns(self, identity: Hashable, forms: Sequence[int]) -> list[pa.Array | None]:
        """Return columns of a block, as far as they are cached."""
        return [self._values.get((identity, form)) for form in forms]

    def keep_block_column(self, identity: Hashable, form: int, array: pa.Array) -> None:
        """Cache a column of a block."""
        self._values.put((identity, form), array, array.nbytes + _ARRAY_BYTES)

    def region_columns(self, region: object, forms: Sequence[int]) -> list[pa.Array | None]:
        """Return columns of a merged region, as far as they are cached."""
        return [self._of(region, form) for form in forms]

    def keep_region_column(self, region: object, form: int, array: pa.Array, *, block: Hashable = None) -> None:
        """Cache a column of a merged region; block: the identity of the block whose own column it is."""
        if block is None:
            self._keep_of(region, form, array, _ARRAY_BYTES + array.nbytes)
        else:
            self._keep_of(region, form, array, _ARRAY_BYTES, [(block, form)])

    def batch(self, region: object, form: int) -> CachedBatch | None:
        """Return the rows of a merged region, if they are cached."""
        found: CachedBatch | None = self._of(region, form)
        return found

    def keep_batch(self, region: object, form: int, batch: CachedBatch, forms: Sequence[int]) -> None:
        """Cache the rows of a merged region; forms: of its columns, which are cached too."""
        self._keep_of(region, form, batch, _BATCH_BYTES, [(id(region), each) for each in forms])

    def is_requested_again(self, region: object, form: int) -> bool:
        """Return whether somebody requested the rows of a region before, not long ago, and note this request."""
        if self._of(region, -form) is not None:
            return True
        self._keep_of(region, -form, True, _REQUEST_BYTES)
        return False

    def span(self, span: Span) -> Any:
        """Return the visible rows of a span if they are cached; the caller checks their `Cover`."""
        return self._values.get(span)

    def keep_span(self, span: Span, rows: Any, cover: Cover, size_bytes: int) -> None:
        """Cache the visible rows of a span, and drop some outdated spans.  Queries with ever new bounds would never replace them."""
        for checked in list(islice(self._covers, SPANS_CHECKED)):
            if (old := self._covers.pop(checked)).last_write > old.as_of:
                self._values.drop(checked)
            elif checked in self._values:
                self._covers[checked] = old
        self._covers[span] = cover
        self._values.put(span, rows, size_bytes + _BATCH_BYTES)

    def span_column(self, rows: object, form: int) -> Any:
        """Return a column of the visible rows of a span, if it is cached."""
        return self._of(rows, form)

    def keep_span_column(self, rows: object, form: int, column: Any, size_bytes: int, parts: Sequence[Hashable]) -> None:
        """Cache a column of the visible rows of a span; parts: blocks and regions whose columns it shares; size_bytes: beside these."""
        self._keep_of(rows, form, column, size_bytes + _CHUNK_BYTES * len(parts), [(part, form) for part in parts])

    def _of(self, owner: object, form: int) -> Any:
        found = self._values.get((id(owner), form))
        return None if found is None or found[1]() is not owner else found[0]

    def _keep_of(self, owner: object, form: int, value: Any, size_bytes: int, made_of: Sequence[Hashable] = ()) -> None:
        key, orphans = (id(owner), form), self._orphans
        # First, because this owner may have the identity of a freed one.
        while orphans:
            self._values.drop(orphans.popleft())
        self._values.put(key, (value, weakref.ref(owner, lambda _: orphans.append(key))), size_bytes, made_of)


def _identity_in(key: Any) -> BlockIdentity | None:
    """Return the block or run of which a key names a part or a column."""
    match key:
        case (bytes() as last_key, int() as generation, int() as crc, _) | ((bytes() as last_key, int() as generation, int() as crc), _):
            return last_key, generation, crc
    return None


def _identities_of(entry: BlockEntry | None) -> set[BlockIdentity]:
    runs = () if entry is None else (entry, *entry.runs, *entry.past_runs)
    return {(run.last_key, run.generation, run.rows_crc) for run in runs}


def _newest(segment: Segment, merged: MergedDelta) -> Timestamp:
    return merged.newest if segment.entry is None else max(merged.newest, segment.entry.max_ts)


def merged_bytes(keys: Sequence[bytes], values: Sequence[bytes | None]) -> int:
    """Estimate how much memory merged rows take, by some of them."""
    step = max(len(keys) // _ROWS_MEASURED, 1)
    return (sum(map(len, keys[::step])) + sum(map(len, filter(None, values[::step])))) * step + len(keys) * _ROW_BYTES


class _Entry[T]:
    __slots__ = ("made_of", "objects", "seen", "size_bytes", "value")

    def __init__(self, value: T, size_bytes: int, made_of: Sequence[Hashable], objects: int) -> None:
        self.value = value
        self.objects = objects
        self.size_bytes = size_bytes
        self.made_of = made_of
        self.seen = 0
        """How many values had been inserted at the last hit."""


class LruCache[T]:
    """Values by key, for one thread.

        a value ── made of ─▶ other values, whose memory it holds too: it goes before them, and is dropped once one of them has gone

    Invariants:
    - The values take `bytes_max` at most, except for memory that a value shares with dropped ones until somebody asks for it.
    """

    def __init__(self, bytes_max: int) -> None:
        self.bytes_max = bytes_max
        """A lower value takes effect with the next `put`."""
        self._entries: OrderedDict[Hashable, _Entry[T]] = OrderedDict()
        self._inserted = 0
        self.size_bytes = self.objects = 0

    def __contains__(self, key: Hashable) -> bool:
        return key in self._entries

    def list_keys(self) -> list[Hashable]:
        """Return all keys, the least recently used first."""
        return list(self._entries)

    def peek(self, key: Hashable) -> T | None:
        """Return a value if it is cached, without marking it as used."""
        return None if (found := self._entries.get(key)) is None else found.value

    def get(self, key: Hashable) -> T | None:
        """Return a value if it is cached, and mark it and all that it is made of as used."""
        found = self._entries.get(key)
        if found is None:
            return None
        if found.seen != self._inserted:
            # Otherwise nothing was inserted since the last hit, so the order need not change.
            self._entries.move_to_end(key)
            for part in found.made_of:
                if self.get(part) is None:
                    self.drop(key)
                    return None
            found.seen = self._inserted
        return found.value

    def put(self, key: Hashable, value: T, size_bytes: int, made_of: Sequence[Hashable] = (), objects: int = 0) -> None:
        """Cache a value, and drop others if needed; a value that is too large drops itself.

        size_bytes: without `made_of`, the keys of cached values that it is made of.  objects: its Python objects, if they are many.
        """
        self.drop(key)
        self._inserted += 1
        self.size_bytes += size_bytes
        self.objects += objects
        self._entries[key] = _Entry(value, size_bytes, made_of, objects)
        for part in made_of:
            self.get(part)
        while self.size_bytes > self.bytes_max and self._entries:
            _, gone = self._entries.popitem(last=False)
            self.size_bytes -= gone.size_bytes
            self.objects -= gone.objects

    def drop(self, key: Hashable) -> None:
        """Drop a value, if it is cached."""
        if (old := self._entries.pop(key, None)) is not None:
            self.size_bytes -= old.size_bytes
            self.objects -= old.objects
