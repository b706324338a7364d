"""Checks that the columns of keys and indexes have types whose values can be stored in order."""

from dsdb.sql.catalog.code.named_types import types_within
from dsdb.sql.catalog.descriptors import IndexDescriptor, TableDescriptor
from dsdb.sql.catalog.options.vector_indexes import check_vector_index, finds_nearest
from dsdb.sql.errors import FeatureNotSupportedError, UndefinedObjectError
from dsdb.sql.types.sql_type import SqlType


def check_key_types(table: TableDescriptor) -> None:
    """Check the columns of all keys of a table.  Raises UndefinedObjectError for JSON, FeatureNotSupportedError for others."""
    for index in (table.primary, *table.indexes):
        if finds_nearest(index):
            check_vector_index(table, index)
        for type_ in () if index.method else _key_types(table, index):
            check_comparable(type_)


def check_comparable(whole: SqlType) -> None:
    """Check that the values of a type can be compared by their keys.  Raises as `check_key_types` does."""
    for type_ in types_within(whole):
        check_key_type(type_)
        if not type_.definition.has_equality:
            raise UndefinedObjectError(f'data type {type_} has no default operator class for access method "btree"')
        if type_.definition.key_hint is not None:
            raise _no_key(type_)


def check_key_type(type_: SqlType) -> None:
    """Raise FeatureNotSupportedError for a row of no named type, which has no form in keys."""
    if (item := type_.element or type_).is_row and not item.row_type_id:
        raise _no_key(type_)


def _no_key(type_: SqlType) -> FeatureNotSupportedError:
    return FeatureNotSupportedError(f"a key or an index cannot have a column of type {type_}", hint=type_.definition.key_hint)


def _key_types(table: TableDescriptor, index: IndexDescriptor) -> list[SqlType]:
    types = {column.column_id: column.type for column in table.columns}
    types |= {expression.column_id: expression.type for expression in index.expressions}
    return [types[part.column_id] for part in index.columns]
