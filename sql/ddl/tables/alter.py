"""ALTER TABLE: applies its actions to the descriptor of a table, and chooses how the table gets to that version.

    ALTER TABLE t ADD a int, DROP b  ─▶  DROP b ▸ ADD a  ─▶  TableChange(t, its new descriptor)  ─▶  `table_change` runs it

Actions run in PostgreSQL's order: first those that remove something, then types, new columns, new constraints and the rest (`_Pass`).

    in steps (`dsdb.sql.catalog.transition`)    other statements go on; the default outside a block
    in one transaction                          in a block, and if steps would be wrong or could not be undone;
                                                outside a transaction block, a job runs it if it has work on rows (`online.statement_job`)

Not here: binding the definitions of columns and constraints (`dsdb.sql.bind.definitions`), and backfills (`online`).
"""

import enum
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import TypeAlias, assert_never

import msgspec

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.context.session import find_table
from dsdb.sql.bind.definitions.constraints import add_constraint
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.compatibility import can_coexist
from dsdb.sql.catalog.descriptors import ColumnDescriptor, TableDescriptor
from dsdb.sql.catalog.not_nulls import with_fixed_names
from dsdb.sql.catalog.table_fields import changes_shared_fields
from dsdb.sql.catalog.transition import Step, Work, WorkKind, has_work, next_step
from dsdb.sql.ddl.core.objects import GraphOf
from dsdb.sql.ddl.core.ways import Way, way_of
from dsdb.sql.ddl.tables.alteration import Alteration
from dsdb.sql.ddl.tables.column_types import allow_nan, check_foreign_keys, set_type, with_new_columns
from dsdb.sql.ddl.tables.columns import (
    add_column,
    add_identity,
    add_inherited_column,
    drop_column,
    drop_generated,
    set_default,
    set_expression,
    set_identity,
)
from dsdb.sql.ddl.tables.constraints import add_constraints, add_index_constraint, alter_constraint, drop_constraint, validate_constraint
from dsdb.sql.ddl.tables.dependents import keep_listed
from dsdb.sql.ddl.tables.not_nulls import set_not_null
from dsdb.sql.ddl.tables.online.chunks import TxnBlockChunks
from dsdb.sql.ddl.tables.online.table_work import TableWork
from dsdb.sql.ddl.tables.online.violations import error_of_old_row
from dsdb.sql.ddl.tables.parents import reaches_children, set_parent
from dsdb.sql.ddl.tables.policies import set_row_security
from dsdb.sql.ddl.tables.renames import rename, set_owner, set_schema
from dsdb.sql.ddl.tables.rewrite import rewrite_table
from dsdb.sql.ddl.tables.row_copies import with_new_indexes
from dsdb.sql.ddl.tables.rules import set_rule_firing
from dsdb.sql.ddl.tables.storage import (
    clustered_on,
    set_column_storage,
    set_logged,
    set_parameters,
    set_replica_identity,
    set_statistics,
)
from dsdb.sql.ddl.tables.table_change import TableChange, TableChangePlan, has_rows, needs_statement_job
from dsdb.sql.ddl.tables.triggers import set_firing
from dsdb.sql.errors import CheckViolationError, NotNullViolationError, UndefinedTableError
from dsdb.sql.parse.schema.alter_actions import (
    AddColumn,
    AddConstraint,
    AddIdentity,
    AddIndexConstraint,
    AllowNan,
    AlterAction,
    AlterConstraint,
    ClusterOn,
    DropColumn,
    DropConstraint,
    DropGenerated,
    KeepAsItIs,
    Rename,
    SetColumnStorage,
    SetDefault,
    SetExpression,
    SetFiring,
    SetIdentity,
    SetIndexStatistics,
    SetLogged,
    SetNotNull,
    SetOwner,
    SetParameters,
    SetParent,
    SetReplicaIdentity,
    SetRowSecurity,
    SetRuleFiring,
    SetSchema,
    SetStatistics,
    SetTablespace,
    SetType,
    ValidateConstraint,
)
from dsdb.sql.parse.schema.alter_table import AlterStatement
from dsdb.sql.parse.schema.constraints import Check, Constraint, Exclusion, ForeignKey, Unique
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Notice, Result

_ColumnAction: TypeAlias = (
    DropColumn
    | SetDefault
    | SetNotNull
    | SetType
    | AddIdentity
    | SetIdentity
    | AllowNan
    | SetExpression
    | DropGenerated
    | SetStatistics
    | SetColumnStorage
)
_ConstraintAction: TypeAlias = AddConstraint | AddIndexConstraint | AlterConstraint | ValidateConstraint | DropConstraint
_TableAction: TypeAlias = (
    SetOwner
    | Rename
    | SetSchema
    | SetParent
    | SetRowSecurity
    | SetFiring
    | SetRuleFiring
    | SetParameters
    | SetLogged
    | ClusterOn
    | SetReplicaIdentity
    | SetTablespace
    | KeepAsItIs
)


class _Pass(enum.IntEnum):
    """PostgreSQL's order of actions.  Those of one pass run in the order of the statement."""

    DROP = enum.auto()
    TYPE = enum.auto()
    ADD_COLUMN = enum.auto()
    NOT_NULL = enum.auto()
    """An identity needs it."""
    ADOPT_INDEX = enum.auto()
    ADD_KEY = enum.auto()
    """A foreign key may refer to it."""
    ADD_OTHER = enum.auto()
    REST = enum.auto()


class AlterTablePlan:
    """A planned ALTER TABLE.  apply: takes the place of the statement's actions."""

    is_reading = False

    def __init__(
        self,
        statement: AlterStatement,
        binder: StatementBinder,
        graph_of: GraphOf,
        apply: Callable[[Alteration], Awaitable[None]] | None = None,
    ) -> None:
        self.is_writing = False
        self._statement = statement
        self._binder, self._graph_of = binder, graph_of
        self._apply = apply or partial(apply_all, statement.actions)
        if not statement.if_exists:
            find_table(statement.name, binder.catalog, binder.session)

    async def run(self, execution: Execution) -> Result:
        """Change the table."""
        rewritten: list[Alteration] = []
        plan = TableChangePlan(f"ALTER {self._statement.kind}", partial(self._edit, execution, rewritten.append), self._binder)
        try:
            result = await plan.run(execution)
        except (NotNullViolationError, CheckViolationError) as error:
            raise error_of_old_row(error) from error
        self.is_writing = plan.is_writing
        for alteration in rewritten:
            await self._rewrite(alteration, execution)
            result.notices = tuple(alteration.notices)
        return result

    async def _rewrite(self, alteration: Alteration, execution: Execution) -> None:
        # Writing all rows may take long, and must not delay other schema changes.
        await execution.check_and_release_catalog()
        self.is_writing = True
        await rewrite_table(alteration, self._binder, execution, has_rows=await has_rows(alteration.first, execution))
        binder = self._binder.for_catalog(execution.catalog)
        for table_id, name in check_foreign_keys(alteration):
            child = execution.catalog.table_by_id(table_id)
            assert child is not None, "it refers to the altered table"
            if await has_rows(child, execution):
                await TableWork(child, binder, execution.services, TxnBlockChunks(execution)).do(Work(WorkKind.VALIDATE_FOREIGN_KEY, name))

    async def _edit(
        self, execution: Execution, ask_rewrite: Callable[[Alteration], None], editor: CatalogEditor
    ) -> TableChange | tuple[Notice, ...]:
        """Return the change of the table.  If a transaction block must write all rows again, ask for that instead."""
        statement = self._statement
        try:
            table = find_table(statement.name, editor.catalog, self._binder.session)
        except UndefinedTableError:
            if not statement.if_exists:
                raise
            return (Notice(f'relation "{statement.name[-1]}" does not exist, skipping'),)
        has_children = table.child_generation > 0 and bool(editor.catalog.inheritors(table.table_id))
        if has_children and way_of(execution) is not Way.DRAFT and any(reaches_children(each, table) for each in statement.actions):
            editor.needs_draft = True  # its first child is younger than the catalogue by which the way was chosen
            return ()
        alteration = Alteration(table, editor, execution, self._binder.for_catalog(editor.catalog), self._graph_of)
        await self._apply(alteration)
        if alteration.names_not_null:
            alteration.table = with_fixed_names(alteration.table, table, editor.catalog)
        keep_listed(alteration)
        check_foreign_keys(alteration)
        if not execution.is_in_txn_block:
            return change_outside_txn_block(alteration)
        if not is_rewritten_in_txn_block(alteration):
            return TableChange(table, alteration.table, tuple(alteration.notices), reduced=alteration.reduced)
        # Like an online change, one at once (rule 55) avoids a rewrite if it can, for changefeeds and reads of the past.
        if execution.exclusion is not None and not needs_statement_job(change := change_outside_txn_block(alteration), alteration.binder):
            return change
        ask_rewrite(alteration)
        return ()


def _pass_of(action: AlterAction | Constraint) -> _Pass:
    match action:
        case DropColumn() | DropConstraint() | DropGenerated() | SetDefault(expression=None) | SetNotNull(is_required=False):
            return _Pass.DROP
        case SetType() | AllowNan():
            return _Pass.TYPE
        case AddColumn():
            return _Pass.ADD_COLUMN
        case SetNotNull() | SetExpression():
            return _Pass.NOT_NULL
        case AddIndexConstraint():
            return _Pass.ADOPT_INDEX
        case AddConstraint(Unique() | Exclusion()) | Unique():
            return _Pass.ADD_KEY
        case AddConstraint() | Check() | ForeignKey() | SetDefault() | AddIdentity():
            return _Pass.ADD_OTHER
    return _Pass.REST


async def apply_all(actions: Sequence[AlterAction], alteration: Alteration, inherited: Sequence[ColumnDescriptor] = ()) -> None:
    """Apply actions to a table.  inherited: new columns of its parent.  Raises SqlErrors."""
    # PostgreSQL adds the constraints in the definitions of columns before the others.
    of_columns: list[Constraint] = []
    for current in _Pass:
        known: list[AlterAction | Constraint] = [*of_columns, *actions]
        for action in [action for action in known if _pass_of(action) is current]:
            if isinstance(action, AddColumn):
                of_columns += await add_column(action, alteration)
            elif isinstance(action, Constraint):
                alteration.table = add_constraint(alteration.table, action, alteration.editor.catalog, alteration.binder)
            else:
                await _apply(action, alteration)
        if current is _Pass.TYPE:
            alteration.reduced = alteration.table
            for column in inherited:
                add_inherited_column(column, alteration)


async def _apply(action: AlterAction, alteration: Alteration) -> None:
    assert not isinstance(action, AddColumn), "its constraints come in later passes"
    assert not isinstance(action, SetIndexStatistics), "only ALTER INDEX has this action"
    if isinstance(action, _ColumnAction):
        await _alter_column(action, alteration)
    elif isinstance(action, _ConstraintAction):
        await _alter_constraints(action, alteration)
    else:
        _alter_whole_table(action, alteration)


async def _alter_column(action: _ColumnAction, alteration: Alteration) -> None:
    match action:
        case DropColumn():
            await drop_column(action, alteration)
        case SetDefault():
            set_default(action, alteration)
        case SetNotNull():
            set_not_null(action, alteration)
        case SetType():
            set_type(action, alteration)
        case AddIdentity():
            await add_identity(action, alteration)
        case SetIdentity():
            await set_identity(action, alteration)
        case AllowNan():
            await allow_nan(action, alteration)
        case SetExpression():
            set_expression(action, alteration)
        case DropGenerated():
            await drop_generated(action, alteration)
        case SetStatistics():
            set_statistics(action, alteration)
        case SetColumnStorage():
            set_column_storage(action, alteration)
        case _:
            assert_never(action)


async def _alter_constraints(action: _ConstraintAction, alteration: Alteration) -> None:
    match action:
        case AddConstraint():
            add_constraints(action, alteration)
        case AddIndexConstraint():
            await add_index_constraint(action, alteration)
        case AlterConstraint():
            alter_constraint(action, alteration)
        case ValidateConstraint():
            validate_constraint(action, alteration)
        case DropConstraint():
            await drop_constraint(action, alteration)
        case _:
            assert_never(action)


def _alter_whole_table(action: _TableAction, alteration: Alteration) -> None:
    match action:
        case SetOwner():
            set_owner(action, alteration)
        case Rename():
            rename(action, alteration)
        case SetSchema():
            set_schema(action, alteration)
        case SetParent():
            set_parent(action, alteration)
        case SetRowSecurity():
            set_row_security(action, alteration)
        case SetFiring():
            set_firing(action, alteration)
        case SetRuleFiring():
            set_rule_firing(action, alteration)
        case SetParameters():
            set_parameters(action, alteration)
        case SetLogged():
            set_logged(action, alteration)
        case ClusterOn():
            alteration.table = clustered_on(action.index, alteration.table)
        case SetReplicaIdentity():
            set_replica_identity(action, alteration)
        case SetTablespace():
            alteration.table = msgspec.structs.replace(alteration.table, tablespace_id=alteration.binder.tablespace_id(action.name))
        case KeepAsItIs():
            pass
        case _:
            assert_never(action)


def is_rewritten_in_txn_block(alteration: Alteration) -> bool:
    """Tell whether a transaction writes all rows again.  It does so to fill columns, too, because all rows belong to it anyway."""
    return alteration.is_rewritten or bool(alteration.converted) or any(column.is_filling for column in alteration.added.values())


def change_outside_txn_block(alteration: Alteration) -> TableChange:
    """Return the change for a statement that commits by itself."""
    first, notices = alteration.first, tuple(alteration.notices)
    is_whole = alteration.is_rewritten or changes_shared_fields(first, alteration.table)
    if not (is_whole or _reuses_names(alteration) or _fills_with_other_default(alteration)):
        target = with_new_columns(alteration) if alteration.converted else alteration.table
        if target is not None and _has_right_steps(alteration, target):
            return TableChange(first, target, notices)
    if is_rewritten_in_txn_block(alteration) or has_work(alteration.reduced, alteration.table):
        last = with_new_indexes(alteration.table) if is_rewritten_in_txn_block(alteration) else alteration.table
        return TableChange(first, msgspec.structs.replace(first, next_index_id=last.next_index_id), notices, altered=last)
    return TableChange(first, alteration.table, notices, has_steps=False)


def _reuses_names(alteration: Alteration) -> bool:
    """Tell whether a new part has the name of a dropped one.  Between the steps the table would have both."""
    first, reduced, table = alteration.first, alteration.reduced, alteration.table
    return bool((_names(first) - _names(reduced)) & _names(table))


def _names(table: TableDescriptor) -> set[tuple[str, str]]:
    return {
        *(("column", column.name) for column in table.columns),
        *(("constraint", constraint.name) for constraint in table.row_constraints),
        *(("constraint", index.name) for index in table.indexes),
    }


def _fills_with_other_default(alteration: Alteration) -> bool:
    """Tell whether a later action has changed what a new column is filled with, or what writers put there while it is hidden."""
    pairs = [(column, alteration.table.column_by_id(column_id)) for column_id, column in alteration.added.items()]
    return any((added.default, added.identity) != (last.default, last.identity) for added, last in pairs)


def _has_right_steps(alteration: Alteration, target: TableDescriptor) -> bool:
    """Tell whether steps lead to the target, and back after a failure, while other statements use the table."""
    first, editor = alteration.first, alteration.editor
    steps = _steps(first, target)
    # The first step also publishes the changes of other objects.  Only the sequences of new columns are removed if it is undone.
    own = {("sequence", column.identity.sequence_id) for column in alteration.added.values() if column.identity is not None}
    others = {kind for kind, _ in editor.changes.keys() - own}
    if "sequence" in others and len(steps) > 1:
        return False
    if any(step.work for step in steps):
        # Work sees the types of the first version.
        types = {column.column_id: column.type for column in first.columns}
        if others or any(types.get(column.column_id, column.type) != column.type for column in target.columns):
            return False
    # A converted column replaces the old one behind a barrier, which the job puts up.
    versions = [first, *(step.table for step in steps)]
    return bool(alteration.converted) or all(map(can_coexist, versions, versions[1:]))


def _steps(table: TableDescriptor, target: TableDescriptor) -> list[Step]:
    found: list[Step] = []
    while (step := next_step(table, target)) is not None:
        found.append(step)
        table = step.table
    return found
