"""The ticker: ticks the Raft groups that are awake, renews promises of support, and lets replicas without a leader campaign.

Invariants:
- A quiet group costs nothing.  It is not ticked or visited until a message, a request or the end of a promise wakes it.
- A replica neither campaigns nor votes while this store supports its leader's store.  Its core is told every change of that support.
- When we begin to support another run of a store, our replicas forget their leaders on it until they acknowledge them again.
- Support is requested only from stores that hold replicas of groups led here.
- While no node runs statements, a store *rests*: it leaves out every second round of requests, if its peers grant a grace period of that
  length.  So its leases have no gaps, and it may be as late as before without an election.
- A store whose ticks keep being late beside steady traffic is overloaded, and asks for a grace period too.  A stall then suspends its
  leases, but causes no elections, which would add to the load.  A store that is slower than its peers asks for none.
- When a store falls silent or returns, only the replicas concerned are visited (`ReplicasByLeader`).
- When very many replicas must act at once, because their leader's store is lost or back, they are woken a few at a time and not ticked
  before.  Otherwise this store would be too busy to renew its own leases.  Replicas with waiting requests go first.  If ticks are late, the
  machine is overloaded, and still fewer are woken.
"""

import heapq
import logging
import math
from bisect import bisect_right
from collections.abc import Callable, Sequence
from itertools import chain

from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.ids import SYSTEM_RANGE, RangeId, StoreId
from dsdb.raft.messages import NO_REPLICA, ReplicaId
from dsdb.raft.ready import Role, RoleChange
from dsdb.store.leases.closed_timestamp_exchange import ClosedTimestampExchange
from dsdb.store.leases.lease_withdrawal import LeaseWithdrawal
from dsdb.store.raft_loop.loop import RaftLoop
from dsdb.store.replica.replica import Replica
from dsdb.store.replica.write_admission import has_writing_quorum
from dsdb.store.shared.context import StoreContext
from dsdb.store.shared.liveness import PAUSE_S
from dsdb.store.shared.messages import ReplicaNotice, StoreFrame, SupportRequest
from dsdb.store.shared.slowness import TIMER_SLACK

log = logging.getLogger("dsdb.store")

PEERS_PAUSE_S = 0.0005
"""Least time, for each leader here, between two scans of all leaders for the stores whose support they need."""
TICKED_MAX = 512
"""Groups ticked at a time: about 10 ms."""
WOKEN_AT_ONCE = 64
"""This many groups may be woken together without queueing."""
WAKE_PAUSE_S = 0.001
"""Least time between two checks of the wake queues."""
WAKE_REFILL_S = 0.02
"""The same while more replicas are due than may be woken."""
WANTED_AHEAD_S = 0.5
"""`wake_some_soon` schedules wakes up to this far ahead.  Longer than it takes until its caller asks again for the rest."""
LATE_S = 0.1
"""A tick that is this late shows that the processors are overloaded."""
AWAKE_ENOUGH = 256
"""With this many groups awake, let them finish first: every further one slows all others down."""
LATE_WAKES_PER_S = 10.0
"""Replicas woken per second in either of these cases."""
PATIENT_PART = 0.5
"""A busy store's renewal may wait for another frame while more than this part of the promise remains, for one interval at most."""
IDLE_REQUESTS = 3
"""Support requests of an idle store within the duration of a promise.  Waking for them is most of what it does."""
REST_AFTER_S = 10.0
"""An idle store rests after so long without a statement at any node."""
RESTING_LEFT = 1.5
"""It leaves out a round only if all support lasts for so many intervals more."""
BUSY_LATE_S = 0.02
"""A tick that is this late shows that the store is not idle, even if its groups are quiet."""
BUSY_S = 3.0
"""Time after such a tick, or the waking of a group, until the store counts as idle."""
USUAL_LAG_SHARE = 0.2
"""Ticks may be late for this share of the time.  Their further delays add up to the grace period of an overloaded store."""
STALL_COUNTED_S = 0.25
"""One tick adds at most so much, and the grace period begins above it.  So a single stall delays no fail-over."""
BACKOFF_DOUBLINGS_MAX = 3
"""So an election may take about three seconds."""
TICK_DITHER, DITHER_S = 0.2, 1.0
"""The time between ticks varies by this part, for so long after a late one."""
_GOLDEN_RATIO = (1 + math.sqrt(5)) / 2
"""The fractions of its multiples are evenly spread."""
PERIOD_BITS = 62
"""Size of the random numbers that name periods of support, so that none is drawn twice."""


class ReplicasByLeader:
    """An index of a store's replicas by the store of their leader.

    When a store falls silent or returns, this concerns only the replicas that follow it, or that lead here and have a member there.
    The index finds them without a scan of all replicas, of which there may be ten thousand.

    Invariants:
    - Every replica that leads or follows a leader is in the index, from the turn in which its Raft core reported that (`RoleChange`).
    - An entry may be outdated.  Callers check the replica itself.
    """

    def __init__(self) -> None:
        self._leading: set[RangeId] = set()
        self._followed: dict[RangeId, StoreId] = {}
        """Range → store of the leader that its replica here acknowledged last."""
        self._followers: dict[StoreId, set[RangeId]] = {}
        """The inverse of `_followed`."""

    def note(self, range_id: RangeId, followed: StoreId | None, *, leads: bool) -> None:
        """Record a replica's new role and leader."""
        (self._leading.add if leads else self._leading.discard)(range_id)
        before = self._followed.get(range_id)
        if followed == before:
            return
        if before is not None:
            del self._followed[range_id]
            self._followers[before].discard(range_id)
        if followed is not None:
            self._followed[range_id] = followed
            self._followers.setdefault(followed, set()).add(range_id)

    def forget(self, range_id: RangeId) -> None:
        """Drop a replica that was removed."""
        self.note(range_id, None, leads=False)

    def leads(self, range_id: RangeId) -> bool:
        """Return whether a replica was last recorded as a leader."""
        return range_id in self._leading

    def leading(self) -> list[RangeId]:
        """Return the ranges whose replicas here lead, ascending."""
        return sorted(self._leading)

    def followers(self, store: StoreId) -> list[RangeId]:
        """Return the ranges whose replicas here last acknowledged a leader on a store, ascending."""
        return sorted(self._followers.get(store, ()))


class Ticker:
    """Does the timed work of one store's Raft groups."""

    def __init__(
        self, context: StoreContext, replicas: dict[RangeId, Replica], loop: RaftLoop, closed_timestamps: ClosedTimestampExchange
    ) -> None:
        self._context = context
        self._replicas = replicas
        self._loop = loop
        self._closed_timestamps = closed_timestamps
        self._by_leader = ReplicasByLeader()
        self.lease_withdrawal = LeaseWithdrawal(context, replicas, loop)
        self._is_barred = True
        """Promises from an earlier run of this store may still stand, so no replica here votes."""
        self._next_request = 0.0
        self._idle_interval_s = max(context.config.support_interval_s, context.config.support_duration_s / IDLE_REQUESTS)
        self._busy_until = self._dither_until = 0.0
        self._lags_until = 0.0
        """When USUAL_LAG_SHARE will have made up for the delays of the ticks so far."""
        self._may_skip = False
        """The next round of requests may be left out."""
        self._peers: list[StoreId] = []
        """Stores with replicas of groups led here, ascending.  May for a moment include stores that no longer have any."""
        self._are_peers_outdated = True
        self._peers_at = 0.0
        """When to rebuild `_peers` if it is outdated.  That scans all leaders here."""
        self._unsupporting: set[StoreId] = set()
        """Those of `_peers` whose support for this store had ended at the last check."""
        self._scheduled_wakes: list[tuple[float, RangeId]] = []
        """When resting replicas are woken: a heap.  An entry counts only if it matches the replica's `wake_at`."""
        self._urgent_wakes: list[tuple[float, RangeId]] = []
        """The same for replicas with waiting requests, which go first."""
        self._wakes = float(WOKEN_AT_ONCE)
        """Replicas that may be woken now; refilled over time."""
        self._woken_at = 0.0
        """When `_wakes` was last refilled."""
        self._rounds = 0
        """Times that the awake groups were ticked."""
        self._ticked_last = RangeId(0)
        """Where the rotation over very many awake groups stopped."""
        self._wanted_at = 0.0
        """Enough replicas with waiting requests are scheduled to be woken before this time."""
        self._due_at = math.inf
        """When `tick` is to be called next."""
        self._tick_at = 0.0
        """When groups are ticked next.  Calls before that wake queued replicas, one by one so that their campaigns do not split the
        votes."""
        self.campaign_delay_s = 0.0
        """The head start of other stores in elections, while this one drains or is slow.  It still campaigns: its log may be longest."""
        context.on_wake_wanted = self.wake_soon

    # ---- Replicas come and change ----

    def admit(self, replica: Replica, now: float) -> None:
        """Add a replica that was loaded or created."""
        self.invalidate_peers()
        membership = replica.raft.membership
        is_alone = membership.voters == (replica.replica_id,) and not membership.is_joint
        if self._is_barred and not is_alone:
            replica.raft.set_votes_barred(True)
        self._loop.mark(replica.range_id)

    def begin(self, now: float) -> None:
        """Start.  Ranges with one replica campaign at once, the others when the promises of an earlier run have ended."""
        config = self._context.config
        barred_until = self._context.liveness.barred_until
        orphans = []
        for range_id in sorted(self._replicas):
            replica = self._replicas[range_id]
            self.admit(replica, now)
            if replica.raft.membership.voters == (replica.replica_id,):
                replica.raft.campaign()
            else:
                orphans.append(replica)
        self._schedule_wakes(orphans, max(now, barred_until), least_s=config.campaign_jitter_s)

    def _schedule_wakes(self, replicas: Sequence[Replica], begin: float, *, least_s: float = 0.0) -> None:
        """Schedule replicas to be woken within `least_s` of `begin`, or a few at a time.  Those without a leader campaign then."""
        most_s = least_s if len(replicas) <= WOKEN_AT_ONCE else max(least_s, len(replicas) / self._context.config.wakes_per_s)
        for replica in replicas:
            if not most_s:
                self._loop.mark(replica.range_id)
                continue
            spread_s = least_s if replica.range_id == SYSTEM_RANGE else most_s
            delay_s = 0.0 if replica.is_leader else self.campaign_delay_s
            self._schedule_wake(replica, begin + delay_s + self._context.chance.random() * spread_s)
            self._loop.rest(replica.range_id)

    def _schedule_wake(self, replica: Replica, when: float, *, is_urgent: bool = False) -> None:
        replica.wake_at = when
        if not replica.is_leader:
            replica.campaign_at = when
        heapq.heappush(self._urgent_wakes if is_urgent else self._scheduled_wakes, (when, replica.range_id))

    def _cancel_wake(self, replica: Replica) -> None:
        """Cancel the wake of a replica that need not campaign.  It is ticked until it is quiet."""
        if replica.wake_at < math.inf:
            self._loop.awake.add(replica.range_id)
        replica.campaign_at = replica.wake_at = math.inf

    def wake_soon(self, range_id: int) -> None:
        """Wake a replica that has a waiting request before the others."""
        replica = self._replicas.get(RangeId(range_id))
        now = self._context.clock.now()
        if replica is None or replica.wake_at <= max(now, self._wanted_at):
            return
        when = max(now, self._context.liveness.barred_until) + self._jitter()
        if when < replica.wake_at:
            # A scan may want very many ranges, so these too are woken a few at a time.
            self._wanted_at = max(now, self._wanted_at) + 1 / self._context.config.wakes_wanted_per_s
            self._schedule_wake(replica, min(max(when, self._wanted_at), replica.wake_at), is_urgent=True)

    def wake_some_soon(self, range_ids: Sequence[RangeId]) -> None:
        """Wake replicas that have waiting requests: as many as fit into WANTED_AHEAD_S.

        Callers that want very many ask again.  So a single replica that is wanted meanwhile does not wait for all of them.
        """
        until = self._context.clock.now() + WANTED_AHEAD_S
        for range_id in range_ids:
            if self._wanted_at > until:
                return
            replica = self._replicas.get(range_id)
            if replica is not None and replica.wake_at < math.inf:
                self.wake_soon(range_id)

    def invalidate_peers(self) -> None:
        """Rebuild `_peers` soon: fewer stores may be needed than before."""
        self._are_peers_outdated = True

    def _add_peers(self, replica: Replica) -> None:
        """Add the stores of a range's members, which may be new."""
        if replica.is_leader:
            stores = {member.store_id for member in replica.descriptor.replicas} - {self._context.store_id}
            if not stores.issubset(self._peers):
                self._peers = sorted(stores.union(self._peers))
        self.invalidate_peers()

    def forget(self, range_id: RangeId) -> None:
        """Drop the ticker's state of a replica that was removed."""
        self._by_leader.forget(range_id)
        self.invalidate_peers()

    def _leaders(self) -> list[Replica]:
        """Return the replicas here that lead, by range."""
        found = [self._replicas.get(range_id) for range_id in self._by_leader.leading()]
        return [replica for replica in found if replica is not None and replica.is_leader]

    def _followers(self, store: StoreId) -> list[Replica]:
        """Return the replicas here that follow a leader on a store, by range."""
        found = [self._replicas.get(range_id) for range_id in self._by_leader.followers(store)]
        return [replica for replica in found if replica is not None and _followed_store(replica) == store]

    def _jitter(self) -> float:
        return self.campaign_delay_s + self._context.chance.random() * self._context.config.campaign_jitter_s

    def on_descriptor(self, replica: Replica) -> None:
        """Handle a new applied descriptor, which may have new members or lack the leader."""
        self._add_peers(replica)
        if replica.raft.followed != NO_REPLICA and replica.has_removed(replica.raft.followed):
            self._note_leader(replica)

    def _note_leader(self, replica: Replica) -> None:
        """Tell the core whether our promise protects the leader that it follows."""
        followed = _followed_store(replica)
        self._by_leader.note(replica.range_id, followed, leads=replica.is_leader)
        replica.raft.set_leader_supported(followed is not None and self._context.liveness.promises(followed))

    def on_role(self, replica: Replica, change: RoleChange) -> None:
        """Handle a new role, term or leader."""
        context, has_led = self._context, self._by_leader.leads(replica.range_id)
        replica.recheck_lease()
        self._note_leader(replica)
        if change.leader != NO_REPLICA:
            self._cancel_wake(replica)
        elif change.term > replica.raft.followed_term and replica.raft.vote not in (NO_REPLICA, replica.replica_id):
            self._put_off_campaign(replica)
        elif has_led and replica.raft.vote == NO_REPLICA:
            # A newer term has deposed it.  If the voters support this store again, as after a stall, no other replica can win.  An election
            # timeout would take seconds, because it counts ticks, which an overload delays.
            replica.campaign_at = context.clock.now() + self.campaign_delay_s + 2 * context.config.campaign_jitter_s
        if change.role is Role.LEADER:
            self._ask_support_for(replica, context.clock.now())
        else:
            self.invalidate_peers()

    def _put_off_campaign(self, replica: Replica) -> None:
        """Give the candidate that a replica has just voted for the time to win.

        Until the votes are synced, the candidate would grant a pre-vote.  The voter would then depose it, but lack its first entry, so the
        range would have no leader until an election timeout.
        """
        when = self._context.clock.now() + self.campaign_delay_s + 2 * self._context.config.campaign_jitter_s
        if replica.campaign_at < when:
            self._cancel_wake(replica)
            replica.campaign_at = when

    # ---- Time ----

    def pause_s(self, now: float) -> float:
        """Return the time until `tick` has something to do.

        If no group is awake and no request has a deadline, only support has to be renewed or may end.  A group that is woken in between
        gets its first tick a little late, which does no harm.
        """
        context = self._context
        tick_s = context.config.tick_interval_s
        if not (self._loop.awake or self._is_barred or context.deadlines.has_waiters):
            due_s = min(self._next_request, context.liveness.next_lapse()) - now
            tick_s = min(max(due_s, tick_s / 10), self._idle_interval_s)
        elif now < self._dither_until:
            # Even intervals could keep step with the slices of a throttled process, and hide its stops.
            tick_s *= 1 + TICK_DITHER * (2 * (self._rounds * _GOLDEN_RATIO % 1) - 1)
        if self._tick_at <= now or now + tick_s < self._tick_at:
            self._tick_at = now + tick_s
        next_at = min([self._tick_at, *[queue[0][0] for queue in (self._urgent_wakes, self._scheduled_wakes) if queue]])
        self._due_at = max(next_at, now + (WAKE_PAUSE_S if self._wakes >= 1 else WAKE_REFILL_S))
        return self._due_at - now

    def tick(self) -> None:
        """Do everything that is due."""
        context = self._context
        now = context.clock.now()
        self._wake_due(now)
        if now < self._tick_at:
            self._loop.outbox.flush()
            return
        self._tick_at = now
        context.deadlines.sweep(now)
        if self._peers or context.liveness.has_promises or context.slowness.cause:
            self.lease_withdrawal.measure(now, late_s := max(now - self._due_at, 0.0))
            if late_s > TIMER_SLACK * context.config.tick_interval_s:
                self._dither_until = now + DITHER_S
                self._note_lag(now, late_s)
        self.lease_withdrawal.tick(self._leaders, self._needed_peers, now)
        if self._is_barred and not context.liveness.is_barred(now):
            self._is_barred = False
            for range_id in sorted(self._replicas):
                self._replicas[range_id].raft.set_votes_barred(False)
        for store in context.liveness.lapsed(now):
            self._on_promise_ended(store, now)
        if self._may_skip and now >= self._next_request:
            self._skip_round(now)
        if now >= self._next_request:
            self._ask_support(now)
            self._wake_unsupported(now)
            self._closed_timestamps.tick(now)
        self._tick_groups(now)
        self._loop.outbox.flush()

    def _wake_due(self, now: float) -> None:
        """Wake the replicas that are due, those with waiting requests first, as many as the store can handle."""
        config = self._context.config
        is_overloaded = now - self._due_at > LATE_S or len(self._loop.awake) > AWAKE_ENOUGH
        per_s = LATE_WAKES_PER_S if is_overloaded else config.wakes_per_s + config.wakes_wanted_per_s
        self._wakes = min(self._wakes + (now - self._woken_at) * per_s, WOKEN_AT_ONCE)
        self._woken_at = now
        for queue in (self._urgent_wakes, self._scheduled_wakes):
            while queue and queue[0][0] <= now:
                when, range_id = queue[0]
                replica = self._replicas.get(range_id)
                if replica is not None and replica.wake_at == when:
                    if self._wakes < 1:
                        break
                    self._wakes -= 1
                    replica.wake_at = math.inf
                    if not replica.is_leader:
                        self._campaign(replica, now)
                    self._loop.mark(range_id)
                heapq.heappop(queue)

    def _campaign(self, replica: Replica, now: float) -> None:
        pause_s = (2 + self._context.chance.random()) * self._context.config.campaign_jitter_s
        replica.campaign_at = now + self.campaign_delay_s + pause_s * _election_backoff(replica)
        if not self._loop.is_stalled:
            replica.raft.campaign()

    def _ticked_now(self) -> list[RangeId]:
        """Return the awake groups to tick now.  Of very many, take some in rotation; time passes more slowly for them."""
        awake = sorted(self._loop.awake)
        if len(awake) > TICKED_MAX:
            begin = bisect_right(awake, self._ticked_last)
            awake = [*awake[begin:], *awake[:begin]][:TICKED_MAX]
            self._ticked_last = awake[-1]
        return awake

    def _tick_groups(self, now: float) -> None:
        if self._loop.is_stalled:
            return  # no core's output can be written, and a leader would believe the others silent
        awake = self._loop.awake
        self._rounds += 1
        # A lease rests on the support of stores, so its heartbeats only announce commits and find lost messages.
        skips_leaseholders = self._rounds % round(self._context.commit_latency.stretch)
        promises, full = self._context.liveness.promises, self._context.disk_health.peers
        for range_id in self._ticked_now():
            replica = self._replicas.get(range_id)
            if replica is None or replica.is_halted:
                awake.discard(range_id)
                continue
            if replica.is_installing or (skips_leaseholders and not replica.is_changing and replica.holds_lease(now)):
                continue
            if replica.campaign_at <= now:
                self._campaign(replica, now)
            elif is_quiet(replica, promises) or _can_rest(replica):
                awake.discard(range_id)
                continue
            elif full and replica.holds_lease(now):
                # Stores with full disks answer no heartbeats, and nobody could lead after this replica had stepped down.
                for replica_id, store in replica.stores.items():
                    if store in full:
                        replica.raft.report_alive(replica_id)
            self._inquire_when_orphaned(replica, now)
            if replica.raft.leader != NO_REPLICA or self._rounds % _election_backoff(replica) == 0:
                replica.raft.tick(replica.is_leader and (_is_supported(replica, now) or self._overload_grace_s(now) > 0))
            if replica.raft.has_ready:
                self._loop.mark(range_id)

    def _inquire_when_orphaned(self, replica: Replica, now: float) -> None:
        """Ask the other members now and then whether a replica without a leader was removed, or whether enough voters know that."""
        store = _followed_store(replica)
        is_led = replica.is_leader or (store is not None and self._context.liveness.promises(store))
        if is_led and not replica.is_leaving:
            replica.inquire_at = math.inf
            return
        interval_s = self._context.config.inquiry_interval_s
        if replica.inquire_at <= now:
            notice = ReplicaNotice(replica.range_id, replica.replica_id)
            # Notices of its removal may name voters that joined after its last descriptor.
            stores = dict.fromkeys(chain((member.store_id for member in replica.descriptor.replicas), *replica.removal_notices.values()))
            for other in stores:
                if other != self._context.store_id:
                    self._loop.outbox.inquire(other, notice)
            replica.inquire_at = now + interval_s
        replica.inquire_at = min(replica.inquire_at, now + interval_s)

    def inquire(self, descriptor: RangeDescriptor) -> None:
        """If a newer descriptor does not name our replica, ask its members whether it was removed.  The notice may have been lost."""
        replica = self._replicas.get(descriptor.range_id)
        if replica is None or replica.descriptor.generation >= descriptor.generation or descriptor.replica(replica.replica_id) is not None:
            return
        for member in descriptor.replicas:
            self._loop.outbox.inquire(member.store_id, ReplicaNotice(replica.range_id, replica.replica_id))
        self._loop.schedule()

    def answer_inquiry(self, sender: StoreId, notice: ReplicaNotice) -> None:
        """Tell a replica that it was removed, or, if we lead its range, that it has a leader."""
        replica = self._replicas.get(notice.range_id)
        if replica is None or replica.is_installing:
            return
        if replica.has_removed(notice.replica_id):
            self._loop.tell_removed(sender, replica.removal_notice(notice.replica_id))
        elif replica.is_leader:
            replica.raft.renew_support(notice.replica_id)
            replica.recheck_lease()
            self._loop.mark(notice.range_id)

    def _on_promise_ended(self, store: StoreId, now: float) -> None:
        """Let the replicas that follow a store elect other leaders, after our promise to it has ended."""
        freed = self._followers(store)
        for replica in freed:
            replica.raft.set_leader_supported(False)
            self._loop.mark(replica.range_id)
        if freed:
            # Writes wait, so the jitter is short.  A store that has only stalled together with this one gets a moment to ask again.
            jitter_s = self._context.config.campaign_jitter_s
            self._schedule_wakes(freed, now + jitter_s / 10, least_s=jitter_s / 4)
            log.info("store %d: store %d is silent; %d replicas may elect another leader", self._context.store_id, store, len(freed))

    # ---- Support ----

    def _needed_peers(self, now: float) -> list[StoreId]:
        if self._are_peers_outdated and now >= self._peers_at:
            self._are_peers_outdated = False
            leaders = self._leaders()
            self._peers_at = now + len(leaders) * PEERS_PAUSE_S
            needed: set[StoreId] = set()
            for replica in leaders:
                needed.update([member.store_id for member in replica.descriptor.replicas])
            needed.discard(self._context.store_id)
            self._peers = sorted(needed)
        return self._peers

    def _ask_support(self, now: float) -> None:
        """Request support from all stores whose support is needed, and send the grants that waited for a frame."""
        liveness, config = self._context.liveness, self._context.config
        # The system range also wakes in an idle cluster.
        if not self._loop.awake <= {SYSTEM_RANGE} or now - self._due_at > BUSY_LATE_S:
            self._busy_until = now + BUSY_S
        is_busy = now < self._busy_until
        # An idle store asks at round times, at which the node's other timers end too (`env/beats`).
        self._next_request = now + config.support_interval_s if is_busy else (now // self._idle_interval_s + 1) * self._idle_interval_s
        enough_until = now + config.support_duration_s * PATIENT_PART
        grace_s = self._idle_interval_s if self._rests(now) else self._overload_grace_s(now)
        peers = self._needed_peers(now)
        for store in peers:
            may_wait = is_busy and liveness.supported_until(store) > enough_until
            self._loop.outbox.request(store, liveness.request(now, store, may_wait=may_wait, grace_s=grace_s))
        self._loop.outbox.send_owed()
        # All stores of a machine leave out the same rounds, and so wake together.
        is_even = now // self._idle_interval_s % 2 == 0
        self._may_skip = bool(grace_s and peers) and is_even and liveness.round_trip_s(now) < grace_s / 2

    def _note_lag(self, now: float, late_s: float) -> None:
        if self._context.traffic.is_steady:
            until = max(self._lags_until, now) + min(late_s, STALL_COUNTED_S) / USUAL_LAG_SHARE
            self._lags_until = min(until, now + PAUSE_S / USUAL_LAG_SHARE)

    def _overload_grace_s(self, now: float) -> float:
        """Return by how much longer than its support this store may stall; 0 unless it is overloaded."""
        if self._context.slowness.cause:
            return 0.0
        return max(self._lags_until - (now + STALL_COUNTED_S / USUAL_LAG_SHARE), 0.0) * USUAL_LAG_SHARE

    def _rests(self, now: float) -> bool:
        return now >= max(self._busy_until, self._context.traffic.active_at + REST_AFTER_S)

    def _skip_round(self, now: float) -> None:
        """Leave out the round that is due, if the store still rests, and all peers have answered the last one with a grace period."""
        liveness, self._may_skip = self._context.liveness, False
        needed_until = now + RESTING_LEFT * self._idle_interval_s
        if self._rests(now) and all(liveness.grace_s(store) and liveness.supported_until(store) > needed_until for store in self._peers):
            self._next_request += self._idle_interval_s
            self._loop.outbox.send_owed()

    def _ask_support_for(self, replica: Replica, now: float) -> None:
        """Request the support that a new leader, or one with new members, lacks."""
        liveness = self._context.liveness
        self._add_peers(replica)
        for store in sorted({member.store_id for member in replica.descriptor.replicas} - {self._context.store_id}):
            if liveness.supported_until(store) <= now:
                self._loop.outbox.request(store, liveness.request(now))

    def _wake_unsupported(self, now: float) -> None:
        """Wake the groups led here that have just lost a quorum's support.  They are ticked until they step down."""
        liveness = self._context.liveness
        ended = [store for store in self._needed_peers(now) if liveness.supported_until(store) <= now]
        over = {store for store in ended if liveness.supported_until(store) + liveness.grace_s(store) <= now}
        lost, self._unsupporting = over - self._unsupporting, over
        if lost:
            concerned = [one for one in self._leaders() if any(member.store_id in lost for member in one.descriptor.replicas)]
            self._schedule_wakes([one for one in concerned if not one.holds_lease(now)], now)

    def receive(self, frame: StoreFrame) -> None:
        """Process the support request and grant in a frame."""
        context = self._context
        now = context.clock.now()
        self.lease_withdrawal.hear(frame)
        if frame.is_stopping:
            context.stopping_peers.add(frame.sender)
        else:
            context.stopping_peers.discard(frame.sender)
        if frame.grant is not None:
            was_over = context.liveness.supported_until(frame.sender) <= now
            context.liveness.time_grant(frame.sender, frame.grant, now)
            is_new = context.liveness.take_grant(frame.sender, frame.grant)
            if is_new or was_over:
                self._on_support(frame.sender, now, is_new=is_new)
        if frame.request is not None:
            self._on_request(frame.sender, frame.request, now)

    def _on_request(self, store: StoreId, request: SupportRequest, now: float) -> None:
        """Grant support, unless a promise to another run of the store still stands."""
        liveness = self._context.liveness
        is_other_run = liveness.is_other_run(store, request)
        if is_other_run and liveness.promises(store):
            # Either run may be the current one, whose leases rest on the promise.  The current one will ask again.
            return
        grant, is_new = liveness.take_request(store, request, now, self._context.chance.getrandbits(PERIOD_BITS))
        if request.may_wait and not is_new and store in self._peers:
            # Our next request to it is due soon.  So a busy pair of stores exchanges two frames per interval, not four.
            self._loop.outbox.grant_later(store, grant)
        else:
            self._loop.outbox.grant(store, grant)
        if is_other_run:
            # A leader of this run asks for new acknowledgements when it gets the grant.  The others ended with their run.
            followers = self._followers(store)
            for replica in followers:
                replica.raft.forget_leader()
            self._schedule_wakes(followers, now, least_s=self._context.config.campaign_jitter_s)
        elif is_new:
            for replica in self._followers(store):
                replica.raft.set_leader_supported(True)
                self._cancel_wake(replica)

    def _on_support(self, store: StoreId, now: float, *, is_new: bool) -> None:
        """Resume what waited for a store's support.

        is_new: its promise had ended in between.  Its earlier acknowledgements no longer count and must be repeated.  Otherwise it voted
        for no other leader, and only the groups with something to send it are woken.
        """
        woken = []
        for replica in self._leaders():
            member = replica.descriptor.replica_on(store)
            if member is None or (not is_new and replica.raft.is_quiet):
                continue
            if is_new:
                replica.raft.renew_support(member.replica_id)
                replica.recheck_lease()
            woken.append(replica)
        self._schedule_wakes(woken, now)


def _followed_store(replica: Replica) -> StoreId | None:
    """Return the store of the leader that this replica must not vote against while we support that store.

    A removed leader has no such protection.  It may be destroyed before the core knows that it has left, and its store lives on.
    """
    followed = replica.raft.followed
    return None if followed == NO_REPLICA or replica.has_removed(followed) else replica.stores.get(followed)


def _is_supported(leader: Replica, now: float) -> bool:
    """Return whether the stores of a quorum support a leader, even if their replicas have yet to acknowledge it."""
    return leader.holds_lease(now) or has_writing_quorum(leader.context, leader.raft.membership, leader.replica_id, leader.stores)


def _election_backoff(replica: Replica) -> int:
    """Return a factor for the time until the next campaign.  It doubles with each term that has had no leader.

    An election needs two syncs in a row.  On slow disks or a busy machine, each campaign would otherwise abort the one before.
    """
    return 1 << min(max(replica.raft.term - replica.raft.log.last_term, 0), BACKOFF_DOUBLINGS_MAX)


def is_quiet(replica: Replica, promises: Callable[[StoreId], bool]) -> bool:
    """Return whether a replica needs no ticks.  The end of our promise to its leader's store tells it that the leader is dead.

    A leader without a quorum's support needs ticks in order to step down: its messages may arrive while it receives none, so that its
    followers would support it forever.  Followers on stores that do not support this one need no ticks; they are contacted again when the
    support returns.
    """
    raft, context = replica.raft, replica.context
    if replica.is_leaving:
        return False
    if raft.role is Role.LEADER:
        now = context.clock.now()

        def is_dead(replica_id: ReplicaId) -> bool:
            store = replica.stores.get(replica_id)
            return store is not None and context.liveness.supported_until(store) <= now

        return raft.is_quiet_ignoring(is_dead) and replica.holds_lease(now)
    if not raft.is_quiet:
        return False
    store = _followed_store(replica)
    return store is not None and promises(store)


def _can_rest(replica: Replica) -> bool:
    """Return whether a replica that is queued to be woken needs no ticks until then.

    A replica that campaigns wakes the others.  If thousands without a leader stayed awake, they would slow down all elections.
    """
    raft = replica.raft
    if replica.wake_at == math.inf or replica.is_leaving:
        return False
    return raft.role is Role.FOLLOWER or (raft.role is Role.LEADER and raft.is_quiet_ignoring(lambda _: True))
