"""The few set-returning functions that the executors know.  The binder writes all others with these (`bind.scalars.set_functions`).

    SERIES(start, stop, step)    the values from start to stop
    SERIES_IN_ZONE(…, zone)      the same for times, with the months and days of a time zone
    UNNEST(array)                its items
    UNPACK(text)                 the items of a JSON array of texts; UNPACK_ARRAYS: of arrays of texts
    ORDINALITY()                 1, 2, 3, … for as long as the functions beside it give values

Each has `elements` for the row executor.  Its SQL for DuckDB is a list (`dsdb.sql.duckdb.query_printer`).

Invariants:
- A NULL argument gives no values.
"""

import math
from collections.abc import Callable, Iterable, Iterator
from decimal import Decimal
from functools import partial
from itertools import islice
from typing import Any

import msgspec

from dsdb.sql.errors import InvalidParameterError
from dsdb.sql.functions.arrays.duckdb_calls import after_header
from dsdb.sql.functions.memory_limits import RESULT_ITEMS_MAX, check_items
from dsdb.sql.functions.python_udfs import define_udf
from dsdb.sql.functions.registry import OVERLOADS, FunctionKind, define
from dsdb.sql.functions.times.time_zones import add_in_zone
from dsdb.sql.types.builtin.numeric import EXACT
from dsdb.sql.types.sql_type import INTERVAL, NUMERIC, TEXT, TIMESTAMPTZ, array_of
from dsdb.sql.types.times.calendar import TIMESTAMP_INFINITY
from dsdb.sql.types.times.time_zone import time_zone
from dsdb.storage.datum import DAY_MICROSECONDS, Interval

SERIES, ORDINALITY = "SERIES", "ORDINALITY"


def _sign(step: Any, zero: Any) -> int:
    if step == zero:
        raise InvalidParameterError("step size cannot equal zero")
    return 1 if step > zero else -1


def _integers(start: int, stop: int, step: int) -> Iterable[int]:
    return range(start, stop + _sign(step, 0), step)


def _decimals(start: Decimal, stop: Decimal, step: Decimal) -> Iterator[Decimal]:
    for name, value in (("start value", start), ("stop value", stop), ("step size", step)):
        if not value.is_finite():
            raise InvalidParameterError(f"{name} cannot be {'NaN' if value.is_nan() else 'infinity'}")
    sign = _sign(step, 0)
    while start <= stop if sign > 0 else start >= stop:
        yield start
        start = EXACT.add(start, step)


def _decimal_list(start: Decimal, stop: Decimal, step: Decimal) -> tuple[Decimal, ...]:
    if step and all(value.is_finite() for value in (start, stop, step)):
        check_items(int(EXACT.divide_int(EXACT.subtract(stop, start), step)))
    return tuple(_decimals(start, stop, step))


_DECIMAL_LIST = define_udf("series of decimals", [NUMERIC] * 3, array_of(NUMERIC), _decimal_list)


def _length(step: Interval) -> int:
    """Return the microseconds of an interval, with 30 days for a month."""
    return (step[0] * 30 + step[1]) * DAY_MICROSECONDS + step[2]


def _moments(start: int, stop: int, step: Interval, add: Callable[[int, Interval], int] | None = None) -> Iterator[int]:
    """Yield a series of times.  Each follows from the one before, so the day of the month may shrink."""
    add = add or OVERLOADS["+(timestamp,interval)"].evaluate
    assert add is not None, "as defined"
    sign = _sign(_length(step), 0)
    while (stop - start) * sign >= 0:
        yield start
        start = add(start, step)


def _zoned_moments(start: int, stop: int, step: Interval, zone: str) -> Iterator[int]:
    time_zone(zone)  # an unknown zone is an error even if the series is empty
    return _moments(start, stop, step, partial(add_in_zone, zone))


def _zoned_list(start: int, stop: int, step: Interval, zone: str) -> tuple[int, ...]:
    distance = math.copysign(math.inf, stop) if abs(stop) >= TIMESTAMP_INFINITY else stop - start
    check_items(distance / (_length(step) or math.inf))
    # A step such as '1 month -29 days' advances less than its length says.
    found = tuple(islice(_zoned_moments(start, stop, step, zone), RESULT_ITEMS_MAX + 1))
    check_items(len(found))
    return found


_ZONED_LIST = define_udf("series in a zone", [TIMESTAMPTZ, TIMESTAMPTZ, INTERVAL, TEXT], array_of(TIMESTAMPTZ), _zoned_list)


def _arrays(text: str) -> Iterable[tuple[str | None, ...]]:
    return list(map(tuple, msgspec.json.decode(text)))


for _signature, _list, _elements in (
    ("SERIES(int8, int8, int8) -> int8", "generate_series({all})", _integers),
    ("SERIES(numeric, numeric, numeric) -> numeric", _DECIMAL_LIST + "({all})", _decimals),
    ("SERIES(timestamp, timestamp, interval) -> timestamp", "generate_series({all})", _moments),
    ("SERIES(timestamptz, timestamptz, interval) -> timestamptz", "generate_series({all})", _moments),
    ("SERIES_IN_ZONE(timestamptz, timestamptz, interval, text) -> timestamptz", _ZONED_LIST + "({all})", _zoned_moments),
    ("UNPACK(text) -> text", """from_json({0}, '["VARCHAR"]')""", msgspec.json.decode),
    ("UNPACK_ARRAYS(text) -> text[]", """from_json({0}, '[["VARCHAR"]]')""", _arrays),
    ("ORDINALITY() -> int8", "[]", tuple),
):
    define(_signature, kind=FunctionKind.SET, duckdb=_list, elements=_elements, is_udf=_elements in (_decimals, _zoned_moments))
define(
    "UNNEST(anyarray) -> any", kind=FunctionKind.SET, duckdb="{0}", any_shape=lambda call: after_header(call.operands[0]), elements=tuple
)
