"""Has the kernel write table files to the disk while RocksDB makes them.

RocksDB syncs a table file once, at its end, because rocksdict's build cannot sync it in steps.  A sync of the log would then wait for tens
of megabytes, and on all replicas at once, since they flush after the same writes.

Invariants:
- This is only a hint.  Durability and the errors of writes remain RocksDB's.
- One step hands at most STEP_BYTES_MAX of each file to the disk, and does not wait until they are written.
- No sync of the log waits for a step, which has to take the GIL again for each name in the directory.
"""

import ctypes
import os
import sys
from concurrent.futures import Future, ThreadPoolExecutor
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
        self._thread = ThreadPoolExecutor(1, "dsdb-write-back")
        self._running: Future[None] | None = None
        self.close = self._thread.shutdown

    def step(self) -> None:
        """Have the thread begin to write what RocksDB has appended since the last step, unless that step still runs."""
        if self._running is None or self._running.done():
            with suppress(RuntimeError):  # the interpreter exits, or has no thread left
                self._running = self._thread.submit(self._write_newest)

    def _write_newest(self) -> None:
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
