"""Lets a query try to read without a timestamp, and runs it again with one if that fails (rule 62).

Invariants:
- Such a query has no effects, and the row executor has all its rows before the client gets any.  So a second run cannot be noticed.
- Its result counts only if the node could still trust its catalogue without a timestamp after the last read (rule 64).
"""

from dsdb.sql.execute.plans.query_plan import QueryPlan
from dsdb.sql.ports.transactions import Fencing, TimestampNeededError
from dsdb.sql.session.context.counts import undo_tentative_counts
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Result
from dsdb.sql.statements.plan_cache import PlanHistory

PAUSE_RUNS_MAX = 64
"""After failures in a row, a plan takes timestamps for twice as many runs each time, up to this number."""


async def run_fenced(plan: QueryPlan, history: PlanHistory, execution: Execution) -> Result:
    """Run a query that `Duties.may_read_latched` allows."""
    txn = execution.txn
    if history.unfenced_runs:
        history.unfenced_runs -= 1
    elif execution.draft is None:
        txn.fence_until, execution.session.tentative_counts = execution.services.catalogs.trusted_until, []
    try:
        result = await plan.run_tree(execution)
    except TimestampNeededError:
        pass  # the outcome is FAILED
    finally:
        txn.fence_until, runs_again = 0.0, txn.fenced is not None and _end_fenced_run(history, execution)
    if runs_again:
        undo_tentative_counts(execution.session)
        return await plan.run_tree(execution)
    return result


def _end_fenced_run(history: PlanHistory, execution: Execution) -> bool:
    """End a run that was allowed to read without a timestamp.  Return whether the query must run again."""
    outcome = execution.txn.end_fencing()
    if outcome is Fencing.FENCED:
        history.fence_pause = 0
        execution.attempt.is_fenced = execution.services.catalogs.is_trusted(execution.attempt.leased)
        return not execution.attempt.is_fenced
    if outcome is not Fencing.UNUSED:
        history.unfenced_runs, history.fence_pause = history.fence_pause, min(2 * history.fence_pause + 1, PAUSE_RUNS_MAX)
    return outcome is Fencing.FAILED
