"""Counts ranges without a quorum or short of replicas, for /metrics.

    every node    its own replicas, and the nodes that it hears ─┐
    coordinator   all ranges, by the reports of all stores ──────┴▶ ranges without a quorum
                                                                └─▶ ranges short of replicas (the coordinator alone)

Invariants:
- Nothing here sends a request or waits, so it answers while the system range has no quorum.
- It runs in a thread beside the event loop, and therefore copies each collection before it iterates.
- A store whose disk takes no writes counts as down, because it acknowledges nothing.
"""

from collections.abc import Iterable, Iterator
from functools import cache
from typing import TYPE_CHECKING

import msgspec
from prometheus_client.core import GaugeMetricFamily

from dsdb.coordinator.placement import Placement, replication_factor
from dsdb.coordinator.repair_progress import bytes_left
from dsdb.coordinator.view import ClusterView, NodeState, StoreState
from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.ids import SYSTEM_RANGE, RangeId
from dsdb.storage.keys import KEY_MAX, KEY_MIN

if TYPE_CHECKING:
    from dsdb.node.parts import NodeParts


class RangeHealth(msgspec.Struct, frozen=True, kw_only=True):
    """All ranges, as the coordinator sees them.

    missing: spans of keys that no store has reported, each of at least one range; short: ranges with fewer live voters than they should.
    """

    ranges: int
    without_quorum: frozenset[RangeId]
    missing: int
    short: int


def range_metrics(parts: "NodeParts") -> Iterator[GaugeMetricFamily]:
    """Yield the metrics of ranges.  Those of the whole cluster have a value only at the coordinator."""
    lost, missing = _own_without_quorum(parts), 0
    ranges = GaugeMetricFamily("dsdb_ranges", "Ranges of the cluster")
    short = GaugeMetricFamily("dsdb_ranges_under_replicated", "Ranges with fewer live, current replicas than their placement asks for")
    behind = GaugeMetricFamily("dsdb_replicas_behind", "Replicas on live nodes that are not up to date")
    left = GaugeMetricFamily("dsdb_repair_bytes_left", "Size of the replicas on nodes that are dead or leave")
    view = parts.coordinator.view
    if view is not None and view.stores and parts.store.holds_lease(SYSTEM_RANGE):
        health = range_health(view)
        lost, missing = lost | health.without_quorum, health.missing
        ranges.add_metric([], health.ranges + missing)
        short.add_metric([], health.short + missing)
        behind.add_metric([], parts.coordinator.replicas_behind())
        left.add_metric([], sum(bytes_left(view, store_id) or 0 for store_id in list(view.stores)))
    yield from (ranges, short, behind, left)
    yield GaugeMetricFamily("dsdb_ranges_without_quorum", "Ranges without a quorum, as seen from this node", value=len(lost) + missing)


def _own_without_quorum(parts: "NodeParts") -> set[RangeId]:
    """Return the ranges with a replica here that have no quorum."""
    store, entries = parts.store, parts.directory.entries()
    full = store.stores_refusing_writes()
    writable = {entry.node_id for entry in entries if entry.store_id not in full}
    heard = {entry.node_id for entry in entries if entry.node_id in writable and parts.is_live(entry)}
    if len(heard) == len(entries):
        return set()
    found = set()
    for desc in store.descriptors():
        # Followers exchange no heartbeats with each other.  So only the leader can tell who is down, as long as there is one.
        is_led_elsewhere = store.live_leaseholder_hint(desc.range_id) not in (None, parts.identity.store_id)
        if not desc.has_quorum((writable if is_led_elsewhere else heard).__contains__):
            found.add(desc.range_id)
    return found


def range_health(view: ClusterView) -> RangeHealth:
    """Judge all ranges of the coordinator's view."""
    stores = list(view.stores.values())
    descriptors = [found.desc for found in list(view.ranges.values())]
    live = {store.node_id for store in stores if store.state is StoreState.LIVE}
    doubtful = descriptors if len(live) < len(stores) else []
    # Dead nodes count, or a cluster of three that has lost one would seem to need only one replica of each range.
    members = [store for store in stores if store.node_state in (NodeState.ACTIVE, NodeState.DRAINING)]

    @cache
    def wanted(placement: Placement) -> int:
        return replication_factor(placement, len({store.host for store in members if placement.allows(store.locality)}))

    def count_current(desc: RangeDescriptor) -> int:
        return sum(voter.node_id in live and (desc.range_id, voter.store_id) not in view.behind for voter in desc.voters)

    return RangeHealth(
        ranges=len(descriptors),
        without_quorum=frozenset(desc.range_id for desc in doubtful if not desc.has_quorum(live.__contains__)),
        missing=_count_gaps(descriptors),
        short=sum(count_current(desc) < wanted(view.placements.of(desc)) for desc in descriptors),
    )


def _count_gaps(descriptors: Iterable[RangeDescriptor]) -> int:
    """Count the spans that no descriptor covers.  A new coordinator never hears of a range whose replicas are all down."""
    gaps, covered = 0, KEY_MIN
    for start, end in sorted((desc.start_key, desc.end_key) for desc in descriptors):
        gaps += start > covered
        covered = max(covered, end)
    return gaps + (covered < KEY_MAX)
