"""to_char() for timestamps and intervals.

    'FMMonth DD, YYYY'  ─▶  Month without padding │ ' ' │ DD │ ', ' │ YYYY

A format consists of Postgres's template patterns ("words" here), and other text, which is copied, as is text in double quotes.  Each word
has an implementation as DuckDB SQL over a TIMESTAMP {0}, and one in Python over (days since 1970-01-01, microseconds of the day).
DuckDB calls Python for formats that are not constant or have rare words.
"""

import re
from collections.abc import Callable, Sequence
from functools import lru_cache, partial
from typing import NamedTuple

from dsdb.large_imports import deferrable_imports, deferrable_pattern
from dsdb.sql.errors import InvalidDatetimeError
from dsdb.sql.functions.python_udfs import define_udf
from dsdb.sql.functions.registry import define
from dsdb.sql.text.characters import ascii_lower
from dsdb.sql.text.names import quoted_text
from dsdb.sql.types.duckdb_operands import PrintedCall, literal_of, once
from dsdb.sql.types.sql_type import TEXT, TIMESTAMP, TIMESTAMPTZ
from dsdb.sql.types.times.calendar import (
    HOUR_MICROSECONDS,
    JULIAN_EPOCH,
    MINUTE_MICROSECONDS,
    SECOND_MICROSECONDS,
    civil_from_days,
    days_from_civil,
    is_infinite_timestamp,
    iso_week,
)
from dsdb.storage.datum import DAY_MICROSECONDS, Interval

with deferrable_imports():
    from dsdb.sql.functions.times.interval_words import INTERVAL_WORDS, interval_fields

_MONTHS = ("January", "February", "March", "April", "May", "June", "July", "August", "September", "October", "November", "December")
_DAYS = ("Sunday", "Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday")
_NAME_WIDTH = 9
"""Length of the longest name of a month or day.  Shorter names are padded with blanks."""


class _Number(NamedTuple):
    """A word that prints a number, with leading zeros up to `width` digits."""

    width: int
    duckdb: str
    value: Callable[[int, int], int]


def _printed_year(year: int) -> int:
    """Convert an astronomical year, in which 0 is 1 BC, to the number that is printed."""
    return year if year > 0 else 1 - year


def _year(days: int) -> int:
    return _printed_year(civil_from_days(days)[0])


def _day_of_year(days: int) -> int:
    return days - days_from_civil(civil_from_days(days)[0], 1, 1) + 1


_PRINTED_YEAR = "(CASE WHEN {year} > 0 THEN {year} ELSE 1 - {year} END)"
_YEAR, _ISO_YEAR = _PRINTED_YEAR.replace("{year}", "year({0})"), _PRINTED_YEAR.replace("{year}", "isoyear({0})")
_NUMBERS = {
    "YYYY": _Number(4, _YEAR, lambda days, _: _year(days)),
    "YYY": _Number(3, _YEAR + " % 1000", lambda days, _: _year(days) % 1000),
    "YY": _Number(2, _YEAR + " % 100", lambda days, _: _year(days) % 100),
    "Y": _Number(1, _YEAR + " % 10", lambda days, _: _year(days) % 10),
    "IYYY": _Number(4, _ISO_YEAR, lambda days, _: _printed_year(iso_week(days)[0])),
    "IW": _Number(2, "week({0})", lambda days, _: iso_week(days)[1]),
    "Q": _Number(1, "quarter({0})", lambda days, _: (civil_from_days(days)[1] + 2) // 3),
    "MM": _Number(2, "month({0})", lambda days, _: civil_from_days(days)[1]),
    "DDD": _Number(3, "dayofyear({0})", lambda days, _: _day_of_year(days)),
    "DD": _Number(2, "day({0})", lambda days, _: civil_from_days(days)[2]),
    "D": _Number(1, "dayofweek({0}) + 1", lambda days, _: (days + 4) % 7 + 1),
    "ID": _Number(1, "isodow({0})", lambda days, _: (days + 3) % 7 + 1),
    "WW": _Number(2, "(dayofyear({0}) - 1) // 7 + 1", lambda days, _: (_day_of_year(days) - 1) // 7 + 1),
    "W": _Number(1, "(day({0}) - 1) // 7 + 1", lambda days, _: (civil_from_days(days)[2] - 1) // 7 + 1),
    "J": _Number(1, f"date_diff('day', DATE '1970-01-01', CAST({{0}} AS DATE)) + {JULIAN_EPOCH}", lambda days, _: days + JULIAN_EPOCH),
    "HH24": _Number(2, "hour({0})", lambda _, clock: clock // HOUR_MICROSECONDS),
    "HH12": _Number(2, "(hour({0}) + 11) % 12 + 1", lambda _, clock: (clock // HOUR_MICROSECONDS + 11) % 12 + 1),
    "MI": _Number(2, "minute({0})", lambda _, clock: clock // MINUTE_MICROSECONDS % 60),
    "SSSS": _Number(1, "hour({0}) * 3600 + minute({0}) * 60 + second({0})", lambda _, clock: clock // SECOND_MICROSECONDS),
    "SS": _Number(2, "second({0})", lambda _, clock: clock // SECOND_MICROSECONDS % 60),
    "MS": _Number(3, "microsecond({0}) % 1000000 // 1000", lambda _, clock: clock % SECOND_MICROSECONDS // 1000),
    "US": _Number(6, "microsecond({0}) % 1000000", lambda _, clock: clock % SECOND_MICROSECONDS),
}


def _some_digits(number: _Number, count: int, dropped: int = 0) -> _Number:
    """Return the word for `count` digits of a number, without its last `dropped` ones."""
    unit, end = 10**dropped, 10**count
    return _Number(count, f"({number.duckdb}) // {unit} % {end}", lambda days, clock: number.value(days, clock) // unit % end)


_NUMBERS |= {"HH": _NUMBERS["HH12"], "SSSSS": _NUMBERS["SSSS"]}
_NUMBERS |= {"IYYY"[:count]: _some_digits(_NUMBERS["IYYY"], count) for count in (1, 2, 3)}
_NUMBERS |= {f"FF{count}": _some_digits(_NUMBERS["US"], count, 6 - count) for count in range(1, 7)}
_NUMBERS["IDDD"] = _Number(3, "(week({0}) - 1) * 7 + isodow({0})", lambda days, _: (iso_week(days)[1] - 1) * 7 + (days + 3) % 7 + 1)
_FRACTIONS = ("MS", "US", *(f"FF{count}" for count in range(1, 7)))
"""Words that keep their leading zeros after FM."""


class _Name(NamedTuple):
    """A word that prints a name: its first `letters` letters, or all of it, padded, if that is None."""

    duckdb: str
    value: Callable[[int, int], str]
    letters: int | None
    case: Callable[[str], str]
    duckdb_case: str


def _either(first: str, second: str, duckdb: str, is_first: Callable[[int, int], bool]) -> _Name:
    """Return a word that prints one of two names.  duckdb: the condition for the first one."""
    text = f"CASE WHEN {duckdb} THEN '{first}' ELSE '{second}' END"
    return _Name(text, lambda days, clock: first if is_first(days, clock) else second, len(first), str, "{0}")


def _names() -> dict[str, _Name]:
    found = {}
    for word, duckdb, value, letters in (
        ("Month", "monthname({0})", lambda days, _: _MONTHS[civil_from_days(days)[1] - 1], None),
        ("Mon", "monthname({0})", lambda days, _: _MONTHS[civil_from_days(days)[1] - 1], 3),
        ("Day", "dayname({0})", lambda days, _: _DAYS[(days + 4) % 7], None),
        ("Dy", "dayname({0})", lambda days, _: _DAYS[(days + 4) % 7], 3),
    ):
        found[word] = _Name(duckdb, value, letters, str, "{0}")
        found[word.upper()] = _Name(duckdb, value, letters, str.upper, "upper({0})")
        found[word.lower()] = _Name(duckdb, value, letters, str.lower, "lower({0})")
    for names, duckdb, is_first in (
        (("AM", "PM"), "hour({0}) < 12", lambda _, clock: clock < DAY_MICROSECONDS // 2),
        (("BC", "AD"), "year({0}) <= 0", lambda days, _: civil_from_days(days)[0] <= 0),
    ):
        for pair in (names, tuple(f"{name[0]}.{name[1]}." for name in names)):
            for first, second in (pair, map(str.lower, pair)):
                found[first] = found[second] = _either(first, second, duckdb, is_first)
    return found


class ShownZone(NamedTuple):
    """What a format can print of a time zone.  offset: in microseconds east of Greenwich."""

    abbreviation: str
    offset: int


_NO_ZONE, _IN_UTC = ShownZone("", 0), ShownZone("UTC", 0)


class _Zone(NamedTuple):
    """A word that prints something of the time zone.  value: its text for (zone, whether it is padded)."""

    value: Callable[[ShownZone, bool], str]


def _zone_hours(zone: ShownZone, is_filled: bool = True) -> str:
    return f"{'-' if zone.offset < 0 else '+'}{abs(zone.offset) // HOUR_MICROSECONDS:0{2 * is_filled}d}"


def _zone_minutes(zone: ShownZone) -> str:
    return f"{abs(zone.offset) // MINUTE_MICROSECONDS % 60:02d}"


def _zone_offset(zone: ShownZone, is_filled: bool) -> str:
    minutes = _zone_minutes(zone)
    return _zone_hours(zone, is_filled) + ("" if minutes == "00" else f":{minutes}")


_ZONES = {
    "TZ": _Zone(lambda zone, _: zone.abbreviation),
    "tz": _Zone(lambda zone, _: ascii_lower(zone.abbreviation)),
    **dict.fromkeys(("OF", "of"), _Zone(_zone_offset)),
    **dict.fromkeys(("TZH", "tzh"), _Zone(lambda zone, _: _zone_hours(zone))),
    **dict.fromkeys(("TZM", "tzm"), _Zone(lambda zone, _: _zone_minutes(zone))),
}

_ROMAN_MONTHS = ("I", "II", "III", "IV", "V", "VI", "VII", "VIII", "IX", "X", "XI", "XII")


class _Rare(NamedTuple):
    """A word without DuckDB SQL.  value: its text for (year, month, whether it is padded), where the month of an interval may be 0."""

    value: Callable[[int, int, bool], str]
    is_number: bool = True


def _century(year: int, _: int, is_filled: bool) -> str:
    century = (year - 1) // 100 + 1 if year > 0 else -(-year // 100) - 1
    return f"{century:0{2 + (century < 0) if is_filled else 0}d}"


def _roman_month(_: int, month: int, is_filled: bool) -> str:
    return _ROMAN_MONTHS[month - 1].ljust(4 * is_filled) if month else ""


_RARE = {
    **dict.fromkeys(("CC", "cc"), _Rare(_century)),
    **dict.fromkeys(("Y,YYY", "y,yyy"), _Rare(lambda year, *_: "{},{:03d}".format(*divmod(_printed_year(year), 1000)))),
    **dict.fromkeys(("FX", "fx"), _Rare(lambda *_: "", False)),
    "RM": _Rare(_roman_month, False),
    "rm": _Rare(lambda *given: _roman_month(*given).lower(), False),
}

_WORDS: dict[str, _Number | _Name | _Zone | _Rare] = {
    **_RARE,
    **_NUMBERS,
    **{word.lower(): number for word, number in _NUMBERS.items()},
    **_names(),
    **_ZONES,
}
_TOKEN = deferrable_pattern(
    r'"(?P<quoted>(?:[^"\\]|\\.)*)"?|(?P<prefix>FM|fm|TM|tm)?(?:(?P<word>'
    + "|".join(re.escape(word) for word in sorted(_WORDS, key=lambda word: (-len(word), word)))
    + r')(?P<suffix>TH|th|SP)?|(?:\\(?="))?(?P<other>.)|$)',
    re.DOTALL,
)


class _Piece(NamedTuple):
    """A part of a format: text, or a word, of which `text` is the name, and whether its output is padded.  suffix: TH, th or empty."""

    text: str
    word: _Number | _Name | _Zone | _Rare | None
    is_filled: bool
    suffix: str = ""


@lru_cache(maxsize=256)
def _pieces(pattern: str) -> tuple[_Piece, ...]:
    """Parse a format."""
    pieces = []
    for match in _TOKEN.finditer(pattern):
        name, prefix = match["word"], (match["prefix"] or "").upper()
        if name is None:
            text = (match["other"] or "") if match["quoted"] is None else re.sub(r"\\(.)", r"\1", match["quoted"], flags=re.DOTALL)
            pieces.append(_Piece(text, None, False))
            continue
        word = _WORDS[name]
        # TM asks for the names of the locale, which are the English ones without padding.
        is_bare = (prefix == "FM" and name.upper() not in _FRACTIONS) or (prefix == "TM" and isinstance(word, _Name))
        is_number = isinstance(word, _Number) or (isinstance(word, _Rare) and word.is_number)
        pieces.append(_Piece(name.upper(), word, not is_bare, match["suffix"] if is_number and match["suffix"] in ("TH", "th") else ""))
    return tuple(pieces)


def _ordinal(digits: str, suffix: str) -> str:
    """Add st, nd, rd or th to a number, in the case of the suffix."""
    letters = "th" if digits[-2:-1] == "1" else {"1": "st", "2": "nd", "3": "rd"}.get(digits[-1], "th")
    return digits + (letters.upper() if suffix == "TH" else letters)


def shows_zone(pattern: str) -> bool:
    """Tell whether a format prints something of the time zone."""
    return any(isinstance(piece.word, _Zone) for piece in _pieces(pattern))


def to_char(value: int, pattern: str, zone: ShownZone = _NO_ZONE) -> str | None:
    """Format a timestamp, in microseconds since 1970-01-01; None for an empty format."""
    days, clock = divmod(value, DAY_MICROSECONDS)
    shown = []
    for text, word, is_filled, suffix in _pieces(pattern):
        if isinstance(word, _Number):
            text = str(word.value(days, clock)).rjust(word.width if is_filled else 0, "0")
        elif isinstance(word, _Zone):
            text = word.value(zone, is_filled)
        elif isinstance(word, _Rare):
            text = word.value(*civil_from_days(days)[:2], is_filled)
        elif word is not None:
            text = word.case(word.value(days, clock)[: word.letters])
            text = text.ljust(_NAME_WIDTH) if is_filled and word.letters is None else text
        shown.append(_ordinal(text, suffix) if suffix else text)
    return "".join(shown) if pattern else None


def _interval_to_char(span: Interval, pattern: str) -> str | None:
    """Format an interval; None for an empty format.  Raises InvalidDatetimeError for words that only dates have."""
    fields, shown = interval_fields(span), []
    for text, word, is_filled, suffix in _pieces(pattern):
        if word is not None and text in INTERVAL_WORDS:
            text = INTERVAL_WORDS[text](fields, is_filled)
        elif isinstance(word, _Name) and text in ("AM", "PM", "A.M.", "P.M."):
            text = word.value(0, max(span[2], 0) % DAY_MICROSECONDS)
        elif isinstance(word, _Rare):
            # Negative months count back from December, and whole years are a December or a January.
            years, months = fields.years, fields.months
            text = word.value(years, months + 13 * (months < 0) or (12 if years > 0 else 1 if years else 0), is_filled)
        elif word is not None:
            hint = "Intervals are not tied to specific calendar dates."
            raise InvalidDatetimeError("invalid format specification for an interval value", hint=hint)
        shown.append(_ordinal(text, suffix) if suffix and text else text)
    return "".join(shown) if pattern else None


def _finite_to_char(zone: ShownZone, value: int, pattern: str) -> str | None:
    return None if is_infinite_timestamp(value) else to_char(value, pattern, zone)


_UDFS = {
    zone: define_udf(f"to_char({type_},text)", [type_, TEXT], TEXT, partial(_finite_to_char, zone))
    for zone, type_ in ((_NO_ZONE, TIMESTAMP), (_IN_UTC, TIMESTAMPTZ))
}


def _duckdb(call: PrintedCall) -> str:
    value, pattern = call.operands
    zone = _IN_UTC if call.types[0].definition.is_utc else _NO_ZONE
    pieces = None if (literal := literal_of(pattern)) is None else _pieces(literal)
    if not literal or pieces is None or any(isinstance(piece.word, _Rare) or piece.suffix for piece in pieces):
        return f"{_UDFS[zone]}({value}, {pattern})"
    return once(partial(_duckdb_pieces, pieces, zone), f"utc_timestamp({value})" if call.types[0].definition.is_utc else value)


_DIRECTIVES = {"YYYY": "%Y", "YY": "%y", "MM": "%m", "DD": "%d", "DDD": "%j", "IW": "%V", "US": "%f", "MS": "%g"}
_DIRECTIVES |= {"HH24": "%H", "HH12": "%I", "HH": "%I", "MI": "%M", "SS": "%S"}
"""The padded words that DuckDB's strftime prints in the years 1000 to 9999, several times as fast as `format`."""


def _duckdb_pieces(pieces: Sequence[_Piece], zone: ShownZone, value: str) -> str:
    any_year = f"WHEN isfinite({value}) THEN {_duckdb_words(pieces, zone, value)}"
    if not any(piece.word for piece in pieces) or any(
        piece.word and not (piece.is_filled and piece.text in _DIRECTIVES) for piece in pieces
    ):
        return f"CASE {any_year} END"
    directives = quoted_text("".join([_DIRECTIVES[piece.text] if piece.word else piece.text.replace("%", "%%") for piece in pieces]))
    return f"CASE WHEN {value} BETWEEN '1000-01-01' AND '9999-12-31' THEN strftime({value}, {directives}) {any_year} END"


def _duckdb_words(pieces: Sequence[_Piece], zone: ShownZone, value: str) -> str:
    shown = ["''"]
    for text, word, is_filled, _ in pieces:
        if isinstance(word, _Number):
            number = f"CAST({word.duckdb.format(value)} AS BIGINT)"
            shown.append(f"format('{{:0{word.width}d}}', {number})" if is_filled else f"CAST({number} AS VARCHAR)")
        elif isinstance(word, _Zone):
            shown.append(f"'{word.value(zone, is_filled)}'")
        elif isinstance(word, _Name):
            name = word.duckdb.format(value)
            name = word.duckdb_case.format(name if word.letters is None else f"left({name}, {word.letters})")
            shown.append(f"rpad({name}, {_NAME_WIDTH}, ' ')" if is_filled and word.letters is None else name)
        else:
            shown.append(quoted_text(text))
    return " || ".join(shown)


define("to_char(timestamp, text) -> text", duckdb=_duckdb, evaluate=to_char)
define("to_char(timestamptz, text) -> text", duckdb=_duckdb, evaluate=lambda value, pattern: to_char(value, pattern, _IN_UTC))
define("to_char(interval, text) -> text", duckdb="{udf}", evaluate=_interval_to_char, can_be_null=True, since=2)
