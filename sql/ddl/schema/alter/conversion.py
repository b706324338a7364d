"""ALTER COLUMN … TYPE beside other statements: a new column gets the converted values, and then takes the place of the old one.

    a int ─▶ a int, hidden a text (computed from a) ▸ [older rows filled] ▸ a text

Not here: columns that other parts of the table need, such as indexes, policies and grants.  Their table is written again (`rewrite`).
"""

import msgspec

from dsdb.sql.bind.definitions.expressions import is_volatile, stored_expression
from dsdb.sql.bind.definitions.type_changes import column_value
from dsdb.sql.bind.definitions.used_columns import check_uses_column, columns_in, ttl_uses_column, uses_column
from dsdb.sql.bind.writes.target_table import Target
from dsdb.sql.catalog.descriptors import ColumnDescriptor, TableDescriptor
from dsdb.sql.catalog.row_layouts import with_columns
from dsdb.sql.catalog.stored.texts import Use
from dsdb.sql.ddl.schema.table_changes.alteration import Alteration

_replace = msgspec.structs.replace


def with_new_columns(alteration: Alteration) -> TableDescriptor | None:
    """Return the altered table with new columns in place of the converted ones; None if it must be written again."""
    table, first = alteration.table, alteration.first
    next_id, columns = table.next_column_id, list(table.columns)
    for position, column in enumerate(columns):
        if column.column_id not in alteration.converted:
            continue
        source = alteration.values.get(column.column_id, column_value(column.name))
        scope = Target(first, alteration.binder.database.name).scope
        if _is_needed(column, alteration) or is_volatile(alteration.binder.bind_scalar(source, scope, "USING")):
            return None
        conversion = stored_expression(source, Use.CONVERSION, first, alteration.binder, column)
        columns[position] = _replace(column, column_id=next_id, is_filling=True, conversion=conversion)
        next_id += 1
    table = _replace(table, columns=first.columns, layout_id=first.layout_id, layouts=first.layouts, next_column_id=next_id)
    return with_columns(table, columns)


def _is_needed(column: ColumnDescriptor, alteration: Alteration) -> bool:
    """Tell whether other objects, or other parts of the table, refer to a column by its id or its name."""
    column_id, table = column.column_id, alteration.table
    return (
        column.identity is not None
        or column.generated is not None
        or any(uses_column(table, index, column_id) for index in (table.primary, *table.indexes))
        or any(check_uses_column(table, check, column_id) for check in table.checks)
        or ttl_uses_column(table, column_id)
        or any(column_id in key.columns for key in table.foreign_keys)
        or any(policy.uses(table.table_id, column_id) for policy in table.policies)
        or any(grant.column_id == column_id for grant in table.grants)
        or any(other.generated is not None and column.name in columns_in(other.generated) for other in table.columns)
        or any(sequence.owner_column_id == column_id for sequence in alteration.editor.catalog.owned_sequences(table.table_id))
    )
