"""Registers the functions and operators of JSON and JSONB.

DuckDB reads parts of JSONB itself, and tests for keys and containment (`dsdb.sql.duckdb.jsonb`).  Python reads the members of
JSON, whose objects may repeat a key, for many rows at once (`columns`).  It changes objects in the same way (`column_edits`).
"""

from collections.abc import Callable
from functools import partial

from dsdb.large_imports import deferrable_imports
from dsdb.sql.errors import InvalidParameterError
from dsdb.sql.functions.json import access, columns, editing
from dsdb.sql.functions.python_udfs import define_udf
from dsdb.sql.functions.registry import define
from dsdb.sql.text.characters import BLANKS
from dsdb.sql.types.json_text import canonical_numbers, json_typeof, jsonb_text, normalised, value_of
from dsdb.sql.types.sql_type import JSON, TEXT

with deferrable_imports():
    from dsdb.sql.functions.json.column_edits import joined, set_at, without_keys

MEMBER_UDF = define_udf("json member", [JSON, TEXT], JSON, access.member, on_columns=columns.members)
AS_TEXT_UDF = define_udf("json as text", [JSON], TEXT, access.as_text, on_columns=columns.as_texts)


def _member_text(text: str, key: str) -> str | None:
    return access.as_text(access.member(text, key))


def _element_text(element: Callable[[str, int], str | None], text: str, index: int) -> str | None:
    return access.as_text(element(text, index))


def _path_text(text: str, path: access.Path) -> str | None:
    return access.as_text(access.at_path(text, path))


def _define_access() -> None:
    define("JSON_SUBSCRIPT(jsonb, text) -> jsonb", duckdb="{udf}", evaluate=access.step)
    define("JSON_SUBSCRIPT(jsonb, int4) -> jsonb", duckdb="{udf}", evaluate=lambda text, at: access.step(text, str(at)))
    for code in ("json", "jsonb"):
        element = access.jsonb_element if code == "jsonb" else access.element
        define(f"->({code}, text) -> {code}", duckdb="{udf}", evaluate=access.member)
        define(f"->({code}, int4) -> {code}", duckdb="{udf}", evaluate=element)
        define(f"->>({code}, text) -> text", duckdb="{udf}", evaluate=_member_text)
        define(f"->>({code}, int4) -> text", duckdb="{udf}", evaluate=partial(_element_text, element))
        define(f"#>({code}, text[]) -> {code}", duckdb="{udf}", evaluate=access.at_path)
        define(f"#>>({code}, text[]) -> text", duckdb="{udf}", evaluate=_path_text)
        define(f"{code}_typeof({code}) -> text", duckdb="{udf}", evaluate=lambda text: json_typeof(value_of(text)))
    define("CANONICAL(jsonb) -> jsonb", duckdb="{udf}", evaluate=canonical_numbers)


def _length(text: str) -> int:
    items = access.elements(text)
    if items is None:
        raise InvalidParameterError(f"cannot get array length of a {'non-array' if text.lstrip(BLANKS)[0] == '{' else 'scalar'}")
    return len(items)


def _define_editing() -> None:
    define("@>(jsonb, jsonb) -> bool", duckdb="{udf}", evaluate=editing.contains)
    define("<@(jsonb, jsonb) -> bool", duckdb="{udf}", evaluate=lambda part, whole: editing.contains(whole, part))
    for name in ("?", "jsonb_exists"):
        define(f"{name}(jsonb, text) -> bool", duckdb="{udf}", evaluate=editing.has_key)
    for name in ("?|", "jsonb_exists_any"):
        define(f"{name}(jsonb, text[]) -> bool", duckdb="{udf}", evaluate=editing.has_any_key)
    for name in ("?&", "jsonb_exists_all"):
        define(f"{name}(jsonb, text[]) -> bool", duckdb="{udf}", evaluate=editing.has_all_keys)
    define("||(jsonb, jsonb) -> jsonb", duckdb="{udf}", evaluate=editing.joined, udf_on_columns=joined)
    define("-(jsonb, text) -> jsonb", duckdb="{udf}", evaluate=editing.without_key, udf_on_columns=without_keys)
    define("-(jsonb, int4) -> jsonb", duckdb="{udf}", evaluate=editing.without_element)
    define("-(jsonb, text[]) -> jsonb", duckdb="{udf}", evaluate=editing.without_keys, udf_on_columns=without_keys)
    define("#-(jsonb, text[]) -> jsonb", duckdb="{udf}", evaluate=editing.without_path)
    for more in ("", ", bool"):
        define(f"jsonb_set(jsonb, text[], jsonb{more}) -> jsonb", duckdb="{udf}", evaluate=editing.set_at, udf_on_columns=set_at)
        define(f"jsonb_insert(jsonb, text[], jsonb{more}) -> jsonb", duckdb="{udf}", evaluate=editing.insert_at)
    for more in ("", ", bool", ", bool, text"):
        define(f"jsonb_set_lax(jsonb, text[], jsonb{more}) -> jsonb", duckdb="{udf}", evaluate=editing.set_at_lax, strict=False)
    for first in ("text", "int4"):
        define(f"WITH_MEMBER(jsonb, {first}, text[], jsonb) -> jsonb", duckdb="{udf}", evaluate=editing.with_member, strict=False)
    define("jsonb_strip_nulls(jsonb) -> jsonb", duckdb="{udf}", evaluate=lambda text: jsonb_text(editing.without_nulls(value_of(text))))
    define("json_strip_nulls(json) -> json", duckdb="{udf}", evaluate=access.strip_nulls)
    define("json_strip_nulls(json, bool) -> json since=4", duckdb="{udf}", evaluate=access.strip_nulls)
    define(
        "jsonb_strip_nulls(jsonb, bool) -> jsonb since=4", duckdb="{udf}", evaluate=lambda *given: normalised(access.strip_nulls(*given))
    )
    define("jsonb_pretty(jsonb) -> text", duckdb="{udf}", evaluate=lambda text: editing.pretty(value_of(text)))
    for code in ("json", "jsonb"):
        define(f"{code}_array_length({code}) -> int4", duckdb="{udf}", evaluate=_length)


_define_access()
_define_editing()
define(
    "UNLESS_JSON_NULL(jsonb) -> jsonb since=6",
    duckdb="nullif({0}, 'null')",
    evaluate=lambda text: None if text == "null" else text,
    can_be_null=True,
)
