"""Stops Python code that runs in another thread, wherever it is, so that no function needs checks of its own.

    worker thread    work.run(function) ─▶ function … ─▶ WorkStopped
    any thread       work.stop()  ───────────────────────┘   raises it there, between two instructions

Invariants:
- The exception comes only from within `run`, and never while the thread imports, finalises an object, counts memory or takes a lock.
- The function must not change what outlives it, except by single assignments.
- A call into a compiled library ends first.  Limits on the sizes of values bound these.
"""

import ctypes
import threading
from collections.abc import Callable
from opcode import opmap
from types import FrameType

from dsdb.interrupt_safe_lock import InterruptSafeLock
from dsdb.low_level import Optimisation, is_usable
from dsdb.thread_frames import frames_of_thread

RETRY_S = 0.01
"""Pause between two attempts to stop a thread."""
_UNSAFE_MODULES = (
    "importlib",
    "_frozen_importlib",
    "dsdb.sqlglot_copy",
    "logging",
    "threading",
    "weakref",
    "trio",
    "dsdb.env",
    "dsdb.sql.resources.memory_budget",
)
"""Modules whose code changes shared state in several steps."""
_CAN_INTERRUPT = is_usable(Optimisation.THREAD_INTERRUPTS, lambda: ctypes.pythonapi.PyThreadState_SetAsyncExc)
"""Otherwise a function that has begun runs to its end, and keeps its worker thread until then."""


class WorkStopped(BaseException):
    """Ends the work of a cancelled statement.  It is no `Exception`, so that no function takes it for an error of its arguments."""


class StoppableWork:
    """One call of a function."""

    __slots__ = ("_is_stopped", "_lock", "_thread")

    def __init__(self) -> None:
        self._lock = InterruptSafeLock()
        """Keeps the thread within `run` while an exception is sent to it."""
        self._thread: int | None = None
        self._is_stopped = False

    def run[T](self, function: Callable[[], T]) -> T:
        """Call the function in this thread.  Raises WorkStopped."""
        try:
            return self._call(function)
        finally:
            # An exception that is on its way arrives here at the latest.
            with self._lock:
                pass

    def _call[T](self, function: Callable[[], T]) -> T:
        self._thread = threading.get_ident()
        if self._is_stopped:
            raise WorkStopped
        return function()

    def stop(self) -> bool:
        """Make the function end soon, or never begin.  Return without waiting: False if a function that has begun runs to its end."""
        was_stopped, self._is_stopped = self._is_stopped, True
        if _CAN_INTERRUPT and self._thread is not None and not was_stopped:
            threading.Thread(target=self._insist, name="dsdb-stop-work", daemon=True).start()
        return _CAN_INTERRUPT

    def _insist(self) -> None:
        while self._interrupt():
            threading.Event().wait(RETRY_S)

    def _interrupt(self) -> bool:
        """Raise the exception in the thread if that is safe.  Return whether the function still runs."""
        with self._lock:
            is_safe = True
            for frame in frames_of_thread(self._thread or 0):
                if frame.f_code is StoppableWork._call.__code__ and frame.f_locals.get("self") is self:
                    if is_safe:
                        ctypes.pythonapi.PyThreadState_SetAsyncExc(ctypes.c_ulong(self._thread or 0), ctypes.py_object(WorkStopped))
                    return True
                is_safe &= frame.f_code.co_name != "__del__" and not frame.f_globals.get("__name__", "").startswith(_UNSAFE_MODULES)
                is_safe &= not _is_entering_block(frame)
            return False


def _is_entering_block(frame: FrameType) -> bool:
    """Tell whether a frame calls the `__enter__` of a `with` block.  An exception right after that call would skip `__exit__`."""
    return frame.f_code.co_code[frame.f_lasti - 2] == opmap["LOAD_SPECIAL"]
