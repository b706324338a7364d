"""Tells whether an ORDER BY asks for the order of the primary key, forwards or backwards, so that no sort is needed.

    key (room, id)     ORDER BY room, id     ORDER BY room     WHERE room = 7 ORDER BY id     … ORDER BY id DESC: from the end

Invariants:
- Rows in key order then satisfy the ORDER BY.
- A key column that a condition pins to one value is ignored; one with several values, as by IN, ends the match.
"""

from collections.abc import Mapping, Sequence

from sqlglot import exp

from dsdb.sql.bind.bound import type_of
from dsdb.sql.catalog.stored.collation_versions import has_other_version
from dsdb.sql.plan.spans import Items, KeyAccess
from dsdb.sql.table.table_rows import rows_of
from dsdb.sql.types.key_forms import compare_alike


def key_direction(order: Sequence[exp.Expr], positions: Mapping[str, int], access: KeyAccess) -> bool | None:
    """Return whether an ORDER BY of one table wants the highest key first; None if its order is not the key's.

    order: its elements, without names of outputs (`block_rows.written_out`); positions: of the table's columns, by engine name.
    """
    if has_other_version(access.table.primary) or any(len(values) > 1 or isinstance(values[0], Items) for values in access.equal):
        return None
    table, rows, pinned = access.table, rows_of(access.table), len(access.equal)
    # Rows with a NULL in a unique key may have the same one, and follow each other by the suffix.
    left = [*table.primary.columns, *table.primary.null_suffix][pinned:]
    directions: set[bool] = set()
    for element in order:
        position = positions.get(element.this.name) if isinstance(element.this, exp.Column) else None
        if position is None or not table.columns[position].type.definition.is_key_order:
            return None
        if not compare_alike(type_of(element.this), table.columns[position].type):
            return None
        if position in rows.key_positions[:pinned] or not left:
            # The column is the same in all rows, or follows a whole key.
            continue
        part = left.pop(0)
        is_descending = bool(element.args.get("desc"))
        # NULL is the largest value in keys, and by default in ORDER BY.
        has_null = table.columns[position].nullable and not (position == access.ordered_position and access.next_position is None)
        is_default = bool(element.args.get("nulls_first")) == is_descending or not has_null
        if table.columns[position].column_id != part.column_id or not is_default:
            return None
        # A column of the key may descend itself.
        directions.add(is_descending != part.descending)
    return directions.pop() if len(directions) == 1 else None
