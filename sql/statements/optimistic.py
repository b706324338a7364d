"""Lets a statement outside a transaction block begin with an optimistic attempt (rule 65).

Such an attempt may see old rows, and rows that never existed together.  So nothing of it may be noticed before its commit has checked them.

Invariants:
- An error, a call with an effect, a nested statement that is not about rows, a ROLLBACK and long work all call `stop_guessing` first.
- So does `nextval`, once rows have been guessed.
- The attempt after a failed one is ordinary, and has the same values of sequences.  The failure does not count as a conflict.
"""

from dsdb.sql.execute.plans.query_plan import QueryPlan
from dsdb.sql.ports.guessing import GuessRecord
from dsdb.sql.rows.client_tables import is_given
from dsdb.sql.session.context.execution import Execution, Plan, StatementServices
from dsdb.sql.session.state.open_transaction import OpenTransaction
from dsdb.sql.session.state.session_state import SessionState


def may_guess(plan: Plan) -> bool:
    """Tell whether a plan is a query or a change of rows that takes no rows from its client."""
    return isinstance(plan, QueryPlan) and not any(map(is_given, plan.query.effects.reads))


def guess_in_statement(execution: Execution, record: GuessRecord) -> None:
    """Make the unused transaction of a write optimistic, if that may pay."""
    if txn := execution.services.optimistic(execution.txn, record, False):
        execution.txn = execution.session.statement_txn = execution.attempt.optimistic = txn
        execution.session.tentative_counts = []


def guess_in_block(session: SessionState, transaction: OpenTransaction, services: StatementServices, record: GuessRecord) -> None:
    """Do the same for the new block of a single statement.  It has no timestamp to check its catalogue with, and relies on rule 64."""
    if record.pause:
        record.pause -= 1
        return
    # Nested statements are audited as they run.  The positions of cursors and portals outlive an attempt.
    is_noticed = (services.audit is not None and services.audit.is_on) or session.cursors.by_name or session.portal_rows_max
    if is_noticed or session.temporary.number or not services.catalogs.trusted_until:
        return
    if txn := services.optimistic(transaction.txn, record, True):
        transaction.txn, session.tentative_counts = txn, []
        transaction.journal.close()
