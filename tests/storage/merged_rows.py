"""Writes rows to an engine as the commit of a block intent does."""

from collections.abc import Container, Sequence

import pyarrow as pa
from msgspec.structs import replace

from dsdb.storage.columnar.blocks.block import Blocks
from dsdb.storage.columnar.blocks.block_rows import remove_chunks
from dsdb.storage.columnar.blocks.provisional import IntentRows, RowAction, encode_rows, keys_among, put_chunks
from dsdb.storage.columnar.folding.merge_changes import BlockLimits, merge_steps
from dsdb.storage.columnar.format.directory_entry import decode_entry
from dsdb.storage.encoding.row_codec import RowLayout
from dsdb.storage.engine.port import Engine
from dsdb.storage.keys import KEY_MAX
from dsdb.storage.timestamp import Timestamp
from dsdb.storage.versions import Intent


def merge_rows(
    engine: Engine,
    blocks: Blocks,
    keys: list[bytes],
    layout: RowLayout,
    columns: Sequence[pa.Array],
    ts: Timestamp,
    limits: BlockLimits,
    deleted: Container[bytes] = (),
) -> int:
    """Lay, merge and remove a block intent.  Return the bytes that the merge wrote."""
    stored, chunks = encode_rows(keys, layout, columns, in_pages=limits.in_pages)
    entry = replace(decode_entry(keys[-1], stored), last_key=keys[-1] + b"\xff\xff")
    put_chunks(batch := engine.new_batch(), entry, chunks)
    engine.write(batch)
    actions = bytes([RowAction.DELETE if key in deleted else RowAction.PUT for key in keys])
    rows = IntentRows(entry, keys[-1], keys_among(entry, chunks), actions, Intent(b"a", keys[0], ts, ts, 1, b""))
    written = 0
    for step in filter(None, merge_steps(blocks, [rows], ts, KEY_MAX, limits)):
        step(batch := engine.new_batch())
        written += batch.size_bytes
        engine.write(batch)
    remove_chunks(batch := engine.new_batch(), entry)
    engine.write(batch)
    return written
