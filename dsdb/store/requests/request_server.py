"""Finds the replica and the operation for each request, and gives that to the driver (`transactions/driver`).

    try_start ─▶ a reply, or a proposal that will bring it: most requests need no task
        └─ None ─▶ serve, in a task: the same operation, which may now wait

Invariants:
- Both run the same evaluation, so `try_start` is only an optimisation.
"""

from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any, cast

from dsdb.env import beats
from dsdb.kv.change_requests import ChangesRequest
from dsdb.kv.errors import InvalidRequest, KvError, RangeNotFound, Unavailable
from dsdb.kv.ids import SYSTEM_RANGE, RangeId
from dsdb.kv.lock_requests import KeepLocksRequest, LockedReadRequest, UnlockRequest
from dsdb.kv.requests import (
    ClearSpanRequest,
    CollectGarbageRequest,
    CommitRequest,
    NodeCommitRequest,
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
from dsdb.store.evaluation.operation import Operation, Started, Unlatched
from dsdb.store.replica.read_latches import ReadLatches
from dsdb.store.replica.replica import Replica
from dsdb.store.replica.write_admission import why_no_transfer
from dsdb.store.requests import commits, locks, reads
from dsdb.store.requests.change_reads import ChangeReads
from dsdb.store.requests.cold_requests import is_warm, lookups_of, warm
from dsdb.store.requests.column_refresh import ColumnRefresh
from dsdb.store.requests.intent_request_server import IntentRequestServer
from dsdb.store.requests.removals import Removals
from dsdb.store.requests.snapshot_scans import SnapshotScans
from dsdb.store.shared.context import StoreContext
from dsdb.store.state.commands import RaiseMarkCommand
from dsdb.store.transactions.driver import Driver

TRIED_ITEMS_MAX = 8
"""Keys or spans of a read that is tried without a task while the disk is slow."""
CATCH_UP_CHECKS, CATCH_UP_CHECK_S = 25, 0.01
"""How often, and at which interval, a transfer of a lease checks whether its target has caught up."""
_READS = (ReadRequest, ScanRequest)


class RequestServer:
    """One for each store."""

    def __init__(self, context: StoreContext, replicas: dict[RangeId, Replica], read_latches: ReadLatches) -> None:
        self._context, self._replicas, self._disk = context, replicas, context.disk_reads
        self.driver = driver = Driver(context)
        self.column_refresh = ColumnRefresh(context, replicas)
        self.scans = SnapshotScans(context, driver, self.column_refresh)
        intents, removals = IntentRequestServer(context, driver), Removals(context, driver)
        self._reads: dict[type, Callable[[Replica, Any], Operation[Reply]]] = {
            **dict.fromkeys(_READS, partial(reads.Read, read_latches=read_latches)),
            RefreshRequest: partial(reads.refresh, driver),
            LockedReadRequest: partial(locks.LockedRead, replica_of=self.replica),
            UnlockRequest: locks.Unlock,
            KeepLocksRequest: locks.KeepLocks,
        }
        """The operations that propose nothing."""
        self._operations: dict[type, Callable[[Replica, Any], Operation[Reply]]] = {
            **self._reads,
            **intents.operations,
            CommitRequest: partial(commits.range_commit, driver),
            NodeCommitRequest: partial(commits.node_commit, driver, self.replica),
            RefuseRequest: commits.refusal,
        }
        """Request type → makes its operation.  That has no effect, and may raise KvError."""
        self.handlers: dict[type, Callable[[Replica, Any], Coroutine[Any, Any, Reply]]] = {
            **intents.handlers,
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
        # One of many keys will miss.  But `serve` gives no latched replies.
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

    async def _raise_mark(self, replica: Replica, request: RaiseMarkRequest) -> Reply:
        replica.require_lease()
        if replica.range_id != SYSTEM_RANGE:
            raise KvError(InvalidRequest(f"range {replica.range_id} has no oracle mark"))
        if request.mark <= replica.machine.state.mark:
            return RaiseMarkReply(replica.machine.state.mark, replica.machine.state.oracle_starts)
        return await replica.propose(RaiseMarkCommand(replica.lease_term, request.mark, request.start), None).wait()

    async def _transfer(self, replica: Replica, request: TransferLeaseRequest) -> Reply:
        # A follower is behind for a moment after an election or a large command.  The range serves meanwhile.
        for _ in range(0 if self._context.is_stopping else CATCH_UP_CHECKS):
            if not replica.is_leader or request.to not in replica.stores_behind():
                break
            await beats.sleep(CATCH_UP_CHECK_S)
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
            if request.to in replica.stores_behind():
                raise KvError(Unavailable(f"range {replica.range_id} cannot be handed over while store {request.to} is behind"))
            if not replica.transfer_lease(target.replica_id):
                raise KvError(InvalidRequest(f"replica {target.replica_id} of range {replica.range_id} cannot lead"))
        return TransferLeaseReply()
