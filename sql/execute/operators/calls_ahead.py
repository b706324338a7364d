"""Calls users' functions for the next rows of a query in lockstep, so that their queries share requests (`batching`).

Nobody knows beforehand whether a body only reads.  So the calls begin on trial.  If one fails, or is about to do more than a plain query,
all are dropped, and the rows go one after another.  The dropped calls have had no effects.
The calls of a function that can run over sets become one batch (`batch_caller`).

Invariants:
- The consumer gets the rows one at a time, and a result only if no nested statement or long loop has run since it was computed.
- Under READ COMMITTED the calls of volatile functions share one fresh snapshot (rule 47), and run only a few statements in it.
- A call that waits for its read leaves the session as the calling statement has it.
- Anything that may wait ends the sharing, and later calls run again: a function with effects, a lock, another nested statement, a volatile
  function in Python, or a long loop.
"""

from collections.abc import Awaitable, Callable, Sequence
from contextlib import nullcontext
from functools import partial
from typing import Any

import msgspec

from dsdb.sql.catalog.code.routines import UNTRUSTED_LANGUAGES, RoutineCall
from dsdb.sql.errors import SqlError, is_catchable
from dsdb.sql.execute.operators.batching import RUNS_MAX, Answer, Lockstep
from dsdb.sql.execute.operators.run import Run
from dsdb.sql.functions.formats import in_formats
from dsdb.sql.ir.properties import is_awaited
from dsdb.sql.ir.relational import own_nodes
from dsdb.sql.ir.scalars import Scalar, routine_of
from dsdb.sql.plan.operators import PlannedQuery
from dsdb.sql.ports.transactions import SpanScan
from dsdb.sql.resources.worker_thread import is_statement_heavy, mark_statement
from dsdb.sql.session.locks.tables import TableChangedError
from dsdb.sql.session.state.attempt import Nesting, OutOfStepError
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.table.table_rows import Row
from dsdb.storage.wanted_columns import WantedColumns

STEPS_PER_CALL_MAX = 32
"""Statements and turns of loops for each call of a batch.  A function that polls a table must get to a new snapshot."""
TURNS_AHEAD_MAX = 50_000
"""Turns of other loops after which the results are computed again, because such a loop may wait for the clock."""


class SharedCalls(msgspec.Struct, eq=False):
    """Work for a row that only waits for functions in SQL and PL/pgSQL.  is_tried: no call has done more than to read yet."""

    evaluate: Callable[[Row, Run], Awaitable[Any]]
    is_volatile: bool
    is_tried: bool = True


def shared_calls(evaluate: Callable[[Row, Run], Awaitable[Any]], scalars: Sequence[Scalar]) -> SharedCalls | None:
    """Take the function that evaluates some planned scalars; None if their calls cannot share requests."""
    calls = [routine_of(node) for node in own_nodes(*scalars) if isinstance(node, PlannedQuery) or is_awaited(node)]
    routines = [call.routine for call in calls if call is not None]
    if len(routines) < len(calls) or any(
        each.language in UNTRUSTED_LANGUAGES or each.settings or each.is_security_definer for each in routines
    ):
        return None
    # Volatile functions read at another snapshot than the others.
    kinds = {each.volatility == "v" for each in routines}
    return SharedCalls(evaluate, *kinds) if len(kinds) == 1 else None


class CallsAhead(msgspec.Struct, eq=False):
    """The calls for one batch.  found: the results of the next rows, the last first; steps, turns: of the nesting at their end."""

    calls: SharedCalls
    rows: Sequence[Row]
    run: Run
    at: int = -1
    found: list[Any] = []
    steps: int = 0
    turns: int = 0

    async def next(self, wanted: int) -> Any:
        """Return the result for the next row."""
        calls, execution, self.at = self.calls, self.run.execution, self.at + 1
        # The first nested statement releases the catalogue, for which it needs the snapshot of the outermost one.  So it runs alone.
        if execution.calls_ahead and (nesting := execution.attempt.nesting) is not None and nesting.has_left_catalog:
            if self.found and (nesting.steps != self.steps or nesting.turns - self.turns > TURNS_AHEAD_MAX):
                self.found, calls.is_tried = [], calls.is_tried and nesting.steps == self.steps
            if not self.found and calls.is_tried and wanted > 1 and self.at + 1 < len(self.rows):
                self.found = (await self._try(self.rows[self.at : self.at + min(wanted, RUNS_MAX)], nesting))[::-1]
                execution.calls_ahead = bool(self.found)
            if self.found:
                return self.found.pop()
        return await calls.evaluate(self.rows[self.at], self.run)

    async def _try(self, rows: Sequence[Row], nesting: Nesting) -> list[Any]:
        execution, reading, is_volatile = self.run.execution, self.run.fork(), self.calls.is_volatile
        session, audit = execution.session, execution.services.audit
        if session.reads_past or is_statement_heavy() or (audit is not None and audit.is_on):
            return []
        reading.reader = txn = execution.root.whole_txn if is_volatile else execution.txn
        lockstep = Lockstep(reading)
        nesting.reader, nesting.steps_max = _CallReader(session, nesting, lockstep), nesting.steps + STEPS_PER_CALL_MAX * len(rows)
        try:
            with in_formats(session.settings.formats), txn.nested_statement() if is_volatile else nullcontext():
                shared = lockstep.shared_run()
                found = await lockstep.drive([self._call(row, shared) for row in rows])
        except (OutOfStepError, TableChangedError, SqlError) as error:
            if isinstance(error, SqlError) and not is_catchable(error):
                raise
            self.calls.is_tried &= not isinstance(error, OutOfStepError)
            mark_statement(False)
            return []
        finally:
            nesting.reader = None
        self.steps, self.turns = nesting.steps, nesting.turns
        return found

    async def _call(self, row: Row, run: Run) -> Any:
        found = await self.calls.evaluate(row, run)
        if is_statement_heavy():
            raise OutOfStepError  # the memory of large results counts only when the consumer has them
        return found


def batch_caller(call: RoutineCall) -> Answer | None:
    """Return a function that makes calls in lockstep as one batch (`call_together`); None if each call must run alone."""
    if call.routine.returns_set:
        return None
    return lambda rows, run: run.execution.services.call_together(run.execution, call, rows)


class _CallReader:
    """Implements `Reader` for the statements of the calls."""

    def __init__(self, session: SessionState, nesting: Nesting, lockstep: Lockstep) -> None:
        self._session, self._nesting, self._lockstep = session, nesting, lockstep
        self._outer = nesting.depth, nesting.atomic, nesting.innermost, session.inputs, session.next_runs, session.caller.reader

    def get(self, keys: Sequence[bytes], wanted: WantedColumns = None) -> Awaitable[Any]:
        return self._read(partial(self._lockstep.get, wanted=wanted), keys)

    def scan_many(self, scans: Sequence[SpanScan]) -> Awaitable[Any]:
        return self._read(self._lockstep.scan_many, scans)

    async def _read(self, read: Callable[[Any], Any], items: object) -> Any:
        if is_statement_heavy():
            raise OutOfStepError
        session, nesting = self._session, self._nesting
        own = nesting.depth, nesting.atomic, nesting.innermost, session.inputs, session.next_runs, session.caller.reader
        nesting.depth, nesting.atomic, nesting.innermost, session.inputs, session.next_runs, session.caller.reader = self._outer
        try:
            return await read(items)
        finally:
            nesting.depth, nesting.atomic, nesting.innermost, session.inputs, session.next_runs, session.caller.reader = own
