"""Writes dates and timestamps in a session's DateStyle and time zone.

    ISO         1997-12-17    1997-12-17 07:37:16-08
    SQL         12/17/1997    12/17/1997 07:37:16 PST             with DMY   17/12/1997
    Postgres    12-17-1997    Wed Dec 17 07:37:16 1997 PST        with DMY   17-12-1997    Wed 17 Dec 07:37:16 1997 PST
    German      17.12.1997    17.12.1997 07:37:16 PST

Not here: input, which takes all styles (`dsdb.sql.types.times.datetime_input`).
"""

from dsdb.sql.types.times.calendar import DATE_INFINITY, civil_from_days, is_infinite_timestamp
from dsdb.sql.types.times.time_fields import DAY_NAMES, MONTH_NAMES
from dsdb.sql.types.times.time_format import format_date, format_time, format_timestamp
from dsdb.sql.types.times.time_zone import TimeZone, offset_text
from dsdb.storage.datum import DAY_MICROSECONDS

_SEPARATORS = {"SQL": "/", "Postgres": "-", "German": "."}
_ABBREVIATION_CHARS_MAX = 10


def styled_date(style: str, order: str, days: int) -> str:
    """Format a DATE in a style other than ISO."""
    if abs(days) == DATE_INFINITY:
        return format_date(days)
    year, month, day = civil_from_days(days)
    first, second = (day, month) if style == "German" or order == "DMY" else (month, day)
    return _SEPARATORS[style].join((f"{first:02d}", f"{second:02d}", _year(year))) + _era(year)


def styled_timestamp(style: str, order: str, zone: TimeZone | None, moment: int) -> str:
    """Format a TIMESTAMPTZ in a zone, or a TIMESTAMP if that is None, in a style other than ISO."""
    if is_infinite_timestamp(moment):
        return format_timestamp(moment, with_zone=False)
    days, time = divmod(moment if zone is None else moment + zone.offset_at(moment), DAY_MICROSECONDS)
    year, month, day = civil_from_days(days)
    if style == "Postgres":
        weekday, name = DAY_NAMES[(days + 4) % 7][:3].title(), MONTH_NAMES[month - 1][:3].title()
        text = f"{weekday} {f'{day:02d} {name}' if order == 'DMY' else f'{name} {day:02d}'} {format_time(time)} {_year(year)}"
    else:
        text = f"{styled_date(style, order, days).removesuffix(' BC')} {format_time(time)}"
    return text + ("" if zone is None else f" {zone.abbreviation_at(moment)[:_ABBREVIATION_CHARS_MAX]}") + _era(year)


def iso_in_zone(zone: TimeZone, moment: int) -> str:
    """Format a TIMESTAMPTZ in a time zone: 2020-01-31 03:04:05+01."""
    if is_infinite_timestamp(moment):
        return format_timestamp(moment, with_zone=True)
    offset = zone.offset_at(moment)
    text = format_timestamp(moment + offset, with_zone=False)
    return text.removesuffix(" BC") + offset_text(offset) + (" BC" if text.endswith(" BC") else "")


def _year(year: int) -> str:
    return f"{year if year > 0 else 1 - year:04d}"


def _era(year: int) -> str:
    return "" if year > 0 else " BC"
