"""The few set-returning functions that the executors know.  The binder writes all others with these (`bind.scalars.set_functions`).

    SERIES(start, stop, step)    the values from start to stop
    UNNEST(array)                its items
    UNPACK(text)                 the items of a JSON array of texts; UNPACK_ARRAYS: of arrays of texts
    ORDINALITY()                 1, 2, 3, … for as long as the functions beside it give values

Each has `elements` for the row executor.  Its SQL for the engine is a list (`dsdb.sql.bind.query_sql`).

Invariants:
- A NULL argument gives no values.
"""

from collections.abc import Iterable, Iterator
from decimal import Decimal
from typing import Any

import msgspec

from dsdb.sql.errors import InvalidParameterError
from dsdb.sql.functions.arrays.engine import after_header
from dsdb.sql.functions.casts import comparison_key
from dsdb.sql.functions.python_udfs import define_udf
from dsdb.sql.functions.registry import OVERLOADS, FunctionKind, define
from dsdb.sql.functions.result_length import check_items
from dsdb.sql.types.builtin.numeric import EXACT
from dsdb.sql.types.sql_type import INTERVAL, NUMERIC, array_of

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


def _moments(start: int, stop: int, step: tuple[int, int, int]) -> Iterator[int]:
    """Yield a series of times.  Each follows from the one before, so the day of the month may shrink."""
    length, add = comparison_key(INTERVAL), OVERLOADS["+(timestamp,interval)"].evaluate
    assert length is not None, "intervals compare by their lengths"
    assert add is not None, "as defined"
    sign = _sign(length(step), length((0, 0, 0)))
    while (stop - start) * sign >= 0:
        yield start
        start = add(start, step)


def _arrays(text: str) -> Iterable[tuple[str | None, ...]]:
    return list(map(tuple, msgspec.json.decode(text)))


for _signature, _list, _elements in (
    ("SERIES(int8, int8, int8) -> int8", "generate_series({all})", _integers),
    ("SERIES(numeric, numeric, numeric) -> numeric", _DECIMAL_LIST + "({all})", _decimals),
    ("SERIES(timestamp, timestamp, interval) -> timestamp", "generate_series({all})", _moments),
    ("SERIES(timestamptz, timestamptz, interval) -> timestamptz", "generate_series({all})", _moments),
    ("UNPACK(text) -> text", """from_json({0}, '["VARCHAR"]')""", msgspec.json.decode),
    ("UNPACK_ARRAYS(text) -> text[]", """from_json({0}, '[["VARCHAR"]]')""", _arrays),
    ("ORDINALITY() -> int8", "[]", tuple),
):
    define(_signature, kind=FunctionKind.SET, engine=_list, elements=_elements)
define("UNNEST(anyarray) -> any", kind=FunctionKind.SET, engine="{0}", any_shape=lambda given, *_: after_header(given[0]), elements=tuple)
