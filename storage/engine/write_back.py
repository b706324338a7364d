"""Spreads the disk's work for flushes and compactions over time, so that no sync of the log waits for tens of megabytes.

RocksDB syncs a table file once, at its end, and then deletes all files that it replaces.  Rocksdict's build can do neither in steps.  So
a thread keeps the newest files open.  It has the kernel write them while they grow, and frees them gradually once RocksDB has deleted them
(`dsdb.storage.file_pacing`).

Invariants:
- Durability and the errors of writes remain RocksDB's.  A file shrinks only after its deletion is durable.
- One step hands at most STEP_BYTES_MAX of each file to the disk, and does not wait until they are written.
- No sync of the log waits for a step, which has to take the GIL again for each name in the directory.
"""

import os
import sys
import threading
import time
from contextlib import suppress
from pathlib import Path
from typing import IO

from dsdb.storage.file_pacing import PAUSE_S, DeletedFiles, begin_writing

STEP_S = 0.02
"""Time between two steps while files grow."""
STEP_BYTES_MAX = 8 << 20
NEWEST_FILES = 8
"""The table files of a flush and of a compaction are among so many."""
LINGER_S = 10.0
"""Afterwards the thread makes rarer steps for so long.  RocksDB deletes a file only when its last reader has ended."""
_TICK_S = 0.02
"""Changes of a directory within this time may get the same timestamp."""


class WriteBack:
    """One for each engine."""

    def __init__(self, directory: Path, open_files_max: int) -> None:
        self._directory = directory
        self._open_files_max = open_files_max
        self._files: dict[str, IO[bytes]] = {}
        """The newest table files and logs."""
        self._offsets: dict[str, int] = {}
        """Of the newest table files: the bytes that were handed to the disk."""
        self._deleted, self._freed_at = DeletedFiles(), 0.0
        self._listed_at: float | None = None
        """The timestamp of the directory as of `_files`; None if it could hide a later change."""
        self._thread: threading.Thread | None = None
        self._active_at = 0.0
        """When a flush or a compaction was last seen to run."""
        self._closed = threading.Event()

    def wake(self) -> None:
        """Have the thread make steps, because a flush or a compaction runs."""
        self._active_at = time.monotonic()
        if sys.platform == "linux" and not (self._thread and self._thread.is_alive()):
            with suppress(RuntimeError):  # the interpreter exits, or has no thread left
                (thread := threading.Thread(target=self._run, name="dsdb-write-back", daemon=True)).start()
                self._thread = thread

    def close(self) -> None:
        """End the thread, and close all files."""
        self._closed.set()
        if self._thread is not None:
            self._thread.join()
        self._close_files()

    def _run(self) -> None:
        with suppress(OSError):  # the directory has gone, or the process has too many open files
            while (now := time.monotonic()) < self._active_at + LINGER_S or self._deleted.sizes:
                self.step(now)
                if self._closed.wait(STEP_S if now < self._active_at + PAUSE_S else PAUSE_S):
                    break
        self._close_files()

    def step(self, now: float) -> None:
        """Write some new bytes, and free some deleted ones.  Raises OSError."""
        if (changed_at := self._directory.stat().st_mtime) != self._listed_at:
            self._listed_at = changed_at if abs(time.time() - changed_at) > _TICK_S else None
            self._list_files()
        before, self._offsets = self._offsets, {name: self._write(name, begin) for name, begin in self._offsets.items()}
        if self._offsets != before:
            self._active_at = now
        if now >= self._freed_at + PAUSE_S:
            self._freed_at = now
            self._deleted.step()

    def _list_files(self) -> None:
        names = [name for name in os.listdir(self._directory) if name.endswith((".sst", ".log")) and name[:-4].isdecimal()]
        if gone := self._files.keys() - names:
            _sync_directory(self._directory)
            for name in sorted(gone):
                self._deleted.add(self._files.pop(name))
        newest = sorted(names, key=lambda name: -int(name[:-4]))[: self._open_files_max - len(self._deleted.sizes)]
        for name in self._files.keys() - newest:
            self._files.pop(name).close()
        for name in newest - self._files.keys():
            with suppress(FileNotFoundError):
                self._files[name] = (self._directory / name).open("rb", buffering=0)
        tables = [name for name in newest if name.endswith(".sst") and name in self._files]
        self._offsets = {name: self._offsets.get(name, 0) for name in tables[:NEWEST_FILES]}

    def _write(self, name: str, begin: int) -> int:
        file = self._files[name]
        end = min(os.fstat(file.fileno()).st_size, begin + STEP_BYTES_MAX)
        begin_writing(file, begin, end)
        return end

    def _close_files(self) -> None:
        self._listed_at = None
        self._deleted.close()
        while self._files:
            self._files.popitem()[1].close()


def _sync_directory(directory: Path) -> None:
    handle = os.open(directory, os.O_RDONLY)
    try:
        os.fsync(handle)
    finally:
        os.close(handle)
