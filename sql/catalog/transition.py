"""Migrates a table from one version to another in steps that can coexist: the online schema change of F1.

    next_step(current, target) ─▶ Step: the work to be done now, and the version to publish after it ─▶ … ─▶ the target

The stored descriptor says how far a change has come, so any node can continue it.  Work may be done twice.  To undo a change, migrate the
table back to its first version.

    column        known layout ▸ hidden ▸ [fill] ▸ visible, perhaps in place of another one
    index         ABSENT ▸ [load] ▸ DELETE_ONLY ▸ WRITE_ONLY ▸ [fill] ▸ ENFORCED, if unique ▸ [validate] ▸ PUBLIC
    constraint    not valid ▸ [validate] ▸ valid            NOT NULL: by a CHECK in between
                  a foreign key to the table itself exists only while the index that it refers to is PUBLIC

All parts of a change move at once: first everything new, and its work, then what is removed.  Users see the result in the last step.

Invariants:
- Once no work is left, nothing can fail.  Before that, nothing was removed, so the way back to the first version needs no work.
- Each version can coexist with the one before it (`compatibility`), except for a last step that changes types or the primary index.  That
  one must be published behind a barrier.
- No step overwrites what another statement has changed beside the job (`table_fields`).
- A layout id always means the same columns, also after a change was undone.

Not here: doing the work, and publishing versions (`dsdb.sql.ddl.tables.online`).
"""

import enum
from collections.abc import Sequence

import msgspec

from dsdb.sql.catalog.compatibility import is_same_check
from dsdb.sql.catalog.descriptors import (
    CheckDescriptor,
    ColumnDescriptor,
    ForeignKeyDescriptor,
    IndexDescriptor,
    IndexState,
    TableDescriptor,
)
from dsdb.sql.catalog.row_layouts import known_layouts, layout_of
from dsdb.sql.catalog.table_fields import Writer, fields_of
from dsdb.storage.encoding.row_codec import RowLayout

_replace = msgspec.structs.replace


class WorkKind(enum.StrEnum):
    """Work on the rows of a table between two versions."""

    FILL_COLUMN = "fill column"
    LOAD_INDEX = "load index"
    """Write many entries at once, while no statement writes any.  `FILL_INDEX` adds and corrects those of rows that change meanwhile."""
    FILL_INDEX = "fill index"
    VALIDATE_INDEX = "validate index"
    VALIDATE_CHECK = "validate check"
    VALIDATE_FOREIGN_KEY = "validate foreign key"
    RUN_STATEMENT = "run statement"
    """All of a change that has no steps."""


class Work(msgspec.Struct, frozen=True):
    """One piece of work.  object: id of the column or index, or name of the constraint."""

    kind: WorkKind
    object: int | str


class Step(msgspec.Struct, frozen=True):
    """Do the work, then publish the table.  is_last: it is the target."""

    work: tuple[Work, ...]
    table: TableDescriptor
    is_last: bool = False


def next_step(current: TableDescriptor, target: TableDescriptor) -> Step | None:
    """Return the next step from one version to another; None if nothing is left to do."""
    if _is_same(current, target):
        return None
    work: list[Work] = []
    moved = _with_additions(current, target, work)
    if _replace(moved, layouts=current.layouts) == current and _with_additions(moved, target, []) == moved:
        moved = _with_removals(moved, target)
    if moved == current:
        return Step((), _last(current, target), is_last=True)
    moved = _replace(moved, version=current.version + 1)
    return Step(tuple(work), moved, is_last=_is_same(moved, target))


def _with_additions(current: TableDescriptor, target: TableDescriptor, work: list[Work]) -> TableDescriptor:
    """Lead everything new one step on.  Add the work for it to a list."""
    moved = _replace(
        current,
        next_column_id=max(current.next_column_id, target.next_column_id),
        next_index_id=max(current.next_index_id, target.next_index_id),
        indexes=_raised_indexes(current, target, work),
        checks=_moved_checks(current, target, work),
        foreign_keys=_moved_foreign_keys(current, target, work),
    )
    return _moved_columns(moved, target, work)


def _with_removals(current: TableDescriptor, target: TableDescriptor) -> TableDescriptor:
    """Lead everything that the target lacks one step towards its end."""
    left = {column.column_id for column in target.columns}
    indexes = tuple([found for index in current.indexes if (found := _lowered(index, target)) is not None])
    lowered = _replace(current, indexes=indexes)
    return _replace(
        lowered,
        foreign_keys=tuple([key for key in current.foreign_keys if lowered.can_enforce(key)]),
        checks=tuple([check for check in current.checks if _is_kept(check, current, target)]),
        # Older statements would find NULL in columns that newer ones no longer store.
        columns=tuple(
            [column if column.column_id in left else _replace(column, nullable=True, not_null=None) for column in current.columns]
        ),
    )


def has_work(current: TableDescriptor, target: TableDescriptor) -> bool:
    """Tell whether work is left on the way to a target.  If not, nothing can fail any more."""
    while (step := next_step(current, target)) is not None:
        if step.work:
            return True
        current = step.table
    return False


def completed(table: TableDescriptor) -> TableDescriptor:
    """Return a table that has no rows with its unfinished change at its end."""
    for pending in table.pending:
        if pending.whole is not None:
            break  # its job runs the statement on the empty table
        target = decode_target(pending.first if pending.is_reverting else pending.target)
        return _replace(_last(table, target), version=table.version, pending=())
    return table


def has_arrived(table: TableDescriptor, first: TableDescriptor, target: TableDescriptor) -> bool | None:
    """Tell whether an ended change has led a table to its target, or was undone.  None: the table does not tell.

    It compares only the parts in which the two versions differ, because later changes may have altered others.
    """
    before, after, now = _parts(first), _parts(_last(table, target)), _parts(table)
    signs = [part in now for part in after if part not in before] + [part not in now for part in before if part not in after]
    if table.primary.index_id == first.primary.index_id != target.primary.index_id:
        return False  # the rows were not rewritten
    return signs[0] if len(set(signs)) == 1 else None


def _parts(table: TableDescriptor) -> tuple[object, ...]:
    """Return the columns, indexes and constraints of a table.  A rewrite takes new ids of indexes at each try, so these are left out."""
    indexes = [_replace(index, index_id=0) for index in (table.primary, *table.indexes)]
    return (*table.columns, *indexes, *table.checks, *table.foreign_keys)


def _is_same(current: TableDescriptor, target: TableDescriptor) -> bool:
    if (current.layout_id, current.indexes, current.checks) != (target.layout_id, target.indexes, target.checks):
        return False
    return _replace(_last(current, target), version=current.version) == current


def _last(current: TableDescriptor, target: TableDescriptor) -> TableDescriptor:
    """Return the target as the version after the current one, with the fields that others have written meanwhile."""
    layouts = tuple([layout for layout in known_layouts(current) if layout.layout_id != target.layout_id])
    columns = target.columns
    if [column for column in columns if column.is_filling or column.conversion is not None]:
        columns = tuple([_replace(column, is_filling=False, conversion=None) for column in columns])
    merged = {
        **fields_of(current, Writer.STATEMENTS, Writer.CATALOG),
        "version": current.version + 1,
        "columns": columns,
        "layouts": layouts,
        "next_column_id": max(current.next_column_id, target.next_column_id),
        "next_index_id": max(current.next_index_id, target.next_index_id),
    }
    return _replace(target, **merged)


def _is_kept(check: CheckDescriptor, current: TableDescriptor, target: TableDescriptor) -> bool:
    """Tell whether a check is in the target, or stands in for NOT NULL there."""
    if check.not_null is not None:
        return any(column.column_id == check.not_null and not column.nullable for column in target.columns)
    return any(is_same_check(check, other, current, target) for other in target.checks)


# ---- Columns ----


def _moved_columns(current: TableDescriptor, target: TableDescriptor, work: list[Work]) -> TableDescriptor:
    known = {column.column_id for column in current.columns}
    new = [column for column in target.columns if column.column_id not in known]
    # Older rows have the initial value, if there is one.
    both = current.columns + tuple(map(_hidden, new))
    wanted = [layout_of(target.layout_id, target.columns)]
    if new and layout_of(target.layout_id, both) != wanted[0]:
        # Some columns go while others come, so rows in between have both.
        known_ids = [layout.layout_id for layout in known_layouts(current) if layout == layout_of(layout.layout_id, both)]
        unused_id = max(target.layout_id, *(layout.layout_id for layout in known_layouts(current))) + 1
        wanted.insert(0, layout_of(known_ids[0] if known_ids else unused_id, both))
    if unknown := [layout for layout in wanted if layout not in known_layouts(current)]:
        return _replace(current, layouts=(*current.layouts, *unknown))
    if new:
        return _replace(current, columns=both, layout_id=wanted[0].layout_id, layouts=_others(current, wanted[0]))
    left = {column.column_id for column in target.columns}
    filled = {column.column_id for column in current.columns if column.is_filling and column.column_id in left}
    if not filled:
        return current
    work += [Work(WorkKind.FILL_COLUMN, column_id) for column_id in sorted(filled)]
    columns = [_replace(column, is_filling=column.is_filling and column.column_id not in filled) for column in current.columns]
    return _replace(current, columns=tuple(columns))


def _hidden(column: ColumnDescriptor) -> ColumnDescriptor:
    """Return a new column as it is before the last step."""
    nullable = column.nullable or column.initial is None
    return _replace(column, hidden=True, nullable=nullable, not_null=None, generated=column.conversion or column.generated)


def _others(current: TableDescriptor, layout: RowLayout) -> tuple[RowLayout, ...]:
    return tuple([known for known in known_layouts(current) if known.layout_id != layout.layout_id])


def _has_columns(current: TableDescriptor, column_ids: Sequence[int]) -> bool:
    """Tell whether all of some columns are stored in every row."""
    ready = {column.column_id for column in current.columns if not column.is_filling}
    return ready.issuperset(column_ids)


# ---- Indexes ----


def _raised_indexes(current: TableDescriptor, target: TableDescriptor, work: list[Work]) -> tuple[IndexDescriptor, ...]:
    moved = [index if target.index(index.index_id) is None else _raised(index, work) for index in current.indexes]
    for index in target.indexes:
        computed = {found.column_id for found in index.expressions}
        stored = [part.column_id for part in index.columns if part.column_id not in computed]
        if current.index(index.index_id) is None and _is_expressible(current, target) and _has_columns(current, (*stored, *index.stored)):
            moved.append(_replace(index, state=IndexState.ABSENT))
    return tuple(moved)


def _lowered(index: IndexDescriptor, target: TableDescriptor) -> IndexDescriptor | None:
    """Return an index that the target lacks in the state below its own; None if it is gone."""
    if target.index(index.index_id) is not None:
        return index
    if index.state <= IndexState.DELETE_ONLY:
        return None
    if index.state is IndexState.PUBLIC and not index.refuses_rows:
        return _replace(index, state=IndexState.WRITE_ONLY)
    return _replace(index, state=IndexState(index.state - 1))


def _raised(index: IndexDescriptor, work: list[Work]) -> IndexDescriptor:
    """Return a new index in the state above its own."""
    match index.state:
        case IndexState.ABSENT:
            work.append(Work(WorkKind.LOAD_INDEX, index.index_id))
            return _replace(index, state=IndexState.DELETE_ONLY)
        case IndexState.DELETE_ONLY:
            return _replace(index, state=IndexState.WRITE_ONLY)
        case IndexState.WRITE_ONLY:
            work.append(Work(WorkKind.FILL_INDEX, index.index_id))
            if index.refuses_rows:
                return _replace(index, state=IndexState.ENFORCED)
            work.append(Work(WorkKind.VALIDATE_INDEX, index.index_id))
            return _replace(index, state=IndexState.PUBLIC)
        case IndexState.ENFORCED:
            work.append(Work(WorkKind.VALIDATE_INDEX, index.index_id))
            return _replace(index, state=IndexState.PUBLIC)
    return index


# ---- Constraints ----


def _is_expressible(current: TableDescriptor, target: TableDescriptor) -> bool:
    """Tell whether expressions over the target's columns can be computed now, because all these columns are stored."""
    return _has_columns(current, [column.column_id for column in target.columns])


def _moved_checks(current: TableDescriptor, target: TableDescriptor, work: list[Work]) -> tuple[CheckDescriptor, ...]:
    wanted = [*target.checks, *_not_null_checks(current, target)]
    moved: list[CheckDescriptor] = []
    for check in current.checks:
        goal = next((goal for goal in wanted if is_same_check(check, goal, current, target)), None)
        if goal is not None:
            wanted.remove(goal)
            if goal.is_valid and not check.is_valid:
                work.append(Work(WorkKind.VALIDATE_CHECK, check.name))
                check = _replace(check, is_valid=True)
        moved.append(check)
    if _is_expressible(current, target):
        moved += [_replace(check, is_valid=False) for check in wanted]
    return tuple(moved)


def _not_null_checks(current: TableDescriptor, target: TableDescriptor) -> list[CheckDescriptor]:
    """Return a CHECK for each column that becomes NOT NULL.  It stands in for that until the last step."""
    nullable = {column.column_id: column for column in current.columns if column.nullable}
    becoming = [column for column in target.columns if not column.nullable and column.column_id in nullable]
    return [CheckDescriptor(name=f"{column.column_id} not null", expression="true", not_null=column.column_id) for column in becoming]


def _moved_foreign_keys(current: TableDescriptor, target: TableDescriptor, work: list[Work]) -> tuple[ForeignKeyDescriptor, ...]:
    wanted = {key.name: key for key in target.foreign_keys}
    moved: list[ForeignKeyDescriptor] = []
    # Version 86c58855 added a foreign key before its index.  Such a key is removed here, and added again later.
    for key in filter(current.can_enforce, current.foreign_keys):
        goal = wanted.pop(key.name, key)
        if goal.is_enforced and not key.is_enforced:
            key = _replace(key, is_enforced=True)
        elif goal.is_valid and not key.is_valid:
            work.append(Work(WorkKind.VALIDATE_FOREIGN_KEY, key.name))
            key = _replace(key, is_valid=True)
        moved.append(key)
    ready = [key for key in wanted.values() if _has_columns(current, key.columns) and current.can_enforce(key)]
    return (*moved, *(_replace(key, is_valid=False) for key in ready))


# ---- In catalogues ----

_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(TableDescriptor).decode


def encode_target(table: TableDescriptor) -> bytes:
    """Encode the target of a change for `PendingChange`."""
    return _encode(_replace(table, pending=()))


def decode_target(stored: bytes) -> TableDescriptor:
    """Decode what `encode_target` has encoded."""
    return _decode(stored)


__all__: Sequence[str] = ["Step", "Work", "WorkKind", "completed", "decode_target", "encode_target", "has_work", "next_step"]
