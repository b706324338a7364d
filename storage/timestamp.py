"""Timestamps: 64-bit numbers from the cluster's oracle that order all reads and commits.

    63                                   18 17                    0
    ┌──────────────────────────────────────┬───────────────────────┐
    │ milliseconds since the Unix epoch    │ counter               │
    └──────────────────────────────────────┴───────────────────────┘

Invariants:
- Only the oracle issues timestamps.  Other code compares them, or takes the next or the previous one.
- 0 is below every issued timestamp, and `MAX_TIMESTAMP` above.
"""

from bisect import bisect_left
from typing import NamedTuple, NewType

Timestamp = NewType("Timestamp", int)

COUNTER_BITS = 18
SPACING = 256
"""A timestamp is the last of so many numbers from the oracle, or of more.  The others become the positions of its changes (rule 58)."""
MIN_TIMESTAMP = Timestamp(0)
MAX_TIMESTAMP = Timestamp(2**64 - 1)


BEHIND_FACTOR = 10
"""Speed of the oracle's time, relative to the wall clock, while it is behind and catches up."""
AHEAD_FACTOR = 0.5
"""Speed of the oracle's time, relative to the wall clock, while it is ahead."""


class TimeOfDay(NamedTuple):
    """A time of the wall clock, in microseconds since the Unix epoch.  Only a `TimeLine` converts it to a timestamp."""

    wall_us: int


class TimeLine(NamedTuple):
    """Relation between the oracle's timestamps and its wall clock, in milliseconds since the Unix epoch.

    A new oracle starts above all timestamps issued before, which may be some seconds ahead of its wall clock.  After an outage of all
    nodes it starts behind, by the length of the outage.  It then approaches the wall clock at a bounded speed.
    """

    wall_ms: int
    """The oracle's wall clock when it sent this."""
    begun_wall_ms: int
    """The oracle's wall clock when its lease began."""
    begun_ms: int
    """The oracle's time at that moment."""

    def timestamp_at(self, wall_us: int) -> Timestamp:
        """Return the oracle's time at a time of its wall clock, in microseconds since the epoch."""
        wall, begun = (wall_us << COUNTER_BITS) // 1000, from_milliseconds(self.begun_ms)
        elapsed = wall - from_milliseconds(self.begun_wall_ms)
        if elapsed >= 0 and self.begun_ms > self.begun_wall_ms:
            return Timestamp(max(wall, begun + int(elapsed * AHEAD_FACTOR)))
        return Timestamp(min(wall, begun + max(elapsed, 0) * BEHIND_FACTOR))

    def wall_us_of(self, ts: Timestamp) -> int:
        """Return the first microsecond of the wall clock at which a read sees everything up to a timestamp."""
        return bisect_left(range(2**62), ts, key=self.timestamp_at)


EVEN_LINE = TimeLine(0, 0, 0)
"""Timestamps that equal the wall clock.  It stands for a line that is unknown."""


def from_milliseconds(milliseconds: int) -> Timestamp:
    """Return the first timestamp of a millisecond."""
    return Timestamp(milliseconds << COUNTER_BITS)


def to_milliseconds(ts: Timestamp) -> int:
    """Return the millisecond of a timestamp."""
    return ts >> COUNTER_BITS


def after(ts: Timestamp) -> Timestamp:
    """Return the next timestamp."""
    return Timestamp(ts + 1)


def before(ts: Timestamp) -> Timestamp:
    """Return the previous timestamp.  `ts` must be above 0."""
    return Timestamp(ts - 1)
