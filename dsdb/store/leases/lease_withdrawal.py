"""Lease withdrawal: a store that is slow, or whose disk refuses writes, gives up its leases to healthy stores.

    write refused, or a sync that does not end ─▶ DiskHealth ─▶ reported to the other stores and the coordinator
                                                       │
                                                       └─▶ for each range led here that others can lead:
                                                           step down ─▶ TimeoutNow to the most complete log ─▶ it leads

A node with a full disk still answers its peers.  Without this module it would keep its leases, and the oracle's may be among them, so that
nothing could be written anywhere until the disk has room.  Stepping down changes no term and so needs no write.

A slow store (`slowness`) can still write, so it transfers its leases as a draining one does.  It does not wait for the coordinator, which
may be the slow node itself, or may not get its reports in time.

Invariants:
- A store that refuses writes gives up every range for which a live quorum of other stores accepts writes.
- It keeps the other ranges, which can still be read here.  So reads go on even if all disks are full.  A leader whose
  followers are full keeps its lease, too (`ticker`).
- It steps down before it names a successor (`raft.election`), so that the leases do not overlap.
- While writes are refused, Raft messages are dropped, because none could be answered, and no replica campaigns.
"""

import logging
from collections import Counter
from collections.abc import Callable, Collection

from msgspec.structs import replace

from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.ids import SYSTEM_RANGE, RangeId, StoreId
from dsdb.raft.messages import ReplicaId, TimeoutNow
from dsdb.storage.errors import DiskFullError, WriteStallError
from dsdb.storage.keys import INDEX_PREFIX_BYTES
from dsdb.store.raft_loop.loop import RaftLoop
from dsdb.store.raft_loop.peer_outbox import Outbox
from dsdb.store.replica.replica import Replica
from dsdb.store.replica.write_admission import why_no_transfer
from dsdb.store.shared.context import StoreContext
from dsdb.store.shared.disk_health import PROBE_KEY, DiskState
from dsdb.store.shared.messages import RaftEnvelope, StoreFrame
from dsdb.store.state.stored_state import META

log = logging.getLogger("dsdb.store")

PATIENCE_S = 0.3
"""Time between reporting the refusal and giving up leases.  Disks of equal size fill up together, so wait for the others' reports."""
AT_ONCE = 32
"""Leases given up in one tick, those of ranges in use first.  Each costs the other stores an election."""
REMIND_S = 0.5
"""If no successor was elected after this long, the next best one is asked."""
REMINDERS_MAX = 6
BACKLOGS_MAX = 256
"""Ranges that a `HealthReport` names."""


class _Succession:
    """A range that was given up, and the replicas that may lead it."""

    def __init__(self, term: int, sender: ReplicaId, successors: list[tuple[ReplicaId, StoreId]], now: float) -> None:
        self._term = term
        self._sender = sender
        self._successors = successors
        self._told = 0
        self.remind_at = now

    def tell_next(self, range_id: RangeId, outbox: Outbox, now: float) -> bool:
        """Ask the next successor to campaign.  Return whether to repeat this.  A replica that knows a newer term ignores it."""
        replica_id, store_id = self._successors[self._told % len(self._successors)]
        outbox.add([(store_id, RaftEnvelope(range_id, TimeoutNow(to=replica_id, sender=self._sender, term=self._term)))])
        self._told += 1
        self.remind_at = now + REMIND_S
        return self._told < REMINDERS_MAX


class LeaseDealer:
    """Deals leases out to other stores in turn.  Ranges that are cut at the same tenant go together, as the coordinator's groups do."""

    def __init__(self) -> None:
        self._chosen: dict[tuple[int, bytes], StoreId] = {}
        """By the bound that the ranges of a group share: which of the two, and its key within the index."""
        self._groups: Counter[StoreId] = Counter()

    def choose(self, desc: RangeDescriptor, stores: Collection[StoreId]) -> StoreId:
        """Return the one of some stores that gets the lease of a range."""
        if desc.range_id == SYSTEM_RANGE:
            return min(stores)  # as the first group, whose commits then need no hop for their timestamps
        cuts = [(side, key[INDEX_PREFIX_BYTES:]) for side, key in enumerate((desc.start_key, desc.end_key)) if key[INDEX_PREFIX_BYTES:]]
        group = cuts[0] if cuts else (0, desc.start_key)
        if self._chosen.get(group) not in stores:
            self._chosen[group] = min(sorted(stores), key=self._groups.__getitem__)
            self._groups[self._chosen[group]] += 1
        return self._chosen[group]


class LeaseWithdrawal:
    """Gives up the leases of one store while it is slow or refuses writes."""

    def __init__(self, context: StoreContext, replicas: dict[RangeId, Replica], loop: RaftLoop) -> None:
        self._context = context
        self._replicas = replicas
        self._disk_health = context.disk_health
        self._loop = loop
        self._outbox = loop.outbox
        self._has_told = False
        """The others know of the current refusal."""
        self._probe_at = 0.0
        self._successions: dict[RangeId, _Succession] = {}
        self._commits: dict[RangeId, int] = {}
        """The commit index of each active range at the last sample."""
        self._syncs = 0
        """Those of the Raft loop until then."""
        self._blocked_s = 0.0
        """The time of all syncs in the event loop, at the last tick."""
        self._dealer = LeaseDealer()
        self._transfer_at = 0.0
        """When a slow store next looks for leases to transfer."""
        self.processor_s: Callable[[], float] = lambda: 0.0
        """Returns the processor time of the process; set by the node."""
        self.on_slowness: list[Callable[[], None]] = []
        """Called when this store has become slow, or has recovered."""

    def hear(self, frame: StoreFrame) -> None:
        """Note another store's report about its disk.  If that has become full, test this one, which may not have written for a while."""
        store, peers, states = frame.sender, self._disk_health.peers, self._disk_health.peer_states
        if frame.health is not None:
            self._context.slowness.hear(store, frame.health, self._context.clock.now())
        # A later version may report states that this one does not know.
        if 0 < frame.disk < len(DiskState):
            states[store] = DiskState(frame.disk)
        else:
            states.pop(store, None)
        if not frame.refuses_writes:
            peers.discard(store)
        elif store not in peers:
            peers.add(store)
            self._probe(self._context.clock.now())

    def _probe(self, now: float) -> None:
        """Test whether the engine accepts a write that needs room."""
        if self._loop.is_stalled:
            return  # the loop retries its own write
        self._probe_at = now + self._context.config.disk_full_probe_s
        batch = self._context.engine.new_batch()
        batch.delete(META, PROBE_KEY)
        try:
            self._context.engine.write(batch)
        except (WriteStallError, DiskFullError) as error:
            self._disk_health.refuse(error)
        else:
            self._disk_health.accept()

    def measure(self, now: float, late_s: float) -> None:
        """Record how late a tick is, and renew this store's report once a second."""
        slowness, disk = self._context.slowness, self._disk_health
        before_s, self._blocked_s = self._blocked_s, self._loop.sync_s - disk.thread_sync_s
        if not slowness.note_tick(now, late_s, self.processor_s(), self._blocked_s - before_s):
            return
        cause = slowness.cause
        report = slowness.end_sample(now, disk.longest_sync_s if self._loop.syncs > self._syncs else None, self._context.stopping_peers)
        self._syncs, disk.longest_sync_s = self._loop.syncs, 0.0
        self._outbox.health = replace(report, backlogs=self._find_backlogs())
        if slowness.cause != cause:
            self._dealer = LeaseDealer()
            for callback in self.on_slowness:
                callback()
        if slowness.cause and self._replicas and not self._loop.is_stalled:
            # Without writes, a slow disk would seem to have recovered.
            self._loop.write_soon(self._replicas[min(self._replicas)], lambda batch: batch.delete(META, PROBE_KEY))

    def _find_backlogs(self) -> tuple[RangeId, ...]:
        """Return the ranges that have not applied the entries that were committed at the last call."""
        before = self._context.earlier_commits = self._commits
        logs = {range_id: self._replicas[range_id].raft.log for range_id in self._loop.awake.union(before) if range_id in self._replicas}
        late = {range_id for range_id, each in logs.items() if each.applied < before.get(range_id, 0)}
        self._commits = {range_id: each.commit for range_id, each in logs.items() if range_id in self._loop.awake or range_id in late}
        return tuple(sorted(late)[:BACKLOGS_MAX])

    def tick(self, leaders: Callable[[], list[Replica]], peers: Callable[[float], list[StoreId]], now: float) -> None:
        """Report the state of the disk, and give up the leases that others can take."""
        self._disk_health.tick(now)
        for range_id, succession in sorted(self._successions.items()):
            if succession.remind_at <= now and not succession.tell_next(range_id, self._outbox, now):
                del self._successions[range_id]
        if not self._disk_health.refuses_writes:
            self._has_told = False
            if self._context.slowness.cause and now >= self._transfer_at and not _withdraw_some(leaders(), self._transfer, now):
                self._transfer_at = now + REMIND_S
            return
        if now >= self._probe_at:
            self._probe(now)
        if not self._has_told:
            self._has_told = True
            for store in peers(now):
                # They answer at once, and the answer includes the state of their disks.
                self._outbox.request(store, self._context.liveness.request(now))
        if self._disk_health.lasts_s(now) < PATIENCE_S:
            return
        if given_up := _withdraw_some(leaders(), self._give_up, now):
            log.warning("this store's disk refuses writes: it has given up %d leases", given_up)

    def _transfer(self, replica: Replica, now: float) -> bool:
        """Transfer a lease, if another replica can take it."""
        if not replica.holds_lease(now):
            return False
        behind = replica.stores_behind()
        able = {
            store: replica_id
            for replica_id, store in replica.successors()
            if store not in behind and replica_id not in replica.damaged_peers and why_no_transfer(self._context, store) is None
        }
        return bool(able) and replica.transfer_lease(able[self._dealer.choose(replica.descriptor, able)])

    def _give_up(self, replica: Replica, now: float) -> bool:
        """Step down as the leader of a range, if another replica can lead it."""
        successors = replica.successors()
        if not successors:
            return False
        term = replica.raft.term
        self._loop.step_down(replica)
        succession = _Succession(term, replica.replica_id, successors, now)
        succession.tell_next(replica.range_id, self._outbox, now)
        self._successions[replica.range_id] = succession
        return True


def _withdraw_some(leaders: list[Replica], withdraw: Callable[[Replica, float], bool], now: float) -> int:
    """Withdraw from up to AT_ONCE ranges, the oracle's first.  Return from how many."""
    count = 0
    for replica in sorted(leaders, key=lambda replica: (replica.range_id != SYSTEM_RANGE, replica.load is None, replica.range_id)):
        if count < AT_ONCE and withdraw(replica, now):
            count += 1
    return count
