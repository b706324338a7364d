"""The descriptor of a cast that a user has created."""

from typing import ClassVar

from dsdb.sql.catalog.code.aggregates import FunctionReference
from dsdb.sql.catalog.code.member import Member
from dsdb.sql.catalog.code.named_types import id_of_type
from dsdb.sql.types.sql_type import CastContext, SqlType
from dsdb.sql.types.type_ids import entry_of

CAST_NAME = "cast"
"""The name of every cast, so that one look-up finds all those of a database."""


class CastDescriptor(Member, frozen=True, kw_only=True):
    """A cast.  It belongs to the owners of its types."""

    KIND: ClassVar[str] = "cast"
    ID_FIELD: ClassVar[str] = "cast_id"
    NAME_SPACE: ClassVar[str] = "cast"
    IS_IN_SCHEMA: ClassVar[bool] = False

    cast_id: int
    source: SqlType
    target: SqlType
    context: CastContext
    function: FunctionReference | None = None
    """None if it converts through the text of a value."""
    is_binary: bool = False
    """Whether it was declared WITHOUT FUNCTION, between types that PostgreSQL stores as their texts."""

    @property
    def code_ids(self) -> tuple[int, ...]:
        """See `Member.code_ids`."""
        return (self.function.routine_id,) if self.function is not None and self.function.routine_id else ()

    def converts(self, source: SqlType, target: SqlType) -> bool:
        """Tell whether it is the cast between two types, whatever their modifiers are."""
        return _identity(self.source) == _identity(source) and _identity(self.target) == _identity(target)

    def clashes_with(self, other: Member) -> bool:
        """Tell whether another member is a cast between the same types."""
        return isinstance(other, CastDescriptor) and self.converts(other.source, other.target)


def _identity(type_: SqlType) -> tuple[int, bool, int]:
    return id_of_type(type_), type_.is_array, entry_of(type_.element or type_).oid
