"""The engine on disk: RocksDB through rocksdict in raw mode.

Each store is one database, with a column family for each `Family` and one write-ahead log for all of them.

    write ─▶ memtables + WAL in the page cache      (holds the GIL for microseconds)
    sync  ─▶ fdatasync of the WAL                   (releases the GIL, takes milliseconds; disk thread)

Invariants:
- The families are fixed at creation and checked at every open, because a write to a missing one blocks all further writes.
- Every batch goes through the WAL.  After a crash a store opens with all synced writes and a prefix of the others, or it refuses to open
  (`log_repair`).
- No write waits.  Where RocksDB would stall, `write` raises `WriteStallError`.
- No iterator is open after `close`.
- `ReadOptions.set_iterate_lower_bound` is never used: in rocksdict it sets the *upper* bound.

Not here: reads and snapshots (`rocksdb_state`); versions of keys (`dsdb.storage.mvcc`); identity and format of a store (`dsdb.store`).
"""

import contextlib
import os
import shutil
import sys
import threading
import time
import weakref
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final, cast

import rocksdict
from rocksdict import Rdict

if sys.platform != "win32":
    import fcntl

from collections.abc import Callable

from dsdb.storage.engine.batch import RecordedBatch, spans_of_files
from dsdb.storage.engine.cache_misses import SLICE_KEYS, MissGuard
from dsdb.storage.engine.log_repair import NOTE_NAME, SyncNote, repair_log
from dsdb.storage.engine.port import SCAN_CHUNK_ROWS, DiskSpace, Family, KeysAndValues, StagedFile, TableFile, WriteBatch, WriteObserver
from dsdb.storage.engine.rocksdb_errors import classify, clear_error_frames
from dsdb.storage.engine.rocksdb_files import STATISTICS, check_manifest, directory_bytes, remove_saved_options, table_files
from dsdb.storage.engine.rocksdb_misses import RocksGuard
from dsdb.storage.engine.rocksdb_options import (
    FULL_COMPACTION,
    OPEN_FILES_MAX,
    block_cache,
    database_options,
    family_options,
)
from dsdb.storage.engine.rocksdb_reads import bounded_by, read_onwards
from dsdb.storage.engine.rocksdb_staging import FOLDER, RocksFileWriter, has_hard_links, ingest_files, remove_files
from dsdb.storage.engine.rocksdb_state import State
from dsdb.storage.engine.write_back import STEP_S, WriteBack
from dsdb.storage.errors import (
    DamagedFileError,
    DiskError,
    DiskFullError,
    StorageError,
    StoreFormatError,
    StoreLockedError,
    WriteStallError,
)

CACHE_BYTES_DEFAULT = 64 << 20
WRITE_BUFFER_BYTES_DEFAULT = 32 << 20
FLUSH_PAUSE_S = 0.1
"""Time until the request for a flush is repeated.  It doubles, so a long compaction causes few early flushes."""
FEW_KEYS = 32
"""More keys are read in one call of RocksDB.  That releases the GIL, which a busy thread may then keep for milliseconds."""

_FAMILIES: Final = tuple(Family)
_WITHOUT_ROWS = frozenset({Family.META, Family.RAFT})
_RUNNING_JOBS = ("rocksdb.num-running-flushes", "rocksdb.num-running-compactions")

_open_engines: "weakref.WeakValueDictionary[tuple[int, int], RocksEngine]" = weakref.WeakValueDictionary()
"""The open engines of this process, by device and inode of their directories."""

CHECKED_WRITES = 1_000_000
"""Accepted writes that are checked after the disk was last full: many minutes under full load."""
SPARE_BYTES = 1 << 20
"""Room that must remain after a write, since the log needs more than the keys and values, and other files grow meanwhile."""


def _inode(directory: Path) -> tuple[int, int]:
    found = directory.stat()
    return found.st_dev, found.st_ino


@contextlib.contextmanager
def lock_directory(directory: Path) -> Iterator[None]:
    """Lock a store's directory against other processes.  Raises StoreLockedError if the store is open.

    This takes RocksDB's own file lock.  A process loses such a lock when it closes any handle of the file, so a store that is open in this
    process must not be locked again.
    """
    engine = _open_engines.get(_inode(directory))
    if engine is not None and engine.is_open:
        raise StoreLockedError(f"{directory} is open in this process")
    if sys.platform == "win32":
        yield  # Windows refuses to open a file that another process writes.
        return
    with open(directory / "LOCK", "ab") as file:
        try:
            fcntl.lockf(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError as error:
            raise StoreLockedError(f"{directory} is open in another process: {error}") from None
        yield


@contextlib.contextmanager
def _repeating_flushes(families: Sequence[Rdict]) -> Iterator[None]:
    """Ask again for the flush of closed memtables while the body waits for a manual flush or compaction.

    A flush chooses its memtables, syncs the logs, and then clears the family's request for a flush.  So RocksDB loses a request that comes
    during that sync, and its caller would wait until MEMTABLES_MERGED memtables are full.
    """
    has_ended = threading.Event()
    thread = threading.Thread(target=_repeat_flushes, args=(families, has_ended), name="dsdb-flush", daemon=True)
    with contextlib.suppress(RuntimeError):  # the system, or an interpreter that exits, allows no more threads
        thread.start()
    try:
        yield
    finally:
        has_ended.set()
        if thread.is_alive():
            thread.join()


def _repeat_flushes(families: Sequence[Rdict], has_ended: threading.Event) -> None:
    pause_s = FLUSH_PAUSE_S
    while not has_ended.wait(pause_s):
        pause_s *= 2
        for family in families:
            with contextlib.suppress(Exception):  # rocksdict raises bare Exception; the waiting call reports it
                if family.property_int_value("rocksdb.num-immutable-mem-table"):
                    family.flush(False)


class _OpenScans:
    """The unfinished scans, which must be closed before the database because they hold iterators."""

    def __init__(self) -> None:
        self._scans: weakref.WeakSet[Iterator[KeysAndValues]] = weakref.WeakSet()

    def add(self, scan: Iterator[KeysAndValues]) -> Iterator[KeysAndValues]:
        self._scans.add(scan)
        return scan

    def close(self) -> None:
        for scan in list(self._scans):
            scan.close()  # type: ignore[attr-defined]  # they are all generators of `_scan`


def _in_slices(
    read: Callable[[Family, Sequence[bytes]], list[bytes | None]], guard: MissGuard, family: Family, keys: Sequence[bytes]
) -> list[bytes | None]:
    """Read many keys so that a slow disk is noticed after the first ones."""
    values: list[bytes | None] = []
    for some in guard.slices(family, keys):
        values += read(family, some)
    return values


class RocksSnapshot:
    """A snapshot of a `RocksEngine`.  Implements `port.EngineSnapshot`."""

    def __init__(self, state: State, write_lock: threading.Lock, guard: MissGuard) -> None:
        self.guard = guard
        self._snapshot_state: State | None = state
        """None once released."""
        self._write_lock = write_lock
        self._scans = _OpenScans()

    def _state(self) -> State:
        if self._snapshot_state is None:
            raise StorageError("this engine snapshot was released")
        return self._snapshot_state

    def get(self, family: Family, key: bytes) -> bytes | None:
        """Read a key; None if it is not there."""
        return self._state().get(family, key)

    def multi_get(self, family: Family, keys: Sequence[bytes]) -> list[bytes | None]:
        """Return the values of many keys.  Holds the GIL, because rocksdict has no multi-get on a snapshot."""
        return _in_slices(self._state().multi_get, self.guard, family, keys)

    def scan(
        self, family: Family, start: bytes, end: bytes, *, reverse: bool = False, chunk_rows: int = SCAN_CHUNK_ROWS
    ) -> Iterator[KeysAndValues]:
        """Read a span in chunks."""
        state = self._state()
        return self._scans.add(state.scan(family, start, end, reverse, chunk_rows)) if start < end else iter(())

    def first(self, family: Family, start: bytes, end: bytes) -> tuple[bytes, bytes] | None:
        """Read the first key of [start, end)."""
        return self._state().first(family, start, end)

    def empty_until(self, family: Family, start: bytes, end: bytes) -> bytes:
        """Return a key below which [start, end) has none."""
        return self._state().empty_until(family, start, end)

    def last(self, family: Family, start: bytes, end: bytes) -> tuple[bytes, bytes] | None:
        """Read the last key of [start, end)."""
        return self._state().last(family, start, end)

    def release(self) -> None:
        """Release the snapshot and end its scans."""
        self._scans.close()
        state, self._snapshot_state = self._snapshot_state, None
        if state is not None:
            with self._write_lock:
                state.open_snapshots -= 1


class RocksEngine:
    """A store on disk.  Implements `port.Engine`.  Create instances by `RocksEngine.open`."""

    def __init__(self, database: Rdict, options: rocksdict.Options, directory: Path, open_files_max: int) -> None:
        self._directory = directory
        self._synced = SyncNote(directory)
        self._write_back, self._write_back_due_at = WriteBack(directory, open_files_max // 4), 0.0
        self._full: str | None = None
        """The error of the last write, if a full disk refused it."""
        self._free_space = FreeSpaceCheck(directory)
        self._database: Rdict | None = database
        """None once closed."""
        self._families = {family: database.get_column_family(family.value) for family in _FAMILIES}
        self._handles = {family: database.get_column_family_handle(family.value) for family in _FAMILIES}
        self._write_options = rocksdict.WriteOptions()
        self._write_options.no_slowdown = True
        self._write_lock = threading.Lock()
        """Held by writes, and by code that must not run during one."""
        self.guard: MissGuard = RocksGuard(self._families, options)
        self._current = State(self._families, self._write_lock, self.guard)
        """The state since the last write."""
        self._snapshots: weakref.WeakSet[RocksSnapshot] = weakref.WeakSet()
        self._scans = _OpenScans()
        self._write_observer: WriteObserver = lambda _: None
        self._stalls = 0
        """Batches refused because RocksDB would have waited."""

    @classmethod
    def open(
        cls,
        directory: Path,
        *,
        create: bool,
        cache_bytes: int = CACHE_BYTES_DEFAULT,
        write_buffer_bytes: int = WRITE_BUFFER_BYTES_DEFAULT,
        open_files_max: int = OPEN_FILES_MAX,
    ) -> "RocksEngine":
        """Open the store in a directory, or create one there.

        Raises StoreFormatError if the directory has a store already (`create`), has none, or holds something else.  Raises StoreLockedError
        and DamagedFileError.
        """
        is_there = (directory / "CURRENT").exists()
        if create and is_there:
            raise StoreFormatError(f"{directory} already holds a store")
        if not create and not is_there:
            raise StoreFormatError(f"{directory} holds no store")
        if create:
            directory.mkdir(parents=True, exist_ok=True)
        cache = block_cache(cache_bytes)
        options = database_options(create=create, write_buffer_bytes=write_buffer_bytes, open_files_max=open_files_max)
        synced = 0
        try:
            if not create:
                with lock_directory(directory):
                    check_manifest(directory)
                    found = set(Rdict.list_cf(str(directory)))
                    expected = {"default", *(family.value for family in _FAMILIES)}
                    if found != expected:
                        # Only a store that has been open has the note.
                        kind = DamagedFileError if found < expected and (directory / NOTE_NAME).exists() else StoreFormatError
                        raise kind(f"{directory} holds the families {sorted(found)}, expected {sorted(expected)}")
                    synced = repair_log(directory)
                    remove_saved_options(directory)
            database = Rdict(
                str(directory),
                options,
                {family.value: family_options(family, cache, write_buffer_bytes) for family in _FAMILIES},
            )
            if database.latest_sequence_number() < synced:
                database.close()
                raise DamagedFileError(f"the log in {directory} ends before the end of what was synced: acknowledged writes are lost")
            engine = cls(database, options, directory, open_files_max)
            _open_engines[_inode(directory)] = engine
            return engine
        except StorageError:
            raise
        except Exception as error:  # rocksdict raises bare Exception
            raise classify(error) from None

    @property
    def is_open(self) -> bool:
        """Whether the engine is open."""
        return self._database is not None

    def _open_database(self) -> Rdict:
        if self._database is None:
            raise StorageError("this engine was closed")
        return self._database

    def _source(self, family: Family) -> Rdict:
        source = self._families.get(family)
        if source is None:
            raise StorageError("this engine was closed")
        return source

    def get(self, family: Family, key: bytes) -> bytes | None:
        """Read a key; None if it is not there."""
        source = self._source(family)
        if self.guard.is_on:
            self.guard.check(family, (key,))
        try:
            return cast(bytes | None, source.get(key))
        except Exception as error:  # rocksdict raises bare Exception
            raise classify(error) from None

    def multi_get(self, family: Family, keys: Sequence[bytes]) -> list[bytes | None]:
        """Return the values of many keys."""
        if len(keys) > SLICE_KEYS and family is Family.BLOCK:
            return _in_slices(self._multi_get, self.guard, family, keys)
        began = self.guard.clock()
        values = self._multi_get(family, keys)
        self.guard.waited_since(began)
        return values

    def _multi_get(self, family: Family, keys: Sequence[bytes]) -> list[bytes | None]:
        source = self._source(family)
        if self.guard.is_on:
            self.guard.check(family, keys)
        try:
            return cast(list[bytes | None], source.get(list(keys)) if len(keys) > FEW_KEYS else list(map(source.get, keys)))
        except Exception as error:  # rocksdict raises bare Exception
            raise classify(error) from None

    def scan(
        self, family: Family, start: bytes, end: bytes, *, reverse: bool = False, chunk_rows: int = SCAN_CHUNK_ROWS
    ) -> Iterator[KeysAndValues]:
        """Read a span in chunks, in its current state."""
        self._open_database()
        return self._scans.add(self._current.scan(family, start, end, reverse, chunk_rows)) if start < end else iter(())

    def first(self, family: Family, start: bytes, end: bytes) -> tuple[bytes, bytes] | None:
        """Read the first key of [start, end)."""
        self._open_database()
        return self._current.first(family, start, end)

    def empty_until(self, family: Family, start: bytes, end: bytes) -> bytes:
        """Return a key below which [start, end) has none."""
        self._open_database()
        return self._current.empty_until(family, start, end)

    def last(self, family: Family, start: bytes, end: bytes) -> tuple[bytes, bytes] | None:
        """Read the last key of [start, end)."""
        self._open_database()
        return self._current.last(family, start, end)

    def observe_writes(self, observer: WriteObserver) -> None:
        """Call an observer for each write from now on."""
        self._write_observer = observer

    def new_batch(self) -> RecordedBatch:
        """Return an empty batch."""
        return RecordedBatch()

    def write(self, batch: WriteBatch) -> None:
        """Make a batch visible, without waiting for the disk."""
        assert isinstance(batch, RecordedBatch), type(batch)
        assert not batch.is_written, "a batch is written once"
        database = self._open_database()
        if self._free_space.writes_left:
            try:
                self._free_space.check(batch.size_bytes)
            except DiskFullError as error:
                self._note_full(error)
                raise
        handles, families, rocks_batch = self._handles, batch.puts, rocksdict.WriteBatch(raw_mode=True)
        for family, start, end in batch.spans:
            rocks_batch.delete_range(start, end, handles[family])
        for family, keys in batch.deleted.items():
            handle = handles[family]
            for key in keys:
                rocks_batch.delete(key, handle)
        for family, values in families.items():
            handle = handles[family]
            for key, value in values.items():
                rocks_batch.put(key, value, handle)
        has_rows = not _WITHOUT_ROWS.issuperset(families)
        try:
            with self._write_lock:
                state = self._current
                # A state keeps iterators of rows only, so it outlasts other writes unless a snapshot needs it.
                following = state.end(families) if has_rows or state.open_snapshots else state
                try:
                    database.write(rocks_batch, self._write_options)
                finally:
                    # Also after a failed write: the old state may be frozen, and pooled iterators are cheap to replace.
                    self._current = following
        except Exception as error:  # rocksdict raises bare Exception
            failure = classify(error)
            if isinstance(failure, WriteStallError):
                self._stalls += 1
            elif isinstance(failure, DiskFullError):
                self._note_full(failure)
            raise failure from None
        self._full = None
        batch.is_written = True
        if has_rows or batch.freed:
            self._write_observer(batch)

    def _note_full(self, error: DiskFullError) -> None:
        self._full = str(error)
        self._free_space.note_full()

    def sync(self) -> None:
        """Make all earlier writes durable.  Blocks, and releases the GIL."""
        database = self._open_database()
        sequence = database.latest_sequence_number()
        if self._full is not None:
            # RocksDB would fail the sync, and then refuse all writes until it is opened again.
            raise DiskFullError(self._full)
        try:
            database.flush_wal(True)
            self._synced.flush_drive()
        except Exception as error:  # rocksdict raises bare Exception
            # After a failed sync the content of the disk is unknown, whatever the reason was.
            raise classify((DamagedFileError if str(error).startswith("Corruption") else DiskError)(str(error))) from None
        self._synced.write(sequence)
        if (now := time.monotonic()) >= self._write_back_due_at:
            self._write_back_due_at = now + STEP_S
            if any(map(database.property_int_value, _RUNNING_JOBS)):
                self._write_back.wake()

    def stream(self, family: Family, start: bytes, end: bytes, chunk_bytes: int) -> Iterator[KeysAndValues]:
        """Read a span in the state at this call, without filling the block cache."""
        options = bounded_by(end)
        cast(Callable[[bool], None], options.fill_cache)(False)  # rocksdict's stub lacks the argument
        # Also on a disk that seems fast: that of an idle store always does, and the iterator cannot change its options later.
        options.set_readahead_size(chunk_bytes)
        return self._scans.add(self._stream(self._source(family).iter(options), (start, end), chunk_bytes))

    @staticmethod
    def _stream(iterator: rocksdict.RdictIter, bounds: tuple[bytes, bytes], chunk_bytes: int) -> Iterator[KeysAndValues]:
        """bounds: also keeps the iterator's upper bound alive."""
        try:
            iterator.seek(bounds[0])
            while (rows := read_onwards(iterator, chunk_bytes))[0]:
                yield rows
        except Exception as error:  # rocksdict raises bare Exception
            raise classify(error) from None

    def ingests_in_place(self) -> bool:
        """Tell whether the file system has hard links."""
        return has_hard_links(self._directory / FOLDER)

    def stage_file(self, family: Family, name: str) -> RocksFileWriter:
        """Begin a table file for `ingest`."""
        return RocksFileWriter(self._directory / FOLDER / name, family)

    def ingest(self, files: Sequence[StagedFile]) -> bool:
        """Set the keys of staged files of one family.  Return False if a memtable has keys among theirs."""
        family = files[0].family
        with self._write_lock, self._synced.bypassing_log(self._open_database().latest_sequence_number):
            following = self._current.end((family,))
            try:
                is_done = ingest_files(self._families[family], [self._directory / FOLDER / file.name for file in files])
            finally:
                self._current = following
        if is_done:
            self._write_observer(spans_of_files(files))
        return is_done

    def remove_staged(self, prefix: str) -> None:
        """Delete the staged files whose names begin with a prefix."""
        remove_files(self._directory / FOLDER, prefix)

    def flush(self) -> None:
        """Write all memtables to table files.  Blocks, and releases the GIL."""
        self._open_database()
        self._current.drop_idle()
        try:
            with _repeating_flushes([*self._families.values()]):
                for source in self._families.values():
                    source.flush(True)
        except Exception as error:  # rocksdict raises bare Exception
            raise classify(error) from None

    def compact(self, family: Family, start: bytes, end: bytes) -> None:
        """Rewrite the files of [start, end) without deleted entries.  Blocks, and releases the GIL."""
        self._open_database()
        self._current.drop_idle()
        try:
            with _repeating_flushes([self._families[family]]):
                self._families[family].compact_range(start, end, FULL_COMPACTION)
        except Exception as error:  # rocksdict raises bare Exception
            raise classify(error) from None
        self._current.drop_idle()

    def table_files(self, family: Family) -> list[TableFile]:
        """Return the table files of a family."""
        return table_files(self._source(family))

    def disk_bytes(self) -> int:
        """Return the size of table files, write-ahead logs, and files that readers still keep."""
        return directory_bytes(self._directory)

    def disk_space(self) -> DiskSpace | None:
        """Measure the file system."""
        unflushed = sum(source.property_int_value(STATISTICS["memtable_bytes"]) or 0 for source in self._families.values())
        return None if (found := self._free_space.measure()) is None else found._replace(unflushed_bytes=unflushed)

    def snapshot(self) -> RocksSnapshot:
        """Return a snapshot of the current state."""
        self._open_database()
        with self._write_lock:
            self._current.open_snapshots += 1
            snapshot = RocksSnapshot(self._current, self._write_lock, self.guard)
        self._snapshots.add(snapshot)
        return snapshot

    def statistics(self) -> dict[str, float]:
        """Return figures for metrics: those of `STATISTICS`, `disk_bytes`, `cache_bytes` and `write_stalls`."""
        self._open_database()
        figures = {
            name: float(sum(source.property_int_value(rocks_name) or 0 for source in self._families.values()))
            for name, rocks_name in STATISTICS.items()
        }
        figures["cache_bytes"] = float(self._families[Family.DELTA].property_int_value("rocksdb.block-cache-usage") or 0)
        figures["disk_bytes"] = float(self.disk_bytes())
        figures["write_stalls"] = float(self._stalls)
        return figures

    def close(self) -> None:
        """Close the engine.  Open scans and snapshots are ended first, because they would keep the directory locked.

        RocksDB flushes its memtables when it closes.  `Rdict.close` holds the GIL meanwhile, so they are flushed before by calls that
        release it.  If the flush fails, the engine is closed all the same: synced writes are safe in the log.
        """
        if self._database is None:
            return
        with contextlib.suppress(StorageError):  # `database.close` below fails for the same reason, and raises.
            self.flush()
        for snapshot in list(self._snapshots):
            snapshot.release()
        self._scans.close()
        clear_error_frames()
        # Clear the dict in place, because states share it: a scan that starts now must not find a family.
        self._families.clear()
        self._handles.clear()
        self._current = State(self._families, self._write_lock, self.guard)
        database, self._database = self._database, None
        self._write_back.close()
        self._synced.close()
        try:
            database.close()
        except Exception as error:  # rocksdict raises bare Exception
            raise classify(error) from None


class FreeSpaceCheck:
    """One for each engine.

    After a write has failed for lack of room, RocksDB refuses all writes and looks for room only every five seconds, which no option
    changes.  If the disk fills up again and again, it misses most of the times with room.  A write that is refused here leaves RocksDB able
    to write, so the first write after there is room succeeds.

    Invariants:
    - Until a disk has been full, writes are not checked, because a check is a system call that releases the GIL.
    """

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self.writes_left = 0
        """Writes that are still to be checked."""

    def note_full(self) -> None:
        """Check the next writes, because the disk has refused one."""
        self.writes_left = CHECKED_WRITES

    def measure(self) -> DiskSpace | None:
        """Return the size and the free space of the disk; None if the system does not tell."""
        try:
            usage = shutil.disk_usage(self._directory)
        except OSError:
            return None
        # Root may also use the reserved blocks, and RocksDB counts them then.
        is_root = sys.platform != "win32" and os.geteuid() == 0
        return DiskSpace(usage.total, usage.total - usage.used if is_root else usage.free)

    def check(self, size_bytes: int) -> None:
        """Raise DiskFullError unless the disk has room for a write.  If it cannot be measured, the write itself tells what is wrong."""
        if (found := self.measure()) is not None and found.free_bytes < size_bytes + SPARE_BYTES:
            raise DiskFullError(f"No space left on device: {self._directory} has {found.free_bytes >> 10} KiB free")
        self.writes_left -= 1
