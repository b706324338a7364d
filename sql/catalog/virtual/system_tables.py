"""The virtual tables of schema `system`, which show the state of the cluster.

    SELECT … FROM system.locks JOIN t ON …
                  └ descriptor from this module ▸ rows collected before DuckDB runs (`pg_catalog.system_rows`)

Invariants:
- They are read-only, exist in every database, and are not stored in the catalogue.

Not here: their columns (`system_definitions`), and the source of the rows (`ports.cluster.ClusterView`).
"""

import difflib

from dsdb.large_imports import deferrable_imports
from dsdb.sql.catalog.descriptors import ColumnDescriptor, IndexDescriptor, TableDescriptor
from dsdb.sql.catalog.postgres_versions import PostgresVersion
from dsdb.sql.catalog.virtual.information_schema import INFORMATION_SCHEMA, INFORMATION_TABLES, VIRTUAL_DATABASE_ID
from dsdb.sql.catalog.virtual.pg_catalog import (
    CATALOG_TABLES,
    FUNCTION_TABLES,
    NEWER_TABLES,
    PG_CATALOG,
    catalog_tables,
)
from dsdb.sql.catalog.virtual.system_definitions import SYSTEM_DEFINITIONS
from dsdb.sql.errors import InsufficientPrivilegeError, SqlError, UndefinedTableError, WrongObjectTypeError
from dsdb.sql.text.names import hint_of_like

with deferrable_imports():
    from dsdb.sql.catalog.absent import why_absent

SYSTEM_SCHEMA = "system"
VIRTUAL_SCHEMAS = (SYSTEM_SCHEMA, INFORMATION_SCHEMA, PG_CATALOG)


def _described(table_id: int, name: str) -> TableDescriptor:
    defined = enumerate(SYSTEM_DEFINITIONS[name].columns, start=1)
    columns = tuple(ColumnDescriptor(column_id=at, name=column.name, type=column.type) for at, column in defined)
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


SYSTEM_TABLES = {name: _described(number, name) for number, name in enumerate(SYSTEM_DEFINITIONS, start=1)}
"""By name."""


_TABLES = {SYSTEM_SCHEMA: SYSTEM_TABLES, INFORMATION_SCHEMA: INFORMATION_TABLES, PG_CATALOG: CATALOG_TABLES}
VIRTUAL_BY_OID = {table.table_id: table for tables in _TABLES.values() for table in tables.values() if table.name not in FUNCTION_TABLES}
_NEWER_BY_OID = VIRTUAL_BY_OID | {table.table_id: table for table in NEWER_TABLES.values() if table.name not in FUNCTION_TABLES}


def virtual_by_oid(postgres: PostgresVersion) -> dict[int, TableDescriptor]:
    """Return the virtual tables that a session sees."""
    return _NEWER_BY_OID if postgres.has_newer_catalog else VIRTUAL_BY_OID


def is_virtual(table: TableDescriptor) -> bool:
    """Whether a table is virtual."""
    return table.database_id == VIRTUAL_DATABASE_ID


def virtual_schema(table: TableDescriptor) -> str:
    """Return the schema of a virtual table; empty for a sequence that is read as a table.  It may be bound as a view."""
    named = ((schema, tables[table.name]) for schema, tables in (*_TABLES.items(), (PG_CATALOG, NEWER_TABLES)) if table.name in tables)
    return next((schema for schema, own in named if (own.table_id, own.columns) == (table.table_id, table.columns)), "")


def shows_catalog(table: TableDescriptor) -> bool:
    """Whether the rows of a virtual table are those of the catalogue, not of the cluster."""
    return virtual_schema(table) != SYSTEM_SCHEMA


def virtual_table(schema: str, name: str, postgres: PostgresVersion, *, position: int | None = None) -> TableDescriptor:
    """Find a virtual table by schema and name.  Raises UndefinedTableError."""
    if schema == SYSTEM_SCHEMA:
        return system_table(name, position=position)
    tables = catalog_tables(postgres) if schema == PG_CATALOG else _TABLES[schema]
    found = tables.get(name)
    if found is None:
        hint = why_absent(f"{schema}.{name}", "relations") or hint_of_like(name, tables)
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
