"""SHOW SEQUENCES."""

from dsdb.sql.bind.context.session import current_database
from dsdb.sql.bind.definitions.sequences import options_text
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.descriptors import ColumnDescriptor, SequenceDescriptor, TableDescriptor
from dsdb.sql.catalog.roles import Right
from dsdb.sql.catalog.sequence_owners import owning_column
from dsdb.sql.session.context.services import Execution
from dsdb.sql.table.table_rows import Row
from dsdb.sql.text.names import quoted_name
from dsdb.sql.types.sql_type import BIGINT, BOOL, INT, SMALLINT, TEXT, SqlType

SEQUENCE_COLUMNS = [
    *(("sequence_name", TEXT), ("create_statement", TEXT), ("last_value", BIGINT), ("is_called", BOOL)),
    *(("owner_table", TEXT), ("owner_column", TEXT)),
]
"""Columns of SHOW SEQUENCES.  setval with last_value and is_called makes another sequence continue at the same place."""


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
        last_value, is_called = await execution.sequence_position(sequence) if may_read else (None, None)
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
