"""Times of schedules, as crontab writes them: minute, hour, day of the month, month, day of the week.

    30 2 * * 1-5     at 2:30 from Monday to Friday          @daily     0 0 * * *

Times are UTC, except for pg_cron.  That also has `$` for the last day of the month, and intervals such as `10 seconds`.  It is
lenient as the original is: it ignores text after the last field and after a list, and accepts a schedule that never comes.

Invariants:
- As in cron, a day fits if one of its two fields fits, unless one of them is `*`.
"""

import re
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from typing import NamedTuple, Protocol

from dsdb.sql.errors import InvalidParameterError

_NAMED = {
    "@hourly": "0 * * * *",
    "@daily": "0 0 * * *",
    "@midnight": "0 0 * * *",
    "@weekly": "0 0 * * 0",
    "@monthly": "0 0 1 * *",
    "@yearly": "0 0 1 1 *",
    "@annually": "0 0 1 1 *",
}
_FIELDS = (("minute", 0, 59), ("hour", 0, 23), ("day", 1, 31), ("month", 1, 12), ("weekday", 0, 7))
_NAMES = {
    "month": ["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"],
    "weekday": ["sun", "mon", "tue", "wed", "thu", "fri", "sat"],
}
_LAST_DAY = 0
"""Stands for `$` among the days."""
_SECONDS = re.compile(r"\s*\+?0*([1-9]|[1-5][0-9])\s*seconds?\s*", re.IGNORECASE | re.ASCII)
_SPAN = r"(?:\*|[a-z\d]+(?:-[a-z\d]+)?)(?:/\d+)?"
_LIST_BEFORE_REST = re.compile(rf"({_SPAN}(?:,{_SPAN})*)[^a-z\d,/-].*", re.IGNORECASE | re.ASCII)
"""A list, and characters after it that pg_cron skips."""
_COMMENTS = re.compile(r"\A(?:\s*#.*\n)*")
_DAYS_MAX = 40 * 366
"""29 February falls on the same day of the week again after forty years at most."""
NEVER_MS = 1 << 62
"""The next time of a schedule that never comes."""


class Cron(NamedTuple):
    """The values of each field.  is_any_day: whether a day must fit both of its fields, as one of them is `*`."""

    minutes: frozenset[int]
    hours: frozenset[int]
    days: frozenset[int]
    months: frozenset[int]
    weekdays: frozenset[int]
    is_any_day: bool

    @property
    def is_never(self) -> bool:
        """Whether no time fits."""
        longest = max([{2: 29, 4: 30, 6: 30, 9: 30, 11: 30}.get(month, 31) for month in self.months], default=0)
        have_days = (any(day <= longest for day in self.days), bool(self.weekdays))
        return not (self.minutes and self.hours and self.months and (all(have_days) if self.is_any_day else any(have_days)))

    def after(self, moment: datetime) -> datetime:
        """Return the first time after a moment.  There must be one."""
        start = moment.astimezone(UTC).replace(second=0, microsecond=0) + timedelta(minutes=1)
        midnight = start.replace(hour=0, minute=0)
        for day in (midnight + timedelta(days=number) for number in range(_DAYS_MAX + 1)):
            if self._fits(day):
                for hour in sorted(self.hours):
                    for minute in sorted(self.minutes):
                        found = day.replace(hour=hour, minute=minute)
                        if found >= start:
                            return found
        raise AssertionError("callers check `is_never`")

    def _fits(self, day: datetime) -> bool:
        is_last = _LAST_DAY in self.days and (day + timedelta(days=1)).day == 1
        fits = (day.day in self.days or is_last, day.isoweekday() % 7 in self.weekdays)
        return day.month in self.months and (all(fits) if self.is_any_day else any(fits))


class Zone(Protocol):
    """A time zone.  Times are in microseconds."""

    def offset_at(self, moment: int) -> int:
        """Return the offset east of Greenwich at a time in UTC."""

    def to_utc(self, local: int) -> int:
        """Convert local time to UTC.  Of two such moments, return the later one."""


def runs_at_start(text: str) -> bool:
    """Tell whether a text is the schedule of pg_cron that has no times."""
    return _job_words(text)[:1] in (["@reboot"], ["@restart"])


def is_job_schedule(text: str) -> bool:
    """Tell whether a text is a schedule of pg_cron."""
    try:
        return bool(runs_at_start(text) or _SECONDS.fullmatch(text) or _read_job_cron(text))
    except InvalidParameterError:
        return False


def next_run_ms(text: str, zone: Zone, last_ms: int, now_ms: int) -> int:
    """Return the first time of a schedule of pg_cron after now.  An interval counts from `last_ms`.  Raises InvalidParameterError.

    When clocks change, a schedule for all hours keeps its pace.  Others run once in a repeated hour, and after a skipped one.
    """
    if seconds := _SECONDS.fullmatch(text):
        interval_ms = int(seconds[1]) * 1000
        return now_ms + interval_ms - (now_ms - last_ms) % interval_ms
    cron, offset_ms = _read_job_cron(text), zone.offset_at(now_ms * 1000) // 1000
    if cron.is_never:
        return NEVER_MS
    local_ms = round(cron.after(datetime.fromtimestamp((now_ms + offset_ms) // 1000, UTC)).timestamp()) * 1000
    keeps_pace = len(cron.hours) == 24 and local_ms - offset_ms - now_ms <= 3_600_000
    return local_ms - offset_ms if keeps_pace else zone.to_utc(local_ms * 1000) // 1000


def read_cron(text: str) -> Cron:
    """Read five fields, or a name such as @daily.  Raises InvalidParameterError."""
    found = _read_fields(_NAMED.get(text.strip().lower(), text).split(), text, is_job=False)
    if found.is_never:
        raise InvalidParameterError(f'"{text}" never comes')
    return found


def _job_words(text: str) -> list[str]:
    return _COMMENTS.sub("", text).lower().split()


def _read_job_cron(text: str) -> Cron:
    words = _job_words(text)
    fields = _NAMED[words[0]].split() if words and words[0] in _NAMED else words[: len(_FIELDS)]
    return _read_fields([found[1] if (found := _LIST_BEFORE_REST.fullmatch(each)) else each for each in fields], text, is_job=True)


def _read_fields(fields: list[str], text: str, *, is_job: bool) -> Cron:
    if len(fields) != len(_FIELDS):
        raise _error(text)
    try:
        values = [
            frozenset([_LAST_DAY] if is_job and (known[0], field) == ("day", "$") else _values(field.lower(), *known, is_job=is_job))
            for field, known in zip(fields, _FIELDS)
        ]
    except ValueError:
        raise _error(text) from None
    minutes, hours, days, months, weekdays = values
    return Cron(minutes, hours, days, months, frozenset(day % 7 for day in weekdays), fields[2][0] == "*" or fields[4][0] == "*")


def _values(field: str, name: str, least: int, greatest: int, *, is_job: bool) -> Iterator[int]:
    """Yield the values of a field, such as `1-5,10` or `*/15`.  is_job: accept a reversed range, which has none.  Raises ValueError."""
    names = {word: number for number, word in enumerate(_NAMES.get(name, ()), start=least)}

    def number(word: str) -> int:
        return names[word] if word in names else int(word)

    for part in field.split(","):
        span, _, step = part.partition("/")
        first, _, last = span.partition("-")
        begin, end = (least, greatest) if span == "*" else (number(first), number(last or first))
        if step and not last and span != "*":
            end = greatest
        every = int(step or 1)
        if not (least <= begin <= greatest and least <= end <= greatest) or every < 1 or (begin > end and not is_job):
            raise ValueError(part)
        yield from range(begin, end + 1, every)


def _error(text: str) -> InvalidParameterError:
    return InvalidParameterError(
        f'"{text}" is not a schedule', hint="Write it as in crontab, such as '30 2 * * *', or as @hourly, @daily, @weekly or @monthly."
    )
