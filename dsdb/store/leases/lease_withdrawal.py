"""Lease withdrawal: a store whose disk refuses writes gives up its leases to stores whose disks work.

    write refused, or a sync that does not end ─▶ DiskHealth ─▶ reported to the other stores and the coordinator
                                                       │
                                                       └─▶ for each range led here that others can lead:
                                                           step down ─▶ TimeoutNow to the most complete log ─▶ it leads

A node with a full disk still answers its peers.  Without this module it would keep its leases, and the oracle's may be among them, so that
nothing could be written anywhere until the disk has room.  Stepping down changes no term and so needs no write.

Invariants:
- A store that refuses writes gives up every range for which a live quorum of other stores accepts writes.
- It keeps the other ranges, which can still be read here.  So reads go on even if all disks are full.  A leader whose
  followers are full keeps its lease, too (`ticker`).
- It steps down before it names a successor (`raft.election`), so that the leases do not overlap.
- While writes are refused, Raft messages are dropped, because none could be answered, and no replica campaigns.
"""

import logging
from collections.abc import Callable

from dsdb.kv.ids import SYSTEM_RANGE, RangeId, StoreId
from dsdb.raft.messages import ReplicaId, TimeoutNow
from dsdb.storage.errors import DiskFullError, WriteStallError
from dsdb.store.raft_loop.loop import RaftLoop
from dsdb.store.raft_loop.peer_outbox import Outbox
from dsdb.store.replica.replica import Replica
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


class LeaseWithdrawal:
    """Gives up the leases of one store while it refuses writes."""

    def __init__(self, context: StoreContext, loop: RaftLoop) -> None:
        self._context = context
        self._disk_health = context.disk_health
        self._loop = loop
        self._outbox = loop.outbox
        self._has_told = False
        """The others know of the current refusal."""
        self._probe_at = 0.0
        self._successions: dict[RangeId, _Succession] = {}

    def hear(self, frame: StoreFrame) -> None:
        """Note another store's report about its disk.  If that has become full, test this one, which may not have written for a while."""
        store, peers, states = frame.sender, self._disk_health.peers, self._disk_health.peer_states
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

    def tick(self, leaders: Callable[[], list[Replica]], peers: Callable[[float], list[StoreId]], now: float) -> None:
        """Report the state of the disk, and give up the leases that others can take."""
        self._disk_health.tick(now)
        for range_id, succession in sorted(self._successions.items()):
            if succession.remind_at <= now and not succession.tell_next(range_id, self._outbox, now):
                del self._successions[range_id]
        if not self._disk_health.refuses_writes:
            self._has_told = False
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
        in_order = sorted(leaders(), key=lambda replica: (replica.range_id != SYSTEM_RANGE, replica.load is None, replica.range_id))
        given_up = 0
        for replica in in_order:
            if given_up < AT_ONCE and self._give_up(replica, now):
                given_up += 1
        if given_up:
            log.warning("this store's disk refuses writes: it has given up %d leases", given_up)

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
