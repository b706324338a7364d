"""Parses and formats the text form of all types, as Postgres does.

Invariants:
- `parse_text(format_text(x, t), t) == x` for every value x of type t (floats by value, decimals with their spelling).

Not here: the forms themselves (`builtin`), casts between types (`dsdb.sql.functions.casts`).
"""

from collections.abc import Callable
from typing import Any

from dsdb.sql.types.sql_type import DEFINITIONS, SqlType
from dsdb.sql.types.styles.formats import DEFAULT_FORMATS, Formats
from dsdb.storage.datum import Datum


def parse_text(text: str, type_: SqlType) -> Datum:
    """Parse the text form of a value.

    Raises: InvalidTextError, InvalidDatetimeError, NumericOutOfRangeError, StringTruncationError, DatetimeOverflowError,
    FeatureNotSupportedError (for values relative to now).
    """
    return DEFINITIONS[type_.name].parse(text, type_)


def text_reader(type_: SqlType, formats: Formats = DEFAULT_FORMATS) -> Callable[[str], Datum]:
    """Return the function that does what `parse_text` does, for one type and in a session's formats."""
    definition = DEFINITIONS[type_.name]
    parse, read = definition.parse, None if formats == DEFAULT_FORMATS else definition.reader_in(type_, formats)
    return read or (lambda text: parse(text, type_))


def format_text(value: Datum, type_: SqlType) -> str:
    """Format a value, which must not be None, as Postgres prints it."""
    return DEFINITIONS[type_.name].writer(type_)(value)


def text_writer(type_: SqlType, formats: Formats = DEFAULT_FORMATS) -> Callable[[Any], str]:
    """Return the function that does what `format_text` does, for one type and in a session's formats."""
    definition = DEFINITIONS[type_.name]
    return (None if formats == DEFAULT_FORMATS else definition.writer_in(type_, formats)) or definition.writer(type_)
