"""Errors that only clients of PostgreSQL's protocol get."""

from dsdb.sql.errors import SqlError


class InvalidBinaryError(SqlError):
    """The bytes of a parameter are not a value of its type."""

    sqlstate = "22P03"


class BadCopyFormatError(SqlError):
    """A row of COPY cannot be read."""

    sqlstate = "22P04"


class UntranslatableError(SqlError):
    """The encoding of a COPY lacks a character."""

    sqlstate = "22P05"
