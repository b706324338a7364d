"""The large ranges of each index spread over all stores, so that every node can scan its share, and the moves come to an end."""

from collections import Counter

import msgspec
from hypothesis import given
from hypothesis import strategies as st

from dsdb.coordinator.moves import ChangeReplicas, TransferLease
from dsdb.coordinator.plan import plan
from dsdb.coordinator.view import ClusterView, RangeView, voters_of
from dsdb.kv.ids import RangeId
from dsdb.storage.keys import index_prefix
from tests.coordinator.clusters import parse

LARGE, SMALL = 40 << 20, 1 << 20
PLANS_MAX = 300


def placed(table: int, number: int, stores: list[int], size_bytes: int, leaseholder: int) -> RangeView:
    view, _ = parse([f"range {number} on {' '.join(f'{store}*' if store == leaseholder else str(store) for store in stores)}"])
    found, key = view.ranges[RangeId(number)], index_prefix(1, table, 1) + b"%04d"
    desc = msgspec.structs.replace(found.desc, start_key=key % number, end_key=key % (number + 1))
    return msgspec.structs.replace(found, desc=desc, size_bytes=size_bytes)


def cluster(stores: int, tables: list[tuple[int, list[int], int]]) -> ClusterView:
    """Return tables that have grown where they began.  tables: the number of ranges, their stores, and their size."""
    view, _ = parse([f"store {number}" for number in range(1, stores + 1)])
    for table, (count, homes, size_bytes) in enumerate(tables, 1):
        for number in range(100 * table, 100 * table + count):
            view.put_range(placed(table, number, homes, size_bytes, homes[number % 3]))
    return view


def settle(view: ClusterView) -> int:
    """Carry out plans until one has no move.  Return the replicas that have moved."""
    moved = 0
    for _ in range(PLANS_MAX):
        if not (moves := plan(view)):
            return moved
        for move in moves:
            found = view.ranges[move.range_id]
            stores, leaseholder = voters_of(found.desc), move.to if isinstance(move, TransferLease) else move.leaseholder
            if isinstance(move, ChangeReplicas):
                stores, moved = [*[each for each in stores if each not in move.remove], *[each.store_id for each in move.add]], moved + 1
            view.put_range(placed(move.range_id // 100, move.range_id, [*stores], found.size_bytes, leaseholder))
    raise AssertionError("the moves do not end")


def replicas_of(view: ClusterView, table: int) -> list[int]:
    counts = Counter(store for range_id, found in view.ranges.items() if range_id // 100 == table for store in voters_of(found.desc))
    return [counts[store] for store in sorted(view.stores)]


def test_two_tables_on_different_halves_of_the_cluster_spread_over_all_of_it() -> None:
    view = cluster(6, [(20, [1, 2, 3], LARGE), (20, [4, 5, 6], LARGE)])
    assert settle(view) <= 66  # at least 60 must move
    assert replicas_of(view, 1) == replicas_of(view, 2) == [10] * 6


def test_small_ranges_stay_where_they_are() -> None:
    assert settle(cluster(6, [(20, [1, 2, 3], SMALL), (20, [4, 5, 6], SMALL)])) == 0


@given(st.data())
def test_any_tables_come_to_rest_evenly(data: st.DataObject) -> None:
    stores = data.draw(st.integers(3, 8))
    homes = st.lists(st.integers(1, stores), min_size=3, max_size=3, unique=True)
    tables = data.draw(st.lists(st.tuples(st.integers(1, 12), homes, st.sampled_from([LARGE, 3 * LARGE, SMALL])), min_size=1, max_size=4))
    view = cluster(stores, tables)
    settle(view)
    for table, (_, _, size_bytes) in enumerate(tables, 1):
        counts = replicas_of(view, table)
        # A store keeps the replicas that it leads.
        assert size_bytes == SMALL or max(counts) - min(counts) <= 2, counts
