"""Chooses how a table gets to its altered version.

in steps (`catalog.transition`)    other statements go on; the usual way outside a block
in one transaction                 in a block, and if steps would be wrong or could not be undone
  ├─ without work on rows          at once
  └─ with it                       outside a block as a job (`ddl.whole_change`)
"""

import msgspec

from dsdb.sql.catalog.compatibility import can_coexist
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.transition import Step, has_work, next_step
from dsdb.sql.ddl.schema.alter.conversion import with_new_columns
from dsdb.sql.ddl.schema.table_changes.alteration import Alteration
from dsdb.sql.ddl.schema.table_changes.rewrite import with_new_indexes
from dsdb.sql.ddl.schema.table_changes.table_change import TableChange
from dsdb.sql.session.context.services import BlockNeededError


def is_rewritten_in_block(alteration: Alteration) -> bool:
    """Tell whether a transaction writes all rows again.  It does so to fill columns, too, because all rows belong to it anyway."""
    return alteration.is_rewritten or bool(alteration.converted) or any(column.is_filling for column in alteration.added.values())


def change_outside_block(alteration: Alteration) -> TableChange:
    """Return the change for a statement that commits by itself.  Raises BlockNeededError if it needs a transaction, and no job."""
    first, notices = alteration.first, tuple(alteration.notices)
    if not (alteration.is_rewritten or alteration.changes_access or _reuses_names(alteration) or _fills_with_other_default(alteration)):
        target = with_new_columns(alteration) if alteration.converted else alteration.table
        if target is not None and _has_right_steps(alteration, target):
            return TableChange(first, target, notices)
    if is_rewritten_in_block(alteration) or has_work(alteration.reduced, alteration.table):
        last = with_new_indexes(alteration.table) if is_rewritten_in_block(alteration) else alteration.table
        return TableChange(first, msgspec.structs.replace(first, next_index_id=last.next_index_id), notices, altered=last)
    raise BlockNeededError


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
    # A converted column replaces the old one behind a fence, which the job puts up.
    versions = [first, *(step.table for step in steps)]
    return bool(alteration.converted) or all(map(can_coexist, versions, versions[1:]))


def _steps(table: TableDescriptor, target: TableDescriptor) -> list[Step]:
    found: list[Step] = []
    while (step := next_step(table, target)) is not None:
        found.append(step)
        table = step.table
    return found
