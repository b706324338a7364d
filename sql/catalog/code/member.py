"""The base of the descriptors of a schema's members other than relations, such as routines and domains.

The catalogue stores, finds, caches and backs up all members alike.  A kind only declares its fields, and is listed in `stored_kinds`.

Invariants:
- A member that a look-up returns has the present versions of all named types in it, whichever were stored (`Catalog.present_type`).
- Ids of members come from the same counter as those of tables, so an id alone identifies one.

Not here: what statements do with a kind (`dsdb.sql.ddl`).
"""

from collections.abc import Callable
from typing import ClassVar, Self

import msgspec

from dsdb.sql.catalog.references import ViewReference
from dsdb.sql.catalog.roles import ROOT_ID, Grant
from dsdb.sql.types.sql_type import SqlType


class Member(msgspec.Struct, frozen=True, kw_only=True, tag_field="KIND", tag=lambda name: name.removesuffix("Descriptor").lower()):
    """An object in a schema.  schema_id: 0 for `public`; grants: rights of roles other than the owner."""

    KIND: ClassVar[str]
    """Its name in the keys of the catalogue, and in changes: that of the class without `Descriptor`, which tags it in backups."""
    ID_FIELD: ClassVar[str]
    """The field that has its id."""
    NAME_SPACE: ClassVar[str]
    """Kinds with the same one cannot share a name: `routine` or `type`.  Default privileges go by it too."""
    IS_IN_SCHEMA: ClassVar[bool] = True
    """False if it belongs to its database alone.  Its schema_id is then 0."""

    database_id: int
    name: str
    schema_id: int = 0
    owner_id: int = ROOT_ID
    grants: tuple[Grant, ...] = ()
    comment: str | None = None
    is_temporary: bool = False
    """Whether only its session has it although its schema is shared, because it needs a temporary object."""

    @property
    def object_id(self) -> int:
        """Its id."""
        found: int = getattr(self, self.ID_FIELD)
        return found

    @property
    def noun(self) -> str:
        """What it is, as messages name it."""
        return self.NAME_SPACE

    @property
    def defined_type(self) -> SqlType | None:
        """The type that it defines, if it is one."""
        return None

    @property
    def table_references(self) -> tuple[ViewReference, ...]:
        """The tables that its stored texts name."""
        return ()

    @property
    def code_ids(self) -> tuple[int, ...]:
        """The ids of the users' functions and operators that it needs, apart from those in its stored texts."""
        return ()

    def with_texts(self, changed: Callable[[str], str]) -> Self:
        """Return it with each stored text (`stored.texts`) replaced by the result of a function."""
        return self

    def clashes_with(self, other: "Member") -> bool:
        """Tell whether it cannot be in one schema with another member of its name."""
        return self.NAME_SPACE == other.NAME_SPACE
