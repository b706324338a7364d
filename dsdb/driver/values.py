"""Conversion of wire values to Python values, by column type.

    BOOL, INT, FLOAT, TEXT, BYTEA   unchanged           TIMESTAMP     datetime without a time zone
    DECIMAL                         Decimal             TIMESTAMPTZ   datetime in UTC
    DATE                            date                INTERVAL      timedelta: a year has 365 days, a month 30 (Arrow is exact)
    TIME                            time                UUID          uuid.UUID
    an enum                         str                 arrays        list
    JSON, JSONB                     dict, list, str, int, float, bool or None
    rows                            tuple

A value that Python's type cannot hold, such as infinity, a year after 9999 or the time 24:00, raises DataError.
"""

import datetime
import decimal
import json
import uuid
from collections.abc import Callable, Sequence
from typing import Any, TypeAlias

from dsdb.driver.errors import DataError
from dsdb.protocol.messages import Column, decode_columns
from dsdb.sql.types.record_format import row_function
from dsdb.sql.types.sql_type import SqlType, TypeName
from dsdb.sql.types.time_format import format_date, format_timestamp
from dsdb.storage.datum import MONTH_DAYS

Loader: TypeAlias = Callable[[Any], Any]
Description: TypeAlias = tuple[tuple[str, TypeName, None, int | None, int | None, int | None, None], ...]

_EPOCH_ORDINAL = datetime.date(1970, 1, 1).toordinal()
_EPOCH = datetime.datetime(1970, 1, 1)
_EPOCH_UTC = datetime.datetime(1970, 1, 1, tzinfo=datetime.UTC)
_SHAPES_CACHED_MAX = 1_024
YEAR_DAYS = 365
"""Days of a year in an interval, as in PostgreSQL's drivers."""


def _load_date(value: int) -> datetime.date:
    try:
        return datetime.date.fromordinal(value + _EPOCH_ORDINAL)
    except (ValueError, OverflowError):
        raise _out_of_range("date", format_date(value)) from None


def _load_time(value: int) -> datetime.time:
    seconds, microsecond = divmod(value, 1_000_000)
    minutes, second = divmod(seconds, 60)
    try:
        return datetime.time(minutes // 60, minutes % 60, second, microsecond)
    except ValueError:
        raise _out_of_range("time", "24:00:00") from None


def _load_timestamp(value: int) -> datetime.datetime:
    try:
        return _EPOCH + datetime.timedelta(microseconds=value)
    except OverflowError:
        raise _out_of_range("timestamp", format_timestamp(value, with_zone=False)) from None


def _load_timestamptz(value: int) -> datetime.datetime:
    try:
        return _EPOCH_UTC + datetime.timedelta(microseconds=value)
    except OverflowError:
        raise _out_of_range("timestamp with time zone", format_timestamp(value, with_zone=True)) from None


def _load_interval(value: Sequence[int]) -> datetime.timedelta:
    all_months, days, microseconds = value
    years = int(all_months / 12)
    months = all_months - 12 * years
    try:
        return datetime.timedelta(days=years * YEAR_DAYS + months * MONTH_DAYS + days, microseconds=microseconds)
    except OverflowError:
        raise _out_of_range("interval", f"{all_months} months {days} days {microseconds} microseconds") from None


def _load_uuid(value: bytes) -> uuid.UUID:
    return uuid.UUID(bytes=value)


def _out_of_range(what: str, value: str) -> DataError:
    return DataError(
        f"the {what} {value} is outside what Python's type holds", sqlstate="22008", hint="Cast it to text, or fetch it as Arrow."
    )


_LOADERS: dict[TypeName, Loader] = {
    TypeName.DECIMAL: decimal.Decimal,
    TypeName.DATE: _load_date,
    TypeName.TIME: _load_time,
    TypeName.TIMESTAMP: _load_timestamp,
    TypeName.TIMESTAMPTZ: _load_timestamptz,
    TypeName.INTERVAL: _load_interval,
    TypeName.UUID: _load_uuid,
    TypeName.JSON: json.loads,
    TypeName.JSONB: json.loads,
}


def _digits(type_: SqlType) -> tuple[int | None, int | None]:
    return (type_.precision, type_.scale) if type_.precision is not None else (None, None)


def loader_of(type_: SqlType) -> Loader | None:
    """Return the conversion of a type's wire values; None if they are Python values already."""
    if type_.labels is not None:
        return type_.labels.label
    if type_.is_row:
        return row_function(type_, _field_loader, lambda _, items: tuple(items))
    if type_.element is None:
        return _LOADERS.get(type_.name)
    load = loader_of(type_.element)
    return None if load is None else lambda items: [None if item is None else load(item) for item in items]


def _field_loader(type_: SqlType) -> Loader | None:
    return loader_of(type_) or (list if type_.is_array else None)


class Shape:
    """The columns of a result, and the conversions of their values.

    description: as in PEP 249.  The type code is a TypeName, the internal size is a text's maximum length, and DECIMALs have precision and
    scale.
    """

    __slots__ = ("columns", "description", "loaders")

    def __init__(self, columns: tuple[Column, ...]) -> None:
        self.columns = columns
        self.description: Description = tuple(
            (column.name, column.type.name, None, column.type.length, *_digits(column.type), None) for column in columns
        )
        loaders = [loader_of(column.type) for column in columns]
        # None if no column needs a conversion.
        self.loaders: list[Loader | None] | None = loaders if any(loaders) else None

    def load(self, rows: list[tuple[Any, ...]]) -> list[tuple[Any, ...]]:
        """Convert rows of wire values to rows of Python values.  Raises DataError."""
        loaders = self.loaders
        if loaders is None:
            return rows
        return [tuple([value if value is None or loader is None else loader(value) for loader, value in zip(loaders, row)]) for row in rows]


_shapes: dict[bytes, Shape] = {}


def shape_of(encoded: bytes) -> Shape:
    """Return the shape of encoded columns, from a cache if possible.  Raises ProtocolError."""
    shape = _shapes.get(encoded)
    if shape is None:
        if len(_shapes) >= _SHAPES_CACHED_MAX:
            _shapes.clear()
        shape = _shapes[encoded] = Shape(decode_columns(encoded))
    return shape
