"""The descriptor of a composite type: CREATE TYPE name AS (attribute type, …)."""

from typing import ClassVar

from dsdb.sql.catalog.code.member import Member
from dsdb.sql.catalog.roles import PUBLIC_ID, Grant, Right
from dsdb.sql.types.sql_type import RowFields, SqlType, TypeName


class CompositeDescriptor(Member, frozen=True, kw_only=True):
    """A composite type.  names, types: of its attributes.  comments: on its attributes, by name."""

    KIND: ClassVar[str] = "composite"
    ID_FIELD: ClassVar[str] = "type_id"
    NAME_SPACE: ClassVar[str] = "type"

    type_id: int
    names: tuple[str, ...] = ()
    types: tuple[SqlType, ...] = ()
    comments: tuple[tuple[str, str], ...] = ()
    grants: tuple[Grant, ...] = (Grant(PUBLIC_ID, Right.USAGE),)

    @property
    def defined_type(self) -> SqlType:
        """The type of its values."""
        return SqlType(TypeName.RECORD, fields=RowFields(self.names, self.types, self.type_id, self.name, self.schema_id))
