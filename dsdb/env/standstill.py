"""Measures how long an event loop stands still.  Run as a program, it is the guard: a process that ends a node whose interpreter is stuck.

    node ── pipe: a byte for each beat of its loop, and each signal's number ──▶ guard ── SIGUSR2 (log the stacks), SIGKILL ──▶ node

A library that hangs while it holds the GIL stops every thread of the node, also its watchdog, and no signal handler runs.  Timers inside
the process, such as that of `faulthandler`, cannot tell this from SIGSTOP.

Invariants:
- Time does not count while the loop could not have run: its process is stopped, the machine sleeps, or it waits for a processor.
- The guard ends when the pipe closes, so it never outlives its node.
- This file imports only the standard library, so that the guard starts fast and stays small.
"""

import contextlib
import os
import select
import signal
import sys
import time
from collections.abc import Collection

LOOK_S = 0.5
"""Time between two looks at a loop."""
SIGNAL_S = 2.0
"""A loop that stands still for so long after a signal to stop will not obey it."""
GUARD_LATE_S = 3.0
"""The guard waits this much longer than the node's own watchdog, which ends the node more cleanly."""
SERVING, STARTING = 0, 255
"""The bytes of beats.  No signal has these numbers."""


class Standstill:
    """The time for which a thread has made no progress."""

    def __init__(self, process_id: int, thread_id: int) -> None:
        self._statistics = f"/proc/{process_id}/task/{thread_id}/schedstat"
        self.seconds = 0.0
        self._looked_at = time.monotonic()
        self._waited_s: float | None = None
        """The thread's total wait for a processor at the last look; None if it made progress then."""

    def end(self) -> None:
        """Note progress."""
        self.seconds, self._looked_at, self._waited_s = 0.0, time.monotonic(), None

    def extend(self, *, is_stopped: bool = False) -> None:
        """Note that there was no progress since the last look.  is_stopped: the thread may not run."""
        now, waited_s = time.monotonic(), self._processor_wait_s()
        # If this look is late, the observer was stopped or starved, and so was the thread.
        passed_s = min(now - self._looked_at, 2 * LOOK_S)
        if not is_stopped:
            self.seconds = max(self.seconds + passed_s - (0.0 if self._waited_s is None else waited_s - self._waited_s), 0.0)
        self._looked_at, self._waited_s = now, waited_s

    def _processor_wait_s(self) -> float:
        """Return how long the thread has waited for a processor in total; 0 if the system does not tell."""
        try:
            with open(self._statistics, "rb") as file:
                return int(file.read().split()[1]) / 1e9
        except OSError, ValueError, IndexError:
            return 0.0


def _is_stopped(process_id: int) -> bool:
    """Return whether SIGSTOP, Ctrl-Z or a debugger has stopped a process.  If in doubt, it has."""
    try:
        if sys.platform == "linux":
            with open(f"/proc/{process_id}/stat", "rb") as file:
                state = file.read().rpartition(b")")[2]
        else:
            import subprocess

            state = subprocess.run(["ps", "-o", "state=", "-p", str(process_id)], capture_output=True, check=False).stdout
    except OSError:
        return True
    return state.strip()[:1] in (b"T", b"t", b"")


def guard(node: int, limit_s: float, signals: Collection[int], log_path: str) -> None:
    """Watch the beats of a node on standard input, until it ends or must be ended.  limit_s: 0 for none.  log_path: empty for none."""
    standstill, since_signal = Standstill(node, node), None
    is_serving = False
    while True:
        if select.select([0], [], [], LOOK_S)[0]:
            received = os.read(0, 4096)
            if not received:
                return
            for byte in received:
                if byte in (SERVING, STARTING):
                    standstill.end()
                    is_serving, since_signal = byte == SERVING, None
                elif byte in signals and since_signal is None:
                    since_signal = standstill.seconds
            continue
        standstill.extend(is_stopped=_is_stopped(node))
        stood_s = standstill.seconds - GUARD_LATE_S
        if (is_serving and 0 < limit_s <= stood_s) or (since_signal is not None and stood_s - since_signal >= SIGNAL_S):
            _end(node, standstill.seconds, log_path)
            return


def _end(node: int, stood_s: float, log_path: str) -> None:
    """Have the node log its stacks, which needs no GIL, and kill it."""
    if sys.platform == "win32" or os.getppid() != node:
        return
    os.kill(node, signal.SIGUSR2)
    select.select([], [], [], LOOK_S)
    what = f"the node is killed, because its interpreter has stood still for {stood_s:.0f} s in the code whose stacks are in its log"
    with contextlib.suppress(OSError):
        print(f"dsdb: {what}", file=sys.stderr, flush=True)
    with contextlib.suppress(OSError), open(log_path, "a", encoding="utf-8") as log:
        log.write(f"{time.strftime('%Y-%m-%d %H:%M:%S')}.000 CRITICAL dsdb: {what}\n")
    if os.getppid() == node:
        os.kill(node, signal.SIGKILL)


if __name__ == "__main__":
    _node, _limit_s, _log_path, *_signals = sys.argv[1:]
    for _number in map(int, _signals):
        # A service manager sends them to all processes of a service.
        signal.signal(_number, signal.SIG_IGN)
    guard(int(_node), float(_limit_s), set(map(int, _signals)), _log_path)
