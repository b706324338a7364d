"""Sizes of tables, indexes and databases, from those of their ranges.

    ranges of the table or index alone      their size
    ranges that it shares with others       an estimate from the table's statistics

Invariants:
- A size counts one replica, with all versions that time travel can read.  That of a database includes its tables' descriptors.
- The rows of a table take whole blocks, and at least one.  Tools divide the size by a block's to get the ranges of ctids that they copy.
"""

import math
from collections.abc import Callable
from typing import Any

import msgspec

from dsdb.sql.catalog.descriptors import DatabaseDescriptor, IndexDescriptor, TableDescriptor
from dsdb.sql.catalog.object_ids import descriptor_id, object_oid
from dsdb.sql.catalog.options.tablespaces import PG_DEFAULT, tablespace_named
from dsdb.sql.catalog.predefined_roles import READ_ALL_STATS
from dsdb.sql.errors import InsufficientPrivilegeError, InvalidCatalogNameError
from dsdb.sql.pg_catalog.catalog_view import CatalogView
from dsdb.sql.pg_catalog.postgres.statistics_rows import BLOCK_BYTES, estimated_bytes
from dsdb.sql.session.context.execution import Execution
from dsdb.storage.keys import EVERYTHING, Span, index_prefix, prefix_span, table_prefix

UNKNOWN_WIDTH_BYTES = 8
"""Of an expression in an index, or a column without statistics."""


async def range_sizes(execution: Execution) -> list[tuple[Span, int]]:
    """Return the size of each range that answers, in bytes."""
    # The estimates need statistics, which a table gets just after its load.
    await execution.services.growth.wait_surveyed(list(execution.services.growth.awaited))
    found = await execution.services.cluster.ranges(EVERYTHING)
    return [(Span(info.start_key, info.end_key), info.size_bytes) for info in found if info.size_bytes is not None]


def _within(view: CatalogView, span: Span) -> int:
    return sum(size for known, size in view.range_sizes if span.start <= known.start and known.end <= span.end)


def _rows_size(view: CatalogView, table: TableDescriptor) -> int:
    if table.is_view:
        return 0
    span = prefix_span(index_prefix(table.database_id, table.table_id, table.primary.index_id))
    # Even a table that seems empty may have got rows since it was counted.
    least = 0 if table.partition_key is not None else 1
    return max(math.ceil((_within(view, span) or estimated_bytes(view, table)) / BLOCK_BYTES), least) * BLOCK_BYTES


def _indexes_size(view: CatalogView, oid: int) -> int | None:
    table = view.relation(oid)
    if not isinstance(table, TableDescriptor):
        return None
    return sum(_index_size(view, table, index) for index in table.indexes)


def _index_size(view: CatalogView, table: TableDescriptor, index: IndexDescriptor) -> int:
    """Return the size of a secondary index.  The estimate takes each row to have one entry, with the primary key in it."""
    if size := _within(view, prefix_span(index_prefix(table.database_id, table.table_id, index.index_id))):
        return size
    if table.partition_key is not None or (known := view.execution.services.statistics.of(table)) is None:
        return 0
    column_ids = {*[each.column_id for each in (*index.columns, *table.primary.columns)], *index.stored}
    widths = [UNKNOWN_WIDTH_BYTES if column is None else column.width_bytes for column in map(known.column, column_ids)]
    return round(known.rows * sum(widths))


def _relation_size(view: CatalogView, oid: int, _: str = "main") -> int | None:
    found = view.relation(oid)
    if found is not None:
        return _rows_size(view, found) if isinstance(found, TableDescriptor) and found.database_id else 0
    index = view.index(oid)
    if index is None:
        return None
    # The rows of a table are in the index of its primary key, and count as the table's.
    return 0 if index.is_primary else _index_size(view, index.table, index.index)


def _total_size(view: CatalogView, oid: int) -> int | None:
    found = view.relation(oid)
    if not isinstance(found, TableDescriptor):
        return _relation_size(view, oid)
    whole = _within(view, prefix_span(table_prefix(found.database_id, found.table_id)))
    return max(whole, (_relation_size(view, oid) or 0) + (_indexes_size(view, oid) or 0))


def _database_size(view: CatalogView, found: int | str) -> int:
    database = view.catalog.database(found) if isinstance(found, str) else view.catalog.descriptor("database", descriptor_id(found))
    if not isinstance(database, DatabaseDescriptor):
        raise InvalidCatalogNameError(f'database "{found}" does not exist')
    if not view.access.has_role(READ_ALL_STATS):
        view.access.check_database(database)
    tables = view.catalog.tables(database.database_id)
    rows = [_within(view, prefix_span(table_prefix(table.database_id, table.table_id))) or estimated_bytes(view, table) for table in tables]
    return sum(rows) + len(msgspec.msgpack.encode((database, tables)))


def _tablespace_size(view: CatalogView, found: int | str) -> int:
    """Return the size of all ranges for pg_default, and 0 for other tablespaces, which hold no bytes."""
    space = tablespace_named(found, view.catalog) if isinstance(found, str) else view.catalog.member(descriptor_id(found))
    if found in (PG_DEFAULT.name, object_oid(PG_DEFAULT.tablespace_id)):
        return sum(size for _, size in view.range_sizes)
    if not view.access.has_role(READ_ALL_STATS) and (space is None or not view.access.rights(space)):
        raise InsufficientPrivilegeError(f"permission denied for tablespace {found}")
    return 0


SIZE_FUNCTIONS: dict[str, Callable[..., Any]] = {
    "pg_database_size": _database_size,
    "pg_indexes_size": _indexes_size,
    "pg_relation_size": _relation_size,
    "pg_table_size": _relation_size,
    "pg_tablespace_size": _tablespace_size,
    "pg_total_relation_size": _total_size,
}
