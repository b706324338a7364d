"""What the planner assumes about the size of each virtual table, and by which columns its rows are found cheaply.

Any column can be looked up by a hash index over all rows.  The rows of some tables each belong to a relation, and are kept by relation.
A column that names this relation, or one of its indexes or constraints, finds its rows without those of the other relations.

Invariants:
- Estimates are those of a database with some hundred tables, whatever it has.  So a plan stays valid while the catalogue grows.
- A table that is not listed here works too.

Not here: how rows are kept (`dsdb.sql.pg_catalog.row_cache`).
"""

from collections.abc import Mapping
from typing import NamedTuple

from dsdb.sql.catalog.descriptors import ColumnDescriptor, TableDescriptor
from dsdb.sql.types.sql_type import NAME, OID
from dsdb.storage.datum import Datum


class Layout(NamedTuple):
    """The rows of a virtual table.

    rows: their expected number.  holders: the columns that name the relation of a row, each with the rows that one value finds; None if
    the rows are not kept by relation.
    """

    rows: int
    holders: Mapping[str, int] | None = None


_LAYOUTS = {
    # Schema pg_catalog.
    "pg_attrdef": Layout(600, {"adrelid": 2}),
    "pg_attribute": Layout(5_000, {"attrelid": 8}),
    "pg_class": Layout(1_500, {"oid": 1, "relname": 1, "reltype": 1}),
    "pg_collation": Layout(800),
    "pg_constraint": Layout(900, {"oid": 1, "conrelid": 3}),
    "pg_depend": Layout(5_000, {"objid": 2}),
    "pg_description": Layout(600, {"objoid": 2}),
    "pg_index": Layout(600, {"indexrelid": 1, "indrelid": 2}),
    "pg_indexes": Layout(600, {"tablename": 2, "indexname": 1}),
    "pg_inherits": Layout(100, {"inhrelid": 1}),
    "pg_matviews": Layout(100, {"matviewname": 1}),
    "pg_namespace": Layout(8),
    "pg_operator": Layout(1_000),
    "pg_partitioned_table": Layout(10, {"partrelid": 1}),
    "pg_policies": Layout(100, {"tablename": 1}),
    "pg_policy": Layout(100, {"polrelid": 1}),
    "pg_proc": Layout(2_000),
    "pg_rewrite": Layout(100, {"ev_class": 1}),
    "pg_sequence": Layout(300, {"seqrelid": 1}),
    "pg_shdepend": Layout(600, {"objid": 1}),
    "pg_statistic": Layout(2_400, {"starelid": 8}),
    "pg_stats": Layout(2_400, {"tablename": 8}),
    "pg_tables": Layout(300, {"tablename": 1}),
    "pg_trigger": Layout(100, {"tgrelid": 1}),
    "pg_type": Layout(900, {"oid": 1, "typname": 1, "typrelid": 1}),
    "pg_views": Layout(100, {"viewname": 1}),
    # Schema information_schema.
    "check_constraints": Layout(300, {}),
    "column_privileges": Layout(9_000, {"table_name": 30}),
    "columns": Layout(5_000, {"table_name": 8}),
    "constraint_column_usage": Layout(900, {"constraint_name": 1}),
    "constraint_table_usage": Layout(900, {"constraint_name": 1}),
    "key_column_usage": Layout(900, {"table_name": 3, "constraint_name": 1}),
    "referential_constraints": Layout(300, {"constraint_name": 1}),
    "role_table_grants": Layout(2_000, {"table_name": 7}),
    "table_constraints": Layout(900, {"table_name": 3}),
    "table_privileges": Layout(2_000, {"table_name": 7}),
    "tables": Layout(500, {"table_name": 1}),
    "triggers": Layout(100, {"event_object_table": 1}),
    "views": Layout(100, {"table_name": 1}),
}
"""By name, which no two virtual tables share."""
_OPTIONAL = frozenset({"reltype", "typrelid"})
"""The holders that are 0 in some rows of each relation."""
_VALUES = 100
"""Distinct values of another column that names an object."""
_USUAL = Layout(100)
_OF_MANY_ROWS = ("namespace", "schemaname", "owner", "classid", "classoid", "tablespace", "collation", "relam", "lang", "atttypid")
"""Endings of columns that name an object which many rows share."""


def layout_of(table: TableDescriptor) -> Layout:
    """Return the layout of a virtual table."""
    return _LAYOUTS.get(table.name, _USUAL) if table.table_id > 0 else Layout(1)


def names_holder(layout: Layout, column: ColumnDescriptor, value: Datum) -> bool:
    """Tell whether a value of a column names the relation of the rows that have it."""
    return column.name in (layout.holders or ()) and not (value == 0 and column.name in _OPTIONAL)


def rows_of_value(layout: Layout, column: ColumnDescriptor) -> int | None:
    """Return how many rows have one value of a column that names an object; None for other columns, whose values are few."""
    if layout.holders is not None and column.name in layout.holders:
        return layout.holders[column.name]
    if column.name == "oid":
        return 1
    is_name = column.type in (OID, NAME) or column.name.endswith("name")
    return max(layout.rows // _VALUES, 1) if is_name and not column.name.endswith((*_OF_MANY_ROWS, "_schema", "_catalog")) else None
