"""The watchdog: a thread that notices an event loop that stands still, logs its stack, and may end the process.

    loop ── beat ─▶ thread: it is late ─▶ note the place ─▶ for WARN_S: log the stack ─▶ for the limit, or after a signal: `end`
                └─▶ guard process, for an interpreter that is stuck with all its threads (`standstill`)

Invariants:
- Without `end`, as in a program with an embedded node, the watchdog only logs.
- The limit applies only while the node serves, because opening a large store holds the loop for long.  Signals work at any time.
"""

import contextlib
import logging
import math
import os
import signal
import subprocess
import sys
import threading
import time
import traceback
from collections.abc import Callable, Iterator, Sequence
from itertools import takewhile
from pathlib import Path
from types import FrameType
from typing import NoReturn

import trio

from dsdb.env import standstill
from dsdb.env.beats import BEAT_S, beat_after, sleep_until
from dsdb.env.standstill import LOOK_S, SERVING, SIGNAL_S, STARTING, Standstill
from dsdb.thread_frames import frames_of_thread

log = logging.getLogger("dsdb.node")

STALL_S = 0.25
"""A beat that comes so late is reported as a stall.  So every stall of BEAT_S more than this is."""
PLACE_FRAMES = 3
"""Functions that describe the place of a stall."""
WARN_S = 10.0
"""A loop that stands still for so long has its stack logged, and again each time that the duration has doubled."""
_LOOPS = ("dsdb.env.poller", "trio._core._run")
STALL_LIMIT_S = 120.0
"""Default time after which a node whose loop stands still is ended.  No sound work comes near it, even on a slow machine."""


class Watchdog:
    """Watches the loop that runs it."""

    def __init__(self, *, limit_s: float = 0.0, end: Callable[[str | None], None] | None = None) -> None:
        """limit_s: 0 for none.  end: ends the process; gets the reason, or None if the node still starts."""
        self._limit_s = limit_s
        self._end = end
        self.is_serving = False
        """Set it when the node has started."""
        self.on_stall: Callable[[float, str], None] = lambda *_: None
        """Called in the loop after a stall, with its least duration in seconds and its place, which may be empty."""
        self._due = math.inf
        """When the next beat should come, by `time.monotonic`."""
        self._place = (math.inf, "", False)
        """The last beat that the thread has found overdue, where the loop stood, and whether the thread had stood still too."""
        self._beats = 0
        self._signal: tuple[int, int] | None = None
        """The last signal to stop, and the number of beats before it."""
        self._guard_pipe: int | None = None

    async def run(self) -> NoReturn:
        """Beat, and watch the beats, until cancelled."""
        is_over = threading.Event()
        arguments = (threading.get_ident(), Standstill(os.getpid(), threading.get_native_id()), is_over)
        threading.Thread(target=self._watch, args=arguments, name="dsdb-watchdog", daemon=True).start()
        try:
            while True:
                self.beat()
                beat_at, was_serving, used_s = beat_after(BEAT_S), self.is_serving, time.process_time()
                self._due = time.monotonic() + beat_at - trio.current_time()
                await sleep_until(beat_at)
                if (late_s := time.monotonic() - self._due) >= STALL_S and was_serving:
                    self.on_stall(late_s, self._cause(is_idle=time.process_time() - used_s < late_s / 4))
        finally:
            is_over.set()

    def _cause(self, *, is_idle: bool) -> str:
        """Describe the stall that has just ended.  is_idle: the process has hardly used a processor."""
        due, place, was_away = self._place
        if due == self._due and place and not was_away:
            return f"in {place}"
        if is_idle:
            return "as its process did not run"
        # The loop may have gone on before the thread could look.
        return f"probably in {place}" if due == self._due and place else ""

    def beat(self) -> None:
        """Tell that the loop runs.  Call it also when the loop has received a signal."""
        self._beats += 1
        if self._guard_pipe is not None:
            with contextlib.suppress(OSError):  # the guard is stopped or dead
                os.write(self._guard_pipe, bytes([SERVING if self.is_serving else STARTING]))

    @contextlib.contextmanager
    def obeying(self, signals: Sequence[int], log_path: Path | None) -> Iterator[None]:
        """End the process if its loop stands still after one of these signals, and start the guard.

        Call it in the main thread, after the signals have got their handlers.  `faulthandler` must log the stacks at SIGUSR2.
        """
        handlers = {number: signal.getsignal(number) for number in signals}

        def note(number: int, frame: FrameType | None) -> None:
            if self._signal is None or self._signal[1] != self._beats:
                self._signal = number, self._beats
            if callable(handler := handlers[number]):
                handler(number, frame)

        with contextlib.ExitStack() as stack:
            for number in signals:
                stack.callback(signal.signal, number, signal.signal(number, note))
            if sys.platform != "win32":
                try:
                    self._start_guard(stack, signals, log_path)
                except OSError as error:
                    log.warning("the guard process did not start, so a library that hangs may not end the node: %s", error)
            yield

    def _start_guard(self, stack: contextlib.ExitStack, signals: Sequence[int], log_path: Path | None) -> None:
        arguments = [standstill.__file__, os.getpid(), self._limit_s, log_path or "", *map(int, signals)]
        command = [sys.executable, "-I", "-S", *map(str, arguments)]
        # In a session of its own, it gets no signals from the terminal.
        guard = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, start_new_session=True)
        assert guard.stdin is not None
        stack.callback(_stop_guard, guard)
        self._guard_pipe = guard.stdin.fileno()
        stack.callback(setattr, self, "_guard_pipe", None)
        os.set_blocking(self._guard_pipe, False)
        # The interpreter writes the number of each signal there, without the GIL.  Trio's own file only wakes the loop, as the beats do.
        stack.callback(signal.set_wakeup_fd, signal.set_wakeup_fd(self._guard_pipe, warn_on_full_buffer=False))

    def _watch(self, loop_thread: int, stood: Standstill, is_over: threading.Event) -> None:
        beats, warn_at, signal_at = -1, WARN_S, None
        looked_at = time.monotonic()
        while not is_over.wait(LOOK_S):
            was_away, looked_at = time.monotonic() - looked_at > LOOK_S + STALL_S, time.monotonic()
            if (due := self._due) < looked_at - STALL_S / 2 and self._place[0] != due:
                self._place = due, _place_of(loop_thread), was_away
            if beats != self._beats:
                if warn_at > WARN_S:
                    log.warning("the event loop goes on after %.0f s", stood.seconds)
                beats, warn_at, signal_at = self._beats, WARN_S, None
                stood.end()
                continue
            stood.extend()
            asked = self._signal if self._signal is not None and self._signal[1] == beats else None
            if asked is not None and signal_at is None:
                signal_at = stood.seconds
            what = f"its event loop has stood still for {stood.seconds:.0f} s"
            if asked is not None and signal_at is not None and stood.seconds - signal_at >= SIGNAL_S:
                self._give_up(f"{what}, and does not obey {signal.Signals(asked[0]).name}", loop_thread)
            elif self.is_serving and 0 < self._limit_s <= stood.seconds:
                self._give_up(what, loop_thread)
            elif self.is_serving and stood.seconds >= warn_at:
                warn_at *= 2
                log.error("the node serves nothing: %s, here:\n%s", what, _stack_of(loop_thread))

    def _give_up(self, reason: str, loop_thread: int) -> None:
        level = logging.CRITICAL if self.is_serving else logging.INFO
        log.log(level, "the node ends, because %s, here:\n%s", reason, _stack_of(loop_thread))
        if self._end is not None:
            self._end(reason if self.is_serving else None)


def _stop_guard(guard: "subprocess.Popen[bytes]") -> None:
    guard.kill()
    guard.communicate()


def _place_of(thread: int) -> str:
    """Name the innermost functions of dsdb that the loop runs; none if it only waits."""
    places = [(each.f_globals.get("__name__", ""), each.f_code.co_qualname) for each in frames_of_thread(thread)]
    own = takewhile(lambda each: each[0] not in _LOOPS, places)
    return ", called by ".join([f"{module}.{name}" for module, name in own if module.startswith("dsdb.")][:PLACE_FRAMES])


def _stack_of(thread: int) -> str:
    lines = [(each, each.f_lineno) for each in reversed(frames_of_thread(thread))]
    return "".join(traceback.StackSummary.extract(iter(lines)).format()).rstrip()
