"""Tells whether the rows in some spans satisfy an ORDER BY.

key (a, b, c)     a = 1 ORDER BY b DESC, c DESC         read backwards
                  a IN (1, 2) ORDER BY a, b             read one span after another
                  a IN (1, 2) ORDER BY b                merge the spans by the columns after `a`
"""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from dsdb.sql.bind.scalars.database_order import before_ordering
from dsdb.sql.catalog.stored.collation_versions import has_other_version
from dsdb.sql.ir.scalars import SortKey, column_of
from dsdb.sql.plan.access.constraints import NULL_VALUE
from dsdb.sql.plan.access.spans import KeyAccess, is_one_value
from dsdb.sql.table.table_rows import rows_of
from dsdb.sql.types.key_forms import compare_alike


class KeyOrder(NamedTuple):
    """How to read spans.  merged: the number of first key columns that do not count for the order."""

    is_backwards: bool = False
    merged: int = 0


def key_order(order: Sequence[SortKey], positions: Mapping[str, int], access: KeyAccess) -> KeyOrder | None:
    """Return how spans give an ORDER BY of one table; None if they do not.

    order: its elements, without names of outputs; positions: of the table's columns, by DuckDB name.
    """
    if has_other_version(access.table.primary) or access.is_point:
        return None
    pinned = min(len(each.equal) for each in (access, *access.branches))
    several = [place + 1 for place, values in enumerate(access.equal[:pinned]) if not is_one_value(values)]
    for merged in (0, *several):
        if (is_backwards := _direction(order, positions, access, merged, pinned)) is not None:
            return KeyOrder(is_backwards, merged)
    return None


def key_direction(order: Sequence[SortKey], positions: Mapping[str, int], access: KeyAccess) -> bool | None:
    """Return whether an ORDER BY wants the highest key of a single span first; None if DuckDB cannot take its order from the keys."""
    is_plain = not access.branches and all(map(is_one_value, access.equal))
    found = key_order(order, positions, access) if is_plain and all(each.value.type.definition.is_key_order for each in order) else None
    return None if found is None else found.is_backwards


def _direction(order: Sequence[SortKey], positions: Mapping[str, int], access: KeyAccess, merged: int, pinned: int) -> bool | None:
    table, key = access.table, rows_of(access.table).key_positions
    same = {key[place] for place, values in enumerate(access.equal[:pinned]) if is_one_value(values)}
    # Rows with a NULL in a unique key may have the same one, and follow each other by the suffix.
    parts = list(enumerate([*table.primary.columns, *table.primary.null_suffix]))[merged:]
    left = [(place, part) for place, part in parts if place >= len(key) or key[place] not in same]
    directions: set[bool] = set()
    for value, is_descending, nulls_first in order:
        position = positions.get(column_of(before_ordering(value)) or "")
        if position is None:
            return None
        column = table.columns[position]
        if not compare_alike(value.type, column.type):
            return None
        if position in same or not (left or merged):
            # The column is the same in all rows, or follows a whole key.
            continue
        if not left or column.column_id != left[0][1].column_id:
            return None
        place, part = left.pop(0)
        # NULL is the largest value in keys, and by default in ORDER BY.
        if nulls_first != is_descending and column.nullable and any(_may_be_null(each, place) for each in access.branches or [access]):
            return None
        # A column of the key may descend itself.
        directions.add(is_descending != part.descending)
        same.add(position)
    return directions.pop() if len(directions) == 1 else None


def _may_be_null(access: KeyAccess, place: int) -> bool:
    if place < len(access.equal):
        return place == access.skipped or NULL_VALUE in access.equal[place]
    return not (place == len(access.equal) and access.is_bounded)
