"""A throttle limits traffic to a number of bytes per second, in the order of the calls.

Invariants:
- In any time t it lets at most rate × t plus one burst pass.
- It never refuses; callers that are too fast wait.
"""

import trio

from dsdb.env.clock import Clock

BURST_S = 0.1
"""Unused rate may be saved up for this long."""
REPAIR_TIMES = 8.0
"""Urgent Raft snapshots may take so many times the default rate.  A rate that an operator has set holds for them too."""


class Throttle:
    """Limits one kind of a store's traffic."""

    def __init__(self, clock: Clock, bytes_per_s: float) -> None:
        self._clock = clock
        self._free_at = 0.0
        """When the rate has paid for everything that has passed."""
        self.bytes_per_s = bytes_per_s
        """May be changed at any time."""
        self.urgent_times = 1.0
        """The factor for urgent traffic; set by the node."""
        self.passed = 0
        """Bytes that have passed so far."""

    async def wait_for(self, size_bytes: int, *, times: float = 1.0) -> None:
        """Wait until `size_bytes` may pass at `times` the rate.  A checkpoint only if it waits."""
        now = self._clock.now()
        self._free_at = max(self._free_at, now - BURST_S) + size_bytes / (self.bytes_per_s * times)
        self.passed += size_bytes
        if self._free_at > now:
            await trio.sleep(self._free_at - now)
