"""Errors of conversions between encodings."""

from dsdb.sql.errors.base import SqlError


class UntranslatableCharacterError(SqlError):
    """An encoding lacks a character."""

    sqlstate = "22P05"
