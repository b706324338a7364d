"""The order of the texts in a type that have the default collation."""

from msgspec.structs import replace

from dsdb.sql.types.collation import DEFAULT_OID, Collation, named
from dsdb.sql.types.sql_type import SqlType, TypeName


def with_default_order(type_: SqlType, order: Collation | None) -> SqlType:
    """Return the type in which all texts with the default collation have one form of that, also those in rows and JSONB."""
    if type_.element is not None:
        return replace(type_, element=with_default_order(type_.element, order))
    if type_.fields is not None:
        types = tuple([with_default_order(each, order) for each in type_.fields.types])
        return replace(type_, fields=replace(type_.fields, types=types))
    takes_default = type_.definition.entry.collation == DEFAULT_OID or type_.name is TypeName.JSONB
    return replace(type_, collation=order) if takes_default and named(type_.collation) is None else type_
