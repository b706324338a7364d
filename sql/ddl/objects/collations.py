"""Collations as a kind of objects."""

from typing import Self

from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.code.collations import CollationDescriptor
from dsdb.sql.ddl.objects.catalog_object import Place
from dsdb.sql.ddl.objects.members import MemberObject
from dsdb.sql.errors import (
    DependentObjectsError,
    DuplicateObjectError,
    SqlError,
)
from dsdb.sql.parse.object_names import ObjectName
from dsdb.sql.text.names import quoted_text


class UserCollation(MemberObject[CollationDescriptor]):
    """A collation that a user has created."""

    WORDS = ("COLLATION",)
    DESCRIPTOR = CollationDescriptor
    LISTED_IN = "pg_collation"
    DUMPED_AS = "collation"

    @classmethod
    def find(cls, name: ObjectName, place: Place) -> Self | None:
        """Find a collation."""
        found = place.names.user_collation(name.parts)
        return None if found is None else cls(place, found)

    @classmethod
    def missing(cls, name: ObjectName, place: Place) -> SqlError:
        """Return the error for a name that no user's collation has."""
        try:
            place.names.collation(name.parts)
        except SqlError as error:
            return error
        return DependentObjectsError(f"cannot change or drop collation {name} because it is required by the database system")

    @property
    def is_visible(self) -> bool:
        """Whether its name finds it without a schema."""
        return len(self.place.names.collation_parts(self.held.collation)) == 1

    def definition(self) -> str:
        """Return CREATE COLLATION."""
        held = self.held
        options = f"provider = {'icu' if held.libc_locale is None else 'libc'}, locale = {quoted_text(held.libc_locale or held.locale)}"
        return f"CREATE {self.written()} ({options}{'' if held.is_deterministic else ', deterministic = false'})"

    def relocate(self, editor: CatalogEditor, name: str, schema_id: int | None) -> None:
        """Rename or move it."""
        schema = self.place.schema_name(schema_id or 0)
        if self.place.names.user_collation((schema, name)) is not None:
            raise DuplicateObjectError(f'collation "{name}" already exists in schema "{schema}"')
        self.change(editor, name=name, schema_id=schema_id)
