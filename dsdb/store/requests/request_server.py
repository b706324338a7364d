"""Finds the replica and the operation for each request, and gives that to the driver (`transactions/driver`).

    try_start ─▶ a reply, or a proposal that will bring it: most requests need no task
        └─ None ─▶ serve, in a task: the same operation, which may now wait

Invariants:
- Both run the same evaluation, so `try_start` is only an optimisation.
"""

from collections.abc import Callable, Coroutine
from contextlib import closing
from functools import partial
from typing import Any, cast

import msgspec

from dsdb.kv.change_requests import ChangesRequest
from dsdb.kv.errors import Conflict, InvalidRequest, KvError, RangeNotFound, Unavailable
from dsdb.kv.ids import SYSTEM_RANGE, RangeId
from dsdb.kv.intent_requests import Pusher
from dsdb.kv.lock_requests import KeepLocksRequest, LockedReadRequest, UnlockRequest, mode_of_write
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
    RefreshRequest,
    RefuseRequest,
    Reply,
    Request,
    ScanRequest,
    TransferLeaseReply,
    TransferLeaseRequest,
    VouchRequest,
)
from dsdb.scheduler import turn
from dsdb.storage.timestamp import MAX_TIMESTAMP, Timestamp, from_milliseconds
from dsdb.store.concurrency.latches import Latch
from dsdb.store.concurrency.lock_table import LockClaim
from dsdb.store.concurrency.waiter import Waiter
from dsdb.store.evaluation import evaluate, validation
from dsdb.store.evaluation.obstacles import IntentConflict, Obstacle
from dsdb.store.evaluation.operation import Evaluated, Operation, Started, Unlatched
from dsdb.store.replica.read_fences import ReadFences
from dsdb.store.replica.replica import Replica
from dsdb.store.replica.write_admission import why_no_transfer
from dsdb.store.requests import locks, reads
from dsdb.store.requests.change_reads import ChangeReads
from dsdb.store.requests.cold_requests import is_warm, lookups_of, warm
from dsdb.store.requests.column_refresh import ColumnRefresh
from dsdb.store.requests.intent_request_server import IntentRequestServer
from dsdb.store.requests.node_commits import NodeCommits, refuse_at_anchor
from dsdb.store.requests.removals import Removals
from dsdb.store.requests.snapshot_scans import SnapshotScans
from dsdb.store.shared.context import StoreContext
from dsdb.store.state.commands import CommitCommand, RaiseMarkCommand, RefuseCommand
from dsdb.store.transactions.driver import Driver

TRIED_ITEMS_MAX = 8
"""Keys or spans of a read that is tried without a task while the disk is slow."""
_READS = (ReadRequest, ScanRequest)
READ_TS_AGE_MAX = from_milliseconds(100)
"""A commit at an older read timestamp would make its rows seem older than they are."""


class RequestServer:
    """One for each store."""

    def __init__(self, context: StoreContext, replicas: dict[RangeId, Replica], fences: ReadFences) -> None:
        self._context, self._replicas, self._disk = context, replicas, context.disk_reads
        self.driver = driver = Driver(context)
        self.column_refresh = ColumnRefresh(context, replicas)
        self.scans = SnapshotScans(context, driver, self.column_refresh)
        intents, removals = IntentRequestServer(context, driver), Removals(context, driver)
        node_commits = NodeCommits(context, self.replica, driver.clearer, driver.cleanups, driver.fresh)
        self._reads: dict[type, Callable[[Replica, Any], Operation[Reply]]] = {
            **dict.fromkeys(_READS, partial(reads.Read, fences=fences)),
            RefreshRequest: partial(reads.refresh, driver),
            LockedReadRequest: partial(locks.LockedRead, replica_of=self.replica),
            UnlockRequest: locks.Unlock,
            KeepLocksRequest: locks.KeepLocks,
        }
        """The operations that propose nothing."""
        self._operations: dict[type, Callable[[Replica, Any], Operation[Reply]]] = {
            **self._reads,
            **intents.operations,
            CommitRequest: partial(_FormerCommit, start=self._start_commit, serve=self._commit),
            NodeCommitRequest: partial(_FormerCommit, start=node_commits.start, serve=lambda *asked: node_commits.serve(*asked[:2])),
        }
        """Request type → makes its operation.  That has no effect, and may raise KvError."""
        self.handlers: dict[type, Callable[[Replica, Any], Coroutine[Any, Any, Reply]]] = {
            **intents.handlers,
            RefuseRequest: self._refuse,
            RaiseMarkRequest: self._raise_mark,
            TransferLeaseRequest: self._transfer,
            ChangesRequest: ChangeReads(context).serve,
            VouchRequest: self.scans.serve_read_index,
            ClearSpanRequest: removals.clear_span,
            CollectGarbageRequest: removals.collect_garbage,
        }
        """Evaluations of long or rare requests, which always get a task.  `Store` adds those that describe or change ranges."""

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
        return cast(Reply | None, self.try_start(request)) if type(request) in self._reads else None

    def try_start(self, request: Request) -> Started:
        """Serve a read, or propose a small write, if nothing has to be waited for.  Return None if it needs `serve`.  Raises KvError."""
        if (make := self._operations.get(type(request))) is None:
            return None
        if self._disk.is_slow and self._disk.guard.loaded is None:
            if isinstance(request, _READS):
                return self._try_cold_read(request)
            if not is_warm(self._context, lookups_of(request)):
                return None
        replica = self.replica(request.range_id)
        started = None if replica.first_lease_due else self.driver.start(make(replica, request))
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
        replica = self.replica(request.range_id, request)
        if replica.first_lease_due:
            await replica.wait_first_lease()
            return await self.serve(request)
        if (make := self._operations.get(type(request))) is not None:
            return await self.driver.run(make(replica, request))
        return await self.driver.run(Unlatched[Reply](replica, partial(self.handlers[type(request)], replica, request)))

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

    async def _commit(self, replica: Replica, request: CommitRequest, ts: Timestamp | None) -> Reply:
        """Commit, at the timestamp of the reads if they cover long spans and no write there was bumped.

        Such a commit needs no refresh.  Otherwise steady writes to a table would fail each attempt of a statement that scans it.
        """
        read_ts = request.read_ts
        if ts is None and read_ts is not None and evaluate.spans_to_refresh(request):
            if read_ts <= replica.closed_here:
                self._context.late_commits.note(read_ts, self._context.timestamps.latest, self._context.clock.now())
            # If others have read there since, save the work of a first try.
            elif not replica.cache.bound(sorted([write.key for write in request.writes]), read_ts, request.attempt):
                early = msgspec.structs.replace(request, ts=read_ts, reads=(), has_other_reads=True)
                reply = await self._commit_writes(replica, early, read_ts)
                if not isinstance(reply, BumpReply):
                    return reply
        return await self._commit_writes(replica, request, ts)

    async def _commit_writes(self, replica: Replica, request: CommitRequest, ts: Timestamp | None) -> Reply:
        try:
            return await self._commit_at(replica, request, *evaluate.check_commit(request), ts)
        except KvError as error:
            if isinstance(error.detail, Conflict):
                replica.locks.release(request.attempt, self._context.clock.now())
            raise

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
                    ts = await self.driver.fresh()  # the same round lifts the fence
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
                ts = await self.driver.fresh()
        for _ in range(self._context.config.fresh_timestamps_max):
            decided = evaluate.evaluate_commit(replica, request, keys, writes, ts, lookup)
            if request.has_other_reads or not isinstance(decided, BumpReply):
                return decided
            ts = await self.driver.fresh()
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
            met.ts = ts or await self.driver.fresh()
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


class _FormerCommit(Operation[Reply]):
    """Runs a commit that takes its latches itself."""

    request: Any
    start: Callable[[Replica, Any], Started]
    serve: Callable[..., Coroutine[Any, Any, Reply]]

    def evaluate(self) -> Evaluated[Reply]:
        if self.has_task:
            return self.serve(self.replica, self.request, self.ts or self.request.ts)
        self.require_low_water()
        if (started := self.start(self.replica, self.request)) is None:
            raise Obstacle
        return started

    def pusher(self, met: IntentConflict) -> Pusher:
        return Pusher(self.request.start_ts or self.request.first_ts, self.request.attempt)

    def write_claim(self) -> LockClaim | None:
        if not isinstance(request := self.request, CommitRequest):
            return None
        keys, writes = evaluate.check_commit(request)
        return LockClaim(
            request.attempt, request.start_ts or request.read_ts or request.first_ts, keys, [mode_of_write(each.value) for each in writes]
        )
