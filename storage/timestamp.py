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
from collections.abc import Sequence
from functools import partial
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
STARTS_MAX = 128
"""Starts of oracles that a cluster remembers.  Before the oldest, timestamps count as equal to the wall clock."""


class TimeOfDay(NamedTuple):
    """A time of the wall clock, in microseconds since the Unix epoch.  `timestamp_at` converts it to a timestamp."""

    wall_us: int


class OracleStart(NamedTuple):
    """The oracle's time and its wall clock when its lease began, in milliseconds since the Unix epoch.

    A new oracle starts above all timestamps issued before, which may be some seconds ahead of its wall clock.  After an outage of all
    nodes it starts behind, by the length of the outage.  It then approaches the wall clock at a bounded speed.
    """

    oracle_ms: int
    wall_ms: int


class TimeLine(NamedTuple):
    """The oracle's wall clock when it sent this, and its `OracleStart`."""

    wall_ms: int
    begun_wall_ms: int
    begun_ms: int


def timestamp_at(starts: Sequence[OracleStart], wall_us: int) -> Timestamp:
    """Return the oracle's time at a time of its wall clock.  starts: in ascending order."""
    ts = wall = (wall_us << COUNTER_BITS) // 1000
    for start in starts:
        begun, elapsed = start.oracle_ms << COUNTER_BITS, wall - (start.wall_ms << COUNTER_BITS)
        if elapsed < 0:
            ts = min(ts, begun)
        elif start.oracle_ms > start.wall_ms:
            ts = max(wall, begun + int(elapsed * AHEAD_FACTOR))
        else:
            ts = min(wall, begun + elapsed * BEHIND_FACTOR)
    return Timestamp(ts)


def wall_us_of(starts: Sequence[OracleStart], ts: Timestamp) -> int:
    """Return the first microsecond of the wall clock at which a read sees everything up to a timestamp."""
    return bisect_left(range(2**62), ts, key=partial(timestamp_at, starts))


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
