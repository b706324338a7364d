"""Tells before a statement runs whether its routines can run in batches, for EXPLAIN.

A *dry* batch has one call with unknown arguments.  It takes the same set forms as a trial, and so meets the same obstacles.

Invariants:
- It binds the statements of the bodies, but reads no row, writes none, takes no number and sends nothing.
- It evaluates only expressions of known values, without volatile functions.

Not here: the paths through a body (`dsdb.sql.routines.plpgsql.dry_run`); the calls of a plan (`dsdb.sql.statements.explain_routines`).
"""

from collections.abc import Awaitable, Callable, Iterable, Sequence

import numpy as np

from dsdb.sql.catalog.code.routines import RoutineCall
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.policies import DELETE, INSERT
from dsdb.sql.errors import SqlError, is_catchable
from dsdb.sql.execute.operators.call_batches import Allowed
from dsdb.sql.execute.operators.call_values import CallValues, Places
from dsdb.sql.execute.operators.run import begin_run
from dsdb.sql.execute.writes.triggers import Trigger, compile_triggers
from dsdb.sql.ir.rewriting import columns_in
from dsdb.sql.ir.scalars import Scalar
from dsdb.sql.routines.batches.batch import TURNS_MAX, Batch, Bodies, statement_obstacle, unknown_values
from dsdb.sql.routines.batches.formulas import Formulas
from dsdb.sql.routines.batches.statements import with_parameter_columns
from dsdb.sql.routines.batches.writes import HeldWrite
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.attempt import Nesting, OutOfStepError

CALLS_MAX = 200
"""Calls of functions that a dry batch follows."""
OBSTACLES_MAX = 3
"""Possible obstacles that a forecast names."""
NO_EFFECTS = Allowed(writes=False, notices=False)
_ONE_CALL: Places = np.zeros(1, np.intp)


class DryBatch(Batch):
    """A batch that only looks for obstacles.  Its methods raise OutOfStepError and SqlErrors."""

    is_dry = True

    def __init__(self, execution: Execution, nesting: Nesting, bodies: Bodies, allowed: Allowed) -> None:
        super().__init__(execution, nesting, bodies, allowed)
        self._callers: list[int] = []
        """The ids of the functions in progress."""
        self._writes_with_triggers: list[HeldWrite] = []

    async def fire(self, triggers: Iterable[Trigger]) -> None:
        """Follow the functions of some row triggers."""
        for trigger in triggers:
            if trigger.call is not None:
                row, absent = unknown_values(trigger.table.row_type), CallValues.same(trigger.table.row_type, None, 1)
                new, old = absent if trigger.command == DELETE else row, absent if trigger.command == INSERT else row
                await self.call(trigger.call, _ONE_CALL, (new, old), trigger.event(None, None))

    async def evaluate(self, scalars: Sequence[Scalar]) -> None:
        """Follow the calls in some scalars of a statement."""
        scalars = with_parameter_columns(scalars)
        columns = {name: unknown_values(node.type) for name, node in columns_in(scalars).items()}
        await Formulas(scalars).of(columns, self, _ONE_CALL, lambda: begin_run(self._execution))

    async def values_of(self, call: RoutineCall, order: Places, arguments: Sequence[CallValues]) -> CallValues:
        """See `Batch`."""
        routine = call.routine
        if routine.routine_id in self._callers or sum(self.calls.values()) >= CALLS_MAX:
            self.possible_obstacles.append(f"{routine.name}() is nested too deeply")
            return unknown_values(call.result)
        self._callers.append(routine.routine_id)
        try:
            await self.call(call, order, arguments)
        finally:
            self._callers.pop()
        return unknown_values(call.result)

    @property
    def turns_left(self) -> int:
        """See `Batch`."""
        return TURNS_MAX

    def hold_write(self, held: HeldWrite, reads: Sequence[TableDescriptor]) -> None:
        """See `Batch`."""
        super().hold_write(held, reads)
        if held.write.triggers is not None:
            self._writes_with_triggers.append(held)

    async def check_writes(self) -> None:
        """Check that the triggers of the written tables only compute their rows."""
        for held in self._writes_with_triggers:
            obstacle = f'it writes to "{held.write.table.name}", whose trigger does more than to compute its row'
            batch, triggers = (
                _ComputingBatch(self._execution, self._nesting, self._bodies, NO_EFFECTS),
                compile_triggers(held.write.triggers),
            )
            try:
                for own in () if triggers is None else triggers.before_row.values():
                    await batch.fire(own)
            except OutOfStepError:
                raise OutOfStepError(obstacle) from None
            if batch.possible_obstacles:
                self.possible_obstacles.append(obstacle)


class _ComputingBatch(DryBatch):
    """A dry batch of calls that may run no query."""

    def note_reads(self, tables: Iterable[TableDescriptor]) -> None:
        raise OutOfStepError


async def forecast(bodies: Bodies, execution: Execution, work: Callable[[DryBatch], Awaitable[None]], allowed: Allowed) -> str:
    """Do some work with a dry batch, and say how its calls will run."""
    nesting = execution.attempt.nesting = execution.attempt.nesting or Nesting()
    if obstacle := statement_obstacle(execution, nesting):
        return one_at_a_time(obstacle)
    batch = DryBatch(execution, nesting, bodies, allowed)
    try:
        await work(batch)
        await batch.check_writes()
    except OutOfStepError as error:
        return one_at_a_time(str(error))
    except SqlError as error:
        if not is_catchable(error):
            raise
        return one_at_a_time(f"a call raises an error: {error.sqlstate}")
    possible = list(dict.fromkeys(batch.possible_obstacles))[:OBSTACLES_MAX]
    return f"can run in batches, unless {'; or '.join(possible)}" if possible else "can run in batches"


def one_at_a_time(obstacle: str) -> str:
    """Return the forecast for calls that will not run in batches."""
    return f"one call at a time, because {obstacle}"
