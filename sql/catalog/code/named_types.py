"""Finds and replaces the types in any descriptor.  Descriptors have copies of the types that users have named."""

from collections.abc import Callable, Iterator
from typing import Any

import msgspec

from dsdb.sql.types.enum_labels import EnumLabels
from dsdb.sql.types.sql_type import DomainName, RangeName, RowFields, SqlType, array_of, row_of


def named_type(type_: SqlType) -> DomainName | EnumLabels | RangeName | RowFields | None:
    """Return the id, name and schema of the user's type or the table that names a type or its items; None if it is built in."""
    if type_.domain is None and type_.element is not None:
        return named_type(type_.element)
    return type_.domain or type_.labels or (type_.ranges.own if type_.ranges else type_.fields if type_.row_type_id else None)


def id_of_type(type_: SqlType) -> int:
    """Return the id of `named_type`; 0 for a built-in type."""
    found = named_type(type_)
    return 0 if found is None else found.type_id


def types_within(type_: SqlType) -> Iterator[SqlType]:
    """Yield a type, and those of its items and fields at any depth."""
    yield type_
    for part in (type_.element,) if type_.element is not None else () if type_.fields is None else type_.fields.types:
        yield from types_within(part)


def without_domains(type_: SqlType) -> SqlType:
    """Return a type with base types in place of its domains, also within it."""
    if type_.element is not None:
        return array_of(without_domains(type_.element))
    if type_.fields is not None and (types := tuple(map(without_domains, type_.fields.types))) != type_.fields.types:
        return row_of(type_.fields.names, types)
    return type_.base


def contains_type(type_: SqlType, row_type_id: int) -> bool:
    """Tell whether values of a type are, or contain, rows of a composite type or a table."""
    return any(each.row_type_id == row_type_id for each in types_within(type_))


def named_types_of(value: object) -> Iterator[SqlType]:
    """Yield the named types, and arrays of them, in a descriptor or a part of one, but not those that these consist of."""
    pending = [value]
    while pending:
        if isinstance(part := pending.pop(), SqlType) and id_of_type(part):
            yield part
        elif isinstance(part, tuple):
            pending += part[::-1]
        elif isinstance(part, msgspec.Struct):
            pending += msgspec.structs.astuple(part)[::-1]


def type_ids_of(value: object) -> Iterator[int]:
    """Yield the ids of `named_types_of`."""
    return map(id_of_type, named_types_of(value))


def with_each_type[T](value: T, changed: Callable[[SqlType], SqlType]) -> T:
    """Return a descriptor, or a part of one, with each outermost type replaced.  If all stay equal, return the same object."""
    new: Any = value
    if isinstance(value, SqlType):
        new = changed(value)
    elif type(value) is tuple:
        new = tuple([with_each_type(part, changed) for part in new])
    elif isinstance(value, msgspec.Struct):
        parts = {name: getattr(value, name) for name in value.__struct_fields__}
        news = {name: found for name, part in parts.items() if (found := with_each_type(part, changed)) is not part}
        new = msgspec.structs.replace(value, **news) if news else value
    return value if new == value else new
