"""Stores that join and leave never cost a range its quorum, and the simulation finds planted faults in the planner."""

from collections.abc import Callable

import pytest

from dsdb.coordinator import store_reports
from tests.coordinator.planner_mutants import a_live_quorum_is_enough
from tests.coordinator.transient_stores import simulate

SEED = 5
"""With this seed, as with many others, both planted faults are found within some simulated minutes."""


def test_transient_stores_cost_no_range_its_quorum() -> None:
    events = simulate(1, 900)
    assert events["visitors that left"] > 5, events
    assert events["replicas that moved"] > 4, events


def test_a_single_node_keeps_its_ranges_while_others_join_and_leave() -> None:
    events = simulate(1, 500, residents=1, visitors_max=1)
    assert events["visitors that left"] > 2, events
    assert not events["replicas that moved"], events


def no_store_is_a_newcomer(patch: pytest.MonkeyPatch) -> None:
    """The planner gives two of a range's three replicas to stores that joined a moment ago."""
    patch.setattr(store_reports, "NEWCOMER_S", 0.0)


@pytest.mark.parametrize("plant", [a_live_quorum_is_enough, no_store_is_a_newcomer])
def test_planted_fault_is_found(plant: Callable[[pytest.MonkeyPatch], None], monkeypatch: pytest.MonkeyPatch) -> None:
    plant(monkeypatch)
    with pytest.raises(AssertionError, match="has lost its quorum"):
        simulate(SEED, 600)
