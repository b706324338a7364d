"""Cleans up after small commits in many ranges, with the commands that these ranges propose anyway (rule 52).

    certain commit ─▶ intents count as versions, locks pass on ─▶ END ─▶ RESOLVE, in the other ranges ─▶ REMOVE
                                                                  each waits in a `CleanupQueue`, for a limited time

The store takes these steps itself after a commit that it has run.  After any other commit, the gateway requests them one by one.

Invariants:
- A step is queued only after the one before is known to be applied (rules 20 and 22).
- If a lease moves or a range splits meanwhile, the node cleans up with ordinary requests instead.
"""

from collections.abc import Sequence
from typing import NoReturn

from dsdb.env import beats
from dsdb.env.pending import Pending
from dsdb.kv.errors import KvError, Unavailable
from dsdb.kv.ids import AttemptId
from dsdb.kv.intent_requests import CLEANUP_WAIT_S, ResolveItem, TxnMeta
from dsdb.kv.requests import Reply
from dsdb.storage.timestamp import Timestamp
from dsdb.store.concurrency.waiter import Waiter
from dsdb.store.replica.cleanup_queue import CleanupKind, CleanupStep
from dsdb.store.replica.replica import Replica
from dsdb.store.shared.context import StoreContext
from dsdb.store.state.commands import ResolveCommand, SplitCommand

LOOK_S = 0.1
"""Time between two searches for steps that have waited long enough."""
STRETCH_MAX = 3.0
"""Steps wait up to so many times as long while commits are slow (`CommitLatency`)."""
QUEUED_KEYS_MAX = 512
"""Above so many keys, steps get a command at once: a millisecond or two to apply."""

Parts = Sequence[tuple[Replica, tuple[bytes, ...]]]
"""The written keys of a commit by range, that of the anchor first."""


class Cleanups:
    """One for each store."""

    def __init__(self, context: StoreContext) -> None:
        self._context = context
        self._due: dict[Replica, float] = {}
        """When the queued steps of a replica get a command of their own."""
        self._wanted: Pending[None] = Pending()
        self.unrecorded: dict[bytes, Replica] = {}
        """Attempts that this store has committed and whose records still say STAGING, with the replicas that have these."""
        context.hurry_cleanup = self.hurry

    async def run(self) -> NoReturn:
        """Propose the steps that no other command has carried in time."""
        while True:
            await self._wanted.wait()
            await beats.sleep(LOOK_S)
            now = self._context.clock.now()
            for replica in [replica for replica, due in self._due.items() if due <= now]:
                del self._due[replica]
                propose_steps(replica)
            if not self._due:
                self._wanted = Pending()

    def after_commit(self, meta: TxnMeta, ts: Timestamp, parts: Parts) -> None:
        """Clean up after a commit whose commands this store has all applied."""
        for replica, _ in parts:
            replica.learn_commit(meta.attempt, ts)
        self.unrecorded[meta.attempt] = parts[0][0]
        _OwnCleanup(self, meta, ts, parts).begin()

    def serve(self, replica: Replica, kind: CleanupKind, items: Sequence[ResolveItem], wait_s: float, reply: Reply) -> Waiter[Reply]:
        """Queue the steps of a gateway's request, and give the reply once all are applied.  Raises KvError."""
        replica.require_lease()
        if keys := [key for item in items for key in item.keys]:
            replica.require_keys(min(keys), max(keys))
        waiter: Waiter[Reply] = Waiter()
        left, context = len(items), self._context
        failure = Unavailable(f"range {replica.range_id} has not applied the clean-up after a commit")

        def ended(is_applied: bool) -> None:
            nonlocal left
            left -= 1
            if not is_applied:
                waiter.fail(failure)
            elif not left:
                waiter.settle(reply)

        context.deadlines.add(waiter, context.clock.now(), context.config.proposal_timeout_s, failure)
        for item in items:
            if item.commit_ts is not None:
                replica.learn_commit(item.attempt, item.commit_ts)
            self.add(replica, CleanupStep(kind, item, ended), wait_s)
        if not wait_s:
            propose_steps(replica)
        return waiter

    def add(self, replica: Replica, step: CleanupStep, wait_s: float = CLEANUP_WAIT_S) -> None:
        """Queue a step."""
        queue = replica.cleanups
        if not queue.queued:
            self._due[replica] = self._context.clock.now() + wait_s * min(self._context.commit_latency.stretch, STRETCH_MAX)
            self._wanted.settle(None)
        queue.add(step)
        if queue.keys > QUEUED_KEYS_MAX:
            propose_steps(replica)

    def hurry(self, attempt: AttemptId) -> None:
        """Have the record of a committed attempt ended now, because another transaction is about to write one of its keys."""
        if (home := self.unrecorded.get(attempt)) is None:
            self._context.txn_pusher.hurry(attempt)
        else:
            propose_step_of(home, attempt)


def propose_step_of(replica: Replica, attempt: AttemptId) -> None:
    """Propose the queued steps of a range now, if an attempt has one among them."""
    if replica.cleanups.resolving.get(attempt) in replica.cleanups.queued:
        propose_steps(replica)


def propose_steps(replica: Replica) -> None:
    """Propose a command that only carries the queued steps of a range."""
    if any(type(proposal.command) is SplitCommand for proposal in replica.pending.values()):
        # This command takes no latch, so nothing else keeps it from being applied after the split (rule 24).
        replica.end_steps(replica.cleanups.take(), is_applied=False)
    elif replica.cleanups.queued:
        try:
            replica.require_lease()
            replica.propose(ResolveCommand(replica.descriptor.generation, replica.lease_term, ()), None)
        except KvError:
            replica.end_steps(replica.cleanups.take(), is_applied=False)


class _OwnCleanup:
    """The steps after one commit that this store has run."""

    __slots__ = ("_cleanups", "_left", "_meta", "_parts", "_ts")

    def __init__(self, cleanups: Cleanups, meta: TxnMeta, ts: Timestamp, parts: Parts) -> None:
        self._cleanups, self._meta, self._ts, self._parts = cleanups, meta, ts, parts
        self._left = len(parts) - 1
        """Other ranges that have yet to resolve their intents."""

    def begin(self) -> None:
        home, keys = self._parts[0]
        self._cleanups.add(home, CleanupStep(CleanupKind.END, ResolveItem(self._meta.attempt, keys, self._ts), self._recorded))

    def _recorded(self, is_applied: bool) -> None:
        del self._cleanups.unrecorded[self._meta.attempt]
        if not is_applied:
            self._hand_over()
            return
        for replica, keys in self._parts[1:]:
            self._cleanups.add(replica, CleanupStep(CleanupKind.RESOLVE, ResolveItem(self._meta.attempt, keys, self._ts), self._resolved))

    def _resolved(self, is_applied: bool) -> None:
        if not is_applied:
            self._hand_over()
            return
        self._left -= 1
        if not self._left:
            item = ResolveItem(self._meta.attempt, (self._meta.anchor,), None)
            self._cleanups.add(self._parts[0][0], CleanupStep(CleanupKind.REMOVE, item, self._removed))

    def _removed(self, is_applied: bool) -> None:
        if not is_applied:
            self._hand_over()

    def _hand_over(self) -> None:
        keys = tuple(sorted([key for _, some in self._parts for key in some]))
        self._parts[0][0].context.txn_pusher.clean_up(self._meta, keys, self._ts)
