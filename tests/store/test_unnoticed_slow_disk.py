"""A store that takes its disk for fast finds out within a large read.  Time passes only with RocksDB's reads of its files."""

import random
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from itertools import pairwise
from pathlib import Path

import pytest

from dsdb.storage import mvcc
from dsdb.storage.columnar import point_reads
from dsdb.storage.columnar.blocks.block import Blocks
from dsdb.storage.columnar.rows import DeltaRows
from dsdb.storage.columnar.scans.regions import Request, regions
from dsdb.storage.engine.cache_misses import DiskTimes, MissGuard, Place
from dsdb.storage.engine.port import Family
from dsdb.storage.engine.rocksdb import RocksEngine
from dsdb.storage.keys import Span
from dsdb.storage.timestamp import Timestamp
from dsdb.storage.versions import View
from dsdb.store.shared.disk_reads import DiskReads

KEYS = [b"the same index.%04d" % number for number in range(800)]
VALUE = random.Random(0).randbytes(4_100)
SOUGHT, SPAN, VIEW = KEYS[::4], Span(b"a", b"z"), View(Timestamp(1))
READ_S = 0.01
LOOKUPS: dict[str, Callable[[RocksEngine], object]] = {
    "delta": lambda engine: mvcc.get_many(engine, SOUGHT, VIEW),
    "rows": lambda engine: point_reads.get_many(Blocks(engine), SOUGHT, VIEW),
    "newest": lambda engine: [state.value for state in point_reads.newest(Blocks(engine), SOUGHT).values()],
    "pages": lambda engine: engine.multi_get(Family.BLOCK, KEYS[:200]),
    "pages of a snapshot": lambda engine: engine.snapshot().multi_get(Family.BLOCK, KEYS[:200]),
}


class SlowStore:
    """An engine with an empty cache, on a disk that still counts as fast."""

    def __init__(self, engine: RocksEngine) -> None:
        self.engine, self.disk, guard = engine, DiskReads(engine.guard), engine.guard
        self._times, self._loaded = guard.disk_times, 0
        self._first = self._times().reads
        guard.clock, guard.disk_times = lambda: self.reads * READ_S, lambda: DiskTimes(self.reads, self.reads * READ_S)
        guard.load_together = self._load
        self.disk.watch(0.0)

    @property
    def reads(self) -> int:
        """Reads that were made one after another."""
        return self._times().reads - self._first - self._loaded

    def _load(self, guard: MissGuard, places: list[Place]) -> None:
        before = self.reads
        guard.load(places)
        self._loaded += self.reads - before


@pytest.fixture
def store(tmp_path: Path) -> Iterator[SlowStore]:
    with closing(RocksEngine.open(tmp_path, create=True)) as engine:
        mvcc.put_many(batch := engine.new_batch(), KEYS, VIEW.ts, [VALUE] * len(KEYS))
        batch.put_many(Family.BLOCK, KEYS[:200], [VALUE] * 200)
        engine.write(batch)
        engine.flush()
        yield SlowStore(engine)


@pytest.mark.parametrize("name", LOOKUPS)
def test_a_read_of_many_keys_loads_most_of_them_together(store: SlowStore, name: str) -> None:
    assert LOOKUPS[name](store.engine) == [VALUE] * 200
    assert store.disk.is_slow
    assert store.reads <= (16 if "pages" in name else 48)


@pytest.mark.parametrize("reverse", [False, True])
@pytest.mark.parametrize("is_frozen", [False, True])
def test_the_chunks_of_a_first_scan_are_short(store: SlowStore, is_frozen: bool, reverse: bool) -> None:
    snapshot, found, counts = store.engine.snapshot(), [], [0]
    if is_frozen:
        mvcc.clear(batch := store.engine.new_batch(), SPAN)
        store.engine.write(batch)
    for keys, _ in mvcc.scan(snapshot, SPAN, VIEW, reverse=reverse):
        found += keys
        counts.append(store.reads)
    assert found == sorted(KEYS, reverse=reverse)
    first, *later = [after - before for before, after in pairwise(counts)]
    assert first <= 56
    assert max(later) <= (20 if is_frozen or reverse else 2)


def test_a_first_scan_backwards_leaves_the_rest_to_another_request(store: SlowStore) -> None:
    keys, _, _, is_over = DeltaRows(store.engine).first_rows(SPAN, VIEW, True, 1_000, 4 << 20, False)
    assert 0 < len(keys) <= store.reads <= 56
    assert (list(keys), is_over) == (KEYS[::-1][: len(keys)], False)


def test_a_first_scan_of_regions_begins_to_pause(store: SlowStore) -> None:
    assert any(region is None for region in regions(Blocks(store.engine.snapshot()), Request(SPAN, VIEW)))


def test_a_wait_for_a_processor_does_not_make_the_disk_slow(store: SlowStore) -> None:
    store.engine.guard.disk_times = lambda: DiskTimes(store.reads, 0.0)
    assert LOOKUPS["delta"](store.engine) == [VALUE] * 200
    assert not store.disk.is_slow


def test_only_the_event_loop_turns_the_guard_on(store: SlowStore) -> None:
    with ThreadPoolExecutor(1) as threads:
        assert threads.submit(LOOKUPS["delta"], store.engine).result() == [VALUE] * 200
    assert not store.disk.is_slow
