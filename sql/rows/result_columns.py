"""Columns of a result, and conversions of its rows between datums and Arrow record batches."""

import itertools
import sys
from collections.abc import AsyncIterator, Iterator, Sequence
from typing import NamedTuple

import msgspec
import pyarrow as pa

from dsdb.scheduler import turn
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.object_ids import object_oid
from dsdb.sql.catalog.row_layouts import layout_column
from dsdb.sql.catalog.virtual.system_tables import is_virtual
from dsdb.sql.table.table_rows import Row
from dsdb.sql.types.sql_type import SqlType
from dsdb.storage.batch_sizes import cut
from dsdb.storage.datum import Datum
from dsdb.storage.encoding import row_arrow

CONVERTED_VALUES = 2_048
CONVERTED_ROWS_MIN = 64
"""Each column of a part costs as much as some ten values."""
STEP_VALUES = 1 << 15
"""Values that become Arrow arrays in one step: some milliseconds."""


class ResultColumn(msgspec.Struct, frozen=True, array_like=True):
    """A column of a result, with the name that PostgreSQL would use.

    relation, attribute: oid and number of the column of a table or view that it is, as pg_attribute has them; 0 if it is computed.
    is_generated: that column is GENERATED ALWAYS AS (…).  exposed: its `exposed_type`, if that is not `type`.
    arrow_decimal: of a plain NUMERIC that clients get as a decimal (`dsdb.sql.bind.queries.arrow_decimals`).
    """

    name: str
    type: SqlType
    relation: int = 0
    attribute: int = 0
    is_generated: bool = False
    exposed: SqlType | None = None
    arrow_decimal: SqlType | None = None

    @property
    def exposed_type(self) -> SqlType:
        """The type of a table's column, or of a record's field, that is made from it (`dsdb.sql.types.modifiers`)."""
        return self.exposed or self.type


class Origin(NamedTuple):
    """The column of a table or view that a column of a query passes on, with the fields that `ResultColumn` has for it."""

    relation: int
    attribute: int
    is_generated: bool


def origins_of(table: TableDescriptor) -> list[Origin | None]:
    """Return the origin for each column of a table or view; None for a hidden one."""
    # A sequence, read as a table, has the negative of its id.
    oid = table.table_id if is_virtual(table) and table.table_id > 0 else object_oid(abs(table.table_id))
    numbers = itertools.count(1)
    return [None if each.hidden else Origin(oid, next(numbers), each.generated is not None) for each in table.columns]


def arrow_type(sql_type: SqlType) -> pa.DataType:
    """Return the Arrow type of a SQL type.  A DECIMAL without precision is text."""
    return row_arrow.arrow_type(layout_column(0, sql_type))


def arrow_schema(columns: Sequence[ResultColumn]) -> pa.Schema:
    """Return the schema of a result's batches."""
    return pa.schema([pa.field(column.name, arrow_type(column.type)) for column in columns])


def batch_of_rows(rows: Sequence[Row], columns: Sequence[ResultColumn]) -> pa.RecordBatch:
    """Convert rows of datums to a record batch of `arrow_schema(columns)`.

    Raises ValueRangeError for a value that its column cannot hold.
    """
    by_column: Sequence[Sequence[Datum]] = list(zip(*rows)) if rows else [()] * len(columns)
    arrays = [row_arrow.datums_to_arrow(layout_column(0, column.type), values) for column, values in zip(columns, by_column)]
    return row_arrow.batch_of(arrays, [column.name for column in columns], len(rows))


async def batches_of_rows(rows: Sequence[Row], columns: Sequence[ResultColumn]) -> AsyncIterator[pa.RecordBatch]:
    """Do the same in steps, which are short also if the rows are wide.  No rows give no batch."""
    count = max(STEP_VALUES // max(len(columns), 1), 1)
    for begin in range(0, len(rows), count):
        if begin:
            await turn()
        yield batch_of_rows(rows[begin : begin + count], columns)


def rows_of_batch(batch: pa.RecordBatch, columns: Sequence[ResultColumn]) -> list[Row]:
    """Convert a record batch of `arrow_schema(columns)` to rows of datums."""
    if not columns:
        return [()] * batch.num_rows
    return list(zip(*(row_arrow.array_to_datums(layout_column(0, column.type), array) for array, column in zip(batch.columns, columns))))


def rows_in_parts(batch: pa.RecordBatch, columns: Sequence[ResultColumn]) -> Iterator[list[Row]]:
    """Convert a record batch in parts, each of which takes a millisecond or two."""
    size = max(CONVERTED_VALUES // max(len(columns), 1), CONVERTED_ROWS_MIN)
    return (rows_of_batch(part, columns) for whole in cut(batch) for part in cut(whole, sys.maxsize, size))
