"""Mathematical functions.

Trigonometric functions return double precision, even for DECIMALs.  Roots, powers and logarithms of DECIMALs are DECIMALs with as many
digits as in Postgres.

Invariants:
- A DECIMAL is rounded half away from zero, a double half to even, as in Postgres.
"""

import math
from collections.abc import Callable, Sequence
from decimal import ROUND_CEILING, ROUND_DOWN, ROUND_FLOOR, ROUND_HALF_UP, Decimal
from functools import partial
from typing import Any

import numpy as np

from dsdb.sql.errors import DivisionByZeroError, LogarithmError, NumericOutOfRangeError, PowerError, SqlError, WidthBucketError
from dsdb.sql.functions import decimal_columns, decimals
from dsdb.sql.functions.operators import checked_float, checked_integer, integer_remainder
from dsdb.sql.functions.registry import NOT_CONSTANT, define
from dsdb.sql.functions.short_decimals import by_rounding, by_template, whole_quotient
from dsdb.sql.text.characters import split_at_blanks
from dsdb.sql.types.builtin.numeric import DIGITS_MAX, EXACT
from dsdb.sql.types.duckdb_operands import PrintedCall
from dsdb.sql.types.sql_type import NUMERIC, SqlType


def _define_integers() -> None:
    for code in ("int2", "int4", "int8"):
        define(f"abs({code}) -> {code}", duckdb="abs({0})", evaluate=checked_integer(code, abs))
    for code, name in (("int4", "INTEGER"), ("int8", "BIGINT")):
        define(f"gcd({code}, {code}) -> {code}", duckdb=f"CAST(gcd({{0}}, {{1}}) AS {name})", evaluate=checked_integer(code, math.gcd))
        define(f"lcm({code}, {code}) -> {code}", duckdb=f"CAST(lcm({{0}}, {{1}}) AS {name})", evaluate=checked_integer(code, math.lcm))
        define(f"div({code}, {code}) -> {code}", duckdb="({0} // {1})", evaluate=checked_integer(code, _quotient))
    for name, function in (("gcd", math.gcd), ("lcm", math.lcm)):
        define(
            f"{name}(numeric, numeric) -> numeric", evaluate=partial(decimals.of_units, function), result_rule=decimals.plain_type, since=3
        )
    define("factorial(int8) -> numeric", evaluate=_factorial, result_rule=lambda types, values: NUMERIC)
    define("bit_count(int8) -> int8", duckdb="{udf}", evaluate=lambda value: (value & (2**64 - 1)).bit_count())
    define(
        "to_hex(int4) -> text", duckdb="lower(to_hex(CAST({0} AS BIGINT) & 4294967295))", evaluate=lambda value: f"{value & 0xFFFFFFFF:x}"
    )
    define("to_hex(int8) -> text", duckdb="lower(to_hex({0}))", evaluate=lambda value: f"{value & (2**64 - 1):x}")
    define("width_bucket(float8, float8, float8, int4) -> int4", duckdb="{udf}", evaluate=_width_bucket)
    define("width_bucket(numeric, numeric, numeric, int4) -> int4", evaluate=_width_bucket, since=6)


def _quotient(left: int, right: int) -> int:
    # integer_remainder() raises the error for a zero divisor.
    return (left - integer_remainder(left, right)) // right


def _factorial(value: int) -> Decimal:
    if value < 0:
        raise NumericOutOfRangeError("factorial of a negative number is undefined")
    if value > 450:
        raise NumericOutOfRangeError("value overflows numeric format")
    return Decimal(math.factorial(value))


def _width_bucket(value: Any, low: Any, high: Any, count: int) -> int:
    """Return the bucket of a float or a Decimal."""
    if count <= 0:
        raise WidthBucketError("count must be greater than zero")
    if math.isnan(value) or math.isnan(low) or math.isnan(high):
        raise WidthBucketError("operand, lower bound, and upper bound cannot be NaN")
    if low in (math.inf, -math.inf) or high in (math.inf, -math.inf):
        raise WidthBucketError("lower and upper bounds must be finite")
    if low == high:
        raise WidthBucketError("lower bound cannot equal upper bound")
    if value < low if low < high else value > low:
        return 0
    if value >= high if low < high else value <= high:
        return _check_int4(count + 1)
    if isinstance(value, Decimal):
        return int(EXACT.divide_int(EXACT.multiply(EXACT.subtract(value, low), count), EXACT.subtract(high, low))) + 1
    if math.isinf(count * (high - low)):
        value, low, high = value / 2**32, low / 2**32, high / 2**32
    # PostgreSQL 15 computes in this order.  Since version 16, rounding cannot move a value behind the last bucket.
    return min(int(count * (value - low) / (high - low) + 1), count)


_check_int4 = checked_integer("int4", lambda value: value)


def _rounder(mode: str) -> Callable[[Decimal], Decimal]:
    return lambda value: _plain(value.to_integral_value(mode, EXACT)) if value.is_finite() else value


def _plain(value: Decimal) -> Decimal:
    return value.quantize(Decimal(1), context=EXACT) if value else Decimal(0)


def _scale_rule(types: Sequence[SqlType], values: Sequence[Any]) -> SqlType:
    digits = values[1]
    if types[0] == NUMERIC or digits is None or digits is NOT_CONSTANT:
        return NUMERIC
    (precision, scale), wanted = decimals.precision_and_scale(types[0]), max(int(digits), 0)
    if values[0] is not NOT_CONSTANT and precision - scale + wanted + (digits < 0) > decimals.PRECISION_MAX:
        return NUMERIC
    return decimals.decimal_of(precision - scale + wanted + 1, wanted)


def _round_to(mode: str) -> Callable[[Decimal, int], Decimal]:
    def evaluate(value: Decimal, digits: int) -> Decimal:
        if not value.is_finite():
            return value
        digits = max(min(digits, DIGITS_MAX), -DIGITS_MAX)
        rounded = value.quantize(decimals.unit_of(digits), mode, EXACT)
        return EXACT.quantize(rounded, decimals.unit_of(max(digits, 0)))

    return evaluate


def _duckdb_round(function: str, call: PrintedCall) -> str:
    # Rounding to more digits than the argument has changes nothing.  The cast adds the zeros.
    digits = f"least({call.operands[1]}, {decimals.precision_and_scale(call.types[0])[1]})"
    return f"CAST({function}({call.operands[0]}, {digits}) AS {decimals.duckdb_name(call.result)})"


def _sign(value: Any) -> Any:
    return value if value != value else (value > 0) - (value < 0)


def _define_decimals() -> None:
    define(
        "abs(numeric) -> numeric",
        duckdb="abs({0})",
        evaluate=Decimal.copy_abs,
        result_rule=decimals.same_type,
        short_rule=by_template("short_abs({})"),
    )
    for name, mode, duckdb in (
        ("ceil", ROUND_CEILING, "ceil"),
        ("ceiling", ROUND_CEILING, "ceil"),
        ("floor", ROUND_FLOOR, "floor"),
        ("round", ROUND_HALF_UP, "round"),
        ("trunc", ROUND_DOWN, "trunc"),
    ):
        define(
            f"{name}(numeric) -> numeric",
            duckdb=partial(_duckdb_integral, duckdb),
            evaluate=_rounder(mode),
            result_rule=decimals.integral_type,
            short_rule=by_rounding(duckdb),
            on_columns=partial(decimal_columns.rounded, mode),
        )
    for name, mode in (("round", ROUND_HALF_UP), ("trunc", ROUND_DOWN)):
        define(
            f"{name}(numeric, int4) -> numeric",
            duckdb=partial(_duckdb_round, name),
            evaluate=decimals.arithmetic(_round_to(mode)),
            typed=True,
            result_rule=_scale_rule,
            short_rule=by_rounding(name),
            on_columns=partial(decimal_columns.rounded, mode),
        )
    define(
        "sign(numeric) -> numeric",
        duckdb="CAST(sign({0}) AS DECIMAL(1,0))",
        evaluate=lambda value: Decimal(_sign(value)),
        result_rule=lambda types, values: NUMERIC if types[0] == NUMERIC else decimals.decimal_of(1, 0),
        short_rule=by_template("(CAST(sign({} >> 4) AS BIGINT) * 16)"),
    )
    define("div(numeric, numeric) -> numeric", evaluate=_whole_quotient, result_rule=decimals.plain_type, short_rule=whole_quotient)
    define("log(numeric, numeric) -> numeric", evaluate=decimals.logarithm, result_rule=decimals.plain_type)
    define("scale(numeric) -> int4", evaluate=_scale, strict=False, since=3)
    define("min_scale(numeric) -> int4", evaluate=lambda value: None if value is None else _scale(_trimmed(value)), strict=False, since=3)
    define("trim_scale(numeric) -> numeric", evaluate=_trimmed, result_rule=decimals.plain_type, since=3)


def _define_estimated(names: str, arguments: str, exact: Callable[..., Decimal], estimate: Callable[..., decimal_columns.Estimate]) -> None:
    on_columns = partial(decimal_columns.estimated, estimate, exact)
    for name in split_at_blanks(names):
        define(f"{name}({arguments}) -> numeric", evaluate=exact, result_rule=decimals.plain_type, on_columns=on_columns)


def _scale(value: Decimal | None) -> int | None:
    return max(-int(value.as_tuple().exponent), 0) if value is not None and value.is_finite() else None


def _trimmed(value: Decimal) -> Decimal:
    digits = f"{value:f}"
    return Decimal(digits.rstrip("0") if "." in digits else digits)


def _whole_quotient(left: Decimal, right: Decimal) -> Decimal:
    if not (left.is_finite() and right.is_finite()):
        return decimals.quotient(left, right)
    if not right:
        raise DivisionByZeroError("division by zero")
    return decimals.check_digits(_plain(EXACT.divide_int(left, right)))


def _duckdb_integral(function: str, call: PrintedCall) -> str:
    precision, scale = decimals.precision_and_scale(call.types[0])
    # Add a digit before the point, because 9.5 of DECIMAL(2,1) is rounded up to 10.
    wide = min(precision + 1, decimals.PRECISION_MAX)
    return f"CAST({function}(CAST({call.operands[0]} AS DECIMAL({wide},{scale}))) AS {decimals.duckdb_name(call.result)})"


def _domain(function: Callable[..., float], message: str, error_class: type[SqlError] = NumericOutOfRangeError) -> Callable[..., float]:
    def evaluate(*values: float) -> float:
        try:
            return function(*values)
        except ValueError:
            raise error_class(message) from None
        except OverflowError:
            raise NumericOutOfRangeError("value out of range: overflow") from None

    return evaluate


def _power(base: float, exponent: float) -> float:
    if base == 0 and exponent < 0:
        raise PowerError("zero raised to a negative power is undefined")
    if base < 0 and math.isfinite(exponent) and exponent != math.floor(exponent):
        raise PowerError("a negative number raised to a non-integer power yields a complex result")
    return math.pow(base, exponent)


def _log(value: float) -> float:
    if value == 0:
        raise LogarithmError("cannot take logarithm of zero")
    if value < 0:
        raise LogarithmError("cannot take logarithm of a negative number")
    return math.log(value)


def _log_of(base: float, value: float) -> float:
    divisor, dividend = _log(base), _log(value)
    if not divisor:
        raise DivisionByZeroError("division by zero")
    return dividend / divisor


def _log10(value: float) -> float:
    _log(value)
    return math.log10(value)


def _round_half_even(value: float) -> float:
    return float(round(value)) if math.isfinite(value) else value


_DUCKDB_POWER = (
    "(CASE WHEN {0} < 0 AND {1} <> floor({1}) "
    "THEN error('[2201F] a negative number raised to a non-integer power yields a complex result') "
    "WHEN {0} = 0 AND {1} < 0 THEN error('[2201F] zero raised to a negative power is undefined') ELSE pow({0}, {1}) END)"
)
_DUCKDB_ACOSH = "(CASE WHEN {0} < 1 THEN error('[22003] input is out of range') ELSE acosh({0}) END)"


def _atanh(value: float) -> float:
    return math.copysign(math.inf, value) if abs(value) == 1 else math.atanh(value)


def _or_infinity(function: Callable[[float], float]) -> Callable[[float], float]:
    """Wrap a function so that it returns infinity on overflow.  In Postgres only the hyperbolic functions do."""

    def evaluate(value: float) -> float:
        try:
            return function(value)
        except OverflowError:
            return math.copysign(math.inf, function(math.copysign(1, value)))

    return evaluate


def _integral(function: Callable[[float], int]) -> Callable[[float], float]:
    return lambda value: float(function(value)) if math.isfinite(value) else value


def _define_floats() -> None:
    for code in ("float4", "float8"):
        define(f"abs({code}) -> {code}", duckdb="abs({0})", evaluate=abs)
    for name, duckdb, function in (
        ("ceil", "ceil({0})", _integral(math.ceil)),
        ("ceiling", "ceil({0})", _integral(math.ceil)),
        ("floor", "floor({0})", _integral(math.floor)),
        ("trunc", "trunc({0})", _integral(math.trunc)),
        ("round", "round_even({0}, 0)", _round_half_even),
        ("sign", "CAST(sign({0}) AS DOUBLE)", lambda value: float((value > 0) - (value < 0))),
        ("sqrt", "sqrt({0})", _domain(math.sqrt, "cannot take square root of a negative number", PowerError)),
        ("cbrt", "cbrt({0})", lambda value: math.cbrt(value)),
        ("exp", "exp({0})", checked_float(math.exp)),
        ("ln", "ln({0})", _log),
        ("log", "log10({0})", _log10),
        ("log10", "log10({0})", _log10),
        ("degrees", "degrees({0})", checked_float(math.degrees)),
        ("radians", "radians({0})", math.radians),
        ("sin", "sin({0})", _domain(math.sin, "input is out of range")),
        ("cos", "cos({0})", _domain(math.cos, "input is out of range")),
        ("tan", "tan({0})", _domain(math.tan, "input is out of range")),
        (
            "cot",
            "(CASE WHEN {0} = 0 THEN {udf} ELSE cot({0}) END)",
            _domain(lambda value: 1 / math.tan(value) if value else math.copysign(math.inf, value), "input is out of range"),
        ),
        ("asin", "asin({0})", _domain(math.asin, "input is out of range")),
        ("acos", "acos({0})", _domain(math.acos, "input is out of range")),
        ("atan", "atan({0})", math.atan),
        ("sinh", "sinh({0})", _or_infinity(math.sinh)),
        ("cosh", "cosh({0})", _or_infinity(math.cosh)),
        ("tanh", "tanh({0})", math.tanh),
        ("asinh", "asinh({0})", math.asinh),
        ("acosh", _DUCKDB_ACOSH, _domain(math.acosh, "input is out of range")),
        ("atanh", "atanh({0})", _domain(_atanh, "input is out of range")),
    ):
        define(f"{name}(float8) -> float8", duckdb=duckdb, evaluate=function)
    for name in ("power", "pow", "^"):
        define(f"{name}(float8, float8) -> float8", duckdb=_DUCKDB_POWER, evaluate=checked_float(_power))
    define("atan2(float8, float8) -> float8", duckdb="atan2({0}, {1})", evaluate=math.atan2)
    define("log(float8, float8) -> float8", duckdb="{udf}", evaluate=_log_of)


_define_integers()
_define_estimated("sqrt", "numeric", decimals.square_root, decimal_columns.near_root)
_define_estimated("exp", "numeric", decimals.exponential, decimal_columns.near_exponential)
_define_estimated("ln", "numeric", decimals.natural_logarithm, partial(decimal_columns.near_logarithm, np.log))
_define_estimated("log log10", "numeric", partial(decimals.logarithm, Decimal(10)), partial(decimal_columns.near_logarithm, np.log10))
_define_estimated("power pow ^", "numeric, numeric", decimals.power, decimal_columns.near_power)
_define_decimals()
_define_floats()
