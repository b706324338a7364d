"""Propagates ALTER TABLE of a parent to the tables that inherit from it, in the same transaction (rule 57).

    the statement, on the parent ▸ each descendant once, after all its parents, by an alteration of its own

Invariants:
- A child loses a column or CHECK with the last parent that has it, unless it has also defined it itself, or the statement says ONLY.

Not here: the changes that a child may not make alone (`dsdb.sql.ddl.core.partition_rules`).
"""

from collections.abc import Sequence, Set
from functools import partial
from typing import TypeAlias

import msgspec

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.definitions.constraints import constraint_names
from dsdb.sql.bind.stored.printer import is_same_expression
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.descriptors import CheckDescriptor, ColumnDescriptor, TableDescriptor
from dsdb.sql.catalog.inheritance import inheritable_checks, inheritable_columns, parents_of, with_parents
from dsdb.sql.catalog.search_path import schema_name
from dsdb.sql.ddl.core.objects import GraphOf
from dsdb.sql.ddl.tables.alter import AlterTablePlan, apply_all
from dsdb.sql.ddl.tables.alteration import Alteration
from dsdb.sql.ddl.tables.constraints import validate_constraint
from dsdb.sql.ddl.tables.not_nulls import follow_not_nulls, repeated_actions
from dsdb.sql.ddl.tables.parents import check_mergeable
from dsdb.sql.errors import DuplicateObjectError, FeatureNotSupportedError, InvalidTableDefinitionError
from dsdb.sql.parse.schema.alter_actions import (
    AllowNan,
    AlterAction,
    DropColumn,
    DropConstraint,
    DropGenerated,
    Rename,
    SetColumnStorage,
    SetDefault,
    SetExpression,
    SetNotNull,
    SetStatistics,
    SetType,
    ValidateConstraint,
)
from dsdb.sql.parse.schema.alter_table import AlterStatement
from dsdb.sql.session.context.execution import Execution, Plan
from dsdb.sql.session.state.result import Result

_replace = msgspec.structs.replace
_MandatoryAction: TypeAlias = SetType | AllowNan | SetExpression | Rename | DropGenerated
"""Children must repeat these, so ONLY refuses them."""
_OptionalAction: TypeAlias = SetDefault | SetNotNull | SetStatistics | SetColumnStorage
"""Children repeat these, unless the statement says ONLY."""


class ParentChangePlan:
    """ALTER TABLE of a table with children.  actions: those of the statement that reach them."""

    is_reading = False

    def __init__(
        self, inner: Plan, table_id: int, actions: Sequence[AlterAction], binder: StatementBinder, graph_of: GraphOf, *, is_only: bool
    ) -> None:
        self.is_writing = False
        self._inner, self._table_id, self._actions, self._is_only = inner, table_id, actions, is_only
        self._binder, self._graph_of = binder, graph_of

    async def run(self, execution: Execution) -> Result:
        """Change the parent, and then its descendants."""
        first = execution.catalog
        result = await self._inner.run(execution)
        parent = execution.catalog.family(self._table_id)[0]
        required = [each.column for each in self._actions if isinstance(each, SetNotNull) and each.is_required and not each.is_constraint]
        for column in () if self._is_only else filter(None, map(parent.column, required)):
            if column.is_required and not column.passes_not_null:
                message = f'the NOT NULL of column "{column.name}" of relation "{parent.name}" is NO INHERIT'
                raise FeatureNotSupportedError(message, hint="Use ALTER CONSTRAINT ... INHERIT.")
        self.is_writing, notices = self._inner.is_writing, list(result.notices)
        # A table has more ancestors than any of its parents.
        for child in sorted(first.family(self._table_id)[1:], key=lambda each: len(first.ids_above(each.table_id))):
            statement = AlterStatement(kind="TABLE", name=(schema_name(first, child), child.name), actions=())
            plan = AlterTablePlan(statement, self._binder.for_catalog(execution.catalog), self._graph_of, partial(self._follow, first))
            notices += (await plan.run(execution)).notices
            self.is_writing |= plan.is_writing
        return Result(result.tag, notices=tuple(notices))

    async def _follow(self, first: Catalog, alteration: Alteration) -> None:
        """Bring a child into line with its parents.  first: the catalogue before the statement."""
        catalog = alteration.editor.catalog
        olds, parents = parents_of(alteration.table, first), parents_of(alteration.table, catalog)
        pairs = [(old, column) for old, new in zip(olds, parents) for column in inheritable_columns(new).values()]
        added = {column.name: column for old, column in pairs if column.column_id >= old.next_column_id}
        kept = {column.name for old, column in pairs if column.column_id < old.next_column_id}
        self._check_allowed_nans(alteration.table, [column for _, column in pairs])
        if self._is_only:
            if added or any(isinstance(each, _MandatoryAction) for each in self._actions):
                raise _only_error()
            self._keep_dropped(alteration)
        else:
            taken = [*self._inherited_actions(olds), *self._key_columns(first, catalog)]
            actions = [*self._drops(alteration.table, kept, olds, parents), *repeated_actions(taken, alteration)]
            await apply_all(actions, alteration, list(added.values()))
            follow_not_nulls(olds, parents, alteration)
        for old, parent in zip(olds, parents):
            self._inherit_checks(old, parent, alteration)
        alteration.table = with_parents(alteration.table, parents)

    def _check_allowed_nans(self, child: TableDescriptor, inherited: Sequence[ColumnDescriptor]) -> None:
        """Refuse to allow NaN in a column whose type would then differ between the parents of a child."""
        for name in [each.column for each in self._actions if isinstance(each, AllowNan)]:
            if len({column.type for column in inherited if column.name == name}) > 1:
                raise FeatureNotSupportedError(f'column "{name}" cannot allow NaN: "{child.name}" has it from several parents')

    def _inherited_actions(self, olds: Sequence[TableDescriptor]) -> list[AlterAction]:
        """Return the actions of the statement that a child repeats.  olds: its parents before the statement."""
        checks = inheritable_checks(*olds)
        mandatory = [each for each in self._actions if isinstance(each, _MandatoryAction)]
        mandatory = [each for each in mandatory if not (isinstance(each, Rename) and each.kind == "constraint" and each.name not in checks)]
        return [*mandatory, *[each for each in self._actions if isinstance(each, _OptionalAction)]]

    def _inherit_checks(self, old: TableDescriptor, parent: TableDescriptor, alteration: Alteration) -> None:
        """Give a child the CHECK constraints of one parent.  old: that parent before the statement."""
        known, dropped = inheritable_checks(old), self._dropped(DropConstraint)
        for check in inheritable_checks(parent).values():
            is_new = check.name not in known or (check.name in dropped and check not in old.checks)
            self._inherit_check(check, alteration, is_new=is_new)

    def _dropped(self, kind: type[DropColumn | DropConstraint]) -> set[str]:
        return {each.name for each in self._actions if isinstance(each, kind)}

    def _keep_dropped(self, alteration: Alteration) -> None:
        """Make the parts that ONLY the parent has dropped a child's own, even if another parent has them."""
        table, columns, checks = alteration.table, self._dropped(DropColumn), self._dropped(DropConstraint)
        if self._table_id in table.inherits_from:
            alteration.table = _replace(
                table,
                columns=tuple([_replace(each, is_local=each.is_local or each.name in columns) for each in table.columns]),
                checks=tuple([_replace(each, is_local=each.is_local or each.name in checks) for each in table.checks]),
            )

    def _drops(
        self, table: TableDescriptor, kept: Set[str], olds: Sequence[TableDescriptor], parents: Sequence[TableDescriptor]
    ) -> list[AlterAction]:
        """Return the actions that drop what a child no longer inherits.  kept: the names of the columns that its parents have kept."""
        if any(isinstance(each, Rename) for each in self._actions):
            return []
        # The statement may have added another constraint under the name of a dropped one.
        same = {name for old, new in zip(olds, parents) for name, check in inheritable_checks(new).items() if check in old.checks}
        lost = {each.name for each in table.checks if not each.is_local} & self._dropped(DropConstraint) - same
        columns = {each.name for each in table.columns if not each.is_local} - kept
        drops = [each for each in self._actions if isinstance(each, DropColumn) and each.name in columns]
        return [*[DropConstraint(name=name) for name in sorted(lost)], *drops]

    def _key_columns(self, first: Catalog, catalog: Catalog) -> list[SetNotNull]:
        """Return the actions for the columns of a new primary key.  Children inherit only their NOT NULL."""
        table = catalog.family(self._table_id)[0]
        key, known = table.declared_key, first.family(self._table_id)[0].declared_key
        parts = () if key is None or (known is not None and known.columns == key.columns) else key.columns
        return [SetNotNull(column=table.column_by_id(part.column_id).name, is_required=True) for part in parts]

    def _inherit_check(self, check: CheckDescriptor, alteration: Alteration, *, is_new: bool) -> None:
        table = alteration.table
        own = next((each for each in table.checks if each.name == check.name), None)
        if self._is_only and (own is None or is_new or check.is_valid > own.is_valid):
            raise _only_error()
        if is_new and check.name in constraint_names(table):
            if own is None or not is_same_expression(own.expression, check.expression):
                raise DuplicateObjectError(f'constraint "{check.name}" for relation "{table.name}" already exists')
            check_mergeable(check, own, table)
        if own is None:
            alteration.table = _replace(table, checks=(*table.checks, _replace(check, comment=None, is_local=False)))
        elif check.is_valid:
            validate_constraint(ValidateConstraint(name=check.name), alteration)


def _only_error() -> InvalidTableDefinitionError:
    return InvalidTableDefinitionError("this change must be made to the child tables too", hint="Do not specify the ONLY keyword.")
