"""Temporary files may grow while their disk has room.  This module checks that, and words the error."""

import errno
import os
import shutil
from pathlib import Path

from dsdb.sql.errors import DiskFullError
from dsdb.storage.errors import full_disk_reason

_HINT = "Free some space on the disk of the node's store, or in its directory for temporary files, and repeat the statement."
CHECKED_BYTES = 4 << 20
"""Growth between two looks at the disk."""
SMALL_BYTES_MAX = 64 << 20
"""Smaller files may also use the store's reserve, so that most queries still work on a full disk."""
FREE_BYTES_MIN, FREE_PART = 1 << 30, 3
"""Space that larger files leave to the store, or that part of a small disk."""
LAST_BYTES_MIN, LAST_PART = 64 << 20, 16
"""The same for small files, because a query may have many.  The store needs so much to go on writing."""


def room_bytes(directory: Path, size: int = 0) -> int:
    """Return by how much files of some size may grow.  Raises OSError."""
    disk = shutil.disk_usage(directory)
    while_small = min(SMALL_BYTES_MAX - size, disk.free - min(LAST_BYTES_MIN, disk.total // LAST_PART))
    return max(disk.free - min(FREE_BYTES_MIN, disk.total // FREE_PART), while_small, 0)


def check_room(directory: Path, size: int, more: int) -> None:
    """Check that files of some size may grow.  Raises OSError, as a full disk does."""
    if (size + more) // CHECKED_BYTES > size // CHECKED_BYTES and more > room_bytes(directory, size):
        raise full_disk()


def full_disk() -> OSError:
    """Return the error of a full disk."""
    return OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))


def temporary_file_error(purpose: str, error: Exception) -> DiskFullError:
    """Return the error.  purpose: what the file is for, as in "for sorting rows"."""
    is_full = (reason := full_disk_reason(error)) is not None
    if reason is None:
        reason = os.strerror(error.errno) if isinstance(error, OSError) and error.errno else str(error).partition("\n")[0]
    return DiskFullError(f"could not write a temporary file {purpose}: {reason}", hint=_HINT if is_full else None)
