"""The timestamp cache of a range: the highest timestamp at which each key was read, and by which attempt.

    low ────────┬── points: key → (ts, attempt), in two generations
                └── spans:  disjoint segments, each (ts, attempt)

A write must lie above the newest read of its key.  At the same timestamp only the attempt that read the key may write it (rules 3 and 6).

Invariants:
- No read is forgotten: before an entry is dropped, the low water rises to its timestamp.
- If two attempts read at the same timestamp, neither may write there.
- Its size is bounded.  Of points it drops the older generation, of spans the older half.

Sans-I/O: plain values in and out.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from typing import TypeAlias

from dsdb.kv.ids import AttemptId
from dsdb.storage.keys import Span
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp

Reading: TypeAlias = tuple[Timestamp, AttemptId | None]
"""The timestamp of a read, and the only attempt that may still write there; None: no attempt may."""


class TimestampCache:
    """The newest reads of a range's keys."""

    def __init__(self, *, points_max: int, spans_max: int) -> None:
        self._points_max = points_max
        self._spans_max = spans_max
        self.low: Timestamp = MIN_TIMESTAMP
        """The low water: every key counts as read at this timestamp."""
        self._points: dict[bytes, Reading] = {}
        self._points_ts = MIN_TIMESTAMP
        """The highest timestamp in `_points`."""
        self._older: dict[bytes, Reading] = {}
        self._older_ts = MIN_TIMESTAMP
        """The highest timestamp in `_older`."""
        self._starts: list[bytes] = []
        """Start keys of the segments, ascending.  A segment ends where the next one starts."""
        self._readings: list[Reading | None] = []
        """The newest read in each segment; None: none above the low water."""

    def raise_low(self, ts: Timestamp) -> None:
        """Mark every key as read at `ts`."""
        if ts > self.low:
            self.low = ts

    def note_key(self, key: bytes, ts: Timestamp, attempt: AttemptId | None) -> None:
        """Record the read of a key."""
        points = self._points
        current = points.get(key)
        if current is None or ts > current[0]:
            points[key] = (ts, attempt)
            if ts > self._points_ts:
                self._points_ts = ts
            if len(points) > self._points_max:
                self._turn_generation()
        elif ts == current[0] and attempt != current[1]:
            points[key] = (ts, None)

    def _turn_generation(self) -> None:
        self.raise_low(self._older_ts)
        self._older, self._older_ts = self._points, self._points_ts
        self._points, self._points_ts = {}, MIN_TIMESTAMP

    def note_span(self, span: Span, ts: Timestamp, attempt: AttemptId | None) -> None:
        """Record the read of a span."""
        start, end = span
        if start >= end or ts <= self.low:
            return
        if end == start + b"\x00":
            self.note_key(start, ts, attempt)
            return
        starts, readings = self._starts, self._readings
        first = self._cut(start, 0)
        last = self._cut(end, first)
        # Equal neighbours are joined, in place.
        kept = first
        for index in range(first, last):
            merged = _newest(readings[index], (ts, attempt))
            if kept == first or readings[kept - 1] != merged:
                starts[kept], readings[kept] = starts[index], merged
                kept += 1
        if kept < last:
            del starts[kept:last], readings[kept:last]
        if len(starts) > self._spans_max:
            self._shrink_spans()

    def _cut(self, key: bytes, lowest: int) -> int:
        """Start a segment at `key`, and return its index, which is known to be at least `lowest`."""
        # The end of a short span nearly always follows its start at once.
        is_next = lowest + 1 < len(self._starts) and self._starts[lowest] < key <= self._starts[lowest + 1]
        index = lowest + 1 if is_next else bisect_left(self._starts, key, lowest)
        if index == len(self._starts) or self._starts[index] != key:
            self._starts.insert(index, key)
            self._readings.insert(index, self._readings[index - 1] if index else None)
        return index

    def _shrink_spans(self) -> None:
        """Drop the older half of the segments, and raise the low water accordingly."""
        stamps = sorted(reading[0] for reading in self._readings if reading is not None)
        self.raise_low(stamps[len(stamps) // 2])
        starts, readings = self._starts, self._readings
        self._starts, self._readings = [], []
        for start, reading in zip(starts, readings):
            kept = reading if reading is not None and reading[0] > self.low else None
            if self._readings[-1:] != [kept]:
                self._starts.append(start)
                self._readings.append(kept)
        if len(self._starts) > self._spans_max:
            # Nearly all have the same timestamp, so drop them all.
            self.raise_low(stamps[-1])
            self._starts, self._readings = [], []

    def bound(self, keys: Sequence[bytes], ts: Timestamp, attempt: AttemptId) -> Timestamp:
        """Return the timestamp that writes of some keys (ascending) must exceed; 0 if `attempt` may write them at `ts`."""
        readings: list[Reading | None] = [(self.low, None)]
        if self._points_ts >= ts:
            readings += map(self._points.get, keys)
        if self._older_ts >= ts:
            readings += map(self._older.get, keys)
        # Visit only the segments that have keys: a row and its index entries may have thousands of segments between them.
        starts, at = self._starts, 0
        while starts and at < len(keys):
            following = bisect_right(starts, keys[at])
            if following:
                readings.append(self._readings[following - 1])
            at = bisect_left(keys, starts[following], at) if following < len(starts) else len(keys)
        return _bound(readings, ts, attempt)

    def bound_of_span(self, span: Span, ts: Timestamp, attempt: AttemptId) -> Timestamp:
        """Return the `bound` of all keys in a span."""
        readings: list[Reading | None] = [(self.low, None)]
        for points, newest in ((self._points, self._points_ts), (self._older, self._older_ts)):
            if newest >= ts:
                readings += [reading for key, reading in points.items() if reading[0] >= ts and span.contains(key)]
        readings += self._readings[max(bisect_right(self._starts, span.start) - 1, 0) : bisect_left(self._starts, span.end)]
        return _bound(readings, ts, attempt)

    def __len__(self) -> int:
        return len(self._points) + len(self._older) + len(self._starts)


def _bound(readings: list[Reading | None], ts: Timestamp, attempt: AttemptId) -> Timestamp:
    highest = MIN_TIMESTAMP
    for read_ts, owner in filter(None, readings):
        if read_ts >= ts and read_ts > highest and (read_ts > ts or owner != attempt):
            highest = read_ts
    return highest


def _newest(one: Reading | None, other: Reading | None) -> Reading | None:
    if one is None or other is None:
        return other if one is None else one
    if one[0] != other[0]:
        return one if one[0] > other[0] else other
    return one if one[1] == other[1] else (one[0], None)
