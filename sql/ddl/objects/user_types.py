"""The types that users create, as kinds of objects.

Invariants:
- Types share their names with tables and views, whose rows are types too.
- An enum that was created in a cluster of version 1 or 2 has no owner (`roles.type_owners`).
"""

from collections.abc import Iterable, Iterator
from typing import Any, ClassVar, Self

import msgspec

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.definitions.named_types import replace_idle, with_type_ids
from dsdb.sql.bind.stored.reading import uses_type
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.code.named_types import id_of_type
from dsdb.sql.catalog.descriptors import TypeComment, TypeGrants, TypeOwner
from dsdb.sql.catalog.object_ids import type_oid
from dsdb.sql.catalog.rights import Access
from dsdb.sql.catalog.roles import TYPE_GRANTS
from dsdb.sql.ddl.objects.catalog_object import Address, CatalogObject, Place
from dsdb.sql.ddl.objects.members import MemberObject, MemberT
from dsdb.sql.ddl.objects.relations import Table, tables_of
from dsdb.sql.ddl.objects.table_parts import TablePart
from dsdb.sql.ddl.objects.type_copies import renew_types
from dsdb.sql.ddl.objects.type_owners import TYPE_FIELDS, check_may_drop_type, check_owns_type
from dsdb.sql.errors import DependentObjectsError, DuplicateObjectError, SqlError, UndefinedObjectError, WrongObjectTypeError
from dsdb.sql.parse.object_names import ObjectName
from dsdb.sql.text.names import quoted_text
from dsdb.sql.types.enum_labels import EnumLabels

_replace = msgspec.structs.replace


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
        assert self.held.defined_type is not None, self.name
        return Address(self.LISTED_IN, type_oid(self.held.defined_type))


class Enum(UserType):
    """An enum type.  The descriptor of its database has it, and in separate lists its owner, grants and comment."""

    def __init__(self, place: Place, labels: EnumLabels) -> None:
        database, number = place.database, labels.type_id
        self.place, self.labels, self.stored_in = place, labels, ("database", database.database_id)
        self.object_id, self.name, self.schema_id = number, labels.name, labels.schema_id
        self.owner_id, self.grants = database.owner_of_type(number), database.grants_of_type(number)
        self.comment = next((each.text for each in database.type_comments if each.type_id == number), None)

    @classmethod
    def every(cls, place: Place) -> Iterable[Self]:
        """List the enums."""
        return [cls(place, labels) for labels in place.database.types]

    def definition(self) -> str:
        """Return CREATE TYPE."""
        return f"CREATE {self.written()} AS ENUM ({', '.join(map(quoted_text, self.labels.labels))})"

    def unlisted_dependents(self, objects: Iterable[CatalogObject]) -> Iterator[CatalogObject]:
        """Yield the parts of tables whose texts have its name, as released versions stored them."""
        for part in objects:
            if isinstance(part, TablePart) and any(
                uses_type(each, part.table, self.labels, self.place.names) for each in part.stored_texts()
            ):
                yield part

    def check_owner(self, access: Access) -> None:
        """Check that the user may alter it."""
        check_owns_type(self.labels, self.place.database, access)

    def check_may_drop(self, access: Access) -> None:
        """Check that the user owns it or its schema."""
        check_may_drop_type(self.labels, self.place.database, access)

    def relocate(self, editor: CatalogEditor, name: str, schema_id: int | None) -> None:
        """Rename or move it, after the texts that have its name have got its id."""
        binder = StatementBinder(editor.catalog, self.place.session, (), 0)
        for table in tables_of(self.place):
            replace_idle(editor, table, with_type_ids(table, [self.name], binder))
        super().relocate(editor, name, schema_id)

    def change(self, editor: CatalogEditor, **fields: Any) -> None:
        """Replace its entries in the database's lists."""
        number, entries = self.object_id, dict[str, Any]()
        if "owner_id" in fields:
            entries["type_owners"] = TypeOwner(number, fields.pop("owner_id"))
        if "comment" in fields:
            entries["type_comments"] = (text := fields.pop("comment")) and TypeComment(number, text)
        if "grants" in fields:
            grants = fields.pop("grants")
            entries["type_grants"] = None if grants == TYPE_GRANTS else TypeGrants(number, grants)
        self._put(editor, entries | ({"types": _replace(self.labels, **fields)} if fields else {}))

    def remove(self, editor: CatalogEditor) -> None:
        """Remove its entries from the database's lists."""
        self._put(editor, dict.fromkeys(TYPE_FIELDS))

    def _put(self, editor: CatalogEditor, entries: dict[str, Any]) -> None:
        database = editor.current(self.place.database)
        assert database is not None, "the session's"
        lists = {
            field: sorted([*[each for each in getattr(database, field) if each.type_id != self.object_id], *filter(None, [entry])], key=_id)
            for field, entry in entries.items()
        }
        editor.put(_replace(database, **{field: tuple(items) for field, items in lists.items()}))


def _id(entry: Any) -> int:
    return int(entry.type_id)
