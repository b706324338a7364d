"""The fast path for printing a column: vectorised, for the common values of common types.

Invariants:
- Each text is that of `format_text`, with a TIMESTAMPTZ in UTC.  All other values fall back to it.
"""

from collections.abc import Callable

import pyarrow as pa
import pyarrow.compute as pc

from dsdb.sql.types.bulk_parsing import matching, only
from dsdb.sql.types.sql_type import SqlType, TypeName
from dsdb.storage.datum import DAY_MICROSECONDS

_FIRST_DAY, _END_DAY = -354_285, 2_932_897
"""The years with four digits, in days since 1970."""


def print_in_bulk(values: pa.Array, type_: SqlType) -> pa.Array | None:
    """Return texts, with NULL for each value that is left to `format_text`; None if all are."""
    printer = _PRINTERS.get(type_.name)
    return None if printer is None else printer(values)


def _plain(values: pa.Array) -> pa.Array:
    return values.cast(pa.string())


def _within_years(values: pa.Array, numbers: pa.DataType, units_a_day: int) -> pa.Array:
    units = values.view(numbers)
    return only(values, pc.and_(pc.greater_equal(units, _FIRST_DAY * units_a_day), pc.less(units, _END_DAY * units_a_day)))


def _timestamps(values: pa.Array) -> pa.Array:
    # Arrow prints all six digits after the point.
    return pc.ascii_rtrim(pc.ascii_rtrim(_plain(_within_years(values.view(pa.timestamp("us")), pa.int64(), DAY_MICROSECONDS)), "0"), ".")


_PRINTERS: dict[TypeName, Callable[[pa.Array], pa.Array]] = {
    **dict.fromkeys((TypeName.SMALLINT, TypeName.INT, TypeName.BIGINT), _plain),
    **dict.fromkeys((TypeName.TEXT, TypeName.VARCHAR, TypeName.CHAR, TypeName.JSON, TypeName.JSONB), _plain),
    TypeName.BOOL: lambda values: pc.if_else(values, "t", "f"),
    TypeName.DOUBLE: lambda values: matching(_plain(values), r"-?(?:[1-9]\d{0,14}(?:\.\d+)?|0|0\.0{0,3}[1-9]\d*)"),
    TypeName.DECIMAL: lambda values: matching(_plain(values), r"-?\d+(?:\.\d+)?"),
    TypeName.DATE: lambda values: _plain(_within_years(values, pa.int32(), 1)),
    TypeName.TIMESTAMP: _timestamps,
    TypeName.TIMESTAMPTZ: lambda values: pc.binary_join_element_wise(_timestamps(values), "+00", ""),
}
