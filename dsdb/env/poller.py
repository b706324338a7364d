"""The poller: serves sockets, timers and buffered sends inside trio's wait for I/O, without switching to a task.

    trio runs its tasks ─▶ poll: soon calls ─▶ sends ─▶ epoll ─▶ readers, timers ─▶ soon calls ─▶ sends ─┬▶ trio runs its tasks
                                                          ▲                                               │
                                                          └── no task, deadline or other file is ready ───┘

In trio, a received message costs a task switch and a system call that registers the socket again.  Together they cost more than handling
a small message.  The poller registers a socket once, edge-triggered, and calls its reader directly (docs/decisions/cluster.md).  It
also continues the sessions that bytes or replies have woken (`DirectRuns`).

Trio has no public hook for this, so `install_poller` replaces trio's private epoll object, and reads its run queue and its deadlines.
Where these do not exist, and in simulations, there is no poller, and tasks do the same work.

Invariants:
- Callbacks run in trio's thread between two batches of tasks, and in no task.  They must not wait.
- The loop never blocks while a soon call or a buffered send is pending.
- A reader is called once per turn of the loop at most, so one busy socket cannot starve the others.
"""

import contextlib
import heapq
import itertools
import select
import socket
import sys
from collections import deque
from collections.abc import Awaitable, Callable, Iterator, Sized
from contextlib import contextmanager
from typing import Any

import outcome
import trio

from dsdb.env.pending import Pending, park, wait_message

# The flags of epoll, which `select` has on Linux only.
_IN, _OUT, _ERROR, _HUNG_UP, _PEER_CLOSED, _EDGES = 0x1, 0x4, 0x8, 0x10, 0x2000, 1 << 31
_ENDED = _ERROR | _HUNG_UP | _PEER_CLOSED
_READING = _IN | _PEER_CLOSED | _EDGES

SESSIONS_TURN_S = 0.0001
"""With `answers_nodes_first`, no further session of a turn begins after this time, …"""
WRITES_TURN_S = 0.003
"""… or after this one while a soon call is pending, so that writes still share a turn of the Raft loop."""

_POLLER: "trio.lowlevel.RunVar[Poller | None]" = trio.lowlevel.RunVar("dsdb poller", None)

_OF_TASK = ("_abort_func", "_attempt_delivery_of_any_pending_cancel", "_next_send", "_next_send_fn")
"""The private attributes of a task that a step needs."""


def install_poller() -> "Poller | None":
    """Give the current event loop a poller, which sockets use if they are opened afterwards.  Return None if trio does not use epoll."""
    runner: Any = getattr(trio.lowlevel.current_task(), "_runner", None)
    epoll = getattr(getattr(runner, "io_manager", None), "_epoll", None)
    tasks, next_deadline = getattr(runner, "runq", None), getattr(getattr(runner, "deadlines", None), "next_deadline", None)
    if sys.platform == "linux" and isinstance(epoll, select.epoll) and isinstance(tasks, deque) and callable(next_deadline):
        runner.io_manager._epoll = poller = Poller(epoll, tasks, next_deadline, DirectRuns(runner))
        _POLLER.set(poller)
    return _POLLER.get()


def current_poller() -> "Poller | None":
    """Return the poller of the current event loop, if it has one."""
    return _POLLER.get()


def running_directly() -> contextlib.AbstractContextManager[None]:
    """Let the poller, if there is one, continue the current task without a turn of trio's scheduler."""
    poller = _POLLER.get()
    return contextlib.nullcontext() if poller is None else poller.direct.allowed()


class DirectRuns:
    """Makes steps of the tasks that allow it.

        through trio   bytes or a reply ─▶ poller ─▶ trio's turn: I/O, deadlines, run queue ─▶ step ─▶ trio's next timeout ─▶ poller
        directly       bytes or a reply ─▶ poller ─▶ step

    A step is the same in both: it runs the coroutine up to its next wait, as the current task.  So any statement can run directly, and may
    use all of trio.  Trio takes over at a checkpoint, or when something else than the poller ends a wait.

    Invariants:
    - After a step the task is in the state in which trio's own loop would have left it.
    """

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


class Poller:
    """Stands between trio and its epoll object."""

    def __init__(self, epoll: Any, tasks: Sized, next_deadline: Callable[[], float], direct: DirectRuns) -> None:
        """tasks: trio's queue of tasks that can run.  next_deadline: returns the earliest deadline of its cancel scopes."""
        self._epoll, self._tasks, self._next_deadline = epoll, tasks, next_deadline
        self.direct = direct
        self._now = trio.lowlevel.current_clock().current_time
        # These are all other methods of an epoll object.  A `__getattr__` would slow down every attribute of this class.
        self.register, self.modify, self.unregister = epoll.register, epoll.modify, epoll.unregister
        self.close, self.fileno = epoll.close, epoll.fileno
        self.watches: dict[int, Watch] = {}
        """By file number."""
        self._soon: list[Callable[[], None]] = []
        self._sends: list[Callable[[], None]] = []
        self._timers: list[tuple[float, int, Pending[None]]] = []
        """A heap, by trio's time."""
        self._timer_numbers = itertools.count()
        self._has_skipped = False
        """The last `poll` returned without asking the kernel."""
        self.answers_nodes_first = False
        """Whether a turn answers other nodes first, and then continues sessions only briefly.

        That suits the processes of a machine.  Their messages take less time than a statement, so they would mostly wait for whole turns.
        """
        self._postponed: dict[Watch, int] = {}
        """The sockets of sessions that wait for such a turn, the oldest first, with their events."""

    def call_soon(self, call: Callable[[], None]) -> None:
        """Call a function after the tasks or readers that run now, without their context variables.  It must not raise."""
        self._soon.append(call)

    def send_soon(self, send: Callable[[], None]) -> None:
        """Call a function that sends buffered bytes, after the soon calls.  It must not raise, and must not wake a task."""
        self._sends.append(send)

    def send_now(self) -> None:
        """Send all buffered bytes.  Call it before anything that blocks the loop."""
        while self._sends:
            sends, self._sends = self._sends, []
            for send in sends:
                send()

    def timer(self, deadline: float) -> Pending[None]:
        """Return a Pending that is settled at a time of trio's clock.  A timer cannot be removed, so use it for short times only."""
        timer: Pending[None] = Pending()
        heapq.heappush(self._timers, (deadline, next(self._timer_numbers), timer))
        return timer

    def poll(self, timeout: float, events_max: int) -> list[tuple[int, int]]:
        """Wait as `epoll.poll` does.  Handle the events of watched sockets until trio has work, and return the other events."""
        timers, watches, now, postponed = self._timers, self.watches, self._now, self._postponed
        others: list[tuple[int, int]] = []
        # Tasks that can run already may have paused for the sake of others, so they are left to trio.
        self.direct.has_paused = bool(self._tasks)
        if (self._soon or self._sends) and self._finish_turn() and self._tasks and not self._has_skipped:
            # The calls have woken tasks.  They run first, but not twice in a row, so that sockets are still read.
            self._has_skipped = True
            return others
        self._has_skipped = False
        time = now()
        until = time + timeout
        while True:
            # Callbacks may have woken tasks or set deadlines since trio computed its timeout.
            until = min(until, self._next_deadline())
            timeout = 0 if self._soon or self._tasks or postponed else max((min(until, timers[0][0]) if timers else until) - time, 0)
            for event in self._epoll.poll(timeout, events_max + len(watches)):
                watch = watches.get(event[0])
                if watch is None:
                    others.append(event)
                elif self.answers_nodes_first and watch.is_of_session():
                    postponed[watch] = postponed.get(watch, 0) | event[1]
                else:
                    watch.notify(event[1])
            while timers and timers[0][0] <= now():
                heapq.heappop(timers)[2].settle(None)
            if self._tasks:
                self.direct.run_woken()
            if self._soon or self._sends:
                self._finish_turn()
            if postponed:
                self._continue_sessions()
            if others or self._tasks or (time := now()) >= until:
                return others

    def _continue_sessions(self) -> None:
        """Give postponed sessions their part of a turn."""
        began = self._now()
        while self._postponed:
            watch = next(iter(self._postponed))
            watch.notify(self._postponed.pop(watch))
            if self._now() - began >= (WRITES_TURN_S if self._soon else SESSIONS_TURN_S):
                break
        if self._soon or self._sends:
            self._finish_turn()

    def _finish_turn(self) -> bool:
        """Make the soon calls, then send.  Return whether there were soon calls, or sends have added some."""
        calls, self._soon = self._soon, []
        for call in calls:
            call()
        self.send_now()
        if self._tasks:
            self.direct.run_woken()
            self.send_now()
        return bool(calls or self._soon)


class Watch:
    """Waits for one socket through the poller.  At most one task waits to read, and one to write.

    The kernel reports only changes.  So a task may wait to read only after a read has emptied the socket, or after `expect_more`.
    """

    __slots__ = ("_file", "_flags", "_has_ended", "_is_missed", "_poller", "_read", "_reader", "_sock", "_waiting", "_writer")

    def __init__(self, poller: Poller, sock: socket.socket) -> None:
        self._poller = poller
        self._sock = sock  # keeps the socket open until `close`, so that no other file gets its number
        self._file = sock.fileno()
        self._flags = _READING
        self._reader: trio.lowlevel.Task | None = None
        self._writer: trio.lowlevel.Task | None = None
        self._read: Callable[[], bool] | None = None
        """Called instead of waking the reader."""
        self._is_missed = False
        """The socket may be readable, and the kernel will not report that again."""
        self._has_ended = False
        """The peer has closed its side.  The kernel reports that once, maybe together with the last bytes."""
        self._waiting = wait_message(self._abort_read)
        try:
            poller.register(self._file, _READING)
        except FileExistsError:
            poller.modify(self._file, _READING)  # trio has waited for the socket to connect
        poller.watches[self._file] = self

    def expect_more(self) -> None:
        """Note that the last read may have left bytes in the socket."""
        self._is_missed = True

    def wait_readable(self, read: Callable[[], bool] | None = None) -> Awaitable[None]:
        """Wait until the socket is readable.  Raises ClosedResourceError.

        read: is called whenever the socket is readable, until it returns False or raises.  It has this task's context variables, and its
        error is raised here.
        """
        if self._reader is not None:
            raise trio.BusyResourceError("another task reads this connection")
        if self._is_missed or self._has_ended:
            self._report_again()
        self._reader, self._read = trio.lowlevel.current_task(), read
        return park(self._waiting)

    async def wait_writable(self) -> None:
        """Wait until the socket takes more bytes.  Raises ClosedResourceError."""
        if self._writer is not None:
            raise trio.BusyResourceError("another task writes to this connection")
        self._flags = _READING | _OUT
        self._report_again()
        self._writer = trio.lowlevel.current_task()
        await trio.lowlevel.wait_task_rescheduled(self._abort_write)

    def is_of_session(self) -> bool:
        """Say whether the reader is a task that runs directly."""
        return self._read is None and self._reader in self._poller.direct.tasks

    def notify(self, flags: int) -> None:
        """Handle an event of the socket."""
        if flags != _IN:
            self._has_ended = self._has_ended or bool(flags & _ENDED)
            if self._writer is not None and flags & (_OUT | _ERROR | _HUNG_UP):
                task, self._writer = self._writer, None
                trio.lowlevel.reschedule(task)
            if flags == _OUT:
                return
        if self._reader is None:
            self._is_missed = True
            return
        if self._read is None and self._reader in self._poller.direct.tasks:
            task, self._reader = self._reader, None
            self._poller.direct.step(task, None)
            return
        try:
            goes_on = self._read is not None and self._reader.context.run(self._read)
        except Exception as error:  # the root of a callback: its task gets the error
            self._wake_reader(outcome.Error(error))
            return
        if not goes_on:
            self._wake_reader(outcome.Value(None))
        elif (self._is_missed or self._has_ended) and self._file >= 0:
            self._report_again()

    def close(self) -> None:
        """Stop watching, before the socket is closed.  Waiting tasks get ClosedResourceError."""
        del self._poller.watches[self._file]
        with contextlib.suppress(OSError, ValueError):  # the event loop has ended
            self._poller.unregister(self._file)
        self._file, self._waiting = -1, None
        self._wake_reader(outcome.Error(trio.ClosedResourceError("another task closed this connection")))
        task, self._writer = self._writer, None
        if task is not None:
            trio.lowlevel.reschedule(task, outcome.Error(trio.ClosedResourceError("another task closed this connection")))

    def _report_again(self) -> None:
        """Have the kernel report the socket's current state as a new event."""
        self._is_missed = False
        self._poller.modify(self._file, self._flags)

    def _wake_reader(self, result: "outcome.Outcome[None]") -> None:
        task, self._reader, self._read = self._reader, None, None
        if task is not None:
            trio.lowlevel.reschedule(task, result)

    def _abort_read(self, _: object) -> trio.lowlevel.Abort:
        self._reader = self._read = None
        return trio.lowlevel.Abort.SUCCEEDED

    def _abort_write(self, _: object) -> trio.lowlevel.Abort:
        self._writer = None
        return trio.lowlevel.Abort.SUCCEEDED
