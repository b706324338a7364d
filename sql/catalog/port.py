"""The interface through which statements look up the objects of a catalogue."""

from collections.abc import Sequence
from typing import Protocol

from dsdb.sql.catalog.code.member import Member
from dsdb.sql.catalog.code.publications import PublicationDescriptor
from dsdb.sql.catalog.code.routines import RoutineDescriptor
from dsdb.sql.catalog.descriptors import DatabaseDescriptor, IndexDescriptor, SchemaDescriptor, SequenceDescriptor, TableDescriptor
from dsdb.sql.catalog.roles import RoleDescriptor
from dsdb.storage.timestamp import Timestamp


class CatalogSnapshot(Protocol):
    """One version of the catalogue, under this node's lease."""

    version: int
    format: int
    lease_expiration: Timestamp
    """Latest timestamp for commits and reads that rely on this version."""
    temporary_schema_id: int | None
    """Id of the session's schema for temporary objects; None if it has none."""

    def role(self, name: str) -> RoleDescriptor | None:
        """Return the role of a name; None if there is none."""

    def roles(self) -> Sequence[RoleDescriptor]:
        """Return all roles, ordered by name."""

    def role_by_id(self, role_id: int) -> RoleDescriptor | None:
        """Return a role; None if there is none of this id."""

    def database(self, name: str) -> DatabaseDescriptor | None:
        """Return the database of a name; None if there is none."""

    def owned_sequences(self, table_id: int) -> Sequence[SequenceDescriptor]:
        """Return the sequences that belong to the columns of a table, ordered by name."""

    def database_by_id(self, database_id: int) -> DatabaseDescriptor | None:
        """Return the stored database of an id; None if there is none."""

    def schema(self, database_id: int, name: str) -> SchemaDescriptor | None:
        """Return the schema of exactly this name, which is not `public`; None if there is none."""

    def schemas(self, database_id: int) -> Sequence[SchemaDescriptor]:
        """Return the schemas of a database except `public`, ordered by name."""

    def schema_by_id(self, schema_id: int) -> SchemaDescriptor | None:
        """Return a schema; None if there is none of this id."""

    def table(self, schema_id: int, name: str) -> TableDescriptor | None:
        """Return the table of exactly this name; None if there is none.  schema_id: for `public`, the id of the database."""

    def tables(self, database_id: int) -> Sequence[TableDescriptor]:
        """Return the tables of all schemas of a database."""

    def views(self, database_id: int) -> Sequence[TableDescriptor]:
        """Return the views of all schemas of a database."""

    def partitions(self, table_id: int) -> Sequence[TableDescriptor]:
        """Return the direct partitions of a table."""

    def family(self, table_id: int) -> Sequence[TableDescriptor]:
        """Return a table and then all its partitions."""

    def ancestors(self, table_id: int) -> Sequence[TableDescriptor]:
        """Return the tables that a table is a partition of, the nearest first."""

    def table_by_id(self, table_id: int) -> TableDescriptor | None:
        """Return a table or view; None if there is none of this id."""

    def index(self, schema_id: int, name: str) -> tuple[TableDescriptor, IndexDescriptor] | None:
        """Return the index of exactly this name, with its table; None if there is none."""

    def sequences(self, database_id: int) -> Sequence[SequenceDescriptor]:
        """List the sequences of a database."""

    def sequence(self, schema_id: int, name: str) -> SequenceDescriptor | None:
        """Return the sequence of exactly this name; None if there is none."""

    def sequence_by_id(self, sequence_id: int) -> SequenceDescriptor | None:
        """Return a sequence; None if there is none of this id."""

    def member(self, member_id: int) -> Member | None:
        """Return a routine, or another member of a schema; None if there is none of this id."""

    def routine_by_id(self, routine_id: int) -> RoutineDescriptor | None:
        """Return a routine; None if there is none of this id."""

    def members(self, database_id: int) -> Sequence[Member]:
        """List the members of a database."""

    def contents(self, schema_id: int) -> Sequence[TableDescriptor | SequenceDescriptor | Member]:
        """List the relations and members of a schema."""

    def publications(self, database_id: int) -> Sequence[PublicationDescriptor]:
        """List the publications of a database."""

    def members_of_kind(self, database_id: int, kind: str) -> Sequence[Member]:
        """List the members of a database that have a KIND."""

    def members_named(self, schema_id: int, name: str) -> Sequence[Member]:
        """Return the members of exactly this name."""
