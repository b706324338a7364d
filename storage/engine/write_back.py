"""Has the kernel write table files to the disk while RocksDB makes them.

RocksDB syncs a table file once, at its end, because rocksdict's build cannot sync it in steps.  A sync of the log would then wait for tens
of megabytes, and on all replicas at once, since they flush after the same writes.

Invariants:
- This is only a hint.  Durability and the errors of writes remain RocksDB's.
- One step hands at most STEP_BYTES_MAX of each file to the disk, and does not wait until they are written.
"""

import ctypes
import os
import sys
from contextlib import suppress
from pathlib import Path

STEP_S = 0.02
"""Least time between two steps."""
STEP_BYTES_MAX = 8 << 20
NEWEST_FILES = 4
"""The files of a flush and of a compaction are among so many."""
_BEGIN_WRITING = 2
"""SYNC_FILE_RANGE_WRITE."""

_sync_file_range = getattr(ctypes.CDLL(None), "sync_file_range", None) if sys.platform == "linux" else None


class WriteBack:
    """One for each engine."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._offsets: dict[str, int] = {}
        """Of the newest table files: the bytes that were handed to the disk."""

    def step(self) -> None:
        """Begin to write what RocksDB has appended since the last step."""
        with suppress(OSError):  # a file was deleted meanwhile, or the process has too many open ones
            names = [(len(name), name) for name in os.listdir(self._directory) if name.endswith(".sst")]
            self._offsets = {name: self._write(name, self._offsets.get(name, 0)) for _, name in sorted(names)[-NEWEST_FILES:]}

    def _write(self, name: str, begin: int) -> int:
        path = self._directory / name
        end = min(path.stat().st_size, begin + STEP_BYTES_MAX)
        if begin < end and _sync_file_range is not None:
            with path.open("rb", buffering=0) as file:
                _sync_file_range(file.fileno(), ctypes.c_int64(begin), ctypes.c_int64(end - begin), _BEGIN_WRITING)
        return end
