"""Clocks: a steady one for durations, and the wall clock, which only the timestamp oracle and reports to users need."""

import time
from collections.abc import Callable
from functools import partial
from typing import Protocol

import trio


class Clock(Protocol):
    """The clocks of a node."""

    def now(self) -> float:
        """Return seconds since a fixed point.  It never goes back, counts the time in which the machine sleeps, and may drift a little."""

    def wall_ms(self) -> int:
        """Return milliseconds since the Unix epoch.  It may jump forwards and back."""


def _steady_clock() -> Callable[[], float]:
    """Return a clock that goes on while the machine sleeps: CLOCK_BOOTTIME on Linux, and CLOCK_MONOTONIC on macOS."""
    read = getattr(time, "clock_gettime", None)
    if read is None:
        return time.monotonic
    return partial(read, getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC))


class SystemClock:
    """The machine's clocks."""

    now = staticmethod(_steady_clock())
    """Returns seconds since boot.  It is no Python function, because a small statement reads it ten times."""

    def wall_ms(self) -> int:
        """Return the machine's time of day."""
        return time.time_ns() // 1_000_000


class LoopClock(trio.abc.Clock):
    """Trio's clock without its random offset, which costs a Python call at each reading."""

    current_time = staticmethod(time.perf_counter)

    def start_clock(self) -> None:
        """Do nothing, because the clock always runs."""

    def deadline_to_sleep_time(self, deadline: float) -> float:
        """Return the seconds until a deadline."""
        return deadline - time.perf_counter()
