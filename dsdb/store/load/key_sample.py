"""Sample the keys requested from a busy range, and find the key that divides the requests best.

    requests ─ about every gap-th, at random ─▶ the last SAMPLES of them ─ candidates: their first keys ─▶ as many left as right of the key

A request lies left of a key, right of it, or across it.  A key that leaves too few requests on one side is no help, so load on a single row
never causes a split.  Nor does a key help whose balance changes over time: while rows are appended, older requests lie left and newer ones
right, and all load would follow the right side.  So the older and the newer half of the sample must both be balanced.  A key must
also leave most commits in one range, because their cost would grow by more than a second leaseholder can take over.

Invariants:
- A request that is not sampled costs one subtraction.  The sample has a fixed size.
"""

import random
from bisect import bisect_left, bisect_right
from collections import deque
from collections.abc import Callable, Sequence
from typing import Any, NamedTuple, TypeAlias

from dsdb.kv.ids import SYSTEM_RANGE
from dsdb.kv.intent_requests import PrewriteRequest, StageRequest
from dsdb.kv.lock_requests import LockedReadRequest
from dsdb.kv.requests import CommitPart, CommitRequest, ReadRequest, ScanRequest, VouchRequest
from dsdb.storage.keys import Span, key_after

SAMPLES = 256
SAMPLES_LEAST = 64
"""A smaller sample is not used."""
WINDOW_S = 5.0
"""The sample covers about this time."""
SIDE_LEAST = 0.2
"""Least part of the requests on either side of the key."""
HALF_SIDE_LEAST = 0.1
"""The same within the older and the newer half of the sample."""
ACROSS_MOST = 0.3
"""Most requests that may lie across the key, as a part.  Each of them costs more after a split."""
DIVIDED_COMMIT = 8
"""A commit with writes on both sides of the key counts as so many requests: all replicas write and resolve intents, and keep a record."""
SHORT_ROWS = 100
"""A scan with at most this row limit counts as a read of its first key."""
SMALL_WRITE_KEYS = 64
"""A request that writes more keys is part of a load."""


class SampledRequest(NamedTuple):
    """The keys that a sampled request concerns.  written: those that it writes, if it commits in one range."""

    span: Span
    written: Span | None = None
    written_keys: int = 0
    """Counts intents too."""


Parts: TypeAlias = Sequence[SampledRequest]


class KeySample:
    """The sampled requests of one busy range, at its leaseholder."""

    __slots__ = ("_chance", "_gap", "_parts", "_wait")

    def __init__(self, chance: random.Random) -> None:
        self._chance = chance
        self._gap = 1
        self._wait = 1
        self._parts: deque[SampledRequest] = deque(maxlen=SAMPLES)

    def __len__(self) -> int:
        return len(self._parts)

    def pace(self, requests_per_s: float) -> None:
        """Adapt the sampling rate to the load, so that the sample covers about WINDOW_S."""
        self._gap = max(int(requests_per_s * WINDOW_S / SAMPLES), 1)

    def note(self, request: object) -> None:
        """Add a request to the sample if it is its turn."""
        self._wait -= 1
        if self._wait > 0:
            return
        self._wait = self._chance.randrange(2 * self._gap) + 1
        if isinstance(request, CommitRequest):
            self._parts.append(_of_commit(request))
        elif isinstance(request, CommitPart) and request.writes:
            written = _of_keys([write.key for write in request.writes])
            self._parts.append(SampledRequest(written, written, len(request.writes)))
        elif isinstance(request, PrewriteRequest):
            self._parts.append(SampledRequest(_of_keys(request.keys), None, len(request.keys)))
        elif isinstance(request, StageRequest):
            self._parts.append(SampledRequest(_of_keys((request.meta.anchor, *request.laid)), None, len(request.laid)))
        elif (span_of := _SPANS.get(type(request))) is not None:
            self._parts.append(SampledRequest(span_of(request)))

    def note_span(self, span: Span) -> None:
        """Add a read of a whole span to the sample if it is its turn."""
        self.note_scan(span, SHORT_ROWS + 1, False)

    def note_scan(self, span: Span, rows_max: int, reverse: bool) -> None:
        """Do the same for a scan."""
        self._wait -= 1
        if self._wait <= 0:
            self.note(ScanRequest(SYSTEM_RANGE, span, None, rows_max, 0, reverse))

    def note_keys(self, keys: Sequence[bytes]) -> None:
        """Do the same for a read by key."""
        self._wait -= 1
        if self._wait <= 0:
            self.note(ReadRequest(SYSTEM_RANGE, tuple(keys), None))

    def small_writes(self) -> list[SampledRequest]:
        """Return the requests that write a few keys."""
        return [part for part in self._parts if 0 < part.written_keys <= SMALL_WRITE_KEYS]

    def left_part(self, key: bytes) -> float:
        """Return the part of the load that lies left of a key.  Requests across it count half."""
        if not self._parts:
            return 0.5
        left, right = sides(self._parts, key)
        return (left + (len(self._parts) - left - right) / 2) / len(self._parts)

    def split_key(self, span: Span, stored_from: Callable[[bytes], bytes | None]) -> bytes | None:
        """Return the stored key that divides a range's load best; None if no key helps.

        stored_from: returns the first stored key of the range at or above a key.
        """
        parts = [part for part in self._parts if span.covers(part.span)]
        if len(parts) < SAMPLES_LEAST:
            return None
        firsts, ends = sorted([part.span.start for part in parts]), sorted([part.span.end for part in parts])
        written = [part.written for part in parts if part.written is not None]
        best: tuple[int, bytes] | None = None
        for key in sorted(set(firsts)):
            if key > span.start:
                left, right = bisect_right(ends, key), len(parts) - bisect_left(firsts, key)
                cost = abs(left - right) + (len(parts) - left - right) + _cost_of_commits(written, key)
                if best is None or cost < best[0]:
                    best = cost, key
        if best is None:
            return None
        # Requested keys need not exist, and a range may be split only at the start of a row.
        found = stored_from(best[1])
        if found is None or found <= span.start or not _helps(parts, found, _cost_of_commits(written, found)):
            return None
        return found


def sides(parts: Parts, key: bytes) -> tuple[int, int]:
    """Count the requests left of a key, and right of it."""
    return sum([part.span.end <= key for part in parts]), sum([part.span.start >= key for part in parts])


def _cost_of_commits(written: Sequence[Span], key: bytes) -> int:
    """Return the requests that commits across a key count beyond their number."""
    return (DIVIDED_COMMIT - 1) * sum([start < key < end for start, end in written])


def _helps(parts: list[SampledRequest], key: bytes, cost_of_commits: int) -> bool:
    left, right = sides(parts, key)
    if min(left, right) < SIDE_LEAST * len(parts) or len(parts) - left - right + cost_of_commits > ACROSS_MOST * len(parts):
        return False
    middle = len(parts) // 2
    return all(min(sides(half, key)) >= HALF_SIDE_LEAST * len(half) for half in (parts[:middle], parts[middle:]))


def _of_keys(keys: Sequence[bytes]) -> Span:
    return Span(keys[0], key_after(keys[0])) if len(keys) == 1 else Span(min(keys), key_after(max(keys)))


def _of_read(request: ReadRequest | LockedReadRequest) -> Span:
    return _of_keys(request.keys)


def _of_commit(request: CommitRequest) -> SampledRequest:
    written = _of_keys([write.key for write in request.writes])
    spans = (written, *request.reads)
    return SampledRequest(Span(min([span.start for span in spans]), max([span.end for span in spans])), written, len(request.writes))


def _of_read_index(request: VouchRequest) -> Span:
    return request.span


def _of_scan(request: ScanRequest) -> Span:
    if request.rows_max > SHORT_ROWS:
        return request.span
    # The key that a reverse scan reads first is not known; one just below the end is close enough.
    return Span(request.span.end, request.span.end) if request.reverse else Span(request.span.start, key_after(request.span.start))


_SPANS: dict[type, Callable[[Any], Span]] = {
    ReadRequest: _of_read,
    LockedReadRequest: _of_read,
    ScanRequest: _of_scan,
    VouchRequest: _of_read_index,
}
"""Request type → function for the span that a request concerns.  Requests of the database's own background work are not sampled."""
