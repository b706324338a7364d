"""Existing blocks are cut or removed to make room for a new block."""

import pyarrow as pa
import pytest

from dsdb.storage import mvcc
from dsdb.storage.columnar.blocks.block import Blocks
from dsdb.storage.columnar.blocks.provisional import encode_rows, put_chunks, put_entry
from dsdb.storage.columnar.folding.cut_blocks import BlockCutter
from dsdb.storage.columnar.folding.maintenance import verify
from dsdb.storage.columnar.format.directory_entry import chunk_key, decode_entry
from dsdb.storage.datum import Kind
from dsdb.storage.encoding.row_codec import LayoutColumn, RowLayout
from dsdb.storage.engine.memory import MemoryEngine
from dsdb.storage.engine.port import Family
from dsdb.storage.keys import Span, key_after
from dsdb.storage.timestamp import Timestamp

LAYOUT = RowLayout(layout_id=1, columns=(LayoutColumn(column_id=1, kind=Kind.INT, width=8),))
SPAN = Span(b"a", b"z")


def engine_with(*blocks: str) -> MemoryEngine:
    """Return an engine with one block for each string, whose letters are the keys."""
    engine = MemoryEngine()
    batch = engine.new_batch()
    for letters in blocks:
        keys = [letter.encode() for letter in letters]
        stored, chunks = encode_rows(keys, LAYOUT, [pa.array(range(len(keys)), pa.int64())])
        entry = decode_entry(keys[-1], stored)
        put_chunks(batch, entry, chunks)
        put_entry(batch, entry, Timestamp(5))
    engine.write(batch)
    return engine


def blocks_of(engine: MemoryEngine) -> list[str]:
    """Return the keys of each block, after checking that the blocks are valid and no other chunks exist."""
    blocks = Blocks(engine)
    verify(blocks, SPAN)
    entries = list(blocks.entries(SPAN))
    named = [chunk_key(entry.last_key, slot) for entry in entries for slot in sorted(entry.chunks)]
    assert [key for keys, _ in engine.scan(Family.BLOCK, b"", b"\xff") for key in keys] == named
    return [b"".join(blocks.keys(entry).keys()).decode() for entry in entries]


@pytest.mark.parametrize(
    ("bounds", "left"),
    [
        ("c", ["ab", "ce", "gi"]),
        ("cd", ["ab", "c", "e", "gi"]),
        ("dc", ["ab", "c", "e", "gi"]),
        ("bcdeh", ["a", "b", "c", "e", "g", "i"]),
        ("afg", ["abce", "gi"]),
    ],
)
def test_a_second_cut_in_a_batch_sees_the_first(bounds: str, left: list[str]) -> None:
    engine, cutter = engine_with("abce", "gi"), BlockCutter()
    batch = engine.new_batch()
    for bound in bounds:
        cutter.cut_at(Blocks(engine), batch, bound.encode())
    engine.write(batch)
    assert blocks_of(engine) == left


@pytest.mark.parametrize(
    ("first", "last", "left"),
    [("b", "c", ["a", "e", "gi"]), ("c", "h", ["ab", "i"]), ("a", "i", []), ("d", "d", ["abc", "e", "gi"]), ("f", "f", ["abce", "gi"])],
)
def test_blocks_are_cut_around_the_new_one(first: str, last: str, left: list[str]) -> None:
    engine, cutter = engine_with("abce", "gi"), BlockCutter()
    batch = engine.new_batch()
    has_changed = cutter.make_room(Blocks(engine), batch, first.encode(), last.encode())
    # A second call in the same batch has nothing to do.
    assert not cutter.make_room(Blocks(engine), batch, first.encode(), last.encode())
    engine.write(batch)
    assert blocks_of(engine) == left
    assert has_changed == (left != ["abce", "gi"])


def test_row_versions_in_the_span_are_removed_and_others_left() -> None:
    engine = engine_with()
    batch = engine.new_batch()
    for key in (b"b", b"c", b"d"):
        mvcc.put(batch, key, Timestamp(3), None)
    engine.write(batch)
    batch = engine.new_batch()
    assert BlockCutter().make_room(Blocks(engine), batch, b"c", b"c")
    engine.write(batch)
    assert [key[:1] for keys, _ in engine.scan(Family.DELTA, b"a", b"z") for key in keys] == [b"b", b"d"]
    assert not BlockCutter().make_room(Blocks(engine), engine.new_batch(), b"c", key_after(b"c"))
