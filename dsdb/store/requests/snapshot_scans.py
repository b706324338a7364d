"""Opens scans of storage snapshots: at the leaseholder, at a replica that is resolved far enough, or with a read index (rule 34).

    reader's node ── VouchRequest(span, ts) ─▶ leaseholder: latches, foreign intents, timestamp cache
                  ◀─ VouchReply(read index)  ─┘
                  └─▶ its own replica applies the log up to the index ─▶ scan of a storage snapshot

Invariants:
- Every write in the span at or below `ts` is in the log at or below the read index.  Later writes are bumped above `ts`.
- If the replica meets a foreign intent, the next VouchRequest names it, and the leaseholder clears it.
"""

from collections.abc import Sequence
from functools import partial

from dsdb.kv.errors import KvError, Unavailable
from dsdb.kv.ids import AttemptId
from dsdb.kv.intent_requests import Pusher
from dsdb.kv.requests import Reply, VouchReply, VouchRequest
from dsdb.storage.keys import Span
from dsdb.storage.mvcc import Intent, IntentsFoundError
from dsdb.storage.timestamp import Timestamp
from dsdb.storage.versions import View
from dsdb.store.evaluation import evaluate
from dsdb.store.evaluation.obstacles import IntentConflict
from dsdb.store.evaluation.operation import Unlatched
from dsdb.store.replica.replica import Authority, Replica
from dsdb.store.requests.column_refresh import ColumnRefresh
from dsdb.store.shared.context import StoreContext
from dsdb.store.shared.snapshot_scan import SnapshotScan
from dsdb.store.transactions.driver import Driver


class SnapshotScans:
    """One for each store."""

    def __init__(self, context: StoreContext, driver: Driver, column_refresh: ColumnRefresh) -> None:
        self._context, self._driver, self._column_refresh = context, driver, column_refresh

    async def open(
        self, replica: Replica, span: Span, ts: Timestamp, attempt: AttemptId | None, is_historical: bool, granted: VouchReply | None
    ) -> SnapshotScan:
        """Open a scan of a span at `ts`, after waiting for earlier writes.  Raises KvError."""
        if granted is not None:
            if replica.raft.log.applied < granted.index and self._context.disk_health.refuses_writes:
                raise KvError(Unavailable(f"range {replica.range_id} has not applied here what its leaseholder has"))
            await replica.wait_index(granted.index)
        elif replica.sample is not None:
            replica.sample.note_span(span)

        def decide() -> SnapshotScan:
            return self._scan(replica, span, _begin_read(replica, span, ts, attempt, is_historical, granted))

        return await self._driver.run(Unlatched(replica, decide))

    def _scan(self, replica: Replica, span: Span, view: View) -> SnapshotScan:
        scan = self._context.open_scan(span, view, evaluate.intents_seen_by(replica, view, span), has_blocks=replica.has_blocks)
        scan.has_references = any(map(span.overlaps, replica.machine.state.large_indexes))
        scan.on_unreadable = partial(self._context.on_unreadable, replica.range_id)
        scan.on_tables = partial(self._column_refresh.note, replica.range_id, span)
        return scan

    async def clear_intents(self, replica: Replica, intents: Sequence[tuple[bytes, Intent]], ts: Timestamp) -> None:
        """Resolve or push intents that stopped a scan at `ts`, here or at a follower.  Raises KvError."""
        replica.require_lease()
        clearer, met = self._driver.clearer, IntentConflict(list(intents), ts, is_write=False, is_read=True)
        await self._driver.run(Unlatched[None](replica, partial(clearer.clear, replica, met, Pusher(ts), clearer.deadline())))

    async def serve_read_index(self, replica: Replica, request: VouchRequest) -> Reply:
        """Do everything for a follower's scan except reading.  Raises KvError."""
        if request.met:
            await self.clear_intents(replica, request.met, request.ts)
        return await self._driver.run(Unlatched[Reply](replica, partial(_read_index, replica, request)))


def _begin_read(
    replica: Replica, span: Span, ts: Timestamp, attempt: AttemptId | None, is_historical: bool = False, granted: VouchReply | None = None
) -> View:
    """Return the view for a snapshot of this moment.  A leaseholder records the read (rules 3 and 4).  Raises Obstacle, KvError."""
    if granted is not None:
        evaluate.check_span_read(replica, span, ts, read_index=granted.index)
        return View(ts, attempt, dict(granted.passable.items()), dict(granted.committed.items()))
    if evaluate.check_span_read(replica, span, ts, is_historical) is Authority.RESOLVED:
        replica.context.follower_reads += 1
        return View(ts)
    view = View(ts, attempt, dict(replica.passable), dict(replica.committed))
    try:
        replica.machine.provisional.check_span_read(span, view)
    except IntentsFoundError as error:
        raise IntentConflict(error.intents, ts, is_write=False, is_read=True, sees_blocks=True) from None
    replica.cache.note_span(span, ts, attempt)
    return view


def _read_index(replica: Replica, request: VouchRequest) -> VouchReply:
    view = _begin_read(replica, request.span, request.ts, request.attempt)
    if (reader := replica.descriptor.replica_on(request.store)) is not None:
        replica.raft.announce_commit(reader.replica_id)
        replica.mark_dirty()
    passable = {AttemptId(attempt): up_to for attempt, up_to in view.passable.items() if up_to >= request.ts}
    committed = {AttemptId(attempt): ts for attempt, ts in view.committed.items()}
    return VouchReply(replica.machine.applied.index, passable, committed)
