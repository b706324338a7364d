"""Table files that are written beside a RocksDB database, and then join it without passing through its log and memtables.

Invariants:
- A finished file is durable, and stays until it is removed.  RocksDB gets a second link to it, so an ingestion can be repeated.
- On a file system without hard links, RocksDB copies the file instead.  That holds the GIL, so callers stage no new files there.
"""

import os
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

import rocksdict

from dsdb.storage.engine.port import Family
from dsdb.storage.engine.rocksdb_errors import classify
from dsdb.storage.engine.rocksdb_options import family_options
from dsdb.storage.errors import CorruptionError

FOLDER = "staged"


@contextmanager
def _storage_errors() -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise classify(Exception(str(error))) from None
    except Exception as error:  # rocksdict raises bare Exception
        raise classify(error) from None


def _sync(path: Path) -> None:
    file = os.open(path, os.O_RDONLY)
    try:
        os.fsync(file)
    finally:
        os.close(file)


class RocksFileWriter:
    """Implements `port.FileWriter`."""

    def __init__(self, path: Path, family: Family) -> None:
        self._path = path
        self._unsynced_folders = [path.parent, path.parent.parent]
        self._writer = rocksdict.SstFileWriter(family_options(family, rocksdict.Cache(0), write_buffer_bytes=0))
        with _storage_errors():
            path.parent.mkdir(exist_ok=True)
            # An old file of this name may be linked into the database, and must not be overwritten.
            path.unlink(missing_ok=True)
            self._writer.open(str(path))

    def add(self, keys: Sequence[bytes], values: Sequence[bytes]) -> None:
        """Append rows."""
        with _storage_errors():
            any(map(self._writer.__setitem__, keys, values))

    def sync(self) -> None:
        """Write the file's name, and its bytes so far, to the disk."""
        with _storage_errors():
            for path in (self._path, *self._unsynced_folders):
                _sync(path)
        self._unsynced_folders = []

    def finish(self) -> None:
        """Complete the file.  RocksDB syncs the rest, and holds the GIL meanwhile."""
        with _storage_errors():
            self._writer.finish()


def ingest_files(family: rocksdict.Rdict, paths: Sequence[Path]) -> bool:
    """Add finished files to a column family.  Return False if its memtables must be flushed first."""
    options = rocksdict.IngestExternalFileOptions()
    options.set_allow_blocking_flush(False)
    with _storage_errors():
        links = [_second_link(path) for path in paths]
        # To move a file, RocksDB links it.  It falls back to a copy only after some of the errors by which a file system refuses that.
        options.set_move_files(can_move := all(links))
        try:
            family.ingest_external_file([str(each) for each in (links if can_move else paths)], options)
        except Exception as error:  # rocksdict raises bare Exception
            if "requires flush" not in str(error):
                raise
            return False
    return True


def _second_link(path: Path) -> Path | None:
    """Return a new hard link to a file; None if the file system refuses it."""
    if not path.exists():
        raise CorruptionError(f"the staged file {path} is missing")
    link = path.with_suffix(".link")
    link.unlink(missing_ok=True)
    try:
        link.hardlink_to(path)
    except OSError:
        return None
    return link


def has_hard_links(folder: Path) -> bool:
    """Tell whether a folder for staged files can have hard links now."""
    probe = folder / "probe"
    try:
        folder.mkdir(exist_ok=True)
        probe.touch()
        return _second_link(probe) is not None
    except OSError:
        return False
    finally:
        remove_files(folder, probe.name)


def remove_files(folder: Path, prefix: str) -> None:
    """Delete the files whose names begin with a prefix, as far as that is possible."""
    with suppress(OSError):
        for path in list(folder.glob(f"{prefix}*")):
            path.unlink()
