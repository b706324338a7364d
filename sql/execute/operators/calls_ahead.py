"""Calls users' functions for the next rows of a query in lockstep, so that their queries share requests (`batching`).

Nobody knows beforehand whether a body only reads.  So the calls begin on trial.  If one fails, or is about to do more than a plain query,
all are dropped, and the rows go one after another.  The dropped calls have had no effects.
This serves the functions that cannot run as a batch of calls (`dsdb.sql.routines.batches`), which `SharedCalls.together` tries first.

Invariants:
- The consumer gets the rows one at a time, and a result only if no nested statement or long loop has run since it was computed.
- Under READ COMMITTED the calls of volatile functions share one fresh snapshot (rule 47), and run only a few statements in it.
- A call that waits for its read leaves the session as the calling statement has it.
- Anything that may wait ends the sharing, and later calls run again: a function with effects, a lock, another nested statement, a volatile
  function in Python, or a long loop.
"""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import nullcontext
from functools import partial
from typing import TYPE_CHECKING, Any

import msgspec

from dsdb.sql.catalog.code.routines import UNTRUSTED_LANGUAGES, RoutineDescriptor
from dsdb.sql.errors import SqlError, is_catchable
from dsdb.sql.execute.operators import bulk_limits
from dsdb.sql.execute.operators.batching import RUNS_MAX, Lockstep
from dsdb.sql.execute.operators.pipeline import Expansion
from dsdb.sql.execute.operators.row_loops import Compute, Keep, positions_of
from dsdb.sql.execute.operators.run import ALL, Consumer, Producer, Run, give
from dsdb.sql.functions.formats import in_formats
from dsdb.sql.ir.properties import is_awaited
from dsdb.sql.ir.relational import own_nodes
from dsdb.sql.ir.scalars import Scalar, routine_of
from dsdb.sql.plan.operators import PlannedQuery
from dsdb.sql.ports.transactions import SpanScan
from dsdb.sql.resources.worker_thread import is_statement_heavy, mark_statement
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.locks.tables import TableChangedError
from dsdb.sql.session.state.attempt import Nesting, OutOfStepError
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.table.table_rows import Row
from dsdb.storage.wanted_columns import WantedColumns

if TYPE_CHECKING:
    from dsdb.sql.bind.queries.whole_query import WholeQuery
    from dsdb.sql.execute.operators.call_batches import BusyTable

STEPS_PER_CALL_MAX = 32
"""Statements and turns of loops for each call of a batch.  A function that polls a table must get to a new snapshot."""
TURNS_AHEAD_MAX = 50_000
"""Turns of other loops after which the results are computed again, because such a loop may wait for the clock."""


class SharedCalls(msgspec.Struct, eq=False):
    """A step that only waits for functions in SQL and PL/pgSQL.

    positions: of the columns in its rows; routines: one for each call; evaluate: takes one row through the step.
    """

    step: Keep | Compute
    positions: Mapping[str, int]
    routines: Sequence[RoutineDescriptor]
    evaluate: Callable[[Row, Run], Awaitable[Any]]
    is_volatile: bool
    is_tried: bool
    """Whether its calls may run in lockstep: none has done more than to read yet."""
    set_form: Any = None
    """The step as a batch of calls has compiled it."""

    def are_alone(self, execution: Execution) -> bool:
        """Tell whether the statement has no effects that could come between two calls, and that these could see."""
        query = execution.query
        return execution.runs_statements and query is not None and are_only_effects(self.routines, query, execution)

    async def together(self, rows: Sequence[Row], run: Run, *, is_each_wanted: bool = True) -> Sequence[Row] | None:
        """Take rows through the step as one batch.  Return None, without any effect, if they must go in another way."""
        execution = run.execution
        if len(rows) < bulk_limits.CALLS_MIN or not execution.runs_statements or (self.is_volatile and not self.are_alone(execution)):
            return None
        found: Sequence[Row] | None = await execution.services.call_together(self, rows, run, is_each_wanted=is_each_wanted)
        return found

    async def apart_from(self, busy: "BusyTable", rows: Sequence[Row], run: Run) -> Sequence[Row] | None:
        """Do the same for calls without effects, between which the statement writes a table."""
        found: Sequence[Row] | None = await run.execution.services.call_together(self, rows, run, is_each_wanted=False, busy=busy)
        return found


def are_only_effects(routines: Sequence[RoutineDescriptor], query: "WholeQuery", execution: Execution) -> bool:
    """Tell whether a query has no other effects than some of its calls, which are all volatile or all not."""
    effects = query.effects
    if effects.locks or not execution.services.effects.keys().isdisjoint(effects.calls):
        return False
    if routines[0].volatility == "v":
        return not effects.writes and len(effects.routines) <= len(routines)
    return all(call.routine.volatility != "v" for call in effects.routines)


async def gather_calls(calls: SharedCalls, produce: Producer, take_each: Expansion, run: Run, consume: Consumer, wanted: int) -> int:
    """Take the rows of a producer through a step in large batches of calls.  take_each: does it without a batch."""
    held, is_batched = list[Row](), calls.are_alone(run.execution)

    async def pass_on() -> None:
        nonlocal held, is_batched, wanted
        rows, held = held, []
        # A consumer that wants few rows gets few calls.
        while is_batched and min(len(rows), wanted) >= bulk_limits.CALLS_MIN:
            if (made := await calls.together(part := rows[:wanted], run, is_each_wanted=wanted > ALL // 2)) is None:
                is_batched = False
            else:
                rows, wanted = rows[len(part) :], await give(made, run, consume, wanted)
        if rows and wanted > 0:
            wanted = await take_each(rows, run, consume, wanted)

    async def take(rows: Sequence[Row]) -> int:
        held.extend(rows)
        if not is_batched or wanted <= ALL // 2 or len(held) >= bulk_limits.CALLS_GATHERED or is_statement_heavy():
            await pass_on()
        return wanted

    await produce(run, take, wanted)
    await pass_on()
    return wanted


def called_routines(scalars: Sequence[Scalar]) -> list[RoutineDescriptor]:
    """Return the routine of each call in some planned scalars; none unless they only wait for functions in SQL and PL/pgSQL."""
    calls = [routine_of(node) for node in own_nodes(*scalars) if isinstance(node, PlannedQuery) or is_awaited(node)]
    routines = [call.routine for call in calls if call is not None and call.routine.language not in UNTRUSTED_LANGUAGES]
    return routines if len(routines) == len(calls) else []


def shared_calls(step: Keep | Compute, columns: Sequence[str], evaluate: Callable[[Row, Run], Awaitable[Any]]) -> SharedCalls | None:
    """Take a step, and its function for one row; None if its calls cannot run together."""
    routines = called_routines(step.scalars)
    # Volatile functions read at another snapshot than the others.
    if len(kinds := {each.volatility == "v" for each in routines}) != 1:
        return None
    has_settings = any(each.settings or each.is_security_definer for each in routines)
    return SharedCalls(step, positions_of(columns), routines, evaluate, kinds.pop(), not has_settings)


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
