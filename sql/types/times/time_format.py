"""Parses and formats dates, times and intervals as Postgres does with DateStyle ISO, MDY, IntervalStyle postgres and time zone UTC.

Invariants:
- `parse_*(format_*(x)) == x`.

Not here: the forms of input (`datetime_input`, `interval_input`); other styles (`styles`); the time for 'now' (`clock`).
"""

import datetime
import re
from functools import lru_cache

from dsdb.large_imports import deferrable_imports
from dsdb.sql.errors import DatetimeOverflowError, IntervalOverflowError, InvalidDatetimeError, ZoneOffsetError
from dsdb.sql.types.sql_type import SqlType, TypeName
from dsdb.sql.types.times.calendar import (
    DATE_INFINITY,
    SECOND_MICROSECONDS,
    TIMESTAMP_INFINITY,
    check_date,
    check_interval,
    check_timestamp,
    civil_from_days,
    is_infinite_timestamp,
)
from dsdb.sql.types.times.time_fields import BadFormatError, FieldOverflowError
from dsdb.sql.types.times.time_zone import UTC, TimeZone
from dsdb.storage.datum import DAY_MICROSECONDS, Datum, Interval

with deferrable_imports():
    from dsdb.sql.types.times.datetime_input import DateTimeFields
    from dsdb.sql.types.times.interval_input import read_interval

_SPECIAL_SIGNS = {"epoch": 0, "infinity": 1, "+infinity": 1, "-infinity": -1}
_ISO = re.compile(r"\d{4}-\d\d-\d\d(?:[ T](?:[01]\d|2[0-3]):\d\d:\d\d(?:\.\d{1,6})?(?:Z|[+-](?:0\d|1[0-5])(?::[0-5]\d)?)?)?", re.ASCII)
_EPOCH = datetime.datetime(1970, 1, 1)
_MICROSECOND = datetime.timedelta(microseconds=1)
_PYTHON_FIRST, _PYTHON_LAST = (datetime.datetime.min - _EPOCH) // _MICROSECOND, (datetime.datetime.max - _EPOCH) // _MICROSECOND
"""The timestamps that `datetime` has.  It formats them faster."""
_SIXTY = [f"{number:02d}" for number in range(60)]
_MINUTES = [f" {hour}:{minute}:" for hour in _SIXTY[:24] for minute in _SIXTY]
"""The text between the date and the seconds of a timestamp, for each minute of a day."""


def _invalid(type_name: str, text: str) -> InvalidDatetimeError:
    return InvalidDatetimeError(f'invalid input syntax for type {type_name}: "{text}"')


def _read_iso(text: str) -> tuple[int, int | None] | None:
    """Return the local time and the offset of a text in the usual form, which Python reads five times as fast; None for other texts."""
    if _ISO.fullmatch(text) is None:
        return None
    try:
        found = datetime.datetime.fromisoformat(text)
    except ValueError:
        return None
    offset = found.utcoffset()
    if offset is None:
        return (found - _EPOCH) // _MICROSECOND, None
    return (found.replace(tzinfo=None) - _EPOCH) // _MICROSECOND, offset // _MICROSECOND


def _read_moment(text: str, type_name: str, order: str) -> DateTimeFields:
    try:
        return DateTimeFields(text, is_time=not type_name.startswith(("date", "timestamp")), order=order)
    except BadFormatError:
        raise _invalid(type_name, text) from None
    except FieldOverflowError:
        raise DatetimeOverflowError(f'date/time field value out of range: "{text}"') from None
    except ZoneOffsetError:
        raise ZoneOffsetError(f'time zone displacement out of range: "{text}"') from None


def parse_date(text: str, order: str = "MDY") -> int:
    """Parse a DATE.  Ignores a time of day after it, as Postgres does."""
    if (usual := _read_iso(text)) is not None:
        return usual[0] // DAY_MICROSECONDS
    found = _read_moment(text, "date", order)
    if found.special is not None:
        return _SPECIAL_SIGNS[found.special] * DATE_INFINITY
    assert found.days is not None, text
    return check_date(found.days)


def read_time(text: str, type_name: str, order: str = "MDY") -> DateTimeFields:
    """Find the parts of a time of day, which may have a date and a time zone."""
    found = _read_moment(text, type_name, order)
    if found.zone is not None and found.zone.needs_date and found.days is None:
        raise _invalid(type_name, text)
    return found


def parse_time(text: str, order: str = "MDY") -> int:
    """Parse a TIME.  Ignores a date before it."""
    return read_time(text, "time", order).time


def parse_timestamp(text: str, *, with_zone: bool, zone: TimeZone = UTC, order: str = "MDY") -> int:
    """Parse a TIMESTAMP, without its time zone, or a TIMESTAMPTZ, in `zone` if the text names none."""
    if (usual := _read_iso(text)) is not None:
        local, offset = usual
        return local if not with_zone else zone.to_utc(local) if offset is None else local - offset
    found = _read_moment(text, "timestamp with time zone" if with_zone else "timestamp", order)
    if found.special is not None:
        return _SPECIAL_SIGNS[found.special] * TIMESTAMP_INFINITY
    assert found.days is not None, text
    local = found.days * DAY_MICROSECONDS + found.time
    if is_infinite_timestamp(local):
        check_timestamp(local)  # raises an error: the text is no infinity
    return (found.zone or zone).to_utc(local) if with_zone else check_timestamp(local)


_YEAR_2000 = 946_684_800 * SECOND_MICROSECONDS


def round_seconds(value: Datum, type_: SqlType) -> Datum:
    """Round a value to the digits of a second that its type has.  Halves are rounded away from midnight of 2000-01-01, as in Postgres."""
    assert type_.scale is not None, type_
    unit = 10 ** (6 - type_.scale)
    if isinstance(value, tuple):
        return check_interval((value[0], value[1], rounded(value[2], unit)))
    assert isinstance(value, int), value
    if type_.name is TypeName.TIME:
        return rounded(value, unit)
    if is_infinite_timestamp(value):
        return value
    return check_timestamp(rounded(value - _YEAR_2000, unit) + _YEAR_2000)


def rounded(microseconds: int, unit: int) -> int:
    """Round to a multiple of a unit, half away from zero."""
    size = (abs(microseconds) + unit // 2) // unit * unit
    return size if microseconds >= 0 else -size


def parse_interval(text: str, default_unit: str = "second", *, is_minutes: bool = False, is_standard: bool = False) -> Interval:
    """Parse an INTERVAL.  The other arguments are those of `read_interval`."""
    try:
        return check_interval(read_interval(text, default_unit, is_minutes=is_minutes, is_standard=is_standard))
    except BadFormatError:
        error = _invalid("interval", text)
        error.hint = "dsdb does not support infinite intervals." if "infinity" in text.lower() else None
        raise error from None
    except FieldOverflowError:
        raise IntervalOverflowError(f'interval field value out of range: "{text}"') from None


@lru_cache(maxsize=8_192)
def _format_day(days: int) -> tuple[str, str]:
    """Return a date and its era.  The values of a column mostly share few days, so a cache saves most of the time for printing them."""
    if _PYTHON_FIRST <= days * DAY_MICROSECONDS <= _PYTHON_LAST:
        return datetime.date.fromordinal(days + _EPOCH.toordinal()).isoformat(), ""
    year, month, day = civil_from_days(days)
    if year > 0:
        return f"{year:04d}-{month:02d}-{day:02d}", ""
    return f"{1 - year:04d}-{month:02d}-{day:02d}", " BC"


def format_date(days: int) -> str:
    """Format a DATE: 2020-01-31."""
    if abs(days) == DATE_INFINITY:
        return "infinity" if days > 0 else "-infinity"
    date, era = _format_day(days)
    return date + era


def format_time(microseconds: int) -> str:
    """Format a TIME: 03:04:05.678."""
    seconds, fraction = divmod(microseconds, SECOND_MICROSECONDS)
    text = f"{seconds // 3600:02d}:{seconds // 60 % 60:02d}:{seconds % 60:02d}"
    return f"{text}.{fraction:06d}".rstrip("0") if fraction else text


def format_timestamp(microseconds: int, *, with_zone: bool) -> str:
    """Format a TIMESTAMP: 2020-01-31 03:04:05.678.  A TIMESTAMPTZ ends with "+00"."""
    if not _PYTHON_FIRST <= microseconds <= _PYTHON_LAST and is_infinite_timestamp(microseconds):
        return "infinity" if microseconds > 0 else "-infinity"
    seconds, fraction = divmod(microseconds, SECOND_MICROSECONDS)
    date, era = _format_day(seconds // 86_400)
    digits = f".{str(SECOND_MICROSECONDS + fraction)[1:]}".rstrip("0") if fraction else ""
    return f"{date}{_MINUTES[seconds // 60 % 1_440]}{_SIXTY[seconds % 60]}{digits}{'+00' if with_zone else ''}{era}"


def format_interval(value: Interval) -> str:
    """Format an INTERVAL: 1 year 2 mons -3 days +04:05:06."""
    months, days, microseconds = value
    years = int(months / 12) if abs(months) < 2**50 else months // 12
    words: list[str] = []
    before = False
    for number, unit in ((years, "year"), (months - years * 12, "mon"), (days, "day")):
        if number:
            words.append(f"{'+' if before and number > 0 else ''}{number} {unit}{'' if number == 1 else 's'}")
            before = number < 0
    if microseconds or not words:
        sign = "-" if microseconds < 0 else "+" if before else ""
        words.append(sign + format_time(abs(microseconds)))
    return " ".join(words)
