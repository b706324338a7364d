"""Makes work in a worker thread pause after every millisecond.

The event loop gives up the interpreter's lock at each system call, some fifteen times for a small write.  A thread that computes takes the
lock each time, and keeps it for half a millisecond or until its call into C returns.  A pause after the whole work does not help the
statements that run meanwhile, so the thread itself sleeps.  It does so in a profile hook, which any code reaches at its next call.
"""

import contextlib
import sys
import time
from collections.abc import Callable, Iterator
from typing import TypeVar

SLICE_S = 0.001
"""Work between two pauses."""
PAUSE_MAX_S = 0.1
"""Longest pause.  A call that takes long has mostly run without the interpreter's lock."""

T = TypeVar("T")


def run_with_pauses(work: Callable[[], T], pause_after: Callable[[float], float]) -> T:
    """Call a function in this thread.  pause_after: returns the pause that some seconds of processor time call for."""
    now, used_s = time.perf_counter, time.thread_time()
    due = now() + SLICE_S

    def pause(_frame: object, _event: str, _argument: object) -> None:
        nonlocal due, used_s
        if now() >= due:
            time.sleep(min(pause_after(time.thread_time() - used_s), PAUSE_MAX_S))
            due, used_s = now() + SLICE_S, time.thread_time()

    with profile_hook(pause):
        return work()


@contextlib.contextmanager
def profile_hook(hook: Callable[[object, str, object], object]) -> Iterator[None]:
    """Call a hook at each call and return in this thread, as `sys.setprofile` does, but safely on all versions of Python."""
    # Before Python 3.11.3, a generator that resumes under a profile hook shows freed objects to the garbage collector, which then
    # crashes the process (CPython's issue 101975).  Any trace function prevents that.
    needs_trace = sys.version_info < (3, 11, 3) and sys.gettrace() is None
    if needs_trace:
        sys.settrace(lambda *_: None)
    before = sys.getprofile()
    sys.setprofile(hook)
    try:
        yield
    finally:
        sys.setprofile(before)
        if needs_trace:
            sys.settrace(None)
