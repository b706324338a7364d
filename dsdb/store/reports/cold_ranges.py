"""Finds ranges led here that have been small and without load for some time, so that they may be merged.

Invariants:
- A new leaseholder, and a new range, count from the moment when this store sees them first.
- A search takes the loop for some hundred ranges at a time.
"""

import msgspec

from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.ids import SYSTEM_RANGE, RangeId
from dsdb.scheduler import turn
from dsdb.store.range_changes.merge import CONTENTS_BYTES_MAX
from dsdb.store.replica.replica import Replica
from dsdb.store.shared.context import StoreContext

REST_S = 3600.0
"""How long a range must be at rest; 0: none is ever found."""
LOOKED_AT_ONCE = 256
"""Ranges looked at between two checkpoints: less than a millisecond."""


class ColdRange(msgspec.Struct, frozen=True):
    """A small range led here that is not in use."""

    descriptor: RangeDescriptor
    size_bytes: int


class ColdRanges:
    """Watches the ranges of one store."""

    def __init__(self, context: StoreContext, replicas: dict[RangeId, Replica]) -> None:
        self._context = context
        self._replicas = replicas
        self._since: dict[RangeId, tuple[int, float]] = {}
        """Small range without load → its writes so far, and when it was first seen with them."""
        self.held: frozenset[RangeId] = frozenset()
        """Ranges whose bounds a group in use needs."""
        self.rest_s = REST_S
        """May change at any time (`merge_after`)."""

    async def find(self) -> list[ColdRange]:
        """Return the ranges that have been small, and without load and writes, for long enough, by start key."""
        if self.rest_s <= 0:
            self._since = {}
            return []
        now = self._context.clock.now()
        found: list[ColdRange] = []
        since: dict[RangeId, tuple[int, float]] = {}
        for number, range_id in enumerate(sorted(self._replicas), 1):
            replica = self._replicas.get(range_id)
            if replica is not None and _is_cold(replica) and replica.holds_lease(now):
                writes = replica.machine.writes
                known = self._since.get(range_id)
                since[range_id] = known = (writes, now) if known is None or known[0] != writes else known
                if now - known[1] >= self.rest_s and range_id not in self.held and self._are_voters_live(replica, now):
                    found.append(ColdRange(replica.descriptor, replica.machine.applied.size_bytes))
            if number % LOOKED_AT_ONCE == 0:
                await turn()
        self._since = since
        return sorted(found, key=lambda one: one.descriptor.start_key)

    def _are_voters_live(self, replica: Replica, now: float) -> bool:
        """Return whether the stores of all voters are alive.  A merge would wait for a dead one, and requests to the range with it."""
        context = self._context
        others = [voter.store_id for voter in replica.descriptor.voters if voter.store_id != context.store_id]
        return all(context.liveness.promises(store) or context.liveness.supported_until(store) > now for store in others)


def _is_cold(replica: Replica) -> bool:
    is_at_rest = replica.load is None and not replica.is_changing and replica.machine.state.merge is None
    return is_at_rest and replica.range_id != SYSTEM_RANGE and replica.machine.applied.size_bytes <= CONTENTS_BYTES_MAX
