"""The dependencies of a plan on the catalogue, so that a cached plan stays valid while unrelated tables change.

    RecordingCatalog ─ records each look-up ─▶ release_others() keeps only these descriptors ─▶ is_unchanged_in(later version)

Invariants:
- If all recorded look-ups give the same result in a later version, planning there would give the same plan.
- After `release_others` it keeps no other descriptor in memory.
"""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from typing import Any

from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.code.member import Member
from dsdb.sql.catalog.code.publications import PublicationDescriptor
from dsdb.sql.catalog.descriptors import DatabaseDescriptor, SchemaDescriptor, SequenceDescriptor, TableDescriptor
from dsdb.sql.catalog.roles import RoleDescriptor
from dsdb.sql.catalog.row_layouts import is_same_definition
from dsdb.sql.catalog.table_caches import is_dropped

_OF_PARTITIONS = ("partitions", "family", "ancestors")
"""Look-ups whose tables are not among the `named_tables`.  Locks, barriers and commits reach partitions through their parents."""


class RecordingCatalog(Catalog):
    """A catalogue that records look-ups and their results."""

    def __init__(self, catalog: Catalog) -> None:
        self.__dict__.update(catalog.__dict__, _mentioned=catalog._mentioned)
        self._lookups: dict[tuple[str, tuple[int | str, ...]], Any] = {}
        """By method and arguments."""
        self.read_columns: dict[int, set[int]] = {}
        """Ids of the columns that the plan's queries read, by table id."""

    @property
    def named_tables(self) -> list[TableDescriptor]:
        """The tables that were found by name, or by id: those of foreign keys and views."""
        return [found for (method, _), found in list(self._lookups.items()) if method in ("table", "table_by_id") and found is not None]

    def is_unchanged_in(self, catalog: Catalog) -> bool:
        """Whether all look-ups give the same result in another catalogue, which has the same format."""
        # A copy, because a running plan may look up more in its thread.
        for (method, arguments), noted in self._lookups.copy().items():
            found = getattr(catalog, method)(*arguments)
            if found is not noted and found != noted and not is_same_definition(found, noted):
                return False
        return catalog.format == self.format

    def is_obsolete_in(self, catalog: Catalog) -> bool:
        """Whether a later shared version lacks a table or database of the plan, or the plan's session had a temporary schema.

        No shared version tells whether that session still runs.  If it does, it plans the statement again.
        """
        if catalog.version <= self.version:
            return False
        databases = [each for each in list(self._lookups.values()) if isinstance(each, DatabaseDescriptor)]
        return (
            any(is_dropped(table, catalog) for table in self.named_tables)
            or any((found := catalog.database(each.name)) is None or found.database_id != each.database_id for each in databases)
            or self.temporary_schema_id is not None
        )

    def release_others(self) -> None:
        """Drop all descriptors that were not looked up."""
        answers: defaultdict[type, list[Any]] = defaultdict(list)
        for (method, _), noted in self._lookups.items():
            for each in () if method in _OF_PARTITIONS else noted if isinstance(noted, tuple) else (noted,):
                answers[Member if isinstance(each, Member) else type(each)].append(each)
        kept = Catalog(
            self.version,
            answers[DatabaseDescriptor],
            answers[TableDescriptor],
            answers[SequenceDescriptor],
            schemas=answers[SchemaDescriptor],
            roles=answers[RoleDescriptor],
            members=answers[Member],
            format=self.format,
            lease_expiration=self.lease_expiration,
        )
        kept.temporary_schema_id = self.temporary_schema_id
        self.__dict__.update(kept.__dict__)
        self.__dict__.pop("_mentioned", None)
        self.__dict__.pop("objects", None)

    def _recorded[T](self, answer: T, method: str, *arguments: int | str) -> T:
        self._lookups[method, arguments] = answer
        return answer

    def role(self, name: str) -> RoleDescriptor | None:
        """Find a role by name."""
        return self._recorded(super().role(name), "role", name)

    def roles(self) -> Sequence[RoleDescriptor]:
        """List all roles, ordered by name."""
        return self._recorded(super().roles(), "roles")

    def role_by_id(self, role_id: int) -> RoleDescriptor | None:
        """Find a role by id."""
        return self._recorded(super().role_by_id(role_id), "role_by_id", role_id)

    def database(self, name: str) -> DatabaseDescriptor | None:
        """Find a database by name."""
        return self._recorded(super().database(name), "database", name)

    def databases(self) -> Sequence[DatabaseDescriptor]:
        """List all databases, ordered by name."""
        return self._recorded(super().databases(), "databases")

    def database_by_id(self, database_id: int) -> DatabaseDescriptor | None:
        """Find a stored database by id."""
        return self._recorded(super().database_by_id(database_id), "database_by_id", database_id)

    def schema(self, database_id: int, name: str) -> SchemaDescriptor | None:
        """Find a schema other than `public` by its exact name."""
        return self._recorded(super().schema(database_id, name), "schema", database_id, name)

    def schemas(self, database_id: int) -> Sequence[SchemaDescriptor]:
        """List the schemas of a database except `public`, ordered by name."""
        return self._recorded(super().schemas(database_id), "schemas", database_id)

    def schema_by_id(self, schema_id: int) -> SchemaDescriptor | None:
        """Find a schema by id."""
        return self._recorded(super().schema_by_id(schema_id), "schema_by_id", schema_id)

    def table(self, schema_id: int, name: str) -> TableDescriptor | None:
        """Find a table by its exact name."""
        return self._recorded(super().table(schema_id, name), "table", schema_id, name)

    def tables(self, database_id: int) -> Sequence[TableDescriptor]:
        """List the tables of a database."""
        return self._recorded(super().tables(database_id), "tables", database_id)

    def views(self, database_id: int) -> Sequence[TableDescriptor]:
        """List the views of a database."""
        return self._recorded(super().views(database_id), "views", database_id)

    def table_by_id(self, table_id: int) -> TableDescriptor | None:
        """Find a table by id."""
        return self._recorded(super().table_by_id(table_id), "table_by_id", table_id)

    def partitions(self, table_id: int) -> Sequence[TableDescriptor]:
        """Return the direct partitions of a table."""
        return self._relatives(super().partitions(table_id), "partitions", table_id)

    def family(self, table_id: int) -> Sequence[TableDescriptor]:
        """Return a table and then all its partitions."""
        return self._relatives(super().family(table_id), "family", table_id)

    def ancestors(self, table_id: int) -> Sequence[TableDescriptor]:
        """Return the tables that a table is a partition of."""
        return self._relatives(super().ancestors(table_id), "ancestors", table_id)

    def _relatives(self, answer: Sequence[TableDescriptor], method: str, table_id: int) -> Sequence[TableDescriptor]:
        """Record an answer, or return the recorded one, whose tables `release_others` has not kept by id."""
        found: Sequence[TableDescriptor] = self._lookups.setdefault((method, (table_id,)), answer)
        return found

    def sequence(self, schema_id: int, name: str) -> SequenceDescriptor | None:
        """Find a sequence by its exact name."""
        return self._recorded(super().sequence(schema_id, name), "sequence", schema_id, name)

    def sequence_by_id(self, sequence_id: int) -> SequenceDescriptor | None:
        """Find a sequence by id."""
        return self._recorded(super().sequence_by_id(sequence_id), "sequence_by_id", sequence_id)

    def sequences(self, database_id: int) -> Sequence[SequenceDescriptor]:
        """List the sequences of a database."""
        return self._recorded(super().sequences(database_id), "sequences", database_id)

    def owned_sequences(self, table_id: int) -> Sequence[SequenceDescriptor]:
        """List the sequences that belong to the columns of a table."""
        return self._recorded(super().owned_sequences(table_id), "owned_sequences", table_id)

    def member(self, member_id: int) -> Member | None:
        """Find a member of any kind by id."""
        return self._recorded(super().member(member_id), "member", member_id)

    def members_named(self, schema_id: int, name: str) -> Sequence[Member]:
        """Find the members of any kind that have a name."""
        return self._recorded(super().members_named(schema_id, name), "members_named", schema_id, name)

    def members(self, database_id: int) -> Sequence[Member]:
        """List the members of a database."""
        return self._recorded(super().members(database_id), "members", database_id)

    def members_of_kind(self, database_id: int, kind: str) -> Sequence[Member]:
        """List the members of a database that have a KIND."""
        return self._recorded(super().members_of_kind(database_id, kind), "members_of_kind", database_id, kind)

    def contents(self, schema_id: int) -> Sequence[TableDescriptor | SequenceDescriptor | Member]:
        """List the relations and members of a schema."""
        return self._recorded(super().contents(schema_id), "contents", schema_id)

    def publications(self, database_id: int) -> Sequence[PublicationDescriptor]:
        """List the publications of a database."""
        return self._recorded(super().publications(database_id), "publications", database_id)


def record_columns(catalog: object, table: TableDescriptor, positions: Iterable[int]) -> None:
    """Note that a query reads the columns at some positions of a table, if the catalogue that it is bound with records."""
    if isinstance(catalog, RecordingCatalog):
        catalog.read_columns.setdefault(table.table_id, set()).update([table.columns[position].column_id for position in positions])


def whole_database[T](catalog: T, database_id: int) -> T | Catalog:
    """Return the catalogue for a plan that looks objects up when it runs, and note that the plan depends on all those of a database."""
    if not isinstance(catalog, RecordingCatalog):
        return catalog
    catalog.database_by_id(database_id)
    catalog.roles()
    for look_up in (catalog.schemas, catalog.tables, catalog.views, catalog.members):
        look_up(database_id)
    whole = Catalog.__new__(Catalog)
    vars(whole).update(vars(catalog))
    return whole
