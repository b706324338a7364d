"""The operations on row locks (rule 41).  A locked read gets its locks without a latch, and then reads like any other (rule 4).

    LockedReadRequest ─▶ lock table: queue ─▶ granted ─▶ writes in progress, foreign intents ─▶ version above ts? NewerReply
                            │        ▲                      │                                   else read at ts, recorded
                            │        └─ it has ended ◀── a running large transaction wrote the key: give the locks back, and wait for it
                            └─ after wait_s, or as the victim of a deadlock: LockNotAvailable

If a row has a newer version, and a serializable transaction has read only a few keys, all at this node, the leaseholder refreshes them
itself.  A large statement locks its keys in order, thousands with one request and without reading them.  The leaseholder keeps these
*packed*, reports their newest version, and does not split its range in front of them.

Invariants:
- A later commit finds the values that were read, unless the lock is lost.
- A failed request releases the locks that it took.

Not here: the waits (`transactions/lock_waits`); the read (`evaluation/locked_reads`).
"""

from collections.abc import Callable, Sequence

from msgspec.structs import replace

from dsdb.kv.errors import KvError
from dsdb.kv.ids import RangeId
from dsdb.kv.intent_requests import Pusher
from dsdb.kv.lock_requests import (
    KeepLocksReply,
    KeepLocksRequest,
    LockedReadReply,
    LockedReadRequest,
    LockWait,
    NewerReply,
    UnlockReply,
    UnlockRequest,
)
from dsdb.kv.requests import Reply
from dsdb.storage.errors import StorageError
from dsdb.storage.keys import point_span
from dsdb.storage.timestamp import MAX_TIMESTAMP, MIN_TIMESTAMP, Timestamp
from dsdb.store.concurrency.lock_table import ClaimState, Hold, LockClaim
from dsdb.store.evaluation.locked_reads import check, free_further, have_rows, intents_of, keys_under, newest_committed, read_locked
from dsdb.store.evaluation.obstacles import IntentConflict, LockQueued, Obstacle, WriterRunning
from dsdb.store.evaluation.operation import Operation
from dsdb.store.evaluation.validation import refresh
from dsdb.store.replica.replica import Replica


class LockedRead(Operation[Reply]):
    """Locks keys, and reads their newest rows."""

    request: LockedReadRequest
    replica_of: Callable[[RangeId], Replica]
    _until: float = 0.0
    """When it gives up on other transactions; set with the first claim."""
    _running: IntentConflict | None = None
    """Intents of running transactions, for whose end it waits next."""
    _outdated: int = 0
    """Reads so far that found a version above their timestamp."""
    _newer: NewerReply | None = None
    """The reply of the last of them, once it takes no further timestamp for that."""

    def evaluate(self) -> Reply:
        """Queue for the locks, and read when they are granted."""
        request = self.request
        if not self._until:
            check(request)
        if not self.has_task:
            return self._read_free()
        if (running := self._running) is not None:
            if (newer := self._newer_than_snapshot()) is not None:
                return newer
            self._running = None
            raise WriterRunning(running, (request.start_ts, request.attempt), request.keys, self._until)
        if (claim := self.claim or self._queue()).state is not ClaimState.GRANTED:
            if (newer := self._newer_than_snapshot()) is not None:
                return newer
            raise LockQueued(claim, self._until, self._newer_than_snapshot)
        reply = self._read(claim.locked)
        if request.further:
            reply = self._lock_further(claim, reply)
        self.claim = None  # the transaction keeps the locks
        return reply

    def _read_free(self) -> Reply:
        """Read and lock free keys, which needs no claim."""
        request, locks = self.request, self.replica.locks
        if request.write_modes or not locks.is_free_for(request.attempt, request.keys, request.mode):
            raise Obstacle
        # Nothing can come between the read and the locks.  In this order a read that fails has no locks to give back.
        reply = self._read((True,) * len(request.keys))
        rank, now = (request.start_ts, request.attempt), self.replica.context.clock.now()
        locks.lock_free(request.keys, Hold(rank, request.mode, request.savepoint, now, None, request.is_noted))
        return reply

    def _queue(self) -> LockClaim:
        replica, request = self.replica, self.request
        replica.require_authority(request.keys[0], request.keys[-1] + b"\x00")
        if request.waits_if_present and have_rows(replica, request.keys):
            self.request = request = replace(request, wait=LockWait.WAIT)
        self._until, self._outdated = self._until or replica.context.clock.now() + request.wait_s, 0
        modes = request.write_modes or (request.mode,) * len(request.keys)
        claim = LockClaim(request.attempt, request.start_ts, request.keys, modes, request.wait, savepoint=request.savepoint)
        claim.is_noted, claim.watches_holders = request.is_noted, request.fails_if_newer
        if request.wait is not LockWait.WAIT and request.holds_locks:
            # Others lock a row before they meet its intent.  That must not make its writer skip the row, or fail.
            own = intents_of(replica, request.attempt, request.keys)
            claim.written = frozenset(keys_under(replica, request.keys, own)) if own else ()
        return self.queue_claim(claim)

    def _newer_than_snapshot(self) -> NewerReply | None:
        """Return the reply to a request that must fail even with its locks, because a key has a version above its timestamp."""
        request = self.request
        if request.fails_if_newer and request.ts is not None and (newest := newest_committed(self.replica, request.keys)) > request.ts:
            return NewerReply(newest)
        return None

    def _read(self, locked: Sequence[bool]) -> Reply:
        """Read under the locks.  If a row is newer, move to a fresh timestamp where the request allows that."""
        request = self.request
        while self._newer is None:
            reply = read_locked(self.replica, request, locked, self._timestamp() if request.ts is None else request.ts)
            if not isinstance(reply, NewerReply):
                return reply
            self.ts, self._outdated = None, self._outdated + 1
            if request.ts is not None or self._outdated >= self.replica.context.config.fresh_timestamps_max:
                self._newer = reply
        return self._newer if request.earlier is None else self._read_moved(locked, self.fresh()) or self._newer

    def _timestamp(self) -> Timestamp:
        """Return that of pushed intents; else a fresh one, or a borrowed one if that saves a message (rule 53)."""
        if not (known_ts := self.request.known_ts):
            return self.ts or self.fresh()
        return self.ts or self.replica.context.timestamps.fresh_nowait() or known_ts

    def _read_moved(self, locked: Sequence[bool], ts: Timestamp) -> Reply | None:
        """Refresh the attempt's earlier reads up to a fresh timestamp, and read there (rules 5 and 7).

        The gateway would need three round trips for that, while others wait for the lock.  Return None to leave it to the gateway.
        """
        request = self.request
        try:
            for range_id, keys in request.earlier or ():
                refresh(self.replica_of(range_id), [(point_span(key), request.ts or ts) for key in keys], request.attempt, ts)
            return read_locked(self.replica, request, locked, ts)
        except Obstacle, KvError, StorageError:
            return None

    def _lock_further(self, claim: LockClaim, reply: Reply) -> Reply:
        assert isinstance(reply, LockedReadReply), "locks for writes read nothing"
        keys, newest = free_further(self.replica, self.request, reply.ts)
        if keys:
            self.replica.locks.lock_further(claim, keys, self.request.mode, self.replica.context.clock.now())
        return replace(reply, further=len(keys), newest=max(newest, reply.newest or MIN_TIMESTAMP))

    def pusher(self, met: IntentConflict) -> Pusher:
        """Push as a writer, and as the youngest one unless others may wait for this transaction."""
        request = self.request
        return Pusher(request.start_ts if request.holds_locks else MAX_TIMESTAMP, request.attempt) if met.is_write else Pusher(met.ts)

    def meet_running(self, met: IntentConflict) -> None:
        """Treat the intents as locks: fail, skip their keys, or wait."""
        replica, claim = self.replica, self.claim
        assert claim is not None
        if claim.wait is LockWait.NOWAIT:
            super().meet_running(met)
        elif claim.wait is LockWait.WAIT:
            # A transaction that has written a row must not queue behind the transactions that wait for that write.
            self.withdraw_claim()
            self._running = met
        else:
            replica.locks.leave_out(claim, keys_under(replica, claim.keys, met.intents), replica.context.clock.now())


class Unlock(Operation[Reply]):
    """Releases locks."""

    request: UnlockRequest

    def evaluate(self) -> Reply:
        """Release all locks of the attempts, or those after a savepoint."""
        replica, request, now = self.replica, self.request, self.replica.context.clock.now()
        if request.commit_ts is not None:
            # The news holds for the keys that are still here, even if the request fails.
            for attempt in request.attempts:
                replica.learn_commit(attempt, request.commit_ts)
        if request.last_key:
            replica.require_authority(request.last_key, request.last_key + b"\x00")
        for attempt in request.attempts:
            if request.keys:
                replica.locks.release_after(attempt, request.keys_after, now, request.keys)
            elif request.after is None:
                replica.locks.release(attempt, now)
            else:
                replica.locks.release_after(attempt, request.after, now)
        return UnlockReply()


class KeepLocks(Operation[Reply]):
    """A heartbeat of a gateway, for its locks and records."""

    request: KeepLocksRequest

    def evaluate(self) -> Reply:
        """Note the heartbeat, and tell whether the named locks still stand (rule 59)."""
        replica, request, now = self.replica, self.request, self.replica.context.clock.now()
        if request.last_key:
            replica.require_authority(request.last_key, request.last_key + b"\x00")
        for attempt in request.attempts:
            replica.locks.heartbeat(attempt, now)
            if attempt in replica.machine.records:
                replica.txn_state.note_heartbeat(attempt, now)
        return KeepLocksReply(all(replica.locks.has_all(each, request.keys) for each in request.attempts) if request.keys else None)
