"""SCATTER spreads chosen ranges evenly over the stores, in a bounded number of moves, and within their placements."""

from collections import Counter

import pytest
from hypothesis import given
from hypothesis import strategies as st

from dsdb.coordinator import scatter as scatter_module
from dsdb.coordinator.moves import ChangeReplicas, Move, SplitRange, Target, TransferLease
from dsdb.coordinator.placement import Placements
from dsdb.coordinator.plan_context import PlanContext, Settings
from dsdb.coordinator.scatter import scatter
from dsdb.coordinator.status import MoveStatuses, why_scatter_waits
from dsdb.coordinator.view import ClusterView, NodeState, StoreState, StoreView, voters_of
from dsdb.kv.ids import NodeId, RangeId, StoreId
from dsdb.sql.ports.placement_constraints import read_constraints
from dsdb.store.load.range_settings import StoredSettings
from tests.coordinator.made_up_ranges import cluster, range_on


def carry_out(view: ClusterView, move: Move) -> None:
    now = view.ranges[move.range_id]
    voters = [int(store_id) for store_id in voters_of(now.desc)]
    leaseholder = now.leaseholder
    assert not isinstance(move, SplitRange), "scattering cuts nothing"
    if isinstance(move, TransferLease):
        assert leaseholder == move.leaseholder
        leaseholder = move.to
    else:
        assert len(move.add) == len(move.remove) == 1
        voters = [int(target.store_id) for target in move.add] + [store for store in voters if store not in move.remove]
        if leaseholder in move.remove:
            leaseholder = StoreId(voters[-1])
    assert leaseholder is not None
    assert len(set(voters)) == 3
    assert leaseholder in voters
    view.put_range(range_on(move.range_id, voters, leaseholder=leaseholder, generation=now.desc.generation + 1))


def spread(view: ClusterView, ids: list[RangeId], moves_max: int) -> int:
    """Scatter until no move is left, and return the number of moves."""
    moves = 0
    while True:
        context = PlanContext(view, (), Settings())
        left = scatter(context, ids)
        if not context.moves:
            assert not left
            return moves
        receiving = [target.store_id for move in context.moves if isinstance(move, ChangeReplicas) for target in move.add]
        assert len(set(receiving)) == len(receiving), "a store gets one replica at a time"
        for move in context.moves:
            carry_out(view, move)
        moves += len(context.moves)
        assert moves <= moves_max, "it does not end"


def counts(view: ClusterView, ids: list[RangeId]) -> tuple[Counter[StoreId], Counter[StoreId | None]]:
    replicas = Counter(store_id for range_id in ids for store_id in voters_of(view.ranges[range_id].desc))
    return replicas, Counter(view.ranges[range_id].leaseholder for range_id in ids)


def check_even(view: ClusterView, ids: list[RangeId]) -> None:
    replicas, leases = counts(view, ids)
    stores = sorted(view.stores)
    assert max(replicas[store] for store in stores) - min(replicas[store] for store in stores) <= 1, replicas
    assert max(leases[store] for store in stores) - min(leases[store] for store in stores) <= 2, leases


@given(stores=st.integers(3, 9), ranges=st.integers(1, 40), part=st.integers(1, 3))
def test_ranges_end_spread_evenly(stores: int, ranges: int, part: int) -> None:
    view = cluster(stores, ranges)
    ids = [RangeId(number) for number in range(1, ranges + 1, part)]
    others = {range_id: found for range_id, found in view.ranges.items() if range_id not in ids}
    spread(view, ids, moves_max=6 * len(ids))
    check_even(view, ids)
    assert all(view.ranges[range_id] == found for range_id, found in others.items())


def test_scattering_keeps_zones_and_placements() -> None:
    view = cluster(9, 30, zones=3)
    ids = sorted(view.ranges)
    spread(view, ids, moves_max=200)
    for found in view.ranges.values():
        assert len({view.stores[store_id].locality for store_id in voters_of(found.desc)}) == 3
    view.set_placements(Placements({100: StoredSettings(database_id=1, constraints=read_constraints("", "zone=z0"))}))
    replicas, _ = counts(view, ids)
    spread(view, ids, moves_max=200)
    after, _ = counts(view, ids)
    assert all(after[store_id] <= replicas[store_id] for store_id, store in view.stores.items() if store.locality != (("zone", "z0"),))


def test_scattering_skips_draining_nodes_and_ranges_with_a_move() -> None:
    view = cluster(4, 8)
    view.put_store(StoreView(store_id=StoreId(4), node_id=NodeId(4), node_state=NodeState.DRAINING))
    ids = sorted(view.ranges)
    spread(view, ids, moves_max=50)
    replicas, leases = counts(view, ids)
    assert replicas[StoreId(4)] == leases[StoreId(4)] == 0
    view = cluster(4, 8)
    underway = TransferLease(desc=view.ranges[RangeId(1)].desc, leaseholder=StoreId(1), to=StoreId(2), reason="")
    context = PlanContext(view, (underway,), Settings())
    assert scatter(context, ids)[RangeId(1)] is None
    assert all(move.range_id != 1 for move in context.moves)


def test_scattering_without_a_minimum_gap_never_ends(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(scatter_module, "_GAP", 1)
    with pytest.raises(AssertionError, match="does not end"):
        spread(cluster(5, 7), [RangeId(number) for number in range(1, 8)], moves_max=42)


def test_a_move_in_progress_counts_once_at_its_target() -> None:
    """This holds whether or not the view already shows the result.  Otherwise scattering would begin moves and later reverse them."""
    view = cluster(4, 0)
    for number, stores in enumerate([[1, 2, 3], [1, 2, 3], [2, 3, 4], [2, 3, 4], [3, 4, 1], [3, 4, 1], [4, 1, 2], [4, 1, 2]], 1):
        view.put_range(range_on(number, stores, leaseholder=stores[0]))
    even = view.ranges[RangeId(3)]
    crowded = range_on(3, [2, 3, 1], leaseholder=2)
    move = ChangeReplicas(
        desc=crowded.desc, leaseholder=StoreId(2), add=(Target(StoreId(4), NodeId(4)),), remove=(StoreId(1),), reason="planned before"
    )
    for seen in (crowded, even):
        view.put_range(seen)
        context = PlanContext(view, (move,), Settings())
        assert set(context.replicas.values()) == {6}
        scatter(context, list(view.ranges))
        assert context.moves == []


def test_scattering_says_what_it_waits_for() -> None:
    def reason(view: ClusterView) -> str:
        context = PlanContext(view, (), Settings())
        return why_scatter_waits(view, scatter(context, list(view.ranges)), MoveStatuses(), lambda _: 41.5, lambda _: 500)

    assert reason(cluster(3, 1)) == ""
    view = cluster(4, 4)
    assert reason(view) == "range 2 goes to node 4 when other moves have ended"
    view.put_store(StoreView(store_id=StoreId(4), node_id=NodeId(4), is_reliable=False))
    assert reason(view) == "node 4 has just started or recovered, and gets replicas in about 42 s"
    view.faulty.add(RangeId(3))
    view.put_store(StoreView(store_id=StoreId(3), node_id=NodeId(3), state=StoreState.DEAD))
    assert reason(view) == "range 3 needs repair first: node 3 does not answer"
    view.put_store(StoreView(store_id=StoreId(2), node_id=NodeId(2), state=StoreState.SUSPECT, is_full=True))
    assert reason(view) == "range 3 has no quorum: the disk of node 2 is full; node 3 does not answer"


def test_ranges_that_would_depend_on_a_newcomer_wait_for_it() -> None:
    view = cluster(2, 0)
    for number in range(2, 6):
        view.put_range(range_on(number, [1], leaseholder=1))
    view.put_store(StoreView(store_id=StoreId(2), node_id=NodeId(2), is_newcomer=True))
    context = PlanContext(view, (), Settings())
    left = scatter(context, list(view.ranges))
    assert (context.moves, len(left)) == ([], 4)
    reason = why_scatter_waits(view, left, MoveStatuses(), lambda _: 0, lambda _: 500)
    assert reason == "node 2 started lately, and range 2 may depend on it in about 500 s"
    view.put_store(StoreView(store_id=StoreId(2), node_id=NodeId(2)))
    context = PlanContext(view, (), Settings())
    scatter(context, list(view.ranges))
    assert len(context.moves) == 1
