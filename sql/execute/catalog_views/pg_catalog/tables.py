"""Fills the tables of schema `pg_catalog`, as far as a query asks.

    WHERE c.relname = 't'   ─▶  wanted {"relname": {"t"}}  ─▶  rows of relations with this name  ─▶  the columns that the query uses

Invariants:
- A table may give more rows than wanted, never fewer: the query still checks its conditions.
"""

from collections.abc import Awaitable, Callable, Collection, Iterator, Mapping, Sequence
from itertools import islice
from typing import TypeVar
from weakref import WeakKeyDictionary

from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.virtual.pg_catalog import TABLE_OID
from dsdb.sql.execute.catalog_views.pg_catalog import (
    activity_rows,
    comment_rows,
    dependency_rows,
    extension_rows,
    listed_rows,
    policy_rows,
    relation_rows,
    role_rows,
    routine_rows,
    search_rows,
    server_rows,
    session_rows,
    setting_rows,
    trigger_rows,
    type_rows,
)
from dsdb.sql.execute.catalog_views.pg_catalog.relation_rows import Fields, Rows
from dsdb.sql.execute.catalog_views.pg_catalog.shown import Shown, Wanted
from dsdb.sql.execute.context.services import Execution
from dsdb.sql.resources.slices import SLICE_ROWS_MAX, pause
from dsdb.sql.table.table_rows import Row
from dsdb.sql.types.sql_type import BOOL, SqlType
from dsdb.storage.datum import Datum

T = TypeVar("T")

_TABLES: Mapping[str, Callable[[Shown, Wanted], Rows]] = {
    "pg_aggregate": server_rows.aggregate_rows,
    "pg_am": server_rows.access_method_rows,
    "pg_attrdef": relation_rows.default_rows,
    "pg_attribute": relation_rows.attribute_rows,
    "pg_auth_members": role_rows.group_rows,
    "pg_authid": role_rows.identity_rows,
    "pg_available_extension_versions": extension_rows.available_extension_rows,
    "pg_available_extensions": extension_rows.available_extension_rows,
    "pg_cast": type_rows.cast_rows,
    "pg_range": type_rows.range_rows,
    "pg_class": relation_rows.class_rows,
    "pg_collation": server_rows.collation_rows,
    "pg_constraint": relation_rows.constraint_rows,
    "pg_cursors": session_rows.cursor_rows,
    "pg_database": server_rows.database_rows,
    "pg_default_acl": server_rows.default_acl_rows,
    "pg_description": comment_rows.description_rows,
    "pg_enum": type_rows.enum_rows,
    "pg_extension": extension_rows.extension_rows,
    "pg_get_keywords": server_rows.keyword_rows,
    "pg_group": role_rows.group_list_rows,
    "pg_index": relation_rows.index_rows,
    "pg_indexes": listed_rows.index_rows,
    "pg_init_privs": server_rows.initial_privilege_rows,
    "pg_language": routine_rows.language_rows,
    "pg_matviews": listed_rows.materialized_view_rows,
    "pg_namespace": server_rows.namespace_rows,
    "pg_opclass": type_rows.operator_class_rows,
    "pg_operator": server_rows.operator_rows,
    "pg_policies": policy_rows.listed_policy_rows,
    "pg_policy": policy_rows.policy_rows,
    "pg_prepared_statements": session_rows.prepared_statement_rows,
    "pg_proc": routine_rows.function_rows,
    "pg_rewrite": dependency_rows.rule_rows,
    "pg_roles": role_rows.role_rows,
    "pg_sequence": relation_rows.sequence_rows,
    "pg_db_role_setting": setting_rows.stored_setting_rows,
    "pg_settings": setting_rows.setting_rows,
    "pg_shadow": role_rows.shadow_rows,
    "pg_shdepend": dependency_rows.role_dependency_rows,
    "pg_shdescription": comment_rows.shared_description_rows,
    "pg_stat_all_indexes": listed_rows.index_statistics_rows,
    "pg_stat_all_tables": listed_rows.table_statistics_rows,
    "pg_stat_user_indexes": listed_rows.index_statistics_rows,
    "pg_stat_user_tables": listed_rows.table_statistics_rows,
    "pg_statio_all_tables": listed_rows.table_statistics_rows,
    "pg_statio_user_tables": listed_rows.table_statistics_rows,
    "pg_stats": listed_rows.column_statistics_rows,
    "pg_tables": listed_rows.table_rows,
    "pg_tablespace": server_rows.tablespace_rows,
    "pg_timezone_names": server_rows.time_zone_rows,
    "pg_trigger": trigger_rows.trigger_rows,
    "pg_ts_config": search_rows.configuration_rows,
    "pg_ts_config_map": search_rows.mapping_rows,
    "pg_ts_dict": search_rows.dictionary_rows,
    "pg_ts_parser": search_rows.parser_rows,
    "pg_ts_template": search_rows.template_rows,
    "pg_type": type_rows.type_rows,
    "pg_user": role_rows.user_rows,
    "pg_views": listed_rows.view_rows,
}
"""The tables whose rows follow from the catalogue and the session."""
_FETCHED_TABLES: Mapping[str, Callable[[Shown, Wanted], Awaitable[list[Fields]]]] = {
    "pg_locks": activity_rows.lock_rows,
    "pg_sequences": listed_rows.sequence_rows,
    "pg_stat_activity": activity_rows.activity_rows,
    "pg_stat_database": activity_rows.database_rows,
    "pg_stat_statements": activity_rows.statement_rows,
}
"""The tables whose rows need other nodes.  Tables in neither list are empty."""
_DEPENDENCIES = WeakKeyDictionary[Catalog, dict[int, list[Fields]]]()
"""The rows of pg_depend by database id, for as long as their version of the catalogue is in use."""
_VIEWS_FROM = 12_000
"""The least oid of a view.  Columns of views can be NULL, and most columns of tables cannot."""


async def catalog_rows(execution: Execution, table: TableDescriptor, positions: Sequence[int], wanted: Wanted) -> Sequence[Row]:
    """Return rows of a table with the columns at some positions.  Raises PortError."""
    shown = Shown(execution)
    if table.name in _FETCHED_TABLES:
        rows = iter(await _FETCHED_TABLES[table.name](shown, wanted))
    elif table.name == "pg_depend":
        rows = iter(await _dependencies(shown))
    else:
        rows = _TABLES.get(table.name, server_rows.no_rows)(shown, wanted)
    used = [table.columns[position] for position in positions]
    columns = [(column.name, table.table_id if column.name == TABLE_OID else _missing(table, column.type)) for column in used]
    # Each row costs more from here on, so rows that the query would drop are dropped now.
    for column in table.columns:
        if column.name in wanted and (column.type.is_integer or column.type.is_text):
            rows = _with_values(rows, column.name, wanted[column.name])
    return await _listed(_chosen(rows, columns))


async def _dependencies(shown: Shown) -> list[Fields]:
    """Return pg_depend, which has no cheap parts, and which pg_dump reads ten times."""
    known = _DEPENDENCIES.setdefault(shown.catalog, {})
    if shown.database.database_id not in known:
        known[shown.database.database_id] = await _listed(dependency_rows.dependency_rows(shown, {}))
    return known[shown.database.database_id]


async def _listed(rows: Iterator[T]) -> list[T]:
    """Make rows, and let other tasks run meanwhile."""
    found: list[T] = []
    while part := list(islice(rows, SLICE_ROWS_MAX)):
        found += part
        if len(part) == SLICE_ROWS_MAX:
            await pause(part)
    return found


def _with_values(rows: Rows, name: str, values: Collection[Datum]) -> Rows:
    return (row for row in rows if name not in row or row[name] in values)


def _chosen(rows: Rows, columns: Sequence[tuple[str, Datum]]) -> Iterator[Row]:
    for row in rows:
        yield tuple([row.get(name, missing) for name, missing in columns])


def _missing(table: TableDescriptor, type_: SqlType) -> Datum:
    """Return the value of a column that a row does not name.  In a view it is NULL, because 0 would claim a count that nobody keeps."""
    if table.table_id >= _VIEWS_FROM:
        return None
    return False if type_ == BOOL else 0 if type_.is_numeric else None
