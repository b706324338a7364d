"""ALTER TABLE: applies its actions to the descriptor of a table, one after the other.

    ALTER TABLE t ADD a int, DROP b  ─▶  DROP b ▸ ADD a  ─▶  TableChange(t, its new descriptor)  ─▶  `table_change` leads the table there

Actions run in PostgreSQL's order: first those that remove something, then types, new columns, new constraints and the rest (`_Pass`).

Not here: reading definitions of columns and constraints (`bind.definitions`), whether a change has steps (`ways`), and changing rows
(`table_work`).
"""

import enum
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import assert_never

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.context.session import find_table
from dsdb.sql.bind.definitions.constraints import add_constraint
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.descriptors import ColumnDescriptor
from dsdb.sql.catalog.transition import Work, WorkKind
from dsdb.sql.ddl.schema.alter.access import set_owner, set_row_security
from dsdb.sql.ddl.schema.alter.column_types import check_foreign_keys, set_type
from dsdb.sql.ddl.schema.alter.columns import add_column, add_constraints, add_inherited_column, drop_column, set_default, set_not_null
from dsdb.sql.ddl.schema.alter.constraints import (
    add_index_constraint,
    alter_constraint,
    drop_constraint,
    validate_constraint,
)
from dsdb.sql.ddl.schema.alter.dependents import keep_listed
from dsdb.sql.ddl.schema.alter.generated import add_identity, drop_generated, set_identity
from dsdb.sql.ddl.schema.alter.indexes import plan_alter_index
from dsdb.sql.ddl.schema.alter.places import set_schema
from dsdb.sql.ddl.schema.alter.renames import rename
from dsdb.sql.ddl.schema.alter.storage import (
    cluster_on,
    set_column_storage,
    set_logged,
    set_parameters,
    set_replica_identity,
    set_statistics,
)
from dsdb.sql.ddl.schema.alter.ways import change_outside_block, is_rewritten_in_block
from dsdb.sql.ddl.schema.ddl_plan import DdlPlan
from dsdb.sql.ddl.schema.objects.alter_relations import is_for_relations, plan_alter_relation
from dsdb.sql.ddl.schema.objects.triggers import set_firing
from dsdb.sql.ddl.schema.table_changes.alteration import Alteration
from dsdb.sql.ddl.schema.table_changes.rewrite import error_of_old_row, rewrite_table
from dsdb.sql.ddl.schema.table_changes.table_change import TableChange, TableChangePlan, has_rows, is_whole
from dsdb.sql.ddl.schema.table_changes.table_work import TableWork
from dsdb.sql.ddl.schema.table_changes.work_parts import BlockParts
from dsdb.sql.ddl.schema.unfinished_changes import wait_idle
from dsdb.sql.errors import CheckViolationError, NotNullViolationError, UndefinedTableError, WrongObjectTypeError
from dsdb.sql.parse.schema.alter_actions import (
    AddColumn,
    AddConstraint,
    AddIdentity,
    AddIndexConstraint,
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
    SetFiring,
    SetIdentity,
    SetIndexStatistics,
    SetLogged,
    SetNotNull,
    SetOwner,
    SetParameters,
    SetReplicaIdentity,
    SetRowSecurity,
    SetSchema,
    SetStatistics,
    SetType,
    ValidateConstraint,
)
from dsdb.sql.parse.schema.alter_table import AlterStatement
from dsdb.sql.parse.schema.constraints import Check, Constraint, Exclusion, ForeignKey, Unique
from dsdb.sql.session.context.services import Execution
from dsdb.sql.session.state.result import Notice, Result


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


def plan_alter(statement: AlterStatement, binder: StatementBinder) -> "AlterTablePlan | DdlPlan | TableChangePlan":
    """Plan ALTER TABLE, ALTER INDEX or ALTER VIEW.  As in PostgreSQL, each can rename what the others are for."""
    if is_for_relations(statement, binder) or all(isinstance(action, SetOwner) for action in statement.actions):
        return plan_alter_relation(statement, binder)
    action, is_table = statement.actions[0], binder.names.find_table(statement.name) is not None
    if not is_table and (statement.kind == "INDEX" or binder.names.index(statement.name) is not None):
        return plan_alter_index(statement, binder)
    if statement.kind == "INDEX" and not (isinstance(action, Rename) and action.kind == "relation"):
        raise WrongObjectTypeError(f'"{statement.name[-1]}" is not an index')
    return AlterTablePlan(statement, binder)


class AlterTablePlan:
    """A planned ALTER TABLE.  apply: takes the place of the statement's actions."""

    is_reading = False

    def __init__(
        self, statement: AlterStatement, binder: StatementBinder, apply: Callable[[Alteration], Awaitable[None]] | None = None
    ) -> None:
        self.is_writing = False
        self._statement = statement
        self._binder = binder
        self._apply = apply or partial(apply_all, statement.actions)
        if not statement.if_exists:
            find_table(statement.name, binder.catalog, binder.session)

    async def run(self, execution: Execution) -> Result:
        """Change the table.  Raises BlockNeededError outside a transaction block if the change needs one, and no job."""
        tag = f"ALTER {self._statement.kind}"
        plan = TableChangePlan(tag, partial(self._edit, execution), self._binder)
        try:
            result = await plan.run(execution)
            self.is_writing = plan.is_writing
            return result
        except _RewriteError as error:
            alteration = error.alteration
        except (NotNullViolationError, CheckViolationError) as error:
            raise error_of_old_row(error) from error
        await wait_idle(alteration.first, execution)
        # Writing all rows may take long, and must not delay other schema changes.
        await execution.check_and_release_catalog()
        self.is_writing = True
        await rewrite_table(alteration, self._binder, execution, has_rows=await has_rows(alteration.first, execution))
        binder = self._binder.for_catalog(execution.catalog)
        for table_id, name in check_foreign_keys(alteration):
            child = execution.catalog.table_by_id(table_id)
            assert child is not None, "it refers to the altered table"
            if await has_rows(child, execution):
                await TableWork(child, binder, execution.services, BlockParts(execution)).do(Work(WorkKind.VALIDATE_FOREIGN_KEY, name))
        return Result(tag, notices=tuple(alteration.notices))

    async def _edit(self, execution: Execution, editor: CatalogEditor) -> TableChange | tuple[Notice, ...]:
        statement = self._statement
        try:
            table = find_table(statement.name, editor.catalog, self._binder.session)
        except UndefinedTableError:
            if not statement.if_exists:
                raise
            return (Notice(f'relation "{statement.name[-1]}" does not exist, skipping'),)
        alteration = Alteration(table, editor, execution, self._binder.for_catalog(editor.catalog))
        await self._apply(alteration)
        keep_listed(alteration)
        check_foreign_keys(alteration)
        if not execution.is_in_block:
            return change_outside_block(alteration)
        if is_rewritten_in_block(alteration):
            # Like an online change, one at once keeps the rows where they are if it can, for changefeeds and reads of the past.
            if execution.exclusion is not None and not is_whole(change := change_outside_block(alteration), alteration.binder):
                return change
            raise _RewriteError(alteration)
        return TableChange(table, alteration.table, tuple(alteration.notices), reduced=alteration.reduced)


class _RewriteError(Exception):
    """The table cannot be changed without writing its rows again."""

    def __init__(self, alteration: Alteration) -> None:
        super().__init__(alteration.table.name)
        self.alteration = alteration


def _pass_of(action: AlterAction | Constraint) -> _Pass:
    match action:
        case DropColumn() | DropConstraint() | DropGenerated() | SetDefault(expression=None) | SetNotNull(is_required=False):
            return _Pass.DROP
        case SetType():
            return _Pass.TYPE
        case AddColumn():
            return _Pass.ADD_COLUMN
        case SetNotNull():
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
    match action:
        case AddConstraint():
            add_constraints(action, alteration)
        case DropColumn():
            await drop_column(action, alteration)
        case SetOwner():
            set_owner(action, alteration)
        case Rename():
            rename(action, alteration)
        case SetDefault():
            set_default(action, alteration)
        case SetNotNull():
            set_not_null(action, alteration)
        case SetType():
            set_type(action, alteration)
        case DropConstraint():
            await drop_constraint(action, alteration)
        case ValidateConstraint():
            validate_constraint(action, alteration)
        case AddIndexConstraint():
            add_index_constraint(action, alteration)
        case AddIdentity():
            await add_identity(action, alteration)
        case SetIdentity():
            await set_identity(action, alteration)
        case DropGenerated():
            drop_generated(action, alteration)
        case SetSchema():
            set_schema(action, alteration)
        case AlterConstraint():
            alter_constraint(action, alteration)
        case SetRowSecurity():
            set_row_security(action, alteration)
        case SetFiring():
            set_firing(action, alteration)
        case SetParameters():
            set_parameters(action, alteration)
        case SetStatistics():
            set_statistics(action, alteration)
        case SetColumnStorage():
            set_column_storage(action, alteration)
        case SetLogged():
            set_logged(action, alteration)
        case ClusterOn():
            cluster_on(action, alteration)
        case SetReplicaIdentity():
            set_replica_identity(action, alteration)
        case KeepAsItIs():
            pass
        case SetIndexStatistics():
            raise AssertionError("only ALTER INDEX has this action")
        case _:
            assert_never(action)
