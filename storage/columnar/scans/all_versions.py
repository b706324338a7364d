"""All versions and intents of a span as one sorted list, as if nothing had been folded.

    DELTA          k5│intent  k5│ts 90                 k8│ts 70
    current rows                          k7│ts 15               ──▶  k5│intent  k5│ts 90  k5│ts 40  k7│ts 30  k7│ts 15  k8│ts 70
    histories                k5│ts 40  k7│ts 30

Invariants:
- Engine keys ascend, and are distinct.
- The list does not depend on folding, except for versions that no read at or above the garbage collection threshold sees.
- At most `ROWS_AT_ONCE` rows of a block are built between two chunks, so that other code can run soon.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Iterator
from itertools import islice
from operator import lt

import numpy as np

from dsdb.storage import mvcc
from dsdb.storage.columnar.blocks.block import Blocks
from dsdb.storage.columnar.format.directory_entry import BlockEntry
from dsdb.storage.columnar.format.history import joined
from dsdb.storage.errors import CorruptionError
from dsdb.storage.keys import Span, key_after
from dsdb.storage.timestamp import MAX_TIMESTAMP, MIN_TIMESTAMP, Timestamp
from dsdb.storage.versions import SUFFIX_BYTES, VALUE, user_key_of

ROWS_AT_ONCE = 1024
"""Rows of a block that are built at once.  With 16 columns this takes 2 to 4 ms."""

_Chunk = tuple[list[bytes], list[bytes]]
"""Ascending engine keys, at least one, and their stored values."""


def plain_entries(blocks: Blocks, span: Span, *, chunk_rows: int) -> Iterator[_Chunk]:
    """Yield the engine keys and stored values of a span in order, in chunks.  Raises CorruptionError."""
    delta = mvcc.entries(blocks.reader, span, reverse=False, chunk_rows=chunk_rows)
    if next(blocks.entries(span), None) is None:
        yield from delta
        return
    last = b""
    for keys, stored in _merged(_merged(delta, _older_versions(blocks, span)), _current_rows(blocks, span)):
        if keys[0] <= last or not all(map(lt, keys, islice(keys, 1, None))):
            twice = next(key for key, previous in zip(keys, [last, *keys]) if key <= previous)
            raise CorruptionError(f"a version is in the delta and in a block, or twice in blocks: {twice.hex()}")
        last = keys[-1]
        for start in range(0, len(keys), chunk_rows):
            yield keys[start : start + chunk_rows], stored[start : start + chunk_rows]


def _merged(left: Iterator[_Chunk], right: Iterator[_Chunk]) -> Iterator[_Chunk]:
    """Merge two lists that come in chunks.  Chunks that do not overlap pass as they are, which is the usual case."""
    first, second = next(left, None), next(right, None)
    while first is not None and second is not None:
        # Up to the smaller one of the last keys, all entries are loaded.
        end = min(first[0][-1], second[0][-1])
        (some, first), (others, second) = _cut(first, end), _cut(second, end)
        if some[0] and others[0]:
            entries = sorted([*zip(*some), *zip(*others)])
            yield [key for key, _ in entries], [stored for _, stored in entries]
        else:
            yield some if some[0] else others
        first, second = first or next(left, None), second or next(right, None)
    for rest, following in ((first, left), (second, right)):
        if rest is not None:
            yield rest
            yield from following


def _cut(chunk: _Chunk, end: bytes) -> tuple[_Chunk, _Chunk | None]:
    """Divide a chunk after a key.  The second part is None if it is empty."""
    keys, stored = chunk
    place = bisect_right(keys, end)
    return (chunk, None) if place == len(keys) else ((keys[:place], stored[:place]), (keys[place:], stored[place:]))


def _current_rows(blocks: Blocks, span: Span) -> Iterator[_Chunk]:
    for entry in blocks.entries(span):
        blocks.check_row_pages(entry)
        if not entry.rows:
            continue
        run, versions = blocks.keys(entry), blocks.versions(entry)
        low, high = run.lower(span.start), run.lower(span.end)
        for start in range(low, high, ROWS_AT_ONCE):
            rows = np.arange(start, min(start + ROWS_AT_ONCE, high), dtype=np.int64)
            suffixes = (np.uint64(MAX_TIMESTAMP) - versions[rows]).astype(">u8").tobytes()
            places = range(0, len(suffixes), SUFFIX_BYTES)
            keys = [key + suffixes[place : place + SUFFIX_BYTES] for key, place in zip(run.keys(rows), places)]
            yield keys, [VALUE + value for value in blocks.row_values(entry, rows)]


def _older_versions(blocks: Blocks, span: Span) -> Iterator[_Chunk]:
    for entry in blocks.entries(span):
        yield from history_chunks(blocks, entry, span)


def history_chunks(blocks: Blocks, entry: BlockEntry, span: Span, after: Timestamp = MIN_TIMESTAMP) -> Iterator[_Chunk]:
    """Yield the history of a block within a span.  A chunk has all versions of its keys; those at or below `after` may be missing."""
    keys, stored = blocks.stored_versions(entry)
    ended = [(run, blocks.ended_rows(run, after)) for run in entry.ended_runs]
    at, run_rows = span.start, ROWS_AT_ONCE // (len(ended) + 1) + 1
    while at < span.end:
        low = bisect_left(keys, at, key=user_key_of)
        ended = [(run, rows[rows.searchsorted(blocks.lower(run, at)) :]) for run, rows in ended if len(rows)]
        cuts = [blocks.key(run, int(rows[run_rows])) for run, rows in ended if len(rows) > run_rows]
        if low + ROWS_AT_ONCE < len(keys):
            cuts.append(key_after(user_key_of(keys[low + ROWS_AT_ONCE - 1])))
        at = min([span.end, *cuts])
        high = bisect_left(keys, at, low, key=user_key_of)
        built = [blocks.as_history(run, rows[:count]) for run, rows in ended if (count := rows.searchsorted(blocks.lower(run, at)))]
        if built or low < high:
            yield joined([(keys[low:high], stored[low:high]), *built])
