"""Stores that join and leave never cost a range its quorum, and the simulation finds planted faults in the planner."""

from collections.abc import Callable, Mapping, Sequence

import pytest

from dsdb.coordinator import plan_context, store_reports
from dsdb.coordinator.view import StoreState, StoreView, voters_of
from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.ids import StoreId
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


def a_live_quorum_is_enough(patch: pytest.MonkeyPatch) -> None:
    """The planner moves replicas to any live store, as long as a quorum is live afterwards."""

    def refusal(
        stores: Mapping[StoreId, StoreView],
        desc: RangeDescriptor,
        *_: object,
        add: Sequence[StoreView] = (),
        remove: Sequence[StoreId] = (),
    ) -> str | None:
        after = [stores[store_id] for store_id in voters_of(desc) if store_id not in remove] + list(add)
        return None if 2 * sum(store.state is StoreState.LIVE for store in after) > len(after) else "no quorum"

    patch.setattr(plan_context, "refusal_of_change", refusal)
    patch.setattr(store_reports, "RELIABLE_AFTER_S", 0.0)


def no_store_is_a_newcomer(patch: pytest.MonkeyPatch) -> None:
    """The planner gives two of a range's three replicas to stores that joined a moment ago."""
    patch.setattr(store_reports, "NEWCOMER_S", 0.0)


@pytest.mark.parametrize("plant", [a_live_quorum_is_enough, no_store_is_a_newcomer])
def test_planted_fault_is_found(plant: Callable[[pytest.MonkeyPatch], None], monkeypatch: pytest.MonkeyPatch) -> None:
    plant(monkeypatch)
    with pytest.raises(AssertionError, match="has lost its quorum"):
        simulate(SEED, 600)
