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
from collections.abc import Sequence

import trio

from dsdb.session.port import StatementPort
from dsdb.sql.bind.statements.bound_statement import PreparedStatement
from dsdb.sql.errors import SqlError
from dsdb.sql.parse.parser import ParsedStatement
from dsdb.sql.ports.transaction_status import Begin
from dsdb.sql.session.state.cursors import Cursor
from dsdb.sql.session.state.result import Parameter, Result
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.types.sql_type import SqlType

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


def _may_wait(session: SessionState, statement: ParsedStatement) -> bool:
    return session.transaction is None and not session.locks.claims and not statement.text[:8].upper().startswith(_CHEAP)


class StatementSlots:
    """Runs the statements of all sessions through an executor.  Implements `StatementPort`."""

    def __init__(self, executor: StatementPort, sessions_max: int) -> None:
        self._executor = executor
        self.prepare_in_thread = executor.prepare_in_thread
        self._limit_max = float(sessions_max)
        self.limit = float(sessions_max)
        """Number of statements that may run at once."""
        self._lag_s = 0.0
        self._running = 0
        self._line: deque[trio.Event] = deque()
        self.refused = 0
        """Statements refused since the start."""

    def note_lag(self, lag_s: float) -> None:
        """Take a measurement of the event loop's lag, and adapt the limit."""
        self._lag_s += LAG_SHARE * (lag_s - self._lag_s)
        if self._lag_s > LAG_HIGH_S:
            self.limit = max(LIMIT_MIN, min(self.limit, self._running + 1) * FALL)
        elif self.limit < self._limit_max:
            self.limit = min(self._limit_max, self.limit * RISE)
            self._admit_next()

    async def run(
        self, session: SessionState, statement: ParsedStatement, parameters: Sequence[Parameter], *, begin: Begin = Begin.NO
    ) -> Result:
        """Run a statement, perhaps after a wait.  Raises OverloadedError."""
        if self._running >= self.limit and _may_wait(session, statement):
            await self._wait()
        self._running += 1
        try:
            return await self._executor.run(session, statement, parameters, begin=begin)
        finally:
            self._running -= 1
            if self._line:
                self._admit_next()

    async def describe(self, session: SessionState, statement: ParsedStatement, types: Sequence[SqlType]) -> PreparedStatement:
        """Return the types of a statement's parameters and the columns of its result."""
        return await self._executor.describe(session, statement, types)

    async def find_types(self, session: SessionState, oids: Sequence[int]) -> list[SqlType]:
        """Return the user's type that each oid stands for."""
        return await self._executor.find_types(session, oids)

    async def convert(self, session: SessionState, given: Parameter, target: SqlType) -> Parameter:
        """Convert a parameter as an assignment does."""
        return await self._executor.convert(session, given, target)

    def now(self, session: SessionState) -> int:
        """Return the value that now() would have in a statement of a session."""
        return self._executor.now(session)

    async def end(self, session: SessionState) -> None:
        """Roll back the open transaction of a session that ends."""
        await self._executor.end(session)

    def cursor_of(self, result: Result) -> Cursor:
        """Return a cursor over the rows of a result."""
        return self._executor.cursor_of(result)

    async def _wait(self) -> None:
        """Wait in the queue.  Raises OverloadedError."""
        turn = trio.Event()
        self._line.append(turn)
        try:
            with trio.move_on_after(WAIT_S):
                await turn.wait()
                return
        finally:
            if not turn.is_set():
                self._line.remove(turn)
        self.refused += 1
        raise OverloadedError("the node is overloaded, and did not run the statement", hint="Try again later, or at another node.")

    def _admit_next(self) -> None:
        """Admit queued statements, as far as the limit allows."""
        free = int(self.limit) - self._running
        while self._line and free > 0:
            self._line.popleft().set()
            free -= 1
