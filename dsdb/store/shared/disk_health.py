"""Whether disks accept writes, and why not: this store's by its own writes, syncs and free space, the others' by their reports.

    free space ──────────────┬── reserve: no new rows ──┬── half of it: no deletions either ──┤ full: no writes at all

The reserve is kept for the system range and for compactions.  So DROP and TRUNCATE still work, and the node can start.  The commit of
a block intent cannot be refused, so the room for its merge counts as used from the time when it is written.

Invariants:
- Only an accepted write ends a refusal.
- Time in which the process is paused, or its event loop stands still, does not count against the disk.

Not here: how a store reacts (`lease_withdrawal`, `write_admission`).
"""

import enum
import logging
from collections.abc import Callable
from weakref import WeakSet

from dsdb.env.clock import Clock
from dsdb.kv.ids import StoreId
from dsdb.storage.engine.port import Engine
from dsdb.storage.errors import DiskFullError, StorageError
from dsdb.store.state.provisional_blocks import ProvisionalBlocks

log = logging.getLogger("dsdb.store")

STALL_S = 1.0
"""A busy engine counts as refusing writes after this long.  Usually it is busy for milliseconds."""
SYNC_S = 2.0
"""The same for a sync that does not end, because the disk hangs."""
TICK_GAP_S = 0.75
"""A store that runs ticks more often than this."""
RESERVE_BYTES_MAX, RESERVE_PART = 256 << 20, 4
"""The reserve is a quarter of a small disk.  A step of a compaction needs up to 128 MiB."""
ROOMY_RESERVES = 2.0
"""With less free space than so many reserves, a store rewrites blocks only where it must."""
MEASURE_S = 0.05
"""Time between two measurements of the free space, while the store takes writes."""
RECOVERY_S = 10.0
"""A disk is reported to have room again after so long above its reserve.  Flushes and compactions cross that limit often."""
PROBE_KEY = b"\xff" * 8192
"""Deleting this key, which never exists, tests for room.  It is longer than the rest of a page at the end of the engine's log."""


class DiskState(enum.IntEnum):
    """What a store reports about its disk.  The numbers are sent, and released versions always send UNREPORTED."""

    UNREPORTED = 0
    """Nothing is wrong, or the cause is not known."""
    LOW = 1
    """The disk has only its reserve left."""
    LOWEST = 2
    """Half of the reserve is used."""
    FULL = 3
    SLOW = 4
    """A sync has taken seconds."""
    OVERLOADED = 5
    """The engine refuses writes until its flushes and compactions have caught up."""


class DiskHealth:
    """The state of one store's disk, and what it knows of the others."""

    def __init__(self, clock: Clock, engine: Engine) -> None:
        self._clock = clock
        self._engine = engine
        self.full: str | None = None
        """The engine's message about a full disk, for users; None while the disk is not full."""
        self._refused_at: float | None = None
        """When the current series of refused writes began."""
        self._sync_at: float | None = None
        """When the sync in progress began."""
        self.longest_sync_s = 0.0
        """Of the syncs in the disk thread that have ended since its reader reset it.  It includes waits for other syncs."""
        self.thread_sync_s = self._sync_began = 0.0
        """The time of all these syncs, and the beginning of the last.  Pauses of the process count here."""
        self.peers: set[StoreId] = set()
        """Other stores that refuse writes, by their last report."""
        self.peer_states: dict[StoreId, DiskState] = {}
        """The last reports of other stores, except UNREPORTED."""
        self.space = DiskState.UNREPORTED
        """LOW or LOWEST while this disk is within its reserve."""
        self.on_reserve: Callable[[bool], None] = lambda _: None
        """Called at a tick if the disk has reached its reserve (True), or has room again."""
        self._at_reserve_at: float | None = None
        """The last tick within the reserve; None after a recovery."""
        self.unmerged: WeakSet[ProvisionalBlocks] = WeakSet()
        """The block intents of the ranges that have some to merge."""
        self._merge_bytes = 0
        """What these merges will write, at the last measurement."""
        self._ticked_at = self._measured_at = clock.now()
        self._measure()

    def tick(self, now: float) -> None:
        """Note that the store runs, and measure the free space."""
        if (lost_s := now - self._ticked_at - TICK_GAP_S) > 0:
            self._sync_at, self._refused_at = (None if at is None else min(at + lost_s, now) for at in (self._sync_at, self._refused_at))
        self._ticked_at = now
        if now - self._measured_at >= MEASURE_S:
            self._measured_at = now
            self._measure()
            if self.space:
                if self._at_reserve_at is None:
                    self.on_reserve(True)
                self._at_reserve_at = now
            elif self._at_reserve_at is not None and now - self._at_reserve_at >= RECOVERY_S:
                self._at_reserve_at = None
                self.on_reserve(False)

    def _measure(self) -> None:
        self.unmerged.difference_update([blocks for blocks in self.unmerged if not blocks])
        self._merge_bytes = sum(blocks.merge_bytes() for blocks in self.unmerged)
        if (found := self._spare_and_reserve()) is None:
            return
        (free_bytes, reserve), was_low = found, bool(self.space)
        if free_bytes >= reserve:
            self.space = DiskState.UNREPORTED
        else:
            self.space = DiskState.LOW if 2 * free_bytes >= reserve else DiskState.LOWEST
        if self.space and not was_low:
            log.warning("the disk has %d MiB to spare, and its reserve is %d MiB", max(free_bytes, 0) >> 20, reserve >> 20)
        elif was_low and not self.space:
            log.info("the disk has room again: %d MiB to spare", free_bytes >> 20)

    def _spare_and_reserve(self) -> tuple[int, int] | None:
        """Return the free bytes that no accepted write needs, and the size of the reserve; None if they are not known."""
        if (found := self._engine.disk_space()) is None:
            return None
        # A flush, or a start after a crash, writes the memtables before it deletes their log.
        return found.free_bytes - found.unflushed_bytes - self._merge_bytes, min(found.total_bytes // RESERVE_PART, RESERVE_BYTES_MAX)

    def has_room(self, size_bytes: int, reserves: float = ROOMY_RESERVES) -> bool:
        """Say whether so many reserves remain once a write is in the log and in a table file.  Any thread may call this."""
        found = self._spare_and_reserve()
        return found is None or found[0] - 2 * size_bytes >= reserves * found[1]

    @property
    def state(self) -> DiskState:
        """Return why this store refuses writes, or else how little space it has."""
        if not self.refuses_writes:
            return self.space
        if self.full is not None:
            return DiskState.FULL
        is_slow = self._sync_at is not None and self._clock.now() - self._sync_at >= SYNC_S
        return DiskState.SLOW if is_slow else DiskState.OVERLOADED

    def refuse(self, error: StorageError) -> None:
        """Record that the engine refused a write."""
        if self._refused_at is None:
            self._refused_at = self._clock.now()
        if isinstance(error, DiskFullError):
            if self.full is None:
                log.error("the disk is full: writes are refused until it has room (%s)", error)
            self.full = f"the disk is full: {error}"

    def accept(self) -> None:
        """Record that the engine accepted a write."""
        if self._refused_at is not None:
            if self.full is not None:
                log.warning("the disk accepts writes again")
            self._refused_at = self.full = None

    def begin_sync(self) -> None:
        """Record that a sync begins."""
        self._sync_at = self._sync_began = self._clock.now()

    def end_sync(self) -> None:
        """Record that the sync has ended."""
        if self._sync_at is not None:
            now = self._clock.now()
            self.longest_sync_s = max(self.longest_sync_s, now - self._sync_at)
            self.thread_sync_s += now - self._sync_began
        self._sync_at = None

    def lasts_s(self, now: float) -> float:
        """Return for how long this store has counted as refusing writes; negative if it does not."""
        ran_until = min(now, self._ticked_at + TICK_GAP_S)
        lasts_s = -1.0 if self._sync_at is None else ran_until - self._sync_at - SYNC_S
        if self._refused_at is not None:
            lasts_s = max(lasts_s, now - self._refused_at if self.full is not None else ran_until - self._refused_at - STALL_S)
        return lasts_s

    @property
    def refuses_writes(self) -> bool:
        """Return whether this store counts as refusing writes."""
        return (self._refused_at is not None or self._sync_at is not None) and self.lasts_s(self._clock.now()) >= 0
