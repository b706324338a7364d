"""Registers the parts of SQL/JSON's constructors and of IS JSON, and the aggregates that leave out NULLs or refuse equal keys.

The binder gives the items of an array or object as one text (`dsdb.sql.bind.scalars.json_constructors`).  Its marks are control
characters, which JSON never has unescaped:

    ITEM "a" VALUE 1 ITEM "b" VALUE       {"a" : 1}       an absent member has no value, but its key counts as used
"""

import json
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from dsdb.sql.errors import DuplicateJsonKeyError, InvalidTextError
from dsdb.sql.functions import folds
from dsdb.sql.functions.json.building import distinct_pieces
from dsdb.sql.functions.python_udfs import define_udf
from dsdb.sql.functions.registry import FunctionKind, define, type_of_code
from dsdb.sql.text.characters import BLANKS
from dsdb.sql.types.duckdb_operands import PrintedCall
from dsdb.sql.types.json_nesting import decoded
from dsdb.sql.types.json_text import normalised, parse_json, within_depth
from dsdb.sql.types.sql_type import TEXT

ITEM, VALUE = "\x01", "\x02"
_KINDS = {"[": "ARRAY", "{": "OBJECT"}


def _duplicate(key: str) -> DuplicateJsonKeyError:
    return DuplicateJsonKeyError(f"duplicate JSON object key value: {key}")


def _check_keys(keys: Sequence[str]) -> None:
    seen: set[str] = set()
    for key in keys:
        if key in seen:
            raise _duplicate(key)
        seen.add(key)


def _members(text: str, is_unique: bool) -> str:
    pairs = [item.split(VALUE) for item in text.split(ITEM)[1:]]
    if is_unique:
        _check_keys([key for key, _ in pairs])
    return ", ".join([f"{key} : {value}" for key, value in pairs if value])


def _with_unique_keys(text: str) -> str:
    """Return a valid JSON text.  Raises DuplicateJsonKeyError if an object in it has a key twice."""

    def check(pairs: list[tuple[str, Any]]) -> None:
        _check_keys([json.dumps(key) for key, _ in pairs])

    decoded(json.JSONDecoder(object_pairs_hook=check, parse_int=len, parse_float=len).decode, text, check)
    return text


def _is_json(text: str, kind: str, is_unique: bool) -> bool:
    try:
        parse_json(text)
        if is_unique:
            _with_unique_keys(text)
    except InvalidTextError, DuplicateJsonKeyError:
        return False
    return kind in ("", _KINDS.get(text.lstrip(BLANKS)[0], "SCALAR"))


def _define_aggregate(name: str, code: str, enclose: Callable[[str], str]) -> None:
    """Register an aggregate that joins its pieces, none of which is NULL, and makes JSON of the whole."""

    def finish(text: str) -> str:
        return within_depth(enclose(text)) if code == "json" else normalised(enclose(text))

    def fold(rows: Sequence[Sequence[Any]]) -> str | None:
        return finish("".join([row[0] for row in rows])) if rows else None

    udf = define_udf(name, [TEXT], type_of_code(code), finish)
    duckdb = udf + "(string_agg({0}, ''{o}){c})"
    define(f"{name}(text) -> {code} since=4", duckdb=duckdb, fold=folds.plain(fold), kind=FunctionKind.AGGREGATE, strict=False)

    def of_distinct(call: PrintedCall) -> str:
        return f"{udf}({distinct_pieces(call)})"

    since = 6 if "object" in name else 4
    define(f"{name}(text, text, each, text) -> {code} since={since}", duckdb=of_distinct, kind=FunctionKind.AGGREGATE, strict=False)


def _gathered_array(text: str) -> str:
    """Return the array of pieces that each begin with their separator."""
    return "[" + text.removeprefix(", ").removeprefix("\n ") + "]"


def _gathered_object(is_unique: bool, text: str) -> str:
    return f"{{ {_members(text, is_unique)} }}"


define("JSON_MEMBERS(text, bool) -> text since=4", duckdb="{udf}", evaluate=lambda *given: f"{{{_members(*given)}}}")
define("JSON_UNIQUE(json) -> json since=4", duckdb="{udf}", evaluate=_with_unique_keys)
define("JSON_TEST(text, text, bool) -> bool since=4", duckdb="{udf}", evaluate=_is_json)
for _code in ("json", "jsonb"):
    _define_aggregate(f"{_code}_agg_strict", _code, _gathered_array)
    for _suffix in ("strict", "unique", "unique_strict"):
        _define_aggregate(f"{_code}_object_agg_{_suffix}", _code, partial(_gathered_object, "unique" in _suffix))
