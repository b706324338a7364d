"""Sequences: their kind of object, CREATE SEQUENCE, ALTER SEQUENCE and SHOW SEQUENCES.

Invariants:
- After ALTER SEQUENCE, no node gives values that were reserved under the old options: `SequenceDescriptor.generation` has changed.
- Only RESTART writes the position with the commit.  So other sessions may take values meanwhile, and none is handed out again.

Not here: handing out values (`dsdb.sql.sequences`).
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import Self

import msgspec

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.context.session import current_database, names_of
from dsdb.sql.bind.definitions.default_names import free_sequence_name
from dsdb.sql.bind.definitions.sequences import check_within, new_sequence, options_text, restart_value, with_options
from dsdb.sql.bind.definitions.tables import TableDefinition, checked_parts
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.descriptors import ColumnDescriptor, SequenceDescriptor, TableDescriptor
from dsdb.sql.catalog.large_objects import users_own
from dsdb.sql.catalog.roles import Right
from dsdb.sql.catalog.search_path import Names, refuse_system
from dsdb.sql.catalog.sequence_owners import owning_column
from dsdb.sql.catalog.sequence_rows import Position
from dsdb.sql.ddl.core.new_objects import names_for_new, new_place
from dsdb.sql.ddl.core.objects import AUTOMATIC, INTERNAL, Dependency, Place, RelationObject, visible_column
from dsdb.sql.ddl.core.plan import DdlPlan
from dsdb.sql.errors import FeatureNotSupportedError, ObjectNotInStateError, UndefinedTableError
from dsdb.sql.parse.object_names import ObjectName
from dsdb.sql.parse.schema.sequences import AlterSequenceStatement, CreateSequenceStatement, SequenceOptions
from dsdb.sql.session.commands.sequences import sequence_position, settle_sequence
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Notice, Result
from dsdb.sql.table.table_rows import Row
from dsdb.sql.text.names import quoted_name
from dsdb.sql.types.sql_type import BIGINT, BOOL, INT, SMALLINT, TEXT, SqlType

with deferrable_imports():
    from dsdb.sql.bind.definitions.deparse.constraint_text import relation_name

SEQUENCE_COLUMNS = [
    *(("sequence_name", TEXT), ("create_statement", TEXT), ("last_value", BIGINT), ("is_called", BOOL)),
    *(("owner_table", TEXT), ("owner_column", TEXT)),
]
"""Columns of SHOW SEQUENCES.  setval with last_value and is_called makes another sequence continue at the same place."""
_replace = msgspec.structs.replace


class SequenceObject(RelationObject[SequenceDescriptor]):
    """A sequence."""

    WORDS = ("SEQUENCE",)
    DUMPED_AS = "sequence"

    @classmethod
    def every(cls, place: Place) -> Iterable[Self]:
        """List the sequences."""
        catalog, number = place.catalog, place.database.database_id
        return [cls(place, each) for each in users_own(catalog, number, catalog.sequences(number))]

    @classmethod
    def find(cls, name: ObjectName, place: Place) -> Self | None:
        """Find a sequence."""
        refuse_system(name.parts)
        found = place.names.relation(name.parts)
        return cls(place, found) if isinstance(found, SequenceDescriptor) else None

    def definition(self) -> str:
        """Return CREATE SEQUENCE."""
        return create_sequence_text(self.desc, self.place.catalog)

    @property
    def _table(self) -> TableDescriptor | None:
        return self.place.catalog.table_by_id(self.desc.owner_table_id or 0)

    @property
    def has_own_owner(self) -> bool:
        """That of a column has the owner of its table."""
        return self.desc.owner_table_id is None

    def needs(self) -> Iterator[Dependency]:
        """Yield its schema, and the table that owns it."""
        yield from super().needs()
        if self.desc.owner_table_id is not None:
            yield Dependency(self.desc.owner_table_id, AUTOMATIC)

    def needed_columns(self) -> Iterator[Dependency]:
        """Yield the column that owns it."""
        table = self._table
        if table is not None and (column := owning_column(table, self.desc)) is not None:
            identity = column.identity
            is_part = identity is not None and identity.sequence_id == self.object_id and not identity.is_default
            yield Dependency(table.table_id, INTERNAL if is_part else AUTOMATIC, column.column_id)

    def relocate(self, editor: CatalogEditor, name: str, schema_id: int | None) -> None:
        """Rename or move it.  That of a column stays in the schema of its table."""
        if schema_id != self.schema_id and (table := self._table) is not None:
            detail = f'Sequence "{self.name}" is linked to table "{table.name}".'
            raise FeatureNotSupportedError("cannot move an owned sequence into another schema", detail=detail)
        super().relocate(editor, name, schema_id)


def plan_create_sequence(statement: CreateSequenceStatement, binder: StatementBinder) -> DdlPlan:
    """Plan CREATE SEQUENCE."""
    parts = checked_parts(statement.name, binder, is_temporary=statement.is_temporary)
    sequence = _replace(new_sequence(parts[-1], statement.options), is_unlogged=statement.is_unlogged)
    first = restart_value(sequence, statement.options)

    async def edit(execution: Execution, editor: CatalogEditor) -> tuple[Notice, ...]:
        names = await names_for_new(parts, editor, binder.session)
        place = new_place(names, editor.catalog, parts, if_not_exists=statement.if_not_exists)
        if isinstance(place, Notice):
            return (place,)
        placed = placed_sequence(sequence, await editor.new_id(), names.database_id, place)
        editor.add_sequence(_with_owner(placed, statement.options, names), first)
        return ()

    return DdlPlan("CREATE SEQUENCE", edit)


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
        position = None if options.is_only_owner else await settle_sequence(execution, known)

        async def edit(execution: Execution, editor: CatalogEditor) -> tuple[Notice, ...]:
            names = names_of(editor.catalog, execution.session)
            old = names.sequence(name)
            new = _with_owner(with_options(old, options), options, names)
            if position is None:
                editor.replace_sequence(old, new)
            else:
                alter_sequence(old, new, options, position, editor)
            return ()

        return await DdlPlan("ALTER SEQUENCE", edit).run(execution)


def alter_sequence(
    old: SequenceDescriptor, new: SequenceDescriptor, options: SequenceOptions, position: Position, editor: CatalogEditor
) -> None:
    """Replace a sequence by one with some options, and restart it if they say so.  position: from `settle_sequence`."""
    new = _replace(new, generation=old.generation + 1)
    editor.replace_sequence(old, new)
    if (first := restart_value(new, options)) is not None:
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
    column = visible_column(table, owner[-1])
    if table.schema_id != sequence.schema_id:
        raise ObjectNotInStateError("sequence must be in same schema as table it is linked to")
    return _replace(sequence, owner_table_id=table.table_id, owner_column_id=column.column_id)


def placed_sequence(sequence: SequenceDescriptor, sequence_id: int, database_id: int, schema_id: int) -> SequenceDescriptor:
    """Return a sequence with its ids."""
    return msgspec.structs.replace(sequence, sequence_id=sequence_id, database_id=database_id, schema_id=schema_id)


async def add_own_sequences(new: TableDefinition, editor: CatalogEditor, table_id: int, database_id: int, schema_id: int) -> list[int]:
    """Add the sequences of new columns to the catalogue.  Return their ids, in the order of the columns."""
    ids = [await editor.new_id() for _ in new.sequences]
    taken: set[str] = {new.name}

    def is_taken(name: str) -> bool:
        return name in taken or editor.catalog.is_relation(schema_id or database_id, name)

    for sequence_id, sequence, first in zip(ids, new.sequences, new.first_values, strict=True):
        name = free_sequence_name(sequence.name, new.name, [column.name for column in new.columns], is_taken)
        taken.add(name)
        placed = placed_sequence(sequence, sequence_id, database_id, schema_id)
        editor.add_sequence(msgspec.structs.replace(placed, name=name, owner_table_id=table_id), first)
    return ids


def create_sequence_text(sequence: SequenceDescriptor, catalog: Catalog) -> str:
    """Return the CREATE statement for an equal sequence without an owner."""
    kind = "UNLOGGED SEQUENCE" if sequence.is_unlogged else "SEQUENCE"
    type_ = type_of_sequence(catalog, sequence)
    # ALTER SEQUENCE can give the sequence of a serial column bounds beyond that column's type.
    if max(sequence.maximum, ~sequence.minimum).bit_length() < 8 * type_.definition.width:
        sequence = _replace(sequence, data_type=str(type_))
    return f"CREATE {kind} {relation_name(sequence, catalog)} {options_text(sequence)}".rstrip()


async def sequence_rows(execution: Execution) -> list[Row]:
    """Return a row for each sequence of the session's database, except those of hidden row ids."""
    catalog = execution.catalog
    rows: list[Row] = []
    for sequence in catalog.sequences(current_database(catalog, execution.session).database_id):
        table, column = owner_of(catalog, sequence)
        if column is not None and column.hidden:
            continue
        kind = "UNLOGGED SEQUENCE" if sequence.is_unlogged else "SEQUENCE"
        create = f"CREATE {kind} {quoted_name(sequence.name)} {options_text(sequence)}".rstrip()
        may_read = bool(execution.access.rights(sequence) & (Right.SELECT | Right.USAGE))
        last_value, is_called = await sequence_position(execution, sequence) if may_read else (None, None)
        owner = (None if table is None else table.name, None if column is None else column.name)
        rows.append((sequence.name, create, last_value, is_called, *owner))
    return rows


def owner_of(catalog: Catalog, sequence: SequenceDescriptor) -> tuple[TableDescriptor | None, ColumnDescriptor | None]:
    """Return the table and column that own a sequence, if any."""
    table = None if sequence.owner_table_id is None else catalog.table_by_id(sequence.owner_table_id)
    column = None if table is None else owning_column(table, sequence)
    return (None, None) if column is None else (table, column)


def type_of_sequence(catalog: Catalog, sequence: SequenceDescriptor) -> SqlType:
    """Return the type of a sequence's values.  That of SERIAL or IDENTITY is the type of its column."""
    _, column = owner_of(catalog, sequence)
    if column is not None and column.identity is not None and sequence.owner_column_id is None and column.type.is_integer:
        return column.type
    return next((type_ for type_ in (SMALLINT, INT) if str(type_) == sequence.data_type), BIGINT)
