"""Measures event-loop lag: how much later than requested the loop wakes a sleeping task.

A loop that lags answers requests late and loses its leases.  Look at this metric first when a node is slow.
"""

from collections import deque

import trio

from dsdb.env.beats import beat_after, sleep_until

INTERVAL_S = 0.25
"""Time between two samples."""
SAMPLES_MAX = 240
"""One minute of samples."""


class LoopLag:
    """Measures the lag of the loop that runs it."""

    def __init__(self) -> None:
        self._samples: deque[float] = deque(maxlen=SAMPLES_MAX)
        self.worst_s = 0.0
        self.checked_at = trio.current_time()

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Take samples until cancelled."""
        task_status.started()
        while True:
            asked = beat_after(INTERVAL_S)
            await sleep_until(asked)
            self.checked_at = trio.current_time()
            lag = self.checked_at - asked
            self._samples.append(lag)
            self.worst_s = max(self.worst_s, lag)

    def quantile(self, share: float) -> float:
        """Return a quantile of the last minute's lags in seconds, 0 before the first sample."""
        ordered = sorted(self._samples)
        return ordered[min(int(len(ordered) * share), len(ordered) - 1)] if ordered else 0.0
