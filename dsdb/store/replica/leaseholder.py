"""The parts of a replica that only a leaseholder needs: latches, timestamp cache, row locks, known commits, and closed timestamps.

Each data structure is created at its first use.  Most of very many replicas never need one, and every object costs memory
and garbage collection time.

Invariants:
- A structure that does not exist has no waiters and holds nothing.
"""

from collections.abc import Sequence
from functools import cached_property

import trio

from dsdb.kv.errors import KvError, Unavailable
from dsdb.kv.ids import AttemptId, RangeId
from dsdb.kv.intent_requests import TxnStatus
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp
from dsdb.storage.versions import Intent, KeyState
from dsdb.store.concurrency.latches import Latches
from dsdb.store.concurrency.lock_table import LockEntry, LockTable
from dsdb.store.concurrency.timestamp_cache import TimestampCache
from dsdb.store.concurrency.waiter import Waiter
from dsdb.store.replica.cleanup_queue import CleanupKind, CleanupQueue, CleanupStep
from dsdb.store.replica.volatile_txn_state import VolatileTxnState
from dsdb.store.shared.context import StoreContext
from dsdb.store.state.state_machine import StateMachine

WAIT_MIN_S = 0.001
"""Shortest wait for news of an attempt, so that rounding never makes it zero."""


class Leaseholder:
    """The leaseholder's part of a replica."""

    machine: StateMachine

    def __init__(self, context: StoreContext, range_id: RangeId) -> None:
        self.context = context
        self.range_id = range_id
        self.passable: dict[bytes, Timestamp] = {}
        """Attempt id → reads at or below this timestamp skip the attempt's intents, because it never commits there."""
        self.committed: dict[bytes, Timestamp] = {}
        """Attempt id → commit timestamp, while its intents here count as versions."""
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
        context, config = self.context, self.context.config
        context.with_lock_tables.add(self.range_id)
        return LockTable(
            silence_max_s=config.lock_silence_s,
            locks_max=config.locks_max,
            packed_bytes_max=config.packed_lock_bytes_max,
            is_orphaned=lambda attempt: context.waits.is_orphaned(attempt),
        )

    @cached_property
    def cleanups(self) -> CleanupQueue:
        """Return the clean-up for the next command."""
        return CleanupQueue()

    @property
    def has_served(self) -> bool:
        """Return whether this replica may have latches or locks."""
        return not vars(self).keys().isdisjoint(("latches", "locks"))

    # ---- Other transactions ----

    def note_passable(self, attempt: AttemptId, ts: Timestamp) -> None:
        """Let reads at or below `ts` skip an attempt's intents: it will never commit there."""
        passable = self.passable
        if ts > passable.get(attempt, MIN_TIMESTAMP):
            passable[attempt] = ts
            if len(passable) > self.context.config.passable_max:
                for oldest in list(passable)[: len(passable) // 2]:
                    del passable[oldest]

    def note_committed(self, attempt: AttemptId, ts: Timestamp) -> None:
        """Let reads treat an attempt's intents as committed versions: its commit at `ts` is certain."""
        self.committed[attempt] = ts
        while len(self.committed) > self.context.config.passable_max:
            del self.committed[next(iter(self.committed))]

    def learn_commit(self, attempt: AttemptId, ts: Timestamp) -> None:
        """Do the same, and pass the attempt's locks on (rule 52)."""
        self.note_committed(attempt, ts)
        self.locks.release(attempt, self.context.clock.now())

    def state_after_cleanup(self, key: bytes, intent: Intent) -> KeyState | None:
        """Return the state in which the next command finds a key, if a carried step resolves its intent before; else None."""
        step = self.cleanups.resolving.get(intent.attempt_id)
        ts = None if step is None else step.item.commit_ts
        if step is None or ts is None or intent.ts > ts or key not in step.item.keys or not self._has_effect(step):
            return None
        return KeyState(ts, intent.value is not None, None)

    def _has_effect(self, step: CleanupStep) -> bool:
        """Return whether the range has all that a step concerns.  A split may have taken its keys or its record away."""
        item, descriptor = step.item, self.machine.state.descriptor
        if item.keys and not (descriptor.start_key <= min(item.keys) and max(item.keys) < descriptor.end_key):
            return False
        if step.kind is not CleanupKind.END:
            return True
        record = self.machine.records.get(item.attempt)
        return record is not None and record.ts == item.commit_ts and record.status is not TxnStatus.ABORTED

    def end_steps(self, steps: Sequence[CleanupStep], *, is_applied: bool) -> None:
        """Report the results of steps that have left the queue.  is_applied: their command is known to be applied."""
        for step in steps:
            attempt = step.item.attempt
            if self.cleanups.resolving.get(attempt) is step:
                del self.cleanups.resolving[attempt]
                self.committed.pop(attempt, None)
            step.ended(is_applied and self._has_effect(step))
            self.txn_state.notify(attempt)

    async def wait_for_news(self, attempt: AttemptId, until: float) -> None:
        """Wait until an attempt's state changes, the lease ends, or the time is over."""
        txn_state = self.txn_state
        if txn_state.listening >= self.context.config.latch_waiters_max:
            raise KvError(Unavailable(f"range {self.range_id} has too many requests waiting for transactions"))
        waiter: Waiter[None] = Waiter()

        def wake() -> None:
            waiter.settle(None)

        txn_state.listen(attempt, wake)
        try:
            with trio.move_on_after(max(WAIT_MIN_S, until - self.context.clock.now())):
                await waiter.wait()
        finally:
            txn_state.unlisten(attempt, wake)

    # ---- Closed timestamps ----

    def close_timestamps(self) -> None:
        """Close timestamps up to the store's current target.  The lease must be held.

        Closing a timestamp marks all keys as read there.  That records reads at or below it in advance, on whichever replica they happen.
        """
        if self.context.closed_target > self.closed_here:
            self.closed_here = self.context.closed_target
            self.cache.raise_low(self.closed_here)

    def newly_closed(self) -> Timestamp:
        """Return the closed timestamp for the next command to carry; MIN_TIMESTAMP if an earlier command carries it."""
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


def list_locks(replicas: Sequence[Leaseholder], keys_max: int) -> list[tuple[RangeId, LockEntry]]:
    """Return the row locks on about `keys_max` keys, and all that others wait for, by range and key."""
    found: list[tuple[RangeId, LockEntry]] = []
    for replica in sorted([replica for replica in replicas if replica.has_served], key=lambda replica: replica.range_id):
        found += [(replica.range_id, entry) for entry in replica.locks.entries(max(keys_max - len(found), 0))]
    return found
