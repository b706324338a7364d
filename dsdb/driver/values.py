"""Conversion of wire values to Python values, by column type.

    BOOL, INT, FLOAT, TEXT, BYTEA   unchanged           TIMESTAMP     datetime without a time zone
    DECIMAL                         Decimal             TIMESTAMPTZ   datetime in UTC
    DATE                            date                INTERVAL      timedelta: a year has 365 days, a month 30 (Arrow is exact)
    TIME                            time                UUID          uuid.UUID
    an enum                         str                 arrays        list
    JSON, JSONB                     dict, list, str, int, float, bool or None
    rows                            tuple               ranges        dsdb.Range, or a dsdb.Multirange of them
    INET, CIDR                      ipaddress's address or interface, and its network
    VECTOR, HALFVEC                 list of floats      TIMETZ        time with an offset
    HSTORE                          dict                LTREE         str

A value that Python's type cannot hold, such as infinity, a year after 9999 or the time 24:00, raises DataError.
"""

from collections.abc import Callable, Sequence
from typing import Any, NamedTuple, TypeAlias

from dsdb.errors import DataError
from dsdb.protocol.messages import Column, decode_columns
from dsdb.sql.errors import SqlError
from dsdb.sql.types.builtin.numeric import declared_digits
from dsdb.sql.types.sql_type import SqlType, TypeName


class ColumnDescription(NamedTuple):
    """The seven items that PEP 249 has for a column."""

    name: str
    type_code: TypeName
    display_size: None
    internal_size: int | None
    precision: int | None
    scale: int | None
    null_ok: None

    def __repr__(self) -> str:
        return repr(tuple(self))


Loader: TypeAlias = Callable[[Any], Any]
Description: TypeAlias = tuple[ColumnDescription, ...]

_SHAPES_CACHED_MAX = 1_024
_BY_COLUMNS_ROWS_MIN = 16
"""So many rows are converted column by column, which skips the columns that need nothing."""


def _digits(type_: SqlType) -> tuple[int | None, int | None]:
    return declared_digits(type_) or (None, None)


def python_error(error: SqlError) -> DataError:
    """Return the driver's error for a value that a loader refuses."""
    return DataError(error.message, sqlstate=error.sqlstate, hint=error.hint)


def loaded_values(load: Loader | None, values: Sequence[Any]) -> Sequence[Any]:
    """Convert the wire values of a column.  Raises SqlError."""
    return values if load is None else [None if value is None else load(value) for value in values]


class Shape:
    """The columns of a result, and the conversions of their values.

    description: as in PEP 249.  The type code is a TypeName, the internal size is a text's maximum length, and DECIMALs have precision and
    scale.
    """

    __slots__ = ("columns", "description", "loaders")

    def __init__(self, columns: tuple[Column, ...]) -> None:
        self.columns = columns
        self.description: Description = tuple(
            ColumnDescription(column.name, column.type.name, None, column.type.length, *_digits(column.type), None) for column in columns
        )
        loaders = [column.type.definition.loader(column.type) for column in columns]
        # None if no column needs a conversion.
        self.loaders: list[Loader | None] | None = loaders if any(loaders) else None

    def load(self, rows: list[tuple[Any, ...]]) -> list[tuple[Any, ...]]:
        """Convert rows of wire values to rows of Python values.  Raises DataError."""
        loaders = self.loaders
        if loaders is None:
            return rows
        try:
            if len(rows) >= _BY_COLUMNS_ROWS_MIN:
                return list(zip(*map(loaded_values, loaders, zip(*rows))))
            return [tuple([value if value is None or load is None else load(value) for load, value in zip(loaders, row)]) for row in rows]
        except SqlError as error:
            raise python_error(error) from None


_shapes: dict[bytes, Shape] = {}


def shape_of(encoded: bytes) -> Shape:
    """Return the shape of encoded columns, from a cache if possible.  Raises ProtocolError."""
    shape = _shapes.get(encoded)
    if shape is None:
        if len(_shapes) >= _SHAPES_CACHED_MAX:
            _shapes.clear()
        shape = _shapes[encoded] = Shape(decode_columns(encoded))
    return shape
