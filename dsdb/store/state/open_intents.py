"""The unresolved intents of a range, as of its applied log.  Below the oldest of them, the state of a replica is final (rule 23).

The applied index is stored with the number of intents.  When a store starts, that number is almost always 0, so there is nothing to find.
Otherwise `leases/intent_scanner` scans the range, while commands are still applied, and until it ends the set is incomplete.

A large transaction may write any number of intents.  Beyond LISTED_MAX, the set lists one key of each of its commands, and keeps only the
bounds of the others' timestamps.  Once the listed ones are resolved, the set becomes incomplete, so that a scan finds any that remain.

Invariants:
- A complete set covers every intent of the range: it lists it with its timestamp, or `unlisted.low` is at or below that.
- An incomplete set covers the intents that were written, or found by the scan, and are not resolved yet.

Sans-I/O.
"""

import heapq
from collections.abc import Collection, Sequence
from typing import NamedTuple

from dsdb.storage.keys import Span
from dsdb.storage.timestamp import MAX_TIMESTAMP, MIN_TIMESTAMP, Timestamp, after
from dsdb.storage.versions import Intent

UNKNOWN = -1
"""Stands for the number of intents while some may be unknown."""
POPS_AT_DROP = 2
"""Stale heap entries removed with each resolved intent.  It exceeds one, so that they do not pile up."""
HEAP_SLACK = 64
"""Stale entries that the heap may have in addition to the number of open intents."""
KEPT_MAX, KEPT_BYTES_MAX = 2_048, 1_024
"""Intents of small commits that a range keeps whole, and the size of their values."""
LISTED_MAX = 8_192
"""Intents of a range beyond which those of large transactions are not listed: about 1.5 MB."""
FEW = 256
"""Looking through so many intents costs about as much as the beginning of a scan."""


class Unlisted(NamedTuple):
    """Timestamps of the intents that were not listed.  A scan is due when no listed intent is at or below `high`.

    is_ending: the oldest listed ones are resolved.  `high` then stays, so that later transactions cannot put the scan off for ever.
    """

    low: Timestamp
    high: Timestamp
    is_ending: bool = False


class OpenIntents:
    """The unresolved intents of one range."""

    def __init__(self, *, is_complete: bool) -> None:
        self.is_complete = is_complete
        self._at: dict[bytes, Timestamp] = {}
        """Key → timestamp of its intent."""
        self._by_ts: list[tuple[Timestamp, bytes]] = []
        """A heap with the entries of `_at`, and with stale ones."""
        self.kept: dict[bytes, Intent] = {}
        """Some of the intents, as the engine has them.  They are resolved within a second, and need not be read for that."""
        self.unlisted: Unlisted | None = None

    @property
    def count(self) -> int:
        """The number of intents, or UNKNOWN.  Those that may be unlisted count as one."""
        return len(self._at) + (self.unlisted is not None) if self.is_complete else UNKNOWN

    @property
    def all_keys(self) -> Collection[bytes] | None:
        """The keys of all intents; None unless all are listed."""
        return self._at if self.is_complete and self.unlisted is None else None

    def add(self, keys: Sequence[bytes], ts: Timestamp, intents: Sequence[Intent] = ()) -> None:
        """Add the intents of one command, which replace earlier ones on the same keys."""
        has_room = intents and not intents[0].sequence and len(self.kept) + len(keys) <= KEPT_MAX
        if has_room and all(len(intent.value or b"") <= KEPT_BYTES_MAX for intent in intents):
            self.kept.update(zip(keys, intents))
        else:
            for key in self.kept.keys() & keys:
                del self.kept[key]
        if (not intents or intents[0].sequence) and len(keys) > 1 and len(self._at) >= LISTED_MAX:
            low, high, is_ending = self.unlisted or Unlisted(ts, ts)
            self.unlisted = Unlisted(min(low, ts), high if is_ending else max(high, ts), is_ending)
            keys = [key for key in keys[:-1] if key in self._at] + [keys[-1]]
        for key in keys:
            self._at[key] = ts
            heapq.heappush(self._by_ts, (ts, key))
        if len(self._by_ts) > 2 * len(self._at) + HEAP_SLACK:
            self._by_ts = sorted([(at, of) for of, at in self._at.items()])

    def drop(self, *keys: bytes) -> None:
        """Remove resolved intents."""
        for key in keys:
            self._at.pop(key, None)
            self.kept.pop(key, None)
        if not self._at:
            self._by_ts.clear()
        elif len(self._by_ts) > HEAP_SLACK:
            # Remove a few stale entries at a time, so that a hundred thousand of them never hold up one call.
            self._pop_stale(POPS_AT_DROP * len(keys))

    def _pop_stale(self, count_max: int) -> None:
        heap = self._by_ts
        while count_max and heap and self._at.get(heap[0][1]) != heap[0][0]:
            heapq.heappop(heap)
            count_max -= 1

    def oldest_ts(self) -> Timestamp:
        """Return the lowest possible timestamp of an intent, or MAX_TIMESTAMP if there is none."""
        if not self.is_complete:
            return after(MIN_TIMESTAMP)
        oldest = self.oldest()
        listed_ts = MAX_TIMESTAMP if oldest is None else oldest[0]
        return listed_ts if self.unlisted is None else min(listed_ts, self.unlisted.low)

    def expire_unlisted(self) -> None:
        """Become incomplete if the unlisted intents are probably resolved.  Never during a scan, which may have passed some of them."""
        if self.unlisted is None or not self.is_complete:
            return
        oldest = self.oldest()
        if oldest is None or oldest[0] > self.unlisted.high:
            self.unlisted, self.is_complete = None, False
        elif oldest[0] > self.unlisted.low:
            self.unlisted = self.unlisted._replace(is_ending=True)

    def oldest(self) -> tuple[Timestamp, bytes] | None:
        """Return the timestamp and key of the oldest listed intent, or None."""
        self._pop_stale(len(self._by_ts))
        return self._by_ts[0] if self._by_ts else None

    def few_in(self, span: Span) -> list[bytes] | None:
        """Return the keys of all intents in a span, ascending; None unless the range is known to have few intents."""
        if not self.is_complete or self.unlisted is not None or len(self._at) > FEW:
            return None
        start, end = span
        return sorted([key for key in self._at if start <= key < end])

    def clear(self, span: Span) -> None:
        """Remove all intents in a span."""
        self.drop(*filter(span.contains, self._at))

    def hand_over(self, start: bytes) -> "OpenIntents":
        """Move the intents at or above a key to a new set, for the right side of a split."""
        moved = OpenIntents(is_complete=self.is_complete)
        moved.unlisted = self.unlisted
        for key, ts in [(key, ts) for key, ts in self._at.items() if key >= start]:
            moved.add((key,), ts)
            self.drop(key)
        return moved
