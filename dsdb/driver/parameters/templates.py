"""Template strings as statements, with psycopg's formats.

    {value}  {value:s}  {value:b}  {value:t}      a parameter, which may be a table      $1
    {name:i}                                      a quoted name                          "Order"
    {value:l}                                     a literal                              'it''s'   '2025-03-01'::DATE
    {template:q}                                  the parts of another template

Invariants:
- A value becomes text only with `i` or `l`, and then never joins the words, quotes or comments around it.
- The template's own text stays as it is: `%`, `:name` and the operator `?` mean what they do in a statement without parameters.
"""

import decimal
import itertools
import math
import re
from collections.abc import Iterator
from string.templatelib import Interpolation, Template
from typing import Any, NamedTuple

from dsdb.driver.adapt import dump_parameters, plain_value
from dsdb.driver.ingest import quoted
from dsdb.driver.tables import is_table
from dsdb.errors import DataError, ProgrammingError, translating_sql_errors
from dsdb.protocol.datums import parameter_datums, parameter_types
from dsdb.protocol.errors import ProtocolError
from dsdb.sql.text.names import quoted_text
from dsdb.sql.text.scanner import Kind, masked, parts_of
from dsdb.sql.types.sql_type import TEXT, UNKNOWN
from dsdb.sql.types.text_format import format_text

_PARAMETER_FORMATS = ("", "s", "b", "t")
"""psycopg's choice between binary and text values makes no difference in dsdb's protocol."""
_NUMBERED = re.compile(r"(?<![\w$])\$\d+")
_APART_BEFORE, _APART_AFTER = " \t\n([,", " \t\n)],;:"
"""Characters that cannot join the text of an interpolation.  Any other gets a blank, as `-` does before `-1`."""


class _Place(NamedTuple):
    """The span of an interpolation in the statement."""

    start: int
    end: int
    item: Interpolation[Any]


def statement_of(template: object, parameters: object = None) -> tuple[str, list[Any]]:
    """Return the text of a template, with `$1`, `$2`, …, and the values of these.  Raises ProgrammingError, DataError."""
    items = _flattened(_checked(template))
    if parameters is not None and not (isinstance(parameters, list | tuple | dict) and not parameters):
        raise ProgrammingError("a template string takes no separate parameters", hint="Put each value into the template, as in {value}.")
    text, values, places = "", list[Any](), list[_Place]()
    for item in items:
        if isinstance(item, str):
            if places and places[-1].end == len(text) and not _is_apart(item[0], _APART_AFTER, places[-1].item):
                text += " "
            text += item
            continue
        if text and not _is_apart(text[-1], _APART_BEFORE, item):
            text += " "
        start = len(text)
        text += _text_of(item, values)
        places.append(_Place(start, len(text), item))
    _check_unquoted(text, places)
    if values:
        _check_no_numbers(text, places)
    return text, values


def not_for_many(template: object) -> ProgrammingError:
    """Return the error for a statement of `executemany` that is no str."""
    _checked(template)
    return ProgrammingError("executemany takes no template string", hint="Give a plain string with ? for the values of each row.")


def _checked(template: object) -> Template:
    if not isinstance(template, Template):
        raise ProgrammingError(f"the statement is given as {type(template).__name__}", hint="Give a str or a template string.")
    return template


def _flattened(template: Template) -> Iterator[str | Interpolation[Any]]:
    """Yield the texts, of which none is empty, and the interpolations of a template and of those within it."""
    for item in template:
        if isinstance(item, str):
            yield item
        elif item.conversion:
            raise _refused(item, "has a conversion", "Convert the value within the braces, as in {str(value)}.")
        elif isinstance(item.value, Template):
            if item.format_spec != "q":
                raise _refused(item, "is a template string", f"Write {{{item.expression}:q}} to make it a part of the statement.")
            yield from _flattened(item.value)
        else:
            yield item


def _is_apart(character: str, apart: str, item: Interpolation[Any]) -> bool:
    return character in apart or (character == "." and item.format_spec == "i")


def _text_of(item: Interpolation[Any], values: list[Any]) -> str:
    """Return the SQL text of an interpolation.  If it is a parameter, append its value."""
    if item.format_spec in _PARAMETER_FORMATS:
        values.append(item.value)
        return f"${len(values)}"
    match item.format_spec, plain_value(item.value):
        case "i" | "l", value if is_table(value):
            raise _refused(item, "is a table", f"Write {{{item.expression}}} without a format.")
        case "i", str(name) if name and "\0" not in name:
            return quoted(name)
        case "i", _:
            raise _refused(item, "is not a name", "Give a str that is not empty and has no NUL character.")
        case "l", value:
            return _literal(value)
        case "q", _:
            raise _refused(item, "is not a template string", 'Write the part as t"…", or use the format i for a name.')
    raise _refused(item, "has an unknown format", "Use no format for a parameter, i for a name, l for a literal or q for a template.")


def _literal(value: Any) -> str:
    """Return a plain value as a literal.  Numbers and texts have no cast, because SET and options take none."""
    if value is None:
        return "NULL"
    numbers, dumped = dump_parameters([value])
    if isinstance(value, int):
        return str(dumped[0])
    if (isinstance(value, float) and math.isfinite(value)) or (isinstance(value, decimal.Decimal) and value.is_finite()):
        return str(value)
    [type_] = parameter_types(numbers)
    if type_ == UNKNOWN:
        return _string(dumped[0])
    try:
        with translating_sql_errors():
            text = format_text(parameter_datums([type_], _as_received(dumped))[0], type_)
    except ProtocolError as error:
        raise DataError(str(error)) from None
    # Like a parameter, a list of texts takes the type that the statement needs.
    return _string(text) if type_.element == TEXT else f"{_string(text)}::{type_}"


def _as_received(value: Any) -> Any:
    """Return a wire value as a node would decode it: with lists for tuples."""
    return [_as_received(item) for item in value] if isinstance(value, list | tuple) else value


def _string(text: str) -> str:
    """Quote a text so that it means the same with and without standard_conforming_strings."""
    if "\\" not in text:
        return quoted_text(text)
    # DuckDB's dialect has no E'…'.  The tag's last `$` is left out of the search, because the closing tag would supply it.
    tag = next(f"$v{number}$" for number in itertools.count() if f"$v{number}" not in text)
    return f"{tag}{text}{tag}"


def _check_unquoted(text: str, places: list[_Place]) -> None:
    """Refuse an interpolation in quotes or a comment.  A parameter would be lost there, and a literal could end them."""
    parts = parts_of(text)
    part = next(parts, None)
    for start, end, item in places:
        while part is not None and part.end <= start:
            part = next(parts, None)
        if part is None or part.start >= end or (start <= part.start and part.end <= end):
            continue
        if part.kind is Kind.COMMENT:
            raise _refused(item, "is in a comment", "Remove it from the comment.")
        raise _refused(item, "is within quotes", "Put the whole text into one value, and write that without quotes.")


def _check_no_numbers(text: str, places: list[_Place]) -> None:
    """Refuse a `$1` in the template's own text, which would take the value of an interpolation."""
    starts = {place.start for place in places}
    for found in _NUMBERED.finditer(masked(text)):
        if found.start() not in starts:
            message = f"the template string has the placeholder {found[0]}"
            raise ProgrammingError(message, sqlstate="42P02", hint="Put the value in its place, as in {value}.")


def _refused(item: Interpolation[Any], reason: str, hint: str) -> ProgrammingError:
    conversion, spec = f"!{item.conversion}" if item.conversion else "", f":{item.format_spec}" if item.format_spec else ""
    return ProgrammingError(f"{{{item.expression}{conversion}{spec}}} in the template string {reason}", hint=hint)
