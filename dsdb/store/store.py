"""The store: the public class, which creates the parts and connects them.

    Store ─┬─ RequestServer                 (`requests/request_server`, `transactions/driver`)
           ├─ RaftLoop  write, sync, apply  (`raft_loop/loop`, `state/state_machine`)
           ├─ Ticker    ticks and support   (`leases/ticker`, `shared/liveness`)
           ├─ RangeSplitter, MembershipChanges, SnapshotSender, SnapshotReceiver: ranges change and move
           └─ Replica × n

Invariants:
- A store has one engine, whose identity is checked before anything else is read.
- The replicas of a store never overlap.
- `serve` never hangs: it answers or raises KvError within the limits of `StoreConfig`.
"""

import logging
import random
import sys
from collections.abc import AsyncIterator, Callable, Sequence
from typing import NoReturn

import trio

from dsdb.env import beats
from dsdb.env.clock import Clock
from dsdb.env.disk import Offload
from dsdb.env.tasks import BackgroundTasks
from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.errors import AmbiguousResult
from dsdb.kv.ids import SYSTEM_RANGE, AttemptId, RangeId, StoreId
from dsdb.kv.requests import ChangeReplicasRequest, DescribeRequest, Reply, Request, SplitRequest, VouchReply
from dsdb.large_imports import deferrable_imports
from dsdb.raft.messages import InstallSnapshot, ReplicaId
from dsdb.raft.ready import Ready, Role, RoleChange
from dsdb.storage.columnar.blocks.block import ROW_OBJECTS
from dsdb.storage.engine.port import Engine, WriteBatch
from dsdb.storage.errors import CorruptionError, DamagedFileError
from dsdb.storage.keys import Span
from dsdb.storage.mvcc import Intent
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp
from dsdb.store.concurrency.lock_table import LockEntry
from dsdb.store.concurrency.wait_graph import WaitGraph
from dsdb.store.identity import StoreIdentity, check_identity, create_store
from dsdb.store.leases.closed_timestamp_exchange import ClosedTimestampExchange
from dsdb.store.leases.intent_scanner import IntentScanner
from dsdb.store.leases.lock_handover import LockHandover
from dsdb.store.leases.low_water import LowWaterFetcher
from dsdb.store.leases.read_leases import ReadLeases
from dsdb.store.leases.ticker import PERIOD_BITS, Ticker
from dsdb.store.maintenance.consistency_check import ConsistencyChecker
from dsdb.store.maintenance.disk_reclaim import DiskReclaim
from dsdb.store.maintenance.folding import Folding
from dsdb.store.maintenance.quorum_recovery import QuorumRecovery
from dsdb.store.maintenance.replica_repair import ReplicaRepair
from dsdb.store.peer_inbox import Inbox
from dsdb.store.raft_loop.loop import LoopEvents, RaftLoop
from dsdb.store.range_changes.merge import RangeMerger
from dsdb.store.range_changes.replica_changes import MembershipChanges
from dsdb.store.range_changes.split import RangeSplitter
from dsdb.store.replica.leaseholder import count_held, list_locks
from dsdb.store.replica.read_latches import ReadLatches
from dsdb.store.replica.replica import Replica
from dsdb.store.reports.old_versions import OldVersions
from dsdb.store.reports.range_load import LoadMonitor
from dsdb.store.reports.replica_reports import ReplicaReporter, ReplicaStatus, status_of
from dsdb.store.requests.local_reads import LocalReads
from dsdb.store.requests.request_server import RequestServer
from dsdb.store.requests.speculative_reads import SpeculativeReads
from dsdb.store.shared.closed_timestamps import ClosedTimestampReceiver
from dsdb.store.shared.context import StoreContext
from dsdb.store.shared.disk_health import DiskState
from dsdb.store.shared.liveness import Liveness
from dsdb.store.shared.messages import SnapshotHeader, StoreFrame, TimestampSource, Transport, TxnPusher
from dsdb.store.shared.snapshot_scan import SnapshotScan
from dsdb.store.snapshots.receiver import SnapshotReceiver, finish_installations
from dsdb.store.snapshots.sender import SnapshotSender
from dsdb.store.state.commands import ChecksumCommand, MergeCommand, SplitCommand
from dsdb.store.state.merging import is_frozen
from dsdb.store.state.stored_state import (
    ReplicaKeys,
    clear_keys,
    clear_replica,
    note_cleared,
    own_replica_id,
    put_tombstone,
    range_ids,
    read_quarantined,
    read_replicated,
)
from dsdb.store.store_config import StoreConfig
from dsdb.store.transactions.abandoned_txns import AbandonedTxns

with deferrable_imports():
    from dsdb.store.requests.describe import describe

log = logging.getLogger("dsdb.store")


class Store(LoopEvents):
    """All replicas on one disk."""

    def __init__(
        self,
        *,
        engine: Engine,
        identity: StoreIdentity,
        config: StoreConfig,
        clock: Clock,
        random: random.Random,
        disk: Offload,
        transport: Transport,
        timestamps: TimestampSource,
        worker: Offload | None = None,
        alone_since: float | None = None,
        tasks: BackgroundTasks | None = None,
    ) -> None:
        """Load the replicas that the engine holds.  Raises CorruptionError, and StoreFormatError if the engine belongs to another store.

        alone_since: when all promises of this store's earlier run had ended; None: now.  tasks: the node's; None: new ones.
        """
        check_identity(engine, identity)
        self.identity, self.config = identity, config
        incarnation, since = random.getrandbits(PERIOD_BITS), clock.now() if alone_since is None else alone_since
        liveness = Liveness(now=since, incarnation=incarnation, duration_s=config.support_duration_s, drift_max=config.clock_drift_max)
        self._context = StoreContext(
            engine=engine,
            store_id=identity.store_id,
            config=config,
            clock=clock,
            chance=random,
            timestamps=timestamps,
            liveness=liveness,
            tasks=tasks or BackgroundTasks(clock),
        )
        self._replicas: dict[RangeId, Replica] = {}
        self._leaseholders: dict[RangeId, Replica] = {}
        """Replicas here whose lease has begun and, as far as this store knows, not ended; `holds_lease` tells for sure."""
        self.evict_tables = self._context.row_cache.evict_tables
        self._loop = RaftLoop(self._context, self._replicas, disk, transport, self)
        self._add_readers()
        self._context.closed_receiver = ClosedTimestampReceiver(self._refresh_closed)
        self.closed_timestamps = ClosedTimestampExchange(self._context, self._replicas, self._leaseholders, self._loop, incarnation)
        self._intent_scanner = IntentScanner(self._context)
        self.ticker = Ticker(self._context, self._replicas, self._loop, self.closed_timestamps)
        self._lock_handover = LockHandover(self._context, self._loop.outbox)
        self._serving = RequestServer(self._context, self._replicas, self.read_latches)
        self.abandoned_txns = AbandonedTxns(self._context, self._replicas, self._serving.driver)
        self._splitter = RangeSplitter(self._context, self._replicas, self._loop, self._serving.driver)
        self._sender = SnapshotSender(self._context, self._replicas, self._loop, transport)
        self._receiver = SnapshotReceiver(self._context, self._replicas, self._loop, self._on_installed)
        self.snapshot_rates, self.cluster_format = (self._sender.throttle, self._receiver.throttle), self._context.cluster_format
        self.changes = MembershipChanges(self._context, self._sender)
        self.recovering = QuorumRecovery(identity.node_id, self._context, self._replicas, self._loop)
        self._repairing = ReplicaRepair(self._context, self._replicas, self._loop, self.changes, self._sender)
        self._worker = disk if worker is None else worker
        self.consistency = ConsistencyChecker(self._context, self._replicas, self._leaseholders, self._loop, self._repairing, self._worker)
        self.folding = Folding(self._context, self._replicas, self._loop, self._worker)
        self._reclaim = DiskReclaim(self._context, self._replicas, self._loop)
        self.old_versions = OldVersions(self._context, self._leaseholders)
        self.loads = LoadMonitor(self._context, self._replicas)
        self.reports = ReplicaReporter(self._context, self._replicas, self._leaseholders, identity.created_ms)
        self._add_handlers(disk)
        self.merges = RangeMerger(self._context, self._replicas, disk, self._serving)
        self._inbox = self._make_inbox()
        self._low_waters = LowWaterFetcher(self._serving.driver.fresh, self._context)
        self._fatal: CorruptionError | None = None
        """The error with which the store must stop."""
        self._add_callbacks()
        self._load()

    def _add_readers(self) -> None:
        self.disk_reads = self._context.disk_reads
        self.shortcuts = self._context.shortcuts
        self.read_latches = ReadLatches(self._context)
        self.read_leases = ReadLeases(self._context, self._replicas, self._loop, self.read_latches)
        self.local_reads = LocalReads(self._context, self._replicas, self.read_latches, self.read_leases)
        self.speculative_reads = SpeculativeReads(self._context, self.local_reads.replica_at)
        self.descriptors_from = self._context.descriptors_from = self.local_reads.descriptors_from

    def _add_callbacks(self) -> None:
        self._descriptor_callbacks: list[Callable[[RangeDescriptor, bool], None]] = []
        self._lease_callbacks: list[Callable[[RangeId, bool], None]] = []
        self._is_draining, self.slowness, self.disk_health = False, self._context.slowness, self._context.disk_health
        self.ticker.lease_withdrawal.on_slowness.append(self._avoid_leases)
        self.leases_lost = 0
        """Leases that ended here other than by a transfer, a merge or the removal of the replica."""
        self.on_lease_lost: Callable[[RangeId], None] = lambda _: None
        """Called for each of these."""
        self.on_failover: Callable[[RangeId, StoreId], None] = lambda *_: None
        """Called when a replica here has replaced the leader on a store that had not handed the range over."""

    def _add_handlers(self, disk: Offload) -> None:
        self.try_serve, self.try_start = self._serving.try_serve, self._serving.try_start
        """Serve a request that needs no wait; None means that it needs `serve`.  A write is answered within `proposal_timeout_s`."""
        self._serving.handlers |= {SplitRequest: self._splitter.serve, ChangeReplicasRequest: self.changes.serve}
        self._serving.handlers[DescribeRequest] = lambda replica, request: describe(disk, replica, request)

    def _make_inbox(self) -> Inbox:
        parts = self._sender, self.consistency, self._repairing, self._lock_handover, self._splitter, self.read_leases
        return Inbox(
            self._context,
            self._replicas,
            self._loop,
            self.ticker,
            self.closed_timestamps,
            listeners=[part.receive for part in parts],
            keep_vote=self._splitter.keep_vote,
            halt=self._halt,
        )

    # ---- Creating and loading ----

    create = staticmethod(create_store)

    def _load(self) -> None:
        engine = self._context.engine
        finish_installations(engine, range_ids(engine))
        for range_id in range_ids(engine):
            state = read_replicated(engine, ReplicaKeys(range_id))
            if state is None:
                raise CorruptionError(f"range {range_id} has a replica without a descriptor")
            replica = Replica(self._context, own_replica_id(engine, state.descriptor, self.identity.store_id), state)
            if (damage := read_quarantined(engine, replica.keys)) is not None:
                self._repairing.on_loaded_damaged(replica, damage)
            self._add(replica)

    def _add(self, replica: Replica) -> None:
        self._replicas[replica.range_id] = replica
        self._context.to_clean_up.add(replica.range_id)
        self.local_reads.note_replica(replica)

    # ---- Running ----

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Run until cancelled.  Raises the error of a vital task when the store must stop.

        The tasks that persist and apply the Raft logs are vital: after an error there, memory and log may disagree.
        """
        self.ticker.begin(self._context.clock.now())
        tasks = self._context.tasks
        try:
            async with trio.open_nursery() as nursery:
                tasks.start_vital(nursery, "raft log", self._loop.run_flusher)
                tasks.start_vital(nursery, "raft steps", self._loop.run_stepper)
                tasks.start_vital(nursery, "raft ticks", self._run_ticks)
                tasks.start_vital(nursery, "raft batches", self._loop.append_batching.run)
                tasks.start_vital(nursery, "large raft commands", self._loop.pacing.run)
                tasks.start_soon(nursery, "low water of leases", self._low_waters.run)
                tasks.start_soon(nursery, "read latches", self.read_latches.run)
                tasks.start_soon(nursery, "read leases", self.read_leases.run)
                tasks.start_soon(nursery, "intents of ranges", self._intent_scanner.run)
                tasks.start_soon(nursery, "raft snapshots sent", self._sender.run)
                tasks.start_soon(nursery, "raft snapshots received", self._receiver.run)
                tasks.start_soon(nursery, "changes of replicas", self.changes.run)
                tasks.start_soon(nursery, "load of ranges", self.loads.run)
                tasks.start_soon(nursery, "folding", self.folding.run)
                tasks.start_soon(nursery, "merging", lambda: self._context.merges_ahead.run(self.folding.worker, self._loop.mark))
                # A new range waits for its cut, so this does not share the thread of folding, whose compactions take seconds.
                tasks.start_soon(nursery, "cuts of blocks", lambda: self._context.cuts_ahead.run(self._worker, self._loop.mark))
                tasks.start_soon(nursery, "disk space", self._reclaim.run)
                tasks.start_soon(nursery, "replica checks", self.consistency.run)
                tasks.start_soon(nursery, "replica repairs", self._repairing.run)
                tasks.start_soon(nursery, "node commits cleaned up", self._serving.driver.cleanups.run)
                tasks.start_soon(nursery, "rereading", self._serving.column_refresh.run)
                task_status.started()
        finally:
            self._loop.abandon()
            self.disk_reads.close()

    async def _run_ticks(self) -> NoReturn:
        while True:
            if (now := self._context.clock.now()) >= self.disk_reads.watch_at:
                self.disk_reads.watch(now)
            await beats.sleep(self.ticker.pause_s(now))
            if self._fatal is not None:
                raise self._fatal
            self.ticker.tick()

    # ---- From other stores ----

    def receive(self, frame: StoreFrame) -> None:
        """Process a frame from another store."""
        self._inbox.receive(frame)

    async def receive_snapshot(self, header: SnapshotHeader, chunks: AsyncIterator[bytes]) -> None:
        """Receive a part of a Raft snapshot; for the last part, return when it is installed.  Raises TransportError."""
        await self._receiver.receive(header, chunks)

    def _on_installed(self, replica: Replica) -> None:
        self._context.to_report.add(replica.range_id)
        self.ticker.invalidate_peers()
        self.on_descriptor(replica)

    # ---- Requests ----

    async def serve(self, request: Request) -> Reply:
        """Serve any request.  Raises KvError.  Cancelling it does not undo a command that was already proposed."""
        return await self._serving.serve(request)

    async def scan_snapshot(
        self,
        range_id: RangeId,
        span: Span,
        ts: Timestamp,
        attempt: AttemptId | None = None,
        *,
        any_replica: bool = False,
        read_index: VouchReply | None = None,
    ) -> SnapshotScan:
        """Open a frozen view of a span at `ts` for bulk reading, once pending writes below `ts` are applied.  Raises KvError.

        any_replica: read without the lease if the replica is resolved up to `ts`.  read_index: the leaseholder's permission to read here.
        """
        return await self._serving.scans.open(self._serving.replica(range_id), span, ts, attempt, any_replica, read_index)

    async def clear_intents(self, range_id: RangeId, intents: list[tuple[bytes, Intent]], ts: Timestamp) -> None:
        """Resolve intents that a `SnapshotScan` met, for reads at `ts`.  Then open a new view of the rest.  Raises KvError."""
        await self._serving.scans.clear_intents(self._serving.replica(range_id), intents, ts)

    def use_pusher(self, pusher: TxnPusher) -> None:
        """Set the resolver of other transactions' intents.  Until then, requests that meet such intents fail."""
        self._context.txn_pusher = pusher

    @property
    def waits(self) -> WaitGraph:
        """The waits at this node."""
        return self._context.waits

    def _halt(self, replica: Replica, error: Exception) -> None:
        """Stop a replica whose Raft core found a broken guarantee: two leaders in a term, or an acknowledged entry that was lost."""
        log.critical("range %d: replica %d is halted: %s", replica.range_id, replica.replica_id, error)
        replica.damage = f"the replica of range {replica.range_id} on store {self.identity.store_id} is halted: {error}"
        replica.is_halted = True
        replica.end_lease()
        self._repairing.announce(replica)
        if replica.is_leader:
            # Its followers would follow it for as long as this store lives.
            self._fatal = error if isinstance(error, DamagedFileError) else CorruptionError(replica.damage)

    # ---- Events of the Raft loop ----

    def on_role(self, replica: Replica, change: RoleChange) -> None:
        """Note a new role, term or leader."""
        self.ticker.on_role(replica, change)
        if change.role is Role.LEADER:
            log.info("range %d: replica %d leads in term %d", replica.range_id, replica.replica_id, change.term)
            if replica.damage is not None:
                self._repairing.hand_over_leadership(replica)
        elif replica.lease_term:
            log.info("range %d: replica %d no longer leads; term %d", replica.range_id, replica.replica_id, change.term)
            if replica.raft.handed_over_term != replica.lease_term:
                self.leases_lost += 1
                self.on_lease_lost(replica.range_id)
            replica.lease_term = 0
            replica.end_lease()
            self._notify_lease(replica, held=False)

    def on_lease_started(self, replica: Replica, term: int) -> None:
        """Fetch the low water of a new lease."""
        if not replica.is_leader or replica.raft.term != term or is_frozen(replica.machine.state):
            return
        if replica.lease_term != term and (deposed := replica.raft.deposed) in replica.stores and not replica.has_removed(deposed):
            self.on_failover(replica.range_id, replica.stores[deposed])
        if replica.start_lease(term):
            self._low_waters.want(replica, term)
        self._lock_handover.on_lease_started(replica)
        self._notify_lease(replica, held=True)

    def on_checksum(self, replica: Replica, command: ChecksumCommand) -> None:
        """Compute the checksum of a replica in its current state."""
        self.consistency.on_checksum(replica, command)

    def on_descriptor(self, replica: Replica) -> None:
        """Pass on a new applied descriptor."""
        self.local_reads.note_replica(replica)
        self._context.note_applied(replica.range_id)
        self.ticker.on_descriptor(replica)
        self.closed_timestamps.note_change(replica.range_id)
        if replica.has_served:
            replica.locks.clip(replica.descriptor.end_key, self._context.clock.now())
        for callback in self._descriptor_callbacks:
            callback(replica.descriptor, replica.is_leader)

    def on_split(self, replica: Replica, batch: WriteBatch, command: SplitCommand) -> Callable[[], None]:
        """Create the right side of a split."""
        right = self._splitter.put_right(replica, batch, command)
        was_leader, split_at = replica.is_leader, replica.machine.applied.index
        # A follower has no locks, and may already keep those that came with a transfer of the right side.
        if locks := self._lock_handover.locks_from(replica, command.right.start_key):
            self._lock_handover.keep(command.right.range_id, locks)

        def begin() -> None:
            if right is None:
                return
            state, intents = right
            made = Replica(self._context, replica.replica_id, state)
            made.split_from = (replica.range_id, split_at)
            made.machine.intents = intents
            self._add(made)
            now = self._context.split_at = self._context.clock.now()
            self.ticker.admit(made, now)
            if was_leader:
                for attempt in made.machine.records:
                    # Its heartbeats go to the right side now.  After a merge, the last one here would pass for a long silence (rule 68).
                    replica.txn_state.forget_gateway(attempt)
                # A round of heartbeats tells the followers at once that the split is committed; until then they lack the right side.
                replica.raft.read_index(b"split")
                self._loop.mark(replica.range_id)
                made.raft.campaign(is_new=True)
                made.first_lease_due = now + self.config.first_lease_wait_s
            self.loads.on_split(replica, made, command.right.start_key)
            for vote in (votes := self._splitter.take_votes(made.range_id)):
                made.raft.step(vote)
            if votes:
                # The election may be over.  Without asking, this replica would fall behind by a heartbeat with each split of a series.
                made.raft.seek_leader()
            self.on_descriptor(made)

        return begin

    def on_merge(self, replica: Replica, batch: WriteBatch, command: MergeCommand) -> list[Callable[[], None]] | None:
        """Delete the replicas of ranges that the merge ends.  Return None if this replica is to be removed instead."""
        ended = self.merges.ended_by(replica, command)
        return None if ended is None else [self.on_removed(other, batch) for other in ended]

    def on_merge_step(self, replica: Replica, term: int) -> None:
        """End the lease of a frozen range.  Begin that of a merged or unfrozen one anew, with a new low water."""
        replica.look_for_blocks()
        is_leader = replica.is_leader and replica.raft.term == term
        if is_frozen(replica.machine.state):
            if replica.lease_term:
                replica.lease_term = 0
                replica.end_lease()
                self._notify_lease(replica, held=False)
        elif is_leader:
            replica.low_water_term = 0
            self.on_lease_started(replica, term)

    def on_removed(self, replica: Replica, batch: WriteBatch) -> Callable[[], None]:
        """Delete a replica and its data from this store."""
        replica.is_destroyed = True
        replica.recheck_lease()
        clear_keys(batch, replica.descriptor.span)
        clear_replica(batch, replica.range_id)
        note_cleared(batch, replica.descriptor.span, replica.machine.applied.size_bytes)
        replica.log.note_freed(batch, replica.log.last_index())
        put_tombstone(batch, replica.range_id, ReplicaId(replica.replica_id + 1))

        def end() -> None:
            log.info("range %d: replica %d was removed from store %d", replica.range_id, replica.replica_id, self.identity.store_id)
            self._replicas.pop(replica.range_id, None)
            self.local_reads.note_replica(replica)
            self._context.to_report.add(replica.range_id)
            self._loop.forget(replica.range_id)
            self.ticker.forget(replica.range_id)
            replica.end_lease()
            replica.fail_pending(AmbiguousResult(f"the replica of range {replica.range_id} was removed"))
            if replica.lease_term:
                self._notify_lease(replica, held=False)

        return end

    def on_snapshot_switched(self, replica: Replica, batch: WriteBatch, ready: Ready) -> Callable[[], None]:
        """Put the switch to a received Raft snapshot into the batch."""
        self.local_reads.forget_replicas()
        incoming = replica.incoming
        ended = [] if incoming is None else self.merges.absorbed(incoming.header.descriptor)
        ends = [self.on_removed(other, batch) for other in ended]
        ends.append(self._receiver.switch(replica, batch, ready))

        def end_all() -> None:
            for end in ends:
                end()

        return end_all

    def on_snapshot_wanted(self, replica: Replica, message: InstallSnapshot) -> None:
        """Start to send a Raft snapshot."""
        self._sender.want(replica.range_id, message.to)

    def _refresh_closed(self, range_id: RangeId) -> None:
        if (replica := self._replicas.get(range_id)) is not None:
            replica.refresh_closed()

    def _notify_lease(self, replica: Replica, *, held: bool) -> None:
        range_id = replica.range_id
        if held:
            self._leaseholders[range_id] = replica
        else:
            self._leaseholders.pop(range_id, None)
        self.closed_timestamps.note_change(range_id)
        self._context.to_report.add(range_id)
        for callback in self._lease_callbacks:
            callback(range_id, held)

    def wake(self, range_ids: Sequence[RangeId]) -> None:
        """Wake some of these replicas before others that wait to be woken.  Call it again for the rest."""
        self.ticker.wake_some_soon(range_ids)

    def compare_descriptor(self, descriptor: RangeDescriptor) -> None:
        """Have the replica here ask whether it was removed, if a newer descriptor of its range does not name it.

        Replicas of ranges that were merged into the descriptor's range are removed at once.
        """
        self.ticker.inquire(descriptor)
        self.merges.remove_absorbed(descriptor)

    # ---- Views of replicas, which neither wait nor change one ----

    def holds_lease(self, range_id: RangeId) -> bool:
        """Return whether this store may serve a range at this moment."""
        replica = self._replicas.get(range_id)
        return replica is not None and replica.holds_lease(self._context.clock.now())

    def lease_term(self, range_id: RangeId) -> int | None:
        """Return the term of the lease that this store holds now, or None."""
        replica = self._replicas.get(range_id)
        return replica.lease_term if replica is not None and replica.lease_term and replica.holds_lease(self._context.clock.now()) else None

    def resolved_ts(self, range_id: RangeId) -> Timestamp:
        """Return the timestamp up to which the replica here is final (rule 23): it never falls.  MIN_TIMESTAMP without a replica."""
        replica = self._replicas.get(range_id)
        return MIN_TIMESTAMP if replica is None else replica.resolved_ts()

    def reads_past(self, range_id: RangeId, ts: Timestamp) -> bool:
        """Return whether the replica here can answer reads of the past at `ts`, with or without the lease."""
        replica = self._replicas.get(range_id)
        return replica is not None and replica.reads_past(ts)

    def leaseholder_hint(self, range_id: RangeId) -> StoreId | None:
        """Return the store that probably serves a range, if a replica here knows it."""
        replica = self._replicas.get(range_id)
        return None if replica is None else replica.leader_store

    def descriptor(self, range_id: RangeId) -> RangeDescriptor | None:
        """Return the applied descriptor of a replica here."""
        replica = self._replicas.get(range_id)
        return None if replica is None else replica.descriptor

    def descriptors(self) -> list[RangeDescriptor]:
        """Return the applied descriptors of all replicas here, by range id.  May be called from another thread."""
        return [replica.descriptor for _, replica in sorted(self._replicas.items())]

    def live_leaseholder_hint(self, range_id: RangeId) -> StoreId | None:
        """Return the store that probably serves a range; None also if it has been silent for as long as a promise lasts."""
        store_id = self.leaseholder_hint(range_id)
        is_live = store_id == self._context.store_id or (store_id is not None and self._context.liveness.promises(store_id))
        return store_id if is_live else None

    def locks(self, keys_max: int = sys.maxsize) -> list[tuple[RangeId, LockEntry]]:
        """Return the row locks held at this store's leaseholders (`list_locks`).  Times are those of the store's clock."""
        return list_locks(list(self._replicas.values()), keys_max)

    def range_status(self, range_id: RangeId) -> ReplicaStatus | None:
        """Return the state of a replica here."""
        return None if (replica := self._replicas.get(range_id)) is None else status_of(replica, self._context.clock.now())

    # ---- Hooks, and the state of the store ----

    def on_descriptor_applied(self, callback: Callable[[RangeDescriptor, bool], None]) -> None:
        """Call a function with every newly applied descriptor, and whether the replica here leads.  It must not block or raise."""
        self._descriptor_callbacks.append(callback)

    def on_lease_changed(self, callback: Callable[[RangeId, bool], None]) -> None:
        """Call a function with a range whose lease began (True) or ended (False) here.  It must not block or raise."""
        self._lease_callbacks.append(callback)

    def follower_read_ts(self) -> Timestamp:
        """Return a timestamp a few seconds old at which all replicas should be resolved; MIN_TIMESTAMP if none is known."""
        return self.closed_timestamps.follower_read_ts()

    def oracle_mark(self) -> Timestamp:
        """Return the applied high-water mark of the oracle.  Raises RangeNotFound if the system range has no replica here."""
        return self._serving.replica(SYSTEM_RANGE).machine.state.mark

    def is_live(self, store_id: StoreId) -> bool:
        """Return whether a store was live within the last promise: it supports this store or asked for support."""
        liveness = self._context.liveness
        return liveness.promises(store_id) or liveness.supported_until(store_id) > self._context.clock.now()

    @property
    def refuses_writes(self) -> bool:
        """Return whether the disk is full or hangs, or the engine is overloaded."""
        return self._context.disk_health.refuses_writes

    def announce_stop(self) -> None:
        """Tell other stores with all further frames that this node is about to end, so that they hand it no leases."""
        self._loop.outbox.is_stopping = self._context.is_stopping = True

    def set_draining(self, is_draining: bool) -> None:
        """Begin or cease to drain."""
        self._is_draining = is_draining
        self._avoid_leases()

    def _avoid_leases(self) -> None:
        """While this store drains or is slow, have other stores hand it no leases, and campaign after them."""
        avoids = self._is_draining or bool(self.slowness.cause)
        self.ticker.campaign_delay_s = self.config.support_duration_s if avoids else 0.0
        self._loop.outbox.is_stopping = avoids or self._context.is_stopping

    def stores_refusing_writes(self) -> dict[StoreId, DiskState]:
        """Return the stores that take no writes, with the causes: this one, and others by their last frames."""
        health = self._context.disk_health
        others = {store: health.peer_states.get(store, DiskState.UNREPORTED) for store in sorted(health.peers)}
        return {self.identity.store_id: health.state, **others} if self.refuses_writes else others

    @property
    def sync_times(self) -> tuple[int, float]:
        """Return the number of syncs of the Raft log, and their seconds."""
        return self._loop.syncs, self._loop.sync_s

    def cached_objects(self) -> int:
        """Return about how many Python objects the cached rows have."""
        return self._context.column_cache.objects + ROW_OBJECTS * len(self._context.row_cache)

    def statistics(self) -> dict[str, float]:
        """Return the metrics of the store and its engine.  May be called from another thread."""
        now = self._context.clock.now()
        replicas = list(self._replicas.values())
        return {
            "replicas": float(len(replicas)),
            "leases": float(sum(replica.holds_lease(now) for replica in replicas)),
            "refuses_writes": float(self.refuses_writes),
            "disk_at_reserve": float(bool(self.disk_health.space)),
            "slow": float(bool(self.slowness.cause)),
            "groups_awake": float(len(self._loop.awake)),
            "proposals_pending": float(sum(len(replica.pending) for replica in replicas)),
            "replicas_quarantined": float(self._repairing.quarantined),
            "replicas_repaired": float(self._repairing.repaired),
            "checks": float(self.consistency.checks),
            "check_mismatches": float(self.consistency.mismatches),
            "check_alarms": float(self.consistency.alarms),
            **self.folding.statistics(),
            **self._reclaim.statistics(),
            "spans_reread": float(self._serving.column_refresh.spans),
            **self._sender.statistics(self._receiver.throttle),
            "dead_spans": float(len(self._context.dead_spans)),
            "block_intents": float(sum(len(replica.machine.provisional) for replica in replicas)),
            "follower_reads": float(self._context.follower_reads),
            "read_lease_reads": float(self.read_leases.reads),
            "read_lease_revocations": float(self.read_leases.revocations),
            **count_held(replicas),
            "deadlocks": float(self._context.waits.deadlocks),
            "turns": float(self._loop.turns),
            "syncs": float(self._loop.syncs),
            **self._context.engine.statistics(),
        }
