"""Translates the exceptions of rocksdict."""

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


def classify(error: Exception) -> StorageError:
    """Return the StorageError for an exception of rocksdict, which only the text of RocksDB's status tells apart.

    Raises the exception itself if it is not an error of RocksDB but of the caller, such as a key that is not bytes.
    """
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
