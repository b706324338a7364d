"""CREATE SEQUENCE and ALTER SEQUENCE.

Invariants:
- After ALTER SEQUENCE, no node gives values that were reserved under the old options: `SequenceDescriptor.generation` has changed.
- Only RESTART writes the position with the commit.  So other sessions may take values meanwhile, and none is handed out again.
"""

from collections.abc import Sequence

import msgspec

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.context.session import names_of
from dsdb.sql.bind.definitions.sequences import check_within, new_sequence, with_options
from dsdb.sql.bind.definitions.tables import checked_parts
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.descriptors import SequenceDescriptor
from dsdb.sql.catalog.search_path import Names
from dsdb.sql.catalog.sequence_rows import Position
from dsdb.sql.ddl.objects.new_place import names_for_new, new_place, placed_sequence
from dsdb.sql.ddl.schema.ddl_plan import DdlPlan
from dsdb.sql.errors import ObjectNotInStateError, UndefinedColumnError, UndefinedTableError
from dsdb.sql.parse.schema.sequences import AlterSequenceStatement, CreateSequenceStatement, SequenceOptions
from dsdb.sql.session.context.services import Execution
from dsdb.sql.session.state.result import Notice, Result

_replace = msgspec.structs.replace


def plan_create_sequence(statement: CreateSequenceStatement, binder: StatementBinder) -> DdlPlan:
    """Plan CREATE SEQUENCE."""
    parts = checked_parts(statement.name, binder, is_temporary=statement.is_temporary)
    sequence = _replace(new_sequence(parts[-1], statement.options), is_unlogged=statement.is_unlogged)

    async def edit(editor: CatalogEditor) -> tuple[Notice, ...]:
        names = await names_for_new(parts, editor, binder.session)
        place = new_place(names, editor.catalog, parts, if_not_exists=statement.if_not_exists)
        if isinstance(place, Notice):
            return (place,)
        placed = placed_sequence(sequence, await editor.new_id(), names.database_id, place)
        editor.add_sequence(_with_owner(placed, statement.options, names))
        return ()

    return DdlPlan("CREATE SEQUENCE", lambda execution: edit)


class AlterSequencePlan:
    """A planned ALTER SEQUENCE with options."""

    is_writing = False
    is_reading = False

    def __init__(self, statement: AlterSequenceStatement, binder: StatementBinder) -> None:
        self._statement = statement
        if not statement.if_exists:
            binder.names.sequence(statement.name)

    async def run(self, execution: Execution) -> Result:
        """Change the sequence."""
        options, name = self._statement.options, self._statement.name
        try:
            known = names_of(execution.catalog, execution.session).sequence(name)
        except UndefinedTableError:
            if not self._statement.if_exists:
                raise
            return Result("ALTER SEQUENCE", notices=(Notice(f'relation "{name[-1]}" does not exist, skipping'),))
        position = await execution.settle_sequence(known)

        async def edit(editor: CatalogEditor) -> tuple[Notice, ...]:
            names = names_of(editor.catalog, execution.session)
            old = names.sequence(name)
            alter_sequence(old, _with_owner(with_options(old, options), options, names), options, position, editor)
            return ()

        return await DdlPlan("ALTER SEQUENCE", lambda execution: edit).run(execution)


def alter_sequence(
    old: SequenceDescriptor, new: SequenceDescriptor, options: SequenceOptions, position: Position, editor: CatalogEditor
) -> None:
    """Replace a sequence by one with some options, and restart it if they say so.  position: from `settle_sequence`."""
    new = _replace(new, generation=old.generation + 1)
    editor.replace_sequence(old, new)
    if options.restart is not None:
        first = options.restart if isinstance(options.restart, int) else new.start
        check_within(new, first, "RESTART")
        editor.restart_sequence(new, first)
    else:
        check_within(new, position.last_value, "RESTART")


def _with_owner(sequence: SequenceDescriptor, options: SequenceOptions, names: Names) -> SequenceDescriptor:
    """Apply OWNED BY."""
    owner: Sequence[str] | None = options.owner
    if owner is None:
        return sequence
    if not owner:
        return _replace(sequence, owner_table_id=None, owner_column_id=None)
    table = names.table(owner[:-1])
    column = table.column(owner[-1])
    if column is None or column.hidden:
        raise UndefinedColumnError(f'column "{owner[-1]}" of relation "{table.name}" does not exist')
    if table.schema_id != sequence.schema_id:
        raise ObjectNotInStateError("sequence must be in same schema as table it is linked to")
    return _replace(sequence, owner_table_id=table.table_id, owner_column_id=column.column_id)
