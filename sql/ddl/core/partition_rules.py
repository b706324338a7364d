"""The rules between a partition or child table and its parents that any change of the catalogue must keep.

Not here: the statements that create, attach and detach partitions (`dsdb.sql.ddl.tables.partitions`).
"""

import msgspec

from dsdb.sql.bind.definitions.inherited_parts import row_triggers
from dsdb.sql.bind.definitions.partitions import key_column_names
from dsdb.sql.bind.stored.printer import is_same_expression
from dsdb.sql.catalog.catalog import Catalog, Changes
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.inheritance import inheritable_checks, inheritable_columns, parents_of
from dsdb.sql.errors import DependentObjectsError, FeatureNotSupportedError, InvalidTableDefinitionError, WrongObjectTypeError

_replace = msgspec.structs.replace


def note_partitions(parent: TableDescriptor, editor: CatalogEditor, *, may_have_rows: bool) -> None:
    """Note that a table gets or loses a partition or child, unless it is being dropped."""
    table = editor.current(parent)
    if table is not None and (key := table.partition_key) is not None:
        editor.put(_replace(table, partition_key=_replace(key, generation=key.generation + 1, moves=key.moves + may_have_rows)))
    elif table is not None:
        editor.put(_replace(table, child_generation=table.child_generation + 1, child_moves=table.child_moves + may_have_rows))


def changes_partitions(changes: Changes) -> bool:
    """Tell whether a table gets or loses a partition or child, which needs the commit of a transaction with its barriers."""
    pairs = [(old, new) for old, new in changes.values() if isinstance(old, TableDescriptor) and isinstance(new, TableDescriptor)]
    return any(old.generation != new.generation for old, new in pairs)


def refuse_key_column(table: TableDescriptor, name: str, catalog: Catalog, verb: str) -> None:
    """Raise InvalidTableDefinitionError if a column is in the partition key of a table or an ancestor.  verb: `drop` or `alter`."""
    if name in key_column_names(table):
        raise InvalidTableDefinitionError(
            f'cannot {verb} column "{name}" because it is part of the partition key of relation "{table.name}"'
        )
    if any(name in key_column_names(each) for each in catalog.ancestors(table.table_id)):
        raise InvalidTableDefinitionError(f'cannot {verb} inherited column "{name}"')


def check_partition_change(old: TableDescriptor, new: TableDescriptor, editor: CatalogEditor) -> None:
    """Check that a partition or child changes nothing that it has from its parents.  Raises SqlErrors."""
    if new.inherits_from or new.child_generation:
        _check_child(old, new, editor)
    known = None if old.partition_of is None or new.partition_of is None else editor.catalog.table_by_id(new.partition_of.parent_id)
    parent = known and editor.current(known)
    if parent is None:
        return
    if new.table_id not in editor.following:
        _check_columns(old, new, parent)
    _check_indexes(old, new, parent)
    _check_constraints(old, new, parent)
    for name in sorted((row_triggers(old).keys() & row_triggers(parent).keys()) - row_triggers(new).keys()):
        own, above = [f"trigger {name} on table {each.name}" for each in (old, parent)]
        raise DependentObjectsError(f"cannot drop or rename {own} because {above} requires it", hint=f"You can change {above} instead.")


def _check_indexes(old: TableDescriptor, new: TableDescriptor, parent: TableDescriptor) -> None:
    """Check that a partition keeps the indexes and keys that belong to those of its parent."""
    lacking = {index.name for index in parent.indexes} - {index.parent_index for index in (new.primary, *new.indexes)}
    lost = [index for index in (old.primary, *old.indexes) if index.parent_index in lacking]
    for index in lost:
        if not index.is_constraint and index is not old.primary:
            message = f"cannot drop index {index.name} because index {index.parent_index} requires it"
            raise DependentObjectsError(message, hint=f"You can drop index {index.parent_index} instead.")
    if lost:
        raise _inherited_constraint_error(lost[0].name, old)


def _check_constraints(old: TableDescriptor, new: TableDescriptor, parent: TableDescriptor) -> None:
    """Check that a partition keeps the foreign keys and CHECK constraints of its parent."""
    lacking_keys = {key.name for key in parent.foreign_keys} - {key.parent_key for key in new.foreign_keys}
    for key in old.foreign_keys:
        if key.parent_key in lacking_keys:
            raise _inherited_constraint_error(key.name, old)
    lacking_checks = {check.name for check in parent.checks} - {check.name for check in new.checks}
    for check in old.checks:
        if check.name in lacking_checks:
            raise _inherited_constraint_error(check.name, old)


def _inherited_constraint_error(name: str, table: TableDescriptor) -> InvalidTableDefinitionError:
    return InvalidTableDefinitionError(f'cannot drop or rename inherited constraint "{name}" of relation "{table.name}"')


def _check_child(old: TableDescriptor, new: TableDescriptor, editor: CatalogEditor) -> None:
    is_related = new.inherits_from or editor.catalog.inheritors(new.table_id) or old.child_generation != new.child_generation
    if is_related and any(each.old_table or each.new_table for each in row_triggers(new).values()):
        raise FeatureNotSupportedError("ROW triggers with transition tables are not supported on inheritance parents and children")
    had, has = inheritable_checks(old), inheritable_checks(new)
    for parent in filter(None, map(editor.current, parents_of(new, editor.catalog))):
        _check_inherited_columns(old, new, parent)
        for name, check in inheritable_checks(parent).items():
            if name in had and (name not in has or not _is_one_of(has[name].expression, had[name].expression, check.expression)):
                raise _inherited_constraint_error(name, old)


def _check_inherited_columns(old: TableDescriptor, new: TableDescriptor, parent: TableDescriptor) -> None:
    """Check that a child changes the columns that it has from one parent only to follow that parent."""
    before, after = inheritable_columns(old), inheritable_columns(new)
    for name, inherited in inheritable_columns(parent).items():
        was, column = before.get(name), after.get(name)
        if was is None:
            continue
        if column is None:
            is_renamed = any(each.column_id == was.column_id for each in new.columns)
            raise InvalidTableDefinitionError(f'cannot {"rename" if is_renamed else "drop"} inherited column "{name}"')
        loses_expression = was.generated and inherited.generated and not column.generated
        if column.type not in (was.type, inherited.type) or loses_expression:
            raise InvalidTableDefinitionError(f'cannot alter inherited column "{name}"')
        if column.is_virtual and not _is_one_of(column.generated, was.generated, inherited.generated):
            raise FeatureNotSupportedError(f'virtual column "{name}" cannot have another expression than in the parent')


def _is_one_of(text: str | None, *others: str | None) -> bool:
    return any(is_same_expression(text, other) for other in others)


def _check_columns(old: TableDescriptor, new: TableDescriptor, parent: TableDescriptor) -> None:
    above = {column.name: column for column in parent.columns if not column.hidden}
    before, after = [{column.column_id: column for column in each.columns if not column.hidden} for each in (old, new)]
    if any(number not in before and column.name not in above for number, column in after.items()):
        raise WrongObjectTypeError("cannot add column to a partition")
    for number, was in before.items():
        column, inherited = after.get(number), above.get(was.name)
        if inherited is None:
            continue
        if column is None or column.name != was.name:
            raise InvalidTableDefinitionError(f'cannot {"drop" if column is None else "rename"} inherited column "{was.name}"')
        if column.type not in (was.type, inherited.type) or (
            was.generated and inherited.generated and not _is_one_of(column.generated, was.generated, inherited.generated)
        ):
            raise InvalidTableDefinitionError(f'cannot alter inherited column "{was.name}"')
        if column.nullable and not was.nullable and not inherited.nullable:
            raise InvalidTableDefinitionError(f'column "{was.name}" is marked NOT NULL in parent table')
