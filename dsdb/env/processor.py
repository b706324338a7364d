"""The processor time of a node, which is its load.  A simulation supplies its own source."""

import os
import threading
import time
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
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
    with closing(ProcessorWaits()) as waits:
        return ProcessorTimes(time.process_time(), time.thread_time() + waits.seconds_of(threading.get_native_id()))


def used_time_of(processor: Processor) -> Callable[[], float]:
    """Return a source of `used_s` alone.  That of the system reads no file, and so keeps the GIL."""
    return time.process_time if processor is system_processor else lambda: processor().used_s


def idle_cores(proc: Path = Path("/proc")) -> tuple[str, float]:
    """Return a name for the cores that this process may use, and the sum of their idle seconds so far.

    Processes with the same cores get the same name, also in different containers.  It is empty if the system does not tell.
    """
    try:
        boot, lines = (proc / "sys/kernel/random/boot_id").read_text().strip(), (proc / "stat").read_text().splitlines()
        cores = os.sched_getaffinity(0) if hasattr(os, "sched_getaffinity") else set()
        names, rows = {f"cpu{core}" for core in cores}, [line.split() for line in lines if line.startswith("cpu")]
        ticks = [int(idle) + int(io_wait) for name, _, _, _, idle, io_wait, *_ in rows if name in names]
    except OSError, ValueError:
        return "", 0.0
    if len(ticks) < len(cores) or not any(ticks):  # some containers renumber their cores, or show only zeros
        return "", 0.0
    return f"{boot} {sum([1 << core for core in cores]):x}", sum(ticks) / os.sysconf("SC_CLK_TCK")


class ProcessorWaits:
    """Reads the kernel's statistics of this process's threads.  Their files stay open, because opening costs far more than reading."""

    def __init__(self) -> None:
        self._files: dict[int, int] = {}
        """By thread."""

    def seconds_of(self, thread_id: int) -> float:
        """Return how long a thread has waited for a processor so far; 0 if the system does not tell."""
        try:
            if thread_id not in self._files:
                self._files[thread_id] = os.open(f"/proc/self/task/{thread_id}/schedstat", os.O_RDONLY)
            return int(os.pread(self._files[thread_id], 128, 0).split()[1]) / 1e9
        except OSError:
            return 0.0

    def close(self) -> None:
        """Close the files."""
        while self._files:
            os.close(self._files.popitem()[1])
