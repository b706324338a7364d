"""The type codes by which an overload takes all range types.  The ranges and multiranges of a call decide what they stand for."""

from collections.abc import Iterable

from dsdb.sql.types.builtin.ranges import RangeFamily, family_of
from dsdb.sql.types.sql_type import SqlType

RANGE, MULTIRANGE, SUBTYPE = "anyrange", "anymultirange", "subtype"
RANGE_CODES = frozenset({RANGE, MULTIRANGE, SUBTYPE})


def range_code(type_: SqlType) -> str | None:
    """Return the code that takes a range or a multirange; None for other types."""
    return None if type_.subtype is None else MULTIRANGE if type_.definition.is_multirange else RANGE


def family_of_call(codes: Iterable[str], types: Iterable[SqlType]) -> RangeFamily | None:
    """Return the family of the first argument that is a range or a multirange, and has that code."""
    return next((family_of(type_) for code, type_ in zip(codes, types) if code == range_code(type_)), None)


def type_in_family(code: str, family: RangeFamily) -> SqlType:
    """Return the type that one of RANGE_CODES stands for."""
    return family.single if code == RANGE else family.multiple if code == MULTIRANGE else family.subtype.with_collation(None)
