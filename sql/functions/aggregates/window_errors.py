"""Errors that only window functions raise."""

from dsdb.sql.errors import SqlError


class FrameOffsetError(SqlError):
    """The offset of PRECEDING or FOLLOWING is negative or NaN."""

    sqlstate = "22013"


class NtileError(SqlError):
    """The argument of ntile is not positive."""

    sqlstate = "22014"


class NthValueError(SqlError):
    """The place that nth_value takes is not positive."""

    sqlstate = "22016"
