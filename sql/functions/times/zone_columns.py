"""Local times of whole Arrow arrays: the column functions (`python_udfs.ColumnFunction`) of `time_zones`.

The offset of a zone is a step function of time.  Its steps are found once for each period of about a year, by asking the `TimeZone` for
each day and bisecting the days on which the answer changes.  An array is then converted by a binary search in these steps.

Invariants:
- The results are those of `TimeZone`, also for times that a change of clocks skips or repeats.  NULL and the infinities stay as they are.
- A zone of the database never changes its offset twice within a day.  Other zones with changes have no column form.
"""

from collections.abc import Callable, Iterator, Sequence
from functools import lru_cache, partial
from typing import Any, TypeAlias

import numpy as np
import numpy.typing as npt
import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.sql.errors import SqlError
from dsdb.sql.functions.times.general import TRUNCATIONS, field_named
from dsdb.sql.types.times.calendar import TIMESTAMP_INFINITY
from dsdb.sql.types.times.time_zone import TimeZone, time_zone
from dsdb.storage.datum import DAY_MICROSECONDS, Interval
from dsdb.storage.encoding.row_arrow import array_to_datums, column_of_type

with deferrable_imports():
    import pyarrow.compute as pc

Times: TypeAlias = npt.NDArray[np.int64]

ROWS_MIN = 32
"""Fewer rows are computed faster one by one."""
PERIOD_BITS = 45
"""A period has 2^45 microseconds, or 407 days.  Finding its steps takes about a millisecond."""
PERIODS_MAX = 256
"""Most periods of one array."""
_FIRST, _LAST = -(10**17), 10**18
"""Times from about 1200 BC to the year 33,000.  With a span of `_SPAN_MAX` they are still far from the ends of TIMESTAMP."""
_SPAN_MAX = (12_000, 365_000, 365_000 * DAY_MICROSECONDS)
_MONTHS = {"month": 1, "quarter": 3, "year": 12}
_LOCAL, _UTC = pa.timestamp("us"), pa.timestamp("us", tz="UTC")


class _UnusualError(Exception):
    """The arguments have no column form."""


def _column_function(function: Callable[..., Times], result: pa.DataType) -> Callable[..., pa.Array | None]:
    """Make a column function.  function: takes finite times as its second argument, and datums as the others."""

    def on_columns(first: Any, column: Any, *more: Any) -> pa.Array | None:
        if not isinstance(column, pa.Array) or len(column) < ROWS_MIN:
            return None
        arrays = [each for each in (first, column, *more) if isinstance(each, pa.Array) and each.null_count]
        is_null = np.logical_or.reduce([each.is_null().to_numpy(zero_copy_only=False) for each in arrays]) if arrays else None
        made = column.view(pa.int64()).fill_null(0).to_numpy(zero_copy_only=False, writable=True)
        is_finite = np.abs(made) != TIMESTAMP_INFINITY
        try:
            for rows, (setting, *settings) in _groups([first, *more], is_finite if is_null is None else is_finite & ~is_null):
                if (times := made[rows]).min() < _FIRST or times.max() > _LAST:
                    return None
                made[rows] = function(setting, times, *settings)
        except _UnusualError, SqlError:
            return None
        return pa.array(made, mask=is_null).view(result)

    return on_columns


def _groups(arguments: Sequence[Any], is_wanted: npt.NDArray[np.bool_]) -> Iterator[tuple[Any, list[Any]]]:
    """Yield the wanted rows in which arrays have the same values, with these as datums.  Raises _UnusualError if there are many groups."""
    if not is_wanted.any():
        return
    varying = [each for each in arguments if isinstance(each, pa.Array) and not each.slice(1).equals(each.slice(0, len(each) - 1))]
    groups: list[Any] = [slice(None) if is_wanted.all() else np.flatnonzero(is_wanted)]
    if varying:
        codes = pc.dictionary_encode(varying[0], "encode").indices.to_numpy()
        if len(varying) > 1 or codes.max() * ROWS_MIN // 2 > len(codes):
            raise _UnusualError
        groups = [rows for code in range(codes.max() + 1) if len(rows := np.flatnonzero(is_wanted & (codes == code)))]
    for rows in groups:
        at = 0 if isinstance(rows, slice) else rows[0]
        yield rows, [_datum(each, at) if isinstance(each, pa.Array) else each for each in arguments]


def _datum(array: pa.Array, row: int) -> Any:
    return array_to_datums(column_of_type(array.type), array.slice(row, 1))[0]


def _offsets(zone: TimeZone, times: Times, *, are_local: bool) -> Times | int:
    """Return the offset of a zone at each time.  Raises _UnusualError."""
    if zone.is_fixed:
        return zone.offset_at(0)
    first, last = int(times.min()) >> PERIOD_BITS, int(times.max()) >> PERIOD_BITS
    periods = range(first, last + 1) if last - first < 8 else (first + np.flatnonzero(np.bincount((times >> PERIOD_BITS) - first))).tolist()
    if not zone.is_of_database or len(periods) > PERIODS_MAX:
        raise _UnusualError
    starts, offsets = np.array([step for period in periods for step in _steps(zone, period, are_local)]).T
    found: Times = offsets[np.searchsorted(starts, times, "right") - 1]
    return found


@lru_cache(16_384)
def _steps(zone: TimeZone, period: int, are_local: bool) -> list[tuple[int, int]]:
    """Return the start of a period and each time in it at which the offset changes, with the offset from then on."""
    offset_at = (lambda local: local - zone.to_utc(local)) if are_local else zone.offset_at
    start, last = period << PERIOD_BITS, ((period + 1) << PERIOD_BITS) - 1
    steps = [(start, offset_at(start))]
    for low in range(start, last, DAY_MICROSECONDS):
        high, before = min(low + DAY_MICROSECONDS, last), steps[-1][1]
        if (after := offset_at(high)) != before:
            while high - low > 1:
                middle = (low + high) // 2
                low, high = (middle, high) if offset_at(middle) == before else (low, middle)
            steps.append((high, after))
    return steps


def _to_local(zone: str, moments: Times) -> Times:
    return moments + _offsets(time_zone(zone), moments, are_local=False)


def _to_utc(zone: str, times: Times) -> Times:
    return times - _offsets(time_zone(zone), times, are_local=True)


def _truncated(name: str, moments: Times, zone: str) -> Times:
    field, times = field_named(name), _to_local(zone, moments)
    if field in TRUNCATIONS and field != "day":
        return moments - times % TRUNCATIONS[field]
    days = times // DAY_MICROSECONDS
    if field in _MONTHS:
        days = _by_days(days, lambda each: _first_days(_months(each) // _MONTHS[field] * _MONTHS[field]))
    elif field == "week":
        days -= (days + 3) % 7
    elif field != "day":
        raise _UnusualError
    return _to_utc(zone, days * DAY_MICROSECONDS)


def _added(zone: str, moments: Times, span: Interval) -> Times:
    months, days, microseconds = span
    if any(abs(part) > most for part, most in zip(span, _SPAN_MAX)):
        raise _UnusualError
    if months:
        old_days, clocks = np.divmod(_to_local(zone, moments), DAY_MICROSECONDS)
        moments = _to_utc(zone, _by_days(old_days, partial(_months_later, months)) * DAY_MICROSECONDS + clocks)
    if days:
        moments = _to_utc(zone, _to_local(zone, moments) + days * DAY_MICROSECONDS)
    return moments + microseconds


def _months_later(count: int, days: Times) -> Times:
    """Add months to days since 1970.  A day that the new month lacks becomes its last."""
    months = _months(days)
    return np.minimum(days - _first_days(months) + _first_days(months + count), _first_days(months + count + 1) - 1)


def _by_days(days: Times, function: Callable[[Times], Times]) -> Times:
    """Apply a function of the calendar, to each day once if there are fewer days than rows."""
    first, last = days.min(), days.max()
    return function(np.arange(first, last + 1))[days - first] if last - first < len(days) else function(days)


def _months(days: Times) -> Times:
    return days.view("datetime64[D]").astype("datetime64[M]").view(np.int64)


def _first_days(months: Times) -> Times:
    return months.view("datetime64[M]").astype("datetime64[D]").view(np.int64)


to_local = _column_function(_to_local, _LOCAL)
to_utc = _column_function(_to_utc, _UTC)
truncated = _column_function(_truncated, _UTC)
added = _column_function(_added, _UTC)
