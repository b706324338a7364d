"""The processor time of a node, which is its load.  A simulation supplies its own source."""

import time
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple, TypeAlias

SCHEDULER_FILE = Path("/proc/thread-self/schedstat")
"""Its second number is how many nanoseconds the calling thread has waited for a processor."""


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
    try:
        waited_s = int(SCHEDULER_FILE.read_bytes().split()[1]) / 1e9
    except OSError:
        waited_s = 0.0
    return ProcessorTimes(time.process_time(), time.thread_time() + waited_s)
