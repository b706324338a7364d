"""The bytes and the time that a repair has left."""

from dsdb.cli.node_commands import store_notes
from dsdb.coordinator.repair_progress import RepairProgress, bytes_left
from dsdb.kv.ids import StoreId
from tests.coordinator.clusters import parse


def test_the_estimate_leaves_out_the_wait_before_the_first_move_and_ends_in_a_stall() -> None:
    progress, found = RepairProgress(), []
    for now, ranges in [(0, 9), (50, 9), (60, 8), (70, 5), (200, 5)]:
        view, _ = parse(["store 1", "store 2", "store 3 dead", f"range 1..{ranges} on 1* 2 3 size=1MiB"])
        progress.note(view, now)
        found.append(progress.seconds_left(StoreId(3)))
    assert found == [None, None, 80, 25, None]
    assert [bytes_left(view, store_id) for store_id in view.stores] == [None, None, 5 << 20]


def test_the_list_of_nodes_tells_both() -> None:
    store = {"node_id": 3, "liveness": "live", "bytes_left": 3 << 30, "seconds_left": 600}
    assert list(store_notes([store])) == ["Left to move from node 3: 3.0 GiB, about 10 min."]
