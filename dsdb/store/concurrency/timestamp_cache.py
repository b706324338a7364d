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
from collections.abc import Iterable, Sequence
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
        self._spans_ts = MIN_TIMESTAMP
        """No segment has a higher timestamp."""

    def raise_low(self, ts: Timestamp) -> None:
        """Mark every key as read at `ts`."""
        if ts > self.low:
            self.low = ts

    def note_keys(self, keys: Iterable[bytes], ts: Timestamp, attempt: AttemptId | None) -> None:
        """Record the reads of some keys."""
        points, reading = self._points, (ts, attempt)
        if ts > self._points_ts:
            self._points_ts = ts
            for key in keys:
                points[key] = reading
        else:
            for key in keys:
                current = points.setdefault(key, reading)
                if current != reading and current[0] <= ts:
                    points[key] = reading if current[0] < ts else (ts, None)
        if len(points) > self._points_max:
            self._turn_generation()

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
            self.note_keys((start,), ts, attempt)
            return
        if ts > self._spans_ts:
            self._spans_ts = ts
        starts, readings, reading = self._starts, self._readings, (ts, attempt)
        first, last = bisect_left(starts, start), bisect_right(starts, end)
        new_starts = [start]
        new_readings: list[Reading | None] = [reading]
        # Only the segments with reads at or above this one stay.  Equal neighbours are joined.
        for index in range(bisect_right(starts, start, first) - 1, bisect_left(starts, end, first)):
            old = readings[index] if index >= 0 else None
            merged = reading if old is None or old[0] < ts or old == reading else old if old[0] > ts else (ts, None)
            if merged != new_readings[-1]:
                if starts[index] <= start:
                    new_readings[0] = merged
                else:
                    new_starts.append(starts[index])
                    new_readings.append(merged)
        new_starts.append(end)
        new_readings.append(readings[last - 1] if last else None)
        starts[first:last], readings[first:last] = new_starts, new_readings
        if len(starts) > self._spans_max:
            self._shrink_spans()

    def note_spans(self, spans: Iterable[Span], ts: Timestamp, attempt: AttemptId | None) -> None:
        """Record the reads of some spans, most of which are single keys."""
        keys = []
        for span in spans:
            if span.end == span.start + b"\x00":
                keys.append(span.start)
            else:
                self.note_span(span, ts, attempt)
        if keys and ts > self.low:
            self.note_keys(keys, ts, attempt)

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
        while self._spans_ts >= ts and at < len(keys):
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
