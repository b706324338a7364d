"""The types that belong to the catalogue itself: the domains of `information_schema`, and the row type of each relation.

Invariants:
- They exist for pg_type and regtype.  No value has one: that of a domain has its base, and a row of a virtual table is a `record`.
"""

from dsdb.sql.catalog.virtual.information_schema import INFORMATION_DOMAINS, INFORMATION_SCHEMA, INFORMATION_TABLES
from dsdb.sql.catalog.virtual.pg_catalog import (
    CATALOG_TABLES,
    FUNCTION_TABLES,
    NEWER_TABLES,
    PG_CATALOG,
)

_FIRST_OID = 14_000
_RELATIONS = [
    (schema, table)
    for schema, tables in ((INFORMATION_SCHEMA, INFORMATION_TABLES), (PG_CATALOG, CATALOG_TABLES | NEWER_TABLES))
    for table in tables.values()
    if table.name not in FUNCTION_TABLES
]
ROW_TYPES = {oid: table for oid, (_, table) in enumerate(_RELATIONS, start=_FIRST_OID)}
"""The relation of each row type, by the type's oid."""
ROW_TYPE_OIDS = {table.table_id: oid for oid, table in ROW_TYPES.items()}
"""By the id of the relation."""
OWN_TYPE_NAMES = {
    **{each.oid: (INFORMATION_SCHEMA, each.name) for each in INFORMATION_DOMAINS.values()},
    **{ROW_TYPE_OIDS[table.table_id]: (schema, table.name) for schema, table in _RELATIONS},
}
"""The schema and name of each of these types, by oid."""
OWN_TYPE_OIDS = {names: oid for oid, names in OWN_TYPE_NAMES.items()}
