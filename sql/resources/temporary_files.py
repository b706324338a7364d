"""Temporary files may grow while their disk has room.  This module checks that, and words the error."""

import errno
import os
import shutil
from pathlib import Path

from dsdb.sql.errors import DiskFullError
from dsdb.storage.errors import full_disk_reason

_HINT = "Free some space on the disk of the node's store, or in its directory for temporary files, and repeat the statement."
CHECKED_BYTES = 64 << 20
"""Growth between two looks at the disk.  So a small file may also use the store's reserve."""
FREE_BYTES_MIN, FREE_PART = 1 << 30, 3
"""Space that larger files leave to the store, or that part of a small disk."""


def check_room(directory: Path, size: int, more: int) -> None:
    """Check that files of some size may grow.  Raises OSError, as a full disk does."""
    if (size + more) // CHECKED_BYTES > size // CHECKED_BYTES:
        total, _, free = shutil.disk_usage(directory)
        if free - more < min(FREE_BYTES_MIN, total // FREE_PART):
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))


def temporary_file_error(purpose: str, error: Exception) -> DiskFullError:
    """Return the error.  purpose: what the file is for, as in "for sorting rows"."""
    is_full = (reason := full_disk_reason(error)) is not None
    if reason is None:
        reason = os.strerror(error.errno) if isinstance(error, OSError) and error.errno else str(error).partition("\n")[0]
    return DiskFullError(f"could not write a temporary file {purpose}: {reason}", hint=_HINT if is_full else None)
