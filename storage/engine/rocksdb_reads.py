"""Reads by RocksDB's iterators: seeks, and scans in chunks.

    first rows, one by one ─▶ other rows, by rocksdict's fast iterator ─▶ check that the fast iterator reached the end

Invariants:
- A scan checks the status of an iterator before it ends, because rocksdict's fast iterators end silently at a corrupt block.
- `next` and `prev` are never called on an invalid iterator: they crash the process.

The functions here raise the exceptions of rocksdict.  The engine turns them into StorageErrors.
"""

from bisect import bisect_left
from collections import deque
from collections.abc import Iterator, Sequence
from itertools import accumulate, islice, takewhile, tee
from operator import itemgetter
from typing import Final, cast

import rocksdict
from rocksdict import Rdict, ReadOptions

from dsdb.storage.engine.cache_misses import CHUNK_WAIT_S, MissGuard
from dsdb.storage.engine.port import SCAN_CHUNK_BYTES, SINGLE_ROWS, STREAM_CHUNK_ROWS, KeysAndValues
from dsdb.storage.errors import CorruptionError

SLICE_ROWS, SLICE_BYTES = 512, 64 << 10
"""What a scan reads at once, before it checks the size and the time."""

_row_key, _row_value = itemgetter(0), itemgetter(1)

SKIPPED_MAX = 100
"""Deleted entries that a seek of a pooled iterator may skip.  Skipping more costs as much as a new iterator with an upper bound."""


def has_skipped_too_many(error: Exception) -> bool:
    """Return whether a seek failed because of SKIPPED_MAX."""
    return "Too many internal keys skipped" in str(error)


def total_order() -> ReadOptions:
    """Return options for reads across prefixes."""
    options = ReadOptions()
    options.set_total_order_seek(True)
    return options


TOTAL_ORDER: Final = total_order()
READ_AHEAD_BYTES = 128 << 10
"""Of a long scan, which then waits once for 32 blocks."""
READING_AHEAD: Final = total_order()
READING_AHEAD.set_readahead_size(READ_AHEAD_BYTES)
GUARDED_ROWS = 128
"""Entries of a scan forwards that threads load, block after block.  For more, reading ahead is much faster, though it holds the GIL."""


def bounded_by(end: bytes) -> ReadOptions:
    """Return options for a seek that stops at `end`, and so skips no deleted entries after it.

    Keep a reference to `end` while an iterator is in use, because rocksdict does not copy it.
    """
    options = total_order()
    options.set_iterate_upper_bound(end)
    return options


def same_prefix() -> ReadOptions:
    """Return options for seeks within a prefix.  They fail after SKIPPED_MAX deleted entries (`has_skipped_too_many`)."""
    options = ReadOptions()
    options.set_prefix_same_as_start(True)
    options.set_max_skippable_internal_keys(SKIPPED_MAX)
    return options


SAME_PREFIX: Final = same_prefix()
"""For a seek whose result must have the same first DELTA_PREFIX_BYTES as the seek key.  Bloom filters can skip files, and the seek stops at
the end of the prefix, instead of walking over deleted entries after it."""


def skipping_few(end: bytes | None = None) -> ReadOptions:
    """Return options for seeks across prefixes.  They fail after SKIPPED_MAX deleted entries (`has_skipped_too_many`).

    end: as in `bounded_by`.
    """
    options = total_order() if end is None else bounded_by(end)
    options.set_max_skippable_internal_keys(SKIPPED_MAX)
    return options


SKIPPING_FEW: Final = skipping_few()


def seek(iterator: rocksdict.RdictIter, start: bytes, end: bytes) -> tuple[bytes, bytes] | None:
    """Return the first row of [start, end)."""
    iterator.seek(start)
    if not iterator.valid():
        iterator.status()
        return None
    key: bytes = iterator.key()
    return (key, iterator.value()) if key < end else None


def seek_onwards(iterator: rocksdict.RdictIter, start: bytes, with_value: bool) -> tuple[bytes, bytes] | None:
    """Return the first key from `start` on, with its value or an empty one."""
    iterator.seek(start)
    if not iterator.valid():
        iterator.status()
        return None
    return iterator.key(), iterator.value() if with_value else b""


def seek_back(iterator: rocksdict.RdictIter, start: bytes, end: bytes) -> tuple[bytes, bytes] | None:
    """Return the last row of [start, end)."""
    iterator.seek_for_prev(end)
    if iterator.valid() and iterator.key() == end:
        iterator.prev()
    if not iterator.valid():
        iterator.status()
        return None
    key: bytes = iterator.key()
    return (key, iterator.value()) if key >= start else None


def values_at(iterator: rocksdict.RdictIter, keys: Sequence[bytes]) -> list[bytes | None]:
    """Return the values of keys; None for a missing one.  A key that follows the one before in the family needs no seek."""
    values: list[bytes | None] = []
    for key in keys:
        if values and values[-1] is not None:
            iterator.next()
            if iterator.valid() and iterator.key() == key:
                values.append(iterator.value())
                continue
        found = seek(iterator, key, key + b"\x00")
        values.append(None if found is None else found[1])
    return values


def read_singly(
    iterator: rocksdict.RdictIter, start: bytes, end: bytes, reverse: bool, rows_max: int, bytes_max: int = SCAN_CHUNK_BYTES
) -> tuple[list[bytes], list[bytes], bool]:
    """Read up to `rows_max` rows of [start, end) from an iterator's position.  Returns keys, values, and whether the span has ended."""
    move = iterator.prev if reverse else iterator.next
    keys: list[bytes] = []
    values: list[bytes] = []
    size = 0
    while iterator.valid():
        key: bytes = iterator.key()
        if key < start if reverse else key >= end:
            return keys, values, True
        if len(keys) == rows_max or size >= bytes_max:
            return keys, values, False
        keys.append(key)
        value: bytes = iterator.value()
        values.append(value)
        size += len(value)
        if reverse and key == start:
            # The iterator has no lower bound, so it would step over all deleted entries below.
            return keys, values, True
        move()
    iterator.status()
    return keys, values, True


def read_timed(
    iterator: rocksdict.RdictIter, start: bytes, end: bytes, reverse: bool, rows_max: int, guard: MissGuard
) -> tuple[list[bytes], list[bytes], bool]:
    """Do as `read_singly`, but return fewer rows after waits for a slow disk."""
    keys: list[bytes] = []
    values: list[bytes] = []
    room_bytes, waited_s, is_over = SCAN_CHUNK_BYTES, 0.0, False
    while not is_over and len(keys) < rows_max and room_bytes > 0 and not (guard.is_on and waited_s >= CHUNK_WAIT_S):
        began, wanted = guard.clock(), min(rows_max - len(keys), SLICE_ROWS)
        some_keys, some_values, is_over = read_singly(iterator, start, end, reverse, wanted, min(room_bytes, SLICE_BYTES))
        waited_s += guard.waited_since(began)
        keys += some_keys
        values += some_values
        room_bytes -= sum(map(len, some_values))
    return keys, values, is_over


def read_onwards(iterator: rocksdict.RdictIter, bytes_min: int) -> KeysAndValues:
    """Read rows from an iterator's position until their values have so many bytes.  No bytecode runs for a row."""
    keys: list[bytes] = []
    values: list[bytes] = []
    read, measured = tee(iter(iterator.value, None))
    has_room = takewhile(bytes_min.__gt__, accumulate(map(len, measured), initial=0))
    # For each row `zip` advances its arguments in order, and it stops at the first that ends.
    conditions = range(STREAM_CHUNK_ROWS), has_room, iter(iterator.valid, False)
    deque(zip(*conditions, map(keys.append, iter(iterator.key, None)), map(values.append, read), iter(iterator.next, True)), maxlen=0)
    iterator.status()
    return keys, values


class LiveScan:
    """A scan of the live state: the first rows by a plain iterator, which has a status, the others by the fast one, which has none.

    Both are created together, under the write lock, so that the check at the end sees the same state as the scan.
    """

    def __init__(self, source: Rdict, start: bytes, end: bytes, reverse: bool, chunk_rows: int, guard: MissGuard) -> None:
        self._start, self._end, self._reverse, self._chunk_rows = start, end, reverse, chunk_rows
        options = total_order()
        options.set_iterate_upper_bound(end)
        self._guard = guard
        if guard.is_on and not reverse:
            options.set_readahead_size(READ_AHEAD_BYTES)
        self._checker = source.iter(options)
        (self._checker.seek_for_prev if reverse else self._checker.seek)(end if reverse else start)
        self._keys, self._values, is_over = read_singly(self._checker, start, end, reverse, min(chunk_rows, SINGLE_ROWS))
        self._row_bytes = sum(map(len, self._values)) // max(len(self._values), 1) + 1
        """Average size of the rows that were read last."""
        self._next_key: bytes | None = None if is_over else self._checker.key()
        """The first key of the fast iterator; None if the span has ended."""
        self._rows: Iterator[tuple[bytes, bytes]] = iter(())
        if not is_over and chunk_rows > SINGLE_ROWS:
            if chunk_rows > GUARDED_ROWS and not reverse:
                # Also on a disk that seems fast, because an iterator cannot change its options later.
                options.set_readahead_size(READ_AHEAD_BYTES)
            self._rows = cast(Iterator[tuple[bytes, bytes]], source.items(backwards=reverse, from_key=self._next_key, read_opt=options))

    def chunks(self) -> Iterator[KeysAndValues]:
        """Yield the rows.  Raises CorruptionError, and the exceptions of rocksdict."""
        keys, values = self._keys, self._values
        if self._next_key is None or self._chunk_rows <= SINGLE_ROWS:
            if keys:
                yield keys, values
            keys, values = [], []
        last_key = self._next_key
        is_over = last_key is None
        while not is_over and self._chunk_rows <= SINGLE_ROWS:
            keys, values, is_over = read_singly(self._checker, self._start, self._end, self._reverse, self._chunk_rows)
            if keys:
                yield keys, values
        while not is_over:
            chunk, is_over = self._take(self._chunk_rows - len(keys))
            if chunk:
                last_key = chunk[-1][0]
            if self._reverse and chunk and chunk[-1][0] < self._start:
                # A row below the span proves that the whole span was read.
                del chunk[bisect_left(chunk, True, key=lambda row: row[0] < self._start) :]
                is_over = True
            elif is_over:
                assert last_key is not None
                self._require_complete(last_key)
            keys += map(_row_key, chunk)
            values += map(_row_value, chunk)
            # Free the tuples while the caller works: they are as large as a small chunk.
            del chunk
            if keys:
                yield keys, values
            keys, values = [], []

    def _take(self, rows_max: int) -> tuple[list[tuple[bytes, bytes]], bool]:
        """Return the next rows, fewer than `rows_max` if they are large or the disk is slow, and whether they are the last ones."""
        taken: list[tuple[bytes, bytes]] = []
        size, waited_s, guard = 0, 0.0, self._guard
        while len(taken) < rows_max and size < SCAN_CHUNK_BYTES and not (guard.is_on and waited_s >= CHUNK_WAIT_S):
            wanted = min(rows_max - len(taken), SLICE_ROWS, min(SCAN_CHUNK_BYTES - size, SLICE_BYTES) // self._row_bytes + 1)
            began = guard.clock()
            some = list(islice(self._rows, wanted))
            waited_s += guard.waited_since(began)
            taken += some
            if len(some) < wanted:
                return taken, True
            some_bytes = sum(map(len, map(_row_value, some)))
            self._row_bytes = some_bytes // wanted + 1
            size += some_bytes
        return taken, False

    def _require_complete(self, last_key: bytes) -> None:
        """Check that no row follows the last one: step past it with the plain iterator, and check the status."""
        self._checker.seek(last_key)
        if self._checker.valid():
            (self._checker.prev if self._reverse else self._checker.next)()
        if not self._checker.valid():
            self._checker.status()
        elif not self._reverse or self._checker.key() >= self._start:
            raise CorruptionError(f"a scan ended early, before key {self._checker.key().hex()}")
