"""The proleptic Gregorian calendar on integers: days and microseconds since 1970-01-01.

Python's datetime covers the years 1 to 9999 only, SQL's types cover more.  Algorithms: Howard Hinnant, "chrono-compatible low-level date
algorithms" (days_from_civil, civil_from_days).

Invariants:
- Years are astronomical: year 0 is 1 BC.
"""

from dsdb.sql.errors import DatetimeOverflowError
from dsdb.storage.datum import DATE_MAX, DATE_MIN, DAY_MICROSECONDS, INFINITIES, TIMESTAMP_MAX, TIMESTAMP_MIN, Interval, Kind

DATE_INFINITY, TIMESTAMP_INFINITY = INFINITIES[Kind.DATE], INFINITIES[Kind.TIMESTAMP]
HOUR_MICROSECONDS = 3_600_000_000
MINUTE_MICROSECONDS = 60_000_000
SECOND_MICROSECONDS = 1_000_000
JULIAN_EPOCH = 2_440_588
"""Julian day of 1970-01-01."""


def days_from_civil(year: int, month: int, day: int) -> int:
    """Return the days from 1970-01-01 to a date.  Month and day must be valid."""
    year -= month <= 2
    era = year // 400
    year_of_era = year - era * 400
    day_of_year = (153 * (month + (-3 if month > 2 else 9)) + 2) // 5 + day - 1
    return era * 146_097 + year_of_era * 365 + year_of_era // 4 - year_of_era // 100 + day_of_year - 719_468


def civil_from_days(days: int) -> tuple[int, int, int]:
    """Return the (year, month, day) of a number of days since 1970-01-01."""
    days += 719_468
    era = days // 146_097
    day_of_era = days - era * 146_097
    year_of_era = (day_of_era - day_of_era // 1_460 + day_of_era // 36_524 - day_of_era // 146_096) // 365
    day_of_year = day_of_era - (365 * year_of_era + year_of_era // 4 - year_of_era // 100)
    month_index = (5 * day_of_year + 2) // 153
    month = month_index + (3 if month_index < 10 else -9)
    return year_of_era + era * 400 + (month <= 2), month, day_of_year - (153 * month_index + 2) // 5 + 1


def iso_week(days: int) -> tuple[int, int]:
    """Return the (year, week) of ISO 8601."""
    thursday = days - (days + 3) % 7 + 3
    year = civil_from_days(thursday)[0]
    return year, (thursday - days_from_civil(year, 1, 1)) // 7 + 1


def is_leap(year: int) -> bool:
    """Return whether a year has 366 days."""
    return year % 4 == 0 and (year % 100 != 0 or year % 400 == 0)


def month_length(year: int, month: int) -> int:
    """Return the number of days in a month."""
    if month == 2:
        return 29 if is_leap(year) else 28
    return 30 if month in (4, 6, 9, 11) else 31


def is_infinite_timestamp(microseconds: int) -> bool:
    """Return whether a timestamp is 'infinity' or '-infinity'."""
    return abs(microseconds) == TIMESTAMP_INFINITY


def check_date(days: int) -> int:
    """Return `days` if it is in the range of DATE.

    Raises: DatetimeOverflowError.
    """
    if not DATE_MIN <= days <= DATE_MAX:
        raise DatetimeOverflowError("date out of range")
    return days


def check_timestamp(microseconds: int) -> int:
    """Return `microseconds` if it is in the range of TIMESTAMP.

    Raises: DatetimeOverflowError.
    """
    if not TIMESTAMP_MIN <= microseconds <= TIMESTAMP_MAX:
        raise DatetimeOverflowError("timestamp out of range")
    return microseconds


def check_interval(value: Interval) -> Interval:
    """Return the interval if its months, days and microseconds fit 32, 32 and 64 bits.

    Raises: DatetimeOverflowError.
    """
    months, days, microseconds = value
    if not (-(2**31) <= months < 2**31 and -(2**31) <= days < 2**31 and -(2**63) <= microseconds < 2**63):
        raise DatetimeOverflowError("interval out of range")
    return value


def add_months(days: int, months: int) -> int:
    """Add months to a date.  If the new month is too short for the day, the result is its last day."""
    year, month, day = civil_from_days(days)
    index = year * 12 + month - 1 + months
    year, month = index // 12, index % 12 + 1
    return days_from_civil(year, month, min(day, month_length(year, month)))


def add_interval(timestamp: int, interval: Interval) -> int:
    """Add an interval to a timestamp: months first, then days, then microseconds.

    Raises: DatetimeOverflowError.
    """
    months, days, microseconds = interval
    date, time = divmod(timestamp, DAY_MICROSECONDS)
    if months:
        date = add_months(date, months)
    return check_timestamp((date + days) * DAY_MICROSECONDS + time + microseconds)
