"""Merging a block intent, and reading through one, give the same as single versions and single intents (rule 48)."""

import random
from unittest import mock

import pyarrow as pa
import pytest
from msgspec.structs import replace

from dsdb.storage import mvcc
from dsdb.storage.columnar.blocks.block import Blocks
from dsdb.storage.columnar.blocks.provisional import IntentRows, RowAction, encode_rows, keys_among
from dsdb.storage.columnar.blocks.runs import as_of
from dsdb.storage.columnar.caches.column_cache import ColumnCache
from dsdb.storage.columnar.folding.maintenance import collect_garbage, verify
from dsdb.storage.columnar.folding.merge_changes import BlockLimits
from dsdb.storage.columnar.format.directory_entry import PAGED_FORMAT, decode_entry
from dsdb.storage.columnar.intent_rows import RowsWithIntents
from dsdb.storage.columnar.scans.all_versions import plain_entries
from dsdb.storage.encoding.row_codec import codec_for
from dsdb.storage.engine.memory import MemoryEngine
from dsdb.storage.engine.port import Family
from dsdb.storage.timestamp import Timestamp
from dsdb.storage.versions import Intent, IntentsFoundError, View
from tests.seeds import seeds
from tests.storage.columnar.twin_merges import (
    ATTEMPT,
    KEYS,
    LAYOUTS,
    SPAN,
    Twins,
    compare_cut_merges,
    compare_reads_of_block_intents,
    flat,
    put_all,
)
from tests.storage.merged_rows import merge_rows
from tests.storage.small_pages import small_pages

SEEDS = seeds(quick=12, long=80)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_merge_that_is_cut_and_repeated_writes_the_versions_of_single_puts(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    compare_cut_merges(seed, monkeypatch)


@pytest.mark.parametrize("seed", SEEDS)
def test_the_rows_of_block_intents_are_read_as_single_intents(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    compare_reads_of_block_intents(seed, monkeypatch)


@pytest.mark.parametrize("reverse", [False, True])
def test_a_scan_returns_the_rows_of_block_intents_before_a_foreign_intent(reverse: bool) -> None:
    twins = Twins(1)
    intent, values = next(laid for number in range(99) if all((laid := twins.lay(number, set(), KEYS[::2]))[1].values()))
    batch = twins.engine.new_batch()
    mvcc.put_intents(batch, {KEYS[21]: replace(intent.intent, attempt_id=b"b" * 16)})
    twins.engine.write(batch)
    found: list[bytes] = []
    with pytest.raises(IntentsFoundError):  # noqa: PT012
        for keys, _ in RowsWithIntents(twins.blocks, [intent]).scan(SPAN, View(twins.ts, ATTEMPT), reverse=reverse):
            found += keys
    assert found == sorted([key for key in values if (key > KEYS[21]) == reverse], reverse=reverse)


@pytest.mark.parametrize("reverse", [False, True])
def test_a_scan_builds_no_rows_that_a_block_intent_deletes(reverse: bool) -> None:
    engine, keys = MemoryEngine(), [SPAN.start + b"%04d" % number for number in range(3_000)]
    blocks, ts = Blocks(engine, ColumnCache()), Timestamp(2)
    merge_rows(engine, blocks, keys, LAYOUTS[1], [pa.array(range(3_000))], Timestamp(1), BlockLimits(2_048, 16_384))
    stored, chunks = encode_rows(keys[:1_400] + keys[1_600:], LAYOUTS[1], [])
    entry, intent = decode_entry(keys[-1], stored), Intent(ATTEMPT, keys[0], ts, ts, 1, b"", ts)
    rows = RowsWithIntents(blocks, [IntentRows(entry, keys[-1], keys_among(entry, chunks), bytes([RowAction.DELETE]) * 2_800, intent)])
    with mock.patch.object(Blocks, "row_values", autospec=True, side_effect=Blocks.row_values) as built:
        assert rows.first_rows(SPAN, View(ts, ATTEMPT), reverse, 1, 1 << 20, False)[0] == (keys[1_599 if reverse else 1_400],)
    assert sum(len(call.args[2]) for call in built.call_args_list) <= 2


@pytest.mark.parametrize(("text_bytes", "is_rewritten"), [(0, True), (100, False)])
def test_a_block_of_narrow_rows_is_rewritten_for_fewer_changes(text_bytes: int, is_rewritten: bool) -> None:
    engine, chance = MemoryEngine(), random.Random(1)
    for ts, numbers in enumerate((range(0, 8_192, 2), range(1, 8_192, 50)), start=1):
        keys = [SPAN.start + b"%04d" % number for number in numbers]
        columns = [pa.array([chance.randbytes(text_bytes) for _ in keys], pa.binary())]
        merge_rows(engine, Blocks(engine), keys, LAYOUTS[3], columns, Timestamp(ts), BlockLimits(2_048, 16_384, in_pages=False))
    assert (engine.first(Family.DELTA, *SPAN) is None) == is_rewritten


def test_scattered_changes_cost_their_own_size_and_leave_nothing_after_collection() -> None:
    engine, chance, limits = MemoryEngine(), random.Random(1), BlockLimits(2_048, 16_384)
    keys, blocks = [SPAN.start + b"%04d" % number for number in range(3_000)], Blocks(engine, ColumnCache())

    def merge(some: list[bytes], ts: int, deleted: set[bytes]) -> int:
        columns = [pa.array([chance.randbytes(50) for _ in some], pa.binary())]
        return merge_rows(engine, blocks, some, LAYOUTS[3], columns, Timestamp(ts), limits, deleted)

    loaded, updated, deleted = merge(keys, 1, set()), merge(keys[1::10], 2, set()), merge(keys[::3], 3, set(keys))
    [entry] = blocks.entries(SPAN)
    assert (updated < loaded / 8, deleted < loaded / 50, entry.format > PAGED_FORMAT) == (True,) * 3
    assert (as_of(entry, Timestamp(2)).max_ts, as_of(entry, Timestamp(2)).rows) == (2, 3_000)
    batch = engine.new_batch()
    assert collect_garbage(blocks, batch, SPAN, Timestamp(3), blocks_max=1)[0] == 2_300
    engine.write(batch)
    [entry] = blocks.entries(SPAN)
    assert (entry.rows, entry.history_rows, entry.format, verify(blocks, SPAN)) == (2_000, 0, PAGED_FORMAT, 1)
    assert entry.stored_bytes < 0.7 * loaded


@small_pages()
def test_a_commit_merges_its_second_block_intent_after_another_has_deleted_rows_of_its_first() -> None:
    engine, plain = MemoryEngine(), MemoryEngine()
    blocks = Blocks(engine, ColumnCache())
    for ts, keys, deleted in ((1, KEYS, ()), (2, KEYS[:10], ()), (3, KEYS[:5], KEYS), (2, KEYS[20:30], ())):
        merge_rows(engine, blocks, keys, LAYOUTS[1], [pa.array([ts] * len(keys))], Timestamp(ts), BlockLimits(1, 50), deleted)
        put_all(plain, dict.fromkeys(keys, None if deleted else codec_for(LAYOUTS[1]).encode([ts])), Timestamp(ts))
    assert verify(blocks, SPAN) == 1
    assert flat(plain_entries(blocks, SPAN, chunk_rows=7)) == flat(plain.scan(Family.DELTA, *SPAN))


@small_pages()
def test_blocks_whose_endings_have_other_rows_share_nothing_in_a_cache() -> None:
    """A Raft snapshot brings the blocks of a replica that has merged differently."""
    cache = ColumnCache()
    for deleted in (KEYS[:10], KEYS[10:20]):
        blocks = Blocks(engine := MemoryEngine(), cache)
        for ts, keys, gone in ((1, KEYS, ()), (2, deleted, deleted)):
            merge_rows(engine, Blocks(engine), keys, LAYOUTS[1], [pa.array([ts] * len(keys))], Timestamp(ts), BlockLimits(1, 50), gone)
        [entry] = blocks.entries(SPAN)
        assert blocks.keys(entry).keys() == [key for key in KEYS if key not in deleted]
