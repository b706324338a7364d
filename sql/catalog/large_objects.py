"""The tables in which a database stores its large objects, and the tables of pg_catalog that show them.

    schema pg_large_objects        made with the first object, owned by root, and left out of all lists for users
      objects                      one row for each: its owner, and its access control list as three arrays
      pages                        its bytes, PAGE_BYTES to a row.  A missing or short page before the last one stands for zeros
      comments                     made with the first comment, so that only then pg_description must read rows

These are ordinary tables.  So transactions, backups, templates and reads of the past need to know nothing of large objects, and
their columns of REGROLE follow the roles into another cluster.

Not here: reading and writing them (`dsdb.sql.large_objects`).
"""

from collections.abc import Iterable, Mapping
from typing import NamedTuple

import msgspec

from dsdb.sql.catalog.code.member import Member
from dsdb.sql.catalog.code.routines import RoutineCall, RoutineDescriptor
from dsdb.sql.catalog.descriptors import (
    ColumnDescriptor,
    IndexColumn,
    IndexDescriptor,
    SchemaDescriptor,
    SequenceDescriptor,
    TableDescriptor,
)
from dsdb.sql.catalog.port import CatalogSnapshot
from dsdb.sql.catalog.references import ViewReference
from dsdb.sql.types.sql_type import BYTEA, INT, OID, REGROLE, TEXT, VOID, SqlType, array_of

SCHEMA = "pg_large_objects"
OBJECTS, PAGES, COMMENTS, OIDS = "objects", "pages", "comments", "oids"
PAGE_BYTES = 2_048
"""As in PostgreSQL, whose clients compute sizes from pg_largeobject."""
OID_FIRST, OID_MAX = 16_384, 2**32 - 1

ROUTINE = RoutineCall(
    RoutineDescriptor(
        routine_id=0, database_id=0, name=SCHEMA, arguments=(), result=VOID, language="sql", body="", is_security_definer=True
    ),
    (),
    VOID,
)
"""What the functions of large objects are to a statement: a volatile routine that runs further statements as root."""

_ROLES = array_of(REGROLE)
_COLUMNS: Mapping[str, Mapping[str, SqlType]] = {
    OBJECTS: {"oid": OID, "owner": REGROLE, "grantees": _ROLES, "letters": array_of(TEXT), "grantors": _ROLES},
    PAGES: {"oid": OID, "number": INT, "data": BYTEA},
    COMMENTS: {"oid": OID, "description": TEXT},
}


def new_table(name: str, table_id: int, schema: SchemaDescriptor) -> TableDescriptor:
    """Return one of the tables."""
    key = tuple(map(IndexColumn, (1, 2) if name == PAGES else (1,)))
    columns = [
        ColumnDescriptor(column_id=number, name=column, type=type_, nullable=type_.is_array)
        for number, (column, type_) in enumerate(_COLUMNS[name].items(), start=1)
    ]
    return TableDescriptor(
        table_id=table_id,
        database_id=schema.database_id,
        schema_id=schema.schema_id,
        name=name,
        version=1,
        columns=tuple(columns),
        primary=IndexDescriptor(index_id=1, name=f"{name}_pkey", columns=key),
        next_column_id=len(columns) + 1,
        next_index_id=2,
    )


def new_sequence(sequence_id: int, schema: SchemaDescriptor) -> SequenceDescriptor:
    """Return the sequence that proposes oids."""
    return SequenceDescriptor(
        sequence_id=sequence_id,
        database_id=schema.database_id,
        schema_id=schema.schema_id,
        name=OIDS,
        start=OID_FIRST,
        minimum=OID_FIRST,
        maximum=OID_MAX,
        is_cyclic=True,
    )


def stored_table(catalog: CatalogSnapshot, database_id: int, name: str) -> TableDescriptor | None:
    """Return one of the tables of a database; None if it has not been needed yet."""
    schema = catalog.schema(database_id, SCHEMA)
    return None if schema is None else catalog.table(schema.schema_id, name)


def users_own[ListedT: SchemaDescriptor | TableDescriptor | SequenceDescriptor | Member](
    catalog: CatalogSnapshot, database_id: int, listed: Iterable[ListedT]
) -> list[ListedT]:
    """Return some schemas or relations of a database, without those that store its large objects."""
    schema = catalog.schema(database_id, SCHEMA)
    return list(listed) if schema is None else [each for each in listed if each.schema_id != schema.schema_id]


class _CatalogView(NamedTuple):
    """A table of pg_catalog as a query of a stored one.  Its last output is `tableoid`."""

    stored: str
    query: str


_ITEM = "CASE WHEN g::oid = 0 THEN '' ELSE g::text END || '=' || l || '/' || b::text"
_LIST = f"ARRAY(SELECT {_ITEM} FROM unnest(grantees, letters, grantors) WITH ORDINALITY u (g, l, b, n) ORDER BY n)"
_SHOWN = {
    "pg_largeobject": _CatalogView(PAGES, "SELECT oid, number, data, 2613::oid FROM {}"),
    "pg_largeobject_metadata": _CatalogView(
        OBJECTS, f"SELECT oid, owner::oid, CASE WHEN letters IS NOT NULL THEN {_LIST} END, 2995::oid FROM {{}}"
    ),
    "pg_description": _CatalogView(
        COMMENTS,
        "SELECT *, tableoid FROM ONLY pg_catalog.pg_description UNION ALL SELECT oid, 2613::oid, 0, description, 2609::oid FROM {}",
    ),
}


def as_view(table: TableDescriptor, catalog: CatalogSnapshot, database_id: int) -> TableDescriptor | None:
    """Return a table of pg_catalog as a view, if it shows stored rows of large objects.  With ONLY, a query gets it without these."""
    shown = _SHOWN.get(table.name)
    if shown is None or (stored := stored_table(catalog, database_id, shown.stored)) is None:
        return None
    columns = tuple([(each.column_id, each.name) for each in stored.columns])
    reference = ViewReference(table_id=stored.table_id, schema=SCHEMA, name=stored.name, columns=columns)
    return msgspec.structs.replace(table, query=shown.query.format(f"{SCHEMA}.{stored.name}"), references=(reference,))
