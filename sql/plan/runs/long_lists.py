"""Scans instead of looking up each key, where `key = ANY ($1)` lists a large part of a table.

    id = ANY ('{3, 4, 9, …, 70000}')   ─▶   scan 3 ≤ id ≤ 70000, and keep the condition as a filter

Invariants:
- The leaf gives the same rows in the same order.
"""

from collections.abc import Sequence
from typing import Any

import msgspec

from dsdb.sql.ir.rewriting import column_names
from dsdb.sql.plan.access.constraints import Items, values_for
from dsdb.sql.plan.duckdb_plans.select import LeafPlan, SelectPlan
from dsdb.sql.plan.estimates.selectivity import StatisticsOf
from dsdb.sql.table.table_rows import rows_of
from dsdb.sql.types.sql_type import TypeName
from dsdb.storage.datum import Datum

KEYS_MIN = 256
"""Fewer keys are always looked up."""
SCANNED_ROWS = 300
"""Looking up a key costs as much as scanning so many rows."""
ASSUMED_ROWS = 1_000_000
"""Rows of a table without statistics."""
_ORDERED_TYPES = frozenset({TypeName.TEXT, TypeName.VARCHAR, TypeName.UUID, TypeName.DATE, TypeName.TIMESTAMP, TypeName.TIMESTAMPTZ})
"""Besides integers, the types whose datums have the order of their keys."""


def scan_long_lists(query: SelectPlan, parameters: Sequence[Datum], statistics_of: StatisticsOf) -> SelectPlan:
    """Return the plan for one run.  Raises SqlErrors about a parameter's value."""
    if not any(type(value) is tuple and len(value) >= KEYS_MIN for value in parameters):
        return query
    return query.with_leaves(lambda leaf: _scanning(leaf, parameters, statistics_of), keeps_texts=False)


def _scanning(leaf: LeafPlan, parameters: Sequence[Datum], statistics_of: StatisticsOf) -> LeafPlan:
    access, rows = leaf.access, rows_of(leaf.table)
    if not access.equal or access.is_bounded or access.branches or rows.buckets:
        return leaf
    (items, *others), column = access.equal[-1], rows.key_columns()[len(access.equal) - 1]
    if (
        others
        or not isinstance(items, Items)
        or column.type.has_key_bytes
        or not (column.type.is_integer or column.type.name in _ORDERED_TYPES)
    ):
        return leaf
    keys: list[Any] = [key for key in values_for(items, parameters) if key is not None]
    if len(keys) < KEYS_MIN:
        return leaf
    least, most, statistics = min(keys), max(keys), statistics_of(leaf.table)
    scanned = ASSUMED_ROWS if statistics is None else statistics.rows
    if column.type.is_integer and access.is_point:
        scanned = min(scanned, most - least + 1)
    if scanned > len(keys) * SCANNED_ROWS:
        return leaf
    read = column_names([items.condition]) - dict(leaf.columns).keys()
    return msgspec.structs.replace(
        leaf,
        access=access.between(least, most, items.condition),
        columns=(*leaf.columns, *[(name, leaf.positions[name]) for name in sorted(read)]),
        filters=(*leaf.filters, items.condition),
        texts={},
    )
