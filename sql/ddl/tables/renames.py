"""Actions of ALTER TABLE that rename a table or its parts, move it to another schema, or give it to another owner.

Invariants:
- Stored expressions name columns by text, so they change with the columns.
- A renamed object keeps its id, and with it its rows, statistics, placement and sequences.
"""

from collections.abc import Sequence
from functools import partial

import msgspec

from dsdb.sql.bind.context.session import names_of
from dsdb.sql.bind.definitions.default_names import free_sequence_name
from dsdb.sql.bind.definitions.standard_bodies import follow_constraint
from dsdb.sql.bind.definitions.used_columns import with_renamed_column, with_renamed_table
from dsdb.sql.catalog.catalog import schema_of
from dsdb.sql.catalog.descriptors import SequenceDescriptor, TableDescriptor
from dsdb.sql.catalog.grants.chains import with_new_owner
from dsdb.sql.catalog.not_nulls import find_not_null, with_not_null
from dsdb.sql.ddl.core.checks import new_owner_id
from dsdb.sql.ddl.tables.alteration import Alteration
from dsdb.sql.ddl.tables.not_nulls import named_not_null, refuse_inherited
from dsdb.sql.errors import DuplicateColumnError, DuplicateObjectError, DuplicateTableError, UndefinedObjectError
from dsdb.sql.parse.schema.alter_actions import Rename, SetOwner, SetSchema

_replace = msgspec.structs.replace


def rename(action: Rename, alteration: Alteration) -> None:
    """Rename the table, or one of its columns or constraints.  Raises SqlErrors if the new name is taken."""
    if action.kind == "relation":
        check_free(alteration, action.new_name)
        alteration.table = with_renamed_table(alteration.table, action.new_name)
    elif action.kind == "column":
        _rename_column(action, alteration)
    else:
        _rename_constraint(action, alteration)


def check_free(alteration: Alteration, name: str) -> None:
    """Check that no relation has a name.  Raises DuplicateTableError."""
    if alteration.editor.catalog.is_relation(schema_of(alteration.table), name):
        raise DuplicateTableError(f'relation "{name}" already exists')


def _rename_column(action: Rename, alteration: Alteration) -> None:
    column, table = alteration.column(action.name), alteration.table
    taken = table.column(action.new_name)
    if taken is not None and not taken.hidden:
        raise DuplicateColumnError(f'column "{action.new_name}" of relation "{table.name}" already exists')
    free_hidden_name(alteration, action.new_name)
    alteration.table = with_renamed_column(alteration.table, column.name, action.new_name)


def free_hidden_name(alteration: Alteration, name: str) -> None:
    """Give the hidden key of a table another name if a visible column is to have its name."""
    column = alteration.table.column(name)
    if column is not None and column.hidden:
        other = name
        while alteration.table.column(other) is not None:
            other += "_"
        alteration.replace_column(column, name=other)


def _rename_constraint(action: Rename, alteration: Alteration) -> None:
    table, old, new = alteration.table, action.name, action.new_name
    not_null = named_not_null(old, alteration)
    if new in constraint_names(table) or (not_null and find_not_null(table, new)):
        raise DuplicateObjectError(f'constraint "{new}" for relation "{table.name}" already exists')
    if not_null is not None:
        refuse_inherited(not_null, alteration, "rename")
        alteration.table = with_not_null(table, not_null.column.name, name=new)
        return
    if old not in constraint_names(table):
        raise UndefinedObjectError(f'constraint "{old}" for table "{table.name}" does not exist')
    if any(index.name == old for index in (table.primary, *table.indexes)):
        check_free(alteration, new)
        alteration.table = with_renamed_index(table, old, new)
        follow_constraint(table, old, new, alteration.editor)
        return
    alteration.table = _replace(
        table,
        checks=tuple([_replace(check, name=new) if check.name == old else check for check in table.checks]),
        foreign_keys=tuple([_replace(key, name=new) if key.name == old else key for key in table.foreign_keys]),
    )


def with_renamed_index(table: TableDescriptor, old: str, new: str) -> TableDescriptor:
    """Return a table with an index renamed, and the constraint that it belongs to."""
    return _replace(
        table,
        primary=_replace(table.primary, name=new) if table.primary.name == old else table.primary,
        indexes=tuple([_replace(index, name=new) if index.name == old else index for index in table.indexes]),
    )


def constraint_names(table: TableDescriptor) -> Sequence[str]:
    """Return the names of a table's constraints."""
    has_key = not any(table.column_by_id(part.column_id).hidden for part in table.primary.columns)
    return [
        *([table.primary.name] if has_key else []),
        *(index.name for index in table.indexes if index.is_constraint),
        *(check.name for check in table.checks if check.not_null is None),
        *(key.name for key in table.foreign_keys),
    ]


def set_schema(action: SetSchema, alteration: Alteration) -> None:
    """Move a table to another schema, with its indexes and sequences.  Raises InvalidSchemaNameError, DuplicateTableError."""
    table, editor = alteration.table, alteration.editor
    schema = names_of(editor.catalog, alteration.binder.session).place_to_move(table, action.name)
    schema_id = 0 if schema is None else schema.schema_id
    if schema_id == table.schema_id:
        return
    own = editor.catalog.owned_sequences(table.table_id)
    alteration.table = _replace(table, schema_id=schema_id)
    indexes = [index.name for index in (table.primary, *table.indexes) if not table.has_hidden_key(index)]
    hidden = {column.identity.sequence_id for column in table.columns if column.hidden and column.identity}
    names = [table.name, *indexes, *(sequence.name for sequence in own if sequence.sequence_id not in hidden)]
    is_taken = partial(editor.catalog.is_relation, schema_of(alteration.table))
    for name in names:
        if is_taken(name):
            raise DuplicateTableError(f'relation "{name}" already exists in schema "{action.name}"')
    for sequence in own:
        moved: SequenceDescriptor = _replace(sequence, schema_id=schema_id)
        if sequence.sequence_id in hidden:
            moved = _replace(moved, name=free_sequence_name(moved.name, table.name, (), lambda name: name in names or is_taken(name)))
        editor.changes["sequence", sequence.sequence_id] = (sequence, moved)


def set_owner(action: SetOwner, alteration: Alteration) -> None:
    """Give the table and its sequences, also those that the statement adds, to a role."""
    editor, table = alteration.editor, alteration.table
    owner_id = new_owner_id(action.name, editor, alteration.binder.session)
    alteration.set_access(owner_id=owner_id, grants=with_new_owner(table.grants, table.owner_id, owner_id))
    unchanged = {("sequence", each.sequence_id): (each, each) for each in editor.catalog.owned_sequences(table.table_id)}
    for key, (old, new) in {**unchanged, **editor.changes}.items():
        if isinstance(new, SequenceDescriptor) and new.owner_table_id == table.table_id:
            grants = with_new_owner(new.grants, new.owner_id, owner_id)
            editor.changes[key] = (old, msgspec.structs.replace(new, owner_id=owner_id, grants=grants))
