"""Creates the directory of a store atomically: `db` either exists with a complete engine and identity, or does not exist.

    no db ─▶ new/: create the engine, write the identity, sync, close ─▶ rename to db ─▶ open
    salvage ─▶ new/: copy of db ─▶ rename to salvaged ─▶ rename db to damaged-1 ─▶ rename salvaged to db

Invariants:
- A process killed in between leaves `new`, which was never used.  The next start removes it.
- A process killed between the last two steps of a salvage leaves `salvaged` without `db`.  The next start renames it.
- The directory is locked during creation.  Afterwards the engine's own lock keeps other processes out.
- A `db` without an identity never held data.  Earlier versions created it in place and could be killed in between.
"""

import os
import shutil
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from itertools import count
from pathlib import Path

from dsdb.coordinator.view import DiskUse
from dsdb.env.open_files import store_files_max
from dsdb.storage.encryption.encrypted_store import check_plain
from dsdb.storage.engine import Engine
from dsdb.storage.engine.rocksdb import RocksEngine
from dsdb.storage.errors import StorageError, StoreFormatError, StoreLockedError, full_disk_reason

if sys.platform != "win32":
    import fcntl

ENGINE = "db"
PROCESSES = "processes"
"""The directory with the stores of the second and further processes of a machine, named by their numbers."""
SPILL = "spill"
"""The directory with the temporary files of queries."""
_NEW = "new"
_SALVAGED = "salvaged"


def has_engine(directory: Path) -> bool:
    """Say whether a directory holds a store."""
    return (directory / ENGINE).exists() or (directory / _SALVAGED).exists()


def check_place(directory: Path) -> None:
    """Raise StorageError if a new store would lie among the files that another store replaces or deletes."""
    if has_engine(directory):
        return
    for place in (path := directory.resolve(), *path.parents):
        if place.name in (ENGINE, SPILL, _NEW, _SALVAGED) and (place.parent / ENGINE / "CURRENT").exists():
            raise StorageError(f"{directory} lies among the files of the store {place.parent}; name that store, or another directory")


def count_processes(directory: Path) -> int:
    """Return the highest number of a process that has a store in a directory; 1 if it never ran with several."""
    stores = (directory / PROCESSES).glob("*")
    return max((int(store.name) for store in stores if store.name.isdecimal() and has_engine(store)), default=1)


def store_of(store: Path, number: int) -> Path:
    """Return the store of a process."""
    return store if number == 1 else store / PROCESSES / str(number)


def full_disk_at_start(store: Path | None, error: BaseException) -> str | None:
    """Return what to tell the operator if an error of a start means that the disk is full; else None."""
    if (reason := full_disk_reason(error)) is None:
        return None
    return (
        f"the node cannot start, because the disk of its store {store} is full ({reason}). "
        "Free some space or enlarge the disk, then start it again. Delete nothing in the store except old logs (dsdb.log.1 and so on)."
    )


def open_engine(directory: Path) -> RocksEngine | None:
    """Open the engine of a store; None if the directory has none.  Raises StorageError, OSError."""
    check_plain(directory)
    check_place(directory)
    place = directory / ENGINE
    if not place.exists() and (directory / _SALVAGED).exists():
        with _locked(directory):
            (directory / _SALVAGED).rename(place)
    if not place.exists():
        return None
    try:
        return RocksEngine.open(place, create=False, open_files_max=store_files_max())
    except StoreFormatError:
        if _has_data(place):
            raise
        with _locked(directory):
            shutil.rmtree(place)
        return None


def make_engine(directory: Path, fill: Callable[[Engine], None]) -> RocksEngine:
    """Create and open the engine of a store.  fill: writes the first content and syncs it.  Raises StorageError, OSError."""
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    new = directory / _NEW
    with _locked(directory):
        shutil.rmtree(new, ignore_errors=True)
        new.mkdir(mode=0o700)  # other users of the machine must not read the files of the engine
        engine = RocksEngine.open(new, create=True)
        try:
            fill(engine)
        finally:
            engine.close()
        if (directory / ENGINE).exists():
            raise StoreLockedError("another process has just made a store there")
        new.rename(directory / ENGINE)
        sync_directory(directory)
        return RocksEngine.open(directory / ENGINE, create=False, open_files_max=store_files_max())


def replace_engine(directory: Path, fill: Callable[[Engine, Engine], bool]) -> Path | None:
    """Replace the engine of a store, and return the directory to which the old one has moved.  Raises StorageError, OSError.

    fill: copies from the old engine to the new one and syncs it.  If it returns False, nothing changes, and the result is None.
    """
    old = open_engine(directory)
    if old is None:
        raise StoreFormatError("the directory holds no store")

    def copy(new: Engine) -> bool:
        # The old engine keeps other processes out while it is read.
        is_wanted = fill(old, new)
        _close_damaged(old)
        return is_wanted

    try:
        return exchange_engine(directory, copy)
    finally:
        _close_damaged(old)


def exchange_engine(directory: Path, fill: Callable[[Engine], bool]) -> Path | None:
    """Put a new engine in the place of a closed one, atomically.  Arguments, result and errors are those of `replace_engine`."""
    new, salvaged = directory / _NEW, directory / _SALVAGED
    with ExitStack() as stack:
        stack.enter_context(_locked(directory))
        stack.callback(shutil.rmtree, new, ignore_errors=True)
        for left_over in (new, salvaged):
            shutil.rmtree(left_over, ignore_errors=True)
        new.mkdir(mode=0o700)
        with closing(RocksEngine.open(new, create=True)) as engine:
            if not fill(engine):
                return None
        kept = next(path for number in count(1) if not (path := directory / f"damaged-{number}").exists())
        for source, target in ((new, salvaged), (directory / ENGINE, kept), (salvaged, directory / ENGINE)):
            source.rename(target)
            sync_directory(directory)
        return kept


def _close_damaged(engine: Engine) -> None:
    """Close an engine that was only read.  It may report its damage once more."""
    with suppress(StorageError):
        engine.close()


def _has_data(place: Path) -> bool:
    """Say whether an engine that cannot be opened may hold data: an SST file, or a log that is not empty."""
    return any(place.glob("*.sst")) or any(path.stat().st_size for path in place.glob("*.log"))


@contextmanager
def _locked(directory: Path) -> Iterator[None]:
    """Keep other processes from creating a store in a directory.  Raises StoreLockedError."""
    if sys.platform == "win32":
        yield  # Windows cannot lock a directory, and does not remove one with open files
        return
    handle = os.open(directory, os.O_RDONLY)
    try:
        try:
            fcntl.flock(handle, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError as error:
            raise StoreLockedError("another process makes a store there") from error
        yield
    finally:
        os.close(handle)


def sync_directory(directory: Path) -> None:
    """Make the names in a directory durable.  Raises OSError."""
    if sys.platform != "win32":
        handle = os.open(directory, os.O_RDONLY)
        try:
            os.fsync(handle)
        finally:
            os.close(handle)


def measure_disk(directory: Path | None, engine: Engine, size_bytes: int) -> tuple[int, DiskUse | None]:
    """Return how large replicas of some size can become with the free space, and the use of the disk.  0 and None for a store in memory."""
    if directory is None:
        return 0, None
    free_bytes = shutil.disk_usage(directory).free
    return size_bytes + free_bytes, DiskUse(engine.disk_bytes(), free_bytes)
