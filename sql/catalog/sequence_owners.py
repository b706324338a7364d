"""Finds the column that owns a sequence, which is dropped with it."""

from dsdb.sql.catalog.descriptors import ColumnDescriptor, SequenceDescriptor, TableDescriptor
from dsdb.sql.text.names import generated_name


def has_default_name(table: TableDescriptor, column: ColumnDescriptor, sequence: SequenceDescriptor) -> bool:
    """Tell whether a sequence has the name that its column would give it."""
    return sequence.name == generated_name(table.name, column.name, "seq")


def owning_column(table: TableDescriptor, sequence: SequenceDescriptor) -> ColumnDescriptor | None:
    """Return the column of a table that owns a sequence, if any."""
    if sequence.owner_table_id != table.table_id:
        return None
    if sequence.owner_column_id is not None:
        return next((column for column in table.columns if column.column_id == sequence.owner_column_id), None)
    users = [column for column in table.columns if column.identity is not None and column.identity.sequence_id == sequence.sequence_id]
    # Without an id, it is the column that the sequence was made for, which others may have joined.  Released versions cut no name.
    named = [each for each in users if has_default_name(table, each, sequence) or sequence.name == f"{table.name}_{each.name}_seq"]
    made_for = [each for each in users if each in named or (each.identity and not each.identity.is_default)]
    return next(iter(made_for or users), None)
