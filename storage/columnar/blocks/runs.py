"""Sorted runs within a block: new rows with scattered keys join a block without rewriting it.

    runs    ████████████████  ████  ██  █  + new rows █
      ──▶   ████████████████  ████  ████                 a run is merged with all later ones once these have twice its rows
      ──▶   ████████████  ████████████                   the block is rewritten once later runs have about half the rows of the first

A run has the form of a block without history.  `Blocks` shows the rows of all runs in key order, so only readers of few rows know of runs.

Invariants:
- No key is in two runs of a block.  Updates and deletions rewrite the block, or go to the delta.
- A merge puts a row into a run that is larger by a fixed factor.  So a row is rewritten a logarithmic number of times until it reaches the
  first run, and then a few times whenever its index doubles.
"""

import zlib
from collections.abc import Sequence
from typing import Any

from msgspec.structs import replace

from dsdb.storage import formats
from dsdb.storage.columnar.blocks.block import BLOCK, INDEX
from dsdb.storage.columnar.blocks.block_rows import BLOCK_BYTES_MAX, Content, distinct_layouts, encode_block
from dsdb.storage.columnar.format.directory_entry import HISTORY_SLOT, BlockEntry, Zone, chunk_key, encode_entry
from dsdb.storage.engine.port import WriteBatch

MERGED_TIMES = 2
"""A run is merged once the later ones have so many times its rows."""
LATER_PERCENT = range(25, 100)
"""Limits for the rows of later runs, in percent of the first run.  Each block picks one: random keys fill all blocks at the same rate, so
with a common limit one transaction would rewrite the whole index."""
GROWN_TIMES, GROWN_BYTES_MAX = 8, 4 << 20
"""A block that scattered keys have filled may have so many times the usual rows, up to this stored size.  A batch pays for each block."""
_RUN_MARK = b"\xff\xfe"
"""Follows the block's last key in the name of a later run.  No slot has this number."""


def runs_kept(entry: BlockEntry, fresh: Content) -> int:
    """Return how many of a block's first runs stay as they are when it gets new rows.  0: the block is rewritten."""
    first, *others = runs = entry.each_run
    later_rows = entry.rows - first.rows + len(fresh.keys)
    later_bytes = fresh.arrow_bytes + sum(run.arrow_bytes for run in others)
    percent = LATER_PERCENT[first.rows_crc % len(LATER_PERCENT)]
    if 100 * later_rows > percent * first.rows or later_bytes > BLOCK_BYTES_MAX // 2:
        return 0
    for kept, run in enumerate(others, 1):
        later_rows -= run.rows
        if later_rows >= MERGED_TIMES * run.rows:
            return kept
    return len(runs)


def grown_rows_max(entry: BlockEntry, rows_max: int) -> int:
    """Return the limit of rows for the blocks that replace one which only got new rows."""
    if not entry.runs and entry.rows <= rows_max:
        return rows_max
    return max(min(GROWN_TIMES * rows_max, entry.rows * GROWN_BYTES_MAX // entry.stored_bytes), rows_max)


def put_run(batch: WriteBatch, old: BlockEntry, kept: int, content: Content) -> BlockEntry:
    """Replace all runs of a block but the first `kept` by one.  It has their rows, and new ones up to the last key.  Returns the entry."""
    marks = dict(old.chunks)
    history = {HISTORY_SLOT: marks.pop(HISTORY_SLOT)} if old.history_rows else {}
    earlier = old.runs or (replace(old, history_rows=0, chunks=marks),)
    # These bytes are not noted as freed, which would compact the whole index.  The next runs take the same keys, so they do not add up.
    for merged in earlier[kept:]:
        for slot in merged.chunks:
            batch.delete(BLOCK, chunk_key(merged.last_key, slot))
    run, chunks = encode_block(content, old.generation + 1, in_pages=True)
    assert run.last_key <= old.last_key, (run.last_key, old.last_key)
    run = replace(run, last_key=old.last_key + _RUN_MARK + bytes([kept]), arrow_bytes=content.arrow_bytes)
    runs = (*earlier[:kept], run)
    entry = BlockEntry(
        format=formats.BLOCK,
        generation=run.generation,
        first_key=min(old.first_key, run.first_key),
        last_key=old.last_key,
        rows=sum(each.rows for each in runs),
        history_rows=old.history_rows,
        max_ts=max(old.max_ts, run.max_ts),
        min_ts=min(old.min_ts, run.min_ts),
        layouts=distinct_layouts([layout for each in runs for layout in each.layouts]),
        zones=zones_of_runs(runs),
        layout_slots=(),
        rows_crc=zlib.crc32(run.rows_crc.to_bytes(4, "big"), old.rows_crc),
        chunks=history,
        runs=runs,
    )
    for slot, stored in chunks.items():
        batch.put(BLOCK, chunk_key(run.last_key, slot), stored)
    batch.put(INDEX, entry.last_key, encode_entry(entry))
    return entry


def zones_of_runs(runs: Sequence[BlockEntry]) -> tuple[Zone, ...]:
    """Return zones that include those of all runs.  Their slots are meaningless."""
    rows = sum(run.rows for run in runs)
    zones: dict[object, Zone] = {}
    for run in runs:
        for zone in run.zones:
            known, values = zones.get(zone.column), run.rows - zone.null_count
            if known is None or known.null_count == rows:
                zones[zone.column] = replace(zone, null_count=rows - values)
            elif values:
                lows: tuple[Any, Any] = known.least, zone.least
                highs: tuple[Any, Any] = known.most, zone.most
                least, most = None if None in lows else min(lows), None if None in highs else max(highs)
                zones[zone.column] = replace(known, null_count=known.null_count - values, least=least, most=most)
    return tuple(zones.values())
