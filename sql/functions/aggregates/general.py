"""Aggregate and window functions: their types, their SQL for DuckDB, and their folds for the row executor.

In the SQL `{d}` stands for DISTINCT, `{o}` for an ORDER BY inside the call, and `{c}` for FILTER and OVER after the call.

Invariants:
- sum() of integers has a wider type (int → bigint, bigint → numeric) and is checked for overflow.  avg() of integers and decimals divides
  the exact sum.

Not here: variances and regressions (`statistics`).
"""

import operator
from functools import partial

from dsdb.large_imports import deferrable_imports
from dsdb.sql.errors import NthValueError
from dsdb.sql.functions import decimals, folds
from dsdb.sql.functions.operators import divide_interval
from dsdb.sql.functions.python_udfs import define_udf
from dsdb.sql.functions.registry import FunctionKind, define
from dsdb.sql.functions.sort_keys import duckdb_extreme
from dsdb.sql.types.builtin.times import DUCKDB_CLOCK, DUCKDB_MONTHS
from dsdb.sql.types.duckdb_operands import PrintedCall
from dsdb.sql.types.sql_type import BIGINT, INTERVAL
from dsdb.storage.datum import INT64_MAX

with deferrable_imports():
    from dsdb.sql.functions.aggregates.ordered_sets import fold_percentile


def _aggregate(signature: str, duckdb: object, **fields: object) -> None:
    define(signature, duckdb=duckdb, kind=FunctionKind.AGGREGATE, strict=False, **fields)


def _window(signature: str, duckdb: str, **fields: object) -> None:
    define(signature, duckdb=duckdb, kind=FunctionKind.WINDOW, strict=False, **fields)


def _total(call: PrintedCall) -> str:
    """Print sum() of a DECIMAL(p, s).  `dsdb.sql.duckdb.printer` prints it and avg() for a plain DECIMAL."""
    return decimals.duckdb_sum(call.distinct + call.operands[0], call.operands[0].type, call.clause)


def _average(call: PrintedCall) -> str:
    return decimals.duckdb_quotient(call.printed("CAST(sum({d}{0}){c} AS VARCHAR)"), call.printed("count({d}{0}){c}"))


def _extreme(name: str, call: PrintedCall) -> str:
    return duckdb_extreme(name, call.operands[0], call.operands[0].type, call.clause)


_TOTALS = [f"CAST(sum({{d}}{part}){{c}} AS BIGINT)" for part in (DUCKDB_MONTHS, "datepart('day', {0})", DUCKDB_CLOCK)]
"""The months, days and microseconds of a sum of intervals."""
_TOO_LONG = "error('[22008] interval out of range: a sum of hours exceeds 292 years; add up justify_hours() of the values')"
_INTERVAL_SUM = (
    f"(to_months(CAST({_TOTALS[0]} AS INTEGER)) + to_days(CAST({_TOTALS[1]} AS INTEGER)) "
    f"+ to_microseconds(CASE WHEN abs({_TOTALS[2]}) > {INT64_MAX // 1_000} THEN {_TOO_LONG} ELSE {_TOTALS[2]} END))"
)
"""Arrow has the hours and less as 64 bits of nanoseconds, into which DuckDB would wrap larger values."""
_INTERVAL_AVERAGE = define_udf("average of intervals", [BIGINT] * 4, INTERVAL, lambda *parts: divide_interval(parts[:3], parts[3]))


def _define_sums() -> None:
    _aggregate("count() -> int8", "count(*){c}", never_null=True, fold=folds.plain(folds.count))
    _aggregate("count(each) -> int8", "count({d}{0}){c}", never_null=True, fold=folds.plain(folds.count))
    for code in ("int2", "int4"):
        _aggregate(f"sum({code}) -> int8", "CAST(sum({d}{0}){c} AS BIGINT)", fold=folds.total)
    _aggregate("sum(int8) -> numeric", "CAST(sum({d}{0}){c} AS DECIMAL(38,0))", result_rule=decimals.sum_aggregate_type, fold=folds.total)
    _aggregate("sum(numeric) -> numeric", _total, result_rule=decimals.sum_aggregate_type, fold=folds.total)
    _aggregate("sum(float4) -> float4", "CAST(sum({d}{0}){c} AS FLOAT)", fold=folds.total)
    _aggregate("sum(float8) -> float8", "sum({d}{0}){c}", fold=folds.total)
    _aggregate("sum(interval) -> interval", _INTERVAL_SUM, fold=folds.total)
    duckdb = f"{_INTERVAL_AVERAGE}({', '.join(_TOTALS)}, count({{0}}){{c}})"
    _aggregate("avg(interval) -> interval since=2", duckdb, fold=folds.average)
    for code in ("int2", "int4", "int8", "numeric"):
        _aggregate(f"avg({code}) -> numeric", _average, result_rule=decimals.plain_type, fold=folds.average)
    for code in ("float4", "float8"):
        _aggregate(f"avg({code}) -> float8", "avg({d}{0}){c}", fold=folds.average)
    for name, choose in (("min", min), ("max", max)):
        _aggregate(f"{name}(any) -> any", partial(_extreme, name), fold=folds.extreme(choose))
    _aggregate("grouping(each...) -> int4 since=2", "CAST(GROUPING({all}){c} AS INTEGER)", never_null=True)
    _aggregate("any_value(any) -> any", "any_value({0}){c}", fold=folds.plain(folds.of_values(operator.itemgetter(0))))
    for name, duckdb, test in (("bool_and", "bool_and", all), ("every", "bool_and", all), ("bool_or", "bool_or", any)):
        _aggregate(f"{name}(bool) -> bool", f"{duckdb}({{0}}){{c}}", fold=folds.plain(folds.of_values(test)))
    for code in ("int2", "int4", "int8"):
        for name, operation in (("bit_and", operator.and_), ("bit_or", operator.or_), ("bit_xor", operator.xor)):
            _aggregate(f"{name}({code}) -> {code}", f"{name}({{d}}{{0}}){{c}}", fold=folds.reducing(operation))
    joined = folds.plain(folds.joined)
    _aggregate("string_agg(text, text) -> text", "string_agg({d}{0}, coalesce({1}, ''){o}){c}", fold=joined)
    _aggregate("string_agg(bytea, bytea) -> bytea since=2", "unhex(string_agg({d}hex({0}), coalesce(hex({1}), ''){o}){c})", fold=joined)


def _define_ordered_sets() -> None:
    # The expression in WITHIN GROUP (ORDER BY …) counts as the last argument when the overload is chosen.
    _aggregate("percentile_cont(float8, float8) -> float8", "see `ordered_sets`", fold=folds.plain(partial(fold_percentile, True)))
    _aggregate("percentile_disc(float8, any) -> any", "see `ordered_sets`", fold=folds.plain(partial(fold_percentile, False)))
    for signature in (
        "mode(any) -> any since=2",
        "PERCENTILES_CONT(float8[], float8) -> float8[]",
        "PERCENTILES_DISC(float8[], any) -> anyarray",
        "percentile_cont(float8, interval) -> interval since=4",
        "PERCENTILES_CONT(float8[], interval) -> interval[] since=4",
    ):
        _aggregate(signature, "see `ordered_sets`")


OF_ARRAYS = {"percentile_cont": "PERCENTILES_CONT", "percentile_disc": "PERCENTILES_DISC"}
"""The forms of aggregates that take an array of fractions.  They have other names, so that a parameter stays one fraction."""

ORDERED_SETS = frozenset({"mode", *OF_ARRAYS})
"""Aggregates that take their values as WITHIN GROUP (ORDER BY …)."""


def _define_windows() -> None:
    for name in ("row_number", "rank", "dense_rank"):
        _window(f"{name}() -> int8", f"{name}(){{c}}", never_null=True)
    for name in ("percent_rank", "cume_dist"):
        _window(f"{name}() -> float8", f"{name}(){{c}}", never_null=True)
    _window("ntile(int4) -> int4", "CAST(ntile({0}){c} AS INTEGER)")
    for name in ("lag", "lead"):
        _window(f"{name}(any) -> any", f"{name}({{0}}){{c}}")
        _window(f"{name}(any, int4) -> any", f"{name}({{0}}, {{1}}){{c}}")
        _window(f"{name}(any, int4, any) -> any", f"{name}({{0}}, {{1}}, {{2}}){{c}}")
    for name in ("first_value", "last_value"):
        _window(f"{name}(any) -> any", f"{name}({{0}}){{c}}")
    error = f"error('[{NthValueError.sqlstate}] argument of nth_value must be greater than zero')"
    _window("nth_value(any, int4) -> any", f"nth_value({{0}}, CASE WHEN {{1}} <= 0 THEN {error} ELSE {{1}} END){{c}}")


_define_sums()
_define_ordered_sets()
_define_windows()
