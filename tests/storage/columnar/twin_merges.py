"""Applies random changes to two engines, as block intents and as single versions, and compares them (rule 48)."""

import random
from itertools import pairwise

import pyarrow as pa
import pytest
from msgspec.structs import replace

from dsdb.storage import mvcc
from dsdb.storage.columnar import intent_rows
from dsdb.storage.columnar.blocks.block import Blocks
from dsdb.storage.columnar.blocks.block_rows import remove_chunks
from dsdb.storage.columnar.blocks.provisional import IntentRows, RowAction, encode_rows, keys_among, put_chunks
from dsdb.storage.columnar.caches.column_cache import ColumnCache
from dsdb.storage.columnar.caches.dead_spans import DeadSpans
from dsdb.storage.columnar.folding import merge_changes
from dsdb.storage.columnar.folding.fold import fold
from dsdb.storage.columnar.folding.maintenance import verify
from dsdb.storage.columnar.folding.merge_changes import BlockLimits, continues, merge_steps
from dsdb.storage.columnar.format.directory_entry import decode_entry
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
from dsdb.storage.versions import INTENT_SUFFIX, Intent, View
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


@small_pages()
def compare_cut_merges(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """Check that a merge that is cut and repeated writes the versions of single puts."""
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


@small_pages()
def compare_reads_of_block_intents(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """Check that the rows of block intents are read as single intents."""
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
