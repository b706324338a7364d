"""Runs an INSERT, UPDATE or DELETE for further parameters that the client has sent with it, as `executemany` does.

    runs ─▶ parts, each with one request for its locks ─┬─ UPDATE and DELETE by key: a batch of runs (`plans.point_runs`)
                                                        └─ other statements, and after an error: run by run

All runs share one plan, one check of the catalogue and one result.

Invariants:
- Each run sees the writes of the earlier ones, and the constraints hold after each.
- Only the first run raises its error.  A later one that fails is undone, and ends the statement.  The session then runs it as the first
  of the next statement, and so gets its error.
- Runs happen only in a transaction block.  In autocommit they share one that is begun for them (`SessionTransactions.run_together`).
"""

from collections.abc import Sequence
from contextlib import suppress

import trio

from dsdb.scheduler import turn
from dsdb.sql.bind.context.effects import only_writes
from dsdb.sql.errors import SqlError
from dsdb.sql.execute.plans.write_plan import WritePlan
from dsdb.sql.execute.writes.statement_end import run_queue
from dsdb.sql.parse.parser import ParsedStatement
from dsdb.sql.session.context.execution import Execution, Plan
from dsdb.sql.session.context.services import Services
from dsdb.sql.session.state.result import Result
from dsdb.sql.statements.plan_cache import CachedPlan
from dsdb.storage.datum import Datum

SECONDS_MAX = 0.25
"""No further part or single run begins after this time, because in autocommit the rows stay locked until the last."""
PART_RUNS_MAX = 256
"""Runs whose rows are locked and read together.  This many rows fit into the transaction's value cache."""


def may_run_together(statement: ParsedStatement, services: Services) -> bool:
    """Tell whether a statement changes rows and returns none, and need not be recorded for an audit run by run."""
    audit = services.audit
    return only_writes(statement) and (audit is None or not audit.is_on)


class ExecuteMany:
    """A statement's first run, and the session's `next_runs`.  statement_values: the end of the plan's parameters in every run."""

    def __init__(self, cached: CachedPlan, execution: Execution, statement_values: tuple[Datum, ...]) -> None:
        self._cached = cached
        self._execution = execution
        self._statement_values = statement_values
        self._first = execution.parameters
        self._until = trio.current_time() + SECONDS_MAX
        # Runs that have succeeded, the rows that they have changed, and their command tag without its number.
        self._runs = self._rows = 0
        self._command = ""

    async def run(self) -> Result:
        """Run the plan until a run fails or the time is over.  Raises PortErrors, and SqlErrors of the first run."""
        plan = self._cached.plan
        while isinstance(plan, WritePlan) and plan.point_runs is not None and (part := self._next_part()):
            runs, rows = await plan.point_runs.run(part, self._execution)
            self._runs, self._rows, self._command = self._runs + runs, self._rows + rows, plan.command
            if runs < len(part):
                break
        while (part := self._next_part()) and await self._run_each(plan, part):
            pass
        result = Result(f"{self._command} {self._rows}", row_count=self._rows)
        result.runs = self._runs
        return result

    def _next_part(self) -> list[Sequence[Datum]]:
        """Return the plan's parameters for the next runs, up to the first that has a wrong value."""
        if self._must_end():
            return []
        part = [] if self._runs else [self._first]
        given = self._execution.session.next_runs[max(self._runs - 1, 0) : self._runs - 1 + PART_RUNS_MAX]
        last, convert = (*self._cached.literals, *self._statement_values), self._cached.converts
        if convert is None:
            return part + [values + last for values in given]
        with suppress(SqlError):
            for values in given:
                part.append((*convert(values), *last))
        return part

    def _must_end(self) -> bool:
        return self._runs > 0 and (self._execution.txn.is_full or trio.current_time() > self._until)

    async def _run_each(self, plan: Plan, part: Sequence[Sequence[Datum]]) -> bool:
        """Run the plan for each list of parameters.  Return whether further runs may follow."""
        execution = self._execution
        # The first run locks the rows of the others.  A plan that cannot be run again in this statement removes them.
        execution.next_parameters = part[1:]
        may_go_on = await self._run_one(plan, part[0]) and bool(execution.next_parameters)
        execution.next_parameters = ()
        if not may_go_on:
            return False
        for parameters in part[1:]:
            await turn()
            if self._must_end() or not await self._run_one(plan, parameters):
                return False
        return True

    async def _run_one(self, plan: Plan, parameters: Sequence[Datum]) -> bool:
        """Run the plan once.  Return False, without an effect, if it fails."""
        execution, txn = self._execution, self._execution.txn
        execution.parameters, execution.queue = parameters, None
        notices = len(execution.attempt.notices)
        # The first run needs no savepoint, because its failure is that of the statement.
        mark = txn.savepoint() if self._runs else None
        try:
            result = await plan.run(execution)
            if execution.queue is not None:
                await run_queue(execution)
        except SqlError:
            if mark is None:
                raise
            txn.rollback_to(mark)
            del execution.attempt.notices[notices:]
            return False
        finally:
            if mark is not None:
                txn.release(mark)
        execution.attempt.notices[notices:notices] = result.notices
        self._runs, self._rows = self._runs + 1, self._rows + (result.row_count or 0)
        self._command = self._command or result.tag.rpartition(" ")[0]
        return True
