"""Counts the statements of a node by their latency, and those that failed, for metrics.

Invariants:
- Counts only rise.  The difference of two snapshots describes the time between them.
- The event loop records; any thread may take a snapshot.

Not here: counts by the form of a statement (`statement_statistics`).
"""

import threading
from bisect import bisect_right

import msgspec

from dsdb.sql.errors import SqlError

BOUNDS_S = (0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 60.0)
"""Upper bounds of the buckets, inclusive.  One more bucket takes the rest."""
CONFLICTS = ("40001", "40P01", "55P03")
"""SQLSTATEs of a serialization failure, a deadlock, and a lock that was not available."""


class Latencies(msgspec.Struct, frozen=True):
    """A histogram.  counts: statements in each bucket of BOUNDS_S, and above them; total_s: the sum of their times."""

    counts: tuple[int, ...]
    total_s: float

    def plus(self, seconds: list[float]) -> "Latencies":
        """Return the histogram with further runs."""
        ordered = sorted(seconds)
        ends = [bisect_right(ordered, bound) for bound in BOUNDS_S] + [len(ordered)]
        counts = [count + end - start for count, start, end in zip(self.counts, [0, *ends], ends)]
        return Latencies(tuple(counts), self.total_s + sum(ordered))


class StatementOutcomes:
    """One for each node."""

    def __init__(self) -> None:
        self._folded, self._lock = Latencies((0,) * (len(BOUNDS_S) + 1), 0.0), threading.Lock()
        self.recent: list[float] = []
        """Seconds of the runs since the last `fold`.  Sessions append to it."""
        self.errors = 0
        """Errors that clients got, conflicts included."""
        self.conflicts = 0
        """Errors that another transaction caused.  Conflicts that a retry or a replay has hidden do not count."""

    def fold(self) -> None:
        """Move the recent times into the histogram."""
        with self._lock:
            self._folded, self.recent = self._folded.plus(self.recent), []

    def record_error(self, error: SqlError) -> None:
        """Record the error of a statement."""
        self.errors += 1
        self.conflicts += error.sqlstate in CONFLICTS

    def latencies(self) -> Latencies:
        """Return the histogram since the start."""
        with self._lock:
            return self._folded.plus(self.recent)
