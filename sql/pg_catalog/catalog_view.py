"""The catalogue as the virtual tables show it to one statement: the objects of its database, the virtual tables, and their oids.

Invariants:
- A lookup of some oids or names takes time for these, not for all tables.
- The view notes whether a producer of rows has used the session or volatile state, so that `row_cache` knows who can share the rows.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from functools import cached_property
from typing import TypeAlias

import msgspec

from dsdb.sql.bind.context.session import Session, current_database, names_of
from dsdb.sql.bind.definitions.deparse.display import Display
from dsdb.sql.bind.stored.expression_printer import Style
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.code.composite_types import CompositeDescriptor
from dsdb.sql.catalog.code.member import Member
from dsdb.sql.catalog.descriptors import (
    CheckDescriptor,
    DatabaseDescriptor,
    ForeignKeyDescriptor,
    IndexDescriptor,
    IndexState,
    SequenceDescriptor,
    TableDescriptor,
)
from dsdb.sql.catalog.large_objects import users_own
from dsdb.sql.catalog.object_ids import (
    DATABASE_OWNER,
    PUBLIC_OID,
    ROOT_OID,
    descriptor_id,
    index_oids,
    object_oid,
    relation_ids_of,
    role_oid,
    row_constraint_oids,
    schema_oid,
    table_ids_of_part,
)
from dsdb.sql.catalog.options.tablespaces import tablespace_of
from dsdb.sql.catalog.rights import Access, Owned
from dsdb.sql.catalog.roles import PUBLIC_ID, ROOT, ROOT_ID, RoleDescriptor
from dsdb.sql.catalog.search_path import PUBLIC_SCHEMA, Names, schema_name
from dsdb.sql.catalog.table_caches import table_cache
from dsdb.sql.catalog.virtual.information_schema import INFORMATION_SCHEMA, INFORMATION_TABLES
from dsdb.sql.catalog.virtual.own_types import OWN_TYPE_NAMES, ROW_TYPES
from dsdb.sql.catalog.virtual.pg_catalog import (
    FUNCTION_TABLES,
    PG_CATALOG,
    catalog_tables,
)
from dsdb.sql.catalog.virtual.system_tables import SYSTEM_SCHEMA, SYSTEM_TABLES, is_virtual, virtual_by_oid, virtual_schema
from dsdb.sql.ddl.core.objects import CatalogObject, MemberObject, Place
from dsdb.sql.ddl.extensions import InstalledExtension, extensions_used_by
from dsdb.sql.ddl.graph import KINDS, NON_RELATION_KINDS, has_kinds, with_parts
from dsdb.sql.ddl.schemas import PublicSchema, Schema
from dsdb.sql.ddl.tables.objects import relation_object, tables_of
from dsdb.sql.ddl.types.domains import DomainConstraint
from dsdb.sql.ddl.types.enums import Enum
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.text.names import NAME_BYTES_MAX, checked_name_parts, quoted_name
from dsdb.sql.types.sql_type import SqlType
from dsdb.sql.types.type_ids import EXTENSION_OF_TYPE, type_text
from dsdb.storage.datum import Datum
from dsdb.storage.keys import Span

Fields: TypeAlias = dict[str, Datum]
"""A row by column name.  Columns that it lacks are NULL in views, and 0, false or NULL in tables."""
Rows: TypeAlias = Iterator[Fields]
SCHEMA_OIDS = {PG_CATALOG: 11, SYSTEM_SCHEMA: 12, INFORMATION_SCHEMA: 13_000}
PG_CATALOG_OID = SCHEMA_OIDS[PG_CATALOG]
UTF8 = 6
"""PostgreSQL's number of the encoding."""
USER_OID = 9
"""Oid of the session's user, if it has no role."""
_MEMBER_KINDS = {kind.DESCRIPTOR: kind for kind in KINDS if issubclass(kind, MemberObject)}
_COMMENTED_KINDS = frozenset([*[kind for kind in KINDS if kind.DUMPED_AS not in ("", "sequence")], DomainConstraint])
_TABLES_MAX = 20_000
_extension_users: dict[int, tuple[TableDescriptor, bool]] = table_cache(lambda known: known[0])
"""By table id: a version of the table, and whether it uses an extension."""
Relation: TypeAlias = TableDescriptor | SequenceDescriptor
Wanted: TypeAlias = Mapping[str, Collection[Datum]]
"""The only values of some columns, by column name, that a query asks a fetched table for."""


class Index:
    """An index with its table."""

    def __init__(self, oid: int, table: TableDescriptor, index: IndexDescriptor) -> None:
        self.oid = oid
        self.table = table
        self.index = index
        self.is_primary = index is table.primary

    @property
    def is_constraint(self) -> bool:
        """Whether it belongs to a PRIMARY KEY or UNIQUE constraint."""
        return self.is_primary or self.index.is_constraint

    @property
    def comment(self) -> str | None:
        """The comment on the index itself."""
        return self.index.index_comment if self.is_constraint else self.index.comment


class CatalogView:
    """The objects that a statement sees.

    catalog: replaces the statement's.  only: the relations that it lists; None for all.  Others are still found by oid or name.
    """

    def __init__(self, execution: Execution, catalog: Catalog | None = None, only: Sequence[Relation] | None = None) -> None:
        self._execution, self._only = execution, only
        self.catalog = execution.catalog if catalog is None else catalog
        self.database_id = current_database(execution.catalog, execution.session).database_id
        self.postgres = execution.session.settings.postgres
        """The version that the session sees.  Each has its own cached rows."""
        self.cache = execution.services.catalog_rows
        self._virtual = virtual_by_oid(self.postgres)
        self.lists_non_relations = not only
        """Whether it lists the objects that belong to no relation."""
        self.uses_session = False
        """Whether a caller has used the session's user or search path."""
        self.volatile_uses = 0
        """Counts the uses of `execution`."""
        self._relations: list[Relation] | None = None
        self._indexes: dict[int, list[Index]] = {}
        """Caches of `relations`, and of `indexes_of` by table id."""
        self.range_sizes: Sequence[tuple[Span, int]] = ()
        """Size of each range in bytes, if the statement needs them."""
        self.blockers: Mapping[int, tuple[int, ...]] = {}
        """The processes that each waiting one waits for, if the statement needs them."""

    @property
    def execution(self) -> Execution:
        """The statement, which has volatile state.  Rows that are made with it are not cached."""
        self.volatile_uses += 1
        return self._execution

    @property
    def _session(self) -> Session:
        self.uses_session = True
        return self._execution.session

    @property
    def user(self) -> str:
        """The name of the session's user."""
        return self._session.user

    @cached_property
    def database(self) -> DatabaseDescriptor:
        """The session's database."""
        return current_database(self.catalog, self._execution.session)

    @cached_property
    def names(self) -> Names:
        """The names that the session can use."""
        return names_of(self.catalog, self._session)

    @cached_property
    def access(self) -> Access:
        """What the user may do."""
        return Access(self.catalog, self._session.current_user)

    @cached_property
    def place(self) -> Place:
        """The database, for the kinds of objects."""
        return Place(self.catalog, self.database, self.names, self._session)

    def objects(self, kinds: Collection[type[CatalogObject]] = KINDS) -> Iterator[CatalogObject]:
        """Yield the listed objects of some kinds."""
        for kind in NON_RELATION_KINDS if self.lists_non_relations else ():
            yield from kind.every(self.place) if kind in kinds else ()
        for relation in self.relations():
            if (isinstance(relation, SequenceDescriptor) or not is_virtual(relation)) and has_kinds(relation, kinds):
                yield from [each for each in with_parts(self.place, relation, kinds) if type(each) in kinds]

    def tablespace_oid(self, held: DatabaseDescriptor | TableDescriptor | IndexDescriptor) -> int:
        """Return the oid of an object's tablespace; 0 for the default."""
        return 0 if tablespace_of(held, self.catalog) is None else object_oid(held.tablespace_id)

    def tablespace_name(self, held: TableDescriptor | IndexDescriptor) -> str | None:
        """Return the name of an object's tablespace; None for the default."""
        return None if (found := tablespace_of(held, self.catalog)) is None else found.name

    def statistics_target(self, target: int) -> int | None:
        """Return a statistics target as the session sees it.  target: -1 for the default."""
        return self.postgres.default_statistics_target if target < 0 else target

    def members[MemberT: Member](self, kind: type[MemberT]) -> list[MemberT]:
        """Return the database's descriptors of one kind, such as its domains."""
        return [each for each in self.catalog.members(self.database_id) if isinstance(each, kind)]

    def object(self, object_id: int) -> CatalogObject | None:
        """Find an object by the id that others need it by."""
        catalog, place = self.catalog, self.place
        if object_id == self.database_id:
            return PublicSchema(place)
        if (relation := catalog.table_by_id(object_id) or catalog.sequence_by_id(object_id)) is not None:
            return relation_object(place, relation)
        if (schema := catalog.schema_by_id(object_id)) is not None:
            return Schema(place, schema)
        if (member := catalog.member(object_id)) is not None:
            return _MEMBER_KINDS[type(member)](place, member) if type(member) in _MEMBER_KINDS else None
        return next((each for each in Enum.every(place) if each.object_id == object_id), None)

    @cached_property
    def comments(self) -> dict[str, dict[int, str]]:
        """The comments on other objects than relations, columns, indexes and constraints, by the table that lists them and by oid."""
        found: dict[str, dict[int, str]] = {}
        for each in self.objects(_COMMENTED_KINDS):
            if each.comment and (address := each.address) is not None:
                found.setdefault(address.table, {})[address.oid] = each.comment
        return found

    @cached_property
    def extensions(self) -> list[InstalledExtension]:
        """The extensions of the database."""
        others = [each for kind in NON_RELATION_KINDS for each in kind.every(self.place)]
        parts = [part for table in tables_of(self.place) if self._uses_extension(table) for part in with_parts(self.place, table)[1:]]
        return InstalledExtension.installed(self.place, [*others, *parts])

    def _uses_extension(self, table: TableDescriptor) -> bool:
        known = _extension_users.get(table.table_id)
        if known is None or known[0] is not table:
            known = (table, any(map(extensions_used_by, with_parts(self.place, table)[1:])))
            if len(_extension_users) >= _TABLES_MAX:
                _extension_users.clear()
            _extension_users[table.table_id] = known
        return known[1]

    def extension_schema_oid(self, name: str | None) -> int:
        """Return the oid of the schema that has the members of an extension, or with None those of no extension."""
        schema = self.names.extension_schema(name)
        return PG_CATALOG_OID if schema is None else next(oid for oid, known in self.schemas() if known == schema)

    def parts_of(self, text: str) -> tuple[str, ...]:
        """Split the name of an object that a function is given.  Raises SqlErrors if it is malformed, or without USAGE on its schema."""
        parts = checked_name_parts(text)
        self.names.check_usage(parts, self.access)
        return parts

    def display(self, *, is_pretty: bool = False) -> Display:
        """Return the printer of stored expressions and queries for the session."""
        session = self._session
        return Display(self.names, Style.PRETTY if is_pretty else Style.POSTGRES, session.settings["timezone"], session)

    def role(self, oid: int) -> RoleDescriptor | None:
        """Find a role by oid.  A user without a role acts as `root`."""
        if oid == USER_OID:
            return msgspec.structs.replace(ROOT, name=self.user)
        return self.catalog.role_by_id(ROOT_ID if oid == ROOT_OID else descriptor_id(oid))

    def role_name(self, oid: int) -> str | None:
        """Return the name of the role with an oid."""
        role = self.role(oid)
        return None if role is None else role.name

    def role_text(self, role_id: int) -> str:
        """Return the name of a role for a list of rights; nothing for PUBLIC."""
        role = self.role(role_oid(role_id))
        return "" if role_id == PUBLIC_ID else str(role_oid(role_id)) if role is None else quoted_name(role.name)

    def owner(self, desc: Owned) -> str:
        """Return the name of an object's owner."""
        role = self.catalog.role_by_id(desc.owner_id)
        return f"unknown (OID={role_oid(desc.owner_id)})" if role is None else role.name

    # Schemas.

    def schemas(self) -> Iterator[tuple[int, str]]:
        """Yield oid and name of each schema."""
        yield from ((oid, name) for name, oid in SCHEMA_OIDS.items())
        if self.database.has_public:
            yield PUBLIC_OID, PUBLIC_SCHEMA
        for schema in users_own(self.catalog, self.database_id, self.catalog.schemas(self.database_id)):
            yield object_oid(schema.schema_id), schema.name

    @property
    def public_owner_id(self) -> int:
        """The id of the role that is shown as the owner of schema `public`."""
        return DATABASE_OWNER.role_id if self.database.public_owner_id is None else self.database.public_owner_id

    def schema_oid(self, relation: Relation) -> int:
        """Return the oid of the schema that a relation is in."""
        if isinstance(relation, TableDescriptor) and is_virtual(relation):
            return SCHEMA_OIDS[virtual_schema(relation)]
        return schema_oid(relation.schema_id)

    def schema_name(self, relation: Relation) -> str:
        """Return the name of the schema that a relation is in."""
        if isinstance(relation, TableDescriptor) and is_virtual(relation):
            return virtual_schema(relation)
        return schema_name(self.catalog, relation)

    def user_type(self, oid: int) -> SqlType | None:
        """Return the user's type with an oid, which may be the row type of a table or an array."""
        return self.names.type_by_oid(oid)

    def is_own_type_visible(self, schema: str, name: str) -> bool:
        """Tell whether its name alone stands for a type of pg_catalog or information_schema."""
        return schema == PG_CATALOG or (schema in self.names.path and self.names.type((name,)) is None)

    def type_text(self, oid: int, modifier: int | None = None) -> str:
        """Return the SQL name of a type, with its schema if search_path lacks that."""
        if oid in OWN_TYPE_NAMES:
            schema, name = OWN_TYPE_NAMES[oid]
            return name if self.is_own_type_visible(schema, name) else f"{schema}.{name}"
        found = self.user_type(oid)
        if found is None:
            return ".".join([*map(quoted_name, self.names.extension_qualifiers(EXTENSION_OF_TYPE.get(oid))), type_text(oid, modifier)])
        return ".".join(map(quoted_name, self.names.type_parts(found))) + "[]" * (found.is_array and found.domain is None)

    # Relations.

    def relations(self) -> Iterator[Relation]:
        """Yield the listed tables, views and sequences."""
        if self._relations is None:
            listed = (*self.catalog.relations(self.database_id), *self._virtual.values()) if self._only is None else self._only
            own = users_own(self.catalog, self.database_id, listed)
            self._relations = [each for each in own if not isinstance(each, SequenceDescriptor) or not self.is_hidden(each)]
        return iter(self._relations)

    def virtual_tables(self) -> Sequence[Relation]:
        """List the virtual tables."""
        return list(self._virtual.values())

    def tables(self) -> Iterator[TableDescriptor]:
        """Do the same, without sequences."""
        return (found for found in self.relations() if isinstance(found, TableDescriptor))

    def wanted_relations(self, wanted: Wanted, *columns: str) -> Iterator[Relation]:
        """Yield at least the relations that a query asks for.  columns: those that have a relation's oid or name."""
        values = next((wanted[name] for name in columns if name in wanted), None)
        found = [None] if values is None else list(map(self.holders, values))
        only = None if None in found else {relation_oid(each): each for some in found for each in some or ()}
        return CatalogView(self._execution, self.catalog, None if only is None else [only[oid] for oid in sorted(only)]).relations()

    def holders(self, value: Datum) -> list[Relation] | None:
        """Return the relations that an object with an oid or a name may be or belong to; None if it may be any."""
        if isinstance(value, int):
            if (virtual := self._virtual.get(ROW_TYPES[value].table_id if value in ROW_TYPES else value)) is not None:
                return [virtual]
            if (ids := relation_ids_of(value)) is None:
                return None
            # As in `index`, the first of tables whose ids give the same oids has them.
            for each in ids:
                found = self.catalog.table_by_id(each) or self.catalog.sequence_by_id(each)
                if found is not None and found.database_id == self.database_id:
                    return [found]
            return []
        # The name of an array type may be cut.
        if not isinstance(value, str) or value.startswith("pg_toast") or (value[:1] == "_" and len(value.encode()) > NAME_BYTES_MAX - 4):
            return None
        if "_not_null" in value:
            return None  # generated names of NOT NULL are not stored
        finders = (self.catalog.tables_with_index, self.catalog.tables_with_constraint)
        with_part = [
            self.catalog.table_by_id(each) for schema_id in self._schema_ids for find in finders for each in find(schema_id, value)
        ]
        # The name of an array type begins with an underscore.
        named = [*self._named((value, value.removeprefix("_"))), *filter(None, with_part)]
        return list({relation_oid(each): each for each in named}.values())

    @cached_property
    def _schema_ids(self) -> list[int]:
        return [self.database_id, *(schema.schema_id for schema in self.catalog.schemas(self.database_id))]

    def is_hidden(self, sequence: SequenceDescriptor) -> bool:
        """Tell whether a sequence numbers the rows of a table without a primary key."""
        table = self.catalog.table_by_id(sequence.owner_table_id) if sequence.owner_table_id is not None else None
        columns = () if table is None else table.columns
        return any(found.hidden and found.identity is not None and found.identity.sequence_id == sequence.sequence_id for found in columns)

    def _named(self, names: Collection[str]) -> Iterator[Relation]:
        schemas = (SYSTEM_TABLES, INFORMATION_TABLES, catalog_tables(self.postgres))
        for name in names:
            for schema_id in self._schema_ids:
                found = self.catalog.table(schema_id, name) or self.catalog.sequence(schema_id, name)
                if found is not None:
                    yield found
            yield from (tables[name] for tables in schemas if name in tables and name not in FUNCTION_TABLES)

    def relation(self, oid: int) -> Relation | None:
        """Find a table, view or sequence of this database by oid."""
        if oid in self._virtual:
            return self._virtual[oid]
        number = descriptor_id(oid)
        found = self.catalog.table_by_id(number) or self.catalog.sequence_by_id(number)
        return found if found is not None and found.database_id == self.database_id else None

    def is_visible(self, relation: Relation) -> bool:
        """Tell whether the relation's name finds it without a schema."""
        if isinstance(relation, TableDescriptor) and is_virtual(relation):
            return virtual_schema(relation) == PG_CATALOG and self.names.relation((relation.name,)) is None
        return self.names.relation((relation.name,)) is relation

    # Indexes and constraints.

    def indexes_of(self, table: TableDescriptor) -> Sequence[Index]:
        """Return the indexes that users know of, with that of the primary key."""
        if is_virtual(table):
            return ()
        known = self._indexes.get(table.table_id)
        if not known or known[0].table is not table:
            oids = index_oids(table)
            found = [] if table.query is not None or table.has_hidden_key(table.primary) else [table.primary]
            found += [index for index in table.indexes if index.state is IndexState.PUBLIC]
            known = self._indexes[table.table_id] = [Index(oids[index.index_id], table, index) for index in found]
        return known

    def indexes(self) -> Iterator[Index]:
        """Yield the indexes of the listed tables."""
        yield from (found for table in self.tables() for found in self.indexes_of(table))

    def index(self, oid: int) -> Index | None:
        """Find an index by oid."""
        table = self._table_of_part(oid)
        return None if table is None else next((found for found in self.indexes_of(table) if found.oid == oid), None)

    def row_constraint(self, oid: int) -> tuple[TableDescriptor, CheckDescriptor | ForeignKeyDescriptor] | None:
        """Find a CHECK constraint or foreign key by oid."""
        table = self._table_of_part(oid)
        return None if table is None else next(((table, each) for known, each in row_constraint_oids(table) if known == oid), None)

    def _table_of_part(self, oid: int) -> TableDescriptor | None:
        for table_id in table_ids_of_part(oid):
            found = self.catalog.table_by_id(table_id)
            if found is not None and found.database_id == self.database_id:
                return found
        return None


def relation_oid(relation: Relation) -> int:
    """Return the oid of a table, view or sequence."""
    if isinstance(relation, SequenceDescriptor):
        return object_oid(relation.sequence_id)
    return relation.table_id if is_virtual(relation) else object_oid(relation.table_id)


def attribute_numbers(table: TableDescriptor) -> dict[int, int]:
    """Return the number of each column that users know of, by column id."""
    return {column.column_id: number for number, column in enumerate((column for column in table.columns if not column.hidden), start=1)}


def full_name(view: CatalogView, relation: Relation) -> str:
    """Return the name of a relation with its schema, as SQL."""
    return f"{quoted_name(view.schema_name(relation))}.{quoted_name(relation.name)}"


def short_name(view: CatalogView, relation: Relation) -> str:
    """Return the name of a relation as SQL, with its schema only if search_path lacks that."""
    return quoted_name(relation.name) if view.is_visible(relation) else full_name(view, relation)


def composites(view: CatalogView) -> list[CompositeDescriptor]:
    """List the composite types."""
    return view.members(CompositeDescriptor) if view.lists_non_relations else []


def find_composite(view: CatalogView, oid: int) -> CompositeDescriptor | None:
    """Find a composite type by its oid in pg_class."""
    found = view.catalog.member(descriptor_id(oid))
    return found if isinstance(found, CompositeDescriptor) and found.database_id == view.database_id else None
