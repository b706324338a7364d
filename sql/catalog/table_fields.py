"""Says for each field of a table's descriptor who may write it while a job changes the table.

A job stores its target when it begins, and publishes it much later.  Meanwhile other statements go on changing the table, so the last
version is a merge: `Writer` says which side has the newer value of each field.

Invariants:
- Each field of `TableDescriptor` has exactly one writer, or this module cannot be imported.  The fields of a column, an index or a
  constraint have the writer of the table's field that holds them.
- While a job runs, no other edit changes the job's fields (`overrides_job`): such a statement waits for the job's end.
- While a job drops, converts or renames a column, nothing comes to depend on the table's columns (`table_losing_used_columns`).
- A change of shared fields has no steps (`changes_shared_fields`), because no step would take them from the target.

Not here: the merge itself (`transition`).
"""

import enum
from collections.abc import Mapping
from operator import attrgetter

import msgspec
from msgspec.structs import replace

from dsdb.sql.catalog.catalog import AnyDescriptor, Catalog, Changes
from dsdb.sql.catalog.code.member import Member
from dsdb.sql.catalog.descriptors import PendingChange, TableDescriptor


class Writer(enum.Enum):
    """Who writes a field while the table has a job."""

    JOB = enum.auto()
    """The job alone.  The last version has the target's value."""
    STATEMENTS = enum.auto()
    """Statements such as GRANT, which do not wait for the job.  Each version keeps the stored value."""
    CATALOG = enum.auto()
    """Every change, for its bookkeeping.  The value of a target means nothing."""


_FIELDS = {
    Writer.JOB: """
        table_id database_id schema_id name comment tablespace_id parameters is_unlogged replica_identity on_commit ttl estimated_rows
        columns primary indexes checks foreign_keys layout_id layouts next_column_id next_index_id
        query references is_materialized is_populated
        partition_key partition_of inherits_from child_generation child_moves
    """,
    Writer.STATEMENTS: "owner_id grants policies has_row_security forces_row_security audited triggers key_firing rules",
    Writer.CATALOG: "version pending referenced_by",
}
FIELDS: Mapping[Writer, tuple[str, ...]] = {writer: tuple(names.split()) for writer, names in _FIELDS.items()}
_LISTED = sorted([name for names in FIELDS.values() for name in names])
assert sorted(TableDescriptor.__struct_fields__) == _LISTED, "give each field of TableDescriptor exactly one Writer"
_of_job, _of_statements = attrgetter(*FIELDS[Writer.JOB]), attrgetter(*FIELDS[Writer.STATEMENTS])


def fields_of(table: TableDescriptor, *writers: Writer) -> dict[str, object]:
    """Return the values of the fields that some writers have, by name."""
    return {name: getattr(table, name) for writer in writers for name in FIELDS[writer]}


def changes_shared_fields(old: TableDescriptor, new: TableDescriptor) -> bool:
    """Tell whether two versions differ in a field that statements write beside a job."""
    return _of_statements(old) != _of_statements(new)


def with_shared_fields(table: TableDescriptor, source: TableDescriptor) -> TableDescriptor:
    """Return a table with those fields of another version that statements write beside a job."""
    return replace(table, **fields_of(source, Writer.STATEMENTS)) if changes_shared_fields(table, source) else table


def overrides_job(old: TableDescriptor, new: TableDescriptor) -> bool:
    """Tell whether an edit changes fields that an unfinished job would overwrite with those of its target.

    A job without steps never publishes its target: it runs its statement on the table as it is then.
    """
    return any(pending.whole is None and pending in new.pending for pending in old.pending) and _of_job(old) != _of_job(new)


def table_losing_used_columns(changes: Changes, catalog: Catalog) -> TableDescriptor | None:
    """Return a table whose columns some changes may come to depend on, while a job replaces one.  The job would not know of that."""
    for old, new in changes.values():
        for table in catalog.tables_among(_newly_used_tables(old, new)):
            if any(map(_replaces_columns, table.pending)):
                return table
    return None


def _newly_used_tables(old: AnyDescriptor | None, new: AnyDescriptor | None) -> list[int]:
    """Return the ids of the tables whose columns a changed object may use in a new way."""
    if isinstance(new, Member) and not (isinstance(old, Member) and old.table_references == new.table_references):
        return [reference.table_id for reference in new.table_references]
    if isinstance(new, TableDescriptor) and not (isinstance(old, TableDescriptor) and _column_users(old) == _column_users(new)):
        references = [*new.references, *[each for policy in new.policies for each in policy.references]]
        references += [rule.target for rule in new.rules if rule.target is not None]
        return [new.table_id, *[reference.table_id for reference in references]]
    return []


def _column_users(table: TableDescriptor) -> tuple[object, ...]:
    """Return the parts of a table or view that name columns of any table, except its own indexes and constraints."""
    return table.references, table.policies, table.triggers, table.rules, [grant for grant in table.grants if grant.column_id]


def _replaces_columns(pending: PendingChange) -> bool:
    """Tell whether the steps of a change drop, convert or rename a column."""
    if pending.whole is not None:
        return False
    first, target = [msgspec.msgpack.decode(stored, type=TableDescriptor) for stored in (pending.first, pending.target)]
    kept = [(column.column_id, column.name, column.type) for column in target.columns]
    return any((column.column_id, column.name, column.type) not in kept for column in first.columns)
