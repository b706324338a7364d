"""Casts for bulk loads from Arrow (COPY, `adbc_ingest`): assignment casts that reject a value instead of changing it.

    column      accepted                              rejected
    BIGINT      1.0                                   1.5
    DATE        2024-01-31 00:00                      2024-01-31 23:59
    DECIMAL     a float, by its shortest digits       more digits than the column has
    REAL        0.1, 0.123456789                      1e-60
    UUID        a BYTEA of 16 bytes                   other lengths

Invariants:
- A number is rounded to the nearest REAL, but never to 0 or infinity.
- Other numbers must be equal after the cast, or have the same digits.  Rounding errors of floats do not count: digits after the 15th, or
  after the 7th of a REAL, are ignored (0.1 + 0.2 is 0.3).

Not here: text, which is parsed as in INSERT.
"""

from collections.abc import Callable
from decimal import Context, Decimal
from functools import partial
from math import isfinite
from typing import Any

import numpy as np

from dsdb.sql.errors import DatetimeOverflowError, InvalidDataError, NumericOutOfRangeError
from dsdb.sql.functions.casts import cast_function
from dsdb.sql.types.builtin.numeric import fit_decimal
from dsdb.sql.types.sql_type import SqlType, TypeName
from dsdb.sql.types.text_format import format_text
from dsdb.storage.arrays import map_items
from dsdb.storage.datum import DAY_MICROSECONDS, INFINITIES, Kind

_FLOAT_DIGITS = {TypeName.REAL: Context(prec=7), TypeName.DOUBLE: Context(prec=15)}
_UUID_BYTES = 16
_HINT = "Round or cast it before, or use a column of a type that holds it."


def exact_cast(source: SqlType, target: SqlType, cast: Callable[[Any], Any]) -> Callable[[Any], Any]:
    """Wrap an assignment cast so that it raises an error if it would change the value.

    The returned function raises NumericOutOfRangeError, DatetimeOverflowError.
    """
    if source.element is not None and target.element is not None:
        single = cast_function(source.element, target.element, explicit=False) or (lambda value: value)
        exact = exact_cast(source.element, target.element, single)
        return partial(map_items, exact)
    if source.is_numeric and target.is_numeric:
        return _exact_number(source, target, cast)
    is_same = _SAME_TIMES.get((source.name, target.name))
    if is_same is None:
        return cast

    def exact_time(value: Any) -> Any:
        made = cast(value)
        if not is_same(value, made):
            raise DatetimeOverflowError(_changed(value, source, made, target), hint=_HINT)
        return made

    return exact_time


def binary_uuid_cast(source: SqlType, target: SqlType) -> Callable[[Any], Any] | None:
    """Return the cast from BYTEA to UUID, or between their arrays; None for other types.  Polars holds UUIDs as bytes."""
    if source.element is not None and target.element is not None:
        single = binary_uuid_cast(source.element, target.element)
        return None if single is None else partial(map_items, single)
    return _checked_uuid if source.name is TypeName.BYTEA and target.name is TypeName.UUID else None


def _checked_uuid(value: bytes) -> bytes:
    if len(value) != _UUID_BYTES:
        raise InvalidDataError(f"a UUID has {_UUID_BYTES} bytes, not {len(value)}")
    return value


def _exact_number(source: SqlType, target: SqlType, cast: Callable[[Any], Any]) -> Callable[[Any], Any]:
    digits = None if target.is_integer else _FLOAT_DIGITS.get(source.name)
    if source.is_float and target.name is TypeName.DECIMAL:
        # The assignment cast keeps only 15 digits of a double and 6 of a REAL.
        cast = lambda value: fit_decimal(_printed(value, source), target)  # noqa: E731

    def exact_number(value: Any) -> Any:
        made = cast(value)
        if made == value or value != value or (target.name is TypeName.REAL and made and isfinite(made)):
            return made
        before, after = _printed(value, source), _printed(made, target)
        if before == after or (digits is not None and digits.plus(before) == digits.plus(after)):
            return made
        raise NumericOutOfRangeError(_changed(value, source, made, target), hint=_HINT)

    return exact_number


def _printed(value: Any, sql_type: SqlType) -> Decimal:
    """Return a number as a Decimal.  A float has the shortest digits that identify it."""
    if sql_type.is_float:
        return Decimal(str(np.float32(value)) if sql_type.name is TypeName.REAL else repr(float(value)))
    return Decimal(value)


def _changed(value: Any, source: SqlType, made: Any, target: SqlType) -> str:
    return f"value {format_text(value, source)} does not fit type {target}: it would become {format_text(made, target)}"


def _is_midnight(value: int, made: int) -> bool:
    return value == made * DAY_MICROSECONDS or abs(value) == INFINITIES[Kind.TIMESTAMP]


def _is_time_alone(value: int, made: int) -> bool:
    return value == made


_SAME_TIMES: dict[tuple[TypeName, TypeName], Callable[[Any, Any], bool]] = {
    (TypeName.TIMESTAMP, TypeName.DATE): _is_midnight,
    (TypeName.TIMESTAMPTZ, TypeName.DATE): _is_midnight,
    (TypeName.TIMESTAMP, TypeName.TIME): _is_time_alone,
    (TypeName.TIMESTAMPTZ, TypeName.TIME): _is_time_alone,
    (TypeName.INTERVAL, TypeName.TIME): lambda value, made: tuple(value) == (0, 0, made),
}
