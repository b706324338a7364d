"""Finds stalls by the lines of Python that an event loop runs without a yield.  No clock decides anything, so a test can rely on it.

A call of `turn` counts as a yield, because it is one whenever the task has used its slice.

Not here: the time within calls of compiled code, and work in threads (`timed`).
"""

import contextlib
import sys
from collections import Counter
from collections.abc import Iterator
from types import FrameType
from typing import Any

import trio

from bench.stalls.nodes import Stack, Stall, place_of, stack_of
from dsdb.env.poller import DirectRuns, Poller
from dsdb.scheduler import turn

LINES_PER_MS = 5_000
"""About as many as a slow processor runs."""
SAMPLE_LINES = 500
_YIELDS = frozenset({turn.__code__, DirectRuns.step.__code__, Poller.poll.__code__})


class CountedWatch(trio.abc.Instrument):
    """Collects the stalls of the first event loop, within `watching`."""

    def __init__(self, limit: float) -> None:
        """limit: lines."""
        self._limit = limit
        self.stalls: list[Stall] = []
        self._token: trio.lowlevel.TrioToken | None = None
        self._lines = 0
        self._samples = Counter[Stack]()

    def watch(self, _: Poller) -> None:
        """Watch the current event loop, if it is the first."""
        if self._token is None:
            self._token = trio.lowlevel.current_trio_token()
            trio.lowlevel.add_instrument(self)

    @contextlib.contextmanager
    def watching(self) -> Iterator[None]:
        """Count lines, which makes the loop several times slower."""
        trio.from_thread.run_sync(sys.settrace, self._trace, trio_token=self._token)
        try:
            yield
        finally:
            trio.from_thread.run_sync(sys.settrace, None, trio_token=self._token)

    def before_task_step(self, task: object = None) -> None:
        """End the work since the last yield."""
        lines, samples, self._lines = self._lines, self._samples, 0
        if samples:
            self._samples = Counter()
            if lines > self._limit:
                self.stalls.append(Stall(lines, "lines", place_of(samples)))

    def _trace(self, frame: FrameType, event: str, _: object) -> Any:
        if event == "line":
            self._lines += 1
            if not self._lines % SAMPLE_LINES:
                self._samples[stack_of(frame)] += 1
        elif event == "call" and frame.f_code in _YIELDS:
            self.before_task_step()
        return self._trace
