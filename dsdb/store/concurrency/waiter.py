"""Requests that wait at a store: for a result, for a log index, and at most until a deadline."""

from collections import deque
from typing import TypeVar

from dsdb.env.pending import Pending
from dsdb.kv.errors import KvError, KvErrorDetail
from dsdb.timeline import COMMIT

T = TypeVar("T")


class Waiter(Pending[T]):
    """A result whose errors are those of ranges."""

    purpose = COMMIT

    def fail(self, detail: KvErrorDetail) -> None:
        """Provide an error instead of a result."""
        if not self.is_settled:
            self.reject(KvError(detail))


class LogWaits:
    """Waiters for log indexes to be applied."""

    def __init__(self) -> None:
        self._waiting: dict[int, list[tuple[int, Waiter[None]]]] = {}
        """Range → indexes and their waiters."""

    def add(self, range_id: int, index: int, waiter: Waiter[None]) -> None:
        """Settle a waiter when this store has applied a range's log up to an index."""
        self._waiting.setdefault(range_id, []).append((index, waiter))

    def reached(self, range_id: int, applied: int) -> None:
        """Settle the waiters for indexes up to `applied`."""
        waiting = self._waiting.pop(range_id, None)
        if waiting is None:
            return
        left = [(index, waiter) for index, waiter in waiting if index > applied and not waiter.is_settled]
        if left:
            self._waiting[range_id] = left
        for index, waiter in waiting:
            if index <= applied:
                waiter.settle(None)


class Deadlines:
    """Fails waiters that have waited as long as they may."""

    def __init__(self) -> None:
        self._queues: dict[float, deque[tuple[float, Waiter[object], KvErrorDetail]]] = {}
        """One queue per waiting time.  Waits of equal length end in the order in which they began."""

    def add(self, waiter: "Waiter[T]", now: float, wait_s: float, detail: KvErrorDetail) -> None:
        """Fail a waiter with `detail` unless it is settled within `wait_s`."""
        queue = self._queues.get(wait_s)
        if queue is None:
            queue = self._queues[wait_s] = deque()
        while queue and queue[0][1].is_settled:
            queue.popleft()
        queue.append((now + wait_s, waiter, detail))  # type: ignore[arg-type]  # only its failing is used

    @property
    def has_waiters(self) -> bool:
        """Return whether any waiter may still be unsettled."""
        return any(self._queues.values())

    def sweep(self, now: float) -> None:
        """Fail the waiters whose time is over.  Drop the settled ones, because a proposal holds its command's rows."""
        for wait_s, queue in self._queues.items():
            while queue and queue[0][0] <= now:
                _, waiter, detail = queue.popleft()
                waiter.fail(detail)
            self._queues[wait_s] = deque([entry for entry in queue if not entry[1].is_settled])
