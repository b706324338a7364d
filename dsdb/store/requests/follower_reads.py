"""Reads of the present at a replica without the lease: the leaseholder vouches for a span, the replica catches up and reads (rule 34).

    reader's node ── VouchRequest(span, ts) ─▶ leaseholder: latches, foreign intents, timestamp cache
                  ◀─ VouchReply(index)       ─┘
                  └─▶ its own replica applies the log up to the index ─▶ scan of an engine snapshot

Invariants:
- For a vouched span, every write at or below `ts` is in the log at or below the index.  Later writes are bumped above `ts`.
- If the replica meets a foreign intent, the next VouchRequest names it, and the leaseholder clears it.
"""

from collections.abc import Awaitable, Callable

from dsdb.kv.errors import KvError, Unavailable
from dsdb.kv.ids import AttemptId
from dsdb.kv.intent_requests import Pusher
from dsdb.kv.requests import Reply, VouchReply, VouchRequest
from dsdb.storage.keys import Span
from dsdb.storage.mvcc import IntentsFoundError
from dsdb.storage.timestamp import Timestamp
from dsdb.storage.versions import View
from dsdb.store.concurrency.waiter import Waiter
from dsdb.store.evaluation import evaluate
from dsdb.store.evaluation.evaluate import IntentConflict
from dsdb.store.replica.replica import Replica
from dsdb.store.shared.context import StoreContext
from dsdb.store.transactions.conflicts import IntentClearer

RetryBlocked = Callable[[Replica, Callable[[], Reply]], Awaitable[Reply]]
"""Evaluates a read, and repeats it after each wait for a latch or for foreign intents."""


class FollowerReads:
    """Both sides of the exchange, for one store."""

    def __init__(self, context: StoreContext, clearer: IntentClearer, retry_blocked: RetryBlocked) -> None:
        self._context = context
        self._clearer = clearer
        self._retry_blocked = retry_blocked

    async def serve(self, replica: Replica, request: VouchRequest) -> Reply:
        """Vouch for a span of a range that this store leads.  Raises KvError."""
        if request.met:
            replica.require_lease()
            met = IntentConflict(list(request.met), request.ts, is_write=False, is_read=True)
            await self._clearer.clear(replica, met, Pusher(request.ts), self._clearer.deadline())
        reply = await self._retry_blocked(replica, lambda: _vouch(replica, request))
        reader = next((member.replica_id for member in replica.descriptor.replicas if member.store_id == request.store), None)
        if reader is not None:
            replica.raft.announce_commit(reader)
            replica.mark_dirty()
        return reply

    async def view(self, replica: Replica, span: Span, ts: Timestamp, attempt: AttemptId | None, vouch: VouchReply) -> View:
        """Wait until this replica has applied the vouched index, and return the view for reading it.  Raises KvError.

        Only an immediate read may use the view: after another wait the range may have changed.
        """
        if replica.raft.log.applied < vouch.index:
            context = self._context
            detail = Unavailable(f"range {replica.range_id} has not applied here what its leaseholder has")
            if context.disk_health.refuses_writes:
                raise KvError(detail)
            waiter: Waiter[None] = Waiter()
            context.log_waits.add(replica.range_id, vouch.index, waiter)
            context.deadlines.add(waiter, context.clock.now(), context.config.vouched_wait_s, detail)
            await waiter.wait()
        if not replica.is_readable:
            raise KvError(replica.lease_error())
        evaluate.check_span_read(replica, span, ts, is_past=True)
        return View(ts, attempt, dict(vouch.passable.items()), dict(vouch.committed.items()))


def _vouch(replica: Replica, request: VouchRequest) -> VouchReply:
    """Record a span as read (rules 3 and 4); return the log index that a follower needs.  Raises Blocked, IntentConflict, KvError."""
    span, ts = request.span, request.ts
    evaluate.check_span_read(replica, span, ts)
    try:
        replica.machine.provisional.check_span_read(span, View(ts, request.attempt, replica.passable, replica.committed))
    except IntentsFoundError as error:
        raise IntentConflict(error.intents, ts, is_write=False, is_read=True, sees_blocks=True) from None
    replica.cache.note_span(span, ts, request.attempt)
    passable = {AttemptId(attempt): up_to for attempt, up_to in replica.passable.items() if up_to >= ts}
    committed = {AttemptId(attempt): committed_ts for attempt, committed_ts in replica.committed.items()}
    return VouchReply(replica.machine.applied.index, passable, committed)
