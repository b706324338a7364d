"""The waits of an operation for other transactions: for their row locks, and for the end of flushed ones (rules 30 and 41).

Invariants:
- Every wait that a gateway may repeat without limit is in the wait graph.
- LockNotAvailable means that a live transaction holds the lock.  If its holders are stuck without a timestamp, the error is Unavailable.
  The distinction matters: transactions repeat their wait after LockNotAvailable, and two that fail in turns would wait for each other
  forever.
"""

import math
from functools import partial

import trio

from dsdb.env import beats
from dsdb.env.pending import Pending
from dsdb.kv.errors import KvError, LockNotAvailable, Unavailable
from dsdb.kv.intent_requests import Pusher
from dsdb.store.concurrency.lock_table import ClaimState
from dsdb.store.concurrency.wait_graph import Blockers
from dsdb.store.evaluation.locked_reads import intents_of
from dsdb.store.evaluation.obstacles import IntentConflict, LockQueued, WriterRunning
from dsdb.store.replica.replica import Replica
from dsdb.store.shared.context import StoreContext
from dsdb.store.transactions.conflicts import IntentClearer
from dsdb.timeline import waiting_for_lock

LOOK_MIN_S, LOOK_S = 0.01, 0.5
"""Bounds of the interval at which a waiting request checks for holders whose gateways are silent."""
PUSH_MIN_S = 0.05
"""Least time for a push of a running transaction."""


class LockWaits:
    """One for each store."""

    def __init__(self, context: StoreContext, clearer: IntentClearer) -> None:
        self._context, self._clearer = context, clearer
        self.oracle_failed_at = -math.inf
        """When a holder of locks last got no timestamp, unless the oracle has answered since."""

    async def wait_granted(self, replica: Replica, queued: LockQueued, *, is_brief: bool = False) -> None:
        """Wait until a claim is granted or futile.  is_brief: nobody repeats the wait, so it ends by itself.  Raises KvError."""
        context, clock, locks, claim, until = self._context, self._context.clock, replica.locks, queued.claim, queued.until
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

        while claim.state is not ClaimState.GRANTED:
            if claim.state is ClaimState.DROPPED:
                replica.require_authority(claim.keys[0], claim.keys[-1] + b"\x00")
                raise KvError(Unavailable(f"range {replica.range_id} has lost its locks"))
            if queued.is_futile():
                return
            if is_victim or claim.state is ClaimState.REFUSED:
                raise KvError(LockNotAvailable(claim.key, is_deadlock=is_victim))
            if clock.now() >= until:
                if self.oracle_failed_at >= began - context.config.timestamp_wait_s and context.timestamps.newest_nowait() is None:
                    raise KvError(Unavailable("no timestamp from the oracle, for which the holders of the lock wait as well"))
                raise KvError(LockNotAvailable(claim.key))
            claim.on_change, has_changed = note_change, False
            known = context.waits.waiting(claim.attempt, claim.rank[0], "tuple", partial(locks.blockers, claim), interrupt)
            with waiting_for_lock() if is_brief else known:
                # The wait keeps its number from look to look, because a search for deadlocks must meet it in three rounds of messages.
                # Its registration may already have broken a cycle, by letting this claim pass.
                while claim.state is ClaimState.WAITING:
                    look_s = min(max(locks.expires_at(claim.key) - clock.now(), LOOK_MIN_S), LOOK_S)
                    await beats.wait_at_most(min(max(until - clock.now(), 0.0), look_s), signal)
                    if claim.state is ClaimState.WAITING:
                        locks.expire(claim.key, clock.now())
                    signal = Pending()
                    if has_changed or clock.now() >= until or queued.is_futile():
                        break

    async def wait_ended(self, replica: Replica, running: WriterRunning, pusher: Pusher) -> None:
        """Wait until the first of the running transactions has ended, and its intents on the keys are resolved.  Raises KvError."""
        (key, intent), (start_ts, attempt) = running.met.intents[0], running.rank
        blockers, is_victim = Blockers((intent.attempt_id,)), False

        def interrupt() -> None:
            nonlocal is_victim
            is_victim = True
            scope.cancel()

        # Even a request without time left pushes, or it would never learn that the writer's gateway is dead.
        with (
            trio.move_on_after(max(running.until - self._context.clock.now(), PUSH_MIN_S)) as scope,
            self._context.waits.waiting(attempt, start_ts, "transactionid", lambda: blockers, interrupt),
        ):
            while not scope.cancel_called and (left := intents_of(replica, intent.attempt_id, running.keys)):
                await self._clearer.clear(replica, IntentConflict(left, running.met.ts, is_write=True), pusher, self._clearer.deadline())
                replica.require_authority(running.keys[0], running.keys[-1] + b"\x00")
        if scope.cancel_called:
            raise KvError(LockNotAvailable(key, is_deadlock=is_victim))
