"""Converts arrays to texts, and splits texts into arrays."""

import json
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from dsdb.sql.functions.memory_limits import check_items, check_length
from dsdb.sql.functions.python_udfs import define_udf
from dsdb.sql.functions.registry import define
from dsdb.sql.functions.texts.regex import all_matches, regexp_match, regexp_split
from dsdb.sql.types.duckdb_operands import PrintedCall
from dsdb.sql.types.sql_type import DEFINITIONS, TEXT, VECTORS, SqlType, TypeName, array_of
from dsdb.sql.types.text_format import format_text, parse_text
from dsdb.storage.arrays import Array

Types = Sequence[SqlType]


def _item(type_: SqlType) -> SqlType:
    return type_ if type_.element is None else type_.element


def _to_string(types: Types, _: SqlType) -> Callable[..., str | None]:
    element = _item(types[0])

    def evaluate(items: Array | None, separator: str | None, null: str | None = None) -> str | None:
        if items is None or separator is None:
            return None
        texts = [null if item is None else format_text(item, element) for item in items]
        found = [text for text in texts if text is not None]
        check_length(sum(map(len, found)) + len(separator) * (len(found) - 1))
        return separator.join(found)

    return evaluate


def _split(text: str | None, separator: str | None, null: str | None = None) -> Array | None:
    if text is None:
        return None
    check_items(len(text) if separator is None else text.count(separator) if separator else 1)
    parts = list(text) if separator is None else [] if not text else text.split(separator) if separator else [text]
    return tuple([None if part == null else part for part in parts])


def _format(type_: SqlType, items: Array) -> str:
    return format_text(items, type_)


def _parse(type_: SqlType, text: str) -> Any:
    return parse_text(text, type_)


_ARRAYS: dict[TypeName, SqlType] = {
    name: array_of(SqlType(name)) for name, each in DEFINITIONS.items() if not each.is_generic or name in (TypeName.ENUM, TypeName.RECORD)
}
"""The type of arrays for each type of items, without a length or precision."""
_TO_STRING = {
    name: define_udf(f"array_to_string({type_},text,text)", [type_, TEXT, TEXT], TEXT, _to_string([type_], TEXT), strict=False)
    for name, type_ in _ARRAYS.items()
}
_TO_TEXT = {name: define_udf(f"{type_} to text", [type_], TEXT, partial(_format, type_)) for name, type_ in _ARRAYS.items()}
_FROM_TEXT = {name: define_udf(f"text to {type_}", [TEXT], type_, partial(_parse, type_)) for name, type_ in _ARRAYS.items()}


def duckdb_array_to_text(text: str, type_: SqlType) -> str:
    """Print the cast of an array to text."""
    if type_.name in VECTORS:
        return f"array_to_string({text}, ' ')"
    return f"{_TO_TEXT[_item(type_).name]}({_without_precision(text, type_)})"


def duckdb_text_to_array(text: str, element: SqlType, *, is_vector: bool) -> str:
    """Print the cast of a text to an array of a type without length or precision.  is_vector: it is written as `1 2`."""
    if is_vector:
        text = f"'{{' || regexp_replace(trim(regexp_replace({text}, '[[:space:]]+', ' ', 'g'), ' '), ' ', ',', 'g') || '}}'"
    return f"{_FROM_TEXT[element.name]}({text})"


def _without_precision(text: str, type_: SqlType) -> str:
    """Print an array so that the Python functions take it: they get decimals as text."""
    return f"CAST({text} AS VARCHAR[])" if _item(type_).name is TypeName.DECIMAL else text


def _duckdb_to_string(call: PrintedCall) -> str:
    items, separator, null = (*call.operands, "NULL")[:3]
    return f"{_TO_STRING[_item(call.types[0]).name]}({_without_precision(items, call.types[0])}, {separator}, {null})"


for _signature in ("array_to_string(anyarray, text) -> text", "array_to_string(anyarray, text, text) -> text"):
    define(_signature, duckdb=_duckdb_to_string, any_shape=None, evaluate=_to_string, typed=True, strict=False)
_SPLIT = define_udf("string_to_array(text,text,text)", [TEXT, TEXT, TEXT], array_of(TEXT), _split, strict=False)
define("string_to_array(text, text) -> text[]", duckdb=_SPLIT + "({0}, {1}, NULL)", is_udf=True, evaluate=_split, strict=False)
define("string_to_array(text, text, text) -> text[]", duckdb=_SPLIT + "({all})", is_udf=True, evaluate=_split, strict=False)


def _define_patterns_of_text() -> None:
    for name, evaluate in (("regexp_match", regexp_match), ("regexp_split_to_array", regexp_split)):
        for arguments in ([TEXT, TEXT], [TEXT, TEXT, TEXT]):
            shown = ", ".join(map(str, arguments))
            udf = define_udf(f"{name}({shown})", arguments, array_of(TEXT), evaluate)
            define(f"{name}({shown}) -> text[]", duckdb=udf + "({all})", is_udf=True, evaluate=evaluate)


_define_patterns_of_text()


def matches_text(text: str, pattern: str, letters: str = "") -> str:
    """Return the result of regexp_matches() as JSON."""
    return json.dumps(all_matches(text, pattern, letters), ensure_ascii=False, separators=(",", ":"))


for _arguments in ("text, text", "text, text, text"):
    define(f"ALL_MATCHES({_arguments}) -> text", duckdb="{udf}", evaluate=matches_text)  # a JSON array of arrays
