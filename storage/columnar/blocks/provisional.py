"""Provisional blocks: a transaction writes the chunks of a block before its commit.

    rows ─▶ encode_rows ─▶ entry, chunks ─▶ put_chunks: stored, but invisible ─┬─ commit, in an empty span: put_entry makes it a block
                                                                              ├─ commit, among other rows: `folding.merge_changes`
                                                                              └─ abort: remove_chunks

In an empty span, the chunks are stored where those of a normal block are (`directory_entry`).  Without an entry in the directory no read
finds them.  Among other rows they are stored under a longer key, and each row has a `RowAction`.

Invariants:
- `decode_provisional` compares sizes and checksums of the chunks with the entry before anything is written.
- In an empty span, a commit writes only the entry and the small chunk of timestamps, whatever the size of the block.
"""

import enum
from collections.abc import Sequence
from typing import NamedTuple

import msgspec
import numpy as np
import numpy.typing as npt
import pyarrow as pa

from dsdb.storage.columnar.blocks.block import BLOCK, INDEX, Blocks
from dsdb.storage.columnar.blocks.block_rows import Content, Places, encode_block, remove_chunks
from dsdb.storage.columnar.format.chunk import Chunk, encode_numbers
from dsdb.storage.columnar.format.directory_entry import (
    KEYS_SLOT,
    PAGE_STEP,
    VERSIONS_SLOT,
    BlockEntry,
    check_chunk,
    chunk_key,
    decode_entry,
    encode_entry,
    mark_of,
    rows_crc_of,
)
from dsdb.storage.columnar.format.key_run import KeyRun
from dsdb.storage.columnar.format.pages import concatenated, sealed
from dsdb.storage.encoding.references import referring_layout
from dsdb.storage.encoding.row_arrow import LayoutColumn, arrow_type
from dsdb.storage.encoding.row_codec import RowLayout
from dsdb.storage.engine.port import WriteBatch
from dsdb.storage.errors import CorruptionError
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp
from dsdb.storage.versions import Intent


class RowAction(enum.IntEnum):
    """What a row of a provisional block does to its key.  The numbers are stored."""

    PUT = 0
    INSERT = 1
    """As PUT, but the key must not exist."""
    DELETE = 2
    """The row's columns are meaningless."""
    NOTHING = 3
    """The row was left out, replaced by a later write, or rolled back."""


class IntentRows(NamedTuple):
    """The rows of a provisional block, as intents."""

    entry: BlockEntry
    """Its last key is the one under which the chunks are stored."""
    last_key: bytes
    keys: KeyRun
    actions: bytes
    """A `RowAction` for each row."""
    intent: Intent
    """The intent of each row, without its value."""

    def actions_of(self, rows: Places) -> npt.NDArray[np.uint8]:
        """Return the actions of some rows."""
        return np.frombuffer(self.actions, np.uint8)[rows]

    def live_rows(self, rows: Places | None = None) -> Places:
        """Return those of some rows, or of all, that do something."""
        rows = np.arange(len(self.actions)) if rows is None else rows
        return np.compress(self.actions_of(rows) != RowAction.NOTHING, rows)

    def find(self, keys: Sequence[bytes]) -> tuple[Places, Places]:
        """Return the positions in `keys` of those that have a live row, and these rows."""
        if len(keys) == 1:
            row = self.keys.row_of(keys[0])
            found = [] if row is None or self.actions[row] == RowAction.NOTHING else [row]
            return np.zeros(len(found), np.int64), np.array(found, np.int64)
        rows, is_there = self.keys.find(keys)
        places = np.flatnonzero(is_there)
        places = places[self.actions_of(rows[places]) != RowAction.NOTHING]
        return places, rows[places]

    def values(self, blocks: Blocks, rows: Places) -> list[bytes | None]:
        """Return the values of live rows; None for a deletion."""
        has_value = self.actions_of(rows) != RowAction.DELETE
        values = iter(blocks.row_values(self.entry, rows[has_value]))
        return [next(values) if is_there else None for is_there in has_value.tolist()]

    def singles(self, blocks: Blocks, rows: Places) -> list[Intent]:
        """Return the intents of live rows."""
        attempt, anchor, first_ts, ts, sequence, _, start_ts, *_ = msgspec.structs.astuple(self.intent)
        return [Intent(attempt, anchor, first_ts, ts, sequence, value, start_ts) for value in self.values(blocks, rows)]


def encode_rows(
    keys: Sequence[bytes], layout: RowLayout, columns: Sequence[pa.Array], *, in_pages: bool = True
) -> tuple[bytes, tuple[bytes, ...]]:
    """Encode rows as one block.  Returns its entry, and its chunks in the order of their slots.  The keys must ascend and be distinct.

    Rows that are only deleted need no columns.  The columns may be detached ones, without payloads (`reference_batches`).
    """
    rows = len(keys)
    zeros = np.zeros(rows, np.uint64)
    content = Content(keys, zeros, (layout,) if columns else (), zeros, dict(zip(layout.columns, columns)), ([], []))
    if len(columns) > len(layout.columns) and columns[-1].null_count < rows:
        layouts, places = (layout, referring_layout(layout)), np.asarray(columns[-1].is_valid()).astype(np.uint64)
        content = Content(keys, zeros, layouts, places, dict(zip(layouts[1].columns, columns)), ([], []))
    entry, chunks = encode_block(content, 0, in_pages=in_pages)
    return encode_entry(entry), tuple([chunks[slot] for slot in sorted(chunks)])


def decode_provisional(last_key: bytes, stored: bytes, chunks: Sequence[bytes]) -> BlockEntry:
    """Decode the entry of a provisional block, and check its chunks.  Raises CorruptionError."""
    entry = decode_entry(last_key, stored)
    marks = [entry.chunks[slot] for slot in sorted(entry.chunks)]
    is_plain = entry.rows > 0 and entry.history_rows == 0 and entry.max_ts == MIN_TIMESTAMP and VERSIONS_SLOT in entry.chunks
    if not is_plain or entry.runs or [mark_of(chunk) for chunk in chunks] != marks:
        raise CorruptionError("the chunks of a provisional block are not those that its entry names")
    return entry


def keys_among(entry: BlockEntry, chunks: Sequence[bytes]) -> KeyRun:
    """Decode the keys of a provisional block from its chunks.  Raises CorruptionError."""
    pages = [chunk for slot, chunk in zip(sorted(entry.chunks), chunks) if slot % PAGE_STEP == KEYS_SLOT]
    if not pages:
        raise CorruptionError("a provisional block has no keys")
    return KeyRun(pages)


def column_among(entry: BlockEntry, chunks: Sequence[bytes], column: LayoutColumn) -> pa.Array | None:
    """Decode a column of a provisional block from its chunks; None if it has no such column.  Raises CorruptionError."""
    own = [zone.slot for zone in entry.zones if zone.column == column]
    pages = [chunk for slot, chunk in zip(sorted(entry.chunks), chunks) if slot % PAGE_STEP in own]
    return Chunk(concatenated(pages), arrow_type(column)).array() if pages else None


def put_chunks(batch: WriteBatch, entry: BlockEntry, chunks: Sequence[bytes]) -> None:
    """Write the chunks of a provisional block."""
    for slot, chunk in zip(sorted(entry.chunks), chunks):
        batch.put(BLOCK, chunk_key(entry.last_key, slot), chunk)


def move_chunks(blocks: Blocks, batch: WriteBatch, entry: BlockEntry, to: BlockEntry) -> None:
    """Store the chunks of a provisional block under the last key of another entry.  Raises CorruptionError."""
    slots = sorted(entry.chunks)
    chunks = blocks.reader.multi_get(BLOCK, [chunk_key(entry.last_key, slot) for slot in slots])
    put_chunks(batch, to, [check_chunk(entry, slot, chunk, checks_sum=True) for slot, chunk in zip(slots, chunks)])
    remove_chunks(batch, entry)


def put_entry(batch: WriteBatch, entry: BlockEntry, ts: Timestamp) -> BlockEntry:
    """Commit a provisional block: write its entry, with `ts` as the timestamp of all rows.  Returns the entry."""
    versions = sealed(encode_numbers(np.full(entry.rows, ts, np.uint64)))
    marks = {**entry.chunks, VERSIONS_SLOT: mark_of(versions)}
    committed = msgspec.structs.replace(entry, max_ts=ts, min_ts=ts, rows_crc=rows_crc_of(marks), chunks=marks)
    batch.put(BLOCK, chunk_key(entry.last_key, VERSIONS_SLOT), versions)
    batch.put(INDEX, entry.last_key, encode_entry(committed))
    return committed
