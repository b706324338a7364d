"""The numbers that to_char() prints of an interval, and so of a time of day.

PostgreSQL puts the fields of an interval into its formulas for dates.  Words such as J and IW then mean little, but they are no errors.
"""

from collections.abc import Callable
from functools import partial
from typing import NamedTuple

from dsdb.sql.types.times.calendar import SECOND_MICROSECONDS
from dsdb.storage.datum import Interval


class IntervalFields(NamedTuple):
    """The fields of an interval, each with its sign."""

    years: int
    months: int
    days: int
    hours: int
    minutes: int
    seconds: int
    microseconds: int

    @property
    def all_days(self) -> int:
        """The days with those of the months and years, where a month has 30."""
        return (self.years * 12 + self.months) * 30 + self.days


def interval_fields(span: Interval) -> IntervalFields:
    """Split an interval."""
    months, days, clock = span
    seconds = _whole(clock, SECOND_MICROSECONDS)
    time = _whole(seconds, 3_600), _rest(_whole(seconds, 60), 60), _rest(seconds, 60), _rest(clock, SECOND_MICROSECONDS)
    return IntervalFields(_whole(months, 12), _rest(months, 12), days, *time)


def _whole(value: int, unit: int) -> int:
    """Divide towards zero."""
    return value // unit if value >= 0 else -(-value // unit)


def _rest(value: int, unit: int) -> int:
    return value - _whole(value, unit) * unit


def _julian_day(year: int, month: int, day: int) -> int:
    """Return the Julian day of a date whose fields need not be valid."""
    year, month = (year + 4_800, month + 1) if month > 2 else (year + 4_799, month + 13)
    century = _whole(year, 100)
    return year * 365 - 32_167 + _whole(year, 4) - century + _whole(century, 4) + 7_834 * month // 256 + day


def _first_monday(year: int) -> int:
    """Return the Julian day on which week 1 of a year begins."""
    return (fourth := _julian_day(year, 1, 4)) - fourth % 7


def _iso_year(span: IntervalFields) -> int:
    day = _julian_day(*span[:3])
    year = span.years - (day < _first_monday(span.years))
    return year + (day >= _first_monday(year + 1))


def _iso_week(span: IntervalFields) -> int:
    day = _julian_day(*span[:3])
    week = _whole(day - _first_monday(span.years - (day < _first_monday(span.years))), 7) + 1
    return _whole(day - _first_monday(span.years + 1), 7) + 1 if week >= 52 and day >= _first_monday(span.years + 1) else week


_Value = Callable[[IntervalFields], int]
Word = Callable[[IntervalFields, bool], str]
"""(fields, whether the number is padded) → text."""


def _padded(width: int, value: _Value, signed: _Value = lambda _: 0) -> Word:
    """Return a word with leading zeros.  signed: if this is negative, the word is one place wider."""
    return lambda span, is_filled: f"{value(span):0{width + (signed(span) < 0) if is_filled else 0}d}"


def _field(width: int, value: _Value) -> Word:
    return _padded(width, value, value)


def _last_digits(count: int, year: _Value) -> Word:
    value = year if count == 4 else lambda span: _rest(year(span), 10**count)
    return _padded(count, value, lambda span: span.years if count > 1 else 0)


def _fraction(count: int, span: IntervalFields, _: bool) -> str:
    return f"{_whole(span.microseconds, 10 ** (6 - count)):0{count}d}"


INTERVAL_WORDS: dict[str, Word] = {
    **{"YYYY"[:count]: _last_digits(count, lambda span: span.years) for count in range(1, 5)},
    **{"IYYY"[:count]: _last_digits(count, _iso_year) for count in range(1, 5)},
    "Y,YYY": lambda span, _: f"{_whole(span.years, 1_000)},{_rest(span.years, 1_000):03d}",
    "CC": _field(2, lambda span: _whole(span.years, 100)),
    "Q": lambda span, _: str(_whole(span.months - 1, 3) + 1) if span.months else "",
    "MM": _field(2, lambda span: span.months),
    "WW": _padded(2, lambda span: _whole(span.all_days - 1, 7) + 1),
    "W": _padded(1, lambda span: _whole(span.days - 1, 7) + 1),
    "IW": _padded(2, _iso_week),
    "DDD": _padded(3, lambda span: span.all_days),
    "IDDD": _padded(3, lambda span: _julian_day(*span[:3]) - _first_monday(_iso_year(span)) + 1),
    "DD": _padded(2, lambda span: span.days),
    "J": _padded(1, lambda span: _julian_day(*span[:3])),
    "HH24": _field(2, lambda span: span.hours),
    **dict.fromkeys(("HH12", "HH"), _padded(2, lambda span: _rest(span.hours, 12) or 12, lambda span: span.hours)),
    "MI": _field(2, lambda span: span.minutes),
    "SS": _field(2, lambda span: span.seconds),
    **dict.fromkeys(("SSSS", "SSSSS"), _padded(1, lambda span: (span.hours * 60 + span.minutes) * 60 + span.seconds)),
    **{f"FF{count}": partial(_fraction, count) for count in range(1, 7)},
    "MS": partial(_fraction, 3),
    "US": partial(_fraction, 6),
}
"""By name in upper case."""
