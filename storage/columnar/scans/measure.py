"""Sizes, row counts and sample keys of a span's blocks and large values, for splitting and balancing ranges.

Invariants:
- Only the directory is read, and the keys of blocks that are partly in the span.  Columns are not read.
- A block that is partly in the span counts in proportion to its rows there.
"""

from collections.abc import Iterator

import numpy as np

from dsdb.large_imports import deferrable_imports
from dsdb.storage.columnar.blocks.block import Blocks
from dsdb.storage.columnar.format.directory_entry import BlockEntry
from dsdb.storage.columnar.point_reads import block_version
from dsdb.storage.keys import Span
from dsdb.storage.timestamp import MAX_TIMESTAMP, Timestamp

with deferrable_imports():
    from dsdb.storage import large_values

WEIGHTS_MAX = 32
"""Most keys that a sample takes from one block."""
SAMPLED_STEPS = 8
"""A block that is smaller than so many steps gives only its first key, which the directory has."""


def sizes(blocks: Blocks, span: Span) -> Iterator[int]:
    """Yield the stored bytes of each block in a span, and of its large values."""
    for entry in blocks.entries(span):
        yield _bytes_in(blocks, entry, span)
    for some in large_values.listed(blocks.reader, span):
        yield sum(some.values())


def weights(blocks: Blocks, span: Span, step: int) -> Iterator[list[tuple[bytes, int]]]:
    """Yield samples of the keys of large values, and then of each block, with the bytes from each key to the next, about `step`."""
    for some in large_values.listed(blocks.reader, span):
        sample: dict[bytes, int] = {}
        owner = b""
        for name, stored_bytes in some.items():
            owner = owner if sample.get(owner, step) < step else large_values.owner_of(name)
            sample[owner] = sample.get(owner, 0) + stored_bytes
        yield list(sample.items())
    for entry in blocks.entries(span):
        size = _bytes_in(blocks, entry, span)
        # A sample of the first run will do, and needs no merge of the keys.
        run = entry.runs[0] if entry.runs else entry
        low, high = _rows_in(blocks, run, span)
        count = min(max(size // step, 1), WEIGHTS_MAX, high - low)
        if count <= 0 or (size < SAMPLED_STEPS * step and entry.first_key >= span.start):
            yield [(max(entry.first_key, span.start), size)]
            continue
        places = np.linspace(low, high, count, endpoint=False).astype(np.int64)
        keys = blocks.keys(run).keys(places)
        yield [(key, size * (number + 1) // count - size * number // count) for number, key in enumerate(keys)]


def row_counts(blocks: Blocks, span: Span) -> Iterator[int]:
    """Yield the number of current rows of each block in a span."""
    for entry in blocks.entries(span):
        low, high = _rows_in(blocks, entry, span)
        yield high - low


def first_key(blocks: Blocks, span: Span) -> bytes | None:
    """Return the first key of a span in a block, or None.  In a block that is partly in the span only current rows are searched."""
    for entry in blocks.entries(span):
        if entry.first_key >= span.start:
            return entry.first_key
        low, high = _rows_in(blocks, entry, span)
        if low < high:
            return blocks.keys(entry).key(low)
    return None


def key_after_rows(blocks: Blocks, span: Span, rows_max: int) -> bytes | None:
    """Return a key such that the blocks have about `rows_max` versions in the span before it; None if they have fewer in total."""
    passed = 0
    for entry in blocks.entries(span):
        low, high = _rows_in(blocks, entry, span)
        # Assume that older versions are spread evenly over the block's rows.
        versions = entry.history_rows if low == high else (high - low) * (entry.rows + entry.history_rows) // entry.rows
        if passed + versions > rows_max and low < high:
            at = min(low + max((rows_max - passed) * (high - low) // versions, 1), high - 1)
            key = blocks.keys(entry).key(at)
            if key > span.start:
                return key
        passed += versions
    return None


def stored_prefix_of(blocks: Blocks, key: bytes, span: Span) -> bytes | None:
    """Return a key in a block that is a proper prefix of `key`, or None (`mvcc.stored_prefix_of`)."""
    for length in range(1, len(key)):
        if key[:length] >= span.start and block_version(blocks, key[:length], Timestamp(MAX_TIMESTAMP)) is not None:
            return key[:length]
    return None


def _rows_in(blocks: Blocks, entry: BlockEntry, span: Span) -> tuple[int, int]:
    """Return the first and the end position of a block's current rows in a span."""
    return blocks.lower(entry, span.start), blocks.lower(entry, span.end)


def _bytes_in(blocks: Blocks, entry: BlockEntry, span: Span) -> int:
    low, high = _rows_in(blocks, entry, span)
    if not entry.rows:
        return entry.stored_bytes if span.contains(entry.last_key) else 0
    return entry.stored_bytes * (high - low) // entry.rows
