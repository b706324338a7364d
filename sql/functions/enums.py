"""Functions of enums.  DuckDB has their values as numbers."""

from collections.abc import Callable, Sequence
from typing import Any

from dsdb.sql.errors import UndefinedFunctionError
from dsdb.sql.functions.registry import define
from dsdb.sql.types.duckdb_operands import DuckdbRule, PrintedCall, once
from dsdb.sql.types.enum_labels import EnumLabels
from dsdb.sql.types.sql_type import SqlType


def _labels_of(type_: SqlType) -> EnumLabels:
    if type_.labels is None:
        raise UndefinedFunctionError(f"enum_first and enum_last take an enum, not {type_}", hint="Write enum_first(NULL::name_of_type).")
    return type_.labels


def _end(place: int) -> Callable[[Sequence[SqlType], SqlType], Callable[[Any], int]]:
    return lambda _, result: lambda value: _labels_of(result).values[place][0]


def _duckdb_end(place: int) -> DuckdbRule:
    return lambda call: f"CAST({_labels_of(call.result).values[place][0]} AS BIGINT)"


def _range(types: Sequence[SqlType], _: SqlType) -> Callable[..., tuple[int, ...]]:
    numbers = [number for number, _ in _labels_of(types[0]).values]

    def evaluate(first: int | None, last: int | None = None) -> tuple[int, ...]:
        return tuple([number for number in numbers if (first is None or number >= first) and (last is None or number <= last)])

    return evaluate


def _whole_range(types: Sequence[SqlType], _: SqlType) -> Callable[[Any], tuple[int, ...]]:
    return lambda _: tuple([number for number, _ in _labels_of(types[0]).values])


def _duckdb_range(call: PrintedCall) -> str:
    numbers = ", ".join([f"CAST({number} AS BIGINT)" for number, _ in _labels_of(call.types[0]).values])
    if len(call.operands) == 1:
        return f"[{numbers}]"
    return once(
        f"list_filter([{numbers}], lambda each : each >= coalesce({{}}, each) AND each <= coalesce({{}}, each))".format, *call.operands
    )


define("enum_range(any) -> anyarray", duckdb=_duckdb_range, evaluate=_whole_range, typed=True, strict=False, never_null=True)
define("enum_range(any, any) -> anyarray", duckdb=_duckdb_range, evaluate=_range, typed=True, strict=False, never_null=True)
for _name, _place in (("enum_first", 0), ("enum_last", -1)):
    define(f"{_name}(any) -> any", duckdb=_duckdb_end(_place), evaluate=_end(_place), typed=True, strict=False, since=2)
