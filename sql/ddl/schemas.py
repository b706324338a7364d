"""Schemas: their kinds of objects, and CREATE SCHEMA.

Not here: DROP, COMMENT ON, RENAME TO, SET SCHEMA and OWNER TO (`dsdb.sql.ddl.generic`).
"""

from collections.abc import Iterable, Iterator
from typing import Any, Self

import msgspec

from dsdb.sql.bind.context.session import names_of
from dsdb.sql.bind.definitions.enum_migration import migrate_types
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.descriptors import DatabaseDescriptor, SchemaDescriptor
from dsdb.sql.catalog.grants.chains import with_new_owner
from dsdb.sql.catalog.large_objects import users_own
from dsdb.sql.catalog.object_ids import DATABASE_OWNER, PUBLIC_OID
from dsdb.sql.catalog.rights import Access, denied
from dsdb.sql.catalog.roles import PUBLIC_ID, Grant, Right
from dsdb.sql.catalog.search_path import PUBLIC_SCHEMA, Names
from dsdb.sql.catalog.virtual.system_tables import VIRTUAL_SCHEMAS
from dsdb.sql.ddl.core.checks import PRESENT_USER, first_grants, new_owner_id
from dsdb.sql.ddl.core.objects import Address, CatalogObject, DescribedObject, Place, place_of
from dsdb.sql.ddl.core.plan import DdlPlan
from dsdb.sql.errors import DuplicateSchemaError, FeatureNotSupportedError, ReservedNameError
from dsdb.sql.parse.object_names import ObjectName
from dsdb.sql.parse.schema.databases import CreateSchemaStatement
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Notice
from dsdb.sql.session.state.session_state import SessionState

_MOVE_HINT = "Create the other schema, and move the objects with ALTER ... SET SCHEMA."


class Schema(DescribedObject[SchemaDescriptor]):
    """A schema other than `public`."""

    WORDS = ("SCHEMA",)
    LISTED_IN = "pg_namespace"
    DUMPED_AS = "schema"
    noun = "schema"

    @classmethod
    def every(cls, place: Place) -> Iterable[Self]:
        """List the schemas."""
        return [
            cls(place, each)
            for each in users_own(place.catalog, place.database.database_id, place.catalog.schemas(place.database.database_id))
        ]

    @classmethod
    def find(cls, name: ObjectName, place: Place) -> Self | None:
        """Find a schema.  Raises InvalidSchemaNameError, FeatureNotSupportedError."""
        if name.parts[0] in VIRTUAL_SCHEMAS:
            raise FeatureNotSupportedError(f'schema "{name}" cannot be changed or dropped: each database has it')
        found = place.names.schema(name.parts[0])
        return None if found is None else cls(place, found)

    def definition(self) -> str:
        """Return CREATE SCHEMA."""
        return f"CREATE {self.sql_name()}"

    def relocate(self, editor: CatalogEditor, name: str, schema_id: int | None) -> None:
        """Rename it."""
        if is_schema(name, self.place.names):
            raise DuplicateSchemaError(f'schema "{name}" already exists')
        if name == PUBLIC_SCHEMA:
            raise FeatureNotSupportedError('a schema cannot be renamed to "public"', hint=_MOVE_HINT)
        check_schema_name(name)
        migrate_types([labels for labels in self.place.database.types if labels.schema_id == self.object_id], editor, self.place.session)
        self.change(editor, name=name)


def is_schema(name: str, names: Names) -> bool:
    """Tell whether a schema has a name, a built-in one too."""
    return name in VIRTUAL_SCHEMAS or names.schema_id(name) is not None


def check_schema_name(name: str) -> None:
    """Check that users may give a schema a name.  Raises ReservedNameError."""
    if name.startswith("pg_"):
        raise ReservedNameError(f'unacceptable schema name "{name}"', detail='The prefix "pg_" is reserved for system schemas.')


class PublicSchema(CatalogObject):
    """Schema `public`.  It has the id of its database, whose descriptor has its owner, its grants and its comment."""

    WORDS = ("SCHEMA",)
    LISTED_IN = "pg_namespace"
    DUMPED_AS = "schema"
    FIRST_GRANTS = (Grant(PUBLIC_ID, Right.USAGE),)
    noun, name = "schema", PUBLIC_SCHEMA

    def __init__(self, place: Place) -> None:
        database = place.database
        self.place, self.object_id, self.stored_in = place, database.database_id, ("database", database.database_id)
        self.owner_id, self.grants, self.comment = database.owner_of_public, database.public_grants, database.public_comment

    @classmethod
    def every(cls, place: Place) -> Iterator[Self]:
        """Yield it, unless it has been dropped."""
        if place.database.has_public:
            yield cls(place)

    @classmethod
    def find(cls, name: ObjectName, place: Place) -> Self | None:
        """Find it by its name."""
        return cls(place) if name.parts == (PUBLIC_SCHEMA,) and place.database.has_public else None

    @property
    def address(self) -> Address:
        """It has PostgreSQL's oid."""
        return Address(self.LISTED_IN, PUBLIC_OID)

    @property
    def has_own_owner(self) -> bool:
        """At first it belongs to the owner of the database."""
        return self.place.database.public_owner_id is not None

    def change(self, editor: CatalogEditor, **fields: Any) -> None:
        """Store its owner, grants or comment.  No comment is an empty one, because None stands for that of PostgreSQL."""
        self._store(editor, **{f"public_{name}": "" if value is None else value for name, value in fields.items()})

    def create(self, editor: CatalogEditor, owner_id: int | None) -> None:
        """Create it again, with only the grants that default privileges give.  owner_id: None for whoever owns the database."""
        owner = None if owner_id is None else editor.catalog.role_by_id(owner_id)
        grants = () if owner is None else first_grants((), "schema", 0, owner, self.place.database)
        self._store(editor, has_public=True, public_owner_id=owner_id, public_grants=grants)

    def remove(self, editor: CatalogEditor) -> None:
        """Remove it with its grants, its comment and the default privileges in it."""
        left = tuple([each for each in self._current(editor).default_grants if each.schema_id != 0])
        self._store(editor, has_public=False, public_owner_id=None, public_grants=(), public_comment="", default_grants=left)

    def relocate(self, editor: CatalogEditor, name: str, schema_id: int | None) -> None:
        """Refuse to rename it."""
        raise FeatureNotSupportedError('schema "public" cannot be renamed', hint=_MOVE_HINT)

    def give_to_database_owner(self, editor: CatalogEditor, access: Access) -> None:
        """Let it belong to whoever owns the database.  Raises InsufficientPrivilegeError."""
        if self.has_own_owner:
            database = self.place.database
            access.check_owner(database)
            self._store(editor, public_owner_id=None, public_grants=with_new_owner(self.grants, self.owner_id, database.owner_id))

    def _current(self, editor: CatalogEditor) -> DatabaseDescriptor:
        database = editor.current(self.place.database)
        assert database is not None, "the session's"
        return database

    def _store(self, editor: CatalogEditor, **fields: Any) -> None:
        editor.put(msgspec.structs.replace(self._current(editor), **fields))
        # The statement has checked the rights on the schema, whose owner need not own the database.
        editor.excused.add(self.stored_in)


def plan_create_schema(statement: CreateSchemaStatement) -> DdlPlan:
    """Plan CREATE SCHEMA."""

    owner = None if statement.owner in PRESENT_USER else statement.owner

    async def edit(execution: Execution, editor: CatalogEditor) -> tuple[Notice, ...]:
        session = execution.session
        name, names = new_schema_name(statement, session), names_of(editor.catalog, session)
        if is_schema(name, names):
            if statement.if_not_exists:
                return (Notice(f'schema "{name}" already exists, skipping', DuplicateSchemaError.sqlstate),)
            raise DuplicateSchemaError(f'schema "{name}" already exists')
        check_schema_name(name)
        if name == PUBLIC_SCHEMA:
            _create_public(owner, editor, session)
            return ()
        owner_id = new_owner_id(owner, editor, session)
        editor.add_schema(SchemaDescriptor(schema_id=await editor.new_id(), database_id=names.database_id, name=name, owner_id=owner_id))
        return ()

    return DdlPlan("CREATE SCHEMA", edit)


def new_schema_name(statement: CreateSchemaStatement, session: SessionState) -> str:
    """Return the name of a new schema, which is that of its owner by default."""
    return statement.name or (session.current_user if statement.owner is None or statement.owner in PRESENT_USER else statement.owner)


def _create_public(owner: str | None, editor: CatalogEditor, session: SessionState) -> None:
    place, access = place_of(editor.catalog, session), Access(editor.catalog, session.current_user)
    if not access.rights(place.database) & Right.CREATE:
        raise denied(place.database)
    if owner == DATABASE_OWNER.name:
        access.check_owner(place.database)
    PublicSchema(place).create(editor, None if owner == DATABASE_OWNER.name else new_owner_id(owner, editor, session))
