"""Whether disks accept writes: this store's by its own writes and syncs, the others' by their reports.

Invariants:
- Only an accepted write ends a refusal.

Not here: how a store reacts (`lease_withdrawal`).
"""

import logging

from dsdb.env.clock import Clock
from dsdb.kv.ids import StoreId
from dsdb.storage.errors import DiskFullError, StorageError

log = logging.getLogger("dsdb.store")

STALL_S = 1.0
"""A busy engine counts as refusing writes after this long.  Usually it is busy for milliseconds."""
SYNC_S = 2.0
"""The same for a sync that does not end, because the disk hangs."""
PROBE_KEY = b"\xff" * 8192
"""Deleting this key, which never exists, tests for room.  It is longer than the rest of a page at the end of the engine's log."""


class DiskHealth:
    """The state of one store's disk, and what it knows of the others."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self.full: str | None = None
        """The engine's message about a full disk, for users; None while the disk is not full."""
        self._refused_at: float | None = None
        """When the current series of refused writes began."""
        self._sync_at: float | None = None
        """When the sync in progress began."""
        self.peers: set[StoreId] = set()
        """Other stores that refuse writes, by their last report."""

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
        self._sync_at = self._clock.now()

    def end_sync(self) -> None:
        """Record that the sync has ended."""
        self._sync_at = None

    def lasts_s(self, now: float) -> float:
        """Return for how long this store has counted as refusing writes; negative if it does not."""
        lasts_s = -1.0 if self._sync_at is None else now - self._sync_at - SYNC_S
        if self._refused_at is not None:
            lasts_s = max(lasts_s, now - self._refused_at - (0.0 if self.full is not None else STALL_S))
        return lasts_s

    @property
    def refuses_writes(self) -> bool:
        """Return whether this store counts as refusing writes."""
        return (self._refused_at is not None or self._sync_at is not None) and self.lasts_s(self._clock.now()) >= 0
