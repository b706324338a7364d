"""Tracks the last write to each segment of a store's index, so that readers validate cached data and writers invalidate nothing.

    engine ── note_write(batch) ─▶ write number + 1, for the segments that the batch has changed
    scan   ── takes the write number, then freezes the engine, then asks for segments

A segment holds the keys behind one block up to the end of the next, or behind the last one.  Each known segment has the number of the last
write that changed it.

Invariants:
- A reader that takes the write number before it freezes the engine sees every write up to that number.
- Segments do not overlap.

For the event loop only.
"""

from bisect import bisect_left, bisect_right, insort
from collections.abc import Callable, Iterator

from dsdb.storage.columnar.format.directory_entry import BlockEntry, first_key_of
from dsdb.storage.engine.batch import RecordedBatch
from dsdb.storage.engine.port import Family
from dsdb.storage.keys import Span
from dsdb.storage.versions import DELTA, SUFFIX_BYTES, user_key_of

SEGMENTS_MAX = 1 << 16
"""Known segments; beyond that the tracker forgets all."""
_FORGOTTEN = 1 << 62
"""Write number of a forgotten segment: it would not learn of further writes."""
_INDEX = Family.INDEX
_TRACKED = (DELTA, _INDEX)
"""Other families change only together with the directory of blocks (INDEX)."""


class Segment:
    """A segment [start, end) that ends with a block, or has none."""

    __slots__ = ("end", "entry", "last_write", "start")

    def __init__(self, start: bytes, end: bytes, entry: BlockEntry | None, last_write: int) -> None:
        self.start = start
        self.end = end
        self.entry = entry
        self.last_write = last_write
        """The number of the last write that changed it, or may have."""

    def is_of(self, start: bytes, entry: BlockEntry | None) -> bool:
        """Return whether it is this segment, with this very block."""
        own = self.entry
        if self.start != start or own is None or entry is None:
            return self.start == start and own is entry
        return own is entry or (own.generation, own.rows_crc) == (entry.generation, entry.rows_crc)


class WriteTracker:
    """Tracks the writes of one store."""

    def __init__(self, on_forgotten: Callable[[Segment], None]) -> None:
        """on_forgotten: told each segment that is no longer known."""
        self._on_forgotten = on_forgotten
        self._ends: list[bytes] = []
        self._segments: dict[bytes, Segment] = {}
        """By their ends."""
        self.number = 0
        """Of the last write."""

    # ---- Writers ----

    def note_write(self, batch: RecordedBatch) -> None:
        """Note which segments a batch has changed."""
        number = self.number = self.number + 1
        if not self._ends:
            return
        for family, start, end in batch.spans:
            if family in _TRACKED:
                # The bounds are stored keys, perhaps with a timestamp at the end.  Without it they are lower and cover more.
                self._note_between(start[:-SUFFIX_BYTES], end, number)
        keys = [*map(user_key_of, batch.puts.get(DELTA, ())), *map(user_key_of, batch.deleted.get(DELTA, ()))]
        if _INDEX in batch.puts:
            keys += batch.deleted.get(_INDEX, ())
            for last_key, entry in batch.puts[_INDEX].items():
                # A new block may begin in segments without a block, and end behind them.
                self._note_between(first_key_of(entry), last_key, number)
        keys.sort()
        # Of the keys between two ends, the last one tells whether any lies in the segment there.
        last_keys = {bisect_right(self._ends, key): key for key in keys}
        for at, key in last_keys.items():
            if at < len(self._ends) and (segment := self._segments[self._ends[at]]).start <= key:
                segment.last_write = number

    def _note_between(self, start: bytes, end: bytes, number: int) -> None:
        for at in range(bisect_left(self._ends, start), len(self._ends)):
            segment = self._segments[self._ends[at]]
            if segment.start > end:
                break
            segment.last_write = number

    # ---- Readers ----

    def segment(self, start: bytes, end: bytes, entry: BlockEntry | None) -> Segment | None:
        """Return a segment, and track its writes from now on.  None: it has no block, and is a part of one that does."""
        known = self._segments.get(end)
        if known is not None and known.is_of(start, entry):
            return known
        if len(self._ends) >= SEGMENTS_MAX:
            self._forget(range(len(self._ends)))
        first = last = bisect_right(self._ends, start)
        while last < len(self._ends) and self._segments[self._ends[last]].start < end:
            last += 1
        if entry is None and any(self._segments[self._ends[at]].entry is not None for at in range(first, last)):
            return None
        self._forget(range(first, last))
        made = self._segments[end] = Segment(start, end, entry, self.number)
        insort(self._ends, end)
        return made

    def _forget(self, places: range) -> None:
        for end in self._ends[places.start : places.stop]:
            segment = self._segments.pop(end)
            segment.last_write = _FORGOTTEN
            self._on_forgotten(segment)
        del self._ends[places.start : places.stop]

    def segments_of(self, span: Span) -> Iterator[Segment]:
        """Return known segments from the start of a span on, as long as they follow one another and the span is not over."""
        at = span.start
        for place in range(bisect_right(self._ends, span.start), len(self._ends)):
            segment = self._segments[self._ends[place]]
            if at == span.end or segment.start != at:
                return
            yield segment
            at = segment.end
