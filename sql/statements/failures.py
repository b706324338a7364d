"""Decides what follows the error of an attempt: another attempt, or an error for the client."""

from dsdb.sql.errors import SqlError
from dsdb.sql.parse.parser import ParsedStatement
from dsdb.sql.ports.transactions import DeadlineExceededError, TransactionRetryError
from dsdb.sql.session.commands.settings import MissingRoleError
from dsdb.sql.session.context.execution import BlockNeededError, Execution
from dsdb.sql.session.context.port_failures import CATALOG_ERROR_CLASSES, finish_error
from dsdb.sql.statements.audit import note_failure
from dsdb.sql.statements.plan_cache import CachedPlan
from dsdb.storage.errors import UnknownLayoutError


async def fail_attempt(error: BaseException, execution: Execution, statement: ParsedStatement, cached: CachedPlan | None) -> None:
    """Complete an error for the client, and audit it.  Raises the error that repeats the statement instead, if that may help."""
    attempt, catalogs, audit = execution.attempt, execution.services.catalogs, execution.services.audit
    if isinstance(error, BlockNeededError) and attempt.nesting is not None and cached is not None:
        cached.attempts.needs_block = True
        cached.attempts.clear()
    elif isinstance(error, SqlError):
        # An error such as a missing table may be due to a catalogue whose lease has expired, as on an idle node.  If the statement has
        # released the catalogue, the lease covered all that it read.
        is_of_catalog = error.sqlstate[:2] in CATALOG_ERROR_CLASSES or isinstance(error, MissingRoleError)
        if is_of_catalog and execution.holds_catalog and await catalogs.has_expired(attempt.leased):
            raise DeadlineExceededError("the catalogue's lease has run out") from error
        finish_error(error, execution.catalog, execution.access)
        error.notices = [notice for notice in attempt.notices if execution.session.shows(notice.severity)]
        # A change in one commit that fails runs again with locks.
        if audit is not None and audit.is_on and not attempt.is_replay and execution.exclusion is None:
            note_failure(audit, execution, statement, error)
    elif isinstance(error, UnknownLayoutError):
        if execution.is_in_block:
            # Locks find the newest rows, which may belong to a later version of the table than the transaction's.
            raise TransactionRetryError("the table of a row was changed meanwhile") from error
        if await catalogs.has_expired(attempt.held):
            raise DeadlineExceededError("the catalogue's lease has run out") from error
