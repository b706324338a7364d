"""Tries a schema change outside a block as one commit: without locks, steps or a job (rule 55).

    a block of its own: edit, work on the few rows, note the locks ▸ promises of all nodes ▸ commit
                        └─ the table is large or in use, or an error ─▶ no effect; the statement runs again, with locks

Invariants:
- It never waits for a lock, and never commits past one that the path with locks would wait for.
- Only the path with locks gives the client an error about the change, because a wait for a lock may lead to another outcome.

Not here: which statements are tried (`effects.may_run_in_one_commit`), noting locks (`change_locks`), and the commit (`catalog.leases`).
"""

from collections.abc import Sequence

from dsdb.sql.catalog.draft import Exclusion
from dsdb.sql.errors import CannotConnectNowError, SqlError, UnknownOutcomeError
from dsdb.sql.parse.parser import ParsedStatement
from dsdb.sql.ports.transaction_status import Begin
from dsdb.sql.session.state.result import Parameter, Result
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.statements.transactions.session_transaction import SessionTransactions


async def run_in_one_commit(
    transactions: SessionTransactions, session: SessionState, statement: ParsedStatement, parameters: Sequence[Parameter]
) -> Result | None:
    """Run and commit a change.  Return None if it has had no effect.  Raises UnknownOutcomeError, CannotConnectNowError."""
    transaction = transactions.begin(session, is_implicit=False)
    transaction.is_alone, transaction.exclusion = True, Exclusion(session.locks.pid)
    transaction.journal.close()
    try:
        result = await transactions.run(session, statement, parameters, Begin.NO)
        if result is not None and transaction.draft is not None:
            await transactions.commit(session)
            result.notices += transaction.last_notices
            return result
    except (UnknownOutcomeError, CannotConnectNowError):
        raise
    except SqlError:
        session.locks.undo_attempt()
    finally:
        await transactions.end(session)
    session.locks.keep_first(0)
    session.retry_start_ts = None
    return None
