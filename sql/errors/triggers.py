"""Errors of triggers."""

from dsdb.sql.errors.base import SqlError


class TriggeredChangeError(SqlError):
    """A trigger or function has changed a row that its statement was about to change."""

    sqlstate = "27000"


class TriggerProtocolError(SqlError):
    """A trigger's function was fired by an event that it is not made for."""

    sqlstate = "39P01"
