"""Removes old versions of rows that no read at or above a threshold can see.

    every INTERVAL_S, on each node: ranges led here with enough writes ─▶ CollectGarbage up to the threshold
    threshold = AGE_S ago, or the lowest timestamp at which an open transaction or a job (`version_holds`) reads, if that is older

Invariants:
- Versions are kept for at least AGE_S, so that statements, transactions and AS OF SYSTEM TIME can read them.
- Versions that an open transaction may read are kept for up to PROTECTED_S, if its node answers.  Later its reads of them fail.
- A range without writes costs nothing.
"""

import logging
from collections.abc import Awaitable, Callable
from typing import NoReturn, Protocol

import trio

from dsdb.env import Clock
from dsdb.env.tasks import BackgroundTasks
from dsdb.jobs.version_holds import no_hold
from dsdb.kv.errors import KvError
from dsdb.kv.ids import RangeId
from dsdb.kv.requests import CollectGarbageReply, CollectGarbageRequest, Reply, Request
from dsdb.oracle import OracleClient
from dsdb.sql.ports import PortError
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp, from_milliseconds

log = logging.getLogger("dsdb.jobs")

AGE_S = 600.0
"""Least time for which old versions are kept, by the oracle's timestamps."""
PROTECTED_S = 3600.0
"""Longest time for which open transactions protect old versions.  A forgotten transaction must not keep garbage forever."""
INTERVAL_S = 60.0
"""Time between two checks for ranges with writes."""
WRITES_MIN = 1_000
"""Least writes since the last collection before a range is collected again, because collecting reads the whole range."""
EXPECTED = (KvError, PortError)
"""Errors that the next check retries."""


class CollectableStore(Protocol):
    """The methods of this node's store that the collector needs."""

    def write_counts(self) -> dict[RangeId, int]:
        """Return the number of writes that each range led here has applied."""

    async def serve(self, request: Request) -> Reply:
        """Serve a request.  Raises KvError."""


class _Progress:
    """How far a range has been collected."""

    __slots__ = ("collected", "marked", "marked_at", "threshold")

    def __init__(self, writes: int, now: float) -> None:
        self.collected = 0
        """Writes whose garbage has been collected."""
        self.marked = writes
        """Writes until `marked_at`.  Their garbage is old enough for collection AGE_S later."""
        self.marked_at = now
        self.threshold = MIN_TIMESTAMP
        """Of the last collection."""


class VersionCollector:
    """Removes old versions from the ranges that this node leads.  One for each node."""

    def __init__(
        self,
        *,
        store: CollectableStore,
        oracle: OracleClient,
        clock: Clock,
        oldest_read: Callable[[], Awaitable[Timestamp]],
        oldest_hold: Callable[[], Awaitable[Timestamp]] = no_hold,
        age_s: float = AGE_S,
        protected_s: float = PROTECTED_S,
        interval_s: float = INTERVAL_S,
        writes_min: int = WRITES_MIN,
        tasks: BackgroundTasks | None = None,
    ) -> None:
        """oldest_read: returns the lowest read timestamp of all open transactions on nodes that answer; MAX_TIMESTAMP without one.

        oldest_hold: `VersionHolds.oldest`.
        """
        self._oldest_hold = oldest_hold
        self._tasks = tasks or BackgroundTasks(clock)
        self._store = store
        self._oldest_read = oldest_read
        self._protected_s = protected_s
        self._oracle = oracle
        self._clock = clock
        self._default_age_s = self._age_s = age_s
        self._interval_s = interval_s
        self._writes_min = writes_min
        self._progress: dict[RangeId, _Progress] = {}

    def use_age(self, age_s: float | None) -> None:
        """Set how long old versions are kept, from the next check on.  None restores the default."""
        self._age_s = self._default_age_s if age_s is None else age_s

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> NoReturn:
        """Check and collect until cancelled."""
        task_status.started()
        while True:
            await trio.sleep(self._interval_s)
            counts = self._store.write_counts()
            now = self._clock.now()
            self._progress = {range_id: self._progress.get(range_id) or _Progress(writes, now) for range_id, writes in counts.items()}
            for range_id, progress in self._progress.items():
                if now - progress.marked_at < self._age_s:
                    continue
                is_due = progress.marked - progress.collected >= self._writes_min
                if is_due and not await self._tasks.attempt(
                    "old versions", f"range {range_id}", self._collect, range_id, progress, expected=EXPECTED
                ):
                    continue
                progress.marked, progress.marked_at = counts[range_id], now

    async def _collect(self, range_id: RangeId, progress: _Progress) -> None:
        now = await self._oracle.fresh()
        ages_s = (self._age_s, max(self._age_s, self._protected_s))
        old, too_old = (Timestamp(max(now - from_milliseconds(int(age_s * 1000)), 1)) for age_s in ages_s)
        # A transaction that begins after this look-up reads at a newer timestamp, or its read below the threshold is refused.
        threshold = min(old, max(await self._oldest_read(), too_old), await self._oldest_hold())
        if threshold > progress.threshold:
            reply = await self._store.serve(CollectGarbageRequest(range_id, threshold))
            assert isinstance(reply, CollectGarbageReply)
            log.info("range %d: %d old versions were removed", range_id, reply.removed)
            progress.threshold = threshold
        # Versions that were held back are collected later, even if no more writes come.
        if threshold == old:
            progress.collected = progress.marked
