"""Reads the delta for a scan at a cost that follows the live rows, not their history (rule 46).

    span ─▶ without the known dead spans ─▶ entries in chunks; by seeks where keys have many old versions ─▶ the scan
                        ▲                              │ once the scan has used the chunk
                        └── without rows in blocks ◀── runs of keys whose newest entry is a tombstone

Invariants:
- Of each key, the scan gets the intent, the versions above its timestamp, and the newest one at or below it.
- Finding dead spans reads only blocks that the scan has passed, so it costs a fraction of the scan.

Not here: keeping dead spans valid (`caches.dead_spans`).
"""

from bisect import bisect_left, bisect_right
from collections.abc import Generator, Iterator, Sequence
from itertools import compress
from operator import ne

import numpy as np

from dsdb.storage import mvcc
from dsdb.storage.columnar.blocks.block import Blocks
from dsdb.storage.columnar.caches.dead_spans import DeadSpan, KnownDeadSpans
from dsdb.storage.columnar.format.directory_entry import BlockEntry
from dsdb.storage.engine.port import SCAN_CHUNK_ROWS, SINGLE_ROWS, KeysAndValues, Reader
from dsdb.storage.keys import Span, key_after
from dsdb.storage.timestamp import MAX_TIMESTAMP, MIN_TIMESTAMP, Timestamp
from dsdb.storage.versions import DELTA, INTENT, NO_USER_KEY, SUFFIX_BYTES, SUFFIXES_END, TOMBSTONE, suffix_ts, user_key_of, version_suffix

GROWTH = 8
"""After this number of chunks, a scan goes on with chunks that are this many times as large."""
SEEKS_PER_SCAN = 4
"""Seeks that cost as much as a new scan with its first chunk."""


class Skipping:
    """Provides the entries for one read at a timestamp."""

    def __init__(self, known: KnownDeadSpans, blocks: Blocks | None, ts: Timestamp) -> None:
        """known, blocks: of the state that is read; None if the span has no blocks."""
        self._known = known
        self._blocks = blocks
        self._oldest_visible = version_suffix(min(ts, Timestamp(MAX_TIMESTAMP - 1)))

    def entries(self, reader: Reader, span: Span, *, reverse: bool, chunk_rows: int) -> Iterator[KeysAndValues]:
        """Implement `mvcc.EntrySource`.  Chunks without intents may grow beyond `chunk_rows`."""
        finder = _RunFinder(self._known, self._blocks, span, self._oldest_visible, reverse=reverse)
        rest, first_rows = mvcc.engine_span(reader, span), chunk_rows
        if reverse and self._known.ends_at(span.start):
            # The engine may have many deleted entries below.  It steps over them unless the scan starts at a key and reads small chunks.
            lowest = reader.first(DELTA, *rest)
            rest, first_rows = Span(rest.end if lowest is None else lowest[0], rest.end), min(chunk_rows, SINGLE_ROWS)
        for engine_keys, stored in self._chunks(reader, rest, reverse, first_rows):
            if len(stored) <= chunk_rows or max(stored) < INTENT:
                yield engine_keys, stored
            else:
                # A scan stops at every intent of a chunk, also beyond the rows that it wants.
                for at in range(0, len(stored), chunk_rows):
                    yield engine_keys[at : at + chunk_rows], stored[at : at + chunk_rows]
            finder.take(engine_keys, stored)
        finder.finish()

    def _chunks(self, reader: Reader, rest: Span, reverse: bool, chunk_rows: int) -> Iterator[KeysAndValues]:
        """Yield the entries between two engine keys.  Chunks shrink after a key with many versions, and grow while the scan goes on."""
        small = self._known.owner.skipped_min
        # Backwards, passing the versions of a key takes two seeks and a new scan.
        many = small if reverse else max(small // SEEKS_PER_SCAN, 2)
        previous, repeated, seeks, chunk_rows = NO_USER_KEY, 0, 0, min(chunk_rows, GROWTH * small)
        while True:
            for count, (engine_keys, stored) in enumerate(reader.scan(DELTA, *rest, reverse=reverse, chunk_rows=chunk_rows), 1):
                yield engine_keys, stored
                last = engine_keys[-1]
                key = last[:-SUFFIX_BYTES]
                previous, repeated = key, repeated + len(stored) if key == previous else 0
                has_many = repeated >= many or (len(stored) >= many and engine_keys[-many].startswith(key))
                if has_many and (bound := self._after_old_versions(reader, last, reverse)) is not None:
                    chunk_rows = min(chunk_rows, small)
                    if not reverse:
                        # Keys that change often are mostly neighbours.  The longer that holds, the more keys are read by seeks.
                        seeks = 2 * seeks if seeks and count < GROWTH else many
                        bound = yield from self._by_seeks(reader, Span(bound, rest.end), seeks, chunk_rows)
                    break
                if count == GROWTH and chunk_rows < SCAN_CHUNK_ROWS:
                    bound, chunk_rows, seeks = last if reverse else key_after(last), min(GROWTH * chunk_rows, SCAN_CHUNK_ROWS), 0
                    break
            else:
                return
            rest = Span(rest.start, bound) if reverse else Span(bound, rest.end)

    def _by_seeks(self, reader: Reader, rest: Span, count: int, chunk_rows: int) -> Generator[KeysAndValues, None, bytes]:
        """Yield up to `count` entries without hidden versions, each found by a seek.  Return the engine key at which the scan goes on."""
        start, end = rest
        while count and start < end:
            engine_keys: list[bytes] = []
            stored: list[bytes] = []
            while count and start < end and len(stored) < chunk_rows:
                if (entry := reader.first(DELTA, start, end)) is None:
                    start = end
                    break
                engine_keys.append(entry[0])
                stored.append(entry[1])
                start, count = self._after_old_versions(reader, entry[0], reverse=False) or key_after(entry[0]), count - 1
            if stored:
                yield engine_keys, stored
        return start

    def _after_old_versions(self, reader: Reader, last: bytes, reverse: bool) -> bytes | None:
        """Return the bound that leaves out the further versions of a key that the visible one hides; None if `last` is not that old."""
        key, suffix = last[:-SUFFIX_BYTES], last[-SUFFIX_BYTES:]
        if suffix < self._oldest_visible:
            return None
        if not reverse:
            return key + SUFFIXES_END
        visible = reader.first(DELTA, key + self._oldest_visible, last)
        return None if visible is None else key_after(visible[0])


class _RunFinder:
    """Finds runs of deleted keys in the entries of a scan, and adds them to the dead spans.  Any other key ends a run."""

    def __init__(self, known: KnownDeadSpans, blocks: Blocks | None, span: Span, oldest_visible: bytes, *, reverse: bool) -> None:
        self._known, self._blocks, self._span, self._oldest_visible, self._reverse = known, blocks, span, oldest_visible, reverse
        self._keys_min = known.owner.skipped_min
        self._edge = span.end if reverse else span.start
        """The bound at which the current run begins."""
        self._deleted: list[bytes] = []
        """The keys of the current run, in the order of the scan."""
        self._newest = SUFFIXES_END
        """The least suffix of their tombstones."""
        self._continues = False
        """The run continues one that was added, so it is added however short it is."""
        self._is_hole = bool(known.spans) and known.ends_at(span.start) and known.starts_at(span.end)
        """The run may still fill the gap between two dead spans, which saves a seek however short it is."""
        self._key = NO_USER_KEY
        """The key of the last entry."""
        self._last = (b"", b"")
        """Reverse: engine key and value of the last entry.  It is the newest of its key once another key follows."""

    def take(self, engine_keys: Sequence[bytes], stored: Sequence[bytes]) -> None:
        """Examine the next chunk."""
        is_open = self._deleted or self._continues or self._is_hole or (self._reverse and self._last[1] == TOMBSTONE)
        if not is_open and not self._may_have_run(engine_keys, stored):
            self._key, self._last = engine_keys[-1][:-SUFFIX_BYTES], (engine_keys[-1], stored[-1])
            self._edge = key_after(self._key)
            return
        previous, last, reverse = self._key, self._last, self._reverse
        for entry in zip(engine_keys, stored):
            key = entry[0][:-SUFFIX_BYTES]
            if key != previous:
                if not reverse:
                    self._take_key(key, *entry)
                elif previous is not NO_USER_KEY:
                    self._take_key(previous, *last)
                previous = key
            last = entry
        self._key, self._last = previous, last
        # The scan may stop before the run ends, at a row of a block.
        if len(self._deleted) >= self._keys_min:
            bound = self._deleted[-1] if reverse else key_after(self._deleted[-1])
            self._add(bound)
            self._edge, self._deleted, self._newest, self._continues = bound, [], SUFFIXES_END, True

    def _may_have_run(self, engine_keys: Sequence[bytes], stored: Sequence[bytes]) -> bool:
        """Return whether a chunk may have a run, or begin one.  This takes passes in C, and nearly always only the first."""
        tombstones = stored.count(TOMBSTONE)
        if tombstones < self._keys_min:
            # A run may need many small chunks.
            return tombstones > 0 and len(stored) < GROWTH * self._keys_min
        keys = list(map(user_key_of, engine_keys))
        is_first = map(ne, keys, [*keys[1:], NO_USER_KEY] if self._reverse else [NO_USER_KEY, *keys])
        return b"\x01" * self._keys_min in bytes(map(TOMBSTONE.__eq__, compress(stored, is_first)))

    def finish(self) -> None:
        """End the last run at the end of the span."""
        if self._reverse and self._key is not NO_USER_KEY:
            self._take_key(self._key, *self._last)
        if self._continues or self._is_hole or len(self._deleted) >= self._keys_min:
            self._add(self._span.start if self._reverse else self._span.end)

    def _take_key(self, key: bytes, engine_key: bytes, stored: bytes) -> None:
        """Examine the first entry of a key: its intent, or else its newest version."""
        if stored == TOMBSTONE and (suffix := engine_key[-SUFFIX_BYTES:]) >= self._oldest_visible:
            self._deleted.append(key)
            if suffix < self._newest:
                self._newest = suffix
            return
        if self._continues or len(self._deleted) >= self._keys_min:
            self._add(key_after(key) if self._reverse else key)
        if self._deleted:
            self._deleted, self._newest = [], SUFFIXES_END
        self._edge = key if self._reverse else key + b"\x00"
        self._continues = self._is_hole = False

    def _add(self, bound: bytes) -> None:
        """Add the current run up to a bound."""
        span, deleted = (Span(bound, self._edge), self._deleted[::-1]) if self._reverse else (Span(self._edge, bound), self._deleted)
        if span.is_empty:
            return
        run = DeadSpan(*span, suffix_ts(self._newest) if deleted else MIN_TIMESTAMP)
        found = [run] if self._blocks is None else _without_block_rows(self._blocks, run, deleted, self._keys_min)
        if found:
            self._known.owner.add(found, deleted, self._known.written)


def _without_block_rows(blocks: Blocks, run: DeadSpan, deleted: Sequence[bytes], keys_min: int) -> list[DeadSpan]:
    """Return the parts of a run of the delta in which blocks have no rows either.  If it is cut, only parts with many keys count."""
    span, since = Span(run.start, run.end), run.since
    parts: list[Span] = []
    start = span.start
    for entry in blocks.entries(span):
        if entry.history_rows:
            # The history may have the tombstones of other keys.
            since = max(since, entry.max_ts)
        for live in _live_spans(blocks, entry, span, deleted, keys_min) if entry.rows else ():
            if len(deleted) < keys_min:
                return []
            parts.append(Span(start, live.start))
            start = live.end
    if not parts:
        return [run._replace(since=since)]
    parts.append(Span(start, span.end))
    return [DeadSpan(*part, since) for part in parts if bisect_left(deleted, part.end) - bisect_left(deleted, part.start) >= keys_min]


def _live_spans(blocks: Blocks, entry: BlockEntry, span: Span, deleted: Sequence[bytes], keys_min: int) -> list[Span]:
    """Return spans that cover the rows of a block in a span that are not deleted.  Many deleted keys lie between two of them."""
    own = deleted[bisect_left(deleted, entry.first_key) : bisect_right(deleted, entry.last_key)]
    extent = Span(entry.first_key, key_after(entry.last_key))
    if len(own) < min(keys_min, entry.rows) and span.covers(extent):
        return [extent]
    run = blocks.keys(entry)
    is_live = np.zeros(entry.rows, np.bool_)
    is_live[run.lower(span.start) : run.lower(span.end)] = True
    places, found = run.find(own) if own else (np.zeros(0, np.int64), np.zeros(0, np.bool_))
    is_live[places[found]] = False
    live = np.flatnonzero(is_live)
    if not len(live):
        return []
    between = np.bincount(np.searchsorted(live, places), minlength=len(live) + 1)[1:-1]
    gaps = np.flatnonzero(between >= keys_min).tolist()
    firsts, lasts = [0, *(gap + 1 for gap in gaps)], [*gaps, -1]
    return [Span(run.key(int(live[first])), key_after(run.key(int(live[last])))) for first, last in zip(firsts, lasts)]
