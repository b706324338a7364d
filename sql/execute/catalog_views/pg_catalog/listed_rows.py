"""Rows of the views that list relations by name: pg_tables, pg_indexes, pg_views, pg_stat_user_tables and the like."""

from collections.abc import Iterator

from dsdb.sql.catalog.descriptors import SequenceDescriptor, TableDescriptor
from dsdb.sql.catalog.object_ids import type_oid
from dsdb.sql.catalog.roles import Right
from dsdb.sql.catalog.virtual.system_tables import is_virtual
from dsdb.sql.execute.catalog_views.pg_catalog.definitions import index_definition
from dsdb.sql.execute.catalog_views.pg_catalog.relation_rows import Fields, Rows
from dsdb.sql.execute.catalog_views.pg_catalog.shown import Shown, Wanted, relation_oid
from dsdb.sql.execute.catalog_views.show_sequences import type_of_sequence


def _own(shown: Shown, wanted: Wanted, names: str) -> Iterator[TableDescriptor]:
    """Yield the tables and views that users have created."""
    yield from (table for table in shown.tables(wanted, "relid", names) if not is_virtual(table))


def table_rows(shown: Shown, wanted: Wanted) -> Rows:
    """Yield pg_tables."""
    for table in _own(shown, wanted, "tablename"):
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


def view_rows(shown: Shown, wanted: Wanted) -> Rows:
    """Yield pg_views."""
    for view in _own(shown, wanted, "viewname"):
        if view.is_view:
            yield _view(shown, view) | {"viewname": view.name, "viewowner": shown.owner(view)}


def materialized_view_rows(shown: Shown, wanted: Wanted) -> Rows:
    """Yield pg_matviews."""
    for view in _own(shown, wanted, "matviewname"):
        if view.is_materialized:
            own: Fields = {"matviewname": view.name, "matviewowner": shown.owner(view), "ispopulated": view.is_populated}
            yield _view(shown, view) | own | {"hasindexes": bool(shown.indexes_of(view))}


def _view(shown: Shown, view: TableDescriptor) -> Fields:
    return {"schemaname": shown.schema_name(view), "definition": f"{shown.display().query(view)};"}


def index_rows(shown: Shown, wanted: Wanted) -> Rows:
    """Yield pg_indexes."""
    for table in _own(shown, wanted, "tablename"):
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
    for found in shown.relations(wanted, "", "sequencename"):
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


def table_statistics_rows(shown: Shown, wanted: Wanted) -> Rows:
    """Yield pg_stat_user_tables and pg_stat_all_tables: the estimated number of rows, and when it was estimated."""
    for table in _own(shown, wanted, "relname"):
        if not table.is_view:
            known = shown.execution.services.statistics.of(table)
            yield {
                "relid": relation_oid(table),
                "schemaname": shown.schema_name(table),
                "relname": table.name,
                "n_live_tup": 0 if known is None else known.rows,
                "last_autoanalyze": None if known is None else known.made_us,
            }


def index_statistics_rows(shown: Shown, wanted: Wanted) -> Rows:
    """Yield pg_stat_user_indexes, without counts."""
    for table in _own(shown, wanted, "relname"):
        for found in shown.indexes_of(table):
            yield {
                "relid": relation_oid(table),
                "indexrelid": found.oid,
                "schemaname": shown.schema_name(table),
                "relname": table.name,
                "indexrelname": found.index.name,
            }
