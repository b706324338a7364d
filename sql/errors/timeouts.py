"""Errors by which a time limit ends a session."""

from dsdb.sql.errors import InvalidTransactionStateError, SqlError


class TransactionTimeoutError(InvalidTransactionStateError):
    """A transaction has taken longer than transaction_timeout."""

    sqlstate = "25P04"


class IdleSessionError(SqlError):
    """A session has had no statement for longer than idle_session_timeout."""

    sqlstate = "57P05"
