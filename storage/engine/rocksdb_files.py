"""Measures RocksDB's files and buffers, and checks those files whose damage RocksDB would miss or misname."""

import os
import re
from contextlib import suppress
from pathlib import Path

from rocksdict import Rdict

from dsdb.storage.engine.log_fragments import has_damage
from dsdb.storage.engine.port import TableFile
from dsdb.storage.errors import DamagedFileError

STATISTICS = {
    "sst_bytes": "rocksdb.total-sst-files-size",
    "memtable_bytes": "rocksdb.cur-size-all-mem-tables",
    "estimated_keys": "rocksdb.estimate-num-keys",
    "level0_files": "rocksdb.num-files-at-level0",
    "pending_compaction_bytes": "rocksdb.estimate-pending-compaction-bytes",
    "write_stopped_families": "rocksdb.is-write-stopped",
}
"""Name in `statistics` → RocksDB's property, summed over the families."""

_FILE_NUMBER = re.compile(r"^ (\d+):\d+\[", re.MULTILINE)
"""Begins the line of a file in the property `rocksdb.sstables`."""


def table_files(family: Rdict) -> list[TableFile]:
    """Return the table files of a column family."""
    # The list of live files covers the whole database, and does not name their families.
    numbers = set(map(int, _FILE_NUMBER.findall(family.property_value("rocksdb.sstables") or "")))
    return [
        TableFile(file["start_key"] or b"", file["end_key"] or b"", file["size"])
        for file in family.live_files()
        if int(Path(file["name"]).stem) in numbers
    ]


def directory_bytes(directory: Path) -> int:
    """Return the size of the files in a directory."""
    total = 0
    with suppress(OSError), os.scandir(directory) as entries:
        for entry in entries:
            with suppress(FileNotFoundError):
                total += entry.stat().st_size
    return total


def check_manifest(directory: Path) -> None:
    """Check the list of files of a closed engine.  Raises DamagedFileError, OSError."""
    manifests = {f"{path.name}\n".encode(): path for path in directory.glob("MANIFEST-*")}
    manifest = manifests.get((directory / "CURRENT").read_bytes())
    if manifest is None:
        raise DamagedFileError(f"{directory / 'CURRENT'} names no MANIFEST that exists")
    # RocksDB takes a record with a wrong length for an unfinished one.  It would skip the rest, and delete the files that this names.
    if has_damage(manifest.read_bytes()):
        raise DamagedFileError(f"{manifest} has a record with a wrong checksum or length")


def remove_saved_options(directory: Path) -> None:
    """Remove the options that each open saves.  They have no checksum, and rocksdict reads them although dsdb sets every option."""
    for path in [*directory.glob("OPTIONS-*"), directory / "rocksdict-config.json"]:
        path.unlink(missing_ok=True)


def wal_files(directory: Path) -> list[Path]:
    """Return RocksDB's log files, the oldest first.  The directory may also have other files whose names end in `.log`."""
    return sorted((path for path in directory.glob("*.log") if path.stem.isdecimal()), key=lambda path: int(path.stem))


def newest_wal(directory: Path) -> Path:
    """Return the log file to which RocksDB appends in a store's directory.

    Tests use it to simulate a power loss: they note its size after each sync, kill the process, and cut the file to any size from there on.
    """
    return wal_files(directory)[-1]
