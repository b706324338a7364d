"""Rows of the views that list relations by name: pg_tables, pg_indexes, pg_views, pg_stats and the like."""

from collections.abc import Iterator, Sequence

import numpy as np

from dsdb.sql.catalog.descriptors import ColumnDescriptor, SequenceDescriptor, TableDescriptor
from dsdb.sql.catalog.object_ids import type_oid
from dsdb.sql.catalog.roles import Right
from dsdb.sql.catalog.row_layouts import layout_column
from dsdb.sql.catalog.virtual.system_tables import is_virtual
from dsdb.sql.ddl.objects.show_sequences import type_of_sequence
from dsdb.sql.pg_catalog.postgres.definitions import index_definition
from dsdb.sql.pg_catalog.postgres.relation_rows import Fields, Rows
from dsdb.sql.pg_catalog.postgres.shown import Shown, Wanted
from dsdb.sql.statistics.table import ColumnStatistics, TableStatistics, has_histogram
from dsdb.sql.types.sql_type import TEXT, array_of
from dsdb.sql.types.text_format import format_text
from dsdb.storage.datum import Datum


def _own(shown: Shown) -> Iterator[TableDescriptor]:
    """Yield the tables and views that users have created."""
    yield from (table for table in shown.tables() if not is_virtual(table))


def table_rows(shown: Shown) -> Rows:
    """Yield pg_tables."""
    for table in _own(shown):
        if table.query is None:
            yield {
                "schemaname": shown.schema_name(table),
                "tablename": table.name,
                "tableowner": shown.owner(table),
                "hasindexes": bool(shown.indexes_of(table)),
                "hasrules": False,
                "hastriggers": table.has_triggers,
                "rowsecurity": table.has_row_security,
            }


def view_rows(shown: Shown) -> Rows:
    """Yield pg_views."""
    for view in _own(shown):
        if view.is_view:
            yield _view(shown, view) | {"viewname": view.name, "viewowner": shown.owner(view)}


def materialized_view_rows(shown: Shown) -> Rows:
    """Yield pg_matviews."""
    for view in _own(shown):
        if view.is_materialized:
            own: Fields = {"matviewname": view.name, "matviewowner": shown.owner(view), "ispopulated": view.is_populated}
            yield _view(shown, view) | own | {"hasindexes": bool(shown.indexes_of(view))}


def _view(shown: Shown, view: TableDescriptor) -> Fields:
    return {"schemaname": shown.schema_name(view), "definition": f"{shown.display().query(view)};"}


def index_rows(shown: Shown) -> Rows:
    """Yield pg_indexes."""
    for table in _own(shown):
        for found in shown.indexes_of(table):
            yield {
                "schemaname": shown.schema_name(table),
                "tablename": table.name,
                "indexname": found.index.name,
                "indexdef": index_definition(shown, found, 0, is_pretty=False),
            }


async def sequence_rows(shown: Shown, wanted: Wanted) -> list[Fields]:
    """Return pg_sequences.  last_value is NULL before the first value, and for users without a right to read it.  Raises PortError."""
    rows: list[Fields] = []
    for found in shown.wanted_relations(wanted, "sequencename"):
        if isinstance(found, SequenceDescriptor):
            may_read = bool(shown.access.rights(found) & (Right.SELECT | Right.USAGE))
            last_value, is_called = await shown.execution.sequence_position(found) if may_read else (None, False)
            rows.append(
                {
                    "schemaname": shown.schema_name(found),
                    "sequencename": found.name,
                    "sequenceowner": shown.owner(found),
                    "data_type": type_oid(type_of_sequence(shown.catalog, found)),
                    "start_value": found.start,
                    "min_value": found.minimum,
                    "max_value": found.maximum,
                    "increment_by": found.increment,
                    "cycle": found.is_cyclic,
                    "cache_size": found.asked_cache,
                    "last_value": last_value if is_called else None,
                }
            )
    return rows


def column_statistics_rows(shown: Shown) -> Rows:
    """Yield pg_stats: what this node's planner knows of the columns that the user may read, unless their reads are audited."""
    for table in _own(shown):
        statistics = None if table.is_view or "read" in table.audited else shown.execution.services.statistics.of(table)
        for column in () if statistics is None else table.columns:
            known = statistics and statistics.column(column.column_id)
            if statistics and known and not column.hidden and shown.access.may_read(table, [column.column_id]):
                names: Fields = {"schemaname": shown.schema_name(table), "tablename": table.name, "attname": column.name}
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
