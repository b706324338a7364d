"""The column cache gives each reader exactly the rows that it would merge itself, whatever was written since."""

from collections.abc import Iterator, Sequence

import pyarrow as pa
import pytest

from dsdb.storage import mvcc
from dsdb.storage.columnar.blocks.block import BLOCK, INDEX, Blocks
from dsdb.storage.columnar.caches import write_tracker
from dsdb.storage.columnar.caches.column_cache import CachedBatch, ColumnCache
from dsdb.storage.columnar.folding.fold import fold
from dsdb.storage.columnar.format.directory_entry import Bounds
from dsdb.storage.columnar.scans import duckdb_scan, merge, regions
from dsdb.storage.columnar.scans.duckdb_scan import SELECTED, scan_tables, selected_row_count
from dsdb.storage.columnar.scans.merge import Columns
from dsdb.storage.columnar.scans.regions import Request
from dsdb.storage.datum import Kind
from dsdb.storage.encoding.row_arrow import LayoutColumn
from dsdb.storage.encoding.row_codec import RowLayout, codec_for
from dsdb.storage.engine.memory import MemoryEngine
from dsdb.storage.keys import Span
from dsdb.storage.timestamp import Timestamp
from dsdb.storage.versions import Intent, IntentsFoundError, View

NUMBER = LayoutColumn(column_id=1, kind=Kind.INT, width=4)
LAYOUT = RowLayout(layout_id=1, columns=(NUMBER,))
COLUMNS = Columns((NUMBER,), {1: LAYOUT})
SPAN = Span(b"a", b"z")
KEYS = [b"k%02d" % number for number in range(20)]


class World:
    """Twenty rows in blocks of five, and later writes."""

    def __init__(self, keys: Sequence[bytes] = KEYS, rows_max: int = 5) -> None:
        self.engine = MemoryEngine()
        self.cache = ColumnCache()
        self.engine.observe_writes(self.cache.writes.note_write)
        self.ts = 10
        self.put(dict.fromkeys(keys, 0))
        self.fold(rows_max)

    def fold(self, rows_max: int = 5) -> None:
        batch = self.engine.new_batch()
        layouts, sizes = {1: LAYOUT}, {"blocks_max": 10, "rows_max": rows_max, "versions_max": 100}
        fold(Blocks(self.engine), batch, SPAN, Timestamp(self.ts), Timestamp(1), layouts, **sizes)
        self.engine.write(batch)

    def put(self, rows: dict[bytes, int | None]) -> None:
        self.ts += 1
        batch = self.engine.new_batch()
        for key, number in rows.items():
            mvcc.put(batch, key, Timestamp(self.ts), None if number is None else codec_for(LAYOUT).encode((number,)))
        self.engine.write(batch)

    def frozen(self) -> Blocks:
        number = self.cache.writes.number
        return Blocks(self.engine.snapshot(), self.cache, number=number)

    def numbers(self, blocks: Blocks | None = None, ts: int | None = None) -> list[int]:
        view = View(Timestamp(ts or self.ts))
        found = merge.scan(blocks or self.frozen(), Request(SPAN, view), COLUMNS)
        return [number for batch in found for number in batch.column(0).to_pylist()]


@pytest.fixture
def world() -> World:
    return World()


def merge_counts(world: World, monkeypatch: pytest.MonkeyPatch) -> Iterator[int]:
    """Yield the number of segments that were merged since the last call."""
    settled = 0
    settle = regions._merge

    def counted(*args: object) -> object:
        nonlocal settled
        settled += 1
        return settle(*args)  # type: ignore[arg-type]

    monkeypatch.setattr(regions, "_merge", counted)
    while True:
        count, settled = settled, 0
        yield count


def test_only_written_segments_are_merged_again(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    world.put({KEYS[3]: 3, KEYS[9]: None})
    counts = merge_counts(world, monkeypatch)
    assert next(counts) == 0
    expected = [3 if at == 3 else 0 for at in range(20) if at != 9]
    assert world.numbers() == expected
    assert next(counts) == 5, "four segments with a block, and the one after the last block"
    assert world.numbers() == expected
    assert next(counts) == 0, "all segments are cached"
    world.put({KEYS[4]: 4})
    expected[4] = 4
    assert world.numbers() == expected
    assert next(counts) == 1
    assert world.numbers(ts=world.ts - 1) == [3 if at == 3 else 0 for at in range(20) if at != 9]
    assert next(counts) == 1, "an older reader merges a segment that has newer versions"


def test_a_reader_of_an_old_snapshot_does_not_change_later_answers(world: World) -> None:
    old, ts = world.frozen(), world.ts
    world.numbers()
    world.put({KEYS[0]: 7})
    later = world.frozen()
    assert world.numbers(old, ts)[0] == 0
    assert world.numbers(later)[0] == 7
    assert world.numbers(old)[0] == 0, "an old snapshot does not see later writes"
    assert world.numbers(later)[0] == 7


def test_cached_rows_do_not_hide_an_intent(world: World) -> None:
    world.numbers()
    batch = world.engine.new_batch()
    mvcc.put_intents(batch, {KEYS[7]: Intent(b"other", b"anchor", Timestamp(1), Timestamp(world.ts), 1, None)})
    world.engine.write(batch)
    for _ in range(2):
        with pytest.raises(IntentsFoundError):
            world.numbers(ts=world.ts + 5)


def test_segments_beside_an_intent_are_cached(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    world.put({KEYS[3]: 3, KEYS[12]: 4})
    batch = world.engine.new_batch()
    mvcc.put_intents(batch, {KEYS[7]: Intent(b"other", b"anchor", Timestamp(1), Timestamp(world.ts + 9), 1, None)})
    world.engine.write(batch)
    counts = merge_counts(world, monkeypatch)
    next(counts)
    for settled in (5, 1, 1):
        assert world.numbers() == [{3: 3, 12: 4}.get(at, 0) for at in range(20)]
        assert next(counts) == settled, "all segments that need merging are merged in one step"


def test_a_range_deletion_invalidates_segments(world: World) -> None:
    world.put({KEYS[1]: 5, b"k00a": 6})
    assert world.numbers() == [0, 6, 5, *[0] * 18]
    batch = world.engine.new_batch()
    mvcc.clear(batch, Span(b"k00", b"k02"))
    world.engine.write(batch)
    assert world.numbers() == [0] * 20


def test_the_cache_keeps_to_its_size(world: World) -> None:
    world.cache = ColumnCache(400)
    world.engine.observe_writes(world.cache.writes.note_write)
    world.put(dict.fromkeys(KEYS[::5], 1))
    for _ in range(3):
        assert sum(world.numbers()) == 4
        assert world.cache.size_bytes <= 400


def test_a_scan_that_skips_blocks_caches_no_partial_region(world: World) -> None:
    """Later scans of the same columns once took the newer rows above a skipped block for all rows of its region."""
    world.put({KEYS[3]: 100, KEYS[9]: 100})

    def numbers(columns: Columns, bounds: Sequence[Bounds] = ()) -> list[int]:
        found = merge.scan(world.frozen(), Request(SPAN, View(Timestamp(world.ts)), bounds=bounds), columns)
        return [number for batch in found for number in batch.column(0).to_pylist()]

    expected = [100 if at in (3, 9) else 0 for at in range(20)]
    for number, is_narrow in enumerate((False, True, False, True)):
        columns = COLUMNS._replace(defaults={7: number}, as_narrow=is_narrow)
        # Blocks hold only zeros, so the bounds exclude them, and only newer rows are read.
        assert numbers(columns._replace(defaults={8: 1}))[:5] == expected[:5]
        assert numbers(columns, [Bounds(column_id=1, low=50)]) == [100, 100]
        assert numbers(columns, [Bounds(column_id=1, low=50)]) == [100, 100]
        for _ in range(3):
            assert numbers(columns) == expected


def test_rows_are_cached_on_their_second_read(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    """An export reads once, and takes no memory from queries."""
    world.put({KEYS[3]: 3})
    rendered = 0
    render = merge.region_batch

    def counted(*args: object) -> object:
        nonlocal rendered
        rendered += 1
        return render(*args)  # type: ignore[arg-type]

    monkeypatch.setattr(merge, "region_batch", counted)

    def numbers() -> list[int]:
        return world.numbers(world.frozen())

    expected = [3 if at == 3 else 0 for at in range(20)]
    sizes = []
    for _ in range(3):
        assert numbers() == expected
        sizes.append(world.cache.size_bytes)
    assert sizes[0] < sizes[1] == sizes[2]
    before = rendered
    assert numbers() == expected
    assert rendered == before, "the batch comes from the cache"
    world.put({KEYS[4]: 4})
    expected[4] = 4
    assert numbers() == expected


class CountingReader:
    """Reads as the query engine does, and knows whether the cache answered."""

    def __init__(self, world: World, monkeypatch: pytest.MonkeyPatch) -> None:
        self.world = world
        self.looks = 0
        look = regions.regions

        def counted(*args: object) -> object:
            self.looks += 1
            return look(*args)  # type: ignore[arg-type]

        monkeypatch.setattr(duckdb_scan, "regions", counted)

    def read(
        self, span: Span = SPAN, *, ts: int | None = None, bounds: Sequence[Bounds] = (), blocks: Blocks | None = None
    ) -> tuple[list[int], bool]:
        """Return the numbers in order, and whether they came from the cache."""
        request, before = Request(span, View(Timestamp(ts or self.world.ts)), bounds=bounds), self.looks
        found = [step.batch for step in scan_tables(blocks or self.world.frozen(), request, COLUMNS) if step.batch is not None]
        numbers = []
        for table in found:
            seen = table.filter(table[SELECTED]) if SELECTED in table.column_names else table
            assert selected_row_count(table) == len(seen)
            numbers += seen.column(0).to_pylist()
        return sorted(numbers), self.looks == before


@pytest.fixture
def reader(world: World, monkeypatch: pytest.MonkeyPatch) -> CountingReader:
    return CountingReader(world, monkeypatch)


def test_a_span_is_cached_until_a_write_touches_it(world: World, reader: CountingReader) -> None:
    assert [reader.read() for _ in range(3)] == [([0] * 20, False), ([0] * 20, True), ([0] * 20, True)]
    before = world.ts
    for key, expected in ((KEYS[0], [*[0] * 19, 7]), (KEYS[9], [*[0] * 18, 7, 7]), (b"x", [*[0] * 18, 7, 7, 7])):
        world.put({key: 7})
        assert [reader.read(), reader.read()] == [(expected, False), (expected, True)]
    world.put({b"zz": 1})
    assert reader.read() == (expected, True), "the write was outside the span"
    assert reader.read(ts=before) == ([0] * 20, False), "reads of the past are not cached"
    assert reader.read() == (expected, True)
    world.put(dict.fromkeys(KEYS[5:10]))
    assert [reader.read(), reader.read()] == [([*[0] * 14, 7, 7], False), ([*[0] * 14, 7, 7], True)]


def test_pauses_end_steps_and_leave_the_same_regions(world: World, reader: CountingReader) -> None:
    world.put(dict.fromkeys([b"b", *KEYS, b"x"], 1))
    request, blocks, chunks = Request(SPAN, View(Timestamp(world.ts)), pauses=True), world.frozen(), []
    scan = blocks.reader.scan

    def by_rows(family, *span, **_):
        for chunk in scan(family, *span, chunk_rows=1):
            chunks.append(family)
            yield chunk

    blocks.reader.scan = by_rows
    counts = [chunks.count(mvcc.DELTA) for _ in scan_tables(blocks, request, COLUMNS)]
    assert sorted(set(counts)) == list(range(1, 23))
    assert reader.read() == ([1] * 22, True)


def test_a_scan_resumes_after_each_miss_and_fills_the_cache(world: World, reader: CountingReader) -> None:
    world.put({b"b": 1, KEYS[2]: 2, KEYS[7]: None, KEYS[9] + b"x": 3, KEYS[17]: 4, b"x": 5})
    expected, guard, loaded, missed = [*[0] * 17, 1, 2, 3, 4, 5], world.engine.guard, set(), []
    guard.is_cached = lambda *_: False
    guard.switch(True)
    request = Request(SPAN, View(Timestamp(world.ts)), tally=regions.ScanCounts(), missed=missed)
    blocks = world.frozen()
    steps, read = scan_tables(blocks, request, COLUMNS), blocks.reader.multi_get
    blocks.reader.multi_get = lambda family, keys: guard.check(family, keys) or read(family, keys)
    while (table := guard.attempt(lambda: next(steps), loaded).batch) is None:
        assert loaded.isdisjoint(missed)
        loaded.update(missed)
        missed.clear()
    assert sorted(table.filter(table[SELECTED]).column(0).to_pylist()) == expected
    assert request.tally.read == 4 < sum(family is BLOCK for family, _ in loaded)
    assert reader.read() == (expected, True)


def test_a_table_ends_after_enough_decoded_bytes_and_the_next_scan_has_one_table(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    """A range of compressed blocks may decode to many times its size."""
    monkeypatch.setattr(duckdb_scan, "TABLE_BYTES_MAX", 60)
    world.put({KEYS[7]: None, KEYS[17]: None})

    def tables() -> list[int]:
        steps = scan_tables(world.frozen(), Request(SPAN, View(Timestamp(world.ts))), COLUMNS)
        return [selected_row_count(step.batch) for step in steps if step.batch is not None]

    assert [tables(), tables()] == [[14, 4], [18]]


def test_updated_rows_need_no_filter(world: World) -> None:
    """DuckDB estimates that a filter leaves a fifth of a table, and then chooses a worse join order."""
    request = Request(SPAN, View(Timestamp(world.ts + 100)))
    for changes, is_filtered in (({KEYS[3]: 7, KEYS[4]: 8, KEYS[12]: 9}, False), ({KEYS[3]: 8}, False), ({KEYS[7]: None}, True)):
        world.put(changes)
        [table] = [step.batch for step in scan_tables(world.frozen(), request, COLUMNS) if step.batch is not None]
        assert (SELECTED in table.column_names) == is_filtered


def test_a_block_that_is_removed_without_a_row_version_invalidates_the_span(world: World, reader: CountingReader) -> None:
    """Bulk loading changes blocks without writing row versions."""
    reader.read()
    assert reader.read() == ([0] * 20, True)
    batch = world.engine.new_batch()
    batch.delete(INDEX, KEYS[4])
    world.engine.write(batch)
    assert reader.read() == ([0] * 15, False)


def test_a_new_block_invalidates_each_span_that_it_overlaps(world: World, reader: CountingReader) -> None:
    """A span may end in the middle of a block, and bulk loading writes only the last key of a block."""
    low, high = Span(b"a", b"k25"), Span(b"k25", b"k27")
    assert [reader.read(span) for span in (low, high, low, high)] == [([0] * 20, False), ([], False), ([0] * 20, True), ([], True)]
    other = World([b"k%d" % number for number in range(23, 30)], rows_max=10)
    entry = next(Blocks(other.engine).entries(SPAN))
    batch = world.engine.new_batch()
    for family in (INDEX, BLOCK):
        for keys, stored in other.engine.scan(family, b"", b"\xff"):
            for key, value in zip(keys, stored):
                batch.put(family, key, value)
    world.engine.write(batch)
    assert entry.last_key == b"k29"
    assert [reader.read(span)[0] for span in (low, high)] == [[0] * 22, [0] * 2]


def test_a_span_with_skipped_blocks_is_not_cached(world: World, reader: CountingReader) -> None:
    bounds = [Bounds(column_id=1, low=50)]
    world.put({KEYS[3]: 100})
    for _ in range(3):
        assert reader.read(bounds=bounds) == ([100], False)
    reader.read()
    assert reader.read() == ([*[0] * 19, 100], True)
    assert reader.read(bounds=bounds)[0][-1] == 100, "the cached batch may have more rows"


def test_a_span_is_cached_if_its_skipped_blocks_have_no_newer_rows(world: World, reader: CountingReader) -> None:
    bounds = [Bounds(column_id=1, low=50)]
    world.put({b"x": 100})
    assert [reader.read(bounds=bounds) for _ in range(3)] == [([100], False), ([100], False), ([100], True)]
    assert reader.read() == ([*[0] * 20, 100], True)
    world.put({KEYS[3]: None, KEYS[8]: 60})
    assert reader.read(bounds=bounds) == ([60, 100], False)
    assert reader.read() == ([*[0] * 18, 60, 100], False)


def test_a_span_is_read_again_when_its_segments_were_evicted(world: World, reader: CountingReader, monkeypatch: pytest.MonkeyPatch) -> None:
    reader.read()
    monkeypatch.setattr(write_tracker, "SEGMENTS_MAX", 1)
    world.cache.writes.segment(b"zz", b"zzz", None)
    world.put({KEYS[0]: 7})
    assert reader.read()[0][-1] == 7


def test_an_old_snapshot_keeps_its_rows(world: World, reader: CountingReader) -> None:
    old = world.frozen()
    reader.read()
    world.put({KEYS[0]: 7})
    new = world.frozen()
    assert [reader.read(blocks=new), reader.read(blocks=new)] == [([*[0] * 19, 7], False), ([*[0] * 19, 7], True)]
    assert reader.read(blocks=old) == ([0] * 20, False)


def test_the_cache_uses_no_more_memory_than_its_limit() -> None:
    """A cached batch once kept all columns alive that were ever made for its rows."""
    kept, region, before = ColumnCache(1 << 20), regions.DecodedColumns(), pa.total_allocated_bytes()
    for form in range(50):
        array = pa.array(range(12_500), pa.int64())
        kept.keep_region_column(region, form, array)
        kept.keep_batch(region, 1000 + form, CachedBatch(pa.record_batch([array], names=["c"]), 0), [form])
        for earlier in range(form):
            kept.batch(region, 1000 + earlier)
    del array
    assert pa.total_allocated_bytes() - before <= 1 << 20


def test_scans_of_a_changing_table_leave_nothing_of_its_earlier_states(world: World, reader: CountingReader) -> None:
    sizes = []
    for number in range(1, 41):
        world.put({KEYS[0]: number, KEYS[7]: None, b"x": number})
        for _ in range(2):
            assert world.numbers()[0] == reader.read()[0][-1] == number
        sizes.append((world.cache.size_bytes, pa.total_allocated_bytes()))
    assert sizes[-1][0] == sizes[5][0]
    assert sizes[-1][1] <= sizes[5][1]


def test_scans_with_ever_new_bounds_leave_nothing_of_earlier_states(world: World) -> None:
    sizes = []
    for number in range(1, 41):
        world.put({b"x": number})
        span = Span(b"a%02d" % number, SPAN.end)
        assert [*scan_tables(world.frozen(), Request(span, View(Timestamp(world.ts))), COLUMNS)][-1].batch.num_rows == 21
        assert world.cache.span(span) is not None
        sizes.append(world.cache.size_bytes)
    assert sizes[-1] == sizes[5]


def test_the_values_of_replaced_blocks_are_evicted_and_no_others(world: World, reader: CountingReader) -> None:
    sizes, live = [], Blocks(world.engine, world.cache)
    for number in range(1, 21):
        world.put({KEYS[0]: number})
        world.fold()
        assert reader.read()[0][-1] == world.numbers()[0] == number
        assert world.cache.size_bytes > (sizes or [0])[-1]
        list(world.cache.evict_outdated(live.entry_at))
        assert reader.read() == ([*[0] * 19, number], True)
        sizes.append(world.cache.size_bytes)
    assert sizes[-1] < 1.5 * sizes[3]


def test_a_region_does_not_get_the_columns_of_a_freed_one() -> None:
    kept = ColumnCache()
    for number in range(20):
        region = regions.DecodedColumns()  # usually at the address of the last one
        assert kept.region_columns(region, [1]) == [None]
        kept.keep_region_column(region, 1, array := pa.array([number]))
        assert kept.region_columns(region, [1]) == [array]
        del region


def test_chunks_shared_by_row_reads_count_once(world: World) -> None:
    entry = next(Blocks(world.engine).entries(SPAN))
    whole = ColumnCache()
    Blocks(world.engine, whole).chunks(entry, [zone.slot for zone in entry.zones])
    by_rows = ColumnCache()
    blocks = Blocks(world.engine, by_rows)
    blocks.row_values(entry, [0])
    blocks.row_values(entry, [1])
    assert by_rows.size_bytes <= whole.size_bytes + 512, "the plan itself takes some bytes"


@pytest.mark.parametrize("scan", [merge.scan_steps, scan_tables])
@pytest.mark.parametrize("prefix", [KEYS[2], b"x"], ids=["over a block", "after the blocks"])
def test_a_step_decodes_few_wide_rows(world: World, monkeypatch: pytest.MonkeyPatch, scan, prefix: bytes) -> None:
    wide = RowLayout(layout_id=2, columns=(NUMBER, LayoutColumn(column_id=2, kind=Kind.TEXT)))
    batch, value = world.engine.new_batch(), codec_for(wide).encode((1, "x" * 16_000))
    for number in range(1000):
        mvcc.put(batch, prefix + b"%04d" % number, Timestamp(20), value)
    world.engine.write(batch)
    decoded, decode, rows = [], merge.decode_batches, 0
    monkeypatch.setattr(merge, "decode_batches", lambda values, *rest: decoded.extend(values) or decode(values, *rest))
    for step in scan(world.frozen(), Request(SPAN, View(Timestamp(20))), Columns(wide.columns, {1: LAYOUT, 2: wide})):
        assert sum(map(len, decoded)) < 6 << 20
        decoded.clear()
        rows += 0 if step.batch is None else selected_row_count(step.batch)
    assert rows == 1000 + len(KEYS)
