"""Removes old versions of rows that no read at or above a threshold can see.

    every INTERVAL_S, on each node: ranges led here with enough writes below the threshold ─▶ CollectGarbage

Invariants:
- `version_holds` chooses the threshold.  A range has only one, so a database that holds it back is split from the data of others.
- A range without writes costs nothing.  Under steady writes a range is collected once in `version_age`; a burst as soon as it is that old.
- Writes from before a restart, a split or a merge count too (`dsdb.store.reports.old_versions`).
- A range in which a consistency check has found orphaned large values is collected even without writes.
"""

import logging
import math
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import NoReturn, Protocol

import trio

from dsdb.env import Clock
from dsdb.env.tasks import BackgroundTasks
from dsdb.jobs.version_holds import Thresholds, VersionHolds
from dsdb.kv.errors import KvError
from dsdb.kv.ids import RangeId
from dsdb.kv.requests import CollectGarbageReply, CollectGarbageRequest, Reply, Request
from dsdb.oracle import OracleClient
from dsdb.scheduler import turn
from dsdb.sql.errors import SqlError
from dsdb.sql.ports.transactions import PortError
from dsdb.storage.timestamp import Timestamp, from_milliseconds
from dsdb.store.reports.old_versions import OldVersions

log = logging.getLogger("dsdb.jobs")

INTERVAL_S = 15.0
"""Time between two checks for ranges with writes."""
WRITES_MIN = 1_000
"""Least writes since the last collection before a range is collected again, because collecting reads the whole range.  Large rows
count several times."""
MARKS_MAX = 64
"""Times at which the writes of a range are remembered.  Above this, every second one is forgotten."""
EXPECTED = (KvError, PortError, SqlError)
"""Errors that the next check retries."""


class CollectableStore(Protocol):
    """The parts of this node's store that the collector needs."""

    @property
    def old_versions(self) -> OldVersions:
        """Estimates of old versions."""

    async def serve(self, request: Request) -> Reply:
        """Serve a request.  Raises KvError."""


class _Progress:
    """The writes of a range whose garbage is not collected yet."""

    __slots__ = ("end_key", "marks", "weight", "writes")

    def __init__(self, end_key: bytes) -> None:
        self.end_key = end_key
        """That of the range at the last check.  A merge raises it."""
        self.marks: list[tuple[float, int]] = []
        """A time by the clock, and the writes between the mark before it and that time.  Oldest first."""
        self.writes = 0
        """The range's counter at the last mark."""
        self.weight: int | None = None
        """How many times a write counts; None if that was not estimated since the last write."""

    def mark(self, writes: int, now: float) -> None:
        """Note the counter of the range.  It begins anew after a Raft snapshot."""
        if writes != self.writes:
            self.marks.append((now, writes - self.writes if writes > self.writes else writes))
            self.writes, self.weight = writes, None
        if len(self.marks) > MARKS_MAX:
            pairs = [self.marks[at : at + 2] for at in range(0, len(self.marks), 2)]
            self.marks = [(pair[-1][0], sum(count for _, count in pair)) for pair in pairs]

    def writes_until(self, time: float) -> int:
        """Count the writes up to a time."""
        return sum(count for at, count in self.marks if at <= time)


class VersionCollector:
    """Removes old versions from the ranges that this node leads.  One for each node."""

    def __init__(
        self,
        *,
        store: CollectableStore,
        oracle: OracleClient,
        clock: Clock,
        holds: VersionHolds,
        split: Callable[[Sequence[bytes]], Awaitable[None]] | None = None,
        interval_s: float = INTERVAL_S,
        writes_min: int = WRITES_MIN,
        tasks: BackgroundTasks | None = None,
    ) -> None:
        """split: splits ranges at keys; raises PortError, SqlError."""
        self._holds = holds
        self._split = split
        self._tasks = tasks or BackgroundTasks(clock)
        self._store = store
        self._oracle = oracle
        self._clock = clock
        self._interval_s = interval_s
        self._writes_min = writes_min
        self._progress: dict[RangeId, _Progress] = {}

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> NoReturn:
        """Check and collect until cancelled."""
        task_status.started()
        while True:
            await trio.sleep(self._interval_s)
            await self._tasks.attempt("old versions", "list", self._step, expected=EXPECTED)

    async def _step(self) -> None:
        await self._mark()
        aged_at = self._clock.now() - self._holds.age_s
        due = [range_id for range_id in self._progress if self._is_due(range_id, aged_at)]
        if not due:
            return
        began, now = self._clock.now(), await self._oracle.fresh()
        thresholds = await self._holds.thresholds(now)
        for range_id in due:
            if thresholds.held:
                await self._tasks.attempt(
                    "old versions", f"bounds of range {range_id}", self._split_held, range_id, thresholds, expected=EXPECTED
                )
            threshold = thresholds.of(self._store.old_versions.span_of(range_id))
            # Versions that are held back are collected later, even if no more writes come.
            aged_at = began - (now - threshold) / from_milliseconds(1000)
            if self._is_due(range_id, aged_at):
                collect = partial(self._collect, range_id, threshold, aged_at)
                await self._tasks.attempt("old versions", f"range {range_id}", collect, expected=EXPECTED)

    async def _mark(self) -> None:
        """Note the writes of all ranges led here, and estimate the earlier ones of those that are new or have merged."""
        counts, known = self._store.old_versions.write_counts(), self._progress
        self._progress = {range_id: known[range_id] for range_id in counts if range_id in known}
        for range_id, writes in counts.items():
            end_key = self._store.old_versions.span_of(range_id).end
            progress = known.get(range_id) or _Progress(end_key)
            if (has_merged := end_key > progress.end_key) or range_id not in known:
                found = await self._store.old_versions.find(range_id, has_merged=has_merged)
                age_s = (await self._oracle.fresh() - found.newest) / from_milliseconds(1000) if found.versions else 0.0
                later = self._clock.now()
                marks = [(later - age_s, found.versions), (later, 0 if found.is_complete else self._writes_min)]
                progress.marks = sorted([*progress.marks, *(mark for mark in marks if mark[1])])
                await turn()
            self._progress[range_id], progress.end_key = progress, end_key
            if self._store.old_versions.take_orphans(range_id):
                progress.marks.append((self._clock.now(), self._writes_min))
            progress.mark(writes, self._clock.now())

    def _is_due(self, range_id: RangeId, aged_at: float) -> bool:
        """Tell whether a range has enough writes up to a time, and not more after it."""
        progress = self._progress[range_id]
        aged = progress.writes_until(aged_at)
        if not aged or 2 * aged < progress.writes_until(math.inf):
            return False
        if aged < self._writes_min and progress.weight is None:
            progress.weight = self._store.old_versions.row_kilobytes(range_id)
        return aged * (progress.weight or 1) >= self._writes_min

    async def _split_held(self, range_id: RangeId, thresholds: Thresholds) -> None:
        if self._split is not None and (keys := await self._store.old_versions.bounds_beside_data(range_id, sorted(thresholds.held))):
            log.info("range %d is split, because a transaction holds the old versions of one of its databases", range_id)
            await self._split(keys)

    async def _collect(self, range_id: RangeId, threshold: Timestamp, aged_at: float) -> None:
        reply = await self._store.serve(CollectGarbageRequest(range_id, threshold))
        assert isinstance(reply, CollectGarbageReply)
        log.info("range %d: %d old versions were removed", range_id, reply.removed)
        if (progress := self._progress.get(range_id)) is not None:
            progress.marks = [mark for mark in progress.marks if mark[0] > aged_at]
