"""What S3 and other object stores need beyond a file system: retries, read-ahead, and atomic uploads.

Operations are retried while the store is overloaded or unreachable, so that a job of hours outlasts a short outage.  Downloads read ahead,
because pyarrow would send one request for each read, however small.

pyarrow cannot abort an upload: closing its stream, or only dropping it, makes the object appear with what was written so far.  So the
bytes wait in a temporary file, and go to the stream in one call.  Nothing has to be deleted after a failure, which keys may not allow.

Invariants:
- A server that has never answered is given up soon, because its address is probably wrong.
- The caller can be cancelled at any time, also while the server is silent.  At most one attempt goes on after that.
"""

import contextlib
import mmap
import re
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from typing import IO, Any

from dsdb.errors import OperationalError
from dsdb.files.locations import NO_ANSWER, NO_BUCKET, Location, compressed, may_create_bucket

OUTAGE_S = 300.0
"""How long one operation is repeated."""
FIRST_ANSWER_S = 6.0
"""The same until the server has answered once."""
PAUSE_MIN_S, PAUSE_MAX_S = 0.05, 5.0
CHECK_S = 0.1
"""Time between two checks for cancellation."""
GRACE_S = 1.0
"""How long a cancelled caller waits for the running attempt."""
_BUSY = re.compile(
    r"SERVICE_UNAVAILABLE|SLOW_DOWN|THROTTLING|INTERNAL_FAILURE|REQUEST_TIMEOUT|HTTP (?:status|response code:?) (?:408|429|50[0234])"
)
AHEAD_BYTES_MAX = 16 << 20
SPOOLED_BYTES = 16 << 20
"""Smaller files wait in memory, if the budget of a node allows it."""


class Retries:
    """The retries of one job.  check: raises if the job was cancelled; it is called in the thread that waits."""

    def __init__(self, check: Callable[[], object] = lambda: None) -> None:
        self.check = check
        self.has_abandoned = False
        """Whether an attempt was still running when its caller was cancelled.  It may yet take effect."""
        self._has_answered = False

    def run[T](self, operation: Callable[[], T]) -> T:
        """Call a function until it succeeds, or fails for good.  It must be safe to repeat.  Raises what it and `check` raise."""
        began, pause_s = time.monotonic(), PAUSE_MIN_S
        while True:
            try:
                found = self._attempt(operation)
            except OperationalError as error:
                is_silent = NO_ANSWER.search(error.message) is not None
                self._has_answered |= not is_silent
                limit_s = OUTAGE_S if self._has_answered else FIRST_ANSWER_S
                if error.sqlstate != "58030" or not (is_silent or _BUSY.search(error.message)) or time.monotonic() - began >= limit_s:
                    raise
            else:
                self._has_answered = True
                return found
            self.pause(pause_s)
            pause_s = min(2 * pause_s, PAUSE_MAX_S)

    def pause(self, seconds: float) -> None:
        """Wait.  Raises what `check` raises."""
        until, never = time.monotonic() + seconds, threading.Event()
        while (left := until - time.monotonic()) > 0:
            self.check()
            never.wait(min(left, CHECK_S))

    def _attempt[T](self, operation: Callable[[], T]) -> T:
        """Call a function in another thread, because nothing can interrupt pyarrow's requests."""
        from concurrent.futures import Future, wait  # it loads `logging`, which the driver does without

        outcome: Future[T] = Future()

        def call() -> None:
            try:
                outcome.set_result(operation())
            except BaseException as error:  # the root of a thread: the caller raises it
                outcome.set_exception(error)

        threading.Thread(target=call, name="object store", daemon=True).start()
        try:
            while not wait([outcome], CHECK_S).done:
                self.check()
        except BaseException:
            self.has_abandoned |= not wait([outcome], GRACE_S).done
            raise
        return outcome.result()


class Download:
    """Reads ahead as much as it has returned so far, so that a look at the first bytes stays cheap.  Reading raises OSError."""

    def __init__(self, system: Any, path: str) -> None:
        self._file = system.open_input_file(path)
        self._ahead = memoryview(b"")

    def read(self, size: int = -1) -> bytes:
        """Return the next bytes, fewer than `size` only at the end; by default, all."""
        at = self._file.tell()
        left = self._file.size() - at
        lacking = left if size < 0 else size - len(self._ahead)
        if lacking > 0 and left:
            self._ahead = memoryview(bytes(self._ahead) + self._file.read(min(left, max(lacking, min(at, AHEAD_BYTES_MAX)))))
        found = self._ahead if size < 0 else self._ahead[:size]
        self._ahead = self._ahead[len(found) :]
        return bytes(found)


@contextlib.contextmanager
def uploaded(file: Location) -> Iterator[Any]:
    """Yield a stream whose bytes become an object when the block ends, unless it fails.  Raises OSError."""
    import pyarrow as pa

    from dsdb.sql.resources.memory_budget import BufferSize

    size = BufferSize(SPOOLED_BYTES, times=2)
    spooled_bytes = size.reserve(SPOOLED_BYTES)
    with contextlib.closing(size), tempfile.SpooledTemporaryFile(spooled_bytes) as spool:
        with pa.output_stream(pa.PythonFile(_KeptOpen(spool), mode="w"), compression=compressed(file.name)[1]) as out:
            yield out
        if spool.tell() <= spooled_bytes:
            spool.seek(0)
            upload(file, spool.read())
        else:
            spool.flush()
            upload(file, mmap.mmap(spool.fileno(), 0, access=mmap.ACCESS_READ))


def upload(file: Location, data: Any) -> None:
    """Create or replace an object with some bytes, and its bucket if the URL allows that.  Raises OSError."""
    try:
        _send(file, data)
    except OSError as error:
        if not (NO_BUCKET.search(str(error)) and may_create_bucket(file.system)):
            raise
        file.system.create_dir(file.path.partition("/")[0])
        _send(file, data)


def _send(file: Location, data: Any) -> None:
    """If a part of the bytes fails, the library does not complete the object."""
    import pyarrow as pa

    with file.system.open_output_stream(file.path, compression=None) as out:
        out.write(pa.py_buffer(data))


class _KeptOpen:
    """A file that stays open when the stream which writes to it is closed."""

    closed = False

    def __init__(self, file: IO[bytes]) -> None:
        self.write, self.flush, self.tell = file.write, file.flush, file.tell

    def close(self) -> None:
        """Leave the file open."""
