"""A silent node is not decommissioned while a range is unknown, because it may have the only replica."""

from types import SimpleNamespace

import pytest
import trio

from dsdb.coordinator import coordinator
from dsdb.coordinator.view import ClusterView, NodeState, StoreState, StoreView
from dsdb.storage.keys import KEY_MAX, KEY_MIN, Span


@pytest.mark.parametrize(
    ("spans", "is_finished"),
    [([(KEY_MIN, b"a"), (b"a", KEY_MAX)], True), ([(KEY_MIN, b"a"), (b"b", KEY_MAX)], False), ([(KEY_MIN, b"a")], False)],
)
def test_it_needs_all_ranges(spans, is_finished, monkeypatch):
    view, finished = ClusterView(), []
    view.put_store(StoreView(store_id=2, node_id=2, state=StoreState.SUSPECT))
    view.ranges = {number: SimpleNamespace(desc=SimpleNamespace(span=Span(*span))) for number, span in enumerate(spans)}

    async def finish(_transactions, node_id):
        finished.append(node_id)

    monkeypatch.setattr(coordinator, "finish_decommission", finish)
    owner = SimpleNamespace(_collector=SimpleNamespace(view=view), _underway={}, _transactions=None)
    trio.run(coordinator.Coordinator._finish_decommissions, owner, {2: NodeState.DECOMMISSIONING})
    assert finished == ([2] if is_finished else [])
