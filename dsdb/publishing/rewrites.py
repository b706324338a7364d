"""Finds the changes of a table whose rows a transaction has put into a new primary index.

    CREATE TABLE, RESTORE, TRUNCATE     all rows are new, also those that a load has written before the commit
    ALTER TABLE that rewrites           only the differences from the copy that it has left (`dsdb.sql.catalog.published_cuts`)

So a schema change itself sends no row, as in PostgreSQL: the subscriber converts and fills its own.
"""

from collections.abc import AsyncGenerator, AsyncIterator, Callable
from contextlib import aclosing
from functools import partial
from typing import TypeAlias

from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.history.table_changes import stored_pages
from dsdb.sql.ports.transactions import Transaction
from dsdb.sql.table.table_rows import rows_of
from dsdb.storage.keys import index_prefix

Reader: TypeAlias = Callable[[], Transaction]


def is_filled(old: TableDescriptor, new: TableDescriptor) -> bool:
    """Tell whether a commit has filled columns of a small table in place.  Such a commit has no other writes."""
    ids = {column.column_id for column in old.columns}
    return any(column.was_filled and column.column_id not in ids for column in new.columns)


async def differences(table: TableDescriptor, copy_id: int, reader: Reader) -> AsyncIterator[tuple[bytes | None, bytes | None]]:
    """Yield the old and the new value of each row in which a table differs from a copy, or from none if that is 0.  Raises PortError."""
    rows, decode = partial(index_rows, table, reader), rows_of(table).decode
    async with aclosing(rows(copy_id)) as olds, aclosing(rows(table.rows_id)) as news:
        old, new = await anext(olds, None), await anext(news, None)
        while heads := [each[0] for each in (old, new) if each is not None]:
            before = after = None
            if old is not None and old[0] == min(heads):
                before, old = old[1], await anext(olds, None)
            if new is not None and new[0] == min(heads):
                after, new = new[1], await anext(news, None)
            # Equal rows may have different layouts.  Texts tell 1.0 from 1.00, and are equal for NaN.
            if before != after and (before is None or after is None or repr(decode(before)) != repr(decode(after))):
                yield before, after


async def index_rows(table: TableDescriptor, reader: Reader, index_id: int) -> AsyncGenerator[tuple[bytes, bytes], None]:
    """Yield the keys and values of a primary index that a table has or has had; none for the id 0.  Raises PortError."""
    if index_id:
        async for page in stored_pages(index_prefix(table.database_id, table.table_id, index_id), reader):
            for row in page:
                yield row
