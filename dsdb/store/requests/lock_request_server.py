"""Serves requests about row locks.  A locking read waits for its locks without a latch, then reads like any other (rule 4).

    LockedReadRequest ─▶ lock table: queue ─▶ granted ─▶ wait for writes in progress, foreign intents ─▶ version above ts? NewerReply
                            └─ after wait_s: LockNotAvailable                                             else read at ts, recorded
    write without locks ─▶ an older transaction has the lock? ─▶ queue, for a limited time ─▶ write

Invariants:
- No request holds a latch while it waits for a lock, nor waits longer than it asked for.
- A later commit finds the values that were read, unless another transaction writes without the lock.
- LockNotAvailable means that a live transaction holds the lock.  If its holders are stuck without a timestamp, the error is Unavailable.
  The distinction matters: transactions repeat their wait after LockNotAvailable, and two that fail in turns would wait for each other
  forever.
- A failed request releases the locks that it took.
"""

from collections.abc import Awaitable, Callable, Sequence
from itertools import pairwise
from typing import Any, TypeAlias

import trio

from dsdb.kv.errors import BelowThreshold, InvalidRequest, KvError, LockNotAvailable, Unavailable
from dsdb.kv.ids import AttemptId
from dsdb.kv.intent_requests import PrewriteRequest, Pusher, StageRequest
from dsdb.kv.lock_requests import (
    LOCKED_KEYS_MAX,
    KeepLocksReply,
    KeepLocksRequest,
    LockedReadReply,
    LockedReadRequest,
    LockWait,
    NewerReply,
    UnlockReply,
    UnlockRequest,
)
from dsdb.kv.requests import CommitRequest, Reply, Request
from dsdb.storage.mvcc import Intent
from dsdb.storage.timestamp import MAX_TIMESTAMP, MIN_TIMESTAMP, Timestamp
from dsdb.store.concurrency.lock_table import ClaimState, LockClaim
from dsdb.store.concurrency.waiter import Waiter
from dsdb.store.context import StoreContext
from dsdb.store.replica.replica import Replica
from dsdb.store.requests.evaluate import Blocked, IntentsMet, first_values
from dsdb.store.transactions.conflicts import IntentClearer

Serve: TypeAlias = Callable[[Replica, Any], Awaitable[Reply]]
"""A handler for one type of request."""
_Write: TypeAlias = CommitRequest | PrewriteRequest | StageRequest

LOOK_S = 0.5
"""Interval at which a waiting request checks for holders whose gateways are silent."""


class LockRequestServer:
    """Serves lock requests for one store.  fresh: takes a timestamp from the oracle."""

    def __init__(self, context: StoreContext, clearer: IntentClearer, fresh: Callable[[], Awaitable[Timestamp]]) -> None:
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

    def try_serve(self, replica: Replica, request: Request) -> Reply | None:
        """Serve a request if nothing has to be waited for; return None if it must wait, or is not about locks.  Raises Blocked, KvError."""
        now = self._context.clock.now()
        if isinstance(request, LockedReadRequest):
            check(replica, request)
            ts = self._context.timestamps.fresh_nowait() if request.ts is None else request.ts
            if ts is None or not replica.locks.is_free_for(request.attempt, request.keys):
                return None
            if request.ts is None:
                self._timestamp_failed_at = None
            claim = self._claim(replica, request)
            reply = read_locked(replica, request, claim.locked, ts)
            # If another node has taken a newer timestamp, `serve` repeats the read at a fresh one.
            return None if request.ts is None and isinstance(reply, NewerReply) else reply
        if isinstance(request, UnlockRequest):
            for attempt in request.attempts:
                replica.locks.release(attempt, now)
            return UnlockReply()
        if isinstance(request, KeepLocksRequest):
            for attempt in request.attempts:
                replica.locks.heartbeat(attempt, now)
                if attempt in replica.machine.records:
                    replica.txn_state.note_heartbeat(attempt, now)
            return KeepLocksReply()
        return None

    async def _at_once(self, replica: Replica, request: UnlockRequest | KeepLocksRequest) -> Reply:
        reply = self.try_serve(replica, request)
        assert reply is not None, request
        return reply

    def _claim(self, replica: Replica, request: LockedReadRequest) -> LockClaim:
        now = self._context.clock.now()
        return replica.locks.claim(request.attempt, request.start_ts, request.keys, request.wait, holds_locks=request.holds_locks, now=now)

    async def _read(self, replica: Replica, request: LockedReadRequest) -> Reply:
        check(replica, request)
        if replica.locks.waiting >= self._context.config.lock_waiters_max:
            raise KvError(Unavailable(f"range {replica.range_id} has too many requests waiting for its locks"))
        claim = self._claim(replica, request)
        is_read = False
        try:
            await self._wait(replica, claim, request.wait_s)
            reply = await self._read_locked(replica, request, claim.locked)
            is_read = True
        finally:
            if not is_read:
                replica.locks.withdraw(claim, self._context.clock.now())
        return reply

    async def _wait(self, replica: Replica, claim: LockClaim, wait_s: float) -> None:
        """Wait until all keys are locked or left out.  Raises KvError."""
        clock = self._context.clock
        until = clock.now() + wait_s
        while claim.state is ClaimState.WAITING:
            left_s = until - clock.now()
            if left_s <= 0:
                if (
                    self._timestamp_failed_at is not None
                    and self._timestamp_failed_at >= until - wait_s - self._context.config.timestamp_wait_s
                ):
                    raise KvError(Unavailable("no timestamp from the oracle, for which the holders of the lock wait as well"))
                raise KvError(LockNotAvailable(claim.keys[claim.position]))
            waiter: Waiter[None] = Waiter()

            def wake(waiter: Waiter[None] = waiter) -> None:
                waiter.settle(None)

            claim.on_settled = wake
            with trio.move_on_after(min(left_s, LOOK_S)):
                await waiter.wait()
            replica.locks.expire(clock.now())
        if claim.state is ClaimState.REFUSED:
            assert claim.refused is not None, "a refused claim names its key"
            raise KvError(LockNotAvailable(claim.refused))
        if claim.state is ClaimState.DROPPED:
            check_served(replica, claim.keys)
            raise KvError(Unavailable(f"range {replica.range_id} has lost its locks"))

    # ---- Writes ----

    def must_give_way(self, replica: Replica, request: Request) -> bool:
        """Return whether a request writes a key that an older transaction has locked."""
        if not len(replica.locks) or not isinstance(request, _Write):
            return False
        return bool(_held_by_older(replica, request)[2])

    def after_older_locks(self, serve: Serve, wait_s: float) -> Serve:
        """Wrap a write handler: first wait for the locks of older transactions (rule 30), for `wait_s` at most.

        Otherwise a stream of writes without locks would starve a transaction that reads under a lock, because each write fails its refresh.
        """

        async def serve_after(replica: Replica, request: _Write) -> Reply:
            if not len(replica.locks):
                return await serve(replica, request)
            claim = await self._wait_for_older(replica, request, wait_s)
            try:
                return await serve(replica, request)
            finally:
                if claim is not None:
                    replica.locks.withdraw(claim, self._context.clock.now())

        return serve_after

    async def _wait_for_older(self, replica: Replica, request: _Write, wait_s: float) -> LockClaim | None:
        locks, clock = replica.locks, self._context.clock
        attempt, start_ts, held = _held_by_older(replica, request)
        if not held or locks.waiting >= self._context.config.lock_waiters_max:
            return None
        claim = locks.claim(attempt, start_ts, held, LockWait.WAIT, holds_locks=False, now=clock.now())
        is_granted = False
        try:
            await self._wait(replica, claim, wait_s)
            is_granted = True
        except KvError as error:
            if not isinstance(error.detail, LockNotAvailable):
                raise
        finally:
            if not is_granted:
                locks.withdraw(claim, clock.now())
        return claim if is_granted else None

    # ---- Reads ----

    async def _read_locked(self, replica: Replica, request: LockedReadRequest, locked: Sequence[bool]) -> Reply:
        reply: Reply = NewerReply(MIN_TIMESTAMP)
        for _ in range(self._context.config.fresh_timestamps_max):
            reply = await self._retry_blocked(replica, request, locked)
            if request.ts is not None or not isinstance(reply, NewerReply):
                break
        return reply

    async def _retry_blocked(self, replica: Replica, request: LockedReadRequest, locked: Sequence[bool]) -> Reply:
        until = 0.0
        while True:
            ts = await self._fresh_timestamp() if request.ts is None else request.ts
            met = None
            try:
                return read_locked(replica, request, locked, ts)
            except Blocked as blocked:
                await replica.wait_applied(blocked.latch)
            except IntentsMet as error:
                met = error
            if met is not None:
                until = until or self._clearer.deadline()
                # A transaction without locks blocks no one, so it waits instead of wounding.
                holds_locks = request.holds_locks
                pusher = Pusher(request.start_ts if holds_locks else MAX_TIMESTAMP, request.attempt, wounds=holds_locks)
                await self._clearer.clear(replica, met, pusher, until)

    async def _fresh_timestamp(self) -> Timestamp:
        """Take a timestamp from the oracle, and note whether it failed.  Raises KvError."""
        try:
            ts = await self._fresh()
        except KvError:
            self._timestamp_failed_at = self._context.clock.now()
            raise
        self._timestamp_failed_at = None
        return ts


def _held_by_older(replica: Replica, request: _Write) -> tuple[AttemptId, Timestamp, list[bytes]]:
    """Return the attempt and the age of a write, and those of its keys that older transactions have locked."""
    if isinstance(request, CommitRequest):
        keys = [write.key for write in request.writes]
        attempt, start_ts = request.attempt, request.start_ts or request.read_ts or request.first_ts
    else:
        keys = list(request.keys if isinstance(request, PrewriteRequest) else request.laid)
        attempt, start_ts = request.meta.attempt, request.meta.rank[0]
    return attempt, start_ts, replica.locks.held_by_older(attempt, start_ts, keys) if len(keys) <= LOCKED_KEYS_MAX else []


def check_served(replica: Replica, keys: Sequence[bytes]) -> None:
    """Raise KvError unless this replica serves these keys (ascending) now."""
    replica.require_lease()
    replica.require_keys(keys[0], keys[-1])


def check(replica: Replica, request: LockedReadRequest) -> None:
    """Raise KvError unless the request is valid here."""
    keys = request.keys
    if not 0 < len(keys) <= LOCKED_KEYS_MAX or any(one >= other for one, other in pairwise(keys)):
        raise KvError(InvalidRequest(f"a locking read needs ascending keys, at most {LOCKED_KEYS_MAX}"))
    check_served(replica, keys)


def read_locked(replica: Replica, request: LockedReadRequest, locked: Sequence[bool], ts: Timestamp) -> LockedReadReply | NewerReply:
    """Read locked keys at `ts`, unless a newer version exists.  Raises Blocked, IntentsMet, KvError."""
    keys = tuple([key for key, is_locked in zip(request.keys, locked) if is_locked])
    if not keys:
        return LockedReadReply(ts, (None,) * len(request.keys), tuple(locked))
    check_served(replica, keys)
    latches, rows, attempt = replica.latches, replica.rows, request.attempt
    newest = MIN_TIMESTAMP
    met: list[tuple[bytes, Intent]] = replica.machine.provisional.foreign_at(keys, attempt)
    if not met:
        replica.machine.provisional.check_keys_read(keys, ts, attempt, replica.passable)
    values: dict[bytes, bytes | None] = {}
    for key in keys:
        # Wait also for a write above `ts`: after it, this read would have to be repeated.
        latch = latches.blocking_key(key, MAX_TIMESTAMP)
        if latch is not None:
            raise Blocked(latch)
        version, intent = rows.newest_and_intent(key)
        if intent is not None and intent.attempt_id != attempt:
            met.append((key, intent))
        if version is not None:
            newest = max(newest, version.ts)
            values[key] = version.value
        if intent is not None and intent.attempt_id == attempt and not intent.is_rolled_back:
            # The gateway's buffer no longer has the flushed writes of a large transaction.
            values[key] = intent.value
    if met:
        raise IntentsMet(met, ts, is_write=True)
    if newest > ts:
        return NewerReply(newest)
    threshold = replica.machine.state.threshold
    if ts < threshold:
        raise KvError(BelowThreshold(threshold))
    # The newest version of every key lies at or below `ts`, so it is the one at `ts`.
    for key in keys:
        replica.cache.note_key(key, ts, attempt)
    found = [values.get(key) if is_locked else None for key, is_locked in zip(request.keys, locked)]
    sent = first_values(found) if request.may_cut and len(found) > 1 else tuple(found)
    return LockedReadReply(ts, sent, tuple(locked[: len(sent)]))
