"""Statistical aggregates: variances, standard deviations, correlation and regression.  All return double precision.

    var_samp(a BIGINT)    ─▶  "py spread"(count, sum and sum of squares as text, 'var_samp')      exact, then rounded once
    var_samp(a DOUBLE)    ─▶  DuckDB's var_samp

Invariants:
- An infinite value or a NaN makes the result NaN.  DuckDB's own aggregates fail for these or ignore them, so they get 0 instead.
- A result that needs a division by a variance of 0 is NULL.

Not here: the fields of the SQL templates (`general`), merging the results of several nodes (`dsdb.sql.plan.duckdb_plans.partial`).
"""

import math
from fractions import Fraction
from functools import partial
from operator import mul
from typing import Any

from dsdb.sql.errors import NumericOutOfRangeError
from dsdb.sql.functions.decimals import precision_and_scale
from dsdb.sql.functions.folds import of_values, plain
from dsdb.sql.functions.python_udfs import define_udf
from dsdb.sql.functions.registry import FunctionKind, define
from dsdb.sql.types.duckdb_operands import PrintedCall
from dsdb.sql.types.sql_type import DOUBLE, TEXT, SqlType, TypeName

SPREADS = {"stddev": "stddev_samp", "variance": "var_samp", **{name: name for name in ("stddev_samp", "stddev_pop", "var_samp", "var_pop")}}
"""The aggregates that are computed from a variance, with their names in DuckDB."""
_UNITS_DIGITS_MAX = 18
"""Most digits of a DECIMAL whose values fit BIGINT when they are counted in units of their last digit."""


def is_exact_spread(type_: SqlType) -> bool:
    """Return whether the variance of a type is computed from exact sums.  Values of other types are converted to doubles first."""
    return type_.is_integer or (type_.name is TypeName.DECIMAL and (type_.precision or math.inf) <= _UNITS_DIGITS_MAX)


def _duckdb_moments(call: PrintedCall) -> str:
    """Print the scale, count, sum and sum of squares as one text.  The squares are summed by halves of 32 bits, so none overflows."""
    [value] = call.operands
    scale = precision_and_scale(value.type)[1] if value.type.name is TypeName.DECIMAL else 0
    units = f"CAST({f'CAST({value} AS DECIMAL(38,{scale})) * {10**scale}' if scale else value} AS BIGINT)"
    high, low = f"({units} >> 32)", f"({units} & {2**32 - 1})"
    terms = (units, f"{high} * {high}", f"{high} * {low}", f"CAST({low} AS UBIGINT) * CAST({low} AS UBIGINT)")
    sums = [f"sum({term}){call.clause}" for term in terms]
    return "(" + " || ' ' || ".join([str(scale), f"count({units}){call.clause}", *sums]) + " || ' ')"


def _spread(moments: str, name: str) -> float | None:
    """Return a variance or standard deviation from the moments of one or more sets of rows, written one after another."""
    numbers = [int(word) for word in moments.split()]
    count, total, highs, mixed, lows = (sum(numbers[place::6]) for place in range(1, 6))
    return _of_deviations(name, count, Fraction(count * ((highs << 64) + (mixed << 33) + lows) - total * total, count * 100 ** numbers[0]))


def _of_deviations(name: str, count: int, squares: Fraction | float) -> float | None:
    """Return one of SPREADS.  squares: the sum of the squared deviations from the mean."""
    if not (freedom := count if name.endswith("_pop") else count - 1):
        return None
    return math.sqrt(squares / freedom) if name.startswith("stddev") else float(squares / freedom)


def _exact_spread(name: str, values: list[Any]) -> float | None:
    exact = values if type(values[0]) is int else [*map(Fraction, values)]
    return _of_deviations(name, len(exact), sum(map(mul, exact, exact)) - Fraction(sum(exact) ** 2, len(exact)))


def _float_spread(name: str, values: list[float]) -> float | None:
    """Compute as DuckDB does [Welford, 1962].  Raises NumericOutOfRangeError."""
    mean = squares = 0.0
    for count, value in enumerate(values, 1):
        before, mean = mean, mean + (value - mean) / count
        squares += (value - mean) * (value - before)
    if not math.isfinite(squares) and all(map(math.isfinite, values)):
        raise NumericOutOfRangeError("value out of range: overflow")
    return _of_deviations(name, len(values), squares if math.isfinite(squares) else math.nan)


_SPREAD = define_udf("spread", [TEXT, TEXT], DOUBLE, _spread)


def duckdb_exact_spread(name: str, moments: str) -> str:
    """Print one of SPREADS.  moments: SQL for the results of MOMENTS, joined without a separator."""
    return f"{_SPREAD}({moments}, '{name}')"


def _finite(value: str) -> str:
    return f"(CASE WHEN NOT isfinite({value}) THEN 0 ELSE {value} END)"


def _define_spreads() -> None:
    fields = {"kind": FunctionKind.AGGREGATE, "strict": False}
    # Users cannot call the functions with names in upper case.  The binder chooses EXACT_… by `is_exact_spread`.
    define("MOMENTS(each) -> text", duckdb=_duckdb_moments, **fields)
    for name, duckdb in SPREADS.items():
        of_floats = f"({duckdb}({{d}}{_finite('{0}')}){{c}} + sum({{0}} - {{0}}){{c}})"
        define(f"{name}(float8) -> float8", duckdb=of_floats, fold=plain(of_values(partial(_float_spread, name))), **fields)
        define(
            f"EXACT_{name.upper()}(each) -> float8",
            duckdb=lambda call, name=name: duckdb_exact_spread(name, _duckdb_moments(call)),
            fold=plain(of_values(partial(_exact_spread, name))),
            **fields,
        )


def _define_regressions() -> None:
    fields = {"kind": FunctionKind.AGGREGATE, "strict": False}
    y, x = _finite("{0}"), _finite("{1}")
    # Each is 0, or NaN if a value of a complete pair is not finite.
    bad_y, bad_x = f"sum({{0}} - {{0}} + {x} * 0){{c}}", f"sum({{1}} - {{1}} + {y} * 0){{c}}"

    def of(name: str, *faults: str) -> str:
        return f"({' + '.join([f'{name}({{d}}{y}, {x}){{c}}', *faults])})"

    sxx, syy = of("regr_sxx", bad_x), of("regr_syy", bad_y)
    templates = {name: f"{name}({{d}}{{0}}, {{1}}){{c}}" for name in ("regr_avgx", "regr_avgy")}
    templates |= {name: of(name, bad_x, bad_y) for name in ("covar_pop", "covar_samp", "regr_sxy")}
    templates |= {"regr_sxx": sxx, "regr_syy": syy}
    slope = f"{templates['regr_sxy']} / {sxx}"
    templates |= {
        "regr_slope": f"(CASE WHEN {sxx} <> 0 THEN {slope} END)",
        "regr_intercept": f"(CASE WHEN {sxx} <> 0 THEN {templates['regr_avgy']} - {templates['regr_avgx']} * {slope} END)",
        "corr": f"(CASE WHEN {sxx} <> 0 AND {syy} <> 0 THEN {templates['regr_sxy']} / sqrt({sxx} * {syy}) END)",
        "regr_r2": f"(CASE WHEN {sxx} = 0 THEN NULL WHEN {syy} = 0 THEN 1 ELSE pow({templates['regr_sxy']}, 2) / ({sxx} * {syy}) END)",
    }
    for name, duckdb in templates.items():
        define(f"{name}(float8, float8) -> float8", duckdb=duckdb, **fields)
    define("regr_count(float8, float8) -> int8", duckdb="CAST(regr_count({0}, {1}){c} AS BIGINT)", never_null=True, **fields)


_define_spreads()
_define_regressions()
