"""Finds and replaces the types in any descriptor.  Descriptors have copies of the types that users have named."""

from collections.abc import Callable, Iterator
from typing import Any, TypeVar

import msgspec

from dsdb.sql.types.sql_type import SqlType

T = TypeVar("T")


def id_of_type(type_: SqlType) -> int:
    """Return the id of the domain, enum, composite type or table that names a type or its items; 0 for a built-in type."""
    if type_.domain is not None:
        return type_.domain.type_id
    if type_.element is not None:
        return id_of_type(type_.element)
    if type_.labels is not None:
        return type_.labels.type_id
    return 0 if type_.fields is None else type_.fields.type_id


def type_ids_of(value: object) -> Iterator[int]:
    """Yield the ids of the named types in a descriptor or a part of one, but not of those that these consist of."""
    if isinstance(value, SqlType) and (number := id_of_type(value)):
        yield number
    elif isinstance(value, tuple | msgspec.Struct):
        for part in value if isinstance(value, tuple) else msgspec.structs.astuple(value):
            yield from type_ids_of(part)


def with_each_type(value: T, changed: Callable[[SqlType], SqlType]) -> T:
    """Return a descriptor, or a part of one, with each outermost type replaced.  If all stay equal, return the same object."""
    new: Any = value
    if isinstance(value, SqlType):
        new = changed(value)
    elif type(value) is tuple:
        new = tuple([with_each_type(part, changed) for part in value])
    elif isinstance(value, msgspec.Struct):
        parts = {name: getattr(value, name) for name in value.__struct_fields__}
        news = {name: found for name, part in parts.items() if (found := with_each_type(part, changed)) is not part}
        new = msgspec.structs.replace(value, **news) if news else value
    return value if new == value else new
