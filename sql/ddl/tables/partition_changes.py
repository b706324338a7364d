"""Propagates the change of a partitioned table to its partitions, in the same transaction (rule 57).

    the statement, on the partitioned table ▸ each partition: the actions on columns, then the inherited parts ▸ each: foreign keys

A partition follows by an alteration of its own in the same transaction, so its rows get the work that any table's would.
"""

from collections.abc import Awaitable, Callable, Sequence
from functools import partial

import msgspec

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.definitions.constraints import primary_key_name
from dsdb.sql.bind.definitions.inherited_parts import adoptable, inherit, inherit_foreign_keys, is_required_index, row_triggers
from dsdb.sql.bind.definitions.partitions import check_partitioned
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.compatibility import enforces
from dsdb.sql.catalog.descriptors import ForeignKeyDescriptor, TableDescriptor
from dsdb.sql.catalog.not_nulls import lacks_not_null
from dsdb.sql.catalog.search_path import schema_name
from dsdb.sql.ddl.core.objects import GraphOf
from dsdb.sql.ddl.core.plan import edit_draft
from dsdb.sql.ddl.core.ways import Way, check_way
from dsdb.sql.ddl.tables.alter import AlterTablePlan, apply_all
from dsdb.sql.ddl.tables.alteration import Alteration
from dsdb.sql.ddl.tables.constraints import add_primary_key, drop_primary_key
from dsdb.sql.ddl.tables.dependents import drop_foreign_key, drop_key_users
from dsdb.sql.ddl.tables.not_nulls import follow_not_nulls, repeated_actions
from dsdb.sql.errors import InvalidTableDefinitionError, WrongObjectTypeError
from dsdb.sql.parse.schema.alter_actions import (
    AddColumn,
    AddConstraint,
    AllowNan,
    AlterAction,
    AlterConstraint,
    DropColumn,
    DropConstraint,
    DropGenerated,
    Rename,
    SetColumnStorage,
    SetDefault,
    SetExpression,
    SetFiring,
    SetNotNull,
    SetStatistics,
    SetType,
    ValidateConstraint,
)
from dsdb.sql.parse.schema.alter_table import AlterStatement
from dsdb.sql.parse.schema.constraints import ForeignKey
from dsdb.sql.session.context.execution import Execution, Plan
from dsdb.sql.session.state.result import Result

_replace = msgspec.structs.replace


class PartitionedChangePlan:
    """A change of partitioned tables.  is_only: it says ONLY."""

    is_reading = False

    def __init__(
        self, inner: Plan, ids: Sequence[int], actions: Sequence[AlterAction], binder: StatementBinder, graph_of: GraphOf, *, is_only: bool
    ) -> None:
        self.is_writing = False
        self._inner, self._ids, self._actions, self._is_only = inner, ids, actions, is_only
        self._binder, self._graph_of = binder, graph_of

    async def run(self, execution: Execution) -> Result:
        """Change the partitioned tables, and then their partitions."""
        check_way((Way.DRAFT,), execution)  # the table may be younger than the catalogue by which the way was chosen
        first, following = execution.catalog, PartitionChanges(self._binder, self._graph_of, execution)
        result = await self._inner.run(execution)
        for table_id in self._ids:
            before, after = first.table_by_id(table_id), execution.catalog.table_by_id(table_id)
            if before is None or after is None:
                continue
            check_partitioned(after)
            if self._is_only and execution.catalog.partitions(table_id):
                await _without_partitions(before, after, self._actions, execution)
            else:
                await following.all(first, table_id, self._actions)
        self.is_writing = self._inner.is_writing or following.is_writing
        return result


async def _without_partitions(
    before: TableDescriptor, after: TableDescriptor, actions: Sequence[AlterAction], execution: Execution
) -> None:
    """Check that the partitions can stay as they are after a statement with ONLY.  Its new indexes wait for theirs."""
    for action in actions:
        is_foreign_key = isinstance(action, AddConstraint) and isinstance(action.constraint, ForeignKey)
        if is_foreign_key:
            raise WrongObjectTypeError(f'cannot use ONLY for foreign key on partitioned table "{after.name}"')
        is_inherited = isinstance(
            action, AddColumn | DropColumn | SetType | AllowNan | SetExpression | DropConstraint | ValidateConstraint | AlterConstraint
        )
        is_inherited |= isinstance(action, Rename) and action.kind != "relation"
        is_inherited |= isinstance(action, DropGenerated) and action.kind == "expression"
        if is_inherited or (isinstance(action, SetNotNull) and not action.is_required) or after.checks != before.checks:
            raise InvalidTableDefinitionError("this change must be made to the partitions too", hint="Do not specify the ONLY keyword.")
    required = {column.name: column for column in after.columns if column.passes_not_null}
    for partition in execution.catalog.partitions(after.table_id):
        for column in [each for each in partition.columns if each.name in required and lacks_not_null(each, required[each.name])]:
            detail = f'Column "{column.name}" of relation "{partition.name}" is not already NOT NULL.'
            raise InvalidTableDefinitionError("constraint must be added to child tables too", detail=detail)
    indexes = tuple([_replace(index, is_valid=index.is_valid and before.index(index.index_id) is not None) for index in after.indexes])
    if indexes != after.indexes:
        await edit_draft(lambda editor: editor.put(_replace(after, indexes=indexes)), execution)


class PartitionChanges:
    """The changes of partitions in one run of a statement."""

    def __init__(self, binder: StatementBinder, graph_of: GraphOf, execution: Execution) -> None:
        self._binder, self._graph_of, self._execution = binder, graph_of, execution
        self.is_writing = False

    async def all(self, first: Catalog, table_id: int, actions: Sequence[AlterAction] = (), *, is_new: bool = False) -> None:
        """Let all partitions of a table follow, or with is_new a table that has just become a partition, and its own.

        first: the catalogue before the statement.  Raises SqlErrors.
        """
        members = self._execution.catalog.family(table_id)[0 if is_new else 1 :]
        for member in members:
            parent = self._parent_of(member)
            before = None if is_new and member.table_id == table_id else first.table_by_id(parent.table_id)
            taken = _for_partitions(actions, parent)
            if before is None or taken or _inherited(before) != _inherited(parent):
                await self._alter(member, partial(_follow, parent, before, taken))
        for member in self._execution.catalog.family(table_id)[0 if is_new else 1 :]:
            if (new := inherit_foreign_keys(member, self._parent_of(member))) != member:
                await self._alter(member, partial(_set_foreign_keys, new.foreign_keys))
        if not is_new and (names := _new_identities(first.table_by_id(table_id), self._execution.catalog.table_by_id(table_id))):
            for member in self._execution.catalog.family(table_id)[1:]:
                await self._alter(member, partial(_drop_sequence_defaults, names))

    def _parent_of(self, partition: TableDescriptor) -> TableDescriptor:
        return self._execution.catalog.ancestors(partition.table_id)[0]

    async def _alter(self, table: TableDescriptor, apply: Callable[[Alteration], Awaitable[None]]) -> None:
        catalog = self._execution.catalog
        statement = AlterStatement(kind="TABLE", name=(schema_name(catalog, table), table.name), actions=())
        plan = AlterTablePlan(statement, self._binder.for_catalog(catalog), self._graph_of, apply)
        await plan.run(self._execution)
        self.is_writing |= plan.is_writing


def _inherited(table: TableDescriptor) -> object:
    """Return all of a table that its partitions may have to follow.  A conversion with USING gives it a new primary index."""
    return table.columns, table.rows_id, table.indexes, table.checks, table.triggers, table.key_firing


def _for_partitions(actions: Sequence[AlterAction], parent: TableDescriptor) -> list[AlterAction]:
    """Return the actions that partitions take as they are."""

    def is_taken(action: AlterAction) -> bool:
        match action:
            case Rename() | DropGenerated():
                return action.kind in ("column", "expression")
            case SetFiring():
                return action.name is None or action.name in row_triggers(parent)
        return isinstance(
            action, DropColumn | SetType | AllowNan | SetExpression | SetDefault | SetNotNull | SetStatistics | SetColumnStorage
        )

    return list(filter(is_taken, actions))


async def _follow(parent: TableDescriptor, before: TableDescriptor | None, actions: Sequence[AlterAction], alteration: Alteration) -> None:
    """Bring a partition into line with its parent.  before: the parent before the statement, None if the partition is new to it."""
    alteration.editor.following.add(alteration.table.table_id)
    # Before the actions, for which these may be in the way.
    _drop_lost_checks(parent, before or parent, alteration)
    await _follow_columns(parent, before or parent, actions, alteration)
    _follow_primary_key(parent, before, alteration)
    table, new = alteration.table, inherit(alteration.table, parent, before, alteration.editor.catalog)
    loses_key = new.primary.parent_index not in ("", *[index.name for index in parent.indexes])
    lost = [index for index in table.indexes if new.index(index.index_id) is None]
    if loses_key:
        lost.append(table.primary)
    if lost:
        await drop_key_users(alteration, lost, f"index {lost[0].name}", cascade=any(getattr(each, "cascade", False) for each in actions))
    alteration.table = _replace(new, foreign_keys=alteration.table.foreign_keys, referenced_by=alteration.table.referenced_by)
    alteration.set_access(triggers=new.triggers)
    if loses_key:
        await drop_primary_key(alteration)
    if before is not None:
        follow_not_nulls([before], [parent], alteration)
    if new.partition_key is not None:
        check_partitioned(new)


def _drop_lost_checks(parent: TableDescriptor, before: TableDescriptor, alteration: Alteration) -> None:
    """Drop the CHECK constraints that the parent has lost."""
    dropped = {check.name for check in before.checks} - {check.name for check in parent.checks}
    alteration.table = _replace(alteration.table, checks=tuple([each for each in alteration.table.checks if each.name not in dropped]))


async def _follow_columns(parent: TableDescriptor, before: TableDescriptor, actions: Sequence[AlterAction], alteration: Alteration) -> None:
    """Repeat the actions, add the parent's new columns, and require a value wherever the parent does."""
    known = {column.column_id for column in before.columns}
    added = [column for column in parent.columns if column.column_id not in known]
    await apply_all(repeated_actions(actions, alteration), alteration, added)
    for column in [each for each in parent.columns if not each.nullable and not each.hidden]:
        if (own := alteration.column(column.name)).nullable:
            alteration.replace_column(own, nullable=False)


def _follow_primary_key(parent: TableDescriptor, before: TableDescriptor | None, alteration: Alteration) -> None:
    """Give a leaf the parent's new primary key, unless it has one, or an index that can serve as it."""
    key, table = parent.declared_key, alteration.table
    if key is None or not key.unique or not is_required_index(key, before):
        return
    if table.declared_key is not None or table.partition_key is not None or adoptable(table, parent, key) is not None:
        return
    columns = [(parent.column_by_id(part.column_id).name, False) for part in key.columns]
    included = [parent.column_by_id(each).name for each in key.stored]
    add_primary_key(alteration, primary_key_name(table, alteration.editor.catalog), columns, 0, key.parameters, included)


def _new_identities(before: TableDescriptor | None, after: TableDescriptor | None) -> list[str]:
    """Return the names of the identity columns that a statement has added to a table."""
    added = [] if before is None or after is None else [each for each in after.columns if each.column_id >= before.next_column_id]
    return [each.name for each in added if each.identity is not None and not each.identity.is_default and not each.hidden]


async def _drop_sequence_defaults(names: Sequence[str], alteration: Alteration) -> None:
    """Remove the defaults that have filled such columns in a partition."""
    alteration.editor.following.add(alteration.table.table_id)
    for name in names:
        alteration.replace_column(alteration.column(name), identity=None)


async def _set_foreign_keys(keys: tuple[ForeignKeyDescriptor, ...], alteration: Alteration) -> None:
    for old in alteration.table.foreign_keys:
        if not any(key.name == old.name and enforces(alteration.table, [key]) for key in keys):
            drop_foreign_key(alteration, alteration.table, old)
    alteration.reduced = alteration.table
    alteration.table = _replace(alteration.table, foreign_keys=keys)
