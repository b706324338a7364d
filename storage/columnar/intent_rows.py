"""Scans of rows for a reader that sees block intents: their own transaction, or any reader after their commit.

    stored rows, without those that the intents replace or delete ─┬─▶ merged by key ─▶ chunks
    rows that the intents write ───────────────────────────────────┘

The rows of a block that survive the intents are found once, and cached.  So a scan does not pay for the deleted rows that it passes.

Invariants:
- A scan returns the same rows as one through `WithIntents`, and returns all rows before a conflicting intent first.
- A key has at most one intent, so a key that these intents hold stops no scan of the stored rows.
"""

import heapq
from bisect import bisect_left
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain, compress
from operator import itemgetter
from typing import TypeAlias, cast

import numpy as np

from dsdb.storage.columnar.blocks.block import Blocks
from dsdb.storage.columnar.blocks.provisional import IntentRows, RowAction
from dsdb.storage.columnar.caches.dead_spans import DeadSpans
from dsdb.storage.columnar.format.directory_entry import ENDINGS_SLOT, BlockEntry
from dsdb.storage.columnar.format.key_run import Places, WantedKeys
from dsdb.storage.columnar.rows import FoldedRows, RowChunk, first_of_scan
from dsdb.storage.columnar.scans.with_intents import GROWTH, in_runs
from dsdb.storage.columnar.span_cache import FirstRows
from dsdb.storage.engine.port import SCAN_CHUNK_BYTES, SCAN_CHUNK_ROWS
from dsdb.storage.keys import Span, key_after
from dsdb.storage.versions import IntentsFoundError, View, is_visible, own_write

HIDDEN_MIN = 16
"""Fewer rows of intents in a span are passed one by one.  Finding the survivors of a block takes about a millisecond."""

_Row: TypeAlias = tuple[bytes, bytes | IntentsFoundError]
"""A key, and its value or the conflict at which the scan stops there."""


class RowsWithIntents:
    """The rows in the engine's current state, under some block intents.  Do not use it across an await."""

    def __init__(self, blocks: Blocks, intents: Sequence[IntentRows], dead: DeadSpans | None = None) -> None:
        self._blocks, self._intents, self._dead = blocks, intents, dead

    def first_rows(self, span: Span, view: View, reverse: bool, rows_max: int, bytes_max: int, only_keys: bool) -> FirstRows:
        """Read the rows of a span up to some limits, but at least one.  Raises IntentsFoundError."""
        rows_max = FoldedRows(self._blocks).rows_of_step(span, reverse, rows_max, only_keys)
        return first_of_scan(self.scan, self._blocks.reader, span, view, reverse, rows_max, bytes_max, only_keys)

    def scan(
        self, span: Span, view: View, *, reverse: bool = False, chunk_rows: int = SCAN_CHUNK_ROWS, only_keys: bool = False
    ) -> Iterator[RowChunk]:
        """Read the rows of a span.  Raises IntentsFoundError."""
        seen = [intent for intent in self._intents if _is_seen(intent, view)]
        parts = [(intent, rows) for intent in seen if (rows := range(intent.keys.lower(span.start), intent.keys.lower(span.end)))]
        blocks = self._blocks if sum([len(rows) for _, rows in parts]) < HIDDEN_MIN else _Survivors(self._blocks, seen)
        chunks = FoldedRows(blocks, self._dead).scan(span, view, reverse=reverse, chunk_rows=chunk_rows, only_keys=only_keys)
        stored = _without([intent for intent, _ in parts], chunks)
        if not (writing := [intent for intent, rows in parts if _writes(intent, rows)]):
            return stored
        written = [
            chain.from_iterable(self._written(intent, span, reverse, only_keys) for intent in (run[::-1] if reverse else run))
            for run in in_runs(writing)
        ]
        return _in_chunks(heapq.merge(_singly(stored, reverse), *written, key=itemgetter(0), reverse=reverse), chunk_rows)

    def _written(self, intent: IntentRows, span: Span, reverse: bool, only_keys: bool) -> Iterator[_Row]:
        """Yield the rows that an intent writes in a span.  They are built in growing portions, because most readers stop early."""
        rows = np.arange(intent.keys.lower(span.start), intent.keys.lower(span.end))
        rest, count = rows[intent.actions_of(rows) < RowAction.DELETE][:: -1 if reverse else 1], 1
        while len(rest):
            rows, rest, count = rest[:count], rest[count:], min(count * GROWTH, SCAN_CHUNK_ROWS)
            yield from zip(intent.keys.keys(rows), [b""] * len(rows) if only_keys else self._blocks.row_values(intent.entry, rows))


class _Survivors(Blocks):
    """Blocks whose scans leave out the rows that some intents replace or delete."""

    hides_rows = True

    def __init__(self, blocks: Blocks, intents: Sequence[IntentRows]) -> None:
        super().__init__(blocks.reader, blocks.cache)
        self._intents = intents

    def live_between(self, run: BlockEntry, begin: int, end: int) -> Sequence[int]:
        """Return the current rows of a run between two rows that no intent holds."""
        intents = [each for each in self._intents if each.entry.first_key <= run.last_key and run.first_key <= each.last_key]
        if not intents or begin >= end:
            return super().live_between(run, begin, end)
        held = [(each.entry.last_key, each.entry.rows_crc, each.actions) for each in intents]
        name = "survivors", run.chunks.get(ENDINGS_SLOT), run.endings, *held
        rows: Sequence[int] | None = self._cached(run, name)
        if rows is None:
            found = self._of_run(run, intents)
            rows = self._kept(run, name, cast(Sequence[int], found.data), found.nbytes + sum([len(each.actions) for each in intents]))
        return rows[bisect_left(rows, begin) : bisect_left(rows, end)]

    def _of_run(self, run: BlockEntry, intents: Sequence[IntentRows]) -> Places:
        survives = self.ended(run).numbers == 0 if run.endings else np.ones(run.rows, np.bool_)
        keys = self.keys(run)
        start, end = keys.key(0), key_after(keys.key(keys.rows - 1))
        for intent in intents:
            if len(rows := intent.live_rows(np.arange(intent.keys.lower(start), intent.keys.lower(end)))):
                survives[keys.matches(WantedKeys(intent.keys.keys(rows)))[1]] = False
        return np.flatnonzero(survives)


def _is_seen(rows: IntentRows, view: View) -> bool:
    if rows.intent.attempt_id == view.own:
        return own_write(rows.intent, view.sequence) is not None
    return bool(is_visible(rows.intent, view.ts, view.committed))


def _writes(intent: IntentRows, rows: range) -> bool:
    return any(intent.actions.find(action, rows.start, rows.stop) >= 0 for action in (RowAction.PUT, RowAction.INSERT))


def _without(intents: Sequence[IntentRows], chunks: Iterable[RowChunk]) -> Iterator[RowChunk]:
    """Leave out the keys that some intents hold."""
    for keys, values in chunks:
        low, high = sorted((keys[0], keys[-1]))
        held = [each.find(keys)[0] for each in intents if each.entry.first_key <= high and low <= each.last_key]
        if not any(map(len, held)):
            yield keys, values
            continue
        is_kept = np.ones(len(keys), np.bool_)
        is_kept[np.concatenate(held)] = False
        if any(kept := is_kept.tolist()):
            yield [*compress(keys, kept)], [*compress(values, kept)]


def _singly(chunks: Iterable[RowChunk], reverse: bool) -> Iterator[_Row]:
    """Yield the rows of a scan.  A conflict takes its place among them, because the merge reads ahead."""
    try:
        for keys, values in chunks:
            yield from zip(keys, values)
    except IntentsFoundError as error:
        yield (max if reverse else min)([key for key, _ in error.intents]), error


def _in_chunks(rows: Iterator[_Row], chunk_rows: int) -> Iterator[RowChunk]:
    keys, values, size = list[bytes](), list[bytes](), 0
    for key, value in rows:
        if isinstance(value, IntentsFoundError):
            if keys:
                yield keys, values
            raise value
        keys.append(key)
        values.append(value)
        if (size := size + len(value)) >= SCAN_CHUNK_BYTES or len(keys) >= chunk_rows:
            yield keys, values
            keys, values, size = [], [], 0
    if keys:
        yield keys, values
