"""The coordinator's view of the cluster: stores, ranges and placements, with sums by store for plans.

    reports of ranges ─▶ put_range, drop_range ─┐
    states of stores  ─▶ put_store ─────────────┴▶ ClusterView ─ sums and ranges by store, ranges to check ─▶ plan

Stores, ranges and placements are frozen values.  The view updates its sums with each of them, so no plan has to visit every range.

Invariants:
- The sums always match the ranges in the view.
- A lease keeps its load when it moves.  The new leaseholder's measurements count once they are higher, or once it had time to measure.
- The view keeps the descriptor of the highest generation, and the leaseholder of the highest term.
- A host is a failure domain: a machine if the locality names one, else a node.

Not here: what is wrong with a range, and what to do about it (`repair`, `balance`, `plan`).
"""

import enum
from collections import Counter
from collections.abc import Sequence
from typing import NamedTuple

import msgspec

from dsdb.coordinator.placement import Locality, Placements
from dsdb.kv.descriptor import RangeDescriptor, ReplicaKind
from dsdb.kv.ids import SYSTEM_RANGE, NodeId, RangeId, StoreId
from dsdb.storage.errors import KeyFormatError
from dsdb.storage.keys import decode_index_prefix

MACHINE = "machine"
"""The key of the locality tier that names a machine."""
PROCESS = "process"
"""The key of the tier that numbers the processes of `dsdb start --processes`.  They share a disk, and start and stop together."""
LARGE_BYTES = 16 << 20
"""A range of this size has rows enough for a query to gain from another node."""
FULL_PART = 0.9
"""A store whose replicas fill more of its capacity gets no further ones."""


class StoreState(enum.Enum):
    """The health of a store."""

    LIVE = "live"
    SUSPECT = "suspect"
    """The store does not answer, or its disk is full.  It gets no replicas, but keeps those that it has."""
    DEAD = "dead"
    """The store has been suspect for so long that its replicas are replaced."""


class NodeState(enum.Enum):
    """The state that the administrator wants a node to have."""

    ACTIVE = "active"
    DRAINING = "draining"
    """The node's leases move to others.  It gets neither leases nor replicas."""
    DECOMMISSIONING = "decommissioning"
    """Its replicas move to other nodes, too."""
    DECOMMISSIONED = "decommissioned"
    """No range needs it any more (`decommission`)."""


class DiskUse(msgspec.Struct, frozen=True, array_like=True):
    """The size of a store's files, and the free space of their disk."""

    used_bytes: int
    free_bytes: int


class StoreView(msgspec.Struct, frozen=True, kw_only=True):
    """A store.

    capacity_bytes: the size of the store plus the free space of its disk, 0 if unknown; is_full: it answers, but its disk takes no writes;
    is_slow: that is not for lack of room, but because it is slow or overloaded;
    why_slow: it takes writes, but keeps stalling for this cause; empty if it does not;
    is_reliable: it has been healthy without a break for long enough to get replicas; is_newcomer: not yet long enough for a range to depend
    on it.
    """

    store_id: StoreId
    node_id: NodeId
    locality: Locality = ()
    state: StoreState = StoreState.LIVE
    node_state: NodeState = NodeState.ACTIVE
    capacity_bytes: int = 0
    is_full: bool = False
    is_slow: bool = False
    why_slow: str = ""
    is_reliable: bool = True
    is_newcomer: bool = False

    @property
    def host(self) -> Locality:
        """The failure domain of this store: its machine if the locality names one, else its node."""
        for number, (key, _) in enumerate(self.locality):
            if key == MACHINE:
                return self.locality[: number + 1]
        return (*self.locality, ("node", str(self.node_id)))

    def why_no_writes(self, name: str) -> str:
        """Say as a clause why the store takes no writes.  name: as in "node 2"."""
        return f"{name} is overloaded, or its disk is slow" if self.is_slow else f"the disk of {name} is full"

    @property
    def is_process(self) -> bool:
        """Whether its node is one of several processes that run as one machine."""
        return bool(self.locality) and self.locality[-1][0] == PROCESS

    @property
    def takes_replicas(self) -> bool:
        """Whether the store may get replicas and leases."""
        return self.state is StoreState.LIVE and self.node_state is NodeState.ACTIVE and not self.why_slow

    @property
    def is_last_resort(self) -> bool:
        """Whether it is only too slow for replicas.  It may still replace a dead one."""
        return self.state is StoreState.LIVE and self.node_state is NodeState.ACTIVE and bool(self.why_slow)

    @property
    def keeps_replicas(self) -> bool:
        """Whether the store's replicas may stay."""
        return self.state is not StoreState.DEAD and self.node_state in (NodeState.ACTIVE, NodeState.DRAINING)


class RangeView(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """A range.  leaseholder: None if no store is known to lead it; is_changing: its leaseholder is changing its replicas."""

    desc: RangeDescriptor
    leaseholder: StoreId | None
    lease_term: int = 0
    is_changing: bool = False
    size_bytes: int = 0
    requests_per_s: float = 0.0
    written_bytes_per_s: float = 0.0


class Site(NamedTuple):
    """Where a range or a group is.  voters: ascending."""

    leaseholder: StoreId
    voters: tuple[StoreId, ...]


class StoreTotals:
    """Sums over the replicas and leases of a store."""

    __slots__ = ("bytes", "leases", "replicas", "requests_per_s")

    def __init__(self) -> None:
        self.replicas = 0
        self.leases = 0
        """Without the lease of the system range."""
        self.bytes = 0
        self.requests_per_s = 0.0
        """Of the ranges that the store leads, without the system range."""


class LargeRanges:
    """The large ranges of one index, and how many replicas of them each store has."""

    def __init__(self) -> None:
        self.range_ids: set[RangeId] = set()
        self.replicas: Counter[StoreId] = Counter()


class ClusterView:
    """All stores, ranges and placements."""

    def __init__(self) -> None:
        self.stores: dict[StoreId, StoreView] = {}
        self.ranges: dict[RangeId, RangeView] = {}
        self.placements = Placements({})
        self.totals: dict[StoreId, StoreTotals] = {}
        self.replicas_on: dict[StoreId, set[RangeId]] = {}
        self.leases_on: dict[StoreId, set[RangeId]] = {}
        self.large: dict[bytes, LargeRanges] = {}
        """By the prefix of their index."""
        self.unchecked: set[RangeId] = set()
        """Ranges that the next plan must check, because they, their stores or placements have changed."""
        self.load_before_move: dict[RangeId, tuple[float, float]] = {}
        """Ranges whose lease has just moved → load before the move (requests and written bytes per second), which counts as the least."""
        self.behind: frozenset[tuple[RangeId, StoreId]] = frozenset()
        """The replicas on live stores that are too far behind to get a lease."""
        self.failed_adds: dict[StoreId, int] = {}
        """Stores that keep failing to get a replica, and how often they have (`failed_adds`)."""
        self.faulty: set[RangeId] = set()
        """Ranges that need repair, as far as plans have found."""
        self.groups: dict[RangeId, tuple[RangeId, ...]] = {}
        """Range in a group of several → all ranges of the group, ascending.  The first is its head."""
        self.apart: set[RangeId] = set()
        """Heads of the groups whose ranges may be at different sites."""
        self.targets: dict[RangeId, tuple[Site, str]] = {}
        """Head, or range without a group → the site to which its load should move, and why."""
        self.pinned: dict[RangeId, float] = {}
        """Ranges that were placed by processor time, and until when balancing by numbers ignores them."""
        self.homes: dict[RangeId, tuple[StoreId, ...]] = {}
        """Range → the stores near its clients.  Balancing by numbers moves its lease to no others."""
        self.held: set[RangeId] = set()
        """Ranges whose leaseholders leave their bounds to the coordinator."""
        self.is_being_cut = False
        """The coordinator is splitting groups, so only repairs move ranges."""
        self.bounds_version = 0
        """Increases with every change of bounds or placements."""
        self.version = 0
        """Increases with every change."""
        self._nearly_full: set[StoreId] = set()
        """Stores that were nearly full at their last `put_store`, which every round calls."""

    def is_nearly_full(self, store: StoreView) -> bool:
        """Say whether a store's disk has too little room for further replicas."""
        return store.capacity_bytes > 0 and self.totals[store.store_id].bytes > FULL_PART * store.capacity_bytes

    def group_of(self, range_id: RangeId) -> list[RangeView]:
        """Return the ranges that move together with a range, itself included.  The head is the first."""
        return [self.ranges[member] for member in self.groups.get(range_id, (range_id,)) if member in self.ranges]

    # ---- Updates ----

    def set_groups(self, groups: Sequence[tuple[RangeId, ...]]) -> None:
        """Replace all groups."""
        by_range = {range_id: group for group in groups for range_id in group}
        if by_range != self.groups:
            self.groups = by_range
            self.apart = {group[0] for group in groups}
            self.targets = {head: target for head, target in self.targets.items() if by_range.get(head, (head,))[0] == head}
            self.version += 1

    def set_pinned(self, pinned: dict[RangeId, float]) -> None:
        """Replace the pinned ranges."""
        self.version += pinned.keys() != self.pinned.keys()
        self.pinned = pinned

    def set_behind(self, behind: frozenset[tuple[RangeId, StoreId]]) -> None:
        """Replace the replicas that are behind."""
        caught_up, self.behind = self.behind - behind, behind
        self.unchecked.update(range_id for range_id, _ in caught_up if range_id in self.ranges)
        self.version += bool(caught_up)

    def put_store(self, store: StoreView) -> None:
        """Add or replace a store."""
        known = self.stores.get(store.store_id)
        self._rows_of(store.store_id)
        if self.is_nearly_full(store):
            self._nearly_full.add(store.store_id)
        elif store.store_id in self._nearly_full:
            # Plans have given up the repairs that found no store with room.
            self._nearly_full.remove(store.store_id)
            self.unchecked.update(self.ranges)
            self.version += 1
        if known == store:
            return
        self.stores[store.store_id] = store
        self.version += 1
        is_other = known is None or _standing(known) != _standing(store)
        if is_other:
            # Whether a range needs a repair, and whether one is possible, depends on all stores.
            self.unchecked.update(self.ranges)

    def set_placements(self, placements: Placements) -> None:
        """Replace all placements."""
        if placements != self.placements:
            self.placements = placements
            self.bounds_version += 1
            self.version += 1
            self.unchecked.update(self.ranges)

    def put_range(self, range_view: RangeView) -> None:
        """Add or replace a range."""
        range_id = range_view.desc.range_id
        known = self.ranges.get(range_id)
        if known is not None and range_view.lease_term > known.lease_term and known.requests_per_s + known.written_bytes_per_s > 0:
            self.load_before_move[range_id] = known.requests_per_s, known.written_bytes_per_s
        if range_id in self.load_before_move:
            requests, written = self.load_before_move[range_id]
            range_view = msgspec.structs.replace(
                range_view,
                requests_per_s=max(range_view.requests_per_s, requests),
                written_bytes_per_s=max(range_view.written_bytes_per_s, written),
            )
        if known == range_view:
            return
        if known is not None:
            self._count(known, -1)
        if known is None or known.desc.end_key != range_view.desc.end_key:
            self.bounds_version += 1
        if range_id in self.groups:
            self.apart.add(self.groups[range_id][0])
        self.ranges[range_view.desc.range_id] = range_view
        self._count(range_view, 1)
        self.version += 1
        self.unchecked.add(range_view.desc.range_id)

    def settle(self, range_id: RangeId) -> None:
        """Use the reported load of a range from now on, because its new leaseholder has had time to measure it."""
        self.load_before_move.pop(range_id, None)

    def drop_range(self, range_id: RangeId) -> None:
        """Remove a range that no store has any more."""
        self.load_before_move.pop(range_id, None)
        known = self.ranges.pop(range_id, None)
        if known is not None:
            self._count(known, -1)
            self.version += 1
            self.bounds_version += 1
            self.unchecked.discard(range_id)
            self.faulty.discard(range_id)

    def _count(self, range_view: RangeView, sign: int) -> None:
        range_id = range_view.desc.range_id
        for member in range_view.desc.replicas:
            totals, on, _ = self._rows_of(member.store_id)
            totals.replicas += sign
            totals.bytes += sign * range_view.size_bytes
            (on.add if sign > 0 else on.discard)(range_id)
        if (index := large_index_of(range_view)) is not None:
            large = self.large.setdefault(index, LargeRanges())
            (large.range_ids.add if sign > 0 else large.range_ids.discard)(range_id)
            large.replicas.update({member.store_id: sign for member in range_view.desc.replicas})
            if not large.range_ids:
                del self.large[index]
        if range_view.leaseholder is not None and range_id != SYSTEM_RANGE:
            totals, _, led = self._rows_of(range_view.leaseholder)
            totals.leases += sign
            totals.requests_per_s += sign * range_view.requests_per_s
            (led.add if sign > 0 else led.discard)(range_id)

    def _rows_of(self, store_id: StoreId) -> tuple[StoreTotals, set[RangeId], set[RangeId]]:
        totals = self.totals.get(store_id)
        if totals is None:
            totals = self.totals[store_id] = StoreTotals()
            self.replicas_on[store_id] = set()
            self.leases_on[store_id] = set()
        return totals, self.replicas_on[store_id], self.leases_on[store_id]


def large_index_of(range_view: RangeView) -> bytes | None:
    """Return the prefix of the index within which a large range lies; None for any other range."""
    if range_view.size_bytes < LARGE_BYTES:
        return None
    start = range_view.desc.start_key
    try:
        return start[: decode_index_prefix(start)[3]]
    except KeyFormatError:
        return None


def voters_of(desc: RangeDescriptor) -> list[StoreId]:
    """Return the stores of a range's voters.  Use it only while the range's replicas are not changing."""
    return [member.store_id for member in desc.replicas if member.kind is ReplicaKind.VOTER]


def site_of(range_view: RangeView) -> Site | None:
    """Return where a range is; None if it has no leaseholder."""
    return None if range_view.leaseholder is None else Site(range_view.leaseholder, tuple(sorted(voters_of(range_view.desc))))


def is_joint(desc: RangeDescriptor) -> bool:
    """Say whether a range is in a joint configuration, which its leader will leave by itself."""
    return any(member.kind in (ReplicaKind.VOTER_INCOMING, ReplicaKind.VOTER_OUTGOING) for member in desc.replicas)


def _standing(store: StoreView) -> tuple[object, ...]:
    """Return the fields of a store that decide where replicas and leases may be."""
    return store.node_id, store.locality, store.state, store.node_state, store.why_slow
