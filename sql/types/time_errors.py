"""Errors that only the input of time zones and intervals raises."""

from dsdb.sql.errors import SqlError


class ZoneOffsetError(SqlError):
    """An offset from UTC has more than 15 hours, or more than 59 minutes or seconds."""

    sqlstate = "22009"


class IntervalOverflowError(SqlError):
    """A field in the text of an interval is too large."""

    sqlstate = "22015"
