"""GREATEST, LEAST and NULLIF, which take any type, and a few functions without another category, such as random()."""

import time
import uuid
from collections.abc import Callable, Sequence
from functools import reduce
from typing import Any

from dsdb.chance import CHANCE
from dsdb.sql.functions.call_record import recorded
from dsdb.sql.functions.casts import comparison_key
from dsdb.sql.functions.python_udfs import define_udf
from dsdb.sql.functions.registry import Volatility, define
from dsdb.sql.functions.rows.duckdb_calls import duckdb_rule
from dsdb.sql.functions.sort_keys import duckdb_sort_key
from dsdb.sql.types.duckdb_operands import DuckdbRule, PrintedCall
from dsdb.sql.types.sql_type import INTERVAL, SqlType, TypeName


def _extreme(choose: Callable[..., Any]) -> Callable[[Sequence[SqlType], SqlType], Callable[..., Any]]:
    def make(types: Sequence[SqlType], _: SqlType) -> Callable[..., Any]:
        key = comparison_key(types[0])

        def evaluate(*values: Any) -> Any:
            present = [value for value in values if value is not None]
            return choose(present, key=key) if present else None

        return evaluate

    return make


def _duckdb_extreme(name: str, choose: Callable[..., Any]) -> DuckdbRule:
    # DuckDB's greatest() and least() compare months, days and microseconds of intervals separately.
    pair = define_udf(f"{name}(interval,interval)", [INTERVAL, INTERVAL], INTERVAL, _extreme(choose)([INTERVAL], INTERVAL), strict=False)

    of_arrays = duckdb_rule(f"{name} of arrays", _extreme(choose))

    def printed(call: PrintedCall) -> str:
        arguments, result = call.operands, call.result
        if result.element is not None and result.element.name is TypeName.INTERVAL:
            return of_arrays(call)
        if result.has_sort_key or result.is_array:
            step = -1 if choose is max else 1  # of equal values, the first one wins
            keys = (f"{{'k': {duckdb_sort_key(text, result)}, 'p': {at * step}, 'v': {text}}}" for at, text in enumerate(arguments))
            pairs = (f"(CASE WHEN {text} IS NOT NULL THEN {key} END)" for text, key in zip(arguments, keys))
            return f"({name}({', '.join(pairs)})).v"
        if result.name is not TypeName.INTERVAL:
            return f"{name}({', '.join(arguments)})"
        return reduce(lambda left, right: f"{pair}({left}, {right})", map(str, arguments))

    return printed


def _nullif(types: Sequence[SqlType], _: SqlType) -> Callable[[Any, Any], Any]:
    key = comparison_key(types[0], only_equality=True) or (lambda value: value)
    return lambda left, right: None if left is not None and right is not None and key(left) == key(right) else left


def _duckdb_nullif(call: PrintedCall) -> str:
    (left, right), result = call.operands, call.result
    if result.has_spellings:
        return f"(CASE WHEN {duckdb_sort_key(left, result)} = {duckdb_sort_key(right, result)} THEN NULL ELSE {left} END)"
    return f"nullif({left}, {right})"


def random_uuid() -> bytes:
    """Return a UUID of version 4."""
    return uuid.UUID(int=CHANCE.getrandbits(128), version=4).bytes


def _type_name(types: Sequence[SqlType], _: SqlType) -> Callable[[Any], str]:
    return lambda value: types[0].general_name


def _duckdb_type_name(call: PrintedCall) -> str:
    name = f"'{call.types[0].general_name}'"
    return f"(CASE WHEN {call.operands[0]} IS NULL THEN {name} ELSE {name} END)"


def _define_count(name: str, *, of_nulls: bool) -> None:
    test = "IS NULL" if of_nulls else "IS NOT NULL"
    define(
        f"{name}(each...) -> int4",
        duckdb=lambda call: f"({' + '.join([f'CAST(({argument}) {test} AS INTEGER)' for argument in call.operands])})",
        evaluate=lambda *values: sum([(value is None) is of_nulls for value in values]),
        strict=False,
        never_null=True,
        since=3,
    )


_define_count("num_nulls", of_nulls=True)
_define_count("num_nonnulls", of_nulls=False)
define("pg_typeof(each) -> text", duckdb=_duckdb_type_name, evaluate=_type_name, typed=True, strict=False, never_null=True)
define("greatest(any...) -> any", duckdb=_duckdb_extreme("greatest", max), evaluate=_extreme(max), typed=True, strict=False)
define("least(any...) -> any", duckdb=_duckdb_extreme("least", min), evaluate=_extreme(min), typed=True, strict=False)
define("nullif(any, any) -> any", duckdb=_duckdb_nullif, evaluate=_nullif, typed=True, strict=False)
for _name, _type, _duckdb, _draw in (
    ("random", "float8", "random()", CHANCE.random),
    ("gen_random_uuid", "uuid", "uuid()", random_uuid),
    ("clock_timestamp", "timestamptz since=2", "CAST(get_current_timestamp() AS TIMESTAMPTZ)", lambda: time.time_ns() // 1000),
):
    define(f"{_name}() -> {_type}", duckdb=_duckdb, evaluate=recorded(_name, _draw), volatility=Volatility.VOLATILE, never_null=True)
define("pi() -> float8", duckdb="pi()", evaluate=lambda: 3.141592653589793, never_null=True)
