"""Finds the types within a client's column of structs, maps or nested lists, which travels as JSONB.  DuckDB's dialect needs them.

    Arrow's struct<x: int64, tags: list<string>>   ─▶   struct(x: BIGINT, tags: list(TEXT))
    JSON's {"x": 1}, {"x": 2.5, "tags": ["a"]}      ─▶   struct(x: DOUBLE PRECISION, tags: list(TEXT))

Invariants:
- A part whose values have no common type, or that is very deep or wide, stays JSONB.
"""

import datetime
from collections.abc import Callable, Sequence
from decimal import Decimal
from typing import Any

import pyarrow as pa

from dsdb.sql.rows.arrow_input import is_list, type_of_arrow
from dsdb.sql.types.sql_type import BIGINT, BOOL, DATE, DOUBLE, JSONB, TEXT, TIME, TIMESTAMP, TIMESTAMPTZ, UNKNOWN, Shape, SqlType

DEPTH_MAX = 16
FIELDS_MAX = 200
"""Objects with more keys are taken for maps."""
_SCALARS: dict[type, SqlType] = {
    bool: BOOL,
    int: BIGINT,
    float: DOUBLE,
    Decimal: DOUBLE,
    datetime.date: DATE,
    datetime.time: TIME,
    datetime.datetime: TIMESTAMP,
}
_WIDER = {frozenset(pair): pair[1] for pair in ((BIGINT, DOUBLE), (DATE, TIMESTAMP))}
_OF_STRINGS = {TEXT, DATE, TIME, TIMESTAMP, TIMESTAMPTZ}


MIXED, EMPTY = Shape("scalar"), Shape("scalar", UNKNOWN)


def shape_of_arrow(kind: pa.DataType, depth: int = 0) -> Shape:
    """Return the shape of an Arrow type."""
    if depth == DEPTH_MAX:
        return MIXED
    if pa.types.is_map(kind):
        return Shape("map", parts={"key": shape_of_arrow(kind.key_type, depth + 1), "value": shape_of_arrow(kind.item_type, depth + 1)})
    if pa.types.is_struct(kind) and kind.num_fields:
        return Shape("struct", parts={field.name: shape_of_arrow(field.type, depth + 1) for field in kind})
    if is_list(kind):
        return Shape("list", parts={"item": shape_of_arrow(kind.value_type, depth + 1)})
    return Shape("scalar", type_of_arrow(kind) or JSONB)


def shape_of_values(values: Sequence[Any], type_of_texts: Callable[[list[str]], SqlType] = lambda _: TEXT, depth: int = 0) -> Shape:
    """Return the shape that fits Python's values."""
    values = [value.tolist() if hasattr(value, "tolist") else value for value in values if value is not None]
    kinds = set(map(type, values))
    if not values or depth == DEPTH_MAX:
        return MIXED if values else EMPTY
    if kinds == {dict}:
        return _shape_of_dicts(values, type_of_texts, depth)
    if kinds <= {list, tuple}:
        return Shape("list", parts={"item": shape_of_values([item for value in values for item in value], type_of_texts, depth + 1)})
    if kinds == {str}:
        return Shape("scalar", type_of_texts(values))
    if kinds == {int} and not -(2**63) <= min(values) <= max(values) < 2**63:
        return MIXED
    types = frozenset(_SCALARS.get(kind, JSONB) for kind in kinds)
    return Shape("scalar", next(iter(types)) if len(types) == 1 else _WIDER.get(types, JSONB))


def _shape_of_dicts(values: Sequence[dict[Any, Any]], type_of_texts: Callable[[list[str]], SqlType], depth: int) -> Shape:
    """Return a struct with a field for each key, if the keys are few texts."""
    keys = dict.fromkeys(key for value in values for key in value)
    if len(keys) > FIELDS_MAX or not all(isinstance(key, str) for key in keys):
        return MIXED
    fields = {key: shape_of_values([value.get(key) for value in values], type_of_texts, depth + 1) for key in keys}
    return Shape("struct", parts=fields)


def merged_shape(one: Shape, other: Shape) -> Shape:
    """Return the shape that fits the JSON values of two."""
    if EMPTY in (one, other) or one == other:
        return other if one == EMPTY else one
    if one.kind != other.kind or len(names := one.parts | other.parts) > FIELDS_MAX:
        return MIXED
    if one.kind != "scalar":
        return Shape(one.kind, parts={name: merged_shape(one.parts.get(name, EMPTY), other.parts.get(name, EMPTY)) for name in names})
    types = frozenset((one.type, other.type))
    return Shape("scalar", _WIDER.get(types, TEXT if types <= _OF_STRINGS else JSONB))
