"""Binds the write to one leaf that a write to a partitioned table implies, when the first row is routed to it.

The columns of the leaf have the DuckDB names of the partitioned table's, so the statement's scalars serve its rows as they are.

Invariants:
- The leaf's constraints, indexes and row triggers apply.  Its rights, policies, defaults and statement triggers do not.
"""

from collections.abc import Mapping

import msgspec

from dsdb.sql.bind.writes.bound_write import Action, Conflict, SequenceDefault, Write
from dsdb.sql.bind.writes.conflicts import check_arbiters
from dsdb.sql.bind.writes.replica_identity import check_replica_identity
from dsdb.sql.bind.writes.target_table import RowConstraints, TableBinder, WriteTarget, bind_writer
from dsdb.sql.bind.writes.triggers import bind_triggers
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.policies import DELETE, INSERT, UPDATE
from dsdb.sql.table.partitions.tree import PartitionTree
from dsdb.sql.table.writer import IndexEntries, TableWriter

_replace = msgspec.structs.replace


def bind_leaf_write(write: Write, tree: PartitionTree, leaf: TableDescriptor, binder: TableBinder) -> Write:
    """Bind the write to a leaf.  Its actions correspond to those of the statement.  Raises SqlErrors."""
    target, places = WriteTarget(leaf, binder.names.database, schema=binder.names.schema_of(leaf)), tree.places(leaf)
    writer, own = bind_writer(target, binder), {place: at for at, place in enumerate(places)}
    actions, conflict = tuple([_action_in_leaf(each, own) for each in write.actions]), write.conflict
    if conflict is not None:
        arbiters = _arbiters_in_leaf(conflict, writer, leaf, tree)
        excluded = tuple([conflict.excluded[place] for place in places]) if conflict.excluded else ()
        conflict = conflict._replace(arbiters=arbiters, update=conflict.update and _action_in_leaf(conflict.update, own), excluded=excluded)
    performed = [*actions, *filter(None, [conflict and conflict.update])]
    commands, direct_commands = [each.command for each in performed], {each.command for each in actions}
    check_replica_identity(leaf, commands, binder.catalog)
    # A row that moves is deleted and inserted.
    events = {*commands, INSERT, DELETE} if UPDATE in direct_commands else set(commands)
    assigned = [at for action in performed if action.command == UPDATE for at in action.assigned]
    return _replace(
        write,
        target=target,
        writer=writer,
        rules=RowConstraints(target, binder, None if INSERT in direct_commands else assigned),
        names=tuple([write.names[place] for place in places]),
        actions=actions,
        conflict=conflict,
        triggers=bind_triggers(leaf, binder, events, assigned, only_rows=True),
        partitions=None,
        bounds=None,
        carried=frozenset([own[at] for at in write.carried if at in own]),
    )


def _action_in_leaf(action: Action, own: Mapping[int, int]) -> Action:
    """Return an action for the columns of a leaf.  own: their positions, by those in the partitioned table."""
    if action.command == INSERT:
        return _replace(action, positions=(), values=(), numbered=())
    numbered = [each._replace(position=own[each.position]) for each in action.numbered]
    return _replace(action, positions=tuple([own[at] for at in action.positions]), numbered=tuple(numbered))


def _arbiters_in_leaf(conflict: Conflict, writer: TableWriter, leaf: TableDescriptor, tree: PartitionTree) -> tuple[IndexEntries, ...]:
    """Return the indexes of a leaf that decide ON CONFLICT.  Raises ObjectNotInStateError."""
    named = {each.index.name for each in conflict.arbiters}
    unique = [each for each in (writer.primary, *writer.secondary) if each.is_unique or each.is_deferrable or each.is_exclusive]
    arbiters = tuple([each for each in unique if not conflict.has_target or each.index.parent_index in _names_above(leaf, named, tree)])
    check_arbiters(arbiters)
    return arbiters


def _names_above(table: TableDescriptor, names: set[str], tree: PartitionTree) -> set[str]:
    """Return the names that some indexes of the tree's table have in the parent of one of its partitions."""
    assert table.partition_of is not None, table.name
    parent = tree.by_id[table.partition_of.parent_id]
    if parent.table_id == tree.table.table_id:
        return names
    above = _names_above(parent, names, tree)
    return {index.name for index in parent.indexes if index.parent_index in above}


def row_id_of(leaf: TableDescriptor, binder: TableBinder) -> tuple[SequenceDefault, ...]:
    """Return the hidden column that a new row of a leaf needs a number for, if it has one."""
    return tuple(
        SequenceDefault(at, _replace(binder.sequence(column.identity.sequence_id), is_cache_asked=True))
        for at, column in enumerate(leaf.columns)
        if column.hidden and column.identity is not None
    )
