"""The descriptor of a publication: which changes of which tables a replication slot sends.

Not here: the tables that follow from it in a catalogue (`dsdb.sql.catalog.published_tables`).
"""

from collections.abc import Callable, Mapping
from functools import cached_property
from typing import ClassVar, Self

import msgspec

from dsdb.sql.catalog.code.member import Member
from dsdb.sql.catalog.references import ViewReference

COMMANDS = ("insert", "update", "delete", "truncate")
"""What the option `publish` can name."""


class ListedTable(msgspec.Struct, frozen=True, kw_only=True):
    """A table that a publication names."""

    reference: ViewReference
    """The table, and the columns in `columns` and `condition`, with the names that they had then."""
    columns: tuple[int, ...] = ()
    """Ids of the columns in its column list; none for all columns."""
    condition: str | None = None
    """Stored text of its row filter."""

    @property
    def table_id(self) -> int:
        """Id of the table."""
        return self.reference.table_id


class ListedSchema(msgspec.Struct, frozen=True):
    """A schema whose tables a publication has.  schema_id: 0 for `public`."""

    schema_id: int


class PublicationDescriptor(Member, frozen=True, kw_only=True, dict=True):
    """A publication."""

    KIND: ClassVar[str] = "publication"
    ID_FIELD: ClassVar[str] = "publication_id"
    NAME_SPACE: ClassVar[str] = "publication"
    IS_IN_SCHEMA: ClassVar[bool] = False

    publication_id: int
    has_all_tables: bool = False
    tables: tuple[ListedTable, ...] = ()
    schemas: tuple[ListedSchema, ...] = ()
    commands: tuple[str, ...] = COMMANDS
    is_via_root: bool = False
    """Whether the changes of partitions are sent as those of their topmost published table."""
    is_local_only: bool = False
    """Whether it leaves out the transactions that a subscription has applied: `origin = none`."""
    deletes_truncated: bool = False
    """Whether the TRUNCATE of a partition that is sent as its root arrives as deletes.  Otherwise it is left out, as in PostgreSQL."""

    @cached_property
    def listed(self) -> Mapping[int, ListedTable]:
        """Its `tables` by id."""
        return {each.table_id: each for each in self.tables}

    @property
    def table_references(self) -> tuple[ViewReference, ...]:
        """The tables that it names."""
        return tuple([each.reference for each in self.tables])

    def with_texts(self, changed: Callable[[str], str]) -> Self:
        """Return it with other row filters."""
        replace = msgspec.structs.replace
        return replace(self, tables=tuple([replace(each, condition=each.condition and changed(each.condition)) for each in self.tables]))
