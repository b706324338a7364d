"""Writes and frees large files in steps, because all syncs on a disk wait behind a burst.  Only on Linux.

The kernel collects a file's new bytes for up to half a minute, and then writes them together.  So they are handed to the disk early.

A file system frees a deleted file when its last handle is closed.  If it also tells the disk (mount option `discard`), that takes a
millisecond or more for each MiB.  So the file stays open, and shrinks step by step.

Invariants:
- A file that still has a name, such as another hard link, is never changed.
- Steps grow with the bytes that wait, so these stay bounded.  A disk that is nearly full gets all its space back immediately.
"""

import ctypes
import os
import sys
import threading
from contextlib import suppress
from typing import IO

from dsdb.low_level import Optimisation, is_usable

PAUSE_S = 0.1
"""Pause between two steps of freeing."""
STEP_BYTES_MIN, STEP_PART = 2 << 20, 128
"""A step frees so many bytes, or one in so many of those that wait."""
SMALL_BYTES_MAX = 8 << 20
"""A temporary file of this size is left to the kernel."""
FREE_BYTES_MIN = 4 << 30
"""A disk is nearly full with less free space, or with less than the bytes that wait."""
_BEGIN_WRITING = 2
"""SYNC_FILE_RANGE_WRITE."""

_IS_PACED = sys.platform == "linux" and is_usable(Optimisation.FILE_PACING, lambda: ctypes.CDLL(None).sync_file_range)
_sync_file_range = ctypes.CDLL(None).sync_file_range if _IS_PACED else None


def begin_writing(file: IO[bytes], begin: int, end: int) -> None:
    """Hand a part of a file to the disk.  This is only a hint, which makes nothing durable."""
    if begin < end and _sync_file_range is not None:
        _sync_file_range(file.fileno(), ctypes.c_int64(begin), ctypes.c_int64(end - begin), _BEGIN_WRITING)


def write_temporary(file: IO[bytes], data: bytes) -> None:
    """Write to a temporary file, and hand each completed step of a large one to the disk.  Raises OSError."""
    begin = file.tell()
    begin_writing_steps(file, begin, begin + file.write(data), SMALL_BYTES_MAX)


def begin_writing_steps(file: IO[bytes], begin: int, end: int, spared_bytes: int) -> None:
    """Hand the steps that a write has completed to the disk, but for the file's first bytes."""
    begin_writing(file, max(begin - begin % STEP_BYTES_MIN, spared_bytes), end - end % STEP_BYTES_MIN)


class DeletedFiles:
    """A queue of open files.  For one thread at a time."""

    def __init__(self) -> None:
        self.sizes: dict[IO[bytes], int] = {}
        """The bytes that are left of each file, the oldest first."""

    def add(self, file: IO[bytes]) -> None:
        """Take over a file that nobody reads or writes any longer."""
        with suppress(OSError):
            if not (status := os.fstat(file.fileno())).st_nlink and _has_room(file, status.st_size):
                self.sizes[file] = status.st_size
                return
        _close(file)

    def step(self) -> None:
        """Free some bytes.  Blocks."""
        waiting_bytes = sum(self.sizes.values())
        step_bytes = max(STEP_BYTES_MIN, waiting_bytes // STEP_PART)
        for file, size in list(self.sizes.items()):
            with suppress(OSError):
                if size > step_bytes and _has_room(file, waiting_bytes):
                    # The handle may be for reading only.
                    os.truncate(f"/proc/self/fd/{file.fileno()}", size - step_bytes)
                    self.sizes[file] -= step_bytes
                    return
            step_bytes = max(step_bytes - self.sizes.pop(file), 0)
            _close(file)

    def close(self) -> None:
        """Free all files now."""
        while self.sizes:
            _close(self.sizes.popitem()[0])


def close_temporary(file: IO[bytes]) -> None:
    """Close a file without a name, and leave the freeing of a large one to a thread.  It must not be mapped into memory."""
    deleted = DeletedFiles()
    with suppress(OSError):
        if not file.closed and os.fstat(file.fileno()).st_size > SMALL_BYTES_MAX:
            deleted.add(os.fdopen(os.dup(file.fileno()), "rb", buffering=0))
    _close(file)
    _schedule_steps(deleted)


def _schedule_steps(deleted: DeletedFiles) -> None:
    """Have timers make steps until no file is left."""

    def step() -> None:
        deleted.step()
        _schedule_steps(deleted)

    if deleted.sizes:
        timer = threading.Timer(PAUSE_S, step)
        timer.name, timer.daemon = "dsdb-free-file", True
        try:
            timer.start()
        except RuntimeError:  # the interpreter exits, or has no thread left
            deleted.close()


def _has_room(file: IO[bytes], waiting_bytes: int) -> bool:
    if sys.platform != "linux" or not _IS_PACED:
        return False
    disk = os.fstatvfs(file.fileno())
    return disk.f_bavail * disk.f_frsize >= max(FREE_BYTES_MIN, waiting_bytes)


def _close(file: IO[bytes]) -> None:
    with suppress(OSError):  # buffered bytes did not fit the disk, but nobody needs them
        file.close()
