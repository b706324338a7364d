"""Finds the date, time of day and time zone in the fields of a text, as PostgreSQL does.

    2021-03-04 10:00+01      03/04/21 10:00 am CET      Thu Mar 4 10:00:00 2021      20210304T100000      2021.063      J2459278

Each field sets some parts of the result.  A lone number sets the first part that is missing: month, day and year in the order of DateStyle,
but a number of three or more digits at the start is the year, and then month and day follow.

Invariants:
- No part is set twice: that is a syntax error.

Not here: splitting a text into fields (`time_fields`), the ranges of the types and the messages of errors (`time_format`).
"""

import re
from collections.abc import Sequence

from dsdb.sql.errors import InvalidParameterError, ZoneOffsetError
from dsdb.sql.text.characters import is_digits
from dsdb.sql.types.times.calendar import (
    HOUR_MICROSECONDS,
    JULIAN_EPOCH,
    MINUTE_MICROSECONDS,
    SECOND_MICROSECONDS,
    civil_from_days,
    days_from_civil,
    month_length,
)
from dsdb.sql.types.times.clock import local_time
from dsdb.sql.types.times.time_fields import (
    CLOCK_WORDS,
    DAY_NAMES,
    MONTH_NAMES,
    BadFormatError,
    Field,
    FieldKind,
    FieldOverflowError,
    read_clock,
    read_fraction,
    split_fields,
)
from dsdb.sql.types.times.time_zone import UTC, TimeZone, abbreviated_zone, fixed_zone, named_zone
from dsdb.storage.datum import DAY_MICROSECONDS

_DATE = frozenset({"year", "month", "day"})
_TIME = frozenset({"hour", "minute", "second"})
_MONTHS = {spelling: number for number, name in enumerate(MONTH_NAMES, start=1) for spelling in (name, name[:3])} | {"sept": 9}
_WEEKDAYS = {*DAY_NAMES, *(name[:3] for name in DAY_NAMES), "tues", "weds", "thur", "thurs"}
_LABELS = {"y": "year", "m": "month", "d": "day", "h": "hour", "mm": "minute", "s": "second", "t": "time"}
_LABELS |= dict.fromkeys(("j", "jd", "julian"), "julian")
"""Words that say what the next field is."""
_SPECIALS = ("epoch", "infinity", "+infinity", "-infinity")
_WORDS = {*_MONTHS, *_WEEKDAYS, *_LABELS, *_SPECIALS, *CLOCK_WORDS, "am", "pm", "ad", "bc", "at", "on", "dst", "allballs"}
_NUMBER_END = 2**31
_OFFSET_PART = r"(?:\s++(?=\d))?(\d{0,99})"
"""Like C's strtol, it skips blanks before digits."""
_OFFSET = re.compile(rf"([+-]){_OFFSET_PART}(?::{_OFFSET_PART}(?::{_OFFSET_PART})?)?(.*)", re.ASCII)
_OFFSET_HOURS_MAX = 15


def read_offset(text: str) -> int:
    """Return the microseconds east of Greenwich of +8, -0330 or +05:30:10.  Raises ZoneOffsetError, BadFormatError."""
    found = _OFFSET.fullmatch(text)
    if found is None:
        raise BadFormatError
    hours, minutes, seconds = (int(digits or 0) for digits in found.group(2, 3, 4))
    if found[3] is None and not found[5] and len(text) > 3:
        hours, minutes = divmod(hours, 100)
    if hours > _OFFSET_HOURS_MAX or minutes > 59 or seconds > 59:
        raise ZoneOffsetError(f'time zone displacement out of range: "{text}"')
    if found[5]:
        raise BadFormatError
    offset = hours * HOUR_MICROSECONDS + minutes * MINUTE_MICROSECONDS + seconds * SECOND_MICROSECONDS
    return -offset if found[1] == "-" else offset


class DateTimeFields:
    """The parts of a text.  is_time: it is read as a time of day, so numbers are no date.  order: MDY, DMY or YMD.

    The constructor raises BadFormatError, FieldOverflowError, ZoneOffsetError, InvalidParameterError (for an unknown time zone) and
    ClockWordError.
    """

    def __init__(self, text: str, *, is_time: bool = False, order: str = "MDY") -> None:
        self.special: str | None = None
        """epoch, infinity or -infinity, if the text has this word."""
        self.days: int | None = None
        """The date, since 1970-01-01."""
        self.time = 0
        """Microseconds since midnight, up to a whole day."""
        self.zone: TimeZone | None = None
        self._is_time = is_time
        self._order = order
        self._parts: dict[str, int] = {}
        """The parts that were found, by name.  Those without a number have 0."""
        self._label: str | None = None
        """What the word before says about the next field."""
        self._has_month_name = False
        self._has_short_year = False
        """Whether the year has two digits at most, and so means one from 1970 to 2069."""
        fields = split_fields(text, _WORDS)
        for at in range(len(fields)):
            self._read(fields, at)
        self._finish()

    def _set(self, **parts: int) -> None:
        if not self._parts.keys().isdisjoint(parts):
            raise BadFormatError
        self._parts |= parts

    def _set_zone(self, zone: TimeZone) -> None:
        self._set(zone=0)
        self.zone = zone

    def _read(self, fields: Sequence[Field], at: int) -> None:
        kind, text = fields[at]
        if kind is FieldKind.WORD:
            self._read_word(text, fields[at + 1 :])
        elif kind is FieldKind.OFFSET:
            self._set_zone(fixed_zone(read_offset(text)))
        elif self._label is not None:
            label, self._label = self._label, None
            self._read_labelled(label, fields[at])
        elif kind is FieldKind.TIME:
            self._read_clock(text)
        elif self._is_date(fields, at):
            self._read_date(text)
        elif kind is FieldKind.DATE and is_digits(text[0]):
            self._read_digits_with_offset(text)
        elif kind is FieldKind.DATE:
            zone = named_zone(text)
            if zone is None:
                raise InvalidParameterError(f'time zone "{text}" not recognized')
            self._set_zone(zone)
        else:
            self._read_number(text)

    def _is_date(self, fields: Sequence[Field], at: int) -> bool:
        """Return whether a field with signs or a point is a whole date."""
        kind, text = fields[at]
        if self._is_time:
            if at or len(fields) < 2 or (kind is FieldKind.NUMBER and "." not in text):
                return False
            return fields[-1].kind is FieldKind.DATE or (kind is FieldKind.DATE and fields[1].kind is FieldKind.TIME)
        if kind is FieldKind.DATE:
            return not self._parts.keys() >= {"month", "day"}
        return "." in text and _DATE.isdisjoint(self._parts)

    def _read_word(self, word: str, following: Sequence[Field]) -> None:
        if (zone := abbreviated_zone(word)) is not None:
            self._set_zone(zone)
        elif word in CLOCK_WORDS and (word == "now" or not self._is_time):
            self._read_clock_word(word)
        elif word in ("am", "pm"):
            self._set(is_pm=word == "pm")
        elif word in ("ad", "bc"):
            self._set(is_bc=word == "bc")
        elif word == "dst":
            self._set(summer=0)
        elif word == "allballs":
            self._set(hour=0, minute=0, second=0)
            self._set_zone(UTC)
        elif word in _LABELS:
            is_followed = bool(following) and following[0].kind not in (FieldKind.WORD, FieldKind.OFFSET)
            if not is_followed or (word == "t" and not self._is_time and not self._parts.keys() >= _DATE):
                raise BadFormatError
            self._label = _LABELS[word]
        elif word in _WORDS:
            self._read_word_of_date(word)
        elif (zone := named_zone(word)) is not None:
            self._set_zone(zone)
        else:
            raise BadFormatError

    def _read_clock_word(self, word: str) -> None:
        local, offset = local_time(word)
        days, time = divmod(local, DAY_MICROSECONDS)
        year, month, day = civil_from_days(days + CLOCK_WORDS[word])
        self._set(year=year, month=month, day=day)
        if word == "now":
            self._set(hour=0, minute=0, second=0, microsecond=time)
            self._set_zone(fixed_zone(offset))

    def _read_word_of_date(self, word: str) -> None:
        if word in ("at", "on"):
            return
        if self._is_time:
            raise BadFormatError
        if word in _SPECIALS:
            self._set(special=0)
            self.special = word
        elif word in _WEEKDAYS:
            self._set(weekday=0)
        else:
            if not self._has_month_name and "day" not in self._parts and 1 <= self._parts.get("month", 0) <= 31:
                self._set(day=self._parts.pop("month"))  # the number in 8 Jan was no month
            self._set(month=_MONTHS[word])
            self._has_month_name = True

    def _read_labelled(self, label: str, field: Field) -> None:
        kind, text = field
        if label == "time":
            if kind is FieldKind.TIME:
                self._read_clock(text)
            elif kind is FieldKind.DATE:
                self._read_digits_with_offset(text)
            else:
                self._read_digits(text, is_time=True)
            return
        found = re.fullmatch(r"(\d*)(?:(\.\d*)|(-.*))?", text, re.ASCII)
        if found is None or (found[2] and label not in ("julian", "second")) or (found[3] and label != "julian"):
            raise BadFormatError
        number, fraction = _number(found[1] or "0"), read_fraction(found[2] or "")
        if label == "julian":
            year, month, day = civil_from_days(number - JULIAN_EPOCH)
            self._set(julian=0, year=year, month=month, day=day)
            if found[2] or found[3]:
                self._set(hour=0, minute=0, second=0, microsecond=int(fraction * DAY_MICROSECONDS))
            if found[3]:
                self._set_zone(fixed_zone(read_offset(found[3])))
        elif label == "month" and self._parts.keys() >= {"month", "hour"}:
            self._set(minute=number)
        else:
            self._set(**{label: number}, **({"microsecond": round(fraction * SECOND_MICROSECONDS)} if found[2] else {}))

    def _read_clock(self, text: str) -> None:
        hour, minute, second, microsecond = read_clock(text)
        self._set(hour=hour, minute=minute, second=second, microsecond=microsecond)

    def _read_date(self, text: str) -> None:
        """Read a date in one field, such as 1999-01-08 or 08-jan-99.  The name of a month counts first."""
        pieces = re.findall("[0-9]+|[a-z]+", text)
        if re.search("[^a-z0-9]{2}$", text):
            raise BadFormatError
        names = [piece for piece in pieces if piece.isalpha()]
        for name in names:
            if name not in _MONTHS:
                raise BadFormatError
            self._set(month=_MONTHS[name])
        for piece in pieces:
            if is_digits(piece):
                self._read_part_of_date(piece, has_month_name=bool(names))
        if self._parts.keys() - {"zone", "weekday", "day_of_year"} != _DATE:
            raise BadFormatError

    def _read_number(self, text: str) -> None:
        digits, point, fraction = text.partition(".")
        has_date, has_time = not _DATE.isdisjoint(self._parts), not _TIME.isdisjoint(self._parts)
        if self._is_time or (point and len(digits) > 2) or (len(text) >= 6 and not (has_date and has_time)):
            self._read_digits(text, is_time=self._is_time)
        elif not digits:
            raise BadFormatError
        else:
            self._read_part_of_date(digits, has_month_name=self._has_month_name)
            if point:
                self._set(microsecond=round(read_fraction(point + fraction) * SECOND_MICROSECONDS))

    def _read_part_of_date(self, digits: str, *, has_month_name: bool) -> None:
        number, is_long, known = _number(digits), len(digits) >= 3, _DATE.intersection(self._parts)
        if known == _DATE:
            self._read_digits(digits, is_time=True)
        elif known == {"year"} and len(digits) == 3 and 1 <= number <= 366:
            self._set(month=1, day=1, day_of_year=number)
        elif known == {"month", "day"} or ((is_long or self._order == "YMD") and (not known or (known == {"month"} and has_month_name))):
            self._set(year=number)
            self._has_short_year = not is_long
        elif known == {"year", "month"} and has_month_name and is_long and self._has_short_year:
            self._set(day=self._parts.pop("year"), year=number)  # the first number in 08-Jan-1999 was no year
            self._has_short_year = False
        else:
            self._set(**{"day" if "month" in known or (not known and self._order == "DMY") else "month": number})

    def _read_digits(self, text: str, *, is_time: bool) -> None:
        """Read a date or a time without separators: 19990108, 990108, 040506.789 or 0405."""
        digits, point, fraction = text.partition(".")
        if not is_digits(digits):
            raise BadFormatError
        if not is_time and not point and len(digits) >= 6 and not self._parts.keys() >= _DATE:
            self._set(year=_number(digits[:-4]), month=int(digits[-4:-2]), day=int(digits[-2:]))
            self._has_short_year = len(digits) == 6
        elif len(digits) in (4, 6):
            self._read_clock(f"{digits[:2]}:{digits[2:4]}:{digits[4:]}{point}{fraction}")
        else:
            raise BadFormatError

    def _read_digits_with_offset(self, text: str) -> None:
        """Read 040506-08."""
        digits, sign, offset = text.partition("-")
        if self._parts.keys() >= _TIME:
            raise BadFormatError
        self._set_zone(fixed_zone(read_offset(sign + offset)))
        self._read_digits(digits, is_time=self._is_time)

    def _finish(self) -> None:
        parts = self._parts
        hour, minute, second = (parts.get(name, 0) for name in ("hour", "minute", "second"))
        if "is_pm" in parts:
            if hour > 12:
                raise FieldOverflowError
            hour = hour % 12 + 12 * parts["is_pm"]
        self.time = hour * HOUR_MICROSECONDS + minute * MINUTE_MICROSECONDS + second * SECOND_MICROSECONDS + parts.get("microsecond", 0)
        year = self._year()
        month, day = parts.get("month", 1), parts.get("day", 1)
        if minute > 59 or second > 60 or self.time > DAY_MICROSECONDS or not 1 <= month <= 12 or not 1 <= day <= 31:
            raise FieldOverflowError
        if parts.keys() >= _DATE:
            if day > month_length(year, month):
                raise FieldOverflowError
            self.days = days_from_civil(year, month, day) + parts.get("day_of_year", 1) - 1
        if self._is_time:
            if not parts.keys() >= _TIME or (self.days is None and not _DATE.isdisjoint(parts)):
                raise BadFormatError
        elif self.days is None and self.special is None:
            raise BadFormatError
        if "summer" in parts:
            if self.zone is None or not self.zone.is_fixed:
                raise BadFormatError
            self.zone = fixed_zone(self.zone.offset_at(0) + HOUR_MICROSECONDS)

    def _year(self) -> int:
        """Return the astronomical year."""
        year = self._parts.get("year", 1)
        if "julian" in self._parts:
            return year
        if self._has_short_year and not self._parts.get("is_bc"):
            return year + (2000 if year < 70 else 1900)
        if not year:
            raise FieldOverflowError
        return 1 - year if self._parts.get("is_bc") else year


def _number(digits: str) -> int:
    if int(digits) >= _NUMBER_END:
        raise FieldOverflowError
    return int(digits)
