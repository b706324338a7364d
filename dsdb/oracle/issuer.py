"""The issuer of timestamps, at the leaseholder of the system range.

         mark, committed by Raft ───────────────────────────────┐
    ─────┼──────────────── issued ──────────▶ next              │ limit
       start of this lease                                      (raised well before it is reached)

Invariants (rule 1):
- Every issued timestamp is below a mark that a quorum has committed.  A new leaseholder starts at that mark, so no timestamp is issued
  twice or out of order.
- The lease is checked after a request has arrived.
- The physical part advances with elapsed time, follows the wall clock in bounded steps, and never goes back.  If the wall clock jumps by an
  hour, timestamps advance at most STEP_FACTOR times as fast as time passes (B24).
- The start of a lease commits with its first mark, so later oracles can still convert its timestamps to times of day.
"""

import logging
import math
from typing import Protocol

import trio

from dsdb.env import Clock
from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.errors import KvError, NotLeaseholder, Unavailable
from dsdb.kv.ids import SYSTEM_RANGE, RangeId, StoreId
from dsdb.kv.requests import RaiseMarkReply, RaiseMarkRequest
from dsdb.storage.timestamp import (
    AHEAD_FACTOR,
    BEHIND_FACTOR,
    COUNTER_BITS,
    MIN_TIMESTAMP,
    SPACING,
    OracleStart,
    TimeLine,
    Timestamp,
    from_milliseconds,
    to_milliseconds,
)

log = logging.getLogger("dsdb.oracle")

MARK_AHEAD_MS = 4_000
"""Distance by which the mark is raised above the timestamps in use.  Under load this costs one Raft command per 4 s."""
MARK_LOW_MS = 2_000
"""The mark is raised again when less than this remains below it."""
STEP_FACTOR = BEHIND_FACTOR
"""Maximum speed of the physical part, in milliseconds per elapsed millisecond, while it catches up with the wall clock."""
FIRST_MS = 1_600_000_000_000
"""A time in milliseconds since the epoch, before dsdb existed.  A mark below it was never raised."""
RESERVE_MS = SPACING
"""Timestamps stay so far below the mark, which leaves 2**18 of them for reads if it cannot be raised."""
LATE_MS = 100
"""If the physical part is ahead of that bound by more than this, new timestamps wait for a higher mark."""
RETRY_S = 0.05
"""Pause after a failure to raise the mark."""


class SystemRange(Protocol):
    """The store's system range, as the issuer needs it."""

    def lease_term(self, range_id: RangeId) -> int | None:
        """Return the Raft term in which this store's lease began, None without a lease."""

    def leaseholder_hint(self, range_id: RangeId) -> StoreId | None:
        """Return the store that probably holds the lease."""

    def descriptor(self, range_id: RangeId) -> RangeDescriptor | None:
        """Return the range's descriptor, None without a replica here."""

    def oracle_mark(self) -> Timestamp:
        """Return the mark as applied here."""

    async def raise_mark(self, request: RaiseMarkRequest) -> RaiseMarkReply:
        """Raise the mark through Raft.  Raises KvError."""


class Issuer:
    """Issues timestamps while this node's store holds the system range's lease."""

    def __init__(self, system_range: SystemRange, clock: Clock) -> None:
        self._system_range = system_range
        self._clock = clock
        self._term = 0  # the term of the lease to which `_next` and `_limit` belong; 0 before the first
        self._next = 0  # the lowest timestamp not issued yet
        self.latest = MIN_TIMESTAMP  # the highest timestamp issued here
        self.issued_at = -math.inf  # when `latest` was issued, to a millisecond, by the steady clock
        self._paced_ms: int | None = None  # the wall clock when `_next` last caught up with the physical part
        self._limit = 0  # the committed mark; all issued timestamps are below it
        self._physical_ms = 0.0  # the physical part of timestamps, in milliseconds since the epoch
        self._physical_at = clock.now()  # when `_physical_ms` was last updated, by the steady clock
        self._raise_wanted = trio.Event()  # set when the mark should be raised
        self._is_stuck = False  # the last attempt to raise the mark failed
        self.start = OracleStart(0, 0)  # of this lease
        self.starts: tuple[OracleStart, ...] = ()  # of this lease and earlier ones, on any node

    def line(self) -> TimeLine:
        """Return how the physical part has followed the wall clock since this lease began."""
        return TimeLine(self._clock.wall_ms(), self.start.wall_ms, self.start.oracle_ms)

    def newest_nowait(self) -> Timestamp | None:
        """Return the highest timestamp that any oracle can have issued until now; None if this node cannot issue at once.

        Everything acknowledged has committed at or below it.  The call issues nothing, so reads alone never raise the mark.
        """
        term = self._system_range.lease_term(SYSTEM_RANGE)
        if term is None or term != self._term:
            if term is not None:
                self._raise_wanted.set()
            return None
        return Timestamp(self._next - 1)

    def issue_nowait(self, count: int = 1) -> Timestamp | None:
        """Issue `count` consecutive timestamps and return the first, or None if this node cannot at once.

        They end just below a multiple of SPACING, so the last one has room below it (rule 58).
        """
        term = self._system_range.lease_term(SYSTEM_RANGE)
        if term is None:
            return None
        if term == self._term and ((wall_ms := self._clock.wall_ms()) == self._paced_ms or self._pace(wall_ms)):
            last = (self._next + count - 1) | (SPACING - 1)
            if last < self._limit:
                self._next, self.latest = last + 1, Timestamp(last)
                return Timestamp(last - count + 1)
        self._raise_wanted.set()
        return None

    def _pace(self, wall_ms: int) -> bool:
        """Let the next timestamp catch up with the physical part, once in a millisecond.  Return False if it must wait for the mark."""
        left_ms = (self._limit >> COUNTER_BITS) - self._advance(wall_ms)
        if left_ms < RESERVE_MS - LATE_MS and not self._is_stuck:
            # An idle oracle does not raise its mark.  The first write after a pause waits for a new mark, or its rows would seem older than
            # they are.
            return False
        # While the mark cannot be raised, for instance because all disks are full, continue just below the old one, so that reads work.
        self._next = max(self._next, min(int(self._physical_ms * 2**COUNTER_BITS), self._limit - (RESERVE_MS << COUNTER_BITS)))
        self._paced_ms, self.issued_at = wall_ms, self._physical_at
        if left_ms < MARK_LOW_MS:
            self._raise_wanted.set()
        return True

    async def issue(self, count: int, *, timeout_s: float) -> Timestamp:
        """Issue timestamps, and wait for the first mark of a lease if necessary.  Raises KvError NotLeaseholder, Unavailable."""
        deadline = self._clock.now() + timeout_s
        while (first := self.issue_nowait(count)) is None:
            if self._system_range.lease_term(SYSTEM_RANGE) is None:
                # Include the descriptor, because the caller may know none of the current replicas.
                there = self._system_range
                raise KvError(NotLeaseholder(SYSTEM_RANGE, there.leaseholder_hint(SYSTEM_RANGE), there.descriptor(SYSTEM_RANGE)))
            if self._clock.now() > deadline:
                raise KvError(Unavailable("the oracle's mark cannot be raised: the system range has no quorum"))
            await trio.sleep(0.002)
        return first

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Raise the mark whenever that is requested."""
        task_status.started()
        while True:
            await self._raise_wanted.wait()
            self._raise_wanted = trio.Event()
            try:
                await self._raise_mark()
                self._is_stuck = False
            except KvError as error:
                self._is_stuck = True
                log.debug("the mark was not raised: %s", error)
                await trio.sleep(RETRY_S)

    async def _raise_mark(self) -> None:
        term = self._system_range.lease_term(SYSTEM_RANGE)
        if term is None:
            return
        floor, start = self._next, None
        if term != self._term:
            # A new lease starts at the mark of the previous one.
            floor = max(floor, self._system_range.oracle_mark())
            self._physical_ms = max(self._physical_ms, float(to_milliseconds(Timestamp(floor))))
            if to_milliseconds(Timestamp(floor)) < FIRST_MS:
                self._physical_ms = float(self._clock.wall_ms())  # the first start of a cluster
            self._physical_at = self._clock.now()
            self.start = start = OracleStart(int(self._physical_ms), self._clock.wall_ms())
        ahead_ms = max(self._advance(self._clock.wall_ms()), to_milliseconds(Timestamp(floor)) + 1) + MARK_AHEAD_MS
        reply = await self._system_range.raise_mark(RaiseMarkRequest(SYSTEM_RANGE, from_milliseconds(ahead_ms), start))
        if self._system_range.lease_term(SYSTEM_RANGE) != term:
            return
        if term != self._term:
            log.info("issuing timestamps above %d, term %d", floor, term)
            self._term, self._next, self.starts = term, max(floor, self._next), reply.starts
        self._limit, self._paced_ms = max(self._limit, reply.mark), None

    def _advance(self, wall_ms: int) -> int:
        """Update the physical part and return it in milliseconds."""
        now = self._clock.now()
        elapsed_ms = max(now - self._physical_at, 0.0) * 1000
        self._physical_at = now
        gap_ms = wall_ms - self._physical_ms
        # Run faster while behind the wall clock and at half speed while ahead of it, so that the two meet without a jump.
        self._physical_ms += min(max(gap_ms, elapsed_ms * AHEAD_FACTOR), elapsed_ms * STEP_FACTOR)
        return int(self._physical_ms)
