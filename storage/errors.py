"""Errors of the storage layer.  All of them derive from StorageError."""

import errno

_NO_ROOM = {errno.ENOSPC: "No space left on device", errno.EDQUOT: "Disk quota exceeded"}


class StorageError(Exception):
    """Base class of storage errors."""


class CorruptionError(StorageError):
    """Stored bytes are damaged: a checksum, a format or an invariant does not hold.  Reads raise this, and never return a short result."""


class DamagedFileError(CorruptionError):
    """A file of the engine is damaged.  If a write or an open raises this, the engine must be repaired or replaced."""


class UnknownLayoutError(CorruptionError):
    """A row has a layout that the reader does not know.  The row is fine if its table has changed since the reader's version of it."""


class WriteStallError(StorageError):
    """The engine would have to block the write.  Nothing was written; try again after a pause."""


class DiskFullError(StorageError):
    """The disk is full.  Nothing was written.  Reads still work, and writes may be tried again."""


class DiskError(StorageError):
    """The operating system failed a read, a write or a sync.  The outcome of the last write is unknown, so the store must stop."""


class OpenFilesError(DiskError):
    """The process or the machine has too many open files.  The disk is healthy, but the engine must be opened again."""


class StoreFormatError(StorageError):
    """The directory is not a dsdb store, belongs to another cluster, or has a newer format."""


class StoreLockedError(StorageError):
    """Another process has this store open."""


class EncryptionError(StorageError):
    """Files cannot be encrypted or decrypted: a key is missing or wrong, or the file system cannot do it.  The message says what to do."""


class KeyFormatError(StorageError):
    """Bytes do not decode as a key."""


class ValueRangeError(StorageError):
    """A value is outside the range of its kind, for example an integer above 64 bits."""


class TimeRangeError(ValueRangeError):
    """A date, a time or an interval is outside the range of its kind."""


def full_disk_reason(error: BaseException) -> str | None:
    """Return the system's words if an error says that a disk has no room, else None.  Libraries have them somewhere in longer texts."""
    for number, words in _NO_ROOM.items():
        if (isinstance(error, OSError) and error.errno == number) or words in str(error):
            return words
    return _NO_ROOM[errno.ENOSPC] if isinstance(error, DiskFullError) else None
