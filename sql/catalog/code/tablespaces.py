"""The descriptor of a tablespace.  It is kept for clients: no node uses its location, and it decides nothing about where rows are."""

from typing import ClassVar

from dsdb.sql.catalog.code.member import Member

NO_DATABASE = 0
"""The `database_id` of a member of the whole cluster."""


class TablespaceDescriptor(Member, frozen=True, kw_only=True):
    """A tablespace.  parameters: as of a table."""

    KIND: ClassVar[str] = "tablespace"
    ID_FIELD: ClassVar[str] = "tablespace_id"
    NAME_SPACE: ClassVar[str] = "tablespace"
    IS_IN_SCHEMA: ClassVar[bool] = False

    tablespace_id: int
    location: str = ""
    parameters: tuple[str, ...] = ()
