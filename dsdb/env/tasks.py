"""A node's background tasks.  A failure is logged with its traceback and counted, and the task runs again; the node goes on.

    start, start_soon   a task that runs forever           fails ─▶ pause ─▶ runs again; the pause doubles up to PAUSE_MAX_S
    start_job           a job that ends                    fails ─▶ ends; its owner starts it again when needed
    attempt             a task's work on one of many items fails ─▶ back-off for this item, while the task continues with the others
    start_vital         a task that must not skip work     fails ─▶ the node stops, and the log says why

Invariants:
- Cancellation is not a failure.
- Each task has its own account at the scheduler, so long work makes no other task long.
- Failures are counted by task name.  Names are constants in the code, so their number is bounded.

Not here: errors that a task expects, such as a range without a leaseholder.  The task handles them, or passes their types to `attempt`.
"""

import logging
from collections import OrderedDict
from collections.abc import Awaitable, Callable, Hashable
from typing import Any

import msgspec
import trio

from dsdb.env.clock import Clock, SystemClock
from dsdb.env.traffic import Traffic
from dsdb.scheduler import leave_work
from dsdb.timeline import NO_TIMELINE, TIMELINE

log = logging.getLogger("dsdb.tasks")

PAUSE_MIN_S = 0.1
PAUSE_MAX_S = 30.0
"""Bounds of the pause before a failed task runs again.  A task that ran for PAUSE_MAX_S begins with the shortest."""
REST_MIN_S = 10.0
REST_MAX_S = 3600.0
"""Bounds of the back-off after which `attempt` tries a failed item again."""
RESTING_MAX = 1_000
"""Maximum number of items in back-off.  Above it the oldest one is forgotten, and may be tried again at once."""
WHY_CHARS_MAX = 500
"""Maximum length of an error message in system.jobs."""

Work = Callable[..., Awaitable[object]]
Expected = tuple[type[Exception], ...]


class TaskReport(msgspec.Struct, frozen=True, kw_only=True):
    """A background task of a node.

    failures: since the node's start; why: the last failure; failed_ms: its time by the wall clock; state: `running`, `waiting` to run
    again, `resting` while it runs but some items are in back-off, or `ended`.
    """

    name: str
    state: str = "running"
    failures: int = 0
    why: str = ""
    failed_ms: int = 0
    is_vital: bool = False


class _Task:
    """The counters of a task."""

    __slots__ = ("failed_ms", "failures", "is_vital", "state", "why")

    def __init__(self) -> None:
        self.state = "running"
        self.failures = 0
        self.why = ""
        self.failed_ms = 0
        self.is_vital = False


class _Backoff:
    """The back-off of a failed item: its end by the clock, and its length."""

    __slots__ = ("pause_s", "until")

    def __init__(self, until: float, pause_s: float) -> None:
        self.until = until
        self.pause_s = pause_s


class _StartedOnce:
    """A task status that forwards only the first `started`, because a restarted task calls it again."""

    def __init__(self, status: trio.TaskStatus[None]) -> None:
        self._status: trio.TaskStatus[None] | None = status

    def started(self, _: None = None) -> None:
        status, self._status = self._status, None
        if status is not None:
            status.started()


class BackgroundTasks:
    """One for each node."""

    def __init__(self, clock: Clock | None = None) -> None:
        self._clock = clock or SystemClock()
        self.traffic = Traffic(self._clock)
        self._tasks: dict[str, _Task] = {}
        self._resting: OrderedDict[tuple[str, Hashable], _Backoff] = OrderedDict()
        """By task name and item."""

    # ---- Starting ----

    async def start(self, nursery: trio.Nursery, name: str, run: Work) -> None:
        """Run a task forever.  Return when it has started or failed once.  `run` takes a `task_status`."""
        await nursery.start(self._start_forever, name, run)

    def start_soon(self, nursery: trio.Nursery, name: str, run: Work) -> None:
        """Run a task forever."""
        nursery.start_soon(self._run_forever, name, run)

    def start_job(self, nursery: trio.Nursery, name: str, job: Work, *args: Any) -> None:
        """Run a job once.  A failure does not end other tasks of the nursery."""
        nursery.start_soon(self._run_job, name, job, *args)

    def start_vital(self, nursery: trio.Nursery, name: str, run: Work) -> None:
        """Run a task that could do harm if it continued after a failure.  Its error goes to the nursery and stops the node."""
        nursery.start_soon(self._run_vital, name, run)

    async def attempt(self, name: str, item: Hashable, work: Work, *args: Any, expected: Expected = ()) -> bool:
        """Do a task's work on one item, unless the item is in back-off after a failure.  Return whether the work was done.

        item: its `str` appears in the log; expected: errors that do not count as failures, and after which the item may be tried again at
        once.
        """
        rest = self._resting.get((name, item))
        if rest is not None and self._clock.now() < rest.until:
            return False
        try:
            is_done = await self._run_logged(name, f"{name} ({item})", work, *args, expected=expected)
        except expected as error:
            log.info("%s (%s): put off: %s", name, item, error)
            return False
        if is_done:
            self._resting.pop((name, item), None)
            return True
        pause_s = REST_MIN_S if rest is None else min(2 * rest.pause_s, REST_MAX_S)
        self._resting[name, item] = _Backoff(self._clock.now() + pause_s, pause_s)
        if len(self._resting) > RESTING_MAX:
            self._resting.popitem(last=False)
        return False

    # ---- Running ----

    async def _start_forever(self, name: str, run: Work, *, task_status: trio.TaskStatus[None]) -> None:
        once = _StartedOnce(task_status)

        async def run_and_tell() -> None:
            try:
                await run(task_status=once)
            finally:
                once.started()

        await self._run_forever(name, run_and_tell)

    async def _run_forever(self, name: str, run: Work) -> None:
        leave_work()
        task = self._task(name)
        pause_s = PAUSE_MIN_S
        while True:
            task.state = "running"
            began = self._clock.now()
            if await self._run_logged(name, name, run):
                task.state = "ended"
                return
            if self._clock.now() - began >= PAUSE_MAX_S:
                pause_s = PAUSE_MIN_S
            task.state = "waiting"
            await trio.sleep(pause_s)
            pause_s = min(2 * pause_s, PAUSE_MAX_S)

    async def _run_job(self, name: str, job: Work, *args: Any) -> None:
        leave_work()
        self._task(name)
        TIMELINE.set(NO_TIMELINE)  # the statement that has started it does not wait for it
        await self._run_logged(name, name, job, *args)

    async def _run_vital(self, name: str, run: Work) -> None:
        leave_work()
        self._task(name).is_vital = True
        try:
            await run()
        except Exception as error:  # the root of a task: log the error here, and raise it
            log.critical("the node stops, because its task %s failed: %s: %s", name, type(error).__name__, error)
            raise

    async def _run_logged(self, name: str, what: str, work: Work, *args: Any, expected: Expected = ()) -> bool:
        """Do some work, and log a failure.  Return whether it succeeded.

        what: names the work in the log; expected: errors to raise instead.
        """
        try:
            await work(*args)
        except expected:
            raise
        except Exception as error:  # the root of a task, a job, or the work on an item
            self._note(name, what, error)
            return False
        except BaseExceptionGroup as group:
            # The work was cancelled while some of its own tasks failed.
            failed, cancelled = group.split(Exception)
            if failed is not None:
                self._note(name, what, failed)
            assert cancelled is not None, "else it were an ExceptionGroup"
            raise cancelled from None
        return True

    # ---- Figures ----

    def reports(self) -> list[TaskReport]:
        """Return a report on every task that has run here, by name.  May be called from any thread."""
        resting = {name for name, _ in list(self._resting)}
        return [
            TaskReport(
                name=name,
                state="resting" if task.state == "running" and name in resting else task.state,
                failures=task.failures,
                why=task.why,
                failed_ms=task.failed_ms,
                is_vital=task.is_vital,
            )
            for name, task in sorted(self._tasks.items())
        ]

    def _task(self, name: str) -> _Task:
        return self._tasks.setdefault(name, _Task())

    def _note(self, name: str, what: str, error: BaseException) -> None:
        log.error("background task failed, and is tried again: %s", what, exc_info=error)
        task = self._task(name)
        task.failures += 1
        task.failed_ms = self._clock.wall_ms()
        task.why = f"{what}: {_sentence(error)}"[:WHY_CHARS_MAX]


def _sentence(error: BaseException) -> str:
    """Return the type and message of an error; for a group, those of its first error."""
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    return f"{type(error).__name__}: {error}"
