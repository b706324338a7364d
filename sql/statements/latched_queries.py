"""Lets a query try to read without a timestamp, and runs it again with one if that fails (rule 62).

Invariants:
- Such a query has no effects, and the row executor has all its rows before the client gets any.  So a second run cannot be noticed.
- Its result counts only if the node could still trust its catalogue without a timestamp after the last read (rule 64).
"""

from dsdb.sql.execute.plans.query_plan import QueryPlan
from dsdb.sql.ports.transactions import Latching, TimestampNeededError
from dsdb.sql.session.context.counts import undo_tentative_counts
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Result
from dsdb.sql.statements.plan_cache import PlanHistory

PAUSE_RUNS_MAX = 64
"""After failures in a row, a plan takes timestamps for twice as many runs each time, up to this number."""


async def run_latched(plan: QueryPlan, history: PlanHistory, execution: Execution) -> Result:
    """Run a query that `Duties.may_read_latched` allows."""
    txn = execution.txn
    if history.unlatched_runs:
        history.unlatched_runs -= 1
    elif execution.draft is None:
        txn.latch_until, execution.session.tentative_counts = execution.services.catalogs.trusted_until, []
    try:
        result = await plan.run_tree(execution)
    except TimestampNeededError:
        pass  # the outcome is FAILED
    finally:
        runs_again = (outcome := txn.end_latching()) is not None and _end_latched_run(outcome, history, execution)
    if runs_again:
        undo_tentative_counts(execution.session)
        return await plan.run_tree(execution)
    return result


def _end_latched_run(outcome: Latching, history: PlanHistory, execution: Execution) -> bool:
    """End a run that was allowed to read without a timestamp.  Return whether the query must run again."""
    if outcome is Latching.LATCHED:
        history.latch_pause = 0
        execution.attempt.is_latched = execution.services.catalogs.is_trusted(execution.attempt.leased)
        return not execution.attempt.is_latched
    history.unlatched_runs, history.latch_pause = history.latch_pause, min(2 * history.latch_pause + 1, PAUSE_RUNS_MAX)
    return outcome is Latching.FAILED
