"""Arithmetic, bit and string operators.

Invariants:
- An integer result that does not fit its type is an error (22003).  Division truncates toward zero; the remainder has the dividend's sign.
- A float result that overflows is an error, one that underflows is 0.  `dsdb.sql.duckdb.printer` adds this check to DuckDB's SQL.

Not here: comparisons, AND, OR and NOT (`dsdb.sql.bind.scalars.operators`).
"""

import math
import operator
from collections.abc import Callable
from decimal import Decimal
from functools import partial
from typing import Any

from dsdb.sql.errors import DatetimeOverflowError, DivisionByZeroError, NumericOutOfRangeError
from dsdb.sql.functions import decimal_columns, decimals
from dsdb.sql.functions.infinite_times import FINITE_ONLY
from dsdb.sql.functions.memory_limits import concatenate
from dsdb.sql.functions.registry import OVERLOADS, define
from dsdb.sql.functions.short_decimals import by_template
from dsdb.sql.types.builtin.floats import round_real
from dsdb.sql.types.builtin.numeric import EXACT
from dsdb.sql.types.builtin.times import interval_span
from dsdb.sql.types.times.calendar import SECOND_MICROSECONDS, add_interval, check_date, check_interval, check_timestamp
from dsdb.storage.datum import DATE_MAX, DATE_MIN, DAY_MICROSECONDS, MONTH_DAYS, TIMESTAMP_MIN, Interval

DAY_SECONDS = 86_400
_ARITHMETIC = {"+": operator.add, "-": operator.sub, "*": operator.mul}
_BITS = {"int2": 16, "int4": 32, "int8": 64}
_INTEGER_NAMES = {"int2": "smallint", "int4": "integer", "int8": "bigint"}
_DUCKDB_INTEGERS = {"int2": "SMALLINT", "int4": "INTEGER", "int8": "BIGINT"}


def checked_integer(code: str, function: Callable[..., int]) -> Callable[..., int]:
    """Wrap a function on integers so that it raises an error if the result does not fit a type."""
    bound = 1 << (_BITS[code] - 1)
    message = f"{_INTEGER_NAMES[code]} out of range"

    def evaluate(*values: int) -> int:
        result = function(*values)
        if -bound <= result < bound:
            return result
        raise NumericOutOfRangeError(message)

    return evaluate


def _divide(left: int, right: int) -> int:
    if not right:
        raise DivisionByZeroError("division by zero")
    quotient = abs(left) // abs(right)
    return quotient if (left < 0) == (right < 0) else -quotient


def integer_remainder(left: int, right: int) -> int:
    """Return the remainder of an integer division, which has the dividend's sign.  Raises DivisionByZeroError."""
    if not right:
        raise DivisionByZeroError("division by zero")
    return int(math.fmod(left, right)) if abs(left) < 2**53 and abs(right) < 2**53 else left - right * _divide(left, right)


def checked_float(function: Callable[..., float], *, single: bool = False) -> Callable[..., float]:
    """Wrap a function on floats so that it raises an error if finite arguments result in infinity.  single: round to REAL."""

    def evaluate(*values: float) -> float:
        try:
            result = function(*values)
        except OverflowError:
            raise NumericOutOfRangeError("value out of range: overflow") from None
        if math.isinf(result) and not any(math.isinf(value) for value in values):
            raise NumericOutOfRangeError("value out of range: overflow")
        return round_real(result) if single else result

    return evaluate


def _float_divide(left: float, right: float) -> float:
    if right == 0 and not math.isnan(left):
        raise DivisionByZeroError("division by zero")
    return left / right if not math.isnan(left) else left


def _within(symbol: str, bound: float) -> str:
    """Return the `Overload.inline` of an operator whose results need no check below some magnitude."""
    return f"{{result}} if -{bound} < ({{result}} := {{0}} {symbol} {{1}}) < {bound} else {{call}}"


def _define_integers() -> None:
    for code in _BITS:
        pair = f"({code}, {code}) -> {code}"
        for symbol, operation in _ARITHMETIC.items():
            inline = _within(symbol, 1 << (_BITS[code] - 1))
            define(f"{symbol}{pair}", duckdb=f"({{0}} {symbol} {{1}})", evaluate=checked_integer(code, operation), inline=inline)
        define(
            f"/{pair}", duckdb="({0} // {1})", evaluate=checked_integer(code, _divide), inline="{0} // {1} if {0} >= 0 < {1} else {call}"
        )
        for name in ("%", "mod"):
            define(f"{name}{pair}", duckdb="({0} % {1})", evaluate=integer_remainder, inline="{0} % {1} if {0} >= 0 < {1} else {call}")
        define(f"&{pair}", duckdb="({0} & {1})", evaluate=operator.and_)
        define(f"|{pair}", duckdb="({0} | {1})", evaluate=operator.or_)
        define(f"#{pair}", duckdb="xor({0}, {1})", evaluate=operator.xor)
        define(f"<<({code}, int4) -> {code}", duckdb=_duckdb_shift_left(code), evaluate=_shift_left(_BITS[code]))
        define(f">>({code}, int4) -> {code}", duckdb=_duckdb_shift_right(code), evaluate=_shift_right(_BITS[code]))
        define(f"~({code}) -> {code}", duckdb="(~{0})", evaluate=operator.invert)
        # DuckDB's negation of the smallest value would return a wider type instead of an error.
        define(
            f"neg({code}) -> {code}", duckdb=f"(CAST(0 AS {_DUCKDB_INTEGERS[code]}) - {{0}})", evaluate=checked_integer(code, operator.neg)
        )
        define(f"pos({code}) -> {code}", duckdb="{0}", evaluate=operator.pos)


def _duckdb_count(code: str) -> str:
    wrap = max(_BITS[code], 32)
    return f"CAST((({{1}} % {wrap} + {wrap}) % {wrap}) AS {_DUCKDB_INTEGERS[code]})"


def _duckdb_shift_right(code: str) -> str:
    if code == "int2":
        return f"CAST((CAST({{0}} AS INTEGER) >> {_duckdb_count('int4')}) AS SMALLINT)"
    return f"({{0}} >> {_duckdb_count(code)})"


def _duckdb_shift_left(code: str) -> str:
    # DuckDB's shift raises an error if bits are lost.  So shift in a wider type, mask the result and restore the sign.
    bits, wide = _BITS[code], "HUGEINT" if code == "int8" else "BIGINT"
    ones = f"CAST({(1 << bits) - 1} AS {wide})"
    value = f"(CAST({{0}} AS {wide}) & {ones})"
    cut = f"(({value} << CAST({_duckdb_count('int4' if code == 'int2' else code)} AS {wide})) & {ones})"
    sign = f"(CASE WHEN {cut} > {(1 << (bits - 1)) - 1} THEN CAST({1 << bits} AS {wide}) ELSE 0 END)"
    return f"CAST({cut} - {sign} AS {_DUCKDB_INTEGERS[code]})"


def _shift_left(bits: int) -> Callable[[int, int], int]:
    # As in Postgres's C code, the count is taken modulo the width (32 for smallint, whose result is truncated to 16 bits).
    def evaluate(value: int, count: int) -> int:
        result = value << (count % max(bits, 32))
        result &= (1 << bits) - 1
        return result - (1 << bits) if result >> (bits - 1) else result

    return evaluate


def _shift_right(bits: int) -> Callable[[int, int], int]:
    return lambda value, count: value >> (count % max(bits, 32))


def _define_decimals() -> None:
    for name, symbol, operation, rule, short, on_columns in (
        ("+", "+", EXACT.add, decimals.sum_type, "short_add({}, {})", "add"),
        ("-", "-", EXACT.subtract, decimals.sum_type, "short_add({}, short_negate({}))", "subtract"),
        ("*", "*", EXACT.multiply, decimals.product_type, "short_multiply({}, {})", "multiply"),
        ("%", "%", decimals.remainder, decimals.remainder_type, "short_remainder({}, {})", None),
        ("mod", "%", decimals.remainder, decimals.remainder_type, "short_remainder({}, {})", None),
    ):
        define(
            f"{name}(numeric, numeric) -> numeric",
            duckdb=partial(decimals.duckdb_arithmetic, symbol),
            evaluate=decimals.arithmetic(operation),
            typed=True,
            result_rule=rule,
            short_rule=by_template(short),
            on_columns=on_columns and partial(decimal_columns.combined, on_columns),
        )
    define(
        "/(numeric, numeric) -> numeric", evaluate=decimals.quotient, result_rule=decimals.plain_type, on_columns=decimal_columns.quotients
    )
    # Makes equal plain DECIMALs equal texts.  Users cannot call it, because function names are folded to lower case.
    define(
        "CANONICAL(numeric) -> numeric", evaluate=decimals.canonical, result_rule=decimals.plain_type, plain_function="numeric_canonical"
    )
    define(
        "neg(numeric) -> numeric",
        duckdb="(-{0})",
        evaluate=_negate_decimal,
        result_rule=decimals.same_type,
        short_rule=by_template("short_negate({})"),
    )
    define("pos(numeric) -> numeric", duckdb="{0}", evaluate=lambda value: value, result_rule=decimals.same_type)


def _negate_decimal(value: Decimal) -> Decimal:
    return value.copy_negate() if value and not value.is_nan() else value


def _define_floats() -> None:
    pairs = (("float4", "float4", "float4"), ("float4", "float8", "float8"), ("float8", "float4", "float8"), ("float8", "float8", "float8"))
    for left, right, result in pairs:
        signature, single = f"({left}, {right}) -> {result}", result == "float4"
        for symbol, operation in _ARITHMETIC.items():
            evaluate, inline = checked_float(operation, single=single), None if single else _within(symbol, 1e308)
            define(f"{symbol}{signature}", duckdb=f"({{0}} {symbol} {{1}})", evaluate=evaluate, inline=inline)
        define(f"/{signature}", duckdb="({0} / {1})", evaluate=checked_float(_float_divide, single=single))
    for code in ("float4", "float8"):
        define(f"neg({code}) -> {code}", duckdb="(-{0})", evaluate=operator.neg)
        define(f"pos({code}) -> {code}", duckdb="{0}", evaluate=operator.pos)


def _scaled_interval(value: Interval, scale: Callable[[int], float]) -> Interval:
    """Multiply or divide each part of an interval, as Postgres does.

    A fraction of a month becomes days of a 30-day month, and a fraction of a day becomes seconds.

    Raises: DatetimeOverflowError.
    """
    months, days, clock = (scale(part) for part in value)
    if not (abs(months) < 2**31 and abs(days) < 2**31):  # not for NaN either
        raise DatetimeOverflowError("interval out of range")
    whole_months, whole_days = int(months), int(days)
    month_days = round((months - whole_months) * MONTH_DAYS, 6)
    seconds = round((days - whole_days + month_days - int(month_days)) * DAY_SECONDS, 6)
    carried = int(seconds / DAY_SECONDS)
    clock += (seconds - carried * DAY_SECONDS) * SECOND_MICROSECONDS
    if not abs(clock) < 2**63:
        raise DatetimeOverflowError("interval out of range")
    return check_interval((whole_months, whole_days + int(month_days) + carried, round(clock)))


def scale_interval(value: Interval, factor: float) -> Interval:
    """Multiply an interval by a number.

    Raises: DatetimeOverflowError.
    """
    return _scaled_interval(value, lambda part: part * factor)


def divide_interval(value: Interval, divisor: float) -> Interval:
    """Divide an interval by a number.  Raises DivisionByZeroError, DatetimeOverflowError."""
    if divisor == 0:
        raise DivisionByZeroError("division by zero")
    return _scaled_interval(value, lambda part: part / divisor)


def _timestamp_difference(left: int, right: int) -> Interval:
    # Truncate toward zero, so that days and time have the same sign.
    difference = left - right
    days = abs(difference) // DAY_MICROSECONDS * (1 if difference >= 0 else -1)
    return 0, days, difference - days * DAY_MICROSECONDS


def _negate_interval(value: Interval) -> Interval:
    return check_interval((-value[0], -value[1], -value[2]))


def _add_intervals(left: Interval, right: Interval) -> Interval:
    return check_interval((left[0] + right[0], left[1] + right[1], left[2] + right[2]))


_DUCKDB_DIFFERENCE = (
    f"{FINITE_ONLY}(to_days(CAST((epoch_us({{0}}) - epoch_us({{1}})) // {DAY_MICROSECONDS} AS INTEGER)) "
    f"+ to_microseconds((epoch_us({{0}}) - epoch_us({{1}})) % {DAY_MICROSECONDS})) END)"
)


def _check_date_range(text: str) -> str:
    """Add a range check to a date expression, because DuckDB's range is wider than Postgres's."""
    first, last = (f"(DATE '1970-01-01' + {days})" for days in (DATE_MIN, DATE_MAX))
    return f"(CASE WHEN ({text} < {first} OR {text} > {last}) AND isfinite({text}) THEN error('[22008] date out of range') ELSE {text} END)"


def _check_timestamp_range(text: str) -> str:
    """Add a range check to a timestamp expression.  DuckDB's earliest timestamp differs from Postgres's, the latest is the same."""
    is_wrong = f"t < make_timestamp({TIMESTAMP_MIN}) AND isfinite(t)"
    return f"invoke(lambda t: CASE WHEN {is_wrong} THEN error('[22008] timestamp out of range') ELSE t END, {text})"


def _define_times() -> None:
    _define_commutative("date, int4", "date", _check_date_range("({0} + {1})"), lambda day, count: check_date(day + count))
    define("-(date, int4) -> date", duckdb=_check_date_range("({0} - {1})"), evaluate=lambda day, count: check_date(day - count))
    define(
        "-(date, date) -> int4",
        duckdb=f"{FINITE_ONLY}CAST(({{0}} - {{1}}) AS INTEGER) END)".replace("timestamps", "dates"),
        evaluate=operator.sub,
    )
    _define_commutative("date, time", "timestamp", "({0} + {1})", lambda day, time: check_timestamp(day * DAY_MICROSECONDS + time))
    for code in ("timestamp", "timestamptz"):
        # From a TIMESTAMPTZ, DuckDB would subtract hours before months.
        form = "{}" if code == "timestamp" else "utc_moment({})"
        first = "{0}" if code == "timestamp" else "utc_timestamp({0})"
        _define_commutative(f"{code}, interval", code, form.format(_check_timestamp_range(f"({first} + {{1}})")), add_interval)
        define(
            f"-({code}, interval) -> {code}",
            duckdb=form.format(_check_timestamp_range(f"({first} - {{1}})")),
            evaluate=lambda ts, span: add_interval(ts, _negate_interval(span)),
        )
        define(f"-({code}, {code}) -> interval", duckdb=_DUCKDB_DIFFERENCE, evaluate=_timestamp_difference)
    _define_commutative(
        "date, interval",
        "timestamp",
        _check_timestamp_range("(CAST({0} AS TIMESTAMP) + {1})"),
        lambda day, span: add_interval(day * DAY_MICROSECONDS, span),
    )
    define(
        "-(date, interval) -> timestamp",
        duckdb=_check_timestamp_range("(CAST({0} AS TIMESTAMP) - {1})"),
        evaluate=lambda day, span: add_interval(day * DAY_MICROSECONDS, _negate_interval(span)),
    )
    _define_commutative("time, interval", "time", "({0} + {1})", lambda time, span: (time + span[2]) % DAY_MICROSECONDS)
    define("-(time, interval) -> time", duckdb="({0} - {1})", evaluate=lambda time, span: (time - span[2]) % DAY_MICROSECONDS)
    define(
        "-(time, time) -> interval",
        duckdb="to_microseconds(epoch_us({0}) - epoch_us({1}))",
        evaluate=lambda left, right: (0, 0, left - right),
    )
    define("+(interval, interval) -> interval", duckdb="({0} + {1})", evaluate=_add_intervals)
    define(
        "-(interval, interval) -> interval",
        duckdb="({0} - {1})",
        evaluate=lambda left, right: _add_intervals(left, _negate_interval(right)),
    )
    define("neg(interval) -> interval", duckdb="(-{0})", evaluate=_negate_interval)
    define("*(interval, float8) -> interval", duckdb="{udf}", evaluate=scale_interval)
    define("*(float8, interval) -> interval", duckdb="{udf}", evaluate=lambda by, span: scale_interval(span, by))
    define("/(interval, float8) -> interval", duckdb="{udf}", evaluate=divide_interval)


def _define_commutative(pair: str, result: str, duckdb: str, evaluate: Callable[[Any, Any], Any]) -> None:
    """Define an addition for both orders of its operands."""
    left, right = pair.split(", ")
    define(f"+({pair}) -> {result}", duckdb=duckdb, evaluate=evaluate)
    define(f"+({right}, {left}) -> {result}", duckdb=duckdb.format("{1}", "{0}"), evaluate=lambda a, b: evaluate(b, a))


def _define_strings() -> None:
    # The binder has already cast the other operand of `any || text` to text.
    define("||(text, text) -> text", duckdb="({0} || {1})", evaluate=concatenate)
    define("||(bytea, bytea) -> bytea", duckdb="({0} || {1})", evaluate=concatenate)
    # Pads a parameter that is compared with a CHAR(n).  Longer text stays longer and equals no value.  Users cannot call it, as above.
    define(
        "PADDED(bpchar, int4) -> bpchar",
        duckdb="rpad(rtrim({0}, ' '), CAST(greatest(length(rtrim({0}, ' ')), {1}) AS INTEGER), ' ')",
        evaluate=lambda text, length: text.rstrip(" ").ljust(length),
    )


def _define_distance(code: str) -> None:
    """Define `<->` of the extension btree_gist: the greater value minus the lesser one."""
    minus = OVERLOADS[f"-({code},{code})"]
    subtract, key = minus.evaluate, interval_span if code == "interval" else None
    assert subtract is not None, minus
    define(
        f"<->({code}, {code}) -> {minus.result} since=6",
        duckdb="{udf}",
        evaluate=lambda *pair: subtract(*sorted(pair, key=key, reverse=True)),
        takes_infinity=True,
        own_extension="btree_gist",
    )


_define_integers()
_define_decimals()
_define_floats()
_define_times()
_define_strings()
for _code in (*_BITS, "float4", "float8", "date", "time", "timestamp", "timestamptz", "interval"):
    _define_distance(_code)
