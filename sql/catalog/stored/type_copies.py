"""Renews the copies of named types in a table's descriptor.  Each column has one, so that its readers can show its values."""

from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.code.named_types import id_of_type, with_each_type
from dsdb.sql.catalog.descriptors import TableDescriptor


def with_current_types(table: TableDescriptor, catalog: Catalog) -> TableDescriptor:
    """Return a table whose columns and index keys have the versions of their types that a catalogue has."""
    types = [*[column.type for column in table.columns], *[part.type for index in table.indexes for part in index.expressions]]
    types += [] if table.partition_key is None else [part.type for part in table.partition_key.expressions]
    return with_each_type(table, catalog.present_type) if any(map(id_of_type, types)) else table
