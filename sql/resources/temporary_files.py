"""The error of a statement whose temporary file cannot be written."""

import os

from dsdb.sql.errors import DiskFullError
from dsdb.storage.errors import full_disk_reason

_HINT = "Free some space on the disk of the node's store, or in its directory for temporary files, and repeat the statement."


def temporary_file_error(purpose: str, error: Exception) -> DiskFullError:
    """Return the error.  purpose: what the file is for, as in "for sorting rows"."""
    is_full = (reason := full_disk_reason(error)) is not None
    if reason is None:
        reason = os.strerror(error.errno) if isinstance(error, OSError) and error.errno else str(error).partition("\n")[0]
    return DiskFullError(f"could not write a temporary file {purpose}: {reason}", hint=_HINT if is_full else None)
