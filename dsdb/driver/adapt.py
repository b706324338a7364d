"""Conversion of Python values to parameters of a statement.

    bool       BOOL                                         date                          DATE
    int        INT, BIGINT or NUMERIC, by its size          time                          TIME, TIMETZ
    float      DOUBLE                                       datetime without a time zone  TIMESTAMP
    Decimal    NUMERIC                                      datetime with a time zone     TIMESTAMPTZ
    str        UNKNOWN: the statement determines the type   timedelta                     INTERVAL
    bytes      BYTEA                                        uuid.UUID                     UUID
    dict       JSONB                                        ipaddress's objects           INET, or CIDR for a network
    Range, Multirange: as their text
    list       array of its items' type, nested or not      tuple, NumPy's array          the same
    None       UNKNOWN                                      tables (`dsdb.driver.tables`) are sent after the statement

Subclasses are converted as their base class, and NumPy's scalars as the Python value that they hold.  pandas' NA and NaT are NULL.
A column of pandas or Polars is converted as a list.
"""

import datetime
import decimal
import ipaddress
import itertools
import json
import sys
import uuid
from collections.abc import Callable, Sequence
from functools import partial
from operator import itemgetter
from typing import Any, NamedTuple, TypeAlias

from dsdb.driver.tables import is_table
from dsdb.errors import DataError, ProgrammingError
from dsdb.protocol.datums import ARRAY_BIT
from dsdb.sql.errors import SqlError
from dsdb.sql.types.builtin.networks import CIDR, INET
from dsdb.sql.types.json_nesting import encoded
from dsdb.sql.types.ranges.values import Multirange, Range
from dsdb.sql.types.sql_type import SqlType, TypeName
from dsdb.storage.arrays import from_nested, nested, shaped_like
from dsdb.storage.datum import DAY_MICROSECONDS, INT64_MAX, INT64_MIN

Dumper: TypeAlias = Callable[[Any], tuple[int, Any]]

_BOOL, _INT, _BIGINT, _DOUBLE, _NUMERIC = map(int, (TypeName.BOOL, TypeName.INT, TypeName.BIGINT, TypeName.DOUBLE, TypeName.DECIMAL))
_UNKNOWN, _BYTEA, _DATE, _TIME = map(int, (TypeName.UNKNOWN, TypeName.BYTEA, TypeName.DATE, TypeName.TIME))
_TIMESTAMP, _TIMESTAMPTZ = map(int, (TypeName.TIMESTAMP, TypeName.TIMESTAMPTZ))
_INTERVAL, _UUID = map(int, (TypeName.INTERVAL, TypeName.UUID))

_JSONB = int(TypeName.JSONB)

_INT32_MIN, _INT32_MAX = -(2**31), 2**31 - 1
_EPOCH_ORDINAL = datetime.date(1970, 1, 1).toordinal()
_EPOCH = datetime.datetime(1970, 1, 1)
_EPOCH_UTC = datetime.datetime(1970, 1, 1, tzinfo=datetime.UTC)
_MICROSECOND = datetime.timedelta(microseconds=1)


class TableParameterError(ProgrammingError):
    """A parameter is a table where only a value is allowed."""


class DumpedValue(NamedTuple):
    """A parameter that has its type and its wire value already."""

    type: int
    value: Any


def dump_parameters(parameters: Sequence[Any]) -> tuple[bytes, list[Any]]:
    """Return the types and the wire values of parameters.  Raises DataError, ProgrammingError and TableParameterError."""
    if not isinstance(parameters, (list, tuple)):
        raise not_a_list(parameters)
    types = bytearray()
    values = []
    for value in parameters:
        number, wire_value = _dump_one(value)
        types.append(number)
        values.append(wire_value)
    return bytes(types), values


def not_a_list(parameters: object) -> ProgrammingError:
    """Return the error for parameters that are neither a list nor a dictionary."""
    hint = "Give a list or tuple, one value for each `?` or `$1`."
    return ProgrammingError(f"parameters are given as {type(parameters).__name__}", hint=hint)


def dump_rows(rows: Sequence[Sequence[Any]]) -> list[tuple[bytes, list[Any], int]]:
    """Return the types, the wire values and the number of each stretch of rows that have the same types.  Raises as `dump_parameters`."""
    if set(map(type, rows)) <= {list, tuple} and len(set(map(len, rows))) == 1:
        numbers = [number for column in zip(*rows) if (number := _plain_type(column)) is not None]
        if len(numbers) == len(rows[0]):
            return [(bytes(numbers), list(itertools.chain.from_iterable(rows)), len(rows))]
    stretches = []
    for types, group in itertools.groupby(map(dump_parameters, rows), itemgetter(0)):
        dumped = [values for _, values in group]
        stretches.append((types, list(itertools.chain.from_iterable(dumped)), len(dumped)))
    return stretches


def _plain_type(column: Sequence[Any]) -> int | None:
    """Return the type of values that all have the same one and need no conversion; None for others."""
    kinds = set(map(type, column))
    if kinds == {int}:
        return _INT if min(column) >= _INT32_MIN and max(column) <= _INT32_MAX else None
    if kinds <= {str, type(None)}:
        return None if any("\0" in text for text in column if text) else _UNKNOWN
    return _DOUBLE if kinds == {float} else _BOOL if kinds == {bool} else None


def _dump_one(value: Any) -> tuple[int, Any]:
    dumper = _DUMPERS.get(type(value))
    return dumper(value) if dumper is not None else _dump_other(value)


def _dump_int(value: int) -> tuple[int, Any]:
    if _INT32_MIN <= value <= _INT32_MAX:
        return _INT, value
    if INT64_MIN <= value <= INT64_MAX:
        return _BIGINT, value
    return _NUMERIC, str(decimal.Decimal(value))


def _dump_text(value: str) -> tuple[int, Any]:
    if "\0" in value:
        raise DataError("a text cannot hold NUL characters", sqlstate="22021", hint="Use BYTEA and bytes for binary data.")
    return _UNKNOWN, value


def _dump_decimal(value: decimal.Decimal) -> tuple[int, Any]:
    if value.is_snan():
        raise DataError(f"the decimal {value} has no NUMERIC", sqlstate="22003")
    return _NUMERIC, str(value)


def json_text(value: dict[Any, Any]) -> str:
    """Return a dictionary as JSON.  Raises DataError."""
    try:
        return encoded(json.JSONEncoder(ensure_ascii=False, allow_nan=False, default=_json_value).encode, value)
    except (TypeError, ValueError) as error:
        raise DataError(f"the dict has no JSON: {error}", hint="Give values of str, int, float, bool, None, list and dict.") from None


def _json_value(value: object) -> object:
    if (plain := plain_value(value)) is value:
        raise TypeError(f"Object of type {type(value).__name__} is not JSON serializable")
    return plain


def _dump_time(value: datetime.time) -> tuple[int, Any]:
    if value.utcoffset() is not None:
        return int(TypeName.TIMETZ), value.isoformat()
    if value.tzinfo is not None:
        raise DataError(f"the time {value} has no offset in the time zone {value.tzinfo}", hint="Give a fixed offset, or a datetime.")
    return _TIME, ((value.hour * 60 + value.minute) * 60 + value.second) * 1_000_000 + value.microsecond


def _dump_datetime(value: datetime.datetime) -> tuple[int, Any]:
    if value.tzinfo is None:
        return _TIMESTAMP, (value - _EPOCH) // _MICROSECOND
    return _TIMESTAMPTZ, (value - _EPOCH_UTC) // _MICROSECOND


def _dump_timedelta(value: datetime.timedelta) -> tuple[int, Any]:
    days, microseconds = value.days, value.seconds * 1_000_000 + value.microseconds
    # Python stores −1 hour as −1 day + 23 hours.  SQL would print both parts, so give them the same sign.
    if days < 0 and microseconds:
        days, microseconds = days + 1, microseconds - DAY_MICROSECONDS
    return _INTERVAL, (0, days, microseconds)


def _dump_address(type_: SqlType, value: object) -> tuple[int, Any]:
    try:
        return int(type_.name), type_.definition.parse(str(value), type_)
    except SqlError as error:
        raise DataError(error.message, sqlstate=error.sqlstate, hint="Give an address without a scope.") from None


def _dump_list(value: Sequence[Any]) -> tuple[int, Any]:
    """Return an array.  Its type is that of the widest item; texts take the type that the statement needs."""
    if set(map(type, value)) == {float}:
        return _DOUBLE | ARRAY_BIT, list(value)
    dumped = [_dump_one(item) for item in value]
    numbers = {number for number, item in dumped if item is not None}
    if any(number & ARRAY_BIT for number in numbers):
        return _dump_nested(value)
    if numbers <= {_UNKNOWN}:
        return int(TypeName.TEXT) | ARRAY_BIT, [item for _, item in dumped]
    if len(numbers) == 1:
        return numbers.pop() | ARRAY_BIT, [item for _, item in dumped]
    if numbers == {INET.name, CIDR.name}:
        return _dump_list([item and ipaddress.ip_interface(str(item)) for item in value])
    if numbers <= {_INT, _BIGINT}:
        return _BIGINT | ARRAY_BIT, [item for _, item in dumped]
    if numbers <= {_INT, _BIGINT, _NUMERIC}:
        return _NUMERIC | ARRAY_BIT, [None if item is None else str(item) for _, item in dumped]
    if numbers <= {_INT, _BIGINT, _DOUBLE}:
        return _DOUBLE | ARRAY_BIT, [None if item is None else float(item) for _, item in dumped]
    raise DataError("the items of a list have different types", sqlstate="42804", hint="Give a list of values of one type.")


def _dump_nested(value: Sequence[Any]) -> tuple[int, Any]:
    """Return an array of several dimensions, whose items get one type."""
    try:
        array = from_nested(value, lambda part: isinstance(part, list | tuple) or getattr(part, "ndim", 0) > 0)
    except ValueError as error:
        raise DataError(str(error), sqlstate="2202E", hint="Give lists of equal lengths, or JSON.") from None
    number, items = _dump_list(list(array))
    return number, nested(shaped_like(array, items))


_DUMPERS: dict[type, Dumper] = {
    type(None): lambda value: (_UNKNOWN, None),
    bool: lambda value: (_BOOL, value),
    DumpedValue: lambda value: value,
    int: _dump_int,
    float: lambda value: (_DOUBLE, value),
    str: _dump_text,
    bytes: lambda value: (_BYTEA, value),
    bytearray: lambda value: (_BYTEA, bytes(value)),
    memoryview: lambda value: (_BYTEA, bytes(value)),
    decimal.Decimal: _dump_decimal,
    datetime.datetime: _dump_datetime,
    datetime.date: lambda value: (_DATE, value.toordinal() - _EPOCH_ORDINAL),
    datetime.time: _dump_time,
    datetime.timedelta: _dump_timedelta,
    uuid.UUID: lambda value: (_UUID, value.bytes),
    list: _dump_list,
    tuple: _dump_list,
    dict: lambda value: (_JSONB, json_text(value)),
    **dict.fromkeys((ipaddress.IPv4Address, ipaddress.IPv6Address), partial(_dump_address, INET)),
    **dict.fromkeys((ipaddress.IPv4Interface, ipaddress.IPv6Interface), partial(_dump_address, INET)),
    **dict.fromkeys((ipaddress.IPv4Network, ipaddress.IPv6Network), partial(_dump_address, CIDR)),
    **dict.fromkeys((Range, Multirange), lambda value: _dump_text(str(value))),
}

_BASES: tuple[tuple[type, Callable[[Any], Any]], ...] = (
    (int, int),
    (float, float),
    (str, str.__str__),
    (bytes, bytes),
    (decimal.Decimal, decimal.Decimal),
    # datetime comes before date, its base class.  It is copied, because arithmetic of subclasses may differ (pandas).
    (
        datetime.datetime,
        lambda value: datetime.datetime(
            value.year, value.month, value.day, value.hour, value.minute, value.second, value.microsecond, value.tzinfo, fold=value.fold
        ),
    ),
    (datetime.date, lambda value: datetime.date(value.year, value.month, value.day)),
    (datetime.time, lambda value: datetime.time(value.hour, value.minute, value.second, value.microsecond, value.tzinfo)),
    (datetime.timedelta, lambda value: datetime.timedelta(value.days, value.seconds, value.microseconds)),
    (uuid.UUID, lambda value: uuid.UUID(int=value.int)),
    (dict, dict),
)


def plain_value(value: Any) -> Any:
    """Return the value of a subclass, or of NumPy, as one of the types above.  Others stay as they are."""
    if type(value) in _DUMPERS:
        return value
    for base, to_base in _BASES:
        if isinstance(value, base):
            # pandas' NaT is a datetime that does not equal itself.
            return None if value != value and base is datetime.datetime else to_base(value)
    if type(value).__module__ == "numpy":
        if getattr(getattr(value, "dtype", None), "kind", None) in ("m", "M"):
            return _plain_times(value)
        if getattr(value, "ndim", 0) >= 1 and hasattr(value, "tolist"):
            return value.tolist()
        if hasattr(value, "item") and type(plain := value.item()) in _DUMPERS:
            return plain
    if is_column(value):
        return column_values(value)
    return None if value is getattr(sys.modules.get("pandas"), "NA", None) else value


def _plain_times(value: Any) -> Any:
    """Convert NumPy's times and durations.  NumPy itself returns integers for those that Python's types cannot hold."""
    if value.ndim:
        return [_plain_times(item) for item in value]
    is_too_fine = value.dtype.name.endswith(("ns]", "ps]", "fs]", "as]"))
    plain = (value.astype(f"{value.dtype.kind}8[us]") if is_too_fine else value).item()
    if isinstance(plain, int):
        raise DataError(f"{value!r} does not fit Python's datetime or timedelta", sqlstate="22008", hint="Give it as a text.")
    return plain


def is_column(value: object) -> bool:
    """Return whether a value is a Series of pandas or Polars, or an index or array of pandas."""
    pandas, polars = sys.modules.get("pandas"), sys.modules.get("polars")
    if pandas is not None and isinstance(value, (pandas.Series, pandas.Index, pandas.api.extensions.ExtensionArray)):
        return not isinstance(value, pandas.MultiIndex)
    return polars is not None and isinstance(value, polars.Series)


def column_values(column: Any) -> list[Any]:
    """Return the values of a column of pandas, Polars or pyarrow, with None for the missing ones."""
    if hasattr(column, "isna"):
        return [None if is_missing else value for value, is_missing in zip(column.tolist(), column.isna())]
    return list(column.to_pylist() if hasattr(column, "to_pylist") else column.to_list())


def _dump_other(value: Any) -> tuple[int, Any]:
    plain = plain_value(value)
    if type(plain) in _DUMPERS:
        return _DUMPERS[type(plain)](plain)
    if is_table(value):
        raise TableParameterError(
            f"a table ({type(value).__module__}.{type(value).__qualname__}) cannot be a parameter here", hint="Use execute or adbc_ingest."
        )
    raise ProgrammingError(
        f"a value of type {type(value).__module__}.{type(value).__qualname__} cannot be a parameter",
        hint="Give None, bool, int, float, Decimal, str, bytes, date, time, datetime, timedelta, UUID, list, dict, or a table for FROM.",
    )
