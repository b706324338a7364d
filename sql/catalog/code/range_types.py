"""The descriptor of a user's range type, or of the multirange type that comes with it.

Invariants:
- Each of the two has the present name of the other.  They are created and dropped together.
"""

from typing import ClassVar

from dsdb.sql.catalog.code.member import Member
from dsdb.sql.catalog.roles import PUBLIC_ID, Grant, Right
from dsdb.sql.types.collation import C_COLLATION, Locale
from dsdb.sql.types.sql_type import RangeName, RangeNames, SqlType, TypeName


class RangeTypeDescriptor(Member, frozen=True, kw_only=True):
    """A range or multirange type.  subtype: a built-in type, with the order of the bounds; other: the other one of the two."""

    KIND: ClassVar[str] = "rangetype"
    ID_FIELD: ClassVar[str] = "type_id"
    NAME_SPACE: ClassVar[str] = "type"

    type_id: int
    subtype: SqlType
    other: RangeName
    is_multirange: bool = False
    grants: tuple[Grant, ...] = (Grant(PUBLIC_ID, Right.USAGE),)

    @property
    def defined_type(self) -> SqlType:
        """The type of its values."""
        names = RangeNames(RangeName(self.type_id, self.name, self.schema_id), self.other, self.subtype)
        return SqlType(TypeName.MULTIRANGE if self.is_multirange else TypeName.RANGE, ranges=names)


def declared_subtype(subtype: SqlType, locale: Locale | None) -> SqlType:
    """Return the type of the bounds with the collation that CREATE TYPE has named.  Version 0.4 did not store "C"."""
    is_in_c = subtype.is_text and subtype.collation is None and locale is not None and locale.of_values is not None
    return subtype.with_collation(C_COLLATION) if is_in_c else subtype
