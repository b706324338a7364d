"""Maintenance of blocks besides folding: garbage collection of their history, merges of their runs, cuts at range splits, and verification.

Invariants:
- Garbage collection and cuts use one write batch each, and change no result of reads at or above the threshold.
- After a cut, no block has keys on both sides of the bound.
- `verify` reads every byte of the blocks, and checks all their invariants.
"""

from bisect import bisect_right
from itertools import pairwise

import msgspec
import numpy as np
import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.storage import mvcc
from dsdb.storage.columnar.blocks.block import BLOCK, INDEX, Blocks
from dsdb.storage.columnar.blocks.block_rows import (
    BLOCK_ROWS_MAX,
    Content,
    cut_content,
    newest_of,
    read_content,
    remove_block,
    replace_block,
    write_contents,
)
from dsdb.storage.columnar.blocks.runs import grown_rows_max, zones_of_runs
from dsdb.storage.columnar.format.directory_entry import (
    HISTORY_SLOT,
    KEYS_SLOT,
    BlockEntry,
    chunk_key,
    chunk_span,
    encode_entry,
    mark_of,
    zone_of,
)
from dsdb.storage.columnar.format.history import encode_history, joined
from dsdb.storage.columnar.format.key_run import fences_of
from dsdb.storage.columnar.format.pages import ONE_PAGE
from dsdb.storage.engine.port import WriteBatch
from dsdb.storage.errors import CorruptionError
from dsdb.storage.keys import EVERYTHING, Span, index_span_of
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp
from dsdb.storage.versions import DELTA, SUFFIX_BYTES

with deferrable_imports():
    from dsdb.storage.columnar.folding.fold import retained

LATER_PART = 16
"""`merge_runs` rewrites a block if one in so many of its rows is in a later run."""


def collect_garbage(
    blocks: Blocks, batch: WriteBatch, span: Span, threshold: Timestamp, *, start: bytes | None = None, blocks_max: int
) -> tuple[int, int, bytes | None]:
    """Remove versions that no read at or above `threshold` sees from the histories of a span's blocks.  Current rows stay.

    Returns the number of removed versions, their stored bytes, and the key to continue from after the batch is written, if `blocks_max`
    histories were read, else None.
    """
    removed = removed_bytes = looked_at = 0
    for entry in blocks.entries(Span(span.start if start is None else start, span.end)):
        if not entry.history_rows:
            continue
        if looked_at == blocks_max:
            return removed, removed_bytes, entry.first_key
        looked_at += 1
        count, size = (_collect_ended if entry.ended_runs else _collect_of)(blocks, batch, entry, threshold)
        removed, removed_bytes = removed + count, removed_bytes + size
    return removed, removed_bytes, None


def _collect_ended(blocks: Blocks, batch: WriteBatch, entry: BlockEntry, threshold: Timestamp) -> tuple[int, int]:
    """Rewrite a block with endings, once that frees some of its rows."""
    if all(ending.ts > threshold for run in entry.ended_runs for ending in run.endings):
        return 0, 0
    blocks = blocks.checked()
    content, stored = read_content(blocks, entry, with_history=False), blocks.stored_versions(entry)
    # Without the tombstones of ended rows, their older versions in a stored history would be visible again.
    history = joined([stored, *[blocks.ended_versions(run, MIN_TIMESTAMP if stored[0] else threshold) for run in entry.ended_runs]])
    kept = retained(content, dict(zip(*history)), threshold)
    remove_block(batch, entry)
    rows_max = max(entry.rows, BLOCK_ROWS_MAX)
    made = write_contents(batch, content._replace(history=kept), entry.generation + 1, in_pages=True, rows_max=rows_max)
    return entry.history_rows - len(kept[0]), entry.stored_bytes - sum(block.stored_bytes for block in made)


def _collect_of(blocks: Blocks, batch: WriteBatch, entry: BlockEntry, threshold: Timestamp) -> tuple[int, int]:
    blocks = blocks.checked()
    keys, values = blocks.history(entry)
    known = Content(
        blocks.keys(entry).keys() if entry.rows else [],
        blocks.versions(entry) if entry.rows else np.zeros(0, np.uint64),
        (),
        np.zeros(0, np.uint64),
        {},
        ([], []),
    )
    kept = retained(known, dict(zip(keys, values)), threshold)
    if len(kept[0]) == len(keys):
        return 0, 0
    if not kept[0] and not entry.rows:
        remove_block(batch, entry)
        return len(keys), entry.stored_bytes
    marks = {slot: mark for slot, mark in entry.chunks.items() if slot != HISTORY_SLOT}
    if kept[0]:
        stored = encode_history(kept)
        batch.put(BLOCK, chunk_key(entry.last_key, HISTORY_SLOT), stored)
        marks[HISTORY_SLOT] = mark_of(stored)
    else:
        batch.delete(BLOCK, chunk_key(entry.last_key, HISTORY_SLOT))
    changed = msgspec.structs.replace(
        entry,
        # The other chunks are unchanged, so the generation stays, and their cached data stays valid.
        history_rows=len(kept[0]),
        max_ts=newest_of(known._replace(history=kept)),
        chunks={slot: marks[slot] for slot in sorted(marks)},
    )
    batch.put(INDEX, entry.last_key, encode_entry(changed))
    batch.note_freed(BLOCK, *chunk_span(entry), entry.chunks[HISTORY_SLOT].size)
    return len(keys) - len(kept[0]), entry.stored_bytes - changed.stored_bytes


def merge_runs(blocks: Blocks, batch: WriteBatch, span: Span, rows_max: int) -> tuple[int, bytes | None]:
    """Rewrite the next block of a span whose runs are worth it, so that reads need not merge them.

    Returns the growth in bytes, and the key to continue from after the batch is written; None at the end.
    """
    for entry in blocks.entries(span):
        # Garbage collection will rewrite a block with endings, for less.
        if entry.runs and not entry.ended_runs and (entry.rows - entry.runs[0].rows) * LATER_PART >= entry.rows:
            checked = blocks.checked()
            content = read_content(checked, entry, with_history=False)
            made = replace_block(checked, batch, entry, content, grown_rows_max(entry, rows_max), in_pages=True)
            return sum(block.stored_bytes for block in made) - entry.stored_bytes, entry.last_key
    return 0, None


def may_hold(blocks: Blocks, key: bytes) -> bool:
    """Return whether a block may have versions of a key.  A tombstone over them must then stay."""
    entry = blocks.entry_at(key)
    return entry is not None and entry.first_key <= key


def collect_delta_garbage(
    blocks: Blocks, batch: WriteBatch, span: Span, threshold: Timestamp, *, versions_max: int
) -> tuple[int, int, bytes | None]:
    """Run `mvcc.collect_garbage`, but keep the tombstones that hide rows of blocks.  Folding removes them."""
    removed, removed_bytes, resume = mvcc.collect_garbage(
        blocks.reader, batch, span, threshold, versions_max=versions_max, hides_older=lambda key: may_hold(blocks, key)
    )
    batch.note_freed(DELTA, span.start, span.end, removed_bytes)
    return removed, removed_bytes, resume


def block_across(blocks: Blocks, bound: bytes) -> BlockEntry | None:
    """Return the block that has keys on both sides of a bound, if there is one."""
    entry = blocks.entry_at(bound)
    return entry if entry is not None and entry.first_key < bound else None


def cut(blocks: Blocks, batch: WriteBatch, bound: bytes) -> bool:
    """Cut the block that has keys on both sides of a bound.  Returns whether there was one."""
    if (entry := block_across(blocks, bound)) is None:
        return False
    left, right = cut_content(read_content(blocks.checked(), entry), bound)
    remove_block(batch, entry)
    for side in (left, right):
        write_contents(batch, side, entry.generation + 1, in_pages=entry.allows_pages)
    return True


def clear(blocks: Blocks, batch: WriteBatch, span: Span) -> None:
    """Remove the rows of a span from all blocks.  Only blocks that cross its bounds are read, so a damaged index can be cleared."""
    crossing: dict[bytes, tuple[BlockEntry, Content]] = {}
    for bound in span:
        index = index_span_of(bound)
        entry = None if index == EVERYTHING or bound == index.start else blocks.entry_at(bound)
        if entry is not None and entry.first_key < bound and entry.last_key not in crossing:
            crossing[entry.last_key] = entry, read_content(blocks.checked(), entry)
    batch.delete_range(BLOCK, span.start, span.end)
    batch.delete_range(INDEX, span.start, span.end)
    for entry, content in crossing.values():
        remove_block(batch, entry)
        for side in (cut_content(content, span.start)[0], cut_content(content, span.end)[1]):
            write_contents(batch, side, entry.generation + 1, in_pages=entry.allows_pages)


def verify(blocks: Blocks, span: Span) -> int:
    """Check the checksums and invariants of all blocks in a span.  Returns their number.  Raises CorruptionError."""
    previous_end, count = span.start, 0
    for entry in blocks.entries(span):
        if entry.first_key < previous_end or entry.last_key >= span.end:
            raise CorruptionError(f"the block at key {entry.last_key.hex()} goes beyond the one before it, or the span")
        previous_end = entry.last_key + b"\x00"
        _verify_block(blocks, entry)
        count += 1
    return count


def _verify_block(blocks: Blocks, entry: BlockEntry) -> None:
    where = f"the block at key {entry.last_key.hex()}"
    blocks.check_chunks(entry)
    content = read_content(blocks.checked(), entry)
    keys, history_keys = list(content.keys), content.history[0]
    users = [key[:-SUFFIX_BYTES] for key in history_keys]
    if any(left >= right for left, right in pairwise(keys)) or any(a >= b for a, b in pairwise(history_keys)):
        raise CorruptionError(f"keys of {where} do not ascend")
    if not all(entry.first_key <= key <= entry.last_key for key in (*keys, *users)):
        raise CorruptionError(f"keys of {where} lie outside of its bounds")
    if len(history_keys) != entry.history_rows or newest_of(content) != entry.max_ts:
        raise CorruptionError(f"{where} has not the versions that its entry tells of")
    current = dict(zip(keys, content.versions.tolist()))
    for engine_key, user in zip(history_keys, users):
        if user in current and (2**64 - 1) - int.from_bytes(engine_key[-SUFFIX_BYTES:], "big") >= current[user]:
            raise CorruptionError(f"{where} has a version in its history that is newer than the current row of key {user.hex()}")
    if entry.runs and (entry.rows, entry.zones) != (len(keys), zones_of_runs(entry.runs)):
        raise CorruptionError(f"the entry of {where} does not match its runs")
    for run in (*entry.each_run, *entry.past_runs):
        if run.endings and np.bincount(blocks.ended(run).numbers).tolist() != [run.live_rows, *[each.rows for each in run.endings]]:
            raise CorruptionError(f"the entry of {where} does not match its endings")
        _verify_run(run, content if run is entry else read_content(blocks, run), where)
        _verify_row_pages(blocks.checked(), run, where)


def _verify_row_pages(blocks: Blocks, run: BlockEntry, where: str) -> None:
    if (index := run.row_pages) is None:
        return
    pages = list(blocks.row_pages([(run, number) for number in range(len(run.row_page_slots))]))
    found = [
        (row, key, ts, value)
        for number, page in enumerate(pages)
        for row, (key, ts, value) in enumerate(zip(page.keys, page.versions, page.values), page.first_row)
        if bisect_right(index.starts, row) == number == bisect_right(index.fences, key[index.shared_bytes :])
    ]
    rows = range(run.rows)
    if found != list(zip(rows, blocks.keys(run).keys(), blocks.versions(run).tolist(), blocks.row_values(run, rows))):
        raise CorruptionError(f"the row pages of {where} differ from its columns or from their index")


def _verify_run(run: BlockEntry, content: Content, where: str) -> None:
    if run.fences != fences_of(content.keys, run.shifts.get(KEYS_SLOT, ONE_PAGE)):
        raise CorruptionError(f"the entry of {where} has wrong bounds between its pages")
    for zone in run.zones:
        array: pa.Array = content.columns[zone.column]
        try:
            array.validate(full=True)
        except pa.ArrowInvalid as error:
            if not pa.types.is_time(array.type):  # Arrow refuses the time 24:00
                raise CorruptionError(f"column {zone.column.column_id} of {where}: {error}") from error
        if zone_of(zone.column, zone.slot, array, is_dictionary=zone.is_dictionary) != zone:
            raise CorruptionError(f"column {zone.column.column_id} of {where} lies outside of its zone")
