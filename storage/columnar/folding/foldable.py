"""Counts the versions that could be folded, by the block that would take them.

    INDEX         │ … block to k40 │      │ … block to k99 │
    DELTA      · ·  ·      · ·       ·  · ·    ·              ·
               └──── region 1 ────┘└────── region 2 ────┘└── the rest: goes into the last block, or into new ones

Invariants:
- Regions ascend and do not overlap.  They include all versions at or below the resolved timestamp.
"""

from bisect import bisect_left
from itertools import compress
from typing import NamedTuple

from dsdb.storage import mvcc
from dsdb.storage.columnar.blocks.block import INDEX, Blocks
from dsdb.storage.columnar.format.directory_entry import decode_entry
from dsdb.storage.engine.port import SCAN_CHUNK_ROWS
from dsdb.storage.keys import Span, key_after
from dsdb.storage.timestamp import Timestamp
from dsdb.storage.versions import SUFFIXES_END, suffix_of, version_suffix


class FoldRegion(NamedTuple):
    """A span of keys whose versions would be folded into one block."""

    start: bytes
    end: bytes
    rows: int
    """Rows of that block; 0 if it does not exist yet."""
    versions: int
    """Versions in the delta at or below the resolved timestamp."""
    size_bytes: int = 0
    """Of their values."""


def foldable(blocks: Blocks, span: Span, resolved: Timestamp) -> tuple[list[FoldRegion], int]:
    """Return the regions of a span with versions at or below `resolved`, and the number of other entries in the delta.

    The span is the part of one index in one range.  Raises CorruptionError.
    """
    newest = version_suffix(resolved)
    entries = ((entry.last_key, entry.rows) for entry in blocks.entries(span))
    regions: list[FoldRegion] = []
    start, versions, size, total = span.start, 0, 0, 0
    last, rows = next(entries, (None, 0))
    for keys, stored in mvcc.entries(blocks.reader, span, reverse=False, chunk_rows=SCAN_CHUNK_ROWS):
        at = 0
        total += len(keys)
        while at < len(keys):
            end = len(keys) if last is None else bisect_left(keys, last + SUFFIXES_END, at)
            # An intent's suffix is below every version's.
            sizes = list(compress(map(len, stored[at:end]), map(newest.__le__, map(suffix_of, keys[at:end]))))
            versions, size = versions + len(sizes), size + sum(sizes)
            at = end
            if at < len(keys):
                assert last is not None
                if versions:
                    regions.append(FoldRegion(start, key_after(last), rows, versions, size))
                start, versions, size = key_after(last), 0, 0
                last, rows = next(entries, (None, 0))
    if versions:
        if last is None:
            last_entry = blocks.reader.last(INDEX, span.start, span.end)
            rows = 0 if last_entry is None else decode_entry(*last_entry).rows
        regions.append(FoldRegion(start, span.end if last is None else key_after(last), rows, versions, size))
    return regions, total - sum(region.versions for region in regions)
