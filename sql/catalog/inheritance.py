"""The parts that a table passes on to its children.  A child has copies of them, so it is read and written like any table."""

from collections.abc import Sequence

import msgspec

from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.descriptors import CheckDescriptor, ColumnDescriptor, TableDescriptor
from dsdb.sql.catalog.port import CatalogSnapshot
from dsdb.sql.catalog.postgres_versions import PostgresVersion


def parents_of(table: TableDescriptor, catalog: Catalog) -> list[TableDescriptor]:
    """Return the tables that a table inherits from directly, in order."""
    return list(filter(None, map(catalog.table_by_id, table.inherits_from)))


def inheritable_columns(*parents: TableDescriptor) -> dict[str, ColumnDescriptor]:
    """Return the columns that a child of some tables has, by name."""
    return {column.name: column for parent in parents for column in parent.columns if not column.hidden}


def inheritable_checks(*parents: TableDescriptor) -> dict[str, CheckDescriptor]:
    """Return the CHECK constraints that a child of some tables has, by name."""
    return {check.name: check for parent in parents for check in parent.checks if not check.is_no_inherit and check.not_null is None}


def with_parents(table: TableDescriptor, parents: Sequence[TableDescriptor]) -> TableDescriptor:
    """Return a table with just these parents.  The parts that none of them has become its own."""
    replace, columns, checks = msgspec.structs.replace, inheritable_columns(*parents), inheritable_checks(*parents)
    return replace(
        table,
        inherits_from=tuple([each.table_id for each in parents]),
        columns=tuple([replace(each, is_local=each.is_local or each.name not in columns) for each in table.columns]),
        checks=tuple([replace(each, is_local=each.is_local or each.name not in checks) for each in table.checks]),
    )


def with_root_identities(table: TableDescriptor, catalog: CatalogSnapshot, postgres: PostgresVersion) -> TableDescriptor:
    """Return a partition with the identity columns that it shares with its root.  They are not stored, so DETACH ends them."""
    if table.partition_of is None or not postgres.shares_identity:
        return table
    above = inheritable_columns(*catalog.ancestors(table.table_id)[-1:])
    shared = {name: each.identity for name, each in above.items() if each.identity and not each.identity.is_default}
    columns = [
        each if each.identity or each.default else msgspec.structs.replace(each, identity=shared.get(each.name)) for each in table.columns
    ]
    return msgspec.structs.replace(table, columns=tuple(columns)) if shared else table
