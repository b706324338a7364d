"""Gives a table a parent or takes one away: CREATE TABLE … INHERITS, and ALTER TABLE … [NO] INHERIT.

Invariants:
- Each counts up the parent's generation, so no transaction commits that has read the parent with an older set of children (rule 57).
- None reads rows: a table must have the constraints of its parent before it inherits.

Not here: changes of a parent that reach its children (`inheritance`).
"""

from collections.abc import Sequence
from functools import partial

import msgspec

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.context.session import find_table
from dsdb.sql.bind.definitions.create_table import CreateTable
from dsdb.sql.bind.definitions.inheritance import check_may_inherit, check_nan_alike, check_same_type
from dsdb.sql.bind.stored.printer import is_same_expression
from dsdb.sql.catalog.catalog import Catalog, key_of
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.descriptors import CheckDescriptor, TableDescriptor
from dsdb.sql.catalog.inheritance import inheritable_checks, inheritable_columns, parents_of, with_parents
from dsdb.sql.catalog.not_nulls import find_not_null, lacks_not_null, with_not_null
from dsdb.sql.ddl.core.partition_rules import note_partitions
from dsdb.sql.ddl.core.plan import edit_draft
from dsdb.sql.ddl.tables.alteration import Alteration
from dsdb.sql.ddl.tables.create import plan_create_table
from dsdb.sql.errors import (
    DatatypeMismatchError,
    DuplicateTableError,
    FeatureNotSupportedError,
    InvalidObjectDefinitionError,
    UndefinedObjectError,
    UndefinedTableError,
    WrongObjectTypeError,
)
from dsdb.sql.parse.schema.alter_actions import (
    AddColumn,
    AddConstraint,
    AddIndexConstraint,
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
    SetNotNull,
    SetParent,
    SetStatistics,
    SetType,
    ValidateConstraint,
)
from dsdb.sql.parse.schema.constraints import Check, Exclusion, Unique
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Result
from dsdb.sql.text.names import quoted_name

_replace = msgspec.structs.replace


def check_same_lifetime(parent: TableDescriptor, child: TableDescriptor, catalog: Catalog) -> None:
    """Check that both tables are temporary, or neither.  Raises WrongObjectTypeError, FeatureNotSupportedError."""
    if parent.schema_id == catalog.temporary_schema_id != child.schema_id:
        raise WrongObjectTypeError(f'cannot inherit from temporary relation "{parent.name}"')
    if child.schema_id == catalog.temporary_schema_id != parent.schema_id:
        hint = f"Use CREATE TEMPORARY TABLE ... (LIKE {quoted_name(parent.name)})."
        raise FeatureNotSupportedError("a temporary table cannot inherit from a permanent one", hint=hint)


class CreateChildPlan:
    """A planned CREATE TABLE … INHERITS."""

    is_reading = False
    is_writing = False

    def __init__(self, create: CreateTable, binder: StatementBinder) -> None:
        self._create, self._inner = create, plan_create_table(create, binder)

    async def run(self, execution: Execution) -> Result:
        """Create the table, and then change its parents: one change of both would hide that a foreign key makes a parent list it."""
        definition = self._create.definition
        known = {each.table_id for each in execution.catalog.inheritors(definition.inherits_from[0])}
        result = await self._inner.run(execution)
        for child in [each for each in execution.catalog.inheritors(definition.inherits_from[0]) if each.table_id not in known]:
            await edit_draft(partial(_note_child, child), execution)
            return Result(result.tag, notices=definition.notices)
        return result


def _note_child(child: TableDescriptor, editor: CatalogEditor) -> None:
    for parent in parents_of(child, editor.catalog):
        check_same_lifetime(parent, child, editor.catalog)
        note_partitions(parent, editor, may_have_rows=False)


def set_parent(action: SetParent, alteration: Alteration) -> None:
    """Let a table inherit from another, or no longer."""
    table, editor = alteration.table, alteration.editor
    parent, parents = find_table(action.parent, editor.catalog, alteration.binder.session), parents_of(table, editor.catalog)
    if table.query is not None:
        raise WrongObjectTypeError(f'ALTER action INHERIT cannot be performed on relation "{table.name}"')
    if table.partition_of is not None or table.partition_key is not None:
        raise WrongObjectTypeError(f"cannot change inheritance of {'a partition' if table.partition_of else 'partitioned table'}")
    if action.is_added:
        check_may_inherit(parent, alteration.binder)
        check_same_lifetime(parent, table, editor.catalog)
        _check_fits(parent, table, editor.catalog, is_restored=action.parts is not None)
        alteration.table = with_parents(_with_inherited_parts(table, parent, action.parts or ()), [*parents, parent])
    elif parent in parents:
        alteration.table = with_parents(table, [each for each in parents if each != parent])
    else:
        raise UndefinedTableError(f'relation "{parent.name}" is not a parent of relation "{table.name}"')
    note_partitions(alteration.other(parent.table_id), editor, may_have_rows=True)
    editor.excused.add(key_of(parent))


def _check_fits(parent: TableDescriptor, table: TableDescriptor, catalog: Catalog, *, is_restored: bool) -> None:
    """Check that a table has all that it would inherit.  is_restored: it may lack what a child can lose later, such as NOT NULL."""
    if table.table_id in (parent.table_id, *catalog.ids_above(parent.table_id)):
        raise DuplicateTableError("circular inheritance not allowed", detail=f'"{parent.name}" is already a child of "{table.name}".')
    if parent.table_id in table.inherits_from:
        raise DuplicateTableError(f'relation "{parent.name}" would be inherited from more than once')
    check_nan_alike(parent, table)
    columns, checks = inheritable_columns(table), {each.name: each for each in table.checks}
    for name, inherited in inheritable_columns(parent).items():
        if (column := columns.get(name)) is None:
            raise DatatypeMismatchError(f'child table is missing column "{name}"')
        check_same_type(inherited, column, f'child table "{table.name}" has different {{}} for column "{name}"')
        if lacks_not_null(column, inherited) and not is_restored:
            raise DatatypeMismatchError(f'column "{name}" in child table must be marked NOT NULL')
        if inherited.generated and not is_same_expression(inherited.generated, column.generated) and not is_restored:
            raise DatatypeMismatchError(f'column "{name}" in child table must have the generation expression of its parent')
    for name, check in inheritable_checks(parent).items():
        if name not in checks:
            raise DatatypeMismatchError(f'child table is missing constraint "{name}"')
        if not is_same_expression(checks[name].expression, check.expression):
            raise DatatypeMismatchError(f'child table "{table.name}" has different definition for check constraint "{name}"')
        check_mergeable(check, checks[name], table)


def check_mergeable(inherited: CheckDescriptor, own: CheckDescriptor, table: TableDescriptor) -> None:
    """Check that a child's CHECK can stand for an equal one of its parent.  Raises InvalidObjectDefinitionError."""
    if own.is_no_inherit or inherited.is_enforced > own.is_enforced or (inherited.is_valid and not own.is_valid):
        kind = "non-inherited" if own.is_no_inherit else "NOT VALID" if own.is_enforced else "NOT ENFORCED"
        raise InvalidObjectDefinitionError(f'constraint "{own.name}" conflicts with {kind} constraint on child table "{table.name}"')


def _with_inherited_parts(table: TableDescriptor, parent: TableDescriptor, parts: Sequence[tuple[str, str]]) -> TableDescriptor:
    for kind, name in parts:
        if kind == "CONSTRAINT" and (found := find_not_null(table, name)) is not None:
            table = with_not_null(table, found.column.name, is_local=False)
        elif name not in (inheritable_columns(parent) if kind == "COLUMN" else inheritable_checks(parent)):
            raise UndefinedObjectError(f'relation "{parent.name}" has no {kind.lower()} "{name}" to inherit')
    return _replace(
        table,
        columns=tuple([_replace(each, is_local=False) if ("COLUMN", each.name) in parts else each for each in table.columns]),
        checks=tuple([_replace(each, is_local=False) if ("CONSTRAINT", each.name) in parts else each for each in table.checks]),
    )


def reaches_children(action: AlterAction, table: TableDescriptor) -> bool:
    """Tell whether an action on a table may change its children."""
    match action:
        case (
            AddConstraint(Check(is_no_inherit=False) | Unique(is_key=True) | Exclusion(is_key=True))
            | AddIndexConstraint(is_primary=True)
            | Rename(kind="column")
        ):
            return True
        case DropConstraint() | ValidateConstraint() | AlterConstraint() | Rename(kind="constraint"):
            return action.name in inheritable_checks(table) or find_not_null(table, action.name) is not None
        case DropGenerated(kind="expression") | SetColumnStorage(is_compression=False):
            return True
    return isinstance(action, AddColumn | DropColumn | SetType | AllowNan | SetExpression | SetDefault | SetNotNull | SetStatistics)
