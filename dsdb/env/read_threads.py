"""Threads in which many reads wait for the disk beside each other.

    loop ── start(calls) ─▶ queue ─▶ threads ── the last call has ended ─▶ loop: settle the Pending

Unlike trio's threads, these need no task for a call, and calls that end together wake the loop once.  Each idle thread waits for a lock of
its own, because a `SimpleQueue` wakes a second thread in vain for each job.

A thread needs the GIL to begin a call.  A busy loop releases that too briefly, and each time pays for waking the thread.  So the loop
collects a few jobs, and then pauses until threads have taken them.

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
JOBS_AT_ONCE = 4
"""Jobs that may wait for the end of the loop's turn.  With more, all sessions would wait for the disk at the same time."""
HANDOVER_S_MAX = 0.0005
"""How long the loop waits for threads to take their jobs."""

_Job: TypeAlias = tuple[Callable[[], None], "count[int]", Callable[[], None]]
"""A call, a countdown of the calls of its group, and what the last of them does."""


def _jobs_of(calls: Sequence[Callable[[], None]], finish: Callable[[], None]) -> list[_Job]:
    left = count(len(calls) - 1, -1)
    return [(call, left, finish) for call in calls]


class ReadThreads:
    """One for each store."""

    def __init__(self) -> None:
        self._jobs: deque[_Job] = deque()
        self._idle: list[threading.Lock] = []
        """The locks for which idle threads wait."""
        self._woken: set[threading.Lock] = set()
        """Those of the threads that are about to look for a job."""
        self._handovers: deque[threading.Lock] = deque(maxlen=1)
        """The lock for which the loop waits until the queue is empty.  Only one thread can pop it."""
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
        self._jobs += _jobs_of(calls, partial(self._report, done, call_soon))
        if poller is None or len(self._jobs) >= JOBS_AT_ONCE:
            self._hand_over()
        else:
            poller.call_soon(self._hand_over)
        return done

    def run_blocking(self, calls: Sequence[Callable[[], None]]) -> None:
        """Run some calls before the queued ones, and block the event loop until they have ended."""
        ended = threading.Event()
        self._jobs.extendleft(_jobs_of(calls, ended.set))
        self._hand_over()
        if self._threads:
            ended.wait()

    def _hand_over(self) -> None:
        """Provide threads for the queued jobs, and let them begin."""
        for _ in range(wanted := len(self._jobs) - len(self._woken)):
            if not self._wake_one() and not self._add_thread():
                wanted = 0  # the queue will not be empty soon
                break
        if not self._threads:
            self._jobs.clear()
            self.release_waiters()
        elif wanted > 0:
            (handover := threading.Lock()).acquire()
            self._handovers.append(handover)
            if self._jobs:
                handover.acquire(timeout=HANDOVER_S_MAX)

    def _add_thread(self) -> bool:
        if len(self._threads) == THREADS_MAX or self._is_closed:
            return False
        try:
            (thread := threading.Thread(target=self._work, name="dsdb-read", daemon=True)).start()
        except RuntimeError:  # the system allows no more threads
            return False
        self._threads.append(thread)
        return True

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
            if self._handovers and not self._jobs:
                with suppress(IndexError):
                    self._handovers.pop().release()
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
