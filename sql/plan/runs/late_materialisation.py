"""Late materialisation: of a large, wide table, find the keys of the matching rows first, then fetch these rows whole.

    SELECT * FROM orders WHERE customer = 4711      1. key and customer of all rows ─▶ 15 keys
                                                    2. these 15 rows

Invariants:
- Both steps read at one timestamp, and the second one tests the conditions again: the result is that of one step.
"""

from collections.abc import Sequence

import msgspec

from dsdb.sql.ir.rewriting import column_names
from dsdb.sql.plan.duckdb_plans.select import LeafPlan
from dsdb.sql.plan.estimates.estimate import LeafEstimate
from dsdb.sql.plan.runs.stages import leaf_stage
from dsdb.sql.ports.stages import LeafStage
from dsdb.sql.table.table_rows import rows_of
from dsdb.storage.datum import Datum

ROWS_MIN = 100_000
"""Reading all columns of fewer rows is as fast."""
LOOKUP_ROWS = 10_000
"""Fetching one row costs about as much as scanning so many."""
SPARED_COLUMNS_MIN = 2
"""Columns that the first step must spare."""


class KeysFirst(msgspec.Struct, frozen=True, kw_only=True):
    """The first step.  leaf, stage: give the keys; keys_max: with more of them, the leaf runs in one step after all."""

    leaf: LeafPlan
    stage: LeafStage
    keys_max: int


def plan_keys_first(leaf: LeafPlan, parameters: Sequence[Datum], known: LeafEstimate) -> KeysFirst | None:
    """Plan the first step of a leaf with conditions, if it spares much.  Raises SqlErrors about a parameter's value."""
    expected_max = int(known.rows_read / LOOKUP_ROWS)
    if known.rows_read < ROWS_MIN or known.rows > expected_max or leaf.access.is_point or leaf.group is not None:
        return None
    keys = _keys_of(leaf)
    if keys is None:
        return None
    stage = msgspec.structs.replace(leaf_stage(keys, parameters), is_partial=True)
    return KeysFirst(leaf=keys, stage=stage, keys_max=2 * expected_max)


def _keys_of(leaf: LeafPlan) -> LeafPlan | None:
    """Return the leaf that reads the keys of the same rows; None if that spares nothing, or could give other rows."""
    tested = column_names(leaf.filters)
    key = rows_of(leaf.table).key_positions
    names = {position: name for name, position in leaf.columns}
    shipped = tuple(names.get(position, f"key{position}") for position in key)
    read = {**dict(zip(shipped, key)), **{name: position for name, position in leaf.columns if name in tested}}
    if len(set(names) - set(read.values())) < SPARED_COLUMNS_MIN or any(map(leaf.is_numeric, key)):
        return None
    if leaf.has_volatile_filter:
        return None
    return msgspec.structs.replace(leaf, columns=tuple(read.items()), outputs=None, shipped=shipped, texts={})
