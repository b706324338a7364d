"""The fields of a type such as INTERVAL DAY TO SECOND(3), and their encoding as PostgreSQL's type modifier.

A value loses the units below the last field.  The first field only tells that 1:02 in MINUTE TO SECOND has no hours.
"""

from collections.abc import Mapping
from typing import NamedTuple

from dsdb.sql.types.times.calendar import HOUR_MICROSECONDS, MINUTE_MICROSECONDS, check_interval
from dsdb.sql.types.times.time_format import parse_interval, rounded
from dsdb.storage.datum import Interval

_BITS = {"year": 1 << 2, "month": 1 << 1, "day": 1 << 3, "hour": 1 << 10, "minute": 1 << 11, "second": 1 << 12}
_NAMES = list(_BITS)
FIELD_MASKS: Mapping[tuple[str, str], int] = {
    (first, last): sum(_BITS[name] for name in group[start : end + 1])
    for group in (_NAMES[:2], _NAMES[2:])
    for start, first in enumerate(group)
    for end, last in enumerate(group)
    if start <= end
}
"""By the first and the last field, for all pairs that SQL has."""
_FIELDS_OF_MASKS = {mask: fields for fields, mask in FIELD_MASKS.items()}
ALL_FIELDS, ALL_DIGITS = 0x7FFF, 0xFFFF
_UNITS = {"hour": HOUR_MICROSECONDS, "minute": MINUTE_MICROSECONDS}


class IntervalFields(NamedTuple):
    """first, last: empty if the type names no fields; digits: of a second, if they are limited."""

    first: str = ""
    last: str = "second"
    digits: int | None = None

    def __str__(self) -> str:
        """Return the words after INTERVAL."""
        words = self.last if self.first == self.last else f"{self.first} to {self.last}"
        return words if self.digits is None else f"{words}({self.digits})"

    def fit(self, value: Interval) -> Interval:
        """Truncate a value to the last field, or round its seconds.  Raises DatetimeOverflowError."""
        months, days, microseconds = value
        if self.last in ("year", "month"):
            return (months if self.last == "month" else _truncated(months, 12)), 0, 0
        if self.last != "second":
            return months, days, 0 if self.last == "day" else _truncated(microseconds, _UNITS[self.last])
        return value if self.digits is None else check_interval((months, days, rounded(microseconds, 10 ** max(6 - self.digits, 0))))

    def parse(self, text: str, *, is_standard: bool = False) -> Interval:
        """Parse a text, in which a number without a unit counts the last field.  is_standard: as for `read_interval`."""
        return self.fit(
            parse_interval(text, self.last, is_minutes=(self.first, self.last) == ("minute", "second"), is_standard=is_standard)
        )


def fields_of(modifier: int) -> IntervalFields:
    """Decode a type modifier."""
    digits = modifier & ALL_DIGITS
    return IntervalFields(*_FIELDS_OF_MASKS.get(modifier >> 16, ("", "second")), None if digits == ALL_DIGITS else digits)


def _truncated(number: int, unit: int) -> int:
    return number // unit * unit if number >= 0 else -(-number // unit * unit)
