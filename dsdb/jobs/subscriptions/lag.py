"""Tells how far a subscription is behind, from samples of the source's log.  The clocks of the two servers need not agree.

The tables are current as of the last sample that they have reached, or of the last applied commit if that is later.
"""

from collections import deque

SAMPLES_MAX = 600
"""Samples that are kept while the position stays behind them.  Without older ones, the commits still tell the lag."""


class Lag:
    """The lag of one subscription.  Times are microseconds, by this node's clock unless they are the source's."""

    def __init__(self, current_us: int) -> None:
        self.current_us = current_us
        """The tables have all that the source had committed at this time."""
        self.source_lsn = 0
        """The end of the source's log in the last sample; 0 if that has failed."""
        self._samples: deque[tuple[int, int]] = deque(maxlen=SAMPLES_MAX)
        """Positions that are not yet applied, each with the last time at which the log ended there."""
        self._ahead_us = 0
        """By how much this node's clock is ahead of the source's."""

    def sample(self, lsn: int, source_us: int, now_us: int) -> None:
        """Note where the source's log ended, and what its clock said, at some time."""
        self.source_lsn, self._ahead_us = lsn, now_us - source_us
        if self._samples and self._samples[-1][0] == lsn:
            self._samples.pop()
        if lsn:
            self._samples.append((lsn, now_us))

    def reach(self, lsn: int, committed_us: int) -> None:
        """Note the applied position, and when the source committed the last applied transaction; 0 if that is unknown."""
        while self._samples and self._samples[0][0] <= lsn:
            self.current_us = max(self.current_us, self._samples.popleft()[1])
        if committed_us:
            self.current_us = max(self.current_us, committed_us + self._ahead_us)
