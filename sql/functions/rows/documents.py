"""Converts rows of any type to and from JSON and hstore.  Their fields are read and written as texts, in the session's formats."""

from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, nullcontext
from functools import lru_cache
from typing import Any

from dsdb.large_imports import deferrable_imports
from dsdb.sql.errors import InvalidParameterError, SqlError
from dsdb.sql.functions.formats import define_formatted, in_iso_style, text_parser, text_printer
from dsdb.sql.functions.json.access import elements, members
from dsdb.sql.functions.json.building import PIECES, as_jsonb, json_array, jsonb_number
from dsdb.sql.types.builtin.hstore import from_items, pairs_of
from dsdb.sql.types.json_text import key_order, normalised, quoted
from dsdb.sql.types.record_format import row_function
from dsdb.sql.types.sql_type import RowFields, SqlType, TypeName

with deferrable_imports():
    from dsdb.sql.functions.json.to_rows import json_reader, object_members

RECORD_TEST = "jsonb_populate_record_valid"
JSON_TIME_TYPES = (TypeName.DATE, TypeName.TIMESTAMP, TypeName.TIMESTAMPTZ)
_TEMPLATES_MAX = 256


def _json_writer(type_: SqlType) -> Callable[[Any], str]:
    """Return the function that writes the JSON text of a value that is not NULL."""
    if type_.is_row:
        return row_function(type_, _json_writer, _json_object)
    if type_.element is not None:
        write = _json_writer(type_.element)
        return lambda items: json_array(items, write)
    if type_.name is TypeName.BOOL:
        return lambda value: "true" if value else "false"
    return _scalar_writer(type_, PIECES[piece_function(type_)])


def _jsonb_writer(type_: SqlType) -> Callable[[Any], str]:
    """Do the same for the text of JSONB.  Only arrays and values with members of their own are parsed again."""
    if type_.is_row:
        return row_function(type_, _jsonb_writer, _jsonb_object)
    if not type_.is_array and piece_function(type_) == "JSON_NUMBER":
        return _scalar_writer(type_, jsonb_number)
    write = _json_writer(type_)
    return write if has_jsonb_piece(type_) else lambda value: normalised(write(value))


def _jsonb_of_rows(type_: SqlType, _: SqlType) -> Callable[[Any], str]:
    write = _jsonb_writer(type_)
    return lambda value: as_jsonb(write(value))


def _scalar_writer(type_: SqlType, piece: Callable[[str], str]) -> Callable[[Any], str]:
    with in_json_style(type_):
        text_of = text_printer(type_)
    return text_of if piece is str else lambda value: piece(text_of(value))


def _json_object(fields: RowFields, pieces: Sequence[str | None]) -> str:
    return _template(fields.names, False).format(*[piece or "null" for piece in pieces])


def _jsonb_object(fields: RowFields, pieces: Sequence[str | None]) -> str:
    return _template(fields.names, True).format(*[piece or "null" for piece in pieces])


@lru_cache(_TEMPLATES_MAX)
def _template(names: tuple[str, ...], is_jsonb: bool) -> str:
    """Return the format string of an object, which takes the value for each name."""
    keys = [quoted(name).replace("{", "{{").replace("}", "}}") for name in names]
    if is_jsonb:
        return "{{" + ", ".join([f"{keys[at]}: {{{at}}}" for at in jsonb_order(names)]) + "}}"
    return "{{" + ",".join([f"{key}:{{}}" for key in keys]) + "}}"


def jsonb_order(keys: Sequence[str]) -> list[int]:
    """Return the places of the keys that JSONB keeps, in its order."""
    places = {key: at for at, key in enumerate(keys)}
    return [places[key] for key in sorted(places, key=key_order)]


def has_jsonb_piece(type_: SqlType) -> bool:
    """Tell whether the JSON text of each value of a type, which is no row, is also its JSONB text."""
    return not type_.is_array and type_.name is not TypeName.JSON and piece_function(type_) in ("", "JSON_STRING", "JSON_TIME")


def in_json_style(type_: SqlType) -> AbstractContextManager[None]:
    """Work with the DateStyle in which JSON has the values of a type."""
    return in_iso_style() if type_.has_date else nullcontext()


def piece_function(type_: SqlType) -> str:
    """Return the function that makes JSON of a value's text, or an empty text if it is JSON already."""
    if type_ != type_.shown or type_.name is TypeName.OID:
        return "JSON_STRING"
    if type_.name is TypeName.HSTORE:
        return "JSON_PAIRS"
    if type_.is_json or type_.is_integer or type_.name is TypeName.BOOL:
        return ""
    return "JSON_NUMBER" if type_.is_numeric else "JSON_TIME" if type_.name in JSON_TIME_TYPES else "JSON_STRING"


def _rows_of_json(_: SqlType, result: SqlType) -> Callable[[Any], Any]:
    """Return the function of (a row with the defaults of the fields, the JSON, the name of the call)."""
    read = json_reader(result.element or result, text_parser)

    def one(given: Any) -> Any:
        base, text, name = given
        if text is None:
            return base
        try:
            object_members(text, "populate_composite")
            return read(text, base)
        except SqlError as error:
            if name != RECORD_TEST or not error.sqlstate.startswith(("22", "42601")):
                raise
            return None

    def several(given: Any) -> Any:
        base, text, name = given
        items = [] if text is None else elements(text)
        if items is None:
            raise InvalidParameterError(f"cannot call {name} on {'a scalar' if members(text) is None else 'an object'}")
        if not all(item.startswith("{") for item in items):
            raise InvalidParameterError(f"argument of {name} must be an array of objects")
        return tuple([read(item, base) for item in items])

    return several if result.is_array else one


def _hstore_of_row(outer: SqlType, _: SqlType) -> Callable[[Any], str | None]:
    assert outer.fields is not None, outer
    [type_] = outer.fields.types
    write = row_function(type_, text_printer, lambda fields, texts: from_items(zip(fields.names, texts)))
    of_null = None if type_.fields is None else write([None] * len(type_.fields.names))
    return lambda given: of_null if given[0] is None else write(given[0])


def _row_of_hstore(_: SqlType, result: SqlType) -> Callable[[Any], Any]:
    assert result.fields is not None, result
    readers = list(zip(result.fields.names, map(text_parser, result.fields.types)))

    def populate(given: Any) -> Any:
        row, value = given
        if value is None:
            return row
        pairs, items = pairs_of(value), list(row or [None] * len(readers))
        for at, (name, read) in enumerate(readers):
            if name in pairs:
                items[at] = None if (text := pairs[name]) is None else read(text)
        return tuple(items)

    return populate


define_formatted("ROW_JSON", lambda type_, _: _json_writer(type_))
define_formatted("ROW_JSONB", _jsonb_of_rows, since=7)
define_formatted("ROWS_OF_JSON", _rows_of_json)
define_formatted("HSTORE_OF_ROW", _hstore_of_row)
define_formatted("ROW_OF_HSTORE", _row_of_hstore)
