"""Times of schedules, as crontab writes them: minute, hour, day of the month, month, day of the week.  All times are UTC.

    30 2 * * 1-5     at 2:30 from Monday to Friday          @daily     0 0 * * *

Invariants:
- As in cron, a day fits if one of its two fields fits, unless one of them is `*`.
"""

from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from typing import NamedTuple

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
_DAYS_MAX = 8 * 366
"""29 February comes again after eight years at most."""


class Cron(NamedTuple):
    """The values of each field.  is_any_day: whether a day must fit both of its fields, as one of them is `*`."""

    minutes: frozenset[int]
    hours: frozenset[int]
    days: frozenset[int]
    months: frozenset[int]
    weekdays: frozenset[int]
    is_any_day: bool

    def after(self, moment: datetime) -> datetime:
        """Return the first time after a moment."""
        start = moment.astimezone(UTC).replace(second=0, microsecond=0) + timedelta(minutes=1)
        midnight = start.replace(hour=0, minute=0)
        for day in (midnight + timedelta(days=number) for number in range(_DAYS_MAX + 1)):
            if self._fits(day):
                for hour in sorted(self.hours):
                    for minute in sorted(self.minutes):
                        found = day.replace(hour=hour, minute=minute)
                        if found >= start:
                            return found
        raise AssertionError("read_cron refuses times that never come")

    def _fits(self, day: datetime) -> bool:
        fits = (day.day in self.days, day.isoweekday() % 7 in self.weekdays)
        return day.month in self.months and (all(fits) if self.is_any_day else any(fits))


def read_cron(text: str) -> Cron:
    """Read five fields, or a name such as @daily.  Raises InvalidParameterError."""
    fields = _NAMED.get(text.strip().lower(), text).split()
    if len(fields) != len(_FIELDS):
        raise _error(text)
    try:
        values = [frozenset(_values(field.lower(), *known)) for field, known in zip(fields, _FIELDS)]
    except ValueError:
        raise _error(text) from None
    minutes, hours, days, months, weekdays = values
    found = Cron(minutes, hours, days, months, frozenset(day % 7 for day in weekdays), fields[2][0] == "*" or fields[4][0] == "*")
    if found.is_any_day and min(days) > max([{2: 29, 4: 30, 6: 30, 9: 30, 11: 30}.get(month, 31) for month in months]):
        raise InvalidParameterError(f'"{text}" never comes')
    return found


def _values(field: str, name: str, least: int, greatest: int) -> Iterator[int]:
    """Yield the values of a field, such as `1-5,10` or `*/15`.  Raises ValueError."""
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
        if not least <= begin <= end <= greatest or every < 1:
            raise ValueError(part)
        yield from range(begin, end + 1, every)


def _error(text: str) -> InvalidParameterError:
    return InvalidParameterError(
        f'"{text}" is not a schedule', hint="Write it as in crontab, such as '30 2 * * *', or as @hourly, @daily, @weekly or @monthly."
    )
