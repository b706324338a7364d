"""Users' range and multirange types as a kind of objects."""

from collections.abc import Iterator

from dsdb.sql.bind.definitions.domains import qualified_type
from dsdb.sql.bind.definitions.stored_texts import without_path
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.code.range_types import RangeTypeDescriptor
from dsdb.sql.catalog.rights import Access
from dsdb.sql.ddl.objects.catalog_object import INTERNAL, Need
from dsdb.sql.ddl.objects.user_types import MemberType
from dsdb.sql.errors import DependentObjectsError
from dsdb.sql.types.builtin.ranges import family_of
from dsdb.sql.types.sql_type import RangeName


class RangeType(MemberType[RangeTypeDescriptor]):
    """A range type, or its multirange, which is a part of it."""

    DESCRIPTOR = RangeTypeDescriptor

    def definition(self) -> str | None:
        """Return CREATE TYPE for a range."""
        if self.held.is_multirange:
            return None
        multirange = qualified_type(family_of(self.held.defined_type).multiple, without_path(self.place.names))
        return f"CREATE {self.written()} AS RANGE (subtype = {self.held.subtype}, multirange_type_name = {multirange})"

    def needs(self) -> Iterator[Need]:
        """Yield its schema, and the range of a multirange.  A range creates its multirange, so it needs the schema of that too."""
        yield from super().needs()
        if self.held.is_multirange:
            yield Need(self.held.other.type_id, INTERNAL)
        elif self.held.other.schema_id != self.held.schema_id:
            yield Need(self.held.other.schema_id or self.held.database_id)

    @property
    def _other(self) -> "RangeType":
        found = self.place.catalog.member(self.held.other.type_id)
        assert isinstance(found, RangeTypeDescriptor), self.held
        return RangeType(self.place, found)

    def check_may_drop(self, access: Access) -> None:
        """Also refuse a multirange.  Raises DependentObjectsError."""
        super().check_may_drop(access)
        if self.held.is_multirange:
            whole = self._other.description
            raise DependentObjectsError(
                f"cannot drop {self.description} because {whole} requires it", hint=f"You can drop {whole} instead."
            )

    def give(self, editor: CatalogEditor, owner_id: int) -> None:
        """Change the owner of both, so that DROP OWNED reaches both."""
        for each in (self, self._other):
            MemberType.give(each, editor, owner_id)

    def relocate(self, editor: CatalogEditor, name: str, schema_id: int | None) -> None:
        """Rename or move it, also in the other of the two."""
        self._other.change(editor, other=RangeName(self.held.type_id, name, schema_id or 0))
        super().relocate(editor, name, schema_id)
