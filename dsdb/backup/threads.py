"""Runs the work on files in worker threads, and turns errors of files into SQL errors.

Encoding takes nearly all processor time of a backup.  `run_at_low_priority` does it in threads of low priority, which get what clients
leave of the processors.  Such a thread must hardly run Python code: if it loses its processor while it has the interpreter's lock, the
event loop waits.
"""

import os
import sys
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pyarrow as pa
import trio

from dsdb.errors import DatabaseError
from dsdb.files.locations import unreachable
from dsdb.sql.errors import (
    DataCorruptedError,
    DiskFullError,
    FeatureNotSupportedError,
    InsufficientPrivilegeError,
    InvalidDataError,
    SqlError,
)

THREADS_MAX = 8
"""Threads of one event loop for all its backups."""
NICE = 10
"""Priority of encoding on Linux: the event loop, at 0, gets nine times as much of a processor that both want."""
_threads: trio.lowlevel.RunVar[trio.CapacityLimiter] = trio.lowlevel.RunVar("threads for backups")


class FileAccessError(SqlError):
    """A file of the node, or of an object store, cannot be read or written."""

    sqlstate = "58030"


class UndefinedFileError(SqlError):
    """There is no such file."""

    sqlstate = "58P01"


def _lower_priority() -> None:
    if sys.platform == "linux":  # elsewhere it would concern the whole process
        os.setpriority(os.PRIO_PROCESS, threading.get_native_id(), os.getpriority(os.PRIO_PROCESS, 0) + NICE)


_encoders = ThreadPoolExecutor(THREADS_MAX, "backup encoder", _lower_priority)


def run_at_low_priority(encode: Callable[[], None]) -> None:
    """Run a function that releases the GIL in a low-priority thread, and wait for its end.  Call it in a worker thread."""
    _encoders.submit(encode).result()


def check_cancelled() -> bool:
    """Raise Cancelled if the task that waits for this thread is cancelled.  Return whether a task waits for it."""
    try:
        trio.from_thread.check_cancelled()
    except RuntimeError:
        return False
    return True


async def in_thread[**P, T](work: Callable[P, T], *arguments: P.args, **options: P.kwargs) -> T:
    """Call a function that reads or writes files.  Raises SqlError.

    *Cancellation*: waits until the function returns, or until it calls `check_cancelled`, as operations on object stores do.
    """
    try:
        limiter = _threads.get()
    except LookupError:
        limiter = trio.CapacityLimiter(THREADS_MAX)
        _threads.set(limiter)
    try:
        return await trio.to_thread.run_sync(partial(work, *arguments, **options), limiter=limiter)
    except DatabaseError as error:
        raise to_sql_error(error) from error
    except OSError as error:
        raise to_sql_error(unreachable("the backup", error)) from error
    except pa.ArrowException as error:
        raise DataCorruptedError(f"a file of the backup cannot be read: {str(error).partition(chr(10))[0]}") from error


def to_sql_error(error: DatabaseError) -> SqlError:
    """Return the SQL error for a file that cannot be read or written."""
    kinds = (UndefinedFileError, InsufficientPrivilegeError, FeatureNotSupportedError, InvalidDataError, DiskFullError)
    kind = next((kind for kind in kinds if kind.sqlstate == error.sqlstate), FileAccessError)
    return kind(error.message, detail=error.detail, hint=error.hint)
