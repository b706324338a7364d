"""The virtual tables of schema `system`, which show the state of the cluster.

    SELECT … FROM system.locks JOIN t ON …
                  └ descriptor from this module ▸ rows collected before the engine runs (`pg_catalog.system_rows`)

Invariants:
- They are read-only, exist in every database, and are not stored in the catalogue.
- A column keeps its name, type and position in all later versions; new columns come last.

Not here: the source of the rows (`ports.cluster.ClusterView`).
"""

import difflib

from dsdb.sql.catalog.absent import why_absent
from dsdb.sql.catalog.descriptors import ColumnDescriptor, IndexDescriptor, TableDescriptor
from dsdb.sql.catalog.virtual.information_schema import INFORMATION_SCHEMA, INFORMATION_TABLES, VIRTUAL_DATABASE_ID
from dsdb.sql.catalog.virtual.pg_catalog import CATALOG_TABLES, FUNCTION_TABLES, PG_CATALOG
from dsdb.sql.errors import InsufficientPrivilegeError, SqlError, UndefinedTableError, WrongObjectTypeError
from dsdb.sql.text.names import hint_of_like
from dsdb.sql.types.builtin.pg_lsn import PG_LSN
from dsdb.sql.types.sql_type import BIGINT, BOOL, DOUBLE, TEXT, TIMESTAMPTZ, SqlType
from dsdb.timeline import PARTS

SYSTEM_SCHEMA = "system"
VIRTUAL_SCHEMAS = (SYSTEM_SCHEMA, INFORMATION_SCHEMA, PG_CATALOG)

RANGE_NOTE_COLUMNS = (("group_id", BIGINT), ("cpu_percent", DOUBLE), ("why_not_split", TEXT))
STATISTICS_COLUMNS = (
    ("column_name", TEXT),
    ("row_count", BIGINT),
    ("distinct_count", BIGINT),
    ("null_share", DOUBLE),
    ("average_bytes", DOUBLE),
    ("least", TEXT),
    ("greatest", TEXT),
    ("most_common", TEXT),
    ("made_at", TIMESTAMPTZ),
)
"""Columns of SHOW STATISTICS."""
TIME_COLUMNS = (
    *[(f"{part}_ms", DOUBLE) for part in PARTS],
    *(("round_trips", BIGINT), ("lock_type", TEXT)),
    *(("blocker_pid", BIGINT), ("blocker_user", TEXT), ("blocker_application", TEXT), ("blocker_statement", TEXT)),
)
"""The division of a statement's time, and the holder of a lock for which it has waited longest."""

_COLUMNS: dict[str, tuple[tuple[str, SqlType], ...]] = {
    "audit": (
        ("node_id", BIGINT),
        ("happened_at", TIMESTAMPTZ),
        ("user_name", TEXT),
        ("database_name", TEXT),
        ("host", TEXT),
        ("kind", TEXT),
        ("what", TEXT),
        ("outcome", TEXT),
    ),
    "events": (
        ("event_id", BIGINT),
        ("happened_at", TIMESTAMPTZ),
        ("kind", TEXT),
        ("range_id", BIGINT),
        ("what", TEXT),
        ("is_done", BOOL),
    ),
    "jobs": (
        ("kind", TEXT),
        ("range_id", BIGINT),
        ("node_id", BIGINT),
        ("what", TEXT),
        ("started_at", TIMESTAMPTZ),
        ("left_to_do", BIGINT),
        ("unit", TEXT),
        ("job_id", BIGINT),
        ("state", TEXT),
        ("done", BIGINT),
        ("why", TEXT),
        ("ended_at", TIMESTAMPTZ),
    ),
    "leases": (
        ("range_id", BIGINT),
        ("database_name", TEXT),
        ("table_name", TEXT),
        ("node_id", BIGINT),
        ("start_key", TEXT),
        ("end_key", TEXT),
        ("requests_per_s", DOUBLE),
    ),
    "locks": (
        ("range_id", BIGINT),
        ("database_name", TEXT),
        ("table_name", TEXT),
        ("key", TEXT),
        ("holder", TEXT),
        ("holder_node", BIGINT),
        ("held_since", TIMESTAMPTZ),
        ("waiters", BIGINT),
        ("strength", TEXT),
    ),
    "migrations": (
        *(("database", TEXT), ("leader", TEXT), ("topic", TEXT), ("may_switch", TEXT)),
        *(("finding", TEXT), ("next_step", TEXT), ("checked_at", TIMESTAMPTZ)),
    ),
    "node_history": (
        *(("node_id", BIGINT), ("ended_at", TIMESTAMPTZ), ("seconds", DOUBLE)),
        *(("statements", BIGINT), ("latencies", TEXT), ("conflicts", BIGINT), ("restarts", BIGINT)),
        *(("processor_s", DOUBLE), ("memory_bytes", BIGINT), ("disk_bytes", BIGINT), ("free_bytes", BIGINT)),
    ),
    "nodes": (
        ("node_id", BIGINT),
        ("address", TEXT),
        ("is_live", BOOL),
        ("ranges", BIGINT),
        ("leases", BIGINT),
        ("locality", TEXT),
        ("state", TEXT),
        ("behind", BIGINT),
        ("version", BIGINT),
    ),
    "placements": (
        *(("database_name", TEXT), ("kind", TEXT), ("name", TEXT)),
        *(("replicas", BIGINT), ("constraints", TEXT), ("lease_preference", TEXT), ("statement", TEXT)),
    ),
    "ranges": (
        ("range_id", BIGINT),
        ("database_name", TEXT),
        ("table_name", TEXT),
        ("start_key", TEXT),
        ("end_key", TEXT),
        ("leaseholder", BIGINT),
        ("replicas", TEXT),
        ("quarantined", TEXT),
        ("bytes", BIGINT),
        ("requests_per_s", DOUBLE),
        ("blocks", BIGINT),
        *RANGE_NOTE_COLUMNS,
    ),
    "range_settings": (
        ("database_name", TEXT),
        ("table_name", TEXT),
        ("max_bytes", BIGINT),
        ("load_requests", BIGINT),
        ("load_bytes", BIGINT),
        ("replicas", BIGINT),
        ("constraints", TEXT),
        ("lease_preference", TEXT),
        ("schema_name", TEXT),
    ),
    "region_survival": (("database_name", TEXT), ("region", TEXT), ("survives", BOOL), ("ranges_lost", BIGINT), ("why_not", TEXT)),
    "sessions": (
        ("pid", BIGINT),
        ("node_id", BIGINT),
        ("session_id", BIGINT),
        ("user_name", TEXT),
        ("database_name", TEXT),
        ("application_name", TEXT),
        ("opened_at", TIMESTAMPTZ),
        ("state", TEXT),
        ("state_since", TIMESTAMPTZ),
        ("statement", TEXT),
        *TIME_COLUMNS,
    ),
    "settings": (("name", TEXT), ("value", TEXT), ("description", TEXT), ("scope", TEXT), ("default_value", TEXT)),
    "slow_statements": (
        ("node_id", BIGINT),
        ("user_name", TEXT),
        ("database_name", TEXT),
        ("statement", TEXT),
        ("parameters", TEXT),
        ("runs", BIGINT),
        ("worst_ms", DOUBLE),
        ("mean_ms", DOUBLE),
        ("last_at", TIMESTAMPTZ),
        *TIME_COLUMNS,
    ),
    "statement_statistics": (
        ("node_id", BIGINT),
        ("user_name", TEXT),
        ("database_name", TEXT),
        ("statement", TEXT),
        ("runs", BIGINT),
        ("errors", BIGINT),
        ("total_ms", DOUBLE),
        ("mean_ms", DOUBLE),
        ("worst_ms", DOUBLE),
        ("last_at", TIMESTAMPTZ),
        ("example", TEXT),
        ("parameters", TEXT),
    ),
    "stores": (
        ("store_id", BIGINT),
        ("node_id", BIGINT),
        ("liveness", TEXT),
        ("silence_s", DOUBLE),
        ("replicas", BIGINT),
        ("leases", BIGINT),
        ("used_bytes", BIGINT),
        ("capacity_bytes", BIGINT),
        ("requests_per_s", DOUBLE),
        ("waits_for", TEXT),
        ("broken_links", TEXT),
    ),
    "subscriptions": (
        *(("name", TEXT), ("database", TEXT), ("state", TEXT), ("error", TEXT)),
        *(("copied_rows", BIGINT), ("tables", BIGINT), ("copied_tables", BIGINT)),
        *(("applied_lsn", PG_LSN), ("lag_bytes", BIGINT), ("lag_seconds", DOUBLE)),
    ),
    "table_ranges": (
        *(("database_name", TEXT), ("schema_name", TEXT), ("table_name", TEXT)),
        *(("ranges", BIGINT), ("shared_ranges", BIGINT), ("bytes", BIGINT)),
    ),
    "table_statistics": (("database_name", TEXT), ("table_name", TEXT), *STATISTICS_COLUMNS),
    "transactions": (
        ("node_id", BIGINT),
        ("session_id", BIGINT),
        ("attempt", TEXT),
        ("started_at", TIMESTAMPTZ),
        ("state", TEXT),
        ("statement", TEXT),
        ("read_timestamp", TIMESTAMPTZ),
        ("writes", BIGINT),
        ("bytes", BIGINT),
        ("pid", BIGINT),
    ),
}


def _described(table_id: int, name: str) -> TableDescriptor:
    columns = tuple(ColumnDescriptor(column_id=at, name=column, type=type_) for at, (column, type_) in enumerate(_COLUMNS[name], start=1))
    return TableDescriptor(
        table_id=table_id,
        database_id=VIRTUAL_DATABASE_ID,
        name=name,
        version=1,
        columns=columns,
        primary=IndexDescriptor(index_id=1, name=f"{name}_pkey", columns=()),
        next_column_id=len(columns) + 1,
        next_index_id=2,
    )


SYSTEM_TABLES = {name: _described(number, name) for number, name in enumerate(sorted(_COLUMNS), start=1)}
"""By name."""


_TABLES = {SYSTEM_SCHEMA: SYSTEM_TABLES, INFORMATION_SCHEMA: INFORMATION_TABLES, PG_CATALOG: CATALOG_TABLES}
VIRTUAL_BY_OID = {table.table_id: table for tables in _TABLES.values() for table in tables.values() if table.name not in FUNCTION_TABLES}


def is_virtual(table: TableDescriptor) -> bool:
    """Whether a table is virtual."""
    return table.database_id == VIRTUAL_DATABASE_ID


def virtual_schema(table: TableDescriptor) -> str:
    """Return the schema of a virtual table; empty for a sequence that is read as a table.  It may be bound as a view."""
    named = ((schema, tables[table.name]) for schema, tables in _TABLES.items() if table.name in tables)
    return next((schema for schema, own in named if (own.table_id, own.columns) == (table.table_id, table.columns)), "")


def shows_catalog(table: TableDescriptor) -> bool:
    """Whether the rows of a virtual table are those of the catalogue, not of the cluster."""
    return virtual_schema(table) != SYSTEM_SCHEMA


def virtual_table(schema: str, name: str, *, position: int | None = None) -> TableDescriptor:
    """Find a virtual table by schema and name.  Raises UndefinedTableError."""
    if schema == SYSTEM_SCHEMA:
        return system_table(name, position=position)
    found = _TABLES[schema].get(name)
    if found is None:
        hint = why_absent(f"{schema}.{name}", "relations") or hint_of_like(name, _TABLES[schema])
        raise UndefinedTableError(f'relation "{schema}.{name}" does not exist', hint=hint, position=position)
    return found


def system_table(name: str, *, position: int | None = None) -> TableDescriptor:
    """Find a virtual table by name.  Raises UndefinedTableError."""
    found = SYSTEM_TABLES.get(name)
    if found is None:
        close = difflib.get_close_matches(name, SYSTEM_TABLES, 1)
        hint = f'did you mean "{SYSTEM_SCHEMA}.{close[0]}"?' if close else f"The tables there are {', '.join(SYSTEM_TABLES)}."
        raise UndefinedTableError(f'relation "{SYSTEM_SCHEMA}.{name}" does not exist', hint=hint, position=position)
    return found


def read_only_error(schema: str, name: str) -> SqlError:
    """Return the error for a statement that would change the schema or one of its tables."""
    if name in _TABLES[schema]:
        return WrongObjectTypeError(f'"{schema}.{name}" is a virtual table: it can only be read')
    message = f'schema "{schema}" has virtual tables only: nothing can be made or changed in it'
    return InsufficientPrivilegeError(message, hint='Use schema "public".')
