"""Makes threads that run Python code give up the interpreter's lock while the event loop has work.

    loop     idle ──────────── close() ── a statement, with its system calls ── open() ── idle ──
    thread   computes ───────────────── hook: waits ─────────────────────────────────── computes ──

The loop releases the lock at each system call, some fifteen times for a small write.  A thread that computes takes it each time, and keeps
it for half a millisecond.  So the thread has to wait, which it does in a profile hook: any code reaches that at its next call.  A hook
makes Python code two or three times slower, so it is suspended until the loop closes the gate.

Invariants:
- A pause has a time limit, so the loop can get a lock that the thread holds.
- The loop waits for no lock that an exception can leave held, as that of an `Event`: a cancellation raises one anywhere in a thread.
- The loop touches the state of a thread only while that is within `run`.  Afterwards the thread can be traced as before.
"""

import contextlib
import ctypes
import functools
import sys
import threading
import time
from collections.abc import Callable, Iterator
from typing import NamedTuple

from dsdb.low_level import Optimisation, is_usable
from dsdb.scheduler import SLICE_S, Pause

_TOOL_ID = 4
"""An id of `sys.monitoring` that Python reserves for no tool."""


class _CApi(NamedTuple):
    """The functions of CPython that the gate needs.  They name a thread by the address of its state."""

    thread_state: Callable[[], int]
    suspend_hooks: Callable[[int], None]
    resume_hooks: Callable[[int], None]


@functools.cache
def _c_api() -> _CApi:
    """Raises AttributeError if this interpreter lacks a function."""
    return _CApi(
        ctypes.PYFUNCTYPE(ctypes.c_void_p)(("PyThreadState_Get", ctypes.pythonapi)),
        ctypes.PYFUNCTYPE(None, ctypes.c_void_p)(("PyThreadState_EnterTracing", ctypes.pythonapi)),
        ctypes.PYFUNCTYPE(None, ctypes.c_void_p)(("PyThreadState_LeaveTracing", ctypes.pythonapi)),
    )


class ThreadGate:
    """One for each event loop that has a poller."""

    def __init__(self) -> None:
        self._api = _c_api() if is_usable(Optimisation.THREAD_GATE, _c_api) else None
        """None: threads never pause."""
        self.is_closed = False
        self._closing = threading.Lock()
        """A new one for each closing, held until the opening."""
        self.computing: dict[int, float] = {}
        """The threads whose hooks are suspended, by the address of their state, with the time until which they may go on in any case."""
        self._threads: dict[int, int] = {}
        """The identifiers of those within `run`, by the address of their state."""
        self._lock = threading.Lock()

    def close(self) -> None:
        """Have the threads pause at their next call.  Call it whenever the loop has work."""
        if not self.is_closed:
            (closing := threading.Lock()).acquire()
            self.is_closed, self._closing = True, closing
        with self._lock:
            now = time.perf_counter()
            for state in [state for state, until in self.computing.items() if until <= now]:
                del self.computing[state]
                _c_api().resume_hooks(state)
                _instrument(self._threads[state])

    def open(self) -> None:
        """Let the threads go on."""
        if self.is_closed:
            self.is_closed = False
            self._closing.release()

    def wait_open(self, seconds: float) -> bool:
        """Wait for the opening, at most so long.  Return whether it has come."""
        if is_open := (closing := self._closing).acquire(timeout=seconds):
            closing.release()
        return is_open

    def run[T](self, compute: Callable[[], T], pause: Pause) -> T:
        """Call a function in this thread, which is not the loop's."""
        if (api := self._api) is None:
            return compute()
        state, has_begun = api.thread_state(), False

        def hook(_frame: object, event: str, _argument: object) -> None:
            nonlocal has_begun
            if event != "call":
                slice_s = 0.0 if has_begun and pause(self.wait_open, len(self._threads)) else SLICE_S
                with self._lock:
                    api.suspend_hooks(state)
                    has_begun, self.computing[state] = True, time.perf_counter() + slice_s

        with self._lock:
            self._threads[state] = threading.get_ident()
        try:
            with profile_hook(hook):
                return compute()
        finally:
            with self._lock:
                if self.computing.pop(state, None) is not None:
                    api.resume_hooks(state)
                del self._threads[state]


def _instrument(thread_id: int) -> None:
    """Let a thread's current function call hooks.  Otherwise it does not, if it began while they were suspended."""
    if sys.monitoring.get_tool(_TOOL_ID) in (None, __name__):
        with contextlib.suppress(ValueError):  # it is already ours
            sys.monitoring.use_tool_id(_TOOL_ID, __name__)
        # Any change of its events brings its bytecode up to date.
        code = sys._current_frames()[thread_id].f_code
        sys.monitoring.set_local_events(_TOOL_ID, code, sys.monitoring.events.PY_START)
        sys.monitoring.set_local_events(_TOOL_ID, code, 0)


@contextlib.contextmanager
def profile_hook(hook: Callable[[object, str, object], object]) -> Iterator[None]:
    """Call a hook at each call and return in this thread, until the block ends."""
    before = sys.getprofile()
    sys.setprofile(hook)
    try:
        yield
    finally:
        sys.setprofile(before)
