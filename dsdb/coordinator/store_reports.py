"""Collects reports from all stores and merges them into the coordinator's view of the cluster.  A report contains only changes.

    coordinator ── ReportRequest(life, since) ─▶ store ─ changed replicas ─▶ _Tracker ─▶ merge by range ─▶ ClusterView

Invariants:
- A round sends one message to each store, and more only if the changes exceed a page.  It never sends one per range.
- The last report of a store stays valid until a newer one, so a range is still known if none of its stores answers.
- A range that was merged is not in the view, and each store that still has a replica of it is told.
- A store that does not answer or cannot write is suspect at once.  It is dead `dead_after_s` after it was last healthy.
- A store must be healthy without a break for some time to count as reliable, and longer not to count as a newcomer.  That also holds
  after a change of coordinator.  Both times are shorter in a young cluster, whose first stores are all new.
"""

import logging
import math
from bisect import bisect_left, insort
from collections.abc import Awaitable, Callable, Sequence

import msgspec
import trio

from dsdb.coordinator.load.usage import NodeUsage, UsageHistory
from dsdb.coordinator.placement import Locality
from dsdb.coordinator.view import ClusterView, DiskUse, NodeState, RangeView, StoreState, StoreView
from dsdb.env import Clock
from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.ids import SYSTEM_RANGE, NodeId, RangeId, StoreId
from dsdb.rpc import Method, MethodKind, RpcError
from dsdb.scheduler import turn
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp
from dsdb.store.reports.replica_reports import NOT_REPORTED, ReplicaReport, StoreReport
from dsdb.store.state.merging import is_absorbed

log = logging.getLogger("dsdb.coordinator")

PAGE_RANGES = 500
"""Ranges in one report, about 50 KiB, which take about 3 ms to merge."""
CAPACITY_STEP_BYTES = 256 << 20
"""Capacities are rounded down to this step, and to a sixteenth of it for small disks.  The free space of a disk changes all the time, and
small changes need no new plan."""
STRAYS_MAX = 100
"""Surplus replicas that one request names."""
ANSWER_S = 1.0
"""Time limit for a store's answer.  Then the store is suspect."""
MEASURED_AFTER_S = 4.0
"""How long a new leaseholder needs to measure the load of a range.  It measures once a second, beginning with the second round."""
BEHIND_S = 1.0
"""A replica counts as behind once reports have said so for this long.  Each is for a moment after an election."""
RETRY_S = 1.0
"""Time between two requests to a store that does not answer."""
RELIABLE_AFTER_S = 60.0
"""A store is reliable after being healthy for this long, for `dead_after_s`, or for half the cluster's age, whichever is shortest."""
PINNED_S = 600.0
"""A group stays where a plan put it for this long after its load has ended."""
NEWCOMER_S = 600.0
"""A store is a newcomer until it has been healthy for this long, or for half the cluster's age, whichever is shorter."""


class ReportRequest(msgspec.Struct, frozen=True, array_like=True):
    """Ask a store for its changes, and tell its node the desired state.

    life: changes with each start of the store; since: the version up to which the coordinator has its changes.
    strays: descriptors that show a replica on the store to be surplus: the newest of its range, which does not name it, or that of a
    range into which it was merged.  The store checks itself whether to remove it.
    system_range: its descriptor, for a node that was down while all replicas that it knows moved.
    issued: the newest timestamp.  A store that shares no range with others hears of none otherwise, and could close none.
    samples_per_s: how many transactions the node should sample.  held: those of `ClusterView.held` that the store leads.
    homes: likewise, if they have changed.  The node only keeps them for the next coordinator.
    pinned: all of `ClusterView.pinned`, in the same way.  Every node keeps them, because their leaseholder may fail with the coordinator.
    """

    life: int
    since: int
    count_max: int
    node_state: NodeState
    strays: tuple[RangeDescriptor, ...] = ()
    system_range: RangeDescriptor | None = None
    issued: Timestamp = MIN_TIMESTAMP
    samples_per_s: float = 0.0
    held: tuple[RangeId, ...] = ()
    homes: dict[RangeId, tuple[StoreId, ...]] | None = None
    pinned: tuple[RangeId, ...] | None = None


class ReportReply(msgspec.Struct, frozen=True, array_like=True):
    """The changes.  capacity_bytes: the size of the replicas plus the free space of the disk; 0 if unknown."""

    report: StoreReport
    capacity_bytes: int
    disk: DiskUse | None = None
    """None for a store in memory, and from earlier versions."""
    usage: NodeUsage | None = None
    """None from earlier versions."""
    detours: tuple[NodeId, ...] = ()
    """The nodes that this one reaches only through a third."""
    homes: dict[RangeId, tuple[StoreId, ...]] = {}
    pinned: tuple[RangeId, ...] = ()
    """Both for a new coordinator: those from the last one."""


REPORT: Method[ReportRequest, ReportReply] = Method(44, "report", MethodKind.CALL, ReportRequest, ReportReply)

AskForReport = Callable[[NodeId, ReportRequest, float], Awaitable[ReportReply]]
"""Asks a node for a report, with a time limit in seconds.  Raises RpcError."""


class Member(msgspec.Struct, frozen=True, kw_only=True):
    """A store in the directory of nodes."""

    store_id: StoreId
    node_id: NodeId
    locality: Locality


class _Tracker:
    """The state of one store, from its reports."""

    def __init__(self, now: float) -> None:
        self.life = 0
        self.up_to = 0
        self.replicas: dict[RangeId, ReplicaReport] = {}
        self.strays: set[RangeId] = set()
        """Ranges that were merged, or whose newest descriptor does not name the replica on this store."""
        self.unconfirmed: set[RangeId] = set()
        """Replicas reported before the store restarted.  They are dropped unless it reports them again."""
        self.heard_at = now
        self.healthy_at = now
        """When the store last answered and could write."""
        self.healthy_since = -math.inf
        """When the store last recovered from a failure."""
        self.up_s = self.age_s = 0.0
        """Time since its start, and age of its store, both at `heard_at`; infinite if an older version does not report them."""
        self.is_full = self.is_slow = False
        self.why_slow = ""
        self.behind_since: dict[tuple[RangeId, StoreId], float] = {}
        """`StoreReport.behind`, and when each was first reported."""
        self.asked_at = now - RETRY_S
        self.answered_ask_at = -math.inf
        """`asked_at` of the last request that it answered completely."""
        self.is_silent = False
        self.is_complete = False
        """The store has reported all its replicas, or did not answer."""
        self.capacity_bytes = 0
        self.detours: tuple[NodeId, ...] = ()
        self.homes: dict[RangeId, tuple[StoreId, ...]] = {}
        self.pinned: set[RangeId] = set()
        """Both as its node keeps them."""
        self.disk: DiskUse | None = None
        self.up_to_date: dict[StoreId, int] | None = None
        """`StoreReport.up_to_date` of the last report."""

    @property
    def is_healthy(self) -> bool:
        """Whether the store answers and can write."""
        return not self.is_silent and not self.is_full

    def healthy_s(self, now: float) -> float:
        """Return for how long a healthy store has been so without a break."""
        return min(self.up_s, now - self.healthy_since)

    def record_health(self, report: StoreReport, now: float) -> None:
        """Record the health of the store."""
        was_healthy = self.is_healthy
        self.heard_at = now
        self.is_silent = False
        self.is_full, self.is_slow, self.why_slow = report.is_full, report.is_slow, report.why_slow
        if not report.has_more:
            self.behind_since = {replica: self.behind_since.get(replica, now) for replica in report.behind}
        self.up_to_date = report.up_to_date
        self.up_s = math.inf if report.up_s == NOT_REPORTED else report.up_s
        self.age_s = math.inf if report.age_s == NOT_REPORTED else report.age_s
        if self.is_healthy:
            self.healthy_at = now
            if not was_healthy:
                self.healthy_since = now


class ReportCollector:
    """Collects reports while this node is the coordinator.  A new coordinator starts with an empty one."""

    def __init__(self, clock: Clock, ask: AskForReport, *, dead_after_s: float) -> None:
        self.view = ClusterView()
        self._clock = clock
        self._ask = ask
        self.dead_after_s = dead_after_s
        """How long a store may be unhealthy before it is dead.  May change at any time."""
        self.samples_per_s = 0.0
        """How many transactions each node should sample.  May change at any time."""
        self.usage: dict[StoreId, UsageHistory] = {}
        """Of the stores that answer and report it."""
        self._trackers: dict[StoreId, _Tracker] = {}
        self._holders: dict[RangeId, set[StoreId]] = {}
        self._merged = MergedRanges()
        self._measured_at: dict[RangeId, float] = {}
        """Range whose lease has moved → when the load that its new leaseholder reports counts."""
        self.has_changes = False
        """The last round changed the view."""

    @property
    def is_complete(self) -> bool:
        """Whether every store has reported all its replicas, or did not answer."""
        return all(tracker.is_complete for tracker in self._trackers.values())

    def silence_s(self, store_id: StoreId) -> float:
        """Return how long a store has not answered, 0 if it does."""
        tracker = self._trackers.get(store_id)
        return 0.0 if tracker is None or not tracker.is_silent else self._clock.now() - tracker.heard_at

    def is_empty(self, store_id: StoreId, since: float) -> bool:
        """Say whether a store has answered a request made since a time, and has no replica."""
        tracker = self._trackers[store_id]
        return tracker.answered_ask_at >= since and not tracker.replicas

    def detours(self, store_id: StoreId) -> tuple[NodeId, ...]:
        """Return the nodes to which a store has last reported a broken link."""
        tracker = self._trackers.get(store_id)
        return () if tracker is None else tracker.detours

    def disk(self, store_id: StoreId) -> DiskUse | None:
        """Return what a store last told of its disk."""
        tracker = self._trackers.get(store_id)
        return None if tracker is None else tracker.disk

    def reliable_in_s(self, store_id: StoreId) -> float:
        """Return in how long a store becomes reliable if it stays healthy, 0 if it is."""
        return self._proven_in_s(store_id, min(RELIABLE_AFTER_S, self.dead_after_s))

    def newcomer_for_s(self, store_id: StoreId) -> float:
        """Return for how much longer a store is a newcomer if it stays healthy, 0 if it is none."""
        return self._proven_in_s(store_id, NEWCOMER_S)

    def _proven_in_s(self, store_id: StoreId, wanted_s: float) -> float:
        tracker, now = self._trackers[store_id], self._clock.now()
        healthy_s = tracker.healthy_s(now)
        # Half the cluster's age grows half as fast as the time for which the store has been healthy.
        return max(0.0, min(wanted_s - healthy_s, self._cluster_age_s(now) - 2 * healthy_s))

    def _cluster_age_s(self, now: float) -> float:
        return max((tracker.age_s + now - tracker.heard_at for tracker in self._trackers.values()), default=0.0)

    def behind(self, store_id: StoreId) -> int | None:
        """Return how many replicas of a store no leaseholder confirms to be up to date.  None while a node runs an earlier version."""
        confirmed = 0
        for tracker in list(self._trackers.values()):
            if not tracker.is_silent:
                if tracker.up_to_date is None:
                    return None
                confirmed += tracker.up_to_date.get(store_id, 0)
        replicas = self.view.totals[store_id].replicas
        return replicas if self._trackers[store_id].is_silent else max(replicas - confirmed, 0)

    async def collect(self, members: Sequence[Member], node_states: dict[NodeId, NodeState], issued: Timestamp = MIN_TIMESTAMP) -> None:
        """Ask every store for its changes, and merge them into the view.  issued: the newest timestamp, to tell the stores."""
        self.has_changes = False
        async with trio.open_nursery() as nursery:
            for member in members:
                now = self._clock.now()
                tracker = self._trackers.setdefault(member.store_id, _Tracker(now))
                if not tracker.is_silent or now - tracker.asked_at >= RETRY_S:
                    tracker.asked_at = now
                    node_state = node_states.get(member.node_id, NodeState.ACTIVE)
                    nursery.start_soon(self._fetch_reports, member, tracker, node_state, issued)
        version = self.view.version
        now = self._clock.now()
        measured = sorted(range_id for range_id, at in self._measured_at.items() if at <= now)
        for range_id in measured[:PAGE_RANGES]:
            del self._measured_at[range_id]
            self.view.settle(range_id)
            self._merge(range_id)
        cluster_age_s = self._cluster_age_s(now)
        for member in members:
            self._put_store(member, node_states.get(member.node_id, NodeState.ACTIVE), cluster_age_s)
        heard = [tracker for tracker in self._trackers.values() if not tracker.is_silent]
        self.view.set_behind(frozenset(one for each in heard for one, at in each.behind_since.items() if each.heard_at >= at + BEHIND_S))
        self.has_changes = self.has_changes or self.view.version != version

    async def _fetch_reports(self, member: Member, tracker: _Tracker, node_state: NodeState, issued: Timestamp) -> None:
        try:
            while True:
                strays = tuple([self._newest_for(range_id) for range_id in sorted(tracker.strays)[:STRAYS_MAX]])
                system = self.view.ranges.get(SYSTEM_RANGE)
                system_range = None if system is None else system.desc
                led = self.view.leases_on.get(member.store_id, set())
                homes = {range_id: self.view.homes[range_id] for range_id in sorted(self.view.homes.keys() & led)}
                held, news = tuple(sorted(self.view.held & led)), None if homes == tracker.homes else homes
                request = ReportRequest(
                    tracker.life, tracker.up_to, PAGE_RANGES, node_state, strays, system_range, issued, self.samples_per_s, held, news
                )
                if self.view.pinned.keys() != tracker.pinned:
                    request = msgspec.structs.replace(request, pinned=tuple(sorted(self.view.pinned)))
                reply = await self._ask(member.node_id, request, ANSWER_S)
                self._note_pinned(tracker, request, reply)
                tracker.homes = homes if reply.report.life == tracker.life else reply.homes
                self.view.homes |= reply.homes
                self.view.held.update(reply.homes)
                tracker.capacity_bytes = _rounded(reply.capacity_bytes)
                tracker.disk, tracker.detours = reply.disk, reply.detours
                self._note_usage(member.store_id, reply.usage)
                self._apply_report(member.store_id, tracker, reply.report)
                tracker.record_health(reply.report, self._clock.now())
                if not reply.report.has_more:
                    break
                await turn(is_urgent=True)  # the own store answers without waiting, so yield here
        except RpcError as error:
            if not tracker.is_silent and node_state is not NodeState.DECOMMISSIONED:
                log.info("store %d does not answer: %s", member.store_id, error)
            tracker.is_silent = tracker.is_complete = True
            self._note_usage(member.store_id, None)
            return
        tracker.is_complete = True
        tracker.answered_ask_at = tracker.asked_at

    def _note_pinned(self, tracker: _Tracker, request: ReportRequest, reply: ReportReply) -> None:
        if reply.report.life != tracker.life:
            tracker.pinned = set(reply.pinned)
            self.view.set_pinned(dict.fromkeys(reply.pinned, self._clock.now() + PINNED_S) | self.view.pinned)
        elif request.pinned is not None:
            tracker.pinned = set(request.pinned)

    def _note_usage(self, store_id: StoreId, usage: NodeUsage | None) -> None:
        if usage is None:
            self.usage.pop(store_id, None)
        else:
            now = self._clock.now()
            self.usage.setdefault(store_id, UsageHistory(store_id, now)).add(usage, now)

    def _put_store(self, member: Member, node_state: NodeState, cluster_age_s: float) -> None:
        tracker = self._trackers[member.store_id]
        now = self._clock.now()
        state = StoreState.LIVE
        if not tracker.is_healthy:
            state = StoreState.DEAD if now - tracker.healthy_at >= self.dead_after_s else StoreState.SUSPECT
        healthy_s = tracker.healthy_s(now)
        known = self.view.stores.get(member.store_id)
        # A decommissioned node is meant to stop, so its silence is no news.
        if known is not None and known.state is not state and node_state is not NodeState.DECOMMISSIONED:
            log.info("store %d is %s", member.store_id, state.value)
        self.view.put_store(
            StoreView(
                store_id=member.store_id,
                node_id=member.node_id,
                locality=member.locality,
                state=state,
                node_state=node_state,
                capacity_bytes=tracker.capacity_bytes,
                is_full=tracker.is_full,
                is_slow=tracker.is_slow,
                why_slow="" if tracker.is_silent else tracker.why_slow,
                is_reliable=tracker.is_healthy and healthy_s >= min(RELIABLE_AFTER_S, self.dead_after_s, cluster_age_s / 2),
                is_newcomer=healthy_s < min(NEWCOMER_S, cluster_age_s / 2),
            )
        )

    # ---- Ranges ----

    def _apply_report(self, store_id: StoreId, tracker: _Tracker, report: StoreReport) -> None:
        if report.life != tracker.life:
            tracker.life = report.life
            tracker.unconfirmed = set(tracker.replicas)
        tracker.up_to = report.up_to
        changed = []
        for replica in report.replicas:
            range_id = replica.descriptor.range_id
            tracker.replicas[range_id] = replica
            tracker.unconfirmed.discard(range_id)
            self._holders.setdefault(range_id, set()).add(store_id)
            changed.append(range_id)
        gone = list(report.gone)
        if not report.has_more and tracker.unconfirmed:
            gone += sorted(tracker.unconfirmed)
            tracker.unconfirmed = set()
        for range_id in gone:
            tracker.replicas.pop(range_id, None)
            self._holders.get(range_id, set()).discard(store_id)
            tracker.strays.discard(range_id)
            changed.append(range_id)
        self.has_changes = self.has_changes or bool(changed)
        for range_id in changed:
            self._merge(range_id)

    def _newest_for(self, range_id: RangeId) -> RangeDescriptor:
        """Return the descriptor of a range, or of the range into which it was merged."""
        return self._merged.successors.get(range_id) or self.view.ranges[range_id].desc

    def _drop_merged(self, range_id: RangeId) -> None:
        """Drop a range that was merged, and have its replicas removed.  A dead store may keep one for ever, and nothing can repair it."""
        self.view.drop_range(range_id)
        for store_id in self._holders[range_id]:
            self._trackers[store_id].strays.add(range_id)

    def _merge(self, range_id: RangeId) -> None:
        """Merge the reports of a range's stores: take the newest descriptor, and the leaseholder of the highest term."""
        holders = self._holders.get(range_id)
        if not holders:
            self._holders.pop(range_id, None)
            self._merged.forget(range_id)
            self.view.drop_range(range_id)
            return
        reports = [(store_id, self._trackers[store_id].replicas[range_id]) for store_id in sorted(holders)]
        newest = max(reports, key=lambda pair: pair[1].descriptor.generation)[1]
        for merged in self._merged.put(newest.descriptor):
            self._drop_merged(merged)
        if range_id in self._merged.successors:
            self._drop_merged(range_id)
            return
        for store_id, _ in reports:
            strays = self._trackers[store_id].strays
            (strays.add if newest.descriptor.replica_on(store_id) is None else strays.discard)(range_id)
        leader, leading = max(reports, key=lambda pair: pair[1].lease_term)
        known = self.view.ranges.get(range_id)
        term = 0 if known is None else known.lease_term
        is_led = leading.lease_term >= max(term, 1) and newest.descriptor.replica_on(leader) is not None
        source = leading if is_led else newest
        # A range without a leaseholder keeps its last load, which then also holds until the next leaseholder has measured it.
        load = (0.0, 0.0) if known is None else (known.requests_per_s, known.written_bytes_per_s)
        self.view.put_range(
            RangeView(
                desc=newest.descriptor,
                leaseholder=leader if is_led else None,
                lease_term=max(term, leading.lease_term),
                is_changing=is_led and leading.is_changing,
                size_bytes=source.size_bytes,
                requests_per_s=source.requests_per_s if is_led else load[0],
                written_bytes_per_s=source.written_bytes_per_s if is_led else load[1],
            )
        )
        if leading.lease_term > term and range_id in self.view.load_before_move:
            self._measured_at[range_id] = self._clock.now() + MEASURED_AFTER_S


def _rounded(capacity_bytes: int) -> int:
    """Round a capacity down, but never to 0, which means unknown."""
    step = CAPACITY_STEP_BYTES if capacity_bytes >= 16 * CAPACITY_STEP_BYTES else CAPACITY_STEP_BYTES // 16
    return capacity_bytes // step * step or min(capacity_bytes, 1)


class MergedRanges:
    """Compares each new descriptor with those that overlap it.

    A store may keep a replica of such a range: it was down during the merge, or a power failure undid the replica's removal.  No other
    replica is left to tell it.  Only the descriptor of a later range of its keys shows the merge, and may be reported before or after it.
    """

    def __init__(self) -> None:
        self.successors: dict[RangeId, RangeDescriptor] = {}
        """Merged range → a later range that had its first key."""
        self._descriptors: dict[RangeId, RangeDescriptor] = {}
        """The newest descriptors of all other ranges."""
        self._starts: list[tuple[bytes, RangeId]] = []
        """Their first keys, in order.  A range never changes its first key."""

    def put(self, desc: RangeDescriptor) -> list[RangeId]:
        """Record the newest descriptor of a range, and return the ranges that it newly shows to be merged.  It may be one of them."""
        known = self._descriptors.get(desc.range_id)
        if desc.range_id in self.successors or (known is not None and known.generation == desc.generation):
            return []
        if known is None:
            insort(self._starts, (desc.start_key, desc.range_id))
        self._descriptors[desc.range_id] = desc
        # Of the ranges that begin earlier only the last can have the first key, because it would be merged if another reached past it.
        first = max(bisect_left(self._starts, (desc.start_key,)) - 1, 0)
        found: dict[RangeId, RangeDescriptor] = {}
        for _, range_id in self._starts[first : bisect_left(self._starts, (desc.end_key,))]:
            other = self._descriptors[range_id]
            if is_absorbed(other, desc):
                found[range_id] = desc
            elif is_absorbed(desc, other):
                found[desc.range_id] = other
        for range_id in found:
            self.forget(range_id)
        self.successors |= found
        return list(found)

    def forget(self, range_id: RangeId) -> None:
        """Forget a range of which no store has a replica."""
        self.successors.pop(range_id, None)
        desc = self._descriptors.pop(range_id, None)
        if desc is not None:
            del self._starts[bisect_left(self._starts, (desc.start_key, range_id))]
