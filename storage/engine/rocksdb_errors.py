"""Translates the exceptions of rocksdict, and keeps their tracebacks from holding a closed database open."""

import contextlib
import threading
import traceback
import weakref

import rocksdict

from dsdb.storage.errors import (
    DamagedFileError,
    DiskError,
    DiskFullError,
    OpenFilesError,
    StorageError,
    StoreFormatError,
    StoreLockedError,
    WriteStallError,
)

_errors: weakref.WeakSet[StorageError] = weakref.WeakSet()
"""The errors from `classify` that still exist."""
_errors_lock = threading.Lock()


def clear_error_frames() -> None:
    """Drop the engine's local variables from the tracebacks of its errors.

    They include iterators and column families.  Each of these keeps its database open, and its directory locked, after `Rdict.close`.
    """
    with _errors_lock:
        errors = [*_errors]
    for each in (*errors, *[error.__context__ or error for error in errors]):
        for frame, _ in traceback.walk_tb(each.__traceback__):
            if frame.f_globals.get("__package__") == __package__:
                with contextlib.suppress(RuntimeError):  # the frame is still running
                    frame.clear()


def classify(error: Exception) -> StorageError:
    """Return the StorageError for an exception of rocksdict, which only the text of RocksDB's status tells apart.

    Raises the exception itself if it is not an error of RocksDB but of the caller, such as a key that is not bytes.
    """
    found = error if isinstance(error, StorageError) else _translated(error)
    with _errors_lock:
        _errors.add(found)
    return found


def _translated(error: Exception) -> StorageError:
    text = str(error)
    if isinstance(error, rocksdict.DbClosedError):
        return StorageError(text)
    if type(error) is not Exception:
        raise error
    if text.startswith("Corruption"):
        return DamagedFileError(text)
    if "Write stall" in text:
        return WriteStallError(text)
    if "No space left on device" in text or text.startswith("IO error: No space"):
        return DiskFullError(text)
    if "Too many open files" in text:
        return OpenFilesError(f"there are too many open files, so the store must be opened again: raise the limit (ulimit -n); {text}")
    if "lock hold by current process" in text or "While lock file" in text:
        return StoreLockedError(text)
    if "create_if_missing is false" in text or "Column famil" in text:
        return StoreFormatError(text)
    # Treat an unknown failure as the worst one: the store must stop.
    return DiskError(text)
