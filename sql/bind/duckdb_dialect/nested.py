"""Translates the functions of structs, maps, lists of lists and JSON.

dsdb holds a struct or a map as a `json` object, and a list of lists as `json[]`.  Only the translation knows the types of their parts.
"""

from collections.abc import Callable, Sequence
from functools import partial

from dsdb.sql.bind.duckdb_dialect.values import (
    INTEGERS,
    UNTYPED,
    Value,
    cast,
    combined,
    constant,
    field_of,
    fields_of,
    filled,
    has_sorted_keys,
    is_nested,
    kind_of,
    listed,
    native,
    object_type,
    opened,
    packed,
    settled,
    string,
    unified,
    unpacked,
)
from dsdb.sql.errors import UndefinedColumnError
from dsdb.sql.parse.duckdb_parser import refusal

_JSON_KINDS = (*INTEGERS, "DOUBLE", "VARCHAR", "BOOLEAN", "NULL")
"""The types whose values a client gets back from JSON."""


def _object(names: Sequence[str], values: Sequence[Value], type_: str) -> Value:
    if len(set(map(str.lower, names))) < len(names) or not all(names):
        raise refusal("a field with a repeated or empty name")
    pairs = [part for name, value in zip(names, values) for part in (string(name), packed(value))]
    return combined(f"json_build_object({listed(pairs)})", type_, values)


def struct_of(names: Sequence[str], values: Sequence[Value]) -> Value:
    """Return a struct."""
    values = list(map(settled, values))
    return _object(names, values, object_type("STRUCT", {name: value.type for name, value in zip(names, values)}))


def map_of(keys: Sequence[Value], values: Sequence[Value]) -> Value:
    """Return a map."""
    if {each.type for each in keys} not in ({"UNKNOWN"}, {"INTEGER"}):
        raise refusal("a map whose keys are not strings or integers")
    names, values = [constant(each, "a key of a map") for each in keys], unified(values)
    return _object(names, values, object_type("MAP", {"key": settled(keys[0]).type, "value": values[0].type}))


def fields(value: Value) -> dict[str, Value]:
    """Return the fields of a struct."""
    value = opened(value)
    return {name: field_of(value, name) for name in _field_names(value)}


def _field_names(value: Value) -> list[str]:
    if value.kind != "STRUCT":
        raise refusal(f"a field of {value.kind}")
    return list(fields_of(value.type))


def member(value: Value, key: Value) -> Value:
    """Return a field of a struct, or the value for a key of a map."""
    value = opened(value)
    if value.kind == "JSON":
        return _at_path("json_extract", "JSON", value, key)
    if value.kind == "MAP":
        key_type, type_, *_ = fields_of(value.type).values()
        return unpacked(filled("{0} -> {1}", "JSON", value, cast(cast(key, key_type), "VARCHAR")), type_)
    name = constant(key, "the name of a field")
    for each in _field_names(value):
        if each.lower() == name.lower():
            return field_of(value, each)
    raise UndefinedColumnError(f'the struct has no field "{name}"')


def _of_map(part: str, value: Value) -> Value:
    if value.kind != "MAP" or is_nested(type_ := fields_of(value.type)[part] + "[]"):
        raise refusal(f"the {part}s of this {value.kind}")
    return native("json_keys", type_, value) if part == "key" else native("json_texts", type_, value, string("$.*"))


def _ordered_of_map(part: str, value: Value) -> Value:
    if value.kind == "MAP" and has_sorted_keys(value.type):
        raise refusal(f"listing the {part}s of a file's or frame's map, whose order is lost,")
    return _of_map(part, value)


def _flatten(lists: Value) -> Value:
    if not lists.type.endswith("[][]"):
        raise refusal(f"flatten of {lists.type}")
    return native("json_texts", lists.type[:-2], packed(lists), string("$[*][*]"))


def check_result(type_: str, *, is_stored: bool) -> None:
    """Refuse a nested column whose JSON would give a reader other values."""
    if is_nested(type_) and is_stored:
        raise refusal("storing a struct, a map or a list of lists without to_json()")
    if is_nested(type_):
        _check_parts(type_)


def _check_parts(type_: str) -> None:
    kind = kind_of(type_)
    if kind == "MAP" and fields_of(type_)["key"] != "VARCHAR":
        raise refusal("returning a map whose keys are not texts")
    if kind in ("LIST", "STRUCT", "MAP"):
        for part in [type_[:-2]] if kind == "LIST" else fields_of(type_).values():
            _check_parts(part)
    elif kind not in _JSON_KINDS:
        raise refusal(f"returning {kind} within a struct, a map or a list of lists")


def to_json(value: Value) -> Value:
    """Translate to_json."""
    value = settled(value)
    if value.type == "DECIMAL" or value.type.startswith("DECIMAL(*"):
        # DuckDB's text depends on the precision.
        raise refusal("JSON of a computed DECIMAL without a cast")
    if value.kind in ("DECIMAL", "DATE", "TIMESTAMP"):
        return native("to_json", "JSON", value)
    if value.kind != "JSON":
        _check_parts(value.type)
    return native("json", "JSON", packed(value))


def _json_built(name: str, *values: Value) -> Value:
    parts = [cast(each, "VARCHAR") if name == "object" and at % 2 == 0 else to_json(each) for at, each in enumerate(values)]
    return native("json", "JSON", combined(f"json_build_{name}({listed(parts)})", "JSON", parts))


def _at_path(name: str, type_: str, document: Value, path: Value | None = None) -> Value:
    """Translate a function of a document and a path.  With a wildcard, its result is a list."""
    path = path or string("$")
    if document.kind not in ("JSON", "jsonb", "VARCHAR", *UNTYPED) or path.type not in ("UNKNOWN", "INTEGER"):
        raise refusal(f"{name}({document.kind}, {path.kind})")
    if "*" in (written := constant(path, "a path")) or ".." in written:
        if not name.startswith("json_extract") or not written.startswith("$"):
            raise refusal(f"the path {path.sql} in {name}")
        name, type_ = "json_items" if type_ == "JSON" else "json_texts", type_ + "[]"
    return native(name, type_, cast(document, "VARCHAR"), path)


_AT_PATHS = {
    "json_extract": "JSON",
    "json_extract_string": "VARCHAR",
    "json_type": "VARCHAR",
    "json_keys": "VARCHAR[]",
    "json_array_length": "BIGINT",
    "json_exists": "BOOLEAN",
}
NESTED_FUNCTIONS: dict[str, Callable[..., Value]] = {
    **{name: partial(_at_path, name, type_) for name, type_ in _AT_PATHS.items()},
    **{f"json_{name}": partial(_json_built, name) for name in ("object", "array")},
    **{f"map_{part}s": partial(_ordered_of_map, part) for part in ("key", "value")},
    **dict.fromkeys(("struct_extract", "map_extract_value"), member),
    "cardinality": lambda value: filled("cardinality({0})::bigint", "BIGINT", _of_map("key", value)),
    "flatten": _flatten,
    "to_json": to_json,
}
