"""Lists the producers of the rows of schema `pg_catalog`.

A producer of `_TABLES` yields the rows of the objects that a `CatalogView` lists, and `row_cache` caches them.  If its table is cached by
relation (`dsdb.sql.catalog.virtual.indexes`), it yields rows that belong to no relation only if `CatalogView.lists_non_relations`.

Invariants:
- A producer of `_FETCHED_TABLES` may give more rows than are wanted, never fewer.
"""

from collections.abc import Awaitable, Callable, Collection, Iterable, Iterator, Mapping, Sequence
from functools import cache, partial

from dsdb.sql.catalog.descriptors import ColumnDescriptor, TableDescriptor
from dsdb.sql.catalog.virtual.pg_catalog import CATALOG_TABLES, NEWER_TABLES, TABLE_OID
from dsdb.sql.pg_catalog.catalog_view import CatalogView, Fields, Rows, Wanted
from dsdb.sql.pg_catalog.postgres import (
    activity_rows,
    comment_rows,
    counter_rows,
    dependency_rows,
    operator_rows,
    publication_rows,
    relation_rows,
    relation_view_rows,
    role_rows,
    routine_rows,
    search_rows,
    server_rows,
    session_rows,
    statistics_rows,
    subscription_rows,
    trigger_rows,
    type_rows,
)
from dsdb.sql.pg_catalog.postgres.partition_rows import inheritance_rows, partitioned_table_rows
from dsdb.sql.pg_catalog.postgres.statistics_object_rows import statistics_object_rows
from dsdb.sql.pg_catalog.postgres.statistics_rows import relation_blocks
from dsdb.sql.table.table_rows import Row
from dsdb.sql.types.sql_type import BOOL, INTERNAL_CHAR, SqlType
from dsdb.storage.datum import Datum

_TABLES: Mapping[str, Callable[[CatalogView], Rows]] = {
    "pg_aggregate": operator_rows.aggregate_rows,
    "pg_am": server_rows.access_method_rows,
    "pg_amop": operator_rows.member_rows,
    "pg_attrdef": relation_rows.default_rows,
    "pg_attribute": relation_rows.attribute_rows,
    "pg_auth_members": role_rows.group_rows,
    "pg_authid": role_rows.identity_rows,
    "pg_available_extension_versions": server_rows.available_extension_rows,
    "pg_available_extensions": server_rows.available_extension_rows,
    "pg_cast": type_rows.cast_rows,
    "pg_range": type_rows.range_rows,
    "pg_class": relation_rows.class_rows,
    "pg_collation": server_rows.collation_rows,
    "pg_config": server_rows.build_rows,
    "pg_constraint": relation_rows.constraint_rows,
    "pg_cursors": session_rows.cursor_rows,
    "pg_database": server_rows.database_rows,
    "pg_default_acl": server_rows.default_acl_rows,
    "pg_depend": dependency_rows.dependency_rows,
    "pg_description": comment_rows.description_rows,
    "pg_enum": type_rows.enum_rows,
    "pg_extension": server_rows.extension_rows,
    "pg_get_keywords": server_rows.keyword_rows,
    "pg_group": role_rows.group_list_rows,
    "pg_index": relation_rows.index_rows,
    "pg_indexes": relation_view_rows.index_rows,
    "pg_inherits": inheritance_rows,
    "pg_init_privs": server_rows.initial_privilege_rows,
    "pg_language": routine_rows.language_rows,
    "pg_matviews": relation_view_rows.materialized_view_rows,
    "pg_namespace": server_rows.namespace_rows,
    "pg_opclass": operator_rows.operator_class_rows,
    "pg_operator": operator_rows.operator_rows,
    "pg_opfamily": operator_rows.family_rows,
    "pg_partitioned_table": partitioned_table_rows,
    "pg_policies": role_rows.listed_policy_rows,
    "pg_policy": role_rows.policy_rows,
    "pg_prepared_statements": session_rows.prepared_statement_rows,
    "pg_proc": routine_rows.function_rows,
    "pg_publication": publication_rows.publication_rows,
    "pg_publication_namespace": publication_rows.listed_schema_rows,
    "pg_publication_rel": publication_rows.listed_table_rows,
    "pg_publication_tables": publication_rows.published_table_rows,
    "pg_rewrite": dependency_rows.rule_rows,
    "pg_roles": role_rows.role_rows,
    "pg_rules": dependency_rows.rule_view_rows,
    "pg_sequence": relation_rows.sequence_rows,
    "pg_db_role_setting": session_rows.stored_setting_rows,
    "pg_settings": session_rows.setting_rows,
    "pg_shadow": role_rows.shadow_rows,
    "pg_shdepend": dependency_rows.role_dependency_rows,
    "pg_shdescription": comment_rows.shared_description_rows,
    "pg_statistic": statistics_rows.statistic_rows,
    "pg_statistic_ext": statistics_object_rows,
    "pg_stats": statistics_rows.column_statistics_rows,
    "pg_tables": relation_view_rows.table_rows,
    "pg_tablespace": server_rows.tablespace_rows,
    "pg_timezone_abbrevs": server_rows.zone_abbreviation_rows,
    "pg_trigger": trigger_rows.trigger_rows,
    "pg_ts_config": search_rows.configuration_rows,
    "pg_ts_config_map": search_rows.mapping_rows,
    "pg_ts_dict": search_rows.dictionary_rows,
    "pg_ts_parser": search_rows.parser_rows,
    "pg_ts_template": search_rows.template_rows,
    "pg_type": type_rows.type_rows,
    "pg_user": role_rows.user_rows,
    "pg_views": relation_view_rows.view_rows,
}
"""The tables whose rows follow from the catalogue and the session."""
_FETCHED_TABLES: Mapping[str, Callable[[CatalogView, Wanted], Awaitable[list[Fields]]]] = {
    "pg_locks": activity_rows.lock_rows,
    "pg_replication_slots": publication_rows.slot_rows,
    "pg_sequences": relation_view_rows.sequence_rows,
    "pg_stat_activity": activity_rows.activity_rows,
    "pg_stat_gssapi": activity_rows.kerberos_rows,
    "pg_stat_replication": publication_rows.sender_rows,
    "pg_stat_ssl": activity_rows.encryption_rows,
    "pg_stat_statements": activity_rows.statement_rows,
    "pg_stat_statements_info": activity_rows.statement_info_rows,
    "pg_timezone_names": server_rows.time_zone_rows,
    **counter_rows.COUNTER_VIEWS,
    **subscription_rows.SUBSCRIPTION_VIEWS,
}
"""The tables whose rows need other nodes or files.  Tables in neither list are empty."""
_LIVE_COLUMNS: Mapping[str, Mapping[str, Callable[[CatalogView, int], Datum]]] = {
    "pg_class": {"reltuples": statistics_rows.estimated_rows, "relpages": relation_blocks}
}
"""The volatile columns of cached rows.  Each function gets the oid of a row, and returns None to leave the cached value."""
_DEFAULTS: Mapping[tuple[str, SqlType], Datum] = {("conenforced", BOOL): True, ("substream", INTERNAL_CHAR): "f"}
"""The values of columns that a row does not name, unless they are 0, false or NULL."""
_VIEWS_FROM = 12_000
"""The least oid of a view.  Columns of views can be NULL, and most columns of tables cannot."""


def is_fetched(table: TableDescriptor) -> bool:
    """Tell whether the rows of a table need other nodes or files."""
    return table.name in _FETCHED_TABLES


async def fetched_rows(view: CatalogView, table: TableDescriptor, wanted: Wanted) -> list[Row]:
    """Return the rows of such a table.  Raises PortError."""
    return list(_as_rows(table, await _FETCHED_TABLES[table.name](view, wanted)))


def catalog_rows(table: TableDescriptor) -> Callable[[CatalogView], Iterator[Row]]:
    """Return the function that makes the rows of any other table."""
    return partial(_produced, table)


def with_live_columns(view: CatalogView, table: TableDescriptor, rows: Sequence[Row], wanted: Collection[int]) -> Sequence[Row]:
    """Return cached rows with the present values in the columns at some positions."""
    for name, value_of in _LIVE_COLUMNS[table.name].items() if table.name in _LIVE_COLUMNS else ():
        names: Sequence[str] = _columns(table.name, table.version)[0]
        if (at := names.index(name)) in wanted:
            values = [value_of(view, oid) if isinstance(oid := row[names.index("oid")], int) else None for row in rows]
            rows = [row if value is None else (*row[:at], value, *row[at + 1 :]) for row, value in zip(rows, values)]
    return rows


def _produced(table: TableDescriptor, view: CatalogView) -> Iterator[Row]:
    return _as_rows(table, _TABLES[table.name](view) if table.name in _TABLES else ())


def _as_rows(table: TableDescriptor, rows: Iterable[Fields]) -> Iterator[Row]:
    names, missing = _columns(table.name, table.version)
    return (tuple(map(row.get, names, missing)) for row in rows)


@cache
def _columns(name: str, version: int) -> tuple[tuple[str, ...], Row]:
    """Return the names of a table's columns, and their values in a row that does not name them."""
    table = NEWER_TABLES[name] if NEWER_TABLES[name].version == version else CATALOG_TABLES[name]
    missing = [table.table_id if column.name == TABLE_OID else _missing(table, column) for column in table.columns]
    return tuple([column.name for column in table.columns]), tuple(missing)


def _missing(table: TableDescriptor, column: ColumnDescriptor) -> Datum:
    """Return the value of a column that a row does not name.  In a view it is NULL, because 0 would claim a count that nobody keeps."""
    type_ = column.type
    if (column.name, type_) in _DEFAULTS:
        return _DEFAULTS[column.name, type_]
    if table.table_id >= _VIEWS_FROM:
        return None
    return False if type_ == BOOL else 0.0 if type_.is_float else 0 if type_.is_numeric else None
