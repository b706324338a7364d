"""The versions that a table's descriptor had, and what they say about its stored rows.

Statements read the past with the present descriptor.  That is right while the rows are in the same index and have the columns that are
read.  A column that was added with NULL or a constant counts as present in older rows.  One that was filled row by row does not: a
column of another type that has replaced an old one, a generated column, or one with a default such as `random()`.

Invariants:
- A read of the past gives the stored values or fails with 55000.  It never gives NULL for a value that older rows merely lack.
"""

from collections.abc import Collection, Sequence
from contextlib import aclosing
from typing import NamedTuple

from dsdb.sql.catalog.catalog_rows import decode_table, read_table, table_key
from dsdb.sql.catalog.descriptors import ColumnDescriptor, TableDescriptor
from dsdb.sql.errors import ObjectNotInStateError
from dsdb.sql.session.context.services import TransactionStart
from dsdb.storage.keys import point_span
from dsdb.storage.timestamp import Timestamp


class TableVersion(NamedTuple):
    """A table from a timestamp on.  table: None if it does not exist."""

    ts: Timestamp
    table: TableDescriptor | None


async def table_versions(begin: TransactionStart, table_id: int, after: Timestamp, until: Timestamp) -> list[TableVersion]:
    """Return a table as it was at `after`, then its later versions up to `until`, oldest first.

    Raises InvalidParameterError if old versions are no longer kept, PortError.
    """
    first = TableVersion(after, await read_table(begin(read_ts=after), table_id))
    later: list[TableVersion] = []
    if after < until:
        async with aclosing(begin().changes(point_span(table_key(table_id)), after, until)) as pieces:  # type: ignore[type-var]
            async for piece in pieces:
                later += [TableVersion(ts, None if stored is None else decode_table(stored)) for _, ts, stored in zip(*piece)]
    return [first, *sorted(later, key=lambda version: version.ts)]


def lacking_columns(before: TableDescriptor, present: TableDescriptor, column_ids: Collection[int]) -> list[ColumnDescriptor]:
    """Return those of some columns that rows of an earlier version of a table may lack, and that then read as NULL."""
    stored = {column.column_id for column in before.columns if not column.is_filling}
    return [each for each in present.columns if each.column_id in column_ids and each.column_id not in stored and each.initial is None]


def lacking_error(table: TableDescriptor, column: ColumnDescriptor) -> ObjectNotInStateError:
    """Return the error for a read of a column in rows that lack it."""
    return ObjectNotInStateError(
        f'the rows that table "{table.name}" had then lack column "{column.name}": it was converted or filled since',
        hint="Leave the column out, or choose a later time.  BACKUP ... AS OF SYSTEM TIME reads the table as it was.",
    )


def was_filled(column: ColumnDescriptor, versions: Sequence[TableDescriptor]) -> bool:
    """Tell whether a schema change gave values row by row to a column that the first of some versions of a table lacks."""
    # A job publishes versions in which the column is being filled.  A transaction notes that, or writes the table anew.
    own = [each for table in versions for each in table.columns if each.column_id == column.column_id]
    return any(each.is_filling or each.was_filled for each in own)
