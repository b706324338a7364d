"""Threads in which many reads wait for the disk beside each other.

    loop ── start(calls) ─▶ queue ─▶ threads ── the last call has ended ─▶ loop: settle the Pending

Unlike trio's threads, these need no task for a call, and calls that end together wake the loop once.  Each idle thread waits for a lock of
its own, because a `SimpleQueue` wakes a second thread in vain for each job.

Invariants:
- A thread begins only when all others are busy, so a store with a fast disk has none.
- No call runs after `close`.
"""

import threading
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from itertools import count
from typing import TypeAlias

import trio

from dsdb.env.pending import Pending
from dsdb.env.poller import current_poller

THREADS_MAX = 64
"""Reads under way at once.  Disks gain little from longer queues."""

_Job: TypeAlias = tuple[Callable[[], None], "count[int]", Callable[[], None]]
"""A call, a countdown of the calls of its group, and what the last of them does."""


class ReadThreads:
    """One for each store."""

    def __init__(self) -> None:
        self._jobs: deque[_Job] = deque()
        self._idle: list[threading.Lock] = []
        """The locks for which idle threads wait."""
        self._woken: set[threading.Lock] = set()
        """Those of the threads that are about to look for a job."""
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
        poller = current_poller()
        call_soon = trio.lowlevel.current_trio_token().run_sync_soon if poller is None else poller.thread_entry()
        self._groups[done] = len(calls)
        self.calls += len(calls)
        if not self._submit(calls, partial(self._report, done, call_soon), self._jobs.append):
            self.release_waiters()
        return done

    def run_blocking(self, calls: Sequence[Callable[[], None]]) -> None:
        """Run some calls before the queued ones, and block the event loop until they have ended."""
        ended = threading.Event()
        if self._submit(calls, ended.set, self._jobs.appendleft):
            ended.wait()

    def _submit(self, calls: Sequence[Callable[[], None]], finish: Callable[[], None], put: Callable[[_Job], None]) -> bool:
        """Queue a group, and provide threads.  Return False if there are none."""
        left = count(len(calls) - 1, -1)
        for call in calls:
            put((call, left, finish))
            if len(self._jobs) > len(self._woken) and not self._wake_one() and len(self._threads) < THREADS_MAX and not self._is_closed:
                with suppress(RuntimeError):  # the system allows no more threads
                    (thread := threading.Thread(target=self._work, name="dsdb-read", daemon=True)).start()
                    self._threads.append(thread)
        if not self._threads:
            self._jobs.clear()
        return bool(self._threads)

    def _wake_one(self) -> bool:
        try:
            lock = self._idle.pop()
        except IndexError:
            return False
        self._woken.add(lock)
        lock.release()
        return True

    def _work(self) -> None:
        (lock := threading.Lock()).acquire()
        while not self._is_closed:
            try:
                call, left, finish = self._jobs.popleft()
            except IndexError:
                self._idle.append(lock)
                if self._jobs or self._is_closed:  # the loop may have found no idle thread just now
                    self._wake_one()
                lock.acquire()
                self._woken.remove(lock)
                continue
            call()
            if not next(left):
                finish()

    def _report(self, done: Pending[None], call_soon: Callable[[Callable[[], None]], None]) -> None:
        self._ended.append(done)
        if not self._is_waking:
            self._is_waking = True
            call_soon(self._settle)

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
        while self._wake_one():
            pass
        while self._threads:
            self._threads.pop().join()
        self.release_waiters()
