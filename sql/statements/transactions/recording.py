"""Records the statements of a transaction block in its journal, with what the client has seen of them.

Not here: repeating them (`replay`).
"""

from dsdb.sql.admin.show import ShowPlan
from dsdb.sql.bind.context.effects import catalog_change
from dsdb.sql.cursors.statements import DECLARE_TAG, DeclarePlan
from dsdb.sql.errors import SqlError
from dsdb.sql.execute.plans.query_plan import QueryPlan
from dsdb.sql.execute.writes.statement_end import SetConstraintsPlan
from dsdb.sql.ports.transactions import Isolation
from dsdb.sql.routines.call_plans import CallPlan, DoPlan
from dsdb.sql.session.commands.notifications import ChannelPlan
from dsdb.sql.session.context.execution import Execution, Plan
from dsdb.sql.session.state.holdable_batches import HoldableBatches
from dsdb.sql.session.state.journal import JournalStatement, StreamRecorder, failure_of
from dsdb.sql.session.state.open_transaction import OpenTransaction
from dsdb.sql.session.state.result import Result
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.statements.prepared import PreparePlan

_REPLAYED = (QueryPlan, CallPlan, DoPlan, DeclarePlan, SetConstraintsPlan, ShowPlan, ChannelPlan)
"""Plans whose only effects are writes of the transaction and recorded calls."""
_TRANSIENT_SQLSTATES = ("08", "40", "53", "55P03", "57", "58")
"""Beginnings of the SQLSTATEs that tell the client nothing about rows, such as that of a timeout."""


def record_result(execution: Execution, result: Result) -> None:
    """Record a statement that has succeeded, if it may have read rows or left something for the commit."""
    session, step, plan = execution.session, execution.attempt.step, execution.plan
    transaction = session.transaction
    assert transaction is not None, "only in a block"
    assert step is not None, "not in a replay"
    assert plan is not None, "it has run"
    journal, outcome = transaction.journal, step.outcome
    if transaction.draft is not None:
        journal.close()
    if not journal.is_open or type(plan) is PreparePlan or not (plan.is_reading or plan.is_writing or _may_notify(plan, transaction)):
        return
    result = result if session.cursors.opened == step.cursors else shown_result(session, result)
    batches = result.batches
    # A cursor with locks or calls has batches of its own kind, which use the attempt at each FETCH.
    is_unfinished = result.rest is not None or (batches is not None and type(batches) is not HoldableBatches)
    if not isinstance(plan, _REPLAYED) or session.inputs.shape or is_unfinished:
        journal.close()
        return
    is_first_read = not journal.has_statements and isinstance(plan, QueryPlan) and not plan.has_effects
    if is_first_read and transaction.txn.isolation is Isolation.READ_COMMITTED:
        return  # it has a snapshot of its own, and cannot rely on a lock of the transaction
    step.began, outcome.columns, outcome.row_count, outcome.notices = (
        session.statement_began,
        result.columns,
        result.row_count,
        result.notices,
    )
    if result.rows is not None:
        outcome.rows = tuple(result.rows)
    elif isinstance(batches, HoldableBatches):
        batches.watcher = StreamRecorder(journal, outcome)
    else:
        step.next_runs = session.next_runs[: result.runs - 1]
    journal.add(step)


def _may_notify(plan: Plan, transaction: OpenTransaction) -> bool:
    if transaction.txn.channel_commands is None:
        return False
    return isinstance(plan, ChannelPlan | DeclarePlan) or (isinstance(plan, QueryPlan) and plan.has_effects)


def shown_result(session: SessionState, result: Result) -> Result:
    """Return the result of a statement that has opened cursors; for DECLARE, the rows of its cursor."""
    if result.tag != DECLARE_TAG:
        return result
    _, cursor = session.cursors.named()[-1]
    return Result(result.tag, columns=cursor.columns, batches=cursor.batches, notices=result.notices)


def record_failure(session: SessionState, transaction: OpenTransaction, step: JournalStatement, error: SqlError) -> None:
    """Record a statement that has failed, if the transaction can go on from a savepoint."""
    if not transaction.savepoints or error.sqlstate.startswith(_TRANSIENT_SQLSTATES):
        return
    if step.statement.row_tree is not None and catalog_change(step.statement) is None and not session.inputs.shape:
        step.began, step.outcome.failure = session.statement_began, failure_of(error)
        transaction.journal.add(step)
    else:
        transaction.journal.close()
