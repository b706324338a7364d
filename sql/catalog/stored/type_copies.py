"""Renews the copies of enum types in a table's descriptor.  Each column has one, so that its readers can show the labels."""

from collections.abc import Mapping

import msgspec

from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.types.enum_labels import EnumLabels
from dsdb.sql.types.sql_type import SqlType

_replace = msgspec.structs.replace


def with_types(table: TableDescriptor, types: Mapping[int, EnumLabels]) -> TableDescriptor:
    """Return a table whose columns and index keys have these versions of some types, by id."""

    def renewed(type_: SqlType) -> SqlType:
        if type_.element is not None:
            return _replace(type_, element=renewed(type_.element))
        return type_ if type_.labels is None else _replace(type_, labels=types.get(type_.labels.type_id, type_.labels))

    columns = [_replace(column, type=renewed(column.type)) for column in table.columns]
    indexes = [
        _replace(index, expressions=tuple([_replace(part, type=renewed(part.type)) for part in index.expressions]))
        for index in table.indexes
    ]
    return _replace(table, columns=tuple(columns), indexes=tuple(indexes))
