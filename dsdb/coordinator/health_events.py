"""Records in the event log when nodes fall silent, return, join, or have a disk that takes no writes.

Invariants:
- A new coordinator records again which nodes are silent.  A return is missing if no coordinator saw the silence.
- The health of a decommissioned node is not recorded: it holds no replica, and is meant to stop.
"""

from collections.abc import Callable, Iterable

from dsdb.coordinator.events import EventSink
from dsdb.coordinator.view import NodeState, StoreState, StoreView
from dsdb.kv.ids import NodeId, RangeId, StoreId

SILENT_S = 5.0
"""A node that does not answer for a shorter time is only busy."""


class HealthEvents:
    """Compares the health of all stores with that of the round before.  One for each time in which this node coordinates."""

    def __init__(self, events: EventSink) -> None:
        self._events = events
        self._silent_s: dict[NodeId, float] = {}
        """Silent nodes, and how long they had been so in the last round."""
        self._dead: set[NodeId] = set()
        self._full: set[NodeId] = set()
        self._known: set[NodeId] = set()

    def note(self, stores: Iterable[StoreView], silence_s: Callable[[StoreId], float]) -> None:
        """Record what has changed since the last round.  silence_s: how long a store has not answered, 0 if it does."""
        is_first = not self._known
        for store in stores:
            node_id, quiet_s = store.node_id, silence_s(store.store_id)
            if node_id not in self._known:
                self._known.add(node_id)
                if not is_first:
                    self._record(node_id, "has joined")
            if store.node_state is NodeState.DECOMMISSIONED:
                continue
            if quiet_s >= SILENT_S:
                if node_id not in self._silent_s:
                    self._record(node_id, "does not answer")
                self._silent_s[node_id] = quiet_s
            elif not quiet_s and node_id in self._silent_s:
                self._record(node_id, f"answers again, after {self._silent_s.pop(node_id):.0f} s")
            self._note_one(self._dead, store, store.state is StoreState.DEAD, "is taken for lost: its replicas are replaced", None)
            why = "it is overloaded, or its disk is slow" if store.is_slow else "its disk is full"
            self._note_one(self._full, store, store.is_full, f"takes no writes: {why}", "takes writes again")

    def _note_one(self, before: set[NodeId], store: StoreView, is_so: bool, begins: str, ends: str | None) -> None:
        node_id = store.node_id
        if is_so and node_id not in before:
            before.add(node_id)
            self._record(node_id, begins)
        elif not is_so and node_id in before:
            before.discard(node_id)
            if ends is not None:
                self._record(node_id, ends)

    def _record(self, node_id: NodeId, what: str) -> None:
        self._events.record("node", RangeId(0), f"node {node_id} {what}")
