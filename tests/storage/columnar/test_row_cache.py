"""Reads through the row cache and the span cache return what the engine has, whatever was written since (rule 60)."""

import gc
import random
from pathlib import Path

import pytest

from dsdb.storage import mvcc
from dsdb.storage.columnar import row_cache, span_cache
from dsdb.storage.columnar.blocks.block import Blocks
from dsdb.storage.columnar.caches.column_cache import ColumnCache
from dsdb.storage.columnar.row_cache import RowCache
from dsdb.storage.columnar.rows import CachedRows, DeltaRows, FoldedRows
from dsdb.storage.columnar.span_cache import SpanCache
from dsdb.storage.engine.memory import MemoryEngine
from dsdb.storage.engine.port import Family
from dsdb.storage.engine.rocksdb import RocksEngine
from dsdb.storage.errors import CorruptionError, DiskFullError
from dsdb.storage.keys import Span, index_prefix, point_span, prefix_span
from dsdb.storage.versions import Intent, IntentsFoundError, View
from tests.seeds import SCALE
from tests.sim.mutants import row_cache_mutants
from tests.storage.columnar.cached_index import OTHER, OWN, Table, codec, key_of

KEYS = [key_of(number) for number in range(16)]


class CachedTable(Table):
    def __init__(self, engine=None, bytes_max=1 << 20):
        super().__init__(engine or MemoryEngine())
        self.row_cache = RowCache(Blocks(self.engine, self.cache), ColumnCache(bytes_max * row_cache.BUDGET_PART))
        self.stored = FoldedRows(Blocks(self.engine))
        self.span_cache = SpanCache(bytes_max)
        self.cached = CachedRows(self.stored, self.row_cache, self.span_cache)

    def _note_write(self, batch):
        self.row_cache.note_write(batch)
        self.span_cache.note_write(batch)
        super()._note_write(batch)

    def lay(self, number, attempt, *, deletes, sequence=0):
        if (key := key_of(number)) not in self.intents:
            intent = self.intents[key] = Intent(attempt, b"", 1, self.tick(), sequence, None if deletes else codec.encode((number,)))
            self.write(lambda _, batch: mvcc.put_intents(batch, {key: intent}))


def outcome(read, *arguments):
    try:
        return read(*arguments)
    except IntentsFoundError as error:
        return error.intents


def rows_of(rows, *scan):
    try:
        keys, values, _, _ = rows.first_rows(*scan)
    except IntentsFoundError:
        return None
    return keys if scan[-1] else (keys, values)


def run(seed):
    chance = random.Random(seed)
    bytes_max = chance.choice([1_500, 1 << 20])
    table = CachedTable(bytes_max=bytes_max)
    for _ in range(60):
        first, deletes = chance.randrange(len(KEYS)), chance.random() < 0.3
        numbers = range(first, min(first + chance.randint(1, 4), len(KEYS)))
        match chance.choice(["put", "put", "load", "lay", "lay", "resolve", "resolve", "fold", "collect", "clear"]):
            case "put":
                table.put(numbers, deletes=deletes)
            case "load":
                table.load(numbers)
            case "lay":
                table.lay(first, chance.choice([OWN, OTHER]), deletes=deletes, sequence=chance.choice([0, 0, 1]))
            case "resolve":
                table.resolve(commits=not deletes)
            case "fold":
                table.fold(chance.randint(0, 2), chance.choice([2, 100]))
            case "collect":
                table.collect()
            case "clear" if deletes:
                table.clear()
        keys, ts = chance.choices(KEYS, k=chance.randint(1, 8)), max(table.clock - chance.choice([0, 0, 1, 5]), table.threshold)
        view = View(ts, OWN, chance.choice([{}, {OTHER: ts}]))
        assert outcome(table.cached.get_many, keys, view) == outcome(table.stored.get_many, keys, view)
        change = point_span(keys[0]), ts, View(table.clock, OWN)
        assert outcome(table.cached.changed, *change) == outcome(table.stored.changed, *change)
        ascending = sorted(set(chance.choices(KEYS, k=4)))
        for method in "key_states", "newest":
            for cached, stored in zip(*[getattr(rows, method)(ascending) for rows in (table.cached, table.stored)], strict=True):
                is_row = cached.is_there if method == "key_states" else cached.value is not None
                assert cached == stored or (
                    not is_row and not stored.ts and cached.ts <= table.threshold and cached.intent == stored.intent
                )
        for _ in range(4):
            low = chance.randrange(len(KEYS) - 1)
            span = Span(KEYS[low] + chance.choice([b"", b"\x00"]), KEYS[min(low + chance.choice([1, 2, 3, 9]), len(KEYS) - 1)])
            scan = span, view, chance.random() < 0.3, chance.choice([1, 2, 100]), chance.choice([1, 999, 999]), chance.random() < 0.2
            expected, found = rows_of(table.stored, *scan), rows_of(table.cached, *scan)
            # The engine reads in chunks, and so may stop at an intent beyond the rows that it returns.
            assert found == expected or (expected is None and found == rows_of(table.stored, span, View(ts, OWN, {OTHER: ts}), *scan[2:]))
        assert max(table.row_cache.size_bytes, table.span_cache.size_bytes) <= bytes_max


@pytest.fixture(autouse=True)
def eager_caches(monkeypatch):
    monkeypatch.setattr(span_cache, "SCANS_BEFORE", 1)
    monkeypatch.setattr(span_cache, "SCANS_BETWEEN", 1)
    monkeypatch.setattr("dsdb.storage.columnar.rows.ROWS_AHEAD", 4)
    monkeypatch.setattr(row_cache, "EVICTED_AT_ONCE", 1)


def test_cached_rows_follow_all_writes():
    for seed in range(10 * SCALE):
        run(seed)


@pytest.mark.long
@pytest.mark.parametrize("plant", row_cache_mutants.PLANTS, ids=lambda plant: plant.__name__)
def test_a_forgotten_write_is_found(plant, monkeypatch):
    plant(monkeypatch)
    with pytest.raises(AssertionError):
        test_cached_rows_follow_all_writes()


def test_a_row_is_sought_once_whatever_moves_it_or_clears_other_spans(monkeypatch):
    table = CachedTable()
    table.put(range(8))
    table.cached.newest(KEYS)
    table.put([3])
    table.lay(4, OTHER, deletes=True)
    table.resolve(commits=True)
    table.fold()
    table.write(lambda _, batch: mvcc.clear(batch, prefix_span(b"j")))
    view = View(table.clock)
    expected = table.stored.get_many(KEYS, view), table.stored.key_states(KEYS)
    monkeypatch.setattr(table.engine, "first", None)
    assert (table.cached.get_many(KEYS, view), table.cached.key_states(KEYS)) == expected
    assert table.cached.changed(point_span(KEYS[3]), table.clock - 1, view) is None


def test_cached_rows_and_scanned_spans_need_no_seek_while_others_change(monkeypatch):
    table = CachedTable()
    table.load(range(12))
    view, span = View(table.clock), Span(KEYS[2], KEYS[9])
    expected = table.stored.get_many(KEYS[:12], view), table.cached.first_rows(span, view, False, 100, 999, False)
    table.cached.newest(KEYS[:12])
    table.put([14])
    table.fold()
    for name in ("first", "scan", "empty_until"):
        monkeypatch.setattr(table.engine, name, None)
    assert (table.cached.get_many(KEYS[:12], view), table.cached.first_rows(span, view, False, 100, 999, False)) == expected
    assert table.cached.first_rows(Span(KEYS[0], KEYS[7]), view, True, 2, 999, False)[0] == (KEYS[6], KEYS[5])


def test_a_series_of_scans_from_ascending_keys_reads_ahead_and_random_ones_seldom_do(monkeypatch):
    monkeypatch.undo()
    table, scans = CachedTable(), []
    table.put(range(2_000))
    scan = table.stored.scan
    table.stored.scan = lambda *arguments, **options: scans.append(options["chunk_rows"]) or scan(*arguments, **options)
    for numbers, rows_max in (range(300), 500), (range(1_999, 400, -16), 100 + 3 * span_cache.ROWS_AHEAD):
        for number in numbers:
            found = table.cached.first_rows(Span(key_of(number), key_of(2_000)), View(table.clock), False, 1, 999, True)
            assert found[0] == (key_of(number),)
        assert sum(scans) <= rows_max
        assert len(scans) <= (15 if numbers.step == 1 else 103)
        scans.clear()


def test_a_refused_write_changes_no_cached_row(tmp_path: Path, monkeypatch):
    table = CachedTable(RocksEngine.open(tmp_path, create=True))
    table.put([0])
    before = table.cached.newest(KEYS[:1])
    table.engine._free_space.note_full()
    monkeypatch.setattr("dsdb.storage.engine.rocksdb.SPARE_BYTES", 1 << 62)
    with pytest.raises(DiskFullError):
        table.put([0])
    assert table.cached.newest(KEYS[:1]) == before
    table.engine.close()


def test_hot_rows_stay_in_a_full_cache_that_the_garbage_collector_does_not_visit():
    table = CachedTable(bytes_max=20_000)
    table.put(range(1_000))
    for number in range(1, 1_000):
        table.cached.newest([key_of(0), key_of(number)])
        assert table.row_cache.peek(KEYS[:1]) != [None]
    assert 70 < len(table.row_cache) < 90
    for entries in (table.row_cache._recent, table.row_cache._older):
        assert not any(map(gc.is_tracked, entries.values()))


def test_the_rows_of_dropped_tables_leave_and_writes_meanwhile_are_followed(monkeypatch):
    monkeypatch.setattr(row_cache, "STEP_KEYS", 4)
    table = CachedTable()
    cache = table.row_cache
    kept, dropped = ([index_prefix(300, table_id, 1) + key for key in KEYS] for table_id in (400, 401))
    cache.newest([*kept, *KEYS])
    size_bytes = cache.size_bytes
    cache.newest(dropped)
    list(cache.evict_tables(lambda table_id: table_id != 400))
    assert (cache.size_bytes, cache.peek(dropped)) == (size_bytes, [None] * len(dropped))

    steps = cache.evict_tables(lambda _: True)
    while None not in cache.peek(kept):
        next(steps)
    table.write(lambda _, batch: batch.delete_range(Family.DELTA, *prefix_span(index_prefix(300, 400, 1))))
    assert cache.peek(kept) == [None] * len(kept)
    list(steps)
    assert cache.size_bytes == 0


def test_a_range_without_blocks_does_not_read_the_damaged_block_of_the_next():
    table = CachedTable()
    table.load([8, 9])
    batch = table.engine.new_batch()
    batch.put(Family.INDEX, key_of(9), bytes(4) + table.engine.get(Family.INDEX, key_of(9))[4:])
    table.engine.write(batch)
    cache = RowCache(Blocks(table.engine), ColumnCache(1 << 20))
    with pytest.raises(CorruptionError):
        CachedRows(table.stored, cache, SpanCache()).get_many([key_of(1)], View(table.clock))
    assert CachedRows(DeltaRows(table.engine), cache, SpanCache()).get_many([key_of(1)], View(table.clock)) == [None]
