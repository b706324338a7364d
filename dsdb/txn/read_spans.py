"""The spans that a transaction has read, which a refresh must cover (rule 7), and the values that it has last read by key.

Invariants:
- They cover every key that was read, also where no row was found.  They may cover more.
- A key in `present` must only keep a row (rule 38).  Once the transaction writes it, it becomes a span.
- A span in `filtered` must only keep the rows that pass a filter (rule 61).  Whoever asks for all spans gets it as a plain one.
- Their number is limited.  If there are too many, the nearest are joined, which may cause a needless restart, never a missed conflict.

Sans-I/O.
"""

from bisect import bisect_right
from collections.abc import Container, Iterable, Sequence
from operator import attrgetter, sub
from typing import NamedTuple

import msgspec

from dsdb.sql.ports.transactions import RowFilter
from dsdb.storage.keys import Span, joined_spans, key_after, point_span

SPANS_MAX = 10_000
"""About 2 MB at a gateway, and 10 refreshes of 1,000 spans.  Joining twice as many takes some 20 ms."""
CACHED_KEYS_MAX = 256
"""Keys whose values are kept, the latest ones."""
CACHED_BYTES_MAX = 4096
"""Larger values are not kept."""
CONDENSED_FROM = 4
"""Spans examined for each span of the result; some milliseconds for 1,000."""


FILTERED_MAX = 16
"""Filtered reads of one transaction.  Further ones count as plain reads."""


class FilteredRead(NamedTuple):
    """Spans, disjoint and ascending, of which a statement has ignored some rows."""

    spans: tuple[Span, ...]
    row_filter: RowFilter


class ReadSpans(msgspec.Struct, eq=False):
    """What one transaction has read."""

    _spans: list[Span] = []
    _keys: list[bytes] = []
    """Single keys that are not among the spans yet.  Most transactions only read, and never need their spans."""
    _is_merged: bool = True
    present: frozenset[bytes] | set[bytes] = frozenset()
    """Keys of which the transaction only knows that they have rows.  Others only read this."""
    filtered: tuple[FilteredRead, ...] = ()
    """Others only read this."""
    values: dict[bytes, bytes | None] = {}
    """The values last read by key, because statements often read a row and change it next.  None for a key without a row."""

    def add(self, span: Span) -> None:
        """Add a span."""
        if span.start >= span.end:
            return
        self._spans.append(span)
        self._is_merged = False
        if len(self._spans) >= 2 * SPANS_MAX:
            self._merge()

    def add_keys(self, keys: Iterable[bytes]) -> None:
        """Add single keys."""
        self._keys += keys
        if len(self._keys) >= SPANS_MAX:
            self._merge()

    def add_rows(self, keys: Sequence[bytes], values: Iterable[bytes | None]) -> None:
        """Add single keys, and keep those of their values that are not large, in place of the oldest ones."""
        self._keys += keys
        kept = self.values
        for key, value in zip(keys, values) if len(keys) <= CACHED_KEYS_MAX else ():
            if value is None or len(value) <= CACHED_BYTES_MAX:
                kept[key] = value
        while len(kept) > CACHED_KEYS_MAX:
            del kept[next(iter(kept))]
        if len(self._keys) >= SPANS_MAX:
            self._merge()

    def add_present(self, keys: Sequence[bytes]) -> None:
        """Add keys that must keep their rows.  If there are too many, they must stay unchanged instead."""
        if len(self.present) + len(keys) > SPANS_MAX:
            self.add_keys(keys)
        elif isinstance(self.present, set):
            self.present.update(keys)
        elif keys:
            self.present = set(keys)

    def note_written(self, keys: Container[bytes]) -> None:
        """Turn present keys into spans before the transaction lays intents on them, which would hide the rows of others from it."""
        if written := sorted([key for key in self.present if key in keys]):
            self.present = set(self.present).difference(written)
            self.add_keys(written)

    def few_keys(self, count_max: int) -> list[bytes] | None:
        """Return the keys, ascending, if all reads were of single keys, and so few; else None."""
        if self.present or self.filtered or len(self._keys) + len(self._spans) > count_max:
            return None
        keys, spans = self.keys_and_spans()
        return None if spans else sorted(set(keys))

    def keys_and_spans(self) -> tuple[Sequence[bytes], Sequence[Span]]:
        """Return the single keys, maybe with repetitions, and the longer spans."""
        if not (self._spans or self.filtered):
            return self._keys, ()
        spans = self.merged()
        return [start for start, end in spans if end == start + b"\x00"], [span for span in spans if span.end != span.start + b"\x00"]

    def merged(self, *, with_filtered: bool = True) -> tuple[Span, ...]:
        """Return the spans, disjoint and ascending."""
        if self._keys or not self._is_merged:
            self._merge()
        if self.filtered and with_filtered:
            return tuple(joined_spans([*self._spans, *[span for read in self.filtered for span in read.spans]]))
        return tuple(self._spans)

    def covers(self, span: Span) -> bool:
        """Tell whether all keys of a span were read."""
        spans = self.merged()
        at = bisect_right(spans, span.start, key=attrgetter("start"))
        return at > 0 and spans[at - 1].covers(span)

    def _merge(self) -> None:
        spans, self._keys = joined_spans([*self._spans, *map(point_span, self._keys)]), []
        if len(spans) > SPANS_MAX:
            # Not in pairs: a span from one table to another would cover rows that always change, such as the leases of nodes.
            spans = list(condense(spans, SPANS_MAX // 2))
        self._spans, self._is_merged = spans, True


class UnrecordedReadSpans:
    """Spans read within `KvTransaction.unrecorded`; implements `dsdb.sql.ports.transactions.UnrecordedReads`."""

    def __init__(self, spans: ReadSpans) -> None:
        self._recorded = spans
        self.spans = ReadSpans()

    def keep(self, row_filter: RowFilter | None = None) -> None:
        """Add them to the recorded spans after all."""
        recorded, filtered = self._recorded, list[Span]()
        for span in self.spans.merged():
            if row_filter is None or len(recorded.filtered) >= FILTERED_MAX or span.end == key_after(span.start):
                recorded.add(span)
            else:
                filtered.append(span)
        if row_filter is not None and filtered:
            recorded.filtered += (FilteredRead(tuple(filtered), row_filter),)
        recorded.add_present(sorted(self.spans.present))


def condense(spans: Iterable[Span], count_max: int) -> tuple[Span, ...]:
    """Return at most `count_max` disjoint, ascending spans that cover all of these.  The smallest gaps are filled."""
    found = joined_spans(spans)
    if len(found) > count_max:
        starts, ends = zip(*found)
        gaps = [0, *map(sub, _numbers(starts[1:]), _numbers(ends))]
        kept = sorted(sorted(range(1, len(found)), key=gaps.__getitem__, reverse=True)[: count_max - 1])
        found = [Span(starts[first], ends[last - 1]) for first, last in zip([0, *kept], [*kept, len(found)])]
    return tuple(found)


def spans_of_keys(keys: Sequence[bytes], count_max: int) -> tuple[Span, ...]:
    """Return at most `count_max` disjoint spans that cover keys (ascending).  Neighbours in a table share one."""
    step = -(-len(keys) // (CONDENSED_FROM * count_max))
    spans: list[Span] = []
    for at in range(0, len(keys), step):
        part = keys[at : at + step]
        if part[0][:_TABLE_BYTES] == part[-1][:_TABLE_BYTES]:
            spans.append(Span(part[0], key_after(part[-1])))
        else:
            spans += map(point_span, part)
    return condense(spans, count_max)


_DISTANCE_BYTES = 24
_TABLE_BYTES = 5
"""Keys of one table share these first bytes if ids are small.  If not, only the result is less tight."""


def _numbers(keys: Iterable[bytes]) -> list[int]:
    """Return keys as numbers, precise enough to tell neighbours in a table from keys of different tables."""
    return [int.from_bytes(key[:_DISTANCE_BYTES].ljust(_DISTANCE_BYTES, b"\x00"), "big") for key in keys]


def spans_outside(spans: Iterable[Span], whole: Span) -> list[Span]:
    """Return the parts of spans that lie outside of another span, in order."""
    found = []
    for span in spans:
        left, right = Span(span.start, min(span.end, whole.start)), Span(max(span.start, whole.end), span.end)
        found += [part for part in (left, right) if not part.is_empty]
    return found
