"""Finds the domains of a type, and gives columns the defaults of their domains.

A default that takes its values from a sequence is stored as `nextval('16390'::regclass)`.  In a column it becomes an `IdentityKind`.
"""

import msgspec

from dsdb.large_imports import deferrable_pattern
from dsdb.sql.catalog.code.domains import DomainDescriptor
from dsdb.sql.catalog.descriptors import ColumnDescriptor, IdentityKind, TableDescriptor
from dsdb.sql.catalog.object_ids import descriptor_id, object_oid
from dsdb.sql.catalog.port import CatalogSnapshot
from dsdb.sql.errors import UndefinedObjectError
from dsdb.sql.types.sql_type import SqlType

_NEXT_VALUE = deferrable_pattern(r"nextval\('(\d+)'::regclass\)")


def domains_of(type_: SqlType, catalog: CatalogSnapshot) -> list[DomainDescriptor]:
    """Return the domain that a type is, then those below it; [] for other types.  Raises UndefinedObjectError."""
    if type_.domain is None:
        return []
    found = catalog.member(type_.domain.type_id)
    if not isinstance(found, DomainDescriptor):
        raise UndefinedObjectError(f'type "{type_.domain.name}" does not exist')
    return [found, *domains_of(found.base, catalog)]


def next_value_text(sequence_id: int) -> str:
    """Return the stored text of a default that takes the values of a sequence."""
    return f"nextval('{object_oid(sequence_id)}'::regclass)"


def is_next_value_text(text: str) -> bool:
    """Tell whether a stored text is such a default."""
    return _NEXT_VALUE.fullmatch(text) is not None


def with_domain_default(column: ColumnDescriptor, catalog: CatalogSnapshot) -> ColumnDescriptor:
    """Return a column with the default of its domain, unless it has its own."""
    if column.type.domain is None or (column.default, column.identity, column.generated, column.conversion) != (None,) * 4:
        return column
    default = domains_of(column.type, catalog)[0].default
    if default is not None and (found := _NEXT_VALUE.fullmatch(default)):
        return msgspec.structs.replace(column, identity=IdentityKind(descriptor_id(int(found[1])), is_default=True))
    return msgspec.structs.replace(column, default=default)


def with_domain_defaults(table: TableDescriptor, catalog: CatalogSnapshot) -> TableDescriptor:
    """Do the same for all columns of a table."""
    if all(column.type.domain is None for column in table.columns):
        return table
    return msgspec.structs.replace(table, columns=tuple([with_domain_default(column, catalog) for column in table.columns]))
