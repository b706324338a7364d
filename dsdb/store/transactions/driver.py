"""The request loop: evaluates an operation, waits for its obstacle, and evaluates it again.

    start, without a task:  evaluate ─▶ reply, or command ─▶ propose           an obstacle or long work ─▶ None: call `run`
    run, in a task:         evaluate ─▶ reply, or command ─▶ propose ─▶ applied
                               ▲   └─▶ obstacle ─▶ wait ─┐
                               └─────────────────────────┘

Invariants:
- An operation keeps its latches only while it waits for them, or for the oracle.  So latches are never part of a deadlock.
- Every wait has a limit.  Those for intents share one, `intent_wait_s`, which begins anew after a wait for row locks.
- However an operation ends, it leaves no latch but those of its proposals, and no claim for row locks.

Not here: the operations (`requests/`); pushes (`conflicts`); the waits for row locks (`lock_waits`).
"""

import math
from types import CoroutineType
from typing import Any, get_args

import trio

from dsdb.env.pending import Pending
from dsdb.kv.errors import KvError, LockNotAvailable, Unavailable
from dsdb.kv.ids import AttemptId
from dsdb.kv.requests import Reply
from dsdb.storage.errors import StorageError
from dsdb.storage.timestamp import Timestamp
from dsdb.store.evaluation.obstacles import (
    Blocked,
    IntentConflict,
    LatchQueued,
    LockConflict,
    LockQueued,
    NoLowWater,
    NoTimestamp,
    Obstacle,
    TxnUndecided,
    WriterRunning,
)
from dsdb.store.evaluation.operation import Operation, Started
from dsdb.store.shared.context import StoreContext
from dsdb.store.state.commands import Command
from dsdb.store.transactions.cleanups import Cleanups
from dsdb.store.transactions.conflicts import IntentClearer
from dsdb.store.transactions.lock_waits import LockWaits

_COMMANDS = frozenset(get_args(Command))


class Driver:
    """Runs the operations of one store."""

    def __init__(self, context: StoreContext) -> None:
        self._context = context
        self.cleanups = Cleanups(context)
        self.clearer = IntentClearer(context, self.propose)
        self._lock_waits = LockWaits(context, self.clearer)

    def start(self, operation: Operation[Reply]) -> Started:
        """Evaluate once, and propose the command.  Return None if the request needs a task, and a new operation.  Raises KvError."""
        try:
            decided: Any = operation.evaluate()
            if type(decided) is CoroutineType:
                decided.close()
                return None
            return operation.propose(decided) if type(decided) in _COMMANDS else decided
        except Obstacle:
            return None
        except StorageError as error:
            raise self._context.on_unreadable(operation.replica.range_id, error) from error
        finally:
            if operation.latches:
                operation.release_latches()

    async def run[R](self, operation: Operation[R]) -> R:
        """Return the reply of an operation.  Raises KvError.  *Cancellation* does not undo a command that was proposed."""
        answer = await self.propose(operation)
        return await answer.wait() if isinstance(answer, Pending) else answer

    async def propose[R](self, operation: Operation[R]) -> R | Pending[R]:
        """Do as `run`, but do not wait until the command is applied."""
        operation.has_task = True
        try:
            while True:
                try:
                    decided: Any = operation.evaluate()
                    if type(decided) is CoroutineType:
                        decided = await decided
                    break
                except Obstacle as obstacle:
                    await self._wait(operation, obstacle)
            if type(decided) in _COMMANDS:
                decided = operation.propose(decided)
            answer: R | Pending[R] = decided
            return answer
        except StorageError as error:
            raise self._context.on_unreadable(operation.replica.range_id, error) from error
        finally:
            operation.release_latches()
            operation.withdraw_claim()

    async def _wait[R](self, operation: Operation[R], obstacle: Obstacle) -> None:
        """Wait until an obstacle may be gone.  Raises KvError."""
        match obstacle:
            case NoTimestamp():
                try:
                    operation.fetched = await self.fresh()
                except KvError:
                    if operation.claim is not None:
                        self._lock_waits.oracle_failed_at = self._context.clock.now()
                    raise
                self._lock_waits.oracle_failed_at = -math.inf
            case LatchQueued():
                for replica, latch in operation.latches:
                    replica.require_lease()
                    await replica.wait_latch(latch)
            case _:
                operation.release_latches()
                operation.conflicts += 1
                await self._wait_unlatched(operation, obstacle)

    async def _wait_unlatched[R](self, operation: Operation[R], obstacle: Obstacle) -> None:
        replica, context = operation.replica, self._context
        match obstacle:
            case Blocked():
                await replica.wait_applied(obstacle.latch)
            case LockQueued():
                await self._lock_waits.wait_granted(replica, obstacle)
            case IntentConflict():
                await self._clear(operation, obstacle)
            case TxnUndecided():
                await replica.wait_for_news(obstacle.attempt, obstacle.until)
            case NoLowWater():
                await replica.wait_low_water()
            case LockConflict():
                if operation.claim is not None or (claim := operation.write_claim()) is None:
                    raise KvError(LockNotAvailable(obstacle.key))
                queued = LockQueued(operation.queue_claim(claim), context.clock.now() + context.config.write_lock_wait_s)
                await self._lock_waits.wait_granted(replica, queued, is_brief=True)
                operation.ts, operation.intents_until = None, 0.0
            case WriterRunning():
                await self._lock_waits.wait_ended(replica, obstacle, operation.pusher(obstacle.met))
                operation.intents_until = 0.0
            case _:
                raise AssertionError(f"no wait for {obstacle!r}")

    async def _clear[R](self, operation: Operation[R], met: IntentConflict) -> None:
        """Get foreign intents out of an operation's way, or some of them."""
        until = operation.intents_until = operation.intents_until or self.clearer.deadline()
        # Pushed intents are passable only up to this timestamp.  Those that a write has met become versions, perhaps above it.
        operation.ts = None if met.is_write else met.ts
        other, now = AttemptId(met.intents[0][1].attempt_id), self._context.clock.now()
        if (home := self.cleanups.unrecorded.get(other)) is not None and now < until and home.holds_lease(now):
            # This store has committed it.  Once its record is ended, the operation's own command can carry the resolution (rule 52).
            self.cleanups.hurry(other)
            if other in self.cleanups.unrecorded:
                await home.wait_for_news(other, until)
        elif met.is_write and (running := await self.clearer.running(met, until)):
            operation.meet_running(IntentConflict(running, met.ts, is_write=True))
        else:
            await self.clearer.clear(operation.replica, met, operation.pusher(met), until)

    async def fresh(self) -> Timestamp:
        """Take a timestamp from the oracle.  Raises KvError."""
        timestamps = self._context.timestamps
        ts = timestamps.fresh_nowait()
        if ts is not None:
            return ts
        clock = self._context.clock
        until = clock.now() + self._context.config.timestamp_wait_s
        # The first try has a time limit of its own, and so needs no cancel scope.
        if (answer := timestamps.begin_fresh()) is not None:
            await answer.wait_settled()
            if (ts := answer.peek()) is not None:
                return ts
        with trio.move_on_after(max(until - clock.now(), 0.0)):
            return await timestamps.fresh()
        raise KvError(Unavailable("no timestamp from the oracle"))
