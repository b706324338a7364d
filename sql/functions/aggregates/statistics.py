"""Statistical aggregates: variances, standard deviations, correlation and regression.  All return double precision.

    var_samp(a BIGINT)    ─▶  from the count, the sum and the sum of squares: exact, then rounded once.  Python takes large sums.
    var_samp(a DOUBLE)    ─▶  DuckDB's var_samp

Invariants:
- An infinite value or a NaN makes the result NaN.  DuckDB's own aggregates fail for these or ignore them, so they get 0 instead.
- A result that needs a division by a variance of 0 is NULL.

Not here: the fields of the SQL templates (`general`), merging the results of several nodes (`dsdb.sql.plan.duckdb_plans.partial`).
"""

import math
from collections.abc import Sequence
from fractions import Fraction
from functools import partial
from operator import mul
from typing import Any

import pyarrow as pa

from dsdb.sql.errors import NumericOutOfRangeError
from dsdb.sql.functions.decimals import PRECISION_MAX, decimal_of, precision_and_scale
from dsdb.sql.functions.folds import of_values, plain
from dsdb.sql.functions.python_udfs import define_udf
from dsdb.sql.functions.registry import FunctionKind, define
from dsdb.sql.types.duckdb_operands import PrintedCall, once
from dsdb.sql.types.sql_type import DOUBLE, TEXT, SqlType, TypeName

SPREADS = {"stddev": "stddev_samp", "variance": "var_samp", **{name: name for name in ("stddev_samp", "stddev_pop", "var_samp", "var_pop")}}
"""The aggregates that are computed from a variance, with their names in DuckDB."""
_UNITS_DIGITS_MAX = 18
"""Most digits of a DECIMAL whose values fit BIGINT when they are counted in units of their last digit."""
_NARROW_DIGITS_MAX = 9
"""Most digits of a DECIMAL whose squares fit BIGINT."""
_DOUBLE_DIGITS_MAX = 14
"""Most digits of a DECIMAL whose units are found faster, and still exactly, in a double."""

SPREAD_MACROS = (
    # The squares are taken around the whole part of the mean.  A quotient of exact doubles is rounded once.  If the dividend is too large
    # for that, the whole part of the quotient is taken out, and the result counts if the error of its fraction cannot change it.
    """spread_parts(n, squares, rest, freedom) AS CASE WHEN CAST(n AS DOUBLE) * squares < 9e15
        THEN CAST(n * squares - rest * rest AS DOUBLE) / (n * freedom)
        WHEN squares // freedom < 9000000000000000 THEN invoke(lambda whole, part:
            CASE WHEN whole + part * (1 - 5e-16) = whole + part * (1 + 5e-16) THEN whole + part END,
            CAST(squares // freedom AS DOUBLE), CAST(squares % freedom * n - rest * rest AS DOUBLE) / (n * freedom)) END""",
    """exact_variance(size, total, squares, freedom) AS invoke(lambda n, q, r, f: spread_parts(n, q, r, f),
        size, squares - TRY(total // size * (total + total % size)), total % size, freedom)""",
)
"""Macros for variances, which each DuckDB database defines.  They take BIGINTs, and give NULL if they are not sure."""


def is_exact_spread(type_: SqlType) -> bool:
    """Return whether the variance of a type is computed from exact sums.  Values of other types are converted to doubles first."""
    return type_.is_integer or (type_.name is TypeName.DECIMAL and (type_.precision or math.inf) <= _UNITS_DIGITS_MAX)


def moment_count(type_: SqlType) -> int:
    """Return the number of sums that a variance needs.  Large values are squared by halves of 32 bits, so that nothing overflows."""
    return 2 if type_.name in (TypeName.SMALLINT, TypeName.INT) or (type_.precision or math.inf) <= _NARROW_DIGITS_MAX else 4


def _duckdb_moments(call: PrintedCall) -> list[str]:
    """Print the sum and the sums of squares, in units of the last digit."""
    value = call.operands[0]
    precision, scale = precision_and_scale(value.type) if value.type.name is TypeName.DECIMAL else (0, 0)
    wide = "DOUBLE" if precision <= _DOUBLE_DIGITS_MAX else f"DECIMAL(38,{scale})"
    units = f"CAST({f'CAST({value} AS {wide}) * {10**scale}' if scale else value} AS BIGINT)"
    high, low = f"({units} >> 32)", f"({units} & {2**32 - 1})"
    halves = [f"{high} * {high}", f"{high} * {low}", f"CAST({low} AS UBIGINT) * CAST({low} AS UBIGINT)"]
    return [f"sum({term}){call.clause}" for term in (units, *([f"{units} * {units}"] if moment_count(value.type) == 2 else halves))]


def _duckdb_moment(call: PrintedCall) -> str:
    """Print one of these sums, by its place."""
    place = call.operands[1].value
    assert isinstance(place, int), place
    return f"CAST({_duckdb_moments(call)[place]} AS DECIMAL(38,0))"


def _duckdb_spread(name: str, call: PrintedCall) -> str:
    return duckdb_exact_spread(name, call.types[0], call.printed("count({0}){c}"), _duckdb_moments(call))


def duckdb_exact_spread(name: str, type_: SqlType, count: str, moments: Sequence[str]) -> str:
    """Print one of SPREADS, from the number of values of a type, which is a BIGINT, and from their sums (MOMENT)."""
    scale = type_.scale or 0

    def printed(size: str, total: str, *halves: str) -> str:
        squares = halves[0] if len(halves) == 1 else "TRY(({0} * {3} + {1} * 2) * {3} + {2})".format(*halves, 2**32)
        freedom = size if name.endswith("_pop") else f"({size} - 1)"
        narrow = [f"CAST(TRY_CAST({each} AS DECIMAL(18,0)) AS BIGINT)" for each in (total, squares)]
        common = f"exact_variance({size}, {', '.join(narrow)}, {freedom} * {100**scale})"
        common = f"CASE WHEN {size} < {math.isqrt(4 * 10**15 // 100**scale)} THEN {'sqrt' * name.startswith('stddev')}({common}) END"
        python = f"{_SPREAD}(concat_ws(' ', {scale}, {size}, {total}, {'0, 0, ' * (len(halves) == 1)}{', '.join(halves)}), '{name}')"
        return f"CASE WHEN {freedom} > 0 THEN {f'coalesce({common}, {python})' if 100**scale < 10**15 else python} END"

    return once(printed, count, *moments)


def _spread(moments: str, name: str) -> float | None:
    """Return a variance or standard deviation.  moments: the scale, the count and four sums, of one or more sets of rows."""
    numbers = [int(word) for word in moments.split()]
    count, total, highs, mixed, lows = (sum(numbers[place::6]) for place in range(1, 6))
    return _of_deviations(name, count, Fraction(count * ((highs << 64) + (mixed << 33) + lows) - total * total, count * 100 ** numbers[0]))


def _spreads(moments: pa.Array, names: pa.Array) -> pa.Array:
    """Compute each distinct result once, because all rows of a window's partition have the same."""
    coded = moments.dictionary_encode()
    return pa.array([_spread(each, names[0].as_py()) for each in coded.dictionary.to_pylist()], pa.float64()).take(coded.indices)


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


_SPREAD = define_udf("spread", [TEXT, TEXT], DOUBLE, _spread, on_columns=_spreads)


def _finite(value: str) -> str:
    return f"(CASE WHEN NOT isfinite({value}) THEN 0 ELSE {value} END)"


def _define_spreads() -> None:
    fields = {"kind": FunctionKind.AGGREGATE, "strict": False}
    # Users cannot call the functions with names in upper case.  The binder chooses EXACT_… by `is_exact_spread`.
    define("MOMENT(each, int4) -> numeric", duckdb=_duckdb_moment, result_rule=lambda *_: decimal_of(PRECISION_MAX, 0), **fields)
    for name, duckdb in SPREADS.items():
        of_floats = f"({duckdb}({{d}}{_finite('{0}')}){{c}} + sum({{0}} - {{0}}){{c}})"
        define(f"{name}(float8) -> float8", duckdb=of_floats, fold=plain(of_values(partial(_float_spread, name))), **fields)
        define(
            f"EXACT_{name.upper()}(each) -> float8",
            duckdb=partial(_duckdb_spread, name),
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
