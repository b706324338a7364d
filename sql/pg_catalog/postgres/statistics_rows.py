"""The statistics of tables: pg_stats, pg_statistic, which has the same by oids and in numbered slots, and the sizes in pg_class."""

import math
from collections.abc import Sequence

import numpy as np

from dsdb.sql.catalog.descriptors import ColumnDescriptor, TableDescriptor
from dsdb.sql.catalog.row_layouts import layout_column
from dsdb.sql.catalog.virtual.system_tables import is_virtual
from dsdb.sql.pg_catalog.catalog_view import CatalogView, Fields, Rows, relation_oid
from dsdb.sql.pg_catalog.postgres.relation_view_rows import user_tables
from dsdb.sql.statistics.table import ColumnStatistics, TableStatistics, has_histogram
from dsdb.sql.types.sql_type import TEXT, array_of
from dsdb.sql.types.text_format import format_text
from dsdb.storage.datum import Datum

_COPIED = {"stanullfrac": "null_frac", "stawidth": "avg_width", "stadistinct": "n_distinct"}
_SLOTS = ((1, "most_common_vals", "most_common_freqs"), (2, "histogram_bounds", ""))
"""The kind of each slot, and the columns of pg_stats that have its values and numbers."""
BLOCK_BYTES = 8_192


def column_statistics_rows(view: CatalogView) -> Rows:
    """Yield pg_stats: what this node's planner knows of the columns that the user may read, unless their reads are audited."""
    for table in user_tables(view):
        statistics = None if table.is_view or "read" in table.audited else view.execution.services.statistics.of(table)
        for column in () if statistics is None else table.columns:
            known = statistics and statistics.column(column.column_id)
            if statistics and known and not column.hidden and view.access.may_read(table, [column.column_id]):
                names: Fields = {"schemaname": view.schema_name(table), "tablename": table.name, "attname": column.name}
                yield names | _distribution(statistics, known, column)


def _distribution(statistics: TableStatistics, known: ColumnStatistics, column: ColumnDescriptor) -> Fields:
    layout, distinct = layout_column(column.column_id, column.type), known.distinct or 0.0
    # The sample cuts long values, which only texts and bytes survive.
    common = [] if column.type.unkeyed.has_key_bytes else statistics.common_of(layout)
    bounds = statistics.histogram_of(layout) if has_histogram(column.type) and distinct > len(common) else []

    def text(values: Sequence[Datum]) -> str | None:
        return format_text(tuple([format_text(value, column.type) for value in values]), array_of(TEXT)) if values else None

    return {
        "inherited": False,
        "null_frac": _real(known.null_share),
        "avg_width": round(known.width_bytes),
        # As in PostgreSQL, a negative number is a share of the rows.
        "n_distinct": _real(-distinct / statistics.rows if distinct > statistics.rows / 10 > 0 else round(distinct)),
        "most_common_vals": text([value for value, _ in common]),
        "most_common_freqs": tuple([_real(share) for _, share in common]) or None,
        "histogram_bounds": text(list(dict.fromkeys(bounds))),
    }


def _real(value: float) -> float:
    return float(np.float32(value))


def statistic_rows(view: CatalogView) -> Rows:
    """Yield pg_statistic for the columns that the user may read."""
    for table in view.tables():
        names: list[object] = [column.name for column in table.columns if not column.hidden]
        for row in column_statistics_rows(CatalogView(view.execution, only=(table,))):
            fields: Fields = {"starelid": relation_oid(table), "staattnum": names.index(row["attname"]) + 1}
            for slot, (kind, values, numbers) in enumerate([each for each in _SLOTS if row[each[1]] is not None], start=1):
                fields |= {f"stakind{slot}": kind, f"stavalues{slot}": row[values], f"stanumbers{slot}": row.get(numbers)}
            yield fields | {own: row[name] for own, name in _COPIED.items()}


def estimated_rows(view: CatalogView, oid: int) -> float | None:
    """Return pg_class.reltuples of a table or an index; None if there are no statistics."""
    table = view.relation(oid) if (index := view.index(oid)) is None else index.table
    if not isinstance(table, TableDescriptor) or table.is_view or is_virtual(table):
        return None
    leaves = [each for each in view.catalog.with_partitions(table.table_id) if each.partition_key is None]
    known = [found.rows for found in map(view.execution.services.statistics.of, leaves) if found is not None]
    return float(sum(known)) if known else None


def estimated_bytes(view: CatalogView, table: TableDescriptor) -> int:
    """Return the size of a table's rows by its statistics; 0 without any."""
    known = view.execution.services.statistics.of(table)
    return 0 if known is None else round(known.rows * sum(column.width_bytes for column in known.columns))


def relation_blocks(view: CatalogView, oid: int) -> int | None:
    """Return pg_class.relpages of a table, by its statistics; None for other relations."""
    table = view.relation(oid)
    if not isinstance(table, TableDescriptor) or table.is_view or not table.database_id or table.partition_key is not None:
        return None
    return max(math.ceil(estimated_bytes(view, table) / BLOCK_BYTES), 1)
