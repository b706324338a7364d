"""The parts of a replica that only a leaseholder needs: latches, timestamp cache, row locks, and the timestamps that it closes.

Each data structure is created at its first use.  Most of very many replicas never need one, and every object costs memory
and garbage collection time.

Invariants:
- A structure that does not exist has no waiters and holds nothing.
"""

from collections.abc import Sequence
from functools import cached_property

from dsdb.kv.ids import RangeId
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp
from dsdb.store.concurrency.latches import Latches
from dsdb.store.concurrency.lock_table import LockEntry, LockTable
from dsdb.store.concurrency.timestamp_cache import TimestampCache
from dsdb.store.context import StoreContext
from dsdb.store.transactions.volatile_txn_state import VolatileTxnState


class Leaseholder:
    """The leaseholder's part of a replica."""

    def __init__(self, context: StoreContext, range_id: RangeId) -> None:
        self.context = context
        self.range_id = range_id
        self.closed_here: Timestamp = MIN_TIMESTAMP
        """The timestamp that this leaseholder has closed: every write that it evaluates later lies above."""
        self._logged: Timestamp = MIN_TIMESTAMP
        """The highest closed timestamp that a command of ours carries."""

    @cached_property
    def latches(self) -> Latches:
        """Return the latches of requests that write."""
        return Latches()

    @cached_property
    def cache(self) -> TimestampCache:
        """Return the timestamp cache: the newest reads."""
        config = self.context.config
        return TimestampCache(points_max=config.timestamp_cache_points_max, spans_max=config.timestamp_cache_spans_max)

    @cached_property
    def txn_state(self) -> VolatileTxnState:
        """Return the answers given about attempts without a record."""
        return VolatileTxnState(tombstones_max=self.context.config.tombstones_max)

    @cached_property
    def locks(self) -> LockTable:
        """Return the row locks."""
        config = self.context.config
        return LockTable(silence_max_s=config.lock_silence_s, locks_max=config.locks_max, packed_bytes_max=config.packed_lock_bytes_max)

    @property
    def has_served(self) -> bool:
        """Return whether this replica may have latches or locks."""
        return not vars(self).keys().isdisjoint(("latches", "locks"))

    def close_timestamps(self) -> None:
        """Close timestamps up to the store's current target.  The lease must be held.

        Closing a timestamp marks all keys as read there.  That records reads at or below it in advance, on whichever replica they happen.
        """
        if self.context.closed_target > self.closed_here:
            self.closed_here = self.context.closed_target
            self.cache.raise_low(self.closed_here)

    def newly_closed(self) -> Timestamp:
        """Close timestamps and return the highest, for the next command to carry; MIN_TIMESTAMP if an earlier command carries it."""
        self.close_timestamps()
        if self.closed_here <= self._logged:
            return MIN_TIMESTAMP
        self._logged = self.closed_here
        return self.closed_here


def count_held(replicas: Sequence[Leaseholder]) -> dict[str, float]:
    """Count latches, locks and waiters for locks.  May be called from another thread."""
    served = [replica for replica in replicas if replica.has_served]
    return {
        "latches": float(sum(len(replica.latches) for replica in served)),
        "locks": float(sum(len(replica.locks) for replica in served)),
        "locks_dropped": float(sum(replica.locks.dropped for replica in served)),
        "lock_waiters": float(sum(replica.locks.waiting for replica in served)),
    }


def list_locks(replicas: Sequence[Leaseholder]) -> list[tuple[RangeId, LockEntry]]:
    """Return the row locks that are held, by range and key."""
    served = sorted([(replica.range_id, replica) for replica in replicas if replica.has_served], key=lambda pair: pair[0])
    return [(range_id, entry) for range_id, replica in served for entry in replica.locks.entries()]
