"""The list of all kinds of objects, and the dependencies between the objects of a database.

Invariants:
- The graph is derived from one version of the catalogue when a statement needs it.  It is never stored, so it cannot be out of date.
"""

from collections.abc import Callable, Collection, Hashable, Iterable, Iterator, Sequence
from functools import cached_property
from typing import TypeAlias

from dsdb.sql.catalog.catalog import schema_of
from dsdb.sql.catalog.code.member import Member
from dsdb.sql.catalog.code.routines import RoutineDescriptor
from dsdb.sql.catalog.descriptors import SequenceDescriptor, TableDescriptor
from dsdb.sql.catalog.large_objects import users_own
from dsdb.sql.catalog.object_index import Finder, ObjectIndex
from dsdb.sql.catalog.rights import Access, InSchema
from dsdb.sql.catalog.roles import Right
from dsdb.sql.catalog.virtual.system_tables import VIRTUAL_SCHEMAS
from dsdb.sql.ddl.collations import UserCollation
from dsdb.sql.ddl.core.objects import AUTOMATIC, NORMAL, CatalogObject, Place, check_schema_right
from dsdb.sql.ddl.databases import Database
from dsdb.sql.ddl.extensions import InstalledExtension, extensions_used_by
from dsdb.sql.ddl.publications import Publication, PublicationSchema, PublicationTable
from dsdb.sql.ddl.routines.functions import Routine
from dsdb.sql.ddl.routines.languages import RoutineLanguage
from dsdb.sql.ddl.routines.operators import Operator
from dsdb.sql.ddl.schemas import PublicSchema, Schema
from dsdb.sql.ddl.search_dictionaries import SearchDictionary
from dsdb.sql.ddl.sequences import SequenceObject
from dsdb.sql.ddl.statistics_objects import StatisticsObject
from dsdb.sql.ddl.tables.objects import Check, Column, Default, ForeignKey, Index, Table, TablePart, Ttl, ViewQuery, relation_object
from dsdb.sql.ddl.tables.policies import Policy
from dsdb.sql.ddl.tables.rules import TableRule
from dsdb.sql.ddl.tables.triggers import Trigger
from dsdb.sql.ddl.tablespaces import Tablespace
from dsdb.sql.ddl.text_search import Configuration
from dsdb.sql.ddl.types.casts import UserCast
from dsdb.sql.ddl.types.composites import Attribute, Composite
from dsdb.sql.ddl.types.domains import Domain, DomainConstraint
from dsdb.sql.ddl.types.enums import Enum
from dsdb.sql.ddl.types.objects import UserType
from dsdb.sql.ddl.types.ranges import RangeType
from dsdb.sql.errors import UndefinedTableError
from dsdb.sql.parse.object_names import ObjectName

KINDS: tuple[type[CatalogObject], ...] = (
    PublicSchema,
    Schema,
    InstalledExtension,
    RoutineLanguage,
    UserCollation,
    SearchDictionary,
    Configuration,
    Enum,
    RangeType,
    Composite,
    Domain,
    DomainConstraint,
    Routine,
    Operator,
    UserCast,
    Table,
    SequenceObject,
    Column,
    Default,
    Check,
    ForeignKey,
    Index,
    ViewQuery,
    Attribute,
    Policy,
    Trigger,
    TableRule,
    Ttl,
    StatisticsObject,
    Publication,
    PublicationSchema,
    PublicationTable,
)
"""The kinds of objects in a database.  Dumps have them in this order, as far as dependencies allow."""
_NAMED_KINDS: tuple[type[CatalogObject], ...] = (Database, Tablespace, *KINDS)
_PART_KINDS = tuple([kind for kind in KINDS if issubclass(kind, TablePart)])
NON_RELATION_KINDS = tuple([kind for kind in KINDS if kind not in (Table, SequenceObject, *_PART_KINDS)])
_Kinds: TypeAlias = Collection[type[CatalogObject]]
_BY_DEPENDENCY = ObjectIndex()
"""By the ids that routines, relations and their parts need, except their own schemas.  So a DROP looks only at what it can reach."""
_BY_ROLE, _BY_EXTENSION = ObjectIndex(), ObjectIndex()


def with_parts(place: Place, desc: TableDescriptor | SequenceDescriptor, kinds: _Kinds = _PART_KINDS) -> list[CatalogObject]:
    """Return the object of a relation, and after it those of its parts of some kinds."""
    tables = [desc] if isinstance(desc, TableDescriptor) else []
    parts = [kind(place, table, part) for table in tables for kind in _PART_KINDS if kind in kinds for part in kind.parts_of(table)]
    return [relation_object(place, desc), *parts]


def has_kinds(desc: TableDescriptor | SequenceDescriptor, kinds: _Kinds) -> bool:
    """Tell whether a relation or one of its parts is of one of some kinds."""
    if isinstance(desc, SequenceDescriptor):
        return SequenceObject in kinds
    return Table in kinds or any(list(kind.parts_of(desc)) for kind in _PART_KINDS if kind in kinds)


class ObjectGraph:
    """The objects of a database, and their dependencies."""

    def __init__(self, place: Place) -> None:
        self.place = place

    def find(self, name: ObjectName, *, has_hint: bool = True) -> CatalogObject:
        """Find the object that a statement names, in a schema that the user may use.  Raises SqlErrors.

        has_hint: the error for a missing relation suggests a similar name, which takes a look at all.
        """
        place, path = self.place, name.table or name.parts
        self._check_usage(path)
        if len(path) > 1 and path[-2] not in VIRTUAL_SCHEMAS:
            place.names.schema(path[-2])
        kinds = [kind for kind in _NAMED_KINDS if name.kind in kind.WORDS]
        for kind in kinds:
            if (found := kind.find(name, place)) is not None:
                return found
        for extension in InstalledExtension.installed(place, self._using(str(name))) if InstalledExtension in kinds else ():
            if extension.name == str(name):
                return extension
        error = (kinds[0] if kinds else UserType).missing(name, place)
        if has_hint and isinstance(error, UndefinedTableError) and kinds[0] in (Table, SequenceObject):
            raise UndefinedTableError(error.message, hint=place.names.hint_of(name.parts))
        raise error

    def find_any_relation(self, name: ObjectName) -> CatalogObject:
        """Do the same for GRANT and COMMENT, in which TABLE stands for any relation, and which have other errors for relations."""
        if name.kind not in ("TABLE", "SEQUENCE"):
            return self.find(name)
        self._check_usage(name.parts)
        names = self.place.names
        if name.kind == "SEQUENCE":
            return SequenceObject(self.place, names.sequence(name.parts))
        return relation_object(self.place, names.relation(name.parts) or names.table(name.parts))

    def _check_usage(self, parts: tuple[str, ...]) -> None:
        place = self.place
        place.names.check_database(parts)
        if len(parts) > 1:
            check_schema_right(parts[-2], Right.USAGE, place, Access(place.catalog, place.session.current_user))

    @cached_property
    def objects(self) -> list[CatalogObject]:
        """All objects, in the order of KINDS."""
        return [each for kind in KINDS for each in kind.every(self.place)]

    @cached_property
    def by_id(self) -> dict[int, CatalogObject]:
        """The objects that have ids."""
        return {each.object_id: each for each in self.objects if each.object_id}

    def naming_roles(self, role_ids: Collection[int]) -> list[CatalogObject]:
        """List at least the objects that some roles own, have rights on or are named in, in the order of `objects`."""
        return self._found_by(
            _BY_ROLE, lambda each: (each.owner_id, *[grant.role_id for grant in each.grants], *each.named_roles()), role_ids
        )

    def _using(self, extension: str) -> list[CatalogObject]:
        return self._found_by(_BY_EXTENSION, extensions_used_by, [extension])

    def _found_by(
        self, index: ObjectIndex, keys_of: Callable[[CatalogObject], Iterable[Hashable]], keys: Iterable[Hashable]
    ) -> list[CatalogObject]:
        """List the objects of the relations and routines in which one has one of some keys, and all objects of other kinds."""
        catalog, number = self.place.catalog, self.place.database.database_id
        finder = index.finder(catalog, number, lambda desc: [key for each in self._indexed_objects(desc) for key in keys_of(each)])
        found = [
            each for desc in users_own(catalog, number, catalog.in_order(finder.objects(*keys))) for each in self._indexed_objects(desc)
        ]
        return sorted([*self._unindexed, *found], key=lambda each: KINDS.index(type(each)))

    @cached_property
    def _unindexed(self) -> list[CatalogObject]:
        return [each for kind in NON_RELATION_KINDS if kind is not Routine for each in kind.every(self.place)]

    @cached_property
    def _users(self) -> dict[int, list[tuple[CatalogObject, str]]]:
        """The dependents of each id, except for routines, relations and their parts."""
        users: dict[int, list[tuple[CatalogObject, str]]] = {}
        for each in self._unindexed:
            for need in each.needs():
                users.setdefault(need.object_id, []).append((each, need.deptype))
            # So no member of an extension is dropped without it.
            for member_id in each.desc.member_ids if isinstance(each, InstalledExtension) else ():
                users.setdefault(member_id, []).append((each, NORMAL))
        return users

    def _indexed_objects(self, desc: InSchema, kinds: _Kinds = _PART_KINDS) -> list[CatalogObject]:
        if isinstance(desc, Member):
            return [Routine(self.place, desc)] if isinstance(desc, RoutineDescriptor) else []
        return with_parts(self.place, desc, kinds)

    def _needs_of(self, desc: InSchema) -> set[int]:
        return {need.object_id for part in self._indexed_objects(desc) for need in part.needs()} - {0, schema_of(desc)}

    @cached_property
    def _finder(self) -> Finder:
        return _BY_DEPENDENCY.finder(self.place.catalog, self.place.database.database_id, self._needs_of)

    async def prepare(self) -> None:
        """Derive in slices what the first call of `dependents` would derive for all tables at once."""
        self._finder = await _BY_DEPENDENCY.finder_in_slices(self.place.catalog, self.place.database.database_id, self._needs_of)

    def _users_of(self, number: int, candidates: Sequence[InSchema], kinds: _Kinds) -> list[tuple[CatalogObject, str]]:
        parts = [part for desc in candidates for part in self._indexed_objects(desc, kinds)]
        return [
            *self._users.get(number, ()),
            *[(part, need.deptype) for part in parts for need in part.needs() if need.object_id == number],
        ]

    def _unlisted_candidates(self, needed: CatalogObject) -> list[CatalogObject]:
        if isinstance(needed, InstalledExtension):
            return self._using(needed.name)
        return [part for table in needed.unlisted_tables() for part in with_parts(self.place, table)]

    def dependents(self, needed: CatalogObject, kinds: _Kinds | None = None) -> list[tuple[CatalogObject, str]]:
        """Return the objects that directly depend on one, oldest first, each with the type of its dependency.

        kinds: of the parts of tables that matter; None for all.
        """
        found = [(user.part_of or user, deptype) for user, deptype in self._direct(needed, kinds or _PART_KINDS)]
        found = [pair for pair in found if pair[0].key != needed.key]
        return sorted(found, key=lambda pair: pair[0].object_id or pair[0].stored_in[1])

    def _direct(self, needed: CatalogObject, kinds: _Kinds) -> Iterator[tuple[CatalogObject, str]]:
        if isinstance(needed, Column):
            catalog, column = self.place.catalog, (needed.table.table_id, needed.desc.column_id)
            tables = {each.table_id: each for each in (*catalog.family(column[0])[:1], *catalog.tables_using(column[0]))}
            candidates: list[InSchema] = [*catalog.members_using(column[0]), *tables.values(), *catalog.owned_sequences(column[0])]
            for user in {each.key: each for each, _ in self._users_of(column[0], candidates, kinds)}.values():
                yield from ((user, need.deptype) for need in user.needed_columns() if (need.object_id, need.column_id) == column)
        elif needed.object_id:
            catalog, number = self.place.catalog, needed.object_id
            candidates = [*self._finder.objects(number), *catalog.contents(number)]
            yield from self._users_of(number, users_own(catalog, self.place.database.database_id, candidates), kinds)
            yield from ((user, NORMAL) for user in needed.unlisted_dependents(self._unlisted_candidates(needed)))
            if isinstance(needed, InstalledExtension):
                yield from ((self.by_id[member_id], AUTOMATIC) for member_id in needed.desc.member_ids)
