"""Collects the changes of one new version of the catalogue."""

from collections.abc import Awaitable, Callable, Sequence
from typing import cast

import msgspec

from dsdb.sql.catalog.catalog import AnyDescriptor, Catalog, Changes, IndexGarbage, SchemaBarrier, TableWatch, key_of
from dsdb.sql.catalog.catalog_rows import NewVersion, write_changes
from dsdb.sql.catalog.descriptors import ColumnDescriptor, DatabaseDescriptor, SchemaDescriptor, SequenceDescriptor, TableDescriptor
from dsdb.sql.catalog.key_types import check_key_types
from dsdb.sql.catalog.roles import RoleDescriptor
from dsdb.sql.catalog.row_layouts import with_present_shapes
from dsdb.sql.catalog.sequence_owners import owning_column
from dsdb.sql.catalog.sequence_rows import HighWaterMark, Position, write_mark
from dsdb.sql.catalog.stored.collation_versions import with_versions
from dsdb.sql.catalog.stored.indexed_routines import changed_code, check_indexed_routines
from dsdb.sql.catalog.table_fields import overrides_job
from dsdb.sql.ports.transactions import Transaction
from dsdb.storage.timestamp import Timestamp


class CatalogEditor:
    """Collects the changes of one new version of the catalogue.  `write` writes them.

    `catalog` is the state before the change; new_id: takes an id that is never reused; restarted: first values of
    sequences that start again.
    """

    def __init__(self, catalog: Catalog, new_id: Callable[[], Awaitable[int]]) -> None:
        self.catalog = catalog
        self.least_format = catalog.format
        """A higher one raises the cluster's version.  The caller must check that all nodes know it."""
        self.new_id = new_id
        self.changes: dict[tuple[str, int], tuple[AnyDescriptor | None, AnyDescriptor | None]] = {}
        self.discarded: list[IndexGarbage] = []
        self.restarted: dict[SequenceDescriptor, int] = {}
        self.barriers: dict[int, SchemaBarrier | None] = {}
        self.watches: dict[int, TableWatch | None] = {}
        self.following: set[int] = set()
        """Ids of the partitions that follow a change of their parent."""
        self.excused: set[tuple[str, int]] = set()
        """Changes, by kind and id, that a user may make without owning the object."""
        self.rows: dict[bytes, bytes | None] = {}
        """Other rows of the system range that the same transaction writes, or deletes where None."""
        self.follow_ups: dict[int, Callable[..., Awaitable[None]]] = {}
        """By table id: work that is called with the statement's execution once its draft has the changes."""
        self.needs_draft = False
        """Whether only the draft of a transaction with locks can take the changes, which may then be incomplete (`ddl.core.ways`)."""
        self.job_table_id = 0
        """The table whose job makes this edit."""
        self.before_commit: Callable[[Transaction], Awaitable[Timestamp | None]] | None = None
        """Is called last, with the transaction of a change that commits by itself, and gives the deadline of the commit."""

    @property
    def is_changed(self) -> bool:
        """Whether there is a new version; if not, nothing is written."""
        return bool(self.changes or self.barriers or self.watches) or self.least_format > self.catalog.format

    def clear(self) -> None:
        """Forget the changes of descriptors and sequences so far."""
        for collected in (self.changes, self.discarded, self.restarted, self.excused, self.follow_ups):
            collected.clear()

    def discard(self) -> None:
        """Forget all that a statement has edited, so that nothing is written."""
        self.clear()
        self.least_format = self.catalog.format

    def missing_listings(self) -> Changes:
        """Return changes of parent tables that must be published before the others: each then lists the tables that refer to it.

        Otherwise a statement that does not know of a new foreign key yet could delete a row that another one refers to.
        """
        children: dict[int, list[int]] = {}
        for old, new in self.changes.values():
            if isinstance(new, TableDescriptor):
                known = old.foreign_keys if isinstance(old, TableDescriptor) else ()
                for parent_id in sorted({key.parent_id for key in new.foreign_keys if key not in known} - {new.table_id}):
                    for member in self.catalog.with_partitions(parent_id):
                        children.setdefault(member.table_id, []).append(new.table_id)
        found: dict[tuple[str, int], tuple[TableDescriptor, TableDescriptor]] = {}
        for parent_id, table_ids in children.items():
            parent = self.catalog.table_by_id(parent_id)
            missing = (
                ()
                if parent is None
                else tuple([table_id for table_id in dict.fromkeys(table_ids) if table_id not in (parent_id, *parent.referenced_by)])
            )
            if parent is not None and missing:
                listing = msgspec.structs.replace(parent, version=parent.version + 1, referenced_by=(*parent.referenced_by, *missing))
                found["table", parent_id] = parent, listing
        return found

    def current[DescriptorT: AnyDescriptor](self, descriptor: DescriptorT) -> DescriptorT | None:
        """Return a descriptor with the changes so far; None if it has been removed."""
        return cast("DescriptorT | None", self.changes.get(key_of(descriptor), (None, descriptor))[1])

    def put(self, new: AnyDescriptor) -> None:
        """Add a descriptor of any kind, or replace the one of its id.  A table gets its next version.  Its name is free."""
        key = key_of(new)
        old = self.changes[key][0] if key in self.changes else self.catalog.descriptor(*key)
        if isinstance(old, TableDescriptor) and isinstance(new, TableDescriptor):
            self.replace_table(old, msgspec.structs.replace(new, version=old.version + 1))
        else:
            self.changes[key] = (old, new)

    def remove(self, descriptor: AnyDescriptor) -> None:
        """Remove a descriptor of the catalogue.  The caller removes all that depends on it."""
        if isinstance(descriptor, TableDescriptor):
            self.remove_table(descriptor)
        else:
            self.changes[key_of(descriptor)] = (self.catalog.descriptor(*key_of(descriptor)), None)

    def add_role(self, role: RoleDescriptor) -> None:
        """Add a role whose name is free."""
        self.changes["role", role.role_id] = (None, role)

    def replace_role(self, old: RoleDescriptor, new: RoleDescriptor) -> None:
        """Replace a role.  The caller has checked that a new name is free."""
        first = self.changes.get(("role", new.role_id), (old, new))[0]
        self.changes["role", new.role_id] = (first, new)

    def add_database(self, database: DatabaseDescriptor) -> None:
        """Add a database whose name is free."""
        assert self.catalog.database(database.name) in (None, self.catalog.implicit_database), database
        self.changes["database", database.database_id] = (None, database)

    def replace_database(self, old: DatabaseDescriptor, new: DatabaseDescriptor) -> None:
        """Replace a database.  The caller has checked that a new name is free."""
        first = self.changes.get(("database", new.database_id), (old, new))[0]
        self.changes["database", new.database_id] = (first, new)

    def remove_database(self, database: DatabaseDescriptor) -> None:
        """Remove a database with all that is in it."""
        for relation in self.catalog.relations(database.database_id):
            if isinstance(relation, SequenceDescriptor):
                self.remove_sequence(relation)
            else:
                self.changes["table", relation.table_id] = (relation, None)
                self._discard_indexes(relation, None)
        for member in self.catalog.members(database.database_id):
            self.remove(member)
        for schema in self.catalog.schemas(database.database_id):
            self.remove_schema(schema)
        self.excused.update(self.changes)
        self.changes["database", database.database_id] = (database, None)

    def add_schema(self, schema: SchemaDescriptor) -> None:
        """Add a schema whose name is free."""
        self.changes["schema", schema.schema_id] = (None, schema)

    def remove_schema(self, schema: SchemaDescriptor) -> None:
        """Remove a schema.  The caller removes all that is in it."""
        self.changes["schema", schema.schema_id] = (schema, None)

    def add_table(self, table: TableDescriptor) -> None:
        """Add a table whose name is free."""
        check_key_types(table)
        self.changes["table", table.table_id] = (None, with_versions(table, None))

    def replace_table(self, old: TableDescriptor, new: TableDescriptor) -> None:
        """Replace a table by its next version.  The caller has checked that a new name is free.

        The entries of indexes that the new version lacks become garbage, and the sequences of its dropped columns are removed.
        """
        assert (new.table_id, new.version) == (old.table_id, old.version + 1), (old, new)
        check_key_types(new)
        new = with_versions(with_present_shapes(old, new), old)
        first = self.changes.get(("table", new.table_id), (old, new))[0]
        self.changes["table", new.table_id] = (first, new)
        self._discard_indexes(old, new)
        self.remove_columns_sequences(old, new)

    def remove_columns_sequences(self, old: TableDescriptor, new: TableDescriptor) -> None:
        """Remove the sequences that belong to columns which one version of a table has and another lacks."""
        left = {column.column_id for column in new.columns}
        self._remove_own_sequences(old, [column for column in old.columns if column.column_id not in left])

    def remove_table(self, table: TableDescriptor) -> None:
        """Remove a table and the sequences that it owns."""
        self.changes["table", table.table_id] = (table, None)
        self._discard_indexes(table, None)
        self._remove_own_sequences(table, table.columns)

    def _remove_own_sequences(self, table: TableDescriptor, columns: Sequence[ColumnDescriptor]) -> None:
        """Remove the sequences of some columns, if the table owns them."""
        for sequence in self.catalog.owned_sequences(table.table_id):
            if owning_column(table, sequence) in columns:
                self.remove_sequence(sequence)

    def add_sequence(self, sequence: SequenceDescriptor, first: int | None = None) -> None:
        """Add a sequence whose name is free.  first: its first value; its START by default."""
        self.changes["sequence", sequence.sequence_id] = (None, sequence)
        if first is not None:
            self.restart_sequence(sequence, first)

    def replace_sequence(self, old: SequenceDescriptor, new: SequenceDescriptor) -> None:
        """Replace a sequence.  The caller has checked that a new name is free."""
        first = self.changes.get(("sequence", new.sequence_id), (old, new))[0]
        self.changes["sequence", new.sequence_id] = (first, new)

    def remove_sequence(self, sequence: SequenceDescriptor) -> None:
        """Remove a sequence and its value."""
        self.changes["sequence", sequence.sequence_id] = (sequence, None)

    def restart_sequence(self, sequence: SequenceDescriptor, value: int | None = None) -> None:
        """Start a sequence again.  value: the next one; its START by default."""
        self.restarted[sequence] = sequence.start if value is None else value

    def set_barrier(self, barrier: SchemaBarrier) -> None:
        """Keep all transactions except the barrier's owner from a table."""
        self.barriers[barrier.table_id] = barrier

    def remove_barrier(self, table_id: int) -> None:
        """Let all transactions use a table again."""
        self.barriers[table_id] = None

    async def write(self, txn: Transaction) -> NewVersion:
        """Write the changes to the transaction, and return the new version."""
        for old, new in self.changes.values():
            if isinstance(old, TableDescriptor) and isinstance(new, TableDescriptor) and old.table_id != self.job_table_id:
                assert not overrides_job(old, new), f"the job of table {old.table_id} would undo this change"
        if database_ids := changed_code(self.changes):
            check_indexed_routines(self.catalog, self.catalog.changed(self.changes), database_ids)
        for key, value in self.rows.items():
            if value is None:
                txn.delete(key)
            else:
                txn.put(key, value)
        for sequence, first in self.restarted.items():
            write_mark(txn, sequence.sequence_id, sequence.increment, HighWaterMark(Position(first, False)))
        marks: dict[tuple[str, int], SchemaBarrier | TableWatch | None] = {
            ("fence", table_id): barrier for table_id, barrier in self.barriers.items()
        }
        marks |= {("watch", table_id): watch for table_id, watch in self.watches.items()}
        return await write_changes(txn, self.catalog, self.changes, self.discarded, marks=marks, least_format=self.least_format)

    def _discard_indexes(self, old: TableDescriptor, new: TableDescriptor | None) -> None:
        """Record the indexes of a table that its next version lacks as garbage."""
        for index in () if old.is_view else (old.primary, *old.indexes):
            if new is None or new.index(index.index_id) is None:
                self.discarded.append(IndexGarbage(old.database_id, old.table_id, index.index_id))
