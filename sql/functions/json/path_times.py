"""Dates and times in paths.  JSON has them as strings, of which methods such as .datetime() make `Moment`s.

Invariants:
- Without a time zone, as in jsonb_path_query(), a conversion or comparison that needs one raises 0A000, also in a silent call.
"""

import re

import msgspec

from dsdb.sql.errors import FeatureNotSupportedError, PathDatetimeError, SqlError
from dsdb.sql.functions.times.from_char import read_strictly
from dsdb.sql.text.characters import BLANKS
from dsdb.sql.types.builtin.timetz import TIMETZ, present_offset, time_and_offset, zoned_time
from dsdb.sql.types.sql_type import DATE, TIME, TIMESTAMP, TIMESTAMPTZ, SqlType
from dsdb.sql.types.text_format import format_text, parse_text
from dsdb.sql.types.times.calendar import is_infinite_timestamp
from dsdb.sql.types.times.time_format import format_timestamp, round_seconds, rounded
from dsdb.sql.types.times.time_zone import UTC, TimeZone, offset_text
from dsdb.storage.datum import DAY_MICROSECONDS, Datum

TIME_METHODS = {"date": DATE, "time": TIME, "time_tz": TIMETZ, "timestamp": TIMESTAMP, "timestamp_tz": TIMESTAMPTZ}
"""The methods that convert to one type."""
ZONED = (TIMETZ, TIMESTAMPTZ)
_OF_DAY = (TIME, TIMETZ)
_ISO = re.compile(
    r"\s*(?:(?P<date>[0-9]+-\s*[0-9]+-\s*[0-9]+)(?P<between>[ T])?)?\s*"
    r"(?P<time>[0-9]+:\s*[0-9]+:\s*[0-9]+(?P<fraction>\.[0-9]+)?)?(?P<zone>.*)",
    re.ASCII | re.DOTALL,
)
_DIGITS_MAX = 6


class Moment(msgspec.Struct, frozen=True):
    """A date or a time.  local: microseconds since midnight, or since 1970 if it has a date; offset: east of Greenwich, if it is zoned."""

    type: SqlType
    local: int
    offset: int = 0

    @property
    def datum(self) -> Datum:
        """The value of SQL."""
        if self.type == TIMETZ:
            return zoned_time(self.local, self.offset)
        return self.local // DAY_MICROSECONDS if self.type == DATE else self.local - self.offset

    def __str__(self) -> str:
        """Return the form of ISO 8601, with the offset that it was read with."""
        if self.type == DATE:
            return format_text(self.datum, DATE)
        text = format_text(self.local, TIME) if self.type in _OF_DAY else format_timestamp(self.local, with_zone=False).replace(" ", "T", 1)
        text, blank, era = text.partition(" ")
        offset = offset_text(self.offset) if self.type in ZONED and not is_infinite_timestamp(self.local) else ""
        return f"{text}{offset}{':00' * (len(offset) == 3)}{blank}{era}"


def moment_of(text: str, type_: SqlType, zone: TimeZone) -> Moment:
    """Return the moment for the text of a value of SQL.  A TIMESTAMPTZ gets the offset of a zone."""
    value = parse_text(text, type_)
    if isinstance(value, str):
        return Moment(type_, *time_and_offset(value))
    assert isinstance(value, int), value
    offset = zone.offset_at(value) if type_ == TIMESTAMPTZ and not is_infinite_timestamp(value) else 0
    return Moment(type_, value * DAY_MICROSECONDS if type_ == DATE else value + offset, offset)


def by_template(text: str, template: str) -> Moment:
    """Read a text in the format of to_timestamp(), whose words decide the type.  Raises as `read_strictly` does."""
    days, time, offset = read_strictly(text, template)
    local = (days or 0) * DAY_MICROSECONDS + (time or 0)
    if time is None:
        return Moment(DATE, local)
    types = (TIME, TIMETZ) if days is None else (TIMESTAMP, TIMESTAMPTZ)
    return Moment(types[offset is not None], local, offset or 0)


def recognised(text: str, method: str) -> Moment:
    """Read a text in a form of ISO 8601.  Raises PathDatetimeError."""
    found = _ISO.fullmatch(text)
    if found is not None and (found["date"] or found["time"]):
        template = "YYYY-MM-DD" * bool(found["date"])
        if found["time"]:
            template += {"T": '"T"', " ": " ", None: ""}[found["between"]] + "HH24:MI:SS" + ".US" * bool(found["fraction"])
            template += "TZ" * bool(found["zone"].strip(BLANKS))
        try:
            return by_template(text, template)
        except SqlError:
            pass
    raise _unrecognised(text, method)


def _unrecognised(text: str, method: str) -> PathDatetimeError:
    hint = "Give .datetime() a template for the format." if method == "datetime" else None
    return PathDatetimeError(f'{method} format is not recognized: "{text}"', hint=hint)


def converted(text: str, method: str, digits: int | None, zone: TimeZone | None) -> Moment:
    """Return the result of one of TIME_METHODS.  digits: of a second.  Raises PathDatetimeError, FeatureNotSupportedError."""
    found, target = recognised(text, method), TIME_METHODS[method]
    lacks_parts = found.type == DATE or (found.type, target) == (TIMESTAMP, TIMETZ) if target in _OF_DAY else found.type in _OF_DAY
    if lacks_parts:
        raise _unrecognised(text, method)
    found = _as_type(found, target, zone)
    if digits is None or digits >= _DIGITS_MAX:
        return found
    if target in _OF_DAY:
        return Moment(target, rounded(found.local, 10 ** (_DIGITS_MAX - digits)), found.offset)
    value = round_seconds(found.local - found.offset, TIMESTAMP.definition.with_arguments([digits]))
    assert isinstance(value, int), value
    return Moment(target, value + found.offset, found.offset)


def _as_type(moment: Moment, target: SqlType, zone: TimeZone | None) -> Moment:
    source, local, offset = moment.type, moment.local, moment.offset
    if source == target:
        return moment
    if zone is None and (source in ZONED) != (target in ZONED):
        message = f"cannot convert value from {source.definition.entry.name} to {target.definition.entry.name} without time zone usage"
        raise FeatureNotSupportedError(message, hint="Use the function whose name ends in _tz.")
    zone = zone or UTC
    if source == TIMESTAMPTZ:
        local, offset = zone.to_local(local - offset), zone.offset_at(local - offset)
    elif target in ZONED:
        offset = present_offset(zone) if target == TIMETZ else local - zone.to_utc(local)
    local = local % DAY_MICROSECONDS if target in _OF_DAY else local - local % DAY_MICROSECONDS if target == DATE else local
    return Moment(target, local, offset if target in ZONED else 0)


def sort_keys(left: Moment, right: Moment, zone: TimeZone | None) -> list[tuple[int, int]] | None:
    """Return keys that compare as two moments do; None if only one has a date.  Raises FeatureNotSupportedError."""
    if (left.type in _OF_DAY) != (right.type in _OF_DAY):
        return None
    zoned = next((each.type for each in (left, right) if each.type in ZONED), None)
    pair = [each if zoned is None else _as_type(each, zoned, zone) for each in (left, right)]
    return [(each.local - each.offset, -each.offset if zoned == TIMETZ else 0) for each in pair]
