"""Merging a block intent, and reading through one, give the same as single versions and single intents (rule 48)."""

import random
from itertools import pairwise
from unittest import mock

import pyarrow as pa
import pytest
from msgspec.structs import replace

from dsdb.storage import mvcc
from dsdb.storage.columnar import intent_rows
from dsdb.storage.columnar.blocks.block import Blocks
from dsdb.storage.columnar.blocks.block_rows import remove_chunks
from dsdb.storage.columnar.blocks.provisional import IntentRows, RowAction, encode_rows, keys_among, put_chunks
from dsdb.storage.columnar.blocks.runs import as_of
from dsdb.storage.columnar.caches.column_cache import ColumnCache
from dsdb.storage.columnar.caches.dead_spans import DeadSpans
from dsdb.storage.columnar.folding import merge_changes
from dsdb.storage.columnar.folding.fold import fold
from dsdb.storage.columnar.folding.maintenance import collect_garbage, verify
from dsdb.storage.columnar.folding.merge_changes import BlockLimits, continues, merge_steps
from dsdb.storage.columnar.format.directory_entry import PAGED_FORMAT, decode_entry
from dsdb.storage.columnar.intent_rows import RowsWithIntents
from dsdb.storage.columnar.rows import DeltaRows, FoldedRows
from dsdb.storage.columnar.scans.all_versions import plain_entries
from dsdb.storage.columnar.scans.with_intents import WithIntents
from dsdb.storage.datum import Kind
from dsdb.storage.encoding.row_codec import LayoutColumn, RowLayout, codec_for
from dsdb.storage.engine.memory import MemoryEngine
from dsdb.storage.engine.port import Family
from dsdb.storage.keys import Span, index_prefix, prefix_span
from dsdb.storage.timestamp import MAX_TIMESTAMP, Timestamp
from dsdb.storage.versions import INTENT_SUFFIX, Intent, IntentsFoundError, View
from tests.seeds import seeds
from tests.storage.merged_rows import merge_rows
from tests.storage.small_pages import small_pages

NUMBER, TEXT = LayoutColumn(column_id=1, kind=Kind.INT, width=8), LayoutColumn(column_id=2, kind=Kind.BYTES)
LAYOUTS = {
    1: RowLayout(layout_id=1, columns=(NUMBER,)),
    2: RowLayout(layout_id=2, columns=(NUMBER, TEXT)),
    3: RowLayout(layout_id=3, columns=(TEXT,)),
}
SPAN = prefix_span(index_prefix(1, 2, 1))
KEYS = [SPAN.start + b"%02d" % number for number in range(40)]
ATTEMPT = b"a" * 16
SEEDS = seeds(quick=12, long=80)


class Twins:
    """An engine with blocks and block intents, and one that gets the same as single versions and intents."""

    def __init__(self, seed: int) -> None:
        self.chance = random.Random(seed)
        self.engine, self.plain = MemoryEngine(), MemoryEngine()
        self.blocks = Blocks(self.engine, ColumnCache(), checks_sums=True)
        self.ts = Timestamp(1)

    def some_keys(self) -> list[bytes]:
        first, share = self.chance.randrange(len(KEYS)), self.chance.choice((0.1, 0.5, 1))
        return [KEYS[first], *[key for key in KEYS[first + 1 : first + self.chance.randint(1, 30)] if self.chance.random() < share]]

    def some_row(self, layout: RowLayout) -> list[object]:
        choices = {NUMBER: (None, self.chance.randrange(1000)), TEXT: (None, b"", self.chance.randbytes(3))}
        return [self.chance.choice(choices[column]) for column in layout.columns]

    def write_singly(self) -> None:
        self.ts = Timestamp(self.ts + 1)
        layout = self.chance.choice(list(LAYOUTS.values()))
        values = {key: None if self.chance.random() < 0.2 else codec_for(layout).encode(self.some_row(layout)) for key in self.some_keys()}
        for engine in (self.engine, self.plain):
            put_all(engine, values, self.ts)

    def fold(self, resolved: Timestamp) -> None:
        batch, start, rows_max = self.engine.new_batch(), self.chance.choice((None, *KEYS[::9])), self.chance.choice((3, 8, 50))
        fold(self.blocks, batch, SPAN, resolved, Timestamp(0), LAYOUTS, start=start, rows_max=rows_max)
        self.engine.write(batch)

    def lay_several(self, sequence: int) -> tuple[list[IntentRows], dict[bytes, bytes | None]]:
        """Lay block intents that continue each other."""
        keys, seed = self.some_keys(), self.chance.random()
        size = self.chance.choice((1, 4, len(keys)))
        laid = [self.lay(sequence, set(), keys[at : at + size], random.Random(seed)) for at in range(0, len(keys), size)]
        assert all(continues(first, second) for (first, _), (second, _) in pairwise(laid))
        return [intent for intent, _ in laid], {key: value for _, values in laid for key, value in values.items()}

    def lay(self, sequence: int, taken: set[bytes], keys=None, chance=None) -> tuple[IntentRows, dict[bytes, bytes | None]]:
        """Store the chunks of a block intent that leaves some keys out.  Return it, and the values of its live rows."""
        chance, keys = chance or self.chance, keys or self.some_keys()
        layout, kinds = chance.choice(list(LAYOUTS.values())), chance.choice(([RowAction.PUT], [RowAction.DELETE], list(RowAction)))
        actions, rows = [RowAction.NOTHING if key in taken else chance.choice(kinds) for key in keys], [self.some_row(layout) for _ in keys]
        types = [pa.int64() if column is NUMBER else pa.binary() for column in layout.columns if kinds != [RowAction.DELETE]]
        stored, chunks = encode_rows(keys, layout, [pa.array(values, kind) for values, kind in zip(zip(*rows), types)])
        entry = replace(decode_entry(keys[-1], stored), last_key=keys[-1] + b"\xff\xff%d." % sequence)
        batch = self.engine.new_batch()
        put_chunks(batch, entry, chunks)
        self.engine.write(batch)
        intent = Intent(ATTEMPT, keys[0], self.ts, self.ts, sequence, b"", self.ts)
        values = {
            key: None if action is RowAction.DELETE else codec_for(layout).encode(row)
            for key, action, row in zip(keys, actions, rows)
            if action is not RowAction.NOTHING
        }
        return IntentRows(entry, keys[-1], keys_among(entry, chunks), bytes(actions), intent), values

    def merge(self, intents: list[IntentRows], *, is_cut: bool) -> None:
        """Take the steps of a merge, or only the first ones."""
        limits = BlockLimits(self.chance.choice((1, 3, 100)), self.chance.choice((2, 8, 50)))
        for step in merge_steps(self.blocks, intents, self.ts, SPAN.end, limits, lambda size_bytes: size_bytes % 4 > 0):
            if step is not None:
                step(batch := self.engine.new_batch())
                self.engine.write(batch)
                if is_cut and self.chance.random() < 0.4:
                    return


def put_all(engine: MemoryEngine, values: dict[bytes, bytes | None], ts: Timestamp) -> None:
    batch = engine.new_batch()
    for key, value in values.items():
        mvcc.put(batch, key, ts, value)
    engine.write(batch)


def flat(chunks) -> list[tuple[bytes, bytes]]:
    return [pair for keys, values in chunks for pair in zip(keys, values)]


@pytest.mark.parametrize("seed", SEEDS)
@small_pages()
def test_a_merge_that_is_cut_and_repeated_writes_the_versions_of_single_puts(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    twins = Twins(seed)
    chance = twins.chance
    monkeypatch.setattr(merge_changes, "VERSIONS_AT_ONCE", 3)
    monkeypatch.setattr(merge_changes, "DENSE_PART", chance.choice((2, 16)))
    for number in range(8):
        if chance.random() < 0.5:
            twins.write_singly()
        for _ in range(chance.choice((0, 1, 4))):
            twins.fold(twins.ts)
        intents, values = twins.lay_several(number)
        twins.ts = Timestamp(twins.ts + 1)
        for _ in range(chance.choice((0, 1, 3))):
            twins.merge(intents, is_cut=True)
            # After a restart, the replica folds below the block intent until it merges again.
            twins.fold(Timestamp(twins.ts - 1))
        twins.merge(intents, is_cut=False)
        for intent in intents:
            remove_chunks(batch := twins.engine.new_batch(), intent.entry)
            twins.engine.write(batch)
        put_all(twins.plain, values, twins.ts)
        verify(twins.blocks, SPAN)
        assert flat(plain_entries(twins.blocks, SPAN, chunk_rows=7)) == flat(twins.plain.scan(Family.DELTA, *SPAN))
        for view in (View(twins.ts), View(Timestamp(chance.randint(1, twins.ts)))):
            assert FoldedRows(twins.blocks).get_many(KEYS, view) == DeltaRows(twins.plain).get_many(KEYS, view)
            assert flat(FoldedRows(twins.blocks).scan(SPAN, view)) == flat(DeltaRows(twins.plain).scan(SPAN, view))
    assert len(flat(twins.engine.scan(Family.BLOCK, *SPAN))) == sum(len(entry.all_slots()) for entry in twins.blocks.entries(SPAN))


@pytest.mark.parametrize("seed", SEEDS)
@small_pages()
def test_the_rows_of_block_intents_are_read_as_single_intents(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(intent_rows, "HIDDEN_MIN", seed % 3 * 4)
    twins, intents, taken = Twins(seed), list[IntentRows](), set[bytes]()
    chance = twins.chance
    for _ in range(4):
        twins.write_singly()
        twins.fold(Timestamp(twins.ts - chance.randrange(2)))
    for sequence in range(5, 5 + seed % 3):
        merged, values = twins.lay_several(sequence)
        twins.ts = Timestamp(twins.ts + 1)
        twins.merge(merged, is_cut=False)
        put_all(twins.plain, values, twins.ts)
    twins.ts = Timestamp(twins.ts + 1)
    for sequence in range(1, 5):
        intent, values = twins.lay(sequence, taken)
        is_single = chance.random() < 0.2
        intents += [] if is_single else [intent]
        taken |= set(values)
        for engine in (twins.plain, twins.engine)[: 1 + is_single]:
            batch = engine.new_batch()
            for key, value in values.items():
                mvcc.put_intents(batch, {key: replace(intent.intent, value=value)})
            engine.write(batch)
    reader = WithIntents(twins.blocks, intents)
    rows, plain = FoldedRows(Blocks(reader, ColumnCache())), DeltaRows(twins.plain)
    scanned = RowsWithIntents(Blocks(twins.engine, ColumnCache()), intents, DeadSpans(2))
    assert reader.multi_get(Family.DELTA, [key + INTENT_SUFFIX for key in KEYS]) == [
        twins.plain.get(Family.DELTA, key + INTENT_SUFFIX) for key in KEYS
    ]
    assert rows.newest(KEYS) == [mvcc.newest(twins.plain, key) for key in KEYS]
    views = [View(twins.ts, ATTEMPT, sequence=sequence) for sequence in (1, 3)] + [View(Timestamp(ts), ATTEMPT) for ts in (3, twins.ts)]
    views += [View(ts, committed={ATTEMPT: Timestamp(twins.ts + 1)}) for ts in (twins.ts, MAX_TIMESTAMP - 1)]
    for view in views:
        assert rows.get_many(KEYS, view) == plain.get_many(KEYS, view)
        for reverse in (False, True):
            span = Span(*sorted(key + chance.choice((b"", b"\x00")) for key in chance.sample(KEYS, 2)))
            found = rows.scan(span, view, reverse=reverse, chunk_rows=chance.choice((1, 5, 100)))
            assert flat(found) == (expected := flat(plain.scan(span, view, reverse=reverse)))
            for chunk_rows in (1, 5, 100):
                assert flat(scanned.scan(span, view, reverse=reverse, chunk_rows=chunk_rows)) == expected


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
