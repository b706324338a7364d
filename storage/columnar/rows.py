"""Reads of rows, wherever their versions are stored: one interface with three implementations.

    Rows ─┬─ DeltaRows    all versions are in the delta                       (`mvcc`)
          ├─ FoldedRows   versions are in the delta and in blocks             (`point_reads`, `row_scan`)
          └─ CachedRows   one of these for the live engine, behind the caches (`row_cache`, `span_cache`)

Invariants:
- All return the same results.  DeltaRows is faster, but may only be used for spans without blocks.
- Rows are returned as they are stored, with their references to large values.
- Reads of spans leave out dead spans and old versions (`skipping`), which changes no result.
"""

from collections.abc import Callable, Container, Iterator, Sequence
from contextlib import suppress
from functools import partial
from itertools import chain
from typing import Protocol

from dsdb.large_imports import deferrable_imports
from dsdb.storage import mvcc
from dsdb.storage.columnar import point_reads
from dsdb.storage.columnar.blocks.block import Blocks
from dsdb.storage.columnar.caches.column_cache import WIDE_COLUMNS
from dsdb.storage.columnar.caches.dead_spans import DeadSpans, KnownDeadSpans
from dsdb.storage.columnar.row_cache import RowCache
from dsdb.storage.columnar.scans import row_scan
from dsdb.storage.columnar.scans.skipping import Skipping
from dsdb.storage.columnar.span_cache import ROWS_AHEAD, ROWS_MAX, VALUE_BYTES_MAX, FirstRows, SpanCache
from dsdb.storage.engine.port import SCAN_CHUNK_ROWS, Reader
from dsdb.storage.errors import CorruptionError
from dsdb.storage.keys import Span, key_after
from dsdb.storage.timestamp import MAX_TIMESTAMP, MIN_TIMESTAMP, Timestamp
from dsdb.storage.versions import IntentsFoundError, KeyState, Newest, View
from dsdb.storage.wanted_columns import WantedColumns

with deferrable_imports():
    from dsdb.storage import large_values

RowChunk = tuple[list[bytes], list[bytes]]
"""User keys and row values."""
Change = tuple[bytes, Timestamp]
"""A key, and the timestamp at which it changed."""
FEW_ROWS = 256
"""A scan of so few rows is not cut, because its reader may need all of them from one call."""
STEP_VALUES, STEP_ROWS_MIN = 1 << 15, 32
"""Values of a wide block that a longer scan builds in one call: some 20 ms.  Their bytes say little about that time."""
_ALL_CHANGES = View(MAX_TIMESTAMP)
"""A search for changes in this view finds every later version, and stops at every intent."""


class Rows(Protocol):
    """Reads of rows and of their versions.  The functions work as those of the same name in `mvcc`."""

    def get_many(self, keys: Sequence[bytes], view: View) -> list[bytes | None]:
        """Return the values of keys, in the same order; None for a key without a visible value.  Raises IntentsFoundError."""

    def key_states(self, keys: Sequence[bytes], since: Timestamp = MIN_TIMESTAMP, exact: Container[bytes] = ()) -> list[KeyState]:
        """Return the states of keys that a writer checks.  The keys must ascend.

        A key whose newest version lies at or below `since` may seem to have none, unless it is in `exact`.
        """

    def changed(self, span: Span, low: Timestamp, view: View) -> Change | None:
        """Return a change with low < ts ≤ `view.ts` in a span, or None.  Raises IntentsFoundError."""

    def changes(self, span: Span, low: Timestamp, view: View) -> Iterator[Change | None]:
        """Search as `changed` does, in steps.  Yields None after a step without a change.  Raises IntentsFoundError."""

    def scan(
        self, span: Span, view: View, *, reverse: bool = False, chunk_rows: int = SCAN_CHUNK_ROWS, only_keys: bool = False
    ) -> Iterator[RowChunk]:
        """Return the visible rows of a span in chunks, in ascending or descending order.  only_keys: values may be empty.

        Raises IntentsFoundError at a chunk with conflicting intents.  Earlier chunks are valid.
        """

    def first_rows(self, span: Span, view: View, reverse: bool, rows_max: int, bytes_max: int, only_keys: bool) -> FirstRows:
        """Return the rows of a span up to some limits, but at least one.  Raises IntentsFoundError."""


class DeltaRows:
    """Rows of a span without blocks."""

    def __init__(self, reader: Reader, dead: DeadSpans | KnownDeadSpans | None = None) -> None:
        """dead: the store's dead spans for the live engine, or those that were known when an engine snapshot was taken."""
        self._reader = reader
        self._dead = DeadSpans().known() if dead is None else dead

    def get_many(self, keys: Sequence[bytes], view: View) -> list[bytes | None]:
        """Read the values of keys."""
        return mvcc.get_many(self._reader, keys, view)

    def key_states(self, keys: Sequence[bytes], since: Timestamp = MIN_TIMESTAMP, exact: Container[bytes] = ()) -> list[KeyState]:
        """Read what a writer must know of keys."""
        return mvcc.key_states(self._reader, keys)

    def changed(self, span: Span, low: Timestamp, view: View) -> Change | None:
        """Find a change in a span."""
        return next(filter(None, self.changes(span, low, view)), None)

    def changes(self, span: Span, low: Timestamp, view: View) -> Iterator[Change | None]:
        """Find a change in a span, in steps."""
        if span.end == key_after(span.start):
            return mvcc.changes(self._reader, span, low, view)
        known = self._dead.known()
        source = Skipping(known, None, view.ts).entries
        return _up_to_change(mvcc.changes(self._reader, part, low, view, source) for part in known.remaining(span, low))

    def scan(
        self, span: Span, view: View, *, reverse: bool = False, chunk_rows: int = SCAN_CHUNK_ROWS, only_keys: bool = False
    ) -> Iterator[RowChunk]:
        """Read the rows of a span."""
        known = self._dead.known()
        source = Skipping(known, None, view.ts).entries
        for part in known.remaining(span, view.ts, reverse=reverse):
            yield from mvcc.scan(self._reader, part, view, reverse=reverse, chunk_rows=chunk_rows, source=source)

    def first_rows(self, span: Span, view: View, reverse: bool, rows_max: int, bytes_max: int, only_keys: bool) -> FirstRows:
        """Read the rows of a span up to some limits, but at least one."""
        return first_of_scan(self.scan, self._reader, span, view, reverse, rows_max, bytes_max, only_keys)


class FoldedRows:
    """Rows of a span that may have blocks."""

    def __init__(self, blocks: Blocks, dead: DeadSpans | KnownDeadSpans | None = None) -> None:
        """dead: as for `DeltaRows`."""
        self._blocks = blocks
        self._dead = DeadSpans().known() if dead is None else dead

    def get_many(self, keys: Sequence[bytes], view: View) -> list[bytes | None]:
        """Read the values of keys."""
        return point_reads.get_many(self._blocks, keys, view)

    def newest(self, keys: Sequence[bytes]) -> list[Newest]:
        """Read the newest versions and the intents of ascending keys."""
        return list(point_reads.newest(self._blocks, keys).values())

    def key_states(self, keys: Sequence[bytes], since: Timestamp = MIN_TIMESTAMP, exact: Container[bytes] = ()) -> list[KeyState]:
        """Read what a writer must know of keys."""
        return point_reads.key_states(self._blocks, keys, since, exact)

    def changed(self, span: Span, low: Timestamp, view: View) -> Change | None:
        """Find a change in a span."""
        return next(filter(None, self.changes(span, low, view)), None)

    def changes(self, span: Span, low: Timestamp, view: View) -> Iterator[Change | None]:
        """Find a change in a span, in steps."""
        if span.end == key_after(span.start):
            return point_reads.changes(self._blocks, span, low, view)
        known = self._dead.known()
        source = Skipping(known, self._blocks, view.ts).entries
        return _up_to_change(point_reads.changes(self._blocks, part, low, view, source) for part in known.remaining(span, low))

    def scan(
        self, span: Span, view: View, *, reverse: bool = False, chunk_rows: int = SCAN_CHUNK_ROWS, only_keys: bool = False
    ) -> Iterator[RowChunk]:
        """Read the rows of a span."""
        known, blocks = self._dead.known(), self._blocks
        # Most spans of blocks have no newer rows.  An empty gap between two dead spans is still scanned, which joins them.
        if not (known.spans and any(known.within(span, view.ts))) and mvcc.is_surely_empty(blocks.reader, span):
            return row_scan.scan_folded(blocks, span, view, reverse, chunk_rows, only_keys)
        source = Skipping(known, blocks, view.ts).entries
        return chain.from_iterable(
            row_scan.scan_rows(blocks, part, view, reverse=reverse, chunk_rows=chunk_rows, source=source, only_keys=only_keys)
            for part in known.remaining(span, view.ts, reverse=reverse)
        )

    def first_rows(self, span: Span, view: View, reverse: bool, rows_max: int, bytes_max: int, only_keys: bool) -> FirstRows:
        """Read the rows of a span up to some limits, but at least one."""
        known, rows_max = self._dead.known(), self.rows_of_step(span, reverse, rows_max, only_keys)
        if not (known.spans and any(known.within(span, view.ts))):
            found = self._first_rows_of_block(span, view, reverse, rows_max, only_keys)
            if found is not None:
                return found if found[2] <= bytes_max or len(found[0]) == 1 else _cut_to_size([*found[0]], [*found[1]], bytes_max)
        return first_of_scan(self.scan, self._blocks.reader, span, view, reverse, rows_max, bytes_max, only_keys)

    def rows_of_step(self, span: Span, reverse: bool, rows_max: int, only_keys: bool) -> int:
        """Return how many of the wanted rows one call may build.  They are fewer if the span begins in a wide block."""
        entry = next(self._blocks.entries(span, reverse=reverse), None) if rows_max > FEW_ROWS and not only_keys else None
        if entry is None or len(entry.zones) < WIDE_COLUMNS:
            return rows_max
        return min(rows_max, max(STEP_VALUES // len(entry.zones), STEP_ROWS_MIN))

    def _first_rows_of_block(self, span: Span, view: View, reverse: bool, rows_max: int, only_keys: bool) -> FirstRows | None:
        """The fast path: one run has all the first rows of a span, and the delta has nothing up to the last of them."""
        blocks, (start, end) = self._blocks, span
        entry = blocks.entry_at(end if reverse else start)
        if entry is None or entry.runs or not entry.rows or view.ts < entry.max_ts or end <= max(start, entry.first_key):
            return None
        # Many keys cost more than a seek, so they are not decoded in vain.
        is_checked = rows_max >= row_scan.ROWS_AT_ONCE and entry.first_key <= start and end <= entry.last_key
        if is_checked and not mvcc.is_surely_empty(blocks.reader, span):
            return None
        rows, keys = blocks.first_keys(entry, span, reverse, min(rows_max, row_scan.ROWS_AT_ONCE))
        if not (is_over := len(keys) < rows_max):
            span = Span(keys[0], end) if reverse else Span(start, key_after(keys[-1]))
        elif len(keys) == row_scan.ROWS_AT_ONCE or (start < entry.first_key if reverse else entry.last_key < end):
            return None
        if not is_checked and not mvcc.is_surely_empty(blocks.reader, span):
            return None
        values, step = [b""] * len(keys) if only_keys else blocks.row_values(entry, rows), -1 if reverse else 1
        return tuple(keys)[::step], tuple(values)[::step], sum(map(len, values)), is_over


class CachedRows:
    """Rows in the engine's current state.  Caches answer for keys and short spans, unless an intent or an older version decides."""

    def __init__(self, stored: Rows, cache: RowCache, spans: SpanCache) -> None:
        self._stored = stored
        self._cache = cache
        self._spans = spans
        self.newest = partial(cache.newest, has_blocks=False) if isinstance(stored, DeltaRows) else cache.newest
        self.changes, self.scan = stored.changes, stored.scan

    def get_many(self, keys: Sequence[bytes], view: View) -> list[bytes | None]:
        """Read the values of keys."""
        values: list[bytes | None] = []
        undecided: list[int] = []
        for state in self.newest(keys, view.ts):
            if state.ts > view.ts or state.intent is not None:
                undecided.append(len(values))
            values.append(state.value)
        if undecided:
            for place, value in zip(undecided, self._stored.get_many([keys[place] for place in undecided], view)):
                values[place] = value
        return values

    def key_states(self, keys: Sequence[bytes], since: Timestamp = MIN_TIMESTAMP, exact: Container[bytes] = ()) -> list[KeyState]:
        """Read what a writer must know of keys.  That needs no values, so it adds nothing to the cache."""
        cached = self._cache.peek(keys)
        missing = [key for key, state in zip(keys, cached) if state is None] if None in cached else []
        stored = iter(self._stored.key_states(missing, since, exact) if missing else ())
        return [next(stored) if state is None else KeyState(state.ts, state.value is not None, state.intent) for state in cached]

    def changed(self, span: Span, low: Timestamp, view: View) -> Change | None:
        """Find a change in a span."""
        state = self._cache.peek(span[:1])[0] if span.end == span.start + b"\x00" else None
        if state is not None and state.intent is None and state.ts <= low:
            return None
        return None if self._spans.is_unchanged(span, low) else self._stored.changed(span, low, view)

    def first_rows(self, span: Span, view: View, reverse: bool, rows_max: int, bytes_max: int, only_keys: bool) -> FirstRows:
        """Read the rows of a span up to some limits, but at least one."""
        found = self._spans.first_rows(span, view.ts, reverse, rows_max, only_keys)
        if found is not None and found[2] <= bytes_max:
            return found
        found = self._stored.first_rows(span, view, reverse, rows_max, bytes_max, only_keys)
        if len(found[0]) <= ROWS_MAX and found[2] <= VALUE_BYTES_MAX and self._spans.is_due(span[not reverse]):
            # The scan does not need further rows, so it must not fail for them.
            with suppress(IntentsFoundError, CorruptionError):
                self._keep(span, view, reverse, found, only_keys)
        return found

    def _keep(self, span: Span, view: View, reverse: bool, found: FirstRows, only_keys: bool) -> None:
        """Cache the first rows of a span, or some more, unless their part of it has changed since the view.  Raises IntentsFoundError."""
        (keys, values, _, is_over), step = found, -1 if reverse else 1
        if not is_over and len(keys) < ROWS_AHEAD:
            # Only one chunk, because very many deleted rows may follow.
            more_keys, more_values = next(self._stored.scan(span, view, reverse=reverse, chunk_rows=ROWS_AHEAD, only_keys=only_keys))
            if len(more_keys) > len(keys) and sum(map(len, more_values)) <= VALUE_BYTES_MAX:
                keys, values = tuple(more_keys), tuple(more_values)
        done = span if is_over else cut_after(span, keys[-1], reverse)[0]
        if not any(self.changes(done, view.ts, _ALL_CHANGES)):
            self._spans.keep(done, view.ts, keys[::step], values[::step], only_keys)


def first_of_scan(
    scan: Callable[..., Iterator[RowChunk]],
    reader: Reader,
    span: Span,
    view: View,
    reverse: bool,
    rows_max: int,
    bytes_max: int,
    only_keys: bool,
) -> FirstRows:
    """Implement `Rows.first_rows` by `Rows.scan`."""
    keys: list[bytes] = []
    values: list[bytes] = []
    size = 0
    # A scan backwards knows the newest version of a row only when it has met the next one.
    chunk_rows = min(rows_max + reverse, SCAN_CHUNK_ROWS)
    # It cannot read ahead either.  So it ends early if it finds the disk slow, and the request for the rest waits in threads.
    may_end_early = reverse and not reader.guard.is_on
    for chunk_keys, chunk_values in scan(span, view, reverse=reverse, chunk_rows=chunk_rows, only_keys=only_keys):
        keys += chunk_keys
        values += chunk_values
        size += sum(map(len, chunk_values))
        if len(keys) >= rows_max or (size > bytes_max and len(keys) > 1) or (may_end_early and reader.guard.is_on and keys):
            return _cut_to_size(keys[:rows_max], values[:rows_max], bytes_max)
    return tuple(keys), tuple(values), size, True


def _cut_to_size(keys: list[bytes], values: list[bytes], bytes_max: int) -> FirstRows:
    size = sum(map(len, values))
    while size > bytes_max and len(keys) > 1:
        keys.pop()
        size -= len(values.pop())
    return tuple(keys), tuple(values), size, False


def expand_first(reader: Reader, found: FirstRows, wanted: WantedColumns, bytes_max: int) -> FirstRows:
    """Put the wanted large values into as many of the first rows of a span as fit into a size.  Raises CorruptionError."""
    keys, stored, _, is_over = found
    values = large_values.expand_rows(reader, stored, wanted, bytes_max)
    return keys[: len(values)], tuple(values), sum(map(len, values)), is_over and len(values) == len(stored)


def cut_after(span: Span, last_key: bytes, reverse: bool) -> tuple[Span, Span | None]:
    """Divide a span into the part that a scan has read up to a key, and the rest; None if nothing is left."""
    start, end = span
    if reverse:
        return (Span(last_key, end), Span(start, last_key)) if start < last_key else (span, None)
    return (Span(start, bound), Span(bound, end)) if (bound := key_after(last_key)) < end else (span, None)


def _up_to_change(searches: Iterator[Iterator[Change | None]]) -> Iterator[Change | None]:
    """Yield the steps of several searches, up to the first change."""
    for found in chain.from_iterable(searches):
        yield found
        if found is not None:
            return
