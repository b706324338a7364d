"""Applies large commands one step at a time beside steady traffic, with a rest after each step.

    unpaced   ████ s ████ s ████ s ████      a small commit (s) needs a dozen turns of the event loop, and each has a large step
    paced     ████ sss  ████      ████

A step is a large entry, or a part of a command (`large_commands`).  Ranges without such work do not wait here.

Invariants:
- A rest between steps is no longer than the step before it, so a store keeps half of its speed, however busy it is.
- Ranges get their steps in the order of their arrival.
- Without a poller, as in simulations, nothing waits.
"""

from collections.abc import Callable
from typing import NoReturn

from dsdb.env import beats
from dsdb.env.pending import Pending
from dsdb.env.poller import current_poller
from dsdb.env.traffic import Traffic
from dsdb.kv.ids import RangeId
from dsdb.load_control import Pacing
from dsdb.scheduler import SLICE_S, turn

LARGE_ENTRY_BYTES = 64 << 10
"""A larger entry takes a millisecond or more to apply."""
AFTER_STEP = Pacing(rest_max_s=0.01)
"""The rest is enough for a few small commits."""


class ApplyPacing:
    """One for each store."""

    def __init__(self, traffic: Traffic, apply: Callable[[RangeId], None]) -> None:
        """apply: runs a turn of the Raft loop for a range, if possible immediately."""
        self._traffic = traffic
        self._apply = apply
        self.waiting: dict[RangeId, None] = {}
        """Ranges that apply nothing until their next step, the oldest first."""
        self._admitted: set[RangeId] = set()
        """Ranges that have waited, and not taken their step yet."""
        self._has_work: Pending[None] = Pending()

    def admit(self, range_id: RangeId) -> bool:
        """Return whether a range may apply a large entry now.  If not, it waits."""
        if range_id in self._admitted:
            self._admitted.remove(range_id)
        else:
            self.defer(range_id)
        return range_id not in self.waiting

    def defer(self, range_id: RangeId) -> None:
        """Let a range wait before its next step, if other sessions run small statements."""
        if self._traffic.has_company and current_poller() is not None:
            self.waiting[range_id] = None
            self._has_work.settle(None)

    async def run(self) -> NoReturn:
        """Give the waiting ranges their steps."""
        while True:
            await self._has_work.wait()
            # The last turn may have written the same entry to the log, and no socket has been read since.
            await beats.sleep(SLICE_S)
            while self.waiting:
                range_id, began = next(iter(self.waiting)), self._traffic.now()
                del self.waiting[range_id]
                self._admitted.add(range_id)
                self._apply(range_id)
                await self._traffic.rest(AFTER_STEP, self._traffic.now() - began)
                await turn(is_urgent=True)
            self._has_work = Pending()
