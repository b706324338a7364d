"""Datums: SQL values as plain Python values, as storage, SQL and the wire protocol pass them around.

Each kind has one Python type.  None is NULL in all of them:

    kind          Python form                                     meaning
    BOOL          bool
    INT           int                                             −2^63 … 2^63 − 1 (all three SQL integer types)
    FLOAT         float                                           IEEE 754 double; REAL is held rounded to single
    DECIMAL       decimal.Decimal                                 also NaN and infinite; trailing zeros (1.50) are kept
    TEXT          str                                             no NUL characters
    BYTES         bytes
    DATE          int                                             days since 1970-01-01; see `CALENDAR_BOUNDS` and `INFINITIES`
    TIME          int                                             microseconds since midnight, 0 … 86,400,000,000
    TIMESTAMP     int                                             microseconds since 1970-01-01 00:00 (UTC for TIMESTAMPTZ)
    INTERVAL      (months, days, microseconds): tuple of 3 ints   compared with 1 month = 30 days, 1 day = 24 h
    UUID          bytes of length 16
    ARRAY         tuple of datums, or ShapedArray                 see `arrays`
    ROW           tuple of datums                                 one for each field

Not here: which SQL type has which kind (`dsdb.sql.types.sql_type`), and the Python values that the driver returns to users (`dsdb.driver`).
"""

import decimal
import enum
from typing import TypeAlias

from dsdb.storage.arrays import Array as Array

Interval: TypeAlias = tuple[int, int, int]
Datum: TypeAlias = bool | int | float | decimal.Decimal | str | bytes | Interval | Array | None


class Kind(enum.IntEnum):
    """The storage kind of a value.  The numbers are stored on disk, so they never change and are never reused."""

    BOOL = 1
    INT = 2
    FLOAT = 3
    DECIMAL = 4
    TEXT = 5
    BYTES = 6
    DATE = 7
    TIME = 8
    TIMESTAMP = 9
    INTERVAL = 10
    UUID = 11
    ARRAY = 12
    ROW = 13


INT32_MAX = 2**31 - 1
INT64_MIN, INT64_MAX = -(2**63), 2**63 - 1
DAY_MICROSECONDS = 86_400_000_000
DATE_MIN, DATE_MAX = -2_440_588, 2_145_042_905
"""4714-11-24 BC … 5874897-12-31, as in PostgreSQL."""
TIMESTAMP_MIN, TIMESTAMP_MAX = DATE_MIN * DAY_MICROSECONDS, INT64_MAX - 1
"""4714-11-24 BC 00:00 … 294247-01-10 04:00:54.775806.  PostgreSQL's last year is 294276, but Arrow's 64-bit timestamps end earlier, and the
query engine uses their greatest value for infinity."""
CALENDAR_BOUNDS = {
    Kind.DATE: (DATE_MIN, DATE_MAX),
    Kind.TIME: (0, DAY_MICROSECONDS),
    Kind.TIMESTAMP: (TIMESTAMP_MIN, TIMESTAMP_MAX),
}
"""The least and greatest finite value that can be written.  Older releases had no bounds, so reads accept values outside of them."""
INFINITIES = {Kind.DATE: INT32_MAX, Kind.TIMESTAMP: INT64_MAX}
"""The value 'infinity'; its negative is '-infinity'.  DuckDB, Arrow tables and Parquet files have the same numbers."""
MONTH_DAYS = 30
