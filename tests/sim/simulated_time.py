"""Simulated time: runs trio's tasks with an event heap in place of the clock, sockets and threads.

    a task can run ─▶ run it        no task can run ─▶ jump to the next event of the heap or the next deadline of a task

Production code waits with trio's primitives: sleeps, events, cancel scopes, nurseries.  The simulated network and the faults schedule
plain calls in the heap.  The heap replaces epoll: simulated time passes where trio would wait for I/O.  So an idle cluster costs almost no
CPU time.

Invariants:
- Time moves only when no task can run, and only to the next event or deadline.
- `trio.to_thread.run_sync` takes no time: its work runs at once, in the event loop.  So that work must not wait for a task.
- The same seed gives the same order: calls due at the same time run in the order in which they were scheduled, and the seed orders tasks.
- Tasks of a frozen host do not run, even after their deadlines.  Other hosts are not affected.
"""

import atexit
import gc
import heapq
import math
import random
import threading
from collections import deque
from collections.abc import Awaitable, Callable
from typing import Any

import outcome
import trio
import trio._core._run as trio_run
import trio._threads as trio_threads
import trio._timeouts as trio_timeouts

from dsdb.sql.catalog import table_caches

FOREVER_S = 10_000.0
"""No code waits so long.  If the next event is further away, the run has hung."""
RUN_S_MAX = 3_600.0
"""A long simulation that has not ended by then has hung, although the timers of its nodes go on."""
RUNS_KEPT = 4
"""Garbage is collected once in so many runs, because each collection is slow."""


class EventHeap:
    """The simulated time, and scheduled calls ordered by time."""

    def __init__(self) -> None:
        self.now = 0.0
        """Seconds since the start of the run."""
        self._calls: list[tuple[float, int, Callable[[], object]]] = []
        self._made = 0
        self.events = 0
        self.failure: BaseException | None = None
        """The first error that a call has raised.  It ends the run."""
        self.scope: trio.CancelScope | None = None
        """Cancels the program when a call fails."""

    def after(self, delay_s: float, call: Callable[[], object]) -> None:
        """Schedule a call.  It must not wait."""
        self.at(self.time_after(delay_s), call)

    def at(self, time: float, call: Callable[[], object]) -> None:
        """Schedule a call at a time that `time_after` returned."""
        self._made += 1
        heapq.heappush(self._calls, (time, self._made, call))

    def time_after(self, delay_s: float) -> float:
        """Return a later time, rounded to microseconds, so that some calls are due at the same time."""
        return round(self.now + delay_s, 6)

    def next_at(self) -> float:
        """Return the time of the first call, or infinity."""
        return self._calls[0][0] if self._calls else math.inf

    def run_due(self) -> None:
        """Run the calls that are due."""
        calls, now = self._calls, self.now
        while calls and calls[0][0] <= now:
            self.events += 1
            call = heapq.heappop(calls)[2]
            try:
                call()
            except BaseException as error:  # `run_in_simulated_time` raises it again
                self.failure = self.failure or error
                assert self.scope is not None, "calls are made while the program runs"
                self.scope.cancel()
                return


class _HeapClock(trio.abc.Clock):
    def __init__(self, heap: EventHeap) -> None:
        self.heap = heap
        self.next_deadline = math.inf

    def start_clock(self) -> None:
        pass

    def current_time(self) -> float:
        return self.heap.now

    def deadline_to_sleep_time(self, deadline: float) -> float:
        # Trio passes only the difference to the I/O manager.  Adding it to `now` could round to just before the deadline, for ever.
        self.next_deadline = deadline
        return deadline - self.heap.now


class _HeapIO:
    """Replaces trio's epoll manager."""

    def __init__(self, heap: EventHeap, clock: _HeapClock) -> None:
        self._heap = heap
        self._clock = clock
        self._reader: trio.lowlevel.Task | None = None
        """Trio's task that runs calls from outside of tasks."""

    def get_events(self, timeout: float) -> tuple[()]:
        heap, runner = self._heap, trio_run.GLOBAL_RUN_CONTEXT.runner
        if timeout <= 0 or runner.waiting_for_idle or self.wake_for_entries():
            return ()
        deadline = self._clock.next_deadline
        while not runner.runq:
            at = heap.next_at()
            if at > deadline:
                break
            if at - heap.now > FOREVER_S:
                raise heap.failure or AssertionError(f"nothing happens any more at {heap.now:.3f} s")
            heap.now = max(at, heap.now)
            heap.run_due()
            # The calls may have set an earlier deadline for a waiting task.
            deadline = min(deadline, runner.deadlines.next_deadline())
        else:
            return ()
        if deadline - heap.now > FOREVER_S:
            raise heap.failure or AssertionError(f"nothing happens any more at {heap.now:.3f} s")
        heap.now = max(deadline, heap.now)
        return ()

    def wake_for_entries(self) -> bool:
        """Wake the task that runs calls from outside of tasks, if there are any.  Return whether it was woken."""
        if not trio_run.GLOBAL_RUN_CONTEXT.runner.entry_queue.queue or self._reader is None:
            return False
        task, self._reader = self._reader, None
        trio.lowlevel.reschedule(task)
        return True

    def process_events(self, _: tuple[()]) -> None:
        pass

    def force_wakeup(self) -> None:
        pass

    def statistics(self) -> None:
        pass

    def close(self) -> None:
        pass

    async def wait_readable(self, _: object) -> None:
        """Wait for a call from outside of tasks.  Trio makes such calls at the end of the run and of asynchronous generators."""
        self._reader = trio.lowlevel.current_task()

        def abort(_: object) -> trio.lowlevel.Abort:
            self._reader = None
            return trio.lowlevel.Abort.SUCCEEDED

        await trio.lowlevel.wait_task_rescheduled(abort)


class Freezer(deque[Any]):
    """A queue of runnable tasks that holds back the tasks of frozen hosts.  Each host is identified by its root task."""

    def __init__(self) -> None:
        super().__init__()
        self._frozen: dict[int, tuple[Any, list[Any]]] = {}
        """`id` of a host's root task → the root task, and the tasks that are held back."""

    def append(self, task: Any) -> None:
        if self._frozen and (kept := self._kept_aside(task)) is not None:
            kept.append(task)
        else:
            super().append(task)

    def _kept_aside(self, task: Any) -> list[Any] | None:
        while task is not None:
            if id(task) in self._frozen:
                return self._frozen[id(task)][1]
            task = None if task.parent_nursery is None else task.parent_nursery.parent_task
        return None

    def freeze(self, root: Any) -> None:
        """Hold back all tasks of a host until `thaw`."""
        self._frozen[id(root)] = (root, [])
        tasks = list(self)
        self.clear()
        for task in tasks:
            self.append(task)

    def thaw(self, root: Any) -> None:
        """Let the tasks of a host run again.  Does nothing if the host is not frozen."""
        _, tasks = self._frozen.pop(id(root), (None, []))
        for task in tasks:
            self.append(task)


def freezer() -> Freezer:
    """Return the task queue of the current run.  The first call installs it."""
    runner = trio_run.GLOBAL_RUN_CONTEXT.runner
    if not isinstance(runner.runq, Freezer):
        queue = Freezer()
        queue.extend(runner.runq)
        runner.runq = queue
    return runner.runq


def event_heap() -> EventHeap:
    """Return the heap of the current run."""
    clock = trio_run.GLOBAL_RUN_CONTEXT.runner.clock
    assert isinstance(clock, _HeapClock), "only in simulated time"
    return clock.heap


def _run_without_a_thread(work: Callable[[], object], deliver: Callable[[outcome.Outcome[object]], object], _name: str | None) -> None:
    """Replaces trio's thread pool.  While a real thread works, all tasks wait, and time would jump from deadline to deadline."""
    deliver(outcome.capture(work))


class _InThisThread:
    """Replaces one of trio's globals for one thread.  An embedded node of other tests may run meanwhile, and must not change the order."""

    def __init__(self, here: Any, elsewhere: Any) -> None:
        self._thread, self._here, self._elsewhere = threading.get_ident(), here, elsewhere

    def __getattr__(self, name: str) -> Any:
        return getattr(self._here if threading.get_ident() == self._thread else self._elsewhere, name)

    def __call__(self, *arguments: object) -> Any:
        return (self._here if threading.get_ident() == self._thread else self._elsewhere)(*arguments)


class _TaskOrder(_InThisThread):
    """Replaces the generator with which trio orders the tasks that can run."""

    def shuffle(self, tasks: list[object]) -> None:
        # Most turns have a single task, for which the generator would draw nothing.
        if len(tasks) > 1:
            (self._here if threading.get_ident() == self._thread else self._elsewhere).shuffle(tasks)


class _OrderedSet(dict[object, None]):
    """A set that keeps the order in which its items were added."""

    add, remove = dict.setdefault, dict.__delitem__


_link_status = trio_run.CancelStatus.__attrs_post_init__


def _link_in_order(status: Any) -> None:
    """Let a scope cancel its tasks in a fixed order.  trio's sets order them by their addresses, and a cancelled call sends a message."""
    status._children, status._tasks = _OrderedSet(), _OrderedSet()
    _link_status(status)


class _Alarm:
    """Stands for a cancel scope among trio's deadlines, and wakes a sleeping task."""

    __slots__ = ("_registered_deadline", "_runner", "_task")

    def __init__(self, deadline: float) -> None:
        self._runner, self._task = trio_run.GLOBAL_RUN_CONTEXT.runner, trio_run.GLOBAL_RUN_CONTEXT.task
        self._registered_deadline = deadline
        self._runner.deadlines.add(deadline, self)

    def remove(self, _: object = None) -> trio.lowlevel.Abort:
        self._runner.deadlines.remove(self._registered_deadline, self)
        self._registered_deadline = math.inf
        return trio.lowlevel.Abort.SUCCEEDED

    def cancel(self, _: object = None) -> None:
        """Trio calls this at the deadline; newer versions call `_cancel`."""
        self.remove()
        self._runner.reschedule(self._task, outcome.Value(self._task))

    _cancel = cancel


_trio_sleep_until = trio.sleep_until
_CANCEL_SOURCE = {"source": "unknown"} if hasattr(trio_run, "CancelReason") else {}


async def _sleep_until(deadline: float) -> None:
    """Sleep as trio does, with the same order of tasks.  Its cancel scope and exception would take a fifth of a simulation's time."""
    if not deadline < math.inf:
        await _trio_sleep_until(deadline)
    task = await trio.lowlevel.wait_task_rescheduled(_Alarm(deadline).remove)
    # A cancellation since the deadline counts.  Otherwise the addresses of an alarm and of a scope with the same deadline would decide.
    if task._cancel_status.effectively_cancelled:
        raise trio.Cancelled._create(**_CANCEL_SOURCE)


def run_in_simulated_time[T](main: Callable[..., Awaitable[T]], *arguments: object, heap: EventHeap | None = None, seed: int = 1) -> T:
    """Run a program in simulated time.  Raises its error, or the error of a scheduled call."""
    heap = heap or EventHeap()
    # A node yields for each entry that it evicts, so the tables of earlier runs would change the order of tasks.
    for cache, _ in table_caches._caches:
        cache.clear()

    async def program() -> T | None:
        with trio.CancelScope() as heap.scope:
            return await main(*arguments)
        return None

    clock = _HeapClock(heap)
    before = trio_run.TheIOManager, trio_run._r, trio_threads.start_thread_soon, trio_run._ALLOW_DETERMINISTIC_SCHEDULING
    trio_run.TheIOManager = _InThisThread(lambda: _HeapIO(heap, clock), before[0])
    trio_run._r = _TaskOrder(random.Random(seed), before[1])
    trio_threads.start_thread_soon = _InThisThread(_run_without_a_thread, before[2])
    trio_run._ALLOW_DETERMINISTIC_SCHEDULING = True
    trio_run.CancelStatus.__attrs_post_init__ = _link_in_order
    trio.sleep_until = trio_timeouts.sleep_until = _InThisThread(_sleep_until, _trio_sleep_until)
    try:
        result = trio.run(program, clock=clock)
    finally:
        trio_run.TheIOManager, trio_run._r, trio_threads.start_thread_soon, trio_run._ALLOW_DETERMINISTIC_SCHEDULING = before
        trio_run.CancelStatus.__attrs_post_init__ = _link_status
        trio.sleep_until = trio_timeouts.sleep_until = _trio_sleep_until
    if heap.failure is not None:
        raise heap.failure
    return result  # type: ignore[return-value]


def _report_hang() -> None:
    """Fail a run, and say where the tasks of the test wait."""
    stacks = [[frame for frame, _ in task.iter_await_frames()] for task in trio_run.GLOBAL_RUN_CONTEXT.runner.tasks]
    of_tests = [stack for stack in stacks if stack and not stack[0].f_globals["__name__"].startswith(("dsdb.", "trio."))]
    lines = {" ▸ ".join(f"{frame.f_code.co_qualname}:{frame.f_lineno}" for frame in stack) for stack in of_tests}
    raise AssertionError("\n  ".join([f"the run has not ended after {RUN_S_MAX:.0f} s", *sorted(lines)]))


def run_simulation[T](heap: EventHeap, main: Callable[[], Awaitable[T]], seed: int) -> T:
    """Run a long simulation without garbage collection, which would take a tenth of the time."""
    # Freeze the imported modules, so that later collections skip them.
    if not gc.get_freeze_count():
        gc.collect()
        gc.freeze()
        atexit.register(gc.unfreeze)
    gc.disable()
    heap.after(RUN_S_MAX, _report_hang)
    try:
        return run_in_simulated_time(main, heap=heap, seed=seed)
    finally:
        gc.enable()
        if seed % RUNS_KEPT == 0:
            gc.collect()
