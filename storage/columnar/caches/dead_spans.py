"""Remembers spans of keys in which all rows were deleted, so that reads of the present need not step over their versions (rule 46).

    keys    · · · · · · · · · · · · ● · · · · · · · · · · · · · ● ● ●          · deleted   ● live, or with an intent
            └ since 10 ┘└ since 70 ┘ └──────── since 40 ───────┘
    a write of a key cuts that key out of its span; a scan that steps over many deleted keys adds a span (`scans.skipping`)

Adjacent spans stay apart while their timestamps differ much.  Otherwise each deletion at the head of a queue would raise the timestamp of
its whole history above that of the readers that began a moment earlier.

Invariants:
- No key of a dead span has an intent, a version above `since`, or a value as its newest version, in the delta or in a block.  So a read
  at or above `since` finds no row there, and a refresh from `since` or above finds no change.
- The engine reports each write before the next read.  Removing versions revives no row, so only added versions, intents and blocks count.
- A span that a reader found in an engine snapshot is added without the keys that were written since.
- The spans are a cache of one store: limited, never stored or sent, and empty after a start.

For the event loop only.
"""

from bisect import bisect_left, bisect_right
from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from itertools import islice
from operator import attrgetter
from typing import NamedTuple

import msgspec

from dsdb.storage.columnar.format.directory_entry import first_key_of
from dsdb.storage.engine.batch import RecordedBatch
from dsdb.storage.engine.port import Family
from dsdb.storage.keys import Span, key_after
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp
from dsdb.storage.versions import DELTA, SUFFIX_BYTES, user_key_of

SKIPPED_MIN = 32
"""Default of `DeadSpans.skipped_min`."""
SPANS_MAX = 4096
"""Beyond this number, the half of the spans with the fewest deleted keys is forgotten."""
ADJACENT_MAX = 16
"""Adjacent spans that are kept apart."""
SAMPLES_MAX = 1 << 16
"""Beyond this number, every second sample key is forgotten."""
RECENT_KEYS_MAX = 1 << 14
"""Written keys that are remembered.  A reader of an engine snapshot that has missed more adds no span."""

_INDEX = Family.INDEX
_start_of, _end_of = attrgetter("start"), attrgetter("end")


class DeadSpan(NamedTuple):
    """The keys of [start, end) have no rows at `since` or later."""

    start: bytes
    end: bytes
    since: Timestamp


class KnownDeadSpans(msgspec.Struct, frozen=True):
    """The dead spans of one state of the engine.  Later writes do not change them."""

    spans: Sequence[DeadSpan]
    """Ascending and disjoint."""
    written: int
    """`DeadSpans.written` in that state."""
    owner: "DeadSpans"

    def known(self) -> "KnownDeadSpans":
        """Return itself, so that a reader can take either this or `DeadSpans`."""
        return self

    def within(self, span: Span, ts: Timestamp, *, reverse: bool = False) -> Iterator[DeadSpan]:
        """Yield the spans that overlap a span and are dead at `ts`."""
        places = _overlapping(self.spans, *span)
        spans = self.spans
        return (spans[at] for at in (reversed(places) if reverse else places) if spans[at].since <= ts)

    def remaining(self, span: Span, ts: Timestamp, *, reverse: bool = False) -> Iterable[Span]:
        """Return the parts of a span that may have rows at `ts` or changes after it."""
        return self._between(span, ts, reverse) if self.spans or span.is_empty else (span,)

    def _between(self, span: Span, ts: Timestamp, reverse: bool) -> Iterator[Span]:
        start, end = span
        for dead in self.within(span, ts, reverse=reverse):
            part = Span(dead.end, end) if reverse else Span(start, dead.start)
            if not part.is_empty:
                yield part
            start, end = (start, dead.start) if reverse else (dead.end, end)
        if start < end:
            yield Span(start, end)

    def starts_at(self, key: bytes) -> bool:
        """Return whether a dead span starts at a key."""
        at = bisect_left(self.spans, key, key=_start_of)
        return at < len(self.spans) and self.spans[at].start == key

    def ends_at(self, key: bytes) -> bool:
        """Return whether a dead span ends at a key."""
        at = bisect_left(self.spans, key, key=_end_of)
        return at < len(self.spans) and self.spans[at].end == key


class DeadSpans:
    """The dead spans of one store."""

    def __init__(self, skipped_min: int = SKIPPED_MIN) -> None:
        self.skipped_min = skipped_min
        """Deleted keys, or old versions of a key, that cost as much to read as a seek over them."""
        self._spans: list[DeadSpan] = []
        """Ascending and disjoint.  A change replaces the list, because readers keep it."""
        self._samples: list[bytes] = []
        """One in `skipped_min` deleted keys of the spans, ascending.  When a write cuts a span, they show which parts are worth keeping."""
        self._newest = MIN_TIMESTAMP
        """The highest `since` so far, by which ages are measured."""
        self._recent: deque[bytes] = deque(maxlen=RECENT_KEYS_MAX)
        """The keys that were written last, back to the last write of a block or a span at most."""
        self.written = 0
        """Counts written keys, blocks and spans."""

    def __len__(self) -> int:
        return len(self._spans)

    def known(self) -> KnownDeadSpans:
        """Return the spans of the engine's current state, or of an engine snapshot that was taken just now."""
        return KnownDeadSpans(self._spans, self.written, self)

    # ---- Writes ----

    def note_write(self, batch: RecordedBatch) -> None:
        """Forget the keys that a batch writes."""
        if batch.only_moves:
            return
        for family, start, end in batch.spans:
            if family is DELTA:
                # Its bounds may have timestamps at their ends.  Without one, the start is lower.
                self._forget(start[:-SUFFIX_BYTES], end)
        if _INDEX in batch.puts:
            for last_key, entry in batch.puts[_INDEX].items():
                self._note_block(last_key, entry)
        keys = list(map(user_key_of, batch.puts.get(DELTA, ())))
        self._recent += keys
        self.written += len(keys)
        if self._spans:
            self._cut_keys(keys)

    def _note_block(self, last_key: bytes, entry: bytes) -> None:
        self._end_recent()
        self._spans = self._spans.copy()
        self._replace(first_key_of(entry), key_after(last_key), [])

    def _forget(self, start: bytes, end: bytes) -> None:
        """Forget whole spans, because a span must not end within the versions of a key."""
        self._end_recent()
        if places := _overlapping(self._spans, start, end):
            self._spans = self._spans.copy()
            self._replace(self._spans[places[0]].start, self._spans[places[-1]].end, [])

    def _end_recent(self) -> None:
        self._recent.clear()
        self.written += 1

    def _cut_keys(self, keys: Sequence[bytes]) -> None:
        shared = spans = self._spans
        for key in keys:
            at = bisect_right(spans, key, key=_end_of)
            if at < len(spans) and spans[at].start <= key:
                if spans is shared:
                    spans = self._spans = shared.copy()
                self._replace(key, key_after(key), [])
        if spans is not shared:
            self._keep_limits()

    def _replace(self, start: bytes, end: bytes, spans: list[DeadSpan], samples: Sequence[bytes] = ()) -> None:
        """Replace what is known of [start, end).  The rest of a span that is cut stays if it has a sample key."""
        self._samples[bisect_left(self._samples, start) : bisect_left(self._samples, end)] = samples
        places = _overlapping(self._spans, start, end)
        if places:
            left, right = self._spans[places[0]]._replace(end=start), self._spans[places[-1]]._replace(start=end)
            spans = [dead for dead in (left, *spans, right) if dead in spans or self._weight(dead) > 0]
        self._spans[places.start : places.stop] = spans

    def _weight(self, dead: DeadSpan) -> int:
        return bisect_left(self._samples, dead.end) - bisect_left(self._samples, dead.start)

    # ---- Findings of readers ----

    def add(self, found: Sequence[DeadSpan], deleted: Sequence[bytes], written: int) -> None:
        """Add ascending spans that were dead when `self.written` had the given value.  deleted: their deleted keys, ascending."""
        missed = self.written - written
        if missed > len(self._recent):
            return
        self._spans = self._spans.copy()
        for dead in found:
            self._replace(dead.start, dead.end, [dead], _keys_in(deleted, dead)[self.skipped_min // 2 :: self.skipped_min])
            self._newest = max(self._newest, dead.since)
            self._join_around(bisect_left(self._spans, dead.start, key=_start_of))
        start, end = found[0].start, found[-1].end
        self._cut_keys([key for key in islice(reversed(self._recent), missed) if start <= key < end])
        self._keep_limits()

    def _join_around(self, place: int) -> None:
        """Join adjacent spans if there are too many, first those whose timestamps differ least for their age."""
        spans, first, last = self._spans, place, place
        while first > 0 and spans[first - 1].end == spans[first].start:
            first -= 1
        while last + 1 < len(spans) and spans[last].end == spans[last + 1].start:
            last += 1

        def loss(at: int) -> float:
            older, newer = sorted((spans[at].since, spans[at + 1].since))
            return (newer - older) / (self._newest - newer + 1)

        while last - first >= ADJACENT_MAX:
            at = min(range(first, last), key=loss)
            left, right = spans[at : at + 2]
            spans[at : at + 2] = [DeadSpan(left.start, right.end, max(left.since, right.since))]
            last -= 1

    def _keep_limits(self) -> None:
        if len(self._spans) > SPANS_MAX:
            self._spans = sorted(sorted(self._spans, key=self._weight)[len(self._spans) // 2 :])
            self._samples = [key for dead in self._spans for key in _keys_in(self._samples, dead)]
        if len(self._samples) > SAMPLES_MAX:
            del self._samples[::2]


def _keys_in(keys: Sequence[bytes], dead: DeadSpan) -> Sequence[bytes]:
    return keys[bisect_left(keys, dead.start) : bisect_left(keys, dead.end)]


def _overlapping(spans: Sequence[DeadSpan], start: bytes, end: bytes) -> range:
    """Return the positions of the spans that overlap [start, end)."""
    return range(bisect_right(spans, start, key=_end_of), bisect_left(spans, end, key=_start_of))
