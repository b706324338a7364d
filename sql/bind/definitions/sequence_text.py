"""How SQL text makes the sequences that a table owns.

GENERATED … AS IDENTITY, serial                                   the column's definition creates it
CREATE SEQUENCE ▸ DEFAULT nextval(…) ▸ ALTER SEQUENCE … OWNED BY    all others, as pg_dump writes them
"""

from dsdb.sql.bind.definitions.sequences import options_text
from dsdb.sql.bind.definitions.view_text import relation_name
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.descriptors import ColumnDescriptor, SequenceDescriptor, TableDescriptor
from dsdb.sql.catalog.sequence_owners import has_default_name, owning_column
from dsdb.sql.text.names import quoted_name
from dsdb.sql.types.sql_type import TypeName

SERIALS = {TypeName.SMALLINT: "smallserial", TypeName.INT: "serial", TypeName.BIGINT: "bigserial"}


def declared_sequence(table: TableDescriptor, column: ColumnDescriptor, catalog: Catalog) -> SequenceDescriptor | None:
    """Return the sequence that a column's definition creates, as an identity or as serial; None if it creates none."""
    sequence = None if column.identity is None else catalog.sequence_by_id(column.identity.sequence_id)
    if column.identity is None or sequence is None or column.nullable or column.type.name not in SERIALS:
        return None
    if owning_column(table, sequence) != column:
        return None
    is_serial = has_default_name(table, column, sequence) and not options_text(sequence, column.type) and not sequence.is_unlogged
    return sequence if is_serial or not column.identity.is_default else None


def separate_sequences(table: TableDescriptor, catalog: Catalog) -> list[tuple[SequenceDescriptor, str]]:
    """Return the sequences that a table's columns own without creating them, each with the statement that says so."""
    found = []
    for sequence in catalog.owned_sequences(table.table_id):
        column = owning_column(table, sequence)
        if column is not None and not column.hidden and declared_sequence(table, column, catalog) != sequence:
            owner = f"{relation_name(table, catalog)}.{quoted_name(column.name)}"
            found.append((sequence, f"ALTER SEQUENCE {relation_name(sequence, catalog)} OWNED BY {owner}"))
    return found


def create_sequence_text(sequence: SequenceDescriptor, catalog: Catalog) -> str:
    """Return the CREATE statement for an equal sequence without an owner."""
    kind = "UNLOGGED SEQUENCE" if sequence.is_unlogged else "SEQUENCE"
    return f"CREATE {kind} {relation_name(sequence, catalog)} {options_text(sequence)}".rstrip()
