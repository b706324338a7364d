"""Functions of dates, times and intervals.

Invariants:
- Functions of a TIMESTAMPTZ use UTC.  The binder converts their arguments to the session's time zone, if that is another.
- extract() returns a DECIMAL whose scale depends on the field, date_part() returns the same value as a double.
- Only a plain DECIMAL holds infinity.  So extract() of an infinite time makes its statement run again with wide_numerics.

Not here: time zones (`time_zones`).
"""

import math
from collections.abc import Callable, Sequence
from decimal import Decimal
from functools import partial
from typing import Any

from dsdb.sql.errors import DatetimeOverflowError, FeatureNotSupportedError, InvalidParameterError
from dsdb.sql.functions.decimals import decimal_of, duckdb_name, quotient, unit_of
from dsdb.sql.functions.infinite_times import FINITE_ONLY, INFINITIES, with_infinities
from dsdb.sql.functions.python_udfs import define_udf
from dsdb.sql.functions.registry import TYPE_CODES, define
from dsdb.sql.text.characters import ascii_lower, split_at_blanks
from dsdb.sql.types.builtin.numeric import EXACT, InfiniteFieldError
from dsdb.sql.types.duckdb_operands import PrintedCall, literal_of, once
from dsdb.sql.types.sql_type import DOUBLE, NUMERIC, TEXT, TIMESTAMP, TIMESTAMPTZ, SqlType, TypeName
from dsdb.sql.types.times.calendar import (
    HOUR_MICROSECONDS,
    JULIAN_EPOCH,
    MINUTE_MICROSECONDS,
    SECOND_MICROSECONDS,
    TIMESTAMP_INFINITY,
    check_date,
    check_interval,
    check_timestamp,
    civil_from_days,
    days_from_civil,
    iso_week,
    month_length,
)
from dsdb.sql.types.times.time_fields import UNITS
from dsdb.sql.types.times.time_format import round_seconds
from dsdb.storage.datum import DAY_MICROSECONDS, MONTH_DAYS, Interval

FRACTIONS = {"second": 6, "milliseconds": 3, "epoch": 6}
"""Digits after the point of each field that has a fraction."""
_GROWING = frozenset({"year", "decade", "century", "millennium", "isoyear", "epoch", "julian"})
"""The fields that are infinite for an infinite time.  The others repeat, and are NULL."""
_DUCKDB_INFINITE_FIELD = f"error('[22003] {InfiniteFieldError.MESSAGE}')"


def field_named(name: str) -> str:
    """Return the canonical name of a field."""
    return UNITS.get(ascii_lower(name), ascii_lower(name))


def _century(year: int, span: int) -> int:
    return (year + span - 1) // span if year > 0 else -((span - year) // span)


def _date_field(field: str, days: int) -> int | None:
    year, month, day = civil_from_days(days)
    shown = year if year > 0 else year - 1
    values: dict[str, Callable[[], int]] = {
        "year": lambda: shown,
        "month": lambda: month,
        "day": lambda: day,
        "decade": lambda: year // 10,
        "century": lambda: _century(year, 100),
        "millennium": lambda: _century(year, 1000),
        "quarter": lambda: (month + 2) // 3,
        "dow": lambda: (days + 4) % 7,
        "isodow": lambda: (days + 3) % 7 + 1,
        "doy": lambda: days - days_from_civil(year, 1, 1) + 1,
        "week": lambda: iso_week(days)[1],
        "julian": lambda: days + JULIAN_EPOCH,
        "isoyear": lambda: iso_week(days)[0] - (iso_week(days)[0] <= 0),
    }
    value = values.get(field)
    return None if value is None else value()


def clock_field(field: str, microseconds: int) -> Decimal | None:
    """Return a field of a time of day; None for other fields than hours and less."""
    minute_part = microseconds % MINUTE_MICROSECONDS
    if field == "hour":
        return Decimal(microseconds // HOUR_MICROSECONDS)
    if field == "minute":
        return Decimal(microseconds // MINUTE_MICROSECONDS % 60)
    if field == "second":
        return Decimal(minute_part).scaleb(-6)
    if field == "milliseconds":
        return Decimal(minute_part).scaleb(-3)
    if field == "microseconds":
        return Decimal(minute_part)
    return None


def _unknown_field(field: str, type_name: str) -> InvalidParameterError:
    return InvalidParameterError(f'unit "{field}" not recognized for type {type_name}')


def _extract_timestamp(name: str, value: int) -> Decimal:
    field = field_named(name)
    if field == "epoch":
        return Decimal(value).scaleb(-6)
    if field == "julian":
        days, time = divmod(value, DAY_MICROSECONDS)
        return EXACT.add(days + JULIAN_EPOCH, quotient(Decimal(time), Decimal(DAY_MICROSECONDS)))
    found = _date_field(field, value // DAY_MICROSECONDS)
    clock = Decimal(found) if found is not None else clock_field(field, value % DAY_MICROSECONDS)
    if clock is None:
        raise _unknown_field(name, "timestamp")
    return clock


def _extract_date(name: str, value: int) -> Decimal:
    field = field_named(name)
    found = value * 86_400 if field == "epoch" else _date_field(field, value)
    if found is None:
        raise _unknown_field(name, "date")
    return Decimal(found)


def _extract_date_part(name: str, value: int) -> Decimal:
    return _extract_timestamp(name, value * DAY_MICROSECONDS)


def _extract_time(name: str, value: int) -> Decimal:
    field = field_named(name)
    found = Decimal(value).scaleb(-6) if field == "epoch" else clock_field(field, value)
    if found is None:
        raise _unknown_field(name, "time")
    return found


def _truncated(value: int, by: int) -> int:
    return abs(value) // by * (1 if value >= 0 else -1)


def _extract_interval(name: str, value: Interval) -> Decimal:
    months, days, microseconds = value
    field = field_named(name)
    years = _truncated(months, 12)
    if field == "epoch":
        seconds = years * Decimal("31557600") + (months - years * 12) * 2_592_000 + days * 86_400
        return seconds + Decimal(microseconds).scaleb(-6)
    simple = {
        "year": years,
        "month": months - years * 12,
        "quarter": _truncated(months - years * 12, 3) + 1,
        "decade": _truncated(years, 10),
        "century": _truncated(years, 100),
        "millennium": _truncated(years, 1000),
        "day": days,
    }
    if field in simple:
        return Decimal(simple[field])
    clock = clock_field(field, abs(microseconds))
    if clock is None:
        raise _unknown_field(name, "interval")
    return -clock if microseconds < 0 else clock  # a product would give a negative zero


CLOCK_FIELDS = frozenset({"hour", "minute", "second", "milliseconds", "microseconds", "epoch"})
_DAY_FIELDS = frozenset({"year", "month", "day", "decade", "century", "millennium", "quarter", "dow", "isodow", "doy", "week", "isoyear"})
_DAY_FIELDS |= {"julian"}
_UNSUPPORTED = frozenset({"timezone", "timezone_hour", "timezone_minute"})
"""Further fields, which only types with a zone have."""
_SPAN_FIELDS = frozenset({"year", "month", "day", "decade", "century", "millennium", "quarter"}) | CLOCK_FIELDS
_FIELDS = {
    TypeName.DATE: _DAY_FIELDS | {"epoch"},
    TypeName.TIME: CLOCK_FIELDS,
    TypeName.INTERVAL: _SPAN_FIELDS,
    TypeName.TIMESTAMP: _DAY_FIELDS | CLOCK_FIELDS,
    TypeName.TIMESTAMPTZ: _DAY_FIELDS | CLOCK_FIELDS,
}


FIELD_NAMES = sorted({*_FIELDS[TypeName.TIMESTAMP], "timezone", "timezone_hour", "timezone_minute"})
"""The canonical names of the fields that some type has."""


def _known_field(name: str, fields: str, type_name: str) -> str:
    """Return the canonical name of a field, if it is among some that blanks separate."""
    if (field := field_named(name)) in split_at_blanks(fields):
        return field
    if field in FIELD_NAMES or field in _UNSUPPORTED:
        raise FeatureNotSupportedError(f'unit "{name}" not supported for type {type_name}')
    raise _unknown_field(name, type_name)


define("KNOWN_FIELD(text, text, text) -> text since=4", duckdb="{udf}", evaluate=_known_field)


def check_field(name: object, type_: SqlType, fields: frozenset[str] | None = None) -> str:
    """Return the canonical name of a field, if the type has it.  fields: those of a type that this module lacks.

    Raises: InvalidParameterError, FeatureNotSupportedError (also if the field is not a literal).
    """
    if not isinstance(name, str):
        raise FeatureNotSupportedError("the field must be a literal")
    field = field_named(name)
    if field in (fields or _FIELDS[type_.name]):
        return field
    shown = str(SqlType(type_.name))
    if field in _FIELDS[TypeName.TIMESTAMP] or field in _UNSUPPORTED:
        raise FeatureNotSupportedError(f'unit "{name}" not supported for type {shown}')
    raise _unknown_field(name, shown)


def _extract_type(types: Sequence[SqlType], values: Sequence[Any]) -> SqlType:
    field = check_field(values[0], types[1])
    scale = 0 if field == "epoch" and types[1].name is TypeName.DATE else FRACTIONS.get(field, 0)
    if (field in _GROWING and _sign_of_infinity(values[1], types[1])) or (field == "julian" and types[1].name is not TypeName.DATE):
        return NUMERIC
    return decimal_of(24 if field == "epoch" and types[1].name is TypeName.INTERVAL else 20, scale)


def _sign_of_infinity(value: object, type_: SqlType) -> int:
    """Return 1 for 'infinity', -1 for '-infinity', and 0 for any other value."""
    infinity = INFINITIES.get(type_.name.name.lower())
    return 0 if infinity is None else (value == infinity) - (value == -infinity)


def _part_type(types: Sequence[SqlType], values: Sequence[Any]) -> SqlType:
    # date_part() treats a date as a timestamp, EXTRACT does not.
    check_field(values[0], TIMESTAMP if types[1].name is TypeName.DATE else types[1])
    return DOUBLE


def _field_function(function: Callable[[str, Any], Decimal], types: Sequence[SqlType], result: SqlType) -> Callable[[str, Any], Any]:
    """Return the function that gives a field as a value of the result's type, also for infinite times."""
    unit = unit_of(result.scale or 0)

    def evaluate(field: str, value: Any) -> Decimal | float | None:
        sign = _sign_of_infinity(value, types[1])
        if not sign:
            found = function(field, value)
            return float(found) if result == DOUBLE else found if result == NUMERIC else found.quantize(unit)
        if field_named(field) not in _GROWING:
            return None
        if result.precision is not None:
            raise InfiniteFieldError(InfiniteFieldError.MESSAGE)
        return sign * (math.inf if result == DOUBLE else Decimal("Infinity"))

    return evaluate


def _duckdb_span(value: str) -> str:
    """Print the length of an interval in microseconds, with years of 365.25 days and months of 30 days."""
    units = (("year", 31_557_600), ("month", 2_592_000), ("day", 86_400), ("hour", 3_600), ("minute", 60))
    terms = [f"CAST(datepart('{unit}', {value}) AS HUGEINT) * {seconds * SECOND_MICROSECONDS}" for unit, seconds in units]
    return f"({' + '.join(terms)} + datepart('microseconds', {value}))"


def _duckdb_extract(call: PrintedCall) -> str:
    field, moment = call.operands
    return once(partial(_duckdb_field, field_named(literal_of(field) or ""), moment.type.name, call.result), moment)


def _duckdb_field(field: str, name: TypeName, result: SqlType, moment: str) -> str:
    value = moment
    if name is TypeName.TIMESTAMPTZ:
        value = f"utc_timestamp({value})"
    elif name is TypeName.DATE and result.name is TypeName.DOUBLE:
        value = f"CAST({value} AS TIMESTAMP)"
    if field == "julian" and result != DOUBLE:
        value = f"(CASE WHEN isinf({moment}) THEN {_DUCKDB_INFINITE_FIELD} ELSE {value} END)"
    if field == "julian":
        return (
            f"""CAST("py plain extract(text,timestamp)"('julian', CAST({value} AS TIMESTAMP)) AS {result.definition.duckdb_type(result)})"""
        )
    if field == "epoch":
        if name is TypeName.DATE:
            value = f"CAST({value} AS TIMESTAMP)"
        micros, digits = _duckdb_span(value) if name is TypeName.INTERVAL else f"epoch_us({value})", 6
    elif field in ("second", "milliseconds", "microseconds"):
        micros, digits = f"datepart('microseconds', {value})", {"second": 6, "milliseconds": 3, "microseconds": 0}[field]
    elif field == "decade" and name is not TypeName.INTERVAL:
        micros, digits = f"floor(datepart('year', {value}) / 10.0)", 0
    else:
        micros, digits = f"datepart('{field}', {value})", 0
        if field in ("year", "isoyear") and name is not TypeName.INTERVAL:
            # There is no year zero.
            micros = f"({micros} - (CASE WHEN {micros} <= 0 THEN 1 ELSE 0 END))"
    exact = f"CAST({micros} AS DECIMAL({24 if name is TypeName.INTERVAL else 19},0))"
    if digits:
        exact = f"({exact} * CAST('0.{'1'.rjust(digits, '0')}' AS DECIMAL({digits},{digits})))"
    finite = f"CAST({exact} AS {'DOUBLE' if result == DOUBLE else duckdb_name(result)})"
    if field not in _GROWING or name in (TypeName.TIME, TypeName.INTERVAL):
        return finite
    infinite = f"CAST(CAST({moment} AS VARCHAR) AS DOUBLE)" if result == DOUBLE else _DUCKDB_INFINITE_FIELD
    return f"(CASE WHEN isinf({moment}) THEN {infinite} ELSE {finite} END)"


def _define_fields() -> None:
    for code, function in (
        ("date", _extract_date),
        ("timestamp", _extract_timestamp),
        ("timestamptz", _extract_timestamp),
        ("time", _extract_time),
        ("interval", _extract_interval),
    ):
        for signature, rule, finite in (
            (f"extract(text, {code}) -> numeric", _extract_type, function),
            (f"date_part(text, {code}) -> float8", _part_type, _extract_date_part if code == "date" else function),
        ):
            evaluate = partial(_field_function, finite)
            define(signature, duckdb=_duckdb_extract, evaluate=evaluate, typed=True, takes_infinity=True, result_rule=rule)


TRUNCATIONS = {"microseconds": 1, "milliseconds": 1_000, "second": SECOND_MICROSECONDS, "minute": MINUTE_MICROSECONDS}
TRUNCATIONS |= {"hour": HOUR_MICROSECONDS, "day": DAY_MICROSECONDS}


def truncate(name: str, value: int) -> int:
    """Return the start of the unit that contains a timestamp.  Raises InvalidParameterError, DatetimeOverflowError."""
    field = field_named(name)
    if field in TRUNCATIONS:
        return check_timestamp(value // TRUNCATIONS[field] * TRUNCATIONS[field])
    days = value // DAY_MICROSECONDS
    year, month, _ = civil_from_days(days)
    starts: dict[str, Callable[[], int]] = {
        "week": lambda: days - (days + 3) % 7,
        "month": lambda: days_from_civil(year, month, 1),
        "quarter": lambda: days_from_civil(year, (month - 1) // 3 * 3 + 1, 1),
        "year": lambda: days_from_civil(year, 1, 1),
        "decade": lambda: days_from_civil(year // 10 * 10, 1, 1),
        "century": lambda: days_from_civil((year - 1) // 100 * 100 + 1, 1, 1),
        "millennium": lambda: days_from_civil((year - 1) // 1000 * 1000 + 1, 1, 1),
    }
    if field not in starts:
        raise _untruncated(name, "timestamp")
    return check_timestamp(starts[field]() * DAY_MICROSECONDS)


def _untruncated(name: str, type_name: str) -> Exception:
    is_unit = field_named(name) in UNITS or field_named(name) in _UNSUPPORTED
    return FeatureNotSupportedError(f'unit "{name}" not supported for type {type_name}') if is_unit else _unknown_field(name, type_name)


_MONTH_TRUNCATIONS = {"month": 1, "quarter": 3, "year": 12, "decade": 120, "century": 1_200, "millennium": 12_000}


def _truncate_interval(name: str, value: Interval) -> Interval:
    field, (months, days, microseconds) = field_named(name), value
    if field in _MONTH_TRUNCATIONS:
        return _truncated(months, _MONTH_TRUNCATIONS[field]) * _MONTH_TRUNCATIONS[field], 0, 0
    if field not in TRUNCATIONS:
        raise _untruncated(name, "interval")
    return months, days, 0 if field == "day" else _truncated(microseconds, TRUNCATIONS[field]) * TRUNCATIONS[field]


_truncate_all = with_infinities("date_trunc", ("text", "timestamp"), "timestamp", truncate)
_TRUNCATED = {
    TypeName.TIMESTAMP: define_udf("date_trunc(text,timestamp)", [TEXT, TIMESTAMP], TIMESTAMP, _truncate_all),
    TypeName.TIMESTAMPTZ: define_udf("date_trunc(text,timestamptz)", [TEXT, TIMESTAMPTZ], TIMESTAMPTZ, _truncate_all),
}


def _duckdb_truncate(call: PrintedCall) -> str:
    field = field_named(literal_of(call.operands[0]) or "")
    if field not in (*TRUNCATIONS, "week", "month", "quarter", "year"):
        return f"{_TRUNCATED[call.result.name]}({call.operands[0]}, {call.operands[1]})"
    if call.result.name is TypeName.TIMESTAMPTZ:
        return f"utc_moment(CAST(date_trunc('{field}', utc_timestamp({call.operands[1]})) AS TIMESTAMP))"
    return f"CAST(date_trunc('{field}', {call.operands[1]}) AS TIMESTAMP)"


def age(later: int, earlier: int) -> Interval:
    """Return the difference of two timestamps in months, days and microseconds, computed field by field as in Postgres."""
    if later < earlier:
        months, days, microseconds = age(earlier, later)
        return -months, -days, -microseconds
    (late_day, late_time), (early_day, early_time) = divmod(later, DAY_MICROSECONDS), divmod(earlier, DAY_MICROSECONDS)
    y1, m1, d1 = civil_from_days(late_day)
    y2, m2, d2 = civil_from_days(early_day)
    microseconds, days, months = late_time - early_time, d1 - d2, (y1 - y2) * 12 + m1 - m2
    if microseconds < 0:
        microseconds += DAY_MICROSECONDS
        days -= 1
    if days < 0:
        # Borrow the days of the earlier timestamp's month, as Postgres does.
        days += month_length(y2, m2)
        months -= 1
    return months, days, microseconds


_SECONDS_END = 1e13
"""Seconds beyond this are out of range for intervals and timestamps."""
_YEAR_2000_S = 946_684_800


def _make_date(year: int, month: int, day: int) -> int:
    actual = year + 1 if year < 0 else year
    if year == 0 or not 1 <= month <= 12 or not 1 <= day <= month_length(actual, month):
        raise DatetimeOverflowError(f"date field value out of range: {year}-{month:02d}-{day:02d}")
    return check_date(days_from_civil(actual, month, day))


def _make_time(hour: int, minute: int, second: float) -> int:
    if 0 <= hour <= 24 and 0 <= minute <= 59 and 0 <= second <= 60:
        microseconds = hour * HOUR_MICROSECONDS + minute * MINUTE_MICROSECONDS + round(second * SECOND_MICROSECONDS)
        if microseconds <= DAY_MICROSECONDS:
            return microseconds
    raise DatetimeOverflowError(f"time field value out of range: {hour}:{minute:02d}:{second:02g}")


def make_timestamp(year: int, month: int, day: int, hour: int, minute: int, second: float) -> int:
    """Return a timestamp from its parts.  Raises DatetimeOverflowError."""
    return check_timestamp(_make_date(year, month, day) * DAY_MICROSECONDS + _make_time(hour, minute, second))


def _make_interval(years: int, months: int, weeks: int, days: int, hours: int, minutes: int, seconds: float) -> Interval:
    if not abs(seconds) < _SECONDS_END:
        raise DatetimeOverflowError("interval out of range")
    clock = hours * HOUR_MICROSECONDS + minutes * MINUTE_MICROSECONDS + round(seconds * SECOND_MICROSECONDS)
    return check_interval((years * 12 + months, weeks * 7 + days, clock))


def _to_timestamp(seconds: float) -> int:
    if math.isinf(seconds):
        return TIMESTAMP_INFINITY if seconds > 0 else -TIMESTAMP_INFINITY
    if not abs(seconds) < _SECONDS_END:
        raise DatetimeOverflowError(f'timestamp out of range: "{seconds:g}"')
    # Postgres counts from 2000, so do the same to round the last digit in the same way.
    return check_timestamp(round((seconds - _YEAR_2000_S) * SECOND_MICROSECONDS) + _YEAR_2000_S * SECOND_MICROSECONDS)


_DUCKDB_TO_TIMESTAMP = (
    f"(CASE WHEN {{0}} BETWEEN 0 AND 1e11 THEN make_timestamptz(CAST(round_even(({{0}} - {_YEAR_2000_S}) * 1000000, 0) AS BIGINT) "
    f"+ {_YEAR_2000_S * SECOND_MICROSECONDS}) WHEN {{0}} IS NOT NULL THEN {{udf}} END)"
)


def _justify_hours(value: Interval) -> Interval:
    months, days, microseconds = value
    whole = _truncated(microseconds, DAY_MICROSECONDS)
    days, microseconds = days + whole, microseconds - whole * DAY_MICROSECONDS
    if days > 0 > microseconds:
        days, microseconds = days - 1, microseconds + DAY_MICROSECONDS
    elif days < 0 < microseconds:
        days, microseconds = days + 1, microseconds - DAY_MICROSECONDS
    return check_interval((months, days, microseconds))


def _justify_days(value: Interval) -> Interval:
    months, days, microseconds = value
    whole = _truncated(days, MONTH_DAYS)
    months, days = months + whole, days - whole * MONTH_DAYS
    if months > 0 > days:
        months, days = months - 1, days + MONTH_DAYS
    elif months < 0 < days:
        months, days = months + 1, days - MONTH_DAYS
    return check_interval((months, days, microseconds))


def _justify_interval(value: Interval) -> Interval:
    """Convert 24 hours to days and 30 days to months, so that all parts have the same sign."""
    months, days, microseconds = value
    total = days * DAY_MICROSECONDS + microseconds
    days = _truncated(total, DAY_MICROSECONDS)
    microseconds = total - days * DAY_MICROSECONDS
    whole = _truncated(days, MONTH_DAYS)
    months, days = months + whole, days - whole * MONTH_DAYS
    if months > 0 and (days < 0 or (days == 0 and microseconds < 0)):
        months, days = months - 1, days + MONTH_DAYS
    elif months < 0 and (days > 0 or (days == 0 and microseconds > 0)):
        months, days = months + 1, days - MONTH_DAYS
    if days > 0 > microseconds:
        days, microseconds = days - 1, microseconds + DAY_MICROSECONDS
    elif days < 0 < microseconds:
        days, microseconds = days + 1, microseconds - DAY_MICROSECONDS
    return check_interval((months, days, microseconds))


def _is_finite(infinity: int | None, value: int | Interval) -> bool:
    return infinity is None or value not in (infinity, -infinity)


def _define_makers() -> None:
    define("make_date(int4, int4, int4) -> date", duckdb="{udf}", evaluate=_make_date)
    define("make_time(int4, int4, float8) -> time", duckdb="{udf}", evaluate=_make_time)
    define("make_timestamp(int4, int4, int4, int4, int4, float8) -> timestamp", duckdb="{udf}", evaluate=make_timestamp)
    define("make_interval(int4, int4, int4, int4, int4, int4, float8) -> interval", duckdb="{udf}", evaluate=_make_interval)
    define("to_timestamp(float8) -> timestamptz", duckdb=_DUCKDB_TO_TIMESTAMP, evaluate=_to_timestamp)
    for code in ("date", "timestamp", "timestamptz", "interval"):
        infinity = INFINITIES.get(code)
        duckdb = "({0} IS NOT NULL OR NULL)" if infinity is None else "isfinite({0})"
        define(f"isfinite({code}) -> bool", duckdb=duckdb, evaluate=partial(_is_finite, infinity), takes_infinity=True, since=2)
    define("justify_hours(interval) -> interval", duckdb="{udf}", evaluate=_justify_hours)
    define("justify_days(interval) -> interval", duckdb="{udf}", evaluate=_justify_days)
    define("justify_interval(interval) -> interval", duckdb="{udf}", evaluate=_justify_interval)


def _bin(stride: Interval, moment: int, origin: int) -> int:
    """Return the start of the bin of a moment: bins are as long as the stride, and one begins at the origin."""
    months, days, microseconds = stride
    if months:
        raise FeatureNotSupportedError("timestamps cannot be binned into intervals containing months or years")
    length = days * DAY_MICROSECONDS + microseconds
    if abs(length) >= 2**63 or abs(moment - origin) >= 2**63:
        raise DatetimeOverflowError("interval out of range")
    if length <= 0:
        raise DatetimeOverflowError("stride must be greater than zero")
    return check_timestamp(moment - (moment - origin) % length)


def _define_changes() -> None:
    for code in ("timestamptz", "timestamp"):
        define(f"date_bin(interval, {code}, {code}) -> {code}", duckdb="{udf}", evaluate=_bin, since=2)
    for code in ("time", "timestamp", "timestamptz", "interval"):
        # The cast to a type such as TIMESTAMP(3).  Users cannot call a function with a name in upper case.
        define(
            f"ROUND_SECONDS({code}, int4) -> {code}",
            duckdb="{udf}",
            evaluate=lambda value, digits, name=TYPE_CODES[code]: round_seconds(value, SqlType(name, None, digits)),
        )
    for code in ("timestamptz", "timestamp"):
        define(f"date_trunc(text, {code}) -> {code}", duckdb=_duckdb_truncate, evaluate=truncate)
        define(f"age({code}, {code}) -> interval", duckdb=_DUCKDB_AGE, evaluate=age)
    define("date_trunc(text, interval) -> interval", duckdb="{udf}", evaluate=_truncate_interval, since=3)


_DUCKDB_AGE = f"{FINITE_ONLY}age(CAST({{0}} AS TIMESTAMP), CAST({{1}} AS TIMESTAMP)) END)"

_OVERLAPS = """(CASE WHEN {s1} > {s2} THEN {s1} < {e2} OR {e1} < {e2} WHEN {s1} < {s2} THEN {s2} < {e1} OR {e2} < {e1}
    WHEN {e1} IS NOT NULL AND {e2} IS NOT NULL THEN TRUE END)"""


def _duckdb_overlaps(call: PrintedCall) -> str:
    # A period without one of its ends starts at the other, as in PostgreSQL.  DuckDB's least() ignores NULLs.
    bounds: dict[str, str] = {}
    for place, (one, other) in enumerate((call.operands[:2], call.operands[2:]), start=1):
        bounds |= {
            f"s{place}": f"least({one}, {other})",
            f"e{place}": f"(CASE WHEN {one} > {other} THEN {one} WHEN {one} <= {other} THEN {other} END)",
        }
    return _OVERLAPS.format_map(bounds)


def overlaps(*ends: int | None) -> bool | None:
    """Return whether two periods, each given by both ends in any order, have a moment in common; None if a missing end decides it."""
    (start, end), (other_start, other_end) = sorted(
        (_period(*ends[:2]), _period(*ends[2:])), key=lambda period: (period[0] is None, period[0])
    )
    if start is None or other_start is None:
        return None
    if start == other_start:
        return None if end is None or other_end is None else True
    return None if end is None else True if other_start < end else None if other_end is None else False


def _period(one: int | None, other: int | None) -> tuple[int | None, int | None]:
    known = sorted(end for end in (one, other) if end is not None)
    return (known[0] if known else None, known[1] if len(known) > 1 else None)


for _code in ("time", "timestamp", "timestamptz"):
    define(
        f"OVERLAPS({_code}, {_code}, {_code}, {_code}) -> bool",
        duckdb=_duckdb_overlaps,
        evaluate=overlaps,
        strict=False,
        takes_infinity=True,
    )

_define_fields()
_define_makers()
_define_changes()
