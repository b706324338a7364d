"""Threads in which many reads wait for the disk beside each other.

    loop ── start(calls) ─▶ queue ─▶ threads ── the last call has ended ─▶ loop: settle the Pending

Unlike trio's threads, these need no task for a call, and calls that end together wake the loop once.

Invariants:
- A thread begins only when all others are busy, so a store with a fast disk has none.
- No call runs after `close`.
"""

import queue
import threading
from collections import deque
from collections.abc import Callable, Sequence
from itertools import count
from typing import TypeAlias

import trio

from dsdb.env.pending import Pending

THREADS_MAX = 64
"""Reads under way at once.  Disks gain little from longer queues."""

_Job: TypeAlias = tuple[Callable[[], None], Pending[None], "count[int]"]
"""A call, the signal of its group, and a countdown of the group's calls."""


class ReadThreads:
    """One for each store."""

    def __init__(self) -> None:
        self._jobs: queue.SimpleQueue[_Job | None] = queue.SimpleQueue()
        self._threads: list[threading.Thread] = []
        self._groups: dict[Pending[None], int] = {}
        """The unfinished groups, with the number of their calls."""
        self.calls = 0
        """Calls of these groups."""
        self._ended: deque[Pending[None]] = deque()
        self._is_waking = False
        """The loop is about to look at `_ended`."""
        self._is_closed = False

    def start(self, calls: Sequence[Callable[[], None]]) -> Pending[None]:
        """Run some calls, at least one, which must not raise.  The result is settled when all have ended.  Nobody has to wait for it."""
        done: Pending[None] = Pending()
        left = count(len(calls) - 1, -1)
        self._groups[done] = len(calls)
        self.calls += len(calls)
        while len(self._threads) < min(self.calls, THREADS_MAX) and not self._is_closed:
            thread = threading.Thread(target=self._work, args=(trio.lowlevel.current_trio_token(),), name="dsdb-read", daemon=True)
            try:
                thread.start()
            except RuntimeError:  # the system allows no more threads
                break
            self._threads.append(thread)
        if not self._threads:
            self.release_waiters()
            return done
        for call in calls:
            self._jobs.put((call, done, left))
        return done

    def _work(self, token: trio.lowlevel.TrioToken) -> None:
        while (job := self._jobs.get()) is not None and not self._is_closed:
            call, done, left = job
            call()
            if not next(left):
                self._ended.append(done)
                if not self._is_waking:
                    self._is_waking = True
                    token.run_sync_soon(self._settle)

    def _settle(self) -> None:
        self._is_waking = False
        while self._ended:
            self.calls -= self._groups.pop(done := self._ended.popleft(), 0)
            done.settle(None)

    def release_waiters(self) -> None:
        """Settle all results now."""
        self._ended += self._groups
        self._settle()

    def close(self) -> None:
        """Drop the queued calls, and wait for the running ones."""
        self._is_closed = True
        for _ in self._threads:
            self._jobs.put(None)
        while self._threads:
            self._threads.pop().join()
        self.release_waiters()
