"""Errors of functions in Python."""

from dsdb.sql.errors.base import SqlError


class ExternalRoutineInvocationError(SqlError):
    """A function of an extension has refused its arguments."""

    sqlstate = "39000"


class ExternalRoutineError(SqlError):
    """A function has raised an exception, or its worker has ended."""

    sqlstate = "38000"


class InsufficientResourcesError(SqlError):
    """No worker is free, or none can be started."""

    sqlstate = "53000"
