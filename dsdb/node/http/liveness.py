"""Decides for /health/live whether a restart of the process would help.  It would only if the node's event loop hangs.

A node that opens its store, waits for `dsdb init`, has no quorum or drains is live, although it is not ready (`readiness`).
"""

import threading
from collections.abc import Callable

import trio

from dsdb.env import Clock

HANGS_S = 10.0
"""The event loop hangs if it has not answered a probe for this long.  The watchdog logs its stack after the same time."""
PROBE_WAIT_S = 0.5
"""How long a probe waits for the event loop.  Common probes give up after one second."""


class Liveness:
    """Asks the event loop on demand.  is_open: whether the node has started; opening its store and loading its replicas block the loop."""

    def __init__(self, token: trio.lowlevel.TrioToken, clock: Clock, is_open: Callable[[], bool]) -> None:
        self._token = token
        self._clock = clock
        self._is_open = is_open
        self._lock = threading.Lock()
        self._question: tuple[float, threading.Event] | None = None
        """When the loop was last asked, and its answer.  There is one open question at most."""

    def problem(self) -> str | None:
        """Return why the process should be restarted, or None.  Called from a thread; blocks PROBE_WAIT_S at most."""
        if not self._is_open():
            return None
        with self._lock:
            if self._question is None or self._question[1].is_set():
                self._question = (self._clock.now(), threading.Event())
                try:
                    self._token.run_sync_soon(self._question[1].set)
                except trio.RunFinishedError:
                    return "the node has stopped"
            asked_at, answer = self._question
        if answer.wait(PROBE_WAIT_S) or (silent_s := self._clock.now() - asked_at) < HANGS_S:
            return None
        return f"the node's event loop has not answered for {silent_s:.0f} seconds"
