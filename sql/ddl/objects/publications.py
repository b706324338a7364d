"""Publications as a kind of object, and the tables and schemas that they name, which leave them when they are dropped."""

from collections.abc import Iterable, Iterator
from typing import Self

import msgspec

from dsdb.sql.bind.definitions.publications import row_filter
from dsdb.sql.bind.definitions.showing.display import display_for_dumps
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.code.publications import ListedSchema, ListedTable, PublicationDescriptor
from dsdb.sql.catalog.object_ids import listed_oid
from dsdb.sql.catalog.rights import Access
from dsdb.sql.catalog.roles import Right
from dsdb.sql.ddl.objects.catalog_object import AUTOMATIC, NORMAL, Address, CatalogObject, Need, Place
from dsdb.sql.ddl.objects.members import MemberObject
from dsdb.sql.ddl.objects.relations import Table
from dsdb.sql.errors import DuplicateObjectError, InsufficientPrivilegeError
from dsdb.sql.parse.object_names import ObjectName
from dsdb.sql.text.names import quoted_name


class Publication(MemberObject[PublicationDescriptor]):
    """A publication."""

    WORDS = ("PUBLICATION",)
    DESCRIPTOR = PublicationDescriptor
    LISTED_IN = "pg_publication"
    DUMPED_AS = "publication"

    def __init__(self, place: Place, held: PublicationDescriptor) -> None:
        super().__init__(place, held)
        self.schema_id = None

    @classmethod
    def every(cls, place: Place) -> Iterable[Self]:
        """List them, oldest first."""
        return [cls(place, each) for each in place.catalog.publications(place.database.database_id)]

    @classmethod
    def find(cls, name: ObjectName, place: Place) -> Self | None:
        """Find one."""
        return next((each for each in cls.every(place) if each.name == str(name)), None)

    def needs(self) -> Iterator[Need]:
        """Yield nothing: it outlives its tables."""
        return iter(())

    def needed_columns(self) -> Iterator[Need]:
        """Yield nothing."""
        return iter(())

    def definition(self) -> str:
        """Return CREATE PUBLICATION."""
        held, options = self.held, [f"publish = '{', '.join(self.held.commands)}'"]
        options += ["publish_via_partition_root = true"] * held.is_via_root + ["origin = none"] * held.is_local_only
        options += ["truncate_as_delete = true"] * held.deletes_truncated
        parts = [*[PublicationTable(self, each) for each in held.tables], *[PublicationSchema(self, each) for each in held.schemas]]
        objects = "ALL TABLES" if held.has_all_tables else ", ".join(sorted([each.written() for each in parts]))
        return f"CREATE {self.written()}{objects and f' FOR {objects}'} WITH ({', '.join(options)})"

    def relocate(self, editor: CatalogEditor, name: str, schema_id: int | None) -> None:
        """Rename it."""
        check_name_is_free(name, self.place)
        self.change(editor, name=name)

    def give(self, editor: CatalogEditor, owner_id: int) -> None:
        """Change its owner, who must be able to create it.  Raises InsufficientPrivilegeError."""
        access = Access(editor.catalog, self.place.session.current_user)
        if not access.role.is_superuser:
            owner, is_wide = access.of_role(owner_id), self.held.has_all_tables or bool(self.held.schemas)
            if not owner.rights(self.place.database) & Right.CREATE or (is_wide and not owner.role.is_superuser):
                raise InsufficientPrivilegeError(f'permission denied to change owner of publication "{self.name}"')
        super().give(editor, owner_id)


def check_name_is_free(name: str, place: Place) -> None:
    """Check that the database has no publication of a name.  Raises DuplicateObjectError."""
    if any(each.name == name for each in Publication.every(place)):
        raise DuplicateObjectError(f'publication "{name}" already exists')


class _Listed(CatalogObject):
    """A table or schema in a publication.  listed_id: its id."""

    def __init__(self, publication: Publication, listed_id: int) -> None:
        self.publication, self.listed_id = publication, listed_id
        self.place, self.stored_in, self.name = publication.place, publication.stored_in, publication.name
        self.oid = listed_oid(publication.object_id, listed_id)

    @property
    def key(self) -> tuple[object, ...]:
        """Its publication, and what it names."""
        return (type(self), self.publication.object_id, self.listed_id)

    @property
    def address(self) -> Address:
        """Its row."""
        return Address(self.LISTED_IN, self.oid)

    def needs(self) -> Iterator[Need]:
        """Yield its publication, and what it names."""
        return iter((Need(self.publication.object_id, AUTOMATIC), Need(self.listed_id, AUTOMATIC)))


class PublicationTable(_Listed):
    """A table in a publication."""

    LISTED_IN = "pg_publication_rel"
    noun = "publication relation"

    def __init__(self, publication: Publication, held: ListedTable) -> None:
        super().__init__(publication, held.table_id)
        table = self.place.catalog.table_by_id(held.table_id)
        assert table is not None, "a dropped table leaves its publications"
        self.held, self.table = held, table

    @classmethod
    def every(cls, place: Place) -> Iterable[Self]:
        """List those of all publications."""
        return [cls(publication, each) for publication in Publication.every(place) for each in publication.held.tables]

    @property
    def description(self) -> str:
        """Its table and publication."""
        return f"publication of {Table(self.place, self.table).description} in publication {self.name}"

    def written(self, *, for_grant: bool = False) -> str:
        """Return it as CREATE PUBLICATION has it."""
        table, text = self.table, row_filter(self.held, self.table)
        columns = ", ".join([quoted_name(each.name) for each in table.columns if each.column_id in self.held.columns])
        condition = "" if text is None else f" WHERE ({display_for_dumps(self.place.catalog, table).expression(text, table)})"
        return f"TABLE {Table(self.place, table).named(is_qualified=True)}{columns and f' ({columns})'}{condition}"

    def needed_columns(self) -> Iterator[Need]:
        """Yield the columns in its list and its filter."""
        return (Need(self.listed_id, NORMAL, column_id) for column_id, _ in self.held.reference.columns)

    def remove(self, editor: CatalogEditor) -> None:
        """Remove it from its publication."""
        if (held := editor.current(self.publication.held)) is not None:
            editor.put(msgspec.structs.replace(held, tables=tuple([each for each in held.tables if each.table_id != self.listed_id])))


class PublicationSchema(_Listed):
    """A schema in a publication."""

    LISTED_IN = "pg_publication_namespace"
    noun = "publication namespace"

    def __init__(self, publication: Publication, held: ListedSchema) -> None:
        super().__init__(publication, held.schema_id or publication.held.database_id)
        self.held = held

    @classmethod
    def every(cls, place: Place) -> Iterable[Self]:
        """List those of all publications."""
        return [cls(publication, each) for publication in Publication.every(place) for each in publication.held.schemas]

    @property
    def description(self) -> str:
        """Its schema and publication."""
        return f"publication of schema {self.place.schema_name(self.held.schema_id)} in publication {self.name}"

    def written(self, *, for_grant: bool = False) -> str:
        """Return it as CREATE PUBLICATION has it."""
        return f"TABLES IN SCHEMA {quoted_name(self.place.schema_name(self.held.schema_id))}"

    def remove(self, editor: CatalogEditor) -> None:
        """Remove it from its publication."""
        if (held := editor.current(self.publication.held)) is not None:
            editor.put(msgspec.structs.replace(held, schemas=tuple([each for each in held.schemas if each != self.held])))
