"""Starts and ends the processes that run functions in Python (`dsdb.worker`), and carries their messages.

    node ── socket: messages ────────────────────────────── worker, leading a process group of its own
         └─ lifeline: a pipe that closes with the node ──▶ SIGKILL for that group

Invariants:
- A worker inherits these two descriptors, and no variable of the environment but those of INHERITED.
- Its group is killed before the worker is reaped, while nothing else can have its id.
"""

import contextlib
import logging
import os
import select
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Generator
from functools import partial
from pathlib import Path

import msgspec
import trio

from dsdb.node.node_config import NodeConfig, PythonConfig
from dsdb.node.store_directory import sync_directory
from dsdb.sql.python.messages import LENGTH_BYTES, MESSAGE_BYTES_MAX
from dsdb.sql.python.port import TrustedCode, WorkerLostError, Workers

INHERITED = ("PATH", "HOME", "TMPDIR", "TZ", "LANG", "LC_ALL", "LD_LIBRARY_PATH", "PYTHONHOME")
_SETTINGS = {
    "PYTHONUTF8": "1",
    # Pools of threads and of memory reserve far more than they use, which would count against the limit.
    "ARROW_DEFAULT_MEMORY_POOL": "system",
    "MALLOC_ARENA_MAX": "2",
    # Reuse the memory of one call's arrays for the next.  New pages cost more than arithmetic on them.
    "MALLOC_MMAP_THRESHOLD_": str(4 << 20),
    "MALLOC_TRIM_THRESHOLD_": str(16 << 20),
    **dict.fromkeys(("OMP_NUM_THREADS", "OPENBLAS_NUM_THREADS", "MKL_NUM_THREADS", "POLARS_MAX_THREADS"), "1"),
}
_FIRST_READ_BYTES = 64 << 10
_SOCKET_BYTES = 1 << 20
"""Buffer of each direction.  A message that fits wakes its reader once."""

log = logging.getLogger("dsdb.node")

FILE_NAME = "trusted_python.json"
_WRITTEN_BY_OTHERS = 0o022


def python_workers(config: PythonConfig | None, trusted: TrustedCode | None = None) -> Workers | None:
    """Return the port for a node's settings; None if it runs no functions in Python."""
    if config is None or sys.platform == "win32":
        return None
    return Workers(partial(Process, config.memory_bytes), config.workers, config.timeout_s, config.memory_bytes, trusted)


class Process:
    """Implements `WorkerProcess`."""

    def __init__(self, memory_bytes: int) -> None:
        environment = {name: os.environ[name] for name in INHERITED if name in os.environ} | _SETTINGS
        environment["PYTHONPATH"] = os.pathsep.join([os.path.abspath(path) for path in sys.path])
        with contextlib.ExitStack() as theirs, contextlib.ExitStack() as ours:
            self._socket, other = socket.socketpair()
            ours.enter_context(self._socket)
            theirs.enter_context(other)
            for end in (self._socket, other):
                with contextlib.suppress(OSError):  # the system may allow less
                    end.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, _SOCKET_BYTES)
            watched, lifeline = os.pipe()
            ours.callback(os.close, lifeline)
            theirs.callback(os.close, watched)
            self._process = subprocess.Popen(
                [sys.executable, "-P", "-m", "dsdb.worker", str(other.fileno()), str(watched), str(memory_bytes)],
                stdin=subprocess.DEVNULL,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
                pass_fds=(other.fileno(), watched),
                cwd="/",
                env=environment,
                start_new_session=True,
            )
            self._descriptors = ours.pop_all()
        self._socket.setblocking(False)
        self._using = threading.Lock()
        """Held while a thread uses the socket."""
        self._killing = threading.Lock()
        """Taken by the first `kill`, for good."""
        self._reaped = threading.Event()

    async def exchange(self, message: bytes) -> bytearray:
        """Send a message, and return the answer."""
        steps = self._steps(message)
        try:
            while True:
                await (trio.lowlevel.wait_readable if next(steps) == select.POLLIN else trio.lowlevel.wait_writable)(self._socket)
        except StopIteration as end:
            answer: bytearray = end.value
            return answer
        except OSError:
            raise await trio.to_thread.run_sync(self._loss, abandon_on_cancel=True) from None

    def exchange_sync(self, message: bytes, timeout_s: float) -> bytearray:
        """Do the same in a thread."""
        steps, deadline, poller = self._steps(message), time.monotonic() + timeout_s, select.poll()
        try:
            with self._using:
                while True:
                    event = next(steps)
                    poller.register(self._socket, event)
                    if not poller.poll(max(deadline - time.monotonic(), 0) * 1000):
                        break
        except StopIteration as end:
            answer: bytearray = end.value
            return answer
        except OSError:
            raise self._loss() from None
        raise TimeoutError

    def _steps(self, message: bytes) -> Generator[int, None, bytearray]:
        """Send and receive without blocking.  Yield the event to wait for.  Raises OSError, WorkerLostError."""
        unsent = memoryview(len(message).to_bytes(LENGTH_BYTES) + message)
        while unsent := unsent[self._socket.send(unsent) :]:
            yield select.POLLOUT
        first = bytearray()
        while len(first) < LENGTH_BYTES:
            yield select.POLLIN
            with contextlib.suppress(BlockingIOError):  # a wake-up without data is no loss of the worker
                if not (part := self._socket.recv(_FIRST_READ_BYTES)):
                    raise ConnectionResetError
                first += part
        length, count = int.from_bytes(first[:LENGTH_BYTES]), len(first) - LENGTH_BYTES
        if not count <= length <= MESSAGE_BYTES_MAX:
            raise WorkerLostError("has sent too long a message")
        received = bytearray(length)
        received[:count] = memoryview(first)[LENGTH_BYTES:]
        while count < length:
            yield select.POLLIN
            with contextlib.suppress(BlockingIOError):
                if not (more := self._socket.recv_into(memoryview(received)[count:])):
                    raise ConnectionResetError
                count += more
        return received

    def has_ended(self) -> bool:
        """Tell whether an idle worker has closed its socket, or has written to it."""
        try:
            self._socket.recv(1, socket.MSG_PEEK)
        except OSError as error:
            return not isinstance(error, BlockingIOError)
        return True

    def kill(self) -> None:
        """End the worker's group.  A thread waits for its end, which takes long if it has much memory."""
        if self._killing.acquire(blocking=False):
            with contextlib.suppress(OSError):
                os.killpg(self._process.pid, signal.SIGKILL)
            with contextlib.suppress(OSError):
                self._socket.shutdown(socket.SHUT_RDWR)
            threading.Thread(target=self._reap, name="end of a worker", daemon=True).start()

    def _reap(self) -> None:
        self._process.wait()
        with self._using:
            self._descriptors.close()
        self._reaped.set()

    def _loss(self) -> WorkerLostError:
        """Wait for the end of a worker whose socket has closed, and describe it."""
        self.kill()
        self._reaped.wait()
        code = self._process.returncode
        return WorkerLostError(f"has ended with code {code}" if code >= 0 else f"was ended by signal {-code} ({signal.strsignal(-code)})")


class TrustedDigests:
    """Implements `TrustedCode`.  directory: None for a node in memory.

    The list is no part of the database, so neither SQL nor node RPC can change it, and no backup has it.

    Invariants:
    - The node ignores a file that is damaged, or that another user of the machine may have written.
    - A digest is on disk before its function is committed.
    """

    def __init__(self, directory: Path | None) -> None:
        self._path = None if directory is None else directory / FILE_NAME
        self._digests = frozenset(() if self._path is None else _read(self._path))
        self._writing = trio.Lock()

    def __contains__(self, digest: str) -> bool:
        """Tell whether the node may run a function."""
        return digest in self._digests

    async def add(self, digest: str) -> None:
        """Trust a function from now on.  Raises OSError."""
        async with self._writing:
            digests = self._digests | {digest}
            if self._path is not None and digest not in self._digests:
                await trio.to_thread.run_sync(_write, self._path, sorted(digests))
            self._digests = digests


def trusted_code(config: NodeConfig) -> TrustedDigests | None:
    """Return the list of a node; None if it is not embedded, and so trusts all functions."""
    return TrustedDigests(config.store) if config.owner_token else None


def _read(path: Path) -> list[str]:
    try:
        with open(path, "rb", opener=lambda name, flags: os.open(name, flags | os.O_NOFOLLOW)) as file:
            status = os.fstat(file.fileno())
            if status.st_uid != os.geteuid() or status.st_mode & _WRITTEN_BY_OTHERS:
                raise PermissionError("another user can write it")
            return msgspec.json.decode(file.read(), type=list[str])
    except FileNotFoundError:
        pass
    except (OSError, msgspec.DecodeError) as error:
        log.warning("%s is ignored, so functions in Python must be created again: %s", path, error)
    return []


def _write(path: Path, digests: list[str]) -> None:
    handle, name = tempfile.mkstemp(dir=path.parent, prefix=f"{FILE_NAME}.")
    try:
        with open(handle, "wb") as file:
            file.write(msgspec.json.encode(digests))
            file.flush()
            os.fsync(handle)
        os.replace(name, path)
    finally:
        Path(name).unlink(missing_ok=True)
    sync_directory(path.parent)
