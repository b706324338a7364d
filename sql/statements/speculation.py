"""Lets a statement outside a transaction block begin with a speculative attempt (rule 65).

Invariants:
- The attempt after a failed one is ordinary, and has the same values of sequences.  The failure does not count as a conflict.
- An effect, an error, a ROLLBACK, the need for a timestamp, more than 512 reads, a wrong value or a lock ends the attempt.  Code that does
  not declare its effects counts as having some.
- nextval() runs only before the first read, but hidden row ids may be drawn at any time.
- A commit that fails before its check drops the notices.

Not here: the code that such an attempt may run (`dsdb.sql.session.state.speculation`).
"""

from dsdb.sql.ports.speculation import SpeculationRecord
from dsdb.sql.session.context.execution import Execution, StatementServices
from dsdb.sql.session.state.open_transaction import OpenTransaction
from dsdb.sql.session.state.session_state import SessionState


def speculate_in_statement(execution: Execution, record: SpeculationRecord) -> None:
    """Make the unused transaction of a write speculative, if that may pay."""
    if txn := execution.services.speculative(execution.txn, record, False):
        execution.txn = execution.session.statement_txn = execution.attempt.speculative = txn
        execution.session.tentative_counts = []


def speculate_in_txn_block(
    session: SessionState, transaction: OpenTransaction, services: StatementServices, record: SpeculationRecord
) -> None:
    """Do the same for the new transaction block of a single statement.

    It has no timestamp to check its catalogue with, and relies on rule 64.
    """
    if record.pause:
        record.pause -= 1
        return
    # Nested statements are audited as they run.  The positions of cursors and portals outlive an attempt.
    is_noticed = (services.audit is not None and services.audit.is_on) or session.cursors.by_name or session.portal_rows_max
    if is_noticed or session.temporary.number or not services.catalogs.trusted_until:
        return
    if txn := services.speculative(transaction.txn, record, True):
        transaction.txn, session.tentative_counts = txn, []
        transaction.journal.close()
