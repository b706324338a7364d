"""How long this store's commands take to commit, and how far its batching windows stretch as a result.

The windows suit commits of a few milliseconds.  Over slow links, and on overloaded machines, they would end before a second command has
come, and heartbeats would outnumber the commands.  So they grow in proportion to the latency.

Invariants:
- Nothing that leases or elections rest on is stretched.

Sans-I/O.
"""

USUAL_S = 0.004
"""Up to this latency nothing is stretched."""
STRETCH_MAX = 5.0
"""Followers must stay well within the two seconds by which reads of the past lie behind the closed timestamp."""
WEIGHT = 1 / 16
"""Of the latest command in the average."""


class CommitLatency:
    """One for each store."""

    def __init__(self) -> None:
        self._average_s = 0.0
        self.stretch = 1.0
        """The factor for windows, from 1 to STRETCH_MAX."""

    def note(self, seconds: float) -> None:
        """Take the time from a command's proposal until it was applied."""
        self._average_s += WEIGHT * (min(seconds, 2 * STRETCH_MAX * USUAL_S) - self._average_s)
        self.stretch = min(max(self._average_s / USUAL_S, 1.0), STRETCH_MAX)
