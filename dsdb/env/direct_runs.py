"""Direct runs: the poller continues a session's coroutine itself, where trio would schedule its task.

    through trio   bytes or a reply ─▶ poller ─▶ trio's turn: I/O, deadlines, run queue ─▶ step ─▶ trio's next timeout ─▶ poller
    directly       bytes or a reply ─▶ poller ─▶ step

A step is the same in both: it runs the coroutine up to its next wait, as the current task.  So any statement can run directly, and may use
all of trio.  Trio takes over at a checkpoint, or when something else than the poller ends a wait.

Invariants:
- After a step the task is in the state in which trio's own loop would have left it.

Not here: when the poller makes a step (`poller`).
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import outcome
import trio

_OF_TASK = ("_abort_func", "_attempt_delivery_of_any_pending_cancel", "_next_send", "_next_send_fn")
"""The private attributes of a task that a step needs."""


class DirectRuns:
    """Makes steps of the tasks that allow it."""

    def __init__(self, runner: Any) -> None:
        """runner: trio's private state of this event loop."""
        self.tasks: set[trio.lowlevel.Task] = set()
        """The tasks that may run directly."""
        self.has_paused = False
        """A step has ended at a checkpoint, so trio must have a turn.  The poller resets it."""
        self._runner = runner
        internals = getattr(getattr(trio, "_core", None), "_run", None)
        self._current: Any = getattr(internals, "GLOBAL_RUN_CONTEXT", None)
        self._wait: Any = getattr(internals, "WaitTaskRescheduled", None)
        has_task = all(hasattr(trio.lowlevel.current_task(), name) for name in _OF_TASK)
        self.is_possible = has_task and hasattr(self._current, "task") and self._wait is not None and hasattr(runner, "task_exited")
        """Whether this version of trio has all that a step needs."""

    @contextmanager
    def allowed(self) -> Iterator[None]:
        """Let the current task run directly."""
        task = trio.lowlevel.current_task()
        if self.is_possible:
            self.tasks.add(task)
        try:
            yield
        finally:
            self.tasks.discard(task)

    def wait_message(self, abort: Callable[[object], trio.lowlevel.Abort]) -> object:
        """Return what `trio.lowlevel.wait_task_rescheduled` yields.  A task can yield it any number of times."""
        return self._wait(abort)

    def run_woken(self) -> None:
        """Make a step of each task at the head of trio's run queue that may run directly."""
        queue = self._runner.runq
        for _ in range(len(queue)):
            if self.has_paused or queue[0] not in self.tasks:
                return
            task = queue.popleft()
            woken_by, task._next_send_fn, task._next_send = task._next_send, None, None
            self.step(task, woken_by)

    def step(self, task: Any, woken_by: "outcome.Outcome[object] | None") -> None:
        """Continue a waiting task, which is not in the run queue, until it waits again.  Call it only outside tasks."""
        task._abort_func = None
        self._current.task = task
        try:
            message = task.context.run(task.coro.send, woken_by)
        except StopIteration as end:
            self._runner.task_exited(task, outcome.Value(end.value))
        except BaseException as error:  # the root of a task: its nursery gets the error
            self._runner.task_exited(task, outcome.Error(error))
        else:
            if type(message) is self._wait:
                task._abort_func = message.abort_func
                task._attempt_delivery_of_any_pending_cancel()
            else:
                self.has_paused = True
                trio.lowlevel.reschedule(task)
        del self._current.task
