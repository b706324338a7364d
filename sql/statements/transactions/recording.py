"""Records the statements of a transaction block in its journal, with what the client has seen of them.

Not here: repeating them (`replay`).
"""

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.context.effects import catalog_change
from dsdb.sql.cursors.statements import DECLARE_TAG, DeclarePlan
from dsdb.sql.errors import SqlError
from dsdb.sql.execute.plans.query_plan import QueryPlan
from dsdb.sql.execute.writes.statement_end import SetConstraintsPlan
from dsdb.sql.session.commands.notifications import ChannelPlan
from dsdb.sql.session.context.execution import Execution, Plan
from dsdb.sql.session.state.holdable_batches import HoldableBatches
from dsdb.sql.session.state.journal import JournalStatement, Outcome, StreamRecorder, failure_of
from dsdb.sql.session.state.open_transaction import OpenTransaction
from dsdb.sql.session.state.result import Result
from dsdb.sql.session.state.session_state import SessionState

with deferrable_imports():
    from dsdb.sql.admin.show import ShowPlan
    from dsdb.sql.routines.call_plans import CallPlan, DoPlan

_REPLAYED = (QueryPlan, CallPlan, DoPlan, DeclarePlan, SetConstraintsPlan, ShowPlan, ChannelPlan)
"""Plans whose only effects are writes of the transaction and recorded calls."""
_TRANSIENT_SQLSTATES = ("08", "40", "53", "55P03", "57", "58")
"""Beginnings of the SQLSTATEs that tell the client nothing about rows, such as that of a timeout."""


def record_result(execution: Execution, transaction: OpenTransaction, plan: Plan, result: Result) -> None:
    """Record a statement that has succeeded, if `Duties.is_recorded` asks for that."""
    session, step, journal = execution.session, execution.attempt.step, transaction.journal
    if step is None or step.calls.is_replay or not journal.is_open:
        return
    if not (plan.is_reading or plan.is_writing or transaction.txn.channel_commands is not None):
        return
    result = result if session.cursors.opened == step.cursors else shown_result(session, result)
    batches = result.batches
    # A cursor with locks or calls has batches of its own kind, which use the attempt at each FETCH.
    is_unfinished = result.rest is not None or (batches is not None and type(batches) is not HoldableBatches)
    if is_unfinished or session.inputs.shape or not isinstance(plan, _REPLAYED):
        journal.close()
        return
    step.began = session.statement_began
    step.outcome = Outcome(result.columns, result.row_count, result.notices, tuple(result.rows or ()))
    if type(batches) is HoldableBatches:
        batches.watcher = StreamRecorder(journal, step.outcome)
    elif result.runs > 1:
        step.next_runs = session.next_runs[: result.runs - 1]
    journal.add(step)


def shown_result(session: SessionState, result: Result) -> Result:
    """Return the result of a statement that has opened cursors; for DECLARE, the rows of its cursor."""
    if result.tag != DECLARE_TAG:
        return result
    cursor = next(reversed(session.cursors.by_name.values()))
    return Result(result.tag, columns=cursor.columns, batches=cursor.batches, notices=result.notices)


def record_failure(session: SessionState, transaction: OpenTransaction, step: JournalStatement, error: SqlError) -> None:
    """Record a statement that has failed, if the transaction can go on from a savepoint."""
    if not transaction.savepoints or error.sqlstate.startswith(_TRANSIENT_SQLSTATES):
        return
    if step.statement.row_tree is not None and catalog_change(step.statement) is None and not session.inputs.shape:
        step.began, step.outcome = session.statement_began, Outcome(failure=failure_of(error))
        transaction.journal.add(step)
    else:
        transaction.journal.close()
