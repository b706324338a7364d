"""to_date(text, format) and to_timestamp(text, format).

    '05 Dec 2000', 'DD Mon YYYY'   ─▶   day = 5, month = 12, year = 2000   ─▶   2000-12-05

A format consists of words, separators (blanks and signs), and other characters, as in `to_char`.

Invariants:
- A word reads as many digits as it has letters, unless something other than a digit follows; then it reads all digits.
- Blanks before and after a value are skipped, and a separator in the format skips one in the text, if there is one.  After FX, each
  character of the format skips exactly one.
- Two words for one part must agree.  Zero is like no value, as in PostgreSQL.
- Missing parts have their smallest value: the year is 1 BC, the month is January.
"""

import re
from collections import Counter
from functools import lru_cache
from typing import NamedTuple

from dsdb.large_imports import deferrable_pattern
from dsdb.sql.errors import DatetimeOverflowError, InvalidDatetimeError, ZoneOffsetError
from dsdb.sql.functions.registry import define
from dsdb.sql.text.characters import BLANKS, ascii_lower, is_digits
from dsdb.sql.types.sql_type import SqlType, TypeName
from dsdb.sql.types.times.calendar import (
    HOUR_MICROSECONDS,
    JULIAN_EPOCH,
    MINUTE_MICROSECONDS,
    SECOND_MICROSECONDS,
    check_date,
    civil_from_days,
    days_from_civil,
    month_length,
)
from dsdb.sql.types.times.time_fields import DAY_NAMES, MONTH_NAMES
from dsdb.sql.types.times.time_format import round_seconds, rounded
from dsdb.sql.types.times.time_zone import TimeZone, abbreviated_zone, fixed_zone, time_zone
from dsdb.storage.datum import DAY_MICROSECONDS


class _Word(NamedTuple):
    """A word of a format.  part: what it sets; digits: of a number; names: its values from 1 on, if it is no number."""

    part: str
    digits: int = 0
    names: tuple[str, ...] = ()


_WORDS = {
    **{"YYYY"[:digits]: _Word("year", digits) for digits in range(1, 5)},
    **{"IYYY"[:digits]: _Word("year", digits) for digits in range(1, 5)},
    **{f"FF{digits}": _Word("microsecond", digits) for digits in range(1, 7)},
    **dict.fromkeys(("HH24", "HH12", "HH"), _Word("hour", 2)),
    **dict.fromkeys(("SSSSS", "SSSS"), _Word("seconds of day", 5)),
    **dict.fromkeys(("DDD", "IDDD"), _Word("day of year", 3)),
    **dict.fromkeys(("D", "ID"), _Word("weekday", 1)),
    **dict.fromkeys(("WW", "IW"), _Word("week", 2)),
    **dict.fromkeys(("AM", "PM"), _Word("half", names=("am", "pm"))),
    **dict.fromkeys(("A.M.", "P.M."), _Word("half", names=("a.m.", "p.m."))),
    **dict.fromkeys(("BC", "AD"), _Word("era", names=("ad", "bc"))),
    **dict.fromkeys(("B.C.", "A.D."), _Word("era", names=("a.d.", "b.c."))),
    "Y,YYY": _Word("year", 4),
    "CC": _Word("century", 2),
    "Q": _Word("quarter", 1),
    "MM": _Word("month", 2),
    "MONTH": _Word("month", names=MONTH_NAMES),
    "MON": _Word("month", names=tuple(name[:3] for name in MONTH_NAMES)),
    "RM": _Word("month", names=("i", "ii", "iii", "iv", "v", "vi", "vii", "viii", "ix", "x", "xi", "xii")),
    "W": _Word("week of month", 1),
    "DD": _Word("day", 2),
    "DAY": _Word("weekday", names=DAY_NAMES),
    "DY": _Word("weekday", names=tuple(name[:3] for name in DAY_NAMES)),
    "J": _Word("julian", 7),
    "MI": _Word("minute", 2),
    "SS": _Word("second", 2),
    "MS": _Word("millisecond", 3),
    "US": _Word("microsecond", 6),
    "TZH": _Word("zone hours", 2),
    "TZM": _Word("zone minutes", 2),
    **dict.fromkeys(("FX", "TZ", "OF"), _Word("")),
}
_ISO_WORDS = frozenset({"IYYY", "IYY", "IY", "I", "IW", "ID", "IDDD"})
_DATE_PARTS = frozenset({"year", "month", "day", "day of year", "week", "week of month"})
_TIME_PARTS = frozenset({"hour", "minute", "second", "millisecond", "microsecond", "seconds of day", "half"})
_ZONE = deferrable_pattern(r"(?P<name>[A-Za-z]+)|(?P<sign>[+ -]?)(?P<hours>[0-9]{1,9})(?::(?P<minutes>[0-9]{1,9}))?")
_CHOICES = "|".join(map(re.escape, sorted(_WORDS, key=lambda word: -len(word))))
_FORMAT = deferrable_pattern(
    rf'(?:(FM)|TM)?({_CHOICES})(?:(TH)|SP)?|"((?:[^"\\]|\\.)*)"?|FM|(?:\\(?="))?(.)', re.IGNORECASE | re.DOTALL | re.ASCII
)
_NUMBER = deferrable_pattern(r"[+-]?[0-9]{1,99}")
_THOUSANDS = deferrable_pattern(r"([+-]?[0-9]{1,6}),([0-9]{1,3})")
_NUMBER_END = 2**31


class _Part(NamedTuple):
    """A part of a format.

    word: empty for a character; text: as it is written; is_separator: a blank or sign outside of quotes;
    is_greedy: a number takes all digits that follow; is_ordinal: `th` follows.
    """

    word: str
    text: str
    is_separator: bool = False
    is_greedy: bool = False
    is_ordinal: bool = False


@lru_cache(1_024)
def _parts_of(template: str) -> tuple[_Part, ...]:
    found: list[_Part] = []
    for match in _FORMAT.finditer(template):
        if match[2]:
            found.append(_Part(match[2].upper(), match[2], is_greedy=bool(match[1] or match[3]), is_ordinal=bool(match[3])))
        elif match[4] is not None:
            found += [_Part("", character) for character in re.sub(r"\\(.)", r"\1", match[4])]
        elif match[5] is not None:
            found.append(_Part("", match[5], is_separator=_is_separator(match[5])))
    following = [*found[1:], _Part("", " ")]
    return tuple(part._replace(is_greedy=part.is_greedy or not _begins_with_digit(after)) for part, after in zip(found, following))


def _begins_with_digit(part: _Part) -> bool:
    return part.word != "TZH" and _WORDS[part.word].digits > 0 if part.word else is_digits(part.text)


def _is_separator(character: str) -> bool:
    return character in BLANKS or (character.isascii() and character.isprintable() and not character.isalnum())


class _Reading:
    """The parts that a format finds in a text.  Raises InvalidDatetimeError, DatetimeOverflowError."""

    def __init__(self, text: str, template: str) -> None:
        self._text = text
        self._at = 0
        self._parts = Counter[str]()
        """The number for each part, 0 if the text has none."""
        self._words: set[str] = set()
        """The words that have read something."""
        self._is_iso: bool | None = None
        """Whether the date is one of ISO 8601's weeks, once a word has shown it."""
        self._zone_sign = 0
        self._abbreviation: TimeZone | None = None
        self._read_all(template)

    def _read_all(self, template: str) -> None:
        text, skipped, is_exact = self._text, 0, False
        for number, part in enumerate(_parts_of(template)):
            is_exact = is_exact or part.word == "FX"
            if not is_exact and (part.word or not number):
                skipped += self._skip_blanks()
            if self._at >= len(text):
                break
            if part.word:
                self._read(part, follows_separator=skipped > 0)
                skipped = 0 if is_exact else self._skip_blanks()
            elif is_exact or (_is_separator(text[self._at]) if part.is_separator else skipped <= 0):
                self._at += 1
            else:
                skipped -= 1

    def _skip_blanks(self) -> int:
        begin = self._at
        while self._at < len(self._text) and self._text[self._at] in BLANKS:
            self._at += 1
        return self._at - begin

    def _read(self, part: _Part, *, follows_separator: bool) -> None:
        word = _WORDS[part.word]
        if part.word in ("TZ", "OF"):
            self._read_zone(part, follows_separator=follows_separator)
        if word.part in _DATE_PARTS or part.word in ("D", "ID"):
            if self._is_iso not in (None, part.word in _ISO_WORDS):
                hint = "Do not mix Gregorian and ISO week date conventions in a formatting template."
                raise InvalidDatetimeError("invalid combination of date conventions", hint=hint)
            self._is_iso = part.word in _ISO_WORDS
        if part.word == "TZH":
            sign = self._text[self._at]
            if sign in "+- ":
                self._at += 1
            elif follows_separator:
                sign = self._text[self._at - 1]  # a separator of the format has taken it
            self._zone_sign = -1 if sign == "-" else 1
        if word.part:
            value = self._read_name(part) if word.names else self._read_number(part)
            if self._parts[word.part] not in (0, value) and word.part != "quarter":
                raise InvalidDatetimeError(f'conflicting values for "{part.text}" field in formatting string')
            self._parts[word.part] = value
            self._words.add(part.word)
            self._at += 2 * part.is_ordinal

    def _read_zone(self, part: _Part, *, follows_separator: bool) -> None:
        found = _ZONE.match(self._text, self._at)
        if found is not None and found["name"] and part.word == "TZ":
            self._abbreviation = abbreviated_zone(found["name"].lower())
        if found is None or (found["name"] and self._abbreviation is None):
            raise InvalidDatetimeError(f'invalid value "{self._text[self._at :]}" for "{part.text}"')
        sign = found["sign"] or (self._text[self._at - 1] if follows_separator else "")
        self._at, self._zone_sign = found.end(), -1 if sign == "-" else 1
        self._parts["zone hours"], self._parts["zone minutes"] = int(found["hours"] or 0), int(found["minutes"] or 0)
        self._words.add("TZH")

    def _read_name(self, part: _Part) -> int:
        names, rest = _WORDS[part.word].names, ascii_lower(self._text[self._at : self._at + 10])
        name = max((name for name in names if rest.startswith(name)), key=len, default=None)
        if name is None:
            raise InvalidDatetimeError(f'invalid value "{self._text[self._at :].split(" ")[0]}" for "{part.text}"')
        self._at += len(name)
        return names.index(name) + 1

    def _read_number(self, part: _Part) -> int:
        word, blanks = _WORDS[part.word], self._skip_blanks()
        text, at = self._text, self._at
        if part.word == "Y,YYY":
            match = _THOUSANDS.match(text, at)
            if match is None:
                raise InvalidDatetimeError('invalid input string for "Y,YYY"')
            self._at = match.end()
            return int(match[1]) * 1_000 + int(match[2])
        match = _NUMBER.match(text, at, len(text) if part.is_greedy else at + word.digits)
        if match is None or (not part.is_greedy and len(match[0]) < word.digits):
            raise InvalidDatetimeError(f'invalid value "{text[at : at + word.digits]}" for "{part.text}"')
        value, length, self._at = int(match[0]), blanks + len(match[0]), match.end()
        if not -_NUMBER_END <= value < _NUMBER_END:
            raise DatetimeOverflowError(f'value for "{part.text}" in source string is out of range')
        if word.part == "year" and word.digits < 4 and length < 4:
            # The year nearest to 2020 that ends so.
            return value + (2000 if value < 70 else 1900 if value < 100 else 2000 if value < 520 else 1000)
        if word.part in ("millisecond", "microsecond"):
            # 5, 50 and 500 are half a second.
            return int(value * 10 ** max((3 if word.part == "millisecond" else 6) - length, 0))
        return (value + 1 if value < 7 else 1) if part.word == "ID" else value

    def _overflow(self) -> DatetimeOverflowError:
        return DatetimeOverflowError(f'date/time field value out of range: "{self._text}"')

    def _year(self) -> int:
        """Return the astronomical year."""
        sign = -1 if self._parts["era"] == 2 else 1
        year, century = self._parts["year"], sign * self._parts["century"]
        if century and (not year or self._words.isdisjoint(("YYY", "YYYY", "IYY", "IYYY", "Y,YYY"))):
            if not year:
                return century * 100 + (-99 if century > 0 else 1)
            within = year % 100 or 100
            return (century - 1) * 100 + within if century > 0 else (century + 1) * 100 - within + 1
        return sign * year + (sign * year < 0)

    def days(self) -> int:
        """Return the date."""
        parts = self._parts
        year, month, day = civil_from_days(parts["julian"] - JULIAN_EPOCH) if parts["julian"] else (self._year(), 1, 1)
        day_of_year = parts["day of year"]
        if parts["week"] and self._is_iso:
            weekday = (parts["weekday"] - 2) % 7 if parts["weekday"] else 0
            year, month, day = civil_from_days(_first_monday(year) + (parts["week"] - 1) * 7 + weekday)
        elif parts["week"]:
            day_of_year = (parts["week"] - 1) * 7 + 1
        month = parts["month"] or month
        day = (parts["week of month"] - 1) * 7 + 1 if parts["week of month"] else parts["day"] or day
        if day_of_year and (month <= 1 or day <= 1):
            if not year and parts["era"] != 2:
                raise InvalidDatetimeError("cannot calculate day of year without year information")
            if self._is_iso:
                return _first_monday(year) + day_of_year - 1
            found = civil_from_days(days_from_civil(year, 1, 1) + day_of_year - 1)
            if found[0] != year:
                raise self._overflow()
            month, day = month if month > 1 else found[1], day if day > 1 else found[2]
        if not 1 <= month <= 12 or not 1 <= day <= month_length(year, month):
            raise self._overflow()
        return days_from_civil(year, month, day)

    def time(self) -> int:
        """Return the time of day in microseconds."""
        parts, seconds = self._parts, self._parts["seconds of day"]
        hour, minute, second = parts["hour"] or seconds // 3600, parts["minute"] or seconds // 60 % 60, parts["second"] or seconds % 60
        if parts["half"] or not self._words.isdisjoint(("HH12", "HH")):
            if not 1 <= hour <= 12:
                hint = "Use the 24-hour clock, or give an hour between 1 and 12."
                raise InvalidDatetimeError(f'hour "{hour}" is invalid for the 12-hour clock', hint=hint)
            hour = hour % 12 + (12 if parts["half"] == 2 else 0)
        fraction = parts["millisecond"] * 1_000 + parts["microsecond"]
        if not (0 <= hour <= 23 and 0 <= minute <= 59 and 0 <= second <= 59 and 0 <= fraction < SECOND_MICROSECONDS):
            raise self._overflow()
        return (hour * 3600 + minute * 60 + second) * SECOND_MICROSECONDS + fraction

    def offset(self) -> int | None:
        """Return the microseconds east of Greenwich, or None if the text names no time zone."""
        if self._abbreviation is not None:
            local = self.days() * DAY_MICROSECONDS + self.time()
            return local - self._abbreviation.to_utc(local)
        if self._words.isdisjoint(("TZH", "TZM")):
            return None
        hours, minutes = self._parts["zone hours"], self._parts["zone minutes"]
        if not (0 <= hours <= 15 and 0 <= minutes <= 59):
            raise ZoneOffsetError(f'time zone displacement out of range: "{self._text}"')
        return (self._zone_sign or 1) * (hours * HOUR_MICROSECONDS + minutes * MINUTE_MICROSECONDS)

    def second_digits(self) -> int:
        """Return the digits of a second to which FF1 to FF6 round."""
        return max((_WORDS[word].digits for word in self._words if word.startswith("FF")), default=6)


class _StrictReading(_Reading):
    """Reads as the SQL standard wants: each character of the format must be there, and nothing may be left."""

    def _read_all(self, template: str) -> None:
        for part in _parts_of(template):
            if self._at >= len(self._text):
                raise InvalidDatetimeError("input string is too short for datetime format")
            if part.word:
                self._read(part, follows_separator=False)
            elif self._text[self._at] == part.text:
                self._at += 1
            else:
                raise InvalidDatetimeError(f'unmatched format {"separator" if part.is_separator else "character"} "{part.text}"')
        if self._text[self._at :].strip(BLANKS):
            raise InvalidDatetimeError("trailing characters remain in input string after datetime format")


def template_kinds(template: str) -> tuple[bool, bool, bool]:
    """Tell whether a format of the standard has a date, a time and a zone.  Raises InvalidDatetimeError for other separators."""
    bare = re.sub(r'"(?:[^"\\]|\\.)*"?', "", template)
    if (other := next((part.text for part in _parts_of(bare) if not part.word and part.text not in "-./,':; "), None)) is not None:
        raise InvalidDatetimeError(f'invalid datetime format separator: "{other}"')
    words = {part.word for part in _parts_of(template) if part.word not in ("", "FX")}
    zoned, timed = words & {"TZ", "OF", "TZH", "TZM"}, {word for word in words if _WORDS[word].part in _TIME_PARTS}
    return bool(words - zoned - timed), bool(timed), bool(zoned)


def read_strictly(text: str, template: str) -> tuple[int | None, int | None, int | None]:
    """Return the date, the time of day and the offset in a text, each if the format has it.

    Raises InvalidDatetimeError, DatetimeOverflowError, ZoneOffsetError.
    """
    has_date, has_time, has_zone = template_kinds(template)
    reading = _StrictReading(text, template)
    if not has_time and (has_zone or not has_date):
        raise InvalidDatetimeError(f"datetime format is {'zoned but not timed' if has_date else 'not dated and not timed'}")
    time = rounded(reading.time(), 10 ** (6 - reading.second_digits()))
    return check_date(reading.days()) if has_date else None, time if has_time else None, reading.offset()


def _first_monday(year: int) -> int:
    """Return the first day of a year of ISO 8601's weeks."""
    fourth = days_from_civil(year, 1, 4)
    return fourth - (fourth + 3) % 7


def _to_date(text: str, template: str) -> int:
    """Read a date.  A time of day beside it must be valid, but has no effect."""
    reading = _Reading(text, template)
    reading.time()
    reading.offset()
    return check_date(reading.days())


def _to_timestamp(text: str, template: str, zone: str = "UTC") -> object:
    """Read a TIMESTAMPTZ, which is in `zone` unless the text has an offset."""
    reading = _Reading(text, template)
    local, offset = reading.time() + reading.days() * DAY_MICROSECONDS, reading.offset()
    moment = (time_zone(zone) if offset is None else fixed_zone(offset)).to_utc(local)
    return round_seconds(moment, SqlType(TypeName.TIMESTAMPTZ, None, reading.second_digits()))


define("to_date(text, text) -> date", duckdb="{udf}", evaluate=_to_date, since=2)
define("to_timestamp(text, text) -> timestamptz", duckdb="{udf}", evaluate=_to_timestamp, since=2)
# The same in the session's time zone.  Users cannot call a function with a name in upper case.
define("TIMESTAMP_IN_ZONE(text, text, text) -> timestamptz", duckdb="{udf}", evaluate=_to_timestamp)
