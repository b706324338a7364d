"""Node of the protocol simulator: the production classes below SQL, connected as in `dsdb.node.parts`, without RPC, SQL and jobs.

    Store, Issuer, OracleClient, Router, ConflictResolver, TxnCleaner, Janitor, LockHeartbeats, MetaWriter, TransactionFactory

A `Host` survives crashes.  Each start creates a new `SimNode`.  Killing it cancels its tasks.  A task that is shielded from the
cancellation ends at its next use of the clock, the disk or the network.
"""

import random
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, cast

import msgspec
import trio

from dsdb.coordinator import MetaWriter
from dsdb.coordinator.merge_protocol import RangeMerges
from dsdb.coordinator.splitter import Splitter
from dsdb.kv.descriptor import RangeDescriptor, ReplicaDescriptor
from dsdb.kv.errors import KvError
from dsdb.kv.ids import FIRST_TABLE_RANGE, SYSTEM_RANGE, NodeId, RangeId, StoreId
from dsdb.kv.requests import CollectGarbageRequest
from dsdb.node import parts
from dsdb.node.store_ports import DeferredTimestamps, SystemRange
from dsdb.oracle import ISSUE, Issuer, IssueReply, IssueRequest, OracleClient
from dsdb.raft.messages import HardState, Membership, ReplicaId
from dsdb.ranges import CHANGES_CALL, KV_CALL, Router
from dsdb.rpc import Peers
from dsdb.storage import mvcc
from dsdb.storage.datum import Kind
from dsdb.storage.encoding.row_arrow import LayoutColumn
from dsdb.storage.encoding.row_codec import RowLayout
from dsdb.storage.engine.memory import MemoryEngine
from dsdb.storage.errors import StorageError
from dsdb.storage.keys import KEY_MAX, KEY_MIN, SYSTEM_END, meta_key
from dsdb.storage.timestamp import Timestamp, from_milliseconds
from dsdb.store import SnapshotHeader, Store, StoreConfig, StoreFrame, StoreIdentity
from dsdb.store.identity import BOOTSTRAP_TS, write_identity
from dsdb.store.state.stored_state import INITIAL_INDEX, INITIAL_TERM, Applied, ReplicatedState, encode_descriptor, put_new_replica
from dsdb.txn import ConflictResolver, Janitor, LockHeartbeats, TransactionFactory, TxnCleaner, TxnCounters, attempt_ids
from dsdb.txn.locking.deadlocks import WAITS, DeadlockDetector
from tests.checkers.history import Violation
from tests.sim.disks import SimDisk
from tests.sim.protocol.protocol_network import HostDied, Network, Wire
from tests.sim.simulated_time import EventHeap, freezer

LAYOUT = RowLayout(layout_id=1, columns=(LayoutColumn(column_id=1, kind=Kind.BYTES),))
"""Layout of the rows that clients write."""


class HostClock:
    """A host's clock, with a random start.  It may run a little fast or slow, and its wall clock may jump."""

    def __init__(self, heap: EventHeap, chance: random.Random) -> None:
        self._heap = heap
        self._base_s = chance.random() * 1000
        self._since = 0.0
        self._rate = 1.0
        self.wall_jump_ms = 0

    def now(self) -> float:
        return self._base_s + (self._heap.now - self._since) * self._rate

    def drift(self, rate: float) -> None:
        """Change the rate of the clock.  1.0 is exact."""
        self._base_s, self._since, self._rate = self.now(), self._heap.now, rate

    def wall_ms(self) -> int:
        return 1_700_000_000_000 + int(self._heap.now * 1000) + self.wall_jump_ms


class _LifeClock:
    """A host's clock for one process.  It raises HostDied once the process is dead."""

    def __init__(self, node: "SimNode", clock: HostClock) -> None:
        self._node = node
        self._clock = clock

    def now(self) -> float:
        if self._node.is_dead:
            raise HostDied
        return self._clock.now()

    def wall_ms(self) -> int:
        return self._clock.wall_ms()


@dataclass
class Host:
    """A machine.  All but its node survives a crash."""

    node_id: int
    engine: MemoryEngine
    clock: HostClock
    disk: SimDisk
    worker: SimDisk
    """Folds rows and encodes blocks.  It has its own random source, so that it does not change the other choices of a seed."""
    node: "SimNode | None" = None
    """The running process, or None while the host is down."""
    founded: tuple[RangeDescriptor, ...] = ()
    """The initial ranges.  They tell a host without replicas where to send requests."""
    starts: int = 0
    died: trio.Event = field(default_factory=trio.Event)


class _Layouts:
    """Returns the one layout that all clients use."""

    async def layouts_of(self, database_id: int, table_id: int, index_id: int) -> Mapping[int, RowLayout]:
        return {LAYOUT.layout_id: LAYOUT}


class _NoEvents:
    """Ignores the events of the splitter."""

    def record(self, kind: str, range_id: RangeId, what: str, *, is_done: bool = True) -> None:
        pass


class SimNode:
    """One process of a node."""

    nursery: trio.Nursery

    def __init__(self, host: Host, network: Network, config: StoreConfig, chance: random.Random) -> None:
        self.host = host
        self.node_id = host.node_id
        self.is_dead = False
        self.is_frozen = False
        self.thaws = 0
        self.held: list[Callable[[], None]] = []
        self._root: Any = None
        self.clock = clock = _LifeClock(self, host.clock)
        wire = Wire(network, self)
        peers = cast(Peers, wire)
        node_id = NodeId(host.node_id)
        timestamps = DeferredTimestamps()
        self.store = store = Store(
            engine=host.engine,
            identity=identity(host.node_id),
            config=config,
            clock=clock,
            random=chance,
            disk=host.disk,
            transport=wire,
            timestamps=timestamps,
            worker=host.worker,
        )
        store.folding.layouts = _Layouts()
        self.issuer = Issuer(SystemRange(store), clock)
        self.router = router = Router(node_id=node_id, local=store, peers=peers, clock=clock)
        for desc in (*host.founded, *store.descriptors()):
            router.cache.update(desc)
        self.oracle = OracleClient(node_id=node_id, issuer=self.issuer, cache=router.cache, peers=peers, clock=clock)
        timestamps.use(self.oracle)
        self.oracle.before_round = store.read_latches.before_round
        self.counters = TxnCounters()
        self.cleaner = TxnCleaner(router, self.oracle, self.counters)
        self.heartbeats = LockHeartbeats(router, self.oracle)
        self.deadlocks = DeadlockDetector(store.waits, node_id, peers, nodes=lambda: map(NodeId, sorted(network.processes)))
        resolver = ConflictResolver(router, self.oracle, self.counters, self.cleaner)
        store.use_pusher(resolver)
        self.janitor = Janitor(store.abandoned_txns, router, self.oracle, resolver, self.cleaner, self.counters)
        self.transactions = TransactionFactory(
            router=router,
            oracle=self.oracle,
            local=store.local_reads,
            replicas=store.speculative_reads,
            shortcuts=store.shortcuts,
            attempts=attempt_ids(node_id, host.starts),
            cleaner=self.cleaner,
            heartbeats=self.heartbeats,
            counters=self.counters,
            worker=host.worker,
        )
        self.meta = MetaWriter(self.transactions, is_leaseholder=lambda range_id: store.leaseholder_hint(range_id) == StoreId(host.node_id))
        store.on_descriptor_applied(self._descriptor_applied)
        store.on_lease_changed(self._lease_changed)
        self._splitter: Splitter | None = None
        self.merges = RangeMerges(router=router, unfinished=store.merges.unfinished, compare_descriptor=store.compare_descriptor)
        self.handlers = {
            KV_CALL.number: (store.try_start, store.serve),
            CHANGES_CALL.number: (store.try_serve, store.serve),
            WAITS.number: (self.deadlocks.try_serve, self.deadlocks.serve),
            ISSUE.number: (self._issue_fast, self._issue),
        }

    def split_by_itself(self, split: Callable[[Sequence[bytes]], Awaitable[None]]) -> None:
        """Split ranges that become too large or too busy."""
        self._splitter = Splitter(loads=self.store.loads, split=split, router=self.router, clock=self.clock, events=_NoEvents())

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Run until killed.  Raises Violation if the node ends before that."""
        self._root = trio.lowlevel.current_task()
        was_killed = False
        try:
            async with trio.open_nursery() as self.nursery:
                await self.nursery.start(self.store.run)
                await self.nursery.start(self.issuer.run)
                await self.nursery.start(self.cleaner.run)
                await self.nursery.start(self.heartbeats.run)
                await self.nursery.start(self.deadlocks.run)
                await self.nursery.start(self.meta.run)
                await self.nursery.start(self.merges.run)
                self.nursery.start_soon(self.janitor.run)
                if self._splitter is not None:
                    await self.nursery.start(self._splitter.run)
                task_status.started()
        except* HostDied, StorageError:
            # Only a killed process may see these errors.
            if not self.is_dead:
                raise
        finally:
            # From here the network delivers nothing to this process.
            was_killed, self.is_dead = self.is_dead, True
        if not was_killed:
            raise Violation(f"node {self.node_id} ended by itself")

    def kill(self) -> None:
        """Kill the process.  After this it has no effect on others."""
        self.thaw()
        self.is_dead = True
        self.held.clear()
        self.nursery.cancel_scope.cancel()

    # ---- Stopped processes ----

    def freeze(self) -> None:
        """Stop the process, as SIGSTOP does.  Its clock runs on."""
        self.is_frozen = True
        freezer().freeze(self._root)

    def thaw(self) -> None:
        """Continue the process, and deliver the messages that have arrived since it was stopped."""
        if self.is_frozen:
            self.is_frozen = False
            self.thaws += 1
            freezer().thaw(self._root)
            held, self.held = self.held, []
            for deliver in held:
                deliver()

    def descriptor_for(self, key: bytes) -> RangeDescriptor | None:
        """Return the descriptor of the replica here that holds a key."""
        desc = next(self.store.descriptors_from(key), None)
        return None if desc is None or desc.start_key > key else desc

    async def collect_garbage(self, key: bytes, age_s: float) -> None:
        """Collect old versions in the range of a key, if this node holds its lease."""
        desc = self.descriptor_for(key)
        if desc is None or not self.store.holds_lease(desc.range_id):
            return
        try:
            threshold = Timestamp(await self.oracle.fresh() - from_milliseconds(int(age_s * 1000)))
            await self.store.serve(CollectGarbageRequest(desc.range_id, max(threshold, Timestamp(1))))
        except KvError, HostDied:
            pass

    def campaign(self) -> None:
        """Let all replicas campaign, except where a promise forbids it."""
        for range_id, replica in sorted(self.store._replicas.items()):
            if not replica.is_installing:
                replica.raft.campaign()
                self.store._loop.mark(range_id)

    # ---- Messages from the network ----

    def receive(self, frame: StoreFrame) -> None:
        self.store.receive(frame)

    async def receive_snapshot(self, header: SnapshotHeader, chunks: AsyncIterator[bytes]) -> None:
        await self.store.receive_snapshot(header, chunks)

    def _issue_fast(self, request: IssueRequest) -> IssueReply | None:
        first = self.issuer.issue_nowait(request.count)
        return None if first is None else IssueReply(first)

    async def _issue(self, request: IssueRequest) -> IssueReply:
        return IssueReply(await self.issuer.issue(request.count, timeout_s=1.0))

    # ---- Notifications of the store ----

    def _descriptor_applied(self, desc: RangeDescriptor, is_leaseholder: bool) -> None:
        self.router.cache.update(desc, StoreId(self.node_id) if is_leaseholder else None)
        if is_leaseholder:
            self.meta.changed(desc)

    def _lease_changed(self, range_id: RangeId, is_leaseholder: bool) -> None:
        if is_leaseholder:
            for desc in self.store.descriptors():
                if desc.range_id == range_id:
                    self.router.cache.update(desc, StoreId(self.node_id))
                    self.meta.changed(desc)


def identity(node_id: int) -> StoreIdentity:
    return StoreIdentity(cluster_id="sim", node_id=NodeId(node_id), store_id=StoreId(node_id))


def found_empty(engine: MemoryEngine, node_id: int) -> None:
    """Write a store without replicas into an engine."""
    batch = engine.new_batch()
    write_identity(engine, batch, identity(node_id))
    engine.write(batch)
    engine.sync()


def found(engine: MemoryEngine, node_id: int, nodes: int, boundaries: list[bytes]) -> tuple[RangeDescriptor, ...]:
    """Write a store with a replica of every initial range into an engine.  Return the ranges."""
    replicas = tuple(ReplicaDescriptor(ReplicaId(number), NodeId(number), StoreId(number)) for number in range(1, nodes + 1))
    membership = Membership(voters=tuple(replica.replica_id for replica in replicas))
    starts = [SYSTEM_END, *boundaries]
    spans = {SYSTEM_RANGE: (KEY_MIN, SYSTEM_END)}
    for number, start in enumerate(starts):
        spans[RangeId(FIRST_TABLE_RANGE + number)] = start, (*starts, KEY_MAX)[number + 1]
    batch = engine.new_batch()
    write_identity(engine, batch, identity(node_id))
    founded = []
    for range_id, (start, end) in spans.items():
        desc = RangeDescriptor(range_id, start, end, 1, replicas, ReplicaId(nodes + 1))
        founded.append(desc)
        state = ReplicatedState(descriptor=desc, membership=membership, mark=BOOTSTRAP_TS)
        put_new_replica(batch, state, Applied(INITIAL_INDEX, INITIAL_TERM), hard_state=HardState(term=INITIAL_TERM, commit=INITIAL_INDEX))
        mvcc.put(batch, meta_key(end), BOOTSTRAP_TS, encode_descriptor(desc))
    engine.write(batch)
    engine.sync()
    return tuple(founded)


def elastic(config: StoreConfig, faults: tuple[str, ...]) -> StoreConfig:
    """Return a configuration that sends small Raft snapshots in several parts, and checks replicas often."""
    config = msgspec.structs.replace(
        config, snapshot_chunk_bytes=100, snapshot_part_bytes=600, snapshot_retry_s=0.3, snapshot_patience_s=5.0, change_timeout_s=30.0
    )
    config = msgspec.structs.replace(config, snapshot_file_bytes_min=400, snapshot_file_bytes_max=2_000)
    if "snapshots" in faults:
        config = msgspec.structs.replace(config, log_keep_entries=4, log_absence_s=0.01)
    if "damage" in faults:
        config = msgspec.structs.replace(config, check_interval_s=4.0)
    return config


def folding(config: StoreConfig, chance: random.Random) -> StoreConfig:
    """Return a configuration that folds a few rows at a time, and soon."""
    return msgspec.structs.replace(
        config,
        folds=True,
        fold_look_s=chance.choice((0.05, 0.2)),
        fold_quiet_s=chance.choice((0.02, 0.2)),
        fold_rest_s=chance.choice((1.0, 2.0)),
        fold_busy_writes=16,
        fold_range_bytes_min=1,
        fold_versions_min=chance.choice((1, 3)),
        fold_rest_versions=1,
        fold_batch_versions=chance.choice((2, 8)),
        fold_block_rows=chance.choice((2, 3, 8)),
        fold_share=1.0,
        garbage_chunk_rows=chance.choice((3, 8192)),
    )


def store_config(chance: random.Random) -> StoreConfig:
    """Draw the configuration of the stores.  Some seeds have tiny caches and limits, so that they overflow."""
    is_tight = chance.random() < 0.3
    forgets_soon = chance.random() < 0.2
    config = msgspec.structs.replace(
        parts.StoreConfig(),
        # Send heartbeats half as often as in production: they are most of the work of an idle cluster.
        support_interval_s=0.3,
        support_duration_s=1.5,
        closed_interval_s=0.6,
        log_keep_entries=chance.choice((4, 16, 2048)),
        # Clients have few keys, and still scans must skip deleted ones.
        skipped_min=2,
    )
    if is_tight:
        config = msgspec.structs.replace(
            config, timestamp_cache_points_max=4, timestamp_cache_spans_max=4, tombstones_max=4, passable_max=4, locks_max=4
        )
        raft = msgspec.structs.replace(config.raft, small_bytes_max=150, apply_bytes_max=300)
        config = msgspec.structs.replace(
            config, raft=raft, peer_inflight_bytes_max=600, log_caches_bytes_max=2_000, proposed_bytes_max=4_000
        )
    if config.log_keep_entries == 4:
        config = msgspec.structs.replace(config, log_absence_s=0.01)
    if forgets_soon:
        config = msgspec.structs.replace(config, outcome_keep_ms=2_000, outcome_floor_step_ms=200)
    return config
