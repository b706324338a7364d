"""Reads time zones in POSIX's form, as leniently as PostgreSQL does, and finds their changes of clocks.

    CST6CDT,M4.1.0,M10.5.0/3     a name and its hours west of Greenwich; the same of summer time; when that begins and ends

A name is any text without digits, signs and commas, or any text in angle brackets.  So '-1.5' is no fraction: it is one hour east,
with a summer time that is called '.' and lies five hours west.

Not here: conversions of times (`time_zone`).
"""

import re
from functools import lru_cache
from typing import NamedTuple

from dsdb.large_imports import deferrable_pattern
from dsdb.sql.types.times.calendar import HOUR_MICROSECONDS, SECOND_MICROSECONDS, days_from_civil, is_leap, month_length
from dsdb.storage.datum import DAY_MICROSECONDS

NAME_BYTES_MAX = 255
_NAME = r"<[^>]*>|(?!<)[^0-9,+-]*+"
_OFFSET = r"[+-]?[0-9]++(?::[0-9]+(?::[0-9]+|(?!:))|(?!:))"
_ZONE = deferrable_pattern(
    rf"(?P<name>{_NAME})(?P<offset>{_OFFSET})(?:(?P<summer>{_NAME})(?P<summer_offset>{_OFFSET})?(?:[,;](?P<begin>[^,]*),(?P<end>[^,]*))?)?"
)
_CHANGE = deferrable_pattern(rf"(?P<form>[JM]?)(?P<numbers>[0-9.]+)(?:/(?P<time>{_OFFSET}))?")
_OFFSET_MAX = (167, 59, 60)
"""Of its hours, minutes and seconds."""
_NUMBERS = {"J": (range(1, 366),), "": (range(366),), "M": (range(1, 13), range(1, 6), range(7))}
_USUAL_BEGIN, _USUAL_END, _USUAL_TIME = "M3.2.0", "M11.1.0", "2"
_FIRST_OF_MARCH = 60


class LocalTime(NamedTuple):
    """Standard time or summer time.  offset: in microseconds east of Greenwich."""

    abbreviation: str
    offset: int


class _Change(NamedTuple):
    """When the clocks change in each year.  time: local, in microseconds after the day has begun.

    form: J for a day from 1 on that never counts 29 February, empty for a day from 0 on, M for a month, a week and a day of the week.
    """

    form: str
    numbers: tuple[int, ...]
    time: int

    def local_time(self, year: int) -> int:
        """Return it for a year, in microseconds since 1970-01-01."""
        if self.form == "M":
            month, week, weekday = self.numbers
            first = days_from_civil(year, month, 1)
            day = (weekday - first - 4) % 7 + 7 * (week - 1)
            days = first + day - 7 * (day >= month_length(year, month))  # week 5 is the last one
        else:
            [day] = self.numbers
            days = days_from_civil(year, 1, 1) + day - (self.form == "J" and not (is_leap(year) and day >= _FIRST_OF_MARCH))
        return days * DAY_MICROSECONDS + self.time


class SummerRules(NamedTuple):
    """A zone with summer time."""

    standard: LocalTime
    summer: LocalTime
    begin: _Change
    end: _Change


@lru_cache(1_024)
def changes_around(rules: SummerRules, year: int) -> tuple[tuple[int, LocalTime], ...]:
    """Return the changes in a year and its neighbours, each as its time in UTC and the local time after it.  Summer may never end."""
    found = []
    for each in range(year - 2, year + 2):
        begin, end = rules.begin.local_time(each) - rules.standard.offset, rules.end.local_time(each) - rules.summer.offset
        whole_year = (365 + is_leap(each)) * DAY_MICROSECONDS + rules.summer.offset - rules.standard.offset
        if end < begin or 0 < end - begin < whole_year:
            found += sorted([(begin, rules.summer), (end, rules.standard)])
    return tuple(found)


def read_zone(name: str) -> LocalTime | SummerRules | None:
    """Read a name in upper case; None if it is not in POSIX's form."""
    found = None if name.startswith(":") or len(name.encode()) > NAME_BYTES_MAX else _ZONE.fullmatch(name)
    if found is None:
        return None
    try:
        standard = LocalTime(_abbreviation(found["name"]), -_microseconds(found["offset"]))
        return standard if found.end("offset") == len(name) else _summer_rules(standard, found)
    except ValueError:
        return None


def _summer_rules(standard: LocalTime, found: re.Match[str]) -> SummerRules:
    if not (abbreviation := _abbreviation(found["summer"])):
        raise ValueError(found[0])
    offset = -_microseconds(found["summer_offset"]) if found["summer_offset"] else standard.offset + HOUR_MICROSECONDS
    changes = (_USUAL_BEGIN, _USUAL_END) if found["begin"] is None else (found["begin"], found["end"])
    return SummerRules(standard, LocalTime(abbreviation, offset), *map(_change, changes))


def _abbreviation(name: str) -> str:
    return name[1:-1] if name.startswith("<") else name


def _microseconds(text: str) -> int:
    parts = [int(part) for part in text.lstrip("+-").split(":")]
    if any(part > part_max for part, part_max in zip(parts, _OFFSET_MAX)):
        raise ValueError(text)
    seconds = sum([part * unit for part, unit in zip(parts, (3_600, 60, 1))])
    return (-seconds if text.startswith("-") else seconds) * SECOND_MICROSECONDS


def _change(text: str) -> _Change:
    if (found := _CHANGE.fullmatch(text)) is None:
        raise ValueError(text)
    numbers = tuple(map(int, found["numbers"].split(".")))
    if not all(number in allowed for number, allowed in zip(numbers, _NUMBERS[found["form"]], strict=True)):
        raise ValueError(text)
    return _Change(found["form"], numbers, _microseconds(found["time"] or _USUAL_TIME))
