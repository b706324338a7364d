"""The bytes that reads of few rows load, and that scattered keys rewrite, do not grow with the table."""

import gc
import random
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any

import pyarrow as pa
import pytest

from dsdb.storage import mvcc
from dsdb.storage.columnar.blocks.block import BLOCK, Blocks
from dsdb.storage.columnar.caches.column_cache import ColumnCache
from dsdb.storage.columnar.folding.maintenance import verify
from dsdb.storage.columnar.folding.merge_changes import BlockLimits
from dsdb.storage.columnar.format.directory_entry import chunk_key
from dsdb.storage.columnar.format.pages import PAGE_BYTES
from dsdb.storage.columnar.rows import FoldedRows
from dsdb.storage.encoding.row_codec import codec_for
from dsdb.storage.engine.memory import MemoryEngine
from dsdb.storage.engine.port import Engine, Family
from dsdb.storage.engine.rocksdb import RocksEngine
from dsdb.storage.errors import CorruptionError
from dsdb.storage.keys import Span
from dsdb.storage.timestamp import Timestamp
from dsdb.storage.versions import View, version_suffix
from tests.storage.columnar.byte_rows import LAYOUT, SPAN
from tests.storage.merged_rows import merge_rows

NOW = View(Timestamp(1_000))


class Table:
    """Rows with random keys."""

    def __init__(self, engine: Engine, block_rows: int) -> None:
        self.engine, self.rows = engine, dict[bytes, bytes]()
        self._limits, self._chance, self._ts = BlockLimits(1, block_rows), random.Random(1), 0

    def insert(self, count: int) -> int:
        """Add rows in one transaction, and return the written bytes."""
        keys = sorted(SPAN.start + self._chance.randbytes(16) for _ in range(count))
        if not self.rows:
            keys[-1] = SPAN.start + b"\xff" * 16
        texts = [self._chance.randbytes(30) for _ in keys]
        self.rows.update((key, codec_for(LAYOUT).encode([text])) for key, text in zip(keys, texts))
        self._ts += 1
        return merge_rows(self.engine, Blocks(self.engine), keys, LAYOUT, [pa.array(texts)], Timestamp(self._ts), self._limits)


class Counting:
    """A reader that counts the bytes of blocks, and the seeks and scans of the delta."""

    def __init__(self, engine: Engine) -> None:
        self._engine, self.read_bytes, self.delta_reads = engine, 0, 0
        self.guard = engine.guard
        self.first, self.scan, self.empty_until = map(self._counted, (engine.first, engine.scan, engine.empty_until))

    def _counted(self, read: Callable[..., Any]) -> Callable[..., Any]:
        def counted(family: Family, *bounds: bytes, **options: Any) -> Any:
            self.delta_reads += family is Family.DELTA
            return read(family, *bounds, **options)

        return counted

    def get(self, family: Family, key: bytes) -> bytes | None:
        return self.multi_get(family, [key])[0]

    def multi_get(self, family: Family, keys: Sequence[bytes]) -> list[bytes | None]:
        values = self._engine.multi_get(family, keys)
        self.read_bytes += sum(map(len, filter(None, values)))
        return values


@pytest.fixture
def table(tmp_path: Path) -> Iterator[Table]:
    """One block of three runs."""
    made = Table(RocksEngine.open(tmp_path / "store", create=True), 16_384)
    for count in (16_384, 2_500, 1_200):
        made.insert(count)
    assert [len(entry.runs) for entry in Blocks(made.engine).entries(SPAN)] == [3]
    yield made
    made.engine.close()


def test_reads_of_few_rows_load_few_pages(table: Table) -> None:
    keys = sorted(table.rows)
    for at in range(0, len(keys) - 10, 999):
        rows = FoldedRows(Blocks(reader := Counting(table.engine), ColumnCache()))
        assert rows.get_many([keys[at]], NOW) == [table.rows[keys[at]]]
        assert rows.key_states([keys[at]])[0].is_there
        assert 0 < reader.read_bytes <= 4 * PAGE_BYTES
        found = [row for chunk in rows.scan(Span(keys[at], keys[at + 10]), NOW, reverse=at % 2 == 0) for row in zip(*chunk)]
        assert sorted(found) == [(key, table.rows[key]) for key in keys[at : at + 10]]
        assert reader.read_bytes <= 8 * PAGE_BYTES


@pytest.mark.parametrize(("changed", "seeks_max"), [(0, 1), (5, 20), (500, 510)])
def test_a_lookup_of_many_keys_seeks_the_delta_only_near_its_entries(table: Table, changed: int, seeks_max: int) -> None:
    chance, batch = random.Random(2), table.engine.new_batch()
    keys = chance.sample(sorted(table.rows), 500)
    for key in keys[:changed]:
        table.rows[key] = codec_for(LAYOUT).encode([key])
        mvcc.put(batch, key, Timestamp(500), table.rows[key])
    table.engine.write(batch)
    reader, wanted = Counting(table.engine), [*keys, keys[0], keys[0] + b"\x00", keys[0][:-1]]
    assert FoldedRows(Blocks(reader, ColumnCache())).get_many(wanted, NOW) == list(map(table.rows.get, wanted))
    assert reader.delta_reads <= seeks_max


def test_deleted_entries_of_the_delta_hide_no_newer_row(table: Table) -> None:
    keys, written, removed = sorted(table.rows)[:1_000], table.engine.new_batch(), table.engine.new_batch()
    for key in keys:
        mvcc.put(written, key, Timestamp(500), None)
    for key in keys[:-1]:
        removed.delete(Family.DELTA, key + version_suffix(Timestamp(500)))
    table.engine.write(written)
    table.engine.write(removed)
    assert table.engine.empty_until(Family.DELTA, *SPAN) == SPAN.start
    rows = FoldedRows(Blocks(table.engine, ColumnCache()))
    assert rows.get_many(keys, NOW) == [*map(table.rows.get, keys[:-1]), None]
    assert [key for found, _ in rows.scan(Span(keys[0], keys[-1] + b"\x00"), NOW) for key in found] == keys[:-1]


def test_deleted_entries_of_the_next_table_do_not_slow_reads(table: Table) -> None:
    keys, batch = sorted(table.rows), table.engine.new_batch()
    for number in range(1_000):
        batch.delete(Family.DELTA, SPAN.end + number.to_bytes(8))
    table.engine.write(batch)
    assert table.engine.empty_until(Family.DELTA, SPAN.start, SPAN.end + b"\xff") == SPAN.start
    rows = FoldedRows(Blocks(reader := Counting(table.engine), ColumnCache()))
    assert rows.get_many(keys[::100], NOW) == list(map(table.rows.get, keys[::100]))
    assert reader.delta_reads == 1
    for start, end in [(keys[9], keys[12]), (keys[500], keys[501]), (keys[10], keys[11])]:
        assert mvcc.is_surely_empty(table.engine, Span(start, end))
    mvcc.put(batch := table.engine.new_batch(), keys[10], Timestamp(500), None)
    table.engine.write(batch)
    assert mvcc.is_surely_empty(table.engine, Span(keys[11], keys[12]))
    assert not mvcc.is_surely_empty(table.engine, Span(keys[9], keys[12]))


def test_cached_pages_of_columns_give_the_garbage_collector_no_work(table: Table) -> None:
    blocks = Blocks(table.engine, cache := ColumnCache())
    run = blocks.entry_at(SPAN.start).runs[0]
    blocks.row_values(run, range(0, run.rows, 100))
    pages = cache.part(run, "pages").pages
    assert cache.size_bytes > 30 * run.rows
    assert not any(gc.is_tracked(each) for page in pages.values() for each in (page, page.numbers, page.data, page.offsets))


def test_a_missing_page_of_any_run_is_an_error_but_not_in_an_older_snapshot(table: Table) -> None:
    engine, [entry] = table.engine, Blocks(table.engine).entries(SPAN)
    for run in entry.runs:
        key, before = chunk_key(run.last_key, run.page_slots(run.zones[0].slot)[1]), engine.snapshot()
        (batch := engine.new_batch()).delete(BLOCK, key)
        engine.write(batch)
        for reader in (engine, after := engine.snapshot()):
            with pytest.raises(CorruptionError):
                Blocks(reader).check_chunks(entry)
            with pytest.raises(CorruptionError):
                Blocks(reader).columns(entry, LAYOUT.columns, {})
            with pytest.raises(CorruptionError):
                Blocks(reader).row_values(run, range(0, run.rows, 100))
        assert verify(Blocks(before), SPAN) == 1
        (batch := engine.new_batch()).put(BLOCK, key, before.get(BLOCK, key))
        engine.write(batch)
        before.release()
        after.release()


@pytest.mark.long
def test_scattered_rows_are_rewritten_a_few_times() -> None:
    """Rewriting each block for each batch would write the last rows 50 times."""
    table = Table(MemoryEngine(), 1_024)
    written = [table.insert(1_000) for _ in range(60)]
    assert sum(written[-20:]) < 20 * 7 * written[0]
    blocks = Blocks(table.engine, ColumnCache())
    assert table.engine.first(Family.DELTA, *SPAN) is None
    assert 2 < max(len(entry.runs) for entry in blocks.entries(SPAN)) <= 8
    assert [row for chunk in FoldedRows(blocks).scan(SPAN, NOW) for row in zip(*chunk)] == sorted(table.rows.items())
