"""Admission control: limits the statements that a gateway runs concurrently, and queues or refuses the others.

    run ─▶ within a transaction, or fewer than `limit` run ─▶ executor
        └▶ otherwise wait in a queue, WAIT_S at most ─▶ executor, or 53000

An overloaded event loop is slow for everybody, and in the end the node loses its leases.  So the limit falls while the loop lags, and rises
again when it does not.

Invariants:
- Without overload nothing waits: the limit begins at, and returns to, the number of sessions.
- Statements of open transactions, and of sessions with advisory locks, never wait, because others may wait for their locks.
- A refused statement has had no effect.
"""

from collections import deque

import trio

from dsdb.sql.errors import SqlError
from dsdb.timeline import Purpose, spending

LIMIT_MIN = 32
"""The limit never falls below this."""
LAG_HIGH_S = 0.1
"""Lag of the event loop above which the limit falls; operators read of this value as the sign of an overload."""
LAG_SHARE = 0.05
"""Weight of the latest measurement in the average lag, so that a single long step does not count as an overload."""
FALL, RISE = 0.95, 1.02
"""Factors of the limit after each measurement."""
WAIT_S = 2.0
"""Time in the queue, after which a statement is refused."""
_CHEAP = ("SHOW", "SET", "RESET", "CANCEL", "BEGIN", "START", "COMMIT", "END", "ROLLBACK", "ABORT")
"""First words of statements that never wait: operators need them most in an overload."""


class OverloadedError(SqlError):
    """The node is overloaded."""

    sqlstate = "53000"


class StatementSlots:
    """Counts the running statements of a gateway's clients."""

    def __init__(self, sessions_max: int) -> None:
        self._limit_max = float(sessions_max)
        self.limit = float(sessions_max)
        """Number of statements that may run at once."""
        self._lag_s = 0.0
        self.running = 0
        """The executor counts them."""
        self.line: deque[trio.Event] = deque()
        """The statements that wait."""
        self.refused = 0
        """Statements refused since the start."""

    def note_lag(self, lag_s: float) -> None:
        """Take a measurement of the event loop's lag, and adapt the limit."""
        self._lag_s += LAG_SHARE * (lag_s - self._lag_s)
        if self._lag_s > LAG_HIGH_S:
            self.limit = max(LIMIT_MIN, min(self.limit, self.running + 1) * FALL)
        elif self.limit < self._limit_max:
            self.limit = min(self._limit_max, self.limit * RISE)
            self.admit_next()

    async def wait(self, text: str) -> None:
        """Wait in the queue, unless the statement is cheap.  Raises OverloadedError."""
        if text[:8].upper().startswith(_CHEAP):
            return
        turn = trio.Event()
        self.line.append(turn)
        try:
            with spending(Purpose.NODE):
                with trio.move_on_after(WAIT_S):
                    await turn.wait()
                    return
        finally:
            if not turn.is_set():
                self.line.remove(turn)
        self.refused += 1
        raise OverloadedError("the node is overloaded, and did not run the statement", hint="Try again later, or at another node.")

    def admit_next(self) -> None:
        """Admit queued statements, as far as the limit allows."""
        free = int(self.limit) - self.running
        while self.line and free > 0:
            self.line.popleft().set()
            free -= 1
