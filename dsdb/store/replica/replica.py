"""A replica: one copy of a range on this store, with its Raft core, replicated state, lease, and pending proposals.

    lease:  leader of term t ─▶ own first entry applied (lease_term = t) ─▶ reads ─▶ low water known ─▶ writes
                                └── and a quorum of stores supports ours, checked at every request ──┘

Invariants:
- A replica serves only while it leads in `lease_term` and a quorum of the voters' stores supports this store (`holds_lease`).
- The low water of a lease is a timestamp issued after the lease began.  For the system range it is the mark, where the next oracle starts.
- A command is proposed once.  Its latches are held until it is applied or can never be applied, even if the client has gone.
- What this leaseholder answered about attempts without a record stays true: during the lease by `txn_state`, afterwards by the low water.
- A command whose client stopped waiting may still be applied: the client got AmbiguousResult.

Not here: the checks of a request (`evaluation/evaluate`); when the effects of the core are performed (`raft_loop/loop`).
"""

import contextlib
import logging
import math
from collections.abc import Callable, Iterator, Sequence, Set
from enum import Enum
from functools import cached_property
from itertools import islice

import trio
from msgspec.structs import replace

from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.errors import (
    AmbiguousResult,
    DiskTrouble,
    KvError,
    KvErrorDetail,
    NotLeaseholder,
    RangeKeyMismatch,
    RangeNotFound,
    Refused,
    Unavailable,
)
from dsdb.kv.ids import SYSTEM_RANGE, AttemptId, RangeId, StoreId
from dsdb.kv.requests import CommitReply, Reply
from dsdb.raft.messages import NO_REPLICA, MembershipChange, ReplicaId
from dsdb.raft.node import RaftNode
from dsdb.raft.ready import Role
from dsdb.storage.columnar.rows import CachedRows, DeltaRows, FoldedRows, Rows
from dsdb.storage.engine.port import EngineSnapshot, Family
from dsdb.storage.errors import CorruptionError
from dsdb.storage.keys import Span, point_span
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp, before
from dsdb.store.concurrency.latches import Latch
from dsdb.store.concurrency.waiter import Waiter
from dsdb.store.load.key_sample import KeySample
from dsdb.store.load.load_averages import RangeLoad
from dsdb.store.replica.cleanup_queue import CleanupStep
from dsdb.store.replica.leaseholder import Leaseholder
from dsdb.store.replica.replica_log import ReplicaLog
from dsdb.store.replica.write_admission import TRANSFER_LAG_BYTES_MAX, TRANSFER_LAG_MAX, has_writing_quorum, refusal_by_disks, successors_of
from dsdb.store.shared.context import StoreContext
from dsdb.store.shared.messages import ReplicaNotice, SnapshotHeader
from dsdb.store.shared.raft_memory import ReplicaWindows
from dsdb.store.state.chunks import range_chunks
from dsdb.store.state.commands import (
    CARRIERS,
    ChangeReplicasCommand,
    Command,
    CommitCommand,
    EndTxnCommand,
    PrewriteCommand,
    RefuseCommand,
    RemoveRecordsCommand,
    ResolveCommand,
    StageCommand,
    encode_command,
)
from dsdb.store.state.state_machine import Result, StateMachine, is_error
from dsdb.store.state.stored_state import Installing, ReplicaKeys, ReplicatedState, log_prefix, read_applied, read_hard_state

log = logging.getLogger("dsdb.store")


class Authority(Enum):
    """The reason why a replica may serve a span."""

    LEASE = "it holds the lease (rule 2); only this allows writes"
    READ_LEASE = "every possible leaseholder holds writes back for it (rule 63)"
    RESOLVED = "the read is historical, at or below its resolved timestamp (rule 23)"
    READ_INDEX = "the leaseholder has recorded the read, and this replica has applied as much as it had (rule 34)"


_LEADER = Role.LEADER
LEASE = Authority.LEASE
"""For the checks of every request, because the lookup in an Enum is slow."""


class Proposal(Waiter[Reply]):
    """A command that was proposed, and its reply once it is applied."""

    term: int
    command: Command
    latch: Latch | None
    proposed_at: float
    steps: Sequence[CleanupStep] = ()
    """The clean-up that the command carries."""


class StagedSnapshot:
    """A Raft snapshot whose chunks have all been received and staged."""

    __slots__ = ("contents", "header", "is_taken", "waiter")

    def __init__(self, header: SnapshotHeader, contents: Installing) -> None:
        self.header = header
        self.contents = contents
        self.is_taken = False
        """The Raft core has accepted it, and the switch is in a batch."""
        self.waiter: Waiter[None] = Waiter()
        """Settled when the installation is complete."""


class Replica(Leaseholder):
    """One replica of this store."""

    rows: CachedRows
    """A reader of the current rows, in row storage and blocks.  Do not use it across an await."""

    def __init__(self, context: StoreContext, replica_id: ReplicaId, state: ReplicatedState) -> None:
        """Load the replica from the engine.

        state: its replicated state there; a stand-in for a new replica that is about to get a Raft snapshot.
        """
        super().__init__(context, state.descriptor.range_id)
        self.replica_id = replica_id
        self.keys = ReplicaKeys(self.range_id)
        engine = context.engine
        self.log = self._open_log(state)
        self.raft = RaftNode(replica_id, context.config.raft, self.log, context.chance, context.config.log_cache_bytes_max)
        self.machine = StateMachine(engine, self.keys, state, context.column_cache)
        self.pending: dict[int, Proposal] = {}
        """Log index → the command that this store proposed there, in its current term or an earlier one."""
        self.stores: dict[ReplicaId, StoreId] = {}
        """The store of each replica of the range, including senders that our descriptor does not name yet."""
        self.raft.windows = ReplicaWindows(context.raft_memory, self.range_id, self.stores)
        self.lease_term = 0
        """The term in which our first entry was applied.  Without a lease it is 0 or an old term."""
        self.low_water_term = 0
        """The lease term for which the low water is known, so that writes may be evaluated."""
        self._lease_until = 0.0
        """`holds_lease` is true until then without another check; 0 after something has changed."""
        self._low_waiters: tuple[Waiter[None], ...] = ()
        self._closed: Timestamp = MIN_TIMESTAMP
        """The highest closed timestamp that was found to hold for this replica."""
        self._resolved: Timestamp = MIN_TIMESTAMP
        self.campaign_at = math.inf
        """When to campaign, after our support for the leader's store has ended."""
        self.wake_at = math.inf
        """When the ticker wakes this replica, if very many need it at once."""
        self.inquire_at = math.inf
        """When to ask the other members whether this replica was removed, after some time without a leader."""
        self.split_from: tuple[RangeId, int] | None = None
        """For a replica that a split created here: the left side's range id and the log index of the split."""
        self.first_lease_due = 0.0
        """Until then requests wait for the lease, because this replica campaigns after a split; 0 once the lease has begun."""
        self.snapshots_sent: dict[ReplicaId, int] = {}
        """Replicas that took a Raft snapshot from a leader of this range, with its index.  They apply no earlier entries."""
        self.is_changing = False
        """A change of replicas is in progress."""
        self.requests = 0
        """Requests since the range was last found idle (`reports/range_load`)."""
        self.read_bytes = 0
        """Bytes read by those requests."""
        self.load: RangeLoad | None = None
        """Average load; None while the range is idle."""
        self.sample: KeySample | None = None
        """Sample of requested keys; None unless the range is busy."""
        self.incoming: StagedSnapshot | None = None
        """A complete Raft snapshot that the core is about to take, or that is being installed."""
        self.is_installing = False
        """The data of a Raft snapshot is being copied into place.  The core is not used until that is done."""
        self.removal_notices: dict[StoreId, tuple[StoreId, ...]] = {}
        """Stores that reported the removal of this replica, each with the voters' stores as it knows them."""
        self.is_absorbed = False
        """The range was merged into another one, or has merged without this replica, so nobody needs it."""
        self.is_destroyed = self.is_halted = False
        """Halted: the core found that a peer or the disk broke a guarantee, and must not be used any more."""
        self.damage: str | None = None
        """Why the replica is out of service; None if it is not."""
        self.damaged_peers: dict[ReplicaId, str] = {}
        """Other replicas that are out of service as far as this leader knows, and why."""
        self.look_for_blocks()
        self.learn_stores()

    def look_for_blocks(self) -> None:
        """Find out whether the range has columnar blocks.  Needed after loading, and after a Raft snapshot replaced the data."""
        start, end = self.descriptor.span
        try:
            self.has_blocks = self.context.engine.first(Family.INDEX, start, end) is not None
        except CorruptionError:
            # A read will find the damage and take this replica, not the whole store, out of service.
            self.has_blocks = True

    @property
    def has_blocks(self) -> bool:
        """Whether the range may have columnar blocks.  If False, scans read only the row storage, so a wrong False would lose rows."""
        return self.rows is self.context.folded_rows

    @has_blocks.setter
    def has_blocks(self, has_blocks: bool) -> None:
        self.rows = self.context.folded_rows if has_blocks else self.context.delta_rows

    def rows_of(self, snapshot: EngineSnapshot) -> Rows:
        """Return a reader of the rows in an engine snapshot that was taken just now."""
        dead = self.context.dead_spans.known()
        return FoldedRows(self.context.blocks_of(snapshot), dead) if self.has_blocks else DeltaRows(snapshot, dead)

    def chunks_of(self, snapshot: EngineSnapshot, span: Span, *, sums_crcs: bool = False) -> Iterator[bytes]:
        """Return the range's contents in an engine snapshot that was taken just now, as chunks of a Raft snapshot."""
        return range_chunks(self.context.engine, snapshot, self.keys, span, self.context.config.snapshot_chunk_bytes, sums_crcs=sums_crcs)

    def _open_log(self, state: ReplicatedState) -> ReplicaLog:
        engine, keys = self.context.engine, self.keys
        initial = read_hard_state(engine, keys), state.membership, read_applied(engine, keys).index
        return ReplicaLog(engine, log_prefix(self.range_id), keys, initial=initial)

    # ---- Where things are ----

    @property
    def descriptor(self) -> RangeDescriptor:
        """Return the applied descriptor."""
        return self.machine.state.descriptor

    def learn_stores(self) -> None:
        """Note the stores of the replicas in the applied descriptor."""
        self.learn_stores_of(self.descriptor)

    def learn_stores_of(self, descriptor: RangeDescriptor) -> None:
        """Note the stores of the replicas in a descriptor."""
        for replica in descriptor.replicas:
            self.stores[replica.replica_id] = replica.store_id

    @property
    def is_leaving(self) -> bool:
        """Return whether this replica was removed from its range, by its own descriptor or by another store's notice."""
        return bool(self.removal_notices) or self.has_removed(self.replica_id)

    @property
    def can_be_destroyed(self) -> bool:
        """Return whether this replica was removed from its range and a majority of the voters knows it, or whether the range was merged.

        Until then the other voters may have no quorum without its vote, or wait for it for as long as its store lives.
        """
        notices = self.removal_notices
        if self.is_absorbed or not notices:
            return self.is_absorbed
        return any(2 * sum(store in notices for store in voters) > len(voters) for voters in notices.values())

    def has_removed(self, replica_id: ReplicaId) -> bool:
        """Return whether the applied descriptor shows that a replica was removed.  Replica ids ascend and are never reused."""
        descriptor = self.machine.state.descriptor
        return replica_id < descriptor.next_replica_id and descriptor.replica(replica_id) is None

    def removal_notice(self, replica_id: ReplicaId) -> ReplicaNotice:
        """Return the notice that a replica was removed, as `has_removed` shows."""
        return ReplicaNotice(self.range_id, replica_id, tuple(member.store_id for member in self.descriptor.voters))

    @property
    def leader_store(self) -> StoreId | None:
        """Return the leader's store, if it is known."""
        leader = self.raft.leader
        return None if leader == NO_REPLICA else self.stores.get(leader)

    def mark_dirty(self) -> None:
        """Have the loop perform the core's effects, and tick the core until it is quiet."""
        self.context.on_dirty(self.range_id)

    # ---- Lease ----

    @property
    def is_leader(self) -> bool:
        """Return whether the Raft core is the leader."""
        return self.raft.role is Role.LEADER

    def holds_lease(self, now: float) -> bool:
        """Return whether this replica may serve at this moment."""
        if self.raft.role is not _LEADER or self.raft.term != self.lease_term:
            return False
        return now < self._lease_until or self._renew_lease(now)

    def _renew_lease(self, now: float) -> bool:
        if self.damage is not None or self.is_destroyed or self.is_installing:
            return False
        until = math.inf
        liveness = self.context.liveness

        def is_active(replica_id: ReplicaId) -> bool:
            nonlocal until
            if replica_id == self.replica_id:
                return True
            store = self.stores.get(replica_id)
            supported_until = 0.0 if store is None else liveness.supported_until(store)
            if supported_until <= now:
                return False
            until = min(until, supported_until)
            return True

        if not self.raft.quorum_active(is_active):
            return False
        self._lease_until = until
        return True

    def recheck_lease(self) -> None:
        """Check the lease again at the next request, because support, membership or role has changed."""
        self._lease_until = 0.0

    def require_lease(self) -> None:
        """Raise KvError unless this replica may serve at this moment."""
        if not self.holds_lease(self.context.clock.now()):
            raise self._not_serving()

    def _not_serving(self) -> KvError:
        if self.wake_at < math.inf:
            self.context.on_wake_wanted(self.range_id)
        return KvError(self.lease_error())

    def require_writable(self, first: bytes = b"", last: bytes | None = None) -> None:
        """Raise KvError unless this replica holds the lease, for the keys from first to last if given, and knows its low water."""
        if last is None:
            self.require_lease()
        else:
            self.require_authority(first, last + b"\x00")
        # Timestamps that the store closed for all ranges at once (`closed_timestamp_exchange`) bind this range from here on.
        if self.context.closed_target > self.closed_here:
            self.close_timestamps()
        if self.low_water_term != self.lease_term:
            raise KvError(Unavailable(f"range {self.range_id} has a new leaseholder that waits for its first timestamp"))

    def lease_error(self) -> KvErrorDetail:
        """Return the error that says why this replica cannot serve, and which store probably can."""
        if self.damage is not None:
            return DiskTrouble(self.damage, damaged=True)
        if self.is_destroyed:
            return RangeNotFound(self.range_id)
        leader = self.leader_store
        return NotLeaseholder(self.range_id, None if leader == self.context.store_id else leader, self.descriptor)

    def start_lease(self, term: int) -> bool:
        """Note that the first entry of our own term is applied.  Return whether a low water must be fetched."""
        self.lease_term, self.first_lease_due = term, 0.0
        self.context.to_measure.add(self.range_id)
        self.recheck_lease()
        self.give_up_older(term)
        if self.range_id == SYSTEM_RANGE:
            self.set_low_water(term, self.machine.state.mark)
            return False
        return True

    def give_up_older(self, term: int) -> None:
        """Give up proposals of our earlier terms that are missing from the log with which we lead.

        Another leader may still commit one of them later.  Nothing waits for it here, because its place in our log goes to another command.
        """
        for index in sorted(index for index, proposal in self.pending.items() if proposal.term < term):
            detail = AmbiguousResult(f"a command of range {self.range_id} is not in the log of its new leader")
            self.finish(self.pending.pop(index), detail)

    def set_low_water(self, term: int, low: Timestamp) -> None:
        """Let the writes of a lease begin above `low`."""
        if term != self.lease_term or term != self.raft.term:
            return
        self.cache.raise_low(low)
        self.machine.newest_ts = max(self.machine.newest_ts, low)
        if self.range_id != SYSTEM_RANGE:
            # `low` was issued after the lease began, so it lies above every timestamp that earlier leaseholders closed.
            self.closed_here = max(self.closed_here, low)
        self.txn_state.begin_lease(low, term, self.machine.records, self.context.clock.now())
        self.low_water_term = term
        waiters, self._low_waiters = self._low_waiters, ()
        for waiter in waiters:
            waiter.settle(None)

    def keys_in_doubt(self, keys: Sequence[bytes], ts: Timestamp, conditional: Set[bytes]) -> Sequence[bytes]:
        """Return the keys (ascending) that a write at `ts` must look up.  The others have no single intent, and only older versions.

        conditional: the keys whose older versions matter too, and any others.  The lease must have its low water (rule 69).
        """
        machine = self.machine
        if machine.newest_ts >= ts or (held := machine.intents.all_keys) is None:
            return keys
        return [key for key in keys if key in conditional or key in held]

    def spans_in_doubt(self, unchanged: Sequence[tuple[Span, Timestamp]]) -> Sequence[tuple[Span, Timestamp]]:
        """Return the spans that a refresh must search.  The others have no intent, and no version above their lows (rule 69)."""
        machine, has_low_water = self.machine, self.low_water_term == self.lease_term != 0
        if not has_low_water or machine.provisional or (held := machine.intents.all_keys) is None:
            return unchanged
        newest = machine.newest_ts
        return [(span, low) for span, low in unchanged if low < newest or (held and (span.start in held or span != point_span(span.start)))]

    async def wait_low_water(self) -> None:
        """Wait until writes may be evaluated.  Raises KvError when the lease is lost or it takes too long."""
        self.require_lease()
        while self.low_water_term != self.lease_term:
            waiter: Waiter[None] = Waiter()
            self._low_waiters += (waiter,)
            context = self.context
            detail = Unavailable(f"range {self.range_id} has a new leaseholder that waits for its first timestamp")
            context.deadlines.add(waiter, context.clock.now(), context.config.low_water_wait_s, detail)
            await waiter.wait()
            self.require_lease()

    async def wait_first_lease(self) -> None:
        """Wait until the first lease has its low water, at most until `first_lease_due`."""
        waiter: Waiter[None] = Waiter()
        self._low_waiters += (waiter,)
        with trio.move_on_after(max(self.first_lease_due - self.context.clock.now(), 0.0)), contextlib.suppress(KvError):
            await waiter.wait()
        self.first_lease_due = 0.0

    def end_lease(self) -> None:
        """Fail all requests that wait for the lease.  Proposed commands stay pending, because they may still be committed."""
        self.recheck_lease()
        waiters, self._low_waiters = self._low_waiters, ()
        for waiter in waiters:
            waiter.fail(self.lease_error())
        if not self.has_served:
            return
        self.end_steps(self.cleanups.take(), is_applied=False)
        self.txn_state.notify_all()
        self.locks.clear()
        self.latches.wake_reads()
        for latch in self.latches.waiting_latches():
            # The waiting request checks the lease next.
            if latch.on_granted is not None:
                latch.on_granted()

    def clear_load(self) -> None:
        """Drop the load figures of an idle range."""
        self.load = self.sample = None
        self.requests = self.read_bytes = 0

    # ---- Closed timestamps ----

    def refresh_closed(self) -> Timestamp:
        """Return the highest closed timestamp that holds for the applied log, and remember it."""
        applied = self.machine.applied
        outside_log = self.context.closed_receiver.closed(self.range_id, applied.index)
        self._closed = max(self._closed, applied.closed, outside_log)
        return self._closed

    @property
    def is_written(self) -> bool:
        """Return whether the engine holds everything that `machine` has applied.

        It does not while a batch is refused, or while a Raft snapshot is copied.
        """
        return self.machine.applied.index == self.raft.log.applied and not self.is_installing

    @property
    def is_readable(self) -> bool:
        """Return whether the applied data can be read here."""
        return self.damage is None and not (self.is_destroyed or self.is_installing or self.is_halted)

    def resolved_ts(self) -> Timestamp:
        """Return the timestamp at and below which this replica has all versions, and all are final.  It never falls (rule 23)."""
        if self.is_written:
            intents = self.machine.intents
            if intents.unlisted is not None:
                intents.expire_unlisted()
            if not intents.is_complete:
                self.context.on_intents_unknown(self)
            oldest_ts = min(intents.oldest_ts(), self.machine.provisional.oldest_ts())
            self._resolved = max(self._resolved, min(self.refresh_closed(), before(oldest_ts)))
        return self._resolved

    def reads_past(self, ts: Timestamp) -> bool:
        """Return whether this replica may answer a read of the past without a lease.

        The read need not be recorded: the leaseholder that closed the timestamp marked all keys as read up to it, and later leaseholders
        write above it.  No write is in progress there either, so latches need no check.
        """
        if self.machine.state.merge is not None and not self.is_written:
            # The descriptor may include the keys of a merged range whose rows the engine has refused so far.
            return False
        return self.is_readable and ts <= self.resolved_ts()

    # ---- Requests' common checks ----

    def authority(
        self,
        start: bytes,
        end: bytes,
        historical_ts: Timestamp | None = None,
        read_index: int | None = None,
        has_read_lease: "Callable[[Replica, bytes, bytes, float], object] | None" = None,
    ) -> Authority | None:
        """Return why this replica may serve a span at this moment, or None.  Each optional argument admits a reason besides the lease."""
        descriptor, now = self.machine.state.descriptor, self.context.clock.now()
        if start < descriptor.start_key or end > descriptor.end_key:
            return None
        if read_index is not None:
            return Authority.READ_INDEX if self.is_readable and self.raft.log.applied >= read_index else None
        if self.holds_lease(now):
            return LEASE
        if historical_ts is not None and self.reads_past(historical_ts):
            return Authority.RESOLVED
        return Authority.READ_LEASE if has_read_lease is not None and has_read_lease(self, start, end, now) else None

    def require_authority(
        self, start: bytes, end: bytes, historical_ts: Timestamp | None = None, read_index: int | None = None
    ) -> Authority:
        """Do as `authority`, but raise the KvError that tells a gateway where to ask."""
        if (authority := self.authority(start, end, historical_ts, read_index)) is not None:
            return authority
        # A replica that serves nothing may have an outdated descriptor.
        raise self._mismatch(start) if self.authority(*self.descriptor.span, historical_ts, read_index) else self._not_serving()

    def require_keys(self, first: bytes, last: bytes) -> None:
        """Raise RangeKeyMismatch unless both keys lie in the range.  For further keys, once a step has checked the lease."""
        descriptor = self.machine.state.descriptor
        if not (descriptor.start_key <= first and last < descriptor.end_key):
            raise self._mismatch(first)

    def _mismatch(self, first: bytes) -> KvError:
        """Return the error for keys from `first` on.  It also names the range that has them, whose meta entry may be unwritten yet."""
        key = max(first, self.descriptor.end_key)
        following = [desc for desc in islice(self.context.descriptors_from(key), 1) if desc.start_key <= key]
        return KvError(RangeKeyMismatch((self.descriptor, *following)))

    async def wait_latch(self, latch: Latch) -> None:
        """Wait until a latch is granted; release it if the wait fails.  Raises KvError."""
        if latch.is_granted:
            return
        context = self.context
        if self.latches.waiting > context.config.latch_waiters_max:
            self.latches.release(latch)
            raise KvError(Unavailable(f"range {self.range_id} has too many requests waiting for its latches"))
        waiter: Waiter[None] = Waiter()
        latch.on_granted = lambda: waiter.settle(None)
        detail = Unavailable(f"waited {context.config.latch_wait_s:g} s for latches in range {self.range_id}")
        context.deadlines.add(waiter, context.clock.now(), context.config.latch_wait_s, detail)
        try:
            await waiter.wait()
            self.require_lease()
            if not latch.is_granted:
                # Woken because the lease ended.  Even if it has begun again, this latch was not granted.
                raise KvError(self.lease_error())
        except BaseException:
            self.latches.release(latch)
            raise

    async def wait_applied(self, latch: Latch) -> None:
        """Wait, as a read, until an evaluated write is applied.  Raises KvError."""
        waiter: Waiter[None] = Waiter()
        latch.waiters.append(lambda: waiter.settle(None))
        context = self.context
        detail = Unavailable(f"waited {context.config.latch_wait_s:g} s for a write in range {self.range_id}")
        context.deadlines.add(waiter, context.clock.now(), context.config.latch_wait_s, detail)
        await waiter.wait()

    async def wait_index(self, index: int) -> None:
        """Wait until the log is applied up to an index.  Raises KvError."""
        if self.raft.log.applied < index:
            context, waiter = self.context, Waiter[None]()
            context.log_waits.add(self.range_id, index, waiter)
            detail = Unavailable(f"range {self.range_id} has not applied on store {context.store_id} what its leaseholder has")
            context.deadlines.add(waiter, context.clock.now(), context.config.read_index_wait_s, detail)
            await waiter.wait()

    # ---- Proposing ----

    def propose(self, command: Command, latch: Latch | None) -> "Waiter[Reply]":
        """Propose a command; its latch is released when its outcome is known.  Raises KvError if it was not proposed."""
        health = self.context.disk_health
        if health.full is not None or health.space or health.peer_states or health.peers:
            self._require_disks(command)
        if self.pending and len(self.pending) >= self.context.config.proposals_max:
            raise KvError(Unavailable(f"range {self.range_id} has too many commands in progress"))
        carries_cleanup = False
        if self.cleanups.queued and isinstance(command, CARRIERS):
            command, carries_cleanup = replace(command, cleanup=self.cleanups.effects()), True
        data = encode_command(command)
        if is_large := len(data) > self.raft.config.small_bytes_max:
            self.context.raft_memory.admit(len(data))
        proposal = self._await(self.raft.propose(data), command, latch)
        if is_large:
            self.context.raft_memory.count(proposal, len(data))
        if carries_cleanup:
            proposal.steps = self.cleanups.take()
        return proposal

    def _require_disks(self, command: Command) -> None:
        """Raise KvError unless a quorum of disks takes a command."""
        if (refusal := refusal_by_disks(self.context, self.range_id, self.raft, self.stores, command)) is not None:
            raise KvError(refusal)
        if self.is_held_up_by_disks:
            raise KvError(Unavailable(f"range {self.range_id} has too few replicas whose disks take writes"))

    @property
    def is_held_up_by_disks(self) -> bool:
        """Return whether this leader can commit nothing while the disk of a follower takes no writes."""
        context = self.context
        is_concerned = self.is_leader and not context.disk_health.peers.isdisjoint(self.stores.values())
        return is_concerned and not has_writing_quorum(context, self.raft.membership, self.replica_id, self.stores)

    def successors(self) -> list[tuple[ReplicaId, StoreId]]:
        """Return the voters that can lead instead of this leader, most complete log first; none if they would be no quorum."""
        return successors_of(self.context, self.raft.status(), self.stores)

    def stores_behind(self) -> list[StoreId]:
        """Return the stores whose replicas could not serve immediately if this leader handed them the lease."""
        due, has_backlog = self.context.earlier_commits.get(self.range_id, 0), self.context.slowness.has_backlog
        lacking = self.raft.followers_behind(due, TRANSFER_LAG_MAX, TRANSFER_LAG_BYTES_MAX)
        return [one.store_id for one in self.descriptor.replicas if one.replica_id in lacking or has_backlog(one.store_id, self.range_id)]

    def transfer_lease(self, to: ReplicaId) -> bool:
        """Stop serving, and begin to hand the lease and the row locks to another replica.  Return False if that is no voter."""
        self.recheck_lease()
        if not self.raft.transfer_leadership(to):
            return False
        self.context.on_transfer(self, self.stores[to])
        self.mark_dirty()
        return True

    def propose_change(self, change: MembershipChange, command: ChangeReplicasCommand) -> "Waiter[Reply]":
        """Propose a membership change.  Raises KvError if it was not proposed."""
        try:
            placed = self.raft.propose_membership(change, encode_command(command))
        except ValueError as error:
            raise KvError(Unavailable(f"the change of replicas does not fit: {error}")) from None
        return self._await(placed, command, None)

    def _await(self, placed: tuple[int, int] | None, command: Command, latch: Latch | None) -> Proposal:
        if placed is None:
            if self.is_leader:
                raise KvError(Unavailable(f"range {self.range_id} takes no commands now"))
            raise KvError(self.lease_error())
        index, term = placed
        context = self.context
        now = context.clock.now()
        proposal = self.pending[index] = Proposal(term, command, latch, now)
        context.deadlines.add(proposal, now, context.config.proposal_timeout_s, self._not_applied)
        context.on_proposal(self, command, now)
        return proposal

    @cached_property
    def _not_applied(self) -> KvErrorDetail:
        return AmbiguousResult(f"a command of range {self.range_id} was not applied within {self.context.config.proposal_timeout_s:g} s")

    def finish(self, proposal: Proposal, result: Result) -> None:
        """Answer a proposal, and release its latch and locks."""
        for key, ts in self.machine.voided:
            # No version remains there that would bump a late duplicate of the write that was rolled back (rule 29).
            self.cache.note_keys((key,), ts, None)
        for span, ts in self.machine.voided_spans:
            self.cache.note_span(span, ts, None)
        if proposal.latch is not None:
            self.latches.release(proposal.latch)
        if proposal.steps:
            # A former leader may have this result from a Raft snapshot, and so from another copy of the command.
            self.end_steps(proposal.steps, is_applied=not is_error(result) and self.raft.term == proposal.term and self.is_leader)
        command, now = proposal.command, self.context.clock.now()
        self.context.commit_latency.note(now - proposal.proposed_at)
        if type(command) is CommitCommand:
            self.locks.release(command.attempt, now)
        elif type(command) is not PrewriteCommand:
            if isinstance(command, (StageCommand, EndTxnCommand)):
                self.txn_state.notify(command.meta.attempt)
            elif isinstance(command, RemoveRecordsCommand):
                for attempt in command.attempts:
                    self.txn_state.notify(attempt)
            for attempt in attempts_ended_by(command):
                self.locks.release(attempt, now)
        if is_error(result):
            proposal.fail(result)  # type: ignore[arg-type]  # is_error has looked
        else:
            proposal.settle(result)  # type: ignore[arg-type]  # as above

    def take_proposal(self, index: int, term: int) -> Proposal | None:
        """Remove and return our proposal at a log index that is now committed in `term`.

        If the committed entry has another term, it replaced the proposal, which will never be applied: answer it here.
        """
        proposal = self.pending.pop(index, None)
        if proposal is None or proposal.term == term:
            return proposal
        self.finish(proposal, self.lease_error())
        return None

    def finish_covered_by_snapshot(self, index: int) -> None:
        """Answer the commands that a Raft snapshot includes, as far as outcomes and records show their results."""
        for at in sorted(self.pending):
            if at <= index:
                proposal = self.pending.pop(at)
                result = self._recorded(proposal.command)
                self.finish(proposal, result or AmbiguousResult(f"a command of range {self.range_id} may be part of a Raft snapshot"))

    def _recorded(self, command: Command) -> Result | None:
        """Return the result of a command that may have been applied, if outcomes or records show it."""
        if isinstance(command, CommitCommand):
            outcome = self.machine.outcomes.get(command.attempt)
            if outcome is not None:
                return Refused() if outcome.ts is None else CommitReply(outcome.ts)
        elif isinstance(command, (StageCommand, EndTxnCommand)):
            record = self.machine.records.get(command.meta.attempt)
            if record is not None and record.is_final:
                return record.reply()
        return None

    def fail_pending(self, detail: KvErrorDetail) -> None:
        """Fail all proposals: this replica will not learn their outcomes."""
        for index in sorted(self.pending):
            self.finish(self.pending.pop(index), detail)


def attempts_ended_by(command: Command) -> tuple[AttemptId, ...]:
    """Return the attempts whose outcome a command brings to its range, which releases their locks."""
    if isinstance(command, (CommitCommand, RefuseCommand)):
        return (command.attempt,)
    if isinstance(command, ResolveCommand):
        return tuple([item.attempt for item in command.items])
    return (command.meta.attempt,) if isinstance(command, EndTxnCommand) and command.resolve else ()
