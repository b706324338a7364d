"""Time zones: their names, and conversions between UTC and local time, in microseconds since 1970-01-01.

    'Europe/Berlin'   from the system's time zone database, in any case
    'EST', 'MSK'      abbreviations: a fixed offset, or the one that the abbreviation had at the time
    'GMT+3', '+3'     POSIX's form, in which west of Greenwich is positive; with summer time 'CST6CDT,M4.1.0,M10.5.0' (`posix_zones`)

Invariants:
- A local time that a change of clocks skips, or repeats, counts with the smaller offset, as in Postgres.

Not here: the session's time zone (`dsdb.sql.functions.formats`).
"""

import bisect
import datetime
import zoneinfo
from functools import lru_cache

from dsdb.large_imports import deferrable_imports
from dsdb.sql.errors import InvalidParameterError
from dsdb.sql.text.characters import ascii_lower, ascii_upper
from dsdb.sql.types.times.calendar import (
    HOUR_MICROSECONDS,
    SECOND_MICROSECONDS,
    check_timestamp,
    civil_from_days,
    is_infinite_timestamp,
)
from dsdb.storage.datum import DAY_MICROSECONDS

with deferrable_imports():
    from dsdb.sql.types.times.posix_zones import LocalTime, SummerRules, changes_around, read_zone
    from dsdb.sql.types.times.zone_abbreviations import CHANGING, FIXED

_CYCLE = 146_097 * DAY_MICROSECONDS
"""The calendar repeats after 400 years."""
_MICROSECOND = datetime.timedelta(microseconds=1)
_EPOCH = datetime.datetime(1970, 1, 1)
_FIRST, _LAST = -62_000_000_000 * SECOND_MICROSECONDS, 253_000_000_000 * SECOND_MICROSECONDS
"""The times between which `datetime` can compute, with some days to spare."""
_HISTORY = range(-70 * 365 * DAY_MICROSECONDS, 70 * 365 * DAY_MICROSECONDS, 30 * DAY_MICROSECONDS)
"""The moments at which the meaning of an abbreviation is looked up: each month from 1900 to 2040."""


class TimeZone:
    """A time zone.  name: as SHOW prints it; rules: its offsets, or `offset` in microseconds if they never change."""

    __slots__ = ("_abbreviation", "_offset", "_rules", "name")

    def __init__(self, name: str, *, offset: int = 0, abbreviation: str | None = None, rules: zoneinfo.ZoneInfo | None = None) -> None:
        self.name = name
        self._abbreviation = name if abbreviation is None else abbreviation
        self._offset = offset
        self._rules = rules

    @property
    def is_utc(self) -> bool:
        """Whether local time is UTC."""
        return self.is_fixed and not self._offset

    @property
    def is_fixed(self) -> bool:
        """Whether its offset never changes."""
        return self._rules is None

    @property
    def is_of_database(self) -> bool:
        """Whether its offsets are those of a zone in the time zone database."""
        return self._rules is not None and self._rules.key == self.name

    @property
    def needs_date(self) -> bool:
        """Whether a time of day in this zone is invalid without a date."""
        return not self.is_fixed and not self.name.startswith("Etc/")

    def offset_at(self, moment: int) -> int:
        """Return the offset east of Greenwich at a time in UTC."""
        if self._rules is None:
            return self._offset
        offset = self._rules.fromutc(_calendar_time(moment).replace(tzinfo=self._rules)).utcoffset()
        return 0 if offset is None else offset // _MICROSECOND

    def abbreviation_at(self, moment: int) -> str:
        """Return the zone's abbreviation at a time in UTC, such as CEST."""
        if self._rules is None:
            return self._abbreviation
        return self._rules.fromutc(_calendar_time(moment).replace(tzinfo=self._rules)).tzname() or ""

    def to_local(self, moment: int) -> int:
        """Convert UTC to local time.  Raises DatetimeOverflowError."""
        return moment if is_infinite_timestamp(moment) else check_timestamp(moment + self.offset_at(moment))

    def to_utc(self, local: int) -> int:
        """Convert local time to UTC.  Raises DatetimeOverflowError."""
        if is_infinite_timestamp(local):
            return local
        if self._rules is None:
            return check_timestamp(local - self._offset)
        time = _calendar_time(local).replace(tzinfo=self._rules)
        offsets = [self._rules.utcoffset(time), self._rules.utcoffset(time.replace(fold=1))]
        return check_timestamp(local - min(offset // _MICROSECOND for offset in offsets if offset is not None))


class _AbbreviatedZone(TimeZone):
    """An abbreviation whose meaning has changed: MSK was +04 from 2011 to 2014, and +03 before and after, also in summer."""

    __slots__ = ("_meanings", "_zone")

    def __init__(self, name: str, rules: zoneinfo.ZoneInfo) -> None:
        super().__init__(name, rules=rules)
        self._zone = TimeZone(name, rules=rules)
        self._meanings = [(moment, self._zone.offset_at(moment)) for moment in _HISTORY if self._zone.abbreviation_at(moment) == name]
        """Moments at which the zone used the abbreviation, with its offset.  If there are none, it stands for the zone."""

    @property
    def needs_date(self) -> bool:
        """False: without a date the abbreviation has its present meaning."""
        return False

    def offset_at(self, moment: int) -> int:
        """Return the last meaning until a time in UTC, or else the first one after it."""
        if not self._meanings or self._zone.abbreviation_at(moment) == self.name:
            return self._zone.offset_at(moment)
        return self._meanings[max(bisect.bisect(self._meanings, (moment,)) - 1, 0)][1]

    def to_utc(self, local: int) -> int:
        """Convert local time to UTC.  Raises DatetimeOverflowError."""
        moment = self._zone.to_utc(local)
        return check_timestamp(local - self.offset_at(moment)) if self._meanings and not is_infinite_timestamp(local) else moment


class _SummerZone(TimeZone):
    """A zone in POSIX's form that has summer time."""

    __slots__ = ("_summer_rules",)

    def __init__(self, name: str, rules: SummerRules) -> None:
        super().__init__(name)
        self._summer_rules = rules

    @property
    def is_fixed(self) -> bool:
        """False."""
        return False

    def offset_at(self, moment: int) -> int:
        """Return the offset east of Greenwich at a time in UTC."""
        return self._local_time_at(moment).offset

    def abbreviation_at(self, moment: int) -> str:
        """Return the name of standard time or of summer time."""
        return self._local_time_at(moment).abbreviation

    def to_utc(self, local: int) -> int:
        """Convert local time to UTC.  Like Postgres, look only at the first change since the day before.  Raises DatetimeOverflowError."""
        if is_infinite_timestamp(local):
            return local
        offset = before = self.offset_at(day_before := local - DAY_MICROSECONDS)
        for at, after in [change for change in self._changes(day_before) if change[0] > day_before][:1]:
            are_past = {local - before >= at, local - after.offset >= at}
            offset = min(before, after.offset) if len(are_past) == 2 else after.offset if True in are_past else before
        return check_timestamp(local - offset)

    def _changes(self, moment: int) -> tuple[tuple[int, LocalTime], ...]:
        return changes_around(self._summer_rules, civil_from_days(moment // DAY_MICROSECONDS)[0])

    def _local_time_at(self, moment: int) -> LocalTime:
        return next((after for at, after in reversed(self._changes(moment)) if at <= moment), self._summer_rules.summer)


def _calendar_time(microseconds: int) -> datetime.datetime:
    """Return a time as datetime, moved by whole cycles of the calendar into its range."""
    if not _FIRST <= microseconds <= _LAST:
        bound = _FIRST if microseconds < _FIRST else _LAST - _CYCLE
        microseconds = bound + (microseconds - bound) % _CYCLE
    return _EPOCH + datetime.timedelta(microseconds=microseconds)


UTC = TimeZone("UTC")


@lru_cache(1_024)
def time_zone(name: str) -> TimeZone:
    """Return the time zone of a name, as AT TIME ZONE takes it.

    After a colon, abbreviations do not count: `CET` is always +1, `:CET` has summer time.

    Raises InvalidParameterError.
    """
    found = abbreviated_zone(ascii_lower(name)) or named_zone(name.removeprefix(":"))
    if found is None:
        raise InvalidParameterError(f'time zone "{name}" not recognized')
    return found


@lru_cache(1_024)
def abbreviated_zone(name: str) -> TimeZone | None:
    """Return the time zone of an abbreviation in lower case; None for any other name."""
    if name in FIXED:
        return TimeZone(name.upper(), offset=round(FIXED[name] * HOUR_MICROSECONDS))
    known = _known_names().get(CHANGING[name].lower()) if name in CHANGING else None
    return None if known is None else _AbbreviatedZone(name.upper(), zoneinfo.ZoneInfo(known))


@lru_cache(1_024)
def named_zone(name: str) -> TimeZone | None:
    """Return a zone of the database, or one in POSIX's form, as SET TIME ZONE takes it; None for any other name."""
    if name.lower() in ("utc", "gmt"):
        return TimeZone(name.upper())
    known = _known_names().get(ascii_lower(name))
    if known is not None:
        return TimeZone(known, rules=zoneinfo.ZoneInfo(known))
    found = read_zone(name := ascii_upper(name))
    if isinstance(found, LocalTime):
        return TimeZone(name, offset=found.offset, abbreviation=found.abbreviation)
    return None if found is None else _SummerZone(name, found)


@lru_cache(1)
def _known_names() -> dict[str, str]:
    """Return the names of the system's time zone database by their lower-case form."""
    return {name.lower(): name for name in zoneinfo.available_timezones()}


@lru_cache(1_024)
def fixed_zone(offset: int) -> TimeZone:
    """Return the zone that is some microseconds east of Greenwich, named in POSIX's form: <+03>-03."""
    east, west = offset_text(offset), offset_text(-offset)
    return TimeZone(f"<{east}>{west if offset else '-00'}", offset=offset, abbreviation=east)


def offset_text(offset: int) -> str:
    """Format an offset as Postgres does at the end of a TIMESTAMPTZ: +01, -03:30."""
    seconds = abs(offset) // SECOND_MICROSECONDS
    text = f"{'-' if offset < 0 else '+'}{seconds // 3600:02d}"
    if seconds % 3600:
        text += f":{seconds // 60 % 60:02d}"
    return text + (f":{seconds % 60:02d}" if seconds % 60 else "")
