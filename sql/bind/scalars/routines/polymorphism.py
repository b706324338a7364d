"""Resolves the polymorphic types of a signature to the actual types of one call.

    f(anyarray, anyelement)              all items and values have one type, without a cast
    f(anycompatible, anycompatible)      the values are cast to their common type
    f(anyrange, anyelement)              the value has the range's subtype

The two families are independent of each other.
"""

from collections.abc import Sequence
from typing import NamedTuple

from dsdb.sql.bind.scalars.coerce import common_type
from dsdb.sql.errors import DatatypeMismatchError, UndefinedObjectError
from dsdb.sql.types.builtin.ranges import RANGE_FAMILIES, RangeFamily, family_of
from dsdb.sql.types.sql_type import INT, UNKNOWN, SqlType, TypeName, array_of

SIMPLE_RANGES = (TypeName.ANYRANGE, TypeName.ANYMULTIRANGE)
COMPATIBLE_RANGES = (TypeName.ANYCOMPATIBLERANGE, TypeName.ANYCOMPATIBLEMULTIRANGE)
_RANGES = frozenset({*SIMPLE_RANGES, *COMPATIBLE_RANGES})
_MULTIRANGES = frozenset({SIMPLE_RANGES[1], COMPATIBLE_RANGES[1]})
_SIMPLE = frozenset({TypeName.ANYELEMENT, TypeName.ANYARRAY, TypeName.ANYNONARRAY, TypeName.ANYENUM, *SIMPLE_RANGES})
_COMPATIBLE = frozenset({TypeName.ANYCOMPATIBLE, TypeName.ANYCOMPATIBLEARRAY, TypeName.ANYCOMPATIBLENONARRAY, *COMPATIBLE_RANGES})
_ARRAYS = frozenset({TypeName.ANYARRAY, TypeName.ANYCOMPATIBLEARRAY})
_NO_ARRAYS = frozenset({TypeName.ANYNONARRAY, TypeName.ANYCOMPATIBLENONARRAY})
_ITEMS = {TypeName.ANYARRAY: SqlType(TypeName.ANYELEMENT), TypeName.ANYCOMPATIBLEARRAY: SqlType(TypeName.ANYCOMPATIBLE)}
_COUNTERPARTS = (
    (TypeName.ANYELEMENT, TypeName.ANYCOMPATIBLE),
    (TypeName.ANYARRAY, TypeName.ANYCOMPATIBLEARRAY),
    (TypeName.ANYNONARRAY, TypeName.ANYCOMPATIBLENONARRAY),
    *zip(SIMPLE_RANGES, COMPATIBLE_RANGES),
)


def is_polymorphic(type_: SqlType) -> bool:
    """Tell whether a type is a polymorphic pseudo-type."""
    return type_.name in _SIMPLE or type_.name in _COMPATIBLE


def item_type(array: SqlType) -> SqlType:
    """Return the type of the items of a VARIADIC argument."""
    return array.element or _ITEMS.get(array.name, array)


def in_family_of(member: SqlType, type_: SqlType) -> SqlType:
    """Return the counterpart of a polymorphic type in the family of another, as `anyarray` is of `anycompatiblearray`."""
    for pair in _COUNTERPARTS:
        if type_.name in pair:
            return SqlType(pair[member.name in _COMPATIBLE])
    return type_


def example_of(type_: SqlType) -> SqlType:
    """Return a type that may stand for a polymorphic one while a body is checked; any other type as it is."""
    if type_.name in _RANGES | _ARRAYS:
        return ActualTypes(INT, INT, RANGE_FAMILIES[0], RANGE_FAMILIES[0]).actual(type_)
    return INT if is_polymorphic(type_) else type_


def identity(type_: SqlType) -> tuple[object, ...]:
    """Return a value that is equal for the same type with any length, precision or domain."""
    named = type_.labels or type_.fields or (type_.ranges.own if type_.ranges else None)
    return type_.name, type_.element and identity(type_.element), 0 if named is None else named.type_id


class ActualTypes(NamedTuple):
    """The type of the single values of each family, and that of its ranges; None if no argument decides it."""

    simple: SqlType | None
    compatible: SqlType | None
    simple_ranges: RangeFamily | None = None
    compatible_ranges: RangeFamily | None = None

    def actual(self, declared: SqlType) -> SqlType:
        """Return the actual type for a declared one.  Raises DatatypeMismatchError, UndefinedObjectError."""
        if declared.fields is not None and not declared.fields.type_id:
            return SqlType(
                TypeName.RECORD, fields=type(declared.fields)(declared.fields.names, tuple(map(self.actual, declared.fields.types)))
            )
        if not is_polymorphic(declared):
            return declared
        found = self.simple if declared.name in _SIMPLE else self.compatible
        if declared.name in _RANGES:
            ranges = self.simple_ranges if declared.name in _SIMPLE else self.compatible_ranges
            if ranges is None:
                raise DatatypeMismatchError(f"could not determine polymorphic type {declared} because input has type unknown")
            return ranges.multiple if declared.name in _MULTIRANGES else ranges.single
        if found is None:
            raise DatatypeMismatchError("could not determine polymorphic type because input has type unknown")
        if declared.name in _ARRAYS and found.is_array:
            raise UndefinedObjectError(f"could not find array type for data type {found}")
        if declared.name in _NO_ARRAYS and found.is_array:
            raise DatatypeMismatchError(f"type matched to {declared} is an array type: {found}")
        if declared.name is TypeName.ANYENUM and found.labels is None:
            raise DatatypeMismatchError(f"type matched to anyenum is not an enum type: {found}")
        return array_of(found) if declared.name in _ARRAYS else found


def actual_types(declared: Sequence[SqlType], given: Sequence[SqlType]) -> ActualTypes | None:
    """Resolve the polymorphic types of a signature; None if the given types are inconsistent with it."""
    simple, compatible = list[SqlType](), list[SqlType]()
    ranges: dict[bool, RangeFamily] = {}
    for wanted, type_ in zip(declared, given):
        if not is_polymorphic(wanted) or type_ == UNKNOWN:
            continue
        item = type_.element if wanted.name in _ARRAYS else type_.subtype if wanted.name in _RANGES else type_
        if item is None:
            return None
        if wanted.name in _RANGES:
            is_other = ranges.setdefault(wanted.name in _SIMPLE, family_of(type_)) != family_of(type_)
            if is_other or type_.definition.is_multirange != (wanted.name in _MULTIRANGES):
                return None
        (simple if wanted.name in _SIMPLE else compatible).append(item if item.fields is not None else item.plain)
    names = {wanted.name for wanted in declared}
    try:
        common = None if names.isdisjoint(_COMPATIBLE) else common_type(compatible).plain
    except DatatypeMismatchError:
        return None
    choice = ActualTypes(simple[0] if simple else None, common, ranges.get(True), ranges.get(False))
    return choice if len(set(map(identity, simple))) <= 1 and _meets_restrictions(choice, names) else None


def _meets_restrictions(choice: ActualTypes, declared: set[TypeName]) -> bool:
    """Tell whether the actual types are what the declared ones demand: the subtype of a range, an enum, or no array."""
    if choice.compatible_ranges is not None and choice.compatible_ranges.subtype != choice.compatible:
        return False
    if TypeName.ANYENUM in declared and (choice.simple is None or choice.simple.labels is None):
        return False
    of_single = ((TypeName.ANYNONARRAY, choice.simple), (TypeName.ANYCOMPATIBLENONARRAY, choice.compatible))
    return not any(name in declared and found is not None and found.is_array for name, found in of_single)
