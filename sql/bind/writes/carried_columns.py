"""Finds the columns that a write *carries*: it needs none of their old values, so it does not read their large ones.

    UPDATE documents SET views = views + 1 WHERE id = 7        carries title and body, unless a CHECK or a trigger reads them

The old rows then have placeholders in these columns (`dsdb.sql.table.placeholders`).  An UPDATE keeps or overwrites them.

Invariants:
- No step of the write, and no check at the end of its statement, looks at more than whether a carried value is NULL or unchanged.
- A write that may change the key or the partition of a row carries nothing, because a large value is stored under its row's key.
"""

from collections.abc import Set

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.writes.bound_write import Write
from dsdb.sql.catalog.descriptors import IndexState, TableDescriptor
from dsdb.sql.catalog.policies import UPDATE
from dsdb.sql.table.partitions.tree import PartitionTree

with deferrable_imports():
    from dsdb.sql.bind.writes.trigger_fields import changed_by_triggers, read_by_triggers


def carried_columns(write: Write, used: Set[str]) -> frozenset[int]:
    """Return the positions of the carried columns.  used: the DuckDB names in the statement's expressions."""
    rows, rules, conflict = write.target.rows, write.rules, write.conflict
    if write.table_rules or (write.partitions is not None and not write.partitions.tree.memo(_is_uniform)):
        return frozenset()
    updates = [each for each in (*write.actions, conflict and conflict.update) if each and each.command == UPDATE]
    needed, changed = set[int](), set[int]()
    if write.triggers is not None:
        needed, changed = read_by_triggers(write.triggers), changed_by_triggers(write.triggers)
    if updates:
        changed |= rules.with_generated([at for each in updates for at in each.assigned])
    placing = _placing_columns(write)
    if not placing.isdisjoint(changed):
        return frozenset()
    if updates:
        needed |= rules.inputs(changed)
    needed |= _read_by_indexes(write, changed)
    carried = _unreferenced(write, rows.detachable - needed - placing, used)
    # DuckDB may compute RETURNING, from whole rows.
    return rows.in_arrow(carried) if write.is_returning else carried


def _placing_columns(write: Write) -> set[int]:
    """Return the positions of the columns that decide the key and the partition of a row."""
    placing = set(write.target.rows.key_positions if write.partitions is None else write.partitions.tree.key_positions)
    placing.update(*[keys.positions for keys in (write.partitions, write.bounds) if keys is not None])
    return placing


def _read_by_indexes(write: Write, changed: set[int]) -> set[int]:
    """Return the positions of the old values that a write needs for its secondary indexes."""
    needed, deletes = set[int](), write.deletes
    for index in write.writer.secondary:
        if deletes or index.moved_by(changed) or index.index.is_deferrable or index.index.exclusion:
            needed |= index.inputs
        elif index.index.unique:
            # Foreign keys may refer to its columns, and ON CONFLICT computes its keys.
            needed.update(index.positions if write.conflict is None else index.inputs)
    return needed


def _unreferenced(write: Write, positions: Set[int], used: Set[str]) -> frozenset[int]:
    """Keep the columns that are in no expression of the statement and in no foreign key."""
    table = write.target.rows.table
    referring = {column_id for key in table.foreign_keys for column_id in key.columns}
    return frozenset([at for at in positions if write.names[at] not in used and table.columns[at].column_id not in referring])


def _is_uniform(tree: PartitionTree) -> bool:
    """Tell whether writes to the leaves read no other columns than the definitions of the partitioned table show."""
    for table in tree.members:
        if table.pending or any(each.is_row for each in table.triggers) or any(each.generated for each in table.columns):
            return False
        if table is tree.table:
            continue
        if table.partition_of is None or not _only_inherits(table, tree.by_id[table.partition_of.parent_id]):
            return False
    return True


def _only_inherits(table: TableDescriptor, parent: TableDescriptor) -> bool:
    """Tell whether a partition has no indexes and constraints of its own."""
    indexes = {each.name for each in parent.indexes if each.state is not IndexState.ABSENT}
    return (
        all(each.parent_index in indexes for each in table.indexes)
        and all(each.parent_key for each in table.foreign_keys)
        and {each.expression for each in table.checks} <= {each.expression for each in parent.checks if each.is_enforced}
        and not any(each.nullable and each.is_required for each in table.columns)
    )
