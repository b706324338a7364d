"""Requests to drain or decommission a node: which are refused and why, and what a node still waits for."""

import pytest

from dsdb.coordinator.moves import ChangeReplicas
from dsdb.coordinator.plan import plan
from dsdb.coordinator.status import MoveStatuses, node_statuses, refusal_of, too_few_machines
from dsdb.coordinator.view import NodeState
from dsdb.kv.ids import NodeId, RangeId, StoreId
from tests.coordinator.clusters import parse

FIVE = ["store 1", "store 2", "store 3", "store 4", "store 5", "range 2 on 1* 2 3", "range 3 on 1* 2 4", "range 4 on 3* 4 5"]


def refused(lines: list[str], node_id: int, state: NodeState) -> str | None:
    view, _ = parse(lines)
    return refusal_of(view, NodeId(node_id), state)


def test_an_unknown_node_is_refused_with_a_list_of_the_nodes() -> None:
    assert refused([*FIVE, "store 10"], 7, NodeState.DRAINING) == "there is no node 7: the nodes are 1, 2, 3, 4, 5, 10"


@pytest.mark.parametrize("standing", ["draining", "decommissioning", "dead", "suspect"])
def test_draining_is_refused_if_a_range_would_have_no_leaseholder(standing: str) -> None:
    """Draining moves leases but no replicas, so it would never complete."""
    lines = [f"{line} {standing}" if line in ("store 1", "store 2") else line for line in FIVE]
    said = refused(lines, 3, NodeState.DRAINING)
    assert said is not None
    assert said.startswith("node 3 cannot be drained: range 2 has its other replicas on nodes that take no leases now (1, 2): recommission")
    assert refused(lines, 5, NodeState.DRAINING) is None


def test_a_decommissioning_node_reports_what_it_waits_for() -> None:
    def said(*lines: str, state: str = "decommissioning", **moves: dict[RangeId, str]) -> str:
        view, _ = parse([f"store 1 {state}", "store 2", "store 3", "store 4", *lines])
        return next(status.waits_for for status in node_statuses(view, lambda _: 0.0, MoveStatuses(**moves)) if status.node_id == 1)

    two, three = "range 2 on 1 2* 3", "range 3 on 1 2* 3"
    moves = {RangeId(2): "range 2: add 4; remove 1: node 1 is being decommissioned"}
    assert said(two, three) == ""
    assert said(two, three, underway=moves) == moves[RangeId(2)]
    assert said(two, three, underway=moves, failed={RangeId(3): "store 4 is gone"}) == "range 3, the last try failed: store 4 is gone"
    assert said(two, "range 3 on 1 2 3", underway=moves) == "range 3 has no leaseholder"
    assert said(two, three, state="draining", underway=moves) == "", "node 1 holds no lease"


def test_a_draining_node_waits_for_a_transfer_to_it() -> None:
    view, _ = parse(["store 1 draining", "store 2", "store 3", "range 2 on 1 2* 3"])
    for target, said in ((1, "the move"), (3, "")):
        moves = MoveStatuses({RangeId(2): "the move"}, lease_targets={RangeId(2): StoreId(target)})
        assert node_statuses(view, lambda _: 0.0, moves)[0].waits_for == said


NO_TAKER = "no node can take a replica of range 2 now: "


@pytest.mark.parametrize(
    ("stores", "said"),
    [
        (["decommissioning dead", "", "", "new"], ""),
        (["decommissioning suspect", "", "", "new"], NO_TAKER + "node 4 has just started or recovered, and gets replicas in about 42 s"),
        (["decommissioning", "", "", "suspect full", "dead"], NO_TAKER + "the disk of node 4 is full; node 5 does not answer"),
        (["decommissioning", "", "", "draining"], NO_TAKER + "node 4 is draining"),
        (["decommissioning", "", "", "1MiB"], NO_TAKER + "the disk of node 4 is nearly full"),
        (["decommissioning", "", "", "decommissioned"], "no node is left to take a replica of range 2: add a node"),
        (["decommissioning", "", "", "new", ""], ""),
        (["decommissioning", "dead", "suspect", ""], "range 2 has no quorum: node 2 does not answer; node 3 does not answer"),
        (["draining", "draining", "dead"], "no node can take the lease of range 2 now: node 2 is draining; node 3 does not answer"),
    ],
)
def test_a_leaving_node_reports_why_no_move_begins(stores: list[str], said: str) -> None:
    lines = [f"store {number} {words}" for number, words in enumerate(stores, 1)]
    view, _ = parse([*lines, "range 2 on 1* 2 3", *(["range 3 on 2* 3 4 size=1MiB"] if len(stores) > 3 else [])])
    assert node_statuses(view, lambda _: 0.0, reliable_in_s=lambda _: 41.5)[0].waits_for == said


def test_decommissioning_a_decommissioned_node_is_allowed() -> None:
    lines = [*FIVE, "store 6 decommissioned"]
    assert refused(lines, 6, NodeState.DECOMMISSIONING) is None
    assert refused(lines, 6, NodeState.DRAINING) == "node 6 is decommissioned already: recommission it first"


def test_draining_a_node_with_the_only_replica_of_a_range_is_refused() -> None:
    assert refused(["store 1", "store 2", "range 2 on 1*"], 1, NodeState.DRAINING) == (
        "node 1 cannot be drained: range 2 has no other replica; decommission it instead"
    )
    assert refused(["store 1", "store 2", "range 2 on 1*"], 2, NodeState.DRAINING) is None


@pytest.mark.parametrize(
    ("stores", "said"),
    [
        (["store 1"], None),
        (["store 1", "store 2"], "a cluster of two nodes keeps one replica"),
        (["store 1", "store 2", "store 3 decommissioned"], "a cluster of two nodes keeps one replica"),
        (["store 1", "store 2", "store 3"], None),
        (["store 1", "store 2", "store 3 dead"], None),
    ],
)
def test_the_warning_of_too_few_machines_counts_dead_nodes_but_not_removed_ones(stores: list[str], said: str | None) -> None:
    """Ranges keep their three replicas while a node is down."""
    warning = too_few_machines(parse(stores)[0])
    assert warning is None if said is None else warning is not None and warning.startswith(said)


@pytest.mark.parametrize(
    ("stores", "said"),
    [
        (["", "", "", "newcomer"], ""),
        (["", "", "dead", "newcomer"], ""),
        (["", "", "", "new"], "node 4 has just started or recovered, and gets replicas in about 42 s"),
        (
            ["", "", "suspect", "newcomer"],
            "range 2 stays where it is while node 3 does not answer "
            "(start a node that does not answer, or decommission it if it is gone for good)",
        ),
        (
            ["newcomer", "newcomer", "", "newcomer"],
            "most replicas of range 2 would be on nodes that started lately; node 1 counts as one for about 100 s more",
        ),
        (
            ["zone=a", "zone=b", "zone=c", "zone=a"],
            "no range needs to move there: the ranges are too few, or their placement rules it out",
        ),
    ],
)
def test_an_empty_node_reports_a_reason_exactly_if_it_gets_no_replica(stores: list[str], said: str) -> None:
    view, _ = parse([*[f"store {number} {words}" for number, words in enumerate(stores, 1)], "range 2..5 on 1* 2 3"])
    statuses = node_statuses(view, lambda _: 0.0, reliable_in_s=lambda _: 41.5, newcomer_for_s=lambda store_id: 100.0 * store_id)
    assert [status.waits_for for status in statuses] == ["", "", "", said]
    assert any(isinstance(move, ChangeReplicas) for move in plan(view)) == (not said)
