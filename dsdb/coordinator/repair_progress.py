"""Estimates how long it takes until other stores have the replicas of one that is dead or leaves."""

from collections import deque

from dsdb.coordinator.view import ClusterView
from dsdb.kv.ids import StoreId

WINDOW_S = 120.0
"""The rate is that of so long a time.  After as long without progress there is no estimate."""


def bytes_left(view: ClusterView, store_id: StoreId) -> int | None:
    """Return the size of the replicas that must leave a store; None if none must."""
    totals = view.totals[store_id]
    return None if view.stores[store_id].keeps_replicas or not totals.replicas else totals.bytes


class RepairProgress:
    """One for each coordinator."""

    def __init__(self) -> None:
        self._samples: dict[StoreId, deque[tuple[float, int]]] = {}
        """Times and bytes left, from the last round before any progress on."""

    def note(self, view: ClusterView, now: float) -> None:
        """Take the state after a round."""
        for store_id in view.stores:
            if (left := bytes_left(view, store_id)) is None:
                self._samples.pop(store_id, None)
                continue
            samples = self._samples.setdefault(store_id, deque())
            while samples and (samples[0][0] < now - WINDOW_S or samples[0][1] <= left):
                samples.popleft()
            samples.append((now, left))

    def seconds_left(self, store_id: StoreId) -> float | None:
        """Return the estimate for a store; None if nothing has moved lately."""
        samples = self._samples.get(store_id)
        if samples is None or len(samples) < 2:
            return None
        (began, before), (now, left) = samples[0], samples[-1]
        return left * (now - began) / (before - left)
