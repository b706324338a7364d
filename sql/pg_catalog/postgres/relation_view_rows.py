"""Rows of the views that list relations by name: pg_tables, pg_views, pg_matviews, pg_indexes and pg_sequences."""

from collections.abc import Iterator

from msgspec.structs import replace

from dsdb.sql.bind.definitions.deparse.constraint_text import index_text, key_text
from dsdb.sql.catalog.descriptors import SequenceDescriptor, TableDescriptor
from dsdb.sql.catalog.object_ids import type_oid
from dsdb.sql.catalog.options.operator_classes import shown_method
from dsdb.sql.catalog.roles import Right
from dsdb.sql.catalog.virtual.system_tables import is_virtual
from dsdb.sql.ddl.sequences import type_of_sequence
from dsdb.sql.pg_catalog.catalog_view import CatalogView, Fields, Index, Rows, Wanted, full_name, short_name
from dsdb.sql.pg_catalog.row_cache import cached_display
from dsdb.sql.session.commands.sequences import sequence_position


def user_tables(view: CatalogView) -> Iterator[TableDescriptor]:
    """Yield the tables and views that users have created."""
    yield from (table for table in view.tables() if not is_virtual(table))


def table_rows(view: CatalogView) -> Rows:
    """Yield pg_tables."""
    for table in user_tables(view):
        if table.query is None:
            yield {
                "schemaname": view.schema_name(table),
                "tablename": table.name,
                "tableowner": view.owner(table),
                "tablespace": view.tablespace_name(table),
                "hasindexes": bool(view.indexes_of(table)),
                "hasrules": bool(table.rules),
                "hastriggers": table.has_triggers,
                "rowsecurity": table.has_row_security,
            }


def view_rows(view: CatalogView) -> Rows:
    """Yield pg_views."""
    for relation in user_tables(view):
        if relation.is_view:
            yield _view(view, relation) | {"viewname": relation.name, "viewowner": view.owner(relation)}


def materialized_view_rows(view: CatalogView) -> Rows:
    """Yield pg_matviews."""
    for relation in user_tables(view):
        if relation.is_materialized:
            own: Fields = {"matviewname": relation.name, "matviewowner": view.owner(relation), "ispopulated": relation.is_populated}
            yield (
                _view(view, relation) | own | {"hasindexes": bool(view.indexes_of(relation)), "tablespace": view.tablespace_name(relation)}
            )


def _view(view: CatalogView, relation: TableDescriptor) -> Fields:
    return {"schemaname": view.schema_name(relation), "definition": f"{view.display().query(relation)};"}


def index_rows(view: CatalogView) -> Rows:
    """Yield pg_indexes."""
    for table in user_tables(view):
        for found in view.indexes_of(table):
            yield {
                "schemaname": view.schema_name(table),
                "tablename": table.name,
                "indexname": found.index.name,
                "tablespace": view.tablespace_name(found.index),
                "indexdef": index_definition(view, found, 0, is_pretty=False),
            }


async def sequence_rows(view: CatalogView, wanted: Wanted) -> list[Fields]:
    """Return pg_sequences.  last_value is NULL before the first value, and for users without a right to read it.  Raises PortError."""
    rows: list[Fields] = []
    for found in view.wanted_relations(wanted, "sequencename"):
        if isinstance(found, SequenceDescriptor):
            may_read = bool(view.access.rights(found) & (Right.SELECT | Right.USAGE))
            last_value, is_called = await sequence_position(view.execution, found) if may_read else (None, False)
            rows.append(
                {
                    "schemaname": view.schema_name(found),
                    "sequencename": found.name,
                    "sequenceowner": view.owner(found),
                    "data_type": type_oid(type_of_sequence(view.catalog, found)),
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


def index_definition(view: CatalogView, found: Index, part: int, is_pretty: bool) -> str:
    """Return the statement that would create an index, or one part of its key if `part` is not 0."""
    index, table, display = found.index, found.table, cached_display(view, is_pretty=is_pretty)
    if part:
        keys = [*index.columns][part - 1 : part]
        expressions = {each.column_id: display.key(each.text, table) for each in index.expressions}
        return key_text(table, keys[0], expressions).removesuffix(" DESC") if keys else ""
    name = "ONLY " * (table.partition_key is not None) + (short_name if is_pretty else full_name)(view, table)
    return index_text(table, replace(index, buckets=0), f"{name} USING {shown_method(table, index)}", display)
