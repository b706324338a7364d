"""Reads rows from JSON, as json_populate_record does: an object gives the fields by their names, and a string is a text to parse."""

from collections.abc import Callable
from typing import Any, TypeAlias

from dsdb.sql.errors import InvalidParameterError, InvalidTextError
from dsdb.sql.functions.json.access import as_text, elements, members
from dsdb.sql.text.characters import BLANKS
from dsdb.sql.types.array_format import check_dimensions
from dsdb.sql.types.builtin.arrays import has_list_items
from dsdb.sql.types.sql_type import SqlType
from dsdb.storage.arrays import Array, from_nested, map_items
from dsdb.storage.datum import Datum, Kind

Reader: TypeAlias = Callable[[str, Any], Datum]
"""(JSON text, the row whose fields stay if an object lacks them, or None) → value."""


def json_reader(type_: SqlType, parser: Callable[[SqlType], Callable[[str], Datum]], *, has_json_texts: bool = False) -> Reader:
    """Return the function that reads values of a type.  It raises InvalidParameterError, and the errors of texts.

    parser: gives the function for the texts of a type.  has_json_texts: a string for a JSON field is that field's text, as in files.
    """
    parse, fields = parser(type_), type_.fields
    parts = (type_.element,) if type_.element is not None else () if fields is None else fields.types
    readers = [json_reader(part, parser, has_json_texts=has_json_texts) for part in parts]

    def read(text: str, base: Any) -> Datum:
        plain, is_string = as_text(text), text.lstrip(BLANKS).startswith('"')
        if plain is None:
            return None
        if has_json_texts and type_.kind is Kind.UUID:
            # Arrow has a UUID as 16 bytes.
            return parse(plain.removeprefix("\\x"))
        if is_string or not (fields is not None or type_.is_array):
            return parse(text if type_.is_json and not has_json_texts else plain)
        if fields is None:
            return map_items(lambda item: readers[0](item, None), _items(text, type_, has_json_texts))
        found, olds = object_members(text, "populate_composite"), base or (None,) * len(readers)
        return tuple([old if name not in found else each(found[name], old) for name, each, old in zip(fields.names, readers, olds)])

    return read


def object_members(text: str, caller: str) -> dict[str, str]:
    """Return the members of a JSON object.  Raises InvalidParameterError for other values."""
    found = members(text)
    if found is None:
        raise InvalidParameterError(f"cannot call {caller} on {'a scalar' if elements(text) is None else 'an array'}")
    return found


def _items(text: str, type_: SqlType, has_json_texts: bool) -> Array:
    """Return the array of the JSON texts of the items.  As in PostgreSQL, the first item tells the number of dimensions."""
    items = elements(text)
    if items is None:
        raise InvalidTextError("expected JSON array")
    if not items or not items[0].startswith("[") or (has_json_texts and has_list_items(type_)):
        return tuple(items)
    depth = text[: len(text) - len(text.lstrip("[ \t\n\r"))].count("[")
    check_dimensions(depth)
    try:
        return from_nested(_lists(text, depth))
    except ValueError:
        raise InvalidTextError(
            "malformed JSON array", detail="Multidimensional arrays must have sub-arrays with matching dimensions."
        ) from None


def _lists(text: str, depth: int) -> list[Any]:
    items = elements(text)
    if items is None:
        raise InvalidTextError("expected JSON array")
    return items if depth == 1 else [_lists(item, depth - 1) for item in items]
