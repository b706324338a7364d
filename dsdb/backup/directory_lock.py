"""Lets one BACKUP at a time write to a directory, whichever node or cluster runs it and however it spells the path.

A local directory has a file with an `flock`, which the system releases when the process ends.  Object stores have no locks, and keys
need not allow deletes.  There each writer has a marker, whose size changes as a heartbeat:

    wait until no other marker is in use ─▶ write the own one ─▶ list again: no other ─▶ write the backup ─▶ empty the marker
      a size changes: refuse                                     another: the one with the higher name is refused
      silent for SILENT_S: revoke it

Invariants:
- Of two writers, at least one sees the marker of the other, because each lists after it has written.
- A writer begins a file only within HOLD_S of a heartbeat after which it was not revoked.

The methods of the locks block, so they run in worker threads.
"""

import contextlib
import errno
import os
import sys
import threading
import time
import uuid
from collections.abc import AsyncIterator
from pathlib import Path

import trio

from dsdb.backup.folder import LOCK_FILE, PARTIAL_FILES, BackupFolder
from dsdb.backup.threads import check_cancelled, in_thread
from dsdb.errors import DatabaseError
from dsdb.files.folders import Folder
from dsdb.files.object_stores import Retries
from dsdb.files.writing import PARTIAL
from dsdb.sql.errors import ObjectInUseError, SqlError

if sys.platform != "win32":
    import fcntl

BEAT_S = 2.0
"""Time between two heartbeats."""
HOLD_S = 5.0
SILENT_S = 20.0
"""After this long without a heartbeat, a writer counts as dead.  The time beyond HOLD_S is for its last request."""
POLL_S = 0.25
RELEASE_S = 2.0
"""Time limit for emptying the marker.  If that fails, the next writer waits for SILENT_S."""
_REVOKED = ".revoked"
_SIZES = 1_000
"""The size of a marker counts from 1 to this, and begins again."""


@contextlib.asynccontextmanager
async def locked(folder: BackupFolder) -> AsyncIterator[None]:
    """Be the only writer of a directory during the block.  Raises ObjectInUseError, other SqlErrors."""
    file, marker = _FileLock(folder), _Marker(folder)
    try:
        if not await in_thread(file.take):
            await in_thread(marker.take)
        yield
    finally:
        with trio.CancelScope(shield=True):
            await in_thread(file.release)
        with trio.move_on_after(RELEASE_S, shield=True), contextlib.suppress(SqlError):
            marker.ended.set()
            await in_thread(marker.release)


def in_use(folder: Folder) -> ObjectInUseError:
    """Return the error for the second of two backups."""
    return ObjectInUseError(f"another BACKUP is writing to {folder.name}", hint="Wait until it has ended, or give another directory.")


class _FileLock:
    """The lock of a local directory."""

    def __init__(self, folder: BackupFolder) -> None:
        self._folder = folder
        self._descriptor: int | None = None
        self._is_new = False
        """Whether the directory did not exist."""

    def take(self) -> bool:
        """Lock the directory, and remove what killed writers left.  Return False if it has no such locks.  Raises ObjectInUseError."""
        where = self._folder.location()
        if where.system.type_name != "local":
            return False
        path = Path(where.path, LOCK_FILE)
        self._is_new = self._folder.is_missing()
        self._folder.make()
        try:
            self._descriptor = _locked_file(path)
        except BlockingIOError, FileNotFoundError:
            raise in_use(self._folder) from None
        except OSError as error:
            if error.errno not in (errno.ENOLCK, errno.ENOSYS, errno.EOPNOTSUPP):
                raise
            path.unlink(missing_ok=True)
            return False
        for left in list(path.parent.rglob(f"*{PARTIAL}")):
            if left.name.endswith(PARTIAL_FILES):
                left.unlink(missing_ok=True)
        return True

    def release(self) -> None:
        """Unlock the directory.  Remove it if it is new and still empty."""
        if self._descriptor is not None:
            path = Path(self._folder.location().path, LOCK_FILE)
            with contextlib.suppress(OSError):
                path.unlink()
                if self._is_new:
                    path.parent.rmdir()
            os.close(self._descriptor)


def _locked_file(path: Path) -> int:
    """Return a descriptor with the lock on a file.  Raises BlockingIOError or FileNotFoundError if another one has it, or just had it."""
    descriptor = os.open(path, os.O_RDWR | os.O_CREAT, 0o600)
    with contextlib.ExitStack() as undo:
        undo.callback(os.close, descriptor)
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        if not os.path.samestat(os.fstat(descriptor), path.stat()):
            raise BlockingIOError
        undo.pop_all()
    return descriptor


class _Marker:
    """The lock of any directory whose listings show all completed writes."""

    def __init__(self, folder: BackupFolder) -> None:
        self._folder = folder
        self._markers = folder.markers(Retries(self._check_wanted))
        self._own = uuid.uuid4().hex
        self._size = 0
        """Of the own marker; 0 if it has none."""
        self._beat_at = 0.0
        """When the last heartbeat began that found no revocation."""
        self._beating = threading.Lock()
        self.ended = threading.Event()

    def take(self) -> None:
        """Become the writer.  Raises ObjectInUseError, DatabaseError."""
        self._wait_for(self._others())
        self._markers.make()
        self._beat()
        while others := self._others():
            if min(others) < self._own:
                raise in_use(self._folder)
            self._wait_for(others)
        self._folder.lock_checks.append(self._check)
        threading.Thread(target=self._keep, name="backup lock", daemon=True).start()

    def _check_wanted(self) -> None:
        """End the retries of a cancelled statement, and those of heartbeats after the end."""
        if not check_cancelled() and self.ended.is_set():
            raise in_use(self._folder)

    def _others(self) -> dict[str, int]:
        """Return the sizes of the other markers that are in use."""
        sizes = self._markers.sizes()
        return {name: size for name, size in sizes.items() if size and name != self._own and _is_in_force(name, sizes)}

    def _wait_for(self, others: dict[str, int]) -> None:
        """Wait until some markers are empty, or revoke them.  Raises ObjectInUseError at a heartbeat."""
        since, is_revoked = time.monotonic(), False
        while others and not is_revoked:
            self._markers.retries.pause(POLL_S)
            listed_at = time.monotonic()
            sizes = self._markers.sizes()
            if listed_at - since >= SILENT_S and all(sizes.get(name) == size for name, size in others.items()):
                for name in others:
                    self._markers.write(name + _REVOKED, b"")
                # A heartbeat just before the revocation would not have seen it.
                sizes, is_revoked = self._markers.sizes(), True
            if any(sizes.get(name) not in (None, 0, size) for name, size in others.items()):
                raise in_use(self._folder)
            others = {name: size for name, size in others.items() if sizes.get(name)}
            if time.monotonic() - listed_at > HOLD_S:
                since = time.monotonic()  # the store had an outage, in which no writer could write a heartbeat

    def _beat(self) -> None:
        """Write a heartbeat.  Raises ObjectInUseError, DatabaseError."""
        with self._beating:
            if self.ended.is_set():
                raise in_use(self._folder)
            began, self._size = time.monotonic(), self._size % _SIZES + 1
            self._markers.write(self._own, b"." * self._size)
            if self._own + _REVOKED in self._markers.sizes():
                raise in_use(self._folder)
            self._beat_at = began

    def _keep(self) -> None:
        while not self.ended.wait(BEAT_S):
            # The next write of the backup reports the failure.
            with contextlib.suppress(DatabaseError, SqlError):
                self._beat()

    def _check(self) -> None:
        """Make sure that the lock still holds, before a write.  Raises ObjectInUseError, DatabaseError."""
        # The first heartbeat may have waited for the end of an outage.
        for _ in range(2):
            if self.ended.is_set() or time.monotonic() - self._beat_at > HOLD_S:
                self._beat()

    def release(self) -> None:
        """Empty the marker, unless a write of the backup may still arrive.  Call it after `ended` is set.  Raises DatabaseError."""
        if self._size and not self._folder.retries.has_abandoned and self._beating.acquire(timeout=RELEASE_S):
            try:
                self._markers.write(self._own, b"")
            finally:
                self._beating.release()


def _is_in_force(name: str, sizes: dict[str, int | None]) -> bool:
    return name + _REVOKED not in sizes and not name.endswith(PARTIAL)
