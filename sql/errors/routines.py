"""Errors of running routines and triggers."""

from dsdb.sql.errors.base import SqlError


class InvalidTransactionTerminationError(SqlError):
    """COMMIT or ROLLBACK in a routine that cannot end its transaction."""

    sqlstate = "2D000"


class TableInUseError(SqlError):
    """A routine changes the structure of a table that a running statement of its session uses."""

    sqlstate = "55006"


class ExternalRoutineInvocationError(SqlError):
    """A function of an extension has refused its arguments."""

    sqlstate = "39000"


class ExternalRoutineError(SqlError):
    """A function has raised an exception, or its worker has ended."""

    sqlstate = "38000"


class InsufficientResourcesError(SqlError):
    """No worker is free, or none can be started."""

    sqlstate = "53000"


class TriggeredChangeError(SqlError):
    """A trigger or function has changed a row that its statement was about to change."""

    sqlstate = "27000"


class TriggerProtocolError(SqlError):
    """A trigger's function was fired by an event that it is not made for."""

    sqlstate = "39P01"
