"""The time for which a node trusts its catalogue lease without a timestamp, and for which a schema change allows for that (rule 64).

    holder    renewal begins ─▶ timestamp t ─▶ row expires at t + duration; trusted for half the duration, by its clock
    changer   knows of t ─▶ half the duration passes, by its clock ─▶ the row may count as expired

The oracle's time can jump, so an expiration alone proves nothing to a query that asks for no timestamp.  Without a jump the second
condition holds long before the first, and delays nothing.

Invariants:
- Only durations are measured.  The clocks of two nodes are never compared.
"""

from collections import deque
from collections.abc import Callable

from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp

DRIFT_MAX = 0.01
"""How much faster this node's clock may run than another's."""


class LeaseTrust:
    """now: the node's clock, which runs through a suspension.  latest: returns the highest issued timestamp that the node knows."""

    def __init__(self, now: Callable[[], float], latest: Callable[[], Timestamp]) -> None:
        self.now, self._latest = now, latest
        self._samples: deque[tuple[float, Timestamp]] = deque()
        """When the node knew which timestamp, for those above `_aged`."""
        self._aged = MIN_TIMESTAMP

    def issued_before(self, age_s: float) -> Timestamp:
        """Return a timestamp that was issued at least so long ago, by any node's clock.  Call it regularly, with the same age."""
        samples, latest, now = self._samples, self._latest(), self.now()
        samples.append((now, latest))
        while samples[0][0] + age_s * (1 + DRIFT_MAX) < now:
            self._aged = samples.popleft()[1]
        return self._aged
