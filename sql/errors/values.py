"""Errors that only some types or functions raise: encodings, JSON, times and windows."""

from dsdb.sql.errors import SqlError


class UntranslatableCharacterError(SqlError):
    """An encoding lacks a character."""

    sqlstate = "22P05"


class UnsupportedEscapeError(SqlError):
    """A JSON string contains an escape for which no character exists."""

    sqlstate = "22P05"


class JsonPathError(SqlError):
    """A path does not fit the value."""

    sqlstate = "22038"


class MissingMemberError(SqlError):
    """A strict path names a member that an object lacks."""

    sqlstate = "2203A"


class MissingArrayError(SqlError):
    """A strict path treats a value as an array that is none."""

    sqlstate = "22039"


class MissingObjectError(SqlError):
    """A strict path treats a value as an object that is none."""

    sqlstate = "2203C"


class SubscriptError(SqlError):
    """A strict path names an element beyond the end of an array."""

    sqlstate = "22033"


class NonNumericItemError(SqlError):
    """A path applies a method of numbers to another value."""

    sqlstate = "22036"


class MissingNumberError(SqlError):
    """A path puts a sign before a value that is no number."""

    sqlstate = "2203B"


class DuplicateJsonKeyError(SqlError):
    """An object WITH UNIQUE KEYS has a key twice."""

    sqlstate = "22030"


class PathDatetimeError(SqlError):
    """A path applies a method of dates and times to another value."""

    sqlstate = "22031"


class SeveralJsonItemsError(SqlError):
    """The path of JSON_VALUE or JSON_QUERY finds more than one item."""

    sqlstate = "22034"


class NoJsonItemError(SqlError):
    """A path with ERROR ON EMPTY finds no item."""

    sqlstate = "22035"


class ScalarRequiredError(SqlError):
    """The path of JSON_VALUE finds an array or an object."""

    sqlstate = "2203F"


class ZoneOffsetError(SqlError):
    """An offset from UTC has more than 15 hours, or more than 59 minutes or seconds."""

    sqlstate = "22009"


class IntervalOverflowError(SqlError):
    """A field in the text of an interval is too large."""

    sqlstate = "22015"


class FrameOffsetError(SqlError):
    """The offset of PRECEDING or FOLLOWING is negative or NaN."""

    sqlstate = "22013"


class NtileError(SqlError):
    """The argument of ntile is not positive."""

    sqlstate = "22014"


class NthValueError(SqlError):
    """The place that nth_value takes is not positive."""

    sqlstate = "22016"
