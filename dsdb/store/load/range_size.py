"""Find the size of a range and the key in its middle, by reading it in slices.

    every apply ─▶ size_bytes, by each replica (`state_machine`)      split ─▶ the left side is counted just before it (`split`)

The size of a range is the stored size of all its versions, intents and blocks.  Each replica tracks its own: commits increase it; garbage
collection, cleared spans and folding reduce it.  So replicas with the same folded blocks have the same size, and no replicated state
depends on it.  Only a split needs to read the data, to find the size of each side: the leaseholder counts the left side before it takes the
latch, and each replica divides its own size in that proportion.

Invariants:
- Functions that pause read an engine snapshot, because folding replaces blocks meanwhile.
- No slice takes longer than a few milliseconds, even if rows are wide.
- The result is a stored key or the start of a table, so always the start of a row.
"""

from bisect import bisect_left
from collections.abc import Callable, Iterator, Sequence
from itertools import accumulate
from operator import add

import msgspec

from dsdb.scheduler import turn
from dsdb.storage.columnar.blocks.block import Blocks, SnapshotBlocks
from dsdb.storage.columnar.scans import measure
from dsdb.storage.engine.port import EngineSnapshot, Family, Reader
from dsdb.storage.errors import KeyFormatError
from dsdb.storage.keys import Span, decode_index_prefix, table_prefix

VERSION_SUFFIX_BYTES = 8
"""Length of the suffix after the user key of every entry in DELTA."""
SLICE_ROWS = 256
"""Two milliseconds if rows have 8 KiB.  Larger slices would save 3 % with small rows."""
PROBE_ROWS, PROBE_BYTES = 8_000, 4 << 20
"""Most versions read, in one piece, to find out whether a span has enough rows."""
SAMPLES = 512
"""Keys of a range that are considered for its middle."""
SAMPLE_BYTES_MIN = 256
OFF_MIDDLE = 0.25
"""If a table starts within this part of the range's size from the middle, the range is split there."""


class Midpoint(msgspec.Struct, frozen=True, kw_only=True):
    """A key to split a range at, and the sizes on which it was chosen."""

    key: bytes
    left_bytes: int
    total_bytes: int


async def count_bytes(snapshot: EngineSnapshot, span: Span, *, is_over: Callable[[], bool]) -> int | None:
    """Count the bytes of a span; None if `is_over` before the end.  A checkpoint follows every slice."""
    total = 0
    for size in _sizes(snapshot, span):
        total += size
        await turn()
        if is_over():
            return None
    return total


async def has_bytes(snapshot: EngineSnapshot, span: Span, count: int) -> bool:
    """Return whether a span has at least `count` bytes, and read no more than these.  A checkpoint follows every slice."""
    sizes = _sizes(snapshot, span)
    while count > 0 and (size := next(sizes, None)) is not None:
        count -= size
        await turn()
    return count <= 0


def _sizes(snapshot: EngineSnapshot, span: Span) -> Iterator[int]:
    yield from measure.sizes(SnapshotBlocks(snapshot), span)
    for keys, values in snapshot.scan(Family.DELTA, span.start, span.end, chunk_rows=SLICE_ROWS):
        yield sum(map(len, keys)) + sum(map(len, values))


async def find_middle(
    snapshot: EngineSnapshot, span: Span, *, size_bytes: int, intents: Sequence[tuple[Span, int]] = ()
) -> Midpoint | None:
    """Return the key that divides a span into halves; None if no key lies above its first one.  A checkpoint follows every slice.

    size_bytes: approximate size of the span.  intents: spans and sizes of its block intents, ascending; none of them is split.
    """
    step = max(size_bytes // SAMPLES, SAMPLE_BYTES_MIN)
    weights = [(held.start, size) for held, size in intents]
    last = max([key for key, _ in weights], default=b"")
    for found in measure.weights(SnapshotBlocks(snapshot), span, step):
        weights += found
        await turn(is_long=True)
    last = max([last, *[key for key, _ in weights[-1:]]])
    for some, behind in _delta_weights(snapshot, span, step):
        weights += some
        last = max(last, behind)
        await turn()
    weights.sort()
    offsets = list(accumulate([weight for _, weight in weights], initial=0))
    total = offsets[-1]
    samples = [*zip(offsets, [key for key, _ in weights]), (total, last)]
    if intents:
        samples = [sample for sample in samples if not _is_inside(intents, sample[1])]
    first = weights[0][0] if weights else last
    above = [(offset, key) for offset, key in samples if key > max(first, span.start)]
    if not above:
        return None
    half = total / 2
    offset, key = min(_table_starts(samples, span, total) or above, key=lambda sample: abs(sample[0] - half))
    return Midpoint(key=key, left_bytes=offset, total_bytes=total)


def _is_inside(intents: Sequence[tuple[Span, int]], key: bytes) -> bool:
    place = bisect_left(intents, key, key=lambda held: held[0].end)
    return place < len(intents) and intents[place][0].start < key < intents[place][0].end


def _delta_weights(snapshot: EngineSnapshot, span: Span, step: int) -> Iterator[tuple[list[tuple[bytes, int]], bytes]]:
    """Yield after each slice the keys at which about `step` bytes begin, with these bytes, and the last key read."""
    key, weight = b"", 0
    for keys, values in snapshot.scan(Family.DELTA, span.start, span.end, chunk_rows=SLICE_ROWS):
        found: list[tuple[bytes, int]] = []
        for engine_key, size in zip(keys, map(add, map(len, keys), map(len, values))):
            user_key = engine_key[:-VERSION_SUFFIX_BYTES]
            if weight >= step and user_key != key:
                found.append((key, weight))
                key, weight = user_key, 0
            key = key or user_key
            weight += size
        yield found, keys[-1][:-VERSION_SUFFIX_BYTES]
    if weight:
        yield [(key, weight)], key


def _table_starts(samples: list[tuple[int, bytes]], span: Span, total: int) -> list[tuple[int, bytes]]:
    """Return the tables' start keys near the middle."""
    found = []
    before: tuple[int, int] | None = None
    for offset, key in samples:
        try:
            table = decode_index_prefix(key)[:2]
        except KeyFormatError:
            before = None
            continue
        start = table_prefix(*table)
        if before is not None and table != before and start > span.start and abs(offset - total / 2) <= OFF_MIDDLE * total:
            found.append((offset, start))
        before = table
    return found


def has_rows(reader: Reader, span: Span, count: int) -> bool:
    """Return whether a span has at least `count` rows, as far as a few slices show."""
    for in_block in measure.row_counts(Blocks(reader), span):
        count -= in_block
        if count <= 0:
            return True
    seen: set[bytes] = set()
    rows = size = 0
    for keys, values in reader.scan(Family.DELTA, span.start, span.end, chunk_rows=SLICE_ROWS):
        seen.update([key[:-VERSION_SUFFIX_BYTES] for key in keys])
        rows, size = rows + len(keys), size + sum(map(len, values))
        if len(seen) >= count or rows >= PROBE_ROWS or size >= PROBE_BYTES:
            break
    return len(seen) >= count


def stored_key_from(reader: Reader, span: Span) -> bytes | None:
    """Return the first stored key of a span."""
    found = reader.first(Family.DELTA, span.start, span.end)
    keys = [] if found is None else [found[0][:-VERSION_SUFFIX_BYTES]]
    in_block = measure.first_key(Blocks(reader), span)
    return min([*keys, *([] if in_block is None else [in_block])], default=None)
