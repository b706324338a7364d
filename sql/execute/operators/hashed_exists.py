"""Answers a correlated EXISTS from a set of its keys, once its lookups have cost as much as reading all keys would.

The planner cannot know how many outer rows a LIMIT or an OR lets through.  So each run begins with lookups, and spends at most about twice
the work of the better method.  PostgreSQL chooses its hashed SubPlan in advance.  One lookup of a very common value may cost more than
all keys, so each has a budget too.

Invariants:
- A statement makes one attempt.  If that finds too many rows, or fails for a row that no lookup may need, the lookups go on.
"""

from collections.abc import Callable, Sequence

import msgspec

from dsdb.sql.execute.operators.duckdb_operators import REPLANNED, LateRows, tried_rows
from dsdb.sql.execute.operators.memo import InnerRows
from dsdb.sql.execute.operators.pipeline import Compiler
from dsdb.sql.execute.operators.row_loops import equality_key
from dsdb.sql.execute.operators.run import OverBudgetError, Run
from dsdb.sql.plan.operators import LatePlan, Replanned, Subplan
from dsdb.sql.plan.tree.scalars import RUN_COST
from dsdb.sql.table.table_rows import Row
from dsdb.storage.datum import Datum

PLANNING_COST = 2_000.0
"""The keys are not planned before the lookups have cost so much."""
KEYS_COST_MAX = 50_000
"""Keys that cost more are not read, which also bounds their memory."""
BUDGET_RATIO = 2
"""The attempt may cost so many times as much as the lookups before it."""


class _Progress(msgspec.Struct):
    """One statement.  spent: the expected cost of its lookups.  due: that at which it goes on to the next step."""

    spent: float = 0.0
    due: float = PLANNING_COST
    keys: set[object] | None = None
    key_of: Callable[[Row], object] = tuple


class HashedExists:
    """The second method of one sub-query, for all sessions that share its plan."""

    def __init__(self, subplan: Subplan, plan: Callable[[Sequence[Datum]], LatePlan | None], compile_: Compiler) -> None:
        self._lookup, self._rows = subplan.plan, LateRows(plan, compile_)
        self._lookup_cost = RUN_COST + subplan.plan.estimate.cost_of_first(1)

    async def answer(self, given: Row, run: Run, look_up: InnerRows) -> bool:
        """Tell whether the sub-query has a row for some arguments."""
        progress: _Progress = run.shared.get(self) or run.shared.setdefault(self, _Progress())
        progress.spent += self._lookup_cost
        while progress.keys is None:
            if progress.spent >= progress.due and not run.meter.is_heavy:
                await self._read_keys(progress, run)
            elif progress.due >= run.meter.left or run.meter.is_heavy:
                return bool(await look_up(given, run, 1))
            elif (rows := await _within(budget := int(progress.due) + 1, look_up, given, run)) is not None:
                return bool(rows)
            else:
                progress.spent += budget
        return progress.key_of(given) in progress.keys

    async def _read_keys(self, progress: _Progress, run: Run) -> None:
        # Other runs in lockstep make lookups meanwhile.
        progress.due = float("inf")
        if (made := await self._rows.planned(run)) is None or made[0].root.estimate.cost > KEYS_COST_MAX:
            return
        plan, rows_of = made
        if plan.root.estimate.cost > progress.spent:
            progress.due = plan.root.estimate.cost
            return
        run.shared.get(REPLANNED, {})[self._lookup] = Replanned([plan.root])
        if (rows := await tried_rows(rows_of, run, int(BUDGET_RATIO * progress.spent))) is not None:
            progress.key_of = equality_key([column.type for column in plan.results])
            progress.keys = {progress.key_of(row) for row in rows if None not in row}


async def _within(budget: int, look_up: InnerRows, given: Row, run: Run) -> Sequence[Row] | None:
    """Return the rows of a lookup; None if it exceeds a budget.  Its work counts for the run in either case."""
    trial = run.with_budget(budget)
    try:
        rows = await look_up(given, trial, 1)
    except OverBudgetError:
        rows = None
    run.meter.left -= budget - trial.meter.left
    run.meter.is_heavy = run.meter.is_heavy or trial.meter.is_heavy
    run.meter.expect(0)
    return rows
