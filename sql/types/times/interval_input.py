"""Reads the text of an interval, in the forms that PostgreSQL takes.

    1 year 2 mons -3 days 04:05:06      @ 1.5 hours ago      1-2 3 4:05:06      P1Y2M3DT4H5M6S      P0001-02-03T04:05:06

Invariants:
- A fraction goes to the next smaller part, with months of 30 days; but a fraction of a year is rounded to months.
- Each part stays within its 32 or 64 bits while the fields are added up.

Not here: splitting a text into fields (`time_fields`), the messages of errors (`time_format`).
"""

import math
import re

from dsdb.sql.text.characters import BLANKS, ascii_lower
from dsdb.sql.types.times.calendar import HOUR_MICROSECONDS, MINUTE_MICROSECONDS, SECOND_MICROSECONDS
from dsdb.sql.types.times.time_fields import (
    UNITS,
    BadFormatError,
    FieldKind,
    FieldOverflowError,
    read_clock,
    read_fraction,
    split_fields,
)
from dsdb.storage.datum import DAY_MICROSECONDS, MONTH_DAYS, Interval

_SIZES = {
    "microseconds": ("microseconds", 1),
    "milliseconds": ("microseconds", 1_000),
    "second": ("microseconds", SECOND_MICROSECONDS),
    "minute": ("microseconds", MINUTE_MICROSECONDS),
    "hour": ("microseconds", HOUR_MICROSECONDS),
    "day": ("days", 1),
    "week": ("days", 7),
    "month": ("months", 1),
    "year": ("years", 1),
    "decade": ("years", 10),
    "century": ("years", 100),
    "millennium": ("years", 1_000),
}
"""The part to which each unit counts, and its size there."""
_SECONDS = frozenset({"second", "milliseconds", "microseconds"})
"""The units that seconds with a fraction use up."""


class _Sum:
    """The sum of the fields so far."""

    def __init__(self) -> None:
        self._parts = dict.fromkeys(("years", "months", "days", "microseconds"), 0)

    def add(self, unit: str, whole: int, fraction: float = 0.0) -> None:
        """Add a number of units.  Raises FieldOverflowError."""
        part, size = _SIZES[unit]
        self._add_to(part, whole * size)
        rest = fraction * size
        if part == "years":
            self._add_to("months", round(rest * 12))
            return
        if part != "microseconds":
            rest *= MONTH_DAYS if part == "months" else 1
            self._add_to("days", int(rest))
            rest = (rest - int(rest)) * DAY_MICROSECONDS
        self._add_to("microseconds", int(rest) + round(rest - int(rest)))

    def _add_to(self, part: str, number: int) -> None:
        end = 2**63 if part == "microseconds" else 2**31
        self._parts[part] += number
        if not (-end <= number < end and -end <= self._parts[part] < end):
            raise FieldOverflowError

    def interval(self, *, is_negated: bool) -> Interval:
        """Return the sum, whose months may exceed 32 bits.  Raises FieldOverflowError."""
        signed = _Sum()
        for part, number in self._parts.items():
            signed._add_to(part, -number if is_negated else number)
        years, months, days, microseconds = signed._parts.values()
        return years * 12 + months, days, microseconds


def read_interval(text: str, default_unit: str, *, is_minutes: bool, is_standard: bool) -> Interval:
    """Read an interval.  default_unit: of a last number without a unit.  is_minutes: whether 1:02 is minutes and seconds.

    is_standard: a minus at the start counts for all fields if no other has a sign, as in IntervalStyle sql_standard.

    Raises: BadFormatError, FieldOverflowError.
    """
    word = ascii_lower(text.strip(BLANKS))
    if word.startswith(("p", "-p")):
        return _read_iso(word.removeprefix("-")[1:]).interval(is_negated=word[0] == "-")
    total, seen, unit, is_ago = _Sum(), set[str](), default_unit, False
    fields = split_fields(text, UNITS)
    if is_standard and fields and fields[0].text[0] == "-" and all(each.text[0] not in "+-" for each in fields[1:]):
        fields[1:] = [each if each.kind is FieldKind.WORD else each._replace(text=f"-{each.text}") for each in fields[1:]]
    # A unit follows its number, so go from the end.  A number without a unit before a time or an hour counts days.
    for kind, field in reversed(fields):
        if kind is FieldKind.WORD:
            if field != "ago" and field not in UNITS:
                raise BadFormatError
            unit, is_ago = UNITS.get(field, field), is_ago or field == "ago"
            continue
        used, unit = (_add_clock(total, field, is_minutes), "day") if ":" in field else _add_number(total, field, unit)
        if used & seen:
            raise BadFormatError
        seen |= used
    if not seen:
        raise BadFormatError
    return total.interval(is_negated=is_ago)


def _add_clock(total: _Sum, field: str, is_minutes: bool) -> frozenset[str]:
    """Add a field such as -1:02:03.  Return the units that it uses up."""
    hour, minute, second, microsecond = read_clock(field.lstrip("+-"), is_minutes=is_minutes)
    size = hour * HOUR_MICROSECONDS + minute * MINUTE_MICROSECONDS + second * SECOND_MICROSECONDS + microsecond
    total.add("microseconds", -size if field[0] == "-" else size)
    return _SECONDS | {"hour", "minute"}


_NUMBER = re.compile(r"([+-]?)(\d*)(?:(\.\d*)|-(-?\d+|))?", re.ASCII)


def _add_number(total: _Sum, field: str, unit: str) -> tuple[frozenset[str], str]:
    """Add a number, or years and months such as 1-2.  Return the units that it uses up, and the unit of a number before it."""
    found = _NUMBER.fullmatch(field)
    if found is None:
        raise BadFormatError
    sign, whole, fraction = -1 if found[1] == "-" else 1, int(found[2] or 0), read_fraction(found[3] or "")
    if found[4] is not None:
        months = int(found[4] or 0)
        if not 0 <= months < 12:
            raise FieldOverflowError
        unit, whole = "month", whole * 12 + months
    if unit not in _SIZES:
        raise BadFormatError
    total.add(unit, sign * whole, sign * fraction)
    return _SECONDS if unit == "second" and fraction else frozenset({unit}), "day" if unit == "hour" else unit


_ISO_NUMBER = r"-?(?:\d+(?:\.\d*)?|\.\d+)(?:e[+-]?\d+)?"
_ISO_FIELD = re.compile(rf"\+?({_ISO_NUMBER})([a-z])", re.ASCII)
_ISO_NUMBER_MAX = 1e15
_ISO_HALVES = (
    ({"y": "year", "m": "month", "w": "week", "d": "day"}, ("year", "month", "day"), "-", 8),
    ({"h": "hour", "m": "minute", "s": "second"}, ("hour", "minute", "second"), ":", 6),
)
"""Before and after the T: units by letter; and for the form without letters its units, its separator, and its digits if it has none."""


def _read_iso(word: str) -> _Sum:
    """Read an interval of ISO 8601, after its P."""
    if not word:
        raise BadFormatError
    total = _Sum()
    for half, (letters, units, separator, digits) in zip(word.partition("t")[::2], _ISO_HALVES):
        listed = re.fullmatch(rf"({_ISO_NUMBER})(?:{separator}({_ISO_NUMBER})(?:{separator}({_ISO_NUMBER}))?)?", half, re.ASCII)
        if re.fullmatch(rf"-?\d{{{digits}}}(\.\d*)?", half, re.ASCII):
            whole, fraction = _iso_number(half)
            sign, whole = -1 if whole < 0 else 1, abs(whole)
            for unit, number in zip(units, (whole // 10_000, whole // 100 % 100, whole % 100)):
                total.add(unit, sign * number)
            total.add(units[-1], 0, fraction)
        elif listed is not None:
            for unit, text in zip(units, listed.groups("0")):
                total.add(unit, *_iso_number(text))
        else:
            _add_lettered(total, half, letters)
    return total


def _add_lettered(total: _Sum, half: str, letters: dict[str, str]) -> None:
    at = 0
    while at < len(half):
        found = _ISO_FIELD.match(half, at)
        if found is None or found[2] not in letters:
            raise BadFormatError
        total.add(letters[found[2]], *_iso_number(found[1]))
        at = found.end()


def _iso_number(text: str) -> tuple[int, float]:
    if not abs(float(text)) <= _ISO_NUMBER_MAX:
        raise FieldOverflowError
    fraction, whole = math.modf(float(text))
    return int(whole), fraction
