"""Refuses what needs stored values of a virtual generated column, as PostgreSQL does."""

from dsdb.sql.bind.definitions.used_columns import columns_in, uses_column
from dsdb.sql.catalog.code.named_types import id_of_type
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.errors import FeatureNotSupportedError

_HINT = "Make the column STORED."


def check_virtual_columns(table: TableDescriptor) -> None:
    """Check a new version of a table.  Raises FeatureNotSupportedError."""
    for column in [each for each in table.columns if each.is_virtual]:
        if id_of_type(column.type):
            kind = "domain" if column.type.domain else "user-defined"
            raise FeatureNotSupportedError(f'virtual generated column "{column.name}" cannot have a {kind} type', hint=_HINT)
        if any(column.column_id in key.columns for key in table.foreign_keys):
            raise FeatureNotSupportedError("foreign key constraints on virtual generated columns are not supported", hint=_HINT)
        for index in (table.primary, *table.indexes):
            texts = [index.predicate or "true", *[key.text for key in index.expressions]]
            reads_row = any(table.column(name) is None for text in texts for name in columns_in(text))
            if reads_row or uses_column(table, index, column.column_id):
                kind = "primary keys" if index is table.declared_key else "unique constraints" if index.is_constraint else "indexes"
                raise FeatureNotSupportedError(f"{kind} on virtual generated columns are not supported", hint=_HINT)
