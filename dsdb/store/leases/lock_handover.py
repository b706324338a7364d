"""Passes row locks on to the next leaseholder of their keys, when a range is split or its lease is transferred.

    locks of open attempts ─▶ the right side of the split, or a frame to the other store ─▶ kept until the lease begins there

Invariants:
- Locks stay advisory (rule 30).  Those of a lost frame are lost, and one that is passed on in vain expires without heartbeats.
- Locks that this store is about to release are not passed on, because nobody would tell the next leaseholder.
"""

from dsdb.kv.ids import RangeId, StoreId
from dsdb.kv.lock_requests import PassedLock
from dsdb.store.raft_loop.peer_outbox import Outbox
from dsdb.store.replica.replica import Replica, attempts_ended_by
from dsdb.store.shared.context import StoreContext
from dsdb.store.shared.messages import StoreFrame


class LockHandover:
    """One for each store."""

    def __init__(self, context: StoreContext, outbox: Outbox) -> None:
        self._context, self._outbox = context, outbox
        self._kept: dict[RangeId, tuple[float, tuple[PassedLock, ...]]] = {}
        """Range → locks for its next lease here, and when they expire."""
        context.on_transfer = self._send

    def locks_from(self, replica: Replica, start: bytes) -> tuple[PassedLock, ...]:
        """Return the locks to pass on, at and above a key."""
        if not replica.has_served:
            return ()
        ending = {attempt for proposal in replica.pending.values() for attempt in attempts_ended_by(proposal.command)}
        return replica.locks.passed_on(start, ending | self._context.committing, self._context.clock.now())

    def _send(self, replica: Replica, to: StoreId) -> None:
        self._outbox.pass_locks(to, replica.range_id, self.locks_from(replica, b""))

    def receive(self, frame: StoreFrame) -> None:
        """Keep the locks in a frame."""
        for range_id, locks in frame.locks:
            self.keep(range_id, locks)

    def keep(self, range_id: RangeId, locks: tuple[PassedLock, ...]) -> None:
        """Keep locks for a lease that is about to begin here.  They replace those of a transfer that has failed."""
        now = self._context.clock.now()
        self._kept = {other: kept for other, kept in self._kept.items() if kept[0] > now and other != range_id}
        if locks:
            self._kept[range_id] = now + self._context.config.lock_silence_s, locks

    def on_lease_started(self, replica: Replica) -> None:
        """Put the kept locks into the lock table."""
        until, locks = self._kept.pop(replica.range_id, (0.0, ()))
        if locks and (now := self._context.clock.now()) < until:
            replica.locks.take_over([lock for lock in locks if replica.descriptor.span.contains(lock.key)], now)
