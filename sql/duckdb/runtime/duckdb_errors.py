"""Translates DuckDB's errors into SQL errors, with PostgreSQL's messages where it has them.

Invariants:
- An error about the user's data or query becomes a SqlError.
- An error that shows a bug of dsdb (invalid text, an unknown name, an internal error of DuckDB) becomes an DuckdbFaultError.
"""

import json
import re
from collections.abc import Callable

import duckdb

from dsdb.sql import errors
from dsdb.sql.errors import FrameOffsetError, NtileError
from dsdb.sql.resources.memory_budget import MORE_MEMORY
from dsdb.sql.resources.temporary_files import full_disk, temporary_file_error
from dsdb.sql.types.builtin.numeric import NanError, too_many_digits


class DuckdbFaultError(Exception):
    """DuckDB rejected the text that the binder produced, or had an internal error.  This is a bug; the message has the text."""


_TYPE_NAMES = {
    "BOOL": "boolean",
    "INT8": "smallint",
    "INT16": "smallint",
    "INT32": "integer",
    "INT64": "bigint",
    "INT128": "bigint",
    "FLOAT": "real",
    "DOUBLE": "double precision",
    "UUID": "uuid",
    "DATE": "date",
    "TIME": "time",
    "TIMESTAMP": "timestamp",
    "INTERVAL": "interval",
    "VARCHAR": "text",
}
_NUMBER = re.compile(r"\s*[+-]?\d+(\.\d*)?(e[+-]?\d+)?\s*")


def _type_name(duckdb_name: str) -> str:
    base = duckdb_name.partition("(")[0]
    return "numeric" if base == "DECIMAL" else _TYPE_NAMES.get(base, duckdb_name.lower())


def _of_text(found: re.Match[str]) -> errors.SqlError:
    text, name = found["text"], _type_name(found["type"])
    if name in ("smallint", "integer", "bigint") and _NUMBER.fullmatch(text) and "." not in text:
        return errors.NumericOutOfRangeError(f'value "{text}" is out of range for type {name}')
    if name == "numeric" and text.lower().lstrip("-") in ("inf", "infinity"):
        return errors.NumericOutOfRangeError("cannot convert infinity to numeric")
    if name == "numeric" and text.lower().lstrip("-") == "nan":
        return NanError()
    if name == "numeric" and _NUMBER.fullmatch(text):
        return errors.NumericOutOfRangeError("numeric field overflow")
    return errors.InvalidTextError(f'invalid input syntax for type {name}: "{text}"')


def _of_datetime(found: re.Match[str]) -> errors.SqlError:
    if found["problem"].startswith("out of range"):
        return errors.DatetimeOverflowError(f'date/time field value out of range: "{found["text"]}"')
    return errors.InvalidDatetimeError(f'invalid input syntax for type {found["type"]}: "{found["text"]}"')


def _of_own(found: re.Match[str]) -> errors.SqlError:
    # Looked up only now, because modules that define errors may be imported later than this one.
    by_sqlstate = {known.sqlstate: known for known in errors.SqlError.__subclasses__()}
    message, detail, hint = (found["message"], None, None) if found["fields"] is None else json.loads(found["fields"])
    error = by_sqlstate.get(found["sqlstate"], errors.SqlError)(message, detail=detail, hint=hint)
    error.sqlstate = found["sqlstate"]
    return error


_FROM_PYTHON = r"(?s)^(?:Python exception occurred while executing the UDF: \w+: )?"
"""DuckDB's prefix for an error of a Python UDF."""
_Make = Callable[["re.Match[str]"], errors.SqlError]

_RULES: tuple[tuple[re.Pattern[str], _Make], ...] = tuple(
    (re.compile(pattern), make)
    for pattern, make in (
        # Errors that the binder makes DuckDB raise: error('[22003] …').  A UDF gives a JSON list of message, detail and hint.
        (_FROM_PYTHON + r"\[(?P<sqlstate>[0-9A-Z]{5})\](?: (?P<message>.*)|(?P<fields>\[[^\n]*\]))", _of_own),
        (r"^Max expression depth limit", lambda _: errors.StatementTooComplexError("the statement is nested too deeply")),
        (r"Division by zero", lambda _: errors.DivisionByZeroError("division by zero")),
        (
            r"More than one row returned by a subquery",
            lambda _: errors.CardinalityViolationError("more than one row returned by a subquery used as an expression"),
        ),
        (r"(?s)Could not convert string ['\"](?P<text>.*)['\"] to (?P<type>[A-Z0-9(),]+)", _of_text),
        (
            r"Type \w+(\(.*\))? with value \S+ can't be cast .* out of range for the destination type (?P<type>\w+)",
            lambda found: errors.NumericOutOfRangeError(f"{_type_name(found['type'])} out of range"),
        ),
        (r"^(Overflow in|Could not cast value|Casting value) .*(DECIMAL ?\(38|HUGEINT|INT128)", lambda _: too_many_digits()),
        (r"Could not cast value \S+ to DECIMAL", lambda _: errors.NumericOutOfRangeError("numeric field overflow")),
        (
            r"(Overflow|Underflow) in \w+ of (?P<type>\w+)",
            lambda found: errors.NumericOutOfRangeError(f"{_type_name(found['type'])} out of range"),
        ),
        (r"(?s)invalid (?P<type>date|time|timestamp) field format: \"(?P<text>.*?)\"(?P<problem>)", _of_datetime),
        (r"(?s)(?P<type>date|time|timestamp) field value (?P<problem>out of range): \"(?P<text>.*?)\"", _of_datetime),
        (r"(?i)(date|timestamp|time|epoch|interval).*out of range", lambda _: errors.DatetimeOverflowError("date/time value out of range")),
        (r"(?i)extract specifier .* not recognized", lambda found: errors.InvalidParameterError(found.string)),
        (r"cannot take logarithm", lambda found: errors.LogarithmError(found.string)),
        (r"(?i)is undefined outside", lambda _: errors.NumericOutOfRangeError("input is out of range")),
        (r"PERCENTILEs can only take", lambda _: errors.NumericOutOfRangeError("percentile value is not between 0 and 1")),
        (r"cannot take square root", lambda found: errors.PowerError(found.string)),
        (r"(?i)like pattern must not end with (?P<what>escape character)", lambda found: errors.InvalidEscapeError(found[0])),
        (r"Casting value .* to type DECIMAL.* failed", lambda _: errors.NumericOutOfRangeError("numeric field overflow")),
        (
            r"Failed to cast decimal value \S+ to type (?P<type>\w+)",
            lambda found: errors.NumericOutOfRangeError(f"{_type_name(found['type'])} out of range"),
        ),
        (r"Argument for ntile", lambda _: NtileError("argument of ntile must be greater than zero")),
        (
            r"Invalid RANGE \w+ value|Window \w+ \w+ expression cannot be negative",
            lambda _: FrameOffsetError("invalid preceding or following size in window function"),
        ),
        (r"interval cannot be 0", lambda _: errors.InvalidParameterError("step size cannot equal zero")),
        (r"LIMIT/OFFSET cannot be negative", lambda _: errors.InvalidLimitError("LIMIT and OFFSET must not be negative")),
        (
            r"missing \)|missing \]|no argument for repetition|invalid escape sequence|invalid perl operator|bad repetition",
            lambda found: errors.InvalidRegularExpressionError(f"invalid regular expression: {found.string}"),
        ),
    )
)
"""Patterns of messages, without DuckDB's prefix.  The first that matches decides."""

_CLASSES: tuple[tuple[type[Exception], type[errors.SqlError]], ...] = (
    (duckdb.OutOfMemoryException, errors.OutOfMemoryError),
    (duckdb.OutOfRangeException, errors.NumericOutOfRangeError),
    (duckdb.ConversionException, errors.InvalidTextError),
    (duckdb.InvalidInputException, errors.InvalidParameterError),
    (duckdb.BinderException, errors.FeatureNotSupportedError),
    (duckdb.NotImplementedException, errors.FeatureNotSupportedError),
    (duckdb.SyntaxException, errors.InvalidParameterError),
)
"""SQL errors by DuckDB's class, for other messages.

BinderException: queries that DuckDB cannot plan, as some correlated sub-queries.
"""


_KINDS: dict[str, type[duckdb.Error]] = {
    "Binder Error": duckdb.BinderException,
    "Conversion Error": duckdb.ConversionException,
    "FATAL Error": duckdb.FatalException,
    "INTERNAL Error": duckdb.InternalException,
    "INTERRUPT Error": duckdb.InterruptException,
    "IO Error": duckdb.IOException,
    "Invalid Input Error": duckdb.InvalidInputException,
    "Not implemented Error": duckdb.NotImplementedException,
    "Out of Memory Error": duckdb.OutOfMemoryException,
    "Out of Range Error": duckdb.OutOfRangeException,
}


def streamed_error(error: OSError) -> duckdb.Error:
    """Return DuckDB's error for a failure of a result stream.  Arrow passes on only its text."""
    text = str(error)
    return _KINDS.get(text.partition(": ")[0], duckdb.Error)(text)


def sql_error(error: duckdb.Error, sql: str) -> Exception:
    """Return the exception to raise for an error of DuckDB.  sql: the query."""
    first_line = str(error).split("\n", 1)[0]
    message = first_line.partition(": ")[2] or first_line
    if isinstance(error, duckdb.InterruptException):
        return errors.QueryCanceledError("canceling statement due to user request")
    if isinstance(error, duckdb.OutOfMemoryException):
        if "max_temp_directory_size" in str(error):
            return temporary_file_error("for the rows of a query", full_disk())
        return errors.OutOfMemoryError("the query needs more memory than its node allows", hint=MORE_MEMORY)
    if isinstance(error, duckdb.IOException):
        return temporary_file_error("for the rows of a query", error)
    for pattern, make in _RULES:
        found = pattern.search(str(error).partition(": ")[2] or str(error))
        if found is not None:
            return make(found)
    if message.startswith("Python exception"):
        return DuckdbFaultError(f"{message}; in: {sql}")
    for duckdb_class, sql_class in _CLASSES:
        if isinstance(error, duckdb_class):
            return sql_class(message)
    return DuckdbFaultError(f"{message}; in: {sql}")
