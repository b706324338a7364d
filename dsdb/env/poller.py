"""The poller: serves sockets, timers and buffered sends inside trio's wait for I/O, without switching to a task.

    trio runs its tasks ─▶ poll: end of a turn ─▶ epoll ─▶ readers ─▶ end of the turn ─▶ timers ─┬▶ trio runs its tasks
                                                    ▲                                            │
                                                    └─ no task, deadline or other file is ready ─┘
    end of a turn: woken tasks ─▶ deferred calls ─▶ sends

In trio, a received message costs a task switch and a system call that registers the socket again.  Together they cost more than handling
a small message.  The poller registers a socket once, edge-triggered, reads it, and hands the bytes to its reader
(docs/decisions/cluster.md).  It also continues the tasks that bytes, timers or results have woken (`DirectRuns`).

Trio has no public hook for this, so `install_poller` replaces trio's private epoll object, and looks at its run queue and its deadlines.
Where these do not exist, and in most simulations, tasks do the same work without a poller.  On Linux the log warns of missing names.

Invariants:
- Callbacks run in trio's thread between two batches of tasks, and in no task.  They must not wait.
- The loop never blocks while a woken task, a deferred call, a buffered send or a waiter of `wait_idle` is pending.
- A reader is called once per turn of the loop at most, so one busy socket cannot starve the others.
"""

import contextlib
import errno
import heapq
import itertools
import logging
import math
import os
import select
import socket
import sys
import threading
import types
from collections import deque
from collections.abc import Callable, Generator
from operator import attrgetter
from typing import Any

import outcome
import trio
from trio.lowlevel import current_task, reschedule

from dsdb.env.pending import WAKING, Pending, wait_message
from dsdb.env.thread_gate import ThreadGate
from dsdb.low_level import Optimisation, is_allowed
from dsdb.scheduler import CURRENT, Scheduler

log = logging.getLogger("dsdb.env")

# The flags of epoll, which `select` has on Linux only.
_IN, _OUT, _ERROR, _HUNG_UP, _PEER_CLOSED, _EDGES = 0x1, 0x4, 0x8, 0x10, 0x2000, 1 << 31
_ENDED = _ERROR | _HUNG_UP | _PEER_CLOSED
_READING = _IN | _PEER_CLOSED | _EDGES

_COUNTER_BYTES = 8
"""An event file holds one counter of this size."""

RECEIVE_BYTES = 64 * 1024
"""Maximum bytes read from a socket per call.  Above 128 KiB the allocator maps and unmaps pages for each call, which costs five times as
much as the call."""
RECEIVE_BYTES_MORE = 256 * 1024
"""The same after a call that filled its buffer, because more bytes are waiting."""
SESSIONS_TURN_S = 0.0001
"""With `answers_nodes_first`, no further session of a turn begins after this time, …"""
WRITES_TURN_S = 0.003
"""… or after this one while a deferred call is pending, so that writes still share a turn of the Raft loop."""


_NO_OUTCOME: Any = None
_INTERNALS: Any = getattr(getattr(trio, "_core", None), "_run", None)
_PRIVATE_NAMES = (
    "task._abort_func",
    "task._attempt_delivery_of_any_pending_cancel",
    "task._cancel_status.effectively_cancelled",
    "task._runner.deadlines._heap",
    "task._runner.deadlines.next_deadline",
    "task._runner.io_manager._epoll",
    "task._runner.runq",
    "task._runner.task_exited",
)
"""What a poller uses of trio, from its context of the current run."""


class _Current(threading.local):
    poller: "Poller | None" = None


_CURRENT = _Current()


def install_poller() -> "Poller | None":
    """Give the current event loop a poller, which sockets use if they are opened afterwards.  Return None if it cannot have one."""
    if sys.platform != "linux" or not is_allowed(Optimisation.POLLER):
        return None
    try:
        attrgetter(*_PRIVATE_NAMES)(_INTERNALS.GLOBAL_RUN_CONTEXT)
        direct = DirectRuns(runner := _INTERNALS.GLOBAL_RUN_CONTEXT.task._runner)
        if not isinstance(epoll := runner.io_manager._epoll, select.epoll | Poller):
            raise TypeError(f"its epoll object is a {type(epoll).__name__}")
    except (AttributeError, TypeError) as error:
        log.warning(
            "the poller and the scheduler do not work with trio %s (%s): statements are slower, and long ones delay short ones; "
            "install a version of trio that dsdb requires",
            trio.__version__,
            error,
        )
        return None
    if not isinstance(epoll, Poller):
        runner.io_manager._epoll = _CURRENT.poller = Poller(epoll, runner.runq, runner.deadlines, direct)
        WAKING.wake, CURRENT.scheduler = direct.wake, Scheduler(_CURRENT.poller, trio.lowlevel.current_clock().current_time)
    return _CURRENT.poller


def current_poller() -> "Poller | None":
    """Return the poller of the current event loop, if it has one."""
    return _CURRENT.poller


def stream_error(error: OSError) -> Exception:
    """Return the exception of a stream for an error of its socket."""
    if error.errno == errno.EBADF:
        return trio.ClosedResourceError("this connection was already closed")
    return trio.BrokenResourceError(f"connection broken: {os.strerror(error.errno or 0)}")


class DirectRuns:
    """Makes the steps of tasks that wait for bytes or for a `Pending`.

        through trio   bytes or a reply ─▶ poller ─▶ trio's turn: I/O, deadlines, run queue ─▶ step ─▶ trio's next timeout ─▶ poller
        directly       bytes or a reply ─▶ poller ─▶ step

    A step is the same in both: it runs the coroutine up to its next wait, as the current task.  So any task can run directly, and may
    use all of trio.  Trio takes over at a checkpoint, and after any other wait.

    Invariants:
    - After a step the task is in the state in which trio's own loop would have left it.
    """

    def __init__(self, runner: Any) -> None:
        """runner: trio's private state of this event loop."""
        self.woken: deque[trio.lowlevel.Task] = deque()
        """The tasks whose results have arrived."""
        self._runner, self._current, self._wait = runner, _INTERNALS.GLOBAL_RUN_CONTEXT, _INTERNALS.WaitTaskRescheduled

    def wake(self, task: Any, _: None) -> None:
        """Act as `reschedule`: continue a task soon, and let no cancellation end its wait."""
        task._abort_func = task.custom_sleep_data = None
        self.woken.append(task)

    def run_woken(self) -> None:
        """Make a step of each task that is woken now."""
        for _ in range(len(self.woken)):
            self.step(self.woken.popleft(), None)

    def step(self, task: Any, received: bytes | None) -> None:
        """Continue a waiting task, which is not in the run queue, until it waits again.  Call it only outside tasks."""
        task._abort_func = None
        self._current.task = task
        try:
            message = task.context.run(task.coro.send, received)
        except StopIteration as end:
            self._runner.task_exited(task, outcome.Value(end.value))
        except BaseException as error:  # the root of a task: its nursery gets the error
            self._runner.task_exited(task, outcome.Error(error))
        else:
            if type(message) is self._wait:
                task._abort_func = message.abort_func
                if task._cancel_status.effectively_cancelled:
                    task._attempt_delivery_of_any_pending_cancel()
            else:
                reschedule(task)
        del self._current.task


class Poller:
    """Stands between trio and its epoll object."""

    def __init__(self, epoll: Any, tasks: deque[object], deadlines: Any, direct: DirectRuns) -> None:
        """tasks: trio's queue of tasks that can run.  deadlines: those of its cancel scopes."""
        self._epoll, self._tasks, self._deadlines = epoll, tasks, deadlines
        self.direct = direct
        self._now = trio.lowlevel.current_clock().current_time
        # Trio also calls these methods of an epoll object.  A `__getattr__` would slow down every attribute of this class.
        self.register, self.modify, self.unregister = epoll.register, epoll.modify, epoll.unregister
        self._close, self.fileno = epoll.close, epoll.fileno
        self.watches: dict[int, Watch] = {}
        """By file number."""
        self._soon: deque[Callable[[], None]] = deque()
        self.call_soon = self._soon.append
        """Calls a function after the tasks or readers that run now, without their context variables.  It must not raise."""
        self._sends: deque[Callable[[], None]] = deque()
        self.send_soon = self._sends.append
        """Calls a function that sends buffered bytes, after the deferred calls.  It must not raise, and must not wake a task."""
        self.send_first = self._sends.appendleft
        """Does the same, before the functions of `send_soon`."""
        self._timers: list[tuple[float, int, Pending[None]]] = [(math.inf, -1, Pending())]
        """A heap, by trio's time.  It is never empty."""
        self._timer_numbers = itertools.count()
        self._events: list[tuple[int, int]] = []
        """What the kernel has last reported."""
        self._has_skipped = False
        """The last `poll` returned without asking the kernel."""
        self.answers_nodes_first = False
        """Whether a turn answers other nodes first, and then continues sessions only briefly.

        That suits the processes of a machine.  Their messages take less time than a statement, so they would mostly wait for whole turns.
        """
        self._postponed: dict[Watch, int] = {}
        """The sockets of sessions that wait for such a turn, the oldest first, with their events."""
        self._idlers: dict[Pending[bool], None] = {}
        """The waiters of `wait_idle`, the oldest first."""
        self._gate = ThreadGate()
        self.run_gated = self._gate.run
        self.idle_due_at = 0.0
        """From this time on, the oldest of them continues even if the loop is busy; set by the scheduler."""
        self._from_threads: deque[Callable[[], None]] = deque()
        """Calls that wait for the event file, so that they do not overtake sockets."""
        self._event_file = -1
        """By which threads wake the loop.  Each write is an edge, so it is never read."""
        if sys.platform == "linux" and hasattr(os, "eventfd"):
            self._event_file = os.eventfd(0, os.EFD_NONBLOCK | os.EFD_CLOEXEC)
            epoll.register(self._event_file, _IN | _EDGES)

    def thread_entry(self) -> Callable[[Callable[[], None]], None]:
        """Return a `call_soon` for other threads, which must end before the loop.  Trio's needs a task switch."""
        return self._call_from_thread if self._event_file >= 0 else trio.lowlevel.current_trio_token().run_sync_soon

    def _call_from_thread(self, call: Callable[[], None]) -> None:
        self._from_threads.append(call)
        os.write(self._event_file, (1).to_bytes(_COUNTER_BYTES, sys.byteorder))

    def send_now(self) -> None:
        """Send all buffered bytes.  Call it before anything that blocks the loop."""
        while self._sends:
            self._sends.popleft()()

    def ready_sockets(self) -> int:
        """Return how many sockets had work in this iteration of the loop."""
        return len(self._events) + len(self._postponed)

    def settle_at(self, deadline: float, signal: Pending[None]) -> None:
        """Settle a Pending at a time of trio's clock.  It may be kept until then, so use this for short times only."""
        heapq.heappush(self._timers, (deadline, next(self._timer_numbers), signal))

    async def wait_idle(self) -> bool:
        """Wait until no task, socket or timer is ready (True), or until `idle_due_at`.  Waiters continue singly, the oldest first."""
        signal: Pending[bool] = Pending()
        self._idlers[signal] = None
        try:
            return await signal.wait()
        finally:
            del self._idlers[signal]

    def poll(self, timeout: float, events_max: int) -> list[tuple[int, int]]:
        """Wait as `epoll.poll` does.  Handle the events of watched sockets until trio has work, and return the other events."""
        had_calls = bool(self._soon or self.direct.woken)
        self._finish_turn()
        # Tasks that the calls have woken run first, but not twice in a row, so that sockets are still read.
        self._has_skipped = had_calls and bool(self._tasks) and not self._has_skipped
        if self._has_skipped:
            return []
        others = self._run_turns(timeout, events_max + len(self.watches))
        # Trio takes the loop for idle if its own queue is empty.
        while self.direct.woken:
            reschedule(self.direct.woken.popleft(), _NO_OUTCOME)
        return others

    def close(self) -> None:
        """Close the epoll object, at the end of the event loop."""
        _CURRENT.poller, CURRENT.scheduler, WAKING.wake = None, None, reschedule
        self._close()
        if self._event_file >= 0:
            os.close(self._event_file)
            self._event_file = -1

    def _run_turns(self, timeout: float, events_max: int) -> list[tuple[int, int]]:
        watches, tasks, postponed, deadlines = self.watches, self._tasks, self._postponed, self._deadlines
        timers, soon, woken, idlers, gate = self._timers, self._soon, self.direct.woken, self._idlers, self._gate
        others: list[tuple[int, int]] = []
        time = self._now()
        until = time + timeout
        while True:
            # Callbacks may have set deadlines since trio computed its timeout.
            if deadlines._heap and deadlines._heap[0][0] < until:
                until = min(until, deadlines.next_deadline())
            timeout = min(until, timers[0][0]) - time
            is_clear = not (timeout <= 0 or soon or woken or tasks or postponed)
            self._events = events = self._epoll.poll(timeout if is_clear and not (idlers or gate.is_closed) else 0, events_max)
            is_idle = is_clear and not events
            if gate.computing or gate.is_closed:
                (gate.open if is_idle else gate.close)()
            for file, flags in events:
                if file not in watches:
                    self._take_unwatched(file, flags, others)
                elif self.answers_nodes_first and (watch := watches[file]).is_read_by_task():
                    postponed[watch] = postponed.get(watch, 0) | flags
                else:
                    watches[file].notify(flags)
            if woken or soon or self._sends:
                self._finish_turn()
            if postponed:
                self._continue_sessions()
            if idlers and (is_idle or time >= self.idle_due_at):
                next(iter(idlers)).settle(is_idle)
                self._finish_turn()
            if (time := self._now()) >= timers[0][0]:
                self._fire_timers(time)
                time = self._now()
            if others or tasks or time >= until:
                return others

    def _take_unwatched(self, file: int, flags: int, others: list[tuple[int, int]]) -> None:
        """Keep the event of one of trio's files for it, and queue the calls that threads have left."""
        if file != self._event_file:
            others.append((file, flags))
        while self._from_threads:
            self._soon.append(self._from_threads.popleft())

    def _fire_timers(self, time: float) -> None:
        """Settle the timers that are due, and continue their waiters."""
        timers = self._timers
        while timers[0][0] <= time or timers[0][2].is_settled:
            heapq.heappop(timers)[2].settle(None)
        self._finish_turn()

    def _continue_sessions(self) -> None:
        """Give postponed sessions their part of a turn."""
        began = self._now()
        while self._postponed:
            watch = next(iter(self._postponed))
            watch.notify(self._postponed.pop(watch))
            if self._now() - began >= (WRITES_TURN_S if self._soon else SESSIONS_TURN_S):
                break
        self._finish_turn()

    def _finish_turn(self) -> None:
        """Continue the woken tasks, make the deferred calls, and send."""
        direct = self.direct
        if direct.woken:
            direct.run_woken()
        if self._soon:
            for _ in range(len(self._soon)):
                self._soon.popleft()()
            if direct.woken:
                # Other nodes can work on what the calls have sent while these tasks run.
                self.send_now()
                direct.run_woken()
        while self._sends:
            self._sends.popleft()()


class Watch:
    """Reads one socket through the poller, and waits for room in it.  At most one task waits to read, and one to write.

    The kernel reports only changes.  So if an event has come without a reader, or a read may have left bytes, it is asked to report again.
    """

    def __init__(self, poller: Poller, sock: socket.socket) -> None:
        self._poller, self._step = poller, poller.direct.step
        self._sock = sock  # keeps the socket open until `close`, so that no other file gets its number
        self._file = sock.fileno()
        self._flags = _READING
        self._reader: trio.lowlevel.Task | None = None
        self._writer: trio.lowlevel.Task | None = None
        self._take: Callable[[bytes], bool] | None = None
        """Gets the bytes instead of the reader."""
        self._bytes_max = RECEIVE_BYTES
        self._is_missed = False
        """The socket may be readable or closed, and the kernel will not report that again."""
        self.has_ended = False
        """The peer has closed or reset the connection.  Its last bytes may still be unread."""
        self.on_end: Callable[[], None] | None = None
        """Called at that moment, outside any task."""
        self.on_unread: Callable[[], None] | None = None
        """Called outside any task if bytes or the end arrive while there is no reader."""
        self._waiting = wait_message(self._abort_read)
        try:
            poller.register(self._file, _READING)
        except FileExistsError:
            poller.modify(self._file, _READING)  # trio has waited for the socket to connect
        poller.watches[self._file] = self

    @types.coroutine
    def receive(self, bytes_max: int, take: Callable[[bytes], bool] | None = None) -> "Generator[object, bytes | outcome.Error, bytes]":
        """Wait for bytes, and return them; b"" at the end of the stream.  Raises BrokenResourceError, ClosedResourceError.

        take: gets all bytes instead, until it returns False or raises.  It has this task's context variables, and its error is raised here.
        """
        if self._reader is not None:
            raise trio.BusyResourceError("another task reads this connection")
        if self._is_missed:
            self._report_again()
        self._reader, self._take, self._bytes_max = current_task(), take, bytes_max
        received = yield self._waiting
        return received if isinstance(received, bytes) else received.unwrap()

    async def wait_writable(self) -> None:
        """Wait until the socket takes more bytes.  Raises ClosedResourceError."""
        if self._writer is not None:
            raise trio.BusyResourceError("another task writes to this connection")
        self._flags = _READING | _OUT
        self._report_again()
        self._writer = current_task()
        await trio.lowlevel.wait_task_rescheduled(self._abort_write)

    def is_silent(self) -> bool:
        """Say whether neither bytes nor the end of the stream have arrived since the last read."""
        return not self._is_missed

    def is_read_by_task(self) -> bool:
        """Say whether the reader is a task, as that of a session is.  Functions read the messages of nodes."""
        return self._take is None and self._reader is not None

    def notify(self, flags: int) -> None:
        """Handle an event of the socket."""
        if flags != _IN and not self._note_event(flags):
            return
        if (reader := self._reader) is None:
            self._is_missed = True
            if self.on_unread is not None:
                self.on_unread()
            return
        try:
            data = self._sock.recv(self._bytes_max)
        except BlockingIOError:
            return
        except OSError as error:
            self._wake_reader(outcome.Error(stream_error(error)))
            return
        if len(data) == self._bytes_max:
            self._is_missed = True
        if self._take is not None:
            try:
                if not reader.context.run(self._take, data):
                    self._wake_reader(b"")
            except Exception as error:  # the root of a callback: its task gets the error
                self._wake_reader(outcome.Error(error))
            self._bytes_max = RECEIVE_BYTES_MORE if self._is_missed else RECEIVE_BYTES
            if self._is_missed and self._reader is not None:
                self._report_again()
        else:
            self._reader = None
            self._step(reader, data)

    def _note_event(self, flags: int) -> bool:
        """Wake the writer if the event concerns it.  Return whether to read."""
        if self._writer is not None and flags & (_OUT | _ERROR | _HUNG_UP):
            task, self._writer = self._writer, None
            reschedule(task)
        # The kernel reports the end of the stream once, maybe together with the last bytes.
        if flags & _ENDED:
            self._is_missed = self.has_ended = True
            if self.on_end is not None:
                self.on_end()
        return flags != _OUT

    def close(self) -> None:
        """Stop watching, before the socket is closed.  Waiting tasks get ClosedResourceError."""
        del self._poller.watches[self._file]
        with contextlib.suppress(OSError, ValueError):  # the event loop has ended
            self._poller.unregister(self._file)
        self._file, self._waiting, self._is_missed, self.on_end, self.on_unread = -1, None, True, None, None
        self._wake_reader(outcome.Error(trio.ClosedResourceError("this node closed the connection")))
        task, self._writer = self._writer, None
        if task is not None:
            reschedule(task, outcome.Error(trio.ClosedResourceError("this node closed the connection")))

    def _report_again(self) -> None:
        """Have the kernel report the socket's current state as a new event.  Raises ClosedResourceError."""
        if self._file < 0:
            raise trio.ClosedResourceError("this connection was already closed")
        self._is_missed = False
        self._poller.modify(self._file, self._flags)

    def _wake_reader(self, received: Any) -> None:
        """received: b"", or the outcome of an error."""
        task, self._reader, self._take = self._reader, None, None
        if task is not None:
            reschedule(task, received)

    def _abort_read(self, _: object) -> trio.lowlevel.Abort:
        self._reader = self._take = None
        return trio.lowlevel.Abort.SUCCEEDED

    def _abort_write(self, _: object) -> trio.lowlevel.Abort:
        self._writer = None
        return trio.lowlevel.Abort.SUCCEEDED
