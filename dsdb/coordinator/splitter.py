"""Splits ranges by size, by load, and at the bounds of large tables.  Each node splits those that it leads.

    `LoadMonitor.split_candidates` ─▶ `find_split_key` ─▶ split, as ALTER TABLE … SPLIT AT does ─▶ event ─▶ balance leases and replicas

The leaseholder does this itself, because it knows sizes, loads and keys, and needs no coordinator.  A new leaseholder measures anew.

Invariants:
- A node has at most SPLITS_MAX splits under way, and at most one per range.
- A failed split leaves the range unchanged, and the range backs off.
- Each node reads the settings every SETTINGS_S.  While it cannot read them, the old ones hold.
"""

import logging
from collections.abc import Awaitable, Callable, Sequence

import trio

from dsdb.coordinator.desired_state import read_range_settings
from dsdb.coordinator.events import EventSink
from dsdb.env import Clock
from dsdb.env.beats import sleep_to_beat
from dsdb.env.tasks import BackgroundTasks
from dsdb.kv.errors import KvError
from dsdb.kv.ids import RangeId
from dsdb.ranges import Router
from dsdb.sql.errors import SqlError
from dsdb.sql.ports.transactions import PortError
from dsdb.store.load.range_settings import SplitLimits, StoredSettings
from dsdb.store.reports.range_load import LoadMonitor, SplitCandidate, SplitKind

log = logging.getLogger("dsdb.coordinator")

INTERVAL_S = 1.0
"""Time between two checks for ranges to split."""
SETTINGS_S = 5.0
"""Time between two reads of the settings."""
SPLITS_MAX = 2
"""Splits under way at a node.  Each reads its whole range, and briefly blocks its writes."""
BACKOFF_S = 5.0
"""Back-off of a range after a failed split."""


class Splitter:
    """Splits the ranges that this node leads.  One for each node."""

    def __init__(
        self,
        *,
        loads: LoadMonitor,
        split: Callable[[Sequence[bytes]], Awaitable[None]],
        router: Router,
        clock: Clock,
        events: EventSink,
        tasks: BackgroundTasks | None = None,
    ) -> None:
        """split: splits ranges at keys; raises PortError, SqlError."""
        self._tasks = tasks or BackgroundTasks(clock)
        self._loads = loads
        self._split = split
        self._router = router
        self._clock = clock
        self._events = events
        self._underway: set[RangeId] = set()
        self._stored: dict[int, StoredSettings] = {}
        self._read_at = clock.now() - SETTINGS_S

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Split ranges that need it until cancelled."""
        async with trio.open_nursery() as nursery:
            task_status.started()
            while True:
                await sleep_to_beat(INTERVAL_S)
                await self._read_settings()
                for candidate in self._loads.split_candidates():
                    if len(self._underway) >= SPLITS_MAX:
                        break
                    if candidate.range_id not in self._underway:
                        self._underway.add(candidate.range_id)
                        self._tasks.start_job(nursery, "splits of ranges", self._execute, candidate)

    def reread_settings(self) -> None:
        """Read the settings in the next round, because they have changed."""
        self._read_at = self._clock.now() - SETTINGS_S

    async def _read_settings(self) -> None:
        now = self._clock.now()
        if now - self._read_at < SETTINGS_S:
            return
        self._read_at = now
        try:
            stored = await read_range_settings(self._router)
        except KvError as error:
            log.info("the settings of ranges were not read: %s", error)
            return
        if stored != self._stored:
            self._stored = stored
            self._loads.use(SplitLimits(stored))

    async def _execute(self, candidate: SplitCandidate) -> None:
        try:
            key = await self._loads.find_split_key(candidate)
            if key is None:
                if candidate.kind is not SplitKind.TABLE:
                    log.info("range %d: no key to split it at, though %s", candidate.range_id, candidate.reason)
                return
            what = f"range {candidate.range_id}: split by {candidate.kind.value} at {key.hex()}: {candidate.reason}"
            try:
                await self._split((key,))
            except (PortError, SqlError) as error:
                self._loads.start_cooldown(candidate.range_id, BACKOFF_S)
                log.warning("%s (failed: %s)", what, error)
            else:
                self._events.record("split", candidate.range_id, what)
        except BaseException:
            self._loads.start_cooldown(candidate.range_id, BACKOFF_S)
            raise
        finally:
            self._underway.discard(candidate.range_id)
