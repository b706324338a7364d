"""The guard of RocksDB foresees which blocks a read needs.  This rests on details of RocksDB, which a new version may change."""

import ctypes
import random
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial
from pathlib import Path

import pytest
import rocksdict

from dsdb.storage.engine import rocksdb, rocksdb_options
from dsdb.storage.engine.cache_misses import CacheMiss, Place, ScanStart
from dsdb.storage.engine.port import Family, Reader
from dsdb.storage.engine.rocksdb import RocksEngine

DELTA, BLOCK = Family.DELTA, Family.BLOCK
SUFFIX, END = b"\xf0" * 8, b"\xff"
KEYS = sorted(b"prefix." + random.Random(number).randbytes(16) for number in range(3_000))
READS: dict[str, Callable[[Reader, int], object]] = {
    "version": lambda reader, at: reader.first(DELTA, KEYS[at] + bytes(8), KEYS[at] + END),
    "seek": lambda reader, at: reader.first(DELTA, KEYS[at][:14], END),
    "seek with a prefix": lambda reader, at: reader.first(DELTA, KEYS[at], END),
    "scan": lambda reader, at: list(reader.scan(DELTA, KEYS[at], KEYS[at + 90])),
    "directory": lambda reader, at: reader.first(Family.INDEX, KEYS[at], END),
    "page": lambda reader, at: reader.get(BLOCK, KEYS[at] + SUFFIX),
    "pages": lambda reader, at: reader.multi_get(BLOCK, [key + SUFFIX for key in KEYS[at : at + 200 : 5]]),
}


def fill(directory: Path, keys: list[bytes]) -> None:
    """Create a store in which each family has three files that overlap."""
    engine = RocksEngine.open(directory, create=True)
    for first in range(3):
        batch, own = engine.new_batch(), keys[first::3]
        for family in (DELTA, BLOCK, Family.INDEX):
            batch.put_many(family, [key + SUFFIX for key in own], [key * 20 for key in own])
        engine.write(batch)
        engine.flush()
    engine.close()


@pytest.fixture
def engine(tmp_path: Path) -> Iterator[RocksEngine]:
    fill(tmp_path, KEYS)
    cold = RocksEngine.open(tmp_path, create=False)
    cold.guard.clock = float
    cold.guard.switch(True)
    yield cold
    cold.close()


@pytest.mark.parametrize("name", READS)
def test_after_one_load_a_read_needs_no_disk(engine: RocksEngine, name: str) -> None:
    guard = engine.guard
    for at in range(100, 2_800, 450):
        read, before = partial(READS[name], engine if at % 100 else engine.snapshot(), at), guard.disk_times().reads
        with pytest.raises(CacheMiss) as missed:
            guard.attempt(read)
        assert guard.disk_times().reads == before
        guard.load(missed.value.places)
        assert (after := guard.disk_times().reads) > before
        assert guard.attempt(read)
        assert guard.disk_times().reads == after


@pytest.mark.parametrize(("rows", "reverse"), [(120, False), (2_000, True)])
def test_the_later_chunks_of_a_scan_are_loaded_too(engine: RocksEngine, rows: int, reverse: bool) -> None:
    def read() -> list[bytes]:
        return [key for keys, _ in engine.scan(DELTA, KEYS[500], KEYS[500 + rows], reverse=reverse, chunk_rows=10) for key in keys]

    guard, loaded, found, loads = engine.guard, set[Place](), None, 0
    began = guard.disk_times().reads
    while found is None:
        try:
            found = guard.attempt(read, loaded)
        except CacheMiss as miss:
            loaded.update(miss.places)
            loads -= guard.disk_times().reads
            guard.load(miss.places)
            loads += guard.disk_times().reads
    assert found == sorted([key + SUFFIX for key in KEYS[500 : 500 + rows]], reverse=reverse)
    assert len(loaded) <= 7
    assert loads >= 0.9 * (guard.disk_times().reads - began)


@pytest.mark.parametrize("kind", ["live", "frozen", "stream"])
def test_a_chunk_of_a_long_scan_takes_few_reads(tmp_path: Path, kind: str) -> None:
    with closing(RocksEngine.open(tmp_path, create=True)) as engine:
        (batch := engine.new_batch()).put_many(DELTA, KEYS, [random.Random(key).randbytes(600) for key in KEYS])
        engine.write(batch)
        engine.flush()
        engine.guard.clock = lambda: engine.guard.disk_times().reads * 0.002
        engine.guard.switch(kind != "stream")  # an idle store does not know its disk
        snapshot = engine.snapshot()
        if kind == "frozen":
            (batch := engine.new_batch()).delete_range(DELTA, b"", END)
            engine.write(batch)
        found, before = [], engine.guard.disk_times().reads
        for keys, _ in engine.stream(DELTA, b"", END, 256 << 10) if kind == "stream" else snapshot.scan(DELTA, b"", END):
            after = engine.guard.disk_times().reads
            assert after - before <= 3
            found, before = found + keys, after
        assert found == KEYS


def test_a_search_for_a_gap_gives_up_instead_of_reading(engine: RocksEngine) -> None:
    assert engine.empty_until(DELTA, KEYS[500], END) == KEYS[500]
    engine.guard.load([(DELTA, ScanStart(KEYS[500], END, 1))])
    assert engine.empty_until(DELTA, KEYS[500], END) == KEYS[500] + SUFFIX


def test_another_thread_loads_by_itself_during_an_attempt(engine: RocksEngine, monkeypatch: pytest.MonkeyPatch) -> None:
    loads: list[list[Place]] = []
    monkeypatch.setattr(engine.guard, "load", loads.append)
    with ThreadPoolExecutor(1) as threads:
        assert engine.guard.attempt(lambda: threads.submit(READS["page"], engine, 7).result()) == KEYS[7] * 20
    assert loads == [[(BLOCK, KEYS[7] + SUFFIX)]]


def test_an_empty_span_is_sought_once_until_a_write(engine: RocksEngine, monkeypatch: pytest.MonkeyPatch) -> None:
    probes: list[object] = []
    monkeypatch.setattr(engine.guard, "is_cached", lambda *place: probes.append(place))
    key, snapshot = KEYS[7] + b"new", engine.snapshot()
    assert [engine.first(DELTA, key, key + END) for _ in range(2)] == [None, None]
    assert len(probes) == 1
    (batch := engine.new_batch()).put_many(DELTA, [key], [b"row"])
    engine.write(batch)
    assert snapshot.first(DELTA, key, key + END) is None
    assert engine.first(DELTA, key, key + END) == (key, b"row")


def test_a_guarded_snapshot_keeps_its_pages(engine: RocksEngine) -> None:
    snapshot = engine.snapshot()
    for family in (DELTA, BLOCK, DELTA):
        batch = engine.new_batch()
        batch.delete_range(family, b"", END)
        engine.write(batch)
        assert READS["page"](snapshot, 7) == KEYS[7] * 20


def test_compactions_do_not_count_as_reads(engine: RocksEngine) -> None:
    before = engine.guard.disk_times().reads
    engine.compact(DELTA, b"", END)
    assert engine.guard.disk_times().reads - before < 10


def use_released_filters(patch: pytest.MonkeyPatch) -> None:
    """Version 0.5 filters whole keys too, and has prefixes of short keys."""
    patch.setattr(rocksdict.SliceTransform, "create_fixed_prefix", rocksdict.SliceTransform.create_max_len_prefix)
    patch.setattr(rocksdb_options, "_delta_table", lambda _: None)


@pytest.mark.parametrize("released", ["neither", "writer", "reader"])
def test_filters_hide_no_key(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, released: str) -> None:
    # Short keys have no prefix, and those that share one fill several parts of a filter.
    shared = [key[:16] + other[7:] for key in KEYS[::300] for other in KEYS[:200]]
    keys = sorted({*KEYS, *shared, *[key[7:10] for key in KEYS[::3]]})
    monkeypatch.setattr(rocksdb_options, "META_PART_BYTES", 128)
    with monkeypatch.context() as patch:
        if released == "writer":
            use_released_filters(patch)
        fill(tmp_path, keys)
    if released == "reader":
        use_released_filters(monkeypatch)
    engine, values = RocksEngine.open(tmp_path, create=False), [key * 20 for key in keys]
    assert released == "reader" or not engine.guard.is_cached(DELTA, KEYS[1_500])
    assert [engine.get(DELTA, key + SUFFIX) for key in keys] == values
    assert engine.multi_get(DELTA, [key + SUFFIX for key in keys]) == values
    assert [engine.first(DELTA, key + bytes(8), key + END) for key in keys] == [(key + SUFFIX, key * 20) for key in keys]
    engine.close()


def test_a_read_misses_if_the_cache_lacks_a_part_of_the_index(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(rocksdb_options, "META_PART_BYTES", 128)
    monkeypatch.setattr(rocksdb, "block_cache", lambda _: cache)
    cache = rocksdict.Cache(8 << 20)
    fill(tmp_path, KEYS)
    with closing(RocksEngine.open(tmp_path, create=False)) as engine:
        engine.compact(BLOCK, b"", END)  # the indexes of the first level are pinned
        cache.set_capacity(0)
        assert not engine.guard.is_cached(BLOCK, KEYS[1_000] + SUFFIX)


class MallocInfo(ctypes.Structure):
    _fields_ = (("before", ctypes.c_size_t * 7), ("used_bytes", ctypes.c_size_t), ("after", ctypes.c_size_t * 2))


@pytest.mark.long
@pytest.mark.skipif(not hasattr(ctypes.CDLL(None), "mallinfo2"), reason="only the GNU C library counts its allocations")
@pytest.mark.parametrize("name", [*READS, "absent key", "load"])
def test_guarded_reads_leak_no_memory_of_the_c_library(engine: RocksEngine, name: str) -> None:
    malloc_info, guard, calls = ctypes.CDLL(None).mallinfo2, engine.guard, 100
    malloc_info.restype = MallocInfo
    read = {
        **READS,
        "absent key": lambda reader, at: reader.get(BLOCK, KEYS[at]),
        "load": lambda _, at: guard.load([(DELTA, ScanStart(KEYS[at], END, 3))]),
    }[name]

    def growth_bytes() -> int:
        before = malloc_info().used_bytes
        for _ in range(calls):
            try:
                guard.attempt(partial(read, engine, 700))
            except CacheMiss as miss:
                guard.load(miss.places)
        return malloc_info().used_bytes - before

    # The first round fills the caches, and other threads may allocate in another.  The least allocation takes 32 bytes.
    assert min(abs(growth_bytes()) for _ in range(6)) < 16 * calls
