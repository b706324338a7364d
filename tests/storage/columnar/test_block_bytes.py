"""Blocks, and the steps that write them, are bounded in bytes whatever the size of their rows."""

import random

import pyarrow as pa
import pytest

from dsdb.storage.columnar.blocks import block_rows
from dsdb.storage.columnar.blocks.block import Blocks
from dsdb.storage.columnar.blocks.block_rows import EMPTY, FreshRow, content_of, write_contents
from dsdb.storage.columnar.folding import merge_changes
from dsdb.storage.encoding.row_codec import codec_for
from dsdb.storage.engine.memory import MemoryEngine
from dsdb.storage.engine.port import Family
from dsdb.storage.timestamp import Timestamp
from dsdb.storage.versions import VALUE, version_suffix
from tests.storage.columnar.byte_rows import LAYOUT, SPAN
from tests.storage.merged_rows import merge_rows

KEYS, TS = [SPAN.start + bytes([number]) for number in range(200)], Timestamp(5)
TEXTS = [random.Random(number).randbytes(2_000 if number < 40 else 1) for number in range(200)]


@pytest.mark.parametrize("is_history", [False, True])
def test_large_rows_that_lie_together_are_divided(monkeypatch: pytest.MonkeyPatch, is_history: bool) -> None:
    monkeypatch.setattr(block_rows, "BLOCK_BYTES_MAX", 10_000)
    rows = [FreshRow(key, TS, codec_for(LAYOUT).encode([text])) for key, text in zip(KEYS, TEXTS)]
    history = [row.key + version_suffix(TS) for row in rows], [VALUE + row.value for row in rows]
    content = EMPTY._replace(history=history) if is_history else content_of(rows, {1: LAYOUT})
    entries = write_contents(MemoryEngine().new_batch(), content, 0, in_pages=True)
    assert sum(entry.rows + entry.history_rows for entry in entries) == len(rows)
    assert max(entry.stored_bytes for entry in entries) < (21_000 if is_history else 11_000)


def test_few_large_rows_of_a_block_intent_become_a_block(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(merge_changes, "STEP_BYTES", 10_000)
    engine = MemoryEngine()
    merge_rows(engine, Blocks(engine), KEYS[:10], LAYOUT, [pa.array(TEXTS[:10])], TS, merge_changes.BlockLimits(2_048, 16_384))
    assert [entry.rows for entry in Blocks(engine).entries(SPAN)] == [10]
    assert engine.first(Family.DELTA, *SPAN) is None
