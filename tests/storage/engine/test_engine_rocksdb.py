"""The engine avoids harmful defaults of RocksDB and rocksdict: silent corruption, hanging writes, and locks that are never released."""

import contextlib
import errno
import os
import random
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
import rocksdict

from dsdb.storage.engine import log_repair, rocksdb_reads, rocksdb_state, write_back
from dsdb.storage.engine.log_repair import NOTE_NAME
from dsdb.storage.engine.memory import MemoryEngine
from dsdb.storage.engine.port import SCAN_CHUNK_BYTES, Family
from dsdb.storage.engine.rocksdb import RocksEngine
from dsdb.storage.engine.rocksdb_files import newest_wal
from dsdb.storage.engine.rocksdb_options import MEMTABLES_MERGED
from dsdb.storage.errors import CorruptionError, DiskError, DiskFullError, StorageError, StoreFormatError, StoreLockedError, WriteStallError
from tests.storage.engine.small_disks import small_disk
from tests.storage.store_copies import copy_open_store

EVERYTHING = (b"", b"\xff" * 32)


@pytest.fixture
def directory(tmp_path: Path) -> Path:
    return tmp_path / "store"


def key_of(number: int) -> bytes:
    return b"\x10 some table prefix " + number.to_bytes(4, "big")


def write(engine: RocksEngine, numbers: range, value: bytes = b"value", family: Family = Family.DELTA) -> None:
    batch = engine.new_batch()
    for number in numbers:
        batch.put(family, key_of(number), value)
    engine.write(batch)


def count(engine: RocksEngine, *, reverse: bool = False) -> int:
    return sum(len(keys) for keys, _ in engine.scan(Family.DELTA, *EVERYTHING, reverse=reverse))


def flip_byte(path: Path, offset: int) -> None:
    content = bytearray(path.read_bytes())
    content[offset] ^= 0xFF
    path.write_bytes(content)


# ---- Opening ----


def test_open_explains_an_unusable_directory(directory: Path) -> None:
    with pytest.raises(StoreFormatError, match="holds no store"):
        RocksEngine.open(directory, create=False)
    assert not directory.exists()
    RocksEngine.open(directory, create=True).close()
    with pytest.raises(StoreFormatError, match="already holds a store"):
        RocksEngine.open(directory, create=True)


def test_open_refuses_other_column_families(directory: Path) -> None:
    options = rocksdict.Options(raw_mode=True)
    options.create_if_missing(True)
    options.create_missing_column_families(True)
    rocksdict.Rdict(str(directory), options, {"meta": rocksdict.Options(raw_mode=True)}).close()
    with pytest.raises(StoreFormatError, match="meta"):
        RocksEngine.open(directory, create=False)


def test_open_twice_is_refused(directory: Path) -> None:
    engine = RocksEngine.open(directory, create=True)
    with pytest.raises(StoreLockedError):
        RocksEngine.open(directory, create=False)
    engine.close()


def test_close_releases_the_directory_despite_open_snapshots(directory: Path) -> None:
    engine = RocksEngine.open(directory, create=True)
    write(engine, range(100))
    scan = engine.scan(Family.DELTA, *EVERYTHING, chunk_rows=10)
    next(scan)
    snapshot = engine.snapshot()
    snapshot_scan = snapshot.scan(Family.DELTA, *EVERYTHING, chunk_rows=10)
    next(snapshot_scan)
    assert engine.first(Family.DELTA, key_of(1), key_of(2)) is not None
    engine.close()
    engine.close()
    reopened = RocksEngine.open(directory, create=False)
    assert count(reopened) == 100
    for use in (
        lambda: engine.get(Family.DELTA, b"k"),
        lambda: engine.multi_get(Family.DELTA, [b"k"]),
        lambda: engine.first(Family.DELTA, b"a", b"b"),
        lambda: engine.scan(Family.DELTA, b"a", b"b"),
        lambda: snapshot.get(Family.DELTA, b"k"),
        lambda: engine.write(engine.new_batch()),
        engine.sync,
        engine.snapshot,
        engine.statistics,
    ):
        with pytest.raises(StorageError):
            use()
    assert list(scan) == list(snapshot_scan) == []
    reopened.close()


# ---- Corruption ----


@pytest.fixture
def corrupt(directory: Path) -> Iterator[RocksEngine]:
    """An engine with one table file, which has a corrupt block in its middle."""
    engine = RocksEngine.open(directory, create=True)
    chance = random.Random(1)
    batch = engine.new_batch()
    for number in range(20_000):
        batch.put(Family.DELTA, key_of(number), chance.randbytes(50))
    engine.write(batch)
    engine.flush()
    engine.close()
    table = max(directory.glob("*.sst"), key=lambda path: path.stat().st_size)
    flip_byte(table, table.stat().st_size // 2)
    engine = RocksEngine.open(directory, create=False)
    yield engine
    engine.close()


@pytest.mark.parametrize("reverse", [False, True])
@pytest.mark.parametrize("of_snapshot", [False, True])
def test_a_scan_over_a_corrupt_block_raises(corrupt: RocksEngine, reverse: bool, of_snapshot: bool) -> None:
    rows = 0
    reader = corrupt.snapshot() if of_snapshot else corrupt
    scan = reader.scan(Family.DELTA, *EVERYTHING, reverse=reverse)
    with pytest.raises(CorruptionError):  # noqa: PT012  # rows before the error are allowed
        for keys, _ in scan:
            rows += len(keys)
    assert 0 < rows < 20_000


def test_every_kind_of_read_of_a_corrupt_block_raises(corrupt: RocksEngine, directory: Path) -> None:
    """Reads of other blocks still work, and errors that somebody keeps do not keep the directory locked."""
    wrong = []
    for number in range(20_000):
        key = key_of(number)
        if corrupt.first(Family.DELTA, key, key + b"\x00") is None:
            wrong.append(number)
        if number > 9_000:
            break
    assert wrong == []
    broken = next(number for number in range(9_000, 11_000) if is_corrupt(corrupt, number))
    key, after = key_of(broken), key_of(broken + 1)
    errors = []
    for read in (
        lambda: corrupt.get(Family.DELTA, key),
        lambda: corrupt.multi_get(Family.DELTA, [key_of(1), key]),
        lambda: corrupt.first(Family.DELTA, key[:5], after) and corrupt.first(Family.DELTA, key, after),
        lambda: corrupt.last(Family.DELTA, key, after),
        lambda: list(corrupt.scan(Family.DELTA, key, after)),
        lambda: list(corrupt.scan(Family.DELTA, key, after, reverse=True)),
        lambda: corrupt.snapshot().get(Family.DELTA, key),
        lambda: corrupt.snapshot().multi_get(Family.DELTA, [key]),
    ):
        with pytest.raises(CorruptionError) as caught:
            read()
        errors.append(caught.value)
    assert corrupt.get(Family.DELTA, key_of(1)) is not None
    corrupt.close()
    RocksEngine.open(directory, create=False).close()


def is_corrupt(engine: RocksEngine, number: int) -> bool:
    try:
        return engine.get(Family.DELTA, key_of(number)) is None
    except CorruptionError:
        return True


# ---- The log ----


def crashed_copy(directory: Path, copy: Path, log_bytes: int) -> Path:
    """Copy the directory as a power loss leaves it: the log ends at `log_bytes`."""
    copy_open_store(directory, copy)
    os.truncate(newest_wal(copy), log_bytes)
    return copy


def test_a_torn_log_loses_only_unsynced_writes(directory: Path, tmp_path: Path) -> None:
    engine = RocksEngine.open(directory, create=True)
    for first in range(0, 100, 10):
        write(engine, range(first, first + 10))
        write(engine, range(first, first + 10), family=Family.RAFT)
    engine.sync()
    synced_bytes = newest_wal(directory).stat().st_size
    for first in range(100, 200, 10):
        write(engine, range(first, first + 10))
    written_bytes = newest_wal(directory).stat().st_size
    counts = []
    for log_bytes in [*range(synced_bytes, written_bytes, (written_bytes - synced_bytes) // 12), written_bytes]:
        crashed = crashed_copy(directory, tmp_path / f"at-{log_bytes}", log_bytes)
        survivor = RocksEngine.open(crashed, create=False)
        keys = [key for chunk, _ in survivor.scan(Family.DELTA, *EVERYTHING) for key in chunk]
        # A prefix of whole batches, including all synced ones, and both families end at the same batch.
        assert keys == [key_of(number) for number in range(len(keys))]
        assert len(keys) % 10 == 0
        assert sum(len(chunk) for chunk, _ in survivor.scan(Family.RAFT, *EVERYTHING)) == 100
        counts.append(len(keys))
        survivor.close()
    engine.close()
    assert counts == sorted(counts)
    assert (counts[0], counts[-1]) == (100, 200)
    assert len(set(counts)) > 3


def write_much(engine: RocksEngine, first: int, count: int, chance: random.Random) -> None:
    """Write numbered rows, one batch each.  Some span several blocks of the log."""
    for number in range(first, first + count):
        write(engine, range(number, number + 1), chance.randbytes(chance.choice((20, 500, 5_000, 70_000))))


def lose_pages(log: Path, behind: int, chance: random.Random) -> None:
    """Replace some pages after the synced size by zeros."""
    content = bytearray(log.read_bytes())
    pages = range(behind // 4096, -(-len(content) // 4096))
    for page in chance.sample(pages, chance.randint(1, 3)):
        begin, end = max(page * 4096, behind), min(page * 4096 + 4096, len(content))
        content[begin:end] = bytes(end - begin)
    log.write_bytes(content)


@pytest.mark.long
@pytest.mark.parametrize("seed", range(4))
def test_lost_pages_of_the_log_cost_only_unsynced_writes(directory: Path, tmp_path: Path, seed: int) -> None:
    chance = random.Random(seed)
    engine = RocksEngine.open(directory, create=True)
    write_much(engine, 0, 20, chance)
    engine.sync()
    synced_bytes = newest_wal(directory).stat().st_size
    write_much(engine, 20, 40, chance)
    counts = set()
    for case in range(12):
        crashed = copy_open_store(directory, tmp_path / f"crashed-{case}")
        lose_pages(newest_wal(crashed), synced_bytes, chance)
        for _ in range(2):
            survivor = RocksEngine.open(crashed, create=False)
            keys = [key for chunk, _ in survivor.scan(Family.DELTA, *EVERYTHING) for key in chunk]
            assert keys == [key_of(number) for number in range(len(keys))]
            assert 20 <= len(keys) < 60
            survivor.close()
        counts.add(len(keys))
    assert len(counts) > 3
    crashed = copy_open_store(directory, tmp_path / "damaged")
    content = bytearray(newest_wal(crashed).read_bytes())
    page = chance.randrange(synced_bytes // 4096) * 4096
    content[page : page + 4096] = bytes(4096)
    newest_wal(crashed).write_bytes(content)
    for _ in range(2):
        with pytest.raises(CorruptionError):
            RocksEngine.open(crashed, create=False)
    engine.close()


def test_a_lost_page_at_a_block_boundary_leaves_no_gap(directory: Path, tmp_path: Path) -> None:
    """RocksDB skips zeros there, and would recover later writes without the earlier ones."""
    engine = RocksEngine.open(directory, create=True)
    write(engine, range(1))
    engine.sync()
    for number in range(1, 60):
        write(engine, range(number, number + 1), bytes(range(1, 201)) * 10)
    crashed = copy_open_store(directory, tmp_path / "crashed")
    content = bytearray(newest_wal(crashed).read_bytes())
    content[32768 : 32768 + 4096] = bytes(4096)
    newest_wal(crashed).write_bytes(content)
    survivor = RocksEngine.open(crashed, create=False)
    keys = [key for chunk, _ in survivor.scan(Family.DELTA, *EVERYTHING) for key in chunk]
    assert keys == [key_of(number) for number in range(len(keys))]
    assert 10 < len(keys) < 17
    survivor.close()
    (crashed / NOTE_NAME).unlink()
    RocksEngine.open(crashed, create=False).close()  # stores of the first release have no record of the synced size
    engine.close()


def test_a_log_shorter_than_its_synced_size_is_corruption(directory: Path, tmp_path: Path) -> None:
    engine = RocksEngine.open(directory, create=True)
    sizes = []
    for number in range(10):
        write(engine, range(number, number + 1))
        sizes.append(newest_wal(directory).stat().st_size)
    engine.sync()
    for size in (sizes[5], sizes[5] + 10, 0):
        crashed = crashed_copy(directory, tmp_path / f"at-{size}", size)
        for _ in range(2):
            with pytest.raises(CorruptionError, match="acknowledged writes are lost"):
                RocksEngine.open(crashed, create=False)
    engine.close()


def test_a_store_that_another_process_has_open_is_not_changed(directory: Path) -> None:
    engine = RocksEngine.open(directory, create=True)
    write(engine, range(10))
    engine.sync()
    before = newest_wal(directory).read_bytes()
    code = "import sys, pathlib; from dsdb.storage.engine.rocksdb import RocksEngine as E; E.open(pathlib.Path(sys.argv[1]), create=False)"
    for _ in range(2):
        with pytest.raises(StoreLockedError):
            RocksEngine.open(directory, create=False)
        other = subprocess.run([sys.executable, "-c", code, str(directory)], capture_output=True, text=True, check=False)
        assert "StoreLockedError" in other.stderr
    assert newest_wal(directory).read_bytes() == before
    engine.close()


def test_a_flipped_byte_inside_the_log_is_corruption(directory: Path, tmp_path: Path) -> None:
    engine = RocksEngine.open(directory, create=True)
    for first in range(0, 1000, 10):
        write(engine, range(first, first + 10))
    engine.sync()
    log_bytes = newest_wal(directory).stat().st_size
    crashed = crashed_copy(directory, tmp_path / "crashed", log_bytes)
    engine.close()
    flip_byte(newest_wal(crashed), log_bytes // 2)
    with pytest.raises(CorruptionError):
        RocksEngine.open(crashed, create=False)


def test_a_sync_flushes_the_cache_of_the_drive_where_the_system_has_a_call_for_it(directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The note must not claim a sync before that.  A file system without the call is no failure of the disk."""
    notes, failures = [], [errno.EIO, errno.ENOTSUP]

    def full_sync(file: int, command: int) -> None:
        notes.append((command, log_repair.read_note(directory)))
        if len(notes) > 1:
            raise OSError(failures.pop(), "failed")

    monkeypatch.setattr(log_repair, "_FULL_SYNC", 51)
    monkeypatch.setattr(log_repair.fcntl, "fcntl", full_sync)
    with contextlib.closing(RocksEngine.open(directory, create=True)) as engine:
        for number in range(2):
            write(engine, range(number, number + 1))
            engine.sync()
        with pytest.raises(DiskError):
            engine.sync()
    assert notes == [(51, None), (51, 1), (51, 2)]


# ---- Refused writes ----


LEFT_OPEN: list[RocksEngine] = []


def test_a_stalled_write_raises_and_can_be_repeated(directory: Path) -> None:
    engine = RocksEngine.open(directory, create=True, write_buffer_bytes=64 << 10)
    chance = random.Random(2)
    written = 0
    stalled = None
    while stalled is None:
        assert written < 5_000, "never stalled"
        batch = engine.new_batch()
        for number in range(30):
            batch.put(Family.DELTA, key_of(written * 30 + number), chance.randbytes(3000))
        try:
            engine.write(batch)
        except WriteStallError:
            stalled = batch
        else:
            written += 1
    assert count(engine) == written * 30
    assert engine.statistics()["write_stalls"] == 1
    for _ in range(1000):
        try:
            engine.write(stalled)
            break
        except WriteStallError:
            engine.flush()
    assert count(engine) == written * 30 + 30
    # Near a stall, RocksDB may wait very long before it flushes and closes, so this engine stays open.
    LEFT_OPEN.append(engine)


def fill(path: Path) -> None:
    """Write a file until its disk is full."""
    with open(path, "wb", buffering=0) as file, contextlib.suppress(OSError):
        while True:
            file.write(bytes(1 << 16))


def test_writes_resume_when_a_full_disk_has_some_room_again(tmp_path: Path) -> None:
    with small_disk(tmp_path, 100) as disk:
        engine = RocksEngine.open(disk / "store", create=True)
        write(engine, range(1000), random.Random(3).randbytes(1000))
        fill(disk / "other")
        with pytest.raises(DiskFullError):  # noqa: PT012  # the last page of the log may have room for some writes
            for number in range(100):
                write(engine, range(number, number + 1), bytes(1000))
        with pytest.raises(DiskFullError):
            engine.sync()
        os.truncate(disk / "other", (disk / "other").stat().st_size - (11 << 20))
        refused = 0
        while refused < 300:  # RocksDB checks for space every five seconds
            try:
                write(engine, range(5000, 5001))
                break
            except DiskFullError:
                refused += 1
                time.sleep(0.1)
        engine.sync()
        assert count(engine) == 1001
        # From now on the engine finds the disk full before RocksDB does, and so need not wait for it.
        for number in (6000, 6001):
            fill(disk / "again")
            with pytest.raises(DiskFullError):
                write(engine, range(number, number + 1), bytes(10_000))
            (disk / "again").unlink()
            write(engine, range(number, number + 1))
            engine.sync()
        assert count(engine) == 1003
        engine.close()


def test_a_full_disk_refuses_writes_and_allows_reads(tmp_path: Path) -> None:
    with small_disk(tmp_path, 4) as disk:
        engine = RocksEngine.open(disk / "store", create=True)
        chance = random.Random(3)
        written = 0
        with pytest.raises(DiskFullError):  # noqa: PT012  # writes before the error succeed
            for first in range(0, 10_000, 100):
                write(engine, range(first, first + 100), chance.randbytes(1000))
                written = first + 100
        assert 0 < written < 10_000
        assert count(engine) == written
        with pytest.raises(DiskFullError):
            write(engine, range(1))
        with pytest.raises(DiskFullError):
            engine.close()


def test_closing_a_database_does_not_block_other_threads(directory: Path) -> None:
    engine = RocksEngine.open(directory, create=True)
    value = random.Random(4).randbytes(20_000)
    for first in range(0, 800, 50):
        write(engine, range(first, first + 50), value)
    assert engine.statistics()["memtable_bytes"] > 10_000_000
    turns = 0
    is_closed = threading.Event()

    def work() -> None:
        nonlocal turns
        while not is_closed.wait(0.001):
            turns += 1

    thread = threading.Thread(target=work)
    thread.start()
    engine.close()
    is_closed.set()
    thread.join()
    assert turns > 20


# ---- Reads and statistics ----


def test_a_batch_cannot_be_written_twice(directory: Path) -> None:
    engine = RocksEngine.open(directory, create=True)
    batch = engine.new_batch()
    batch.put(Family.META, b"key", b"value")
    assert (len(batch), batch.size_bytes) == (1, 8)
    engine.write(batch)
    with pytest.raises(AssertionError, match="once"):
        engine.write(batch)
    engine.close()


def test_a_wrong_argument_is_not_reported_as_a_disk_error(directory: Path) -> None:
    engine = RocksEngine.open(directory, create=True)
    with pytest.raises(KeyError):
        engine.get(Family.META, "text")  # type: ignore[arg-type]
    engine.close()


def test_a_long_scan_is_unaffected_by_writes_and_flushes(directory: Path) -> None:
    engine = RocksEngine.open(directory, create=True)
    write(engine, range(5_000), b"before")
    scan, reverse = engine.scan(Family.DELTA, *EVERYTHING, chunk_rows=700), engine.scan(Family.DELTA, *EVERYTHING, reverse=True)
    rows = list(next(scan)[1])
    write(engine, range(10_000), b"after")
    engine.flush()
    for _, values in scan:
        rows += values
    assert rows == [b"before"] * 5_000
    assert [value for _, values in reverse for value in values] == [b"after"] * 10_000
    engine.close()


def test_a_read_does_not_scan_deleted_keys_after_its_own(directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    engine = RocksEngine.open(directory, create=True)
    keys = [b"\x10" + bytes(7) + number.to_bytes(8, "big") + b" version" for number in range(500)]
    batch = engine.new_batch()
    for key in [*keys, b"\x20"]:
        batch.put(Family.DELTA, key, b"value")
    for key in keys:
        batch.delete(Family.DELTA, key)
    engine.write(batch)
    options = rocksdb_reads.same_prefix()
    options.set_max_skippable_internal_keys(100)
    monkeypatch.setattr(rocksdb_state, "SAME_PREFIX", options)
    for flushed in (False, True):
        if flushed:
            engine.flush()
        for key in keys[::100]:
            assert engine.first(Family.DELTA, key, key + b"\xff") is None
    # Neither does a scan after compaction.
    engine.compact(Family.DELTA, keys[0], keys[-1] + b"\xff")
    assert engine._families[Family.DELTA].property_int_value("rocksdb.estimate-num-keys") == 1
    assert engine._families[Family.DELTA].property_int_value("rocksdb.num-entries-active-mem-table") == 0
    assert count(engine) == 1
    engine.close()


def test_a_read_stops_at_its_key_despite_many_deletions_behind_it(directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A fully folded table has only deleted entries in DELTA, and their keys may share a long prefix."""
    engine = RocksEngine.open(directory, create=True)
    keys = [b"\x10" + bytes(15) + number.to_bytes(8, "big") + b" version" for number in range(500)]
    batch = engine.new_batch()
    for key in keys:
        batch.put(Family.DELTA, key, b"value")
        batch.delete(Family.DELTA, key)
    engine.write(batch)
    bounded_by, ends = rocksdb_reads.bounded_by, []

    def strictly_bounded_by(end: bytes) -> rocksdict.ReadOptions:
        ends.append(end)
        options = bounded_by(end)
        options.set_max_skippable_internal_keys(10)
        return options

    monkeypatch.setattr(rocksdb_state, "bounded_by", strictly_bounded_by)
    for flushed in (False, True):
        if flushed:
            engine.flush()
        ends.clear()
        for key in keys[::100]:
            assert engine.first(Family.DELTA, key, key + b"\xff") is None
        assert len(ends) >= 4, "the others have few deleted entries behind them"
        assert engine.first(Family.DELTA, b"\x10", keys[5]) is None
    engine.close()


@pytest.mark.parametrize("reverse", [False, True])
def test_each_snapshot_keeps_its_own_state(directory: Path, reverse: bool) -> None:
    """Several scans read each snapshot before the next write, after it, or on both sides of it."""
    engine = RocksEngine.open(directory, create=True)
    write(engine, range(100), b"first")
    first = engine.snapshot()
    begun = first.scan(Family.DELTA, *EVERYTHING, reverse=reverse, chunk_rows=30)
    next(begun)
    write(engine, range(200), b"second")
    second, same = engine.snapshot(), engine.snapshot()
    write(engine, range(300), b"third")
    assert sum(len(keys) for keys, _ in begun) == 70
    scans = [reader.scan(Family.DELTA, *EVERYTHING, reverse=reverse, chunk_rows=7) for reader in (first, second, same, engine)]
    rows: list[list[bytes]] = [[], [], [], []]
    while any(chunks := [next(scan, ([], [])) for scan in scans]) and any(keys for keys, _ in chunks):
        for index, (_, values) in enumerate(chunks):
            rows[index] += values
    assert rows == [[b"first"] * 100, [b"second"] * 200, [b"second"] * 200, [b"third"] * 300]
    assert [reader.get(Family.DELTA, key_of(150)) for reader in (first, second, engine)] == [None, b"second", b"third"]
    second.release()
    assert same.last(Family.DELTA, *EVERYTHING) == (key_of(199), b"second")
    assert first.first(Family.DELTA, key_of(99), key_of(200)) == (key_of(99), b"first")
    engine.close()


def test_statistics_count_stored_data(directory: Path) -> None:
    engine = RocksEngine.open(directory, create=True)
    write(engine, range(1000))
    before = engine.statistics()
    engine.flush()
    after = engine.statistics()
    engine.close()
    assert before["estimated_keys"] == after["estimated_keys"] == 1000
    assert before["sst_bytes"] == 0 < after["sst_bytes"]
    assert after["level0_files"] == 1


def bytes_read() -> int:
    """Return the bytes that this process has read from files, including those from the system's cache."""
    return int(Path("/proc/self/io").read_text().split()[1])


@pytest.mark.long
def test_a_point_read_does_not_load_the_filter_of_a_whole_file(directory: Path) -> None:
    def key(number: int) -> bytes:
        return b"\x10" + number.to_bytes(12, "big") + bytes(8)

    very_many = 500_000
    engine = RocksEngine.open(directory, create=True, cache_bytes=8 << 20)
    family = engine._families[Family.DELTA]
    # Compacting two overlapping files makes one file of the last level.  The cache pins filters of first-level files, even after a move.
    for first in range(2):
        batch = engine.new_batch()
        for number in range(first, very_many, 2):
            batch.put(Family.DELTA, key(number), b"value")
        engine.write(batch)
        family.flush()
    family.compact_range(None, None)
    engine.get(Family.DELTA, key(7))
    before = bytes_read()
    for _ in range(100):
        assert engine.get(Family.DELTA, key(7)) == b"value"
    # A single filter for all these keys would take 1.2 MB, more than a shard of the cache holds.
    assert bytes_read() - before < 1 << 20
    engine.close()


@pytest.mark.parametrize("reverse", [False, True])
@pytest.mark.parametrize("made", ["live", "frozen", "in memory"])
def test_scan_chunks_of_large_rows_are_short(directory: Path, made: str, reverse: bool) -> None:
    engine = MemoryEngine() if made == "in memory" else RocksEngine.open(directory, create=True)
    batch = engine.new_batch()
    values = {key_of(number): b"v" * (100_000 if 500 <= number < 560 else 30) for number in range(3_000)}
    for key, value in values.items():
        batch.put(Family.DELTA, key, value)
    engine.write(batch)
    snapshot = engine.snapshot()
    if made == "frozen":
        batch = engine.new_batch()
        batch.delete_range(Family.DELTA, *EVERYTHING)
        engine.write(batch)
    read: dict[bytes, bytes] = {}
    for keys, found in snapshot.scan(Family.DELTA, *EVERYTHING, reverse=reverse):
        # The first chunk after small rows may be too large, but only by a bounded factor.
        assert sum(map(len, found)) < 6 * SCAN_CHUNK_BYTES
        read |= zip(keys, found, strict=True)
    assert list(read.items()) == sorted(values.items(), reverse=reverse)
    snapshot.release()
    engine.close()


def test_syncs_hand_a_growing_table_file_to_the_disk_in_steps(directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    # On a busy machine the file grows by only a few kilobytes between two steps.
    steps, step = [], 512
    monkeypatch.setattr(write_back, "STEP_BYTES_MAX", step)
    monkeypatch.setattr(write_back, "begin_writing", lambda _file, begin, end: steps.append((begin, end - begin)))
    monkeypatch.setattr("dsdb.storage.engine.rocksdb_options.TABLE_BYTES_PER_S_MAX", 20 << 20)
    with contextlib.closing(RocksEngine.open(directory, create=True)) as engine:
        # On a busy machine a whole flush may pass between two syncs.
        for _ in range(20):
            write(engine, range(200), bytes(16_000), Family.BLOCK)
            (flush := threading.Thread(target=engine.flush)).start()
            while flush.is_alive():
                engine.sync()
                flush.join(write_back.STEP_S)
            if (step, step) in steps:
                break
    assert {(0, step), (step, step)} <= set(steps)
    assert max(size for _, size in steps) == step


@pytest.mark.parametrize("call", [RocksEngine.flush, lambda engine: engine.compact(Family.DELTA, *EVERYTHING)], ids=["flush", "compact"])
def test_a_manual_flush_ends_although_an_automatic_one_has_just_begun(directory: Path, call) -> None:
    def race() -> None:
        for _ in range(3):
            for number in range(MEMTABLES_MERGED):
                write(engine, range(number, number + 1), bytes(300_000))
            # This write starts the automatic flush, which first syncs the logs.
            write(engine, range(1))
            time.sleep(0.0005)
            call(engine)

    engine = RocksEngine.open(directory, create=True, write_buffer_bytes=1 << 20)
    thread = threading.Thread(target=race, daemon=True)
    thread.start()
    thread.join(60)
    assert not thread.is_alive()
    assert count(engine) == MEMTABLES_MERGED
    engine.close()
