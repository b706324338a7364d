"""Writes intervals in the values of IntervalStyle other than the default.

    postgres            1 year 2 mons      3 days 04:05:06                    -1 years -2 mons +3 days -04:05:06
    postgres_verbose    @ 1 year 2 mons    @ 3 days 4 hours 5 mins 6 secs     @ 1 year 2 mons -3 days 4 hours 5 mins 6 secs ago
    sql_standard        1-2                3 4:05:06                          -1-2 +3 -4:05:06
    iso_8601            P1Y2M              P3DT4H5M6S                         P-1Y-2M3DT-4H-5M-6S

Not here: input, which takes all styles (`dsdb.sql.types.times.interval_input`).
"""

from collections.abc import Callable, Mapping

from dsdb.sql.types.times.calendar import HOUR_MICROSECONDS, MINUTE_MICROSECONDS, SECOND_MICROSECONDS
from dsdb.sql.types.times.time_format import format_time
from dsdb.storage.datum import Interval


def _divided(number: int, unit: int) -> tuple[int, int]:
    """Divide towards zero, so that both results have the number's sign."""
    whole, rest = divmod(abs(number), unit)
    return (whole, rest) if number >= 0 else (-whole, -rest)


def _fields(value: Interval) -> tuple[int, ...]:
    """Return years, months, days, hours, minutes and microseconds."""
    hours, rest = _divided(value[2], HOUR_MICROSECONDS)
    return (*_divided(value[0], 12), value[1], hours, *_divided(rest, MINUTE_MICROSECONDS))


def _seconds(microseconds: int) -> str:
    whole, fraction = divmod(abs(microseconds), SECOND_MICROSECONDS)
    return ("-" if microseconds < 0 else "") + f"{whole}.{fraction:06d}".rstrip("0").removesuffix(".")


def _verbose(value: Interval) -> str:
    is_ago = next(filter(None, value), 0) < 0
    *numbers, microseconds = [-field if is_ago else field for field in _fields(value)]
    units = ("year", "mon", "day", "hour", "min")
    words = [f"{number} {unit}{'' if number == 1 else 's'}" for number, unit in zip(numbers, units) if number]
    if microseconds:
        words.append(f"{_seconds(microseconds)} sec{'' if abs(microseconds) == SECOND_MICROSECONDS else 's'}")
    return f"@ {' '.join(words) or '0'}{' ago' if is_ago else ''}"


def _standard(value: Interval) -> str:
    months, days, microseconds = value
    if not any(value):
        return "0"
    years, clock = f"{abs(months) // 12}-{abs(months) % 12}", format_time(abs(microseconds)).removeprefix("0")
    if min(value) < 0 < max(value) or (months and (days or microseconds)):
        # SQL has no such interval, so each part gets its sign.
        return " ".join([f"{'-' if part < 0 else '+'}{text}" for part, text in zip(value, (years, abs(days), clock))])
    return ("-" if min(value) < 0 else "") + (years if months else f"{abs(days)} {clock}" if days else clock)


def _iso(value: Interval) -> str:
    *numbers, microseconds = _fields(value)
    parts = [f"{number}{letter}" if number else "" for number, letter in zip(numbers, "YMDHM")]
    time = "".join(parts[3:]) + (f"{_seconds(microseconds)}S" if microseconds or not any(value) else "")
    return f"P{''.join(parts[:3])}{'T' if time else ''}{time}"


INTERVAL_WRITERS: Mapping[str, Callable[[Interval], str]] = {"postgres_verbose": _verbose, "sql_standard": _standard, "iso_8601": _iso}
