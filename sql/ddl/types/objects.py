"""What the kinds of users' types have in common.

Invariants:
- Types share their names with tables and views, whose rows are types too.
"""

from typing import ClassVar, Self

from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.code.named_types import id_of_type
from dsdb.sql.catalog.object_ids import type_oid
from dsdb.sql.catalog.roles import TYPE_GRANTS
from dsdb.sql.ddl.core.objects import Address, CatalogObject, MemberObject, MemberT, Place, renew_types
from dsdb.sql.ddl.tables.objects import Table
from dsdb.sql.errors import DependentObjectsError, DuplicateObjectError, SqlError, UndefinedObjectError, WrongObjectTypeError
from dsdb.sql.parse.object_names import ObjectName


def check_type_is_free(name: str, schema_id: int, place: Place, *, is_moved: bool = False) -> None:
    """Check that no type or table in a schema has a name.  Raises DuplicateObjectError."""
    schema = place.schema_name(schema_id)
    if place.names.type((schema, name)) is not None or place.names.find_table((schema, name)) is not None:
        raise DuplicateObjectError(f'type "{name}" already exists' + (f' in schema "{schema}"' if is_moved else ""))


class UserType(CatalogObject):
    """A type of any kind."""

    WORDS: ClassVar[tuple[str, ...]] = ("TYPE",)
    LISTED_IN = "pg_type"
    DUMPED_AS = "type"
    FIRST_GRANTS = TYPE_GRANTS
    noun = "type"

    @classmethod
    def find(cls, name: ObjectName, place: Place) -> Self | None:
        """Find a type of the kind."""
        found = place.names.type(name.parts)
        return None if found is None else next((each for each in cls.every(place) if each.object_id == id_of_type(found)), None)

    @classmethod
    def missing(cls, name: ObjectName, place: Place) -> SqlError:
        """Return the error for a name that no type of the kind has."""
        table = place.names.find_table(name.parts)
        if name.kind != "TYPE" and (table or place.names.type(name.parts)) is not None:
            return WrongObjectTypeError(f'"{name}" is not a {name.kind.lower()}')
        if table is None:
            return UndefinedObjectError(f'type "{name}" does not exist')
        owner = Table(place, table).description
        return DependentObjectsError(
            f"cannot change or drop type {name} because {owner} requires it", hint=f"You can drop {owner} instead."
        )

    @property
    def is_visible(self) -> bool:
        """Whether its name finds it without a schema."""
        found = self.place.names.type((self.name,))
        return found is not None and id_of_type(found) == self.object_id

    def relocate(self, editor: CatalogEditor, name: str, schema_id: int | None) -> None:
        """Rename or move it, in the columns that have it too."""
        check_type_is_free(name, schema_id or 0, self.place, is_moved=schema_id != self.schema_id)
        self.change(editor, name=name, schema_id=schema_id)
        renew_types(editor, self.place.database.database_id)


class MemberType(MemberObject[MemberT], UserType):
    """A type with a descriptor of its own."""

    @property
    def address(self) -> Address:
        """Its row of pg_type."""
        assert self.desc.defined_type is not None, self.name
        return Address(self.LISTED_IN, type_oid(self.desc.defined_type))
