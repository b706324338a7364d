"""The catalogue at one version: the descriptors of roles, databases, schemas, tables, sequences and members, by id and by name.

Invariants:
- A version is immutable, except for its lease.
- A look-up by name or owner takes the same time however many tables there are.  Otherwise creating them all would take quadratic time.
- Tables and sequences of a schema share one name space.  The id of schema `public` is that of its database.

Not here: how it is stored (`catalog_rows`), how a new version is made (`catalog_editor`), and which one a statement may use (`leases`).
"""

import itertools
from bisect import bisect_left
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from functools import cached_property
from typing import Any, TypeAlias

import msgspec

from dsdb.scheduler import turn
from dsdb.sql.catalog.code.composite_types import CompositeDescriptor
from dsdb.sql.catalog.code.extensions import PG_CRON, fixed_extension
from dsdb.sql.catalog.code.member import Member
from dsdb.sql.catalog.code.named_types import types_within, with_each_type
from dsdb.sql.catalog.code.publications import PublicationDescriptor
from dsdb.sql.catalog.code.routines import RoutineDescriptor
from dsdb.sql.catalog.code.statistics_objects import StatisticsDescriptor
from dsdb.sql.catalog.descriptors import (
    IMPLICIT_DATABASE,
    DatabaseDescriptor,
    IndexDescriptor,
    SchemaDescriptor,
    SequenceDescriptor,
    TableDescriptor,
)
from dsdb.sql.catalog.predefined_roles import PREDEFINED_BY_ID, PREDEFINED_BY_NAME
from dsdb.sql.catalog.released.cron_privileges import corrected_members
from dsdb.sql.catalog.roles import ROOT, RoleDescriptor
from dsdb.sql.catalog.shared_map import SharedMap
from dsdb.sql.catalog.stored.row_types import row_type_of
from dsdb.sql.catalog.stored_kinds import MEMBER_KINDS
from dsdb.sql.text.names import generated_name
from dsdb.sql.types.sql_type import SqlType
from dsdb.storage import formats
from dsdb.storage.timestamp import MAX_TIMESTAMP, MIN_TIMESTAMP, Timestamp

_NO_PARENT = 0
EDITIONS = 1 << 20
"""Editions that one version may have on a node."""
KINDS = ("role", "database", "schema", "table", "sequence", *MEMBER_KINDS)
SLICE_DESCRIPTORS = 8
"""Descriptors that are checked, encoded or decoded before other tasks may run: less than a millisecond."""
_MEMBER = "member"
"""Members of all kinds share their dictionaries."""
_IN_SCHEMAS = ("table", "sequence", _MEMBER)

AnyDescriptor: TypeAlias = RoleDescriptor | DatabaseDescriptor | SchemaDescriptor | TableDescriptor | SequenceDescriptor | Member
Changes: TypeAlias = Mapping[tuple[str, int], tuple[AnyDescriptor | None, AnyDescriptor | None]]
"""(kind, id) → (descriptor before, descriptor after).  The kind is one of KINDS."""


class IndexGarbage(msgspec.Struct, frozen=True, array_like=True):
    """An index that was dropped; its rows are still stored."""

    database_id: int
    table_id: int
    index_id: int


class SchemaBarrier(msgspec.Struct, frozen=True, array_like=True):
    """Keeps all transactions except `owner` from a table.  After `until` any node may remove it."""

    table_id: int
    owner: bytes
    until: Timestamp
    admits_readers: bool = False
    """Whether queries may pass, because the owner will put up a full barrier before it commits."""
    node_id: int = 0
    """The owner's node.  Once that has no lease, any node may remove the barrier, also before `until`.  Nodes of 0.6 store none, because
    their commits do not check that the barrier is still there."""


class TableWatch(msgspec.Struct, frozen=True, array_like=True):
    """Makes statements store their locks on a table, because LOCK TABLE uses it (`dsdb.sql.locks.watches`).

    modes: the bits of the `LockMode`s concerned; version: of the catalogue, since which the watch is as it is.
    """

    database_id: int
    table_id: int
    modes: int
    version: int


class VersionChange(msgspec.Struct, frozen=True, array_like=True):
    """The stored rows that a version of the catalogue changed, by kind (as of `Changes`, `fence` and `watch`) and id."""

    version: int
    changed: tuple[tuple[str, int], ...]


_draft_versions = itertools.count(-1, -1)
_NOTHING: Mapping[str, Any] = {}
_Mention: TypeAlias = tuple[str, int, str]
"""What finds a descriptor besides its id and name: a kind of mention, an id, and a name or "".  See `_mentions`."""


class Catalog:
    """The catalogue at one version.  Immutable except for its lease.

    barriers, watches: by table id; recent: the latest changes, newest last; format: see `catalog_format`.  A negative version is a draft,
    which only one transaction sees.
    """

    def __init__(
        self,
        version: int,
        databases: Iterable[DatabaseDescriptor],
        tables: Iterable[TableDescriptor],
        sequences: Iterable[SequenceDescriptor],
        *,
        schemas: Iterable[SchemaDescriptor] = (),
        roles: Iterable[RoleDescriptor] = (),
        members: Iterable[Member] = (),
        barriers: Iterable[SchemaBarrier] = (),
        watches: Iterable[TableWatch] = (),
        recent: tuple[VersionChange, ...] = (),
        format: int = formats.CLUSTER,
        lease_expiration: Timestamp = MAX_TIMESTAMP,
    ) -> None:
        self.version = version
        self.edition = version * EDITIONS
        """Grows with the version, and with each promise that this node has made at that version (`node_lease`)."""
        self.format = format
        self.barriers = {barrier.table_id: barrier for barrier in barriers}
        self.watches = {watch.table_id: watch for watch in watches}
        self.recent = recent
        self.lease_expiration = lease_expiration
        self.temporary_schema_id: int | None = None
        """Id of the session's schema for temporary objects, which only its own versions have (`temporary`)."""
        self.known_from = MIN_TIMESTAMP
        """A timestamp after the commit of this version.  Earlier reads cannot use its indexes, which may not have had all entries then."""
        self._by_id: dict[str, dict[int, Any]] = {
            "role": {role.role_id: role for role in (ROOT, *roles)},
            "database": {database.database_id: database for database in databases},
            "schema": {schema.schema_id: schema for schema in schemas},
            "table": {table.table_id: table for table in tables},
            "sequence": {sequence.sequence_id: sequence for sequence in sequences},
            _MEMBER: {member.object_id: member for member in members},
        }
        self._present: dict[int, Member] = {}
        """Members with their present types, by id, as far as they were looked up."""
        # By kind and parent; roles and databases have none.  A name of members has a tuple of ids.
        self._by_name: dict[tuple[str, int], dict[str, Any]] = {("database", _NO_PARENT): {}}
        self._families: dict[int, tuple[TableDescriptor, ...]] = {}
        """Cache of `family`.  Later versions take it over, so that plans compare its answers by identity."""
        for kind, found in self._by_id.items():
            for descriptor in found.values():
                _add_name(self._by_name.setdefault((kind, _parent_of(descriptor)), {}), descriptor)

    @cached_property
    def _mentioned(self) -> SharedMap[_Mention, tuple[int, ...]]:
        """Ids of the descriptors with each mention, ascending.  The small catalogues that plans keep seldom need them."""
        mentioned: SharedMap[_Mention, tuple[int, ...]] = SharedMap()
        for found in self._by_id.values():
            for number, descriptor in found.items():
                _toggle_mentions(mentioned, _mentions(descriptor), number)
        return mentioned

    @cached_property
    def objects(self) -> SharedMap[int, Any]:
        """All relations and members by id, as they are stored.  `object_index` finds the differences between two versions by it."""
        objects: SharedMap[int, Any] = SharedMap()
        for shelf in _IN_SCHEMAS:
            for number, descriptor in self._by_id[shelf].items():
                objects.put(number, descriptor)
        return objects

    def role(self, name: str) -> RoleDescriptor | None:
        """Find a role by name, also a predefined one."""
        return self._by_name["role", _NO_PARENT].get(name) or PREDEFINED_BY_NAME.get(name)

    def roles(self) -> Sequence[RoleDescriptor]:
        """List the stored roles, ordered by name."""
        return self._listed("role", _NO_PARENT)

    def role_by_id(self, role_id: int) -> RoleDescriptor | None:
        """Find a role by id, also a predefined one."""
        return self._by_id["role"].get(role_id) or PREDEFINED_BY_ID.get(role_id)

    def database(self, name: str) -> DatabaseDescriptor | None:
        """Find a database by name, also the implicit one."""
        found = self._by_name["database", _NO_PARENT].get(name)
        return self.implicit_database if found is None and name == IMPLICIT_DATABASE.name else found

    @property
    def implicit_database(self) -> DatabaseDescriptor | None:
        """The database `postgres` while it is not stored."""
        is_taken = IMPLICIT_DATABASE.name in self._by_name["database", _NO_PARENT]
        return None if is_taken or IMPLICIT_DATABASE.database_id in self._by_id["database"] else IMPLICIT_DATABASE

    def databases(self) -> Sequence[DatabaseDescriptor]:
        """List the stored databases, ordered by name."""
        return self._listed("database", _NO_PARENT)

    def database_by_id(self, database_id: int) -> DatabaseDescriptor | None:
        """Find a stored database by id."""
        return self._by_id["database"].get(database_id)

    def has_database(self, database_id: int) -> bool:
        """Tell whether a database exists, also the implicit one."""
        return self.database_by_id(database_id) is not None or (
            database_id == IMPLICIT_DATABASE.database_id and self.implicit_database is not None
        )

    def schema(self, database_id: int, name: str) -> SchemaDescriptor | None:
        """Find a schema other than `public` by its exact name."""
        return self._by_name.get(("schema", database_id), _NOTHING).get(name)

    def schemas(self, database_id: int) -> Sequence[SchemaDescriptor]:
        """List the schemas of a database except `public`, ordered by name."""
        return self._listed("schema", database_id)

    def schema_by_id(self, schema_id: int) -> SchemaDescriptor | None:
        """Find a schema by id."""
        return self._by_id["schema"].get(schema_id)

    def table(self, schema_id: int, name: str) -> TableDescriptor | None:
        """Find a table by its exact name.  schema_id: for `public`, the id of the database."""
        return self._by_name.get(("table", schema_id), _NOTHING).get(name)

    def tables(self, database_id: int) -> Sequence[TableDescriptor]:
        """List the tables of a database: those of `public`, then those of the other schemas, each ordered by name.

        Materialised views are among them, other views are not.
        """
        return tuple([table for table in self._in_schemas("table", database_id) if not table.is_view])

    def views(self, database_id: int) -> Sequence[TableDescriptor]:
        """List the views of a database in the order of `tables`, also the materialised ones."""
        return tuple([table for table in self._in_schemas("table", database_id) if table.query is not None])

    def relations(self, database_id: int) -> Sequence[TableDescriptor | SequenceDescriptor]:
        """List the tables, views and sequences of a database."""
        return (*self._in_schemas("table", database_id), *self._in_schemas("sequence", database_id))

    def unordered_relations(self, database_id: int) -> Sequence[TableDescriptor | SequenceDescriptor]:
        """List the same in any order, which takes far less time."""
        schema_ids = [database_id, *[schema.schema_id for schema in self._by_name.get(("schema", database_id), _NOTHING).values()]]
        named = [self._by_name.get((kind, schema_id), _NOTHING).values() for kind in ("table", "sequence") for schema_id in schema_ids]
        return list(itertools.chain.from_iterable(named))

    def parents_listing(self, table_id: int) -> Sequence[TableDescriptor]:
        """Return the tables that have a table in their `referenced_by`."""
        return [self._by_id["table"][number] for number in self._mentioned.get(("child", table_id, ""), ())]

    def tables_using(self, table_id: int) -> Sequence[TableDescriptor]:
        """Return the tables and views whose foreign keys, queries, policies or rules name a table, oldest first."""
        return [self._by_id["table"][number] for number in self._mentioned.get(("used", table_id, ""), ())]

    def table_by_id(self, table_id: int) -> TableDescriptor | None:
        """Find a table by id."""
        return self._by_id["table"].get(table_id)

    def tables_among(self, ids: Iterable[int]) -> Iterator[TableDescriptor]:
        """Yield the tables and views that have some ids."""
        return filter(None, map(self._by_id["table"].get, ids))

    def children(self, table: TableDescriptor) -> list[TableDescriptor]:
        """Return the tables whose foreign keys refer to a table.  `referenced_by` also lists those whose ADD FOREIGN KEY has failed."""
        listed = [child for child in map(self.table_by_id, table.referenced_by) if child is not None]
        ids = {table.table_id, *[each.table_id for each in self.ancestors(table.table_id)]}
        return [child for child in listed if any(key.parent_id in ids for key in child.foreign_keys)]

    def partitions(self, table_id: int) -> Sequence[TableDescriptor]:
        """Return the direct partitions of a table, oldest first."""
        return tuple([self._by_id["table"][child_id] for child_id in self._mentioned.get(("partition", table_id, ""), ())])

    def inheritors(self, table_id: int) -> Sequence[TableDescriptor]:
        """Return the tables that inherit directly from a table, oldest first."""
        return tuple([self._by_id["table"][child_id] for child_id in self._mentioned.get(("inheritor", table_id, ""), ())])

    def with_partitions(self, table_id: int) -> Sequence[TableDescriptor]:
        """Return the `family` of a table without the tables that inherit from it, which its keys do not cover."""
        members = self.family(table_id)
        return members[:1] if members and members[0].partition_key is None else members

    def family(self, table_id: int) -> Sequence[TableDescriptor]:
        """Return a table and then its partitions, or the tables that inherit from it, level by level; none if it does not exist."""
        table = self.table_by_id(table_id)
        if table is None or (table.partition_key is None and not table.child_generation):
            return () if table is None else (table,)
        if table_id not in self._families:
            members, seen = [table], set[int]()
            for member in members:
                members += () if member.partition_key is None else Catalog.partitions(self, member.table_id)
                for child in Catalog.inheritors(self, member.table_id) if member.child_generation else ():
                    members += () if child.table_id in seen else (child,)
                    seen.add(child.table_id)
            self._families[table_id] = tuple(members)
        return self._families[table_id]

    def ancestors(self, table_id: int) -> Sequence[TableDescriptor]:
        """Return the tables that a table is a partition of, the nearest first."""
        tables = self._by_id["table"]
        table = tables.get(table_id)
        parent = None if table is None or table.partition_of is None else tables.get(table.partition_of.parent_id)
        return () if parent is None else (parent, *Catalog.ancestors(self, parent.table_id))

    def ids_above(self, table_id: int) -> list[int]:
        """Return the ids of the other tables in whose `family` a table is, the nearest first."""
        found = [table_id]
        for table in filter(None, map(self._by_id["table"].get, found)):
            found += [each for each in table.parent_ids if each not in found]
        return found[1:]

    def barriers_of(self, table_ids: Collection[int]) -> list[SchemaBarrier]:
        """Return the barriers of some tables and their partitions."""
        ids = {*table_ids, *[each.table_id for number in table_ids for each in Catalog.family(self, number)]} if self.barriers else ()
        return [self.barriers[number] for number in sorted(ids) if number in self.barriers]

    def sequence(self, schema_id: int, name: str) -> SequenceDescriptor | None:
        """Find a sequence by its exact name.  schema_id: as of `table`."""
        return self._by_name.get(("sequence", schema_id), _NOTHING).get(name)

    def sequence_by_id(self, sequence_id: int) -> SequenceDescriptor | None:
        """Find a sequence by id."""
        return self._by_id["sequence"].get(sequence_id)

    def sequences(self, database_id: int) -> Sequence[SequenceDescriptor]:
        """List the sequences of a database in the order of `tables`."""
        return self._in_schemas("sequence", database_id)

    def owned_sequences(self, table_id: int) -> Sequence[SequenceDescriptor]:
        """List the sequences that belong to the columns of a table, ordered by name."""
        owned = [self._by_id["sequence"][number] for number in self._mentioned.get(("owner", table_id, ""), ())]
        return tuple(sorted(owned, key=lambda sequence: sequence.name))

    def member(self, member_id: int) -> Member | None:
        """Find a member of any kind by id."""
        return self._member(member_id)

    def members_named(self, schema_id: int, name: str) -> Sequence[Member]:
        """Find the members of any kind that have a name, oldest first.  schema_id: as of `table`."""
        return self._members(self._by_name.get((_MEMBER, schema_id), _NOTHING).get(name, ()))

    def members(self, database_id: int) -> Sequence[Member]:
        """List the members of a database in the order of `tables`."""
        return self._members([number for ids in self._in_schemas(_MEMBER, database_id) for number in ids])

    def members_of_kind(self, database_id: int, kind: str) -> Sequence[Member]:
        """List the members that have a KIND, in the order of `tables`."""
        return self.in_order(self._members(self._mentioned.get((_MEMBER, database_id, kind), ())))

    def in_order[InSchemaT: TableDescriptor | SequenceDescriptor | Member](self, found: Iterable[InSchemaT]) -> Sequence[InSchemaT]:
        """Sort some objects of a database as `tables` does."""
        schemas = self._by_id["schema"]
        return tuple(sorted(found, key=lambda each: (schemas[each.schema_id].name if each.schema_id in schemas else "", each.name)))

    def members_using(self, table_id: int) -> Sequence[Member]:
        """List the members whose stored texts read or write a table, oldest first."""
        return self._members(self._mentioned.get(("read", table_id, ""), ()))

    def contents(self, schema_id: int) -> Sequence[TableDescriptor | SequenceDescriptor | Member]:
        """List the relations and members of a schema.  schema_id: as of `table`."""
        members = self._members(itertools.chain.from_iterable(self._listed(_MEMBER, schema_id)))
        return (*self._listed("table", schema_id), *self._listed("sequence", schema_id), *members)

    def publications(self, database_id: int) -> Sequence[PublicationDescriptor]:
        """List the publications of a database, oldest first."""
        ids = self._mentioned.get((_MEMBER, database_id, PublicationDescriptor.KIND), ())
        return tuple([self._by_id[_MEMBER][number] for number in ids]) if ids else ()

    def statistics_objects(self, table_id: int) -> Sequence[StatisticsDescriptor]:
        """List the statistics objects of a table, oldest first."""
        return tuple([self._by_id[_MEMBER][number] for number in self._mentioned.get(("statistics", table_id, ""), ())])

    def has_publications(self) -> bool:
        """Tell whether any database has a publication."""
        return any(self.publications(each.database_id) for each in (IMPLICIT_DATABASE, *self.databases()))

    def routines(self, database_id: int, schema_id: int, name: str) -> Sequence[RoutineDescriptor]:
        """Find the routines of a name in a schema.  schema_id: 0, or the id of the database, for `public`."""
        return [each for each in self.members_named(schema_id or database_id, name) if isinstance(each, RoutineDescriptor)]

    def routine_by_id(self, routine_id: int) -> RoutineDescriptor | None:
        """Find a routine by id."""
        found = self.member(routine_id)
        return found if isinstance(found, RoutineDescriptor) else None

    def _members(self, ids: Iterable[int]) -> tuple[Member, ...]:
        return tuple([found for number in ids if (found := self._member(number)) is not None])

    def _member(self, member_id: int) -> Member | None:
        found = self._present.get(member_id)
        if found is None and (stored := self._by_id[_MEMBER].get(member_id)) is not None:
            found = self._present[member_id] = with_each_type(stored, self.present_type)
        return found

    def present_type(self, type_: SqlType) -> SqlType:
        """Return a type with the present versions of the named types in it.  Those that the catalogue lacks stay as they are."""
        replace = msgspec.structs.replace
        if type_.domain is None and type_.element is not None:
            return replace(type_, element=self.present_type(type_.element))
        if type_.domain is None and type_.labels is not None:
            known = (labels for database in self._by_id["database"].values() for labels in database.types)
            return replace(type_, labels=next((labels for labels in known if labels.type_id == type_.labels.type_id), type_.labels))
        named = type_.domain or type_.fields or (type_.ranges.own if type_.ranges else None)
        if named is None:
            return type_
        if not named.type_id:
            return replace(type_, fields=with_each_type(type_.fields, self.present_type))
        if (table := self.table_by_id(named.type_id)) is not None:
            return replace(type_, fields=with_each_type(row_type_of(table).fields, self.present_type))
        member = self._member(named.type_id)
        return type_ if member is None else (member.defined_type or type_).with_collation(type_.item_collation)

    def is_relation(self, schema_id: int, name: str) -> bool:
        """Tell whether a table, sequence, index or composite type of a schema has a name.  schema_id: as of `table`."""
        if self.table(schema_id, name) is not None or self.sequence(schema_id, name) is not None:
            return True
        is_type = any(isinstance(member, CompositeDescriptor) for member in self.members_named(schema_id, name))
        return is_type or self.index(schema_id, name) is not None

    def index(self, schema_id: int, name: str) -> tuple[TableDescriptor, IndexDescriptor] | None:
        """Find an index by its exact name, with its table.  schema_id: as of `table`."""
        for number in self._mentioned.get(("index", schema_id, name), ()):
            table = self._by_id["table"][number]
            for index in (table.primary, *table.indexes):
                if index.name == name and not table.has_hidden_key(index):
                    return table, index
        return None

    def tables_with_index(self, schema_id: int, name: str) -> Sequence[int]:
        """Return the ids of the tables that have an index of a name.  schema_id: as of `table`."""
        return self._mentioned.get(("index", schema_id, name), ())

    def tables_with_constraint(self, schema_id: int, name: str) -> Sequence[int]:
        """Return the ids of the tables that have a CHECK or a foreign key of a name.  schema_id: as of `table`."""
        return self._mentioned.get(("constraint", schema_id, name), ())

    def tables_with_default_not_null(self, schema_id: int, name: str) -> Sequence[int]:
        """Return the ids of the tables that have a NOT NULL of a name that is not stored.  schema_id: as of `table`."""
        return self._mentioned.get(("not null", schema_id, name), ())

    def tables_with_row_type(self, type_id: int) -> Sequence[int]:
        """Return the ids of the tables and views whose columns contain rows of a composite type or a table."""
        return self._mentioned.get(("row type", type_id, ""), ())

    def _in_schemas(self, kind: str, database_id: int) -> tuple[Any, ...]:
        found = self._listed(kind, database_id)
        for schema in self._listed("schema", database_id):
            found += self._listed(kind, schema.schema_id)
        return found

    def _listed(self, kind: str, parent_id: int) -> tuple[Any, ...]:
        found = self._by_name.get((kind, parent_id), _NOTHING)
        return tuple([found[name] for name in sorted(found)])

    def descriptor(self, kind: str, number: int) -> AnyDescriptor | None:
        """Find a descriptor by kind and id, as it is stored."""
        found = self._by_id[_shelf(kind)].get(number)
        return self.implicit_database if found is None and (kind, number) == ("database", IMPLICIT_DATABASE.database_id) else found

    def keys(self) -> list[tuple[str, int]]:
        """Return kind and id of each descriptor."""
        return [key_of(each) for found in self._by_id.values() for each in found.values()]

    def changed(self, changes: Changes) -> "Catalog":
        """Return a draft: this catalogue with some changes, under the same lease."""
        draft = self._with({key: new for key, (_, new) in changes.items()})
        draft.version = next(_draft_versions)
        return draft

    def changed_in_steps(self, changes: Changes) -> tuple["Catalog", Iterator[None]]:
        """Return the same draft, and a short step for each descriptor.  The draft is complete after the last one."""
        draft = self._copy()
        draft.version = next(_draft_versions)
        return draft, draft._replace(self, {key: new for key, (_, new) in changes.items()})

    def with_descriptors_of(self, other: "Catalog") -> "Catalog":
        """Return a draft that has this version's barriers, watches and lease, and all descriptors of another catalogue."""
        draft = self._copy()
        draft._by_id, draft._by_name, draft._mentioned, draft._present = other._by_id, other._by_name, other._mentioned, other._present
        draft.objects = other.objects
        draft._families, draft.temporary_schema_id, draft.version = other._families, other.temporary_schema_id, next(_draft_versions)
        return draft

    def with_objects(self, objects: Mapping[tuple[str, int], AnyDescriptor | None]) -> "Catalog":
        """Return this version with some more descriptors."""
        return self._with(objects)

    def _with(self, news: Mapping[tuple[str, int], AnyDescriptor | None]) -> "Catalog":
        """Copy the catalogue with some descriptors replaced, or removed where None.  The copy shares all others with this one."""
        copied = self._copy()
        for _ in copied._replace(self, news):
            pass
        return copied

    def _copy(self) -> "Catalog":
        copied = Catalog.__new__(Catalog)
        copied.__dict__.update(self.__dict__, _mentioned=self._mentioned, objects=self.objects)
        return copied

    def _replace(self, base: "Catalog", news: Mapping[tuple[str, int], AnyDescriptor | None]) -> Iterator[None]:
        """Change a new copy of `base`, and yield after each descriptor.  A dictionary is copied when it first changes."""
        self._present, self._by_id, self._by_name = {}, dict(base._by_id), dict(base._by_name)
        self._mentioned, self.objects = SharedMap(base._mentioned), SharedMap(base.objects)
        # Remove first: a new descriptor may take the name of a removed one.
        for kind, number in news:
            if (old := base._by_id[shelf := _shelf(kind)].get(number)) is not None:
                del _own(self._by_id, base._by_id, shelf)[number]
                _remove_name(_own(self._by_name, base._by_name, (shelf, _parent_of(old))), old)
                yield
        for (kind, number), new in news.items():
            shelf = _shelf(kind)
            if new is not None:
                _own(self._by_id, base._by_id, shelf)[number] = new
                _add_name(_own(self._by_name, base._by_name, (shelf, _parent_of(new))), new)
                if isinstance(new, SchemaDescriptor) and new.is_temporary:
                    self.temporary_schema_id = new.schema_id
            if shelf in _IN_SCHEMAS:
                self.objects.put(number, new)
            _toggle_mentions(self._mentioned, _changed_mentions(base._by_id[shelf].get(number), new), number)
            yield
        changed = [number for kind, number in news if kind == "table"] if base._families else []
        stale = {each for number in changed for version in (base, self) for each in version.ids_above(number)}
        stale.update(changed)
        # A copy, because a plan may look a family up in its thread.
        self._families = {number: found for number, found in base._families.copy().items() if number not in stale}

    def with_barriers(self, barriers: Iterable[SchemaBarrier]) -> "Catalog":
        """Return the next edition of this version, which has some more barriers."""
        copied = self._copy()
        copied.edition, copied.barriers = self.edition + 1, self.barriers | {barrier.table_id: barrier for barrier in barriers}
        return copied

    def changed_since(self, version: int) -> list[tuple[str, int]] | None:
        """Return kind and id of the rows that differ from those of an earlier version; None if `recent` does not reach back to it."""
        missed = self.recent[max(0, len(self.recent) - (self.version - version)) :]
        if not 0 <= version <= self.version or [change.version for change in missed] != list(range(version + 1, self.version + 1)):
            return None
        return list(dict.fromkeys([key for change in missed for key in change.changed]))

    async def later(
        self, version: int, recent: tuple[VersionChange, ...], news: Mapping[tuple[str, int], Any], format: int = formats.CLUSTER
    ) -> "Catalog":
        """Return a later version.  news: the descriptors, barriers and watches that have changed since this one, None if removed."""
        copied = self._copy()
        for count, _ in enumerate(copied._replace(self, {key: new for key, new in news.items() if key[0] in KINDS}), 1):
            await pause_after(count)
        for database_id in sorted({getattr(new, "database_id", 0) for new in news.values()}):
            if (cron := fixed_extension(copied, database_id, PG_CRON)) is not None and not cron.revision:
                copied = copied._with({key_of(member): member for member in corrected_members(copied, cron)})
        copied.version, copied.edition, copied.format, copied.recent = version, version * EDITIONS, format, recent
        copied.barriers, copied.watches = _with_news(self.barriers, news, "fence"), _with_news(self.watches, news, "watch")
        return copied


async def pause_after(count: int) -> None:
    """Let other tasks run if so many descriptors end a slice.  Schema changes and barred statements may be waiting for this work."""
    if count % SLICE_DESCRIPTORS == 0:
        await turn(is_urgent=True)


def key_of(descriptor: AnyDescriptor) -> tuple[str, int]:
    """Return the kind and id of a descriptor, as in `Changes`."""
    match descriptor:
        case TableDescriptor():
            return "table", descriptor.table_id
        case SequenceDescriptor():
            return "sequence", descriptor.sequence_id
        case SchemaDescriptor():
            return "schema", descriptor.schema_id
        case DatabaseDescriptor():
            return "database", descriptor.database_id
        case RoleDescriptor():
            return "role", descriptor.role_id
        case _:
            return descriptor.KIND, descriptor.object_id


def _shelf(kind: str) -> str:
    return _MEMBER if kind in MEMBER_KINDS else kind


def _add_name(named: dict[str, Any], new: AnyDescriptor) -> None:
    named[new.name] = tuple(sorted([*named.get(new.name, ()), new.object_id])) if isinstance(new, Member) else new


def _remove_name(named: dict[str, Any], old: AnyDescriptor) -> None:
    found = named.pop(old.name)
    if isinstance(old, Member) and len(found) > 1:
        named[old.name] = tuple([number for number in found if number != old.object_id])


def _mentions(descriptor: AnyDescriptor | None) -> set[_Mention]:
    """Return the names of a table's indexes and constraints, the ids of its row types and related tables, or what others belong to."""
    if isinstance(descriptor, Member):
        read = {("read", each.table_id, "") for each in descriptor.table_references}
        if isinstance(descriptor, StatisticsDescriptor):
            read.add(("statistics", descriptor.reference.table_id, ""))
        return {(_MEMBER, descriptor.database_id, descriptor.KIND), *read}
    if isinstance(descriptor, SequenceDescriptor) and descriptor.owner_table_id is not None:
        return {("owner", descriptor.owner_table_id, "")}
    if not isinstance(descriptor, TableDescriptor):
        return set()
    return _mentioned_names(descriptor) | _mentioned_tables(descriptor) | _mentioned_row_types(descriptor)


def _mentioned_names(table: TableDescriptor) -> set[_Mention]:
    """Return the names that a table's indexes and constraints take in its schema, and the default names of its NOT NULLs."""
    schema_id = schema_of(table)
    found = {("index", schema_id, index.name) for index in (table.primary, *table.indexes) if index.name}
    found |= {("constraint", schema_id, each.name) for each in table.row_constraints}
    for column in table.columns:
        if column.not_null and column.not_null.name:
            found.add(("constraint", schema_id, column.not_null.name))
        elif table.query is None and column.is_required and not column.hidden:
            found.add(("not null", schema_id, generated_name(table.name, column.name, "not_null")))
    return found


def _mentioned_tables(table: TableDescriptor) -> set[_Mention]:
    """Return the tables that refer to a table, its parents, and those that its foreign keys, query, policies and rules use."""
    found = {("child", number, "") for number in table.referenced_by}
    if table.inherits_from:
        found |= {("inheritor", number, "") for number in table.inherits_from}
    elif table.partition_of is not None:
        found.add(("partition", table.partition_of.parent_id, ""))
    references = [*table.references, *[each for policy in table.policies for each in policy.references]]
    if table.rules:
        references += [rule.target for rule in table.rules if rule.target is not None]
    used = [*[key.parent_id for key in table.foreign_keys], *[each.table_id for each in references]]
    return found | {("used", number, "") for number in used}


def _mentioned_row_types(table: TableDescriptor) -> set[_Mention]:
    nested = [column.type for column in table.columns if column.type.element is not None or column.type.fields is not None]
    return {("row type", each.row_type_id, "") for type_ in nested for each in types_within(type_) if each.row_type_id}


def _changed_mentions(old: AnyDescriptor | None, new: AnyDescriptor | None) -> set[_Mention]:
    """Return the mentions that only one of two versions has.  Hundreds of tables may refer to both."""
    if isinstance(old, TableDescriptor) and isinstance(new, TableDescriptor) and old.referenced_by:
        changed = tuple(sorted({*old.referenced_by} ^ {*new.referenced_by}))
        old, new = msgspec.structs.replace(old, referenced_by=()), msgspec.structs.replace(new, referenced_by=changed)
    return _mentions(old) ^ _mentions(new)


def _toggle_mentions(mentioned: SharedMap[_Mention, tuple[int, ...]], mentions: Iterable[_Mention], number: int) -> None:
    for mention in mentions:
        ids = mentioned.get(mention, ())
        at = bisect_left(ids, number)
        rest = ids[at + 1 :] if number in ids[at : at + 1] else (number, *ids[at:])
        mentioned.put(mention, ids[:at] + rest or None)


def _own(copied: dict[Any, dict[Any, Any]], shared: Mapping[Any, dict[Any, Any]], key: object) -> dict[Any, Any]:
    """Return an inner dictionary of a shallow copy, which may be changed."""
    if copied.get(key) is shared.get(key):
        copied[key] = shared.get(key, {}).copy()
    return copied[key]


def _with_news(known: Mapping[int, Any], news: Mapping[tuple[str, int], Any], kind: str) -> dict[int, Any]:
    merged = {**known, **{number: new for (each, number), new in news.items() if each == kind}}
    return {number: found for number, found in merged.items() if found is not None}


def _parent_of(descriptor: AnyDescriptor) -> int:
    match descriptor:
        case RoleDescriptor() | DatabaseDescriptor():
            return _NO_PARENT
        case SchemaDescriptor():
            return descriptor.database_id
        case _:
            return schema_of(descriptor)


def schema_of(descriptor: TableDescriptor | SequenceDescriptor | Member) -> int:
    """Return the schema's id as `Catalog.table` takes it: for `public`, the id of the database."""
    return descriptor.schema_id or descriptor.database_id
