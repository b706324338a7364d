"""The interface of all kinds of objects.  DROP, ALTER, GRANT, COMMENT, pg_depend and dumps use only this.

    CatalogObject ─┬─ DescribedObject ─┬─ RelationObject ─ a table, a view or a sequence
                   │                   ├─ MemberObject ─── a routine, a domain, a collation …
                   │                   └─ a database or a schema
                   ├─ TablePart ─ is stored in its table's descriptor: a policy, a trigger, an index …
                   └─ others ──── are stored in the database's descriptor: an enum, schema `public`

Invariants:
- An object is a view of one version of the catalogue.  Its changes go to an editor, on top of those that the editor has already.
- An object names its dependencies.  Nothing stores its dependents, which `dsdb.sql.ddl.graph` derives.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from typing import Any, ClassVar, NamedTuple, Protocol, Self, TypeAlias, TypeVar

import msgspec

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.context.session import Session, current_database, names_of
from dsdb.sql.catalog.catalog import Catalog, key_of
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.code.member import Member
from dsdb.sql.catalog.code.named_types import id_of_type, named_types_of
from dsdb.sql.catalog.descriptors import ColumnDescriptor, DatabaseDescriptor, SequenceDescriptor, TableDescriptor
from dsdb.sql.catalog.object_ids import object_oid
from dsdb.sql.catalog.object_index import tables_with_type
from dsdb.sql.catalog.rights import Access, Owned, kind_of_owned
from dsdb.sql.catalog.roles import Grant, Right
from dsdb.sql.catalog.search_path import PUBLIC_SCHEMA, Names
from dsdb.sql.catalog.stored.needed_ids import needed_ids
from dsdb.sql.errors import (
    DuplicateTableError,
    InsufficientPrivilegeError,
    SqlError,
    UndefinedColumnError,
    UndefinedObjectError,
    UndefinedTableError,
    WrongObjectTypeError,
)
from dsdb.sql.parse.object_names import ObjectName
from dsdb.sql.text.names import quoted_name, quoted_text
from dsdb.sql.types.sql_type import SqlType

with deferrable_imports():
    from dsdb.sql.bind.definitions.enum_migration import replace_dependent
    from dsdb.sql.catalog.grants.chains import with_new_owner
    from dsdb.sql.catalog.stored.type_copies import with_current_types

NORMAL, AUTOMATIC, INTERNAL = "n", "a", "i"
"""How an object depends on another, as in pg_depend: it keeps that one from being dropped, is dropped with it, or is a part of it."""
MemberT = TypeVar("MemberT", bound=Member)
_RelationT = TypeVar("_RelationT", bound=TableDescriptor | SequenceDescriptor)


class Place(NamedTuple):
    """A database in a version of the catalogue, as a session sees it."""

    catalog: Catalog
    database: DatabaseDescriptor
    names: Names
    session: Session

    def schema_name(self, schema_id: int) -> str:
        """Return the name of a schema.  schema_id: 0 for `public`."""
        schema = self.catalog.schema_by_id(schema_id)
        return PUBLIC_SCHEMA if schema is None else schema.name


class Dependency(NamedTuple):
    """A dependency on the object with an id, or on one of its columns.  type: the one that it stands for, which may be an array."""

    object_id: int
    deptype: str = NORMAL
    column_id: int = 0
    type: SqlType | None = None


def type_dependency(type_: SqlType) -> Dependency:
    """Return the dependency on a named type."""
    return Dependency(id_of_type(type_), type=type_)


class Address(NamedTuple):
    """An object as pg_depend names it.  table: of pg_catalog, which lists it; column: a number, 0 for the whole object."""

    table: str
    oid: int
    column: int = 0


class CatalogObject:
    """An object of any kind."""

    WORDS: ClassVar[tuple[str, ...]] = ()
    """The words by which statements name the kind (`dsdb.sql.parse.object_names`)."""
    LISTED_IN: ClassVar[str]
    """The table of pg_catalog that lists the kind."""
    DUMPED_AS: ClassVar[str] = ""
    """Its object_type in SHOW CREATE DATABASE."""
    FIRST_GRANTS: ClassVar[tuple[Grant, ...]] = ()
    """The grants of a new object."""
    COLUMN_USE: ClassVar[str] = ""
    """How an error says that it uses a column; empty for kinds without stored queries."""

    place: Place
    noun: str
    """Its kind, as messages name it."""
    name: str
    object_id: int = 0
    """0 if others cannot depend on it as a whole."""
    schema_id: int | None = None
    """0 for `public`; None if it is in no schema."""
    owner_id: int | None = None
    grants: tuple[Grant, ...] = ()
    comment: str | None = None
    is_column = False
    stored_in: tuple[str, int]
    """Kind and id of the descriptor that has it."""

    # ---- Finding ----

    @classmethod
    def every(cls, place: Place) -> Iterable[Self]:
        """List the objects of the kind."""
        raise NotImplementedError

    @classmethod
    def find(cls, name: ObjectName, place: Place) -> Self | None:
        """Find an object; None if the kind has none of the name.  Raises SqlErrors."""
        raise NotImplementedError

    @classmethod
    def missing(cls, name: ObjectName, place: Place) -> SqlError:
        """Return the error for a name that no kind finds."""
        return UndefinedObjectError(f'{name.kind.lower()} "{name}" does not exist')

    # ---- Naming ----

    @property
    def key(self) -> tuple[object, ...]:
        """A value that identifies it among all objects."""
        return (type(self), self.object_id)

    @property
    def address(self) -> Address | None:
        """How pg_catalog names it; None if that does not show it."""
        return Address(self.LISTED_IN, object_oid(self.object_id))

    @property
    def is_visible(self) -> bool:
        """Whether its name finds it without a schema."""
        return True

    def named(self, *, is_qualified: bool) -> str:
        """Return its name as SQL."""
        has_schema = is_qualified and self.schema_id is not None
        return (f"{quoted_name(self.place.schema_name(self.schema_id or 0))}." if has_schema else "") + quoted_name(self.name)

    @property
    def description(self) -> str:
        """Its kind and name, for messages."""
        return f"{self.noun} {self.named(is_qualified=not self.is_visible)}"

    def sql_name(self, *, for_grant: bool = False) -> str:
        """Return its kind and name as SQL, which follow ALTER, COMMENT ON or GRANT … ON."""
        return f"{self.noun.upper()} {self.named(is_qualified=bool(self.schema_id))}"

    def definition(self) -> str | None:
        """Return the statement that creates it; None if that of another object does."""
        return None

    def later_statements(self) -> Iterator[str]:
        """Yield the statements that complete it after all rows have been loaded."""
        yield from ()

    def comment_statements(self) -> Iterator[str]:
        """Yield the statements that give it its comments."""
        if self.comment is not None:
            yield f"COMMENT ON {self.sql_name()} IS {quoted_text(self.comment)}"

    # ---- Dependencies ----

    @property
    def part_of(self) -> "CatalogObject | None":
        """The object that it is an internal part of, and that stands for it when something that it needs is dropped."""
        return None

    def needs(self) -> Iterator[Dependency]:
        """Yield the objects that it depends on."""
        if self.schema_id is not None:
            yield Dependency(self.schema_id or self.place.database.database_id)

    def needed_columns(self) -> Iterator[Dependency]:
        """Yield the columns that it uses, of tables that it `needs`.  This may parse texts, so it is asked only if columns matter."""
        yield from ()

    def unlisted_tables(self) -> Sequence[TableDescriptor]:
        """Return the tables whose parts may be `unlisted_dependents`."""
        return ()

    def unlisted_dependents(self, objects: Iterable["CatalogObject"]) -> Iterator["CatalogObject"]:
        """Yield those of some objects that need it although they do not have its id."""
        yield from ()

    def named_roles(self) -> tuple[int, ...]:
        """Return the ids of the roles in its definition, apart from owner and grants."""
        return ()

    # ---- Rights ----

    def check_owner(self, access: Access) -> None:
        """Check that the user may alter it.  Raises InsufficientPrivilegeError."""
        if self.owner_id is not None and not access.owns(self.owner_id):
            raise InsufficientPrivilegeError(f"must be owner of {self.noun} {self.name}")

    def check_may_drop(self, access: Access) -> None:
        """Check that the user owns it or its schema.  Raises InsufficientPrivilegeError."""
        if self.schema_id is None or not access.owns_schema(self.place.database.database_id, self.schema_id):
            self.check_owner(access)

    def column_id(self, name: str) -> int | None:
        """Return the id of a column, for its grants; None if there is none."""
        return None

    # ---- Changes ----

    def change(self, editor: CatalogEditor, **fields: Any) -> None:
        """Store another name, schema_id, owner_id, grants or comment."""
        raise NotImplementedError

    def remove(self, editor: CatalogEditor) -> None:
        """Remove it.  The caller removes all that depends on it."""
        raise NotImplementedError

    def relocate(self, editor: CatalogEditor, name: str, schema_id: int | None) -> None:
        """Give it another name, or move it to another schema.  Raises SqlErrors, for instance if the name is taken."""
        raise NotImplementedError

    def set_owner(self, editor: CatalogEditor, owner_id: int) -> None:
        """Change its owner.  As in PostgreSQL, the old one keeps no right, even if it had one before it was the owner."""
        if owner_id != self.owner_id:
            self.change(editor, owner_id=owner_id, grants=with_new_owner(self.grants, self.owner_id, owner_id))

    @property
    def has_own_owner(self) -> bool:
        """Whether it has an owner of its own, and not that of another object."""
        return self.owner_id is not None

    def remove_roles(self, editor: CatalogEditor, role_ids: set[int]) -> None:
        """Remove roles from its definition, because DROP OWNED names them."""


class DependencyGraph(Protocol):
    """Implemented by `dsdb.sql.ddl.graph.ObjectGraph`, which knows all kinds and so stands above them."""

    place: Place

    def find(self, name: ObjectName) -> CatalogObject:
        """Find the object that a statement names.  Raises SqlErrors."""

    async def prepare(self) -> None:
        """Derive in slices what the first call of `dependents` would derive for all tables at once."""

    def dependents(self, needed: CatalogObject, kinds: Collection[type[CatalogObject]] | None = None) -> list[tuple[CatalogObject, str]]:
        """Return the objects that directly depend on one, oldest first, each with the type of its dependency."""


GraphOf: TypeAlias = Callable[[Place], DependencyGraph]
"""`dsdb.sql.ddl.planning` passes this to the statements that must look at objects of other kinds."""


class DescribedObject[DescT: Owned](CatalogObject):
    """An object with a descriptor of its own, which is `desc`."""

    def __init__(self, place: Place, desc: DescT) -> None:
        self.place, self.desc, self.stored_in = place, desc, key_of(desc)
        self.object_id, self.name, self.owner_id, self.grants = self.stored_in[1], desc.name, desc.owner_id, desc.grants
        self.comment = desc.comment

    def change(self, editor: CatalogEditor, **fields: Any) -> None:
        """Replace fields of the descriptor, unless it has been removed."""
        current = editor.current(self.desc)
        if current is not None:
            editor.put(msgspec.structs.replace(current, **fields))

    def remove(self, editor: CatalogEditor) -> None:
        """Remove the descriptor."""
        editor.remove(self.desc)


def check_schema_right(name: str, right: Right, place: Place, access: Access) -> None:
    """Check a right of the user on a schema.  Raises InsufficientPrivilegeError."""
    if not place.names.rights_on(name, access) & right:
        raise InsufficientPrivilegeError(f"permission denied for schema {name}")


def place_of(catalog: Catalog, session: Session) -> Place:
    """Return the session's database in a version of the catalogue."""
    return Place(catalog, current_database(catalog, session), names_of(catalog, session), session)


class MemberObject(DescribedObject[MemberT]):
    """An object whose descriptor is a `Member`."""

    DESCRIPTOR: ClassVar[type[Member]]

    def __init__(self, place: Place, desc: MemberT) -> None:
        super().__init__(place, desc)
        self.noun, self.schema_id = desc.noun, desc.schema_id

    @classmethod
    def every(cls, place: Place) -> Iterable[Self]:
        """List the members of the kind."""
        members = place.catalog.members_of_kind(place.database.database_id, cls.DESCRIPTOR.KIND)
        own: list[Any] = [each for each in members if type(each) is cls.DESCRIPTOR]
        return [cls(place, each) for each in own]

    def needs(self) -> Iterator[Dependency]:
        """Yield its schema, its types, and all that its texts name."""
        types = [need for need in map(type_dependency, named_types_of(self.desc)) if need.object_id != self.object_id]
        others = [Dependency(number) for number in needed_ids(self.desc) if all(need.object_id != number for need in types)]
        return iter((*super().needs(), *types, *others))

    def needed_columns(self) -> Iterator[Dependency]:
        """Yield the columns that its texts read."""
        return (Dependency(each.table_id, NORMAL, column_id) for each in self.desc.table_references for column_id, _ in each.columns)


class RelationObject(DescribedObject[_RelationT]):
    """An object in the name space of relations."""

    LISTED_IN = "pg_class"

    def __init__(self, place: Place, desc: _RelationT) -> None:
        super().__init__(place, desc)
        self.noun, self.schema_id = kind_of_owned(desc), desc.schema_id

    @classmethod
    def missing(cls, name: ObjectName, place: Place) -> SqlError:
        """Return the error for a name that no relation of the kind has."""
        other, noun = place.names.relation(name.parts), name.kind.lower()
        if other is None:
            return UndefinedTableError(f'{noun} "{name.parts[-1]}" does not exist')
        actual = kind_of_owned(other)
        return WrongObjectTypeError(f'"{other.name}" is not a {noun}', hint=f"Use DROP {actual.upper()} to remove a {actual}.")

    @property
    def is_visible(self) -> bool:
        """Whether its name finds it without a schema."""
        return self.place.names.relation((self.name,)) == self.desc

    def relocate(self, editor: CatalogEditor, name: str, schema_id: int | None) -> None:
        """Rename or move it.  Tables do that in ALTER TABLE, together with their indexes and sequences."""
        if editor.catalog.is_relation(schema_id or self.desc.database_id, name):
            where = "" if schema_id == self.schema_id else f' in schema "{self.place.schema_name(schema_id or 0)}"'
            raise DuplicateTableError(f'relation "{name}" already exists{where}')
        self.change(editor, name=name, schema_id=schema_id)
        renew_types(editor, self.desc.database_id)


def renew_types(editor: CatalogEditor, database_id: int) -> None:
    """Give all tables of a database the types as the editor has them, whoever owns the tables.  Raises ObjectInUseError."""
    draft = editor.catalog.changed(editor.changes)
    for table in tables_with_type(draft, database_id, lambda type_: draft.present_type(type_) != type_):
        replace_dependent(editor, table, with_current_types(table, draft))


def visible_column(table: TableDescriptor, name: str) -> ColumnDescriptor:
    """Find a column that users know of.  Raises UndefinedColumnError."""
    column = table.column(name)
    if column is None or column.hidden:
        raise UndefinedColumnError(f'column "{name}" of relation "{table.name}" does not exist')
    return column
