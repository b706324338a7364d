"""Serves requests about row locks.  A locking read waits for its locks without a latch, then reads like any other (rule 4).

    LockedReadRequest ─▶ lock table: queue ─▶ granted ─▶ wait for writes in progress, foreign intents ─▶ version above ts? NewerReply
                            │        ▲                      │                                            else read at ts, recorded
                            │        └─ it has ended ◀── a running large transaction wrote the key: give the locks back, and wait for it
                            └─ after wait_s, or as the victim of a deadlock: LockNotAvailable
    a write that meets a lock ─▶ queue, for a moment ─▶ write, or LockNotAvailable: its gateway takes the locks first

Invariants:
- No request holds a latch while it waits for a lock, nor waits longer than it asked for.
- Every wait that a gateway may repeat without limit is in the wait graph (rule 30).
- A later commit finds the values that were read, unless the lock is lost.
- LockNotAvailable means that a live transaction holds the lock.  If its holders are stuck without a timestamp, the error is Unavailable.
  The distinction matters: transactions repeat their wait after LockNotAvailable, and two that fail in turns would wait for each other
  forever.
- A failed request releases the locks that it took.
"""

from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Any, TypeAlias

import trio
from msgspec.structs import replace

from dsdb.env import beats
from dsdb.env.pending import Pending
from dsdb.kv.errors import KvError, LockNotAvailable, Unavailable
from dsdb.kv.ids import RangeId
from dsdb.kv.intent_requests import PrewriteRequest, Pusher, Rank, StageRequest
from dsdb.kv.lock_requests import (
    KeepLocksReply,
    KeepLocksRequest,
    LockedReadReply,
    LockedReadRequest,
    LockMode,
    LockWait,
    NewerReply,
    UnlockReply,
    UnlockRequest,
    mode_of_write,
)
from dsdb.kv.requests import CommitRequest, Reply
from dsdb.storage.errors import StorageError
from dsdb.storage.keys import point_span
from dsdb.storage.timestamp import MAX_TIMESTAMP, MIN_TIMESTAMP, Timestamp
from dsdb.store.concurrency.lock_table import ClaimState, Hold, LockClaim
from dsdb.store.concurrency.wait_graph import Blockers
from dsdb.store.evaluation.evaluate import Blocked, EvaluationBlocked, IntentConflict, LockConflict
from dsdb.store.evaluation.locked_reads import (
    check,
    check_served,
    free_further,
    have_rows,
    intents_of,
    keys_under,
    newest_committed,
    read_locked,
)
from dsdb.store.evaluation.validation import refresh
from dsdb.store.replica.replica import Replica
from dsdb.store.shared.context import StoreContext
from dsdb.store.transactions.conflicts import IntentClearer
from dsdb.timeline import waiting_for_lock

Serve: TypeAlias = Callable[[Replica, Any], Awaitable[Reply]]
"""A handler for one type of request."""
_Write: TypeAlias = CommitRequest | PrewriteRequest | StageRequest

LOOK_MIN_S, LOOK_S = 0.01, 0.5
"""Bounds of the interval at which a waiting request checks for holders whose gateways are silent."""
PUSH_MIN_S = 0.05
"""Least time for a push of a running transaction."""


class LockRequestServer:
    """Serves lock requests for one store.  fresh: takes a timestamp from the oracle."""

    def __init__(
        self,
        context: StoreContext,
        clearer: IntentClearer,
        fresh: Callable[[], Awaitable[Timestamp]],
        replica_of: Callable[[RangeId], Replica],
    ) -> None:
        self._replica_of = replica_of
        self._context = context
        self._clearer = clearer
        self._fresh = fresh
        self._timestamp_failed_at: float | None = None
        """Time at which the oracle last gave no timestamp; None once it has given one again."""
        self.handlers: dict[type, Serve] = {
            LockedReadRequest: self._read,
            UnlockRequest: self._at_once,
            KeepLocksRequest: self._at_once,
        }
        """Handlers by request type."""

    def try_read(self, replica: Replica, request: LockedReadRequest) -> Reply | None:
        """Lock and read keys that are free; return None if the request must wait.  Raises Blocked, IntentConflict, KvError."""
        check(request)
        keys, locks = request.keys, replica.locks
        if request.write_modes or not locks.is_free_for(request.attempt, keys, request.mode):
            return None
        if (ts := self._timestamp_nowait(request)) is None:
            return None
        # Nothing can come between the read and the locks.  In this order a read that fails has no locks to give back.
        locked = (True,) * len(keys)
        reply = read_locked(replica, request, locked, ts)
        rank, now = (request.start_ts, request.attempt), self._context.clock.now()
        locks.lock_free(keys, Hold(rank, request.mode, request.savepoint, now, None, request.is_noted))
        if not isinstance(reply, NewerReply):
            return reply
        if request.earlier is not None and (fresh := self._context.timestamps.fresh_nowait()):
            return self._read_moved(replica, request, locked, fresh) or reply
        # If another node has taken a newer timestamp, `serve` repeats the read at a fresh one.
        return None if request.ts is None else reply

    def serve_at_once(self, replica: Replica, request: UnlockRequest | KeepLocksRequest) -> Reply:
        """Serve a request that never waits.  Raises KvError."""
        now = self._context.clock.now()
        if isinstance(request, UnlockRequest) and request.commit_ts is not None:
            # The news holds for the keys that are still here, even if the request fails.
            for attempt in request.attempts:
                replica.learn_commit(attempt, request.commit_ts)
        if request.last_key:
            replica.require_lease()
            replica.require_keys(request.last_key, request.last_key)
        if isinstance(request, UnlockRequest):
            for attempt in request.attempts:
                if request.keys:
                    replica.locks.release_after(attempt, request.keys_after, now, request.keys)
                elif request.after is None:
                    replica.locks.release(attempt, now)
                else:
                    replica.locks.release_after(attempt, request.after, now)
            return UnlockReply()
        for attempt in request.attempts:
            replica.locks.heartbeat(attempt, now)
            if attempt in replica.machine.records:
                replica.txn_state.note_heartbeat(attempt, now)
        return KeepLocksReply(all(replica.locks.has_all(each, request.keys) for each in request.attempts) if request.keys else None)

    async def _at_once(self, replica: Replica, request: UnlockRequest | KeepLocksRequest) -> Reply:
        return self.serve_at_once(replica, request)

    def _claim(self, replica: Replica, request: LockedReadRequest) -> LockClaim:
        keys, modes = request.keys, request.write_modes or (request.mode,) * len(request.keys)
        claim = LockClaim(request.attempt, request.start_ts, keys, modes, request.wait, savepoint=request.savepoint)
        claim.is_noted, claim.watches_holders = request.is_noted, request.fails_if_newer
        return replica.locks.claim(claim, self._context.clock.now())

    async def _read(self, replica: Replica, request: LockedReadRequest) -> Reply:
        clock = self._context.clock
        until, newer_than = clock.now() + request.wait_s, request.ts if request.fails_if_newer else None
        check(request)
        while True:
            check_served(replica, request.keys)
            if request.waits_if_present and have_rows(replica, request.keys):
                request = replace(request, wait=LockWait.WAIT)
            self._check_room(replica)
            claim = self._claim(replica, request)
            found: Reply | IntentConflict | None = None
            try:
                if (newer := await self._wait(replica, claim, until, newer_than=newer_than)) is not None:
                    return newer
                found = await self._read_locked(replica, request, claim)
                if not isinstance(found, IntentConflict):
                    return found
            finally:
                if found is None or isinstance(found, IntentConflict):
                    # A transaction that has written a row must not queue behind the transactions that wait for that write.
                    replica.locks.withdraw(claim, clock.now())
            if (newer := _newer(replica, request.keys, newer_than)) is not None:
                return newer
            await self._wait_for_writers(replica, request, found, until)

    def _check_room(self, replica: Replica) -> None:
        if replica.locks.waiting >= self._context.config.lock_waiters_max:
            raise KvError(Unavailable(f"range {replica.range_id} has too many requests waiting for its locks"))

    # ---- Waits ----

    async def _wait(
        self, replica: Replica, claim: LockClaim, until: float, *, is_brief: bool = False, newer_than: Timestamp | None = None
    ) -> NewerReply | None:
        """Wait until all keys are locked or left out.  Raises KvError.

        is_brief: nobody repeats the wait, so it ends by itself.  newer_than: give up, with a reply, once a key has a later version.
        """
        clock, locks = self._context.clock, replica.locks
        began = clock.now()
        is_victim = has_changed = False
        signal: Pending[None] = Pending()

        def note_change() -> None:
            nonlocal has_changed
            has_changed = True
            signal.settle(None)

        def interrupt() -> None:
            nonlocal is_victim
            if locks.blockers(claim).is_soft:
                locks.let_pass(claim, clock.now())
            else:
                is_victim = True
            note_change()

        while claim.state is ClaimState.WAITING:
            if (newer := _newer(replica, claim.keys, newer_than)) is not None:
                return newer
            if is_victim:
                raise KvError(LockNotAvailable(claim.key, is_deadlock=True))
            if clock.now() >= until:
                if self._timestamp_failed_at is not None and self._timestamp_failed_at >= began - self._context.config.timestamp_wait_s:
                    raise KvError(Unavailable("no timestamp from the oracle, for which the holders of the lock wait as well"))
                raise KvError(LockNotAvailable(claim.key))
            claim.on_change, has_changed = note_change, False
            known = self._context.waits.waiting(claim.attempt, claim.rank[0], "tuple", partial(locks.blockers, claim), interrupt)
            with waiting_for_lock() if is_brief else known:
                # The wait keeps its number from look to look, because a search for deadlocks must meet it in three rounds of messages.
                # Its registration may already have broken a cycle, by letting this claim pass.
                while claim.state is ClaimState.WAITING:
                    look_s = min(max(locks.expires_at(claim.key) - clock.now(), LOOK_MIN_S), LOOK_S)
                    await beats.wait_at_most(min(max(until - clock.now(), 0.0), look_s), signal)
                    if claim.state is ClaimState.WAITING:
                        locks.expire(claim.key, clock.now())
                    signal = Pending()
                    if has_changed or clock.now() >= until or _newer(replica, claim.keys, newer_than) is not None:
                        break
        if claim.state is ClaimState.REFUSED:
            if (newer := _newer(replica, claim.keys, newer_than)) is not None:
                return newer
            raise KvError(LockNotAvailable(claim.key))
        if claim.state is ClaimState.DROPPED:
            check_served(replica, claim.keys)
            raise KvError(Unavailable(f"range {replica.range_id} has lost its locks"))
        return None

    async def _wait_for_writers(self, replica: Replica, request: LockedReadRequest, met: IntentConflict, until: float) -> None:
        """Wait until the first of the running transactions whose intents a request has met has ended.  Raises KvError."""
        key, intent = met.intents[0]
        blockers, is_victim = Blockers((intent.attempt_id,)), False

        def interrupt() -> None:
            nonlocal is_victim
            is_victim = True
            scope.cancel()

        # Even a request without time left pushes, or it would never learn that the writer's gateway is dead.
        with (
            trio.move_on_after(max(until - self._context.clock.now(), PUSH_MIN_S)) as scope,
            self._context.waits.waiting(request.attempt, request.start_ts, "transactionid", lambda: blockers, interrupt),
        ):
            while not scope.cancel_called and (left := intents_of(replica, intent.attempt_id, request.keys)):
                blocking = IntentConflict(left, met.ts, is_write=True)
                await self._clearer.push_and_resolve(replica, blocking, _pusher(request), self._clearer.deadline())
                check_served(replica, request.keys)
        if scope.cancel_called:
            raise KvError(LockNotAvailable(key, is_deadlock=is_victim))

    # ---- Writes ----

    def after_locks(self, serve: Serve) -> Serve:
        """Wrap a write handler: if a write meets a lock, take the locks of all its keys, if that takes only a moment, and write again."""

        async def serve_after(replica: Replica, request: _Write) -> Reply:
            try:
                return await serve(replica, request)
            except LockConflict:
                claim = await self._lock_writes(replica, request)
            try:
                return await serve(replica, request)
            finally:
                replica.locks.withdraw(claim, self._context.clock.now())

        return serve_after

    async def _lock_writes(self, replica: Replica, request: _Write) -> LockClaim:
        clock, locks = self._context.clock, replica.locks
        (start_ts, attempt), keys, modes = _writes_of(request)
        self._check_room(replica)
        claim = locks.claim(LockClaim(attempt, start_ts, keys, modes), clock.now())
        is_granted = False
        try:
            await self._wait(replica, claim, clock.now() + self._context.config.write_lock_wait_s, is_brief=True)
            is_granted = True
        finally:
            if not is_granted:
                locks.withdraw(claim, clock.now())
        return claim

    # ---- Reads ----

    async def _read_locked(self, replica: Replica, request: LockedReadRequest, claim: LockClaim) -> Reply | IntentConflict:
        """Read under granted locks, or return the intents of running transactions that the request must wait for.  Raises KvError."""
        reply: Reply | IntentConflict = NewerReply(MIN_TIMESTAMP)
        for _ in range(self._context.config.fresh_timestamps_max):
            reply = await self._retry_blocked(replica, request, claim)
            if request.ts is not None or not isinstance(reply, NewerReply):
                break
        if request.earlier is not None and isinstance(reply, NewerReply):
            return self._read_moved(replica, request, claim.locked, await self._fresh_timestamp()) or reply
        return reply

    def _read_moved(self, replica: Replica, request: LockedReadRequest, locked: Sequence[bool], ts: Timestamp) -> Reply | None:
        """Refresh the attempt's earlier reads up to a fresh timestamp, and read there (rules 5 and 7).

        The gateway would need three round trips for that, while others wait for the lock.  Return None to leave it to the gateway.
        """
        try:
            for range_id, keys in request.earlier or ():
                refresh(self._replica_of(range_id), [(point_span(key), request.ts or ts) for key in keys], request.attempt, ts)
            return read_locked(replica, request, locked, ts)
        except (EvaluationBlocked, KvError, StorageError):
            return None

    async def _retry_blocked(self, replica: Replica, request: LockedReadRequest, claim: LockClaim) -> Reply | IntentConflict:
        until, pushed_to = 0.0, None
        while True:
            ts = pushed_to or self._timestamp_nowait(request) or await self._fresh_timestamp()
            try:
                reply = read_locked(replica, request, claim.locked, ts)
                return self._lock_further(replica, request, claim, reply) if request.further else reply
            except Blocked as blocked:
                await replica.wait_applied(blocked.latch)
                continue
            except IntentConflict as error:
                met = error
            # Intents that a reader pushes are passable only up to its timestamp, so it keeps that.
            until, pushed_to = until or self._clearer.deadline(), None if met.is_write else ts
            running = await self._clearer.running(met, until) if met.is_write else []
            if not running:
                await self._clearer.push_and_resolve(replica, met, _pusher(request) if met.is_write else Pusher(ts), until)
            elif request.wait is LockWait.WAIT:
                return IntentConflict(running, ts, is_write=True)
            elif request.wait is LockWait.NOWAIT:
                raise KvError(LockNotAvailable(running[0][0]))
            else:
                replica.locks.leave_out(claim, keys_under(replica, claim.keys, running), self._context.clock.now())

    def _lock_further(self, replica: Replica, request: LockedReadRequest, claim: LockClaim, reply: LockedReadReply | NewerReply) -> Reply:
        assert isinstance(reply, LockedReadReply), "locks for writes read nothing"
        keys, newest = free_further(replica, request, reply.ts)
        if keys:
            replica.locks.lock_further(claim, keys, request.mode, self._context.clock.now())
        return replace(reply, further=len(keys), newest=max(newest, reply.newest or MIN_TIMESTAMP))

    def _timestamp_nowait(self, request: LockedReadRequest) -> Timestamp | None:
        """Return the timestamp of a locked read, unless it needs a message to the oracle."""
        if request.ts is not None:
            return request.ts
        if (fresh := self._context.timestamps.fresh_nowait()) is not None:
            self._timestamp_failed_at = None
        return fresh or request.known_ts

    async def _fresh_timestamp(self) -> Timestamp:
        """Take a timestamp from the oracle, and note whether it failed.  Raises KvError."""
        try:
            ts = await self._fresh()
        except KvError:
            self._timestamp_failed_at = self._context.clock.now()
            raise
        self._timestamp_failed_at = None
        return ts


def _newer(replica: Replica, keys: Sequence[bytes], ts: Timestamp | None) -> NewerReply | None:
    return None if ts is None or (newest := newest_committed(replica, keys)) <= ts else NewerReply(newest)


def _pusher(request: LockedReadRequest) -> Pusher:
    """Return the pusher of a locked read."""
    return Pusher(request.start_ts if request.holds_locks else MAX_TIMESTAMP, request.attempt)


def _writes_of(request: _Write) -> tuple[Rank, Sequence[bytes], list[LockMode]]:
    """Return the rank of a write, its keys, ascending, and the mode for each."""
    if isinstance(request, CommitRequest):
        writes = sorted(request.writes, key=lambda write: write.key)
        rank = request.start_ts or request.read_ts or request.first_ts, request.attempt
        return rank, [write.key for write in writes], [mode_of_write(write.value) for write in writes]
    return request.meta.rank, request.keys if isinstance(request, PrewriteRequest) else request.laid, [*map(mode_of_write, request.values)]
