"""The content of a block in memory.  It is read, changed, and written as one or several new blocks.

    entry ─▶ read_content ─▶ Content ─▶ with_rows or cut_content ─▶ write_contents ─▶ entries and chunks in a write batch

A block may have rows of several layouts.  It then has a column for each distinct column of any layout, with NULL where a row's layout lacks
it, and stores the layout of each row.  So the original value of each row can be rebuilt, byte by byte.

Invariants:
- The keys of current rows ascend and are distinct.  The history has the order of DELTA.  All folded versions of a key are in one block.
- Reading a written block returns the same content.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Mapping, Sequence
from typing import NamedTuple

import msgspec
import numpy as np
import numpy.typing as npt
import pyarrow as pa

from dsdb.storage.columnar.blocks.block import BLOCK, INDEX, Blocks
from dsdb.storage.columnar.format.chunk import Chunk, encode_chunk, encode_numbers
from dsdb.storage.columnar.format.directory_entry import (
    FIRST_COLUMN_SLOT,
    FIRST_FORMAT,
    HISTORY_SLOT,
    KEYS_SLOT,
    LAYOUTS_SLOT,
    PAGE_STEP,
    PAGED_FORMAT,
    VERSIONS_SLOT,
    BlockEntry,
    Zone,
    chunk_key,
    chunk_span,
    encode_entry,
    mark_of,
    rows_crc_of,
    zone_of,
)
from dsdb.storage.columnar.format.history import History, appended, decode_history, encode_history, joined, plain_bytes
from dsdb.storage.columnar.format.key_run import encode_keys, fences_of
from dsdb.storage.columnar.format.packed_keys import PackedKeys
from dsdb.storage.columnar.format.pages import Encoding, Paged, paged
from dsdb.storage.datum import Kind
from dsdb.storage.encoding.row_arrow import LayoutColumn, arrow_type
from dsdb.storage.encoding.row_codec import RowLayout, decode_batches
from dsdb.storage.encoding.row_head import LAYOUT_ID_BYTES
from dsdb.storage.engine.port import WriteBatch
from dsdb.storage.timestamp import Timestamp
from dsdb.storage.versions import SUFFIX_BYTES, TOMBSTONE, suffix_of, suffix_ts, user_key_of

BLOCK_ROWS_MAX = 16_384
BLOCK_BYTES_MAX = 8 << 20
"""Limit of a block's Arrow data, so that reading or writing it holds the GIL for far less than 20 ms."""
HISTORY_TIMES = 2
"""A block's history may have so many times more bytes.  Each update of all its rows adds a copy of them."""

Places = npt.NDArray[np.int64]


class Content(NamedTuple):
    """The content of a block."""

    keys: Sequence[bytes]
    versions: npt.NDArray[np.uint64]
    layouts: tuple[RowLayout, ...]
    layout_places: npt.NDArray[np.uint64]
    """For each row, the position of its layout in `layouts`."""
    columns: Mapping[LayoutColumn, pa.Array]
    history: History

    @property
    def arrow_bytes(self) -> int:
        """Size of the columns."""
        return sum(array.nbytes for array in self.columns.values())


class FreshRow(NamedTuple):
    """A new current row."""

    key: bytes
    ts: Timestamp
    value: bytes


EMPTY = Content([], np.zeros(0, np.uint64), (), np.zeros(0, np.uint64), {}, ([], []))


def read_content(blocks: Blocks, entry: BlockEntry, *, with_history: bool = True) -> Content:
    """Read a whole block."""
    history = blocks.history(entry) if with_history else EMPTY.history
    if not entry.rows:
        return EMPTY._replace(history=history)
    if entry.runs:
        return in_key_order([_live_part(blocks, run) for run in entry.runs])._replace(history=history)
    columns = blocks.arrays(entry)
    return Content(blocks.keys(entry).packed(), blocks.versions(entry), entry.layouts, blocks.layout_places(entry), columns, history)


def _live_part(blocks: Blocks, run: BlockEntry) -> Content:
    content = read_content(blocks, run, with_history=False)
    return with_rows(content, blocks.ended(run).live, EMPTY, np.zeros(0, np.int64)) if run.endings else content


def layout_id_of(value: bytes) -> int:
    """Return the layout id of a row value; −1 if the value is too short."""
    return int.from_bytes(value[:LAYOUT_ID_BYTES], "little") if len(value) >= LAYOUT_ID_BYTES else -1


# ---- Changing -----------------------------------------------------------------------------------------------------------------------


def with_rows(content: Content, kept: Places, fresh: Content, places: Places) -> Content:
    """Return a content with only the rows `kept` (ascending positions), with the rows of another one, and without history.

    places: for each new row, the number of old rows with a lower key.
    """
    if not len(kept):
        return fresh
    order = np.argsort(np.concatenate([kept * 2 + 1, places * 2]), kind="stable")
    at = np.concatenate([kept, len(content.keys) + np.arange(len(fresh.keys))])[order]
    present = np.flatnonzero(np.bincount(content.layout_places[kept].astype(np.int64))).tolist()
    layouts = distinct_layouts([*(content.layouts[place] for place in present), *fresh.layouts])
    return _taken((content, fresh), PackedKeys.joined((content.keys, fresh.keys)), layouts, at)


def in_key_order(contents: Sequence[Content]) -> Content:
    """Merge the rows of contents that have no key in common."""
    if len(contents) == 1:
        return contents[0]
    keys = PackedKeys.joined([content.keys for content in contents])
    return _taken(contents, keys, distinct_layouts([layout for content in contents for layout in content.layouts]), keys.merge_order())


def _taken(contents: Sequence[Content], keys: PackedKeys, layouts: tuple[RowLayout, ...], at: Places) -> Content:
    """Return some rows of the concatenation of contents.  keys: of all rows; layouts: of the chosen ones."""
    chosen = pa.array(at)
    columns = {column: pa.concat_arrays([_column_of(each, column) for each in contents]).take(chosen) for column in _columns_of(layouts)}
    places = np.concatenate([_places_in(layouts, each) for each in contents])[at] if len(layouts) > 1 else np.zeros(len(at), np.uint64)
    versions = np.concatenate([each.versions for each in contents])[at]
    return Content(PackedKeys(keys.array.take(chosen)), versions, layouts, places, columns, ([], []))


def content_of(rows: Sequence[FreshRow], layouts: Mapping[int, RowLayout]) -> Content:
    """Decode rows, in key order."""
    ids = [layout_id_of(row.value) for row in rows]
    used = distinct_layouts([layouts[layout_id] for layout_id in dict.fromkeys(ids)])
    by_id = {layout.layout_id: place for place, layout in enumerate(used)}
    decoded = _decoded(rows, ids, layouts)
    return Content(
        [row.key for row in rows],
        np.fromiter([row.ts for row in rows], np.uint64, len(rows)),
        used,
        np.fromiter(map(by_id.__getitem__, ids), np.uint64, len(ids)),
        {column: decoded[column] for column in _columns_of(used)},
        ([], []),
    )


def distinct_layouts(layouts: Sequence[RowLayout]) -> tuple[RowLayout, ...]:
    """Return the distinct layouts, by id."""
    by_id = {layout.layout_id: layout for layout in layouts}
    return tuple(by_id[layout_id] for layout_id in sorted(by_id))


def _columns_of(layouts: Sequence[RowLayout]) -> list[LayoutColumn]:
    """Return the distinct columns of layouts, by id."""
    return sorted(dict.fromkeys(column for layout in layouts for column in layout.columns), key=lambda column: column.column_id)


def _column_of(content: Content, column: LayoutColumn) -> pa.Array:
    return content.columns[column] if column in content.columns else pa.nulls(len(content.keys), arrow_type(column))


def _places_in(layouts: Sequence[RowLayout], content: Content) -> npt.NDArray[np.uint64]:
    """Return the position of each row's layout among other layouts; any number for a row whose layout is not there."""
    by_id = {layout.layout_id: place for place, layout in enumerate(layouts)}
    places = np.array([by_id.get(layout.layout_id, 0) for layout in content.layouts], np.uint64)
    return places[content.layout_places.astype(np.int64)]


def _decoded(fresh: Sequence[FreshRow], ids: Sequence[int], layouts: Mapping[int, RowLayout]) -> dict[LayoutColumn, pa.Array]:
    """Decode rows of several layouts.  Returns the distinct columns of all layouts, with NULL where a row's layout lacks one."""
    if not fresh:
        return {}
    of_ids = np.array(ids, np.int64)
    parts: dict[LayoutColumn, list[pa.Array]] = {}
    groups = [(layout_id, np.flatnonzero(of_ids == layout_id)) for layout_id in dict.fromkeys(ids)]
    distinct = dict.fromkeys(column for layout_id, _ in groups for column in layouts[layout_id].columns)
    for layout_id, rows in groups:
        layout = layouts[layout_id]
        batch = decode_batches([fresh[row].value for row in rows.tolist()], {layout_id: layout}, layout.columns)
        own = dict(zip(layout.columns, batch.columns))
        for column in distinct:
            parts.setdefault(column, []).append(own[column] if column in own else pa.nulls(len(rows), arrow_type(column)))
    if len(groups) == 1:
        return {column: arrays[0] for column, arrays in parts.items()}
    back = pa.array(np.argsort(np.concatenate([rows for _, rows in groups])))
    return {column: pa.concat_arrays(arrays).take(back) for column, arrays in parts.items()}


def part_of(content: Content, start: int, end: int, history: History) -> Content:
    """Return the rows from `start` to `end`, with another history."""
    return Content(
        content.keys[start:end],
        content.versions[start:end],
        content.layouts,
        content.layout_places[start:end],
        {column: array.slice(start, end - start) for column, array in content.columns.items()},
        history,
    )


def cut_content(content: Content, bound: bytes) -> tuple[Content, Content]:
    """Return the content below a key, and the rest."""
    row = bisect_left(content.keys, bound)
    keys, values = content.history
    at = bisect_left(keys, bound, key=user_key_of)
    return (
        part_of(content, 0, row, (keys[:at], values[:at])),
        part_of(content, row, len(content.keys), (keys[at:], values[at:])),
    )


# ---- Writing ------------------------------------------------------------------------------------------------------------------------


def write_contents(
    batch: WriteBatch, content: Content, generation: int, *, in_pages: bool, rows_max: int = BLOCK_ROWS_MAX
) -> list[BlockEntry]:
    """Write a content as blocks of about equal size, or none if it is empty.  Returns their entries."""
    if (bound := _history_cut(content.history, rows_max)) is not None:
        halves = cut_content(content, bound)
        return [entry for half in halves for entry in write_contents(batch, half, generation, in_pages=in_pages, rows_max=rows_max)]
    rows = len(content.keys)
    count = _blocks_needed(content, rows_max)
    entries, done = [], 0
    keys, values = content.history
    for number in range(count):
        start, end = number * rows // count, (number + 1) * rows // count
        # The history between two blocks goes to the second one, and the history after all rows to the last one.
        at = len(keys) if number == count - 1 else bisect_right(keys, content.keys[end - 1], key=user_key_of)
        piece = part_of(content, start, end, (keys[done:at], values[done:at]))
        done = at
        if count > 1 and piece.arrow_bytes > BLOCK_BYTES_MAX:
            # Its rows are larger than the others.
            entries += write_contents(batch, piece, generation, in_pages=in_pages, rows_max=rows_max)
        elif piece.keys or piece.history[0]:
            entries.append(_put_block(batch, *encode_block(piece, generation, in_pages=in_pages)))
    return entries


def _history_cut(history: History, rows_max: int) -> bytes | None:
    """Return the key at which to halve a history with too many deleted rows or bytes; None if it fits, or belongs to one key.

    Otherwise the last block of a queue would take its whole history, and each fold would rewrite it.
    """
    keys, values = history
    if sum(map(len, values)) > HISTORY_TIMES * BLOCK_BYTES_MAX:
        distinct = list(dict.fromkeys(map(user_key_of, keys)))
        return distinct[len(distinct) // 2] if len(distinct) > 1 else None
    if values.count(TOMBSTONE) <= rows_max // 2:
        return None
    deleted = list(dict.fromkeys(user_key_of(key) for key, stored in zip(keys, values) if stored == TOMBSTONE))
    return deleted[len(deleted) // 2] if len(deleted) > max(rows_max // 2, 1) else None


def _blocks_needed(content: Content, rows_max: int, more_history_bytes: int = 0) -> int:
    rows, history_bytes = len(content.keys), sum(map(len, content.history[1])) + more_history_bytes
    size = max(content.arrow_bytes, history_bytes // HISTORY_TIMES)
    return max(min(max(-(-rows // rows_max), -(-size // BLOCK_BYTES_MAX)), rows), 1)


def replace_block(
    blocks: Blocks, batch: WriteBatch, old: BlockEntry, content: Content, rows_max: int, *, in_pages: bool
) -> list[BlockEntry]:
    """Replace a block's rows by those of a content, and add the content's history to its stored one.  Returns the new entries.

    The content must have the versions of the block's ended rows.
    """
    earlier = blocks.stored_history(old) if HISTORY_SLOT in old.chunks else None
    remove_block(batch, old)
    if earlier is None or _blocks_needed(content, rows_max, plain_bytes(earlier)) > 1:
        history = content.history if earlier is None else joined([decode_history(earlier), content.history])
        return write_contents(batch, content._replace(history=history), old.generation + 1, in_pages=in_pages, rows_max=rows_max)
    new, chunks = encode_block(content, old.generation + 1, in_pages=in_pages)
    chunks[HISTORY_SLOT] = appended(earlier, chunks[HISTORY_SLOT]) if new.history_rows else earlier
    entry = msgspec.structs.replace(
        new,
        first_key=min(old.first_key, new.first_key),
        last_key=max(old.last_key, new.last_key),
        history_rows=old.stored_history_rows + new.history_rows,
        max_ts=max(old.max_ts, new.max_ts),
        chunks=dict(sorted({**new.chunks, HISTORY_SLOT: mark_of(chunks[HISTORY_SLOT])}.items())),
    )
    return [_put_block(batch, entry, chunks)]


def encode_block(content: Content, generation: int, *, in_pages: bool) -> tuple[BlockEntry, dict[int, bytes]]:
    """Encode a content as a block.  Returns its entry, and its pages by slot.  in_pages: all nodes can read pages."""
    history_keys = content.history[0]
    bounds = [key[:-SUFFIX_BYTES] for key in (*history_keys[:1], *history_keys[-1:])]
    bounds += [content.keys[0], content.keys[-1]] if content.keys else []
    rows = len(content.keys)
    encoded, zones = _encode_rows(content, in_pages) if rows else ({}, [])
    chunks = {slot + number * PAGE_STEP: page for slot, chunk in encoded.items() for number, page in enumerate(chunk.pages)}
    if history_keys:
        chunks[HISTORY_SLOT] = encode_history(content.history)
    marks = {slot: mark_of(chunks[slot]) for slot in sorted(chunks)}
    slots = {zone.column: zone.slot for zone in zones}
    entry = BlockEntry(
        format=PAGED_FORMAT if in_pages else FIRST_FORMAT,
        generation=generation,
        first_key=min(bounds),
        last_key=max(bounds),
        rows=rows,
        history_rows=len(history_keys),
        max_ts=newest_of(content),
        min_ts=Timestamp(int(content.versions.min())) if rows else Timestamp(0),
        layouts=content.layouts if rows else (),
        layout_slots=tuple(tuple(slots[column] for column in layout.columns) for layout in content.layouts) if rows else (),
        zones=tuple(zones),
        rows_crc=rows_crc_of(marks),
        chunks=marks,
        shifts={slot: chunk.shift for slot, chunk in encoded.items() if len(chunk.pages) > 1},
        fences=fences_of(content.keys, encoded[KEYS_SLOT].shift) if rows else (),
    )
    return entry, chunks


def _encode_rows(content: Content, in_pages: bool) -> tuple[dict[int, Paged], list[Zone]]:
    """Return the chunks of the current rows by slot, and the zones."""
    plains, zones = {VERSIONS_SLOT: encode_numbers(content.versions)}, []
    if len(content.layouts) > 1:
        plains[LAYOUTS_SLOT] = encode_numbers(content.layout_places)
    for slot, (column, array) in enumerate(content.columns.items(), FIRST_COLUMN_SLOT):
        plain = plains[slot] = encode_chunk(array)
        is_dictionary = plain.encoding is Encoding.DICTIONARY and column.kind is not Kind.ARRAY
        distinct = Chunk(plain, array.type).distinct if is_dictionary and not array.null_count else None
        zones.append(zone_of(column, slot, array, is_dictionary=is_dictionary, distinct=distinct))
    chunks = {slot: paged(plain, in_pages=in_pages) for slot, plain in plains.items()}
    return {KEYS_SLOT: encode_keys(content.keys, in_pages=in_pages), **chunks}, zones


def _put_block(batch: WriteBatch, entry: BlockEntry, chunks: Mapping[int, bytes]) -> BlockEntry:
    for slot in sorted(chunks):
        batch.put(BLOCK, chunk_key(entry.last_key, slot), chunks[slot])
    batch.put(INDEX, entry.last_key, encode_entry(entry))
    return entry


def newest_of(content: Content) -> Timestamp:
    """Return the newest timestamp of all versions, including the history."""
    newest = int(content.versions.max()) if len(content.versions) else 0
    return Timestamp(max([newest, *(suffix_ts(suffix) for suffix in (min(map(suffix_of, content.history[0]), default=b"\xff" * 8),))]))


def remove_block(batch: WriteBatch, entry: BlockEntry) -> None:
    """Remove a block's entry and chunks.  Call this before its replacement is written to the same batch."""
    batch.delete(INDEX, entry.last_key)
    remove_chunks(batch, entry)


def remove_chunks(batch: WriteBatch, entry: BlockEntry) -> None:
    """Remove the chunks of a block, a run or a provisional block."""
    for owner, slot in entry.all_slots():
        batch.delete(BLOCK, chunk_key(owner.last_key, slot))
    batch.note_freed(BLOCK, *chunk_span(entry), entry.stored_bytes)
