"""Tables, views and sequences as kinds of objects."""

from collections.abc import Iterable, Iterator
from typing import Self, TypeVar

import msgspec

from dsdb.sql.bind.definitions.showing.table_text import create_sequence_text
from dsdb.sql.catalog.catalog import key_of
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.code.named_types import named_types_of
from dsdb.sql.catalog.descriptors import ForeignKeyDescriptor, SequenceDescriptor, TableDescriptor
from dsdb.sql.catalog.large_objects import users_own
from dsdb.sql.catalog.rights import kind_of_owned
from dsdb.sql.catalog.search_path import refuse_system
from dsdb.sql.catalog.sequence_owners import owning_column
from dsdb.sql.catalog.stored.texts import ids_in
from dsdb.sql.ddl.objects.catalog_object import AUTOMATIC, INTERNAL, CatalogObject, DescribedObject, Need, Place, need_of
from dsdb.sql.ddl.objects.partitions import note_partitions
from dsdb.sql.ddl.objects.type_copies import renew_types
from dsdb.sql.errors import DuplicateTableError, FeatureNotSupportedError, SqlError, UndefinedTableError, WrongObjectTypeError
from dsdb.sql.parse.object_names import ObjectName

_RelationT = TypeVar("_RelationT", bound=TableDescriptor | SequenceDescriptor)


class Relation(DescribedObject[_RelationT]):
    """An object in the name space of relations."""

    LISTED_IN = "pg_class"

    def __init__(self, place: Place, held: _RelationT) -> None:
        super().__init__(place, held)
        self.noun, self.schema_id = kind_of_owned(held), held.schema_id

    @classmethod
    def missing(cls, name: ObjectName, place: Place) -> SqlError:
        """Return the error for a name that no relation of the kind has."""
        other, noun = place.names.relation(name.parts), name.kind.lower()
        if other is None:
            return UndefinedTableError(f'{noun} "{name.parts[-1]}" does not exist', hint=place.names.hint_of(name.parts))
        actual = kind_of_owned(other)
        return WrongObjectTypeError(f'"{other.name}" is not a {noun}', hint=f"Use DROP {actual.upper()} to remove a {actual}.")

    @property
    def is_visible(self) -> bool:
        """Whether its name finds it without a schema."""
        return self.place.names.relation((self.name,)) == self.held

    def relocate(self, editor: CatalogEditor, name: str, schema_id: int | None) -> None:
        """Rename or move it.  Tables do that in ALTER TABLE, together with their indexes and sequences."""
        if editor.catalog.is_relation(schema_id or self.held.database_id, name):
            where = "" if schema_id == self.schema_id else f' in schema "{self.place.schema_name(schema_id or 0)}"'
            raise DuplicateTableError(f'relation "{name}" already exists{where}')
        self.change(editor, name=name, schema_id=schema_id)
        renew_types(editor, self.held.database_id)


class Table(Relation[TableDescriptor]):
    """A table, a view or a materialised view."""

    WORDS = ("TABLE", "VIEW", "MATERIALIZED VIEW")

    @classmethod
    def every(cls, place: Place) -> Iterable[Self]:
        """List the tables and views."""
        return [cls(place, each) for each in tables_of(place)]

    @classmethod
    def find(cls, name: ObjectName, place: Place) -> Self | None:
        """Find one of the kind that the name says."""
        refuse_system(name.parts)
        found = place.names.find_table(name.parts)
        return cls(place, found) if found is not None and kind_of_owned(found) == name.kind.lower() else None

    def written(self, *, for_grant: bool = False) -> str:
        """Return its kind and name.  GRANT calls views tables."""
        return f"TABLE {self.named(is_qualified=bool(self.schema_id))}" if for_grant else super().written()

    def needs(self) -> Iterator[Need]:
        """Yield its schema, its parent, and what its partition key calls.  A view cannot lose a column, so it needs their types."""
        yield from super().needs()
        if self.held.partition_of is not None:
            yield Need(self.held.partition_of.parent_id, AUTOMATIC)
        for each in () if self.held.partition_key is None else self.held.partition_key.expressions:
            yield from map(Need, sorted(ids_in(each.text)))
        if self.held.query is not None:
            yield from map(need_of, named_types_of(self.held.columns))

    def unlisted_dependents(self, objects: Iterable[CatalogObject]) -> Iterator[CatalogObject]:
        """Yield the foreign keys that refer to the rows of a partition through its parents."""
        yield from super().unlisted_dependents(objects)
        above = {each.table_id for each in self.place.catalog.ancestors(self.object_id)} if self.held.referenced_by else ()
        for each in objects if above else ():
            if isinstance(key := getattr(each, "held", None), ForeignKeyDescriptor) and key.parent_id in above:
                yield each

    def column_id(self, name: str) -> int | None:
        """Return the id of a visible column."""
        column = self.held.column(name)
        return None if column is None or column.hidden else column.column_id

    def give(self, editor: CatalogEditor, owner_id: int) -> None:
        """Change its owner, and that of the sequences of its columns."""
        super().give(editor, owner_id)
        for sequence in editor.catalog.owned_sequences(self.object_id):
            Sequence(self.place, sequence).give(editor, owner_id)

    def remove(self, editor: CatalogEditor) -> None:
        """Remove it, also from the lists of its parents.  These also list a table whose ADD FOREIGN KEY has failed."""
        super().remove(editor)
        for above in self.place.catalog.ancestors(self.object_id)[:1]:
            if editor.current(above) is not None:
                note_partitions(above, editor, may_have_rows=True)
                editor.excused.add(key_of(above))
        for listing in self.place.catalog.parents_listing(self.object_id):
            if (parent := editor.current(listing)) is not None:
                children = tuple([child for child in parent.referenced_by if child != self.object_id])
                editor.put(msgspec.structs.replace(parent, referenced_by=children))


def tables_of(place: Place) -> list[TableDescriptor]:
    """List the descriptors of the tables and views."""
    catalog, number = place.catalog, place.database.database_id
    return [each for each in users_own(catalog, number, catalog.relations(number)) if isinstance(each, TableDescriptor)]


class Sequence(Relation[SequenceDescriptor]):
    """A sequence."""

    WORDS = ("SEQUENCE",)
    DUMPED_AS = "sequence"

    @classmethod
    def every(cls, place: Place) -> Iterable[Self]:
        """List the sequences."""
        catalog, number = place.catalog, place.database.database_id
        return [cls(place, each) for each in users_own(catalog, number, catalog.sequences(number))]

    @classmethod
    def find(cls, name: ObjectName, place: Place) -> Self | None:
        """Find a sequence."""
        refuse_system(name.parts)
        found = place.names.relation(name.parts)
        return cls(place, found) if isinstance(found, SequenceDescriptor) else None

    def definition(self) -> str:
        """Return CREATE SEQUENCE."""
        return create_sequence_text(self.held, self.place.catalog)

    @property
    def _table(self) -> TableDescriptor | None:
        return self.place.catalog.table_by_id(self.held.owner_table_id or 0)

    @property
    def is_owned_alone(self) -> bool:
        """That of a column has the owner of its table."""
        return self.held.owner_table_id is None

    def needs(self) -> Iterator[Need]:
        """Yield its schema, and the table that owns it."""
        yield from super().needs()
        if self.held.owner_table_id is not None:
            yield Need(self.held.owner_table_id, AUTOMATIC)

    def needed_columns(self) -> Iterator[Need]:
        """Yield the column that owns it."""
        table = self._table
        if table is not None and (column := owning_column(table, self.held)) is not None:
            identity = column.identity
            is_part = identity is not None and identity.sequence_id == self.object_id and not identity.is_default
            yield Need(table.table_id, INTERNAL if is_part else AUTOMATIC, column.column_id)

    def relocate(self, editor: CatalogEditor, name: str, schema_id: int | None) -> None:
        """Rename or move it.  That of a column stays in the schema of its table."""
        if schema_id != self.schema_id and (table := self._table) is not None:
            detail = f'Sequence "{self.name}" is linked to table "{table.name}".'
            raise FeatureNotSupportedError("cannot move an owned sequence into another schema", detail=detail)
        super().relocate(editor, name, schema_id)


def relation_object(place: Place, held: TableDescriptor | SequenceDescriptor) -> Table | Sequence:
    """Return the object of a descriptor."""
    return Table(place, held) if isinstance(held, TableDescriptor) else Sequence(place, held)
