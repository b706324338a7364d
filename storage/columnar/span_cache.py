"""The span cache of a store: the rows of short spans that are scanned again and again, or that lie just ahead of a series of scans.

    scan ──▶ an entry has its rows, and is not above its timestamp? ── no ──▶ delta, blocks ── due? ──▶ read on, check, and keep the rows
    engine.write ──▶ note_write ─┬─ a version or an intent within an entry ──▶ drop the entry
                                 └─ a block, or a deleted span ─────────────▶ drop all entries

Like the row cache, it mirrors the engine and knows nothing of ranges (rule 60).

Invariants:
- The span of an entry has no intent, and no version above the entry's timestamp.  So every view at or above that sees the entry's rows.
- Entries do not overlap, and take a fixed number of bytes at most.

Not here: block intents, the lease and the latches, which a scan checks first.  For the event loop only.
"""

from bisect import bisect_left, bisect_right
from itertools import chain
from typing import TypeAlias

import msgspec

from dsdb.storage.engine.batch import RecordedBatch
from dsdb.storage.engine.port import Family
from dsdb.storage.keys import Span
from dsdb.storage.timestamp import Timestamp
from dsdb.storage.versions import DELTA, user_key_of

FirstRows: TypeAlias = tuple[tuple[bytes, ...], tuple[bytes, ...], int, bool]
"""Keys and values in the order of a scan, the bytes of the values, and whether the scan has reached the end of its span."""

BYTES_MAX = 8 << 20
"""A fuller cache is emptied."""
ROWS_MAX, VALUE_BYTES_MAX = 256, 64 << 10
"""Limits of a scan whose rows are cached.  A longer scan spends most of its time on its rows, so the cache would save little."""
SCANS_BEFORE = 3
"""The cache keeps rows after this many scans towards the same bound, because keeping them costs as much as a few scans."""
SCANS_BETWEEN = 64
"""It keeps them again only after this many further scans.  This limits the cost of changing spans and of scans from random keys."""
SCANS_FOR_HIT = 8
"""Each cache hit shortens that wait by this many scans."""
ROWS_AHEAD = 64
"""Rows that are kept of a scan with a lower limit.  The scans of a join often begin a little after each other."""
COUNTED_MAX = 16_384
"""Spans whose scans are counted; beyond that the counts start again."""
_ENTRY_BYTES, _ROW_BYTES = 500, 90
"""Memory of an entry, and of a row, beside keys and values."""
_INDEX = Family.INDEX


class _Entry(msgspec.Struct, frozen=True, gc=False):
    """All rows between two bounds, ascending.  only_keys: the values may be empty."""

    ts: Timestamp
    keys: tuple[bytes, ...]
    values: tuple[bytes, ...]
    only_keys: bool
    size_bytes: int


class SpanCache:
    """The cache of one store."""

    def __init__(self, bytes_max: int = BYTES_MAX) -> None:
        self._bytes_max = min(bytes_max, BYTES_MAX)
        self.size_bytes = 0
        self._bounds: list[bytes] = []
        """Start and end of the first entry, of the second, and so on.  So a key lies in an entry if an odd number are not above it."""
        self._entries: list[_Entry] = []
        self._scans_left: dict[bytes, int] = {}
        """The bound towards which scans go → the scans that are left until their rows are kept."""

    def first_rows(self, span: Span, ts: Timestamp, reverse: bool, rows_max: int, only_keys: bool) -> FirstRows | None:
        """Return the first rows of a span at a timestamp, if an entry has them."""
        (start, end), bounds = span, self._bounds
        place = bisect_left(bounds, end) if reverse else bisect_right(bounds, start)
        if not place & 1:
            return None
        entry = self._entries[place >> 1]
        if ts < entry.ts or entry.only_keys > only_keys:
            return None
        low, high = bisect_left(entry.keys, start), bisect_left(entry.keys, end)
        if not (is_over := high - low < rows_max):
            low, high = (high - rows_max, high) if reverse else (low, low + rows_max)
        elif start < bounds[place - 1] or bounds[place] < end:
            return None
        if (bound := start if reverse else end) in self._scans_left:
            self._scans_left[bound] -= SCANS_FOR_HIT
        keys, values = entry.keys[low:high], entry.values[low:high]
        size = sum(map(len, values))
        return (keys[::-1], values[::-1], size, is_over) if reverse else (keys, values, size, is_over)

    def is_unchanged(self, span: Span, low: Timestamp) -> bool:
        """Tell whether an entry shows that a span has no intent, and no version above `low`."""
        place = bisect_right(self._bounds, span.start)
        return bool(place & 1) and span.end <= self._bounds[place] and self._entries[place >> 1].ts <= low

    def is_due(self, bound: bytes) -> bool:
        """Count a scan towards a bound that has missed the cache, and tell whether its rows should be kept."""
        if len(self._scans_left) >= COUNTED_MAX:
            self._scans_left.clear()
        left = self._scans_left.get(bound, SCANS_BEFORE) - 1
        self._scans_left[bound] = left if left > 0 else SCANS_BETWEEN
        return left <= 0

    def keep(self, span: Span, ts: Timestamp, keys: tuple[bytes, ...], values: tuple[bytes, ...], only_keys: bool) -> None:
        """Keep all rows (ascending) of a span that has no intent and no version above `ts`, in place of the entries that overlap it."""
        size = _ENTRY_BYTES + _ROW_BYTES * len(keys) + sum(map(len, chain(span, keys, values)))
        if self.size_bytes + size > self._bytes_max:
            self._drop(0, len(self._entries))
        if size <= self._bytes_max:
            first = bisect_right(self._bounds, span.start) >> 1
            self._drop(first, (bisect_left(self._bounds, span.end) + 1) >> 1)
            self._bounds[2 * first : 2 * first] = span
            self._entries.insert(first, _Entry(ts, keys, values, only_keys, size))
            self.size_bytes += size

    def note_write(self, batch: RecordedBatch) -> None:
        """Follow a batch that the engine has just written."""
        if batch.only_moves or not self._entries:
            return
        if _INDEX in batch.puts or (batch.spans and any(family is DELTA for family, _, _ in batch.spans)):
            self._drop(0, len(self._entries))
        elif DELTA in batch.puts:
            keys = map(user_key_of, chain(batch.puts[DELTA], batch.deleted.get(DELTA, ())))
            for place in sorted({bisect_right(self._bounds, key) for key in keys}, reverse=True):
                # An odd place lies between the start and the end of an entry.
                if place % 2:
                    self._drop(place // 2, place // 2 + 1)

    def _drop(self, first: int, end: int) -> None:
        for entry in self._entries[first:end]:
            self.size_bytes -= entry.size_bytes
        del self._entries[first:end], self._bounds[2 * first : 2 * end]
