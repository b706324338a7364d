"""The processor time of a node, which is its load.  A simulation supplies its own source."""

import os
import threading
import time
from collections.abc import Callable
from typing import NamedTuple, TypeAlias


class ProcessorTimes(NamedTuple):
    """Totals since the start of a node.

    used_s: processor time of all its threads.  busy_s: time in which its event loop ran or waited for a processor.  That shows an
    overloaded node even if it gets only a small part of a core.
    """

    used_s: float = 0.0
    busy_s: float = 0.0


Processor: TypeAlias = Callable[[], ProcessorTimes]


def system_processor() -> ProcessorTimes:
    """Return the times of this process.  Call it in the event loop.  Outside Linux, waits for a processor do not count."""
    return ProcessorTimes(time.process_time(), time.thread_time() + waited_s(threading.get_native_id()))


def waited_s(thread_id: int) -> float:
    """Return how long a thread of this process has waited for a processor so far; 0 if the system does not tell."""
    try:
        file = os.open(f"/proc/self/task/{thread_id}/schedstat", os.O_RDONLY)
        try:
            return int(os.read(file, 128).split()[1]) / 1e9
        finally:
            os.close(file)
    except OSError:
        return 0.0
