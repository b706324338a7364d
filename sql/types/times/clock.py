"""The time for which the words `now`, `today`, `tomorrow` and `yesterday` stand in the text of a value.

Readers of text know no statement, so they refuse these words.  A caller that has the statement's time then reads the text again, by
`read_by_clock`.  So no plan keeps such a value as a constant, and other texts cost nothing more.
"""

from collections.abc import Callable
from contextvars import ContextVar
from typing import Any

from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.types.times.time_zone import TimeZone

_clock: ContextVar[tuple[int, TimeZone] | None] = ContextVar("clock of texts", default=None)


class ClockWordError(FeatureNotSupportedError):
    """A text has a word that needs the time, and is read without it."""


def read_by_clock[T](now: int, zone: TimeZone, read: Callable[..., T], *arguments: Any) -> T:
    """Call a function that reads texts.  now: the value of now(); zone: the session's."""
    token = _clock.set((now, zone))
    try:
        return read(*arguments)
    finally:
        _clock.reset(token)


def local_time(word: str) -> tuple[int, int]:
    """Return the local time of `read_by_clock`, and its offset from UTC.  Raises ClockWordError outside of it."""
    if (clock := _clock.get()) is None:
        raise ClockWordError(f'"{word}" is not supported in the cast of a column or of a computed text', hint="Use now() or current_date.")
    now, zone = clock
    local = zone.to_local(now)
    return local, local - now
