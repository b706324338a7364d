"""Rows for SHOW STATISTICS FOR TABLE and system.table_statistics.

Not here: how statistics are collected (`dsdb.sql.statistics`) and used (`dsdb.sql.plan.estimates.selectivity`).
"""

from collections.abc import Iterator

from dsdb.sql.catalog.descriptors import ColumnDescriptor, TableDescriptor
from dsdb.sql.catalog.rights import Access
from dsdb.sql.catalog.roles import Right
from dsdb.sql.catalog.row_layouts import layout_column
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.statistics.table import TableStatistics
from dsdb.sql.table.table_rows import Row
from dsdb.sql.types.text_format import format_text
from dsdb.storage.datum import Datum

COMMON_SHOWN = 5
VALUE_CHARS = 40
"""Longer values are shortened."""


async def statistics_rows(execution: Execution) -> list[Row]:
    """Return a row for each column that the user may read, of all tables with statistics.

    Tables whose reads are audited are left out, because only SHOW STATISTICS is noted as a read of its table.
    """
    catalog = execution.catalog
    access = execution.access
    databases = {each.database_id: each.name for each in catalog.databases() if access.rights(each) & Right.CONNECT}
    rows: list[Row] = []
    for found in await execution.services.statistics.stored():
        table = catalog.table_by_id(found.table_id)
        if table is None or table.database_id not in databases:
            continue
        if table.primary.index_id == found.index_id and "read" not in table.audited:
            rows += [(databases[table.database_id], table.name, *row) for row in _rows(table, found, access)]
    return rows


async def statistics_of_table(execution: Execution, table: TableDescriptor) -> list[Row]:
    """Return a row for each column of a table; none if it has no statistics."""
    stored = await execution.services.statistics.stored()
    found = [known for known in stored if (known.table_id, known.index_id) == (table.table_id, table.primary.index_id)]
    return [row for known in found for row in _rows(table, known, execution.access)]


def _rows(table: TableDescriptor, statistics: TableStatistics, access: Access) -> Iterator[Row]:
    for column in table.columns:
        known = statistics.column(column.column_id)
        if known is None or column.hidden or not access.may_read(table, [column.column_id]):
            continue
        layout = layout_column(column.column_id, column.type)
        # The bounds are those of the stored bytes.
        least, most = (None, None) if column.type.has_key_bytes else statistics.bounds_of(layout)
        common = [f"{_spelled(value, column)} ({share:.1%})" for value, share in statistics.common_of(layout)[:COMMON_SHOWN]]
        yield (
            column.name,
            statistics.rows,
            None if known.distinct is None else round(known.distinct),
            round(known.null_share, 4),
            round(known.width_bytes, 1),
            _spelled(least, column),
            _spelled(most, column),
            ", ".join(common) or None,
            statistics.made_us,
        )


def _spelled(value: Datum, column: ColumnDescriptor) -> str | None:
    if value is None:
        return None
    text = format_text(value, column.type)
    return text if len(text) <= VALUE_CHARS else text[:VALUE_CHARS] + "…"
