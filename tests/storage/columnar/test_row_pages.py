"""A read of wide rows loads one page for each, and the pages come and go with their runs."""

import random
from collections.abc import Sequence

import pyarrow as pa
import pytest

from dsdb.storage.columnar.blocks.block import BLOCK, Blocks
from dsdb.storage.columnar.caches.column_cache import ColumnCache
from dsdb.storage.columnar.folding import maintenance
from dsdb.storage.columnar.folding.merge_changes import BlockLimits
from dsdb.storage.columnar.folding.row_copies import add_row_pages
from dsdb.storage.columnar.format import row_pages
from dsdb.storage.columnar.format.directory_entry import chunk_key
from dsdb.storage.columnar.rows import FoldedRows
from dsdb.storage.columnar.scans.all_versions import plain_entries
from dsdb.storage.datum import Kind
from dsdb.storage.encoding.row_codec import LayoutColumn, RowLayout, codec_for
from dsdb.storage.engine.memory import MemoryEngine
from dsdb.storage.engine.port import Family
from dsdb.storage.errors import CorruptionError
from dsdb.storage.keys import Span, index_prefix, prefix_span
from dsdb.storage.timestamp import Timestamp
from dsdb.storage.versions import View
from dsdb.store.maintenance.salvage import _drop_damaged_blocks
from tests.storage.merged_rows import merge_rows

SPAN, NOW = prefix_span(index_prefix(1, 2, 1)), View(Timestamp(1_000))


class Table(MemoryEngine):
    """Two blocks with random keys.  `calls` has the number of pages of each read."""

    def __init__(self, columns: int = 40) -> None:
        super().__init__()
        self.layout = RowLayout(layout_id=1, columns=tuple(LayoutColumn(column_id=at, kind=Kind.INT) for at in range(columns)))
        self.rows, self.calls, self.chance, self.ts = dict[bytes, bytes](), list[int](), random.Random(1), 0
        self.insert(2_000)
        self.keys = sorted(self.rows)

    def get(self, family: Family, key: bytes) -> bytes | None:
        return self.multi_get(family, [key])[0]

    def multi_get(self, family: Family, keys: Sequence[bytes]) -> list[bytes | None]:
        self.calls.append(len(keys))
        return [MemoryEngine.get(self, family, key) for key in keys]

    def insert(self, count: int) -> None:
        self.change(sorted(SPAN.start + self.chance.randbytes(16) for _ in range(count)))

    def change(self, keys: list[bytes]) -> None:
        numbers, width = [self.chance.getrandbits(60) for _ in keys], len(self.layout.columns)
        self.rows.update(zip(keys, map(codec_for(self.layout).encode, zip(*[numbers] * width))))
        self.ts += 1
        merge_rows(self, Blocks(self), keys, self.layout, [pa.array(numbers)] * width, Timestamp(self.ts), BlockLimits(500, 1_000))

    def copied(self) -> "Table":
        for key in [entry.last_key for entry in Blocks(self).entries(SPAN)]:
            while add_row_pages(Blocks(self), batch := self.new_batch(), Blocks(self).entry_at(key)):
                self.write(batch)
        return self

    def read(self, keys: Sequence[bytes], cache: ColumnCache | None = None) -> list[int]:
        self.calls = []
        assert FoldedRows(Blocks(self, cache or ColumnCache())).get_many(keys, NOW) == list(map(self.rows.get, keys))
        return self.calls


def test_a_batch_of_keys_costs_one_call_and_at_most_one_page_for_each() -> None:
    table = Table()
    assert sum(table.read(table.keys[:1])) > 40
    assert table.copied().read(table.keys[:1]) == table.read([table.keys[0] + b"\x00"]) == [1]
    assert table.read(table.keys[::400]) == [5]
    assert len(table.read(table.keys[::3], cache := ColumnCache())) == 1
    assert table.read(table.keys[::3], cache) == []
    found = FoldedRows(Blocks(table, ColumnCache())).first_rows(Span(table.keys[70], SPAN.end), NOW, False, 40, 1 << 20, False)
    assert list(found[1]) == [table.rows[key] for key in table.keys[70:110]]
    assert sum(table.calls) <= 4


def test_the_cache_counts_the_objects_of_the_pages_that_it_holds() -> None:
    table, whole, small = Table(4).copied(), ColumnCache(), ColumnCache(200_000)
    for cache in (whole, whole, small):
        table.read(table.keys, cache)
    assert whole.objects == pytest.approx(3 * len(table.keys), rel=0.05)
    assert 0 < small.objects < whole.objects / 2


def test_pages_are_read_together_but_decoded_one_at_a_time() -> None:
    table, cache = Table(4).copied(), ColumnCache()
    blocks = Blocks(table, cache)
    run, table.calls = next(iter(blocks.entries(SPAN))), []
    sizes = [cache.size_bytes for _ in blocks.row_pages([(run, 0), (run, 1)])]
    assert sizes[0] < sizes[1]
    assert table.calls == [2]


def test_merges_updates_and_cuts_leave_no_page_behind() -> None:
    table = Table(4).copied()
    for step in (*[lambda: table.insert(160)] * 4, lambda: table.change(table.keys[::8])):
        step()
        assert len(table.copied().read(list(table.rows))) < 10
    maintenance.cut(Blocks(table), batch := table.new_batch(), table.keys[500])
    table.write(batch)
    assert maintenance.verify(Blocks(table), SPAN) >= 3
    stored = sum(len(value) for _, values in table.scan(BLOCK, *SPAN) for value in values)
    assert stored == sum(entry.stored_bytes for entry in Blocks(table).entries(SPAN))


def test_pages_grow_rather_than_their_index(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(row_pages, "INDEX_BYTES_MAX", 50)
    table = Table().copied()
    assert 2 < sum(table.read(table.keys)) <= 16


@pytest.mark.parametrize(("columns", "cache_bytes", "is_wanted"), [(40, 1 << 30, True), (8, 1 << 30, False), (8, 1, True), (2, 1, False)])
def test_reads_ask_for_row_pages_if_a_run_is_wide_or_does_not_stay_cached(columns: int, cache_bytes: int, is_wanted: bool) -> None:
    table, cache = Table(columns), ColumnCache(cache_bytes)
    for key in table.keys[:20]:
        table.read([key], cache)
    assert list(cache.misses.wanted.values()) == table.keys[:is_wanted]


@pytest.mark.parametrize("damage", ["missing", "cut", "misplaced"])
def test_a_damaged_page_is_an_error_and_salvage_loses_no_row(damage: str) -> None:
    table = Table(4).copied()
    entry, batch = Blocks(table).entry_at(SPAN.start), table.new_batch()
    first, second = (chunk_key(entry.last_key, slot) for slot in entry.row_page_slots[:2])
    if damage == "missing":
        batch.delete(BLOCK, first)
    else:
        batch.put(BLOCK, first, table.get(BLOCK, first)[:-9] if damage == "cut" else table.get(BLOCK, second))
    table.write(batch)
    with pytest.raises(CorruptionError):
        table.read(table.keys[:1])
    with pytest.raises(CorruptionError):
        list(plain_entries(Blocks(table, checks_sums=True), SPAN, chunk_rows=100))
    assert not list(_drop_damaged_blocks(table, table.new_batch(), SPAN))
    table.read(table.keys)
