"""Counts the changes of replicas that have failed to add a store, so that plans try other stores.

A store may be live and still take no replica, for instance if its file system refuses a call.  A change that adds several stores fails as a
whole, and does not tell which one was the cause.  So it counts for all of them.  Plans prefer the lowest counts, and so try other
combinations until one succeeds.
"""

from collections.abc import Iterable

from dsdb.kv.ids import StoreId

FAILURES_MIN = 3
"""Failures in a row after which a store counts as failing.  Single ones are usual, for instance when a lease moves."""
FORGET_S = 300.0
"""Time after its last failure at which a store gets a new chance."""


class FailedAdds:
    """The failures of each store since it last got a replica."""

    def __init__(self) -> None:
        self._failures: dict[StoreId, tuple[int, float]] = {}
        """Their number, and the time of the last one."""

    def note(self, added: Iterable[StoreId], now: float, *, is_done: bool) -> None:
        """Record the end of a change."""
        for store_id in added:
            count, _ = self._failures.pop(store_id, (0, now))
            if not is_done:
                self._failures[store_id] = (count + 1, now)

    def failing(self, now: float) -> dict[StoreId, int]:
        """Return the stores that keep failing, with their numbers of failures."""
        self._failures = {store_id: (count, at) for store_id, (count, at) in self._failures.items() if now < at + FORGET_S}
        return {store_id: count for store_id, (count, _) in self._failures.items() if count >= FAILURES_MIN}
