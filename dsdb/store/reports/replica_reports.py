"""Report a store's replicas to the coordinator: each report lists only changes since the one before.

    applied, in use, moved ─▶ to_report ─ collect ─▶ compared with the last report ─▶ versions ─ report(since) ─▶ pages

Invariants:
- A report reads only memory.  It wakes no range, takes no latch, and costs nothing for ranges without activity.
- A coordinator that asks from the last version it got misses nothing.  After a restart of the store (another `life`) reports start over.
- Small changes of size and load are not reported, so a range under a steady load appears once.
"""

from collections import Counter

import msgspec

from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.ids import RangeId, StoreId
from dsdb.raft.status import Status
from dsdb.store.replica.replica import Replica
from dsdb.store.shared.context import StoreContext
from dsdb.store.shared.disk_health import DiskState

CHANGE_PART = 0.2
"""A change of load is reported if it exceeds this part of the old value, and also one of the next two limits."""
CHANGE_REQUESTS = 1.0
"""Requests per second: a thousandth of the default limit of a range."""
CHANGE_WRITTEN_BYTES = 1024.0
"""Bytes written per second."""
CHANGE_BYTES = 64 * 1024
"""A change of size is reported if it exceeds this and a twentieth of the old size."""


class ReplicaStatus(msgspec.Struct, frozen=True, kw_only=True):
    """The state of a replica at one moment."""

    descriptor: RangeDescriptor
    holds_lease: bool
    size_bytes: int
    """An estimate."""
    applied: int
    raft: Status
    damage: str | None


def status_of(replica: Replica, now: float) -> ReplicaStatus:
    """Return the state of a replica."""
    return ReplicaStatus(
        descriptor=replica.descriptor,
        holds_lease=replica.holds_lease(now),
        size_bytes=replica.machine.applied.size_bytes,
        applied=replica.machine.applied.index,
        raft=replica.raft.status(),
        damage=replica.damage,
    )


class ReplicaReport(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A replica as its store sees it."""

    descriptor: RangeDescriptor
    lease_term: int
    """The term in which it holds the lease; 0: it does not."""
    is_changing: bool
    """This leaseholder is running a change of the range's replicas."""
    size_bytes: int
    requests_per_s: float
    written_bytes_per_s: float


NOT_REPORTED = -1.0
LAG_MAX = 100
LAG_BYTES_MAX = 1 << 20
"""A replica may lack so many entries and bytes of the log and count as up to date: under load, some are always on their way."""


class StoreReport(msgspec.Struct, frozen=True, array_like=True):
    """The changes since a version, and the state of the store.

    up_to: version from which to ask next.  has_more: ask again at once.
    """

    life: int
    up_to: int
    has_more: bool
    replicas: tuple[ReplicaReport, ...]
    gone: tuple[RangeId, ...]
    """Ranges that no longer have a replica here."""
    up_s: float = NOT_REPORTED
    """How long the node has been running.  Earlier versions send neither this nor the next two fields."""
    age_s: float = NOT_REPORTED
    """How long ago the store joined the cluster; NOT_REPORTED if that is not known."""
    is_full: bool = False
    """The store's disk refuses writes."""
    up_to_date: dict[StoreId, int] | None = None
    """Store → how many replicas there are up to date, of the ranges that this store leads.  None in all pages but the last, and from
    earlier versions."""
    is_slow: bool = False
    """The store refuses writes although its disk has room: it is slow or overloaded."""
    why_slow: str = ""
    """`Slowness.cause`."""
    behind: tuple[tuple[RangeId, StoreId], ...] = ()
    """The replicas on live stores that are too far behind for the leases that this store holds.  Only in the last page."""


class ReplicaReporter:
    """Builds the reports of one store."""

    def __init__(
        self, context: StoreContext, replicas: dict[RangeId, Replica], leaseholders: dict[RangeId, Replica], created_ms: int = 0
    ) -> None:
        """created_ms: when the store joined the cluster; 0 if that is not known."""
        self._context = context
        self._created_ms = created_ms
        self._began_at = context.clock.now()
        self._replicas = replicas
        self._leaseholders = leaseholders
        self._version = 0
        self._changed: dict[RangeId, int] = {}
        """Range → version of its last change, ascending."""
        self._last_reports: dict[RangeId, ReplicaReport] = {}
        self._is_first = True
        self.size_bytes = 0
        """Total size of all replicas here, as last reported."""

    def report(self, life: int, since: int, count_max: int) -> StoreReport:
        """Return the changes since a version of a run of this store, for at most `count_max` ranges."""
        self._collect()
        now = self._context.clock.now()
        own_life = self._context.liveness.request(now).incarnation
        if life != own_life or since > self._version:
            since = 0
        changed = []
        for range_id, version in reversed(self._changed.items()):
            if version <= since:
                break
            changed.append(range_id)
        changed.reverse()
        page = changed[:count_max]
        has_more = len(changed) > count_max
        return StoreReport(
            life=own_life,
            up_to=self._changed[page[-1]] if page else self._version,
            has_more=has_more,
            replicas=tuple([self._last_reports[range_id] for range_id in page if range_id in self._last_reports]),
            gone=tuple([range_id for range_id in page if range_id not in self._last_reports]),
            up_s=now - self._began_at,
            age_s=max(self._context.clock.wall_ms() - self._created_ms, 0) / 1000 if self._created_ms else NOT_REPORTED,
            is_full=self._context.disk_health.refuses_writes,
            is_slow=self._context.disk_health.state in (DiskState.SLOW, DiskState.OVERLOADED),
            up_to_date=None if has_more else self._up_to_date(now),
            why_slow=self._context.slowness.cause,
            behind=() if has_more else self._behind(now),
        )

    def _behind(self, now: float) -> tuple[tuple[RangeId, StoreId], ...]:
        supported_until = self._context.liveness.supported_until
        found = [(range_id, store) for range_id, replica in self._leaseholders.items() for store in replica.stores_behind()]
        return tuple(sorted(pair for pair in found if supported_until(pair[1]) > now))

    def _up_to_date(self, now: float) -> dict[StoreId, int]:
        """Count by store the replicas that could serve at once if others failed, as far as this store leads their ranges."""
        own, supported_until = self._context.store_id, self._context.liveness.supported_until
        counts: Counter[StoreId] = Counter()
        for replica in self._leaseholders.values():
            if replica.holds_lease(now):
                counts[own] += 1
                for follower in replica.raft.followers_up_to_date(LAG_MAX, LAG_BYTES_MAX):
                    if follower in replica.stores and follower not in replica.damaged_peers:
                        counts[replica.stores[follower]] += 1
        return {store_id: count for store_id, count in sorted(counts.items()) if store_id == own or supported_until(store_id) > now}

    def last_reports(self) -> list[ReplicaReport]:
        """Return the last report of each replica."""
        return list(self._last_reports.values())

    def _collect(self) -> None:
        """Compare all ranges with activity to their last reports."""
        context = self._context
        ranges = context.to_report
        context.to_report = set()
        if self._is_first:
            ranges.update(self._replicas)
            self._is_first = False
        for range_id in sorted(ranges):
            replica = self._replicas.get(range_id)
            if replica is None or replica.is_destroyed:
                gone = self._last_reports.pop(range_id, None)
                if gone is not None:
                    self.size_bytes -= gone.size_bytes
                    self._note(range_id)
                continue
            self._compare(replica)

    def _compare(self, replica: Replica) -> None:
        range_id = replica.range_id
        load = replica.load
        raft = replica.raft
        report = ReplicaReport(
            replica.descriptor,
            raft.term if replica.is_leader and raft.term == replica.lease_term else 0,
            replica.is_changing,
            replica.machine.applied.size_bytes,
            0.0 if load is None else load.requests_per_s,
            0.0 if load is None else load.written_bytes_per_s,
        )
        last = self._last_reports.get(range_id)
        if last is None or _is_significant(last, report):
            self._last_reports[range_id] = report
            self.size_bytes += report.size_bytes - (0 if last is None else last.size_bytes)
            self._note(range_id)

    def _note(self, range_id: RangeId) -> None:
        self._version += 1
        self._changed.pop(range_id, None)
        self._changed[range_id] = self._version


def _is_significant(last: ReplicaReport, now: ReplicaReport) -> bool:
    """Return whether a replica has changed enough to be reported."""
    grown = abs(now.size_bytes - last.size_bytes)
    return (
        last.descriptor is not now.descriptor
        or last.lease_term != now.lease_term
        or last.is_changing != now.is_changing
        or (grown > CHANGE_BYTES and grown * 20 > last.size_bytes)
        or _has_moved(last.requests_per_s, now.requests_per_s, CHANGE_REQUESTS)
        or _has_moved(last.written_bytes_per_s, now.written_bytes_per_s, CHANGE_WRITTEN_BYTES)
    )


def _has_moved(last: float, now: float, least: float) -> bool:
    return (last > 0 and not now) or abs(now - last) > max(CHANGE_PART * last, least)
