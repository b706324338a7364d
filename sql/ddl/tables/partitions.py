"""CREATE TABLE … PARTITION OF, and ATTACH and DETACH PARTITION of tables and indexes.

    the parent's generation grows ▸ tables that now admit fewer rows are marked ▸ their rows are validated ▸ COMMIT bars all these

Invariants:
- No write that has used the old set of partitions commits after the change, and the validation has seen all that committed before it.
- Only ATTACH, a default partition and foreign keys to the table make a change read rows.
- CHECK constraints prune children by inheritance.  So a descriptor with a CHECK that was dropped fails rule 50 for readers too.
- A change locks a parent before its partitions, as writers do, so it does not deadlock with a writer through the parent.

Not here: DROP TABLE of a partition (`dsdb.sql.ddl.tables.objects`).
"""

from collections.abc import Sequence
from functools import partial

import msgspec

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.context.session import find_table
from dsdb.sql.bind.definitions.create_table import CreateTable
from dsdb.sql.bind.definitions.inheritance import check_nan_alike
from dsdb.sql.bind.definitions.inherited_parts import (
    detached,
    index_shape,
    inherit,
    inherit_foreign_keys,
    own_indexes,
    with_index,
    with_referencing_tables,
)
from dsdb.sql.bind.definitions.partitions import check_parent, check_partitioned, check_strategy, read_bound
from dsdb.sql.bind.scalars.collations import CollationMismatchError
from dsdb.sql.bind.stored.printer import is_same_expression
from dsdb.sql.bind.writes.partition_keys import PartitionKeys, bind_bounds
from dsdb.sql.bind.writes.target_table import WriteTarget
from dsdb.sql.catalog.catalog import Catalog, key_of
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.descriptors import IndexDescriptor, TableDescriptor
from dsdb.sql.catalog.not_nulls import lacks_not_null
from dsdb.sql.catalog.partitioning import PartitionOf
from dsdb.sql.catalog.transition import Work, WorkKind
from dsdb.sql.ddl.core.checks import check_changes
from dsdb.sql.ddl.core.locks import add_to_draft
from dsdb.sql.ddl.core.new_objects import names_for_new, new_place
from dsdb.sql.ddl.core.objects import GraphOf
from dsdb.sql.ddl.core.partition_rules import note_partitions
from dsdb.sql.ddl.core.plan import draft_editor, edit_draft
from dsdb.sql.ddl.tables.create import new_table
from dsdb.sql.ddl.tables.indexes import named_index
from dsdb.sql.ddl.tables.online.chunks import TxnBlockChunks
from dsdb.sql.ddl.tables.online.table_work import TableWork
from dsdb.sql.ddl.tables.partition_changes import PartitionChanges
from dsdb.sql.ddl.tables.table_change import has_rows
from dsdb.sql.errors import (
    ActiveTransactionError,
    CheckViolationError,
    DatatypeMismatchError,
    DuplicateTableError,
    ForeignKeyViolationError,
    InvalidObjectDefinitionError,
    ObjectNotInStateError,
    UndefinedTableError,
    WrongObjectTypeError,
    concerning,
)
from dsdb.sql.parse.cursor import TableName
from dsdb.sql.parse.schema.alter_table import AlterPartitions
from dsdb.sql.parse.schema.partitions import BoundClause
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Notice, Result
from dsdb.sql.table.partitions.levels import bound_of
from dsdb.sql.table.table_rows import Row
from dsdb.storage.datum import Datum

_replace = msgspec.structs.replace


class CreatePartitionPlan:
    """A planned CREATE TABLE … PARTITION OF."""

    is_reading = False

    def __init__(self, create: CreateTable, binder: StatementBinder) -> None:
        self.is_writing = False
        self._create, self._binder = create, binder

    async def run(self, execution: Execution) -> Result:
        """Create the table, and check that the default partition has none of its rows."""
        create, statement = self._create, self._create.partition
        assert statement is not None, "PARTITION OF"
        assert statement.bound is not None, "PARTITION OF"
        editor = draft_editor(execution)
        names = await names_for_new(create.name, editor, execution.session)
        place = new_place(names, editor.catalog, create.name, if_not_exists=create.if_not_exists)
        if isinstance(place, Notice):
            return Result("CREATE TABLE", notices=(place,))
        binder = self._binder.for_catalog(execution.catalog)
        parent = find_table(statement.parent, execution.catalog, execution.session)
        binder.access.check_owner(parent)
        table = await new_table(create, place, editor, binder)
        check_parent(parent, table, editor.catalog.changed(editor.changes), "create")
        bound = read_bound(statement.bound, table.name, parent, binder, execution.parameters)
        table = _replace(table, partition_of=PartitionOf(parent_id=parent.table_id, bound=bound))
        table = with_referencing_tables(inherit_foreign_keys(inherit(table, parent, None, editor.catalog), parent), parent)
        if table.partition_key is not None:
            check_partitioned(table)
        editor.add_table(table)
        check_changes(editor, execution.session)
        # Apart from the parent's change, which would hide that a foreign key of the new table makes the parent list it.
        await add_to_draft(editor, execution)
        default = await _make_room(table.table_id, execution, may_have_rows=False)
        self.is_writing = default is not None and await _validate(default, binder, execution, _OF_DEFAULT)
        return Result("CREATE TABLE")


_OF_DEFAULT = 'updated partition constraint for default partition "{}" would be violated by some row'
_OF_ATTACHED = 'partition constraint of relation "{}" is violated by some row'


async def _make_room(new_id: int, execution: Execution, *, may_have_rows: bool) -> int | None:
    """Note a new partition in its parent.  Return the id of the default partition, if that has to give up values."""
    parent, *_ = execution.catalog.ancestors(new_id)
    default = next(
        (each for each in execution.catalog.partitions(parent.table_id) if bound_of(each).is_default and each.table_id != new_id), None
    )

    def edit(editor: CatalogEditor) -> None:
        note_partitions(parent, editor, may_have_rows=may_have_rows)
        for member in () if default is None else editor.catalog.family(default.table_id):
            editor.put(_narrowed(member))
            editor.excused.add(key_of(member))

    await edit_draft(edit, execution)
    return None if default is None else default.table_id


def _narrowed(partition: TableDescriptor) -> TableDescriptor:
    place = partition.partition_of
    return partition if place is None else _replace(partition, partition_of=_replace(place, narrowings=place.narrowings + 1))


async def _validate(table_id: int, binder: StatementBinder, execution: Execution, message: str) -> bool:
    """Check that all rows of a partition lie within its bounds.  Return True, as it has read rows.  Raises CheckViolationError."""
    await execution.check_and_release_catalog()
    binder = binder.for_catalog(execution.catalog).as_root()
    for leaf in execution.catalog.family(table_id):
        if leaf.partition_key is None and await has_rows(leaf, execution):
            bounds = bind_bounds(WriteTarget(leaf, binder.database.name), binder)
            assert bounds is not None, leaf.name
            work = TableWork(leaf, binder, execution.services, TxnBlockChunks(execution))
            await work.check_rows(partial(_check_row, bounds, leaf, message), sorted(bounds.positions))
    return True


def _check_row(bounds: PartitionKeys, leaf: TableDescriptor, message: str, row: Row, values: Sequence[Datum]) -> None:
    if not bounds.admits(row):
        raise concerning(CheckViolationError(message.format(leaf.name)), leaf)


class AlterPartitionsPlan:
    """A planned ATTACH or DETACH PARTITION."""

    is_reading = False

    def __init__(self, statement: AlterPartitions, binder: StatementBinder, graph_of: GraphOf) -> None:
        self.is_writing = False
        self._statement, self._binder, self._graph_of = statement, binder, graph_of

    async def run(self, execution: Execution) -> Result:
        """Change the tables, and validate their rows."""
        statement, binder = self._statement, self._binder.for_catalog(execution.catalog)
        if statement.if_exists and binder.names.relation(statement.name) is None and binder.names.index(statement.name) is None:
            return Result(statement.tag, notices=(Notice(f'relation "{statement.name[-1]}" does not exist, skipping'),))
        if statement.detaching == "CONCURRENTLY" and (execution.caller is not None or not execution.is_alone):
            raise ActiveTransactionError("ALTER TABLE ... DETACH CONCURRENTLY cannot run inside a transaction block")
        if statement.is_index:
            await edit_draft(partial(_attach_index, statement, binder), execution)
            return Result(statement.tag)
        parent, table = [binder.names.table(name) for name in (statement.name, statement.partition)]
        binder.access.check_owner(parent)
        if parent.partition_key is None:
            raise InvalidObjectDefinitionError(f'table "{parent.name}" is not partitioned')
        if statement.bound is None:
            await self._detach(parent, table, binder, execution)
        else:
            await self._attach(parent, table, statement.bound, binder, execution)
        return Result(statement.tag)

    async def _attach(
        self, parent: TableDescriptor, table: TableDescriptor, clause: BoundClause, binder: StatementBinder, execution: Execution
    ) -> None:
        first = execution.catalog
        binder.access.check_owner(table)
        check_strategy(clause, parent)
        _check_attachable(parent, table, first)
        place = PartitionOf(parent_id=parent.table_id, bound=read_bound(clause, table.name, parent, binder, execution.parameters))
        _check_constraints(parent, table)

        def edit(editor: CatalogEditor) -> None:
            editor.put(with_referencing_tables(_replace(table, partition_of=place), parent))
            for member in first.family(table.table_id)[1:]:
                editor.put(with_referencing_tables(_narrowed(member), parent))
                editor.excused.add(key_of(member))

        await edit_draft(edit, execution)
        default = await _make_room(table.table_id, execution, may_have_rows=True)
        self.is_writing = await _validate(table.table_id, binder, execution, _OF_ATTACHED)
        if default is not None:
            await _validate(default, binder, execution, _OF_DEFAULT)
        await PartitionChanges(binder, self._graph_of, execution).all(first, table.table_id, is_new=True)

    async def _detach(self, parent: TableDescriptor, table: TableDescriptor, binder: StatementBinder, execution: Execution) -> None:
        first, detaching = execution.catalog, self._statement.detaching
        if detaching == "CONCURRENTLY" and any(bound_of(each).is_default for each in first.partitions(parent.table_id)):
            raise ObjectNotInStateError("cannot detach partitions concurrently when a default partition exists")
        if table.partition_of is None or table.partition_of.parent_id != parent.table_id:
            raise UndefinedTableError(f'relation "{table.name}" is not a partition of relation "{parent.name}"')
        if detaching == "FINALIZE":
            raise ObjectNotInStateError(f'cannot complete detaching partition "{table.name}"', detail="No detach is pending.")

        def edit(editor: CatalogEditor) -> None:
            note_partitions(parent, editor, may_have_rows=True)
            editor.put(detached(table, parent))
            editor.excused.add(key_of(table))

        await edit_draft(edit, execution)
        await PartitionChanges(binder, self._graph_of, execution).all(first, table.table_id)
        above = {each.table_id for each in first.ancestors(table.table_id)}
        for child in [execution.catalog.table_by_id(each.table_id) or each for each in (*first.children(table), table)]:
            for key in [key for key in child.foreign_keys if key.parent_id in above and key.is_valid and child.partition_key is None]:
                await self._check_unreferenced(table, child, key.name, binder, execution)

    async def _check_unreferenced(
        self, table: TableDescriptor, child: TableDescriptor, name: str, binder: StatementBinder, execution: Execution
    ) -> None:
        """Check a foreign key to the parent without the rows of a partition.  Raises ForeignKeyViolationError."""
        await execution.check_and_release_catalog()
        self.is_writing = True
        work = TableWork(child, binder.for_catalog(execution.catalog), execution.services, TxnBlockChunks(execution))
        try:
            if await has_rows(child, execution):
                await work.do(Work(WorkKind.VALIDATE_FOREIGN_KEY, name))
        except ForeignKeyViolationError as error:
            message = f'removing partition "{table.name}" violates foreign key constraint "{name}"'
            detail = f'A key is still referenced from table "{child.name}".'
            raise concerning(ForeignKeyViolationError(message, detail=detail), table, constraint=name) from error


def _check_attachable(parent: TableDescriptor, table: TableDescriptor, catalog: Catalog) -> None:
    """Check that a table can become a partition, whatever its bound.  Raises SqlErrors."""
    if table.query is not None:
        raise WrongObjectTypeError(f'ALTER action ATTACH PARTITION cannot be performed on relation "{table.name}"')
    if table.partition_of is not None:
        raise WrongObjectTypeError(f'"{table.name}" is already a partition')
    if table.inherits_from or catalog.inheritors(table.table_id):
        raise WrongObjectTypeError(f"cannot attach inheritance {'child' if table.inherits_from else 'parent'} as partition")
    if table.table_id in [each.table_id for each in (parent, *catalog.ancestors(parent.table_id))]:
        raise DuplicateTableError("circular inheritance not allowed", detail=f'"{parent.name}" is already a child of "{table.name}".')
    check_parent(parent, table, catalog, "attach")
    check_nan_alike(parent, table)
    own, above = [{column.name: column for column in each.columns if not column.hidden} for each in (table, parent)]
    for name in [name for name in own if name not in above]:
        raise DatatypeMismatchError(f'table "{table.name}" contains column "{name}" not found in parent "{parent.name}"')
    for name, inherited in above.items():
        if (column := own.get(name)) is None:
            raise DatatypeMismatchError(f'child table is missing column "{name}"')
        if column.type.with_collation(None) != inherited.type.with_collation(None):
            raise DatatypeMismatchError(f'child table "{table.name}" has different type for column "{name}"')
        if column.type != inherited.type:
            raise CollationMismatchError(f'child table "{table.name}" has different collation for column "{name}"')
        if lacks_not_null(column, inherited):
            raise DatatypeMismatchError(f'column "{name}" in child table must be marked NOT NULL')
        if column.is_virtual != inherited.is_virtual or not is_same_expression(column.generated, inherited.generated):
            raise DatatypeMismatchError(f'column "{name}" in child table must have the generation expression of its parent, or none')


def _check_constraints(parent: TableDescriptor, table: TableDescriptor) -> None:
    """Check that a table has the CHECK constraints of its new parent.  Raises DatatypeMismatchError."""
    own = {check.name: check for check in table.checks}
    for check in parent.checks:
        if check.name not in own:
            raise DatatypeMismatchError(f'child table is missing constraint "{check.name}"')
        if own[check.name].is_no_inherit or not is_same_expression(own[check.name].expression, check.expression):
            raise DatatypeMismatchError(f'child table "{table.name}" has different definition for check constraint "{check.name}"')


def _attach_index(statement: AlterPartitions, binder: StatementBinder, editor: CatalogEditor) -> None:
    """Make the index of a partition belong to one of its parent, which is valid once all partitions have theirs."""
    (parent, above), (table, index) = [_index(name, editor.catalog, binder) for name in (statement.name, statement.partition)]
    if parent.partition_key is None:
        raise InvalidObjectDefinitionError(f'index "{above.name}" is not partitioned')
    binder.access.check_owner(parent)
    refused = f'cannot attach index "{index.name}" as a partition of index "{above.name}"'
    if table.partition_of is None or table.partition_of.parent_id != parent.table_id:
        raise ObjectNotInStateError(refused, detail=f'Index "{index.name}" is not an index on any partition of table "{parent.name}".')
    if index.parent_index != above.name and (index.parent_index or any(each.parent_index == above.name for each in own_indexes(table))):
        raise ObjectNotInStateError(refused, detail="One of the two is attached to another index already.")
    if index_shape(table, index) != index_shape(parent, above):
        raise InvalidObjectDefinitionError(refused, detail="The index definitions do not match.")
    if above.is_constraint and not (index.is_constraint or index is table.primary):
        raise InvalidObjectDefinitionError(refused, detail=f'Index "{above.name}" belongs to a constraint, and "{index.name}" does not.')
    editor.put(with_index(table, index, parent_index=above.name))
    _mark_parent_indexes_valid(table, above.name, editor)


def _mark_parent_indexes_valid(table: TableDescriptor, name: str, editor: CatalogEditor) -> None:
    """Mark an index of a table's parent as valid if all partitions have theirs, and so on up to the root."""
    for each in editor.catalog.ancestors(table.table_id):
        waiting = next((own for own in each.indexes if own.name == name and not own.is_valid), None)
        partitions = [editor.current(partition) or partition for partition in editor.catalog.partitions(each.table_id)]
        if waiting is None or not all(any(own.parent_index == name and own.is_valid for own in own_indexes(one)) for one in partitions):
            break
        editor.put(with_index(each, waiting, is_valid=True))
        editor.excused.add(key_of(each))
        name = waiting.parent_index


def _index(name: TableName, catalog: Catalog, binder: StatementBinder) -> tuple[TableDescriptor, IndexDescriptor]:
    found = named_index(name, catalog, binder)
    if found is None:
        raise UndefinedTableError(f'relation "{name[-1]}" does not exist')
    return found
