"""Adds `row_pages` to the runs of a block, and takes them away.

Invariants:
- Neither changes the result of a read, or the identity of a run, so its cached columns stay valid.
- One write batch has the pages of one run, whose size is bounded.

Not here: which runs get them (`column_cache.PageMisses`), and when (`dsdb.store.maintenance.folding`).
"""

from msgspec.structs import replace

from dsdb.storage.columnar.blocks.block import BLOCK, INDEX, Blocks
from dsdb.storage.columnar.format.directory_entry import BlockEntry, chunk_key, chunk_span, encode_entry
from dsdb.storage.columnar.format.row_pages import encode_row_pages
from dsdb.storage.engine.port import WriteBatch

ROWS_AT_ONCE = 4_096
"""Rows that are built in one call, which holds the GIL for about a millisecond at a time."""


def add_row_pages(blocks: Blocks, batch: WriteBatch, entry: BlockEntry) -> int:
    """Write row pages for the first run of a block that has none.  Returns their bytes; 0 if there is no such run.

    Raises CorruptionError.
    """
    run = next((run for run in entry.each_run if run.row_pages is None), None)
    if run is None:
        return 0
    blocks, rows = blocks.checked(), range(run.rows)
    values = [value for begin in rows[::ROWS_AT_ONCE] for value in blocks.row_values(run, rows[begin : begin + ROWS_AT_ONCE])]
    index, pages = encode_row_pages(run, blocks.keys(run).keys(), blocks.versions(run).tolist(), values)
    changed = replace(run, row_pages=index)
    batch.put_many(BLOCK, [chunk_key(run.last_key, slot) for slot in changed.row_page_slots], pages)
    if entry.runs:
        changed = replace(entry, runs=tuple([changed if each is run else each for each in entry.runs]))
    batch.put(INDEX, entry.last_key, encode_entry(changed))
    return index.size_bytes


def drop_row_pages(batch: WriteBatch, entry: BlockEntry) -> BlockEntry:
    """Remove the row pages of a block without reading them.  Returns its entry."""
    keys = [chunk_key(run.last_key, slot) for run in (*entry.each_run, *entry.past_runs) for slot in run.row_page_slots]
    if keys:
        batch.note_freed(BLOCK, *chunk_span(entry), entry.stored_bytes - entry.chunk_bytes)
        runs, past_runs = (tuple([replace(run, row_pages=None) for run in some]) for some in (entry.runs, entry.past_runs))
        entry = replace(entry, row_pages=None, runs=runs, past_runs=past_runs)
        batch.delete_many(BLOCK, keys)
        batch.put(INDEX, entry.last_key, encode_entry(entry))
    return entry
