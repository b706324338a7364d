"""Decides for /health whether the node can serve statements.  It can if it gets timestamps, which every read and commit needs.

    HTTP thread   problem() ─ last check at most CHECK_AGE_MAX_S old? ─▶ its result
                              older: wake `run`, wait up to PROBE_WAIT_S ─▶ the newest result
                              a success older than UNREACHABLE_S does not count: wait for the check to end
    event loop    run ─▶ request one timestamp from the oracle ─▶ None, or the reason of the failure

The oracle answers only while the system range has a quorum and a lease, so one timestamp proves both.  A node is not ready either
while it cannot reach the leaseholder of another range, although other nodes do (`dsdb.node.cut_off`), or while it is slow.

Invariants:
- One check runs at a time, and at most one per `CHECK_AGE_MAX_S`, however many probes arrive.  A healthy node checks only for probes.
- A fail-over takes less than `UNREACHABLE_S`, so it is not reported as a problem.
- The node is healthy only if it got a timestamp that it requested at most `UNREACHABLE_S` before the probe.  That also holds after a long
  time without probes, and after the process was paused.
"""

import threading
from collections.abc import Callable
from typing import Protocol

import trio

from dsdb.env import Clock
from dsdb.kv.errors import KvError
from dsdb.storage.timestamp import Timestamp

CHECK_AGE_MAX_S = 1.0
"""Results up to this age are returned without a new check."""
UNREACHABLE_S = 3.0
"""The node is unavailable if the oracle returns no timestamp for this long."""
PROBE_WAIT_S = 0.5
"""How long a probe waits for a check if the last result still counts.  Common probes give up after one second."""


class Oracle(Protocol):
    """What a check needs of the oracle's client."""

    async def fresh(self, *, timeout_s: float) -> Timestamp:
        """Return a fresh timestamp.  Raises KvError."""


class Readiness:
    """Checks on demand whether the node can serve statements.  cut_off: returns why other nodes would serve clients better."""

    def __init__(self, oracle: Oracle, clock: Clock, cut_off: Callable[[], str | None] = lambda: None) -> None:
        self._cut_off = cut_off
        self._oracle = oracle
        self._clock = clock
        self._token: trio.lowlevel.TrioToken | None = None
        """The event loop that runs the checks; None until `run` starts."""
        self._wanted = trio.Event()
        self._problem: str | None = "the node is starting"
        self._is_checking = False
        self._checked_at = float("-inf")
        """When the last check ended, by `Clock.now`; if it succeeded, when it began, because its reply may have waited through a pause."""
        self._next_end = threading.Event()
        """Set when the current check ends, or the next one if none is running."""
        self._is_stopping = False
        self._refusal: str | None = None
        """Why the node accepts no new sessions although it keeps running."""

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Check until the first success, then on demand, until cancelled."""
        self._token = trio.lowlevel.current_trio_token()
        task_status.started()
        while True:
            self._wanted = trio.Event()
            await self._check()
            if self._problem is None:
                await self._wanted.wait()
            else:
                await trio.sleep(CHECK_AGE_MAX_S)

    def stop(self) -> None:
        """Report from now on that the node is stopping."""
        self._is_stopping = True

    def refuse(self, reason: str | None) -> None:
        """Set why the node accepts no new sessions; None if it accepts them."""
        self._refusal = reason

    @property
    def is_refusing(self) -> bool:
        """Whether the node accepts no new sessions although it keeps running."""
        return self._refusal is not None and not self._is_stopping

    def problem(self) -> str | None:
        """Return why the node cannot serve, or None if it can.  Called from the HTTP thread; blocks about UNREACHABLE_S at most."""
        token, asked_at = self._token, self._clock.now()
        if not self._is_stopping and (reason := self._cut_off()) is not None:
            return self._refusal or reason
        if token is not None and not self._is_stopping and asked_at - self._checked_at > CHECK_AGE_MAX_S:
            try:
                unanswered = self._wait_checked(token, asked_at)
            except trio.RunFinishedError:
                return "the node has stopped"
            if unanswered is not None:
                return unanswered
        return "the node is stopping" if self._is_stopping else self._refusal or self._problem

    def _wait_checked(self, token: trio.lowlevel.TrioToken, asked_at: float) -> str | None:
        """Start a check, and wait until there is a result that counts.  Return why there is none.  Raises RunFinishedError."""
        end = self._next_end
        token.run_sync_soon(self._want)
        if not end.wait(PROBE_WAIT_S) and not self._is_checking and not end.is_set():
            return "the node's event loop does not answer"
        while True:
            end = self._next_end
            if self._refusal or self._problem or asked_at - self._checked_at <= UNREACHABLE_S:
                return None
            token.run_sync_soon(self._want)
            if not end.wait(asked_at + UNREACHABLE_S + PROBE_WAIT_S - self._clock.now()):
                return f"the system range has not answered for {UNREACHABLE_S:g} seconds"

    def _want(self) -> None:
        if not self._is_checking:
            self._wanted.set()

    async def _check(self) -> None:
        self._is_checking, began = True, self._clock.now()
        try:
            await self._oracle.fresh(timeout_s=UNREACHABLE_S)
            self._problem, self._checked_at = None, began
        except KvError as error:
            self._problem, self._checked_at = str(error), self._clock.now()
        finally:
            end, self._next_end = self._next_end, threading.Event()
            end.set()
            # Last, or a probe could take a check that is just ending for an event loop that hangs.
            self._is_checking = False
