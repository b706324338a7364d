"""Checks that the columns of keys and indexes have types whose values can be stored in order."""

from dsdb.sql.catalog.descriptors import IndexDescriptor, TableDescriptor
from dsdb.sql.errors import FeatureNotSupportedError, UndefinedObjectError
from dsdb.sql.types.sql_type import SqlType, TypeName


def check_key_types(table: TableDescriptor) -> None:
    """Check the columns of all keys of a table.  Raises UndefinedObjectError for JSON, FeatureNotSupportedError for JSONB and arrays."""
    for index in (table.primary, *table.indexes):
        for type_ in _key_types(table, index):
            check_key_type(type_)
            if type_.name is TypeName.JSON:
                raise UndefinedObjectError('data type json has no default operator class for access method "btree"')
            if type_.name is TypeName.JSONB:
                raise FeatureNotSupportedError(
                    "a key or an index cannot have a column of type jsonb", hint="Index one of its values, such as (doc->>'id')."
                )


def check_key_type(type_: SqlType) -> None:
    """Raise FeatureNotSupportedError for an array, which has no form in keys."""
    if type_.is_row:
        raise FeatureNotSupportedError(f"a key or an index cannot have a column of type {type_}", hint="Index its fields, such as ((c).f).")
    if type_.is_array:
        raise FeatureNotSupportedError(
            f"a key or an index cannot have a column of type {type_}",
            hint="Index one of its items, such as (a[1]), or give each item a row.",
        )


def _key_types(table: TableDescriptor, index: IndexDescriptor) -> list[SqlType]:
    types = {column.column_id: column.type for column in table.columns}
    types |= {expression.column_id: expression.type for expression in index.expressions}
    return [types[part.column_id] for part in index.columns]
