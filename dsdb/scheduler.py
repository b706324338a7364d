"""The scheduler of an event loop: short statements and Raft go first, and long work gets the time that they leave.

    a step of at most a millisecond ─▶ await turn() ─▶ the slice lasts? ─ yes ─▶ go on
                                                          └─ no ─▶ the work is long? ─ no ─▶ let other tasks run once
                                                                      └─ yes ─▶ rest, if a node is full ─▶ wait until the loop is idle

Work is long once it has had FREE_SLICES.  A statement needs several turns of the loop, so long work that merely yielded would delay it by
a slice for each of them.

An idle loop does not prove that statements leave time.  They may be at another node, which has to apply what long work writes here, or
which shares the processors.  So while statements fill any node, long work also rests (`dsdb.load_control` decides).  The rest follows
from all the time since the last turn, so it also limits what the work causes in threads and at other nodes.
It also rests while clients have a backlog.

Invariants:
- Long work begins a slice only if nothing else is ready, or if it would else get less than SHARE_MIN of the loop's time.
- Unless a node is full or clients are behind, the loop never sleeps while long work waits.
- Long work gets its slices in the order of its arrival, so all of it ends.
- While a statement waits for a lock, nothing rests, and long work gets SHARE_AWAITED.  Urgent turns never wait for an idle loop.
- Without a poller, as in most simulations, a turn is one checkpoint.  So no real clock decides anything there.

Not here: finding out that the loop is idle (`dsdb.env.poller`); the rests of work that has large steps or a share of its own
(`dsdb.env.traffic`).
"""

import threading
import time
from collections.abc import Awaitable, Callable
from contextvars import ContextVar
from functools import partial
from typing import Protocol, TypeAlias

import msgspec
import trio
from trio.lowlevel import checkpoint, checkpoint_if_cancelled, current_task

from dsdb.load_control import SHARE_MIN, WorkState
from dsdb.timeline import Purpose, spending

SLICE_S = 0.001
"""A task may keep the loop for so long, and then until its next turn."""
FREE_SLICES = 32
"""Work is short until it has had so many slices.  They are counted, so that an overloaded node makes no statement long.  Only beside
other sessions that leave time, a slice that overruns counts by its processor time."""
FORGOTTEN_SLICES_PER_S = 50.0
"""The account of a task that is no statement forgets slices at this rate.  So a task that does a little now and then stays short."""
STEP_MAX_S = 0.2
"""A longer time between two turns calls for no longer rest, because the work has probably waited."""

Pause: TypeAlias = Callable[[Callable[[float], bool], int], bool]
"""Gets a timed wait for an idle loop and the number of threads, and waits.  Returns False if the thread has earned a slice instead."""


class Work(msgspec.Struct, eq=False):
    """The account of a statement or job.  The tasks that it starts share it."""

    forgotten_per_s: float = 0.0
    slices: float = 0.0
    """Slices so far, in the loop and in threads; at most twice FREE_SLICES."""
    resumed_at: float = 0.0
    """When its last slice began, by trio's clock."""
    rests_until: float = 0.0


class IdleLoop(Protocol):
    """What the scheduler needs of the event loop (implemented by `dsdb.env.poller`)."""

    idle_due_at: float
    """From this time on, the next waiter of `wait_idle` continues even if the loop is busy."""

    @property
    def call_soon(self) -> Callable[[Callable[[], None]], None]:
        """Call a function after the tasks that run now."""

    async def wait_idle(self) -> bool:
        """Wait until nothing else is ready.  Waiters continue one at a time, the oldest first."""

    def run_gated[T](self, compute: Callable[[], T], pause: Pause) -> T:
        """Call a function in a worker thread, which calls `pause` whenever the loop has work (`dsdb.env.thread_gate`)."""


class _Current(threading.local):
    scheduler: "Scheduler | None" = None


CURRENT = _Current()
"""Has the scheduler of this thread's event loop, which the poller sets."""
_WORK: ContextVar[Work | None] = ContextVar("work", default=None)


def begin_work() -> Work:
    """Give the current task a new account, for a statement."""
    _WORK.set(work := Work())
    return work


def leave_work() -> None:
    """Part a new task from the account of the task that has started it."""
    _WORK.set(None)


async def turn(*, is_long: bool = False, is_urgent: bool = False) -> None:
    """Let other work run if the task has used its slice.  Call it after every 0.1 to 1 ms of work.

    is_long: the work gets no free slices, because no client waits for it.  is_urgent: it holds a latch, or others wait for it otherwise.

    *Cancellation*: takes effect at the end of the slice at the latest.
    """
    if (scheduler := CURRENT.scheduler) is None:
        await checkpoint()
    elif scheduler.task is not current_task() or scheduler.now() >= scheduler.slice_ends_at:
        await scheduler.next_slice(is_long=is_long, is_urgent=is_urgent)


async def in_turn[T](run: Callable[[Callable[[], T]], Awaitable[T]], compute: Callable[[], T], *, holds_gil: bool = False) -> T:
    """Have `run` call a function in a thread, at the charge of the current work.  Long work first waits for its turn.

    holds_gil: the function runs mostly Python code, so it cannot run beside the loop, and has to pause for it.
    """
    if (work := _WORK.get()) is not None and work.slices >= FREE_SLICES:
        await turn()
    return await run(charged(compute, holds_gil=holds_gil))


async def in_turn_by_processor(run: Callable[[Callable[[], None]], Awaitable[None]], compute: Callable[[], None]) -> None:
    """Do as `in_turn`, for a function that causes no work elsewhere.  The next rest follows only from its processor time.

    On a busy node, a call takes several times as long as that: it waits for the thread, the interpreter's lock and the loop.
    """
    used_s = 0.0

    def timed() -> None:
        nonlocal used_s
        began_s = time.thread_time()
        compute()
        used_s = time.thread_time() - began_s

    await in_turn(run, timed)
    if (scheduler := CURRENT.scheduler) is not None and (work := _WORK.get()) is not None:
        work.resumed_at = max(work.resumed_at, scheduler.now() - used_s)


def charged[T](compute: Callable[[], T], *, holds_gil: bool = False) -> Callable[[], T]:
    """Wrap a function that another thread will call, so that its processor time counts as slices of the current work."""
    if (scheduler := CURRENT.scheduler) is None:
        return compute
    work = _WORK.get() or scheduler.open_account()
    work.resumed_at = scheduler.now()
    return partial(scheduler.compute, work, compute, holds_gil)


def _count_overrun(work: Work, began_s: float) -> None:
    """Count the further slices that the last one was worth.  began_s: the thread's processor time at its start."""
    work.slices = min(work.slices + max((time.thread_time() - began_s) // SLICE_S - 1, 0), 2 * FREE_SLICES)


class Scheduler:
    """One for each event loop that has a poller."""

    def __init__(self, loop: IdleLoop, now: Callable[[], float]) -> None:
        self._loop = loop
        self.now = now
        self.task: trio.lowlevel.Task | None = None
        """The task whose slice lasts.  A slice also ends when its task waits."""
        self.slice_ends_at = 0.0
        self.share = 1.0
        """Share of the time in which each piece of long work does not rest."""
        self.long_s = self.waited_s = 0.0
        """Sums over all long work: of its slices, and of its rests and waits."""
        self._share_min = SHARE_MIN
        self._is_steady = self._times_slices = False
        self._loop_thread = threading.get_ident()
        self._rests_end = trio.Event()

    def adapt(self, state: WorkState = WorkState.FREE, *, is_steady: bool = False, has_company: bool = False) -> None:
        """Take the state of the cluster, and whether its statements are steady, and come from several sessions but fill no node."""
        was_resting, self._is_steady = self.share < 1, is_steady
        self._times_slices = has_company and state.share == 1
        self.share, self._share_min = state.share, state.share_min
        if was_resting and self.share == 1:
            self._rests_end.set()
            self._rests_end = trio.Event()

    def open_account(self) -> Work:
        """Give an account to a task that has none."""
        _WORK.set(work := Work(FORGOTTEN_SLICES_PER_S, resumed_at=self.now()))
        return work

    async def next_slice(self, *, is_long: bool, is_urgent: bool) -> None:
        """Wait until the current task may have a slice, and begin it."""
        work, task, now = _WORK.get() or self.open_account(), current_task(), self.now()
        work.slices = max(work.slices - (now - work.resumed_at) * work.forgotten_per_s, FREE_SLICES if is_long else 0)
        if work.slices >= FREE_SLICES and not is_urgent:
            with spending(Purpose.NODE):
                now = await self._wait_turn(work, now)
            self._loop.call_soon(lambda: self._charge(now))
        elif self.task is task:
            with spending(Purpose.NODE):
                await checkpoint()
            now = self.now()
        else:
            await checkpoint_if_cancelled()  # its other waits may all be shielded
        if not is_urgent:  # the time of urgent slices counts towards the next rest
            work.resumed_at = now
        work.slices = min(work.slices + 1, 2 * FREE_SLICES)
        self.task, self.slice_ends_at = task, now + SLICE_S
        self._loop.call_soon(self._end_slice)
        if self._times_slices and work.slices < FREE_SLICES:
            self._loop.call_soon(partial(_count_overrun, work, time.thread_time()))

    async def _wait_turn(self, work: Work, began: float) -> float:
        """Rest, and wait for an idle loop.  Return the time."""
        try:
            if self.share < 1:
                # Another task of the same work may be resting already.
                if (step_s := began - max(work.resumed_at, work.rests_until)) > 0:
                    work.rests_until = began + min(step_s, STEP_MAX_S) * (1 / self.share - 1)
                await self.rest_until(work.rests_until)
            await self._loop.wait_idle()
        finally:
            now = self.now()
            self.waited_s += now - max(began, work.resumed_at)
        return now

    async def rest_until(self, deadline: float) -> None:
        """Wait until a time of trio's clock, or until long work gets its whole share back."""
        with trio.move_on_at(deadline):
            await self._rests_end.wait()

    def _charge(self, began: float) -> None:
        """Account for a slice of long work that has just ended."""
        now = self.now()
        self.long_s += now - began
        self._loop.idle_due_at = began + (now - began) / self._share_min

    def _end_slice(self) -> None:
        self.task = None

    def compute[T](self, work: Work, compute: Callable[[], T], holds_gil: bool) -> T:
        """Call a function in a worker thread, at the charge of some work."""
        began = time.thread_time()

        def slices() -> float:
            return work.slices + (time.thread_time() - began) / SLICE_S

        def pause(wait_idle: Callable[[float], bool], threads: int) -> bool:
            paused_at = self.now()
            is_idle = (wait_idle if self.share == 1 else threading.Event().wait)(threads * SLICE_S * (1 / self._share_min - 1))
            now = self.now()
            self.waited_s += now - paused_at
            if self.share < 1:
                work.resumed_at = now  # it has rested for its time so far
            return is_idle

        # Each profile hook makes Python rewrite the bytecode of all threads, which only long work is worth.
        is_gated = holds_gil and self._is_steady and work.slices >= FREE_SLICES
        try:
            return self._loop.run_gated(compute, pause) if is_gated and threading.get_ident() != self._loop_thread else compute()
        finally:
            work.slices = min(slices(), 2 * FREE_SLICES)
