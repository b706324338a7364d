"""Shows the rows of block intents as single intents in the delta, to readers that must see them: their own transaction, or any reader
after their commit.  So all kinds of reads treat them as they treat other intents (`mvcc`).

Invariants:
- A key has at most one intent, in the delta or in a block intent.
- Caches of merged rows and dead spans know nothing of block intents, so a read through `WithIntents` must not use them.

Not here: scans of rows that may stop early (`columnar.intent_rows`).
"""

import heapq
from collections.abc import Iterator, Sequence
from itertools import chain, islice

import numpy as np

from dsdb.storage.columnar.blocks.block import Blocks
from dsdb.storage.columnar.blocks.provisional import IntentRows
from dsdb.storage.columnar.caches.column_cache import ColumnCache
from dsdb.storage.engine.port import SCAN_CHUNK_ROWS, EngineSnapshot, Family, KeysAndValues
from dsdb.storage.versions import DELTA, INTENT, INTENT_SUFFIX, encode_intent

GROWTH = 8
"""Rows are built in portions that grow by this factor, because most readers stop early."""

_Entry = tuple[bytes, bytes]


class WithIntents:
    """Implements `engine.port.Reader`."""

    def __init__(self, blocks: Blocks, intents: Sequence[IntentRows]) -> None:
        """blocks: of the state that has these block intents."""
        self._blocks = blocks
        self._reader, self.guard = blocks.reader, blocks.reader.guard
        self._runs = in_runs(intents)

    def get(self, family: Family, key: bytes) -> bytes | None:
        """Return the value of a key, or None."""
        if family is not DELTA:
            return self._reader.get(family, key)
        found = self.first(family, key, key + b"\x00")
        return None if found is None else found[1]

    def multi_get(self, family: Family, keys: Sequence[bytes]) -> list[bytes | None]:
        """Return the values of many keys."""
        return [self.get(family, key) for key in keys] if family is DELTA else self._reader.multi_get(family, keys)

    def first(self, family: Family, start: bytes, end: bytes) -> _Entry | None:
        """Return the first entry of [start, end), or None."""
        found = [self._reader.first(family, start, end), *[next(run, None) for run in self._entries(family, start, end, reverse=False)]]
        return min(filter(None, found), default=None)

    def empty_until(self, family: Family, start: bytes, end: bytes) -> bytes:
        """Return `start`, because finding the first entry would build rows of block intents."""
        return start

    def last(self, family: Family, start: bytes, end: bytes) -> _Entry | None:
        """Return the last entry of [start, end), or None."""
        found = [self._reader.last(family, start, end), *[next(run, None) for run in self._entries(family, start, end, reverse=True)]]
        return max(filter(None, found), default=None)

    def scan(
        self, family: Family, start: bytes, end: bytes, *, reverse: bool = False, chunk_rows: int = SCAN_CHUNK_ROWS
    ) -> Iterator[KeysAndValues]:
        """Read [start, end) in chunks."""
        stored = self._reader.scan(family, start, end, reverse=reverse, chunk_rows=chunk_rows)
        if family is not DELTA:
            yield from stored
            return
        singles = chain.from_iterable(zip(keys, values) for keys, values in stored)
        merged = heapq.merge(singles, *self._entries(family, start, end, reverse=reverse), reverse=reverse)
        while chunk := list(islice(merged, chunk_rows)):
            yield [key for key, _ in chunk], [value for _, value in chunk]

    def _entries(self, family: Family, start: bytes, end: bytes, *, reverse: bool) -> list[Iterator[_Entry]]:
        """Return the entries of each run between two engine keys."""
        return [
            chain.from_iterable(
                self._entries_of(intent, start, end, reverse=reverse)
                for intent in (reversed(run) if reverse else run)
                if start <= intent.last_key + INTENT_SUFFIX and intent.entry.first_key < end
            )
            for run in (self._runs if family is DELTA else ())
        ]

    def _entries_of(self, intent: IntentRows, start: bytes, end: bytes, *, reverse: bool) -> Iterator[_Entry]:
        rows = np.arange(_rows_below(intent, start), _rows_below(intent, end))
        rest, count = intent.live_rows(rows[::-1] if reverse else rows), 1
        while len(rest):
            rows, rest, count = rest[:count], rest[count:], min(count * GROWTH, SCAN_CHUNK_ROWS)
            engine_keys = [key + INTENT_SUFFIX for key in intent.keys.keys(rows)]
            yield from zip(engine_keys, [INTENT + encode_intent(single) for single in intent.singles(self._blocks, rows)])


class SnapshotWithIntents(WithIntents):
    """Implements `engine.port.EngineSnapshot`."""

    def __init__(self, snapshot: EngineSnapshot, cache: ColumnCache, intents: Sequence[IntentRows]) -> None:
        super().__init__(Blocks(snapshot, cache), intents)
        self._snapshot = snapshot

    def release(self) -> None:
        """Release the engine snapshot."""
        self._snapshot.release()


def in_runs(intents: Sequence[IntentRows]) -> list[list[IntentRows]]:
    """Divide block intents into lists that ascend and do not overlap, so that a scan opens one of each list at a time."""
    runs: list[list[IntentRows]] = []
    for intent in sorted(intents, key=lambda each: each.entry.first_key):
        run = next((run for run in runs if run[-1].last_key < intent.entry.first_key), None)
        if run is None:
            runs.append([intent])
        else:
            run.append(intent)
    return runs


def _rows_below(intent: IntentRows, bound: bytes) -> int:
    """Return the number of rows whose intents would lie below an engine key."""
    row = intent.keys.lower(bound)
    return row - 1 if row and intent.keys.key(row - 1) + INTENT_SUFFIX >= bound else row
