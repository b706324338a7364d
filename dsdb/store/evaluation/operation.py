"""An operation: one request at a replica, or one step of a large request, from its first evaluation until its reply or proposal.

    evaluate ─┬─ returns a reply
              ├─ returns a command ──▶ proposed under the operation's latch; the reply comes when it is applied
              ├─ returns a coroutine, for long work with pauses, which ends in one of the other ways
              └─ raises an Obstacle ─▶ the driver waits, and calls `evaluate` again (`transactions/driver`)

Invariants:
- Every evaluation starts from the beginning, and so checks the lease and the range's bounds after every wait.
- An evaluation that ends with an obstacle or a coroutine may be abandoned.  Up to there it has only effects that a duplicate may have too.
- A latch belongs to the operation until a proposal takes it over.
"""

from collections.abc import Callable, Coroutine, Sequence
from typing import Any, TypeAlias, TypeVar

import msgspec

from dsdb.env.pending import Pending
from dsdb.kv.errors import KvError, LockNotAvailable, Unavailable
from dsdb.kv.intent_requests import Pusher
from dsdb.kv.requests import Reply
from dsdb.storage.keys import Span
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp
from dsdb.store.concurrency.latches import Latch
from dsdb.store.concurrency.lock_table import LockClaim
from dsdb.store.concurrency.waiter import Waiter
from dsdb.store.evaluation.obstacles import IntentConflict, LatchQueued, NoLowWater, NoTimestamp, Obstacle
from dsdb.store.replica.replica import Replica
from dsdb.store.state import commands
from dsdb.store.state.commands import Command

R = TypeVar("R")

Decided: TypeAlias = R | Command | Pending[R]
"""A reply, a command to propose, or the reply to commands that the operation has proposed itself."""
Evaluated: TypeAlias = Decided[R] | Coroutine[Any, Any, Decided[R]]
Started: TypeAlias = Reply | Pending[Reply] | None
"""The reply to a request, or to the command that it has proposed; None if it needs a task."""


class _Progress(msgspec.Struct, eq=False, kw_only=True):
    """The state that an operation shares with the driver, from one evaluation to the next."""

    has_task: bool = False
    """The driver will wait for obstacles.  Without a task the operation joins no queue."""
    latches: tuple[tuple[Replica, Latch], ...] = ()
    """Granted or queued; one for each range at most."""
    claim: LockClaim | None = None
    """Its claim for row locks, which the driver withdraws at the end."""
    ts: Timestamp | None = None
    """The timestamp to keep for the next evaluation.  The driver sets it after intents."""
    fetched: Timestamp | None = None
    """The oracle's answer after NoTimestamp, until `fresh` returns it."""
    intents_until: float = 0.0
    """When it gives up on foreign intents; 0 before it has met any."""
    conflicts: int = 0
    """Waits so far for which it had to give up its latches."""


class Operation[R](_Progress):
    """Base of all operations.  R: the type of the reply."""

    replica: Replica
    """An operation in several ranges sets it to the one that it evaluates, because obstacles and errors of storage belong to that."""

    def evaluate(self) -> Evaluated[R]:
        """Evaluate without a wait.  Raises Obstacle, KvError, StorageError."""
        raise NotImplementedError

    # ---- What the driver asks at a conflict ----

    def pusher(self, met: IntentConflict) -> Pusher:
        """Return in whose name intents are pushed."""
        return Pusher(met.ts)

    def meet_running(self, met: IntentConflict) -> None:
        """Decide what to do about the intents of flushed transactions that are still running.  Raises KvError.

        A write does not wait here, because such a wait has no limit and may be part of a deadlock.  Its gateway locks the keys (rule 41).
        """
        raise KvError(LockNotAvailable(met.intents[0][0]))

    def write_claim(self) -> LockClaim | None:
        """Return a claim for the written keys, for which to wait briefly after LockConflict; None to fail."""
        return None

    # ---- What an evaluation asks for ----

    def fresh(self) -> Timestamp:
        """Return a timestamp that was issued during this operation, another one at each call.  Raises NoTimestamp."""
        ts, self.fetched = self.fetched or self.replica.context.timestamps.fresh_nowait(), None
        if ts is None:
            raise NoTimestamp
        return ts

    def require_low_water(self) -> None:
        """Raise NoLowWater unless a lease has begun here, and has its low water."""
        if not self.replica.low_water_term == self.replica.lease_term != 0:
            raise NoLowWater

    def latch(self, keys: Sequence[bytes], spans: Sequence[Span] = ()) -> None:
        """Hold a latch for a write of keys (ascending, distinct) and spans, under a lease with its low water.  Raises Obstacle."""
        self.require_low_water()
        if not self.latches:
            self.queue_latch(self.replica, keys, spans)
        self.require_latches()

    def queue_latch(
        self,
        replica: Replica,
        keys: Sequence[bytes],
        spans: Sequence[Span] = (),
        reads: Sequence[Span] = (),
        passes_read_latches: bool = False,
    ) -> Latch:
        """Request a latch, as `Latches.acquire` does.  Call `require_latches` before relying on it.  Raises Obstacle."""
        latch: Latch | None
        if self.has_task:
            latch = replica.latches.acquire(keys, spans, reads, passes_read_latches=passes_read_latches)
        elif spans or (latch := replica.latches.acquire_nowait(keys, reads)) is None:
            raise Obstacle
        self.latches += ((replica, latch),)
        return latch

    def require_latches(self) -> None:
        """Raise LatchQueued unless all latches are granted."""
        for _, latch in self.latches:
            if latch.waits_for:
                raise LatchQueued

    def release_latches(self) -> None:
        """Release the latches that no proposal has taken over."""
        latches, self.latches = self.latches, ()
        for replica, latch in latches:
            replica.latches.release(latch)

    def queue_claim(self, claim: LockClaim) -> LockClaim:
        """Request row locks.  Raises KvError."""
        locks, context = self.replica.locks, self.replica.context
        if locks.waiting >= context.config.lock_waiters_max:
            raise KvError(Unavailable(f"range {self.replica.range_id} has too many requests waiting for its locks"))
        self.claim = locks.claim(claim, context.clock.now())
        return claim

    def withdraw_claim(self) -> None:
        """Leave the queue for row locks, and give back those that the claim has taken."""
        if self.claim is not None:
            self.replica.locks.withdraw(self.claim, self.replica.context.clock.now())
            self.claim = None

    def propose(self, command: Command) -> Waiter[Reply]:
        """Propose a command in the range of the first latch, and pass that latch on to it.  Raises KvError.

        From then on reads wait for its writes (rule 4), and writes no longer wait for its reads, which are recorded.
        """
        if not self.latches:
            return self.replica.propose(command, None)
        replica, latch = self.latches[0]
        proposal = replica.propose(command, latch)
        self.latches, latch.evaluated_ts = self.latches[1:], _evaluated_ts(command)
        if latch.read_spans:
            replica.latches.end_reads(latch)
        return proposal


class Unlatched(Operation[R]):
    """An operation that is one function."""

    decide: Callable[[], Evaluated[R]]

    def evaluate(self) -> Evaluated[R]:
        """Call the function."""
        return self.decide()


class Latched(Operation[Reply]):
    """An operation that is one function under a latch."""

    decide: Callable[[], Evaluated[Reply]]
    keys: Sequence[bytes] = ()
    spans: Sequence[Span] = ()
    needs_low_water: bool = True
    """False if it only resolves or removes.  Reads may start before the low water is known, and resolve the intents that they meet."""
    passes_read_latches: bool = False

    def evaluate(self) -> Evaluated[Reply]:
        """Take the latch, and call the function."""
        self.replica.require_lease()
        if self.needs_low_water:
            self.require_low_water()
        if not self.latches and (self.keys or self.spans):
            self.queue_latch(self.replica, self.keys, self.spans, (), self.passes_read_latches)
        self.require_latches()
        return self.decide()


def _evaluated_ts(command: Command) -> Timestamp | None:
    """Return the timestamp from which on reads must wait until a command is applied, or None if they need not."""
    match command:
        case commands.CommitCommand() | commands.PrewriteCommand() | commands.LayBlockCommand():
            return command.ts
        case commands.StageCommand() if command.laid:
            return command.ts
        case commands.LayChangesCommand():
            return command.block.ts
        case commands.EndTxnCommand():
            return command.commit_ts
        case commands.ResolveCommand():
            return min([item.commit_ts for item in command.items if item.commit_ts is not None], default=None)
        case commands.SplitCommand() | commands.MergeStepCommand() | commands.MergeCommand() | commands.ClearSpanCommand():
            return MIN_TIMESTAMP
        case _:
            return None
