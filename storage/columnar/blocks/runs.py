"""Sorted runs within a block: scattered changes reach a block without rewriting it.

    runs    ████████████████  ████  ██  █  + new rows █
      ──▶   ████████████████  ████  ████                 a run is merged with all later ones once these have twice its rows
      ──▶   ████████████  ████████████                   the block is rewritten once later runs have about half the rows of the first

    runs    ████████████████  + two updates and a deletion
      ──▶   ███░████░█████░█  ██                         the old rows *end*: a bitmap marks them, and they stay in their run as history

A run has the form of a block without history.  `Blocks` shows the current rows of all runs in key order, so only readers of few rows know
of runs.  Garbage collection rewrites a block without its ended rows; any other rewrite moves them to its history.

Invariants:
- No key has a current row in two runs of a block.
- A merge puts a row into a run that is larger by a fixed factor.  So a row is rewritten a logarithmic number of times until it reaches the
  first run, and then a few times whenever its index doubles.
- A block with endings has at most RUNS_MAX runs, and a run at most ENDINGS_MAX endings.
"""

import zlib
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

import numpy as np
from msgspec.structs import replace

from dsdb.storage import formats
from dsdb.storage.columnar.blocks.block import BLOCK, INDEX, Blocks
from dsdb.storage.columnar.blocks.block_rows import BLOCK_BYTES_MAX, HISTORY_TIMES, Content, Places, distinct_layouts, encode_block
from dsdb.storage.columnar.format.directory_entry import (
    ENDINGS_SLOT,
    HISTORY_SLOT,
    PAGED_FORMAT,
    BlockEntry,
    Ending,
    Zone,
    chunk_key,
    encode_entry,
    mark_of,
)
from dsdb.storage.engine.port import WriteBatch
from dsdb.storage.timestamp import Timestamp

MERGED_TIMES = 2
"""A run is merged once the later ones have so many times its rows."""
LATER_PERCENT = range(25, 100)
"""Limits for the rows of later runs, in percent of the first run.  Each block picks one: random keys fill all blocks at the same rate, so
with a common limit one transaction would rewrite the whole index."""
GROWN_TIMES, GROWN_BYTES_MAX = 8, 4 << 20
"""A block that scattered keys have filled may have so many times the usual rows, up to this stored size.  A batch pays for each block."""
RUNS_MAX, ENDINGS_MAX = 8, 16
"""Limits for a block with endings.  A read by key searches each run, and each run adds to the block's entry."""
_RUN_MARK = b"\xff\xfe"
"""Follows the block's last key in the name of a later run.  No slot has this number."""
_IGNORED = Ending(Timestamp(0), False, 0)
"""Keeps the place of an ending that a read of the past does not see."""


class Ended(NamedTuple):
    """Rows of a run that a commit ends."""

    deleted: Places
    replaced: Places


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
    return max(min(GROWN_TIMES * rows_max, entry.rows * GROWN_BYTES_MAX // entry.chunk_bytes), rows_max)


def may_amend(entry: BlockEntry, fresh: Content, added_rows: int, rows_max: int) -> bool:
    """Tell whether a block can take another run and more endings.  added_rows: the growth of its current rows."""
    runs = (*entry.past_runs, *entry.each_run)
    if len(runs) + bool(fresh.keys) > RUNS_MAX or any(len(run.endings) + 2 > ENDINGS_MAX for run in runs):
        return False
    later_bytes = fresh.arrow_bytes + sum(run.arrow_bytes for run in entry.runs)
    has_room = later_bytes <= BLOCK_BYTES_MAX // 2 and entry.chunk_bytes <= HISTORY_TIMES * BLOCK_BYTES_MAX
    return not fresh.keys or (has_room and (added_rows <= 0 or entry.rows + added_rows <= 2 * grown_rows_max(entry, rows_max)))


def put_run(batch: WriteBatch, old: BlockEntry, kept: int, content: Content) -> BlockEntry:
    """Replace all runs of a block but the first `kept` by one.  It has their rows, and new ones up to the last key.  Returns the entry."""
    runs = _runs_of(old)
    return _put_entry(batch, old, [*runs[:kept], _write_run(batch, old, runs, kept, content)], Timestamp(int(content.versions.max())))


def amend(
    blocks: Blocks, batch: WriteBatch, old: BlockEntry, ended: Mapping[int, Ended], kept: int, fresh: Content, ts: Timestamp
) -> BlockEntry:
    """End rows of a block at `ts`, and do as `put_run` if there are fresh rows.  ended: by the number of the run.  Returns the entry."""
    runs = _runs_of(old)
    for number, rows in ended.items():
        runs[number] = _with_endings(blocks, batch, runs[number], rows, ts)
    if fresh.keys:
        runs[kept:] = [_write_run(batch, old, runs, kept, fresh)]
    return _put_entry(batch, old, runs, ts)


def _runs_of(entry: BlockEntry) -> list[BlockEntry]:
    """Return the runs of a block that has current rows, each with only its own chunks."""
    marks = {slot: mark for slot, mark in entry.chunks.items() if slot != HISTORY_SLOT}
    return list(entry.runs or (replace(entry, history_rows=0, chunks=marks),))


def _with_endings(blocks: Blocks, batch: WriteBatch, run: BlockEntry, ended: Ended, ts: Timestamp) -> BlockEntry:
    numbers = blocks.ended(run).numbers.copy() if run.endings else np.zeros(run.rows, np.uint8)
    kinds = [(ending.ts, ending.is_deletion) for ending in run.endings]
    for kind, rows in (((ts, True), ended.deleted), ((ts, False), ended.replaced)):
        if len(rows):
            # Several block intents of one commit may change a run.
            kinds += [] if kind in kinds else [kind]
            numbers[rows] = kinds.index(kind) + 1
    are_ended = [numbers == number for number in range(1, len(kinds) + 1)]
    stored = b"".join([np.packbits(bits).tobytes() for bits in are_ended])
    batch.put(BLOCK, chunk_key(run.last_key, ENDINGS_SLOT), stored)
    endings = tuple([Ending(*kind, int(np.count_nonzero(bits))) for kind, bits in zip(kinds, are_ended)])
    return replace(run, endings=endings, chunks={**run.chunks, ENDINGS_SLOT: mark_of(stored)})


def _write_run(batch: WriteBatch, old: BlockEntry, runs: Sequence[BlockEntry], kept: int, content: Content) -> BlockEntry:
    """Write a run in place of all runs but the first `kept`."""
    # These bytes are not noted as freed, which would compact the whole index.  The next runs take the same keys, so they do not add up.
    for merged in runs[kept:]:
        assert not merged.endings, "its history would be lost"
        for _, slot in merged.all_slots():
            batch.delete(BLOCK, chunk_key(merged.last_key, slot))
    run, chunks = encode_block(content, old.generation + 1, in_pages=True)
    assert run.last_key <= old.last_key, (run.last_key, old.last_key)
    taken = {each.last_key for each in (*runs[:kept], *old.past_runs)}
    name = next(name for number in range(1, 256) if (name := old.last_key + _RUN_MARK + bytes([number])) not in taken)
    for slot, stored in chunks.items():
        batch.put(BLOCK, chunk_key(name, slot), stored)
    return replace(run, last_key=name, arrow_bytes=content.arrow_bytes)


def _put_entry(batch: WriteBatch, old: BlockEntry, runs: Sequence[BlockEntry], ts: Timestamp) -> BlockEntry:
    """Write the entry of a block whose runs with current rows have changed by a commit at `ts`."""
    entry = _with_runs(old, [*old.past_runs, *runs])
    entry = replace(entry, generation=old.generation + 1, first_key=min(old.first_key, runs[-1].first_key), max_ts=max(old.max_ts, ts))
    batch.put(INDEX, entry.last_key, encode_entry(entry))
    return entry


def as_of(entry: BlockEntry, ts: Timestamp) -> BlockEntry:
    """Return a block without its runs and endings above a timestamp.  A read there sees the same rows, and mostly needs no history."""
    if not entry.ended_runs:
        return entry
    runs = [
        replace(run, endings=tuple([ending if ending.ts <= ts else _IGNORED for ending in run.endings]))
        for run in (*entry.past_runs, *entry.runs)
        # The timestamps of the first run cover the stored history.
        if run.min_ts <= ts or run.last_key == entry.last_key
    ]
    return _with_runs(entry, runs) if runs else entry


def _with_runs(old: BlockEntry, all_runs: Sequence[BlockEntry]) -> BlockEntry:
    runs, endings = tuple([run for run in all_runs if run.live_rows]), [ending for run in all_runs for ending in run.endings]
    identity = repr([(run.rows_crc, run.endings, run.chunks.get(ENDINGS_SLOT)) for run in all_runs])
    return BlockEntry(
        format=formats.BLOCK if endings else PAGED_FORMAT,
        generation=old.generation,
        first_key=old.first_key,
        last_key=old.last_key,
        rows=sum(run.live_rows for run in runs),
        history_rows=old.stored_history_rows + sum(ending.versions for ending in endings),
        max_ts=max([*[run.max_ts for run in all_runs], *[ending.ts for ending in endings]]),
        min_ts=min(run.min_ts for run in all_runs),
        layouts=distinct_layouts([layout for run in runs for layout in run.layouts]),
        zones=zones_of_runs(runs),
        layout_slots=(),
        rows_crc=zlib.crc32(identity.encode(), old.rows_crc),
        chunks={slot: mark for slot, mark in old.chunks.items() if slot == HISTORY_SLOT},
        runs=runs,
        past_runs=tuple([run for run in all_runs if not run.live_rows]),
    )


def zones_of_runs(runs: Sequence[BlockEntry]) -> tuple[Zone, ...]:
    """Return zones that include those of all runs.  Their slots are meaningless, and with endings their NULLs are an estimate."""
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
    live = sum(run.live_rows for run in runs)
    return tuple([replace(zone, null_count=live if zone.null_count == rows else min(zone.null_count, live - 1)) for zone in zones.values()])
