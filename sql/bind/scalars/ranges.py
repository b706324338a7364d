"""Binds the constructors of ranges and multiranges, which have the names of their types, and unnest() of a multirange.

int4range(a, b)  ─▶  RANGE_OF(a, b, '[)')              int4multirange(r, s)  ─▶  MULTIRANGE_OF(ARRAY[r, s])
"""

from collections.abc import Sequence

from dsdb.sql.bind.scalars.arrays import array_of_items
from dsdb.sql.bind.scalars.coerce import coerce, is_unknown
from dsdb.sql.bind.scalars.overloads import make_call
from dsdb.sql.bind.stored.notes import current_notes
from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.functions.casts import CastContext, cast_context
from dsdb.sql.ir.scalars import Scalar, call_by_key, constant
from dsdb.sql.types.builtin.ranges import family_of
from dsdb.sql.types.sql_type import TEXT, SqlType, array_of


def range_constructor(target: SqlType, arguments: Sequence[Scalar]) -> Scalar | None:
    """Call the constructor of a range or multirange type with bound arguments; None if it does not take them.  Raises SqlErrors."""
    family = family_of(target)
    if target.definition.is_multirange:
        wanted = [family.single] * len(arguments)
    elif len(arguments) in (2, 3):
        arguments, wanted = [*arguments, constant("[)", TEXT)][:3], [family.subtype, family.subtype, TEXT]
    else:
        return None
    if not all(is_unknown(node) or cast_context(node.type, type_) is CastContext.IMPLICIT for node, type_ in zip(arguments, wanted)):
        return None
    if target.ranges is not None and current_notes() is not None:
        # A stored text would keep the name, and not follow the type.
        hint = f"Write a constant as '[...]'::{target}, or call a function that makes the value."
        raise FeatureNotSupportedError(f"{target}(...) is not supported in a view, an index, a constraint or a default", hint=hint)
    given = list(map(coerce, arguments, wanted))
    if not target.definition.is_multirange:
        return call_by_key("RANGE_OF(each,each,text)", given, target, nullable=False)
    if len(given) < 2:
        return make_call("multirange", given, None) if given else constant("{}", target)
    return multirange_of(array_of_items(given, None, lambda item: item), target)


def multirange_of(ranges: Scalar, target: SqlType) -> Scalar:
    """Make the union of a bound array of ranges."""
    given = coerce(ranges, array_of(family_of(target).single))
    return call_by_key("MULTIRANGE_OF(each)", [given], target, nullable=given.is_nullable)


def as_array_of_ranges(node: Scalar) -> Scalar:
    """Convert a bound multirange to the array of its ranges.  Other values stay as they are."""
    if not node.type.definition.is_multirange:
        return node
    result = array_of(family_of(node.type).single)
    return call_by_key("RANGES_OF(each)", [node], result, nullable=node.is_nullable)
