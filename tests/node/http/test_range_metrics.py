"""The coordinator's count of ranges without a quorum or short of replicas."""

import msgspec

from dsdb.coordinator.placement import Placements
from dsdb.coordinator.view import ClusterView, NodeState, StoreState, StoreView
from dsdb.kv.ids import NodeId, StoreId
from dsdb.node.http.range_metrics import range_health
from dsdb.storage.keys import KEY_MAX, KEY_MIN
from dsdb.store.load.range_settings import CLUSTER_TABLE, StoredSettings
from tests.coordinator.made_up_ranges import cluster, range_on


def view_of(stores: int, *ranges: list[int] | None, down: tuple[int, ...] = ()) -> ClusterView:
    """Return a cluster whose ranges cover all keys.  None stands for a range that no store has reported."""
    view = cluster(stores, 0)
    for number in down:
        view.put_store(StoreView(store_id=StoreId(number), node_id=NodeId(number), state=StoreState.DEAD))
    for number, members in enumerate(ranges, start=1):
        if members is not None:
            found = range_on(number, members, leaseholder=members[0])
            start, end = KEY_MIN if number == 1 else found.desc.start_key, KEY_MAX if number == len(ranges) else found.desc.end_key
            view.put_range(msgspec.structs.replace(found, desc=msgspec.structs.replace(found.desc, start_key=start, end_key=end)))
    return view


def counts(view: ClusterView) -> tuple[list[int], int, int]:
    health = range_health(view)
    return sorted(health.without_quorum), health.missing, health.short


def test_ranges_are_short_only_of_replicas_that_the_cluster_could_have() -> None:
    assert counts(view_of(1, [1])) == counts(view_of(2, [1], [2])) == ([], 0, 0)
    assert counts(view_of(3, [1], [1, 2, 3])) == ([], 0, 1)
    view = view_of(5, [1, 2, 3], [1, 2, 3, 4, 5])
    view.set_placements(Placements({CLUSTER_TABLE: StoredSettings(replicas=5)}))
    assert counts(view) == ([], 0, 1)
    view.put_store(StoreView(store_id=StoreId(5), node_id=NodeId(5), node_state=NodeState.DECOMMISSIONED))
    assert counts(view) == ([], 0, 0)


def test_ranges_on_dead_nodes_count_even_if_nobody_has_reported_them() -> None:
    assert counts(view_of(3, [1, 2, 3], down=(3,))) == ([], 0, 1)
    assert counts(view_of(6, [1, 2, 3], [3, 4, 5], None, [1, 2, 6], None, down=(4, 5, 6))) == ([2], 2, 2)
