"""Low waters: a new leaseholder writes only above this timestamp, because earlier leaseholders may have served reads below it.

    lease begins ─▶ `want` ─▶ one timestamp of the oracle for all that wait ─▶ `Replica.set_low_water`

Invariants:
- The timestamp is fetched after the lease began, and after all read leases have expired that an earlier run has granted (rule 63).
- A lease waits until it has its low water or has ended, even if the task that fetches it fails.
"""

import logging
from collections.abc import Awaitable, Callable
from typing import NoReturn

import trio

from dsdb.kv.errors import KvError
from dsdb.storage.timestamp import Timestamp
from dsdb.store.concurrency.waiter import Waiter
from dsdb.store.replica.replica import Replica
from dsdb.store.shared.context import StoreContext

log = logging.getLogger("dsdb.store")


class LowWaterFetcher:
    """Fetches the low waters for one store."""

    def __init__(self, fresh: Callable[[], Awaitable[Timestamp]], context: StoreContext) -> None:
        """fresh: returns a new timestamp of the oracle, or raises KvError."""
        self._fresh = fresh
        self._context, self._retry_s = context, context.config.tick_interval_s
        self._waiting: list[tuple[Replica, int]] = []
        """New leases and their terms."""
        self._waiter: Waiter[None] | None = None

    def want(self, replica: Replica, term: int) -> None:
        """Fetch the low water of a new lease soon."""
        self._waiting.append((replica, term))
        if self._waiter is not None:
            self._waiter.settle(None)
            self._waiter = None

    async def run(self) -> NoReturn:
        """Fetch one timestamp at a time, for all leases that wait for one."""
        while True:
            if not self._waiting:
                self._waiter = Waiter()
                await self._waiter.wait()
            liveness, now = self._context.liveness, self._context.clock.now()
            if any(liveness.may_have_read_leases(len(replica.descriptor.replicas), now) for replica, _ in self._waiting):
                await trio.sleep(self._retry_s)
                continue
            count = len(self._waiting)
            try:
                low = await self._fresh()
            except KvError as error:
                log.info("no low water for %d new leases yet: %s", count, error)
                self._waiting = [(replica, term) for replica, term in self._waiting if replica.raft.term == term and replica.is_leader]
                await trio.sleep(self._retry_s)
                continue
            for replica, term in self._waiting[:count]:
                replica.set_low_water(term, low)
            del self._waiting[:count]
