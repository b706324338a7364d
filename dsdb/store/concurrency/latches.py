"""Latches: short mutual exclusion of requests on keys of one range.  Writes hold them from evaluation until their command is applied.

    acquire ─▶ granted? ── no ─▶ wait ─▶ granted ─▶ evaluated(ts) ─▶ release ─▶ grant the latches that waited for this one only
                  └─ yes ─────────────────▶ ┘

Reads at a timestamp take no latches.  They wait only for writes that were *evaluated* at or below their timestamp and are not applied yet
(`blocking_keys`, `blocking_span`).  A write that holds latches but is not evaluated will find the read in the timestamp cache.
Reads without a timestamp leave a `ReadLatch`, for which later writes wait as for a latch.

Invariants:
- First come, first served: a latch waits for every earlier latch that it conflicts with, granted or not.  So there is no deadlock.
- Two granted latches never conflict.  Writes conflict with writes and reads, reads with writes.

Sans-I/O: the caller decides how to wait (`on_granted`).
"""

from bisect import bisect_left
from collections.abc import Callable, Sequence

import msgspec

from dsdb.storage.keys import Span, point_span
from dsdb.storage.timestamp import Timestamp


class Latch(msgspec.Struct, eq=False):
    """A request's place in the queues of its keys."""

    keys: Sequence[bytes]
    """Keys written, ascending."""
    write_spans: Sequence[Span]
    read_spans: Sequence[Span]
    waits_for: int = 0
    """Number of earlier latches that conflict and are not released."""
    blocks: "list[Latch]" = []
    """Later latches that wait for this one."""
    evaluated_ts: Timestamp | None = None
    """Timestamp of the evaluated write.  Reads at or above it wait until the write is applied."""
    waiters: list[Callable[[], None]] = []
    """Called at release, to wake reads."""
    on_granted: Callable[[], None] | None = None
    is_released: bool = False

    @property
    def is_granted(self) -> bool:
        """Return whether the latch waits for no other."""
        return self.waits_for == 0

    def writes_in(self, *spans: Span) -> bool:
        """Return whether the latch writes a key of one of some spans.  Commits have thousands of keys and spans."""
        keys = self.keys
        if keys:
            first, last = keys[0], keys[-1]
            for start, end in spans:
                if first < end and last >= start:
                    at = bisect_left(keys, start)
                    if at < len(keys) and keys[at] < end:
                        return True
        return any(own.overlaps(span) for own in self.write_spans for span in spans)


class ReadLatch(msgspec.Struct, eq=False):
    """Keys and spans that were read, or may still be read, and are not in the timestamp cache yet (rules 62 and 63)."""

    on_wanted: Callable[[], None]
    """Called for each writer that meets the read latch.  It may lift the read latch at once."""
    keys: set[bytes] = set()
    spans: set[Span] = set()
    blocks: list[Latch] = []
    """Latches that wait for it."""


class Latches:
    """The latches of one range."""

    def __init__(self) -> None:
        self._last_writer: dict[bytes, Latch] = {}
        """Key → the newest latch that writes it.  That one already waits for the writers before it."""
        self._with_spans: dict[int, Latch] = {}
        """Latches that write or read spans, in order of arrival."""
        self._all: dict[int, Latch] = {}
        """All latches that are not released, in order of arrival.  Keyed by `id`, which affects no order."""
        self.waiting = 0
        """Number of latches that are not granted."""
        self.read_latches: list[ReadLatch] = []
        """Add a read latch, or keys to one, only where `has_writer` is False."""

    def __len__(self) -> int:
        return len(self._all)

    def acquire(
        self, keys: Sequence[bytes], write_spans: Sequence[Span] = (), read_spans: Sequence[Span] = (), *, passes_read_latches: bool = False
    ) -> Latch:
        """Request latches on keys (ascending, distinct) and spans.  If `is_granted` is False, set `on_granted` to learn when it is.

        passes_read_latches: the write changes no row of the present.
        """
        latch = Latch(keys, write_spans, read_spans)
        ahead: list[Latch | ReadLatch] = (
            [*self.want_read_latches(keys, write_spans)] if self.read_latches and not passes_read_latches else []
        )
        if self._all:
            ahead += self._conflicts(latch)
        for earlier in ahead:
            earlier.blocks.append(latch)
        latch.waits_for = len(ahead)
        self.waiting += bool(ahead)
        return self._enter(latch)

    def acquire_nowait(self, keys: Sequence[bytes], read_spans: Sequence[Span] = ()) -> Latch | None:
        """Take latches if they are granted at once; otherwise return None."""
        latch = Latch(keys, (), read_spans)
        is_blocked = (self.read_latches and self.want_read_latches(keys)) or (self._all and self._conflicts(latch))
        return None if is_blocked else self._enter(latch)

    def _enter(self, latch: Latch) -> Latch:
        self._last_writer |= dict.fromkeys(latch.keys, latch)
        if latch.write_spans or latch.read_spans:
            self._with_spans[id(latch)] = latch
        self._all[id(latch)] = latch
        return latch

    def _conflicts(self, latch: Latch) -> list[Latch]:
        found = {id(earlier): earlier for earlier in filter(None, map(self._last_writer.get, latch.keys))}
        for earlier in self._with_spans.values():
            if id(earlier) not in found and latch.writes_in(*earlier.write_spans, *earlier.read_spans):
                found[id(earlier)] = earlier
        if latch.write_spans or latch.read_spans:
            for earlier in self._all.values():
                if id(earlier) not in found and earlier.writes_in(*latch.write_spans, *latch.read_spans):
                    found[id(earlier)] = earlier
        return list(found.values())

    def end_reads(self, latch: Latch) -> None:
        """Release the read spans of a latch, whose reads are now in the timestamp cache."""
        if not latch.read_spans:
            return
        spans, latch.read_spans = latch.read_spans, ()
        if not latch.write_spans:
            self._with_spans.pop(id(latch), None)
        still_blocked = []
        granted = []
        for later in latch.blocks:
            if later.writes_in(*spans) and not _conflict(latch, later):
                later.waits_for -= 1
                if later.waits_for == 0:
                    granted.append(later)
            else:
                still_blocked.append(later)
        latch.blocks = still_blocked
        self._grant(granted)

    def release(self, latch: Latch) -> None:
        """Release a latch, granted or not, and grant the latches that waited for it only."""
        if latch.is_released:
            return
        latch.is_released = True
        del self._all[id(latch)]
        self._with_spans.pop(id(latch), None)
        if latch.waits_for:
            self._withdraw(latch)
            return
        last_writer = self._last_writer
        if not self._all:
            last_writer.clear()
        for key in latch.keys if last_writer else ():
            if last_writer.get(key) is latch:
                del last_writer[key]
        if not (latch.blocks or latch.waiters):
            return
        granted = []
        for later in latch.blocks:
            if not later.is_released:
                later.waits_for -= 1
                if later.waits_for == 0:
                    granted.append(later)
        waiters, latch.waiters = latch.waiters, []
        for wake in waiters:
            wake()
        self._grant(granted)

    def _withdraw(self, latch: Latch) -> None:
        """Remove a waiting latch from the queues.  Latches behind it now wait for the ones that it waited for."""
        self.waiting -= 1
        ahead = [earlier for earlier in self._all.values() if latch in earlier.blocks]
        for later in latch.blocks:
            if later.is_released:
                continue
            for earlier in ahead:
                if later not in earlier.blocks and _conflict(earlier, later):
                    earlier.blocks.append(later)
                    later.waits_for += 1
            later.waits_for -= 1
            if later.waits_for == 0:
                self._grant([later])
        for earlier in ahead:
            earlier.blocks.remove(latch)
        before = {key: earlier for earlier in ahead for key in earlier.keys}
        for key in latch.keys:
            if self._last_writer.get(key) is latch:
                if key in before:
                    self._last_writer[key] = before[key]
                else:
                    del self._last_writer[key]

    def _grant(self, latches: list[Latch]) -> None:
        for latch in latches:
            if latch.is_released:
                continue
            self.waiting -= 1
            if latch.on_granted is not None:
                latch.on_granted()

    # ---- Read latches ----

    def has_writer(self, keys: Sequence[bytes], spans: Sequence[Span]) -> bool:
        """Return whether a latch, granted or not, writes one of some keys or in one of some spans."""
        if not self._last_writer.keys().isdisjoint(keys):
            return True
        for latch in (self._all if spans else self._with_spans).values():
            if (spans or latch.write_spans) and latch.writes_in(*spans, *map(point_span, keys)):
                return True
        return False

    def want_read_latches(self, keys: Sequence[bytes], spans: Sequence[Span] = ()) -> list[ReadLatch]:
        """Ask for the end of the read latches on some keys (ascending) and spans.  Return those that still stand."""
        met, count = [], len(keys)
        for read_latch in self.read_latches:
            is_met = bool(read_latch.keys) and not read_latch.keys.isdisjoint(keys)
            for start, end in read_latch.spans:
                is_met = is_met or ((at := bisect_left(keys, start)) < count and keys[at] < end)
            for span in spans:
                is_met = is_met or any(map(span.overlaps, read_latch.spans)) or any(map(span.contains, read_latch.keys))
            if is_met:
                met.append(read_latch)
        for read_latch in met:
            read_latch.on_wanted()
        return [read_latch for read_latch in met if read_latch in self.read_latches]

    def waits_for_read_latch(self, latch: Latch) -> bool:
        """Return whether a latch waits for a read latch, which will bump any timestamp that was taken before."""
        return any(latch in read_latch.blocks for read_latch in self.read_latches)

    def lift(self, read_latch: ReadLatch) -> None:
        """Remove a read latch, and grant the latches that waited for it only."""
        self.read_latches.remove(read_latch)
        for latch in read_latch.blocks:
            if not latch.is_released:
                latch.waits_for -= 1
                if latch.waits_for == 0:
                    self._grant([latch])

    # ---- Reads ----

    def blocking_keys(self, keys: Sequence[bytes], ts: Timestamp) -> Latch | None:
        """Return a write of one of some keys that was evaluated at or below `ts` and is not applied.  None: a read at `ts` may proceed."""
        if not self._all:
            return None
        for key in keys:
            if key not in self._last_writer:
                continue
            latch = self._last_writer[key]
            # If the newest latch waits, the granted writer of this key is an earlier one.
            if latch.waits_for and (earlier := self.blocking_span(point_span(key), ts)) is not None:
                return earlier
            if latch.evaluated_ts is not None and latch.evaluated_ts <= ts:
                return latch
        for other in self._with_spans.values():
            for span in other.write_spans if other.evaluated_ts is not None and other.evaluated_ts <= ts else ():
                if any(map(span.contains, keys)):
                    return other
        return None

    def blocking_span(self, span: Span, ts: Timestamp) -> Latch | None:
        """Return a write in a span that was evaluated at or below `ts` and is not applied.  None: a read at `ts` may proceed."""
        for latch in self._all.values():
            if latch.evaluated_ts is not None and latch.evaluated_ts <= ts and latch.writes_in(span):
                return latch
        return None

    def count_unwritten(self, keys: Sequence[bytes]) -> int:
        """Return how many of the first keys (ascending) have no write that is evaluated and not applied."""
        count = len(keys)
        for latch in self._all.values():
            if latch.evaluated_ts is not None:
                for start, end in (*latch.write_spans, *map(point_span, set(latch.keys).intersection(keys))):
                    if (place := bisect_left(keys, start)) < count and keys[place] < end:
                        count = place
        return count

    def wake_reads(self) -> None:
        """Wake all reads that wait for a write, so that they check again whether they may go on."""
        for latch in self._all.values():
            waiters, latch.waiters = latch.waiters, []
            for wake in waiters:
                wake()

    def waiting_latches(self) -> list[Latch]:
        """Return the latches that are not granted, in order of arrival."""
        return [latch for latch in self._all.values() if latch.waits_for]


def _conflict(one: Latch, other: Latch) -> bool:
    """Return whether one of two latches writes a key that the other reads or writes."""
    few, many = sorted((one.keys, other.keys), key=len)
    for key in few:
        at = bisect_left(many, key)
        if at < len(many) and many[at] == key:
            return True
    return other.writes_in(*one.write_spans, *one.read_spans) or one.writes_in(*other.write_spans, *other.read_spans)
