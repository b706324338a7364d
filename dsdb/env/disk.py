"""The disk thread, which runs a store's blocking calls (sync, flush, compaction) outside the event loop.

    loop ── run(engine.sync) ─▶ queue ─▶ thread ── result ─▶ loop

It replaces trio's thread pool, because a switch costs 37 µs instead of 74 (measured) and calls run in order.  The result returns through
the poller, if there is one.  Trio's own way back from a thread needs one more turn of the loop and three more system calls.

If the disk answers within PROMPT_S on average, the switch to the thread costs more than the call.  `try_run_inline` then runs the
call in the event loop.  Time in which a thread waits for a processor does not count, where the system tells it.
A busy loop has better uses for that time, and also syncs less often (`SyncPacing`).

Invariants:
- At most one call that stalls blocks the loop.  The next calls go to the thread until the disk has been fast for some time.
"""

import math
import queue
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any, Protocol

import outcome
import trio

from dsdb.env.pending import Pending
from dsdb.env.poller import current_poller
from dsdb.env.processor import ProcessorWaits


class Offload(Protocol):
    """Runs blocking calls without blocking the event loop."""

    async def run[T](self, call: Callable[[], T]) -> T:
        """Run a call and return its result.  Cancellation waits until the call has ended, so its effect is always known."""

    def try_run_inline(self, call: Callable[[], object]) -> bool:
        """Run a call in the event loop if recent calls were fast enough.  Return False if it did not run; then use `run`."""

    def close(self) -> None:
        """Finish the queued calls, then stop."""


class InlineDisk:
    """Runs calls directly in the event loop, for the simulation, where the seed decides time and order."""

    async def run[T](self, call: Callable[[], T]) -> T:
        """Run the call now, after a checkpoint."""
        await trio.lowlevel.cancel_shielded_checkpoint()
        return call()

    def try_run_inline(self, call: Callable[[], object]) -> bool:
        """Run the call now."""
        call()
        return True

    def close(self) -> None:
        """Do nothing, because no call is queued."""


PROMPT_S = 0.002
"""The disk counts as fast while calls take no longer than this on average."""
AVERAGE_SHARE = 1 / 32
"""Weight of the latest call in that average.  On a busy machine single calls wait some milliseconds for a processor, not for the disk."""
STALL_S = 0.025
"""A call that takes longer has stalled."""
SLOW_S = 0.01
"""The disk counts as slow while calls take longer than this on average."""
PROMPT_CALLS_MIN = 32
"""Number of consecutive calls without a stall before one may run in the loop."""


class _Job:
    """A call for the thread."""

    __slots__ = ("call", "on_end", "result")

    def __init__(self, call: Callable[[], Any]) -> None:
        self.call = call
        self.result: outcome.Outcome[Any] | None = None
        self.on_end: Callable[[], None]
        """Wakes the waiting task; called in the thread."""


class DiskThread:
    """A daemon thread that runs calls in order."""

    def __init__(self, name: str) -> None:
        self._queue: queue.SimpleQueue[_Job | None] = queue.SimpleQueue()
        self._in_flight = 0
        self._prompt_calls = 0
        """Number of consecutive calls without a stall."""
        self._average_s = 0.0
        self._gross_average_s = 0.0
        """The same, including waits for a processor.  While it is low, these are not measured."""
        self._calls = 0
        self._waits = ProcessorWaits()
        self._loop_thread = 0
        """The thread that wants to run calls itself, if there is one."""
        self._thread = threading.Thread(target=self._work, name=name, daemon=True)
        self._thread.start()

    async def run[T](self, call: Callable[[], T]) -> T:
        """Run the call in the thread.  It cannot be cancelled while it runs."""
        job = _Job(call)
        self._in_flight += 1
        try:
            await self._run(job)
        finally:
            self._in_flight -= 1
        assert job.result is not None
        result: T = job.result.unwrap()
        return result

    @property
    def is_slow(self) -> bool:
        """Whether recent calls took so long that a few of them in the event loop would stall it."""
        # The average begins at zero, and a new node gets its replicas after a few calls.
        return self._average_s > SLOW_S * (1 - (1 - AVERAGE_SHARE) ** self._calls)

    async def _run(self, job: _Job) -> None:
        poller = current_poller()
        call_soon = trio.lowlevel.current_trio_token().run_sync_soon if poller is None else poller.thread_entry()
        ended: Pending[None] = Pending()
        job.on_end = partial(call_soon, partial(ended.settle, None))
        self._queue.put(job)
        await ended.wait_settled(is_shielded=True)

    def try_run_inline(self, call: Callable[[], object]) -> bool:
        """Run the call in the event loop if the last ones were fast and the thread is idle.

        A call through the thread costs about eight switches on both sides, 100 to 200 µs of CPU, as much as the sync of a small write.
        """
        self._loop_thread = self._loop_thread or threading.get_native_id()
        if self._in_flight or self._prompt_calls < PROMPT_CALLS_MIN or self._average_s > PROMPT_S:
            return False
        self._time(call)
        return True

    def _time[T](self, call: Callable[[], T]) -> T:
        # The event loop may wait for a processor while it holds the GIL, which the end of the call needs.
        threads = {self._loop_thread, threading.get_native_id()} if self._loop_thread and self._gross_average_s > PROMPT_S / 2 else ()
        queued_s, began = sum(map(self._waits.seconds_of, threads)), time.perf_counter()
        try:
            return call()
        finally:
            took_s = time.perf_counter() - began
            self._gross_average_s += AVERAGE_SHARE * (min(took_s, STALL_S) - self._gross_average_s)
            if took_s > PROMPT_S:
                took_s = max(took_s - (sum(map(self._waits.seconds_of, threads)) - queued_s), 0.0)
            self._average_s += AVERAGE_SHARE * (min(took_s, STALL_S) - self._average_s)
            self._calls += 1
            self._prompt_calls = self._prompt_calls + 1 if took_s <= STALL_S else 0

    def close(self) -> None:
        """Stop the thread after its queued calls."""
        self._queue.put(None)
        self._thread.join()
        self._waits.close()

    def _work(self) -> None:
        while (job := self._queue.get()) is not None:
            job.result = outcome.capture(self._time, job.call)
            with suppress(trio.RunFinishedError, OSError):  # the event loop has ended
                job.on_end()


WAIT_PER_SOCKET_S, WAIT_MIN_S, WAIT_MAX_S = 0.0006, 0.0025, 0.01
"""A sync waits so long for each socket that had work in one iteration, within limits.  So a commit takes about as long as a few reads.
The shortest wait is more than ten times the processor time of a sync in the thread.  It is also the limit for each written log."""
QUIET_S = 0.05
"""For so long after the loop has run out of work, a single ready socket is taken for the writer's own, which saves a poll."""
BUSY_S = 0.25
"""A loop counts as busy for so long after a wait in which it never ran out of work."""
SERIAL_SYNCS = 2
"""After so many syncs in a row with the same number of logs, and one entry in each, commits count as serial."""


class SyncPacing:
    """Decides when an event loop syncs its writes, and whether it may wait for the disk itself.

        quiet loop   work ▒sync▒       work ▒sync▒              in the loop, as soon as no socket has work
        busy loop    work work work work work work work work
        its thread             ▒sync▒              ▒sync▒       at intervals, or as soon as no socket has work

    Serial commits, those of a single writer or of a hot row, cannot share a sync.  Each wait would lower their rate, and so would the
    thread, whose result takes another iteration.  So they are synced as in a quiet loop.  Once in BUSY_S a sync waits all the same, to find
    out whether other writers have come, unless transactions queue for its rows.

    Invariants:
    - A sync waits only while the loop has other work, and for WAIT_MAX_S and one iteration at most.

    Sans-I/O.
    """

    def __init__(self) -> None:
        self.is_busy = False
        """The next sync belongs in the thread."""
        self.entries = self.lock_waiters = 0
        """The log entries that it makes durable, and the transactions that queue for their rows.  The caller counts and resets them."""
        self._last_logs = self._serial_syncs = 0
        """The number of logs in the last sync, and how many in a row had so many, with one entry in each."""
        self._busy_until = self._quiet_until = self._synced_at = -math.inf
        self._waits_since = -math.inf
        """The beginning of the present wait, or the last sync if the loop was busy then."""
        self._wait_s = 0.0
        """The length of that wait; 0 without one."""
        self._is_due = False
        """The wait is over, and the sync has yet to be made."""

    def should_wait(self, ready_sockets: int, logs: int, now: float) -> bool:
        """Return whether a sync waits for another iteration.  ready_sockets: those that had work in this one.  logs: unsynced ones."""
        if not self._wait_s:
            self.is_busy = now < self._busy_until
            if ready_sockets < 2 and now < self._quiet_until and not self.is_busy:
                return False
            self._wait_s, self._waits_since = WAIT_MIN_S, self._synced_at if self.is_busy else now
        if self._is_due:
            return False
        is_serial = self.entries == logs == self._last_logs
        if (is_serial and self.is_busy and self._serial_syncs >= SERIAL_SYNCS) or self.lock_waiters >= max(self.entries - 1, 1):
            self.is_busy = False
        elif ready_sockets:
            self._wait_s = max(self._wait_s, min(ready_sockets * WAIT_PER_SOCKET_S, logs * WAIT_MIN_S, WAIT_MAX_S))
            if now - self._waits_since < self._wait_s:
                return True
            if not self.is_busy:
                self.is_busy, self._busy_until = True, now + BUSY_S
        else:
            self._quiet_until = now + QUIET_S
        self._serial_syncs = self._serial_syncs + 1 if is_serial else int(self.entries == logs)
        self._last_logs, self._is_due = logs, True
        return False

    def note_sync(self, began: float) -> None:
        """Record a sync that has ended."""
        self._synced_at, self._wait_s, self._is_due = began, 0.0, False
