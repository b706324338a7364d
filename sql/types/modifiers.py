"""Tells the modifiers that a user has declared from those that the binder has inferred.

    price * 1.2     type: numeric(12,3), in which DuckDB computes         exposed type: numeric
    price           type: numeric(10,2)                                   exposed type: numeric(10,2)

The *exposed* type of an expression is the one that PostgreSQL gives it.  A column of a new table or view, and a field of a record, get
that type, because an inferred modifier would round or refuse the values that are assigned later.

Invariants:
- Each datum of an expression is a valid datum of its exposed type.  Their forms in Arrow may differ.

Not here: which expressions keep a modifier (`dsdb.sql.bind.scalars.exposed_types`).
"""

from collections.abc import Iterable

from msgspec.structs import replace

from dsdb.sql.types.sql_type import TEXT, VARCHAR, SqlType, row_of


def without_modifiers(type_: SqlType) -> SqlType:
    """Return a type without length and precision, also in its items and in the fields of an unnamed row.  A domain keeps its own."""
    if type_.domain is not None or not is_limited(type_):
        return type_
    if type_.element is not None:
        return replace(type_, element=without_modifiers(type_.element))
    if type_.fields is not None:
        return row_of(type_.fields.names, map(without_modifiers, type_.fields.types))
    return replace(type_, precision=None, scale=None, length=None, modifier=None)


def is_limited(type_: SqlType) -> bool:
    """Tell whether a type has a modifier or a domain, also in its items and in the fields of an unnamed row."""
    item = type_.element or type_
    if type_.domain or item.domain or item.precision or item.length or item.scale is not None or item.modifier is not None:
        return True
    return item.fields is not None and not item.fields.type_id and any(map(is_limited, item.fields.types))


def exposed_type(type_: SqlType, noted: SqlType | None) -> SqlType:
    """Return the exposed type of a value.  noted: the binder's note of it, which is void if the value was converted since."""
    if noted is None or not _has_same_datums(noted, type_):
        return without_modifiers(type_)
    return noted.unkeyed.with_collation(type_.item_collation)


def _has_same_datums(one: SqlType, other: SqlType) -> bool:
    if one.name is not other.name:
        return (one.plain, other.plain) == (VARCHAR, TEXT)  # an item of an array of VARCHAR is computed as TEXT
    if one.element is not None and other.element is not None:
        return _has_same_datums(one.element, other.element)
    if one.fields is None or other.fields is None:
        return one.fields is other.fields
    is_alike = (one.fields.type_id, one.fields.names) == (other.fields.type_id, other.fields.names)
    return is_alike and all(map(_has_same_datums, one.fields.types, other.fields.types))


def shared_type(types: Iterable[SqlType | None]) -> SqlType | None:
    """Return the exposed type that all alternatives of a value have, whatever their collations are; None if they differ."""
    first, *others = [each and each.with_collation(None) for each in types]
    return first if others.count(first) == len(others) else None
