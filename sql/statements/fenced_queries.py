"""Lets a query try to read without a timestamp, and runs it again with one if that fails (rule 62).

Invariants:
- Such a query has no effects, and the row executor has all its rows before the client gets any.  So a second run cannot be noticed.
- Its result counts only if the node could still trust its catalogue without a timestamp after the last read (rule 64).
"""

from dsdb.sql.catalog.virtual.system_tables import is_virtual
from dsdb.sql.execute.plans.query_plan import QueryPlan
from dsdb.sql.ports.transactions import Fencing
from dsdb.sql.rows.client_tables import is_given
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.statements.plan_cache import CachedPlan

PAUSE_RUNS_MAX = 64
"""After failures in a row, a plan takes timestamps for twice as many runs each time, up to this number."""


def may_read_fenced(cached: CachedPlan) -> bool:
    """Tell whether a plan only reads stored tables."""
    plan = cached.plan
    if not (cached.is_plain_read and type(plan) is QueryPlan and plan.is_only_tree) or plan.query.effects.has_volatile:
        return False
    return plan.is_reading and not any(is_virtual(table) or is_given(table) for table in plan.query.effects.reads)


def end_fenced_run(cached: CachedPlan, execution: Execution) -> bool:
    """End a run that was allowed to read without a timestamp.  Return whether the query must run again."""
    outcome, tries = execution.txn.end_fencing(), cached.attempts
    if outcome is Fencing.FENCED:
        tries.fence_pause = 0
        execution.attempt.is_fenced = execution.services.catalogs.is_trusted(execution.attempt.leased)
        return not execution.attempt.is_fenced
    if outcome is not Fencing.UNUSED:
        tries.unfenced_runs, tries.fence_pause = tries.fence_pause, min(2 * tries.fence_pause + 1, PAUSE_RUNS_MAX)
    return outcome is Fencing.FAILED
