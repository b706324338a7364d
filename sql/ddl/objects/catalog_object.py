"""What all kinds of objects have in common.  DROP, ALTER, GRANT, COMMENT, pg_depend and dumps use only this interface.

    CatalogObject ─┬─ DescribedObject ─ has a descriptor of its own: a schema, a relation, a routine …
                   ├─ TablePart ─────── is stored in its table's descriptor: a policy, a trigger, an index …
                   └─ others ────────── are stored in the database's descriptor: an enum, schema `public`

Invariants:
- An object is a view of one version of the catalogue.  Its changes go to an editor, on top of those that the editor has already.
- An object names what it needs.  Nothing stores the reverse, which `graph` derives.
"""

from collections.abc import Iterable, Iterator
from typing import Any, ClassVar, Generic, NamedTuple, Self, TypeVar

import msgspec

from dsdb.sql.bind.context.session import Session
from dsdb.sql.catalog.catalog import Catalog, key_of
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.code.named_types import id_of_type
from dsdb.sql.catalog.descriptors import DatabaseDescriptor
from dsdb.sql.catalog.grants.chains import with_new_owner
from dsdb.sql.catalog.object_ids import object_oid
from dsdb.sql.catalog.rights import Access, Owned
from dsdb.sql.catalog.roles import Grant, Right
from dsdb.sql.catalog.search_path import PUBLIC_SCHEMA, Names
from dsdb.sql.errors import InsufficientPrivilegeError, SqlError, UndefinedObjectError
from dsdb.sql.parse.object_names import ObjectName
from dsdb.sql.text.names import quoted_name, quoted_text
from dsdb.sql.types.sql_type import SqlType

NORMAL, AUTOMATIC, INTERNAL = "n", "a", "i"
"""How an object depends on another, as in pg_depend: it keeps that one from being dropped, is dropped with it, or is a part of it."""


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


class Need(NamedTuple):
    """A dependency on the object with an id, or on one of its columns.  type: the one that it stands for, which may be an array."""

    object_id: int
    strength: str = NORMAL
    column_id: int = 0
    type: SqlType | None = None


def need_of(type_: SqlType) -> Need:
    """Return the dependency on a named type."""
    return Need(id_of_type(type_), type=type_)


class Address(NamedTuple):
    """An object as pg_depend names it.  table: of pg_catalog, which lists it; column: a number, 0 for the whole object."""

    table: str
    oid: int
    column: int = 0


class CatalogObject:
    """An object of any kind."""

    WORDS: ClassVar[tuple[str, ...]] = ()
    """The words by which statements name the kind (`parse.objects.object_names`)."""
    LISTED_IN: ClassVar[str]
    """The table of pg_catalog that lists the kind."""
    DUMPED_AS: ClassVar[str] = ""
    """Its object_type in SHOW CREATE DATABASE."""
    FIRST_GRANTS: ClassVar[tuple[Grant, ...]] = ()
    """The grants of a new object."""

    place: Place
    noun: str
    """What it is, as messages name it."""
    name: str
    object_id: int = 0
    """0 if others cannot depend on it as a whole."""
    schema_id: int | None = None
    """0 for `public`; None if it is in no schema."""
    owner_id: int | None = None
    grants: tuple[Grant, ...] = ()
    comment: str | None = None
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
        """What tells it from all other objects."""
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
        """Return its name as statements have it."""
        has_schema = is_qualified and self.schema_id is not None
        return (f"{quoted_name(self.place.schema_name(self.schema_id or 0))}." if has_schema else "") + quoted_name(self.name)

    @property
    def description(self) -> str:
        """Its kind and name, as messages have them."""
        return f"{self.noun} {self.named(is_qualified=not self.is_visible)}"

    def written(self, *, for_grant: bool = False) -> str:
        """Return its kind and name, as dumps have them after ALTER, COMMENT ON or GRANT … ON."""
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
            yield f"COMMENT ON {self.written()} IS {quoted_text(self.comment)}"

    # ---- Dependencies ----

    @property
    def whole(self) -> "CatalogObject | None":
        """The object that it is an internal part of, and that stands for it when something that it needs is dropped."""
        return None

    def needs(self) -> Iterator[Need]:
        """Yield the objects that it depends on."""
        if self.schema_id is not None:
            yield Need(self.schema_id or self.place.database.database_id)

    def needed_columns(self) -> Iterator[Need]:
        """Yield the columns that it uses, of tables that it `needs`.  This may parse texts, so it is asked only if columns matter."""
        yield from ()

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

    def give(self, editor: CatalogEditor, owner_id: int) -> None:
        """Change its owner.  As in PostgreSQL, the old one keeps no right, even if it had one before it was the owner."""
        if owner_id != self.owner_id:
            self.change(editor, owner_id=owner_id, grants=with_new_owner(self.grants, self.owner_id, owner_id))

    @property
    def is_owned_alone(self) -> bool:
        """Whether it has an owner of its own, and not that of another object."""
        return self.owner_id is not None

    def forget_roles(self, editor: CatalogEditor, role_ids: set[int]) -> None:
        """Remove roles from its definition, because DROP OWNED names them."""


_HeldT = TypeVar("_HeldT", bound=Owned)


class DescribedObject(CatalogObject, Generic[_HeldT]):
    """An object with a descriptor of its own, which is `held`."""

    def __init__(self, place: Place, held: _HeldT) -> None:
        self.place, self.held, self.stored_in = place, held, key_of(held)
        self.object_id, self.name, self.owner_id, self.grants = self.stored_in[1], held.name, held.owner_id, held.grants
        self.comment = held.comment

    def change(self, editor: CatalogEditor, **fields: Any) -> None:
        """Replace fields of the descriptor, unless it has been removed."""
        current = editor.current(self.held)
        if current is not None:
            editor.put(msgspec.structs.replace(current, **fields))

    def remove(self, editor: CatalogEditor) -> None:
        """Remove the descriptor."""
        editor.remove(self.held)


def check_schema_right(name: str, right: Right, place: Place, access: Access) -> None:
    """Check a right of the user on a schema.  Raises InsufficientPrivilegeError."""
    if not place.names.rights_on(name, access) & right:
        raise InsufficientPrivilegeError(f"permission denied for schema {name}")
