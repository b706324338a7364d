"""Compares the indexes of a local database with its tables."""

from __future__ import annotations

from dsdb.sql.table.index_table import index_table
from dsdb.sql.table.table_rows import rows_of
from tests.sql.conformance import LocalDatabase


async def check_indexes(database: LocalDatabase) -> None:
    """Compare the entries of all indexes with the rows of their tables."""
    catalog = await database.catalogs.acquire()
    database.catalogs.release(catalog.edition)
    for table in catalog.tables(1):
        rows = [rows_of(table).decode(value) for _, value in await database.store.begin().scan(rows_of(table).span)]
        positions = {column.column_id: position for position, column in enumerate(table.columns)}
        for index in table.indexes:
            entries = rows_of(index_table(table, index))
            stored = [(key, entries.decode(value)) for key, value in await database.store.begin().scan(entries.span)]
            expected = [tuple(row[positions[column.column_id]] for column in entries.table.columns) for row in rows]
            assert stored == sorted((entries.key(entry), entry) for entry in expected), (table.name, index.name)
