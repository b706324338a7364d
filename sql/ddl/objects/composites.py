"""Composite types and their attributes as kinds of objects."""

from collections.abc import Iterable, Iterator
from typing import Self

import msgspec

from dsdb.sql.bind.definitions.showing.table_text import create_composite_text
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.code.collations import collation_ids_of
from dsdb.sql.catalog.code.composite_types import CompositeDescriptor
from dsdb.sql.catalog.code.named_types import id_of_type
from dsdb.sql.catalog.object_ids import object_oid
from dsdb.sql.ddl.objects.catalog_object import INTERNAL, Address, CatalogObject, Need, Place, need_of
from dsdb.sql.ddl.objects.composite_changes import follow_row_change
from dsdb.sql.ddl.objects.user_types import MemberType
from dsdb.sql.text.names import quoted_name, quoted_text


class Composite(MemberType[CompositeDescriptor]):
    """A composite type."""

    DESCRIPTOR = CompositeDescriptor

    def definition(self) -> str:
        """Return CREATE TYPE."""
        return create_composite_text(self.held, self.place.catalog)

    def comment_statements(self) -> Iterator[str]:
        """Yield the statements for its comment, and those of its attributes."""
        yield from super().comment_statements()
        for name, text in self.held.comments:
            yield f"COMMENT ON COLUMN {self.named(is_qualified=bool(self.schema_id))}.{quoted_name(name)} IS {quoted_text(text)}"

    def needs(self) -> Iterator[Need]:
        """Yield only its schema.  It outlives the types of its attributes."""
        return CatalogObject.needs(self)


class Attribute(CatalogObject):
    """An attribute of a composite type.  Only those with a named type, a collation or a comment are listed."""

    def __init__(self, composite: Composite, number: int) -> None:
        self.composite, self.number = composite, number
        self.place, self.stored_in, self.name = composite.place, composite.stored_in, composite.held.names[number - 1]
        self.comment = dict(composite.held.comments).get(self.name)

    @classmethod
    def every(cls, place: Place) -> Iterable[Self]:
        """List those of all composite types."""
        found = [(cls(each, at), type_) for each in Composite.every(place) for at, type_ in enumerate(each.held.types, start=1)]
        return [attribute for attribute, type_ in found if id_of_type(type_) or type_.item_collation or attribute.comment is not None]

    @property
    def key(self) -> tuple[object, ...]:
        """Its type and number."""
        return (Attribute, self.composite.object_id, self.number)

    @property
    def address(self) -> Address:
        """PostgreSQL has it as a column of a relation."""
        return Address("pg_class", object_oid(self.composite.object_id), self.number)

    @property
    def description(self) -> str:
        """Its name, and that of its type."""
        return f"column {quoted_name(self.name)} of composite {self.composite.description}"

    def written(self, *, for_grant: bool = False) -> str:
        """Return it as COMMENT ON has it."""
        return f"COLUMN {self.composite.named(is_qualified=bool(self.composite.schema_id))}.{quoted_name(self.name)}"

    def needs(self) -> Iterator[Need]:
        """Yield its composite type and its own."""
        yield Need(self.composite.object_id, INTERNAL)
        if id_of_type(own := self.composite.held.types[self.number - 1]):
            yield need_of(own)
        yield from map(Need, collation_ids_of(own.item_collation))

    def remove(self, editor: CatalogEditor) -> None:
        """Remove it.  Raises FeatureNotSupportedError if a table stores values of the composite type."""
        old = editor.current(self.composite.held)
        if old is not None:
            types = {name: type_ for name, type_ in zip(old.names, old.types) if name != self.name}
            comments = tuple([each for each in old.comments if each[0] != self.name])
            new = msgspec.structs.replace(old, names=tuple(types), types=tuple(types.values()), comments=comments)
            editor.put(new)
            follow_row_change(old.defined_type, new.defined_type, "type", editor, self.place.session, keeps_values=False)
