"""The functions behind pg_input_is_valid and pg_input_error_info, which try to read a text as a built-in type.

dsdb_is_schedule does the same for a schedule of pg_cron.
"""

from collections.abc import Callable
from functools import lru_cache
from typing import Any

from dsdb.large_imports import deferrable_imports
from dsdb.sql.errors import FeatureNotSupportedError, SqlError, UndefinedObjectError
from dsdb.sql.functions.formats import define_formatted, text_parser
from dsdb.sql.functions.json.path_parser import parse_path
from dsdb.sql.functions.registry import define
from dsdb.sql.functions.rows.general import define_of_rows
from dsdb.sql.types.sql_type import SqlType
from dsdb.sql.types.times.clock import read_by_clock
from dsdb.sql.types.times.time_zone import UTC

with deferrable_imports():
    from dsdb.sql.text.cron import is_job_schedule

ERROR_FIELDS = ("message", "detail", "hint", "sql_error_code")
JSON_PATH = "jsonpath"
"""Another name of TEXT, whose texts would all be valid."""
_PARSERS_MAX = 64
"""Each row may name another type."""


def readable_type(type_: SqlType) -> SqlType:
    """Return a type if its texts can be read without the catalogue.  Raises FeatureNotSupportedError."""
    if type_ != type_.shown or type_.definition.entry.name.startswith("reg"):
        raise FeatureNotSupportedError(
            f"checking the input of type {type_} is not supported", hint="Use to_regclass() or a function like it."
        )
    return type_


def _checking(given: SqlType, _: SqlType) -> Callable[[Any], Any]:
    """Return the function of (a text, the name of its type or '', a NULL of its type) that gives the error, or a row of NULLs."""
    from dsdb.sql.parse.type_names import built_in_type  # it loads sqlglot, which clients do not need

    assert given.fields is not None, given
    known = given.fields.types[2]

    @lru_cache(_PARSERS_MAX)
    def parser(name: str) -> Callable[[str], object]:
        if name == JSON_PATH:
            return parse_path
        try:
            return text_parser(readable_type(built_in_type(name)) if name else known)
        except UndefinedObjectError as error:
            error.hint = "The name of a user's type must be a constant here."
            raise

    def check(row: Any) -> tuple[str | None, ...] | None:
        if row[0] is None or row[1] is None:
            return None
        parse = parser(row[1])
        try:
            read_by_clock(0, UTC, parse, row[0])  # any time tells whether a text such as 'today' is valid
        except SqlError as error:
            if error.sqlstate.startswith(("22", "42601")):
                return error.message, error.detail, error.hint, error.sqlstate
            raise
        return (None,) * len(ERROR_FIELDS)

    return check


def _is_schedule(text: str) -> bool:
    return is_job_schedule(text)


define_formatted("INPUT_ERROR", _checking)
define_of_rows("INPUT_IS_VALID(each) -> bool", lambda *_: lambda error: error[0] is None)
define("dsdb_is_schedule(text) -> bool", duckdb="{udf}", evaluate=_is_schedule, since=6)
