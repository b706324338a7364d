"""Close timestamps for the ranges led here, tell the other stores, and take in what they have closed.

    every `closed_interval_s`: target ─▶ closed in all ranges with a lease here ─▶ an update for each peer
                                 └─ ranges that had a turn: lease held? mark all keys as read at the target, note the last log index ─┘
    a lease or descriptor has changed ─▶ only this range is visited ─▶ an update for the peers concerned
    a frame: newest issued timestamp, update ─▶ `ClosedTimestampReceiver`

Invariants:
- A leaseholder closes only issued timestamps, and only while it holds the lease.  A write is evaluated and put into the log without an
  await in between, so the log's last index covers all evaluated writes.
- A range without activity is not visited.  Without a turn of its group its log and term stay the same, and its lease goes on unless a store
  that supports ours falls silent; then all ranges are visited.  A write there marks its keys as read at the target before it is evaluated.
- While no timestamps are issued, nothing is sent except an occasional repetition, which names no range.
- Closing takes a small part of the store's time, however many ranges are in use: with more ranges it happens less often.

Not here: why a closed timestamp stays closed (`closed_timestamps`); what a replica makes of it (`Replica.resolved_ts`).
"""

from collections.abc import Sequence
from itertools import islice

from dsdb.kv.ids import RangeId, StoreId
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp, from_milliseconds
from dsdb.store.raft_loop.loop import RaftLoop
from dsdb.store.replica.replica import Replica
from dsdb.store.shared.closed_timestamps import RANGES_MAX, ClosedTimestampSender, IssuedHistory
from dsdb.store.shared.context import StoreContext
from dsdb.store.shared.messages import ClosedUpdate, StoreFrame

VISITED_MAX = 256
"""Ranges visited per tick, a few milliseconds of work."""
VISIT_PAUSE_S = 0.001
"""Least time between two rounds per visited range: a hundred times what a visit takes."""
FOLLOWER_READ_REUSE_S = 0.000_2
"""How long the answer of `follower_read_ts` is reused, per replica here: twenty times what computing it takes."""
BEHIND_MAX = from_milliseconds(10_000)
"""How much older than usual follower reads may become for the sake of replicas that lag behind."""
INTERVALS = 4
"""Intervals until all stores know a closed timestamp: one until it becomes the target, one until it is closed, and rounding to ticks."""


class ClosedTimestampExchange:
    """Closes timestamps for one store."""

    def __init__(
        self,
        context: StoreContext,
        replicas: dict[RangeId, Replica],
        leaseholders: dict[RangeId, Replica],
        loop: RaftLoop,
        incarnation: int,
    ) -> None:
        self._context = context
        self._replicas = replicas
        self._leaseholders = leaseholders
        """The replicas here that hold a lease; maintained by the store."""
        self._loop = loop
        self._outbox = loop.outbox
        self._lag_s = context.config.closed_lag_s
        self._issued = IssuedHistory(self._lag_s)
        self._old_issued = IssuedHistory(context.config.closed_lag_s + INTERVALS * context.config.closed_interval_s)
        self._everywhere: Timestamp = MIN_TIMESTAMP
        """The timestamp that all replicas should know by now to be closed."""
        self._follower_read: tuple[float, Timestamp] = (0.0, MIN_TIMESTAMP)
        """The last answer of `follower_read_ts`, after the time until which it is reused."""
        self._sender = ClosedTimestampSender(incarnation)
        """Also builds updates for this store, which handles its own like those of others."""
        self._next = 0.0
        self._repeat_at = 0.0
        self._must_send = False
        """A peer needs a full update even if no timestamp was issued."""
        self._silent: set[StoreId] = set()
        """Peers that did not support this store at the last check."""
        self._changed: dict[RangeId, None] = {}
        """Ranges whose lease or descriptor has changed since their last visit, longest waiting first."""
        self._to_visit: list[Replica] = []
        """Replicas still to be visited in the current round."""
        self._in_round: list[RangeId] | None = None
        """All ranges to be visited in the current round; None: every range led here."""
        self._indexes: dict[StoreId, dict[RangeId, int]] = {}
        """Result of the current round: store with replicas → ranges and log indexes to send it."""

    # ---- Closing ----

    def set_lag(self, lag_s: float | None) -> None:
        """Change the age at which timestamps are closed; None: as configured.  Timestamps already closed stay closed."""
        lag_s = self._context.config.closed_lag_s if lag_s is None else lag_s
        self._issued.lag_s = self._lag_s = lag_s
        self._old_issued.lag_s = lag_s + INTERVALS * self._context.config.closed_interval_s

    def note_change(self, range_id: RangeId) -> None:
        """Visit a range next time, because its lease, descriptor or replicas have changed."""
        self._changed[range_id] = None

    def tick(self, now: float) -> None:
        """Close timestamps when due, and put updates into the next frames."""
        context = self._context
        self._outbox.issued = context.timestamps.latest
        if self._to_visit:
            self._close_some(now)
            return
        if now < self._next:
            return
        self._next = now + context.config.closed_interval_s
        self._issued.lag_s = max(self._lag_s, context.late_commits.lag_s(now))
        target = max(self._issued.target(now, self._outbox.issued), context.closed_target)
        self._update_everywhere(now)
        if target == MIN_TIMESTAMP:
            return
        if target == context.closed_target and not self._must_send:
            if self._changed:
                self._amend(now)
            elif now >= self._repeat_at:
                self._repeat_at = now + context.config.closed_repeat_s
                self._send({}, ())
            return
        self._repeat_at = now + context.config.closed_repeat_s
        context.closed_target = target
        self._begin_round(now)
        self._next = now + max(context.config.closed_interval_s, len(self._to_visit) * VISIT_PAUSE_S)
        self._close_some(now)

    def _update_everywhere(self, now: float) -> None:
        if all(replica.is_leaving for replica in self._replicas.values()):
            # No store asks this one for support, so it gets no news of issued timestamps, and what it knows is outdated.
            self._everywhere, self._old_issued = MIN_TIMESTAMP, IssuedHistory(self._old_issued.lag_s)
        else:
            self._everywhere = max(self._everywhere, self._old_issued.target(now, self._outbox.issued))

    def _begin_round(self, now: float) -> None:
        """Find the ranges to visit.  In all others the new timestamp is closed at the same index as the last one."""
        leaseholders = self._leaseholders
        changed = self._loop.take_changed()
        if self._has_lost_support(now) or self._must_send:
            self._in_round = None
            self._to_visit = list(reversed(leaseholders.values()))
        else:
            self._in_round = sorted(changed.union(self._changed))
            self._to_visit = [leaseholders[range_id] for range_id in reversed(self._in_round) if range_id in leaseholders]
        self._must_send = False
        self._changed = {}
        self._indexes = {self._context.store_id: {}}

    def _has_lost_support(self, now: float) -> bool:
        """Return whether a peer has stopped supporting this store.  When a peer supports it again, the ticker wakes the ranges."""
        liveness = self._context.liveness
        peers = [store for store in self._sender.peers() if store != self._context.store_id]
        silent = {store for store in peers if liveness.supported_until(store) <= now}
        lost, self._silent = silent - self._silent, silent
        return bool(lost)

    def _close_some(self, now: float) -> None:
        """Visit some more ranges, and send the updates once all are visited.

        Sending late does no harm: writes that a range evaluated after its visit lie above the closed timestamp.
        """
        for _ in range(min(VISITED_MAX, len(self._to_visit))):
            self._visit(self._to_visit.pop(), now, self._indexes)
        if not self._to_visit:
            self._send(self._indexes, self._in_round, is_new=True)

    def _visit(self, replica: Replica, now: float, indexes: dict[StoreId, dict[RangeId, int]]) -> None:
        """Close the target in a range if its lease is held, and note the log index for the stores with replicas."""
        if replica.is_destroyed:
            return
        # The result is used until the group's next turn, so do not rely on an earlier check of the lease.
        replica.recheck_lease()
        if replica.low_water_term != replica.lease_term or not replica.holds_lease(now):
            self._changed[replica.range_id] = None  # visit it again in the next round
            return
        replica.close_timestamps()
        last = replica.raft.log.last_index
        for member in replica.descriptor.replicas:
            of_store = indexes.setdefault(member.store_id, {})
            if len(of_store) < RANGES_MAX:
                of_store[replica.range_id] = last

    def _amend(self, now: float) -> None:
        """Close the current timestamp in ranges that have changed since the last round.  For all others it is closed already."""
        changed = sorted(islice(self._changed, VISITED_MAX))
        for range_id in changed:
            del self._changed[range_id]
        indexes: dict[StoreId, dict[RangeId, int]] = {}
        for range_id in changed:
            replica = self._leaseholders.get(range_id)
            if replica is not None:
                self._visit(replica, now, indexes)
        self._send(indexes, changed)

    def _send(self, indexes: dict[StoreId, dict[RangeId, int]], visited: Sequence[RangeId] | None, *, is_new: bool = False) -> None:
        """Send updates to the peers.

        visited: the ranges that were visited; None: all.  is_new: the timestamp is a new one.
        """
        context, sender = self._context, self._sender
        for store in sorted({*indexes, *sender.peers()}):
            found = indexes.get(store, {})
            if visited is None:
                update: ClosedUpdate | None = sender.update(store, context.closed_target, found)
            else:
                update = sender.amend(store, context.closed_target, found, visited, is_new=is_new)
            if update is None:
                continue
            if store == context.store_id:
                context.closed_receiver.take(store, update)
            else:
                self._outbox.tell_closed(store, update)

    def follower_read_ts(self) -> Timestamp:
        """Return a past timestamp at which all replicas should be resolved; MIN_TIMESTAMP without replicas or soon after a start.

        If replicas here lag behind, for instance because this store is cut off, it is the oldest of theirs, but at most BEHIND_MAX older
        than usual.
        """
        now = self._context.clock.now()
        until, answer = self._follower_read
        if now >= until:
            staying = [replica.resolved_ts() for replica in self._replicas.values() if not replica.is_leaving]
            here = min(staying, default=MIN_TIMESTAMP)
            answer = Timestamp(min(self._everywhere, max(here, self._everywhere - BEHIND_MAX, MIN_TIMESTAMP)))
            pause_s = max(self._context.config.closed_interval_s, len(self._replicas) * FOLLOWER_READ_REUSE_S)
            self._follower_read = (now + pause_s, answer)
        return answer

    # ---- Receiving ----

    def receive(self, frame: StoreFrame) -> None:
        """Process the timestamps in a frame."""
        self._context.timestamps.observe(frame.issued)
        if frame.wants_closed:
            self._sender.restart(frame.sender)
            self._must_send = True
        if frame.closed is not None and not self._context.closed_receiver.take(frame.sender, frame.closed):
            self._outbox.want_closed(frame.sender)
