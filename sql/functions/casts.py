"""Casts between types: which exist, in which contexts they are allowed, and the Python function of each.

    implicit     ⊂ assignment      ⊂ explicit
    f(int) for a   INSERT, UPDATE     CAST, ::
    bigint arg

Invariants:
- `cast_function(s, t)` can be called iff `cast_context(s, t)` is not None.
- The functions never get a NULL.

Not here: literals of type UNKNOWN, which the binder parses as values of the target type.
"""

import enum
import math
from collections.abc import Callable
from decimal import ROUND_HALF_UP, Decimal
from functools import partial
from typing import Any

from dsdb.sql.errors import FeatureNotSupportedError, InvalidParameterError, NumericOutOfRangeError
from dsdb.sql.functions.infinite_times import with_infinities
from dsdb.sql.functions.python_udfs import define_udf
from dsdb.sql.functions.rows.casts import cannot_cast_row, row_cast
from dsdb.sql.types.calendar import check_date, check_timestamp, is_infinite_timestamp
from dsdb.sql.types.json_text import json_typeof, normalised, sort_key, value_of
from dsdb.sql.types.record_format import row_function
from dsdb.sql.types.sql_type import (
    BIT,
    DOUBLE,
    INTERNAL_CHAR,
    JSONB,
    NUMERIC,
    OBJECT_NAMES,
    REAL,
    TEXT,
    VARBIT,
    VECTORS,
    SqlType,
    TypeName,
    array_of,
)
from dsdb.sql.types.text_format import (
    EXACT,
    INTEGER_BOUNDS,
    fit_bits,
    fit_decimal,
    fit_real,
    fit_string,
    format_text,
    parse_text,
    text_reader,
)
from dsdb.sql.types.time_format import round_seconds
from dsdb.storage.datum import DAY_MICROSECONDS, MONTH_DAYS


class CastContext(enum.IntEnum):
    """The contexts of a cast.  Each also allows the casts of the ones above it."""

    IMPLICIT = 1
    ASSIGNMENT = 2
    EXPLICIT = 3


_OBJECTS = (*sorted(OBJECT_NAMES), TypeName.OID)
_NUMERIC_ORDER = (TypeName.SMALLINT, TypeName.INT, *_OBJECTS, TypeName.BIGINT, TypeName.DECIMAL, TypeName.REAL, TypeName.DOUBLE)
_TEXTS = (TypeName.TEXT, TypeName.VARCHAR, TypeName.CHAR, TypeName.NAME, TypeName.INTERNAL_CHAR)
_OTHERS = {
    (TypeName.DATE, TypeName.TIMESTAMP): CastContext.IMPLICIT,
    (TypeName.DATE, TypeName.TIMESTAMPTZ): CastContext.IMPLICIT,
    (TypeName.TIMESTAMP, TypeName.TIMESTAMPTZ): CastContext.IMPLICIT,
    (TypeName.TIMESTAMP, TypeName.DATE): CastContext.ASSIGNMENT,
    (TypeName.TIMESTAMP, TypeName.TIME): CastContext.ASSIGNMENT,
    (TypeName.TIMESTAMPTZ, TypeName.DATE): CastContext.ASSIGNMENT,
    (TypeName.TIMESTAMPTZ, TypeName.TIME): CastContext.ASSIGNMENT,
    (TypeName.TIMESTAMPTZ, TypeName.TIMESTAMP): CastContext.ASSIGNMENT,
    (TypeName.TIME, TypeName.INTERVAL): CastContext.IMPLICIT,
    (TypeName.INTERVAL, TypeName.TIME): CastContext.ASSIGNMENT,
    (TypeName.BIT, TypeName.VARBIT): CastContext.IMPLICIT,
    (TypeName.VARBIT, TypeName.BIT): CastContext.IMPLICIT,
    **{(name, TypeName.BIT): CastContext.EXPLICIT for name in (TypeName.INT, TypeName.BIGINT)},
    **{(TypeName.BIT, name): CastContext.EXPLICIT for name in (TypeName.INT, TypeName.BIGINT)},
    (TypeName.JSON, TypeName.JSONB): CastContext.ASSIGNMENT,
    (TypeName.JSONB, TypeName.JSON): CastContext.ASSIGNMENT,
    **{(TypeName.JSONB, name): CastContext.EXPLICIT for name in (TypeName.BOOL, *_NUMERIC_ORDER) if name not in _OBJECTS},
    (TypeName.BOOL, TypeName.INT): CastContext.EXPLICIT,
    (TypeName.INT, TypeName.BOOL): CastContext.EXPLICIT,
}


def cast_context(source: SqlType, target: SqlType) -> CastContext | None:
    """Return the first context in which a cast is allowed, or None if the cast does not exist."""
    from_name, to_name = source.name, target.name
    if source.element is not None and target.element is not None:
        return cast_context(source.element, target.element)
    if source.is_row and target.is_row:
        return _row_context(source, target)
    if from_name is to_name:
        return None if source.is_other_enum(target) else CastContext.IMPLICIT
    if source.is_numeric and target.is_numeric:
        # Clients pass oids as integers of any size.
        if (from_name in _OBJECTS and not target.is_integer) or (to_name in _OBJECTS and not source.is_integer):
            return None
        is_id = source.is_integer and to_name in _OBJECTS
        widens = is_id or _NUMERIC_ORDER.index(from_name) < _NUMERIC_ORDER.index(to_name)
        return CastContext.IMPLICIT if widens else CastContext.ASSIGNMENT
    if from_name in _TEXTS:
        return CastContext.IMPLICIT if to_name in _TEXTS else CastContext.EXPLICIT
    if to_name in _TEXTS:
        return CastContext.ASSIGNMENT
    return _OTHERS.get((from_name, to_name))


def _row_context(source: SqlType, target: SqlType) -> CastContext | None:
    """Return the context of a cast between rows.  A row of a named type converts to no other named type."""
    if source.fields is None or target.fields is None:
        return CastContext.IMPLICIT
    is_other = source.row_type_id and target.row_type_id not in (0, source.row_type_id)
    if is_other or cannot_cast_row(source, target, cast_context):
        return None
    return max(filter(None, map(cast_context, source.fields.types, target.fields.types)), default=CastContext.IMPLICIT)


def cast_function(source: SqlType, target: SqlType, *, explicit: bool = True) -> Callable[[Any], Any] | None:
    """Return the function that casts a value, or None if the value does not change.

    The cast must exist (`cast_context`).
    """
    if source == target:
        return None
    if source.element is not None and target.element is not None:
        return _of_items(cast_function(source.element, target.element, explicit=explicit))
    if source.is_row and target.is_row:
        return row_cast(source, target, partial(cast_function, explicit=explicit), cast_context)
    if target.has_second_digits:
        cast = cast_function(source, SqlType(target.name), explicit=explicit) if source.name is not target.name else None
        return lambda value: round_seconds(value if cast is None else cast(value), target)
    if target.is_bits:
        return lambda value: fit_bits(_bits_of(value, source, target), target, explicit=explicit)
    if source.is_text:
        return _from_text(source, target, explicit)
    if target.is_text:
        return lambda value: fit_string(text_of(value, source), target, explicit=explicit)
    if source.is_json:
        return _from_json(target)
    if target.name is TypeName.DECIMAL:
        return _to_decimal(source, target)
    if source.is_bits:
        return lambda value: _integer_of(value, target)
    if target.is_integer:
        return _to_integer(source, target)
    if target.is_float:
        return _to_float(source, target)
    if source.name is target.name:
        return None
    return _TIME_CASTS[source.name, target.name]


def _of_items(cast: Callable[[Any], Any] | None) -> Callable[[Any], Any] | None:
    """Return the cast of an array, from that of its items."""
    return None if cast is None else lambda items: tuple([None if item is None else cast(item) for item in items])


def text_of(value: Any, source: SqlType) -> str:
    """Cast a value to TEXT: its output format, except that a BOOL becomes true or false, and a CHAR loses its trailing blanks."""
    if source.name is TypeName.BOOL:
        return "true" if value else "false"
    if source.name is TypeName.CHAR:
        return str(value).rstrip(" ")
    return format_text(value, source)


def _bits_of(value: Any, source: SqlType, target: SqlType) -> str:
    if source.is_integer:
        length = target.length or 1
        return format(value & ((1 << length) - 1), f"0{length}b")
    return str(value if source.is_bits else parse_text(value, VARBIT))


def _integer_of(bits: str, target: SqlType) -> int:
    """Return the integer with these bits; the first of as many as the type has is the sign."""
    bound, value = INTEGER_BOUNDS[target.name], int(bits or "0", 2)
    if value >= 2 * bound:
        raise NumericOutOfRangeError(f"{SqlType(target.name)} out of range")
    return value - 2 * bound if value >= bound else value


def _from_text(source: SqlType, target: SqlType, explicit: bool) -> Callable[[Any], Any] | None:
    if target.element is not None and target.element.length is not None and explicit:
        read, fit = text_reader(array_of(TEXT)), _of_items(cast_function(TEXT, target.element))
        return read if fit is None else lambda text: fit(read(text))
    if not target.is_text:
        return text_reader(target)
    if source.name is TypeName.CHAR and target.name is not TypeName.CHAR:
        return lambda value: fit_string(value.rstrip(" "), target, explicit=explicit)
    if target.length is None and target.name is not TypeName.INTERNAL_CHAR:
        return None
    return lambda value: fit_string(value, target, explicit=explicit)


def _from_json(target: SqlType) -> Callable[[Any], Any] | None:
    """Return the cast from JSONB, or from JSON to JSONB."""
    if target.is_json:
        return normalised if target.name is TypeName.JSONB else None
    wanted = "boolean" if target.name is TypeName.BOOL else "number"
    fit = None if target.name is TypeName.BOOL else cast_function(NUMERIC, target)

    def cast(text: str) -> Any:
        value = value_of(text)
        if json_typeof(value) != wanted:
            raise InvalidParameterError(f"cannot cast jsonb {json_typeof(value)} to type {SqlType(target.name)}")
        return value if wanted == "boolean" else Decimal(value) if fit is None else fit(Decimal(value))

    return cast


def _to_decimal(source: SqlType, target: SqlType) -> Callable[[Any], Any]:
    if source.name is TypeName.DECIMAL:
        return (lambda value: fit_decimal(value, target)) if target.precision is not None else (lambda value: value)
    if source.is_integer:
        return lambda value: fit_decimal(Decimal(value), target)
    digits = 6 if source.name is TypeName.REAL else 15

    def from_float(value: float) -> Decimal:
        return fit_decimal(Decimal(f"{value:.{digits}g}"), target)

    return from_float


def _to_integer(source: SqlType, target: SqlType) -> Callable[[Any], Any] | None:
    bound = INTEGER_BOUNDS[target.name]

    def check(value: int) -> int:
        if not -bound <= value < bound:
            raise NumericOutOfRangeError(f"{SqlType(target.name)} out of range")
        return value

    def from_float(value: float) -> int:
        if not math.isfinite(value):
            raise NumericOutOfRangeError(f"{SqlType(target.name)} out of range")
        return check(round(value))

    def from_decimal(value: Decimal) -> int:
        if not value.is_finite():
            raise FeatureNotSupportedError(f"cannot convert {'NaN' if value.is_nan() else 'infinity'} to {SqlType(target.name)}")
        return check(int(value.to_integral_value(ROUND_HALF_UP, EXACT)))

    if source.is_float:
        return from_float
    if source.name is TypeName.DECIMAL:
        return from_decimal
    if source.name is TypeName.BOOL:
        return int
    return check if INTEGER_BOUNDS[source.name] > bound else None


def _to_float(source: SqlType, target: SqlType) -> Callable[[Any], Any] | None:
    if source.name is TypeName.REAL:
        return None

    def to_double(value: Any) -> float:
        try:
            result = float(value)
        except OverflowError:
            raise NumericOutOfRangeError("value out of range: overflow") from None
        if math.isinf(result) and value not in (math.inf, -math.inf):
            raise NumericOutOfRangeError("value out of range: overflow")
        if value and not result:
            raise NumericOutOfRangeError("value out of range: underflow")
        return result

    if target.name is TypeName.REAL:
        return lambda value: fit_real(to_double(value))
    return to_double


def _interval_to_time(value: tuple[int, int, int]) -> int:
    return value[2] % DAY_MICROSECONDS


def _day_of(value: int) -> int:
    return check_date(value // DAY_MICROSECONDS)


def _time_of(value: int) -> int | None:
    return None if is_infinite_timestamp(value) else value % DAY_MICROSECONDS


def _midnight(value: int) -> int:
    return check_timestamp(value * DAY_MICROSECONDS)


_to_day, _to_midnight = (
    with_infinities("date", ("timestamp",), "date", _day_of),
    with_infinities("timestamp", ("date",), "timestamp", _midnight),
)


_TIME_CASTS: dict[tuple[TypeName, TypeName], Callable[[Any], Any] | None] = {
    (TypeName.DATE, TypeName.TIMESTAMP): _to_midnight,
    (TypeName.DATE, TypeName.TIMESTAMPTZ): _to_midnight,
    (TypeName.TIMESTAMP, TypeName.TIMESTAMPTZ): None,
    (TypeName.TIMESTAMPTZ, TypeName.TIMESTAMP): None,
    (TypeName.TIMESTAMP, TypeName.DATE): _to_day,
    (TypeName.TIMESTAMPTZ, TypeName.DATE): _to_day,
    (TypeName.TIMESTAMP, TypeName.TIME): _time_of,
    (TypeName.TIMESTAMPTZ, TypeName.TIME): _time_of,
    (TypeName.TIME, TypeName.INTERVAL): lambda value: (0, 0, value),
    (TypeName.INTERVAL, TypeName.TIME): _interval_to_time,
    (TypeName.INT, TypeName.BOOL): bool,
}


def interval_span(value: tuple[int, int, int]) -> int:
    """Return an interval's length in microseconds, with months of 30 days.  Intervals are compared by it."""
    return (value[0] * MONTH_DAYS + value[1]) * DAY_MICROSECONDS + value[2]


def comparison_key(type_: SqlType) -> Callable[[Any], Any] | None:
    """Return the sort key of a type's values, or None if they compare directly.  Intervals sort by length, NaN sorts last."""
    if type_.name is TypeName.INTERVAL:
        return interval_span
    if type_.is_float:
        return _float_key
    if type_.name is TypeName.DECIMAL:
        return _decimal_key
    if type_.element is not None:
        item_key = comparison_key(type_.element) or (lambda item: item)
        return lambda items: tuple([(item is None, None if item is None else item_key(item)) for item in items])
    if type_.is_row:
        return row_function(type_, comparison_key, lambda _, keys: tuple([(key is None, key) for key in keys]))
    return sort_key if type_.name is TypeName.JSONB else None


def _float_key(value: float) -> tuple[bool, float]:
    return (True, 0.0) if value != value else (False, value)


def _decimal_key(value: Any) -> tuple[bool, Any]:
    return (True, 0) if isinstance(value, Decimal) and value.is_nan() else (False, value)


def to_text(value: Any, source: SqlType) -> str:
    """Cast a value to TEXT."""
    cast = cast_function(source, TEXT)
    return str(cast(value)) if cast is not None else str(value)


def _define_cast_udfs() -> dict[tuple[TypeName, TypeName], str]:
    """Register the casts that the engine does differently than Postgres as Python UDFs.  Plain DECIMALs are passed as text."""
    names: dict[tuple[TypeName, TypeName], str] = {}
    for name in TypeName:
        if name in (*_TEXTS, *OBJECT_NAMES, *VECTORS, TypeName.UNKNOWN, TypeName.ARRAY, TypeName.ENUM, TypeName.RECORD):
            continue
        target = SqlType(name)
        if name is TypeName.DECIMAL:
            names[TypeName.TEXT, name] = define_udf(
                "text to numeric", [TEXT], TEXT, lambda text: format_text(parse_text(text, NUMERIC), NUMERIC)
            )
        else:
            names[TypeName.TEXT, name] = define_udf(f"text to {target}", [TEXT], target, partial(_parse_as, target))
    for name in (TypeName.SMALLINT, TypeName.INT, TypeName.BIGINT, TypeName.OID, TypeName.REAL, TypeName.DOUBLE):
        source, target = (SqlType(name), NUMERIC) if SqlType(name).is_float else (NUMERIC, SqlType(name))
        cast = cast_function(source, target)
        assert cast is not None, name
        names[source.name, target.name] = define_udf(f"{source} to {target}", [source], target, cast)
    for source, target in ((NUMERIC, REAL), (NUMERIC, DOUBLE), (DOUBLE, REAL), (TEXT, INTERNAL_CHAR)):
        cast = cast_function(source, target)
        assert cast is not None, target
        names[source.name, target.name] = define_udf(f"{source} to {target.name.name.lower()}", [source], target, cast)
    for name in (TypeName.INT, TypeName.BIGINT):
        cast = cast_function(BIT, SqlType(name))
        assert cast is not None, name
        names[TypeName.BIT, name] = define_udf(f"bit to {SqlType(name)}", [BIT], SqlType(name), cast)
    for name in (TypeName.BOOL, *_NUMERIC_ORDER):
        cast = cast_function(JSONB, SqlType(name))
        assert cast is not None, name
        names[TypeName.JSONB, name] = define_udf(f"jsonb to {SqlType(name)}", [JSONB], SqlType(name), cast)
    for name in (TypeName.REAL, TypeName.DOUBLE, TypeName.INTERVAL):
        source = SqlType(name)
        names[name, TypeName.TEXT] = define_udf(f"{source} to text", [source], TEXT, partial(_text_from, source))
    return names


def _parse_as(target: SqlType, text: str) -> Any:
    return parse_text(text, target)


def _text_from(source: SqlType, value: Any) -> str:
    return text_of(value, source)


CAST_UDFS = _define_cast_udfs()
"""The engine's quoted name of each cast function, by source and target."""
