"""A planted fault in the coordinator's planner, which two simulations must find."""

from collections.abc import Mapping, Sequence

import pytest

from dsdb.coordinator import plan_context, store_reports
from dsdb.coordinator.view import StoreState, StoreView, voters_of
from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.ids import StoreId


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
