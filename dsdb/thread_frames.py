"""Reads the frames of another thread safely.

Python 3.11 creates the object of a frame when it is first read, and may collect garbage in the middle of that.  Finalizers and callbacks
then let the other thread continue and free the frame.  The interpreter writes to freed memory, or deadlocks.  Later versions collect only
between two instructions.
"""

import contextlib
import gc
import sys
import threading
from collections.abc import Iterator
from types import FrameType

_reading = threading.Lock()


@contextlib.contextmanager
def frames_of_thread(thread: int) -> Iterator[list[FrameType]]:
    """Yield the frames of a thread, the innermost first.  Read their variables only within the block, and keep that short."""
    with _reading, _without_collections():
        frames, frame = [], sys._current_frames().get(thread)
        while frame is not None:
            frames.append(frame)
            frame = frame.f_back
        yield frames


@contextlib.contextmanager
def _without_collections() -> Iterator[None]:
    if must_pause := sys.version_info < (3, 12) and gc.isenabled():
        gc.disable()
    try:
        yield
    finally:
        if must_pause:
            gc.enable()
