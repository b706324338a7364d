"""Which versions of a table may be in use at the same time, and which changes an open transaction survives.

Two adjacent versions of the catalogue are in use while a new one is published (`leases`).  So a schema change is cut into steps whose
versions can coexist:

    new column   its layout is known ▸ it is stored, but hidden ▸ visible
    new index    DELETE_ONLY ▸ WRITE_ONLY ▸ filled ▸ ENFORCED, if unique ▸ validated ▸ PUBLIC
    old column   nullable ▸ gone
    other type   new column, computed from the old one ▸ filled ▸ it replaces the old one, behind a barrier
    constraint   holds for new rows ▸ validated ▸ valid

A change that cannot be cut, or that belongs to a transaction, is made behind a barrier: then no statement uses the table meanwhile.

Invariants:
- `can_coexist`: statements of both versions, running at the same time, read right rows and leave right rows, entries and constraints.
- `can_outlive`: a transaction that used the old version may commit under the new one, however long ago it began.  Its writes are those
  that its statements would make now: each name leads to the same id, and each rule is the same, whatever its name is (rule 50).
- `can_repeat`: its statements, run again under the new version, write to the same table, and their values mean the same.
"""

from collections.abc import Iterable

from msgspec.structs import replace

from dsdb.sql.catalog.code.named_types import types_within
from dsdb.sql.catalog.code.triggers import fire_alike
from dsdb.sql.catalog.descriptors import (
    CheckDescriptor,
    ColumnDescriptor,
    ForeignKeyDescriptor,
    IndexDescriptor,
    IndexState,
    TableDescriptor,
)
from dsdb.sql.catalog.row_layouts import layout_column
from dsdb.sql.types.sql_type import SqlType


def can_coexist(old: TableDescriptor, new: TableDescriptor) -> bool:
    """Tell whether statements may use both versions of a table at the same time."""
    return (
        old.primary.index_id == new.primary.index_id
        and old.generation == new.generation
        and _keeps_exclusions(old, new)
        and old.partition_of == new.partition_of
        and _knows_layout(old, new)
        and _knows_layout(new, old)
        and _columns_coexist(old, new)
        and all(_index_coexists(old, new, index_id) for index_id in {index.index_id for index in (*old.indexes, *new.indexes)})
        and all(check.is_valid <= any(is_same_check(known, check, old, new) for known in old.checks) for check in new.checks)
        and enforces(old, [key for key in new.foreign_keys if key.is_valid])
    )


def _keeps_exclusions(old: TableDescriptor, new: TableDescriptor) -> bool:
    """Tell whether a parent or child still has the CHECK constraints by which a query of a parent may have left it out."""
    if not (old.inherits_from or old.child_generation):
        return True
    relied_on = [check for check in old.checks if check.is_valid and check.not_null is None]
    return all(any(each.is_valid and is_same_check(check, each, old, new) for each in new.checks) for check in relied_on)


def enforces(table: TableDescriptor | None, keys: Iterable[ForeignKeyDescriptor]) -> bool:
    """Tell whether a version of a table has foreign keys with the same columns, parents and actions as some keys."""
    known = () if table is None else {_rule_of(key) for key in table.foreign_keys}
    return all(_rule_of(key) in known for key in keys)


def _rule_of(key: ForeignKeyDescriptor) -> ForeignKeyDescriptor:
    return replace(key, name="", parent_key="", comment=None, is_valid=True, is_deferrable=False, is_deferred=False)


def _knows_layout(table: TableDescriptor, other: TableDescriptor) -> bool:
    """Tell whether a table decodes the rows that another version writes."""
    return other.layout_id in (table.layout_id, *(layout.layout_id for layout in table.layouts))


def is_same_check(check: CheckDescriptor, other: CheckDescriptor, table: TableDescriptor, later: TableDescriptor) -> bool:
    """Tell whether two versions of a table mean the same constraint by two checks, which may have been renamed, as may their columns."""
    if check.not_null != other.not_null or check.is_enforced != other.is_enforced:
        return False
    return check.expression == other.expression or (check.name == other.name and _has_renamed(table, later))


def _has_renamed(table: TableDescriptor, later: TableDescriptor) -> bool:
    """Tell whether columns have other names, so that the texts of expressions differ.  A statement that renames does nothing else."""
    names = {column.column_id: column.name for column in table.columns}
    return any(names.get(column.column_id, column.name) != column.name for column in later.columns)


def _columns_coexist(old: TableDescriptor, new: TableDescriptor) -> bool:
    before = {column.column_id: column for column in old.columns}
    for column in new.columns:
        known = before.get(column.column_id)
        if known is column:
            continue
        if known is None:
            # Older statements neither read nor keep its values, so no statement may set them yet.
            if not column.hidden:
                return False
            continue
        if layout_column(0, known.type) != layout_column(0, column.type) or not all(
            map(_shows, types_within(known.type), types_within(column.type))
        ):
            return False  # older statements could not read newer values
        if _validations(known.type) != _validations(column.type):
            return False  # older statements lack a constraint of its domain
        if known.generated != column.generated and not _has_renamed(old, new):
            return False
        is_guarded = any(check.not_null == column.column_id for check in old.checks)
        if known.nullable and not column.nullable and not is_guarded:
            return False
    left = {column.column_id for column in new.columns}
    # Newer statements do not store a removed column.  Older ones would find NULL there, and refuse it when they update the row.
    required = {check.not_null for check in old.checks}
    return all(column.column_id in left or (not column.is_required and column.column_id not in required) for column in old.columns)


def _validations(type_: SqlType) -> int:
    return 0 if type_.domain is None else type_.domain.validations


def _shows(known: SqlType, newer: SqlType) -> bool:
    """Tell whether statements that know an earlier version of a type can show all its values.  Other types than enums do not change."""
    if known.labels is None or newer.labels is None or known.labels.type_id != newer.labels.type_id:
        return True
    return {number for number, _ in newer.labels.values if number != newer.labels.adding} <= {number for number, _ in known.labels.values}


def _index_coexists(old: TableDescriptor, new: TableDescriptor, index_id: int) -> bool:
    before, after = old.index(index_id), new.index(index_id)
    first, last = sorted((_state_of(before), _state_of(after)))
    is_unique = any(index is not None and index.refuses_rows for index in (before, after))
    return last - first <= 1 or (not is_unique and first is IndexState.WRITE_ONLY)


def _state_of(index: IndexDescriptor | None) -> IndexState:
    return IndexState.ABSENT if index is None else index.state


def can_outlive(used: TableDescriptor, present: TableDescriptor, *, has_written: bool) -> bool:
    """Tell whether a transaction that used one version of a table may commit under a later one.  has_written: it has changed rows."""
    if used == present:
        return True
    if used.primary.index_id != present.primary.index_id or not _knows_layout(present, used):
        return False
    if used.generation != present.generation:
        return False  # it has not read a new child or partition, and may have put a row of that into the default one
    if not _keeps_exclusions(used, present):
        return False
    # What it read of an index is only checked for changes while statements maintain the index.
    if any(index.state is IndexState.PUBLIC and _state_of(present.index(index.index_id)) < IndexState.WRITE_ONLY for index in used.indexes):
        return False
    return not has_written or _writes_outlive(used, present)


def can_repeat(used: TableDescriptor, present: TableDescriptor) -> bool:
    """Tell whether statements for one version of a table may be replayed under a later one.

    They may not after a conversion, such as from euros to cents, which their values would miss; nor after TRUNCATE.
    """
    if (used.name, used.schema_id, used.primary.index_id) != (present.name, present.schema_id, present.primary.index_id):
        return False
    before = {column.name: column for column in used.columns if not column.hidden}
    pairs = [(before[column.name], column) for column in present.columns if column.name in before and not column.hidden]
    return all(known.column_id == column.column_id and is_same_type(known.type.base, column.type.base) for known, column in pairs)


def is_same_type(one: SqlType, other: SqlType) -> bool:
    """Tell whether two types have the same values, or are two versions of an enum."""
    if _validations(one) != _validations(other):
        return False
    return one.base == other.base or (one.labels is not None and other.labels is not None and one.labels.type_id == other.labels.type_id)


def _writes_outlive(used: TableDescriptor, present: TableDescriptor) -> bool:
    """Tell whether rows that were written for one version satisfy a later one."""
    if not fire_alike(used.triggers, present.triggers) or used.key_firing is not present.key_firing or not _keeps_names(used, present):
        return False
    if used.partition_of != present.partition_of or used.rules != present.rules:
        return False
    for index in present.indexes:
        needed = min(index.state, IndexState.ENFORCED if index.refuses_rows else IndexState.WRITE_ONLY)
        if needed >= IndexState.WRITE_ONLY and _state_of(used.index(index.index_id)) < needed:
            return False
    before = {column.column_id: column for column in used.columns}
    conditions = {(check.expression, check.not_null, check.is_enforced) for check in used.checks}
    return (
        all(_values_outlive(before.get(column.column_id), column) for column in present.columns)
        and all((check.expression, check.not_null, check.is_enforced) in conditions for check in present.checks)
        and enforces(used, present.foreign_keys)
        and set(present.referenced_by) <= set(used.referenced_by)
    )


def _keeps_names(used: TableDescriptor, present: TableDescriptor) -> bool:
    """Tell whether the names of a table and its columns lead to the same ids.  Otherwise a migration may have moved the values elsewhere.

    A converted column may have replaced another, if the writer has stored its values too.
    """
    ids = {column.name: column.column_id for column in present.columns if not column.hidden}
    converted = {column.column_id for column in used.columns if column.conversion is not None}
    return (used.schema_id, used.name) == (present.schema_id, present.name) and all(
        column.hidden or ids.get(column.name) == column.column_id or ids.get(column.name) in converted for column in used.columns
    )


def _values_outlive(known: ColumnDescriptor | None, column: ColumnDescriptor) -> bool:
    """Tell whether values that were written for one version of a column, or left out, are right for a later one."""
    if known is None:
        is_computed = column.default not in (None, "NULL") or column.identity is not None or column.generated is not None
        return column.initial is not None or (not column.is_required and not is_computed and column.conversion is None)
    has_same_default = known.hidden or (known.default, known.identity) == (column.default, column.identity)
    is_same = is_same_type(known.type, column.type) and known.generated == column.generated
    return is_same and has_same_default and known.nullable <= column.nullable and known.is_required >= column.is_required
