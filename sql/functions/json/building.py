"""Registers the parts of which functions that build JSON consist (`dsdb.sql.bind.scalars.json_building`).

Users cannot call the functions in capitals, because function names are folded to lower case.
"""

import re
from collections.abc import Callable, Sequence
from typing import Any

from dsdb.sql.errors import ArraySubscriptError, InvalidParameterError, NullNotAllowedError
from dsdb.sql.functions import folds
from dsdb.sql.functions.casts import CAST_UDFS
from dsdb.sql.functions.json import access
from dsdb.sql.functions.python_udfs import define_udf
from dsdb.sql.functions.registry import Fold, FoldMaker, FunctionKind, define, type_of_code
from dsdb.sql.functions.sort_keys import duckdb_first_of_keys, duckdb_sort_key
from dsdb.sql.text.characters import is_digits
from dsdb.sql.types.builtin.hstore import as_json
from dsdb.sql.types.duckdb_operands import PrintedCall, literal_of, once
from dsdb.sql.types.json_text import JSON_DEPTH_MAX, JSONB_DEPTH_MAX, normalised, quoted, within_depth
from dsdb.sql.types.sql_type import TEXT, SqlType, TypeName
from dsdb.storage.arrays import Array, lengths_of, nested, shaped_like

_NO_NUMBERS = "('NaN', 'Infinity', '-Infinity')"
OTHER_NULLS = " OTHER NULLS"
"""Follows ASC with NULLS FIRST, and DESC with NULLS LAST."""
_ZONE = re.compile(r"([+-][0-9]{2})$")
_STRUCTURE = re.compile(r'"[^"\\]*(?:\\.[^"\\]*)*"|[][{},]')
_QUOTED = define_udf("json string", [TEXT], TEXT, quoted)
_WITHIN_DEPTH = define_udf("json within depth", [TEXT], TEXT, within_depth)
_DUCKDB_WITHIN_DEPTH = f"(CASE WHEN strlen({{0}}) > {2 * JSON_DEPTH_MAX} THEN {_WITHIN_DEPTH}({{0}}) ELSE {{0}} END)"
_DUCKDB_STRING = f"(CASE WHEN regexp_matches({{0}}, '[\\x00-\\x1F\"\\\\]') THEN {_QUOTED}({{0}}) ELSE '\"' || {{0}} || '\"' END)"
_DUCKDB_AS_JSONB = f"""(CASE WHEN strlen({{0}}) <= {2 * JSONB_DEPTH_MAX} THEN {{0}}
    WHEN strlen({{0}}) - strlen(replace(replace({{0}}, '[', ''), '{{{{', '')) <= {JSONB_DEPTH_MAX} THEN {{0}}
    WHEN {{0}} IS NOT NULL THEN {CAST_UDFS[TypeName.TEXT, TypeName.JSONB]}({{0}}) END)"""
_JSONB_NUMBER = re.compile("(?:-?[1-9][0-9]{0,99}|0)(?:[.][0-9]{1,99})?|-0[.]0{0,99}[1-9][0-9]{0,99}")
"""Matches the usual numbers that JSONB prints as they are."""


def _number(text: str) -> str:
    return text if is_digits(text[-1]) else f'"{text}"'


def jsonb_number(text: str) -> str:
    """Return the JSONB text of a number's text.  Raises NumericOutOfRangeError."""
    return text if _JSONB_NUMBER.fullmatch(text) else normalised(_number(text))


def as_jsonb(text: str) -> str:
    """Return a text that has the form of JSONB already.  Raises StatementTooComplexError."""
    return within_depth(text, JSONB_DEPTH_MAX)


def _time(text: str) -> str:
    """Return the JSON string of a date or timestamp: with T between date and time, and minutes in the offset."""
    day, separator, clock = text.partition(" ")
    if separator and is_digits(clock[:1]):
        text = day + "T" + _ZONE.sub(r"\1:00", clock)
    return f'"{text}"'


PIECES: dict[str, Callable[[str], str]] = {"": str, "JSON_NUMBER": _number, "JSON_TIME": _time, "JSON_STRING": quoted}
PIECES["JSON_PAIRS"] = as_json


def json_array(array: Array, write: Callable[[Any], str]) -> str:
    """Return the JSON of an array, with one level for each dimension.  write: returns the JSON of an item."""
    pieces = shaped_like(array, ["null" if item is None else write(item) for item in array])
    return str(nested(pieces, lambda parts: f"[{','.join(parts)}]"))


def _items(texts: Array, piece: str) -> str:
    """Return the JSON array of an array, whose items were cast to text.  piece: the function that makes JSON of each."""
    return json_array(texts, PIECES[piece])


def _in_lines(text: str, is_wanted: bool) -> str:
    """Return the JSON text of a row or an array with a line for each of its own items."""
    depth = 0

    def replaced(match: re.Match[str]) -> str:
        nonlocal depth
        depth += {"[": 1, "{": 1, "]": -1, "}": -1}.get(match[0], 0)
        return ",\n " if match[0] == "," and depth == 1 else match[0]

    return _STRUCTURE.sub(replaced, text) if is_wanted else text


def _object(keys: Array, values: Array | None = None) -> str:
    """Return the JSON object of json_object(): of keys and values in turn, in pairs, or in two arrays."""
    lengths = lengths_of(keys)
    if len(lengths) > (2 if values is None else 1) or (values is not None and len(lengths_of(values)) != len(lengths)):
        raise ArraySubscriptError("wrong number of array subscripts")
    if values is None:
        if lengths[1:] not in ((), (2,)):
            raise ArraySubscriptError("array must have two columns")
        if len(keys) % 2:
            raise ArraySubscriptError("array must have even number of elements")
        keys, values = keys[::2], keys[1::2]
    if len(keys) != len(values):
        raise ArraySubscriptError("mismatched array dimensions")
    if None in keys:
        raise NullNotAllowedError("null value not allowed for object key")
    pairs = [f"{quoted(str(key))} : {'null' if value is None else quoted(value)}" for key, value in zip(keys, values)]
    return f"{{{', '.join(pairs)}}}"


def _key(text: str | None, place: int) -> str:
    """Return the JSON string of an object's key.  place: among the arguments of a call, 0 in an aggregate, -1 in a function of SQL/JSON."""
    if text is None and place < 0:
        raise NullNotAllowedError("null value not allowed for object key")
    if text is None:
        raise InvalidParameterError(f"argument {place} cannot be null" if place else "field name must not be null")
    return quoted(text)


_ARRAY_AGGREGATE = "('[' || string_agg({d}{0}, {1}{o}){c} || ']')"
_OBJECT_AGGREGATE = "('{{ ' || string_agg({0}, ', '{o}){c} || ' }}')"


def distinct_pieces(call: PrintedCall) -> str:
    """Print the joined pieces of distinct values.  Operands: a piece, the separator, the value, and 'ASC' or 'DESC' with OTHER_NULLS."""
    piece, separator, value, direction = call.operands
    words = literal_of(direction) or ""
    presence = f"'n': ({value}) IS NOT NULL, " if OTHER_NULLS in words else ""
    found = f"list(DISTINCT {{{presence}'k': {duckdb_sort_key(value, value.type)}, 'v': {piece}}}){call.clause}"
    ordered = f"{'list_reverse_sort' if 'DESC' in words else 'list_sort'}({found})"
    return f"array_to_string({duckdb_first_of_keys(ordered)}, {separator})"


def _distinct_aggregate(call: PrintedCall) -> str:
    return _of_type(f"('[' || {distinct_pieces(call)} || ']')", call.result)


def _distinct_object(call: PrintedCall) -> str:
    return _of_type(f"('{{ ' || {distinct_pieces(call)} || ' }}')", call.result)


def _of_type(text: str, result: SqlType) -> str:
    """Print a JSON text as a value of the result's type."""
    return (
        once(_DUCKDB_WITHIN_DEPTH.format, text) if result.name is TypeName.JSON else f"{CAST_UDFS[TypeName.TEXT, TypeName.JSONB]}({text})"
    )


def _enclosing(pattern: str, join: Fold) -> FoldMaker:
    """Return the maker of the fold that joins pieces, and puts them into the brackets of a pattern."""

    def make(_: Sequence[SqlType], result: SqlType) -> Fold:
        finish: Callable[[str], str] = within_depth if result.name is TypeName.JSON else normalised
        return lambda rows: finish(pattern % join(rows)) if rows else None

    return make


def _define_pieces() -> None:
    define("JSON_STRING(text) -> text", duckdb=_DUCKDB_STRING, calls_udf=True, evaluate=quoted)
    duckdb = f"(CASE WHEN {{0}} IN {_NO_NUMBERS} THEN '\"' || {{0}} || '\"' ELSE {{0}} END)"
    define("JSON_NUMBER(text) -> text", duckdb=duckdb, evaluate=_number)
    is_usual = f"regexp_full_match({{0}}, '{_JSONB_NUMBER.pattern.replace('{', '{{').replace('}', '}}')}')"
    duckdb = f"(CASE WHEN {is_usual} THEN {{0}} WHEN {{0}} IS NOT NULL THEN {{udf}} END)"
    define("JSONB_NUMBER(text) -> text since=7", duckdb=duckdb, evaluate=jsonb_number)
    define("JSON_TIME(text) -> text", duckdb="{udf}", evaluate=_time)
    define("JSON_PAIRS(text) -> text", duckdb="{udf}", evaluate=as_json)
    define("JSON_KEY(text, int4) -> text", duckdb="{udf}", evaluate=_key, strict=False, never_null=True)
    define("AS_JSON(text) -> json", duckdb=lambda call: _of_type(call.operands[0], call.result), evaluate=within_depth)
    define("AS_JSONB(text) -> jsonb since=7", duckdb=lambda call: once(_DUCKDB_AS_JSONB.format, *call.operands), evaluate=as_jsonb)
    define("JSON_ITEMS(text[], text) -> text", duckdb="{udf}", evaluate=_items)
    define("JSON_LINES(text, bool) -> text", duckdb="{udf}", evaluate=_in_lines)
    for more in ("", ", text[]"):
        define(f"json_object(text[]{more}) -> json", duckdb="{udf}", evaluate=_object)
        define(f"jsonb_object(text[]{more}) -> jsonb", duckdb="{udf}", evaluate=lambda *arrays: normalised(_object(*arrays)))
    for code in ("json", "jsonb"):
        define(f"JSON_STEP({code}, text) -> {code}", duckdb="{udf}", evaluate=access.step)
        define(f"JSON_AS_TEXT({code}) -> text", duckdb="{udf}", evaluate=access.as_text)


def _define_aggregates() -> None:
    of_items, of_members = _enclosing("[%s]", folds.joined), _enclosing("{ %s }", folds.of_values(", ".join))
    for code in ("json", "jsonb"):
        array, object_ = [_of_type(each, type_of_code(code)) for each in (_ARRAY_AGGREGATE, _OBJECT_AGGREGATE)]
        define(f"{code}_agg(text, text) -> {code}", duckdb=array, fold=of_items, kind=FunctionKind.AGGREGATE, strict=False)
        define(f"{code}_agg(text, text, each, text) -> {code}", duckdb=_distinct_aggregate, kind=FunctionKind.AGGREGATE, strict=False)
        define(f"{code}_object_agg(text) -> {code}", duckdb=object_, fold=of_members, kind=FunctionKind.AGGREGATE, strict=False)
        signature = f"{code}_object_agg(text, text, each, text) -> {code} since=6"
        define(signature, duckdb=_distinct_object, kind=FunctionKind.AGGREGATE, strict=False)


_define_pieces()
_define_aggregates()
