"""Splits the text of a date, time or interval into fields, and knows the words that can occur in it.

    'Wed, Jan-08-1999 04:05:06.7 PM -08'   ─▶   WORD wed, DATE jan-08-1999, TIME 04:05:06.7, WORD pm, OFFSET -08

The kind of a field follows from its characters alone.  The rules are those of PostgreSQL's manual, "Date/Time Input Interpretation".

Not here: what the fields mean (`datetime_input`, `interval_input`).
"""

import enum
import re
from collections.abc import Container
from typing import NamedTuple

from dsdb.large_imports import deferrable_pattern
from dsdb.sql.text.characters import BLANKS, split_at_blanks

MONTH_NAMES: tuple[str, ...] = ("january", "february", "march", "april", "may", "june")
MONTH_NAMES += ("july", "august", "september", "october", "november", "december")
DAY_NAMES = ("sunday", "monday", "tuesday", "wednesday", "thursday", "friday", "saturday")
CLOCK_WORDS = {"now": 0, "today": 0, "tomorrow": 1, "yesterday": -1}
"""Words that stand for a time by the clock, with the number of days from today."""
FIELDS_MAX = 25
TEXT_LENGTH_MAX = 400
"""Most characters of a text without its outer blanks.  It bounds the digits of numbers."""

_SPELLINGS = {
    "microseconds": ("microsecond", "us", "usec", "usecs", "usecond", "useconds"),
    "milliseconds": ("millisecond", "ms", "msec", "msecs", "msecond", "mseconds"),
    "second": ("seconds", "s", "sec", "secs"),
    "minute": ("minutes", "m", "min", "mins"),
    "hour": ("hours", "h", "hr", "hrs"),
    "day": ("days", "d"),
    "week": ("weeks", "w"),
    "month": ("months", "mon", "mons"),
    "quarter": ("qtr",),
    "year": ("years", "y", "yr", "yrs"),
    "decade": ("decades", "dec", "decs"),
    "century": ("centuries", "c", "cent"),
    "millennium": ("millenniums", "millennia", "mil", "mils"),
    "timezone_hour": ("timezone_h",),
    "timezone_minute": ("timezone_m",),
    "julian": ("j", "jd"),
}
UNITS = {spelling: unit for unit, others in _SPELLINGS.items() for spelling in (unit, *others)}
"""The unit of time for each spelling, in intervals, EXTRACT and date_trunc."""
_CLOCK_WORD = re.compile(r"(?<![a-z])(?:now|today|tomorrow|yesterday)(?![a-z])", re.IGNORECASE | re.ASCII)


def clock_word(text: str) -> re.Match[str] | None:
    """Find one of CLOCK_WORDS in the text of a date or timestamp, as in 'tomorrow 10:00'."""
    return _CLOCK_WORD.search(text) if len(text) <= TEXT_LENGTH_MAX else None


class FieldKind(enum.Enum):
    """What a field looks like."""

    NUMBER = "digits, perhaps with a point"
    TIME = "digits with colons"
    DATE = "parts that signs join; also the name of a time zone, or a time with an offset"
    OFFSET = "a sign and digits"
    WORD = "letters, perhaps after a sign"


class Field(NamedTuple):
    """A field in lower case."""

    kind: FieldKind
    text: str


class BadFormatError(Exception):
    """The fields do not form a value.  The caller, which knows the type and the whole text, reports it."""


class FieldOverflowError(Exception):
    """A field is out of its range.  The caller reports it."""


_FORMS = (
    (FieldKind.TIME, r"\d+:[\d:.]*"),
    (FieldKind.DATE, r"\d+(?P<sign>[-/.])\d+(?P=sign)(?:\d|(?P=sign))*"),
    (FieldKind.NUMBER, r"\d+\.\d+|\.\d*"),
    (FieldKind.DATE, r"\d+[-/]\d+|\d+(?P<other>[-/.])(?:[a-z\d]|(?P=other))*"),
    (FieldKind.NUMBER, r"\d+"),
    (FieldKind.OFFSET, r"[+-]\s*\d[\d:.-]*"),
    (FieldKind.WORD, r"(?:[+-]\s*)?[a-z]+"),
)
"""The first form that fits wins."""
_FIELD = deferrable_pattern("|".join(f"(?P<f{number}>{form})" for number, (_, form) in enumerate(_FORMS)), re.ASCII)
_SEPARATORS = re.compile(r"""[ \t\n\v\f\r!-*,/:-@\[-`{-~]*""")
_NAME_REST = re.compile(r"[-/.+\d][-/.+_:a-z\d]*", re.ASCII)


def split_fields(text: str, words: Container[str]) -> list[Field]:
    """Split a text into fields.  words: those that a number may follow directly, as in j2451187; other letters then begin a name.

    Raises: BadFormatError.
    """
    text = text.strip(BLANKS)
    if not text.isascii() or len(text) > TEXT_LENGTH_MAX:
        raise BadFormatError
    text, at = text.lower(), 0
    fields: list[Field] = []
    while (at := _end_of_separators(text, at)) < len(text):
        found = _FIELD.match(text, at)
        if found is None or len(fields) == FIELDS_MAX:
            raise BadFormatError
        kind, end = _FORMS[int(str(found.lastgroup)[1:])][0], found.end()
        rest = _NAME_REST.match(text, end) if text[at].isalpha() else None
        if rest is not None and (text[end] in "-/." or found[0] not in words):
            kind, end = FieldKind.DATE, rest.end()
        fields.append(Field(kind, "".join(split_at_blanks(text[at:end]))))
        at = end
    return fields


def _end_of_separators(text: str, at: int) -> int:
    found = _SEPARATORS.match(text, at)
    return at if found is None else found.end()


_CLOCK = deferrable_pattern(r"(\d+):(\d*)(?::(\d*))?(\.\d*)?", re.ASCII)


def read_clock(text: str, *, is_minutes: bool = False) -> tuple[int, int, int, int]:
    """Return hours, minutes, seconds and microseconds of a TIME field.  is_minutes: 1:02 is minutes and seconds, as 1:02.5 always is.

    Raises: BadFormatError, FieldOverflowError.
    """
    found = _CLOCK.fullmatch(text)
    if found is None:
        raise BadFormatError
    hour, minute, second = int(found[1]), int(found[2] or 0), int(found[3] or 0)
    if found[3] is None and (is_minutes or found[4]):
        hour, minute, second = 0, hour, minute
    if minute > 59 or second > 60:
        raise FieldOverflowError
    return hour, minute, second, round(read_fraction(found[4] or "") * 1_000_000)


def read_fraction(text: str) -> float:
    """Return the value of a point with its digits; 0 for a point alone, and for no text."""
    return float(f"0{text}")
