"""Refuses writes to a disk that is full again, before RocksDB finds it full.

After a write has failed for lack of room, RocksDB refuses all writes and looks for room only every five seconds, which no option changes.
If the disk fills up again and again, it misses most of the times with room.  A write that is refused here leaves RocksDB able to write,
so the first write after there is room succeeds.

Invariants:
- Until a disk has been full, writes are not checked, because a check is a system call that releases the GIL.
"""

import os
import shutil
import sys
from pathlib import Path

from dsdb.storage.engine.port import DiskSpace
from dsdb.storage.errors import DiskFullError

CHECKED_WRITES = 1_000_000
"""Accepted writes that are checked after the disk was last full: many minutes under full load."""
SPARE_BYTES = 1 << 20
"""Room that must remain after a write, since the log needs more than the keys and values, and other files grow meanwhile."""


class FreeSpaceCheck:
    """One for each engine."""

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
