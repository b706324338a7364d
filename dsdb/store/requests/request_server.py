"""Takes each kind of request through lease, latches, evaluation and proposal to its reply.

    serve ─▶ replica ─▶ lease ─▶ [low water] ─▶ latches ─▶ evaluate (`evaluate`) ─▶ propose ─▶ applied ─▶ reply
                                                  ▲           └─▶ foreign intents ─▶ release latches ─▶ clear them (`conflicts`) ─┐
                                                  └───────────────────────────────────────────────────────────────────────────────┘
    try_start ─▶ reads, and small writes up to their proposal, if nothing has to be waited for: they need no task

Invariants:
- Every wait has a limit: for the first lease of a new range, latches, low water, timestamps, foreign intents and proposals.
- After every wait, evaluation checks the lease and the keys again.
"""

from collections.abc import Awaitable, Callable
from contextlib import closing
from functools import partial
from typing import Any, cast

import msgspec
import trio

from dsdb.kv.change_requests import ChangesRequest
from dsdb.kv.errors import Conflict, InvalidRequest, KvError, RangeNotFound, Unavailable
from dsdb.kv.ids import SYSTEM_RANGE, AttemptId, RangeId
from dsdb.kv.intent_requests import PrewriteRequest, Pusher, StageRequest
from dsdb.kv.lock_requests import KeepLocksRequest, LockedReadRequest, UnlockRequest
from dsdb.kv.requests import (
    BumpReply,
    ClearSpanRequest,
    CollectGarbageRequest,
    CommitReply,
    CommitRequest,
    NodeCommitRequest,
    OutcomeReply,
    RaiseMarkReply,
    RaiseMarkRequest,
    ReadRequest,
    RefreshReply,
    RefreshRequest,
    RefuseRequest,
    Reply,
    Request,
    ScanRequest,
    TransferLeaseReply,
    TransferLeaseRequest,
    VouchReply,
    VouchRequest,
)
from dsdb.scheduler import turn
from dsdb.storage.errors import StorageError
from dsdb.storage.keys import Span
from dsdb.storage.mvcc import Intent, IntentsFoundError
from dsdb.storage.timestamp import MAX_TIMESTAMP, Timestamp, from_milliseconds
from dsdb.storage.versions import View
from dsdb.store.concurrency.latches import Latch
from dsdb.store.concurrency.waiter import Waiter
from dsdb.store.evaluation import evaluate, fenced_reads, validation
from dsdb.store.evaluation.changed_rows import RefreshedRows
from dsdb.store.evaluation.evaluate import Blocked, IntentConflict, LockConflict, Started, Starter
from dsdb.store.replica.read_fences import ReadFences
from dsdb.store.replica.replica import Replica
from dsdb.store.replica.write_admission import why_no_transfer
from dsdb.store.requests.change_reads import ChangeReads
from dsdb.store.requests.cold_requests import is_warm, lookups_of, run_read, warm
from dsdb.store.requests.column_refresh import ColumnRefresh
from dsdb.store.requests.follower_reads import FollowerReads
from dsdb.store.requests.intent_request_server import IntentRequestServer
from dsdb.store.requests.lock_request_server import LockRequestServer
from dsdb.store.requests.node_commits import NodeCommits, refuse_at_anchor
from dsdb.store.requests.removals import Removals
from dsdb.store.shared.context import StoreContext
from dsdb.store.shared.snapshot_scan import SnapshotScan
from dsdb.store.state.commands import CommitCommand, RaiseMarkCommand, RefuseCommand
from dsdb.store.transactions.cleanups import Cleanups
from dsdb.store.transactions.conflicts import IntentClearer

TRIED_ITEMS_MAX = 8
"""Keys or spans of a read that is tried without a task while the disk is slow."""
_READS = (ReadRequest, ScanRequest)
_SERVED_AT_ONCE = (ReadRequest, LockedReadRequest, ScanRequest, UnlockRequest, KeepLocksRequest, RefreshRequest)
READ_TS_AGE_MAX = from_milliseconds(100)
"""A commit at an older read timestamp would make its rows seem older than they are."""


class RequestServer:
    """One for each store."""

    def __init__(self, context: StoreContext, replicas: dict[RangeId, Replica], fences: ReadFences) -> None:
        self._context, self._fences, self._disk = context, fences, context.disk_reads
        self._replicas = replicas
        self._clearer = IntentClearer(context)
        self._lock_requests = LockRequestServer(context, self._clearer, self.fresh, self.replica)
        self._follower_reads = FollowerReads(context, self._clearer, self._retry_blocked)
        self.column_refresh = ColumnRefresh(context, replicas)
        self.cleanups = Cleanups(context)
        node_commits = NodeCommits(context, self.replica, self._clearer, self.cleanups, self.fresh)
        intent_requests = IntentRequestServer(context, self._clearer, self.cleanups)
        intents, removals = intent_requests.handlers, Removals(context)
        self._starters: dict[type, Starter] = {
            CommitRequest: self._start_commit,
            NodeCommitRequest: node_commits.start,
            **intent_requests.starters,
        }
        self.handlers: dict[type, Callable[[Replica, Any], Awaitable[Reply]]] = {
            ReadRequest: self._read,
            ScanRequest: self._scan,
            CommitRequest: self._lock_requests.after_locks(self._commit),
            NodeCommitRequest: node_commits.serve,
            RefreshRequest: self._refresh,
            RefuseRequest: self._refuse,
            RaiseMarkRequest: self._raise_mark,
            TransferLeaseRequest: self._transfer,
            ChangesRequest: ChangeReads(context, self._clearer).serve,
            VouchRequest: self._follower_reads.serve,
            ClearSpanRequest: removals.clear_span,
            CollectGarbageRequest: removals.collect_garbage,
            **intents,
            PrewriteRequest: self._lock_requests.after_locks(intents[PrewriteRequest]),
            StageRequest: self._lock_requests.after_locks(intents[StageRequest]),
            **self._lock_requests.handlers,
        }
        """Handlers by request type.  `Store` adds those for requests that describe or change ranges."""

    def replica(self, range_id: RangeId, request: Request | None = None) -> Replica:
        """Return the replica of a range, and add the keys of a request to its load sample.  Raises RangeNotFound."""
        replica = self._replicas.get(range_id)
        if replica is None:
            raise KvError(RangeNotFound(range_id))
        replica.requests += 1
        self._context.requests += 1
        if replica.load is None:
            self._context.to_measure.add(range_id)
        if replica.sample is not None and request is not None:
            replica.sample.note(request)
        return replica

    def try_serve(self, request: Request) -> Reply | None:
        """Do as `try_start`, but propose nothing."""
        return None if type(request) in self._starters else cast(Reply | None, self.try_start(request))

    def try_start(self, request: Request) -> Started:
        """Serve a read, or propose a small write, if nothing has to be waited for.  Return None if it needs `serve`.  Raises KvError."""
        start = self._starters.get(type(request))
        if start is None and not isinstance(request, _SERVED_AT_ONCE):
            return None
        if self._disk.is_slow and self._disk.guard.loaded is None:
            if isinstance(request, _READS):
                return self._try_cold_read(request)
            if not is_warm(self._context, lookups_of(request)):
                return None
        replica = self.replica(request.range_id)
        started: Started = None
        try:
            if replica.first_lease_due:
                pass  # `serve` waits for it
            elif start is not None:
                started = start(replica, request) if replica.low_water_term == replica.lease_term != 0 else None
            elif isinstance(request, _READS) and request.known_ts and (fenced := fenced_reads.serve(replica, request, self._fences)):
                started = fenced
            elif isinstance(request, ReadRequest):
                ts = self._context.timestamps.fresh_nowait() if request.ts is None else request.ts
                started = None if ts is None else evaluate.read(replica, request, ts)
            elif isinstance(request, LockedReadRequest):
                started = self._lock_requests.try_read(replica, request)
            elif isinstance(request, ScanRequest):
                ts = self._scan_ts(request)
                started = None if ts is None else evaluate.scan(replica, request, ts)
            elif isinstance(request, (UnlockRequest, KeepLocksRequest)):
                started = self._lock_requests.serve_at_once(replica, request)
            elif isinstance(request, RefreshRequest) and len(request.spans) <= validation.SLICE_SPANS and _has_only_keys(request):
                validation.refresh(replica, request.unchanged(), request.attempt, request.high)
                started = RefreshReply()
        except (Blocked, IntentConflict, LockConflict):
            pass
        except StorageError as error:
            raise self._context.on_unreadable(request.range_id, error) from error
        if started is None:
            replica.requests -= 1  # `serve` counts it again
        elif replica.sample is not None:
            replica.sample.note(request)
        return started

    def _try_cold_read(self, request: ReadRequest | ScanRequest) -> Started:
        """Serve a read unless it needs the slow disk."""
        # One of many keys will miss.  But `serve` gives no fenced replies.
        is_large = len(request.keys if isinstance(request, ReadRequest) else request.more) > TRIED_ITEMS_MAX
        return None if is_large and not request.known_ts else self._disk.if_cached(partial(self.try_start, request), request)

    async def serve(self, request: Request) -> Reply:
        """Serve any request.  Raises KvError."""
        if self._disk.is_slow and (replica := self._replicas.get(request.range_id)) is not None and replica.lease_term:
            await warm(self._context, lookups_of(request))
        replica, handle = self.replica(request.range_id, request), self.handlers[type(request)]
        if replica.first_lease_due:
            await replica.wait_first_lease()
            return await self.serve(request)
        return await handle(replica, request)

    def _scan_ts(self, request: ScanRequest) -> Timestamp | None:
        """Return the timestamp of a scan, or None if it must be fetched from the oracle.

        A scan without an attempt needs no newly issued timestamp, because no transaction writes at the timestamp of such a scan.  So the
        settings that nodes read every few seconds cause no writes and no closed timestamps in an idle cluster.
        """
        if request.ts is not None:
            return request.ts
        timestamps = self._context.timestamps
        return timestamps.newest_nowait() if request.attempt is None else timestamps.fresh_nowait()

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

    # ---- Reads ----

    async def _retry_blocked(
        self, replica: Replica, attempt: Callable[..., Reply], request: ReadRequest | ScanRequest | None = None
    ) -> Reply:
        """Evaluate a read, and repeat it after each wait for a latch, for foreign intents or for the disk.  request: for `attempt`."""
        until = 0.0
        while True:
            met = None
            try:
                if request is None:
                    return attempt()
                return await run_read(self._disk, request, attempt) if self._disk.is_slow else attempt(request)
            except Blocked as blocked:
                await replica.wait_applied(blocked.latch)
            except IntentConflict as error:
                met = error
            if met is not None:
                until = until or self._clearer.deadline()
                await self._clearer.clear(replica, met, Pusher(met.ts), until)

    async def _read(self, replica: Replica, request: ReadRequest) -> Reply:
        ts = await self.fresh() if request.ts is None else request.ts
        return await self._retry_blocked(replica, lambda asked: evaluate.read(replica, asked, ts), request)

    async def _scan(self, replica: Replica, request: ScanRequest) -> Reply:
        ts = self._scan_ts(request)
        if ts is None:
            ts = await self.fresh()
        return await self._retry_blocked(replica, lambda asked: evaluate.scan(replica, asked, ts), request)

    async def scan_follower(
        self, range_id: RangeId, span: Span, ts: Timestamp, attempt: AttemptId | None, vouch: VouchReply
    ) -> SnapshotScan:
        """Open a scan of a span on this replica after its leaseholder has vouched for it (rule 34).  Raises KvError."""
        replica = self.replica(range_id)
        return self._open_scan(replica, span, await self._follower_reads.view(replica, span, ts, attempt, vouch))

    async def scan_snapshot(
        self, range_id: RangeId, span: Span, ts: Timestamp, attempt: AttemptId | None, *, any_replica: bool = False
    ) -> SnapshotScan:
        """Open a scan of a span at `ts`, after waiting for earlier writes.  Raises KvError."""
        until = 0.0
        while True:
            replica = self.replica(range_id)
            if replica.sample is not None:
                replica.sample.note_span(span)
            if any_replica and replica.serves_past_read(ts):
                evaluate.check_span_read(replica, span, ts, is_past=True)
                return self._open_scan(replica, span, View(ts))
            try:
                return self.scan_snapshot_nowait(replica, span, ts, attempt)
            except Blocked as blocked:
                await replica.wait_applied(blocked.latch)
                continue
            except IntentConflict as error:
                met = error
            until = until or self._clearer.deadline()
            await self._clearer.clear(replica, met, Pusher(met.ts), until)

    def scan_snapshot_nowait(self, replica: Replica, span: Span, ts: Timestamp, attempt: AttemptId | None) -> SnapshotScan:
        """Open a scan of a span at `ts`.  Raises Blocked, IntentConflict, KvError."""
        evaluate.check_span_read(replica, span, ts)
        view = View(ts, attempt, dict(replica.passable), dict(replica.committed))
        try:
            replica.machine.provisional.check_span_read(span, view)
        except IntentsFoundError as error:
            raise IntentConflict(error.intents, ts, is_write=False, is_read=True, sees_blocks=True) from None
        replica.cache.note_span(span, ts, attempt)
        return self._open_scan(replica, span, view)

    def _open_scan(self, replica: Replica, span: Span, view: View) -> SnapshotScan:
        scan = self._context.open_scan(span, view, evaluate.intents_seen_by(replica, view, span), has_blocks=replica.has_blocks)
        scan.has_references = any(map(span.overlaps, replica.machine.state.large_indexes))
        scan.on_unreadable = partial(self._context.on_unreadable, replica.range_id)
        scan.on_tables = partial(self.column_refresh.note, replica.range_id, span)
        return scan

    async def clear_intents(self, range_id: RangeId, intents: list[tuple[bytes, Intent]], ts: Timestamp) -> None:
        """Resolve or push intents that stopped a `SnapshotScan` at `ts`.  Raises KvError."""
        replica = self.replica(range_id)
        replica.require_lease()
        await self._clearer.clear(replica, IntentConflict(intents, ts, is_write=False, is_read=True), Pusher(ts), self._clearer.deadline())

    async def _refresh(self, replica: Replica, request: RefreshRequest) -> Reply:
        # Each slice stands for itself, as a request of its own would.  A filtered request has one reply with all changed rows.
        while len(request.spans) > validation.SLICE_SPANS and not request.is_filtered:
            first, request = [
                msgspec.structs.replace(request, spans=request.spans[part], lows=request.lows[part])
                for part in (slice(validation.SLICE_SPANS), slice(validation.SLICE_SPANS, None))
            ]
            await self._refresh(replica, first)
            await turn(is_urgent=True)

        def attempt() -> Reply:
            validation.refresh(replica, request.unchanged(), request.attempt, request.high)
            return RefreshReply()

        if _has_only_keys(request):
            return await self._retry_blocked(replica, attempt)
        return await self._refresh_long_spans(replica, request)

    async def _refresh_long_spans(self, replica: Replica, request: RefreshRequest) -> Reply:
        """Refresh long spans from an engine snapshot, with pauses for other tasks.

        The spans are first recorded as read, so no write at or below the timestamp can follow.
        """
        rest, changed, until = request.unchanged(), RefreshedRows(), 0.0
        terms = replica, rest, request.attempt, request.high
        while rest:
            try:
                validation.record(*terms)
                with closing(validation.search_snapshot(*terms, changed if request.is_filtered else None)) as steps:
                    for _ in steps:
                        await turn(is_urgent=True)
            except Blocked as blocked:
                await replica.wait_applied(blocked.latch)
            except IntentConflict as met:
                until = until or self._clearer.deadline()
                await self._clearer.clear(replica, met, Pusher(request.high), until)
        return RefreshReply(tuple(changed.rows))

    # ---- Commits ----

    def _start_commit(self, replica: Replica, request: CommitRequest) -> Started:
        """Propose a small commit, if its timestamp needs no message and is not bumped.

        If the oracle is on another node, try the timestamp of recent reads (rule 6).
        """
        if len(request.writes) > evaluate.SLICE_WRITES or (request.reads and evaluate.spans_to_refresh(request)):
            return None
        keys, writes = evaluate.check_commit(request)
        replica.require_lease()
        if (recorded := evaluate.recorded_outcome(replica, request)) is not None:
            return recorded
        ts, timestamps = request.ts, self._context.timestamps
        if ts is None:
            ts = timestamps.fresh_nowait()
        if ts is None and request.read_ts is not None and timestamps.latest - request.read_ts < READ_TS_AGE_MAX:
            ts = request.read_ts
        latch = None if ts is None else replica.latches.acquire_nowait(keys, request.reads)
        if ts is None or latch is None:
            return None
        waiter = None
        try:
            decided = evaluate.evaluate_commit(replica, request, keys, writes, ts)
            if isinstance(decided, CommitCommand):
                waiter = _propose_commit(replica, decided, latch)
                return waiter
            return None if isinstance(decided, BumpReply) and not request.has_other_reads else decided
        except KvError as error:
            if isinstance(error.detail, Conflict):
                replica.locks.release(request.attempt, self._context.clock.now())
            raise
        finally:
            if waiter is None:
                replica.latches.release(latch)

    async def _commit(self, replica: Replica, request: CommitRequest) -> Reply:
        """Commit, at the timestamp of the reads if they cover long spans and no write there was bumped.

        Such a commit needs no refresh.  Otherwise steady writes to a table would fail each attempt of a statement that scans it.
        """
        read_ts = request.read_ts
        if request.ts is None and read_ts is not None and evaluate.spans_to_refresh(request):
            if read_ts <= replica.closed_here:
                self._context.late_commits.note(read_ts, self._context.timestamps.latest, self._context.clock.now())
            # If others have read there since, save the work of a first try.
            elif not replica.cache.bound(sorted([write.key for write in request.writes]), read_ts, request.attempt):
                early = msgspec.structs.replace(request, ts=read_ts, reads=(), has_other_reads=True)
                reply = await self._commit_writes(replica, early)
                if not isinstance(reply, BumpReply):
                    return reply
        return await self._commit_writes(replica, request)

    async def _commit_writes(self, replica: Replica, request: CommitRequest) -> Reply:
        keys, writes = evaluate.check_commit(request)
        ts = request.ts
        until = 0.0
        while True:
            try:
                return await self._commit_at(replica, request, keys, writes, ts)
            except IntentConflict as error:
                met = error
            except KvError as error:
                if isinstance(error.detail, Conflict):
                    replica.locks.release(request.attempt, self._context.clock.now())
                raise
            # Intents in the spans it read were pushed above this timestamp, so keep it.  Cleared intents on its written keys may have left
            # newer versions, so start from the requested timestamp.
            ts = request.ts if met.is_write else met.ts
            until = until or self._clearer.deadline()
            pusher = Pusher(request.start_ts or request.first_ts, request.attempt)
            await self._clearer.clear(replica, met, pusher, until)

    async def _commit_at(
        self, replica: Replica, request: CommitRequest, keys: tuple[bytes, ...], writes: tuple[Any, ...], ts: Timestamp | None
    ) -> Reply:
        """Commit at a timestamp, or at one that the leaseholder takes if None.  Raises IntentConflict, KvError."""
        replica.require_lease()
        if replica.low_water_term != replica.lease_term:
            await replica.wait_low_water()
        recorded = evaluate.recorded_outcome(replica, request)
        if recorded is not None:
            return recorded
        latch = replica.latches.acquire(keys, (), request.reads)
        is_proposed = False
        try:
            if not latch.is_granted:
                if not request.has_other_reads and replica.latches.is_fenced(latch):
                    ts = await self.fresh()  # the same round lifts the fence
                await replica.wait_latch(latch)
            decided = await self._evaluate_commit(replica, request, keys, writes, ts)
            if not isinstance(decided, CommitCommand):
                return decided
            waiter = _propose_commit(replica, decided, latch)
            is_proposed = True
        finally:
            if not is_proposed:
                replica.latches.release(latch)
        return await waiter.wait()

    async def _evaluate_commit(
        self, replica: Replica, request: CommitRequest, keys: tuple[bytes, ...], writes: tuple[Any, ...], ts: Timestamp | None
    ) -> CommitCommand | CommitReply | BumpReply:
        """Evaluate at the requested timestamp; if the leaseholder may choose it, retry bumped commits at fresh ones (rule 8c)."""
        lookup = None
        if len(writes) > evaluate.SLICE_WRITES:
            recorded = evaluate.recorded_outcome(replica, request)
            if recorded is not None:
                return recorded
            lookup = await self._look_up(replica, keys, writes)
        if request.reads and evaluate.spans_to_refresh(request):
            lookup = await self._find_changes(replica, request, ts, lookup or evaluate.CommitLookup(replica.lease_term))
        if ts is None:
            ts = self._context.timestamps.fresh_nowait()
            if ts is None:
                ts = await self.fresh()
        for _ in range(self._context.config.fresh_timestamps_max):
            decided = evaluate.evaluate_commit(replica, request, keys, writes, ts, lookup)
            if request.has_other_reads or not isinstance(decided, BumpReply):
                return decided
            ts = await self.fresh()
        return decided

    async def _look_up(self, replica: Replica, keys: tuple[bytes, ...], writes: tuple[Any, ...]) -> evaluate.CommitLookup:
        """Look up the newest versions of a large commit's keys, with pauses for other tasks."""
        lookup = evaluate.CommitLookup(replica.lease_term)
        for begin in range(0, len(keys), evaluate.SLICE_KEYS):
            end = begin + evaluate.SLICE_KEYS
            lookup = evaluate.look_up(replica, keys[begin:end], writes[begin:end], lookup)
            await turn(is_urgent=True)
        return lookup

    async def _find_changes(
        self, replica: Replica, request: CommitRequest, ts: Timestamp | None, lookup: evaluate.CommitLookup
    ) -> evaluate.CommitLookup:
        """Search the spans that a commit read for changes, with pauses for other tasks.  Evaluation reports any that it finds.

        Without a timestamp it searches up to the newest version.  If it meets intents then, it takes a timestamp above which to push them.
        Raises IntentConflict.
        """
        assert request.read_ts is not None
        high = MAX_TIMESTAMP if ts is None else ts
        evaluate.require_current(replica, lookup)
        unchanged = [(span, request.read_ts) for span in request.reads]
        try:
            with closing(validation.search_snapshot(replica, unchanged, request.attempt, high)) as steps:
                for _ in filter(None, steps):
                    await turn(is_urgent=True)
                    evaluate.require_current(replica, lookup)
        except IntentConflict as met:
            met.ts = ts or await self.fresh()
            raise
        except KvError as error:
            if isinstance(error.detail, Conflict):
                return lookup
            raise
        return msgspec.structs.replace(lookup, unchanged_to=high)

    async def _refuse(self, replica: Replica, request: RefuseRequest) -> Reply:
        if request.anchor is not None:
            return await refuse_at_anchor(replica, request, request.anchor)
        replica.require_lease()
        outcome = replica.machine.outcomes.get(request.attempt)
        if outcome is not None:
            return OutcomeReply(outcome.ts)
        return await replica.propose(RefuseCommand(replica.lease_term, request.attempt, request.first_ts), None).wait()

    # ---- The rest ----

    async def _raise_mark(self, replica: Replica, request: RaiseMarkRequest) -> Reply:
        replica.require_lease()
        if replica.range_id != SYSTEM_RANGE:
            raise KvError(InvalidRequest(f"range {replica.range_id} has no oracle mark"))
        if request.mark <= replica.machine.state.mark:
            return RaiseMarkReply(replica.machine.state.mark, replica.machine.state.oracle_starts)
        return await replica.propose(RaiseMarkCommand(replica.lease_term, request.mark, request.start), None).wait()

    async def _transfer(self, replica: Replica, request: TransferLeaseRequest) -> Reply:
        replica.require_lease()
        target = replica.descriptor.replica_on(request.to)
        if target is None:
            raise KvError(InvalidRequest(f"range {replica.range_id} has no replica on store {request.to}"))
        if (why := why_no_transfer(self._context, request.to)) is not None:
            raise KvError(Unavailable(f"range {replica.range_id} cannot be handed over {why}"))
        if target.replica_id != replica.replica_id:
            context = self._context
            is_splitting = context.clock.now() < context.split_at + context.config.split_rest_s
            if is_splitting and context.tasks.traffic.is_steady and not context.is_stopping:
                raise KvError(Unavailable(f"range {replica.range_id} cannot be handed over while ranges are being split"))
            # From now on the Raft core reports no lease.
            replica.recheck_lease()
            if not replica.raft.transfer_leadership(target.replica_id):
                raise KvError(InvalidRequest(f"replica {target.replica_id} of range {replica.range_id} cannot lead"))
            self._context.on_transfer(replica, request.to)
            replica.mark_dirty()
        return TransferLeaseReply()


def _propose_commit(replica: Replica, command: CommitCommand, latch: Latch) -> Waiter[Reply]:
    """Propose an evaluated commit.  From then on reads wait for its writes, and writes no longer wait for its reads.  Raises KvError."""
    waiter = replica.propose(command, latch)
    latch.evaluated_ts = command.ts
    replica.latches.end_reads(latch)
    return waiter


def _has_only_keys(request: RefreshRequest) -> bool:
    return all(span.end == span.start + b"\x00" for span in request.spans)
