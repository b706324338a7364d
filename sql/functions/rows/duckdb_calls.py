"""Lets DuckDB call polymorphic Python functions, such as those of rows, which cannot have one UDF for each type.

    (c).r   ─▶  "py apply to float"('<ROW_FIELD, its types>', [c, "py encode int"(0)])

A row is a BLOB in DuckDB (`composite_codec`).  The other arguments are encoded in the same way, and a constant names the function and
its types.  So one UDF for each kind of argument and one for each kind of result serve all types.
"""

import base64
import functools
import itertools
from collections.abc import Callable, Sequence
from typing import Any, TypeAlias

import msgspec

from dsdb.sql.functions.python_udfs import define_udf
from dsdb.sql.types import sql_type
from dsdb.sql.types.duckdb_operands import DuckdbRule
from dsdb.sql.types.record_format import shape_of
from dsdb.sql.types.sql_type import BYTEA, TEXT, SqlType, array_of
from dsdb.storage.arrays import Array, map_items
from dsdb.storage.datum import Kind
from dsdb.storage.encoding.composite_codec import composite_decoder, encode_composite

Maker: TypeAlias = Callable[[Sequence[SqlType], SqlType], Callable[..., Any]]
"""(argument types, result type) → the function for them, which also gets NULLs."""

_MAKERS: dict[str, Maker] = {}
_CALLS_CACHED_MAX = 1_024
_CARRIERS = {
    Kind.BOOL: (sql_type.BOOL, "BOOLEAN"),
    Kind.INT: (sql_type.BIGINT, "BIGINT"),
    Kind.FLOAT: (sql_type.DOUBLE, "DOUBLE"),
    Kind.DECIMAL: (sql_type.NUMERIC, "VARCHAR"),
    Kind.TEXT: (TEXT, "VARCHAR"),
    Kind.BYTES: (BYTEA, "BLOB"),
    Kind.DATE: (sql_type.DATE, "DATE"),
    Kind.TIME: (sql_type.TIME, "TIME"),
    Kind.TIMESTAMP: (sql_type.TIMESTAMP, "TIMESTAMP"),
    Kind.INTERVAL: (sql_type.INTERVAL, "INTERVAL"),
    Kind.UUID: (sql_type.UUID, "UUID"),
    Kind.ROW: (BYTEA, "BLOB"),
}
"""The type that holds all values of a kind, with its name in DuckDB."""


def duckdb_rule(name: str, make: Maker) -> DuckdbRule:
    """Register a function under a name, which never changes its meaning.  Return the rule that prints its calls."""
    assert name not in _MAKERS, name
    _MAKERS[name] = make
    return lambda call: _applied(name, f"[{', '.join(map(_encoded, call.operands, call.types))}]", call.types, call.result)


def duckdb_list_rule(name: str, function: Callable[[Sequence[Any]], Any]) -> Callable[[str, SqlType, SqlType], str]:
    """Register a function of any number of values.  Return the rule that prints its call for (their list, their type, result type)."""
    assert name not in _MAKERS, name
    _MAKERS[name] = lambda *_: lambda *values: function(values)
    return lambda values, type_, result: _applied(name, f"list_transform({values}, lambda i: {_encoded('i', type_)})", [type_], result)


def strict_maker(make: Maker) -> Maker:
    """Return the maker of a function that returns NULL if an argument is NULL."""

    def strict_function(types: Sequence[SqlType], result: SqlType) -> Callable[..., Any]:
        function = make(types, result)
        return lambda *values: None if None in values else function(*values)

    return strict_function


def _applied(name: str, encoded: str, types: Sequence[SqlType], result: SqlType) -> str:
    call = base64.b64encode(encode_composite((name, types, result))).decode()
    value = f"{_APPLIERS[_form(result)]}('{call}', CAST({encoded} AS BLOB[]))"
    own = result.definition.duckdb_type(result)
    return value if own.removesuffix("[]") == _CARRIERS[_form(result)[0]][1] else f"CAST({value} AS {own})"


def _form(type_: SqlType) -> tuple[Kind, bool]:
    return (type_.element or type_).kind, type_.is_array


def _encoded(text: str, type_: SqlType) -> str:
    kind, is_array = _form(type_)
    return text if type_.is_row else f"{_ENCODERS[kind, is_array]}(CAST({text} AS {_CARRIERS[kind][1]}{'[]' * is_array}))"


@functools.lru_cache(_CALLS_CACHED_MAX)
def _function(call: str) -> Callable[[Sequence[bytes | None]], Any]:
    name, types, result = msgspec.msgpack.decode(base64.b64decode(call), type=tuple[str, list[SqlType], SqlType])
    function, decoders = _MAKERS[name](types, result), [composite_decoder(shape_of(type_)) for type_ in types]
    has_rows = (result.element or result).is_row

    def apply(arguments: Sequence[bytes | None]) -> Any:
        value = function(*[None if data is None else decode(data) for decode, data in zip(itertools.cycle(decoders), arguments)])
        if value is None or not has_rows:
            return value
        return map_items(encode_composite, value) if result.is_array else encode_composite(value)

    return apply


def _encode_rows(rows: Array) -> bytes:
    return encode_composite(map_items(msgspec.Raw, rows))


_ENCODERS: dict[tuple[Kind, bool], str] = {}
_APPLIERS: dict[tuple[Kind, bool], str] = {}
for _kind, (_item, _) in _CARRIERS.items():
    for _type in (_item, array_of(_item)):
        _word, _key = _kind.name.lower() + " array" * _type.is_array, (_kind, _type.is_array)
        _ENCODERS[_key] = define_udf(f"encode {_word}", [_type], BYTEA, _encode_rows if _kind is Kind.ROW else encode_composite)
        _APPLIERS[_key] = define_udf(f"apply to {_word}", [TEXT, array_of(BYTEA)], _type, lambda call, values: _function(call)(values))
