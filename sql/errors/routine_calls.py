"""Errors of the statements that routines run."""

from dsdb.sql.errors.base import SqlError


class InvalidTransactionTerminationError(SqlError):
    """COMMIT or ROLLBACK in a routine that cannot end its transaction."""

    sqlstate = "2D000"


class TableInUseError(SqlError):
    """A routine changes the structure of a table that a running statement of its session uses."""

    sqlstate = "55006"
